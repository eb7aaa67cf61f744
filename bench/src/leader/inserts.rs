//! Durable single-row inserts that one follower has confirmed, beside other servers.
//!
//! All servers start once, and their runs take turns.

use std::net::TcpStream;

use super::member::{CONFIRMED, DISK, Member};
use crate::http::{self, Load, typical};
use crate::load::{self, Kind};
use crate::mariadb::MariaDb;
use crate::node::exchange_on;
use crate::postgres::{DEFAULT, Postgres};
use crate::table::{Row, median, per_second};
use crate::{Result, Settings};

struct Servers {
    leader: Member,
    alone: Member,
    postgres: Postgres,
    mariadb: Option<MariaDb>,
}

/// The figures of each run.
#[derive(Default)]
struct Runs {
    ours: Vec<Load>,
    alone: Vec<f64>,
    postgres: Vec<f64>,
    mariadb: Vec<f64>,
}

pub fn run(settings: &Settings, connections: &[usize]) -> Result<()> {
    let (leader, follower) = Member::pair(settings, CONFIRMED)?;
    ensure_confirmed(&leader)?;
    let alone = Member::leader(settings, "", DISK)?;
    alone.create(0)?;
    let postgres = Postgres::start(settings)?;
    let _standby = postgres.synchronous_standby(settings)?;
    postgres.create(DEFAULT)?;
    let servers = Servers { leader, alone, postgres, mariadb: mariadb(settings)? };
    for &clients in connections {
        let runs = measure(settings, &servers, clients)?;
        follower.ensure_equals(&servers.leader)?;
        publish(settings, &servers, clients, runs)?;
    }
    Ok(())
}

fn ensure_confirmed(leader: &Member) -> Result<()> {
    let address = leader.node.address;
    let (head, _) = exchange_on(&mut TcpStream::connect(address)?, &load::write(address))?;
    match head.contains("syncline-acknowledged: followers(1)") {
        true => Ok(()),
        false => Err(format!("the leader did not wait for its follower: {head}").into()),
    }
}

/// Starts MariaDB, or says in the table why it is skipped.
fn mariadb(settings: &Settings) -> Result<Option<MariaDb>> {
    let Some(missing) = MariaDb::missing() else { return MariaDb::start(settings).map(Some) };
    let notes = format!("skipped: {missing} is not installed");
    Row { what: "leader: inserts beside MariaDB".into(), notes, ..Row::default() }
        .publish(settings)?;
    Ok(None)
}

fn measure(settings: &Settings, servers: &Servers, clients: usize) -> Result<Runs> {
    let insert = |at: &Member| http::load(settings, at.node.address, clients, Kind::Insert, &[]);
    let mut runs = Runs::default();
    for _ in 0..settings.runs {
        runs.ours.push(insert(&servers.leader)?);
        runs.alone.push(insert(&servers.alone)?.rate);
        runs.postgres.push(servers.postgres.pgbench(clients, settings.seconds)?.rate);
        let Some(mariadb) = &servers.mariadb else { continue };
        // mariadb-slap takes a number of rows, not a time, so it needs an estimate.
        let trial = || mariadb.slap(clients, clients + 32);
        let rate = runs.mariadb.last().copied().map_or_else(trial, Ok)?;
        runs.mariadb.push(mariadb.slap(clients, (rate * settings.seconds) as usize)?);
    }
    Ok(runs)
}

fn publish(settings: &Settings, servers: &Servers, clients: usize, runs: Runs) -> Result<()> {
    let (ours, sync) = (typical(runs.ours), settings.sync_label());
    let plural = if clients == 1 { "" } else { "s" };
    let beside = |baseline: &str, rates: &[f64]| {
        let row = Row {
            what: format!(
                "leader: inserts, one confirmed follower, {clients} client{plural}, {sync}"
            ),
            ours: per_second(ours.rate),
            baseline: format!("{} {baseline}", per_second(median(rates))),
            ratio: Some(ours.rate / median(rates)),
            notes: format!("p50 {:.2} p99 {:.2} ms", ours.p50, ours.p99),
        };
        row.publish(settings)
    };
    let postgres = format!("PostgreSQL {}, synchronous standby", servers.postgres.version);
    beside(&postgres, &runs.postgres)?;
    if let Some(MariaDb { version, .. }) = &servers.mariadb {
        let name = format!("MariaDB {version}, semi-synchronous, whose replica does not sync");
        beside(&name, &runs.mariadb)?;
    }
    beside("Syncline without followers", &runs.alone)
}
