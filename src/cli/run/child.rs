//! The command's processes: their start, their signals, and their exit.
//!
//! All of this runs on the main thread, to which the kernel hands orphans.

use std::ffi::OsString;
use std::future::poll_fn;
use std::io::{self, IsTerminal};
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::process::{Command, ExitStatus};
use std::task::Poll;
use std::time::{Duration, Instant};

use rustix::fs::Mode;
use rustix::process::{Pid, Signal, kill_process, kill_process_group, test_kill_process_group};
use tokio::signal::unix::{self, SignalKind};

/// Half of the time that `docker stop` allows. The last commits need the rest.
const LEFTOVER_GRACE: Duration = Duration::from_secs(5);
const LEFTOVER_POLL: Duration = Duration::from_millis(10);

const STOPPING: [Signal; 3] = [Signal::TERM, Signal::INT, Signal::QUIT];
const OTHERS: [Signal; 6] =
    [Signal::HUP, Signal::USR1, Signal::USR2, Signal::ALARM, Signal::WINCH, Signal::CHILD];
/// A terminal sends these to its whole foreground group.
const FROM_TERMINAL: [Signal; 3] = [Signal::INT, Signal::QUIT, Signal::WINCH];

/// Other threads wait for their own children, such as a `credential_process`.
#[cfg(target_os = "linux")]
const REAP_OPTIONS: i32 = libc::WNOHANG | libc::__WNOTHREAD;
#[cfg(not(target_os = "linux"))]
const REAP_OPTIONS: i32 = libc::WNOHANG;

pub(super) struct SignalInbox(Vec<(Signal, unix::Signal)>);

impl SignalInbox {
    pub fn listen() -> io::Result<SignalInbox> {
        let listen = |it: Signal| Ok((it, unix::signal(SignalKind::from_raw(it.as_raw()))?));
        // Under `nohup`, the command must inherit that SIGHUP is ignored.
        let others = OTHERS.into_iter().filter(|it| *it != Signal::HUP || !is_ignored(*it));
        STOPPING.into_iter().chain(others).map(listen).collect::<io::Result<_>>().map(SignalInbox)
    }

    async fn next(&mut self) -> Signal {
        poll_fn(|context| {
            for (signal, stream) in &mut self.0 {
                if stream.poll_recv(context).is_ready() {
                    return Poll::Ready(*signal);
                }
            }
            Poll::Pending
        })
        .await
    }

    /// Waits for a signal that asks for a stop, and returns its exit code.
    pub async fn stop(&mut self) -> i32 {
        loop {
            let signal = self.next().await;
            if STOPPING.contains(&signal) {
                return 128 + signal.as_raw();
            }
        }
    }
}

fn is_ignored(signal: Signal) -> bool {
    // SAFETY: zeroes are a valid `sigaction`. Without a new action, the call only writes the current one there.
    unsafe {
        let mut action: libc::sigaction = std::mem::zeroed();
        libc::sigaction(signal.as_raw(), std::ptr::null(), &raw mut action);
        action.sa_sigaction == libc::SIG_IGN
    }
}

pub(super) struct Child {
    pid: Pid,
    /// False at a terminal, where the command stays in the foreground group so that it may read.
    has_own_group: bool,
}

impl Child {
    pub fn start(words: &[OsString], umask: Mode) -> io::Result<Child> {
        let has_own_group = !io::stdin().is_terminal();
        let mut command = Command::new(&words[0]);
        command.args(&words[1..]);
        if has_own_group {
            command.process_group(0);
        }
        // Otherwise the group of a command could stay alive with zombies that nobody reaps.
        #[cfg(target_os = "linux")]
        let _ = rustix::process::set_child_subreaper(Some(rustix::process::getpid()));
        let prepare = move || {
            rustix::process::umask(umask);
            #[cfg(target_os = "linux")]
            rustix::process::set_parent_process_death_signal(Some(Signal::TERM))?;
            Ok(())
        };
        // SAFETY: the closure only makes system calls, and allocates nothing.
        let child = unsafe { command.pre_exec(prepare) }.spawn()?;
        Ok(Child { pid: Pid::from_child(&child), has_own_group })
    }

    /// Forwards signals until the command ends, and returns its exit code as a shell would.
    pub async fn wait(self, signals: &mut SignalInbox, on_hang_up: impl Fn()) -> i32 {
        loop {
            if let Some(status) = self.reap() {
                self.end_leftovers().await;
                return status.code().unwrap_or(128 + status.signal().unwrap_or(0));
            }
            let signal = signals.next().await;
            let has_arrived = !self.has_own_group && FROM_TERMINAL.contains(&signal);
            if signal != Signal::CHILD && !has_arrived {
                // Not to the group: a server stops or reloads its workers in its own way.
                let _ = kill_process(self.pid, signal);
            }
            if signal == Signal::HUP {
                on_hang_up();
            }
        }
    }

    /// Collects the processes that have ended. Returns the command's status if it is among them.
    fn reap(&self) -> Option<ExitStatus> {
        let command = self.pid.as_raw_nonzero().get();
        let awaited = if cfg!(target_os = "linux") { -1 } else { command };
        let mut found = None;
        loop {
            let mut status = 0;
            // SAFETY: the call only writes to `status`.
            match unsafe { libc::waitpid(awaited, &raw mut status, REAP_OPTIONS) } {
                ..=0 => return found,
                pid if pid == command => found = Some(ExitStatus::from_raw(status)),
                _ => {}
            }
        }
    }

    /// A shell that dies of SIGTERM leaves its children running. They must not write after the last round.
    async fn end_leftovers(&self) {
        for signal in [Signal::TERM, Signal::KILL] {
            if !self.has_own_group || kill_process_group(self.pid, signal).is_err() {
                return;
            }
            let deadline = Instant::now() + LEFTOVER_GRACE;
            while test_kill_process_group(self.pid).is_ok() && Instant::now() < deadline {
                tokio::time::sleep(LEFTOVER_POLL).await;
                self.reap();
            }
        }
    }
}
