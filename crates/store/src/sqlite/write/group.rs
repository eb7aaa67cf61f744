//! The writer's transaction: many units, one sync.
//!
//! ```text
//! begin    BEGIN IMMEDIATE, and the fence: is the position row as this writer last wrote it?
//!   unit     SAVEPOINT … RELEASE   one client's transaction = one commit = one version
//!   unit     SAVEPOINT … ROLLBACK  it failed: nothing of it stays
//! commit   log, digests, position; COMMIT: the sync
//! ```
//!
//! A savepoint copies every page that the unit touches, so a single statement runs without one: SQLite itself undoes a
//! failed statement. If the unit must be undone after all, the engine reruns the group with savepoints.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use syncline_base::change::{
    Commit, DeclaredTable, Header, LineageEntry, Object, Position, RequestId, Tag, Timestamp,
    ValueRef, Version,
};
use syncline_base::codes;
use syncline_base::error::{Error, Result};

use super::orphans::DroppedParent;
use crate::frames;
use crate::history::fenced;
use crate::sqlite::SqliteStore;
use crate::sqlite::capture::{CaptureMark, CaptureMode};
use crate::sqlite::meta::log;
use crate::sqlite::meta::state::{self, int};
use crate::sqlite::schema::sequences::Sequences;
use crate::sqlite::schema::{SETTINGS, cookie, has_rows, settings};

/// The open transaction.
pub struct OpenGroup {
    /// The position after the commit.
    pub head: Position,
    /// The commits made in this group, in order. Applied commits are not kept here.
    pub(crate) commits: Vec<Commit>,
    /// The time of the last commit, made or applied.
    pub(crate) at: Timestamp,
    /// Bytes that it added to the log.
    pub(crate) logged: u64,
    /// The bytes of each commit whose body it stored in parts.
    pub(crate) in_parts: BTreeMap<Version, u64>,
    /// Its commit makes the file's schema the committed one.
    pub(crate) adopts_schema: bool,
    /// A rollback of the group must reload the schema.
    schema_changed: bool,
    ledger: usize,
}

pub struct OpenUnit {
    ledger: usize,
    savepoint: bool,
    pub watch: UnhookedChanges,
    settings: [i64; 2],
    /// The store's copy of `sqlite_sequence` has this unit's changes.
    has_read_sequences: bool,
    pub schema_changed: bool,
    pub(crate) has_used_temp: bool,
    /// The tables whose AUTOINCREMENT counters clients' statements may have advanced.
    pub(crate) counted: BTreeSet<Arc<[String]>>,
    /// Among many writers, its client must wait until it is confirmed.
    pub is_barrier: bool,
    /// In a cluster, nobody is told of its commit before the quorum has it. The commit gets a note of that.
    pub awaits_quorum: bool,
    /// The unit switches the format, which its commit's header says.
    pub(crate) requires_format_2: bool,
    /// The AUTOINCREMENT counters of the tables that merging has dropped.
    pub(crate) dropped_counters: BTreeMap<String, i64>,
    /// The dropped tables whose foreign-key actions wait for COMMIT, oldest first.
    pub(crate) dropped_parents: Vec<DroppedParent>,
    /// The old and the new name of each parent that the transaction has tried to rename, even if that was undone.
    pub(crate) renames: Vec<(String, String)>,
}

/// What has to be compared before and after a unit, because no hook reports it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct UnhookedChanges {
    /// Any AUTOINCREMENT counter may have advanced.
    pub(crate) counts: bool,
    /// `sqlite_sequence` was written directly, so even unchanged entries must be logged.
    pub(crate) sequence: bool,
    /// `user_version` or `application_id` was set.
    pub settings: bool,
}

/// A rollback point inside a unit, for a statement or a client's savepoint.
pub struct Point {
    mark: CaptureMark,
    ledger: usize,
    dropped_parents: usize,
}

impl Point {
    pub(crate) fn declared_tables(&self) -> Vec<DeclaredTable> {
        self.mark.declared_tables()
    }
}

/// Inserting a row here violates a deferred key, which shows whether SQLite's violation counter was negative.
pub(crate) const PROBE: &str = "CREATE TEMP TABLE _syncline_probe (id INTEGER PRIMARY KEY, \
    parent REFERENCES _syncline_probe DEFERRABLE INITIALLY DEFERRED)";

pub(super) fn transaction_ended() -> Error {
    Error::invalid(codes::TRANSACTION_ENDED, "the statement ended the whole transaction")
}

pub fn broken_key() -> Error {
    Error::invalid(codes::SQLITE_CONSTRAINT, "FOREIGN KEY constraint failed")
        .with_extended("SQLITE_CONSTRAINT_FOREIGNKEY")
}

impl SqliteStore {
    /// Begins a group: takes SQLite's write lock and checks the fence.
    ///
    /// Fails with `FENCED` if the position row is not as this writer left it; nothing is open then.
    pub fn begin(&mut self) -> Result<()> {
        self.statements.begin.execute(&[])?;
        let head = self.position;
        let at = match self.check_fence().and_then(|at| self.check_schema_cookie().map(|()| at)) {
            Ok(at) => at,
            Err(error) => {
                let _ = self.statements.rollback.execute(&[]);
                return Err(error);
            }
        };
        let ledger = self.ledger.mark();
        self.key_order.begin_group();
        self.group = Some(OpenGroup {
            head,
            commits: Vec::new(),
            at,
            logged: 0,
            in_parts: BTreeMap::new(),
            adopts_schema: false,
            schema_changed: false,
            ledger,
        });
        Ok(())
    }

    /// Returns the time of the last commit.
    fn check_fence(&mut self) -> Result<Timestamp> {
        let mut found = None;
        self.statements.position.rows(&[], |row| {
            found = Some(state::read_position(row)?);
            Ok(())
        })?;
        match found {
            Some(row) if row.position == self.position && row.tag == self.tag => Ok(row.at),
            _ => Err(fenced()),
        }
    }

    pub fn has_group(&self) -> bool {
        self.group.is_some()
    }

    /// Whether SQLite has rolled the open group back. It does so when memory runs out, also in a statement that only
    /// reads, or that a virtual table runs while another one is prepared.
    pub fn has_lost_group(&self) -> bool {
        self.has_group() && self.db.is_autocommit()
    }

    /// Without the group's transaction, a write would be stored at once, and no other copy would get it.
    pub(super) fn ensure_group_is_open(&self) -> Result<()> {
        if self.has_lost_group() { Err(transaction_ended()) } else { Ok(()) }
    }

    /// The position that the next unit builds on, with the commits of the open group.
    pub fn head(&self) -> Position {
        self.group.as_ref().map_or(self.position, |group| group.head)
    }

    pub fn group(&mut self) -> &mut OpenGroup {
        self.group.as_mut().expect("a group is open")
    }

    /// Begins a unit: with a savepoint, it can be undone alone.
    pub fn begin_unit(&mut self, savepoint: bool) -> Result<()> {
        self.ensure_group_is_open()?;
        if savepoint {
            self.statements.savepoint.execute(&[])?;
        }
        self.capture.clear();
        self.capture.mode = CaptureMode::Record;
        if self.sequences.is_none() {
            self.sequences = Some(self.read_sequences()?);
        }
        self.begin_size_account()?;
        self.key_order.begin_unit(self.db);
        self.unit = Some(OpenUnit {
            ledger: self.ledger.mark(),
            savepoint,
            watch: UnhookedChanges::default(),
            settings: [0; 2],
            has_read_sequences: false,
            has_used_temp: false,
            counted: BTreeSet::new(),
            schema_changed: false,
            is_barrier: false,
            awaits_quorum: false,
            requires_format_2: false,
            dropped_counters: BTreeMap::new(),
            dropped_parents: Vec::new(),
            renames: Vec::new(),
        });
        Ok(())
    }

    pub fn unit(&mut self) -> &mut OpenUnit {
        self.unit.as_mut().expect("a unit is open")
    }

    /// To be called before the first statement that sets something no hook reports.
    pub(crate) fn watch(&mut self, watch: UnhookedChanges) -> Result<()> {
        let unit = self.unit.as_mut().expect("a unit is open");
        if watch.settings && !unit.watch.settings {
            unit.settings = settings(self.db)?;
            unit.watch.settings = true;
        }
        unit.watch.counts |= watch.counts;
        unit.watch.sequence |= watch.sequence;
        Ok(())
    }

    /// Sets the most bytes that a unit may capture, and returns the former limit.
    pub fn replace_commit_limit(&mut self, limit: u64) -> u64 {
        std::mem::replace(&mut self.capture.limit, limit)
    }

    /// Whether the unit has captured anything.
    pub fn unit_moved(&self) -> bool {
        !self.capture.spool.is_empty()
    }

    /// The tables that the unit has written, created, altered or dropped.
    pub(super) fn changed_tables(&mut self) -> BTreeSet<String> {
        self.capture.flush_digests(&mut self.ledger);
        let start = self.unit().ledger;
        self.ledger.changed_since(start).into_iter().map(String::from).collect()
    }

    pub fn unit_bytes(&self) -> usize {
        self.capture.spool.len() as usize
    }

    /// The body that the unit's commit would have. The unit must be undone afterwards.
    pub fn unit_body(&mut self) -> Result<Vec<u8>> {
        if self.db.has_broken_keys() {
            return Err(broken_key());
        }
        self.end_temp_objects()?;
        self.complete_capture()?;
        self.capture_unreported()?;
        self.capture.spool.read(0, self.capture.spool.len())
    }

    pub fn has_savepoint(&self) -> bool {
        self.unit.as_ref().is_some_and(|unit| unit.savepoint)
    }

    pub fn point(&self) -> Point {
        let dropped_parents = self.dropped_parents().len();
        Point { mark: self.capture.mark(), ledger: self.ledger.mark(), dropped_parents }
    }

    /// Whether rows or schema steps were captured since `point`.
    pub(crate) fn moved_since(&self, point: &Point) -> bool {
        self.capture.moved_since(&point.mark)
    }

    /// Rolls the capture back after SQLite has rolled back to `point`.
    pub fn went_back_to(&mut self, point: &Point) -> Result<()> {
        self.capture.roll_back_to(&point.mark)?;
        self.ledger.undo_to(point.ledger);
        self.unit().dropped_parents.truncate(point.dropped_parents);
        if self.unit().schema_changed {
            self.reload_schema()?;
        }
        Ok(())
    }

    pub(super) fn bytes_since(&self, point: &Point) -> u64 {
        self.capture.bytes_since(&point.mark)
    }

    pub fn captured_since(&mut self, point: &Point) -> Result<Vec<u8>> {
        self.capture.since(&point.mark)
    }

    pub(crate) fn reload_schema(&mut self) -> Result<()> {
        self.schema = self.schema.load_again(self.db)?;
        self.schema_changed();
        Ok(())
    }

    pub(crate) fn schema_changed(&mut self) {
        self.rows.tables.clear();
        self.objects_changed(&[]);
    }

    /// Like [`schema_changed`](Self::schema_changed), if `changed` has every object that came or went.
    pub(crate) fn objects_changed(&mut self, changed: &[Object]) {
        self.capture.set_schema(self.db, &self.schema);
        let counted = self.schema.shapes.values().filter(|shape| shape.autoincrement);
        self.client
            .authorizer()
            .set_autoincrement_tables(counted.map(|shape| shape.name.clone()).collect());
        self.forget_what_depends_on(changed);
    }

    /// The same for one new object, in a time that does not grow with the schema.
    pub(crate) fn object_created(&mut self, object: &Object) {
        self.capture.add_object(self.db, &self.schema, object);
        if has_rows(object) && self.schema.shapes[&object.name].autoincrement {
            self.client.authorizer().add_autoincrement_table(&object.name);
        }
        self.forget_what_depends_on(std::slice::from_ref(object));
    }

    fn forget_what_depends_on(&mut self, changed: &[Object]) {
        self.statistics.believed = None;
        self.appliers.clear();
        for object in changed {
            self.rows.forget_dependents(object);
        }
        self.rows.mirrored.clear();
        self.rows.has_foreign_keys = None;
        self.statements.sequences = Default::default();
        self.client.forget_statements();
    }

    /// Fails if SQLite's count of foreign-key violations is negative, as after dropping a table whose rows referenced a
    /// missing table. SQLite would report it only at COMMIT, failing the whole group.
    pub(crate) fn check_key_count(&mut self) -> Result<()> {
        let is_reset_at_commit = !self.dropped_parents().is_empty();
        if is_reset_at_commit || !self.db.enforces_keys() || self.db.has_broken_keys() {
            return Ok(());
        }
        self.db.execute_batch("INSERT INTO temp._syncline_probe (parent) VALUES (0)")?;
        if !self.db.has_broken_keys() {
            return Err(broken_key());
        }
        self.db.execute_batch("DELETE FROM temp._syncline_probe")
    }

    /// Whether the open unit of a mirror's round would become a commit.
    pub fn has_round_changed_anything(&mut self) -> Result<bool> {
        self.complete_capture()?;
        let (watch, old_settings) = (self.unit().watch, self.unit().settings);
        Ok(!self.capture.spool.is_empty()
            || watch.sequence
            || (watch.settings && old_settings != settings(self.db)?))
    }

    /// Commits the unit and returns its position, or `None` if it changed nothing.
    ///
    /// Fails, with the unit still open, if a deferred foreign key is broken.
    pub fn commit_unit(
        &mut self,
        at: Timestamp,
        request: Option<(&RequestId, &[u8])>,
    ) -> Result<Option<Position>> {
        self.ensure_group_is_open()?;
        if self.db.has_broken_keys() {
            return Err(broken_key());
        }
        self.end_temp_objects()?;
        self.complete_capture()?;
        self.capture_unreported()?;
        self.ensure_unit_is_replicable()?;
        if let (Some((id, response)), false) = (request, self.capture.spool.is_empty()) {
            self.keep_response(id, response, at)?;
        }
        self.capture.flush_digests(&mut self.ledger);
        let data_pages = self.data_pages()?;
        if self.unit().awaits_quorum && !self.capture.spool.is_empty() {
            self.capture.spool.tail.awaits_quorum();
            self.capture.spool.entry_ended()?;
        }
        // Seal before the release, so that a failure can still undo the unit.
        let commit = match self.capture.spool.is_empty() {
            true => None,
            false => Some(self.seal(at)?),
        };
        if self.has_savepoint() {
            self.statements.release.execute(&[])?;
        }
        let has_changed_schema = self.unit().schema_changed;
        self.key_order.commit_unit(self.db, has_changed_schema);
        self.unit = None;
        self.capture.mode = CaptureMode::Off;
        let Some(commit) = commit else { return Ok(None) };
        self.size.unit_committed(commit.position(), data_pages);
        self.capture.clear();
        let group = self.group();
        (group.head, group.at) = (commit.position(), at);
        group.commits.push(commit);
        Ok(Some(self.group().head))
    }

    /// Stores the response to a request with the open unit, for a retry.
    pub fn keep_response(&mut self, id: &RequestId, response: &[u8], at: Timestamp) -> Result<()> {
        self.capture.spool.tail.request(id, response);
        self.capture.spool.entry_ended()?;
        let version = self.group().head.version.next();
        self.store_request(id, response, version, at)
    }

    /// Begins a part of the open unit that can be undone alone. After an error within it, the group must be undone.
    pub fn begin_nested(&mut self) -> Result<Point> {
        self.statements.savepoint.execute(&[])?;
        Ok(self.point())
    }

    /// Ends what [`begin_nested`](Self::begin_nested) began.
    pub fn end_nested(&mut self, point: &Point, keep: bool) -> Result<()> {
        if !keep {
            self.statements.rollback_to.execute(&[])?;
            self.went_back_to(point)?;
        }
        self.statements.release.execute(&[])
    }

    /// Full-text tables buffer writes until a commit or a savepoint. Flushing after each statement lets the capture
    /// attribute their shadow rows to it, so that a later failure does not discard them.
    pub(crate) fn flush_virtual_tables(&mut self) -> Result<()> {
        if self.schema.has_virtual {
            self.db.execute_batch("SAVEPOINT _syncline_flush; RELEASE _syncline_flush")?;
            self.check_hook()?;
        }
        Ok(())
    }

    /// Captures the changes that the hook reported incompletely or not at all.
    pub(crate) fn complete_capture(&mut self) -> Result<()> {
        self.flush_virtual_tables()?;
        let has_new_tables = std::mem::take(&mut self.capture.has_new_tables);
        if has_new_tables
            || (self.schema.cookie.is_some() && self.schema.cookie != cookie(self.db)?)
        {
            self.capture_schema(false, None)?;
        }
        self.capture.read_back_uncertain(self.db)
    }

    fn seal(&mut self, at: Timestamp) -> Result<Commit> {
        let digest = self.ledger.total();
        let LineageEntry { epoch, tag, .. } = *self.lineage.last().ok_or_else(fenced)?;
        let head = self.group.as_ref().expect("a group is open").head;
        let version = head.version.next();
        debug_assert!(epoch >= head.epoch, "the epoch never falls");
        let header = Header { previous: head.chain, epoch, tag, version, at, digest };
        let length = self.capture.spool.len();
        let store_part =
            |part: &[u8]| log::append_part(self.db, version, part, self.compresses_log);
        let mut commit = self.capture.spool.seal(header, store_part)?;
        if self.unit().requires_format_2 {
            commit.require_format_2();
        }
        if commit.parts() > 0 {
            self.group().in_parts.insert(version, length);
        }
        Ok(commit)
    }

    pub(crate) fn read_sequences(&mut self) -> Result<Sequences> {
        Sequences::read_by(&mut self.statements.sequences, self.db)
    }

    fn capture_unreported(&mut self) -> Result<()> {
        let db = self.db;
        let unit = self.unit.as_ref().expect("a unit is open");
        let (watch, old_settings) = (unit.watch, unit.settings);
        if watch.settings {
            for (i, (old, new)) in old_settings.into_iter().zip(settings(db)?).enumerate() {
                if old != new {
                    self.capture.spool.tail.setting(SETTINGS[i], old, new);
                }
            }
        }
        let counts = !unit.counted.is_empty();
        if watch.counts
            || watch.sequence
            || (counts && (unit.schema_changed || self.sequences.is_none()))
        {
            self.unit().has_read_sequences = true;
            let new = self.read_sequences()?;
            let old = self.sequences.take().unwrap_or_default();
            let counted = self.schema.shapes.values().filter(|shape| shape.autoincrement);
            let counted = counted.map(|shape| shape.name.as_str()).filter(|_| watch.sequence);
            let counted: BTreeSet<&str> = counted.collect();
            for (table, before, after) in old.changes(&new, &counted)? {
                self.capture.spool.tail.sequence(table, before, after);
            }
            self.sequences = Some(new);
        } else if counts {
            self.capture_counters()?;
        }
        self.capture.spool.entry_ended()
    }

    /// Reads only the counters that the unit may have advanced, so that an insert's cost is independent of other tables.
    fn capture_counters(&mut self) -> Result<()> {
        let unit = self.unit.as_mut().expect("a unit is open");
        unit.has_read_sequences = true;
        let known = self.sequences.as_mut().expect("the caller has checked it");
        for table in unit.counted.iter().flat_map(|tables| tables.iter()) {
            let new = self.statements.sequences.get(self.db, table)?;
            let old = known.replace(table, new);
            if old != new {
                self.capture.spool.tail.sequence(table, old, new);
            }
        }
        Ok(())
    }

    /// Undoes the unit. It must have a savepoint, or have done nothing that SQLite did not undo.
    pub fn rollback_unit(&mut self) -> Result<()> {
        let Some(unit) = self.unit.take() else { return Ok(()) };
        self.key_order.end_unit(self.db);
        self.capture.mode = CaptureMode::Off;
        self.capture.clear();
        if unit.has_read_sequences || !unit.savepoint || unit.schema_changed {
            self.sequences = None;
        }
        self.ledger.undo_to(unit.ledger);
        if self.db.is_autocommit() {
            return Ok(());
        }
        if unit.savepoint {
            self.statements.rollback_to.execute(&[])?;
            self.statements.release.execute(&[])?;
        }
        if unit.schema_changed {
            let restored = self.schema.load_again(self.db)?;
            let undone = std::mem::replace(&mut self.schema, restored);
            self.objects_changed(&self.schema.changed_since(&undone));
        }
        Ok(())
    }

    /// Writes log, digests and position, and commits: one sync for all units.
    ///
    /// After an error the transaction is gone or still open: call [`rollback`](Self::rollback).
    pub fn commit(&mut self) -> Result<Position> {
        let head = self.group().head;
        if head == self.position {
            self.statements.commit.execute(&[])?;
            self.group = None;
            self.ledger.settle();
            self.key_order.commit_group();
            return Ok(head);
        }
        self.prepare_commit()?;
        self.finish_commit()
    }

    /// Writes log, digests and position of the group's own commits; the transaction stays open.
    pub fn prepare_commit(&mut self) -> Result<()> {
        self.ensure_group_is_open()?;
        let commits = std::mem::take(&mut self.group().commits);
        for (commit, n) in commits.iter().zip(1..) {
            assert_eq!(commit.version().0, self.position.version.0 + n, "versions have no gap");
        }
        let wrote = self.append_log(&commits).and_then(|()| self.write_state());
        self.group().commits = commits;
        wrote
    }

    pub fn finish_commit(&mut self) -> Result<Position> {
        self.statements.commit.execute(&[])?;
        let group = self.group.take().expect("a group is open");
        self.ledger.settle();
        self.key_order.commit_group();
        if group.adopts_schema {
            self.drift = None;
        }
        self.position = group.head;
        Ok(group.head)
    }

    /// Appends commits; the parts of large ones are there already.
    pub(crate) fn append_log(&mut self, commits: &[Commit]) -> Result<()> {
        for row in frames::rows(commits) {
            let in_parts = self.group().in_parts.remove(&row[0].version()).unwrap_or(0);
            let insert = &mut self.statements.insert_log;
            let size = log::insert(self.db, insert, row, in_parts, self.compresses_log)?;
            self.group().logged += size;
        }
        Ok(())
    }

    pub(crate) fn write_state(&mut self) -> Result<()> {
        for name in self.ledger.changed() {
            match self.ledger.get(name) {
                Some(table) => state::write_table(&mut self.statements.write_table, name, table)?,
                None => self.statements.delete_table.execute(&[ValueRef::Text(name)])?,
            }
        }
        let group = self.group.as_ref().expect("a group is open");
        self.write_position(group.head, self.tag, group.at)
    }

    pub(crate) fn write_position(&mut self, to: Position, tag: Tag, at: Timestamp) -> Result<()> {
        let logged = self.group.as_ref().map_or(0, |group| group.logged);
        self.statements.write_position.execute(&[
            int(to.epoch.0),
            int(tag.0),
            int(to.version.0),
            ValueRef::Blob(&to.chain.to_bytes()),
            ValueRef::Blob(&to.digest.to_bytes()),
            int(at.0),
            int(logged),
        ])
    }

    /// Undoes the group, whatever is left of it.
    pub fn rollback(&mut self) -> Result<()> {
        self.unit = None;
        self.sequences = None;
        self.capture.mode = CaptureMode::Off;
        self.capture.clear();
        let ended = match self.db.is_autocommit() {
            true => Ok(()),
            false => self.statements.rollback.execute(&[]),
        };
        let Some(group) = self.group.take() else { return ended };
        self.key_order.roll_back_group(self.db);
        self.ledger.undo_to(group.ledger);
        if group.schema_changed {
            self.reload_schema()?;
        }
        ended
    }

    /// A rollback of the group must reload the schema.
    pub(crate) fn mark_schema_changed(&mut self) {
        self.group().schema_changed = true;
    }

    /// Sets the resulting position directly, for a fill or a rewind.
    pub(crate) fn set_head(&mut self, head: Position, at: Timestamp) {
        let group = self.group();
        (group.head, group.at) = (head, at);
    }

    pub fn group_commits(&self) -> &[Commit] {
        self.group.as_ref().map_or(&[], |group| &group.commits)
    }
}
