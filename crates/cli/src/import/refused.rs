//! Finds the row that made a multi-row INSERT fail.
//!
//! SQLite's error does not name the row. So the transaction is retried with one statement per row, followed by a
//! statement that always fails and forces a rollback.

use syncline_api::client::{Arguments, Transaction};

use super::items::{Packed, StatementOrigin};

/// Always violates NOT NULL.
const NEVER: &str = "INSERT INTO unfinished_imports (what, place) VALUES ('a look', NULL)";

/// The statements before the `n`th, then its rows one by one; none if that brings a single row, or none.
pub(crate) fn by_row(packed: &Packed, n: usize) -> Option<Transaction> {
    let Some(StatementOrigin::Rows(goal, places)) = packed.about.get(n) else { return None };
    if places.len() < 2 {
        return None;
    }
    let mut one_by_one = packed.transaction.up_to(n);
    for (row, arguments) in packed.rows(n)? {
        one_by_one.push(&format!("{}{row}", goal.insert), &arguments);
    }
    one_by_one.push(NEVER, &Arguments::default());
    Some(one_by_one)
}

/// Maps the failed statement of a [`by_row`] transaction to its row's source position.
pub(crate) fn place(packed: &Packed, n: usize, failed: usize) -> Option<u64> {
    match packed.about.get(n) {
        Some(StatementOrigin::Rows(_, places)) => places.get(failed.checked_sub(n)?).copied(),
        _ => None,
    }
}
