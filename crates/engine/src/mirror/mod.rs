//! The preset `mirror`: a leader whose commits come from a SQLite file that an unchanged application writes.
//!
//! ```text
//! application ─► its file ─► thread: is there news? ─► round, on the writer's thread ─► an ordinary commit
//! ```
//!
//! `store::sqlite::watch` finds the rows. Followers, queues, the feed and backups see a leader like any other.
//!
//! # Invariants
//!
//! 1. **Every commit is a state that the application has committed**, over all mirrored tables, in its order.
//! 2. **The source's faults never reach the copy.** The mirror closes the file and reports them, and reads go on.
//! 3. **A file that does not continue the copy changes no row**, until an operator decides.
//! 4. **Only a recount of the source moves `verified`.**
//!
//! | file | subject |
//! | --- | --- |
//! | `thread` | when a round or a recount runs, and what follows a failure |
//! | `round` | one commit, or a fill under a new epoch |
//! | `linger` | whether the mirror stays connected to the file between rounds |
//! | `form` | when the copies may hold STORED columns as plain ones |
//! | `guard`, `provenance` | which files need an operator's decision; what is remembered for that |
//! | `published`, `attachment` | behind a published port: who may use the file; when the application's bytes may pass |
//! | `deposed` | reports writes to the file of a former mirror |
//! | `state`, `status` | what other threads ask of the mirror; what they see of it |
//! | `preset`, `operations` | how it differs from other leaders; its start, `verify` and `resolve` |
//!
//! Left out: delaying a commit. The application has its answer from SQLite before the mirror has that commit.

pub(super) mod attachment;
mod deposed;
mod form;
mod guard;
mod linger;
mod operations;
mod preset;
mod provenance;
pub(super) mod published;
mod round;
mod state;
pub(super) mod status;
mod thread;

pub(super) use deposed::watch_former_source;
pub(super) use guard::LOST_WAL;
pub(super) use operations::{
    attach, attachment, check_options, detach, ensure_not_taken_from_run, keep_source, published,
    rebuild, verify, wait_for_first_round,
};
pub(super) use preset::BySource;
pub(super) use provenance::{forget_source, was_mirroring};
