//! Reads everything that a round needs from A, inside the snapshot.

use std::collections::{BTreeMap, BTreeSet};

use syncline_base::error::Result;

use super::ahead::ReadAhead;
use super::describe::{FollowedTables, Requests, is_read_whole, takes_logged_rows};
use super::fetched::Fetched;
use super::related::{Reading, Relations};
use super::slices::Slicer;
use super::stall::StallLimit;
use super::state::TableStates;
use crate::endpoint::watch::{Cause, Change, Changes, Watch};
use crate::endpoint::{Endpoint, Key};
use crate::options::SyncOptions;
use crate::sides::Sides;

pub(super) struct RoundReader<'r, 't> {
    pub watch: &'r mut dyn Watch,
    pub b: &'r mut dyn Endpoint,
    pub tables: &'t FollowedTables,
    pub states: &'r mut TableStates,
    pub relations: &'r mut Relations,
    pub slicer: &'r Slicer,
    pub options: &'r SyncOptions,
    pub ahead: Option<ReadAhead>,
    pub stall_limit: &'r mut StallLimit,
    /// Whether all held rows are read, so that they can be tried again.
    pub retries_held: bool,
    /// Whether B's last write belongs to a round that this watch has confirmed.
    pub is_write_confirmed: bool,
}

pub(super) struct RoundInput<'t> {
    pub fetched: Fetched<'t>,
    /// The comparisons that begin with this round.
    pub begun: Vec<(String, Cause)>,
    /// The tables whose cascaded changes could not be found again if the round were only partly written.
    pub fragile: Vec<usize>,
}

impl<'t> RoundReader<'_, 't> {
    pub fn read(mut self, mut changes: Changes, requests: &Requests) -> Result<RoundInput<'t>> {
        let pairs = &self.tables.pairs[..];
        for (table, cause) in &requests.0 {
            let cause = match changes.get(table) {
                // A watch reports every table as altered that it has not followed before.
                Some(Change::Compare(other)) if *cause >= Cause::NoKey => *cause.min(other),
                _ => *cause,
            };
            changes.insert(table.clone(), Change::Compare(cause));
        }
        let mut fetched = Fetched::new(pairs, self.watch.source().engine());
        let may_have_cascaded = self.relations.may_have_cascaded(&changes);
        if let Some(ahead) = self.ahead.take().filter(|_| !may_have_cascaded) {
            let (pair, state) = (&pairs[ahead.at], &self.states[ahead.at]);
            ahead
                .update(self.watch.source(), (pair, state), changes.get(pair.name()), &mut fetched)
                .map_err(|error| error.with_table(pair.name()))?;
        }
        let mut fragile = Vec::new();
        if may_have_cascaded {
            fragile = self.stall_limit.run(self.watch, |a| {
                self.relations.add_cascades(
                    &mut Sides { a, b: &mut *self.b },
                    pairs,
                    self.states,
                    &mut changes,
                )
            })?;
        }
        let mut begun = Vec::new();
        let mut readings = self.sort_changes(changes, &mut begun, &mut fetched)?;
        self.slicer.read(self.watch.source(), pairs, self.states, &mut fetched)?;
        let mut explained = self.add_slices(&fetched, &mut readings);
        if self.states.unfinished().next().is_some() {
            self.stall_limit.run(self.watch, |a| {
                self.relations.complete(
                    &mut Sides { a, b: &mut *self.b },
                    pairs,
                    self.states,
                    &mut fetched,
                    &mut readings,
                )
            })?;
        }
        for (at, reading) in readings {
            let explained = explained.remove(&at).unwrap_or_default();
            self.read_table(at, reading, explained, &mut fetched)
                .map_err(|error| error.with_table(pairs[at].name()))?;
        }
        Ok(RoundInput { fetched, begun, fragile })
    }

    /// Begins the comparisons, takes the logged rows, and returns the keys to read.
    fn sort_changes(
        &mut self,
        changes: Changes,
        begun: &mut Vec<(String, Cause)>,
        fetched: &mut Fetched<'_>,
    ) -> Result<BTreeMap<usize, Reading>> {
        let mut readings: BTreeMap<usize, Reading> = BTreeMap::new();
        for (table, change) in changes {
            let Some(&at) = self.tables.by_name.get(&table) else { continue };
            let cause = match change {
                Change::Compare(Cause::Truncated) if self.limits_truncation(&table) => {
                    Cause::Altered
                }
                Change::Compare(cause) => cause,
                Change::Keys(changed) if changed.keys.is_empty() && self.may_append(at) => {
                    fetched.append(at, &changed.inserted)?;
                    continue;
                }
                Change::Keys(_) if is_read_whole(&self.tables.pairs[at]) => Cause::NoKey,
                Change::Keys(mut changed) => {
                    let state = &self.states[at];
                    // A first load is fastest while B has no rows beyond the cursor.
                    if state.comparison.is_some_and(|it| it.cause == Cause::FirstLoad)
                        && !self.relations.needs_all_keys(at)
                    {
                        changed.keys.retain(|key| Some(key) <= state.pass.cursor.as_ref());
                    }
                    readings.entry(at).or_default().keys = changed.keys;
                    continue;
                }
            };
            self.states.update(at, |state| state.compare(cause));
            begun.push((table, cause));
        }
        if self.retries_held {
            for (at, held) in &self.states.held {
                readings.entry(*at).or_default().keys.extend(held.keys().cloned());
            }
        }
        Ok(readings)
    }

    /// Whether a table without a key needs only its inserted rows: B has exactly the last confirmed snapshot, and
    /// nothing else in this round reads the table.
    fn may_append(&self, at: usize) -> bool {
        let state = &self.states[at];
        takes_logged_rows(&self.tables.pairs[at], self.options)
            && self.is_write_confirmed
            && state.comparison.is_none()
            && state.refusal.is_none()
            && !self.states.held.contains_key(&at)
            && !self.slicer.due.contains(&at)
    }

    /// Whether the user has given a limit on deletes for this table.
    fn limits_truncation(&self, table: &str) -> bool {
        self.options.limits_truncation
            || self
                .options
                .max_delete_by_table
                .iter()
                .any(|(name, _)| name.eq_ignore_ascii_case(table))
    }

    /// Returns the keys in each slice that are known to differ, because the log names them or they are held.
    fn add_slices(
        &self,
        fetched: &Fetched<'_>,
        readings: &mut BTreeMap<usize, Reading>,
    ) -> BTreeMap<usize, BTreeSet<Key>> {
        let mut explained = BTreeMap::new();
        for (at, table) in &fetched.tables {
            let Some(slice) = &table.slice else { continue };
            let reading = readings.entry(*at).or_default();
            reading.slice = Some(slice.clone());
            let known = reading.keys.iter().chain(self.states.held_keys(*at));
            explained.insert(*at, known.filter(|key| slice.contains(key)).cloned().collect());
        }
        explained
    }

    fn read_table(
        &mut self,
        at: usize,
        reading: Reading,
        mut explained: BTreeSet<Key>,
        fetched: &mut Fetched<'_>,
    ) -> Result<()> {
        let Reading { mut keys, slice, stale } = reading;
        if let Some(slice) = slice {
            keys.retain(|key| !slice.contains(key));
            fetched.read_slice(self.watch.source(), at, slice)?;
        }
        keys.append(&mut explained);
        fetched.read_keys(self.watch.source(), at, keys.into_iter().collect())?;
        fetched.count_stale_deletes(at, &stale)
    }
}
