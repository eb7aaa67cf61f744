//! What merging needs of a database.

use std::sync::Arc;

use syncline_base::change::layout::Layout;
use syncline_base::change::{Object, ObjectKind, SchemaStep, Value};
use syncline_base::codes;
use syncline_base::error::{Error, Kind, Result};

/// A row's stored values.
pub type Values = Vec<Value>;

/// An open transaction. A call that [is refused](is_refusal) must have had no effect, and must be refused by every
/// copy with equal rows.
pub trait Tables {
    fn layout(&mut self, table: &str) -> Result<Option<Arc<Layout>>>;

    fn get(&mut self, table: &str, key: &[Value]) -> Result<Option<Values>>;

    /// The row whose key is equal to this one under the key's collations. [`get`](Self::get) compares bytes.
    fn find(&mut self, table: &str, key: &[Value]) -> Result<Option<Values>>;

    /// The next rows after a key, in key order.
    fn scan(&mut self, table: &str, after: Option<&[Value]>, limit: usize) -> Result<Vec<Values>>;

    /// Replaces the row with the key of `before`. Checks all constraints but foreign keys, and fires no trigger.
    fn put(&mut self, table: &str, before: Option<&[Value]>, after: Option<&[Value]>)
    -> Result<()>;

    /// The same for a row that the table had before. A CHECK that depends on the time must not refuse it now.
    fn put_back(
        &mut self,
        table: &str,
        before: Option<&[Value]>,
        after: Option<&[Value]>,
    ) -> Result<()>;

    /// A table with a row that refers to nothing, by a foreign key that has one of `concerned` as child or as parent.
    /// With `spares_missing`, keys whose parent table is missing do not count.
    fn table_with_orphans(
        &mut self,
        concerned: &[&str],
        spares_missing: bool,
    ) -> Result<Option<String>>;

    /// The digest of a table's columns and rows.
    fn rows_digest(&mut self, table: &str) -> Option<u128>;

    /// The columns that a table's text declares, generated ones too.
    fn column_names(&mut self, table: &Object) -> Result<Vec<String>>;

    /// Whether the foreign keys hold now that an earlier [`put`](Self::put) could have broken.
    fn keeps_references(
        &mut self,
        table: &str,
        before: Option<&[Value]>,
        after: Option<&[Value]>,
    ) -> Result<bool>;

    /// For each column, the value of a row that was written before the column existed. For an old batch without the
    /// revised rules, these are the values that release 0.3.0 computes, a few of which are wrong.
    fn defaults(&mut self, table: &str, has_revised_rules: bool) -> Result<Values>;

    fn objects(&self) -> Vec<Object>;

    /// The object with the same kind and name. A large schema should not be copied for this, or for the next.
    fn namesake(&self, object: &Object) -> Option<Object> {
        self.objects().into_iter().find(|it| it.kind == object.kind && it.name == object.name)
    }

    fn table_names(&self) -> Vec<String> {
        let tables = self.objects().into_iter().filter(|it| it.kind == ObjectKind::Table);
        tables.map(|table| table.name).collect()
    }

    fn change_schema(&mut self, step: &SchemaStep) -> Result<()>;

    /// The column that an alteration appends, if that is all it does, no row can violate it, and it can be dropped again.
    fn appended_column(&mut self, was: &Object, is: &Object) -> Option<String>;

    /// The same for a batch under the rules of 0.2.0, which also finds keywords inside names.
    fn appended_column_by_letters(&mut self, was: &Object, is: &Object) -> Option<String>;

    /// Sets `user_version` or `application_id`, and returns the former value.
    fn replace_setting(&mut self, name: &str, value: i64) -> Result<i64>;

    fn evaluate(&mut self, expression: &str, older: &Value, newer: &Value) -> Result<Value>;
}

/// Whether an error is a verdict on a transaction, and not a failure of this node.
pub(super) fn is_refusal(error: &Error) -> bool {
    matches!(error.kind(), Kind::Invalid | Kind::Diverged | Kind::Forbidden)
        && error.code() != codes::COMMIT_TOO_LARGE
}

pub(crate) fn refusal(why: impl std::fmt::Display) -> Error {
    Error::invalid(codes::MERGE_REFUSED, why.to_string())
        .hint("nothing was changed; resolve the conflict that the message names, and try again")
}

/// Visits all rows of a table. `each` may delete the row that it is given.
pub(super) fn each_row(
    tables: &mut dyn Tables,
    layout: &Layout,
    mut each: impl FnMut(&mut dyn Tables, Values) -> Result<()>,
) -> Result<()> {
    let mut after = None;
    loop {
        let rows = tables.scan(&layout.name, after.as_deref(), 256)?;
        let Some(last) = rows.last() else { return Ok(()) };
        after = Some(layout.key_of(last));
        rows.into_iter().try_for_each(|row| each(tables, row))?;
    }
}
