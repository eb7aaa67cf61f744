//! SHIP: how does a commit travel?
//!
//! | answer | way |
//! | --- | --- |
//! | `shared` | readers poll the backing database that the writer writes to, and are woken |
//!
//! Polling costs latency (half the interval, on average) or load (a short interval), so a reader
//! keeps a stream open to the writer that says when to poll: see [`wake_stream`]. The stream carries
//! positions and no data. A backing database on a server tells its readers itself: see [`news_stream`]. If
//! either breaks, nothing is lost but time: the reader polls every
//! `check_every` anyway.
//!
//! Each reader reports its position back. The writer checks the `report_signature`, and keeps its log for the readers
//! in its `registry`.
//!
//! # What is left out
//!
//! `pull`, `stream`, `push` and `queue`: replicas that do not share a backing database.

mod news;
pub(crate) mod registry;
pub(crate) mod report_signature;
mod wake;

pub use news::{NewsStream, news_stream};
pub use wake::{Report, Signature, WakeStream, Waker, wake_stream};
