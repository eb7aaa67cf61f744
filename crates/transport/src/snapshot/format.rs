//! The bytes of requests, records and the summary.

use std::hash::{BuildHasher, RandomState};
use std::io::{self, Read};
use std::ops::Range;

use syncline_base::change::{
    Chain, DatabaseDigest, Decoder, Digest, Encoder, Epoch, Fingerprint, Lineage, LineageEntry,
    Object, ObjectKind, Position, RequestId, Standing, TableDigest, Tag, Timestamp, ValueRef,
    Version,
};
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_store::answers::StoredResponse;
use syncline_store::{Encoding, SnapshotItem, Source};
use xxhash_rust::xxh3::xxh3_64;

// Kinds of request.
pub(crate) const OPEN: u8 = 1;
pub(crate) const STATUS: u8 = 2;
pub(crate) const HASHES: u8 = 3;
pub(crate) const READ: u8 = 4;
pub(crate) const FINISH: u8 = 5;

// Kinds of record. `TABLE` names the table of the rows that follow.
const OBJECT: u8 = 1;
const TABLE: u8 = 2;
const ROW: u8 = 3;
const ROWID_ROW: u8 = 4;
const SEQUENCE: u8 = 5;
const SETTING: u8 = 6;
const ANSWER: u8 = 7;

/// Keeps a request below 1 MiB.
const MAX_RANGES: usize = 1 << 15;
/// SQLite's hard limit.
const MAX_COLUMNS: usize = 32_767;
/// Files are read and written in pieces of about this size.
const BLOCK: usize = 256 << 10;

pub(crate) fn malformed() -> Error {
    Error::unavailable(
        codes::TRANSFER_MALFORMED,
        "a snapshot transfer contains data that does not parse",
    )
    .hint("retry; if it fails again, check that both nodes run the same version")
}

/// Replaces the decoder's error, which reports a damaged stored commit.
pub(crate) fn parse<'a, T>(
    bytes: &'a [u8],
    read: impl FnOnce(&mut Decoder<'a>) -> Result<T>,
) -> Result<T> {
    let mut input = Decoder(bytes);
    read(&mut input).ok().filter(|_| input.is_empty()).ok_or_else(malformed)
}

pub fn io_failed(error: io::Error) -> Error {
    let code = match error.kind() {
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => codes::DISK_FULL,
        _ => codes::TRANSFER_FAILED,
    };
    Error::unavailable(code, format!("a snapshot transfer failed: {error}"))
        .hint("check that the data directory is writable and has room for a copy of the rows")
        .source(error)
}

/// A random id or salt, never 0.
pub(crate) fn random_id() -> u64 {
    RandomState::new().hash_one(0).max(1)
}

/// Encodes a request with as many of the ascending `ranges` as fit.
pub(crate) fn request<'a>(
    kind: u8,
    numbers: &[u64],
    ranges: impl IntoIterator<Item = &'a Range<u64>>,
) -> Vec<u8> {
    let (mut out, mut end) = (Encoder(vec![kind]), 0);
    numbers.iter().for_each(|number| out.varint(*number));
    for range in ranges.into_iter().take(MAX_RANGES) {
        out.varint(range.start - end);
        out.varint(range.end - range.start);
        end = range.end;
    }
    out.0
}

pub(crate) fn read_ranges(input: &mut Decoder<'_>) -> Result<Vec<Range<u64>>> {
    let (mut ranges, mut end) = (Vec::new(), 0u64);
    while !input.is_empty() && ranges.len() < MAX_RANGES {
        let start = end.checked_add(input.varint()?).ok_or_else(malformed)?;
        end = start.checked_add(input.varint()?).ok_or_else(malformed)?;
        ranges.push(start..end);
    }
    Ok(ranges)
}

/// Follows the length of a large record, so that a damaged length cannot cause a large allocation.
fn length_check(length: u64) -> Option<u64> {
    (length > BLOCK as u64).then(|| xxh3_64(&length.to_be_bytes()))
}

/// Takes one record, `length │ length check │ body`, and returns its body. Returns `None` if it is incomplete.
fn next_record<'a>(input: &mut Decoder<'a>) -> Result<Option<&'a [u8]>> {
    let mut rest = *input;
    let header = rest.varint().ok().filter(|&length| {
        length > 0 && length_check(length).is_none_or(|check| rest.u64().ok() == Some(check))
    });
    match header {
        Some(length) if length <= rest.0.len() as u64 => {
            *input = rest;
            input.take(length as usize).map(Some)
        }
        // The longest header has 18 bytes.
        None if input.0.len() >= 18 => Err(malformed()),
        _ => Ok(None),
    }
}

/// Visits the body and full size of each leading record of `block`, and returns the sum of the sizes.
pub(crate) fn split(
    block: &[u8],
    mut each: impl FnMut(&[u8], usize) -> Result<()>,
) -> Result<usize> {
    let (mut input, mut left) = (Decoder(block), block.len());
    while let Ok(Some(body)) = next_record(&mut input) {
        each(body, left - input.0.len())?;
        left = input.0.len();
    }
    Ok(block.len() - left)
}

/// Like [`split`], for a file. Stops at the first torn record.
pub(crate) fn scan(
    mut file: impl Read,
    mut each: impl FnMut(&[u8], usize) -> Result<()>,
) -> Result<u64> {
    let (mut block, mut done) = (Vec::with_capacity(2 * BLOCK), 0);
    while next_record(&mut Decoder(&block)).is_ok()
        && file.by_ref().take(BLOCK as u64).read_to_end(&mut block).map_err(io_failed)? > 0
    {
        let used = split(&block, &mut each)?;
        block.drain(..used);
        done += used as u64;
    }
    Ok(done)
}

/// What [`write_stream`] wrote.
pub(crate) struct WrittenStream {
    pub standing: Standing,
    pub has_rows: bool,
    /// Where the snapshot's items end and the stored responses begin.
    pub items_end: u64,
}

/// Serializes `source`, and passes it to `write` in blocks of whole records.
pub(crate) fn write_stream(
    source: &mut dyn Source,
    write: &mut dyn FnMut(&[u8]) -> Result<()>,
) -> Result<WrittenStream> {
    let (mut block, mut body) = (Encoder::default(), Encoder::default());
    let (mut flushed, mut items_end, mut current) = (0, 0, None::<String>);
    let mut emit = |body: &mut Encoder| -> Result<u64> {
        block.varint(body.0.len() as u64);
        if let Some(check) = length_check(body.0.len() as u64) {
            block.0.extend(check.to_be_bytes());
        }
        block.0.append(&mut body.0);
        if block.0.len() >= BLOCK {
            write(&block.0)?;
            flushed += block.0.len() as u64;
            block.0.clear();
        }
        Ok(flushed + block.0.len() as u64)
    };
    let standing = source.snapshot(&mut |item| {
        if let SnapshotItem::Row { table, .. } = item
            && current.as_deref() != Some(table)
        {
            current = Some(table.to_owned());
            body.u8(TABLE);
            body.bytes(table.as_bytes());
            emit(&mut body)?;
        }
        write_item(&mut body, item);
        emit(&mut body).map(|end| items_end = end)
    })?;
    source.answers(standing.position.version, &mut |answer| {
        body.u8(ANSWER);
        body.bytes(answer.id.client.as_bytes());
        [answer.id.sequence, answer.version.0, answer.at.0]
            .into_iter()
            .for_each(|n| body.varint(n));
        body.bytes(answer.response);
        emit(&mut body).map(drop)
    })?;
    write(&block.0)?;
    Ok(WrittenStream { standing, has_rows: current.is_some(), items_end })
}

fn write_item(out: &mut Encoder, item: SnapshotItem<'_>) {
    match item {
        SnapshotItem::Object(Object { kind, name, table, sql }) => {
            out.u8(OBJECT);
            [kind.as_str(), name, table, sql].iter().for_each(|text| out.bytes(text.as_bytes()));
        }
        SnapshotItem::Row { rowid, values, .. } => {
            out.u8(if rowid.is_some() { ROWID_ROW } else { ROW });
            rowid.into_iter().for_each(|rowid| out.zigzag(rowid));
            values.iter().for_each(|value| out.value(*value));
        }
        SnapshotItem::Sequence(name, value) | SnapshotItem::Setting(name, value) => {
            out.u8(if matches!(item, SnapshotItem::Sequence(..)) { SEQUENCE } else { SETTING });
            out.bytes(name.as_bytes());
            out.zigzag(value);
        }
    }
}

/// Decodes one record for `each`. `table` carries the current table from one record to the next.
pub(crate) fn read_item(
    body: &[u8],
    table: &mut String,
    each: &mut dyn FnMut(SnapshotItem<'_>) -> Result<()>,
) -> Result<()> {
    let (&kind, body) = body.split_first().ok_or_else(malformed)?;
    match kind {
        TABLE => parse(body, Decoder::text).map(|name| name.clone_into(table)),
        OBJECT => each(SnapshotItem::Object(&parse(body, read_object)?)),
        ROW | ROWID_ROW => {
            let (rowid, values) = parse(body, |input| {
                Ok(((kind == ROWID_ROW).then(|| input.zigzag()).transpose()?, read_values(input)?))
            })?;
            each(SnapshotItem::Row { table, rowid, values: &values })
        }
        SEQUENCE | SETTING => {
            let item =
                if kind == SEQUENCE { SnapshotItem::Sequence } else { SnapshotItem::Setting };
            each(parse(body, |input| Ok(item(input.text()?, input.zigzag()?)))?)
        }
        _ => Err(malformed()),
    }
}

fn read_object(input: &mut Decoder<'_>) -> Result<Object> {
    let kind = ObjectKind::parse(input.text()?).ok_or_else(malformed)?;
    let mut text = || input.text().map(str::to_owned);
    Ok(Object { kind, name: text()?, table: text()?, sql: text()? })
}

fn read_values<'a>(input: &mut Decoder<'a>) -> Result<Vec<ValueRef<'a>>> {
    let mut values = Vec::with_capacity(32);
    while !input.is_empty() && values.len() < MAX_COLUMNS {
        values.push(input.value()?);
    }
    Ok(values)
}

pub(crate) fn read_answer(
    body: &[u8],
    each: &mut dyn FnMut(StoredResponse<'_>) -> Result<()>,
) -> Result<()> {
    let body = body.strip_prefix(&[ANSWER]).ok_or_else(malformed)?;
    let (id, version, at, response) = parse(body, |input| {
        let id = RequestId { client: input.text()?.to_owned(), sequence: input.varint()? };
        Ok((id, Version(input.varint()?), Timestamp(input.varint()?), input.bytes()?))
    })?;
    each(StoredResponse { id: &id, version, at, response })
}

/// The snapshot's metadata, which is the response to `FINISH`.
pub(crate) struct SnapshotSummary {
    pub encoding: Encoding,
    pub standing: Standing,
    pub digests: DatabaseDigest,
    pub items_end: u64,
}

impl SnapshotSummary {
    pub fn to_bytes(&self) -> Vec<u8> {
        let Standing { position, tag, at, verified, lineage, holder: _ } = &self.standing;
        let mut out = Encoder(vec![self.encoding as u8]);
        out.0.extend([position.chain.to_bytes(), position.digest.to_bytes()].as_flattened());
        let head = [position.epoch.0, position.version.0, tag.0, at.0, verified.0];
        let sizes = [self.items_end, lineage.0.len() as u64];
        let epochs = lineage.0.iter().flat_map(|entry| [entry.epoch.0, entry.tag.0, entry.first.0]);
        head.into_iter().chain(sizes).chain(epochs).for_each(|n| out.varint(n));
        for (name, table) in self.digests.tables() {
            out.bytes(name.as_bytes());
            out.0.extend(
                [table.fingerprint.0.to_be_bytes(), table.digest.to_bytes()].as_flattened(),
            );
            out.varint(table.rows);
        }
        out.0
    }

    pub fn read(input: &mut Decoder<'_>) -> Result<Self> {
        let encodings = [Encoding::Utf8, Encoding::Utf16Le, Encoding::Utf16Be];
        let encoding = *encodings.get(usize::from(input.u8()?)).ok_or_else(malformed)?;
        let (chain, digest) = (Chain(input.u128()?), Digest(input.u128()?));
        let mut next = || input.varint();
        let position = Position { epoch: Epoch(next()?), version: Version(next()?), chain, digest };
        let (tag, at, verified) = (Tag(next()?), Timestamp(next()?), Version(next()?));
        let (items_end, mut lineage) = (next()?, Lineage::default());
        for _ in 0..next()? {
            let (epoch, tag, first) = (Epoch(next()?), Tag(next()?), Version(next()?));
            lineage.0.push(LineageEntry { epoch, tag, first });
        }
        let mut digests = DatabaseDigest::default();
        while !input.is_empty() {
            let name = input.text()?;
            let (fingerprint, digest) = (Fingerprint(input.u128()?), Digest(input.u128()?));
            digests.set(name, TableDigest { fingerprint, digest, rows: input.varint()? });
        }
        let standing = Standing { position, tag, at, verified, holder: None, lineage };
        Ok(SnapshotSummary { encoding, standing, digests, items_end })
    }
}
