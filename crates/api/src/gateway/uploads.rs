//! Large rows that arrive in pieces, ahead of the batch that writes them ([`syncline_sync::endpoint::wire::upload`]).
//!
//! An upload belongs to a site, or to a token if the session has no site, so it outlasts connections and sessions. It
//! ends when its row is written, when its owner begins too many others, or after an idle hour. A full gateway declines new
//! uploads and evicts none, and their rows then travel with their batches.
//!
//! Left out: uploads that survive a restart of the gateway.

use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use syncline_base::buffers::Share;
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_sync::endpoint::Row;
use syncline_sync::endpoint::site::Site;
use syncline_sync::endpoint::wire::MOST;
use syncline_sync::endpoint::wire::upload::{MAX_ROWS_PER_OWNER, RowId};

use super::spool::{MAX_FILE_BYTES, Spool};
use crate::auth::principal::Principal;

const IDLE_TIMEOUT: Duration = Duration::from_secs(3600);
/// A smaller row reserves this much, which bounds the number of uploads.
const MIN_RESERVED_BYTES: u64 = 4 << 20;
/// A request can refer to one upload many times.
const MAX_BYTES_PER_REQUEST: usize = 2 * MOST;

#[derive(Clone, PartialEq, Eq)]
pub(super) enum UploadOwner {
    /// See [`Site::id`].
    Site(String),
    Caller(Principal),
}

impl UploadOwner {
    pub fn of(site: Option<&Site>, caller: &Principal) -> UploadOwner {
        match site {
            Some(site) => UploadOwner::Site(site.id()),
            None => UploadOwner::Caller(caller.clone()),
        }
    }
}

/// All uploads of a gateway, the least recently used first.
#[derive(Default)]
pub(super) struct Uploads(Mutex<Vec<Upload>>);

struct Upload {
    owner: UploadOwner,
    row: RowId,
    used: Instant,
    /// Has a lock of its own, so that no other owner waits for the disk.
    received: Arc<Mutex<Spool>>,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().expect("no panic while held")
}

fn reserved_bytes(row: RowId) -> u64 {
    row.bytes.max(MIN_RESERVED_BYTES)
}

impl Uploads {
    pub fn expire(&self, now: Instant) {
        lock(&self.0).retain(|upload| now.duration_since(upload.used) < IDLE_TIMEOUT);
    }

    /// The size of the rows that a request of this owner could refer to.
    pub fn bytes_of(&self, owner: &UploadOwner) -> u64 {
        let uploads = lock(&self.0);
        let own = uploads.iter().filter(|upload| upload.owner == *owner);
        let is_complete = |upload: &&Upload| {
            upload.received.try_lock().map_or(true, |spool| spool.end() == upload.row.bytes)
        };
        own.filter(is_complete).map(|upload| upload.row.bytes).sum()
    }

    /// Stores the pieces that begin at `offset`. Returns how many bytes of the row are here, or `None` if there is no room.
    pub fn receive<'p>(
        &self,
        owner: &UploadOwner,
        row: RowId,
        mut offset: u64,
        pieces: impl Iterator<Item = &'p [u8]>,
    ) -> Result<Option<u64>> {
        let Some(received) = self.find_or_begin(owner, row) else { return Ok(None) };
        let mut spool = lock(&received);
        for piece in pieces {
            let end = offset.saturating_add(piece.len() as u64);
            if end > row.bytes {
                return Err(super::decode::malformed());
            }
            let Some(known) = spool.end().checked_sub(offset) else { break };
            spool.append(piece.get(known as usize..).unwrap_or_default())?;
            offset = end;
        }
        Ok(Some(spool.end()))
    }

    fn find_or_begin(&self, owner: &UploadOwner, row: RowId) -> Option<Arc<Mutex<Spool>>> {
        let mut uploads = lock(&self.0);
        if let Some(received) = touch(&mut uploads, owner, row) {
            return Some(received);
        }
        let is_own = |upload: &Upload| upload.owner == *owner;
        if uploads.iter().filter(|upload| is_own(upload)).count() == MAX_ROWS_PER_OWNER {
            let oldest = uploads.iter().position(is_own).expect("they were just counted");
            uploads.remove(oldest);
        }
        let reserved: u64 = uploads.iter().map(|upload| reserved_bytes(upload.row)).sum();
        if reserved_bytes(row) > MAX_FILE_BYTES - reserved {
            return None;
        }
        let received = Arc::new(Mutex::new(Spool::for_upload()));
        let used = Instant::now();
        uploads.push(Upload { owner: owner.clone(), row, used, received: received.clone() });
        Some(received)
    }

    fn read(&self, owner: &UploadOwner, id: RowId) -> Result<Row> {
        let received = touch(&mut lock(&self.0), owner, id).ok_or_else(lost)?;
        let row = lock(&received).read(0, usize::MAX)?;
        if RowId::of(&row) == id {
            return Ok(row);
        }
        // An incomplete upload can still be continued, but a damaged one must begin again.
        if row.len() as u64 == id.bytes {
            self.remove(owner, &[id]);
        }
        Err(lost())
    }

    fn remove(&self, owner: &UploadOwner, rows: &[RowId]) {
        lock(&self.0).retain(|upload| upload.owner != *owner || !rows.contains(&upload.row));
    }
}

/// Finds an upload, and makes it the most recently used.
fn touch(uploads: &mut Vec<Upload>, owner: &UploadOwner, row: RowId) -> Option<Arc<Mutex<Spool>>> {
    let at = uploads.iter().position(|upload| upload.row == row && upload.owner == *owner)?;
    let upload = Upload { used: Instant::now(), ..uploads.remove(at) };
    let received = upload.received.clone();
    uploads.push(upload);
    Some(received)
}

/// The uploads of one owner, as one request uses them.
pub(super) struct OwnUploads<'u> {
    pub all: &'u Uploads,
    pub owner: UploadOwner,
    /// Covers the rows that were read.
    memory: Share,
    read: Vec<RowId>,
    read_bytes: usize,
}

impl<'u> OwnUploads<'u> {
    pub fn new(all: &'u Uploads, owner: UploadOwner, memory: Share) -> OwnUploads<'u> {
        OwnUploads { all, owner, memory, read: Vec::new(), read_bytes: 0 }
    }

    /// A complete row, whose hash has been checked.
    pub fn read(&mut self, row: RowId) -> Result<Row> {
        self.read_bytes = self.read_bytes.saturating_add(row.bytes as usize);
        if self.read_bytes > MAX_BYTES_PER_REQUEST {
            return Err(crate::http::body::too_large(MAX_BYTES_PER_REQUEST));
        }
        self.memory.cover(self.read_bytes)?;
        self.read.push(row);
        self.all.read(&self.owner, row)
    }

    /// Frees the rows that were read. A row that the database has refused stays, so that a retry need not send it again.
    pub fn record_written(&mut self) {
        if !self.read.is_empty() {
            self.all.remove(&self.owner, &std::mem::take(&mut self.read));
        }
    }
}

/// The client recognizes this error by its kind together with its code.
fn lost() -> Error {
    let message = "the gateway no longer has a row that was uploaded, and has written nothing";
    Error::retry(codes::GATEWAY_LOST, message).hint("run the same command again")
}
