//! What a node says of a database.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use syncline_base::change::layout::{PREPARED, is_system_table};
use syncline_base::change::{DatabaseDigest, Digest, Position, Timestamp, Version};
use syncline_base::error::Result;
use syncline_protocol::acknowledge::Level;
use syncline_protocol::merge::state::{CONFLICTS, REJECTED};
use syncline_store::Source;
use syncline_store::sqlite::{in_snapshot, inexact_objects};

use crate::backup::status::BackupStatus;
use crate::coordination::locks::Lock;
use crate::database::Database;
use crate::database::verdict::{Grade, STUCK_AFTER, Verdict};
use crate::leader::status::ReplicationStatus;
use crate::mirror::published::ApplicationStatus;
use crate::mirror::status::{InexactObject, MirrorStatus};
use crate::options::Role;
use crate::relay::status::QueueStatus;
use crate::state::health::State;
use crate::state::lock;
use crate::state::registry::ReaderStatus;
use crate::write::locks::LOCKS;
use crate::writers::status::WritersStatus;

/// A table: its name, its rows, their digest.
pub type TableSummary = (String, u64, Digest);

/// Everything `status` shows of a database.
#[derive(Debug, Clone)]
pub struct Status {
    /// How far a `verify` has come, while one runs.
    pub verifying: Option<syncline_base::progress::Reading>,
    /// The conflicts that wait for a decision, also at a follower of one of many writers.
    pub conflicts: u64,
    /// The conflicts of columns for which no rule was chosen.
    pub expiring_conflicts: u64,
    /// Its name.
    pub name: String,
    /// This node's role.
    pub role: Role,
    /// How it is doing.
    pub state: State,
    /// One sentence on the state, with the next step where one is needed; empty if all is well.
    pub note: String,
    /// Where this copy stands.
    pub position: Position,
    /// The last version at which stored rows were recounted and agreed.
    pub verified: Version,
    /// When that was; none if not since the start.
    pub verified_at: Option<Timestamp>,
    /// The version of the source, as last seen (the own one, at a writer).
    pub source_version: Version,
    /// Whether it does what its role is for: a writer writes, a reader has a copy to read from.
    pub is_usable: bool,
    /// Whether clients may be sent here at all. A writer over a backing database also has to be able to write.
    pub is_ready: bool,
    /// Its health, with all that is wrong.
    pub health: Verdict,
    /// How old this copy may be: time since it last was known to have everything; none while there is no copy.
    pub stale: Option<Duration>,
    /// When "done" is said.
    pub acknowledge: Level,
    /// Where writes go.
    pub writer: Option<String>,
    /// Tables with rows and digest.
    pub tables: Vec<TableSummary>,
    /// Under the preset `writers`: the digest of those tables, in which writers and their followers can be compared.
    pub writers_digest: Option<Digest>,
    /// The size of this copy's log.
    pub log_bytes: u64,
    /// How many things are held.
    pub held: u64,
    /// What HEAL did, by rung: incremental, rewind, diff, full.
    pub healed: [u64; 4],
    /// When it last did, by rung; none if not since the start.
    pub healed_at: [Option<Timestamp>; 4],
    /// Digest mismatches found since start.
    pub mismatches: u64,
    /// Registered readers (at a writer).
    pub readers: Vec<ReaderStatus>,
    /// Leader and followers, among nodes with disks of their own.
    pub replication: Option<ReplicationStatus>,
    /// Its queue, if it has one.
    pub queue: Option<QueueStatus>,
    /// Set if this node leads one of many writers.
    pub writers: Option<WritersStatus>,
    /// Its continuous backup, if this node leads.
    pub backup: Option<BackupStatus>,
    /// Set if this node leads, and mirrors an application's file.
    pub mirror: Option<MirrorStatus>,
    /// Set if this is the first file of an application behind a published port.
    pub application: Option<ApplicationStatus>,
    /// At every copy of a mirrored database: what the copy does not have exactly as the application's file has it.
    pub inexact: Vec<InexactObject>,
    /// The locks that are held.
    pub locks: Vec<Lock>,
    /// The spanning transaction that waits for its decision.
    pub prepared: Option<PreparedTransaction>,
}

/// This database's part of a spanning transaction. No other write runs until it is decided.
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct PreparedTransaction {
    /// The version at which it was prepared.
    pub id: i64,
    /// The database whose commit decides it.
    pub decider: String,
    /// Time since it was prepared.
    pub age_ms: u64,
}

impl PreparedTransaction {
    /// Whether it is older than a failover explains.
    pub fn is_stuck(&self) -> bool {
        u128::from(self.age_ms) > STUCK_AFTER.as_millis()
    }
}

impl Database {
    /// Everything `status` shows. Blocks on storage.
    pub fn status(&self) -> Status {
        let shared = self.shared();
        let counters = &shared.counters;
        let position = self.position();
        let digests = self.with_reader(|reader| reader.digests()).ok();
        let mut tables = digests.as_ref().map(tables_of).unwrap_or_default();
        let [all_conflicts, rejected, locks, prepared] = [CONFLICTS, REJECTED, LOCKS, PREPARED]
            .map(|wanted| tables.iter().find(|(name, ..)| name == wanted).map_or(0, |it| it.1));
        let conflicts = (all_conflicts > 0).then(|| self.lasting_conflicts().ok()).flatten();
        let conflicts = conflicts.unwrap_or(all_conflicts);
        tables.retain(|(name, ..)| !is_system_table(name));
        let source = shared.source.version.load(Ordering::Relaxed);
        let role = shared.role();
        let has_copy = shared.serving.file().is_ok() && shared.ensure_source_is_loaded().is_ok();
        let prepared = (prepared > 0).then(|| self.prepared().ok()?).flatten().map(|row| {
            PreparedTransaction {
                id: row.id.version,
                decider: row.decider,
                age_ms: shared.now().since(row.at).as_millis() as u64,
            }
        });
        let mut verdict = self.verdict();
        // Only a leader knows of its prepared part without reading it.
        if prepared.as_ref().is_some_and(PreparedTransaction::is_stuck) {
            verdict.add_stuck_transaction();
        }
        // The same goes for what many writers hold.
        if shared.merge_state().is_some() {
            verdict.add_held(rejected);
        }
        let readers = self.known_readers();
        self.judge_destinations(&readers, &mut verdict);
        let health = verdict.state(shared.reported_health());
        let unusable_from = if role == Role::Writer { Grade::ReadOnly } else { Grade::Unavailable };
        let is_ready = shared.membership.has_own_disk() || shared.state().is_usable(role);
        Status {
            verifying: shared.verifying.read(),
            conflicts,
            expiring_conflicts: all_conflicts.saturating_sub(conflicts),
            name: shared.options.name.clone(),
            role,
            state: health.state,
            note: health.note,
            position,
            verified: self.verified(),
            verified_at: moment(&counters.verified_when),
            source_version: if role == Role::Writer { position.version } else { Version(source) },
            is_usable: verdict.grade < unusable_from,
            is_ready: is_ready && verdict.grade < Grade::Unavailable,
            health: verdict,
            stale: has_copy.then(|| self.stale()),
            acknowledge: shared.membership.level(&shared.options),
            writer: self.writer_url(),
            writers_digest: digests
                .filter(|_| shared.merge_state().is_some())
                .map(|it| it.user_total()),
            tables,
            log_bytes: self.with_reader(|copy| copy.log_extent()).map_or(0, |(bytes, _)| bytes),
            held: self.with_reader(|r| r.pending_held_count()).unwrap_or(0)
                + counters.held.load(Ordering::Relaxed)
                + rejected,
            healed: [0, 1, 2, 3].map(|rung| counters.healed[rung].load(Ordering::Relaxed)),
            healed_at: [0, 1, 2, 3].map(|rung| moment(&counters.healed_when[rung])),
            mismatches: counters.mismatches.load(Ordering::Relaxed),
            readers,
            replication: self.replication_status(),
            queue: self.queue_status(),
            writers: self.writers_status(conflicts),
            backup: self.backup_status(),
            mirror: self.mirror_status(),
            application: self.application_status(),
            inexact: self.inexact_objects(),
            locks: if locks > 1 { self.locks().unwrap_or_default() } else { Vec::new() },
            prepared,
        }
    }

    fn inexact_objects(&self) -> Vec<InexactObject> {
        let found = self.with_reader(|copy| in_snapshot(copy.db, || inexact_objects(copy.db)));
        found.into_iter().flatten().map(|(name, reason)| InexactObject { name, reason }).collect()
    }

    /// The readers that registered, each compared with this history.
    fn known_readers(&self) -> Vec<ReaderStatus> {
        let mut readers = lock(&self.shared().readers).all();
        for reader in &mut readers {
            let here = self.with_reader(|copy| copy.chain_at(reader.position.version));
            reader.agrees = here.ok().flatten().map(|chain| chain == reader.position.chain);
        }
        readers
    }

    /// Where this copy stands, and its tables with rows and digest at exactly that position. Blocks on
    /// storage.
    pub fn digests(&self) -> Result<(Position, Vec<TableSummary>)> {
        self.with_reader(|reader| {
            let (standing, digests) = reader.standing_and_digests()?;
            Ok((standing.position, tables_of(&digests)))
        })
    }
}

/// A moment that is kept as a number; none if there was none.
fn moment(kept: &AtomicU64) -> Option<Timestamp> {
    Some(Timestamp(kept.load(Ordering::Relaxed))).filter(|at| at.0 > 0)
}

fn tables_of(digests: &DatabaseDigest) -> Vec<TableSummary> {
    digests.tables().map(|(name, t)| (name.to_owned(), t.rows, t.digest)).collect()
}
