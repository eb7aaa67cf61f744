//! The backups of all databases of a node or a cluster, below one parent location.
//!
//! ```text
//! PARENT/main/…                     a database of the configuration
//! PARENT/acme.f2bacbc9651a9f98/…    a placed database
//! PARENT/databases.list/…           which placed databases exist, and which are dropped
//! ```
//!
//! | file | subject |
//! | --- | --- |
//! | `list` | the list of placed databases |
//! | `trace` | what one backup's commits say about transactions over several databases |
//! | `cut` | the versions at which all those transactions are whole |
//! | `halves` | the transactions of which one database alone has lost its part |

mod cut;
mod halves;
mod list;
mod trace;

pub use cut::{Fate, Member, PreparedParts, cut_together};
pub use halves::{Cuts, Halves, History, halves_in};
pub use list::{DatabaseList, Lists, folder_of, name_in_folder, placement_of};
pub use trace::Trace;
