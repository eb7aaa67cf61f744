//! `compact`: every copy drops the commits that all copies and the backup have, and then vacuums.
//!
//! The leader's commit names the version, so it reaches each copy in the way that rows do. Release 0.5.0 ignores that
//! note, and only vacuums.

use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};
use syncline_base::change::Version;
use syncline_base::codes;
use syncline_base::error::Result;
use syncline_base::net::timer;

use super::Database;
use crate::state::commit_kind::CommitKind;
use crate::state::{Shared, lock};

/// The newest commits may be the large ones. So long, the copies and the backup may take to get them.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(12);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// What `compact` has done at the leader.
#[derive(Debug, Serialize, Deserialize)]
pub struct Compaction {
    /// By how much the log has shrunk.
    pub freed_bytes: u64,
    /// What is left of it.
    pub log_bytes: u64,
    /// Those that lack commits, which therefore stay.
    pub kept_for: Vec<String>,
    /// Why the leader's file has kept its size, if it has.
    pub not_shrunk: Option<String>,
}

/// The version up to which all have the commits, at most `head`, and those that lack `head`.
fn common_version(shared: &Shared, head: Version) -> (Version, Vec<String>) {
    let (mut common, mut behind) = (head, Vec::new());
    let mut visit = |name: &str, version: Version| {
        if version < head {
            common = common.min(version);
            behind.push(name.to_owned());
        }
    };
    shared.each_holder(&mut visit);
    if let Some(version) = lock(&shared.subscribers).lowest_given() {
        visit("a subscriber", version);
    }
    (common, behind)
}

impl Database {
    /// Fails with `NOT_WRITER` unless this node leads.
    pub async fn compact(&self) -> Result<Compaction> {
        let shared = self.shared();
        shared.write_rules.admit(CommitKind::Vacuum)?;
        drop(self.admit(None).await?);
        self.write_queue()?;

        let head = shared.before_deferred_commits(self.position().version);
        let deadline = Instant::now() + CATCH_UP_TIMEOUT;
        lock(&shared.backup).wake_thread();
        while !common_version(shared, head).1.is_empty() && Instant::now() < deadline {
            timer(POLL_INTERVAL).await;
        }
        let (common, kept_for) = common_version(shared, head);

        let log_bytes = || self.blocking(|it| it.with_reader(|log| Ok(log.log_extent()?.0)));
        let before = log_bytes().await?;
        let level = self.policy();
        let (lacks_room, not_shrunk) = std::sync::mpsc::channel();
        self.commit_command(move |leader| {
            // A repair of damaged rows needs the log.
            leader.store().ensure_intact()?;
            let ((), commit) = leader.commit_as(CommitKind::Vacuum, level, |draft| {
                draft.store.unit().awaits_quorum = draft.shared.membership.awaits_quorum(None);
                draft.store.ask_copies_to_compact(common);
                Ok(())
            })?;
            leader.compact_log(common).map_err(|error| leader.failed(error))?;
            match leader.vacuum() {
                // The commit stands and the log is gone, so this is no refusal. New rows reuse the freed pages.
                Err(error) if error.code() == codes::DISK_FULL => {
                    drop(lacks_room.send(error.message().to_owned()))
                }
                vacuumed => vacuumed?,
            }
            Ok(commit)
        })
        .await?;
        let log_bytes = log_bytes().await?;
        let (freed_bytes, not_shrunk) =
            (before.saturating_sub(log_bytes), not_shrunk.try_recv().ok());
        Ok(Compaction { freed_bytes, log_bytes, kept_for, not_shrunk })
    }
}
