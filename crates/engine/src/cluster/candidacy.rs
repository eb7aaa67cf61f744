//! Election in a cluster: the six steps of an epoch that the manager grants. `order::grant` has the rules.
//!
//! | step | the candidate | so that |
//! | --- | --- | --- |
//! | 1 | asks the members for their views | a hopeless attempt disturbs no leader |
//! | 2 | records the epoch as *trying* | its term is unique, and earlier attempts cannot complete |
//! | 3 | seals the members | the old leader can acknowledge no more writes |
//! | 4 | catches up with the furthest of them | it has every acknowledged write |
//! | 5 | writes the opening commit | copies of this epoch outrank all older ones |
//! | 6 | waits for w followers, and records it as *complete* | later candidates find those writes at its members |
//!
//! # Invariants
//!
//! - The candidate takes no client's write before step 6 has succeeded.
//! - Step 6 replaces exactly the revision that step 2 stored, so it fails once another candidate has passed step 2.
//! - An attempt may fail or crash at any step. Promises stay, and the next attempt uses a higher term.
//!
//! Left out: when a node becomes a candidate, which `manager::duty` decides.

use futures_util::StreamExt;
use futures_util::future::join_all;
use futures_util::stream::FuturesUnordered;
use syncline_base::change::member::{Contact, NodeView};
use syncline_base::change::{Tag, Timestamp};
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_base::net::run_blocking;
use syncline_manager::Manager;
use syncline_manager::duty::ElectionInput;
use syncline_manager::report::Activity;
use syncline_protocol::acknowledge::confirmations::Confirmed;
use syncline_protocol::order::grant::{
    self, ElectionBlocker, EpochRecord, Grant, Mandate, PreVoteReply,
};
use syncline_store::Source;
use syncline_transport::message::PeerRequest;

use super::founding::{ApplicationFile, ensure_files_are_known};
use super::restore_point::restore_point;
use crate::backup::recover_as_candidate;
use crate::database::Database;
use crate::database::verdict::Finding;
use crate::leader::own_disk_leader::OwnDiskLeader;
use crate::leader::promote::{FOREIGN_ROWS, SEAL_TIMEOUT, find_foreign_rows, take_replica};
use crate::leader::transitions::{
    HELLO_TIMEOUT, ask, ask_one, follow, seal, start_writer, stop_leading, while_clients_wait,
};
use crate::replica::files::random;
use crate::state::health::State;
use crate::state::lock;
use crate::state::membership::MemberState;
use crate::state::read_promise::PROMISE;
use crate::state::task::closing;
use crate::write::leader::Leader;

/// Writes wait while a candidate catches up, so one that lacks more commits than this lets others go first.
const MAX_CANDIDATE_LAG: u64 = 20_000;

/// One attempt of this node to lead a database.
pub(crate) struct Candidacy {
    /// The revision of `record` in the manager's register. Step 2 fails if it has changed.
    pub revision: u64,
    pub record: EpochRecord,
    /// The epoch to ask for. Its term and tag are chosen in step 2.
    pub wanted: Grant,
    pub mandate: Mandate,
    /// The other nodes that have the database and answer.
    pub urls: Vec<String>,
    /// No better candidate has stood, so this one may be far behind.
    pub may_lag: bool,
}

impl Candidacy {
    /// The caller holds the role lock. Blocks on storage and on other nodes.
    pub(super) fn run(
        mut self,
        database: &Database,
        file: Option<&ApplicationFile>,
        manager: &Manager,
    ) -> Result<()> {
        let name = &database.options().key();

        // Once the damage is known, `manager::duty` lets the sound members stand first.
        if database.shared().known_damage().is_none() && find_foreign_rows(database)? {
            return Err(Error::retry(codes::CANDIDATE_BEHIND, FOREIGN_ROWS)
                .hint("wait until it has reached a leader and repaired its copy"));
        }

        // Step 1. Asking records nothing, so a refusal up to step 2 leaves the current leader alone.
        let mut ballots = self.canvass(database);
        // The manager may still know this node by the id of a data directory that it has lost.
        if ballots[0].view.contact.id != self.wanted.leader.id {
            return Err(refusal(ElectionBlocker::NotMember));
        }
        self.ensure_nearly_caught_up(&ballots)?;
        let nodes = manager.presence.nodes();
        if let Some(file) = file.filter(|_| self.record.complete.is_none()) {
            file.ensure_may_found(name, &nodes)?;
        }
        // A restored copy has epochs of its own, and the term of step 2 must be above those.
        if self.is_database_new(&ballots)? {
            let point = restore_point(manager, name, &self.record)?;
            if point.is_none() && self.record.has_begun() && self.mandate != Mandate::AcceptLoss {
                return Err(copy_lost());
            }
            let has_copy = match file {
                Some(file) => {
                    ensure_files_are_known(name, &self.wanted.members, &nodes)?;
                    file.found(database).map(|()| true)?
                }
                None => recover_as_candidate(database, point)?,
            };
            if has_copy {
                ballots = self.canvass(database);
            }
        }

        // Step 2. Of the candidates that have read the same revision, compare-and-set lets one go on.
        self.wanted.promotion.tag = Tag(random()?);
        let proposed = grant::propose(&self.record, self.wanted.clone(), &ballots, self.mandate)
            .map_err(refusal)?;
        let revision = run_blocking(manager.swap(name, self.revision, &proposed))?;
        let granted = proposed.trying.clone().expect("it was just proposed");
        debug_assert!(
            self.record.complete.iter().all(|last| last.promotion.term < granted.promotion.term),
            "each granted epoch has a higher term than the last complete one"
        );
        let names: Vec<_> = granted.members.iter().map(|member| member.name.as_str()).collect();
        let members = names.join(", ");
        tracing::info!(database = %name, term = granted.promotion.term, members, w = granted.needed, why = ?self.mandate, "trying an epoch");

        // From the first seal on, the database has no leader. Clients wait for the outcome instead of failing.
        let attempt =
            Attempt { database, manager, mandate: self.mandate, revision, proposed, granted };
        while_clients_wait(database.shared(), || attempt.take_over(&ballots))
    }

    /// Whether no member has a copy. Before the first epoch, a silent member may be the one that has.
    fn is_database_new(&self, ballots: &[PreVoteReply]) -> Result<bool> {
        if self.record.complete.is_some() || ballots.iter().any(|ballot| !ballot.view.is_empty()) {
            return Ok(false);
        }
        let is_silent =
            |member: &&Contact| ballots.iter().all(|it| it.view.contact.id != member.id);
        let silent = self.wanted.members.iter().filter(is_silent);
        let names: Vec<String> = silent.map(|member| member.name.clone()).collect();
        if names.is_empty() { Ok(true) } else { Err(refusal(ElectionBlocker::Missing(names))) }
    }

    /// Refuses a candidate that would keep writes waiting for long in step 4. Safety does not depend on this.
    fn ensure_nearly_caught_up(&self, ballots: &[PreVoteReply]) -> Result<()> {
        if self.may_lag {
            return Ok(());
        }
        let Some(last) = &self.record.complete else { return Ok(()) };
        let me = &ballots[0].view;
        // An empty copy has to load the whole database, however few commits that has.
        let allowed_lag = if me.is_empty() { 0 } else { MAX_CANDIDATE_LAG };
        for PreVoteReply { view: other, .. } in ballots {
            if last.lists(other.contact.id)
                && other.position.version.0 > me.position.version.0 + allowed_lag
            {
                return Err(Error::retry(
                    codes::CANDIDATE_BEHIND,
                    format!("this copy is far behind that of {}", other.contact.name),
                )
                .hint("wait until it has caught up"));
            }
        }
        Ok(())
    }

    /// Step 1. This node's ballot comes first.
    fn canvass(&self, database: &Database) -> Vec<PreVoteReply> {
        let canvass_one = async |url: &String| {
            let link = &database.shared().membership.link;
            let mut ballot: PreVoteReply =
                link.call(url, &PeerRequest::PreVote, HELLO_TIMEOUT).await.ok()?;
            // This address is known to work from here.
            ballot.view.contact.url.clone_from(url);
            Some(ballot)
        };
        let others = run_blocking(join_all(self.urls.iter().map(canvass_one)));
        std::iter::once(database.ballot()).chain(others.into_iter().flatten()).collect()
    }
}

/// An epoch that step 2 has recorded as *trying*.
struct Attempt<'a> {
    database: &'a Database,
    manager: &'a Manager,
    mandate: Mandate,
    /// The revision under which step 2 stored `proposed`.
    revision: u64,
    proposed: EpochRecord,
    /// The epoch that `proposed` is trying.
    granted: Grant,
}

impl Attempt<'_> {
    /// Steps 3 to 6. The first ballot is this node's.
    fn take_over(&self, ballots: &[PreVoteReply]) -> Result<()> {
        let Attempt { database, granted, .. } = self;
        assert_eq!(ballots[0].view.contact.id, granted.leader.id, "a node stands only for itself");

        // Step 3. The views of step 1 may be outdated: only a position stated after the promise is final.
        let sealed = self.seal_members(ballots)?;
        let furthest = match grant::furthest(&self.proposed, &sealed, self.mandate) {
            Ok(furthest) => furthest,
            // Enough members answered in step 1, so no write is lost.
            Err(ElectionBlocker::Missing(names)) => return Err(not_sealed(&names)),
            Err(other) => return Err(refusal(other)),
        };

        // Step 4. The furthest sealed member has every acknowledged write.
        let mut replica = take_replica(database, granted.promotion, furthest)?;
        let cut_at = self
            .may_lack_writes()
            .then(|| replica.store.standing().map_or(Timestamp(0), |standing| standing.at));

        // Step 5. The follower's thread has ended. If this node can now neither lead nor follow, it has to restart.
        let stop = |error: &Error| database.shared().storage_failed(error);
        let leader = OwnDiskLeader::new(replica, Some((granted.promotion, granted.roster())))
            .inspect_err(stop)?;

        // Step 6. Followers can fetch from this node already, but no writer's thread takes clients' writes yet.
        if let Err(error) = self.record_complete(cut_at) {
            withdraw(database, leader).inspect_err(stop)?;
            return Err(error);
        }
        database.learn_complete(granted);
        lock(&database.shared().backup).has_accepted_loss |= self.mandate == Mandate::AcceptLoss;
        start_writer(database, leader).inspect_err(stop)
    }

    /// Step 3. Returns the views of the sealed nodes, this node's first.
    fn seal_members(&self, ballots: &[PreVoteReply]) -> Result<Vec<NodeView>> {
        let shared = self.database.shared();
        let lease = self.manager.channels.lease;
        // A leader that has failed may never answer.
        let within = if self.mandate == Mandate::Failover { 2 * lease } else { SEAL_TIMEOUT };
        let (within, lease) = (within + PROMISE, lease + PROMISE);
        let request = PeerRequest::Seal(self.granted.promise());
        let mut leader_urls = Vec::new();
        let mut follower_urls = Vec::new();
        for PreVoteReply { view, .. } in &ballots[1..] {
            let urls = if view.record.leads { &mut leader_urls } else { &mut follower_urls };
            urls.push(view.contact.url.clone());
        }

        // A leader is sealed first, so that the followers, this node among them, can still confirm its last writes.
        let leaders = ask(shared, &leader_urls, &request, within);
        leaders.iter().for_each(|leader| shared.hear_of_leader(leader));
        let mut sealed = vec![seal(self.database, &self.granted.promise())?];
        sealed.extend(leaders);

        let mut answers: FuturesUnordered<_> =
            follower_urls.iter().map(|url| ask_one(shared, url, &request, within)).collect();
        run_blocking(async {
            loop {
                // Once enough are sealed, the others get only a lease: the disk of one may just have hung.
                let timeout = if self.has_sealed_enough(&sealed) { lease } else { within };
                match tokio::time::timeout(timeout, answers.next()).await {
                    Ok(Some(answer)) => sealed.extend(answer),
                    Ok(None) | Err(_) => return,
                }
            }
        });
        Ok(sealed)
    }

    /// Whether the `sealed` nodes have every acknowledged write, and include the followers that step 6 needs.
    fn has_sealed_enough(&self, sealed: &[NodeView]) -> bool {
        // When loss is accepted, each further answer may save writes.
        if self.mandate == Mandate::AcceptLoss {
            return false;
        }
        let followers = sealed[1..].iter().filter(|node| self.granted.lists(node.contact.id));
        followers.count() >= self.granted.needed
            && grant::furthest(&self.proposed, sealed, self.mandate).is_ok()
    }

    /// Whether the history that this epoch continues may lack acknowledged writes, unknown to the other databases.
    /// Databases that are restored together have had no epoch in this register, and their plan has compared them.
    fn may_lack_writes(&self) -> bool {
        let record = &self.proposed;
        // A single node rebuilds its register at every start, and loses nothing by that.
        let has_lost_copies = record.is_restoring() || self.manager.nodes().len() > 1;
        let begins_again = record.complete.is_none() && record.has_begun() && has_lost_copies;
        begins_again || self.mandate == Mandate::AcceptLoss
    }

    /// Step 6. `cut_at` is the time of the last earlier commit, if later ones may be lost.
    fn record_complete(&self, cut_at: Option<Timestamp>) -> Result<()> {
        // Later candidates count only this epoch's members, so w followers must have its history first.
        self.wait_for_opening()?;
        // This fails if the record has changed since step 2: a newer candidate may be sealing the former members.
        let name = &self.database.options().key();
        let mut completed = grant::completed(&self.proposed);
        let unchecked = &mut completed.remarks.unchecked_since;
        *unchecked = cut_at.into_iter().chain(*unchecked).min();
        run_blocking(self.manager.swap(name, self.revision, &completed))?;
        Ok(())
    }

    /// Waits until w followers have confirmed the opening commit.
    ///
    /// A follower may have to load a whole copy first, which another attempt would interrupt. So this waits for as
    /// long as the epoch is the newest, and enough followers are there.
    fn wait_for_opening(&self) -> Result<()> {
        let Attempt { database, manager, granted, .. } = self;
        let opening = Confirmed { version: database.position().version, beat: 0 };
        let needed = granted.needed;
        let name = &database.options().key();
        let lease = manager.channels.lease;
        let is_confirmed = |state: &MemberState| {
            let led = state.leadership.epoch()?;
            let confirming = led.confirmations.names(&state.file.record.roster, opening).count();
            (confirming >= needed).then_some(true)
        };
        while !run_blocking(database.wait_for(lease, is_confirmed)) {
            // No follower reaches a copy that is being closed, and the closing waits for this attempt.
            if database.shared().membership.state().is_draining {
                return Err(closing());
            }
            // Sealing again shows which followers are still there, and reaches those that were away in step 3.
            let urls = self.able_follower_urls();
            let request = PeerRequest::Seal(granted.promise());
            let answer = ask(database.shared(), &urls, &request, lease + PROMISE).len();
            if answer < needed || manager.revision(name) > self.revision {
                return Err(refusal(ElectionBlocker::TooFewFollowers { answer, needed }));
            }
        }
        Ok(())
    }

    /// The followers that can still confirm the opening commit, by their last reports to the manager.
    fn able_follower_urls(&self) -> Vec<String> {
        let situation = ElectionInput {
            database: &self.database.options().key(),
            record: &EpochRecord::default(),
            nodes: &self.manager.presence.nodes(),
        };
        let is_able = |member: &&Contact| {
            situation.copy_of(member).is_some_and(|copy| {
                !matches!(copy.activity, Activity::Disputed | Activity::Full | Activity::Stalled)
            })
        };
        let able = situation.confirming(&self.granted).filter(is_able);
        able.map(|member| member.url.clone()).collect()
    }
}

fn not_sealed(names: &[String]) -> Error {
    Error::unavailable(
        codes::TOO_FEW_MEMBERS,
        format!("these members did not record the new epoch in time: {}", names.join(", ")),
    )
    .hint("check their disks and links; no write is lost")
}

/// Turns a candidate whose epoch did not complete into a follower again. It has acknowledged nothing.
fn withdraw(database: &Database, leader: OwnDiskLeader) -> Result<()> {
    stop_leading(database)?;
    let replica = Box::new(leader).into_replica().into_following()?;
    follow(database, replica)
}

pub(super) fn loss_possible(nodes: &[String]) -> Error {
    let message = format!(
        "acknowledged writes may be only on members that are down, have lost their disks, or had a corrupt copy: {}",
        nodes.join(", ")
    );
    Error::diverged(codes::LOSS_POSSIBLE, message).hint(
        "start one of them; if their copies are gone, `syncline cluster recover URL --accept-loss` \
         shows what may be lost, and asks before it continues",
    )
}

pub(super) fn copy_lost() -> Error {
    Error::diverged(codes::COPY_LOST, "every node of this database has lost its files").hint(
        "set backup.restore = \"if-empty\" and restart its nodes; or run `syncline database drop`, and \
         then `syncline database create`, with --from-backup if it has a backup",
    )
}

/// [`copy_lost`] as a finding.
pub(super) fn lost_copy() -> Finding {
    let error = copy_lost();
    let what = format!("{} ({})", error.message(), error.code());
    Finding::new(State::Failed.as_str(), what, error.hint_text())
}

fn refusal(obstacle: ElectionBlocker) -> Error {
    match obstacle {
        ElectionBlocker::NotMember => Error::diverged(codes::LOSS_POSSIBLE, "this node is not a member of the last complete epoch")
            .hint("wait until it has caught up, or promote a member"),
        ElectionBlocker::LeaderAlive => Error::retry(codes::LEADER_ALIVE, "this node cannot reach the leader, but other members still confirm it")
            .hint("check the network between this node and the leader"),
        ElectionBlocker::Missing(names) => loss_possible(&names),
        ElectionBlocker::TooFewFollowers { answer, needed } => {
            Error::unavailable(codes::TOO_FEW_MEMBERS, format!("a new epoch needs {needed} of its followers, and {answer} are ready"))
                .hint("start the other members, replace those that are gone (`syncline cluster remove`), or lower the level with `syncline cluster set`")
        }
        ElectionBlocker::Unrelated(one, other) => Error::diverged(codes::HISTORIES_UNRELATED, format!("{one} and {other} have different histories of this database"))
            .hint("stop the node whose data you do not want, move this database's files out of its data directory, and start it again"),
    }
}
