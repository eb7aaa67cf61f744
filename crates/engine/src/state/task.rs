//! Work for the thread that owns a connection, and the way back for its result.

use std::io;
use std::sync::{Arc, Weak};

use syncline_base::codes;
use syncline_base::error::{Error, Result};
use tokio::sync::oneshot;

/// Work on a `C` that another thread owns.
pub(crate) type Task<C> = Box<dyn FnOnce(&mut C) + Send>;

/// The result of a task. It is `CLOSING` if the task was dropped before it ran.
pub struct TaskResult<T>(oneshot::Receiver<Result<T>>);

pub(crate) fn new_task<C: ?Sized, T: Send + 'static>(
    work: impl FnOnce(&mut C) -> Result<T> + Send + 'static,
) -> (Task<C>, TaskResult<T>) {
    let (reply, result) = oneshot::channel();
    (Box::new(move |owned| drop(reply.send(work(owned)))), TaskResult(result))
}

impl<T> TaskResult<T> {
    /// Blocks the calling thread.
    pub fn wait(self) -> Result<T> {
        self.0.blocking_recv().map_err(|_| closing())?
    }

    pub(crate) async fn get(self) -> Result<T> {
        self.0.await.map_err(|_| closing())?
    }
}

/// Tells whether a caller still waits for its work.
#[derive(Clone)]
pub struct Presence(Weak<()>);

impl Presence {
    /// The caller keeps the first value for as long as it waits.
    pub fn new() -> (Arc<()>, Presence) {
        let waiting = Arc::new(());
        let presence = Presence(Arc::downgrade(&waiting));
        (waiting, presence)
    }

    pub fn is_gone(&self) -> bool {
        self.0.strong_count() == 0
    }
}

pub fn client_gone() -> Error {
    Error::invalid(codes::CLIENT_GONE, "the client closed the stream")
}

pub(crate) fn closing() -> Error {
    Error::unavailable(codes::CLOSING, "this node is shutting down").hint("send it to another node")
}

pub fn no_thread(error: io::Error) -> Error {
    Error::unavailable(codes::THREAD_FAILED, format!("no thread can be started: {error}"))
        .hint("raise the number of processes that this user may have (ulimit -u, TasksMax)")
}
