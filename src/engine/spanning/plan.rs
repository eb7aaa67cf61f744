//! Orders the parts of a transaction, and resolves the conditions between them.

use std::collections::BTreeSet;
use std::ops::Range;

use sha2::{Digest, Sha256};

use super::message::{PartStep, StepResult, invalid};
use crate::engine::sql::fence::Fence;
use crate::engine::sql::program::{Condition, Step};
use crate::error::Result;
use crate::store::sqlite::Statement;

const MOST_PARTS: usize = 16;

/// What a spanning transaction does in one database.
#[derive(Debug, Clone, PartialEq)]
pub struct TransactionPart {
    /// The database's name.
    pub database: String,
    /// Conditions number the steps of all parts through. A failed step aborts all, unless a condition asks for its failure.
    pub steps: Vec<Step>,
    /// A lock of this database that has to be held.
    pub fence: Option<Fence>,
}

impl TransactionPart {
    /// A part without conditions.
    pub fn new(database: &str, statements: impl IntoIterator<Item = Statement>) -> TransactionPart {
        TransactionPart {
            database: database.into(),
            steps: statements
                .into_iter()
                .map(|statement| Step { statement, condition: None })
                .collect(),
            fence: None,
        }
    }
}

pub(super) struct Plan<'a> {
    pub parts: &'a [TransactionPart],
    /// The numbers of each part's steps.
    pub ranges: Vec<Range<usize>>,
    /// By name, which rules out deadlocks, except that a part follows those that its conditions ask about.
    pub order: Vec<usize>,
    may_fail: BTreeSet<usize>,
}

/// The steps that a condition asks about, each with whether it asks for a failure.
fn references(condition: &Condition, is_negated: bool) -> Vec<(usize, bool)> {
    match condition {
        Condition::Ok(step) => vec![(*step, is_negated)],
        Condition::Error(step) => vec![(*step, !is_negated)],
        Condition::Not(inner) => references(inner, !is_negated),
        Condition::And(all) | Condition::Or(all) => {
            all.iter().flat_map(|one| references(one, is_negated)).collect()
        }
        Condition::IsAutocommit => Vec::new(),
    }
}

/// Numbers a part's `own` steps from 0, and replaces what is asked of others by the answer.
fn localize(condition: &Condition, own: &Range<usize>, results: &[StepResult]) -> Condition {
    let each = |all: &[Condition]| all.iter().map(|one| localize(one, own, results)).collect();
    match condition {
        Condition::Ok(step) if own.contains(step) => Condition::Ok(step - own.start),
        Condition::Ok(step) if matches!(results.get(*step), Some(Some(Ok(_)))) => {
            Condition::And(Vec::new())
        }
        Condition::Ok(_) | Condition::IsAutocommit => Condition::Or(Vec::new()),
        Condition::Error(step) => {
            Condition::Not(Box::new(localize(&Condition::Ok(*step), own, results)))
        }
        Condition::Not(inner) => Condition::Not(Box::new(localize(inner, own, results))),
        Condition::And(all) => Condition::And(each(all)),
        Condition::Or(any) => Condition::Or(each(any)),
    }
}

impl Plan<'_> {
    pub fn new(parts: &[TransactionPart]) -> Result<Plan<'_>> {
        let names: BTreeSet<_> = parts.iter().map(|part| &part.database).collect();
        if names.len() != parts.len() || !(1..=MOST_PARTS).contains(&parts.len()) {
            return Err(invalid(format!(
                "a transaction names 1 to {MOST_PARTS} databases, each once"
            )));
        }
        let ranges = parts
            .iter()
            .scan(0, |end, part| Some(std::mem::replace(end, *end + part.steps.len())..*end))
            .collect();
        let mut plan = Plan { parts, ranges, order: Vec::new(), may_fail: BTreeSet::new() };
        let needs =
            (0..parts.len()).map(|part| plan.read_conditions(part)).collect::<Result<Vec<_>>>()?;
        for _ in parts {
            let is_ready = |part: &usize| {
                !plan.order.contains(part)
                    && needs[*part].iter().all(|other| plan.order.contains(other))
            };
            let next = (0..parts.len()).filter(is_ready).min_by_key(|part| &parts[*part].database);
            plan.order.push(next.ok_or_else(|| {
                invalid("the conditions of two databases ask about each other").hint(
                    "a database runs all its statements at once: let only one depend on the other",
                )
            })?);
        }
        Ok(plan)
    }

    /// Notes the steps that may fail, and returns the parts that have to run before this one.
    fn read_conditions(&mut self, part: usize) -> Result<BTreeSet<usize>> {
        let mut needs = BTreeSet::new();
        for (here, step) in self.ranges[part].clone().zip(&self.parts[part].steps) {
            for (asked, is_failure) in step.condition.iter().flat_map(|it| references(it, false)) {
                let owner = self
                    .ranges
                    .iter()
                    .position(|range| range.contains(&asked))
                    .filter(|owner| *owner != part || asked < here);
                needs.insert(owner.ok_or_else(|| {
                    invalid(format!(
                        "a condition for {} names no earlier statement",
                        self.parts[part].database
                    ))
                })?);
                self.may_fail.extend(is_failure.then_some(asked));
            }
        }
        needs.remove(&part);
        Ok(needs)
    }

    pub fn steps(&self, part: usize, results: &[StepResult]) -> Vec<PartStep> {
        let own = &self.ranges[part];
        let convert = |(number, step): (usize, &Step)| {
            PartStep::new(
                &step.statement,
                step.condition.as_ref().map(|it| localize(it, own, results)).as_ref(),
                self.may_fail.contains(&number),
            )
        };
        own.clone().zip(&self.parts[part].steps).map(convert).collect()
    }

    pub fn fingerprint(&self) -> String {
        let steps = self.parts.iter().flat_map(|part| {
            part.steps.iter().map(|step| {
                (&part.database, PartStep::new(&step.statement, step.condition.as_ref(), false))
            })
        });
        Sha256::digest(postcard::to_stdvec(&steps.collect::<Vec<_>>()).expect("it is plain data"))
            .iter()
            .map(|byte| format!("{byte:02x}"))
            .collect()
    }
}
