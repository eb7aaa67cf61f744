//! The unique and foreign keys of a schema, for code that checks foreign keys itself.

use syncline_base::change::affinity::Affinity::{self, Blob, Integer, Numeric, Real, Text};
use syncline_base::change::{TableShape, ValueRef, quoted};
use syncline_base::error::Result;

use super::Schema;
use crate::sqlite::raw::Db;

pub(crate) struct ForeignKey<'a> {
    pub child: &'a TableShape,
    pub from: Vec<String>,
    pub parent_name: String,
    /// None if there is no such table.
    pub parent: Option<&'a TableShape>,
    pub to: Vec<String>,
    /// If false, the key refers to the parent's primary key.
    pub names_parent_columns: bool,
    /// The action as SQL spells it, such as `SET NULL`.
    pub on_delete: String,
}

/// The places of columns in a [`Layout`](syncline_base::change::layout::Layout). None if one of them is not stored.
pub(crate) fn places(shape: &TableShape, columns: &[String]) -> Option<Vec<usize>> {
    let place = |name: &String| {
        let stored = shape.stored_columns().position(|(_, it)| it.name.eq_ignore_ascii_case(name));
        Some(stored? + usize::from(shape.keyed_by_rowid()))
    };
    columns.iter().map(place).collect()
}

/// A part of a name that any SQL with the name contains, in some case and however it is quoted.
pub(crate) fn unquoted_part(name: &str) -> &str {
    name.split(['"', '\'', '`']).next().unwrap_or_default()
}

pub(crate) fn foreign_keys(db: Db, schema: &Schema) -> Result<Vec<ForeignKey<'_>>> {
    keys_of_texts_with(db, schema, "REFERENCES")
}

/// The foreign keys that have `table` as child or as parent. The table need not exist.
pub(crate) fn foreign_keys_at<'a>(
    db: Db,
    schema: &'a Schema,
    table: &str,
) -> Result<Vec<ForeignKey<'a>>> {
    let mut keys = keys_of_texts_with(db, schema, unquoted_part(table))?;
    keys.retain(|key| {
        key.child.name.eq_ignore_ascii_case(table) || key.parent_name.eq_ignore_ascii_case(table)
    });
    Ok(keys)
}

/// Asks only about the tables whose SQL contains `part`, because SQLite compiles a statement for each.
fn keys_of_texts_with<'a>(db: Db, schema: &'a Schema, part: &str) -> Result<Vec<ForeignKey<'a>>> {
    let sql = "SELECT t.name, k.seq, k.\"table\", k.\"from\", k.\"to\", k.on_delete FROM main.sqlite_schema AS t, pragma_foreign_key_list(t.name, 'main') AS k \
        WHERE t.type = 'table' AND instr(upper(t.sql), upper(?1)) ORDER BY t.name, k.id, k.seq";
    let mut keys: Vec<ForeignKey<'_>> = Vec::new();
    db.query(sql, &[ValueRef::Text(part)], |row| {
        let (Some(child), place, parent) =
            (schema.shapes.get(row.text(0)?), row.i64(1), row.text(2)?)
        else {
            return Ok(());
        };
        let parent_name = parent.to_owned();
        let parent = schema.shapes.values().find(|shape| shape.name.eq_ignore_ascii_case(parent));
        let names_parent_columns = !row.text(4)?.is_empty();
        let on_delete = row.text(5)?.to_owned();
        keys.extend((place == 0).then(|| ForeignKey {
            child,
            from: Vec::new(),
            parent_name,
            parent,
            to: Vec::new(),
            names_parent_columns,
            on_delete,
        }));
        let implied = || {
            Some(
                parent?
                    .columns
                    .iter()
                    .find(|column| i64::from(column.pk) == place + 1)?
                    .name
                    .as_str(),
            )
        };
        let key = keys.last_mut().expect("its first column came before");
        key.from.push(row.text(3)?.into());
        key.to.push(
            Some(row.text(4)?)
                .filter(|name| !name.is_empty())
                .or_else(implied)
                .unwrap_or_default()
                .into(),
        );
        Ok(())
    })?;
    Ok(keys)
}

/// A missing column converts nothing, and neither does ANY in a STRICT table.
pub(super) fn affinity(shape: &TableShape, column: &str) -> Affinity {
    let found = shape.columns.iter().find(|it| it.name.eq_ignore_ascii_case(column));
    found
        .filter(|it| !(shape.strict && it.decltype.eq_ignore_ascii_case("ANY")))
        .map_or(Blob, |it| Affinity::of(&it.decltype))
}

impl ForeignKey<'_> {
    /// A query that has a row if any child lacks its parent.
    pub fn orphans(&self) -> String {
        let filled: Vec<_> =
            self.from.iter().map(|it| format!("child.{} IS NOT NULL", quoted(it))).collect();
        let mut sql = format!(
            "SELECT 1 FROM main.{} AS child WHERE {}",
            quoted(&self.child.name),
            filled.join(" AND ")
        );
        if let Some(parent) = self.parent {
            // The plus leaves affinity and collation to the parent.
            let equal = |(to, from): (&String, &String)| {
                format!("parent.{} = +child.{}", quoted(to), quoted(from))
            };
            let equal: Vec<_> = self.to.iter().zip(&self.from).map(equal).collect();
            sql += &format!(
                " AND NOT EXISTS (SELECT 1 FROM main.{} AS parent WHERE {})",
                quoted(&parent.name),
                equal.join(" AND ")
            );
        }
        sql + " LIMIT 1"
    }

    /// A query that has a row if a child has the bound values, and no parent does.
    pub fn violation(&self, db: Db) -> Result<String> {
        const COLLATION: &str = "SELECT c.coll FROM pragma_index_list(?1, 'main') AS i, pragma_index_xinfo(i.name, 'main') AS c \
            WHERE i.\"unique\" AND c.key AND c.name = ?2 COLLATE NOCASE ORDER BY i.origin DESC, i.name";
        let (parent, mut of_child, mut of_parent) =
            (self.parent.map_or("", |it| &it.name), Vec::new(), Vec::new());
        for ((from, to), n) in self.from.iter().zip(&self.to).zip(1..) {
            let collation =
                db.query_text(COLLATION, &[ValueRef::Text(parent), ValueRef::Text(to)])?;
            let collation = quoted(if collation.is_empty() { "BINARY" } else { &collation });
            let (column, number) = (quoted(from), format!("CAST(?{n} AS NUMERIC)"));
            let equal = format!("{column} = ?{n} COLLATE {collation}");
            // The parent's affinity decides: a child's '2' refers to the number 2, and a child's 2 to the text '2'.
            of_child.push(match (self.parent.map(|it| affinity(it, to)), affinity(self.child, from)) {
                (Some(Integer | Real | Numeric), Text | Blob) => {
                    format!("({equal} OR ?{n} = {number} AND {column} = {number})")
                }
                (Some(Text), Integer | Real | Numeric | Blob) => format!(
                    "({equal} OR {column} IN (+{number}, 9e999, -9e999) AND CAST({column} AS TEXT) = ?{n} COLLATE {collation})"
                ),
                _ => equal,
            });
            of_parent.push(format!("{} = ?{n}", quoted(to)));
        }
        let exists = |table: &str, equal: &[String]| {
            format!("EXISTS (SELECT 1 FROM main.{} WHERE {})", quoted(table), equal.join(" AND "))
        };
        let has_parent =
            if self.parent.is_some() { exists(parent, &of_parent) } else { "0".into() };
        Ok(format!(
            "SELECT 1 WHERE CASE WHEN {has_parent} THEN 0 ELSE {} END",
            exists(&self.child.name, &of_child)
        ))
    }
}

#[cfg(test)]
mod tests {
    use rusqlite::Connection;

    use super::*;

    const TYPES: [&str; 6] = ["INT", "REAL", "NUMERIC", "TEXT", "TEXT COLLATE NOCASE", ""];
    const VALUES: [&str; 11] =
        ["2", "2.0", "'2'", "'2.0'", "' 2'", "0.1 + 0.2", "9e999", "'Inf'", "'a'", "'A'", "x'32'"];

    /// SQLite's own DELETE misses some of these children, but its `foreign_key_check` then reports them.
    #[test]
    fn a_deleted_parent_is_missed_by_every_child_that_referred_to_it() {
        let pairs =
            |all: &'static [&str]| all.iter().flat_map(move |a| all.iter().map(move |b| (a, b)));
        let mut referring = 0;
        for (of_parent, of_child) in pairs(&TYPES) {
            let connection = Connection::open_in_memory().unwrap();
            let db = Db::of(&connection);
            db.execute_batch(&format!(
                "PRAGMA foreign_keys = OFF; CREATE TABLE p (id {of_parent} NOT NULL PRIMARY KEY); CREATE TABLE c (p {of_child} REFERENCES p)"
            ))
            .unwrap();
            let schema = Schema::load(db).unwrap();
            let violation = foreign_keys(db, &schema).unwrap()[0].violation(db).unwrap();
            for (parent, child) in pairs(&VALUES) {
                db.execute_batch(&format!(
                    "DELETE FROM c; INSERT INTO p VALUES ({parent}); INSERT INTO c VALUES ({child})"
                ))
                .unwrap();
                let refers =
                    db.query_i64("SELECT 1 FROM pragma_foreign_key_check", &[]).unwrap().is_none();
                let id = db
                    .query_row("SELECT id FROM p", &[], |row| Ok(row.value(0)?.to_owned()))
                    .unwrap()
                    .unwrap();
                db.execute_batch("DELETE FROM p").unwrap();
                let is_found = db.query_i64(&violation, &[id.as_ref()]).unwrap().is_some();
                assert!(is_found || !refers, "{of_child} {child} refers to {of_parent} {parent}");
                referring += usize::from(refers);
            }
        }
        assert!(referring > 300);
    }
}
