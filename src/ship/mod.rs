//! SHIP: how does a commit travel?
//!
//! | answer | way |
//! | --- | --- |
//! | `shared` | readers poll the backing database that the writer writes to, and are woken |
//! | `stream` | a follower asks for everything after its position, and the source holds the request until there is news |
//! | `pull` | the same request, at an interval |
//! | `push` | the same requests, through a `tunnel` that the source dials |
//! | `queue` | a forwarder publishes the log to a broker, and each datacenter consumes it at its own pace: `relay` |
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
//! Followers send each `message` over a `link`. A leader answers from its `tail` while it is still syncing, and a
//! follower that the log no longer reaches gets a `transfer`; a large first copy comes as `pages`. The databases of a
//! cluster share a `channel`.

pub(crate) mod channel;
pub(crate) mod link;
pub(crate) mod message;
mod news;
pub(crate) mod pages;
pub(crate) mod registry;
pub(crate) mod relay;
pub(crate) mod report_signature;
pub(crate) mod tail;
pub(crate) mod transfer;
pub(crate) mod tunnel;
mod wake;

pub use news::{NewsStream, news_stream};
pub use wake::{Report, Signature, WakeStream, Waker, wake_stream};
