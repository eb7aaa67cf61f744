//! The state of one table during one round.
//!
//! Each stage leaves its result here: `find` the [`Trust`], the [`Scan`] and the work, `guard` the [`Permit`], `write`
//! the [`Outcome`], and all of them the [`Saving`] that the position needs.

pub(crate) mod context;
pub(crate) mod deferred;
pub(crate) mod parents;
pub(crate) mod permit;
pub(crate) mod rate;

use std::collections::{HashMap, HashSet};
use std::rc::Rc;

use crate::compare::Totals;
use crate::compare::work::Work;
use crate::endpoint::chunk::Difference;
use crate::endpoint::{Applied, Engine, Key, Range};
use crate::event::{Event, Events};
use crate::job::deferred::Deferred;
use crate::job::parents::{Parent, parents_of};
use crate::job::permit::Permit;
use crate::pair::Pair;
use crate::record::held::Held;
use crate::record::position::SyncPosition;

pub(crate) struct TableJob<'p> {
    pub pair: &'p Pair,
    /// Its index in the write order.
    pub at: usize,
    pub links: Links,
    /// The position as it is saved.
    pub kept: SyncPosition,
    /// The position after this round.
    pub position: SyncPosition,
    pub saving: Saving,
    pub trust: Trust,
    pub scan: Scan,
    pub counted: RowCounts,
    pub work: Work,
    pub permit: Permit,
    pub held: HeldRows,
    pub outcome: Outcome,
}

/// How the table's rows depend on other rows of B.
pub(crate) struct Links {
    pub parents: Rc<[Parent]>,
    pub deferred: Deferred,
    /// Rows outside the table's condition may belong to another source.
    pub checks_hidden_rows: bool,
}

/// When the round saves [`TableJob::position`].
pub(crate) enum Saving {
    /// A batch has carried it, or it has not changed.
    Done,
    /// With the last of the deferred rows.
    WithDeferred(Box<SyncPosition>),
    /// At the end of the round, in a transaction of its own.
    AtEnd,
}

/// How far the saved position can be relied on.
pub(crate) enum Trust {
    /// There is no position, or the recent rows do not confirm it.
    Unconfirmed,
    /// A or B has lost versions that it had.
    Restored,
    /// The table need not be compared in full.
    Confirmed {
        /// The new rows, until they are written.
        new: Option<NewRows>,
        /// Recent rows that differ, until they join the work.
        recent: Vec<(Key, Difference)>,
    },
}

/// The rows above the last round's newest version.
pub(crate) struct NewRows {
    pub from: Key,
    pub count: u64,
}

/// What the round compares by digests. Totals are known once the comparison, or the load, has ended.
pub(crate) enum Scan {
    Nothing,
    /// A step of the walk, which was chosen for this many rows.
    Step(Range, u64),
    /// A slice of `--log`.
    Slice(Range),
    Whole(Option<Totals>),
    /// B has no rows, so all of A's rows are written, and counted meanwhile.
    FirstLoad(Option<Totals>),
}

/// Each side's rows, if the round has counted them.
#[derive(Default)]
pub(crate) struct RowCounts {
    pub a: Option<u64>,
    /// Without the round's own writes.
    pub b: Option<u64>,
}

pub(crate) struct HeldRows {
    pub rows: HashMap<Key, Held>,
    /// What was held when the round began.
    pub before: HashMap<Key, Held>,
    /// Those that this round cannot read from A, because the snapshot of `--log` has ended.
    pub unread: HashSet<Key>,
}

impl HeldRows {
    /// The held rows that this round can read from A.
    pub fn readable(&self) -> impl Iterator<Item = (&Key, &Held)> {
        self.rows.iter().filter(|(key, _)| !self.unread.contains(*key))
    }

    /// The rows that were not held when the round began.
    pub fn added(&self) -> impl Iterator<Item = &Held> {
        self.rows.iter().filter(|(key, _)| !self.before.contains_key(*key)).map(|(_, held)| held)
    }

    /// Whether this round is the first that holds this version of the row.
    pub fn is_fresh(&self, key: &Key) -> bool {
        self.before.get(key).map(|held| &held.row) != self.rows.get(key).map(|held| &held.row)
    }
}

/// What the round has written, and what it has left.
#[derive(Default)]
pub(crate) struct Outcome {
    pub applied: Applied,
    pub skipped: Option<Skipped>,
    pub postponed_deletes: u64,
    pub postponed_updates: u64,
    /// The round has seen signs of differences that only another round can find.
    pub needs_another_round: bool,
}

/// Rows that were skipped because B refused too many others.
pub(crate) struct Skipped {
    pub rows: u64,
    /// B's last error.
    pub why: String,
}

impl Outcome {
    pub fn skip(&mut self, rows: u64, why: String) {
        let rows = rows + self.skipped.as_ref().map_or(0, |skipped| skipped.rows);
        self.skipped = Some(Skipped { rows, why });
    }
}

impl Trust {
    pub fn is_confirmed(&self) -> bool {
        matches!(self, Trust::Confirmed { .. })
    }

    pub fn new_rows(&self) -> Option<&NewRows> {
        match self {
            Trust::Confirmed { new, .. } => new.as_ref(),
            Trust::Unconfirmed | Trust::Restored => None,
        }
    }

    /// Forgets the new rows, because they are written or a comparison finds them.
    pub fn forget_new_rows(&mut self) {
        if let Trust::Confirmed { new, .. } = self {
            *new = None;
        }
    }

    pub fn has_recent(&self) -> bool {
        matches!(self, Trust::Confirmed { recent, .. } if !recent.is_empty())
    }

    pub fn recent_deletes(&self) -> u64 {
        let Trust::Confirmed { recent, .. } = self else { return 0 };
        recent.iter().filter(|(_, how)| *how == Difference::OnlyInB).count() as u64
    }

    pub fn take_recent(&mut self) -> Vec<(Key, Difference)> {
        match self {
            Trust::Confirmed { recent, .. } => std::mem::take(recent),
            Trust::Unconfirmed | Trust::Restored => Vec::new(),
        }
    }
}

impl Scan {
    pub fn range(&self) -> Option<&Range> {
        static ALL: Range = Range::ALL;
        match self {
            Scan::Nothing => None,
            Scan::Step(range, _) | Scan::Slice(range) => Some(range),
            Scan::Whole(_) | Scan::FirstLoad(_) => Some(&ALL),
        }
    }

    pub fn is_whole(&self) -> bool {
        self.range() == Some(&Range::ALL)
    }

    pub fn is_first_load(&self) -> bool {
        matches!(self, Scan::FirstLoad(_))
    }

    pub fn covers(&self, key: &[u8]) -> bool {
        self.range().is_some_and(|range| range.contains(key))
    }

    pub fn totals(&self) -> Option<Totals> {
        match self {
            Scan::Whole(totals) | Scan::FirstLoad(totals) => *totals,
            Scan::Nothing | Scan::Step(..) | Scan::Slice(_) => None,
        }
    }
}

impl<'p> TableJob<'p> {
    pub fn new(
        pairs: &[&'p Pair],
        at: usize,
        (kept, held): (SyncPosition, HashMap<Key, Held>),
        b: Engine,
    ) -> TableJob<'p> {
        TableJob {
            pair: pairs[at],
            at,
            links: Links {
                parents: parents_of(pairs, at).into(),
                deferred: Deferred::of(pairs, at, b),
                checks_hidden_rows: false,
            },
            position: kept.clone(),
            kept,
            saving: Saving::Done,
            trust: Trust::Unconfirmed,
            scan: Scan::Nothing,
            counted: RowCounts::default(),
            work: Work::new(),
            permit: Permit::All,
            held: HeldRows { before: held.clone(), rows: held, unread: HashSet::new() },
            outcome: Outcome::default(),
        }
    }

    /// Discards the result of the comparison.
    pub fn begin_again(&mut self) {
        self.position = self.kept.clone();
        self.trust = Trust::Unconfirmed;
        self.scan = Scan::Nothing;
        self.counted = RowCounts::default();
        self.work = Work::new();
    }

    /// Forgets the position, because A or B was restored.
    pub fn void_position(&mut self) {
        self.position = self.position.unknown();
        self.trust = Trust::Restored;
    }

    pub fn may_delete(&self) -> bool {
        self.permit == Permit::All
    }

    /// How many rows B has by now, if its rows were counted.
    pub fn rows_in_b(&self) -> Option<u64> {
        let applied = self.outcome.applied;
        Some((self.counted.b? + applied.inserted).saturating_sub(applied.deleted))
    }

    /// Records a count of B's rows that was taken just now.
    pub fn count_b(&mut self, rows: u64) {
        let applied = self.outcome.applied;
        self.counted.b = Some((rows + applied.deleted).saturating_sub(applied.inserted));
    }

    /// Reports rows that are newly held, or held for a new reason.
    pub fn report_held(&self, events: &mut Events<'_>) {
        let is_new = |(key, held): &(&Key, &Held)| {
            self.held.before.get(*key).is_none_or(|before| before.reason != held.reason)
        };
        let mut held: Vec<(&Key, &Held)> = self.held.rows.iter().filter(is_new).collect();
        held.sort_by_key(|(key, _)| *key);
        for (_, held) in held {
            events(Event::Held { table: self.pair.name(), key: &held.shown, reason: &held.reason });
        }
    }

    /// Whether the saved position is invalid. An interrupted run must not leave it behind, or unsynced rows would look
    /// synced.
    pub fn must_begin_anew(&self) -> bool {
        self.kept.is_known() && !self.trust.is_confirmed()
    }

    /// Whether rows were neither written nor held, so that the position must not pass them.
    pub fn has_unwritten_rows(&self) -> bool {
        self.outcome.skipped.is_some() || self.outcome.postponed_updates > 0
    }
}
