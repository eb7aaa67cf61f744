//! The follower's thread, and how other threads reach it.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};

use futures_util::FutureExt;
use syncline_base::background::Background;
use syncline_base::error::Result;

use super::follower::Follower;
use crate::state::Shared;
use crate::state::task::{Task, TaskResult, new_task, no_thread};

enum FollowerEvent {
    Wake,
    Run(Task<Follower>),
    Close,
}

/// The running follower; it ends when this is dropped.
pub(crate) struct FollowerThread {
    /// Subscriptions that wake it.
    pub listeners: Vec<Box<dyn Send>>,
    sender: Sender<FollowerEvent>,
    /// A wake is queued already, so that many at once cause one poll.
    woken: Arc<AtomicBool>,
    shared: Arc<Shared>,
    _thread: Background,
}

impl FollowerThread {
    /// A reader of a backing database polls once on the calling thread. A follower does not: its first copy may take
    /// long, and its status shows the progress.
    pub fn start(mut follower: Follower) -> Result<FollowerThread> {
        // A failure shows in the database's health, and the thread retries.
        if !follower.shared.membership.has_own_disk() {
            let _ = follower.poll();
        }
        let (sender, events) = channel();
        let woken = Arc::new(AtomicBool::new(false));
        let (shared, wakes) = (follower.shared.clone(), woken.clone());
        let name = format!("syncline-follower-{}", shared.options.name);
        let thread = Background::spawn(name, move |_| {
            follower
                .shared
                .clone()
                .stop_on_panic("follower's thread", || run(&mut follower, &events, &wakes));
        });
        Ok(FollowerThread {
            listeners: Vec::new(),
            sender,
            woken,
            shared,
            _thread: thread.map_err(no_thread)?,
        })
    }

    /// A function that makes the follower poll now.
    pub fn waker(&self) -> impl Fn() + Send + 'static + use<> {
        let (sender, woken) = (self.sender.clone(), self.woken.clone());
        move || {
            if !woken.swap(true, Ordering::AcqRel) {
                let _ = sender.send(FollowerEvent::Wake);
            }
        }
    }

    /// Runs `work` between two polls.
    pub fn task<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut Follower) -> Result<T> + Send + 'static,
    ) -> TaskResult<T> {
        let (task, result) = new_task(work);
        let _ = self.sender.send(FollowerEvent::Run(task));
        self.shared.membership.interrupt.notify_one();
        result
    }
}

impl Drop for FollowerThread {
    fn drop(&mut self) {
        let _ = self.sender.send(FollowerEvent::Close);
        self.shared.membership.interrupt.notify_one();
    }
}

fn run(follower: &mut Follower, events: &Receiver<FollowerEvent>, woken: &AtomicBool) {
    while !follower.ended {
        match events.recv_timeout(follower.poll_timeout()) {
            Ok(FollowerEvent::Wake) => {
                // Cleared first: a commit during this poll must cause another one.
                woken.store(false, Ordering::Release);
                // The poll waits for the queued tasks, whose interrupt is spent.
                follower.is_due = true;
            }
            Err(RecvTimeoutError::Timeout) => drop(follower.poll()),
            Ok(FollowerEvent::Run(task)) => {
                // The interrupt that announced the task must not end the task's own requests.
                follower.shared.membership.interrupt.notified().now_or_never();
                task(follower);
            }
            Ok(FollowerEvent::Close) | Err(RecvTimeoutError::Disconnected) => return,
        }
    }
}
