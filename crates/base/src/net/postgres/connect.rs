//! Connects to one of a URL's addresses.
//!
//! The driver could try the addresses itself. But a host that does not answer would use up the whole time limit, and the
//! driver would not tell which address it has reached. A cancel request needs that address.

use std::hash::{BuildHasher, RandomState};
use std::io;
use std::time::Duration;

use futures_util::stream::{FuturesUnordered, StreamExt};
use tokio::time::timeout;
use tokio_postgres::config::{LoadBalanceHosts, TargetSessionAttrs};
use tokio_postgres::tls::MakeTlsConnect;
use tokio_postgres::{Client, Connection, Socket};
use tokio_postgres_rustls::MakeRustlsConnect;

use super::address::ServerAddress;
use super::place::PostgresPlace;
use crate::net;

pub(super) struct Connected {
    pub client: Client,
    /// Drives the client's requests, once it is spawned.
    pub connection: Connection<Socket, <MakeRustlsConnect as MakeTlsConnect<Socket>>::Stream>,
    pub address: ServerAddress,
}

#[derive(Debug)]
pub enum ConnectError {
    TimedOut,
    NoAddress(io::Error),
    Driver(tokio_postgres::Error),
}

pub(super) fn connect(
    place: &PostgresPlace,
    tls: &MakeRustlsConnect,
) -> Result<Connected, ConnectError> {
    let hosts = ordered(place, (0..place.config().get_hosts().len()).collect());
    // If a standby could overtake a slow primary, the session would read outdated rows.
    let may_overtake = place.config().get_target_session_attrs() == TargetSessionAttrs::ReadWrite;
    let shared_time = may_overtake.then_some(place.limit());
    let attempts = first_success(hosts, shared_time, |index, share| async move {
        let addresses =
            ServerAddress::resolve(place, index).await.map_err(ConnectError::NoAddress)?;
        first_success(ordered(place, addresses), share, |address, _| log_in(place, tls, address))
            .await
    });
    net::wait(place.time_to_connect(), attempts).unwrap_or(Err(ConnectError::TimedOut))
}

async fn log_in(
    place: &PostgresPlace,
    tls: &MakeRustlsConnect,
    address: ServerAddress,
) -> Result<Connected, ConnectError> {
    let config = address.config(place.config());
    let login = timeout(place.connect_limit(), config.connect(tls.clone())).await;
    let (client, connection) =
        login.map_err(|_| ConnectError::TimedOut)?.map_err(ConnectError::Driver)?;
    Ok(Connected { client, connection, address })
}

/// Shuffles the candidates if the URL asks for that.
fn ordered<C>(place: &PostgresPlace, mut candidates: Vec<C>) -> Vec<C> {
    if place.config().get_load_balance_hosts() == LoadBalanceHosts::Random {
        candidates.sort_by_cached_key(|_| RandomState::new().hash_one(0));
    }
    candidates
}

/// Tries the candidates in order, and returns the first success or the last error.
///
/// The next attempt starts when one fails. With `shared_time`, it also starts when an attempt has used its equal share of
/// that time. The slow attempt then continues, because its server may be the only one that works.
async fn first_success<C, T, F: Future<Output = Result<T, ConnectError>>>(
    candidates: Vec<C>,
    shared_time: Option<Duration>,
    attempt: impl Fn(C, Option<Duration>) -> F,
) -> Result<T, ConnectError> {
    let share = shared_time.map(|time| time / candidates.len().max(1) as u32);
    let mut waiting = candidates.into_iter();
    let mut running = FuturesUnordered::new();
    let mut last_error = ConnectError::NoAddress(io::Error::other("the host has no address"));
    loop {
        running.extend(waiting.next().map(|candidate| attempt(candidate, share)));
        match timeout(share.unwrap_or(Duration::MAX), running.next()).await {
            Ok(Some(Ok(success))) => return Ok(success),
            Ok(Some(Err(error))) => last_error = error,
            Ok(None) => return Err(last_error),
            Err(_elapsed) => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[tokio::test]
    async fn a_slow_attempt_can_succeed_after_the_next_one_has_failed() {
        let failed = &tokio::sync::Notify::new();
        let attempt = |name, _| async move {
            if name == "slow" {
                failed.notified().await;
                return Ok(name);
            }
            failed.notify_one();
            Err(ConnectError::TimedOut)
        };
        let winner =
            first_success(vec!["slow", "broken"], Some(Duration::from_millis(10)), attempt);
        assert_eq!(timeout(Duration::from_secs(60), winner).await.unwrap().unwrap(), "slow");
    }

    #[test]
    fn hosts_are_shuffled_only_on_request() {
        for (setting, expected) in [("disable", 1), ("random", 6)] {
            let url = format!("postgres://localhost/x?load_balance_hosts={setting}");
            let place = PostgresPlace::read(&url).unwrap();
            let orders: BTreeSet<_> = (0..1000).map(|_| ordered(&place, vec![1, 2, 3])).collect();
            assert_eq!(orders.len(), expected, "{setting}");
        }
    }
}
