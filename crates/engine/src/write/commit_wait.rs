//! Lets a commit wait for the open transactions that it would overtake, as defined in the store's `key_order`.
//!
//! A waiting job is rolled back and does not hold the writer. When its blocker has ended, the job runs again. A concurrent
//! transaction keeps its keys and its footprint meanwhile, so later commits line up behind it.
//!
//! Single statements and batches wait too, but they must be serializable, also against writes that take no tick. So they
//! keep nothing: after the wait, they run with new keys and times and commit at once.
//!
//! Serial transactions never wait, and neither do batches with BEGIN EXCLUSIVE.

use std::time::{Duration, Instant};

use syncline_store::sqlite::Footprint;
use syncline_store::sqlite::text::Control;

use super::attempt::Attempt;
use super::job::{CommitWait, WaitingCommit, WriteJob};
use super::schedule::{Arrivals, Scheduler};
use super::transactions::next_id;
use crate::sql::journal::conflict;

const MAX_WAIT: Duration = Duration::from_secs(1);
/// Further commits do not wait.
const MAX_WAITING: usize = 1024;

impl Scheduler {
    /// Turns the recording of footprints on while a transaction exists that could be overtaken.
    pub fn update_tracking(&mut self, job: Option<&WriteJob>) {
        let needs_tracking = |job: &WriteJob| {
            matches!(job.commit_wait, CommitWait::Until(_))
                || job.journal.as_ref().is_some_and(|journal| journal.can_be_overtaken())
                || (job.is_interactive && self.is_concurrent(job))
        };
        let is_needed = job.is_some_and(needs_tracking)
            || self.transactions.can_any_be_overtaken()
            || !self.waiting.is_empty()
            || self.leader.shared().contention.has_clock_readers();
        let order = &mut self.leader.store().key_order;
        // The group's members may have to run again.
        order.is_tracking = is_needed || (order.is_tracking && !self.group.is_empty());
    }

    pub fn may_wait(&mut self, job: &WriteJob) -> bool {
        if !self.leader.store().key_order.has_suspended()
            || job.commit_wait == CommitWait::Abandoned
            || self.waiting.len() >= MAX_WAITING
        {
            return false;
        }
        match self.journal_of(job) {
            Some(journal) => journal.is_concurrent,
            None => {
                job.is_plain() && job.options.system.is_none() && !job.program.begins_exclusive()
            }
        }
    }

    /// Finds the blocker of a lone COMMIT without the work of resuming its transaction.
    pub fn known_blocker(&mut self, job: &WriteJob) -> Option<u64> {
        let id = job.transaction.filter(|_| job.program.is_only(Control::Commit))?;
        self.leader.store().key_order.blocker_of_suspended(id, Instant::now())
    }

    /// Sets a job aside until `blocker` has ended. A job that has run and was rolled back has a `footprint`.
    pub fn wait_for(&mut self, blocker: u64, mut job: Box<WriteJob>, footprint: Option<Footprint>) {
        let id = job.transaction.unwrap_or_else(next_id);
        let store = self.leader.store();
        if let Some(footprint) = footprint {
            if job.transaction.is_some() {
                self.transactions.take_back(&mut job, store);
            }
            store.key_order.suspend(id, footprint);
            if job.is_plain() {
                store.key_order.stop_awaiting(id);
            } else {
                store.reservations.reserve(id, job.draws.iter().map(|draws| &draws.keys));
            }
        }
        self.transactions.begin_commit_wait(id);
        let until = match job.commit_wait {
            CommitWait::NotBegun => job.options.waits_until(true).min(Instant::now() + MAX_WAIT),
            CommitWait::Until(until) => until,
            CommitWait::Abandoned => unreachable!("the job may wait"),
        };
        job.commit_wait = CommitWait::Until(until);
        self.waiting.push(WaitingCommit { job, id, blocker, until });
    }

    /// Takes a job whose wait is over. The writer must be free, and run the job next.
    pub fn next_unblocked(&mut self) -> Option<Box<WriteJob>> {
        if self.waiting.is_empty() {
            return None;
        }
        loop {
            let index = self.find_unblocked().or_else(|| {
                let overdue = self.find_overdue(Instant::now())?;
                self.suspend();
                self.leader.store().key_order.stop_awaiting(overdue);
                self.find_unblocked()
            })?;
            if !self.waiting[index].job.is_plain() {
                return Some(self.end_wait(index));
            }
            // The job's next run cannot wait, so all blockers of its first run must have ended.
            self.suspend();
            let waiting = &mut self.waiting[index];
            match self.leader.store().key_order.blocker_of_suspended(waiting.id, Instant::now()) {
                Some(blocker) => waiting.blocker = blocker,
                None => {
                    waiting.job.abandon_wait();
                    return Some(self.end_wait(index));
                }
            }
        }
    }

    /// Concurrent transactions go first, because the new keys of a statement or a batch would overtake them.
    pub fn find_unblocked(&mut self) -> Option<usize> {
        let resident = self.transactions.resident();
        let order = &self.leader.store().key_order;
        let is_unblocked =
            |it: &WaitingCommit| Some(it.blocker) != resident && !order.is_awaited(it.blocker);
        let transaction = self.waiting.iter().position(|it| !it.job.is_plain() && is_unblocked(it));
        transaction.or_else(|| self.waiting.iter().position(is_unblocked))
    }

    /// The transaction at the head of a line in which a job has run out of time. The jobs in between are not at fault, and
    /// still commit in order.
    fn find_overdue(&self, now: Instant) -> Option<u64> {
        let mut head = self.waiting.iter().find(|it| it.until <= now)?.blocker;
        for _ in 0..self.waiting.len() {
            let Some(next) = self.waiting.iter().find(|it| it.id == head) else { break };
            head = next.blocker;
        }
        Some(head)
    }

    fn end_wait(&mut self, index: usize) -> Box<WriteJob> {
        let WaitingCommit { job, id, .. } = self.waiting.remove(index);
        if job.transaction.is_none() {
            self.leader.store().release_suspended(id);
        }
        job
    }

    /// When the first wait runs out of time.
    pub fn wait_deadline(&self) -> Option<Instant> {
        self.waiting.iter().map(|it| it.until).min()
    }

    /// Moves the jobs whose deadline `is_over` to the queue, where they wait for the writer like any other write.
    pub fn requeue_waiting(&mut self, is_over: impl Fn(Instant) -> bool) {
        while let Some(index) = self.waiting.iter().rposition(|it| is_over(it.until)) {
            let mut job = self.end_wait(index);
            job.abandon_wait();
            self.intake.queue.push_front(job);
        }
    }

    /// Continues after a job's unit was rolled back because it was overtaken.
    pub fn retry_or_fail(
        &mut self,
        mut job: Box<WriteJob>,
        attempt: &Attempt,
        arrivals: Arrivals<'_>,
    ) {
        let has_old_draws = matches!(job.commit_wait, CommitWait::Until(_))
            && job.draws.iter().any(|draws| draws.ticks.is_some());
        if !has_old_draws {
            return self.fail_after_sync(job, conflict());
        }
        job.abandon_wait();
        if attempt.has_committed {
            return self.run_after_group(job, arrivals);
        }
        self.run_in_group(job, arrivals);
    }
}
