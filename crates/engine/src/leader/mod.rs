//! A leader and its followers, each with a disk of its own.
//!
//! ```text
//!   leader ── tail, log ──► serve ◄══ fetch: my position ══ upstream ◄── follower's thread
//!                             │   ══ state and commits ══►  remote_source
//!                           confirm ──► clients that wait
//! ```
//!
//! # Invariants
//!
//! 1. **A node syncs before it speaks.** A follower confirms only commits that are on its disk, and a node states a
//!    promise or a roster only after `Membership::change` has synced the member file.
//! 2. **A sealed node confirms nothing of an earlier term.** So the position that it states after its promise bounds
//!    what an old leader can still acknowledge with its help.
//! 3. **A new leader has every acknowledged write**, unless an operator accepts loss. It seals enough nodes first, and
//!    then catches up with the furthest of them. Only a write at the level `memory` can be lost in a crash.
//! 4. **An epoch uses each version once.** A leader begins a new epoch at each start, and after a failed commit.
//! 5. **Safety needs no clock.** Timeouts decide when a node acts or gives up, never whether a follower has a write.
//!
//! # Locks
//!
//! The *role lock* allows one change of role at a time, and is held across requests to other nodes. The lock of
//! `MemberState` covers promises, the roster and confirmations together, and is never held across a request.
//!
//! # Files
//!
//! | file | subject |
//! | --- | --- |
//! | `own_disk_leader` | commits on this node's disk, shipped before their sync |
//! | `serve`, `confirm` | answering other nodes; counting their confirmations and keeping the roster |
//! | `upstream`, `remote_source`, `first_copy` | choosing a node to follow; reading it as a source, or as a file |
//! | `introductions` | learning which addresses in a queue are those of nodes |
//! | `open`, `transitions` | starting in the recorded role; stepping down, being sealed |
//! | `promote`, `election` | becoming the leader on an operator's command; whose acks count then |
//! | `level`, `settings` | changing the acknowledge level on an operator's command; a leader's settings at its followers |
//! | `health`, `status` | what is wrong between leader and followers; what a node reports of them |
//! | `threads` | looking for a later promotion, confirming through a chain, pushing |
//!
//! This folder carries out decisions. The rules are pure functions in `order::promotion`, `order::grant`,
//! `order::succession` and `acknowledge`. Any node can be followed. A writer of the preset `readers` that serves its
//! own file also lists its followers, and joins this system when it hands over.

mod confirm;
mod election;
mod first_copy;
pub(super) mod health;
pub(super) mod introductions;
mod level;
mod open;
pub(super) mod own_disk_leader;
pub(super) mod promote;
mod remote_source;
mod serve;
pub(super) mod settings;
pub(super) mod status;
mod threads;
pub(super) mod transitions;
pub(super) mod upstream;

pub(super) use election::ByHand;
pub(super) use open::{may_return_to_readers, open, open_as_member, return_to_readers};
pub(super) use own_disk_leader::open_roster;
pub(super) use promote::{promote, resolve};
pub(super) use threads::start_threads;
pub(super) use transitions::{accept_followers, step_down, try_lock_role};
pub(super) use upstream::follow_node;
