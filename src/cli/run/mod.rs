//! `run`: restores an application's files, runs the application beside their mirrors, and stores its last commits.
//!
//! ```text
//! lock the files ─► restore or judge each ─► the command ─► last round ─► store ─► the command's exit code
//! ```
//!
//! # Invariants
//!
//! - The command starts only after every file is accepted, and its mirror has it open.
//! - No failure of a mirror or a backup ends the command.
//! - The exit code is 0 only if the backups have every commit of the command.
//! - Standard input and output belong to the command.
//!
//! Left out: restarting the command, and keeping a second machine from running it.

mod arguments;
mod child;
mod ports;

use std::collections::BTreeSet;
use std::io::{self, ErrorKind};
use std::path::Path;
use std::time::Duration;

use futures_util::future::join_all;
use rustix::fs::Mode;
use tokio::task::spawn_blocking;

use super::exit::{Exit, Failure, Outcome};
use super::security::ServerSecurity;
use super::shutdown::{blocking, finish_timeout};
use super::{configure, container, log, supervisor};
use crate::codes;
use crate::config::Config;
use crate::engine::{Database, DatabaseOptions, Launch, finish_writes};
use crate::error::{Error, Result};
use crate::store::disk::{Disk, NativeDisk, beside, directory_of, link_target};
pub use arguments::RunArgs;
use child::{Child, SignalInbox};
use ports::Ports;

/// Supervisors take these for a clean stop: success, and death by SIGINT or SIGTERM.
const CLEAN_EXITS: [i32; 3] = [0, 128 + libc::SIGINT, 128 + libc::SIGTERM];
const INEXACT_POLL: Duration = Duration::from_secs(1);
/// What SQLite gives a new database, before the umask.
const NEW_FILE_MODE: Mode = Mode::from_bits_truncate(0o644);

pub fn run(arguments: &RunArgs) -> Outcome {
    let format = arguments.log_format();
    log::begin(format);
    match start(arguments) {
        Ok(code) => {
            log::ended(format, Ok(Exit::Yes))?;
            std::process::exit(code)
        }
        Err(failure) => log::ended(format, Err(failure)),
    }
}

fn start(arguments: &RunArgs) -> Result<i32, Failure> {
    let config = arguments.load()?;
    for warning in configure::shared_backups(&config) {
        tracing::warn!("{warning}");
    }
    let _locks = arguments::sources(&config).map(lock_source).collect::<Result<Vec<_>>>()?;
    // Syncline's own files are private. The command and its new files get the caller's umask.
    let umask = rustix::process::umask(Mode::RWXG | Mode::RWXO);
    // SAFETY: no database has been opened yet.
    unsafe { container::choose_temporary_directory(&config) };
    crate::background::expect_databases(config.databases.len());
    let runtime = crate::runtime::for_node()?;
    let code = runtime.block_on(supervise(&config, arguments, umask));
    runtime.shutdown_background();
    code
}

/// Keeps a second `run` away from the file, whatever its data directory. Creates the file's folder.
fn lock_source(source: &Path) -> Result<Box<dyn Send + Sync>> {
    let path = beside(&link_target(source), "-syncline.lock");
    let locked = std::fs::create_dir_all(directory_of(&path)).and_then(|()| NativeDisk.lock(&path));
    let locked = locked.map_err(|error| {
        let message = format!("{} cannot be written: {error}", path.display());
        Error::invalid(codes::SOURCE_UNREADABLE, message)
            .hint("let this user write the file's folder")
    })?;
    locked.ok_or_else(|| {
        let message = format!("another `syncline run` uses {}", source.display());
        Error::diverged(codes::HOLDER_ALIVE, message).hint(
            "start further commands without `syncline run`; the running one backs up their commits too",
        )
    })
}

async fn supervise(config: &Config, arguments: &RunArgs, umask: Mode) -> Result<i32, Failure> {
    let mut signals = SignalInbox::listen()?;
    let ports = Ports::bind(config).await?;
    let security = ServerSecurity::of(config)?;
    let launch = Launch {
        allows_inexact: arguments.allow_inexact,
        keeps_source: arguments.keep_source,
        new_file_mode: NEW_FILE_MODE.difference(umask),
    };
    let all =
        config.databases.iter().map(|it| it.options(config, &ports.advertise, false)).collect();
    let mut opening = std::pin::pin!(blocking(move || open(all, launch)));
    let databases = tokio::select! {
        biased;
        code = signals.stop() => {
            tracing::info!("stopping before the command has started");
            // A first snapshot that is under way should not be left incomplete.
            let closed = async {
                if let Ok(Ok(databases)) = opening.await {
                    finish(config, &databases, async {}).await;
                }
            };
            tokio::select! {
                _ = tokio::time::timeout(finish_timeout(config), closed) => {}
                _ = signals.stop() => {}
            }
            return Ok(code);
        }
        opened = &mut opening => opened?.map_err(Failure::at_start)?,
    };
    let drain = ports.serve(config, &security, &databases)?;

    let mut inexact =
        InexactWarnings { is_allowed: arguments.allow_inexact, known: BTreeSet::new() };
    inexact.update(&databases);
    let code = match Child::start(&arguments.command, umask) {
        Ok(child) => {
            supervisor::ready();
            tokio::select! {
                code = child.wait(&mut signals, || security.reload_in_background()) => code,
                never = inexact.watch(&databases) => match never {},
            }
        }
        Err(error) => cannot_run(arguments, &error),
    };
    supervisor::stopping();
    let exit = tokio::select! {
        exit = finish(config, &databases, drain) => exit,
        exit = give_up_on_signals(&mut signals) => exit,
    };
    inexact.update(&databases);
    security.close().await;
    Ok(if exit != Exit::Yes && CLEAN_EXITS.contains(&code) { exit as i32 } else { code })
}

fn open(all: Vec<DatabaseOptions>, launch: Launch) -> Result<Vec<Database>> {
    let mut databases = Vec::new();
    for options in all {
        let opened = match options.replication.mirror {
            Some(_) => Database::open_for_command(options, launch),
            None => Database::open(options),
        };
        let database = opened.inspect_err(|_| databases.iter().for_each(Database::close))?;
        databases.push(database);
    }
    Ok(databases)
}

fn cannot_run(arguments: &RunArgs, error: &io::Error) -> i32 {
    tracing::error!(
        "{:?} cannot be run: {error} ({})",
        arguments.command[0],
        codes::COMMAND_FAILED
    );
    if error.kind() == ErrorKind::NotFound { 127 } else { 126 }
}

/// Stores the last commits, and closes the databases. Each failure is logged.
async fn finish(config: &Config, databases: &[Database], drain: impl Future<Output = ()>) -> Exit {
    let wait = |database: Database| spawn_blocking(move || database.wait_for_last_commits());
    join_all(databases.iter().cloned().map(wait)).await;
    drain.await;

    let databases = databases.to_vec();
    let timeout = finish_timeout(config);
    let first_error = blocking(move || {
        let mut errors = finish_writes(&databases, timeout);
        for database in &databases {
            if let Err(error) = database.ensure_has_mirrored() {
                tracing::error!(database = %database.options().name, "{error}");
                errors.push(error);
            }
            database.close_after_command();
        }
        errors.into_iter().next()
    });
    first_error.await.unwrap_or_else(Some).map_or(Exit::Yes, |error| Failure::at_start(error).exit)
}

/// The first signal may have been meant for the command, which has ended by itself at that moment.
async fn give_up_on_signals(signals: &mut SignalInbox) -> Exit {
    signals.stop().await;
    tracing::info!("storing the last commits; another signal stops at once");
    signals.stop().await;
    tracing::error!(
        "the backup may lack the last commits ({}); keep the application's file, and run again",
        codes::BACKUP_INCOMPLETE
    );
    Exit::Storage
}

/// Says that a restore would be refused, while there is still time to do something about it.
struct InexactWarnings {
    is_allowed: bool,
    /// Databases with the names of their objects.
    known: BTreeSet<(String, String)>,
}

impl InexactWarnings {
    async fn watch(&mut self, databases: &[Database]) -> std::convert::Infallible {
        loop {
            tokio::time::sleep(INEXACT_POLL).await;
            self.update(databases);
        }
    }

    fn update(&mut self, databases: &[Database]) {
        for database in databases {
            let Some(status) = database.mirror_status() else { continue };
            let mut names: Vec<String> = status.inexact.into_iter().map(|it| it.name).collect();
            names.retain(|name| self.known.insert((database.options().name.clone(), name.clone())));
            if !names.is_empty() && !self.is_allowed {
                tracing::warn!(
                    "if {} is lost, `syncline run` will need --allow-inexact, because a restore differs in: {}",
                    status.source,
                    names.join(", ")
                );
            }
        }
    }
}
