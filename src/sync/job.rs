//! The state of one table during one round.

use std::collections::{HashMap, HashSet};
use std::rc::Rc;

use crate::endpoint::chunk::Difference;
use crate::endpoint::{Applied, Endpoint, Engine, Key, Range};
use crate::error::Result;

use super::event::{Event, Events};
use super::find::compare::Totals;
use super::find::work::Work;
use super::pair::Pair;
use super::pair::parents::{Parent, parents_of};
use super::record::position::SyncPosition;
use super::write::apply::{TableWriter, WriteContext};
use super::write::blocked::deferred::Deferred;
use super::write::held::Held;

pub(super) struct TableJob<'p> {
    pub pair: &'p Pair,
    /// The position as it is saved.
    pub kept: SyncPosition,
    pub position: SyncPosition,
    pub held: HashMap<Key, Held>,
    /// What was held when the round began.
    pub before: HashMap<Key, Held>,
    /// Held rows that this round cannot read from A, because the snapshot of `--log` has ended.
    pub unread: HashSet<Key>,
    pub work: Work,
    /// The rows from this version on are new, and remain to be written.
    pub since: Option<Option<Key>>,
    /// The recent rows confirm the saved position, so the table need not be compared in full.
    pub is_trusted: bool,
    /// Recent rows that differ, until they join `work`.
    pub recent: Vec<(Key, Difference)>,
    /// A's rows, if they were counted.
    pub rows_of_a: Option<u64>,
    /// B's rows without those in `applied`, if they were counted.
    pub rows_of_b: Option<u64>,
    /// The range that this round compares, if any.
    pub walk: Option<Range>,
    /// The number of rows that the walk chose that range for.
    pub step: Option<u64>,
    /// The position has changed, and no batch carried it.
    pub is_position_unsaved: bool,
    /// B had no rows, and nothing was compared: A's rows are counted when they are read.
    pub is_first: bool,
    pub totals: Option<Totals>,
    pub applied: Applied,
    /// Its index in the write order.
    pub at: usize,
    pub parents: Rc<[Parent]>,
    pub deferred: Deferred,
    /// The position to keep when the last of its rows is completed.
    pub due: Option<SyncPosition>,
    /// Rows skipped because B refused too many.
    pub refused: u64,
    pub why_refused: String,
    /// A or B has lost versions that it had: it was restored.
    pub went_back: bool,
    /// The version column missed a change, so the whole table must be compared.
    pub is_doubted: bool,
    /// False while a paused table makes deletes unsafe.
    pub may_delete: bool,
    pub postponed_deletes: u64,
    /// Rows outside the table's condition may belong to another source.
    pub checks_hidden_rows: bool,
}

impl<'p> TableJob<'p> {
    pub fn new(
        pairs: &[&'p Pair],
        at: usize,
        (kept, held): (SyncPosition, HashMap<Key, Held>),
        b: Engine,
    ) -> TableJob<'p> {
        let (since, walk, is_first, totals, applied) = Default::default();
        let (due, refused, why_refused, went_back, is_doubted) = Default::default();
        TableJob {
            pair: pairs[at],
            position: kept.clone(),
            kept,
            before: held.clone(),
            held,
            unread: HashSet::new(),
            work: Work::new(),
            since,
            is_trusted: false,
            recent: Vec::new(),
            rows_of_a: None,
            rows_of_b: None,
            walk,
            step: None,
            is_position_unsaved: false,
            is_first,
            totals,
            applied,
            at,
            parents: parents_of(pairs, at).into(),
            deferred: Deferred::of(pairs, at, b),
            due,
            refused,
            why_refused,
            went_back,
            is_doubted,
            may_delete: true,
            postponed_deletes: 0,
            checks_hidden_rows: false,
        }
    }

    /// Discards the result of the comparison.
    pub fn begin_again(&mut self) {
        (self.position, self.work) = (self.kept.clone(), Work::new());
        (self.since, self.walk, self.is_first, self.totals) = Default::default();
        (self.is_trusted, self.recent, self.rows_of_b, self.step) = Default::default();
    }

    /// Forgets the position, because A or B was restored.
    pub fn void_position(&mut self) {
        self.position = self.position.unknown();
        self.went_back = true;
        self.is_trusted = false;
        self.since = None;
        self.recent.clear();
    }

    /// Whether this round compares the whole table.
    pub fn is_whole(&self) -> bool {
        self.walk == Some(Range::ALL)
    }

    /// Whether this round's comparison covers a key.
    pub fn walks_over(&self, key: &[u8]) -> bool {
        self.walk.as_ref().is_some_and(|range| range.contains(key))
    }

    /// How many rows B has by now, if its rows were counted.
    pub fn rows_in_b(&self) -> Option<u64> {
        Some((self.rows_of_b? + self.applied.inserted).saturating_sub(self.applied.deleted))
    }

    /// The held rows that this round can read from A.
    pub fn readable_held(&self) -> impl Iterator<Item = (&Key, &Held)> {
        self.held.iter().filter(|(key, _)| !self.unread.contains(*key))
    }

    /// Reports rows that are newly held, or held for a new reason.
    pub fn report_held(&self, events: &mut Events<'_>) {
        let is_new = |(key, held): &(&Key, &Held)| {
            self.before.get(*key).is_none_or(|before| before.reason != held.reason)
        };
        let mut held: Vec<(&Key, &Held)> = self.held.iter().filter(is_new).collect();
        held.sort_by_key(|(key, _)| *key);
        for (_, held) in held {
            events(Event::Held { table: self.pair.name(), key: &held.shown, reason: &held.reason });
        }
    }

    /// Whether the saved position is invalid. An interrupted run must not leave it behind, or unsynced rows would look
    /// synced.
    pub fn must_begin_anew(&self) -> bool {
        self.kept.is_known() && !self.is_trusted
    }

    pub fn finish_writer(
        &mut self,
        writer: TableWriter<'_, '_>,
        at: Option<SyncPosition>,
    ) -> Result<()> {
        let written = writer.end(at)?;
        (self.held, self.deferred) = (written.held, written.deferred);
        self.applied += written.applied;
        self.position.batch = Some(written.batch);
        if written.refused.rows > 0 {
            self.refused += written.refused.rows;
            self.why_refused = written.refused.why;
        }
        Ok(())
    }

    /// Lends the held and deferred rows to a writer until [`Self::finish_writer`]. `of` estimates the rows to come.
    pub fn writer<'t, 'a>(
        &mut self,
        b: &'t mut dyn Endpoint,
        writing: &'t mut WriteContext<'a>,
        of: Option<u64>,
    ) -> TableWriter<'t, 'a>
    where
        'p: 't,
    {
        let held = std::mem::take(&mut self.held);
        let mut writer = TableWriter::new(b, self.pair, writing, &self.position, held, of);
        (writer.at, writer.parents) = (self.at, self.parents.clone());
        writer.deferred = std::mem::take(&mut self.deferred);
        writer.checks_hidden_rows = self.checks_hidden_rows;
        writer
    }
}
