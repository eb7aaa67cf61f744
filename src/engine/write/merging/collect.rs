//! Turns clients' commits into the transactions that writers exchange.

use crate::change::layout::is_system_table;
use crate::change::{BodyReader, Change, Commit, Decoder, Timestamp, ValueRef, Version};
use crate::engine::state::exchange::Exchange;
use crate::engine::state::{Shared, lock};
use crate::error::{Error, Result};
use crate::merge::Rules;
use crate::merge::message::{Operation, TransactionId, WriterBatch, WriterTransaction};
use crate::merge::outbox::{LARGEST_TRANSACTION, OwnCursor};
use crate::merge::state::broken;
use crate::store::Source;
use crate::store::sqlite::{Catalogue, SqliteStore};

/// A batch is undone as a whole, so it ends after about so many bytes.
const BATCH: usize = 64 << 10;

pub(in crate::engine) fn rules(shared: &Shared) -> &Rules {
    &shared.options.replication.writers.as_ref().expect("this is one of many writers").rules
}

/// Reads a body that begins under the store's present schema.
fn operations(
    store: &mut SqliteStore,
    rules: &Rules,
    batch: &mut WriterBatch,
    body: &[u8],
) -> Result<Vec<Operation>> {
    let (mut reader, mut decoder, mut before, mut after) =
        (BodyReader::default(), Decoder(body), Vec::new(), Vec::new());
    let (mut operations, mut altered) = (Vec::with_capacity(1), None::<Catalogue>);
    let owned =
        |values: &[ValueRef<'_>]| values.iter().map(|value| ValueRef::to_owned(*value)).collect();
    while let Some(change) = reader.next(&mut decoder)? {
        operations.push(match change {
            Change::Row(row) if !is_system_table(&reader.table(row.table).name) => {
                let name = &reader.table(row.table).name;
                let table = match altered.as_ref().and_then(|catalogue| catalogue.shape(name)) {
                    Some(shape) => batch.declare(
                        name,
                        &shape.stored_columns().map(|(_, it)| it.name.clone()).collect::<Vec<_>>(),
                        rules,
                    ),
                    None => batch.declare(
                        name,
                        &store.layout(name)?.ok_or_else(|| broken("a table is missing"))?.columns,
                        rules,
                    ),
                };
                row.values(&mut before, &mut after)?;
                Operation::Row {
                    table,
                    before: row.before.map(|_| owned(&before)),
                    after: row.after.map(|_| owned(&after)),
                }
            }
            Change::Schema(step) => {
                let catalogue =
                    altered.take().map_or_else(|| Catalogue::of(store.objects()), Ok)?;
                altered.insert(catalogue).carry_out(&step)?;
                Operation::Schema(step.into())
            }
            Change::Setting { name, before, after } => Operation::Setting { name, before, after },
            Change::Row(_) | Change::Sequence { .. } | Change::Request { .. } => continue,
        });
    }
    Ok(operations)
}

/// Visits the commits after a version, also those of the open group, with their bodies. False if the log lacks some.
/// The first of them may be `at_hand`, which saves reading them.
fn each_commit(
    store: &mut SqliteStore,
    mut after: Version,
    mut at_hand: Vec<Commit>,
    mut each: impl FnMut(&mut SqliteStore, &Commit, &[u8]) -> Result<()>,
) -> Result<bool> {
    while after < store.group().head.version {
        let mut commits = if !at_hand.is_empty() {
            std::mem::take(&mut at_hand)
        } else if after < store.position().version {
            store.after(after, 16 * BATCH)?
        } else {
            store.group_commits().to_vec()
        };
        commits.retain(|commit| commit.version() > after);
        if commits.first().is_none_or(|first| first.version() != after.next()) {
            return Ok(false);
        }
        for commit in &commits {
            after = commit.version();
            let parts = (0..commit.parts())
                .map(|index| store.part(after, index))
                .collect::<Result<Vec<_>>>()?
                .concat();
            each(store, commit, if commit.parts() == 0 { commit.body() } else { &parts })?;
        }
    }
    Ok(true)
}

/// Whether the commits after `collected` can be exchanged. Not if the log has dropped some, or if the schema was changed
/// while the database ran under another preset.
pub(super) fn can_collect(store: &mut SqliteStore, collected: u64) -> Result<bool> {
    let mut has_step = false;
    let is_whole = each_commit(store, Version(collected), Vec::new(), |_, _, body| {
        let (mut reader, mut decoder) = (BodyReader::default(), Decoder(body));
        while let Some(change) = reader.next(&mut decoder)? {
            has_step |= matches!(change, Change::Schema(_));
        }
        Ok(())
    })?;
    Ok(is_whole && !has_step)
}

pub(super) fn collect(
    store: &mut SqliteStore,
    rules: &Rules,
    collected: u64,
    at_hand: Vec<Commit>,
    mut enqueue: impl FnMut(&mut SqliteStore, WriterBatch) -> Result<()>,
) -> Result<()> {
    let (mut batch, mut bytes) = (WriterBatch::default(), 0);
    let is_whole = each_commit(store, Version(collected), at_hand, |store, commit, body| {
        let (header, operations) = (commit.header(), operations(store, rules, &mut batch, body)?);
        if operations.iter().any(|operation| matches!(operation, Operation::Schema(_))) {
            return Err(broken("tables were replaced outside the stream"));
        }
        let id = TransactionId { tag: header.tag.0, version: header.version.0 };
        batch.transactions.extend((!operations.is_empty()).then_some(WriterTransaction {
            id,
            at: header.at.0,
            operations,
        }));
        bytes += body.len();
        if bytes < BATCH {
            return Ok(());
        }
        bytes = 0;
        enqueue(store, std::mem::take(&mut batch))
    })?;
    if is_whole {
        enqueue(store, batch)
    } else {
        Err(broken("the log has dropped commits before they were published"))
    }
}

/// Prepares the open unit of a client for its commit, and returns its time. After an error the unit must be undone.
pub(in crate::engine) fn stamp_unit(shared: &Shared, store: &mut SqliteStore) -> Result<Timestamp> {
    let wall = shared.now();
    let Some(exchange) =
        shared.exchange.as_ref().filter(|_| store.unit_moved() || store.unit().watch.settings)
    else {
        return Ok(wall);
    };
    if store.writer_share.is_none() {
        return Err(broken(lock(&exchange.failure).as_deref().unwrap_or_default()));
    }
    if store.unit_bytes() > LARGEST_TRANSACTION {
        return Err(Error::invalid(
            "COMMIT_TOO_LARGE",
            "under many writers a transaction may change 64 MiB",
        )
        .hint("write it in several transactions"));
    }
    exchange.ensure_may_write(wall)?;
    exchange.wake.notify_one();
    let at = exchange.stamp(wall);
    if store.has_savepoint() && store.unit().schema_changed {
        Submitter::of(shared, exchange, at).remake_unit(store)?;
    } else {
        store.check_references_of_unit()?;
    }
    Ok(at)
}

/// Makes an own transaction as any other writer will make it. Then it can be undone, and it is refused here if it would
/// be there.
pub(in crate::engine) struct Submitter<'a> {
    pub rules: &'a Rules,
    /// How many transactions of the stream this writer has merged.
    pub seen: u64,
    pub at: Timestamp,
}

impl<'a> Submitter<'a> {
    pub fn of(shared: &'a Shared, exchange: &Exchange, at: Timestamp) -> Submitter<'a> {
        Submitter { rules: rules(shared), seen: lock(&exchange.view).summary.count, at }
    }

    /// Undoes what a client did in the open unit, which must have a savepoint, and submits it.
    pub(super) fn remake_unit(&self, store: &mut SqliteStore) -> Result<()> {
        let (body, mut batch) = (store.unit_body()?, WriterBatch::default());
        store.rollback_unit()?;
        store.begin_unit(true)?;
        let operations = operations(store, self.rules, &mut batch, &body)?;
        self.submit(store, batch, operations)
    }

    /// Makes `operations`, whose tables `batch` declares, the open unit's transaction.
    pub fn submit(
        &self,
        store: &mut SqliteStore,
        mut batch: WriterBatch,
        operations: Vec<Operation>,
    ) -> Result<()> {
        let Some(mut cursor) = OwnCursor::load(store)?.filter(|_| !operations.is_empty()) else {
            return Ok(());
        };
        collect(store, self.rules, cursor.collected, Vec::new(), |store, mut earlier| {
            cursor.enqueue(store, &mut earlier, self.seen).map(drop)
        })?;
        cursor.collected = store.group().head.version.next().0;
        let id = TransactionId {
            tag: store.lineage().last().map_or(0, |epoch| epoch.tag.0),
            version: cursor.collected,
        };
        batch.transactions = vec![WriterTransaction { id, at: self.at.0, operations }];
        let submitted = cursor.submit(store, batch, self.seen);
        store.end_plain_writes().and(submitted)
    }
}
