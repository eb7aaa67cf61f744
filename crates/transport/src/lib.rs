//! Messages between nodes, and the connections that carry them.
//!
//! | `ship` | how a commit travels |
//! | --- | --- |
//! | `shared` | readers poll the backing database, and are woken: `readers` |
//! | `stream` | a follower asks for everything after its position, and the source holds the request until there is news |
//! | `pull` | the same request, at an interval |
//! | `push` | the same requests, through a `tunnel` that the source dials |
//! | `queue` | a forwarder publishes each `shipment` to a broker, through [`queue`] |
//!
//! Followers send each `message` over a `link`, and the databases of a cluster share a `channel`. A follower that the log
//! no longer reaches gets a `snapshot`.

pub mod added_field;
pub mod channel;
pub mod link;
pub mod message;
pub mod queue;
pub mod readers;
pub mod shipment;
pub mod snapshot;
pub mod tunnel;
