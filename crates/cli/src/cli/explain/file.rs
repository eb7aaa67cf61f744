//! `explain --for-writers`: what the preset `writers` would refuse in an existing SQLite file.

use std::path::Path;

use serde_json::json;
use syncline_base::codes;
use syncline_store::sqlite::{SchemaRefusal, refusals_of_file};
use syncline_sync::endpoint::sqlite::open_to_read;

use crate::cli::exit::{Exit, Failure, Outcome};
use crate::cli::output::{print_line, printable};

/// Exit code 1 if anything would be refused. The file is only read.
pub(crate) fn run(path: &Path, as_json: bool) -> Outcome {
    let refusals = refusals_of_file(&open_to_read(path)?).map_err(|error| {
        let message = format!("{} cannot be read: {}", path.display(), error.message());
        Failure::new(Exit::Usage, codes::SCHEMA_FILE_UNREADABLE, &message, "name a SQLite database")
    })?;
    for SchemaRefusal { tables, error } in &refusals {
        let what = error.message();
        let hint = error.hint_text();
        if as_json {
            print_line(json!({"type": "refusal", "tables": tables, "what": what, "hint": hint}))?;
        } else {
            print_line(format_args!("{}\n  hint: {hint}", printable(what)))?;
        }
    }
    if !refusals.is_empty() {
        return Ok(Exit::No);
    }
    if !as_json {
        print_line(format_args!("many writers can merge every table of {}", path.display()))?;
    }
    Ok(Exit::Yes)
}
