//! The first commit of a leader that has a mirror's copy, but no source. It restores the generated columns.
//!
//! Every way to such a leader passes here: a promotion, a change of the preset, and a start from a mirror's backup.
//! Until the commit succeeds, the admission refuses writes to a database that has such columns.

use std::time::{Duration, Instant};

use syncline_base::error::Result;
use syncline_protocol::acknowledge::Level;

use super::leader::Leader;
use super::unacknowledged::Waiver;
use crate::state::commit_kind::CommitKind;

/// A failed attempt may have read whole tables. The next one waits so many times as long as that took.
const FAILURE_PAUSES: u32 = 50;
const SHORTEST_PAUSE: Duration = Duration::from_millis(100);

#[derive(Default)]
pub(super) enum MirrorEnding {
    #[default]
    Unchecked,
    Failed {
        code: &'static str,
        retry_at: Instant,
    },
    Done,
}

impl MirrorEnding {
    pub fn is_due(&self) -> bool {
        match self {
            Self::Unchecked => true,
            Self::Failed { retry_at, .. } => Instant::now() >= *retry_at,
            Self::Done => false,
        }
    }

    /// Call it between groups.
    pub fn run(&mut self, leader: &mut (dyn Leader + 'static)) {
        if leader.ensure_leader().is_err() {
            return;
        }
        let began = Instant::now();
        let Err(error) = end_mirroring(leader) else {
            *self = Self::Done;
            return;
        };
        if !matches!(self, Self::Failed { code, .. } if *code == error.code()) {
            tracing::warn!(database = %leader.shared().options.name, %error, "could not make the mirror's copy an ordinary database");
        }
        let pause = SHORTEST_PAUSE.max(began.elapsed() * FAILURE_PAUSES);
        *self = Self::Failed { code: error.code(), retry_at: Instant::now() + pause };
    }
}

fn end_mirroring(leader: &mut (dyn Leader + 'static)) -> Result<()> {
    if leader.shared().write_rules.has_source() || !leader.store().describes_source()? {
        return Ok(());
    }
    let (warnings, commit) =
        leader.commit_as(CommitKind::FormatSwitch, Level::Disk, |it| it.store.end_mirroring())?;
    commit.waive(Waiver::RepeatedIfLost);
    for warning in warnings {
        tracing::warn!(database = %leader.shared().options.name, "{warning}");
    }
    Ok(())
}
