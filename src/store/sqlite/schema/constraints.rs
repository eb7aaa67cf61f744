//! The unique and foreign keys of a schema, for code that checks foreign keys itself.

use super::Schema;
use super::keys::{key_indexes, unique_keys};
use crate::change::layout::Layout;
use crate::change::{TableShape, ValueRef, quoted};
use crate::error::Result;
use crate::store::sqlite::raw::Db;

pub(crate) struct ForeignKey<'a> {
    pub child: &'a TableShape,
    pub from: Vec<String>,
    /// None if there is no such table.
    pub parent: Option<&'a TableShape>,
    pub to: Vec<String>,
}

pub(crate) fn stored_names(shape: &TableShape) -> Vec<String> {
    shape.stored_columns().map(|(_, column)| column.name.clone()).collect()
}

/// None if one of the columns is not stored.
pub(crate) fn places(shape: &TableShape, columns: &[String]) -> Option<Vec<usize>> {
    columns
        .iter()
        .map(|name| shape.stored_columns().position(|(_, it)| it.name.eq_ignore_ascii_case(name)))
        .collect()
}

pub(crate) fn foreign_keys(db: Db, schema: &Schema) -> Result<Vec<ForeignKey<'_>>> {
    let sql = "SELECT t.name, k.seq, k.\"table\", k.\"from\", k.\"to\" FROM main.sqlite_schema AS t, pragma_foreign_key_list(t.name, 'main') AS k \
        WHERE t.type = 'table' AND instr(upper(t.sql), 'REFERENCES') ORDER BY t.name, k.id, k.seq";
    let mut keys: Vec<ForeignKey<'_>> = Vec::new();
    db.query(sql, &[], |row| {
        let (Some(child), place, parent) =
            (schema.shapes.get(row.text(0)?), row.i64(1), row.text(2)?)
        else {
            return Ok(());
        };
        let parent = schema.shapes.values().find(|shape| shape.name.eq_ignore_ascii_case(parent));
        keys.extend((place == 0).then(|| ForeignKey {
            child,
            from: Vec::new(),
            parent,
            to: Vec::new(),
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

fn is_numeric(shape: &TableShape, column: &str) -> bool {
    let found = shape.columns.iter().find(|it| it.name.eq_ignore_ascii_case(column));
    found.is_some_and(|it| {
        it.is_numeric() && !(shape.strict && it.decltype.eq_ignore_ascii_case("ANY"))
    })
}

impl ForeignKey<'_> {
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
            let mut refers = format!("{} = ?{n} COLLATE {collation}", quoted(from));
            // The parent's affinity decides: a child's '2' refers to the number 2.
            if self.parent.is_some_and(|it| is_numeric(it, to)) && !is_numeric(self.child, from) {
                let number = format!("CAST(?{n} AS NUMERIC)");
                refers = format!("({refers} OR ?{n} = {number} AND {} = {number})", quoted(from));
            }
            of_child.push(refers);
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

pub(crate) fn layout(db: Db, shape: &TableShape, keys: &[ForeignKey<'_>]) -> Result<Layout> {
    let stored =
        |column: &usize| shape.columns[..*column].iter().filter(|it| it.is_stored()).count();
    let unique: Vec<Vec<usize>> = unique_keys(db, shape)?
        .iter()
        .map(|columns| columns.iter().map(stored).collect())
        .collect();
    let all = db.query_i64(
        "SELECT count(*) FROM pragma_index_list(?1, 'main') WHERE \"unique\" AND origin <> 'pk'",
        &[ValueRef::Text(&shape.name)],
    )?;
    let parent = |key: &ForeignKey<'_>| {
        let is_whole_key =
            key.to.len() == 1 && places(key.parent?, &key.to) == Some(key_indexes(key.parent?));
        Some((
            key.parent?.name.clone(),
            places(shape, &key.from).filter(|_| is_whole_key).map(|columns| columns[0]),
        ))
    };
    Ok(Layout {
        name: shape.name.clone(),
        columns: stored_names(shape),
        key: key_indexes(shape),
        has_computed_unique: all != Some(unique.len() as i64),
        unique,
        parents: keys
            .iter()
            .filter(|key| key.child.name == shape.name)
            .filter_map(parent)
            .collect(),
    })
}
