//! `export`: the database of this moment, as a plain SQLite file.

use syncline_backup::Scratch;
use syncline_backup::restore::ensure_free;
use syncline_base::codes;
use syncline_base::error::Error;
use syncline_store::disk::directory_of;
use syncline_store::sqlite::SqliteStore;

use super::arguments::{ExportArgs, remote_node};
use super::report::{publish_file, with_progress};
use crate::cli::exit::Outcome;
use crate::cli::new_path;

pub(super) fn run(arguments: &ExportArgs) -> Outcome {
    let node = remote_node(&arguments.url, arguments.database.as_deref())?;
    new_path::check("--to", &arguments.to)?;
    ensure_free(&arguments.to)?;
    let scratch = Scratch::below(directory_of(&arguments.to))?;
    let path = scratch.file("export.db");
    let doubt = with_progress(arguments.json, |progress| node.export(&path, progress))?;
    let exit = publish_file(SqliteStore::open_scratch(&path)?, &arguments.to, arguments.json)?;
    let Some(cause) = doubt else { return Ok(exit) };
    let message = format!(
        "{} may lack acknowledged writes, or have some that will be undone: {}: {}",
        arguments.to.display(),
        cause.code(),
        cause.message()
    );
    let hint = "the file has this node's copy, which is all that a repair needs; otherwise delete it, \
                and export from a node that reaches the leader";
    Err(Error::storage(codes::BACKUP_INCOMPLETE, message).hint(hint).into())
}
