//! The replicated state.

use std::collections::BTreeMap;
use std::io::Cursor;

use serde::{Deserialize, Serialize};
use syncline_base::change::member::Contact;

use crate::change_log::ChangeLog;

openraft::declare_raft_types!(pub RaftTypes: D = Swap, R = Option<u64>, Node = Contact);

/// Sets `key` to `value` if the key is still at `revision`. A missing key is at revision 0.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Swap {
    pub key: String,
    pub revision: u64,
    pub value: String,
    /// A swap of another key. Both happen, or neither.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub with: Option<Box<Swap>>,
}

impl Swap {
    pub fn new(key: &str, revision: u64, value: &impl Serialize) -> Swap {
        let value = serde_json::to_string(value).expect("a value is plain data");
        Swap { key: key.into(), revision, value, with: None }
    }
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Register {
    entries: BTreeMap<String, (u64, String)>,
    #[serde(skip)]
    pub changes: ChangeLog,
}

impl PartialEq for Register {
    fn eq(&self, other: &Register) -> bool {
        self.entries == other.entries
    }
}

impl Register {
    pub fn get(&self, key: &str) -> Option<(u64, &str)> {
        self.entries.get(key).map(|(revision, value)| (*revision, value.as_str()))
    }

    pub fn keys(&self) -> impl Iterator<Item = &String> {
        self.entries.keys()
    }

    pub(super) fn replace(&mut self, snapshot: Register) {
        self.entries = snapshot.entries;
        self.changes.note_all();
    }

    /// Returns the new revision, or none if another swap came first. Repeating the last swap succeeds again, so a
    /// node that lost the response can retry.
    pub(super) fn apply(&mut self, swap: Swap) -> Option<u64> {
        let next = swap.revision.checked_add(1)?;
        let (revision, value) = self.get(&swap.key).unwrap_or_default();
        if revision == next && value == swap.value {
            return Some(next);
        }
        if revision != swap.revision {
            return None;
        }
        if let Some(other) = swap.with {
            self.apply(*other)?;
        }
        self.changes.note(&swap.key);
        self.entries.insert(swap.key, (next, swap.value));
        Some(next)
    }
}
