//! HEAL: how do we know that a copy parted from its source, and how do we mend it?
//!
//! A ladder; each rung only if the one above cannot do it:
//!
//! | rung | when | what |
//! | --- | --- | --- |
//! | `incremental` | my chain lies on the source's history | the commits since my position |
//! | `rewind` | we share a past that my log still reaches | undo to the fork, hold what was undone, go on |
//! | `diff` | as `full`, and the source is a node | build a new copy from my rows and the ranges that differ |
//! | `full` | no log reaches far enough, or the rows are wrong | copy everything beside the live copy, and switch |
//!
//! The last two are one decision, [`Rung::Full`]. `transport::snapshot` fetches only the ranges that the copy lacks, and it
//! counts as `diff` if more than half was there already.
//!
//! ```text
//! source   1 ── 2 ── 3 ── 4'── 5'     (put back from a backup at 3, then written to)
//! copy     1 ── 2 ── 3 ── 4 ── 5 ── 6
//!                    └ fork: undo 6, 5, 4 (held), then apply 4', 5'
//! ```
//!
//! The fork is found from the lineages in one step; only where a database repeated its own epoch's
//! numbers with other content does a search by chain follow, in the steps of a bisection.
//!
//! # What only this copy has
//!
//! A full copy replaces rows that may be nowhere else: a reader that was filled after a backup was made has
//! them, and its log does not. So [`only_in`] is asked before anything is replaced:
//!
//! ```text
//! source        1 ── 2                            (put back from a backup at 2)
//! copy          1 ── 2 ── 3 ── 4 ── 5 ── 6        log from 3 on: the commits 3 to 6 are held
//!               (        5        ) ── 6          log from 6 on: rows are compared with those at 2
//! ```
//!
//! A copy that is behind on the same history has nothing of its own, whatever its log lacks.
//!
//! # Files
//!
//! `ladder` chooses the rung, `restore` recognises a database that was put back, `recount` judges stored rows, and
//! `schedule` says when to check. All of them only decide: the engine acts.
//!
//! Left out: mending rows in place. `diff` saves traffic, but it reads the whole copy and writes a new one.

mod ladder;
pub mod recount;
pub mod restore;
pub mod schedule;

pub use ladder::step_ahead;
pub use ladder::{Only, RUNGS, Rung, Side, next_step, only_in};
