//! Fits the writes of one held transaction to the present rows and columns, and collects the hazards.
//!
//! An update keeps the values that its writer saw, so that column rules merge it. If its row is gone, it inserts the row
//! as its writer had it. A delete removes the row as it is, or nothing.
//!
//! A value is *superseded* if its own writer went on to replace it, and that later write was merged. The replay leaves
//! such a column alone, which gives the result of the writer's own order.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use syncline_base::change::Value;
use syncline_base::change::identity::is_same_value;
use syncline_base::change::layout::Layout;
use syncline_base::error::Result;

use super::cell::CellWrite;
use super::hazard::{Hazard, HazardKind};
use super::judge::{PASSES_KEY, changes_a_sum};
use super::key_use::gained_key;
use super::message::{Evidence, Operation, TableHeader, WriterBatch, name_hash};
use super::notes::ColumnNote;
use super::recognition::{Access, Recognition};
use super::rules::Rule;
use super::stamps::{RowKey, identity_key};
use super::state::{CellConflict, Overlay, Rejected, StateKey};
use super::tables::{Tables, Values, refusal};
use super::transaction::{RowAddress, writable_layout};

/// An operator's value for a column that a held row lacks, or in which it has a NULL that is no longer allowed.
#[derive(Debug, Clone)]
pub struct Supplied {
    pub table: String,
    pub column: String,
    pub value: Value,
}

/// A column that an update leaves at its current value.
pub struct Superseded {
    /// The update's place among the held operations.
    pub operation: usize,
    pub column: String,
    pub current: Value,
}

/// The rows that a replay writes, as they will be once all of it has run. They have the present columns.
#[derive(Default)]
pub struct RowsAfter {
    /// By the place of a held operation: the key at which it leaves its row.
    pub keys: HashMap<usize, RowKey>,
    /// None where no row is left.
    pub rows: HashMap<RowKey, Option<Values>>,
}

#[derive(Default)]
pub(super) struct Rebased {
    pub batch: WriterBatch,
    pub operations: Vec<Operation>,
    pub evidence: Evidence,
    pub hazards: BTreeSet<Hazard>,
    pub superseded: Vec<Superseded>,
    /// The keys that it gives to rows.
    pub born: BTreeSet<RowKey>,
    /// What it has written so far.
    pub after: RowsAfter,
}

/// A row before and after an operation.
type Images = [Option<Values>; 2];
type ColumnNotes = BTreeMap<u32, ColumnNote>;

pub(super) struct Rebase<'a> {
    tables: &'a mut dyn Tables,
    rejected: &'a Rejected,
    recognition: Recognition<'a>,
    supplied: &'a [Supplied],
    changes_a_sum: bool,
    only_deletes: bool,
    /// The tables that its steps have created or altered so far. Their columns are not those of the present schema.
    altered: BTreeSet<&'a str>,
    vacated: BTreeSet<RowKey>,
    /// The keys of the rows that its inserts have met.
    joined: BTreeSet<RowKey>,
    /// The keys that it begins to refer to, with their tables.
    parents: BTreeMap<RowKey, String>,
    result: Rebased,
}

impl<'a> Rebase<'a> {
    pub fn run(
        tables: &'a mut dyn Tables,
        rejected: &'a Rejected,
        recognition: Recognition<'a>,
        supplied: &'a [Supplied],
    ) -> Result<Rebased> {
        let mut headers = rejected.batch.tables.clone();
        for (header, together) in headers.iter_mut().zip(&recognition.entry.together) {
            header.together = together.clone();
        }
        let operations = rejected.operations();
        let writes = |it: &Operation| matches!(it, Operation::Row { after: Some(_), .. });
        let mut rebase = Rebase {
            changes_a_sum: changes_a_sum(tables, &headers, operations)?,
            only_deletes: !operations.iter().any(writes),
            tables,
            rejected,
            recognition,
            supplied,
            altered: BTreeSet::new(),
            vacated: BTreeSet::new(),
            joined: BTreeSet::new(),
            parents: BTreeMap::new(),
            result: Rebased::default(),
        };
        for (index, operation) in operations.iter().enumerate() {
            let fitted = if let Operation::Row { table, before, after } = operation {
                rebase.fit(index, &headers[*table], [before.as_deref(), after.as_deref()])?
            } else {
                rebase.altered.extend(operation.step().into_iter().flat_map(|it| it.tables()));
                operation.clone()
            };
            if !matches!(fitted, Operation::Row { before: None, after: None, .. }) {
                rebase.result.operations.push(fitted);
            }
        }
        for (key, table) in std::mem::take(&mut rebase.parents) {
            rebase.check_row(&table, &key, Access::RefersTo)?;
        }
        Ok(rebase.result)
    }

    fn warn(&mut self, kind: HazardKind, message: String) {
        self.result.hazards.insert(Hazard::new(kind, message));
    }

    fn check_row(&mut self, table: &str, key: &RowKey, access: Access) -> Result<()> {
        if !self.result.born.contains(key) && !self.joined.contains(key) {
            let hazard = self.recognition.check_row(self.tables, table, key, access)?;
            self.result.hazards.extend(hazard);
        }
        Ok(())
    }

    fn fit(
        &mut self,
        index: usize,
        header: &TableHeader,
        images: [Option<&[Value]>; 2],
    ) -> Result<Operation> {
        let is_altered = self.altered.contains(header.name.as_str());
        let image = images[0].or(images[1]);
        let is_new_table = is_altered && self.tables.layout(&header.name)?.is_none();
        let Some(image) = image.filter(|_| !is_new_table) else {
            return Ok(self.operation(header.clone(), images.map(|row| row.map(Vec::from))));
        };
        let layout = &*writable_layout(self.tables, header)?;
        if !is_altered {
            self.check_columns(layout, header, images)?;
        }
        let image = header.align(layout, image, &[]);
        let stamps_key = identity_key(&layout.identities[0], &image)
            .ok_or_else(|| refusal(format_args!("a key of {} is NULL", layout.name)))?;
        let current = match self.result.after.rows.get(&stamps_key) {
            Some(row) => row.clone(),
            None => self.tables.find(&layout.name, &layout.key_of(&image))?,
        };
        let key = layout.key_of(current.as_deref().unwrap_or(&image));
        let row = RowAddress { header, layout, key, stamps_key };
        let is_join = images[0].is_none() && current.is_some();

        let [old, new] = images.map(|it| it.map(|it| self.complete(&row, it)).transpose());
        let fitted = self.fit_images(index, &row, [old?, new?], current)?;
        let new_key = fitted[1].as_ref().and_then(|it| identity_key(&layout.identities[0], it));
        self.result.after.keys.insert(index, new_key.unwrap_or(row.stamps_key));
        if is_altered || is_join {
            // The write keeps its own columns: the table is yet to get them, or the row has the others already.
            let [before, after] = fitted;
            let before = before.zip(images[0]).map(|(row, own)| narrow(layout, header, &row, own));
            let after = after.and(images[1].map(Vec::from));
            return Ok(self.operation(header.clone(), [before, after]));
        }
        self.check_not_null(layout, &fitted);
        let rules = layout.columns.iter().map(|column| header.rule(column).clone()).collect();
        let together = header.together.clone();
        Ok(self.operation(TableHeader { rules, together, ..TableHeader::of(layout) }, fitted))
    }

    fn operation(&mut self, header: TableHeader, [before, after]: Images) -> Operation {
        let headers = &mut self.result.batch.tables;
        let table = headers.iter().position(|it| *it == header).unwrap_or_else(|| {
            headers.push(header);
            headers.len() - 1
        });
        Operation::Row { table, before, after }
    }

    /// Rule 4 for each value that is written.
    fn check_columns(
        &mut self,
        layout: &Layout,
        header: &TableHeader,
        images: [Option<&[Value]>; 2],
    ) -> Result<()> {
        let table = &header.name;
        for column in header.written_columns(images) {
            if !layout.columns.contains(column) {
                return Err(refusal(format_args!("the column {table}.{column} is gone")));
            }
            self.result.hazards.extend(self.recognition.check_column(table, column));
        }
        Ok(())
    }

    /// The image with the present columns. Those that it lacks have the operator's values, or their defaults.
    fn complete(&mut self, row: &RowAddress<'_>, image: &[Value]) -> Result<Values> {
        let RowAddress { header, layout, .. } = *row;
        let is_whole = header.columns == layout.columns;
        let defaults =
            if is_whole { Vec::new() } else { self.tables.defaults(&layout.name, true)? };
        let mut values = header.align(layout, image, &defaults).into_owned();
        for Supplied { table, column, value } in self.supplied {
            let place = layout.columns.iter().position(|it| it.eq_ignore_ascii_case(column));
            let Some(i) = place.filter(|_| table.eq_ignore_ascii_case(&layout.name)) else {
                continue;
            };
            let is_forbidden_null = values[i] == Value::Null && layout.not_null.contains(&i);
            if is_forbidden_null || header.place_of(&layout.columns[i]).is_none() {
                values[i] = value.clone();
            }
        }
        Ok(values)
    }

    fn check_not_null(&mut self, layout: &Layout, [before, after]: &Images) {
        let is_null = |row: &Option<Values>, i| {
            row.as_ref().is_some_and(|it| it.get(i) == Some(&Value::Null))
        };
        for i in layout.not_null.iter().filter(|i| is_null(after, **i) && !is_null(before, **i)) {
            let column = format!("{}.{}", layout.name, layout.columns[*i]);
            let message = format!("the transaction has no value for {column}, which is NOT NULL");
            let hazard = Hazard::new(HazardKind::LacksValue, message);
            self.result.hazards.insert(Hazard { column: Some(column), ..hazard });
        }
    }

    fn fit_images(
        &mut self,
        index: usize,
        row: &RowAddress<'_>,
        [old, new]: Images,
        current: Option<Values>,
    ) -> Result<Images> {
        let table = &row.layout.name;
        let is_as_seen = match (&old, &current) {
            (Some(old), Some(current)) => (0..old.len())
                .all(|i| !row.layout.is_plain(i) || is_same_value(&old[i], &current[i])),
            (old, current) => old == current,
        };

        // Rule 1. The evidence goes with the replay wherever the present row satisfies it, for the stream to check again.
        let has_fired = self.recognition.entry.fired.contains(&index);
        if has_fired && is_as_seen {
            self.result.evidence.fired.insert(self.result.operations.len());
        } else if has_fired && (self.changes_a_sum || (old.is_none() && row.is_counter())) {
            let message = format!(
                "the transaction's trigger has counted a row of {table} that has changed since"
            );
            self.warn(HazardKind::Miscounts, message);
        } else if !has_fired && self.recognition.entry.ignoring.contains(&index) {
            self.result.evidence.ignoring.insert(self.result.operations.len());
        }

        let Some(current) = current else {
            if new.is_none() && !self.only_deletes {
                let message = format!(
                    "a row of {table} that the transaction deletes is gone already, but its other writes apply"
                );
                self.warn(HazardKind::Miscounts, message);
            } else if new.is_some() && (old.is_some() || !self.rejected.has_lost()) {
                self.warn(
                    HazardKind::Revives,
                    format!("the transaction revives a deleted row of {table}"),
                );
            }
            self.put(row, None, new.as_deref());
            return Ok([None, new]);
        };
        let Some(old) = old else {
            self.join(row, new.as_deref().unwrap_or_default(), &current)?;
            return Ok([None, new]);
        };
        self.check_row(table, &row.stamps_key, Access::Changes { has_seen_values: is_as_seen })?;
        let Some(new) = new else {
            if !is_as_seen || self.has_any_conflict(row)? {
                let message =
                    format!("the transaction deletes a row of {table} that has changed since");
                self.warn(HazardKind::DeletesChanged, message);
            }
            self.put(row, Some(&current), None);
            return Ok([Some(current), None]);
        };
        self.update(index, row, [old, new], &current)
    }

    fn update(
        &mut self,
        operation: usize,
        row: &RowAddress<'_>,
        [mut old, mut new]: [Values; 2],
        current: &[Value],
    ) -> Result<Images> {
        let mut notes = self.recognition.key_note(self.tables, &row.stamps_key)?.written;
        if self.result.born.contains(&row.stamps_key) {
            notes.clear();
        }
        for i in self.superseded_columns(row, [&old, &new], &notes) {
            old[i] = current[i].clone();
            new[i] = current[i].clone();
            let column = row.layout.columns[i].clone();
            self.result.superseded.push(Superseded { operation, column, current: new[i].clone() });
        }
        let merged = self.merge(row, [&old, &new], current, &notes)?;
        self.put(row, Some(current), Some(&merged));
        Ok([Some(old), Some(new)])
    }

    /// A group is superseded as a whole or not at all. Sums and expressions combine values, so they always apply.
    fn superseded_columns(
        &self,
        row: &RowAddress<'_>,
        [old, new]: [&[Value]; 2],
        notes: &ColumnNotes,
    ) -> Vec<usize> {
        if self.altered.contains(row.header.name.as_str()) {
            return Vec::new();
        }
        let (id, entry) = (self.rejected.batch.transactions[0].id, self.recognition.entry);
        let names = &row.layout.columns;
        let was_replaced =
            |i: usize| notes.get(&name_hash(&names[i])).is_some_and(|it| it.supersedes(id, entry));
        let replaces =
            |i: usize| matches!(row.header.rule(&names[i]), Rule::LastWriter | Rule::Versions);
        let is_superseded = |i: usize| {
            let group = row.group_of(&names[i]);
            let members = || group.iter().copied().chain([i]);
            members().any(|it| old[it] != new[it]) && members().all(was_replaced)
        };
        row.columns().map(|(i, ..)| i).filter(|i| replaces(*i) && is_superseded(*i)).collect()
    }

    /// An insert meets a row. The judge will refuse it unless it adds to a counter, or repeats that row.
    fn join(&mut self, row: &RowAddress<'_>, new: &[Value], current: &[Value]) -> Result<()> {
        let mut merged = current.to_vec();
        for (i, _, rule) in row.columns().filter(|it| *it.2 == Rule::Sum && row.is_counter()) {
            let seen = &Value::Integer(0);
            let write = CellWrite { seen, written: &new[i], current: &current[i], is_newer: true };
            merged[i] = write.outcome(rule, self.tables)?;
        }
        self.add_parents(row, None, Some(new));
        self.joined.extend(row.layout.identities.iter().filter_map(|it| identity_key(it, current)));
        self.result.after.rows.insert(row.stamps_key.clone(), Some(merged));
        Ok(())
    }

    /// The row after an update, whose stamp will be the newest.
    fn merge(
        &mut self,
        row: &RowAddress<'_>,
        [old, new]: [&[Value]; 2],
        current: &[Value],
        notes: &ColumnNotes,
    ) -> Result<Values> {
        let mut merged = current.to_vec();
        for i in (0..new.len()).filter(|i| !row.layout.is_plain(*i) && old[*i] != new[*i]) {
            merged[i] = new[i].clone();
        }
        for (i, column, rule) in row.columns() {
            let is_taken_along = matches!(rule, Rule::LastWriter | Rule::Versions)
                && row.group_of(column).iter().any(|other| old[*other] != new[*other]);
            if old[i] == new[i] && !is_taken_along {
                continue;
            }
            let write =
                CellWrite { seen: &old[i], written: &new[i], current: &current[i], is_newer: true };
            merged[i] = write.outcome(rule, self.tables)?;

            // A later write may have put back the value that the writer saw.
            let is_newer =
                notes.get(&name_hash(column)).is_some_and(|it| it.at > self.recognition.entry.at);
            let is_unseen = !is_same_value(&old[i], &current[i]);
            let changes = !is_same_value(&merged[i], &current[i]);
            let loses_a_value = match rule {
                Rule::LastWriter => changes && (is_unseen || is_newer),
                // An unseen value is listed as a conflict, but in place of those that are listed now.
                Rule::Versions => {
                    (changes && is_newer && !is_unseen) || self.has_conflict(row, column)?
                }
                Rule::Sum | Rule::Expression(_) => false,
            };
            if loses_a_value {
                let message = format!(
                    "the transaction overwrites a newer value of {}.{column}",
                    row.layout.name
                );
                self.warn(HazardKind::Overwrites, message);
            }
        }
        Ok(merged)
    }

    /// Whether the column has values in conflict that the transaction's writer had not seen.
    fn has_conflict(&mut self, row: &RowAddress<'_>, column: &str) -> Result<bool> {
        let key = StateKey::conflict(&row.layout.name, &row.key, column);
        let conflict: Option<CellConflict> = Overlay::default().get(self.tables, &key)?;
        let seen = self.recognition.entry.seen;
        Ok(conflict.is_some_and(|it| it.others.iter().any(|other| other.since > seen)))
    }

    fn has_any_conflict(&mut self, row: &RowAddress<'_>) -> Result<bool> {
        for (_, column, rule) in row.columns() {
            if *rule == Rule::Versions && self.has_conflict(row, column)? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Remembers what a write will do to its row and to keys.
    fn put(&mut self, row: &RowAddress<'_>, before: Option<&[Value]>, after: Option<&[Value]>) {
        let layout = row.layout;
        self.result.after.rows.insert(row.stamps_key.clone(), None);
        if let Some(key) = after.and_then(|it| identity_key(&layout.identities[0], it)) {
            self.result.after.rows.insert(key, after.map(Vec::from));
        }
        for identity in &layout.identities {
            self.vacated.extend(gained_key(identity, after, before));
            let Some(key) = gained_key(identity, before, after) else { continue };
            if layout.is_parent && self.vacated.contains(&key) {
                let has_unseen_children = self.rejected.reason.contains(PASSES_KEY);
                let kind =
                    if has_unseen_children { HazardKind::OtherRow } else { HazardKind::PassesKey };
                let message = format!(
                    "the transaction passes a key of {} to another row, with all rows that refer to that key now",
                    layout.name
                );
                self.warn(kind, message);
            }
            self.result.born.insert(key);
        }
        self.add_parents(row, before, after);
    }

    fn add_parents(
        &mut self,
        row: &RowAddress<'_>,
        before: Option<&[Value]>,
        after: Option<&[Value]>,
    ) {
        let RowAddress { header, layout, .. } = *row;
        for reference in &layout.references {
            // In a column that the writer did not have, the operator or the schema names the parent.
            let mut columns = reference.columns.iter().map(|it| &layout.columns[it.place]);
            if columns.all(|column| header.place_of(column).is_some())
                && let Some(key) = gained_key(reference, before, after)
            {
                self.parents.insert(key, reference.table.clone());
            }
        }
    }
}

/// `row` with the columns of `header`. Those that `layout` lacks come from `own`.
fn narrow(layout: &Layout, header: &TableHeader, row: &[Value], own: &[Value]) -> Values {
    let value = |(column, own): (&String, &Value)| {
        layout.columns.iter().position(|it| it == column).map_or(own, |i| &row[i]).clone()
    };
    header.columns.iter().zip(own).map(value).collect()
}
