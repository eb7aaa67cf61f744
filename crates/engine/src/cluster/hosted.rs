//! One open database of a node in a cluster, and the set of them.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use syncline_base::change::member::{rank, term_of};
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_manager::Manager;
use syncline_manager::duty::{ElectionInput, EpochPolicy};
use syncline_manager::presence::Presence;
use syncline_manager::report::{Activity, CopyReport};
use syncline_protocol::order::grant::Mandate;
use tokio::sync::{Notify, mpsc};

use super::candidacy::Candidacy;
use super::election::ByManager;
use super::founding::ApplicationFile;
use crate::database::Database;
use crate::leader::{step_down, try_lock_role};
use crate::options::{DatabaseOptions, OnTimeout, Role};
use crate::state::health::State;
use crate::state::lock;
use crate::state::read_promise::PROMISE;
use crate::state::task::closing;

/// How long an ordinary failover leaves a database without a confirmed leader: a lease for a leader that still answers,
/// another for the members in line, and the promises that delay the seal.
pub(super) fn failover_time(lease: Duration) -> Duration {
    2 * lease + PROMISE
}

/// Why a placed copy is open.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Demand {
    pub is_wanted: bool,
    pub is_opening: bool,
}

pub(super) struct Hosted {
    pub(super) database: Database,
    pub(super) policy: EpochPolicy,
    key: String,
    /// Set if it mirrors a file.
    pub(super) application: Option<ApplicationFile>,
    is_candidate: AtomicBool,
    /// Why this node's last candidacy failed, while the reason to stand lasts.
    pub(super) obstacle: Mutex<Option<Error>>,
    demand: Mutex<Demand>,
    /// Locked while a report is published, so that none follows the closing.
    is_closed: Mutex<bool>,
    /// When this copy was last seen as a member of an epoch with a confirmed leader, and in step with it.
    in_step_at: Mutex<Option<Instant>>,
    /// It has had no confirmed leader for longer than [`failover_time`].
    pub(super) is_leaderless: AtomicBool,
}

/// The open databases of a node.
pub(super) struct HostedSet {
    manager: Arc<Manager>,
    by_key: Mutex<BTreeMap<String, Arc<Hosted>>>,
    /// Databases that no manager leads, by name.
    unmanaged: Mutex<BTreeMap<String, Database>>,
    /// The end of the promises that an earlier process, or a copy that is closed now, may have given.
    promised_until: Mutex<Instant>,
    /// To the supervisor.
    opened: mpsc::UnboundedSender<Arc<Hosted>>,
    /// Makes the supervisor take a turn now.
    pub has_news: Arc<Notify>,
}

impl HostedSet {
    pub fn new(manager: Arc<Manager>, opened: mpsc::UnboundedSender<Arc<Hosted>>) -> HostedSet {
        HostedSet {
            manager,
            by_key: Mutex::default(),
            unmanaged: Mutex::default(),
            promised_until: Mutex::new(Instant::now() + PROMISE),
            opened,
            has_news: Arc::default(),
        }
    }

    /// Blocks on storage.
    pub fn open(&self, options: DatabaseOptions, demand: Demand) -> Result<Arc<Hosted>> {
        if options.replication.mirror.is_some() {
            let message = "in a cluster, a mirror needs its application behind a published port";
            return Err(Error::invalid(codes::CONFIG_CONFLICT, message).hint(
                "start this node with `syncline run -c FILE --publish PORT:APP_PORT -- COMMAND`",
            ));
        }
        self.open_as(options, demand, None)
    }

    pub fn open_as(
        &self,
        mut options: DatabaseOptions,
        demand: Demand,
        application: Option<ApplicationFile>,
    ) -> Result<Arc<Hosted>> {
        options.role = Role::Reader;
        options.node.clone_from(&self.manager.contact.name);
        options.replication.own_disk = true;
        let database =
            Database::open_among(options, Some(self.manager.channels.clone()), &ByManager)?;
        let mut state = database.shared().membership.state();
        if state.file.record.roster.lists(state.file.id) {
            state.read_promise.assume(*lock(&self.promised_until));
        }
        drop(state);
        let hosted =
            Arc::new(Hosted { application, ..Hosted::new(database, &self.manager, demand) });
        lock(&self.by_key).insert(hosted.key.clone(), hosted.clone());
        if self.opened.send(hosted.clone()).is_err() {
            self.close(&hosted);
            return Err(closing());
        }
        hosted.publish(&self.manager.presence);
        self.has_news.notify_one();
        Ok(hosted)
    }

    /// Blocks on storage.
    pub fn close(&self, hosted: &Hosted) {
        *lock(&hosted.is_closed) = true;
        lock(&hosted.in_step_at).take();
        lock(&self.by_key).remove(&hosted.key);
        // It promises no more, and leaves what it has promised to the next copy that opens.
        let mut state = hosted.database.shared().membership.state();
        state.is_draining = true;
        state.read_promise.seal_began();
        if let Some(end) = state.read_promise.end() {
            let mut until = lock(&self.promised_until);
            *until = end.max(*until);
        }
        drop(state);
        hosted.database.close();
    }

    pub fn get(&self, key: &str) -> Option<Arc<Hosted>> {
        lock(&self.by_key).get(key).cloned()
    }

    pub fn all(&self) -> Vec<Arc<Hosted>> {
        lock(&self.by_key).values().cloned().collect()
    }

    pub fn placed(&self) -> Vec<Arc<Hosted>> {
        lock(&self.by_key).values().filter(|hosted| hosted.is_placed()).cloned().collect()
    }

    pub fn know_unmanaged(&self, database: &Database) {
        lock(&self.unmanaged).insert(database.options().name.clone(), database.clone());
    }

    pub fn unmanaged(&self) -> Vec<Database> {
        lock(&self.unmanaged).values().cloned().collect()
    }

    /// The databases of this node's configuration, managed or not.
    pub fn all_configured(&self) -> Vec<Database> {
        let managed = self.all().into_iter().filter(|hosted| !hosted.is_placed());
        let mut all: Vec<_> = managed.map(|hosted| hosted.database.clone()).collect();
        all.extend(self.unmanaged());
        all
    }

    /// The database of this name in this node's configuration.
    pub fn configured(&self, name: &str) -> Option<Database> {
        let managed = self.get(name).map(|hosted| hosted.database.clone());
        managed.or_else(|| lock(&self.unmanaged).get(name).cloned())
    }
}

impl Hosted {
    fn new(database: Database, manager: &Manager, demand: Demand) -> Hosted {
        let options = database.options();
        let may_degrade = options.replication.on_timeout == OnTimeout::Degrade;
        let policy =
            EpochPolicy { level: options.acknowledge, may_degrade, lease: manager.channels.lease };
        Hosted {
            key: options.key(),
            database,
            policy,
            application: None,
            is_candidate: AtomicBool::new(false),
            obstacle: Mutex::default(),
            demand: Mutex::new(demand),
            is_closed: Mutex::default(),
            in_step_at: Mutex::default(),
            is_leaderless: AtomicBool::new(false),
        }
    }

    /// Its name, or `NAME@ID` if it is placed.
    pub fn key(&self) -> &str {
        &self.key
    }

    pub fn is_placed(&self) -> bool {
        self.database.options().placed_id.is_some()
    }

    pub fn is_closed(&self) -> bool {
        *lock(&self.is_closed)
    }

    pub(super) fn set_demand(&self, demand: Demand) {
        *lock(&self.demand) = demand;
    }

    pub fn note_in_step(&self, at: Instant) {
        *lock(&self.in_step_at) = Some(at);
    }

    /// Whether there is recent evidence that this copy belongs to a database that has a leader.
    pub fn is_serving(&self) -> bool {
        lock(&self.in_step_at).is_some_and(|at| at.elapsed() < self.policy.lease)
    }

    /// Whether it has a deadline, a repair or a decision pending, which only an open copy can deal with.
    pub fn has_unfinished_duties(&self) -> bool {
        let shared = self.database.shared();
        let is_disputed = shared.membership.state().disputed.is_some();
        is_disputed
            || shared.has_deadlines()
            || shared.known_damage().is_some()
            || shared.state() == State::SourceDamaged
    }

    /// Why it can do nothing more until it is opened again.
    pub fn failure(&self) -> Option<Error> {
        let (_, why) = self.database.shared().stop.borrow().clone()?;
        Some(
            Error::storage(codes::STORAGE_FAILED, why)
                .hint("check that disk; the copy is opened again by itself"),
        )
    }

    /// Puts the current report into the heartbeats, and returns it.
    pub fn publish(&self, presence: &Presence) -> CopyReport {
        let is_closed = lock(&self.is_closed);
        let report = self.report();
        if !*is_closed {
            presence.report(&self.key, Some(report));
        }
        report
    }

    pub fn report(&self) -> CopyReport {
        let shared = self.database.shared();
        let (is_candidate, role, health) =
            (self.is_candidate.load(Ordering::Acquire), shared.role(), shared.state());
        let application = self.application.as_ref();
        let leads_main = application.and_then(ApplicationFile::leads_main);
        let (state, position) = (shared.membership.state(), shared.position());

        // A promise by hand can have the very term of the cluster. Only a later epoch releases the node from it.
        let promised =
            state.file.record.promises.last().map(|promise| promise.promotion).unwrap_or_default();
        let is_rival =
            state.cluster.complete.as_ref().is_some_and(|last| {
                last.promotion.term == promised.term && last.promotion != promised
            });
        let activity = match () {
            // Its beats need no disk, and would go on.
            () if shared.membership.is_stalled(&state) => Activity::Stalled,
            () if role == Role::Writer
                && health != State::Failed
                && !state.leadership.has_ended() =>
            {
                Activity::Leader
            }
            () if is_candidate => Activity::Candidate,
            () if health == State::DiskFull || state.leadership.has_ended() => Activity::Full,
            () if state.disputed.is_some() => Activity::Disputed,
            () if role == Role::Reader && health == State::Ok => Activity::Follower,
            () => Activity::Behind,
        };
        let has_data = position.version.0 > 0 || position.digest.0 != 0;
        let Demand { is_wanted, is_opening } = *lock(&self.demand);
        CopyReport {
            is_wanted,
            is_opening,
            has_backup: !self.is_placed() && shared.options.backup.is_some(),
            starts_from_backup: state.cluster.complete.is_none()
                && shared.options.starts_from_backup(),
            closed_at: None,
            file_hash: application
                .and_then(|it| it.hash)
                .filter(|_| state.cluster.complete.is_none()),
            declines: application.is_some_and(|it| it.declines.load(Ordering::Relaxed)),
            leads_main,
            is_empty: self.is_placed() && !has_data,
            is_damaged: shared.known_damage().is_some(),
            id: state.file.id,
            term: term_of(position.epoch),
            promised: promised.term + u64::from(is_rival),
            activity,
            first_rank: (has_data && state.cluster.complete.is_none()).then(|| rank(position)),
            wants_degrade: state.leadership.is_degraded(),
            is_disk_low: shared.membership.disk.is_low(),
        }
    }

    pub(super) fn candidacy(
        &self,
        situation: ElectionInput<'_>,
        revision: u64,
        mandate: Mandate,
    ) -> Candidacy {
        let urls = situation
            .connected()
            .filter(|node| situation.record.needs_copy_at(&node.contact.name))
            .map(|node| node.contact.url.clone())
            .collect();
        Candidacy {
            revision,
            record: situation.record.clone(),
            wanted: situation.wanted(self.policy),
            mandate,
            urls,
            may_lag: mandate == Mandate::AcceptLoss,
        }
    }

    /// Blocks on storage and on other nodes.
    pub(super) fn stand(&self, manager: &Manager, candidacy: Candidacy) -> Result<()> {
        let (_role, shared) = (try_lock_role(&self.database)?, self.database.shared());
        // A node that is cut off misses most members, and must not take their writes for lost.
        let mut result = shared.ensure_not_failed().and_then(|()| manager.ensure_majority());
        if result.is_ok() {
            self.is_candidate.store(true, Ordering::Release);
            shared.stop_on_panic("candidate", || {
                result = candidacy.run(&self.database, self.application.as_ref(), manager)
            });
            self.is_candidate.store(false, Ordering::Release);
        }
        result
    }

    pub fn step_down(&self) -> Result<()> {
        let _role = try_lock_role(&self.database)?;
        if self.database.role() == Role::Writer { step_down(&self.database) } else { Ok(()) }
    }

    /// Logs a reason once, however often it is met.
    pub fn note_obstacle(&self, error: Option<Error>) {
        let mut known = lock(&self.obstacle);
        if let Some(error) = error
            .as_ref()
            .filter(|error| known.as_ref().map(Error::message) != Some(error.message()))
        {
            tracing::warn!(database = self.key(), %error, "cannot begin an epoch");
        }
        *known = error;
    }
}
