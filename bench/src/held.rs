//! Listing and replaying the transactions that a long cut has left held.
//!
//! The baseline has a tenth as many entries. The ratio compares the time for each entry, so 1 means linear growth.

use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;
use std::time::Instant;

use serde_json::Value;

use crate::leader::member::{LONG, SHORT};
use crate::node::{Node, exchange, free_address, get, wait_for, wait_until};
use crate::table::{Row, count, medians};
use crate::{Result, Settings};

const TABLE: &str =
    "CREATE TABLE users (id INT NOT NULL PRIMARY KEY, name TEXT UNIQUE, visits INT)";

/// The size of the backlog.
#[derive(clap::Args)]
pub struct Args {
    /// Held transactions.
    #[arg(long, default_value_t = 10_000)]
    entries: usize,
}

/// The `held` command.
pub fn run(settings: &Settings, args: &Args) -> Result<()> {
    let fewer = args.entries.div_ceil(10);
    for (shape, chain) in [("in chains of 5", 5), ("in one chain", args.entries)] {
        let large = medians(settings, || measure(settings, args.entries, chain))?;
        let small = medians(settings, || measure(settings, fewer, chain))?;
        for (step, command) in ["list", "replay --all --dry-run", "replay --all"].iter().enumerate()
        {
            let (seconds, memory) = (2 * step, 2 * step + 1);
            let figures = |run: [f64; 6]| format!("{:.2} s, {:.0} MiB", run[seconds], run[memory]);
            let row = Row {
                what: format!(
                    "writers: `held {command}`, {} entries {shape}, {}",
                    count(args.entries as f64),
                    settings.sync_label()
                ),
                ours: figures(large),
                baseline: format!("{} for {}", figures(small), count(fewer as f64)),
                ratio: Some(
                    (small[seconds] / fewer as f64) / (large[seconds] / args.entries as f64),
                ),
                notes: "the node's peak memory; the ratio is for the time of one entry".into(),
            };
            row.publish(settings)?;
        }
    }
    Ok(())
}

/// Returns the seconds and the MiB of the list, the dry run and the replay.
fn measure(settings: &Settings, entries: usize, chain: usize) -> Result<[f64; 6]> {
    let dir = settings.fresh_dir()?;
    let sites = Sites { settings, dir: dir.path(), addresses: [free_address()?, free_address()?] };
    let [winner, loser] = sites.hold(entries, chain)?;
    winner.sql(&["DELETE FROM users"])?;
    wait_for_held(&winner, entries)?;

    let list = time_command(settings, &winner, "list", &["--json"])?;
    let dry_run = time_command(settings, &winner, "replay", &["--all", "--dry-run"])?;
    let replay = time_command(settings, &winner, "replay", &["--all"])?;
    wait_for_held(&loser, 0)?;
    let visits = loser.sql(&["SELECT sum(visits) FROM users"])?;
    if !visits.contains(&format!(r#""value":"{entries}""#)) {
        return Err(format!("{entries} visits were replayed, but the sum is {visits}").into());
    }
    Ok([list, dry_run, replay].as_flattened().try_into()?)
}

/// Two writers. The first one keeps their stream.
struct Sites<'a> {
    settings: &'a Settings,
    dir: &'a Path,
    addresses: [SocketAddr; 2],
}

impl Sites<'_> {
    fn start(&self, site: usize) -> Result<Node> {
        let folder = self.dir.join(site.to_string());
        std::fs::create_dir_all(&folder)?;
        let config = format!(
            "[node]\nname = 'w{site}'\n[databases.main]\npreset = 'writers'\nqueue = 'http://{}'",
            self.addresses[0]
        );
        let node = Node::spawn_at(self.addresses[site], self.settings, &folder, Some(&config))?;
        wait_for(node.address, "/ready", SHORT)?;
        Ok(node)
    }

    /// Both sites give out the same names, each while the other is stopped. A chain is a sign-up and its updates.
    fn hold(&self, entries: usize, chain: usize) -> Result<[Node; 2]> {
        let [winner, loser] = [self.start(0)?, self.start(1)?];
        winner.sql(&[TABLE])?;
        wait_until("the table", SHORT, || loser.sql(&["SELECT * FROM users"]).map(|_| true))?;
        wait_for_held(&loser, 0)?;
        winner.process.terminate()?;
        for entry in 0..entries {
            let user = entry / chain + 1;
            loser.sql(&[&format!(
                "INSERT INTO users VALUES ({user}, {user}, 1) ON CONFLICT (id) DO UPDATE SET visits = visits + 1"
            )])?;
        }
        loser.process.terminate()?;

        let winner = self.start(0)?;
        let users = entries.div_ceil(chain);
        winner.sql(&[&format!(
            "INSERT INTO users SELECT -value, value, 0 FROM generate_series(1, {users})"
        )])?;
        wait_until("confirmation", SHORT, || Ok(status(&winner)?["writers"]["unconfirmed"] == 0))?;
        let loser = self.start(1)?;
        wait_for_held(&winner, entries)?;
        Ok([winner, loser])
    }
}

fn status(node: &Node) -> Result<Value> {
    let body = exchange(node.admin, get(node.admin, "/v1/status").as_bytes())?;
    Ok(serde_json::from_str::<Value>(&body)?["databases"][0].take())
}

fn wait_for_held(node: &Node, entries: usize) -> Result<()> {
    wait_until(&format!("equal writers that hold {entries} transactions"), LONG, || {
        let status = status(node)?;
        Ok(status["held"] == entries && status["writers"]["equal"] == true)
    })
}

/// Returns the seconds of a `held` command, and the node's peak memory meanwhile.
fn time_command(settings: &Settings, node: &Node, verb: &str, flags: &[&str]) -> Result<[f64; 2]> {
    // This resets the peak to the current size.
    std::fs::write(format!("/proc/{}/clear_refs", node.process.0.id()), "5")?;
    let url = format!("http://{}", node.admin);
    let started = Instant::now();
    let output =
        Command::new(&settings.syncline).args(["held", verb, &url]).args(flags).output()?;
    let seconds = started.elapsed().as_secs_f64();
    if !output.status.success() {
        return Err(format!("held {verb} {flags:?}: {output:?}").into());
    }
    Ok([seconds, node.process.memory("VmHWM")?])
}
