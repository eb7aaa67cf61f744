//! Commits through a queue. Offsets are hints, and positions decide: a message that comes twice has no second effect,
//! and one that never came shows as a gap.
//!
//! ```text
//! origin ─► forwarder ─► topic of commits ─► consumer ─► delivery, a Source for the copy
//!               ▲                                │
//!               └─────── topic of reports ◄──────┘
//! ```
//!
//! `transport::shipment` has the messages, and decides whether one fits a copy. A message only ever extends a copy:
//! whatever undoes or replaces rows is checked with a node directly.
//!
//! | file | subject |
//! | --- | --- |
//! | `origin`, `backing_origin`, `forwarder` | reading a log, and publishing it |
//! | `consumer`, `delivery`, `upstream` | following the queue, and a node where the queue fails |
//! | `threads`, `heartbeat` | what runs beside a database, and how often |
//! | `status` | the queue and the destinations, as an operator sees them |

pub(super) mod backing_origin;
mod consumer;
pub(crate) mod delivery;
pub(crate) mod forwarder;
pub(crate) mod heartbeat;
pub(crate) mod origin;
pub(super) mod status;
mod threads;
mod upstream;

pub(super) use threads::{load_hints, save_hints, start};
pub(super) use upstream::follow_queue;
