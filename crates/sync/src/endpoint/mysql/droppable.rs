//! Lists the constraints that can refuse a site's rows, with the statements that drop them.
//!
//! NOT NULL and MariaDB's checks of a column go only with MODIFY, which resets whatever it does not repeat. So the
//! statements start from the lines of SHOW CREATE TABLE.

use syncline_base::error::Result;

use super::catalogue::{Referrer, field, referrers};
use super::declared::quoted;
use super::references::definition;
use super::session::{MysqlSession, ServerInfo};
use crate::endpoint::ddl::tokens::{DdlToken, Piece, pieces};
use crate::endpoint::site::{Droppable, is_key};
use crate::endpoint::{Engine, Table};

const FOREIGN_KEYS: &str = "SELECT DISTINCT table_name, constraint_name, table_schema \
    FROM information_schema.key_column_usage WHERE table_schema = DATABASE() AND referenced_table_name IS NOT NULL \
    AND (table_name = ? OR referenced_table_schema = DATABASE() AND referenced_table_name = ?) ORDER BY 1, 2";

pub(super) fn of_table(session: &mut MysqlSession, table: &Table) -> Result<Vec<Droppable>> {
    let mut found = foreign_keys(session, table)?;
    let referrers = referrers(session, &table.name)?;
    let has_foreign_keys = !found.is_empty() || !referrers.is_empty();
    let ServerInfo { is_maria, version, .. } = session.server();
    // Since MySQL 8.4, a foreign key cannot outlast the unique key that it refers to.
    let dependents = if !is_maria && version >= (8, 4, 0) { &referrers[..] } else { &[] };
    let definition = definition(session, &table.name)?.unwrap_or_default();
    for line in Clause::lines(&definition) {
        if line.masked.starts_with('`') {
            found.extend(of_column(table, &line));
        } else if line.masked.starts_with("UNIQUE KEY ") {
            found.extend(unique_key(table, &line, has_foreign_keys, dependents));
        } else if line.masked.starts_with("CONSTRAINT ") && line.masked.contains("` CHECK (") {
            found.extend(check(table, &line, is_maria));
        }
    }
    Ok(found)
}

/// One line of a table's definition.
struct Clause<'d> {
    sql: &'d str,
    /// The same bytes, but with `_` for each string, and for the inside of each quoted name.
    masked: String,
}

impl<'d> Clause<'d> {
    fn lines(definition: &'d str) -> Vec<Clause<'d>> {
        let mut lines = Vec::new();
        let mut start = 0;
        for line in masked(definition).split('\n') {
            let indented = line.trim_end_matches(',');
            let masked = indented.trim_start();
            let end = start + indented.len();
            lines.push(Clause {
                sql: &definition[end - masked.len()..end],
                masked: masked.to_owned(),
            });
            start += line.len() + 1;
        }
        lines
    }

    /// The quoted names, in order.
    fn names(&self) -> Vec<String> {
        let name = |(piece, _): (Piece, &str)| match piece {
            Piece::Token(DdlToken::Name(name)) => Some(name),
            _ => None,
        };
        pieces(self.sql, Engine::Mysql).filter_map(name).collect()
    }
}

fn masked(sql: &str) -> String {
    let mask = |(piece, source): (Piece, &str)| match piece {
        Piece::Token(DdlToken::Name(_)) => format!("`{}`", "_".repeat(source.len() - 2)),
        Piece::Token(DdlToken::Text(_)) => "_".repeat(source.len()),
        _ => source.to_owned(),
    };
    pieces(sql, Engine::Mysql).map(mask).collect()
}

fn alter(table: &str, change: &str) -> Option<String> {
    Some(format!("ALTER TABLE {} {change};", quoted(table)))
}

/// Includes the foreign keys that refer to the table, because they hold its deletes.
fn foreign_keys(session: &mut MysqlSession, table: &Table) -> Result<Vec<Droppable>> {
    let mut found = Vec::new();
    for line in session.texts(FOREIGN_KEYS, &[&table.name, &table.name])? {
        let child = field(&line, 0);
        let name = field(&line, 1);
        let fragments = [
            format!(", CONSTRAINT {}", quoted(&name)),
            format!("(foreign key {})", quoted(&name)),
            format!(
                "would cascade to rows of {}.{} that",
                quoted(&field(&line, 2)),
                quoted(&child)
            ),
        ];
        let statement = alter(&child, &format!("DROP FOREIGN KEY {}", quoted(&name)));
        let mut key =
            Droppable::new(&child, format!("the foreign key {name}"), statement, fragments);
        // A table that refers to itself also has foreign keys that do not hold its deletes.
        if child == table.name && table.foreign_keys.iter().any(|key| key.parent != table.name) {
            key.messages.pop();
        }
        found.push(key);
    }
    Ok(found)
}

fn of_column(table: &Table, line: &Clause<'_>) -> Vec<Droppable> {
    const NOT_NULL: &str = " NOT NULL";
    let mut found = Vec::new();
    let Some(name) = line.names().into_iter().next() else { return found };
    let check = line.masked.find(" CHECK (");
    let is_not_null = table.column(&name).is_some_and(|column| column.not_null);
    if let Some(at) = line.masked.find(NOT_NULL).filter(|_| is_not_null) {
        let change = format!("MODIFY {} NULL{}", &line.sql[..at], &line.sql[at + NOT_NULL.len()..]);
        let fragments = [
            format!("Column '{name}' cannot be null"),
            format!("Field '{name}' doesn't have a default value"),
        ];
        let statement = alter(&table.name, &change);
        let not_null =
            Droppable::new(&table.name, format!("NOT NULL of {name}"), statement, fragments);
        found.push(Droppable { not_null: Some(name.clone()), ..not_null });
    }
    if let Some(at) = check {
        let statement = alter(&table.name, &format!("MODIFY {}", &line.sql[..at]));
        let fragment = format!("CONSTRAINT `{}.{name}` failed", table.name);
        found.push(Droppable::new(
            &table.name,
            format!("the check of {name}"),
            statement,
            [fragment],
        ));
    }
    found
}

fn unique_key(
    table: &Table,
    line: &Clause<'_>,
    has_foreign_keys: bool,
    dependents: &[Referrer],
) -> Option<Droppable> {
    let names = line.names();
    let (name, columns) = names.split_first()?;
    if is_key(table, columns) {
        return None;
    }
    let mut change = format!("DROP INDEX {}", quoted(name));
    // The server keeps an index that a foreign key uses, unless it gets another.
    if has_foreign_keys {
        let parts = line.masked.find('(')?..=line.masked.rfind(')')?;
        change += &format!(", ADD INDEX {}", &line.sql[parts]);
    }
    let fragments = [format!("for key '{name}'"), format!("for key '{}.{name}'", table.name)];
    let drop_first = |key: &Referrer| {
        format!("ALTER TABLE {} DROP FOREIGN KEY {}; ", key.child, quoted(&key.name))
    };
    let first: String =
        dependents.iter().filter(|key| key.parent_columns == columns).map(drop_first).collect();
    let statement = alter(&table.name, &change).map(|last| first + &last);
    Some(Droppable::new(&table.name, format!("the unique key {name}"), statement, fragments))
}

fn check(table: &Table, line: &Clause<'_>, is_maria: bool) -> Option<Droppable> {
    let name = line.names().into_iter().next()?;
    let kind = if is_maria { "CONSTRAINT" } else { "CHECK" };
    let statement = alter(&table.name, &format!("DROP {kind} {}", quoted(&name)));
    let fragments =
        [format!("CONSTRAINT `{name}` failed"), format!("Check constraint '{name}' is violated")];
    Some(Droppable::new(&table.name, format!("the check {name}"), statement, fragments))
}
