//! The start and the end of a mirror that serves one command.

use std::time::{Duration, Instant};

use super::file::{self, Launch, Provided, source_of};
use super::own_copy::{self, ChosenCopy};
use super::rollback::RollbackRecord;
use crate::change::layout::is_system_table;
use crate::codes;
use crate::engine::database::Database;
use crate::engine::leader;
use crate::engine::options::{DatabaseOptions, Role};
use crate::engine::state::backup_view::Host;
use crate::engine::state::lock;
use crate::error::{Error, Result};
use crate::net::{run_blocking, wait};
use crate::store::Source;
use crate::store::sqlite::watch::is_open_elsewhere;

const POLL: Duration = Duration::from_millis(2);
/// Well below the 10 seconds after which `docker stop` kills the process.
const LOG_EVERY: Duration = Duration::from_secs(5);
const FIRST_SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(10);
/// For an upload that has not failed. Each of its requests has a much shorter limit.
const LAST_UPLOAD_TIMEOUT: Duration = Duration::from_secs(3600);

/// Locks the data directory, and gives the node the newest copy. No thread runs yet.
pub(super) fn prepare(
    mut options: DatabaseOptions,
    host: Host,
    has_file: bool,
) -> Result<(Database, ChosenCopy)> {
    options.replication.mirror.as_mut().expect("the database has a source").linger = Duration::MAX;
    if let Some(backup) = &mut options.backup {
        backup.restore_if_empty = true;
    }
    let database =
        Database::open_directory(&options, None, &leader::ByHand).map_err(with_command_hint)?;
    lock(&database.shared().backup).host = host;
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

/// Starts the mirror's thread.
pub(super) fn lead(database: &Database) -> Result<()> {
    leader::open(database)?;
    if database.role() == Role::Writer { Ok(()) } else { Err(not_the_mirror(database.options())) }
}

/// Closes a database whose start has failed.
pub(super) fn abandon(database: &Database, copy: &ChosenCopy, error: Error) -> Error {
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
    pub(crate) fn open_for_command(options: DatabaseOptions, launch: Launch) -> Result<Database> {
        let source = source_of(&options);
        let (database, copy) = prepare(options, Host::StartingCommand, source.exists())?;
        let Err(error) = database.start_for_command(&copy, launch) else { return Ok(database) };
        let error = abandon(&database, &copy, error);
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

    fn start_for_command(&self, copy: &ChosenCopy, launch: Launch) -> Result<()> {
        let last = RollbackRecord::take(self.options(), &source_of(self.options()))?;
        let provided = file::provide(self.options(), copy, launch)?;
        lead(self)?;
        match provided {
            Provided::Restored => self.wait_until_source_is_open()?,
            Provided::Found | Provided::Created => {
                let has_advanced = last.is_some_and(|it| it.is_current(self));
                self.log_reading(self.read_source(launch.keeps_source || has_advanced))?
            }
        }
        lock(&self.shared().backup).host = Host::Command;
        self.start_services()?;
        // A machine that is lost during the first snapshot leaves a backup that is neither empty nor usable.
        if provided == Provided::Created {
            self.wait_for_backup(FIRST_SNAPSHOT_TIMEOUT);
        }
        Ok(())
    }

    /// A file that was just written needs no judging. But opening it locks the application out for an instant.
    fn wait_until_source_is_open(&self) -> Result<()> {
        let mut first_round = std::pin::pin!(self.read_source(false));
        while !self.mirror_status().is_some_and(|status| status.is_open) {
            if let Some(result) = wait(POLL, &mut first_round) {
                return result;
            }
        }
        Ok(())
    }

    fn log_reading(&self, round: impl Future<Output = Result<()>>) -> Result<()> {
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

    /// Does the part of a stop that may exceed the deadline of `finish_writes`, which then reports any failure.
    pub(crate) fn wait_for_last_commits(&self) {
        if self.log_reading(self.finish_source()).is_ok() {
            self.wait_for_backup(LAST_UPLOAD_TIMEOUT);
        }
    }

    /// Returns early if the backup fails.
    fn wait_for_backup(&self, within: Duration) {
        let version = self.position().version;
        let began = Instant::now();
        let mut logged = began;
        while self.role() == Role::Writer && began.elapsed() < within {
            let view = lock(&self.shared().backup);
            if view
                .configured
                .as_ref()
                .is_none_or(|it| it.report.problem.is_some() || it.has(version))
            {
                return;
            }
            view.wake_thread();
            drop(view);
            if logged.elapsed() >= LOG_EVERY {
                logged = Instant::now();
                tracing::warn!(database = %self.options().name, "still waiting for the backup: version {version} is not stored yet, so keep the application's file");
            }
            std::thread::sleep(POLL);
        }
    }

    /// Closes the database, and warns of signs that the command's commits have bypassed the mirror.
    pub(crate) fn close_after_command(&self) {
        if self.options().replication.mirror.is_none() {
            return self.close();
        }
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

    /// Finds what `finish_writes` does not report: a mirror that was deposed, or that has stopped and has no backup.
    pub(crate) fn ensure_has_mirrored(&self) -> Result<()> {
        let options = self.options();
        match (&options.replication.mirror, self.role()) {
            (Some(_), Role::Reader) => Err(not_the_mirror(options)),
            (Some(_), Role::Writer) if options.backup.is_none() => {
                run_blocking(self.read_source(false))
            }
            _ => Ok(()),
        }
    }
}
