//! Runs complete requests. A request waits as a task, and gets a thread only once it has a database connection.

use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use syncline_base::background::Background;
use syncline_base::buffers::Buffers;
use syncline_base::codes;
use syncline_base::error::{Error, Kind, Result};
use syncline_sync::endpoint::sqlite::Access;
use syncline_sync::endpoint::{Endpoint, Engine};
use tokio::sync::{Semaphore, oneshot};
use tokio::time::timeout;

use super::decode::frames;
use super::exchange::Exchange;
use super::execute;
use super::pool::{Lease, Opener, Pool};
use super::reply::Reply;
use super::session::{Dedicated, Session, Status};
use super::sessions::{Sessions, full};
use super::spool::Spool;
use super::uploads::{OwnUploads, UploadOwner, Uploads};
use crate::auth::principal::Principal;

/// How long a request may wait for a connection. Its client gets heartbeats meanwhile.
const QUEUE_TIMEOUT: Duration = Duration::from_secs(600);
/// The same for callers that get no heartbeats.
const SHORT_QUEUE_TIMEOUT: Duration = Duration::from_secs(3);
const RECLAIM_INTERVAL: Duration = Duration::from_millis(200);
/// Larger requests run one at a time, because each is copied several times in memory.
const LARGE_REQUEST_BYTES: u64 = 16 << 20;

pub(super) struct Workers {
    pub sessions: Sessions,
    pub pool: Arc<Pool>,
    pub uploads: Uploads,
    large_requests: Semaphore,
}

/// A request that has arrived completely.
pub(super) struct Job {
    pub session: Arc<Session>,
    pub exchange: Arc<Exchange>,
    pub request: Spool,
    pub principal: Principal,
    pub buffers: Buffers,
}

impl Workers {
    pub fn new(open: Arc<Opener>) -> Workers {
        let pool = Arc::new(Pool::new(open));
        Workers {
            sessions: Sessions::default(),
            pool,
            uploads: Uploads::default(),
            large_requests: Semaphore::new(1),
        }
    }

    /// Opens the connection for a new session without a site.
    pub async fn connect(&self, access: Access) -> Result<(Engine, Lease)> {
        let lease = timeout(SHORT_QUEUE_TIMEOUT, self.dedicated(access)).await;
        let mut lease = lease.map_err(|_| full())?;
        on_thread(move || Ok((lease.endpoint()?.engine(), lease))).await?
    }

    /// Runs `work` on a shared connection.
    pub async fn with_endpoint<T: Send + 'static>(
        &self,
        access: Access,
        work: impl FnOnce(&mut dyn Endpoint) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let lease = timeout(QUEUE_TIMEOUT, self.pool.shared(access)).await;
        let mut lease = lease.map_err(|_| full())?;
        let work = move || {
            let result = work(lease.endpoint()?);
            lease.give_back(result.as_ref().err());
            result
        };
        on_thread(work).await?
    }

    async fn dedicated(&self, access: Access) -> Lease {
        let mut lease = pin!(self.pool.dedicated(access));
        let mut reclaim = tokio::time::interval(RECLAIM_INTERVAL);
        loop {
            tokio::select! {
                biased;
                lease = &mut lease => return lease,
                _ = reclaim.tick() => self.sessions.reclaim_connection(Instant::now()),
            }
        }
    }

    async fn lease_for(&self, session: &Session) -> Lease {
        if session.site.is_some() {
            return self.pool.shared(session.access).await;
        }
        let kept = std::mem::take(&mut session.state().dedicated);
        let lease = match kept {
            Dedicated::Idle(lease) | Dedicated::Snapshot(lease) => lease,
            Dedicated::None | Dedicated::InUse => self.dedicated(session.access).await,
        };
        session.state().dedicated = Dedicated::InUse;
        lease
    }

    /// Runs a request and completes its response, whether or not its client is still connected.
    pub async fn run(self: Arc<Self>, job: Job) {
        let session = job.session.clone();
        let exchange = job.exchange.clone();
        let owner = UploadOwner::of(session.site.as_ref(), &job.principal);
        let is_large = job.request.end() + self.uploads.bytes_of(&owner) > LARGE_REQUEST_BYTES;
        let queue = async {
            let turn = session.turn.lock().await;
            let large = if is_large { self.large_requests.acquire().await.ok() } else { None };
            (turn, large, self.lease_for(&session).await)
        };
        let admitted = tokio::select! {
            biased;
            () = exchange.cancelled() => return,
            admitted = timeout(QUEUE_TIMEOUT, queue) => admitted,
        };
        let Ok((_turn, _large, lease)) = admitted else {
            return Reply::new(exchange).finish(Err(full()));
        };
        let workers = self.clone();
        let executed = tokio::select! {
            executed = on_thread(move || workers.execute(job, lease)) => executed,
            never = exchange.keep_interrupting() => never,
        };
        if let Err(error) = executed {
            // The connection is gone, and any snapshot with it.
            tracing::error!(%error, "a gateway session was ended");
            session.state().close(Status::Ended);
        }
    }

    fn execute(&self, job: Job, mut lease: Lease) {
        let Job { session, exchange, request, principal, buffers } = job;
        let mut context = session.context.lock().expect("a panic ends the session");
        context.principal = principal;
        let mut reply = Reply::new(exchange.clone());
        if !context.has_snapshot {
            lease.close_if_replaced();
        }
        let result = lease.endpoint().and_then(|endpoint| {
            let mut share = buffers.share();
            let frames = frames(&request.read(0, usize::MAX)?, &mut share)?;
            drop(request);
            let owner = UploadOwner::of(context.site.as_ref(), &context.principal);
            let mut uploads = OwnUploads::new(&self.uploads, owner, buffers.share());
            exchange.run(endpoint.interrupt(), || {
                execute::answer(endpoint, &mut context, &mut uploads, &frames, &mut reply)
            })
        });
        if session.site.is_some() {
            lease.give_back(result.as_ref().err());
            if context.is_site_writer {
                self.sessions.replace_older(&session);
            }
        } else {
            session.state().keep(lease, context.has_snapshot);
        }
        reply.finish(result);
    }
}

/// Tokio's blocking threads are not used, because a query that hangs on one would delay the shutdown.
async fn on_thread<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T> {
    let (sender, result) = oneshot::channel();
    let thread = Background::spawn("gateway", move |_| drop(sender.send(work())));
    thread.map(Background::detach).map_err(|error| {
        Error::retry(codes::SESSIONS_FULL, format!("no thread for another request: {error}"))
    })?;
    result.await.map_err(|_| {
        Error::new(Kind::Unknown, codes::INTERNAL, "this session hit an internal error in Syncline")
            .hint("the gateway's log has the details; please report it")
    })
}
