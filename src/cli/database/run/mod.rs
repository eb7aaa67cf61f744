//! `database run`: one script on many databases.
//!
//! | file | job |
//! | --- | --- |
//! | [`source`] | reads and decodes the text |
//! | [`script`] | splits it, and decides about foreign keys |
//! | [`selection`] | chooses the databases |
//! | [`attempt`] | runs it once on one database, together with its record there |
//! | [`runner`] | retries, and changes the address |
//! | [`report`] | shows progress, and groups the failures |
//!
//! The command keeps no state: each database knows whether it has run the script.
//!
//! Left out: one transaction over all databases, an order among scripts, and undoing one.

mod attempt;
mod report;
mod runner;
mod script;
mod selection;
mod source;

use std::pin::pin;

use futures_util::{StreamExt, stream};

use super::arguments::RunArgs;
use crate::cli::exit::Outcome;
use crate::cli::runtime::stop_on_signals;
use crate::client::Endpoint;
use report::Report;
use runner::Runner;
use script::Script;
use selection::Selection;

pub async fn run(arguments: &RunArgs) -> Outcome {
    let text = match &arguments.file {
        Some(file) => source::read(file)?,
        None => arguments.sql.clone().expect("the arguments require SQL or a file"),
    };
    let mut script = Script::parse(&text, arguments.name.as_deref())?;
    if arguments.no_foreign_key_check {
        script.skip_foreign_key_check();
    }
    let client = arguments.node.client(arguments.timeout)?;
    let selection = Selection::of(arguments, client.endpoint())?;
    let list = client.databases(selection.prefix()).await?;
    let names = selection.choose(list.databases)?;

    let mut addresses = Vec::new();
    for url in &arguments.clients {
        addresses.push(Endpoint::parse(url)?.base);
    }
    if addresses.is_empty() {
        addresses.push(Endpoint::parse(&list.clients)?.base);
    }
    let runner = Runner::new(client, addresses, &script, arguments, stop_on_signals()?);
    let mut report = Report::new(&script, names.len(), arguments);

    let runs = stream::iter(&names).map(async |name| (name, runner.run(name).await));
    let mut runs = pin!(runs.buffer_unordered(arguments.jobs.into()));
    while let Some((name, result)) = runs.next().await {
        report.add(name, result)?;
    }
    report.finish()
}
