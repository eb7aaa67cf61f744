//! How many of the process's open files the transactions of clients may take.

use std::os::fd::{AsFd, AsRawFd};

use rustix::process::{Resource, getrlimit};

/// The main file and its log.
const FILES_PER_SLOT: usize = 2;
/// Kept for the node's own files, unless the limit is very low.
const OWN_FILES: usize = 128;

pub(crate) fn file_limit() -> usize {
    getrlimit(Resource::Nofile).current.map_or(usize::MAX, |limit| limit as usize)
}

/// How many reads of the process may keep a connection. Clients' sockets get at least a quarter of the files.
pub(crate) fn slots_that_fit(limit: usize) -> usize {
    (limit - limit / 4 - OWN_FILES.min(limit / 2)) / FILES_PER_SLOT
}

/// Whether a connection may stay open for a client. This also sees what other databases and an embedding program use.
pub(crate) fn has_spare_files() -> bool {
    let limit = file_limit();
    // A new descriptor gets the lowest free number, so the highest numbers stay free for the node.
    match std::io::stderr().as_fd().try_clone_to_owned() {
        Ok(probe) => (probe.as_raw_fd() as usize) < limit - OWN_FILES.min(limit / 4),
        Err(error) => error.raw_os_error() != Some(libc::EMFILE),
    }
}
