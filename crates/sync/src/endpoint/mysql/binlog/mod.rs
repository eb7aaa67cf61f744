//! Reads the binary log of MySQL and MariaDB, as a replica does.
//!
//! ```text
//! packets ──▶ event ──▶ rows ──▶ key
//! framing     unpacks   images   canonical bytes
//! ```
//!
//! The driver can stream a log too, but it trusts lengths, unpacks a whole transaction in memory, and yields no rows if
//! that fails. Here, memory does not depend on the size of a transaction, and a decoder that does not understand its
//! input says so. The watch then compares.
//!
//! Left out: the values of columns outside the key, which a snapshot supplies.

pub(super) mod charset;
pub(super) mod event;
pub(super) mod gtid;
mod input;
pub(super) mod key;
mod login;
mod packets;
pub(super) mod rows;
mod scalar;
pub(super) mod statement;
pub(super) mod stream;
pub(super) mod target;
#[cfg(test)]
mod tests;
