//! Sends signed requests in the JSON protocol of SQS.

use hyper::header::{HeaderMap, HeaderValue};
use serde_json::Value as Json;
use syncline_base::change::{Clock, SystemClock};
use syncline_base::error::Result;
use syncline_base::net::aws::Credentials;
use syncline_base::net::http::Target;
use syncline_base::net::http_client::HttpClient;

use crate::queue::seam::unavailable;

/// So many characters of a refusal's message are shown.
const LONGEST_MESSAGE: usize = 400;

pub(super) struct SqsApi {
    pub client: HttpClient,
    pub credentials: Credentials,
    pub endpoint: Target,
    pub region: String,
}

impl SqsApi {
    pub async fn renew_credentials(&mut self) -> Result<()> {
        self.credentials.renew_if_due().await.map_err(unavailable)
    }

    pub async fn send(&self, action: &str, body: Json) -> Result<Json> {
        let body = body.to_string();
        let host = self.endpoint.authority();
        let place = (host.trim_end_matches(":443"), self.region.as_str());
        let mut headers = HeaderMap::new();
        for (name, value) in self.credentials.key().sign(place, action, &body, SystemClock.now()) {
            headers.insert(name, HeaderValue::try_from(value).map_err(unavailable)?);
        }
        let posted = self.client.post(&self.endpoint.origin(), None, headers, body.into()).await;
        let (status, body) = posted.map_err(unavailable)?;
        let response: Json = serde_json::from_slice(&body).unwrap_or_default();
        if status.is_success() {
            return Ok(response);
        }
        let kind = response["__type"].as_str().unwrap_or(status.as_str());
        Err(unavailable(format!("{action}: {kind} {}", self.message_of(&response)).trim_end()))
    }

    /// A message about a signature repeats the request, and with it the session token.
    fn message_of(&self, refusal: &Json) -> String {
        let message = refusal["message"].as_str().or(refusal["Message"].as_str());
        let mut message = message.and_then(|it| it.lines().next()).unwrap_or_default().to_owned();
        if let Some(token) = &self.credentials.key().session_token {
            message = message.replace(token, "(hidden)");
        }
        message.chars().take(LONGEST_MESSAGE).collect()
    }
}
