//! Resumes a suspended transaction: runs its statements again, and compares each answer with the one that its client got.
//!
//! If all are equal, the transaction is as if it had begun just now. That validates every read, predicates included,
//! without read sets or locks. A write that answers only "one row" never conflicts with another such write.

use std::time::{Duration, Instant};

use syncline_store::sqlite::text::{Control, StatementKind};
use syncline_store::sqlite::{Footprint, Row, SqliteStore};

use super::attempt::Attempt;
use super::job::WriteJob;
use super::run::{GroupAbort, Runner, Stop, WriteTransaction};
use super::transactions::is_heavy;
use crate::sql::journal::{
    Answer, AnswerHasher, Counters, Entry, Journal, Recorded, conflict, is_from_sql,
};
use crate::sql::program::StepOutcome;
use crate::sql::snapshot::ReadSnapshot;

/// Adds what a job has run to the journal of its transaction, which is still open.
pub(super) fn record(
    journal: &mut Journal,
    job: &mut WriteJob,
    attempt: &Attempt,
    outcomes: &[StepOutcome],
    store: &mut SqliteStore,
) {
    assert!(attempt.can_be_recorded, "its outcomes are those of one transaction");
    journal.steps += attempt.steps;
    journal.seen = ReadSnapshot::at(store.head());
    for (((step, kind), outcome), draws) in
        job.program.iter().zip(outcomes).zip(job.draws.drain(..))
    {
        let outcome = match outcome {
            StepOutcome::Skipped => continue,
            StepOutcome::Done(result) => Ok(result),
            StepOutcome::Failed(error) => Err(error),
        };
        match (kind, outcome) {
            (StatementKind::Control(Control::Begin(_)), _) => {}
            (StatementKind::Control(control), Ok(_)) => {
                journal.push(Entry::Savepoint(control.clone()));
            }
            (StatementKind::Control(_), Err(error)) => {
                if error.extended() == "SQLITE_CONSTRAINT_FOREIGNKEY" {
                    journal.push(Entry::BrokenKey);
                }
            }
            _ => {
                let Some(answer) = Answer::of(outcome) else { continue };
                let statement = step.statement.clone();
                // A statement that cannot be prepared has written nothing.
                let is_read = store.client.prepared(&statement.sql).map_or(true, |it| it.readonly);
                let position = store.position();
                let recorded = Recorded { statement, is_read, position, draws, answer };
                journal.push(Entry::Statement(Box::new(recorded)));
            }
        }
    }
}

/// Whether to repeat reads only to learn their footprint. That must not slow serial transactions down, nor bring long
/// reads from the read pool to the writer.
fn is_worth_rereading(journal: &Journal) -> bool {
    journal.is_concurrent && !journal.is_partial && (journal.has_written() || !is_heavy(journal))
}

impl Runner<'_> {
    /// Opens the journal's transaction, and repeats it. After an error of a step, nothing of it is left.
    pub(super) fn resume(
        &mut self,
        journal: &mut Journal,
        footprint: Option<Footprint>,
    ) -> Result<(), Stop> {
        assert!(self.transaction.is_none(), "it is suspended");
        let are_reads_current = journal.seen.is_current(self.leader.store());
        if journal.is_partial && !are_reads_current {
            return Err(Stop::Step(conflict()));
        }
        if !journal.has_written() {
            self.check_fences()?;
        }
        self.begin_unit(true)?;
        let mut transaction =
            WriteTransaction::new(journal.is_readonly, journal.is_opened_by_savepoint);
        transaction.can_be_overtaken = journal.can_be_overtaken();
        *self.transaction = Some(transaction);

        // Reads whose answers cannot have changed are skipped, but the footprint must still account for them.
        let mut skips_reads = are_reads_current;
        let order = &mut self.leader.store().key_order;
        if let Some(footprint) = footprint {
            order.restore_footprint(footprint);
        } else if is_worth_rereading(journal) {
            skips_reads = false;
        } else if skips_reads && journal.seen.position.is_some() {
            order.assume_everything_read();
        }

        let latest = Counters::of(self.stream);
        let repeated = self.repeat_all(journal, are_reads_current, skips_reads);
        self.stream.last_insert_rowid = latest.last_insert_rowid;
        match repeated {
            Ok(()) => {
                // Triggers may have changed other rows this time.
                self.stream.total_changes = self.leader.store().context.stream().total_changes;
                journal.seen = ReadSnapshot::at(self.leader.store().head());
                Ok(())
            }
            Err(stop) if self.transaction.take().is_some() => self.undo_for(stop).map(drop),
            Err(stop) => Err(stop),
        }
    }

    fn repeat_all(
        &mut self,
        journal: &mut Journal,
        are_reads_current: bool,
        skips_reads: bool,
    ) -> Result<(), Stop> {
        let context = self.leader.store().context.clone();
        let position = self.leader.store().position();
        self.stream.enter(&context, &self.leader.shared().options.node, position);
        self.stream.last_insert_rowid = journal.counters.last_insert_rowid;
        context.stream().changes = journal.counters.changes;
        context.stream().total_changes = journal.counters.total_changes;

        // Reads on the read pool may have taken much longer than any statement may keep the writer.
        let limits = &self.leader.shared().options.limits;
        let mut time_for_reads =
            limits.statement_time(self.stream.time_limit()).min(self.time_limit);
        for entry in &mut journal.entries {
            let is_same = match entry {
                Entry::Savepoint(control) => self.control(control).map(|_| true)?,
                Entry::BrokenKey => self.leader.store().db().has_broken_keys(),
                Entry::Statement(recorded) if recorded.is_read && skips_reads => {
                    self.leader.store().key_order.add_ticks(recorded.draws.ticks);
                    true
                }
                Entry::Statement(recorded) => {
                    self.leader.shared().meters.repeated_statements.increment(1);
                    context.stream().position = recorded.position;
                    match recorded.is_read {
                        true if are_reads_current => {
                            // The answer is known to hold. This run only records the footprint, and may be cut short.
                            let is_complete = self.repeat_read(recorded, &mut time_for_reads)?;
                            if !is_complete {
                                self.leader.store().key_order.assume_everything_read();
                            }
                            // A brief run fails instead, and the writer's thread gets the exact footprint.
                            is_complete || self.time_limit == Duration::MAX
                        }
                        true => self.repeat_read(recorded, &mut time_for_reads)?,
                        false => self.repeat_write(recorded)?,
                    }
                }
            };
            if !is_same {
                return Err(Stop::Step(conflict()));
            }
        }
        Ok(())
    }

    /// Its rows may have gone through a cursor, and be too many to collect.
    fn repeat_read(
        &mut self,
        recorded: &mut Recorded,
        time_left: &mut Duration,
    ) -> Result<bool, Stop> {
        if time_left.is_zero() {
            self.leader.store().key_order.add_ticks(recorded.draws.ticks);
            return Ok(false);
        }
        let began = Instant::now();
        let time = (began, Some(*time_left));
        let store = self.leader.store();
        // It could not be prepared, and now it can. Running it might write what the capture does not expect.
        if store.client.prepared(&recorded.statement.sql).is_ok_and(|it| !it.readonly) {
            return Ok(false);
        }
        let db = store.db();
        db.set_last_insert_rowid(self.stream.last_insert_rowid);
        store.context.stream().changed_before = db.total_changes();
        let mut hasher = AnswerHasher::default();
        let ran = store.track_statement(&mut recorded.draws, |store, draws| {
            let each = &mut |row: &Row<'_>| hasher.row(row);
            let run = || store.client.run_each(&recorded.statement, time, &store.deadline, each);
            draws.chance.run(db, run)
        });
        *time_left = time_left.saturating_sub(began.elapsed());
        let answer = hasher.finish(ran.as_ref());
        match ran.map_err(Stop::from) {
            Err(stop @ Stop::Group(_)) => Err(stop),
            Err(Stop::Step(error)) if self.leader.store().has_lost_group() => {
                self.lost(error).map(|_| false)
            }
            _ => Ok(answer == Some(recorded.answer)),
        }
    }

    fn repeat_write(&mut self, recorded: &mut Recorded) -> Result<bool, Stop> {
        std::mem::swap(&mut self.draws, &mut recorded.draws);
        let ran = self.in_transaction(&recorded.statement, &StatementKind::Other);
        let ran = self.notice_lost_group(ran);
        std::mem::swap(&mut self.draws, &mut recorded.draws);
        // Its rows are dropped, so they leave room for the next ones.
        if ran.as_ref().is_ok_and(|result| !result.rows.is_empty()) {
            self.room = self.leader.shared().options.limits.room();
        }
        let answer = match ran {
            Ok(result) => Answer::of(Ok(&result)),
            // It did not end the transaction the first time. A limit's error names its cause better than a conflict.
            Err(Stop::Group(GroupAbort::Lost(error))) if is_from_sql(&error) => {
                return Err(Stop::Group(GroupAbort::Lost(conflict())));
            }
            Err(Stop::Step(error)) => match Answer::of(Err(&error)) {
                None => return Err(Stop::Step(error)),
                Some(_) if self.transaction.is_none() => return Err(Stop::Step(conflict())),
                answer => answer,
            },
            Err(stop) => return Err(stop),
        };
        // A client may infer the other keys of an insert from the last one.
        Ok(answer == Some(recorded.answer) && !recorded.draws.keys.has_lost_key)
    }
}
