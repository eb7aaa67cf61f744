//! Checkpoints the WAL in two steps: most of it in the background, the rest between two groups.
//!
//! The WAL is restarted in place, not truncated: syncing allocated blocks writes no file-system metadata.

use std::cell::{Cell, RefCell};
use std::ffi::{CStr, c_char, c_int, c_void};
use std::path::{Path, PathBuf};
use std::ptr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use rusqlite::{Connection, ffi};
use syncline_base::background::Background;
use syncline_base::change::{Position, Tag};
use syncline_base::error::Result;
use syncline_base::{codes, pacing};

use super::codes::from_rusqlite;
use super::meta::state;
use super::raw::Db;
use super::{SqliteStore, connection};
use crate::disk::{Disk, FileId};

/// How long the last step waits for readers of old snapshots: commits wait with it.
const READER_TIMEOUT: Duration = Duration::from_millis(10);

/// How often the first step is repeated at most.
const PASSES: usize = 4;
/// So many passes sync after every few pages. The later ones run at full speed, to catch up even with a fast writer.
const GENTLE_PASSES: usize = 2;
/// The first step ends once a pass copies fewer pages than this.
const MAX_REMAINING_PAGES: i64 = 256;
/// If a reader holds back so many pages, the last step is not tried. It would fail, or copy them all while commits wait.
const HELD_BACK_PAGES: i64 = 2000;

/// A store that checkpoints by itself begins at so many pages for each MiB of room, which fill about half of it.
const PAGES_PER_MEBIBYTE: u64 = 125;
/// It repeats a first step that a reader has held back after this time.
const RETRY_AFTER: Duration = Duration::from_millis(100);

/// What the first step did with the pages that it found.
#[derive(Debug, PartialEq)]
pub enum Backlog {
    Copied,
    HeldBack,
}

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
    begins_at_pages: u64,
    stage: Stage,
}

enum Stage {
    Growing,
    /// Commits wait for the thread once the log has `max_pages`.
    FirstStep {
        thread: Background<Option<Backlog>>,
        max_pages: u64,
    },
    HeldBack {
        since: Instant,
    },
    /// Each commit copies what is left, until no reader keeps the log from starting over, or it has `max_pages`.
    LastStep {
        max_pages: u64,
    },
}

impl AutomaticCheckpoints {
    /// As with SQLite's own, a checkpoint that fails loses nothing, and is tried again.
    fn after_commit(&mut self, db: Db, pages: u64) {
        let last_step = Stage::LastStep { max_pages: pages + HELD_BACK_PAGES as u64 };
        self.stage = match std::mem::replace(&mut self.stage, Stage::Growing) {
            _ if pages < self.begins_at_pages => Stage::Growing,
            Stage::FirstStep { thread, max_pages }
                if !thread.is_finished() && pages < max_pages =>
            {
                Stage::FirstStep { thread, max_pages }
            }
            Stage::FirstStep { mut thread, .. } => match thread.join().flatten() {
                Some(Backlog::HeldBack) => Stage::HeldBack { since: Instant::now() },
                Some(Backlog::Copied) | None => last_step,
            },
            stage @ Stage::HeldBack { since } if since.elapsed() < RETRY_AFTER => stage,
            stage @ Stage::LastStep { max_pages } if pages < max_pages => stage,
            Stage::Growing | Stage::HeldBack { .. } | Stage::LastStep { .. } => {
                let max_pages = 2 * (pages + self.begins_at_pages);
                self.begin().map_or(last_step, |thread| Stage::FirstStep { thread, max_pages })
            }
        };
        if let Stage::LastStep { .. } = self.stage {
            // SAFETY: SQLite's own hook makes this call at this point.
            unsafe { ffi::sqlite3_wal_checkpoint(db.0, c"main".as_ptr()) };
        }
    }

    /// The thread has connections only while it works, for a node may have thousands of idle databases.
    fn begin(&self) -> std::io::Result<Background<Option<Backlog>>> {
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
                return checkpointer.pass().ok();
            }
            None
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
        let pages = u64::try_from(pages).unwrap_or(0);
        length.pages.set(pages);
        pacing::count_commit(pages);
        if let Some(automatic) = length.automatic.borrow_mut().as_mut() {
            automatic.after_commit(Db(db), pages);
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
pub struct Checkpointer {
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
    pub fn pass(&mut self) -> Result<Backlog> {
        let mut done = 0;
        for pass in 0..PASSES {
            self.set_syncs_often(pass < GENTLE_PASSES);
            let (length, copied) = self.pass_once()?;
            // Later passes do not count, because one large commit between them would look the same.
            if pass == 0 && length - copied >= HELD_BACK_PAGES {
                return Ok(Backlog::HeldBack);
            }
            let before = std::mem::replace(&mut done, copied);
            if done < before + MAX_REMAINING_PAGES {
                break;
            }
        }
        Ok(Backlog::Copied)
    }

    /// See `checkpoint_steps.c`.
    fn set_syncs_often(&self, on: bool) {
        let name = c"syncline_checkpoint_steps";
        let flag = if on { ptr::dangling_mut() } else { ptr::null_mut() };
        // SAFETY: SQLite copies the name, and the flag is only compared with null.
        unsafe { ffi::sqlite3_set_clientdata(Db::of(&self.worker).0, name.as_ptr(), flag, None) };
    }

    /// Copies the pages of a new snapshot and returns the WAL's length and the total copied. SQLite does not restart the
    /// WAL while the snapshot is held.
    fn pass_once(&mut self) -> Result<(i64, i64)> {
        let db = Db::of(&self.snapshot);
        if !db.is_autocommit() {
            db.execute_batch("ROLLBACK")?;
        }
        db.execute_batch("BEGIN")?;
        db.query_i64("SELECT count(*) FROM main.sqlite_schema", &[])?;
        let sql = "PRAGMA wal_checkpoint(PASSIVE)";
        Ok(Db::of(&self.worker)
            .query_row(sql, &[], |row| Ok((row.i64(1), row.i64(2))))?
            .unwrap_or_default())
    }

    /// Releases the snapshot.
    pub fn release_snapshot(&mut self) {
        let _ = Db::of(&self.snapshot).execute_batch("ROLLBACK");
    }
}

/// The position and its epoch's tag in the main file alone, ignoring its WAL.
pub fn position_without_log(disk: &dyn Disk, path: &Path) -> Result<(Position, Tag)> {
    let connection = connection::open_without_log(disk, path)?;
    let row = state::position(Db::of(&connection))?;
    Ok((row.position, row.tag))
}

impl SqliteStore {
    /// From now on the store checkpoints its log by itself, to keep it within `room` bytes.
    pub fn checkpoint_by_itself(&self, room: u64) -> Result<()> {
        // A long read makes the log grow. The limit, twice its usual size, shrinks it afterwards.
        self.db.execute_batch(&format!("PRAGMA journal_size_limit = {room}"))?;
        self.wal_length.automatic.replace(Some(AutomaticCheckpoints {
            identity: self.disk.identity(&self.path).ok().flatten(),
            disk: self.disk.clone(),
            path: self.path.clone(),
            begins_at_pages: (room >> 20) * PAGES_PER_MEBIBYTE,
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
    pub fn log_pages(&self) -> u64 {
        self.wal_length.pages.get()
    }

    /// Runs the last step and restarts the WAL, or truncates it if `shrink` is set. Readers can prevent that until the
    /// next checkpoint. Returns whether the whole WAL is synced to the main file.
    pub fn checkpoint_rest(&mut self, shrink: bool) -> Result<bool> {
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
    pub fn copy_pages(&self, disk: &dyn Disk, to: &Path) -> Result<()> {
        copy_pages(&self.connection, disk, to)
    }
}

/// Copies the main file of an idle database, ignoring its WAL.
pub fn copy_without_log(disk: &dyn Disk, from: &Path, to: &Path) -> Result<()> {
    copy_pages(&connection::open_without_log(disk, from)?, disk, to)
}

fn copy_pages(from: &Connection, disk: &dyn Disk, to: &Path) -> Result<()> {
    let mut target = connection::open_writable(disk, to, connection::Sync::Full)?;
    let backup = rusqlite::backup::Backup::new(from, &mut target).map_err(from_rusqlite)?;
    backup.run_to_completion(4096, Duration::ZERO, None).map_err(from_rusqlite)?;
    drop(backup);
    Db::of(&target).query("PRAGMA wal_checkpoint(TRUNCATE)", &[], |_| Ok(()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sqlite::tests::{run_each, writer};
    use crate::vfs::{Fault, FaultError, FaultOn, MemoryDisk, Times};

    fn begin_reading(disk: &dyn Disk, path: &Path) -> Connection {
        let reader = connection::open_readonly(disk, path).unwrap();
        reader.execute_batch("BEGIN; SELECT count(*) FROM sqlite_schema").unwrap();
        reader
    }

    fn fail_sync_of_main_file(disk: &MemoryDisk, nth: u64) {
        let file = Some(".db".into());
        disk.fail(Fault {
            on: FaultOn::Sync,
            nth,
            error: FaultError::Io,
            times: Times::Once,
            file,
        });
    }

    #[test]
    fn a_first_step_that_stops_before_the_end_syncs_what_it_has_copied() {
        let memory = Arc::new(MemoryDisk::new());
        let disk: Arc<dyn Disk> = memory.clone();
        let path = Path::new("/t.db");
        let db = connection::open_writable(&*disk, path, connection::Sync::Full).unwrap();
        db.execute_batch("CREATE TABLE t AS SELECT zeroblob(2000000)").unwrap();
        let _reader = begin_reading(&*disk, path);
        db.execute_batch("INSERT INTO t VALUES (1)").unwrap();

        let mut checkpointer = Checkpointer::open(&disk, path).unwrap();
        fail_sync_of_main_file(&memory, 1);
        assert!(checkpointer.pass().is_err());
        let before = memory.operations();
        assert_eq!(checkpointer.pass().unwrap(), Backlog::Copied);
        assert!(memory.operations() > before + 400, "pages that failed to sync are written again");
    }

    #[test]
    fn scattered_pages_are_synced_in_steps_and_a_failed_step_loses_nothing() {
        let memory = Arc::new(MemoryDisk::new());
        let disk: Arc<dyn Disk> = memory.clone();
        let path = Path::new("/t.db");
        let db = connection::open_writable(&*disk, path, connection::Sync::Full).unwrap();
        db.execute_batch(
            "CREATE TABLE t AS WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 400)
                 SELECT 2 AS x, zeroblob(3000) FROM n;
             PRAGMA wal_checkpoint(TRUNCATE);
             UPDATE t SET x = 3 WHERE rowid % 2 = 0",
        )
        .unwrap();
        let copied_rows = || {
            let file = connection::open_without_log(&*disk, path).unwrap();
            Db::of(&file).query_i64("SELECT count(*) FROM t WHERE x = 3", &[]).unwrap().unwrap()
        };

        let mut checkpointer = Checkpointer::open(&disk, path).unwrap();
        fail_sync_of_main_file(&memory, 2);
        assert!(checkpointer.pass().is_err());
        assert!((1..100).contains(&copied_rows()), "it has stopped at its second step");
        assert_eq!(checkpointer.pass().unwrap(), Backlog::Copied);
        assert_eq!(copied_rows(), 200);
    }

    #[test]
    fn no_commit_copies_the_pages_that_a_long_read_has_held_back() {
        let mut store = writer();
        store.checkpoint_by_itself(32 << 20).unwrap();
        let reader = begin_reading(&*store.disk, &store.path);
        let fill = ["CREATE TABLE t (x)", "INSERT INTO t VALUES (randomblob(20000000))"];
        assert!(run_each(&mut store, &fill).is_empty());

        let mut automatic = store.wal_length.automatic.take().unwrap();
        let mut next_stage = |is_expected: fn(&Stage) -> bool| {
            match &mut automatic.stage {
                Stage::FirstStep { max_pages, .. } => *max_pages = 0,
                Stage::HeldBack { since } => *since -= RETRY_AFTER,
                Stage::Growing | Stage::LastStep { .. } => {}
            }
            automatic.after_commit(store.db, store.log_pages());
            is_expected(&automatic.stage)
        };
        assert!(next_stage(|it| matches!(it, Stage::HeldBack { .. })));
        drop(reader);
        assert!(next_stage(|it| matches!(it, Stage::FirstStep { .. })));
        assert!(next_stage(|it| matches!(it, Stage::LastStep { .. })));
        assert!(run_each(&mut store, &["INSERT INTO t VALUES (1)"]).is_empty());
        assert!(store.log_pages() < 100, "the log has started over");
    }
}
