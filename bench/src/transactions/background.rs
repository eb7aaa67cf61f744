//! Clients beside each kind of background work, compared with the same clients once the work has ended.
//!
//! A leader is restarted for each kind, and its threads in `/proc` show when the work runs. A new follower runs at the
//! lowest priority, because it stands for another machine. Each figure is taken once.

use std::fs;
use std::path::Path;
use std::time::{Duration, Instant};

use super::clients::{self, Load};
use super::workload::{Workload, sqlite_setup};
use crate::backup::wait_backed_up;
use crate::node::Node;
use crate::table::{Latencies, Row};
use crate::{Result, Settings};

const SAMPLE_EVERY: Duration = Duration::from_millis(10);
/// A recount's thread outlives it. It has ended if the thread has not run for so long.
const RECOUNT_SILENCE: Duration = Duration::from_millis(50);
const TIMEOUT: Duration = Duration::from_secs(600);

/// Which measurements to take.
#[derive(clap::Args)]
pub struct Args {
    /// As pgbench's: 100,000 accounts each.
    #[arg(long, default_value_t = 8, value_parser = clap::value_parser!(u64).range(4..))]
    scale: u64,
    /// Only these kinds of work.
    #[arg(long, value_delimiter = ',')]
    only: Vec<Work>,
    /// What the clients do.
    #[arg(long, value_delimiter = ',', default_value = "read,update")]
    workloads: Vec<Workload>,
    /// Transactions a second. Default: as many as possible.
    #[arg(long)]
    rate: Option<std::num::NonZeroU32>,
}

#[derive(clap::ValueEnum, Clone, Copy, PartialEq)]
enum Work {
    /// It comes first, because the load of the rows makes it due.
    Backup,
    Recount,
    Statistics,
    Follower,
    Checkpoints,
}

impl Work {
    fn title(self) -> &'static str {
        match self {
            Work::Backup => "a backup's snapshot",
            Work::Recount => "a recount",
            Work::Statistics => "statistics",
            Work::Follower => "a follower's first copy",
            Work::Checkpoints => "checkpoints",
        }
    }

    /// Linux keeps 15 bytes of a thread's name.
    fn of_thread(name: &str) -> Option<Work> {
        match name {
            "syncline-snapsh" => Some(Work::Backup),
            "syncline-recoun" => Some(Work::Recount),
            "syncline-statis" => Some(Work::Statistics),
            "syncline-pages" | "transfer" => Some(Work::Follower),
            "syncline-checkp" => Some(Work::Checkpoints),
            _ => None,
        }
    }

    fn start_leader(self, settings: &Settings, dir: &Path) -> Result<Node> {
        let setting = match self {
            Work::Backup => format!("backup.to = {:?}", dir.join("backup")),
            Work::Recount => "heal = { check_every = '1s', full_every = '1s' }".into(),
            _ => String::new(),
        };
        let config = format!(
            "[node]\nname = 'leader'\n[databases.main]\npreset = 'leader'\nrole = 'leader'\n\
             acknowledge = 'disk'\n{setting}\n"
        );
        Node::start(settings, dir, Some(&config))
    }
}

/// Tells which work a node is doing.
struct Threads {
    folder: String,
    running: Vec<Work>,
    sampled_at: Instant,
    recount_usage: Option<String>,
    recounted_at: Option<Instant>,
}

impl Threads {
    fn of(node: &Node) -> Threads {
        Threads {
            folder: format!("/proc/{}/task", node.process.0.id()),
            running: Vec::new(),
            sampled_at: Instant::now() - SAMPLE_EVERY,
            recount_usage: None,
            recounted_at: None,
        }
    }

    fn is_running(&mut self, work: Work) -> bool {
        if self.sampled_at.elapsed() >= SAMPLE_EVERY {
            self.sample();
        }
        self.running.contains(&work)
    }

    fn sample(&mut self) {
        self.sampled_at = Instant::now();
        self.running.clear();
        for thread in fs::read_dir(&self.folder).into_iter().flatten().flatten() {
            let read = |file| fs::read_to_string(thread.path().join(file)).unwrap_or_default();
            match Work::of_thread(read("comm").trim_end()) {
                Some(Work::Recount) => {
                    let before = self.recount_usage.replace(read("schedstat"));
                    if before.is_some() && before != self.recount_usage {
                        self.recounted_at = Some(self.sampled_at);
                    }
                }
                work => self.running.extend(work),
            }
        }
        if self.recounted_at.is_some_and(|at| at.elapsed() < RECOUNT_SILENCE) {
            self.running.push(Work::Recount);
        }
    }
}

/// The transactions beside the work, or those without it.
#[derive(Default)]
struct Side {
    time: Duration,
    latencies: Latencies,
}

/// The `background` command.
pub fn run(settings: &Settings, args: &Args) -> Result<()> {
    for &workload in &args.workloads {
        let dir = settings.fresh_dir()?;
        let leader = Work::Backup.start_leader(settings, dir.path())?;
        wait_backed_up(&leader)?;
        for sql in sqlite_setup(args.scale) {
            leader.sql(&[&sql])?;
        }
        // The accounts compress so well that they alone may call for no snapshot.
        leader.sql(&["CREATE TABLE noise AS SELECT randomblob(2000000) AS bytes"])?;
        wait_backed_up(&leader)?;
        leader.process.terminate()?;

        for &work in clap::ValueEnum::value_variants() {
            let can_occur = work != Work::Checkpoints || workload != Workload::Read;
            if can_occur && (args.only.is_empty() || args.only.contains(&work)) {
                let sides = measure(settings, args, dir.path(), workload, work)?;
                publish(settings, workload, work, sides)?;
            }
        }
    }
    Ok(())
}

fn measure(
    settings: &Settings,
    args: &Args,
    dir: &Path,
    workload: Workload,
    work: Work,
) -> Result<[Side; 2]> {
    let leader = work.start_leader(settings, dir)?;
    if work == Work::Statistics {
        leader.sql(&["CREATE INDEX accounts_of_branch ON pgbench_accounts (bid)"])?;
    }
    let follower_dir = settings.fresh_dir()?;
    let mut follower = match work {
        Work::Follower => Some(start_follower(settings, follower_dir.path(), &leader)?),
        _ => None,
    };

    let mut threads = Threads::of(&leader);
    let mut beside = Side::default();
    let mut alone = Side::default();
    let began = Instant::now();
    let mut last_commit = began;
    let mut worked_at = None;
    // What the work leaves in the WAL counts as part of it.
    let mut has_backlog = false;
    let load = Load::usual(leader.address, workload, args.scale);
    clients::run_until(load, args.rate, &mut |latency| {
        let now = Instant::now();
        let gap = now - std::mem::replace(&mut last_commit, now);
        has_backlog =
            threads.is_running(work) || (has_backlog && threads.is_running(Work::Checkpoints));
        if has_backlog {
            worked_at = Some(now);
        }
        let side = match worked_at {
            // A checkpoint's last step follows the end of its thread.
            Some(at) if now - latency < at + SAMPLE_EVERY => Some(&mut beside),
            Some(_) if !threads.is_running(Work::Recount) => {
                if let Some(follower) = &mut follower {
                    let _ = follower.process.0.kill();
                }
                Some(&mut alone)
            }
            _ => None,
        };
        if let Some(side) = side {
            side.time += gap;
            side.latencies.record(latency);
        }
        alone.time >= settings.duration() || began.elapsed() > TIMEOUT
    })?;
    if alone.time < settings.duration() {
        return Err(format!("timed out waiting for {}", work.title()).into());
    }
    leader.process.terminate()?;
    Ok([beside, alone])
}

fn start_follower(settings: &Settings, dir: &Path, leader: &Node) -> Result<Node> {
    let config = format!(
        "[node]\nname = 'follower'\n[databases.main]\npreset = 'leader'\nrole = 'follower'\n\
         follow = ['http://{}']\n",
        leader.address
    );
    let start = || {
        // SAFETY: it takes no pointers. On Linux it affects only this thread and its children.
        unsafe { libc::nice(19) };
        Node::spawn(settings, dir, Some(&config))
    };
    std::thread::scope(|scope| scope.spawn(start).join().expect("it does not panic"))
}

fn publish(settings: &Settings, workload: Workload, work: Work, sides: [Side; 2]) -> Result<()> {
    let rates = sides.each_ref().map(|it| it.latencies.len() as f64 / it.time.as_secs_f64());
    let [mut beside, mut alone] = sides;
    let mut notes = format!(
        "p99 {:.2} ms ({:.2} without); longest {:.0} ms; the work took {:.1} s",
        beside.latencies.quantile(0.99),
        alone.latencies.quantile(0.99),
        beside.latencies.quantile(1.0),
        beside.time.as_secs_f64()
    );
    if work == Work::Checkpoints {
        beside.latencies.merge(&alone.latencies);
        let rate = beside.latencies.len() as f64 / (beside.time + alone.time).as_secs_f64();
        let p99 = beside.latencies.quantile(0.99);
        notes += &format!(
            "; with the time between them {:.2} × the rate, p99 {p99:.2} ms",
            rate / rates[1]
        );
    }
    let what = format!("background: {} beside {}", workload.title(), work.title());
    Row { notes, ..Row::rates(settings, &what, rates, "without") }.publish(settings)
}
