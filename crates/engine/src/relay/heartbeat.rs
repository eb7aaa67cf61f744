//! The timers of an idle relay, which all follow from the interval between its heartbeats.

use std::time::Duration;

use crate::options::DatabaseOptions;

const SHORTEST: Duration = Duration::from_secs(1);
/// SQS holds a read for no longer.
const LONGEST_READ: Duration = Duration::from_secs(20);

#[derive(Debug, Clone, Copy)]
pub struct Heartbeat(Duration);

impl Heartbeat {
    pub fn every(interval: Duration) -> Heartbeat {
        Heartbeat(interval.max(SHORTEST))
    }

    /// A forwarder looks at its log twice a second, so it publishes a little early rather than late.
    pub(crate) fn due_after(self) -> Duration {
        self.0 - Duration::from_millis(100)
    }

    /// A destination's read ends with the next heartbeat, for an empty read may be billed too.
    pub(crate) fn commits_wait(self) -> Duration {
        LONGEST_READ.min(self.0 + SHORTEST)
    }

    /// A destination repeats an unchanged report so often.
    pub(crate) fn report_every(self) -> Duration {
        4 * self.0
    }

    pub(crate) fn reports_wait(self) -> Duration {
        LONGEST_READ.min(self.silent_after())
    }

    /// A forwarder or a destination that is not heard for so long is taken for gone.
    pub(crate) fn silent_after(self) -> Duration {
        6 * self.0
    }
}

impl DatabaseOptions {
    pub(super) fn heartbeat(&self) -> Heartbeat {
        Heartbeat::every(self.replication.heartbeat)
    }
}
