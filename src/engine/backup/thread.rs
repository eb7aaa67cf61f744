//! The thread of a backup that the configuration asks for. Every node has it, and it works while its node leads.

use std::path::Path;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use crate::background::{Background, StopSignal};
use crate::backoff::Backoff;
use crate::backup::origin::{BackupReport, LogSlice, Origin, Progress, ReadRequest};
use crate::backup::{Archive, BackupJob, Place, Shipper};
use crate::change::Version;
use crate::engine::database::{Database, DatabaseInner};
use crate::engine::options::{BackupOptions, Role};
use crate::engine::state::lock;
use crate::engine::state::task::{closing, no_thread};
use crate::error::Result;

const FIRST_RETRY: Duration = Duration::from_millis(200);
const LONGEST_RETRY: Duration = Duration::from_secs(10);
/// A follower looks so often whether it leads.
const FOLLOWER_PAUSE: Duration = Duration::from_millis(500);

/// Fails for a place or a key file that can never work. It does not wait for the place.
pub(in crate::engine) fn start(database: &Database, options: &BackupOptions) -> Result<()> {
    let place = Place::parse(&options.to)?;
    let node = Arc::downgrade(&database.0);
    let job = BackupJob {
        origin: Arc::new(OwnDatabase(node.clone())),
        archive: Archive::open(&place, options.key_file.as_deref())?,
        keep_for: options.keep_for,
        scratch: database.scratch_folder()?,
        clock: database.options().clock.clone(),
    };
    // The log is kept from the start, before the place has said how far it is.
    database.record_backup_report(&BackupReport { place: place.to_string(), ..Default::default() });

    let mut worker = Worker {
        job,
        shipper: None,
        every: options.every,
        backoff: Backoff::new(FIRST_RETRY, LONGEST_RETRY),
    };
    let work = move |stop: StopSignal| {
        while let Some(database) = node.upgrade().map(Database).filter(|_| !stop.is_set()) {
            lock(&database.shared().backup).thread.get_or_insert_with(std::thread::current);
            let pause = worker.turn(&database, &stop);
            drop(database);
            std::thread::park_timeout(pause);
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
    every: Duration,
    backoff: Backoff,
}

impl Worker {
    /// Returns the pause before the next turn.
    fn turn(&mut self, database: &Database, stop: &StopSignal) -> Duration {
        if database.role() != Role::Writer {
            self.shipper = None;
            lock(&database.shared().backup).last = None;
            return FOLLOWER_PAUSE;
        }
        // A mirror's first load is no failure of its backup.
        if database.shared().ensure_source_is_loaded().is_err() {
            return FIRST_RETRY;
        }
        let began = Instant::now();
        let shipper = self.shipper.get_or_insert_with(|| Shipper::continuous(self.job.clone()));
        let known_problem = shipper.report().problem;
        let stepped =
            shipper.step(&mut |_, _, _| if stop.is_set() { Err(closing()) } else { Ok(()) });

        let report = shipper.report();
        database.record_backup_report(&report);
        let name = &database.options().name;
        match (&known_problem, &report.problem) {
            _ if stop.is_set() => {}
            (None, Some(problem)) => tracing::warn!(database = %name, problem, "the backup fails"),
            (Some(_), None) => tracing::info!(database = %name, "the backup has resumed"),
            _ => {}
        }

        let Ok(is_behind) = stepped else { return self.backoff.next_pause() };
        self.backoff.reset();
        if is_behind { Duration::ZERO } else { self.every.saturating_sub(began.elapsed()) }
    }
}

impl Database {
    /// Before a node stops: lets a configured backup store the last commits, unless it is failing. Blocks.
    pub(crate) fn finish_backup(&self, deadline: Instant) {
        let is_pending = || {
            let status = self.backup_status();
            status
                .is_some_and(|it| it.problem.is_none() && it.behind.is_some_and(|count| count > 0))
        };
        let Some(thread) = lock(&self.shared().backup).thread.clone() else { return };
        while is_pending() && Instant::now() < deadline {
            thread.unpark();
            std::thread::sleep(Duration::from_millis(10));
        }
    }
}

struct OwnDatabase(Weak<DatabaseInner>);

impl OwnDatabase {
    fn database(&self) -> Result<Database> {
        self.0.upgrade().map(Database).ok_or_else(closing)
    }
}

impl Origin for OwnDatabase {
    fn read(&self, request: &ReadRequest) -> Result<LogSlice> {
        self.database()?.read_for_backup(request)
    }

    fn part(&self, version: Version, index: u32) -> Result<Vec<u8>> {
        self.database()?.part_for_backup(version, index)
    }

    fn snapshot(&self, file: &Path, progress: Progress<'_>) -> Result<()> {
        self.database()?.copy_to(file, &mut |done, all| progress("rows", done, all))
    }
}
