//! The database connections of a gateway.
//!
//! Sites borrow a shared connection for one request at a time, in the order of their arrival. A session without a site
//! gets a dedicated connection, because it may keep a snapshot. Each kind has a limit below the total, so neither kind can
//! lock the other out.
//!
//! SQLite has one writer, and its busy handler is not fair. Sites therefore use a SQLite database one at a time.

use std::collections::HashSet;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};
use std::time::{Duration, Instant};

use syncline_base::background::Background;
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_sync::endpoint::sqlite::Access;
use syncline_sync::endpoint::{Endpoint, Engine};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Opens the endpoint that is served.
pub type Opener = dyn Fn(Access) -> Result<Box<dyn Endpoint>> + Send + Sync;

const MAX_CONNECTIONS: usize = 20;
pub(super) const MAX_DEDICATED: usize = 16;
/// Half of the total, because cancelling a query briefly takes a second connection.
const MAX_SHARED: u32 = 10;
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);

pub(super) struct Pool {
    open: Arc<Opener>,
    engine: OnceLock<Engine>,
    total: Arc<Semaphore>,
    dedicated: Arc<Semaphore>,
    shared: Arc<Semaphore>,
    /// Shared connections, oldest first. They hold no permit, so a lease closes one if it needs the room.
    idle: Mutex<Vec<IdleConnection>>,
    /// See [`Endpoint::unordered_tables`].
    unordered: Mutex<HashSet<String>>,
}

struct IdleConnection {
    endpoint: Box<dyn Endpoint>,
    access: Access,
    since: Instant,
}

/// The right to one connection, which is opened on first use. Dropping the lease closes the connection.
pub(super) struct Lease {
    pool: Arc<Pool>,
    access: Access,
    is_shared: bool,
    endpoint: Option<Box<dyn Endpoint>>,
    permits: Vec<OwnedSemaphorePermit>,
}

impl Pool {
    pub fn new(open: Arc<Opener>) -> Pool {
        Pool {
            open,
            engine: OnceLock::new(),
            total: Arc::new(Semaphore::new(MAX_CONNECTIONS)),
            dedicated: Arc::new(Semaphore::new(MAX_DEDICATED)),
            shared: Arc::new(Semaphore::new(MAX_SHARED as usize)),
            idle: Mutex::default(),
            unordered: Mutex::default(),
        }
    }

    fn idle(&self) -> MutexGuard<'_, Vec<IdleConnection>> {
        self.idle.lock().expect("no panic while held")
    }

    /// Known once a connection has been opened.
    pub fn engine(&self) -> Option<Engine> {
        self.engine.get().copied()
    }

    pub async fn shared(self: &Arc<Self>, access: Access) -> Lease {
        let permits = if self.engine() == Some(Engine::Sqlite) { MAX_SHARED } else { 1 };
        let permits = vec![acquire(&self.shared, permits).await, acquire(&self.total, 1).await];
        Lease { pool: self.clone(), access, is_shared: true, endpoint: None, permits }
    }

    pub async fn dedicated(self: &Arc<Self>, access: Access) -> Lease {
        let permits = vec![acquire(&self.dedicated, 1).await, acquire(&self.total, 1).await];
        Lease { pool: self.clone(), access, is_shared: false, endpoint: None, permits }
    }

    /// Closes the shared connections that have been idle for too long.
    pub fn expire(&self, now: Instant) {
        let is_old = |idle: &mut IdleConnection| now.duration_since(idle.since) >= IDLE_TIMEOUT;
        let old: Vec<_> = self.idle().extract_if(.., is_old).collect();
        if !old.is_empty() {
            close_in_background(old);
        }
    }

    fn take_idle(&self, access: Access) -> Option<Box<dyn Endpoint>> {
        let mut idle = self.idle();
        let newest = idle.iter().rposition(|idle| idle.access == access)?;
        Some(idle.remove(newest).endpoint)
    }

    fn share_unordered_tables(&self, endpoint: &mut dyn Endpoint) {
        if let Some(own) = endpoint.unordered_tables() {
            let mut all = self.unordered.lock().expect("no panic while held");
            all.extend(own.drain());
            own.clone_from(&all);
        }
    }

    /// The caller holds a permit.
    fn connect(&self, access: Access) -> Result<Box<dyn Endpoint>> {
        let surplus = {
            let mut idle = self.idle();
            (idle.len() > self.total.available_permits()).then(|| idle.remove(0))
        };
        drop(surplus);
        let endpoint = (self.open)(access)?;
        self.engine.get_or_init(|| endpoint.engine());
        Ok(endpoint)
    }
}

async fn acquire(semaphore: &Arc<Semaphore>, permits: u32) -> OwnedSemaphorePermit {
    semaphore.clone().acquire_many_owned(permits).await.expect("the semaphore is never closed")
}

impl Lease {
    /// Blocks while it connects.
    pub fn endpoint(&mut self) -> Result<&mut dyn Endpoint> {
        if self.endpoint.is_none() && self.is_shared {
            self.endpoint = self.pool.take_idle(self.access).and_then(if_alive);
        }
        let mut endpoint = match self.endpoint.take() {
            Some(endpoint) => endpoint,
            None => self.pool.connect(self.access)?,
        };
        if self.is_shared {
            self.pool.share_unordered_tables(&mut *endpoint);
        }
        Ok(&mut **self.endpoint.insert(endpoint))
    }

    /// Closes the connection if its file has been replaced. The connection must not hold a snapshot.
    pub fn close_if_replaced(&mut self) {
        self.endpoint.take_if(|endpoint| endpoint.is_replaced());
    }

    /// Returns a shared connection to the pool. `end` drops its snapshot, and its cached digests and table descriptions.
    pub fn give_back(mut self, error: Option<&Error>) {
        assert!(self.is_shared);
        // This connection may stay read-only after a failover or a changed setting, while a new one can write.
        if error.is_some_and(|error| error.code() == codes::ENDPOINT_READ_ONLY) {
            return;
        }
        if let Some(mut endpoint) = self.endpoint.take()
            && endpoint.end().is_ok()
        {
            self.pool.share_unordered_tables(&mut *endpoint);
            let idle = IdleConnection { endpoint, access: self.access, since: Instant::now() };
            self.pool.idle().push(idle);
        }
    }
}

/// PostgreSQL's endpoint notices a closed connection by itself. MySQL's notices only when a query fails, and `warnings` is
/// a query that reads no rows of the user's tables.
fn if_alive(mut endpoint: Box<dyn Endpoint>) -> Option<Box<dyn Endpoint>> {
    if endpoint.is_replaced() {
        return None;
    }
    (endpoint.engine() != Engine::Mysql || endpoint.warnings(&[]).is_ok()).then_some(endpoint)
}

impl Drop for Lease {
    fn drop(&mut self) {
        if let Some(endpoint) = self.endpoint.take() {
            // A tuple drops its fields in order, so the permits outlast the connection.
            close_in_background((endpoint, std::mem::take(&mut self.permits)));
        }
    }
}

/// Closing a connection may block. If no thread can be started, the connection is closed here.
fn close_in_background(connections: impl Send + 'static) {
    drop(Background::spawn("gateway", move |_| drop(connections)).map(Background::detach));
}
