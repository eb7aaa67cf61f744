//! The coordinator's side of two-phase commit. It stores nothing, and may stop anywhere.

use std::time::Duration;

use futures_util::future::join_all;

use super::message::{Phase, PhaseReply, PhaseRequest, StepResult, aborted, outcome_of};
use super::plan::{Plan, TransactionPart};
use super::route::{Requester, Router};
use crate::change::{Position, RequestId};
use crate::engine::database::session::RequestOptions;
use crate::engine::sql::program::Outcome;
use crate::engine::write::prepared::PreparedId;
use crate::error::{Error, Kind, Result};

/// Every deadlock has a part that runs against the order of names. Such a part waits no longer than this.
const DEADLOCK_TIMEOUT: Duration = Duration::from_secs(1);

struct Attempt<'a> {
    router: &'a Router,
    requester: &'a dyn Requester,
    plan: Plan<'a>,
    decider: usize,
    /// What all requests share.
    template: PhaseRequest,
    key: Option<(RequestId, String)>,
    results: Vec<StepResult>,
    receipts: Vec<Option<Position>>,
    prepared: Vec<(usize, PreparedId)>,
}

pub(super) async fn run(
    router: &Router,
    requester: &dyn Requester,
    parts: &[TransactionPart],
    options: &RequestOptions,
) -> Result<Vec<Outcome>> {
    let plan = Plan::new(parts)?;
    let decider = plan.order[parts.len() - 1];
    let limits = &router.database(&parts[decider].database)?.options().limits;
    let timeout = options.timeout.unwrap_or(limits.busy_timeout).min(limits.total_transaction);
    let mut attempt = Attempt {
        template: PhaseRequest {
            phase: Phase::Recall,
            timeout,
            acknowledge: options.acknowledge.map(|level| level.to_string()),
            fence: None,
            key: None,
        },
        key: options.request.clone().map(|id| (id, plan.fingerprint())),
        results: vec![None; plan.ranges[parts.len() - 1].end],
        receipts: vec![None; parts.len()],
        prepared: Vec::new(),
        router,
        requester,
        plan,
        decider,
    };
    attempt.run().await?;
    let mut steps = attempt.results.into_iter().map(outcome_of);
    Ok(parts
        .iter()
        .zip(attempt.receipts)
        .map(|(part, receipt)| Outcome {
            steps: steps.by_ref().take(part.steps.len()).collect(),
            receipt,
            share: Default::default(),
        })
        .collect())
}

/// Whether the phase has certainly not committed.
fn is_refusal(error: &Error) -> bool {
    matches!(error.kind(), Kind::Invalid | Kind::Conflict | Kind::Forbidden | Kind::Retry)
}

fn outcome_unknown(cause: &Error) -> Error {
    Error::new(
        Kind::Unknown,
        "OUTCOME_UNKNOWN",
        format!("the transaction happens in all databases or in none: {}", cause.message()),
    )
    .hint("repeat it with the same Idempotency-Key, or look for its rows")
}

impl Attempt<'_> {
    async fn run(&mut self) -> Result<()> {
        let decided = match self.prepare().await {
            Ok(()) => self.decide().await?,
            Err(error) if error.kind() == Kind::Unknown => Err(aborted(error.message())),
            Err(error) => Err(error),
        };
        self.finish(decided.as_ref().is_ok_and(|reply| !reply.is_repeated)).await;
        let reply = match decided {
            // A part may fail just because an earlier attempt with this key has committed.
            Err(error) if self.key.is_some() && error.kind() != Kind::Retry => {
                let request = PhaseRequest { key: self.key.clone(), ..self.template.clone() };
                let recalled =
                    self.router.send(self.name(self.decider), self.requester, request).await?;
                Some(recalled).filter(|reply| reply.is_repeated).ok_or(error)?
            }
            decided => decided?,
        };
        let answered = if reply.is_repeated { self.plan.order.clone() } else { vec![self.decider] };
        for &part in answered.iter().filter(|part| **part != self.decider) {
            self.receipts[part] =
                self.send(part, Phase::Recall).await.ok().map(|reply| reply.position);
        }
        self.receipts[self.decider] = Some(reply.position);
        self.record(&answered, reply.results);
        Ok(())
    }

    async fn prepare(&mut self) -> Result<()> {
        for turn in 0..self.plan.order.len() - 1 {
            let part = self.plan.order[turn];
            let phase = Phase::Prepare {
                steps: self.plan.steps(part, &self.results),
                decider: self.name(self.decider).into(),
            };
            let reply = self.run_part(part, phase).await?;
            self.prepared.extend(reply.prepared.map(|id| (part, id)));
            self.record(&[part], reply.results);
        }
        Ok(())
    }

    /// The inner error means "aborted". After the outer one, the prepared parts must not be aborted.
    async fn decide(&mut self) -> Result<Result<PhaseReply>> {
        let earlier = self
            .prepared
            .iter()
            .filter(|_| self.key.is_some())
            .flat_map(|(part, _)| &self.results[self.plan.ranges[*part].clone()])
            .cloned()
            .collect();
        let phase = Phase::Decide {
            steps: self.plan.steps(self.decider, &self.results),
            prepared: self.prepared.iter().map(|(_, id)| id.clone()).collect(),
            earlier,
        };
        let error = match self.run_part(self.decider, phase).await {
            Err(error) if !is_refusal(&error) => error,
            decided => return Ok(decided),
        };
        let Some((_, id)) = self.prepared.first() else { return Err(error) };
        match self.send(self.decider, Phase::Inquire(id.clone())).await {
            Ok(reply) if !reply.is_committed => return Ok(Err(aborted(error.message()))),
            // Its results are lost, so the client still has to ask again.
            Ok(_) => self.finish(true).await,
            Err(_) => {}
        }
        Err(outcome_unknown(&error))
    }

    /// A database that cannot be reached gets no receipt, and asks for the decision later.
    async fn finish(&mut self, commit: bool) {
        let replies = join_all(
            self.prepared
                .iter()
                .map(|(part, id)| self.send(*part, Phase::Finish { id: id.clone(), commit })),
        )
        .await;
        for ((part, _), reply) in self.prepared.iter().zip(replies) {
            self.receipts[*part] = reply.ok().map(|reply| reply.position);
        }
    }

    async fn run_part(&self, part: usize, phase: Phase) -> Result<PhaseReply> {
        let (fence, key) = (
            self.plan.parts[part].fence.clone(),
            self.key.clone().filter(|_| part == self.decider),
        );
        let mut request = PhaseRequest { phase, fence, key, ..self.template.clone() };
        if self.prepared.iter().any(|(other, _)| self.name(*other) > self.name(part)) {
            request.timeout = request.timeout.min(DEADLOCK_TIMEOUT);
        }
        self.router.send(self.name(part), self.requester, request).await
    }

    async fn send(&self, part: usize, phase: Phase) -> Result<PhaseReply> {
        self.router
            .send(self.name(part), self.requester, PhaseRequest { phase, ..self.template.clone() })
            .await
    }

    fn name(&self, part: usize) -> &str {
        &self.plan.parts[part].database
    }

    fn record(&mut self, parts: &[usize], results: Vec<StepResult>) {
        for (step, result) in
            parts.iter().flat_map(|part| self.plan.ranges[*part].clone()).zip(results)
        {
            self.results[step] = result;
        }
    }
}
