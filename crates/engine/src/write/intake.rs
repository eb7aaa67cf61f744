//! The writer's end of the queue: what it has received and not yet done, and how long a group waits for more.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::Receiver;
use std::time::{Duration, Instant};

use syncline_base::codes;
use syncline_base::error::Error;
use syncline_protocol::acknowledge::Level;

use super::job::{JobEnd, JobReply, WriteJob, WriterMessage};
use super::leader::Leader;
use super::prepared::awaits_decision;
use crate::state::task::{Task, client_gone, closing};

/// A group waits for expected clients at most this fraction of a sync's time, …
const LINGER: u32 = 4;

/// … this fraction for each next one, …
const GAP: u32 = 16;

/// … and polls at this fraction, sleeping in between if that is worth it.
const NAP: u32 = 64;

const SHORTEST_NAP: Duration = Duration::from_micros(20);

/// Counts what was sent and is not yet answered, or not yet begun.
#[derive(Debug, Default)]
pub(super) struct QueueDepth {
    pub programs: AtomicUsize,
    pub tasks: AtomicUsize,
}

impl QueueDepth {
    pub fn program_answered(&self) {
        self.programs.fetch_sub(1, Ordering::Relaxed);
    }

    pub fn is_empty(&self) -> bool {
        self.programs.load(Ordering::Relaxed) == 0 && self.tasks.load(Ordering::Relaxed) == 0
    }
}

#[derive(Default)]
pub(super) struct Intake {
    pub waiting: Arc<QueueDepth>,
    /// Programs that wait for the writer, in order of arrival.
    pub queue: VecDeque<Box<WriteJob>>,
    /// Programs of open transactions, which the writer has yet to look at.
    pub continued: VecDeque<Box<WriteJob>>,
    pub urgent_jobs: VecDeque<Box<WriteJob>>,
    /// While it is set, `queue` has to wait.
    pub is_prepared: bool,
    /// Transactions whose streams are gone.
    pub abandoned: Vec<u64>,
    /// Work within open transactions.
    pub within: Vec<(u64, Task<dyn Leader>)>,
    prompt: Vec<Task<dyn Leader>>,
    urgent: Vec<Task<dyn Leader>>,
    deferred: Vec<Task<dyn Leader>>,
    pub closing: bool,
    /// How many shared the last sync, or waited for it to end.
    expected: usize,
    /// How long it took.
    sync: Duration,
}

impl Intake {
    pub fn take(&mut self, message: WriterMessage) {
        match message {
            WriterMessage::Run(job) if job.transaction.is_some() => self.continued.push_back(job),
            WriterMessage::Run(job) if job.is_urgent() => self.urgent_jobs.push_back(job),
            WriterMessage::Run(job) => self.queue.push_back(job),
            WriterMessage::Abandon(id) => self.abandoned.push(id),
            WriterMessage::Within(id, work) => self.within.push((id, work)),
            WriterMessage::Prompt(task) => self.prompt.push(task),
            WriterMessage::Urgent(task) => self.urgent.push(task),
            WriterMessage::Deferred(task) => self.deferred.push(task),
            WriterMessage::Wake => {}
            WriterMessage::Close => self.closing = true,
        }
    }

    pub fn take_all(&mut self, receiver: &Receiver<WriterMessage>) {
        while let Ok(message) = receiver.try_recv() {
            self.take(message);
        }
    }

    pub fn take_prompt_tasks(&mut self) -> Vec<Task<dyn Leader>> {
        self.waiting.tasks.fetch_sub(self.prompt.len(), Ordering::Relaxed);
        std::mem::take(&mut self.prompt)
    }

    /// All tasks that run between groups.
    pub fn take_tasks(&mut self) -> Vec<Task<dyn Leader>> {
        let mut all = std::mem::take(&mut self.urgent);
        all.append(&mut self.deferred);
        self.waiting.tasks.fetch_sub(all.len(), Ordering::Relaxed);
        all
    }

    pub fn has_tasks(&self) -> bool {
        !self.urgent.is_empty() || !self.urgent_jobs.is_empty() || !self.deferred.is_empty()
    }

    /// Whether a write or an urgent task waits for the open transaction to end.
    pub fn is_contended(&self) -> bool {
        (!self.queue.is_empty() && !self.is_prepared)
            || !self.urgent.is_empty()
            || !self.urgent_jobs.is_empty()
    }

    /// Until when all that waits for the open transaction can go on waiting. None if nothing does.
    pub fn can_wait_until(&self) -> Option<Instant> {
        if !self.urgent.is_empty() || !self.urgent_jobs.is_empty() {
            return Some(Instant::now());
        }
        let waiting = self.queue.iter().filter(|_| !self.is_prepared);
        waiting.map(|job| job.options.waits_until(true)).min()
    }

    /// Whether something has arrived that does not wait for the writer to be free.
    pub fn has_news(&self) -> bool {
        let continues = !self.continued.is_empty() || !self.within.is_empty();
        self.closing || continues || !self.abandoned.is_empty() || !self.prompt.is_empty()
    }

    /// Whether nothing waits, and the last sync was not shared.
    pub fn is_alone(&self) -> bool {
        !self.is_contended() && self.expected <= 1 && !self.closing && !self.is_prepared
    }

    /// The highest level among the next programs that could join a group.
    pub fn highest_level(&self, most: usize) -> Option<Level> {
        let joining = self.queue.iter().take(most).take_while(|job| !job.must_run_alone);
        joining.map(|job| job.options.level).max()
    }

    /// A group of so many was committed, and is about to be answered.
    pub fn committed(&mut self, members: usize, sync: Duration) {
        self.expected = members + self.queue.len();
        self.sync = sync;
    }

    /// Whether a job waits to join a group of `members`. A group that is smaller than expected lingers for a fraction
    /// of a sync, until `end` at most. Otherwise two halves of the clients would wait for each other's syncs for ever.
    pub fn more(
        &mut self,
        receiver: &Receiver<WriterMessage>,
        members: usize,
        end: &mut Option<Instant>,
    ) -> bool {
        let mut gap_ends = None;
        loop {
            self.take_all(receiver);
            if !self.queue.is_empty() || !self.continued.is_empty() {
                return true;
            }
            if members >= self.expected || self.closing || self.is_contended() {
                return false;
            }
            let now = Instant::now();
            let end = *end.get_or_insert(now + self.sync / LINGER);
            if now >= end.min(*gap_ends.get_or_insert(now + self.sync / GAP)) {
                return false;
            }
            match self.sync / NAP {
                nap if nap < SHORTEST_NAP => std::hint::spin_loop(),
                nap => std::thread::sleep(nap),
            }
        }
    }

    /// Answers a program. Its [`Caller`](crate::Caller) is notified here, for the client may have gone.
    pub fn answer(&self, job: Box<WriteJob>, end: JobEnd) {
        self.deliver(job, end);
    }

    /// The same, and returns whether the client was still there.
    pub fn deliver(&self, job: Box<WriteJob>, mut end: JobEnd) -> bool {
        if let JobEnd::Ran(ran) = &mut end {
            ran.stream.notify_caller();
        }
        self.waiting.program_answered();
        job.reply.send(JobReply { end, program: job.program }).is_ok()
    }

    /// Drops a job that has not run and whose client has gone, and ends its transaction.
    pub fn withdraw(&mut self, job: Box<WriteJob>) {
        self.abandoned.extend(job.transaction);
        self.answer(job, JobEnd::Refused(client_gone()));
    }

    pub fn withdraw_abandoned(&mut self) {
        if !self.queue.iter().any(|job| job.is_abandoned()) {
            return;
        }
        for job in std::mem::take(&mut self.queue) {
            if job.is_abandoned() { self.withdraw(job) } else { self.queue.push_back(job) }
        }
    }

    /// Refuses what has waited for too long.
    pub fn refuse_late(&mut self, now: Instant, is_locked: bool) {
        let late = |job: &WriteJob| job.options.waits_until(is_locked) <= now;
        if !self.queue.iter().any(|job| late(job)) {
            return;
        }
        let (late, rest): (VecDeque<_>, VecDeque<_>) =
            std::mem::take(&mut self.queue).into_iter().partition(|job| late(job));
        self.queue = rest;
        for job in late {
            self.answer(job, JobEnd::Refused(busy(self.is_prepared)));
        }
    }

    pub fn refuse_all(&mut self) {
        let all = std::mem::take(&mut self.queue).into_iter();
        let all = all
            .chain(std::mem::take(&mut self.continued))
            .chain(std::mem::take(&mut self.urgent_jobs));
        for job in all {
            self.answer(job, JobEnd::Refused(closing()));
        }
    }
}

pub(crate) fn busy(is_prepared: bool) -> Error {
    if is_prepared {
        return awaits_decision();
    }
    Error::retry(
        codes::SQLITE_BUSY,
        "database is locked: the writer was busy for the whole time this write could wait",
    )
    .hint("try again; keep transactions short, or raise PRAGMA busy_timeout or limits.busy_timeout")
}
