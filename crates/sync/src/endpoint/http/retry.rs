//! When to try a broken request again, how long to wait for data, and how much to upload at once.

use std::time::{Duration, Instant};

use syncline_base::net::http::{Lost, NOT_HTTP, TIMED_OUT};

/// Longer than two heartbeats. It doubles after each timeout without progress, so that a very slow link also works.
const MIN_SILENCE: Duration = Duration::from_secs(5);
const MAX_SILENCE: Duration = Duration::from_secs(60);
/// Between these bounds, a request survives an outage as long as the time already spent on that request.
const MIN_OUTAGE: Duration = Duration::from_secs(60);
const MAX_OUTAGE: Duration = Duration::from_secs(600);
/// The minimum when little is lost by giving up: there is no session yet, or the gateway is not running.
const SHORT_OUTAGE: Duration = Duration::from_secs(3);
const MIN_ATTEMPTS: u32 = 3;
const MAX_PAUSE: Duration = Duration::from_secs(1);

/// The retries of one request.
pub(super) struct Retries {
    began: Instant,
    progressed: Instant,
    /// Failed attempts since the last progress.
    failures: u32,
    /// How long the next attempt waits for data.
    pub silence: Duration,
}

impl Retries {
    pub fn new(now: Instant) -> Retries {
        Retries { began: now, progressed: now, failures: 0, silence: MIN_SILENCE }
    }

    pub fn record_progress(&mut self, now: Instant) {
        *self = Retries { began: self.began, ..Retries::new(now) };
    }

    /// The pause before the next attempt, or `None` to give up.
    pub fn after(&mut self, lost: &Lost, may_resume: bool, now: Instant) -> Option<Duration> {
        let (Lost::Unreachable(why) | Lost::Broken(why)) = lost else { return None };
        if why == NOT_HTTP {
            return None;
        }
        if why == TIMED_OUT && self.failures > 0 {
            self.silence = (self.silence * 2).min(MAX_SILENCE);
        }
        let pause = (Duration::from_millis(100) * self.failures).min(MAX_PAUSE);
        self.failures += 1;
        let minimum = if may_resume { MIN_OUTAGE } else { SHORT_OUTAGE };
        let outage = (self.progressed - self.began).clamp(minimum, MAX_OUTAGE);
        (self.failures < MIN_ATTEMPTS || now - self.progressed < outage).then_some(pause)
    }
}

/// The intended time for one part. A longer time saves round trips, and a shorter one detects a stall sooner.
const PART_TIME: Duration = Duration::from_secs(4);
pub(super) const MIN_PART_BYTES: usize = 4 << 10;
const MAX_PART_BYTES: usize = 8 << 20;

/// The size of the parts of an upload.
///
/// A socket accepts megabytes at once, so only the gateway's confirmation of a part shows that the link is alive. Parts
/// also get through a proxy that drops an incomplete body.
pub(super) struct PartSize(usize);

impl Default for PartSize {
    /// Suits a link of 256 kbit/s.
    fn default() -> PartSize {
        PartSize(128 << 10)
    }
}

impl PartSize {
    pub fn bytes(&self) -> usize {
        self.0
    }

    /// How long a part of this length should take.
    pub fn expected_time(&self, bytes: usize) -> Duration {
        PART_TIME.mul_f64(bytes as f64 / self.0 as f64)
    }

    pub fn record_success(&mut self, bytes: usize, took: Duration) {
        // The time of a short part says more about latency than about bandwidth.
        if bytes >= self.0 / 2 {
            let fitting = bytes as f64 * PART_TIME.div_duration_f64(took).min(8.0);
            self.0 = (fitting as usize).clamp(MIN_PART_BYTES, MAX_PART_BYTES);
        }
    }

    /// Nothing of a part arrived.
    pub fn record_loss(&mut self, bytes: usize) {
        self.0 = (bytes / 2).max(MIN_PART_BYTES);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The seconds of an outage after which a request is given up.
    fn gives_up_after(seconds_of_progress: u64, may_resume: bool) -> u64 {
        let mut retries = Retries::new(Instant::now());
        let outage = retries.began + Duration::from_secs(seconds_of_progress);
        retries.record_progress(outage);
        let mut now = outage;
        while let Some(pause) = retries.after(&Lost::Broken("reset".into()), may_resume, now) {
            now += pause;
        }
        (now - outage).as_secs()
    }

    #[test]
    fn retries_are_bounded_and_last_longer_for_a_long_transfer() {
        assert_eq!(gives_up_after(0, false), 3);
        assert_eq!(gives_up_after(0, true), 60);
        assert_eq!(gives_up_after(200, true), 200);
        assert_eq!(gives_up_after(5_000, true), 600);
    }
}
