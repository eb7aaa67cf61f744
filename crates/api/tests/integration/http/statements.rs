//! Statements, batches, descriptions and sequences, fact by fact: what goes in, and what comes out. Tables, so that
//! a fact is a line.

use serde_json::{Value as Json, json};

use crate::support::http::ServedWriter;
use crate::support::pipeline::{row, taken_apart};

fn text(value: &str) -> Json {
    json!({"type": "text", "value": value})
}

#[tokio::test(flavor = "multi_thread")]
async fn arguments_find_their_parameters() {
    let node = ServedWriter::start().await;
    let named = |names: &[(&str, &str)]| -> Json {
        names.iter().map(|(name, value)| json!({"name": name, "value": text(value)})).collect()
    };
    for (sql, names) in [
        ("SELECT :a, @b, $c", [("a", "1"), ("b", "2"), ("c", "3")]),
        ("SELECT :a, @b, $c", [(":a", "1"), ("@b", "2"), ("$c", "3")]),
        ("SELECT $c, :a, @b, :a", [("c", "3"), ("a", "1"), ("b", "2")]),
        ("SELECT :a, @b, 'more', $c", [("c", "3"), ("b", "2"), (":a", "1")]),
    ] {
        let got = node.execute(json!({"sql": sql, "named_args": named(&names)})).await.unwrap();
        let cols = got["cols"].as_array().unwrap().iter().zip(row(&got));
        for (col, value) in cols {
            let place =
                ["a", "b", "c"].iter().position(|n| col["name"].as_str().unwrap().ends_with(n));
            let expected = place.map_or("more".into(), |i| (i + 1).to_string());
            assert_eq!(value, expected, "{sql} with {names:?}");
        }
    }
    for (sql, args, expected) in [
        ("SELECT ?, ?", vec![text("x"), json!({"type": "null"})], vec![json!("x"), Json::Null]),
        ("SELECT ?2, ?1", vec![text("x"), text("y")], vec![json!("y"), json!("x")]),
        (
            "SELECT ? -- and no more\n;",
            vec![json!({"type": "float", "value": 2})],
            vec![json!(2.0)],
        ),
        (
            "SELECT typeof(?)",
            vec![json!({"type": "integer", "value": "7"})],
            vec![json!("integer")],
        ),
        ("SELECT hex(?)", vec![json!({"type": "blob", "base64": "//8="})], vec![json!("FFFF")]),
        ("SELECT hex(?)", vec![json!({"type": "blob", "base64": "//8"})], vec![json!("FFFF")]),
        ("SELECT ?", vec![json!({"type": "blob", "base64": "//8="})], vec![json!("//8")]),
    ] {
        let got = node.execute(json!({"sql": sql, "args": args})).await.unwrap();
        assert_eq!(row(&got), expected, "{sql}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_statement_that_is_wrong_says_how() {
    let node = ServedWriter::start().await;
    let one = || json!([text("x")]);
    let a = || json!([{"name": "a", "value": text("x")}]);
    for (stmt, code) in [
        (json!({"sql": "SELECT ?, ?", "args": one()}), "ARGS_INVALID"),
        (json!({"sql": "SELECT 1", "args": one()}), "ARGS_INVALID"),
        (json!({"sql": "SELECT :b", "named_args": a()}), "ARGS_INVALID"),
        (json!({"sql": "SELECT ?", "named_args": a()}), "ARGS_INVALID"),
        (json!({"sql": "SELECT ?", "args": [{"type": "integer", "value": "1.5"}]}), "ARGS_INVALID"),
        (json!({"sql": "SELECT ?", "args": [{"type": "blob", "base64": "!"}]}), "ARGS_INVALID"),
        (
            json!({"sql": "SELECT :a", "args": one(), "named_args": a()}),
            "ARGS_BOTH_POSITIONAL_AND_NAMED",
        ),
        (json!({"sql": "SELECT 1; SELECT 2"}), "SQL_MANY_STATEMENTS"),
        (json!({"sql": "BEGIN; INSERT INTO t VALUES (1); COMMIT"}), "SQL_MANY_STATEMENTS"),
        (json!({"sql": "PRAGMA foreign_keys = off; DELETE FROM t"}), "SQL_MANY_STATEMENTS"),
        (json!({"sql": "PRAGMA journal_mode = wal; DELETE FROM t"}), "SQL_MANY_STATEMENTS"),
        (json!({"sql": "BEGIN nonsense"}), "BLOCKED"),
        (json!({"sql": ""}), "SQL_NO_STATEMENT"),
        (json!({"sql": " ; -- nothing"}), "SQL_NO_STATEMENT"),
        (json!({}), "SQL_NO_STATEMENT"),
        (json!({"sql_id": 7}), "SQL_NOT_STORED"),
        (json!({"sql": "SELECT 1", "sql_id": 7}), "SQL_INVALID"),
        (json!({"sql": "SELEC 1"}), "SQL_PARSE_ERROR"),
        (json!({"sql": "SELECT nothing"}), "SQL_PARSE_ERROR"),
        (json!({"sql": "ATTACH ':memory:' AS m"}), "BLOCKED"),
    ] {
        assert_eq!(node.execute(stmt.clone()).await.unwrap_err(), code, "{stmt}");
    }
    // What is not known is passed over, wherever it stands.
    let known = json!({"sql": "SELECT ?", "args": [{"type": "text", "value": "x", "more": 1}],
        "replication_index": null, "more": {"deep": []}});
    assert_eq!(row(&node.execute(known).await.unwrap()), [json!("x")]);
}

/// `last_insert_rowid` is of an insert; other statements have none. Rows that are not wanted do not come.
#[tokio::test(flavor = "multi_thread")]
async fn a_result_says_what_was_written() {
    let node = ServedWriter::start().await;
    node.run("CREATE TABLE t (id INTEGER PRIMARY KEY, x UNIQUE)").await;
    let (none, id) = (Json::Null, |n: &str| json!(n));
    for (sql, rows, affected, rowid) in [
        ("INSERT INTO t VALUES (9007199254740993, 'a')", 0, 1, id("9007199254740993")),
        ("INSERT INTO t VALUES (2, 'b'), (3, 'c') RETURNING id", 2, 2, id("3")),
        ("REPLACE INTO t VALUES (2, 'bb')", 0, 1, id("2")),
        ("WITH n(i) AS (VALUES (4)) INSERT INTO t SELECT i, 'd' FROM n", 0, 1, id("4")),
        // An insert that inserts nothing leaves the stream's last one, of which there is none.
        ("INSERT INTO t VALUES (4, 'dd') ON CONFLICT (id) DO UPDATE SET x = 'dd'", 0, 1, id("0")),
        ("UPDATE t SET x = x || '!' WHERE id < 5", 0, 3, none.clone()),
        ("UPDATE t SET x = x WHERE id = 2 RETURNING x", 1, 1, none.clone()),
        ("DELETE FROM t WHERE id = 3", 0, 1, none.clone()),
        ("SELECT id FROM t", 3, 0, none.clone()),
        ("CREATE TABLE u (a)", 0, 0, none.clone()),
        ("CREATE INDEX i ON t (x)", 0, 0, none.clone()),
        ("ALTER TABLE u ADD COLUMN b", 0, 0, none.clone()),
        ("ANALYZE", 0, 0, none.clone()),
        ("DROP TABLE u", 0, 0, none.clone()),
        ("PRAGMA user_version", 1, 0, none.clone()),
    ] {
        let got = node.run(sql).await;
        assert_eq!(got["rows"].as_array().unwrap().len(), rows, "{sql}: {got}");
        assert_eq!(got["affected_row_count"], affected, "{sql}: {got}");
        assert_eq!(got["last_insert_rowid"], rowid, "{sql}: {got}");
        assert_eq!((&got["rows_written"], &got["rows_read"]), (&json!(affected), &json!(rows)));
        assert!(got["query_duration_ms"].is_number() && got["replication_index"].is_null());
    }
    let unwanted = json!({"sql": "INSERT INTO t VALUES (5, 'e') RETURNING id", "want_rows": false});
    let got = node.execute(unwanted).await.unwrap();
    assert_eq!((&got["rows"], &got["affected_row_count"]), (&json!([]), &json!(1)));
    assert_eq!(got["cols"][0]["name"], "id", "but what they would be is said");
}

/// Each on its own, after a step that ran, one that failed, and one that was skipped.
#[tokio::test(flavor = "multi_thread")]
async fn conditions_say_which_steps_run() {
    let node = ServedWriter::start().await;
    let of = |kind: &str, step: usize| json!({"type": kind, "step": step});
    let (yes, no) = (|| of("ok", 0), || of("ok", 1));
    let not = |cond: Json| json!({"type": "not", "cond": cond});
    let all = |conds: &[Json]| json!({"type": "and", "conds": conds});
    let any = |conds: &[Json]| json!({"type": "or", "conds": conds});
    for (condition, runs) in [
        (Json::Null, true),
        (of("ok", 0), true),
        (of("ok", 1), false),
        (of("ok", 2), false),
        (of("error", 0), false),
        (of("error", 1), true),
        // A step that was skipped is not ok.
        (of("error", 2), true),
        (not(no()), true),
        (not(yes()), false),
        (all(&[yes(), yes()]), true),
        (all(&[yes(), no()]), false),
        (all(&[]), true),
        (any(&[no(), yes()]), true),
        (any(&[no(), no()]), false),
        (any(&[]), false),
        (json!({"type": "is_autocommit"}), true),
        (not(any(&[no(), not(all(&[yes(), of("error", 2)]))])), true),
    ] {
        let steps = json!([
            {"stmt": {"sql": "SELECT 1"}},
            {"stmt": {"sql": "SELECT nothing"}},
            {"stmt": {"sql": "SELECT 3"}, "condition": no()},
            {"stmt": {"sql": "SELECT 4"}, "condition": condition},
        ]);
        let results = node.results(json!([{"type": "batch", "batch": {"steps": steps}}])).await;
        let got = taken_apart(&results[0]).unwrap();
        let (ran, failed) = (&got["step_results"], &got["step_errors"]);
        assert_eq!((ran.as_array().unwrap().len(), failed.as_array().unwrap().len()), (4, 4));
        assert!(ran[0].is_object() && failed[0].is_null() && ran[1].is_null());
        assert_eq!(failed[1]["code"], "SQL_PARSE_ERROR");
        assert!(ran[2].is_null() && failed[2].is_null(), "skipped");
        assert_eq!((ran[3].is_object(), &failed[3]), (runs, &Json::Null), "{condition}");
    }
    let begun = json!([
        {"stmt": {"sql": "BEGIN"}},
        {"stmt": {"sql": "SELECT 1"}, "condition": {"type": "is_autocommit"}},
    ]);
    let got = node.results(json!([{"type": "batch", "batch": {"steps": begun}}])).await;
    assert!(taken_apart(&got[0]).unwrap()["step_results"][1].is_null(), "in a transaction");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_broken_constraint_has_its_extended_code() {
    let node = ServedWriter::start().await;
    for sql in [
        "CREATE TABLE t (id INTEGER PRIMARY KEY, u UNIQUE, n NOT NULL DEFAULT 1, c CHECK (c < 9))",
        "CREATE TABLE w (k TEXT PRIMARY KEY) WITHOUT ROWID",
        "CREATE TABLE s (i INTEGER) STRICT",
        "CREATE TABLE child (p REFERENCES t(id))",
        "CREATE TRIGGER no BEFORE DELETE ON t BEGIN SELECT RAISE(ABORT, 'not this one'); END",
        "INSERT INTO t (id, u) VALUES (1, 'taken')",
        "INSERT INTO w VALUES ('k')",
    ] {
        node.run(sql).await;
    }
    for (sql, extended, message) in [
        ("INSERT INTO t (u) VALUES ('taken')", "UNIQUE", "UNIQUE constraint failed: t.u"),
        ("INSERT INTO t (id) VALUES (1)", "PRIMARYKEY", "UNIQUE constraint failed: t.id"),
        ("INSERT INTO w VALUES ('k')", "PRIMARYKEY", "UNIQUE constraint failed: w.k"),
        ("INSERT INTO t (n) VALUES (NULL)", "NOTNULL", "NOT NULL constraint failed: t.n"),
        ("INSERT INTO t (c) VALUES (9)", "CHECK", "CHECK constraint failed: c < 9"),
        ("INSERT INTO child VALUES (9)", "FOREIGNKEY", "FOREIGN KEY constraint failed"),
        ("DELETE FROM t", "TRIGGER", "not this one"),
        ("INSERT INTO s VALUES ('x')", "DATATYPE", "cannot store TEXT value in INTEGER column s.i"),
    ] {
        let error =
            node.results(json!([{"type": "execute", "stmt": {"sql": sql}}])).await[0]["error"]
                .clone();
        let expected = json!({"message": message, "code": "SQLITE_CONSTRAINT",
            "extended_code": format!("SQLITE_CONSTRAINT_{extended}")});
        assert_eq!(error, expected, "{sql}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_statement_is_described_without_running() {
    let node = ServedWriter::start().await;
    node.run("CREATE TABLE t (id INTEGER PRIMARY KEY, name TEXT)").await;
    let col = |name: &str, decltype: Json| json!({"name": name, "decltype": decltype});
    let id = || col("id", json!("INTEGER"));
    for (sql, params, cols, is_explain, is_readonly) in [
        (
            "SELECT id, name AS who, 1 + 1 FROM t",
            json!([]),
            json!([id(), col("who", json!("TEXT")), col("1 + 1", Json::Null)]),
            false,
            true,
        ),
        (
            "SELECT id FROM t WHERE name IN (?, :a, @b, $c)",
            json!([{"name": null}, {"name": ":a"}, {"name": "@b"}, {"name": "$c"}]),
            json!([id()]),
            false,
            true,
        ),
        ("DELETE FROM t RETURNING id", json!([]), json!([id()]), false, false),
        ("INSERT INTO t VALUES (?1, ?1)", json!([{"name": "?1"}]), json!([]), false, false),
        ("CREATE TABLE u (a)", json!([]), json!([]), false, false),
    ] {
        let got = node.results(json!([{"type": "describe", "sql": sql}])).await;
        let expected = json!({"params": params, "cols": cols, "is_explain": is_explain, "is_readonly": is_readonly});
        assert_eq!(taken_apart(&got[0]), Ok(expected), "{sql}");
    }
    for sql in ["EXPLAIN DELETE FROM t", "EXPLAIN QUERY PLAN SELECT 1"] {
        let got = node.results(json!([{"type": "describe", "sql": sql}])).await;
        assert_eq!(taken_apart(&got[0]).unwrap()["is_explain"], true, "{sql}");
    }
    for (sql, code) in [
        ("SELEC", "SQL_PARSE_ERROR"),
        ("", "SQL_NO_STATEMENT"),
        ("SELECT 1; SELECT 2", "SQL_MANY_STATEMENTS"),
    ] {
        let got = node.results(json!([{"type": "describe", "sql": sql}])).await;
        assert_eq!(taken_apart(&got[0]).unwrap_err(), code, "{sql}");
    }
    assert_eq!(node.value("SELECT count(*) FROM sqlite_schema").await, "1", "nothing has run");
}

/// Statements after each other, up to the first that fails; what ran stays.
#[tokio::test(flavor = "multi_thread")]
async fn a_sequence_ends_at_its_first_error() {
    let node = ServedWriter::start().await;
    node.run("CREATE TABLE t (x UNIQUE)").await;
    let good = "INSERT INTO t VALUES (1); /* ; */ INSERT INTO t VALUES ('a;b');;";
    let bad = "INSERT INTO t VALUES (2); INSERT INTO t VALUES (1); INSERT INTO t VALUES (3)";
    let results = node
        .results(json!([
            {"type": "store_sql", "sql_id": 1, "sql": good},
            {"type": "sequence", "sql_id": 1},
            {"type": "sequence", "sql": bad},
            {"type": "sequence", "sql": ""},
        ]))
        .await;
    assert_eq!(results[1], json!({"type": "ok", "response": {"type": "sequence"}}));
    assert_eq!(results[2]["error"]["extended_code"], "SQLITE_CONSTRAINT_UNIQUE");
    assert_eq!(results[3]["type"], "ok", "nothing to do is done: {results}");
    assert_eq!(node.value("SELECT group_concat(x, ' ') FROM t").await, "1 a;b 2");
}
