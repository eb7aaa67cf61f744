//! Databases that are created at run time, with three copies each and every default.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::thread;
use std::time::{Duration, Instant};

use serde_json::{Value, json};
use tempfile::TempDir;

use crate::backup::bytes_below;
use crate::node::{Node, exchange, free_address, get, wait_until};
use crate::table::{Row, count, median};
use crate::{Result, Settings};

const CREATE: &str = "CREATE TABLE t (id INTEGER PRIMARY KEY, body BLOB)";
const INSERT: &str = "INSERT INTO t (body) VALUES (randomblob(200))";
/// How many databases are timed one after the other.
const SAMPLES: usize = 100;
pub(super) const CLIENTS: usize = 6;

pub(super) struct Fleet {
    pub nodes: Vec<Node>,
    addresses: Vec<SocketAddr>,
    dir: TempDir,
    has_backup: bool,
}

pub(super) fn send(address: SocketAddr, line: &str, body: &str) -> Result<String> {
    let length = body.len();
    let request = format!(
        "{line} HTTP/1.1\r\nhost: {address}\r\nconnection: close\r\ncontent-length: {length}\r\n\r\n{body}"
    );
    exchange(address, request.as_bytes())
}

impl Fleet {
    pub fn start(settings: &Settings, nodes: usize, has_backup: bool) -> Result<Fleet> {
        let addresses = (0..nodes).map(|_| free_address()).collect::<Result<_>>()?;
        let dir = settings.fresh_dir()?;
        let mut fleet = Fleet { nodes: Vec::new(), addresses, dir, has_backup };
        fleet.spawn(settings)?;
        fleet.wait("a cluster", |_| true)?;
        Ok(fleet)
    }

    pub fn spawn(&mut self, settings: &Settings) -> Result<()> {
        let members = self
            .addresses
            .iter()
            .enumerate()
            .map(|(i, address)| format!("{i} = 'http://{address}'"));
        let members = members.collect::<Vec<_>>().join(", ");
        for (i, address) in self.addresses.iter().enumerate() {
            let dir = self.dir.path().join(i.to_string());
            std::fs::create_dir_all(&dir)?;
            let mut config =
                format!("[node]\nname = '{i}'\n[cluster]\nmembers = {{ {members} }}\n");
            if self.has_backup {
                config += &format!("[backup]\nto = {:?}\nrestore = 'if-empty'\n", self.backups());
            }
            self.nodes.push(Node::spawn_at(*address, settings, &dir, Some(&config))?);
        }
        Ok(())
    }

    /// Waits until no node sees a problem, and `holds` for the counts of the placed databases.
    pub fn wait(&self, what: &str, holds: impl Fn(&Value) -> bool) -> Result<()> {
        for Node { admin, .. } in &self.nodes {
            wait_until(what, Duration::from_secs(600), || {
                thread::sleep(Duration::from_millis(200));
                let status: Value = serde_json::from_str(&exchange(
                    *admin,
                    get(*admin, "/v1/cluster").as_bytes(),
                )?)?;
                super::trio::first_problem(&status)
                    .map_or(Ok(holds(&status["placed"])), |problem| Err(problem.into()))
            })?;
        }
        Ok(())
    }

    /// Clients do not know where a database is, so `turn` chooses the node.
    pub fn write(&self, turn: usize, tenant: usize, sql: &str) -> Result<()> {
        let line = format!("POST /tenant_{tenant}/v1/execute");
        send(
            self.addresses[turn % self.nodes.len()],
            &line,
            &json!({"stmt": {"sql": sql}}).to_string(),
        )
        .map(drop)
    }

    pub fn create(&self, tenant: usize) -> Result<()> {
        send(
            self.nodes[tenant % self.nodes.len()].admin,
            &format!("PUT /v1/databases/tenant_{tenant}"),
            "",
        )?;
        self.write(tenant + 1, tenant, CREATE)
    }

    pub fn backups(&self) -> PathBuf {
        self.dir.path().join("backups")
    }

    pub fn lose_disks(&mut self) -> Result<()> {
        self.nodes.clear();
        for i in 0..self.addresses.len() {
            std::fs::remove_dir_all(self.dir.path().join(i.to_string()))?;
        }
        Ok(())
    }

    fn of_each(&self, figure: impl Fn(&Node) -> Result<f64>) -> Result<Vec<f64>> {
        self.nodes.iter().map(figure).collect()
    }

    /// The processor seconds that each node spends during `work`.
    fn processor_time(&self, work: impl FnOnce() -> Result<()>) -> Result<Vec<f64>> {
        let before = self.of_each(|node| node.process.processor_time())?;
        work()?;
        let after = self.of_each(|node| node.process.processor_time())?;
        Ok(after.iter().zip(before).map(|(after, before)| after - before).collect())
    }
}

/// Calls `work` for each of `items`, from several clients.
pub(super) fn in_parallel(
    items: std::ops::Range<usize>,
    work: impl Fn(usize) -> Result<()> + Sync,
) -> Result<()> {
    let client = |first: usize| {
        items
            .clone()
            .skip(first)
            .step_by(CLIENTS)
            .try_for_each(&work)
            .map_err(|error| error.to_string())
    };
    thread::scope(|scope| {
        let client = &client;
        let clients: Vec<_> =
            (0..CLIENTS).map(|first| scope.spawn(move || client(first))).collect();
        clients.into_iter().try_for_each(|client| Ok(client.join().expect("no client panics")?))
    })
}

fn milliseconds(work: impl FnOnce() -> Result<()>) -> Result<f64> {
    let began = Instant::now();
    work()?;
    Ok(began.elapsed().as_secs_f64() * 1000.0)
}

fn largest(figures: &[f64]) -> f64 {
    figures.iter().copied().fold(0.0, f64::max)
}

fn publish_times(settings: &Settings, what: &str, times: &[f64], open_write: f64) -> Result<()> {
    let row = Row {
        what: format!("cluster: {what}, {}", settings.sync_label()),
        ours: format!("p50 {:.0} ms", median(times)),
        baseline: format!("{open_write:.1} ms a write to an open one"),
        // The baseline gives the scale, but does not do the same work.
        ratio: None,
        notes: format!("the longest of {}: {:.0} ms", times.len(), largest(times)),
    };
    row.publish(settings)
}

/// Creating them, leaving them idle, and starting all nodes again. Each has a backup in a folder.
pub fn thousands(settings: &Settings, tenants: usize) -> Result<()> {
    let mut fleet = Fleet::start(settings, 6, true)?;
    let (samples, all) = (SAMPLES.min(tenants), count(tenants as f64));
    let began = Instant::now();
    in_parallel(0..tenants - samples, |tenant| fleet.create(tenant))?;
    let created = began.elapsed().as_secs_f64();
    let (mut creations, mut writes) = (Vec::new(), Vec::new());
    for tenant in tenants - samples..tenants {
        creations.push(milliseconds(|| fleet.create(tenant))?);
        writes.push(milliseconds(|| fleet.write(tenant, tenant, INSERT))?);
    }
    let open_write = median(&writes);
    publish_times(
        settings,
        &format!("from creating one of {all} databases to its first write"),
        &creations,
        open_write,
    )?;

    fleet.wait("all are closed", |placed| placed["open"] == 0 && placed["moving"] == 0)?;
    let window = 10 * settings.duration();
    thread::sleep(window / 2);
    let used = fleet.processor_time(|| {
        thread::sleep(window);
        Ok(())
    })?;
    let memory = |field| fleet.of_each(|node| node.process.memory(field)).map(|all| largest(&all));
    let row = Row {
        what: format!(
            "cluster: {all} idle placed databases with backups, the most of six nodes, {}",
            settings.sync_label()
        ),
        ours: format!(
            "{:.0} MiB, {:.1} % of a core",
            memory("VmRSS")?,
            100.0 * largest(&used) / window.as_secs_f64()
        ),
        notes: format!(
            "{:.0} MiB at the peak; {CLIENTS} clients created them in {created:.0} s",
            memory("VmHWM")?
        ),
        ..Row::default()
    };
    row.publish(settings)?;

    // Dropping a node kills it.
    fleet.nodes.clear();
    fleet.spawn(settings)?;
    thread::sleep(Duration::from_secs(10));
    let first_write = |sample: usize| {
        milliseconds(|| fleet.write(sample / 7, sample * tenants / samples, INSERT))
    };
    let times = (0..samples).map(first_write).collect::<Result<Vec<_>>>()?;
    publish_times(
        settings,
        &format!("the first write to one of {all}, from 10 s after a cold start"),
        &times,
        open_write,
    )
}

/// The mean processor seconds and MiB of placed databases of a node, under a load that does not depend on their number.
fn cost_of_a_node(settings: &Settings, nodes: usize) -> Result<[f64; 2]> {
    const TENANTS: usize = 60;
    const WRITES_PER_SECOND: u32 = 400;
    let fleet = Fleet::start(settings, nodes, false)?;
    (0..TENANTS).try_for_each(|tenant| fleet.create(tenant))?;
    fleet.wait("all are in place", |placed| placed["moving"] == 0)?;
    let writes = (10.0 * settings.duration().as_secs_f64() * f64::from(WRITES_PER_SECOND)) as usize;
    let began = Instant::now();
    let paced = |turn: usize| {
        let due = Duration::from_secs(1) / WRITES_PER_SECOND * turn as u32;
        thread::sleep(due.saturating_sub(began.elapsed()));
        fleet.write(turn / TENANTS + turn, turn % TENANTS, INSERT)
    };
    let used: f64 = fleet.processor_time(|| in_parallel(0..writes, paced))?.iter().sum();
    let folders =
        (0..nodes).map(|i| bytes_below(&fleet.dir.path().join(format!("{i}/databases")), |_| true));
    let stored = folders.sum::<Result<u64>>()? as f64 / f64::from(1 << 20);
    Ok([used / nodes as f64, stored / nodes as f64])
}

/// What a node of six does, beside a node of three.
pub fn scaling(settings: &Settings) -> Result<()> {
    let both = || {
        Ok([cost_of_a_node(settings, 6)?, cost_of_a_node(settings, 3)?]
            .concat()
            .try_into()
            .expect("twice two"))
    };
    let [time_of_six, disk_of_six, time_of_three, disk_of_three] =
        crate::table::medians(settings, both)?;
    for (what, unit, six, three) in [
        ("processor time", "s", time_of_six, time_of_three),
        ("disk", "MiB", disk_of_six, disk_of_three),
    ] {
        let row = Row {
            what: format!(
                "cluster: {what} of one of six nodes, 60 placed databases, {}",
                settings.sync_label()
            ),
            ours: format!("{six:.1} {unit}"),
            baseline: format!("{three:.1} {unit} one of three nodes"),
            ratio: Some(three / six),
            notes: format!("{:.2} of it; 400 inserts a second, spread over all nodes", six / three),
        };
        row.publish(settings)?;
    }
    Ok(())
}
