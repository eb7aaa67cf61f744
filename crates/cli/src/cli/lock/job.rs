//! The command that runs under a lock. None of its processes may outlive the holder.

use std::ffi::OsString;
use std::io::{self, IsTerminal, PipeWriter, Read, Write};

use std::os::unix::process::CommandExt;
use std::process::{Child, Command, ExitStatus};
use std::time::Duration;

use rustix::process::{
    Pid, Signal, kill_process, kill_process_group, setpgid, test_kill_process_group,
};
use syncline_engine::Fence;
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::{Instant, sleep, timeout};

const POLL_EVERY: Duration = Duration::from_millis(10);

pub(super) struct Job {
    child: Child,
    /// None at a terminal, where the job stays in the foreground group so that it may read.
    watchdog: Option<Watchdog>,
    was_signalled: bool,
    /// How long its processes may take to end.
    grace: Duration,
}

impl Job {
    pub fn start(words: &[OsString], fence: &Fence, grace: Duration) -> io::Result<Job> {
        let has_own_group = !io::stdin().is_terminal();
        let mut command = Command::new(&words[0]);
        command.args(&words[1..]).env("SYNCLINE_LOCK", fence.token.to_string());
        let watchdog = has_own_group.then(Watchdog::start).transpose()?;
        let pipe = watchdog.as_ref().map(|watchdog| watchdog.0.try_clone()).transpose()?;
        if has_own_group {
            command.process_group(0);
        }
        let register = move || {
            #[cfg(target_os = "linux")]
            rustix::process::set_parent_process_death_signal(Some(Signal::KILL))?;
            // The job tells the watchdog of its group before it runs, since the holder may die at any moment.
            pipe.as_ref()
                .map_or(Ok(()), |mut pipe| pipe.write_all(&std::process::id().to_ne_bytes()))
        };
        // SAFETY: the closure only makes system calls, and allocates nothing.
        let child = unsafe { command.pre_exec(register) }.spawn()?;
        Ok(Job { child, watchdog, was_signalled: false, grace })
    }

    fn pid(&self) -> Pid {
        Pid::from_child(&self.child)
    }

    fn has_own_group(&self) -> bool {
        self.watchdog.is_some()
    }

    fn signal(&mut self, signal: Signal) {
        let send = if self.has_own_group() { kill_process_group } else { kill_process };
        let _ = send(self.pid(), signal);
        self.was_signalled = true;
    }

    /// Passes signals on meanwhile. After one, it also waits for the job's other processes, and then kills them.
    pub async fn wait(&mut self) -> io::Result<ExitStatus> {
        let status = self.wait_for_child().await?;
        if self.was_signalled && self.has_own_group() {
            let until = Instant::now() + self.grace;
            while test_kill_process_group(self.pid()).is_ok() && Instant::now() < until {
                sleep(POLL_EVERY).await;
            }
            self.signal(Signal::KILL);
        }
        Ok(status)
    }

    async fn wait_for_child(&mut self) -> io::Result<ExitStatus> {
        let mut ended = signal(SignalKind::child())?;
        let mut terminate = signal(SignalKind::terminate())?;
        let mut hang_up = signal(SignalKind::hangup())?;
        let mut interrupt = signal(SignalKind::interrupt())?;
        let mut quit = signal(SignalKind::quit())?;
        loop {
            if let Some(status) = self.child.try_wait()? {
                return Ok(status);
            }
            // A terminal sends its keys to the whole foreground group.
            tokio::select! {
                _ = ended.recv() => {}
                _ = terminate.recv() => self.signal(Signal::TERM),
                _ = hang_up.recv() => self.signal(Signal::HUP),
                _ = interrupt.recv(), if self.has_own_group() => self.signal(Signal::INT),
                _ = quit.recv(), if self.has_own_group() => self.signal(Signal::QUIT),
            }
        }
    }

    pub async fn end(&mut self) {
        self.signal(Signal::TERM);
        if timeout(self.grace, self.wait_for_child()).await.is_err() || self.has_own_group() {
            self.signal(Signal::KILL);
        }
        let _ = self.child.wait();
    }
}

/// A process that kills the job's group if the holder dies without dropping this, as after SIGKILL.
struct Watchdog(PipeWriter);

impl Watchdog {
    fn start() -> io::Result<Watchdog> {
        let (mut reader, writer) = io::pipe()?;
        // SAFETY: the forked process only makes system calls, allocates nothing, and never returns.
        match unsafe { libc::fork() } {
            -1 => return Err(io::Error::last_os_error()),
            0 => drop(writer),
            _ => return Ok(Watchdog(writer)),
        }
        let _ = setpgid(None, None);
        let mut group = [0; 4];
        let has_job = reader.read_exact(&mut group).is_ok();
        let is_dismissed = reader.read_exact(&mut [0]).is_ok();
        if has_job
            && !is_dismissed
            && let Some(group) = Pid::from_raw(i32::from_ne_bytes(group))
        {
            let _ = kill_process_group(group, Signal::KILL);
        }
        // SAFETY: it ends the process without running the holder's exit handlers.
        unsafe { libc::_exit(0) }
    }
}

impl Drop for Watchdog {
    fn drop(&mut self) {
        let _ = self.0.write_all(&[0]);
    }
}
