//! How many sockets and open copies this process may have.
//!
//! With placed databases, copies get half of the files, and clients' connections a quarter. The rest is for read
//! transactions, forwarded requests and operators.

use syncline_engine::READ_FILES;

/// Kept for writing, logs and connections to other nodes.
const RESERVE: usize = 128;
/// The files of a writer and of a few readers.
const FILES_PER_COPY: usize = 10;
/// A transaction over several databases needs them open together.
const MIN_COPIES: usize = 8;

pub(crate) fn file_limit() -> usize {
    raised_limit().unwrap_or(1024)
}

/// How many placed copies may be open beside the `configured` databases.
pub fn copies_that_fit(configured: usize) -> usize {
    (file_limit() / 2 / FILES_PER_COPY).saturating_sub(configured).max(MIN_COPIES)
}

/// Raises the limit on open files as far as allowed, and returns how many connections fit beside the databases.
///
/// With the usual soft limit of 1,024, a few hundred idle connections would make `accept` fail before any could be
/// evicted.
pub(crate) fn connections_that_fit(databases: usize) -> usize {
    beside(databases, file_limit())
}

/// Reserves the files that each database's reads may need while they wait for slow clients. Connections always get a
/// quarter, since many databases are rarely all under such load at once.
fn beside(databases: usize, files: usize) -> usize {
    files.saturating_sub(RESERVE + databases * READ_FILES).max(files / 4)
}

pub fn raised_limit() -> Option<usize> {
    let mut limit = libc::rlimit { rlim_cur: 0, rlim_max: 0 };
    // SAFETY: `limit` is a valid rlimit for the call to fill in.
    if unsafe { libc::getrlimit(libc::RLIMIT_NOFILE, &mut limit) } != 0 {
        return None;
    }
    let raised = libc::rlimit { rlim_cur: limit.rlim_max, ..limit };
    // SAFETY: `raised` is a valid rlimit for the call to read.
    if unsafe { libc::setrlimit(libc::RLIMIT_NOFILE, &raised) } == 0 {
        limit = raised;
    }
    Some(usize::try_from(limit.rlim_cur).unwrap_or(usize::MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_have_their_files_beside_all_connections() {
        assert!(beside(1, 1024) + READ_FILES < 1000);
        assert_eq!(beside(10, 1024), 256, "some connections always fit");
        assert!(beside(10, 1 << 20) > 1_000_000);
    }

    #[test]
    fn the_limit_is_raised_once_and_stays() {
        assert_eq!(connections_that_fit(1), connections_that_fit(1));
    }
}
