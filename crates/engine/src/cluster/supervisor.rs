//! One loop for all databases of a node. It decides anew about a database only if the register or a report has changed,
//! or a timer of that database runs.
//!
//! A *full* turn looks at every database, several times a lease. News cause turns in between, which skip the placed
//! copies that are at rest: opening one takes a dozen turns, and must not get slower with the number that are open.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use syncline_base::change::Version;
use syncline_base::change::member::{Contact, MemberId, term_of};
use syncline_manager::Manager;
use syncline_manager::agreement::outvoted;
use syncline_manager::directory::{NodeSettings, Settings};
use syncline_manager::duty::{ElectionAction, ElectionInput};
use syncline_manager::presence::Watched;
use syncline_manager::report::{Activity, CopyReport, Neighbour, Outvoted};
use syncline_protocol::order::grant::EpochRecord;
use tokio::sync::{Notify, Semaphore, mpsc};
use tokio::task::{JoinHandle, spawn_blocking};

use super::candidacy::Candidacy;
use super::hosted::{Hosted, failover_time};
use crate::state::leadership::{FOLLOWER_SILENCE, latest_shared};

const TURNS_PER_LEASE: u32 = 10;
/// With more databases, a full turn is taken only once a beat, since it looks at each of them.
const MANY_DATABASES: usize = 200;
/// Candidacies that run at the same time, each on a thread.
const MOST_CANDIDACIES: usize = 8;
const SAVE_EVERY: Duration = Duration::from_secs(1);

struct Supervised {
    hosted: Arc<Hosted>,
    revision: u64,
    record: EpochRecord,
    report: Option<CopyReport>,
    /// The followers that confirm the leader; none while it is unconfirmed.
    confirming: Option<Vec<MemberId>>,
    unconfirmed_since: Option<Instant>,
    /// Since when this node has a reason to stand.
    due_since: Option<Instant>,
    /// How many epochs this node has tried since the last complete one.
    attempts: u32,
    /// The running candidacy, or the pause after a failed one.
    work: Option<JoinHandle<()>>,
    saved: Version,
    /// It is a placed copy that was in step with a confirmed leader, and had nothing to do, under this `record`.
    is_at_rest: bool,
}

struct Supervisor {
    manager: Arc<Manager>,
    started: Instant,
    nodes: Vec<Neighbour>,
    /// For each node, a moment at which its reports in `nodes` were true.
    reported: BTreeMap<String, Instant>,
    /// The members of all complete epochs.
    members: Vec<Contact>,
    own_settings: Arc<Settings>,
    /// Those from which `outvoted` was counted.
    node_settings: NodeSettings,
    outvoted: Outvoted,
    candidacies: Arc<Semaphore>,
    has_news: Arc<Notify>,
    saving: Option<JoinHandle<()>>,
    /// The last turn was not a full one, so the copies at rest have yet to be judged by `nodes`.
    has_skipped: bool,
}

/// Runs as long as the node, with each database that arrives on `opened`.
pub(super) async fn supervise(
    manager: Arc<Manager>,
    own_settings: Arc<Settings>,
    mut opened: mpsc::UnboundedReceiver<Arc<Hosted>>,
    has_news: Arc<Notify>,
) {
    let (mut register, turn) = (manager.register.clone(), manager.channels.lease / TURNS_PER_LEASE);
    let (candidacies, started) = (Arc::new(Semaphore::new(MOST_CANDIDACIES)), Instant::now());
    let mut supervisor = Supervisor {
        manager,
        started,
        nodes: Vec::new(),
        reported: BTreeMap::new(),
        members: Vec::new(),
        own_settings,
        node_settings: NodeSettings::new(),
        outvoted: Outvoted::new(),
        candidacies,
        has_news,
        saving: None,
        has_skipped: false,
    };
    let mut all: Vec<Supervised> = Vec::new();
    let mut news = supervisor.manager.presence.watch_news();
    let mut next_full_turn = started;
    loop {
        all.retain(|one| !one.hosted.is_closed());
        news.mark_unchanged();
        let (began, known) = (Instant::now(), all.len());
        all.extend(std::iter::from_fn(|| opened.try_recv().ok()).map(Supervised::new));
        let has_new_records = register.borrow_and_update().has_changed() || all.len() > known;
        let is_full = began >= next_full_turn;
        supervisor.turn(&mut all, has_new_records, is_full);
        let took = began.elapsed();
        let is_slow = all.is_empty() || all.len() > MANY_DATABASES;
        let pause = if is_slow { supervisor.manager.presence.interval() } else { turn };
        if is_full {
            // However long the lease is, an idle leader must hear of its followers before it reports them as silent.
            next_full_turn = Instant::now() + pause.min(FOLLOWER_SILENCE / 3);
        }
        let mut changes = register.clone();
        tokio::select! {
            () = tokio::time::sleep_until(next_full_turn.into()) => continue,
            () = supervisor.has_news.notified() => {}
            Ok(()) = changes.changed() => {}
            Ok(()) = news.changed() => {}
        }
        // With many databases, news come faster than turns can be taken.
        if !is_full {
            let rested = Instant::now() + turn.min(took * 8);
            tokio::time::sleep_until(rested.min(next_full_turn).into()).await;
        }
    }
}

impl Supervised {
    fn new(hosted: Arc<Hosted>) -> Supervised {
        let (revision, record, report, confirming, unconfirmed_since, due_since, work, saved) =
            Default::default();
        Supervised {
            hosted,
            attempts: 0,
            revision,
            record,
            report,
            confirming,
            unconfirmed_since,
            due_since,
            work,
            saved,
            is_at_rest: false,
        }
    }

    fn has_come_to_rest(&self) -> bool {
        let (Some(own), Some(last)) = (self.report, &self.record.complete) else { return false };
        self.hosted.is_placed()
            && matches!(own.activity, Activity::Leader | Activity::Follower)
            && own.term == last.promotion.term
            && self.confirming.is_some()
            && self.record.trying.is_none()
            && !self.record.is_moving()
            && self.due_since.is_none()
    }
}

impl Supervisor {
    fn turn(&mut self, all: &mut [Supervised], has_new_records: bool, is_full: bool) {
        if has_new_records {
            self.read_records(all);
        }
        let node_settings = self.manager.node_settings(&self.own_settings);
        if node_settings != self.node_settings {
            self.outvoted = outvoted(&node_settings);
            self.node_settings = node_settings;
        }
        let presence = &self.manager.presence;
        let prefer = self.manager.directory().settings().prefer;
        presence.watch(&Watched {
            voters: self.manager.voters(),
            learners: self.manager.learners(),
            members: self.members.clone(),
            prefer,
            outvoted: self.outvoted.clone(),
        });
        // An idle node need not compare the reports of its closed copies.
        if all.is_empty() {
            return;
        }
        let is_due = |one: &&mut Supervised| is_full || !one.is_at_rest;
        for one in all.iter_mut().filter(is_due) {
            // Looked at before the report, so that the report shows what the work has done.
            one.work.take_if(|work| work.is_finished());
            one.report = Some(one.hosted.publish(presence));
        }
        // Read before the reports. A node refreshes those at least once an interval.
        let earlier =
            |(name, sent): (String, Instant)| Some((name, sent.checked_sub(presence.interval())?));
        self.reported = presence.answered().into_iter().filter_map(earlier).collect();
        // Read the clock before the reports too. Otherwise a process that is paused in between would treat old
        // reports as new.
        let now = Instant::now();
        let known = std::mem::replace(&mut self.nodes, presence.nodes());
        // Comparing thousands of reports is slow, so it comes last.
        let has_changed = !is_full || self.has_skipped || has_new_records || known != self.nodes;
        self.has_skipped = !is_full;
        for one in all.iter_mut().filter(is_due) {
            if has_changed || one.unconfirmed_since.is_some() || one.due_since.is_some() {
                self.judge_leader(one, now);
                self.request_repair(one);
                self.act(one, now);
            }
            self.pass_on_beats(one, now);
            one.is_at_rest = one.has_come_to_rest();
        }
        self.save_member_files(all);
    }

    fn read_records(&mut self, all: &mut [Supervised]) {
        for one in
            all.iter_mut().filter(|one| self.manager.revision(one.hosted.key()) != one.revision)
        {
            match self.manager.record(one.hosted.key()) {
                Ok(stored) => (one.revision, one.record) = stored,
                Err(error) => one.hosted.note_obstacle(Some(error)),
            }
            one.due_since = None;
            one.is_at_rest = false;
            match &one.record.trying {
                Some(next) => {
                    one.attempts += u32::from(next.leader.name == self.manager.contact.name)
                }
                None => (one.unconfirmed_since, one.attempts) = (None, 0),
            }
            one.record
                .complete
                .iter()
                .for_each(|granted| one.hosted.database.learn_complete(granted));
        }
        let members =
            all.iter().flat_map(|one| &one.record.complete).flat_map(|granted| &granted.members);
        let mut by_name = BTreeMap::new();
        by_name.extend(members.map(|member| (&member.name, member)));
        self.members = by_name.into_values().cloned().collect();
    }

    /// Tells the database whether its leader is confirmed.
    fn judge_leader(&self, one: &mut Supervised, now: Instant) {
        let situation =
            ElectionInput { database: one.hosted.key(), record: &one.record, nodes: &self.nodes };
        let (last, lease) = (one.record.complete.as_ref(), one.hosted.policy.lease);
        let confirmed = last.filter(|_| situation.is_confirmed());
        one.confirming =
            confirmed.map(|last| situation.confirming(last).map(|member| member.id).collect());
        one.unconfirmed_since = one.unconfirmed_since.or(Some(now)).filter(|_| confirmed.is_none());
        let is_leaderless = one.unconfirmed_since.is_some_and(|it| now > it + failover_time(lease));
        one.hosted.is_leaderless.store(is_leaderless, Ordering::Relaxed);
        let (Some(last), Some(own)) = (last, one.report) else { return };
        let is_silent = situation.node(&last.leader.name).is_none() && now >= self.started + lease;
        let membership = &one.hosted.database.shared().membership;
        let mut state = membership.state();
        // A candidate learns that its epoch is complete before its own voter has applied that.
        if state.cluster.complete.as_ref().is_some_and(|known| known.promotion != last.promotion) {
            return;
        }
        state.cluster.misses_leader = one
            .unconfirmed_since
            .is_some_and(|since| last.leader.id == own.id || is_silent || now >= since + lease);
        state.cluster.missing = missing(situation);
        let is_cut_off =
            own.activity == Activity::Leader && (confirmed.is_none() || last.leader.id != own.id);
        if state.leadership.set_cut_off(is_cut_off) {
            drop(state);
            membership.changing_role.send_modify(|_| ());
        }
    }

    /// Makes a damaged follower rebuild its copy, unless the leader's is no better.
    fn request_repair(&self, one: &Supervised) {
        let situation =
            ElectionInput { database: one.hosted.key(), record: &one.record, nodes: &self.nodes };
        let leader = || situation.copy_of(&one.record.complete.as_ref()?.leader);
        let is_damaged = one.report.is_some_and(|own| own.is_damaged);
        let is_due =
            is_damaged && one.confirming.is_some() && leader().is_some_and(|copy| !copy.is_damaged);
        let membership = &one.hosted.database.shared().membership;
        let mut state = membership.state();
        state.cluster.knows_damage = is_damaged;
        let was_due = std::mem::replace(&mut state.cluster.is_repair_due, is_due);
        if is_due && !was_due {
            membership.alarm.notify_waiters();
            membership.interrupt.notify_one();
        }
    }

    fn act(&self, one: &mut Supervised, now: Instant) {
        let situation =
            ElectionInput { database: one.hosted.key(), record: &one.record, nodes: &self.nodes };
        let Some(duty) = situation.duty(one.hosted.policy) else {
            one.due_since = None;
            return one.hosted.note_obstacle(None);
        };
        let since = *one.due_since.get_or_insert(now);
        let whole_line = one.hosted.policy.lease * self.nodes.len() as u32;
        // Each of its attempts restarts the timers of the others, so a candidate that keeps failing makes way.
        let pause = if one.attempts > 1 { whole_line } else { Duration::ZERO };
        // An operator's `promote` runs outside this loop.
        let is_busy =
            one.work.is_some() || one.report.is_some_and(|own| own.activity == Activity::Candidate);
        if is_busy || matches!(duty, ElectionAction::Stand(_, after) if now < since + after + pause)
        {
            return;
        }
        let Ok(permit) = self.candidacies.clone().try_acquire_owned() else { return };
        let candidacy = match duty {
            ElectionAction::StepDown => None,
            ElectionAction::Stand(mandate, _) => Some(Candidacy {
                may_lag: one.confirming.is_none() && now >= since + whole_line,
                ..one.hosted.candidacy(situation, one.revision, mandate)
            }),
        };
        let (hosted, manager, has_news) =
            (one.hosted.clone(), self.manager.clone(), self.has_news.clone());
        let (actor, pause) = (hosted.clone(), manager.presence.interval());
        one.work = Some(tokio::spawn(async move {
            let work = move || {
                candidacy
                    .map_or_else(|| actor.step_down(), |candidacy| actor.stand(&manager, candidacy))
            };
            hosted.note_obstacle(spawn_blocking(work).await.ok().and_then(Result::err));
            drop(permit);
            has_news.notify_one();
            // The others' reports show the outcome only after a beat.
            tokio::time::sleep(pause).await;
        }));
    }

    /// An idle database exchanges no messages, so the nodes' beats stand in for its own.
    fn pass_on_beats(&self, one: &Supervised, now: Instant) {
        let (Some(confirming), Some(last), Some(own)) =
            (&one.confirming, &one.record.complete, one.report)
        else {
            return;
        };
        let situation =
            ElectionInput { database: one.hosted.key(), record: &one.record, nodes: &self.nodes };
        let shared = one.hosted.database.shared();
        let term = last.promotion.term;
        let is_active = matches!(own.activity, Activity::Leader | Activity::Follower);
        // A follower's call may have waited while the leader was paused or cut off. Only answers are known to be recent,
        // so calls keep a copy serving, but do not let it begin.
        let answering = last.followers().filter(|member| {
            confirming.contains(&member.id) && situation.node(&member.name).is_some()
        });
        let is_recent = one.hosted.is_serving() || answering.count() >= last.needed;
        if is_active && own.term == term && last.lists(own.id) && is_recent {
            one.hosted.note_in_step(now);
        }
        let loyal_at = |member: &Contact| {
            let copy =
                situation.copy_of(member).filter(|copy| copy.term.max(copy.promised) <= term)?;
            if copy.id == own.id { Some(now) } else { self.reported.get(&member.name).copied() }
        };
        // No later epoch had acknowledged a write by then.
        let unchallenged_at = match last.needed {
            0 => Some(now),
            needed => latest_shared(last.followers().filter_map(loyal_at), needed),
        };

        let mut state = shared.membership.state();
        if let Some(led) = state.leadership.epoch_mut() {
            if term_of(led.epoch) != term {
                return;
            }
            for member in last.followers().filter(|member| confirming.contains(&member.id)) {
                let contact = led.followers.entry(member.id).or_default();
                contact.heard = Some(now);
                match situation.copy_of(member) {
                    Some(copy) if copy.activity == Activity::Follower && copy.term == term => {
                        contact.able_at = Some(now);
                        contact.reports_ability = true;
                    }
                    // It calls this node, and cannot be called.
                    None => contact.able_at = Some(now),
                    Some(_) => {}
                }
            }
            if let Some(at) = unchallenged_at {
                shared.was_fresh(at.elapsed());
            }
            return;
        }

        // The leader has answered a ping, and has left a fetch that came well before it unanswered: it has no news.
        let is_in_step = own.activity == Activity::Follower && own.term.max(own.promised) == term;
        if let Some(since) = state.cluster.fetching_since.filter(|_| is_in_step)
            && let Some(drained) = self.manager.channels.drained_at(&last.leader.url)
            && drained >= since + self.manager.presence.interval()
            && let Some(at) = unchallenged_at.min(self.reported.get(&last.leader.name).copied())
        {
            shared.was_fresh(at.min(drained).elapsed());
        }
    }

    /// Records how far each copy has got, so that a restored one is recognized.
    fn save_member_files(&mut self, all: &mut [Supervised]) {
        if self.saving.as_ref().is_some_and(|saving| !saving.is_finished()) {
            return;
        }
        let if_moved = |one: &mut Supervised| {
            let durable = one.hosted.database.shared().durable();
            (std::mem::replace(&mut one.saved, durable) != durable).then(|| one.hosted.clone())
        };
        let moved: Vec<_> = all.iter_mut().filter_map(if_moved).collect();
        self.saving = Some(tokio::spawn(async move {
            let _ = spawn_blocking(move || {
                moved.iter().for_each(|hosted| hosted.database.save_membership())
            })
            .await;
            tokio::time::sleep(SAVE_EVERY).await;
        }));
    }
}

/// The other nodes that are of no use to this database at the moment.
fn missing(situation: ElectionInput<'_>) -> Vec<(String, &'static str)> {
    let why = |node: &Neighbour| match situation.copy_at(node) {
        _ if !node.answers => Some("is down, cut off, or refuses this node"),
        _ if !situation.nodes[0].reached_by.contains(&node.contact.name) => {
            Some("answers, but does not connect to this node")
        }
        Some(copy) if copy.activity == Activity::Stalled => Some("has a stalled disk"),
        Some(copy) if copy.activity == Activity::Full || copy.is_disk_low => {
            Some("has a full disk")
        }
        Some(copy) if copy.activity == Activity::Failed => Some("cannot open its copy"),
        Some(copy) if copy.activity == Activity::Disputed => Some("has a conflicting history"),
        _ => None,
    };
    let is_relevant =
        |node: &&Neighbour| node.belongs() && situation.record.needs_copy_at(&node.contact.name);
    let nodes = situation.nodes[1..].iter().filter(is_relevant);
    nodes.filter_map(|node| Some((node.contact.name.clone(), why(node)?))).collect()
}
