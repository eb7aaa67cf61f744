//! A MySQL or MariaDB database as the central database of sites.

use super::MysqlEndpoint;
use super::catalogue::{TextRow, UNIQUE, field, fields};
use crate::endpoint::site::{Central, Constraints, ReferentialAction, SchemaCache, UniqueRule};
use crate::error::Result;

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
