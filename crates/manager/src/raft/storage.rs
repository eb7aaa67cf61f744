//! openraft's storage traits. The state machine lives in memory, and restarts from its snapshot and the committed log.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::io::Cursor;
use std::ops::{Bound, RangeBounds};

use openraft::storage::{LogFlushed, RaftLogStorage, RaftStateMachine};
use openraft::{
    Entry, EntryPayload, LogId, LogState, RaftLogReader, RaftSnapshotBuilder, Snapshot,
    SnapshotMeta, StorageError, StorageIOError, StoredMembership, Vote,
};
use rusqlite::{Connection, Params};
use serde::de::IgnoredAny;
use syncline_base::change::member::Contact;
use tokio::sync::watch;

use super::file::{FileResult, RaftFile, read, write};
use super::register::{RaftTypes, Register};

type Stored<T> = Result<T, StorageError<u64>>;
type Applied = SnapshotMeta<u64, Contact>;

#[derive(Clone)]
pub struct RaftStorage {
    file: RaftFile,
    applied: Applied,
    register: watch::Sender<Register>,
    /// How far openraft has purged the log. The file keeps those entries until its snapshot covers them.
    purged: watch::Sender<Option<LogId<u64>>>,
}

fn failed(error: impl std::error::Error + 'static) -> StorageError<u64> {
    StorageIOError::write(&error).into()
}

#[expect(clippy::result_large_err, reason = "the error is openraft's")]
impl RaftStorage {
    pub async fn load(file: RaftFile) -> Stored<RaftStorage> {
        let snapshot = file.transact(|file| read(file, "snapshot")).await.map_err(failed)?;
        let (applied, register): (Applied, Register) = snapshot.unwrap_or_default();
        let purged = file.transact(|file| read(file, "purged")).await.map_err(failed)?;
        Ok(RaftStorage {
            file,
            applied,
            register: watch::Sender::new(register),
            purged: watch::Sender::new(purged),
        })
    }

    pub fn register(&self) -> watch::Receiver<Register> {
        self.register.subscribe()
    }

    async fn transact<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Connection) -> FileResult<T> + Send + 'static,
    ) -> Stored<T> {
        self.file.transact(work).await.map_err(failed)
    }

    /// A snapshot that was built slowly must not replace a newer one that the leader has sent meanwhile.
    async fn save_snapshot(&self) -> Stored<()> {
        let state = (self.applied.clone(), self.register.borrow().clone());
        let purged = self.purged.clone();
        self.transact(move |file| {
            if snapshot_end(file)? <= state.0.last_log_id {
                write(file, "snapshot", &state)?;
            }
            let purged = *purged.borrow();
            delete_purged(file, purged)
        })
        .await
    }
}

fn snapshot_end(file: &Connection) -> FileResult<Option<LogId<u64>>> {
    let snapshot = read::<(Applied, IgnoredAny)>(file, "snapshot")?;
    Ok(snapshot.and_then(|(applied, _)| applied.last_log_id))
}

/// openraft purges the log while it is still installing a snapshot. Deleting the entries first would leave a gap after
/// a crash.
fn delete_purged(file: &Connection, purged: Option<LogId<u64>>) -> FileResult<()> {
    let Some(through) = purged else { return Ok(()) };
    if snapshot_end(file)? < purged {
        return Ok(());
    }
    file.execute("DELETE FROM log WHERE position <= ?1", [through.index as i64])?;
    write(file, "purged", &through)
}

/// Whether entries were deleted that the snapshot does not cover. Version 0.2.0 can leave such a file.
pub(super) fn has_gap(file: &Connection) -> FileResult<bool> {
    Ok(snapshot_end(file)? < read(file, "purged")?)
}

/// What a voter last knew, including entries that may not have committed.
pub struct LastState {
    /// The addresses by name.
    pub nodes: BTreeMap<String, String>,
    pub register: Register,
}

pub(super) fn last_state(file: &Connection) -> FileResult<LastState> {
    let (applied, mut register): (Applied, Register) = read(file, "snapshot")?.unwrap_or_default();
    let committed = read::<Option<LogId<u64>>>(file, "committed")?.flatten();
    let address = |(_, node): (&u64, &Contact)| (node.name.clone(), node.url.clone());
    let mut nodes: BTreeMap<_, _> = applied.last_membership.nodes().map(address).collect();
    let first = applied.last_log_id.map_or(0, |id| id.index as i64 + 1);
    for entry in entries(file, "WHERE position >= ?1 ORDER BY position", [first])? {
        match entry.payload {
            EntryPayload::Blank => {}
            EntryPayload::Normal(swap) => _ = register.apply(swap),
            EntryPayload::Membership(membership) => {
                // A node counts until its removal is known to have committed.
                if Some(entry.log_id) <= committed {
                    nodes.clear();
                }
                nodes.extend(membership.nodes().map(address));
            }
        }
    }
    Ok(LastState { nodes, register })
}

fn last_entry(file: &Connection) -> FileResult<Option<LogId<u64>>> {
    Ok(entries(file, "ORDER BY position DESC LIMIT 1", [])?.pop().map(|entry| entry.log_id))
}

fn snapshot((meta, register): (Applied, Register)) -> Snapshot<RaftTypes> {
    let bytes = serde_json::to_vec(&register).expect("a register is plain data");
    Snapshot { meta, snapshot: Box::new(Cursor::new(bytes)) }
}

fn entries(
    file: &Connection,
    which: &str,
    params: impl Params,
) -> FileResult<Vec<Entry<RaftTypes>>> {
    let mut select = file.prepare_cached(&format!("SELECT entry FROM log {which}"))?;
    let texts = select.query_map(params, |row| row.get::<_, String>(0))?;
    texts.map(|text| Ok(serde_json::from_str(&text?)?)).collect()
}

impl RaftLogReader<RaftTypes> for RaftStorage {
    async fn try_get_log_entries<R: RangeBounds<u64> + Clone + Debug + Send>(
        &mut self,
        range: R,
    ) -> Stored<Vec<Entry<RaftTypes>>> {
        let inclusive = |bound: Bound<&u64>, inward: i64, open: i64| match bound
            .map(|n| i64::try_from(*n).unwrap_or(i64::MAX))
        {
            Bound::Included(n) => n,
            Bound::Excluded(n) => n.saturating_add(inward),
            Bound::Unbounded => open,
        };
        let first_kept = self.purged.borrow().map_or(0, |purged| purged.index as i64 + 1);
        let first = inclusive(range.start_bound(), 1, 0).max(first_kept);
        let bounds = [first, inclusive(range.end_bound(), -1, i64::MAX)];
        self.transact(move |file| {
            entries(file, "WHERE position BETWEEN ?1 AND ?2 ORDER BY position", bounds)
        })
        .await
    }
}

impl RaftLogStorage<RaftTypes> for RaftStorage {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> Stored<LogState<RaftTypes>> {
        let last = self.transact(last_entry).await?;
        let purged = *self.purged.borrow();
        let kept = last.filter(|last| purged.is_none_or(|purged| purged.index < last.index));
        Ok(LogState { last_purged_log_id: purged, last_log_id: kept.or(purged) })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, &vote: &Vote<u64>) -> Stored<()> {
        self.transact(move |file| write(file, "vote", &vote)).await
    }

    async fn read_vote(&mut self) -> Stored<Option<Vote<u64>>> {
        self.transact(|file| read(file, "vote")).await
    }

    async fn save_committed(&mut self, committed: Option<LogId<u64>>) -> Stored<()> {
        self.transact(move |file| write(file, "committed", &committed)).await
    }

    async fn read_committed(&mut self) -> Stored<Option<LogId<u64>>> {
        self.transact(|file| read(file, "committed").map(Option::flatten)).await
    }

    async fn append<I>(&mut self, entries: I, flushed: LogFlushed<RaftTypes>) -> Stored<()>
    where
        I: IntoIterator<Item = Entry<RaftTypes>> + Send,
    {
        let entries: Vec<_> = entries.into_iter().collect();
        self.transact(move |file| {
            for entry in entries {
                file.execute(
                    "REPLACE INTO log VALUES (?1, ?2)",
                    (entry.log_id.index as i64, serde_json::to_string(&entry)?),
                )?;
            }
            Ok(())
        })
        .await?;
        flushed.log_io_completed(Ok(()));
        Ok(())
    }

    async fn truncate(&mut self, from: LogId<u64>) -> Stored<()> {
        let sql = "DELETE FROM log WHERE position >= ?1";
        self.transact(move |file| Ok(file.execute(sql, [from.index as i64]).map(drop)?)).await
    }

    async fn purge(&mut self, through: LogId<u64>) -> Stored<()> {
        self.purged.send_replace(Some(through));
        self.transact(move |file| delete_purged(file, Some(through))).await
    }
}

impl RaftStateMachine<RaftTypes> for RaftStorage {
    type SnapshotBuilder = Self;

    async fn applied_state(
        &mut self,
    ) -> Stored<(Option<LogId<u64>>, StoredMembership<u64, Contact>)> {
        Ok((self.applied.last_log_id, self.applied.last_membership.clone()))
    }

    async fn apply<I>(&mut self, entries: I) -> Stored<Vec<Option<u64>>>
    where
        I: IntoIterator<Item = Entry<RaftTypes>> + Send,
    {
        let apply = |Entry { log_id, payload }: Entry<RaftTypes>| {
            let mut revision = None;
            self.applied.last_log_id = Some(log_id);
            match payload {
                EntryPayload::Blank => {}
                EntryPayload::Normal(swap) => {
                    self.register.send_modify(|register| revision = register.apply(swap))
                }
                EntryPayload::Membership(voters) => {
                    self.applied.last_membership = StoredMembership::new(Some(log_id), voters)
                }
            }
            revision
        };
        Ok(entries.into_iter().map(apply).collect())
    }

    /// A frozen copy, for the builder runs while more entries are applied.
    async fn get_snapshot_builder(&mut self) -> Self {
        RaftStorage { register: watch::Sender::new(self.register.borrow().clone()), ..self.clone() }
    }

    async fn begin_receiving_snapshot(&mut self) -> Stored<Box<Cursor<Vec<u8>>>> {
        Ok(Box::default())
    }

    async fn install_snapshot(
        &mut self,
        meta: &Applied,
        bytes: Box<Cursor<Vec<u8>>>,
    ) -> Stored<()> {
        let received = serde_json::from_slice(bytes.get_ref()).map_err(failed)?;
        self.register.send_modify(|register| register.replace(received));
        self.applied = meta.clone();
        self.save_snapshot().await
    }

    async fn get_current_snapshot(&mut self) -> Stored<Option<Snapshot<RaftTypes>>> {
        Ok(self.transact(|file| read(file, "snapshot")).await?.map(snapshot))
    }
}

impl RaftSnapshotBuilder<RaftTypes> for RaftStorage {
    async fn build_snapshot(&mut self) -> Stored<Snapshot<RaftTypes>> {
        self.applied.snapshot_id =
            self.applied.last_log_id.map(|id| id.to_string()).unwrap_or_default();
        self.save_snapshot().await?;
        Ok(snapshot((self.applied.clone(), self.register.borrow().clone())))
    }
}
