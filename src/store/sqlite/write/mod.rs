//! Makes new commits on the writer.
//!
//! | module | purpose |
//! | --- | --- |
//! | [`group`] | the transaction: many units, one sync |
//! | [`run`] | runs a client's statement in a unit |
//! | [`schema_steps`] | captures schema changes |
//! | [`replay`] | commits a held commit again |
//! | [`restate`] | adopts or repairs rows that were changed externally |

pub(super) mod group;
pub(super) mod many_writers;
mod replay;
mod restate;
pub(super) mod rows;
pub(super) mod run;
mod schema_steps;
