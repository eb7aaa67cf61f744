//! Held entries: their groups, and the decisions about them.

use std::collections::BTreeMap;

use hyper::Method;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::json;
use syncline_base::net::http_client::Lost;

use super::{Client, Failure, HeldItem, Refusal, Result, read};

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct HeldEntry {
    #[serde(flatten)]
    pub item: HeldItem,
    /// None for a commit that was undone.
    pub writer: Option<String>,
    /// The entry whose conflict caused this one.
    pub group: i64,
    pub(crate) builds_on: Vec<i64>,
    pub(crate) tables: Vec<String>,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct ReplayOptions {
    pub force: bool,
    /// By `TABLE.COLUMN`.
    pub set: BTreeMap<String, String>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Replayed {
    pub position: String,
    #[serde(default)]
    pub warnings: Vec<String>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct ReplayReport {
    pub dry_run: bool,
    pub replayed: Vec<i64>,
    pub decided_elsewhere: Vec<i64>,
    pub remaining: Vec<RemainingEntry>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct RemainingEntry {
    pub id: i64,
    pub(crate) group: i64,
    pub kind: String,
    pub reason: String,
    pub hint: String,
}

#[derive(Deserialize)]
#[serde(tag = "type", rename_all = "snake_case")]
enum ReplayLine {
    Progress { done: u64, total: u64 },
    Report(ReplayReport),
    Error { error: Refusal },
}

#[derive(Deserialize)]
struct EntryList {
    held: Vec<HeldEntry>,
}

impl Client {
    pub async fn held_entries(&self, database: &str) -> Result<Vec<HeldEntry>> {
        Ok(self.get::<EntryList>(&path(database)).await?.held)
    }

    pub async fn held_show_json<T: DeserializeOwned>(&self, database: &str, id: i64) -> Result<T> {
        self.get(&format!("{}/{id}", path(database))).await
    }

    pub async fn held_sql(&self, database: &str, id: i64) -> Result<String> {
        #[derive(Deserialize)]
        struct Script {
            sql: String,
        }
        Ok(self.get::<Script>(&format!("{}/{id}/sql", path(database))).await?.sql)
    }

    pub async fn held_replay_with(
        &self,
        database: &str,
        id: i64,
        options: &ReplayOptions,
    ) -> Result<Replayed> {
        self.post(&format!("{}/{id}/replay", path(database)), json!(options)).await
    }

    /// Returns the position of the new commit.
    pub async fn held_resolve(&self, database: &str, id: i64, sql: &str) -> Result<String> {
        let path = format!("{}/{id}/resolve", path(database));
        Ok(self.post::<Replayed>(&path, json!({"sql": sql})).await?.position)
    }

    /// Returns the other entries that were discarded.
    pub async fn held_discard_with_dependents(&self, database: &str, id: i64) -> Result<Vec<i64>> {
        #[derive(Deserialize)]
        struct Discarded {
            dependents: Vec<i64>,
        }
        let path = format!("{}/{id}/discard", path(database));
        Ok(self.post::<Discarded>(&path, json!({"dependents": true})).await?.dependents)
    }

    /// `progress` gets the number of entries that are done, and the number of all.
    pub async fn held_replay_all(
        &self,
        database: &str,
        dry_run: bool,
        options: &ReplayOptions,
        mut progress: impl FnMut(u64, u64),
    ) -> Result<ReplayReport> {
        let url = format!("{}{}/replay", self.endpoint.base, path(database));
        let url = self.admin_url(&Method::POST, &url).unwrap_or(url);
        let body = json!({"dry_run": dry_run, "force": options.force, "set": options.set});
        let mut response = self.post_streaming(&url, &body).await?;
        let lost = |lost| Failure::unreachable(&Method::POST, &url, lost);
        while let Some(line) = response.line(usize::MAX).await.map_err(lost)? {
            match read(&url, response.status, &line)? {
                ReplayLine::Progress { done, total } => progress(done, total),
                ReplayLine::Report(report) => return Ok(report),
                ReplayLine::Error { error } => return Err(Failure::Refused(error)),
            }
        }
        Err(lost(Lost::Broken("the response ended before its report".into())))
    }
}

fn path(database: &str) -> String {
    format!("/v1/databases/{database}/held")
}
