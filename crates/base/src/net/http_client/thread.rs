//! A thread for a long-lived exchange with another node.

use std::io;
use std::panic::AssertUnwindSafe;
use std::sync::mpsc;

use tokio::sync::oneshot;

use crate::background::Background;

/// Runs a future on a thread with its own runtime. The thread reads its sockets itself, so no handover adds
/// latency, and the future may block without delaying other connections.
///
/// Dropping this cancels the future at its next wait, and does not join the thread.
#[derive(Debug)]
pub struct ConnectionThread {
    _stop: AssertUnwindSafe<oneshot::Sender<()>>,
}

impl ConnectionThread {
    pub fn spawn(name: &str, work: impl Future<Output = ()> + Send + 'static) -> io::Result<Self> {
        let (stop, stopped) = oneshot::channel();
        let (hand_over, runtime) = mpsc::channel::<tokio::runtime::Runtime>();
        Background::spawn(name, move |_| {
            let Ok(runtime) = runtime.recv() else { return };
            runtime.block_on(futures_util::future::select(stopped, std::pin::pin!(work)));
        })?
        .detach();
        // Built last: if the thread could not start, dropping a runtime would panic in an async caller.
        let _ = hand_over.send(tokio::runtime::Builder::new_current_thread().enable_all().build()?);
        Ok(ConnectionThread { _stop: AssertUnwindSafe(stop) })
    }
}
