//! What a database's threads and handles share. Nothing here waits for a writer or a follower.
//!
//! | file | subject |
//! | --- | --- |
//! | `health`, `damage` | the states of a database; what is known to be wrong with its copy |
//! | `write_failures` | since when no write has worked |
//! | `disks`, `open_files` | which disk the commits go to; how many files clients may keep open |
//! | `file` | how a small state file is loaded and saved |
//! | `serving` | which file serves reads |
//! | `membership`, `leadership` | this node among nodes with disks of their own; its epoch while it leads |
//! | `blank` | whether an empty copy may only be what a lost disk has left |
//! | `read_promise`, `questions` | what a member of a cluster has promised its leader; what its reads ask that leader |
//! | `refusals` | the nodes that refuse this leader's history |
//! | `freshness` | how old the copy may be |
//! | `tail`, `registry` | a leader's newest commits; the readers for which it keeps its log |
//! | `log_needs`, `subscribers`, `subscriber` | which commits other copies lack; which the change feed's readers lack |
//! | `write_rules` | what the preset demands of each transaction |
//! | `queue_view`, `addresses` | this node and its queue; which addresses in it may get a token |
//! | `backup_view` | how far the backup is, for which a leader also keeps its log |
//! | `coordination` | who waits for locks, and for a spanning transaction |
//! | `contention` | which concurrent transactions often conflict |
//! | `task` | work for another thread |
//! | `meters`, `commit_times`, `slow_statements` | what is counted for metrics and for the console |

pub(super) mod addresses;
pub(super) mod backup_view;
pub(super) mod blank;
pub(super) mod brief;
pub(super) mod commit_kind;
pub(super) mod commit_times;
pub(super) mod contention;
pub(super) mod coordination;
mod copy_support;
pub(super) mod corruption;
pub(super) mod damage;
mod disks;
pub(super) mod file;
pub(super) mod freshness;
pub(super) mod health;
pub(super) mod leadership;
mod log_needs;
pub(super) mod membership;
mod meters;
pub(crate) mod open_files;
pub(crate) mod orphans;
pub(super) mod questions;
pub(super) mod queue_view;
pub(super) mod read_promise;
mod refusals;
pub(super) mod registry;
pub(super) mod serving;
pub(super) mod slow_statements;
pub(super) mod subscriber;
mod subscribers;
pub(super) mod tail;
pub(super) mod task;
pub(super) mod write_failures;
pub(super) mod write_rules;

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::{Duration, Instant};

use syncline_base::change::member::{Acknowledged, Contact, NodeView};
use syncline_base::change::{Epoch, Lineage, Position, Standing, Tag, Timestamp, Version};
use syncline_base::codes;
use syncline_base::error::Error;
pub(crate) use syncline_base::lock;
use syncline_base::pacing::Pace;
use syncline_store::disk_watch::DiskWatch;
use syncline_transport::message::FetchResponse;
use syncline_transport::readers::{Report, report_signature};
use tokio::sync::watch;

use crate::options::{DatabaseOptions, Role, WorkingCopy};
use crate::sql::pragmas::BusyLimits;
use addresses::AddressBook;
use backup_view::BackupView;
use commit_times::{CommitTimes, TimeHistogram};
use freshness::Freshness;
use health::{Health, State};
use membership::{MemberState, Membership};
use meters::Meters;
use queue_view::QueueView;
use registry::{ReaderStatus, Registry};
use serving::Serving;
use slow_statements::SlowStatements;
use subscribers::Subscribers;
use write_failures::WriteFailures;
use write_rules::WriteRules;

/// What the threads and handles of one database share.
pub struct Shared {
    pub(crate) options: DatabaseOptions,
    /// The random id of the data directory. No response below `admin` may carry it: it proves readers' reports.
    pub(crate) directory: String,
    pub(crate) position: watch::Sender<Position>,
    pub(crate) lineage: Mutex<Lineage>,
    /// The last version that is durable here; never above the position.
    durable: AtomicU64,
    /// The highest version that this node has acknowledged to a client, or had when it last began to lead.
    pub(crate) acknowledged: AtomicU64,
    /// Set for good before the last writes are flushed, published and backed up. No client or operator can commit afterwards.
    pub(crate) writes_ended: watch::Sender<bool>,
    /// The highest epoch that this node has seen. It never falls, even if a restore makes the database forget it.
    highest_epoch: AtomicU64,
    /// The first epoch of which no commit may be missing. A resolved restore or a power loss explains earlier gaps.
    pub(crate) intact_since: AtomicU64,
    pub serving: Serving,
    health: Mutex<Health>,
    role: Mutex<Role>,
    pub(crate) damage: Arc<damage::Damage>,
    pub(crate) write_failures: Mutex<WriteFailures>,
    /// Writes that are acknowledged from memory succeed meanwhile, so this is a streak of its own.
    pub(crate) flush_failures: Mutex<WriteFailures>,
    /// Where this copy stood before it last undid commits.
    pub(crate) undone: Mutex<Option<Position>>,
    pub(crate) source: SourceView,
    pub membership: Membership,
    /// See [`disk`](Self::disk).
    backing_disk: OnceLock<DiskWatch>,
    pub(crate) readers: Mutex<Registry>,
    pub(crate) subscribers: Mutex<Subscribers>,
    pub(crate) queue: Mutex<QueueView>,
    pub(crate) backup: Mutex<BackupView>,
    pub(crate) uplink: OnceLock<backup_view::UplinkThread>,
    pub(crate) saving_hints: Mutex<()>,
    pub(crate) orphans: orphans::Orphans,
    /// How far a `verify` has come.
    pub(crate) verifying: syncline_base::progress::Gauge,
    pub(crate) addresses: AddressBook,
    /// Whether other nodes have published to a topic in this database.
    pub hosts_queue: AtomicBool,
    /// Whether hidden rowids are replicated.
    pub(crate) is_format_2: AtomicBool,
    pub(crate) write_rules: Box<dyn WriteRules>,
    pub(crate) coordination: coordination::Coordination,
    pub(crate) contention: contention::Contention,
    pub(crate) counters: Counters,
    pub(crate) meters: Meters,
    /// The exit code and reason, once the process must stop.
    pub(crate) stop: watch::Sender<Option<(u8, String)>>,
}

/// What a copy last saw of its source.
#[derive(Default)]
pub(crate) struct SourceView {
    pub version: AtomicU64,
    /// Its [`common_version`](Shared::common_version), or 0 while that is unknown for this copy's history.
    pub common: AtomicU64,
    freshness: Freshness,
    /// The last poll failed in this copy.
    pub cannot_apply: AtomicBool,
    pub unreachable: AtomicBool,
    /// The last rebuild transferred only the ranges that differed.
    pub sent_diff: AtomicBool,
    /// The address that the current writer advertises.
    pub writer_url: Mutex<Option<String>>,
    /// The name of the last known writer.
    pub writer: Mutex<Option<String>>,
    /// The id of its data directory, with which readers prove their reports. Only a backing database tells it.
    writer_directory: Mutex<String>,
}

/// Figures for status and metrics. Moments are [`Timestamp`]s, and 0 means "not since start".
#[derive(Default)]
pub(crate) struct Counters {
    pub verified: AtomicU64,
    pub verified_when: AtomicU64,
    /// By rung.
    pub healed: [AtomicU64; 4],
    pub healed_when: [AtomicU64; 4],
    pub mismatches: AtomicU64,
    /// Pending commits in the held store.
    pub held: AtomicU64,
    /// Those that the copy itself holds, for callers that must not wait for storage.
    pub held_in_copy: AtomicU64,
    /// Bytes of the write-ahead log that wait for a checkpoint.
    pub wal_bytes: AtomicU64,
    pub commits: CommitTimes,
    pub reads: TimeHistogram,
    pub slow_statements: SlowStatements,
    /// How many interactive transactions are open at the writer, and when the oldest began.
    pub writing: Mutex<Option<(usize, Instant)>>,
}

impl Shared {
    pub(crate) fn new(
        options: DatabaseOptions,
        directory: String,
        membership: Membership,
        write_rules: Box<dyn WriteRules>,
    ) -> Result<Shared, Error> {
        let state = if options.role == Role::Reader { State::Loading } else { State::Ok };
        Ok(Shared {
            role: Mutex::new(options.role),
            meters: Meters::new(options.metrics_label()),
            write_rules,
            addresses: AddressBook::load(&options)?,
            verifying: Default::default(),
            damage: damage::Damage::load(&options),
            backup: Mutex::new(BackupView::load(&options)?),
            subscribers: Mutex::new(Subscribers::load(&options)?),
            orphans: orphans::Orphans::load(&options)?,
            options,
            directory,
            position: watch::Sender::default(),
            lineage: Mutex::default(),
            hosts_queue: AtomicBool::default(),
            is_format_2: AtomicBool::default(),
            durable: AtomicU64::new(0),
            acknowledged: AtomicU64::new(0),
            writes_ended: watch::Sender::default(),
            highest_epoch: AtomicU64::new(0),
            intact_since: AtomicU64::new(0),
            serving: Serving::default(),
            health: Mutex::new(Health::new(state, "")),
            write_failures: Mutex::default(),
            flush_failures: Mutex::default(),
            undone: Mutex::default(),
            source: SourceView::default(),
            membership,
            backing_disk: OnceLock::new(),
            readers: Mutex::default(),
            queue: Mutex::default(),
            uplink: OnceLock::new(),
            saving_hints: Mutex::default(),
            coordination: Default::default(),
            contention: Default::default(),
            counters: Counters::default(),
            stop: watch::Sender::default(),
        })
    }

    pub(crate) fn now(&self) -> Timestamp {
        self.options.clock.now()
    }

    pub(crate) fn busy_limits(&self) -> BusyLimits {
        let default = self.options.limits.busy_timeout;
        BusyLimits { default, max: default.max(self.options.limits.total_transaction) }
    }

    /// Whether a new session enforces foreign keys. A follower that does not set this keeps its leader's value, also
    /// once it is promoted.
    pub(crate) fn foreign_keys(&self) -> bool {
        self.options.foreign_keys
            && (self.options.explicit_foreign_keys
                || !self.membership.leader_ignores_foreign_keys())
    }

    pub(crate) fn role(&self) -> Role {
        *lock(&self.role)
    }

    pub(crate) fn set_role(&self, role: Role) {
        *lock(&self.role) = role;
    }

    pub(crate) fn position(&self) -> Position {
        *self.position.borrow()
    }

    /// Records that this copy had every acknowledged write so long ago.
    pub(crate) fn was_fresh(&self, ago: Duration) {
        self.source.freshness.observe(ago, self.now());
    }

    /// How old this copy may be. A writer that needs no follower is fresh for as long as its fence holds.
    pub(crate) fn stale(&self) -> Duration {
        let holds_fence =
            self.role() == Role::Writer && !matches!(self.state(), State::Stale | State::Fenced);
        if holds_fence && !self.membership.relies_on_followers() {
            return self.write_rules.source_lag(self.now());
        }
        self.source.freshness.age(self.now())
    }

    /// Whether this follower can be expected to confirm the next commit.
    pub(crate) fn is_able(&self) -> bool {
        matches!(self.state(), State::Ok | State::Stale)
            && !self.source.cannot_apply.load(Ordering::Relaxed)
            && !self.membership.disk.is_stalled()
    }

    pub(crate) fn durable(&self) -> Version {
        Version(self.durable.load(Ordering::Acquire))
    }

    /// Announces the position that reads see from now on, and how much of it is durable.
    pub(crate) fn publish(&self, position: Position, durable: Version) {
        assert!(durable <= position.version, "version {durable} is durable, beyond {position}");
        self.durable.store(durable.0, Ordering::Release);
        self.position.send_if_modified(|old| std::mem::replace(old, position) != position);
    }

    /// Remembers the epochs of a lineage, so that none of their numbers is used again.
    pub(crate) fn note_epochs(&self, lineage: &Lineage) {
        let highest = lineage.0.iter().map(|entry| entry.epoch.0).max();
        self.highest_epoch.fetch_max(highest.unwrap_or(0), Ordering::Relaxed);
    }

    /// What this node says about itself to other nodes.
    pub(crate) fn view(&self, state: &MemberState) -> NodeView {
        let (options, lineage) = (&self.options, lock(&self.lineage));
        let contact = Contact {
            id: state.file.id,
            name: options.node.clone(),
            url: options.advertise.clone(),
        };
        let (mut record, own_disk) = (state.file.record.clone(), self.membership.has_own_disk());
        if state.leadership.leads() || !own_disk {
            record.vouched = self.durable();
        }
        let is_durable = self.is_on_disk() && (own_disk || state.leadership.leads());
        let position = state.tail.head().unwrap_or_else(|| self.position());
        NodeView { contact, position, lineage: lineage.clone(), record, is_durable }
    }

    pub(crate) fn own_view(&self) -> NodeView {
        self.view(&self.membership.state())
    }

    /// Keeps what a source has said to be acknowledged, if this copy has entered that epoch and knows no more.
    pub(crate) fn hear_acknowledged(&self, heard: Option<Acknowledged>) {
        let mut state = self.membership.state();
        let lineage = lock(&self.lineage);
        let end = |it: Acknowledged| it.end_in(&lineage, Version(u64::MAX));
        let known = state.acknowledged.unwrap_or_default();
        let best = heard.map(|heard| if end(heard) > end(known) { heard } else { known });
        if std::mem::replace(&mut state.acknowledged, best) != best {
            self.membership.wake_waiting_clients();
        }
    }

    /// Whether the echo of the `leader`'s beat carries a promise. Call it before reading the view to send.
    pub(crate) fn promise(&self, leader: &FetchResponse) -> bool {
        let is_asked = self.membership.is_managed() && leader.acknowledged.is_some();
        is_asked && self.membership.state().read_promise.answer(leader.beat, Instant::now())
    }

    /// Lets a waiting `Seal` go on if `node` has stepped down.
    pub(crate) fn hear_of_leader(&self, node: &NodeView) {
        if self.membership.state().read_promise.hear(node) {
            self.membership.wake_waiting_clients();
        }
    }

    pub fn epoch_tag(&self) -> Tag {
        lock(&self.lineage).last().map(|entry| entry.tag).unwrap_or_default()
    }

    pub(crate) fn highest_epoch(&self) -> Epoch {
        Epoch(self.highest_epoch.load(Ordering::Relaxed))
    }

    pub(crate) fn state(&self) -> State {
        lock(&self.health).state
    }

    pub(crate) fn health(&self) -> Health {
        lock(&self.health).clone()
    }

    /// The health that operators see. It includes rows that failed a recount, although work goes on with them.
    pub(crate) fn reported_health(&self) -> Health {
        let health = self.health();
        match self.known_damage() {
            Some(note) if health.state == State::Ok => Health::new(State::SourceDamaged, note),
            _ => health,
        }
    }

    pub(crate) fn set_health(&self, state: State, note: impl Into<String>) {
        self.replace_health(Health::new(state, note));
    }

    pub(crate) fn set_health_after(&self, state: State, error: &Error) {
        let cause = Some(Arc::new(error.duplicate()));
        self.replace_health(Health { state, note: error.to_string(), cause });
    }

    /// [`State::Failed`] is final: a thread that has not seen the failure cannot take it back.
    fn replace_health(&self, new: Health) {
        let (state, note) = (new.state, new.note.clone());
        let mut health = lock(&self.health);
        if health.state == State::Failed {
            return;
        }
        let old = std::mem::replace(&mut *health, new);
        drop(health);
        if old.state != state {
            tracing::info!(database = %self.options.name, from = old.state.as_str(), to = state.as_str(), note, "state changed");
        }
    }

    /// Names the cause of `error` if that is a cluster which has never had a leader.
    pub fn explain_unformed(&self, error: Error) -> Error {
        let is_unformed = self.membership.is_managed()
            && self.options.placed_id.is_none()
            && self.writer_url().is_none()
            && lock(&self.lineage).0.is_empty();
        if !is_unformed || ![codes::NOT_READY, codes::WRITER_UNAVAILABLE].contains(&error.code()) {
            return error;
        }
        let message = "the cluster has not formed yet, or this node has not reached its leader";
        Error::unavailable(error.code(), message)
            .hint("nothing was written; start all nodes, and `syncline cluster status` names a missing one")
    }

    /// How many undone commits wait for an operator at this node.
    pub(crate) fn undone_count(&self) -> u64 {
        let Counters { held, held_in_copy, .. } = &self.counters;
        held.load(Ordering::Relaxed) + held_in_copy.load(Ordering::Relaxed)
    }

    pub(crate) fn known_damage(&self) -> Option<String> {
        self.damage.note()
    }

    pub(crate) fn drift_blocks_writes(&self) -> bool {
        self.role() == Role::Writer && self.damage.drift_blocks_writes()
    }

    pub(crate) fn record_recount(&self, difference: Option<String>) {
        if difference.is_some() {
            self.count_mismatch();
        }
        self.damage.record_recount(difference);
    }

    /// Fails with `NOT_READY` if this copy is empty only because its rows have yet to arrive.
    pub fn ensure_source_is_loaded(&self) -> Result<(), Error> {
        self.ensure_mirror_is_loaded()?;
        self.ensure_not_blank()
    }

    /// Fails with `NOT_READY` at a mirror that has yet to load its source. Its empty copy is no state of the application.
    pub(crate) fn ensure_mirror_is_loaded(&self) -> Result<(), Error> {
        if self.write_rules.has_source() && self.position().version == Version(0) {
            let message = match self.role() {
                Role::Writer => "the mirror has not loaded its source yet",
                _ => "this follower has no copy of the mirror yet",
            };
            return Err(Error::unavailable(codes::NOT_READY, message)
                .hint("try again; `syncline status` shows its progress, or what it waits for"));
        }
        Ok(())
    }

    pub(crate) fn ensure_not_failed(&self) -> Result<(), Error> {
        let Health { state: State::Failed, note, .. } = self.health() else { return Ok(()) };
        Err(Error::unavailable(codes::STORAGE_FAILED, note)
            .hint("nothing of this was done; restart the node, or send it to another one"))
    }

    /// The last version that the log may drop, as far as backups are concerned. One in another process expires like a
    /// silent reader.
    pub(crate) fn backed_up_to(&self, head: Version) -> Version {
        let view = lock(&self.backup);
        let backups = view.active(self.options.reader_expiry);
        let stored = backups.map(|it| it.stored_version().unwrap_or_default());
        let stored = stored.fold(head, Version::min);
        drop(view);
        self.before_deferred_commits(stored)
    }

    /// Goes back from `version` over the empty commits that open a placed database's epochs. Its backup stores those
    /// only with the next write, so the log must keep them, and nothing may wait for them.
    pub(crate) fn before_deferred_commits(&self, mut version: Version) -> Version {
        if self.options.placed_id.is_none() || self.options.backup.is_none() {
            return version;
        }
        for entry in lock(&self.lineage).0.iter().rev() {
            if entry.first < version {
                break;
            }
            if entry.first == version {
                version = Version(version.0.saturating_sub(1));
            }
        }
        version
    }

    /// Raises the alarm for each reader that the log has stopped reaching.
    pub(crate) fn log_trimmed_to(&self, oldest: Version) {
        for ReaderStatus { node, position, .. } in lock(&self.readers).log_trimmed_to(oldest) {
            tracing::warn!(database = %self.options.name, %node, stood_at = %position, log_begins = oldest.0,
                "the log outgrew keep_size and no longer has the commits that this reader needs; it will \
                 copy everything");
        }
    }

    pub(crate) fn count_mismatch(&self) {
        self.counters.mismatches.fetch_add(1, Ordering::Relaxed);
    }

    /// Records where the source stands, and how its writer is reached.
    pub(crate) fn observe_source(&self, standing: &Standing) {
        self.source.version.store(standing.position.version.0, Ordering::Relaxed);
        let url = standing.holder.as_ref().map(|holder| holder.advertise.clone());
        *lock(&self.source.writer_url) = url.filter(|url| !url.is_empty());
        if let Some(holder) = &standing.holder {
            *lock(&self.source.writer) = Some(holder.node.clone());
            lock(&self.source.writer_directory).clone_from(&holder.directory);
        }
    }

    /// Whether an address that a queue's message names may be dialled.
    pub(crate) fn may_dial(&self, url: &str) -> bool {
        self.addresses.may_dial(&self.options, url)
    }

    /// Where writes go, if not here.
    pub(crate) fn writer_url(&self) -> Option<String> {
        match self.role() {
            Role::Writer => None,
            Role::Reader => {
                self.options.writer.clone().or_else(|| lock(&self.source.writer_url).clone())
            }
        }
    }

    /// Counts one run of a client's statement.
    pub(crate) fn count_statement(
        &self,
        sql: &str,
        is_read: bool,
        took: Duration,
        has_failed: bool,
    ) {
        if is_read {
            self.counters.reads.add(1, took);
        }
        self.counters.slow_statements.record(sql, took, has_failed, || self.now());
    }

    /// The signed report for the writer.
    pub(crate) fn report(&self) -> Report {
        let undone = *lock(&self.undone);
        let writer_directory = lock(&self.source.writer_directory).clone();
        let report = report_signature::report(
            &lock(&self.lineage),
            &writer_directory,
            &self.options.node,
            self.position(),
            undone,
        );
        Report { on_disk: self.is_on_disk(), ..report }
    }

    /// The pace of a long read that nobody waits for. Yielding lets the WAL grow for longer, which takes room on a disk.
    pub(crate) fn background_pace(&self) -> Pace {
        let has_room =
            self.is_on_disk() && self.serving.file().is_ok_and(|file| file.has_ample_room());
        if has_room { Pace::Yielding } else { Pace::Full }
    }

    /// The same for a copy, which is useless unless the log still has the commits that were made meanwhile.
    pub(crate) fn copy_pace(&self) -> Pace {
        const AMPLE_LOG_BYTES: u64 = 1 << 30;
        if self.options.log_keep_size >= AMPLE_LOG_BYTES {
            self.background_pace()
        } else {
            Pace::Full
        }
    }

    /// Whether the copy outlives its process.
    pub(crate) fn is_on_disk(&self) -> bool {
        self.options.working_copy == WorkingCopy::Disk
    }

    /// Asks the process to exit: see [`Database::stopped`](super::Database::stopped).
    pub(crate) fn stop(&self, code: u8, reason: impl Into<String>) {
        let reason = reason.into();
        tracing::error!(database = %self.options.name, code, reason, "must stop");
        self.stop.send_if_modified(|old| {
            let first = old.is_none();
            if first {
                *old = Some((code, reason));
            }
            first
        });
    }

    /// The storage failed: nothing more is acknowledged, the process stops.
    pub(crate) fn storage_failed(&self, error: &Error) {
        // Otherwise the copy would open as a sound one, and lead again.
        if self.membership.has_own_disk() {
            self.note_if_corrupt(error);
        }
        self.set_health_after(State::Failed, error);
        self.stop(5, error.to_string());
    }

    /// Stops the process if `work` panics: a panic on the log's path leaves the copy in an unknown state.
    pub(crate) fn stop_on_panic(&self, actor: &str, work: impl FnOnce()) -> bool {
        let panicked = std::panic::catch_unwind(std::panic::AssertUnwindSafe(work)).is_err();
        if panicked {
            self.stop(5, format!("the {actor} panicked; a restart recovers"));
        }
        panicked
    }
}
