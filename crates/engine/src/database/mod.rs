//! A database as this node hosts it: the handle that everything above the engine uses, and the threads of its role.
//!
//! | file | subject |
//! | --- | --- |
//! | `session` | a client's stream: sends each program to the read pool or to the writer |
//! | `admission`, `acknowledge` | waits for a change of role; waits for followers |
//! | `commit` | gives an operator's command both of those waits |
//! | `compact` | frees the log that all copies have |
//! | `latest` | the acknowledged position, and the reads that go by it |
//! | `preset` | the traits through which the presets differ |
//! | `history` | receipts, the change feed, snapshots |
//! | `held`, `verify` | held commits; recounting and mending the copy |
//! | `verdict`, `metrics_snapshot` | the findings that make up a database's health; what a node measures |
//! | `endpoint` | the copy as one side of `diff` and `sync` |

mod acknowledge;
mod admission;
mod commit;
pub(super) mod compact;
mod comparing;
pub(super) mod held;
pub(super) mod history;
mod latest;
pub(super) mod lookup;
pub(super) mod metrics_snapshot;
pub(super) mod preset;
pub(super) mod session;
pub(super) mod verdict;
pub(super) mod verify;

use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use syncline_base::background::{Background, StopSignal};
use syncline_base::change::member::MemberId;
use syncline_base::change::{Position, Version};
use syncline_base::codes;
use syncline_base::error::{Error, Kind, Result};
use syncline_store::sqlite::ReadConnection;
use syncline_transport::channel::Channels;
use syncline_transport::message::AcknowledgedResponse;
use syncline_transport::readers::Report;

use crate::follow::follower::{Follower, no_copy};
use crate::follow::thread::FollowerThread;
use crate::options::{DatabaseOptions, Role};
use crate::read::handle::ReadHandle;
use crate::read::pool::ReadPool;
use crate::replica::files::{directory_id, io_failed, random};
use crate::replica::{Replica, held_store};
use crate::state::membership::Membership;
use crate::state::questions::Questions;
use crate::state::task::{TaskResult, closing, no_thread};
use crate::state::{Shared, lock};
use crate::write::leader::Leader;
use crate::write::write_queue::{WriteQueue, WriterThread};
use preset::Preset;

/// By then the server around a database that has just opened answers.
const FIRST_TURN: Duration = Duration::from_millis(100);

/// How long a read with `max-stale` waits for a leader's followers.
const VERIFY_TIMEOUT: Duration = Duration::from_secs(1);

/// Which side of a restore to keep.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Keep {
    /// This node's copy.
    Node,
    /// What lies in the backing database.
    Backing,
    /// The history of the other node, among nodes with disks of their own.
    Peer,
    /// What the application's file has now, at a mirror.
    Source,
}

/// The threads of a writer.
pub(crate) struct WriterRole {
    pub queue: WriteQueue,
    /// Maintenance threads, which send tasks to the queue.
    pub maintenance: Vec<Background>,
    thread: WriterThread,
}

impl WriterRole {
    pub fn start(leader: Box<dyn Leader>) -> Result<WriterRole> {
        let (queue, thread) = WriteQueue::start(leader)?;
        Ok(WriterRole { queue, maintenance: Vec::new(), thread })
    }

    /// Whether only this and the maintenance threads have the queue, and it is empty.
    pub fn is_unused(&self) -> bool {
        self.queue.is_unused(1 + self.maintenance.len())
    }

    /// Answers the accepted writes, flushes, and gives up the epoch.
    pub fn close(mut self) -> Option<Box<dyn Leader>> {
        // Maintenance may be waiting for an idle transaction, which ends sooner if an urgent task waits too.
        self.queue.task(|_| Ok(()));
        self.maintenance.clear();
        if let Err(error) = self.queue.task(|leader| leader.close()).wait() {
            tracing::warn!(%error, "could not give up the epoch");
        }
        self.queue.close();
        self.thread.join()?
    }
}

impl Drop for WriterRole {
    fn drop(&mut self) {
        self.queue.close();
    }
}

/// Starts the threads of a database that is asleep.
pub(crate) type Resume = Box<dyn FnOnce(&Database) -> Result<()> + Send>;

pub struct DatabaseInner {
    shared: Arc<Shared>,
    preset: Preset,
    readers: ReadPool,
    admitted: admission::Admission,
    questions: Questions<Option<AcknowledgedResponse>>,
    /// Locked after the role and before the threads.
    pub(crate) asleep: Mutex<Option<Resume>>,
    pub(crate) writer: Mutex<Option<WriterRole>>,
    pub(crate) follower: Mutex<Option<FollowerThread>>,
    /// Keeps a second process out of the data directory; none once closed. Its mutex orders changes of role.
    pub(crate) directory_lock: Mutex<Option<Box<dyn Send + Sync>>>,
}

/// A database as this node hosts it; clones are handles to the same one.
#[derive(Clone)]
pub struct Database(pub(super) Arc<DatabaseInner>);

impl Database {
    /// A database that has no role's threads yet; none if another process has the data directory.
    pub(super) fn lock(
        options: &DatabaseOptions,
        channels: Option<Channels>,
        preset: Preset,
    ) -> Result<Option<Database>> {
        let locked = options.disk.lock(&options.data_file("lock"));
        let Some(guard) = locked.map_err(io_failed("the data directory cannot be locked"))? else {
            return Ok(None);
        };
        let membership = Membership::load(options, MemberId(random()?), channels)?;
        let shared = Arc::new(Shared::new(
            options.clone(),
            directory_id(options)?,
            membership,
            preset.order.new_rules(),
        )?);
        held_store::load_count(&shared)?;
        Ok(Some(Database(Arc::new(DatabaseInner {
            readers: ReadPool::new(shared.clone()),
            shared,
            preset,
            asleep: Mutex::default(),
            admitted: Arc::default(),
            questions: Default::default(),
            writer: Mutex::default(),
            follower: Mutex::default(),
            directory_lock: Mutex::new(Some(guard)),
        }))))
    }

    pub fn shared(&self) -> &Arc<Shared> {
        &self.0.shared
    }

    pub(super) fn preset(&self) -> &Preset {
        &self.0.preset
    }

    pub(crate) fn readers(&self) -> &ReadPool {
        &self.0.readers
    }

    /// Whether a session, a feed or any other user has a clone of this handle.
    pub(super) fn has_other_handles(&self) -> bool {
        Arc::strong_count(&self.0) > 1
    }

    /// Wakes a database that is asleep, and keeps it awake while the guard lives. Blocks on storage if it slept.
    pub(super) fn awake(&self) -> MutexGuard<'_, Option<Resume>> {
        let mut asleep = lock(&self.0.asleep);
        if let Some(Err(error)) = asleep.take().map(|resume| resume(self)) {
            self.shared().storage_failed(&error);
        }
        asleep
    }

    pub(super) fn is_asleep(&self) -> bool {
        self.0.asleep.try_lock().is_ok_and(|asleep| asleep.is_some())
    }

    /// False if no follower was running. Other threads are not held up while it ends.
    pub(super) fn stop_follower(&self) -> bool {
        let follower = lock(&self.0.follower).take();
        follower.is_some()
    }

    pub fn write_queue(&self) -> Result<WriteQueue> {
        if self.preset().election.lets_sleep() && self.role() == Role::Writer {
            let _awake = self.awake();
            return self.running_queue();
        }
        self.running_queue()
    }

    /// Does not wake a leader that is asleep.
    pub(super) fn running_queue(&self) -> Result<WriteQueue> {
        let queue = lock(&self.0.writer).as_ref().map(|writer| writer.queue.clone());
        queue.ok_or_else(|| {
            Error::retry(codes::NOT_WRITER, "this node is not the writer of this database")
        })
    }

    /// The options that it was opened with.
    pub fn options(&self) -> &DatabaseOptions {
        &self.0.shared.options
    }

    /// Reads on the caller's thread, by a connection of its own.
    pub fn reader(&self) -> Result<ReadHandle> {
        ReadHandle::new(self.0.shared.clone())
    }

    /// Where this copy stands: what its readers see now.
    pub fn position(&self) -> Position {
        self.0.shared.position()
    }

    /// Changes whenever the position does.
    pub fn watch(&self) -> tokio::sync::watch::Receiver<Position> {
        self.0.shared.position.subscribe()
    }

    /// The current role: a promoted reader is a writer.
    pub fn role(&self) -> Role {
        self.0.shared.role()
    }

    /// The last version at which stored rows were recounted and agreed.
    pub fn verified(&self) -> Version {
        Version(self.0.shared.counters.verified.load(Ordering::Relaxed))
    }

    /// How old this copy may be. At a leader that waits for followers, it is the time since they last confirmed that it
    /// leads; at any other writer, zero while its fence holds. Cheap: it is asked with every answer.
    pub fn stale(&self) -> Duration {
        self.0.shared.stale()
    }

    /// Fails with `STALE` if this copy may be older than `limit`. A leader first asks its followers.
    pub async fn ensure_fresh(&self, limit: Duration, timeout: Option<Duration>) -> Result<()> {
        if self.stale() <= limit {
            return Ok(());
        }
        let within = timeout.unwrap_or(VERIFY_TIMEOUT);
        let can_ask = self.role() == Role::Writer && self.shared().membership.relies_on_followers();
        if can_ask && Box::pin(self.verify_leadership(within)).await {
            return Ok(());
        }
        let message = format!("this copy may be {} ms old", self.stale().as_millis());
        Err(Error::new(Kind::Behind, codes::STALE, message)
            .hint("allow more staleness with max-stale, read from another node, or send Syncline-Read: writer"))
    }

    /// Where writes go, if not here.
    pub fn writer_url(&self) -> Option<String> {
        self.0.shared.writer_url()
    }

    pub fn with_reader<T>(&self, work: impl FnOnce(&mut ReadConnection) -> Result<T>) -> Result<T> {
        let (generation, mut reader) = self.0.readers.checkout()?;
        let done = work(&mut reader);
        self.0.readers.checkin(generation, reader);
        done
    }

    pub(super) fn lead(&self, writer: WriterRole) {
        self.preset().order.begin_leading(self.shared(), &writer.queue);
        self.shared().acknowledged.store(self.position().version.0, Ordering::Release);
        *lock(&self.0.writer) = Some(writer);
        // A leader that wakes from sleep has led all along.
        let is_promoted = self.role() != Role::Writer;
        if is_promoted {
            lock(&self.shared().backup).begin_leading(self.shared().now());
        }
        let followed = self.shared().membership.state().followed_backups.clone();
        lock(&self.shared().backup).expect_heartbeats(&followed, self.shared().now());
        self.shared().set_role(Role::Writer);
        if is_promoted {
            lock(&self.shared().backup).wake_thread();
        }
    }

    /// Calls `turn` on a thread of its own until the database closes, each time after the pause that it returned.
    /// Closing does not wait for it.
    pub(super) fn repeat(
        &self,
        name: &str,
        mut turn: impl FnMut(&Database) -> Duration + Send + 'static,
    ) -> Result<()> {
        let weak = Arc::downgrade(&self.0);
        let work = move |stop: StopSignal| {
            let mut pause = FIRST_TURN;
            while stop.sleep(pause)
                && let Some(inner) = weak.upgrade()
            {
                pause = turn(&Database(inner));
            }
        };
        lock(&self.shared().membership.threads)
            .push(Background::spawn(name, work).map_err(no_thread)?.detach());
        Ok(())
    }

    /// Runs `work` where it may block.
    pub(super) async fn blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Database) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let database = self.clone();
        tokio::task::spawn_blocking(move || work(&database)).await.map_err(|_| closing())?
    }

    /// Runs `work` on the follower's thread. Blocks on storage.
    pub(super) fn with_follower<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut Follower) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let awake = self.awake();
        let result = lock(&self.0.follower).as_ref().ok_or_else(closing)?.task(work);
        drop(awake);
        result.wait()
    }

    /// Runs `work` on the thread that owns the replica. Blocks on storage.
    pub(super) fn with_replica<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut Replica) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        match self.write_queue() {
            Ok(queue) => queue.task(move |leader| work(leader.replica())).wait(),
            Err(_) => {
                self.with_follower(|follower| work(follower.replica.as_mut().ok_or_else(no_copy)?))
            }
        }
    }

    /// Checks that this writer still has the epoch, and makes durable all that its reads see.
    pub(super) fn confirm(&self) -> Result<TaskResult<()>> {
        Ok(self.write_queue()?.task(flush_and_confirm))
    }

    /// The same for a read, which as a rule need not wait for another client's open transaction.
    pub(super) async fn confirm_for_read(&self, queue: WriteQueue) -> Result<()> {
        let checked = queue.prompt_task(|leader| Ok(leader.is_confirmed()));
        if self.unless_stalled(checked.get()).await?? {
            return Ok(());
        }
        self.unless_stalled(queue.task(flush_and_confirm).get()).await?
    }

    /// This reader's signed report for its writer.
    pub fn report(&self) -> Report {
        self.shared().report()
    }

    /// Makes a reader poll its source now.
    pub fn wake(&self) {
        match lock(&self.0.follower).as_ref() {
            Some(follower) => follower.waker()(),
            None => self.shared().membership.alarm.notify_waiters(),
        }
    }

    /// Resolves when the database must stop the process, to the exit code and the reason.
    pub async fn stopped(&self) -> (u8, String) {
        let mut stop = self.0.shared.stop.subscribe();
        let stopped = stop.wait_for(Option::is_some).await;
        stopped.ok().and_then(|stopped| stopped.clone()).unwrap_or_default()
    }

    /// The part of [`close`](Self::close) that follows the backup.
    pub(super) fn close_threads_and_files(&self) {
        let mut directory = lock(&self.0.directory_lock);
        lock(&self.0.asleep).take();
        lock(&self.0.shared.membership.threads).clear();
        lock(&self.0.follower).take();
        lock(&self.0.writer).take().map(WriterRole::close);
        self.0.readers.close();
        if directory.is_some() {
            self.save_membership();
        }
        self.stop_confirming();
        directory.take();
    }
}

fn flush_and_confirm(leader: &mut dyn Leader) -> Result<()> {
    leader.flush()?;
    leader.confirm()
}
