//! Writing rows.
//!
//! ```text
//! BEGIN ISOLATION LEVEL REPEATABLE READ      a concurrent change fails it with 40001
//!   which rows are there, and where           keys ─▶ (ctid, row)
//!   COPY … FROM STDIN                         the missing ones
//!   UPDATE … FROM unnest(…) WHERE ctid = …    the different ones, the columns that differ
//!   guard; DELETE … WHERE ctid = ANY(…)       the rows to delete
//!   the written ones again                    where they may have become others (`kept`)
//!   state; SET CONSTRAINTS ALL IMMEDIATE; COMMIT
//! ```
//!
//! Rows are found once by canonical key and then addressed by location, so PostgreSQL's equality does not matter. A
//! unique conflict may be with a row that the batch also changes or deletes. Then deletes run first, and one statement
//! deletes and reinserts the changed rows. Rows with children get [`placeholders`](super::placeholders) instead.
//!
//! Foreign keys are enforced, and triggers run. `session_replication_role` would turn off both.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use syncline_base::change::{Value, quoted};
use syncline_base::codes;
use syncline_base::error::{Error, Kind, Result};
use syncline_base::net::postgres::state as sql_state;
use tokio_postgres::error::SqlState;

use super::failure::{
    copied_row, forbidden, is_refused_row, is_taken, refused, value_taken, would_cascade,
};
use super::guard::{self, at};
use super::placeholders::set_placeholders;
use super::read::{RowLocation, TableReader, tid};
use super::relation::{IncomingKey, Planned, Relation};
use super::session::{SyncSession, quote};
use super::{encode, locks, sequences};
use crate::endpoint::ddl::ON_UPDATE_TRIGGER;
use crate::endpoint::table::list;
use crate::endpoint::{Applied, Batch, Key, OnDelete, Plan, Row, suspect};

/// Without the lock, all but one of several concurrent creators would fail. The collation lets the index find prefixes.
pub(super) const STATE: &str = "SELECT pg_advisory_xact_lock(hashtext('_syncline_sync')); \
    CREATE TABLE IF NOT EXISTS _syncline_sync (name text COLLATE \"C\" PRIMARY KEY, value text NOT NULL)";
const STATE_NAME: &str = "quote_ident(current_schema()) || '._syncline_sync'";
/// From this batch size on, check first whether the table has any rows in the batch's key range.
const MANY: usize = 200;

pub(super) struct BatchWriter<'a> {
    pub session: &'a mut SyncSession,
    pub relation: &'a Relation,
    pub batch: &'a Batch<'a>,
}

#[derive(Clone, Copy, PartialEq)]
enum PostgresStrategy {
    InPlace,
    /// Deletes first, then deletes and reinserts the changed rows, whose unique values may be swapped.
    Reinsert,
    /// Changed rows have children, so their unique values pass through placeholders.
    Placeholders,
}

struct BatchChanges {
    /// Each with its index among the batch's puts.
    insert: Vec<(usize, Vec<Value>)>,
    update: Vec<RowUpdate>,
    delete: Vec<RowLocation>,
    equal: u64,
}

impl BatchChanges {
    fn written(&self) -> impl Iterator<Item = &Vec<Value>> {
        self.insert.iter().map(|(_, row)| row).chain(self.update.iter().map(|change| &change.new))
    }
}

pub(super) struct RowUpdate {
    pub place: RowLocation,
    pub old: Vec<Value>,
    pub new: Vec<Value>,
}

/// Applies each batch to its relation, all in one transaction.
pub(super) fn together(
    session: &mut SyncSession,
    relations: &[Arc<Relation>],
    batches: &[Batch<'_>],
) -> Result<Vec<Applied>> {
    let parts = relations.iter().zip(batches);
    let locks = parts.clone().map(|(relation, batch)| locks::for_writing(relation, batch));
    let entries: Vec<_> = batches.iter().flat_map(|batch| batch.state).cloned().collect();
    in_batch(session, &locks.collect::<String>(), &entries, |session| {
        let parts = parts.clone();
        parts
            .map(|(relation, batch)| BatchWriter { session, relation, batch }.run_uncommitted())
            .collect()
    })
}

/// Runs `work` in a transaction that takes these locks, and commits it together with the state entries.
fn in_batch<T>(
    session: &mut SyncSession,
    locks: &str,
    state: &[(String, Option<String>)],
    mut work: impl FnMut(&mut SyncSession) -> Result<T>,
) -> Result<T> {
    loop {
        session.begin_batch(locks)?;
        let committed = work(session).and_then(|done| {
            let state = state_sql(session, state)?;
            session.commit(&state).map(|()| done)
        });
        let Err(error) = &committed else { return committed };
        // The first error counts, whatever becomes of the session.
        let _ = session.rollback();
        // If the state's table has been dropped, the next attempt looks for it, and creates it.
        let may_lack_state = sql_state(error) == Some(&SqlState::UNDEFINED_TABLE);
        if !(may_lack_state && std::mem::take(&mut session.has_seen_state)) {
            return committed;
        }
    }
}

impl BatchWriter<'_> {
    /// Applies the batch, and tries other strategies after a unique conflict.
    pub fn run(&mut self) -> Result<Applied> {
        let several = self.batch.puts.len() + self.batch.deletes.len() > 1;
        let applied = match self.try_to(PostgresStrategy::InPlace) {
            Err(error) if is_taken(&error) && several => {
                match self.try_to(PostgresStrategy::Reinsert) {
                    // The rows have children. If this fails too, report the unique conflict.
                    Err(second) if second.kind() == Kind::Behind && !is_taken(&second) => self
                        .try_to(PostgresStrategy::Placeholders)
                        .map_err(|third| match third.kind() {
                            Kind::Behind | Kind::Invalid => error,
                            _ => third,
                        }),
                    applied => applied,
                }
            }
            applied => applied,
        };
        applied.map_err(|error| self.explained(error))
    }

    /// Writes the batch's rows in the caller's transaction.
    fn run_uncommitted(&mut self) -> Result<Applied> {
        self.in_transaction(PostgresStrategy::InPlace).map_err(|error| self.explained(error))
    }

    fn try_to(&mut self, strategy: PostgresStrategy) -> Result<Applied> {
        let (relation, batch) = (self.relation, self.batch);
        in_batch(self.session, &locks::for_writing(relation, batch), batch.state, |session| {
            BatchWriter { session, relation, batch }.in_transaction(strategy)
        })
    }

    /// Makes an error more specific by what the batch contains.
    fn explained(&self, error: Error) -> Error {
        let name = &self.relation.table.name;
        let only_deletes = self.batch.puts.is_empty();
        match error.code() {
            codes::PARENT_MISSING if only_deletes => {
                would_cascade(error.message().to_owned()).source(error)
            }
            codes::ENDPOINT_FORBIDDEN => forbidden(
                format!("{name}: {}", error.message()),
                format!(
                    "GRANT SELECT, INSERT, UPDATE, DELETE ON {} TO the user in the URL",
                    self.relation.sql
                ),
            )
            .source(error),
            codes::VALUE_TAKEN => value_taken(format!("{name}: {}", error.message())).source(error),
            codes::ROW_REFUSED => refused(format!("{name}: {}", error.message()))
                .hint(error.hint_text().to_owned())
                .source(error),
            _ => error,
        }
    }

    fn in_transaction(&mut self, strategy: PostgresStrategy) -> Result<Applied> {
        let plan = self.batch.plan;
        let columns = self.relation.planned(plan)?;
        let mut work = match plan.is_multiset() {
            true => self.multiset_work()?,
            false if self.has_only_new_rows()? => return self.append(&columns),
            false => self.keyed_work()?,
        };
        self.guard_changes(&columns, &work.update)?;
        match strategy {
            PostgresStrategy::InPlace => {
                self.insert_all(&columns, &work.insert)?;
                self.update(&columns, &work.update)?;
                self.delete(&work.delete)?;
            }
            PostgresStrategy::Reinsert => {
                self.delete(&work.delete)?;
                self.put_back(&columns, &work.update)?;
                self.insert_all(&columns, &work.insert)?;
            }
            PostgresStrategy::Placeholders => {
                self.delete(&work.delete)?;
                set_placeholders(self.session, self.relation, plan, &mut work.update)?;
                self.update(&columns, &work.update)?;
                self.insert_all(&columns, &work.insert)?;
            }
        }
        self.verify_stored(&columns, work.written())?;
        self.advance_sequences(&columns, |place| work.written().map(move |row| &row[place]))?;
        Ok(Applied {
            inserted: work.insert.len() as u64,
            updated: work.update.len() as u64,
            equal: work.equal,
            deleted: work.delete.len() as u64,
        })
    }

    /// Whether a large batch lies in a range of keys in which the table has no row, as in a first load.
    fn has_only_new_rows(&mut self) -> Result<bool> {
        let keys = || self.batch.puts.iter().map(|(key, _)| key).chain(self.batch.deletes);
        let Some(ends) = keys().min().zip(keys().max()).filter(|_| keys().count() >= MANY) else {
            return Ok(false);
        };
        // Rows that the filter hides count too.
        let plan = Plan { filter: None, ..self.batch.plan.clone() };
        let reader = TableReader { relation: self.relation, plan: &plan };
        Ok(!reader.may_hold(self.session, &[ends.0.clone(), ends.1.clone()])?)
    }

    /// Inserts all rows of the batch. Each is decoded while the server stores the earlier ones.
    fn append(&mut self, columns: &[Planned<'_>]) -> Result<Applied> {
        let Batch { plan, puts, .. } = *self.batch;
        let mut doubtful = None;
        let mut numbers = vec![Vec::new(); columns.len()];
        let rows = puts.iter().map(|(_, row)| {
            let values = plan.values(row)?;
            for (at, (column, value)) in columns.iter().zip(&values).enumerate() {
                if doubtful.is_none() && encode::is_doubtful(*column, value) {
                    doubtful = Some(values.clone());
                }
                if !column.1.sequences.is_empty() {
                    numbers[at].push(value.clone());
                }
            }
            Ok(values)
        });
        self.insert(columns, rows, Some)?;
        self.verify_stored(columns, &doubtful)?;
        self.advance_sequences(columns, |place| numbers[place].iter())?;
        Ok(Applied { inserted: puts.len() as u64, ..Applied::default() })
    }

    fn keyed_work(&mut self) -> Result<BatchChanges> {
        // Rows that the filter hides count too.
        let plan = Plan { filter: None, ..self.batch.plan.clone() };
        let keys = self.batch.puts.iter().map(|(key, _)| key).chain(self.batch.deletes);
        let keys: Vec<Key> = keys.cloned().collect();
        let mut there: HashMap<Key, (RowLocation, Row)> = HashMap::with_capacity(keys.len());
        let reader = TableReader { relation: self.relation, plan: &plan };
        reader.places(self.session, &keys, &mut |place, key, row| {
            there.insert(key.to_vec(), (place, row.to_vec()));
            Ok(())
        })?;
        let (insert, update, delete) = Default::default();
        let mut work = BatchChanges { insert, update, delete, equal: 0 };
        for (at, (key, row)) in self.batch.puts.iter().enumerate() {
            match there.remove(key) {
                None => work.insert.push((at, plan.values(row)?)),
                Some((_, old)) if old == *row => work.equal += 1,
                Some((place, old)) => {
                    let (old, new) = (plan.values(&old)?, plan.values(row)?);
                    work.update.push(RowUpdate { place, old, new });
                }
            }
        }
        work.delete =
            self.batch.deletes.iter().filter_map(|key| Some(there.remove(key)?.0)).collect();
        Ok(work)
    }

    /// Of equal rows it does not matter which ones go, only how many.
    fn multiset_work(&mut self) -> Result<BatchChanges> {
        let plan = self.batch.plan;
        let insert =
            self.batch.puts.iter().enumerate().map(|(at, (_, row))| Ok((at, plan.values(row)?)));
        let insert = insert.collect::<Result<Vec<_>>>()?;
        let mut delete = Vec::new();
        if !self.batch.deletes.is_empty() {
            let mut equal: HashMap<Vec<u8>, Vec<RowLocation>> = HashMap::new();
            let hashes = self.batch.deletes.iter().map(|key| (hash_of(key).to_vec(), Vec::new()));
            equal.extend(hashes);
            let reader = TableReader { relation: self.relation, plan };
            reader.all_placed(self.session, &mut |place, _, row| {
                if let Some(places) = equal.get_mut(&plan.hash(row).to_bytes()[..]) {
                    places.push(place);
                }
                Ok(())
            })?;
            for key in self.batch.deletes {
                let nth = u32::from_be_bytes(key[key.len() - 4..].try_into().expect("four bytes"));
                delete.extend(equal[hash_of(key)].get(nth as usize));
            }
        }
        Ok(BatchChanges { insert, update: Vec::new(), delete, equal: 0 })
    }

    fn insert_all(&mut self, columns: &[Planned<'_>], rows: &[(usize, Vec<Value>)]) -> Result<()> {
        self.insert(columns, rows.iter().map(|(_, row)| Ok(row)), |nth| Some(rows.get(nth)?.0))
    }

    /// `put_of` gives the n-th row's index among the batch's puts.
    fn insert<V: AsRef<[Value]>>(
        &mut self,
        columns: &[Planned<'_>],
        rows: impl ExactSizeIterator<Item = Result<V>>,
        put_of: impl Fn(usize) -> Option<usize>,
    ) -> Result<()> {
        let count = rows.len();
        if count == 0 {
            return Ok(());
        }
        let site = self.batch.plan.site.as_ref();
        let names = columns.iter().map(|(column, _)| &column.name);
        let names: Vec<_> = names.chain(site.map(|site| &site.column)).cloned().collect();
        let copy = format!("COPY {} ({}) FROM STDIN", self.relation.sql, list(&names));
        let blame = |error, nth: Option<usize>| match nth.and_then(&put_of) {
            Some(put) => suspect::blame(error, put),
            None => error,
        };
        let written = self.session.copy_in(&copy, rows.enumerate(), |text, (nth, values)| {
            let row = encode::row(self.relation, columns, values?.as_ref());
            let mut row = row.map_err(|error| blame(error, Some(nth)))?;
            row.extend(site.map(|site| Some(site.value.clone())));
            encode::add_row(text, &row);
            Ok(())
        });
        let written = written.map_err(|error| {
            let nth = copied_row(&error).filter(|_| is_refused_row(&error));
            blame(error, nth)
        })?;
        self.must_be(written, count)
    }

    /// A trigger or a rule can drop a row silently.
    fn must_be(&self, written: u64, wanted: usize) -> Result<()> {
        match written == wanted as u64 {
            true => Ok(()),
            false => Err(refused(format!(
                "a trigger or a rule let only {written} of {wanted} rows be written"
            ))),
        }
    }

    fn update(&mut self, columns: &[Planned<'_>], changes: &[RowUpdate]) -> Result<()> {
        let mut places = changed(changes);
        if places.iter().any(|place| columns[*place].1.identity) {
            // Such a column takes a value only with a whole row.
            return self.put_back(columns, changes);
        }
        if places.is_empty() {
            return Ok(());
        }
        // Our stand-in for MySQL's ON UPDATE changes a timestamp that the statement does not assign.
        if self.relation.table.triggers.iter().any(|name| name.starts_with(ON_UPDATE_TRIGGER)) {
            let is_stored = |at: &usize| *at >= self.batch.plan.key && !columns[*at].1.identity;
            places = (0..columns.len()).filter(|at| places.contains(at) || is_stored(at)).collect();
        }
        let set = places.iter().enumerate().map(|(i, place)| {
            let (column, storage) = columns[*place];
            format!("{} = v.c{i}::{}", quoted(&column.name), storage.cast)
        });
        let set = set.collect::<Vec<_>>().join(", ");
        let (source, parameters) = self.values(columns, &places, changes)?;
        let sql = format!(
            "UPDATE {} t SET {set} FROM {source} WHERE t.tableoid = v.rel::oid AND t.ctid = v.tid::tid",
            self.relation.from()
        );
        // The planner would hash the whole table for each batch, because it does not know that the rows' pages are
        // cached. With partitions that can be right, since each location would be tried in every partition.
        let written = match self.relation.partitioned {
            true => self.session.execute(&sql, &parameters)?,
            false => self.session.by_index(|session| session.execute(&sql, &parameters))?,
        };
        self.must_be(written, changes.len())
    }

    /// The new values of these columns beside the rows' places, as FROM has them.
    fn values(
        &self,
        columns: &[Planned<'_>],
        places: &[usize],
        changes: &[RowUpdate],
    ) -> Result<(String, Vec<Vec<Option<String>>>)> {
        let mut parameters: Vec<Vec<Option<String>>> = vec![
            changes.iter().map(|change| Some(change.place.0.to_string())).collect(),
            changes.iter().map(|change| Some(tid(change.place))).collect(),
        ];
        for place in places {
            let texts = changes
                .iter()
                .map(|change| encode::written(self.relation, columns[*place], &change.new[*place]));
            parameters.push(texts.collect::<Result<_>>()?);
        }
        let arrays = (1..=parameters.len()).map(|n| format!("${n}"));
        let names = (0..places.len()).map(|i| format!(", c{i}")).collect::<String>();
        let arrays = arrays.collect::<Vec<_>>().join(", ");
        Ok((format!("unnest({arrays}) AS v(rel, tid{names})"), parameters))
    }

    fn delete(&mut self, places: &[RowLocation]) -> Result<()> {
        if places.is_empty() {
            return Ok(());
        }
        let cascades = |reference: &IncomingKey| reference.on_delete == OnDelete::Cascade;
        guard::check(self.session, self.relation, places, cascades)?;
        let sql = format!("DELETE FROM {} WHERE {}", self.relation.from(), at("", places));
        let gone = self.session.execute(&sql, &[])?;
        self.must_be(gone, places.len())
    }

    /// Deletes and reinserts rows, keeping the columns outside the plan. The ordering makes the server delete all of
    /// them before the first insert.
    fn put_back(&mut self, columns: &[Planned<'_>], changes: &[RowUpdate]) -> Result<()> {
        if changes.is_empty() {
            return Ok(());
        }
        let places: Vec<RowLocation> = changes.iter().map(|change| change.place).collect();
        let acts = |r: &IncomingKey| r.on_delete == OnDelete::Cascade || r.restricts;
        guard::check(self.session, self.relation, &places, acts)?;
        let set = changed(changes);
        let (source, parameters) = self.values(columns, &set, changes)?;
        let kept = self.relation.table.columns.iter().filter(|column| !column.generated);
        let (mut names, mut from) = (Vec::new(), Vec::new());
        for column in kept {
            let name = quoted(&column.name);
            let new = set.iter().position(|place| columns[*place].0.name == column.name);
            from.push(match new {
                Some(i) => format!("v.c{i}::{}", columns[set[i]].1.cast),
                None => format!("gone.{name}"),
            });
            names.push(name);
        }
        let sql = format!(
            "WITH gone AS (DELETE FROM {from_table} WHERE {} \
                RETURNING tableoid AS _syncline_rel, ctid AS _syncline_tid, *) \
             INSERT INTO {} ({}) OVERRIDING SYSTEM VALUE SELECT {} FROM gone JOIN {source} \
             ON v.rel::oid = _syncline_rel AND v.tid::tid = _syncline_tid \
             ORDER BY _syncline_rel, _syncline_tid",
            at("", &places),
            self.relation.sql,
            names.join(", "),
            from.join(", "),
            from_table = self.relation.from(),
        );
        let written = self.session.execute(&sql, &parameters)?;
        self.must_be(written, changes.len())
    }

    /// A foreign key may change children with what they refer to, if that is not the key.
    fn guard_changes(&mut self, columns: &[Planned<'_>], changes: &[RowUpdate]) -> Result<()> {
        for reference in &self.relation.referenced {
            if reference.on_update != OnDelete::Cascade {
                continue;
            }
            let refers = |place: &usize| reference.parent_columns.contains(&columns[*place].0.name);
            let moved = |change: &&RowUpdate| {
                (0..columns.len())
                    .filter(refers)
                    .any(|place| change.old[place] != change.new[place])
            };
            let places: Vec<RowLocation> = changes.iter().filter(moved).map(|c| c.place).collect();
            if !places.is_empty() {
                let this = |other: &IncomingKey| {
                    other.name == reference.name && other.child == reference.child
                };
                guard::check(self.session, self.relation, &places, this)?;
            }
        }
        Ok(())
    }

    /// Advances the columns' sequences past the written values, never backwards.
    fn advance_sequences<'v, I: Iterator<Item = &'v Value>>(
        &mut self,
        columns: &[Planned<'_>],
        written: impl Fn(usize) -> I,
    ) -> Result<()> {
        // A central table's sequence belongs to no site, and one site's ids must not use it up.
        if self.batch.plan.site.is_some() {
            return Ok(());
        }
        for (place, (_, storage)) in columns.iter().enumerate() {
            for sequence in &storage.sequences {
                sequences::advance(self.session, sequence, written(place))?;
            }
        }
        Ok(())
    }
}

/// Writes state entries in a transaction of their own.
pub(super) fn write_state(
    session: &mut SyncSession,
    entries: &[(String, Option<String>)],
) -> Result<()> {
    session.has_seen_state = !entries.is_empty() && has_state(session)?;
    let sql = state_sql(session, entries)?;
    locks::retry_while_locked(locks::WRITE_RETRY_LIMIT, || session.batch(&sql))
}

/// The statements that write state entries. Of two entries with one name, the later one counts.
fn state_sql(session: &mut SyncSession, entries: &[(String, Option<String>)]) -> Result<String> {
    if entries.is_empty() {
        return Ok(String::new());
    }
    let mut statements = Vec::new();
    if session.has_seen_state {
        // This fails if the table is gone, even if another schema of the search path has one.
        statements.push(format!("SELECT ({STATE_NAME})::regclass"));
    } else if !has_state(session)? {
        statements.push(STATE.to_owned());
    }
    let (mut removed, mut kept) = (Vec::new(), Vec::new());
    let mut latest = BTreeMap::new();
    for (name, value) in entries {
        latest.insert(name, value);
    }
    for (name, value) in latest {
        match value {
            Some(value) => kept.push(format!("({}, {})", quote(name), quote(value))),
            None => removed.push(quote(name)),
        }
    }
    if !removed.is_empty() {
        statements
            .push(format!("DELETE FROM _syncline_sync WHERE name IN ({})", removed.join(", ")));
    }
    if !kept.is_empty() {
        statements.push(format!(
            "INSERT INTO _syncline_sync VALUES {} ON CONFLICT (name) DO UPDATE SET value = excluded.value",
            kept.join(", ")
        ));
    }
    Ok(statements.join("; "))
}

fn hash_of(key: &[u8]) -> &[u8] {
    &key[..key.len().saturating_sub(4)]
}

/// The columns in which any row differs.
fn changed(changes: &[RowUpdate]) -> Vec<usize> {
    let columns = changes.first().map_or(0, |change| change.new.len());
    (0..columns).filter(|place| changes.iter().any(|c| c.old[*place] != c.new[*place])).collect()
}

pub(super) fn has_state(session: &mut SyncSession) -> Result<bool> {
    Ok(!session.rows(&format!("SELECT 1 WHERE to_regclass({STATE_NAME}) IS NOT NULL"))?.is_empty())
}

pub(super) fn state(session: &mut SyncSession, prefix: &str) -> Result<Vec<(String, String)>> {
    // Every batch reads the state. Outside a transaction, no harm is done if the table turns out to be gone.
    if session.has_seen_state
        && !session.is_in_transaction()
        && let Ok(entries) = read_state(session, prefix)
    {
        return Ok(entries);
    }
    session.has_seen_state = has_state(session)?;
    if session.has_seen_state { read_state(session, prefix) } else { Ok(Vec::new()) }
}

fn read_state(session: &mut SyncSession, prefix: &str) -> Result<Vec<(String, String)>> {
    let sql = format!(
        "SELECT name, value FROM _syncline_sync WHERE name LIKE {} ORDER BY name COLLATE \"C\"",
        quote(&(prefix.replace('\\', r"\\").replace('%', r"\%").replace('_', r"\_") + "%"))
    );
    Ok(session.rows(&sql)?.iter().map(|row| (row.get(0), row.get(1))).collect())
}
