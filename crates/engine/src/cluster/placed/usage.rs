//! The size, the write rate and the state of the backup in the list of databases.
//!
//! They change too often for the heartbeats, so the node that lists asks the leaders. No copy opens for it.

use std::collections::BTreeMap;
use std::fs;
use std::time::Duration;

use futures_util::future::join_all;
use serde::{Deserialize, Serialize};
use syncline_base::change::Timestamp;
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use super::copy::LocalCopy;
use super::{DatabaseEntry, Placed, PlacedHandle};
use crate::cluster::node::Cluster;
use crate::cluster::requests::NodeRequest;
use crate::database::Database;
use crate::database::lookup::Databases;
use crate::database::verdict::Verdict;
use crate::options::PLACED_FOLDER;
use crate::state::lock;

/// The list goes without the figures of a node that takes longer.
const USAGE_WAIT: Duration = Duration::from_secs(2);
const MINUTE_MICROS: u64 = 60_000_000;

#[derive(Serialize, Deserialize)]
pub(in crate::cluster) struct Usage {
    size: u64,
    writes_per_minute: u64,
    backup_age_ms: Option<u64>,
    #[serde(default)]
    backup_problem: Option<String>,
}

type UsageByKey = BTreeMap<String, Usage>;

impl Usage {
    /// Blocks on storage.
    fn of(database: &Database) -> Option<Usage> {
        if database.shared().membership.disk.is_stalled() {
            return None;
        }
        let since = Timestamp(database.shared().now().0.saturating_sub(MINUTE_MICROS));
        let (size, writes_per_minute) = database
            .with_reader(|reader| Ok((reader.file_extent()?.0, reader.commits_since(since)?)))
            .ok()?;
        let backup = database.backup_status().filter(|backup| backup.is_up());
        let mut verdict = Verdict::default();
        database.judge_backup(&mut verdict);
        Some(Usage {
            size,
            writes_per_minute,
            backup_age_ms: backup.map(|backup| backup.age_ms),
            backup_problem: verdict.findings.into_iter().next().map(|finding| finding.what),
        })
    }
}

async fn measure(
    keys: Vec<String>,
    usage_of: impl Fn(&str) -> Option<Usage> + Send + 'static,
) -> UsageByKey {
    let all = move || {
        keys.into_iter().filter_map(|key| usage_of(&key).map(|usage| (key, usage))).collect()
    };
    timeout(USAGE_WAIT, spawn_blocking(all)).await.ok().and_then(Result::ok).unwrap_or_default()
}

impl Placed {
    /// Blocks on storage.
    fn usage_of(&self, key: &str) -> Option<Usage> {
        let record = lock(&self.copies).get(key).and_then(LocalCopy::backup_record);
        let backup_problem = record.and_then(|it| it.finding).map(|finding| finding.what);
        if let Some(hosted) = self.hosted.get(key) {
            // A copy that has just reopened has no result of its own yet.
            let usage = Usage::of(&hosted.database)?;
            return Some(Usage {
                backup_problem: backup_problem.or(usage.backup_problem),
                ..usage
            });
        }
        let backup_age = lock(&self.copies).get(key)?.backup_age();
        let folder = self.options.template.data_dir.join(PLACED_FOLDER).join(key);
        let files = fs::read_dir(folder).ok()?.flatten();
        // After a crash, the pages may still be in the write-ahead log.
        let files = files
            .filter(|file| file.path().extension().is_some_and(|it| it == "db" || it == "db-wal"));
        let size = files.filter_map(|file| Some(file.metadata().ok()?.len())).max()?;
        Some(Usage {
            size,
            writes_per_minute: 0,
            backup_age_ms: backup_age.map(|age| age.as_millis() as u64),
            backup_problem,
        })
    }
}

impl Cluster {
    pub(in crate::cluster) async fn own_usage(&self, keys: Vec<String>) -> UsageByKey {
        if self.0.disk.is_stalled() {
            return UsageByKey::new();
        }
        let placed = self.placed().clone();
        measure(keys, move |key| placed.usage_of(key)).await
    }

    async fn usage_at(&self, node: &str, keys: Vec<String>) -> UsageByKey {
        let manager = &self.0.manager;
        if node == manager.contact.name {
            return self.own_usage(keys).await;
        }
        let nodes = manager.presence.nodes();
        let Some(node) = nodes.iter().find(|it| it.contact.name == node && it.answers) else {
            return UsageByKey::new();
        };
        NodeRequest::Usage { keys }
            .send(manager, &node.contact, USAGE_WAIT)
            .await
            .unwrap_or_default()
    }
}

impl PlacedHandle {
    /// Adds the figures to each entry, which comes with its key.
    pub async fn add_usage(&self, databases: &Databases, entries: &mut [(String, DatabaseEntry)]) {
        let mut by_leader = BTreeMap::<String, Vec<String>>::new();
        let mut unmanaged = BTreeMap::new();
        for (key, entry) in entries.iter() {
            if let Some(leader) = &entry.leader {
                by_leader.entry(leader.clone()).or_default().push(key.clone());
            } else if let Some(database) = databases.configured().get(key)
                && !database.shared().membership.is_managed()
            {
                unmanaged.insert(key.clone(), database.clone());
            }
        }
        let keys = unmanaged.keys().cloned().collect();
        let mut all = measure(keys, move |key| Usage::of(&unmanaged[key])).await;
        if let Some(cluster) = self.cluster() {
            let asked = by_leader
                .into_iter()
                .map(|(node, keys)| async move { cluster.usage_at(&node, keys).await });
            all.extend(join_all(asked).await.into_iter().flatten());
        }
        for (key, entry) in entries {
            if let Some(usage) = all.get(key) {
                entry.size = Some(usage.size);
                entry.writes_per_minute = Some(usage.writes_per_minute);
                entry.backup_age_ms = usage.backup_age_ms;
                entry.problem = entry.problem.take().or_else(|| usage.backup_problem.clone());
            }
        }
    }
}

impl DatabaseEntry {
    /// The figures by which a list can be sorted.
    pub const FIGURES: [&str; 3] = ["size", "writes", "backup-age"];

    /// Sorting by this puts the largest figure first. A backup of unknown age counts as the oldest.
    pub fn rank_by(&self, figure: &str) -> std::cmp::Reverse<Option<u64>> {
        std::cmp::Reverse(match figure {
            "size" => self.size,
            "writes" => self.writes_per_minute,
            _ => self.backup_age_ms.or(self.backup.as_ref().map(|_| u64::MAX)),
        })
    }
}
