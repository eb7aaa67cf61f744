//! The idempotency key of a decision about a held commit, and what a replay needs to know of any commit's body.
//!
//! A replay and a resolution of one commit have the same key, so only one of them takes effect, whichever nodes hold the
//! commit. The key's response says which it was. The key is replicated and undone with the decision.

use std::collections::BTreeSet;

use syncline_base::change::{
    BodyReader, BodyWriter, Chain, Change, Commit, Decoder, Encoder, ObjectKind, RequestId,
    SchemaStep, Version,
};
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_base::sqlite_format::sql::ModuleCall;
use xxhash_rust::xxh3::xxh3_64;

/// Starts the client name in the key of a decision.
const REPLAY_CLIENT_PREFIX: &str = "syncline-replay-";

/// Starts the response of a resolution. That makes its length odd, so no release takes it for a link.
const RESOLUTION: u8 = b'r';

/// It includes the chain, because two commits can have equal bodies.
pub(crate) fn decision_key(body: &[u8], held: &Commit) -> RequestId {
    let client = format!("{REPLAY_CLIENT_PREFIX}{}-{:x}", held.chain(), xxh3_64(body));
    RequestId { client, sequence: held.version().0 }
}

/// Adds the key to the body of a held commit, so that a repeated replay has no second effect.
pub(crate) fn with_replay_key(body: Vec<u8>, held: &Commit) -> Vec<u8> {
    let key = decision_key(&body, held);
    let link = Link { previous: held.header().previous, chain: held.chain() };
    let mut writer = BodyWriter(Encoder(body));
    writer.request(&key, &Decision::Replay(link).encode());
    writer.0.0
}

pub(crate) fn decided_before() -> Error {
    Error::invalid(codes::HELD_UNKNOWN, "the held commit was already replayed or resolved")
        .hint("check the rows before you write them again; `syncline held list` shows what is left")
}

/// The place of a held commit in the history that was undone.
#[derive(Clone, Copy)]
pub(crate) struct Link {
    pub previous: Chain,
    pub chain: Chain,
}

pub(crate) enum Decision {
    Replay(Link),
    /// With the hashes of the keys whose rows it inserted just as the held commit had.
    Resolution(BTreeSet<u64>),
}

impl Decision {
    pub fn encode(&self) -> Vec<u8> {
        match self {
            Decision::Replay(link) => [link.previous.to_bytes(), link.chain.to_bytes()].concat(),
            Decision::Resolution(keys) => {
                let hashes = keys.iter().flat_map(|key| key.to_be_bytes());
                std::iter::once(RESOLUTION).chain(hashes).collect()
            }
        }
    }

    /// None for the replays of release 0.3.0, which have no link.
    pub fn decode(response: &[u8]) -> Option<Decision> {
        if let [RESOLUTION, hashes @ ..] = response
            && let (keys, []) = hashes.as_chunks::<8>()
        {
            let keys = keys.iter().map(|key| u64::from_be_bytes(*key));
            return Some(Decision::Resolution(keys.collect()));
        }
        let (previous, chain) = response.split_first_chunk::<16>()?;
        Some(Decision::Replay(Link {
            previous: Chain(u128::from_be_bytes(*previous)),
            chain: Chain(u128::from_be_bytes(chain.try_into().ok()?)),
        }))
    }

    /// Whether the row that the decision gave this key to is the held commit's.
    pub fn repeats(&self, key: u64) -> bool {
        match self {
            Decision::Replay(_) => true,
            Decision::Resolution(keys) => keys.contains(&key),
        }
    }
}

/// Table names are in lower case.
#[derive(Default)]
pub(crate) struct Outline {
    /// A decision that was undone and replayed has several keys. The last one is its own.
    pub keys: Vec<RequestId>,
    pub decision: Option<Decision>,
    /// Clients' idempotency keys, with their responses.
    pub requests: Vec<(RequestId, Vec<u8>)>,
    pub has_steps: bool,
    /// Tables that it drops, or drops a column from.
    pub dropped: BTreeSet<String>,
    /// Tables whose rows, definition, indexes or triggers it changes.
    pub touched: BTreeSet<String>,
    /// Old and new table names, in order.
    pub renames: Vec<(String, String)>,
    /// The content tables of the full-text tables that it creates.
    pub indexed: BTreeSet<String>,
}

impl Outline {
    pub fn of(body: &[u8]) -> Result<Outline> {
        let mut outline = Outline::default();
        let mut reader = BodyReader::default();
        let mut decoder = Decoder(body);
        while let Some(change) = reader.next(&mut decoder)? {
            match change {
                Change::Row(row) => {
                    outline.touched.insert(reader.table(row.table).name.to_ascii_lowercase());
                }
                Change::Schema(step) => outline.add_step(&step),
                Change::Request { id, response } if id.client.starts_with(REPLAY_CLIENT_PREFIX) => {
                    outline.keys.push(id);
                    outline.decision = Decision::decode(response);
                }
                Change::Request { id, response } => outline.requests.push((id, response.into())),
                Change::Sequence { .. } | Change::Setting { .. } => {}
            }
        }
        Ok(outline)
    }

    /// If this is a replay.
    pub fn link(&self) -> Option<Link> {
        if let Some(Decision::Replay(link)) = &self.decision { Some(*link) } else { None }
    }

    /// The version of the held commit that this decides.
    pub fn held_version(&self) -> Option<Version> {
        self.keys.last().map(|key| Version(key.sequence))
    }

    fn add_step(&mut self, step: &SchemaStep) {
        self.has_steps = true;
        if matches!(step, SchemaStep::Drop(_) | SchemaStep::Alter { dropped_column: Some(_), .. }) {
            self.dropped.extend(step.tables().into_iter().map(str::to_ascii_lowercase));
        }
        if let SchemaStep::Create(object) = step {
            let content = ModuleCall::of(&object.sql).and_then(|call| call.option("content"));
            self.indexed
                .extend(content.filter(|it| !it.is_empty()).map(|it| it.to_ascii_lowercase()));
        }
        match step {
            SchemaStep::Create(object) | SchemaStep::Drop(object) => {
                self.touched.insert(object.table.to_ascii_lowercase());
            }
            SchemaStep::Alter { objects, .. } => {
                for (was, is) in objects {
                    let old = was.table.to_ascii_lowercase();
                    let new = is.table.to_ascii_lowercase();
                    if was.kind == ObjectKind::Table && old != new {
                        self.renames.push((old.clone(), new.clone()));
                    }
                    self.touched.extend([old, new]);
                }
            }
        }
    }

    /// Adds the names that `tables` had before this body.
    pub fn add_former_names(&self, tables: &mut BTreeSet<String>) {
        for (old, new) in self.renames.iter().rev() {
            if tables.contains(new) {
                tables.insert(old.clone());
            }
        }
    }
}
