//! The union of all nodes' findings.
//!
//! Heartbeats show what is wrong with leaders and members. Everything else, such as a failing backup, is known only at
//! one node. So each node sends its findings when it is inspected, and the cluster's status lists them as problems.
//!
//! A new finding needs no code here. Add it to [`Database::verdict`], or to `api::findings` if it concerns a whole node.
//!
//! # Invariants
//!
//! - A finding is left out only if the status already has a problem about the same database or node.
//! - A report has a bounded number of messages, however many databases the node has. It names every affected database.
//!
//! A closed copy has no verdict. It reports the damage, the held entries and the backup finding that it had when it
//! closed. What the register remembers about a database is in `placed::recorded`.

use std::collections::{BTreeMap, BTreeSet};

use syncline_manager::report::Neighbour;

use super::node::Cluster;
use super::requests::{FindingsReport, SharedFinding};
use super::status::{ClusterStatus, DetailsByNode, findings_of};
use crate::database::Database;
use crate::database::verdict::{Finding, Grade, SEE_CLUSTER_STATUS, Verdict};
use crate::options::Role;
use crate::state::health::State;
use crate::state::lock;

/// A message may contain the path of its database, so one cause can give thousands of different messages.
const MAX_MESSAGES_PER_CODE: usize = 5;
const MAX_MESSAGE_CHARS: usize = 1000;

/// The databases and nodes for which the heartbeats have already given a problem.
#[derive(Default)]
struct Explained {
    databases: BTreeSet<String>,
    nodes: BTreeSet<String>,
}

impl Cluster {
    pub fn set_server_judge(&self, judge: impl Fn(&mut Verdict) + Send + 'static) {
        *lock(&self.0.server_judge) = Some(Box::new(judge));
    }

    /// Judges the data directory, whether or not a database is open.
    pub fn judge_disk(&self, verdict: &mut Verdict) {
        verdict.add_disk(self.0.disk.is_stalled(), self.0.disk.is_low(), Grade::Degraded);
        verdict.add_tight_disk(&self.0.disk);
    }

    /// Opens no copy, and wakes none.
    pub(super) fn findings_report(&self) -> FindingsReport {
        let mut verdict = Verdict::default();
        self.judge_disk(&mut verdict);
        self.0.placed.judge_fleet_backup(&mut verdict);
        self.0.placed.judge_dropped(&mut verdict);
        self.judge_tokens(&mut verdict);
        if let Some(judge) = &*lock(&self.0.server_judge) {
            judge(&mut verdict);
        }
        let nodes = self.0.manager.presence.nodes();
        let mut report = FindingsReport {
            node: verdict.findings,
            databases: Vec::new(),
            has_manager: nodes[0].belongs() && self.available_manager(&nodes).is_some(),
            disconnected: disconnected(&nodes).collect(),
            settings: self.0.placed.shared_settings(),
            unmanaged: self
                .0
                .hosted
                .unmanaged()
                .iter()
                .map(|it| it.options().name.clone())
                .collect(),
        };

        let mut databases = self.0.hosted.all_configured();
        let placed = self.0.placed.local_copies(|_| true);
        for mut finding in placed.idle_findings.into_iter().chain(self.0.placed.recorded_findings())
        {
            for name in std::mem::take(&mut finding.databases) {
                report.add(&name, finding.clone());
            }
        }
        databases.extend(placed.in_use);
        for database in databases {
            let mut verdict = database.verdict();
            judge_preset(&database, &mut verdict);
            for finding in verdict.findings {
                report.add(&database.options().name, finding);
            }
        }
        report
    }
}

impl ClusterStatus {
    /// Call it after all problems that the heartbeats show are noted.
    pub(super) fn note_findings(&mut self, nodes: &[Neighbour], details: &DetailsByNode) {
        let mut explained = Explained {
            databases: self.databases_with_problems(),
            nodes: disconnected(nodes).collect(),
        };
        if !nodes[0].belongs() {
            explained.nodes.extend(nodes.iter().map(|node| node.contact.name.clone()));
        }
        // A removed node may still run, but its findings no longer concern the cluster.
        let others = nodes[1..].iter().filter(|node| node.answers && node.belongs());
        for node in [&nodes[0]].into_iter().chain(others) {
            let name = &node.contact.name;
            match findings_of(details, name) {
                Some(report) => report.merge_into(self, name, &explained),
                None => FindingsReport::from_heartbeats(node).merge_into(self, name, &explained),
            }
        }
        self.note_differing_settings(nodes, details);
    }

    /// Compares each setting among the nodes that report it, so a key that a release adds is no difference.
    fn note_differing_settings(&mut self, nodes: &[Neighbour], details: &DetailsByNode) {
        let mut by_key = BTreeMap::<&str, BTreeMap<&str, BTreeSet<&str>>>::new();
        for name in nodes.iter().filter(|node| node.belongs()).map(|node| &node.contact.name) {
            let Some(report) = findings_of(details, name) else { continue };
            for (key, value) in &report.settings {
                by_key.entry(key).or_default().entry(value).or_default().insert(name);
            }
        }
        for (key, by_value) in by_key.into_iter().filter(|(_, by_value)| by_value.len() > 1) {
            let mut values = Vec::new();
            for (value, names) in by_value {
                values.push(format!("{value} at {}", Vec::from_iter(names).join(", ")));
            }
            let what = format!("the nodes differ in {key}: {}", values.join("; "));
            let hint = "set the same value in every node's configuration, and restart the changed nodes one at a time";
            self.note(Finding::new(Finding::SETTINGS_DIFFER, what, hint).about(key));
        }
    }
}

/// The other nodes of the cluster that lack a link to or from the first one.
fn disconnected(nodes: &[Neighbour]) -> impl Iterator<Item = String> {
    let is_connected = |node: &Neighbour| {
        node.answers && !node.is_replaced && nodes[0].reached_by.contains(&node.contact.name)
    };
    let others = nodes[1..].iter().filter(move |node| node.belongs() && !is_connected(node));
    others.map(|node| node.contact.name.clone())
}

/// Most likely `[cluster]` was added to a file that was written for a single node.
fn judge_preset(database: &Database, verdict: &mut Verdict) {
    let has_own_file =
        database.role() == Role::Writer && database.options().backing.file().is_some();
    if has_own_file && !database.shared().membership.has_own_disk() {
        verdict.add(
            "not-replicated",
            Grade::Degraded,
            "the database runs under the preset readers, so the cluster does not replicate it",
            "set preset = \"quorum\" and leave role out, on every node; or move it to a node without [cluster]",
        );
    }
}

/// Whether a finding is one node's view of a failure that the heartbeats usually show too, with better advice.
fn is_about_replication(code: &str) -> bool {
    [
        Finding::DEGRADED,
        Finding::DISPUTED,
        Finding::FEW_COPIES,
        Finding::LEADER_READ_ONLY,
        Finding::NODE_AWAY,
        Finding::NO_LEADER,
        Finding::NO_QUORUM,
        State::Loading.as_str(),
        State::Stale.as_str(),
    ]
    .contains(&code)
}

/// A closed copy that has failed gives its error both in its details and as a finding.
fn repeats_failed_copy(status: &ClusterStatus, finding: &Finding, database: &str) -> bool {
    let has_same_error = |known: &Finding| {
        known.code == "copy-failed"
            && known.node == finding.node
            && finding.what.contains(known.message())
            && known.databases.iter().any(|name| name == database)
    };
    finding.code == State::Failed.as_str() && status.problems.iter().any(has_same_error)
}

impl FindingsReport {
    /// What the heartbeats tell about a node that sends no report.
    fn from_heartbeats(node: &Neighbour) -> FindingsReport {
        let mut verdict = Verdict::default();
        if let Some(traits) = &node.traits {
            verdict.add_disk(traits.is_disk_stalled, traits.is_disk_low, Grade::Degraded);
        }
        FindingsReport { node: verdict.findings, has_manager: true, ..FindingsReport::default() }
    }

    fn add(&mut self, database: &str, mut finding: Finding) {
        // Each open database would repeat that the disk is full, or that another node is down.
        let is_node_wide = self.node.iter().any(|known| known.is(&finding.code, &finding.subject))
            || (finding.code == Finding::NODE_AWAY && !self.disconnected.is_empty());
        if is_node_wide {
            return;
        }
        finding.what = finding.what.chars().take(MAX_MESSAGE_CHARS).collect();
        let is_new = self.databases.iter().all(|known| known.finding != finding);
        let messages = self.databases.iter().filter(|known| known.finding.code == finding.code);
        if finding.what.is_empty() || (is_new && messages.count() >= MAX_MESSAGES_PER_CODE) {
            finding.what = format!("the node reports the finding `{}`", finding.code);
            finding.subject.clear();
            finding.hint = "`syncline status` at that node says more".into();
        }
        match self.databases.iter_mut().find(|known| known.finding == finding) {
            Some(known) => _ = known.databases.insert(database.into()),
            None => {
                self.databases.push(SharedFinding { finding, databases: [database.into()].into() })
            }
        }
    }

    /// Adds this report of `node` to the problems.
    fn merge_into(&self, status: &mut ClusterStatus, node: &str, explained: &Explained) {
        let is_node_explained = explained.nodes.contains(node);
        // Without the manager, the status already says that the nodes must reach each other.
        if status.manager.is_some() && !is_node_explained {
            let hint =
                "this is normal just after a start; if it lasts, check the links between the nodes";
            if !self.has_manager {
                let what = format!("{node} does not reach the manager");
                status.note(Finding::new("no-manager", what, hint).about(node));
            }
            for other in self.disconnected.iter().filter(|it| !explained.nodes.contains(*it)) {
                let what = format!("{node} is not connected with {other}");
                status.note(Finding::new("no-link", what, hint).about(node));
            }
        }
        for finding in &self.node {
            status.note(finding.clone().at(node));
        }
        for SharedFinding { finding, databases } in &self.databases {
            let mut finding = finding.clone().at(node);
            if matches!(finding.hint.as_str(), "" | SEE_CLUSTER_STATUS) {
                finding.hint =
                    "run `syncline status --database NAME` at that node for details".into();
            }
            for database in databases {
                let is_explained = is_node_explained || explained.databases.contains(database);
                let is_repeated = (is_explained && is_about_replication(&finding.code))
                    || repeats_failed_copy(status, &finding, database);
                if !is_repeated {
                    status.note(finding.clone().in_database(database));
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn finding(code: &str, what: &str) -> Finding {
        Finding::new(code, what, "fix")
    }

    fn merged(report: &FindingsReport, explained: &Explained) -> ClusterStatus {
        let mut status = ClusterStatus { manager: Some("a".into()), ..ClusterStatus::default() };
        report.merge_into(&mut status, "b", explained);
        status
    }

    fn messages(status: &ClusterStatus) -> Vec<&str> {
        status.problems.iter().map(|problem| problem.what.as_str()).collect()
    }

    #[test]
    fn a_finding_of_a_later_version_is_shown_beside_other_problems() {
        let mut report = FindingsReport { has_manager: true, ..FindingsReport::default() };
        report.node.push(finding("fan", "the fan is broken"));
        report.add("shop", finding("quota", "too large"));
        let explained = Explained { databases: ["shop".into()].into(), nodes: ["b".into()].into() };
        let status = merged(&report, &explained);
        assert_eq!(messages(&status), ["at b: the fan is broken", "at b: too large"]);
    }

    #[test]
    fn a_finding_of_the_node_hides_only_those_with_its_subject() {
        let mut report = FindingsReport { has_manager: true, ..FindingsReport::default() };
        report.node.push(finding("queue", "the store does not open").about("hosted"));
        report.node.push(finding(Finding::DISK_LOW, "the disk is full"));
        report.add("shop", finding("queue", "the broker is down"));
        report.add("shop", finding(Finding::DISK_LOW, "the disk is full"));
        assert_eq!(report.databases.len(), 1);
        assert_eq!(report.databases[0].finding.what, "the broker is down");
    }

    #[test]
    fn a_missing_leader_is_left_out_only_where_the_heartbeats_show_a_problem() {
        let mut report = FindingsReport { has_manager: true, ..FindingsReport::default() };
        for database in ["main", "shop"] {
            report.add(database, finding(Finding::NO_LEADER, "no leader"));
        }
        let explained = Explained { databases: ["main".into()].into(), ..Explained::default() };
        assert_eq!(merged(&report, &explained).problems[0].databases, ["shop"]);
    }

    #[test]
    fn a_failed_copy_is_listed_once() {
        let mut report = FindingsReport { has_manager: true, ..FindingsReport::default() };
        for database in ["main", "shop"] {
            report.add(database, finding("failed", "this node's copy has failed: no file (CODE)"));
        }
        let mut status = ClusterStatus::default();
        status.note(finding("copy-failed", "no file").at("b").in_database("shop"));
        status.note(finding("copy-failed", "no file").at("c").in_database("main"));
        report.merge_into(&mut status, "b", &Explained::default());
        assert_eq!(status.problems.len(), 3);
        assert_eq!(status.problems[2].databases, ["main"]);
    }

    #[test]
    fn a_node_that_has_yet_to_connect_is_a_problem() {
        let disconnected = vec!["c".into(), "down".into()];
        let report = FindingsReport { disconnected, ..FindingsReport::default() };
        let explained = Explained { nodes: ["down".into()].into(), ..Explained::default() };
        assert_eq!(
            messages(&merged(&report, &explained)),
            ["b does not reach the manager", "b is not connected with c"]
        );
    }

    #[test]
    fn thousands_of_findings_give_a_small_status_that_names_the_requested_database() {
        let mut report = FindingsReport { has_manager: true, ..FindingsReport::default() };
        for n in 0..5000 {
            let what = format!("cannot write /backups/t{n}: {}", "é".repeat(1500));
            report.add(&format!("t{n}"), finding(Finding::BACKUP, &what));
        }
        assert!(serde_json::to_string(&report).unwrap().len() < 60_000);

        let mut status = merged(&report, &Explained::default());
        status.limit_problems(Some("t999"));
        assert!(serde_json::to_string(&status).unwrap().len() < 15_000);
        let counts = status.problems.iter().map(|it| it.databases.len() + it.more);
        assert_eq!(counts.sum::<usize>(), 5000);
        assert!(status.problems.iter().any(|it| it.databases.contains(&"t999".into())));
    }

    #[test]
    fn problems_beyond_the_limit_are_counted() {
        let mut status = ClusterStatus::default();
        for n in 0..1000 {
            let name = format!("t{n}");
            status
                .note(finding("copy-failed", &format!("{name} does not open")).in_database(&name));
        }
        status.note(finding(Finding::NODE_AWAY, "c is down"));
        status.limit_problems(Some("t999"));
        assert_eq!(messages(&status)[..2], ["t999 does not open", "c is down"]);
        assert_eq!(messages(&status)[200..], ["801 more problems are not listed"]);
    }
}
