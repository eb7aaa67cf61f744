//! Limits on HTTP clients.

use std::time::Duration;

use syncline_base::buffers::Buffers;

/// Limits on what HTTP clients may use.
#[derive(Debug, Clone)]
pub struct HttpLimits {
    /// Bytes of a request's body.
    pub body: usize,
    /// Memory for all large bodies, results and answers.
    pub buffers: Buffers,
    /// Open connections.
    pub connections: usize,
    /// Open streams (HTTP clients that hold a baton).
    pub streams: usize,
    /// How long a stream may idle in a transaction.
    pub stream_idle: Duration,
    /// Whether you have chosen that time yourself, which any other value than the default implies. It then also applies
    /// to HTTP streams outside a transaction.
    pub explicit_stream_idle: bool,
    /// How long the head of a request may take, idle time before it included.
    pub head_timeout: Duration,
    /// How long a body may take.
    pub body_timeout: Duration,
    /// How long a client may take nothing of a response.
    pub stall_timeout: Duration,
    /// After a forwarded write: how long the own copy may take to show it.
    pub forward_wait: Duration,
    /// At shutdown: how long accepted requests may take.
    pub drain: Duration,
}

const DEFAULT_STREAM_IDLE: Duration = Duration::from_secs(10);

impl HttpLimits {
    pub(crate) fn has_explicit_stream_idle(&self) -> bool {
        self.explicit_stream_idle || self.stream_idle != DEFAULT_STREAM_IDLE
    }
}

impl Default for HttpLimits {
    fn default() -> Self {
        HttpLimits {
            body: 8 << 20,
            buffers: Buffers::new(256 << 20),
            connections: 4096,
            streams: 4096,
            stream_idle: DEFAULT_STREAM_IDLE,
            explicit_stream_idle: false,
            head_timeout: Duration::from_secs(60),
            body_timeout: Duration::from_secs(60),
            stall_timeout: Duration::from_secs(30),
            forward_wait: Duration::from_secs(2),
            drain: Duration::from_secs(10),
        }
    }
}
