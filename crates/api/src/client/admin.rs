//! Operators' requests, at `admin_listen`.

use std::collections::BTreeMap;

use hyper::Method;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::json;
use syncline_engine::{
    ApplicationStatus, BackupStatus, ClusterStatus, Grade, InexactObject, Lock, MirrorStatus,
    PreparedTransaction, QueueStatus, ReplicationStatus, Verdict, WritersStatus,
};

use super::databases::encode;
use super::{Client, Result, TablePosition};

/// `GET /v1/status`.
#[derive(Debug, Clone, Deserialize)]
pub struct NodeStatus {
    /// The node's name.
    pub node: String,
    /// Its databases.
    pub databases: Vec<DatabaseStatus>,
    /// Whether it is in a cluster.
    #[serde(default)]
    pub cluster: bool,
    /// The topics that it stores for itself and for other nodes.
    #[serde(default)]
    pub hosted_queues: Vec<HostedQueue>,
    /// Its copies of the databases that were created at run time.
    #[serde(default)]
    pub placed: PlacedCopies,
}

/// A node's copies of placed databases.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default)]
pub struct PlacedCopies {
    /// How many it has.
    pub copies: usize,
    /// How many of them are open.
    pub open: usize,
    /// The first of those that need attention.
    pub unwell: Vec<DatabaseStatus>,
    /// The first of the idle ones that have held entries.
    pub holding: Vec<HoldingCopy>,
}

/// An idle copy with held entries.
#[derive(Debug, Clone, Deserialize)]
pub struct HoldingCopy {
    /// Its database.
    pub name: String,
    /// How many it has.
    pub held: u64,
}

/// A topic that a node stores.
#[derive(Debug, Clone, Deserialize)]
pub struct HostedQueue {
    /// The database whose messages it has.
    pub database: String,
    /// `commits`, `reports` or `writes`.
    pub topic: String,
    /// The database that stores it; none for the one that the node keeps for queues.
    pub stored_in: Option<String>,
    /// How many records it has.
    pub records: u64,
}

impl NodeStatus {
    /// The database of this name.
    pub fn database(&self, name: &str) -> Option<&DatabaseStatus> {
        self.databases.iter().find(|database| database.name == name)
    }
}

/// A database in a status.
#[derive(Debug, Clone, Deserialize)]
#[serde(default)]
#[derive(Default)]
pub struct DatabaseStatus {
    /// Its name.
    pub name: String,
    /// `writer` or `reader`.
    pub role: String,
    /// `ok`, `stale`, `restored`, …
    pub state: String,
    /// One sentence on the state; empty if all is well.
    pub note: String,
    /// The node's verdict.
    pub health: Verdict,
    /// `EPOCH.VERSION.CHAIN`.
    pub position: String,
    /// The sum over the rows.
    pub digest: String,
    /// The last version at which stored rows were recounted and agreed.
    pub verified: String,
    /// The version of the source, as last seen.
    pub source_version: String,
    /// How old this copy may be; none while there is no copy.
    pub stale_ms: Option<u64>,
    /// The acknowledge level.
    pub acknowledge: String,
    /// Where writes go.
    pub writer: Option<String>,
    /// Tables with rows and digest.
    pub tables: BTreeMap<String, TableStatus>,
    /// The size of its log; none from release 0.5.0.
    pub log_bytes: Option<u64>,
    /// The number of held commits.
    pub held: u64,
    /// Among many writers: the conflicts of columns for which no rule was chosen.
    pub expiring_conflicts: u64,
    /// What HEAL did, by rung.
    pub healed: BTreeMap<String, u64>,
    /// Digest mismatches since start.
    pub mismatches: u64,
    /// Registered readers (at a writer).
    pub readers: Vec<ReaderEntry>,
    /// Its leader and followers, if it has any.
    pub replication: Option<ReplicationStatus>,
    /// Its queue, if it has one.
    pub queue: Option<QueueStatus>,
    /// Set if the node leads one of many writers.
    pub writers: Option<WritersStatus>,
    /// Under the preset `writers`, also at a follower: the digest of the user's tables.
    pub writers_digest: Option<String>,
    /// Its continuous backup, if this node leads.
    pub backup: Option<BackupStatus>,
    /// Set if this node leads, and mirrors an application's file.
    pub mirror: Option<MirrorStatus>,
    /// Set if this is the first file of an application behind a published port.
    pub application: Option<ApplicationStatus>,
    /// At every copy of a mirrored database: what the copy does not have exactly as the application's file has it.
    pub inexact: Vec<InexactObject>,
    /// The locks that are held.
    #[serde(default)]
    pub locks: Vec<Lock>,
    /// The spanning transaction that waits for its decision.
    pub prepared: Option<PreparedTransaction>,
}

/// A table in a status.
pub type TableStatus = TablePosition;

impl DatabaseStatus {
    /// `leader` or `follower` among nodes with disks of their own, else `writer` or `reader`.
    pub fn role_name(&self) -> &str {
        self.replication.as_ref().map_or(&self.role, |replication| &replication.role)
    }

    /// Whether an operator must decide how the database goes on.
    pub fn needs_decision(&self) -> bool {
        self.health.needs_decision
    }

    /// The version part of the position.
    pub fn version(&self) -> &str {
        self.position.split('.').nth(1).unwrap_or("?")
    }

    /// The epoch part of the position.
    pub fn epoch(&self) -> &str {
        self.position.split('.').next().unwrap_or("?")
    }

    /// How many commits the source is ahead.
    pub fn behind(&self) -> u64 {
        let number = |text: &str| text.parse::<u64>().unwrap_or(0);
        number(&self.source_version).saturating_sub(number(self.version()))
    }

    /// Whether the database needs no attention from an operator.
    pub fn is_well(&self) -> bool {
        self.health.grade == Grade::Ok
    }
}

/// A reader as its writer knows it.
#[derive(Debug, Clone, Deserialize)]
pub struct ReaderEntry {
    /// Its node's name.
    pub node: String,
    /// Its position.
    pub position: String,
    /// The log no longer reaches back to it.
    #[serde(default)]
    pub lost: bool,
}

/// A held commit.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct HeldItem {
    /// Its id in this copy.
    pub id: i64,
    /// When it was held.
    #[serde(default)]
    pub at: serde_json::Value,
    /// Why.
    pub reason: String,
    /// The position it had.
    pub position: String,
    /// How many entries its commit has.
    pub changes: u64,
    /// Its changes in words, where they were asked for.
    #[serde(default)]
    pub detail: Vec<String>,
}

/// What `verify` found.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct VerifyAnswer {
    /// The position that was recounted.
    pub position: String,
    /// Whether every table agreed.
    pub equal: bool,
    /// One line for each table that did not.
    #[serde(default)]
    pub findings: Vec<String>,
}

#[derive(Deserialize)]
struct HeldList {
    held: Vec<HeldItem>,
}

#[derive(Deserialize)]
struct NewPosition {
    position: String,
}

impl Client {
    /// The status of the node's databases.
    pub async fn status(&self) -> Result<NodeStatus> {
        self.get("/v1/status").await
    }

    /// The status as raw JSON.
    pub async fn status_json(&self) -> Result<serde_json::Value> {
        self.get("/v1/status").await
    }

    /// The status, with the placed database `name` among its databases. The node opens its copy.
    pub async fn status_with<T: DeserializeOwned>(&self, name: &str) -> Result<T> {
        self.get(&format!("/v1/status?database={}", encode(name))).await
    }

    /// The held commits of `database`.
    pub async fn held(&self, database: &str) -> Result<Vec<HeldItem>> {
        let list: HeldList = self.get(&database_path(database, "held")).await?;
        Ok(list.held)
    }

    /// One held commit, with a description of its changes.
    pub async fn held_show(&self, database: &str, id: i64) -> Result<HeldItem> {
        self.get(&database_path(database, &format!("held/{id}"))).await
    }

    /// Discards a held commit.
    pub async fn held_discard(&self, database: &str, id: i64) -> Result<()> {
        let url =
            format!("{}{}", self.endpoint().base, database_path(database, &format!("held/{id}")));
        self.send::<serde_json::Value>(Method::DELETE, &url, String::new()).await.map(|_| ())
    }

    /// Recounts every row; `mode` is `report`, `adopt` or `repair`.
    pub async fn verify(&self, database: &str, mode: &str) -> Result<VerifyAnswer> {
        self.post(&database_path(database, "verify"), json!({"mode": mode})).await
    }

    /// Has `node`, of the same cluster, recount its copy.
    pub async fn verify_at(&self, node: &str, database: &str) -> Result<VerifyAnswer> {
        let path = database_path(database, &format!("copies/{}/verify", encode(node)));
        self.post(&path, json!({})).await
    }

    /// Makes the node the writer; returns its position.
    pub async fn promote(&self, database: &str, accept_loss: bool) -> Result<String> {
        Ok(self.promote_with_caveats(database, accept_loss).await?.0)
    }

    /// Also returns why acknowledged writes may be lost.
    pub async fn promote_with_caveats(
        &self,
        database: &str,
        accept_loss: bool,
    ) -> Result<(String, Vec<String>)> {
        #[derive(Deserialize)]
        struct Promoted {
            position: String,
            #[serde(default)]
            may_be_lost: Vec<String>,
        }
        let body = json!({"accept_loss": accept_loss});
        let promoted: Promoted = self.post(&database_path(database, "promote"), body).await?;
        Ok((promoted.position, promoted.may_be_lost))
    }

    /// The cluster as the node sees it.
    pub async fn cluster(&self) -> Result<ClusterStatus> {
        self.get("/v1/cluster").await
    }

    /// The same, with `database` among its databases however many there are.
    pub async fn cluster_with<T: DeserializeOwned>(&self, database: Option<&str>) -> Result<T> {
        let query = database.map(|name| format!("?database={}", encode(name))).unwrap_or_default();
        self.get(&format!("/v1/cluster{query}")).await
    }

    pub async fn change_cluster(&self, change: serde_json::Value) -> Result<serde_json::Value> {
        self.post("/v1/cluster", change).await
    }

    pub async fn plan_recovery(&self) -> Result<syncline_engine::RecoveryPlan> {
        let request = serde_json::json!({"action": "plan-recovery"});
        self.post("/v1/cluster", request).await
    }

    /// Takes the follower with this member id off the leader's list.
    pub async fn remove_follower(
        &self,
        database: &str,
        member: &str,
        accept_loss: bool,
    ) -> Result<()> {
        let path = database_path(database, &format!("followers/{member}/remove"));
        let _: serde_json::Value = self.post(&path, json!({"accept_loss": accept_loss})).await?;
        Ok(())
    }

    /// Decides a restore or a conflict between nodes: `keep` is `node`, `backing` or `peer`.
    pub async fn resolve(&self, database: &str, keep: &str) -> Result<String> {
        let moved: NewPosition =
            self.post(&database_path(database, "resolve"), json!({"keep": keep})).await?;
        Ok(moved.position)
    }
}

fn database_path(database: &str, rest: &str) -> String {
    format!("/v1/databases/{database}/{rest}")
}
