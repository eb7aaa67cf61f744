//! `shell` and `status --watch` as a person meets them: on a terminal, with a node that comes and goes.

use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::process::{Output, Stdio};

use crate::support::process;
use crate::support::process::{Node, execute};
use crate::support::program::command;
use crate::support::terminal::Terminal;

const EVERY_KIND: &str = include_str!("../../support/every_kind.sql");

pub(super) fn node(dir: &Path, name: &str) -> Node {
    node_with(dir, name, "")
}

pub(super) fn node_with(dir: &Path, name: &str, settings: &str) -> Node {
    let database = format!("role = \"writer\"\nbacking = \"sqlite:main.db\"\n{settings}");
    let mut node = Node::new(dir, name, &database);
    node.start();
    node.wait_ready();
    node
}

pub(super) fn url(node: &Node) -> String {
    format!("http://{}", node.listen)
}

/// A script for the shell's standard input.
pub(super) fn fed(node: &Node, script: &[u8]) -> Output {
    let mut child = command(&["shell", &url(node)])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let mut input = child.stdin.take().unwrap();
    std::thread::scope(|scope| {
        scope.spawn(move || drop(input.write_all(script)));
        child.wait_with_output().unwrap()
    })
}

pub(super) fn texts(output: &Output) -> (String, String) {
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    (text(&output.stdout), text(&output.stderr))
}

#[test]
fn a_person_edits_completes_cancels_and_goes_on_after_errors() {
    let dir = tempfile::tempdir().unwrap();
    let mut node = node(dir.path(), "w");
    let mut shell = command(&["shell", &url(&node)]);
    shell.env("XDG_STATE_HOME", dir.path()).env("SYNCLINE_TOKEN", "token-of-mine");
    let mut shell = Terminal::start(shell);
    let mut says = |typed: &str, shown: &[&str]| {
        shell.types(typed);
        shown.iter().for_each(|text| shell.shows(text));
    };
    let (fresh, open) = ("syncline> ", "syncline*> ");
    says("", &[fresh]);
    says("CREATE TABLE flights (carrier TEXT);\r", &["ok, 0 rows changed", fresh]);
    says("SELEC 1;\r", &["syntax error (SQLITE_ERROR)", fresh]);
    says("BEGIN;\r", &["\n", open]);
    says("INSERT INTO\r", &["...> "]);
    says("flights VALUES ('AA');\r", &["ok, 1 row changed", open]);
    // Ctrl-C takes back a line, and nothing else.
    says("SELECT 'not meant", &["meant"]);
    says("\x03", &[open]);
    says("COMMIT;\r", &["\n", fresh]);
    // A name is completed; the arrow brings the statement again.
    says("SELECT carrier || '!' FROM fli\t;\r", &["AA!", fresh]);
    says("\x1b[A\r", &["AA!", fresh]);
    says("SELECT 'token-of-mine';\r", &["(1 row)", fresh]);
    says(".mode line\r", &["\n", fresh]);
    says("SELECT 1 AS one;\r", &["one = 1", fresh]);
    // Ctrl-C while a statement runs ends the waiting, not the shell.
    says(
        "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n) SELECT max(i) FROM n;\r",
        &["n;"],
    );
    std::thread::sleep(std::time::Duration::from_millis(500));
    says("\x03", &["stopped waiting", fresh]);
    // A node that dies takes the open transaction with it. Its remaining lines, which may be pasted, must not commit.
    says("BEGIN; DELETE FROM flights;\r", &["\n", open]);
    node.kill();
    says("DELETE FROM flights;\r", &["UNREACHABLE", open]);
    node.start();
    node.wait_ready();
    says("DELETE FROM flights;\r", &["limits.idle_stream", "STREAM_EXPIRED", open]);
    says("ROLLBACK;\r", &["\n", fresh]);
    says("SELECT count(*) AS still FROM flights;\r", &["still = 1", fresh]);
    shell.types(".quit\r");
    assert!(shell.ends().success());
    let history = std::fs::read_to_string(dir.path().join("syncline/history")).unwrap();
    assert!(history.contains("INSERT INTO\\nflights VALUES ('AA');"), "{history}");
    assert!(!history.contains("token-of-mine"), "{history}");
}

#[test]
fn commands_work_in_scripts_and_errors_name_their_line() {
    let dir = tempfile::tempdir().unwrap();
    let node = node(dir.path(), "w");
    let csv = dir.path().join("a b.csv");
    std::fs::write(&csv, "id,name\n1,x\n2,y\n").unwrap();
    let script = format!(
        "CREATE TABLE t (id INTEGER PRIMARY KEY, name TEXT);\nCREATE INDEX by_name ON t (name);\n\
         CREATE VIEW v AS SELECT 1;\n.import '{}' t\n.tables;\n.indexes t\n.schema v\n.mode json\n\
         SELECT * FROM t\n WHERE id = 2;\n.mode csv\n.timer on\nSELECT name FROM t;\n\n\
         SELECT 1; INSERT INTO t\n VALUES (1, 'again');\nSELECT 'never';\n",
        csv.display()
    );
    let output = fed(&node, script.as_bytes());
    let (out, err) = texts(&output);
    assert_eq!(output.status.code(), Some(1), "{out}{err}");
    assert!(err.contains("error: line 15: UNIQUE constraint failed"), "{err}");
    assert!(!out.contains("never"), "what follows an error is not run: {out}");
    let shown = [
        "2 rows imported",
        "\nt\nv\n",
        "by_name on t\n",
        "CREATE VIEW v AS SELECT 1;\n",
        "{\"id\":2,\"name\":\"y\"}\n",
        "name\nx\ny\n",
        " ms\n",
    ];
    for part in shown {
        assert!(out.contains(part), "{part:?} is missing: {out}");
    }
    for (script, word) in [
        (".nonsense\n", "is not a command"),
        (".mode pretty\n", "there are table, csv"),
        (".mode\n", "wrong arguments; usage:\n.mode table|csv"),
        (".import x.csv\n", ".import FILE TABLE"),
    ] {
        let output = fed(&node, script.as_bytes());
        assert_eq!(output.status.code(), Some(1));
        assert!(texts(&output).1.contains(word), "{:?}", texts(&output));
    }
}

/// A node closes its connections when it ends. A statement that is sent on one may or may not have been carried out.
#[test]
fn a_node_that_was_started_anew_gets_the_next_statement() {
    let dir = tempfile::tempdir().unwrap();
    let mut node = node(dir.path(), "w");
    let mut shell = command(&["shell", &url(&node)]);
    shell.env("XDG_STATE_HOME", dir.path());
    let mut shell = Terminal::start(shell);
    shell.shows("syncline> ");
    shell.types("SELECT 'be' || 'fore';\r");
    shell.shows("before");
    shell.shows("syncline> ");
    node.kill();
    node.start();
    node.wait_ready();
    shell.types("SELECT 'af' || 'ter';\r.quit\r");
    shell.shows("after");
    assert!(shell.ends().success());
}

/// Some terminals paste as if it were typed, many lines at once. Of two lines, the first alone would be another
/// statement: here one that deletes every row.
#[test]
fn lines_that_come_at_once_are_all_read() {
    let dir = tempfile::tempdir().unwrap();
    // On a busy machine, its slow statement takes longer than the default limit.
    let node = node_with(dir.path(), "w", "[limits]\nstatement = '60s'");
    sql(&node, "CREATE TABLE t (id)");
    sql(&node, "INSERT INTO t VALUES (1), (2), (3)");
    let mut shell = command(&["shell", &url(&node)]);
    shell.env("XDG_STATE_HOME", dir.path());
    let mut shell = Terminal::start(shell);
    shell.shows("syncline> ");
    shell.types("DELETE FROM t\rWHERE id = 2;\rSELECT count(*) || ' left' FROM t;\r");
    shell.shows("ok, 1 row changed");
    shell.shows("2 left");
    shell.shows("syncline> ");
    // So is what is typed while a statement runs.
    shell.types(&format!("SELECT max(i) || ' counted' FROM ({});\r", MANY.replace('$', "2000000")));
    shell.shows("LIMIT 2000000");
    shell.types("SELECT 'a' ||\r'head';\r.quit\r");
    shell.shows("2000000 counted");
    shell.shows("ahead");
    assert!(shell.ends().success());
}

/// A database that is made from a dump is the same one, by its digest.
#[test]
fn a_dump_makes_an_equal_database() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("every.db");
    rusqlite::Connection::open(&file).unwrap().execute_batch(EVERY_KIND).unwrap();
    let (a, b) = (node(dir.path(), "a"), node(dir.path(), "b"));
    let came = command(&["import", &url(&a), "--sqlite", file.to_str().unwrap()]).output().unwrap();
    assert!(came.status.success(), "{:?}", texts(&came));
    let dump = command(&["shell", &url(&a), "-c", ".dump"]).output().unwrap();
    assert!(dump.status.success(), "{:?}", texts(&dump));
    let fed = fed(&b, &dump.stdout);
    assert!(fed.status.success(), "{:?}", texts(&fed));
    let digest = |node: &Node| {
        let position = node.position().unwrap();
        (position["digest"].clone(), position["tables"].clone())
    };
    assert_eq!(digest(&a), digest(&b));
    let schema = |node: &Node| {
        // Each node creates its tables of statistics when it first measures.
        let sql = "SELECT type, name, sql FROM sqlite_schema \
                   WHERE name NOT IN ('sqlite_stat1', 'sqlite_stat4') ORDER BY name";
        execute(node.listen, sql, &[]).unwrap()["rows"].clone()
    };
    assert_eq!(schema(&a), schema(&b));
    let one = command(&["shell", &url(&a), "-c", ".dump parent"]).output().unwrap();
    let text = texts(&one).0;
    assert!(text.contains("INSERT INTO \"parent\"") && !text.contains("\"child\""), "{text}");
    let none = command(&["shell", &url(&a), "-c", ".dump nothing"]).output().unwrap();
    assert_eq!(none.status.code(), Some(1), "{:?}", texts(&none));
}

/// A full-text table is filled from where its rows are; its triggers would break at the first write if it was empty.
#[test]
fn a_dump_fills_full_text_tables() {
    let dir = tempfile::tempdir().unwrap();
    let a = node(dir.path(), "a");
    let made = "CREATE TABLE notes (id INTEGER PRIMARY KEY, body TEXT);
        CREATE VIRTUAL TABLE found USING fts5(body, content='notes', content_rowid='id');
        CREATE TRIGGER gone AFTER DELETE ON notes BEGIN
            INSERT INTO found (found, rowid, body) VALUES ('delete', old.id, old.body); END;
        CREATE VIRTUAL TABLE own USING fts5(body);
        INSERT INTO notes VALUES (7, 'seven words'); INSERT INTO found (rowid, body) VALUES (7, 'seven words');
        INSERT INTO own (rowid, body) VALUES (3, 'its own');";
    let made = fed(&a, made.as_bytes());
    assert!(made.status.success(), "{:?}", texts(&made));
    let dump = command(&["shell", &url(&a), "-c", ".dump"]).output().unwrap();
    assert!(dump.status.success(), "{:?}", texts(&dump));
    let copy = rusqlite::Connection::open_in_memory().unwrap();
    copy.execute_batch(&texts(&dump).0).unwrap();
    let one = |sql: &str| copy.query_row(sql, [], |row| row.get::<_, i64>(0)).unwrap();
    assert_eq!(one("SELECT rowid FROM found WHERE found MATCH 'seven'"), 7);
    assert_eq!(one("SELECT rowid FROM own WHERE own MATCH 'its'"), 3);
    copy.execute_batch("DELETE FROM notes").unwrap();
    assert_eq!(one("SELECT count(*) FROM found WHERE found MATCH 'seven'"), 0);
}

/// Texts that some reader of statements takes for something else: the shell of SQLite drops a CR before an LF, C
/// ends at a NUL, a terminal acts on ESC, TAB and Ctrl-C.
const CHANGEABLE: [&str; 12] = [
    "\r\n",
    "\n\r",
    "\r",
    "\n",
    "a\r\nb\r\n",
    "a\nb\n",
    "\0",
    "it''s",
    "\u{1b}[2J\u{7f}",
    "a\tb",
    "\u{3}\u{1a}",
    "\u{85}",
];

/// Statements for every text, in a key and in a cell.
fn with_changeable_texts() -> String {
    let rows = CHANGEABLE.iter().map(|text| {
        let hex: String = text.replace("''", "'").bytes().map(|b| format!("{b:02x}")).collect();
        format!("INSERT INTO texts VALUES (CAST(x'{hex}' AS TEXT), CAST(x'{hex}' AS TEXT));\n")
    });
    "CREATE TABLE texts (k TEXT PRIMARY KEY, t) WITHOUT ROWID;\n".to_owned()
        + &rows.collect::<String>()
}

const TEXTS_AS_BYTES: &str =
    "SELECT group_concat(hex(k) || ' ' || typeof(t) || ' ' || hex(t), ', ') FROM texts";

#[test]
fn every_reader_of_a_dump_brings_back_the_same_bytes() {
    let dir = tempfile::tempdir().unwrap();
    let node = node(dir.path(), "w");
    let made = fed(&node, with_changeable_texts().as_bytes());
    assert!(made.status.success(), "{:?}", texts(&made));
    let now = || execute(node.listen, TEXTS_AS_BYTES, &[]).unwrap()["rows"][0][0]["value"].clone();
    let before = now();
    assert_eq!(before.as_str().unwrap().split(", ").count(), CHANGEABLE.len());
    let dump = texts(&ran(&node, &["-c", ".dump"])).0;
    let plain = rusqlite::Connection::open_in_memory().unwrap();
    // What the shell of SQLite makes of what it reads.
    plain.execute_batch(&dump.replace("\r\n", "\n")).unwrap();
    assert_eq!(plain.query_row(TEXTS_AS_BYTES, [], |row| row.get::<_, String>(0)).unwrap(), before);
    for way in ["standard input", "-c", "pasted"] {
        sql(&node, "DROP TABLE texts");
        match way {
            "standard input" => drop(fed(&node, dump.as_bytes())),
            "-c" => drop(ran(&node, &["-c", &dump])),
            _ => pasted(&node, dir.path(), &dump),
        }
        assert_eq!(now(), before, "{way}");
    }
}

/// Pastes a script into the shell on a terminal, which sends CR for the end of a line.
fn pasted(node: &Node, dir: &Path, script: &str) {
    let mut shell = command(&["shell", &url(node)]);
    shell.env("XDG_STATE_HOME", dir);
    let mut shell = Terminal::start(shell);
    shell.shows("syncline> ");
    shell.types(&format!("\x1b[200~{}\x1b[201~\r.quit\r", script.replace('\n', "\r")));
    shell.shows(&format!("ok, {} rows changed", CHANGEABLE.len()));
    assert!(shell.ends().success());
}

/// A literal of several lines is what was written, whatever they end with.
#[test]
fn a_statement_arrives_as_it_was_written() {
    let dir = tempfile::tempdir().unwrap();
    let node = node(dir.path(), "w");
    let script =
        "CREATE TABLE t (x);\r\nINSERT INTO t VALUES ('p\r\nq\nr\r');\r\n.tables\r\n-- end\r\n";
    for way in ["standard input", "-c"] {
        let output = match way {
            "-c" => ran(&node, &["-c", script]),
            _ => fed(&node, script.as_bytes()),
        };
        assert!(output.status.success(), "{way}: {:?}", texts(&output));
        assert!(texts(&output).0.ends_with("t\n"), "{way}: {:?}", texts(&output));
        let bytes = execute(node.listen, "SELECT hex(x) FROM t", &[]).unwrap();
        assert_eq!(bytes["rows"][0][0]["value"], "700D0A710A720D", "{way}");
        sql(&node, "DROP TABLE t");
    }
    let view = "CREATE VIEW v AS\r\nSELECT '\r\n' AS x";
    sql(&node, view);
    let dump = ran(&node, &["-c", ".dump"]);
    assert!(texts(&dump).0.contains(view), "{:?}", texts(&dump));
    assert!(texts(&dump).1.contains("the text of v has CR LF"), "{:?}", texts(&dump));
    let wide: Vec<u8> =
        "\u{feff}SELECT 'Łódź';\r\n".encode_utf16().flat_map(u16::to_le_bytes).collect();
    let read = fed(&node, &wide);
    assert!(texts(&read).0.contains("Łódź"), "{:?}", texts(&read));
    let broken = fed(&node, b"SELECT '\xff';\n");
    assert_eq!(broken.status.code(), Some(1));
    assert!(texts(&broken).1.contains("line 1 is not UTF-8"), "{:?}", texts(&broken));
    let utf32 = "\u{feff}SELECT 1;\n".chars().flat_map(|it| u32::from(it).to_le_bytes());
    let said = texts(&fed(&node, &Vec::from_iter(utf32))).1;
    assert!(["UTF-32", "SCRIPT_ENCODING", "iconv"].iter().all(|it| said.contains(it)), "{said}");
}

/// A name may hold anything, such as what clears a screen.
#[test]
fn names_do_nothing_to_a_terminal() {
    let dir = tempfile::tempdir().unwrap();
    let node = node(dir.path(), "w");
    sql(&node, "CREATE TABLE \"a\x1b[2Jb\" (\n\tx)");
    let mut tables = Terminal::start(command(&["shell", &url(&node), "-c", ".tables\n.schema"]));
    tables.shows("a\\u{1b}[2Jb\r\n");
    tables.shows("CREATE TABLE \"a\\u{1b}[2Jb\" (\r\n");
    assert!(tables.ends().success());
    assert_eq!(texts(&ran(&node, &["-c", ".tables"])).0, "a\x1b[2Jb\n");
}

#[test]
fn a_statement_may_begin_with_a_comment() {
    let dir = tempfile::tempdir().unwrap();
    let node = node(dir.path(), "w");
    let output = ran(&node, &["-c", "-- how many\nSELECT 7 AS n", "--format", "csv"]);
    assert_eq!(texts(&output).0, "n\n7\n", "{:?}", texts(&output));
}

fn ran(node: &Node, arguments: &[&str]) -> Output {
    command(&[&["shell", &url(node)], arguments].concat()).output().unwrap()
}

fn sql(node: &Node, sql: &str) {
    execute(node.listen, sql, &[]).unwrap();
}

/// Tables of more than a page, by every kind of key that pages go by or not.
const LARGE: [&str; 8] = [
    "CREATE TABLE plain (x)",
    "CREATE TABLE keyed (id INTEGER PRIMARY KEY, x TEXT UNIQUE)",
    "CREATE TABLE mixed (a, b TEXT, PRIMARY KEY (a, b)) WITHOUT ROWID",
    "CREATE TABLE falling (a, PRIMARY KEY (a DESC)) WITHOUT ROWID",
    "INSERT INTO plain SELECT value FROM generate_n",
    "INSERT INTO keyed SELECT value * 7 - 40000, 'x' || value FROM generate_n",
    "INSERT INTO mixed SELECT CASE value % 5 WHEN 0 THEN value / 9 WHEN 1 THEN 'k' || value / 9 \
        WHEN 2 THEN value / 9.5 WHEN 3 THEN CAST(value / 9 AS BLOB) ELSE 9e999 * (1 - value % 2 * 2) END, value \
        FROM generate_n",
    "INSERT INTO falling SELECT value / 2.0 FROM generate_n",
];

#[test]
#[ignore = "its size is the point: ./test --ci"]
fn a_dump_of_several_pages_is_whole() {
    let dir = tempfile::tempdir().unwrap();
    let (a, b) = (node(dir.path(), "a"), node(dir.path(), "b"));
    for statement in LARGE {
        let n = "(WITH RECURSIVE n(value) AS (VALUES (1) UNION ALL SELECT value + 1 FROM n LIMIT 21000) \
                 SELECT value FROM n)";
        sql(&a, &statement.replace("generate_n", n));
    }
    let dump = ran(&a, &["-c", ".dump"]);
    assert!(dump.status.success(), "{}", texts(&dump).1);
    let plain = rusqlite::Connection::open_in_memory().unwrap();
    plain.execute_batch(std::str::from_utf8(&dump.stdout).unwrap()).unwrap();
    for table in ["plain", "keyed", "mixed", "falling"] {
        let count = format!("SELECT count(*) FROM {table}");
        assert_eq!(plain.query_row(&count, [], |row| row.get::<_, i64>(0)), Ok(21_000), "{table}");
    }
    let fed = fed(&b, &dump.stdout);
    assert!(fed.status.success(), "{:?}", texts(&fed));
    let digest = |node: &Node| node.position().unwrap()["tables"].clone();
    assert_eq!(digest(&a), digest(&b));
}

/// Half of a database is none: loading a truncated dump commits nothing.
#[test]
fn a_dump_that_breaks_off_makes_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let node = node(dir.path(), "w");
    sql(&node, "CREATE TABLE a (x)");
    sql(&node, "INSERT INTO a VALUES (1)");
    sql(&node, "CREATE TABLE b (x)");
    // More than an answer may have in one row.
    sql(&node, "INSERT INTO b VALUES (zeroblob(9000000))");
    let dump = ran(&node, &["-c", ".dump"]);
    let (out, err) = texts(&dump);
    assert_eq!(dump.status.code(), Some(1), "{err}");
    assert!(err.contains("RESPONSE_TOO_LARGE"), "{err}");
    assert!(
        out.contains("INSERT INTO \"a\"") && out.contains("(RESPONSE_TOO_LARGE) ****/\n"),
        "{out}"
    );
    assert!(out.ends_with("ROLLBACK; -- this dump is incomplete\n"), "{out}");
    let plain = rusqlite::Connection::open_in_memory().unwrap();
    plain.execute_batch(&out).unwrap();
    let tables = "SELECT count(*) FROM sqlite_schema";
    assert_eq!(plain.query_row(tables, [], |row| row.get::<_, i64>(0)), Ok(0));
}

const MANY: &str = "WITH RECURSIVE n(i) AS (VALUES (1) UNION ALL SELECT i + 1 FROM n LIMIT $) \
                    SELECT i, i || ',' AS text FROM n";

/// More rows than one answer has; in a transaction that reads, too, which goes on.
#[test]
#[ignore = "its size is the point: ./test --ci"]
fn results_in_which_a_row_stands_alone_leave_as_they_come() {
    let dir = tempfile::tempdir().unwrap();
    let limits = "[limits]\nstatement = '60s'\nidle_stream = '60s'\nidle_transaction = '60s'";
    let node = node_with(dir.path(), "w", limits);
    let many = MANY.replace('$', "120000");
    for (format, first, last) in [
        ("csv", "i,text\n1,\"1,\"\n", "\n120000,\"120000,\"\n"),
        ("json", "{\"i\":1,\"text\":\"1,\"}\n", "\n{\"i\":120000,\"text\":\"120000,\"}\n"),
        ("line", "   i = 1\ntext = 1,\n", "\n\n   i = 120000\ntext = 120000,\n"),
    ] {
        let script = format!("BEGIN; {many}; SELECT 7 AS i; COMMIT;");
        let output = ran(&node, &["--format", format, "-c", &script]);
        let (out, err) = texts(&output);
        assert!(output.status.success(), "{format}: {err}");
        let end = out.find(last).expect("the last row is there");
        assert!(out.starts_with(first) && out[end..].len() < last.len() + 12, "{format}");
    }
    let table = ran(&node, &["-c", &many]);
    assert!(texts(&table).1.contains("RESPONSE_TOO_LARGE"), "{:?}", texts(&table).1);
}

#[test]
fn an_export_ends_when_its_pipe_closes() {
    let dir = tempfile::tempdir().unwrap();
    let node = node(dir.path(), "w");
    sql(&node, "CREATE TABLE t (x)");
    let mut child = command(&["shell", &url(&node), "--format", "csv", "-c"])
        .arg(MANY.replace("LIMIT $", ""))
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let mut lines = BufReader::new(child.stdout.take().unwrap()).lines();
    assert_eq!(lines.next().unwrap().unwrap(), "i,text");
    drop(lines);
    assert!(child.wait().unwrap().success());
}

/// A NULL in place of infinity would be another value, and the user would not notice.
#[test]
fn what_answers_have_no_form_for_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let node = node(dir.path(), "w");
    sql(&node, "CREATE TABLE t (x)");
    sql(&node, "INSERT INTO t VALUES (1.5), (-9e999)");
    for format in ["table", "csv", "json"] {
        let output = ran(&node, &["--format", format, "-c", "SELECT x FROM t"]);
        let (_, err) = texts(&output);
        assert_eq!(output.status.code(), Some(1), "{err}");
        assert!(err.contains("REAL_INFINITE") && err.contains("CAST"), "{err}");
    }
    let asked = ran(&node, &["--format", "csv", "-c", "SELECT CAST(x AS TEXT) AS x FROM t"]);
    assert_eq!(texts(&asked).0, "x\n1.5\n-Inf\n");
    // What is refused has not happened.
    let refused =
        execute(node.listen, "INSERT INTO t VALUES (9e999) RETURNING x", &[]).unwrap_err();
    assert!(refused.contains("REAL_INFINITE"), "{refused}");
    let count = execute(node.listen, "SELECT count(*) FROM t", &[]).unwrap();
    assert_eq!(count["rows"][0][0]["value"], "2");
}

#[test]
fn an_address_of_the_other_kind_is_told_so() {
    let dir = tempfile::tempdir().unwrap();
    let node = node(dir.path(), "w");
    let status = command(&["status", &url(&node)]).output().unwrap();
    let shell = command(&["shell", &format!("http://{}", node.admin), "-c", "SELECT 1"]);
    let expected = ["address in node.admin_listen", "address in node.listen"];
    for (output, expected) in [status, { shell }.output().unwrap()].into_iter().zip(expected) {
        let (_, err) = texts(&output);
        assert_eq!(output.status.code(), Some(2), "{err}");
        assert!(err.contains(expected), "{err}");
    }
    let path = "/v1/databases/main/receipts/xyz";
    let (status, body) = process::request(node.listen, "GET", path, "").unwrap();
    assert!(status == 400 && body.contains("RECEIPT_INVALID"), "{status}: {body}");
}

#[test]
fn a_statement_that_is_not_ended_is_named() {
    let dir = tempfile::tempdir().unwrap();
    let node = node(dir.path(), "w");
    let mut shell = command(&["shell", &url(&node)]);
    shell.env("XDG_STATE_HOME", dir.path());
    let mut shell = Terminal::start(shell);
    shell.shows("syncline> ");
    shell.types("SELECT 1\r");
    shell.shows("...> ");
    shell.types("\x04");
    shell.shows("the statement without a `;` is not run");
    assert!(shell.ends().success());
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_script_without_its_commit_is_told_so() {
    let dir = tempfile::tempdir().unwrap();
    let node = node(dir.path(), "w");
    sql(&node, "CREATE TABLE t (x)");
    for end in ["", "; .quit"] {
        let script = format!("BEGIN; INSERT INTO t VALUES (1){}", end.replace("; ", ";\n"));
        let output = ran(&node, &["-c", &script]);
        assert_eq!(output.status.code(), Some(1), "{:?}", texts(&output));
        assert!(texts(&output).1.contains("TRANSACTION_OPEN"), "{:?}", texts(&output));
    }
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_watched_node_may_go_and_come_back() {
    let dir = tempfile::tempdir().unwrap();
    let mut node = node(dir.path(), "w");
    let admin = format!("http://{}", node.admin);
    let mut watch = Terminal::start(command(&["status", &admin, "--watch"]));
    watch.shows("\x1b[?1049h");
    watch.shows("COMMITS/S");
    execute(node.listen, "CREATE TABLE t (x)", &[]).unwrap();
    watch.shows("\x1b[1m");
    node.kill();
    watch.shows("unreachable for");
    node.start();
    node.wait_ready();
    watch.shows("node w, at ");
    watch.types("q");
    watch.shows("\x1b[?1049l");
    assert!(watch.ends().success());
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_node_is_watched_through_a_pipe() {
    let dir = tempfile::tempdir().unwrap();
    let mut node = node(dir.path(), "w");
    let admin = format!("http://{}", node.admin);
    for (arguments, here, away, back) in [
        (&["--watch"][..], "main: writer, ok", "the node is unreachable", "the node is back"),
        (&["--watch", "--json"], "\"type\":\"status\"", "\"type\":\"away\"", "\"type\":\"status\""),
    ] {
        let mut child = command(&[&["status", &admin], arguments].concat())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let mut lines = BufReader::new(child.stdout.take().unwrap()).lines();
        let mut wait = |word: &str| {
            let found = lines.by_ref().map(Result::unwrap).find(|line| line.contains(word));
            assert!(found.is_some(), "no line says {word:?}");
        };
        wait(here);
        node.kill();
        wait(away);
        node.start();
        wait(back);
        node.wait_ready();
        drop(lines);
        // The pipe is closed: it ends by itself.
        assert!(child.wait().unwrap().success());
    }
}
