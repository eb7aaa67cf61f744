//! The databases that cannot continue unless an operator accepts a possible loss, and how they then continue.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;
use futures_util::{StreamExt, stream};
use serde::{Deserialize, Serialize};
use syncline_backup::Survey;
use syncline_backup::restore::Moment;
use syncline_base::change::Position;
use syncline_base::change::member::term_of;
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_manager::duty::ElectionInput;
use syncline_manager::report::{Activity, Neighbour};
use syncline_protocol::order::placement::name_in;
use syncline_store::sqlite::ReadConnection;
use tokio::time::{Instant, timeout, timeout_at};

use super::node::Cluster;
use super::placed::on_thread;
use super::requests::NodeRequest;
use super::status::DetailsByNode;
use crate::options::DatabaseOptions;
use crate::replica::files::{copy_path, current_number};

/// How long a plan waits for the versions of closed copies, and then for the backups.
const READ_TIMEOUT: Duration = Duration::from_secs(60);
const BACKUPS_AT_ONCE: usize = 16;

/// What `cluster recover` shows before it changes anything.
#[derive(Serialize, Deserialize)]
pub struct RecoveryPlan {
    pub stranded: Vec<StrandedDatabase>,
    /// The keys of the databases of which no copy was found after a reset.
    pub missing: Vec<String>,
}

/// A database whose acknowledged writes may be only on copies that are unavailable.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub struct StrandedDatabase {
    /// The register's key.
    pub database: String,
    /// The nodes of the unavailable copies.
    pub without: Vec<String>,
    /// The node with the most advanced copy; none if no copy is left.
    pub node: Option<String>,
    /// That copy's version, unless its node could not tell.
    pub version: Option<u64>,
    /// The term of that version.
    #[serde(skip)]
    term: u64,
    /// The nodes `without` answer, but their files are gone.
    pub files_lost: bool,
    /// The last version in the backup, if there is one.
    pub backup_version: Option<u64>,
    /// The backup has commits that the copy at `node` lacks.
    pub backup_ahead: bool,
    /// Why the backup could not be compared with the copy.
    pub backup_error: Option<String>,
}

/// The nodes that may have acknowledged writes which no available copy has. Empty if no write is in doubt.
pub(super) fn indispensable_nodes(situation: ElectionInput<'_>) -> Vec<String> {
    let record = situation.record;
    match (&record.complete, &record.placement) {
        (Some(last), _) if last.is_covered_by(|member| situation.is_usable(member)) => Vec::new(),
        (Some(last), _) => {
            let unusable = last.members.iter().filter(|member| !situation.is_usable(member));
            unusable.map(|member| member.name.clone()).collect()
        }
        (None, _) if record.is_new() => Vec::new(),
        // Before the first epoch after a reset, any node with a copy may have the latest writes.
        (None, Some(placement)) => {
            placement.nodes.iter().filter(|name| situation.node(name).is_none()).cloned().collect()
        }
        (None, None) => {
            let silent = situation.nodes.iter().filter(|node| !node.answers);
            silent.map(|node| node.contact.name.clone()).collect()
        }
    }
}

fn stranded(situation: ElectionInput<'_>, details: &DetailsByNode) -> Option<StrandedDatabase> {
    let files_lost = situation.is_lost();
    let without = match &situation.record.placement {
        Some(placement) if files_lost => placement.nodes.clone(),
        _ => indispensable_nodes(situation),
    };
    if without.is_empty() {
        return None;
    }
    let progress = |node: &Neighbour| {
        let name = &node.contact.name;
        let copy = situation.copy_at(node)?;
        // The empty copy on a new disk must not pass for the database.
        let has_data = copy.term > 0 || copy.first_rank.is_some();
        let is_sound = !copy.activity.is_out() && copy.activity != Activity::Disputed;
        let may_lead = node.belongs() && situation.record.needs_copy_at(name);
        let detail = details.get(name).and_then(|all| all.get(situation.database));
        let version = copy.closed_at.map(|at| at.0).or(detail.map(|detail| detail.version));
        (has_data && is_sound && may_lead).then(|| (copy.term, version, name.clone()))
    };
    let best = situation.nodes.iter().filter_map(progress).max();
    Some(StrandedDatabase {
        database: situation.database.into(),
        without,
        version: best.as_ref().and_then(|(_, version, _)| *version),
        term: best.as_ref().map_or(0, |(term, _, _)| *term),
        node: best.map(|(_, _, name)| name),
        files_lost,
        ..StrandedDatabase::default()
    })
}

/// The version of a copy, which need not be open. Blocks on storage.
fn stored_version(options: &DatabaseOptions) -> Result<u64> {
    let path = copy_path(options, current_number(options)?);
    Ok(ReadConnection::open(&options.disk, &path)?.position()?.version.0)
}

/// The term and the version of the last commit in a database's backup. Blocks on the location.
fn end_of_backup(options: &DatabaseOptions) -> Result<Option<(u64, u64)>> {
    let Some(archive) = options.own_archive()? else { return Ok(None) };
    let Some(survey) = Survey::unless_empty(archive)? else { return Ok(None) };
    let mut catalog = survey.catalog(None)?;
    let version = catalog.find(Moment::Newest)?;
    let entry = catalog.lineage.0.iter().rfind(|entry| entry.first <= version);
    Ok(Some((entry.map_or(0, |entry| term_of(entry.epoch)), version.0)))
}

impl Cluster {
    /// Needs the manager's majority, because a node that is cut off would take every copy for lost.
    pub async fn plan_recovery(&self) -> Result<RecoveryPlan> {
        let manager = &self.0.manager;
        self.wait_for_voters().await;
        manager.ensure_majority()?;
        manager.catch_up().await?;
        let nodes = manager.presence.nodes();
        let records = self.records();
        let all_stranded = |details: &DetailsByNode| {
            let situations = records.iter().map(|(database, record)| ElectionInput {
                database,
                record,
                nodes: &nodes,
            });
            Vec::from_iter(situations.filter_map(|situation| stranded(situation, details)))
        };
        let mut details = self.details_of(&nodes).await;
        let keys = Vec::from_iter(all_stranded(&details).into_iter().map(|it| it.database));
        let asked = Vec::from_iter(nodes.iter().map(|node| self.closed_versions_at(node, &keys)));
        for (node, versions) in nodes.iter().zip(join_all(asked).await) {
            let known = details.entry(node.contact.name.clone()).or_default();
            for (key, version) in versions {
                known.entry(key).or_default().version = version;
            }
        }

        let deadline = Instant::now() + READ_TIMEOUT;
        let compared =
            stream::iter(all_stranded(&details)).map(|it| self.with_backup(it, deadline));
        let mut stranded: Vec<_> = compared.buffered(BACKUPS_AT_ONCE).collect().await;
        stranded.sort_by_key(|it| !it.backup_ahead);
        Ok(RecoveryPlan { stranded, missing: manager.missing_databases() })
    }

    /// The versions of those of `keys` whose copies at `node` are closed.
    async fn closed_versions_at(&self, node: &Neighbour, keys: &[String]) -> BTreeMap<String, u64> {
        let mut keys = keys.to_vec();
        keys.retain(|key| node.copies.get(key).is_some_and(|it| it.activity == Activity::Closed));
        if keys.is_empty() {
            return BTreeMap::new();
        }
        let manager = &self.0.manager;
        if node.contact.name == manager.contact.name {
            return self.stored_versions(keys).await;
        }
        let request = NodeRequest::Versions { keys };
        request.send(manager, &node.contact, READ_TIMEOUT).await.unwrap_or_default()
    }

    pub(super) async fn stored_versions(&self, keys: Vec<String>) -> BTreeMap<String, u64> {
        let placed = self.0.placed.clone();
        let read = on_thread(move || {
            let with_version = |key: String| {
                let version = stored_version(&placed.options_of(&key)?).ok()?;
                Some((key, version))
            };
            Ok(BTreeMap::from_iter(keys.into_iter().filter_map(with_version)))
        });
        timeout(READ_TIMEOUT, read).await.ok().and_then(Result::ok).unwrap_or_default()
    }

    /// Adds how far the database's backup is, at the location in this node's configuration.
    async fn with_backup(
        &self,
        mut entry: StrandedDatabase,
        deadline: Instant,
    ) -> StrandedDatabase {
        let options = match self.0.hosted.configured(&entry.database) {
            Some(database) => Some(database.options().clone()),
            None => self.0.placed.options_of(&entry.database),
        };
        let Some(options) = options else {
            entry.backup_error = Some("this node does not have the database".into());
            return entry;
        };
        let mut read = None;
        if Instant::now() < deadline {
            read = timeout_at(deadline, on_thread(move || end_of_backup(&options))).await.ok();
        }
        match read {
            Some(Ok(Some((term, version)))) => {
                entry.backup_version = Some(version);
                // A copy of an earlier term may have a higher version, from commits that were never acknowledged.
                entry.backup_ahead =
                    entry.version.is_some_and(|own| version > own || term > entry.term);
                if entry.node.is_some() && entry.version.is_none() {
                    entry.backup_error = Some("the copy's version is unknown".into());
                }
            }
            Some(Ok(None)) => {}
            Some(Err(error)) => entry.backup_error = Some(error.message().into()),
            None => entry.backup_error = Some("the location did not answer in time".into()),
        }
        entry
    }

    /// Carries out one entry of a plan. It gives up only the copies at the nodes `without`, which the operator has seen.
    pub async fn recover(
        &self,
        database: &str,
        node: &str,
        without: &[String],
    ) -> Result<Position> {
        let manager = &self.0.manager;
        manager.ensure_majority()?;
        let (_, record) = manager.record(database)?;
        let nodes = manager.presence.nodes();
        let lost = indispensable_nodes(ElectionInput { database, record: &record, nodes: &nodes });
        if let Some(other) = lost.iter().find(|name| !without.contains(name)) {
            let message = format!("{} now lacks its copy at {other}, too", name_in(database));
            return Err(Error::diverged(codes::LOSS_POSSIBLE, message)
                .hint("start that node, or repeat the command to see what may be lost now"));
        }
        self.promote(database, Some(node), !lost.is_empty()).await
    }

    pub async fn forget_missing(&self, database: &str) -> Result<()> {
        self.0.manager.forget_missing(database).await
    }
}
