//! Decides when a database switches to format 2, which replicates hidden rowids.
//!
//! By itself a leader switches only a database whose schema needs it, because the switch rewrites whole tables. It waits
//! for no copy: every supported release reads format 2, and one that does not refuses the commit and keeps its rows.

use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use syncline_base::error::Result;
use syncline_protocol::acknowledge::Level;

use super::leader::Leader;
use super::unacknowledged::Waiver;
use crate::options::FormatUpgrade;
use crate::state::Shared;
use crate::state::commit_kind::CommitKind;
use crate::state::health::State;

/// A switch that fails has read whole tables, and writes have waited for it.
const RETRY_SWITCH: Duration = Duration::from_secs(600);

/// A writer's progress towards format 2.
#[derive(Default)]
pub(super) struct FormatSwitch {
    failed_at: Option<Instant>,
    /// What was logged last.
    obstacle: &'static str,
}

impl FormatSwitch {
    /// Call it between groups, while no part is prepared.
    pub fn run_if_due(&mut self, leader: &mut (dyn Leader + 'static)) {
        let is_forced = leader.shared().options.format_upgrade == FormatUpgrade::Now;
        let store = leader.store();
        let is_wanted = store.needs_rowids() || (is_forced && !store.replicates_rowids());
        if !is_wanted || self.failed_at.is_some_and(|at| at.elapsed() < RETRY_SWITCH) {
            return;
        }
        let shared = leader.shared().clone();
        let name = &shared.options.name;
        if let Some(obstacle) = obstacle(&shared) {
            if std::mem::replace(&mut self.obstacle, obstacle) != obstacle {
                tracing::warn!(database = %name, "hidden rowids are not replicated, so a full-text index may find wrong rows at other copies: {obstacle}");
            }
            return;
        }
        // A commit would make a wiped leader look like another database.
        if shared.state() != State::Ok || shared.disk().is_low() || shared.awaits_first_follower() {
            return;
        }
        match switch(leader) {
            Ok(()) => {
                tracing::info!(database = %name, position = %shared.position(), "switched to format 2: rowids are replicated")
            }
            Err(error) => {
                self.failed_at = Some(Instant::now());
                tracing::warn!(database = %name, %error, "could not switch to format 2");
            }
        }
    }
}

fn obstacle(shared: &Shared) -> Option<&'static str> {
    let options = &shared.options;
    match options.format_upgrade {
        _ if shared.write_rules.admit(CommitKind::FormatSwitch).is_err() => {
            Some("many writers do not share hidden rowids")
        }
        _ if options.backing.file().is_none() => Some("PostgreSQL does not store them"),
        FormatUpgrade::Never => Some("format_upgrade is \"never\""),
        FormatUpgrade::Auto | FormatUpgrade::Now => None,
    }
}

fn switch(leader: &mut (dyn Leader + 'static)) -> Result<()> {
    let ((), commit) = leader.commit_as(CommitKind::FormatSwitch, Level::Disk, |draft| {
        draft.store.switch_to_format_2()
    })?;
    commit.waive(Waiver::RepeatedIfLost);
    leader.shared().is_format_2.store(true, Ordering::Relaxed);
    Ok(())
}
