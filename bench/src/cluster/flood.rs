//! A tenant's latency at one node: alone, and beside a tenant that floods connections, locks and disk.

use std::net::SocketAddr;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::thread;
use std::time::{Duration, Instant};

use serde_json::json;

use super::tenants::send;
use crate::node::Node;
use crate::table::{Row, medians};
use crate::{Result, Settings};

const CONFIG: &str = "[limits]\nconnections = 128\n[template]\nmax_size = '16MiB'\nlog.keep_size = '16MiB'\n[databases.main]\n";
/// Twice the node's connections.
const LOCK_WAITERS: u32 = 256;
const WRITERS: usize = 8;
/// A refused client tries again after this time. Without it, the load generator would take the node's cores.
const RETRY_AFTER: Duration = Duration::from_millis(250);
const LOCK: &str = "POST /v1/databases/busy/locks/job";

fn execute(node: SocketAddr, tenant: &str, sql: &str) -> Result<String> {
    send(node, &format!("POST /{tenant}/v1/execute"), &json!({"stmt": {"sql": sql}}).to_string())
}

/// In milliseconds. Each request has a new connection, and any failure ends the benchmark.
fn quiet_p99(settings: &Settings, node: SocketAddr) -> Result<f64> {
    let end = Instant::now() + 3 * settings.duration();
    let mut times = Vec::new();
    while times.is_empty() || Instant::now() < end {
        for sql in ["INSERT INTO t VALUES (1)", "SELECT max(rowid) FROM t"] {
            let began = Instant::now();
            execute(node, "quiet", sql)?;
            times.push(began.elapsed());
        }
        thread::sleep(Duration::from_millis(2));
    }
    times.sort_unstable();
    Ok(times[times.len() * 99 / 100].as_secs_f64() * 1000.0)
}

/// Returns the p99 alone and beside the flood, and how often connections and growth were refused.
fn measure(settings: &Settings) -> Result<[f64; 4]> {
    let dir = settings.fresh_dir()?;
    let node = Node::start(settings, dir.path(), Some(CONFIG))?;
    let address = node.address;
    for tenant in ["busy", "quiet"] {
        send(node.admin, &format!("PUT /v1/databases/{tenant}"), "")?;
        execute(address, tenant, "CREATE TABLE t (body)")?;
    }
    send(address, LOCK, r#"{"owner": "holder", "ttl": "10m"}"#)?;
    let alone = quiet_p99(settings, address)?;

    let is_over = AtomicBool::new(false);
    let refusals = ["CONNECTIONS_FULL", "DATABASE_FULL"].map(|code| (code, AtomicU64::new(0)));
    let repeat = &|request: &dyn Fn() -> Result<String>| {
        while !is_over.load(Relaxed) {
            let Err(error) = request() else { continue };
            for (code, count) in &refusals {
                count.fetch_add(error.to_string().contains(code).into(), Relaxed);
            }
            thread::sleep(RETRY_AFTER);
        }
    };
    let beside = thread::scope(|scope| {
        for n in 0..LOCK_WAITERS {
            let body = json!({"owner": n.to_string(), "wait": "1m"}).to_string();
            scope.spawn(move || repeat(&|| send(address, LOCK, &body)));
            thread::sleep(RETRY_AFTER / LOCK_WAITERS);
        }
        for _ in 0..WRITERS {
            scope.spawn(|| {
                repeat(&|| execute(address, "busy", "INSERT INTO t VALUES (randomblob(65536))"))
            });
        }
        let beside = quiet_p99(settings, address);
        is_over.store(true, Relaxed);
        // This kills the node, which ends the waits.
        drop(node);
        beside
    })?;
    let [connections, growth] = refusals.map(|(_, count)| count.into_inner() as f64);
    Ok([alone, beside, connections, growth])
}

pub fn run(settings: &Settings) -> Result<()> {
    let [alone, beside, connections, growth] = medians(settings, || measure(settings))?;
    let row = Row {
        what: format!(
            "cluster: a tenant beside one that floods its node, {}",
            settings.sync_label()
        ),
        ours: format!("p99 {beside:.2} ms"),
        baseline: format!("p99 {alone:.2} ms alone"),
        ratio: Some(alone / beside),
        notes: format!(
            "{:.1} times as long, and none failed; the other tenant was refused {connections} connections and {growth} writes",
            beside / alone
        ),
    };
    row.publish(settings)
}
