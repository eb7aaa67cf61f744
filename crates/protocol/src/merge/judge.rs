//! Decides whether a write to a row applies, or holds its whole transaction. The rules are listed in [`super`].

use std::borrow::Cow;
use std::collections::HashSet;

use syncline_base::change::Value;
use syncline_base::change::identity::is_same_value;
use syncline_base::change::layout::Layout;
use syncline_base::error::Result;

use super::marks::{Mark, MarkKind, Viewpoint};
use super::message::{Operation, TableHeader};
use super::rules::Rule;
use super::stamps::{RowStamps, identity_key};
use super::tables::{Tables, refusal};
use super::transaction::{OpenTransaction, RowAddress, RowUpdate};

/// Begins a stored reason, which a replay looks for.
pub(super) const PASSES_KEY: &str = "it passes a key to another row";

/// Holds the transaction if `is_broken`.
pub(super) fn hold_if(is_broken: bool, why: std::fmt::Arguments<'_>) -> Result<()> {
    if is_broken { Err(refusal(why)) } else { Ok(()) }
}

/// One operation, as its writer made it.
#[derive(Clone, Copy)]
pub(super) struct RowWrite<'a> {
    /// Its place among the transaction's operations.
    pub index: usize,
    pub header: &'a TableHeader,
    pub before: Option<&'a [Value]>,
    pub after: Option<&'a [Value]>,
}

pub(super) struct Judge<'a> {
    pub view: Viewpoint<'a>,
    /// Facts about the whole transaction, computed when first needed.
    changes_a_sum: Option<bool>,
    only_deletes: Option<bool>,
}

impl<'a> Judge<'a> {
    pub fn new(view: Viewpoint<'a>) -> Judge<'a> {
        Judge { view, changes_a_sum: None, only_deletes: None }
    }

    pub fn write_row(&mut self, open: &mut OpenTransaction<'_>, write: RowWrite<'_>) -> Result<()> {
        let RowWrite { header, before, after, .. } = write;
        let layout = &*open.layout_of(header)?;
        let Some(image) = before.or(after) else { return Ok(()) };
        let defaults = open.defaults(header, layout)?;
        let image = header.align(layout, image, &defaults);
        let stamps_key = identity_key(&layout.identities[0], &image)
            .ok_or_else(|| refusal(format_args!("a key of {} is NULL", layout.name)))?;

        let current = if open.place.is_in_place {
            before.map(|_| image.clone())
        } else {
            self.check_table(open, &header.name)?;
            self.check_columns(open, layout, write)?;
            open.tables.find(&layout.name, &layout.key_of(&image))?.map(Cow::from)
        };
        if before.is_none() && current.is_none() {
            return open.insert(layout, None, &image);
        }

        let key = layout.key_of(current.as_deref().unwrap_or(&image));
        let row = RowAddress { header, layout, key, stamps_key };
        let stamps = open.stamps.get(open.tables, &row.stamps_key)?;
        let Some(current) = current else { return self.miss(open, &row, &stamps.marks) };
        let seen = addressed_as(layout, image, &current);
        if before.is_none() {
            return self.join(open, &row, write.index, [&seen, &current], stamps);
        }
        let wins = self.check_change(open, &row, write, &stamps.marks, is_same(&seen, &current))?;
        let (Some(before), Some(after)) = (before, after) else {
            return open.delete(&row, &current);
        };

        // What the writer left alone stays as it is: unknown columns, and the spelling of the key.
        let old = header.align(layout, before, &current);
        let mut new = header.align(layout, after, &current);
        for column in (0..current.len()).filter(|column| !layout.is_plain(*column)) {
            if old[column] == new[column] && new[column] != current[column] {
                new.to_mut()[column] = current[column].clone();
            }
        }
        open.note_parents(layout, Some(&old), &new);
        open.update(&row, RowUpdate { old: Some(&old), new: &new, current: &current, wins }, stamps)
    }

    /// Rules 3 and 4 for a table that is written, altered or referred to.
    pub fn check_table(&self, open: &OpenTransaction<'_>, table: &str) -> Result<()> {
        let Some(marks) = open.stamps.schema_marks().get(table) else { return Ok(()) };
        let view = self.view.without_horizon();
        hold_if(
            view.relies_on(&marks.table, MarkKind::Held),
            format_args!("it builds on a held change to the table {table}"),
        )?;
        hold_if(
            view.missed_drop(&marks.table),
            format_args!("the table {table} was dropped meanwhile, and a new table has its name"),
        )
    }

    /// Rule 4 for a table that is renamed. The marks on its columns stay under the old name, where later writes miss them.
    pub fn check_all_columns(&self, open: &OpenTransaction<'_>, table: &str) -> Result<()> {
        let view = self.view.without_horizon();
        let mut columns =
            open.stamps.schema_marks().get(table).into_iter().flat_map(|it| it.columns.values());
        hold_if(
            columns.any(|marks| view.missed_drop(marks)),
            format_args!(
                "it renames {table}, and a column of that was dropped or rewritten meanwhile"
            ),
        )
    }

    /// Rule 4 for each value that is written.
    fn check_columns(
        &self,
        open: &OpenTransaction<'_>,
        layout: &Layout,
        write: RowWrite<'_>,
    ) -> Result<()> {
        let RowWrite { header, before, after, .. } = write;
        let table = &header.name;
        let marks = open.stamps.schema_marks().get(table).map(|marks| &marks.columns);
        if marks.is_none() && header.columns == layout.columns {
            return Ok(());
        }
        for column in header.written_columns([before, after]) {
            hold_if(
                !layout.columns.contains(column),
                format_args!("the column {table}.{column} is gone"),
            )?;
            hold_if(
                marks
                    .and_then(|all| all.get(column))
                    .is_some_and(|it| self.view.without_horizon().missed_drop(it)),
                format_args!("the column {table}.{column} was dropped or rewritten meanwhile"),
            )?;
        }
        Ok(())
    }

    /// Whether marks cannot tell what has become of this table's rows since the writer saw them.
    fn is_unsure(&self, open: &OpenTransaction<'_>, table: &str) -> bool {
        self.view.is_late || self.view.missed(table_marks(open, table), MarkKind::Rekeyed)
    }

    /// Rule 1 for an update or delete that finds no row. It passes only if the transaction does nothing but delete.
    fn miss(
        &mut self,
        open: &OpenTransaction<'_>,
        row: &RowAddress<'_>,
        marks: &[Mark],
    ) -> Result<()> {
        let table = &row.layout.name;
        self.check_not_held(table, marks)?;
        hold_if(
            self.view.missed(marks, MarkKind::Moved),
            format_args!("a row of {table} that it changes got another key meanwhile"),
        )?;
        let only_deletes = *self.only_deletes.get_or_insert_with(|| {
            let writes = |it: &Operation| matches!(it, Operation::Row { after: Some(_), .. });
            !open.transaction.operations.iter().any(writes)
        });
        hold_if(
            !only_deletes || self.is_unsure(open, table),
            format_args!("a row of {table} that it changes was deleted meanwhile"),
        )
    }

    /// Rule 3 for a row.
    fn check_not_held(&self, table: &str, marks: &[Mark]) -> Result<()> {
        hold_if(
            self.view.relies_on(marks, MarkKind::Held),
            format_args!("it builds on a row of {table} whose transaction is held"),
        )
    }

    /// Rule 1 for an insert that meets a row.
    fn join(
        &mut self,
        open: &mut OpenTransaction<'_>,
        row: &RowAddress<'_>,
        index: usize,
        [new, current]: [&[Value]; 2],
        stamps: RowStamps,
    ) -> Result<()> {
        let evidence = &open.transaction.evidence;
        let adds = row.is_counter() && !self.is_unsure(open, &row.layout.name);
        let repeats = evidence.ignores(index) && is_same(new, current);
        if !adds && !repeats {
            let Layout { name, columns, key, .. } = row.layout;
            let key: Vec<_> =
                key.iter().map(|column| format!("{name}.{}", columns[*column])).collect();
            return Err(refusal(format_args!("UNIQUE constraint failed: {}", key.join(", "))));
        }

        // The trigger, or the application, has counted this row as a new one.
        let was_counted = evidence.has_fired(index) || (!adds && self.changes_a_sum(open)?);
        hold_if(
            was_counted,
            format_args!("it counts a row of {} that was inserted meanwhile", row.layout.name),
        )?;
        if adds {
            open.update(row, RowUpdate { old: None, new, current, wins: false }, stamps)?;
        }
        open.note_parents(row.layout, None, new);
        open.mark_joined(row.layout, current)
    }

    /// Rules 1 to 3 for an update or delete that meets a row. Returns whether its values win over any stamp.
    fn check_change(
        &mut self,
        open: &mut OpenTransaction<'_>,
        row: &RowAddress<'_>,
        write: RowWrite<'_>,
        marks: &[Mark],
        is_as_seen: bool,
    ) -> Result<bool> {
        let table = &row.layout.name;
        if open.place.is_in_place {
            return Ok(true);
        }
        self.check_not_held(table, marks)?;
        hold_if(
            !self.view.knows_row(marks),
            format_args!("a row of {table} that it changes was replaced by another meanwhile"),
        )?;

        let is_unsure = self.is_unsure(open, table) || open.is_behind_stamps();
        if is_unsure && !is_as_seen {
            return Err(refusal(format_args!(
                "the transaction is too old to merge, or its table was renamed, and a row of {table} has \
                 changed since"
            )));
        }
        hold_if(
            write.after.is_none() && !is_as_seen,
            format_args!("it deletes a row of {table} with changes that its writer had not seen"),
        )?;

        // The trigger has changed the sum by what it saw in this row.
        let was_counted =
            open.transaction.evidence.has_fired(write.index) && self.changes_a_sum(open)?;
        hold_if(
            was_counted && !is_as_seen,
            format_args!("its trigger has counted a row of {table} that was changed meanwhile"),
        )?;
        Ok(is_unsure || was_counted)
    }

    fn changes_a_sum(&mut self, open: &mut OpenTransaction<'_>) -> Result<bool> {
        if let Some(known) = self.changes_a_sum {
            return Ok(known);
        }
        let changes = changes_a_sum(open.tables, &open.batch.tables, &open.transaction.operations)?;
        Ok(*self.changes_a_sum.insert(changes))
    }

    /// Rules 2 and 3 for the references that the transaction wrote, and the keys that it passed to other rows.
    pub fn check_links(&self, open: &mut OpenTransaction<'_>) -> Result<()> {
        if open.place.is_in_place {
            return Ok(());
        }
        let view = &self.view;
        for table in &open.links.parent_tables {
            self.check_table(open, table)?;
            hold_if(
                view.missed(table_marks(open, table), MarkKind::Rekeyed),
                format_args!(
                    "it refers to a row of {table}, which was renamed or got another key meanwhile"
                ),
            )?;
        }
        for table in &open.links.passing_tables {
            let mut renames = view.beyond_seen(table_marks(open, table), MarkKind::Rekeyed);
            hold_if(
                renames.any(|mark| mark.by != open.transaction.id),
                format_args!(
                    "it passes a key of {table} to another row, and that table was renamed meanwhile"
                ),
            )?;
        }
        for parent in &open.links.parents {
            let marks = open.stamps.get(open.tables, parent)?.marks;
            hold_if(
                view.relies_on(&marks, MarkKind::Held),
                format_args!("it refers to a row whose transaction is held"),
            )?;
            hold_if(
                !view.knows_row(&marks),
                format_args!("it refers to a row that was replaced by another meanwhile"),
            )?;
            hold_if(
                view.is_late && view.seen_birth(&marks).is_none(),
                format_args!(
                    "the transaction is too old to merge, and refers to a row that may have been replaced since"
                ),
            )?;
        }
        for key in &open.links.passed {
            let marks = open.stamps.get(open.tables, key)?.marks;
            let is_still_linked =
                view.beyond_seen(&marks, MarkKind::UnlinkHeld).any(|it| view.saw(it));
            hold_if(
                view.is_late || view.missed(&marks, MarkKind::Referred) || is_still_linked,
                format_args!(
                    "{PASSES_KEY}, and rows that its writer had not seen may refer to that key"
                ),
            )?;
        }
        Ok(())
    }
}

/// Whether the transaction changes a `sum` of a row that it has not inserted itself.
pub(super) fn changes_a_sum(
    tables: &mut dyn Tables,
    headers: &[TableHeader],
    operations: &[Operation],
) -> Result<bool> {
    let mut inserted = HashSet::new();
    for operation in operations {
        let Operation::Row { table, before, after } = operation else { continue };
        let header = &headers[*table];
        if !header.rules.contains(&Rule::Sum) {
            continue;
        }
        let key = match (tables.layout(&header.name)?, after) {
            (Some(layout), Some(row)) => {
                identity_key(&layout.identities[0], &header.align(&layout, row, &[]))
            }
            _ => None,
        };
        let Some(before) = before else {
            inserted.extend(key);
            continue;
        };
        let differs = |(i, old): (usize, &Value)| {
            let new = after.as_ref().and_then(|row| row.get(i)).unwrap_or(&Value::Null);
            header.rules.get(i) == Some(&Rule::Sum) && old != new
        };
        if before.iter().enumerate().any(differs) && key.is_none_or(|it| !inserted.contains(&it)) {
            return Ok(true);
        }
    }
    Ok(false)
}

fn table_marks<'a>(open: &'a OpenTransaction<'_>, table: &str) -> &'a [Mark] {
    open.stamps.schema_marks().get(table).map_or(&[], |marks| &marks.table)
}

fn is_same(one: &[Value], other: &[Value]) -> bool {
    one.iter().zip(other).all(|(one, other)| is_same_value(one, other))
}

/// `row` with the key and rowid of `current`. After a join they differ, in the case of a letter for example.
fn addressed_as<'r>(
    layout: &Layout,
    mut row: Cow<'r, [Value]>,
    current: &[Value],
) -> Cow<'r, [Value]> {
    for column in (0..current.len()).filter(|column| !layout.is_plain(*column)) {
        if row[column] != current[column] {
            row.to_mut()[column] = current[column].clone();
        }
    }
    row
}
