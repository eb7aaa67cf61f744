//! The coordinator's side of one transaction. It stores nothing, and may stop anywhere.

use syncline_base::change::{Position, RequestId};
use syncline_base::error::{Error, Kind, Result};

use super::message::{Phase, PhaseReply, PhaseRequest, StepResult, outcome_of};
use super::plan::Plan;
use super::round::{Decision, Round};
use crate::sql::program::Outcome;

/// What a transaction has got so far. A part is named by its index in `plan.parts`.
pub(super) struct Progress<'a> {
    pub plan: Plan<'a>,
    /// The idempotency key, with the transaction's fingerprint. Only the decider stores it.
    pub key: Option<(RequestId, String)>,
    /// One for each step, numbered through all parts.
    pub results: Vec<StepResult>,
    /// One for each part.
    receipts: Vec<Option<Position>>,
}

impl<'a> Progress<'a> {
    pub fn new(plan: Plan<'a>, key: Option<RequestId>) -> Progress<'a> {
        Progress {
            key: key.map(|id| (id, plan.fingerprint())),
            results: vec![None; plan.step_count()],
            receipts: vec![None; plan.parts.len()],
            plan,
        }
    }

    /// A repeated request is answered by the decider alone, so it stores the participants' results under the key.
    pub fn results_to_store(&self) -> Vec<StepResult> {
        if self.key.is_none() {
            return Vec::new();
        }
        let steps = self.plan.participants().iter().map(|part| self.plan.ranges[*part].clone());
        steps.flat_map(|steps| self.results[steps].to_vec()).collect()
    }

    /// `results` has the steps of `parts`, one part after the other.
    pub fn record_results(&mut self, parts: &[usize], results: impl Iterator<Item = StepResult>) {
        let steps = parts.iter().flat_map(|part| self.plan.ranges[*part].clone());
        for (step, result) in steps.zip(results) {
            self.results[step] = result;
        }
    }

    /// `of_participants` is in the order in which they ran.
    pub fn record_receipts(&mut self, of_participants: &[Option<Position>], of_decider: Position) {
        assert_eq!(of_participants.len(), self.plan.participants().len());
        for (part, receipt) in self.plan.participants().iter().zip(of_participants) {
            self.receipts[*part] = *receipt;
        }
        self.receipts[self.plan.decider()] = Some(of_decider);
    }

    /// An outcome for each part, in the client's order.
    pub fn into_outcomes(self) -> Vec<Outcome> {
        assert!(self.receipts[self.plan.decider()].is_some(), "the decider has committed");
        let mut steps = self.results.into_iter().map(outcome_of);
        let mut outcomes = Vec::new();
        for (part, receipt) in self.plan.parts.iter().zip(self.receipts) {
            outcomes.push(Outcome {
                steps: steps.by_ref().take(part.steps.len()).collect(),
                receipt,
                share: Default::default(),
            });
        }
        outcomes
    }
}

/// One run of a transaction that has its round to itself.
struct Attempt<'a> {
    round: Round<'a>,
    progress: Progress<'a>,
}

pub(super) async fn run(round: Round<'_>, progress: Progress<'_>) -> Result<Vec<Outcome>> {
    let mut attempt = Attempt { round, progress };
    attempt.run().await?;
    Ok(attempt.progress.into_outcomes())
}

impl Attempt<'_> {
    async fn run(&mut self) -> Result<()> {
        let decider = self.progress.plan.decider();
        if let Err(error) = self.prepare().await {
            return self.abort(error).await;
        }
        let phase = Phase::Decide {
            steps: self.progress.plan.steps(decider, &self.progress.results),
            prepared: self.round.prepared.clone(),
            earlier: self.progress.results_to_store(),
        };
        let request =
            PhaseRequest { key: self.progress.key.clone(), ..self.request_for(decider, phase) };
        match self.round.decide(request).await {
            // An earlier attempt with this key committed, so this one must write nothing.
            Decision::Answered(reply) if reply.is_repeated => {
                self.round.finish(false).await;
                self.adopt_earlier_attempt(reply).await;
                Ok(())
            }
            Decision::Answered(reply) => {
                let receipts = self.round.finish(true).await;
                self.progress.record_receipts(&receipts, reply.position);
                self.progress.record_results(&[decider], reply.results.into_iter());
                Ok(())
            }
            Decision::CommittedWithoutResults(error) => {
                // The client still has to ask again for its results.
                self.round.finish(true).await;
                Err(error)
            }
            Decision::Aborted(error) => self.abort(error).await,
            // Finishing either way could contradict the decider. The participants will ask it themselves.
            Decision::Unknown(error) => Err(error),
        }
    }

    /// The parts run one after the other: the order prevents deadlocks, and a part's conditions may ask for the results
    /// of earlier ones.
    async fn prepare(&mut self) -> Result<()> {
        assert!(self.round.prepared.is_empty(), "an attempt prepares once");
        let parts = self.progress.plan.parts;
        for part in self.progress.plan.participants().to_vec() {
            let phase = Phase::Prepare {
                steps: self.progress.plan.steps(part, &self.progress.results),
                decider: self.round.decider.into(),
            };
            let request = self.request_for(part, phase);
            let reply = self.round.prepare(&parts[part].database, request).await?;
            self.progress.record_results(&[part], reply.results.into_iter());
        }
        Ok(())
    }

    fn request_for(&self, part: usize, phase: Phase) -> PhaseRequest {
        let fence = self.progress.plan.parts[part].fence.clone();
        PhaseRequest { fence, ..self.round.request(phase) }
    }

    async fn abort(&mut self, error: Error) -> Result<()> {
        self.round.finish(false).await;
        if self.progress.key.is_none() || error.kind() == Kind::Retry {
            return Err(error);
        }
        // A part may fail just because an earlier attempt with this key has committed.
        let request =
            PhaseRequest { key: self.progress.key.clone(), ..self.round.request(Phase::Recall) };
        let reply = self.round.send(self.round.decider, request).await?;
        if !reply.is_repeated {
            return Err(error);
        }
        self.adopt_earlier_attempt(reply).await;
        Ok(())
    }

    /// Answers with the results that the decider stored for an earlier attempt.
    async fn adopt_earlier_attempt(&mut self, stored: PhaseReply) {
        assert!(stored.is_repeated, "only a repeated reply has the results of all parts");
        // The earlier receipts were not stored. `Recall` waits until a database is not prepared, so its position
        // includes the earlier attempt's part.
        let mut receipts = Vec::new();
        for part in self.progress.plan.participants() {
            let database = &self.progress.plan.parts[*part].database;
            let reply = self.round.send(database, self.round.request(Phase::Recall)).await;
            receipts.push(reply.ok().map(|reply| reply.position));
        }
        self.progress.record_receipts(&receipts, stored.position);
        let order = self.progress.plan.order.clone();
        self.progress.record_results(&order, stored.results.into_iter());
    }
}
