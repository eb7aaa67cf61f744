//! Sends messages to the same database on other nodes: `POST /v1/databases/DB/replicate`, or within a cluster the
//! shared `channel`.

use std::time::Duration;

use bytes::{Bytes, BytesMut};
use hyper::Method;
use hyper::header::{CONTENT_TYPE, HeaderValue};
use serde::de::DeserializeOwned;
use syncline_base::error::Result;
use syncline_base::net::Peers;
use syncline_base::net::http_client::{self, HttpClient, Timeout};

use super::channel::{Channels, Lane};
use super::message::{LARGEST_RESPONSE, PeerRequest, decode, encode, refused, unreachable};

#[derive(Clone)]
pub struct Link {
    client: HttpClient,
    peers: Peers,
    database: String,
    pub channels: Option<Channels>,
}

impl Link {
    pub fn new(database: &str, peers: &Peers, channels: Option<Channels>) -> Link {
        Link {
            channels,
            client: HttpClient::new(peers.clone()),
            peers: peers.clone(),
            database: database.into(),
        }
    }

    /// Fails if the node at `url` sends nothing for as long as `silence`.
    pub async fn call<T: DeserializeOwned>(
        &self,
        url: &str,
        request: &PeerRequest,
        silence: Duration,
    ) -> Result<T> {
        let is_bulk = matches!(
            request,
            PeerRequest::Log(..) | PeerRequest::Transfer(_) | PeerRequest::Pages(_)
        );
        if let Some(channels) = self.channels.as_ref().filter(|_| !is_bulk) {
            let lane = if matches!(request, PeerRequest::Fetch { .. }) {
                Lane::Data
            } else {
                Lane::Control
            };
            return decode(
                &channels.call(url, lane, &self.database, &encode(request), silence).await?,
                LARGEST_RESPONSE,
            );
        }
        let lost = |lost| unreachable(url, lost);
        let route =
            format!("{}/v1/databases/{}/replicate", url.trim_end_matches('/'), self.database);
        let mut request =
            http_client::request(Method::POST, &route, self.peers.token(), encode(request))
                .map_err(lost)?;
        request
            .headers_mut()
            .insert(CONTENT_TYPE, HeaderValue::from_static("application/octet-stream"));
        let mut response = self.client.send(request, Timeout::Idle(silence)).await.map_err(lost)?;
        let mut body = BytesMut::new();
        while body.len() <= LARGEST_RESPONSE
            && let Some(chunk) = response.chunk().await.map_err(lost)?
        {
            body.extend_from_slice(&chunk);
        }
        if response.status.is_success() {
            return decode(&body, LARGEST_RESPONSE);
        }
        let error =
            refused(url, message_of(&body.freeze()).unwrap_or_else(|| response.status.to_string()));
        Err(match response.status.as_u16() {
            401 | 403 => {
                error.hint("set auth.node_token here: it needs the scope replicate, and under the preset readers it must be that node's own token or have admin")
            }
            404 if error.message().contains(syncline_base::net::http::WRONG_PORT) => {
                error.hint("correct the port in `follow` or --follow")
            }
            404 if error.message().contains("has no database") => {
                error.hint("name a database of that node, with --follow URL/NAME or with [databases.NAME]")
            }
            _ => error,
        })
    }
}

fn message_of(body: &Bytes) -> Option<String> {
    let error: serde_json::Value = serde_json::from_slice(body).ok()?;
    error["message"].as_str().map(str::to_owned)
}
