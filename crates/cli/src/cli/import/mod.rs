//! `import`: loads a CSV, JSON or SQLite file into a node's database.

mod arguments;
mod progress;

use std::path::Path;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

pub(crate) use arguments::ImportArgs;

use syncline_api::client::Client;
use syncline_base::quoting;

use super::exit::{Exit, Failure, Outcome};
use super::runtime::{block_on, stop_on_signals};
use crate::import::{CsvOptions, Import, RowFormat, TableOptions, TextFile};
use progress::ImportProgress;

/// A transaction, or an index over many rows, may take minutes.
const TIMEOUT: Duration = Duration::from_secs(900);
/// Bytes of a request.
const BATCH: usize = 2 << 20;

pub(crate) fn run(arguments: &ImportArgs) -> Outcome {
    let client = arguments.node.client(TIMEOUT)?;
    let stop = stop_on_signals()?;
    let mut progress = ImportProgress::new(arguments.json);
    block_on(async {
        let import = prepare(arguments, client, &mut progress).await?;
        import.run(arguments.batch, &stop, &mut progress).await?;
        Ok(Exit::Yes)
    })
}

async fn prepare(
    arguments: &ImportArgs,
    client: Client,
    progress: &mut ImportProgress,
) -> Result<Import, Failure> {
    let ImportArgs { csv, jsonl, sqlite, table, reading, exclude, .. } = arguments;
    let (path, format) = match (csv, jsonl, sqlite) {
        (Some(path), ..) => (path, RowFormat::Csv(reading.csv())),
        (_, Some(path), _) => (path, RowFormat::Json),
        (.., Some(path)) => {
            return Import::of_sqlite(client, path, &quoting::items(exclude), progress).await;
        }
        (None, None, None) => unreachable!("clap asks for one of them"),
    };
    let table = table.as_deref().expect("clap asks for it");
    let file = TextFile { path: path.clone(), encoding: arguments.encoding };
    Import::of_rows(client, &file, &format, table, reading.table(), progress).await
}

/// Imports a CSV file with default options.
pub(crate) async fn sheet_into(client: Client, path: &Path, table: &str) -> Result<(), Failure> {
    let mut progress = ImportProgress::new(false);
    let (format, options) = (RowFormat::Csv(CsvOptions::default()), TableOptions::default());
    let file = TextFile { path: path.into(), encoding: None };
    let import = Import::of_rows(client, &file, &format, table, options, &mut progress).await?;
    import.run(BATCH, &AtomicBool::new(false), &mut progress).await
}
