//! Serves only the addresses that the user has set, because the application may want the default ones. A node of a
//! cluster always has a client and an admin address.

use futures_util::future::BoxFuture;
use syncline_api::{Proxy, ProxyOptions, Server, raised_limit, record_metrics};
use syncline_base::error::Result;
use syncline_engine::Database;
use tokio::net::TcpListener;
use tokio::sync::oneshot;

use super::arguments::{FOREVER, RunArgs, sources};
use crate::cli::exit::Failure;
use crate::cli::security::{ServerSecurity, scheme};
use crate::cli::serve::{bind, server};
use crate::config::{Config, ListenAddress, keys};

pub(super) struct Ports {
    clients: Option<TcpListener>,
    admin: Option<TcpListener>,
    peers: Option<TcpListener>,
    published: Vec<TcpListener>,
    /// Empty if no other node can reach this one.
    pub advertise: String,
}

impl Ports {
    pub async fn bind(config: &Config, arguments: &RunArgs) -> Result<Ports, Failure> {
        let bind_if_set = async |key: &str, address: &ListenAddress, flag: &str| {
            let is_default_open = config.cluster.is_some() && key != keys::PEER_LISTEN;
            if !config.written.is_explicit(key) && !is_default_open {
                return Ok(None);
            }
            record_metrics();
            bind(address, flag).await.map(Some)
        };
        let node = &config.node;
        let clients = bind_if_set(keys::LISTEN, &node.listen, "--listen").await?;
        let admin = bind_if_set(keys::ADMIN_LISTEN, &node.admin_listen, "--admin-listen").await?;
        let peers = bind_if_set(keys::PEER_LISTEN, &node.peer_listen, keys::PEER_LISTEN).await?;
        let advertise = match (&node.advertise, clients.as_ref().or(peers.as_ref())) {
            (Some(url), _) => url.clone(),
            (None, Some(listener)) => format!("{}://{}", scheme(config), listener.local_addr()?),
            (None, None) => String::new(),
        };
        let mut published = Vec::new();
        for port in &arguments.publish {
            let listener = bind(&port.address, "--publish").await?;
            tracing::info!(
                "the application's clients connect at http://{}",
                listener.local_addr()?
            );
            published.push(listener);
        }
        Ok(Ports { clients, admin, peers, published, advertise })
    }

    /// Starts to accept at the published ports, if there are any.
    pub fn publish(&mut self, config: &Config, arguments: &RunArgs) -> Option<Proxy> {
        arguments.publish.first()?;
        raised_limit();
        let options = ProxyOptions {
            application_ports: arguments.publish.iter().map(|it| it.application).collect(),
            proxies: arguments.trusted_proxy.clone(),
            limits: config.limits.http.clone(),
            files: sources(config).count(),
        };
        Some(Proxy::start(options, std::mem::take(&mut self.published)))
    }

    /// Starts to serve. Awaiting the result drains the server.
    pub fn serve(
        self,
        config: &Config,
        security: &ServerSecurity,
        databases: &[Database],
        complete: impl FnOnce(Server) -> Server,
    ) -> Result<BoxFuture<'static, ()>, Failure> {
        let mut has_port = false;
        for (who, port) in
            [("clients", &self.clients), ("operators", &self.admin), ("nodes", &self.peers)]
        {
            let Some(port) = port else { continue };
            tracing::info!("{who} connect at {}://{}", scheme(config), port.local_addr()?);
            has_port = true;
        }
        let mut server =
            complete(server(config, security, &self.advertise).peer_listener(self.peers));
        for (database, configured) in databases.iter().zip(&config.databases) {
            server = server.database(database.clone())?;
            if configured.default {
                let is_written =
                    config.written.is_explicit(&keys::DEFAULT.replace('*', &configured.name));
                server = server.default_database(&configured.name).default_is_implied(!is_written);
            }
        }
        let (end, ended) = oneshot::channel::<()>();
        let serving = server.serve_on(self.clients, self.admin, async { drop(ended.await) });
        let task = has_port.then(|| tokio::spawn(serving));
        Ok(Box::pin(async move {
            drop(end);
            if let Some(task) = task
                && let Ok(Err(error)) = task.await
            {
                tracing::error!("{error}");
            }
        }))
    }
}

/// Runs `waiting`. Meanwhile a standby's admin address says that it is alive, and not ready.
pub(super) async fn as_standby<T>(
    config: &Config,
    arguments: &RunArgs,
    waiting: impl Future<Output = Result<T>>,
) -> Result<T> {
    let is_wanted = arguments.wait == FOREVER && config.written.is_explicit(keys::ADMIN_LISTEN);
    // The run that it waits for may have that port.
    let admin =
        if is_wanted { bind(&config.node.admin_listen, "--admin-listen").await.ok() } else { None };
    let Some(admin) = admin else { return waiting.await };
    let security = ServerSecurity::of(config)?;
    let mut waited = None;
    let server = server(config, &security, "").opening();
    server.serve_on(None, Some(admin), async { waited = Some(waiting.await) }).await?;
    security.close().await;
    waited.expect("only that ends the server")
}
