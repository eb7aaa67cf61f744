//! Locks, and transactions over several databases.

mod command;
mod locks;
mod served;
mod spanning;
