//! `--limit-rate`. Endpoints limit their own connections. If neither endpoint has one, the written rows are paced instead.

use syncline_base::net::rate::RateLimit;

use crate::sides::Sides;

/// The most bytes in a batch.
pub(crate) const MOST_BYTES: usize = 8 << 20;

/// A gateway's batch is paced on the socket, so it can be longer.
const GATEWAY_BATCH_SECONDS: u64 = 20;

pub(crate) struct Rate {
    rows: RateLimit,
    /// The most bytes in a batch. A driver sends each statement at full speed, so a batch is one second's worth.
    pub batch_bytes: usize,
}

impl Rate {
    /// Paces the written rows.
    pub fn new(limit: Option<u64>) -> Rate {
        let rows = RateLimit::default();
        rows.set(limit);
        Rate { rows, batch_bytes: batch_bytes(limit, 1) }
    }

    /// Passes the limit to both endpoints.
    pub fn apply_to(sides: &mut Sides<'_>, limit: Option<u64>) -> Rate {
        let a_is_limited = sides.a.limit_rate(limit);
        let b_is_limited = sides.b.limit_rate(limit);
        if !a_is_limited && !b_is_limited {
            return Rate::new(limit);
        }
        let seconds = if sides.b.sends_every_row() { 1 } else { GATEWAY_BATCH_SECONDS };
        Rate { rows: RateLimit::default(), batch_bytes: batch_bytes(limit, seconds) }
    }

    pub fn sent(&self, bytes: usize) {
        self.rows.pace(bytes);
    }
}

fn batch_bytes(limit: Option<u64>, seconds: u64) -> usize {
    let limit = limit.filter(|limit| *limit > 0).unwrap_or(u64::MAX);
    limit.saturating_mul(seconds).min(MOST_BYTES as u64) as usize
}
