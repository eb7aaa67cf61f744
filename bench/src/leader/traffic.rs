//! Inserts at a leader that go on while something else is measured.

use std::process::{Command, Stdio};
use std::time::Instant;

use super::member::{LONG, Member, SHORT};
use crate::Result;
use crate::node::{Process, wait_until};

/// A running `bench load`.
pub struct Traffic<'a> {
    process: Process,
    leader: &'a Member,
    first: u64,
    started: Instant,
}

impl<'a> Traffic<'a> {
    /// Inserts `rate` rows a second, or as many as possible. Returns once the inserts have begun.
    pub fn start(leader: &'a Member, connections: usize, rate: Option<f64>) -> Result<Self> {
        let begun = leader.version()? + connections as u64;
        let mut command = Command::new(std::env::current_exe()?);
        command.args(["load", "--kind", "insert", "--for-seconds", "3600"]);
        command.arg(format!("--address={}", leader.node.address));
        command.arg(format!("--connections={connections}"));
        command.args(rate.map(|rate| format!("--rate={rate}")));
        let process = Process(command.stdout(Stdio::null()).spawn()?);
        wait_until("the first inserts", SHORT, || Ok(leader.version()? >= begun))?;
        Ok(Traffic { process, leader, first: leader.version()?, started: Instant::now() })
    }

    /// Stops when the leader has reached `version`.
    pub fn stop_at(mut self, version: u64) -> Result<f64> {
        wait_until("the inserts", LONG, || {
            Ok(self.process.0.try_wait()?.is_some() || self.leader.version()? >= version)
        })?;
        self.stop()
    }

    /// Stops, and returns the leader's commits a second. Fails if any insert failed.
    pub fn stop(mut self) -> Result<f64> {
        if self.process.0.try_wait()?.is_some() {
            return Err("the load generator failed".into());
        }
        Ok((self.leader.version()? - self.first) as f64 / self.started.elapsed().as_secs_f64())
    }
}
