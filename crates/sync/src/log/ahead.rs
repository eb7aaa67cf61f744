//! Reads the next slice of a first load while the last one is written.
//!
//! That read lies between two rounds' snapshots. The second round's log names every key that has changed since the first
//! snapshot, so reading those keys again makes the slice equal to the second snapshot. After anything that the log does
//! not explain by keys, the slice is discarded.

use syncline_base::error::Result;

use super::fetched::{Fetched, FetchedTable, KEYS_PER_READ};
use super::slices::Slicer;
use super::state::{TableState, TableStates};
use crate::compare::row_store::RowStore;
use crate::endpoint::watch::{Cause, Change};
use crate::endpoint::{Endpoint, Key};
use crate::pair::Pair;

/// The slice that follows one of a round's slices.
pub(super) struct NextSlice {
    pub at: usize,
    after: Key,
    size: usize,
}

/// A slice that was read outside any round. It is valid only for the round after a confirmed one.
pub(super) struct ReadAhead {
    pub at: usize,
    table: FetchedTable,
    rows: RowStore,
}

fn is_loading(state: &TableState) -> bool {
    state.refusal.is_none() && state.comparison.is_some_and(|it| it.cause == Cause::FirstLoad)
}

impl NextSlice {
    pub fn after(
        fetched: &Fetched<'_>,
        pairs: &[Pair],
        states: &TableStates,
        slicer: &Slicer,
    ) -> Option<NextSlice> {
        fetched.tables.iter().filter(|(at, _)| is_loading(&states[**at])).find_map(
            |(&at, table)| {
                let after = table.slice.as_ref()?.upto.clone()?;
                Some(NextSlice { at, after, size: slicer.size(&pairs[at]) })
            },
        )
    }

    pub fn read(&self, a: &mut dyn Endpoint, pairs: &[Pair]) -> Result<ReadAhead> {
        let mut fetched = Fetched::new(pairs, a.engine());
        fetched.read_next(a, self.at, Some(&self.after), self.size)?;
        let table = fetched.tables.remove(&self.at).expect("the slice was read");
        Ok(ReadAhead { at: self.at, table, rows: fetched.rows })
    }
}

impl ReadAhead {
    /// Makes this the round's first slice, if it still is the table's next one. `a` reads the round's snapshot, and
    /// `change` is what the log shows of the table.
    pub fn update(
        self,
        a: &mut dyn Endpoint,
        (pair, state): (&Pair, &TableState),
        change: Option<&Change>,
        fetched: &mut Fetched<'_>,
    ) -> Result<()> {
        let ReadAhead { at, mut table, mut rows } = self;
        assert!(fetched.tables.is_empty(), "the round has read nothing yet");
        let slice = table.slice.as_ref().expect("a slice was read");
        let changed: Vec<Key> = match change {
            _ if !is_loading(state) || slice.after != state.pass.cursor => return Ok(()),
            Some(Change::Compare(_)) => return Ok(()),
            Some(Change::Keys(it)) => {
                it.keys.iter().filter(|key| slice.contains(key)).cloned().collect()
            }
            None => Vec::new(),
        };
        for keys in changed.chunks(KEYS_PER_READ) {
            for key in keys {
                table.cost.rows -= usize::from(rows.remove(at, key)?);
            }
            a.rows(pair.plan_a(), keys, &mut |key, row| {
                table.cost.rows += 1;
                rows.insert(at, key, row)
            })?;
        }
        fetched.tables.insert(at, table);
        fetched.rows = rows;
        Ok(())
    }
}
