//! Three nodes lose their disks during transfers between tenants, and empty nodes restore all of them.

use std::collections::BTreeMap;
use std::path::Path;
use std::process::Command;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use super::tenants::{CLIENTS, Fleet, in_parallel, send};
use crate::node::wait_until;
use crate::table::Row;
use crate::{Result, Settings};

pub const MAX_TENANTS: usize = 300;
/// The rows that each tenant has before the transfers.
const ROWS: usize = 1000;
const TRANSFERS_PER_TENANT: usize = 10;
/// Several times `backup.every`, so that the backups have transfers even in a small run.
const MIN_LOAD: Duration = Duration::from_secs(5);
/// Losing a transfer that was acknowledged this long before the disaster fails the run.
const MAX_LOSS: Duration = Duration::from_secs(30);
const TIMEOUT: Duration = Duration::from_secs(600);

/// The two tenants of a transfer. Each gets the row `ROWS + transfer`.
fn sides(transfer: usize, tenants: usize) -> [usize; 2] {
    let from = transfer % tenants;
    [from, (from + 1 + transfer / tenants * 7 % (tenants - 1)) % tenants]
}

fn fill(fleet: &Fleet, tenant: usize) -> Result<()> {
    fleet.create(tenant)?;
    let numbers = format!("WITH n(i) AS (SELECT 0 UNION ALL SELECT i + 1 FROM n LIMIT {ROWS})");
    // At the node that has created the table.
    fleet.write(
        tenant + 1,
        tenant,
        &format!("INSERT INTO t {numbers} SELECT i, '{tenant}/' || i FROM n"),
    )
}

/// Kills all nodes under load. Returns how long before that each transfer was acknowledged.
fn transfer_until_killed(fleet: &Fleet, tenants: usize) -> Result<BTreeMap<usize, Duration>> {
    let next = AtomicUsize::new(0);
    let is_over = AtomicBool::new(false);
    let acknowledged = Mutex::new(Vec::new());
    let client = || {
        while !is_over.load(Ordering::Relaxed) {
            let transfer = next.fetch_add(1, Ordering::Relaxed);
            let id = ROWS + transfer;
            let mut body = json!({});
            for tenant in sides(transfer, tenants) {
                let sql = format!("INSERT INTO t VALUES ({id}, '{tenant}/{id}')");
                body["databases"][format!("tenant_{tenant}")] = json!([{"sql": sql}]);
            }
            let node = &fleet.nodes[transfer % fleet.nodes.len()];
            if send(node.address, "POST /v1/transactions", &body.to_string()).is_ok() {
                acknowledged.lock().expect("no client panics").push((transfer, Instant::now()));
            }
        }
    };
    let killed = thread::scope(|scope| {
        for _ in 0..CLIENTS {
            scope.spawn(client);
        }
        thread::sleep(MIN_LOAD);
        let enough = wait_until("the transfers", TIMEOUT, || {
            Ok(acknowledged.lock().expect("no client panics").len()
                >= tenants * TRANSFERS_PER_TENANT)
        });
        for node in &fleet.nodes {
            node.process.signal(libc::SIGKILL);
        }
        is_over.store(true, Ordering::Relaxed);
        enough.map(|_| Instant::now())
    })?;
    Ok(acknowledged.into_inner()?.into_iter().map(|(it, at)| (it, killed - at)).collect())
}

/// Checks every row of a tenant, and returns its transfers.
fn transfers_of(fleet: &Fleet, tenant: usize) -> Result<Vec<usize>> {
    // A write waits until a prepared part has ended.
    let request =
        json!({"stmt": {"sql": "UPDATE t SET body = body RETURNING id, body"}}).to_string();
    let line = format!("POST /tenant_{tenant}/v1/execute");
    let mut answer = Value::Null;
    wait_until("a write", TIMEOUT, || {
        answer = serde_json::from_str(&send(fleet.nodes[0].address, &line, &request)?)?;
        Ok(true)
    })?;
    let rows = answer["result"]["rows"].as_array().ok_or("no rows")?;
    let mut transfers = Vec::new();
    for row in rows {
        let id: usize = row[0]["value"].as_str().ok_or("no id")?.parse()?;
        if row[1]["value"] != format!("{tenant}/{id}") {
            return Err(format!("tenant {tenant} has the row {row}").into());
        }
        transfers.extend(id.checked_sub(ROWS));
    }
    if rows.len() != ROWS + transfers.len() {
        return Err(format!("tenant {tenant} lacks some of its first rows").into());
    }
    Ok(transfers)
}

/// The baseline: one copy of each tenant, with no regard to transactions.
fn seconds_one_by_one(settings: &Settings, backups: &Path) -> Result<f64> {
    let out = settings.fresh_dir()?;
    let began = Instant::now();
    for entry in std::fs::read_dir(backups)? {
        let entry = entry?;
        if entry.file_name().to_string_lossy().starts_with("tenant_") {
            let mut restore = Command::new(&settings.syncline);
            restore
                .arg("restore")
                .arg(entry.path())
                .arg("--to")
                .arg(out.path().join(entry.file_name()));
            let output = restore.output()?;
            if !output.status.success() {
                return Err(String::from_utf8_lossy(&output.stderr).into_owned().into());
            }
        }
    }
    Ok(began.elapsed().as_secs_f64())
}

pub fn run(settings: &Settings, tenants: usize) -> Result<()> {
    if tenants < 2 {
        return Err("a transfer needs two tenants".into());
    }
    let mut fleet = Fleet::start(settings, 3, true)?;
    in_parallel(0..tenants, |tenant| fill(&fleet, tenant))?;
    // A database closes only when its backup is complete.
    fleet.wait("all are closed", |placed| placed["open"] == 0)?;
    let mut lost = transfer_until_killed(&fleet, tenants)?;
    fleet.lose_disks()?;
    let baseline = seconds_one_by_one(settings, &fleet.backups())?;

    let began = Instant::now();
    fleet.spawn(settings)?;
    fleet.wait("all are restored", |placed| placed["databases"] == tenants)?;
    let seconds = began.elapsed().as_secs_f64();

    let mut restored = BTreeMap::<usize, Vec<usize>>::new();
    for tenant in 0..tenants {
        for transfer in transfers_of(&fleet, tenant)? {
            restored.entry(transfer).or_default().push(tenant);
        }
    }
    for (transfer, found) in &restored {
        let mut expected = sides(*transfer, tenants);
        expected.sort_unstable();
        if *found != expected {
            return Err(format!("transfer {transfer} is torn: {found:?} of {expected:?}").into());
        }
        lost.remove(transfer);
    }
    let oldest = lost.values().max().copied().unwrap_or_default();
    if oldest > MAX_LOSS || restored.is_empty() {
        return Err(format!("a transfer from {oldest:?} before the disaster is lost").into());
    }
    let row = Row {
        what: format!(
            "cluster: three empty nodes restore {tenants} tenants, {}",
            settings.sync_label()
        ),
        ours: format!("{seconds:.1} s"),
        baseline: format!("{baseline:.1} s `syncline restore --to` of each in turn"),
        ratio: Some(baseline / seconds),
        notes: format!(
            "{ROWS} rows and three copies each; {} transfers whole, none torn, {} of the last {:.1} s lost",
            restored.len(),
            lost.len(),
            oldest.as_secs_f64()
        ),
    };
    row.publish(settings)
}
