//! A client of a running node. Start with [`Client`].

use std::time::Duration;

pub use syncline_api::client::{Endpoint, Failure, Refusal, Rows, SqlError};

use crate::change::Value;
use crate::engine::Fence;

/// `Result` with a [`Failure`].
pub type Result<T> = std::result::Result<T, Failure>;

/// A client of one node. Clones share their connections.
///
/// It does not retry a failed request, because whether that is safe depends on the request. It follows redirects, but
/// sends its token to no other origin. Over https it trusts the system's certificates, or those in `SSL_CERT_FILE`.
#[derive(Clone)]
pub struct Client(syncline_api::client::Client);

impl Client {
    /// A client of `endpoint` that waits at most `timeout` for a response.
    pub fn new(endpoint: Endpoint, timeout: Duration) -> Result<Client> {
        syncline_api::client::Client::new(endpoint, timeout).map(Client)
    }

    /// Sends `token` with each request. To another machine that takes `https://`, or `SYNCLINE__TLS__MODE=external` in
    /// the environment.
    pub fn with_token(self, token: Option<String>) -> Client {
        Client(self.0.with_token(token))
    }

    /// The node's address.
    pub fn endpoint(&self) -> &Endpoint {
        self.0.endpoint()
    }

    /// Starts a session in the endpoint's database.
    pub fn stream(&self) -> Stream {
        Stream(self.0.stream())
    }

    /// Checks that the node is alive.
    pub async fn health(&self) -> Result<()> {
        self.0.health().await
    }

    /// The node's status, as the manual's HTTP reference describes it.
    pub async fn status_json(&self) -> Result<serde_json::Value> {
        self.0.status_json().await
    }

    /// Acquires a lock in the endpoint's database for `ttl`, or renews it if `owner` has it. Fails with `LOCK_HELD` if
    /// another owner still has it after `wait`.
    pub async fn acquire_lock(
        &self,
        name: &str,
        owner: &str,
        ttl: Duration,
        wait: Duration,
    ) -> Result<Fence> {
        self.0.acquire_lock(name, owner, ttl, wait).await
    }

    /// Releases a lock. Fails with `LOCK_LOST` if the fence's token does not hold it.
    pub async fn release_lock(&self, fence: &Fence) -> Result<()> {
        self.0.release_lock(fence).await
    }
}

/// A session on a node, which runs statements and holds your open transaction. Get one from [`Client::stream`].
pub struct Stream(syncline_api::client::Stream);

impl Stream {
    /// Runs one statement. The outer error is the node's, and the inner one the statement's.
    pub async fn execute(
        &mut self,
        sql: &str,
        args: &[Value],
    ) -> Result<std::result::Result<Rows, SqlError>> {
        self.0.execute(sql, args).await
    }

    /// Whether a transaction is open.
    pub fn in_transaction(&self) -> bool {
        self.0.in_transaction()
    }
}
