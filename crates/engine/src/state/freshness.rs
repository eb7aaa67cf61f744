//! When a copy was last known to have every acknowledged write.

use std::sync::Mutex;
use std::time::{Duration, Instant};

use syncline_base::change::Timestamp;
use syncline_base::lock;

/// The age is measured on both clocks, and the larger one counts: the wall clock can be set back, and the monotonic
/// clock stops while the machine is suspended.
#[derive(Default)]
pub(crate) struct Freshness(Mutex<Option<Observation>>);

#[derive(Clone, Copy)]
struct Observation {
    /// The copy's age at the time of the two readings.
    age: Duration,
    wall: Timestamp,
    monotonic: Instant,
}

impl Observation {
    fn age(self, wall: Timestamp) -> Duration {
        self.age.saturating_add(wall.since(self.wall).max(self.monotonic.elapsed()))
    }
}

impl Freshness {
    /// Without an observation, the copy may be as old as the clock's epoch.
    pub fn age(&self, wall: Timestamp) -> Duration {
        lock(&self.0).map_or(wall.since(Timestamp(0)), |observed| observed.age(wall))
    }

    /// Records that the copy is no older than `age`, unless a lower age is known.
    pub fn observe(&self, age: Duration, wall: Timestamp) {
        let mut known = lock(&self.0);
        if age <= known.map_or(wall.since(Timestamp(0)), |known| known.age(wall)) {
            *known = Some(Observation { age, wall, monotonic: Instant::now() });
        }
    }
}

/// The age of a time on another node's clock. A time well in the future only shows that one of the clocks is wrong.
pub(crate) fn age_of(theirs: Timestamp, now: Timestamp) -> Duration {
    const MOST_SKEW: Duration = Duration::from_secs(1);
    if theirs.since(now) > MOST_SKEW { Duration::MAX } else { now.since(theirs) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_clock_makes_a_copy_younger() {
        let second = |n: u64| Timestamp(n * 1_000_000);
        let freshness = Freshness::default();
        freshness.observe(age_of(second(9_000), second(5_000)), second(5_000));
        assert_eq!(freshness.age(second(5_000)).as_secs(), 5_000);

        freshness.observe(Duration::from_secs(2), second(5_000));
        std::thread::sleep(Duration::from_millis(5));
        assert!(freshness.age(second(1_000)) >= Duration::from_millis(2_005), "it was set back");
        assert!(freshness.age(second(6_000)) >= Duration::from_secs(1_002), "it was suspended");
    }
}
