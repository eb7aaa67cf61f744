//! Reads foreign keys and their actions.
//!
//! MariaDB hides `referential_constraints` from a user who may only read. The actions then come from SHOW CREATE TABLE.

use syncline_base::error::{Kind, Result};

use super::declared::quoted;
use super::session::MysqlSession;
use crate::endpoint::watch::{Cascade, DeleteAction};
use crate::endpoint::{ForeignKey, OnDelete};

const FOREIGN_KEYS: &str = "SELECT k.table_name, k.constraint_name, k.column_name, \
    IF(k.referenced_table_schema = DATABASE(), k.referenced_table_name, \
       concat(k.referenced_table_schema, '.', k.referenced_table_name)), \
    k.referenced_column_name, concat('ON DELETE ', r.delete_rule, ' ON UPDATE ', r.update_rule) \
    FROM information_schema.key_column_usage k LEFT JOIN information_schema.referential_constraints r \
    ON r.constraint_schema = k.constraint_schema AND r.constraint_name = k.constraint_name \
    AND r.table_name = k.table_name \
    WHERE k.table_schema = DATABASE() AND k.referenced_table_name IS NOT NULL \
    ORDER BY k.table_name, k.constraint_name, k.ordinal_position";

/// A foreign key of `table`.
pub(super) struct DeclaredReference {
    pub table: String,
    pub key: ForeignKey,
    /// The clauses ON DELETE and ON UPDATE, unless the user may not see them.
    actions: Option<String>,
}

pub(super) fn all(session: &mut MysqlSession) -> Result<Vec<DeclaredReference>> {
    let mut references = Vec::new();
    for of_table in session.texts(FOREIGN_KEYS, &[])?.chunk_by(|a, b| a[0] == b[0]) {
        let table = of_table[0][0].clone().unwrap_or_default();
        let is_hidden = of_table.iter().any(|line| line[5].is_none());
        let definition = if is_hidden { definition(session, &table)? } else { None };
        for lines in of_table.chunk_by(|a, b| a[1] == b[1]) {
            let names = |i: usize| lines.iter().filter_map(|line| line[i].clone()).collect();
            let declared = || actions_in(definition.as_deref()?, lines[0][1].as_deref()?);
            let actions = lines[0][5].clone().or_else(declared);
            let on_delete = match actions.as_deref().and_then(delete_action) {
                Some(_) => OnDelete::Cascade,
                None => OnDelete::Refuse,
            };
            let parent = lines[0][3].clone().unwrap_or_default();
            let key = ForeignKey { columns: names(2), parent, parent_columns: names(4), on_delete };
            references.push(DeclaredReference { table: table.clone(), key, actions });
        }
    }
    Ok(references)
}

/// The foreign keys that change child rows. A key with unknown actions counts as having each of them.
pub(super) fn cascades(session: &mut MysqlSession) -> Result<Vec<Cascade>> {
    let mut cascades = Vec::new();
    for DeclaredReference { table, key, actions } in all(session)? {
        let possible = match &actions {
            Some(actions) => vec![actions.as_str()],
            None => vec!["ON DELETE CASCADE ON UPDATE CASCADE", "ON DELETE SET NULL"],
        };
        cascades.extend(possible.into_iter().map(|actions| Cascade {
            child: table.clone(),
            key: key.clone(),
            on_delete: delete_action(actions),
            on_update: actions.contains("ON UPDATE CASCADE") || actions.contains("ON UPDATE SET"),
        }));
    }
    cascades.retain(|cascade| cascade.on_delete.is_some() || cascade.on_update);
    Ok(cascades)
}

/// The table's CREATE statement, unless the user may read only some columns.
pub(super) fn definition(session: &mut MysqlSession, table: &str) -> Result<Option<String>> {
    match session.texts(&format!("SHOW CREATE TABLE {}", quoted(table)), &[]) {
        Ok(lines) => Ok(lines.first().and_then(|line| line[1].clone())),
        Err(error) if error.kind() == Kind::Forbidden => Ok(None),
        Err(error) => Err(error),
    }
}

/// The server prints each constraint on a line of its own, and escapes line breaks in comments and defaults.
fn actions_in(definition: &str, constraint: &str) -> Option<String> {
    let after = |name: &str| definition.split_once(&format!("\n  CONSTRAINT {name} FOREIGN KEY ("));
    let (_, rest) = after(&quoted(constraint)).or_else(|| after(constraint))?;
    let (_, actions) = rest.lines().next()?.rsplit_once(')')?;
    Some(actions.to_owned())
}

fn delete_action(actions: &str) -> Option<DeleteAction> {
    if actions.contains("ON DELETE CASCADE") {
        return Some(DeleteAction::Delete);
    }
    actions.contains("ON DELETE SET").then_some(DeleteAction::Overwrite)
}
