//! Which commits a copy drops from its log.
//!
//! | a copy drops | if |
//! | --- | --- |
//! | commits older than `log.keep_for` | no registered copy or backup lacks them, which only a leader knows |
//! | its oldest commits | the log is larger than `log.keep_size` |
//! | all commits that nobody lacks | it is a `copy_file`, and `log.keep_for` is not set |
//! | all commits that every copy and the backup have | an operator runs `compact` |

use std::time::{Duration, Instant};

use syncline_base::change::{Timestamp, Version};
use syncline_base::error::Result;
use syncline_store::{Store, Trimmed};

use super::{Location, Replica, space};
use crate::state::lock;

/// The log is trimmed by at most so many steps between two groups, or two polls.
pub(crate) const TRIM_STEPS: usize = 16;

/// The log of a copy in memory keeps no more than this; its source has the rest.
const MEMORY_LOG: u64 = 64 << 20;

/// Even a short log keeps a commit for so long: a client may be about to subscribe from a position that it was told.
const SHORT_LOG_KEEP_FOR: Duration = Duration::from_secs(10);

/// The WAL of a short log is emptied at most so often, because that costs a sync.
const EMPTY_WAL_EVERY: Duration = Duration::from_secs(3);

impl Replica {
    /// Trims the log by one step, and returns whether more is due. The source must have all of it.
    pub(crate) fn trim(&mut self) -> Result<bool> {
        let keep_after = self.shared.before_deferred_commits(self.store.position().version);
        Ok(self.trim_to(keep_after)?.more)
    }

    /// One step, in which no commit after `keep_after` goes for its age.
    pub(crate) fn trim_to(&mut self, keep_after: Version) -> Result<Trimmed> {
        let most = if self.location == Location::Memory { MEMORY_LOG } else { u64::MAX };
        let size = self.shared.options.log_keep_size.min(most);
        let cutoff = space::retention_cutoff(&self.shared, self.is_disk_low());
        let trimmed = self.store.trim(cutoff, size, keep_after)?;
        if trimmed.more || !self.shared.options.keeps_short_log() {
            return Ok(trimmed);
        }
        self.trim_short_log(keep_after)
    }

    /// Drops the commits up to `common`, which all copies have, except for those that this node or its readers lack.
    pub(crate) fn compact_log(&mut self, mut common: Version) -> Result<()> {
        // The leader does not know who reads a follower's log.
        self.shared.each_reader(|_, version| common = common.min(version));
        let subscribed = lock(&self.shared.subscribers).lowest_given();
        let needs = [subscribed, self.shared.write_rules.reads_log_after(&mut self.store)?];
        drop_log_to(&mut self.store, needs.into_iter().flatten().fold(common, Version::min))
    }

    fn trim_short_log(&mut self, keep_after: Version) -> Result<Trimmed> {
        let shared = &self.shared;
        let now = shared.now();
        let mut subscribers = lock(&shared.subscribers);
        subscribers.save(&shared.options);
        let subscribed = subscribers.lowest(now, shared.options.reader_expiry);
        drop(subscribers);

        let needs = [subscribed, shared.write_rules.reads_log_after(&mut self.store)?];
        let common = keep_after.min(shared.common_version());
        let unneeded = needs.into_iter().flatten().fold(common, Version::min);
        let cutoff = Timestamp(now.0.saturating_sub(SHORT_LOG_KEEP_FOR.as_micros() as u64));
        self.store.delete_samples()?;
        let trimmed = self.store.trim(cutoff, u64::MAX, unneeded)?;
        self.empty_wal()?;
        Ok(trimmed)
    }

    /// Until a checkpoint, the file has the old pages of deleted rows. The WAL has them until it is truncated. If a reader
    /// prevents that, a later call does it.
    fn empty_wal(&mut self) -> Result<()> {
        let is_due = self.wal_emptied.elapsed() >= EMPTY_WAL_EVERY;
        if is_due && self.is_in_data_dir() && space::wal_bytes(&self.store) > 0 {
            self.wal_emptied = Instant::now();
            self.store.checkpoint_rest(true)?;
        }
        Ok(())
    }
}

pub(crate) fn drop_log_to(store: &mut dyn Store, version: Version) -> Result<()> {
    while store.trim(Timestamp(u64::MAX), u64::MAX, version)?.more {}
    Ok(())
}
