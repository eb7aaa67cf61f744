//! The node's connection slots, and the eviction of idle connections.
//!
//! ```text
//! accept ──▶ admitted ──▶ idle ⇄ busy ──▶ closed
//! ```
//!
//! When all slots are taken, an idle connection is evicted, so that idle sockets cannot lock clients out. If all are
//! busy, the new connection gets a 503.
//!
//! An evicted connection stays in the table until its socket is closed.

use std::collections::{HashMap, HashSet, VecDeque};
use std::net::IpAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Instant;

use futures_util::future::BoxFuture;
use tokio::sync::Notify;

/// The value of `idle_since` while a request is being served.
const BUSY: u64 = u64::MAX;
/// Evicted connections that may still have their socket, above the limit.
const MAX_CLOSING: usize = 128;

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

    fn is_busy(&self) -> bool {
        self.idle_since.load(Ordering::Relaxed) == BUSY
    }
}

/// A request is being answered, or its response still streams.
pub(crate) struct Busy(Arc<ClientConnection>);

impl Drop for Busy {
    fn drop(&mut self) {
        self.0.idle_since.store(self.0.now(), Ordering::Relaxed);
    }
}

/// All connections of a node.
pub(crate) struct Connections {
    began: Instant,
    max: usize,
    open: Mutex<ConnectionTable>,
}

/// The open connections and their eviction order.
#[derive(Default)]
struct ConnectionTable {
    last_id: u64,
    by_id: HashMap<u64, Arc<ClientConnection>>,
    /// Evicted, but not closed yet.
    leaving: HashSet<u64>,
    /// The other ids, each with its `idle_since` when it was queued. Closed ones are removed lazily.
    queue: VecDeque<(u64, u64)>,
}

impl Connections {
    pub fn new(max: usize) -> Self {
        Connections { began: Instant::now(), max: max.max(1), open: Mutex::default() }
    }

    fn open(&self) -> MutexGuard<'_, ConnectionTable> {
        self.open.lock().expect("no panic while held")
    }

    /// Takes a slot, evicting an idle connection if needed; `None` if all are busy.
    pub fn admit(
        &self,
        local: Option<IpAddr>,
        peer: Option<IpAddr>,
    ) -> Option<Arc<ClientConnection>> {
        let mut open = self.open();
        while open.by_id.len() - open.leaving.len() >= self.max {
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
        });
        open.by_id.insert(connection.id, connection.clone());
        open.queue.push_back((connection.id, now));
        Some(connection)
    }

    /// Evicts an idle connection; false if all are busy.
    pub fn make_room(&self) -> bool {
        self.open().evict()
    }

    /// Whether an evicted connection must close. One that became busy meanwhile stays, above the limit, until the
    /// next client connects.
    pub fn must_close(&self, connection: &ClientConnection) -> bool {
        if !connection.is_busy() {
            return true;
        }
        let mut open = self.open();
        if open.leaving.remove(&connection.id) {
            open.queue.push_back((connection.id, BUSY));
        }
        false
    }

    pub fn leave(&self, connection: &ClientConnection) {
        let mut open = self.open();
        open.by_id.remove(&connection.id);
        open.leaving.remove(&connection.id);
        if open.queue.len() > 2 * open.by_id.len() + 64 {
            let ConnectionTable { by_id, queue, .. } = &mut *open;
            queue.retain(|(id, _)| by_id.contains_key(id));
        }
    }

    pub fn count(&self) -> usize {
        self.open().by_id.len()
    }

    /// Tells every connection that the stage has changed.
    pub fn notify_all(&self) {
        for connection in self.open().by_id.values() {
            connection.notify.notify_one();
        }
    }
}

impl ConnectionTable {
    /// Second-chance eviction: notifies the first connection that has idled since it was queued. This takes a step or
    /// two on average; searching for the longest idle one would scan all of them during a flood.
    fn evict(&mut self) -> bool {
        for _ in 0..2 * self.queue.len() {
            let Some((id, seen)) = self.queue.pop_front() else { return false };
            let Some(connection) = self.by_id.get(&id) else { continue };
            let idle_since = connection.idle_since.load(Ordering::Relaxed);
            if idle_since == BUSY || idle_since != seen {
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
        let admit = || connections.admit(None, None);
        let (first, second) = (admit().unwrap(), admit().unwrap());
        first.idle_since.store(10, Ordering::Relaxed);
        let third = admit().unwrap();
        let leaving = || connections.open().leaving.clone();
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
        let admit = || connections.admit(None, None);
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
        let first = connections.admit(None, None).unwrap();
        let second = connections.admit(None, None).unwrap();
        let busy = first.busy();
        let is_called = |one: &ClientConnection| one.notified().now_or_never().is_some();
        assert!(is_called(&first) && !connections.must_close(&first));
        assert_eq!(connections.count(), 2);
        connections.notify_all();
        assert!(is_called(&first), "to look at the stage");

        drop(busy);
        connections.admit(None, None).unwrap();
        assert!(
            is_called(&first) && is_called(&second),
            "one for the new one, one above the limit"
        );
    }

    #[test]
    fn those_that_left_are_forgotten() {
        let connections = Connections::new(2);
        for _ in 0..10_000 {
            connections.leave(&connections.admit(None, None).unwrap());
        }
        assert!(connections.open().queue.len() <= 65);
    }
}
