//! The writer's loop: which job runs next, when a group commits, and when the chores are done.
//!
//! ```text
//! serial       T1 ■·■·C│T2 ■·■·C│T3 ■·■ suspend │ sync T1, T2 │ resume ■·C│ …    nothing else writes in between
//! concurrent   T1 ■   ■■   ■■■C                                                  each request: resume, run, suspend
//!              T2   ■    ■■    ■■■C │ sync T1, T2                                COMMIT: resume, and stay in the group
//! ```
//!
//! No statement runs during a sync. So a group that committed as soon as it had a member would cost each request of an
//! open transaction a sync. It waits for prompt clients instead, for a few syncs' time at most.
//!
//! The writer has a thread of its own. A caller that may block and finds it idle takes its lock, and does the work
//! itself.

use std::sync::mpsc::Receiver;
use std::time::{Duration, Instant};

use syncline_protocol::acknowledge::Level;
use syncline_store::sqlite::text::Control;

use super::former_mirror::MirrorEnding;
use super::group::MAX_MEMBERS;
use super::intake::Intake;
use super::job::{WriteJob, WriterMessage};
use super::leader::Leader;
use super::locks;
use super::schedule::{Arrivals, Scheduler};
use crate::state::corruption::is_sqlite_corruption;
use crate::state::task::Task;
use crate::state::{Shared, lock};

/// How long the thread may spin for more work before it sleeps.
const SPIN: Duration = Duration::from_micros(30);

pub(super) struct Writer {
    scheduler: Scheduler,
    /// Work within open transactions that waits for one which runs alone.
    postponed: Vec<(u64, Task<dyn Leader>)>,
    /// A group has committed while chores waited for a holder. They come before the next holder.
    are_chores_late: bool,
    mirror_ending: MirrorEnding,
    worked: Instant,
    renewed: Instant,
    flushed: Instant,
    /// When the writer's thread wakes up if no message arrives.
    pub sleeps_until: Instant,
}

impl Writer {
    pub fn new(leader: Box<dyn Leader>, intake: Intake) -> Writer {
        let now = Instant::now();
        // Inherited locks count their time from here.
        leader.shared().lock_time();
        lock(&leader.shared().readers).begin_listening();
        lock(&leader.shared().write_failures).end();
        lock(&leader.shared().flush_failures).end();
        let mut scheduler = Scheduler::new(leader, intake);
        locks::note_locks(scheduler.leader.as_mut());
        scheduler.note_prepared();
        Writer {
            scheduler,
            postponed: Vec::new(),
            are_chores_late: false,
            mirror_ending: MirrorEnding::default(),
            worked: now,
            renewed: now,
            flushed: now,
            sleeps_until: now,
        }
    }

    pub fn into_leader(self) -> Box<dyn Leader> {
        self.scheduler.leader
    }

    fn shared(&self) -> &Shared {
        self.scheduler.leader.shared()
    }

    /// Takes in what has arrived and works it off; false at the end.
    pub fn turn(
        &mut self,
        first: Option<WriterMessage>,
        receiver: &Receiver<WriterMessage>,
    ) -> bool {
        if let Some(message) = first {
            self.scheduler.intake.take(message);
        }
        self.work(Some(receiver));
        !self.scheduler.intake.closing
    }

    pub fn end(&mut self, receiver: &Receiver<WriterMessage>) {
        let scheduler = &mut self.scheduler;
        scheduler.requeue_waiting(|_| true);
        for id in scheduler.transactions.ids() {
            scheduler.discard(id);
        }
        scheduler.end_group(None);
        let _ = scheduler.leader.flush();
        scheduler.intake.take_all(receiver);
        *lock(&scheduler.leader.shared().coordination.prepared_since) = None;
        scheduler.intake.refuse_all();
    }

    /// Whether a program may run on its caller's thread: no other client could share its sync.
    pub fn may_run_inline(&self, job: &WriteJob) -> bool {
        let Scheduler { leader, intake, group, transactions, .. } = &self.scheduler;
        // What is flushed later needs the thread to wake up in time.
        let durable = job.options.level > Level::Memory && !leader.has_unflushed();
        durable
            && job.is_plain()
            && transactions.is_empty()
            && group.is_empty()
            && intake.is_alone()
    }

    /// Runs it on its caller's thread.
    pub fn run_for_caller(&mut self, job: Box<WriteJob>) {
        let shared = self.scheduler.leader.shared().clone();
        shared.stop_on_panic("writer", || {
            self.scheduler.intake.queue.push_back(job);
            self.work(None);
        });
    }

    /// Runs a short statement on its caller's thread, or gives the job back.
    pub fn run_briefly(
        &mut self,
        job: Box<WriteJob>,
        do_others_wait: bool,
    ) -> Option<Box<WriteJob>> {
        self.offer(|scheduler| scheduler.run_briefly(job, do_others_wait))
    }

    pub fn is_lone_commit(&mut self, job: &WriteJob) -> bool {
        self.scheduler.is_lone_commit(job) && !self.has_chores() && !self.mirror_ending.is_due()
    }

    /// Commits on its caller's thread, or gives the job back.
    pub fn run_lone_commit(&mut self, job: Box<WriteJob>) -> Option<Box<WriteJob>> {
        self.offer(|scheduler| scheduler.run_lone_commit(job))
    }

    /// A panic on a caller's thread stops the node, as it does on the writer's own.
    fn offer(
        &mut self,
        run: impl FnOnce(&mut Scheduler) -> Option<Box<WriteJob>>,
    ) -> Option<Box<WriteJob>> {
        let shared = self.scheduler.leader.shared().clone();
        let mut unrun = None;
        shared.stop_on_panic("writer", || unrun = run(&mut self.scheduler));
        unrun
    }

    /// When the writer has to act even if no message arrives.
    pub fn next_deadline(&mut self) -> Instant {
        if self.scheduler.is_free() && self.scheduler.find_unblocked().is_some() {
            return Instant::now();
        }
        let Scheduler { intake, group, transactions, .. } = &self.scheduler;
        let is_free = transactions.holder().is_none();
        let has_work = intake.is_contended() || (group.is_empty() && intake.has_tasks());
        if intake.has_news() || (is_free && has_work) {
            return Instant::now();
        }
        let mut deadline = transactions.next_deadline(intake);
        if !group.is_empty() {
            deadline = Some(self.group_waits_until().unwrap_or_else(Instant::now));
        } else if is_free {
            deadline = Some(deadline.map_or(self.chores_due(), |at| at.min(self.chores_due())));
        }
        let is_locked = self.scheduler.is_locked();
        let refusals = intake.queue.iter().map(|job| job.options.waits_until(is_locked));
        refusals
            .chain(self.scheduler.wait_deadline())
            .fold(deadline.expect("a holder expires"), Instant::min)
    }

    /// A client that was answered from memory, or is in a large transaction, often writes again at once. Spinning for that
    /// costs less than sleeping and waking. Between synced commits, spinning only delays the thread that sends the answer.
    pub fn spins_until(&self) -> Instant {
        let Scheduler { leader, transactions, .. } = &self.scheduler;
        let expects_more = leader.has_unflushed() || transactions.has_large_holder();
        if expects_more { self.worked + SPIN } else { self.worked }
    }

    /// Works until it has to wait, a group has committed, or time limits should be looked at again.
    fn work(&mut self, arrivals: Arrivals<'_>) {
        let groups_before = self.scheduler.groups_ended;
        let mut has_worked = false;
        if self.scheduler.group.is_undone() {
            self.scheduler.end_group(arrivals);
        }
        if self.mirror_ending.is_due() && self.scheduler.may_switch_format() {
            self.mirror_ending.run(self.scheduler.leader.as_mut());
        }
        for round in 0..2 * MAX_MEMBERS {
            if let Some(receiver) = arrivals {
                self.scheduler.intake.take_all(receiver);
            }
            for task in self.scheduler.intake.take_prompt_tasks() {
                task(self.scheduler.leader.as_mut());
            }
            has_worked |= self.serve_transactions(arrivals);
            if self.scheduler.intake.closing && self.scheduler.group.is_empty() {
                return;
            }
            // After the requests that have arrived, so that a slow sync makes no client look idle.
            if round == 0 {
                self.expire(arrivals);
            }
            if self.scheduler.groups_ended != groups_before {
                self.are_chores_late = self.has_chores();
            }
            self.do_chores_if_due(arrivals);
            if self.scheduler.groups_ended != groups_before && arrivals.is_some() {
                break;
            }
            if let Some(job) = self.next_job() {
                self.scheduler.run(job, arrivals);
                has_worked = true;
            } else if !self.linger_or_commit(arrivals) {
                break;
            }
        }
        // An empty group would keep SQLite's write lock.
        if self.scheduler.group.is_empty() && self.scheduler.transactions.resident().is_none() {
            self.scheduler.end_group(arrivals);
            self.scheduler.switch_format_if_due();
        }
        if has_worked || self.scheduler.groups_ended != groups_before {
            self.worked = Instant::now();
        }
    }

    fn next_job(&mut self) -> Option<Box<WriteJob>> {
        if !self.scheduler.is_free() {
            return None;
        }
        self.scheduler.next_unblocked().or_else(|| self.scheduler.intake.queue.pop_front())
    }

    /// Nothing can run now. Returns false if the thread should sleep.
    fn linger_or_commit(&mut self, arrivals: Arrivals<'_>) -> bool {
        if self.scheduler.group.is_empty() {
            return false;
        }
        if let Some(receiver) = arrivals {
            if self.group_waits_until().is_some_and(|until| Instant::now() < until) {
                return false;
            }
            let Scheduler { intake, group, transactions, .. } = &mut self.scheduler;
            if transactions.holder().is_none()
                && intake.more(receiver, group.len(), &mut group.linger_ends)
            {
                return true;
            }
        }
        self.scheduler.end_group(arrivals);
        true
    }

    /// Until when the members wait for open transactions; none if for none.
    fn group_waits_until(&self) -> Option<Instant> {
        let Scheduler { intake, group, transactions, .. } = &self.scheduler;
        let has_urgent_task = transactions.holder().is_none() && intake.is_contended();
        if has_urgent_task || intake.closing {
            return None;
        }
        transactions.last_answered().map(|answered| group.waits_until(answered))
    }

    /// Takes what has arrived for open transactions. Returns whether a request was among it.
    fn serve_transactions(&mut self, arrivals: Arrivals<'_>) -> bool {
        let scheduler = &mut self.scheduler;
        let has_requests = !scheduler.intake.continued.is_empty();
        while let Some(mut job) = scheduler.intake.continued.pop_front() {
            let id = job.transaction.expect("it continues one");
            if let Err(end) = scheduler.transactions.admit(&mut job) {
                scheduler.intake.answer(job, *end);
            } else if job.program.is_only(Control::Rollback) {
                scheduler.roll_back(id, job);
            } else if scheduler.transactions.holder() == Some(id) {
                scheduler.run(job, arrivals);
            } else {
                scheduler.intake.queue.push_back(job);
            }
        }
        for id in std::mem::take(&mut scheduler.intake.abandoned) {
            scheduler.discard(id);
        }
        self.postponed.append(&mut scheduler.intake.within);
        for (id, work) in std::mem::take(&mut self.postponed) {
            if !scheduler.transactions.touch(id) {
                continue;
            }
            match scheduler.transactions.is_another_alone(id) {
                true => self.postponed.push((id, work)),
                false => work(scheduler.leader.as_mut()),
            }
        }
        has_requests
    }

    fn expire(&mut self, arrivals: Arrivals<'_>) {
        let scheduler = &mut self.scheduler;
        let now = Instant::now();
        // No transaction ends for the sake of a client that has gone.
        if scheduler.transactions.has_lasting_hold() {
            scheduler.intake.withdraw_abandoned();
        }
        let expiries = scheduler.transactions.expiries(&scheduler.intake);
        let expired: Vec<u64> = expiries.filter(|(_, at)| now >= *at).map(|(id, _)| id).collect();
        for id in expired {
            scheduler.discard(id);
            scheduler.intake.within.append(&mut self.postponed);
        }
        if let Some(id) = scheduler.transactions.release_lapsed(now)
            && scheduler.transactions.journal(id).is_some_and(|journal| !journal.has_written())
        {
            scheduler.end_group(arrivals);
            scheduler.transactions.return_to_readers(id, scheduler.leader.store());
        }
        if !scheduler.is_free() {
            scheduler.requeue_waiting(|until| until <= now);
        }
        let is_locked = scheduler.is_locked();
        scheduler.intake.refuse_late(now, is_locked);
    }

    /// When the lease has to be renewed, or something flushed.
    fn chores_due(&self) -> Instant {
        let options = &self.shared().options;
        let renew = self.renewed + options.lease / 3;
        match self.scheduler.leader.has_unflushed() {
            true => renew.min(self.flushed + options.flush_every),
            false => renew,
        }
    }

    fn has_chores(&self) -> bool {
        self.scheduler.intake.has_tasks() || Instant::now() >= self.chores_due()
    }

    /// Chores need the connection to themselves, so they wait for the holder and for the group.
    fn do_chores_if_due(&mut self, arrivals: Arrivals<'_>) {
        let is_between_groups = self.scheduler.group.is_empty() || self.are_chores_late;
        if self.scheduler.transactions.holder().is_some() || !is_between_groups {
            return;
        }
        self.are_chores_late = false;
        if !self.has_chores() {
            return;
        }
        let scheduler = &mut self.scheduler;
        scheduler.end_group(arrivals);
        scheduler.update_tracking(None);
        for task in scheduler.intake.take_tasks() {
            task(scheduler.leader.as_mut());
        }
        scheduler.note_prepared();
        while let Some(job) = scheduler.intake.urgent_jobs.pop_front() {
            scheduler.run(job, arrivals);
        }
        scheduler.switch_format_if_due();
        self.flush_and_renew();
    }

    fn flush_and_renew(&mut self) {
        let leader = self.scheduler.leader.as_mut();
        let now = Instant::now();
        if leader.has_unflushed() && now >= self.flushed + leader.shared().options.flush_every {
            self.flushed = now;
            if let Err(error) = leader.flush() {
                tracing::warn!(%error, "could not flush");
                // It may have failed slowly. Writes that have waited for it come before the next try.
                self.flushed = Instant::now();
                lock(&leader.shared().flush_failures).record(&error, self.flushed, Duration::ZERO);
            }
        }
        if !leader.has_unflushed() {
            lock(&leader.shared().flush_failures).end();
        }
        if now >= self.renewed + leader.shared().options.lease / 3 {
            self.renewed = now;
            leader.replica().review_held();
            if let Err(error) = leader.renew_and_check() {
                tracing::warn!(%error, "could not renew the lease");
            } else if let Err(error) = locks::sweep(leader) {
                tracing::warn!(%error, "could not delete expired locks");
            } else if let Err(error) = leader.replica().refresh_statistics() {
                tracing::warn!(%error, "could not refresh the statistics");
                // No client's write is in doubt, and a node that stopped here would stop after every start.
                if is_sqlite_corruption(&error) {
                    leader.shared().note_if_corrupt(&error);
                } else {
                    leader.failed(error);
                }
            }
        }
    }
}
