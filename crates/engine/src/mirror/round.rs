//! One round, on the writer's thread: a commit with the difference, or a fill under a new epoch.

use std::sync::Arc;
use std::time::{Duration, Instant};

use syncline_base::change::Version;
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_protocol::acknowledge::Level;
use syncline_store::sqlite::SqliteStore;
use syncline_store::sqlite::watch::{
    RoundError, RoundOptions, RoundReport, ScanCause, SourceWatch, WalMark,
};

use super::attachment::{Attachment, FirstRound};
use super::form;
use super::guard::PendingRound;
use super::state::{MirrorState, options_of};
use crate::leader::own_disk_leader::OwnDiskLeader;
use crate::replica::refill::Refill;
use crate::state::commit_kind::CommitKind;
use crate::state::{Shared, lock};
use crate::write::commit::admit;
use crate::write::leader::Leader;
use crate::write::unacknowledged::Waiver;

const BACKUP_WAIT: Duration = Duration::from_secs(5);
const BACKUP_POLL: Duration = Duration::from_millis(5);

pub(super) struct Round {
    pub options: RoundOptions,
    /// An operator has decided that the file is right.
    pub keeps_source: bool,
    /// The application's close should not find the mirror's connection while the copy syncs its disk.
    pub disconnects: bool,
    /// Set if the file is a working copy.
    pub attachment: Option<Arc<Attachment>>,
    /// Set until a round of that working copy has succeeded.
    pub first: Option<FirstRound>,
}

/// A round that is durable.
pub(super) struct RoundSummary {
    pub version: Version,
    pub was_fill: bool,
    pub scan: Option<ScanCause>,
    pub began: Instant,
    pub held_snapshot: Duration,
    pub wal: Option<WalMark>,
}

impl Round {
    pub fn run(
        mut self,
        leader: &mut (dyn Leader + 'static),
        watch: &mut SourceWatch,
    ) -> Result<RoundSummary> {
        // A fill replaces the copy instead of committing to it, but needs the same admission.
        admit(leader.replica(), CommitKind::MirrorRound)?;
        if let Some(attachment) = &self.attachment {
            attachment.begin_round(leader.store().position())?;
        }
        if watch.settled_form().is_none() {
            let replica = leader.replica();
            watch.form = form::of_copy(&replica.shared, &replica.store)?;
        }
        // It ends: the watch refuses each object once, and a fill is needed only once for an encoding.
        let report = loop {
            let tried = if self.options.fills {
                self.fill(leader, watch)
            } else {
                self.commit(leader, watch)
            };
            match tried {
                Ok(report) => break report,
                Err(RoundError::NeedsFill) => {
                    self.ensure_may_fill(leader.shared())?;
                    self.options.fills = true;
                }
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
            wal: report.wal.clone(),
        };
        watch.confirm(report);
        if let Some(attachment) = &self.attachment {
            attachment.note_round(leader.store().position());
        }
        Ok(summary)
    }

    /// A fill is no commit, so followers could not acknowledge it.
    fn ensure_may_fill(&self, shared: &Shared) -> Result<()> {
        let file = options_of(shared).source.display();
        if self.first == Some(FirstRound::Equal) {
            return Err(Error::diverged(codes::RESTORED, format!("{file} differs from the copy")));
        }
        if !shared.membership.is_managed() {
            return Ok(());
        }
        let message = format!("the changes of {file} cannot be replicated as one commit");
        Err(Error::invalid(codes::COMMIT_TOO_LARGE, message).hint(
            "make them in several transactions, or raise limits.commit; a cluster mirrors only a database that began as a file",
        ))
    }

    fn commit(
        &self,
        leader: &mut (dyn Leader + 'static),
        watch: &mut SourceWatch,
    ) -> Result<RoundReport, RoundError> {
        leader.store().ensure_following().map_err(RoundError::Copy)?;
        let committed = leader.commit_as(CommitKind::MirrorRound, Level::Disk, |draft| {
            // The commit has the time at which the source was read.
            draft.stamp()?;
            let report = self.write_difference(draft.shared, draft.store, watch);
            if report.is_err() {
                draft.store.rollback()?;
            }
            Ok(report)
        });
        let (report, commit) = committed.map_err(RoundError::of_copy)?;
        commit.waive(Waiver::CommittedAtSource);
        report
    }

    fn write_difference(
        &self,
        shared: &Shared,
        store: &mut SqliteStore,
        watch: &mut SourceWatch,
    ) -> Result<RoundReport, RoundError> {
        // An earlier try may have disconnected.
        watch.open()?;
        let report = watch.round(store, self.options)?;
        if let Some(attachment) = &self.attachment {
            attachment.check(self.first, &report, store)?;
        }
        lock(&MirrorState::of(shared).guard).check(PendingRound {
            shared,
            options: options_of(shared),
            report: &report,
            copy: store,
            keeps_source: self.keeps_source,
            source: watch,
        })?;
        if self.disconnects {
            watch.disconnect();
        }
        Ok(report)
    }

    fn fill(
        &self,
        leader: &mut (dyn Leader + 'static),
        watch: &mut SourceWatch,
    ) -> Result<RoundReport, RoundError> {
        tracing::info!(database = %leader.shared().options.name, "loading the whole source");
        let shared = leader.shared().clone();
        let mut refill =
            Refill::begin(leader.shared(), watch.encoding()).map_err(RoundError::Copy)?;
        let report = self.write_difference(&shared, &mut refill.store, watch)?;
        wait_for_backup(&shared);
        OwnDiskLeader::of(leader).switch_to(refill).map_err(RoundError::Copy)?;
        Ok(report)
    }
}

/// A fill empties the log, and no commit leads to it. So a backup has a gap unless it has stored the version before the
/// fill, and takes its next snapshot of the fill itself. This waits a moment for either.
pub(super) fn wait_for_backup(shared: &Shared) {
    let version = shared.position().version;
    let deadline = Instant::now() + BACKUP_WAIT;
    while version > Version(0) && Instant::now() < deadline {
        let view = lock(&shared.backup);
        if !view.is_about_to_take(version) {
            return;
        }
        view.wake_thread();
        drop(view);
        std::thread::sleep(BACKUP_POLL);
    }
}
