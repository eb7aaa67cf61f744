//! Decides whether the mirror stays connected between rounds, and for how long after the application has closed the file.
//!
//! A connection keeps the application's close from removing the WAL, so a file that the application then renames into
//! place gets that WAL. Without a connection, an application that connects for each request costs a scan in each round.
//! So `run` stays connected only while those scans would take more than a twentieth of the time.

use std::time::{Duration, Instant};

use crate::state::backup_view::Host;

const SCAN_SHARE_DIVISOR: u32 = 20;
/// A migration or a restart reconnects a few times. So the share may be overdrawn by this time, or by so many scans.
const MIN_CREDIT: Duration = Duration::from_secs(10);
const CREDIT_SCANS: u32 = 3;

/// If `run` lingers, it does so for so many times as long as a scan takes, within these bounds.
const LINGER_SCANS: u32 = 10;
const SHORTEST_LINGER: Duration = Duration::from_millis(50);
const LONGEST_LINGER: Duration = Duration::from_secs(1);

pub(super) struct Linger {
    configured: Duration,
    /// How long reading the reopened file took last.
    scan_time: Duration,
    /// When enough time will have passed for the scans so far to be within their share.
    paid_at: Instant,
    /// Only lingering has kept the file open since the last round.
    has_spared_scan: bool,
}

impl Linger {
    pub fn new(configured: Duration, now: Instant) -> Linger {
        Linger { configured, scan_time: Duration::ZERO, paid_at: now, has_spared_scan: false }
    }

    /// None if the mirror is connected only during rounds.
    pub fn time(&self, host: Host, now: Instant) -> Option<Duration> {
        match host {
            Host::Node => Some(self.configured),
            Host::SingleBackup => Some(Duration::MAX),
            Host::StartingCommand | Host::Command if self.configured > LONGEST_LINGER => {
                Some(self.configured)
            }
            Host::StartingCommand | Host::Command => (self.paid_at > now + self.credit())
                .then(|| (self.scan_time * LINGER_SCANS).max(SHORTEST_LINGER).min(self.configured)),
        }
    }

    /// The application has closed the file while the mirror was connected.
    pub fn note_close(&mut self) {
        self.has_spared_scan = true;
    }

    /// `scan_time` is set if the round has reopened the file and read all of it.
    pub fn note_round(&mut self, scan_time: Option<Duration>, now: Instant) {
        if !std::mem::take(&mut self.has_spared_scan) && scan_time.is_none() {
            return;
        }
        self.scan_time = scan_time.unwrap_or(self.scan_time);
        // The limit ends the lingering soon after the application has stopped reconnecting.
        self.paid_at = self.paid_at.clamp(now, now + self.credit()) + self.cost();
    }

    fn cost(&self) -> Duration {
        self.scan_time * SCAN_SHARE_DIVISOR
    }

    fn credit(&self) -> Duration {
        MIN_CREDIT.max(self.cost() * CREDIT_SCANS)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    /// The application closes its file before each of 100 rounds, which are a second apart. Returns the number of scans.
    fn scans(linger: &mut Linger, now: &mut Instant, scan_time: Duration) -> usize {
        let is_scan = |_: &u32| {
            *now += SECOND;
            let is_connected = linger.time(Host::Command, *now).is_some();
            if is_connected {
                linger.note_close();
            }
            linger.note_round((!is_connected).then_some(scan_time), *now);
            !is_connected
        };
        (0..100).filter(is_scan).count()
    }

    #[test]
    fn run_lingers_only_while_scans_would_take_more_than_a_twentieth() {
        let mut now = Instant::now();
        let mut linger = Linger::new(SECOND, now);
        assert_eq!(scans(&mut linger, &mut now, SECOND / 21), 100);
        assert!(scans(&mut linger, &mut now, SECOND / 10) <= 12);
        assert_eq!(linger.time(Host::Command, now), Some(SECOND));
        assert_eq!(linger.time(Host::Command, now + 2 * SECOND), None);
    }

    #[test]
    fn a_few_slow_scans_are_no_reason_to_linger() {
        let now = Instant::now();
        let mut linger = Linger::new(SECOND, now);
        for _ in 0..CREDIT_SCANS {
            linger.note_round(Some(60 * SECOND), now);
        }
        assert_eq!(linger.time(Host::Command, now), None);
        assert_eq!(linger.time(Host::Node, now), Some(SECOND));
        assert_eq!(Linger::new(2 * SECOND, now).time(Host::Command, now), Some(2 * SECOND));
    }
}
