//! The follower's thread, and how other threads reach it.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};

use super::follower::Follower;
use crate::background::Background;
use crate::engine::state::task::{Task, TaskResult, new_task, no_thread};
use crate::error::Result;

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
    _thread: Background,
}

impl FollowerThread {
    /// Polls once on the calling thread, then starts its own.
    pub fn start(mut follower: Follower) -> Result<FollowerThread> {
        // A failure shows in the database's health, and the thread retries.
        let _ = follower.poll();
        let (sender, events) = channel();
        let woken = Arc::new(AtomicBool::new(false));
        let (shared, wakes) = (follower.shared.clone(), woken.clone());
        let name = format!("syncline-follower-{}", shared.options.name);
        let thread = Background::spawn(name, move |_| {
            shared.stop_on_panic("follower's thread", || run(&mut follower, &events, &wakes));
        });
        Ok(FollowerThread {
            listeners: Vec::new(),
            sender,
            woken,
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
        result
    }
}

impl Drop for FollowerThread {
    fn drop(&mut self) {
        let _ = self.sender.send(FollowerEvent::Close);
    }
}

fn run(follower: &mut Follower, events: &Receiver<FollowerEvent>, woken: &AtomicBool) {
    while !follower.ended {
        match events.recv_timeout(follower.poll_timeout()) {
            Ok(FollowerEvent::Wake) => {
                // Cleared first: a commit during this poll must cause another one.
                woken.store(false, Ordering::Release);
                drop(follower.poll());
            }
            Err(RecvTimeoutError::Timeout) => drop(follower.poll()),
            Ok(FollowerEvent::Run(task)) => task(follower),
            Ok(FollowerEvent::Close) | Err(RecvTimeoutError::Disconnected) => return,
        }
    }
}
