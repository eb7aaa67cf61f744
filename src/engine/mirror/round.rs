//! One round, on the writer's thread: a commit with the difference, or a fill under a new epoch.

use std::time::{Duration, Instant};

use crate::change::{DatabaseDigest, Version};
use crate::codes;
use crate::engine::leader::own_disk_leader::OwnDiskLeader;
use crate::engine::replica::refill::Refill;
use crate::engine::write::leader::Leader;
use crate::error::{Error, Result};
use crate::protocol::acknowledge::Level;
use crate::store::sqlite::SqliteStore;
use crate::store::sqlite::watch::{
    RoundError, RoundOptions, RoundReport, RowLoss, ScanCause, SourceWatch,
};
use crate::sync::MaxDelete;

pub(super) struct Round {
    pub options: RoundOptions,
    /// None if it may delete any number of rows.
    pub max_delete: Option<MaxDelete>,
}

/// A round that is durable.
pub(super) struct RoundSummary {
    pub version: Version,
    pub was_fill: bool,
    pub scan: Option<ScanCause>,
    pub began: Instant,
    pub held_snapshot: Duration,
}

impl Round {
    pub fn run(
        mut self,
        leader: &mut (dyn Leader + 'static),
        watch: &mut SourceWatch,
    ) -> Result<RoundSummary> {
        leader.shared().membership.disk.make_room_for_commit()?;
        // It ends: the watch refuses each object once, and a fill is needed only once for an encoding.
        let report = loop {
            let tried = if self.options.fills {
                self.fill(leader, watch)
            } else {
                self.commit(leader, watch)
            };
            match tried {
                Ok(report) => break report,
                Err(RoundError::NeedsFill) => self.options.fills = true,
                Err(RoundError::Refused { name, why, .. }) => {
                    let database = &leader.shared().options.name;
                    tracing::warn!(%database, object = name, why, "the copy refuses the source's rows; comparing everything");
                }
                Err(RoundError::Source(error)) => return Err(error),
                Err(RoundError::Copy(error)) => return Err(leader.failed(error)),
            }
        };
        let summary = RoundSummary {
            version: leader.store().position().version,
            was_fill: self.options.fills,
            scan: report.scan,
            began: report.began,
            held_snapshot: report.held_snapshot,
        };
        watch.confirm(report);
        Ok(summary)
    }

    fn commit(
        &self,
        leader: &mut (dyn Leader + 'static),
        watch: &mut SourceWatch,
    ) -> Result<RoundReport, RoundError> {
        leader.store().ensure_following().map_err(RoundError::Copy)?;
        leader.begin(Level::Disk).map_err(RoundError::Copy)?;
        let committed = self.commit_in_group(leader, watch);
        if committed.is_err() {
            leader.store().rollback().map_err(RoundError::Copy)?;
        }
        committed
    }

    fn commit_in_group(
        &self,
        leader: &mut (dyn Leader + 'static),
        watch: &mut SourceWatch,
    ) -> Result<RoundReport, RoundError> {
        let at = leader.shared().now();
        let store = leader.store();
        store.begin_unit(false).map_err(RoundError::Copy)?;
        let guard = self.guard(store);
        let report = watch.round(store, self.options)?;
        if let Some(guard) = guard {
            guard.check(&report, store)?;
        }
        store.commit_unit(at, None).map_err(RoundError::of_copy)?;
        leader.commit(Level::Disk).map_err(RoundError::Copy)?;
        Ok(report)
    }

    fn fill(
        &self,
        leader: &mut (dyn Leader + 'static),
        watch: &mut SourceWatch,
    ) -> Result<RoundReport, RoundError> {
        tracing::info!(database = %leader.shared().options.name, "loading the whole source");
        let guard = self.guard(leader.store());
        let mut refill =
            Refill::begin(leader.shared(), watch.encoding()).map_err(RoundError::Copy)?;
        let report = watch.round(&mut refill.store, self.options)?;
        if let Some(guard) = guard {
            guard.check(&report, &mut refill.store)?;
        }
        OwnDiskLeader::of(leader).switch_to(refill).map_err(RoundError::Copy)?;
        Ok(report)
    }

    fn guard(&self, copy: &mut SqliteStore) -> Option<DeleteGuard> {
        #[cfg(feature = "planted")]
        if crate::planted("mirror-no-guard") {
            return None;
        }
        Some(DeleteGuard { limit: self.max_delete?, before: copy.present_digests().clone() })
    }
}

/// Keeps a file that was replaced or emptied from emptying the copies.
struct DeleteGuard {
    limit: MaxDelete,
    before: DatabaseDigest,
}

impl DeleteGuard {
    fn check(&self, round: &RoundReport, copy: &mut SqliteStore) -> Result<()> {
        let RowLoss { deleted, before } = round.loss(&self.before, copy.present_digests());
        if !self.limit.exceeded_by(deleted, before) {
            return Ok(());
        }
        let message = format!(
            "the mirror has stopped: its source lacks {deleted} of the copy's {before} rows, more than mirror.max_delete = {}",
            self.limit
        );
        Err(Error::diverged(codes::RESTORED, message).hint(
            "`syncline export` saves the copy's rows. If the file is right, `syncline resolve --keep source` deletes them at every copy",
        ))
    }
}
