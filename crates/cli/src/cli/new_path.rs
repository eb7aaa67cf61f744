//! Applies [`crate::config::new_path`] to the paths that commands create, and prints its warnings.

use std::path::Path;

use syncline_base::error::Result;
use syncline_sync::endpoint::open::path_of;

use super::log;
use crate::config::{Config, new_path};

/// `what` names the argument.
pub(super) fn check(what: &str, path: &Path) -> Result<()> {
    new_path::check(what, &path.to_string_lossy(), path).map(log::warn)
}

pub(super) fn check_backup(what: &str, location: &str) -> Result<()> {
    new_path::check_backup(what, location, location).map(log::warn)
}

pub(super) fn check_config(config: &Config) -> Result<()> {
    new_path::check_config(config).map(log::warn)
}

/// Checks the two files that a sync may create: B, and its state. Messages begin with `prefix`.
pub(super) fn check_sync(prefix: &str, b: &str, state: Option<&Path>) -> Result<()> {
    if let Some(file) = path_of(b) {
        check(&format!("{prefix}B"), Path::new(file))?;
        if file == ":memory:" || b.contains("mode=memory") {
            log::warn([format!("{prefix}B is in memory, so this sync stores nothing")]);
        }
    }
    state.map_or(Ok(()), |file| check(&format!("{prefix}the state file"), file))
}
