//! Finds the rows that only this copy has, before it is replaced and when its log cannot tell.
//!
//! ```text
//! the other   1 ── 2 ── 3'── 4'      goes back to 2 by its own log, in a transaction that is rolled back
//! this copy   1 ── 2 (── 3 ── 4 ──) 5        compared with 2: exactly what 3 to 5 did, in one commit
//! ```
//!
//! Then each row before a change is the one at the fork, and a replay sees what came there since. Where the
//! log of the other history does not reach the fork, or cannot be undone, only its present state is there
//! to compare with:
//!
//! | row | in the other copy now | held |
//! | --- | --- | --- |
//! | is here | is not there | as an insert |
//! | is here | has other values | as an insert by itself: a replay finds the newer row in its way |
//! | is not here | is there | not: it may have come since |
//!
//! A table with a different definition is first altered to match this copy's, by the step that a replay will apply. If
//! no single ALTER TABLE does that, its rows are held with its definition for the operator to inspect.
//!
//! One side is scanned and the other is looked up by key. A large difference is split into parts and into several held
//! commits. Tables with equal digests are skipped.
//!
//! Left out: tables, indexes, views and triggers that this copy had dropped. They come back with the other
//! copy, and nothing is lost by that.

use std::collections::{BTreeSet, HashMap};

use syncline_base::change::{
    Column, Commit, Header, Object, ObjectKind, RequestId, SchemaStep, TableShape, ValueRef,
    Version,
};
use syncline_base::error::{Kind, Result};

use super::lookup::{KeyLookup, values};
use crate::sqlite::capture::spool::BodySpool;
use crate::sqlite::meta::state::int;
use crate::sqlite::raw::Db;
use crate::sqlite::schema::sequences::Sequences;
use crate::sqlite::schema::{SETTINGS, Schema, SchemaEntry, settings};
use crate::sqlite::{SqliteStore, recount};
use crate::{Parts, Source};

/// Bytes of commits that are undone together.
const BATCH: usize = 8 << 20;

/// The size at which a held commit is split: a replay sends it to the writer in one piece.
const LARGEST: u64 = 32 << 20;

/// Takes a commit that is to be held, with the reason and its parts.
pub type Hold<'a> = &'a mut dyn FnMut(&Commit, &str, Parts<'_>) -> Result<()>;

impl SqliteStore {
    /// Passes to `hold` what this copy has and `other` lacks. `fork` is where they diverged, if known, and `log` has
    /// the other copy's history. Leaves `other` unchanged.
    pub fn hold_only_here(
        &mut self,
        other: &mut SqliteStore,
        fork: Option<Version>,
        log: &mut dyn Source,
        hold: Hold<'_>,
    ) -> Result<()> {
        other.begin()?;
        let compared = self.compare_with(other, fork, log, hold);
        other.rollback()?;
        compared
    }

    fn compare_with(
        &mut self,
        other: &mut SqliteStore,
        fork: Option<Version>,
        log: &mut dyn Source,
        hold: Hold<'_>,
    ) -> Result<()> {
        other.mark_schema_changed();
        let at_fork = other.try_rewind_to_fork(fork, log)?;
        let standing = self.standing()?;
        let previous = match fork.filter(|_| at_fork) {
            Some(fork) => log.chain_at(fork)?.unwrap_or_default(),
            None => other.position.chain,
        };
        let header = Header {
            previous,
            epoch: standing.position.epoch,
            tag: standing.tag,
            version: standing.position.version,
            at: standing.at,
            digest: standing.position.digest,
        };
        let mut comparison = Comparison {
            only: HeldBody::new("undone: found by comparing rows", header),
            contested: HeldBody::new("undone: the other copy has other rows there", header),
            here: self,
            there: other,
            at_fork,
            remade: BTreeSet::new(),
            hold,
        };
        comparison.tables()?;
        comparison.other_objects()?;
        comparison.counts()?;
        comparison.requests(fork)?;
        let Comparison { mut only, mut contested, hold, .. } = comparison;
        only.seal(hold)?;
        contested.seal(hold)
    }

    /// In the open group: brings this copy back to `fork`, if the log of its history can do that.
    fn try_rewind_to_fork(&mut self, fork: Option<Version>, log: &mut dyn Source) -> Result<bool> {
        let Some(fork) = fork else { return Ok(false) };
        match self.undo_to(fork, log) {
            Ok(true) => return Ok(true),
            Err(error) if !matches!(error.kind(), Kind::Diverged | Kind::Corrupt) => {
                return Err(error);
            }
            _ => {}
        }
        // Discard the partial undo.
        self.rollback()?;
        self.begin()?;
        self.mark_schema_changed();
        Ok(false)
    }

    fn undo_to(&mut self, to: Version, log: &mut dyn Source) -> Result<bool> {
        let head = self.position;
        if to > head.version {
            return Ok(false);
        }
        let (mut ends, mut chain) = (vec![to], head.chain);
        while ends[ends.len() - 1] < head.version {
            let first = ends[ends.len() - 1].next();
            let mut commits = log.after(ends[ends.len() - 1], BATCH)?;
            commits.retain(|commit| commit.version() <= head.version);
            let Some(last) = commits.last() else { return Ok(false) };
            if commits[0].version() != first {
                return Ok(false);
            }
            chain = last.chain();
            ends.push(last.version());
        }
        if chain != head.chain {
            return Ok(false);
        }
        for batch in ends.windows(2).rev() {
            let mut commits = log.after(batch[0], BATCH)?;
            commits.retain(|commit| commit.version() <= batch[1]);
            for commit in commits.iter().rev() {
                self.undo_commit(commit, &mut |c, index| log.part(c.version(), index))?;
            }
        }
        Ok(true)
    }
}

/// The body of the next commit to be held.
struct HeldBody {
    reason: &'static str,
    /// Carries the position of the copy that is being replaced.
    header: Header,
    body: BodySpool,
    /// The tables that were declared since the last schema step.
    declared: HashMap<String, usize>,
    /// Whether there was any entry.
    begun: bool,
}

impl HeldBody {
    fn new(reason: &'static str, header: Header) -> HeldBody {
        HeldBody {
            reason,
            header,
            body: BodySpool::default(),
            declared: HashMap::new(),
            begun: false,
        }
    }

    /// To be called after each entry.
    fn ended(&mut self, hold: Hold<'_>) -> Result<()> {
        self.begun = true;
        self.body.entry_ended()?;
        if self.body.len() < LARGEST { Ok(()) } else { self.seal(hold) }
    }

    /// Holds the body as a commit and starts the next one.
    fn seal(&mut self, hold: Hold<'_>) -> Result<()> {
        if self.body.is_empty() {
            return Ok(());
        }
        let commit = self.body.seal(self.header, |_| Ok(()))?;
        hold(&commit, self.reason, &mut |_, index| self.body.part(index as usize))?;
        self.header.previous = commit.chain();
        self.body.clear();
        self.declared.clear();
        Ok(())
    }

    fn step(&mut self, step: &SchemaStep, hold: Hold<'_>) -> Result<()> {
        self.body.tail.schema(step);
        self.declared.clear();
        self.ended(hold)
    }

    fn table(&mut self, shape: &TableShape) -> usize {
        if let Some(index) = self.declared.get(&shape.name) {
            return *index;
        }
        let index = self.declared.len();
        self.body.tail.table(&shape.name, shape.keyed_by_rowid());
        self.declared.insert(shape.name.clone(), index);
        index
    }

    fn row(
        &mut self,
        shape: &TableShape,
        before: Option<&[ValueRef<'_>]>,
        after: Option<&[ValueRef<'_>]>,
        hold: Hold<'_>,
    ) -> Result<()> {
        let table = self.table(shape);
        match (before.map(|row| split(shape, row)), after.map(|row| split(shape, row))) {
            (None, Some((rowid, after))) => self.body.tail.insert(table, rowid, after),
            (Some((rowid, before)), None) => self.body.tail.delete(table, rowid, before),
            (Some((was, before)), Some((is, after))) => {
                self.body.tail.update(table, was.zip(is), before, after);
            }
            (None, None) => return Ok(()),
        }
        self.ended(hold)
    }
}

/// The rowid of a row, if it is the key, and its values.
pub(crate) fn split<'a, 'v>(
    shape: &TableShape,
    row: &'a [ValueRef<'v>],
) -> (Option<i64>, &'a [ValueRef<'v>]) {
    match row.first() {
        Some(ValueRef::Integer(rowid)) if shape.keyed_by_rowid() => (Some(*rowid), &row[1..]),
        _ => (None, row),
    }
}

struct Comparison<'a> {
    here: &'a mut SqliteStore,
    there: &'a mut SqliteStore,
    /// The other copy was rewound to the fork.
    at_fork: bool,
    /// Changes that can be replayed.
    only: HeldBody,
    /// Rows for which the other copy has different values.
    contested: HeldBody,
    /// Tables that no single ALTER TABLE brings to this copy's definition, in lower case.
    remade: BTreeSet<String>,
    hold: Hold<'a>,
}

impl Comparison<'_> {
    fn tables(&mut self) -> Result<()> {
        let entries = self.here.schema.entries.iter();
        let tables: Vec<Object> = entries
            .filter(|entry| entry.object.kind == ObjectKind::Table && !entry.is_virtual())
            .map(|entry| entry.object.clone())
            .collect();
        tables.iter().try_for_each(|table| self.table(table))
    }

    fn table(&mut self, table: &Object) -> Result<()> {
        let shape = self.here.schema.shapes[&table.name].clone();
        match find(&self.there.schema, table).cloned() {
            None => all_rows(self.here.db, table, &shape, &mut self.only, self.hold),
            Some(other) if other == *table || self.try_alter(&other, table)? => {
                match self.here.ledger.get(&table.name) == self.there.ledger.get(&table.name) {
                    true => Ok(()),
                    false => self.rows(&shape),
                }
            }
            Some(_) => {
                self.remade.insert(table.name.to_ascii_lowercase());
                all_rows(self.here.db, table, &shape, &mut self.contested, self.hold)
            }
        }
    }

    /// Tries to alter the other copy's table to this copy's definition in one step.
    fn try_alter(&mut self, was: &Object, is: &Object) -> Result<bool> {
        let (old, new) = (&self.there.schema.shapes[&was.name], &self.here.schema.shapes[&is.name]);
        let same_keys = keys(self.there.db, &was.name)? == keys(self.here.db, &is.name)?;
        let Some(dropped_column) = dropped_column(old, new).filter(|_| same_keys) else {
            return Ok(false);
        };
        // Without the fork, the other copy may have added that column since.
        if dropped_column.is_some() && !self.at_fork {
            return Ok(false);
        }
        if lacks_defaults(self.here.db, new, old.columns.len())? {
            return Ok(false);
        }
        let objects = vec![(was.clone(), is.clone())];
        let step = SchemaStep::Alter { objects, dropped_column };
        let there = &mut *self.there;
        let ledger = there.ledger.mark();
        there.db.execute_batch("SAVEPOINT _syncline_step")?;
        let taken = there.apply_step(&step);
        if let Err(error) = &taken {
            if error.kind() == Kind::Storage {
                return taken.map(|()| false);
            }
            there.db.execute_batch("ROLLBACK TO _syncline_step")?;
            there.ledger.undo_to(ledger);
            there.reload_schema()?;
        }
        there.db.execute_batch("RELEASE _syncline_step")?;
        if taken.is_ok() {
            self.only.step(&step, self.hold)?;
        }
        Ok(taken.is_ok())
    }

    fn rows(&mut self, shape: &TableShape) -> Result<()> {
        let (here, there) = (self.here.db, self.there.db);
        let (only, contested, hold) = (&mut self.only, &mut self.contested, &mut *self.hold);
        if self.at_fork {
            let mut in_this = KeyLookup::new(here, shape)?;
            let mut theirs = there.prepare(&recount::select_rows(shape))?;
            while theirs.step()? {
                let old = values(&theirs)?;
                in_this.find(&old, |new| match new {
                    Some(new) if *new == *old => Ok(()),
                    Some(new) => only.row(shape, Some(&old), Some(new), hold),
                    None => only.row(shape, Some(&old), None, hold),
                })?;
            }
        }
        let mut in_other = KeyLookup::new(there, shape)?;
        let mut mine = here.prepare(&recount::select_rows(shape))?;
        while mine.step()? {
            let new = values(&mine)?;
            in_other.find(&new, |old| match old {
                None => only.row(shape, None, Some(&new), hold),
                Some(old) if self.at_fork || *old == *new => Ok(()),
                Some(_) => contested.row(shape, None, Some(&new), hold),
            })?;
        }
        Ok(())
    }

    /// Virtual tables, then indexes, views and triggers.
    fn other_objects(&mut self) -> Result<()> {
        let is_virtual = |entry: &&SchemaEntry| entry.is_virtual();
        let entries = &self.here.schema.entries;
        let others = entries.iter().filter(|entry| entry.object.kind != ObjectKind::Table);
        for entry in entries.iter().filter(is_virtual).chain(others) {
            let object = &entry.object;
            let there = find(&self.there.schema, object);
            if there == Some(object) || self.remade.contains(&object.table.to_ascii_lowercase()) {
                continue;
            }
            if let Some(other) = there {
                if !self.at_fork || entry.is_virtual() {
                    continue;
                }
                self.only.step(&SchemaStep::Drop(other.clone()), self.hold)?;
            }
            self.only.step(&SchemaStep::Create(object.clone()), self.hold)?;
        }
        Ok(())
    }

    /// Compares AUTOINCREMENT counters and header settings.
    fn counts(&mut self) -> Result<()> {
        let there = Sequences::read(self.there.db)?;
        for (table, count) in Sequences::read(self.here.db)?.entries {
            let before = there.get(&table);
            if before < Some(count) {
                self.only.body.tail.sequence(&table, before, Some(count));
                self.only.ended(self.hold)?;
            }
        }
        let (before, after) = (settings(self.there.db)?, settings(self.here.db)?);
        for (i, name) in SETTINGS.into_iter().enumerate().filter(|_| self.at_fork) {
            if before[i] != after[i] {
                self.only.body.tail.setting(name, before[i], after[i]);
                self.only.ended(self.hold)?;
            }
        }
        Ok(())
    }

    /// Holds the stored responses too, so that a retry after a replay has no second effect.
    fn requests(&mut self, fork: Option<Version>) -> Result<()> {
        if !self.only.begun {
            return Ok(());
        }
        let (there, only, hold) = (&mut *self.there, &mut self.only, &mut *self.hold);
        let sql = "SELECT client, sequence, response FROM main._syncline_request \
                   WHERE version > ?1 ORDER BY version";
        self.here.db.query(sql, &[int(fork.map_or(0, |fork| fork.0))], |row| {
            let id = RequestId { client: row.text(0)?.to_owned(), sequence: row.u64(1) };
            if there.answered(&id)?.is_none() {
                only.body.tail.request(&id, row.blob(2)?);
                only.ended(hold)?;
            }
            Ok(())
        })
    }
}

fn find<'a>(schema: &'a Schema, object: &Object) -> Option<&'a Object> {
    let is_it = |other: &&Object| (other.kind, &other.name) == (object.kind, &object.name);
    schema.entries.iter().map(|entry| &entry.object).find(is_it)
}

/// A table that the other copy does not have in this form, with all its rows.
fn all_rows(
    db: Db,
    table: &Object,
    shape: &TableShape,
    entries: &mut HeldBody,
    hold: Hold<'_>,
) -> Result<()> {
    entries.step(&SchemaStep::Create(table.clone()), hold)?;
    let mut rows = db.prepare(&recount::select_rows(shape))?;
    while rows.step()? {
        entries.row(shape, None, Some(&values(&rows)?), hold)?;
    }
    Ok(())
}

/// Whether one ALTER TABLE may lead from one shape to the other; with the column that it drops, if it does.
fn dropped_column(old: &TableShape, new: &TableShape) -> Option<Option<String>> {
    let form = |c: &Column| (c.decltype.clone(), c.notnull, c.pk, c.hidden);
    let forms = |shape: &TableShape| shape.columns.iter().map(form).collect::<Vec<_>>();
    let (before, after) = (forms(old), forms(new));
    let same = (old.without_rowid, old.strict) == (new.without_rowid, new.strict);
    if same && old.key == new.key && after.starts_with(&before) {
        return Some(None);
    }
    let dropped = (0..old.columns.len()).find(|i| old.columns.get(*i) != new.columns.get(*i))?;
    let mut rest = old.columns.clone();
    let column = rest.remove(dropped);
    (same && rest == new.columns).then_some(Some(column.name))
}

/// Whether a column from `first` on is NOT NULL without a default.
fn lacks_defaults(db: Db, shape: &TableShape, first: usize) -> Result<bool> {
    let sql = "SELECT 1 FROM pragma_table_xinfo(?1, 'main') \
               WHERE cid >= ?2 AND \"notnull\" AND dflt_value IS NULL";
    let args = [ValueRef::Text(&shape.name), ValueRef::Integer(first as i64)];
    Ok(db.query_i64(sql, &args)?.is_some())
}

/// The keys that a table's definition declares. Replacing only its SQL text must not change them.
fn keys(db: Db, table: &str) -> Result<Vec<(String, i64, i64, String)>> {
    let sql = "SELECT l.name, i.cid, i.\"desc\", i.coll \
               FROM pragma_index_list(?1, 'main') l, pragma_index_xinfo(l.name, 'main') i \
               WHERE l.origin <> 'c' AND i.key ORDER BY l.name, i.seqno";
    db.query_all(sql, &[ValueRef::Text(table)], |row| {
        Ok((row.text(0)?.to_owned(), row.i64(1), row.i64(2), row.text(3)?.to_owned()))
    })
}
