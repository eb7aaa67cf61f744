//! `database run`: one script on many databases.
//!
//! | file | job |
//! | --- | --- |
//! | [`script`] | splits the text, and decides about foreign keys |
//! | [`syntax`] | checks it for a dry run |
//! | [`selection`] | chooses the databases |
//! | [`attempt`] | runs it once on one database, together with its record there |
//! | [`history`] | notices the correction of an unfinished script |
//! | [`runner`] | retries, and changes the address |
//! | [`report`] | shows progress, and groups the failures |
//!
//! The command keeps no state: each database knows whether it has run the script.
//!
//! Left out: one transaction over all databases, an order among scripts, and undoing one.

mod attempt;
mod history;
mod report;
mod runner;
mod script;
mod selection;
mod syntax;

use std::pin::pin;

use futures_util::StreamExt;
use syncline_api::client::Endpoint;

use super::arguments::RunArgs;
use crate::cli::exit::Outcome;
use crate::cli::runtime::stop_on_signals;
use crate::cli::sql_file;
use attempt::State;
use report::Report;
use runner::{Pass, RunResult, Runner};
use script::Script;
use selection::Selection;

pub(crate) async fn run(arguments: &RunArgs) -> Outcome {
    let text = match &arguments.file {
        Some(file) => sql_file::read(file)?,
        None => arguments.sql.clone().expect("the arguments require SQL or a file"),
    };
    let mut script = Script::parse(&text, arguments.name.as_deref())?;
    if arguments.no_foreign_key_check {
        script.skip_foreign_key_check();
    }
    if arguments.dry_run {
        syntax::check(&script)?;
    }
    let client = arguments.node.client(arguments.timeout)?;
    let selection = Selection::of(arguments, client.endpoint())?;
    let list = selection.list(&client, arguments.retry_for).await?;
    let mut names = selection.choose(list.databases)?;
    let dropped = selection.dropped(&client).await?;

    let mut addresses = Vec::new();
    for url in &arguments.clients {
        addresses.push(crate::cli::target::endpoint(url)?.base);
    }
    if addresses.is_empty() {
        addresses.push(Endpoint::parse(&list.clients)?.base);
    }
    let runner = Runner::new(client, addresses, &script, arguments, stop_on_signals()?);
    let selected = names.len();
    let mut report = Report::new(&script, selected, dropped, arguments);

    // A changed text must not run anywhere. With a name, that name would stand for two scripts; without one, some
    // databases would run both texts. So all records are read first.
    if (selected > 1 && !arguments.amend) || arguments.dry_run {
        let mut looks = pin!(runner.run_all(std::mem::take(&mut names), Pass::Look));
        while let Some((name, result)) = looks.next().await {
            if matches!(result, RunResult::Known(State::Pending)) {
                names.push(name);
                report.found_pending(names.len());
            } else {
                report.add(&name, result)?;
            }
        }
        names.sort();
    }
    // If the reading was interrupted, nothing runs anyway.
    if arguments.name.is_none() && !runner.is_stopped() {
        let checked = runner.take_history().ensure_previous_is_finished(&script, selected);
        checked.inspect_err(|_| report.clear_progress())?;
    }

    if report.has_other_text() {
        names.iter().try_for_each(|name| report.add(name, RunResult::NotTried))?;
    } else if arguments.dry_run {
        names.iter().try_for_each(|name| report.add(name, RunResult::Known(State::Pending)))?;
    } else {
        let mut runs = pin!(runner.run_all(names, Pass::Apply));
        while let Some((name, result)) = runs.next().await {
            report.add(&name, result)?;
        }
    }
    report.finish()
}
