//! The open unit of a store, as merging sees it.

use std::sync::Arc;

use syncline_base::change::layout::Layout;
use syncline_base::change::{Object, ObjectKind, SchemaStep, Value};
use syncline_base::error::Result;
use syncline_protocol::merge::tables::{Tables, Values};

use super::text::count_phrase;
use super::{Catalogue, SqliteStore};

impl Tables for SqliteStore {
    fn layout(&mut self, table: &str) -> Result<Option<Arc<Layout>>> {
        SqliteStore::layout(self, table)
    }

    fn get(&mut self, table: &str, key: &[Value]) -> Result<Option<Values>> {
        self.get_row(table, key)
    }

    fn find(&mut self, table: &str, key: &[Value]) -> Result<Option<Values>> {
        self.find_row(table, key)
    }

    fn scan(&mut self, table: &str, after: Option<&[Value]>, limit: usize) -> Result<Vec<Values>> {
        self.scan_rows(table, after, limit)
    }

    fn put(
        &mut self,
        table: &str,
        before: Option<&[Value]>,
        after: Option<&[Value]>,
    ) -> Result<()> {
        self.put_row(table, before, after)
    }

    fn put_back(
        &mut self,
        table: &str,
        before: Option<&[Value]>,
        after: Option<&[Value]>,
    ) -> Result<()> {
        self.put_row_unchecked(table, before, after)
    }

    fn table_with_orphans(
        &mut self,
        concerned: &[&str],
        spares_missing: bool,
    ) -> Result<Option<String>> {
        SqliteStore::table_with_orphans(self, concerned, spares_missing)
    }

    fn rows_digest(&mut self, table: &str) -> Option<u128> {
        self.present_digest(table).map(|it| it.digest.0 ^ it.fingerprint.0)
    }

    fn column_names(&mut self, table: &Object) -> Result<Vec<String>> {
        let catalogue = Catalogue::of([table])?;
        let columns = catalogue.shapes().flat_map(|shape| &shape.columns);
        Ok(columns.map(|column| column.name.clone()).collect())
    }

    fn keeps_references(
        &mut self,
        table: &str,
        before: Option<&[Value]>,
        after: Option<&[Value]>,
    ) -> Result<bool> {
        SqliteStore::keeps_references(self, table, before, after)
    }

    fn defaults(&mut self, table: &str, has_revised_rules: bool) -> Result<Values> {
        SqliteStore::defaults(self, table, has_revised_rules)
    }

    fn objects(&self) -> Vec<Object> {
        SqliteStore::objects(self).cloned().collect()
    }

    fn namesake(&self, object: &Object) -> Option<Object> {
        SqliteStore::objects(self)
            .find(|it| it.kind == object.kind && it.name == object.name)
            .cloned()
    }

    fn table_names(&self) -> Vec<String> {
        let tables = SqliteStore::objects(self).filter(|it| it.kind == ObjectKind::Table);
        tables.map(|table| table.name.clone()).collect()
    }

    fn change_schema(&mut self, step: &SchemaStep) -> Result<()> {
        self.write_step(step)
    }

    fn appended_column(&mut self, was: &Object, is: &Object) -> Option<String> {
        appended_column(self, was, is, count_phrase)
    }

    fn appended_column_by_letters(&mut self, was: &Object, is: &Object) -> Option<String> {
        appended_column(self, was, is, |sql, words| {
            sql.to_ascii_uppercase().matches(&words.join(" ")).count()
        })
    }

    fn replace_setting(&mut self, name: &str, value: i64) -> Result<i64> {
        SqliteStore::replace_setting(self, name, value)
    }

    fn evaluate(&mut self, expression: &str, older: &Value, newer: &Value) -> Result<Value> {
        self.evaluator()?.evaluate(expression, older, newer)
    }
}

/// Tries the step and its inverse on a copy of the schema. `count` finds keywords in a text.
fn appended_column(
    store: &SqliteStore,
    was: &Object,
    is: &Object,
    count: fn(&str, &[&str]) -> usize,
) -> Option<String> {
    let altering = |from: &Object, to: &Object, dropped_column| SchemaStep::Alter {
        objects: vec![(from.clone(), to.clone())],
        dropped_column,
    };
    let adds = |words: &[&str]| count(&is.sql, words) > count(&was.sql, words);
    let mut catalogue = Catalogue::of(store.objects_for_trial(&was.name)).ok()?;
    let width = catalogue.shape(&was.name)?.columns.len();
    catalogue.carry_out(&altering(was, is, None)).ok()?;
    let shape = catalogue.shape(&is.name)?;
    let column =
        shape.columns.get(width).filter(|column| column.is_stored() && !adds(&["CHECK"]))?.clone();
    // The choice enters the digest that writers compare, so every release must make the same, even for a current batch.
    // Where this value is wrong, the table is rewritten.
    let fits_all_rows = match catalogue.default_in_0_3(shape, width).ok()? {
        Value::Null => !column.notnull && (!adds(&["DEFAULT"]) || adds(&["DEFAULT", "NULL"])),
        _ => !adds(&["REFERENCES"]) && !shape.strict,
    };
    catalogue.carry_out(&altering(is, was, Some(column.name.clone()))).ok()?;
    fits_all_rows.then_some(column.name)
}
