//! What a node knows about the backup of all databases together. `backup_list` keeps it current.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;
use std::time::Instant;

use syncline_backup::fleet::DatabaseList;
use syncline_base::error::{Error, Result};

use crate::backup::plan::{RestorePlan, mismatch_file};

#[derive(Default)]
pub(super) struct FleetBackup {
    /// With its revision in the register, or 0 at a single node.
    pub plan: Option<(u64, Arc<RestorePlan>)>,
    pub has_mismatches: bool,
    /// The folders of the databases that only the backup has. None until a creation has looked.
    pub unrestored: Option<BTreeSet<String>>,
    /// Only at the node that keeps the list.
    pub keeper: Option<Keeper>,
}

#[derive(Default)]
pub(super) struct Keeper {
    /// The last list that the backup has taken.
    pub stored: Option<DatabaseList>,
    pub storing_since: Option<Instant>,
    pub list_error: Option<Error>,
    pub restore_error: Option<Error>,
}

impl FleetBackup {
    /// Blocks on storage.
    pub fn load(data_dir: &Path, is_alone: bool) -> Result<FleetBackup> {
        let plan = if is_alone { RestorePlan::read(data_dir)? } else { None };
        Ok(FleetBackup {
            plan: plan.map(|plan| (0, Arc::new(plan))),
            has_mismatches: mismatch_file(data_dir).exists(),
            unrestored: None,
            keeper: None,
        })
    }

    pub fn has_findings(&self) -> bool {
        self.has_mismatches || self.plan.iter().any(|(_, plan)| !plan.unlisted.is_empty())
    }
}
