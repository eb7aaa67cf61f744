//! What `serve` needs in a container: a place for temporary files, and an address that can be published.

use std::path::PathBuf;

use syncline_store::sqlite::set_temporary_directory;

use crate::config::Config;

/// Large sorts and transactions spill to temporary files. These go to the data directory, because the system's folder is
/// often small, in memory or read-only. `SQLITE_TMPDIR` names another folder for SQLite's files, and `TMPDIR` for ours.
/// If only one is set, it counts for both.
///
/// # Safety
///
/// No SQLite connection may be open.
pub(crate) unsafe fn choose_temporary_directory(config: &Config) {
    let (of_sqlite, ours) = (writable_folder("SQLITE_TMPDIR"), writable_folder("TMPDIR"));
    let ours = ours.as_ref().or(of_sqlite.as_ref()).unwrap_or(&config.node.data_dir);
    let _ = tempfile::env::override_temp_dir(ours);
    // SAFETY: the caller has promised it.
    unsafe { set_temporary_directory(of_sqlite.as_ref().unwrap_or(ours)) };
}

fn writable_folder(variable: &str) -> Option<PathBuf> {
    let folder = PathBuf::from(std::env::var_os(variable).filter(|value| !value.is_empty())?);
    match tempfile::tempfile_in(&folder) {
        Err(error) if error.kind() != std::io::ErrorKind::StorageFull => {
            tracing::warn!(%error, "ignoring {variable}, because {} cannot be written", folder.display());
            None
        }
        _ => Some(folder),
    }
}

/// Our image sets the variable `container`, as Podman and systemd do.
pub(crate) fn warn_if_unreachable(config: &Config) {
    let listen = &config.node.listen;
    if listen.is_loopback() && std::env::var_os("container").is_some() {
        tracing::warn!(
            "node.listen = \"{listen}\" is inside this container, so a published port does not reach it; \
             set SYNCLINE__NODE__LISTEN=0.0.0.0:{}",
            listen.port
        );
    }
}
