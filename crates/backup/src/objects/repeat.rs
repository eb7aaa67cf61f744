//! Repeats a request that gets no answer, as after a lost connection.
//!
//! The first attempt goes on meanwhile, so a store that is merely slow loses nothing. Every request of a backup may arrive
//! twice.

use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;

const FIRST_WAIT: Duration = Duration::from_secs(3);
/// An upload gets the time that it needs at this rate, so that repeats do not crowd a slow link.
const SLOW_BYTES_PER_SECOND: u64 = 16 << 10;
const MAX_ATTEMPTS: usize = 5;

/// Returns the first answer. `bytes` is the size of the request's body.
pub(super) async fn until_answered<T>(bytes: usize, request: impl AsyncFn() -> T) -> T {
    let mut wait = FIRST_WAIT + Duration::from_secs(bytes as u64 / SLOW_BYTES_PER_SECOND);
    let mut attempts = FuturesUnordered::new();
    loop {
        if attempts.len() < MAX_ATTEMPTS {
            attempts.push(request());
        }
        if let Ok(answer) = tokio::time::timeout(wait, attempts.next()).await {
            return answer.expect("an attempt is under way");
        }
        wait = wait.saturating_mul(2);
    }
}
