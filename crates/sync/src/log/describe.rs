//! Describes and pairs the tables, and loads their states. Rounds share the result until a schema changes.

use std::collections::{BTreeMap, HashMap};

use syncline_base::codes;
use syncline_base::error::{Error, Kind, Result};
use syncline_base::finding::Finding;

use super::new_indexes;
use super::related::Relations;
use super::renames;
use super::saved::SavedState;
use super::schemas;
use super::state::{TableState, TableStates};
use super::triggers;
use crate::endpoint::watch::{Cause, Followed, Watch};
use crate::endpoint::{Endpoint, Engine, Table};
use crate::event::Event;
use crate::guard::pause::Pauses;
use crate::guard::takeover::check_new_source;
use crate::guard::unequal_keys::may_reset_columns;
use crate::guard::{deletes, source_check};
use crate::job::TableJob;
use crate::job::context::WriteContext;
use crate::job::deferred::write_order;
use crate::options::SyncOptions;
use crate::pair::{NotCompared, Pair, Pairs};
use crate::schema::prepare::prepare;
use crate::schema::{bare, indexes};
use crate::sides::Sides;
use crate::site::filled;

/// The tables that are followed. Paused tables have no pair.
#[derive(Default)]
pub(super) struct FollowedTables {
    /// In write order. A table's index here identifies the table until the next description.
    pub pairs: Vec<Pair>,
    pub rules: Vec<WriteRules>,
    pub by_name: HashMap<String, usize>,
    pub paused: Vec<Finding>,
    pub only_b: Vec<String>,
    pub not_synced: Vec<NotCompared>,
}

/// What each round's [`TableJob`] needs to know about the other tables and sources.
pub(super) struct WriteRules {
    pub parents: Vec<usize>,
    pub may_delete: bool,
    pub checks_hidden_rows: bool,
}

/// The comparisons that the next round begins, by table. They are saved with that round's witness.
#[derive(Default)]
pub(super) struct Requests(pub BTreeMap<String, Cause>);

impl Requests {
    pub fn add(&mut self, table: &str, cause: Cause) {
        let first = self.0.entry(table.to_owned()).or_insert(cause);
        *first = cause.min(*first);
    }
}

/// Whether every change compares the table in one piece, because a key does not identify a row of A.
pub(super) fn is_read_whole(pair: &Pair) -> bool {
    pair.plan_a().is_multiset() || may_reset_columns(pair)
}

pub(super) fn followed(pairs: &[Pair], options: &SyncOptions) -> Vec<Followed> {
    let followed = |pair: &Pair| Followed {
        table: pair.a.clone(),
        plan: pair.plan_a().clone(),
        takes_logged_rows: takes_logged_rows(pair, options),
    };
    pairs.iter().map(followed).collect()
}

/// The log does not evaluate a condition. A state file would not show a late commit in B, or another sync's.
pub(super) fn takes_logged_rows(pair: &Pair, options: &SyncOptions) -> bool {
    pair.plan_a().is_multiset() && pair.plan_a().filter.is_none() && options.state_file.is_none()
}

pub(super) struct Describer<'d, 'w> {
    pub watch: &'d mut dyn Watch,
    pub b: &'d mut dyn Endpoint,
    pub saved: &'d mut SavedState,
    pub writing: &'d mut WriteContext<'w>,
    pub requests: &'d mut Requests,
    /// The previous description, which is empty at the start.
    pub previous: &'d FollowedTables,
    /// At the start, a problem ends the sync. Once a round was written, the sync waits for the fix.
    pub has_synced: bool,
    /// Whether the next round compares every table, besides the `requests`.
    pub compares_all: bool,
}

impl Describer<'_, '_> {
    pub fn run(mut self, mut pauses: Pauses) -> Result<(FollowedTables, TableStates, Relations)> {
        let options = self.writing.options;
        let mut found = self.pair(&mut pauses)?;
        if self.has_synced && self.pause_unfollowable(&found.pairs, &mut pauses)? {
            found = self.pair(&mut pauses)?;
        }
        if self.pause_unloadable(&found.pairs, &mut pauses)? {
            found = self.pair(&mut pauses)?;
        }
        let mut sides = Sides { a: self.watch.source(), b: &mut *self.b };
        self.saved.reload(&mut sides, options)?;
        let pairs: Vec<Pair> =
            write_order(&found.pairs).into_iter().map(|at| found.pairs[at].clone()).collect();
        if self.previous.pairs.is_empty() {
            let overlapping = self.saved.overlapping(self.b, &pairs)?;
            self.saved.write(self.b, &overlapping)?;
        }
        if options.create {
            renames::record(self.b, &pairs, self.saved)?;
        }
        let mut states = self.load_states(&pairs)?;
        let rules = self.check_sources(&pairs, &found.only_b, &pauses)?;
        self.postpone_new_indexes(&pairs, &mut states)?;
        // Bare tables differ on purpose. They are described again when they have their constraints.
        if bare::pending(&mut Sides { a: self.watch.source(), b: &mut *self.b }, &pairs)?.is_empty()
        {
            schemas::warn(
                &mut Sides { a: self.watch.source(), b: &mut *self.b },
                &pairs,
                self.writing.events,
            )?;
        }
        self.warn_of_triggers(&pairs);
        let relations = self.follow(&pairs)?;
        let tables = FollowedTables {
            by_name: pairs.iter().map(|pair| pair.name().to_owned()).zip(0..).collect(),
            pairs,
            rules,
            paused: pauses.report(source_check::vanished(&self.writing.sources, &found.only_b)),
            only_b: found.only_b.into_iter().map(|table| table.name).collect(),
            not_synced: found.not_compared,
        };
        Ok((tables, states, relations))
    }

    /// Fails if no table is left. That ends the watch, which could not confirm any log without rounds.
    fn pair(&mut self, pauses: &mut Pauses) -> Result<Pairs> {
        let mut sides = Sides { a: self.watch.source(), b: &mut *self.b };
        let prepared = prepare(
            &mut sides,
            self.writing.options,
            pauses,
            self.writing.events,
            self.writing.stop,
            |b, found, pauses| {
                renames::pause(b, &found.pairs, self.saved, pauses)?;
                forget_incomplete(b, found, self.saved, self.requests)
            },
        );
        let cause = match prepared {
            Ok(found) if found.pairs.is_empty() => {
                let what = format!("{} has no table to follow", sides.a.address());
                Error::invalid(codes::NO_SUCH_TABLE, what)
                    .hint("check the address, --tables and --exclude")
            }
            Err(cause) if pauses.is_total => cause,
            result => return result,
        };
        let kind = if self.has_synced { Kind::Retry } else { cause.kind() };
        Err(Error::new(kind, cause.code(), cause.message()).hint(cause.hint_text()))
    }

    /// Pauses the tables that the watch cannot follow. Returns whether there were any.
    fn pause_unfollowable(&mut self, pairs: &[Pair], pauses: &mut Pauses) -> Result<bool> {
        let problems = self.watch.table_problems(&followed(pairs, self.writing.options))?;
        for (table, problem) in &problems {
            let cause = Error::invalid(codes::LOG_UNAVAILABLE, problem)
                .hint("the table resumes when you have made this change in A");
            pauses.refuse(table, cause)?;
        }
        Ok(!problems.is_empty())
    }

    /// Pauses the tables that cannot begin to be followed, or fails at the start. Returns whether there were any.
    fn pause_unloadable(&mut self, pairs: &[Pair], pauses: &mut Pauses) -> Result<bool> {
        let mut refusals = Vec::new();
        if self.b.site().is_some() {
            let mut sides = Sides { a: self.watch.source(), b: &mut *self.b };
            let check =
                |writing: &mut WriteContext<'_>| filled::conflicts(&mut sides, pairs, writing);
            refusals = self.saved.lend(self.writing, check)?;
        } else if !self.writing.options.allow_triggers {
            let states = self.saved.tables(self.b)?;
            let is_new = |pair: &&Pair| states.get(pair.name()).is_none_or(TableState::is_loading);
            let triggers = triggers::firing(self.b, &Vec::from_iter(pairs.iter().filter(is_new)))?;
            if !triggers.is_empty() && !self.has_synced {
                return Err(triggers::refusal(&triggers));
            }
            for of_table in triggers.chunk_by(|a, b| a.table == b.table) {
                refusals.push((of_table[0].table.clone(), triggers::refusal(of_table)));
            }
        }
        let has_any = !refusals.is_empty();
        refusals.into_iter().try_for_each(|(table, cause)| pauses.refuse(&table, cause))?;
        Ok(has_any)
    }

    fn load_states(&mut self, pairs: &[Pair]) -> Result<TableStates> {
        let mut saved = self.saved.tables(self.b)?;
        let mut states = TableStates::default();
        let mut removals = Vec::new();
        for (at, pair) in pairs.iter().enumerate() {
            let (_, held) = self.saved.store.load(self.b, pair)?;
            let state = saved.remove(pair.name());
            let cause = self.cause_to_compare(pair, state.as_ref());
            let mut state = state.unwrap_or_default();
            if let Some(cause) = cause {
                // The cursor and the held rows may belong to other columns.
                removals
                    .extend(held.keys().map(|key| (self.saved.store.held_name(pair, key), None)));
                state.slot.clone_from(&pair.slot);
                state.comparison = None;
                self.requests.add(pair.name(), cause);
            } else if !held.is_empty() {
                states.held.insert(at, held);
            }
            states.push(state);
        }
        // The floor moves on without the remaining tables, so they must be compared when they return.
        for table in saved.keys() {
            removals.push(self.saved.table_entry(table, None)?);
        }
        self.saved.write(self.b, &removals)?;
        states.unsaved.clear();
        Ok(states)
    }

    /// Why the saved state says nothing about this table, if that is so.
    fn cause_to_compare(&mut self, pair: &Pair, state: Option<&TableState>) -> Option<Cause> {
        let is_start = self.previous.pairs.is_empty();
        match state {
            None if self.previous.paused.iter().any(|it| it.subject == pair.name()) => {
                Some(Cause::Resumed)
            }
            None if is_start && self.saved.was_void => Some(Cause::TargetChanged),
            None => Some(Cause::FirstLoad),
            Some(state) if state.slot != pair.slot => Some(Cause::Altered),
            Some(_) if is_start && self.saved.store.is_file() => {
                self.is_empty_in_b(pair).then_some(Cause::TargetChanged)
            }
            Some(_) => None,
        }
    }

    /// A state file has no stamps, but a new B at least shows by its empty tables. An error counts as a doubt.
    fn is_empty_in_b(&mut self, pair: &Pair) -> bool {
        !matches!(self.b.nth_key(pair.plan_b(), None, 1), Ok(Some(_)))
            && !matches!(self.watch.source().nth_key(pair.plan_a(), None, 1), Ok(None))
    }

    /// Records this source in B, and warns of other sources.
    fn check_sources(
        &mut self,
        pairs: &[Pair],
        only_b: &[Table],
        pauses: &Pauses,
    ) -> Result<Vec<WriteRules>> {
        let all: Vec<&Pair> = pairs.iter().collect();
        let job = |at| TableJob::new(&all, at, Default::default(), self.b.engine());
        let mut jobs: Vec<_> = (0..all.len()).map(job).collect();
        let mut sides = Sides { a: self.watch.source(), b: &mut *self.b };
        let entries = self.saved.lend(self.writing, |writing| {
            source_check::load(&mut sides, &mut jobs, only_b, writing)?;
            deletes::load(sides.b, pauses, writing)?;
            for pair in pairs.iter().filter(|pair| writing.sources.was_interrupted(pair)) {
                self.requests.add(pair.name(), Cause::TargetChanged);
            }
            // A log that goes on from the saved position shows the same database, even on another machine.
            let is_compared =
                |it: &&Pair| self.compares_all || self.requests.0.contains_key(it.name());
            check_new_source(&mut sides, pairs.iter().filter(is_compared), writing)?;
            source_check::record(sides.b, &jobs, writing)?;
            filled::update(sides.b, pairs, writing)
        })?;
        self.saved.write(self.b, &entries)?;
        let rules = |job: &TableJob<'_>| WriteRules {
            parents: job.links.parents.iter().map(|parent| parent.at).collect(),
            may_delete: !pauses.is_parent(job.pair.name()),
            // Another source may start at any time before the next description.
            checks_hidden_rows: job.pair.plan_b().filter.is_some() && self.b.site().is_none(),
        };
        Ok(jobs.iter().map(rules).collect())
    }

    fn postpone_new_indexes(&mut self, pairs: &[Pair], states: &mut TableStates) -> Result<()> {
        let options = self.writing.options;
        if !options.create || self.b.site().is_some() {
            return Ok(());
        }
        let mut sides = Sides { a: self.watch.source(), b: &mut *self.b };
        let new = new_indexes::find(&mut sides, pairs, states)?;
        for note in indexes::postpone(&mut sides, &new, options)? {
            (self.writing.events)(Event::Note(&note));
        }
        if new.is_empty() { Ok(()) } else { self.saved.reload(&mut sides, options) }
    }

    /// Pairing has named the triggers. SQLite's are disabled while a sync writes.
    fn warn_of_triggers(&mut self, pairs: &[Pair]) {
        let has_triggers = pairs.iter().any(|pair| pair.b.user_triggers().next().is_some());
        if has_triggers && self.b.engine() != Engine::Sqlite {
            (self.writing.events)(Event::Note(
                "what B's triggers change in other rows or tables stays wrong until the walk or --finish repairs it; \
                 disable or drop these triggers until the cut-over",
            ));
        }
    }

    fn follow(&mut self, pairs: &[Pair]) -> Result<Relations> {
        let cascades = self.watch.unlogged_cascades()?;
        let relations = Relations::new(
            pairs,
            &mut Sides { a: self.watch.source(), b: &mut *self.b },
            cascades,
        )?;
        let mut tables = followed(pairs, self.writing.options);
        tables.extend_from_slice(relations.watched());
        for warning in self.watch.follow(&tables)?.iter().chain(relations.warnings()) {
            (self.writing.events)(Event::Note(warning));
        }
        Ok(relations)
    }
}

/// Voids the states of the tables that `--create` is about to create or extend. If B had such a table or column
/// before, the state from that time would leave it empty.
fn forget_incomplete(
    b: &mut dyn Endpoint,
    found: &Pairs,
    saved: &mut SavedState,
    requests: &mut Requests,
) -> Result<()> {
    let states = saved.tables(b)?;
    if states.is_empty() {
        return Ok(());
    }
    let mut entries = Vec::new();
    for table in found.only_a.iter().filter(|table| states.contains_key(&table.name)) {
        requests.add(&table.name, Cause::FirstLoad);
        entries.push(saved.table_entry(&table.name, None)?);
    }
    for pair in found.pairs.iter().filter(|pair| !pair.agreement.only_a.is_empty()) {
        if let Some(state) = states.get(pair.name()) {
            let void = TableState { slot: String::new(), ..state.clone() };
            entries.push(saved.table_entry(pair.name(), Some(&void))?);
        }
    }
    saved.write(b, &entries)
}
