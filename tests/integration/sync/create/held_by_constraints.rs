//! `sites` prints the statement that drops a central constraint which holds rows.

use std::path::Path;

use serde_json::{Value as Json, json};
use syncline_sync::endpoint::Engine;

use super::super::gateway::{Gateway, expect};
use super::databases::{Database, assert_mentions, create};

const SITE: &str = "--site=site=north";

/// The constraints that `sites --json` lists for the first site.
fn listed(b: &str) -> Vec<Json> {
    let text = expect(1, &["sites", b, "--json"], None);
    let site: Json = serde_json::from_str(text.lines().next().unwrap()).unwrap();
    assert!(!text.contains("warning"), "{text}");
    site["constraints"].as_array().unwrap().clone()
}

/// Runs every statement that `sites` prints, and expects the held rows to arrive.
#[track_caller]
fn drop_and_retry(a: &Database, b: &Database, url: &str, constraints: usize) {
    expect(1, &["sync", &a.url, url, SITE, "--yes"], None);
    let text = expect(1, &["sites", url], None);
    let statements: Vec<&str> = text.lines().filter_map(|line| line.strip_prefix("  ")).collect();
    assert_eq!(statements.len(), constraints, "{}: {text}", b.engine);
    let in_json: Vec<Json> = listed(&b.url).iter().map(|it| it["statement"].clone()).collect();
    assert_eq!(json!(in_json), json!(statements));
    statements.iter().for_each(|statement| b.run(statement));
    expect(0, &["sync", &a.url, url, SITE, "--yes", "--force-retry"], None);
}

fn in_dialect(sql: &str, engine: Engine) -> String {
    if engine == Engine::Mysql { sql.replace('`', "``").replace('"', "`") } else { sql.to_owned() }
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn the_printed_statements_let_the_rows_arrive() {
    let tables = ["Odd `'; name", "checked", "required", "unfilled"];
    let key = "site VARCHAR(9) NOT NULL, id INT NOT NULL";
    let central = format!(
        r#"CREATE TABLE "Odd `'; name" ({key}, v INT, v2 INT, PRIMARY KEY (site, id));
        CREATE UNIQUE INDEX "one v" ON "Odd `'; name" (site, v);
        CREATE UNIQUE INDEX "one v2" ON "Odd `'; name" (site, v2);
        CREATE TABLE checked ({key}, v INT, PRIMARY KEY (site, id),
            CONSTRAINT small CHECK (v < 100), CONSTRAINT smaller CHECK (v < 1));
        CREATE TABLE required ({key}, v VARCHAR(20) NOT NULL DEFAULT ' NOT NULL', PRIMARY KEY (site, id));
        CREATE TABLE unfilled ({key}, v INT, own INT NOT NULL, PRIMARY KEY (site, id))"#
    );
    for b in Database::of_each_engine() {
        b.run(&in_dialect(&central, b.engine));
        let a = Database::sqlite("");
        for table in tables {
            let (kind, v) = if table == "required" { ("TEXT", "NULL") } else { ("INT", "1") };
            a.run(&format!(
                r#"CREATE TABLE "{table}" (id INTEGER PRIMARY KEY, v {kind}); INSERT INTO "{table}" VALUES (1, {v}), (2, {v})"#
            ));
        }
        let gateway = Gateway::start(Path::new(&b.url), &[]);
        drop_and_retry(&a, &b, &gateway.url, tables.len());
        for table in tables {
            let count = in_dialect(&format!(r#"SELECT count(*) FROM "{table}""#), b.engine);
            assert_eq!(b.values(&count), ["2"]);
        }
        b.run("INSERT INTO required (site, id) VALUES ('other', 1)");
        assert_eq!(b.values("SELECT count(*) FROM required WHERE v = ' NOT NULL'"), ["1"]);
    }
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn foreign_keys_and_the_unique_keys_that_they_need_can_be_dropped() {
    for b in [Engine::Postgres, Engine::Mysql].into_iter().filter_map(Database::new) {
        let a = Database::sqlite(
            "CREATE TABLE users (id INTEGER PRIMARY KEY, email TEXT UNIQUE); INSERT INTO users VALUES (1, 'a'), (2, 'b');
             CREATE TABLE mails (id INTEGER PRIMARY KEY, email TEXT REFERENCES users (email));
             CREATE TABLE orders (id INTEGER PRIMARY KEY, buyer INT REFERENCES users, seller INT REFERENCES users);
             CREATE TABLE notes (id INTEGER PRIMARY KEY, author INT REFERENCES users ON DELETE CASCADE);
             INSERT INTO notes VALUES (1, 2)",
        );
        create(&a.url, &b.url, &[SITE, "--constraints"]);
        a.run("PRAGMA foreign_keys = OFF; INSERT INTO orders VALUES (1, 1, 99)");
        drop_and_retry(&a, &b, &b.url, 1);
        assert_eq!(b.delete_rules().len(), 3);
        a.run("PRAGMA foreign_keys = OFF; DELETE FROM users WHERE id = 2");
        drop_and_retry(&a, &b, &b.url, 1);
        a.run(
            "PRAGMA foreign_keys = OFF; DROP TABLE users; CREATE TABLE users (id INTEGER PRIMARY KEY, email TEXT);
             INSERT INTO users VALUES (1, 'a'), (3, 'a')",
        );
        drop_and_retry(&a, &b, &b.url, 1);
        assert_eq!(b.values("SELECT id FROM users"), ["1", "3"]);
    }
}

const TWO_EQUAL: &str =
    "CREATE TABLE t (id INTEGER PRIMARY KEY, v INT); INSERT INTO t VALUES (1, 1), (2, 1)";

#[test]
fn constraints_of_partitions_and_of_columns_are_found() {
    let columns = "site varchar(9), id int, v int";
    let partitioned = format!(
        "CREATE TABLE t ({columns}, PRIMARY KEY (site, id), UNIQUE (site, v)) PARTITION BY LIST (site);
         CREATE TABLE rest PARTITION OF t DEFAULT"
    );
    let inline = format!(
        "CREATE TABLE t ({columns} COMMENT 'a CHECK (' CHECK (v > 1), PRIMARY KEY (site, id))"
    );
    for (engine, sql) in [(Engine::Postgres, partitioned), (Engine::Mysql, inline)] {
        let Some(b) = Database::new(engine) else { continue };
        b.run(&sql);
        drop_and_retry(&Database::sqlite(TWO_EQUAL), &b, &b.url, 1);
    }
}

#[test]
fn sqlite_says_how_to_rebuild_a_table() {
    for constraint in ["UNIQUE (site, v)", "CHECK (id < 2)"] {
        let b = Database::sqlite(&format!(
            "CREATE TABLE t (site TEXT, id INT, v INT, PRIMARY KEY (site, id), {constraint})"
        ));
        expect(1, &["sync", &Database::sqlite(TWO_EQUAL).url, &b.url, SITE], None);
        assert_mentions(&expect(1, &["sites", &b.url], None), &["copy the rows into a new table"]);
        assert_eq!(listed(&b.url)[0]["statement"], Json::Null);
    }
}

#[test]
fn a_forged_report_gets_no_statement_for_a_key_or_for_its_own_text() {
    let forged = [
        "constraint \"t_pkey\" (23505) for key 'PRIMARY' UNIQUE constraint failed: t.site, t.id (",
        "constraint \"the_key\" (23505) for key 'the_key' UNIQUE constraint failed: u.site, u.id (",
        "column \"id\" (23502) Column 'id' cannot be null NOT NULL constraint failed: t.id (",
        "column \"site\" (23502) Column 'site' cannot be null NOT NULL constraint failed: u.site (",
        "constraint \"x\"; DROP TABLE t; --\" (23505) for key 'x`; DROP TABLE t; --'",
        "constraint \"private\" (23505) for key 'private' UNIQUE constraint failed: own.id (",
    ];
    for b in Database::of_each_engine() {
        b.run(
            "CREATE TABLE t (site VARCHAR(9) NOT NULL, id INT NOT NULL, v INT, PRIMARY KEY (site, id));
             CREATE TABLE u (site VARCHAR(9) NOT NULL, id INT NOT NULL); CREATE UNIQUE INDEX the_key ON u (site, id);
             CREATE TABLE own (id INT); CREATE UNIQUE INDEX private ON own (id)",
        );
        create(&Database::sqlite(TWO_EQUAL).url, &b.url, &[SITE]);
        let of_record = "WHERE name LIKE 'registry/%'";
        let text = b.values(&format!("SELECT value FROM _syncline_sync {of_record}")).remove(0);
        let mut record: Json = serde_json::from_str(&text).unwrap();
        let problems = ["t", "u", "own"].into_iter().flat_map(|table| {
            forged
                .map(|reason| json!({"table": table, "held": 1, "paused": false, "reason": reason}))
        });
        record["syncs"][0]["tables"] = problems.collect();
        let mut text = record.to_string().replace('\'', "''");
        if b.engine == Engine::Mysql {
            text = text.replace('\\', "\\\\");
        }
        b.run(&format!("UPDATE _syncline_sync SET value = '{text}' {of_record}"));
        assert_eq!(json!(listed(&b.url)), json!([]), "{}", b.engine);
    }
}
