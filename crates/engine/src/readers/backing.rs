//! The backing database, as seen from the writer's replica. Only this file knows which kind it is.
//!
//! | kind | [`beside`](Backing::beside) the replica | has [`files`](Backing::files) | is a [`server`](Backing::server) |
//! | --- | --- | --- | --- |
//! | the replica itself | no | yes | no |
//! | another SQLite file | yes | yes | no |
//! | a database on a server | yes | no | yes |
//!
//! The rules of the other files ask for one of these three properties, and so hold for every kind that has it.

use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::SystemTime;

use syncline_base::change::Version;
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_store::disk::{Disk, FileId, wal_of};
use syncline_store::sqlite::{Checkpointer, SqliteStore, Sync, WalIndex};
use syncline_store::{ServerStore, Store};

use super::mark::{self, Mark};
use super::wal_base::{BaseTracker, FileState};
use crate::options::DatabaseOptions;

pub(super) struct Backing(Kind);

enum Kind {
    Itself { files: Box<BackingFiles>, sync: Sync },
    File { files: Box<BackingFiles>, store: Box<SqliteStore> },
    Server(Box<dyn ServerStore>),
}

impl Backing {
    /// For a replica that is the backing file.
    pub fn itself(options: &DatabaseOptions, replica: &mut SqliteStore) -> Result<Backing> {
        let files = Box::new(BackingFiles::open(options, replica)?);
        Ok(Backing(Kind::Itself { files, sync: Sync::Full }))
    }

    pub fn in_file(options: &DatabaseOptions, mut store: SqliteStore) -> Result<Backing> {
        let files = Box::new(BackingFiles::open(options, &mut store)?);
        store.follow()?;
        Ok(Backing(Kind::File { files, store: Box::new(store) }))
    }

    pub fn on_server(server: Box<dyn ServerStore>) -> Backing {
        Backing(Kind::Server(server))
    }

    /// Whether the replica is all there is.
    pub fn is_itself(&self) -> bool {
        matches!(self.0, Kind::Itself { .. })
    }

    /// The database beside the replica.
    pub fn beside(&mut self) -> Option<&mut dyn Store> {
        match &mut self.0 {
            Kind::Itself { .. } => None,
            Kind::File { store, .. } => Some(store.as_mut()),
            Kind::Server(server) => Some(server.as_mut()),
        }
    }

    pub fn server(&mut self) -> Option<&mut dyn ServerStore> {
        match &mut self.0 {
            Kind::Itself { .. } | Kind::File { .. } => None,
            Kind::Server(server) => Some(server.as_mut()),
        }
    }

    pub fn files(&self) -> Option<&BackingFiles> {
        match &self.0 {
            Kind::Itself { files, .. } | Kind::File { files, .. } => Some(files.as_ref()),
            Kind::Server(_) => None,
        }
    }

    pub fn files_mut(&mut self) -> Option<&mut BackingFiles> {
        match &mut self.0 {
            Kind::Itself { files, .. } | Kind::File { files, .. } => Some(files.as_mut()),
            Kind::Server(_) => None,
        }
    }

    /// The store that a restart goes on from.
    pub fn durable<'a>(&'a mut self, replica: &'a mut SqliteStore) -> &'a mut dyn Store {
        match &mut self.0 {
            Kind::Itself { .. } => replica,
            Kind::File { store, .. } => store.as_mut(),
            Kind::Server(server) => server.as_mut(),
        }
    }

    /// The same, if it is a file.
    pub fn file<'a>(&'a mut self, replica: &'a mut SqliteStore) -> Option<&'a mut SqliteStore> {
        match &mut self.0 {
            Kind::Itself { .. } => Some(replica),
            Kind::File { store, .. } => Some(store.as_mut()),
            Kind::Server(_) => None,
        }
    }

    /// Sets how the next commits are synced. A database beside the replica syncs every commit that it gets.
    pub fn set_sync(&mut self, replica: &mut SqliteStore, wanted: Sync) -> Result<()> {
        if let Kind::Itself { sync, .. } = &mut self.0
            && *sync != wanted
        {
            replica.set_sync(wanted)?;
            *sync = wanted;
        }
        Ok(())
    }

    /// Whether another file lies at the backing file's path.
    pub fn was_replaced(&self) -> Result<bool> {
        self.files().map_or(Ok(false), BackingFiles::was_replaced)
    }

    /// Whether the backing database is a file, and none lies there any more.
    pub fn is_gone(&self) -> Result<bool> {
        self.files().map_or(Ok(false), |files| Ok(files.identity_of(&files.path)?.is_none()))
    }

    /// Whether the write-ahead log at that path is still the one that this writer writes.
    pub fn log_is_ours(&self) -> Result<bool> {
        let Some(files) = self.files() else { return Ok(false) };
        Ok(files.log.is_some() && files.identity_of(&files.log_path)? == files.log)
    }

    pub fn wal_index_is_gone(&self) -> Result<bool> {
        self.files().map_or(Ok(false), |files| files.wal_index.is_gone())
    }

    /// Whether the write-ahead log or its index was removed or replaced. SQLite goes on writing to the unlinked file
    /// without an error.
    pub fn log_is_gone(&self) -> Result<bool> {
        let has_log = self.files().is_some_and(|files| files.log.is_some());
        let is_gone = has_log && (!self.log_is_ours()? || self.wal_index_is_gone()?);
        Ok(is_gone && !self.was_replaced()?)
    }

    pub fn has_incomplete_checkpoint(&self) -> bool {
        self.files().is_some_and(|files| !files.is_checkpoint_complete)
    }
}

/// The main file and the write-ahead log that the writer has opened.
pub(super) struct BackingFiles {
    pub disk: Arc<dyn Disk>,
    pub path: PathBuf,
    /// Another file at the path is a restore.
    identity: Option<FileId>,
    /// Resolved once, because every commit checks the log.
    log_path: PathBuf,
    log: Option<FileId>,
    /// Read only once, because asking for a file's times slows its next sync down.
    log_created: Option<SystemTime>,
    wal_index: WalIndex,
    /// Opened with the backing file and kept: opened later, it might write the old log into a restored file.
    pub checkpointer: Arc<Mutex<Checkpointer>>,
    /// Shows whether the main file was overwritten.
    pub wal_base: BaseTracker,
    /// False during a checkpoint, and if readers held pages back. The main file may have unsynced writes then.
    pub is_checkpoint_complete: bool,
}

impl BackingFiles {
    fn open(options: &DatabaseOptions, store: &mut SqliteStore) -> Result<BackingFiles> {
        let (disk, path) = (store.disk().clone(), store.path().to_owned());
        let log_path = wal_of(&path);
        let mut files = BackingFiles {
            identity: identity(disk.as_ref(), &path)?,
            log: identity(disk.as_ref(), &log_path)?,
            wal_index: store.wal_index()?,
            log_created: disk.created(&log_path),
            checkpointer: Arc::new(Mutex::new(Checkpointer::open(&disk, &path)?)),
            wal_base: mark::inherit_base(options, store)?,
            is_checkpoint_complete: false,
            disk,
            path,
            log_path,
        };
        files.accept(store.position().version)?;
        Ok(files)
    }

    /// Whether the background thread has taken the checkpointer. A checkpoint that ended meanwhile would clear the mark's
    /// warning of torn pages too early.
    pub fn is_checkpointing(&self) -> bool {
        Arc::strong_count(&self.checkpointer) > 1
    }

    fn identity_of(&self, path: &Path) -> Result<Option<FileId>> {
        identity(self.disk.as_ref(), path)
    }

    fn was_replaced(&self) -> Result<bool> {
        Ok(self.identity_of(&self.path)? != self.identity)
    }

    /// Takes the main file as it is after `committed`, without a check.
    pub fn accept(&mut self, committed: Version) -> Result<()> {
        let state = FileState::read(self.disk.as_ref(), &self.path);
        if !self.was_replaced()? {
            self.wal_base.accept(state?, committed);
        }
        Ok(())
    }

    pub fn describe_in(&self, mark: &mut Mark) {
        mark.remember_files(self.identity, self.log, self.log_created);
        let base = self.wal_base.base();
        mark.page = base.page().filter(|_| self.is_checkpoint_complete).map(str::to_owned);
        mark.base = Some(base.clone());
    }
}

fn identity(disk: &dyn Disk, path: &Path) -> Result<Option<FileId>> {
    disk.identity(path).map_err(|error| {
        let message = format!("the backing file cannot be reached: {error}");
        Error::unavailable(codes::BACKING_UNAVAILABLE, message)
    })
}
