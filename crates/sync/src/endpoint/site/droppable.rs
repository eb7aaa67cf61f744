//! A central constraint as an engine lists it: how to recognize it in a message, and how to drop it.

use serde::{Deserialize, Serialize};

use crate::endpoint::Table;

/// How to get rid of one constraint.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Remedy {
    /// The table that declares the constraint.
    pub table: String,
    /// What a message calls it, such as "the unique key email".
    pub constraint: String,
    pub statement: Option<String>,
    /// What to do if there is no statement, or if B may be unable to run it.
    pub advice: Option<String>,
}

/// A constraint that can refuse a change to some table.
#[derive(Debug)]
pub struct Droppable {
    pub(crate) remedy: Remedy,
    /// The database's messages about it. Each is a list of fragments, all of which the message contains.
    pub(crate) messages: Vec<Vec<String>>,
    /// The column, if the constraint is NOT NULL.
    pub(crate) not_null: Option<String>,
}

impl Droppable {
    /// A constraint that a message names if it contains any one of `fragments`.
    pub(crate) fn new(
        table: &str,
        constraint: String,
        statement: Option<String>,
        fragments: impl IntoIterator<Item = String>,
    ) -> Droppable {
        let remedy = Remedy { table: table.to_owned(), constraint, statement, advice: None };
        let messages = fragments.into_iter().map(|fragment| vec![fragment]).collect();
        Droppable { remedy, messages, not_null: None }
    }

    /// How many bytes of the reason match one of the messages.
    pub(super) fn matched_bytes(&self, reason: &str) -> Option<usize> {
        let matches = |message: &&Vec<String>| message.iter().all(|it| reason.contains(it));
        let bytes = |message: &Vec<String>| message.iter().map(String::len).sum();
        self.messages.iter().filter(matches).map(bytes).max()
    }
}

/// Whether a unique index on these columns is the key by which the table's rows are matched.
pub(crate) fn is_key(table: &Table, columns: &[String]) -> bool {
    !columns.is_empty()
        && columns.len() == table.key.len()
        && columns.iter().all(|column| table.key.contains(column))
}
