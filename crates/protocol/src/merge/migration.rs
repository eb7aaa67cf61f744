//! The schema steps of one transaction, under rule 4.
//!
//! A transaction that destroys values carries the digests of those tables, and one that renames carries the digest of
//! the schema. Both are compared before its first step. At its end, marks tell later transactions which names have lost
//! their meaning. Foreign keys are checked at the end too, because a rebuild drops a parent before it replaces it.

use std::collections::{BTreeMap, BTreeSet, HashSet};

use syncline_base::change::identity::is_same_value;
use syncline_base::change::layout::{Layout, ROWID, is_system_table};
use syncline_base::change::{Object, ObjectKind, SchemaStep};
use syncline_base::error::Result;
use xxhash_rust::xxh3::xxh3_64;

use super::journal::Undo;
use super::judge::{Judge, hold_if};
use super::marks::MarkKind;
use super::message::{Evidence, Operation, TransactionId};
use super::parking::ParkedRows;
use super::stamps::identity_key;
use super::tables::{Tables, each_row, is_refusal, refusal};
use super::transaction::{OpenTransaction, missing_table};

/// The name that each table had when the transaction began, by its present name.
struct Origins(BTreeMap<String, String>);

impl Origins {
    fn of(tables: &dyn Tables) -> Origins {
        Origins(tables.table_names().into_iter().map(|name| (name.clone(), name)).collect())
    }

    fn follow(&mut self, step: &SchemaStep) {
        match step {
            SchemaStep::Drop(table) if table.kind == ObjectKind::Table => {
                drop(self.0.remove(&table.name))
            }
            SchemaStep::Alter { objects, .. } => {
                for (was, is) in altered_tables(objects) {
                    if let Some(origin) = self.0.remove(&was.name) {
                        self.0.insert(is.name.clone(), origin);
                    }
                }
            }
            SchemaStep::Create(_) | SchemaStep::Drop(_) => {}
        }
    }
}

fn altered_tables(objects: &[(Object, Object)]) -> impl Iterator<Item = &(Object, Object)> {
    objects.iter().filter(|(was, _)| was.kind == ObjectKind::Table)
}

/// What an alteration does to the names of one table.
struct NameChange {
    gone: Option<String>,
    came: Option<String>,
    is_rename: bool,
}

impl NameChange {
    fn of(tables: &mut dyn Tables, was: &Object, is: &Object) -> Result<NameChange> {
        let old = tables.column_names(was)?;
        let new = tables.column_names(is)?;
        let gone = old.iter().find(|name| !new.contains(name)).cloned();
        let came = new.iter().find(|name| !old.contains(name)).cloned();
        let is_rename = was.name != is.name || (gone.is_some() && came.is_some());
        Ok(NameChange { gone, came, is_rename })
    }
}

fn schema_digest(tables: &dyn Tables) -> u64 {
    let objects = tables.objects().into_iter().filter(|it| !is_system_table(&it.name));
    objects.map(|object| xxh3_64(object.sql.as_bytes())).fold(0, u64::wrapping_add)
}

/// Adds what the steps among `operations` rely on. The tables must be as they were before them.
pub fn add_evidence_for_steps(
    tables: &mut dyn Tables,
    operations: &[Operation],
    evidence: &mut Evidence,
) -> Result<()> {
    let mut origins = Origins::of(tables);
    for step in operations.iter().filter_map(Operation::step) {
        let digest_of = |tables: &mut dyn Tables, table: &Object| {
            let origin = origins.0.get(&table.name)?;
            Some((origin.clone(), tables.rows_digest(origin)?))
        };
        match step {
            SchemaStep::Drop(table) if table.kind == ObjectKind::Table => {
                evidence.tables.extend(digest_of(tables, table));
            }
            SchemaStep::Alter { objects, .. } => {
                for (was, is) in altered_tables(objects) {
                    let change = NameChange::of(tables, was, is)?;
                    if change.is_rename {
                        evidence.schema = Some(schema_digest(tables));
                        evidence
                            .renamed
                            .extend(digest_of(tables, was).filter(|_| was.name != is.name));
                    } else if change.gone.is_some() {
                        evidence.tables.extend(digest_of(tables, was));
                    }
                }
            }
            SchemaStep::Create(_) | SchemaStep::Drop(_) => {}
        }
        origins.follow(step);
    }
    Ok(())
}

/// A table that was there when the transaction began, and that one of its steps concerns.
struct FormerTable {
    key: Vec<String>,
    /// Its rows, if it was dropped with all of them unchanged.
    dropped: Option<ParkedRows>,
}

pub(super) struct Migration {
    origins: Origins,
    former: BTreeMap<String, FormerTable>,
    /// The tables that it renames, and that have changes which its writer had not seen.
    changed_meanwhile: Vec<String>,
    /// A reference may be broken, and only a scan of the tables can tell.
    may_have_orphans: bool,
}

impl Migration {
    /// None if the transaction has no schema step.
    pub fn begin(open: &mut OpenTransaction<'_>) -> Result<Option<Migration>> {
        if !open.transaction.operations.iter().any(|it| it.step().is_some()) {
            return Ok(None);
        }
        let evidence = &open.transaction.evidence;
        if evidence.schema.is_some_and(|digest| digest != schema_digest(open.tables)) {
            return Err(refusal("it renames, and the schema was changed meanwhile"));
        }
        for (table, digest) in &evidence.tables {
            hold_if(
                open.tables.rows_digest(table) != Some(*digest),
                format_args!(
                    "it drops or rewrites {table}, which has changes that its writer had not seen"
                ),
            )?;
        }
        let changed = evidence
            .renamed
            .iter()
            .filter(|(table, digest)| open.tables.rows_digest(table) != Some(**digest));
        Ok(Some(Migration {
            changed_meanwhile: changed.map(|(table, _)| table.clone()).collect(),
            origins: Origins::of(open.tables),
            former: BTreeMap::new(),
            may_have_orphans: false,
        }))
    }

    /// Creating what is there, and dropping what is gone, does nothing.
    pub fn step(
        &mut self,
        open: &mut OpenTransaction<'_>,
        judge: &Judge<'_>,
        step: &SchemaStep,
    ) -> Result<()> {
        self.check_references(open)?;
        match step {
            SchemaStep::Create(object) => {
                if object.kind == ObjectKind::Table {
                    mark_born(open, &object.name, None);
                    // Rows may have waited for a parent of this name.
                    self.may_have_orphans = true;
                } else {
                    self.meet(open, judge, &object.table)?;
                }
                if open.tables.namesake(object).as_ref() != Some(object) {
                    open.journal.create(open.tables, object)?;
                }
            }
            SchemaStep::Drop(gone) => {
                self.meet(open, judge, &gone.table)?;
                if let Some(object) = open.tables.namesake(gone) {
                    self.drop_object(open, &object)?;
                }
            }
            SchemaStep::Alter { objects, .. } => self.alter(open, judge, objects)?,
        }
        self.origins.follow(step);
        let is_vacated = |name: &&String| self.origins.0.get(*name) != Some(*name);
        open.vacated_names = self.former.keys().filter(is_vacated).cloned().collect();
        Ok(())
    }

    fn check_references(&mut self, open: &mut OpenTransaction<'_>) -> Result<()> {
        match open.journal.check_references(open.tables) {
            Err(error) if is_refusal(&error) => self.may_have_orphans = true,
            checked => checked?,
        }
        Ok(())
    }

    /// To be called before a step changes `table`, or what belongs to it.
    fn meet(
        &mut self,
        open: &mut OpenTransaction<'_>,
        judge: &Judge<'_>,
        table: &str,
    ) -> Result<()> {
        let found = self.origins.0.iter().find(|(name, _)| name.eq_ignore_ascii_case(table));
        let Some((name, origin)) = found else { return Ok(()) };
        judge.check_table(open, origin)?;
        if let Some(layout) = open.tables.layout(name)? {
            let former = FormerTable { key: key_names(&layout), dropped: None };
            self.former.entry(origin.clone()).or_insert(former);
        }
        Ok(())
    }

    fn drop_object(&mut self, open: &mut OpenTransaction<'_>, object: &Object) -> Result<()> {
        if object.kind == ObjectKind::Table {
            let digest = open.tables.rows_digest(&object.name);
            let parked = self.park(open, object)?;
            if let Some(origin) = self.origins.0.get(&object.name)
                && open.transaction.evidence.tables.get(origin).copied() == digest
                && let Some(former) = self.former.get_mut(origin)
            {
                former.dropped = Some(parked);
            }
        }
        open.journal.drop_with_dependents(open.tables, object).map(drop)
    }

    fn park(&mut self, open: &mut OpenTransaction<'_>, table: &Object) -> Result<ParkedRows> {
        let layout = layout_of(open.tables, table)?;
        let count = |row: &[_]| open.journal.count(&table.name, Some(row), None);
        let parked = ParkedRows::park(open.tables, &layout, count)?;
        open.journal.entries.push(Undo::Parked(parked.clone().into()));
        self.may_have_orphans |= !parked.is_empty();
        Ok(parked)
    }

    fn alter(
        &mut self,
        open: &mut OpenTransaction<'_>,
        judge: &Judge<'_>,
        objects: &[(Object, Object)],
    ) -> Result<()> {
        let mut is_rename = false;
        for (was, is) in altered_tables(objects) {
            self.meet(open, judge, &was.name)?;
            let change = NameChange::of(open.tables, was, is)?;
            is_rename |= change.is_rename;
            self.may_have_orphans |= was.name != is.name;
            let Some(origin) = self.origins.0.get(&was.name) else { continue };
            if change.is_rename {
                judge.check_all_columns(open, origin)?;
            }
            if let Some(column) = &change.gone {
                open.mark_name(origin, Some(column), MarkKind::Dropped);
            }
            if let Some(column) = &change.came {
                mark_born(open, origin, Some(column));
            }
            if was.name != is.name {
                let mut mark = open.new_mark(MarkKind::Rekeyed);
                if self.changed_meanwhile.contains(origin) {
                    // Not even its own writer has seen this table as it is now.
                    mark.by = TransactionId::UNSEEN;
                }
                open.add_to_name(&is.name, None, mark);
            }
        }
        if is_rename {
            return rename(open, objects);
        }

        for (was, is) in altered_tables(objects) {
            let present = open.tables.objects();
            if present.contains(is) {
                continue;
            }
            if !present.contains(was) {
                return Err(refusal(format_args!(
                    "the table {} was altered or dropped meanwhile",
                    was.name
                )));
            }
            match open.tables.appended_column(was, is) {
                Some(column) => open.journal.append_column(open.tables, was, is, column)?,
                None => self.rewrite(open, was, is)?,
            }
        }
        Ok(())
    }

    /// Makes the table anew, so that the database judges every row.
    fn rewrite(&mut self, open: &mut OpenTransaction<'_>, was: &Object, is: &Object) -> Result<()> {
        let parked = self.park(open, was)?;
        let dependents = open.journal.drop_with_dependents(open.tables, was)?;
        for object in [is].into_iter().chain(&dependents) {
            open.journal.create(open.tables, object)?;
        }
        let layout = layout_of(open.tables, is)?;
        let defaults = open.tables.defaults(&is.name, open.batch.has_revised_rules)?;
        // Undoing the table's creation removes these rows too.
        parked.each_row(open.tables, |tables, row| {
            let row = parked.header.align(&layout, &row, &defaults);
            open.journal.count(&is.name, None, Some(&row));
            tables.put(&is.name, None, Some(&row))
        })
    }

    pub fn finish(mut self, open: &mut OpenTransaction<'_>) -> Result<()> {
        self.check_references(open)?;
        if self.may_have_orphans {
            let steps = open.transaction.operations.iter().filter_map(Operation::step);
            let written = open.batch.tables.iter().map(|header| header.name.as_str());
            let concerned: Vec<&str> = steps.flat_map(SchemaStep::tables).chain(written).collect();
            let spares_missing = open.transaction.evidence.spares_missing_parents;
            if let Some(table) = open.tables.table_with_orphans(&concerned, spares_missing)? {
                return Err(refusal(format_args!("FOREIGN KEY constraint failed: {table}"))
                    .hint("give each row that refers to the table a parent, or delete it"));
            }
        }

        for (name, former) in &self.former {
            let layout = open.tables.layout(name)?;
            let has_its_key = layout.as_ref().is_some_and(|it| key_names(it) == former.key);
            if self.origins.0.get(name) == Some(name) {
                if !has_its_key {
                    open.mark_name(name, None, MarkKind::Rekeyed);
                }
                continue;
            }
            let is_rebuilt = match (&former.dropped, &layout) {
                (Some(old), Some(layout)) if has_its_key => mark_rebuilt(open, old, layout)?,
                _ => false,
            };
            if !is_rebuilt {
                open.mark_name(name, None, MarkKind::Dropped);
            }
        }
        Ok(())
    }
}

fn key_names(layout: &Layout) -> Vec<String> {
    layout.key.iter().map(|column| layout.columns[*column].clone()).collect()
}

fn layout_of(tables: &mut dyn Tables, table: &Object) -> Result<std::sync::Arc<Layout>> {
    tables.layout(&table.name)?.ok_or_else(|| missing_table(&table.name))
}

/// It matters only where the name has a past.
fn mark_born(open: &mut OpenTransaction<'_>, table: &str, column: Option<&str>) {
    let marks = open.stamps.schema_marks().get(table);
    if marks.is_some_and(|marks| column.is_none_or(|column| marks.columns.contains_key(column))) {
        open.mark_name(table, column, MarkKind::Born);
    }
}

/// The schema is as the writer saw it, so its new texts are right for all objects.
fn rename(open: &mut OpenTransaction<'_>, objects: &[(Object, Object)]) -> Result<()> {
    let mut pairs = Vec::new();
    for (was, is) in objects {
        // An earlier step may have changed the quotes in the writer's text, and that is not exchanged.
        let present = open.tables.namesake(was);
        let present = present.ok_or_else(|| refusal(format_args!("{} is gone", was.name)))?;
        pairs.push((present, is.clone()));
    }
    open.journal.rename(open.tables, pairs)
}

/// Marks the rows and columns that a rebuild has changed. Returns false if nothing links the new table to the old one.
fn mark_rebuilt(open: &mut OpenTransaction<'_>, old: &ParkedRows, layout: &Layout) -> Result<bool> {
    let key = &layout.identities[0];
    let mut changed_columns: BTreeSet<&String> = old.header.columns.iter().collect();
    changed_columns.retain(|column| !layout.columns.contains(column) && *column != ROWID);
    let mut unchanged_rows = HashSet::new();
    let mut vanished = Vec::new();
    let mut keeps_a_key = false;
    old.each_row(open.tables, |tables, row| {
        let wanted = old.header.align(layout, &row, &[]);
        let Some(new) = tables.find(&layout.name, &layout.key_of(&wanted))? else {
            vanished.extend(identity_key(key, &wanted));
            return Ok(());
        };
        keeps_a_key = true;
        let old = old.header.align(layout, &row, &new);
        let differs = |i: &usize| layout.is_plain(*i) && !is_same_value(&old[*i], &new[*i]);
        let differing: Vec<usize> = (0..new.len()).filter(differs).collect();
        if differing.is_empty() {
            unchanged_rows.extend(identity_key(key, &new));
        }
        changed_columns.extend(differing.into_iter().map(|i| &layout.columns[i]));
        Ok(())
    })?;
    let is_renamed_into_place = open.transaction.evidence.schema.is_some();
    if !(keeps_a_key || old.is_empty() && is_renamed_into_place) {
        return Ok(false);
    }

    for column in changed_columns {
        open.mark_name(&layout.name, Some(column), MarkKind::Dropped);
    }
    // They may live on under other keys.
    for key in vanished {
        open.mark(key, MarkKind::Moved)?;
    }
    let mut other_rows = Vec::new();
    each_row(open.tables, layout, |_, row| {
        if identity_key(key, &row).is_none_or(|key| !unchanged_rows.contains(&key)) {
            other_rows.extend(layout.identities.iter().filter_map(|it| identity_key(it, &row)));
        }
        Ok(())
    })?;
    for key in other_rows {
        if layout.is_parent {
            open.links.passed.push(key.clone());
        }
        open.mark(key, MarkKind::Born)?;
    }
    Ok(true)
}
