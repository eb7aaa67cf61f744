//! `sync --log` and `sync --finish`: prints what the rounds do, and serves their metrics.

mod printer;

use std::sync::atomic::AtomicBool;

use syncline_api::serve_sync_metrics;
use syncline_sync::log::monitor::Monitor;
use syncline_sync::repeat::errors::GiveUp;
use syncline_sync::repeat::log::{LogTask, is_verdict};

use crate::cli::comparison::refused;
use crate::cli::exit::{Exit, Failure, Outcome};
use crate::cli::output::note;
use crate::cli::serve::bind;
use crate::config::ListenAddress;
use printer::Printer;

/// The default of `--every` with `--log`.
pub(in crate::cli) const DEFAULT_EVERY: &str = "10ms";

pub(in crate::cli) fn follow_log(
    task: &LogTask,
    give_up: GiveUp,
    json: bool,
    stop: &AtomicBool,
) -> Outcome {
    let mut printer = Printer::start(task, json)?;
    let result = task.run(give_up, stop, &mut printer);
    let closed = printer.close();
    result.and(closed).map(|()| Exit::Yes).map_err(|error| {
        let is_verdict = is_verdict(&error);
        let failure = refused(error, json);
        if is_verdict { Failure { exit: Exit::No, ..failure } } else { failure }
    })
}

/// Serves the metrics of these numbered syncs until the process exits.
pub(in crate::cli) fn serve_metrics(
    address: &ListenAddress,
    monitors: Vec<(usize, Monitor)>,
) -> std::result::Result<(), Failure> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let listener = runtime.block_on(bind(address, "--metrics-listen"))?;
    note(format_args!("metrics at http://{}/metrics", listener.local_addr()?));
    let serve = move || runtime.block_on(serve_sync_metrics(listener, monitors));
    std::thread::Builder::new().name("metrics".into()).spawn(serve)?;
    Ok(())
}
