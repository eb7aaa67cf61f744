//! Writes a round to B, after A's snapshot has ended.

use std::collections::{BTreeSet, HashMap};

use syncline_base::error::Result;
use syncline_base::test_hooks;

use super::describe::FollowedTables;
use super::differences::{add_keys, compare_slice, locate_slice, refusal};
use super::fetched::Fetched;
use super::guard::{self, counts_deletes};
use super::saved::SavedState;
use super::state::{Sums, TableState, TableStates};
use super::{hidden_writes, together};
use crate::compare::read_only::ReadOnly;
use crate::compare::work::Work;
use crate::compare::{LOOKED_UP, rows_of};
use crate::endpoint::watch::{Cause, CheckpointUpdate};
use crate::endpoint::{Applied, Endpoint};
use crate::event::Event;
use crate::guard::deletes::{Ruling, record_sizes};
use crate::guard::pause::paused_table;
use crate::job::context::WriteContext;
use crate::job::permit::Permit;
use crate::job::{Scan, TableJob};
use crate::limit::A_FIFTH;
use crate::pair::Pair;
use crate::record::keep::StateEntries;
use crate::record::now;
use crate::record::position::SyncPosition;
use crate::sides::Sides;
use crate::write::apply::too_many_held;
use crate::write::retry::retry_held;
use crate::write::write_differences;

/// If it fails, `states` may be ahead of B and must be loaded again.
pub(super) struct RoundWriter<'r, 't, 'w> {
    pub b: &'r mut dyn Endpoint,
    pub tables: &'t FollowedTables,
    pub states: &'r mut TableStates,
    pub saved: &'r mut SavedState,
    pub fetched: &'r mut Fetched<'t>,
    pub writing: &'r mut WriteContext<'w>,
    /// The tuned batch size of each table.
    pub batch_sizes: &'r mut HashMap<String, usize>,
}

#[derive(Default)]
pub(super) struct RoundOutput {
    pub written: Vec<(String, Applied)>,
    /// The differences that the walk has found.
    pub repaired: Vec<(String, u64)>,
    /// Whether B has newly refused a row for good, which may mean that its schema has changed.
    pub has_refusals: bool,
    pub ruling: Ruling,
}

impl<'t> RoundWriter<'_, 't, '_> {
    pub fn write(mut self, update: CheckpointUpdate, fragile: &[usize]) -> Result<RoundOutput> {
        let (witness, floor) = (update.witness, update.floor);
        let mut before = self.saved.checkpoint_entries(witness);
        before.extend(self.take_unsaved()?);
        let precautions = self.as_compared(fragile)?;

        let mut output = RoundOutput::default();
        let (places, mut jobs) = self.jobs();
        let causes: Vec<_> =
            places.iter().map(|at| self.states[*at].comparison.map(|it| it.cause)).collect();
        self.compare_slices(&places, &mut jobs)?;
        output.ruling = self.rule()?;
        for (at, job) in places.iter().zip(&mut jobs) {
            self.complete_work(*at, job, &mut output)
                .map_err(|error| error.with_table(job.pair.name()))?;
        }
        let mut after = self.saved.checkpoint_entries(floor);
        after.extend(self.take_unsaved()?);

        if jobs.iter().all(|job| job.work.counts.all() == 0 && job.held.readable().next().is_none())
        {
            after = [before, after].concat();
        } else if self.write_together(&mut jobs, &before, &after)? {
            after.clear();
        } else {
            self.compare_appended(&places, &mut jobs);
            self.save(&[before, precautions].concat())?;
            let tables = &self.tables.pairs;
            self.with_sides(|sides, writing| write_differences(sides, tables, &mut jobs, writing))?;
            self.states.unsaved.extend(fragile);
            test_hooks::pause("written");
        }
        let is_loaded = |job: &TableJob<'_>| {
            let state = &self.states[places[job.at]];
            state.compared_at.is_some() && state.guarded.updates == 0
        };
        after.extend(record_sizes(self.b, &jobs, is_loaded, self.writing)?);
        for ((at, job), cause) in places.into_iter().zip(jobs).zip(causes) {
            self.record_hidden_writes(at, &job)?;
            self.finish_job(at, job, cause, &mut output);
        }
        after.extend(self.take_unsaved()?);
        self.save(&after)?;
        Ok(output)
    }

    /// A batch may be written twice, and a refused row is held by its key. Neither suits the rows that come from the log,
    /// so the next round compares their tables instead.
    fn compare_appended(&mut self, places: &[usize], jobs: &mut [TableJob<'_>]) {
        for (at, job) in places.iter().zip(jobs) {
            if self.fetched.tables.get(at).is_some_and(|it| it.is_appended && !it.keys.is_empty()) {
                job.work = Work::new();
                self.states.update(*at, |state| state.compare(Cause::NoKey));
            }
        }
    }

    fn record_hidden_writes(&mut self, at: usize, job: &TableJob<'_>) -> Result<()> {
        let known = &self.states[at].hidden_writes;
        let hidden = hidden_writes::find(self.b, self.fetched, at, job, known)?;
        if hidden != *known {
            if known.is_empty() {
                let warning = hidden_writes::describe(job.pair.name(), &hidden[0]);
                (self.writing.events)(Event::Note(&warning));
            }
            self.states.update(at, |state| state.hidden_writes = hidden);
        }
        Ok(())
    }

    fn save(&mut self, entries: &StateEntries) -> Result<()> {
        self.saved.write(self.b, entries)
    }

    fn with_sides<T>(
        &mut self,
        write: impl FnOnce(&mut Sides<'_>, &mut WriteContext<'_>) -> T,
    ) -> T {
        self.saved.lend(self.writing, |writing| {
            write(&mut Sides { a: &mut ReadOnly(self.fetched), b: &mut *self.b }, writing)
        })
    }

    fn entry(&self, at: usize, state: &TableState) -> Result<(String, Option<String>)> {
        self.saved.table_entry(self.tables.pairs[at].name(), Some(state))
    }

    fn take_unsaved(&mut self) -> Result<StateEntries> {
        std::mem::take(&mut self.states.unsaved)
            .into_iter()
            .map(|at| self.entry(at, &self.states[at]))
            .collect()
    }

    /// The entries that make the next round compare these tables, in case this round is interrupted.
    fn as_compared(&self, tables: &[usize]) -> Result<StateEntries> {
        let entry = |at: &usize| {
            let mut state = self.states[*at].clone();
            state.compare(Cause::Cascade);
            self.entry(*at, &state)
        };
        tables.iter().map(entry).collect()
    }

    /// The jobs of the tables that were read and of their parents, and the indexes of those tables.
    fn jobs(&mut self) -> (Vec<usize>, Vec<TableJob<'t>>) {
        let FollowedTables { pairs, rules, .. } = self.tables;
        let read = self.fetched.tables.keys();
        let places: BTreeSet<usize> =
            read.clone().flat_map(|at| &rules[*at].parents).chain(read).copied().collect();
        let touched: Vec<&Pair> = places.iter().map(|at| &pairs[*at]).collect();
        let mut jobs = Vec::new();
        for at in &places {
            let batch = self.batch_sizes.get(pairs[*at].name()).copied();
            let position = SyncPosition { batch, ..SyncPosition::default() };
            let held = self.states.held.remove(at).unwrap_or_default();
            let mut job = TableJob::new(&touched, jobs.len(), (position, held), self.b.engine());
            let table = self.fetched.tables.get(at);
            job.held.unread = job
                .held
                .rows
                .keys()
                .filter(|key| !table.is_some_and(|it| it.knows(key)))
                .cloned()
                .collect();
            job.scan =
                table.and_then(|table| table.slice.clone()).map_or(Scan::Nothing, Scan::Slice);
            job.permit = if rules[*at].may_delete { Permit::All } else { Permit::NoDeletes };
            job.links.checks_hidden_rows = rules[*at].checks_hidden_rows;
            jobs.push(job);
        }
        (places.into_iter().collect(), jobs)
    }

    fn compare_slices(&mut self, places: &[usize], jobs: &mut [TableJob<'_>]) -> Result<()> {
        if !self.has_comparisons() {
            return Ok(());
        }
        for (at, table) in &mut self.fetched.tables {
            let pair = &self.tables.pairs[*at];
            locate_slice(self.b, pair, table).map_err(|error| error.with_table(pair.name()))?;
        }
        // After a snapshot, B describes its tables again, which takes as long as writing thousands of rows.
        let reads_b = self.fetched.tables.values().any(|it| it.slice.is_some() && !it.is_beyond_b);
        if reads_b {
            self.b.begin()?;
        }
        let compared = places.iter().zip(jobs).try_for_each(|(at, job)| {
            self.compare_one(*at, job).map_err(|error| error.with_table(job.pair.name()))
        });
        if reads_b { compared.and(self.b.end()) } else { compared }
    }

    fn has_comparisons(&self) -> bool {
        self.fetched.tables.values().any(|it| it.slice.is_some() || it.stale_deletes > 0)
    }

    fn stale_deletes(&self, at: usize) -> u64 {
        self.fetched.tables.get(&at).map_or(0, |table| table.stale_deletes)
    }

    fn counts_deletes(&self, at: usize) -> bool {
        counts_deletes(&self.tables.pairs[at], &self.states[at], &self.writing.memory.guard)
    }

    /// Compares the table's slice, and adds its changes to the sums that the guard judges.
    fn compare_one(&mut self, at: usize, job: &mut TableJob<'_>) -> Result<()> {
        let (stale_deletes, is_counted) = (self.stale_deletes(at), self.counts_deletes(at));
        let slice = job.scan.range().cloned();
        if let Some(slice) = &slice {
            compare_slice(self.b, self.fetched, at, slice, job)?;
            let cause =
                refusal(&mut Sides { a: &mut ReadOnly(self.fetched), b: &mut *self.b }, job)?;
            self.states.update(at, |state| {
                state.refusal = cause.map(|cause| paused_table(job.pair.name(), &cause));
            });
        }
        // The keys of a slice that is refused for another reason do not mean the same rows.
        let state = &self.states[at];
        if (state.refusal.is_none() || state.has_too_many_deletes())
            && (slice.is_some() || stale_deletes > 0)
        {
            let found = job.work.counts;
            self.states.update(at, |state| {
                let is_first = slice.is_some_and(|slice| slice.after.is_none());
                let is_continued = state.comparison.is_some() && !is_first;
                let postponed = if is_continued { state.postponed_deletes } else { 0 };
                let pass = &mut state.pass;
                if is_counted {
                    pass.seen_deletes = pass.deletes + postponed + found.only_in_b + stale_deletes;
                }
                pass.seen_updates = pass.updates + found.changed;
            });
        }
        Ok(())
    }

    /// A round of the log's keys alone needs no ruling, unless something waits or a table is missing.
    fn rule(&mut self) -> Result<Ruling> {
        let guard = &self.writing.memory.guard;
        let is_suspect = self.states.is_guarded()
            || guard.is_table_missing
            || guard
                .stopped()
                .any(|it| self.tables.by_name.contains_key(it) || guard.paused.contains(it));
        if !(is_suspect || self.has_comparisons()) {
            self.writing.memory.guard.waiting.clear();
            return Ok(Ruling::default());
        }
        let counts_updates = is_suspect && self.writing.options.unattended_guard;
        let updates = if counts_updates { self.logged_updates()? } else { HashMap::new() };
        self.saved.lend(self.writing, |writing| {
            guard::rule(self.b, self.tables, self.states, &updates, writing)
        })
    }

    /// How many of B's rows the log's keys would change, for each table of which they name over a fifth.
    fn logged_updates(&mut self) -> Result<HashMap<usize, u64>> {
        let mut updates = HashMap::new();
        for (at, table) in &self.fetched.tables {
            if !A_FIFTH.exceeded_by(table.keys.len() as u64, self.states[*at].rows) {
                continue;
            }
            for keys in table.keys.chunks(LOOKED_UP) {
                let in_b = rows_of(self.b, self.tables.pairs[*at].plan_b(), keys)?;
                self.fetched.rows.each_of(*at, keys, |key, row| {
                    let is_changed = row.zip(in_b.get(key)).is_some_and(|(new, old)| new != old);
                    *updates.entry(*at).or_default() += u64::from(is_changed);
                    Ok(())
                })?;
            }
        }
        Ok(updates)
    }

    /// Leaves out what must wait, moves the table's cursor, and adds the log's keys to the job.
    fn complete_work(
        &mut self,
        at: usize,
        job: &mut TableJob<'_>,
        output: &mut RoundOutput,
    ) -> Result<()> {
        if self.states[at].refusal.is_some() {
            job.work = Work::new();
            job.scan = Scan::Nothing;
        }
        // Deletes that the log names go on, unless A may be the wrong database.
        let permit = output.ruling.permit(at);
        if permit == Permit::OnlyInserts {
            job.permit = permit;
        }
        let is_counted = self.counts_deletes(at);
        let is_guarded = is_counted && permit != Permit::All;
        let stale_deletes = self.stale_deletes(at);
        if stale_deletes > 0 && is_counted && job.may_delete() && !is_guarded {
            self.states.update(at, |state| state.pass.deletes += stale_deletes);
        }
        // The walk finds again the deletes that a comparison has postponed.
        let is_repeated =
            self.states[at].comparison.is_none() && self.states[at].postponed_deletes > 0;
        if let Some(slice) = job.scan.range() {
            if is_guarded || !job.may_delete() {
                let deletes = job.work.discard_deletes();
                job.outcome.postponed_deletes += if is_repeated { 0 } else { deletes };
            }
            let found = job.work.counts;
            if self.states[at].comparison.is_none() && found.all() > 0 {
                output.repaired.push((job.pair.name().to_owned(), found.all()));
            }
            let rows = self.fetched.tables[&at].cost.rows as u64;
            self.states.update(at, |state| {
                if slice.after.is_none() && state.comparison.is_some() {
                    state.postponed_deletes = 0;
                    state.postponed_updates = 0;
                }
                state.postponed_deletes += std::mem::take(&mut job.outcome.postponed_deletes);
                state.pass.deletes += if is_counted { found.only_in_b } else { 0 };
                state.pass.updates += found.changed;
                if slice.upto.is_none() && state.comparison.is_some() && !state.guarded.is_zero() {
                    // The sums are exact now.
                    let has_updates = permit == Permit::OnlyInserts || state.postponed_updates > 0;
                    state.guarded = Sums {
                        deletes: if state.postponed_deletes > 0 {
                            state.pass.seen_deletes
                        } else {
                            0
                        },
                        updates: if has_updates { state.pass.seen_updates } else { 0 },
                    };
                }
                state.advance(slice, rows, now());
            });
        }
        // The keys beyond the cursor include the children of the rows that a comparison wanted to delete.
        let protected = self.states[at].waiting().filter(|_| is_guarded);
        add_keys(self.b, self.fetched, at, protected.as_ref(), job)?;
        if job.outcome.postponed_deletes > 0 {
            self.states
                .update(at, |state| state.postponed_deletes += job.outcome.postponed_deletes);
        }
        Ok(())
    }

    fn write_together(
        &mut self,
        jobs: &mut [TableJob<'_>],
        before: &StateEntries,
        after: &StateEntries,
    ) -> Result<bool> {
        if self.saved.store.is_file() {
            self.save(before)?;
        }
        let tables = &self.tables.pairs;
        self.with_sides(|sides, writing| {
            if !together::write(sides, jobs, [&before[..], after].concat(), writing)? {
                return Ok(false);
            }
            retry_held(sides, tables, jobs, writing)?;
            Ok(true)
        })
    }

    /// `cause` is that of the table's comparison before this round.
    fn finish_job(
        &mut self,
        at: usize,
        job: TableJob<'_>,
        cause: Option<Cause>,
        output: &mut RoundOutput,
    ) {
        let name = job.pair.name();
        job.report_held(self.writing.events);
        if job.outcome.applied.written() > 0 {
            output.written.push((name.to_owned(), job.outcome.applied));
        }
        if let Some(size) = job.position.batch {
            self.batch_sizes.insert(name.to_owned(), size);
        }
        if job.outcome.postponed_updates > 0 {
            self.states
                .update(at, |state| state.postponed_updates += job.outcome.postponed_updates);
        }
        if let Some(skipped) = &job.outcome.skipped {
            // The rows may only wait for another table, so the first repetition follows without a pause.
            let error = too_many_held(name, skipped.rows, &skipped.why);
            self.states.update(at, |state| {
                state.compare(Cause::Refused);
                if cause == Some(Cause::Refused) && state.refusal.is_none() {
                    state.refusal = Some(paused_table(name, &error));
                }
            });
        }
        output.has_refusals |= job
            .held
            .rows
            .iter()
            .any(|(key, held)| !held.waits && !job.held.before.contains_key(key));
        if !job.held.rows.is_empty() {
            self.states.held.insert(at, job.held.rows);
        }
    }
}
