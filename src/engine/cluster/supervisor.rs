//! One loop for all databases of a node. It decides anew about a database only if the register or a report has changed,
//! or a timer of that database runs.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use tokio::sync::{Notify, Semaphore, mpsc};
use tokio::task::{JoinHandle, spawn_blocking};

use super::hosted::Hosted;
use crate::change::Version;
use crate::change::member::{Contact, MemberId};
use crate::engine::peers::Candidacy;
use crate::manager::Manager;
use crate::manager::duty::{Duty, Situation};
use crate::manager::report::{Activity, CopyReport, Neighbour};
use crate::order::grant::EpochRecord;

const TURNS_PER_LEASE: u32 = 10;
/// With more databases, a turn without news is taken only once a beat, since it looks at each of them.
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
}

struct Supervisor {
    manager: Arc<Manager>,
    started: Instant,
    nodes: Vec<Neighbour>,
    /// The members of all complete epochs.
    members: Vec<Contact>,
    candidacies: Arc<Semaphore>,
    has_news: Arc<Notify>,
    saving: Option<JoinHandle<()>>,
}

/// Runs as long as the node, with each database that arrives on `opened`.
pub(super) async fn supervise(
    manager: Arc<Manager>,
    mut opened: mpsc::UnboundedReceiver<Arc<Hosted>>,
    has_news: Arc<Notify>,
) {
    let (mut register, turn) = (manager.register.clone(), manager.channels.lease / TURNS_PER_LEASE);
    let (candidacies, started) = (Arc::new(Semaphore::new(MOST_CANDIDACIES)), Instant::now());
    let mut supervisor = Supervisor {
        manager,
        started,
        nodes: Vec::new(),
        members: Vec::new(),
        candidacies,
        has_news,
        saving: None,
    };
    let mut all = Vec::new();
    loop {
        let (began, known) = (Instant::now(), all.len());
        all.extend(std::iter::from_fn(|| opened.try_recv().ok()).map(Supervised::new));
        let has_new_records = register.borrow_and_update().has_changed() || all.len() > known;
        supervisor.turn(&mut all, has_new_records);
        let took = began.elapsed();
        let pause =
            if all.len() > MANY_DATABASES { supervisor.manager.presence.interval() } else { turn };
        let mut changes = register.clone();
        tokio::select! {
            () = tokio::time::sleep(pause) => continue,
            () = supervisor.has_news.notified() => {}
            Ok(()) = changes.changed() => {}
        }
        // With many databases, news come faster than turns can be taken.
        tokio::time::sleep(turn.min(took * 8)).await;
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
        }
    }
}

impl Supervisor {
    fn turn(&mut self, all: &mut [Supervised], has_new_records: bool) {
        if has_new_records {
            self.read_records(all);
        }
        let presence = &self.manager.presence;
        presence.watch(&self.manager.voters(), &self.members);
        for one in all.iter_mut() {
            // Looked at before the report, so that the report shows what the work has done.
            one.work.take_if(|work| work.is_finished());
            let report = one.hosted.report();
            if one.report.replace(report) != Some(report) {
                presence.report(one.hosted.name(), report);
            }
        }
        let has_changed =
            std::mem::replace(&mut self.nodes, presence.nodes()) != self.nodes || has_new_records;
        let now = Instant::now();
        for one in all.iter_mut() {
            if has_changed || one.unconfirmed_since.is_some() || one.due_since.is_some() {
                self.judge_leader(one, now);
                self.act(one, now);
            }
            self.pass_on_beats(one, now);
        }
        self.save_member_files(all);
    }

    fn read_records(&mut self, all: &mut [Supervised]) {
        for one in
            all.iter_mut().filter(|one| self.manager.revision(one.hosted.name()) != one.revision)
        {
            match self.manager.record(one.hosted.name()) {
                Ok(stored) => (one.revision, one.record) = stored,
                Err(error) => one.hosted.note_obstacle(Some(error)),
            }
            one.due_since = None;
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
            Situation { database: one.hosted.name(), record: &one.record, nodes: &self.nodes };
        let (last, lease) = (one.record.complete.as_ref(), one.hosted.policy.lease);
        let confirmed = last.filter(|_| situation.is_confirmed());
        one.confirming =
            confirmed.map(|last| situation.confirming(last).map(|member| member.id).collect());
        one.unconfirmed_since = one.unconfirmed_since.or(Some(now)).filter(|_| confirmed.is_none());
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
        let leads = own.activity == Activity::Leader && state.confirmations.is_some();
        let is_cut_off = leads && (confirmed.is_none() || last.leader.id != own.id);
        if std::mem::replace(&mut state.cluster.is_cut_off, is_cut_off) != is_cut_off {
            drop(state);
            membership.changing_role.send_modify(|_| ());
        }
    }

    fn act(&self, one: &mut Supervised, now: Instant) {
        let situation =
            Situation { database: one.hosted.name(), record: &one.record, nodes: &self.nodes };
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
        if is_busy || matches!(duty, Duty::Stand(_, after) if now < since + after + pause) {
            return;
        }
        let Ok(permit) = self.candidacies.clone().try_acquire_owned() else { return };
        let candidacy = match duty {
            Duty::StepDown => None,
            Duty::Stand(mandate, _) => Some(Candidacy {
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
        let (Some(confirming), Some(last)) = (&one.confirming, &one.record.complete) else {
            return;
        };
        let (shared, presence) = (one.hosted.database.shared(), &self.manager.presence);
        let mut state = shared.membership.state();
        if state.confirmations.is_some() {
            return state.heard.extend(confirming.iter().map(|id| (*id, now)));
        }
        // The leader has answered a beat, and has left a fetch that came well before it unanswered: it has no news.
        if let Some(since) = state.cluster.fetching_since
            && one.report.is_some_and(|own| {
                own.activity == Activity::Follower
                    && own.term.max(own.promised) == last.promotion.term
            })
            && let Some(beat) = presence
                .answered(&last.leader.name)
                .filter(|beat| *beat >= since + presence.interval())
        {
            let fresh_at = shared.now().0.saturating_sub(beat.elapsed().as_micros() as u64);
            shared.source.fresh_at.fetch_max(fresh_at, Ordering::Relaxed);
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
