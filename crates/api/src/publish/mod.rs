//! The published ports of `syncline run`: a reverse proxy that holds the application's answers at the [`Gate`].
//!
//! ```text
//! client ─► any node's published port ─┬─► gate ─► application
//!                                      └─► tunnel ─► the leader's proxy ─► gate ─► application
//! ```
//!
//! # Invariants
//!
//! - Every byte from the application passes the gate, after it was read.
//! - A request that may have reached the application is never sent again.
//! - A connection holds a bounded number of bytes, and a request waits for a bounded time until it is sent.
//!
//! | file | subject |
//! | --- | --- |
//! | `upstream` | one start of the command, or one leader: its connections, and its running requests |
//! | `held` | a connection whose bytes wait at the gate |
//! | `exchange` | one request with its response, or its upgrade |
//! | `request_body` | gives up on a client that has stopped sending |
//! | `headers` | what a client must not claim, and what belongs to one connection |
//!
//! Left out: TLS and HTTP/2 for clients, which a load balancer provides.

mod exchange;
mod headers;
mod held;
mod request_body;
mod upstream;

use std::convert::Infallible;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use futures_util::FutureExt;
use hyper::Request;
use hyper::body::Incoming;
use hyper::service::service_fn;
use ipnet::IpNet;
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_base::net::Peers;
use syncline_engine::{ClusterApplication, Gate, Lead};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use crate::http::connection::{ClientConnection, Connections, FULL, ServerStage};
use crate::http::limits::HttpLimits;
use crate::http::open_files::connections_that_fit;
use crate::http::routes::Listener;
use crate::http::serve::serve_http;
use exchange::{Exchange, Sender};
use upstream::{BUFFER_BYTES, Target, Upstream};

/// How often a node looks for the leader, and a stop for the end of the requests.
const POLL: Duration = Duration::from_millis(25);
/// At a stop, a connection gets this long for its next request.
const IDLE_GRACE: Duration = Duration::from_millis(500);

pub struct ProxyOptions {
    /// The application's port behind each published one.
    pub application_ports: Vec<u16>,
    /// The peers whose `X-Forwarded-*` headers count.
    pub proxies: Vec<IpNet>,
    pub limits: HttpLimits,
    /// How many files the node mirrors.
    pub files: usize,
}

/// Clones are handles to the same one.
#[derive(Clone)]
pub struct Proxy(Arc<ProxyState>);

struct ProxyState {
    options: ProxyOptions,
    /// Where new requests go. While there is none, they wait.
    upstream: watch::Sender<Option<Arc<Upstream>>>,
    connections: Connections,
    stage: watch::Sender<ServerStage>,
}

/// A command that the proxy sends requests to. Dropping it breaks all connections to that command.
pub struct Serving {
    proxy: Proxy,
    upstream: Arc<Upstream>,
}

impl Serving {
    /// Makes new requests wait, closes WebSockets and event streams, and resolves once the other requests have ended.
    pub async fn drain(&self) {
        self.proxy.withdraw(&self.upstream);
        self.upstream.drain();
        while self.upstream.is_busy() {
            sleep(POLL / 5).await;
        }
    }
}

impl Drop for Serving {
    fn drop(&mut self) {
        self.proxy.withdraw(&self.upstream);
        self.upstream.end();
    }
}

impl Proxy {
    /// Starts to accept on `listeners`, which are in the order of the application's ports.
    pub fn start(options: ProxyOptions, listeners: Vec<TcpListener>) -> Proxy {
        assert_eq!(listeners.len(), options.application_ports.len());
        // Each client may need a second socket, and the node keeps a share for its own ports.
        let connections = Connections::new(connections_that_fit(options.files) / 3);
        let stage = watch::Sender::new(ServerStage::Serving);
        let proxy = Proxy(Arc::new(ProxyState {
            options,
            upstream: watch::Sender::default(),
            connections,
            stage,
        }));
        for (port, listener) in listeners.into_iter().enumerate() {
            tokio::spawn(proxy.clone().accept(listener, port));
        }
        proxy
    }

    /// Sends requests to the command at this node, which listens by now.
    pub fn serve(&self, gate: Gate) -> Serving {
        let ports = self.0.options.application_ports.clone();
        let upstream = Upstream::start(Target::Application { gate, ports });
        self.0.upstream.send_replace(Some(upstream.clone()));
        Serving { proxy: self.clone(), upstream }
    }

    fn withdraw(&self, upstream: &Arc<Upstream>) {
        self.0
            .upstream
            .send_if_modified(|now| now.take_if(|it| Arc::ptr_eq(it, upstream)).is_some());
    }

    /// Whether a request would be passed on without waiting.
    pub(crate) fn is_ready(&self) -> bool {
        self.0.upstream.borrow().is_some() && *self.0.stage.borrow() == ServerStage::Serving
    }

    /// Sends requests to the leader whenever that is another node, until the proxy has stopped.
    pub async fn follow_leader(self, cluster: ClusterApplication, peers: Peers) {
        // A request may still be running at a former leader. A node that is frozen closes no connection.
        let mut known: Vec<Weak<Upstream>> = Vec::new();
        while *self.0.stage.borrow() != ServerStage::Ended {
            known.retain(|it| it.strong_count() > 0);
            for upstream in known.iter().filter_map(Weak::upgrade) {
                if upstream.leader().is_some_and(|it| !cluster.answers(&it.name)) {
                    self.withdraw(&upstream);
                    upstream.end();
                }
            }
            let wanted = match cluster.lead() {
                Lead::Elsewhere(leader) => Some(leader),
                Lead::Here | Lead::Unconfirmed | Lead::Nobody => None,
            };
            self.0.upstream.send_if_modified(|now| {
                let is_local = now.as_ref().is_some_and(|it| it.leader().is_none());
                if is_local || now.as_ref().and_then(|it| it.leader()) == wanted.as_ref() {
                    return false;
                }
                let tunnel =
                    |leader| Upstream::start(Target::Leader { leader, peers: peers.clone() });
                *now = wanted.map(tunnel);
                known.extend(now.as_ref().map(Arc::downgrade));
                true
            });
            sleep(2 * POLL).await;
        }
    }

    /// Closes the ports, and answers the requests that have arrived, for at most that long.
    pub async fn stop(&self, within: Duration) {
        self.0.stage.send_replace(ServerStage::Draining);
        let answered = async {
            // Each response now closes its connection. Closing an idle one at once would break a request on its way.
            let idle_at = Instant::now() + IDLE_GRACE;
            while self.0.connections.count() > 0 {
                if Instant::now() >= idle_at {
                    self.0.connections.notify_all();
                }
                self.0.upstream.borrow().iter().for_each(|it| it.close_streams());
                sleep(POLL).await;
            }
        };
        let _ = timeout(within, answered).await;
        self.0.stage.send_replace(ServerStage::Ended);
        self.0.connections.notify_all();
    }

    async fn accept(self, listener: TcpListener, port: usize) {
        let mut stage = self.0.stage.subscribe();
        loop {
            let accepted = tokio::select! {
                biased;
                accepted = listener.accept() => Some(accepted),
                _ = stage.wait_for(|stage| *stage != ServerStage::Serving) => None,
            };
            match accepted {
                None => return,
                Some(Ok((stream, from))) => {
                    let _ = stream.set_nodelay(true);
                    let Some(connection) = self.0.connections.admit(Listener::Clients, None, None)
                    else {
                        let _ = stream.try_write(FULL);
                        continue;
                    };
                    let address = from.ip().to_canonical();
                    let is_proxy = self.0.options.proxies.iter().any(|it| it.contains(&address));
                    let sender = Sender::Client { address, is_proxy };
                    tokio::spawn(self.clone().serve_connection(stream, port, sender, connection));
                }
                Some(Err(error)) => {
                    tracing::warn!(%error, "a connection could not be accepted");
                    self.0.connections.make_room();
                    sleep(2 * POLL).await;
                }
            }
        }
    }

    /// Admits another node's tunnel to the published port with this index. The result serves its stream.
    pub(crate) fn admit_tunnel(&self, port: &str) -> Result<Tunnel> {
        let port = port.parse().ok().filter(|it| *it < self.0.options.application_ports.len());
        let port = port.ok_or_else(|| {
            Error::invalid(
                codes::CONFIG_CONFLICT,
                "the leader publishes fewer ports than this node",
            )
            .hint("give all nodes the same --publish options, in the same order")
        })?;
        if *self.0.stage.borrow() != ServerStage::Serving {
            return Err(Error::unavailable(codes::CLOSING, "this node is shutting down"));
        }
        Ok(Tunnel { proxy: self.clone(), port })
    }

    async fn serve_connection<S>(
        self,
        stream: S,
        port: usize,
        sender: Sender,
        connection: Arc<ClientConnection>,
    ) where
        S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    {
        let ProxyState { options, connections, stage, upstream } = &*self.0;
        let body_timeout = options.limits.stall_timeout;
        let exchange =
            Exchange { upstream, stage, connection: &connection, port, sender, body_timeout };
        let answer = |request: Request<Incoming>| exchange.answer(request).map(Ok::<_, Infallible>);
        let limits = (&options.limits, BUFFER_BYTES);
        serve_http(
            stream,
            service_fn(answer),
            limits,
            || *stage.borrow(),
            connections,
            &connection,
        )
        .await;
        if let Some(upgraded) = connection.take_continuation() {
            upgraded.await;
        }
        connections.leave(&connection);
    }
}

/// Another node's connection to a published port of this one.
pub(crate) struct Tunnel {
    proxy: Proxy,
    port: usize,
}

impl Tunnel {
    pub async fn serve(self, stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static) {
        let Some(connection) = self.proxy.0.connections.admit(Listener::Peers, None, None) else {
            return;
        };
        self.proxy.serve_connection(stream, self.port, Sender::Node, connection).await;
    }
}
