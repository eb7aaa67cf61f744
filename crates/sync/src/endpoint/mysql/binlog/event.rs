//! Decodes events, unpacks the compressed ones, and tracks the place in the log.
//!
//! ```text
//! time 4 │ kind 1 │ server 4 │ size 4 │ end 4 │ flags 2 │ body │ CRC-32 4, if the file has checksums
//! ```

use std::io::{self, BufRead, BufReader, Read};

use super::gtid::{self, GtidSet};
use super::input::Input;
use super::rows::{MAX_EVENT_BYTES, Rows, RowsFormat, TableMap, inflate};
use super::statement::xid;

const HEADER_BYTES: usize = 19;
const CHECKSUM_BYTES: usize = 4;
/// 64 MiB, which is enough for every level of zstd but the highest.
const MAX_WINDOW_LOG: u32 = 26;

const QUERY: u8 = 2;
const STOP: u8 = 3;
const ROTATE: u8 = 4;
const INTVAR: u8 = 5;
const RAND: u8 = 13;
const USER_VAR: u8 = 14;
const FORMAT_DESCRIPTION: u8 = 15;
const XID: u8 = 16;
const TABLE_MAP: u8 = 19;
const INCIDENT: u8 = 26;
const HEARTBEAT: u8 = 27;
const ROWS_QUERY: u8 = 29;
const GTID: u8 = 33;
const ANONYMOUS_GTID: u8 = 34;
const PREVIOUS_GTIDS: u8 = 35;
const VIEW_CHANGE: u8 = 37;
const XA_PREPARE: u8 = 38;
const TRANSACTION_PAYLOAD: u8 = 40;
const TAGGED_GTID: u8 = 42;
const MARIA_ANNOTATE_ROWS: u8 = 160;
const MARIA_CHECKPOINT: u8 = 161;
const MARIA_GTID: u8 = 162;
const MARIA_GTID_LIST: u8 = 163;
const MARIA_START_ENCRYPTION: u8 = 164;
const MARIA_COMPRESSED_QUERY: u8 = 165;

/// A byte of the log: the number of a file, and an offset in that file.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct LogPlace {
    pub file: u32,
    pub offset: u64,
}

impl LogPlace {
    /// The first event follows the file's magic number.
    pub const FIRST_OFFSET: u64 = 4;

    /// Takes the number from a name such as `binlog.000012`.
    pub fn in_file(name: &str, offset: u64) -> Option<LogPlace> {
        Some(LogPlace { file: name.rsplit_once('.')?.1.parse().ok()?, offset })
    }

    /// Moves to an event's end. That field has 32 bits, but one transaction can make a file larger.
    pub(super) fn advance(&mut self, end: u32) {
        let mut offset = self.offset >> 32 << 32 | u64::from(end);
        if self.offset.saturating_sub(offset) > 1 << 31 {
            offset = offset.saturating_add(1 << 32);
        }
        self.offset = self.offset.max(offset);
    }
}

#[derive(Debug)]
pub(crate) enum Event<'a> {
    /// A transaction of MySQL begins.
    Gtid {
        id: GtidSet,
        committed_at: u64,
    },
    /// A transaction of MariaDB begins at this place.
    MariaGtid(LogPlace),
    /// MariaDB's transactions before this place are committed in their engines.
    Checkpoint(LogPlace),
    TableMap(TableMap<'a>),
    Rows(Rows<'a>),
    Statement {
        database: &'a [u8],
        text: &'a [u8],
    },
    Commit,
    XaPrepare {
        xid: String,
    },
    /// The event is unknown or damaged.
    Unknown,
    /// The server reports a gap in its log, or a transaction has no usable id.
    Gap,
}

/// An event with its end in the log, and the checksum of its bytes.
pub(crate) struct LoggedEvent<'a> {
    pub event: Event<'a>,
    pub end: LogPlace,
    pub checksum: u32,
}

pub(crate) type EventSink<'a> = dyn FnMut(LoggedEvent<'_>) + 'a;

struct Header {
    bytes: [u8; HEADER_BYTES],
    kind: u8,
    /// The size of the body and the checksum.
    rest: usize,
    end: u32,
}

impl Header {
    fn read(source: &mut dyn Read) -> Option<Header> {
        let mut bytes = [0; HEADER_BYTES];
        source.read_exact(&mut bytes).ok()?;
        let mut input = Input(&bytes[9..]);
        let rest = input.length(4)?.checked_sub(HEADER_BYTES)?;
        let end = input.integer(4)? as u32;
        Some(Header { bytes, kind: bytes[4], rest, end })
    }

    /// Reads the rest of the event, but keeps only the beginning of a huge one.
    fn read_rest(&self, source: &mut dyn Read) -> Option<Vec<u8>> {
        const BEGINNING_BYTES: usize = 16 << 10;
        let kept = if self.rest > MAX_EVENT_BYTES { BEGINNING_BYTES } else { self.rest };
        let mut rest = Vec::with_capacity(kept.min(BEGINNING_BYTES));
        let mut count = Read::take(&mut *source, kept as u64).read_to_end(&mut rest).ok()? as u64;
        if kept < self.rest {
            count += io::copy(&mut Read::take(source, (self.rest - kept) as u64), &mut io::sink())
                .ok()?;
        }
        (count == self.rest as u64).then_some(rest)
    }

    fn checksum(&self, body: &[u8]) -> u32 {
        let mut crc = flate2::Crc::new();
        crc.update(&self.bytes);
        crc.update(body);
        crc.sum()
    }

    /// Splits off the checksum, if it is correct.
    fn verify<'a>(&self, rest: &'a [u8]) -> Option<(&'a [u8], u32)> {
        let (body, stored) = rest.split_last_chunk::<CHECKSUM_BYTES>()?;
        let checksum = self.checksum(body);
        (checksum == u32::from_le_bytes(*stored)).then_some((body, checksum))
    }
}

#[derive(Default)]
pub(super) struct Decoder {
    /// The end of the last event.
    pub place: LogPlace,
    has_checksums: bool,
}

impl Decoder {
    /// Decodes one event, which may contain others, and returns its size.
    pub fn decode(&mut self, source: &mut dyn Read, sink: &mut EventSink<'_>) -> usize {
        let Some(header) = Header::read(source) else {
            sink(LoggedEvent { event: Event::Gap, end: self.place, checksum: 0 });
            return 0;
        };
        if self.decode_outer(&header, source, sink).is_none() {
            let is_gap = matches!(header.kind, GTID | TAGGED_GTID | MARIA_GTID | ROTATE);
            let event = if is_gap { Event::Gap } else { Event::Unknown };
            sink(LoggedEvent { event, end: self.place, checksum: 0 });
        }
        HEADER_BYTES + header.rest
    }

    fn decode_outer(
        &mut self,
        header: &Header,
        source: &mut dyn Read,
        sink: &mut EventSink<'_>,
    ) -> Option<()> {
        self.advance(header);
        match header.kind {
            HEARTBEAT | STOP | PREVIOUS_GTIDS | MARIA_GTID_LIST | MARIA_START_ENCRYPTION => {}
            ROTATE => {
                // It precedes the description that says whether events have checksums.
                let rest = header.read_rest(source)?;
                let mut input = Input(header.verify(&rest).map_or(&rest[..], |(body, _)| body));
                let offset = input.integer(8)?;
                self.place = LogPlace::in_file(&String::from_utf8_lossy(input.0), offset)?;
            }
            FORMAT_DESCRIPTION => {
                let algorithm = *header.read_rest(source)?.iter().nth_back(CHECKSUM_BYTES)?;
                self.has_checksums = algorithm == 1;
            }
            TRANSACTION_PAYLOAD => self.unpack(header, source, sink)?,
            _ => self.decode_plain(header, self.has_checksums, source, sink)?,
        }
        Some(())
    }

    fn advance(&mut self, header: &Header) {
        if matches!(header.kind, FORMAT_DESCRIPTION | MARIA_START_ENCRYPTION) {
            // The server also sends these to a reader that begins in the middle of a file.
            self.place.offset = self.place.offset.max(header.end.into());
        } else if header.end != 0 {
            self.place.advance(header.end);
        } else if RowsFormat::of(header.kind).is_some() {
            // MariaDB 11.4 and later leave out the ends within a transaction.
            self.place.offset = self.place.offset.saturating_add(header.rest as u64);
        }
    }

    /// Unpacks a compressed transaction of MySQL, one event at a time.
    fn unpack(
        &self,
        header: &Header,
        source: &mut dyn Read,
        sink: &mut EventSink<'_>,
    ) -> Option<()> {
        let size = header.rest.checked_sub(if self.has_checksums { CHECKSUM_BYTES } else { 0 })?;
        let mut body = flate2::CrcReader::new(
            header.bytes.as_slice().chain(Read::take(&mut *source, size as u64)),
        );
        body.read_exact(&mut [0; HEADER_BYTES]).ok()?;
        skip_payload_fields(&mut body)?;
        let mut unpacked = zstd::stream::read::Decoder::new(&mut body).ok()?;
        unpacked.window_log_max(MAX_WINDOW_LOG).ok()?;
        let mut events = BufReader::new(unpacked);
        while !events.fill_buf().ok()?.is_empty() {
            self.decode_plain(&Header::read(&mut events)?, false, &mut events, sink)?;
        }
        drop(events);
        let computed = body.crc().sum().to_le_bytes();
        let mut stored = computed;
        if self.has_checksums {
            source.read_exact(&mut stored).ok()?;
        }
        (stored == computed).then_some(())
    }

    fn decode_plain(
        &self,
        header: &Header,
        has_checksum: bool,
        source: &mut dyn Read,
        sink: &mut EventSink<'_>,
    ) -> Option<()> {
        let rest = header.read_rest(source)?;
        let is_whole = rest.len() == header.rest;
        let (body, checksum) = match has_checksum && is_whole {
            true => header.verify(&rest)?,
            false => (&rest[..], header.checksum(&rest)),
        };
        let inflated;
        let event = match header.kind {
            INTVAR | RAND | USER_VAR | ROWS_QUERY | VIEW_CHANGE | MARIA_ANNOTATE_ROWS => {
                return Some(());
            }
            kind if !is_whole => {
                Event::Rows(Rows::decode(RowsFormat::of(kind)?, body)?.truncated())
            }
            GTID | TAGGED_GTID => {
                let decode = if header.kind == GTID { gtid::decode } else { gtid::decode_tagged };
                let (id, committed_at) = decode(body)?;
                Event::Gtid { id, committed_at }
            }
            MARIA_GTID => {
                let offset = self.place.offset.checked_sub((HEADER_BYTES + header.rest) as u64)?;
                Event::MariaGtid(LogPlace { offset, ..self.place })
            }
            MARIA_CHECKPOINT => {
                let name = String::from_utf8_lossy(Input(body).prefixed(4)?);
                Event::Checkpoint(LogPlace::in_file(&name, LogPlace::FIRST_OFFSET)?)
            }
            QUERY => {
                let (database, text) = split_query(body)?;
                Event::Statement { database, text }
            }
            MARIA_COMPRESSED_QUERY => {
                let (database, text) = split_query(body)?;
                inflated = inflate(text)?;
                Event::Statement { database, text: &inflated }
            }
            TABLE_MAP => Event::TableMap(TableMap::decode(body)?),
            XID => Event::Commit,
            XA_PREPARE => xa_prepare(body)?,
            INCIDENT | ANONYMOUS_GTID => Event::Gap,
            kind => Event::Rows(Rows::decode(RowsFormat::of(kind)?, body)?),
        };
        sink(LoggedEvent { event, end: self.place, checksum });
        Some(())
    }
}

/// Skips the sizes and the algorithm: each has a type, a length and a value. Only zstd will unpack.
fn skip_payload_fields(source: &mut dyn Read) -> Option<()> {
    let mut byte = || {
        let mut byte = [0];
        source.read_exact(&mut byte).ok().map(|()| byte[0])
    };
    while byte()? != 0 {
        for _ in 0..byte()? {
            byte()?;
        }
    }
    Some(())
}

/// The session's default database, and the statement.
fn split_query(body: &[u8]) -> Option<(&[u8], &[u8])> {
    let mut input = Input(body);
    input.bytes(8)?; // thread and duration
    let database_length = input.length(1)?;
    input.bytes(2)?; // error code
    input.prefixed(2)?; // session variables
    let database = input.bytes(database_length)?;
    input.byte()?;
    Some((database, input.0))
}

fn xa_prepare(body: &[u8]) -> Option<Event<'static>> {
    let mut input = Input(body);
    let is_one_phase = input.byte()? != 0;
    if is_one_phase {
        return Some(Event::Commit);
    }
    let format = input.integer(4)?;
    let global_length = input.length(4)?;
    let branch_length = input.length(4)?;
    Some(Event::XaPrepare {
        xid: xid(input.bytes(global_length)?, input.bytes(branch_length)?, format),
    })
}
