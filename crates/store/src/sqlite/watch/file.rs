//! Keeps the application's file open as a second process, and closes it as the application would have.
//!
//! While this process has the file open, the application's close runs no checkpoint and leaves the WAL. Then `cp` misses
//! commits, and a backup that is moved into place is read through the old WAL. So the mirror leaves soon after it is alone.
//!
//! It can also *disconnect* between rounds. It then holds no lock, and only reads `-shm` and the WAL through its descriptors.
//!
//! # Invariants
//!
//! - The WAL is removed only if a lease, taken under the exclusive lock, proves that no other process has it open.
//! - No descriptor of the file or its `-shm` is closed while a connection is open. That would drop the connection's locks.
//! - A checkpoint runs only under the exclusive lock. Before 3.51.3, SQLite loses writes beside another's checkpoint.
//! - No checkpoint writes a WAL into a file that it does not belong to.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use rusqlite::ffi::SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE;
use syncline_base::error::Result;
use syncline_base::sqlite_format::FileHeader;

use super::checks::{Claim, FileStamp, Inode, SourceStamp, is_at};
use super::evidence::Evidence;
use super::failure::unreadable;
use super::index_mark::{IndexMark, IndexMarker};
use super::openers::{
    INDEX_USERS_BYTE, Openers, is_locked_by_another, is_sole_opener, may_be_checkpointing,
    sqlite_descriptor,
};
use super::page_set::PageSet;
use super::pin::{pin, unpin};
use super::recount::Recount;
use super::snapshot::{Progress, SourceConnection, lock_unless_in_use};
use super::wal::{IndexHeader, WalTail};
use crate::disk::beside;

/// Two writes within this time may leave a file with the same timestamp.
const TIMESTAMP_TICK: Duration = Duration::from_millis(10);

/// What has happened to an open file outside SQLite.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Condition {
    Intact,
    /// The path leads to another file, or to none. The open file and its WAL still belong together.
    Moved,
    /// The file was overwritten, or its `-wal` or `-shm` was removed.
    Disturbed,
    /// The application's own close has removed the WAL.
    Released,
    /// The file at the path and its WAL belong together, but the mirror has lost track of them.
    Untracked,
}

/// What is known of a file after it was closed.
pub(super) enum Closed {
    /// The last round has seen every commit, for as long as the source has this stamp.
    Complete(SourceStamp),
    /// Another file may be at the path, beside this WAL.
    Replaced(File),
    Unknown,
}

/// What a removed WAL has changed since the last snapshot.
pub(super) struct LastPages {
    pub file: Inode,
    pub pages: PageSet,
}

pub(super) struct SourceFile {
    // Fields drop in their order: both connections, then the descriptors, then the claim.
    pub recount: Option<Recount>,
    connection: Option<SourceConnection>,
    pub tail: Arc<Mutex<WalTail>>,
    marker: Option<IndexMarker>,
    pub claim: Claim,
    progress: Arc<Progress>,
    /// As configured. It may be a link that is pointed elsewhere.
    path: PathBuf,
    condition: Condition,
    last_seen: Option<(Option<IndexHeader>, FileStamp)>,
    /// When another process was last known to use the file.
    pub used_at: Option<Instant>,
    /// Why the last attempt to take a lease proved nothing.
    pub lease_error: Option<String>,
    /// A round has accepted the file with this WAL, or another process has had both open.
    pub is_wal_trusted: bool,
}

impl SourceFile {
    pub fn open(
        path: &Path,
        former_wal: Option<&File>,
        trusts_index: bool,
        progress: Arc<Progress>,
    ) -> Result<(SourceFile, Evidence)> {
        let claim = Claim::take(path, former_wal, trusts_index)?;
        let evidence = Evidence::collect(&claim.path, former_wal.is_some())
            .map_err(|error| unreadable(path, error))?;
        let open = |suffix| {
            File::open(beside(&claim.path, suffix)).map_err(|error| unreadable(path, error))
        };
        let (index, connection) = if claim.needs_pin {
            let mut index = open("-shm")?;
            let connection = connect_through(&mut index, &claim.path, &progress)?;
            (index, connection)
        } else {
            let connection = SourceConnection::open(&claim.path, progress.clone())?;
            let index = sqlite_descriptor(&beside(&claim.path, "-shm"))
                .ok_or_else(|| unreadable(path, "its -shm file was removed or replaced"))?;
            (index.try_clone().map_err(|error| unreadable(path, error))?, connection)
        };
        let wal = open("-wal")?;
        let tail = Arc::new(Mutex::new(WalTail::new(index, wal)));
        let mut file = SourceFile {
            recount: None,
            connection: Some(connection),
            tail,
            marker: None,
            claim,
            progress,
            path: path.to_owned(),
            condition: Condition::Intact,
            last_seen: None,
            used_at: None,
            lease_error: None,
            is_wal_trusted: false,
        };
        file.inspect();
        // The status reports a missing lease from the start, and not only once the application has left.
        file.probe_lease();
        Ok((file, evidence))
    }

    pub fn tail(&self) -> MutexGuard<'_, WalTail> {
        self.tail.lock().unwrap_or_else(|it| it.into_inner())
    }

    /// Only for a file that never disconnects.
    pub fn index_mark(&mut self) -> Option<IndexMark> {
        assert!(self.is_connected(), "a mark relies on the connection's lock");
        if self.marker.is_none() {
            let marker =
                IndexMarker::new(&self.path, &self.claim.path, self.claim.inode, &self.tail());
            self.marker = marker.ok();
        }
        self.marker.as_ref()?.mark()
    }

    pub fn is_connected(&self) -> bool {
        self.connection.is_some()
    }

    pub fn connection(&mut self) -> &mut SourceConnection {
        self.connection.as_mut().expect("the file is connected")
    }

    /// Gives up all locks, so that the application's own close removes the WAL. It stays connected during a recount, and
    /// unless it can prove that the application has the file open.
    pub fn disconnect(&mut self) {
        if self.is_connected()
            && self.recount.is_none()
            && !self.is_alone()
            && self.lease_error.is_none()
            && self.tail().seal().is_ok()
        {
            self.connection = None;
        }
    }

    /// Returns false if the file must be closed and opened instead. That also reports the error, if there was one.
    pub fn reconnect(&mut self) -> bool {
        if !self.is_connected() && self.inspect() == Condition::Intact {
            let connected =
                connect_through(&mut self.tail().index, &self.claim.path, &self.progress);
            // The application may have closed or replaced the file meanwhile. From now on, the locks keep the WAL in place.
            if self.inspect() == Condition::Intact {
                // The pin has prevented the recovery that the first opener would run.
                let needs_recovery = self.is_alone() && !self.tail().ends_as_indexed();
                self.connection = connected.ok().filter(|_| !needs_recovery);
                if !self.is_connected() {
                    self.condition = Condition::Untracked;
                }
            }
        }
        self.is_connected()
    }

    /// Also returns the pages in which the snapshot may differ from the one before. None means all.
    pub fn begin_snapshot(&mut self) -> Result<(FileHeader, Option<PageSet>)> {
        let tail = self.tail.clone();
        let mut tail = tail.lock().unwrap_or_else(|it| it.into_inner());
        let (header, pages) = tail.around(|| self.connection().begin());
        Ok((header?, pages))
    }

    /// Gives the open snapshot away. Later rounds use a new connection.
    pub fn take_snapshot(&mut self) -> Result<SourceConnection> {
        let next = SourceConnection::open(&self.claim.path, self.progress.clone())?;
        Ok(std::mem::replace(self.connection(), next))
    }

    fn is_locked_by_another(&self) -> bool {
        is_locked_by_another(&self.tail().index, INDEX_USERS_BYTE)
    }

    /// Whether there is proof that no other process has the file open, with locks or without.
    pub fn is_alone(&mut self) -> bool {
        !self.is_locked_by_another() && self.probe_lease()
    }

    /// Returns whether a lease was granted, and updates `lease_error`.
    fn probe_lease(&mut self) -> bool {
        let is_granted = is_sole_opener(&self.tail().index);
        self.lease_error = is_granted.as_ref().err().map(ToString::to_string);
        is_granted.unwrap_or(false)
    }

    pub fn openers(&self) -> Openers {
        Openers::of_index(&self.tail().index)
    }

    /// Ends a recount. Unless the result is [`Openers::Others`], the application is locked out until the file is
    /// closed.
    pub fn lock_for_close(&mut self) -> Openers {
        self.recount = None;
        let db = self.connection().db;
        lock_unless_in_use(db, || self.openers())
    }

    /// Looks who else uses the file, and what has happened to it. Any other condition than intact is final.
    pub fn inspect(&mut self) -> Condition {
        if self.condition != Condition::Intact {
            return self.condition;
        }
        let header = self.tail().header();
        let stamp = FileStamp::at(&self.path).filter(|stamp| stamp.inode == self.claim.inode);
        // A process can open the file, commit and close it between two looks.
        let has_committed = self.last_seen.is_some_and(|(before, _)| before != header);
        if has_committed || self.is_locked_by_another() {
            self.used_at = Some(Instant::now());
            self.is_wal_trusted = true;
        }
        self.condition = match stamp {
            _ if !self.is_connected() && !self.tail().is_sealed() => Condition::Untracked,
            _ if !self.has_own_wal() => self.judge_missing_wal(),
            None if self.has_wal_of_replacement() => Condition::Untracked,
            None => Condition::Moved,
            Some(stamp) if stamp.bytes == 0 => Condition::Disturbed,
            Some(stamp) if self.was_overwritten(stamp) => Condition::Disturbed,
            Some(_) => Condition::Intact,
        };
        self.last_seen = stamp.map(|stamp| (header, stamp));
        self.condition
    }

    fn has_own_wal(&self) -> bool {
        let tail = self.tail();
        is_at(&tail.wal, &beside(&self.claim.path, "-wal"))
            && is_at(&tail.index, &beside(&self.claim.path, "-shm"))
    }

    /// A close runs a checkpoint, removes `-shm`, and then removes the WAL, all under the exclusive lock.
    fn judge_missing_wal(&self) -> Condition {
        if self.is_connected() || !self.tail().is_checkpointed() {
            return Condition::Disturbed;
        }
        let is_closing = is_at(&self.tail().wal, &beside(&self.claim.path, "-wal"))
            && may_be_checkpointing(&self.claim.path);
        if is_closing { Condition::Intact } else { Condition::Released }
    }

    /// Whether the WAL was empty until another file was moved into place. Its commits then belong to that file.
    fn has_wal_of_replacement(&self) -> bool {
        let was_empty = matches!(self.last_seen, Some((Some(header), _)) if header.is_empty());
        let file = FileStamp::at(&self.claim.path).filter(|file| file.inode != self.claim.inode);
        let wal = FileStamp::at(&beside(&self.claim.path, "-wal"));
        was_empty && file.zip(wal).is_some_and(|(file, wal)| wal.modified >= file.changed)
    }

    /// SQLite writes to the file only in a checkpoint, which changes the header. One header is from before the older stamp
    /// and one from after the newer, so no checkpoint falls between them unseen.
    fn was_overwritten(&self, stamp: FileStamp) -> bool {
        let Some((header, before)) = self.last_seen else { return false };
        let was_written = stamp.modified != before.modified || stamp.bytes != before.bytes;
        was_written && self.openers() != Openers::Others && header == self.tail().header()
    }

    pub fn close(mut self) -> (Closed, Option<LastPages>) {
        self.recount = None;
        // An application that has died has left its WAL.
        if !self.is_connected() && self.is_alone() {
            self.reconnect();
        }
        let condition = self.inspect();
        let mut stamp = None;
        if self.is_connected() && matches!(condition, Condition::Intact | Condition::Moved) {
            stamp = self.checkpoint_if_last().unwrap_or_else(|error| {
                tracing::warn!(source = %self.path.display(), %error, "could not checkpoint the source's WAL");
                None
            });
        }
        self.connection = None;
        let mut tail = self.tail();
        match condition {
            Condition::Intact | Condition::Released => (
                stamp.map_or(Closed::Unknown, Closed::Complete),
                tail.last_pages().map(|pages| LastPages { file: self.claim.inode, pages }),
            ),
            Condition::Untracked => (Closed::Unknown, None),
            Condition::Moved | Condition::Disturbed => {
                (tail.wal.try_clone().map_or(Closed::Unknown, Closed::Replaced), None)
            }
        }
    }

    /// Does what the application's close would have done alone. Returns the stamp, if no commit is unread.
    fn checkpoint_if_last(&mut self) -> Result<Option<SourceStamp>> {
        self.connection().end()?;
        self.tail().poll();
        let is_trusted = self.is_wal_trusted || self.tail().backlog_bytes() == 0;
        if !is_trusted {
            return Ok(None);
        }
        match self.lock_for_close() {
            Openers::OnlyUs => self.checkpoint_and_remove_wal(),
            Openers::Others => Ok(None),
            Openers::Unknown => self.empty_wal_if_harmful().map(|()| None),
        }
    }

    /// Without proof, `-wal` and `-shm` stay. Even a checkpoint would harm an application that has lost its locks
    /// inside a transaction, so one runs only if the WAL would harm the next process that opens the path.
    fn empty_wal_if_harmful(&mut self) -> Result<()> {
        // The WAL of a moved file would be applied to the file that has replaced it.
        let is_harmful = self.condition == Condition::Moved
            || self
                .tail()
                .would_recovery_lose_commits()
                .map_err(|error| unreadable(&self.path, error))?;
        if is_harmful {
            // After a PASSIVE checkpoint, recovery would put the older, valid frames over the newer pages.
            self.connection().db.execute_batch("PRAGMA wal_checkpoint(TRUNCATE)")?;
        }
        Ok(())
    }

    /// SQLite's own close does the same under the same lock. But a stamp from after it could hide the next commit.
    fn checkpoint_and_remove_wal(&mut self) -> Result<Option<SourceStamp>> {
        let has_news = self.tail().poll();
        // SQLite's close leaves the WAL of a moved file behind, so it is emptied here.
        self.connection().db.execute_batch("PRAGMA wal_checkpoint(TRUNCATE)")?;
        self.connection().db.configure(SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, false)?;
        let file = FileStamp::at(&self.path).filter(|file| file.inode == self.claim.inode);
        let age =
            self.path.metadata().and_then(|it| it.modified()).ok().and_then(|at| at.elapsed().ok());
        std::thread::sleep(TIMESTAMP_TICK.saturating_sub(age.unwrap_or_default()));
        Ok((file.is_some() && !has_news).then_some(SourceStamp { file, wal: None }))
    }
}

/// Connects without resetting `-shm`. `index` then duplicates SQLite's descriptor. After an error, it must be closed.
fn connect_through(
    index: &mut File,
    path: &Path,
    progress: &Arc<Progress>,
) -> Result<SourceConnection> {
    pin(index).map_err(|error| unreadable(path, error))?;
    let connection = SourceConnection::open(path, progress.clone())?;
    unpin(index).map_err(|error| unreadable(path, error))?;
    Ok(connection)
}
