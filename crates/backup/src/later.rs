//! The commits after a restore point, which `restore --into` undoes. Some are in the backup, and some only at the node.
//!
//! ```text
//! backup   ├───────────┼───────────┤
//! node     ├───────────┼───────────┼───────────┤
//!                   version      shared       head
//! ```

use std::collections::BTreeMap;

use syncline_base::change::{
    BodyReader, Change, Commit, Decoder, Lineage, Standing, Timestamp, Version,
};
use syncline_base::codes;
use syncline_base::error::{Error, Kind, Result};
use syncline_store::{Parts, frames};

use super::catalog::Catalog;
use super::origin::{Origin, Progress, ReadRequest};

/// The highest value of each table's AUTOINCREMENT counter.
pub(crate) type Counters = BTreeMap<String, i64>;

pub struct LaterCommits<'a> {
    pub catalog: &'a mut Catalog,
    /// The restore point.
    pub version: Version,
    pub node: &'a dyn Origin,
    /// Where the node stood when it was copied for the preview.
    pub present: Standing,
}

impl LaterCommits<'_> {
    /// Whether the backup is another database's. All copies of one database share the random tag of its first epoch.
    fn is_foreign(&self) -> bool {
        let first_tag = |lineage: &Lineage| lineage.0.first().map(|entry| entry.tag);
        first_tag(&self.catalog.lineage) != first_tag(&self.present.lineage)
    }

    /// Says why the node never was at the restore point, if it was not.
    pub fn history_mismatch(&self) -> Option<String> {
        if self.is_foreign() {
            return Some("this is the backup of another database".into());
        }
        self.fork_before(self.version).map(|shared| {
            format!("the restore point is not in this database's history, which differs from the backup's after version {shared}")
        })
    }

    /// The last shared version, if the backup's commits up to `version` leave the node's history.
    fn fork_before(&self, version: Version) -> Option<Version> {
        // The node's head does not count, because a follower that lags has not diverged.
        let shared = self.catalog.lineage.fork(version, &self.present.lineage, version);
        (shared < version).then_some(shared)
    }

    /// The last version that the node shares with the backup, if the node has gone on from there.
    fn node_continues_after(&self) -> Option<Version> {
        let stored = self.catalog.history.ranges.last().map_or(self.version, |range| range.last());
        let head = self.present.position.version;
        let shared = self.catalog.lineage.fork(stored, &self.present.lineage, head);
        (shared < head && !self.is_foreign()).then_some(shared)
    }

    /// Fails unless the backup has every commit that the node made up to `time`. The restore would undo the others.
    pub fn ensure_backup_reaches(&self, time: Timestamp) -> Result<()> {
        let version = self.version;
        let Some(shared) = self.node_continues_after().filter(|shared| *shared <= version) else {
            return Ok(());
        };
        let why = match self.read_node(shared) {
            Ok(commits) if commits.iter().all(|it| it.is_empty() || it.header().at > time) => {
                return Ok(());
            }
            Ok(_) => format!("which begin before {time}"),
            Err(error) => format!("which may begin before {time}: {}", error.message()),
        };
        let message = format!("the backup lacks the node's commits after version {shared}, {why}");
        let advice = if self.fork_before(self.catalog.last_version()).is_some() {
            "the backup continues with another history, such as a clone's or its original's, so check the location"
        } else {
            // A clone of an idle database looks like that database after a restart.
            "if the node backs up to this location, try again when `syncline status` shows that the backup has caught up"
        };
        Err(Error::new(Kind::Conflict, codes::RESTORE_REFUSED, message).hint(format!(
            "nothing was restored; {advice}. \
             To undo those commits too, save them with `syncline export`, and use `--position {version}`"
        )))
    }

    /// Raises `counters` to what the later commits have reached. After an error, they have what could be read.
    pub(crate) fn read_counters(
        &mut self,
        counters: &mut Counters,
        progress: Progress<'_>,
    ) -> Result<()> {
        let mut visit = |commit: &Commit, parts: Parts<'_>| {
            progress("reading later commits", 0, 0)?;
            raise_counters(counters, commit, parts).map(|()| true)
        };
        let stored = self.catalog.history.ranges.last().map_or(self.version, |range| range.last());
        let in_backup = self.catalog.each_commit(self.version, stored, &mut visit);

        let Some(mut after) = self.node_continues_after() else { return in_backup };
        while after < self.present.position.version {
            for commit in self.read_node(after)? {
                visit(&commit, &mut |commit, index| self.node.part(commit.version(), index))?;
                after = commit.version();
            }
        }
        in_backup
    }

    /// At least one commit.
    fn read_node(&self, after: Version) -> Result<Vec<Commit>> {
        let request = ReadRequest { after: Some(after), wants_commits: true, report: None };
        let commits = frames::read(&self.node.read(&request)?.frames)?;
        if commits.last().is_none_or(|commit| commit.version() <= after) {
            let message = format!("the leader's log no longer has commit {}", after.next());
            return Err(Error::invalid(codes::MOMENT_UNAVAILABLE, message));
        }
        Ok(commits)
    }
}

fn raise_counters(counters: &mut Counters, commit: &Commit, parts: Parts<'_>) -> Result<()> {
    let mut reader = BodyReader::default();
    let mut read = |body: &[u8]| -> Result<()> {
        let mut decoder = Decoder(body);
        while let Some(change) = reader.next(&mut decoder)? {
            if let Change::Sequence { table, before, after } = change
                && let Some(reached) = before.max(after)
            {
                let highest = counters.entry(table).or_insert(reached);
                *highest = reached.max(*highest);
            }
        }
        Ok(())
    };
    read(commit.body())?;
    (0..commit.parts()).try_for_each(|index| read(&parts(commit, index)?))
}
