//! Takes a phase to a database's leader, on this node or another.
//!
//! The coordinator aborts after a refusal, and has to ask after a doubt, so every failure is sorted into one of the two,
//! by the rule of [`syncline_base::net::forward`]:
//!
//! | what happened | error |
//! | --- | --- |
//! | no leader received the phase | sent again until the timeout, then `WRITER_UNAVAILABLE` |
//! | a node refused the request, or the phase failed there | that node's error |
//! | the request may have arrived, and no readable reply came | `OUTCOME_UNKNOWN`; never sent again from here |

use std::sync::Arc;
use std::time::{Duration, Instant};

use hyper::header::{CONTENT_TYPE, HeaderValue};
use hyper::{HeaderMap, Method};
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_base::net::Peers;
use syncline_base::net::forward::{BodyMode, ForwardedRequest, forward, outcome_unknown};
use syncline_base::net::http_client::{HttpClient, Timeout};
use syncline_base::wire_error::WireError;
use syncline_protocol::order::placement::name_in;

use super::message::{Phase, PhaseReply, PhaseRequest};
use super::participant;
use crate::database::Database;
use crate::database::lookup::{Databases, Location, RemoteCopy, WantedCopy};
use crate::database::session::Session;
use crate::options::DatabaseOptions;

const RETRY_INTERVAL: Duration = Duration::from_millis(20);

/// On whose behalf a phase runs.
pub trait Requester: Send + Sync {
    /// Equal for callers whose transactions may run under one token.
    fn identity(&self) -> Vec<u8>;

    fn session(&self, database: &Database) -> Result<Session>;

    /// Shown to another node.
    fn bearer<'a>(&'a self, peers: &'a Peers) -> Option<&'a str>;
}

/// The node itself, or the program around the library.
pub(super) struct ThisNode;

impl Requester for ThisNode {
    fn identity(&self) -> Vec<u8> {
        Vec::new()
    }

    fn session(&self, database: &Database) -> Result<Session> {
        Ok(database.session())
    }

    fn bearer<'a>(&'a self, peers: &'a Peers) -> Option<&'a str> {
        peers.token()
    }
}

/// Where a phase is forwarded to.
struct Leader<'a> {
    url: &'a str,
    /// Its name or key.
    database: &'a str,
    options: &'a DatabaseOptions,
}

pub(super) struct Router {
    pub databases: Arc<Databases>,
    client: HttpClient,
}

impl Router {
    pub fn new(databases: Arc<Databases>) -> Router {
        let first =
            databases.configured().values().map(Database::options).min_by_key(|it| &it.name);
        let options = first.or(databases.template());
        let client = HttpClient::new(options.map(|it| it.peers.clone()).unwrap_or_default());
        Router { databases, client }
    }

    /// A database of the configuration.
    pub fn database(&self, name: &str) -> Result<&Database> {
        self.databases.configured().get(name).ok_or_else(|| unknown_database(name))
    }

    /// What a prepared part calls its decider, and the options that hold for that database.
    pub async fn resolve(&self, name: &str) -> Result<(String, &DatabaseOptions)> {
        self.databases.identify(name).await?.ok_or_else(|| unknown_database(name))
    }

    /// Fails with `NOT_WRITER` unless this node leads.
    pub async fn run_here(
        &self,
        database: &Database,
        session: Session,
        request: Arc<PhaseRequest>,
    ) -> Result<PhaseReply> {
        // A node that could not ask for the decision must not promise to wait for it.
        if let Phase::Prepare { decider, .. } | Phase::PrepareJointly { decider, .. } =
            &request.phase
        {
            self.resolve(decider).await?;
        }
        participant::answer(database, session, request).await
    }

    /// Tries again, within the request's timeout, for as long as no leader has received it.
    pub async fn send(
        &self,
        name: &str,
        requester: &dyn Requester,
        request: PhaseRequest,
    ) -> Result<PhaseReply> {
        let request = Arc::new(request);
        let began = Instant::now();
        loop {
            // The leader may change between two tries, so each begins at this node.
            let error = match self.send_once(name, requester, &request).await {
                Err(error) if reached_no_leader(&error) => error,
                reply => return reply,
            };
            if began.elapsed() >= request.timeout {
                return Err(no_leader(name).source(error));
            }
            tokio::time::sleep(RETRY_INTERVAL).await;
        }
    }

    async fn send_once(
        &self,
        name: &str,
        requester: &dyn Requester,
        request: &Arc<PhaseRequest>,
    ) -> Result<PhaseReply> {
        let location = self.databases.locate(name, WantedCopy::Serving(request.timeout)).await?;
        let database = match location.ok_or_else(|| unknown_database(name))? {
            Location::Here(database) => database,
            Location::Elsewhere(copies) => {
                let options = self.databases.template().expect("the database is a placed one");
                let RemoteCopy { node, url } = &copies[0];
                let leader = Leader { url, database: name, options };
                let lost = self.databases.fell_silent(node);
                return self.forward(leader, requester, request, lost).await;
            }
        };
        let session = requester.session(&database)?;
        match self.run_here(&database, session, request.clone()).await {
            Err(error) if error.code() == codes::NOT_WRITER => {}
            reply => return reply,
        }
        let url = database.writer_url().ok_or_else(|| no_leader(name))?;
        let leader = Leader { url: &url, database: name, options: database.options() };
        self.forward(leader, requester, request, database.leader_replaced(&url)).await
    }

    /// Sends the phase, once, to the node that this one takes for the leader. `lost` resolves if that may never answer.
    async fn forward(
        &self,
        Leader { url: leader, database, options }: Leader<'_>,
        requester: &dyn Requester,
        request: &PhaseRequest,
        lost: impl Future<Output = ()>,
    ) -> Result<PhaseReply> {
        // The leader may wait once for its writer and once for the acknowledgement, and run statements in between.
        let mut reply_timeout = request.timeout * 2;
        if request.phase.runs_statements() {
            reply_timeout += options.limits.total_transaction;
        }
        let content_type = HeaderValue::from_static("application/octet-stream");
        let outgoing = ForwardedRequest {
            method: Method::POST,
            node: leader.trim_end_matches('/'),
            path: &format!("/v1/databases/{database}/transaction"),
            token: requester.bearer(&options.peers),
            headers: HeaderMap::from_iter([(CONTENT_TYPE, content_type)]),
            body: postcard::to_vec(request).expect("it is plain data").into(),
            timeout: Timeout::Total(reply_timeout),
            body_mode: BodyMode::Whole,
        };
        let given_up = async {
            lost.await;
            "the node has stopped answering, or no longer leads"
        };
        let response = forward(&self.client, outgoing, given_up).await?;

        let invalid = || {
            outcome_unknown(leader, format_args!("the response ({}) is invalid", response.status))
        };
        if !response.status.is_success() {
            return Err(response.error().unwrap_or_else(invalid));
        }
        let reply: Result<PhaseReply, WireError> =
            postcard::from_bytes(&response.body).map_err(|_| invalid())?;
        reply.map_err(WireError::into_error)
    }
}

/// Whether the phase did not begin for lack of a leader, so that sending it again is safe.
fn reached_no_leader(error: &Error) -> bool {
    matches!(error.code(), codes::NOT_WRITER | codes::NOT_READY | codes::WRITER_UNAVAILABLE)
}

fn unknown_database(name: &str) -> Error {
    Error::invalid(
        codes::DATABASE_UNKNOWN,
        format!("a node of this transaction has no database {:?}", name_in(name)),
    )
    .hint("configure all its databases, in any role, at each node that can lead one of them; or undrop it")
}

fn no_leader(database: &str) -> Error {
    Error::retry(
        codes::WRITER_UNAVAILABLE,
        format!("no leader of {} can be reached", name_in(database)),
    )
    .hint("nothing was written; try again when `syncline status` shows one")
}
