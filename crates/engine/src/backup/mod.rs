//! A database's side of [backups](syncline_backup), under every preset. Only the leader backs up.
//!
//! | file | subject |
//! | --- | --- |
//! | `source` | acknowledged commits and snapshots, for a backup in this process or in another |
//! | `outside_change` | makes backups take a snapshot after `verify --adopt` or `--repair` |
//! | `thread` | runs a configured backup |
//! | `uplink` | stores the commits for which an application's answers wait |
//! | `status` | what each backup has reported, and how old it is |
//! | `inspect` | lists and checks the configured backup for the console |
//! | `scan` | reads its objects now and then |
//! | `shutdown` | completes the backup before the database closes |
//! | `record` | whether a placed copy may close, and what is remembered of its backup then |
//! | `recover` | starts a database from its backup if no copy exists |
//! | `empty_start` | keeps it from starting empty beside a backup |
//! | `plan` | the versions to which several databases are restored together |
//! | `other_writers` | finds a backup's running writer; closes a former leader's branch |
//! | `revert` | commits the difference of a restore |

mod empty_start;
mod inspect;
mod other_writers;
mod outside_change;
pub(super) mod plan;
pub(super) mod record;
mod recover;
mod revert;
mod scan;
pub(super) mod shutdown;
mod source;
pub(super) mod status;
mod thread;
mod uplink;

pub(super) use empty_start::{
    ensure_reader_may_lead, guard_empty_writer, look_in_time, with_unseen_hint,
};
pub(super) use other_writers::{
    ensure_list_is_abandoned, ensure_no_cluster_wrote, ensure_not_in_use,
};
pub(super) use recover::{has_copy, has_database, recover_as_candidate, recover_at_start};
pub(super) use source::{remove_leftovers, scratch_folder};
pub(super) use thread::{job_of, start};
