//! What the explanations of all presets share.

use syncline_protocol::acknowledge::Level;

use crate::config::Database;
use crate::config::units::show_duration;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Explanation {
    pub database: String,
    pub preset: &'static str,
    pub role: &'static str,
    pub answers: Vec<PolicyAnswer>,
    pub promises: Vec<String>,
    pub failures: Vec<FailureCost>,
}

/// One of the five questions.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct PolicyAnswer {
    pub question: &'static str,
    pub answer: String,
    pub means: String,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct FailureCost {
    pub failure: &'static str,
    pub lost: String,
    pub meanwhile: String,
    pub then: String,
}

pub(crate) fn cost(failure: &'static str, lost: &str, meanwhile: &str, then: &str) -> FailureCost {
    FailureCost { failure, lost: lost.into(), meanwhile: meanwhile.into(), then: then.into() }
}

/// What is lost of the acknowledged commits when the writer ends without warning.
pub(crate) fn unsynced(db: &Database) -> String {
    match db.acknowledge {
        Level::Memory => format!(
            "acknowledged commits of the last {}; their receipts answer `undone`",
            show_duration(db.flush_every)
        ),
        _ => "nothing that was acknowledged".into(),
    }
}
