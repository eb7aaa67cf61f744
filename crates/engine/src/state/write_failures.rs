//! Since when every attempt to write has failed, for causes that give the database no state of its own.
//!
//! A load balancer sends no more writes to such a node, so the writer tries by itself whenever it renews its lease.
//! That attempt commits no row, and so proves nothing about commits. A failed commit therefore counts for a lease.

use std::time::{Duration, Instant};

use syncline_base::error::Error;

#[derive(Default)]
pub(crate) struct WriteFailures(Option<Streak>);

struct Streak {
    first: Instant,
    last: Instant,
    /// From then on, a transaction that begins shows that writes work again.
    counts_until: Instant,
    cause: String,
}

impl WriteFailures {
    pub fn record(&mut self, error: &Error, now: Instant, counts_for: Duration) {
        let earlier = self.0.take();
        self.0 = Some(Streak {
            first: earlier.as_ref().map_or(now, |streak| streak.first),
            last: now,
            counts_until: earlier.map_or(now, |streak| streak.counts_until).max(now + counts_for),
            cause: format!("{} ({})", error.message(), error.code()),
        });
    }

    /// A write has succeeded, or the database's state explains the failures.
    pub fn end(&mut self) {
        self.0 = None;
    }

    /// The writer's own attempt has succeeded.
    pub fn end_if_outdated(&mut self, now: Instant) {
        self.0.take_if(|streak| now >= streak.counts_until);
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_none()
    }

    /// The last error, if attempts have failed throughout a lease.
    pub fn lasting_cause(&self, lease: Duration) -> Option<&str> {
        let streak = self.0.as_ref()?;
        (streak.last - streak.first >= lease).then_some(streak.cause.as_str())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use syncline_base::codes;

    #[test]
    fn failed_commits_count_after_a_lease_and_outlast_an_attempt_without_rows() {
        let lease = Duration::from_secs(10);
        let start = Instant::now();
        let error = Error::retry(codes::SQLITE_BUSY, "locked");
        let mut failures = WriteFailures::default();
        failures.record(&error, start, lease);
        failures.end_if_outdated(start + lease / 2);
        assert_eq!(failures.lasting_cause(lease), None);

        failures.record(&error, start + lease, lease);
        assert_eq!(failures.lasting_cause(lease), Some("locked (SQLITE_BUSY)"));
        failures.end_if_outdated(start + 2 * lease);
        assert!(failures.is_empty());
    }
}
