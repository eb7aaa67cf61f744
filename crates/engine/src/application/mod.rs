//! A mirror that lives as long as one command: `syncline run`, and `syncline backup FILE`.
//!
//! ```text
//! lock ─► choose the copy: its own, or the backup's ─► provide the file ─► lead ─► judge the file ─► back up
//! ```
//!
//! # Invariants
//!
//! - An existing file is never overwritten, and only set aside after a power loss or a takeover, or as a working copy. A
//!   missing one appears whole or not at all.
//! - A copy is discarded only if the backup has all of its commits, or all that a client was told of.
//! - A file is created empty only if the node has no copy, and the backup was listed and found empty.
//!
//! | file | subject |
//! | --- | --- |
//! | `own_copy` | whether the node's copy or the backup is newer |
//! | `file` | restores or creates the application's file |
//! | `power_loss` | sets a file aside that has lost the end of its WAL |
//! | `takeover` | stores the last commits of a volume that another `run` has left behind |
//! | `session` | the start and the end of such a mirror |
//! | `gate`, `working_file` | behind a published port: holds the answers; makes the file equal to the copy |
//! | `founding` | the first rows of a cluster |
//! | `once` | the backup of a file, also of one with a rollback journal |
//! | `rollback` | recognizes such a file later |

mod file;
mod founding;
mod gate;
mod once;
mod own_copy;
mod power_loss;
mod rollback;
mod session;
mod takeover;
mod working_file;

pub use file::Launch;
pub(crate) use founding::{build_first_copy, prepare_member};
pub use gate::{Application, Gate};
pub use once::back_up_file;
