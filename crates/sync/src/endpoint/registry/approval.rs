//! Lets a person at the centre answer a site's delete guard.
//!
//! ```text
//!   the site reports what waits ─▶ `sites --approve` copies those counts ─▶ the site's next claim returns them
//! ```
//!
//! An approval belongs to the instance of the source that asked, and ends after a day or once nothing waits any more.
//! The site decides whether the approval covers what it then finds.

use serde::{Deserialize, Serialize};

use super::ownership::push_bounded;
use super::text::bounded;

const VALID_SECONDS: u64 = 24 * 3600;
/// The tables of one question. Those with the fewest changes are left out, and are not approved.
const MAX_TABLES: usize = 300;

/// The changes of one table that wait for the guard.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct WaitingChanges {
    pub table: String,
    /// The rows that B has.
    pub rows: u64,
    pub deletes: u64,
    pub updates: u64,
}

/// What one of a site's syncs asks.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Question {
    selection: String,
    /// The instance of the source.
    instance: String,
    waiting: Vec<WaitingChanges>,
    approval: Option<Approval>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Approval {
    at: u64,
    changes: Vec<WaitingChanges>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Questions(Vec<Question>);

impl Questions {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Records what waits after a round of the owner. Nothing waits once the changes are written.
    pub(super) fn record(&mut self, selection: &str, instance: &str, waiting: &[WaitingChanges]) {
        self.0.retain(|question| question.instance == instance);
        let previous = self.0.extract_if(.., |question| question.selection == selection).last();
        if waiting.is_empty() {
            return;
        }
        push_bounded(
            &mut self.0,
            Question {
                selection: selection.to_owned(),
                instance: instance.to_owned(),
                waiting: bounded_changes(waiting),
                approval: previous.and_then(|question| question.approval),
            },
        );
    }

    /// Approves what this instance has asked, and returns it.
    pub(super) fn approve(&mut self, instance: &str, now: u64) -> Vec<WaitingChanges> {
        self.0.retain(|question| question.instance == instance);
        for question in &mut self.0 {
            question.approval = Some(Approval { at: now, changes: question.waiting.clone() });
        }
        self.waiting().cloned().collect()
    }

    pub fn waiting(&self) -> impl Iterator<Item = &WaitingChanges> {
        self.0.iter().flat_map(|question| &question.waiting)
    }

    pub(super) fn approved(&self, instance: &str, now: u64) -> Vec<WaitingChanges> {
        let own = self.0.iter().filter(|question| question.instance == instance);
        let approvals = own.filter_map(|question| question.approval.as_ref());
        let valid = approvals.filter(|approval| now.abs_diff(approval.at) < VALID_SECONDS);
        valid.flat_map(|approval| approval.changes.clone()).collect()
    }
}

pub(crate) fn bounded_changes(waiting: &[WaitingChanges]) -> Vec<WaitingChanges> {
    let mut tables: Vec<&WaitingChanges> = waiting.iter().collect();
    tables.sort_by_key(|table| std::cmp::Reverse(table.deletes.saturating_add(table.updates)));
    let kept = tables.into_iter().take(MAX_TABLES);
    kept.map(|changes| WaitingChanges { table: bounded(&changes.table), ..*changes }).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_approval_serves_one_source_once_and_for_a_day() {
        let deletes =
            |deletes| vec![WaitingChanges { table: "t".into(), rows: 100, deletes, updates: 0 }];
        let mut questions = Questions::default();
        questions.record("", "first", &deletes(60));
        assert_eq!(questions.approved("first", 0), []);
        assert_eq!(questions.approve("first", 0), deletes(60));
        questions.record("", "first", &deletes(90));
        assert_eq!(
            questions.approved("first", 1),
            deletes(60),
            "a later question does not widen it"
        );
        assert_eq!(questions.approved("reinstalled", 1), []);
        assert_eq!(questions.approved("first", VALID_SECONDS), []);
        questions.record("", "first", &[]);
        questions.record("", "first", &deletes(30));
        assert_eq!(questions.approved("first", 2), []);
    }
}
