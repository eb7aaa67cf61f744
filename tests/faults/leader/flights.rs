//! The flights of 2013 go through a leader with two followers and one behind them, while any node may be killed.
//!
//! ```text
//! n0 ──► n1 (wiped once) ──► n3
//!  └───► n2 (slow disk)
//! ```
//!
//! Each follower is also paused once. The load retries by idempotency key, so a lost or repeated statement shows in
//! the counts. In the end a script that shares no code with Syncline recounts each node's file.

use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::SeqCst;

use rusqlite::types::Value;
use rusqlite::{Connection, OpenFlags};
use serde_json::Value as Json;

use crate::support::client::run;
use crate::support::group::{Group, idempotency_key};
use crate::support::load::under_load;
use crate::support::process::Node;
use crate::support::{Random, SHIM, back_off, sized, wait_until};

const ROOT: &str = env!("CARGO_MANIFEST_DIR");
const SLOW: usize = 2;
const ROWS_A_STATEMENT: usize = 250;

/// Each table's name, and what follows its columns.
const TABLES: [(&str, &str); 5] = [
    ("airlines", ", PRIMARY KEY (carrier))"),
    ("airports", ", PRIMARY KEY (faa)) WITHOUT ROWID"),
    ("planes", ", PRIMARY KEY (tailnum))"),
    ("weather", ")"),
    ("flights", ")"),
];

/// What a second client does beside the load, through all nodes in turn.
const CHANGES: [&str; 3] = [
    "INSERT INTO log (what) VALUES (randomblob(12))",
    "UPDATE flights SET dep_delay = coalesce(dep_delay, 0) + 1 \
     WHERE rowid = (SELECT abs(random()) % max(rowid) + 1 FROM flights)",
    "DELETE FROM log WHERE n % 7 = 3",
];

/// The faults release the statements bit by bit, so that the load lasts as long as they do on any machine.
#[derive(Default)]
struct Load {
    statements: Vec<String>,
    released: AtomicUsize,
    done: AtomicUsize,
}

impl Load {
    /// Creates a table and adds the statements that fill it. Returns the number of rows.
    fn add_table(&mut self, group: &Group, (table, ending): (&str, &str)) -> usize {
        let file = fs::File::open(format!("{ROOT}/data/{table}.csv.gz")).unwrap();
        let mut reader = csv::Reader::from_reader(flate2::read::GzDecoder::new(file));
        let columns: Vec<_> =
            reader.headers().unwrap().iter().map(|name| format!("{name} NUMERIC")).collect();
        group.write(0, &format!("CREATE TABLE {table} ({}{ending}", columns.join(", ")));
        let records = reader.records().take(sized(2_000, 12_000, usize::MAX));
        let rows: Vec<_> = records.map(|record| row_literal(&record.unwrap())).collect();
        let insert = |rows: &[String]| format!("INSERT INTO {table} VALUES {}", rows.join(","));
        self.statements.extend(rows.chunks(ROWS_A_STATEMENT).map(insert));
        rows.len()
    }

    /// Tries the next statement. False if it failed or is not released yet.
    fn advance(&self, leader: SocketAddr) -> bool {
        let next = self.statements[..self.released.load(SeqCst)].get(self.done.load(SeqCst));
        let is_done = next.is_some_and(|sql| run(leader, sql, &[&idempotency_key(sql)]).is_ok());
        self.done.fetch_add(is_done.into(), SeqCst);
        is_done
    }

    /// Waits for so many statements, and lets the load run on into the next fault.
    fn run_to(&self, goal: usize) {
        self.released.store(self.statements.len().min(goal + 4), SeqCst);
        for count in self.done.load(SeqCst)..=goal {
            wait_until("the load goes on", || self.done.load(SeqCst) >= count);
        }
    }
}

fn row_literal(record: &csv::StringRecord) -> String {
    let literal = |text: &str| match text {
        "NA" => "NULL".into(),
        _ => format!("'{}'", text.replace('\'', "''")),
    };
    format!("({})", record.iter().map(literal).collect::<Vec<_>>().join(","))
}

#[derive(Debug, Clone, Copy)]
enum Fault {
    Kill(usize),
    Pause(usize),
    Wipe,
}

/// Every node is killed at least once.
fn random_faults(kills: usize) -> Vec<Fault> {
    let mut chance = Random::fresh();
    let mut faults: Vec<_> = (4..kills).map(|_| Fault::Kill(chance.below(4))).collect();
    for fault in (0..4).map(Fault::Kill).chain((1..4).map(Fault::Pause)) {
        faults.insert(chance.below(faults.len()), fault);
    }
    faults.insert(faults.len() / 2, Fault::Wipe);
    faults
}

/// Does not wait for the node, so the next fault may hit it while it starts, copies or catches up.
fn crash(group: &mut Group, i: usize) {
    assert_eq!(group.nodes[i].ended(), None, "n{i} exited by itself");
    group.nodes[i].kill();
    let slow_disk = [("LD_PRELOAD", SHIM.clone()), ("SHIM_DELAY_US", "50000".into())];
    group.nodes[i].start_with(if i == SLOW { &slow_disk } else { &[] });
}

fn inject(fault: Fault, group: &mut Group, load_more: impl FnOnce()) {
    match fault {
        Fault::Kill(i) => crash(group, i),
        Fault::Pause(i) => group.nodes[i].signal(libc::SIGSTOP),
        Fault::Wipe => {
            group.wipe(1, 0);
            group.nodes[1].start();
        }
    }
    load_more();
    if let Fault::Pause(i) = fault {
        group.nodes[i].signal(libc::SIGCONT);
    }
}

fn output_of(command: &mut Command) -> String {
    let output = command.output().unwrap();
    assert!(output.status.success(), "{command:?}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap().trim().into()
}

fn current_file(node: &Node) -> PathBuf {
    let number = fs::read_to_string(node.folder().join("main.copy")).unwrap_or_default();
    node.folder().join(match number.trim() {
        "" | "0" => "main.db".into(),
        number => format!("main.copy-{number}.db"),
    })
}

fn rows(file: &Path, table: &str) -> Vec<Vec<Value>> {
    let db = Connection::open_with_flags(file, OpenFlags::SQLITE_OPEN_READ_ONLY).unwrap();
    let mut select = db.prepare(&format!("SELECT * FROM {table} NOT INDEXED")).unwrap();
    let columns = select.column_count();
    let rows = select.query_map([], |row| (0..columns).map(|i| row.get(i)).collect());
    rows.unwrap().map(Result::unwrap).collect()
}

/// Returns the number of rows.
fn assert_same_rows(files: &[PathBuf], table: &str) -> usize {
    let expected = rows(&files[0], table);
    files[1..]
        .iter()
        .for_each(|file| assert!(rows(file, table) == expected, "{table} in {file:?}"));
    expected.len()
}

fn assert_recounted(files: &[PathBuf], position: &Json) {
    let python = std::env::var("SYNCLINE_PYTHON").unwrap_or_else(|_| "python3".into());
    let import = Command::new(&python).args(["-c", "import xxhash"]).output();
    if !import.is_ok_and(|output| output.status.success()) {
        return eprintln!("skipped: the recount, since {python} has no module xxhash");
    }
    for file in files {
        let text =
            output_of(Command::new(&python).arg(format!("{ROOT}/tests/recount.py")).arg(file));
        let recounted: Json = serde_json::from_str(&text).unwrap();
        assert_eq!(recounted["digest"], position["digest"], "{file:?}: {text}\n{position}");
    }
}

#[test]
fn the_flights_arrive_whole_on_killed_slow_paused_and_wiped_nodes() {
    let (mut group, mut load) = (Group::start(2), Load::default());
    group.add_follower(group.nodes[1].listen);
    group.wait_all_count(0);
    assert_eq!(group.replication(3)["source"], format!("http://{}", group.nodes[1].listen));
    let counts = TABLES.map(|table| load.add_table(&group, table));
    group.write(0, "CREATE TABLE log (n INTEGER PRIMARY KEY, what BLOB)");
    group.write(0, "CREATE INDEX flights_tailnum ON flights (tailnum)");
    crash(&mut group, SLOW);

    let (addresses, faults) = (group.addresses(), random_faults(sized(5, 12, 50)));
    let step = |client: usize, turn: usize| {
        let succeeded = match client {
            0 => load.advance(addresses[0]),
            _ => run(addresses[turn % 4], CHANGES[turn % 3], &[]).is_ok(),
        };
        if !succeeded {
            back_off();
        }
    };
    under_load(2, step, || {
        for (i, &fault) in faults.iter().enumerate() {
            eprintln!("{fault:?} after {} statements", load.done.load(SeqCst));
            let goal = load.statements.len() * (i + 1) / faults.len();
            inject(fault, &mut group, || load.run_to(goal));
        }
    });

    group.wait_all_count(0);
    let position = group.wait_equal();
    group.nodes.iter_mut().for_each(Node::kill);
    let files: Vec<_> = group.nodes.iter().map(current_file).collect();
    assert_eq!(TABLES.map(|(table, _)| assert_same_rows(&files, table)), counts);
    assert!(assert_same_rows(&files, "log") > 0, "the second client wrote nothing");
    assert_recounted(&files, &position);
}
