//! Syncline's own tables, which are written in the same transaction as the rows.
//!
//! | module | stores |
//! | --- | --- |
//! | [`state`] | position, lineage and digests; defines all the tables |
//! | [`log`] | the commits |
//! | [`held`] | commits that were undone |
//! | [`requests`], [`request_statements`] | responses by idempotency key |

pub(super) mod held;
pub(super) mod log;
pub(super) mod request_statements;
pub(super) mod requests;
pub(super) mod state;
