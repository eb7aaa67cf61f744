//! Turns clients' commits into the transactions that writers exchange.

use syncline_base::change::layout::is_system_table;
use syncline_base::change::{
    BodyReader, Change, Commit, Decoder, Image, RowNote, Timestamp, Value, ValueRef, Version,
};
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_protocol::merge::Rules;
use syncline_protocol::merge::message::{
    Evidence, Operation, TransactionId, WriterBatch, WriterTransaction,
};
use syncline_protocol::merge::migration::add_evidence_for_steps;
use syncline_protocol::merge::outbox::{LARGEST_TRANSACTION, OwnCursor};
use syncline_protocol::merge::progress::Progress;
use syncline_protocol::merge::state::broken;
use syncline_store::Source;
use syncline_store::sqlite::SqliteStore;

use super::altered::AlteredTables;
use crate::state::{Shared, lock};

/// A batch is undone as a whole, so it ends after about so many bytes.
const BATCH: usize = 64 << 10;

pub(crate) fn rules(shared: &Shared) -> &Rules {
    &shared.options.replication.writers.as_ref().expect("this is one of many writers").rules
}

/// Reads a body that begins under the store's present schema.
pub(crate) fn read_body(
    store: &mut SqliteStore,
    rules: &Rules,
    batch: &mut WriterBatch,
    body: &[u8],
) -> Result<(Vec<Operation>, Evidence)> {
    let mut reader = BodyReader::default();
    let mut decoder = Decoder(body);
    let (mut before, mut after) = (Vec::new(), Vec::new());
    let mut operations = Vec::with_capacity(1);
    let mut evidence = Evidence::default();
    let mut altered: Option<AlteredTables> = None;
    let owned = |image: Image<'_>, values: &[ValueRef<'_>]| {
        let values = values.iter().map(|value| ValueRef::to_owned(*value));
        image.rowid.map(Value::Integer).into_iter().chain(values).collect()
    };
    while let Some(change) = reader.next(&mut decoder)? {
        match change {
            Change::Row(row) if !is_system_table(&reader.table(row.table).name) => {
                let name = &reader.table(row.table).name;
                let table = match &mut altered {
                    Some(altered) => batch.declare(name, altered.columns(store, name)?, rules),
                    None => {
                        let layout =
                            store.layout(name)?.ok_or_else(|| broken("a table is missing"))?;
                        batch.declare(name, &layout.columns, rules)
                    }
                };
                row.values(&mut before, &mut after)?;
                operations.push(Operation::Row {
                    table,
                    before: row.before.map(|image| owned(image, &before)),
                    after: row.after.map(|image| owned(image, &after)),
                });
            }
            Change::Schema(step) => {
                altered.get_or_insert_default().follow(&step);
                operations.push(Operation::Schema(step.into()));
            }
            Change::Setting { name, before, after } => {
                operations.push(Operation::Setting { name, before, after });
            }
            Change::Sequence { .. } => {
                let last = operations.len().checked_sub(1);
                match change.note() {
                    Some(RowNote::Ignores) => evidence.ignoring.extend(last),
                    Some(RowNote::Fired) => evidence.fired.extend(last),
                    None => {}
                }
            }
            Change::Row(_) | Change::Request { .. } => {}
        }
    }
    Ok((operations, evidence))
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
        let header = commit.header();
        let (operations, evidence) = read_body(store, rules, &mut batch, body)?;
        if operations.iter().any(|operation| matches!(operation, Operation::Schema(_))) {
            return Err(broken("tables were replaced outside the stream"));
        }
        let id = TransactionId { tag: header.tag.0, version: header.version.0 };
        batch.transactions.extend((!operations.is_empty()).then_some(WriterTransaction {
            id,
            at: header.at.0,
            operations,
            evidence,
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
pub(crate) fn stamp_unit(shared: &Shared, store: &mut SqliteStore) -> Result<Timestamp> {
    let wall = shared.now();
    let Some(merge_state) =
        shared.merge_state().filter(|_| store.unit_moved() || store.unit().watch.settings)
    else {
        return Ok(wall);
    };
    if store.writer_share.is_none() {
        return Err(broken(lock(&merge_state.failure).as_deref().unwrap_or_default()));
    }
    if store.unit_bytes() > LARGEST_TRANSACTION {
        return Err(Error::invalid(
            codes::COMMIT_TOO_LARGE,
            "under many writers a transaction may change 64 MiB",
        )
        .hint("write it in several transactions"));
    }
    merge_state.ensure_may_begin(shared)?;
    merge_state.ensure_may_write(wall)?;
    merge_state.ensure_not_paused(store.written_tables().map(|shape| shape.name.as_str()))?;
    merge_state.wake.notify_one();
    let at = merge_state.stamp(wall);
    Submitter { rules: rules(shared), at }.finish_unit(store)?;
    if store.unit().is_barrier
        && let Some(problem) = &lock(&shared.queue).problem
    {
        return Err(stream_needed(problem));
    }
    Ok(at)
}

pub(crate) fn stream_needed(why: &str) -> Error {
    Error::retry(
        codes::STREAM_NEEDED,
        format!("a rename or rebuild needs the stream, which is unreachable: {why}"),
    )
    .hint("nothing was renamed; repeat it when `syncline status` shows the queue as connected")
}

/// Makes an own transaction as any other writer will make it. Then it can be undone, and it is refused here if it would
/// be there.
pub(crate) struct Submitter<'a> {
    pub rules: &'a Rules,
    pub at: Timestamp,
}

impl Submitter<'_> {
    /// Checks what a client did in the open unit. If it changed the schema, it is undone and submitted.
    pub(super) fn finish_unit(&self, store: &mut SqliteStore) -> Result<()> {
        if !store.has_savepoint() || !store.unit().schema_changed {
            store.check_written_keys()?;
            return store.check_references_of_unit();
        }
        let body = store.unit_body()?;
        store.rollback_unit()?;
        store.begin_unit(true)?;
        let mut batch = WriterBatch::default();
        let (operations, mut evidence) = read_body(store, self.rules, &mut batch, &body)?;
        evidence.spares_missing_parents = !store.db().enforces_keys();
        let before = store.rowid_tables();
        self.submit(store, batch, operations, evidence)?;
        store.check_keys_since(&before)
    }

    /// Makes `operations`, whose tables `batch` declares, the open unit's transaction.
    pub fn submit(
        &self,
        store: &mut SqliteStore,
        mut batch: WriterBatch,
        operations: Vec<Operation>,
        mut evidence: Evidence,
    ) -> Result<()> {
        let Some(mut cursor) = OwnCursor::load(store)?.filter(|_| !operations.is_empty()) else {
            return Ok(());
        };
        let progress = Progress::load(store)?;
        collect(store, self.rules, cursor.collected, Vec::new(), |store, mut earlier| {
            cursor.enqueue(store, &mut earlier, &progress).map(drop)
        })?;
        cursor.collected = store.group().head.version.next().0;
        let id = TransactionId {
            tag: store.lineage().last().map_or(0, |epoch| epoch.tag.0),
            version: cursor.collected,
        };
        add_evidence_for_steps(store, &operations, &mut evidence)?;
        store.unit().is_barrier = evidence.schema.is_some();
        batch.transactions = vec![WriterTransaction { id, at: self.at.0, operations, evidence }];

        // `limits.commit` is for what the client has sent, and not for the rows that an undo may need.
        let limit = store.replace_commit_limit(u64::MAX);
        let submitted = cursor.submit(store, batch, &progress);
        store.replace_commit_limit(limit);
        store.end_plain_writes().and(submitted)
    }
}
