//! What writers and their followers say about themselves, and about a file that is to become a writer's.

use serde_json::{Value as Json, json};
use syncline_engine::Grade;

use crate::support::client::run_on;
use crate::support::process::{Node, execute, request};
use crate::support::program::exit_and_text;
use crate::support::sickness::{attempt, health};
use crate::support::trio::http;
use crate::support::writers::{A, B, C, Writers};
use crate::support::{retry, wait_until};

fn findings(writers: &Writers, writer: usize) -> Vec<String> {
    writers[writer].verdict().findings.into_iter().map(|finding| finding.code).collect()
}

/// A node that keeps the stream, and one writer on it for each of these names.
fn processes<const N: usize>(dir: &std::path::Path, names: [&str; N]) -> (Node, [Node; N]) {
    let mut hub = Node::new(dir, "hub", "");
    hub.start();
    hub.wait_ready();
    let writers = names.map(|name| writer(dir, name, &hub, ""));
    (hub, writers)
}

fn writer(dir: &std::path::Path, name: &str, hub: &Node, settings: &str) -> Node {
    let database = format!("preset = 'writers'\nqueue = 'http://{}'\n{settings}", hub.listen);
    let mut node = Node::new(dir, name, &database);
    node.start();
    node.wait_ready();
    node
}

fn status(node: &Node) -> (i32, String) {
    exit_and_text(&["status", &format!("http://{}", node.admin)])
}

#[test]
fn a_held_write_is_a_finding_and_is_shown_with_its_columns() {
    let writers = Writers::start();
    let rename = "UPDATE customers SET name = 'a', mail = 'z' WHERE id = 2";
    writers.race(A, &[(A, rename), (B, "INSERT INTO customers (mail) VALUES ('z')")]);
    wait_until("it says so", || findings(&writers, C) == ["held"]);
    let id = writers[C].held_list().unwrap()[0].id;
    let detail = &writers[C].held_show(id).unwrap().detail[0];
    assert!(
        detail.starts_with(
            r#"update customers: id = 2, name = "two" -> "a", mail = "y" -> "z", stock = 10"#
        ),
        "{detail}"
    );
    writers[B].held_discard(id).unwrap();
    wait_until("it is well", || writers[C].status().health.grade == Grade::Ok);
}

#[test]
fn a_rule_without_a_column_is_a_finding() {
    let mut writers = Writers::none();
    writers.add(|options| {
        let rules = &mut options.replication.writers.as_mut().unwrap().rules;
        rules.columns =
            [("Items.Stock".into(), "sum".into()), ("item.sold".into(), "sum".into())].into();
        rules.together = vec!["items.*".into(), "items.stock,sold".into()];
    });
    wait_until("it is well without a schema", || findings(&writers, A).is_empty());
    writers[A].sql("CREATE TABLE items (id INT NOT NULL PRIMARY KEY, stock, sold)");
    wait_until("it says so", || findings(&writers, A) == ["rule-unmatched"]);
    assert!(writers[A].verdict().findings[0].what.contains("item.sold"));
    writers[A].sql("CREATE TABLE item (id INT NOT NULL PRIMARY KEY, sold)");
    wait_until("it is well", || findings(&writers, A).is_empty());
}

/// After a half-finished change of the configuration, one site would overwrite what the other adds up.
#[test]
fn writers_with_different_merge_rules_say_so() {
    let mut writers = Writers::none();
    writers.add(|_| ());
    writers.add(|_| ());
    writers.add(|options| {
        options.replication.writers.as_mut().unwrap().rules.columns.remove("customers.stock");
    });
    let named = |writer: usize| -> Vec<String> {
        let findings = writers[writer].verdict().findings.into_iter();
        findings.filter(|it| it.code == "rules-differ").map(|it| it.what).collect()
    };
    wait_until("each names the others", || [A, B, C].map(|it| named(it).len()) == [1, 1, 2]);
    assert!(named(A)[0].contains("the writer c"));
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn two_writers_of_one_name_say_so() {
    let mut writers = Writers::start();
    writers.add(|options| options.replication.writers.as_mut().unwrap().name = Some("b".into()));
    let complains = |writers: &Writers, i| {
        writers.status(i).problem.is_some_and(|it| it.contains("also called b"))
    };
    wait_until("both complain", || complains(&writers, B) && complains(&writers, 3));
    assert!(!writers.status(B).equal && !complains(&writers, A));
    writers.all.pop();
    wait_until("it is alone again", || !complains(&writers, B));
}

/// A writer that was cut off for long may have writes that nobody else has, so the writers are not "all equal".
#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn an_expired_writer_is_named_until_it_returns_or_is_removed() {
    let dir = tempfile::tempdir().unwrap();
    let (hub, [mut returning, mut gone]) = processes(dir.path(), ["b", "c"]);
    let mut first = writer(dir.path(), "a", &hub, "log.reader_expiry = '1s'");
    let says = |node: &Node, exit: i32, parts: &[&str]| {
        retry(&parts.join(", "), || match status(node) {
            (code, said) if code == exit && parts.iter().all(|it| said.contains(it)) => Ok(said),
            (_, said) => Err(said),
        })
    };
    says(&first, 0, &["\nb ", "\nc ", "all writers are equal"]);
    returning.kill();
    gone.kill();
    let both = ["writer b has expired", "writer c has expired", "cluster remove URL c"];
    let said = says(&first, 1, &both);
    assert!(!said.contains("are equal") && !said.contains("1970-"), "{said}");
    wait_until("the metric counts both", || {
        let metrics = request(first.admin, "GET", "/metrics", "").unwrap().1;
        metrics.contains("syncline_writers_expired{database=\"main\"} 2")
    });

    first.stop();
    first.start();
    says(&first, 1, &both);
    let new = writer(dir.path(), "d", &hub, "");
    says(&new, 1, &both);

    returning.start();
    says(&returning, 1, &["writer c has expired"]);
    let admin = format!("http://{}", new.admin);
    let mistyped = exit_and_text(&["cluster", "remove", &admin, "cc", "--database", "main"]).1;
    assert!(mistyped.contains("no other writer"), "{mistyped}");
    assert_eq!(exit_and_text(&["cluster", "remove", &admin, "c", "--database", "main"]).0, 0);
    for node in [&first, &returning, &new] {
        says(node, 0, &["removed", "all writers are equal"]);
    }
}

/// Writers keep what they know about a table across the schema steps of other tables. Some of those concern it.
#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_table_that_was_merged_before_gets_a_child_and_a_trigger() {
    let writers = Writers::start();
    let at_all = |sql: &str| {
        writers[A].sql(sql);
        writers.wait_merged();
    };
    at_all(r#"CREATE TABLE "p""q" (id INTEGER PRIMARY KEY); INSERT INTO [p"q] VALUES (1), (2)"#);
    at_all(r#"CREATE TABLE kids (id INTEGER PRIMARY KEY, p REFERENCES "P""Q")"#);
    let delete = r#"DELETE FROM [p"q] WHERE id = 1"#;
    writers.race(B, &[(A, "INSERT INTO kids VALUES (1, 1)"), (B, delete)]);
    assert_eq!(writers.text(C, r#"SELECT id FROM [p"q]"#), "1, 2");
    at_all("DROP TABLE kids");
    at_all(delete);
    assert_eq!(writers.text(C, r#"SELECT id FROM [p"q]"#), "2");

    at_all(r#"CREATE TRIGGER t AFTER INSERT ON [P"q] BEGIN INSERT INTO hits VALUES ('p', 1); END"#);
    at_all(r#"INSERT INTO [p"q] VALUES (3)"#);
    assert_eq!(writers.text(C, "SELECT n FROM hits"), "1");
}

#[test]
fn a_follower_of_a_writer_is_well_and_a_receipt_claims_only_the_stream() {
    let dir = tempfile::tempdir().unwrap();
    let (hub, [leader]) = processes(dir.path(), ["a"]);
    let follow = format!("role = 'follower'\nfollow = ['http://{}']", leader.listen);
    let follower = writer(dir.path(), "a2", &hub, &follow);
    execute(leader.listen, "CREATE TABLE t (id INTEGER PRIMARY KEY AUTOINCREMENT)", &[]).unwrap();
    execute(leader.listen, "INSERT INTO t DEFAULT VALUES", &[]).unwrap();

    let at = leader.position().unwrap();
    let [epoch, version, chain] = ["epoch", "version", "chain"].map(|it| at[it].as_str().unwrap());
    let ask = format!("GET /v1/databases/main/receipts/{epoch}.{version}.{chain}");
    let receipt = retry("it is confirmed", || {
        let receipt = http(leader.listen, &ask, "", &Json::Null).1;
        if receipt["confirmed"] == true { Ok(receipt) } else { Err(receipt.to_string()) }
    });
    assert!(receipt["survives"].as_str().unwrap().contains("as long as the stream keeps it"));

    let digest = |said: &str| {
        let row = said.lines().find(|line| line.starts_with("main "));
        row.and_then(|row| row.split(' ').next_back()).map(str::to_owned)
    };
    retry("it is well, with its leader's digest", || match (status(&follower), status(&leader)) {
        ((0, mine), (_, theirs)) if digest(&mine) == digest(&theirs) => Ok(()),
        other => Err(format!("{other:?}")),
    });
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn an_old_leader_holds_only_the_writes_that_it_had_not_published() {
    let dir = tempfile::tempdir().unwrap();
    let (mut hub, [mut old]) = processes(dir.path(), ["a"]);
    let follow = format!("role = 'follower'\nfollow = ['http://{}']", old.listen);
    let mut new = writer(dir.path(), "a2", &hub, &follow);
    let has = |node: &Node, row: &str| {
        let sql = format!("SELECT 'found' FROM t WHERE v = '{row}'");
        execute(node.listen, &sql, &[]).is_ok_and(|it| it.to_string().contains(r#""found""#))
    };
    execute(old.listen, "CREATE TABLE t (v TEXT NOT NULL PRIMARY KEY)", &[]).unwrap();
    execute(old.listen, "INSERT INTO t VALUES ('copied')", &[]).unwrap();
    wait_until("it follows", || has(&new, "copied"));

    new.kill();
    let insert = "INSERT INTO t VALUES ('published')";
    attempt(&old, insert, "").unwrap();
    wait_until("it is confirmed", || {
        let status = http(old.admin, "GET /v1/status", "", &Json::Null).1;
        status["databases"][0]["writers"]["merged"] == 3
    });
    hub.kill();
    attempt(&old, "INSERT INTO t VALUES ('unpublished')", "").unwrap();
    old.kill();

    hub.start();
    new.start();
    let admin = format!("http://{}", new.admin);
    wait_until("it leads", || exit_and_text(&["promote", &admin, "--accept-loss"]).0 == 0);
    wait_until("it has read the stream", || has(&new, "published"));
    attempt(&new, "INSERT INTO t VALUES ('later')", "").unwrap();
    old.start();
    wait_until("the old one follows", || has(&old, "later"));
    let held = http(old.admin, "GET /v1/databases/main/held", "", &Json::Null).1["held"].take();
    assert_eq!(held.as_array().unwrap().len(), 1, "{held}");
    let shown = exit_and_text(&[
        "held",
        "show",
        &format!("http://{}", old.admin),
        held[0]["id"].to_string().trim_matches('"'),
    ])
    .1;
    assert!(shown.contains("unpublished"), "{shown}");
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn writers_start_again_with_a_circle_that_their_steps_have_made_together() {
    let dir = tempfile::tempdir().unwrap();
    let (mut hub, mut nodes) = processes(dir.path(), ["a", "b"]);
    let run = |node: &Node, sql: &str| retry(sql, || execute(node.listen, sql, &[]));
    for table in ["teams", "people"] {
        run(&nodes[0], &format!("CREATE TABLE {table} (id INTEGER PRIMARY KEY AUTOINCREMENT)"));
    }
    run(&nodes[1], "SELECT * FROM people");
    hub.kill();
    run(&nodes[0], "ALTER TABLE teams ADD leader REFERENCES people");
    run(&nodes[1], "ALTER TABLE people ADD team REFERENCES teams");
    hub.start();
    for node in &mut nodes {
        run(node, "SELECT leader, team FROM teams, people");
        node.stop();
        node.start();
        node.wait_ready();
        run(node, "INSERT INTO teams DEFAULT VALUES");
    }
    run(
        &nodes[0],
        "CREATE TABLE notes (id INTEGER PRIMARY KEY AUTOINCREMENT, team REFERENCES teams)",
    );
    wait_until("it is well", || health(&nodes[0])["grade"] == "ok");
}

#[test]
fn explain_lists_all_that_writers_would_refuse_in_a_file() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("app.db");
    let file = rusqlite::Connection::open(&path).unwrap();
    let explain = |more: &[&str]| {
        exit_and_text(&[&["explain", "--for-writers", path.to_str().unwrap()], more].concat())
    };
    file.execute_batch(
        "CREATE TABLE fine (id INTEGER PRIMARY KEY AUTOINCREMENT, up REFERENCES fine)",
    )
    .unwrap();
    assert!(matches!(explain(&[]), (0, said) if said.contains("can merge every table")));

    file.execute_batch(
        "CREATE TABLE log (line);
        CREATE TABLE plain (id INTEGER PRIMARY KEY, due CHECK (due > CURRENT_DATE));
        CREATE VIRTUAL TABLE search USING fts5(body);
        CREATE TABLE search_history (words);
        CREATE TABLE codes (code TEXT PRIMARY KEY); INSERT INTO codes VALUES (NULL);
        CREATE TABLE eggs (id INT NOT NULL PRIMARY KEY, hen REFERENCES hens);
        CREATE TABLE hens (id INT NOT NULL PRIMARY KEY, egg REFERENCES eggs);
        CREATE TABLE meals (id INT NOT NULL PRIMARY KEY, egg REFERENCES eggs);
        PRAGMA foreign_keys = OFF; INSERT INTO meals VALUES (1, 7)",
    )
    .unwrap();
    let before = std::fs::read(&path).unwrap();
    let (exit, said) = explain(&["--json"]);
    let tables = |line: &str| serde_json::from_str::<Json>(line).unwrap()["tables"].to_string();
    let mut tables: Vec<_> = said.lines().map(tables).collect();
    tables.sort();
    let expected =
        json!([["codes"], ["log"], ["meals"], ["plain"], ["search"], ["search_history"]]);
    assert_eq!((exit, format!("[{}]", tables.join(","))), (1, expected.to_string()));
    assert!(std::fs::read(&path).unwrap() == before);

    std::fs::write(&path, "id,name\n1,this is a file of text and no database\n").unwrap();
    assert!(
        matches!(explain(&[]), (2, said) if said.contains("not a database")),
        "{:?}",
        explain(&[])
    );
}

#[test]
fn a_writer_merges_past_its_own_max_size() {
    let dir = tempfile::tempdir().unwrap();
    let (hub, [free]) = processes(dir.path(), ["a"]);
    let limited = writer(dir.path(), "b", &hub, "max_size = '400KiB'\n");
    let grow = "INSERT INTO t (n) VALUES (randomblob(300000))";
    for sql in ["CREATE TABLE t (id INTEGER PRIMARY KEY, n)", grow, grow] {
        execute(free.listen, sql, &[]).unwrap();
    }
    wait_until("it has merged both rows", || {
        let count = run_on(limited.listen, "main", "SELECT count(*) FROM t", &[]);
        count.is_ok_and(|count| count.numbers() == [2])
    });
    let refusal = execute(limited.listen, grow, &[]).unwrap_err();
    assert!(refusal.contains("max_size"), "{refusal}");
}
