//! One request at a published port, from its head to the end of its response.

use std::net::IpAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt;
use http_body_util::Either;
use hyper::body::{Body, Frame, Incoming, SizeHint};
use hyper::header::{CONNECTION, CONTENT_TYPE, EXPECT, HeaderValue};
use hyper::upgrade::OnUpgrade;
use hyper::{Method, Request, Response, StatusCode, Version};
use hyper_util::rt::TokioIo;
use syncline_base::codes;
use syncline_base::error::{Error, Kind, Result};
use tokio::io::{AsyncWriteExt, copy, split};
use tokio::sync::watch;
use tokio::time::{Instant, timeout};

use super::headers::{asks_for_upgrade, name_client, remove_hop_by_hop};
use super::request_body::RequestBody;
use super::upstream::{Lent, Upstream};
use crate::http::connection::{Busy, ClientConnection, ServerStage};
use crate::http::reply;

/// How long a request waits for an application that listens, as during a failover.
const WAIT_FOR_APPLICATION: Duration = Duration::from_secs(60);
/// A connection that was refused is tried again after this long.
const RETRY: Duration = Duration::from_millis(50);

/// Who sends the requests of a connection.
#[derive(Clone, Copy)]
pub(super) enum Sender {
    Client {
        address: IpAddr,
        is_proxy: bool,
    },
    /// Another node, which has named the client already.
    Node,
}

/// What the requests of one connection share.
#[derive(Clone, Copy)]
pub(super) struct Exchange<'a> {
    pub upstream: &'a watch::Sender<Option<Arc<Upstream>>>,
    pub stage: &'a watch::Sender<ServerStage>,
    pub connection: &'a Arc<ClientConnection>,
    /// The index of the published port.
    pub port: usize,
    pub sender: Sender,
    pub body_timeout: Duration,
}

impl Exchange<'_> {
    pub async fn answer(
        self,
        request: Request<Incoming>,
    ) -> Response<Either<Relayed, reply::Body>> {
        let mut response = match self.relay(request).await {
            Ok(response) => response,
            Err(error) => reply::error(&error).map(Either::Right),
        };
        let is_upgrade = response.status() == StatusCode::SWITCHING_PROTOCOLS;
        if *self.stage.borrow() != ServerStage::Serving && !is_upgrade {
            response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
        }
        response
    }

    async fn relay(
        self,
        mut request: Request<Incoming>,
    ) -> Result<Response<Either<Relayed, reply::Body>>> {
        let busy = self.connection.busy();
        if request.method() == Method::CONNECT {
            return Err(Error::invalid(
                codes::METHOD_NOT_ALLOWED,
                "a published port does not take CONNECT",
            ));
        }
        let upgrade = asks_for_upgrade(request.headers()).then(|| hyper::upgrade::on(&mut request));
        let headers = request.headers_mut();
        remove_hop_by_hop(headers, upgrade.is_some());
        // hyper answers that itself, as soon as the body is wanted.
        headers.remove(EXPECT);
        if let Sender::Client { address, is_proxy } = self.sender {
            name_client(headers, address, is_proxy);
        }

        let (lent, mut response) =
            self.send(request.map(|it| RequestBody::new(it, self.body_timeout))).await?;
        *response.version_mut() = Version::HTTP_11;
        let upgrade = upgrade.filter(|_| response.status() == StatusCode::SWITCHING_PROTOCOLS);
        remove_hop_by_hop(response.headers_mut(), upgrade.is_some());
        if let Some(client) = upgrade {
            lent.mark_as_stream();
            let application = hyper::upgrade::on(&mut response);
            self.connection.continue_as(join(client, application, lent, busy).boxed());
            return Ok(response.map(|_| Either::Right(reply::Body::Full(None))));
        }
        let kind = response.headers().get(CONTENT_TYPE);
        if kind.is_some_and(|kind| kind.as_bytes().starts_with(b"text/event-stream")) {
            lent.mark_as_stream();
        }
        Ok(response.map(|body| Either::Left(Relayed { body, lent, _busy: busy })))
    }

    /// Waits for an application, and sends the request once.
    async fn send(self, mut request: Request<RequestBody>) -> Result<(Lent, Response<Incoming>)> {
        let began = Instant::now();
        while began.elapsed() < WAIT_FOR_APPLICATION {
            let upstream = self.upstream.borrow().clone();
            let lent = match upstream {
                Some(upstream) => upstream.lend(self.port).await,
                None => Err("the application is not running".into()),
            };
            let mut lent = match lent {
                Ok(lent) => lent,
                Err(why) => {
                    tracing::debug!(why, "a request waits");
                    let _ = timeout(RETRY, self.upstream.subscribe().changed()).await;
                    continue;
                }
            };
            match lent.sender().try_send_request(request).await {
                Ok(response) => return Ok((lent, response)),
                // hyper gives a request back only if it has written none of it.
                Err(mut error) => request = error.take_message().ok_or_else(outcome_unknown)?,
            }
        }
        Err(Error::unavailable(codes::NOT_READY, "the application is not available")
            .hint("the request was not sent; try again"))
    }
}

/// Anyone can reach a published port, so the message names no cause.
fn outcome_unknown() -> Error {
    Error::new(Kind::Unknown, codes::OUTCOME_UNKNOWN, "the request has got no confirmed answer")
        .hint("it may or may not have taken effect; check that before you repeat it")
}

/// Copies the bytes of an upgraded connection until the application's side ends.
async fn join(client: OnUpgrade, application: OnUpgrade, lent: Lent, _busy: Busy) {
    let joined = async {
        let (client, application) = tokio::try_join!(client, application).ok()?;
        let (mut from_client, mut to_client) = split(TokioIo::new(client));
        let (mut from_application, mut to_application) = split(TokioIo::new(application));
        let upload = async {
            copy(&mut from_client, &mut to_application).await.ok()?;
            to_application.shutdown().await.ok()?;
            std::future::pending().await
        };
        tokio::select! {
            failed = upload => failed,
            _ = copy(&mut from_application, &mut to_client) => to_client.shutdown().await.ok(),
        }
    };
    tokio::select! {
        biased;
        () = lent.upstream.ended() => {}
        _ = joined => {}
    }
}

/// The application's body. The request counts as running until it is dropped.
pub(super) struct Relayed {
    body: Incoming,
    lent: Lent,
    _busy: Busy,
}

impl Body for Relayed {
    type Data = Bytes;
    type Error = hyper::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<hyper::Result<Frame<Bytes>>>> {
        let frame = ready!(Pin::new(&mut self.body).poll_frame(context));
        // An event stream that was closed on purpose ends in order, so that its client gets the last events.
        Poll::Ready(frame.filter(|it| it.is_ok() || !self.lent.is_cut()))
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
