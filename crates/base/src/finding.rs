//! One thing that is wrong with a node, a database, a cluster, a site or a table of a sync.
//!
//! Programs decide by a finding's code and subject. Its texts are for people, and may change with any release.
//! `docs/reference/health.md` lists the codes.

use serde::{Deserialize, Serialize};

/// How well a database is at this node; later ones are worse.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Grade {
    /// It does its job, and nothing needs attention.
    #[default]
    Ok,
    /// It does its job, but with less safety, or with old rows.
    Degraded,
    /// It serves reads, and cannot acknowledge a write.
    ReadOnly,
    /// It must not be used.
    #[serde(other)]
    Unavailable,
}

impl Grade {
    /// All of them.
    #[doc(hidden)]
    pub const ALL: [Grade; 4] = [Grade::Ok, Grade::Degraded, Grade::ReadOnly, Grade::Unavailable];

    /// A stable word for status and metrics.
    pub fn as_str(self) -> &'static str {
        match self {
            Grade::Ok => "ok",
            Grade::Degraded => "degraded",
            Grade::ReadOnly => "read-only",
            Grade::Unavailable => "unavailable",
        }
    }
}

/// One thing that is wrong.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Finding {
    /// A stable word, such as `no-quorum`. For a state other than `ok`, that state. For a paused table, an error code.
    pub code: String,
    /// The node, site, table or setting that it is about. Empty if it is about the whole of what reports it.
    pub subject: String,
    /// In the status of a cluster: the node that has found it. Empty if the heartbeats show it.
    #[doc(hidden)]
    pub node: String,
    /// In a report that covers several databases: those that it concerns.
    #[doc(hidden)]
    pub databases: Vec<String>,
    /// How many it concerns beyond those.
    #[doc(hidden)]
    pub more: usize,
    /// What it does to the database.
    pub grade: Grade,
    /// What was observed.
    pub what: String,
    /// The least destructive next step. Release 0.5.0 may send none.
    pub hint: String,
}

/// Supplies what release 0.5.0 does not send. The problems of its clusters have neither a code nor a grade.
impl Default for Finding {
    fn default() -> Finding {
        Finding::new("other", "", "")
    }
}

/// The codes that other code looks for.
#[doc(hidden)]
impl Finding {
    pub const BACKUP: &str = "backup";
    pub const COPY_UNRECORDED: &str = "copy-unrecorded";
    pub const DEGRADED: &str = "degraded";
    pub const DISK_LOW: &str = "disk-low";
    pub const DISK_STALLED: &str = "disk-stalled";
    pub const DISPUTED: &str = "disputed";
    pub const DRAIN_STUCK: &str = "drain-stuck";
    pub const FEW_COPIES: &str = "few-copies";
    pub const HALF_TRANSACTION: &str = "half-transaction";
    pub const HELD: &str = "held";
    pub const HISTORY_REFUSED: &str = "history-refused";
    pub const LEADER_READ_ONLY: &str = "leader-read-only";
    pub const LOW_LEVEL: &str = "low-level";
    pub const NODE_AWAY: &str = "node-away";
    pub const NO_LEADER: &str = "no-leader";
    pub const NO_QUORUM: &str = "no-quorum";
    pub const PREPARED: &str = "prepared";
    pub const RESTORED_BEHIND: &str = "restored-behind";
    pub const RESTORE_MISMATCH: &str = "restore-mismatch";
    pub const SETTINGS_DIFFER: &str = "settings-differ";
}

#[doc(hidden)]
impl Finding {
    /// The most databases that a finding in a report names.
    pub const MAX_NAMED: usize = 100;

    /// Its grade is `degraded`.
    pub fn new(code: &str, what: impl Into<String>, hint: impl Into<String>) -> Finding {
        Finding {
            code: code.into(),
            subject: String::new(),
            node: String::new(),
            databases: Vec::new(),
            more: 0,
            grade: Grade::Degraded,
            what: what.into(),
            hint: hint.into(),
        }
    }

    pub fn graded(self, grade: Grade) -> Finding {
        Finding { grade, ..self }
    }

    /// For a finding that has its hint from an error, which may have none.
    pub fn or_hint(self, hint: &str) -> Finding {
        if self.hint.is_empty() { Finding { hint: hint.into(), ..self } } else { self }
    }

    pub fn about(self, subject: &str) -> Finding {
        Finding { subject: subject.into(), ..self }
    }

    pub fn in_database(self, name: &str) -> Finding {
        Finding { databases: vec![name.into()], ..self }
    }

    /// The finding of `node`, as its cluster reports it.
    pub fn at(self, node: &str) -> Finding {
        Finding { node: node.into(), what: format!("at {node}: {}", self.what), ..self }
    }

    /// `what`, as it was before [`Self::at`].
    pub fn message(&self) -> &str {
        self.what.strip_prefix(&format!("at {}: ", self.node)).unwrap_or(&self.what)
    }

    pub fn is(&self, code: &str, subject: &str) -> bool {
        (self.code == code && self.subject == subject)
            || self.in_words_of_0_5_0() == Some((code, subject))
    }

    /// Release 0.5.0 sends no subject. This reads the code and subject from the two texts that commands act on.
    fn in_words_of_0_5_0(&self) -> Option<(&str, &str)> {
        if !self.subject.is_empty() {
            return None;
        }
        if self.code == Finding::HISTORY_REFUSED {
            let (node, _) = self.what.split_once(" has a conflicting history")?;
            return Some((Finding::HISTORY_REFUSED, node));
        }
        let (node, _) = self.what.strip_prefix("the drain of ")?.split_once(" cannot finish: ")?;
        Some((Finding::DRAIN_STUCK, node))
    }

    /// Whether one entry can stand for both, at several nodes or in several databases, without losing a detail.
    pub fn says_the_same(&self, other: &Finding) -> bool {
        self.is(&other.code, &other.subject)
            && (self.grade, &self.hint, self.message())
                == (other.grade, &other.hint, other.message())
    }

    /// Counts the databases beyond [`Self::MAX_NAMED`] instead of naming them.
    pub fn limit_names(&mut self) {
        self.more += self.databases.len().saturating_sub(Finding::MAX_NAMED);
        self.databases.truncate(Finding::MAX_NAMED);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cluster_problem_of_release_0_5_0_gets_the_general_code() {
        let sent = r#"{"databases":["main"],"more":0,"what":"c is down","hint":"start it"}"#;
        let expected = Finding::new("other", "c is down", "start it").in_database("main");
        assert_eq!(serde_json::from_str::<Finding>(sent).unwrap(), expected);
    }

    #[test]
    fn a_stuck_drain_and_a_refused_history_of_release_0_5_0_are_recognized() {
        let drain = r#"{"what":"the drain of b cannot finish: too few other nodes take copies"}"#;
        let history = r#"{"code":"history-refused","grade":"degraded",
            "what":"b has a conflicting history, and gets no commits from this leader"}"#;
        for (sent, code) in [(drain, Finding::DRAIN_STUCK), (history, Finding::HISTORY_REFUSED)] {
            let finding: Finding = serde_json::from_str(sent).unwrap();
            assert!(finding.is(code, "b"), "{sent}");
            assert!(!finding.is(code, "c") && !finding.is(Finding::NODE_AWAY, "b"), "{sent}");
        }
    }
}
