//! For each resource, the latest tick of the commits that its content depends on.
//!
//! A stamp may be too high, which causes a needless conflict, but never too low. So a stamp is forgotten only by raising
//! the *floor*, which applies to all resources.

use super::footprint::{IntegerMap, Resource, Resources};
use super::ticks::Tick;

/// Pruning keeps the latest stamps, for transactions that have read the time and have not reached the writer yet.
const MIN_KEPT: usize = 1024;
/// Pruning keeps no more stamps than this, and one group sets no more.
const MAX_KEPT: usize = 100_000;

#[derive(Default)]
pub(super) struct Stamps {
    by_resource: IntegerMap<Resource, Tick>,
    bounds: Bounds,
    /// The stamps that the open group has replaced. A group that runs again must not meet its own stamps.
    undo_log: Vec<(Resource, Option<Tick>)>,
    bounds_before_group: Bounds,
    kept_by_last_pruning: usize,
}

#[derive(Default, Clone, Copy)]
struct Bounds {
    floor: Tick,
    highest: Tick,
}

impl Stamps {
    pub fn highest(&self) -> Tick {
        self.bounds.highest
    }

    /// The resource's own stamp, regardless of the floor.
    pub fn get(&self, resource: Resource) -> Tick {
        self.by_resource.get(&resource).copied().unwrap_or_default()
    }

    pub fn highest_of(&self, resources: &Resources) -> Tick {
        resources.iter().map(|resource| self.get(*resource)).fold(self.bounds.floor, Tick::max)
    }

    pub fn raise(&mut self, resources: &Resources, stamp: Tick) {
        if stamp <= self.bounds.floor || resources.is_empty() {
            return;
        }
        if self.undo_log.len() + resources.len() > MAX_KEPT {
            return self.raise_all(stamp);
        }
        self.bounds.highest = self.bounds.highest.max(stamp);
        for &resource in resources {
            if self.get(resource) < stamp {
                self.undo_log.push((resource, self.by_resource.insert(resource, stamp)));
            }
        }
    }

    pub fn raise_all(&mut self, stamp: Tick) {
        self.bounds.floor = self.bounds.floor.max(stamp);
        self.bounds.highest = self.bounds.highest.max(stamp);
    }

    pub fn begin_group(&mut self) {
        self.undo_log.clear();
        self.undo_log.shrink_to(MIN_KEPT);
        self.bounds_before_group = self.bounds;
    }

    pub fn roll_back_group(&mut self) {
        for (resource, before) in self.undo_log.drain(..).rev() {
            match before {
                Some(stamp) => self.by_resource.insert(resource, stamp),
                None => self.by_resource.remove(&resource),
            };
        }
        self.bounds = self.bounds_before_group;
    }

    /// Forgets old stamps between groups. `needed_from` is the earliest tick of the open transactions.
    pub fn prune(&mut self, needed_from: Option<Tick>) {
        if needed_from.is_none() {
            self.kept_by_last_pruning = 0;
        }
        if self.by_resource.len() < 2 * self.kept_by_last_pruning.max(MIN_KEPT) {
            return;
        }
        let mut stamps: Vec<Tick> = self.by_resource.values().copied().collect();
        let needed = needed_from.map_or(0, |from| stamps.iter().filter(|it| **it >= from).count());
        let kept = needed.clamp(MIN_KEPT, MAX_KEPT);
        self.kept_by_last_pruning = kept;
        let Some(last_dropped) = stamps.len().checked_sub(kept + 1) else { return };
        self.raise_all(*stamps.select_nth_unstable(last_dropped).1);
        self.by_resource.retain(|_, stamp| *stamp > self.bounds.floor);
        self.by_resource.shrink_to(4 * kept);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn keys(range: std::ops::Range<u64>) -> Resources {
        range.map(|key| Resource::key(2, key)).collect()
    }

    #[test]
    fn memory_is_bounded_and_no_stamp_falls() {
        for commits_per_group in [1, 1000] {
            let mut stamps = Stamps::default();
            let open_since = Tick::take();
            let mut ticks = Vec::new();
            for commit in 0..350 {
                if commit % commits_per_group == 0 {
                    stamps.prune(Some(open_since));
                    stamps.begin_group();
                }
                let tick = Tick::take();
                stamps.raise(&keys(commit * 1000..(commit + 1) * 1000), tick);
                ticks.push((commit * 1000, tick));
                assert!(stamps.by_resource.len() <= 3 * MAX_KEPT);
                assert!(commit >= 100 || stamps.bounds.floor < open_since, "a needless conflict");
            }
            stamps.prune(None);
            assert!(stamps.by_resource.len() <= MIN_KEPT);
            for (key, tick) in ticks {
                assert!(stamps.highest_of(&keys(key..key + 1)) >= tick);
            }
        }
    }

    #[test]
    fn a_rollback_restores_the_stamps() {
        let mut stamps = Stamps::default();
        let committed = Tick::take();
        stamps.raise(&keys(0..1), committed);
        stamps.begin_group();
        stamps.raise(&keys(0..2), Tick::take());
        stamps.raise(&keys(0..2), Tick::take());
        stamps.raise_all(Tick::take());
        stamps.roll_back_group();
        assert_eq!(stamps.highest_of(&keys(0..1)), committed);
        assert_eq!(stamps.highest_of(&keys(1..2)), Tick::default());
    }
}
