//! The rows of a SQLite file that a round expects to need, read under one short lock.
//!
//! An excerpt answers only what it knows for certain. Any other read fails and sets `has_missed`, so a wrong
//! expectation costs time, and never a wrong answer.

use std::collections::{BTreeSet, HashMap};
use std::time::{Duration, Instant};

use syncline_base::codes;
use syncline_base::error::{Error, Result};

use crate::compare::LOOKED_UP;
use crate::compare::questions::count;
use crate::compare::read_only::RowSource;
use crate::compare::row_store::RowStore;
use crate::endpoint::{
    Endpoint, Engine, Key, Plan, Range, Row, Sink, canon, reached_end, stop_reading,
};
use crate::pair::Pair;
use crate::record::position::SyncPosition;
use crate::sides::Side;

/// The application's writes wait for so long at most, unless a single statement takes longer.
const MAX_LOCK: Duration = Duration::from_millis(500);
/// Keeping one row takes about as long as copying this many bytes of the file.
const BYTES_PER_ROW: u64 = 4096;
/// So many rows are cheap to keep, however small the file is.
const SMALL_ROWS: u64 = 10_000;
/// The bytes of a table that is read whole only as a precaution.
const SMALL_BYTES: usize = 4 << 20;

/// What a round expects to need of one table.
pub(super) enum Wanted {
    Whole,
    /// The recent and new rows, the walk's next `step`, and the rows with these keys.
    Parts {
        kept: Box<SyncPosition>,
        step: u64,
        keys: Vec<Key>,
        is_counted: bool,
    },
}

pub(crate) struct Excerpt {
    /// By the table's name on this side.
    tables: HashMap<String, KnownRows>,
    rows: RowStore,
    pub has_missed: bool,
}

/// Which rows of one table the excerpt has.
struct KnownRows {
    /// The table's index in the store.
    at: usize,
    plan: Plan,
    /// All rows in this range.
    range: Range,
    /// All rows from this version on. `None` is below all versions.
    versions_from: Option<Key>,
    /// These keys, whether or not they have a row.
    keys: BTreeSet<Key>,
    newest: Option<Key>,
    count: Option<u64>,
}

impl Excerpt {
    /// Returns `None` if a copy of the file, which has `file_bytes`, is the better choice.
    pub(super) fn read(
        end: &mut dyn Endpoint,
        side: Side,
        tables: Vec<(&Pair, Wanted)>,
        file_bytes: u64,
    ) -> Result<Option<Excerpt>> {
        let estimate = |pair: &Pair| [&pair.a, &pair.b][side].rows.unwrap_or(0);
        let rows = tables.iter().map(|(pair, wanted)| match wanted {
            Wanted::Whole => estimate(pair),
            Wanted::Parts { step, .. } => estimate(pair).min(*step),
        });
        if rows.fold(0, u64::saturating_add) > SMALL_ROWS.max(file_bytes / BYTES_PER_ROW) {
            return Ok(None);
        }
        let mut excerpt =
            Excerpt { tables: HashMap::new(), rows: RowStore::default(), has_missed: false };
        end.begin()?;
        let mut reader = Reader { rows: &mut excerpt.rows, until: Instant::now() + MAX_LOCK };
        let read = tables.into_iter().enumerate().try_for_each(|(at, (pair, wanted))| {
            let known = reader.read_table(end, at, pair.plan_of(side), wanted, estimate(pair))?;
            excerpt.tables.insert(known.plan.table.clone(), known);
            Ok(())
        });
        end.end()?;
        match reached_end(read) {
            // The endpoint has learned that it must sort, which takes long.
            Err(error) if error.code() == codes::KEYS_OUT_OF_ORDER => Ok(None),
            read => Ok(read.map_err(|error| side.name_in(error))?.then_some(excerpt)),
        }
    }

    fn miss<T>(&mut self) -> Result<T> {
        self.has_missed = true;
        Err(Error::invalid(codes::NOT_HERE, "the round needs rows that it has not read"))
    }

    /// The table, if the plan asks for its whole rows or for their keys.
    fn table(&self, plan: &Plan) -> Option<&KnownRows> {
        let known = self.tables.get(&plan.table)?;
        (*plan == known.plan || !plan.is_multiset() && *plan == known.plan.only_key())
            .then_some(known)
    }
}

struct Reader<'r> {
    rows: &'r mut RowStore,
    until: Instant,
}

impl Reader<'_> {
    fn keep(&mut self, at: usize, key: &[u8], row: &[u8]) -> Result<()> {
        self.check_time()?;
        self.rows.insert(at, key, row)
    }

    fn check_time(&self) -> Result<()> {
        if Instant::now() < self.until { Ok(()) } else { Err(stop_reading()) }
    }

    fn read_table(
        &mut self,
        end: &mut dyn Endpoint,
        at: usize,
        plan: &Plan,
        wanted: Wanted,
        estimate: u64,
    ) -> Result<KnownRows> {
        self.check_time()?;
        let mut known = KnownRows {
            at,
            plan: plan.clone(),
            range: Range::ALL,
            versions_from: None,
            keys: BTreeSet::new(),
            newest: if plan.version.is_some() { end.newest(plan)? } else { None },
            count: None,
        };
        if let Wanted::Parts { kept, step, keys, is_counted } = wanted
            && step < estimate
        {
            if is_counted {
                known.count = Some(count(end, plan)?);
            }
            // A table that has changed may have lost rows, and the search for those reads all of its keys.
            let has_changed = known.newest != kept.highest_version() || known.count != kept.rows;
            if has_changed && estimate <= SMALL_ROWS && self.read_if_small(end, at, plan)? {
                return Ok(known);
            }
            let upto = end.nth_key(plan, kept.walked.as_ref(), step as usize)?;
            known.range = Range { after: kept.walked.clone(), upto };
            known.versions_from = kept.lowest_recent();
            let mut keep = |key: &[u8], row: &[u8]| self.keep(at, key, row);
            end.since(plan, known.versions_from.as_deref(), false, &mut keep)?;
            keys.chunks(LOOKED_UP).try_for_each(|keys| end.rows(plan, keys, &mut keep))?;
            known.keys.extend(keys);
        }
        end.read(plan, std::slice::from_ref(&known.range), &mut |key, row| {
            self.keep(at, key, row)
        })?;
        Ok(known)
    }

    /// Returns whether the whole table was read.
    fn read_if_small(&mut self, end: &mut dyn Endpoint, at: usize, plan: &Plan) -> Result<bool> {
        let limit = self.rows.bytes() + SMALL_BYTES;
        reached_end(end.read(plan, &[Range::ALL], &mut |key, row| {
            if self.rows.bytes() + row.len() > limit {
                Err(stop_reading())
            } else {
                self.keep(at, key, row)
            }
        }))
    }
}

impl KnownRows {
    /// Passes a stored row on, in the form that `plan` asks for.
    fn emit(&self, plan: &Plan, key: &[u8], row: &[u8], sink: &mut Sink<'_>) -> Result<()> {
        if plan.columns.len() == self.plan.columns.len() {
            return sink(key, row);
        }
        let only_key: Row = canon::encode_row(&self.plan.values(row)?[..plan.key]);
        sink(key, &only_key)
    }
}

impl RowSource for Excerpt {
    fn engine(&self) -> Engine {
        Engine::Sqlite
    }

    /// A read that leaves the known range fails only if its sink has not stopped it before.
    fn read(&mut self, plan: &Plan, ranges: &[Range], sink: &mut Sink<'_>) -> Result<()> {
        let Some(known) = self.table(plan) else { return self.miss() };
        for range in ranges {
            if range.after < known.range.after {
                return self.miss();
            }
            let limit = known.range.upto.as_ref();
            let leaves = limit.is_some_and(|limit| range.upto.as_ref().is_none_or(|it| it > limit));
            let upto = if leaves { limit.cloned() } else { range.upto.clone() };
            let inside = Range { after: range.after.clone(), upto };
            self.rows.each(known.at, &inside, &mut |key, row| known.emit(plan, key, row, sink))?;
            if leaves {
                return self.miss();
            }
        }
        Ok(())
    }

    fn rows(&mut self, plan: &Plan, keys: &[Key], sink: &mut Sink<'_>) -> Result<()> {
        let Some(known) = self.table(plan) else { return self.miss() };
        for key in keys {
            match self.rows.get(known.at, key)? {
                Some(row) => known.emit(plan, key, &row, sink)?,
                None if known.range.contains(key) || known.keys.contains(key) => {}
                None => return self.miss(),
            }
        }
        Ok(())
    }

    fn since(
        &mut self,
        plan: &Plan,
        version: Option<&[u8]>,
        strict: bool,
        sink: &mut Sink<'_>,
    ) -> Result<()> {
        let is_known = |known: &&KnownRows| version >= known.versions_from.as_deref();
        let Some(known) = self.table(plan).filter(is_known) else { return self.miss() };
        self.rows.each(known.at, &Range::ALL, &mut |key, row| {
            if plan.has_reached(row, version, strict)? { sink(key, row) } else { Ok(()) }
        })
    }

    fn newest(&mut self, plan: &Plan) -> Result<Option<Key>> {
        let Some(known) = self.table(plan) else { return self.miss() };
        Ok(known.newest.clone())
    }

    fn count(&mut self, plan: &Plan) -> Result<Option<u64>> {
        let Some(known) = self.table(plan) else { return self.miss() };
        if known.count.is_some() {
            return Ok(known.count);
        }
        let mut rows = 0;
        self.read(plan, &[Range::ALL], &mut |_, _| {
            rows += 1;
            Ok(())
        })?;
        Ok(Some(rows))
    }
}
