//! The log of a backing database, polled for a forwarder.

use std::sync::Arc;
use std::time::Duration;

use syncline_base::change::{Clock, Position, SystemClock, Version};
use syncline_base::error::Result;
use syncline_store::disk::NativeDisk;

use super::origin::{LogOrigin, LogSlice};
use crate::follow::follower::Upstream;
use crate::options::BackingPlace;
use crate::readers::upstream;

pub fn backing_log(place: BackingPlace) -> Box<dyn LogOrigin> {
    Box::new(BackingLog { upstream: upstream(place, Arc::new(NativeDisk)), head: None })
}

struct BackingLog {
    upstream: Box<dyn Upstream>,
    head: Option<Version>,
}

impl LogOrigin for BackingLog {
    fn read(&mut self, after: Position) -> Result<LogSlice> {
        const POLL_EVERY: Duration = Duration::from_millis(20);
        if self.head == Some(after.version) {
            std::thread::sleep(POLL_EVERY);
        }
        let slice = self
            .upstream
            .connect()
            .and_then(|source| LogSlice::read(source, after, SystemClock.now()));
        self.head = slice.as_ref().ok().map(|slice| slice.head.position.version);
        slice.inspect_err(|_| self.upstream.disconnect())
    }

    fn part(&mut self, version: Version, index: u32) -> Result<Vec<u8>> {
        self.upstream.connect()?.part(version, index)
    }
}
