//! Counters: sequences, `AUTO_INCREMENT` and `AUTOINCREMENT`.
//!
//! A counter can be ahead of its table, because rows were deleted or rolled back. Copying only the rows would let B
//! hand out those numbers again.

use serde::{Deserialize, Serialize};

/// A generator of numbers in a database.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Counter {
    /// The sequence's name, or the table's if the counter is part of a table.
    pub name: String,
    pub is_sequence: bool,
    /// The table and the name of each column that takes its values from the counter.
    pub columns: Vec<(String, String)>,
    /// The first number that has certainly not been handed out; `None` if the user may not read the counter.
    pub(crate) next: Option<i128>,
    /// Negative for a sequence that counts down.
    pub(crate) step: i64,
}

impl Counter {
    pub(super) fn of_table(table: String, column: String, next: Option<i128>) -> Counter {
        let columns = vec![(table.clone(), column)];
        Counter { name: table, is_sequence: false, columns, next, step: 1 }
    }

    /// Whether the counter hands out nothing before `number`.
    pub(crate) fn has_reached(&self, number: i128) -> bool {
        self.next.is_some_and(|next| if self.step < 0 { next <= number } else { next >= number })
    }
}
