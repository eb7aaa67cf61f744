//! The thread of a backup that the configuration asks for. Every node has it, and it works while its node leads.

use std::path::Path;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use syncline_backup::incomplete::ensure_running;
use syncline_backup::origin::{LeaderInfo, LogSlice, Origin, Progress, ReadRequest};
use syncline_backup::restore::Moment;
use syncline_backup::{Archive, BackupJob, Catalog, Place, Shipper, Uplink};
use syncline_base::background::{Background, StopSignal};
use syncline_base::backoff::Backoff;
use syncline_base::change::Version;
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_base::pacing::Pace;

use super::other_writers::ClaimCloser;
use super::scan::Scanner;
use super::status::Runner;
use crate::database::{Database, DatabaseInner};
use crate::options::{BackupOptions, Role};
use crate::state::backup_view::{FinishRequest, LastCheck, TrackedBackup};
use crate::state::lock;
use crate::state::task::{closing, no_thread};

const FIRST_RETRY: Duration = Duration::from_millis(200);
const LONGEST_RETRY: Duration = Duration::from_secs(10);
/// A follower looks so often whether it leads.
const FOLLOWER_PAUSE: Duration = Duration::from_millis(500);
/// A placed copy stays open until a turn has seen the end of its maintenance.
const MAINTENANCE_POLL: Duration = Duration::from_secs(1);

pub(crate) fn job_of(database: &Database, options: &BackupOptions) -> Result<BackupJob> {
    let is_run = lock(&database.shared().backup).host.is_run();
    let lease = lock(&database.shared().backup).lease.clone();
    let archive = Archive::open(&Place::parse(&options.to)?, options.key_file.as_deref())?;
    Ok(BackupJob {
        origin: Arc::new(OwnDatabase(Arc::downgrade(&database.0))),
        // A node may have thousands of backups, and no memory for a cache of each.
        archive: if is_run { archive.remembering() } else { archive },
        keep_for: Some(options.keep_for),
        scratch: database.scratch_folder()?,
        clock: database.options().clock.clone(),
        restores_at_each_start: is_run,
        lease,
    })
}

/// Fails for a location or a key file that can never work. It does not wait for the location.
pub(crate) fn start(database: &Database, options: &BackupOptions) -> Result<()> {
    let job = job_of(database, options)?;
    let place = &job.archive.place;
    let node = Arc::downgrade(&database.0);
    // The log is kept from the start, before the location has said how far it is.
    let tracked = TrackedBackup::new(&place.to_string(), options.every, database.shared().now());
    lock(&database.shared().backup).configured = Some(tracked);

    let mut worker = Worker {
        uplink: super::uplink::start(database, &job)?,
        job,
        shipper: None,
        scanner: Scanner::default(),
        every: options.every,
        backoff: Backoff::new(FIRST_RETRY, LONGEST_RETRY),
        is_finishing: false,
        is_placed: database.options().placed_id.is_some(),
        // Tenants open too often for every follower to list their backups.
        claim_closer: database.options().placed_id.is_none().then(ClaimCloser::default),
    };
    let work = move |stop: StopSignal| {
        while let Some(database) = node.upgrade().map(Database).filter(|_| !stop.is_set()) {
            lock(&database.shared().backup).thread.get_or_insert_with(std::thread::current);
            let pause = worker.turn(&database, &stop);
            // A wait inside the turn may have consumed the wakeup for this request.
            let is_asked = lock(&database.shared().backup).finish_request.is_some();
            drop(database);
            if !is_asked && !stop.is_set() {
                std::thread::park_timeout(pause);
            }
        }
    };
    let thread = Background::spawn("syncline-backup", work).map_err(no_thread)?;
    lock(&database.shared().membership.threads).push(thread.detach());
    Ok(())
}

struct Worker {
    job: BackupJob,
    /// None while this node does not lead.
    shipper: Option<Shipper>,
    uplink: Option<Arc<Uplink>>,
    scanner: Scanner,
    every: Duration,
    backoff: Backoff,
    is_finishing: bool,
    is_placed: bool,
    claim_closer: Option<ClaimCloser>,
}

impl Worker {
    /// Returns the pause before the next turn.
    fn turn(&mut self, database: &Database, stop: &StopSignal) -> Duration {
        let request = lock(&database.shared().backup).finish_request.take();
        if let Some(FinishRequest { required, check, reply }) = request {
            self.is_finishing = true;
            let _ = reply.send(self.finish(database, required, check, stop));
        }
        // An upload after the last check of the location would go unchecked.
        if self.is_finishing {
            return FOLLOWER_PAUSE;
        }
        if database.role() != Role::Writer {
            self.follow(database);
            return FOLLOWER_PAUSE;
        }
        // Waiting for a mirror's first load, or for a first follower, is no failure of the backup.
        if database.shared().ensure_source_is_loaded().is_err() {
            return FIRST_RETRY;
        }
        let began = Instant::now();
        // If this fails, so does the step, which reports it.
        let _ = self.keep_versions(database);
        let shipper = self.shipper();
        let known_problem = shipper.report().problem;
        let stepped = shipper.step(&mut |_, _, _| ensure_running(stop));

        let report = shipper.report();
        let mut checked_at = shipper.checked_at();
        let (advice, displaced) = (shipper.retention_advice(), shipper.displaced_commits());
        database.record_backup_report(Runner::ThisNode, &report);
        if stepped.is_ok() && report.stored.is_some() && self.scanner.step(database.shared()) {
            self.shipper().list_again();
            checked_at = None;
        }
        // A placed copy stays open until its scan has ended, too.
        let checked_at = checked_at.filter(|_| !self.scanner.is_running());
        if let Some(tracked) = &mut lock(&database.shared().backup).configured {
            tracked.advice = advice;
            tracked.displaced = displaced;
            tracked.checked_at = checked_at;
        }
        let name = &database.options().name;
        match (&known_problem, &report.problem) {
            _ if stop.is_set() => {}
            (None, Some(problem)) => tracing::warn!(database = %name, problem, "the backup fails"),
            (Some(_), None) => tracing::info!(database = %name, "the backup has resumed"),
            _ => {}
        }

        let Ok(is_behind) = stepped else { return self.backoff.next_pause() };
        self.backoff.reset();
        let mut every = self.every;
        if self.is_placed && checked_at.is_none() {
            every = every.min(MAINTENANCE_POLL);
        }
        if is_behind { Duration::ZERO } else { every.saturating_sub(began.elapsed()) }
    }

    fn keep_versions(&self, database: &Database) -> Result<()> {
        let due = || lock(&database.shared().backup).versions_to_keep.first().copied();
        while let Some(version) = due() {
            self.job.keep(version)?;
            lock(&database.shared().backup).versions_to_keep.remove(0);
        }
        Ok(())
    }

    fn shipper(&mut self) -> &mut Shipper {
        self.shipper.get_or_insert_with(|| {
            let shipper = Shipper::continuous(self.job.clone()).beside(self.uplink.clone());
            shipper.every(self.every).deferring(self.is_placed)
        })
    }

    fn follow(&mut self, database: &Database) {
        if self.shipper.take().is_some() {
            self.claim_closer = Some(ClaimCloser::default());
            self.scanner = Scanner::default();
        }
        if let Some(closer) = &mut self.claim_closer {
            closer.step(database, &self.job.archive);
        }
    }

    /// One attempt to make the location restore this node's commits up to `required`.
    fn finish(
        &mut self,
        database: &Database,
        required: Version,
        check: LastCheck,
        stop: &StopSignal,
    ) -> Result<()> {
        if database.role() != Role::Writer {
            return self.ensure_stored(database, required);
        }
        let shipper = self.shipper();
        let progress: Progress<'_> = &mut |_, _, _| ensure_running(stop);
        let finished = match check {
            LastCheck::AllObjects => shipper.finish(progress),
            LastCheck::Notes => shipper.finish_without_listing(progress),
        };
        database.record_backup_report(Runner::ThisNode, &shipper.report());
        match finished {
            Ok(tip) if tip.version >= required => self.keep_versions(database),
            Ok(_) => Err(not_stored()),
            // This leader may not store, but its predecessor may have left nothing to store.
            Err(error) if matches!(error.code(), codes::LEADER_UNCONFIRMED | codes::NOT_READY) => {
                self.ensure_stored(database, required).map_err(|_| error)
            }
            Err(error) => Err(error),
        }
    }

    /// Reads from the location whether any leader has stored this node's commits up to `required`.
    fn ensure_stored(&self, database: &Database, required: Version) -> Result<()> {
        let mut catalog = match Catalog::load(self.job.archive.clone()) {
            // The successor may be taking the first snapshot.
            Err(error) if error.code() == codes::BACKUP_EMPTY => return Err(not_stored()),
            loaded => loaded?,
        };
        let newest = catalog.find(Moment::Newest).map_err(|_| not_stored())?;
        let own = database.shared().own_view();
        let is_related = own.lineage.0.first() == catalog.lineage.0.first();
        let common = own.lineage.fork(own.position.version, &catalog.lineage, newest);
        let required = database.shared().before_deferred_commits(required);
        if is_related && common >= required { Ok(()) } else { Err(not_stored()) }
    }
}

fn not_stored() -> Error {
    Error::retry(codes::BACKUP_MISSING, "the current leader has not stored these commits")
}

struct OwnDatabase(Weak<DatabaseInner>);

impl OwnDatabase {
    fn database(&self) -> Result<Database> {
        self.0.upgrade().map(Database).ok_or_else(closing)
    }
}

impl Origin for OwnDatabase {
    fn read(&self, request: &ReadRequest) -> Result<LogSlice> {
        let database = self.database()?;
        let mut request = request.clone();
        if let Some(report) = request.report.take() {
            database.record_backup_report(Runner::ThisNode, &report);
        }
        database.read_for_backup(&request)
    }

    fn part(&self, version: Version, index: u32) -> Result<Vec<u8>> {
        self.database()?.part_for_backup(version, index)
    }

    fn snapshot(&self, file: &Path, progress: Progress<'_>) -> Result<()> {
        let database = self.database()?;
        let pace = match Pace::current() {
            Pace::Yielding => database.shared().copy_pace(),
            Pace::Full => Pace::Full,
        };
        pace.run(|| database.copy_to(file, &mut |done, all| progress("rows", done, all))).map(drop)
    }

    fn leader(&self) -> Result<LeaderInfo> {
        self.database()?.leader_info()
    }

    fn ensure_still_leads(&self) -> Result<()> {
        self.database()?.ensure_still_leads()
    }
}
