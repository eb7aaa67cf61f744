//! `run`: restores an application's files, runs the application beside their mirrors, and stores its last commits.
//!
//! ```text
//! wait for other runs ─► restore or judge each ─► the command ─► last round ─► store ─► the command's exit code
//! ```
//!
//! # Invariants
//!
//! - The command starts only after every file is accepted, and its mirror has opened it once.
//! - Without a published port, no failure of a mirror or a backup ends the command. Only another `run` that has taken a
//!   lease does.
//! - The exit code is 0 only if the backups have every commit of the command.
//! - Standard input and output belong to the command.
//!
//! Behind a published port, [`supervision`] starts and stops the command instead, also in a cluster ([`member`]).

mod arguments;
mod child;
mod further_files;
mod member;
mod orphans;
mod ports;
mod publish;
mod supervision;
mod turn;

use std::collections::BTreeSet;
use std::ops::ControlFlow;
use std::sync::LazyLock;
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use rustix::fs::Mode;
use syncline_api::Proxy;
use syncline_backup::Place;
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_engine::{Application, Database, DatabaseOptions, Launch, finish_writes};
use syncline_store::disk::{directory_of, link_target};
use syncline_store::sqlite::is_exact_in_file;
use syncline_store::sqlite::watch::is_open_elsewhere;
use tokio::task::spawn_blocking;

use super::exit::{Exit, Failure, Outcome};
use super::security::ServerSecurity;
use super::serve::any_stopped;
use super::shutdown::{blocking, finish_timeout};
use super::{configure, container, log, plain_links, supervisor};
use crate::config::Config;
pub(crate) use arguments::RunArgs;
use child::{Child, SignalInbox, cannot_run};
pub(super) use further_files::name_of as further_file_name;
use ports::{Ports, as_standby};
use supervision::{Ended, Started, Supervision};
use turn::{Leases, lock_source};

/// Supervisors take these for a clean stop: success, and death by SIGINT or SIGTERM.
const CLEAN_EXITS: [i32; 3] = [0, 128 + libc::SIGINT, 128 + libc::SIGTERM];
/// After a signal, the supervisor sets the deadline by killing this process. This one is for a supervisor that never does.
const PATIENCE_AFTER_SIGNAL: Duration = Duration::from_secs(300);
const PATIENCE_AFTER_EXIT: Duration = Duration::from_secs(60);
/// The last check of the backup gets this time, however long the upload has taken.
const MIN_FINISH: Duration = Duration::from_secs(5);
/// A store on which no lease lasts must not keep the application down.
const MAX_STARTS: u32 = 3;
const INEXACT_POLL: Duration = Duration::from_secs(1);
/// What SQLite gives a new database, before the umask.
const NEW_FILE_MODE: Mode = Mode::from_bits_truncate(0o644);

/// `umask` is the caller's, which the command and its new files get.
pub(crate) fn run(arguments: &RunArgs, umask: Mode) -> Outcome {
    let format = arguments.log_format();
    log::begin(format);
    match start(arguments, umask) {
        Ok(code) => {
            log::ended(format, Ok(Exit::Yes))?;
            std::process::exit(code)
        }
        Err(failure) => log::ended(format, Err(failure)),
    }
}

fn start(arguments: &RunArgs, umask: Mode) -> Result<i32, Failure> {
    let mut config = arguments.load()?;
    for warning in configure::shared_backups(&config) {
        tracing::warn!("{warning}");
    }
    child::disable_huge_pages();
    LazyLock::force(&child::FILE_LIMIT);
    // The file's folder gets the caller's umask.
    let private = rustix::process::umask(umask);
    for folder in
        arguments::sources(&config).map(|source| directory_of(&link_target(source)).to_owned())
    {
        // Taking the lock reports a failure.
        let _ = std::fs::create_dir_all(folder);
    }
    rustix::process::umask(private);
    plain_links::apply(&mut config)?;
    // SAFETY: no database has been opened yet.
    unsafe { container::choose_temporary_directory(&config) };
    syncline_base::background::expect_databases(config.databases.len());
    let runtime = syncline_base::runtime::for_node()?;
    let code = runtime.block_on(supervise(&config, arguments, umask));
    runtime.shutdown_background();
    code
}

/// How long the processes of the command, and then its last commits, may take.
fn patience(config: &Config, is_signalled: bool) -> Duration {
    match () {
        () if config.written.is_explicit("limits.drain") => finish_timeout(config),
        () if is_signalled => PATIENCE_AFTER_SIGNAL,
        () => PATIENCE_AFTER_EXIT,
    }
}

/// Evaluates to the result of `work`, unless a signal stops the start.
macro_rules! unless_stopped {
    ($signals:expr, $work:expr) => {
        tokio::select! {
            biased;
            code = $signals.stop() => {
                tracing::info!("stopping before the command has started");
                return Ok(code);
            }
            done = $work => done.map_err(Failure::at_start)?,
        }
    };
}

async fn supervise(config: &Config, arguments: &RunArgs, umask: Mode) -> Result<i32, Failure> {
    let mut signals = SignalInbox::listen()?;
    let deadline = Instant::now() + arguments.wait;
    let mut locks = Vec::new();
    let mut sources: Vec<_> = arguments::sources(config).collect();
    let mark = orphans::mark_of(sources[0]);
    // Two runs that lock in different orders would wait for each other.
    sources.sort();
    for source in sources {
        locks.push(unless_stopped!(signals, lock_source(source, deadline)));
    }
    let (mark, is_published) = (mark?, !arguments.publish.is_empty());
    if is_published {
        // A cluster's node looks at its files once it leads.
        let files = || arguments::sources(config).filter(|_| config.cluster.is_none());
        let in_use = || files().find(|it| is_open_elsewhere(it)).map(|it| it.display().to_string());
        unless_stopped!(signals, orphans::clear(&mark, &arguments.publish, in_use));
        let known = launch(config, arguments, umask).known_backups;
        unless_stopped!(signals, further_files::ensure_none_is_forgotten(config, known));
    }
    if config.cluster.is_some() {
        let start = (launch(config, arguments, umask), &*mark, umask);
        return member::run(config, arguments, start, &mut signals).await;
    }
    for attempt in 1.. {
        let all: Vec<_> = config.databases.iter().map(|it| it.options(config, "", false)).collect();
        let deadline = (!arguments.wait.is_zero()).then_some(deadline);
        let leases = async {
            if arguments.wait == arguments::FOREVER {
                turn::wait_for_known_backups(&all).await?;
            }
            Leases::take(&all, deadline, is_published).await
        };
        let leases = unless_stopped!(signals, as_standby(config, arguments, leases));
        let start = Start { config, arguments, umask, mark: &mark, leases: &leases };
        let ended = start.run(attempt < MAX_STARTS, &mut signals).await;
        leases.release().await;
        if let Some(code) = ended? {
            return Ok(code);
        }
    }
    unreachable!("the attempts have no end")
}

fn launch(config: &Config, arguments: &RunArgs, umask: Mode) -> Launch {
    let own = config.databases.iter().filter_map(|it| Some(&it.backup.as_ref()?.to));
    let sources =
        config.databases.iter().filter_map(|it| Some(&it.restore_from.as_ref()?.location));
    Launch {
        allows_inexact: arguments.allow_inexact,
        keeps_source: arguments.keep_source,
        new_file_mode: NEW_FILE_MODE.difference(umask),
        starts_empty: arguments.start_empty,
        known_backups: own.chain(sources).filter_map(|it| Place::identity(it)).collect(),
        takes_over: arguments.wait.is_zero(),
        lease: None,
        is_published: !arguments.publish.is_empty(),
        founds_cluster: false,
    }
}

/// One start on a single machine, under one set of leases.
#[derive(Clone, Copy)]
struct Start<'a> {
    config: &'a Config,
    arguments: &'a RunArgs,
    umask: Mode,
    mark: &'a str,
    leases: &'a Leases,
}

impl Start<'_> {
    /// Returns the exit code, or None if the start must begin again with new leases.
    async fn run(
        self,
        may_repeat: bool,
        signals: &mut SignalInbox,
    ) -> Result<Option<i32>, Failure> {
        let Start { config, arguments, leases, .. } = self;
        // The run that has been waited for may have had these ports.
        let mut ports = Ports::bind(config, arguments).await?;
        let security = ServerSecurity::of(config)?;
        signals.security = Some(security.clone());
        let had_files: Vec<bool> = config
            .databases
            .iter()
            .map(|it| it.mirror.as_ref().is_none_or(|it| it.source.exists()))
            .collect();
        let databases = match self.open(&ports.advertise, signals).await? {
            ControlFlow::Continue(databases) => databases,
            ControlFlow::Break(code) => return Ok(Some(code)),
        };
        let proxy = ports.publish(config, arguments);
        // Behind a published port, the lease is checked before each answer instead.
        if proxy.is_none() && may_repeat && leases.are_in_doubt(had_files.contains(&false)) {
            blocking(move || {
                databases
                    .iter()
                    .zip(had_files)
                    .try_for_each(|(it, had_file)| it.close_unused(had_file))
            })
            .await??;
            tracing::warn!("the backup's lease was not held throughout the start; starting again");
            return Ok(None);
        }
        let drain =
            ports.serve(config, &security, &databases, |server| server.proxy(proxy.clone()))?;

        let mut inexact = InexactWarnings {
            is_allowed: arguments.allow_inexact || proxy.is_some(),
            known: BTreeSet::new(),
        };
        inexact.update(&databases);
        let command = async {
            match proxy {
                Some(proxy) => self.run_published(proxy, &databases, signals).await,
                None => Some(Ended { code: self.run_command(signals).await, unread: None }),
            }
        };
        let ended = tokio::select! {
            ended = command => ended,
            never = inexact.watch(&databases) => match never {},
        };
        let Some(Ended { code, unread }) = ended else {
            drain.await;
            blocking(move || databases.iter().for_each(Database::close_after_takeover)).await?;
            security.close().await;
            let is_standby = arguments.wait == arguments::FOREVER && !signals.is_stopping;
            return Ok((!is_standby).then_some(Exit::Decision as i32));
        };

        supervisor::stopping();
        let (patience, is_drain_set) =
            (patience(config, signals.is_stopping), config.written.is_explicit("limits.drain"));
        let mut exit = tokio::select! {
            exit = finish(&databases, drain, patience, is_drain_set) => exit,
            exit = give_up_on_signals(signals) => exit,
        };
        if let Some(error) = unread {
            tracing::error!(
                "the backup lacks the command's last commits, of which no client was told: {error}"
            );
            exit = Exit::Storage;
        }
        inexact.update(&databases);
        security.close().await;
        Ok(Some(if exit != Exit::Yes && CLEAN_EXITS.contains(&code) { exit as i32 } else { code }))
    }

    /// Breaks with the exit code of a signal.
    async fn open(
        self,
        advertise: &str,
        signals: &mut SignalInbox,
    ) -> Result<ControlFlow<i32, Vec<Database>>, Failure> {
        let Start { config, arguments, umask, leases, .. } = self;
        let launch = launch(config, arguments, umask);
        let with_lease = |options: DatabaseOptions| {
            let launch = Launch { lease: leases.health_of(&options.name), ..launch.clone() };
            (options, launch)
        };
        let all = config
            .databases
            .iter()
            .map(|it| with_lease(it.options(config, advertise, false)))
            .collect();
        let several = arguments.has_further_files().then(|| config.clone());
        let mut opening = std::pin::pin!(blocking(move || {
            several.as_ref().map_or(Ok(()), further_files::ensure_order_is_kept)?;
            open(all)
        }));
        tokio::select! {
            biased;
            code = signals.stop() => {
                tracing::info!("stopping before the command has started");
                // A first snapshot that is under way should not be left incomplete.
                let closed = async {
                    if let Ok(Ok(databases)) = opening.await {
                        finish(&databases, async {}, finish_timeout(config), false).await;
                    }
                };
                tokio::select! {
                    _ = tokio::time::timeout(finish_timeout(config), closed) => {}
                    _ = signals.stop() => {}
                }
                Ok(ControlFlow::Break(code))
            }
            opened = &mut opening => Ok(ControlFlow::Continue(opened?.map_err(Failure::at_start)?)),
        }
    }

    /// Returns the exit code.
    async fn run_command(self, signals: &mut SignalInbox) -> i32 {
        let mut child = match Child::start(&self.arguments.command, self.umask, None) {
            Ok(child) => child,
            Err(error) => return cannot_run(&self.arguments.command, &error),
        };
        supervisor::ready();
        let lost = tokio::select! {
            code = child.wait(signals, patience(self.config, true)) => return code,
            lost = self.leases.lost() => lost,
        };
        tracing::error!("{lost}");
        child.end(signals).await;
        Exit::Decision as i32
    }

    /// None if another `run` has taken over.
    async fn run_published(
        self,
        proxy: Proxy,
        databases: &[Database],
        signals: &mut SignalInbox,
    ) -> Option<Ended> {
        let Start { config, arguments, umask, mark, leases } = self;
        let files = databases.iter().filter(|it| it.options().replication.mirror.is_some());
        let application = Application::new(files.cloned().collect(), arguments.allow_inexact);
        let mut supervision = Supervision {
            application: application.clone(),
            cluster: None,
            proxy: proxy.clone(),
            arguments,
            umask,
            mark,
            drain: config.limits.http.drain,
            patience: patience(config, true),
            started: Started::default(),
        };
        let ended = tokio::select! {
            ended = supervision.run(signals) => Some(ended),
            (code, why) = any_stopped(databases, None) => {
                Some(Ended { code: code.into(), unread: Some(Error::storage(codes::STORAGE_FAILED, why)) })
            }
            lost = leases.lost() => {
                tracing::error!("{lost}");
                None
            }
        };
        proxy.stop(Duration::ZERO).await;
        supervision.abort(signals).await;
        if ended.is_none()
            && let Err(error) =
                blocking(move || application.close_unanswered_branches()).await.flatten()
        {
            tracing::warn!(%error, "the commits that only this machine has stored stay as a branch");
        }
        ended
    }
}

fn open(all: Vec<(DatabaseOptions, Launch)>) -> Result<Vec<Database>> {
    let mut databases = Vec::new();
    for (options, launch) in all {
        let opened = match options.replication.mirror {
            Some(_) => Database::open_for_command(options, &launch),
            None => Database::open(options),
        };
        let database = opened.inspect_err(|_| databases.iter().for_each(Database::close))?;
        databases.push(database);
    }
    Ok(databases)
}

/// Stores the last commits, and closes the databases. Each failure is logged. With `counts_from_failure`, an upload that is
/// only slow uses none of the `patience`.
async fn finish(
    databases: &[Database],
    drain: impl Future<Output = ()>,
    patience: Duration,
    counts_from_failure: bool,
) -> Exit {
    let began = Instant::now();
    let for_upload = if counts_from_failure { Duration::MAX } else { patience };
    let wait =
        |database: Database| spawn_blocking(move || database.wait_for_last_commits(for_upload));
    join_all(databases.iter().cloned().map(wait)).await;
    drain.await;

    let databases = databases.to_vec();
    let timeout = if counts_from_failure {
        patience
    } else {
        patience.saturating_sub(began.elapsed()).max(MIN_FINISH)
    };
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
            let inexact = status.inexact.into_iter().filter(|it| !is_exact_in_file(&it.reason));
            let mut names: Vec<String> = inexact.map(|it| it.name).collect();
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
