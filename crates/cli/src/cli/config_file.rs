//! Finds a node's configuration file, and reads it with the environment and the flags.

use std::path::{Path, PathBuf};

use syncline_base::codes;
use syncline_base::net::cluster_folder::CONFIG;
use syncline_base::net::host_name;

use super::exit::{Exit, Failure};
use crate::config::{Config, Flag, Problems, Sources};

/// Reads a node's configuration for a command: the file, this process's environment, the flags.
pub(crate) fn load(file: Option<&Path>, flags: Vec<Flag>) -> Result<Config, Failure> {
    load_by(locate(file).as_deref(), flags, Config::load_for_command)
}

/// A folder stands for its `syncline.toml`. The one in the working directory counts without `-c` only if it has
/// `node.relative_to = "file"`, as `init` writes it: an unrelated file of this name must not change a node that runs on flags.
pub(super) fn locate(given: Option<&Path>) -> Option<PathBuf> {
    match given {
        Some(folder) if folder.is_dir() => Some(folder.join(CONFIG)),
        Some(file) => Some(file.to_owned()),
        None => {
            let text = std::fs::read_to_string(CONFIG).ok()?;
            has_relative_to(&text).then(|| CONFIG.into())
        }
    }
}

/// Whether the working directory is a node's folder, whose configuration is read without `-c`.
pub(super) fn has_own_file() -> bool {
    locate(None).is_some()
}

/// It reads lines and not TOML, so that a file with a syntax error is reported and not skipped.
fn has_relative_to(text: &str) -> bool {
    let mut settings = text.lines().filter_map(|line| line.split_once('='));
    settings.any(|(key, value)| key.trim() == "relative_to" && !value.contains("working-directory"))
}

pub(super) fn load_by(
    file: Option<&Path>,
    flags: Vec<Flag>,
    load: fn(&Sources<'_>) -> Result<Config, Problems>,
) -> Result<Config, Failure> {
    let file = match file {
        Some(path) => Some((path.display().to_string(), read(path)?)),
        None => None,
    };
    let read = |path: &Path| std::fs::read_to_string(path);
    // Skip variables that are not UTF-8: no valid setting is among them.
    let text = |(name, value): (std::ffi::OsString, std::ffi::OsString)| {
        Some((name.into_string().ok()?, value.into_string().ok()?))
    };
    let environment = std::env::vars_os().filter_map(text).collect();
    let sources = Sources { file, environment, flags, host: host_name(), read: &read };
    Ok(load(&sources)?)
}

fn read(path: &Path) -> Result<String, Failure> {
    std::fs::read_to_string(path).map_err(|e| {
        let message = format!("{} cannot be read: {e}", path.display());
        let hint = "give the file's name after -c; `syncline config show` prints the keys and their defaults";
        Failure::new(Exit::Usage, codes::CONFIG_UNREADABLE, &message, hint)
    })
}
