//! What writers publish. Times are microseconds; a writer's times rise above all that it has merged.
//!
//! The fields that serde skips travel behind the others, because the messages that release 0.2.0 stored lack them.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use syncline_base::change::capability::Capabilities;
use syncline_base::change::layout::{Layout, ROWID};
use syncline_base::change::{SchemaStep, Value};
use xxhash_rust::xxh3::xxh3_64;

use super::rules::{Rule, Rules};
use super::tables::Values;
use super::weight::BeatWeights;

/// The commit in its writer's own log. The epoch's tag is new at each start, failover and restore.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct TransactionId {
    pub tag: u64,
    pub version: u64,
}

impl TransactionId {
    /// The version of a *seed*: rows that a writer had without their having passed through the stream.
    pub(crate) const SEED: u64 = u64::MAX;

    /// The author of a mark that no writer may count as its own. Marks are stored, so this value must not change.
    pub const UNSEEN: TransactionId = TransactionId { tag: 0, version: u64::MAX };
}

/// Orders writes to one column.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Stamp {
    pub at: u64,
    pub writer: u32,
}

pub fn name_hash(name: &str) -> u32 {
    xxh3_64(name.as_bytes()) as u32
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum Operation {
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

impl Operation {
    pub fn step(&self) -> Option<&SchemaStep> {
        if let Operation::Schema(step) = self { Some(step) } else { None }
    }

    /// The held transaction that it decides.
    pub(crate) fn closed_entry(&self) -> Option<i64> {
        if let Operation::Discard(id) = self { Some(*id) } else { None }
    }
}

/// What the rules must know about a transaction beyond its operations.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Evidence {
    /// The places of the inserts that said OR IGNORE or DO NOTHING, and of the writes that fired a trigger.
    pub ignoring: BTreeSet<usize>,
    pub fired: BTreeSet<usize>,
    /// The digests of the tables that it drops or takes a column from, as it found them.
    pub tables: BTreeMap<String, u128>,
    /// The same for the tables that it renames.
    pub(crate) renamed: BTreeMap<String, u128>,
    /// It changes the schema with foreign keys off, so it may leave rows that refer to a missing table.
    pub spares_missing_parents: bool,
    /// The digest of the schema, if it renames. That makes it a *barrier*.
    pub schema: Option<u64>,
}

impl Evidence {
    pub(crate) fn ignores(&self, operation: usize) -> bool {
        self.ignoring.contains(&operation)
    }

    pub(crate) fn has_fired(&self, operation: usize) -> bool {
        self.fired.contains(&operation)
    }
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct WriterTransaction {
    pub id: TransactionId,
    pub at: u64,
    pub operations: Vec<Operation>,
    #[serde(skip)]
    pub evidence: Evidence,
}

impl WriterTransaction {
    pub fn new(id: TransactionId, at: u64, operations: Vec<Operation>) -> WriterTransaction {
        WriterTransaction { id, at, operations, evidence: Evidence::default() }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub(crate) struct PendingEpoch {
    pub last_version: u64,
    /// The times of its transactions lie between these.
    pub first_at: u64,
    pub last_at: u64,
}

/// The unconfirmed transactions that a writer's tables show.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Pending {
    /// By tag.
    pub epochs: BTreeMap<u64, PendingEpoch>,
    /// Those that were held when they were repeated.
    pub hidden: BTreeSet<TransactionId>,
}

impl Pending {
    pub fn add(&mut self, transaction: &WriterTransaction) {
        let WriterTransaction { id, at, .. } = *transaction;
        let first_at = self.epochs.get(&id.tag).map_or(at, |epoch| epoch.first_at);
        self.epochs
            .insert(id.tag, PendingEpoch { last_version: id.version, first_at, last_at: at });
    }
}

/// What the writer of a batch had seen, beside the count in [`WriterBatch::seen`].
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Sight {
    /// Of the summary at that count. It tells this stream from one that has since lost its tail.
    pub(crate) digest: u64,
    /// The time of its last confirmed transaction.
    pub(crate) wrote: u64,
    /// Includes the batch itself.
    pub(crate) pending: Pending,
}

impl Sight {
    pub(crate) fn shows(&self, id: TransactionId) -> bool {
        let Pending { epochs, hidden } = &self.pending;
        epochs.get(&id.tag).is_some_and(|it| id.version <= it.last_version) && !hidden.contains(&id)
    }

    /// Whether it knows what was written under its name at that time.
    pub(crate) fn has_written(&self, at: u64) -> bool {
        at <= self.wrote
            || self.pending.epochs.values().any(|it| (it.first_at..=it.last_at).contains(&at))
    }
}

/// A table as the writer had it.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct TableHeader {
    pub name: String,
    pub columns: Vec<String>,
    pub rules: Vec<Rule>,
    /// Groups of columns that win or lose as one.
    #[serde(skip)]
    pub together: Vec<Vec<String>>,
}

impl TableHeader {
    /// Without rules.
    pub(crate) fn of(layout: &Layout) -> TableHeader {
        TableHeader {
            name: layout.name.clone(),
            columns: layout.columns.clone(),
            ..TableHeader::default()
        }
    }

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

    /// The columns that an update changes, or that an insert does not leave NULL. The rowid is not among them.
    pub(crate) fn written_columns(
        &self,
        [before, after]: [Option<&[Value]>; 2],
    ) -> impl Iterator<Item = &String> {
        let cells = self.columns.iter().zip(after.unwrap_or_default()).enumerate();
        cells.filter_map(move |(i, (column, value))| {
            let former = before.and_then(|row| row.get(i)).unwrap_or(&Value::Null);
            (value != former && column != ROWID).then_some(column)
        })
    }

    /// Whether every column beside the key is a `sum`, so that an insert adds to the row that it meets.
    pub(crate) fn is_counter(&self, layout: &Layout) -> bool {
        let plain = layout.columns.iter().enumerate().filter(|(i, _)| layout.is_plain(*i));
        let mut written = plain.filter(|(_, name)| self.place_of(name).is_some()).peekable();
        written.peek().is_some() && written.all(|(_, name)| *self.rule(name) == Rule::Sum)
    }

    pub fn rule(&self, column: &str) -> &Rule {
        self.place_of(column).and_then(|place| self.rules.get(place)).unwrap_or(&Rule::LastWriter)
    }
}

/// Consecutive transactions of one writer, as its clients made them.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct WriterBatch {
    pub writer: String,
    pub previous: Option<TransactionId>,
    /// How many transactions of the stream its writer had merged.
    pub seen: u64,
    pub tables: Vec<TableHeader>,
    pub transactions: Vec<WriterTransaction>,
    /// None only in a batch of an earlier release, to which the [rules of 0.2.0](super::legacy) then apply.
    #[serde(skip)]
    pub sight: Option<Sight>,
    /// False only in a batch of an earlier release. With it, only the first decision about a held transaction applies,
    /// a decision that loses is not held itself, a row keeps its stamps when its key changes, and existing rows get
    /// every kind of default in an added column.
    #[serde(skip)]
    pub has_revised_rules: bool,
    /// Its writer had read it back from the stream, and publishes it again.
    #[serde(skip)]
    pub is_repeat: bool,
    /// When the queue got it, by the queue's clock. The reader sets it.
    #[serde(skip)]
    pub arrived: Option<u64>,
}

impl WriterBatch {
    /// The index for an [`Operation::Row`].
    pub fn declare(&mut self, name: &str, columns: &[String], rules: &Rules) -> usize {
        self.tables
            .iter()
            .position(|table| table.name == name && table.columns == columns)
            .unwrap_or_else(|| {
                self.tables.push(TableHeader {
                    name: name.into(),
                    columns: columns.into(),
                    rules: columns.iter().map(|column| rules.of(name, column)).collect(),
                    together: rules.groups(name, columns),
                });
                self.tables.len() - 1
            })
    }

    pub fn operations(&self) -> impl DoubleEndedIterator<Item = &Operation> {
        self.transactions.iter().flat_map(|transaction| &transaction.operations)
    }

    /// Its first and its last transaction; none if it is malformed.
    pub(crate) fn ends(&self) -> Option<[TransactionId; 2]> {
        let is_declared = |operation: &Operation| !matches!(operation, Operation::Row { table, .. } if *table >= self.tables.len());
        let ends = [self.transactions.first()?.id, self.transactions.last()?.id];
        self.operations().all(is_declared).then_some(ends)
    }
}

/// What the confirmed transactions have done. The digest is a sum, so an order that did not matter does not show.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Summary {
    pub count: u64,
    pub(crate) digest: u128,
}

/// Which rules a beat's writer uses. A time that is far ahead is corrected only under the current ones.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum RuleSupport {
    /// The beat is of release 0.2.0, which says nothing.
    #[default]
    Legacy,
    /// Releases 0.3.0 to 0.5.0 say this until they have read that all writers know the current rules.
    Announced,
    InUse,
}

/// Published each second, after all of its writer's batches.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct WriterBeat {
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
    /// Those of them that were silent for too long. An operator has removed the others.
    #[serde(skip)]
    pub expires: Vec<String>,
    #[serde(skip)]
    pub support: RuleSupport,
    /// Empty from releases up to 0.3.0.
    #[serde(skip)]
    pub capabilities: Capabilities,
    /// None from earlier releases. Release 0.5.0 sends them once it has read the capabilities of all writers.
    #[serde(skip)]
    pub weights: Option<BeatWeights>,
    /// The digest of its writer's merge rules. None from releases up to 0.4.0.
    #[serde(skip)]
    pub rules: Option<u64>,
    /// As in a batch.
    #[serde(skip)]
    pub arrived: Option<u64>,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[expect(clippy::large_enum_variant, reason = "a message lives only while it is encoded or merged")]
pub enum StreamMessage<B = WriterBatch> {
    Batch(B),
    Beat(WriterBeat),
}
