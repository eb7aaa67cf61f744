//! Errors that another session's lock, a schema change or an unreadable value causes.

use syncline_base::codes;
use syncline_base::error::Error;

use super::pair::Pair;
use super::sides::{Side, Sides};
use crate::endpoint::Engine;

pub(super) fn is_contention(error: &Error) -> bool {
    matches!(error.code(), codes::ENDPOINT_BUSY | codes::ENDPOINT_CONFLICT)
}

/// Another session's lock on one table.
pub(super) fn locked_in(side: Side, pair: &Pair, cause: &Error) -> Error {
    let message = format!("{} is locked in {side:?}: {}", pair.name(), cause.message());
    Error::retry(codes::ENDPOINT_BUSY, message)
        .hint(cause.hint_text().to_owned())
        .with_table(pair.name())
}

/// SQLite reports a lock only after it has waited for its full timeout, and its lock is on the whole file.
pub(super) fn has_server(sides: &Sides<'_>) -> bool {
    sides.a.engine() != Engine::Sqlite || sides.b.engine() != Engine::Sqlite
}

/// Whether a read has failed because of a value. A write that fails with this code holds its row instead.
pub(crate) fn is_unreadable(error: &Error) -> bool {
    error.code() == codes::ROW_REFUSED
}
