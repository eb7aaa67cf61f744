//! A transaction that is being applied: writes its rows, with their stamps, marks and conflicts.
//!
//! Whether a write may happen is decided elsewhere: in `judge`, or in `legacy`.

use std::collections::{BTreeSet, HashSet};
use std::sync::Arc;

use syncline_base::change::Value;
use syncline_base::change::layout::{Layout, is_system_table};
use syncline_base::error::{Error, Result};

use super::cell::CellWrite;
use super::expiring::Listing;
use super::journal::Journal;
use super::marks::{self, Mark, MarkKind, Viewpoint};
use super::message::{Operation, Stamp, TableHeader, WriterBatch, WriterTransaction, name_hash};
use super::rules::Rule;
use super::stamps::{Horizon, RowKey, RowStamps, Stamps, identity_key, row_key};
use super::state::{CellConflict, CellVersion, Overlay, StateKey};
use super::tables::{Tables, refusal};

/// Where in the stream a transaction is applied.
#[derive(Clone, Copy, Default)]
pub(super) struct StreamPlace {
    /// The transactions before it.
    pub count: u64,
    /// The time that counts for it.
    pub at: u64,
    pub horizon: Horizon,
    /// Its rows are in the tables as its client wrote them, and nothing has come between. Only its state is missing.
    pub is_in_place: bool,
}

/// What a transaction did to the keys that foreign keys use. It is judged at the end, as deferred keys are.
#[derive(Default)]
pub(super) struct Links {
    /// The parents that its writer named, or that rows now refer to.
    pub parents: HashSet<RowKey>,
    vacated: HashSet<RowKey>,
    /// Keys that one row has left, and another has taken.
    pub passed: Vec<RowKey>,
    /// The tables of `parents`, and those of `passed`.
    pub parent_tables: BTreeSet<String>,
    pub passing_tables: BTreeSet<String>,
}

pub(super) struct OpenTransaction<'a> {
    pub tables: &'a mut dyn Tables,
    pub stamps: &'a mut Stamps,
    pub overlay: &'a mut Overlay,
    pub journal: &'a mut Journal,
    pub listing: Option<Listing<'a>>,
    pub batch: &'a WriterBatch,
    pub transaction: &'a WriterTransaction,
    pub stamp: Stamp,
    pub place: StreamPlace,
    /// None under the rules of 0.2.0.
    pub view: Option<Viewpoint<'a>>,
    pub links: Links,
    /// The names whose tables it has dropped or renamed. Their keys are marked at the end, where they have changed.
    pub vacated_names: BTreeSet<String>,
}

/// The row that an operation addresses.
pub(super) struct RowAddress<'a> {
    pub header: &'a TableHeader,
    pub layout: &'a Layout,
    /// As the table has it.
    pub key: Vec<Value>,
    pub stamps_key: RowKey,
}

impl RowAddress<'_> {
    /// The columns beside the key, with their rules.
    pub fn columns(&self) -> impl Iterator<Item = (usize, &String, &Rule)> {
        let plain =
            self.layout.columns.iter().enumerate().filter(|(i, _)| self.layout.is_plain(*i));
        plain.map(|(i, name)| (i, name, self.header.rule(name)))
    }

    pub fn is_counter(&self) -> bool {
        self.header.is_counter(self.layout)
    }

    /// The columns that win or lose as one with `column`, itself among them; none if it stands alone.
    pub fn group_of(&self, column: &str) -> Vec<usize> {
        let Some(group) = self.header.together.iter().find(|it| it.iter().any(|it| it == column))
        else {
            return Vec::new();
        };
        self.columns().filter(|(_, name, _)| group.contains(name)).map(|(i, ..)| i).collect()
    }
}

/// An UPDATE, or an INSERT that adds to a row of counters. The rows have the table's present columns.
pub(super) struct RowUpdate<'a> {
    /// None for the INSERT.
    pub old: Option<&'a [Value]>,
    pub new: &'a [Value],
    pub current: &'a [Value],
    /// The row is known to be as its writer saw it, so no stamp is asked.
    pub wins: bool,
}

impl OpenTransaction<'_> {
    pub fn is_behind_stamps(&self) -> bool {
        self.stamp.at <= self.place.horizon.time
    }

    pub fn layout_of(&mut self, header: &TableHeader) -> Result<Arc<Layout>> {
        writable_layout(self.tables, header)
    }

    pub fn defaults(&mut self, header: &TableHeader, layout: &Layout) -> Result<Vec<Value>> {
        if header.columns == layout.columns {
            return Ok(Vec::new());
        }
        self.tables.defaults(&layout.name, self.batch.has_revised_rules)
    }

    pub fn new_mark(&self, kind: MarkKind) -> Mark {
        Mark { kind, place: self.place.count + 1, by: self.transaction.id }
    }

    pub fn mark(&mut self, key: RowKey, kind: MarkKind) -> Result<()> {
        let mut stamps = self.stamps.get(self.tables, &key)?;
        marks::add(&mut stamps.marks, self.new_mark(kind), self.place.horizon.place);
        self.stamps.set(key, stamps);
        Ok(())
    }

    /// Marks a table, or one of its columns.
    pub fn mark_name(&mut self, table: &str, column: Option<&str>, kind: MarkKind) {
        self.add_to_name(table, column, self.new_mark(kind));
    }

    pub fn add_to_name(&mut self, table: &str, column: Option<&str>, mark: Mark) {
        let of_table = self.stamps.schema_marks_mut().entry(table.into()).or_default();
        let marks = match column {
            Some(column) => of_table.columns.entry(column.into()).or_default(),
            None => &mut of_table.table,
        };
        marks::add(marks, mark, 0);
    }

    /// A key begins or ends to name a row, so its stamps begin anew.
    fn reset(&mut self, key: RowKey, inserted: Stamp, kind: Option<MarkKind>) -> Result<()> {
        let mut marks = self.stamps.get(self.tables, &key)?.marks;
        if let Some(kind) = kind {
            marks::add(&mut marks, self.new_mark(kind), self.place.horizon.place);
        }
        self.stamps.set(key, RowStamps { inserted, marks, ..RowStamps::default() });
        Ok(())
    }

    /// Notes the parents of `after` that `before` does not have, and returns them.
    pub fn note_parents(
        &mut self,
        layout: &Layout,
        before: Option<&[Value]>,
        after: &[Value],
    ) -> Vec<RowKey> {
        let mut gained = Vec::new();
        for reference in &layout.references {
            let former = before.and_then(|row| identity_key(reference, row));
            let key = identity_key(reference, after).filter(|key| Some(key) != former.as_ref());
            if key.is_some() && !self.links.parent_tables.contains(&reference.table) {
                self.links.parent_tables.insert(reference.table.clone());
            }
            gained.extend(key);
        }
        self.links.parents.extend(gained.iter().cloned());
        gained
    }

    fn mark_change(
        &mut self,
        layout: &Layout,
        before: Option<&[Value]>,
        after: Option<&[Value]>,
    ) -> Result<()> {
        let is_refilled = self.vacated_names.contains(&layout.name);
        for identity in layout.identities.iter().filter(|_| !is_refilled) {
            if let (Some(before), Some(after)) = (before, after)
                && identity.columns.iter().all(|it| before[it.place] == after[it.place])
            {
                continue;
            }
            let old = before.and_then(|row| identity_key(identity, row));
            let new = after.and_then(|row| identity_key(identity, row));
            if old == new {
                continue;
            }
            if let Some(old) = old {
                if layout.is_parent {
                    self.links.vacated.insert(old.clone());
                }
                self.reset(old, Stamp::default(), after.map(|_| MarkKind::Moved))?;
            }
            if let Some(new) = new {
                if self.links.vacated.contains(&new) {
                    self.links.passed.push(new.clone());
                    self.links.passing_tables.insert(layout.name.clone());
                }
                self.reset(new, self.stamp, Some(MarkKind::Born))?;
            }
        }
        if let Some(after) = after {
            for parent in self.note_parents(layout, before, after) {
                self.mark(parent, MarkKind::Referred)?;
            }
        }
        Ok(())
    }

    /// An insert has become one with `row`.
    pub fn mark_joined(&mut self, layout: &Layout, row: &[Value]) -> Result<()> {
        for key in layout.identities.iter().filter_map(|it| identity_key(it, row)) {
            self.mark(key, MarkKind::Joined)?;
        }
        Ok(())
    }

    /// Rule 3 needs to know what a held transaction would have done.
    pub fn mark_held(&mut self) -> Result<()> {
        for operation in &self.transaction.operations {
            match operation {
                Operation::Row { table, before, after } => {
                    let header = &self.batch.tables[*table];
                    self.mark_held_row(header, before.as_deref(), after.as_deref())?;
                }
                Operation::Schema(step) => {
                    for table in step.tables() {
                        self.mark_name(table, None, MarkKind::Held);
                    }
                }
                Operation::Setting { .. } | Operation::Discard(_) | Operation::Decide(_) => {}
            }
        }
        Ok(())
    }

    fn mark_held_row(
        &mut self,
        header: &TableHeader,
        before: Option<&[Value]>,
        after: Option<&[Value]>,
    ) -> Result<()> {
        let Some(layout) = self.tables.layout(&header.name)? else { return Ok(()) };
        let before = before.map(|row| header.align(&layout, row, &[]));
        let after = after.map(|row| header.align(&layout, row, &[]));
        let sides = [
            (&layout.identities, &after, &before, MarkKind::Held),
            (&layout.references, &before, &after, MarkKind::UnlinkHeld),
        ];
        for (identities, marked, other, kind) in sides {
            for identity in identities {
                let key = marked.as_ref().and_then(|row| identity_key(identity, row));
                let unchanged = other.as_ref().and_then(|row| identity_key(identity, row));
                if let Some(key) = key.filter(|key| Some(key) != unchanged.as_ref()) {
                    self.mark(key, kind)?;
                }
            }
        }
        Ok(())
    }

    fn put(
        &mut self,
        layout: &Layout,
        before: Option<&[Value]>,
        after: Option<&[Value]>,
    ) -> Result<()> {
        self.mark_change(layout, before, after)?;
        if self.place.is_in_place || before == after {
            self.journal.count(&layout.name, before, after);
            return Ok(());
        }
        self.journal.put(self.tables, &layout.name, before, after)
    }

    /// A row that gets another key counts as inserted.
    pub fn insert(
        &mut self,
        layout: &Layout,
        moved: Option<&[Value]>,
        new: &[Value],
    ) -> Result<()> {
        if self.view.is_none() {
            // The rules of 0.2.0 keep stamps under the key's bytes.
            self.reset(row_key(&layout.name, &layout.key_of(new)), self.stamp, None)?;
        }
        self.put(layout, moved, Some(new))
    }

    pub fn delete(&mut self, row: &RowAddress<'_>, current: &[Value]) -> Result<()> {
        self.forget(row)?;
        self.move_expiring(row, None)?;
        self.put(row.layout, Some(current), None)
    }

    /// Conflicts that expire hold no transaction. They follow their row to a new key, and end with it.
    fn move_expiring(&mut self, row: &RowAddress<'_>, new_key: Option<Vec<Value>>) -> Result<()> {
        if !self.listing.is_some_and(|it| it.may_have_conflicts) {
            return Ok(());
        }
        let table = &row.layout.name;
        for (_, column, _) in row.columns() {
            let old = StateKey::expiring(table, &row.key, column);
            let conflict: Option<CellConflict> = self.overlay.get(self.tables, &old)?;
            let Some(conflict) = conflict else { continue };
            self.overlay.remove(old);
            if let Some(key) = new_key.clone() {
                let new = StateKey::expiring(table, &key, column);
                self.keep_conflict(new, CellConflict { key, ..conflict });
            }
        }
        Ok(())
    }

    fn forget(&mut self, row: &RowAddress<'_>) -> Result<()> {
        for (_, column, _) in row.columns().filter(|(.., rule)| **rule == Rule::Versions) {
            let key = StateKey::conflict(&row.layout.name, &row.key, column);
            if self.view.is_some()
                && !self.place.is_in_place
                && self.unseen_part_of(&key)?.is_some_and(|it| !it.others.is_empty())
            {
                let table = &row.layout.name;
                return Err(refusal(format_args!(
                    "it removes a row of {table} with a conflict that its writer had not seen"
                )));
            }
            self.overlay.remove(key);
        }
        if self.view.is_none() {
            self.reset(row.stamps_key.clone(), Stamp::default(), None)?;
        }
        Ok(())
    }

    pub fn update(
        &mut self,
        row: &RowAddress<'_>,
        update: RowUpdate<'_>,
        mut stamps: RowStamps,
    ) -> Result<()> {
        let RowUpdate { old, new, current, .. } = update;
        let mut merged = self.merge_columns(row, &update, &mut stamps)?;
        if old.is_none() {
            stamps.inserted = stamps.inserted.min(self.stamp);
        }
        self.stamps.set(row.stamps_key.clone(), stamps);

        for column in (0..merged.len()).filter(|column| !row.layout.is_plain(*column)) {
            merged[column] = new[column].clone();
        }
        if row.layout.key.iter().any(|column| new[*column] != current[*column]) {
            self.forget(row)?;
            self.move_expiring(row, Some(row.layout.key_of(&merged)))?;
            return self.change_key(row, current, &merged);
        }
        self.put(row.layout, Some(current), Some(&merged))
    }

    /// The row may have values that are newer than this transaction. Their stamps move with the row, or else this
    /// writer's next update would overwrite those values.
    fn change_key(&mut self, row: &RowAddress<'_>, current: &[Value], new: &[Value]) -> Result<()> {
        let mut stamps = self.stamps.get(self.tables, &row.stamps_key)?;
        self.insert(row.layout, Some(current), new)?;
        if self.batch.has_revised_rules
            && let Some(key) = identity_key(&row.layout.identities[0], new)
            && key != row.stamps_key
        {
            for stamp in stamps.columns.values_mut().chain([&mut stamps.inserted]) {
                *stamp = self.stamp.max(*stamp);
            }
            stamps.marks = self.stamps.get(self.tables, &key)?.marks;
            self.stamps.set(key, stamps);
        }
        Ok(())
    }

    /// Returns the current row with the outcome for each written column, and raises their stamps.
    fn merge_columns(
        &mut self,
        row: &RowAddress<'_>,
        update: &RowUpdate<'_>,
        stamps: &mut RowStamps,
    ) -> Result<Vec<Value>> {
        let RowUpdate { old, new, current, wins } = *update;
        let mut merged = current.to_vec();
        for (i, column, rule) in row.columns() {
            let seen = match old {
                Some(old) => &old[i],
                None if *rule == Rule::Sum => &Value::Integer(0),
                None => &new[i],
            };
            let group = row.group_of(column);
            let is_taken_along = matches!(rule, Rule::LastWriter | Rule::Versions)
                && old.is_some_and(|old| group.iter().any(|other| old[*other] != new[*other]));
            if *seen == new[i] && !is_taken_along {
                continue;
            }

            let stamp = stamps.of(column);
            let of_group = group.iter().map(|other| stamps.of(&row.layout.columns[*other]));
            let is_newer = wins || self.stamp >= of_group.fold(stamp, Stamp::max);
            let write = CellWrite { seen, written: &new[i], current: &current[i], is_newer };
            merged[i] = write.outcome(rule, self.tables)?;
            if let Some(key) = self.conflict_key(row, column, rule, &write) {
                self.note_versions(key, row, column, &write, stamp)?;
            }
            stamps.columns.insert(name_hash(column), self.stamp.max(stamp));
        }
        Ok(merged)
    }

    /// Where the column's conflict is listed, if this write can begin or change one.
    fn conflict_key(
        &self,
        row: &RowAddress<'_>,
        column: &str,
        rule: &Rule,
        write: &CellWrite<'_>,
    ) -> Option<StateKey> {
        let table = &row.layout.name;
        match rule {
            Rule::Versions => Some(StateKey::conflict(table, &row.key, column)),
            Rule::LastWriter => {
                let listing = self.listing.filter(|it| it.may_have_conflicts || write.clashes())?;
                let is_listed = listing.rules.lists(table, column);
                is_listed.then(|| StateKey::expiring(table, &row.key, column))
            }
            Rule::Sum | Rule::Expression(_) => None,
        }
    }

    /// Forgets the values of a conflict that this transaction's writer had seen.
    pub fn decide(&mut self, id: i64) -> Result<()> {
        for key in [StateKey::Conflict(id), StateKey::Expiring(id)] {
            if let Some(conflict) = self.unseen_part_of(&key)? {
                self.keep_conflict(key, conflict);
            }
        }
        Ok(())
    }

    /// A conflict without the values that this transaction's writer had seen or written.
    fn unseen_part_of(&mut self, key: &StateKey) -> Result<Option<CellConflict>> {
        let mut conflict: Option<CellConflict> = self.overlay.get(self.tables, key)?;
        let is_unseen = |it: &CellVersion| {
            let has_my_name = it.stamp.writer == self.stamp.writer;
            match self.view {
                // A restored writer has not seen all that was written under its name.
                Some(view) => {
                    it.since > view.seen && !(has_my_name && view.sight.has_written(it.stamp.at))
                }
                None => it.since > self.batch.seen && !has_my_name,
            }
        };
        conflict.iter_mut().for_each(|conflict| conflict.others.retain(is_unseen));
        Ok(conflict)
    }

    fn note_versions(
        &mut self,
        key: StateKey,
        row: &RowAddress<'_>,
        column: &str,
        write: &CellWrite<'_>,
        stamp: Stamp,
    ) -> Result<()> {
        // Some writers have deleted a stamp that is behind the horizon, so none may use it.
        let remembered = if stamp.at > self.place.horizon.time { stamp } else { Stamp::default() };
        let (stamp, mut others) = self
            .unseen_part_of(&key)?
            .map_or((remembered, Vec::new()), |it| (it.shown.stamp, it.others));
        let version = |stamp, value: &Value| CellVersion {
            stamp,
            value: value.clone(),
            since: self.place.count + 1,
        };
        let (met, written) = (version(stamp, write.current), version(self.stamp, write.written));
        let (shown, hidden) = if write.is_newer { (written, met) } else { (met, written) };
        others.extend(write.clashes().then_some(hidden));
        others.retain(|other| other.value != shown.value);
        self.keep_conflict(
            key,
            CellConflict {
                table: row.layout.name.clone(),
                key: row.key.clone(),
                column: column.into(),
                shown,
                others,
            },
        );
        Ok(())
    }

    fn keep_conflict(&mut self, key: StateKey, conflict: CellConflict) {
        if conflict.others.is_empty() {
            self.overlay.remove(key)
        } else if let StateKey::Expiring(_) = key {
            let mut listed_at = self.place.at;
            if let Some(listing) = &mut self.listing {
                listing.may_have_conflicts = true;
                listed_at = listed_at.max(listing.now);
            }
            self.overlay.set(key, &(conflict, listed_at))
        } else {
            self.overlay.set(key, &conflict)
        }
    }
}

/// Refuses if the table is gone, or if `header` lacks its key.
pub(super) fn writable_layout(
    tables: &mut dyn Tables,
    header: &TableHeader,
) -> Result<Arc<Layout>> {
    let has_key = |layout: &Layout| {
        let mut needed = (0..layout.columns.len()).filter(|column| !layout.is_plain(*column));
        needed.all(|column| header.place_of(&layout.columns[column]).is_some())
    };
    let layout = tables.layout(&header.name)?;
    layout
        .filter(|layout| has_key(layout) && !is_system_table(&layout.name))
        .ok_or_else(|| missing_table(&header.name))
}

pub(super) fn missing_table(name: &str) -> Error {
    refusal(format_args!("the table {name} is gone"))
}
