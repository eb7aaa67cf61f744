//! What a broker must provide.

use std::fmt;
use std::num::NonZeroU64;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use serde::{Deserialize, Serialize};
use syncline_base::change::Timestamp;
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_base::net::{Peers, plain_link};

/// About how many bytes one read returns at most.
pub const READ_BYTES: usize = 2 << 20;

/// A request to a broker. The caller sets the timeout, and drops the [`Queue`] after an error or a cancellation.
pub type Call<'a, T> = BoxFuture<'a, Result<T>>;

/// Counts the bytes that a connection has sent and received.
pub type Traffic = Box<dyn Fn() -> u64 + Send>;

/// What a topic carries.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum TopicKind {
    /// A leader's commits.
    Commits,
    /// The positions that its destinations have applied.
    Reports,
    /// The transactions of many writers.
    Writes,
}

impl TopicKind {
    /// The last word of the topic's name.
    pub fn as_str(self) -> &'static str {
        match self {
            TopicKind::Commits => "commits",
            TopicKind::Reports => "reports",
            TopicKind::Writes => "writes",
        }
    }

    /// How long to keep it, for a log that is kept for `keep_for`.
    pub fn retention(self, keep_for: Duration) -> Duration {
        if self == TopicKind::Reports {
            Duration::from_secs(600)
        } else {
            keep_for.max(Duration::from_secs(120))
        }
    }
}

/// One ordered stream of one database, and the node that uses it.
#[derive(Debug, Clone)]
pub struct Topic {
    /// The database's name.
    pub database: String,
    /// What it carries.
    pub kind: TopicKind,
    /// This node's name. A broker without offsets keeps a queue for each node that reads.
    pub node: String,
    /// How long the database's log is kept.
    pub keep_for: Duration,
    /// This node's token for other nodes, and the certificates that it trusts.
    pub peers: Peers,
}

impl Topic {
    pub(super) fn name(&self, prefix: &str) -> String {
        format!("{prefix}-{}-{}", self.database, self.kind.as_str())
    }

    pub(super) fn retention(&self) -> Duration {
        self.kind.retention(self.keep_for)
    }
}

/// What a broker stores.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Record {
    /// One above that of the record before it. 0 if the broker has no offsets.
    pub offset: u64,
    /// When it arrived by the broker's clock, if the broker tells.
    pub at: Option<Timestamp>,
    /// What was published.
    pub bytes: Bytes,
}

/// The address of a broker. It is displayed without credentials.
pub trait Broker: fmt::Display + Send + Sync {
    /// Connects, and creates the topic if it is missing.
    fn open<'a>(&'a self, topic: &'a Topic) -> Call<'a, Box<dyn Queue>>;

    /// Whether all readers see one order, and can read it again.
    fn has_offsets(&self) -> bool {
        true
    }

    /// How long a forwarder gathers commits after a message, for a broker that delivers few messages a second.
    fn gather_for(&self) -> Duration {
        Duration::ZERO
    }
}

impl fmt::Debug for dyn Broker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// A connection to one topic. It must not reconnect by itself: the topic may have lost records meanwhile.
pub trait Queue: Send {
    /// The most bytes that [`publish`](Self::publish) takes.
    fn largest_record(&self) -> usize;

    /// A sentence for each setting that risks messages, with what to write instead.
    fn warnings(&self) -> Vec<String>;

    /// Appends a record, and waits for the broker's acknowledgement.
    fn publish(&mut self, record: Bytes) -> Call<'_, ()>;

    /// Like [`publish`](Self::publish), for a record that only this node needs. It fails unless this node will get it.
    #[doc(hidden)]
    fn publish_to_self(&mut self, record: Bytes) -> Call<'_, ()> {
        self.publish(record)
    }

    /// The next records at or after `from`; none if none arrive within about `wait`, which does not prove the end.
    ///
    /// A broker without offsets ignores `from`, and first deletes the records that the previous call returned.
    fn read(&mut self, from: u64, wait: Duration) -> Call<'_, Vec<Record>>;

    /// From the oldest record's offset to that of the next to be published. Without offsets: about as long as the backlog.
    fn offsets(&mut self) -> Call<'_, Range<u64>>;

    /// A call may take any time while this count rises. By default it never does, so a call must end within 15 s.
    fn traffic(&self) -> Traffic {
        Box::new(|| 0)
    }

    /// Tells this topic from others that get the same records in an order of their own, if the broker can have such.
    fn identity(&self) -> Option<NonZeroU64> {
        None
    }
}

pub(super) fn traffic_of(bytes: &Arc<AtomicU64>) -> Traffic {
    let bytes = bytes.clone();
    Box::new(move || bytes.load(Ordering::Relaxed))
}

pub(super) fn unavailable(why: impl fmt::Display) -> Error {
    let message = format!("the queue cannot be used: {why}");
    // These are the names of TLS alerts, which the brokers' libraries pass on as text.
    let next_step = if message.contains("UnknownIssuer") {
        "name the CA that signed the broker's certificate with ?ca=FILE in `queue`"
    } else if message.contains(plain_link::REFUSED) {
        plain_link::HINT
    } else if message.contains("CertificateRequired") || message.contains("UnknownCA") {
        "name a certificate that the broker trusts with ?cert=FILE&key=FILE in `queue`"
    } else {
        "check the broker, and its address and credentials in `queue`"
    };
    Error::unavailable(codes::QUEUE_UNAVAILABLE, message)
        .hint(format!("{next_step}; this node keeps trying"))
}
