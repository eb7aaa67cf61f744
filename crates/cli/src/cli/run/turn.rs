//! Waits until no other `run` uses the application's files or their backups.

use std::path::Path;
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use syncline_backup::lease::{Lease, LeaseHealth, LeaseRequest, LeaseState, acquire};
use syncline_base::background::Background;
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_engine::{Application, DatabaseOptions, no_thread};
use syncline_store::disk::{Disk, NativeDisk, beside, directory_of, link_target};
use tokio::sync::oneshot;
use tokio::task::spawn_blocking;

const LOCK_POLL: Duration = Duration::from_millis(50);
const SUCCESSOR_POLL: Duration = Duration::from_millis(100);
const BACKUP_POLL: Duration = Duration::from_secs(1);
const POLLS_BETWEEN_WARNINGS: u64 = 30;
/// After that, the next `run` waits for the lease to die.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(3);

/// Keeps a second `run` away from the file, whatever its data directory. Creates the file's folder.
pub(super) async fn lock_source(source: &Path, deadline: Instant) -> Result<Box<dyn Send + Sync>> {
    let path = beside(&link_target(source), "-syncline.lock");
    let what = format!("another `syncline run` uses {}", source.display());
    let mut has_logged = false;
    loop {
        let locked =
            std::fs::create_dir_all(directory_of(&path)).and_then(|()| NativeDisk.lock(&path));
        let locked = locked.map_err(|error| {
            let message = format!("{} cannot be written: {error}", path.display());
            Error::invalid(codes::SOURCE_UNREADABLE, message)
                .hint("let this user write the file's folder")
        })?;
        if let Some(lock) = locked {
            return Ok(lock);
        }
        if Instant::now() >= deadline {
            return Err(Error::diverged(codes::HOLDER_ALIVE, what).hint(
                "start further commands without `syncline run`; the running one backs up their commits too",
            ));
        }
        if !std::mem::replace(&mut has_logged, true) {
            tracing::info!("{what}; waiting for it to end");
        }
        tokio::time::sleep(LOCK_POLL).await;
    }
}

/// A standby that has run before begins no new backup. Its share may not be mounted yet, and the other machine may have
/// newer commits. A location that cannot be listed is left to the lease.
pub(super) async fn wait_for_known_backups(databases: &[DatabaseOptions]) -> Result<()> {
    for options in databases.iter().filter(|it| Application::has_run_on(it)) {
        let Some(archive) = options.own_archive()? else { continue };
        for attempt in 0_u64.. {
            let looked = archive.clone();
            if !matches!(spawn_blocking(move || looked.database()).await, Ok(Ok(None))) {
                break;
            }
            if attempt.is_multiple_of(POLLS_BETWEEN_WARNINGS) {
                tracing::warn!(
                    "{} holds no backup, so this standby waits for one. To begin a new backup there, start the \
                     machine with the newest file once without --wait forever",
                    archive.place
                );
            }
            tokio::time::sleep(BACKUP_POLL).await;
        }
    }
    Ok(())
}

/// The leases of all mirrors that have a backup, by their databases' names.
pub(super) struct Leases(Vec<(String, Lease)>);

impl Leases {
    /// Waits until `deadline`, or not at all without one.
    pub async fn take(
        databases: &[DatabaseOptions],
        deadline: Option<Instant>,
        is_required: bool,
    ) -> Result<Leases> {
        let (mut names, mut requests) = (Vec::new(), Vec::new());
        for options in databases.iter().filter(|it| it.replication.mirror.is_some()) {
            let Some(archive) = options.own_archive()? else { continue };
            requests.push(LeaseRequest {
                archive,
                record: options.data_file("lease"),
                is_required,
            });
            names.push(options.name.clone());
        }
        let (reply, answer) = oneshot::channel();
        let work = move |stop| drop(reply.send(acquire(&requests, deadline, &stop)));
        let _stops_thread = Background::spawn("syncline-waiter", work).map_err(no_thread)?.detach();
        let leases = answer.await.expect("the thread answers")?;
        Ok(Leases(names.into_iter().zip(leases).collect()))
    }

    pub fn health_of(&self, database: &str) -> Option<LeaseHealth> {
        self.0.iter().find(|(name, _)| name == database).map(|(_, lease)| lease.health())
    }

    /// Whether another `run` may have started since the leases were taken. `has_restored` says whether a file was missing.
    pub fn are_in_doubt(&self, has_restored: bool) -> bool {
        self.0.iter().map(|(_, lease)| lease.health()).any(|lease| match lease.state() {
            _ if lease.successor().is_some() => true,
            LeaseState::Held | LeaseState::Refused => false,
            LeaseState::Lapsed => true,
            // The store has come back since.
            LeaseState::Unreachable => has_restored,
        })
    }

    /// Returns once another `run` has taken one of the leases.
    pub async fn lost(&self) -> Error {
        loop {
            for (database, lease) in &self.0 {
                if let Some(successor) = lease.health().successor() {
                    let message = format!("{successor} has taken over the backup of {database}");
                    return Error::diverged(codes::BACKUP_IN_USE, message).hint(
                        "the command is being ended; a new `run` waits until that one has ended",
                    );
                }
            }
            tokio::time::sleep(SUCCESSOR_POLL).await;
        }
    }

    pub async fn release(self) {
        let releases = self.0.into_iter().map(|(_, lease)| spawn_blocking(|| lease.release()));
        let _ = tokio::time::timeout(RELEASE_TIMEOUT, join_all(releases)).await;
    }
}
