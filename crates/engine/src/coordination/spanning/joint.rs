//! Several transactions over the same databases as one: one prepared part in each participant, and one decision.
//!
//! The members run one after the other in each database, always in the same order. A member that fails anywhere is taken
//! out before anything is decided. If an earlier participant has prepared its rows, the round is aborted, and the others
//! begin again. The error of such a member may rest on the others' rows, so it runs again alone, and gets its answer there.

use syncline_base::error::{Error, Kind, Result};

use super::commit::Progress;
use super::message::{JointMember, Phase, PhaseReply};
use super::round::{Decision, Round};
use crate::sql::program::Outcome;

/// What became of a member.
pub(super) enum Fate {
    Ended(Result<Vec<Outcome>>),
    /// Nothing of it was written. It has to run alone.
    Alone,
}

/// How a round has ended.
enum RoundEnd {
    Committed,
    /// Aborted, after members were taken out.
    Again,
    /// With this error for all members.
    Failed(Error),
    /// A leader has refused the members as a whole.
    Refused,
}

struct Joint<'a> {
    round: Round<'a>,
    /// Those that are still in, each with its place among all.
    members: Vec<(usize, Progress<'a>)>,
}

/// Returns each member's fate.
pub(super) async fn run<'a>(round: Round<'a>, members: Vec<Progress<'a>>) -> Vec<Fate> {
    let mut fates: Vec<Fate> = members.iter().map(|_| Fate::Alone).collect();
    let mut joint = Joint { round, members: members.into_iter().enumerate().collect() };
    // Each further round has fewer members.
    while !joint.members.is_empty() {
        match joint.run_round().await {
            RoundEnd::Again => joint.round.prepared.clear(),
            RoundEnd::Committed => {
                for (place, progress) in joint.members.drain(..) {
                    fates[place] = Fate::Ended(Ok(progress.into_outcomes()));
                }
            }
            RoundEnd::Failed(error) => {
                for (place, _) in joint.members.drain(..) {
                    fates[place] = Fate::Ended(Err(error.duplicate()));
                }
            }
            RoundEnd::Refused => break,
        }
    }
    fates
}

impl Joint<'_> {
    async fn run_round(&mut self) -> RoundEnd {
        assert!(self.round.prepared.is_empty(), "the round before is finished");
        let databases = self.members[0].1.plan.databases_in_order();
        let last = databases.len() - 1;
        for (turn, database) in databases[..last].iter().enumerate() {
            let phase = Phase::PrepareJointly {
                members: self.parts_at(turn),
                decider: self.round.decider.into(),
                is_first: turn == 0,
            };
            let request = self.round.request(phase);
            let reply = match self.round.prepare(database, request).await {
                Ok(reply) => reply,
                Err(error) => return self.abort(error).await,
            };
            let is_prepared = reply.prepared.is_some();
            self.record(turn, reply);
            if !is_prepared {
                self.round.finish(false).await;
                return RoundEnd::Again;
            }
        }

        let prepared = self.round.prepared.clone();
        let phase = Phase::DecideJointly { members: self.parts_at(last), prepared };
        match self.round.decide(self.round.request(phase)).await {
            Decision::Answered(reply) => {
                let is_committed = reply.is_committed;
                let position = reply.position;
                self.record(last, reply);
                let receipts = self.round.finish(is_committed).await;
                if !is_committed {
                    return RoundEnd::Again;
                }
                for (_, progress) in &mut self.members {
                    progress.record_receipts(&receipts, position);
                }
                RoundEnd::Committed
            }
            Decision::CommittedWithoutResults(error) => {
                self.round.finish(true).await;
                RoundEnd::Failed(error)
            }
            Decision::Aborted(error) => self.abort(error).await,
            // Finishing either way could contradict the decider. The participants will ask it themselves.
            Decision::Unknown(error) => RoundEnd::Failed(error),
        }
    }

    async fn abort(&mut self, error: Error) -> RoundEnd {
        self.round.finish(false).await;
        // Alone, each would wait as long again for the same busy or missing leader.
        if error.kind() == Kind::Retry { RoundEnd::Failed(error) } else { RoundEnd::Refused }
    }

    /// The members' parts for the database that runs in this turn.
    fn parts_at(&self, turn: usize) -> Vec<JointMember> {
        let mut parts = Vec::new();
        for (_, progress) in &self.members {
            let part = progress.plan.order[turn];
            let mut member = JointMember {
                steps: progress.plan.steps(part, &progress.results),
                key: None,
                earlier: Vec::new(),
            };
            if part == progress.plan.decider() {
                member.key.clone_from(&progress.key);
                member.earlier = progress.results_to_store();
            }
            parts.push(member);
        }
        parts
    }

    /// Takes the failed members out, and gives the others their results.
    fn record(&mut self, turn: usize, reply: PhaseReply) {
        let failed = reply.failed_members.unwrap_or_default();
        let has_written = reply.prepared.is_some() || reply.is_committed;
        let before = self.members.len();
        let mut index = 0;
        self.members.retain(|_| {
            index += 1;
            !failed.contains(&(index - 1))
        });
        assert!(has_written || self.members.len() < before, "a round without a failure goes on");
        let mut results = reply.results.into_iter();
        for (_, progress) in &mut self.members {
            let part = progress.plan.order[turn];
            progress.record_results(&[part], results.by_ref());
        }
    }
}
