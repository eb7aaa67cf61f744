//! The start and the end of a mirror that serves one command.

use std::time::{Duration, Instant};

use syncline_backup::{Place, Surroundings, scratch_failed};
use syncline_base::change::layout::is_system_table;
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_base::net::{run_blocking, wait};
use syncline_store::Source;
use syncline_store::sqlite::watch::is_open_elsewhere;

use super::file::{self, Launch, Provided, source_of};
use super::own_copy::{self, ChosenCopy};
use super::rollback::RollbackRecord;
use super::{power_loss, takeover, working_file};
use crate::backup::shutdown::LOG_EVERY;
use crate::database::Database;
use crate::mirror::attachment::FirstRound;
use crate::mirror::published::PublishedRecord;
use crate::mirror::status::lost_rows;
use crate::options::{DatabaseOptions, Role};
use crate::state::backup_view::Host;
use crate::state::lock;
use crate::{leader, mirror};

const POLL: Duration = Duration::from_millis(2);
/// An application's volume may be small.
const WAL_ROOM: u64 = 8 << 20;
/// The lease must still be released within the 10 seconds of `docker stop`.
const MAINTENANCE_TIMEOUT: Duration = Duration::from_secs(3);
const FIRST_SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(10);

/// Locks the data directory, and gives the node the newest copy. No thread runs yet. Only `run` has a `launch`.
pub(super) fn prepare(
    mut options: DatabaseOptions,
    launch: Option<&Launch>,
    has_file: bool,
) -> Result<(Database, ChosenCopy)> {
    options.checkpoint_at = options.checkpoint_at.min(WAL_ROOM);
    if let Some(backup) = &mut options.backup {
        backup.restore_if_empty = true;
    }
    let database =
        Database::open_directory(&options, None, &leader::ByHand).map_err(with_command_hint)?;
    let mut view = lock(&database.shared().backup);
    view.host = if launch.is_some() { Host::StartingCommand } else { Host::SingleBackup };
    view.lease = launch.and_then(|it| it.lease.clone());
    view.takes_over = launch.is_some_and(|it| it.takes_over);
    view.is_published = launch.is_some_and(|it| it.is_published);
    view.founds_cluster = launch.is_some_and(|it| it.founds_cluster);
    if view.is_published {
        mirror::published(&database).turn_on();
    }
    drop(view);
    mirror::published(&database).allow_inexact(launch.is_some_and(|it| it.allows_inexact));
    let member = database.shared().membership.state().file.clone();
    let leads = if member.own_disk { member.record.leads } else { options.role == Role::Writer };
    if !leads {
        return Err(not_the_mirror(&options));
    }
    let copy = own_copy::choose(&database, has_file).map_err(with_command_hint)?;
    // The node that was found running has the rows, so an empty file would be wrong.
    let has_found_node = database.shared().membership.state().file.other_urls != member.other_urls;
    if has_found_node {
        return Err(not_the_mirror(&options));
    }
    Ok((database, copy))
}

/// The usual hint assumes `syncline serve`.
fn with_command_hint(error: Error) -> Error {
    if error.code() != codes::HOLDER_ALIVE {
        return error;
    }
    error.hint("stop that process, or give this command another --data-dir")
}

/// Refuses to begin a backup in a location that seems to be a mistake.
fn check_location(options: &DatabaseOptions, launch: &Launch) -> Result<()> {
    let Some(backup) = &options.backup else { return Ok(()) };
    let (place, is_new) = (Place::parse(&backup.to)?, !source_of(options).exists());
    let found = Surroundings::of(&backup.to, &launch.known_backups)?;
    if !launch.starts_empty {
        found.ensure_fits(&place, is_new)?;
    }
    if let Some(name) = &found.foreign {
        tracing::warn!(
            "{place} holds no backup, but other objects, such as {name:?}; check that it is the right location"
        );
    }
    if is_new {
        tracing::info!(database = %options.name, location = %place, "there is no backup yet; starting empty");
    }
    Ok(())
}

/// Starts the mirror's thread.
pub(super) fn lead(database: &Database) -> Result<()> {
    leader::open(database)?;
    if database.role() == Role::Writer { Ok(()) } else { Err(not_the_mirror(database.options())) }
}

/// Closes a database whose start has failed.
pub(super) fn abandon(database: &Database, copy: &ChosenCopy, error: Error) -> Error {
    mirror::detach(database);
    database.close();
    // The location may be the wrong one, and its copy must not outlast that mistake.
    if error.code() == codes::RESTORED
        && matches!(copy, ChosenCopy::Restored(_))
        && let Err(error) = own_copy::discard_closed(database.options())
    {
        tracing::warn!(%error, "the restored copy stays in the data directory");
    }
    error
}

fn not_the_mirror(options: &DatabaseOptions) -> Error {
    let message = format!(
        "this node does not lead {}, so the file's commits are not backed up",
        options.name
    );
    Error::diverged(codes::NOT_WRITER, message).hint(format!(
        "if another node leads, run the application there; `syncline diff` shows what only this file has. To \
         lead here, start this node with `syncline serve`, and promote it. If no other node is left, move {} \
         away, and run again",
        options.data_dir.display()
    ))
}

impl Database {
    /// Opens a mirror, and returns once the application may start. Blocks on storage and on the backup.
    pub fn open_for_command(options: DatabaseOptions, launch: &Launch) -> Result<Database> {
        let source = source_of(&options);
        let (database, copy) = prepare(options.clone(), Some(launch), source.exists())?;
        if database.is_copy_the_truth(&copy, launch)? {
            if launch.is_published {
                let started = lead(&database).and_then(|()| database.start_services());
                started.inspect_err(|_| database.close())?;
                lock(&database.shared().backup).host = Host::Command;
                return Ok(database);
            }
            if source.exists() {
                takeover::ensure_unused(&options)?;
                let why = format!("{} was in use behind a published port", source.display());
                working_file::set_aside(&options, &why)?;
            }
        }
        if !launch.is_published {
            PublishedRecord::remove(&options)?;
        }
        let is_own = matches!(copy, ChosenCopy::Kept(_) | ChosenCopy::Behind { .. });
        let may_have_lost_power = is_own && power_loss::may_have_happened(&options)?;
        let error = if let ChosenCopy::Behind { is_replaced, .. } = copy {
            let stored = takeover::ensure_unused(&options)
                .and_then(|()| database.accept_file(&copy, launch))
                .and_then(|_| takeover::store_last_commits(&database, is_replaced));
            match stored {
                Ok(stands) => {
                    mirror::detach(&database);
                    database.close();
                    if !stands {
                        takeover::give_way(&options, launch.keeps_source)?;
                    }
                    drop(database);
                    return Database::open_for_command(options, launch);
                }
                Err(error) => error,
            }
        } else {
            let Err(error) = database.start_for_command(&copy, launch) else { return Ok(database) };
            error
        };
        let has_lost_power = may_have_lost_power && power_loss::explains(&database, &error);
        let error = abandon(&database, &copy, error);
        if has_lost_power {
            drop(database);
            power_loss::set_file_aside(&options)?;
            return Database::open_for_command(options, launch);
        }
        if error.code() != codes::RESTORED {
            return Err(error);
        }
        Err(error.hint(format!(
            "the command was not started. If the backup is right, move {} and its -wal and -shm away, and \
             run again. If the file is right, add --keep-source once. If `syncline serve` has mirrored the \
             file so far, pass that node's directory as --data-dir instead",
            source.display()
        )))
    }

    /// Whether the file is a working copy that may differ without anyone having meant that. A new record is saved first,
    /// because the next start would not see that the backup was newer.
    fn is_copy_the_truth(&self, copy: &ChosenCopy, launch: &Launch) -> Result<bool> {
        let record = PublishedRecord::load(self.options())?.filter(|_| !launch.keeps_source);
        Ok(match (record, copy) {
            (None, _) | (_, ChosenCopy::None | ChosenCopy::Behind { .. }) => false,
            (Some(record), ChosenCopy::Kept(_)) => record.is_running,
            (Some(record), ChosenCopy::Restored(_)) => {
                PublishedRecord { is_running: true, ..record }.store(self.options())?;
                true
            }
        })
    }

    /// Provides the file, and has the mirror judge it.
    fn accept_file(&self, copy: &ChosenCopy, launch: &Launch) -> Result<Provided> {
        if matches!(copy, ChosenCopy::None) {
            check_location(self.options(), launch)?;
        }
        let last = RollbackRecord::take(self.options(), &source_of(self.options()))?;
        let provided = file::provide(self.options(), copy, launch)?;
        lead(self)?;
        if launch.is_published {
            let is_kept =
                launch.keeps_source || last.as_ref().is_some_and(|it| it.is_current(self));
            let first =
                if is_kept { FirstRound::Written(self.position()) } else { FirstRound::Judged };
            mirror::attach(self, first)?;
        }
        match provided {
            Provided::Restored => self.wait_until_source_is_open()?,
            Provided::Found | Provided::Created => {
                let has_advanced = last.is_some_and(|it| it.is_current(self));
                self.log_reading(self.read_source(launch.keeps_source || has_advanced))?
            }
        }
        Ok(provided)
    }

    fn start_for_command(&self, copy: &ChosenCopy, launch: &Launch) -> Result<()> {
        let provided = self.accept_file(copy, launch)?;
        self.start_services()?;
        // A machine that is lost during the first snapshot leaves a backup that is neither empty nor usable.
        if provided == Provided::Created && !launch.is_published {
            self.wait_for_backup(FIRST_SNAPSHOT_TIMEOUT, FIRST_SNAPSHOT_TIMEOUT);
        }
        lock(&self.shared().backup).host = Host::Command;
        if let Some(why) = self.mirror_status().and_then(|status| status.lease_error)
            && !launch.is_published
        {
            tracing::warn!(
                "this system cannot show when the application closes {} ({why}), so that file stays open; the application \
                 must not replace it while it runs",
                source_of(self.options()).display()
            );
        }
        Ok(())
    }

    /// A file that was just written needs no judging. But opening it locks the application out for an instant.
    pub(super) fn wait_until_source_is_open(&self) -> Result<()> {
        let mut first_round = std::pin::pin!(self.read_source(false));
        while !self.mirror_status().is_some_and(|status| status.is_open) {
            if let Some(result) = wait(POLL, &mut first_round) {
                return result;
            }
        }
        Ok(())
    }

    pub(super) fn log_reading(&self, round: impl Future<Output = Result<()>>) -> Result<()> {
        self.report_reading(round, LOG_EVERY, &mut |bytes| {
            tracing::info!(database = %self.options().name, "reading the application's file: {} MiB so far", bytes >> 20);
            Ok(())
        })
    }

    /// Waits for a round. `report` gets the bytes that were read meanwhile.
    pub(super) fn report_reading(
        &self,
        round: impl Future<Output = Result<()>>,
        every: Duration,
        report: &mut dyn FnMut(u64) -> Result<()>,
    ) -> Result<()> {
        let read_bytes = || self.mirror_status().map_or(0, |status| status.read_bytes);
        let before = read_bytes();
        let mut round = std::pin::pin!(round);
        loop {
            match wait(every, &mut round) {
                Some(result) => return result,
                None => report(read_bytes().saturating_sub(before))?,
            }
        }
    }

    /// Does the part of a stop that may exceed the deadline of `finish_writes`, which then reports any failure. It gives
    /// up on an upload that makes no progress within `patience`.
    pub fn wait_for_last_commits(&self, patience: Duration) {
        if self.log_reading(self.finish_source()).is_ok()
            && self.wait_for_backup(patience, Duration::MAX)
        {
            self.wait_for_maintenance();
        }
    }

    /// Returns whether the backup has all commits, and returns early if it fails.
    fn wait_for_backup(&self, patience: Duration, limit: Duration) -> bool {
        let version = self.position().version;
        let began = Instant::now();
        let (mut logged, mut advanced_at, mut stored) = (began, began, None);
        while self.role() == Role::Writer
            && began.elapsed() < limit
            && advanced_at.elapsed() < patience
        {
            let view = lock(&self.shared().backup);
            let Some(backup) = view.configured.as_ref().filter(|it| it.report.problem.is_none())
            else {
                return false;
            };
            if backup.has(version) {
                return true;
            }
            // A large snapshot shows no progress until it is stored.
            if backup.stored_version() != stored || view.snapshot > stored {
                (advanced_at, stored) = (Instant::now(), backup.stored_version());
            }
            view.wake_thread();
            drop(view);
            if logged.elapsed() >= LOG_EVERY {
                logged = Instant::now();
                tracing::warn!(database = %self.options().name, "still waiting for the backup: version {version} is not stored yet, so keep the application's file");
            }
            std::thread::sleep(POLL);
        }
        false
    }

    /// Otherwise short runs would never complete the snapshot that spares later starts their many segments.
    fn wait_for_maintenance(&self) {
        let began = Instant::now();
        while began.elapsed() < MAINTENANCE_TIMEOUT {
            let view = lock(&self.shared().backup);
            if view
                .configured
                .as_ref()
                .is_none_or(|it| it.checked_at.is_some() || it.report.problem.is_some())
            {
                return;
            }
            view.wake_thread();
            drop(view);
            std::thread::sleep(5 * POLL);
        }
    }

    /// Takes back what a start has restored or created, so that it can begin again. The command has not run.
    pub fn close_unused(&self, had_file: bool) -> Result<()> {
        self.close();
        if had_file || self.options().replication.mirror.is_none() {
            return Ok(());
        }
        std::fs::remove_file(source_of(self.options())).map_err(scratch_failed)
    }

    /// Closes a mirror whose backup another `run` has taken over, behind a published port. No client was told of a commit
    /// that the backup lacks.
    pub fn close_after_takeover(&self) {
        if self.uplink().is_some() { self.close_threads_and_files() } else { self.close() }
    }

    /// Closes the database, and warns of signs that the command's commits have bypassed the mirror.
    pub fn close_after_command(&self) {
        if self.options().replication.mirror.is_none() {
            return self.close();
        }
        mirror::detach(self);
        let source = source_of(self.options());
        let digests = self.shared().serving.snapshot().and_then(|mut copy| copy.digests());
        if digests.is_ok_and(|it| it.tables().all(|(name, _)| is_system_table(name))) {
            tracing::warn!(
                "no table of {} was mirrored; check that your application uses this path",
                source.display()
            );
        }
        self.close();
        if is_open_elsewhere(&source) {
            tracing::warn!(
                "another process still has {} open, and its further commits are not backed up; keep your \
                 application in the foreground",
                source.display()
            );
        }
    }

    /// Finds what `finish_writes` does not report: a mirror that was deposed, that has lost most rows, or that has
    /// stopped and has no backup.
    pub fn ensure_has_mirrored(&self) -> Result<()> {
        let options = self.options();
        match (&options.replication.mirror, self.role()) {
            (Some(_), Role::Reader) => Err(not_the_mirror(options)),
            (Some(_), Role::Writer) if let Some(what) = lost_rows(self.shared()) => {
                Err(Error::diverged(codes::RESTORED, what))
            }
            (Some(_), Role::Writer) if options.backup.is_none() => {
                run_blocking(self.read_source(false))
            }
            _ => Ok(()),
        }
    }
}
