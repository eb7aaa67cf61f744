//! `--publish`: the ports, and what may listen at the application's.

use std::net::Ipv4Addr;
use std::str::FromStr;
use std::time::Duration;

use syncline_base::codes;
use syncline_base::error::{Error, Result};
use tokio::net::TcpStream;

use crate::config::{Config, ListenAddress, keys};

/// A frozen process with a full backlog neither accepts nor refuses.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Debug, Clone)]
pub(super) struct PublishedPort {
    pub address: ListenAddress,
    pub application: u16,
}

impl FromStr for PublishedPort {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<PublishedPort, Self::Err> {
        let parsed = text.rsplit_once(':').and_then(|(address, application)| {
            let with_host = || ListenAddress::parse(&format!("0.0.0.0:{address}"));
            let address =
                if address.contains(':') { ListenAddress::parse(address) } else { with_host() }?;
            Some(PublishedPort {
                address,
                application: application.parse().ok().filter(|it| *it != 0)?,
            })
        });
        parsed.ok_or("write the port for clients and then the application's, as in 80:3000 or 127.0.0.1:8000:3000")
    }
}

/// Refuses an application's port at which this process would listen itself.
pub(super) fn check(published: &[PublishedPort], config: &Config) -> Result<()> {
    let (node, is_member) = (&config.node, config.cluster.is_some());
    let own = [
        (keys::LISTEN, &node.listen, is_member),
        (keys::ADMIN_LISTEN, &node.admin_listen, is_member),
        (keys::PEER_LISTEN, &node.peer_listen, false),
    ];
    let own =
        own.into_iter().filter(|(key, _, is_open)| *is_open || config.written.is_explicit(key));
    let mut listening = published
        .iter()
        .map(|it| ("--publish", &it.address))
        .chain(own.map(|(key, it, _)| (key, it)));
    let is_taken = |(_, address): &(_, &ListenAddress)| {
        published.iter().any(|it| it.application == address.port)
    };
    let Some((key, address)) = listening.find(is_taken) else { return Ok(()) };
    let hint = if is_member && key != "--publish" {
        String::from(
            "let the application listen at another port, and name that in --publish, as in 80:3000; or give the \
             nodes other ports: `syncline init --node NAME=https://HOST:7080` writes a new cluster with them",
        )
    } else {
        "give the application a port of its own, as in --publish 80:3000".into()
    };
    Err(Error::invalid(
        codes::CONFIG_CONFLICT,
        format!("{key} and the application both have the port {}", address.port),
    )
    .hint(hint))
}

/// Whether a process listens there.
pub(super) async fn is_listening(port: u16) -> bool {
    let connected =
        tokio::time::timeout(CONNECT_TIMEOUT, TcpStream::connect((Ipv4Addr::LOCALHOST, port)))
            .await;
    !matches!(connected, Ok(Err(_)))
}

/// On Linux, every address of 127.0.0.0/8 reaches a socket that listens on all addresses.
pub(super) async fn warn_if_exposed(port: u16) {
    let other = TcpStream::connect((Ipv4Addr::new(127, 0, 0, 2), port));
    if let Ok(Ok(_)) = tokio::time::timeout(CONNECT_TIMEOUT, other).await {
        tracing::warn!(
            "the application listens on all addresses at port {port}. A client that connects there can get an answer \
             that a failover takes back; let the application listen on 127.0.0.1"
        );
    }
}
