//! `demo quorum`: a client keeps writing while the leader is killed twice.
//!
//! Every step runs however short `--for` is; that only sets the pauses between them.

use std::time::{Duration, Instant};

use syncline_api::client::Rows;
use syncline_base::change::Value;
use syncline_engine::ClusterStatus;

use super::flights;
use super::leader::{failed, invitation, step};
use super::nodes::Nodes;
use crate::cli::arguments::DemoArgs;
use crate::cli::cluster::view;
use crate::cli::exit::{Exit, Failure, Outcome};
use crate::cli::output::{print, print_line};

const LONGEST_PAUSE: Duration = Duration::from_secs(3);
const PAUSES: u32 = 6;
const BETWEEN_WRITES: Duration = Duration::from_millis(10);
const STEP_TIMEOUT: Duration = Duration::from_secs(60);

struct QuorumDemo {
    nodes: Nodes,
    traffic: bool,
    pause: Duration,
    /// The node that the client writes at.
    entry: usize,
    acknowledged: i64,
    longest_wait: Duration,
}

pub(crate) async fn show(arguments: &DemoArgs) -> Outcome {
    let length = arguments.duration.unwrap_or(Duration::MAX);
    let nodes = Nodes::start(arguments.port, arguments.preset).await?;
    let (traffic, pause, begin) =
        (!arguments.no_traffic, LONGEST_PAUSE.min(length / PAUSES), Instant::now());
    let mut demo = QuorumDemo {
        nodes,
        traffic,
        pause,
        entry: 0,
        acknowledged: 0,
        longest_wait: Duration::ZERO,
    };
    demo.form().await?;
    demo.fail_over(2).await?;
    demo.fail_over(3).await?;
    demo.report(length.saturating_sub(begin.elapsed())).await?;
    demo.write_for(length.saturating_sub(begin.elapsed())).await?;
    demo.compare_copies().await
}

impl QuorumDemo {
    async fn form(&mut self) -> Result<(), Failure> {
        step(
            "1. Three nodes with the same [cluster] section choose a leader",
            "A write is acknowledged when two of the three have synced it. Any node takes it.",
        )?;
        self.healthy().await?;
        let mut stream = self.nodes.all[0].client.stream();
        print_line(format_args!("loaded {} rows over HTTP\n", flights::load(&mut stream).await?))?;
        self.execute("CREATE TABLE bookings (id INTEGER PRIMARY KEY)").await?;
        Ok(print(&view::render(&self.healthy().await?))?)
    }

    async fn fail_over(&mut self, number: u32) -> Result<(), Failure> {
        let name = self.healthy().await?.databases.remove(0).leader.unwrap_or_default();
        let leader = self
            .nodes
            .all
            .iter()
            .position(|node| node.name == name)
            .ok_or_else(|| failed("no node leads"))?;
        self.entry = (leader + 1) % self.nodes.all.len();
        self.write_for(self.pause).await?;
        step(
            &format!(
                "{number}. The leader {name} is killed (SIGKILL) while a client writes at {}",
                self.nodes.all[self.entry].name
            ),
            "The others notice when its lease of 1 s expires. The cluster manager elects one of them,\n\
             which fences off the old leader, fetches any commits it lacks, and takes over.",
        )?;
        self.nodes.all[leader].kill();
        print_line(format_args!(
            "the next write waited {:.2} s\n",
            self.write().await?.as_secs_f64()
        ))?;
        self.write_for(self.pause).await?;
        print(&view::render(&self.nodes.all[self.entry].admin.cluster().await?))?;
        self.nodes.all[leader].start()?;
        self.nodes.all[leader].answers().await?;
        self.healthy().await?;
        Ok(print_line(format_args!("\n{name} was started again, and follows"))?)
    }

    async fn report(&self, left: Duration) -> Result<(), Failure> {
        let (node, count) = (&self.nodes.all[self.entry], self.acknowledged);
        let found = self.execute("SELECT count(*) FROM bookings").await?;
        if found.rows != [[Value::Integer(count)]] {
            return Err(failed(&format!(
                "{count} writes were acknowledged, but a count gives {:?}",
                found.rows
            )));
        }
        let (sql, admin) = (&node.url, &node.admin_url);
        let commands = format!(
            "syncline shell {sql}\nsyncline cluster status {admin}\nsyncline promote {admin} --to a\n\
             {admin}/ in a browser"
        );
        step(
            &format!(
                "4. All {count} acknowledged writes are there; the longest pause was {:.2} s",
                self.longest_wait.as_secs_f64()
            ),
            &invitation(left, &commands),
        )
    }

    async fn execute(&self, sql: &str) -> Result<Rows, Failure> {
        self.nodes.all[self.entry]
            .client
            .stream()
            .execute(sql, &[])
            .await?
            .map_err(|error| failed(&error.message))
    }

    /// Returns how long the write took. It is safe to repeat, so an unknown outcome is simply tried again.
    async fn write(&mut self) -> Result<Duration, Failure> {
        let (begin, sql) =
            (Instant::now(), format!("REPLACE INTO bookings VALUES ({})", self.acknowledged));
        while let Err(error) = self.execute(&sql).await {
            if begin.elapsed() > STEP_TIMEOUT {
                return Err(error);
            }
            tokio::time::sleep(BETWEEN_WRITES).await;
        }
        self.acknowledged += 1;
        self.longest_wait = self.longest_wait.max(begin.elapsed());
        Ok(begin.elapsed())
    }

    async fn write_for(&mut self, length: Duration) -> Result<(), Failure> {
        let begin = Instant::now();
        while begin.elapsed() < length {
            if self.traffic {
                self.write().await?;
            }
            tokio::time::sleep(BETWEEN_WRITES).await;
        }
        Ok(())
    }

    /// Waits until nothing is wrong and all copies are equally far.
    async fn healthy(&self) -> Result<ClusterStatus, Failure> {
        let begin = Instant::now();
        loop {
            let cluster = self.nodes.all[self.entry].admin.cluster().await?;
            let copies = cluster.databases.first().map_or(&[][..], |database| &database.members);
            if cluster.problems.is_empty()
                && !copies.is_empty()
                && copies.iter().all(|copy| copy.version == copies[0].version)
            {
                return Ok(cluster);
            }
            if begin.elapsed() > STEP_TIMEOUT {
                return Err(failed(&format!(
                    "the cluster does not recover:\n{}",
                    view::render(&cluster)
                )));
            }
            tokio::time::sleep(5 * BETWEEN_WRITES).await;
        }
    }

    async fn compare_copies(&self) -> Outcome {
        self.healthy().await?;
        let mut digests = Vec::new();
        for node in &self.nodes.all {
            digests.push(node.client.position("flights").await?.digest);
        }
        if digests.iter().any(|digest| *digest != digests[0]) {
            return Err(failed(&format!("the copies are NOT equal: {}", digests.join(", "))));
        }
        print_line("all copies are equal")?;
        Ok(Exit::Yes)
    }
}
