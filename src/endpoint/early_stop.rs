//! Ending a read before its end: the sink fails with [`stop_reading`], and whoever began the read asks [`reached_end`].

use crate::error::{Error, Result};

const ENOUGH: &str = "READ_ENOUGH";

/// Fails, from within a sink, because nothing more is wanted.
pub fn stop_reading() -> Error {
    Error::retry(ENOUGH, "these rows are enough")
}

/// Whether a read got to its end; false if its sink had [`stop_reading`].
pub fn reached_end(read: Result<()>) -> Result<bool> {
    match read {
        Err(error) if error.code() == ENOUGH => Ok(false),
        read => read.map(|()| true),
    }
}
