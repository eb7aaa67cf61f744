//! `demo leader`: the leader is killed, a follower is promoted, and the old leader comes back.
//!
//! Every step runs however short `--for` is; that only sets the pauses between them.

use std::time::{Duration, Instant};

use syncline_api::client::DatabaseStatus;
use syncline_base::codes;

use super::super::arguments::DemoArgs;
use super::super::exit::{Exit, Failure, Outcome};
use super::super::output::{print, print_line};
use super::super::shell::table;
use super::flights;
use super::nodes::{DemoNode, Nodes};

const LONGEST_PAUSE: Duration = Duration::from_secs(4);
const STEPS: u32 = 5;
const BETWEEN_WRITES: Duration = Duration::from_millis(40);

/// The nodes' places in `Nodes::all`.
const A: usize = 0;
const B: usize = 1;
const C: usize = 2;

struct LeaderDemo {
    nodes: Nodes,
    traffic: bool,
    pause: Duration,
    writes: usize,
}

pub(crate) async fn show(arguments: &DemoArgs) -> Outcome {
    let length = arguments.duration.unwrap_or(Duration::MAX);
    let mut demo = LeaderDemo {
        nodes: Nodes::start(arguments.port, arguments.preset).await?,
        traffic: !arguments.no_traffic,
        pause: LONGEST_PAUSE.min(length / STEPS),
        writes: 0,
    };
    let begin = Instant::now();
    let acknowledged = demo.replicate().await?;
    demo.kill_leader().await?;
    demo.promote(acknowledged).await?;
    demo.restart_old_leader().await?;
    demo.invite(length.saturating_sub(begin.elapsed()))?;
    demo.write_through(A, length.saturating_sub(begin.elapsed())).await?;
    demo.show_when_equal(&[A, B, C]).await?;
    print_line("all copies are equal")?;
    Ok(Exit::Yes)
}

impl LeaderDemo {
    /// Returns the last version that `a` has acknowledged.
    async fn replicate(&mut self) -> Result<u64, Failure> {
        step(
            "1. a leads, b and c follow",
            "Each process has its own data directory. a acknowledges a write when it has\n\
             synced it and one follower has confirmed that it has, too.",
        )?;
        self.wait_for_followers(A, 2).await?;
        let rows = flights::load(&mut self.nodes.all[A].client.stream()).await?;
        print_line(format_args!("loaded {rows} rows over HTTP"))?;
        self.write_through(A, self.pause).await?;
        self.show_when_equal(&[A, B, C]).await?;
        Ok(self.nodes.all[A].client.position("flights").await?.number())
    }

    async fn kill_leader(&mut self) -> Result<(), Failure> {
        step(
            "2. a is killed (SIGKILL)",
            "The followers still serve reads. Writes fail until a restarts or an operator\n\
             promotes a follower. `demo quorum` shows automatic failover.",
        )?;
        self.nodes.all[A].kill();
        tokio::time::sleep(self.pause).await;
        self.show_when_equal(&[B, C]).await
    }

    async fn promote(&mut self, acknowledged: u64) -> Result<(), Failure> {
        let b = &self.nodes.all[B];
        step(
            &format!("3. b is promoted: syncline promote {}", b.admin_url),
            "b and c stop confirming a's writes. b fetches the commits that only c has, and begins\n\
             a new epoch. If c were unreachable, the promotion would need --accept-loss.",
        )?;
        b.admin.promote("flights", false).await?;
        let version = b.client.position("flights").await?.number();
        if version < acknowledged {
            return Err(failed(&format!("b has version {version} of {acknowledged}")));
        }
        print_line(format_args!("b has all {acknowledged} commits that a acknowledged"))?;
        self.wait_for_followers(B, 1).await?;
        self.write_through(B, self.pause).await?;
        self.show_when_equal(&[B, C]).await
    }

    async fn restart_old_leader(&mut self) -> Result<(), Failure> {
        step(
            "4. a restarts, still configured as the leader",
            "a asks its followers first, learns of the promotion and follows b. It fetches\n\
             only the commits it missed. A write that only a had would be undone and held.",
        )?;
        self.nodes.all[A].start()?;
        self.nodes.all[A].answers().await?;
        self.wait_for_followers(B, 2).await?;
        self.show_when_equal(&[A, B, C]).await
    }

    fn invite(&self, left: Duration) -> Result<(), Failure> {
        let (sql, admin) = (&self.nodes.all[A].url, &self.nodes.all[B].admin_url);
        let commands =
            format!("syncline shell {sql}\nsyncline status {admin} --watch\n{admin}/ in a browser");
        let text = format!("a forwards their writes to b.\n{}", invitation(left, &commands));
        step("5. Clients of a need no new address", &text)
    }

    async fn write_through(&mut self, node: usize, length: Duration) -> Result<(), Failure> {
        let (begin, mut stream) = (Instant::now(), self.nodes.all[node].client.stream());
        loop {
            if self.traffic && flights::trickle(&mut stream, self.writes).await? {
                self.writes += 1;
            }
            if begin.elapsed() >= length {
                return Ok(());
            }
            tokio::time::sleep(BETWEEN_WRITES).await;
        }
    }

    async fn wait_for_followers(&self, leader: usize, count: usize) -> Result<(), Failure> {
        let have_joined = |seen: &[Option<DatabaseStatus>]| {
            let listed = seen[leader].iter().flat_map(|db| &db.replication);
            let followers = listed.flat_map(|replication| &replication.followers);
            followers.filter(|it| it.counts && it.confirmed.is_some()).count() >= count
        };
        self.nodes.wait_until("the followers did not join", have_joined).await.map(drop)
    }

    async fn show_when_equal(&self, running: &[usize]) -> Result<(), Failure> {
        let are_equal = |seen: &[Option<DatabaseStatus>]| {
            let copy = |node: usize| seen[node].as_ref().map(|db| (&db.position, &db.digest));
            running.iter().all(|node| copy(*node).is_some() && copy(*node) == copy(running[0]))
        };
        Ok(print(&render(
            &self.nodes.all,
            &self.nodes.wait_until("the copies are NOT equal", are_equal).await?,
        ))?)
    }
}

pub(crate) fn render(nodes: &[DemoNode], seen: &[Option<DatabaseStatus>]) -> String {
    let row = |(node, database): (&DemoNode, &Option<DatabaseStatus>)| {
        let cells = database.as_ref().map_or(["down", "-", "-", "-", "-"], |db| {
            let source = db.replication.as_ref().and_then(|it| it.source.as_ref());
            let follows = nodes.iter().find(|it| Some(&it.url) == source).map_or("-", |it| it.name);
            [db.role_name(), follows, db.epoch(), db.version(), db.digest.get(..16).unwrap_or("-")]
        });
        std::iter::once(node.name).chain(cells).map(str::to_owned).collect()
    };
    let rows: Vec<Vec<String>> = nodes.iter().zip(seen).map(row).collect();
    table::align(&["NODE", "ROLE", "FOLLOWS", "EPOCH", "VERSION", "DIGEST"], &rows)
}

pub(crate) fn step(title: &str, meaning: &str) -> Result<(), Failure> {
    Ok(print_line(format_args!("\n{title}\n   {}\n", meaning.replace('\n', "\n   ")))?)
}

/// Offers `commands`, one to a line, unless the time that is `left` is too short to try one.
pub(crate) fn invitation(left: Duration, commands: &str) -> String {
    const TIME_TO_TRY: Duration = Duration::from_secs(10);
    // Without `--for`, a demo's length is `Duration::MAX`.
    let is_endless = left > Duration::MAX / 2;
    let commands = commands.replace('\n', "\n  ");
    if is_endless {
        format!("Ctrl-C stops the demo and cleans up. Until then, try:\n  {commands}")
    } else if left >= TIME_TO_TRY {
        format!(
            "The demo stops and cleans up in {} s. Until then, try:\n  {commands}",
            left.as_secs()
        )
    } else {
        "Start the demo again without --for. It then keeps running, and shows commands to try."
            .into()
    }
}

pub(crate) fn failed(message: &str) -> Failure {
    Failure::new(Exit::No, codes::DEMO_FAILED, message, "")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_are_offered_only_while_there_is_time_for_them() {
        let said = |left| invitation(left, "one\ntwo");
        let endless = said(Duration::MAX - Duration::from_secs(9));
        assert!(endless.starts_with("Ctrl-C") && endless.ends_with("\n  one\n  two"), "{endless}");
        assert!(said(Duration::from_secs(50)).contains("in 50 s. Until then, try:\n  one"));
        assert!(!said(Duration::from_secs(2)).contains("one"));
    }
}
