//! Serving databases over HTTP, to clients, followers and operators. Start with [`Server`].

pub use syncline_api::{HttpLimits, Jwt, Logins, Tls, Tokens, record_metrics};
use tokio::net::TcpListener;

use crate::dial::Peers;
use crate::engine::Database;
use crate::error::Result;

/// The HTTP server of a node. Add its databases, and then call [`serve`](Self::serve).
pub struct Server(syncline_api::Server);

impl Server {
    /// A server of the node `node`, which others reach at `advertise` (`http(s)://host:port`).
    pub fn new(node: impl Into<String>, advertise: impl Into<String>) -> Self {
        Server(syncline_api::Server::new(node, advertise))
    }

    /// Serves `database` under its name.
    pub fn database(self, database: Database) -> Result<Self> {
        self.0.database(database.0).map(Server)
    }

    /// Serves the database `name` at the root too.
    pub fn default_database(self, name: impl Into<String>) -> Self {
        Server(self.0.default_database(name))
    }

    /// Replaces the default limits.
    pub fn limits(self, limits: HttpLimits) -> Self {
        Server(self.0.limits(limits))
    }

    /// Terminates TLS on both listeners.
    pub fn tls(self, tls: Option<Tls>) -> Self {
        Server(self.0.tls(tls))
    }

    /// Sets how callers authenticate. By default, everybody who reaches a listener may use it.
    pub fn logins(self, logins: Logins) -> Self {
        Server(self.0.logins(logins))
    }

    /// Sets the token and the trusted certificates for connections to other nodes.
    pub fn peers(self, peers: Peers) -> Self {
        Server(self.0.peers(peers))
    }

    /// Also accepts these names in the header `Host`.
    pub fn hosts(self, hosts: Vec<String>) -> Self {
        Server(self.0.hosts(hosts))
    }

    /// Accepts requests from web pages of these origins.
    pub fn origins(self, origins: Vec<String>) -> Self {
        Server(self.0.origins(origins))
    }

    /// Serves clients and other nodes on `listen`, and operators on `admin`.
    ///
    /// Returns after `shutdown` has resolved and the accepted requests are answered. The databases stay open, so close
    /// them yourself.
    pub async fn serve(
        self,
        listen: TcpListener,
        admin: Option<TcpListener>,
        shutdown: impl Future<Output = ()>,
    ) -> Result<()> {
        self.0.serve(listen, admin, shutdown).await
    }
}
