//! Takes a phase to a database's leader, on this node or another.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use hyper::StatusCode;

use super::message::{Phase, PhaseReply, PhaseRequest};
use super::participant;
use crate::endpoint::wire::{Fault, known_code};
use crate::engine::database::Database;
use crate::engine::database::session::Session;
use crate::error::{Error, Kind, Result};
use crate::peer::{Lost, PeerClient};

const RETRY_EVERY: Duration = Duration::from_millis(20);

/// On whose behalf a phase runs.
pub(crate) trait Requester: Sync {
    fn session(&self, database: &Database) -> Result<Session>;

    /// Shown to another node.
    fn bearer<'a>(&'a self, database: &'a Database) -> Option<&'a str>;
}

/// The node itself, or the program around the library.
pub(super) struct ThisNode;

impl Requester for ThisNode {
    fn session(&self, database: &Database) -> Result<Session> {
        Ok(database.session())
    }

    fn bearer<'a>(&'a self, database: &'a Database) -> Option<&'a str> {
        database.options().peers.token()
    }
}

pub(super) struct Router {
    pub databases: BTreeMap<String, Database>,
    client: PeerClient,
}

impl Router {
    pub fn new(databases: impl Iterator<Item = Database>) -> Router {
        let databases: BTreeMap<_, _> =
            databases.map(|it| (it.options().name.clone(), it)).collect();
        Router {
            client: PeerClient::new(
                databases.values().next().map(|it| it.options().peers.clone()).unwrap_or_default(),
            ),
            databases,
        }
    }

    pub fn database(&self, name: &str) -> Result<&Database> {
        self.databases.get(name).ok_or_else(|| {
            Error::invalid(
                "DATABASE_UNKNOWN",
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
        if let Phase::Prepare { decider, .. } = &request.phase {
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
        let (database, request, began) = (self.database(name)?, Arc::new(request), Instant::now());
        loop {
            let reply = match self
                .run_here(database, requester.session(database)?, request.clone())
                .await
            {
                Err(error) if error.code() == "NOT_WRITER" => {
                    self.post(database, requester.bearer(database), &request).await
                }
                reply => reply,
            };
            match reply {
                Err(error)
                    if matches!(
                        error.code(),
                        "NOT_WRITER" | "NOT_READY" | "WRITER_UNAVAILABLE"
                    ) =>
                {
                    if began.elapsed() >= request.timeout {
                        return Err(no_leader(database).source(error));
                    }
                    tokio::time::sleep(RETRY_EVERY).await;
                }
                reply => return reply,
            }
        }
    }

    async fn post(
        &self,
        database: &Database,
        token: Option<&str>,
        request: &PhaseRequest,
    ) -> Result<PhaseReply> {
        let (leader, options) =
            (database.writer_url().ok_or_else(|| no_leader(database))?, database.options());
        let url =
            format!("{}/v1/databases/{}/transaction", leader.trim_end_matches('/'), options.name);
        let unanswered = || {
            Error::new(
                Kind::Unknown,
                "OUTCOME_UNKNOWN",
                format!("the leader of {} at {leader} did not answer", options.name),
            )
        };
        let is_running_sql = matches!(request.phase, Phase::Prepare { .. } | Phase::Decide { .. });
        let patience = request.timeout * 2
            + if is_running_sql { options.limits.total_transaction } else { Duration::ZERO };
        let body = postcard::to_stdvec(request).expect("it is plain data");
        let response = tokio::select! {
            response = self.client.post(&url, token, Default::default(), body.into()) => response,
            _ = tokio::time::timeout(patience, database.leader_replaced(&leader)) => return Err(unanswered()),
        };
        match response {
            Ok((StatusCode::OK, body)) => postcard::from_bytes::<Result<_, Fault>>(&body)
                .map_err(|_| unanswered())?
                .map_err(Fault::into_error),
            Ok((status, body)) => Err(refusal(status, &body).unwrap_or_else(unanswered)),
            Err(lost @ Lost::Broken(_)) => Err(unanswered().source(lost)),
            Err(lost) => Err(no_leader(database).source(lost)),
        }
    }
}

/// The error of a node that did not begin the phase.
fn refusal(status: StatusCode, body: &[u8]) -> Option<Error> {
    let error = &serde_json::from_slice::<serde_json::Value>(body).ok()?["error"];
    let kind = match status.as_u16() {
        401 | 403 => Kind::Forbidden,
        408 | 429 | 503 => Kind::Retry,
        400..500 => Kind::Invalid,
        _ => return None,
    };
    Some(
        Error::new(kind, known_code(error["code"].as_str()?), error["message"].as_str()?)
            .hint(error["hint"].as_str()?),
    )
}

fn no_leader(database: &Database) -> Error {
    Error::retry(
        "WRITER_UNAVAILABLE",
        format!("no leader of {} can be reached", database.options().name),
    )
    .hint("nothing was written; try again when `syncline status` shows one")
}
