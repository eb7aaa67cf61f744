//! What transactions touch. Two with footprints that do not overlap give the same result in either order.
//!
//! A footprint may be too large, which costs a needless undo, but never too small.

use std::collections::HashSet;

use syncline_base::change::Value;
use syncline_base::change::layout::Layout;
use syncline_base::error::Result;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use super::journal::Undo;
use super::message::{Operation, TableHeader, WriterBatch};
use super::rules::Rule;
use super::tables::Tables;

/// Hashes of tables, rows and unique values.
#[derive(Default)]
pub(super) struct Footprint {
    reads: HashSet<u64>,
    writes: HashSet<u64>,
    /// It changes the schema, under which other footprints were taken.
    pub is_everything: bool,
}

fn table_hash(name: &str) -> u64 {
    xxh3_64(name.to_ascii_lowercase().as_bytes())
}

/// Equal for values that are equal under some collation or affinity.
fn value_hash(seed: u64, value: &Value) -> u64 {
    let number = |real: f64| xxh3_64_with_seed(&(real + 0.0).to_le_bytes(), seed);
    match value {
        Value::Null => seed,
        Value::Integer(whole) => number(*whole as f64),
        Value::Real(real) => number(*real),
        Value::Text(text) => {
            // NOCASE stops comparing at a NUL.
            let text = text.split('\0').next().unwrap_or_default();
            match text.trim().parse() {
                Ok(real) => number(real),
                Err(_) => xxh3_64_with_seed(text.trim_end().to_ascii_lowercase().as_bytes(), seed),
            }
        }
        Value::Blob(bytes) => xxh3_64_with_seed(bytes, seed),
    }
}

/// Whether a rule can give a constrained column a value that no transaction names, or one that it did not change.
fn computes_keys(header: &TableHeader, layout: &Layout) -> bool {
    let is_grouped =
        |column: &usize| header.together.iter().any(|it| it.contains(&layout.columns[*column]));
    if layout.unique.iter().flatten().any(is_grouped) {
        return true;
    }
    let mut constrained =
        layout.unique.iter().flatten().chain(layout.parents.iter().flat_map(|(_, column)| column));
    constrained.any(|column| {
        matches!(header.rule(&layout.columns[*column]), Rule::Sum | Rule::Expression(_))
    })
}

impl Footprint {
    pub fn is_empty(&self) -> bool {
        self.writes.is_empty() && !self.is_everything
    }

    pub fn overlaps(&self, other: &Footprint) -> bool {
        !(self.writes.is_disjoint(&other.writes)
            && self.writes.is_disjoint(&other.reads)
            && self.reads.is_disjoint(&other.writes))
    }

    pub fn extend(&mut self, other: &Footprint) {
        self.reads.extend(&other.reads);
        self.writes.extend(&other.writes);
    }

    pub fn add_batch(&mut self, tables: &mut dyn Tables, batch: &WriterBatch) -> Result<()> {
        let mut layouts = Vec::new();
        for header in &batch.tables {
            let layout = tables
                .layout(&header.name)?
                .filter(|it| it.columns == header.columns && !computes_keys(header, it));
            layouts.push(layout.map(|layout| (table_hash(&layout.name), layout)));
        }
        for operation in batch.operations() {
            match operation {
                Operation::Row { table, before, after } => match &layouts[*table] {
                    Some((hash, layout)) => {
                        self.add_row(*hash, layout, [before.as_deref(), after.as_deref()])
                    }
                    None => self.is_everything = true,
                },
                Operation::Discard(id) | Operation::Decide(id) => self.writes.extend([*id as u64]),
                Operation::Schema(_) | Operation::Setting { .. } => self.is_everything = true,
            }
        }
        Ok(())
    }

    /// A repeated transaction may have met other values than its client did.
    pub fn add_effects(&mut self, tables: &mut dyn Tables, entries: &[Undo]) -> Result<()> {
        for entry in entries {
            if let Undo::Row { table, before, after } = entry
                && let Some(layout) = tables.layout(table)?
            {
                self.add_row(table_hash(table), &layout, [before.as_deref(), after.as_deref()]);
            }
        }
        Ok(())
    }

    fn add_row(&mut self, table: u64, layout: &Layout, images: [Option<&[Value]>; 2]) {
        if images.iter().flatten().any(|row| row.len() != layout.columns.len()) {
            self.is_everything = true;
            return;
        }
        if layout.has_computed_unique { &mut self.writes } else { &mut self.reads }.insert(table);
        let changes = |column: &usize| !matches!(images, [Some(before), Some(after)] if before[*column] == after[*column]);
        for row in images.into_iter().flatten() {
            self.writes.insert(
                layout.key.iter().fold(table, |seed, column| value_hash(seed, &row[*column])),
            );
            // Each column alone: merging can put together a pair of values that neither writer wrote.
            let unique =
                layout.unique.iter().filter(|columns| columns.iter().any(changes)).flatten();
            self.writes.extend(
                unique
                    .filter(|it| row[**it] != Value::Null)
                    .map(|it| value_hash(!table ^ *it as u64, &row[*it])),
            );
            for (parent, column) in &layout.parents {
                match column {
                    Some(column) => {
                        self.reads.insert(value_hash(table_hash(parent), &row[*column]))
                    }
                    None => self.writes.insert(table_hash(parent)),
                };
            }
        }
    }
}
