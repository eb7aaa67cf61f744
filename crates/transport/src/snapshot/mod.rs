//! Moves a snapshot to another node, and sends only what the receiver lacks: the `diff` and `full` rungs of HEAL.
//!
//! The server writes its snapshot to a temporary file as a *stream* of records, so a slow receiver does not hold its
//! read transaction open. The receiver writes its own copy out in the same way. Both cut their records into ranges, at
//! several levels. A cut depends only on the record before it, so a changed row changes about one range per level.
//!
//! ```text
//! level 2   │                ≠                │        =        │
//! level 1   │    =    │      ≠      │    =    │                      = the receiver has a range with this hash
//! level 0             │ = │ fetch │=│
//! ```
//!
//! The receiver compares hashes from the top down, fetches the rest, and appends it to its *spool*. The next attempt
//! hashes the spool together with the local copy. Resuming is therefore a diff, and works against any snapshot of any
//! node. The spool needs no sync, because damaged bytes match no hash. Each attempt salts the hashes anew, so a
//! collision does not repeat. A receiver that has nothing skips the hashes and reads while the server still writes.
//!
//! | request: kind u8, session, then | response |
//! | --- | --- |
//! | 1 open: receiver, salt (0 for no hashes) | session |
//! | 2 status | total, lowest level |
//! | 3 hashes: level, ranges | (length, hash u64)… for a prefix of the ranges |
//! | 4 read: ranges | total, the bytes of a prefix of the ranges |
//! | 5 finish | encoding, standing, digests |
//!
//! Numbers are varints. A range is its distance from the previous one and its length. `total` is the stream's length
//! plus one, or 0 while the server still writes.
//!
//! # What is left out
//!
//! Checksums and compression belong to the transport, and the store that is filled recounts the digest. Hashes are not
//! kept between attempts: traffic follows the difference, but disk and CPU time follow the size of the database.

mod format;
pub mod pages;
mod receiver;
mod server;
#[cfg(test)]
mod tests;
mod tree;

pub use format::io_failed;
pub use receiver::{Download, download};
pub use server::TransferServer;
