//! The commits that this node holds, in its copy or in the held store. `engine::held` decides what becomes of them.

use syncline_base::change::{
    BodyReader, Change, Decoder, Position, RowNote, SchemaStep, Timestamp, ValueRef, Version,
};
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_store::Source;
use syncline_store::sqlite::HeldCommit;

use super::Database;
use crate::replica::held_store::{self, HELD_STORE_IDS};
use crate::state::lock;
use crate::write::replay::{Recheck, check_sent};

/// Lines of detail that are shown of one held thing.
pub(crate) const DETAIL: usize = 1000;

/// In the reason of a commit that needs a row which a discarded or resolved commit had inserted. That commit is gone, so
/// nothing else could tell.
pub(crate) const ORPHAN_NOTE: &str = "; it builds on a commit that was discarded or resolved";

/// The same for a commit that only has the value of such a row's key.
pub(crate) const MENTION_NOTE: &str = "; it may refer to a row that was discarded or resolved";

/// One held commit.
#[derive(Debug, Clone)]
pub struct Held {
    /// Its id in this copy.
    pub id: i64,
    /// When it was held.
    pub at: Timestamp,
    /// Why: begins with `undone`, `fenced`, `poison` or `conflict`. A commit that needs no decision has
    /// `; never acknowledged` in it.
    pub reason: String,
    /// The position it had.
    pub position: Position,
    /// How many entries its commit has.
    pub changes: u64,
    /// Its changes in words (one line each), when asked for.
    pub detail: Vec<String>,
}

impl Database {
    /// Blocks on storage.
    pub(crate) fn count_pending_commits(&self) -> Result<usize> {
        Ok(self.held_headers()?.iter().filter(|(_, held)| held.is_pending()).count())
    }

    /// `each` gets every commit with its bodies, under the id that users see. Blocks on storage.
    pub(crate) fn map_held_commits<T>(
        &self,
        mut each: impl FnMut(&HeldCommit, &[Vec<u8>]) -> Result<T>,
    ) -> Result<Vec<T>> {
        let mut all: Vec<T> = self.with_reader(|reader| {
            let held = reader.held()?;
            held.iter().map(|held| each(held, &reader.held_bodies(held)?)).collect()
        })?;
        if let Some(store) = held_store::existing(self.options())? {
            for held in store.held()? {
                let bodies = store.held_bodies(&held)?;
                all.push(each(&HeldCommit { id: held.id + HELD_STORE_IDS, ..held }, &bodies)?);
            }
        }
        Ok(all)
    }

    /// The held commits of the copy and of the separate store, with the ids that users see. Blocks on storage.
    pub(crate) fn held_headers(&self) -> Result<Vec<(i64, HeldCommit)>> {
        let in_copy = self.with_reader(|reader| reader.held())?;
        let mut all: Vec<_> = in_copy.into_iter().map(|held| (held.id, held)).collect();
        all.extend(self.headers_in_held_store()?);
        Ok(all)
    }

    /// The held commits that are kept outside the copy.
    pub(crate) fn headers_in_held_store(&self) -> Result<Vec<(i64, HeldCommit)>> {
        let entries = held_store::entries(self.options())?;
        Ok(entries.into_iter().map(|held| (held.id + HELD_STORE_IDS, held)).collect())
    }

    /// Where the history of `position` left this one. What was undone here is held, and each commit names
    /// the chain that it continued: so it is known, or nothing is said.
    pub(crate) fn fork_of(&self, position: Position) -> Result<Option<Position>> {
        let held = self.held_headers()?.into_iter().map(|(_, held)| held);
        let chain_at = |version: Version| self.with_reader(|reader| reader.chain_at(version));
        Ok(held_store::find_fork(held, position.chain, chain_at)?.map(|(version, chain)| {
            let epoch = lock(&self.shared().lineage).at(version).map(|entry| entry.epoch);
            Position { epoch: epoch.unwrap_or_default(), version, chain, ..Position::default() }
        }))
    }

    /// With its changes in words. Blocks on storage.
    pub(crate) fn show_held_commit(&self, id: i64) -> Result<Held> {
        let (held, bodies) = self.held_one(id)?;
        Ok(Held { id, ..describe(&held, &bodies, DETAIL)? })
    }

    /// Blocks on storage.
    pub(crate) fn discard_held_commit(&self, id: i64) -> Result<()> {
        if id > HELD_STORE_IDS {
            return held_store::discard(self.shared(), id).map_err(|it| with_own_id(it, id));
        }
        self.with_replica(move |replica| {
            replica.store.discard(id)?;
            replica.publish_held()
        })
    }

    /// Adds `note` to the reasons of these commits. Blocks on storage.
    pub(crate) fn amend_reasons(&self, ids: Vec<i64>, note: &'static str) -> Result<()> {
        let (in_store, in_copy): (Vec<_>, Vec<_>) =
            ids.into_iter().partition(|id| *id > HELD_STORE_IDS);
        if !in_store.is_empty() {
            held_store::amend(self.shared(), &in_store, note)?;
        }
        if in_copy.is_empty() {
            return Ok(());
        }
        self.with_replica(move |replica| replica.store.amend_held(&in_copy, note))
    }

    pub(crate) fn held_one(&self, id: i64) -> Result<(HeldCommit, Vec<Vec<u8>>)> {
        if id > HELD_STORE_IDS {
            let store = held_store::existing(self.options())?.ok_or_else(|| unknown(id))?;
            let held = store.held_one(id - HELD_STORE_IDS).map_err(|it| with_own_id(it, id))?;
            return store.held_bodies(&held).map(|bodies| (held, bodies));
        }
        self.with_reader(|reader| {
            let held = reader.find_held(id)?.ok_or_else(|| unknown(id))?;
            reader.held_bodies(&held).map(|bodies| (held, bodies))
        })
    }

    /// Replays the body of a commit that another node held: at the writer.
    ///
    /// `REPLAY_INVALID` if it is no body, or holds nothing; `STEP_REFUSED` if a schema step does something else
    /// than it says.
    pub async fn replay(&self, body: Vec<u8>) -> Result<Position> {
        check_sent(&body)?;
        self.commit_command(move |leader| leader.replay(&body, Recheck::default())).await
    }
}

/// The held store's own error would name the id without the offset.
fn with_own_id(error: Error, id: i64) -> Error {
    if error.code() == codes::HELD_UNKNOWN { unknown(id) } else { error }
}

/// With at most `most` lines of detail.
pub(crate) fn describe(held: &HeldCommit, bodies: &[Vec<u8>], most: usize) -> Result<Held> {
    let (mut changes, mut detail) = (0, Vec::new());
    let mut reader = BodyReader::default();
    let (mut before, mut after) = (Vec::new(), Vec::new());
    for body in bodies {
        let mut decoder = Decoder(body);
        while let Some(change) = reader.next(&mut decoder)? {
            if change.awaits_quorum() {
                continue;
            }
            changes += 1;
            if detail.len() < most {
                if let Change::Row(row) = &change {
                    row.values(&mut before, &mut after)?;
                }
                detail.push(in_words(&change, &reader, &before, &after));
            }
        }
    }
    Ok(Held {
        id: held.id,
        at: held.at,
        reason: held.reason.clone(),
        position: held.commit.position(),
        changes,
        detail,
    })
}

fn in_words(
    change: &Change<'_>,
    reader: &BodyReader,
    before: &[ValueRef<'_>],
    after: &[ValueRef<'_>],
) -> String {
    match change {
        Change::Row(row) => row_in_words(&reader.table(row.table).name, before, after),
        Change::Schema(step) => step_in_words(step),
        note if note.is_vacuum() => "VACUUM".into(),
        note if note.compacts_to().is_some() => "compact the log".into(),
        note if note.is_analyze() => "ANALYZE".into(),
        _ if change.note() == Some(RowNote::Ignores) => "  with OR IGNORE".into(),
        _ if change.note() == Some(RowNote::Fired) => "  which fired a trigger".into(),
        Change::Sequence { table, after, .. } => format!("sequence of {table}: {after:?}"),
        Change::Setting { name, after, .. } => format!("{name} = {after}"),
        Change::Request { id, .. } => format!("request {}, {}", id.client, id.sequence),
    }
}

fn row_in_words(table: &str, before: &[ValueRef<'_>], after: &[ValueRef<'_>]) -> String {
    match (before, after) {
        ([], _) => format!("insert into {table}: {}", list(after)),
        (_, []) => format!("delete from {table}: {}", list(before)),
        _ => format!("update {table}: {} -> {}", list(before), list(after)),
    }
}

pub(crate) fn step_in_words(step: &SchemaStep) -> String {
    match step {
        SchemaStep::Create(object) => format!("schema: {}", object.sql),
        SchemaStep::Drop(object) => {
            format!("schema: drop {} {}", object.kind.as_str(), object.name)
        }
        SchemaStep::Alter { objects, .. } => {
            let names: Vec<_> = objects.iter().map(|(_, after)| after.sql.as_str()).collect();
            format!("schema: now {}", names.join("; "))
        }
    }
}

pub(crate) fn unknown(id: i64) -> Error {
    Error::invalid(codes::HELD_UNKNOWN, format!("nothing is held under the id {id}"))
        .hint("`syncline held list` shows the ids")
}

pub(crate) fn value_in_words(value: ValueRef<'_>) -> String {
    match value {
        ValueRef::Null => "NULL".to_owned(),
        ValueRef::Integer(i) => i.to_string(),
        ValueRef::Real(r) => format!("{r:?}"),
        ValueRef::Text(t) if t.len() > 60 => {
            format!("{:?}…", t.chars().take(60).collect::<String>())
        }
        ValueRef::Text(t) => format!("{t:?}"),
        ValueRef::Blob(b) => format!("blob of {} bytes", b.len()),
    }
}

fn list(values: &[ValueRef<'_>]) -> String {
    format!("({})", values.iter().copied().map(value_in_words).collect::<Vec<_>>().join(", "))
}
