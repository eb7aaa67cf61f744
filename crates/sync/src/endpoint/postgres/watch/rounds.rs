//! PostgreSQL's side of a round.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use syncline_base::error::{Error, Result};
use syncline_base::{codes, test_hooks};

use super::backlog::{Lsn, add_comparison, add_keys};
use super::catalog::{self, Catalog, TablePart};
use super::log::{FLOOR_ENTRY, SlotLog, WITNESS_ENTRY, still_decoding};
use super::server::{INSTANCE, Server, other_server, publication_problems, unavailable};
use super::slot::ReplicationSlot;
use super::tables::{Coverage, FollowedTables, partition_keys};
use super::versions::{Alteration, Alterations, CopiedVersions};
use super::visibility::Visibility;
use super::{login, writers};
use crate::endpoint::Endpoint;
use crate::endpoint::postgres::session::SyncSession;
use crate::endpoint::postgres::{PostgresEndpoint, describe};
use crate::endpoint::sqlite::Access;
use crate::endpoint::watch::{
    Begun, Cascade, Cause, Change, Changes, Checkpoint, CheckpointUpdate, Followed, MAX_KEY_BYTES,
    NamedSlot, Retention, TableProblems, Watch, WatchOptions, not_copied,
};

/// How long a snapshot waits for its marker at first. It doubles while the server's decoding stays further behind.
const MARKER_WAIT: Duration = Duration::from_secs(1);
/// How often an idle watch looks for DDL.
const PROBE_INTERVAL: Duration = Duration::from_millis(500);
/// The pause between rounds while a logged commit stays invisible, for example because it waits for a standby.
const UNSEEN_PAUSE: Duration = Duration::from_millis(50);

pub(super) struct PostgresWatch {
    source: PostgresEndpoint,
    log: SlotLog,
    server: Server,
    options: WatchOptions,
    /// The catalog and its probe, from before the caller described the tables.
    catalog: Catalog,
    probe: String,
    probed_at: Instant,
    /// Whether no round has been confirmed since the catalog was read.
    is_newly_described: bool,
    followed: FollowedTables,
    /// Why the log does not cover the followed tables any more. Rounds wait until DDL fixes that.
    problems: Vec<String>,
    copied: CopiedVersions,
    /// From `begin` until `confirm`.
    round: Option<OpenRound>,
    marker_wait: Duration,
    /// Whether the last round left the floor where it was.
    is_floor_stuck: bool,
    /// The probe at the last call of `later_write`.
    final_probe: Option<String>,
}

struct OpenRound {
    snapshot: Visibility,
    marker: String,
    floor: Lsn,
    alterations: Alterations,
    /// The tables that have only lost rows.
    truncated: BTreeSet<String>,
}

impl PostgresWatch {
    pub fn open(address: &str, options: &WatchOptions) -> Result<PostgresWatch> {
        let slot = ReplicationSlot::new(options)?;
        let mut source = PostgresEndpoint::open(address, Access::Read)?;
        source.is_watched = true;
        let server = Server::check(&mut source.session, options)?;
        let mut side = SyncSession::open(&source.place, Access::Read)?;
        if side.row(&format!("SELECT {INSTANCE}"))?.get::<_, &str>(0) != server.instance {
            return Err(other_server());
        }
        let connection = login::connect(&source.place, &server)?;
        // Only now is it clear that the sessions are ours, so that they may keep state.
        for session in [&mut source.session, &mut side] {
            session.keep_settings(server.settings(), server.stall_timeout)?;
            catalog::prepare(session, server.version, options.publication.as_deref())?;
        }
        Ok(PostgresWatch {
            log: SlotLog::open(side, slot, connection)?,
            source,
            server,
            options: options.clone(),
            catalog: Catalog::new(),
            probe: String::new(),
            probed_at: Instant::now(),
            is_newly_described: true,
            followed: FollowedTables::new(),
            problems: Vec::new(),
            copied: CopiedVersions::default(),
            round: None,
            marker_wait: MARKER_WAIT,
            is_floor_stuck: false,
            final_probe: None,
        })
    }

    fn read_catalog(&mut self) -> Result<()> {
        let session = &mut self.source.session;
        session.begin_snapshot()?;
        let (_, probe) = catalog::probe(session)?;
        self.catalog = catalog::read(session)?;
        self.probe = probe;
        self.is_newly_described = true;
        self.source.end()
    }

    /// Describes all tables at once, so that no round has to. After a conflict with DDL, none is described.
    fn describe(&mut self) -> Result<()> {
        let relations = match describe::relations(&mut self.source.session, None) {
            Err(error) if error.code() == codes::ENDPOINT_CONFLICT => Vec::new(),
            described => described?,
        };
        let named = relations.into_iter().map(|it| (it.table.name.clone(), Arc::new(it)));
        self.source.relations = named.collect();
        Ok(())
    }

    fn coverage(&mut self, tables: &[Followed]) -> Result<Coverage> {
        self.abandon()?;
        self.describe()?;
        let publication = self.options.publication.as_deref();
        Coverage::of(&mut self.source, tables, &self.catalog, &self.server, publication)
    }

    /// Whether the descriptions are good for the open snapshot, which has this probe.
    fn is_described(&mut self, probe: &str) -> Result<bool> {
        if self.followed.values().any(|table| table.parts.is_empty()) {
            return Ok(false);
        }
        if probe == self.probe {
            return Ok(true);
        }
        // Other tables can wait for one round. Otherwise constant DDL on them would prevent all rounds.
        let may_wait = self.is_newly_described && self.problems.is_empty();
        Ok(may_wait && catalog::is_current(&mut self.source.session, all_parts(&self.followed))?)
    }

    /// Returns `None` if the log is too far behind to keep the snapshot waiting.
    fn try_begin(&mut self) -> Result<Option<Begun>> {
        self.abandon()?;
        self.log.catch_up(&mut self.copied)?;
        test_hooks::pause("before_snapshot");
        self.source.pinned.begin(&mut self.source.session)?;
        let (snapshot, probe) = catalog::probe(&mut self.source.session)?;
        if !self.is_described(&probe)? {
            self.read_catalog()?;
            return Ok(Some(Begun::SchemaChanged));
        }
        if !self.problems.is_empty() {
            return Err(Error::retry(codes::ENDPOINT_BUSY, unavailable(&self.problems).message())
                .hint("sync continues when you have made these changes"));
        }
        self.log.stream.state().backlog.observe(&snapshot);
        let marker = self.log.mark()?;
        if !self.log.reaches_marker(self.marker_wait)? {
            self.marker_wait = (self.marker_wait * 2).min(self.server.stall_timeout / 2);
            return Ok(None);
        }
        self.marker_wait = MARKER_WAIT;
        let alterations = self.copied.alterations(&self.followed, &snapshot);
        let changes = match self.changes(&alterations) {
            Err(error) if error.code() != codes::ENDPOINT_BUSY && self.was_altered()? => {
                self.read_catalog()?;
                return Ok(Some(Begun::SchemaChanged));
            }
            changes => changes?,
        };
        let floor = self.ceiling().min(self.log.stream.state().backlog.floor());
        let is_truncated = |change: &Change| *change == Change::Compare(Cause::Truncated);
        let truncated = changes
            .iter()
            .filter(|(_, it)| is_truncated(it))
            .map(|(name, _)| name.clone())
            .collect();
        self.round = Some(OpenRound { snapshot, marker, floor, alterations, truncated });
        Ok(Some(Begun::Changes(changes)))
    }

    fn ceiling(&self) -> Lsn {
        self.log.stream.state().ceiling.position.expect("the round's marker has been read")
    }

    fn changes(&mut self, alterations: &Alterations) -> Result<Changes> {
        let mut changes = Changes::new();
        let mut read_whole = Vec::new();
        let mut free_bytes = MAX_KEY_BYTES / 2;
        for (name, alteration) in alterations {
            match alteration {
                Alteration::Compare(cause) => add_comparison(&mut changes, name, *cause),
                Alteration::Added(partitions) => {
                    let plan = &self.followed[name].plan;
                    for part in partitions {
                        match partition_keys(&mut self.source, plan, part, &mut free_bytes)? {
                            Some(keys) => add_keys(&mut changes, name, keys),
                            None => add_comparison(&mut changes, name, Cause::Altered),
                        }
                        read_whole.push(&part.name);
                    }
                }
                Alteration::Unfollowed => {}
            }
        }
        let backlog = &self.log.stream.state().backlog;
        backlog.collect(&mut changes, &read_whole);
        for (name, change) in &mut changes {
            let Some(table) =
                self.followed.get(name).filter(|_| *change == Change::Compare(Cause::Altered))
            else {
                continue;
            };
            let logs_truncate = table.parts.iter().any(|part| backlog.is_truncated(&part.name));
            let is_truncated = self.copied.has_only_lost_rows(name, &table.parts, logs_truncate)
                && !backlog.is_unexplained();
            if is_truncated {
                *change = Change::Compare(Cause::Truncated);
            }
        }
        Ok(changes)
    }

    /// Whether DDL has changed a table that the snapshot has read, or has failed to pin.
    fn was_altered(&mut self) -> Result<bool> {
        let pinned = &self.source.pinned;
        let tables = self.followed.values().map(|table| &table.parts);
        let read = tables.filter(|parts| pinned.has_failed() || pinned.get(parts[0].oid).is_some());
        Ok(!catalog::is_current(&mut self.log.session, read.flatten())?)
    }

    /// The position to store and to confirm. The first transaction's position is 0, which stands for the slot's own.
    fn resume_position(&self, floor: Lsn) -> Lsn {
        floor.max(self.log.stream.state().confirmed)
    }
}

impl Watch for PostgresWatch {
    fn source(&mut self) -> &mut dyn Endpoint {
        &mut self.source
    }

    fn named_slot(&mut self) -> Result<Option<NamedSlot>> {
        self.log.slot.look_up(&mut self.log.session)
    }

    fn start(&mut self, saved: &Checkpoint) -> Result<Option<Cause>> {
        let cause = self.log.resume(saved)?;
        self.copied = CopiedVersions::restore(saved);
        self.read_catalog()?;
        Ok(cause)
    }

    fn table_problems(&mut self, tables: &[Followed]) -> Result<TableProblems> {
        Ok(self.coverage(tables)?.problems)
    }

    fn follow(&mut self, tables: &[Followed]) -> Result<Vec<String>> {
        let coverage = self.coverage(tables)?;
        self.problems = publication_problems(&mut self.log.session, &self.options)?;
        self.problems.extend(coverage.problems.into_iter().map(|(_, problem)| problem));
        if !self.problems.is_empty() && !self.log.has_started() {
            return Err(unavailable(&self.problems));
        }
        self.followed = coverage.tables;
        self.log.set_layouts(coverage.layouts, &self.server)?;
        self.copied.note_writers(&self.followed, &writers::ids_by_table(&mut self.log.session)?);
        Ok(coverage.warnings)
    }

    fn wait(&mut self, limit: Duration) -> Result<bool> {
        let started = Instant::now();
        if self.is_floor_stuck {
            std::thread::sleep(limit.min(UNSEEN_PAUSE));
        }
        while !self.is_newly_described {
            let step = limit.saturating_sub(started.elapsed()).min(PROBE_INTERVAL);
            if self.log.stream.wait(step, |state| state.backlog.changed_table().is_some())? {
                break;
            }
            if self.probed_at.elapsed() >= PROBE_INTERVAL {
                let (snapshot, probe) = catalog::probe(&mut self.log.session)?;
                self.probed_at = Instant::now();
                if probe != self.probe
                    || !self.copied.alterations(&self.followed, &snapshot).is_empty()
                {
                    break;
                }
            }
            if started.elapsed() >= limit {
                return Ok(false);
            }
        }
        Ok(true)
    }

    fn begin(&mut self) -> Result<Begun> {
        let begun = match self.try_begin() {
            Ok(None) => self.try_begin(),
            begun => begun,
        };
        begun
            .and_then(|begun| begun.ok_or_else(still_decoding))
            .inspect_err(|_| drop(self.abandon()))
    }

    fn end(&mut self) -> Result<Option<CheckpointUpdate>> {
        let Some(round) = self.round.take() else { return Ok(None) };
        assert!(self.source.session.is_in_transaction(), "only the watch ends a round's snapshot");
        self.abandon()?;
        if self.was_altered()? {
            return Ok(None);
        }
        let mut update = self.copied.before_writing(
            &round.alterations,
            &round.truncated,
            &self.followed,
            &round.snapshot,
        );
        update.witness.push((WITNESS_ENTRY.to_owned(), Some(round.marker.clone())));
        update
            .floor
            .push((FLOOR_ENTRY.to_owned(), Some(self.resume_position(round.floor).to_string())));
        self.round = Some(round);
        Ok(Some(update))
    }

    fn abandon(&mut self) -> Result<()> {
        self.round = None;
        self.source.leaves.forget();
        self.source.session.rollback()
    }

    fn confirm(&mut self) -> Result<()> {
        let round = self.round.take().expect("a round has ended");
        let position = self.resume_position(round.floor);
        self.copied.confirm(round.alterations, &self.followed, &round.snapshot);
        self.is_newly_described = false;
        let mut state = self.log.stream.state();
        state.backlog.forget_below(round.floor);
        self.is_floor_stuck = position == state.confirmed;
        state.has_progressed |= !self.is_floor_stuck;
        state.confirmed = position;
        Ok(())
    }

    fn unlogged_cascades(&mut self) -> Result<Vec<Cascade>> {
        Ok(Vec::new())
    }

    fn retention(&mut self) -> Result<Retention> {
        self.log.slot.retention(&mut self.log.session)
    }

    fn open_writers(&mut self) -> Result<Vec<String>> {
        writers::of_tables(&mut self.log.session, all_parts(&self.followed))
    }

    fn later_write(&mut self) -> Result<Option<String>> {
        self.log.catch_up(&mut self.copied)?;
        self.log.mark()?;
        self.log.await_marker()?;
        let (_, probe) = catalog::probe(&mut self.log.session)?;
        let before = self.final_probe.replace(probe.clone());
        let has_ddl = probe != self.probe || before.is_some_and(|before| before != probe);
        let backlog = &mut self.log.stream.state().backlog;
        // A commit from before the previous call counts too, if no round has seen it yet.
        let table = backlog.written.take().or_else(|| backlog.changed_table().map(str::to_owned));
        let write = table.map(|table| format!("a write to {table}"));
        Ok(write.or_else(|| has_ddl.then(|| "a change of the schema".to_owned())))
    }

    fn left_behind(&mut self) -> Result<Vec<String>> {
        let routines = self.log.session.rows(
            "SELECT DISTINCT p.oid::regproc::text FROM pg_proc p JOIN pg_namespace n ON n.oid = pronamespace \
             WHERE n.nspname !~ '^pg_' AND n.nspname <> 'information_schema' AND proname !~ '^_syncline' \
                AND NOT EXISTS (SELECT FROM pg_depend WHERE classid = 'pg_proc'::regclass AND objid = p.oid \
                    AND deptype IN ('e', 'i')) ORDER BY 1",
        )?;
        let names = routines.iter().map(|row| row.get(0)).collect();
        Ok(Vec::from_iter(not_copied("functions and procedures", names)))
    }

    fn release(&mut self) -> Result<()> {
        self.log.stream.stop();
        self.log.slot.remove(&mut self.log.session).map(drop)
    }
}

fn all_parts(tables: &FollowedTables) -> impl Iterator<Item = &TablePart> + Clone {
    tables.values().flat_map(|table| &table.parts)
}
