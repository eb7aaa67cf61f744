//! Takes a phase to a database's leader, on this node or another.
//!
//! The coordinator aborts after a refusal, and has to ask after a doubt, so every failure is sorted into one of the two:
//!
//! | what happened | error |
//! | --- | --- |
//! | no leader received the phase | sent again until the timeout, then `WRITER_UNAVAILABLE` |
//! | a node refused the request, or the phase failed there | that node's error |
//! | the request may have arrived, and no readable reply came | `OUTCOME_UNKNOWN`; never sent again from here |

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use hyper::StatusCode;

use super::message::{Phase, PhaseReply, PhaseRequest};
use super::participant;
use crate::codes;
use crate::endpoint::wire::{Fault, known_code};
use crate::engine::database::Database;
use crate::engine::database::session::Session;
use crate::error::{Error, Kind, Result};
use crate::net::http_client::{HttpClient, Lost};

const RETRY_INTERVAL: Duration = Duration::from_millis(20);

/// On whose behalf a phase runs.
pub(crate) trait Requester: Send + Sync {
    /// Equal for callers whose transactions may run under one token.
    fn identity(&self) -> Vec<u8>;

    fn session(&self, database: &Database) -> Result<Session>;

    /// Shown to another node.
    fn bearer<'a>(&'a self, database: &'a Database) -> Option<&'a str>;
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

    fn bearer<'a>(&'a self, database: &'a Database) -> Option<&'a str> {
        database.options().peers.token()
    }
}

pub(super) struct Router {
    pub databases: BTreeMap<String, Database>,
    client: HttpClient,
}

impl Router {
    pub fn new(databases: impl Iterator<Item = Database>) -> Router {
        let mut by_name = BTreeMap::new();
        for database in databases {
            by_name.insert(database.options().name.clone(), database);
        }
        let peers = by_name.values().next().map(|first| first.options().peers.clone());
        Router { databases: by_name, client: HttpClient::new(peers.unwrap_or_default()) }
    }

    pub fn database(&self, name: &str) -> Result<&Database> {
        self.databases.get(name).ok_or_else(|| {
            Error::invalid(
                codes::DATABASE_UNKNOWN,
                format!("a node of this transaction has no database {name:?}"),
            )
            .hint(
                "configure all its databases, in any role, at each node that can lead one of them",
            )
        })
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
            self.database(decider)?;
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
        let database = self.database(name)?;
        let request = Arc::new(request);
        let began = Instant::now();
        loop {
            // The leader may change between two tries, so each begins at this node.
            let session = requester.session(database)?;
            let mut reply = self.run_here(database, session, request.clone()).await;
            if reply.as_ref().is_err_and(|error| error.code() == codes::NOT_WRITER) {
                reply = self.forward(database, requester.bearer(database), &request).await;
            }
            let error = match reply {
                Err(error) if reached_no_leader(&error) => error,
                reply => return reply,
            };
            if began.elapsed() >= request.timeout {
                return Err(no_leader(database).source(error));
            }
            tokio::time::sleep(RETRY_INTERVAL).await;
        }
    }

    /// Sends the phase, once, to the node that this one takes for the leader.
    async fn forward(
        &self,
        database: &Database,
        token: Option<&str>,
        request: &PhaseRequest,
    ) -> Result<PhaseReply> {
        let leader = database.writer_url().ok_or_else(|| no_leader(database))?;
        let options = database.options();
        let url =
            format!("{}/v1/databases/{}/transaction", leader.trim_end_matches('/'), options.name);
        let unanswered = || {
            Error::new(
                Kind::Unknown,
                codes::OUTCOME_UNKNOWN,
                format!("the leader of {} at {leader} did not answer", options.name),
            )
        };

        // The leader may wait once for its writer and once for the acknowledgement, and run statements in between.
        let mut reply_timeout = request.timeout * 2;
        if request.phase.runs_statements() {
            reply_timeout += options.limits.total_transaction;
        }
        let body = postcard::to_stdvec(request).expect("it is plain data");
        let response = tokio::select! {
            response = self.client.post(&url, token, Default::default(), body.into()) => response,
            // A leader that was replaced may never answer, so that ends the wait early.
            _ = tokio::time::timeout(reply_timeout, database.leader_replaced(&leader)) => {
                return Err(unanswered());
            }
        };

        match response {
            Ok((StatusCode::OK, body)) => {
                let reply: Result<PhaseReply, Fault> =
                    postcard::from_bytes(&body).map_err(|_| unanswered())?;
                reply.map_err(Fault::into_error)
            }
            Ok((status, body)) => Err(refusal(status, &body).unwrap_or_else(unanswered)),
            // The connection broke when the request may have left.
            Err(lost @ Lost::Broken(_)) => Err(unanswered().source(lost)),
            Err(lost) => Err(no_leader(database).source(lost)),
        }
    }
}

/// Whether the phase did not begin for lack of a leader, so that sending it again is safe.
fn reached_no_leader(error: &Error) -> bool {
    matches!(error.code(), codes::NOT_WRITER | codes::NOT_READY | codes::WRITER_UNAVAILABLE)
}

/// The error of a node that did not begin the phase. None for any other response, such as a proxy's: that proves nothing.
fn refusal(status: StatusCode, body: &[u8]) -> Option<Error> {
    let body: serde_json::Value = serde_json::from_slice(body).ok()?;
    let kind = match status.as_u16() {
        401 | 403 => Kind::Forbidden,
        408 | 429 | 503 => Kind::Retry,
        400..500 => Kind::Invalid,
        _ => return None,
    };
    let error = &body["error"];
    let code = known_code(error["code"].as_str()?);
    let message = error["message"].as_str()?;
    let hint = error["hint"].as_str()?;
    Some(Error::new(kind, code, message).hint(hint))
}

fn no_leader(database: &Database) -> Error {
    Error::retry(
        codes::WRITER_UNAVAILABLE,
        format!("no leader of {} can be reached", database.options().name),
    )
    .hint("nothing was written; try again when `syncline status` shows one")
}
