//! A node as the source of `sync --log`.
//!
//! A node's snapshot has an exact position, which is floor and ceiling at once. A position includes a hash of its
//! history, so it is also a witness, and every copy of the database can check it. A session may therefore reconnect by
//! itself, even to another node: the new session asks for the tables again.

use std::collections::{HashMap, HashSet};
use std::time::Duration;

use serde::de::DeserializeOwned;
use syncline_base::change::Position;
use syncline_base::error::Result;
use syncline_base::test_hooks;

use super::HttpEndpoint;
use super::failure::{missing, parsed};
use crate::endpoint::Endpoint;
use crate::endpoint::watch::{
    Begun, Cascade, Cause, Change, ChangedKeys, Changes, Checkpoint, CheckpointUpdate, Followed,
    NamedSlot, Retention, TableProblems, Watch,
};
use crate::endpoint::wire::log::{LogCall, LogRequest, LogSnapshot};
use crate::endpoint::wire::{self, Call, Kind as FrameKind};

const FLOOR: &str = "node_floor";
const WITNESS: &str = "node_witness";

pub(crate) struct NodeWatch {
    source: HttpEndpoint,
    /// The last confirmed snapshot.
    floor: Position,
    /// The newest snapshot from which B may have rows.
    witness: Position,
    /// The open snapshot.
    snapshot: Option<Position>,
    /// The comparisons of unconfirmed rounds. A new witness would hide that the previous one was missing.
    comparisons: HashMap<String, Cause>,
    /// The followed tables that have a key.
    keyed: HashSet<String>,
    /// No round has been confirmed since the tables were described.
    is_newly_described: bool,
    /// Where [`Watch::later_write`] last looked.
    mark: Option<Position>,
}

impl NodeWatch {
    /// Fails unless the endpoint is a node that serves its log.
    pub fn open(source: HttpEndpoint) -> Result<NodeWatch> {
        source.ask::<bool>(&request(LogCall::Wait { at: Position::default(), millis: 0 }))?;
        Ok(NodeWatch {
            source,
            floor: Position::default(),
            witness: Position::default(),
            snapshot: None,
            comparisons: HashMap::new(),
            keyed: HashSet::new(),
            is_newly_described: false,
            mark: None,
        })
    }

    fn ask<T: DeserializeOwned>(&self, call: LogCall) -> Result<T> {
        self.source.ask(&request(call))
    }

    /// Begins a snapshot, which the caller ends. Returns `None` if the schema has changed.
    fn read_log(
        &mut self,
        floor: Position,
        witness: Position,
    ) -> Result<Option<(Position, Changes)>> {
        let mut snapshot: Option<LogSnapshot> = None;
        let mut key_lists = Vec::new();
        let session = self.source.session.get_mut();
        session.has_snapshot = false;
        let called = session.call(&request(LogCall::Begin { floor, witness }), &[], &mut |frame| {
            match frame.kind {
                FrameKind::Keys => key_lists.push(wire::decode_keys(&frame.payload)?),
                _ => snapshot = parsed(&frame)?,
            }
            Ok(())
        });
        session.has_snapshot = true;
        called?;
        let Some(LogSnapshot { position, compared, keyed }) = snapshot else { return Ok(None) };
        if keyed.len() != key_lists.len() {
            return Err(missing("a list of keys for each changed table"));
        }
        let mut changes = Changes::new();
        for (table, keys) in keyed.into_iter().zip(key_lists) {
            let keys = keys.into_iter().collect();
            changes.insert(table, Change::Keys(ChangedKeys { keys, ..ChangedKeys::default() }));
        }
        changes.extend(compared.into_iter().map(|(table, cause)| (table, Change::Compare(cause))));
        Ok(Some((position, changes)))
    }

    /// Whether every round that found a change has been confirmed.
    fn is_confirmed(&self) -> bool {
        self.witness.chain == self.floor.chain && self.comparisons.is_empty()
    }

    /// SQLite allows NULL in a primary key. A table that gets one no longer has that key, without any DDL.
    fn may_have_lost_key(&self, changes: &Changes) -> bool {
        let lacks_key = |(table, change): (&String, &Change)| {
            *change == Change::Compare(Cause::NoKey) && self.keyed.contains(table)
        };
        !self.is_newly_described && changes.iter().any(lacks_key)
    }
}

fn request(call: LogCall) -> Call {
    Call::Log { request: LogRequest(call) }
}

impl Watch for NodeWatch {
    fn source(&mut self) -> &mut dyn Endpoint {
        &mut self.source
    }

    fn named_slot(&mut self) -> Result<Option<NamedSlot>> {
        Ok(None)
    }

    fn start(&mut self, saved: &Checkpoint) -> Result<Option<Cause>> {
        let known: Vec<Position> =
            [FLOOR, WITNESS].iter().filter_map(|name| saved.get(*name)?.parse().ok()).collect();
        let (position, cause): (Position, Option<Cause>) =
            self.ask(LogCall::Start { known: known.clone() })?;
        if let (None, &[floor, witness]) = (cause, known.as_slice()) {
            self.floor = floor;
            self.witness = witness;
            return Ok(None);
        }
        self.floor = position;
        self.witness = position;
        Ok(cause.or(Some(if saved.is_empty() { Cause::FirstLoad } else { Cause::LogLost })))
    }

    fn table_problems(&mut self, _tables: &[Followed]) -> Result<TableProblems> {
        Ok(TableProblems::new())
    }

    fn follow(&mut self, tables: &[Followed]) -> Result<Vec<String>> {
        let plans = tables.iter().map(|followed| followed.plan.only_key()).collect();
        self.ask::<()>(LogCall::Follow { plans })?;
        let keyed = tables.iter().filter(|followed| !followed.plan.is_multiset());
        self.keyed = keyed.map(|followed| followed.table.name.clone()).collect();
        self.comparisons.retain(|name, _| tables.iter().any(|it| it.table.name == *name));
        self.is_newly_described = true;
        Ok(Vec::new())
    }

    fn wait(&mut self, limit: Duration) -> Result<bool> {
        if !self.is_confirmed() {
            return Ok(true);
        }
        self.ask(LogCall::Wait { at: self.floor, millis: limit.as_millis() as u64 })
    }

    fn begin(&mut self) -> Result<Begun> {
        test_hooks::pause("before_snapshot");
        let read = self.read_log(self.floor, self.witness)?;
        let Some((position, mut changes)) = read.filter(|it| !self.may_have_lost_key(&it.1)) else {
            self.abandon()?;
            return Ok(Begun::SchemaChanged);
        };
        for (table, change) in &changes {
            if let Change::Compare(cause) = *change {
                let kept = self.comparisons.entry(table.clone()).or_insert(cause);
                *kept = cause.min(*kept);
            }
        }
        for (table, cause) in &self.comparisons {
            changes.insert(table.clone(), Change::Compare(*cause));
        }
        self.snapshot = Some(position);
        Ok(Begun::Changes(changes))
    }

    fn end(&mut self) -> Result<Option<CheckpointUpdate>> {
        let position = self.snapshot.take().expect("a round has begun");
        self.source.end()?;
        let is_stored = self.is_confirmed() && !self.is_newly_described;
        if is_stored && position.chain == self.floor.chain {
            return Ok(Some(CheckpointUpdate::default()));
        }
        self.witness = position;
        let entry = |name: &str| vec![(name.to_owned(), Some(position.to_string()))];
        Ok(Some(CheckpointUpdate { witness: entry(WITNESS), floor: entry(FLOOR) }))
    }

    fn abandon(&mut self) -> Result<()> {
        self.snapshot = None;
        self.source.end()
    }

    fn confirm(&mut self) -> Result<()> {
        assert!(self.snapshot.is_none(), "a round ends before it is confirmed");
        self.floor = self.witness;
        self.comparisons.clear();
        self.is_newly_described = false;
        Ok(())
    }

    fn unlogged_cascades(&mut self) -> Result<Vec<Cascade>> {
        Ok(Vec::new())
    }

    /// A node trims its log by its own settings, and keeps nothing for a watch.
    fn retention(&mut self) -> Result<Retention> {
        Ok(Retention::default())
    }

    fn open_writers(&mut self) -> Result<Vec<String>> {
        self.ask(LogCall::OpenWriters)
    }

    fn later_write(&mut self) -> Result<Option<String>> {
        let end: Position = self.ask(LogCall::CatchUp)?;
        let Some(mark) = self.mark.replace(end) else { return Ok(None) };
        let read = self.read_log(mark, self.witness)?;
        self.source.end()?;
        Ok(match read {
            Some((_, changes)) => changes.keys().next().map(|table| format!("a write to {table}")),
            None => Some("a change of the schema, or a restart of the node".to_owned()),
        })
    }

    fn release(&mut self) -> Result<()> {
        Ok(())
    }
}
