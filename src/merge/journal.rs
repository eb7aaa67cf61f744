//! Writes to the user's tables that can be undone. A table is emptied row by row before it is dropped or rewritten.

use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::{xxh3_64, xxh3_128, xxh3_128_with_seed};

use super::message::TableHeader;
use super::state::broken;
use super::tables::{Tables, Values, each_row, is_refusal, refusal};
use crate::change::{Encoder, Object, ObjectKind, SchemaStep, Value, ValueRef};
use crate::error::Result;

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
}

pub(super) fn undo(tables: &mut dyn Tables, entries: &[Undo]) -> Result<()> {
    let undone = entries.iter().rev().try_for_each(|entry| match entry {
        Undo::Row { table, before, after } => {
            tables.put(table, after.as_deref(), before.as_deref())
        }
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
    /// How many more bytes of rows it may hold.
    pub room: Option<usize>,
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
        self.room = self.room.map(|room| room.saturating_sub(self.buffer.0.len() + table.len()));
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
        if self.room == Some(0) {
            return Err(refusal(format_args!("{table} is too large to be dropped or rewritten at once under many writers"))
                .hint("delete its rows in several transactions first, or copy them to a new table in steps"));
        }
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

    /// Creating what is there, and dropping what is gone, does nothing.
    pub fn change_schema(&mut self, tables: &mut dyn Tables, step: &SchemaStep) -> Result<()> {
        self.check_references(tables)?;
        let objects = tables.objects();
        match step {
            SchemaStep::Create(object) if objects.contains(object) => Ok(()),
            SchemaStep::Create(object) => self.create(tables, object),
            SchemaStep::Drop(gone) => objects
                .iter()
                .filter(|it| (it.kind, &it.name) == (gone.kind, &gone.name))
                .try_for_each(|object| {
                    self.take_rows(tables, object)?;
                    self.check_references(tables)?;
                    self.drop_with_dependents(tables, object).map(drop)
                }),
            SchemaStep::Alter { objects: altered, .. } => {
                altered.iter().try_for_each(|(was, is)| match () {
                    () if was.kind != ObjectKind::Table || objects.contains(is) => Ok(()),
                    () if objects.contains(was) => self.alter(tables, was, is),
                    () => Err(refusal(format_args!(
                        "the table {} was altered or dropped meanwhile",
                        was.name
                    ))),
                })
            }
        }
    }

    fn step(
        &mut self,
        tables: &mut dyn Tables,
        step: SchemaStep,
        inverse: SchemaStep,
        [went, came]: [&str; 2],
    ) -> Result<()> {
        tables.change_schema(&step)?;
        self.digest = self
            .digest
            .wrapping_add(xxh3_128(came.as_bytes()))
            .wrapping_sub(xxh3_128(went.as_bytes()));
        self.entries.push(Undo::Schema(inverse.into()));
        self.checked = self.entries.len();
        Ok(())
    }

    fn create(&mut self, tables: &mut dyn Tables, object: &Object) -> Result<()> {
        self.step(
            tables,
            SchemaStep::Create(object.clone()),
            SchemaStep::Drop(object.clone()),
            ["", &object.sql],
        )
    }

    /// Returns the indexes and triggers that went with it.
    fn drop_with_dependents(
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
            self.step(
                tables,
                SchemaStep::Drop(gone.clone()),
                SchemaStep::Create(gone.clone()),
                [&gone.sql, ""],
            )?;
        }
        Ok(dependents)
    }

    /// Deletes all rows of a table, and returns them with the names of their columns.
    fn take_rows(
        &mut self,
        tables: &mut dyn Tables,
        object: &Object,
    ) -> Result<(Vec<String>, Vec<Values>)> {
        let (layout, mut rows) =
            (tables.layout(&object.name)?.filter(|_| object.kind == ObjectKind::Table), Vec::new());
        let Some(layout) = layout else { return Ok(Default::default()) };
        each_row(tables, &layout, |tables, row| {
            self.put(tables, &layout.name, Some(&row), None).map(|()| rows.push(row))
        })?;
        Ok((layout.columns.clone(), rows))
    }

    /// Unless it only appends a column, the table is made anew, so that the database judges every row.
    fn alter(&mut self, tables: &mut dyn Tables, was: &Object, is: &Object) -> Result<()> {
        let altering = |from: &Object, to: &Object, dropped_column| SchemaStep::Alter {
            objects: vec![(from.clone(), to.clone())],
            dropped_column,
        };
        if let Some(column) = tables.appended_column(was, is) {
            return self.step(
                tables,
                altering(was, is, None),
                altering(is, was, Some(column)),
                [&was.sql, &is.sql],
            );
        }
        let (columns, rows) = self.take_rows(tables, was)?;
        let dependents = self.drop_with_dependents(tables, was)?;
        [is].into_iter().chain(&dependents).try_for_each(|object| self.create(tables, object))?;
        let layout =
            tables.layout(&is.name)?.ok_or_else(|| refusal("the altered table has no key"))?;
        let (old, defaults) = (
            TableHeader { name: was.name.clone(), columns, rules: Vec::new() },
            tables.defaults(&is.name)?,
        );
        rows.iter().try_for_each(|row| {
            self.put(tables, &is.name, None, Some(&old.align(&layout, row, &defaults)))
        })?;
        self.check_references(tables)
    }
}
