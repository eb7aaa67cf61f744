//! Keeps the application's file open as a second process, and closes it as the application would have.
//!
//! While this process has the file open, the application's close runs no checkpoint and leaves the WAL. Then `cp` misses
//! commits, and a backup that is moved into place is read through the old WAL. So the mirror leaves soon after it is alone.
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

use super::checks::{Claim, FileStamp, SourceStamp, is_at};
use super::evidence::Evidence;
use super::failure::unreadable;
use super::openers::{
    INDEX_USERS_BYTE, Openers, is_locked_by_another, is_sole_opener, sqlite_descriptor,
};
use super::page_set::PageSet;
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
}

/// What is known of a file after it was closed.
pub(super) enum Closed {
    /// The last round has seen every commit, for as long as the source has this stamp.
    Complete(SourceStamp),
    /// Another file may be at the path, beside this WAL.
    Replaced(File),
    Unknown,
}

pub(super) struct SourceFile {
    // Fields drop in their order: both connections, then the descriptors, then the claim.
    pub recount: Option<Recount>,
    pub connection: SourceConnection,
    pub tail: Arc<Mutex<WalTail>>,
    claim: Claim,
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
        progress: Arc<Progress>,
    ) -> Result<(SourceFile, Evidence)> {
        let claim = Claim::take(path, former_wal)?;
        let evidence = Evidence::collect(&claim.path, former_wal.is_some())
            .map_err(|error| unreadable(path, error))?;
        let connection = SourceConnection::open(&claim.path, progress)?;
        let open = |suffix| {
            File::open(beside(&claim.path, suffix)).map_err(|error| unreadable(path, error))
        };
        let wal = open("-wal")?;
        let index = sqlite_descriptor(&beside(&claim.path, "-shm"))
            .ok_or_else(|| unreadable(path, "its -shm file was removed or replaced"))?;
        let index = index.try_clone().map_err(|error| unreadable(path, error))?;
        let tail = Arc::new(Mutex::new(WalTail::new(index, wal)));
        let mut file = SourceFile {
            recount: None,
            connection,
            tail,
            claim,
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

    /// Also returns the pages in which the snapshot may differ from the one before. None means all.
    pub fn begin_snapshot(&mut self) -> Result<(FileHeader, Option<PageSet>)> {
        let mut tail = self.tail.lock().unwrap_or_else(|it| it.into_inner());
        let (header, pages) = tail.around(|| self.connection.begin());
        Ok((header?, pages))
    }

    /// Gives the open snapshot away. Later rounds use a new connection.
    pub fn take_snapshot(&mut self) -> Result<SourceConnection> {
        let next = SourceConnection::open(&self.claim.path, self.connection.progress.clone())?;
        Ok(std::mem::replace(&mut self.connection, next))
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
        lock_unless_in_use(self.connection.db, || self.openers())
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
            _ if !self.has_own_wal() => Condition::Disturbed,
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

    /// SQLite writes to the file only in a checkpoint, which changes the header. One header is from before the older stamp
    /// and one from after the newer, so no checkpoint falls between them unseen.
    fn was_overwritten(&self, stamp: FileStamp) -> bool {
        let Some((header, before)) = self.last_seen else { return false };
        let was_written = stamp.modified != before.modified || stamp.bytes != before.bytes;
        was_written && self.openers() != Openers::Others && header == self.tail().header()
    }

    pub fn close(mut self) -> Closed {
        self.recount = None;
        let condition = self.inspect();
        let mut stamp = None;
        if condition != Condition::Disturbed {
            stamp = self.checkpoint_if_last().unwrap_or_else(|error| {
                tracing::warn!(source = %self.path.display(), %error, "could not checkpoint the source's WAL");
                None
            });
        }
        match condition {
            Condition::Intact => stamp.map_or(Closed::Unknown, Closed::Complete),
            _ => self.tail().wal.try_clone().map_or(Closed::Unknown, Closed::Replaced),
        }
    }

    /// Does what the application's close would have done alone. Returns the stamp, if no commit is unread.
    fn checkpoint_if_last(&mut self) -> Result<Option<SourceStamp>> {
        self.connection.end()?;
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
    fn empty_wal_if_harmful(&self) -> Result<()> {
        // The WAL of a moved file would be applied to the file that has replaced it.
        let is_harmful = self.condition == Condition::Moved
            || self
                .tail()
                .would_recovery_lose_commits()
                .map_err(|error| unreadable(&self.path, error))?;
        if is_harmful {
            // After a PASSIVE checkpoint, recovery would put the older, valid frames over the newer pages.
            self.connection.db.execute_batch("PRAGMA wal_checkpoint(TRUNCATE)")?;
        }
        Ok(())
    }

    /// SQLite's own close does the same under the same lock. But a stamp from after it could hide the next commit.
    fn checkpoint_and_remove_wal(&self) -> Result<Option<SourceStamp>> {
        let has_news = self.tail().poll();
        // SQLite's close leaves the WAL of a moved file behind, so it is emptied here.
        self.connection.db.execute_batch("PRAGMA wal_checkpoint(TRUNCATE)")?;
        self.connection.db.configure(SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, false)?;
        let file = FileStamp::at(&self.path).filter(|file| file.inode == self.claim.inode);
        let age =
            self.path.metadata().and_then(|it| it.modified()).ok().and_then(|at| at.elapsed().ok());
        std::thread::sleep(TIMESTAMP_TICK.saturating_sub(age.unwrap_or_default()));
        Ok((file.is_some() && !has_news).then_some(SourceStamp { file, wal: None }))
    }
}
