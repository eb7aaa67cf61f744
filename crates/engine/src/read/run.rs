//! Running a program on a read connection: its steps, and the transaction that they open and end.
//!
//! Each step's rows are collected, or go to a [`RowStream`] while it runs. An error of the storage or of the sink ends
//! the program, and the connection is not reused.

use std::time::{Duration, Instant};

use syncline_base::change::Position;
use syncline_base::error::{Error, Kind, Result};
use syncline_store::sqlite::text::{Begin, Control, StatementKind};
use syncline_store::sqlite::{
    Budget, Chance, Draws, ReadConnection, ResultQuota, Statement, StatementResult, Tick, Ticks,
};

use super::position;
use super::row_stream::RowStream;
use super::transaction::OpenRead;
use crate::options::TransactionMode;
use crate::sql::journal::{AnswerHasher, Entry, Recorded};
use crate::sql::program::{ClassifiedProgram, StepOutcome, misplaced, write_in_readonly};
use crate::sql::rights::Rights;
use crate::sql::stream::{Settings, Stream, TransactionKind};
use crate::state::Shared;
use crate::state::task::client_gone;

/// A program on its way through a read connection.
pub(super) struct ReadRun<'a> {
    pub shared: &'a Shared,
    pub reader: &'a mut ReadConnection,
    pub stream: Stream,
    pub open: Option<OpenRead>,
    /// Shortens each statement's time.
    pub max_time: Duration,
    /// Where their rows go, if they are collected.
    pub room: ResultQuota,
    /// Where rows and ends go as they come; what each statement gives is collected, if none.
    pub row_stream: Option<RowStream>,
}

impl ReadRun<'_> {
    /// Runs the steps whose conditions hold.
    pub fn program(&mut self, program: &ClassifiedProgram) -> Result<Vec<StepOutcome>> {
        let snapshot = self.open.as_ref().and_then(|open| open.snapshot);
        // Without a snapshot, the step that takes one sets the position.
        let position = snapshot.unwrap_or_default();
        let context = self.reader.context.clone();
        self.stream.enter(&context, &self.shared.options.node, position);
        self.reader.db.set_last_insert_rowid(self.stream.last_insert_rowid);
        self.room.takes_infinities = self.stream.takes_infinities;
        self.change_settings(self.stream.defaults, self.stream.settings)?;
        let mut outcomes = Vec::with_capacity(program.steps.len());
        for (step, kind) in program.iter() {
            if self.reader.deadline.is_abandoned() {
                return Err(client_gone());
            }
            let ran = step.runs(&outcomes, self.open.is_none()).then(|| {
                let result = self.step(outcomes.len(), &step.statement, kind)?;
                self.stream.leave(&context).map(|()| result)
            });
            let mut outcome = match ran {
                None => StepOutcome::Skipped,
                Some(Ok(result)) => StepOutcome::Done(result),
                Some(Err(error)) if error.kind() == Kind::Storage => return Err(error),
                Some(Err(_)) if self.reader.deadline.is_abandoned() => return Err(client_gone()),
                Some(Err(error)) => {
                    // SQLite ends a transaction, and with it the snapshot, when it runs out of memory.
                    let has_snapshot = self.open.as_ref().is_some_and(|it| it.snapshot.is_some());
                    if has_snapshot && self.reader.db.is_autocommit() {
                        return Err(error);
                    }
                    self.shared.note_if_corrupt(&error);
                    StepOutcome::Failed(error)
                }
            };
            if let Some(row_stream) = &mut self.row_stream {
                outcome = row_stream.end(outcomes.len(), outcome)?;
            }
            outcomes.push(outcome);
        }
        self.change_settings(self.stream.settings, self.stream.defaults)?;
        Ok(outcomes)
    }

    fn change_settings(&mut self, old: Settings, new: Settings) -> Result<()> {
        if old == new {
            return Ok(());
        }
        new.apply(self.reader.db, &mut self.reader.client)?;
        self.reader.set_foreign_keys(new.foreign_keys)
    }

    fn step(
        &mut self,
        index: usize,
        statement: &Statement,
        kind: &StatementKind,
    ) -> Result<StatementResult> {
        if let StatementKind::Control(control) = kind {
            return self.control(control);
        }
        let opened =
            if self.open.is_some() { TransactionKind::Reading } else { TransactionKind::Nothing };
        let settings = self.stream.settings;
        if let Some(answer) = self.stream.answer_pragma(kind, opened, self.shared.busy_limits()) {
            self.change_settings(settings, self.stream.settings)?;
            // The writer would repeat the earlier reads under the new settings.
            if let Some(open) = self.open.as_mut().filter(|_| settings != self.stream.settings) {
                open.journal.give_up();
            }
            return Ok(answer);
        }
        if self.open.as_ref().is_some_and(|open| open.snapshot.is_none()) {
            self.begin_snapshot()?;
        }
        if let Some(open) = &mut self.open {
            if self.shared.write_rules.tracks_reads() {
                let read = self.reader.client.tables_read(&statement.sql)?;
                open.tables
                    .get_or_insert_default()
                    .extend(read.iter().map(|name| name.to_ascii_lowercase()));
            }
            if open.journal.is_readonly
                && self.stream.rights > Rights::Read
                && !self.reader.client.prepared(&statement.sql)?.readonly
            {
                return Err(write_in_readonly());
            }
        }
        if self.stream.rights == Rights::Read {
            // Writes of callers with more rights have gone to the writer instead.
            let allowed = Rights::Read.allow(self.reader.client.prepared(&statement.sql)?);
            allowed.map_err(|error| self.denied(error))?;
        }
        if let Some(open) = &mut self.open {
            let may_write = !open.journal.is_readonly && self.stream.rights > Rights::Read;
            if may_write && open.journal.has_room_for_statement(statement) {
                return self.run_and_record(index, statement);
            }
            open.journal.give_up();
        } else if self.stream.snapshots.is_some() || position::is_mentioned_in(&statement.sql) {
            self.pin_snapshot()?;
            let ran = self.run(index, statement, None);
            self.reader.unpin_snapshot();
            return ran;
        }
        self.run(index, statement, None)
    }

    /// Gives the open transaction its snapshot.
    fn begin_snapshot(&mut self) -> Result<()> {
        let position = self.pin_snapshot()?;
        let begun = self.reader.db.execute_batch("BEGIN");
        self.reader.unpin_snapshot();
        begun?;
        self.open.as_mut().expect("a transaction is open").snapshot = Some(position);
        Ok(())
    }

    /// No row of a `latest` read may leave before its snapshot is acknowledged. The session waits for that after the
    /// program, unless rows leave while it runs.
    fn pin_snapshot(&mut self) -> Result<Position> {
        loop {
            let position = position::pin_snapshot(self.reader)?;
            let stays = match (&mut self.stream.snapshots, &mut self.row_stream) {
                (None, _) => Ok(true),
                (Some(snapshots), None) => {
                    snapshots.push(position);
                    Ok(true)
                }
                (Some(_), Some(row_stream)) => row_stream.wait_until_acknowledged(position),
            };
            if matches!(stays, Ok(true)) {
                return Ok(position);
            }
            self.reader.unpin_snapshot();
            stays?;
        }
    }

    /// `hasher` gets the rows that go to the row stream.
    fn run(
        &mut self,
        index: usize,
        statement: &Statement,
        mut hasher: Option<&mut AnswerHasher>,
    ) -> Result<StatementResult> {
        let limit =
            self.shared.options.limits.statement_time(self.stream.time_limit()).min(self.max_time);
        let (began, time) = (Instant::now(), Some(limit));
        let (client, deadline) = (&mut self.reader.client, &self.reader.deadline);
        let ran = match &mut self.row_stream {
            None => client.run(statement, Budget { began, time, room: &mut self.room }, deadline),
            Some(row_stream) => client.run_each(statement, (began, time), deadline, &mut |row| {
                // The sink refuses a row that is too large, which the hasher would copy.
                deadline.set(Some(row_stream.row(index, row, limit)?));
                hasher.as_mut().map_or(Ok(()), |hasher| hasher.row(row))
            }),
        };
        // A brief attempt that has failed usually runs again on a read thread.
        if !self.stream.is_uncounted && (ran.is_ok() || self.max_time == Duration::MAX) {
            let took = ran.as_ref().map_or_else(|_| began.elapsed(), |result| result.duration);
            self.shared.count_statement(&statement.sql, true, took, ran.is_err());
        }
        ran
    }

    /// Keeps a read in its transaction's journal, so that the writer can check it before the first write.
    fn run_and_record(&mut self, index: usize, statement: &Statement) -> Result<StatementResult> {
        let mut hasher = AnswerHasher::default();
        let mut chance = Chance::default();
        let steps_before = self.reader.client.steps;
        let first_tick = Tick::upcoming();
        let ran = chance.run(self.reader.db, || self.run(index, statement, Some(&mut hasher)));

        let journal = &mut self.open.as_mut().expect("a transaction is open").journal;
        if ran.is_err() && hasher.has_rows() {
            // The client has a part of the rows, and no answer can say which.
            journal.give_up();
        } else if let Some(answer) = hasher.finish(ran.as_ref()) {
            journal.steps += self.reader.client.steps - steps_before;
            let ticks = chance.has_time().then(|| Ticks::since(first_tick));
            if ticks.is_some() && journal.is_concurrent && journal.clock_reader.is_none() {
                journal.clock_reader = Some(self.shared.contention.register_clock_reader());
            }
            journal.push(Entry::Statement(Box::new(Recorded {
                statement: statement.clone(),
                is_read: true,
                position: self.reader.context.stream().position,
                draws: Draws { chance, ticks, ..Draws::default() },
                answer,
            })));
        }
        ran
    }

    /// Notifies the caller now, for the client may disconnect before the program ends.
    fn denied(&mut self, error: Error) -> Error {
        self.stream.audit.denied = true;
        self.stream.notify_caller();
        error
    }

    fn control(&mut self, control: &Control) -> Result<StatementResult> {
        match (control, &mut self.open) {
            (_, None) if control.takes_writer() && self.stream.rights == Rights::Read => {
                return Err(self.denied(Rights::Write.missing()));
            }
            (Control::Begin(begin), None) => self.open = Some(self.begin(*begin)),
            (Control::Savepoint(_), None) => {
                let mut open = self.begin(Begin::Deferred);
                open.journal.is_opened_by_savepoint = true;
                open.change_savepoints(control)?;
                self.open = Some(open);
            }
            (Control::Begin(_), Some(_)) | (_, None) => return Err(misplaced(control)),
            (Control::Commit | Control::Rollback, Some(_)) => self.end()?,
            (_, Some(open)) => {
                open.change_savepoints(control)?;
                if open.journal.is_opened_by_savepoint && open.savepoints.is_empty() {
                    self.end()?;
                }
            }
        }
        Ok(StatementResult::default())
    }

    fn begin(&self, begin: Begin) -> OpenRead {
        let mut open = OpenRead::default();
        open.journal.is_readonly = begin == Begin::ReadOnly;
        open.journal.is_concurrent = begin == Begin::Concurrent
            || self.shared.options.transactions == TransactionMode::Concurrent;
        open
    }

    fn end(&mut self) -> Result<()> {
        self.open = None;
        self.stream.defer_next = false;
        position::end_snapshot(self.reader)
    }
}
