//! The rules of release 0.2.0, for batches that carry no [`Sight`](super::message::Sight).
//!
//! This program makes no such batch, but finds them in outboxes and streams: releases up to 0.5.0 make them until they
//! have read from the stream that all writers know the current rules. Another writer may have merged the same batch
//! with one of those releases, and both must reach the same rows. So nothing here may change, although these rules let
//! clocks decide which row a write reaches, and apply a transaction in part.

use std::borrow::Cow;

use syncline_base::change::{Object, ObjectKind, SchemaStep, Value};
use syncline_base::error::Result;

use super::journal::Journal;
use super::message::{Operation, TableHeader};
use super::stamps::{RowStamps, row_key};
use super::tables::{Tables, Values, each_row, refusal};
use super::transaction::{OpenTransaction, RowAddress, RowUpdate};

/// What is held although the rest of its transaction applies.
pub(super) struct LostPart {
    pub reason: &'static str,
    pub operation: Operation,
}

pub(super) fn write_row(
    open: &mut OpenTransaction<'_>,
    table: usize,
    before: Option<&[Value]>,
    after: Option<&[Value]>,
) -> Result<Option<LostPart>> {
    let header = &open.batch.tables[table];
    let layout = &*open.layout_of(header)?;
    let Some(image) = before.or(after) else { return Ok(None) };
    let key = layout.key_of(&header.align(layout, image, &[]));
    let row = RowAddress { header, layout, stamps_key: row_key(&layout.name, &key), key };

    let current = match open.place.is_in_place {
        true => before.map(Cow::from),
        false => open.tables.get(&layout.name, &row.key)?.map(Cow::from),
    };
    let defaults = open.defaults(header, layout)?;
    let others = current.as_deref().unwrap_or(&defaults);
    let old = before.map(|image| header.align(layout, image, others));
    let new = after.map(|image| header.align(layout, image, others));
    let wins = open.is_behind_stamps();
    if wins && current != old {
        return Err(refusal(format_args!(
            "the transaction is too old to merge, and a row of {} has changed since",
            layout.name
        )));
    }

    let stamps = match current {
        Some(_) => open.stamps.get(open.tables, &row.stamps_key)?,
        None => RowStamps::default(),
    };
    let is_younger = stamps.inserted > open.stamp && !wins;
    let met = current.as_deref().filter(|_| old.is_none() || !is_younger);
    match (old.as_deref(), new.as_deref(), met) {
        (None, Some(new), Some(current)) if row.is_counter() => {
            open.update(&row, RowUpdate { old: None, new, current, wins }, stamps)?;
            open.mark_joined(layout, current)?;
        }
        (None, Some(new), _) => open.insert(layout, None, new)?,
        (old @ Some(_), Some(new), Some(current)) => {
            open.update(&row, RowUpdate { old, new, current, wins }, stamps)?;
        }
        (Some(old), None, Some(current)) => {
            open.delete(&row, current)?;
            if old != current {
                return Ok(Some(unseen_changes(&row, table, current)));
            }
        }
        (Some(_), Some(_), None) => {
            let before = before.map(Vec::from);
            let operation = Operation::Row { table, before, after: after.map(Vec::from) };
            let reason = "the row that it updates was deleted meanwhile";
            return Ok(Some(LostPart { reason, operation }));
        }
        (_, None, _) => {}
    }
    Ok(None)
}

/// The deleted row, as an insert.
fn unseen_changes(row: &RowAddress<'_>, table: usize, deleted: &[Value]) -> LostPart {
    let value = |name| {
        let place = row.layout.columns.iter().position(|it| it == name);
        place.map_or(Value::Null, |place| deleted[place].clone())
    };
    let after = Some(row.header.columns.iter().map(value).collect());
    LostPart {
        reason: "it deleted a row with changes that its writer had not seen",
        operation: Operation::Row { table, before: None, after },
    }
}

/// Creating what is there, and dropping what is gone, does nothing.
pub(super) fn change_schema(
    journal: &mut Journal,
    tables: &mut dyn Tables,
    step: &SchemaStep,
) -> Result<()> {
    journal.check_references(tables)?;
    let present = tables.objects();
    match step {
        SchemaStep::Create(object) if present.contains(object) => {}
        SchemaStep::Create(object) => journal.create(tables, object)?,
        SchemaStep::Drop(gone) => {
            for object in present.iter().filter(|it| it.kind == gone.kind && it.name == gone.name) {
                take_rows(journal, tables, object)?;
                journal.check_references(tables)?;
                journal.drop_with_dependents(tables, object)?;
            }
        }
        SchemaStep::Alter { objects, .. } => {
            for (was, is) in objects {
                if was.kind != ObjectKind::Table || present.contains(is) {
                    continue;
                }
                if !present.contains(was) {
                    return Err(refusal(format_args!(
                        "the table {} was altered or dropped meanwhile",
                        was.name
                    )));
                }
                alter(journal, tables, was, is)?;
            }
        }
    }
    Ok(())
}

/// Deletes all rows of a table, and returns them.
fn take_rows(
    journal: &mut Journal,
    tables: &mut dyn Tables,
    object: &Object,
) -> Result<(TableHeader, Vec<Values>)> {
    let layout = tables.layout(&object.name)?.filter(|_| object.kind == ObjectKind::Table);
    let Some(layout) = layout else { return Ok(Default::default()) };
    let mut rows = Vec::new();
    each_row(tables, &layout, |tables, row| {
        journal.put(tables, &layout.name, Some(&row), None).map(|()| rows.push(row))
    })?;
    Ok((TableHeader::of(&layout), rows))
}

/// Unless it only appends a column, the table is made anew, so that the database judges every row.
fn alter(journal: &mut Journal, tables: &mut dyn Tables, was: &Object, is: &Object) -> Result<()> {
    if let Some(column) = tables.appended_column_by_letters(was, is) {
        return journal.append_column(tables, was, is, column);
    }
    let (old, rows) = take_rows(journal, tables, was)?;
    let dependents = journal.drop_with_dependents(tables, was)?;
    for object in [is].into_iter().chain(&dependents) {
        journal.create(tables, object)?;
    }
    let layout = tables.layout(&is.name)?.ok_or_else(|| refusal("the altered table has no key"))?;
    let defaults = tables.defaults(&is.name, false)?;
    for row in &rows {
        journal.put(tables, &is.name, None, Some(&old.align(&layout, row, &defaults)))?;
    }
    journal.check_references(tables)
}
