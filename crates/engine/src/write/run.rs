//! Running a program on the writer: its steps, its transactions, and what each failure takes with it.
//!
//! | mode | a transaction of the client's is | its end |
//! | --- | --- | --- |
//! | grouped | a unit of the group, beside others' | shares the group's sync |
//! | alone | a group of its own | its own sync |
//!
//! `schedule` chooses the mode for each request.

use std::time::{Duration, Instant};

use syncline_base::change::{Position, Timestamp, quoted};
use syncline_base::codes;
use syncline_base::error::{Error, Kind, Result};
use syncline_protocol::acknowledge::Level;
use syncline_store::sqlite::text::{
    Begin, Control, StatementKind, begins_with, dropped_table, is_plain_vacuum,
};
use syncline_store::sqlite::{
    Budget, Draws, Footprint, Point, ResultQuota, SqliteStore, Statement, StatementFailure,
    StatementResult, broken_key, check_name,
};

use super::commit::admit;
use super::idempotency::{IdempotentRequest, StoredAnswers};
use super::job::{AskedLevels, SystemWrite};
use super::leader::Leader;
use super::locks;
use super::unacknowledged::Waiver;
use crate::replica::Replica;
use crate::replica::space::ensure_room_to_grow;
use crate::sql::pragmas::write_in_query_only;
use crate::sql::program::{
    ClassifiedProgram, Step, StepOutcome, misplaced, no_savepoint, transaction_aborted,
    write_in_readonly,
};
use crate::sql::rights::Rights;
use crate::sql::stream::{Stream, TransactionKind};
use crate::state::commit_kind::CommitKind;
use crate::state::task::client_gone;

/// The first words of the statements that free pages.
const FREEING_STATEMENTS: &[&str] = &["DELETE", "DROP"];

/// Why a program could not go on in its group.
pub(crate) enum GroupAbort {
    /// The unit has built on keys or times that are later than its own, and was rolled back.
    Overtaken,
    /// The unit's commit would overtake the transaction `blocker`, so the unit was rolled back.
    Blocked { blocker: u64, footprint: Box<Footprint> },
    /// SQLite ended the transaction of the whole group at this member.
    Lost(Error),
    /// Something must be undone that only a savepoint could undo: run the group with savepoints.
    Savepoints,
    /// The storage failed: the process stops.
    Stop(Error),
}

/// How units are opened and closed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RunMode {
    Grouped { savepoints: bool },
    Alone,
}

/// The client's open transaction.
#[derive(Default)]
pub(crate) struct WriteTransaction {
    savepoints: Vec<(String, Point)>,
    /// SAVEPOINT outside a transaction opens one, and its RELEASE commits it.
    pub opened_by_savepoint: bool,
    /// BEGIN TRANSACTION READONLY: SQLite would let it write.
    pub readonly: bool,
    /// It has changed the schema, so it is a migration and gets `limits.schema_statement`.
    pub is_migration: bool,
    /// The time of a migration, or that which its session has chosen. The transaction may last at least that long.
    pub time_limit: Duration,
    /// Other transactions may have committed since it generated a key or read the clock.
    pub can_be_overtaken: bool,
}

impl WriteTransaction {
    pub fn new(readonly: bool, opened_by_savepoint: bool) -> WriteTransaction {
        WriteTransaction { readonly, opened_by_savepoint, ..WriteTransaction::default() }
    }
}

/// One program on its way.
pub(crate) struct Runner<'a> {
    pub leader: &'a mut dyn Leader,
    pub stream: &'a mut Stream,
    pub transaction: &'a mut Option<WriteTransaction>,
    kind: CommitKind,
    pub mode: RunMode,
    pub level: Level,
    pub asked: AskedLevels,
    pub request: Option<&'a IdempotentRequest>,
    /// The position of the last commit made.
    pub receipt: Option<Position>,
    /// Transactions ended well or badly so far.
    pub units: usize,
    /// Where rows go.
    pub room: ResultQuota,
    /// What the steps so far gave, for a retry of a write that brought its own id.
    pub answers: StoredAnswers,
    /// Syncline has rolled the client's transaction back, and the client has not ended it yet.
    pub is_aborted: bool,
    /// A step has failed after its statement had run.
    pub has_hidden_effect: bool,
    /// Those of the statement that runs.
    pub draws: Draws,
    /// Shortens each statement's time.
    pub time_limit: Duration,
    /// The program's first commit may end the run with [`GroupAbort::Blocked`].
    pub may_wait: bool,
    /// An earlier run has ended that way, and this run reuses its keys and times.
    pub has_waited: bool,
}

pub(super) type Stepped = Result<StatementResult, Stop>;

/// Why a step gave no result.
pub(super) enum Stop {
    Step(Error),
    Group(GroupAbort),
}

impl From<Error> for Stop {
    fn from(error: Error) -> Self {
        match error.kind() {
            Kind::Storage | Kind::Corrupt => Stop::Group(GroupAbort::Stop(error)),
            _ => Stop::Step(error),
        }
    }
}

impl<'a> Runner<'a> {
    pub fn new(
        leader: &'a mut dyn Leader,
        stream: &'a mut Stream,
        transaction: &'a mut Option<WriteTransaction>,
        mode: RunMode,
        level: Level,
        request: Option<&'a IdempotentRequest>,
    ) -> Self {
        let mut room = leader.shared().options.limits.room();
        room.takes_infinities = stream.takes_infinities;
        leader.store().client.memory_limit = Some(leader.shared().options.limits.statement_memory);
        let answers = StoredAnswers::to(request);
        Runner {
            leader,
            stream,
            transaction,
            kind: CommitKind::Client,
            mode,
            level,
            asked: AskedLevels::default(),
            request,
            receipt: None,
            units: 0,
            room,
            answers,
            is_aborted: false,
            has_hidden_effect: false,
            draws: Draws::default(),
            time_limit: Duration::MAX,
            may_wait: false,
            has_waited: false,
        }
    }

    /// Runs the steps whose conditions hold, or else `system`, which has an outcome only if it fails. `draws`
    /// has what each step drew if the program has run before, and gets what it draws now.
    pub fn program(
        &mut self,
        program: &ClassifiedProgram,
        system: Option<&SystemWrite>,
        draws: &mut Vec<Draws>,
    ) -> Result<Vec<StepOutcome>, GroupAbort> {
        let context = self.leader.store().context.clone();
        let position = self.leader.store().position();
        self.stream.enter(&context, &self.leader.shared().options.node, position);
        if let Some(system) = system {
            return match self.system_write(system) {
                Ok(_) => Ok(Vec::new()),
                Err(Stop::Step(error)) => Ok(vec![StepOutcome::Failed(error)]),
                Err(Stop::Group(abort)) => Err(abort),
            };
        }
        let mut outcomes: Vec<StepOutcome> = Vec::with_capacity(program.steps.len());
        let joins_rebuilds =
            self.leader.shared().write_rules.joins_rebuilds() && self.request.is_none();
        let rebuilds = if joins_rebuilds { program.rebuilds() } else { Vec::new() };
        let mut open_rebuild = None;
        draws.resize_with(program.steps.len(), Draws::default);
        for (place, (step, kind)) in program.iter().enumerate() {
            if let Some(rebuild) = rebuilds.iter().find(|steps| *steps.start() == place)
                && self.begin_rebuild()?
            {
                open_rebuild = Some(rebuild);
            }
            std::mem::swap(&mut self.draws, &mut draws[place]);
            let outcome = self.conditional(step, kind, &outcomes);
            std::mem::swap(&mut self.draws, &mut draws[place]);
            let mut outcome = outcome?;
            if let Err(error) = self.stream.leave(&context) {
                self.has_hidden_effect = true;
                outcome = StepOutcome::Failed(error);
            }
            if self.request.is_some() {
                self.answers.push(&outcome);
            }
            outcomes.push(outcome);
            if let Some(rebuild) = open_rebuild.take_if(|steps| *steps.end() == place) {
                self.end_rebuild(&mut outcomes[rebuild.clone()])?;
            }
        }
        if let Some(open) = self.transaction {
            let limits = &self.leader.shared().options.limits;
            let chosen = self.stream.time_limit();
            let own = if chosen.is_some() { limits.statement_time(chosen) } else { Duration::ZERO };
            let time = if open.is_migration { limits.schema_statement.max(own) } else { own };
            open.time_limit = time;
            self.check_not_overtaken()?;
        }
        Ok(outcomes)
    }

    /// Opens a transaction for one of the program's [rebuilds](ClassifiedProgram::rebuilds), unless the client has one.
    fn begin_rebuild(&mut self) -> Result<bool, GroupAbort> {
        if self.transaction.is_some() || self.is_aborted {
            return Ok(false);
        }
        match self.control(&Control::Begin(Begin::Immediate)) {
            Ok(_) => Ok(true),
            // The first statement meets the same refusal.
            Err(Stop::Step(_)) => Ok(false),
            Err(Stop::Group(abort)) => Err(abort),
        }
    }

    /// Commits the steps that have succeeded. If that is refused, or they were rolled back, all of them fail.
    fn end_rebuild(&mut self, outcomes: &mut [StepOutcome]) -> Result<(), GroupAbort> {
        let mut failure = None;
        if self.transaction.is_some() {
            let Err(stop) = self.commit_transaction() else { return Ok(()) };
            let undone =
                if self.transaction.take().is_some() { self.undo_for(stop) } else { Err(stop) };
            match undone {
                Err(Stop::Group(abort)) => return Err(abort),
                Err(Stop::Step(error)) => failure = Some(error),
                Ok(_) => unreachable!("it returns the reason"),
            }
        }
        self.is_aborted = false;
        for outcome in outcomes.iter_mut() {
            if let StepOutcome::Failed(error) = std::mem::replace(outcome, StepOutcome::Skipped) {
                failure.get_or_insert(error);
            }
        }
        outcomes[0] = StepOutcome::Failed(failure.unwrap_or_else(transaction_aborted));
        Ok(())
    }

    fn system_write(&mut self, system: &SystemWrite) -> Stepped {
        self.kind = system.kind;
        self.open(true)?;
        let (written, nothing) = ((system.work)(self), StatementResult::default());
        match self.leader.store().end_plain_writes().and(written) {
            Ok(()) => self.close_or_undo(&nothing).map(|()| nothing),
            Err(error) if self.leader.store().has_lost_group() => self.lost(error),
            Err(error) => self.undo_for(error.into()),
        }
    }

    /// Runs a client's statement within a system write. After the inner error, the unit can go on.
    pub fn statement(&mut self, statement: &Statement) -> Result<Result<StatementResult>> {
        self.authorize(statement)?;
        self.draws = Draws::default();
        match self.bounded(statement, &StatementKind::Other) {
            Ok(result) => Ok(Ok(result)),
            Err(StatementFailure::Statement(error)) if self.leader.store().has_lost_group() => {
                Err(error)
            }
            Err(StatementFailure::Statement(error)) => Ok(Err(error)),
            Err(StatementFailure::Unit(error) | StatementFailure::Transaction(error)) => Err(error),
        }
    }

    /// Lets the next statements of a system write count as those of a new stream.
    pub fn reset_counters(&mut self) {
        self.stream.last_insert_rowid = 0;
        let mut variables = self.leader.store().context.stream();
        variables.changes = 0;
        variables.total_changes = 0;
    }

    pub(super) fn check_fences(&mut self) -> Result<()> {
        let mut fences = self.stream.fence.iter().chain(&self.stream.request_fence);
        fences.try_for_each(|fence| locks::check(self.leader.replica(), fence).map(drop))
    }

    fn conditional(
        &mut self,
        step: &Step,
        kind: &StatementKind,
        outcomes: &[StepOutcome],
    ) -> Result<StepOutcome, GroupAbort> {
        let is_autocommit = self.transaction.is_none() && !self.is_aborted;
        if !step.runs(outcomes, is_autocommit) {
            return Ok(StepOutcome::Skipped);
        }
        let stepped = self.step(&step.statement, kind);
        match self.notice_lost_group(stepped) {
            Ok(result) => Ok(StepOutcome::Done(result)),
            Err(Stop::Step(error)) => Ok(StepOutcome::Failed(error)),
            Err(Stop::Group(interrupt)) => Err(interrupt),
        }
    }

    /// Any failed step may have made SQLite roll the group back, with the client's transaction.
    pub(super) fn notice_lost_group(&mut self, stepped: Stepped) -> Stepped {
        match stepped {
            Err(Stop::Step(error)) if self.leader.store().has_lost_group() => {
                if self.transaction.is_none() {
                    return self.lost(error);
                }
                self.fail_in_transaction(StatementFailure::Transaction(error))
            }
            stepped => stepped,
        }
    }

    fn step(&mut self, statement: &Statement, kind: &StatementKind) -> Stepped {
        if self.leader.store().deadline.is_abandoned() {
            if self.transaction.is_some() {
                self.control(&Control::Rollback)?;
            }
            return Err(client_gone().into());
        }
        if self.is_aborted {
            return self.step_after_abort(kind);
        }
        if let StatementKind::Control(control) = kind {
            return self.control(control);
        }
        if *kind == StatementKind::Vacuum && is_plain_vacuum(&statement.sql) {
            return self.vacuum();
        }
        let opened = if self.transaction.is_some() {
            TransactionKind::Writing
        } else {
            TransactionKind::Nothing
        };
        let limits = self.leader.shared().busy_limits();
        if let Some(answer) = self.stream.answer_pragma(kind, opened, limits) {
            // Otherwise the next transaction applies the settings when it begins.
            if self.transaction.is_some() {
                self.leader.replica().set_stream(self.stream.settings)?;
            }
            return Ok(answer);
        }
        self.leader.replica().deferred_keys |=
            matches!(kind, StatementKind::Pragma { name, .. } if name == "defer_foreign_keys");
        if *kind == StatementKind::Schema && self.transaction.is_some() {
            let time = self.leader.shared().options.limits.schema_statement.min(self.time_limit);
            let budget = Budget { began: Instant::now(), time: Some(time), room: &mut self.room };
            if let Some(parent) =
                self.leader.store().begin_parent_change(&statement.sql, &budget)?
            {
                let ran = self.run_in_sqlite(statement, kind);
                self.leader.store().end_parent_change(ran.is_ok().then_some(parent))?;
                return ran;
            }
        }
        self.run_in_sqlite(statement, kind)
    }

    fn run_in_sqlite(&mut self, statement: &Statement, kind: &StatementKind) -> Stepped {
        let is_schema = self.authorize(statement)?;
        if self.stream.statement_settings.query_only
            && !begins_with(&statement.sql, &["EXPLAIN"])
            && !self.leader.store().client.prepared(&statement.sql)?.readonly
        {
            return Err(write_in_query_only().into());
        }
        if *kind == StatementKind::Schema
            && self.transaction.is_none()
            && self.leader.store().client.prepared(&statement.sql)?.facts.creates_temp
        {
            return Err(temp_outside_transaction().into());
        }
        self.check_space(statement, kind)?;
        let ran = match self.transaction {
            Some(_) => self.in_transaction(statement, kind),
            None => self.autocommit(statement, kind),
        };
        self.stream.audit.schema |= ran.is_ok() && is_schema;
        ran
    }

    /// The commit comes first, so that the other copies vacuum while this one does.
    fn vacuum(&mut self) -> Stepped {
        if self.stream.rights < Rights::Schema {
            self.stream.audit.denied = true;
            return Err(Rights::Schema.missing().into());
        }
        if self.transaction.is_some() {
            return Err(Error::invalid(
                codes::SQLITE_ERROR,
                "cannot VACUUM from within a transaction",
            )
            .into());
        }
        if self.stream.statement_settings.query_only {
            return Err(write_in_query_only().into());
        }
        assert_eq!(self.mode, RunMode::Alone, "no group is open");
        self.check_fences()?;
        self.leader.store().ensure_room_for_vacuum()?;
        self.leader.store().ensure_intact()?;

        let awaits_quorum = self.awaits_quorum();
        let ((), commit) = self.leader.commit_as(CommitKind::Vacuum, self.level, |draft| {
            draft.store.unit().awaits_quorum = awaits_quorum;
            draft.store.ask_copies_to_vacuum();
            Ok(())
        })?;
        self.receipt = Some(commit.waive(Waiver::SessionWaits));
        self.stream.receipt = self.receipt;
        self.stream.owes_quorum |= awaits_quorum;
        self.stream.audit.schema = true;
        self.leader.vacuum()?;
        Ok(StatementResult::default())
    }

    /// The rest of an aborted transaction must not commit statement by statement.
    fn step_after_abort(&mut self, kind: &StatementKind) -> Stepped {
        assert!(self.transaction.is_none(), "an aborted transaction is rolled back");
        match kind {
            StatementKind::Control(begin @ Control::Begin(_)) => {
                self.is_aborted = false;
                self.control(begin)
            }
            StatementKind::Control(Control::Rollback) => {
                self.is_aborted = false;
                Ok(StatementResult::default())
            }
            StatementKind::Control(Control::Commit) => {
                self.is_aborted = false;
                Err(transaction_aborted().into())
            }
            _ => Err(transaction_aborted().into()),
        }
    }

    /// Refuses a statement beyond the stream's rights, and returns whether it changes the schema.
    fn authorize(&mut self, statement: &Statement) -> Result<bool> {
        // With all rights and no caller to notify, the answer is not needed.
        if self.stream.rights == Rights::Schema && self.stream.caller.is_none() {
            return Ok(false);
        }
        let prepared = self.leader.store().client.prepared(&statement.sql)?;
        let allowed = self.stream.rights.allow(prepared);
        self.stream.audit.denied |= allowed.is_err();
        allowed.map(|()| prepared.changes_schema())
    }

    /// On a full disk, the reserve is for statements that free pages. Others run only if the file has free pages for them.
    fn check_space(&mut self, statement: &Statement, kind: &StatementKind) -> Result<()> {
        if !self.leader.shared().disk().is_tight()
            || !matches!(kind, StatementKind::Schema | StatementKind::Other | StatementKind::Query)
            || self.leader.store().client.prepared(&statement.sql)?.readonly
        {
            return Ok(());
        }
        if begins_with(&statement.sql, FREEING_STATEMENTS) {
            return self.leader.shared().disk().make_room_for_commit();
        }
        self.ensure_room_to_grow()
    }

    fn must_fit_free_pages(&mut self, statement: &Statement) -> bool {
        self.kind == CommitKind::Client
            && self.leader.shared().disk().is_low()
            && !begins_with(&statement.sql, FREEING_STATEMENTS)
            && self.leader.store().client.prepared(&statement.sql).is_ok_and(|it| !it.readonly)
    }

    fn ensure_room_to_grow(&mut self) -> Result<()> {
        // The rows go to the log, and from a copy in memory to the file's tables too.
        let needed = 2 * self.leader.store().unlogged_bytes();
        let shared = self.leader.shared().clone();
        ensure_room_to_grow(&shared, self.leader.file_on_disk(), needed)
    }

    /// Runs a statement in the open unit, within its limits.
    fn bounded(
        &mut self,
        statement: &Statement,
        kind: &StatementKind,
    ) -> Result<StatementResult, StatementFailure> {
        let must_fit = self.must_fit_free_pages(statement);
        let limits = &self.leader.shared().options.limits;
        let is_in_migration = self.transaction.as_ref().is_some_and(|open| open.is_migration);
        let time = match kind {
            StatementKind::Schema => limits.schema_statement,
            _ if is_in_migration => limits.schema_statement.max(limits.statement),
            _ => limits.statement_time(self.stream.time_limit()),
        };
        let time = Some(time.min(self.time_limit));
        let began = Instant::now();
        let budget = Budget { began, time, room: &mut self.room };
        // Between statements the log's own rows are inserted.
        let db = self.leader.store().db();
        db.set_last_insert_rowid(self.stream.last_insert_rowid);
        let is_legacy_alter = self.stream.statement_settings.is_legacy_alter(&statement.sql);
        if is_legacy_alter {
            db.set_legacy_alter_table(true).map_err(StatementFailure::Statement)?;
        }
        let run = |store: &mut SqliteStore| {
            store.track_statement(&mut self.draws, |store, draws| {
                store.run_with(statement, budget, draws)
            })
        };
        let ran = match self.leader.shared().options.max_size {
            None => run(self.leader.store()),
            Some(max_size) => self.leader.store().run_within_size(&statement.sql, max_size, run),
        };
        if self.kind == CommitKind::Client {
            let took = ran.as_ref().map_or_else(|_| began.elapsed(), |result| result.duration);
            let is_read = *kind == StatementKind::Query;
            self.leader.shared().count_statement(&statement.sql, is_read, took, ran.is_err());
        }
        if is_legacy_alter {
            db.set_legacy_alter_table(false).map_err(StatementFailure::Unit)?;
        }
        if let Err(StatementFailure::Unit(error)) = &ran
            && error.code() == codes::SOURCE_DAMAGED
        {
            self.leader.shared().record_recount(Some(error.message().into()));
        }
        self.stream.last_insert_rowid = db.last_insert_rowid();
        let may_fire_triggers = matches!(kind, StatementKind::Other | StatementKind::Query);
        if ran.is_ok() && may_fire_triggers && self.kind == CommitKind::Client {
            let store = self.leader.store();
            store
                .ensure_write_was_not_skipped(&statement.sql)
                .map_err(StatementFailure::Statement)?;
        }
        // Only now is it known whether the free pages were enough.
        if ran.is_ok() && must_fit {
            self.ensure_room_to_grow().map_err(StatementFailure::Unit)?;
        }
        ran
    }

    fn open(&mut self, needs_savepoint: bool) -> Result<(), Stop> {
        self.check_fences()?;
        self.begin_unit(needs_savepoint)
    }

    pub(super) fn begin_unit(&mut self, needs_savepoint: bool) -> Result<(), Stop> {
        if self.mode == RunMode::Alone {
            self.leader.replica().set_stream(self.stream.settings)?;
            self.leader.begin_group(self.level)?;
        }
        let needs_savepoint = needs_savepoint || self.may_wait || self.has_waited;
        let savepoints =
            matches!(self.mode, RunMode::Grouped { savepoints } if savepoints || needs_savepoint);
        // `stamp_unit` may have to undo it.
        let savepoints = savepoints
            || (self.mode == RunMode::Alone
                && self.leader.shared().write_rules.needs_savepoint(self.kind));
        self.leader.store().begin_unit(savepoints)?;
        if std::mem::take(&mut self.stream.defer_next) {
            self.leader.replica().deferred_keys = true;
            self.leader.store().db().execute_batch("PRAGMA defer_foreign_keys = ON")?;
        }
        Ok(())
    }

    /// The time of the unit's commit. A refusal ends the client's transaction.
    fn admit_commit(&mut self) -> Result<Timestamp, Stop> {
        let allowed = self.check_fences().and_then(|()| admit(self.leader.replica(), self.kind));
        let Replica { shared, store, .. } = self.leader.replica();
        let allowed = allowed.and_then(|()| store.ensure_unit_is_replicable());
        let admitted =
            allowed.and_then(|()| shared.write_rules.stamp_unit(self.kind, shared, store));
        if admitted.is_err() && self.transaction.take().is_some() {
            self.abort()?;
        }
        Ok(admitted?)
    }

    /// Commits the unit; a deferred key that is broken fails it, with the unit still open.
    fn close(&mut self, last: &StatementResult) -> Result<(), Stop> {
        self.check_not_overtaken().map_err(Stop::Group)?;
        self.check_not_blocked().map_err(Stop::Group)?;
        let at = self.admit_commit()?;
        let response = self.request.map(|_| self.answers.ending_with(last));
        let request = self.request.map(|request| &request.id).zip(response.as_deref());
        let is_barrier = self.leader.store().unit().is_barrier;
        let awaits_quorum = self.awaits_quorum();
        self.leader.store().unit().awaits_quorum = awaits_quorum;
        let position = self.leader.store().commit_unit(at, request)?;
        self.units += 1;
        // A program that defers keys by PRAGMA runs alone, and COMMIT ends that by itself: in a group
        // nothing has to be set back. (It would also make SQLite prepare every statement anew.)
        if self.mode == RunMode::Alone
            && let Err(error) = self.leader.commit_group(self.level)
        {
            // The unit is over, so the client has no transaction to go on with.
            *self.transaction = None;
            self.leader.store().rollback()?;
            return Err(error.into());
        }
        if position.is_some() {
            self.receipt = position;
            self.stream.receipt = position;
            self.stream.barriers.extend(position.filter(|_| is_barrier));
            self.stream.owes_quorum |= awaits_quorum;
        }
        Ok(())
    }

    /// Whether the levels that the client has asked for so far make it wait for a cluster's quorum.
    fn awaits_quorum(&self) -> bool {
        let AskedLevels { at_begin, by_header } = self.asked;
        let asked = at_begin.into_iter().chain(by_header.or(self.stream.acknowledge));
        self.leader.shared().membership.awaits_quorum(asked)
    }

    fn check_not_overtaken(&mut self) -> Result<(), GroupAbort> {
        let can_be_overtaken =
            self.has_waited || self.transaction.as_ref().is_some_and(|open| open.can_be_overtaken);
        let order = &mut self.leader.store().key_order;
        if !can_be_overtaken || !order.is_overtaken() {
            return Ok(());
        }
        order.mark_contested(Instant::now());
        Err(self.abort_run(GroupAbort::Overtaken))
    }

    fn check_not_blocked(&mut self) -> Result<(), GroupAbort> {
        // A program that waits runs again from its start, so it must not have ended a transaction.
        if !self.may_wait || self.units > 0 {
            return Ok(());
        }
        let order = &mut self.leader.store().key_order;
        let Some(blocker) = order.blocker_of_unit(Instant::now()) else { return Ok(()) };
        let footprint = Box::new(order.take_footprint().expect("a blocked unit is tracked"));
        Err(self.abort_run(GroupAbort::Blocked { blocker, footprint }))
    }

    /// Undoes the unit, and returns `reason` unless that fails.
    fn abort_run(&mut self, reason: GroupAbort) -> GroupAbort {
        *self.transaction = None;
        match self.abort() {
            Ok(()) => reason,
            Err(Stop::Step(error)) => GroupAbort::Stop(error),
            Err(Stop::Group(abort)) => abort,
        }
    }

    /// Undoes the unit.
    fn abort(&mut self) -> Result<(), Stop> {
        self.units += 1;
        match self.mode {
            RunMode::Alone => self.leader.store().rollback()?,
            RunMode::Grouped { .. } if self.leader.store().has_savepoint() => {
                self.leader.store().rollback_unit()?;
            }
            RunMode::Grouped { .. } => return Err(Stop::Group(GroupAbort::Savepoints)),
        }
        Ok(())
    }

    fn autocommit(&mut self, statement: &Statement, kind: &StatementKind) -> Stepped {
        self.open(
            *kind == StatementKind::Schema
                && self.leader.shared().write_rules.needs_savepoint(self.kind),
        )?;
        let is_guarded = *kind == StatementKind::Schema && !self.has_explicit_foreign_keys();
        let ran = match is_guarded.then(|| dropped_table(&statement.sql)).flatten() {
            Some(table) => self.drop_alone(statement, &table),
            None => self.bounded(statement, kind),
        };
        match ran {
            Ok(result) => self.close_or_undo(&result).map(|()| result),
            // SQLite goes on counting the broken deferred keys of rows that it undid: only a savepoint takes the count
            // back, and it would refuse the whole group.
            Err(StatementFailure::Statement(error))
                if self.leader.store().db().has_broken_keys() =>
            {
                self.leader.store().context.stream().changes = 0;
                let keeps_rows = self.leader.store().unit_moved() && may_keep_rows(&error);
                self.undo_for(if keeps_rows { broken_key() } else { error }.into())
            }
            Err(StatementFailure::Statement(error)) if self.leader.store().unit_moved() => {
                if !may_keep_rows(&error) {
                    return self.undo_for(error.into());
                }
                self.close_or_undo(&StatementResult::default())?;
                Err(error.into())
            }
            Err(StatementFailure::Statement(error)) => {
                self.leader.store().rollback_unit()?;
                self.units += 1;
                if self.mode == RunMode::Alone {
                    self.leader.store().rollback()?;
                }
                Err(error.into())
            }
            Err(StatementFailure::Unit(error)) => self.undo_for(error.into()),
            Err(StatementFailure::Transaction(error)) => self.lost(error),
        }
    }

    /// Whether the session or the configuration has chosen the setting, rather than Syncline's default.
    fn has_explicit_foreign_keys(&self) -> bool {
        self.stream.has_set_foreign_keys || self.leader.shared().options.explicit_foreign_keys
    }

    /// A tool that expects SQLite's default, which is off, must not lose child rows to ours.
    fn drop_alone(
        &mut self,
        statement: &Statement,
        table: &str,
    ) -> Result<StatementResult, StatementFailure> {
        use StatementFailure::Unit;
        let leaves_children = self.leader.store().may_leave_children(table).map_err(Unit)?;
        if !leaves_children {
            let result = self.bounded(statement, &StatementKind::Schema)?;
            self.leader.store().check_drop_has_not_cascaded(table).map_err(Unit)?;
            return Ok(result);
        }
        self.leader.store().enforce_keys(false).map_err(Unit)?;
        let ran = self.bounded(statement, &StatementKind::Schema);
        self.leader.store().enforce_keys(true).map_err(Unit)?;
        let shared = self.leader.shared();
        ran.inspect(|_| shared.orphans.watch_children_of(table, &shared.options))
    }

    /// Commits what a statement did alone, or undoes all of it.
    fn close_or_undo(&mut self, last: &StatementResult) -> Result<(), Stop> {
        self.close(last).or_else(|stop| {
            self.leader.store().context.stream().changes = 0;
            self.undo_for(stop).map(drop)
        })
    }

    pub(super) fn undo_for(&mut self, stop: Stop) -> Stepped {
        if let Stop::Group(_) = stop {
            return Err(stop);
        }
        self.abort()?;
        Err(stop)
    }

    /// SQLite ended the transaction: the client's own, or the whole group's.
    pub(super) fn lost(&mut self, error: Error) -> Stepped {
        self.units += 1;
        *self.transaction = None;
        match (Stop::from(error), self.mode) {
            (Stop::Step(error), RunMode::Grouped { .. }) => {
                Err(Stop::Group(GroupAbort::Lost(error)))
            }
            (stop, RunMode::Alone) => {
                self.leader.store().rollback()?;
                Err(stop)
            }
            (stop, _) => Err(stop),
        }
    }

    pub(super) fn in_transaction(
        &mut self,
        statement: &Statement,
        kind: &StatementKind,
    ) -> Stepped {
        if self.open_transaction().readonly
            && !self.leader.store().client.prepared(&statement.sql)?.readonly
        {
            return Err(write_in_readonly().into());
        }
        match self.bounded(statement, kind) {
            Ok(result) => {
                self.open_transaction().is_migration |= *kind == StatementKind::Schema;
                Ok(result)
            }
            Err(failure) => self.fail_in_transaction(failure),
        }
    }

    fn fail_in_transaction(&mut self, failure: StatementFailure) -> Stepped {
        match failure {
            StatementFailure::Statement(error) => Err(error.into()),
            StatementFailure::Unit(error) => {
                *self.transaction = None;
                self.is_aborted = true;
                self.undo_for(error.into())
            }
            // OR ROLLBACK and RAISE(ROLLBACK): the client's own SQL has ended the transaction.
            StatementFailure::Transaction(error) if error.code() == codes::SQLITE_CONSTRAINT => {
                self.lost(error)
            }
            StatementFailure::Transaction(error) => {
                self.is_aborted = true;
                self.lost(with_rollback_named(error))
            }
        }
    }

    pub(super) fn control(&mut self, control: &Control) -> Stepped {
        match (control, self.transaction.is_some()) {
            (Control::Begin(begin), false) => {
                self.open(true)?;
                *self.transaction = Some(WriteTransaction::new(*begin == Begin::ReadOnly, false));
                Ok(StatementResult::default())
            }
            (Control::Commit, true) => self.commit_transaction(),
            (Control::Rollback, true) => {
                *self.transaction = None;
                self.abort()?;
                Ok(StatementResult::default())
            }
            (Control::Savepoint(name), open) => {
                check_name(name)?;
                if !open {
                    self.open(true)?;
                    *self.transaction = Some(WriteTransaction::new(false, true));
                }
                self.savepoint(name)
            }
            (Control::Release(name), true) => self.release(name),
            (Control::RollbackTo(name), true) => self.rollback_to(name),
            _ => Err(misplaced(control).into()),
        }
    }

    /// Runs the foreign-key actions and checks that DROP TABLE has deferred.
    fn finish_drops(&mut self) -> Result<(), StatementFailure> {
        if self.leader.store().dropped_parents().is_empty() {
            return Ok(());
        }
        let may_cascade = self.has_explicit_foreign_keys();
        let time = self.leader.shared().options.limits.schema_statement.min(self.time_limit);
        let budget = Budget { began: Instant::now(), time: Some(time), room: &mut self.room };
        self.leader.replica().deferred_keys = true;
        for parent in self.leader.store().finish_drops(may_cascade, budget)? {
            let shared = self.leader.shared();
            shared.orphans.watch_children_of(&parent, &shared.options);
        }
        Ok(())
    }

    fn commit_transaction(&mut self) -> Stepped {
        self.leader.store().ensure_no_temp_object()?;
        if let Err(failure) = self.finish_drops() {
            let failed = self.fail_in_transaction(failure);
            // If the transaction was rolled back, this COMMIT has ended it for the client too.
            self.is_aborted = false;
            return failed;
        }
        self.close(&StatementResult::default())?;
        *self.transaction = None;
        // The rest of the program belongs to no transaction that the client's absence could end.
        self.leader.store().deadline.watch_client(None);
        Ok(StatementResult::default())
    }

    fn execute(&mut self, sql: &str) -> Result<(), Stop> {
        Ok(self.leader.store().db().execute_batch(sql)?)
    }

    fn savepoint(&mut self, name: &str) -> Stepped {
        self.execute(&format!("SAVEPOINT {}", quoted(name)))?;
        let point = self.leader.store().point();
        self.open_transaction().savepoints.push((name.to_owned(), point));
        Ok(StatementResult::default())
    }

    fn open_transaction(&mut self) -> &mut WriteTransaction {
        self.transaction.as_mut().expect("a transaction is open")
    }

    fn find(&mut self, name: &str) -> Result<usize, Stop> {
        let savepoints = &self.open_transaction().savepoints;
        let found = savepoints.iter().rposition(|(n, _)| n.eq_ignore_ascii_case(name));
        found.ok_or_else(|| no_savepoint(name).into())
    }

    fn release(&mut self, name: &str) -> Stepped {
        let i = self.find(name)?;
        if i == 0 && self.open_transaction().opened_by_savepoint {
            return self.commit_transaction();
        }
        self.execute(&format!("RELEASE {}", quoted(name)))?;
        self.open_transaction().savepoints.truncate(i);
        Ok(StatementResult::default())
    }

    fn rollback_to(&mut self, name: &str) -> Stepped {
        let i = self.find(name)?;
        self.execute(&format!("ROLLBACK TO {}", quoted(name)))?;
        self.open_transaction().savepoints.truncate(i + 1);
        let (name, point) = self.open_transaction().savepoints.pop().expect("found above");
        let went = self.leader.store().went_back_to(&point);
        self.open_transaction().savepoints.push((name, point));
        went?;
        Ok(StatementResult::default())
    }
}

fn temp_outside_transaction() -> Error {
    Error::new(Kind::Forbidden, codes::BLOCKED, "TEMP objects exist only inside a transaction")
        .hint("send BEGIN first, and drop the object before COMMIT")
}

fn with_rollback_named(error: Error) -> Error {
    if !matches!(error.code(), codes::STATEMENT_TIMEOUT | codes::STATEMENT_MEMORY) {
        return error;
    }
    let message = format!("{}; its transaction was rolled back", error.message());
    Error::new(error.kind(), error.code(), message)
        .with_extended(error.extended())
        .hint(error.hint_text())
}

/// Whether a lone statement that fails so may keep the rows before: OR FAIL does, and RAISE(FAIL). After any other
/// error SQLite undoes all of it, but within a transaction it sometimes forgets to.
fn may_keep_rows(error: &Error) -> bool {
    const CONSTRAINTS: [&str; 7] = [
        "SQLITE_CONSTRAINT_CHECK",
        "SQLITE_CONSTRAINT_NOTNULL",
        "SQLITE_CONSTRAINT_PRIMARYKEY",
        "SQLITE_CONSTRAINT_ROWID",
        "SQLITE_CONSTRAINT_TRIGGER",
        "SQLITE_CONSTRAINT_UNIQUE",
        "SQLITE_CONSTRAINT_VTAB",
    ];
    CONSTRAINTS.contains(&error.extended())
}
