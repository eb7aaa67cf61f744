//! Between a writer and the readers of its backing database.
//!
//! Polling costs latency or load, so a reader keeps a connection to the writer that says when to poll: [`wake_stream`].
//! A backing database on a server tells its readers itself: [`news_stream`]. Neither carries data, so if one breaks, the
//! reader only falls back to polling every `check_every`.
//!
//! Each reader reports its position back, with a `report_signature`.

mod news;
pub mod report_signature;
mod wake;

pub use news::news_stream;
pub use wake::wake_stream;
pub use wake::{Report, Signature, Waker};
