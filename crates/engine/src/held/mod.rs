//! Held entries: acknowledged writes that the database does not have, kept until somebody *decides* them by a replay, a
//! resolution or a discard. An undone commit that was never acknowledged is listed too, but expires without a decision.
//!
//! All entries are read as one transaction's rows. So they share the groups, the comparison with the current rows, the
//! hazards and who may accept them, the scripts, and the bulk replay. Their origin, which the id tells, only decides where
//! the evidence lies and how a decision is committed:
//!
//! | | *undone* by a failover or restore | *rejected* in a merge |
//! | --- | --- | --- |
//! | is held | by each node that undid it | by all writers, under one id |
//! | a reused key shows | in the log since the fork | in the merge's notes |
//! | is decided | at the node that holds it, which submits it to the leader | at any writer |
//! | only once, by | an idempotency key in the new commit | `Operation::Discard`: the first in the stream wins |
//! | a changed row | is overwritten only by force | is merged by its columns' rules |
//!
//! | file | subject |
//! | --- | --- |
//! | `commands` | what operators call |
//! | `list`, `rows`, `hazards`, `sql` | reading entries |
//! | `overwritten` | refusing a replay whose rows are no longer those that its operator has seen |
//! | `resolve`, `bulk` | other statements in an entry's place; replaying all entries |
//! | `undone`, `submission`, `bulk_undone` | how undone commits depend on each other; deciding one; one after another |
//! | `decision`, `replay` | deciding a rejected transaction |
//!
//! Left out: values for columns that an undone commit lacks. Its images have no column names, so it needs a resolution.

pub(super) mod bulk;
mod bulk_undone;
pub(super) mod commands;
mod decision;
mod hazards;
pub(super) mod list;
pub(super) mod overwritten;
pub(super) mod replay;
mod resolve;
pub(super) mod rows;
mod sql;
pub(super) mod submission;
mod undone;
