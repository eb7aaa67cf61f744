//! Checkpoints the WAL in two steps: most of it in the background, the rest between two groups.
//!
//! The WAL is restarted in place, not truncated: syncing allocated blocks writes no file-system metadata.

use std::cell::{Cell, RefCell};
use std::ffi::{CStr, c_char, c_int, c_void};
use std::path::{Path, PathBuf};
use std::ptr;
use std::sync::Arc;
use std::time::Duration;

use rusqlite::{Connection, ffi};

use super::codes::from_rusqlite;
use super::meta::state;
use super::raw::Db;
use super::{SqliteStore, connection};
use crate::background::Background;
use crate::change::Position;
use crate::codes;
use crate::error::Result;
use crate::store::disk::{Disk, FileId};

/// How long the last step waits for readers of old snapshots: commits wait with it.
const READER_TIMEOUT: Duration = Duration::from_millis(10);

/// How often the first step is repeated at most.
const PASSES: usize = 4;
/// The first step ends once a pass copies fewer pages than this.
const MAX_REMAINING_PAGES: i64 = 256;

/// A store that checkpoints by itself begins at so many pages. At four times as many, commits wait for the first step.
const AUTOMATIC_PAGES: u64 = 4000;

/// How far the write-ahead log has grown, as SQLite tells after each commit.
#[derive(Default)]
pub(crate) struct WalLength {
    pages: Cell<u64>,
    automatic: RefCell<Option<AutomaticCheckpoints>>,
}

/// Takes the place of SQLite's own, which copy all pages within a commit.
struct AutomaticCheckpoints {
    disk: Arc<dyn Disk>,
    path: PathBuf,
    identity: Option<FileId>,
    stage: Stage,
}

enum Stage {
    Growing,
    FirstStep(Background),
    /// Each commit copies what is left, until no reader keeps the log from starting over.
    LastStep,
}

impl AutomaticCheckpoints {
    /// As with SQLite's own, a checkpoint that fails loses nothing, and is tried again.
    fn after_commit(&mut self, db: Db, pages: u64) {
        self.stage = match std::mem::replace(&mut self.stage, Stage::Growing) {
            _ if pages < AUTOMATIC_PAGES => Stage::Growing,
            Stage::Growing => self.begin().map_or(Stage::LastStep, Stage::FirstStep),
            Stage::FirstStep(thread) if !thread.is_finished() && pages < 4 * AUTOMATIC_PAGES => {
                Stage::FirstStep(thread)
            }
            // Dropping the thread waits for it.
            _ => Stage::LastStep,
        };
        if let Stage::LastStep = self.stage {
            // SAFETY: SQLite's own hook makes this call at this point.
            unsafe { ffi::sqlite3_wal_checkpoint(db.0, c"main".as_ptr()) };
        }
    }

    /// The thread has connections only while it works, for a node may have thousands of idle databases.
    fn begin(&self) -> std::io::Result<Background> {
        let disk = self.disk.clone();
        let path = self.path.clone();
        let identity = self.identity;
        Background::spawn("syncline-checkpoint", move |_| {
            // Another file at the path must not get this one's log.
            let is_in_place = || disk.identity(&path).ok() == Some(identity);
            if is_in_place()
                && let Ok(mut checkpointer) = Checkpointer::open(&disk, &path)
                && is_in_place()
            {
                let _ = checkpointer.pass();
            }
        })
    }
}

unsafe extern "C" fn on_commit(
    context: *mut c_void,
    db: *mut ffi::sqlite3,
    schema: *const c_char,
    pages: c_int,
) -> c_int {
    // SAFETY: the context is the boxed WalLength of this connection, and the name is NUL-terminated.
    let (length, schema) = unsafe { (&*context.cast::<WalLength>(), CStr::from_ptr(schema)) };
    if schema == c"main" {
        length.pages.set(u64::try_from(pages).unwrap_or(0));
        if let Some(automatic) = length.automatic.borrow_mut().as_mut() {
            automatic.after_commit(Db(db), length.pages.get());
        }
    }
    ffi::SQLITE_OK
}

impl WalLength {
    /// Installs the hook. The returned box must outlive the connection.
    pub fn install(db: Db) -> Box<WalLength> {
        let length = Box::new(WalLength::default());
        let context = ptr::from_ref(length.as_ref()).cast_mut().cast();
        // SAFETY: the box does not move, and its owner drops it after closing the connection.
        unsafe { ffi::sqlite3_wal_hook(db.0, Some(on_commit), context) };
        length
    }
}

/// Runs the first step, concurrently with the writer.
pub(crate) struct Checkpointer {
    snapshot: Connection,
    worker: Connection,
}

impl Checkpointer {
    /// Must be opened together with the writer. Later another file might be at the path, and would receive the old WAL.
    pub fn open(disk: &Arc<dyn Disk>, path: &Path) -> Result<Checkpointer> {
        let snapshot = connection::open_readonly(disk.as_ref(), path)?;
        let worker = connection::open_writable(disk.as_ref(), path, connection::Sync::Full)?;
        Ok(Checkpointer { snapshot, worker })
    }

    /// Copies the WAL's pages and syncs both files. Repeats while the WAL grows quickly, because commits wait for the
    /// rest.
    pub fn pass(&mut self) -> Result<()> {
        let mut done = 0;
        for _ in 0..PASSES {
            let before = std::mem::replace(&mut done, self.pass_once()?);
            if done < before + MAX_REMAINING_PAGES {
                break;
            }
        }
        Ok(())
    }

    /// Copies the pages of a new snapshot and returns the total copied. SQLite does not restart the WAL while the
    /// snapshot is held.
    fn pass_once(&mut self) -> Result<i64> {
        let db = Db::of(&self.snapshot);
        if !db.is_autocommit() {
            db.execute_batch("ROLLBACK")?;
        }
        db.execute_batch("BEGIN")?;
        db.query_i64("SELECT count(*) FROM main.sqlite_schema", &[])?;
        let sql = "PRAGMA wal_checkpoint(PASSIVE)";
        Ok(Db::of(&self.worker).query_row(sql, &[], |row| Ok(row.i64(2)))?.unwrap_or(0))
    }

    /// Releases the snapshot.
    pub fn release_snapshot(&mut self) {
        let _ = Db::of(&self.snapshot).execute_batch("ROLLBACK");
    }
}

/// The position in the main file alone, ignoring its WAL.
pub(crate) fn position_without_log(disk: &dyn Disk, path: &Path) -> Result<Position> {
    let connection = connection::open_without_log(disk, path)?;
    Ok(state::position(Db::of(&connection))?.position)
}

impl SqliteStore {
    /// From now on the store checkpoints its log by itself.
    pub(crate) fn checkpoint_by_itself(&self) -> Result<()> {
        // A long read makes the log grow. The limit, twice its usual size, shrinks it afterwards.
        self.db.execute_batch("PRAGMA journal_size_limit = 33554432")?;
        self.wal_length.automatic.replace(Some(AutomaticCheckpoints {
            identity: self.disk.identity(&self.path).ok().flatten(),
            disk: self.disk.clone(),
            path: self.path.clone(),
            stage: Stage::Growing,
        }));
        Ok(())
    }

    /// Waits for an automatic checkpoint that is under way, and so for its connections to close.
    pub(super) fn wait_for_checkpoint(&self) {
        if let Some(automatic) = self.wal_length.automatic.borrow_mut().as_mut() {
            automatic.stage = Stage::Growing;
        }
    }

    /// The length of the WAL.
    pub(crate) fn log_pages(&self) -> u64 {
        self.wal_length.pages.get()
    }

    /// Runs the last step and restarts the WAL, or truncates it if `shrink` is set. Readers can prevent that until the
    /// next checkpoint. Returns whether the whole WAL is synced to the main file.
    pub(crate) fn checkpoint_rest(&mut self, shrink: bool) -> Result<bool> {
        self.wait_for_checkpoint();
        self.connection.busy_timeout(READER_TIMEOUT).map_err(from_rusqlite)?;
        let mode = if shrink { "TRUNCATE" } else { "RESTART" };
        let mut complete = false;
        let wal_length = &self.wal_length;
        let done = self.db.query(&format!("PRAGMA wal_checkpoint({mode})"), &[], |row| {
            complete = row.i64(1) == row.i64(2);
            if complete && row.i64(0) == 0 {
                wal_length.pages.set(0);
            }
            Ok(())
        });
        self.connection.busy_timeout(connection::BUSY).map_err(from_rusqlite)?;
        match done {
            Err(error) if error.code() == codes::SQLITE_BUSY || error.code() == "SQLITE_LOCKED" => {
                Ok(false)
            }
            done => done.map(|()| complete),
        }
    }

    /// Copies the database page by page into a new file. Unlike VACUUM, this preserves rowids.
    pub(crate) fn copy_pages(&self, disk: &dyn Disk, to: &Path) -> Result<()> {
        copy_pages(&self.connection, disk, to)
    }
}

/// Copies the main file of an idle database, ignoring its WAL.
pub(crate) fn copy_without_log(disk: &dyn Disk, from: &Path, to: &Path) -> Result<()> {
    copy_pages(&connection::open_without_log(disk, from)?, disk, to)
}

fn copy_pages(from: &Connection, disk: &dyn Disk, to: &Path) -> Result<()> {
    let mut target = connection::open_writable(disk, to, connection::Sync::Full)?;
    let backup = rusqlite::backup::Backup::new(from, &mut target).map_err(from_rusqlite)?;
    backup.run_to_completion(4096, Duration::ZERO, None).map_err(from_rusqlite)?;
    drop(backup);
    Db::of(&target).query("PRAGMA wal_checkpoint(TRUNCATE)", &[], |_| Ok(()))
}
