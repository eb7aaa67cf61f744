//! Both sides of a conflict: what an entry wrote, and the rows that are there now.

use std::sync::Arc;

use syncline_base::change::Value;
use syncline_base::change::layout::{Layout, ROWID};
use syncline_base::error::Result;
use syncline_protocol::merge::message::{Operation, TableHeader, WriterBatch};
use syncline_protocol::merge::{Rule, Rules};
use syncline_store::sqlite::{Clash, RowLookup};

use crate::database::Database;

/// One write of a held transaction.
pub struct HeldRow<'a> {
    /// Its place among the transaction's operations.
    pub(super) operation: usize,
    /// The table as the writer had it. `old` and `new` have these columns.
    pub header: &'a TableHeader,
    pub old: Option<&'a [Value]>,
    pub new: Option<&'a [Value]>,
    /// The table as it is, unless it is gone. `current` and `clashes` have these columns.
    pub layout: Option<Arc<Layout>>,
    pub current: Option<Vec<Value>>,
    /// Other rows that have the new key, or one of the new unique values.
    pub clashes: Vec<Clash>,
    pub(crate) has_triggers: bool,
}

impl HeldRow<'_> {
    /// The names of the key's columns; none if the table is gone.
    pub fn key(&self) -> Vec<&str> {
        let Some(layout) = &self.layout else { return Vec::new() };
        layout.key.iter().map(|column| layout.columns[*column].as_str()).collect()
    }

    fn look_up(&mut self, lookup: &RowLookup<'_>) -> Result<()> {
        let (Some(layout), Some(addressed)) = (&self.layout, self.old.or(self.new)) else {
            return Ok(());
        };
        self.current = lookup.with_key_of(layout, &self.header.align(layout, addressed, &[]))?;
        let Some(new) = self.new else { return Ok(()) };
        let new = self.header.align(layout, new, self.current.as_deref().unwrap_or_default());
        let mut clashes = lookup.clashes(layout, &new)?;
        if self.old.is_some() {
            let columns = self.key().into_iter().map(String::from).collect();
            clashes.extend(lookup.with_key_of(layout, &new)?.map(|row| Clash { columns, row }));
        }
        clashes.retain(|clash| Some(&clash.row) != self.current.as_ref());
        self.clashes = clashes;
        Ok(())
    }
}

/// The columns with their places. A hidden rowid counts only where it is the key.
pub(super) fn columns<'a>(row: &HeldRow<'a>) -> Vec<(usize, &'a str)> {
    let all = row.header.columns.iter().map(String::as_str).enumerate();
    all.filter(|(_, column)| *column != ROWID || row.key() == [ROWID]).collect()
}

/// The columns that an update changed, and those that stay together with them.
pub(super) fn assigned_columns<'a>(
    row: &HeldRow<'a>,
    old: &[Value],
    new: &[Value],
) -> Vec<(usize, &'a str)> {
    let key = row.key();
    let is_changed =
        |column: &String| row.header.place_of(column).is_some_and(|it| old[it] != new[it]);
    let changed_groups = row.header.together.iter().filter(|group| group.iter().any(is_changed));
    let taken_along: Vec<&str> = changed_groups
        .flatten()
        .map(String::as_str)
        .filter(|it| {
            !key.contains(it) && matches!(row.header.rule(it), Rule::LastWriter | Rule::Versions)
        })
        .collect();
    let mut columns = columns(row);
    columns.retain(|(place, column)| old[*place] != new[*place] || taken_along.contains(column));
    columns
}

impl Database {
    pub(super) fn each_row_of(
        &self,
        batch: &WriterBatch,
        each: impl FnMut(&HeldRow<'_>) -> Result<()>,
    ) -> Result<()> {
        self.with_reader(|reader| reader.with_lookup(|lookup| each_row(lookup, batch, each)))
    }
}

/// An entry does not store its groups of columns.
pub(super) fn add_groups(batch: &mut WriterBatch, rules: &Rules) {
    for table in &mut batch.tables {
        table.together = rules.groups(&table.name, &table.columns);
    }
}

pub(super) fn each_row(
    lookup: &mut RowLookup<'_>,
    batch: &WriterBatch,
    mut each: impl FnMut(&HeldRow<'_>) -> Result<()>,
) -> Result<()> {
    for (operation, change) in batch.operations().enumerate() {
        let Operation::Row { table, before, after } = change else { continue };
        let header = &batch.tables[*table];
        let mut row = HeldRow {
            operation,
            header,
            old: before.as_deref(),
            new: after.as_deref(),
            layout: lookup.layout(&header.name)?,
            current: None,
            clashes: Vec::new(),
            has_triggers: lookup.has_triggers(&header.name),
        };
        // A replay can leave an operation without any row.
        if row.old.or(row.new).is_some() {
            row.look_up(lookup)?;
            each(&row)?;
        }
    }
    Ok(())
}
