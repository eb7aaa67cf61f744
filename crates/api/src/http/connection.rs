//! The node's connection slots, and the eviction of idle connections.
//!
//! ```text
//! accept ──▶ admitted ──▶ idle ⇄ busy ──▶ closed
//! ```
//!
//! When all slots are taken, an idle connection is evicted, so that idle sockets cannot lock clients out. If all are
//! busy, the new connection gets a 503.
//!
//! Each listener has its own slots, so clients cannot lock out operators or other nodes. While one database has more
//! than half of them, the idle connections of other databases are evicted last.
//!
//! An evicted connection stays in the table until its socket is closed.

use std::collections::{HashMap, HashSet, VecDeque};
use std::net::IpAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Instant;

use futures_util::future::BoxFuture;
use tokio::sync::Notify;

use super::routes::Listener;
use super::shares::{Account, Claim, Counts};

/// The value of `idle_since` while a request is being served.
const BUSY: u64 = u64::MAX;
/// Evicted connections that may still have their socket, above the limit.
const MAX_CLOSING: usize = 128;
/// Operators get an eighth as many slots as clients, but at least this many.
const MIN_OPERATOR_SLOTS: usize = 32;
/// A client that has sent so many requests in a row counts as the only active one.
const LONE_AFTER_REQUESTS: u64 = 16;

/// The answer to a connection that gets no slot.
pub(crate) const FULL: &[u8] = b"HTTP/1.1 503 Service Unavailable\r\nconnection: close\r\n\
content-type: application/json\r\ncontent-length: 137\r\n\r\n\
{\"error\":{\"code\":\"CONNECTIONS_FULL\",\"message\":\"all connections of this node are busy\",\
\"hint\":\"try again; use keep-alive\",\"retry\":\"yes\"}}\n";

pub(crate) struct ClientConnection {
    id: u64,
    /// Milliseconds since the server began, or [`BUSY`].
    idle_since: AtomicU64,
    began: Instant,
    /// Signals an eviction or a change of the server's stage.
    notify: Notify,
    /// The address it came in on.
    pub local: Option<IpAddr>,
    /// What the task runs after the last HTTP request.
    upgraded: Mutex<Option<BoxFuture<'static, ()>>>,
    /// The address it came from.
    pub peer: Option<IpAddr>,
    pub listener: Listener,
    /// The database that it was last used for.
    account: Mutex<Option<Account>>,
    /// Held while it is busy.
    claims: Mutex<Vec<Claim>>,
}

impl ClientConnection {
    fn now(&self) -> u64 {
        self.began.elapsed().as_millis() as u64
    }

    /// Marks it busy until the guard is dropped.
    pub fn busy(self: &Arc<Self>) -> Busy {
        self.idle_since.store(BUSY, Ordering::Relaxed);
        Busy(self.clone())
    }

    /// Runs `future` after the HTTP exchange has ended or the client has disconnected. The connection keeps its slot
    /// meanwhile, and `future` must react to [`notified`](Self::notified).
    pub fn continue_as(&self, future: BoxFuture<'static, ()>) {
        *self.upgraded.lock().expect("no panic while held") = Some(future);
    }

    /// Waits for an eviction or a change of the server's stage.
    pub async fn notified(&self) {
        self.notify.notified().await;
    }

    pub fn take_continuation(&self) -> Option<BoxFuture<'static, ()>> {
        self.upgraded.lock().expect("no panic while held").take()
    }

    fn account(&self) -> MutexGuard<'_, Option<Account>> {
        self.account.lock().expect("no panic while held")
    }

    fn claims(&self) -> MutexGuard<'_, Vec<Claim>> {
        self.claims.lock().expect("no panic while held")
    }

    /// Keeps `claim` until the connection is idle again.
    pub fn hold(&self, claim: Claim) {
        self.claims().push(claim);
    }

    pub fn take_claim(&self, account: Account) -> Option<Claim> {
        let mut claims = self.claims();
        let index = claims.iter().position(|claim| claim.account == account)?;
        Some(claims.swap_remove(index))
    }

    fn is_busy(&self) -> bool {
        self.idle_since.load(Ordering::Relaxed) == BUSY
    }
}

/// A request is being answered, or its response still streams.
pub(crate) struct Busy(Arc<ClientConnection>);

impl Drop for Busy {
    fn drop(&mut self) {
        self.0.claims().clear();
        self.0.idle_since.store(self.0.now(), Ordering::Relaxed);
    }
}

/// All connections of a node.
pub(crate) struct Connections {
    began: Instant,
    clients: Mutex<ConnectionTable>,
    operators: Mutex<ConnectionTable>,
    peers: Mutex<ConnectionTable>,
    /// The client connection with the last request, and how many it has sent in a row. A race between the two only
    /// affects speed.
    last_client: AtomicU64,
    requests_in_a_row: AtomicU64,
}

/// One listener's open connections and their eviction order.
#[derive(Default)]
struct ConnectionTable {
    max: usize,
    accounts: Counts,
    /// The last account that had more than half of the slots.
    largest: Option<Account>,
    last_id: u64,
    by_id: HashMap<u64, Arc<ClientConnection>>,
    /// Evicted, but not closed yet.
    leaving: HashSet<u64>,
    /// The other ids, each with its `idle_since` when it was queued. Closed ones are removed lazily.
    queue: VecDeque<(u64, u64)>,
}

impl Connections {
    pub fn new(max: usize) -> Self {
        let table =
            |max: usize| Mutex::new(ConnectionTable { max: max.max(1), ..Default::default() });
        Connections {
            began: Instant::now(),
            clients: table(max),
            operators: table((max / 8).max(MIN_OPERATOR_SLOTS)),
            peers: table(max),
            last_client: AtomicU64::default(),
            requests_in_a_row: AtomicU64::default(),
        }
    }

    fn open(&self, listener: Listener) -> MutexGuard<'_, ConnectionTable> {
        let table = match listener {
            Listener::Clients => &self.clients,
            Listener::Operators => &self.operators,
            Listener::Peers => &self.peers,
        };
        table.lock().expect("no panic while held")
    }

    fn tables(&self) -> impl Iterator<Item = MutexGuard<'_, ConnectionTable>> {
        [Listener::Clients, Listener::Operators, Listener::Peers]
            .into_iter()
            .map(|listener| self.open(listener))
    }

    pub fn count_request(&self, connection: &ClientConnection) {
        if connection.listener != Listener::Clients {
            return;
        }
        if self.last_client.swap(connection.id, Ordering::Relaxed) == connection.id {
            self.requests_in_a_row.fetch_add(1, Ordering::Relaxed);
        } else {
            self.requests_in_a_row.store(1, Ordering::Relaxed);
        }
    }

    pub fn has_lone_client(&self) -> bool {
        self.requests_in_a_row.load(Ordering::Relaxed) >= LONE_AFTER_REQUESTS
    }

    /// Connections above a lower limit are evicted when the next client connects.
    pub fn set_client_limit(&self, max: usize) {
        self.open(Listener::Clients).max = max;
    }

    /// Notes which database a connection is used for.
    pub fn assign(&self, connection: &ClientConnection, account: Account) {
        let former = connection.account().replace(account);
        if former == Some(account) {
            return;
        }
        let mut open = self.open(connection.listener);
        if let Some(former) = former {
            open.accounts.remove(former);
        }
        open.accounts.add(account);
        if open.accounts.of(account) > open.max / 2 {
            open.largest = Some(account);
        }
    }

    /// Takes a slot, evicting an idle connection if needed; `None` if all are busy.
    pub fn admit(
        &self,
        listener: Listener,
        local: Option<IpAddr>,
        peer: Option<IpAddr>,
    ) -> Option<Arc<ClientConnection>> {
        let mut open = self.open(listener);
        while open.by_id.len() - open.leaving.len() >= open.max {
            if open.leaving.len() >= MAX_CLOSING || !open.evict() {
                return None;
            }
        }
        let now = self.began.elapsed().as_millis() as u64;
        open.last_id += 1;
        let connection = Arc::new(ClientConnection {
            id: open.last_id,
            idle_since: AtomicU64::new(now),
            began: self.began,
            notify: Notify::new(),
            local,
            upgraded: Mutex::default(),
            peer,
            listener,
            account: Mutex::default(),
            claims: Mutex::default(),
        });
        open.by_id.insert(connection.id, connection.clone());
        open.queue.push_back((connection.id, now));
        Some(connection)
    }

    /// Evicts an idle connection; false if all are busy.
    pub fn make_room(&self) -> bool {
        self.tables().any(|mut table| table.evict())
    }

    /// Whether an evicted connection must close. One that became busy meanwhile stays, above the limit, until the
    /// next client connects.
    pub fn must_close(&self, connection: &ClientConnection) -> bool {
        if !connection.is_busy() {
            return true;
        }
        let mut open = self.open(connection.listener);
        if open.leaving.remove(&connection.id) {
            open.queue.push_back((connection.id, BUSY));
        }
        false
    }

    pub fn leave(&self, connection: &ClientConnection) {
        let mut open = self.open(connection.listener);
        if let Some(account) = connection.account().take() {
            open.accounts.remove(account);
        }
        open.by_id.remove(&connection.id);
        open.leaving.remove(&connection.id);
        if open.queue.len() > 2 * open.by_id.len() + 64 {
            let ConnectionTable { by_id, queue, .. } = &mut *open;
            queue.retain(|(id, _)| by_id.contains_key(id));
        }
    }

    pub fn count(&self) -> usize {
        self.tables().map(|table| table.by_id.len()).sum()
    }

    /// Tells every connection that the stage has changed.
    pub fn notify_all(&self) {
        for table in self.tables() {
            for connection in table.by_id.values() {
                connection.notify.notify_one();
            }
        }
    }
}

impl ConnectionTable {
    fn evict(&mut self) -> bool {
        let largest = self.largest.filter(|account| self.accounts.of(*account) > self.max / 2);
        (largest.is_some() && self.evict_among(largest)) || self.evict_among(None)
    }

    /// Second-chance eviction: notifies the first connection that has idled since it was queued. This takes a step or
    /// two on average; searching for the longest idle one would scan all of them during a flood.
    ///
    /// With `only`, it spares the connections of all other databases.
    fn evict_among(&mut self, only: Option<Account>) -> bool {
        for _ in 0..2 * self.queue.len() {
            let Some((id, seen)) = self.queue.pop_front() else { return false };
            let Some(connection) = self.by_id.get(&id) else { continue };
            let idle_since = connection.idle_since.load(Ordering::Relaxed);
            let is_spared =
                || only.is_some_and(|only| connection.account().is_some_and(|own| own != only));
            if idle_since == BUSY || idle_since != seen || is_spared() {
                self.queue.push_back((id, idle_since));
                continue;
            }
            connection.notify.notify_one();
            self.leaving.insert(id);
            return true;
        }
        false
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ServerStage {
    /// Accepting.
    Serving,
    /// Answering what was accepted.
    Draining,
    /// Dropping what is left.
    Ended,
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    #[test]
    fn one_that_did_nothing_makes_room() {
        let connections = Connections::new(2);
        let admit = || connections.admit(Listener::Clients, None, None);
        let (first, second) = (admit().unwrap(), admit().unwrap());
        first.idle_since.store(10, Ordering::Relaxed);
        let third = admit().unwrap();
        let leaving = || connections.open(Listener::Clients).leaving.clone();
        assert_eq!(leaving(), HashSet::from([second.id]), "only the second did nothing");
        connections.leave(&second);

        let busy = (first.busy(), third.busy());
        assert!(admit().is_none(), "no connection is idle, so none is closed");
        drop(busy);
        assert!(admit().is_some());
        assert_eq!((connections.count(), leaving().len()), (3, 1));
    }

    /// Each still has its socket: were there no end to them, they would take all open files.
    #[test]
    fn only_so_many_are_on_their_way_out() {
        let connections = Connections::new(1);
        let admit = || connections.admit(Listener::Clients, None, None);
        let first = admit().unwrap();
        for _ in 0..MAX_CLOSING {
            admit().unwrap();
        }
        assert!(admit().is_none());
        connections.leave(&first);
        assert!(admit().is_some());
    }

    /// It was asked to make room when a request had just come: it no longer counted, and no end reached it.
    #[test]
    fn one_that_became_busy_on_the_way_is_still_known() {
        let connections = Connections::new(1);
        let first = connections.admit(Listener::Clients, None, None).unwrap();
        let second = connections.admit(Listener::Clients, None, None).unwrap();
        let busy = first.busy();
        let is_called = |one: &ClientConnection| one.notified().now_or_never().is_some();
        assert!(is_called(&first) && !connections.must_close(&first));
        assert_eq!(connections.count(), 2);
        connections.notify_all();
        assert!(is_called(&first), "to look at the stage");

        drop(busy);
        connections.admit(Listener::Clients, None, None).unwrap();
        assert!(
            is_called(&first) && is_called(&second),
            "one for the new one, one above the limit"
        );
    }

    #[test]
    fn a_client_is_lone_until_another_one_sends_a_request() {
        let connections = Connections::new(2);
        let admit = |listener| connections.admit(listener, None, None).unwrap();
        let first = admit(Listener::Clients);
        for _ in 0..LONE_AFTER_REQUESTS {
            assert!(!connections.has_lone_client());
            connections.count_request(&first);
            connections.count_request(&admit(Listener::Operators));
        }
        assert!(connections.has_lone_client());
        connections.count_request(&admit(Listener::Clients));
        assert!(!connections.has_lone_client());
    }

    #[test]
    fn the_refusal_has_the_length_it_says() {
        let text = std::str::from_utf8(FULL).unwrap();
        let (head, body) = text.split_once("\r\n\r\n").unwrap();
        assert!(head.contains(&format!("content-length: {}", body.len())), "{}", body.len());
    }

    #[test]
    fn those_that_left_are_forgotten() {
        let connections = Connections::new(2);
        for _ in 0..10_000 {
            connections.leave(&connections.admit(Listener::Clients, None, None).unwrap());
        }
        assert!(connections.open(Listener::Clients).queue.len() <= 65);
    }
}
