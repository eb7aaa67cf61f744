//! Lets a new `run` wait for the one that uses its backup, and tells an old one that it has been replaced.
//!
//! A `run` cannot stop another machine's application. So it announces a *lease*, a small object below `leases/`, and lists
//! the others. Of two that start together, at least one sees the other, without a conditional write.
//!
//! ```text
//! announce ─► list ─┬─► no other is live: hold, renew every 10 s ─► release
//!    ▲              └─► withdraw ─► only list, until all look dead ─┐
//!    └──────────────────────── a random pause ──────────────────────┘
//! ```
//!
//! A holder that was frozen or cut off may find that a *successor* has taken its lease, and then ends its command.
//!
//! A lease only prevents and shortens overlaps. The rules of [`standing`](super::standing) keep the commits of both runs.
//!
//! | file | subject |
//! | --- | --- |
//! | `note` | the object |
//! | `holder` | renews and releases one |
//! | `succession` | takes the lease of another `run`, and finds the one that has taken ours |
//! | `unbroken` | whether the holder may answer clients through a published port |
//! | `waiter` | judges the others, and takes the leases of several locations |

mod holder;
mod note;
mod succession;
mod unbroken;
mod waiter;

pub use holder::{Lease, LeaseHealth, LeaseState};
pub(super) use note::is_lease;
pub use waiter::{LeaseRequest, acquire};
