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

use super::finder::{Location, PlacedFinder, RemoteCopy};
use super::message::{Phase, PhaseReply, PhaseRequest};
use super::participant;
use crate::codes;
use crate::endpoint::wire::{Fault, known_code};
use crate::engine::database::Database;
use crate::engine::database::session::Session;
use crate::engine::options::DatabaseOptions;
use crate::error::{Error, Kind, Result};
use crate::net::Peers;
use crate::net::http_client::{HttpClient, Lost};
use crate::protocol::order::placement::name_in;

const RETRY_INTERVAL: Duration = Duration::from_millis(20);

/// On whose behalf a phase runs.
pub(crate) trait Requester: Send + Sync {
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
    databases: BTreeMap<String, Database>,
    placed: Option<Box<dyn PlacedFinder>>,
    client: HttpClient,
}

impl Router {
    pub fn new(
        databases: impl Iterator<Item = Database>,
        placed: Option<Box<dyn PlacedFinder>>,
    ) -> Router {
        let mut by_name = BTreeMap::new();
        for database in databases {
            by_name.insert(database.options().name.clone(), database);
        }
        let first = by_name.values().next().map(Database::options);
        let options = first.or_else(|| placed.as_ref()?.template());
        let client = HttpClient::new(options.map(|it| it.peers.clone()).unwrap_or_default());
        Router { databases: by_name, placed, client }
    }

    /// A database of the configuration.
    pub fn database(&self, name: &str) -> Result<&Database> {
        self.databases.get(name).ok_or_else(|| unknown_database(name))
    }

    /// Those of the configuration, and the placed ones that are open.
    pub fn open_databases(&self) -> Vec<Database> {
        let mut all =
            self.placed.as_ref().map(|placed| placed.open_databases()).unwrap_or_default();
        all.extend(self.databases.values().cloned());
        all
    }

    /// What a prepared part calls its decider, and the options that hold for that database.
    pub async fn resolve(&self, name: &str) -> Result<(String, &DatabaseOptions)> {
        if let Some(database) = self.databases.get(name) {
            return Ok((name.into(), database.options()));
        }
        let placed = self.placed.as_ref().ok_or_else(|| unknown_database(name))?;
        placed.key_of(name).await?.zip(placed.template()).ok_or_else(|| unknown_database(name))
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
        let database = match (self.databases.get(name), &self.placed) {
            (Some(database), _) => database.clone(),
            (None, None) => return Err(unknown_database(name)),
            (None, Some(placed)) => match placed.locate(name, request.timeout).await? {
                None => return Err(unknown_database(name)),
                Some(Location::Here(database)) => database,
                Some(Location::Elsewhere(copies)) => {
                    let options = placed.template().expect("it has such a database");
                    let RemoteCopy { node, url } = &copies[0];
                    let leader = Leader { url, database: name, options };
                    return self
                        .forward(leader, requester, request, placed.fell_silent(node))
                        .await;
                }
            },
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
        let token = requester.bearer(&options.peers);
        let url = format!("{}/v1/databases/{database}/transaction", leader.trim_end_matches('/'));
        let unanswered = || {
            Error::new(
                Kind::Unknown,
                codes::OUTCOME_UNKNOWN,
                format!("the leader of {} at {leader} did not answer", name_in(database)),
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
            _ = tokio::time::timeout(reply_timeout, lost) => {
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
