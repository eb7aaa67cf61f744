//! What was undone or not applied: kept, listed, replayable, never dropped silently.

use syncline_base::change::{Commit, Timestamp};
use syncline_base::error::Result;

use super::connect::StoreSession;
use super::parameter::{bytes, int, text};
use super::state::number;
use crate::Parts;

/// Keeps a commit with its parts.
pub(crate) fn hold(
    session: &mut StoreSession,
    commit: &Commit,
    reason: &str,
    at: Timestamp,
    parts: Parts<'_>,
) -> Result<()> {
    let sql = "INSERT INTO _syncline_held (at, reason, bytes, frame) VALUES ($1, $2, $3, $4) \
               RETURNING id";
    let frame = commit.frame();
    let length = int(frame.len() as u64);
    let rows = session.query(sql, &[int(at.0), text(reason), length, bytes(frame)])?;
    let id = number(&rows[0], 0);
    for index in 0..commit.parts() {
        let sql = "INSERT INTO _syncline_held_part (held, body) VALUES ($1, $2)";
        session.execute(sql, vec![int(id), bytes(&parts(commit, index)?)])?;
    }
    Ok(())
}
