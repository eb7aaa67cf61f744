//! A batch as the outbox and the stream hold it: postcard, and from 1 KiB on within a zstd frame.
//!
//! The outbox is a logged table, so each of its bytes is written three times: in its row, and in the commits that insert
//! and delete that row. Compressing costs less. A plain batch cannot look like a frame, whose second byte begins no UTF-8.

use std::cell::RefCell;

use serde::{Deserialize, Serialize};
use syncline_base::error::Result;
use zstd::bulk::Compressor;

use super::message::{Evidence, Sight, WriterBatch};
use super::state::{broken, decode_with_annexes, encode, if_stored};

const COMPRESS_FROM: usize = 1024;
const LARGEST_BATCH: usize = 1 << 30;

/// Follows a batch to which the current rules apply.
#[derive(Serialize, Deserialize)]
struct Annex {
    sight: Sight,
    /// For each table.
    together: Vec<Vec<Vec<String>>>,
    /// For the transactions that have any, with their places.
    evidence: Vec<(usize, Evidence)>,
}

/// Follows the [`Annex`], if one of them is set.
#[derive(Default, Serialize, Deserialize)]
struct Flags {
    has_revised_rules: bool,
    /// Release 0.4.0 neither writes nor reads it.
    #[serde(deserialize_with = "if_stored")]
    is_repeat: bool,
}

fn encode_batch(batch: &WriterBatch) -> Vec<u8> {
    let Some(sight) = batch.sight.clone() else { return encode(batch) };
    let together = batch.tables.iter().map(|table| table.together.clone()).collect();
    let all = batch.transactions.iter().map(|it| it.evidence.clone()).enumerate();
    let evidence = all.filter(|(_, it)| *it != Evidence::default()).collect();
    let mut plain = encode(&(batch, Some(Annex { sight, together, evidence })));
    let WriterBatch { has_revised_rules, is_repeat, .. } = *batch;
    if has_revised_rules || is_repeat {
        plain.extend(encode(&Flags { has_revised_rules, is_repeat }));
    }
    plain
}

fn decode_batch(plain: &[u8]) -> Result<WriterBatch> {
    let (mut batch, annex, flags): (WriterBatch, Option<Annex>, Flags) =
        decode_with_annexes(plain)?;
    batch.has_revised_rules = flags.has_revised_rules;
    batch.is_repeat = flags.is_repeat;
    let Some(annex) = annex else { return Ok(batch) };
    batch.sight = Some(annex.sight);
    for (table, together) in batch.tables.iter_mut().zip(annex.together) {
        table.together = together;
    }
    for (place, evidence) in annex.evidence {
        let transaction = batch.transactions.get_mut(place);
        transaction.ok_or_else(|| broken("a batch is malformed"))?.evidence = evidence;
    }
    Ok(batch)
}

pub(crate) fn pack(batch: &WriterBatch) -> Vec<u8> {
    let plain = encode_batch(batch);
    (plain.len() >= COMPRESS_FROM).then(|| compress(&plain)).flatten().unwrap_or(plain)
}

fn compress(plain: &[u8]) -> Option<Vec<u8>> {
    thread_local! {
        /// Each thread keeps its compressor: creating one takes about as long as compressing a batch.
        static COMPRESSOR: RefCell<Option<Compressor<'static>>> = RefCell::new(Compressor::new(1).ok());
    }
    COMPRESSOR.with_borrow_mut(|compressor| compressor.as_mut()?.compress(plain).ok())
}

/// The length that a frame declares, if it is one.
fn declared_size(packed: &[u8]) -> Option<usize> {
    zstd::zstd_safe::get_frame_content_size(packed).ok().flatten()?.try_into().ok()
}

/// The bytes of the batch without compression. All limits count these.
pub fn plain_size(packed: &[u8]) -> usize {
    declared_size(packed).map_or(packed.len(), |size| size.min(LARGEST_BATCH))
}

pub fn unpack(packed: &[u8]) -> Result<WriterBatch> {
    if declared_size(packed).is_none() {
        return decode_batch(packed);
    }
    decode_batch(&zstd::bulk::decompress(packed, plain_size(packed)).map_err(broken)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_batch_that_release_0_4_stored_lacks_the_last_flag() {
        let sight = Some(Sight::default());
        let first = WriterBatch { sight, has_revised_rules: true, ..WriterBatch::default() };
        let repeat = WriterBatch { is_repeat: true, ..first.clone() };
        assert_eq!(unpack(&pack(&repeat)).unwrap(), repeat);

        let released: (WriterBatch, Option<Annex>, bool) =
            decode_with_annexes(&pack(&repeat)).unwrap();
        assert_eq!(unpack(&encode(&released)).unwrap(), first);
    }

    /// A name of 40 bytes gives a plain batch the first byte of a frame.
    #[test]
    fn a_batch_of_any_size_comes_back_and_a_cut_one_does_not() {
        for length in [0, 40, 1000, 100_000] {
            let batch = WriterBatch { writer: "w".repeat(length), ..WriterBatch::default() };
            let packed = pack(&batch);
            assert!(packed.len() < COMPRESS_FROM);
            assert_eq!(
                (plain_size(&packed), unpack(&packed).unwrap()),
                (encode(&batch).len(), batch)
            );
            assert!((0..packed.len()).all(|cut| unpack(&packed[..cut]).is_err()));
        }
    }
}
