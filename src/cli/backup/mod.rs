//! `export`, `backup` and `restore`.

mod arguments;
mod export;
mod inspect;
mod report;
mod restore;
mod store;

use arguments::BackupAction;
pub use arguments::{BackupArgs, ExportArgs, RestoreArgs, time};

use super::exit::Outcome;

pub fn export(arguments: &ExportArgs) -> Outcome {
    export::run(arguments)
}

pub fn backup(arguments: &BackupArgs) -> Outcome {
    match &arguments.action {
        None => store::run(arguments),
        Some(BackupAction::List { place, schema }) => inspect::list(place, *schema),
        Some(BackupAction::Verify { place }) => inspect::verify(place),
    }
}

pub fn restore(arguments: &RestoreArgs) -> Outcome {
    restore::run(arguments)
}
