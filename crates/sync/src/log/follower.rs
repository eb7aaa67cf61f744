//! Runs the rounds, and keeps what they share.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::{Duration, Instant};

use syncline_base::error::{Error, Result};
use syncline_base::{codes, test_hooks};

use super::ahead::{NextSlice, ReadAhead};
use super::closing::Closing;
use super::describe::{Describer, FollowedTables, Requests};
use super::failures::TableFailures;
use super::reading::{RoundInput, RoundReader};
use super::related::Relations;
use super::saved::SavedState;
use super::schedule::RoundSchedule;
use super::slices::Slicer;
use super::stall::StallLimit;
use super::state::{TableState, TableStates};
use super::writing::{RoundOutput, RoundWriter};
use crate::contention::is_contention;
use crate::endpoint::watch::{Begun, Cause, CheckpointUpdate, Watch};
use crate::endpoint::{Applied, Endpoint};
use crate::event::{Event, Events};
use crate::guard::deletes::{self, Ruling};
use crate::guard::pause::{Pauses, is_rejected_statement};
use crate::job::permit::Permit;
use crate::memory::SyncMemory;
use crate::options::SyncOptions;
use crate::pair::times::Seen;
use crate::schema::counters;

use crate::job::context::WriteContext;
use crate::job::rate::Rate;
use crate::memory::retries::Due;
use crate::record::keep::StateStore;
use crate::record::sources::Sources;
use crate::sides::{Side, Sides};

/// How long a large row may delay the log's next changes.
const UPLOAD_TURN: Duration = Duration::from_secs(3);

/// The result of [`Follower::round`].
#[derive(Debug, Default)]
pub struct RoundSummary {
    /// False if the round gave way to a lock or to DDL. The next round then repeats its work.
    pub is_written: bool,
    /// The error to which the round gave way, if there was one.
    pub(crate) obstacle: Option<Error>,
    pub written: Vec<(String, Applied)>,
    /// The comparisons that began with this round.
    pub begun: Vec<(String, Cause)>,
    /// The rows that the walk found to differ, by table.
    pub repaired: Vec<(String, u64)>,
}

/// What a process remembers across its connections to the source.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct RunHistory {
    /// Whether a round has been written.
    pub has_synced: bool,
    /// Set once the state records the named slot as this sync's own.
    pub slot: Option<SlotOrigin>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SlotOrigin {
    EarlierRun,
    ThisRun,
}

/// What the next round has to do before it can read.
enum Stage {
    /// Start the watch.
    Unstarted,
    /// Describe the tables, and load their states.
    Undescribed(SavedState),
    Described(SavedState, Box<Relations>),
}

impl Stage {
    /// Any change of a schema, and any doubt about the states in memory, leads here.
    fn describe_again(&mut self) {
        *self = match std::mem::replace(self, Stage::Unstarted) {
            Stage::Described(saved, _) => Stage::Undescribed(saved),
            earlier => earlier,
        };
    }

    fn described(&mut self, relations: Relations) {
        let Stage::Undescribed(saved) = std::mem::replace(self, Stage::Unstarted) else {
            unreachable!("only undescribed tables are described");
        };
        *self = Stage::Described(saved, Box::new(relations));
    }

    fn saved(&mut self) -> &mut SavedState {
        match self {
            Stage::Undescribed(saved) | Stage::Described(saved, _) => saved,
            Stage::Unstarted => unreachable!("the watch has started"),
        }
    }

    fn relations(&mut self) -> &mut Relations {
        let Stage::Described(_, relations) = self else { unreachable!("the tables are described") };
        relations
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Progress {
    /// Once no comparison is pending, one more round retries the held rows, checks B's stamps and builds the indexes.
    NeedsClosingRound,
    /// That round and all later ones were written.
    Closed,
}

/// Follows one connection to a source.
pub struct Follower {
    pub(crate) history: RunHistory,
    /// The named slot, whose record may not be stored yet.
    claimed_slot: Option<SlotOrigin>,
    watch: Box<dyn Watch>,
    pub(crate) b: Box<dyn Endpoint>,
    pub(super) options: Arc<SyncOptions>,
    stage: Stage,
    progress: Progress,
    /// False before the first round, and from the start of a write until its round is confirmed.
    is_write_confirmed: bool,
    /// The side that an error would come from. While that is B, an error leaves the watch intact.
    pub(super) in_use: Side,
    pub(super) tables: Arc<FollowedTables>,
    pub(super) states: TableStates,
    requests: Requests,
    /// What the delete guard has allowed in the last round.
    pub(super) ruling: Ruling,
    /// Whether the next closing round looks for the rows whose deletes wait.
    is_recount_due: bool,
    /// Why the next round must compare every table.
    request_for_all: Option<Cause>,
    pub(super) failures: TableFailures,
    schedule: RoundSchedule,
    slicer: Slicer,
    ahead: Option<ReadAhead>,
    stall_limit: StallLimit,
    batch_sizes: HashMap<String, usize>,
    sources: Sources,
    rate: Rate,
    pub(crate) memory: SyncMemory,
    /// What all rounds have written, by table.
    pub(super) applied: HashMap<String, Applied>,
    /// The tables in which a round has found a difference or written a row, since the cut-over last took this set.
    pub(super) differed: BTreeSet<String>,
    /// Whether something in the log has begun a comparison, since the cut-over last took this flag.
    pub(super) has_started_over: bool,
}

impl Follower {
    /// The first round starts the watch.
    pub(crate) fn new(
        mut watch: Box<dyn Watch>,
        mut b: Box<dyn Endpoint>,
        options: &SyncOptions,
        history: RunHistory,
    ) -> Follower {
        assert!(!options.dry_run, "a log is not followed in a dry run");
        let mut options = SyncOptions { pause_tables: true, ..options.clone() };
        options.selection.versions.clear();
        Follower {
            rate: Rate::apply_to(&mut Sides { a: watch.source(), b: &mut *b }, options.limit_rate),
            request_for_all: options.compare_all.then_some(Cause::TargetChanged),
            watch,
            b,
            options: Arc::new(options),
            history,
            claimed_slot: None,
            stage: Stage::Unstarted,
            progress: Progress::NeedsClosingRound,
            is_write_confirmed: false,
            in_use: Side::A,
            tables: Arc::default(),
            states: TableStates::default(),
            requests: Requests::default(),
            ruling: Ruling::default(),
            is_recount_due: false,
            failures: TableFailures::default(),
            schedule: RoundSchedule::new(),
            slicer: Slicer::default(),
            ahead: None,
            has_started_over: false,
            stall_limit: StallLimit::default(),
            batch_sizes: HashMap::new(),
            sources: Sources::default(),
            memory: SyncMemory { upload_turn: Some(UPLOAD_TURN), ..SyncMemory::default() },
            applied: HashMap::new(),
            differed: BTreeSet::new(),
        }
    }

    pub(crate) fn watch(&mut self) -> &mut dyn Watch {
        &mut *self.watch
    }

    pub(crate) fn target(&mut self) -> &mut dyn Endpoint {
        &mut *self.b
    }

    pub(crate) fn sides(&mut self) -> Sides<'_> {
        Sides { a: self.watch.source(), b: &mut *self.b }
    }

    /// Whether the last error came from B, so that the rounds can go on after [`Self::replace_target`]. That keeps a
    /// temporary slot, and saves a comparison of everything.
    pub(crate) fn can_continue(&self) -> bool {
        self.in_use == Side::B
    }

    pub(crate) fn replace_target(&mut self, b: Box<dyn Endpoint>) {
        self.b = b;
        self.b.limit_rate(self.options.limit_rate);
        self.stage.describe_again();
    }

    /// Makes the next round begin a comparison of every table.
    pub(crate) fn compare_all(&mut self, cause: Cause) {
        self.request_for_all = Some(self.request_for_all.map_or(cause, |other| other.min(cause)));
    }

    /// Makes the next comparisons write the held rows, even those that have not changed.
    pub(super) fn force_retry(&mut self) {
        Arc::make_mut(&mut self.options).force_retry = true;
    }

    /// Records the cut-over, after which no sync from this A writes to B.
    pub(super) fn record_finished(&mut self) -> Result<()> {
        self.in_target(|saved, b| saved.store.record_finished(b))
    }

    /// Whether B equals the last snapshot, apart from held rows and paused tables.
    pub(crate) fn is_settled(&self) -> bool {
        self.progress == Progress::Closed
            && self.request_for_all.is_none()
            && self.requests.0.is_empty()
    }

    /// Waits at most `limit`, and returns whether a round has something to do.
    pub(crate) fn wait(&mut self, limit: Duration) -> Result<bool> {
        if test_hooks::is_stepped() {
            return Ok(true);
        }
        self.in_use = Side::A;
        self.schedule_walk();
        let until_round = self.schedule.until_round(!self.states.held.is_empty());
        if !self.is_settled()
            || !self.slicer.due.is_empty()
            || self.memory.rows_in_transit > 0
            || until_round.is_zero()
        {
            return Ok(true);
        }
        self.watch.wait(limit.min(until_round)).map_err(|error| self.skip_undecodable_log(error))
    }

    /// A slot would send the same undecodable record for ever. This stores that every table must be compared, and then
    /// drops the slot. Returns the error that ends this follower.
    fn skip_undecodable_log(&mut self, error: Error) -> Error {
        if error.code() != codes::LOG_UNDECODABLE {
            return error;
        }
        let saved = self.stage.saved();
        let skipped = saved.require_comparisons(&mut *self.b, &self.tables.pairs, Cause::LogLost);
        skipped.and_then(|()| self.watch.release()).err().unwrap_or(error)
    }

    fn schedule_walk(&mut self) {
        if self.schedule.take_walk() {
            self.slicer.schedule_walk(&self.tables.pairs, &self.states, self.options.walk_within);
        }
    }

    pub(crate) fn round(
        &mut self,
        stop: &AtomicBool,
        events: &mut Events<'_>,
    ) -> Result<RoundSummary> {
        let options = self.options.clone();
        let mut writing = WriteContext::new(&options, stop, events, StateStore::placeholder());
        self.swap_shared(&mut writing);
        self.in_use = Side::A;
        let result = self.attempt(&mut writing);
        self.swap_shared(&mut writing);
        if !result.as_ref().is_ok_and(|summary| summary.is_written) {
            self.progress = Progress::NeedsClosingRound;
        }
        if !matches!(self.stage, Stage::Unstarted) && self.stage.saved().has_taken_over() {
            self.history.slot = self.history.slot.or(self.claimed_slot);
        }
        result.or_else(|error| self.give_way(error))
    }

    /// Exchanges the parts of a write context that outlive the round.
    fn swap_shared(&mut self, writing: &mut WriteContext<'_>) {
        std::mem::swap(&mut self.rate, &mut writing.rate);
        std::mem::swap(&mut self.memory, &mut writing.memory);
        std::mem::swap(&mut self.sources, &mut writing.sources);
    }

    /// Abandons the round. Returns the error if the next round would not fare better.
    fn give_way(&mut self, error: Error) -> Result<RoundSummary> {
        if matches!(self.stage, Stage::Unstarted) {
            return Err(error);
        }
        if error.code() == codes::LOG_UNDECODABLE {
            self.in_use = Side::A;
            return Err(self.skip_undecodable_log(error));
        }
        if self.watch.abandon().is_err()
            || matches!(error.code(), codes::TARGET_CHANGED | codes::SYNC_REPLACED)
        {
            self.in_use = Side::A;
            return Err(error);
        }
        if error.code() == codes::KEYS_OUT_OF_ORDER {
            self.note_disorder(Some(&error));
        } else if self.failures.record(&error)
            || self.b.site().is_some() && self.failures.record_lock(&error)
        {
            self.stage.describe_again();
        } else if !is_contention(&error) {
            return Err(error);
        }
        Ok(RoundSummary { obstacle: Some(error), ..RoundSummary::default() })
    }

    fn attempt(&mut self, writing: &mut WriteContext<'_>) -> Result<RoundSummary> {
        writing.check_stop()?;
        let (ahead, described) = (self.ahead.take(), self.tables.clone());
        self.prepare(writing)?;
        let tables = self.tables.clone();
        let ahead = ahead.filter(|_| Arc::ptr_eq(&described, &tables));
        let needs_closing = self.progress == Progress::NeedsClosingRound;
        let is_closing = needs_closing && !self.states.is_comparing();
        let retries_held =
            is_closing || self.schedule.is_retry_due() || writing.memory.rows_in_transit > 0;
        // This schedule decides when the held rows are read, and those that wait are then retried.
        let retries = &mut writing.memory.retries;
        retries.wake_waiting();
        retries.begin_round();
        if !retries_held {
            retries.due = Due::Waiting;
        }
        test_hooks::pause("idle");
        let mut counters = Vec::new();
        if is_closing {
            writing.memory.counters.clear();
        }
        if is_closing || !self.states.is_comparing() && self.schedule.take_counters() {
            counters = counters::read(&mut self.sides(), &tables.pairs, writing)?;
        }
        let started = Instant::now();
        let read = self.read(&tables, retries_held, ahead);
        self.watch.take_notes().iter().for_each(|note| (writing.events)(Event::Note(note)));
        let Some((mut input, update)) = read? else {
            return Ok(RoundSummary::default());
        };
        self.stall_limit.succeeded(started.elapsed());
        // A table without a key is compared at each update, which needs no closing round.
        let is_routine =
            |state: &TableState| state.comparison.is_some_and(|it| it.cause == Cause::NoKey);
        let was_comparing = self
            .states
            .unfinished()
            .any(|(_, state)| state.refusal.is_none() && !is_routine(state));
        // A slice would undo what the application has written in B since a cut-over, however recent.
        if input.fetched.tables.values().any(|table| table.slice.is_some()) {
            self.in_target(|saved, b| saved.store.ensure_unfinished(b))?;
        }
        self.count_surplus(&input, &mut writing.memory.guard)?;
        self.is_write_confirmed = false;
        let (mut output, ahead) = self.write(&tables, &mut input, update, writing)?;
        self.watch.confirm()?;
        self.is_write_confirmed = true;
        self.history.has_synced = true;

        self.slicer.succeeded(&tables.pairs, &self.states, &input.fetched, started.elapsed());
        self.schedule.round_written(started.elapsed(), retries_held);
        self.record(&input, &output);
        self.follow_ruling(std::mem::take(&mut output.ruling));
        self.in_use = Side::B;
        counters::catch_up(&mut *self.b, counters, &tables.pairs, writing)?;
        self.in_use = Side::A;
        self.keep_ahead(ahead);
        self.check_times(&input, writing)?;
        let has_changed_b = is_closing && self.close(writing)?;
        let is_open = has_changed_b
            || was_comparing
            || self.states.is_comparing()
            || needs_closing && !is_closing;
        self.progress = if is_open { Progress::NeedsClosingRound } else { Progress::Closed };
        self.audit(&input);
        let RoundOutput { written, repaired, .. } = output;
        Ok(RoundSummary { is_written: true, obstacle: None, written, begun: input.begun, repaired })
    }

    /// Does what is due before the snapshot.
    fn prepare(&mut self, writing: &mut WriteContext<'_>) -> Result<()> {
        if matches!(self.stage, Stage::Unstarted) {
            let mut saved =
                SavedState::open(&mut self.sides(), writing.options, &mut writing.memory)?;
            if let Some(slot) = self.watch.named_slot()? {
                saved.claim_slot(&mut *self.b, &slot, self.history.slot.is_some())?;
                self.claimed_slot =
                    Some(if slot.exists { SlotOrigin::EarlierRun } else { SlotOrigin::ThisRun });
            }
            let cause = self.watch.start(&saved.checkpoint(&mut *self.b)?)?;
            if let Some(cause) = cause.filter(|_| !saved.was_void) {
                self.compare_all(cause);
            }
            self.stage = Stage::Undescribed(saved);
        }
        let is_review = self.schedule.take_review();
        if is_review {
            self.is_recount_due = true;
            self.stage.describe_again();
        }
        let is_described = matches!(self.stage, Stage::Described(..));
        if self.schedule.take_verification() || !is_described {
            self.in_target(|saved, b| saved.verify(b))?;
            // A load begins no snapshot in B, whose end would make B describe its tables again.
            if self.states.is_comparing() {
                self.in_target(|_, b| b.end())?;
            }
        }
        if !is_described {
            self.describe(is_review, writing)?;
        }
        if let Some(cause) = self.request_for_all.take() {
            for pair in &self.tables.pairs {
                self.requests.add(pair.name(), cause);
            }
            self.retry_refused();
        }
        self.schedule_walk();
        Ok(())
    }

    fn in_target(
        &mut self,
        work: impl FnOnce(&mut SavedState, &mut dyn Endpoint) -> Result<()>,
    ) -> Result<()> {
        self.in_use = Side::B;
        work(self.stage.saved(), &mut *self.b)?;
        self.in_use = Side::A;
        Ok(())
    }

    /// A review also tries the tables that were paused because they kept failing.
    fn describe(&mut self, is_review: bool, writing: &mut WriteContext<'_>) -> Result<()> {
        let mut pauses = Pauses::new(writing.options);
        if !is_review {
            self.failures.pause(&mut pauses)?;
        }
        let describer = Describer {
            watch: &mut *self.watch,
            b: &mut *self.b,
            saved: self.stage.saved(),
            writing,
            requests: &mut self.requests,
            previous: &self.tables,
            has_synced: self.history.has_synced,
            compares_all: self.request_for_all.is_some(),
        };
        let (tables, states, relations) = describer.run(pauses)?;
        self.failures.retain(|table| !is_review || tables.by_name.contains_key(table));
        self.requests.0.retain(|table, _| tables.by_name.contains_key(table));
        self.tables = Arc::new(tables);
        self.states = states;
        self.stage.described(relations);
        self.progress = Progress::NeedsClosingRound;
        self.slicer.due.clear();
        self.retry_refused();
        // An excluded table may be dropped while the sync runs.
        Arc::make_mut(&mut self.options).allow_unknown_excludes = true;
        Ok(())
    }

    fn retry_refused(&mut self) {
        let refused = self.states.unfinished().filter(|(_, state)| state.refusal.is_some());
        self.slicer.due.extend(refused.map(|(at, _)| at));
    }

    /// Returns `None` if the round must be repeated because of DDL.
    fn read<'t>(
        &mut self,
        tables: &'t FollowedTables,
        retries_held: bool,
        ahead: Option<ReadAhead>,
    ) -> Result<Option<(RoundInput<'t>, CheckpointUpdate)>> {
        let Begun::Changes(changes) = self.watch.begin()? else {
            self.stage.describe_again();
            return Ok(None);
        };
        test_hooks::pause("begun");
        let reader = RoundReader {
            watch: &mut *self.watch,
            b: &mut *self.b,
            tables,
            states: &mut self.states,
            relations: self.stage.relations(),
            slicer: &self.slicer,
            options: &self.options,
            ahead,
            stall_limit: &mut self.stall_limit,
            retries_held,
            is_write_confirmed: self.is_write_confirmed,
        };
        let input = reader.read(changes, &self.requests);
        let input = input.and_then(|input| self.audit_snapshot().map(|()| input));
        match input {
            Ok(input) => Ok(self.watch.end()?.map(|update| (input, update))),
            // The watch knows whether DDL was the cause.
            Err(error) if is_rejected_statement(&error) && matches!(self.watch.end(), Ok(None)) => {
                Ok(None)
            }
            Err(error) => Err(error),
        }
    }

    /// Also returns the slice that was read meanwhile.
    fn write<'t>(
        &mut self,
        tables: &'t FollowedTables,
        input: &mut RoundInput<'t>,
        update: CheckpointUpdate,
        writing: &mut WriteContext<'_>,
    ) -> Result<(RoundOutput, Option<Result<ReadAhead>>)> {
        let next = NextSlice::after(&input.fetched, &tables.pairs, &self.states, &self.slicer);
        let saved = self.stage.saved();
        let writer = RoundWriter {
            b: &mut *self.b,
            tables,
            states: &mut self.states,
            saved,
            fetched: &mut input.fetched,
            writing,
            batch_sizes: &mut self.batch_sizes,
        };
        let a = self.watch.source();
        let mut read = |next: NextSlice| {
            next.read(a, &tables.pairs)
                .map_err(|error| error.with_table(tables.pairs[next.at].name()))
        };
        let (output, ahead) = std::thread::scope(|scope| {
            let reader = next.map(|next| scope.spawn(move || read(next)));
            let output = writer.write(update, &input.fragile);
            (
                output,
                reader.map(|it| it.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))),
            )
        });
        if output.is_err() {
            self.in_use = Side::B;
            self.stage.describe_again();
        }
        self.note_disorder(
            ahead.as_ref().and_then(|ahead| ahead.as_ref().err()).filter(|_| output.is_err()),
        );
        Ok((output?, ahead))
    }

    /// After any other error, the next round reads the slice itself, and meets the error again if it lasts.
    fn keep_ahead(&mut self, ahead: Option<Result<ReadAhead>>) {
        self.note_disorder(ahead.as_ref().and_then(|ahead| ahead.as_ref().err()));
        self.ahead = ahead.and_then(Result::ok);
    }

    /// The endpoint sorts such a table from now on. The earlier slices relied on the engine's order.
    fn note_disorder(&mut self, error: Option<&Error>) {
        if let Some(table) =
            error.filter(|it| it.code() == codes::KEYS_OUT_OF_ORDER).and_then(Error::table)
        {
            self.requests.add(table, Cause::Unexplained);
        }
    }

    fn check_times(
        &mut self,
        input: &RoundInput<'_>,
        writing: &mut WriteContext<'_>,
    ) -> Result<()> {
        let sides = &mut Sides { a: self.watch.source(), b: &mut *self.b };
        for (at, table) in &input.fetched.tables {
            let (pair, times) = (&self.tables.pairs[*at], &mut writing.memory.times);
            let seen = if table.slice.is_some() { Seen::BothSides } else { Seen::Changes(None) };
            times.check(sides, pair, seen, writing.events)?;
            if self.states.held_keys(*at).next().is_some() {
                times.explain(sides.a, pair, writing.events)?;
            }
        }
        Ok(())
    }

    /// Records a round that was written.
    fn record(&mut self, input: &RoundInput<'_>, output: &RoundOutput) {
        let tables = &self.tables;
        let fetched = &input.fetched.tables;
        self.requests.0.clear();
        self.has_started_over |=
            input.begun.iter().any(|(_, cause)| !matches!(cause, Cause::FirstLoad | Cause::Finish));
        self.failures
            .retain(|table| !tables.by_name.get(table).is_some_and(|at| fetched.contains_key(at)));
        for (table, applied) in &output.written {
            *self.applied.entry(table.clone()).or_default() += *applied;
            self.differed.insert(table.clone());
        }
        let differing = fetched.iter().filter(|(_, table)| table.differences > 0);
        self.differed.extend(differing.map(|(at, _)| tables.pairs[*at].name().to_owned()));
        let is_refused = self.states.unfinished().any(|(_, state)| state.refusal.is_some());
        if is_refused || output.has_refusals || !tables.paused.is_empty() {
            self.schedule.review_soon();
        }
        if self.options.force_retry && !self.states.is_comparing() {
            Arc::make_mut(&mut self.options).force_retry = false;
        }
    }

    /// Goes on with the comparisons that the guard no longer stops, and compares the tables whose changes need no
    /// longer wait.
    fn follow_ruling(&mut self, ruling: Ruling) {
        if !ruling.approved.is_empty() {
            self.retry_refused();
        }
        let has_waited = !self.ruling.stops.is_empty();
        self.ruling = ruling;
        if !self.ruling.stops.is_empty() {
            self.schedule.review_soon();
        } else if has_waited || !self.ruling.approved.is_empty() {
            self.resume_postponed();
        }
    }

    fn resume_postponed(&mut self) {
        for (at, state) in self.states.all().iter().enumerate() {
            let is_due = (state.postponed_deletes + state.postponed_updates > 0
                || !state.guarded.is_zero())
                && state.comparison.is_none()
                && state.refusal.is_none();
            if is_due && self.tables.rules[at].may_delete && self.ruling.permit(at) == Permit::All {
                self.requests.add(self.tables.pairs[at].name(), Cause::Resumed);
            }
        }
    }

    /// Completes the comparisons that have ended. Returns whether B has got constraints, so that another round is needed.
    fn close(&mut self, writing: &mut WriteContext<'_>) -> Result<bool> {
        let tables = self.tables.clone();
        self.resume_postponed();
        if self.states.is_comparing() {
            return Ok(false);
        }
        // A comparison that has just ended gets no successor before the next review.
        if std::mem::take(&mut self.is_recount_due) {
            for at in self.possibly_repaired()? {
                self.requests.add(tables.pairs[at].name(), Cause::Resumed);
            }
        }
        if self.ruling.stops.is_empty() {
            deletes::accept_paused(writing);
        }
        self.in_use = Side::B;
        let closing = Closing {
            sides: &mut Sides { a: self.watch.source(), b: &mut *self.b },
            saved: self.stage.saved(),
            pairs: &tables.pairs,
            is_loaded: self.states.unfinished().next().is_none(),
        };
        let has_changed_b = closing.run(writing);
        if !matches!(has_changed_b, Ok(false)) {
            self.stage.describe_again();
        }
        if has_changed_b.is_ok() {
            self.in_use = Side::A;
        }
        has_changed_b
    }

    fn audit_snapshot(&mut self) -> Result<()> {
        if !test_hooks::is_stepped() {
            return Ok(());
        }
        let followed = super::describe::followed(&self.tables.pairs, &self.options);
        super::audit::snapshot(self.watch.source(), followed.iter())
    }

    fn audit(&self, input: &RoundInput<'_>) {
        if !test_hooks::is_stepped() {
            return;
        }
        let name = |at: usize| self.tables.pairs[at].name().to_owned();
        let cursors = self
            .states
            .unfinished()
            .filter_map(|(at, state)| Some((name(at), state.waiting()?.after)));
        let compared = input.fetched.tables.iter().filter(|(_, table)| table.slice.is_some());
        super::audit::confirmed(cursors.collect(), compared.map(|(at, _)| name(*at)).collect());
    }
}
