//! A leader and its followers, each with a disk of its own. Only `roles` names this folder.
//!
//! ```text
//!   leader ── tail, log ──► serve ◄══ fetch: my position ══ upstream ◄── follower's thread
//!                             │   ══ stand and commits ══►  remote_source
//!                           confirm ──► clients that wait
//! ```
//!
//! | file | subject |
//! | --- | --- |
//! | `leader` | commits on this node's disk, shipped before their sync |
//! | `serve`, `confirm` | answering other nodes; counting their confirmations and keeping the roster |
//! | `upstream`, `remote_source` | choosing a node to follow; reading it as a source |
//! | `transitions`, `promote` | starting, stepping down, being sealed; becoming the leader |
//! | `threads` | looking for a later promotion, confirming through a chain, pushing |
//!
//! The rules are in `order::promotion`, `order::succession` and `acknowledge`. Any node can be followed. A writer of
//! the preset `readers` that serves its own file also lists its followers, and joins this system when it hands over.
//!
//! Left out: automatic failover. An operator says who leads.

mod confirm;
mod leader;
mod promote;
mod remote_source;
mod serve;
mod threads;
mod transitions;
mod upstream;

pub(super) use leader::open_roster;
pub(super) use promote::{open, promote, resolve};
pub(super) use threads::start_threads;
pub(super) use transitions::{accept_followers, step_down};
