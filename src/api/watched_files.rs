//! Files that are reloaded when they change.
//!
//! An unusable file is retried at every check even if it is unchanged, because the cause may lie elsewhere: in its
//! folder's permissions, or in the other file of a pair.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant, SystemTime};

use crate::error::Result;

/// How often the same failure is reported again.
const REPORT_EVERY: Duration = Duration::from_secs(60);

/// Metadata that changes when a file does.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Stamp {
    modified: Option<SystemTime>,
    /// When its mode or its owner changed, too.
    changed: (i64, i64),
    length: u64,
    inode: u64,
}

impl Stamp {
    fn of(file: &Path) -> Option<Stamp> {
        use std::os::unix::fs::MetadataExt;
        let data = std::fs::metadata(file).ok()?;
        let changed = (data.ctime(), data.ctime_nsec());
        let (length, inode) = (data.len(), data.ino());
        Some(Stamp { modified: data.modified().ok(), changed, length, inode })
    }
}

pub(super) struct WatchedFiles {
    pub paths: Vec<PathBuf>,
    seen: Mutex<LastCheck>,
}

struct LastCheck {
    stamps: Vec<Option<Stamp>>,
    /// When the current failure was last reported.
    failed: Option<Instant>,
}

impl WatchedFiles {
    /// Call this before reading the files, so that no change is missed.
    pub fn new(paths: Vec<PathBuf>) -> WatchedFiles {
        let stamps = paths.iter().map(|path| Stamp::of(path)).collect();
        WatchedFiles { paths, seen: Mutex::new(LastCheck { stamps, failed: None }) }
    }

    /// Calls `read` if a file changed or the last read failed. `None` if there is nothing new to report.
    pub fn refresh<T>(&self, read: impl FnOnce() -> Result<T>) -> Option<Result<T>> {
        let now: Vec<_> = self.paths.iter().map(|path| Stamp::of(path)).collect();
        let mut seen = self.seen.lock().unwrap_or_else(PoisonError::into_inner);
        let changed = seen.stamps != now;
        if !changed && seen.failed.is_none() {
            return None;
        }
        seen.stamps = now;
        let read = read();
        let said = seen.failed.filter(|_| !changed);
        let is_said = said.is_some_and(|said| said.elapsed() < REPORT_EVERY);
        seen.failed = match &read {
            Ok(_) => None,
            Err(_) if is_said => said,
            Err(_) => Some(Instant::now()),
        };
        (read.is_ok() || !is_said).then_some(read)
    }
}

/// Reads a regular file. A pipe is refused, because reading it could block.
pub(super) fn read(file: &Path) -> io::Result<Vec<u8>> {
    match std::fs::metadata(file)?.is_file() {
        true => std::fs::read(file),
        false => Err(io::Error::new(io::ErrorKind::InvalidInput, "it is no regular file")),
    }
}

/// The hint for an unreadable file; `other`, unless permission was denied.
pub(super) fn next_step(error: &io::Error, other: &'static str) -> &'static str {
    match error.kind() {
        io::ErrorKind::PermissionDenied => {
            "the node's user may not read it: give the file to a group of that user (chgrp), with chmod 640, and \
             let that user into its folder"
        }
        _ => other,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::error::Error;

    /// Who made the file as root is told how to name it in the configuration otherwise, where that is right.
    #[test]
    fn a_file_that_may_not_be_read_is_a_matter_of_rights() {
        let next = |kind: io::ErrorKind| next_step(&kind.into(), "name it");
        assert!(next(io::ErrorKind::PermissionDenied).contains("chmod 640"));
        assert_eq!(next(io::ErrorKind::NotFound), "name it");
    }

    #[test]
    fn what_could_not_be_read_is_tried_again_and_told_once() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("f");
        std::fs::write(&path, "a").unwrap();
        let watched = WatchedFiles::new(vec![path.clone()]);
        let refused = || Err::<(), _>(Error::invalid("TOKENS_FILE", "not now"));
        assert!(watched.refresh(|| Ok(())).is_none(), "nothing has changed");
        std::fs::write(&path, "another").unwrap();
        assert!(watched.refresh(refused).is_some_and(|read| read.is_err()));
        assert!(watched.refresh(refused).is_none(), "it was said");
        assert!(watched.refresh(|| Ok(())).is_some_and(|read| read.is_ok()), "it is tried again");
        assert!(watched.refresh(refused).is_none());
    }

    #[test]
    fn a_file_of_another_owner_or_mode_is_another() {
        use std::os::unix::fs::PermissionsExt;
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("f");
        std::fs::write(&path, "a").unwrap();
        let watched = WatchedFiles::new(vec![path.clone()]);
        std::thread::sleep(Duration::from_millis(20));
        std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o600)).unwrap();
        assert!(watched.refresh(|| Ok(())).is_some());
    }

    #[test]
    fn a_pipe_is_not_waited_for() {
        let directory = tempfile::tempdir().unwrap();
        let pipe = directory.path().join("pipe");
        let made = std::process::Command::new("mkfifo").arg(&pipe).status().unwrap();
        assert!(made.success());
        assert_eq!(read(&pipe).unwrap_err().kind(), io::ErrorKind::InvalidInput);
    }
}
