//! Starts and stops the command behind published ports, on a single machine or in a cluster.
//!
//! ```text
//! wait for the lead ─► end orphans ─► make the files equal ─► start ─► it listens: pass requests on
//!        ▲                                                                │
//!        ├─ a move or a restore: finish the requests, stop, last round ◄──┤
//!        ├─ another node leads: break the connections, stop ◄─────────────┤
//!        └─ a failure: the same, hand over, and pause ◄───────────────────┘
//! ```
//!
//! Only availability depends on this file. The gate alone decides which answers are safe.
//!
//! Left out: a command that listens, but answers nothing.

use std::ffi::c_int;
use std::future::pending;
use std::time::{Duration, Instant};

use rustix::fs::Mode;
use syncline_api::{Proxy, Serving};
use syncline_base::backoff::Backoff;
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_engine::{Application, ClusterApplication, Gate, Lead, Role};
use tokio::task::{JoinHandle, spawn_blocking};
use tokio::time::{sleep, timeout};

use super::arguments::RunArgs;
use super::child::{Child, Event, SignalInbox, cannot_run};
use super::orphans;
use super::publish::{PublishedPort, is_listening, warn_if_exposed};
use crate::cli::exit::Exit;
use crate::cli::shutdown::blocking;
use crate::cli::supervisor;

const POLL: Duration = Duration::from_millis(25);
const FIRST_PAUSE: Duration = Duration::from_secs(1);
/// A command that has run for so long begins with the first pause again. A failure is a finding for so long after its pause.
const LONGEST_PAUSE: Duration = Duration::from_secs(60);
/// A leader gives up after so many leases without a majority, or without one of the files.
const UNCONFIRMED_LEASES: u32 = 10;
/// In a move, this limits the requests, then the command's exit, and then its last commits. A candidate waits for the sum.
const MOVE_STEP: Duration = Duration::from_secs(10);
const MIN_START_TIMEOUT: Duration = Duration::from_secs(10);
const LOG_EVERY: Duration = Duration::from_secs(10);

/// Why the command stops.
enum Stop {
    Signal(c_int),
    /// A handover or a restore waits.
    Requested,
    /// This node no longer leads.
    Deposed,
    Exited(i32),
    Failed(Error),
}

impl From<Error> for Stop {
    fn from(error: Error) -> Stop {
        match error.code() {
            codes::ROLE_CHANGING
            | codes::NOT_WRITER
            | codes::EPOCH_CHANGED
            | codes::LEADER_UNCONFIRMED
            | codes::CLOSING => Stop::Deposed,
            _ => Stop::Failed(error),
        }
    }
}

/// How a supervision has ended.
pub(super) struct Ended {
    /// The command's exit code, or that of the signal if no command ran.
    pub code: i32,
    /// Why the copies may lack the command's last commits.
    pub unread: Option<Error>,
}

pub(super) struct Supervision<'a> {
    pub application: Application,
    pub cluster: Option<ClusterApplication>,
    pub proxy: Proxy,
    pub arguments: &'a RunArgs,
    pub umask: Mode,
    /// See [`orphans`].
    pub mark: &'a str,
    /// The time for running requests.
    pub drain: Duration,
    /// On a single machine, the time for the command's exit after a signal, and then for its last round.
    pub patience: Duration,
    pub started: Started,
}

/// What [`Supervision::abort`] has to end.
#[derive(Default)]
pub(super) struct Started {
    opening: Option<JoinHandle<Result<Gate>>>,
    child: Option<Child>,
}

impl Supervision<'_> {
    /// Returns after a signal, and on a single machine also when the command ends. If you drop it, call `abort`.
    pub async fn run(&mut self, signals: &mut SignalInbox) -> Ended {
        // The other nodes need a lease to take over.
        let first_pause =
            self.cluster.as_ref().map_or(FIRST_PAUSE, |it| FIRST_PAUSE.max(2 * it.cluster.lease()));
        let mut backoff = Backoff::new(first_pause, LONGEST_PAUSE.max(first_pause));
        let mut refusal = None;
        loop {
            let began = Instant::now();
            let served = self.serve_once(signals).await;
            self.abort(signals).await;
            let error = match served {
                Ok(ended) => return ended,
                Err(Stop::Signal(signal)) => return Ended { code: 128 + signal, unread: None },
                Err(Stop::Exited(code)) if self.cluster.is_none() => {
                    return Ended { code, unread: None };
                }
                // An operator has promoted a follower, which closing the databases reports.
                Err(Stop::Requested | Stop::Deposed)
                    if self.cluster.is_none() && self.is_following() =>
                {
                    return Ended { code: Exit::Decision as i32, unread: None };
                }
                Err(Stop::Requested | Stop::Deposed) if !signals.is_stopping => {
                    sleep(POLL).await;
                    continue;
                }
                Err(Stop::Requested | Stop::Deposed) => return Ended { code: 0, unread: None },
                Err(Stop::Exited(code)) => Error::invalid(
                    codes::COMMAND_FAILED,
                    format!("the command has ended with the code {code}"),
                )
                .hint("see its output in this node's log"),
                Err(Stop::Failed(error)) => error,
            };
            if signals.is_stopping {
                return Ended { code: 0, unread: Some(error) };
            }

            let has_lasted = began.elapsed() > LONGEST_PAUSE;
            if has_lasted {
                backoff.reset();
            }
            // Each further start would do the same, and set another file aside.
            let is_of_command = error.code() == codes::RESTORE_INEXACT
                || (matches!(error.code(), codes::SOURCE_REPLACED | codes::SOURCE_NOT_WAL)
                    && !has_lasted);
            let is_repeated = is_of_command
                && refusal
                    .replace(error.message().to_owned())
                    .is_some_and(|it| it == error.message());
            let pause = (!is_repeated).then(|| backoff.next_pause());
            if let Some(code) = self.pause(error, pause, signals).await {
                return Ended { code, unread: None };
            }
        }
    }

    fn is_following(&self) -> bool {
        self.application.files().iter().any(|file| file.role() != Role::Writer)
    }

    /// Leaves the lead to others for so long, or for good. Returns the exit code of a signal that ends this.
    async fn pause(
        &self,
        cause: Error,
        pause: Option<Duration>,
        signals: &mut SignalInbox,
    ) -> Option<i32> {
        match pause {
            Some(pause) => {
                tracing::error!("{cause}; this node starts no command for {} s", pause.as_secs())
            }
            None => tracing::error!("{cause}; this node starts no command until it is restarted"),
        }
        self.application.note_problem(cause, pause.map(|it| it + LONGEST_PAUSE));
        self.cluster.iter().for_each(|it| it.decline(true));
        let code = timeout(pause.unwrap_or(Duration::MAX), signals.stop()).await.ok();
        self.cluster.iter().for_each(|it| it.decline(false));
        code
    }

    /// Ends whatever runs, without another round.
    pub async fn abort(&mut self, signals: &mut SignalInbox) {
        self.application.note_running(false);
        if let Some(child) = self.started.child.take() {
            child.end(signals).await;
        }
        if let Some(opening) = self.started.opening.take() {
            let _ = opening.await;
        }
        let application = self.application.clone();
        let _ = blocking(move || application.close_gate()).await;
    }

    /// One start of the command.
    async fn serve_once(&mut self, signals: &mut SignalInbox) -> Result<Ended, Stop> {
        let gate = tokio::select! {
            biased;
            code = signals.stop() => return Err(Stop::Signal(code - 128)),
            gate = self.open_gate() => gate?,
        };
        let child =
            Child::start(&self.arguments.command, self.umask, Some((orphans::VARIABLE, self.mark)));
        let child =
            child.map_err(|error| Stop::Exited(cannot_run(&self.arguments.command, &error)))?;
        tracing::info!(
            "the command has started at version {}",
            self.application.files()[0].position().version
        );
        supervisor::ready();
        let child = self.started.child.insert(child);

        let mut serving = None;
        let serve = async {
            wait_until_listening(
                &self.arguments.publish,
                self.cluster.as_ref().map(|_| self.arguments.wait),
            )
            .await?;
            serving = Some(self.proxy.serve(gate.clone()));
            self.application.note_running(true);
            tracing::info!("the application listens, and gets the requests of the published ports");
            for port in &self.arguments.publish {
                warn_if_exposed(port.application).await;
            }
            pending().await
        };
        let stop = tokio::select! {
            biased;
            error = gate.failed() => error.into(),
            stop = lead_lost(self.cluster.as_ref()) => stop,
            event = child.next_event(signals) => match event {
                Event::Exited(code) => Stop::Exited(code),
                Event::Stop(signal) => Stop::Signal(signal),
            },
            () = gate.stop_requested() => Stop::Requested,
            Err::<(), _>(error) = serve => Stop::Failed(error),
        };
        match stop {
            Stop::Deposed => {
                tracing::warn!("this node no longer leads; ending the command");
                Err(stop)
            }
            Stop::Failed(_) => Err(stop),
            Stop::Signal(_) | Stop::Requested | Stop::Exited(_) => {
                self.stop_in_order(stop, serving, &gate, signals).await
            }
        }
    }

    async fn open_gate(&mut self) -> Result<Gate, Stop> {
        self.application.wait_for_operations().await;
        if let Some(cluster) = &self.cluster {
            wait_for_lead(cluster).await?;
        }
        let file_in_use = || self.application.file_in_use().map(|it| it.display().to_string());
        orphans::clear(self.mark, &self.arguments.publish, file_in_use).await?;
        let application = self.application.clone();
        let opened =
            self.started.opening.insert(spawn_blocking(move || application.open_gate())).await;
        self.started.opening = None;
        Ok(opened.expect("opening the gate does not panic")?)
    }

    /// Lets the running requests finish, ends the command, and takes its last commits.
    async fn stop_in_order(
        &mut self,
        stop: Stop,
        serving: Option<Serving>,
        gate: &Gate,
        signals: &mut SignalInbox,
    ) -> Result<Ended, Stop> {
        let is_last = self.cluster.is_none() && !matches!(stop, Stop::Requested);
        let (drain, patience) = if is_last {
            (self.drain, self.patience)
        } else {
            (self.drain.min(MOVE_STEP), MOVE_STEP)
        };
        let drained = async {
            match (&serving, &stop) {
                // No other node could take the requests that would wait.
                (Some(_), Stop::Signal(_)) if is_last => self.proxy.stop(drain).await,
                (Some(serving), Stop::Exited(_)) => {
                    drop(timeout(FIRST_PAUSE, serving.drain()).await)
                }
                (Some(serving), _) => drop(timeout(drain, serving.drain()).await),
                (None, _) => {}
            }
        };
        tokio::select! {
            () = drained => {}
            _ = signals.stop() => {}
        }
        drop(serving);
        self.application.note_running(false);

        let child = self.started.child.as_mut().expect("the command has started");
        match stop {
            Stop::Signal(signal) => child.forward(signal),
            _ => child.signal(libc::SIGTERM),
        }
        let code =
            timeout(patience, child.wait(signals, patience)).await.unwrap_or(128 + libc::SIGKILL);
        self.started.child.take().expect("it was there above").kill(signals).await;

        let late = || {
            Error::unavailable(
                codes::BACKUP_INCOMPLETE,
                "the command's last commits were not confirmed in time",
            )
        };
        let unread = timeout(patience, gate.finish()).await.unwrap_or_else(|_| Err(late())).err();
        if is_last {
            let application = self.application.clone();
            let unread = match unread {
                None => blocking(move || application.note_clean_stop()).await.flatten().err(),
                unread => unread,
            };
            return Ok(Ended { code, unread });
        }
        if let Some(error) = unread {
            tracing::warn!(
                "the command's last commits are dropped; no client was told of them: {}",
                error.message()
            );
        }
        Err(stop)
    }
}

/// Without a `limit`, there is no other node to hand over to.
async fn wait_until_listening(ports: &[PublishedPort], limit: Option<Duration>) -> Result<()> {
    let (began, mut logged) = (Instant::now(), Instant::now());
    for PublishedPort { application, .. } in ports {
        while !is_listening(*application).await {
            let what = format!("the command does not listen at 127.0.0.1:{application}");
            if limit.is_some_and(|limit| began.elapsed() > limit.max(MIN_START_TIMEOUT)) {
                return Err(Error::invalid(codes::COMMAND_FAILED, what).hint(
                    "check the second port of --publish; if the start takes longer, raise --wait",
                ));
            }
            if logged.elapsed() > LOG_EVERY {
                logged = Instant::now();
                tracing::warn!("{what} yet, so requests wait");
            }
            sleep(POLL).await;
        }
    }
    Ok(())
}

/// Polls the lead until `decide` has an answer. Fails if this node's lead stays unconfirmed.
async fn watch_lead<T>(
    cluster: &ClusterApplication,
    decide: impl Fn(&Lead) -> Option<T>,
) -> Result<T> {
    let mut confirmed_at = Instant::now();
    loop {
        let lead = cluster.lead();
        if let Some(answer) = decide(&lead) {
            return Ok(answer);
        }
        if lead != Lead::Unconfirmed {
            confirmed_at = Instant::now();
        } else if confirmed_at.elapsed() > cluster.cluster.lease() * UNCONFIRMED_LEASES {
            return Err(Error::unavailable(
                codes::TOO_FEW_MEMBERS,
                "no majority confirms that this node leads all files",
            )
            .hint("see `syncline cluster status`"));
        }
        sleep(2 * POLL).await;
    }
}

async fn wait_for_lead(cluster: &ClusterApplication) -> Result<()> {
    watch_lead(cluster, |lead| (*lead == Lead::Here).then_some(())).await?;
    cluster.damage().map_or(Ok(()), Err)
}

async fn lead_lost(cluster: Option<&ClusterApplication>) -> Stop {
    let Some(cluster) = cluster else { return pending().await };
    let decide = |lead: &Lead| match lead {
        Lead::Here | Lead::Unconfirmed => cluster.damage().map(Stop::Failed),
        Lead::Elsewhere(_) | Lead::Nobody => Some(Stop::Deposed),
    };
    watch_lead(cluster, decide).await.unwrap_or_else(Stop::Failed)
}
