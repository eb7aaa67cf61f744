//! Makes tables equal to those of another copy, in one commit.
//!
//! | module | purpose |
//! | --- | --- |
//! | [`selection`] | which tables are meant, and one digest over their schema and rows |
//! | [`find`] | writes the difference as the body of a commit |
//! | [`commit`] | applies it in the open unit, between two checks of that digest |
//!
//! Syncline's own tables and stored responses are never touched, and no AUTOINCREMENT counter falls.

mod commit;
mod find;
mod selection;

pub(crate) use commit::NextPart;
pub(crate) use selection::{RevertPlan, TableSelection};
