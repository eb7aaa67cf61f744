//! How a node's copies of placed databases are, for its status and its metrics.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use syncline_base::error::Result;
use syncline_engine::{Database, Finding, Grade, LocalCopies, Status, Verdict};

use crate::auth::grants::Scopes;
use crate::auth::principal::Principal;
use crate::http::handler::blocking;
use crate::node::Node;

#[derive(Default)]
pub(crate) struct PlacedHealth {
    pub copies: usize,
    pub open: usize,
    /// The open ones that need attention, the worst first.
    pub unwell: Vec<Status>,
    /// The idle ones that have held entries: name and number.
    pub holding: Vec<(String, usize)>,
    /// The held entries of all.
    pub held: usize,
    /// The findings that `unwell` lacks, each with its database's name.
    pub idle_findings: Vec<(String, Finding)>,
    /// Whether each backup works, and its age.
    pub backups: Vec<(bool, Option<Duration>)>,
}

impl PlacedHealth {
    pub fn count_unwell(&self) -> usize {
        let idle = self.idle_findings.iter().map(|(name, _)| name);
        idle.chain(self.unwell.iter().map(|status| &status.name)).collect::<BTreeSet<_>>().len()
    }

    /// Adds one finding for each code, however many idle databases have it.
    pub fn judge_idle(&self, only: Option<&str>, verdict: &mut Verdict) {
        let is_shown = |name: &str| only.is_none_or(|only| only == name);
        for Finding { code, what, hint, .. } in
            by_code(&self.idle_findings, is_shown, "idle databases")
        {
            verdict.add(&format!("idle-{code}"), Grade::Degraded, what, &hint);
        }
    }
}

/// Adds the findings in the records of the databases that have a copy here, one for each code.
pub(crate) fn judge_records(node: &Node, is_shown: impl Fn(&str) -> bool, verdict: &mut Verdict) {
    let Some(placed) = node.placed.get() else { return };
    for Finding { code, grade, what, hint } in
        by_code(&placed.recorded_findings(), is_shown, "databases")
    {
        let code = code.as_str();
        verdict.add(code, grade, what, &hint);
    }
}

/// The first finding of each code, with its database's name, and with the number of `databases` that have that code.
fn by_code(
    findings: &[(String, Finding)],
    is_shown: impl Fn(&str) -> bool,
    databases: &str,
) -> Vec<Finding> {
    let mut grouped = BTreeMap::<&str, Vec<_>>::new();
    for (name, finding) in findings.iter().filter(|(name, _)| is_shown(name)) {
        grouped.entry(&finding.code).or_default().push((name, finding));
    }
    let mut summaries = Vec::new();
    for (code, all) in grouped {
        let (name, first) = all[0];
        let mut what = format!("{name}: {}", first.what);
        let count = all.iter().map(|(name, _)| name).collect::<BTreeSet<_>>().len();
        if count > 1 {
            what += &format!("; {count} {databases} have a `{code}` finding");
        }
        summaries.push(Finding { what, ..first.clone() });
    }
    summaries
}

/// Of the databases on which the caller has any scope. Opens none.
pub(crate) async fn health(node: &Node, principal: &Principal) -> Result<PlacedHealth> {
    let Some(placed) = node.placed.get() else { return Ok(PlacedHealth::default()) };
    let LocalCopies { count, open, in_use, holding, idle_findings, backups } =
        placed.local_copies(|name| principal.on(name).has(Scopes::ALL));
    let mut unwell: Vec<Status> =
        blocking(move || Ok(in_use.iter().map(Database::status).collect())).await?;
    unwell.retain(|status| status.health.grade != Grade::Ok || status.held > 0);
    unwell.sort_by_key(|status| std::cmp::Reverse(status.health.grade));
    let held = unwell
        .iter()
        .map(|status| status.held as usize)
        .chain(holding.iter().map(|(_, held)| *held))
        .sum();
    Ok(PlacedHealth { copies: count, open, unwell, holding, held, idle_findings, backups })
}
