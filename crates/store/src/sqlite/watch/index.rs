//! Finds out whether an index of the source is the one that the copies build from the same rows.
//!
//! The application's SQLite may compute a function differently from ours, and an application may redefine a built-in
//! function or collation. A restored index would then give the application wrong answers. Two checks need no sorting:
//!
//! - The entries in the source's pages rise under our collations.
//! - If the entries are computed or selected by an expression, their digest is that of the entries that we compute.
//!
//! Left out: indexes of stored columns under BINARY, which no sensible application redefines.

use std::cmp::Ordering;

use syncline_base::background::StopSignal;
use syncline_base::change::{Digest, ObjectKind, RowHasher, TableShape, ValueRef, quoted};
use syncline_base::error::{Kind, Result};
use syncline_base::sqlite_format::{Field, TreeKind, damaged, split};

use super::index_value::{Collation, IndexValue};
use super::snapshot::{SourceConnection, whole_table_clause};
use super::tree_reader::TreeReader;
use crate::Encoding;
use crate::sqlite::client::text::index_parts;
use crate::sqlite::connection::encoding;
use crate::sqlite::mirror::plan::Plan;
use crate::sqlite::raw::Db;
use crate::sqlite::schema::keys::key_names;

/// What `pragma_index_xinfo` gives instead of a column's number.
const ROWID: i64 = -1;
const EXPRESSION: i64 = -2;

/// A table's indexes that depend on a function or a collation. A column with `hidden = 2` is VIRTUAL.
const DEPENDENT_INDEXES: &str = "\
    SELECT l.name, l.origin = 'pk', l.partial OR max(c.cid = -2 OR c.cid IN \
        (SELECT cid FROM pragma_table_xinfo(?1, 'main') WHERE hidden = 2)) AS is_computed \
    FROM pragma_index_list(?1, 'main') l, pragma_index_xinfo(l.name, 'main') c \
    GROUP BY l.name HAVING is_computed OR max(upper(c.coll) <> 'BINARY')";

const OTHER_ORDER: &str = "the application orders this index differently from Syncline's SQLite";
const OTHER_ENTRIES: &str =
    "the application computes other entries for this index than Syncline's SQLite";

#[derive(Debug, PartialEq, Eq)]
struct IndexColumn {
    number: i64,
    collation: Collation,
    is_descending: bool,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) struct SourceIndex {
    pub name: String,
    pub table: String,
    root: u32,
    usable: usize,
    encoding: Encoding,
    /// The fields that order the entries.
    columns: Vec<IndexColumn>,
    /// Gives, for each row, whether the row has an entry, and then the entry. None if only the order can differ.
    select_entries: Option<String>,
}

impl SourceIndex {
    /// Lists the indexes that the copies have, and may have built differently.
    pub fn list(source: Db, usable: usize, plan: &Plan) -> Result<Vec<SourceIndex>> {
        let encoding = encoding(source)?;
        let mut select_dependent = plan.db.prepare(DEPENDENT_INDEXES)?;
        let mut indexes = Vec::new();
        for (_, shape) in &plan.tables {
            select_dependent.rows(&[ValueRef::Text(&shape.name)], |row| {
                let name = row.text(0)?;
                let is_table = shape.without_rowid && row.i64(1) != 0;
                let is_computed = row.i64(2) != 0;
                let columns = columns_of(source, name, is_table)?;
                // The index of a constraint has no text.
                let object =
                    plan.objects().find(|it| it.kind == ObjectKind::Index && it.name == name);
                let sql = object.map_or("", |it| it.sql.as_str());
                let select = is_computed.then(|| select_entries(source, shape, sql, &columns));
                indexes.push(SourceIndex {
                    name: name.to_owned(),
                    table: shape.name.clone(),
                    root: root_of(source, if is_table { &shape.name } else { name })?,
                    usable,
                    encoding,
                    select_entries: select.transpose()?,
                    columns,
                });
                Ok(())
            })?;
        }
        Ok(indexes)
    }

    /// Returns how the index differs from the copies', if it does.
    pub fn compare(
        &self,
        snapshot: &mut SourceConnection,
        stop: &StopSignal,
    ) -> Result<Option<String>> {
        match self.find_difference(snapshot, stop) {
            // The rows are sound, so a damaged index must not stop their backup.
            Err(error) if matches!(error.kind(), Kind::Corrupt | Kind::Invalid) => {
                Ok(Some(format!("the source's index cannot be compared: {}", error.message())))
            }
            difference => Ok(difference?.map(str::to_owned)),
        }
    }

    fn find_difference(
        &self,
        snapshot: &mut SourceConnection,
        stop: &StopSignal,
    ) -> Result<Option<&'static str>> {
        let mut stored = StoredEntries::default();
        let reader = TreeReader {
            kind: TreeKind::Index,
            usable: self.usable,
            read_page: &mut |number, into| {
                snapshot.ensure_running(stop)?;
                snapshot.read_page(number, into)
            },
            visit_record: &mut |record| stored.add(self, record),
        };
        reader.read(self.root)?;
        if stored.is_out_of_order {
            return Ok(Some(OTHER_ORDER));
        }

        let Some(select) = &self.select_entries else { return Ok(None) };
        let mut computed = Digest(0);
        let mut hasher = RowHasher::default();
        snapshot.db.query(select, &[], |row| {
            if row.i64(0) != 0 {
                hasher.start(None);
                for column in 1..row.columns() {
                    IndexValue::of_column(row, column, self.encoding)?.add_to(&mut hasher);
                }
                computed += hasher.finish();
            }
            snapshot.ensure_running(stop)
        })?;
        Ok((computed != stored.digest).then_some(OTHER_ENTRIES))
    }
}

/// What is known of the entries that were read so far.
#[derive(Default)]
struct StoredEntries {
    digest: Digest,
    is_out_of_order: bool,
    hasher: RowHasher,
    fields: Vec<Field>,
    last_record: Vec<u8>,
    last_fields: Vec<Field>,
}

impl StoredEntries {
    fn add(&mut self, index: &SourceIndex, record: &[u8]) -> Result<()> {
        split(record, &mut self.fields)?;
        self.is_out_of_order |= self.compare_with_last(index, record)?.is_lt();
        if index.select_entries.is_some() {
            self.hasher.start(None);
            for field in &self.fields {
                IndexValue::of_field(field, record)?.add_to(&mut self.hasher);
            }
            self.digest += self.hasher.finish();
        }
        record.clone_into(&mut self.last_record);
        std::mem::swap(&mut self.fields, &mut self.last_fields);
        Ok(())
    }

    fn compare_with_last(&self, index: &SourceIndex, record: &[u8]) -> Result<Ordering> {
        for ((field, last), column) in self.fields.iter().zip(&self.last_fields).zip(&index.columns)
        {
            let value = IndexValue::of_field(field, record)?;
            let last = IndexValue::of_field(last, &self.last_record)?;
            let order = value.compare(last, column.collation, index.encoding);
            if order.is_ne() {
                return Ok(if column.is_descending { order.reverse() } else { order });
            }
        }
        Ok(Ordering::Equal)
    }
}

/// An entry ends with its row's key, which also orders it. A table WITHOUT ROWID ends with values, which do not.
fn columns_of(source: Db, index: &str, is_table: bool) -> Result<Vec<IndexColumn>> {
    let sql = "SELECT cid, coll, \"desc\" FROM pragma_index_xinfo(?1, 'main') WHERE key OR NOT ?2 ORDER BY seqno";
    source.query_all(sql, &[ValueRef::Text(index), ValueRef::Integer(is_table.into())], |row| {
        Ok(IndexColumn {
            number: row.i64(0),
            collation: Collation::named(row.text(1)?),
            is_descending: row.i64(2) != 0,
        })
    })
}

/// 0 if the source has no such b-tree, which the comparison then reports.
fn root_of(source: Db, name: &str) -> Result<u32> {
    let sql = "SELECT rootpage FROM main.sqlite_schema WHERE name = ?1 AND type <> 'trigger'";
    let root = source.query_i64(sql, &[ValueRef::Text(name)])?;
    u32::try_from(root.unwrap_or(0)).map_err(|_| damaged())
}

/// Has no WHERE clause, so that the caller can stop after any row.
fn select_entries(
    source: Db,
    shape: &TableShape,
    index_sql: &str,
    columns: &[IndexColumn],
) -> Result<String> {
    let (terms, where_clause) = index_parts(index_sql);
    let condition = where_clause.get("WHERE".len()..).unwrap_or("1");
    // A term may fail for a row that the condition leaves out.
    let if_indexed = |term: &str| format!("CASE WHEN {condition} THEN {term} END");
    let mut results = vec![if_indexed("1")];
    for (place, column) in columns.iter().enumerate() {
        results.push(match column.number {
            ROWID => key_names(shape).remove(0),
            EXPRESSION => if_indexed(terms.get(place).ok_or_else(damaged)?),
            number => if_indexed(&quoted(&shape.columns[number as usize].name)),
        });
    }
    let table = quoted(&shape.name);
    let whole = whole_table_clause(source, shape)?;
    Ok(format!("SELECT {} FROM main.{table} {whole}", results.join(", ")))
}
