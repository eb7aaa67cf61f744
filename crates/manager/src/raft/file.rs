//! A voter's durable state: one SQLite file with JSON values. Every write is synced before it returns.
//!
//! The voter's id holds only in the file in which it was drawn, by inode and birth time. A copied or restored file may
//! have forgotten votes, so it is emptied and becomes a new voter. So does a file with a gap in its log.

use std::io;
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::SystemTime;

use rusqlite::{Connection, OpenFlags, OptionalExtension};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use syncline_base::change::member::MemberId;
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_store::disk::{Disk, NativeDisk};
use syncline_store::disk_watch::DiskWatch;

use super::storage::{LastState, has_gap, last_state};

pub(super) type FileResult<T> = Result<T, Box<dyn std::error::Error + Send + Sync>>;

const SCHEMA: &str = "
PRAGMA journal_mode = WAL; PRAGMA synchronous = FULL; PRAGMA fullfsync = ON; PRAGMA wal_autocheckpoint = 250;
CREATE TABLE IF NOT EXISTS log (position INTEGER PRIMARY KEY, entry TEXT NOT NULL);
CREATE TABLE IF NOT EXISTS state (name TEXT PRIMARY KEY, value TEXT NOT NULL);";

#[derive(Serialize, Deserialize)]
struct VoterIdentity {
    id: MemberId,
    anchor: (Option<u64>, Option<SystemTime>),
    /// Rewritten at each start. That sync also covers what a killed process had written and not yet synced.
    starts: u64,
}

#[derive(Clone)]
pub struct RaftFile(pub(super) Arc<Mutex<OpenRaftFile>>);

pub(super) struct OpenRaftFile {
    pub connection: Connection,
    /// Keeps the connection's VFS registered.
    _disk: Arc<dyn Disk>,
    watch: DiskWatch,
    /// A disk that loses power after every transaction.
    #[cfg(test)]
    pub forgetful: Option<Arc<syncline_store::vfs::MemoryDisk>>,
}

pub(super) fn connect(disk: &dyn Disk, path: &Path) -> FileResult<Connection> {
    let connection = Connection::open_with_flags_and_vfs(path, OpenFlags::default(), disk.vfs())?;
    connection.execute_batch(SCHEMA)?;
    Ok(connection)
}

impl RaftFile {
    /// Returns the file and the voter's id, which is `new_id` for a new, copied or restored file.
    /// `remember` gets the contents of such a file before it is emptied.
    pub fn open(
        disk: Arc<dyn Disk>,
        path: &Path,
        new_id: MemberId,
        remember: impl FnOnce(LastState) -> Result<()>,
    ) -> Result<(RaftFile, MemberId)> {
        let open = || -> FileResult<_> {
            let mut connection = connect(disk.as_ref(), path)?;
            let anchor = (disk.identity(path)?.map(|id| id.object), disk.created(path));
            let transaction = connection.transaction()?;
            let is_whole = !has_gap(&transaction)?;
            let known = read::<VoterIdentity>(&transaction, "identity")?
                .filter(|known| known.anchor == anchor && is_whole);
            if known.is_none() {
                remember(last_state(&transaction)?)?;
                transaction.execute_batch("DELETE FROM log; DELETE FROM state")?;
            }
            let (id, starts) = known.map_or((new_id, 0), |known| (known.id, known.starts + 1));
            write(&transaction, "identity", &VoterIdentity { id, anchor, starts })?;
            transaction.commit()?;
            Ok((connection, id))
        };
        let (connection, id) = open().map_err(|error| {
            Error::storage(codes::MANAGER_FILE_FAILED, format!("{} cannot be opened: {error}", path.display()))
                .hint("check space and permissions; if the file is damaged, `syncline cluster reset` on this node alone makes it join again")
        })?;
        let open = OpenRaftFile {
            connection,
            _disk: disk,
            watch: DiskWatch::default(),
            #[cfg(test)]
            forgetful: None,
        };
        Ok((RaftFile(Arc::new(Mutex::new(open))), id))
    }

    /// Reads the file of a stopped voter. The error says why it cannot be read.
    pub fn last_state_at(path: &Path) -> Result<LastState, String> {
        let state = connect(&NativeDisk, path).and_then(|connection| last_state(&connection));
        state.map_err(|error| error.to_string())
    }

    /// Lets the voter use the reserve of a full disk.
    pub fn use_reserve(&self, watch: DiskWatch) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).watch = watch;
    }

    /// Runs `work` as one transaction, on a thread that may block.
    pub(super) async fn transact<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Connection) -> FileResult<T> + Send + 'static,
    ) -> io::Result<T> {
        let file = self.clone();
        let run = move || -> FileResult<T> {
            let mut open = file.0.lock().unwrap_or_else(PoisonError::into_inner);
            open.watch.make_room_for_metadata();
            let transaction = open.connection.transaction()?;
            let result = work(&transaction)?;
            transaction.commit()?;
            #[cfg(test)]
            open.lose_power()?;
            Ok(result)
        };
        tokio::task::spawn_blocking(run).await?.map_err(io::Error::other)
    }
}

pub(super) fn read<T: DeserializeOwned>(
    connection: &Connection,
    name: &str,
) -> FileResult<Option<T>> {
    let sql = "SELECT value FROM state WHERE name = ?1";
    let text: Option<String> = connection.query_row(sql, [name], |row| row.get(0)).optional()?;
    Ok(text.map(|text| serde_json::from_str(&text)).transpose()?)
}

pub(super) fn write(connection: &Connection, name: &str, value: &impl Serialize) -> FileResult<()> {
    connection
        .execute("REPLACE INTO state VALUES (?1, ?2)", (name, serde_json::to_string(value)?))?;
    Ok(())
}
