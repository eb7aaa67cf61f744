//! Keeps a transaction's generated keys and times after those of every transaction whose changes it has read or
//! overwritten.
//!
//! A concurrent transaction keeps its keys when it is repeated, but sees all that has committed since. Without this
//! module, the transaction with key 2 could build on the row with key 3, and `max(id)` would not be its own row.
//!
//! 1. A statement that generates a key or reads the time takes a [tick](ticks). A repeated statement keeps its ticks.
//! 2. A transaction's [footprint] has its ticks, and the keys of tables and indexes that it has read and changed.
//! 3. A commit [stamps] what it has changed with its last tick, or with the highest stamp that it has read if that is
//!    higher. The second case passes a dependency on through transactions that generate nothing.
//! 4. A transaction is *overtaken* if it has read a stamp that is not before its first tick. It must not commit.
//! 5. To make that rare, a commit first waits for its *blockers*: the open transactions that it would overtake.
//!
//! Correctness does not depend on the waits, nor on when tracking is on: an untracked commit stamps everything.
//!
//! Left out: independent transactions stay unordered, and keys and times that clients supply take no tick.

mod footprint;
mod stamps;
mod ticks;

use std::time::{Duration, Instant};

pub use footprint::Footprint;
use footprint::{IntegerMap, Recorder, Resource};
use stamps::Stamps;
pub use ticks::{Tick, Ticks};

use crate::sqlite::raw::Db;

const CONTESTED_FOR: Duration = Duration::from_secs(2);
const MAX_CONTESTED: usize = 1024;

pub struct KeyOrder {
    /// Whether the next units record their footprints. Without concurrent transactions, that work is saved.
    pub is_tracking: bool,
    recorder: Box<Recorder>,
    stamps: Stamps,
    /// The footprints of suspended transactions and of waiting commits, by transaction.
    suspended: IntegerMap<u64, Footprint>,
    /// The resources whose stamps have recently caused a conflict, and until when that counts.
    contested: IntegerMap<Resource, Instant>,
}

impl KeyOrder {
    pub(crate) fn new() -> KeyOrder {
        let mut stamps = Stamps::default();
        stamps.raise_all(Tick::take());
        KeyOrder {
            is_tracking: false,
            recorder: Recorder::new(),
            stamps,
            suspended: IntegerMap::default(),
            contested: IntegerMap::default(),
        }
    }

    pub(super) fn begin_group(&mut self) {
        self.stamps.begin_group();
    }

    pub(super) fn commit_group(&mut self) {
        let ticks = self.suspended.values().filter_map(|footprint| footprint.ticks);
        self.stamps.prune(ticks.map(|ticks| ticks.first).min());
    }

    pub(super) fn roll_back_group(&mut self, db: Db) {
        self.end_unit(db);
        self.stamps.roll_back_group();
    }

    pub(super) fn begin_unit(&mut self, db: Db) {
        self.recorder.footprint = Footprint::default();
        self.recorder.applied.clear();
        self.recorder.set_attached(db, self.is_tracking);
    }

    pub(super) fn end_unit(&mut self, db: Db) {
        self.recorder.set_attached(db, false);
    }

    /// Stamps what the open unit has changed.
    pub(super) fn commit_unit(&mut self, db: Db, has_changed_schema: bool) {
        if !self.recorder.is_attached {
            return self.stamps.raise_all(Tick::take());
        }
        self.end_unit(db);
        let inherited = self.highest_stamp_read();
        let Recorder { footprint, applied, .. } = &*self.recorder;
        let stamp = footprint.ticks.map_or(inherited, |ticks| ticks.last.max(inherited));
        self.stamps.raise(&footprint.changed, stamp);
        // The keys and times in these rows were generated elsewhere, at any time until now.
        if !applied.is_empty() {
            self.stamps.raise(applied, Tick::take());
        }
        if has_changed_schema {
            self.rows_moved();
        }
    }

    /// Call it when rows may have moved to other b-trees, because their stamps do not move with them.
    pub(crate) fn rows_moved(&mut self) {
        self.stamps.raise_all(self.stamps.highest());
    }

    pub(super) fn set_in_statement(&mut self, is_in_statement: bool) {
        self.recorder.is_in_statement = is_in_statement;
    }

    /// Adds the ticks of the open unit's next statement.
    pub fn add_ticks(&mut self, statement: Option<Ticks>) {
        let Some(statement) = statement else { return };
        let footprint = &mut self.recorder.footprint;
        match &mut footprint.ticks {
            Some(ticks) => {
                footprint.is_out_of_order |= statement.first <= ticks.last;
                ticks.last = ticks.last.max(statement.last);
            }
            None => footprint.ticks = Some(statement),
        }
    }

    /// Makes the open unit depend on every commit so far, because some of its reads were not recorded.
    pub fn assume_everything_read(&mut self) {
        self.recorder.footprint.assumed_stamp = self.stamps.highest();
    }

    fn highest_stamp_read(&self) -> Tick {
        let footprint = &self.recorder.footprint;
        self.stamps.highest_of(&footprint.read).max(footprint.assumed_stamp)
    }

    /// Whether the open unit has built on keys or times that are later than its own.
    pub fn is_overtaken(&self) -> bool {
        assert!(self.recorder.is_attached, "a unit that can be overtaken is tracked");
        let footprint = &self.recorder.footprint;
        let Some(ticks) = footprint.ticks else { return false };
        !footprint.changed.is_empty()
            && (footprint.is_out_of_order || self.highest_stamp_read() >= ticks.first)
    }

    /// Remembers where the open unit was overtaken. A slow client may read such a resource only after faster clients have
    /// changed it, every time. So for a while, commits that change the resource wait for all earlier transactions.
    pub fn mark_contested(&mut self, now: Instant) {
        let footprint = &self.recorder.footprint;
        let Some(ticks) = footprint.ticks else { return };
        self.contested.retain(|_, until| now < *until);
        for &resource in &footprint.read {
            if self.stamps.get(resource) >= ticks.first && self.contested.len() < MAX_CONTESTED {
                self.contested.insert(resource, now + CONTESTED_FOR);
            }
        }
    }

    /// Takes the footprint of the open unit, which is about to be rolled back. None if the unit is not tracked.
    pub fn take_footprint(&mut self) -> Option<Footprint> {
        self.recorder.is_attached.then(|| std::mem::take(&mut self.recorder.footprint))
    }

    /// Gives the open unit the reads of its transaction's last run. Repeating the transaction adds the rest again.
    pub fn restore_footprint(&mut self, mut footprint: Footprint) {
        footprint.changed.clear();
        footprint.ticks = None;
        self.recorder.footprint = footprint;
    }

    pub fn suspend(&mut self, transaction: u64, footprint: Footprint) {
        self.suspended.insert(transaction, footprint);
    }

    pub(super) fn release(&mut self, transaction: u64) -> Option<Footprint> {
        self.suspended.remove(&transaction)
    }

    pub fn has_suspended(&self) -> bool {
        !self.suspended.is_empty()
    }

    /// Whether commits still wait for this suspended transaction.
    pub fn is_awaited(&self, transaction: u64) -> bool {
        self.suspended.get(&transaction).is_some_and(|footprint| !footprint.is_ignored)
    }

    pub fn stop_awaiting(&mut self, transaction: u64) {
        if let Some(footprint) = self.suspended.get_mut(&transaction) {
            footprint.is_ignored = true;
        }
    }

    pub fn blocker_of_unit(&self, now: Instant) -> Option<u64> {
        self.latest_blocker(&self.recorder.footprint, now)
    }

    pub fn blocker_of_suspended(&self, transaction: u64, now: Instant) -> Option<u64> {
        self.latest_blocker(self.suspended.get(&transaction)?, now)
    }

    /// A blocker has an earlier first tick than the committer, so waits cannot form a cycle.
    fn latest_blocker(&self, committer: &Footprint, now: Instant) -> Option<u64> {
        let own_tick = committer.ticks?.first;
        let is_contested = |it| self.contested.get(it).is_some_and(|until| now < *until);
        let waits_for_all = committer.changed.iter().any(is_contested);
        let mut latest = None;
        for (&transaction, other) in &self.suspended {
            let Some(ticks) = other.ticks.filter(|ticks| ticks.first < own_tick) else { continue };
            let candidate = Some((ticks.first, transaction));
            if candidate > latest
                && !other.is_ignored
                && (waits_for_all || !committer.changed.is_disjoint(&other.read))
            {
                latest = candidate;
            }
        }
        latest.map(|(_, transaction)| transaction)
    }
}
