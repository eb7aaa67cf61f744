//! What the stream has made of a write, among many writers.

use std::ops::RangeInclusive;
use std::time::{Duration, Instant};

use serde::de::DeserializeOwned;
use syncline_base::change::{Position, Value, ValueRef};
use syncline_base::codes;
use syncline_base::error::{Error, Kind, Result};
use syncline_base::net::{beside, timer};
use syncline_protocol::acknowledge::Level;
use syncline_protocol::merge::message::{Evidence, Operation, TransactionId, WriterBatch};
use syncline_protocol::merge::outbox::{CURSOR_KEY, OwnCursor};
use syncline_protocol::merge::state::{self, DISCARDED, REJECTED, Rejected, WRITERS, rejected_id};
use syncline_store::sqlite::{ReadConnection, SqliteStore};
use syncline_transport::queue::TopicKind;

use super::merging::collect::{Submitter, rules, stream_needed};
use super::state::{MergeState, PAUSE};
use crate::database::Database;
use crate::options::Role;
use crate::sql::program::ClassifiedProgram;
use crate::state::commit_kind::CommitKind;
use crate::state::lock;

/// A list has no more rows of the state, and ends after so many bytes.
const LISTED: (usize, usize) = (10_000, 256 << 20);

/// How long a client waits for its barrier, unless it names a timeout.
const BARRIER_TIMEOUT: Duration = Duration::from_secs(60);
/// How long the queue may take to show that it is there.
const PROBE_TIMEOUT: Duration = Duration::from_secs(10);
/// The shortest wait for a comparison with the other writers. One that is away turns silent within this time.
const COMPARISON_TIMEOUT: Duration = Duration::from_secs(10);
/// How long the answer to a held barrier waits for the other writers to pause, and how often it looks.
const PAUSE_TIMEOUT: Duration = Duration::from_secs(3);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Whether an acknowledged write stays.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Confirmation {
    /// Its writer has not read it back from the stream. It may still be held.
    Unconfirmed,
    /// Every writer applies it.
    Confirmed,
    /// It lost, wholly or in part, and is held under this id.
    Held(i64),
    /// It lost, and an operator has since discarded it, or replayed it as a new write.
    Discarded,
}

/// Visits the row of a table of [`state`] with this key, or else its rows up to `limit`.
pub(crate) fn scan_state(
    reader: &mut ReadConnection,
    table: &str,
    key: Option<i64>,
    limit: Option<usize>,
    visit: impl FnMut(i64, &[u8]) -> Result<()>,
) -> Result<()> {
    scan_keys(reader, table, keys_of(key), limit, visit)
}

fn keys_of(key: Option<i64>) -> RangeInclusive<i64> {
    key.map_or(0..=i64::MAX, |key| key..=key)
}

fn scan_keys(
    reader: &mut ReadConnection,
    table: &str,
    keys: RangeInclusive<i64>,
    limit: Option<usize>,
    mut visit: impl FnMut(i64, &[u8]) -> Result<()>,
) -> Result<()> {
    let limit = limit.map_or(i64::MAX, |rows| rows as i64);
    let sql = format!("SELECT key, value FROM {table} WHERE key BETWEEN ?1 AND ?2 LIMIT {limit}");
    let range = [*keys.start(), *keys.end()].map(Value::Integer);
    let read = reader.query(&sql, &range, |row| match (row.get(0)?, row.get(1)?) {
        (ValueRef::Integer(key), ValueRef::Blob(value)) => visit(key, value),
        _ => Ok(()),
    });
    match read {
        // A database that never had many writers has no such table.
        Err(error) if error.code() == codes::SQL_PARSE_ERROR => Ok(()),
        read => read,
    }
}

impl Database {
    /// The row of a table of [`state`] with this key, or else its first rows. Blocks on storage.
    pub(crate) fn merge_rows<T: DeserializeOwned>(
        &self,
        table: &str,
        key: Option<i64>,
    ) -> Result<Vec<(i64, T)>> {
        self.merge_rows_in(table, keys_of(key))
    }

    pub(super) fn merge_rows_in<T: DeserializeOwned>(
        &self,
        table: &str,
        keys: RangeInclusive<i64>,
    ) -> Result<Vec<(i64, T)>> {
        let (mut rows, mut bytes) = (Vec::new(), 0);
        self.with_reader(|reader| {
            scan_keys(reader, table, keys.clone(), Some(LISTED.0), |key, value| {
                if bytes < LISTED.1 {
                    bytes += value.len();
                    rows.push((key, state::decode(value)?));
                }
                Ok(())
            })
        })?;
        Ok(rows)
    }

    /// For a write that the stream has brought back. Blocks on storage.
    fn outcome_in_stream(&self, receipt: Position) -> Result<Confirmation> {
        let tag = lock(&self.shared().lineage).at(receipt.version).map_or(0, |epoch| epoch.tag.0);
        let id = rejected_id(TransactionId { tag, version: receipt.version.0 });
        // In this order: a discard between the two reads moves the id from the first table to the second.
        if self.merge_rows::<Rejected>(REJECTED, Some(id))?.iter().any(|(_, it)| it.has_lost()) {
            return Ok(Confirmation::Held(id));
        }
        let is_discarded = !self.merge_rows::<bool>(DISCARDED, Some(id))?.is_empty();
        Ok(if is_discarded { Confirmation::Discarded } else { Confirmation::Confirmed })
    }

    /// For a write that the stream has brought back. Blocks on storage.
    pub(crate) fn has_won(&self, receipt: Position) -> Result<bool> {
        Ok(self.outcome_in_stream(receipt)? == Confirmation::Confirmed)
    }

    /// For a receipt of this writer; none unless the preset is `writers`. Blocks on storage.
    pub fn confirmation(&self, receipt: Position) -> Result<Option<Confirmation>> {
        let Some(merge_state) = self.shared().merge_state() else { return Ok(None) };
        let confirmed = match self.role() {
            Role::Writer => merge_state.confirmed.borrow().0,
            Role::Reader => self
                .merge_rows::<OwnCursor>(WRITERS, Some(CURSOR_KEY as i64))?
                .pop()
                .map_or(0, |(_, it)| it.confirmed),
        };
        if receipt.version.0 > confirmed || !self.has(receipt) {
            return Ok(Some(Confirmation::Unconfirmed));
        }
        self.outcome_in_stream(receipt).map(Some)
    }

    pub(crate) async fn wait_until_confirmed(
        &self,
        receipt: Position,
        within: Duration,
    ) -> Result<()> {
        let Some(mut confirmed) = self.shared().merge_state().map(|it| it.confirmed.subscribe())
        else {
            return Ok(());
        };
        let is_confirmed = tokio::select! {
            _ = confirmed.wait_for(|version| *version >= receipt.version) => self.has(receipt),
            () = timer(within) => false,
        };
        if !is_confirmed {
            return Err(Error::new(Kind::Unknown, codes::OUTCOME_UNKNOWN, format!("the write {receipt} is on this writer's disk, but the stream has not confirmed it"))
                .hint("ask with this receipt later; `syncline status` shows the queue"));
        }
        let held = match self.outcome_in_stream(receipt)? {
            Confirmation::Confirmed => return Ok(()),
            Confirmation::Held(id) => self.merge_rows::<Rejected>(REJECTED, Some(id))?.pop(),
            Confirmation::Unconfirmed | Confirmation::Discarded => None,
        };
        let is_whole = held.as_ref().is_none_or(|(_, it)| it.is_whole);
        let what = if is_whole { "the write" } else { "a part of the write" };
        let fate = match held {
            Some((id, Rejected { reason, .. })) => format!("is held as {id}: {reason}"),
            None => "was replayed or discarded since".into(),
        };
        Err(Error::diverged(
            codes::WRITE_HELD,
            format!("{what} lost a conflict with another writer, and {fate}"),
        )
        .hint("read again and decide; `syncline held` shows, replays or discards it"))
    }

    /// To be called before a program that changes the schema. Returns whether it has a barrier.
    pub(super) async fn prepare_migration(&self, program: &ClassifiedProgram) -> Result<bool> {
        if !program.renames() {
            return Ok(false);
        }
        self.ensure_stream_answers().await.map(|()| true)
    }

    /// A link that has just failed is not known to be down yet, and a barrier's client would wait for an outcome that
    /// stays unknown.
    async fn ensure_stream_answers(&self) -> Result<()> {
        let Some(broker) = self.options().replication.queue.clone() else { return Ok(()) };
        let topic = self.options().topic(TopicKind::Writes);
        let probe = async move { broker.open(&topic).await?.offsets().await };
        match beside(async { tokio::time::timeout(PROBE_TIMEOUT, probe).await }).await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(error)) => Err(stream_needed(error.message())),
            Err(_) => Err(stream_needed("it does not answer")),
        }
    }

    /// Waits for the verdict on a rename or rebuild. Only its client can repeat one that is held. The other writers pause
    /// its tables when they read it, so that answer comes once their last writes are here.
    pub(super) async fn wait_for_barrier(
        &self,
        receipt: Position,
        timeout: Option<Duration>,
    ) -> Result<()> {
        let confirmed =
            self.wait_until_confirmed(receipt, timeout.unwrap_or(BARRIER_TIMEOUT)).await;
        match (confirmed, self.shared().merge_state()) {
            (Err(error), Some(merge_state)) if error.code() == codes::WRITE_HELD => {
                wait_for_pause(merge_state).await;
                let seconds = (PAUSE - PAUSE_TIMEOUT).as_secs();
                Err(error.hint(format!(
                    "repeat it within {seconds} s, with a new Idempotency-Key if it \
                    had one, while the other writers leave its tables alone; then `syncline held \
                    discard` this attempt"
                )))
            }
            (confirmed, _) => confirmed,
        }
    }

    /// After the stream has lost messages, writers may have merged in different orders, and one may hold what another has
    /// applied. A reload then replaces one writer's verdicts, and would overturn a decision about them.
    pub(crate) async fn ensure_verdicts_are_shared(&self) -> Result<()> {
        let merge_state = self.shared().merge_state().filter(|_| self.role() == Role::Writer);
        let Some(merge_state) = merge_state else { return Ok(()) };
        let timeout = self.options().limits.busy_timeout.max(COMPARISON_TIMEOUT);
        let began = Instant::now();
        let why = loop {
            let shares_verdicts = lock(&merge_state.view).shares_verdicts;
            match shares_verdicts {
                Some(true) => return Ok(()),
                Some(false) => break "the writers differ",
                None if began.elapsed() >= timeout => break "the writers could not be compared",
                None => timer(POLL_INTERVAL).await,
            }
        };
        let message = format!("{why}, so another one may have applied the held transaction");
        Err(Error::unavailable(codes::HELD_UNSETTLED, message).hint(
            "wait until `syncline status` shows that the writers agree, then run `syncline held list` again",
        ))
    }

    /// Commits an operator's decision as a transaction of this writer, and waits until it is confirmed.
    pub(crate) async fn decide(
        &self,
        build: impl FnOnce(&mut SqliteStore) -> Result<(WriterBatch, Vec<Operation>)> + Send + 'static,
    ) -> Result<Position> {
        let decided = self.commit_command(move |leader| {
            let ((), commit) =
                leader.commit_as(CommitKind::MergeDecision, Level::Disk, |draft| {
                    let (batch, operations) = build(draft.store)?;
                    let submitter = Submitter { rules: rules(draft.shared), at: draft.stamp()? };
                    submitter.submit(draft.store, batch, operations, Evidence::default())
                })?;
            Ok(commit)
        });
        let position = decided.await?;
        self.wait_until_confirmed(position, self.options().limits.busy_timeout)
            .await
            .map(|()| position)
    }
}

/// Waits until every connected writer has read as far as this one has now.
async fn wait_for_pause(merge_state: &MergeState) {
    let began = Instant::now();
    let place = lock(&merge_state.view).summary.count;
    let is_behind = || {
        let view = lock(&merge_state.view);
        let mut connected =
            view.writers.iter().filter(|(.., it)| it.as_ref().is_some_and(|it| !it.is_silent()));
        connected.any(|(_, progress, _)| progress.seen < place)
    };
    while is_behind() && began.elapsed() < PAUSE_TIMEOUT {
        timer(POLL_INTERVAL).await;
    }
}
