//! Makes `syncline_position()` agree with the rows that its statement reads outside a transaction.
//!
//! The position that the node publishes can change between a look at it and the statement's snapshot. So a statement that
//! calls the function gets a pinned snapshot, and the position is read there. Other statements skip that work.

use syncline_base::change::Position;
use syncline_base::error::Result;
use syncline_store::sqlite::ReadConnection;

/// Whether the statement may call the function. Views cannot call it, so the text is enough.
pub(super) fn is_mentioned_in(sql: &str) -> bool {
    // This runs for every read, so it jumps between underscores instead of tokenizing.
    sql.match_indices('_').any(|(at, _)| {
        let name = sql.get(at.saturating_sub("syncline".len())..at + "_position".len());
        name.is_some_and(|name| name.eq_ignore_ascii_case("syncline_position"))
    })
}

/// Pins a snapshot, and makes the function return its position.
pub(super) fn pin_snapshot(reader: &mut ReadConnection) -> Result<Position> {
    let position = reader.pin_snapshot()?;
    reader.context.stream().position = position;
    Ok(position)
}

/// Ends a transaction's snapshot.
pub(super) fn end_snapshot(reader: &ReadConnection) -> Result<()> {
    if reader.db.is_autocommit() { Ok(()) } else { reader.db.execute_batch("ROLLBACK") }
}
