//! Notes: small objects in which the writers of one backup tell each other of their epochs.
//!
//! Only the names decide which branch [stands](super::standing). A note means the same however often it is stored, so
//! the store needs neither conditional writes nor deletes.

use std::io::Read;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use syncline_base::change::member::MemberId;
use syncline_base::error::Result;

use super::archive::Archive;
use super::name::{BranchId, DatabaseId, NoteKind, NoteName};
use super::origin::LeaderInfo;

const MAX_NOTE_BYTES: u64 = 64 << 10;

/// What a writer announces before it stores anything of an epoch.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Begun {
    /// None if a one-off backup was given no period.
    pub(crate) keep_for: Option<Duration>,
    /// Where other nodes reach the leader.
    pub address: Option<String>,
    /// The address, signed with the leader's token.
    pub address_proof: Option<String>,
    /// The leader's data directory. A copy of that directory has another id.
    pub(crate) member: MemberId,
    /// The writer is a `run --wait 0`, to which another `run` yields.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) takes_over: bool,
    /// The name of the writer's lease, if it is a `run`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) lease: Option<String>,
    /// The writer is a `run` in a cluster, whose backup a single `run` must not take over.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_cluster_run: bool,
}

impl Begun {
    pub fn new(leader: LeaderInfo, keep_for: Option<Duration>, lease: Option<String>) -> Begun {
        let LeaderInfo { address, address_proof, member, takes_over, is_cluster_run, .. } = leader;
        Begun { keep_for, address, address_proof, member, takes_over, lease, is_cluster_run }
    }

    /// Under some presets, every start has a new member id. So an equal address counts too.
    pub(super) fn has_same_writer(&self, other: &Begun) -> bool {
        self.member == other.member || self.address == other.address
    }
}

impl Archive {
    /// Lists only the notes, which takes one request however many segments there are.
    pub(super) fn list_notes(&self, database: DatabaseId) -> Result<Vec<NoteName>> {
        let listed = self.objects.list(&format!("{database}/notes"))?;
        Ok(listed.iter().filter_map(|object| NoteName::parse(&object.name)).collect())
    }

    /// The error's kind is `Corrupt` if the note is missing or damaged.
    pub(super) fn read_begun(&self, note: &NoteName) -> Result<Begun> {
        assert_eq!(note.kind, NoteKind::Begun);
        let name = note.to_string();
        let mut json = Vec::new();
        let read = self.get(&name)?.take(MAX_NOTE_BYTES).read_to_end(&mut json);
        read.map_err(|error| self.read_failed(&name, error))?;
        serde_json::from_slice(&json).map_err(|error| self.damaged(&name, error))
    }

    pub fn put_begun(&self, database: DatabaseId, branch: BranchId, begun: &Begun) -> Result<()> {
        let json = serde_json::to_vec(begun).expect("it is plain data");
        let name = NoteName { database, branch, kind: NoteKind::Begun };
        self.put(&name.to_string(), &json[..], 0)
    }

    /// Stores a note whose name says everything.
    pub(super) fn put_note(&self, note: NoteName) -> Result<()> {
        assert_ne!(note.kind, NoteKind::Begun);
        self.put(&note.to_string(), &b"{}"[..], 0)
    }
}
