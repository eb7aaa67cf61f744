//! A MySQL or MariaDB database as the central database of sites.

use syncline_base::error::Result;

use super::catalogue::{TextRow, UNIQUE, field, fields, referrers};
use super::declared::{index_hint, quoted};
use super::session::MysqlSession;
use super::{MysqlEndpoint, droppable};
use crate::endpoint::Table;
use crate::endpoint::site::{
    Central, Constraints, Deletion, Droppable, ReferentialAction, Referrer, SchemaCache, UniqueRule,
};

const ACTIONS: &str = "SELECT k.table_name, k.constraint_name, k.column_name, \
    IF(k.referenced_table_schema = DATABASE(), k.referenced_table_name, \
       concat(k.referenced_table_schema, '.', k.referenced_table_name)), \
    k.referenced_column_name, r.delete_rule LIKE 'SET %' OR r.update_rule LIKE 'SET %' \
    FROM information_schema.key_column_usage k JOIN information_schema.referential_constraints r \
    ON r.constraint_name = k.constraint_name AND r.table_name = k.table_name \
    WHERE k.table_schema = DATABASE() AND r.constraint_schema = DATABASE() \
    AND k.referenced_table_name IS NOT NULL \
    AND NOT (r.delete_rule IN ('RESTRICT', 'NO ACTION') AND r.update_rule IN ('RESTRICT', 'NO ACTION')) \
    ORDER BY k.table_name, k.constraint_name, k.ordinal_position";

impl Central for MysqlEndpoint {
    fn constraints(&mut self) -> Result<Constraints> {
        let same_constraint = |a: &TextRow, b: &TextRow| a[..2] == b[..2];
        let unique = self.session.texts(UNIQUE, &[])?;
        let actions = self.session.texts(ACTIONS, &[])?;
        Ok(Constraints {
            unique: unique.chunk_by(same_constraint).map(unique_rule).collect(),
            actions: actions.chunk_by(same_constraint).map(action).collect(),
        })
    }

    fn schema_cache(&mut self) -> &mut SchemaCache {
        &mut self.schema_cache
    }

    fn droppable(&mut self, table: &Table) -> Result<Vec<Droppable>> {
        droppable::of_table(&mut self.session, table)
    }

    fn referrers(&mut self, table: &Table) -> Result<Vec<Referrer>> {
        let keys = referrers(&mut self.session, &table.name)?.into_iter().map(|key| Referrer {
            child: key.child_name,
            child_sql: key.child,
            parent_sql: quoted(&table.name),
            columns: key.columns,
            parent_columns: key.parent_columns,
        });
        Ok(keys.collect())
    }

    fn finds_row(&mut self, sql: &str) -> Result<bool> {
        Ok(!self.session.texts(sql, &[])?.is_empty())
    }

    /// The server checks foreign keys row by row, so a cycle can only be deleted without the checks. Until the site's
    /// last row is gone, its remaining rows may then lack their parents.
    fn delete_rows(&mut self, deletion: &Deletion<'_>) -> Result<u64> {
        let (table, scope) = deletion.parts[0];
        let sql = format!(
            "DELETE {}FROM {} WHERE {} LIMIT {}",
            index_hint(&table.name),
            quoted(&table.name),
            scope.condition(),
            deletion.limit
        );
        let delete = |session: &mut MysqlSession| {
            // REPEATABLE READ would lock the gaps into which neighbouring sites insert.
            session.run("SET TRANSACTION ISOLATION LEVEL READ COMMITTED")?;
            session.transaction(|session| session.execute(&sql, Vec::new()))
        };
        match deletion.foreign_keys().is_empty() {
            true => delete(&mut self.session),
            false => self.session.unchecked(delete),
        }
    }
}

fn unique_rule(index: &[TextRow]) -> UniqueRule {
    let description = match field(&index[0], 1).as_str() {
        "PRIMARY" => "the primary key".to_owned(),
        name => format!("the unique key {name}"),
    };
    let without_prefix = index.iter().filter(|line| line[3].is_none());
    let columns = without_prefix.filter_map(|line| line[2].clone()).collect();
    UniqueRule { table: field(&index[0], 0), description, columns }
}

fn action(key: &[TextRow]) -> ReferentialAction {
    ReferentialAction {
        table: field(&key[0], 0),
        columns: fields(key, 2),
        parent: field(&key[0], 3),
        parent_columns: fields(key, 4),
        overwritten: if field(&key[0], 5) == "1" { fields(key, 2) } else { Vec::new() },
    }
}
