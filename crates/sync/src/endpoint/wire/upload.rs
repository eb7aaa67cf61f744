//! Large rows that travel ahead of their batch.
//!
//! ```text
//! Json(Upload: row, offset) · RowPiece · …     ─▶  the bytes that the gateway has now, or null if it declines
//! Json(Apply) · … · UploadedRow · … · Keys         UploadedRow: hash (16) · length u64 · key
//! ```
//!
//! The gateway ignores bytes that it has already, or that follow a gap. So an upload is safe to repeat, and one without
//! pieces asks where to continue.

use serde::{Deserialize, Serialize};
use syncline_base::error::Result;

use super::super::{Key, canon};
use super::garbled;

/// The uploads that a gateway keeps for one site or token.
pub const MAX_ROWS_PER_OWNER: usize = 2;

/// Names a row by its contents. The hash is not cryptographic, because no owner can refer to another's uploads.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct RowId {
    hash: [u8; 16],
    pub bytes: u64,
}

impl RowId {
    pub fn of(row: &[u8]) -> RowId {
        RowId { hash: canon::hash(row).to_bytes(), bytes: row.len() as u64 }
    }
}

/// The payload of an `UploadedRow` frame.
pub(crate) fn encode_reference(key: &[u8], row: RowId) -> Vec<u8> {
    [&row.hash[..], &row.bytes.to_be_bytes(), key].concat()
}

pub fn decode_reference(payload: &[u8]) -> Result<(Key, RowId)> {
    let truncated = || garbled("the reference to an uploaded row is truncated");
    let (hash, rest) = payload.split_first_chunk().ok_or_else(truncated)?;
    let (bytes, key) = rest.split_first_chunk().ok_or_else(truncated)?;
    Ok((key.to_vec(), RowId { hash: *hash, bytes: u64::from_be_bytes(*bytes) }))
}
