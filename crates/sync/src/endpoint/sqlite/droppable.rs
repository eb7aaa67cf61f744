//! Lists the constraints that can refuse a site's rows, with the statements that drop them.
//!
//! Foreign keys hold no rows, because this endpoint does not enforce them.

use rusqlite::Connection;
use syncline_base::change::quoted;
use syncline_base::error::Result;

use super::describe::{rows, texts};
use crate::endpoint::Table;
use crate::endpoint::ddl::names_of_checks;
use crate::endpoint::site::{Droppable, is_key};

const REBUILD: &str = "stop the gateway or the syncs, copy the rows into a new table without the constraint, drop the \
    old table, give the new one its name, and create its indexes and triggers again.";
const CHECK_FAILED: &str = "CHECK constraint failed: ";

pub(super) fn of_table(connection: &Connection, table: &Table) -> Result<Vec<Droppable>> {
    let mut found = unique_indexes(connection, table)?;
    let alter = |change: String| Some(format!("ALTER TABLE {} {change};", quoted(&table.name)));
    for column in table.columns.iter().filter(|column| column.not_null) {
        let name = &column.name;
        let statement = alter(format!("ALTER COLUMN {} DROP NOT NULL", quoted(name)));
        let message = format!("NOT NULL constraint failed: {}.{name}", table.name);
        let not_null =
            Droppable::new(&table.name, format!("NOT NULL of {name}"), statement, ended(&message));
        found.push(Droppable { not_null: Some(name.clone()), ..with_rebuild(not_null) });
    }
    let checks = names_of_checks(table);
    for name in checks.iter().flatten() {
        let statement = alter(format!("DROP CONSTRAINT {}", quoted(name)));
        let fragments = ended(&format!("{CHECK_FAILED}{name}"));
        let check = Droppable::new(&table.name, format!("the check {name}"), statement, fragments);
        found.push(with_rebuild(check));
    }
    if checks.contains(&None) {
        let check =
            Droppable::new(&table.name, "an unnamed check".into(), None, [CHECK_FAILED.into()]);
        found.push(with_rebuild(check));
    }
    Ok(found)
}

fn unique_indexes(connection: &Connection, table: &Table) -> Result<Vec<Droppable>> {
    let mut found = Vec::new();
    let sql = "SELECT name, origin, partial FROM pragma_index_list(?) WHERE \"unique\" AND origin <> 'pk'";
    for (index, origin, is_partial) in
        rows::<(String, String, bool)>(connection, sql, &[&table.name])?
    {
        // An expression has no name.
        let sql = "SELECT coalesce(name, '') FROM pragma_index_info(?) ORDER BY seqno";
        let columns = texts(connection, sql, &[&index])?;
        if !is_partial && is_key(table, &columns) {
            continue;
        }
        let qualified: Vec<String> =
            columns.iter().map(|it| format!("{}.{it}", table.name)).collect();
        let subject = match columns.iter().any(String::is_empty) {
            true => format!("index '{}'", index.replace('\'', "''")),
            false => qualified.join(", "),
        };
        let fragments = ended(&format!("UNIQUE constraint failed: {subject}"));
        found.push(if origin == "c" {
            let statement = Some(format!("DROP INDEX {};", quoted(&index)));
            Droppable::new(&table.name, format!("the unique index {index}"), statement, fragments)
        } else {
            let constraint = format!("the unique key ({})", columns.join(", "));
            with_rebuild(Droppable::new(&table.name, constraint, None, fragments))
        });
    }
    Ok(found)
}

/// The message with what can follow it in a report, so that it does not match a longer name.
fn ended(message: &str) -> [String; 2] {
    [format!("{message} ("), format!("{message};")]
}

fn with_rebuild(mut constraint: Droppable) -> Droppable {
    constraint.remedy.advice = Some(match constraint.remedy.statement {
        Some(_) => format!("This needs SQLite 3.53 or later. With an older version, {REBUILD}"),
        None => format!("SQLite has no statement that drops it. Instead, {REBUILD}"),
    });
    constraint
}
