//! Lets a new `run` wait for the one that uses its backup.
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
//! A lease only prevents overlaps. Nothing relies on it for correctness: the rules of [`standing`](super::standing) do that.
//!
//! | file | subject |
//! | --- | --- |
//! | `note` | the object |
//! | `holder` | renews and releases one |
//! | `waiter` | judges the others, and takes the leases of several locations |

mod holder;
mod note;
mod waiter;

pub(crate) use holder::{Lease, LeaseHealth, LeaseState};
pub(super) use note::is_lease;
pub(crate) use waiter::{LeaseRequest, acquire};
