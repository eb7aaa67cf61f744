//! The shell reads comments and quotes as SQLite does, and writes dumps that SQLite can read.

use std::io::{BufRead, BufReader, Write};
use std::process::Stdio;

use rusqlite::Connection;

use super::terminal::{fed, node, node_with, texts, url};
use crate::support::process::{Node, request};
use crate::support::program::{command, exit_and_text};
use crate::support::terminal::Terminal;
use crate::support::{Random, sized};

/// Pipes a script that must succeed into the shell, and returns the output.
fn run(node: &Node, script: &str) -> String {
    let output = fed(node, script.as_bytes());
    let (out, err) = texts(&output);
    assert!(output.status.success(), "{err}in {script:?}");
    out
}

/// The script of the Chinook sample database begins with a byte order mark and a banner, and has CR LF line ends.
#[test]
fn a_banner_and_a_commented_out_delete_do_not_run() {
    let dir = tempfile::tempdir().unwrap();
    let node = node(dir.path(), "w");
    let script = "\u{feff}
/*******************************************************************************
   Music store - Version 1.4
   Description: Creates the store's tables; fills them.
********************************************************************************/
DROP TABLE IF EXISTS [Artist];
CREATE TABLE [Artist] ([Name] NVARCHAR(120));
INSERT INTO [Artist] VALUES ('AC/DC'), ('Guns N'' Roses'); /* not today
DELETE FROM [Artist];
.quit
*/
.mode csv
SELECT count(*) AS artists FROM [Artist];
"
    .replace('\n', "\r\n");
    let piped = run(&node, &script);
    assert!(piped.ends_with("artists\n2\n"), "{piped}");
    assert_eq!(exit_and_text(&["shell", &url(&node), "-c", &script]), (0, piped));

    let (_, err) = texts(&fed(&node, "\u{feff}.mode csv\n/* a\nb */\nSELEC 1;".as_bytes()));
    assert!(err.starts_with("error: line 4: "), "{err}");
}

#[test]
fn a_typed_or_pasted_comment_does_not_run() {
    let dir = tempfile::tempdir().unwrap();
    let node = node(dir.path(), "w");
    run(&node, "CREATE TABLE t (x); INSERT INTO t VALUES (1)");
    let mut shell = command(&["shell", &url(&node)]);
    shell.env("XDG_STATE_HOME", dir.path());
    let mut shell = Terminal::start(shell);
    shell.shows("syncline> ");
    for line in ["/* not today\r", "DELETE FROM t;\r", ".quit\r"] {
        shell.types(line);
        shell.shows("\n");
        shell.shows("...> ");
    }
    // A terminal puts these escape sequences around pasted text.
    shell.types("\x1b[200~*/\n.mode line\nSELECT count(*) AS kept FROM t;\x1b[201~\r");
    shell.shows("kept = 1");
}

fn random_statement(random: &mut Random) -> String {
    let fragments =
        ["\nDELETE FROM t;\n", "\n.quit\n", "\r\n", "'", "\"", "`", "[", "--", "/*", ";"];
    let noise: String = (0..random.below(5)).map(|_| random.pick(&fragments)).collect();
    let insert = format!("INSERT INTO t VALUES ('{}');", noise.replace('\'', "''"));
    match random.below(7) {
        0 => format!("/*/{}*/", noise.replace("*/", "* /")),
        1 => format!("--{}\n", noise.replace('\n', "")),
        2 => format!("INSERT INTO t SELECT\n.5 AS [{noise}];"),
        3 => format!("EXPLAIN CREATE TRIGGER g DELETE ON t BEGIN {insert} {insert} END;"),
        4 => format!(
            "\u{feff}CREATE TRIGGER g INSERT ON t BEGIN SELECT CASE 1 WHEN 1 THEN 2 END;\n\
             {insert} END; {insert} DROP TRIGGER g;"
        ),
        5 => "CREATE TABLE trigger (x); DROP TABLE trigger;".to_owned(),
        _ => insert,
    }
}

#[test]
fn random_scripts_write_the_same_rows_as_in_sqlite() {
    const ROWS: &str = "SELECT 'rows:' || hex(group_concat(x)) AS found FROM t";
    let dir = tempfile::tempdir().unwrap();
    let node = node(dir.path(), "w");
    let mut random = Random::fresh();
    for _ in 0..sized(3, 20, 200) {
        let mut sql = String::from("CREATE TABLE t (x);\n");
        let mut with_commands = sql.clone();
        for _ in 0..25 {
            let statement = random_statement(&mut random);
            sql += &statement;
            with_commands += &statement;
            with_commands += random.pick(&["", "\n", "\r\n", "\n.timer off\n"]);
        }
        let plain = Connection::open_in_memory().unwrap();
        plain.execute_batch(&sql).unwrap();
        let expected: String = plain.query_row(ROWS, [], |row| row.get(0)).unwrap();
        let check = |context: &str| {
            let found = run(&node, &format!(".mode csv\n{ROWS}; DROP TABLE t"));
            assert_eq!(found.lines().nth(1), Some(expected.as_str()), "{context:?}");
        };

        let body =
            serde_json::json!({"requests": [{"type": "sequence", "sql": sql}, {"type": "close"}]});
        let (_, reply) = request(node.listen, "POST", "/v2/pipeline", &body.to_string()).unwrap();
        check(&format!("{sql} gave {reply}"));
        run(&node, &with_commands);
        check(&with_commands);
    }
}

/// SQLite stores the comments of a CREATE statement, even one at the end of a view or an index.
#[test]
fn comments_in_the_schema_do_not_break_a_dump() {
    let dir = tempfile::tempdir().unwrap();
    let node = node(dir.path(), "w");
    run(
        &node,
        "CREATE TABLE t (id INTEGER PRIMARY KEY /* no AUTOINCREMENT */);
         INSERT INTO t VALUES (7);
         CREATE VIEW a AS SELECT id FROM t -- all rows\n;
         CREATE VIEW b AS SELECT id FROM a;
         CREATE INDEX i ON t (id) /* open",
    );
    for (command, rows) in [(".schema", 0), (".dump", 1)] {
        let plain = Connection::open_in_memory().unwrap();
        plain.execute_batch(&run(&node, command)).unwrap();
        assert_eq!(plain.query_row("SELECT count(*) FROM b", [], |row| row.get(0)), Ok(rows));
    }
}

#[test]
fn a_dump_has_the_rows_of_a_virtual_table_that_was_created_on_two_lines() {
    let dir = tempfile::tempdir().unwrap();
    let node = node(dir.path(), "w");
    run(&node, "CREATE VIRTUAL TABLE f\nUSING fts5(a); INSERT INTO f VALUES ('kept')");
    let dump = run(&node, ".dump");
    assert!(dump.contains("'kept'"), "{dump}");
}

fn pipelines_answered(node: &Node) -> usize {
    let (_, metrics) = request(node.admin, "GET", "/metrics", "").unwrap();
    let counter = r#"syncline_http_requests_total{route="pipeline",status="200"} "#;
    metrics.lines().find_map(|line| line.strip_prefix(counter)).unwrap().parse().unwrap()
}

fn inserts(rows: std::ops::Range<usize>) -> String {
    rows.map(|n| format!("INSERT INTO t VALUES ({n});\n")).collect()
}

#[test]
fn the_writes_of_a_transaction_share_requests() {
    let dir = tempfile::tempdir().unwrap();
    let node = node(dir.path(), "w");
    let script = format!("CREATE TABLE t (x UNIQUE); BEGIN;\n{}COMMIT;", inserts(0..1000));
    assert_eq!(run(&node, &script).matches("ok, 1 row changed").count(), 1000);
    let requests = pipelines_answered(&node);
    assert!(requests < 30, "{requests} requests");

    // After OR ROLLBACK, a further insert would commit by itself.
    let (before, after) = (inserts(1000..1150), inserts(2000..2010));
    let script = format!("BEGIN;\n{before}INSERT OR ROLLBACK INTO t VALUES (7);\n{after}COMMIT;");
    let (out, err) = texts(&fed(&node, script.as_bytes()));
    assert_eq!(out.matches("ok, 1 row changed").count(), 150);
    assert!(err.starts_with("error: line 152: UNIQUE"), "{err}");
    assert_eq!(run(&node, ".mode csv\nSELECT count(*) AS n FROM t"), "n\n1000\n");
}

#[test]
fn writes_that_are_too_large_together_are_sent_in_smaller_requests() {
    let dir = tempfile::tempdir().unwrap();
    let node = node_with(dir.path(), "w", "[limits]\nrequest = \"16KiB\"");
    let insert = format!("INSERT INTO t VALUES ('{}');\n", "x".repeat(1000));
    run(&node, &format!("CREATE TABLE t (x); BEGIN;\n{}COMMIT;", insert.repeat(100)));
    assert_eq!(run(&node, ".mode csv\nSELECT count(*) AS n FROM t"), "n\n100\n");
}

#[test]
fn a_program_that_waits_for_each_answer_gets_it() {
    let dir = tempfile::tempdir().unwrap();
    let node = node(dir.path(), "w");
    let mut shell = command(&["shell", &url(&node)]);
    let mut shell = shell.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
    let mut answers = BufReader::new(shell.stdout.take().unwrap()).lines();
    let mut input = shell.stdin.take().unwrap();
    for text in ["CREATE TABLE t (x);\n", "BEGIN;\n", "INSERT INTO t VALUES (1);\nCOM", "MIT;\n"] {
        input.write_all(text.as_bytes()).unwrap();
        assert!(answers.next().unwrap().unwrap().starts_with("ok"), "{text}");
    }
    drop(input);
    assert!(shell.wait().unwrap().success());
}
