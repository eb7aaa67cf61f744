//! Refuses the writes that could destroy rows of B by mistake.
//!
//! `deletes` is the delete guard. `unequal_keys` and `outgrown_key` catch keys that mean different rows in A and B.
//! `reversed` refuses a swapped A and B. `hidden`, `source_check` and `takeover` protect the rows of other sources. Under
//! `--follow`, `pause` takes a refused table out of the round, so that the others go on.

pub(crate) mod deletes;
pub(crate) mod hidden;
pub(crate) mod outgrown_key;
pub(crate) mod pause;
pub(crate) mod reversed;
pub(crate) mod source_check;
pub(crate) mod takeover;
pub(crate) mod unequal_keys;
pub(crate) mod unreadable;
