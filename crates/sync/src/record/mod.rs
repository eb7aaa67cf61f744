//! What a sync remembers.
//!
//! [`keep`] stores the entries, in B or in a file: each table's [`position`], its [`held`] rows, its [`sizes`] and its
//! [`sources`], the [`stamp`] of `--log`, and whether a cut-over has [`finished`].

pub(crate) mod finished;
pub(crate) mod held;
pub(crate) mod keep;
pub(crate) mod position;
pub(crate) mod sizes;
pub(crate) mod sources;
pub(crate) mod stamp;

use std::time::{SystemTime, UNIX_EPOCH};

/// Seconds of Unix time.
pub(crate) fn now() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_secs())
}
