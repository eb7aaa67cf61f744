//! Serves only the addresses that the user has set, because the application may want the default ones.

use syncline_api::record_metrics;
use syncline_base::error::Result;
use syncline_engine::Database;
use tokio::net::TcpListener;
use tokio::sync::oneshot;

use crate::cli::exit::Failure;
use crate::cli::security::{ServerSecurity, scheme};
use crate::cli::serve::{bind, server};
use crate::config::{Config, ListenAddress, keys};

pub(super) struct Ports {
    clients: Option<TcpListener>,
    admin: Option<TcpListener>,
    peers: Option<TcpListener>,
    /// Empty if no other node can reach this one.
    pub advertise: String,
}

impl Ports {
    pub async fn bind(config: &Config) -> Result<Ports, Failure> {
        let bind_if_set = async |key: &str, address: &ListenAddress, flag: &str| {
            if !config.written.is_explicit(key) {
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
        Ok(Ports { clients, admin, peers, advertise })
    }

    /// Starts to serve. Awaiting the result drains the server.
    pub fn serve(
        self,
        config: &Config,
        security: &ServerSecurity,
        databases: &[Database],
    ) -> Result<impl Future<Output = ()> + use<>, Failure> {
        let mut has_port = false;
        for (who, port) in
            [("clients", &self.clients), ("operators", &self.admin), ("nodes", &self.peers)]
        {
            let Some(port) = port else { continue };
            tracing::info!("{who} connect at {}://{}", scheme(config), port.local_addr()?);
            has_port = true;
        }
        let mut server = server(config, security, &self.advertise).peer_listener(self.peers);
        for (database, configured) in databases.iter().zip(&config.databases) {
            server = server.database(database.clone())?;
            if configured.default {
                server = server.default_database(&configured.name);
            }
        }
        let (end, ended) = oneshot::channel::<()>();
        let serving = server.serve_on(self.clients, self.admin, async { drop(ended.await) });
        let task = has_port.then(|| tokio::spawn(serving));
        Ok(async move {
            drop(end);
            if let Some(task) = task
                && let Ok(Err(error)) = task.await
            {
                tracing::error!("{error}");
            }
        })
    }
}
