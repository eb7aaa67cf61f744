//! `serve`: one node, from its configuration to its last answer.
//!
//! ```text
//! listen ─► open databases ─► serve ──┬─ SIGTERM, SIGINT ─────────► drain ─► close ─► 0
//!                                     ├─ the parent is gone ──────► drain ─► close ─► 0
//!                                     └─ a database must stop ────► drain ─► close ─► its code
//! ```
//!
//! It listens before it opens: the lease names the address, and a port that is taken is found
//! before a database is touched. Requests that come in the first second wait. A large copy in memory takes longer to
//! load, and a PostgreSQL server that is away is waited for: then a server without databases answers health checks,
//! and refuses the rest.

use std::io::ErrorKind;
use std::time::Duration;

use tokio::net::{TcpListener, TcpSocket, lookup_host};
use tokio::sync::oneshot;

use super::arguments::Serve;
use super::configure;
use super::doorway::{Doorway, Signals, scheme};
use super::exit::{Exit, Failure, Outcome};
use super::{log, supervisor};
use crate::api::{HttpLimits, Server, record_metrics};
use crate::config::{Address, Config, Flag, keys};
use crate::engine::{BackingPlace, Database, DatabaseOptions};
use crate::error::{Error, Kind};

/// A node that must stop answers that long with the reason: who wrote meanwhile is told, not cut off.
/// A server that has nothing to serve yet gives no longer to whoever is slow.
const LAST_WORDS: Duration = Duration::from_millis(500);

/// How long until a backing database that was away is asked again.
const ASK_AGAIN: Duration = Duration::from_millis(500);

/// Databases that are open by then keep no request from its answer.
const SOON: Duration = Duration::from_secs(1);

/// Connections that may wait to be accepted; the system cuts it to its own limit. One more waits for a second
/// before it tries again: with 128, ten thousand clients that came back at once took a minute.
const BACKLOG: u32 = 4096;

/// Runs a node until it is told to end, or must.
pub fn run(arguments: &Serve) -> Outcome {
    log::begin(arguments.log_format);
    log::ended(arguments.log_format, begun(arguments))
}

fn begun(arguments: &Serve) -> Outcome {
    // Whoever reads the files reads the data: what this process makes is for its user alone.
    rustix::process::umask(rustix::fs::Mode::RWXG | rustix::fs::Mode::RWXO);
    let config = configure::load(arguments.config.as_deref(), flags(arguments))?;
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build()?;
    let outcome = runtime.block_on(node(&config, arguments));
    // A blocked thread (a reader of standard input) must not keep the process.
    runtime.shutdown_timeout(Duration::from_secs(1));
    outcome
}

fn flags(arguments: &Serve) -> Vec<Flag> {
    let data_dir = arguments.data_dir.as_ref().map(|dir| dir.display().to_string());
    [
        ("--data-dir", keys::DATA_DIR, data_dir),
        ("--listen", keys::LISTEN, arguments.listen.clone()),
        ("--admin-listen", keys::ADMIN_LISTEN, arguments.admin_listen.clone()),
        ("--peer-listen", keys::PEER_LISTEN, arguments.peer_listen.clone()),
    ]
    .into_iter()
    .filter_map(|(flag, key, value)| Some(Flag { flag, key, value: value? }))
    .collect()
}

async fn node(config: &Config, arguments: &Serve) -> Outcome {
    record_metrics();
    let listen = bind(&config.node.listen, "--listen").await?;
    let admin = bind_admin(config).await?;
    let advertise = match &config.node.advertise {
        Some(url) => url.clone(),
        None => format!("{}://{}", scheme(config), listen.local_addr()?),
    };
    let door = Doorway::of(config)?;
    let server = || server(config, &door, &advertise);
    // From before anyone hears of this node, so that no signal finds it deaf.
    let mut signals = Signals::listen(door.clone())?;
    let mut opened = std::pin::pin!(open(config, &advertise, arguments.take_over));
    let mut opening = None;
    let databases = loop {
        tokio::select! {
            opened = &mut opened => break opened?,
            () = tokio::time::sleep(SOON), if opening.is_none() => {
                tracing::info!("opening the databases; requests are refused with NOT_READY until that is done");
                opening = Some(Opening::answers(config, server(), (&listen, &admin))?);
            }
            end = signals.end() => {
                supervisor::stopping();
                tracing::info!("draining: {end}, before the databases were open");
                door.close().await;
                return Ok(Exit::Yes);
            }
        }
    };
    if let Some(opening) = opening {
        opening.ends().await;
    }
    let served = (listen, admin, signals);
    let outcome = serve(config, server(), served, &databases, arguments).await;
    let closed =
        tokio::task::spawn_blocking(move || databases.iter().for_each(Database::close)).await;
    // What a database did until its end belongs there, too.
    door.close().await;
    closed.map_err(|e| Failure::new(Exit::Storage, "CLOSE_FAILED", &e.to_string(), ""))?;
    outcome
}

pub(super) async fn bind(address: &Address, flag: &str) -> Result<TcpListener, Failure> {
    listen(address).await.map_err(|e| cannot_listen(address, flag, &e))
}

fn cannot_listen(address: &Address, flag: &str, e: &std::io::Error) -> Failure {
    let message = format!("cannot listen on {address}: {e}");
    Failure::new(Exit::Usage, "LISTEN", &message, &format!("choose another address with {flag}"))
}

/// The address for operators. A further node on a machine, which was not given one, takes a free port.
async fn bind_admin(config: &Config) -> Result<TcpListener, Failure> {
    let (address, flag) = (&config.node.admin_listen, "--admin-listen");
    match listen(address).await {
        Err(e) if e.kind() == ErrorKind::AddrInUse && config.node.admin_may_move => {
            let admin = bind(&Address { port: 0, ..address.clone() }, flag).await?;
            let moved = admin.local_addr()?;
            tracing::warn!(
                "{address} is taken: operators connect at {moved}; {flag} chooses another address"
            );
            Ok(admin)
        }
        bound => bound.map_err(|e| cannot_listen(address, flag, &e)),
    }
}

async fn listen(address: &Address) -> std::io::Result<TcpListener> {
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
struct Opening {
    end: oneshot::Sender<()>,
    served: tokio::task::JoinHandle<crate::error::Result<()>>,
}

impl Opening {
    fn answers(
        config: &Config,
        server: Server,
        (listen, admin): (&TcpListener, &TcpListener),
    ) -> Result<Opening, Failure> {
        // Whoever sends slowly must not keep the databases waiting.
        let limits = HttpLimits { drain: LAST_WORDS, ..config.limits.http.clone() };
        let server = server.limits(limits).opening();
        let (listen, admin) = (same(listen)?, same(admin)?);
        let (end, asked) = oneshot::channel::<()>();
        let served = tokio::spawn(server.serve(listen, Some(admin), async { drop(asked.await) }));
        Ok(Opening { end, served })
    }

    async fn ends(self) {
        drop(self.end);
        let _ = self.served.await;
    }
}

/// Another handle to a listener: connections wait for whoever accepts them first.
fn same(listener: &TcpListener) -> std::io::Result<TcpListener> {
    use std::os::fd::AsFd;
    let handle = listener.as_fd().try_clone_to_owned()?;
    TcpListener::from_std(std::net::TcpListener::from(handle))
}

/// The server as it is configured, without databases.
fn server(config: &Config, door: &Doorway, advertise: &str) -> Server {
    let server = Server::new(&config.node.name, advertise).limits(config.limits.http.clone());
    door.guard(server, config)
}

/// Opens every database, one after the other, on a thread that may block; the first that fails
/// closes those before it.
async fn open(config: &Config, advertise: &str, take_over: bool) -> Result<Vec<Database>, Failure> {
    let all: Vec<_> =
        config.databases.iter().map(|db| db.options(config, advertise, take_over)).collect();
    let data_dir = config.node.data_dir.clone();
    let opened = tokio::task::spawn_blocking(move || {
        std::fs::create_dir_all(&data_dir).map_err(|e| data_dir_failed(&data_dir, &e))?;
        let mut opened: Vec<Database> = Vec::new();
        for options in all {
            match open_patiently(&options) {
                Ok(database) => opened.push(database),
                Err(e) => {
                    opened.iter().for_each(Database::close);
                    return Err(Failure::at_start(e));
                }
            }
        }
        Ok(opened)
    });
    opened.await.map_err(|e| Failure::new(Exit::Storage, "OPEN_FAILED", &e.to_string(), ""))?
}

/// Opens a database. A server that is away, or takes no writes yet, is waited for, as it would be later:
/// machines that start together start in any order.
fn open_patiently(options: &DatabaseOptions) -> crate::error::Result<Database> {
    let mut said = "";
    loop {
        match Database::open(options.clone()) {
            Err(error) if is_waited_for(options, &error) => {
                if said != error.code() {
                    tracing::warn!(database = %options.name, %error, "waiting for the backing database");
                    said = error.code();
                }
                std::thread::sleep(ASK_AGAIN);
            }
            opened => return opened,
        }
    }
}

fn is_waited_for(options: &DatabaseOptions, error: &Error) -> bool {
    matches!(options.backing, BackingPlace::Server(_))
        && error.code().starts_with("BACKING_")
        && matches!(error.kind(), Kind::Unavailable | Kind::Retry)
}

fn data_dir_failed(dir: &std::path::Path, e: &std::io::Error) -> Failure {
    let message = format!("the data directory {} cannot be made: {e}", dir.display());
    let is_full = e.kind() == std::io::ErrorKind::StorageFull;
    Failure::new(
        if is_full { Exit::Storage } else { Exit::Usage },
        "DATA_DIR",
        &message,
        "choose another with --data-dir or node.data_dir",
    )
}

async fn serve(
    config: &Config,
    mut server: Server,
    (listen, admin, mut signals): (TcpListener, TcpListener, Signals),
    databases: &[Database],
    arguments: &Serve,
) -> Outcome {
    for (database, meant) in databases.iter().zip(&config.databases) {
        server = server.database(database.clone())?;
        if meant.default {
            server = server.default_database(&meant.name);
        }
        let role = database.role().as_str();
        tracing::info!("{role} of {} at {}", meant.name, database.position());
    }
    let operators = admin.local_addr()?;
    let (name, advertise) = (&config.node.name, server.advertised());
    tracing::info!("node {name} serves {advertise}, operators {}://{operators}", scheme(config));
    supervisor::ready();
    let (said, why) = oneshot::channel();
    let until_stdin_ends = arguments.until_stdin_ends;
    let shutdown = async {
        let reason = tokio::select! {
            end = signals.end() => Reason::Asked(end),
            () = stdin_ended(until_stdin_ends) => Reason::Asked("the parent is gone"),
            (code, why) = any_stopped(databases) => {
                tokio::time::sleep(LAST_WORDS).await;
                Reason::Must(code, why)
            }
        };
        supervisor::stopping();
        tracing::info!("draining: {}", reason.words());
        let _ = said.send(reason);
        tokio::spawn(async move {
            // Whoever asks twice does not want to wait.
            signals.end().await;
            std::process::exit(Exit::No as i32);
        });
    };
    server.serve(listen, Some(admin), shutdown).await?;
    Ok(match why.await {
        Ok(Reason::Must(code, why)) => {
            let (exit, text) = (Exit::from_code(code), format!("error: {why}"));
            return Err(Failure { exit, text });
        }
        _ => Exit::Yes,
    })
}

/// Why a node ends.
enum Reason {
    Asked(&'static str),
    Must(u8, String),
}

impl Reason {
    fn words(&self) -> &str {
        match self {
            Reason::Asked(who) => who,
            Reason::Must(_, why) => why,
        }
    }
}

/// The first database that must stop the process.
async fn any_stopped(databases: &[Database]) -> (u8, String) {
    let waits = databases.iter().map(|database| Box::pin(database.stopped()));
    futures_util::future::select_all(waits).await.0
}

/// Resolves when standard input ends, which is when the parent does; never, if nobody asked.
async fn stdin_ended(wanted: bool) {
    if !wanted {
        return std::future::pending().await;
    }
    let read = tokio::task::spawn_blocking(|| {
        let _ = std::io::copy(&mut std::io::stdin(), &mut std::io::sink());
    });
    let _ = read.await;
}
