//! Locks, and transactions over several databases.

mod locks;
mod spanning;
