//! Connections: how many, how long, and how they end.
//!
//! ```text
//!              accept ──▶ admitted ──▶ idle ⇄ busy ──▶ closed
//!                            │           ╰─ one that did nothing for long makes room when all places
//!                            │              are taken: ten thousand idle sockets shut nobody out
//!                            ╰─ all places taken and all busy: 503, closed
//! ```
//!
//! Whoever is to make room keeps its socket until it has gone: it is forgotten then, and not before.
//!
//! At shutdown an idle connection closes at once and a busy one after its answer. One that was upgraded
//! keeps its place, its watched socket and its part in the end: it goes on in the same task.

use std::collections::{HashMap, HashSet, VecDeque};
use std::net::IpAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Instant;

use futures_util::future::BoxFuture;
use tokio::sync::Notify;

/// Idle since never: a request is being answered.
const BUSY: u64 = u64::MAX;
/// So many may be on their way out, above the limit: each still has its socket.
const LEAVING: usize = 128;

/// One connection, as the others see it.
pub(crate) struct Connection {
    id: u64,
    /// Milliseconds since the server began, or [`BUSY`].
    idle_since: AtomicU64,
    began: Instant,
    /// Tells the connection's task to look at its stage, or to make room.
    call: Notify,
    /// The address it came in on.
    pub local: Option<IpAddr>,
    /// What it goes on as when its last request is answered.
    upgraded: Mutex<Option<BoxFuture<'static, ()>>>,
    /// The address it came from.
    pub peer: Option<IpAddr>,
}

impl Connection {
    fn now(&self) -> u64 {
        self.began.elapsed().as_millis() as u64
    }

    /// Marks it busy until the guard is dropped.
    pub fn busy(self: &Arc<Self>) -> Busy {
        self.idle_since.store(BUSY, Ordering::Relaxed);
        Busy(self.clone())
    }

    /// Goes on as `future` once the request that asked for it is answered, or once nobody waits for that. It keeps its place among the
    /// connections meanwhile, and has to look when it is [`called`](Self::called).
    pub fn go_on_as(&self, future: BoxFuture<'static, ()>) {
        *self.upgraded.lock().expect("no panic while held") = Some(future);
    }

    /// Waits until it is to look at the stage, or to make room.
    pub async fn called(&self) {
        self.call.notified().await;
    }

    pub fn take_continuation(&self) -> Option<BoxFuture<'static, ()>> {
        self.upgraded.lock().expect("no panic while held").take()
    }

    fn is_busy(&self) -> bool {
        self.idle_since.load(Ordering::Relaxed) == BUSY
    }
}

/// A request is being answered, or its answer still streams.
pub(crate) struct Busy(Arc<Connection>);

impl Drop for Busy {
    fn drop(&mut self) {
        self.0.idle_since.store(self.0.now(), Ordering::Relaxed);
    }
}

/// All connections of a node.
pub(crate) struct Connections {
    began: Instant,
    most: usize,
    open: Mutex<Open>,
}

/// Those that are open, and the order in which they are looked at when one must go.
#[derive(Default)]
struct Open {
    last_id: u64,
    by_id: HashMap<u64, Arc<Connection>>,
    /// Those of them that were called to make room.
    leaving: HashSet<u64>,
    /// The others' ids, with what `idle_since` was when each was put there; closed ones stay until they are met.
    queue: VecDeque<(u64, u64)>,
}

impl Connections {
    /// Room for `most`.
    pub fn new(most: usize) -> Self {
        Connections { began: Instant::now(), most: most.max(1), open: Mutex::default() }
    }

    fn open(&self) -> MutexGuard<'_, Open> {
        self.open.lock().expect("no panic while held")
    }

    /// Takes a place, from an idle one if need be; none if all are busy.
    pub fn admit(&self, local: Option<IpAddr>, peer: Option<IpAddr>) -> Option<Arc<Connection>> {
        let mut open = self.open();
        while open.by_id.len() - open.leaving.len() >= self.most {
            if open.leaving.len() >= LEAVING || !open.evict() {
                return None;
            }
        }
        let now = self.began.elapsed().as_millis() as u64;
        open.last_id += 1;
        let connection = Arc::new(Connection {
            id: open.last_id,
            idle_since: AtomicU64::new(now),
            began: self.began,
            call: Notify::new(),
            local,
            upgraded: Mutex::default(),
            peer,
        });
        open.by_id.insert(connection.id, connection.clone());
        open.queue.push_back((connection.id, now));
        Some(connection)
    }

    /// Takes its place from an idle connection; false if all are busy.
    pub fn make_room(&self) -> bool {
        self.open().evict()
    }

    /// Whether `connection`, which was called while the node serves, has to go. One that became busy on the way stays,
    /// above the limit until somebody else comes.
    pub fn gives_way(&self, connection: &Connection) -> bool {
        if !connection.is_busy() {
            return true;
        }
        let mut open = self.open();
        if open.leaving.remove(&connection.id) {
            open.queue.push_back((connection.id, BUSY));
        }
        false
    }

    pub fn leave(&self, connection: &Connection) {
        let mut open = self.open();
        open.by_id.remove(&connection.id);
        open.leaving.remove(&connection.id);
        if open.queue.len() > 2 * open.by_id.len() + 64 {
            let Open { by_id, queue, .. } = &mut *open;
            queue.retain(|(id, _)| by_id.contains_key(id));
        }
    }

    /// How many are open.
    pub fn count(&self) -> usize {
        self.open().by_id.len()
    }

    /// Makes every connection look at the stage.
    pub fn call_all(&self) {
        for connection in self.open().by_id.values() {
            connection.call.notify_one();
        }
    }
}

impl Open {
    /// Calls the first that did nothing since it was looked at last; whoever did gets another turn.
    /// In the mean this costs a step or two, where a search for the one that idled longest would
    /// look at all of them while somebody floods us.
    fn evict(&mut self) -> bool {
        for _ in 0..2 * self.queue.len() {
            let Some((id, seen)) = self.queue.pop_front() else { return false };
            let Some(connection) = self.by_id.get(&id) else { continue };
            let idle_since = connection.idle_since.load(Ordering::Relaxed);
            if idle_since == BUSY || idle_since != seen {
                self.queue.push_back((id, idle_since));
                continue;
            }
            connection.call.notify_one();
            self.leaving.insert(id);
            return true;
        }
        false
    }
}

/// How far a server's life has got.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Stage {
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
        assert!(admit().is_none(), "nobody idles, nobody goes");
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
        for _ in 0..LEAVING {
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
        let is_called = |one: &Connection| one.called().now_or_never().is_some();
        assert!(is_called(&first) && !connections.gives_way(&first));
        assert_eq!(connections.count(), 2);
        connections.call_all();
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
