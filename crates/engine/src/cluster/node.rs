//! This node in its cluster, from start to stop.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use syncline_base::background::{Background, StopGuard};
use syncline_base::change::capability::Capabilities;
use syncline_base::change::member::{Contact, MemberId};
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_base::net::Peers;
use syncline_manager::raft::RaftFile;
use syncline_manager::report::NodeTraits;
use syncline_manager::{FormerCluster, Manager, Seeds};
use syncline_store::disk::{Disk, NativeDisk};
use syncline_store::disk_watch::{DiskWatch, MAX_RESERVE_BYTES};
use syncline_store::vfs::MemoryDisk;
use syncline_transport::channel::Channels;
use tokio::sync::mpsc;
use tokio::task::{JoinSet, spawn_blocking};

use super::hosted::{Demand, Hosted, HostedSet};
use super::idle;
use super::placed::{Placed, PlacedOptions};
use super::supervisor::supervise;
use super::tokens::{ClusterTokens, TokenId, TokenList};
use crate::database::Database;
use crate::database::verdict::Verdict;
use crate::options::DatabaseOptions;
use crate::replica::files::{io_failed, random};
use crate::state::lock;
use crate::state::membership::STALL_LEASES;
use crate::state::task::{closing, no_thread};

pub(super) const MANAGER_FILE: &str = "manager.raft";

/// A node that shuts down waits this many leases for its next hand-over.
const HAND_OVER_LEASES: u32 = 2;

/// Everything a node joins its cluster with.
#[derive(Debug, Clone)]
pub struct ClusterOptions {
    /// The node's name.
    pub node: String,
    /// Where the other nodes reach it (`http(s)://host:port`).
    pub url: String,
    /// Where it keeps its vote and the manager's register.
    pub data_dir: PathBuf,
    /// The addresses of the first voters by name, this node's among them.
    pub members: BTreeMap<String, String>,
    /// Instead of `members`: a node of a running cluster, or several, separated by commas.
    pub join: Option<String>,
    /// After so long without a confirmed leader, another is chosen.
    pub lease: Duration,
    /// This node's token for other nodes, and the certificates that it trusts.
    pub peers: Peers,
}

/// A node's part in a cluster: its voter, and the databases whose leaders the cluster chooses. Clones are handles to the
/// same one.
///
/// [`start`](Self::start) it, [`open`](Self::open) the databases, and give it to the node's server, through which the
/// other nodes reach it.
#[derive(Clone)]
pub struct Cluster(pub(super) Arc<ClusterInner>);

/// Adds the findings of the node's server, which the engine does not know.
type ServerJudge = Box<dyn Fn(&mut Verdict) + Send>;

pub(super) struct ClusterInner {
    pub manager: Arc<Manager>,
    pub hosted: Arc<HostedSet>,
    pub placed: Arc<Placed>,
    pub disk: DiskWatch,
    pub tokens: Arc<ClusterTokens>,
    pub server_judge: Mutex<Option<ServerJudge>>,
    tasks: Mutex<Option<(JoinSet<()>, StopGuard)>>,
    _directory_lock: Box<dyn Send + Sync>,
}

impl Cluster {
    /// Starts this node's voter on the current runtime. It finds the others in the background.
    /// With `is_alone`, the voter's state is in memory.
    pub async fn start(
        options: ClusterOptions,
        placed: PlacedOptions,
        is_alone: bool,
    ) -> Result<Cluster> {
        let ClusterOptions { node: name, url, data_dir, members, join, lease, peers } = options;
        let memory_dir = data_dir.clone();
        let open = move || -> Result<_> {
            NativeDisk
                .create_dir_all(&data_dir)
                .map_err(io_failed("the data directory cannot be made"))?;
            let locked = lock_voter(&data_dir)?;
            let disk = DiskWatch::of(&data_dir, MAX_RESERVE_BYTES);
            disk.watch_for_stalls(lease * STALL_LEASES);
            let (storage, folder): (Arc<dyn Disk>, &Path) = match is_alone {
                true => (Arc::new(MemoryDisk::new()), Path::new("/")),
                false => (Arc::new(NativeDisk), &data_dir),
            };
            let remember = |state| FormerCluster::save(&data_dir, state);
            let (file, id) =
                RaftFile::open(storage, &folder.join(MANAGER_FILE), MemberId(random()?), remember)?;
            file.use_reserve(disk.clone());
            let former =
                if is_alone { FormerCluster::default() } else { FormerCluster::read(&data_dir)? };
            let tokens = Arc::new(ClusterTokens::load(&data_dir)?);
            Ok((locked, disk, file, id, former, tokens))
        };
        let (_directory_lock, disk, file, id, former, tokens) =
            spawn_blocking(open).await.map_err(|_| closing())??;
        let contact = Contact { id, name, url };
        let channels = Channels::new(peers, lease);
        let seeds = Seeds { members, join };
        let manager =
            Arc::new(Manager::start(contact, file, channels, seeds, former, random()?).await?);
        manager.presence.announce_traits(NodeTraits {
            zone: placed.zone.clone(),
            advertise: placed.template.advertise.clone(),
            takes_copies: placed.takes_copies,
            tokens: None,
            has_backup: placed.template.backup.is_some(),
            plans_restores: placed.plans_restores(),
            is_disk_low: disk.is_low(),
            is_disk_stalled: disk.is_stalled(),
            capabilities: Capabilities::OWN,
            files: Vec::new(),
        });

        let settings = Arc::new(placed.leader_settings());
        let (opened, to_supervise) = mpsc::unbounded_channel();
        let hosted = Arc::new(HostedSet::new(manager.clone(), opened));
        let (voter, set) = (manager.clone(), hosted.clone());
        let load = move || Placed::load(voter, set, placed, is_alone);
        let placed = Arc::new(spawn_blocking(load).await.map_err(|_| closing())??);

        let mut tasks = JoinSet::new();
        let voter = manager.clone();
        let voter_disk = disk.clone();
        let voter_dir = memory_dir.clone();
        tasks.spawn(async move { voter.keep_membership(&voter_disk, &voter_dir).await });
        tasks.spawn(manager.clone().search_former_databases(memory_dir));
        tasks.spawn(manager.clone().record_settings(settings.clone()));
        tasks.spawn(supervise(manager.clone(), settings, to_supervise, hosted.has_news.clone()));
        tasks.spawn(manager.presence.clone().nudge_others());
        if !is_alone {
            tasks.spawn(tokens.clone().keep_exchanging(manager.clone()));
        }
        placed.start(&mut tasks);
        let watched = hosted.clone();
        let watch = move |stop| idle::watch(|| watched.all(), &stop);
        let idle = Background::spawn("syncline-idle", watch).map_err(no_thread)?.detach();
        let tasks = Mutex::new(Some((tasks, idle)));
        Ok(Cluster(Arc::new(ClusterInner {
            manager,
            hosted,
            placed,
            disk,
            tokens,
            server_judge: Mutex::default(),
            tasks,
            _directory_lock,
        })))
    }

    /// Opens a database as a member. Its role comes from the manager, not from `options`. Blocks on storage.
    ///
    /// Open all databases before the server starts: a node that answers without one is taken off its members.
    pub fn open(&self, options: DatabaseOptions) -> Result<Database> {
        Ok(self.0.hosted.open(options, Demand::default())?.database.clone())
    }

    pub(crate) fn placed(&self) -> &Arc<Placed> {
        &self.0.placed
    }

    /// Lets a placed database start as a copy of one of these, and includes their findings in the status.
    pub fn know_configured(&self, databases: &[Database]) {
        for database in databases.iter().filter(|it| !it.shared().membership.is_managed()) {
            self.0.hosted.know_unmanaged(database);
        }
    }

    /// Tells the other nodes what this node's tokens file says. `source` returns the same `Arc` until that changes.
    pub fn share_tokens(&self, source: impl Fn() -> Arc<TokenList> + Send + 'static) {
        *lock(&self.0.tokens.source) = Some(Box::new(source));
    }

    /// Whether this node has heard that any node's file revokes the token.
    pub fn is_revoked(&self, token: TokenId) -> bool {
        self.0.tokens.own().revoked.contains(&token)
    }

    /// Adds the findings about tokens, which name them.
    pub fn judge_tokens(&self, verdict: &mut Verdict) {
        self.0.tokens.judge(verdict);
    }

    pub fn lease(&self) -> Duration {
        self.0.manager.channels.lease
    }

    pub fn voters(&self) -> Vec<Contact> {
        self.0.manager.voters()
    }

    /// The voters and the learners.
    pub fn nodes(&self) -> Vec<Contact> {
        self.0.manager.nodes()
    }

    /// Waits until the voters differ from `known`.
    pub async fn next_voters(&self, known: &[Contact]) -> Vec<Contact> {
        self.0.manager.next_voters(known).await
    }

    /// The voters for which this node's first readiness waits.
    pub fn awaited_voters(&self) -> Vec<String> {
        self.0.manager.awaited_voters()
    }

    /// Whether default reads of this configured database fail here for lack of a leader. False during an ordinary
    /// failover, through which they wait.
    pub fn lacks_leader_for_reads(&self, database: &str) -> bool {
        self.0.hosted.get(database).is_some_and(|hosted| {
            hosted.database.options().reads_latest && hosted.is_leaderless.load(Ordering::Relaxed)
        })
    }

    pub(super) fn hosted(&self, database: &str) -> Result<Arc<Hosted>> {
        self.0.hosted.get(database).ok_or_else(|| {
            Error::invalid(
                codes::DATABASE_UNKNOWN,
                format!(
                    "{} has no database {database:?} in its cluster",
                    self.0.manager.contact.name
                ),
            )
            .hint("`syncline cluster status` shows the databases and their members")
        })
    }

    /// Before a shutdown: lets other members take over the databases that this node leads, as long as they do so.
    pub async fn hand_over_all(&self) {
        let manager = &self.0.manager;
        manager.presence.announce_leaving();
        let (mut left, mut progressed) = (usize::MAX, Instant::now());
        loop {
            let is_led_here = |hosted: &&Arc<Hosted>| {
                let state = hosted.database.shared().membership.state();
                state
                    .cluster
                    .complete
                    .as_ref()
                    .is_some_and(|granted| granted.leader.id == state.file.id)
            };
            let all = self.0.hosted.all();
            let led = all.iter().filter(is_led_here).count();
            let is_being_taken = |hosted: &Arc<Hosted>| {
                manager.record(hosted.key()).is_ok_and(|(_, record)| record.trying.is_some())
            };
            if led < left || all.iter().any(is_being_taken) {
                (left, progressed) = (led, Instant::now());
            }
            let has_successor = manager
                .presence
                .nodes()
                .iter()
                .any(|node| !node.is_leaving && !node.copies.is_empty());
            if led == 0
                || !has_successor
                || !manager.has_majority()
                || progressed.elapsed() > self.lease() * HAND_OVER_LEASES
            {
                return;
            }
            tokio::time::sleep(self.lease() / 50).await;
        }
    }

    /// Resolves when the voter's storage has failed and the process must stop, to the exit code and the reason.
    pub async fn stopped(&self) -> (u8, String) {
        (5, self.0.manager.failure().await.to_string())
    }

    pub fn open_placed_databases(&self) -> Vec<Database> {
        self.0.placed.open_copies()
    }

    /// Call it when the process stops, before `finish_writes`. Returns an error for each closed database whose backup
    /// lacks writes.
    pub async fn open_unsaved_databases(&self, within: Duration) -> Vec<Error> {
        self.0.placed.open_unsaved(within).await
    }

    /// Stops the voter. Closing the databases that the caller has opened is the caller's.
    /// Fails afterwards if the backup's list of databases is incomplete.
    pub async fn stop(&self) -> Result<()> {
        let Some((mut tasks, _idle)) = lock(&self.0.tasks).take() else { return Ok(()) };
        tasks.shutdown().await;
        let listed = self.0.placed.flush_list().await;
        self.0.placed.clone().close_all().await;
        self.0.manager.stop().await;
        listed
    }
}

pub(super) fn lock_voter(data_dir: &Path) -> Result<Box<dyn Send + Sync>> {
    let locked = NativeDisk.lock(&data_dir.join("manager.raft.lock"));
    locked.map_err(io_failed("the data directory cannot be locked"))?.ok_or_else(|| {
        Error::invalid(
            codes::DATA_DIR_IN_USE,
            format!("another process uses {}", data_dir.display()),
        )
        .hint("stop that node first, or give each node a data directory of its own")
    })
}
