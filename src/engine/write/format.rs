//! Decides when a database may use what release 0.2.0 cannot read: replicated rowids, a compressed backing file, and
//! new functions in its schema.
//!
//! By itself a leader switches only a database whose schema needs it. Until then, older nodes can still join it.

use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use super::leader::Leader;
use super::unacknowledged::Waiver;
use crate::change::capability::Capability;
use crate::engine::options::FormatUpgrade;
use crate::engine::state::Shared;
use crate::engine::state::commit_kind::CommitKind;
use crate::engine::state::health::State;
use crate::error::Result;
use crate::protocol::acknowledge::Level;

/// A switch that fails has read whole tables, and writes have waited for it.
const RETRY_SWITCH: Duration = Duration::from_secs(600);

/// Whether every reader and follower has shown that it is later than 0.2.0, or the operator has said so.
pub(in crate::engine) fn copies_are_upgraded(shared: &Shared) -> bool {
    match shared.options.format_upgrade {
        FormatUpgrade::Auto => shared.all_copies_support(Capability::Format2),
        FormatUpgrade::Now => true,
        FormatUpgrade::Never => false,
    }
}

/// What the operator can do, if the schema may not use the functions that 0.2.0 lacks.
pub(super) fn new_functions_obstacle(shared: &Shared) -> Option<&'static str> {
    let options = &shared.options;
    let has_destinations =
        options.replication.queue.is_some() && !shared.write_rules.has_shared_log();
    match options.format_upgrade {
        // No older copy can follow that format.
        _ if shared.is_format_2.load(Ordering::Relaxed) => None,
        _ if shared.write_rules.has_older_writers() => {
            Some("upgrade every writer, and let each connect to the queue")
        }
        FormatUpgrade::Now => None,
        FormatUpgrade::Never => {
            Some("format_upgrade is \"never\": remove that once no copy runs 0.2.0")
        }
        FormatUpgrade::Auto if has_destinations || options.advertise.is_empty() => {
            Some("once no copy runs 0.2.0, set format_upgrade = \"now\"")
        }
        FormatUpgrade::Auto if !copies_are_upgraded(shared) => Some(
            "upgrade and start every copy, and give them 10 s after the leader's start to report",
        ),
        FormatUpgrade::Auto => None,
    }
}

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
        if shared.state() != State::Ok || shared.disk().is_low() {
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
        FormatUpgrade::Now => None,
        FormatUpgrade::Never => Some("format_upgrade is \"never\""),
        // The destinations of a queue need not report either.
        FormatUpgrade::Auto
            if options.replication.queue.is_some() || options.advertise.is_empty() =>
        {
            Some("once no copy runs 0.2.0, set format_upgrade = \"now\"")
        }
        FormatUpgrade::Auto if !copies_are_upgraded(shared) => {
            Some("this ends when every copy has shown that it is later than 0.2.0")
        }
        FormatUpgrade::Auto => None,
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
