//! The follower's end of `push`: its requests wait here until the source dials in and collects them.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use serde::de::DeserializeOwned;
use syncline_base::error::{Error, Result};
use tokio::sync::{Notify, oneshot};
use tokio::time::timeout;

use super::message::{
    HEARTBEAT, LARGEST_RESPONSE, PeerRequest, decode, encode, refused, unreachable,
};

/// Stands where a source's address would.
pub const PUSHING_SOURCE: &str = "the node that pushes here";

/// A source that pushes is back for the next request within this time.
const COLLECTED_WITHIN: Duration = Duration::from_secs(2);

/// Carries one request at a time.
#[derive(Default)]
pub struct Tunnel {
    call: Mutex<TunnelCall>,
    posted: Notify,
}

#[derive(Default)]
struct TunnelCall {
    id: u64,
    request: Option<Bytes>,
    reply: Option<oneshot::Sender<Result<Bytes, String>>>,
}

impl Tunnel {
    fn current(&self) -> MutexGuard<'_, TunnelCall> {
        self.call.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// `id` must be random: a response may arrive late, even from before a restart.
    pub async fn call<T: DeserializeOwned>(
        &self,
        id: u64,
        request: &PeerRequest,
        within: Duration,
    ) -> Result<T> {
        let (reply, mut response) = oneshot::channel();
        *self.current() = TunnelCall { id, request: Some(encode(request)), reply: Some(reply) };
        self.posted.notify_one();
        let mut answered = timeout(COLLECTED_WITHIN, &mut response).await;
        if answered.is_err() && self.current().request.take().is_none() {
            answered = timeout(within, response).await;
        }
        let frame = answered.ok().and_then(Result::ok).ok_or_else(silent)?;
        decode(&frame.map_err(|why| refused(PUSHING_SOURCE, why))?, LARGEST_RESPONSE)
    }

    /// Takes the source's response, and gives it the next request if one comes soon.
    pub async fn exchange(
        &self,
        response: Option<(u64, Result<Bytes, String>)>,
    ) -> Option<(u64, Bytes)> {
        {
            let mut call = self.current();
            // A source that comes back without a response has lost the request: dropping the reply fails the call.
            let is_answered =
                response.as_ref().map_or(call.request.is_none(), |(id, _)| *id == call.id);
            if let (Some(reply), Some((_, frame))) = (call.reply.take_if(|_| is_answered), response)
            {
                let _ = reply.send(frame);
            }
        }
        let _ = timeout(HEARTBEAT, self.posted.notified()).await;
        let mut call = self.current();
        Some((call.id, call.request.take()?))
    }
}

fn silent() -> Error {
    unreachable(PUSHING_SOURCE, "it has not connected").hint("check push_to at the source")
}
