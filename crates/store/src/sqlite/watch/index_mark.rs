//! Lets any thread see in a few system calls that the application has committed nothing since a round.
//!
//! Every commit changes the header of the WAL index before another connection can see it. That holds only while the
//! application uses these very files, and while the mirror's lock keeps SQLite from resetting the index.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, PoisonError, RwLock};

use super::checks::{FileStamp, Inode};
use super::wal::{INDEX_HEADER_BYTES, WalTail};
use crate::disk::beside;

/// SQLite keeps two copies of the header.
type Headers = [u8; 2 * INDEX_HEADER_BYTES];

struct OpenFiles {
    /// None once the mirror has closed the source. Closing it later would drop the locks of the next connection.
    index: RwLock<Option<File>>,
    inodes: [(PathBuf, Inode); 3],
}

impl OpenFiles {
    fn headers(&self) -> Option<Headers> {
        let mut headers = [0; _];
        let index = self.index.read().unwrap_or_else(PoisonError::into_inner);
        index.as_ref()?.read_exact_at(&mut headers, 0).ok().map(|()| headers)
    }
}

/// Hands out marks for one open source. Drop it after the connections, and before the file is opened again.
pub(super) struct IndexMarker(Arc<OpenFiles>);

impl IndexMarker {
    /// `path` is the source as configured, and `target` the file that it leads to.
    pub fn new(path: &Path, target: &Path, file: Inode, tail: &WalTail) -> io::Result<IndexMarker> {
        let inode_of = |open: &File| open.metadata().map(|it| FileStamp::of(&it).inode);
        let inodes = [
            (path.to_owned(), file),
            (beside(target, "-wal"), inode_of(&tail.wal)?),
            (beside(target, "-shm"), inode_of(&tail.index)?),
        ];
        let index = RwLock::new(Some(tail.index.try_clone()?));
        Ok(IndexMarker(Arc::new(OpenFiles { index, inodes })))
    }

    pub fn mark(&self) -> Option<IndexMark> {
        Some(IndexMark { headers: self.0.headers()?, files: self.0.clone() })
    }
}

impl Drop for IndexMarker {
    fn drop(&mut self) {
        self.0.index.write().unwrap_or_else(PoisonError::into_inner).take();
    }
}

/// The WAL index at one moment.
pub struct IndexMark {
    files: Arc<OpenFiles>,
    headers: Headers,
}

impl IndexMark {
    /// True only if nothing was committed at the source's path since that moment.
    pub fn is_current(&self) -> bool {
        let is_in_place = |(path, inode): &(PathBuf, Inode)| {
            FileStamp::at(path).is_some_and(|found| found.inode == *inode)
        };
        self.files.headers() == Some(self.headers) && self.files.inodes.iter().all(is_in_place)
    }
}
