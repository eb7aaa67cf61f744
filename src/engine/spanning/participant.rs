//! A leader's side of each phase.

use std::sync::Arc;

use super::message::{
    PartStep, Phase, PhaseReply, PhaseRequest, aborted, invalid, not_prepared, outcome_of,
    result_of,
};
use crate::engine::database::Database;
use crate::engine::database::session::{RequestOptions, Session};
use crate::engine::database::system_write::{SystemCall, SystemOutcome};
use crate::engine::sql::program::StepOutcome;
use crate::engine::write::job::Schedule;
use crate::engine::write::prepared::{PreparedId, decide, find, finish, prepare};
use crate::engine::write::run::Runner;
use crate::error::{Error, Result};
use crate::store::sqlite::text::StatementKind;

const LARGEST_PART: usize = 8 << 20;

pub(super) async fn answer(
    database: &Database,
    mut session: Session,
    request: Arc<PhaseRequest>,
) -> Result<PhaseReply> {
    session.set_fence(request.fence.clone());
    let (key, description) = request.key.clone().unzip();
    let acknowledge = request.acknowledge.as_deref().map(str::parse).transpose()?;
    let timeout = Some(request.timeout.min(database.options().limits.total_transaction));
    let options =
        RequestOptions { acknowledge, timeout, request: key, ..RequestOptions::default() };
    let schedule = match request.phase {
        Phase::Confirm(_) | Phase::Inquire(_) | Phase::Finish { .. } => Schedule::Urgent,
        Phase::Prepare { .. } | Phase::Decide { .. } | Phase::Recall => Schedule::Alone,
    };
    let call =
        SystemCall { session, schedule, options, description: description.unwrap_or_default() };
    Ok(match database.system_write(call, move |runner| run(runner, &request.phase)).await? {
        (SystemOutcome::Ran(reply), position) => PhaseReply { position, ..reply },
        (SystemOutcome::Repeated(steps), position) => PhaseReply {
            position,
            results: steps.into_iter().map(result_of).collect(),
            is_repeated: true,
            ..PhaseReply::default()
        },
    })
}

fn run(runner: &mut Runner<'_>, phase: &Phase) -> Result<PhaseReply> {
    let (mut reply, mut outcomes) = (PhaseReply::default(), Vec::new());
    match phase {
        Phase::Prepare { steps, decider } => {
            outcomes = run_steps(runner, steps)?;
            reply.prepared = Some(set_aside(runner, decider)?);
        }
        Phase::Decide { steps, prepared, earlier } => {
            outcomes = run_steps(runner, steps)?;
            for id in prepared {
                if !decide(runner.leader.store(), id, true)? {
                    return Err(aborted(&format!(
                        "{} had waited too long for the other databases",
                        id.database
                    )));
                }
            }
            if runner.request.is_some() {
                earlier.iter().for_each(|result| runner.answers.push(&outcome_of(result.clone())));
                outcomes.iter().for_each(|outcome| runner.answers.push(outcome));
            }
        }
        Phase::Confirm(id) => {
            drop(find(runner.leader.store(), id)?.ok_or_else(|| not_prepared(id.version))?)
        }
        Phase::Inquire(id) => reply.is_committed = decide(runner.leader.store(), id, false)?,
        Phase::Finish { id, commit } => finish(runner.leader.store(), id, *commit)?,
        Phase::Recall => {}
    }
    Ok(PhaseReply { results: outcomes.into_iter().map(result_of).collect(), ..reply })
}

fn run_steps(runner: &mut Runner<'_>, steps: &[PartStep]) -> Result<Vec<StepOutcome>> {
    let mut outcomes = Vec::new();
    for step in steps {
        let outcome = run_step(runner, step, &outcomes).map_err(|error| {
            let message = format!(
                "statement {} for {}: {}",
                outcomes.len(),
                runner.leader.shared().options.name,
                error.message()
            );
            Error::new(error.kind(), error.code(), message)
                .with_extended(error.extended())
                .hint(error.hint_text())
        })?;
        outcomes.push(outcome);
    }
    Ok(outcomes)
}

fn run_step(
    runner: &mut Runner<'_>,
    asked: &PartStep,
    earlier: &[StepOutcome],
) -> Result<StepOutcome> {
    let step = asked.step()?;
    if !matches!(
        StatementKind::of(&step.statement.sql),
        StatementKind::Query | StatementKind::Other
    ) {
        return Err(invalid("a spanning transaction only reads and writes rows")
            .hint("leave out BEGIN, COMMIT, savepoints, PRAGMAs and schema changes"));
    }
    if !step.runs(earlier, false) {
        return Ok(StepOutcome::Skipped);
    }
    match runner.statement(&step.statement)? {
        Err(error) if asked.may_fail => Ok(StepOutcome::Failed(error)),
        ran => ran.map(StepOutcome::Done),
    }
}

/// Undoes what the unit has written, and stores it as the prepared row instead.
fn set_aside(runner: &mut Runner<'_>, decider: &str) -> Result<PreparedId> {
    let leader = &mut *runner.leader;
    if leader.store().unit_bytes() > LARGEST_PART {
        return Err(Error::invalid(
            "TRANSACTION_TOO_LARGE",
            format!("the part for {} changes more than 8 MiB", leader.shared().options.name),
        )
        .hint("split the transaction"));
    }
    let body = leader.store().unit_body()?;
    leader.store().rollback()?;
    leader.begin(runner.level)?;
    leader.store().begin_unit(false)?;
    prepare(leader.replica(), decider, body)
}
