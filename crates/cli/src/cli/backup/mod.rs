//! `export`, `backup` and `restore`.

mod arguments;
mod branches;
mod expire;
mod export;
mod file;
mod follow;
mod inspect;
mod parent;
mod report;
mod restore;
mod store;

use arguments::BackupAction;
pub(crate) use arguments::{BackupArgs, ExportArgs, RestoreArgs, time};

use super::exit::Outcome;

pub(crate) fn export(arguments: &ExportArgs) -> Outcome {
    export::run(arguments)
}

pub(crate) fn backup(arguments: &BackupArgs) -> Outcome {
    match &arguments.action {
        None if arguments.url.as_deref().is_some_and(file::is_file) => file::run(arguments),
        None => store::run(arguments),
        Some(BackupAction::List(list)) => inspect::list(&list.place, list.schema, list.branch),
        Some(BackupAction::Keep(arguments)) => branches::keep(arguments),
        Some(BackupAction::Verify { place, max_age }) => inspect::verify(place, *max_age),
        Some(BackupAction::Expire(arguments)) => expire::run(arguments),
    }
}

pub(crate) fn restore(arguments: &RestoreArgs) -> Outcome {
    restore::run(arguments)
}
