//! A SQLite file as the central database of sites.

use rusqlite::{Connection, TransactionBehavior};
use syncline_base::change::quoted;
use syncline_base::error::Result;

use super::describe::{rows, texts};
use super::failure::failed;
use super::index_triggers::IndexTriggers;
use super::{SqliteEndpoint, droppable};
use crate::endpoint::Table;
use crate::endpoint::site::{
    Central, Constraints, Deletion, Droppable, ReferentialAction, Referrer, SchemaCache, UniqueRule,
};
use crate::endpoint::table::list;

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

    fn droppable(&mut self, table: &Table) -> Result<Vec<Droppable>> {
        droppable::of_table(&self.connection, table)
    }

    fn referrers(&mut self, table: &Table) -> Result<Vec<Referrer>> {
        let sql = "SELECT t.name, k.id, k.\"from\", \
                (SELECT p.name FROM pragma_table_xinfo(?1) p \
                    WHERE coalesce(p.name = k.\"to\" COLLATE NOCASE, p.pk = k.seq + 1)) \
            FROM sqlite_schema t, pragma_foreign_key_list(t.name) k \
            WHERE t.type = 'table' AND k.\"table\" = ?1 COLLATE NOCASE ORDER BY t.name, k.id, k.seq";
        let lines: Vec<(String, i64, String, Option<String>)> =
            rows(&self.connection, sql, &[&table.name])?;
        // SQLite accepts a foreign key to columns that do not exist. It refers to no row.
        let keys = lines.chunk_by(|a, b| a.0 == b.0 && a.1 == b.1).filter_map(|key| {
            Some(Referrer {
                child: key[0].0.clone(),
                child_sql: quoted(&key[0].0),
                parent_sql: quoted(&table.name),
                columns: key.iter().map(|line| line.2.clone()).collect(),
                parent_columns: key.iter().map(|line| line.3.clone()).collect::<Option<_>>()?,
            })
        });
        Ok(keys.collect())
    }

    fn finds_row(&mut self, sql: &str) -> Result<bool> {
        self.connection.prepare(sql).and_then(|mut query| query.exists([])).map_err(failed)
    }

    /// This connection does not enforce foreign keys, so a cycle needs no care.
    fn delete_rows(&mut self, deletion: &Deletion<'_>) -> Result<u64> {
        let (table, scope) = deletion.parts[0];
        let key = if table.key.is_empty() { "_rowid_".to_owned() } else { list(&table.key) };
        let sql = format!(
            "DELETE FROM {name} WHERE ({key}) IN (SELECT {key} FROM {name} WHERE {of_site} LIMIT {}) \
             AND ({of_site}) IS TRUE",
            deletion.limit,
            name = quoted(&table.name),
            of_site = scope.condition(),
        );
        let transaction = self.connection.transaction_with_behavior(TransactionBehavior::Immediate);
        let transaction = transaction.map_err(failed)?;
        let triggers = IndexTriggers::install(&transaction, &table.name)?;
        let deleted = transaction.execute(&sql, []).map_err(failed)?;
        triggers.remove(&transaction)?;
        transaction.commit().map_err(failed)?;
        Ok(deleted as u64)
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
