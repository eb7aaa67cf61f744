//! Locks over HTTP.

use std::time::Duration;

use hyper::Method;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Deserialize;
use serde_json::{Value as Json, json};
use syncline_engine::{Fence, LockToken};

use super::{Client, Result};

fn segment(name: &str) -> String {
    const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-');
    utf8_percent_encode(name, ESCAPED).to_string()
}

impl Client {
    /// Acquires or renews a lock in the endpoint's database, or fails with `LOCK_HELD` after `wait`.
    pub async fn acquire_lock(
        &self,
        name: &str,
        owner: &str,
        ttl: Duration,
        wait: Duration,
    ) -> Result<Fence> {
        #[derive(Deserialize)]
        struct LockBody {
            token: LockToken,
        }
        let [ttl, wait] = [ttl, wait].map(|time| format!("{}ms", time.as_millis()));
        let LockBody { token } = self
            .post(&self.lock_path(name), json!({"owner": owner, "ttl": ttl, "wait": wait}))
            .await?;
        Ok(Fence { name: name.into(), token })
    }

    /// Releases it, or fails with `LOCK_LOST`.
    pub async fn release_lock(&self, Fence { name, token }: &Fence) -> Result<()> {
        self.send::<Json>(
            Method::DELETE,
            &format!("{}{}?token={token}", self.endpoint.base, self.lock_path(name)),
            String::new(),
        )
        .await
        .map(drop)
    }

    /// An operator's release, at `admin_listen`.
    pub async fn end_lock(&self, database: &str, Fence { name, token }: &Fence) -> Result<()> {
        self.post::<Json>(
            &format!("/v1/databases/{database}/locks/{}/end?token={token}", segment(name)),
            json!({}),
        )
        .await
        .map(drop)
    }

    fn lock_path(&self, name: &str) -> String {
        let database = self
            .endpoint
            .database
            .as_ref()
            .map(|it| format!("/databases/{it}"))
            .unwrap_or_default();
        format!("/v1{database}/locks/{}", segment(name))
    }
}
