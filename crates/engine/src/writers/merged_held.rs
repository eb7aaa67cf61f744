//! Held commits that are no losses. When one of many writers fails over, its old leader undoes and holds what the new
//! one lacks. But the new leader reads from the stream what the old one had published, and repeats its rounds of merging.

use syncline_base::change::{BodyReader, Change, Decoder, ValueRef, Version};
use syncline_base::codes;
use syncline_base::error::Result;
use syncline_protocol::merge::outbox::{CURSOR_KEY, OwnCursor};
use syncline_protocol::merge::state::{self, ORIGINS, WRITERS};
use syncline_store::sqlite::HeldCommit;

use crate::database::Database;
use crate::database::held::ORPHAN_NOTE;

impl Database {
    /// Forgets the held commits whose replay would apply something twice. Blocks on storage.
    pub(crate) fn discard_merged(&self) -> Result<()> {
        if self.shared().merge_state().is_none() {
            return Ok(());
        }
        let all = self.held_headers()?;
        // Other reasons belong to rows that were found by comparing, and were never one commit.
        for (id, held) in
            all.iter().filter(|(_, held)| held.reason.trim_end_matches(ORPHAN_NOTE) == "undone")
        {
            match self.discard_if_merged(*id, held) {
                // The subscriber and a `held list` may both be at it.
                Err(error) if error.code() == codes::HELD_UNKNOWN => {}
                discarded => discarded?,
            }
        }
        Ok(())
    }

    fn discard_if_merged(&self, id: i64, held: &HeldCommit) -> Result<()> {
        if self.is_in_stream(held)? || is_round(held.commit.version(), &self.held_one(id)?.1)? {
            self.discard_held_commit(id)?;
        }
        Ok(())
    }

    fn is_in_stream(&self, held: &HeldCommit) -> Result<bool> {
        let header = held.commit.header();
        let merged = self.merge_rows::<u64>(ORIGINS, Some(header.tag.0 as i64))?.pop();
        Ok(merged.is_some_and(|(_, version)| version >= header.version.0))
    }
}

/// Whether the merger made this commit. It saves its cursor in each, and so does a client's schema step or an operator's
/// decision, but those are the cursor's last transaction.
fn is_round(version: Version, bodies: &[Vec<u8>]) -> Result<bool> {
    let mut reader = BodyReader::default();
    let (mut before, mut after) = (Vec::new(), Vec::new());
    let mut cursor: Option<OwnCursor> = None;
    for body in bodies {
        let mut decoder = Decoder(body);
        while let Some(change) = reader.next(&mut decoder)? {
            if let Change::Row(row) = change
                && reader.table(row.table).name == WRITERS
            {
                row.values(&mut before, &mut after)?;
                if let [ValueRef::Integer(key), ValueRef::Blob(bytes)] = after[..]
                    && key as u64 == CURSOR_KEY
                {
                    cursor = Some(state::decode(bytes)?);
                }
            }
        }
    }
    Ok(cursor.is_some_and(|cursor| cursor.last.is_none_or(|last| last.version != version.0)))
}
