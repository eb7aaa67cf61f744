//! An endpoint, served to `diff` and `sync` elsewhere: any database beside a `syncline gateway`, or a node's own.
//!
//! ```text
//! POST   /v1/gateway             Hello    a session begins
//! POST   /v1/gateway/SESSION     Call     what an endpoint can do; the response streams
//! DELETE /v1/gateway/SESSION              it ends, and its snapshot with it
//! ```
//!
//! A node answers so below `/v1/databases/DB/gateway` for each of its databases, and at `/v1/gateway` for the
//! default one. It is only read: its clients write it, so that every row is in some commit.
//!
//! Bodies are frames ([`syncline_sync::endpoint::wire`]). A call's outcome is a frame too; the status only says whether the
//! call was admitted. A session belongs to the caller that began it, and expires when idle. When a copy is replaced, its
//! sessions end.
//!
//! A request passes through these modules:
//!
//! ```text
//! transfer ──▶ exchange ──▶ worker ──▶ execute ──▶ reply ──▶ exchange ──▶ transfer
//!  receives     spools       borrows a connection from the pool  spools     sends
//! ```
//!
//! A site holds a database connection and a thread only while one of its requests runs. It needs no snapshot between
//! requests, because it is the only writer of its rows. A session without a site keeps its connection during a snapshot.
//!
//! Left out: limits on a call's cost, and sessions that survive a restart of the gateway.

mod access;
mod context;
mod decode;
mod exchange;
mod execute;
mod log;
mod pool;
mod reply;
mod served;
mod session;
mod sessions;
mod spool;
mod survey;
#[cfg(test)]
mod tests;
mod transfer;
mod uploads;
mod worker;

use std::sync::Arc;
use std::time::Instant;

use hyper::StatusCode;
use syncline_base::change::capability::release_too_old;
use syncline_base::codes;
use syncline_base::error::{Error, Kind, Result};
use syncline_engine::Database;
use syncline_store::sqlite::only_reads;
use syncline_sync::endpoint::sqlite::{Access, SqliteEndpoint};
use syncline_sync::endpoint::wire::resume::RECEIVED;
use syncline_sync::endpoint::wire::{
    FrameWriter, Hello, Kind as FrameKind, MOST, PROTOCOL, Welcome,
};
use syncline_sync::endpoint::{Endpoint, Engine};

use super::auth::audit::Audit;
use super::http::body;
use super::http::handler::ApiRequest;
use super::http::limits::HttpLimits;
use super::http::reply::{self as http_reply, ApiResult};
use context::SessionContext;
use decode::{frames, malformed, parsed};
use log::LogSession;
use pool::Lease;
use session::Owner;
use worker::{Job, Workers};

pub use pool::Opener;
pub use served::ServedTables;

const BYTES: &str = "application/octet-stream";

/// An endpoint and its sessions.
pub struct Gateway {
    read_only: bool,
    /// The database, if a node serves its own.
    database: Option<Database>,
    served: Arc<ServedTables>,
    workers: Arc<Workers>,
}

impl Gateway {
    /// Serves the endpoint that `open` opens; `read_only` refuses sessions that write.
    pub fn new(open: Arc<Opener>, read_only: bool) -> Gateway {
        let workers = Arc::new(Workers::new(open));
        Gateway { read_only, database: None, served: Arc::default(), workers }
    }

    /// Serves only these tables.
    pub fn serving(self, tables: ServedTables) -> Gateway {
        Gateway { served: Arc::new(tables), ..self }
    }

    /// Serves this node's copy of a database, read-only.
    pub(super) fn of(database: &Database) -> Gateway {
        let opened = database.clone();
        let open = move |access| match access {
            Access::Read => Ok(Box::new(endpoint_of(&opened)?) as Box<dyn Endpoint>),
            Access::Write => Err(written_by_clients(&opened.options().name)),
        };
        Gateway { database: Some(database.clone()), ..Gateway::new(Arc::new(open), false) }
    }

    /// False if the database was closed and opened again after this gateway was made.
    pub(super) fn serves(&self, database: &Database) -> bool {
        self.database.as_ref().is_some_and(|own| Arc::ptr_eq(own.shared(), database.shared()))
    }

    /// Which copy is opened now.
    fn generation(&self) -> u64 {
        self.database.as_ref().map_or(0, Database::generation)
    }

    /// Ends the sessions that idled for too long.
    pub(super) fn expire(&self, now: Instant) {
        self.workers.sessions.expire(now, self.generation());
        self.workers.pool.expire(now);
        self.workers.uploads.expire(now);
    }

    pub(super) fn has_sessions(&self) -> bool {
        !self.workers.sessions.is_empty()
    }

    pub(super) fn clear(&self) {
        self.workers.sessions.clear();
    }

    /// Runs `work` on a shared, read-only connection.
    pub(super) async fn with_endpoint<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut dyn Endpoint) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        self.workers.with_endpoint(Access::Read, work).await
    }

    fn owner(&self, request: &ApiRequest) -> Owner {
        Owner { principal: request.principal.clone(), generation: self.generation() }
    }

    pub(super) fn end(&self, session: &str, request: &ApiRequest) -> ApiResult {
        self.workers.sessions.end(session, &self.owner(request));
        Ok(http_reply::full(StatusCode::NO_CONTENT, BYTES, ""))
    }

    pub(super) async fn begin(
        &self,
        limits: &HttpLimits,
        audit: &Audit,
        request: ApiRequest,
    ) -> ApiResult {
        let owner = self.owner(&request);
        let body = body::read(limits, &request.head.headers, request.body, 4 << 10).await?;
        let frames = frames(&body.bytes, &mut limits.buffers.share())?;
        let hello: Hello = frames.first().and_then(parsed).ok_or_else(malformed)?;
        self.check(&hello)?;
        let access = if hello.write { Access::Write } else { Access::Read };
        access::authorize(&request.principal, access, hello.site.as_ref())?;
        let begun = self.connect(&hello, access).await.and_then(|(engine, lease)| {
            let principal = request.principal.clone();
            let mut context = SessionContext::new(access, hello.site, principal, audit.clone());
            context.log = self.database.clone().map(|it| Box::new(LogSession::new(it)));
            context.served = self.served.clone();
            context.max_upload_bytes = limits.body.min(MOST) as u64;
            let (name, session) = self.workers.sessions.begin(owner, context)?;
            if let Some(lease) = lease {
                session.state().keep(lease, false);
            }
            Ok(Welcome {
                protocol: PROTOCOL,
                session: name,
                engine,
                knows_exact_types: true,
                knows_printed_forms: true,
            })
        });
        if hello.write {
            let outcome = begun.as_ref().map_or_else(Error::code, |_| "ok");
            audit.record_by(&request.principal, "gateway_write", None, outcome);
        }
        let (mut writer, mut answer) = (FrameWriter::default(), Vec::new());
        writer.put_json(&mut answer, &begun?)?;
        writer.put(&mut answer, FrameKind::End, b"")?;
        Ok(http_reply::full(StatusCode::OK, BYTES, answer))
    }

    fn check(&self, hello: &Hello) -> Result<()> {
        let forbidden = |what| Error::new(Kind::Forbidden, codes::ENDPOINT_FORBIDDEN, what);
        // A client of 0.4.0 sends the same `Hello` as one of 0.5.0, so it passes. Only a site's report differs.
        if hello.protocol < PROTOCOL {
            return Err(release_too_old("the gateway's client"));
        }
        if hello.protocol > PROTOCOL {
            let message = format!("this gateway does not speak protocol {}", hello.protocol);
            return Err(Error::invalid(codes::GATEWAY_VERSION, message)
                .hint("upgrade the gateway or its client, whichever is older"));
        }
        if hello.write && self.read_only {
            return Err(
                forbidden("this gateway is read-only").hint("it was started with --read-only")
            );
        }
        if hello.site.is_some() && self.database.is_some() {
            return Err(forbidden("a node cannot be the central database of sites")
                .hint("with --site, B must be a database or a `syncline gateway`"));
        }
        Ok(())
    }

    /// The database's engine, and the connection for a session without a site.
    async fn connect(&self, hello: &Hello, access: Access) -> Result<(Engine, Option<Lease>)> {
        if hello.site.is_none() {
            let (engine, lease) = self.workers.connect(access).await?;
            return Ok((engine, Some(lease)));
        }
        let engine = match self.workers.pool.engine() {
            Some(engine) => engine,
            None => self.workers.with_endpoint(access, |endpoint| Ok(endpoint.engine())).await?,
        };
        Ok((engine, None))
    }

    /// Takes a request, or a part of one, and sends the response once the request is complete.
    pub(super) async fn call(
        &self,
        limits: &HttpLimits,
        session: &str,
        mut request: ApiRequest,
    ) -> ApiResult {
        let response = self.continue_exchange(limits, session, &mut request).await;
        if response.as_ref().is_err_and(|error| error.code() != codes::BODY_TIMEOUT) {
            transfer::discard(limits, &mut request.body).await;
        }
        response
    }

    async fn continue_exchange(
        &self,
        limits: &HttpLimits,
        name: &str,
        request: &mut ApiRequest,
    ) -> ApiResult {
        let session = self.workers.sessions.find(name, &self.owner(request))?;
        access::authorize(&request.principal, session.access, session.site.as_ref())?;
        session.state().client = Arc::downgrade(&request.connection);
        let (exchange, progress) =
            transfer::receive(&session, limits, &request.head.headers, &mut request.body).await?;
        if let Some(received) = exchange.partly_received() {
            let mut response = http_reply::full(StatusCode::ACCEPTED, BYTES, "");
            response.headers_mut().insert(RECEIVED, received.into());
            return Ok(response);
        }
        exchange.check_resumable(progress.response_offset)?;
        if let Some(spool) = exchange.take_request() {
            tokio::spawn(self.workers.clone().run(Job {
                session: session.clone(),
                exchange: exchange.clone(),
                request: spool,
                principal: request.principal.clone(),
                buffers: limits.buffers.clone(),
            }));
        }
        Ok(http_reply::stream(BYTES, transfer::response(session, exchange, &progress)))
    }
}

fn written_by_clients(database: &str) -> Error {
    let what = format!("{database} is a node's database: only its clients write it");
    Error::new(Kind::Forbidden, codes::ENDPOINT_FORBIDDEN, what).hint(
        "a node can be A, not B: sync into a database of its own, or write here with SQL through the node",
    )
}

/// Opens the copy of `database` that serves reads now. Blocks on storage.
fn endpoint_of(database: &Database) -> Result<SqliteEndpoint> {
    let name = format!("database {}", database.options().name);
    let mut endpoint = SqliteEndpoint::over(database.connection_for_comparing()?, name)?;
    only_reads(endpoint.connection())?;
    Ok(endpoint)
}
