//! Notes what merging must know about how a client's statement wrote its rows.
//!
//! SQLite does not say that a trigger fired. But it says how deep in triggers a row is written, so a row of a table
//! with triggers has fired one if the row before or after it lies deeper. A cascade looks the same, which is safe.

use std::sync::Arc;

use syncline_base::change::{BodyWriter, ObjectKind, RowNote};

use crate::sqlite::client::text::ignoring_tables;
use crate::sqlite::schema::Schema;

/// What the triggers of a schema do.
#[derive(Default)]
pub(super) struct Triggers {
    /// The tables that have any.
    tables: Vec<String>,
    /// The tables into which one inserts with OR IGNORE or DO NOTHING.
    ignoring: Vec<String>,
}

impl Triggers {
    pub fn of(schema: &Schema) -> Triggers {
        let mut found = Triggers::default();
        for entry in schema.entries.iter().filter(|it| it.object.kind == ObjectKind::Trigger) {
            found.tables.push(entry.object.table.clone());
            found.ignoring.extend(ignoring_tables(&entry.object.sql));
        }
        found
    }
}

/// Set while a client's statement runs at one of many writers.
pub(crate) struct StatementNotes {
    ignoring: Arc<[String]>,
    /// The depth of the last row, and whether a deeper row would show that it fired a trigger.
    last: Option<(i32, bool)>,
}

impl StatementNotes {
    /// `ignoring` are the tables into which the statement inserts with OR IGNORE or DO NOTHING.
    pub fn new(ignoring: Arc<[String]>) -> StatementNotes {
        StatementNotes { ignoring, last: None }
    }

    /// To be called before a row at `depth` is captured.
    pub(super) fn before_row(&self, body: &mut BodyWriter, depth: i32) {
        if self.last.is_some_and(|(last_depth, may_fire)| may_fire && depth > last_depth) {
            body.note(RowNote::Fired);
        }
    }

    /// To be called after it.
    pub(super) fn after_row(
        &mut self,
        body: &mut BodyWriter,
        triggers: &Triggers,
        table: &str,
        depth: i32,
        is_insert: bool,
    ) {
        let has_triggers = lists(&triggers.tables, table);
        let has_fired = has_triggers && self.last.is_some_and(|(last_depth, _)| last_depth > depth);
        self.last = Some((depth, has_triggers && !has_fired));
        if has_fired {
            body.note(RowNote::Fired);
        }
        let ignoring = if depth == 0 { &self.ignoring[..] } else { &triggers.ignoring };
        if is_insert && lists(ignoring, table) {
            body.note(RowNote::Ignores);
        }
    }
}

fn lists(tables: &[String], table: &str) -> bool {
    tables.iter().any(|it| it.eq_ignore_ascii_case(table))
}
