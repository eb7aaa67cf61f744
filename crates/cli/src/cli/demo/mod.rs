//! `demo`: a writer and two readers at work on real data. `leader` has the demo of that preset.
//!
//! ```text
//! start three processes ─► load the flights over HTTP ─► rounds ─► all equal? ─► stop, clean up
//!                                                          │
//!             a round: a few writes, then ask every copy where it stands
//!             once: kill a reader, start it again, watch it catch up
//! ```
//!
//! A round pauses writing before it polls, so that it compares positions of the same moment. The lag is the time from
//! the writer's response to the first poll that finds the write at a reader.

mod failover;
mod flights;
mod leader;
mod mirror;
mod nodes;
mod quorum;
mod relay;
mod shop;
mod sites;
mod view;
mod writers;

use std::collections::VecDeque;
use std::io::IsTerminal;
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use syncline_api::client::{PositionAnswer, Stream};

use super::arguments::{DemoArgs, DemoPreset};
use super::exit::{Exit, Failure, Outcome};
use super::output::{draw, print, print_line, try_print};
use super::runtime::block_on;
use nodes::{DemoNode, Nodes};
use view::{CopyComparison, NodeSample};

const WRITES_A_ROUND: usize = 10;
const BETWEEN_WRITES: Duration = Duration::from_millis(40);
/// How long a round waits for a copy before it shows it as behind.
const CATCH_UP_TIMEOUT: Duration = Duration::from_millis(250);
const AT_THE_END: Duration = Duration::from_secs(10);
const EVENTS: usize = 6;

/// Runs the demo until its time is over or the user interrupts it.
pub(crate) fn run(arguments: &DemoArgs) -> Outcome {
    if let Some(file) = &arguments.application {
        return shop::run(file, arguments.port);
    }
    block_on(async {
        tokio::select! {
            outcome = show(arguments) => outcome,
            () = interrupted() => {
                print_line("\nstopped; the temporary folder is gone")?;
                Ok(Exit::Yes)
            }
        }
    })
}

async fn interrupted() {
    use tokio::signal::unix::{SignalKind, signal};
    match signal(SignalKind::terminate()) {
        Ok(mut terminate) => {
            tokio::select! {
                _ = tokio::signal::ctrl_c() => {}
                _ = terminate.recv() => {}
            }
        }
        Err(_) => std::future::pending().await,
    }
}

async fn show(arguments: &DemoArgs) -> Outcome {
    match arguments.preset {
        DemoPreset::Leader => return leader::show(arguments).await,
        DemoPreset::Quorum => return quorum::show(arguments).await,
        DemoPreset::Failover => return failover::show(arguments).await,
        DemoPreset::Relay => return relay::show(arguments).await,
        DemoPreset::Writers => return writers::show(arguments).await,
        DemoPreset::Mirror => return mirror::show(arguments).await,
        DemoPreset::Sites => return sites::show(arguments).await,
        DemoPreset::Readers => {}
    }
    let nodes = Nodes::start(arguments.port, arguments.preset).await?;
    print_line("three processes share one SQLite file: a writer and two readers")?;
    let mut stream = nodes.writer().client.stream();
    let begin = Instant::now();
    let rows = flights::load(&mut stream).await?;
    print_line(format_args!(
        "loaded {rows} rows over HTTP in {:.1} s",
        begin.elapsed().as_secs_f64()
    ))?;
    let mut demo = DemoRun::new(nodes, stream, arguments);
    print_line(format_args!("\n{}", demo.snippets()))?;
    demo.run_rounds(arguments.duration).await?;
    demo.finish().await
}

/// When the reader is killed and restarted, counted from the first round.
#[derive(Debug, Clone, Copy)]
struct CrashSchedule {
    kill: Duration,
    back: Duration,
}

impl CrashSchedule {
    /// At a quarter and a half of a short demo; after 8 and 12 seconds of a long one.
    fn of(length: Option<Duration>) -> CrashSchedule {
        let (kill, back) = (Duration::from_secs(8), Duration::from_secs(12));
        let length = length.unwrap_or(Duration::MAX);
        CrashSchedule { kill: kill.min(length / 4), back: back.min(length / 2) }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum CrashPhase {
    Before,
    Killed,
    Returning(Instant),
    After,
}

struct DemoRun {
    nodes: Nodes,
    stream: Stream,
    traffic: bool,
    terminal: bool,
    schedule: CrashSchedule,
    phase: CrashPhase,
    begin: Instant,
    writes: usize,
    events: VecDeque<String>,
}

impl DemoRun {
    fn new(nodes: Nodes, stream: Stream, arguments: &DemoArgs) -> DemoRun {
        DemoRun {
            nodes,
            stream,
            traffic: !arguments.no_traffic,
            terminal: std::io::stdout().is_terminal(),
            schedule: CrashSchedule::of(arguments.duration),
            phase: CrashPhase::Before,
            begin: Instant::now(),
            writes: 0,
            events: VecDeque::new(),
        }
    }

    fn snippets(&self) -> String {
        let [writer, reader, ..] = self.nodes.all.as_slice() else { return String::new() };
        let consoles: Vec<&str> = self.nodes.all.iter().map(|node| &*node.admin_url).collect();
        view::snippets(&writer.url, &reader.url, &consoles)
    }

    /// Runs rounds until the time is over or standard output closes.
    async fn run_rounds(&mut self, length: Option<Duration>) -> Result<(), Failure> {
        while length.is_none_or(|length| self.begin.elapsed() < length) {
            self.write().await?;
            self.advance()?;
            let seen = self.poll_all(CATCH_UP_TIMEOUT).await;
            self.report_recovery(&seen)?;
            if !self.draw(&seen)? {
                break;
            }
        }
        Ok(())
    }

    /// A round's writes, spaced as a trickle is.
    async fn write(&mut self) -> Result<(), Failure> {
        for i in 0..WRITES_A_ROUND {
            if i > 0 || !self.traffic {
                tokio::time::sleep(BETWEEN_WRITES).await;
            }
            if self.traffic {
                if !flights::trickle(&mut self.stream, self.writes).await? {
                    // The remaining writes would wait as long and freeze the display.
                    return Ok(());
                }
                self.writes += 1;
            }
        }
        Ok(())
    }

    /// Kills or restarts the reader when the schedule says so.
    fn advance(&mut self) -> Result<(), Failure> {
        let now = self.begin.elapsed();
        match self.phase {
            CrashPhase::Before if now >= self.schedule.kill => {
                let victim = self.nodes.victim();
                let name = victim.name;
                victim.kill();
                self.phase = CrashPhase::Killed;
                self.event(format!("{name} is killed (SIGKILL); the writer does not wait for it"))?;
            }
            CrashPhase::Killed if now >= self.schedule.back => self.bring_back()?,
            _ => {}
        }
        Ok(())
    }

    fn bring_back(&mut self) -> Result<(), Failure> {
        let victim = self.nodes.victim();
        let name = victim.name;
        victim.start()?;
        self.phase = CrashPhase::Returning(Instant::now());
        self.event(format!("{name} is started again"))
    }

    /// Reports when the restarted reader has caught up.
    fn report_recovery(&mut self, seen: &[NodeSample]) -> Result<(), Failure> {
        let (CrashPhase::Returning(since), [writer, .., victim]) = (self.phase, seen) else {
            return Ok(());
        };
        if victim.verdict(writer.position.as_ref()) == CopyComparison::Equal {
            let took = since.elapsed().as_secs_f64();
            self.phase = CrashPhase::After;
            self.event(format!("{} has caught up, {took:.1} s after its start", victim.name))?;
        }
        Ok(())
    }

    fn event(&mut self, event: String) -> Result<(), Failure> {
        let event = format!("[{:5.1} s] {event}", self.begin.elapsed().as_secs_f64());
        if !self.terminal {
            print_line(&event)?;
        }
        self.events.push_back(event);
        if self.events.len() > EVENTS {
            self.events.pop_front();
        }
        Ok(())
    }

    /// Polls the writer, then each reader until it has caught up or `patience` has elapsed.
    async fn poll_all(&self, patience: Duration) -> Vec<NodeSample> {
        let begin = Instant::now();
        let writer = poll(self.nodes.writer(), None, patience, begin).await;
        let target = writer.position.clone();
        let readers = &self.nodes.all[1..];
        let readers = readers.iter().map(|node| poll(node, target.as_ref(), patience, begin));
        let readers = join_all(readers).await;
        std::iter::once(writer).chain(readers).collect()
    }

    /// Prints all positions. Returns false if standard output is closed.
    fn draw(&self, seen: &[NodeSample]) -> Result<bool, Failure> {
        if !self.terminal {
            return Ok(try_print(&format!("{}\n", view::line(seen, self.begin.elapsed())))?);
        }
        let events: Vec<&str> = self.events.iter().map(String::as_str).collect();
        let (snippets, full) = (self.snippets(), view::full(seen, self.writes));
        Ok(draw(&format!(
            "\x1b[H\x1b[2J{snippets}\n{full}\n{}\n\nCtrl-C stops all and cleans up.\n",
            events.join("\n")
        ))?)
    }

    /// Checks that all copies are equal.
    async fn finish(mut self) -> Outcome {
        if self.phase == CrashPhase::Killed {
            self.bring_back()?;
        }
        let begin = Instant::now();
        let mut seen = self.poll_all(AT_THE_END).await;
        while !all_equal(&seen) && begin.elapsed() < AT_THE_END {
            seen = self.poll_all(AT_THE_END).await;
        }
        self.report_recovery(&seen)?;
        let equal = all_equal(&seen);
        let verdict = if equal { "all copies are equal" } else { "the copies are NOT equal" };
        print(&format!("\n{}{verdict}\n", view::full(&seen, self.writes)))?;
        Ok(if equal { Exit::Yes } else { Exit::No })
    }
}

fn all_equal(seen: &[NodeSample]) -> bool {
    let writer = seen[0].position.as_ref();
    seen.iter().all(|node| node.verdict(writer) == CopyComparison::Equal)
}

/// Polls a node until it reaches `target` (if any) or `patience` has elapsed.
async fn poll(
    node: &DemoNode,
    target: Option<&PositionAnswer>,
    patience: Duration,
    since: Instant,
) -> NodeSample {
    let mut seen = NodeSample {
        name: node.name,
        role: node.role,
        url: node.url.clone(),
        position: None,
        lag: None,
    };
    loop {
        seen.position = node.client.position("flights").await.ok();
        let reached = |position: &PositionAnswer| {
            target.is_none_or(|target| position.number() >= target.number())
        };
        if seen.position.as_ref().is_some_and(reached) {
            seen.lag = Some(since.elapsed());
            return seen;
        }
        if since.elapsed() > patience {
            return seen;
        }
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_plot_fits_into_a_short_show() {
        let short = CrashSchedule::of(Some(Duration::from_secs(4)));
        assert_eq!((short.kill, short.back), (Duration::from_secs(1), Duration::from_secs(2)));
        let long = CrashSchedule::of(None);
        assert_eq!((long.kill, long.back), (Duration::from_secs(8), Duration::from_secs(12)));
    }
}
