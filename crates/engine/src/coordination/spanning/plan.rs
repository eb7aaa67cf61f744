//! Orders the parts of a transaction, and resolves the conditions between them.
//!
//! A prepared database takes no other writes, so preparing is like taking a lock. Transactions that take their locks in
//! one order cannot deadlock, and that order is by name. The exception is a part whose conditions ask about another
//! part: it has to run after that one. `round` gives such a part a short timeout.
//!
//! The client numbers the steps through all parts. A leader sees only its own part, so [`localize`] numbers those steps
//! from 0, and replaces each question about another part by its answer.

use std::collections::BTreeSet;
use std::ops::Range;

use sha2::{Digest, Sha256};
use syncline_base::error::Result;
use syncline_store::sqlite::Statement;

use super::message::{PartStep, StepResult, invalid};
use crate::sql::fence::Fence;
use crate::sql::program::{Condition, Step};

const MAX_PARTS: usize = 16;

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
    /// The index of every part, once, in the order in which they run. Never empty.
    pub order: Vec<usize>,
    /// The steps whose failure a condition asks for.
    may_fail: BTreeSet<usize>,
}

/// A step that a condition asks about.
struct Reference {
    step: usize,
    asks_for_failure: bool,
}

fn references(condition: &Condition, is_negated: bool) -> Vec<Reference> {
    match condition {
        Condition::Ok(step) => vec![Reference { step: *step, asks_for_failure: is_negated }],
        Condition::Error(step) => vec![Reference { step: *step, asks_for_failure: !is_negated }],
        Condition::Not(inner) => references(inner, !is_negated),
        Condition::And(all) | Condition::Or(all) => {
            all.iter().flat_map(|one| references(one, is_negated)).collect()
        }
        Condition::IsAutocommit => Vec::new(),
    }
}

/// A condition with a fixed value: all of nothing is true, and any of nothing is false.
fn constant(value: bool) -> Condition {
    if value { Condition::And(Vec::new()) } else { Condition::Or(Vec::new()) }
}

/// Numbers a part's `own` steps from 0, and replaces what is asked of others by the answer.
fn localize(condition: &Condition, own: &Range<usize>, results: &[StepResult]) -> Condition {
    let localize_all =
        |all: &[Condition]| all.iter().map(|one| localize(one, own, results)).collect();
    match condition {
        Condition::Ok(step) if own.contains(step) => Condition::Ok(step - own.start),
        Condition::Ok(step) => {
            let has_succeeded = matches!(results.get(*step), Some(Some(Ok(_))));
            constant(has_succeeded)
        }
        Condition::Error(step) => {
            let has_succeeded = localize(&Condition::Ok(*step), own, results);
            Condition::Not(Box::new(has_succeeded))
        }
        Condition::Not(inner) => Condition::Not(Box::new(localize(inner, own, results))),
        Condition::And(all) => Condition::And(localize_all(all)),
        Condition::Or(any) => Condition::Or(localize_all(any)),
        // A part always runs inside a transaction.
        Condition::IsAutocommit => constant(false),
    }
}

/// Orders the parts by name, except that each follows its `dependencies`.
fn order_parts(parts: &[TransactionPart], dependencies: &[BTreeSet<usize>]) -> Result<Vec<usize>> {
    assert_eq!(dependencies.len(), parts.len());
    let mut order = Vec::new();
    while order.len() < parts.len() {
        let waiting = (0..parts.len()).filter(|part| !order.contains(part));
        let ready =
            waiting.filter(|part| dependencies[*part].iter().all(|other| order.contains(other)));
        let Some(next) = ready.min_by_key(|part| &parts[*part].database) else {
            return Err(invalid("the conditions of two databases depend on each other").hint(
                "a database runs all its statements at once: let only one depend on the other",
            ));
        };
        order.push(next);
    }
    Ok(order)
}

impl<'a> Plan<'a> {
    pub fn new(parts: &'a [TransactionPart]) -> Result<Plan<'a>> {
        // A database that is named twice would wait for its own prepared part.
        let names: BTreeSet<_> = parts.iter().map(|part| &part.database).collect();
        if names.len() != parts.len() || !(1..=MAX_PARTS).contains(&parts.len()) {
            return Err(invalid(format!(
                "a transaction names 1 to {MAX_PARTS} databases, each once"
            )));
        }

        let mut ranges = Vec::new();
        let mut start = 0;
        for part in parts {
            let end = start + part.steps.len();
            ranges.push(start..end);
            start = end;
        }

        let mut plan = Plan { parts, ranges, order: Vec::new(), may_fail: BTreeSet::new() };
        let mut dependencies = Vec::new();
        for part in 0..parts.len() {
            dependencies.push(plan.read_conditions(part)?);
        }
        plan.order = order_parts(parts, &dependencies)?;
        Ok(plan)
    }

    /// The part that runs last.
    pub fn decider(&self) -> usize {
        *self.order.last().expect("a plan has a part")
    }

    /// The parts that prepare, in their order.
    pub fn participants(&self) -> &[usize] {
        &self.order[..self.order.len() - 1]
    }

    pub fn databases_in_order(&self) -> Vec<&'a str> {
        self.order.iter().map(|part| self.parts[*part].database.as_str()).collect()
    }

    pub fn step_count(&self) -> usize {
        self.parts.iter().map(|part| part.steps.len()).sum()
    }

    /// Notes the steps that may fail, and returns the parts that have to run before this one.
    fn read_conditions(&mut self, part: usize) -> Result<BTreeSet<usize>> {
        let mut dependencies = BTreeSet::new();
        for (number, step) in self.ranges[part].clone().zip(&self.parts[part].steps) {
            let Some(condition) = &step.condition else { continue };
            for reference in references(condition, false) {
                let owner = self.ranges.iter().position(|range| range.contains(&reference.step));
                match owner {
                    Some(owner) if owner != part => {
                        dependencies.insert(owner);
                    }
                    Some(_) if reference.step < number => {}
                    _ => {
                        return Err(invalid(format!(
                            "a condition for {} names no earlier statement",
                            self.parts[part].database
                        )));
                    }
                }
                if reference.asks_for_failure {
                    self.may_fail.insert(reference.step);
                }
            }
        }
        Ok(dependencies)
    }

    /// A part's steps as its leader gets them. `results` has those of the parts before it.
    pub fn steps(&self, part: usize, results: &[StepResult]) -> Vec<PartStep> {
        assert_eq!(results.len(), self.step_count());
        let own = &self.ranges[part];
        let mut steps = Vec::new();
        for (number, step) in own.clone().zip(&self.parts[part].steps) {
            let condition =
                step.condition.as_ref().map(|condition| localize(condition, own, results));
            let may_fail = self.may_fail.contains(&number);
            steps.push(PartStep::new(&step.statement, condition.as_ref(), may_fail));
        }
        steps
    }

    /// Tells a repeated transaction from another with the same idempotency key. Deciders store it, so it must not change
    /// between versions.
    pub fn fingerprint(&self) -> String {
        let mut steps = Vec::new();
        for part in self.parts {
            for step in &part.steps {
                let step = PartStep::new(&step.statement, step.condition.as_ref(), false);
                steps.push((&part.database, step));
            }
        }
        let encoded = postcard::to_vec(&steps).expect("it is plain data");
        hex::encode(Sha256::digest(encoded))
    }
}
