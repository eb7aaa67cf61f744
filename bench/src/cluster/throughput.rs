//! Durable inserts and linearizable reads at the leader. Our runs and a baseline's take turns.

use std::path::Path;

use super::etcd::Etcd;
use super::hiqlite::Hiqlite;
use super::trio::Trio;
use crate::http::{self, typical};
use crate::load::Kind;
use crate::table::{Row, median, per_second};
use crate::{Result, Settings, workload};

const CLIENTS: usize = 64;

pub fn run(settings: &Settings, hiqlite: &Path) -> Result<()> {
    let trio = Trio::start(settings, 1)?;
    trio.nodes[trio.leader()?].sql(&[workload::CREATE, &workload::series(http::ROWS)])?;
    let beside = |kind, name: &str, baseline: &mut dyn FnMut() -> Result<f64>| {
        let (mut ours, mut theirs) = (Vec::new(), Vec::new());
        for _ in 0..settings.runs {
            ours.push(http::load(
                settings,
                trio.nodes[trio.leader()?].address,
                CLIENTS,
                kind,
                &[],
            )?);
            theirs.push(baseline()?);
        }
        let (ours, theirs, what) = (
            typical(ours),
            median(&theirs),
            if kind == Kind::Insert { "inserts" } else { "linearizable reads" },
        );
        let row = Row {
            what: format!("cluster: {what}, {CLIENTS} clients, {}", settings.sync_label()),
            ours: per_second(ours.rate),
            baseline: format!("{} {name}", per_second(theirs)),
            ratio: Some(ours.rate / theirs),
            notes: format!("p50 {:.2} p99 {:.2} ms", ours.p50, ours.p99),
        };
        row.publish(settings)
    };
    let skip = |name: &str| {
        Row {
            what: format!("cluster: beside {name}"),
            notes: "skipped: it is not installed".into(),
            ..Row::default()
        }
        .publish(settings)
    };
    match Hiqlite::start(settings, hiqlite)? {
        Some(mut hiqlite) => beside(Kind::Insert, "hiqlite 0.15.3, immediate sync", &mut || {
            hiqlite.rate(settings, CLIENTS)
        })?,
        None => skip("hiqlite")?,
    }
    // Go makes its system calls itself, so the shim cannot delay etcd's syncs.
    if settings.delay_us > 0 {
        return Ok(());
    }
    let Some(etcd) = Etcd::start(settings)? else { return skip("etcd") };
    let name = format!("etcd {}", etcd.version);
    beside(Kind::Insert, &name, &mut || etcd.rate(settings, CLIENTS, true))?;
    beside(Kind::Linearizable, &name, &mut || etcd.rate(settings, CLIENTS, false))
}
