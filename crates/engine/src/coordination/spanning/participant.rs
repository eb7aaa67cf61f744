//! A leader's side of each phase.
//!
//! Each phase is one transaction of the database's writer. So a phase that is refused writes nothing, phases of one
//! database never overlap, and a phase succeeds only when its transaction is acknowledged.

use std::sync::Arc;

use syncline_base::codes;
use syncline_base::error::{Error, Kind, Result};
use syncline_store::sqlite::text::StatementKind;
use syncline_store::sqlite::{Statement, StatementResult};

use super::message::{
    JointMember, PartStep, Phase, PhaseReply, PhaseRequest, StepResult, aborted, invalid,
    not_prepared, outcome_of, result_of,
};
use crate::coordination::system_write::{SystemCall, SystemOutcome};
use crate::database::Database;
use crate::database::session::{RequestOptions, Session};
use crate::sql::journal::is_from_sql;
use crate::sql::program::{Program, StepOutcome};
use crate::state::commit_kind::CommitKind;
use crate::write::idempotency::{IdempotentRequest, StoredAnswers};
use crate::write::job::Schedule;
use crate::write::prepared::{PreparedId, decide, find, finish, prepare};
use crate::write::run::Runner;

/// A prepared part is stored as one row.
const MAX_PART_BYTES: usize = 8 << 20;

pub(super) async fn answer(
    database: &Database,
    mut session: Session,
    request: Arc<PhaseRequest>,
) -> Result<PhaseReply> {
    session.set_fence(request.fence.clone());
    let acknowledge = request.acknowledge.as_deref().map(str::parse).transpose()?;
    let timeout = request.timeout.min(database.options().limits.total_transaction);
    let mut options =
        RequestOptions { acknowledge, timeout: Some(timeout), ..RequestOptions::default() };
    let mut description = String::new();
    if let Some((key, fingerprint)) = request.key.clone() {
        options.request = Some(key);
        description = fingerprint;
    }
    let schedule = match request.phase {
        // These end the wait of a prepared database, so they must not queue behind the writes that it blocks.
        Phase::Confirm(_) | Phase::Inquire(_) | Phase::Finish { .. } => Schedule::Urgent,
        _ => Schedule::Alone,
    };
    let call = SystemCall { kind: CommitKind::Spanning, session, schedule, options, description };
    let (outcome, position) =
        database.system_write(call, move |runner| run(runner, &request.phase)).await?;
    match outcome {
        SystemOutcome::Ran(reply) => Ok(PhaseReply { position, ..reply }),
        SystemOutcome::Repeated(steps) => Ok(PhaseReply {
            position,
            results: steps.into_iter().map(result_of).collect(),
            is_repeated: true,
            ..PhaseReply::default()
        }),
    }
}

/// Runs on the writer's thread, inside the phase's transaction.
fn run(runner: &mut Runner<'_>, phase: &Phase) -> Result<PhaseReply> {
    let mut reply = PhaseReply::default();
    match phase {
        Phase::Prepare { steps, decider } => {
            let outcomes = run_steps(runner, steps)?;
            reply.prepared = Some(store_as_prepared(runner, decider)?);
            reply.results = outcomes.into_iter().map(result_of).collect();
        }
        Phase::Decide { steps, prepared, earlier } => {
            let outcomes = run_steps(runner, steps)?;
            record_commit(runner, prepared)?;
            if runner.request.is_some() {
                store_results(&mut runner.answers, earlier, &outcomes);
            }
            reply.results = outcomes.into_iter().map(result_of).collect();
        }
        Phase::Confirm(id) => {
            if find(runner.leader.store(), id)?.is_none() {
                return Err(not_prepared(id.version));
            }
        }
        Phase::Inquire(id) => {
            // "No decision yet" would be no answer, since a `Decide` may be on its way. So this proposes "abort".
            reply.is_committed = decide(runner.leader.store(), id, false)?;
        }
        Phase::Finish { id, commit } => finish(runner.leader.store(), id, *commit)?,
        Phase::Recall => {}
        Phase::PrepareJointly { members, decider, is_first } => {
            let may_leave_out = if *is_first { members.len().saturating_sub(1) } else { 0 };
            if run_members(runner, members, may_leave_out, &mut reply)? {
                reply.prepared = Some(store_as_prepared(runner, decider)?);
            }
        }
        Phase::DecideJointly { members, prepared } => {
            reply.is_committed = run_members(runner, members, 0, &mut reply)?;
            if reply.is_committed {
                record_commit(runner, prepared)?;
            }
        }
    }
    Ok(reply)
}

/// Records "commit" for every participant. If one has been told "abort" already, the error rolls back the whole phase:
/// the decider's own part, and the decisions for the others.
fn record_commit(runner: &mut Runner<'_>, prepared: &[PreparedId]) -> Result<()> {
    for id in prepared {
        let is_committed = decide(runner.leader.store(), id, true)?;
        if !is_committed {
            let why = format!("{} had waited too long for the other databases", id.database);
            return Err(aborted(&why));
        }
    }
    Ok(())
}

/// Stores the results of all parts under the idempotency key, in the order in which the parts ran.
fn store_results(answers: &mut StoredAnswers, earlier: &[StepResult], own: &[StepOutcome]) {
    for result in earlier {
        answers.push(&outcome_of(result.clone()));
    }
    for outcome in own {
        answers.push(outcome);
    }
}

/// Runs all members, so that one reply names all that fail. If more than `may_leave_out` do, it undoes the others too, and
/// returns false.
fn run_members(
    runner: &mut Runner<'_>,
    members: &[JointMember],
    may_leave_out: usize,
    reply: &mut PhaseReply,
) -> Result<bool> {
    let mut failed = Vec::new();
    let before_all = runner.leader.store().begin_nested()?;
    for (place, member) in members.iter().enumerate() {
        let before = runner.leader.store().begin_nested()?;
        let outcomes = run_member(runner, member)?;
        runner.leader.store().end_nested(&before, outcomes.is_some())?;
        match outcomes {
            Some(outcomes) => reply.results.extend(outcomes.into_iter().map(result_of)),
            None => failed.push(place),
        }
    }
    let is_kept = failed.len() <= may_leave_out;
    runner.leader.store().end_nested(&before_all, is_kept)?;
    reply.failed_members = Some(failed);
    Ok(is_kept)
}

/// None if the member has failed, and must be undone.
fn run_member(runner: &mut Runner<'_>, member: &JointMember) -> Result<Option<Vec<StepOutcome>>> {
    if let Some((id, _)) = &member.key
        && (runner.leader.store().answered(id)?.is_some()
            || runner.leader.store().has_expired(id)?)
    {
        return Ok(None);
    }
    runner.reset_counters();
    let outcomes = match run_steps(runner, &member.steps) {
        Ok(outcomes) => outcomes,
        Err(error) if runner.leader.store().has_lost_group() => return Err(error),
        Err(error) if matches!(error.kind(), Kind::Storage | Kind::Corrupt) => return Err(error),
        Err(_) => return Ok(None),
    };
    // The members share the limits of one response, which must not decide a condition.
    let has_met_limit = outcomes
        .iter()
        .any(|outcome| matches!(outcome, StepOutcome::Failed(error) if !is_from_sql(error)));
    if has_met_limit || runner.leader.store().db().has_broken_keys() {
        return Ok(None);
    }
    // The same fingerprint and answer as `Decide` stores, since a retry runs alone.
    if let Some((id, fingerprint)) = &member.key {
        let description = Program::single(Statement::new(fingerprint.as_str(), []));
        let request =
            IdempotentRequest::of(id, runner.stream.caller.as_deref(), &description.steps);
        let mut answers = StoredAnswers::to(Some(&request));
        store_results(&mut answers, &member.earlier, &outcomes);
        let response = answers.ending_with(&StatementResult::default());
        let now = runner.leader.shared().now();
        runner.leader.store().keep_response(id, &response, now)?;
    }
    Ok(Some(outcomes))
}

fn run_steps(runner: &mut Runner<'_>, steps: &[PartStep]) -> Result<Vec<StepOutcome>> {
    let mut outcomes = Vec::new();
    for (number, step) in steps.iter().enumerate() {
        match run_step(runner, step, &outcomes) {
            Ok(outcome) => outcomes.push(outcome),
            Err(error) => {
                let database = &runner.leader.shared().options.name;
                return Err(name_statement(&error, number, database));
            }
        }
    }
    Ok(outcomes)
}

/// The same error, with the statement that caused it in its message.
fn name_statement(error: &Error, number: usize, database: &str) -> Error {
    let message = format!("statement {number} for {database}: {}", error.message());
    Error::new(error.kind(), error.code(), message)
        .with_extended(error.extended())
        .hint(error.hint_text())
}

fn run_step(
    runner: &mut Runner<'_>,
    asked: &PartStep,
    earlier: &[StepOutcome],
) -> Result<StepOutcome> {
    let step = asked.step()?;
    // The phase owns the transaction, and a prepared part is redone from its changed rows alone.
    let kind = StatementKind::of(&step.statement.sql);
    if !matches!(kind, StatementKind::Query | StatementKind::Other) {
        return Err(invalid("a spanning transaction only reads and writes rows")
            .hint("leave out BEGIN, COMMIT, savepoints, PRAGMAs and schema changes"));
    }
    if !step.runs(earlier, false) {
        return Ok(StepOutcome::Skipped);
    }
    match runner.statement(&step.statement)? {
        Ok(result) => Ok(StepOutcome::Done(result)),
        Err(error) if asked.may_fail => Ok(StepOutcome::Failed(error)),
        Err(error) => Err(error),
    }
}

/// Undoes what the unit has written, and stores it as the prepared row instead.
fn store_as_prepared(runner: &mut Runner<'_>, decider: &str) -> Result<PreparedId> {
    let leader = &mut *runner.leader;
    if leader.store().unit_bytes() > MAX_PART_BYTES {
        return Err(Error::invalid(
            codes::TRANSACTION_TOO_LARGE,
            format!("the part for {} changes more than 8 MiB", leader.shared().options.name),
        )
        .hint("split the transaction"));
    }
    // The changes are kept, and not the statements: running those again could give other rows than the client was told.
    let body = leader.store().unit_body()?;
    // Readers must not see the rows before the decision. The phase runs alone, so this undoes no other client's write.
    leader.store().rollback()?;
    // The prepared row is an ordinary commit, so it reaches the followers, and survives a failover.
    leader.begin(runner.level)?;
    leader.store().begin_unit(false)?;
    prepare(leader.replica(), decider, body)
}
