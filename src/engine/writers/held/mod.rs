//! The transactions that lost in a merge. Writers that agree hold the same ones, under the same ids.
//!
//! A *decision* closes an entry: a replay, a resolution or a discard. It is an ordinary transaction of this writer that
//! ends with `Operation::Discard`, so the stream's order picks the winner among racing decisions. An entry stays listed
//! until its decision is read back. `protocol::merge` decides what a replay may write; this module commits the result.
//!
//! | file | subject |
//! | --- | --- |
//! | `list`, `rows`, `hazards`, `sql` | reading entries, at a writer or its followers |
//! | `decision` | what all decisions share; discards |
//! | `replay`, `bulk` | replaying one entry, or all |
//! | `resolve` | other statements in an entry's place |

pub(in crate::engine) mod bulk;
mod decision;
mod hazards;
pub(in crate::engine) mod list;
pub(in crate::engine) mod replay;
mod resolve;
pub(in crate::engine) mod rows;
mod sql;
