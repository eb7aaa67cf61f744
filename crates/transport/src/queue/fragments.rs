//! Splits a message into records that a broker takes, and joins them again.
//!
//! ```text
//! record    "SQ" │ format u8 │ message id u64 │ index u32 │ count u32 │ bytes
//! ```
//!
//! The id is random, so the records of several publishers may interleave, and no two publications are equal. The records
//! of one message may differ in size, so only the count of the last one is exact: it is that record's index plus one.
//!
//! A publisher sends a message's records in order, and may repeat one or stop halfway. So a reader takes only the record
//! that a message needs next, and gives up on messages that stay unfinished. It returns a whole message, or nothing.

use bytes::Bytes;
use syncline_base::change::Decoder;

use super::seam::Record;

const MAGIC: &[u8] = b"SQ\x01";
const HEADER_BYTES: usize = MAGIC.len() + 8 + 4 + 4;
/// A record carries at least this much, however small the broker's limit is.
const MIN_CHUNK_BYTES: usize = 64;
/// A message is given up when so many records of others have followed its last one, …
const ABANDONED_AFTER: u32 = 10_000;
/// … or when it is the oldest, and the unfinished ones exceed these limits.
const MAX_UNFINISHED: usize = 128;
const MAX_UNFINISHED_BYTES: usize = 1 << 30;

pub(super) fn is_fragment(record: &Record) -> bool {
    record.bytes.starts_with(MAGIC)
}

/// How far a message has been split.
#[derive(Clone, Copy)]
pub(super) struct Splitter {
    id: u64,
    next_index: u32,
    taken: usize,
}

impl Splitter {
    pub fn new(id: u64) -> Splitter {
        Splitter { id, next_index: 0, taken: 0 }
    }

    pub fn has_begun(&self) -> bool {
        self.next_index > 0
    }

    /// The next record, of at most `largest` bytes. Every call must name the same message.
    pub fn next_record(&mut self, message: &[u8], largest: usize) -> Option<Bytes> {
        let chunk_bytes = largest.saturating_sub(HEADER_BYTES).max(MIN_CHUNK_BYTES);
        let mut chunks = message[self.taken..].chunks(chunk_bytes);
        let index = self.next_index;
        // As if all further records had this size.
        let count = index + chunks.len() as u32;
        let chunk = chunks.next()?;
        self.taken += chunk.len();
        self.next_index += 1;
        debug_assert_eq!(
            count == self.next_index,
            self.taken == message.len(),
            "the count marks the last record, and no other"
        );

        let mut record = Vec::with_capacity(HEADER_BYTES + chunk.len());
        record.extend_from_slice(MAGIC);
        record.extend_from_slice(&self.id.to_be_bytes());
        record.extend_from_slice(&index.to_be_bytes());
        record.extend_from_slice(&count.to_be_bytes());
        record.extend_from_slice(chunk);
        Some(record.into())
    }
}

/// A record, decoded.
struct Fragment<'a> {
    id: u64,
    index: u32,
    count: u32,
    chunk: &'a [u8],
}

impl Fragment<'_> {
    /// None for a record of another program or format.
    fn decode(record: &[u8]) -> Option<Fragment<'_>> {
        let mut decoder = Decoder(record.strip_prefix(MAGIC)?);
        let id = decoder.u64().ok()?;
        let index = decoder.u32().ok()?;
        let count = decoder.u32().ok()?;
        Some(Fragment { id, index, count, chunk: decoder.0 })
    }
}

struct Unfinished {
    id: u64,
    first_offset: u64,
    next_index: u32,
    /// How many records have come since its last one.
    idle: u32,
    /// The chunks before `next_index`.
    bytes: Vec<u8>,
}

#[derive(Default)]
pub(super) struct Assembler {
    /// Oldest first. No two have the same id.
    unfinished: Vec<Unfinished>,
}

impl Assembler {
    /// Returns the message that `record` completes. Ignores repeated, foreign and orphaned records.
    pub fn push(&mut self, record: &Record) -> Option<Bytes> {
        self.evict();
        let fragment = Fragment::decode(&record.bytes)?;
        // Most messages are one record, and need no copy.
        if fragment.count == 1 {
            return Some(record.bytes.slice(HEADER_BYTES..));
        }

        let place = match self.unfinished.iter().position(|message| message.id == fragment.id) {
            Some(place) => place,
            None if fragment.index == 0 => self.begin(fragment.id, record.offset),
            // Its beginning has expired or was given up, or the message is complete already.
            None => return None,
        };
        let message = &mut self.unfinished[place];
        // The record is repeated, or the one before it was lost.
        if fragment.index != message.next_index {
            return None;
        }
        message.bytes.extend_from_slice(fragment.chunk);
        message.next_index += 1;
        message.idle = 0;

        if message.next_index != fragment.count {
            return None;
        }
        Some(self.unfinished.remove(place).bytes.into())
    }

    /// Returns the new message's place.
    fn begin(&mut self, id: u64, first_offset: u64) -> usize {
        debug_assert!(self.unfinished.iter().all(|message| message.id != id));
        let message = Unfinished { id, first_offset, next_index: 0, idle: 0, bytes: Vec::new() };
        self.unfinished.push(message);
        self.unfinished.len() - 1
    }

    /// Where the oldest unfinished message began.
    pub fn first_offset(&self) -> Option<u64> {
        self.unfinished.first().map(|message| message.first_offset)
    }

    /// A publisher that stopped halfway must not hold memory, or keep the bookmark back, for ever.
    fn evict(&mut self) {
        for message in &mut self.unfinished {
            message.idle += 1;
        }
        self.unfinished.retain(|message| message.idle <= ABANDONED_AFTER);
        while self.unfinished.len() > MAX_UNFINISHED || self.bytes() > MAX_UNFINISHED_BYTES {
            self.unfinished.remove(0);
        }
    }

    fn bytes(&self) -> usize {
        self.unfinished.iter().map(|message| message.bytes.len()).sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn split(id: u64, message: &[u8], sizes: &[usize]) -> Vec<Bytes> {
        let mut splitter = Splitter::new(id);
        sizes.iter().cycle().map_while(|size| splitter.next_record(message, *size)).collect()
    }

    #[test]
    fn records_of_changing_sizes_give_the_message() {
        let message: Vec<u8> = (0..5000u32).map(|n| n as u8).collect();
        for sizes in [[100, 3000, 90], [4000, 100, 100], [100, 9000, 100]] {
            let mut assembler = Assembler::default();
            let push = |bytes| assembler.push(&Record { offset: 7, at: None, bytes });
            let joined: Vec<_> = split(1, &message, &sizes).into_iter().filter_map(push).collect();
            assert_eq!(joined, std::slice::from_ref(&message));
        }
    }

    #[test]
    fn interleaved_and_repeated_records_give_each_whole_message_once() {
        let [one, two, cut] = [1, 2, 3].map(|id| split(id, &[id as u8; 1000], &[100]));
        let noise = Bytes::from("SQ\x01x");
        let mut assembler = Assembler::default();
        let records =
            (0..one.len()).flat_map(|i| [&one[i], &cut[i & !1], &two[i], &one[i], &noise]);
        let mut push =
            |bytes: &Bytes| assembler.push(&Record { offset: 7, at: None, bytes: bytes.clone() });
        assert_eq!(
            records.filter_map(&mut push).collect::<Vec<_>>(),
            [vec![1; 1000], vec![2; 1000]]
        );
        for _ in 0..ABANDONED_AFTER {
            assert_eq!(push(&noise), None);
        }
        assert_eq!(assembler.first_offset(), None);
    }
}
