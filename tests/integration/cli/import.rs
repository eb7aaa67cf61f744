//! `import` against running nodes: what goes in is what plain SQLite would hold, whichever process is killed.

use std::io::{Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Child, Output, Stdio};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use rusqlite::Connection;

use crate::support::peers::Site;
use crate::support::process::{Node, execute};
use crate::support::program::command;
use crate::support::{Random, repository, wait_until};

/// A writer on `main.db` in a folder of its own.
pub(super) fn node(dir: &Path) -> Node {
    let mut node = Node::new(dir, "w", "role = \"writer\"\nbacking = \"sqlite:main.db\"");
    node.start();
    node.wait_ready();
    node
}

fn url(node: &Node) -> String {
    format!("http://{}", node.listen)
}

pub(super) fn import(node: &Node, arguments: &[&str]) -> Output {
    command(&[&["import", &url(node)], arguments].concat()).output().unwrap()
}

/// An import that must succeed; what it printed, on both.
pub(super) fn imported(node: &Node, arguments: &[&str]) -> String {
    let output = import(node, arguments);
    let text = said(&output);
    assert_eq!(output.status.code(), Some(0), "{arguments:?}: {text}");
    text
}

pub(super) fn said(output: &Output) -> String {
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    text(&output.stdout) + &text(&output.stderr)
}

fn file(dir: &Path, name: &str, content: impl AsRef<[u8]>) -> String {
    let path = dir.join(name);
    std::fs::write(&path, content).unwrap();
    path.to_str().unwrap().to_owned()
}

/// A node's file and another, side by side.
fn beside(node: &Node, other: &Path) -> Connection {
    let both = Connection::open(node.folder().join("main.db")).unwrap();
    both.execute("ATTACH ?1 AS other", [other.to_str().unwrap()]).unwrap();
    both
}

/// Whether a table holds the same rows on both sides, each value with its type; with rowids if asked.
fn assert_same(both: &Connection, table: &str, rowids: bool) {
    let columns: Vec<String> = both
        .prepare(&format!("SELECT name FROM pragma_table_xinfo('{table}')"))
        .unwrap()
        .query_map([], |row| row.get::<_, String>(0))
        .unwrap()
        .map(|name| name.map(|name| format!("typeof(\"{name}\"), \"{name}\"")).unwrap())
        .collect();
    let rowid = if rowids { "rowid, " } else { "" };
    let cells = format!("{rowid}{}", columns.join(", "));
    let rows = |schema: &str| {
        format!("SELECT {cells}, count(*) FROM {schema}.\"{table}\" GROUP BY {cells}")
    };
    for (a, b) in [("main", "other"), ("other", "main")] {
        let sql = format!("SELECT count(*) FROM ({} EXCEPT {})", rows(a), rows(b));
        let differ: i64 = both.query_row(&sql, [], |row| row.get(0)).unwrap();
        assert_eq!(differ, 0, "{table}: rows in {a} that {b} lacks");
    }
}

fn count(node: &Node, table: &str) -> i64 {
    let rows = execute(node.listen, &format!("SELECT count(*) FROM \"{table}\""), &[]).unwrap();
    rows["rows"][0][0]["value"].as_str().unwrap().parse().unwrap()
}

/// Nothing of an import's own is left behind.
fn assert_tidy(node: &Node) {
    let left = execute(node.listen, "SELECT * FROM unfinished_imports", &[]).unwrap_err();
    assert!(left.contains("no such table"), "{left}");
}

fn flights() -> PathBuf {
    repository("data/flights.csv.gz")
}

/// The twin: the same texts given to plain SQLite, which makes of them what the columns say.
fn twin(path: &Path, create: &str, csv: impl Read) {
    let mut db = Connection::open(path).unwrap();
    db.execute_batch("PRAGMA synchronous = OFF").unwrap();
    db.execute_batch(create).unwrap();
    let transaction = db.transaction().unwrap();
    let mut reader = csv::Reader::from_reader(csv);
    let columns = vec!["?"; reader.headers().unwrap().len()].join(",");
    {
        let mut insert = transaction.prepare(&format!("INSERT INTO t VALUES ({columns})")).unwrap();
        for record in reader.records() {
            let record = record.unwrap();
            let cells =
                record.iter().map(|cell| (cell != "NA" && !cell.is_empty()).then_some(cell));
            insert.execute(rusqlite::params_from_iter(cells)).unwrap();
        }
    }
    transaction.commit().unwrap();
}

fn create_of(node: &Node, table: &str) -> String {
    let sql = format!("SELECT sql FROM sqlite_schema WHERE name = '{table}'");
    let rows = execute(node.listen, &sql, &[]).unwrap();
    rows["rows"][0][0]["value"].as_str().unwrap().to_owned()
}

/// All flights of 2013, gzipped: types found, NA as NULL, every value as plain SQLite stores it.
#[test]
#[ignore = "its size is the point: ./test --ci"]
fn all_flights_are_what_plain_sqlite_makes_of_them() {
    let dir = tempfile::tempdir().unwrap();
    let node = node(dir.path());
    let said = imported(
        &node,
        &["--csv", flights().to_str().unwrap(), "--table", "t", "--null", "NA", "--json"],
    );
    let summary: serde_json::Value = serde_json::from_str(said.trim()).unwrap();
    assert_eq!((&summary["type"], &summary["rows"]), (&"summary".into(), &336_776.into()));
    let create = create_of(&node, "t");
    for column in ["\"dep_time\" INTEGER", "\"tailnum\" TEXT", "\"time_hour\" TEXT"] {
        assert!(create.contains(column), "{create}");
    }
    let other = dir.path().join("twin.db");
    let csv = flate2::read::GzDecoder::new(std::fs::File::open(flights()).unwrap());
    twin(&other, &create, csv);
    assert_same(&beside(&node, &other), "t", true);
    assert_tidy(&node);
}

/// A table of 6,000 rows with what is hard to carry: quotes, line ends, NULL beside empty, reals, large integers.
fn hard(rows: usize) -> String {
    let mut csv = String::from("id,name,price,note\n");
    for n in 0..rows {
        let name = if n % 3 == 0 { format!("\"a \"\"{n}\"\"\nb\"") } else { format!("ü{n}") };
        let price = if n % 7 == 0 { "NA".into() } else { format!("{}.25", n * 3) };
        let big = i64::MAX - n as i64;
        csv.push_str(&format!("{n},{name},{price},{big}\n"));
    }
    csv
}

/// A line to the node that lets some answers through and holds the others: as long as it does, an import over it
/// is under way and cannot end, however fast or slow the machine is.
struct HeldLine {
    url: String,
    gate: Arc<Mutex<Gate>>,
}

#[derive(Default)]
struct Gate {
    /// How many answers may still pass.
    left: usize,
    /// Whether one waits.
    holds: bool,
}

impl HeldLine {
    fn to(node: &Node) -> HeldLine {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let line = HeldLine { url, gate: Arc::default() };
        let (gate, node) = (line.gate.clone(), node.listen);
        std::thread::spawn(move || {
            for client in listener.incoming() {
                carry_held(client.unwrap(), TcpStream::connect(node).unwrap(), gate.clone());
            }
        });
        line
    }

    /// Lets so many answers pass, and waits until the next one is held.
    fn pass(&self, answers: usize) {
        *self.gate.lock().unwrap() = Gate { left: answers, holds: false };
        wait_until("an answer is held", || self.gate.lock().unwrap().holds);
    }
}

/// Copies one connection, and lets an answer wait where none may pass.
fn carry_held(mut client: TcpStream, mut server: TcpStream, gate: Arc<Mutex<Gate>>) {
    let (mut from_client, mut to_server) =
        (client.try_clone().unwrap(), server.try_clone().unwrap());
    std::thread::spawn(move || drop(std::io::copy(&mut from_client, &mut to_server)));
    std::thread::spawn(move || {
        let mut piece = vec![0; 1 << 20];
        while let Ok(size @ 1..) = server.read(&mut piece) {
            while !may_pass(&gate) {
                std::thread::sleep(Duration::from_millis(1));
            }
            if client.write_all(&piece[..size]).is_err() {
                break;
            }
        }
        drop(client.shutdown(Shutdown::Both));
    });
}

fn may_pass(gate: &Mutex<Gate>) -> bool {
    let mut gate = gate.lock().unwrap();
    gate.holds = gate.left == 0;
    gate.left = gate.left.saturating_sub(1);
    !gate.holds
}

/// Whom a kill meets.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Victim {
    Node,
    Import,
    Both,
}

fn kill(victim: Victim, node: &mut Node, import: &mut Child) {
    if victim != Victim::Import {
        node.kill();
    }
    if victim != Victim::Node {
        import.kill().unwrap();
    }
    if victim != Victim::Import {
        node.start();
        node.wait_ready();
    }
}

fn started_import(url: &str, arguments: &[&str]) -> Child {
    command(&[&["import", url], arguments].concat())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap()
}

/// How an import that met a kill ended: none, if its end is of the kill.
fn ended(import: Child) -> Option<String> {
    let output = import.wait_with_output().unwrap();
    let text = said(&output);
    match output.status.code() {
        Some(0) => Some(text),
        // Killed; or the node was, before the import had begun.
        None | Some(3) => None,
        Some(2) if text.contains("UNREACHABLE") => None,
        Some(1) if text.contains("NOT_READY") => None,
        code => panic!("{code:?}: {text}"),
    }
}

/// Runs an import again and again, and kills it, or the node, or both: first where it is held under way, then at
/// random moments until it comes to its end.
fn through_kills(node: &mut Node, arguments: &[&str]) {
    for victim in [Victim::Import, Victim::Both, Victim::Node] {
        let line = HeldLine::to(node);
        let mut import = started_import(&line.url, arguments);
        line.pass(12);
        assert_under_way(node);
        kill(victim, node, &mut import);
        if victim == Victim::Node {
            // It lives, and goes on by itself.
            line.pass(4);
            assert_under_way(node);
            kill(Victim::Import, node, &mut import);
        }
        let said = ended(import);
        assert!(said.is_none(), "it was held, and came to its end: {said:?}");
    }
    through_random_kills(node, arguments);
}

fn through_random_kills(node: &mut Node, arguments: &[&str]) {
    let mut chance = Random::fresh();
    for attempt in 0..200 {
        let mut import = started_import(&url(node), arguments);
        // Later attempts are left alone for longer: they end, on a slow machine too.
        let moment = chance.below(150 << (attempt / 15).min(9));
        std::thread::sleep(Duration::from_millis(moment));
        let victim = [Victim::Node, Victim::Import, Victim::Both][chance.below(3)];
        kill(victim, node, &mut import);
        if ended(import).is_some() {
            return;
        }
    }
    panic!("it never came to its end");
}

/// Some of it is in, and its place is kept.
fn assert_under_way(node: &Node) {
    let rows = execute(node.listen, "SELECT place FROM unfinished_imports", &[]).unwrap();
    let places: Vec<&str> = rows["rows"]
        .as_array()
        .unwrap()
        .iter()
        .filter_map(|row| row[0]["value"].as_str())
        .collect();
    assert!(matches!(places[..], [place] if !place.starts_with("0.")), "{places:?}");
}

/// Killed at either end at random moments and started again: nothing is lost, nothing comes twice.
#[test]
fn a_csv_import_that_is_killed_goes_on_where_it_was() {
    let dir = tempfile::tempdir().unwrap();
    let mut node = node(dir.path());
    let csv = hard(6_000);
    let path = file(dir.path(), "hard.csv", &csv);
    let arguments = ["--csv", &path, "--table", "t", "--null", "NA", "--batch", "4KiB"];
    through_kills(&mut node, &arguments);
    let other = dir.path().join("twin.db");
    twin(&other, &create_of(&node, "t"), csv.as_bytes());
    assert_same(&beside(&node, &other), "t", false);
    assert_tidy(&node);
}

/// A line to the node on which answers are lost now and then; how many were.
fn lossy_line(node: &Node) -> (String, Arc<AtomicUsize>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let lost = Arc::new(AtomicUsize::new(0));
    let (count, node) = (lost.clone(), node.listen);
    std::thread::spawn(move || {
        let mut chance = Random::fresh();
        for client in listener.incoming() {
            let (mut client, mut server) = (client.unwrap(), TcpStream::connect(node).unwrap());
            let (mut from_client, mut to_server) =
                (client.try_clone().unwrap(), server.try_clone().unwrap());
            std::thread::spawn(move || drop(std::io::copy(&mut from_client, &mut to_server)));
            // The node has done what was asked when its answer comes; so many of them arrive.
            let answers = chance.below(8);
            let count = count.clone();
            std::thread::spawn(move || {
                let mut piece = vec![0; 1 << 20];
                for n in 0.. {
                    let Ok(size @ 1..) = server.read(&mut piece) else { break };
                    if n == answers {
                        count.fetch_add(1, Ordering::Relaxed);
                        break;
                    }
                    client.write_all(&piece[..size]).unwrap();
                }
                drop(client.shutdown(Shutdown::Both));
            });
        }
    });
    (url, lost)
}

/// The node does what it is asked, and the response is lost: sent again, it must count once.
#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_transaction_whose_answer_is_lost_counts_once() {
    let dir = tempfile::tempdir().unwrap();
    let node = node(dir.path());
    let (line, lost) = lossy_line(&node);
    let csv = hard(2_000);
    let path = file(dir.path(), "hard.csv", &csv);
    let arguments =
        ["import", &line, "--csv", &path, "--table", "t", "--null", "NA", "--batch", "4KiB"];
    // Where nothing is in yet, an answer that is lost ends it.
    let done = (0..50).any(|_| command(&arguments).output().unwrap().status.success());
    assert!(done && lost.load(Ordering::Relaxed) > 5, "{done}, {lost:?} answers were lost");
    let other = dir.path().join("twin.db");
    twin(&other, &create_of(&node, "t"), csv.as_bytes());
    assert_same(&beside(&node, &other), "t", false);
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_transaction_that_no_follower_confirms_is_unknown_and_counts_once() {
    let site = Site::new();
    let mut leader = site.leader("");
    leader.reconfigure("busy_timeout = '30s'", "busy_timeout = '5s'");
    leader.restart();
    let mut follower = site.follower("b", &leader, "");
    leader.wait_counted(1);
    let rows: String = (0..40).map(|id| format!("{id},{}\n", "x".repeat(1000))).collect();
    let path = file(&site.path(""), "rows.csv", format!("id,v\n{rows}"));
    let arguments = ["--csv", &path, "--table", "t", "--batch", "4KiB"];

    let line = HeldLine::to(&leader);
    let running = started_import(&line.url, &arguments);
    while count(&leader, "t") == 0 {
        line.pass(1);
    }
    follower.stop();
    line.gate.lock().unwrap().left = usize::MAX;
    let output = running.wait_with_output().unwrap();
    let text = said(&output);
    assert_eq!(output.status.code(), Some(3), "{text}");
    assert!(text.contains("the next transaction") && !text.contains("refused"), "{text}");

    follower.restart();
    assert_eq!(leader.write(100, "syncline-timeout: 30s").code, "");
    imported(&leader, &arguments);
    assert_eq!(count(&leader, "t"), 41);
}

const SCHEMA: &str = include_str!("../../support/every_kind.sql");

/// What a whole database is: every row of every table, the schema's texts, the counters.
#[test]
fn a_sqlite_file_comes_in_whole_whichever_process_is_killed() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("source.db");
    Connection::open(&path).unwrap().execute_batch(SCHEMA).unwrap();
    let mut node = node(dir.path());
    let arguments = ["--sqlite", path.to_str().unwrap(), "--batch", "4KiB"];
    through_kills(&mut node, &arguments);
    let both = beside(&node, &path);
    for (table, rowids) in [
        ("plain", true),
        ("parent", true),
        ("child", true),
        ("two keys", false),
        ("strict", true),
        ("empty", true),
        ("fired", true),
        ("sqlite_sequence", false),
    ] {
        assert_same(&both, table, rowids);
    }
    let oids = |schema: &str| -> Vec<(i64, String)> {
        let sql = format!("SELECT oid, \"rowid\" FROM {schema}.keyed ORDER BY oid");
        let mut rows = both.prepare(&sql).unwrap();
        rows.query_map([], |row| Ok((row.get(0)?, row.get(1)?)))
            .unwrap()
            .map(Result::unwrap)
            .collect()
    };
    assert_eq!(oids("main"), oids("other"));
    let schema = |schema: &str| -> Vec<String> {
        let sql = format!(
            "SELECT sql FROM {schema}.sqlite_schema WHERE sql IS NOT NULL AND name NOT LIKE '\\_syncline%' \
             ESCAPE '\\' AND name NOT LIKE 'sqlite%' ORDER BY name"
        );
        let mut rows = both.prepare(&sql).unwrap();
        rows.query_map([], |row| row.get(0)).unwrap().map(Result::unwrap).collect()
    };
    assert_eq!(schema("main"), schema("other"));
    let version = execute(node.listen, "PRAGMA user_version", &[]).unwrap();
    assert_eq!(version["rows"][0][0]["value"], "42");
    assert_tidy(&node);
    let again = import(&node, &arguments[..2]);
    assert_eq!(again.status.code(), Some(2));
    assert!(said(&again).contains("IMPORT_TABLE_EXISTS"), "{}", said(&again));
    assert_eq!(count(&node, "parent"), 2);
}

#[test]
fn a_file_that_sync_has_made_is_imported_without_the_state_of_sync() {
    let dir = tempfile::tempdir().unwrap();
    let node = node(dir.path());
    let [old, made] = ["old.db", "made.db"].map(|name| file(dir.path(), name, ""));
    let rows = "CREATE TABLE t (id INTEGER PRIMARY KEY); INSERT INTO t VALUES (1), (2)";
    Connection::open(&old).unwrap().execute_batch(rows).unwrap();
    let synced = command(&["sync", &old, &made, "--create"]).output().unwrap();
    assert!(synced.status.success(), "{}", said(&synced));
    assert!(Connection::open(&made).unwrap().table_exists(None, "_syncline_sync").unwrap());
    imported(&node, &["--sqlite", &made]);
    assert_eq!(count(&node, "t"), 2);
}

/// Asked of a reader, an import goes on to the writer: its settings and its place, too.
#[test]
fn a_reader_sends_an_import_to_its_writer() {
    let dir = tempfile::tempdir().unwrap();
    let writer = node(dir.path());
    let backing = writer.folder().join("main.db");
    let mut reader = Node::new(
        dir.path(),
        "r",
        &format!("role = \"reader\"\nbacking = \"sqlite:{}\"", backing.display()),
    );
    reader.start();
    reader.wait_ready();
    let path = dir.path().join("source.db");
    Connection::open(&path).unwrap().execute_batch(SCHEMA).unwrap();
    imported(&reader, &["--sqlite", path.to_str().unwrap(), "--batch", "16KiB"]);
    let csv = file(dir.path(), "x.csv", hard(500));
    imported(&reader, &["--csv", &csv, "--table", "t", "--null", "NA", "--batch", "4KiB"]);
    assert_same(&beside(&writer, &path), "child", true);
    assert_eq!((count(&writer, "plain"), count(&writer, "t")), (5_007, 500));
    assert_tidy(&writer);
}

#[test]
fn what_cannot_come_from_a_sqlite_file_is_refused_before_anything_is_written() {
    let dir = tempfile::tempdir().unwrap();
    let node = node(dir.path());
    let source = |name: &str, sql: &str| {
        let path = dir.path().join(name);
        Connection::open(&path).unwrap().execute_batch(sql).unwrap();
        path.to_str().unwrap().to_owned()
    };
    let words = source(
        "fts.db",
        "CREATE VIRTUAL TABLE words USING fts4(w, content=''); CREATE TABLE t (x)",
    );
    let collated = source(
        "collated.db",
        "CREATE TABLE c (x COLLATE NOCASE); PRAGMA writable_schema = ON;
         UPDATE sqlite_schema SET sql = replace(sql, 'NOCASE', 'own')",
    );
    let ours = source("ours.db", "CREATE TABLE syncline_mine (x)");
    let shadowed = source("rowid.db", "CREATE TABLE a (x); CREATE TABLE s (rowid, _rowid_, oid)");
    let shadowed_key = source(
        "keyed.db",
        "CREATE TABLE s (rowid, _rowid_, oid TEXT NOT NULL PRIMARY KEY); INSERT INTO s VALUES (1, 2, 'k')",
    );
    let folder = dir.path().to_str().unwrap().to_owned();
    let none = dir.path().join("none.db").to_str().unwrap().to_owned();
    let text = file(dir.path(), "text.db", "this is no database, however long it may go on and on");
    for (path, code) in [
        (&words, "IMPORT_VIRTUAL_TABLE"),
        (&collated, "a collation that a node lacks: c"),
        (&ours, "IMPORT_NAME_TAKEN"),
        (&shadowed, "ROWID_SHADOWED"),
        (&folder, "it is not a file (IMPORT_UNREADABLE)"),
        (&none, "IMPORT_UNREADABLE"),
        (&text, "IMPORT_UNREADABLE"),
    ] {
        let output = import(&node, &["--sqlite", path]);
        assert_eq!(output.status.code(), Some(2), "{}", said(&output));
        assert!(said(&output).contains(code), "{}", said(&output));
    }
    assert_tidy(&node);
    imported(&node, &["--sqlite", &words, "--exclude", "words"]);
    assert_eq!(count(&node, "t"), 0);
    let found = source(
        "found.db",
        "CREATE TABLE notes (body); CREATE VIRTUAL TABLE found USING fts5(body);
         CREATE TRIGGER kept AFTER INSERT ON notes BEGIN DELETE FROM notes WHERE body IS NULL; END;
         CREATE TRIGGER needs AFTER INSERT ON notes BEGIN INSERT INTO found VALUES (new.body); END;",
    );
    let output = import(&node, &["--sqlite", &found, "--exclude", "found"]);
    assert!(
        output.status.success() && said(&output).contains("excluded tables: needs"),
        "{}",
        said(&output)
    );
    execute(node.listen, "INSERT INTO notes VALUES (1), (NULL)", &[]).unwrap();
    assert_eq!(count(&node, "notes"), 1, "the other trigger is there");
    let shapes = source(
        "shapes.db",
        "CREATE TABLE shapes (shape); CREATE VIEW areas AS SELECT area(shape) FROM shapes;
         CREATE TRIGGER known AFTER INSERT ON shapes BEGIN SELECT sha256(new.shape); END;
         CREATE TRIGGER measure AFTER UPDATE OF shape ON shapes BEGIN SELECT st_area(new.shape); END;",
    );
    let output = import(&node, &["--sqlite", &shapes]);
    assert_eq!(output.status.code(), Some(2));
    for part in ["measure calls st_area() (IMPORT_UNKNOWN_FUNCTION)", "--exclude measure,"] {
        assert!(said(&output).contains(part), "{}", said(&output));
    }
    let output = import(&node, &["--sqlite", &shapes, "--exclude", "measure"]);
    assert!(
        output.status.success() && said(&output).contains("areas calls area()"),
        "{}",
        said(&output)
    );
    execute(node.listen, "UPDATE shapes SET shape = 1", &[]).unwrap();
    imported(&node, &["--sqlite", &shadowed_key]);
    assert_eq!(count(&node, "s"), 1);
    let neither = import(&node, &["--table", "t"]);
    assert!(said(&neither).contains("--sqlite <FILE>"), "{}", said(&neither));
}

#[test]
fn a_batch_that_the_node_does_not_take_is_split_and_such_a_row_is_named() {
    let dir = tempfile::tempdir().unwrap();
    let database = "role = \"writer\"\nbacking = \"sqlite:main.db\"\n[limits]\nrequest = \"16KiB\"";
    let mut node = Node::new(dir.path(), "w", database);
    node.start();
    node.wait_ready();
    let path = file(dir.path(), "x.csv", format!("n\n{}", "1234567\n".repeat(2000)));
    imported(&node, &["--csv", &path, "--table", "t"]);
    assert_eq!(count(&node, "t"), 2000);
    let path = file(dir.path(), "y.csv", format!("text\n{}\n", "x".repeat(20_000)));
    let refused = import(&node, &["--csv", &path, "--table", "u"]);
    assert_eq!(refused.status.code(), Some(2), "{}", said(&refused));
    assert!(said(&refused).contains("raise limits.request"), "{}", said(&refused));
}

/// The tables are made before the first row comes: they go again if it is refused.
#[test]
fn a_file_whose_first_row_is_refused_leaves_nothing_behind() {
    let dir = tempfile::tempdir().unwrap();
    let node = node(dir.path());
    let path = dir.path().join("app.db");
    let source = Connection::open(&path).unwrap();
    let sql = "PRAGMA ignore_check_constraints = ON; CREATE TABLE p (id INTEGER PRIMARY KEY); \
               CREATE TABLE c (p REFERENCES p, a CHECK (a < 5)); INSERT INTO c VALUES (NULL, 9);";
    source.execute_batch(sql).unwrap();
    let refused = import(&node, &["--sqlite", path.to_str().unwrap()]);
    assert!(said(&refused).contains("SQLITE_CONSTRAINT_CHECK"), "{}", said(&refused));
    assert_tidy(&node);
    let tables =
        execute(node.listen, "SELECT count(*) FROM sqlite_schema WHERE name IN ('p', 'c')", &[])
            .unwrap();
    assert_eq!(tables["rows"][0][0]["value"], "0");
    source.execute_batch("UPDATE c SET a = 1").unwrap();
    imported(&node, &["--sqlite", path.to_str().unwrap()]);
    assert_eq!(count(&node, "c"), 1);
}

/// Files of one name in two folders, one of which is refused halfway: its place must stay its own.
#[test]
fn another_file_of_the_same_name_leaves_a_place_alone() {
    let dir = tempfile::tempdir().unwrap();
    let node = node(dir.path());
    let source = |folder: &str, sql: &str| {
        std::fs::create_dir_all(dir.path().join(folder)).unwrap();
        let path = dir.path().join(folder).join("app.db");
        let file = Connection::open(&path).unwrap();
        file.execute_batch("PRAGMA ignore_check_constraints = ON").unwrap();
        file.execute_batch(sql).unwrap();
        path.to_str().unwrap().to_owned()
    };
    let first = source(
        "1",
        "CREATE TABLE q (a); CREATE TABLE z (a CHECK (a < 5)); INSERT INTO z VALUES (9); \
         INSERT INTO q SELECT hex(zeroblob(1000)) UNION ALL SELECT 1",
    );
    let refused = import(&node, &["--sqlite", &first, "--batch", "1KiB"]);
    assert!(said(&refused).contains("SQLITE_CONSTRAINT_CHECK"), "{}", said(&refused));
    imported(&node, &["--sqlite", &source("2", "CREATE TABLE other (a)")]);
    source("1", "UPDATE z SET a = 1");
    // Its first table is gone: what went in is no longer what the file begins with.
    execute(node.listen, "ALTER TABLE q RENAME TO moved", &[]).unwrap();
    let changed = import(&node, &["--sqlite", &first]);
    assert!(said(&changed).contains("IMPORT_SOURCE_CHANGED"), "{}", said(&changed));
    execute(node.listen, "ALTER TABLE moved RENAME TO q", &[]).unwrap();
    imported(&node, &["--sqlite", &first]);
    assert_eq!(count(&node, "z"), 1);
    assert_tidy(&node);
}

/// Every way a table is named, typed, found or added to.
#[test]
fn csv_files_are_read_as_people_mean_them() {
    let dir = tempfile::tempdir().unwrap();
    let node = node(dir.path());
    let table = |name: &str, content: &[u8], more: &[&str]| -> String {
        let path = file(dir.path(), "x.csv", content);
        imported(&node, &[&["--csv", &path, "--table", name], more].concat());
        let sql = format!("SELECT * FROM \"{name}\"");
        let output =
            command(&["shell", &url(&node), "--format", "csv", "-c", &sql]).output().unwrap();
        String::from_utf8(output.stdout).unwrap()
    };
    assert_eq!(
        table("bom", b"\xef\xbb\xbfa;b\r\n007;\"x;\r\ny\"\r\n", &[]),
        "a,b\n007,\"x;\r\ny\"\n"
    );
    assert_eq!(
        table("nulls", b"a,b\n,\"\"\nNA,-\n", &["--null", "NA", "--null", "-"]),
        "a,b\n,\"\"\n,\n"
    );
    assert_eq!(table("bare", b"1\t0.5\n2\t1e3\n", &["--no-header"]), "c1,c2\n1,0.5\n2,1000.0\n");
    let report = b"Report 2024\n\nid;name\n1;a\n";
    assert_eq!(table("report", report, &["--skip", "1"]), "id,name\n1,a\n");
    assert_eq!(table("for excel", b"sep=;\r\na;b\r\n1;2,5\r\n", &[]), "a,b\n1,2.5\n");
    let prices = b"id;price\n1;12,5\n2;1.234,50\n3;-7\n";
    assert_eq!(
        table("prices", prices, &["--decimal", ","]),
        "id,price\n1,12.5\n2,1234.5\n3,-7.0\n"
    );
    let given =
        ["--no-header", "--columns", "id,zip", "--types", "zip=TEXT", "--primary-key", "id"];
    assert_eq!(table("given", b"1,10115\n", &given), "id,zip\n1,10115\n");
    assert!(create_of(&node, "given").contains("\"id\" INTEGER PRIMARY KEY"));
    // A table that is there: by name, in any order; what it has besides gets its default.
    execute(node.listen, "CREATE TABLE there (id INTEGER PRIMARY KEY, A TEXT, b REAL)", &[])
        .unwrap();
    assert_eq!(table("there", b"b,a\n1,007\n", &[]), "id,A,b\n1,007,1.0\n");
    assert_eq!(table("there", b"b,a\n2,008\n", &[]), "id,A,b\n1,007,1.0\n2,008,2.0\n");
    assert_eq!(table("header only", b"a,b\n", &[]), "a,b\n");
    // A text among numbers stays what it is, and that is said.
    let path = file(dir.path(), "late.csv", format!("n\n{}x7\n", "1\n".repeat(20)));
    execute(node.listen, "CREATE TABLE late (n INTEGER)", &[]).unwrap();
    let said = imported(&node, &["--csv", &path, "--table", "late"]);
    assert!(
        said.contains("n: 1 values are not numbers and stay text, the first on line 22"),
        "{said}"
    );
    assert_eq!(count(&node, "late"), 21);
    // So are numbers that are text only for how they are written.
    let path = file(dir.path(), "x.csv", "id\tprice\n1\t12,5\n");
    let said = imported(&node, &["--csv", &path, "--table", "texts"]);
    assert!(
        said.contains("price: its numbers contain separators") && said.contains("--decimal , "),
        "{said}"
    );
    let path = file(dir.path(), "x.csv", "a,b\n1,2\n,\n,\n");
    let said = imported(&node, &["--csv", &path, "--table", "blank"]);
    assert!(said.contains("skipped 2 lines with only delimiters"), "{said}");
    let path = file(dir.path(), "x.csv", "price\n 1.5\nn/a\n2\n");
    let said = imported(&node, &["--csv", &path, "--table", "mixed"]);
    assert!(said.contains("since \"n/a\" on line 3 is not a number"), "{said}");
}

/// Codes with an E between digits became numbers (the article 12E4 was 120000), numbers as numpy writes them stayed
/// text, fields behind a comma and a blank kept their quotes, and a delimiter at the end of each line was refused.
#[test]
fn csv_files_are_read_as_programs_write_them() {
    let dir = tempfile::tempdir().unwrap();
    let node = node(dir.path());
    for (table, content, expected, note) in [
        (
            "stock",
            "article,pieces\n12E4,10\n31E7,8\n",
            "12E4|10 31E7|8",
            "\"12E4\" on line 2 may be a code",
        ),
        ("points", "x y\n1.000000000000000056e-01 -2.5e+00\n", "0.1|-2.5", "1 row imported"),
        (
            "air",
            "\"month\", \"year\", \"place\"\n\"JAN\", 1958, \"Oslo, Norway\"\n",
            "JAN|1958|Oslo, Norway",
            "",
        ),
        ("closed", "id;name;\n1;a;\n2;b;\n", "1|a 2|b", ""),
    ] {
        let path = file(dir.path(), "x.csv", content);
        let delimiter = if table == "points" { &["--delimiter", " "][..] } else { &[] };
        let said = imported(&node, &[&["--csv", &path, "--table", table], delimiter].concat());
        assert!(said.contains(note), "{said}");
        let file = Connection::open(node.folder().join("main.db")).unwrap();
        let mut rows = file.prepare(&format!("SELECT * FROM {table}")).unwrap();
        let columns = rows.column_count();
        let shown = |row: &rusqlite::Row<'_>| {
            let value = |i| match row.get::<_, rusqlite::types::Value>(i).unwrap() {
                rusqlite::types::Value::Integer(n) => n.to_string(),
                rusqlite::types::Value::Real(x) => x.to_string(),
                rusqlite::types::Value::Text(text) => text,
                other => format!("{other:?}"),
            };
            Ok((0..columns).map(value).collect::<Vec<_>>().join("|"))
        };
        let rows: Vec<String> = rows.query_map([], shown).unwrap().map(Result::unwrap).collect();
        assert_eq!(rows.join(" "), expected, "{table}");
    }
    // Another encoding is not guessed.
    let path = file(dir.path(), "x.csv", b"id,city\n1,\xa3\xf3d\x9f\n");
    let said = said(&import(&node, &["--csv", &path, "--table", "cities"]));
    assert!(said.contains("line 2 is not UTF-8") && said.contains("--encoding"), "{said}");
}

/// An application without write-ahead logging could not write as long as its file was imported.
#[test]
fn an_application_goes_on_writing_while_its_file_is_imported() {
    let dir = tempfile::tempdir().unwrap();
    let node = node(dir.path());
    let path = dir.path().join("app.db");
    let application = Connection::open(&path).unwrap();
    let rows = "WITH RECURSIVE n (i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 20000) \
                INSERT INTO t SELECT i, 'some text' FROM n";
    application
        .execute_batch(&format!("CREATE TABLE t (id INTEGER PRIMARY KEY, x); {rows}"))
        .unwrap();
    let line = HeldLine::to(&node);
    let arguments = ["--sqlite", path.to_str().unwrap(), "--batch", "4KiB"];
    let import = started_import(&line.url, &arguments);
    line.pass(12);
    assert_under_way(&node);
    application.busy_timeout(Duration::ZERO).unwrap();
    application.execute("DELETE FROM t WHERE id > 100", []).unwrap();
    *line.gate.lock().unwrap() = Gate { left: usize::MAX, holds: false };
    assert!(ended(import).is_some());
    assert_eq!(count(&node, "t"), 20_000);
}

#[test]
fn standard_input_is_read_and_an_import_of_it_goes_on() {
    let dir = tempfile::tempdir().unwrap();
    let node = node(dir.path());
    let pipe = |content: &[u8]| {
        let mut child =
            command(&["import", &url(&node), "--csv", "-", "--table", "t", "--batch", "1KiB"])
                .stdin(Stdio::piped())
                .stdout(Stdio::piped())
                .stderr(Stdio::piped())
                .spawn()
                .unwrap();
        child.stdin.take().unwrap().write_all(content).unwrap();
        child.wait_with_output().unwrap()
    };
    execute(node.listen, "CREATE TABLE t (n INTEGER CHECK (n >= 0), t TEXT)", &[]).unwrap();
    // A row is refused: what is before it is in, and the mended text goes on behind that.
    let good: String = (0..500).map(|n| format!("{n},x\n")).collect();
    let output = pipe(format!("n,t\n{good}-501,x\n").as_bytes());
    assert_eq!(output.status.code(), Some(1), "{}", said(&output));
    assert!(said(&output).contains("SQLITE_CONSTRAINT_CHECK"), "{}", said(&output));
    assert!(said(&output).contains("refused, line 502:"), "{}", said(&output));
    assert!((100..=500).contains(&count(&node, "t")), "{}", count(&node, "t"));
    let other = pipe(b"n,t\n7,other\n");
    assert!(said(&other).contains("IMPORT_SOURCE_CHANGED"), "{}", said(&other));
    assert!(!said(&other).contains("the next run resumes"), "{}", said(&other));
    let output = pipe(format!("n,t\n{good}501,x\n").as_bytes());
    assert_eq!(output.status.code(), Some(0), "{}", said(&output));
    assert!(said(&output).contains("rows already imported"), "{}", said(&output));
    assert_eq!(count(&node, "t"), 501);
    assert_tidy(&node);
    // The row of another import that is under way stays.
    execute(
        node.listen,
        "CREATE TABLE unfinished_imports (what TEXT PRIMARY KEY NOT NULL, place TEXT NOT NULL)",
        &[],
    )
    .unwrap();
    execute(node.listen, "INSERT INTO unfinished_imports VALUES ('table other', '0.0.0')", &[])
        .unwrap();
    assert_eq!(pipe(b"n,t\n7,x\n").status.code(), Some(0));
    assert_eq!((count(&node, "t"), count(&node, "unfinished_imports")), (502, 1));
}

#[test]
fn what_is_wrong_with_a_csv_file_is_said_with_its_line() {
    let dir = tempfile::tempdir().unwrap();
    let node = node(dir.path());
    execute(node.listen, "CREATE TABLE there (id INTEGER PRIMARY KEY, zip INTEGER)", &[]).unwrap();
    execute(node.listen, "CREATE VIEW seen AS SELECT id FROM there", &[]).unwrap();
    for (content, table, more, exit, words) in [
        (&b"a,b\n1,2\n1\n"[..], "t1", &[][..], 1, &["line 3 has 1 fields", "IMPORT_MALFORMED"][..]),
        // A title, or the name of a single column.
        (b"name\nDoe, John\nRoe, Jane\n", "t1", &[], 2, &["begins on line 2", "--skip 1 "]),
        (b"a,b\n1,2,3\n4,5,6\n", "t1", &[], 1, &["line 2 has 3 fields", "--skip"]),
        (b"Report 2024\na,b\n1\n", "t1", &["--skip", "1"], 1, &["line 3 has 1 fields"]),
        (b"a,b\n1,\xff\n", "t2", &[], 1, &["line 2 is not UTF-8", "--encoding"]),
        (b"a,b\n\"1,2\n", "t3", &[], 1, &["line 2 begins a record with a quote that does not end"]),
        (b"", "t4", &[], 2, &["there is nothing in it"]),
        (b"a,b\n1,2\n", "t5", &["--columns", "a,A"], 2, &["column 2 an empty or repeated name"]),
        (b"a,b\n1,2\n", "t7", &["--columns", "x"], 2, &["1 columns are named, the file has 2"]),
        (b"a,b\n1,2\n", "t8", &["--types", "c=TEXT"], 2, &["there is no column c"]),
        (b"id,x\n1,2\n", "there", &[], 2, &["has no column x", "it has id, zip"]),
        (
            b"id,zip\n1,10115\n2,01067\n",
            "there",
            &[],
            1,
            &["line 3", "zip is INTEGER", "\"01067\"", "--types zip=TEXT"],
        ),
        (
            b"id,zip\n1,1\n1,2\n",
            "there",
            &[],
            1,
            &["refused, line 3:", "SQLITE_CONSTRAINT_PRIMARYKEY", "0 rows imported so far"],
        ),
        (b"\xff\xfea\x00\n\x00b", "t9", &[], 1, &["line 2 is not UTF-16LE"]),
        (b"a\n1\n", "t9", &["--encoding", "cp850"], 2, &["iconv"]),
        (b"a\x00,\x00b\x00\n\x00", "t9", &[], 2, &["UTF-16LE", "--encoding"]),
        (b"PK\x03\x04\x14\x00", "t9", &[], 2, &["a workbook", "save it as CSV"]),
        (b"SQLite format 3\x00\x10", "t9", &[], 2, &["a SQLite file", "--sqlite"]),
        (b"a,b\n1,2\r3,4\n", "t10", &[], 1, &["line 2 has a CR that is not followed by LF"]),
        (
            b"id,zip\n1,1\n,2\n",
            "there",
            &[],
            1,
            &["line 3", "id is the primary key and has no value"],
        ),
        (
            b"id,x\n1,1\n,2\n",
            "t11",
            &["--primary-key", "id"],
            1,
            &["line 3", "IMPORT_VALUE_ALTERED"],
        ),
        (b"id\n1\n", "seen", &[], 2, &["seen is a view"]),
        (b"what,place\nx,y\n", "Unfinished_Imports", &[], 2, &["IMPORT_NAME_TAKEN"]),
        (b"a\n1\n\"\n", "t12", &[], 1, &["does not end"]),
    ] {
        let path = file(dir.path(), "x.csv", content);
        let output = import(&node, &[&["--csv", &path, "--table", table], more].concat());
        let text = said(&output);
        assert_eq!(output.status.code(), Some(exit), "{content:?}: {text}");
        for word in words {
            assert!(text.contains(word), "{content:?} does not say {word:?}: {text}");
        }
        // Nothing is in, so nothing is left behind.
        assert_tidy(&node);
    }
    assert_eq!(count(&node, "there"), 0);
    let tables = "SELECT count(*) FROM sqlite_schema WHERE name LIKE 't1%'";
    assert_eq!(execute(node.listen, tables, &[]).unwrap()["rows"][0][0]["value"], "0");
    // A file without the key's column has its keys made, and one with a key that is no rowid may leave it empty.
    let path = file(dir.path(), "x.csv", "zip\n7\n");
    imported(&node, &["--csv", &path, "--table", "there"]);
    execute(node.listen, "CREATE TABLE loose (k TEXT PRIMARY KEY, n INTEGER)", &[]).unwrap();
    let path = file(dir.path(), "x.csv", "k,n\n,7\n");
    imported(&node, &["--csv", &path, "--table", "loose"]);
    execute(node.listen, "DELETE FROM there", &[]).unwrap();
    // Asked for by name, SQLite's conversion is wanted.
    let path = file(dir.path(), "x.csv", "id,zip\n2,01067\n");
    imported(&node, &["--csv", &path, "--table", "there", "--types", "zip=INTEGER"]);
    assert_eq!(count(&node, "there"), 1);
}

#[test]
fn an_option_that_cannot_apply_is_refused_or_reported() {
    let dir = tempfile::tempdir().unwrap();
    let node = node(dir.path());
    let source = file(dir.path(), "source.db", "");
    Connection::open(&source).unwrap().execute_batch("CREATE TABLE secrets (a)").unwrap();
    let output = import(&node, &["--sqlite", &source, "--exclude", "secret"]);
    assert!(said(&output).contains("EXCLUDE_UNKNOWN"), "{}", said(&output));
    let said_of_both = imported(&node, &["--sqlite", &source, "--exclude", "secret,secrets"]);
    assert!(said_of_both.contains("does not have: secret\n"), "{said_of_both}");
    let said_of_other = imported(&node, &["--sqlite", &source, "--exclude", "audit_log"]);
    assert!(said_of_other.contains("does not have: audit_log"), "{said_of_other}");
    assert_eq!(count(&node, "secrets"), 0);

    let csv = format!("--csv={}", file(dir.path(), "zips.csv", "zip\n1234\n"));
    let output = import(&node, &[&csv, "--table=t", "--types=zip=INTEGER", "--types=zip=TEXT"]);
    assert!(said(&output).contains("both INTEGER and TEXT"), "{}", said(&output));
    imported(&node, &[&csv, "--table=t"]);
    assert!(imported(&node, &[&csv, "--table=t", "--primary-key=zip"]).contains("do not change"));
}

#[test]
fn a_refusal_to_write_is_not_blamed_on_the_checkpoint_table() {
    let dir = tempfile::tempdir().unwrap();
    let source = dir.path().join("app.db");
    let application = Connection::open(&source).unwrap();
    application.execute_batch("PRAGMA journal_mode = WAL; CREATE TABLE t (n)").unwrap();
    let settings = format!("preset = 'mirror'\nmirror.source = 'sqlite:{}'", source.display());
    let mut node = Node::new(dir.path(), "m", &settings);
    node.start();
    node.wait_ready();
    let csv = file(dir.path(), "t.csv", "n\n1\n");
    let text = said(&import(&node, &["--csv", &csv, "--table", "t"]));
    assert!(text.contains("MIRROR_READ_ONLY") && !text.contains("unfinished_imports"), "{text}");
}
