//! Takes a stopped node out of its consensus group, so that it can form or join one again.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_manager::FormerCluster;
use syncline_manager::raft::RaftFile;
use syncline_store::disk::{Disk, NativeDisk};

use super::node::{Cluster, MANAGER_FILE, lock_voter};
use crate::replica::files::{beside, io_failed, random};

pub struct ResetOutcome {
    /// The new name of the voter's file; none if the node had none.
    pub kept: Option<PathBuf>,
    /// Why nothing could be saved from that file.
    pub damage: Option<String>,
    pub former: FormerCluster,
}

impl Cluster {
    /// Makes the stopped node in `data_dir` leave its cluster. It keeps its databases, and remembers which nodes and
    /// databases the cluster had. Blocks on storage.
    ///
    /// At its next start the node joins the other nodes. If all of them were reset, they form the cluster again.
    ///
    /// The new cluster does not wait for the `lost` nodes. Each of those must be remembered, `configured`, or counted by an
    /// attempt to form.
    pub fn reset(data_dir: &Path, lost: &[String], configured: &[String]) -> Result<ResetOutcome> {
        // A replacement that has never run has no directory, and nothing to reset.
        let _locked = data_dir.exists().then(|| lock_voter(data_dir)).transpose()?;
        let file = data_dir.join(MANAGER_FILE);
        let (state, damage) =
            match file.exists().then(|| RaftFile::last_state_at(&file)).transpose() {
                Ok(state) => (state, None),
                Err(why) => (None, Some(why)),
            };
        if !lost.is_empty() {
            let earlier = FormerCluster::read(data_dir)?;
            let mut remembered = BTreeSet::from_iter(earlier.nodes.keys());
            if let Some(state) = &state {
                remembered.extend(state.nodes.keys());
            }
            let given_up = state.as_ref().map(FormerCluster::given_up).unwrap_or_default();
            remembered.extend(earlier.removed.iter().chain(&given_up).chain(&earlier.counted));
            ensure_known(lost, remembered, configured)?;
        }
        if let Some(state) = state {
            FormerCluster::save(data_dir, state)?;
        }

        let mut former = FormerCluster::read(data_dir)?;
        if !lost.is_empty() {
            former.without.extend(lost.iter().cloned());
            former.write(data_dir)?;
        }
        let kept = file.exists().then(|| set_aside(&file)).transpose()?;
        Ok(ResetOutcome { kept, damage, former })
    }
}

fn ensure_known(
    lost: &[String],
    remembered: BTreeSet<&String>,
    configured: &[String],
) -> Result<()> {
    // An empty node could otherwise form a second cluster beside the real one.
    if remembered.is_empty() {
        let message = "this node remembers no cluster, so it cannot give up other nodes";
        return Err(Error::invalid(codes::NO_CLUSTER, message).hint(
            "use --without at a node whose disk has survived; if there is none, correct cluster.members",
        ));
    }
    let known = BTreeSet::from_iter(remembered.into_iter().chain(configured).map(String::as_str));
    let Some(unknown) = lost.iter().find(|name| !known.contains(name.as_str())) else {
        return Ok(());
    };
    let message =
        format!("this node knows no node {unknown:?}, only {}", Vec::from_iter(known).join(", "));
    Err(Error::invalid(codes::MEMBER_REFUSED, message).hint(
        "nothing was changed; check the spelling. If only other nodes know that name, run this node \
         after a plain reset until `syncline cluster status` there names it as missing",
    ))
}

fn set_aside(file: &Path) -> Result<PathBuf> {
    let kept = beside(file, &format!(".reset-{:08x}", random()? as u32));
    // The main file goes first: SQLite ignores a log without it.
    for suffix in ["", "-wal", "-shm"] {
        if beside(file, suffix).exists() {
            let renamed = NativeDisk.rename(&beside(file, suffix), &beside(&kept, suffix));
            renamed.map_err(io_failed("the voter's file cannot be renamed"))?;
        }
    }
    Ok(kept)
}
