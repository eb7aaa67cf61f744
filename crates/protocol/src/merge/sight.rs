//! Finds out how much of *this* stream the writer of a batch had seen.
//!
//! A count alone does not say it: the queue may have lost its tail since, and other transactions may have those numbers
//! now. So a batch also carries a digest, and each writer keeps the digest of every place above the horizon.

use syncline_base::change::Value;
use syncline_base::error::Result;

use super::marks::{Mark, MarkKind, Viewpoint};
use super::message::{TransactionId, WriterBatch};
use super::progress::Progress;
use super::stamps::{RowKey, RowStamps, Stamps, row_key};
use super::state::ORIGINS;
use super::tables::Tables;

/// No row of a user's table has this key.
fn place_key(count: u64) -> RowKey {
    row_key(ORIGINS, &[Value::Integer(count as i64)])
}

/// To be called before the stream goes on with the transaction `next`.
pub(super) fn remember_place(stamps: &mut Stamps, progress: &Progress, next: TransactionId) {
    let summary = progress.summary;
    let mark =
        Mark { kind: MarkKind::Digest(summary.digest as u64), place: summary.count + 1, by: next };
    stamps.set(place_key(summary.count), RowStamps { marks: vec![mark], ..RowStamps::default() });
}

/// None if the rules of 0.2.0 apply to the batch.
pub(super) fn viewpoint<'a>(
    tables: &mut dyn Tables,
    stamps: &Stamps,
    progress: &Progress,
    batch: &'a WriterBatch,
) -> Result<Option<Viewpoint<'a>>> {
    let Some(sight) = &batch.sight else { return Ok(None) };
    let horizon = progress.horizons().place;
    if batch.seen < horizon {
        return Ok(Some(Viewpoint { sight, seen: batch.seen, is_late: true, horizon }));
    }
    let is_this_stream = if batch.seen == progress.summary.count {
        sight.digest == progress.summary.digest as u64
    } else if batch.seen < progress.marks_since {
        // This writer merged that place with release 0.2.0. The others will most likely find the digest right.
        true
    } else {
        let marks = stamps.get(tables, &place_key(batch.seen))?.marks;
        marks.iter().any(|mark| mark.kind == MarkKind::Digest(sight.digest))
    };
    let seen = if is_this_stream { batch.seen } else { 0 };
    Ok(Some(Viewpoint { sight, seen, is_late: !is_this_stream, horizon }))
}
