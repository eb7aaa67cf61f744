//! The receiving side: finds the ranges that it has, fetches the others, and reads them back in order.

use std::collections::VecDeque;
use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::ops::Range;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use syncline_base::change::{Chain, Commit, DatabaseDigest, Decoder, Standing, Version};
use syncline_base::error::Result;
use syncline_store::answers::StoredResponse;
use syncline_store::{Encoding, SnapshotItem, Source};

use super::format::{self, SnapshotSummary, io_failed, malformed, parse, request};
use super::tree::{LEVELS, MAX_NODES, RangeTree, range_size};

/// The spool begins with a random id, by which the server recognizes a retry. Records follow.
const SPOOL_HEADER: u64 = 8;
/// The lowest level's hashes cost about 1/32 of the bytes that they describe.
const HASH_COST: u64 = 32;

/// A complete snapshot on this node's disk. Dropping it keeps the spool for the next download.
pub struct Download {
    /// The source's metadata as of the snapshot, without a holder.
    pub standing: Standing,
    /// Whether more than half of the bytes came from the local copy.
    pub reused_local: bool,
    summary: SnapshotSummary,
    pool: RecordPool,
    /// Sorted, and without gaps from 0 to `total`.
    extents: Vec<Extent>,
    total: u64,
    spool: PathBuf,
}

/// A range of the server's stream, and its offset in the pool.
struct Extent {
    stream: Range<u64>,
    offset: u64,
}

/// The records that the receiver has, addressed as one file: those of the local copy, then those of the spool.
struct RecordPool {
    local: Option<File>,
    local_length: u64,
    spool: File,
    length: u64,
}

/// Fetches a snapshot through `call`, except for what `local` or the `spool` of an earlier attempt has.
///
/// `progress` gets the bytes done and the total, which is 0 while unknown. An unreadable `local` is ignored.
pub fn download(
    call: &mut dyn FnMut(Vec<u8>) -> Result<Vec<u8>>,
    local: Option<&mut dyn Source>,
    spool: &Path,
    progress: &mut dyn FnMut(u64, u64),
) -> Result<Download> {
    progress(0, 0);
    // Local work comes first: the session would expire during a long scan.
    let salt = format::random_id();
    let (file, receiver) = open_spool(spool).map_err(io_failed)?;
    let local = local.and_then(|local| write_local(local, spool.parent()?, salt));
    let (mut pool, tree) = RecordPool::index(local, file, salt)?;

    let salt = if pool.length > 0 { salt } else { 0 };
    let session = parse(&call(request(format::OPEN, &[0, receiver, salt], []))?, Decoder::varint)?;
    let missing = std::iter::once(0..u64::MAX).collect();
    let mut attempt =
        DownloadAttempt { call, session, total: None, missing, extents: Vec::new(), done: 0 };
    if pool.length > 0 {
        attempt.compare(tree)?;
    }
    let reused = attempt.extents.iter().filter(|extent| extent.offset < pool.local_length);
    let reused: u64 = reused.map(|extent| extent.stream.end - extent.stream.start).sum();
    while !attempt.missing.is_empty() {
        progress(attempt.done, attempt.total.unwrap_or(0));
        attempt.fetch(&mut pool)?;
    }
    let DownloadAttempt { mut extents, done: total, .. } = attempt;
    progress(total, total);

    let summary = parse(&call(request(format::FINISH, &[session], []))?, SnapshotSummary::read)?;
    if summary.items_end > total {
        return Err(malformed());
    }
    extents.sort_unstable_by_key(|extent| extent.stream.start);
    let (standing, reused_local) = (summary.standing.clone(), reused > total / 2);
    Ok(Download { standing, reused_local, summary, pool, extents, total, spool: spool.to_owned() })
}

/// Returns the spool, positioned after its header, and the receiver's id.
fn open_spool(path: &Path) -> io::Result<(File, u64)> {
    let mut file = File::options()
        .read(true)
        .write(true)
        .create(true)
        .truncate(false)
        .mode(0o600)
        .open(path)?;
    let mut id = format::random_id().to_be_bytes();
    if file.metadata()?.len() < SPOOL_HEADER {
        file.write_all(&id)?;
    } else {
        file.read_exact(&mut id)?;
    }
    Ok((file, u64::from_be_bytes(id)))
}

/// Returns `None` if the copy has no rows or cannot be written out. A damaged copy must not prevent its own healing.
fn write_local(local: &mut dyn Source, dir: &Path, salt: u64) -> Option<(File, RangeTree)> {
    let (mut file, mut tree) = (tempfile::tempfile_in(dir).ok()?, RangeTree::new(salt));
    let written = format::write_stream(local, &mut |block| {
        format::split(block, tree.recorder())?;
        file.write_all(block).map_err(io_failed)
    });
    tree.end_file();
    written.ok()?.has_rows.then_some((file, tree))
}

impl RecordPool {
    /// Adds the spool's records to the local copy's tree, and truncates a torn tail.
    fn index(
        local: Option<(File, RangeTree)>,
        spool: File,
        salt: u64,
    ) -> Result<(Self, RangeTree)> {
        let (local, tree) = local.unzip();
        let mut tree = tree.unwrap_or_else(|| RangeTree::new(salt));
        let local_length = tree.length;
        let whole = format::scan(&spool, tree.recorder())?;
        spool.set_len(SPOOL_HEADER + whole).map_err(io_failed)?;
        tree.end_file();
        Ok((RecordPool { local, local_length, spool, length: tree.length }, tree))
    }

    fn locate(&self, offset: u64) -> (&File, u64) {
        match &self.local {
            Some(local) if offset < self.local_length => (local, offset),
            _ => (&self.spool, SPOOL_HEADER + offset - self.local_length),
        }
    }
}

struct DownloadAttempt<'a> {
    call: &'a mut dyn FnMut(Vec<u8>) -> Result<Vec<u8>>,
    session: u64,
    total: Option<u64>,
    /// The ranges of the stream without an extent, ascending. One open-ended range until `total` is known.
    missing: VecDeque<Range<u64>>,
    extents: Vec<Extent>,
    /// The bytes in `extents`.
    done: u64,
}

impl DownloadAttempt<'_> {
    fn set_total(&mut self, stated: u64) -> Result<()> {
        match (self.total, stated.checked_sub(1)) {
            (known, total) if known == total => {}
            (None, Some(total)) if total >= self.done => {
                self.total = Some(total);
                self.missing =
                    (total > self.done).then_some(self.done..total).into_iter().collect();
            }
            _ => return Err(malformed()),
        }
        Ok(())
    }

    /// Removes up to `length` bytes from the first missing range.
    fn take_missing(&mut self, length: u64) -> Result<Range<u64>> {
        let first = self.missing.pop_front().ok_or_else(malformed)?;
        let end = first.start.saturating_add(length).min(first.end);
        if end < first.end {
            self.missing.push_front(end..first.end);
        }
        Ok(first.start..end)
    }

    fn add_extent(&mut self, stream: Range<u64>, offset: u64) {
        self.done += stream.end - stream.start;
        self.extents.push(Extent { stream, offset });
    }

    fn compare(&mut self, tree: RangeTree) -> Result<()> {
        let (total, lowest) = loop {
            let response = (self.call)(request(format::STATUS, &[self.session], []))?;
            let (stated, lowest) = parse(&response, |input| Ok((input.varint()?, input.u8()?)))?;
            self.set_total(stated)?;
            if let Some(total) = self.total {
                break (total, tree.lowest.max(lowest.into()));
            }
        };
        // Levels with few ranges are not worth a round trip.
        let is_useful = |level: &usize| *level == lowest || range_size(*level) <= total / 16;
        for level in (lowest..LEVELS).rev().filter(is_useful) {
            // Stop when a level's hashes cost more than the unmatched records could save, as on a plain resume.
            let cost = (total - self.done) / (HASH_COST * range_size(level) / range_size(0));
            if self.missing.is_empty() || cost > tree.length.saturating_sub(self.done) {
                break;
            }
            self.compare_level(&tree, level)?;
        }
        Ok(())
    }

    fn compare_level(&mut self, tree: &RangeTree, level: usize) -> Result<()> {
        let mut known: Vec<_> = tree.nodes(level, 0..tree.length).collect();
        known.sort_unstable_by_key(|(_, hash)| *hash);
        let (mut unmatched, mut count) = (VecDeque::<Range<u64>>::new(), 0);
        while !self.missing.is_empty() {
            let numbers = [self.session, level as u64];
            let response = (self.call)(request(format::HASHES, &numbers, &self.missing))?;
            for (length, hash) in parse(&response, read_hashes)? {
                let range = self.take_missing(length)?;
                count += 1;
                if length == 0 || range.end - range.start != length || count > MAX_NODES {
                    return Err(malformed());
                }
                let found = known.binary_search_by_key(&hash, |(_, hash)| *hash);
                match (found.map(|index| &known[index].0), unmatched.back_mut()) {
                    (Ok(own), _) if own.end - own.start == length => {
                        self.add_extent(range, own.start)
                    }
                    (_, Some(last)) if last.end == range.start => last.end = range.end,
                    _ => unmatched.push_back(range),
                }
            }
        }
        self.missing = unmatched;
        Ok(())
    }

    /// Appends one response's worth of missing bytes to the spool.
    fn fetch(&mut self, pool: &mut RecordPool) -> Result<()> {
        let response = (self.call)(request(format::READ, &[self.session], &self.missing))?;
        let (stated, bytes) =
            parse(&response, |input| Ok((input.varint()?, std::mem::take(&mut input.0))))?;
        if bytes.is_empty() && self.total.is_some() {
            return Err(malformed());
        }
        self.set_total(stated)?;
        let (spool, at) = pool.locate(pool.length);
        spool.write_all_at(bytes, at).map_err(io_failed)?;
        let end = pool.length + bytes.len() as u64;
        while pool.length < end {
            let range = self.take_missing(end - pool.length)?;
            self.add_extent(range.clone(), pool.length);
            pool.length += range.end - range.start;
        }
        Ok(())
    }
}

/// Reads at least one length and hash, so that each response makes progress.
fn read_hashes(input: &mut Decoder<'_>) -> Result<Vec<(u64, u64)>> {
    let mut nodes = Vec::new();
    while nodes.is_empty() || !input.is_empty() {
        nodes.push((input.varint()?, input.u64()?));
    }
    Ok(nodes)
}

/// A snapshot has no log.
impl Source for Download {
    fn encoding(&mut self) -> Result<Encoding> {
        Ok(self.summary.encoding)
    }

    fn standing(&mut self) -> Result<Standing> {
        Ok(self.standing.clone())
    }

    fn digests(&mut self) -> Result<DatabaseDigest> {
        Ok(self.summary.digests.clone())
    }

    fn snapshot(
        &mut self,
        each: &mut dyn FnMut(SnapshotItem<'_>) -> Result<()>,
    ) -> Result<Standing> {
        let mut table = String::new();
        self.scan(0..self.summary.items_end, |body, _| format::read_item(body, &mut table, each))?;
        self.standing()
    }

    fn answers(
        &mut self,
        _: Version,
        each: &mut dyn FnMut(StoredResponse<'_>) -> Result<()>,
    ) -> Result<()> {
        self.scan(self.summary.items_end..self.total, |body, _| format::read_answer(body, each))
    }

    fn after(&mut self, _: Version, _: usize) -> Result<Vec<Commit>> {
        Ok(Vec::new())
    }

    fn part(&mut self, version: Version, _: u32) -> Result<Vec<u8>> {
        Err(syncline_store::frames::damaged(version))
    }

    fn chain_at(&mut self, version: Version) -> Result<Option<Chain>> {
        Ok((version == self.standing.position.version).then_some(self.standing.position.chain))
    }

    fn oldest(&mut self) -> Result<Option<Version>> {
        Ok(None)
    }
}

impl Download {
    /// Removes the spool. A failure is ignored, because a stale spool only takes space.
    pub fn discard(self) {
        fs::remove_file(&self.spool).ok();
    }

    fn scan(&self, range: Range<u64>, each: impl FnMut(&[u8], usize) -> Result<()>) -> Result<()> {
        let length = range.end - range.start;
        let reader = ExtentReader { download: self, at: range.start }.take(length);
        if format::scan(reader, each)? == length { Ok(()) } else { Err(malformed()) }
    }
}

/// Reads the server's stream from the pool.
struct ExtentReader<'a> {
    download: &'a Download,
    at: u64,
}

impl Read for ExtentReader<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let Download { extents, pool, .. } = self.download;
        let index = extents.partition_point(|extent| extent.stream.end <= self.at);
        let Some(Extent { stream, offset }) = extents.get(index) else { return Ok(0) };
        let (file, offset) = pool.locate(offset + (self.at - stream.start));
        let length = (stream.end - self.at).min(buffer.len() as u64);
        let read = file.read_at(&mut buffer[..length as usize], offset)?;
        self.at += read as u64;
        Ok(read)
    }
}
