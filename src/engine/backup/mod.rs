//! A database's side of [backups](crate::backup), under every preset. Only the leader backs up.
//!
//! | file | subject |
//! | --- | --- |
//! | `source` | acknowledged commits and snapshots, for a backup in this process or in another |
//! | `thread` | runs a configured backup |
//! | `status` | how old the newest backed-up moment is |
//! | `recover` | starts a database from its backup if no copy exists |
//! | `revert` | commits the difference of a restore |

mod recover;
mod revert;
mod source;
pub(super) mod status;
mod thread;

pub(super) use recover::{recover_as_candidate, recover_at_start};
pub(super) use source::remove_leftovers;
pub(super) use thread::start;
