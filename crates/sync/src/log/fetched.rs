//! The part of A's snapshot that a round has read. It stands in for A after the snapshot has ended.

use std::collections::{BTreeMap, HashSet};
use std::time::Instant;

use syncline_base::error::Result;

use super::slice_size::SliceCost;
use crate::compare::read_only::RowSource;
use crate::compare::row_store::RowStore;
use crate::endpoint::{Endpoint, Engine, Key, Plan, PlannedColumn, Range, Row, Sink, canon};
use crate::pair::Pair;

/// Keys per request to A.
pub(super) const KEYS_PER_READ: usize = 5_000;

/// What was read of one table.
#[derive(Default)]
pub(super) struct FetchedTable {
    /// The keys to write or delete without a comparison, ascending.
    pub keys: Vec<Key>,
    /// The range to compare.
    pub slice: Option<Range>,
    pub cost: SliceCost,
    /// Whether B has no row from the slice's start on, as in a first load, so that there is nothing to compare.
    pub is_beyond_b: bool,
    /// The rows of the slice that differed, including those in `keys`.
    pub differences: u64,
    /// The deletes among `keys` that come from beyond the cursor instead of the log. They count for `--max-delete`.
    pub stale_deletes: u64,
    /// Whether the rows of `keys` come from the log, and must be written exactly once. See [`Fetched::append`].
    pub is_appended: bool,
}

impl FetchedTable {
    pub fn has_key(&self, key: &[u8]) -> bool {
        self.keys.binary_search_by(|other| other.as_slice().cmp(key)).is_ok()
    }

    pub fn has_key_in(&self, range: &Range) -> bool {
        let first = self.keys.partition_point(|key| Some(key) <= range.after.as_ref());
        self.keys.get(first).is_some_and(|key| range.contains(key))
    }

    fn is_in_slice(&self, key: &[u8]) -> bool {
        self.slice.as_ref().is_some_and(|slice| slice.contains(key))
    }

    /// Whether the round knows this row, or knows that A lacks it.
    pub fn knows(&self, key: &[u8]) -> bool {
        self.is_in_slice(key) || self.has_key(key)
    }
}

pub(super) struct Fetched<'p> {
    pairs: &'p [Pair],
    engine: Engine,
    /// By the table's index in `pairs`.
    pub tables: BTreeMap<usize, FetchedTable>,
    pub rows: RowStore,
}

impl<'p> Fetched<'p> {
    pub fn new(pairs: &'p [Pair], engine: Engine) -> Fetched<'p> {
        Fetched { pairs, engine, tables: BTreeMap::new(), rows: RowStore::default() }
    }

    /// Reads a table's slice, unless that slice has been read.
    pub fn read_slice(
        &mut self,
        a: &mut dyn Endpoint,
        at: usize,
        slice: Range,
    ) -> Result<&mut SliceCost> {
        let table = self.tables.entry(at).or_default();
        if table.slice.as_ref() != Some(&slice) {
            let started = Instant::now();
            let bytes_before = self.rows.bytes();
            table.cost.rows = 0;
            a.read(self.pairs[at].plan_a(), std::slice::from_ref(&slice), &mut |key, row| {
                table.cost.rows += 1;
                self.rows.insert(at, key, row)
            })?;
            table.cost.bytes = self.rows.bytes() - bytes_before;
            table.cost.reading = started.elapsed();
            table.slice = Some(slice);
        }
        Ok(&mut table.cost)
    }

    /// Reads the slice of at most `size` rows after a key.
    pub fn read_next(
        &mut self,
        a: &mut dyn Endpoint,
        at: usize,
        after: Option<&Key>,
        size: usize,
    ) -> Result<()> {
        let (plan, mut cost) = (self.pairs[at].plan_a(), SliceCost::default());
        let (started, bytes_before) = (Instant::now(), self.rows.bytes());
        // The last slice has no end, so that B's rows behind A's last row are compared too.
        let upto = a.read_next(plan, after, size, &mut |key, row| {
            cost.rows += 1;
            self.rows.insert(at, key, row)
        })?;
        cost.bytes = self.rows.bytes() - bytes_before;
        cost.reading = started.elapsed();
        if upto.is_some() {
            let started = Instant::now();
            a.nth_key(plan, after, 1)?;
            cost.fixed = started.elapsed();
        }
        let table = self.tables.entry(at).or_default();
        table.slice = Some(Range { after: after.cloned(), upto });
        table.cost = cost;
        Ok(())
    }

    /// Reads the rows with these keys, after the table's slice.
    pub fn read_keys(&mut self, a: &mut dyn Endpoint, at: usize, keys: Vec<Key>) -> Result<()> {
        debug_assert!(keys.is_sorted());
        let table = self.tables.entry(at).or_default();
        for keys in keys.chunks(KEYS_PER_READ) {
            let unread: Vec<Key> =
                keys.iter().filter(|key| !table.is_in_slice(key)).cloned().collect();
            if !unread.is_empty() {
                a.rows(self.pairs[at].plan_a(), &unread, &mut |key, row| {
                    self.rows.insert(at, key, row)
                })?;
            }
        }
        table.keys = keys;
        Ok(())
    }

    /// Takes the rows that were inserted into a table without a key. Equal rows are numbered, and nobody has counted
    /// those in B, so these get numbers that B cannot have.
    pub fn append(&mut self, at: usize, rows: &[Row]) -> Result<()> {
        let table = self.tables.entry(at).or_default();
        for (row, nth) in rows.iter().zip((0..=u32::MAX).rev()) {
            let key = canon::multiset_key(self.pairs[at].plan_a().hash(row), nth);
            self.rows.insert(at, &key, row)?;
            table.keys.push(key);
        }
        table.keys.sort_unstable();
        table.is_appended = true;
        Ok(())
    }

    /// Counts the rows that A lacks among these rows of B, whose keys have been read.
    pub fn count_stale_deletes(&mut self, at: usize, keys: &[Key]) -> Result<()> {
        let table = self.tables.entry(at).or_default();
        for key in keys {
            table.stale_deletes += u64::from(self.rows.get(at, key)?.is_none());
        }
        Ok(())
    }

    fn index_of(&self, plan: &Plan) -> usize {
        let is_it = |at: &usize| self.pairs[*at].plan_a().table == plan.table;
        self.tables.keys().copied().find(is_it).expect("the round has read the table")
    }

    /// Finds rows by other columns than the key, in a table that was read whole.
    fn rows_by_other_key(
        &self,
        at: usize,
        plan: &Plan,
        keys: &[Key],
        sink: &mut Sink<'_>,
    ) -> Result<()> {
        assert_eq!(self.tables[&at].slice, Some(Range::ALL), "{} was read whole", plan.table);
        let own = self.pairs[at].plan_a();
        let place = |column: &PlannedColumn| {
            own.columns.iter().position(|it| it == column).expect("the column is synced")
        };
        let places: Vec<usize> = plan.columns.iter().map(place).collect();
        let wanted: HashSet<&Key> = keys.iter().collect();
        self.rows.each(at, &Range::ALL, &mut |_, row| {
            let values = own.values(row)?;
            let key = plan.key_of(places.iter().map(|at| &values[*at]));
            if wanted.contains(&key) {
                sink(&key, &canon::encode_row(places.iter().map(|at| &values[*at])))?;
            }
            Ok(())
        })
    }
}

impl RowSource for Fetched<'_> {
    fn engine(&self) -> Engine {
        self.engine
    }

    fn read(&mut self, plan: &Plan, ranges: &[Range], sink: &mut Sink<'_>) -> Result<()> {
        let at = self.index_of(plan);
        ranges.iter().try_for_each(|range| self.rows.each(at, range, sink))
    }

    fn rows(&mut self, plan: &Plan, keys: &[Key], sink: &mut Sink<'_>) -> Result<()> {
        let at = self.index_of(plan);
        if plan != self.pairs[at].plan_a() {
            return self.rows_by_other_key(at, plan, keys, sink);
        }
        self.rows.each_of(at, keys, |key, row| {
            // The caller deletes a row that A lacks.
            assert!(
                row.is_some() || self.tables[&at].knows(key),
                "a key of {} was not read",
                plan.table
            );
            row.map_or(Ok(()), |row| sink(key, row))
        })
    }
}
