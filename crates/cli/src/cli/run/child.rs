//! The command's processes: their start, their signals, and their exit.
//!
//! All of this runs on the main thread, to which the kernel hands orphans.

use std::ffi::{OsString, c_int};
use std::future::poll_fn;
use std::io::{self, IsTerminal};
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::process::{Command, ExitStatus};
use std::sync::LazyLock;
#[cfg(target_os = "linux")]
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::Poll;
use std::time::Duration;

use rustix::fs::Mode;
use rustix::process::{
    Pid, Resource, Rlimit, Signal, getrlimit, kill_current_process_group, kill_process,
    kill_process_group, setrlimit, test_kill_process_group,
};
use syncline_base::codes;
use tokio::signal::unix::{self, SignalKind};

use crate::cli::security::ServerSecurity;

/// For the processes that a command leaves behind when it ends by itself, and for a command that must end.
const LEFTOVER_GRACE: Duration = Duration::from_secs(5);
const LEFTOVER_POLL: Duration = Duration::from_millis(10);

const STOPPING: [c_int; 3] = [libc::SIGTERM, libc::SIGINT, libc::SIGQUIT];
/// These cannot be caught, report a fault of this process, or are about its own sockets and leases.
const NOT_CAUGHT: [c_int; 10] = [
    libc::SIGKILL,
    libc::SIGSTOP,
    libc::SIGSEGV,
    libc::SIGBUS,
    libc::SIGFPE,
    libc::SIGILL,
    libc::SIGTRAP,
    libc::SIGSYS,
    libc::SIGPIPE,
    libc::SIGURG,
];
/// A terminal sends these to its whole foreground group.
const FROM_TERMINAL: [c_int; 3] = [libc::SIGINT, libc::SIGQUIT, libc::SIGWINCH];

/// Other threads wait for their own children, such as a `credential_process`.
#[cfg(target_os = "linux")]
const REAP_OPTIONS: i32 = libc::WNOHANG | libc::__WNOTHREAD;
#[cfg(not(target_os = "linux"))]
const REAP_OPTIONS: i32 = libc::WNOHANG;

fn all_signals() -> impl Iterator<Item = c_int> {
    #[cfg(target_os = "linux")]
    return (1..32).chain(libc::SIGRTMIN()..=libc::SIGRTMAX());
    #[cfg(not(target_os = "linux"))]
    (1..32)
}

pub(super) struct SignalInbox {
    streams: Vec<(c_int, unix::Signal)>,
    /// Whether a signal has asked for a stop.
    pub is_stopping: bool,
    /// Reloaded at SIGHUP.
    pub security: Option<ServerSecurity>,
}

impl SignalInbox {
    pub fn listen() -> io::Result<SignalInbox> {
        let listen = |it: c_int| Ok((it, unix::signal(SignalKind::from_raw(it))?));
        // Under `nohup`, the command must inherit that SIGHUP is ignored.
        let is_wanted =
            |it: &c_int| STOPPING.contains(it) || *it == libc::SIGCHLD || !is_ignored(*it);
        let caught = all_signals().filter(|it| !NOT_CAUGHT.contains(it)).filter(is_wanted);
        Ok(SignalInbox {
            streams: caught.map(listen).collect::<io::Result<_>>()?,
            is_stopping: false,
            security: None,
        })
    }

    async fn next(&mut self) -> c_int {
        poll_fn(|context| {
            for (signal, stream) in &mut self.streams {
                if stream.poll_recv(context).is_ready() {
                    self.is_stopping |= STOPPING.contains(signal);
                    if *signal == libc::SIGHUP {
                        self.security.iter().for_each(ServerSecurity::reload_in_background);
                    }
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
                return 128 + signal;
            }
        }
    }
}

fn is_ignored(signal: c_int) -> bool {
    // SAFETY: zeroes are a valid `sigaction`. Without a new action, the call only writes the current one there.
    unsafe {
        let mut action: libc::sigaction = std::mem::zeroed();
        libc::sigaction(signal, std::ptr::null(), &raw mut action);
        action.sa_sigaction == libc::SIG_IGN
    }
}

/// The command inherits that setting, and must get its own back.
#[cfg(target_os = "linux")]
static HAS_DISABLED_HUGE_PAGES: AtomicBool = AtomicBool::new(false);

/// The limit on open files that this process has got. A published port raises it, and the command gets it back.
pub(super) static FILE_LIMIT: LazyLock<Rlimit> = LazyLock::new(|| getrlimit(Resource::Nofile));

/// With transparent huge pages, the allocator takes a third more memory, which the application's container pays for.
pub(super) fn disable_huge_pages() {
    #[cfg(target_os = "linux")]
    // SAFETY: this option takes no arguments.
    if unsafe { libc::prctl(libc::PR_GET_THP_DISABLE, 0_usize, 0_usize, 0_usize, 0_usize) } == 0 {
        HAS_DISABLED_HUGE_PAGES.store(true, Ordering::Relaxed);
        set_huge_pages(false);
    }
}

#[cfg(target_os = "linux")]
fn set_huge_pages(on: bool) {
    // SAFETY: this option takes only numbers.
    unsafe { libc::prctl(libc::PR_SET_THP_DISABLE, usize::from(!on), 0_usize, 0_usize, 0_usize) };
}

/// Logs why the command could not be started, and returns the exit code that a shell has for that.
pub(super) fn cannot_run(words: &[OsString], error: &io::Error) -> i32 {
    tracing::error!("{:?} cannot be run: {error} ({})", words[0], codes::COMMAND_FAILED);
    if error.kind() == io::ErrorKind::NotFound { 127 } else { 126 }
}

pub(super) enum Event {
    /// With the exit code as a shell would give it. The command's other processes may still run.
    Exited(i32),
    /// A signal that asks for a stop, and has not been forwarded.
    Stop(c_int),
}

pub(super) struct Child {
    pid: Pid,
    /// False at a terminal, where the command stays in the foreground group so that it may read.
    has_own_group: bool,
    /// Once it is known, the id may belong to another process.
    status: Option<ExitStatus>,
}

impl Child {
    pub fn start(
        words: &[OsString],
        umask: Mode,
        variable: Option<(&str, &str)>,
    ) -> io::Result<Child> {
        let has_own_group = !io::stdin().is_terminal();
        let mut command = Command::new(&words[0]);
        command.args(&words[1..]).envs(variable);
        if has_own_group {
            command.process_group(0);
        }
        // Otherwise the group of a command could stay alive with zombies that nobody reaps.
        #[cfg(target_os = "linux")]
        let _ = rustix::process::set_child_subreaper(Some(rustix::process::getpid()));
        let file_limit = *FILE_LIMIT;
        let prepare = move || {
            setrlimit(Resource::Nofile, file_limit)?;
            rustix::process::umask(umask);
            #[cfg(target_os = "linux")]
            if HAS_DISABLED_HUGE_PAGES.load(Ordering::Relaxed) {
                set_huge_pages(true);
            }
            #[cfg(target_os = "linux")]
            rustix::process::set_parent_process_death_signal(Some(Signal::TERM))?;
            Ok(())
        };
        // SAFETY: the closure only makes system calls, and allocates nothing.
        let child = unsafe { command.pre_exec(prepare) }.spawn()?;
        Ok(Child { pid: Pid::from_child(&child), has_own_group, status: None })
    }

    /// Forwards signals until the command ends, and returns its exit code as a shell would. After a signal to stop, the
    /// command's other processes get `grace` to end too.
    pub async fn wait(&mut self, signals: &mut SignalInbox, grace: Duration) -> i32 {
        loop {
            match self.next_event(signals).await {
                Event::Stop(signal) => self.forward(signal),
                Event::Exited(code) => {
                    let grace = if signals.is_stopping { grace } else { LEFTOVER_GRACE };
                    self.end_processes(signals, grace).await;
                    return code;
                }
            }
        }
    }

    /// Forwards a signal that this process has got.
    pub fn forward(&self, signal: c_int) {
        if self.has_own_group || !FROM_TERMINAL.contains(&signal) {
            self.signal(signal);
        }
    }

    /// Not to the group: a server stops or reloads its workers in its own way.
    pub fn signal(&self, signal: c_int) {
        if self.status.is_none() {
            // SAFETY: the call takes only numbers.
            unsafe { libc::kill(self.pid.as_raw_nonzero().get(), signal) };
        }
    }

    /// Forwards all other signals meanwhile.
    pub async fn next_event(&mut self, signals: &mut SignalInbox) -> Event {
        loop {
            self.reap();
            if let Some(status) = self.status {
                return Event::Exited(status.code().unwrap_or(128 + status.signal().unwrap_or(0)));
            }
            let signal = signals.next().await;
            if STOPPING.contains(&signal) {
                return Event::Stop(signal);
            }
            if signal != libc::SIGCHLD {
                self.forward(signal);
            }
            if signal == libc::SIGTSTP && !self.has_own_group {
                // The shell waits for this process, so it would not take the terminal back from a suspended command.
                tokio::time::sleep(10 * LEFTOVER_POLL).await;
                let _ = kill_current_process_group(Signal::CONT);
            }
        }
    }

    /// Kills the command's processes now.
    pub async fn kill(mut self, signals: &mut SignalInbox) {
        self.end_processes(signals, Duration::ZERO).await;
    }

    /// Ends the command soon, whether it cooperates or not.
    pub async fn end(mut self, signals: &mut SignalInbox) {
        self.end_processes(signals, LEFTOVER_GRACE).await;
    }

    /// Collects the processes that have ended, and records the command's status if it is among them.
    fn reap(&mut self) {
        let command = self.pid.as_raw_nonzero().get();
        let awaited = if cfg!(target_os = "linux") { -1 } else { command };
        loop {
            let mut status = 0;
            // SAFETY: the call only writes to `status`.
            match unsafe { libc::waitpid(awaited, &raw mut status, REAP_OPTIONS) } {
                ..=0 => return,
                pid if pid == command => self.status = Some(ExitStatus::from_raw(status)),
                _ => {}
            }
        }
    }

    fn has_processes(&self) -> bool {
        if self.has_own_group {
            test_kill_process_group(self.pid).is_ok()
        } else {
            self.status.is_none()
        }
    }

    /// A shell that dies of SIGTERM leaves its children running. They must not write after the last round.
    async fn end_processes(&mut self, signals: &mut SignalInbox, grace: Duration) {
        for (signal, grace) in [(Signal::TERM, grace), (Signal::KILL, LEFTOVER_GRACE)] {
            if !self.has_processes() {
                return;
            }
            let _ = if self.has_own_group {
                kill_process_group(self.pid, signal)
            } else {
                kill_process(self.pid, signal)
            };
            let ended = async {
                while self.has_processes() {
                    tokio::time::sleep(LEFTOVER_POLL).await;
                    self.reap();
                }
            };
            tokio::select! {
                _ = tokio::time::timeout(grace, ended) => {}
                _ = signals.stop() => {}
            }
        }
    }
}
