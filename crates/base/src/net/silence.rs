//! Tells a server that has fallen silent from one that is working on a long statement.
//!
//! TCP keepalive cannot, because a proxy or a frozen server's kernel still answers its probes. So when a connection has
//! been quiet for a while, a second connection asks the server what it is doing.

use std::pin::Pin;
use std::time::{Duration, Instant};

use super::wait::wait;

/// How often the server is asked before it counts as silent.
const PROBES: u32 = 3;
/// How long a server may give no sign of working on our request.
pub const MAX_SILENCE: Duration = Duration::from_secs(15);
/// The answer may have arrived while the server was asked.
const LAST_CHANCE: Duration = Duration::from_millis(200);

/// Waits at most `limit` for `request`, and returns how long it has waited if it gives up. `shows_life` tells whether
/// bytes have moved since its last call, or else asks the server.
pub fn wait_unless_silent<F: Future>(
    limit: Duration,
    patience: Duration,
    mut request: Pin<&mut F>,
    mut shows_life: impl FnMut() -> bool,
) -> Result<F::Output, Duration> {
    let began = Instant::now();
    let mut alive_at = began;
    loop {
        let step = limit.saturating_sub(began.elapsed()).min(patience / PROBES);
        if let Some(answer) = wait(step, request.as_mut()) {
            return Ok(answer);
        }
        if began.elapsed() >= limit {
            return Err(limit);
        }
        if shows_life() {
            alive_at = Instant::now();
        } else if alive_at.elapsed() >= patience {
            let waited = Duration::from_secs(began.elapsed().as_secs());
            return wait(LAST_CHANCE, request).ok_or(waited);
        }
    }
}
