//! Replays a held commit at the leader: once only, and without overwriting newer writes.
//!
//! The store compares each changed row with its before-image. But a step that drops a table or a column has no images of
//! what it destroys. Such a commit is replayed only if the log proves that its tables are as it found them:
//!
//! ```text
//! undone history   fork ── A ── B ── C        C drops t
//! this history     fork ── x ── A' ── y ── B' ── z
//! ```
//!
//! A and B must have been replayed in order, and x, y and z must not touch t. The key of each replay names the held
//! commit and its predecessor, so the proof follows those links back to the fork.

use std::collections::BTreeSet;

use xxhash_rust::xxh3::xxh3_64;

use super::leader::Leader;
use super::unacknowledged::Unacknowledged;
use crate::change::{
    BodyReader, BodyWriter, Chain, Change, Commit, Decoder, Encoder, ObjectKind, RequestId,
    SchemaStep, Version,
};
use crate::codes;
use crate::engine::state::commit_kind::CommitKind;
use crate::error::{Error, Kind, Result};
use crate::store::Source;
use crate::store::sqlite::SqliteStore;

/// Starts the client name in the idempotency key of a replay.
const REPLAY_CLIENT_PREFIX: &str = "syncline-replay-";

/// Other writes wait for a proof, so it reads no more of the log than this.
const MAX_PROOF_COMMITS: usize = 10_000;
const MAX_PROOF_BYTES: usize = 256 << 20;

/// Adds an idempotency key to the body of a held commit, so that a repeated replay has no second effect.
///
/// The key is replicated and undone with the replay. It includes the chain, because two commits can have equal bodies.
/// Its response is the commit's [`Link`].
pub(crate) fn with_replay_key(body: Vec<u8>, held: &Commit) -> Vec<u8> {
    let client = format!("{REPLAY_CLIENT_PREFIX}{}-{:x}", held.chain(), xxh3_64(&body));
    let link = [held.header().previous.0.to_be_bytes(), held.chain().0.to_be_bytes()].concat();
    let mut writer = BodyWriter(Encoder(body));
    writer.request(&RequestId { client, sequence: held.version().0 }, &link);
    writer.0.0
}

/// The place of a held commit in the history that was undone.
#[derive(Clone, Copy)]
struct Link {
    previous: Chain,
    chain: Chain,
}

impl Link {
    fn decode(bytes: &[u8]) -> Option<Link> {
        let (previous, chain) = bytes.split_first_chunk::<16>()?;
        Some(Link {
            previous: Chain(u128::from_be_bytes(*previous)),
            chain: Chain(u128::from_be_bytes(chain.try_into().ok()?)),
        })
    }
}

/// What a replay needs to know of a body. Table names are in lower case.
#[derive(Default)]
struct Outline {
    /// A replay that was undone and replayed again has several keys. The link is that of the last one.
    keys: Vec<RequestId>,
    link: Option<Link>,
    /// Tables that it drops, or drops a column from.
    dropped: BTreeSet<String>,
    /// Tables whose rows, definition, indexes or triggers it changes.
    touched: BTreeSet<String>,
    /// Old and new table names, in order.
    renames: Vec<(String, String)>,
}

impl Outline {
    fn of(body: &[u8]) -> Result<Outline> {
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
                    outline.link = Link::decode(response);
                }
                Change::Request { .. } | Change::Sequence { .. } | Change::Setting { .. } => {}
            }
        }
        Ok(outline)
    }

    fn add_step(&mut self, step: &SchemaStep) {
        if matches!(step, SchemaStep::Drop(_) | SchemaStep::Alter { dropped_column: Some(_), .. }) {
            self.dropped.extend(step.tables().into_iter().map(str::to_ascii_lowercase));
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
    fn add_former_names(&self, tables: &mut BTreeSet<String>) {
        for (old, new) in self.renames.iter().rev() {
            if tables.contains(new) {
                tables.insert(old.clone());
            }
        }
    }
}

impl dyn Leader {
    /// Applies the entries of a commit as a new one, if everything is as it was before it.
    pub fn replay(&mut self, body: &[u8]) -> Result<Unacknowledged> {
        let outline = Outline::of(body)?;
        for key in &outline.keys {
            if self.store().answered(key)?.is_some() {
                // The earlier replay may still be unacknowledged. The current position includes it.
                self.flush()?;
                self.confirm()?;
                return Ok(Unacknowledged::new(self.store().position(), false));
            }
        }
        self.commit_without_side_effects(CommitKind::Replay, |draft| {
            ensure_drops_nothing_newer(draft.store, &outline)?;
            draft.store.replay_entries(body, draft.shared.now()).map_err(replay_conflict)
        })
    }
}

fn ensure_drops_nothing_newer(store: &mut SqliteStore, held: &Outline) -> Result<()> {
    let Some(first) = held.dropped.first() else { return Ok(()) };
    let unproven = || unsafe_drop(first, "the log does not prove that the table is as it was then");
    // A node of release 0.3.0 sends no link.
    let mut wanted = held.link.ok_or_else(unproven)?.previous;
    let mut tables = held.dropped.clone();
    held.add_former_names(&mut tables);

    let head = store.position();
    if head.chain == wanted {
        return Ok(());
    }
    let mut bytes = 0;
    for before in (0..head.version.0).rev().take(MAX_PROOF_COMMITS).map(Version) {
        if store.chain_at(before)?.is_none() {
            break;
        }
        let commit = store.after(before, 1)?.into_iter().next();
        let commit = commit.filter(|it| it.version() == before.next()).ok_or_else(unproven)?;
        let mut body = if commit.parts() == 0 { commit.body().to_vec() } else { Vec::new() };
        for index in 0..commit.parts() {
            if bytes + body.len() <= MAX_PROOF_BYTES {
                body.extend(store.part(commit.version(), index)?);
            }
        }
        bytes += body.len();
        if bytes > MAX_PROOF_BYTES {
            break;
        }

        let newer = Outline::of(&body)?;
        if let Some(link) = newer.link.filter(|link| link.chain == wanted) {
            wanted = link.previous;
            newer.add_former_names(&mut tables);
        } else if let Some(table) = tables.intersection(&newer.touched).next() {
            let why = "the table has changed since, or an older entry was not replayed first";
            return Err(unsafe_drop(table, why));
        }
        if commit.header().previous == wanted {
            return Ok(());
        }
    }
    Err(unproven())
}

/// Refuses a replay that could destroy data which its transaction never saw.
pub(crate) fn unsafe_drop(table: &str, why: &str) -> Error {
    let message = format!("the held commit drops or rewrites {table:?}, but {why}");
    Error::new(Kind::Conflict, codes::REPLAY_CONFLICT, message).hint(
        "nothing was changed, because newer writes could be lost; compare `syncline held show` with the current \
         rows, make only the changes that you still need with SQL, then discard the entry",
    )
}

/// A malformed body is the sender's error, and must not count as damage to this copy.
pub(crate) fn check_sent(body: &[u8]) -> Result<()> {
    let wrong = |what: &str| {
        Error::invalid(codes::REPLAY_INVALID, format!("the body is not a held commit: {what}"))
            .hint("use `syncline held replay`, which sends what is held")
    };
    let (mut reader, mut decoder) = (BodyReader::default(), Decoder(body));
    let (mut before, mut after) = (Vec::new(), Vec::new());
    let mut changes = 0;
    while let Some(change) = reader.next(&mut decoder).map_err(|error| wrong(error.message()))? {
        if let Change::Row(row) = &change {
            row.values(&mut before, &mut after).map_err(|error| wrong(error.message()))?;
        }
        changes += 1;
    }
    if changes == 0 { Err(wrong("it holds no change")) } else { Ok(()) }
}

fn replay_conflict(error: Error) -> Error {
    if error.code() == codes::STEP_REFUSED {
        return Error::invalid(codes::STEP_REFUSED, error.message()).hint(error.hint_text());
    }
    match error.kind() {
        Kind::Diverged | Kind::Invalid => Error::new(
            Kind::Conflict,
            codes::REPLAY_CONFLICT,
            format!("the held commit conflicts with the current data: {}", error.message()),
        )
        .hint("compare `syncline held show` with the current rows, write only what is still missing, then discard it"),
        _ => error,
    }
}
