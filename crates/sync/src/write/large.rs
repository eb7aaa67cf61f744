//! Sends a large row to a gateway in pieces, so that the other rows need not wait for it.
//!
//! A row that does not arrive within a few seconds is held. Each round then ends with a turn in which more of the row is
//! sent, and an ordinary batch writes the row once the gateway has all of it. So the row is always A's current one, and
//! passes the guard like any other.
//!
//! Left out: direct connections, whose drivers send a row in one piece.

use std::time::{Duration, Instant};

use syncline_base::codes;
use syncline_base::error::{Error, Kind, Result};

use super::apply::TableWriter;
use crate::display::show_key;

const LARGE_ROW_BYTES: usize = 1 << 20;
/// A row gets this long at its place in the table's order. It is also the interval of a single run's progress reports.
const FIRST_TURN: Duration = Duration::from_secs(3);
/// With more rows waiting, the line is busy with large rows anyway, and each is sent at its place.
const MAX_IN_TRANSIT: usize = 1_000;

pub(crate) fn is_large(row: &[u8]) -> bool {
    row.len() >= LARGE_ROW_BYTES
}

fn in_transit(sent: u64, row: &[u8]) -> Error {
    let megabytes = |bytes: u64| bytes as f64 / 1e6;
    let what = format!(
        "{:.1} of its {:.1} MB have been sent",
        megabytes(sent),
        megabytes(row.len() as u64)
    );
    Error::new(Kind::Behind, codes::ROW_IN_TRANSIT, what)
}

impl TableWriter<'_, '_> {
    /// Writes or holds a large row. Returns false if the row is to be put like any other.
    pub(super) fn put_large(&mut self, key: &[u8], row: &[u8]) -> Result<bool> {
        let waiting = self.writing.memory.rows_in_transit;
        if !is_large(row) || self.b.sends_every_row() || waiting >= MAX_IN_TRANSIT {
            return Ok(false);
        }
        self.flush()?;
        let sent =
            if waiting > 0 { Some(0) } else { self.b.upload(row, Instant::now() + FIRST_TURN)? };
        let Some(sent) = sent else { return Ok(false) };
        if sent < row.len() as u64 {
            self.writing.memory.rows_in_transit += 1;
            self.hold(key.to_vec(), Some(row), &in_transit(sent, row))?;
        } else {
            self.put_whole(key, row)?;
            self.flush()?;
        }
        Ok(true)
    }

    /// Goes on with a held row until the turn ends, if it has an end. Returns whether the row can be put now.
    pub(super) fn continue_upload(
        &mut self,
        key: &[u8],
        row: &[u8],
        turn_ends: Option<Instant>,
    ) -> Result<bool> {
        while is_large(row) {
            self.writing.check_stop()?;
            let until = Instant::now() + FIRST_TURN;
            let sent = self.b.upload(row, turn_ends.map_or(until, |end| end.min(until)))?;
            let Some(sent) = sent.filter(|sent| *sent < row.len() as u64) else { break };
            let progress = in_transit(sent, row);
            if turn_ends.is_some_and(|end| Instant::now() >= end) {
                self.hold(key.to_vec(), Some(row), &progress)?;
                return Ok(false);
            }
            let what =
                format!("{}, key {}: {}", self.pair.name(), show_key(key), progress.message());
            (self.writing.on_wait)(self.b, &Error::new(progress.kind(), progress.code(), what));
        }
        Ok(true)
    }
}
