//! A follower's first copy over a fast link: the source's SQLite file, page by page. Nothing is compressed, inserted or
//! indexed again, so this is several times faster than a `transfer` of rows.
//!
//! The source keeps one read transaction open meanwhile, which holds up its checkpoints. So the receiver gives up on a
//! slow link and asks for rows. After an interruption it states the hash of each block that it has, and the source skips
//! those that are still equal.
//!
//! Left out: verifying the file. The receiver recounts its rows before it serves them.

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use syncline_base::background::Background;
use syncline_base::error::Result;
use syncline_base::net::wait;
use syncline_base::pacing::{self, Pace};
use syncline_store::sqlite::ReadConnection;
use tokio::sync::mpsc;
use xxhash_rust::xxh3::xxh3_128;

use super::io_failed;

/// A multiple of every page size.
const BLOCK: u64 = 1 << 20;
/// Rows are quick enough for a smaller file.
const SMALLEST_FILE: u64 = 16 << 20;
/// Below so many bytes a second, compressed rows arrive sooner.
const SLOWEST_LINK: f64 = 20e6;
/// How long a link may take to show its speed, and how long a source waits for the next request.
const PATIENCE: Duration = Duration::from_secs(10);
const MOST_SESSIONS: usize = 4;
const BLOCKS_AHEAD: usize = 4;

/// Asks for the next block of a session. Offset 0 begins one.
#[derive(Serialize, Deserialize)]
pub struct BlockRequest {
    session: u64,
    offset: u64,
    known: Option<u128>,
}

#[derive(Serialize, Deserialize)]
pub struct Block {
    file_length: u64,
    /// None if the receiver has them.
    bytes: Option<Bytes>,
}

struct PageSession {
    id: u64,
    offset: u64,
    file_length: u64,
    /// Dropped first, which ends the thread.
    blocks: mpsc::Receiver<Result<Vec<u8>>>,
    _thread: Background,
}

#[derive(Default)]
pub struct PageServer(Mutex<Vec<PageSession>>);

impl PageServer {
    fn sessions(&self) -> MutexGuard<'_, Vec<PageSession>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// None tells the receiver to ask for rows. `open` gives a connection in a read transaction. Blocks on storage.
    pub fn answer(
        &self,
        request: &BlockRequest,
        pace: Pace,
        open: impl FnOnce() -> Result<ReadConnection>,
    ) -> Result<Option<Block>> {
        let is_asked = |session: &mut PageSession| {
            (session.id, session.offset) == (request.session, request.offset)
        };
        let mut session = self.sessions().extract_if(.., is_asked).next();
        if request.offset == 0 {
            self.sessions().retain(|session| !session.blocks.is_closed());
            let has_room = self.sessions().len() < MOST_SESSIONS;
            session =
                if has_room { PageSession::start(request.session, pace, open()?)? } else { None };
        }
        let Some(mut session) = session else { return Ok(None) };
        let Some(bytes) = wait(PATIENCE, session.blocks.recv()).flatten().transpose()? else {
            return Ok(None);
        };
        let (file_length, is_new) =
            (session.file_length, request.known.is_none_or(|known| known != xxh3_128(&bytes)));
        session.offset += BLOCK;
        if session.offset < file_length {
            self.sessions().push(session);
        }
        Ok(Some(Block { file_length, bytes: is_new.then(|| bytes.into()) }))
    }
}

impl PageSession {
    /// None for a file that is small, is mostly log and free pages, or has held commits, which belong to this node alone.
    fn start(id: u64, pace: Pace, snapshot: ReadConnection) -> Result<Option<PageSession>> {
        let ((log, _), (file_length, free)) = (snapshot.log_extent()?, snapshot.file_extent()?);
        if file_length < SMALLEST_FILE
            || log + free > file_length / 3 * 2
            || snapshot.held_count()? > 0
        {
            return Ok(None);
        }
        let (sender, blocks) = mpsc::channel(BLOCKS_AHEAD);
        let read_ahead = move |_| {
            let mut blocks = (0..file_length)
                .step_by(BLOCK as usize)
                .inspect(|_| pacing::rest_if_due())
                .map(|start| snapshot.file_bytes(start..file_length.min(start + BLOCK)));
            let send = |block| matches!(wait(PATIENCE, sender.send(block)), Some(Ok(())));
            if pace.run(|| blocks.all(send)) {
                wait(PATIENCE, sender.closed());
            }
        };
        let _thread = Background::spawn("syncline-pages", read_ahead).map_err(io_failed)?;
        Ok(Some(PageSession { id, offset: 0, file_length, blocks, _thread }))
    }
}

/// Makes `file` equal to the source's, without syncing it. False if the source declines, or the link is slow.
pub fn download(
    session: u64,
    file: &File,
    call: &mut dyn FnMut(BlockRequest) -> Result<Option<Block>>,
    progress: &mut dyn FnMut(u64, u64),
) -> Result<bool> {
    let (began, mut own, mut offset) = (Instant::now(), vec![0; BLOCK as usize], 0);
    while began.elapsed() < PATIENCE + Duration::from_secs_f64(offset as f64 / SLOWEST_LINK) {
        let known = file.read_exact_at(&mut own, offset).ok().map(|()| xxh3_128(&own));
        let Some(Block { file_length, bytes }) = call(BlockRequest { session, offset, known })?
        else {
            break;
        };
        file.write_all_at(&bytes.unwrap_or_default(), offset).map_err(io_failed)?;
        offset += BLOCK;
        progress(offset.min(file_length), file_length);
        if offset >= file_length {
            return file.set_len(file_length).map(|()| true).map_err(io_failed);
        }
    }
    Ok(false)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use syncline_store::disk::{Disk, NativeDisk};
    use syncline_store::sqlite::{SqliteStore, Sync};

    #[test]
    fn an_interrupted_copy_fetches_only_the_blocks_that_are_missing_or_have_changed() {
        let (dir, disk) = (tempfile::tempdir().unwrap(), Arc::new(NativeDisk) as Arc<dyn Disk>);
        let (path, file, server) =
            (dir.path().join("main.db"), tempfile::tempfile().unwrap(), PageServer::default());
        drop(SqliteStore::open(disk.clone(), &path, Sync::Off, u64::MAX).unwrap());
        let source = rusqlite::Connection::open(&path).unwrap();
        let open = || {
            ReadConnection::open(&disk, &path)
                .inspect(|reader| reader.db.execute_batch("BEGIN").unwrap())
        };
        let copy = |session, blocks: u64| {
            let mut sent = 0;
            let mut call = |request: BlockRequest| {
                let block = if request.offset < blocks * BLOCK {
                    server.answer(&request, Pace::Full, open)?
                } else {
                    None
                };
                Ok(block.inspect(|block| sent += u32::from(block.bytes.is_some())))
            };
            (download(session, &file, &mut call, &mut |_, _| ()).unwrap(), sent)
        };
        assert_eq!(copy(1, 99), (false, 0), "a small file is declined");
        source.execute_batch("CREATE TABLE t AS SELECT randomblob(20 << 20)").unwrap();
        assert_eq!(copy(2, 18), (false, 18));
        source.execute_batch("PRAGMA user_version = 7").unwrap();
        assert_eq!(copy(3, 99), (true, 4));

        drop(server);
        source.execute_batch("PRAGMA wal_checkpoint(TRUNCATE)").unwrap();
        let mut copied = Vec::new();
        std::io::Read::read_to_end(&mut &file, &mut copied).unwrap();
        assert!(copied == std::fs::read(&path).unwrap());
    }
}
