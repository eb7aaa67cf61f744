//! One writer and its readers over a shared backing database.
//!
//! | backing database | the writer's replica | what shows a restore |
//! | --- | --- | --- |
//! | a SQLite file | is that file, or lies beside it | the position, which file lies at the path, and whether it fits its WAL |
//! | a server | lies in memory or in the data directory | the position alone |
//!
//! | file | subject |
//! | --- | --- |
//! | `open`, `promote`, `upstream` | starting as the writer, by promotion, or as a reader |
//! | `epoch` | the lease, and taking the next epoch |
//! | `backing` | the three kinds of backing database |
//! | `condition` | how the replica relates to it |
//! | `backed_leader` | a commit over replica and backing database |
//! | `fence`, `reports` | noticing another writer or a restore, by itself or from a reader |
//! | `mark`, `file` | noticing a restore at start; replacing a SQLite file safely |
//! | `wal_base` | whether a main file belongs to its WAL |
//! | `resolve` | deciding a restore |
//! | `stop` | saving the commits that a stopping writer cannot flush |
//! | `unused_copy` | the held entries and lost commits in copies that the node no longer uses |
//! | `commit_recovery` | a COMMIT whose answer was lost |
//! | `external_writes` | rows that other programs changed |
//! | `checkpointer` | background work: checkpoints, the mark, trimming |

mod backed_leader;
mod backing;
mod checkpointer;
mod commit_recovery;
mod condition;
mod epoch;
mod external_writes;
mod fence;
mod file;
mod mark;
mod open;
mod promote;
mod reports;
mod resolve;
mod stop;
mod unused_copy;
mod upstream;
mod wal_base;

pub(super) use epoch::data_dir_in_use;
pub(super) use external_writes::verify;
pub(super) use file::{check_file_system, is_missing};
pub(super) use mark::{forget_blank_mark, forget_mark};
pub(super) use open::open_writer;
pub(super) use promote::promote;
pub(super) use resolve::resolve;
pub(super) use upstream::{listen, new_follower, upstream, warn_if_last_writer};
