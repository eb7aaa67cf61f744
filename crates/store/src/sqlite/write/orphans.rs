//! Builds the SQL that finds the orphans of a foreign key, and applies its ON DELETE action to them.

use syncline_base::change::{TableShape, ValueRef, quoted};
use syncline_base::error::Result;
use syncline_base::sqlite_format::sql::{TokenKind, tokens};

use crate::sqlite::capture::CaptureMark;
use crate::sqlite::raw::Db;
use crate::sqlite::schema::constraints::ForeignKey;

/// A table that foreign keys refer to, and that the open transaction has dropped.
#[derive(Clone)]
pub struct DroppedParent {
    pub(super) name: String,
    pub(super) columns: Vec<String>,
    pub(super) primary_key: Vec<String>,
    /// Where the transaction's changes ended just before the drop.
    pub(super) mark: CaptureMark,
    /// The same for the latest statement that has dropped or renamed it.
    pub(super) before_change: CaptureMark,
    /// A table that the transaction had changed by then already had orphans, which the client may have written.
    pub(super) follows_violation: bool,
    /// The table had been renamed, and its former name given to another table.
    pub(super) was_replaced: bool,
}

impl DroppedParent {
    pub(super) fn of(shape: &TableShape, mark: CaptureMark) -> DroppedParent {
        let mut key: Vec<_> = shape.columns.iter().filter(|column| column.pk > 0).collect();
        key.sort_by_key(|column| column.pk);
        DroppedParent {
            name: shape.name.clone(),
            columns: shape.columns.iter().map(|column| column.name.clone()).collect(),
            primary_key: key.iter().map(|column| column.name.clone()).collect(),
            before_change: mark.clone(),
            mark,
            follows_violation: false,
            was_replaced: false,
        }
    }

    /// A CREATE TABLE with the same columns, and the unique keys that its children among `keys` need.
    pub(super) fn placeholder(&self, keys: &[ForeignKey<'_>]) -> String {
        let list =
            |names: &[String]| names.iter().map(|name| quoted(name)).collect::<Vec<_>>().join(", ");
        let mut parts = vec![list(&self.columns)];
        if !self.primary_key.is_empty() {
            parts.push(format!("PRIMARY KEY ({})", list(&self.primary_key)));
        }
        for key in keys {
            if key.names_parent_columns && key.parent_name.eq_ignore_ascii_case(&self.name) {
                parts.push(format!("UNIQUE ({})", list(&key.to)));
            }
        }
        format!("CREATE TABLE main.{} ({})", quoted(&self.name), parts.join(", "))
    }
}

/// Selects the rows that `PRAGMA foreign_key_check` reports for one foreign key.
pub(super) struct OrphanQuery<'a> {
    key: &'a ForeignKey<'a>,
    /// True for a row of `child` that has no parent.
    condition: String,
    /// The parent table exists, but lacks a referenced column. That is a mistake, so it must not delete any rows.
    is_mismatched: bool,
}

impl<'a> OrphanQuery<'a> {
    pub fn new(db: Db, key: &'a ForeignKey<'a>, dropped: Option<&DroppedParent>) -> Result<Self> {
        let is_set = |column: &String| format!("child.{} IS NOT NULL", quoted(column));
        let mut terms: Vec<String> = key.from.iter().map(is_set).collect();
        let mut is_mismatched = false;
        if let Some(parent) = key.parent {
            // A replacement may have no primary key, as with pandas. The former key then identifies its rows.
            let to = match dropped {
                Some(dropped) if key.to.iter().all(String::is_empty) => &dropped.primary_key,
                _ => &key.to,
            };
            let exists = |name: &String| {
                parent.columns.iter().any(|column| column.name.eq_ignore_ascii_case(name))
            };
            is_mismatched = to.len() != key.from.len() || !to.iter().all(exists);
            if !is_mismatched {
                terms.push(format!("NOT EXISTS ({})", parent_lookup(db, key, to)?));
            }
        }
        Ok(OrphanQuery { key, condition: terms.join(" AND "), is_mismatched })
    }

    pub fn select(&self) -> String {
        let child = quoted(&self.key.child.name);
        format!("SELECT 1 FROM main.{child} AS child WHERE {} LIMIT 1", self.condition)
    }

    /// Selects the foreign key's columns from every orphan.
    pub fn select_keys(&self) -> String {
        let child = quoted(&self.key.child.name);
        let columns: Vec<_> = self.key.from.iter().map(|column| quoted(column)).collect();
        format!("SELECT {} FROM main.{child} AS child WHERE {}", columns.join(", "), self.condition)
    }

    /// The statement that deletes or updates the orphans, if the key has such an action.
    pub fn action(&self, db: Db) -> Result<Option<String>> {
        let OrphanQuery { key, condition, is_mismatched } = self;
        let child = quoted(&key.child.name);
        if *is_mismatched {
            return Ok(None);
        }
        if key.on_delete == "CASCADE" {
            return Ok(Some(format!("DELETE FROM main.{child} AS child WHERE {condition}")));
        }
        let mut assignments = Vec::new();
        for column in &key.from {
            let value = match key.on_delete.as_str() {
                "SET NULL" => "NULL".to_owned(),
                "SET DEFAULT" => default_expression(db, &key.child.name, column)?,
                _ => return Ok(None),
            };
            assignments.push(format!("{} = {value}", quoted(column)));
        }
        // SQLite's own actions also override the table's ON CONFLICT clauses.
        let set = assignments.join(", ");
        Ok(Some(format!("UPDATE OR ABORT main.{child} AS child SET {set} WHERE {condition}")))
    }
}

/// A subquery for the parent row of `child`, whose key is in the columns `to`.
fn parent_lookup(db: Db, key: &ForeignKey<'_>, to: &[String]) -> Result<String> {
    const COLLATIONS: &str = "SELECT c.coll FROM pragma_index_list(?1, 'main') AS i, pragma_index_xinfo(i.name, 'main') AS c \
        WHERE i.origin = 'pk' AND c.key ORDER BY c.seqno";
    // A foreign key that names no columns uses the collations of the primary key, which may differ from the columns'.
    let mut collations = Vec::new();
    if !key.names_parent_columns {
        collations = db.query_all(COLLATIONS, &[ValueRef::Text(&key.parent_name)], |row| {
            Ok(format!(" COLLATE {}", quoted(row.text(0)?)))
        })?;
    }
    let mut terms = Vec::new();
    for (index, (to, from)) in to.iter().zip(&key.from).enumerate() {
        let collate = collations.get(index).map_or("", String::as_str);
        // The plus removes the child's affinity, so that the parent's applies.
        terms.push(format!("parent.{} = +child.{}{collate}", quoted(to), quoted(from)));
    }
    let parent = quoted(&key.parent_name);
    Ok(format!("SELECT 1 FROM main.{parent} AS parent WHERE {}", terms.join(" AND ")))
}

fn default_expression(db: Db, table: &str, column: &str) -> Result<String> {
    const DEFAULT: &str = "SELECT coalesce(dflt_value, 'NULL') FROM pragma_table_xinfo(?1, 'main') \
        WHERE name = ?2 COLLATE NOCASE";
    const KEYWORDS: [&str; 6] =
        ["NULL", "TRUE", "FALSE", "CURRENT_DATE", "CURRENT_TIME", "CURRENT_TIMESTAMP"];
    let default = db.query_text(DEFAULT, &[ValueRef::Text(table), ValueRef::Text(column)])?;
    // After DEFAULT, SQLite reads a name as a string. In an UPDATE, that name would be a column.
    if let [token] = tokens(&default).collect::<Vec<_>>()[..]
        && matches!(token.kind, TokenKind::Word | TokenKind::Quoted)
        && !token.text.starts_with(|first: char| first.is_ascii_digit())
        && !KEYWORDS.iter().any(|keyword| token.is(keyword))
        && let Some(text) = token.unquoted()
    {
        return Ok(format!("'{}'", text.replace('\'', "''")));
    }
    // The expression may end with a comment.
    Ok(format!("({default}\n)"))
}
