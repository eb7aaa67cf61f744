//! Which requests count against a database's [share](super::http::shares) of the connections and streams.
//!
//! A request counts at every node that it passes, from its authorization to the end of its response. A lone database has
//! no share, and may use everything.
//!
//! Left out: processor time, disk bandwidth and `limits.buffers`.

use syncline_base::codes;
use syncline_base::error::{Error, Result};

use super::auth::grants::Scopes;
use super::auth::principal::Principal;
use super::http::connection::ClientConnection;
use super::http::limits::HttpLimits;
use super::http::open_files::{connections_that_fit, file_limit};
use super::http::routes::{Listener, MatchedRoute, Route};
use super::http::shares::{Account, Claim, Priority, Shares};
use super::node::Node;

/// For so many connections that clients can keep busy, their listener has one more for other nodes and health checks.
const CONNECTIONS_PER_SPARE: usize = 32;

pub(super) struct Budget {
    busy: Shares,
    /// The connections that clients can keep busy.
    connections: usize,
    files: usize,
}

impl Budget {
    pub fn new(limits: &HttpLimits, configured: usize) -> Budget {
        let fit = connections_that_fit(configured);
        let connections = limits.connections.min(fit - fit / CONNECTIONS_PER_SPARE).max(1);
        Budget { busy: Shares::default(), connections, files: file_limit() }
    }

    /// The connections that may be open at the clients' listener, until there are placed databases.
    pub fn sockets(&self) -> usize {
        with_spares(self.connections)
    }
}

fn with_spares(connections: usize) -> usize {
    connections + connections / CONNECTIONS_PER_SPARE
}

impl Node {
    fn placed_databases(&self) -> usize {
        self.placed.get().map_or(0, |placed| placed.database_count())
    }

    /// None for a lone database.
    fn shared_connections(&self) -> Option<usize> {
        let Budget { connections, files, .. } = self.budget;
        match (self.databases.configured().len(), self.placed_databases()) {
            (0 | 1, 0) | (0, 1) => None,
            (_, 0) => Some(connections),
            _ => Some(connections.min(files / 4)),
        }
    }

    /// None for a lone database.
    pub fn shared_streams(&self) -> Option<usize> {
        // A stream in a read transaction has two files open.
        self.shared_connections().map(|_| self.limits.streams.min(self.budget.files / 4))
    }

    /// Leaves files for the copies of placed databases, once there are some.
    pub fn adjust_connection_limit(&self) {
        let connections = self.shared_connections().unwrap_or(self.budget.connections);
        self.connections.set_client_limit(with_spares(connections));
    }

    /// Counts an authorized request.
    pub fn admit_request(
        &self,
        matched: &MatchedRoute<'_>,
        principal: &Principal,
        connection: &ClientConnection,
    ) -> Result<()> {
        use Route::*;
        if connection.listener != Listener::Clients {
            return Ok(());
        }
        let default = || self.default.as_ref().map(|database| database.options().name.as_str());
        let Some(name) = matched.database.or_else(default) else { return Ok(()) };
        let is_node = || principal.everywhere().has(Scopes::REPLICATE);
        let priority = match matched.route {
            Health | Ready | Version | Metrics | Channel => return Ok(()),
            // These are counted once their body or their `hello` has shown whose they are.
            Transaction => return Ok(()),
            Socket if !principal.on(name).has(Scopes::READ) => return Ok(()),
            Replicate | Queue | Wake | Readers | Backup if is_node() => return Ok(()),
            Replicate | Queue | Wake | Readers | Backup | TransactionPhase | LockRelease => {
                Priority::Unblocking
            }
            // The handler lowers this, unless the body continues a transaction.
            Pipeline | Cursor => Priority::Unblocking,
            Changes => Priority::Waiting,
            _ => Priority::Normal,
        };
        self.claim_connection(name, priority, connection)
    }

    /// Counts a busy connection against the share of `database` until it is idle again. If the connection is counted
    /// already, this only checks whether `priority` would have been admitted.
    pub fn claim_connection(
        &self,
        database: &str,
        priority: Priority,
        connection: &ClientConnection,
    ) -> Result<()> {
        let account = Account::of(database);
        self.connections.assign(connection, account);
        let claim =
            connection.take_claim(account).unwrap_or_else(|| self.budget.busy.claim(account));
        if !self.allows(&claim, priority) {
            let message = format!("{database} uses all connections that it may have at this node");
            return Err(Error::retry(codes::CONNECTIONS_FULL, message)
                .hint("nothing was done; try again, with fewer requests, lock waits and change feeds at a time"));
        }
        connection.hold(claim);
        Ok(())
    }

    fn allows(&self, claim: &Claim, priority: Priority) -> bool {
        let Budget { connections, files, .. } = self.budget;
        // Most requests fit the smallest possible share, and need no look at the list of databases.
        if claim.is_within_share(connections.min(files / 4), priority) {
            return true;
        }
        match self.shared_connections() {
            Some(shared) => claim.is_within_share(shared, priority),
            None => claim.total < connections || priority == Priority::Unblocking,
        }
    }
}
