//! Which file serves reads. A rebuild switches it while reads go on.

use std::path::{Path, PathBuf};
use std::sync::{Arc, RwLock};

use syncline_base::background::StopSignal;
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_protocol::heal::recount::VerifyReport;
use syncline_store::disk::{Disk, FileId, capacity};
use syncline_store::sqlite::ReadConnection;

/// Opens a connection of some kind to a file.
type Connect<T> = fn(&Arc<dyn Disk>, &Path) -> Result<T>;

pub struct ServedFile {
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) path: PathBuf,
    identity: Option<FileId>,
    /// Grows with each switch; connections of an older generation are dropped.
    pub(crate) generation: u64,
}

impl ServedFile {
    pub(crate) fn is_in_place(&self) -> bool {
        self.disk.identity(&self.path).ok() == Some(self.identity)
    }

    /// Whether its disk has room for a copy of it, and for a long WAL besides.
    pub(crate) fn has_ample_room(&self) -> bool {
        const WAL_BYTES: u64 = 1 << 30;
        let length = self.disk.len(&self.path).ok().flatten().unwrap_or(0);
        capacity(&self.path).is_ok_and(|disk| disk.free >= length + WAL_BYTES)
    }

    /// Refuses a file that was moved to the path: SQLite would read it through the old file's write-ahead log.
    fn open<T>(&self, connect: Connect<T>) -> Result<T> {
        let opened = connect(&self.disk, &self.path)?;
        if self.is_in_place() {
            return Ok(opened);
        }
        Err(Error::unavailable(codes::RESTORED, "the database file was replaced while it was open")
            .hint("try again in a moment; `syncline status` shows what to decide"))
    }
}

#[derive(Default)]
pub struct Serving(RwLock<Option<Arc<ServedFile>>>);

impl Serving {
    /// Fails with `NOT_READY` while the first copy is loading.
    pub fn file(&self) -> Result<Arc<ServedFile>> {
        self.0.read().unwrap_or_else(|e| e.into_inner()).clone().ok_or_else(|| {
            Error::unavailable(codes::NOT_READY, "this node is still loading its first copy").hint(
                "try again in a moment, or ask another node; `syncline status` shows its progress",
            )
        })
    }

    /// A connection with its generation. Retries if a rebuild removed the file in the meantime.
    pub(crate) fn open<T>(&self, connect: Connect<T>) -> Result<(u64, T)> {
        loop {
            let file = self.file()?;
            match file.open(connect) {
                Err(_) if self.file()?.generation != file.generation => {}
                opened => return Ok((file.generation, opened?)),
            }
        }
    }

    /// A connection in one read transaction, which begins now.
    pub(crate) fn snapshot(&self) -> Result<ReadConnection> {
        let (_, connection) = self.open(ReadConnection::open)?;
        connection.db.execute_batch("BEGIN")?;
        connection.position().map(|_| connection)
    }

    /// Recounts every row on a connection of its own, unless `stop` interrupts it.
    pub(crate) fn recount(&self, stop: &StopSignal) -> Result<VerifyReport> {
        recount_on(self.open(ReadConnection::open)?.1, stop)
    }

    pub(crate) fn switch_to(&self, disk: Arc<dyn Disk>, path: PathBuf) {
        let mut file = self.0.write().unwrap_or_else(|e| e.into_inner());
        let generation = file.as_ref().map_or(1, |file| file.generation + 1);
        let identity = disk.identity(&path).ok().flatten();
        *file = Some(Arc::new(ServedFile { disk, path, identity, generation }));
    }
}

pub(crate) fn recount_on(mut reader: ReadConnection, stop: &StopSignal) -> Result<VerifyReport> {
    reader.pace_until(stop.clone())?;
    reader.recount().map(VerifyReport::of)
}
