//! Uploads a large row in pieces, so that other requests can use the link in between.
//!
//! A piece is sized in bytes after compression, because a row may begin with text and go on with a photo.

use std::time::{Duration, Instant};

use syncline_base::codes;
use syncline_base::error::{Kind, Result};
use syncline_base::net::stop;

use super::failure::{missing, parsed};
use super::session::RemoteSession;
use crate::endpoint::Batch;
use crate::endpoint::wire::upload::{MAX_ROWS_PER_OWNER, RowId, encode_reference};
use crate::endpoint::wire::{self, Call, FrameWriter, Kind as FrameKind};

/// How long a piece may go on after the caller's deadline.
const OVERRUN: Duration = Duration::from_millis(800);
/// Longer pieces would save few round trips, and overrun further if the link slows down.
const MAX_PIECE_TIME: Duration = Duration::from_secs(3);
/// Assumed until a piece has been timed: half of 256 kbit/s.
const INITIAL_BYTES_PER_SECOND: f64 = 16_000.0;
/// Buffers along the way can make one piece look faster than the link is.
const MAX_GROWTH: f64 = 8.0;
const MIN_FRAME_BYTES: usize = 1 << 10;
const MAX_FRAME_BYTES: usize = 256 << 10;
/// Before compression.
const MAX_PIECE_BYTES: usize = 4 << 20;
/// The first request may only find out where to continue, and so may one more if the gateway has lost the row.
const MAX_REQUESTS_WITHOUT_PROGRESS: u32 = 3;

pub(super) struct Uploader {
    /// The latest rows, oldest first, and how many bytes of each the gateway has confirmed.
    confirmed: Vec<(RowId, u64)>,
    /// Includes the round trip of each piece.
    bytes_per_second: f64,
}

impl Default for Uploader {
    fn default() -> Uploader {
        Uploader { confirmed: Vec::new(), bytes_per_second: INITIAL_BYTES_PER_SECOND }
    }
}

impl Uploader {
    /// See [`crate::endpoint::Endpoint::upload`].
    pub fn upload(
        &mut self,
        session: &mut RemoteSession,
        row: &[u8],
        until: Instant,
    ) -> Result<Option<u64>> {
        let id = RowId::of(row);
        let mut without_progress = 0;
        loop {
            let known = self.confirmed.iter().find(|(other, _)| *other == id);
            let (offset, rest) = match known {
                Some(&(_, offset)) => (offset, &row[offset as usize..]),
                // An earlier process may have sent a part, so the first request only asks.
                None => (0, &row[..0]),
            };
            let received = self.send_piece(session, id, offset, rest, until)?;
            self.confirmed.retain(|(other, _)| *other != id);
            let Some(received) = received else { return Ok(None) };
            if self.confirmed.len() == MAX_ROWS_PER_OWNER {
                self.confirmed.remove(0);
            }
            self.confirmed.push((id, received));

            let has_progressed = !rest.is_empty() && received > offset;
            without_progress = if has_progressed { 0 } else { without_progress + 1 };
            if received == id.bytes
                || (has_progressed && Instant::now() >= until)
                || without_progress == MAX_REQUESTS_WITHOUT_PROGRESS
                || stop::is_requested()
            {
                return Ok(Some(received));
            }
        }
    }

    /// Sends as much of `rest` as there is time for. Returns the gateway's answer.
    fn send_piece(
        &mut self,
        session: &mut RemoteSession,
        row: RowId,
        offset: u64,
        rest: &[u8],
        until: Instant,
    ) -> Result<Option<u64>> {
        let time = (until.saturating_duration_since(Instant::now()) + OVERRUN).min(MAX_PIECE_TIME);
        let limit = session.rate_limit().map_or(f64::INFINITY, |limit| limit as f64);
        let budget = (self.bytes_per_second.min(limit) * time.as_secs_f64()) as usize;
        let call = Call::Upload { row, offset };
        let body = encode_piece(&call, rest, budget)?;
        let sent = body.len();

        let began = Instant::now();
        let mut answer = None;
        session.send(&call, body.into(), &mut |frame| {
            answer = Some(parsed::<Option<u64>>(&frame)?);
            Ok(())
        })?;
        let took = began.elapsed();
        // A short request that was in time says more about latency than about bandwidth.
        if !rest.is_empty() && (sent >= budget / 2 || took > time) {
            let measured = sent as f64 / took.as_secs_f64();
            self.bytes_per_second = measured.min(self.bytes_per_second * MAX_GROWTH);
        }
        let is_possible = |received: &Option<u64>| received.is_none_or(|bytes| bytes <= row.bytes);
        answer.filter(is_possible).ok_or_else(|| missing("the number of bytes uploaded"))
    }

    /// The rows of a batch in their order, and then the keys to delete. Adds the uploads that it refers to to `used`.
    pub fn batch_frames(
        &self,
        batch: &Batch<'_>,
        used: &mut Vec<RowId>,
    ) -> Vec<(FrameKind, Vec<u8>)> {
        let mut frames = Vec::new();
        let mut from = 0;
        for (at, (key, row)) in batch.puts.iter().enumerate() {
            let Some(id) = self.completed(row) else { continue };
            frames.extend(wire::encode_puts(batch.plan, &batch.puts[from..at]));
            frames.push((FrameKind::UploadedRow, encode_reference(key, id)));
            used.push(id);
            from = at + 1;
        }
        frames.extend(wire::encode_puts(batch.plan, &batch.puts[from..]));
        frames.push((FrameKind::Keys, wire::encode_keys(batch.deletes)));
        frames
    }

    fn completed(&self, row: &[u8]) -> Option<RowId> {
        let length = row.len() as u64;
        let mut complete = self.confirmed.iter().filter(|(id, received)| id.bytes == *received);
        complete.find(|(id, _)| id.bytes == length && *id == RowId::of(row)).map(|(id, _)| *id)
    }

    /// Forgets the uploads that the gateway no longer has after a write: it has written them, or had lost them.
    pub fn record_write<T>(&mut self, used: &[RowId], result: &Result<T>) {
        let are_gone = match result {
            Ok(_) => true,
            Err(error) => error.kind() == Kind::Retry && error.code() == codes::GATEWAY_LOST,
        };
        if are_gone {
            self.confirmed.retain(|(id, _)| !used.contains(id));
        }
    }
}

/// The request for the start of `rest`, of about `budget` bytes.
fn encode_piece(call: &Call, rest: &[u8], budget: usize) -> Result<Vec<u8>> {
    let (mut writer, mut body) = (FrameWriter::default(), Vec::new());
    writer.put_json(&mut body, call)?;
    let mut rest = &rest[..rest.len().min(MAX_PIECE_BYTES)];
    while !rest.is_empty() {
        let room = budget.saturating_sub(body.len()).clamp(MIN_FRAME_BYTES, MAX_FRAME_BYTES);
        let (frame, later) = rest.split_at(room.min(rest.len()));
        writer.put(&mut body, FrameKind::RowPiece, frame)?;
        rest = later;
        if body.len() >= budget {
            break;
        }
    }
    Ok(body)
}
