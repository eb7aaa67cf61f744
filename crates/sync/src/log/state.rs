//! How far each table has been compared.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use serde::{Deserialize, Serialize};
use syncline_base::codes;
use syncline_base::finding::Finding;

use crate::endpoint::watch::Cause;
use crate::endpoint::{Key, Range, hex_key};
use crate::record::held::Held;

/// The saved state of one table.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct TableState {
    /// The pair's slot, which changes with the columns, their types and the filter.
    pub slot: String,
    /// Without a comparison, the pass belongs to the walk.
    pub comparison: Option<Comparison>,
    pub pass: Pass,
    /// When the last pass ended, in seconds of Unix time.
    pub compared_at: Option<u64>,
    /// A's rows in the last pass.
    pub rows: u64,
    /// Deletes that were left out while a table was paused. A comparison must find them again.
    pub postponed_deletes: u64,
    /// The same for updates, which wait for an unattended guard.
    pub postponed_updates: u64,
    /// What the guard has found in the postponed changes. Only a whole comparison lowers these sums.
    #[serde(skip_serializing_if = "Sums::is_zero")]
    pub guarded: Sums,
    /// Some keys of written rows that `--where` hides in B.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub hidden_writes: Vec<Key>,
    /// Why the pass cannot go on.
    #[serde(with = "stored_pause")]
    pub refusal: Option<Finding>,
    /// The hashes of A's plain indexes, once `--create` has seen them.
    pub indexes: Option<Vec<u32>>,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Sums {
    pub deletes: u64,
    pub updates: u64,
}

impl Sums {
    pub fn is_zero(&self) -> bool {
        *self == Sums::default()
    }
}

/// The saved state has names of its own for the fields of a finding, and every release must find them.
mod stored_pause {
    use serde::{Deserialize, Deserializer, Serialize, Serializer};
    use syncline_base::finding::Finding;

    #[derive(Serialize, Deserialize)]
    struct Stored {
        table: String,
        code: String,
        reason: String,
        hint: String,
    }

    pub(super) fn serialize<S: Serializer>(
        pause: &Option<Finding>,
        to: S,
    ) -> Result<S::Ok, S::Error> {
        let store = |it: Finding| Stored {
            table: it.subject,
            code: it.code,
            reason: it.what,
            hint: it.hint,
        };
        pause.clone().map(store).serialize(to)
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(
        from: D,
    ) -> Result<Option<Finding>, D::Error> {
        let stored = Option::<Stored>::deserialize(from)?;
        Ok(stored.map(|it| Finding::new(&it.code, it.reason, it.hint).about(&it.table)))
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub(super) struct Comparison {
    pub cause: Cause,
    /// A pass starts over only once, or a cause that keeps coming would keep it from the table's last rows.
    was_restarted: bool,
    /// Why another pass must follow. The rows behind the cursor may then differ too.
    next: Option<Cause>,
}

impl Comparison {
    fn new(cause: Cause) -> Comparison {
        Comparison { cause, was_restarted: false, next: None }
    }
}

/// One pass through a table, in slices.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Pass {
    /// The last key that was compared.
    #[serde(with = "hex_key")]
    pub cursor: Option<Key>,
    /// A's rows up to the cursor.
    pub rows: u64,
    /// The written deletes that count for the guard. They stay when the pass starts over.
    pub deletes: u64,
    /// The updates up to the cursor.
    pub updates: u64,
    /// The same two sums with the latest slice, whether or not its changes were written.
    #[serde(rename = "refused_deletes")]
    pub seen_deletes: u64,
    #[serde(rename = "refused_updates")]
    pub seen_updates: u64,
    /// B's rows before the first of those deletes.
    pub rows_of_b: Option<u64>,
    /// A's rows, if they were counted.
    pub rows_of_a: Option<u64>,
    /// The deletes that the row counts let expect.
    pub counted_deletes: u64,
    pub approved_deletes: u64,
    /// Whether a person has approved what the guard had stopped.
    pub is_approved: bool,
}

impl TableState {
    pub fn is_loading(&self) -> bool {
        self.comparison.is_some_and(|it| it.cause == Cause::FirstLoad)
    }

    /// The keys that wait for a comparison.
    pub fn waiting(&self) -> Option<Range> {
        let is_cursor_valid = self.comparison?.next.is_none();
        Some(Range { after: self.pass.cursor.clone().filter(|_| is_cursor_valid), upto: None })
    }

    /// Requires a comparison of the whole table.
    pub fn compare(&mut self, cause: Cause) {
        let has_begun = self.pass.cursor.is_some();
        match &mut self.comparison {
            Some(comparison) if has_begun && comparison.was_restarted => {
                comparison.next = Some(comparison.next.map_or(cause, |next| next.min(cause)));
                return;
            }
            Some(comparison) => {
                comparison.cause = comparison.cause.min(cause);
                comparison.was_restarted |= has_begun;
            }
            None => self.comparison = Some(Comparison::new(cause)),
        }
        self.pass.cursor = None;
        self.pass.rows = 0;
        self.pass.updates = 0;
    }

    /// Records a slice that has been compared and written.
    pub fn advance(&mut self, slice: &Range, rows: u64, now: u64) {
        assert!(slice.after <= self.pass.cursor, "a slice leaves no gap behind the cursor");
        self.pass.cursor.clone_from(&slice.upto);
        self.pass.rows += rows;
        if slice.upto.is_some() {
            return;
        }
        let pass = std::mem::take(&mut self.pass);
        self.rows = pass.rows;
        if self.postponed_deletes + self.postponed_updates > 0 {
            // An approval that came during this pass also covers what the pass had postponed by then.
            self.pass.approved_deletes = pass.approved_deletes;
            self.pass.is_approved = pass.is_approved;
        }
        self.compared_at = Some(now);
        self.comparison = self.comparison.and_then(|it| it.next).map(Comparison::new);
    }

    /// Whether the comparison only finds changes that the log has announced.
    pub fn stands_in_for_keys(&self) -> bool {
        let is_logged = |cause| {
            matches!(
                cause,
                Cause::Truncated
                    | Cause::NoKey
                    | Cause::TooManyKeys
                    | Cause::Cascade
                    | Cause::Refused
            )
        };
        self.comparison.is_some_and(|it| is_logged(it.cause) && it.next.is_none_or(is_logged))
    }

    /// Whether B may lack rows that are neither held nor beyond the cursor.
    pub fn has_skipped_rows(&self) -> bool {
        self.comparison.is_some_and(|it| [Some(it.cause), it.next].contains(&Some(Cause::Refused)))
    }

    pub fn has_too_many_deletes(&self) -> bool {
        self.refusal.as_ref().is_some_and(|refusal| refusal.code == codes::TOO_MANY_DELETES)
    }
}

/// The states of the followed tables, by their index in the write order.
#[derive(Default)]
pub(super) struct TableStates {
    states: Vec<TableState>,
    /// The tables that have a comparison or a refusal.
    unfinished: BTreeSet<usize>,
    /// The tables that have [`TableState::guarded`] sums.
    pub guarded: BTreeSet<usize>,
    /// The tables whose state may differ from the saved one.
    pub unsaved: BTreeSet<usize>,
    /// Only tables with held rows have an entry.
    pub held: BTreeMap<usize, HashMap<Key, Held>>,
}

impl TableStates {
    pub fn push(&mut self, state: TableState) {
        self.states.push(state);
        self.update(self.states.len() - 1, |_| {});
    }

    pub fn update(&mut self, at: usize, change: impl FnOnce(&mut TableState)) {
        let state = &mut self.states[at];
        change(state);
        self.unsaved.insert(at);
        if state.guarded.is_zero() {
            self.guarded.remove(&at);
        } else {
            self.guarded.insert(at);
        }
        if state.comparison.is_some() || state.refusal.is_some() {
            self.unfinished.insert(at);
        } else {
            self.unfinished.remove(&at);
        }
    }

    pub fn all(&self) -> &[TableState] {
        &self.states
    }

    pub fn unfinished(&self) -> impl Iterator<Item = (usize, &TableState)> {
        self.unfinished.iter().map(|at| (*at, &self.states[*at]))
    }

    /// Whether a comparison is pending that can go on.
    pub fn is_comparing(&self) -> bool {
        self.unfinished().any(|(_, state)| state.refusal.is_none())
    }

    /// Whether any changes wait for the delete guard.
    pub fn is_guarded(&self) -> bool {
        !self.guarded.is_empty() || self.unfinished().any(|(_, state)| state.has_too_many_deletes())
    }

    pub fn held_keys(&self, at: usize) -> impl Iterator<Item = &Key> {
        self.held.get(&at).into_iter().flat_map(HashMap::keys)
    }
}

impl std::ops::Index<usize> for TableStates {
    type Output = TableState;

    fn index(&self, at: usize) -> &TableState {
        &self.states[at]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cause_in_every_round_does_not_keep_a_pass_from_its_end() {
        let mut state = TableState::default();
        for _ in 0..4 {
            state.compare(Cause::NoKey);
            assert_eq!(state.waiting(), Some(Range::ALL));
            let after = state.pass.cursor.clone();
            let next = after.as_ref().map_or(1, |key| key[0] + 1);
            state.advance(&Range { after, upto: (next < 3).then(|| vec![next]) }, 1, 7);
        }
        assert_eq!(state.compared_at, Some(7));
        assert_eq!(state.waiting(), Some(Range::ALL), "the first rows have changed again");
    }

    #[test]
    fn a_pause_is_saved_as_in_every_release() {
        let saved =
            serde_json::json!({"table": "t", "code": "CODE", "reason": "why", "hint": "fix"});
        let state: TableState =
            serde_json::from_value(serde_json::json!({"refusal": saved})).unwrap();
        assert_eq!(state.refusal, Some(Finding::new("CODE", "why", "fix").about("t")));
        assert_eq!(serde_json::to_value(&state).unwrap()["refusal"], saved);
    }
}
