//! `serve`: runs one node from startup to shutdown.
//!
//! ```text
//! listen ─► open databases ─► serve ──┬─ SIGTERM, SIGINT ─────────► drain ─► close ─► 0
//!                                     ├─ the parent is gone ──────► drain ─► close ─► 0
//!                                     └─ a database must stop ────► drain ─► close ─► its code
//! ```
//!
//! Closing turns a 0 into an error if acknowledged writes are left only here: see [`super::shutdown`].
//!
//! The node listens before it opens its databases, because the lease names the address and a taken port should fail the
//! start before a database is touched. Requests wait during the first second. If opening takes longer (a large copy
//! loads, or PostgreSQL is unreachable), a temporary server answers health checks and refuses other requests.

use std::io::ErrorKind;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::Duration;

use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use syncline_api::{HttpLimits, Server, raised_limit, record_metrics};
use syncline_base::codes;
use syncline_base::error::{Error, Kind};
use syncline_engine::{BackingPlace, Cluster, Database, DatabaseOptions, PlacedHandle};
use tokio::net::{TcpListener, TcpSocket, lookup_host};
use tokio::sync::oneshot;

use super::arguments::ServeArgs;
use super::exit::{Exit, Failure, Outcome};
use super::security::{ServerSecurity, Signals, scheme};
use super::shutdown::{close_databases, fatal, finish_timeout, last_line};
use super::{configure, container, log, plain_links, replica_login, supervisor};
use crate::config::{Config, Flag, ListenAddress, keys};

/// How long a node keeps answering after a fatal error, so that clients receive the reason. Also the drain timeout of
/// the startup server.
const GRACE_PERIOD: Duration = Duration::from_millis(500);

/// The retry interval for an unreachable backing database.
const RETRY_INTERVAL: Duration = Duration::from_millis(500);

/// How long requests wait for the databases to open before they are refused.
const STARTUP_WAIT: Duration = Duration::from_secs(1);

/// The accept backlog, capped by the system. A connection beyond it retries only after a second, so with 128, ten
/// thousand clients need a minute to reconnect.
const BACKLOG: u32 = 4096;

/// Runs a node until a signal or a fatal error stops it.
pub(crate) fn run(arguments: &ServeArgs) -> Outcome {
    log::begin(arguments.log_format);
    log::ended(arguments.log_format, start(arguments))
}

fn start(arguments: &ServeArgs) -> Outcome {
    let mut config = configure::load_to_start(arguments.config.as_deref(), flags(arguments))?;
    // Before the node joins its cluster, which would count on it.
    if configure::has_cluster_mirror(&config) {
        let message = "in a cluster, a mirror needs its application behind a published port";
        let hint = configure::start_with_run(arguments.config.as_deref());
        return Err(Failure::new(Exit::Usage, codes::CONFIG_CONFLICT, message, &hint));
    }
    configure::log_source(arguments.config.as_deref(), &config);
    configure::check_backups(&config).map_err(Failure::at_start)?;
    replica_login::take_from_folder(&mut config)?;
    plain_links::apply(&mut config)?;
    // SAFETY: no database has been opened yet.
    unsafe { container::choose_temporary_directory(&config) };
    container::warn_if_unreachable(&config);
    syncline_base::background::expect_databases(config.databases.len());
    let runtime = syncline_base::runtime::for_node()?;
    let outcome = runtime.block_on(node(&config, arguments));
    // A blocked thread (a reader of standard input) must not keep the process.
    runtime.shutdown_timeout(Duration::from_secs(1));
    outcome
}

fn flags(arguments: &ServeArgs) -> Vec<Flag> {
    let data_dir = arguments.data_dir.as_ref().map(|dir| dir.display().to_string());
    let copy_file = arguments.copy_file.as_ref().map(|file| file.display().to_string());
    configure::given_flags([
        ("--data-dir", keys::DATA_DIR, data_dir),
        ("--listen", keys::LISTEN, arguments.listen.clone()),
        ("--admin-listen", keys::ADMIN_LISTEN, arguments.admin_listen.clone()),
        ("--peer-listen", keys::PEER_LISTEN, arguments.peer_listen.clone()),
        ("--follow", keys::FOLLOW, arguments.follow.clone()),
        ("--mirror", keys::MIRROR_SOURCE, arguments.mirror.clone()),
        // After `--follow`, which chooses the database.
        ("--copy-file", keys::COPY_FILE, copy_file),
    ])
}

async fn node(config: &Config, arguments: &ServeArgs) -> Outcome {
    record_metrics();
    // Each database has several files open.
    raised_limit();
    let listen = bind(&config.node.listen, "--listen").await?;
    let admin = bind_admin(config).await?;
    let has_peers = config.written.is_explicit(keys::PEER_LISTEN)
        && (config.cluster.is_some() || config.databases.iter().any(|db| db.own_disk));
    let peers =
        if has_peers { Some(bind(&config.node.peer_listen, "--peer-listen").await?) } else { None };
    let advertise = match &config.node.advertise {
        Some(url) => url.clone(),
        None => format!("{}://{}", scheme(config), listen.local_addr()?),
    };
    let security = ServerSecurity::of(config)?;
    let server = || server(config, &security, &advertise);
    // Install the handlers before the node becomes visible, so that no signal is missed.
    let mut signals = Signals::listen(security.clone())?;
    let cluster = match config.cluster_options(&advertise) {
        Some(options) => {
            let started = Cluster::start(options, config.placed_options(&advertise), false);
            Some(started.await.map_err(Failure::at_start)?)
        }
        None => None,
    };
    let (sender, opened) = channel();
    let mut all_open =
        std::pin::pin!(open(config, cluster.clone(), &advertise, arguments.take_over, sender));
    let mut opening = None;
    let started = loop {
        tokio::select! {
            started = &mut all_open => break started,
            () = tokio::time::sleep(STARTUP_WAIT), if opening.is_none() => {
                tracing::info!("opening the databases; requests are refused with NOT_READY until that is done");
                opening = Some(StartupServer::start(config, server(), (&listen, &admin))?);
            }
            end = signals.end() => {
                supervisor::stopping();
                tracing::info!("draining: {end}, before the databases were open");
                tokio::spawn(exit_on_second_signal(signals));
                let outcome = stop_while_opening(config, all_open, opened).await;
                security.close().await;
                return outcome;
            }
        }
    };
    let databases: Vec<Database> = opened.try_iter().collect();
    if let Err(failure) = started {
        let _ = close_databases(databases, None, finish_timeout(config)).await;
        return Err(failure);
    }
    let placed = match &cluster {
        Some(cluster) => PlacedHandle::of(cluster),
        None => PlacedHandle::alone(config.placed_options(&advertise), &databases)
            .await
            .map_err(Failure::at_start)?,
    };
    if let Some(opening) = opening {
        opening.stop().await;
    }
    let served = (listen, admin, signals);
    let server = server().peer_listener(peers).cluster(cluster.clone()).placed(placed.clone());
    let outcome = serve(config, server, served, (&databases, cluster.as_ref()), arguments).await;
    let closed = close_databases(databases, placed.cluster(), finish_timeout(config)).await;
    // Last, because closing a database can write audit events.
    security.close().await;
    // A fatal error decides the exit code. An incomplete backup is in the log either way.
    outcome.and_then(|exit| closed.map(|()| exit))
}

/// No client has written yet. But an application may have, and the last process may have left commits to back up
/// or to publish.
async fn stop_while_opening(
    config: &Config,
    all_open: impl Future<Output = Result<(), Failure>>,
    opened: Receiver<Database>,
) -> Outcome {
    if config.databases.iter().all(|database| database.backup.is_none() && database.queue.is_none())
    {
        return Ok(Exit::Yes);
    }
    let timeout = finish_timeout(config);
    let started = tokio::time::timeout(timeout, all_open).await;
    let databases: Vec<Database> = opened.try_iter().collect();
    let unopened = &config.databases[databases.len()..];
    let closed = close_databases(databases, None, timeout).await;
    started.unwrap_or(Ok(())).and(closed)?;

    for database in unopened.iter().filter(|database| database.backup.is_some()) {
        let message = format!("{} was not open yet, so its backup may lack commits", database.name);
        if database.mirror.is_some() {
            let error = Error::storage(codes::BACKUP_INCOMPLETE, message);
            return Err(last_line(
                error.hint("keep the application's file, and start the node again"),
            ));
        }
        tracing::warn!("{message}");
    }
    Ok(Exit::Yes)
}

/// A second signal skips the drain, and the wait for the last writes.
async fn exit_on_second_signal(mut signals: Signals) {
    signals.end().await;
    std::process::exit(Exit::No as i32);
}

pub(super) async fn bind(address: &ListenAddress, flag: &str) -> Result<TcpListener, Failure> {
    listen(address).await.map_err(|e| cannot_listen(address, flag, &e))
}

fn cannot_listen(address: &ListenAddress, flag: &str, e: &std::io::Error) -> Failure {
    let message = format!("cannot listen on {address}: {e}");
    Failure::new(
        Exit::Usage,
        codes::LISTEN,
        &message,
        &format!("choose another address with {flag}"),
    )
}

/// Binds the admin address. If it is the default and is taken, binds a free port.
async fn bind_admin(config: &Config) -> Result<TcpListener, Failure> {
    let (address, flag) = (&config.node.admin_listen, "--admin-listen");
    match listen(address).await {
        Err(e) if e.kind() == ErrorKind::AddrInUse && config.node.admin_may_move => {
            let admin = bind(&ListenAddress { port: 0, ..address.clone() }, flag).await?;
            let moved = admin.local_addr()?;
            tracing::warn!(
                "{address} is taken: operators connect at {moved}; {flag} chooses another address"
            );
            Ok(admin)
        }
        bound => bound.map_err(|e| cannot_listen(address, flag, &e)),
    }
}

async fn listen(address: &ListenAddress) -> std::io::Result<TcpListener> {
    let mut refused = None;
    for place in lookup_host((address.host.as_str(), address.port)).await? {
        let socket = if place.is_ipv6() { TcpSocket::new_v6() } else { TcpSocket::new_v4() }?;
        // As the standard library does: a node that was restarted need not wait for its last connections.
        socket.set_reuseaddr(true)?;
        match socket.bind(place).and_then(|()| socket.listen(BACKLOG)) {
            Ok(listener) => return Ok(listener),
            Err(error) => refused = Some(error),
        }
    }
    Err(refused.unwrap_or_else(|| std::io::Error::other("the name has no address")))
}

/// Answers while the databases are opened, on the listeners that serve them later.
struct StartupServer {
    end: oneshot::Sender<()>,
    served: tokio::task::JoinHandle<syncline_base::error::Result<()>>,
}

impl StartupServer {
    fn start(
        config: &Config,
        server: Server,
        (listen, admin): (&TcpListener, &TcpListener),
    ) -> Result<StartupServer, Failure> {
        // A slow client must not delay the real server.
        let limits = HttpLimits { drain: GRACE_PERIOD, ..config.limits.http.clone() };
        let server = server.limits(limits).opening();
        let (listen, admin) = (duplicate(listen)?, duplicate(admin)?);
        let (end, asked) = oneshot::channel::<()>();
        let served = tokio::spawn(server.serve(listen, Some(admin), async { drop(asked.await) }));
        Ok(StartupServer { end, served })
    }

    async fn stop(self) {
        drop(self.end);
        let _ = self.served.await;
    }
}

/// Duplicates a listener. Both handles share one accept queue.
fn duplicate(listener: &TcpListener) -> std::io::Result<TcpListener> {
    use std::os::fd::AsFd;
    let handle = listener.as_fd().try_clone_to_owned()?;
    TcpListener::from_std(std::net::TcpListener::from(handle))
}

pub(super) fn server(config: &Config, security: &ServerSecurity, advertise: &str) -> Server {
    let server = Server::new(&config.node.name, advertise).limits(config.limits.http.clone());
    let server = server.data_dir(&config.node.data_dir).host_queues(config.node.host_queues);
    security.apply_to(server, config)
}

/// Opens every database, one after the other, on a thread that may block, and sends each to `opened`.
async fn open(
    config: &Config,
    cluster: Option<Cluster>,
    advertise: &str,
    take_over: bool,
    opened: Sender<Database>,
) -> Result<(), Failure> {
    let all: Vec<_> = config
        .databases
        .iter()
        .map(|db| {
            (db.options(config, advertise, take_over), cluster.clone().filter(|_| db.managed))
        })
        .collect();
    let data_dir = config.node.data_dir.clone();
    let alone = cluster.is_none().then(|| config.placed_options(advertise));
    let done = tokio::task::spawn_blocking(move || {
        std::fs::create_dir_all(&data_dir).map_err(|e| data_dir_failed(&data_dir, &e))?;
        if let Some(placed) = &alone {
            placed.begin_restore_alone().map_err(Failure::at_start)?;
        }
        for (options, cluster) in all {
            let database = match cluster {
                Some(cluster) => cluster.open(options),
                None => open_with_retry(&options),
            };
            if opened.send(database.map_err(Failure::at_start)?).is_err() {
                return Ok(());
            }
        }
        alone.map_or(Ok(()), |placed| placed.finish_restore_alone().map_err(Failure::at_start))
    });
    done.await.map_err(|e| Failure::new(Exit::Storage, codes::OPEN_FAILED, &e.to_string(), ""))?
}

/// Opens a database, retrying while its server is unreachable or read-only, because machines start in any order.
fn open_with_retry(options: &DatabaseOptions) -> syncline_base::error::Result<Database> {
    let mut said = "";
    loop {
        match Database::open(options.clone()) {
            Err(error) if is_transient(options, &error) => {
                if said != error.code() {
                    tracing::warn!(database = %options.name, %error, "waiting for the backing database");
                    said = error.code();
                }
                std::thread::sleep(RETRY_INTERVAL);
            }
            opened => return opened,
        }
    }
}

fn is_transient(options: &DatabaseOptions, error: &Error) -> bool {
    matches!(options.backing, BackingPlace::Server(_))
        && error.code().starts_with("BACKING_")
        && matches!(error.kind(), Kind::Unavailable | Kind::Retry)
}

fn data_dir_failed(dir: &std::path::Path, e: &std::io::Error) -> Failure {
    let message = format!("the data directory {} cannot be made: {e}", dir.display());
    let is_full = e.kind() == std::io::ErrorKind::StorageFull;
    Failure::new(
        if is_full { Exit::Storage } else { Exit::Usage },
        codes::DATA_DIR,
        &message,
        "choose another with --data-dir or node.data_dir",
    )
}

async fn serve(
    config: &Config,
    mut server: Server,
    (listen, admin, mut signals): (TcpListener, TcpListener, Signals),
    (databases, cluster): (&[Database], Option<&Cluster>),
    arguments: &ServeArgs,
) -> Outcome {
    for (database, configured) in databases.iter().zip(&config.databases) {
        server = server.database(database.clone())?;
        if configured.default {
            let is_written =
                config.written.is_explicit(&keys::DEFAULT.replace('*', &configured.name));
            server = server.default_database(&configured.name).default_is_implied(!is_written);
        }
        let role = database
            .replication_status()
            .map_or(database.role().as_str().into(), |status| status.role);
        tracing::info!("{role} of {} at {}", configured.name, database.position());
    }
    for warning in configure::warnings(config) {
        tracing::warn!("{warning}");
    }
    let operators = admin.local_addr()?;
    let (name, advertise) = (&config.node.name, server.advertised());
    tracing::info!("node {name} serves {advertise}, operators {}://{operators}", scheme(config));
    supervisor::ready();
    let (said, why) = oneshot::channel();
    let until_stdin_ends = arguments.until_stdin_ends;
    let shutdown = async {
        let reason = tokio::select! {
            end = signals.end() => StopReason::Requested(end),
            () = stdin_ended(until_stdin_ends) => StopReason::Requested("the parent process has exited"),
            (code, why) = any_stopped(databases, cluster) => {
                tokio::time::sleep(GRACE_PERIOD).await;
                StopReason::Fatal(code, why)
            }
        };
        supervisor::stopping();
        tracing::info!("draining: {}", reason.message());
        let is_fatal = matches!(reason, StopReason::Fatal(..));
        let _ = said.send(reason);
        tokio::spawn(async move {
            if is_fatal {
                // No signal has begun this shutdown, so the next one is the first.
                signals.end().await;
            }
            exit_on_second_signal(signals).await;
        });
    };
    server.serve(listen, Some(admin), shutdown).await?;
    match why.await {
        Ok(StopReason::Fatal(code, why)) => Err(fatal(code, &why)),
        _ => Ok(Exit::Yes),
    }
}

enum StopReason {
    Requested(&'static str),
    Fatal(u8, String),
}

impl StopReason {
    fn message(&self) -> &str {
        match self {
            StopReason::Requested(who) => who,
            StopReason::Fatal(_, why) => why,
        }
    }
}

/// The first database or voter that must stop the process.
pub(super) async fn any_stopped(databases: &[Database], cluster: Option<&Cluster>) -> (u8, String) {
    let waits = databases.iter().map(|database| database.stopped().boxed());
    let mut waits: FuturesUnordered<_> =
        waits.chain(cluster.map(|cluster| cluster.stopped().boxed())).collect();
    waits.next().await.expect("a node has a database or a voter")
}

/// Resolves when the parent process closes standard input; never unless `wanted`.
pub(super) async fn stdin_ended(wanted: bool) {
    if !wanted {
        return std::future::pending().await;
    }
    let read = tokio::task::spawn_blocking(|| {
        let _ = std::io::copy(&mut std::io::stdin(), &mut std::io::sink());
    });
    let _ = read.await;
}
