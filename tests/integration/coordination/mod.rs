//! Locks, and transactions over several databases, through the program.

mod command;
mod served;
