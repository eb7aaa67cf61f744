//! `backup --follow`: stores commits until a signal arrives, and then all that were acknowledged before the signal.
//!
//! One thread stores. Another sends heartbeats, so that the leader can tell a long upload from a dead process. The main
//! thread waits for neither the node nor the location without a deadline.

use std::sync::atomic::Ordering;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use syncline_backup::incomplete::{
    FINISH_RETRY, FINISH_TIMEOUT, FailedFinish, ensure_running, incomplete, is_transient, timed_out,
};
use syncline_backup::origin::{Heartbeat, Origin, ReadRequest, Tip};
use syncline_backup::{BackupJob, RemoteNode, Shipper};
use syncline_base::background::{Background, StopSignal};
use syncline_base::backoff::Backoff;
use syncline_base::change::Position;
use syncline_base::codes;
use syncline_base::error::{Error, Kind, Result};

use crate::cli::exit::{Exit, Failure, Outcome};
use crate::cli::runtime::stop_on_signals;
use crate::cli::shutdown::last_line;

const PROGRESS_EVERY: Duration = Duration::from_secs(60);
const HEARTBEAT_EVERY: Duration = Duration::from_secs(1);
/// How long the threads get to send the last heartbeat, and to remove their temporary files.
const EXIT_TIMEOUT: Duration = Duration::from_secs(5);
/// How soon a signal is noticed.
const SLICE: Duration = Duration::from_millis(100);

/// What the threads share.
struct Follow {
    node: RemoteNode,
    place: String,
    every: Duration,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    stored: Option<Tip>,
    problem: Option<String>,
    advice: Option<String>,
    /// The leader has asked for a step before the interval ends.
    is_urgent: bool,
    is_finishing: bool,
}

pub(super) fn run(job: BackupJob, node: RemoteNode, every: Duration) -> Outcome {
    let signal = stop_on_signals()?;
    let place = job.archive.place.to_string();
    tracing::info!("backing up to {place}");
    let follow = Arc::new(Follow { node, place, every, state: Mutex::default() });

    // Each thread holds a sender, so the channel closes when both have ended.
    let (running, all_ended) = channel::<()>();
    let (reply, results) = channel();
    let held = (follow.clone(), running.clone());
    let storing = Background::spawn("syncline-backup", move |stop| {
        let (follow, _running) = held;
        follow.store(Shipper::continuous(job).every(every), &stop, &reply);
    })?;
    let held = (follow.clone(), running);
    let heartbeats = Background::spawn("syncline-heartbeat", move |stop| {
        let (follow, _running) = held;
        follow.send_heartbeats(&stop);
    })?;
    let threads = [storing.detach(), heartbeats.detach()];

    let outcome = loop {
        match results.recv_timeout(SLICE) {
            Ok(refused) => break refused.map_err(Failure::from),
            Err(RecvTimeoutError::Timeout) if signal.load(Ordering::Relaxed) => {
                break follow.finish(&results).map_err(last_line);
            }
            Err(RecvTimeoutError::Timeout) => {}
            Err(RecvTimeoutError::Disconnected) => panic!("the backup's thread has panicked"),
        }
    };
    drop(threads);
    let _ = all_ended.recv_timeout(EXIT_TIMEOUT);
    outcome.map(|()| Exit::Yes)
}

impl Follow {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("no panic while held")
    }

    fn send_heartbeats(&self, stop: &StopSignal) {
        loop {
            let is_last = stop.is_set();
            let advice = self.state().advice.clone();
            let heartbeat =
                Heartbeat { place: self.place.clone(), every: self.every, advice, is_last };
            // The other thread reports a node that is unreachable.
            let is_urgent = self.node.heartbeat(heartbeat).unwrap_or(false);
            if is_last {
                return;
            }
            self.state().is_urgent = is_urgent;
            stop.sleep(HEARTBEAT_EVERY);
        }
    }

    /// Sends either the refusal that ends the command, or the result of each attempt to finish.
    fn store(&self, mut shipper: Shipper, stop: &StopSignal, reply: &Sender<Result<()>>) {
        if let Err(refusal) = self.store_until_finishing(&mut shipper, stop) {
            let _ = reply.send(Err(refusal));
            return;
        }
        while !stop.is_set() {
            let finished = shipper.finish(&mut |_, _, _| ensure_running(stop)).map(drop);
            self.publish(&shipper);
            let may_retry = finished.as_ref().is_err_and(is_transient);
            if reply.send(finished).is_err() || !may_retry {
                return;
            }
            stop.sleep(FINISH_RETRY);
        }
    }

    /// Outages are waited out. A refusal that needs an operator ends it, unless it has worked before.
    fn store_until_finishing(&self, shipper: &mut Shipper, stop: &StopSignal) -> Result<()> {
        let mut backoff = Backoff::new(Duration::from_millis(200), Duration::from_secs(10));
        let mut has_worked = false;
        let mut shown = None;
        while !self.state().is_finishing && !stop.is_set() {
            let began = Instant::now();
            let known_problem = shipper.report().problem;
            let pause = match shipper.step(&mut |_, _, _| ensure_running(stop)) {
                _ if stop.is_set() => break,
                Ok(is_behind) => {
                    has_worked = true;
                    backoff.reset();
                    if is_behind { Duration::ZERO } else { self.every }
                }
                Err(error)
                    if !has_worked && matches!(error.kind(), Kind::Invalid | Kind::Diverged) =>
                {
                    return Err(error);
                }
                Err(_) => backoff.next_pause(),
            };
            self.publish(shipper);

            let report = shipper.report();
            if let Some(problem) = report.problem {
                if known_problem.is_none() {
                    tracing::warn!("trying again: {problem}");
                }
                shown = None;
            } else if let Some(tip) = report.stored
                && shown.is_none_or(|(last, at): (_, Instant)| {
                    last != tip.version && at.elapsed() >= PROGRESS_EVERY
                })
            {
                tracing::info!("stored up to version {}", tip.version);
                shown = Some((tip.version, Instant::now()));
            }
            while began.elapsed() < pause && !self.take_wakeup() && !stop.is_set() {
                stop.sleep(SLICE.min(pause.saturating_sub(began.elapsed())));
            }
        }
        Ok(())
    }

    fn take_wakeup(&self) -> bool {
        let mut state = self.state();
        std::mem::take(&mut state.is_urgent) || state.is_finishing
    }

    /// Tells the other threads and the leader what a step has done, since the next step may be a long time away.
    fn publish(&self, shipper: &Shipper) {
        let report = shipper.report();
        let mut state = self.state();
        let has_news = state.stored != report.stored || state.problem != report.problem;
        state.problem.clone_from(&report.problem);
        state.stored = report.stored;
        state.advice = shipper.retention_advice();
        drop(state);
        if has_news {
            let _ = self.node.read(&ReadRequest { report: Some(report), ..ReadRequest::default() });
        }
    }

    fn finish(self: &Arc<Self>, attempts: &Receiver<Result<()>>) -> Result<()> {
        let deadline = Instant::now() + FINISH_TIMEOUT;
        let last_round = self.ask_node(deadline, RemoteNode::catch_up);
        let head = self.ask_node(deadline, |node| Ok(node.read(&ReadRequest::default())?.head));
        self.state().is_finishing = true;
        let head = head.map_err(|cause| self.unknown(&cause))?;
        self.wait_until_stored(head, attempts, deadline)?;
        last_round.map_err(|cause| self.unknown(&cause))?;
        tracing::info!("stored all commits, up to version {}", head.version);
        Ok(())
    }

    fn ask_node<T: Send + 'static>(
        self: &Arc<Self>,
        deadline: Instant,
        call: fn(&RemoteNode) -> Result<T>,
    ) -> Result<T> {
        let (reply, answer) = channel();
        let follow = self.clone();
        let thread =
            Background::spawn("syncline-ask", move |_| drop(reply.send(call(&follow.node))));
        let _thread = thread.map(Background::detach);
        let answer = answer.recv_timeout(deadline.saturating_duration_since(Instant::now()));
        answer
            .map_err(|_| Error::unavailable(codes::PEER_UNREACHABLE, "the node did not answer"))?
    }

    fn wait_until_stored(
        &self,
        head: Position,
        attempts: &Receiver<Result<()>>,
        deadline: Instant,
    ) -> Result<()> {
        let has_head = || self.state().stored.is_some_and(|tip| tip.chain == head.chain);
        let mut cause = timed_out();
        while let Ok(attempt) =
            attempts.recv_timeout(deadline.saturating_duration_since(Instant::now()))
        {
            let Err(error) = attempt else { return Ok(()) };
            cause = error;
            if has_head() {
                break;
            }
        }
        let has_required = has_head();
        let stored = self.state().stored.map(|tip| tip.version);
        FailedFinish { location: &self.place, stored, required: head.version, has_required }
            .outcome(&cause)
    }

    /// Without the node's answer, this process cannot tell whether later commits exist.
    fn unknown(&self, cause: &Error) -> Error {
        let missing = match self.state().stored {
            Some(tip) => format!("may lack commits after version {}", tip.version),
            None => "may lack all commits".into(),
        };
        let error = incomplete(&self.place, &missing, cause);
        Error::new(Kind::Unknown, error.code(), error.message()).hint(error.hint_text())
    }
}
