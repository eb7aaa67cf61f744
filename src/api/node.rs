//! What every request can see of the node.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use hyper::header::HeaderValue;
use tokio::sync::{Semaphore, watch};

use super::admin::history::{self, Histories};
use super::auth::audit::Audit;
use super::auth::grants::Scopes;
use super::auth::guard::Guard;
use super::auth::principal::Principal;
use super::feed::Turns;
use super::forward::Forwarder;
use super::gateway::Gateway;
use super::hrana::Streams;
use super::http::connection::{Connections, Stage};
use super::http::limits::HttpLimits;
use super::http::tls::Tls;
use crate::engine::Database;
use crate::error::{Error, Result};

/// A node as its handlers see it.
pub(super) struct Node {
    /// Its name, ready to be sent.
    pub name: HeaderValue,
    /// Where others reach it.
    pub advertise: String,
    /// Its databases by name.
    pub databases: HashMap<String, Database>,
    /// The one at the root.
    pub default: Option<Database>,
    /// Its databases are being opened: there are none yet.
    pub opening: bool,
    /// Limits on HTTP.
    pub limits: HttpLimits,
    /// Who is let in.
    pub guard: Arc<Guard>,
    /// Open connections.
    pub connections: Connections,
    /// Streams that outlive their request.
    pub streams: Arc<Streams>,
    /// The way to writers.
    pub forwarder: Forwarder,
    /// Turns at sending a snapshot.
    pub snapshots: Arc<Semaphore>,
    /// Turns at reading for a change feed.
    pub feeds: Turns,
    /// How the databases did lately.
    pub histories: Histories,
    /// The endpoint that is served, if there is one.
    pub gateway: Option<Gateway>,
    /// The databases as endpoints, by name.
    pub endpoints: HashMap<String, Gateway>,
    /// Where it writes down who did what that matters.
    pub audit: Audit,
    /// Ends TLS, if it is this process that does.
    pub tls: Option<Tls>,
    /// How far the server's life has got.
    pub stage: watch::Receiver<Stage>,
}

impl Node {
    /// The database called `name`, or the one at the root. Nobody is told of more databases than they may use.
    pub fn named(&self, name: Option<&str>, asks: &Principal) -> Result<&Database> {
        match name {
            Some(name) => self.databases.get(name).ok_or_else(|| self.unknown(name, asks)),
            None => self.default.as_ref().ok_or_else(|| {
                Error::invalid("DATABASE_UNKNOWN", "no database of this node is the default one")
                    .hint(format!("name one in the path: {}", self.names(asks)))
            }),
        }
    }

    /// The same for who wants to ask SQL of it. Whether it may is found out first: it learns of no other database,
    /// not even whether there is one.
    pub fn named_for_sql(&self, name: Option<&str>, asks: &Principal) -> Result<&Database> {
        let default = self.default.as_ref().map(|database| database.options().name.as_str());
        name.or(default).map(|name| asks.rights(name)).transpose()?;
        self.named(name, asks)
    }

    /// The database called `name`, or what is reached without naming one, for `diff` and `sync`.
    pub fn endpoint(&self, name: Option<&str>, asks: &Principal) -> Result<&Gateway> {
        match (&self.gateway, name) {
            (Some(gateway), None) => return Ok(gateway),
            (Some(_), Some(name)) => return Err(of_a_gateway(name)),
            (None, _) => {}
        }
        let name = &self.named(name, asks)?.options().name;
        self.endpoints.get(name).ok_or_else(|| self.unknown(name, asks))
    }

    fn unknown(&self, name: &str, asks: &Principal) -> Error {
        Error::invalid("DATABASE_UNKNOWN", format!("this node has no database {name:?}"))
            .hint(format!("it has {}", self.names(asks)))
    }

    /// The databases on which `asks` has any scope.
    fn names(&self, asks: &Principal) -> String {
        let names = self.databases.keys().filter(|name| asks.on(name).has(Scopes::ALL));
        let mut names: Vec<_> = names.map(|name| format!("/{name}")).collect();
        names.sort();
        names.join(", ")
    }

    /// Everything that `diff` and `sync` reach here.
    pub fn gateways(&self) -> impl Iterator<Item = &Gateway> {
        self.gateway.iter().chain(self.endpoints.values())
    }

    /// Reads files again that are others now, until the server drains. A file system that hangs keeps nobody else
    /// waiting.
    pub async fn keep_files(self: Arc<Self>) {
        let mut stage = self.stage.clone();
        let mut tick = tokio::time::interval(Duration::from_millis(500));
        tick.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        let looks = async {
            loop {
                tick.tick().await;
                let node = self.clone();
                let look = move || {
                    node.guard.refresh();
                    node.tls.iter().for_each(Tls::refresh);
                };
                let _ = tokio::task::spawn_blocking(look).await;
            }
        };
        tokio::select! {
            () = looks => {}
            _ = stage.wait_for(|stage| *stage != Stage::Serving) => {}
        }
    }

    /// Expires what idles, until the server drains.
    pub async fn keep_house(self: Arc<Self>) {
        let mut stage = self.stage.clone();
        let mut tick = tokio::time::interval(Duration::from_millis(500));
        tick.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        let mut second = tokio::time::interval(history::EVERY);
        second.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Skip);
        loop {
            tokio::select! {
                now = tick.tick() => {
                    self.streams.expire(now.into_std());
                    self.gateways().for_each(|gateway| gateway.expire(now.into_std()));
                }
                _ = second.tick() => self.histories.sample(&self.databases),
                _ = stage.wait_for(|stage| *stage != Stage::Serving) => return,
            }
        }
    }
}

fn of_a_gateway(name: &str) -> Error {
    let what = format!("this is a gateway of one database, and no node with one called {name:?}");
    Error::invalid("DATABASE_UNKNOWN", what).hint("leave the name out: http(s)://HOST:PORT")
}
