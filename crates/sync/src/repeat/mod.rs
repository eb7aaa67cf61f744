//! Repeats rounds: opens the two sides, waits between rounds, and reconnects after errors.
//!
//! A [`task::SyncTask`] names the sides. `polling` runs its rounds at an interval, and `log` as A's log demands. Both ask
//! `errors` whether to try again, and tell an observer what has happened, so the command line only prints.

mod connection;
pub mod errors;
pub mod log;
pub mod open;
pub mod polling;
pub mod task;
