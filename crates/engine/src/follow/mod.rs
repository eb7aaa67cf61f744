//! A reader's side of a database: keeps its replica in step with an upstream.
//!
//! ```text
//! wake, check_every ──► thread ──► follower ──► Upstream ──► Source
//!                                     └───────► Replica: catch up, recount, rebuild, trim
//! ```
//!
//! An unreachable source does not stop reads: the copy reports its age, and the thread retries.

pub(super) mod follower;
pub(super) mod queue_end;
pub(super) mod thread;
