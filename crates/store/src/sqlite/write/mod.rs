//! Makes new commits on the writer.
//!
//! | module | purpose |
//! | --- | --- |
//! | [`group`] | the transaction: many units, one sync |
//! | [`run`] | runs a client's statement in a unit |
//! | [`schema_steps`] | captures schema changes |
//! | [`dropped_parents`], [`orphans`], [`written_orphans`] | defers the foreign-key actions of DROP TABLE until COMMIT |
//! | [`replay`] | commits a held commit again |
//! | [`restate`] | adopts or repairs rows that were changed externally |
//! | [`rowids`] | switches a database to format 2 |
//! | [`rows`], [`keyed_table`] | single rows by key, for merging, locks and prepared transactions |
//! | [`many_writers`], [`writer_share`] | the schemas that many writers accept |
//! | [`generated_keys`] | the keys of repeated statements, of suspended transactions and of many writers |
//! | [`key_order`] | the order of generated keys and times among concurrent transactions |
//! | [`size_limit`], [`size_account`] | `max_size` |

mod dropped_parents;
pub(super) mod generated_keys;
pub(super) mod group;
pub(super) mod key_order;
pub(super) mod keyed_table;
mod lone_drop;
mod many_writers;
mod orphans;
mod replay;
mod restate;
mod rowids;
mod rows;
pub(super) mod run;
mod schema_steps;
pub(super) mod size_account;
mod size_limit;
mod temp_objects;
pub(super) mod writer_share;
mod written_orphans;
