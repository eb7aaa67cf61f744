//! The third stage of a round: refuses the writes that could destroy rows of B by mistake.
//!
//! `deletes` is the delete guard, and `limit` has its rules. `unequal_keys`, `outgrown_key` and [`key_collisions`] catch keys that mean different
//! rows in A and B. `hidden` and `source_check` protect the rows of other sources. Under `--follow`, `pause` takes a
//! refused table out of the round, so that the others go on.

pub(super) mod deletes;
pub(super) mod hidden;
pub(super) mod key_collisions;
pub(super) mod limit;
pub(super) mod obstacles;
pub(super) mod outgrown_key;
pub(super) mod pause;
pub(super) mod permit;
pub(super) mod source_check;
pub(super) mod unequal_keys;
pub(super) mod unreadable;
