//! Transactions over several databases while nodes are killed.

mod bank;
