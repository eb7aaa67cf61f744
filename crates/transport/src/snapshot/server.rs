//! The sending side: one thread and one unnamed temporary file per session.

use std::fs::File;
use std::io::Write;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, OnceLock, PoisonError, Weak};
use std::time::{Duration, Instant};

use syncline_base::background::{Background, StopSignal};
use syncline_base::change::Encoder;
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_base::pacing::{self, Pace};
use syncline_store::Source;

use super::format::{
    self, SnapshotSummary, WrittenStream, io_failed, malformed, parse, read_ranges,
};
use super::tree::RangeTree;

pub(crate) const MAX_SESSIONS: usize = 4;
const MAX_RESPONSE: u64 = 4 << 20;
const MAX_HASHES: usize = 1 << 18;
const MAX_WAIT: Duration = Duration::from_secs(1);
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);

/// Serves snapshots of one database.
#[derive(Default)]
pub struct TransferServer {
    sessions: Mutex<Vec<SessionHandle>>,
    /// Overrides [`IDLE_TIMEOUT`].
    pub(super) idle_timeout: Option<Duration>,
}

struct SessionHandle {
    id: u64,
    receiver: u64,
    /// The thread owns the session, so the file is freed when the thread ends.
    session: Weak<TransferSession>,
    thread: Background,
}

struct TransferSession {
    file: File,
    last_request: Mutex<Instant>,
    /// The bytes in `file`. `outcome` is set under this lock, too.
    written: Mutex<u64>,
    outcome: OnceLock<Result<(RangeTree, SnapshotSummary)>>,
    changed: Condvar,
}

impl TransferServer {
    /// Answers one request, and waits at most a second for the snapshot to be written.
    ///
    /// `open` must give a source that stays in one read transaction until it is dropped. Temporary files go in `dir`.
    pub fn answer(
        &self,
        request: &[u8],
        dir: &Path,
        pace: Pace,
        open: &dyn Fn() -> Result<Box<dyn Source>>,
    ) -> Result<Vec<u8>> {
        let (kind, id, rest) = parse(request, |input| {
            Ok((input.u8()?, input.varint()?, std::mem::take(&mut input.0)))
        })?;
        let mut out = Encoder::default();
        match kind {
            format::OPEN => {
                let (receiver, salt) = parse(rest, |input| Ok((input.varint()?, input.varint()?)))?;
                out.varint(self.start(receiver, salt, dir, pace, open()?)?);
            }
            format::STATUS => {
                let session = self.find(id)?;
                out.varint(session.wait_for(u64::MAX)?.1);
                out.varint(session.complete()?.map_or(0, |(tree, _)| tree.lowest as u64));
            }
            format::HASHES => {
                let (level, ranges) = parse(rest, |input| Ok((input.u8()?, read_ranges(input)?)))?;
                self.find(id)?.hashes(level.into(), ranges, &mut out)?;
            }
            format::READ => self.find(id)?.read(&parse(rest, read_ranges)?, &mut out)?,
            format::FINISH => {
                out.0 = self.find(id)?.complete()?.ok_or_else(malformed)?.1.to_bytes();
                self.close(|handle| handle.id == id);
            }
            _ => return Err(malformed()),
        }
        Ok(out.0)
    }

    /// The original errors of the sessions that have failed. Their receivers only get `TRANSFER_FAILED`.
    pub fn failures(&self) -> Vec<Error> {
        let sessions = lock(&self.sessions);
        let open = sessions.iter().filter_map(|handle| handle.session.upgrade());
        open.filter_map(|session| session.outcome.get()?.as_ref().err().map(Error::duplicate))
            .collect()
    }

    fn start(
        &self,
        receiver: u64,
        salt: u64,
        dir: &Path,
        pace: Pace,
        source: Box<dyn Source>,
    ) -> Result<u64> {
        // A retry replaces the receiver's earlier session, so one bad link cannot take all slots.
        self.close(|handle| handle.receiver == receiver || handle.thread.is_finished());
        let mut sessions = lock(&self.sessions);
        if sessions.len() >= MAX_SESSIONS {
            let message = format!("this node is already sending {MAX_SESSIONS} snapshots");
            return Err(
                Error::retry(codes::SNAPSHOTS_BUSY, message).hint("retry when one has finished")
            );
        }
        let owned = Arc::new(TransferSession {
            file: tempfile::tempfile_in(dir)
                .map_err(io_failed)
                .map_err(|error| snapshot_failed(&error))?,
            last_request: Mutex::new(Instant::now()),
            written: Mutex::new(0),
            outcome: OnceLock::new(),
            changed: Condvar::new(),
        });
        let (id, session) = (format::random_id(), Arc::downgrade(&owned));
        let timeout = self.idle_timeout.unwrap_or(IDLE_TIMEOUT);
        let work = move |stop| pace.run(|| owned.run(source, salt, timeout, &stop));
        let thread = Background::spawn("transfer", work).map_err(io_failed)?;
        sessions.push(SessionHandle { id, receiver, session, thread });
        Ok(id)
    }

    fn find(&self, id: u64) -> Result<Arc<TransferSession>> {
        let sessions = lock(&self.sessions);
        let handle = sessions.iter().find(|handle| handle.id == id);
        let session = handle.and_then(|handle| handle.session.upgrade()).ok_or_else(expired)?;
        *lock(&session.last_request) = Instant::now();
        Ok(session)
    }

    /// Stops sessions without waiting for their threads.
    fn close(&self, which: impl FnMut(&mut SessionHandle) -> bool) {
        lock(&self.sessions).extract_if(.., which).for_each(|handle| drop(handle.thread.detach()));
    }

    #[cfg(test)]
    pub(super) fn open_files(&self) -> usize {
        lock(&self.sessions).iter().filter(|handle| handle.session.strong_count() > 0).count()
    }
}

impl TransferSession {
    fn run(&self, source: Box<dyn Source>, salt: u64, timeout: Duration, stop: &StopSignal) {
        let is_wanted = || !stop.is_set() && lock(&self.last_request).elapsed() < timeout;
        let outcome = self.write(source, salt, &is_wanted);
        let written = lock(&self.written);
        if self.outcome.get_or_init(|| outcome).is_err() {
            // The file may have filled the disk that the database writes to.
            self.file.set_len(0).ok();
        }
        drop(written);
        self.changed.notify_all();
        while is_wanted() && stop.sleep(timeout / 8) {}
    }

    fn write(
        &self,
        mut source: Box<dyn Source>,
        salt: u64,
        is_wanted: &dyn Fn() -> bool,
    ) -> Result<(RangeTree, SnapshotSummary)> {
        let mut tree = RangeTree::new(salt);
        let (encoding, digests) = (source.encoding()?, source.digests()?);
        let WrittenStream { standing, items_end, .. } =
            format::write_stream(&mut *source, &mut |block| {
                (&self.file).write_all(block).map_err(io_failed)?;
                if salt != 0 {
                    format::split(block, tree.recorder())?;
                }
                *lock(&self.written) += block.len() as u64;
                self.changed.notify_all();
                pacing::rest_if_due();
                if is_wanted() { Ok(()) } else { Err(expired()) }
            })?;
        tree.end_file();
        Ok((tree, SnapshotSummary { encoding, standing, digests, items_end }))
    }

    fn complete(&self) -> Result<Option<&(RangeTree, SnapshotSummary)>> {
        self.outcome.get().map(|outcome| outcome.as_ref().map_err(snapshot_failed)).transpose()
    }

    /// Waits briefly for the file to reach `length`. Returns the bytes written, and `total` as responses state it.
    fn wait_for(&self, length: u64) -> Result<(u64, u64)> {
        let is_short = |written: &mut u64| *written < length && self.outcome.get().is_none();
        let waited = self.changed.wait_timeout_while(lock(&self.written), MAX_WAIT, is_short);
        let (written, _) = waited.unwrap_or_else(PoisonError::into_inner);
        Ok((*written, self.complete()?.map_or(0, |_| *written + 1)))
    }

    fn hashes(&self, level: usize, ranges: Vec<Range<u64>>, out: &mut Encoder) -> Result<()> {
        let (tree, _) = self.complete()?.ok_or_else(malformed)?;
        let nodes = ranges.into_iter().flat_map(|range| tree.nodes(level, range));
        for (range, hash) in nodes.take(MAX_HASHES) {
            out.varint(range.end - range.start);
            out.0.extend(hash.to_be_bytes());
        }
        Ok(())
    }

    fn read(&self, ranges: &[Range<u64>], out: &mut Encoder) -> Result<()> {
        let first = ranges.first().ok_or_else(malformed)?;
        let (written, total) = self.wait_for(first.start.saturating_add(MAX_RESPONSE))?;
        out.varint(total);
        let mut room = MAX_RESPONSE;
        for range in ranges {
            let length = range.end.min(written).saturating_sub(range.start).min(room);
            let at = out.0.len();
            out.0.resize(at + length as usize, 0);
            self.file.read_exact_at(&mut out.0[at..], range.start).map_err(io_failed)?;
            room -= length;
        }
        Ok(())
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

fn expired() -> Error {
    Error::retry(codes::TRANSFER_EXPIRED, "the snapshot transfer has expired")
        .hint("retry; the download reuses what it has received")
}

/// Replaces the code, so that the receiver does not take the sender's `DISK_FULL` for its own.
fn snapshot_failed(error: &Error) -> Error {
    let (cause, code) = (error.message(), error.code());
    let message = format!("the sending node cannot write a snapshot: {cause} ({code})");
    Error::unavailable(codes::TRANSFER_FAILED, message)
        .hint("check that node's status and free disk space")
}
