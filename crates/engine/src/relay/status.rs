//! What a node reports about its queue, and about the datacenters behind it.

use serde::{Deserialize, Serialize};
use syncline_base::change::Version;
use syncline_store::Source;
use syncline_transport::shipment::DestinationReport;

use crate::database::Database;
use crate::database::verdict::{Grade, Verdict, refused_history};
use crate::options::{Role, Ship};
use crate::state::addresses::unconfirmed;
use crate::state::lock;
use crate::state::registry::ReaderStatus;

/// A database's queue.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct QueueStatus {
    /// Its address, without credentials.
    pub url: String,
    /// Why it cannot be used at the moment.
    pub problem: Option<String>,
    /// Settings of the broker that risk messages, each with what to write instead.
    pub warnings: Vec<String>,
    /// At a leader: the commits that it has not published yet.
    pub unpublished: Option<Lag>,
    /// Records that wait for this node. It says nothing while the queue is unreachable.
    pub unread: u64,
    /// This node reads the queue, but does not reach it. Any number of records may wait.
    #[doc(hidden)]
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub unread_unknown: bool,
    /// How often this node has read the queue again from its oldest message.
    pub rereads: u64,
    /// How often commits that the queue lacked were sent again.
    pub resends: u64,
    /// At a leader: the nodes that consume the queue.
    pub destinations: Vec<DestinationStatus>,
    /// A destination whose report is older than this counts as silent.
    pub silent_after_ms: u64,
}

/// How far something is behind a leader.
#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize, Deserialize)]
pub struct Lag {
    /// The commits that it lacks.
    pub commits: u64,
    /// The age of the oldest of them; none if the log has dropped it.
    pub ms: Option<u64>,
}

/// A node that consumes the queue, as of its last report. It sends one each second while it applies commits.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct DestinationStatus {
    /// Its name.
    pub node: String,
    /// The last version that it has applied.
    pub applied: u64,
    /// What it lacks.
    pub lag: Lag,
    /// Records that wait for it in the queue.
    pub unread: u64,
    /// The age of its report.
    pub silent_ms: u64,
}

impl Database {
    /// None for a database without a queue. Blocks on storage.
    pub fn queue_status(&self) -> Option<QueueStatus> {
        let url = self.options().replication.queue.as_ref()?.to_string();
        let (view, leads) = (lock(&self.shared().queue).clone(), self.role() == Role::Writer);
        let destination = |report: DestinationReport| DestinationStatus {
            applied: report.position.version.0,
            lag: self.lag_of(report.position.version),
            unread: report.unread,
            silent_ms: self.shared().now().since(report.at).as_millis() as u64,
            node: report.node,
        };
        Some(QueueStatus {
            url,
            problem: self.queue_problem(),
            warnings: view.warnings,
            silent_after_ms: self.options().heartbeat().silent_after().as_millis() as u64,
            unpublished: view.published.filter(|_| leads).map(|it| self.lag_of(it.version)),
            unread: view.unread.unwrap_or(0),
            unread_unknown: view.unread.is_none() && self.reads_queue(),
            rereads: view.rereads,
            resends: view.resends,
            destinations: view
                .destinations
                .into_values()
                .filter(|_| leads)
                .map(destination)
                .collect(),
        })
    }

    fn reads_queue(&self) -> bool {
        match self.role() {
            Role::Writer => self.shared().write_rules.has_shared_log(),
            Role::Reader => self.options().replication.ship == Ship::Queue,
        }
    }

    /// A follower that fetches from its leader does not use the queue, whatever problem it had while it led.
    pub(super) fn queue_problem(&self) -> Option<String> {
        let shared = self.shared();
        let is_destination =
            shared.options.replication.ship == Ship::Queue && !shared.write_rules.has_shared_log();
        if !is_destination && self.role() != Role::Writer {
            return None;
        }
        let problem = lock(&shared.queue).problem.clone();
        problem.or_else(|| self.untrusted_leader())
    }

    /// Why this destination cannot forward writes to the leader that the queue names, with the next step.
    pub fn untrusted_leader(&self) -> Option<String> {
        let url = lock(&self.shared().queue).named_leader.clone()?;
        let is_untrusted =
            self.role() == Role::Reader && !url.is_empty() && !self.shared().may_dial(&url);
        is_untrusted.then(|| unconfirmed(&url))
    }

    fn lag_of(&self, version: Version) -> Lag {
        let commits = self.position().version.0.saturating_sub(version.0);
        let age = || {
            let lacking = self.with_reader(|log| log.after(version, 1)).ok()?;
            let oldest = lacking.first().filter(|commit| commit.version() == version.next())?;
            Some(self.shared().now().since(oldest.header().at).as_millis() as u64)
        };
        Lag { commits, ms: if commits == 0 { Some(0) } else { age() } }
    }

    pub(crate) fn judge_queue(&self, verdict: &mut Verdict) {
        if let Some(problem) = self.queue_problem() {
            let hint =
                "unless the message names a step, check the queue and this node's link to it";
            verdict.add("queue", Grade::Degraded, problem, hint);
        }
        if self.role() != Role::Writer {
            return;
        }
        // The reports are read first, so that this leader has every commit that it sent to those destinations.
        let reports = Vec::from_iter(lock(&self.shared().queue).destinations.values().cloned());
        let head = self.position().version;
        for DestinationReport { node, position, .. } in reports {
            let is_on_history =
                position.version <= head && lock(&self.shared().lineage).has(position);
            if position.version > Version(0) && !is_on_history {
                verdict.include([refused_history(&node)]);
            }
        }
    }

    /// A leader that has started empty uses the same epochs and versions again, so only its log shows the conflict.
    pub(crate) fn judge_destinations(&self, readers: &[ReaderStatus], verdict: &mut Verdict) {
        let view = lock(&self.shared().queue);
        for reader in readers.iter().filter(|reader| reader.agrees == Some(false)) {
            if self.role() == Role::Writer && view.destinations.contains_key(&reader.node) {
                verdict.include([refused_history(&reader.node)]);
            }
        }
    }
}
