//! Stops a read early: the sink fails with [`stop_reading`], and the caller checks [`reached_end`].

use syncline_base::codes;
use syncline_base::error::{Error, Result};

const ENOUGH: &str = codes::READ_ENOUGH;

/// Fails, from within a sink, because nothing more is wanted.
pub(crate) fn stop_reading() -> Error {
    Error::retry(ENOUGH, "these rows are enough")
}

/// Whether a read ran to its end; false after [`stop_reading`].
pub(crate) fn reached_end(read: Result<()>) -> Result<bool> {
    match read {
        Err(error) if error.code() == ENOUGH => Ok(false),
        read => read.map(|()| true),
    }
}
