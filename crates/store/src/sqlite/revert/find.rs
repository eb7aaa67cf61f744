//! Finds the entries that turn one copy's tables into another's.
//!
//! Their order is one that no constraint refuses: objects are dropped, rows are deleted and updated, rows are inserted,
//! and then indexes, views and triggers are created. A table whose definition differs is dropped and created again.

use std::collections::BTreeMap;

use syncline_base::change::{BodyWriter, Object, ObjectKind, SchemaStep, TableShape, ValueRef};
use syncline_base::error::Result;

use super::selection::{RevertPlan, TableSelection};
use super::unique::UniqueIndexes;
use crate::sqlite::apply::difference::split;
use crate::sqlite::apply::lookup::{KeyLookup, values};
use crate::sqlite::capture::spool::PART;
use crate::sqlite::raw::Db;
use crate::sqlite::schema::sequences::Sequences;
use crate::sqlite::schema::{SETTINGS, has_rows, settings};
use crate::sqlite::{SqliteStore, recount};

/// What a difference has in it.
pub struct Difference {
    pub plan: RevertPlan,
    pub steps: Vec<SchemaStep>,
    /// Inserted, updated and deleted rows, by table.
    pub rows: BTreeMap<String, [u64; 3]>,
}

impl SqliteStore {
    /// Passes the difference to `each` in parts. It passes nothing if the selected tables are equal.
    pub fn difference_to(
        &mut self,
        then: &mut SqliteStore,
        selection: TableSelection,
        each: &mut dyn FnMut(&[u8]) -> Result<()>,
    ) -> Result<Difference> {
        let before = self.selection_digest(&selection);
        let after = then.selection_digest(&selection);
        let selected = |store: &SqliteStore| -> Vec<Object> {
            store.objects().filter(|object| selection.has(&object.table)).cloned().collect()
        };
        let present = selected(self);
        let wanted = selected(then);
        // An index or a trigger goes with the table or view that it is on.
        let stays = |object: &Object| {
            let is_owner = |it: &&Object| {
                matches!(it.kind, ObjectKind::Table | ObjectKind::View)
                    && it.name.eq_ignore_ascii_case(&object.table)
            };
            let mut needed = present.iter().filter(is_owner).chain([object]);
            needed.all(|it| present.contains(it) && wanted.contains(it))
        };
        let mut output = Output::new(each);

        let mut dropped: Vec<&Object> = present.iter().filter(|object| !stays(object)).collect();
        dropped.sort_by_key(|object| std::cmp::Reverse(creation_order(object)));
        for object in dropped {
            output.step(SchemaStep::Drop(object.clone()))?;
        }

        let mut wanted_in_order: Vec<&Object> = wanted.iter().collect();
        wanted_in_order.sort_by_key(|object| creation_order(object));
        for object in wanted_in_order {
            let shape = then.schema.shapes.get(&object.name).filter(|_| has_rows(object));
            if !stays(object) {
                output.step(SchemaStep::Create(object.clone()))?;
                shape.map_or(Ok(()), |shape| all_rows(then.db, shape, &mut output))?;
            } else if let Some(shape) = shape
                && self.ledger.get(&shape.name) != then.ledger.get(&shape.name)
            {
                differing_rows(self.db, then.db, shape, &mut output)?;
            }
        }

        let counters = Sequences::read(self.db)?;
        for (table, count) in Sequences::read(then.db)?.entries {
            if selection.has(&table) && counters.get(&table) < Some(count) {
                output.body.sequence(&table, counters.get(&table), Some(count));
            }
        }
        if selection.is_whole() {
            let values = settings(self.db)?.into_iter().zip(settings(then.db)?);
            for (name, (old, new)) in SETTINGS.into_iter().zip(values) {
                if old != new {
                    output.body.setting(name, old, new);
                }
            }
        }
        output.flush()?;
        let Output { steps, rows, .. } = output;
        Ok(Difference { plan: RevertPlan { selection, before, after }, steps, rows })
    }
}

/// A virtual table needs its shadow tables, and a trigger its table or view.
fn creation_order(object: &Object) -> (ObjectKind, bool) {
    (object.kind, !has_rows(object))
}

fn all_rows(db: Db, shape: &TableShape, output: &mut Output<'_>) -> Result<()> {
    let mut rows = db.prepare(&recount::select_rows(shape))?;
    while rows.step()? {
        output.row(shape, None, Some(&values(&rows)?))?;
    }
    Ok(())
}

/// A row that cannot be updated is deleted in the first pass, and inserted in the second.
fn differing_rows(now: Db, then: Db, shape: &TableShape, output: &mut Output<'_>) -> Result<()> {
    let mut unique = UniqueIndexes::of(now, shape)?;

    let mut wanted = KeyLookup::new(then, shape)?;
    let mut rows = now.prepare(&recount::select_rows(shape))?;
    while rows.step()? {
        let old = values(&rows)?;
        wanted.find(&old, |new| match new {
            Some(new) if *new == *old => Ok(()),
            Some(new) if unique.allow_update(&old, new)? => {
                output.row(shape, Some(&old), Some(new))
            }
            _ => output.row(shape, Some(&old), None),
        })?;
    }

    let mut present = KeyLookup::new(now, shape)?;
    let mut rows = then.prepare(&recount::select_rows(shape))?;
    while rows.step()? {
        let new = values(&rows)?;
        present.find(&new, |old| match old {
            Some(old) if unique.allow_update(old, &new)? => Ok(()),
            _ => output.row(shape, None, Some(&new)),
        })?;
    }
    Ok(())
}

/// Cuts the entries into parts, and counts them.
struct Output<'a> {
    body: BodyWriter,
    each: &'a mut dyn FnMut(&[u8]) -> Result<()>,
    /// The tables that were declared since the last schema step. A table's rows come together.
    declared: Vec<String>,
    steps: Vec<SchemaStep>,
    rows: BTreeMap<String, [u64; 3]>,
}

impl<'a> Output<'a> {
    fn new(each: &'a mut dyn FnMut(&[u8]) -> Result<()>) -> Output<'a> {
        Output {
            body: BodyWriter::default(),
            each,
            declared: Vec::new(),
            steps: Vec::new(),
            rows: BTreeMap::new(),
        }
    }

    fn step(&mut self, step: SchemaStep) -> Result<()> {
        self.body.schema(&step);
        self.declared.clear();
        self.steps.push(step);
        self.entry_ended()
    }

    fn row(
        &mut self,
        shape: &TableShape,
        before: Option<&[ValueRef<'_>]>,
        after: Option<&[ValueRef<'_>]>,
    ) -> Result<()> {
        if self.declared.last() != Some(&shape.name) {
            self.body.table(&shape.name, shape.keyed_by_rowid());
            self.declared.push(shape.name.clone());
            self.rows.entry(shape.name.clone()).or_default();
        }
        let table = self.declared.len() - 1;
        let [inserted, updated, deleted] = self.rows.get_mut(&shape.name).expect("it is declared");
        match (before.map(|row| split(shape, row)), after.map(|row| split(shape, row))) {
            (None, Some((rowid, after))) => {
                self.body.insert(table, rowid, after);
                *inserted += 1;
            }
            (Some((was, before)), Some((is, after))) => {
                self.body.update(table, was.zip(is), before, after);
                *updated += 1;
            }
            (Some((rowid, before)), None) => {
                self.body.delete(table, rowid, before);
                *deleted += 1;
            }
            (None, None) => unreachable!("a change has an image"),
        }
        self.entry_ended()
    }

    fn entry_ended(&mut self) -> Result<()> {
        if self.body.0.0.len() < PART { Ok(()) } else { self.flush() }
    }

    fn flush(&mut self) -> Result<()> {
        let part = std::mem::take(&mut self.body.0.0);
        if part.is_empty() { Ok(()) } else { (self.each)(&part) }
    }
}
