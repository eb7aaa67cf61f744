//! A minimal server beside Syncline and PostgreSQL. It shows what HTTP, JSON and SQLite cost by themselves.
//!
//! The server has no sessions, limits, capture, digests or checkpoints. Each commit adds the two rows that any
//! replication needs: a log entry and the position. Several clients share one transaction, without any isolation.

use std::net::SocketAddr;
use std::path::Path;
use std::sync::{Arc, Mutex, mpsc};

use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;
use rusqlite::Connection;
use serde::Deserialize;
use tokio::net::TcpListener;
use tokio::runtime::Runtime;
use tokio::sync::oneshot;

use super::clients::{self, Load};
use super::workload::{SQLITE_CHECK, Workload, sqlite_setup};
use super::{Case, Route, Site, start_postgres};
use crate::table::{Row, median};
use crate::{Result, Settings};

const SCALE: u64 = 8;

#[derive(Deserialize)]
struct Pipeline<'a> {
    #[serde(borrow)]
    requests: Vec<PipelineRequest<'a>>,
}

#[derive(Deserialize)]
struct PipelineRequest<'a> {
    #[serde(borrow)]
    stmt: Option<Statement<'a>>,
}

#[derive(Deserialize)]
struct Statement<'a> {
    sql: &'a str,
    args: Vec<Integer<'a>>,
}

#[derive(Deserialize)]
struct Integer<'a> {
    value: &'a str,
}

#[derive(Clone)]
struct Server {
    db: Arc<Mutex<Connection>>,
    /// A server that must go on answering while its disk hangs commits on another thread.
    committer: Option<mpsc::Sender<oneshot::Sender<()>>>,
}

impl Server {
    fn open(path: &Path) -> Result<Server> {
        let db = Connection::open(path)?;
        db.execute_batch(
            "PRAGMA journal_mode = WAL; PRAGMA synchronous = FULL;
             PRAGMA wal_autocheckpoint = 0; PRAGMA cache_size = -32000;
             CREATE TABLE log (version INTEGER PRIMARY KEY, body);
             CREATE TABLE position AS SELECT 0 AS version",
        )?;
        // This also makes the WAL long, so that the measured commits overwrite it.
        db.execute_batch(&sqlite_setup(SCALE).join(";"))?;
        Ok(Server { db: Arc::new(Mutex::new(db)), committer: None })
    }

    fn with_committer(&self) -> Server {
        let (committer, replies) = mpsc::channel::<oneshot::Sender<_>>();
        let server = self.clone();
        std::thread::spawn(move || {
            for first in &replies {
                let group: Vec<_> = std::iter::once(first).chain(replies.try_iter()).collect();
                server.commit().expect("the disk works");
                for reply in group {
                    let _ = reply.send(());
                }
            }
        });
        Server { committer: Some(committer), ..self.clone() }
    }

    fn listen(self, runtime: &Runtime) -> Result<SocketAddr> {
        let listener = runtime.block_on(TcpListener::bind("127.0.0.1:0"))?;
        let address = listener.local_addr()?;
        runtime.spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let _ = stream.set_nodelay(true);
                let server = self.clone();
                let service = service_fn(move |request| server.clone().answer(request));
                // The client reports a connection that fails.
                tokio::spawn(http1::Builder::new().serve_connection(TokioIo::new(stream), service));
            }
        });
        Ok(address)
    }

    async fn answer(self, request: Request<Incoming>) -> Result<Response<Full<Bytes>>> {
        let body = request.into_body().collect().await?.to_bytes();
        let pipeline: Pipeline<'_> = serde_json::from_str(std::str::from_utf8(&body)?)?;
        let mut value = 0;
        for request in pipeline.requests {
            match (request.stmt, &self.committer) {
                (Some(statement), _) => value = self.execute(&statement)?,
                // The client closes its stream at the end of each transaction.
                (None, None) => self.commit()?,
                (None, Some(committer)) => {
                    let (reply, committed) = oneshot::channel();
                    committer.send(reply)?;
                    committed.await?;
                }
            }
        }
        Ok(Response::new(Full::from(format!(r#"{{"baton":"1","value":"{value}"}}"#))))
    }

    /// Returns the first value of the result, or zero.
    fn execute(&self, statement: &Statement<'_>) -> Result<i64> {
        if statement.sql.starts_with("BEGIN") || statement.sql == "COMMIT" {
            return Ok(0);
        }
        let db = self.db.lock().expect("no panic while held");
        if db.is_autocommit() {
            db.prepare_cached("BEGIN IMMEDIATE")?.execute([])?;
        }
        let mut prepared = db.prepare_cached(statement.sql)?;
        for (index, argument) in statement.args.iter().enumerate() {
            prepared.raw_bind_parameter(index + 1, argument.value.parse::<i64>()?)?;
        }
        Ok(prepared.raw_query().next()?.map_or(Ok(0), |row| row.get(0))?)
    }

    fn commit(&self) -> Result<()> {
        let db = self.db.lock().expect("no panic while held");
        // Another client's commit has included this one's statements.
        if db.is_autocommit() {
            return Ok(());
        }
        db.prepare_cached("INSERT INTO log (body) VALUES (zeroblob(150))")?.execute([])?;
        db.prepare_cached("UPDATE position SET version = version + 1")?.execute([])?;
        db.prepare_cached("COMMIT")?.execute([])?;
        Ok(())
    }

    /// Runs between two measurements.
    fn check_and_checkpoint(&self) -> Result<()> {
        let db = self.db.lock().expect("no panic while held");
        if !db.is_autocommit() || !db.query_row(SQLITE_CHECK, [], |row| row.get::<_, bool>(0))? {
            return Err("the minimal server has lost a write".into());
        }
        Ok(db.query_row("PRAGMA wal_checkpoint(RESTART)", [], |_| Ok(()))?)
    }
}

/// The `floor` command.
pub fn run(settings: &Settings) -> Result<()> {
    let postgres = start_postgres(settings, SCALE)?;
    let syncline = Site::start(settings, false, SCALE)?;
    let dir = settings.fresh_dir()?;
    let server = Server::open(&dir.path().join("floor.db"))?;
    // A second worker would only be woken in vain.
    let runtime =
        tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_io().build()?;
    let sides = [
        ("a minimal server on one thread", server.clone().listen(&runtime)?),
        ("a minimal server on two threads", server.with_committer().listen(&runtime)?),
        ("Syncline", syncline.node(Route::Http)?.address),
    ];
    for (workload, clients) in
        [(Workload::Insert, 1), (Workload::Tpcb, 1), (Workload::Thinking, 16)]
    {
        let title = Case { workload, clients, route: Route::Http }.title(false);
        let script = workload.pgbench_script(SCALE);
        let mut rates = sides.map(|_| Vec::new());
        let mut theirs = Vec::new();
        for _ in 0..settings.runs {
            for ((_, address), rates) in sides.iter().zip(&mut rates) {
                server.check_and_checkpoint()?;
                let load = Load { clients, ..Load::usual(*address, workload, SCALE) };
                rates.push(clients::run(load, settings.duration())?.rate);
            }
            theirs.push(postgres.pgbench_script(&script, clients, settings.seconds)?.rate);
        }
        for ((name, _), rates) in sides.iter().zip(&rates) {
            let what = format!("floor: {title}, {name}");
            let medians = [median(rates), median(&theirs)];
            Row::rates(settings, &what, medians, "PostgreSQL").publish(settings)?;
        }
    }
    Ok(())
}
