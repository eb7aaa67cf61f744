//! Reads the plan of a restore of several databases from the register. `placed::restoring` stores it.

use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_manager::Manager;
use syncline_manager::report::Neighbour;
use syncline_protocol::order::grant::EpochRecord;
use syncline_protocol::order::placement::RestorePoint;

use crate::backup::plan::RestorePlan;

pub(super) const PLAN_KEY: &str = "/restore";

pub(super) fn stored_plan(manager: &Manager) -> Option<(u64, RestorePlan)> {
    let register = manager.register.borrow();
    let (revision, text) = register.get(PLAN_KEY)?;
    Some((revision, serde_json::from_str(text).ok()?))
}

/// Whether a node is going to store a plan.
pub(super) fn expects_restore_plan(manager: &Manager) -> bool {
    let nodes = manager.presence.nodes();
    manager.revision(PLAN_KEY) == 0 && nodes.iter().any(Neighbour::plans_restores)
}

/// For the first candidate of a database of which no copy exists. Fails while the plan is still to come.
pub(super) fn restore_point(
    manager: &Manager,
    key: &str,
    record: &EpochRecord,
) -> Result<Option<RestorePoint>> {
    if let Some(placement) = &record.placement {
        return Ok(placement.restore);
    }
    if expects_restore_plan(manager) {
        return Err(Error::retry(codes::NOT_READY, "the restore is being planned")
            .hint("this needs every node and the backup location"));
    }
    Ok(stored_plan(manager).and_then(|(_, plan)| plan.points.get(key).copied()))
}
