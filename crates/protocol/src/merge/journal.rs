//! Writes to the user's tables that can be undone.

use serde::{Deserialize, Serialize};
use syncline_base::change::{Encoder, Object, ObjectKind, SchemaStep, Value, ValueRef};
use syncline_base::error::Result;
use xxhash_rust::xxh3::{xxh3_64, xxh3_128, xxh3_128_with_seed};

use super::parking::ParkedRows;
use super::state::broken;
use super::tables::{Tables, Values, is_refusal, refusal};

#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Undo {
    /// What was done.
    Row {
        table: String,
        before: Option<Values>,
        after: Option<Values>,
    },
    /// What undoes it.
    Schema(Box<SchemaStep>),
    Setting(String, i64),
    /// The rows of a table that the next entries drop.
    Parked(Box<ParkedRows>),
}

pub(super) fn undo(tables: &mut dyn Tables, entries: &[Undo]) -> Result<()> {
    let undone = entries.iter().rev().try_for_each(|entry| match entry {
        Undo::Row { table, before, after } => {
            tables.put_back(table, after.as_deref(), before.as_deref())
        }
        Undo::Parked(rows) => rows.restore(tables),
        Undo::Schema(step) => tables.change_schema(step),
        Undo::Setting(name, value) => tables.replace_setting(name, *value).map(drop),
    });
    undone.map_err(|error| if is_refusal(&error) { broken(error.message()) } else { error })
}

/// The writes of one transaction.
#[derive(Default)]
pub(super) struct Journal {
    pub entries: Vec<Undo>,
    /// The hashes of what came, less those of what went.
    pub digest: u128,
    /// The entries whose foreign keys were checked.
    checked: usize,
    buffer: Encoder,
}

impl Journal {
    pub fn clear(&mut self) {
        self.entries.clear();
        (self.digest, self.checked) = (0, 0);
    }

    /// A captured row may have 7.0 where the table stores 7.
    fn hash(&mut self, table: &str, row: Option<&[Value]>) -> u128 {
        let Some(row) = row else { return 0 };
        self.buffer.0.clear();
        for value in row {
            self.buffer.value(match value {
                Value::Real(real) if *real == (*real as i64) as f64 => {
                    ValueRef::Integer(*real as i64)
                }
                other => other.as_ref(),
            });
        }
        xxh3_128_with_seed(&self.buffer.0, xxh3_64(table.as_bytes()))
    }

    /// Counts a write that is in the table already.
    pub fn count(&mut self, table: &str, before: Option<&[Value]>, after: Option<&[Value]>) {
        self.digest = self
            .digest
            .wrapping_add(self.hash(table, after))
            .wrapping_sub(self.hash(table, before));
    }

    pub fn put(
        &mut self,
        tables: &mut dyn Tables,
        table: &str,
        before: Option<&[Value]>,
        after: Option<&[Value]>,
    ) -> Result<()> {
        tables.put(table, before, after)?;
        self.count(table, before, after);
        self.entries.push(Undo::Row {
            table: table.into(),
            before: before.map(Vec::from),
            after: after.map(Vec::from),
        });
        Ok(())
    }

    pub fn check_references(&mut self, tables: &mut dyn Tables) -> Result<()> {
        let unchecked = std::mem::replace(&mut self.checked, self.entries.len());
        for entry in &self.entries[unchecked..] {
            if let Undo::Row { table, before, after } = entry
                && !tables.keeps_references(table, before.as_deref(), after.as_deref())?
            {
                return Err(refusal(format_args!("FOREIGN KEY constraint failed: {table}")));
            }
        }
        Ok(())
    }

    pub fn set(&mut self, tables: &mut dyn Tables, name: &str, value: i64) -> Result<()> {
        self.entries.push(Undo::Setting(name.into(), tables.replace_setting(name, value)?));
        Ok(())
    }

    fn step(
        &mut self,
        tables: &mut dyn Tables,
        step: SchemaStep,
        inverse: SchemaStep,
    ) -> Result<()> {
        tables.change_schema(&step)?;
        let texts = match &step {
            SchemaStep::Create(object) => vec![("", &object.sql[..])],
            SchemaStep::Drop(object) => vec![(&object.sql[..], "")],
            SchemaStep::Alter { objects, .. } => {
                objects.iter().map(|(was, is)| (&was.sql[..], &is.sql[..])).collect()
            }
        };
        for (went, came) in texts {
            self.digest = self.digest.wrapping_add(xxh3_128(came.as_bytes()));
            self.digest = self.digest.wrapping_sub(xxh3_128(went.as_bytes()));
        }
        self.entries.push(Undo::Schema(inverse.into()));
        self.checked = self.entries.len();
        Ok(())
    }

    pub fn create(&mut self, tables: &mut dyn Tables, object: &Object) -> Result<()> {
        self.step(tables, SchemaStep::Create(object.clone()), SchemaStep::Drop(object.clone()))
    }

    pub fn append_column(
        &mut self,
        tables: &mut dyn Tables,
        was: &Object,
        is: &Object,
        column: String,
    ) -> Result<()> {
        let step =
            SchemaStep::Alter { objects: vec![(was.clone(), is.clone())], dropped_column: None };
        let objects = vec![(is.clone(), was.clone())];
        self.step(tables, step, SchemaStep::Alter { objects, dropped_column: Some(column) })
    }

    /// Replaces the texts of objects, and leaves their rows alone.
    pub fn rename(
        &mut self,
        tables: &mut dyn Tables,
        objects: Vec<(Object, Object)>,
    ) -> Result<()> {
        let swapped = objects.iter().map(|(was, is)| (is.clone(), was.clone())).collect();
        let inverse = SchemaStep::Alter { objects: swapped, dropped_column: None };
        self.step(tables, SchemaStep::Alter { objects, dropped_column: None }, inverse)
    }

    /// Returns the indexes and triggers that went with it.
    pub fn drop_with_dependents(
        &mut self,
        tables: &mut dyn Tables,
        object: &Object,
    ) -> Result<Vec<Object>> {
        let is_dependent = |it: &Object| matches!(it.kind, ObjectKind::Index | ObjectKind::Trigger);
        let mut dependents = tables.objects();
        dependents.retain(|it| {
            is_dependent(it) && !is_dependent(object) && it.table.eq_ignore_ascii_case(&object.name)
        });
        for gone in dependents.iter().rev().chain([object]) {
            self.step(tables, SchemaStep::Drop(gone.clone()), SchemaStep::Create(gone.clone()))?;
        }
        Ok(dependents)
    }
}
