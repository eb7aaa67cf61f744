//! The wire format between an endpoint and its gateway.
//!
//! ```text
//! frame    kind u8 (0x80: deflated) · length u32 · xxh3 u64 · payload        big-endian
//! request  Json(Call) · what the call needs: Ranges, Keys, Rows …
//! answer   Json, Chunks, Rows … · End, or Fault        Waiting, any number of them, anywhere before
//!
//! keys     (shared+1) · rest length · rest · …         shared: bytes taken over from the key before; 0: none
//! ranges   after · upto · …
//! rows     key · length · row · …
//! chunks   for each range: count · (end · rows · digest) · …
//! ```
//!
//! The checksum is seeded with the frame's place in its request or answer, so that a frame that was lost, repeated or
//! changed is an error, and an answer without its end, too: a broken connection never looks like equal tables. A digest
//! takes 16 bytes where a range is one chunk, and its lower 8 where there are several: these are only compared to find
//! out where to look more closely ([`super::chunk::differing`]).
//!
//! Lengths are checked before allocating, and a frame that decompresses to more than [`MOST`] is refused.
//!
//! A request resumes after a broken connection (`resume`). Batches travel by column (`columns`), a large row travels
//! ahead of its batch (`upload`), and what the other side has is not sent again (`unchanged`).

mod call;
mod columns;
pub mod log;
mod parts;
pub mod resume;
pub mod unchanged;
pub mod upload;

use std::io::{Read, Write};

use flate2::Compression;
use flate2::read::DeflateDecoder;
use flate2::write::DeflateEncoder;
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use xxhash_rust::xxh3::xxh3_64_with_seed;

pub use call::{Call, Hello, Welcome};
pub use columns::decode_columns;
pub(crate) use columns::encode_puts;
pub(crate) use parts::decode_chunks;
pub use parts::{
    RowsWriter, decode_keys, decode_ranges, decode_rows, encode_chunks, encode_keys, encode_ranges,
};
pub use syncline_base::wire_error::WireError as Fault;
pub(crate) use syncline_base::wire_error::known_code;

/// The protocol version.
pub const PROTOCOL: u32 = 4;
/// The largest frame, compressed or not.
pub const MOST: usize = 256 << 20;
/// Rows and chunks are sent in frames of about this size.
pub const USUAL: usize = 64 << 10;

const HEAD: usize = 13;
const DEFLATED: u8 = 0x80;
/// Smaller payloads are not compressed.
const WORTH: usize = 160;

/// What a frame holds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub enum Kind {
    /// One value.
    Json = 1,
    /// Keys.
    Keys = 2,
    /// Ranges of keys.
    Ranges = 3,
    /// Rows with their keys.
    Rows = 4,
    /// Chunks of some ranges.
    Chunks = 5,
    /// A heartbeat.
    Waiting = 6,
    /// The end of a complete response.
    End = 7,
    /// An error, which ends the response.
    Fault = 8,
    /// The rows of a batch, column by column.
    Columns = 9,
    /// Consecutive bytes of a row that is being uploaded.
    RowPiece = 10,
    /// A row of a batch that was uploaded before.
    UploadedRow = 11,
}

impl Kind {
    fn of(byte: u8) -> Option<Kind> {
        use Kind::*;
        [Json, Keys, Ranges, Rows, Chunks, Waiting, End, Fault, Columns, RowPiece, UploadedRow]
            .into_iter()
            .find(|kind| *kind as u8 == byte)
    }
}

/// A frame that came.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Frame {
    /// What it holds.
    pub kind: Kind,
    /// The decompressed bytes.
    pub payload: Vec<u8>,
}

/// The error for corrupted frames.
pub(super) fn garbled(what: &str) -> Error {
    Error::corrupt(codes::GATEWAY_GARBLED, format!("the data received is corrupt: {what}"))
        .hint("try again; if the error persists, check for a proxy that alters the data")
}

fn checksum(kind: u8, place: u64, payload: &[u8]) -> u64 {
    xxh3_64_with_seed(payload, place << 8 | u64::from(kind))
}

/// Numbers and writes the frames of one request or answer.
#[derive(Debug, Default)]
pub struct FrameWriter {
    place: u64,
}

impl FrameWriter {
    /// Adds a frame to the bytes that will be sent.
    pub fn put(&mut self, out: &mut Vec<u8>, kind: Kind, payload: &[u8]) -> Result<()> {
        if payload.len() > MOST {
            let what = format!("{} bytes at once are too many for a gateway", payload.len());
            return Err(Error::invalid(codes::ROW_REFUSED, what)
                .hint("each row must fit into one frame of the gateway's protocol"));
        }
        let folded = folded(kind, payload);
        let (tag, sent) = match &folded {
            Some(folded) => (kind as u8 | DEFLATED, &folded[..]),
            None => (kind as u8, payload),
        };
        let place = if kind == Kind::Waiting { 0 } else { self.next() };
        out.push(tag);
        out.extend((sent.len() as u32).to_be_bytes());
        out.extend(checksum(tag, place, sent).to_be_bytes());
        out.extend_from_slice(sent);
        Ok(())
    }

    /// Adds a frame of one value.
    pub fn put_json(&mut self, out: &mut Vec<u8>, value: &impl serde::Serialize) -> Result<()> {
        let json = serde_json::to_vec(value).expect("our values can be written");
        self.put(out, Kind::Json, &json)
    }

    fn next(&mut self) -> u64 {
        self.place += 1;
        self.place
    }
}

/// The original length and the compressed bytes; `None` if that is no shorter.
fn folded(kind: Kind, payload: &[u8]) -> Option<Vec<u8>> {
    if payload.len() < WORTH {
        return None;
    }
    let begin = (payload.len() as u32).to_be_bytes().to_vec();
    // Streams of rows and very large values must not make the processor the bottleneck.
    let is_bulk = matches!(kind, Kind::Rows | Kind::RowPiece) || payload.len() > 1 << 20;
    let level = if is_bulk { Compression::fast() } else { Compression::new(4) };
    let mut encoder = DeflateEncoder::new(begin, level);
    let mut rest = payload;
    // Each long column gets a compression block of its own, with codes that fit its values.
    while kind == Kind::Columns
        && let Some(column) = take_column(&mut rest)
    {
        encoder.write_all(column).ok()?;
        if column.len() >= WORTH {
            encoder.flush().ok()?;
        }
    }
    encoder.write_all(rest).ok()?;
    encoder.finish().ok().filter(|folded| folded.len() < payload.len())
}

/// Takes the next column of a frame, with its length.
fn take_column<'a>(payload: &mut &'a [u8]) -> Option<&'a [u8]> {
    let mut rest = *payload;
    let length = usize::try_from(super::canon::take_varint(&mut rest).ok()?).ok()?;
    let end = payload.len() - rest.get(length..)?.len();
    payload.split_off(..end)
}

fn unfolded(sent: &[u8]) -> Result<Vec<u8>> {
    let (length, folded) =
        sent.split_first_chunk().ok_or_else(|| garbled("a frame is truncated"))?;
    let length = u32::from_be_bytes(*length) as usize;
    if length > MOST {
        return Err(garbled("a frame is too large"));
    }
    let mut payload = Vec::new();
    let mut decoder = DeflateDecoder::new(folded).take(length as u64 + 1);
    let read = decoder.read_to_end(&mut payload);
    match read {
        Ok(read) if read == length => Ok(payload),
        _ => Err(garbled("a frame cannot be decompressed")),
    }
}

/// Takes the frames of one request or answer from the bytes that come.
#[derive(Debug, Default)]
pub struct FrameReader {
    bytes: Vec<u8>,
    at: usize,
    place: u64,
    /// The encoded size of the frames taken, without heartbeats.
    taken_bytes: u64,
}

impl FrameReader {
    /// Takes more bytes.
    pub fn push(&mut self, bytes: &[u8]) {
        self.bytes.drain(..self.at);
        self.at = 0;
        self.bytes.extend_from_slice(bytes);
    }

    /// Whether some bytes wait that are no whole frame.
    pub fn is_within_a_frame(&self) -> bool {
        self.at < self.bytes.len()
    }

    /// The offset from which a broken response continues. Drops a partial frame head, which may belong to a heartbeat.
    pub(crate) fn resume(&mut self) -> u64 {
        if self.bytes.len() - self.at < HEAD {
            self.bytes.truncate(self.at);
        }
        self.taken_bytes + (self.bytes.len() - self.at) as u64
    }

    /// The most bytes that the next frame can have once it is decompressed; 0 if it is cut.
    pub fn next_size(&self) -> usize {
        let Some((head, rest)) = self.bytes[self.at..].split_first_chunk::<HEAD>() else {
            return 0;
        };
        let length = match head[0] & DEFLATED {
            0 => head[1..].first_chunk(),
            _ => rest.first_chunk(),
        };
        length.map_or(0, |length| u32::from_be_bytes(*length) as usize).min(MOST)
    }

    /// The next frame, if all of it is there.
    pub fn take(&mut self) -> Result<Option<Frame>> {
        let rest = &self.bytes[self.at..];
        let Some((head, rest)) = rest.split_first_chunk::<HEAD>() else { return Ok(None) };
        let (tag, length) = (head[0], u32::from_be_bytes(head[1..5].try_into().expect("4 bytes")));
        let kind = Kind::of(tag & !DEFLATED).ok_or_else(|| garbled("an unknown kind of frame"))?;
        let length = length as usize;
        if length > MOST {
            return Err(garbled("a frame is too large"));
        }
        let Some(sent) = rest.get(..length) else { return Ok(None) };
        let place = if kind == Kind::Waiting { 0 } else { self.place + 1 };
        let sum = u64::from_be_bytes(head[5..].try_into().expect("8 bytes"));
        if sum != checksum(tag, place, sent) {
            return Err(garbled("a checksum is wrong"));
        }
        let payload = if tag & DEFLATED == 0 { sent.to_vec() } else { unfolded(sent)? };
        self.at += HEAD + length;
        if kind != Kind::Waiting {
            self.taken_bytes += (HEAD + length) as u64;
        }
        self.place = self.place.max(place);
        Ok(Some(Frame { kind, payload }))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn frames(bytes: &[u8], piece: usize) -> Result<Vec<Frame>> {
        let mut reader = FrameReader::default();
        let mut frames = Vec::new();
        for piece in bytes.chunks(piece) {
            reader.push(piece);
            while let Some(frame) = reader.take()? {
                frames.push(frame);
            }
        }
        if reader.is_within_a_frame() { Err(garbled("cut")) } else { Ok(frames) }
    }

    proptest! {
        #[test]
        fn frames_come_back_and_no_changed_byte_goes_unseen(
            payloads in proptest::collection::vec((0u8..40, 0usize..600), 1..5),
            piece in 1usize..300, place in any::<proptest::sample::Index>(), bit in 0u8..8,
        ) {
            let (mut writer, mut bytes) = (FrameWriter::default(), Vec::new());
            let wanted: Vec<Frame> = payloads
                .iter()
                .map(|(byte, length)| Frame { kind: Kind::Rows, payload: vec![*byte; *length] })
                .collect();
            for frame in &wanted {
                writer.put(&mut bytes, frame.kind, &frame.payload).unwrap();
            }
            prop_assert_eq!(&frames(&bytes, piece).unwrap(), &wanted);
            let mut changed = bytes.clone();
            changed[place.index(bytes.len())] ^= 1 << bit;
            prop_assert!(frames(&changed, piece).is_err());
            prop_assert!(frames(&bytes[..place.index(bytes.len())], piece).ok() != Some(wanted));
        }
    }

    #[test]
    fn a_response_with_heartbeats_resumes_at_any_byte() {
        let (mut writer, mut stored, mut sent) = (FrameWriter::default(), Vec::new(), Vec::new());
        for payload in [b"one", b"two"] {
            writer.put(&mut sent, Kind::Waiting, b"").unwrap();
            let start = sent.len();
            writer.put(&mut sent, Kind::Rows, payload).unwrap();
            stored.extend_from_slice(&sent[start..]);
        }
        for cut in 0..=sent.len() {
            let mut reader = FrameReader::default();
            reader.push(&sent[..cut]);
            let mut taken = Vec::from_iter(std::iter::from_fn(|| reader.take().unwrap()));
            let offset = reader.resume() as usize;
            reader.push(&stored[offset..]);
            taken.extend(std::iter::from_fn(|| reader.take().unwrap()));
            taken.retain(|frame| frame.kind != Kind::Waiting);
            assert_eq!(taken, frames(&stored, 99).unwrap(), "cut at {cut}");
        }
    }

    #[test]
    fn frames_that_change_places_are_seen() {
        let (mut writer, mut one, mut two) = (FrameWriter::default(), Vec::new(), Vec::new());
        writer.put(&mut one, Kind::Rows, b"one").unwrap();
        writer.put(&mut two, Kind::Rows, b"two").unwrap();
        assert!(frames(&[&one[..], &two].concat(), 99).is_ok());
        assert!(frames(&[&two[..], &one].concat(), 99).is_err());
        assert!(frames(&[&one[..], &one].concat(), 99).is_err());
        let mut waiting = Vec::new();
        FrameWriter::default().put(&mut waiting, Kind::Waiting, b"").unwrap();
        assert_eq!(frames(&[&waiting[..], &one, &waiting, &two].concat(), 7).unwrap().len(), 4);
    }

    /// A few bytes that claim to be many take no memory.
    #[test]
    fn what_unfolds_to_too_much_is_refused() {
        let head = |length: u32| [&[Kind::Rows as u8][..], &length.to_be_bytes(), &[0; 8]].concat();
        assert!(frames(&head(MOST as u32 + 1), 99).is_err());
        let mut bomb = (MOST as u32 + 1).to_be_bytes().to_vec();
        bomb.extend([0; 40]);
        assert!(unfolded(&bomb).is_err());
        let zeros = folded(Kind::Rows, &[0; 100_000]).unwrap();
        assert!(zeros.len() < 1_000);
        let mut short = 50_000u32.to_be_bytes().to_vec();
        short.extend(&zeros[4..]);
        assert!(unfolded(&short).is_err(), "it holds more than it says");
    }
}
