//! What a leader knows of its continuous backups, whether they run in this process or in others.
//!
//! A commit's timestamp may come from a wrong clock, so a backup's age does not depend on it. Instead, the leader notes
//! its own position with each report. Once the backup has stored that position, it has every write that was
//! acknowledged before that report.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::thread::Thread;
use std::time::{Duration, Instant, SystemTime};

use serde::{Deserialize, Serialize};
use syncline_backup::lease::LeaseHealth;
use syncline_backup::origin::BackupReport;
use syncline_backup::{DamagedObject, Uplink};
use syncline_base::change::{Position, Timestamp, Version};
use syncline_base::error::{Error, Result};
use syncline_base::net::Address;
use tokio::sync::oneshot;

use super::file::{IfDamaged, StateFile, json};
use super::freshness::Freshness;
use crate::options::DatabaseOptions;

const MAX_EXTERNAL_BACKUPS: usize = 16;
const MAX_MARKS: usize = 64;

/// What this process has opened the database for.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Host {
    #[default]
    Node,
    /// `syncline run`, while a failure of the mirror still fails the start.
    StartingCommand,
    Command,
    /// `syncline backup FILE`.
    SingleBackup,
}

impl Host {
    pub fn is_run(self) -> bool {
        matches!(self, Host::StartingCommand | Host::Command)
    }
}

#[derive(Default)]
pub(crate) struct BackupView {
    pub host: Host,
    /// The lease of a `run`.
    pub lease: Option<LeaseHealth>,
    /// Whether this is a `run --wait 0`.
    pub takes_over: bool,
    /// Whether this is a single `run` whose application's answers wait for the backup.
    pub is_published: bool,
    /// Whether this only finds the first rows of a cluster.
    pub founds_cluster: bool,
    /// The versions before a file lost most of its rows, until the backup has a note that keeps them.
    pub versions_to_keep: Vec<Version>,

    /// The backup in this node's configuration. At a follower, it shows the end of its last leadership.
    pub configured: Option<TrackedBackup>,
    /// The processes of `backup --follow`, by location.
    pub external: BTreeMap<String, TrackedBackup>,
    /// The thread of the configured backup.
    pub thread: Option<Thread>,
    /// The version of the last snapshot that was begun, for a backup or an export.
    pub snapshot: Option<Version>,
    /// Whether an operator has promoted this node with `--accept-loss` since it started.
    pub has_accepted_loss: bool,
    /// Whether this node has led since its shutdown began. None until then.
    pub led_during_shutdown: Option<bool>,
    /// Waits here until the thread takes it.
    pub finish_request: Option<FinishRequest>,
    /// Whether the last step of the shutdown has begun. It runs once.
    pub is_finishing: bool,
    /// The backup's writer that was running when this node wanted to restore it.
    pub running_writer: Option<String>,
    /// Why this database must not begin without rows: its location holds an earlier backup, or may hold one.
    pub empty_start_refusal: Option<Error>,
    /// The last check of the backup that an operator has run at this node.
    pub last_verification: Option<BackupCheck>,
    /// What was missing when an operator last listed the backup at this node.
    pub listed_damage: Option<String>,
    pub last_scan: Option<ScanRecord>,
}

pub(crate) struct UplinkThread {
    pub uplink: Arc<Uplink>,
    /// The highest version for which an answer waits, until the thread takes it.
    pub wanted: Arc<AtomicU64>,
    pub thread: Thread,
}

/// What replaying a whole backup has shown. It is kept in `NAME.backup-check`, so that a restart does not hide damage.
#[derive(Clone, Serialize, Deserialize)]
pub struct BackupCheck {
    /// The `backup.to` that was checked.
    pub(crate) location: String,
    pub(crate) at: String,
    pub(crate) snapshots: u64,
    pub(crate) commits: u64,
    /// The newest version that was built and recounted.
    pub(crate) version: Option<u64>,
    pub(crate) problems: Vec<String>,
}

impl BackupCheck {
    /// The next check replaces a damaged result.
    fn file(options: &DatabaseOptions) -> StateFile<'_, BackupCheck> {
        StateFile::of(options, "backup-check", json(), IfDamaged::Ignore)
    }

    /// Blocks on storage.
    pub(crate) fn save(&self, options: &DatabaseOptions) {
        if let Err(error) = BackupCheck::file(options).save(self) {
            tracing::warn!(database = %options.name, %error, "could not save the result of the backup's check");
        }
    }
}

/// The leader's last reading of all objects. It is kept in `NAME.backup-scan`, so that a restart or the opening of an
/// idle database neither repeats nor postpones it.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct ScanRecord {
    pub location: String,
    pub ended: SystemTime,
    pub took: Duration,
    pub damaged: Option<DamagedObject>,
}

impl ScanRecord {
    /// The next scan replaces a damaged record.
    pub fn file(options: &DatabaseOptions) -> StateFile<'_, ScanRecord> {
        StateFile::of(options, "backup-scan", json(), IfDamaged::Ignore)
    }
}

impl BackupView {
    pub fn load(options: &DatabaseOptions) -> Result<BackupView> {
        let Some(backup) = &options.backup else { return Ok(BackupView::default()) };
        let check = BackupCheck::file(options).load()?.filter(|it| it.location == backup.to);
        let location = Address::new(&backup.to).recorded();
        let last_scan = ScanRecord::file(options).load()?.filter(|it| it.location == location);
        Ok(BackupView { last_verification: check, last_scan, ..BackupView::default() })
    }

    /// Makes the configured backup store now.
    pub fn wake_thread(&self) {
        if let Some(thread) = &self.thread {
            thread.unpark();
        }
    }

    /// Forgets what was reported in an earlier leadership, since other nodes have led in between.
    pub fn begin_leading(&mut self, now: Timestamp) {
        if let Some(backup) = &mut self.configured {
            *backup = TrackedBackup::new(&backup.report.place, backup.every, now);
        }
        self.external.clear();
        if let Some(has_led) = &mut self.led_during_shutdown {
            *has_led = true;
        }
    }

    /// Expects heartbeats from the processes that an earlier leadership has registered.
    pub fn expect_heartbeats(&mut self, places: &[String], now: Timestamp) {
        for place in places {
            if !self.external.contains_key(place) {
                self.heard_from(place, now).sends_heartbeats = true;
            }
        }
    }

    /// The entry of a process that has just called.
    pub fn heard_from(&mut self, place: &str, now: Timestamp) -> &mut TrackedBackup {
        if self.external.len() >= MAX_EXTERNAL_BACKUPS && !self.external.contains_key(place) {
            let oldest = self.external.iter().min_by_key(|(_, it)| (it.sends_heartbeats, it.heard));
            let oldest = oldest.expect("the map is full").0.clone();
            self.external.remove(&oldest);
        }
        let entry = self.external.entry(place.into());
        let backup = entry.or_insert_with(|| TrackedBackup::new(place, Duration::ZERO, now));
        backup.heard = Instant::now();
        backup
    }

    /// The configured backup, which may only be busy, and the processes that have called within `silence`.
    pub fn active(&self, silence: Duration) -> impl Iterator<Item = &TrackedBackup> {
        let external = self.external.values().filter(move |it| it.heard.elapsed() < silence);
        self.configured.iter().chain(external)
    }

    /// Whether a backup works, and has not stored `version` yet.
    pub fn is_about_to_store(&self, version: Version) -> bool {
        const RECENT: Duration = Duration::from_secs(10);
        self.active(RECENT).any(|it| it.report.problem.is_none() && !it.has(version))
    }

    /// Whether a backup works, and has neither stored `version` nor begun a snapshot of it.
    pub fn is_about_to_take(&self, version: Version) -> bool {
        self.is_about_to_store(version) && self.snapshot != Some(version)
    }
}

/// Asks the backup's thread for one attempt to store the commits up to `required`.
pub(crate) struct FinishRequest {
    pub required: Version,
    pub check: LastCheck,
    pub reply: oneshot::Sender<Result<()>>,
}

/// What a backup lists after its last upload.
#[derive(Clone, Copy)]
pub(crate) enum LastCheck {
    AllObjects,
    Notes,
}

/// A position of the leader, and when it last included every acknowledged write.
pub(crate) struct Mark {
    head: Position,
    freshness: Freshness,
}

impl Mark {
    /// `lag` is how far a mirror is behind its source.
    pub fn new(head: Position, lag: Duration, now: Timestamp) -> Mark {
        let freshness = Freshness::default();
        freshness.observe(lag, now);
        Mark { head, freshness }
    }
}

pub(crate) struct TrackedBackup {
    pub report: BackupReport,
    /// The interval at which it stores.
    pub every: Duration,
    /// Something that the operator should know, but that is not a failure.
    pub advice: Option<String>,
    /// Which commits of a replaced `run` this database lacks, and the next step.
    pub displaced: Option<(String, String)>,
    pub heard: Instant,
    /// When the configured backup last listed its location. None until the maintenance after that has ended.
    pub checked_at: Option<Instant>,
    /// If so, silence means that its process has died. False after a clean stop.
    pub sends_heartbeats: bool,
    /// Set while it has reached no mark, or has lost its restore point. It may then lack writes of any age.
    pub unproven_since: Option<Instant>,
    /// The time of the newest mark that it has reached. Before the first, the time when tracking began.
    pub freshness: Freshness,
    /// The marks that it has yet to reach, oldest first.
    marks: VecDeque<Mark>,
}

impl TrackedBackup {
    pub fn new(place: &str, every: Duration, now: Timestamp) -> TrackedBackup {
        let freshness = Freshness::default();
        freshness.observe(Duration::ZERO, now);
        TrackedBackup {
            report: BackupReport { place: place.into(), ..BackupReport::default() },
            every,
            advice: None,
            displaced: None,
            heard: Instant::now(),
            checked_at: None,
            sends_heartbeats: false,
            unproven_since: Some(Instant::now()),
            freshness,
            marks: VecDeque::new(),
        }
    }

    pub fn stored_version(&self) -> Option<Version> {
        self.report.stored.map(|tip| tip.version)
    }

    /// Whether it has this leader's commits up to `version`.
    pub fn has(&self, version: Version) -> bool {
        self.unproven_since.is_none() && self.stored_version() >= Some(version)
    }

    pub fn record(&mut self, report: BackupReport, mark: Mark) {
        // Dropping a mark can only make the backup look older.
        let is_idle = self.marks.back().is_some_and(|last| last.head == mark.head);
        if is_idle || self.marks.len() >= MAX_MARKS {
            self.marks.pop_back();
        }
        self.marks.push_back(mark);

        // The first report after a failover may name commits that were undone. So a higher version counts only if the
        // backup has advanced to it under this leader.
        let has_advanced = self.marks.len() > 1 && report.stored != self.report.stored;
        self.report = report;
        let Some(tip) = self.report.stored else {
            self.unproven_since.get_or_insert_with(Instant::now);
            return;
        };
        let is_reached = |mark: &Mark| {
            tip.chain == mark.head.chain || (has_advanced && tip.version > mark.head.version)
        };
        if let Some(newest) = self.marks.iter().rposition(is_reached) {
            self.freshness = self.marks.drain(..=newest).next_back().expect("it exists").freshness;
            self.unproven_since = None;
        }
    }
}
