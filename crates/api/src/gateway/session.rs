//! One session: a small record, without a thread.

use std::sync::{Arc, Mutex, MutexGuard, Weak};
use std::time::{Duration, Instant};

use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_sync::endpoint::site::Site;
use syncline_sync::endpoint::sqlite::Access;

use super::context::SessionContext;
use super::exchange::{Delivery, Exchange};
use super::pool::Lease;
use crate::auth::principal::Principal;
use crate::http::connection::ClientConnection;

/// How long a session may idle: its client may be busy with the other database.
const IDLE_TIMEOUT: Duration = Duration::from_secs(600);
/// A site's record is kept longer, so that a replaced client that was suspended still learns of its replacement.
const SITE_IDLE_TIMEOUT: Duration = Duration::from_secs(25 * 3600);
/// How long a request keeps running without a client that waits for the response.
const ORPHAN_TIMEOUT: Duration = Duration::from_secs(120);
/// After this time without a connection, a session may lose its snapshot to a client that is waiting.
const ABANDONED_AFTER: Duration = Duration::from_secs(10);

/// The caller that began a session, and the copy that it reads. The session is invisible to other callers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Owner {
    pub principal: Principal,
    pub generation: u64,
}

/// Held while a request waits for a connection and runs. The sessions of a site with the same access share one.
pub(super) type Turn = Arc<tokio::sync::Mutex<()>>;

pub(super) struct Session {
    /// Later sessions have higher numbers.
    pub serial: u64,
    pub owner: Owner,
    pub access: Access,
    pub site: Option<Site>,
    delivery: Delivery,
    pub turn: Turn,
    /// Locked only by the worker that holds the turn.
    pub context: Mutex<SessionContext>,
    state: Mutex<SessionState>,
}

pub(super) struct SessionState {
    pub status: Status,
    /// When the client last sent or accepted data.
    pub used: Instant,
    pub client: Weak<ClientConnection>,
    pub dedicated: Dedicated,
    /// The latest request.
    exchange: Option<Arc<Exchange>>,
}

/// In the order in which a site's surplus sessions are evicted.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Status {
    Ended,
    Replaced,
    Open,
    SiteWriter,
}

/// The database connection of a session without a site.
#[derive(Default)]
pub(super) enum Dedicated {
    #[default]
    None,
    /// Can be closed without the client noticing.
    Idle(Lease),
    Snapshot(Lease),
    /// A worker has the lease.
    InUse,
}

impl Session {
    pub fn new(serial: u64, owner: Owner, context: SessionContext, turn: Turn) -> Session {
        let delivery = if context.site.is_some() { Delivery::Spooled } else { Delivery::Streamed };
        let state = SessionState {
            status: Status::Open,
            used: Instant::now(),
            client: Weak::new(),
            dedicated: Dedicated::None,
            exchange: None,
        };
        Session {
            serial,
            owner,
            access: context.access,
            site: context.site.clone(),
            delivery,
            turn,
            context: Mutex::new(context),
            state: Mutex::new(state),
        }
    }

    pub fn state(&self) -> MutexGuard<'_, SessionState> {
        self.state.lock().expect("no panic while held")
    }

    pub fn touch(&self) {
        self.state().used = Instant::now();
    }

    /// Continues the request with this number, or begins it and discards the one before.
    pub fn exchange(&self, number: u64, request_bytes: u64) -> Result<Arc<Exchange>> {
        let mut state = self.state();
        match state.status {
            Status::Ended => return Err(expired()),
            Status::Replaced => return Err(replaced()),
            Status::Open | Status::SiteWriter => state.used = Instant::now(),
        }
        match &state.exchange {
            Some(latest) if number == latest.number => return Ok(latest.clone()),
            Some(latest) if number < latest.number => return Err(superseded()),
            Some(latest) => latest.discard(),
            None => {}
        }
        let exchange = Exchange::new(number, request_bytes, self.delivery);
        Ok(state.exchange.insert(Arc::new(exchange)).clone())
    }

    /// Frees what a silent client no longer needs, and returns whether the session itself has expired.
    pub fn expire(&self, now: Instant) -> bool {
        let state = self.state();
        let silence = now.duration_since(state.used);
        if let Some(exchange) = &state.exchange
            && silence >= if exchange.is_running() { ORPHAN_TIMEOUT } else { IDLE_TIMEOUT }
        {
            exchange.discard();
        }
        let timeout = if self.site.is_some() { SITE_IDLE_TIMEOUT } else { IDLE_TIMEOUT };
        state.status == Status::Ended || silence >= timeout
    }
}

impl SessionState {
    /// No request of the session starts after this.
    pub fn close(&mut self, status: Status) {
        assert!(status < Status::Open);
        self.status = status;
        self.dedicated = Dedicated::None;
        if let Some(exchange) = self.exchange.take() {
            exchange.cancel();
        }
    }

    pub fn is_abandoned(&self, now: Instant) -> bool {
        self.client.strong_count() == 0 && now.duration_since(self.used) >= ABANDONED_AFTER
    }

    /// Keeps a dedicated connection for the next request.
    pub fn keep(&mut self, lease: Lease, has_snapshot: bool) {
        if self.status == Status::Open {
            self.dedicated =
                if has_snapshot { Dedicated::Snapshot(lease) } else { Dedicated::Idle(lease) };
        }
    }
}

pub(super) fn expired() -> Error {
    Error::retry(codes::SESSION_EXPIRED, "there is no such session, or it idled for too long")
        .hint("run the same command again")
}

fn replaced() -> Error {
    Error::retry(codes::SESSION_REPLACED, "a newer sync of this site has replaced this session")
        .hint("run a site's syncs one after another, even for different tables, or combine them into one sync")
}

fn superseded() -> Error {
    Error::retry(codes::SESSION_BUSY, "this session has already received a later request")
        .hint("run the same command again")
}
