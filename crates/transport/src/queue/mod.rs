//! Durable queues: ordered topics on a broker that is not trusted to keep them.
//!
//! ```text
//! Publisher ─► fragments ─┐                  ┌─ node    a database on a Syncline node
//!                         ├─ connection ─► Queue ─ nats, kafka
//! Reader ◄─── fragments ◄─┘                  └─ sqs     no offsets: a queue for each reader
//! ```
//!
//! An implementation of [`Queue`] moves records, and reports every failure. Reconnecting, splitting large messages and
//! noticing that a topic was rewritten are done once, above it. `tests/faults/relay` has the suite that each must pass.
//!
//! A link may be thin. So a call is given up only when no byte has moved for a while, and `batch_size` keeps each
//! record and each read to what the link carries in a few seconds.
//!
//! Left out: consumer groups and exactly-once delivery. A copy's position decides what it applies.

mod address;
mod batch_size;
mod connection;
mod fragments;
#[cfg(feature = "kafka")]
mod kafka;
#[cfg(feature = "nats")]
mod nats;
pub mod node;
mod open;
mod reader;
mod seam;
mod sqs;

pub use connection::Publisher;
pub use open::broker;
pub use open::broker_from_file;
pub use reader::{Bookmark, QueueMessage, Reader};
pub use seam::{Broker, Call, Queue, Record, Topic, TopicKind, Traffic};
