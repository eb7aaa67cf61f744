//! `lock`: runs a command while a lock is held.

mod job;

use std::cell::Cell;
use std::ffi::OsString;
use std::os::unix::process::ExitStatusExt;
use std::time::Duration;

use clap::Args;
use syncline_api::client::{self, Client};
use syncline_base::codes;
use syncline_engine::{Fence, duration};
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::configure::host_name;
use super::exit::{Exit, Failure, Outcome};
use super::output::{note, printable};
use super::runtime::block_on;
use super::target::{self, DATABASE_HELP};
use job::Job;

const LONGEST_WAIT: Duration = Duration::from_secs(600);
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(15);
const RETRY_EVERY: Duration = Duration::from_millis(100);

#[derive(Debug, Args)]
pub struct LockArgs {
    /// A node's address for clients: http(s)://HOST:PORT/DATABASE, or several with commas between them.
    /// SYNCLINE_TOKEN holds a token for them.
    url: String,
    /// The name of the lock.
    name: String,
    #[arg(long, value_name = "DB", help = DATABASE_HELP)]
    database: Option<String>,
    /// How long the lock outlives this process. It is renewed after a third of that.
    #[arg(long, default_value = "30s", value_parser = duration)]
    ttl: Duration,
    /// How long to wait for the lock before exiting with 1.
    #[arg(long, default_value = "0s", value_parser = duration)]
    wait: Duration,
    /// The command to run. It gets the fencing token in SYNCLINE_LOCK, and its exit code is passed on. If the lock is
    /// lost, the command is terminated and the exit code is 4.
    #[arg(last = true, required = true)]
    command: Vec<OsString>,
}

pub(crate) fn run(arguments: &LockArgs) -> Outcome {
    let code = block_on(async {
        let within = arguments.wait.min(LONGEST_WAIT) + RESPONSE_TIMEOUT;
        let endpoints = target::endpoints(&arguments.url, arguments.database.as_deref())?;
        let connect = |endpoint| target::client(&arguments.url, endpoint, within);
        let clients = endpoints.into_iter().map(connect).collect::<Result<_, _>>()?;
        // Containers share host names and process ids.
        let owner = format!(
            "{}:{}:{:08x}",
            host_name(),
            std::process::id(),
            getrandom::u32().map_err(|error| std::io::Error::other(error.to_string()))?
        );
        let holder = LockHolder { arguments, clients, current: Cell::new(0), owner };
        let (fence, asked_at) = holder.acquire().await?;
        holder.run_command(&fence, asked_at).await
    })?;
    std::process::exit(code)
}

struct LockHolder<'a> {
    arguments: &'a LockArgs,
    clients: Vec<Client>,
    /// The node that answered last.
    current: Cell<usize>,
    owner: String,
}

fn is_passing(failure: &client::Failure) -> bool {
    !matches!(failure, client::Failure::Refused(refusal) if refusal.retry == "no" && refusal.status < 500)
}

impl LockHolder<'_> {
    /// Tries each node once, until one answers. `wait` is how long the request may wait there.
    async fn at_any_node<T>(
        &self,
        wait: Duration,
        request: impl AsyncFn(&Client) -> client::Result<T>,
    ) -> client::Result<T> {
        let patience = wait + (self.arguments.ttl / 6).min(RESPONSE_TIMEOUT);
        for _ in 1..self.clients.len() {
            match timeout(patience, request(&self.clients[self.current.get()])).await {
                Ok(Err(failure)) if is_passing(&failure) && failure.code() != codes::LOCK_HELD => {}
                Ok(answer) => return answer,
                Err(_) => {}
            }
            self.current.set((self.current.get() + 1) % self.clients.len());
        }
        request(&self.clients[self.current.get()]).await
    }

    async fn ask(&self, wait: Duration) -> client::Result<Fence> {
        let LockArgs { name, ttl, .. } = self.arguments;
        self.at_any_node(wait, async |client| {
            client.acquire_lock(name, &self.owner, *ttl, wait).await
        })
        .await
    }

    async fn release(&self, fence: &Fence) -> client::Result<()> {
        self.at_any_node(Duration::ZERO, async |client| client.release_lock(fence).await).await
    }

    /// Also returns a moment before the lock's time began to run.
    async fn acquire(&self) -> Result<(Fence, Instant), Failure> {
        let (began, mut wait) = (Instant::now(), Duration::ZERO);
        let left = || self.arguments.wait.saturating_sub(began.elapsed()).min(LONGEST_WAIT);
        loop {
            let asked_at = Instant::now();
            match self.ask(wait).await {
                Ok(fence) if wait.is_zero() => return Ok((fence, asked_at)),
                // It was acquired at some time during the wait; a renewal says when it ends.
                Ok(_) => wait = Duration::ZERO,
                Err(held) if held.code() == codes::LOCK_HELD && left().is_zero() => {
                    return Err(Failure::new(
                        Exit::No,
                        codes::LOCK_HELD,
                        &printable(&held.to_string()),
                        "the command was not run; --wait waits until the lock is free",
                    ));
                }
                Err(held) if held.code() == codes::LOCK_HELD => {
                    note(format!("waiting: {}", printable(&held.to_string())));
                    wait = left();
                }
                Err(failure) if left().is_zero() || !is_passing(&failure) => {
                    return Err(failure.into());
                }
                Err(_) => {
                    sleep(RETRY_EVERY).await;
                    wait = wait.min(left());
                }
            }
        }
    }

    /// Renews the lock, and returns why that has failed. A sixth of its time is left then, unless it was taken away.
    async fn keep(&self, fence: &Fence, mut renewed_at: Instant) -> String {
        let (ttl, mut pause) = (self.arguments.ttl, self.arguments.ttl / 3);
        loop {
            let asked_at = Instant::now() + pause;
            let renewal = async {
                sleep(pause).await;
                self.ask(Duration::ZERO).await
            };
            match timeout_at(renewed_at + ttl * 5 / 6, renewal).await {
                Ok(Ok(renewed)) if renewed == *fence => (renewed_at, pause) = (asked_at, ttl / 3),
                Ok(Ok(unwanted)) => {
                    let _ = timeout(ttl / 6, self.release(&unwanted)).await;
                    return "it had expired or was ended".into();
                }
                Ok(Err(held)) if held.code() == codes::LOCK_HELD => {
                    return printable(&held.to_string());
                }
                Ok(Err(_)) => pause = RETRY_EVERY,
                Err(_) => return "it could not be renewed in time".into(),
            }
        }
    }

    async fn run_command(&self, fence: &Fence, asked_at: Instant) -> Result<i32, Failure> {
        let code = match Job::start(&self.arguments.command, fence, self.arguments.ttl / 6) {
            Err(error) => {
                note(format!(
                    "error: {:?} cannot be run: {error} (COMMAND_FAILED)",
                    self.arguments.command[0]
                ));
                if error.kind() == std::io::ErrorKind::NotFound { 127 } else { 126 }
            }
            Ok(mut command) => tokio::select! {
                status = command.wait() => status.map(|status| status.code().unwrap_or(128 + status.signal().unwrap_or(0)))?,
                why = self.keep(fence, asked_at) => {
                    command.end().await;
                    return Err(Failure::new(Exit::Decision, codes::LOCK_LOST, &format!("the lock was lost, and the command was ended: {why}"), "a longer --ttl outlasts longer outages"));
                }
            },
        };
        if let Ok(Err(failure)) = timeout(RESPONSE_TIMEOUT, self.release(fence)).await {
            note(format!(
                "warning: the lock was not released: {}",
                printable(&failure.to_string())
            ));
        }
        Ok(code)
    }
}
