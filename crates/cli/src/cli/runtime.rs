//! The async runtime and the signal handling of client commands.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use tokio::signal::unix::SignalKind;

use super::exit::{Exit, Failure};
use super::output::note;

/// Runs a future to completion on this thread.
pub(crate) fn block_on<T>(future: impl Future<Output = Result<T, Failure>>) -> Result<T, Failure> {
    tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(future)
}

/// Returns a flag that SIGTERM or SIGINT sets, so that the caller stops after the current batch. A second signal exits
/// at once, which is safe because an uncommitted transaction is rolled back.
pub(crate) fn stop_on_signals() -> Result<Arc<AtomicBool>, Failure> {
    let stop = Arc::new(AtomicBool::new(false));
    let set = stop.clone();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    std::thread::Builder::new().name("signals".into()).spawn(move || {
        runtime.block_on(async {
            let listen = tokio::signal::unix::signal;
            let (mut end, mut interrupt) =
                match (listen(SignalKind::terminate()), listen(SignalKind::interrupt())) {
                    (Ok(end), Ok(interrupt)) => (end, interrupt),
                    _ => return,
                };
            loop {
                tokio::select! {
                    _ = end.recv() => {}
                    _ = interrupt.recv() => {}
                }
                if set.swap(true, Ordering::Relaxed) {
                    std::process::exit(Exit::No as i32);
                }
                syncline_base::net::stop::request();
                note("\nstopping after this batch; press Ctrl-C again to stop at once");
            }
        });
    })?;
    Ok(stop)
}
