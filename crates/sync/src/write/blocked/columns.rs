//! Reads some columns of a table by key, and finds keys by the values of those columns.
//!
//! Both are [`Endpoint::rows`] under a plan with other columns, so they work for every engine, gateway and site. Values
//! match by their canonical bytes, never by a collation.

use std::collections::HashMap;

use syncline_base::change::Value;
use syncline_base::error::Result;

use crate::endpoint::canon::{self, form};
use crate::endpoint::table::is_meant;
use crate::endpoint::{Endpoint, Key, Plan};
use crate::job::parents::place_of;
use crate::pair::Pair;

/// The values of some columns of one row, encoded like a key. A row with a NULL in those columns has no tuple.
pub(crate) type Tuple = Vec<u8>;

/// The memory that a key takes in a set, apart from its bytes.
const KEY_OVERHEAD: usize = 64;
/// The memory for the keys that one search adds to a round.
const MAX_FOUND_BYTES: usize = 16 << 20;

/// Counts the memory of found keys or rows.
#[derive(Default)]
pub(crate) struct SearchBudget {
    bytes: usize,
}

impl SearchBudget {
    /// Counts the entry, and returns whether it fits.
    pub fn admits(&mut self, entry: &[u8]) -> bool {
        self.bytes += entry.len() + KEY_OVERHEAD;
        !self.is_exceeded()
    }

    pub fn is_exceeded(&self) -> bool {
        self.bytes > MAX_FOUND_BYTES
    }
}

/// Positions in a table's plan, which are the same in A and B.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ColumnSet(pub Vec<usize>);

impl ColumnSet {
    /// `None` unless all of the columns are synced.
    pub fn named(plan: &Plan, names: &[String]) -> Option<ColumnSet> {
        let synced: Vec<&str> = plan.columns.iter().map(|column| &*column.name).collect();
        let position = |name: &String| synced.iter().position(|it| is_meant(name, it, &synced));
        let positions: Vec<usize> = names.iter().map(position).collect::<Option<_>>()?;
        (!positions.is_empty()).then_some(ColumnSet(positions))
    }

    pub fn is_within_key(&self, plan: &Plan) -> bool {
        self.0.iter().all(|position| *position < plan.key)
    }

    /// The tuple in a key that contains all of these columns.
    pub fn in_key(&self, key: &[u8]) -> Result<Option<Tuple>> {
        Ok(self.in_values(&canon::decode_key(key)?))
    }

    pub fn in_values(&self, values: &[Value]) -> Option<Tuple> {
        self.0.iter().all(|position| values[*position] != Value::Null).then(|| self.encode(values))
    }

    fn encode(&self, values: &[Value]) -> Vec<u8> {
        canon::encode_key(self.0.iter().map(|position| values[*position].as_ref()))
    }

    /// The tuples of the rows with these keys.
    pub fn by_keys(
        &self,
        end: &mut dyn Endpoint,
        plan: &Plan,
        keys: &[Key],
    ) -> Result<HashMap<Key, Tuple>> {
        let (narrow, columns) = self.keyed_by(plan, &ColumnSet::key_of(plan));
        let mut tuples = HashMap::new();
        end.rows(&narrow, keys, &mut |key, row| {
            if let Some(tuple) = columns.in_values(&narrow.values(row)?) {
                tuples.insert(key.to_vec(), tuple);
            }
            Ok(())
        })?;
        Ok(tuples)
    }

    /// Visits the keys of the rows that have one of these tuples, which may come from columns of other types.
    ///
    /// `visit` cannot stop the read, because that would cost a MySQL endpoint its connection and its snapshot.
    pub fn find(
        &self,
        end: &mut dyn Endpoint,
        plan: &Plan,
        tuples: &[Tuple],
        visit: &mut dyn FnMut(Key),
    ) -> Result<()> {
        assert!(!plan.is_multiset(), "only rows with a key can be looked up");
        if tuples.is_empty() {
            return Ok(());
        }
        let (lookup, key) = ColumnSet::key_of(plan).keyed_by(plan, self);
        let mut wanted = Vec::with_capacity(tuples.len());
        for tuple in tuples {
            let mut conformed = Tuple::new();
            for (value, column) in canon::decode_key(tuple)?.iter().zip(&lookup.columns) {
                let value = form::conform(value.as_ref(), column.agreed);
                canon::put_key_as(&mut conformed, Value::as_ref(&value), column.agreed);
            }
            wanted.push(conformed);
        }
        wanted.sort_unstable();
        wanted.dedup();
        end.rows(&lookup, &wanted, &mut |_, row| {
            let values = lookup.values(row)?;
            visit(plan.key_of(key.0.iter().map(|position| &values[*position])));
            Ok(())
        })
    }

    fn key_of(plan: &Plan) -> ColumnSet {
        ColumnSet((0..plan.key).collect())
    }

    /// A plan with only `key` and these columns, and their positions in that plan.
    fn keyed_by(&self, plan: &Plan, key: &ColumnSet) -> (Plan, ColumnSet) {
        if plan.is_multiset() {
            // All columns identify the row.
            return (plan.clone(), self.clone());
        }
        let mut kept = key.0.clone();
        kept.extend(self.0.iter().filter(|position| !key.0.contains(position)));
        let moved = self.0.iter().filter_map(|old| kept.iter().position(|it| it == old)).collect();
        let columns = kept.iter().map(|position| plan.columns[*position].clone()).collect();
        (Plan { columns, key: key.0.len(), version: None, ..plan.clone() }, ColumnSet(moved))
    }
}

/// One of B's foreign keys between two synced tables, which are given by their index.
pub(crate) struct Reference {
    pub child: usize,
    pub referring: ColumnSet,
    pub parent: usize,
    pub referenced: ColumnSet,
}

impl Reference {
    /// The foreign keys whose columns are all synced.
    pub fn all(pairs: &[&Pair]) -> Vec<Reference> {
        let keys = pairs
            .iter()
            .enumerate()
            .flat_map(|(child, pair)| pair.b.foreign_keys.iter().map(move |key| (child, key)));
        let references = keys.filter_map(|(child, key)| {
            let parent = place_of(pairs, key)?;
            let referring = ColumnSet::named(pairs[child].plan_b(), &key.columns)?;
            let referenced = ColumnSet::named(pairs[parent].plan_b(), &key.parent_columns)?;
            Some(Reference { child, referring, parent, referenced })
        });
        references.collect()
    }
}
