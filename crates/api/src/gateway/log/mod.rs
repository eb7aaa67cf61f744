//! Serves a node's log to `sync --log`.
//!
//! The node reads its log in the session's snapshot, and sends only keys. So keys and rows come from the same copy at
//! the same position, even if that copy undoes commits or is replaced meanwhile.
//!
//! Left out: rows that another program changes in the node's file, and their repair. Neither is a commit, so only the
//! walk finds them.

mod cut_over;
mod keys;

use std::collections::HashMap;
use std::time::Duration;

use syncline_base::change::Position;
use syncline_base::error::Result;
use syncline_base::net;
use syncline_engine::{Database, Subscriber};
use syncline_store::sqlite::SnapshotLog;
use syncline_sync::endpoint::identity::DatabaseIdentity;
use syncline_sync::endpoint::sqlite::keys_beside;
use syncline_sync::endpoint::watch::{Cause, Change, Changes};
use syncline_sync::endpoint::wire::log::{LogCall, LogSnapshot};
use syncline_sync::endpoint::wire::{self, Kind as FrameKind};
use syncline_sync::endpoint::{Endpoint, Plan};

use super::decode::malformed;
use super::reply::Reply;

const MAX_WAIT: Duration = Duration::from_secs(1);

/// What a node's session remembers for `sync --log`. A session never outlives the copy that it reads.
pub(super) struct LogSession {
    database: Database,
    /// The schema's version before the client last described the tables.
    schema_version: Option<i64>,
    /// The key columns of the followed tables; `None` until the client has described the current schema.
    followed: Option<HashMap<String, Plan>>,
    subscriber: Option<Subscriber>,
}

impl LogSession {
    pub fn new(database: Database) -> LogSession {
        LogSession { database, schema_version: None, followed: None, subscriber: None }
    }

    pub fn mirrored_file(&self) -> Option<DatabaseIdentity> {
        DatabaseIdentity::of_file(&self.database.options().replication.mirror.as_ref()?.source)
    }

    pub fn reads_latest(&self) -> bool {
        self.database.reads_latest()
    }

    /// Begins a snapshot that no failover can undo. After an error there is none.
    pub fn begin_snapshot(&self, endpoint: &mut dyn Endpoint) -> Result<()> {
        let begun = self.database.begin_acknowledged(|| {
            endpoint.begin()?;
            read_log(endpoint, |log| Ok(log.position))
        });
        if begun.is_err() {
            endpoint.end()?;
        }
        begun
    }

    pub fn answer(
        &mut self,
        endpoint: &mut dyn Endpoint,
        call: LogCall,
        reply: &mut Reply,
    ) -> Result<()> {
        match call {
            LogCall::Start { known } => reply.json(&self.start(endpoint, &known)?),
            LogCall::Follow { plans } => {
                if plans.iter().any(|plan| plan.key != plan.columns.len()) {
                    return Err(malformed());
                }
                let by_name = plans.into_iter().map(|plan| (plan.table.clone(), plan));
                self.followed = Some(by_name.collect());
                reply.json(&())
            }
            LogCall::Wait { at, millis } => {
                reply.json(&self.wait(at, Duration::from_millis(millis).min(MAX_WAIT)))
            }
            LogCall::Begin { floor, witness } => match self.begin(endpoint, floor, witness)? {
                Some((position, changes)) => send(position, changes, reply),
                None => reply.json(&None::<LogSnapshot>),
            },
            LogCall::CatchUp => reply.json(&cut_over::catch_up(&self.database)?),
            LogCall::OpenWriters => reply.json(&cut_over::open_writers(&self.database)?),
        }
    }

    fn start(
        &mut self,
        endpoint: &mut dyn Endpoint,
        known: &[Position],
    ) -> Result<(Position, Option<Cause>)> {
        if let Some(newest) = known.last() {
            self.wait_to_reach(*newest);
        }
        self.begin_snapshot(endpoint)?;
        let started = read_log(endpoint, |log| {
            self.check_schema(log)?;
            let cause = discontinuity(log, known)?;
            let resumes = known.iter().map(|it| it.version).min().filter(|_| cause.is_none());
            // A session that starts again takes over its own bookmark.
            self.subscriber = None;
            self.subscriber = Some(Subscriber::new(self.database.shared(), resumes));
            Ok((log.position, cause))
        });
        endpoint.end()?;
        started
    }

    fn wait(&self, at: Position, limit: Duration) -> bool {
        let mut positions = self.database.watch();
        let moved = async { positions.wait_for(|now| now.chain != at.chain).await.is_ok() };
        self.followed.is_none() || net::wait(limit, moved).is_some()
    }

    fn begin(
        &mut self,
        endpoint: &mut dyn Endpoint,
        floor: Position,
        witness: Position,
    ) -> Result<Option<(Position, Changes)>> {
        self.wait_to_reach(witness);
        self.begin_snapshot(endpoint)?;
        let mut stored = keys::StoredKeys::new();
        let mut begun = read_log(endpoint, |log| {
            self.check_schema(log)?;
            self.subscriber.iter_mut().for_each(|it| it.was_given(log.position.version));
            let Some(followed) = &self.followed else { return Ok(None) };
            let changes = match discontinuity(log, &[floor, witness])? {
                Some(cause) => keys::compare_all(followed, cause),
                None => keys::changed_after(log, followed, floor.version, &mut stored)?,
            };
            Ok(Some((log.position, changes)))
        })?;
        // The log does not show which keys collide, and so keep their digits.
        if let (Some((_, changes)), Some(followed)) = (&mut begun, &self.followed) {
            let connection = endpoint.sqlite_connection().expect("a node serves a SQLite copy");
            for (table, stored) in stored {
                if let Some(Change::Keys(changed)) = changes.get_mut(&table) {
                    changed.keys.extend(keys_beside(connection, &followed[&table], &stored)?);
                }
            }
        }
        Ok(begun)
    }

    /// A client that comes from another node may be slightly ahead. If this copy stays behind, the client compares.
    fn wait_to_reach(&self, position: Position) {
        drop(net::run_blocking(self.database.wait_for_position(position)));
    }

    fn check_schema(&mut self, log: &SnapshotLog) -> Result<()> {
        let version = log.schema_version()?;
        if self.schema_version.replace(version) != Some(version) {
            self.followed = None;
        }
        Ok(())
    }
}

fn read_log<T>(
    endpoint: &mut dyn Endpoint,
    read: impl FnOnce(&SnapshotLog) -> Result<T>,
) -> Result<T> {
    SnapshotLog::read(endpoint.sqlite_connection().expect("a node serves a SQLite copy"), read)
}

/// Why the log does not lead from all of these positions to the snapshot.
fn discontinuity(log: &SnapshotLog, known: &[Position]) -> Result<Option<Cause>> {
    for position in known {
        if position.version > log.position.version {
            return Ok(Some(Cause::OtherHistory));
        }
        match log.chain_at(position.version)? {
            Some(chain) if chain == position.chain => {}
            Some(_) => return Ok(Some(Cause::OtherHistory)),
            None => return Ok(Some(Cause::LogLost)),
        }
    }
    Ok(None)
}

fn send(position: Position, changes: Changes, reply: &mut Reply) -> Result<()> {
    let mut snapshot = LogSnapshot { position, compared: Vec::new(), keyed: Vec::new() };
    let mut frames = Vec::new();
    for (table, change) in changes {
        match change {
            Change::Compare(cause) => snapshot.compared.push((table, cause)),
            Change::Keys(changed) => {
                snapshot.keyed.push(table);
                frames.push(wire::encode_keys(&Vec::from_iter(changed.keys)));
            }
        }
    }
    reply.json(&snapshot)?;
    frames.iter().try_for_each(|keys| reply.put(FrameKind::Keys, keys))
}
