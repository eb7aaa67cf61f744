//! What a backup asks of the database that it backs up.

use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use syncline_base::change::member::MemberId;
use syncline_base::change::{Chain, Lineage, Position, Timestamp, Version};
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_transport::added_field::if_sent;
use xxhash_rust::xxh3::xxh3_64;

pub use super::name::DatabaseId;

/// Takes what is being done, how much of it is done, and how much there is. An error ends the work.
pub type Progress<'a> = &'a mut (dyn FnMut(&str, u64, u64) -> Result<()> + Send);

/// The database in this process, or at a node over HTTP.
pub trait Origin: Send + Sync {
    /// Asks the leader. It answers once all that it has written so far is acknowledged.
    fn read(&self, request: &ReadRequest) -> Result<LogSlice>;

    /// A part of a large commit's body.
    fn part(&self, version: Version, index: u32) -> Result<Vec<u8>>;

    /// Writes a recounted copy of the database to a new file, without its log. It may have commits that are not
    /// acknowledged yet.
    fn snapshot(&self, file: &Path, progress: Progress<'_>) -> Result<()>;

    fn leader(&self) -> Result<LeaderInfo>;

    /// Makes the leader ask its peers. Fails with `NOT_WRITER` if it was replaced; silent peers do not show that.
    fn ensure_still_leads(&self) -> Result<()>;
}

/// The body of `POST /v1/backup`. Each variant names the type of its response.
///
/// The encoding has no field names, so released types cannot change.
#[derive(Serialize, Deserialize)]
pub enum BackupCall {
    /// [`LogSlice`].
    Read(ReadRequest),
    /// `Bytes`.
    Part(Version, u32),
    /// [`LeaderInfo`].
    Leader,
    /// `()`.
    EnsureStillLeads,
    /// `bool`: whether to store now, instead of waiting for the interval.
    Heartbeat(Heartbeat),
    /// `()`, once a mirror has all that its application has committed.
    CatchUp,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct LeaderInfo {
    /// The URL that it advertises.
    pub address: Option<String>,
    /// That URL, signed with its token.
    pub address_proof: Option<String>,
    pub member: MemberId,
    /// Whether its promotion may have lost acknowledged commits.
    pub may_lose_commits: bool,
    /// Its version when it last adopted or repaired another program's change. Later commits need a later snapshot.
    pub outside_change: Option<Version>,
    /// Whether its rows or its schema are known to differ from its commits.
    #[serde(default)]
    pub is_damaged: bool,
    /// Whether any node that starts from its backup is its successor, and not a drill.
    #[serde(default)]
    pub yields_to_recovery: bool,
    /// Whether a `run --wait 0` is.
    #[serde(default)]
    pub yields_to_takeover: bool,
    /// Whether it is such a `run`.
    #[serde(default)]
    pub takes_over: bool,
    /// Whether it is a `run` in a cluster, which keeps no lease.
    #[serde(default)]
    pub is_cluster_run: bool,
}

impl LeaderInfo {
    pub(crate) fn ensure_undamaged(&self) -> Result<()> {
        if self.is_damaged { Err(leader_damaged()) } else { Ok(()) }
    }
}

/// A commit that builds on damaged rows applies to no snapshot, and only a restore can tell whether there is one.
pub fn leader_damaged() -> Error {
    let message =
        "the leader's file differs from its commits, so the newest stored commits may not restore";
    Error::diverged(codes::SOURCE_DAMAGED, message).hint(
        "keep the database's files, and run `syncline verify` at the leader for the next step",
    )
}

/// Shows the leader that a `backup --follow` is alive.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Heartbeat {
    pub place: String,
    pub every: Duration,
    /// Something that the operator should know, but that is not a failure.
    pub advice: Option<String>,
    /// The process is stopping on purpose.
    pub is_last: bool,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct ReadRequest {
    /// The version whose chain is wanted.
    pub after: Option<Version>,
    pub wants_commits: bool,
    /// Sent by a continuous backup. The leader shows it, and keeps its log for it.
    pub report: Option<BackupReport>,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct BackupReport {
    pub place: String,
    /// None until the place has been listed, and has a snapshot.
    pub stored: Option<Tip>,
    /// Why the last attempt failed.
    pub problem: Option<String>,
}

/// The newest moment that a backup can restore.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub struct Tip {
    pub version: Version,
    pub chain: Chain,
    /// No later than the time of that commit.
    pub at: Timestamp,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct LogSlice {
    pub database: DatabaseId,
    /// Never empty.
    pub lineage: Lineage,
    /// All commits up to here are acknowledged.
    pub head: Position,
    /// The chain at the version that was asked for; none if the log does not reach it.
    pub chain: Option<Chain>,
    /// Some of the commits after that version, up to the head at most.
    pub frames: Bytes,
    /// Whether all of the database's nodes can read patches in a backup. None without commits, and from release 0.5.0.
    #[serde(deserialize_with = "if_sent")]
    pub may_patch: Option<bool>,
}

impl DatabaseId {
    /// All copies share the random tag of the first epoch. So may many writers, but each has a history of its own.
    pub fn of(lineage: &Lineage, writer: &str) -> Option<DatabaseId> {
        let tag = lineage.0.first()?.tag.0.to_be_bytes();
        Some(DatabaseId(xxh3_64(&[&tag, writer.as_bytes()].concat())))
    }
}
