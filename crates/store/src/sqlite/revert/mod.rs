//! Makes tables equal to those of another copy, in one commit.
//!
//! | module | purpose |
//! | --- | --- |
//! | [`selection`] | which tables are meant, and one digest over their schema and rows |
//! | [`indexes`], [`counters`] | the full-text indexes and the AUTOINCREMENT counters that belong to those tables |
//! | [`table_copy`] | a table under another name |
//! | [`find`], [`unique`] | writes the difference as the body of a commit, in an order that unique indexes accept |
//! | [`dependents`] | the views, triggers and foreign keys that must keep working |
//! | [`commit`] | applies it in the open unit, between two checks of that digest |
//!
//! Of Syncline's own tables, only the notes of a live mirror are touched. Stored responses stay, and no AUTOINCREMENT
//! counter falls.

mod commit;
mod counters;
mod dependents;
mod find;
mod indexes;
mod selection;
mod table_copy;
mod unique;

pub use commit::NextPart;
pub use selection::{RevertPlan, TableSelection};
