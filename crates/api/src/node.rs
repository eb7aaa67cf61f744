//! The state that all handlers share.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use hyper::header::{HeaderMap, HeaderValue};
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_base::net::Peers;
use syncline_engine::{
    Cluster, Coordinator, Database, Databases, Location, PlacedFinder, PlacedHandle, WantedCopy,
};
use syncline_protocol::order::placement::{is_key, name_in};
use tokio::sync::{Semaphore, watch};

use super::admin::history::{self, Histories};
use super::auth::audit::Audit;
use super::auth::grants::Scopes;
use super::auth::guard::RequestGuard;
use super::auth::principal::Principal;
use super::budget::Budget;
use super::feed::FeedPermits;
use super::forward::Forwarder;
use super::gateway::Gateway;
use super::hrana::Streams;
use super::http::connection::{Connections, ServerStage};
use super::http::headers::{FORWARDED, RELAYED, is_own_client};
use super::http::limits::HttpLimits;
use super::http::routes::{Listener, Route, ServedBy};
use super::http::tls::Tls;
use super::publish::Proxy;
use super::topics::QueueDatabase;
use super::uploads::{Pauses, Uploads};

pub(super) struct Node {
    pub name: HeaderValue,
    /// Where others reach it.
    pub advertise: String,
    /// The addresses that it listens on.
    pub addresses: Vec<(Listener, SocketAddr)>,
    pub started: Instant,
    /// None if it has no database, and was told none.
    pub data_dir: Option<PathBuf>,
    /// A client that uses another name than the advertised one may have come through a proxy that terminates TLS.
    pub behind_proxy: bool,
    pub databases: Arc<Databases>,
    /// Creates, lists, moves and drops placed databases.
    pub placed: PlacedHandle,
    /// The database that is served at the root path.
    pub default: Option<Database>,
    /// Nobody has chosen `default`: it is the configuration's only database.
    pub is_default_implied: bool,
    /// Its databases are being opened: there are none yet.
    pub opening: bool,
    pub limits: HttpLimits,
    pub guard: Arc<RequestGuard>,
    pub connections: Connections,
    pub budget: Budget,
    /// Streams that outlive their request.
    pub streams: Arc<Streams>,
    pub forwarder: Forwarder,
    pub coordinator: Coordinator,
    /// Limits concurrent snapshots.
    pub snapshots: Arc<Semaphore>,
    pub uploads: Uploads,
    pub pauses: Pauses,
    /// Limits concurrent reads for change feeds.
    pub feeds: FeedPermits,
    /// How the databases did lately.
    pub histories: Histories,
    /// The endpoint that is served, if there is one.
    pub gateway: Option<Arc<Gateway>>,
    /// The databases as endpoints, by name.
    pub endpoints: HashMap<String, Arc<Gateway>>,
    /// The same for placed databases, by key, while they have sessions.
    pub placed_endpoints: Mutex<HashMap<String, Arc<Gateway>>>,
    pub cluster: Option<Cluster>,
    /// The published ports of `run`.
    pub proxy: Option<Proxy>,
    pub queues: QueueDatabase,
    pub hosts_queues: bool,
    pub audit: Audit,
    /// Set if this process terminates TLS.
    pub tls: Option<Tls>,
    pub peers: Peers,
    pub stage: watch::Receiver<ServerStage>,
}

impl Node {
    pub fn name(&self) -> &str {
        self.name.to_str().unwrap_or_default()
    }

    /// Whether a client can use this name here.
    pub async fn serves(&self, name: &str) -> Result<bool> {
        Ok(!is_key(name) && self.databases.identify(name).await?.is_some())
    }

    /// Where the database called `name`, or the default one, serves this request. None if there is no such database.
    pub async fn locate(
        &self,
        name: Option<&str>,
        route: Route,
        headers: &HeaderMap,
    ) -> Result<Option<Location>> {
        let Some(name) = name else {
            if route.runs_sql() {
                self.learn_of_tenants(headers).await?;
                self.ensure_default_is_meant(headers)?;
            }
            return Ok(self.default.clone().map(Location::Here));
        };
        let wanted = match route {
            // Only nodes name a database by its key, and only on these two routes.
            Route::Replicate if is_key(name) => WantedCopy::ForPeer,
            Route::TransactionPhase => WantedCopy::Serving(self.limits.forward_wait),
            _ if is_key(name) => return Ok(None),
            _ if route.served_by() == ServedBy::OwnCopy => WantedCopy::Own,
            _ => WantedCopy::Serving(self.limits.forward_wait),
        };
        match self.databases.locate(name, wanted).await? {
            // The sender looks again, so that a request cannot travel in a circle.
            Some(Location::Elsewhere(_)) if is_from_node(route, headers) => {
                let message = format!(
                    "the node that the request was passed to has no usable copy of {}",
                    name_in(name)
                );
                Err(Error::unavailable(codes::NOT_READY, message)
                    .hint("nothing was done; try again"))
            }
            location => Ok(location),
        }
    }

    fn has_placed_databases(&self) -> bool {
        self.placed.get().is_some_and(|placed| placed.has_databases())
    }

    /// Whether SQL that names no database is served now, but will be refused once a placed database exists.
    pub fn is_default_provisional(&self) -> bool {
        self.is_default_implied && !self.has_placed_databases()
    }

    /// Call it before SQL that names no database is checked. A member that starts does not know yet whether tenants exist.
    pub async fn learn_of_tenants(&self, headers: &HeaderMap) -> Result<()> {
        let (Some(default), Some(placed)) = (&self.default, self.placed.get()) else {
            return Ok(());
        };
        if !self.is_default_implied || is_own_client(headers) {
            return Ok(());
        }
        Box::pin(placed.learn_databases(default, self.limits.forward_wait)).await.map_err(|why| {
            let message = format!("the request names no database, and there may be several: {why}");
            Error::unavailable(codes::NOT_READY, message).hint(format!(
                "nothing was done; try again, or end the URL with /{}/; `syncline cluster status` says what this node \
                 waits for",
                default.options().name
            ))
        })
    }

    /// Checks SQL that names no database. Stock clients resolve `v2/pipeline` against `http://host/acme` as a relative
    /// link, which drops the name, so all tenants would share the default database.
    fn ensure_default_is_meant(&self, headers: &HeaderMap) -> Result<()> {
        let Some(default) = &self.default else { return Ok(()) };
        if !self.is_default_implied || is_own_client(headers) || !self.has_placed_databases() {
            return Ok(());
        }
        let name = &default.options().name;
        let message = "the request names no database, and this node has several";
        Err(Error::invalid(codes::DATABASE_MISSING, message).hint(format!(
            "end the URL with the database's name and a slash, as in /{name}/, because many clients drop a name \
             that has no slash; to send all such requests to {name}, configure default = true for it"
        )))
    }

    /// The error for a look-up that found nothing. It lists only databases that the caller may use.
    pub fn not_found(&self, name: Option<&str>, principal: &Principal) -> Error {
        if let Some(name) = name {
            return self.unknown(name, principal);
        }
        let hint = match self.names(principal) {
            names if names.is_empty() => "name one in the path: /NAME".to_owned(),
            names => format!("name one in the path: {names}"),
        };
        Error::invalid(codes::DATABASE_UNKNOWN, "no database of this node is the default one")
            .hint(hint)
    }

    /// The configured database called `name`, or the default one, for callers that need it to stay open.
    pub fn configured_database(
        &self,
        name: Option<&str>,
        principal: &Principal,
    ) -> Result<&Database> {
        let found = match name {
            Some(name) => self.databases.configured().get(name),
            None => self.default.as_ref(),
        };
        found.ok_or_else(|| self.not_found(name, principal))
    }

    /// Like [`configured_database`](Self::configured_database), but checks the scope first, so that the caller cannot
    /// learn which other databases exist.
    pub fn database_for_sql(
        &self,
        name: Option<&str>,
        principal: &Principal,
        headers: &HeaderMap,
    ) -> Result<&Database> {
        let default = self.default.as_ref().map(|database| database.options().name.as_str());
        name.or(default).map(|name| principal.rights(name)).transpose()?;
        if name.is_none() {
            self.ensure_default_is_meant(headers)?;
        }
        self.configured_database(name, principal)
    }

    /// The endpoint for `diff` and `sync`: the gateway's, or else that of the `database` that was found for `name`.
    pub fn endpoint(
        &self,
        name: Option<&str>,
        database: Result<&Database>,
    ) -> Result<Arc<Gateway>> {
        let database = match (&self.gateway, name) {
            (Some(gateway), None) => return Ok(gateway.clone()),
            (Some(_), Some(name)) => return Err(gateway_has_no_names(name)),
            (None, _) => database?,
        };
        let key = database.options().key();
        if let Some(endpoint) = self.endpoints.get(&key) {
            return Ok(endpoint.clone());
        }
        let mut placed = self.placed_endpoints();
        let gateway = placed.entry(key).or_insert_with(|| Arc::new(Gateway::of(database)));
        // The database may have moved away and back. A session on the old copy would never see another commit.
        if !gateway.serves(database) {
            std::mem::replace(gateway, Arc::new(Gateway::of(database))).clear();
        }
        Ok(gateway.clone())
    }

    fn placed_endpoints(&self) -> MutexGuard<'_, HashMap<String, Arc<Gateway>>> {
        self.placed_endpoints.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn unknown(&self, name: &str, principal: &Principal) -> Error {
        let hint = match self.names(principal) {
            names if names.is_empty() => {
                "`syncline database list` shows those that exist".to_owned()
            }
            names if self.placed.get().is_some() => {
                format!("it has {names}, and those that `syncline database list` shows")
            }
            names => format!("it has {names}"),
        };
        Error::invalid(codes::DATABASE_UNKNOWN, format!("this node has no database {name:?}"))
            .hint(hint)
    }

    /// The databases on which the caller has any scope.
    fn names(&self, principal: &Principal) -> String {
        let names =
            self.databases.configured().keys().filter(|name| principal.on(name).has(Scopes::ALL));
        let mut names: Vec<_> = names.map(|name| format!("/{name}")).collect();
        names.sort();
        names.join(", ")
    }

    /// A snapshot or an export holds a read transaction open, so only a few run at a time.
    pub fn snapshot_permit(&self) -> Result<tokio::sync::OwnedSemaphorePermit> {
        self.snapshots.clone().try_acquire_owned().map_err(|_| {
            Error::retry(codes::SNAPSHOTS_FULL, "this node sends several snapshots already")
                .hint("try again when one of them is done")
        })
    }

    /// Everything that `diff` and `sync` reach here.
    pub fn gateways(&self) -> Vec<Arc<Gateway>> {
        let placed = self.placed_endpoints();
        self.gateway.iter().chain(self.endpoints.values()).chain(placed.values()).cloned().collect()
    }

    /// Expires idle streams and sessions and samples the history, until the server drains.
    pub async fn run_maintenance(self: Arc<Self>) {
        let mut stage = self.stage.clone();
        let mut tick = tokio::time::interval(Duration::from_millis(500));
        tick.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        let mut second = tokio::time::interval(history::EVERY);
        second.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Skip);
        // The first request without a name may come when this node can no longer ask.
        let mut learning = pin!(async {
            while self.learn_of_tenants(&HeaderMap::new()).await.is_err() {
                tokio::time::sleep(Duration::from_millis(500)).await;
            }
            std::future::pending::<()>().await
        });
        loop {
            tokio::select! {
                () = &mut learning => {}
                now = tick.tick() => {
                    self.streams.expire(now.into_std());
                    self.uploads.expire();
                    self.adjust_connection_limit();
                    self.gateways().iter().for_each(|gateway| gateway.expire(now.into_std()));
                    // An endpoint would keep its copy open.
                    self.placed_endpoints().retain(|_, it| Arc::strong_count(it) > 1 || it.has_sessions());
                }
                _ = second.tick() => self.histories.sample(self.databases.configured(), || self.placed.open_databases()),
                _ = stage.wait_for(|stage| *stage != ServerStage::Serving) => return,
            }
        }
    }
}

fn is_from_node(route: Route, headers: &HeaderMap) -> bool {
    route == Route::TransactionPhase
        || headers.contains_key(RELAYED)
        || headers.contains_key(FORWARDED)
}

fn gateway_has_no_names(name: &str) -> Error {
    let what =
        format!("this is a gateway for a single database, not a node with a database {name:?}");
    Error::invalid(codes::DATABASE_UNKNOWN, what).hint("leave the name out: http(s)://HOST:PORT")
}
