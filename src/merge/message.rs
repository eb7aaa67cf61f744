//! What writers publish. Times are microseconds; a writer's times rise above all that it has merged.

use std::borrow::Cow;

use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

use super::rules::{Rule, Rules};
use super::tables::Values;
use crate::change::layout::Layout;
use crate::change::{SchemaStep, Value};

/// The commit in its writer's own log. The epoch's tag is new at each start, failover and restore.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct TransactionId {
    pub tag: u64,
    pub version: u64,
}

impl TransactionId {
    /// The version of a *seed*: rows that a writer had without their having passed through the stream.
    pub const SEED: u64 = u64::MAX;
}

/// Orders writes to one column.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Stamp {
    pub at: u64,
    pub writer: u32,
}

pub(crate) fn name_hash(name: &str) -> u32 {
    xxh3_64(name.as_bytes()) as u32
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) enum Operation {
    /// `table` is an index into the batch's tables.
    Row {
        table: usize,
        before: Option<Values>,
        after: Option<Values>,
    },
    Schema(Box<SchemaStep>),
    Setting {
        name: String,
        before: i64,
        after: i64,
    },
    /// Forgets a held transaction.
    Discard(i64),
    /// Forgets the values of a conflict that its writer had seen.
    Decide(i64),
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct WriterTransaction {
    pub id: TransactionId,
    pub at: u64,
    pub operations: Vec<Operation>,
}

/// A table as the writer had it.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct TableHeader {
    pub name: String,
    pub columns: Vec<String>,
    pub rules: Vec<Rule>,
}

impl TableHeader {
    pub fn place_of(&self, column: &str) -> Option<usize> {
        self.columns.iter().position(|name| name == column)
    }

    /// The row with the columns of `layout`. Those that its writer did not have come from `others`, or are NULL.
    pub fn align<'a>(
        &self,
        layout: &Layout,
        row: &'a [Value],
        others: &[Value],
    ) -> Cow<'a, [Value]> {
        if self.columns == layout.columns && row.len() == self.columns.len() {
            return row.into();
        }
        let value = |(i, name): (usize, &String)| {
            self.place_of(name).map_or(others.get(i), |place| row.get(place))
        };
        layout
            .columns
            .iter()
            .enumerate()
            .map(|column| value(column).cloned().unwrap_or(Value::Null))
            .collect()
    }

    pub fn rule(&self, column: &str) -> &Rule {
        self.place_of(column).and_then(|place| self.rules.get(place)).unwrap_or(&Rule::LastWriter)
    }
}

/// Consecutive transactions of one writer, as its clients made them.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct WriterBatch {
    pub writer: String,
    pub previous: Option<TransactionId>,
    /// How many transactions of the stream its writer had merged.
    pub seen: u64,
    pub tables: Vec<TableHeader>,
    pub transactions: Vec<WriterTransaction>,
}

impl WriterBatch {
    /// The index for an [`Operation::Row`].
    pub fn declare(&mut self, name: &str, columns: &[String], rules: &Rules) -> usize {
        self.tables
            .iter()
            .position(|table| table.name == name && table.columns == columns)
            .unwrap_or_else(|| {
                let rules = columns.iter().map(|column| rules.of(name, column)).collect();
                self.tables.push(TableHeader { name: name.into(), columns: columns.into(), rules });
                self.tables.len() - 1
            })
    }

    pub fn operations(&self) -> impl DoubleEndedIterator<Item = &Operation> {
        self.transactions.iter().flat_map(|transaction| &transaction.operations)
    }

    /// Its first and its last transaction; none if it is malformed.
    pub fn ends(&self) -> Option<[TransactionId; 2]> {
        let is_declared = |operation: &Operation| !matches!(operation, Operation::Row { table, .. } if *table >= self.tables.len());
        Some([self.transactions.first()?.id, self.transactions.last()?.id])
            .filter(|_| self.operations().all(is_declared))
    }
}

/// What the confirmed transactions have done. The digest is a sum, so an order that did not matter does not show.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Summary {
    pub count: u64,
    pub digest: u128,
}

/// Published each second, after all of its writer's batches.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct WriterBeat {
    /// Random.
    pub id: u64,
    pub writer: String,
    pub url: String,
    /// Its writer's later transactions have later times.
    pub at: u64,
    pub previous: Option<TransactionId>,
    pub summary: Summary,
    pub unconfirmed: u64,
    /// The digest of the user's tables, if nothing is unconfirmed.
    pub rows: Option<u128>,
    /// The last beat that its writer has read, and the summary there.
    pub checkpoint: Option<(u64, Summary)>,
    /// The time of each writer's last merged transaction.
    pub merged: Vec<(String, u64)>,
    /// Writers that the horizon no longer waits for.
    pub removes: Vec<String>,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[expect(clippy::large_enum_variant, reason = "a message lives only while it is encoded or merged")]
pub(crate) enum StreamMessage<B = WriterBatch> {
    Batch(B),
    Beat(WriterBeat),
}
