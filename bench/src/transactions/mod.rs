//! Transactions of several requests beside PostgreSQL under pgbench: on one node, and under `quorum` beside a synchronous
//! standby. Both sides pay for their clients on the same cores, over TCP on loopback, and their runs take turns.

pub mod background;
mod clients;
pub mod floor;
pub mod steady;
mod workload;

use std::net::{SocketAddr, TcpListener};
use std::path::PathBuf;

use self::clients::{Figures, Load};
use self::workload::{MORE_TABLES, SQLITE_CHECK, Workload, sqlite_setup};
use crate::cluster::trio::Trio;
use crate::leader::proxy::Proxy;
use crate::node::Node;
use crate::postgres::{DEFAULT, Postgres};
use crate::previous::Pair;
use crate::table::{Row, median};
use crate::{Result, Settings};

/// Which measurements to take.
#[derive(clap::Args)]
pub struct Args {
    /// Only the rows whose name contains all of these. `|` separates alternatives, as in `one node;inserts|point reads`.
    #[arg(long, value_delimiter = ';')]
    only: Vec<String>,
    /// As pgbench's: 100,000 accounts each.
    #[arg(long, default_value_t = 8)]
    scale: u64,
    /// Another version of Syncline, whose serial transactions are measured too.
    #[arg(long)]
    previous: Option<PathBuf>,
}

impl Args {
    /// The selected rows of a case: the name of each, and its BEGIN.
    fn rows(&self, case: Case, is_cluster: bool) -> Vec<(String, &'static str)> {
        let title = case.title(is_cluster);
        let mut rows = match case.workload.is_interactive() {
            true => vec![
                (format!("{title}, serial"), case.serial_begin()),
                (format!("{title}, concurrent"), "BEGIN CONCURRENT"),
            ],
            false => vec![(title, case.serial_begin())],
        };
        rows.retain(|(name, _)| {
            self.only.iter().all(|choices| choices.split('|').any(|text| name.contains(text)))
        });
        rows
    }
}

#[derive(Clone, Copy, PartialEq)]
enum Route {
    Http,
    Websocket,
    Follower,
    /// To the leader, through a proxy that only copies bytes: what a second hop costs without a follower's work.
    Proxy,
}

#[derive(Clone, Copy)]
struct Case {
    workload: Workload,
    clients: usize,
    route: Route,
}

impl Case {
    /// A serial transaction that reads first would need retries, unless it takes the writer at once.
    fn serial_begin(&self) -> &'static str {
        if self.workload == Workload::HotRow { "BEGIN IMMEDIATE" } else { "BEGIN" }
    }

    fn title(&self, is_cluster: bool) -> String {
        let place = if is_cluster { "`quorum`" } else { "one node" };
        let plural = if self.clients == 1 { "" } else { "s" };
        let route = match self.route {
            Route::Http => "",
            Route::Websocket => " over WebSocket",
            Route::Follower => " through a follower",
            Route::Proxy => " through a TCP proxy",
        };
        format!("{place}, {}, {} client{plural}{route}", self.workload.title(), self.clients)
    }
}

fn cases(settings: &Settings, is_cluster: bool) -> Vec<Case> {
    let over_http = |workload, clients| Case { workload, clients, route: Route::Http };
    let mut cases = Vec::new();
    for workload in [Workload::Tpcb, Workload::Simple, Workload::Thinking] {
        cases.extend([over_http(workload, 16), over_http(workload, 64)]);
    }
    cases.extend([Workload::HotRow, Workload::Order, Workload::Batch].map(|it| over_http(it, 16)));
    cases.extend([over_http(Workload::Tpcb, 1), over_http(Workload::Insert, 1)]);
    cases.push(Case { route: Route::Websocket, ..over_http(Workload::Tpcb, 16) });
    if is_cluster {
        for route in [Route::Follower, Route::Proxy] {
            cases.push(Case { route, ..over_http(Workload::Tpcb, 16) });
        }
    }
    if settings.delay_us == 0 {
        cases.push(over_http(Workload::Read, 16));
    }
    cases
}

/// Syncline, with the tables.
enum Site {
    Node(Node, #[expect(dead_code, reason = "it keeps the files")] tempfile::TempDir),
    Cluster(Trio),
}

impl Site {
    fn start(settings: &Settings, is_cluster: bool, scale: u64) -> Result<Site> {
        let site = if is_cluster {
            Site::Cluster(Trio::start(settings, 1)?)
        } else {
            let dir = settings.fresh_dir()?;
            Site::Node(Node::start(settings, dir.path(), None)?, dir)
        };
        let leader = site.node(Route::Http)?;
        for sql in sqlite_setup(scale) {
            leader.sql(&[&sql])?;
        }
        Ok(site)
    }

    fn node(&self, route: Route) -> Result<&Node> {
        Ok(match self {
            Site::Node(node, _) => node,
            Site::Cluster(trio) => {
                &trio.nodes[(trio.leader()? + usize::from(route == Route::Follower)) % 3]
            }
        })
    }

    fn hot_row(&self) -> Result<usize> {
        let answer: serde_json::Value =
            serde_json::from_str(&self.node(Route::Http)?.sql(&["SELECT n FROM hot"])?)?;
        let value = &answer["results"][0]["response"]["result"]["rows"][0][0]["value"];
        Ok(value.as_str().ok_or("no hot row")?.parse()?)
    }

    fn measure(
        &self,
        settings: &Settings,
        case: Case,
        begin: &'static str,
        scale: u64,
    ) -> Result<Figures> {
        let mut address: SocketAddr = self.node(case.route)?.address;
        if case.route == Route::Proxy {
            let listener = TcpListener::bind("127.0.0.1:0")?;
            let leader = std::mem::replace(&mut address, listener.local_addr()?);
            Proxy::start(listener, leader);
        }
        let Case { workload, clients, route } = case;
        let over_websocket = route == Route::Websocket;
        let before = self.hot_row()?;
        let load = Load { address, clients, workload, begin, over_websocket, scale };
        let figures = clients::run(load, settings.duration())?;
        if workload == Workload::HotRow && self.hot_row()? != before + figures.latencies.len() {
            return Err("the hot row has lost an update".into());
        }
        Ok(figures)
    }

    fn check(&self) -> Result<()> {
        let answer = self.node(Route::Http)?.sql(&[SQLITE_CHECK])?;
        match answer.contains(r#""value":"1""#) {
            true => Ok(()),
            false => Err(format!("the sums do not agree: {answer}").into()),
        }
    }
}

/// PostgreSQL, with the tables.
fn start_postgres(settings: &Settings, scale: u64) -> Result<Postgres> {
    let postgres = Postgres::start(settings)?;
    postgres.pgbench_initialize(scale)?;
    postgres.psql(DEFAULT, &MORE_TABLES.join("; ").replace("KEY_TYPE", "bigserial"))?;
    Ok(postgres)
}

/// All that one table of cases runs against.
struct Sides {
    ours: Site,
    previous: Option<Site>,
    postgres: Postgres,
    _standby: Option<Postgres>,
}

/// The `transactions` command.
pub fn run(settings: &Settings, args: &Args) -> Result<()> {
    for is_cluster in [false, true] {
        let mut cases = cases(settings, is_cluster);
        cases.retain(|case| !args.rows(*case, is_cluster).is_empty());
        if cases.is_empty() {
            continue;
        }
        let postgres = start_postgres(settings, args.scale)?;
        let standby = is_cluster.then(|| postgres.synchronous_standby(settings)).transpose()?;
        let previous = args.previous.clone().map(|syncline| {
            Site::start(&Settings { syncline, ..settings.clone() }, is_cluster, args.scale)
        });
        let ours = Site::start(settings, is_cluster, args.scale)?;
        let sides = Sides { ours, previous: previous.transpose()?, postgres, _standby: standby };
        for case in cases {
            compare(settings, &sides, case, &args.rows(case, is_cluster), args.scale)?;
        }
        sides.ours.check()?;
    }
    Ok(())
}

/// TPC-B and `pgbench -N` on one node of each version.
pub fn compare_versions(pair: &Pair, scale: u64) -> Result<()> {
    let [settings, previous] = &pair.sides;
    let sites = [Site::start(settings, false, scale)?, Site::start(previous, false, scale)?];
    let concurrent = ("concurrent", "BEGIN CONCURRENT");
    for workload in [Workload::Tpcb, Workload::Simple] {
        for (clients, (mode, begin)) in
            [(16, concurrent), (64, concurrent), (16, ("serial", "BEGIN"))]
        {
            let case = Case { workload, clients, route: Route::Http };
            let [rates, conflicts, least_served] = pair.medians(|side| {
                let figures = sites[side].measure(settings, case, begin, scale)?;
                Ok([figures.rate, figures.conflict_share * 100.0, figures.least_served])
            })?;
            let notes = format!(
                "{:.2} % conflicts (was {:.2}); least-served client {:.2} × the mean (was {:.2})",
                conflicts[0], conflicts[1], least_served[0], least_served[1]
            );
            let what = format!("previous: {}, {mode}", case.title(false));
            Row { notes, ..Row::rates(settings, &what, rates, "") }.publish(settings)?;
        }
    }
    sites.iter().try_for_each(Site::check)
}

fn compare(
    settings: &Settings,
    sides: &Sides,
    case: Case,
    rows: &[(String, &'static str)],
    scale: u64,
) -> Result<()> {
    let serial = case.serial_begin();
    let mut modes: Vec<_> = rows.iter().map(|(name, begin)| (name, *begin, Vec::new())).collect();
    let script = case.workload.pgbench_script(scale);
    let mut theirs = Vec::new();
    let mut previous = Vec::new();
    for _ in 0..settings.runs {
        for (_, begin, runs) in &mut modes {
            runs.push(sides.ours.measure(settings, case, begin, scale)?);
        }
        theirs.push(sides.postgres.pgbench_script(&script, case.clients, settings.seconds)?.rate);
        if let Some(site) = &sides.previous {
            previous.push(site.measure(settings, case, serial, scale)?.rate);
        }
    }

    let mut serial_rate = None;
    for (name, begin, mut runs) in modes {
        runs.sort_by(|a, b| a.rate.total_cmp(&b.rate));
        let Figures { rate, conflict_share, mut latencies, .. } =
            runs.swap_remove((runs.len() - 1) / 2);
        let mut notes =
            format!("p50 {:.1} p99 {:.1} ms", latencies.quantile(0.5), latencies.quantile(0.99));
        match serial_rate.replace(rate) {
            Some(serial) => {
                notes += &format!(
                    "; {:.2} % conflicts; {:.2} × serial",
                    conflict_share * 100.0,
                    rate / serial
                );
            }
            None if previous.is_empty() || begin != serial => {}
            None => notes += &format!("; {:.2} × the last release", rate / median(&previous)),
        }
        let what = format!("transactions: {name}");
        let row = Row::rates(settings, &what, [rate, median(&theirs)], "PostgreSQL");
        Row { notes, ..row }.publish(settings)?;
    }
    Ok(())
}
