//! Files that may be exchanged while the process runs.
//!
//! A file that could not be used when it was read is tried again each time, not only when it changes once more: what
//! was wrong may have been somewhere else (a right on its folder, the other file of a pair).

use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant, SystemTime};

use crate::error::Result;

/// How often it is said again of the same files that they cannot be used.
const SAY_AGAIN: Duration = Duration::from_secs(60);

/// What tells one writing of a file from another.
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

/// Files, as they were when they were last looked at.
pub(super) struct Watched {
    pub paths: Vec<PathBuf>,
    seen: Mutex<Seen>,
}

struct Seen {
    stamps: Vec<Option<Stamp>>,
    /// They cannot be used; when that was last said.
    failed: Option<Instant>,
}

impl Watched {
    /// Looks at these for the first time: before they are read, so that no change is missed.
    pub fn new(paths: Vec<PathBuf>) -> Watched {
        let stamps = paths.iter().map(|path| Stamp::of(path)).collect();
        Watched { paths, seen: Mutex::new(Seen { stamps, failed: None }) }
    }

    /// Reads them again, if one of them is another than when this was last asked, or they could not be used then.
    /// None if there is nothing new to say of them.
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
        let is_said = said.is_some_and(|said| said.elapsed() < SAY_AGAIN);
        seen.failed = match &read {
            Ok(_) => None,
            Err(_) if is_said => said,
            Err(_) => Some(Instant::now()),
        };
        (read.is_ok() || !is_said).then_some(read)
    }
}

/// What stands in a file. One that is no regular file is refused: a pipe would be waited for.
pub(super) fn read(file: &Path) -> io::Result<Vec<u8>> {
    match std::fs::metadata(file)?.is_file() {
        true => std::fs::read(file),
        false => Err(io::Error::new(io::ErrorKind::InvalidInput, "it is no regular file")),
    }
}

/// What to do about a file that could not be read; `other`, if that is not about who may read it.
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
        let watched = Watched::new(vec![path.clone()]);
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
        let watched = Watched::new(vec![path.clone()]);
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
