//! A SQLite file as the central database of sites.

use rusqlite::Connection;

use super::SqliteEndpoint;
use super::describe::{rows, texts};
use crate::endpoint::site::{Central, Constraints, ReferentialAction, SchemaCache, UniqueRule};
use crate::error::Result;

const TABLES: &str = "SELECT name FROM pragma_table_list WHERE schema = 'main' AND type = 'table'";

impl Central for SqliteEndpoint {
    fn constraints(&mut self) -> Result<Constraints> {
        let mut constraints = Constraints { unique: Vec::new(), actions: Vec::new() };
        let tables = texts(&self.connection, TABLES, &[])?;
        for table in &tables {
            constraints.unique.extend(unique_rules(&self.connection, table)?);
            constraints.actions.extend(actions(&self.connection, table, &tables)?);
        }
        Ok(constraints)
    }

    fn schema_cache(&mut self) -> &mut SchemaCache {
        &mut self.schema_cache
    }
}

fn unique_rules(connection: &Connection, table: &str) -> Result<Vec<UniqueRule>> {
    let rule = |description, columns| UniqueRule { table: table.to_owned(), description, columns };
    let mut rules = Vec::new();
    // An INTEGER PRIMARY KEY has no index.
    let primary = texts(connection, "SELECT name FROM pragma_table_info(?) WHERE pk", &[table])?;
    if !primary.is_empty() {
        rules.push(rule("the primary key".to_owned(), primary));
    }
    let sql = "SELECT name, origin FROM pragma_index_list(?) WHERE \"unique\" AND origin <> 'pk'";
    for (index, origin) in rows::<(String, String)>(connection, sql, &[table])? {
        let sql = "SELECT name FROM pragma_index_info(?) WHERE name IS NOT NULL";
        let columns = texts(connection, sql, &[&index])?;
        let description = match origin.as_str() {
            "u" => format!("the unique key ({})", columns.join(", ")),
            _ => format!("the unique index {index}"),
        };
        rules.push(rule(description, columns));
    }
    Ok(rules)
}

/// Nothing cascades on this endpoint's connection, but other programs that use the file may enforce foreign keys.
fn actions(connection: &Connection, table: &str, all: &[String]) -> Result<Vec<ReferentialAction>> {
    // A foreign key can spell its parent's names in another case, or leave the columns out.
    let sql = "SELECT k.id, k.\"table\", k.\"from\", \
            coalesce((SELECT p.name FROM pragma_table_xinfo(k.\"table\") p \
                WHERE coalesce(p.name = k.\"to\" COLLATE NOCASE, p.pk = k.seq + 1)), ''), \
            k.on_delete LIKE 'SET %' OR k.on_update LIKE 'SET %' AS overwrites \
        FROM pragma_foreign_key_list(?) k \
        WHERE overwrites OR 'CASCADE' IN (k.on_delete, k.on_update) ORDER BY k.id, k.seq";
    let lines: Vec<(i64, String, String, String, bool)> = rows(connection, sql, &[table])?;
    let keys = lines.chunk_by(|a, b| a.0 == b.0).map(|key| {
        let (_, parent, .., overwrites) = &key[0];
        let parent = all.iter().find(|name| name.eq_ignore_ascii_case(parent)).unwrap_or(parent);
        let columns: Vec<String> = key.iter().map(|line| line.2.clone()).collect();
        ReferentialAction {
            table: table.to_owned(),
            parent: parent.clone(),
            parent_columns: key.iter().map(|line| line.3.clone()).collect(),
            overwritten: if *overwrites { columns.clone() } else { Vec::new() },
            columns,
        }
    });
    Ok(keys.collect())
}
