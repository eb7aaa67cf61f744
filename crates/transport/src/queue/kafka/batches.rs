//! Reads record batches, with Kafka's four codecs.
//!
//! ```text
//! base offset i64 │ length i32 │ leader epoch i32 │ magic i8 │ CRC-32C u32 │ attributes i16 │ last offset delta i32 │
//! first time i64 │ last time i64 │ producer 14 bytes │ count i32 │ records, perhaps compressed
//! ```
//!
//! A batch that cannot be read, or marks a transaction, becomes one empty record. So a reader goes on behind it, and
//! finds a gap if it was one of ours.

use std::io::Read;

use rskafka::protocol::record::Record as KafkaRecord;
use rskafka::protocol::traits::ReadType;
use syncline_base::change::{Decoder, Timestamp};

use crate::queue::seam::{READ_BYTES, Record};

/// Our own batches have one record of at most 1 MB.
const LARGEST_INFLATED: usize = 8 << 20;
const CODEC: u16 = 0b111;
const LOG_APPEND_TIME: u16 = 1 << 3;
const CONTROL: u16 = 1 << 5;
/// Java's Snappy puts this, and two version numbers, before chunks with their lengths.
const XERIAL: &[u8] = b"\x82SNAPPY\0";

/// The records at or after `from`. It stops at a batch that is cut off, or after about [`READ_BYTES`].
pub(super) fn records_of(topic: &str, batches: &[u8], from: u64) -> Vec<Record> {
    let mut rest = Decoder(batches);
    let mut records = Vec::new();
    let mut bytes = 0;
    while bytes < READ_BYTES
        && let Some((base_offset, batch)) = next_batch(&mut rest)
    {
        let read = read_batch(base_offset, batch).unwrap_or_else(|why| {
            tracing::warn!(topic, offset = base_offset, "skipping a batch of the topic: {why}");
            // Its length in offsets cannot be trusted, so the next read may meet it again.
            vec![empty(base_offset.max(from))]
        });
        for record in read.into_iter().filter(|record| record.offset >= from) {
            bytes += size_of::<Record>() + record.bytes.len();
            records.push(record);
        }
    }
    records
}

fn empty(offset: u64) -> Record {
    Record { offset, at: None, bytes: Default::default() }
}

fn next_batch<'a>(rest: &mut Decoder<'a>) -> Option<(u64, &'a [u8])> {
    let base_offset = rest.u64().ok()?;
    Some((base_offset, with_length(rest)?))
}

fn with_length<'a>(rest: &mut Decoder<'a>) -> Option<&'a [u8]> {
    let length = rest.u32().ok()?;
    let (taken, behind) = rest.0.split_at_checked(length as usize)?;
    rest.0 = behind;
    Some(taken)
}

fn read_batch(base_offset: u64, batch: &[u8]) -> Result<Vec<Record>, String> {
    let Some((header, body)) = batch.split_first_chunk::<49>().filter(|(it, _)| it[4] == 2) else {
        return Err("it has a format from before Kafka 0.11".into());
    };
    let number = |at: usize, length: usize| {
        header[at..at + length].iter().fold(0, |sum, byte| sum << 8 | u64::from(*byte))
    };
    if u64::from(crc32c::crc32c(&batch[9..])) != number(5, 4) {
        return Err("its checksum does not match".into());
    }
    let attributes = number(9, 2) as u16;
    let last_offset = base_offset.saturating_add(number(11, 4));
    let last_time = Timestamp(number(23, 8).saturating_mul(1000));
    let at = (attributes & LOG_APPEND_TIME != 0).then_some(last_time);

    let mut records = Vec::new();
    if attributes & CONTROL == 0 {
        let plain = inflate(attributes & CODEC, body)?;
        let mut rest = &plain[..];
        while !rest.is_empty() {
            let record = KafkaRecord::read(&mut rest).map_err(|error| error.to_string())?;
            let offset = base_offset.saturating_add_signed(record.offset_delta.into());
            let bytes = record.value.unwrap_or_default().into();
            records.push(Record { offset: offset.min(last_offset), at, bytes });
        }
    }
    // Compaction may have removed its last records.
    if records.last().is_none_or(|record| record.offset < last_offset) {
        records.push(empty(last_offset));
    }
    Ok(records)
}

fn inflate(codec: u16, body: &[u8]) -> Result<Vec<u8>, String> {
    let decoder: Box<dyn Read> = match codec {
        0 => return Ok(body.to_vec()),
        1 => Box::new(flate2::read::MultiGzDecoder::new(body)),
        2 => return inflate_snappy(body),
        3 => Box::new(lz4_flex::frame::FrameDecoder::new(body)),
        4 => Box::new(zstd::Decoder::with_buffer(body).map_err(|error| error.to_string())?),
        _ => return Err(format!("its codec {codec} is unknown")),
    };
    let mut plain = Vec::new();
    let read = decoder.take(LARGEST_INFLATED as u64 + 1).read_to_end(&mut plain);
    ensure_fits(read.map_err(|error| error.to_string())?)?;
    Ok(plain)
}

fn inflate_snappy(body: &[u8]) -> Result<Vec<u8>, String> {
    let mut chunks = vec![body];
    if let Some(framed) = body.strip_prefix(XERIAL) {
        let mut rest = Decoder(framed.get(8..).unwrap_or_default());
        chunks = std::iter::from_fn(|| with_length(&mut rest)).collect();
    }
    let mut plain = Vec::new();
    for chunk in chunks {
        let length = snap::raw::decompress_len(chunk).map_err(|error| error.to_string())?;
        ensure_fits(plain.len() + length)?;
        let inflated = snap::raw::Decoder::new().decompress_vec(chunk);
        plain.extend(inflated.map_err(|error| error.to_string())?);
    }
    Ok(plain)
}

fn ensure_fits(length: usize) -> Result<(), String> {
    if length > LARGEST_INFLATED {
        return Err("it inflates to more than 8 MiB".into());
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use rskafka::protocol::traits::WriteType;

    use super::*;
    use crate::queue::kafka::partition::batch_of;

    /// A batch of one record, in which `change` has replaced the attributes and the records.
    fn batch(offset: u64, value: &[u8], change: fn(&[u8]) -> (u16, Vec<u8>)) -> Vec<u8> {
        let mut batch = Vec::new();
        batch_of(value.to_vec().into()).write(&mut batch).unwrap();
        let (attributes, body) = change(&batch.split_off(61));
        batch.extend(body);
        let length = batch.len() as u32 - 12;
        batch[..8].copy_from_slice(&offset.to_be_bytes());
        batch[8..12].copy_from_slice(&length.to_be_bytes());
        batch[21..23].copy_from_slice(&attributes.to_be_bytes());
        let checksum = crc32c::crc32c(&batch[21..]);
        batch[17..21].copy_from_slice(&checksum.to_be_bytes());
        batch
    }

    fn plain(body: &[u8]) -> (u16, Vec<u8>) {
        (0, body.to_vec())
    }

    fn in_zstd(body: &[u8]) -> (u16, Vec<u8>) {
        (4, zstd::bulk::compress(body, 1).unwrap())
    }

    fn in_snappy(body: &[u8]) -> (u16, Vec<u8>) {
        (2, snap::raw::Encoder::new().compress_vec(body).unwrap())
    }

    #[test]
    fn what_cannot_be_read_leaves_an_empty_record() {
        let huge = vec![0; LARGEST_INFLATED];
        let mut damaged = batch(6, b"x", plain);
        *damaged.last_mut().unwrap() ^= 1;
        let batches = [
            batch(0, b"before", plain),
            batch(1, b"a", in_zstd),
            batch(2, b"x", |body| (CONTROL, body.to_vec())),
            batch(3, b"x", |body| (7, body.to_vec())),
            batch(4, &huge, in_zstd),
            batch(5, &huge, in_snappy),
            damaged,
            batch(7, b"b", in_snappy),
            batch(8, b"cut off", plain)[..65].to_vec(),
        ];
        let records = records_of("t", &batches.concat(), 1);
        assert!(records.iter().map(|record| record.offset).eq(1..=7));
        let values: Vec<_> = records.iter().map(|record| &record.bytes[..]).collect();
        assert_eq!(values, [&b"a"[..], b"", b"", b"", b"", b"", b"b"]);
    }

    #[test]
    fn no_damage_panics_or_yields_another_value() {
        for change in [plain, in_zstd, in_snappy] {
            let whole = batch(3, b"value", change);
            for (at, bit) in (0..whole.len()).flat_map(|at| [(at, 1), (at, 128)]) {
                let mut damaged = whole.clone();
                damaged[at] ^= bit;
                for record in records_of("t", &damaged, 0) {
                    assert!(record.bytes.is_empty() || record.bytes == "value");
                }
                // The codecs meet damage only if the checksum was computed after it.
                (0..8).for_each(|codec| drop(inflate(codec, &damaged[61..])));
            }
        }
    }
}
