//! The list of databases, and of this node's copies.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use syncline_base::error::Result;
use syncline_base::net::Address;
use syncline_manager::directory::PlacedRecord;
use syncline_manager::duty::ElectionInput;
use syncline_manager::report::Neighbour;
use syncline_protocol::order::placement::{Existence, Placement, name_in};

use super::{Placed, unknown_database};
use crate::cluster::hosted::failover_time;
use crate::cluster::node::Cluster;
use crate::cluster::status::{describe, problem_of};
use crate::database::Database;
use crate::database::verdict::Finding;
use crate::state::lock;

/// A database in `GET /v1/databases`.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct DatabaseEntry {
    /// Its name.
    pub name: String,
    /// 16 hex digits; none for a database of the configuration.
    pub id: Option<String>,
    /// `open`, `closed`, `creating`, `restoring`, `moving`, `unavailable`, `dropped` or `configured`. An idle database is closed.
    pub state: String,
    /// The promised number of members.
    pub copies: usize,
    /// Where it should be.
    pub nodes: Vec<String>,
    /// Where it is.
    pub members: Vec<String>,
    /// The node that leads, or that led before it closed.
    pub leader: Option<String>,
    /// Whether an operator has chosen its nodes.
    pub pinned: bool,
    /// The nodes that an operator wants to lead.
    pub prefer: Vec<String>,
    /// What is wrong with it.
    pub problem: Option<String>,
    /// When it was dropped, in RFC 3339.
    pub dropped_at: Option<String>,
    /// Until when it can be brought back.
    pub kept_until: Option<String>,
    /// The place of its backup.
    pub backup: Option<String>,
    /// The bytes of its file at the leader, with the log and the free pages. Only a list has this and the next two.
    pub size: Option<u64>,
    /// Its commits in the last minute; 0 while it is closed.
    pub writes_per_minute: Option<u64>,
    /// Its backup has every write that is older than this. None if it fails, or no restore point is known.
    pub backup_age_ms: Option<u64>,
}

pub struct ListQuery<'a> {
    pub prefix: &'a str,
    /// The key after which the page begins.
    pub after: &'a str,
    pub limit: usize,
    pub is_dropped: bool,
    /// By name.
    pub may_see: &'a (dyn Fn(&str) -> bool + Sync),
}

impl Cluster {
    /// Members, leader and problem of a database of the configuration, if the cluster manages it.
    pub fn entry_of_configured(&self, name: &str) -> Option<DatabaseEntry> {
        self.0.hosted.get(name)?;
        let (_, record) = self.0.manager.record(name).ok()?;
        let nodes = self.0.manager.presence.nodes();
        let input = ElectionInput { database: name, record: &record, nodes: &nodes };
        let described = describe(input, &Default::default());
        let members: Vec<String> =
            described.members.iter().map(|member| member.node.clone()).collect();
        Some(DatabaseEntry {
            copies: members.len(),
            nodes: members.clone(),
            members,
            problem: problem_of(input, &described),
            leader: described.leader,
            prefer: record.prefer,
            ..DatabaseEntry::default()
        })
    }
}

/// This node's copies of the databases that are not dropped.
#[derive(Default)]
pub struct LocalCopies {
    pub count: usize,
    pub open: usize,
    /// The open ones that are neither just opening nor about to close, and so should be well.
    pub in_use: Vec<Database>,
    /// The other ones that have held entries: name and number.
    pub holding: Vec<(String, usize)>,
    /// The findings that no verdict of `in_use` shows.
    pub idle_findings: Vec<Finding>,
    /// For the backups that this node is responsible for: whether each works, and its age.
    pub backups: Vec<(bool, Option<Duration>)>,
}

impl Placed {
    pub fn local_copies(&self, may_see: impl Fn(&str) -> bool) -> LocalCopies {
        let nodes = self.manager.presence.nodes();
        let mut local = LocalCopies::default();
        for (key, copy) in lock(&self.copies).iter() {
            if copy.stored_placement().is_some_and(Placement::is_dropped) || !may_see(name_in(key))
            {
                continue;
            }
            local.count += 1;
            local.open += usize::from(copy.is_open());
            let reports = || nodes.iter().filter_map(|node| node.copies.get(key));
            let is_in_use = copy.is_open()
                && reports().any(|it| it.is_wanted)
                && !reports().any(|it| it.is_opening);
            for finding in copy.lasting_findings(is_in_use) {
                local.idle_findings.push(finding.in_database(name_in(key)));
            }
            if let Some(record) = copy.backup_record() {
                local.backups.push((record.finding.is_none(), record.age()));
            }
            match copy.hosted() {
                Some(hosted) if is_in_use => local.in_use.push(hosted.database.clone()),
                _ if copy.held > 0 => local.holding.push((name_in(key).into(), copy.held)),
                _ => {}
            }
        }
        local
    }

    /// One page, with the key of each entry, in the order of the keys.
    pub fn list(&self, query: &ListQuery<'_>) -> Vec<(String, DatabaseEntry)> {
        let is_listed = |(key, placed): &(&String, &PlacedRecord)| {
            let placement = placed.placement();
            key.as_str() > query.after
                && placement.name.starts_with(query.prefix)
                && placement.existence != Existence::Purged
                && placement.is_dropped() == query.is_dropped
                && (query.may_see)(&placement.name)
        };
        let page: Vec<(String, PlacedRecord)> = {
            let directory = self.manager.directory();
            let listed = directory.placed.iter().filter(is_listed).take(query.limit);
            listed.map(|(key, placed)| (key.clone(), placed.clone())).collect()
        };
        let nodes = self.manager.presence.nodes();
        page.into_iter()
            .map(|(key, placed)| (key.clone(), self.entry(&key, &placed, &nodes)))
            .collect()
    }

    pub async fn entry_named(&self, name: &str) -> Result<DatabaseEntry> {
        // An entry is of use without the manager, too.
        let _ = self.refresh().await;
        let (key, _) = self.lookup(name).await?.ok_or_else(|| unknown_database(name))?;
        self.entry_of(&key)
    }

    /// Why no copy of this database serves clients, not even for reads. Opens no copy.
    pub async fn why_unavailable(&self, name: &str) -> Result<Option<String>> {
        let (key, placed) = self.lookup(name).await?.ok_or_else(|| unknown_database(name))?;
        if placed.placement().existence == Existence::Filling {
            return Ok(Some("its creation has not finished".into()));
        }
        if placed.record.is_restoring() {
            return Ok(Some("it is being restored".into()));
        }
        let entry = self.entry(&key, &placed, &self.manager.presence.nodes());
        Ok(entry.leader.is_none().then(|| "no leader is confirmed".into()))
    }

    /// Whether this node has databases whose reads need a leader, and no other node has answered for longer than an
    /// ordinary failover takes. It looks at no copy, so it holds for closed ones too.
    pub fn is_cut_off(&self) -> bool {
        if !self.options.template.reads_latest || !self.has_databases() {
            return false;
        }
        let answered = self.manager.presence.answered();
        let mut others = self.manager.nodes();
        others.retain(|node| node.name != self.own_name());
        let last =
            others.iter().map(|node| answered.get(&node.name).unwrap_or(&self.started)).max();
        last.is_some_and(|at| at.elapsed() > self.lease() + failover_time(self.lease()))
    }

    pub(super) fn entry_of(&self, key: &str) -> Result<DatabaseEntry> {
        let placed = self
            .manager
            .directory()
            .placed
            .get(key)
            .cloned()
            .ok_or_else(|| unknown_database(key))?;
        Ok(self.entry(key, &placed, &self.manager.presence.nodes()))
    }

    fn entry(&self, key: &str, placed: &PlacedRecord, nodes: &[Neighbour]) -> DatabaseEntry {
        let placement = placed.placement();
        let record = &placed.record;
        let members = record.complete.iter().flat_map(|last| &last.members);
        let mut entry = DatabaseEntry {
            name: placement.name.clone(),
            id: Some(placement.id.to_string()),
            state: "dropped".into(),
            copies: placement.copies,
            nodes: placement.nodes.clone(),
            members: members.map(|member| member.name.clone()).collect(),
            pinned: placement.is_pinned,
            prefer: record.prefer.clone(),
            backup: self
                .options
                .backup_place(placement)
                .map(|place| Address::new(&place).recorded()),
            ..DatabaseEntry::default()
        };
        if let Existence::Dropped(at) = placement.existence {
            entry.dropped_at = Some(at.to_string());
            entry.kept_until = self.kept_until(placement).map(|until| until.to_string());
        }
        if placement.is_dropped() {
            return entry;
        }

        let input = ElectionInput { database: key, record, nodes };
        let described = describe(input, &Default::default());
        let is_new = record.is_new() && !self.is_alone;
        let state = match () {
            () if input.is_fill_cut_off() => "unavailable",
            () if record.is_restoring() => "restoring",
            () if is_new || placement.existence == Existence::Filling => "creating",
            () if described.leader.is_none() => "unavailable",
            () if record.is_moving() => "moving",
            () if described.closed => "closed",
            () => "open",
        };
        entry.state = state.into();
        entry.problem = problem_of(input, &described).filter(|_| state != "creating");
        entry.leader = described.leader;
        entry
    }
}
