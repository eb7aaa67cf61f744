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
mod replay;
mod restate;
pub(super) mod run;
mod schema_steps;
