//! The manager's messages. They are JSON, so that a later version can add fields during a rolling upgrade. The names of
//! the fields and variants here are the wire format.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use openraft::error::{InstallSnapshotError, RPCError, RaftError, RemoteError, Unreachable};
use openraft::network::{Backoff, RPCOption};
use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, InstallSnapshotRequest, InstallSnapshotResponse,
    VoteRequest, VoteResponse,
};
use openraft::{RaftNetwork, RaftNetworkFactory};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use syncline_base::change::member::{Contact, MemberId};
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_transport::channel::{Channels, Lane};

use crate::raft::{RaftTypes, Swap};

/// The manager's address on a channel. No database can have this name.
pub const MANAGER: &str = "/manager";

#[derive(Serialize, Deserialize)]
pub(super) enum ManagerRequest {
    /// Asks who the node is, and whether it has a cluster.
    Introduce,
    /// Like `Introduce`, between nodes without a cluster. The receiver forms none without the sender.
    CallIn(Contact),
    /// A heartbeat. `from` names the sender if the answers reach it. The copies are sent unless their revision is
    /// `known`.
    Beat {
        from: Option<String>,
        known: u64,
        /// Always true. Release 0.5.0 otherwise answers with all its reports.
        #[serde(default)]
        takes_changes: bool,
        /// The sender, if the receiver may have lost its disk and no longer knows its cluster.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        caller: Option<Contact>,
    },
    /// The node of this name has news, and asks for a heartbeat.
    Nudge(String),
    /// For the group's leader: asks how long its log is.
    LogEnd,
    /// For this voter only. A wiped node at its address must not answer in its place.
    Raft(MemberId, RaftRequest),
    /// For the group's leader.
    Change(GroupChange),
    /// For any voter, which passes it on to the leader.
    Join(Contact),
}

#[derive(Serialize, Deserialize)]
pub(super) enum RaftRequest {
    Append(AppendEntriesRequest<RaftTypes>),
    Vote(VoteRequest<u64>),
    Snapshot(InstallSnapshotRequest<RaftTypes>),
}

#[derive(Clone, Serialize, Deserialize)]
pub(super) enum GroupChange {
    Swap(Swap),
    /// Replaces any voter of the same name.
    Add(Contact),
    Remove(String),
    /// Makes exactly these nodes the voters. The others stay, as learners.
    Voters(BTreeSet<u64>),
}

/// Whether a request to the manager adds or removes a voter.
pub fn changes_voters(request: &[u8]) -> bool {
    matches!(
        from_json(request),
        Ok(ManagerRequest::Join(_)
            | ManagerRequest::Change(
                GroupChange::Add(_) | GroupChange::Remove(_) | GroupChange::Voters(_)
            ))
    )
}

pub fn to_json(message: &impl Serialize) -> Bytes {
    serde_json::to_vec(message).expect("a message is plain data").into()
}

pub fn from_json<T: DeserializeOwned>(bytes: &[u8]) -> Result<T> {
    serde_json::from_slice(bytes).map_err(|why| {
        Error::invalid(
            codes::PEER_MESSAGE_INVALID,
            format!("a message of another node cannot be read: {why}"),
        )
        .hint("check that the address is that of a Syncline node of the same version")
    })
}

pub async fn call_json<T: DeserializeOwned>(
    channels: &Channels,
    (url, recipient): (&str, &str),
    request: &impl Serialize,
    within: Duration,
) -> Result<T> {
    let request = to_json(request);
    let reply = channels.call(url, Lane::Control, recipient, &request, within).await?;
    from_json(&reply)
}

/// Carries Raft's messages to one other voter.
pub struct VoterLink {
    channels: Channels,
    voter: Contact,
    /// The most entries in the next append. openraft gives an append one heartbeat interval, and then repeats it whole:
    /// on a thin link, a long one would never succeed.
    batch: usize,
}

type RaftResult<T, E = openraft::error::Infallible> =
    Result<T, RPCError<u64, Contact, RaftError<u64, E>>>;

impl VoterLink {
    #[expect(clippy::result_large_err, reason = "the error is openraft's")]
    async fn call<T: DeserializeOwned, E>(
        &self,
        request: RaftRequest,
        option: RPCOption,
    ) -> RaftResult<T, E>
    where
        E: std::error::Error + Serialize + DeserializeOwned,
    {
        let Contact { id, url, .. } = &self.voter;
        let request = ManagerRequest::Raft(*id, request);
        let called = call_json(&self.channels, (url, MANAGER), &request, option.hard_ttl()).await;
        // openraft backs off from a voter that is unreachable. An error of the other voter's Raft is passed on as it is.
        let answer: Result<T, RaftError<u64, E>> =
            called.map_err(|error| Unreachable::new(&error))?;
        Ok(answer.map_err(|error| RemoteError::new(id.0, error))?)
    }
}

impl RaftNetworkFactory<RaftTypes> for Channels {
    type Network = VoterLink;

    async fn new_client(&mut self, _: u64, voter: &Contact) -> VoterLink {
        VoterLink { channels: self.clone(), voter: voter.clone(), batch: 1 }
    }
}

impl RaftNetwork<RaftTypes> for VoterLink {
    async fn append_entries(
        &mut self,
        mut request: AppendEntriesRequest<RaftTypes>,
        option: RPCOption,
    ) -> RaftResult<AppendEntriesResponse<u64>> {
        let batch = self.batch;
        let is_partial = request.entries.len() > batch;
        request.entries.truncate(batch);
        let last_sent = request.entries.last().map(|entry| entry.log_id);

        // At a timeout openraft drops this future, so the batch shrinks before the call.
        self.batch = batch.div_ceil(2);
        let response = self.call(RaftRequest::Append(request), option).await?;
        self.batch = batch + usize::from(is_partial);
        Ok(match response {
            AppendEntriesResponse::Success if is_partial => {
                AppendEntriesResponse::PartialSuccess(last_sent)
            }
            response => response,
        })
    }

    async fn vote(
        &mut self,
        request: VoteRequest<u64>,
        option: RPCOption,
    ) -> RaftResult<VoteResponse<u64>> {
        self.call(RaftRequest::Vote(request), option).await
    }

    async fn install_snapshot(
        &mut self,
        request: InstallSnapshotRequest<RaftTypes>,
        option: RPCOption,
    ) -> RaftResult<InstallSnapshotResponse<u64>, InstallSnapshotError> {
        self.call(RaftRequest::Snapshot(request), option).await
    }

    fn backoff(&self) -> Backoff {
        Backoff::new(std::iter::repeat(self.channels.lease / 10))
    }
}
