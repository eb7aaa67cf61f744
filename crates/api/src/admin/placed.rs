//! How a node's copies of placed databases are, for its status and its metrics.

use std::collections::{BTreeMap, BTreeSet};

use syncline_base::error::Result;
use syncline_engine::{Database, Finding, Grade, LocalCopies, Status, Verdict};

use crate::auth::grants::Scopes;
use crate::auth::principal::Principal;
use crate::http::handler::blocking;
use crate::node::Node;

#[derive(Default)]
pub(crate) struct PlacedCopies {
    /// Its `in_use` is empty, so that this keeps no database open.
    pub local: LocalCopies,
    /// The open ones that need attention, the worst first.
    pub unwell: Vec<Status>,
}

impl PlacedCopies {
    /// Of the databases on which the caller has any scope. Opens none.
    pub async fn of(node: &Node, principal: &Principal) -> Result<PlacedCopies> {
        let Some(placed) = node.placed.get() else { return Ok(PlacedCopies::default()) };
        let mut local = placed.local_copies(|name| principal.on(name).has(Scopes::ALL));
        let in_use = std::mem::take(&mut local.in_use);
        let mut unwell: Vec<Status> =
            blocking(move || Ok(in_use.iter().map(Database::status).collect())).await?;
        unwell.retain(|status| status.health.grade != Grade::Ok || status.held > 0);
        unwell.sort_by_key(|status| std::cmp::Reverse(status.health.grade));
        Ok(PlacedCopies { local, unwell })
    }

    pub fn count_held(&self) -> usize {
        let open = self.unwell.iter().map(|status| status.held as usize);
        open.chain(self.local.holding.iter().map(|(_, held)| *held)).sum()
    }

    pub fn count_unwell(&self) -> usize {
        let idle = self.local.idle_findings.iter().flat_map(|finding| &finding.databases);
        idle.chain(self.unwell.iter().map(|status| &status.name)).collect::<BTreeSet<_>>().len()
    }

    /// Adds one finding for each code, however many idle databases have it.
    pub fn judge_idle(&self, only: Option<&str>, verdict: &mut Verdict) {
        let is_shown = |name: &str| only.is_none_or(|only| only == name);
        for finding in by_code(&self.local.idle_findings, is_shown, "idle databases") {
            let code = &finding.code;
            verdict.insert(Finding {
                code: format!("idle-{code}"),
                grade: Grade::Degraded,
                ..finding
            });
        }
    }
}

/// Adds the findings in the records of the databases that have a copy here, one for each code.
pub(crate) fn judge_records(node: &Node, is_shown: impl Fn(&str) -> bool, verdict: &mut Verdict) {
    let Some(placed) = node.placed.get() else { return };
    for finding in by_code(&placed.recorded_findings(), is_shown, "databases") {
        verdict.insert(finding);
    }
}

/// The first finding of each code, with all databases that have that code. Its message calls them `noun`.
fn by_code(findings: &[Finding], is_shown: impl Fn(&str) -> bool, noun: &str) -> Vec<Finding> {
    let mut grouped = BTreeMap::<&str, (&Finding, BTreeSet<String>)>::new();
    for finding in findings {
        for name in finding.databases.iter().filter(|name| is_shown(name)) {
            let (_, names) = grouped.entry(&finding.code).or_insert((finding, BTreeSet::new()));
            names.insert(name.clone());
        }
    }
    let mut summaries = Vec::new();
    for (code, (first, names)) in grouped {
        let mut what = format!("{}: {}", first.databases[0], first.what);
        if names.len() > 1 {
            what += &format!("; {} {noun} have a `{code}` finding", names.len());
        }
        let mut summary = Finding { what, databases: Vec::from_iter(names), ..first.clone() };
        summary.limit_names();
        summaries.push(summary);
    }
    summaries
}
