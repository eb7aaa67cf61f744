//! The last stage of a round: what a sync remembers, and what a site reports to its centre.
//!
//! [`keep`] stores the entries, in B or in a file: each table's [`position`], its held rows and its `sources`, the
//! `stamp` of `--log`, and whether a cut-over has `finished`. `reporter` claims a site under its `identity`, and
//! `filled` finds the columns that a site has stopped filling.

pub(super) mod filled;
pub(crate) mod finished;
mod identity;
pub(super) mod keep;
pub(super) mod position;
pub(crate) mod reporter;
pub(super) mod sources;
pub(super) mod stamp;
