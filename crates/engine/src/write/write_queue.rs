//! The bounded queue to the writer, and the thread that works it off.

use std::sync::atomic::Ordering;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Instant;

use syncline_base::background::Background;
use syncline_base::codes;
use syncline_base::error::{Error, Result};

use super::intake::{Intake, QueueDepth};
use super::job::{WriteJob, WriterMessage};
use super::leader::Leader;
use super::writer::Writer;
use crate::state::lock;
use crate::state::task::{TaskResult, closing, new_task, no_thread};

/// The writer's thread. It returns the leader when its queue is closed, unless it panicked.
pub(crate) type WriterThread = Background<Option<Box<dyn Leader>>>;

#[derive(Clone)]
pub struct WriteQueue {
    sender: Sender<WriterMessage>,
    waiting: Arc<QueueDepth>,
    limit: usize,
    writer: Arc<Mutex<Option<Writer>>>,
}

impl WriteQueue {
    pub(crate) fn start(leader: Box<dyn Leader>) -> Result<(WriteQueue, WriterThread)> {
        let (shared, intake) = (leader.shared().clone(), Intake::default());
        let (waiting, limit) = (intake.waiting.clone(), shared.options.limits.queue);
        let writer = Arc::new(Mutex::new(Some(Writer::new(leader, intake))));
        let (sender, receiver) = channel();
        let queue = WriteQueue { sender, waiting, limit, writer: writer.clone() };
        let name = format!("syncline-writer-{}", shared.options.name);
        let thread = Background::spawn(name, move |_| {
            let panicked = shared.stop_on_panic("writer", || serve(&writer, &receiver));
            // Clones of the queue may live on, and must not keep the files open.
            lock(&writer).take().filter(|_| !panicked).map(Writer::into_leader)
        });
        Ok((queue, thread.map_err(no_thread)?))
    }

    /// How many programs were sent and are not answered yet.
    pub(crate) fn waiting(&self) -> usize {
        self.waiting.programs.load(Ordering::Relaxed)
    }

    /// Whether nothing waits, and no more than so many handles to the queue exist.
    pub(crate) fn is_unused(&self, handles: usize) -> bool {
        // The writer's thread shares the `Arc`, and holds its lock while it works.
        Arc::strong_count(&self.writer) <= handles + 1
            && self.waiting.is_empty()
            && self.writer.try_lock().is_ok()
    }

    /// Sends a program to the writer, or runs it at once if it is a short statement of a transaction. Refused
    /// with `WRITER_BUSY` if too many wait.
    pub(crate) fn run(&self, mut job: Box<WriteJob>) -> Result<()> {
        let others = self.waiting.programs.fetch_add(1, Ordering::Relaxed);
        if others >= self.limit {
            self.waiting.program_answered();
            return Err(Error::retry(
                codes::WRITER_BUSY,
                "database is locked: too many writes are waiting",
            )
            .hint("send fewer at once, or raise limits.queue"));
        }
        if job.is_interactive
            && let Ok(mut writer) = self.writer.try_lock()
            && let Some(writer) = writer.as_mut()
        {
            match writer.run_briefly(job, others > 0) {
                Some(unrun) => job = unrun,
                None => return Ok(()),
            }
        }
        self.sender.send(WriterMessage::Run(job)).map_err(|_| closing())
    }

    /// Runs a program on the caller's thread if the writer has nothing else to do: that saves a lone
    /// caller two switches between threads. Else sends it.
    pub(crate) fn run_here(&self, job: Box<WriteJob>) -> Result<()> {
        if self.waiting.is_empty()
            && let Ok(mut writer) = self.writer.try_lock()
            && let Some(writer) = writer.as_mut().filter(|writer| writer.may_run_inline(&job))
        {
            self.waiting.programs.fetch_add(1, Ordering::Relaxed);
            writer.run_for_caller(job);
            return Ok(());
        }
        self.run(job)
    }

    /// Like [`run`](Self::run), but may [commit on the runtime's thread](super::lone_commit).
    pub(crate) fn run_for_lone_client(&self, job: Box<WriteJob>) -> Result<()> {
        if !self.waiting.is_empty() || self.lock_for_lone_commit(&job).is_none() {
            return self.run(job);
        }
        self.waiting.programs.fetch_add(1, Ordering::Relaxed);
        let queue = self.clone();
        // Tokio runs this task next, on this thread. The connection's own task stays free, so that a shutdown can close
        // the connection even if the disk hangs.
        tokio::spawn(async move {
            if let Some(message) = queue.run_lone_commit(job) {
                let _ = queue.sender.send(message);
            }
        });
        Ok(())
    }

    fn lock_for_lone_commit(&self, job: &WriteJob) -> Option<MutexGuard<'_, Option<Writer>>> {
        let mut writer = self.writer.try_lock().ok()?;
        writer.as_mut()?.is_lone_commit(job).then_some(writer)
    }

    /// Returns what the writer's thread has to be told.
    fn run_lone_commit(&self, job: Box<WriteJob>) -> Option<WriterMessage> {
        let Some(mut writer) = self.lock_for_lone_commit(&job) else {
            return Some(WriterMessage::Run(job));
        };
        let writer = writer.as_mut().expect("it has accepted the job");
        if let Some(unrun) = writer.run_lone_commit(job) {
            return Some(WriterMessage::Run(unrun));
        }
        // While a transaction held the writer, the thread may have put off renewing the lease.
        (writer.next_deadline() < writer.sleeps_until).then_some(WriterMessage::Wake)
    }

    /// Gives up an open transaction.
    pub(crate) fn abandon(&self, transaction: u64) {
        let _ = self.sender.send(WriterMessage::Abandon(transaction));
    }

    /// Runs `work` inside an open transaction. The task is dropped if the transaction is over.
    pub(crate) fn within<T: Send + 'static>(
        &self,
        transaction: u64,
        work: impl FnOnce(&mut dyn Leader) -> Result<T> + Send + 'static,
    ) -> TaskResult<T> {
        let (task, result) = new_task::<dyn Leader, _>(work);
        let _ = self.sender.send(WriterMessage::Within(transaction, task));
        result
    }

    /// Runs `work` between two statements, whatever is open. It must change nothing.
    pub(crate) fn prompt_task<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut dyn Leader) -> Result<T> + Send + 'static,
    ) -> TaskResult<T> {
        self.send(new_task::<dyn Leader, _>(work), WriterMessage::Prompt)
    }

    /// Runs `work` between two groups.
    pub(crate) fn task<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut dyn Leader) -> Result<T> + Send + 'static,
    ) -> TaskResult<T> {
        self.send(new_task::<dyn Leader, _>(work), WriterMessage::Urgent)
    }

    /// The same for maintenance, for which no client's transaction is cut short.
    pub fn deferred_task<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut dyn Leader) -> Result<T> + Send + 'static,
    ) -> TaskResult<T> {
        self.send(new_task::<dyn Leader, _>(work), WriterMessage::Deferred)
    }

    fn send<T, W>(&self, (task, result): (W, T), message: fn(W) -> WriterMessage) -> T {
        self.waiting.tasks.fetch_add(1, Ordering::Relaxed);
        let _ = self.sender.send(message(task));
        result
    }

    pub(crate) fn close(&self) {
        let _ = self.sender.send(WriterMessage::Close);
    }
}

fn serve(writer: &Mutex<Option<Writer>>, receiver: &Receiver<WriterMessage>) {
    let (mut until, mut spin_until) = (Instant::now(), Instant::now());
    loop {
        let first = match receive(receiver, spin_until, until) {
            Err(RecvTimeoutError::Disconnected) => Some(WriterMessage::Close),
            next => next.ok(),
        };
        let mut writer = lock(writer);
        let writer = writer.as_mut().expect("only this thread takes it");
        if !writer.turn(first, receiver) {
            return writer.end(receiver);
        }
        until = writer.next_deadline();
        writer.sleeps_until = until;
        spin_until = writer.spins_until().min(until);
    }
}

fn receive(
    receiver: &Receiver<WriterMessage>,
    spin_until: Instant,
    until: Instant,
) -> Result<WriterMessage, RecvTimeoutError> {
    loop {
        if let Ok(message) = receiver.try_recv() {
            return Ok(message);
        }
        let now = Instant::now();
        if now >= spin_until {
            return receiver.recv_timeout(until.saturating_duration_since(now));
        }
        std::hint::spin_loop();
    }
}
