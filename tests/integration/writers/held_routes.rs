//! An application reads, resolves and replays held transactions over HTTP.

use std::time::Duration;

use serde_json::{Value as Json, json};
use syncline_engine::Role;

use crate::support::hosted::Hosted;
use crate::support::writers::{A, B, C, Writers};
use crate::support::{PATIENCE, http, retry, wait_until};

const FIRST: &str = "INSERT INTO customers (id, mail) VALUES (3, 'z')";
const SECOND: &str = "INSERT INTO customers (id, mail) VALUES (4, 'Z')";
const UNREVIEWED: &str = "PRAGMA syncline_unreviewed;";
const STOCK: &str = "SELECT stock FROM customers WHERE id = 1";

/// The last line of the response.
fn request(node: &Hosted, method: &str, path: &str, body: &str) -> Json {
    let address = node.admin_url().replace("http://", "");
    let head = format!(
        "{method} /v1/databases/shop/held{path} HTTP/1.1\nhost: {address}\ncontent-type: application/json"
    );
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let answer = runtime.block_on(http::send_within(PATIENCE, &address, &head, body.as_bytes()));
    serde_json::from_str(answer.text().lines().last().unwrap()).unwrap()
}

fn get(node: &Hosted, path: &str) -> Json {
    request(node, "GET", path, "")
}

fn post(node: &Hosted, path: &str, body: Json) -> Json {
    request(node, "POST", path, &body.to_string())
}

/// The error's code, or `ok`.
fn code(answer: &Json) -> &str {
    answer["error"]["code"].as_str().unwrap_or("ok")
}

fn ids(node: &Hosted) -> Vec<i64> {
    node.held_list().unwrap().iter().map(|held| held.id).collect()
}

#[test]
fn a_waiting_program_gets_the_entry_with_the_rows_in_its_way() {
    let writers = Writers::start();
    writers[A].sql("CREATE UNIQUE INDEX by_name ON customers (lower(name)) WHERE stock > 0");
    writers.wait_merged();
    let state = get(&writers[C], "?wait=10m")["state"].as_str().unwrap().to_owned();
    assert_eq!(get(&writers[C], &format!("?after={state}&wait=10ms"))["state"], state);
    let listed = std::thread::scope(|scope| {
        let waiting = scope.spawn(|| get(&writers[C], &format!("?after={state}&wait=10m")));
        let rename = "UPDATE customers SET name = 'SAM' WHERE id = 2";
        let late = "UPDATE customers SET name = 'Sam', mail = 'Z' WHERE id = 1";
        writers.race(B, &[(A, FIRST), (A, rename), (B, late)]);
        waiting.join().unwrap()
    });
    assert_eq!(listed["held"][0]["writer"], "b");

    let row = &get(&writers[C], &format!("/{}", listed["held"][0]["id"]))["rows"][0];
    assert_eq!(row["current"], row["old"]);
    assert_eq!(row["new"]["mail"], json!({"type": "text", "value": "Z"}));
    let clashes = row["clashes"].as_array().unwrap().iter();
    let clashes: Json =
        clashes.map(|it| json!([it["columns"], it["row"]["id"]["value"]])).collect();
    assert_eq!(clashes, json!([[["lower(name)"], "2"], [["mail"], "3"]]));
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn the_sql_of_an_entry_keeps_its_values_and_rules_and_fires_no_trigger_twice() {
    let writers = Writers::start();
    writers[A].sql(
        "CREATE TABLE \"odd; one\" (k TEXT PRIMARY KEY, v);
         CREATE TRIGGER counts AFTER INSERT ON \"odd; one\" BEGIN
             INSERT INTO hits VALUES ('odd', 1) ON CONFLICT DO UPDATE SET n = n + 1; END",
    );
    writers.wait_merged();
    let values = "VALUES ('a', 0.1 + 0.2), ('b', -9e999), ('c', x'00ff'), ('d', NULL), \
        ('e', -9223372036854775807 - 1), ('f', 'it''s \\u0041;--' || char(13, 10, 0, 27, 228))";
    let late = format!(
        "BEGIN; {SECOND}; INSERT INTO \"odd; one\" {values};
         UPDATE customers SET stock = stock - 3, price = 9 WHERE id = 1; COMMIT"
    );
    let early = "UPDATE customers SET stock = stock - 2, price = 5 WHERE id = 1; INSERT INTO hits VALUES ('odd', 100)";
    writers.race(B, &[(A, FIRST), (A, early), (B, &late)]);
    let id = ids(&writers[A])[0];
    let sql = get(&writers[A], &format!("/{id}/sql"))["sql"].as_str().unwrap().to_owned();
    assert!(sql.contains("-- the row with id = 3 has the same mail"), "{sql}");

    let resolve = |sql: &str| post(&writers[A], &format!("/{id}/resolve"), json!({"sql": sql}));
    assert_eq!(code(&resolve(&sql)), "SQLITE_CONSTRAINT");
    assert_eq!(
        code(&resolve(&format!("{sql} INSERT INTO orders VALUES (9, 9)").replace("'Z'", "'w'"))),
        "SQLITE_CONSTRAINT"
    );
    let answer = resolve(&sql.replace("'Z'", "'w'"));
    assert_eq!(code(&answer), "ok", "{answer}\n{sql}");
    writers.wait_merged();
    let equal = format!("SELECT count(*) FROM ({values} INTERSECT SELECT * FROM \"odd; one\")");
    assert_eq!(writers.text(C, &equal), "6");
    assert_eq!(writers.text(C, "SELECT stock, price FROM customers WHERE id = 1"), "5 Real(5.0)");
    assert_eq!(writers.text(C, "SELECT n FROM hits"), "106");

    writers[A].sql("INSERT INTO \"odd; one\" VALUES ('g', 1)");
    assert_eq!(writers.text(A, "SELECT n FROM hits"), "107", "triggers are on again");
    writers.wait_equal();
}

/// The rows that SQL reads after the replay are the oracle for its preview.
#[test]
fn a_preview_has_the_rows_that_the_replay_leaves() {
    let writers = Writers::start();
    let late = format!(
        "BEGIN; {SECOND}; UPDATE customers SET stock = stock - 3, price = 9 WHERE id = 1;
         UPDATE customers SET name = 'late', stock = stock - 1 WHERE id = 1;
         UPDATE customers SET id = 7, name = 'moved' WHERE id = 4; DELETE FROM customers WHERE id = 2; COMMIT"
    );
    let early = "UPDATE customers SET stock = stock - 2, price = 5, note = 'early' WHERE id = 1";
    writers.race(B, &[(A, FIRST), (A, early), (B, &late)]);
    writers[A].sql("DELETE FROM customers WHERE id = 3");
    writers.wait_merged();
    let id = ids(&writers[A])[0];
    let preview = || get(&writers[A], &format!("/{id}"));
    let replay = |entry: &Json| {
        post(&writers[A], &format!("/{id}/replay"), json!({"preview": entry["preview"]}))
    };

    let outdated = preview();
    writers[A].sql("UPDATE customers SET note = 'to be deleted' WHERE id = 2");
    assert_eq!(code(&replay(&outdated)), "REPLAY_CONFLICT");
    assert_eq!(code(&replay(&json!({"preview": "mine"}))), "REQUEST_INVALID");
    let entry = preview();
    assert_eq!(code(&replay(&entry)), "ok");

    let rows = entry["rows"].as_array().unwrap();
    for row in rows {
        let key = &row[if row["op"] == "delete" { "old" } else { "new" }]["id"]["value"];
        let selected = format!("FROM customers WHERE id = {}", key.as_str().unwrap());
        let mut equal = String::new();
        for (column, cell) in row["result"].as_object().into_iter().flatten() {
            equal += &format!(" AND {column} IS {}", cell["value"].to_string().replace('"', "'"));
        }
        let expected = if row.get("result").unwrap().is_null() { "0" } else { "1" };
        assert_eq!(
            writers.text(A, &format!("SELECT count(*) {selected}{equal}")),
            expected,
            "{row}"
        );
    }
    assert_eq!((rows.len(), writers.text(A, STOCK).as_str()), (5, "4"));
    writers.wait_equal();
}

#[test]
fn a_script_for_another_row_or_a_missing_one_runs_only_after_an_edit() {
    let writers = Writers::start();
    let same_key = "INSERT INTO customers (id, name) VALUES (3, 'second')";
    let own_row =
        format!("BEGIN; {SECOND}; UPDATE customers SET note = 'own' WHERE id = 4; COMMIT");
    writers.race(
        B,
        &[
            (A, FIRST),
            (A, "DELETE FROM orders; DELETE FROM customers WHERE id = 2"),
            (B, same_key),
            (B, "INSERT INTO orders VALUES (7, 3)"),
            (B, "UPDATE customers SET name = 'gone' WHERE id = 2"),
            (B, &own_row),
        ],
    );
    let node = &writers[A];
    let [sign_up, order, gone, own_row] = ids(node).try_into().unwrap();
    assert_eq!(code(&post(node, &format!("/{sign_up}/discard"), json!({}))), "ok");
    let script = |id: i64| get(node, &format!("/{id}/sql"))["sql"].as_str().unwrap().to_owned();
    let resolve = |id: i64, sql: &str| post(node, &format!("/{id}/resolve"), json!({"sql": sql}));
    for (id, kind) in [(order, "depends"), (gone, "revives")] {
        let hazard = &get(node, &format!("/{id}"))["hazards"][0];
        assert_eq!(hazard["kind"], kind);
        assert!(script(id).contains(hazard["reason"].as_str().unwrap()));
        assert_eq!(code(&resolve(id, &script(id))), "SCRIPT_INVALID");
    }
    let sql = script(own_row);
    assert!(sql.contains("-- this overwrites note"), "{sql}");
    assert!(!sql.contains(UNREVIEWED) && !sql.contains("no row has"), "{sql}");

    let reviewed = script(order).replace(UNREVIEWED, "");
    let orphan = resolve(order, &reviewed.replace("(7, 3)", "(7, 9)")).to_string();
    assert!(orphan.contains("missing parent"), "{orphan}");
    assert_eq!(code(&resolve(order, &reviewed.replace("(7, 3)", "(7, 1)"))), "ok");
    assert_eq!(ids(node), [gone, own_row]);
}

#[test]
fn an_unedited_script_does_not_overwrite_another_writers_value() {
    let writers = Writers::start();
    let late =
        format!("BEGIN; {SECOND}; UPDATE customers SET name = name || ' b' WHERE id = 1; COMMIT");
    let early = "UPDATE customers SET name = 'a' WHERE id = 1";
    writers.race(B, &[(A, FIRST), (A, early), (B, &late)]);
    let id = ids(&writers[A])[0];
    let sql =
        get(&writers[A], &format!("/{id}/sql"))["sql"].as_str().unwrap().replace("'Z'", "'w'");
    let answer = post(&writers[A], &format!("/{id}/resolve"), json!({"sql": sql}));
    assert_eq!(code(&answer), "REPLAY_CONFLICT", "{sql}");
    assert_eq!(ids(&writers[A]), [id]);
    assert_eq!(writers.text(A, "SELECT name FROM customers WHERE id = 1"), "a");
}

/// The script would close the second entry without its row.
#[test]
fn a_script_that_was_printed_for_another_entry_is_refused() {
    let writers = Writers::start();
    let third = "INSERT INTO customers (id, mail) VALUES (3, 'third')";
    writers.race(B, &[(A, FIRST), (B, SECOND), (B, third)]);
    let node = &writers[A];
    let [one, other] = ids(node).try_into().unwrap();
    let sql = get(node, &format!("/{one}/sql"))["sql"].as_str().unwrap().replace("'Z'", "'w'");
    let resolve = |id: i64| post(node, &format!("/{id}/resolve"), json!({"sql": sql}));
    assert_eq!(code(&resolve(other)), "SCRIPT_INVALID");
    assert_eq!(code(&resolve(one)), "ok");
    assert_eq!(ids(node), [other]);
}

#[test]
fn a_script_leaves_out_a_value_that_its_own_writer_has_replaced() {
    let writers = Writers::start();
    let held = format!(
        "BEGIN; {SECOND}; UPDATE customers SET name = 'early', stock = stock - 3 WHERE id = 1; COMMIT"
    );
    let later = "UPDATE customers SET name = 'later', stock = stock - 1 WHERE id = 1";
    writers.race(B, &[(A, FIRST), (B, &held), (B, later)]);
    let id = ids(&writers[A])[0];
    let sql =
        get(&writers[A], &format!("/{id}/sql"))["sql"].as_str().unwrap().replace("'Z'", "'w'");
    assert!(sql.contains("-- customers.name stays"), "{sql}");
    assert_eq!(code(&post(&writers[A], &format!("/{id}/resolve"), json!({"sql": sql}))), "ok");
    assert_eq!(writers.text(A, "SELECT stock FROM customers WHERE name = 'later'"), "6");
}

#[test]
fn a_value_for_a_replaced_column_is_forced_only_by_its_id() {
    let writers = Writers::start();
    let node = &writers[A];
    node.sql("CREATE TABLE t (id INTEGER PRIMARY KEY, price)");
    writers.wait_merged();
    let migration = "ALTER TABLE t DROP COLUMN price; ALTER TABLE t ADD COLUMN price";
    writers.race(B, &[(A, migration), (B, "INSERT INTO t VALUES (1, 7)")]);
    let report = post(node, "/replay", json!({"force": true}));
    assert_eq!(report["remaining"][0]["kind"], "rewritten", "{report}");
    let path = format!("/{}/replay", ids(node)[0]);
    assert_eq!(code(&post(node, &path, json!({}))), "REPLAY_CONFLICT");
    assert_eq!(code(&post(node, &path, json!({"force": true}))), "ok");
}

#[test]
fn a_resolution_needs_statements_and_cannot_replace_a_migration() {
    let writers = Writers::start();
    let index = "CREATE UNIQUE INDEX by_name ON customers (name)";
    writers
        .race(A, &[(B, FIRST), (B, "UPDATE customers SET name = 'same'"), (A, SECOND), (A, index)]);
    let [rows, migration] = ids(&writers[A]).try_into().unwrap();
    for (id, body, expected) in [
        (rows, json!({"statements": []}), "SCRIPT_INVALID"),
        (migration, json!({"sql": "DELETE FROM orders"}), "REQUEST_INVALID"),
    ] {
        assert_eq!(code(&post(&writers[A], &format!("/{id}/resolve"), body)), expected);
    }
    assert_eq!(ids(&writers[A]), [rows, migration]);
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_resolution_is_atomic_and_only_one_decision_wins() {
    let writers = Writers::start();
    writers.race(B, &[(A, FIRST), (B, SECOND)]);
    writers.wait_equal();
    let id = ids(&writers[A])[0];
    let path = format!("/{id}/resolve");
    let take = "UPDATE customers SET stock = stock - 1 WHERE id = 1";
    for wrong in [
        SECOND,
        "INSERT OR ROLLBACK INTO orders VALUES (1, 1)",
        "INSERT INTO orders VALUES (9, 9)",
        "DELETE FROM syncline_rejected",
        "DROP TABLE hits",
        "ROLLBACK",
        "COMMIT; DELETE FROM orders",
        "nonsense",
    ] {
        let answer = post(&writers[A], &path, json!({"sql": format!("{take}; {wrong}")}));
        assert_ne!(code(&answer), "ok", "{wrong}");
        assert_eq!(
            (writers.text(A, STOCK).as_str(), ids(&writers[A])),
            ("10", vec![id]),
            "{wrong}"
        );
    }

    writers.queue.lies().cut_off = vec!["a", "c"];
    std::thread::scope(|scope| {
        let resolution = scope.spawn(|| post(&writers[A], &path, json!({"sql": take})));
        let discard = scope.spawn(|| post(&writers[C], &format!("/{id}/discard"), json!({})));
        wait_until("both have decided", || {
            writers.text(A, STOCK) == "9" && writers.status(C).unconfirmed > 0
        });
        let statement = json!({"sql": "DELETE FROM customers WHERE id = ?", "args": [{"type": "integer", "value": "3"}]});
        assert_eq!(code(&post(&writers[B], &path, json!({"statements": [statement]}))), "ok");
        writers.queue.lies().cut_off.clear();
        for loser in [resolution, discard] {
            assert_eq!(code(&loser.join().unwrap()), "HELD_UNKNOWN");
        }
    });
    writers.wait_equal();
    assert_eq!(writers.text(A, "SELECT id, stock FROM customers ORDER BY 1"), "1 10, 2 10");
    assert!(ids(&writers[A]).is_empty());
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_dry_run_predicts_a_replay_of_several_steps_in_which_the_stock_runs_out() {
    let writers = Writers::start();
    writers[A].sql("UPDATE customers SET stock = 300 WHERE id = 1");
    writers.wait_merged();
    let order = "BEGIN; INSERT INTO orders (customer) VALUES (4); UPDATE customers SET stock = stock - 1 WHERE id = 1; COMMIT;";
    writers.race(B, &[(A, FIRST), (B, SECOND), (B, &order.repeat(270))]);
    let blocked = post(&writers[A], "/replay", json!({}));
    assert_eq!(blocked["replayed"], json!([]), "{blocked}");
    assert_eq!(blocked["remaining"][270]["kind"], "depends");

    writers[A]
        .sql("DELETE FROM customers WHERE id = 3; UPDATE customers SET stock = 268 WHERE id = 1");
    let all = ids(&writers[A]);
    let mut predicted = post(&writers[A], "/replay", json!({"dry_run": true}));
    assert_eq!(predicted["replayed"], json!(all[..269]), "{predicted}");
    assert_eq!(writers.text(A, STOCK), "268");
    predicted["dry_run"] = false.into();
    assert_eq!(post(&writers[A], "/replay", json!({})), predicted);
    writers.wait_equal();
    assert_eq!(writers.text(C, STOCK), "0");
    assert_eq!(ids(&writers[C]), all[269..]);
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_bulk_replay_that_is_repeated_after_an_unknown_outcome_counts_once() {
    let mut writers = Writers::start();
    writers.add(|options| options.limits.busy_timeout = Duration::from_millis(300));
    writers.wait_equal();
    let take = "UPDATE customers SET stock = stock - 6 WHERE id = 1";
    writers.race(A, &[(A, take), (B, take)]);
    writers[B].sql("UPDATE customers SET stock = 100 WHERE id = 1");
    writers.wait_equal();

    writers.queue.lies().cut_off = vec!["d"];
    for _ in 0..2 {
        assert_eq!(code(&post(&writers[3], "/replay", json!({}))), "OUTCOME_UNKNOWN");
        assert_eq!(writers.text(3, STOCK), "94");
    }
    writers.queue.lies().cut_off.clear();
    retry("nothing remains", || {
        let report = post(&writers[3], "/replay", json!({}));
        (report["remaining"] == json!([])).then_some(()).ok_or(report.to_string())
    });
    writers.wait_equal();
    assert_eq!(writers.text(C, STOCK), "94");
}

#[test]
fn a_follower_shows_an_entry_and_names_its_leader_for_decisions() {
    let writers = Writers::start_with(|rules| rules.together.push("customers.name,mail".into()));
    writers.race(B, &[(A, FIRST), (B, "UPDATE customers SET mail = 'z' WHERE id = 1")]);
    let leader = writers[A].options();
    let follower = Hosted::start("standby", "shop", &writers.queue, |options| {
        options.role = Role::Reader;
        options.replication.writers = leader.replication.writers.clone();
        options.replication.follow = vec![leader.advertise.clone()];
    });
    wait_until("it has the entry", || get(&follower, "") == get(&writers[A], ""));
    let id = ids(&follower)[0];
    let sql = get(&follower, &format!("/{id}/sql"))["sql"].as_str().unwrap().to_owned();
    assert!(sql.contains(r#"SET "name" = 'one', "mail" = 'z' WHERE"#), "{sql}");
    assert!(sql.contains("not checked") && sql.contains(UNREVIEWED), "{sql}");
    for refused in [
        post(&follower, "/replay", json!({})),
        post(&follower, &format!("/{id}/resolve"), json!({"sql": ""})),
    ] {
        assert_eq!(code(&refused), "NOT_WRITER");
        assert!(refused.to_string().contains(&leader.advertise), "{refused}");
    }
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_supplied_value_takes_the_type_of_its_column() {
    let writers = Writers::start();
    writers[A].sql("CREATE TABLE t (id INTEGER PRIMARY KEY, v)");
    writers.wait_merged();
    let rebuild = "BEGIN; CREATE TABLE u (id INTEGER PRIMARY KEY, v, zip TEXT NOT NULL, fee REAL NOT NULL, tag TEXT NOT NULL);
        DROP TABLE t; ALTER TABLE u RENAME TO t; COMMIT";
    writers.race(B, &[(A, rebuild), (B, "INSERT INTO t VALUES (1, 1); UPDATE t SET v = 2")]);
    assert_eq!(
        code(&post(&writers[B], "/replay", json!({"set": {"t.zap": 1}}))),
        "REQUEST_INVALID"
    );
    let lacking = post(&writers[B], "/replay", json!({})).to_string();
    assert!(lacking.contains("--set t.fee=VALUE --set t.tag=VALUE --set t.zip=VALUE"), "{lacking}");
    let alone = post(&writers[B], &format!("/{}/replay", ids(&writers[B])[0]), json!({}));
    assert!(alone.to_string().contains("replay URL ID --set t.fee=VALUE"), "{alone}");
    for (value, expected) in [
        ("CURRENT_TIMESTAMP", "REQUEST_INVALID"),
        ("(datetime('now'))", "REQUEST_INVALID"),
        ("unixepoch() + 1", "REQUEST_INVALID"),
        ("'now()'", "ok"),
        ("none (yet)", "ok"),
    ] {
        let answer = post(&writers[B], "/replay", json!({"set": {"t.tag": value}}));
        assert_eq!(code(&answer), expected, "{value}");
    }
    let report =
        post(&writers[B], "/replay", json!({"set": {"T.Zip": "007", "t.fee": "1.50", "t.tag": 5}}));
    assert_eq!(report["remaining"], json!([]), "{report}");
    writers.wait_equal();
    assert_eq!(writers.text(C, "SELECT v, zip, fee, typeof(tag) FROM t"), "2 007 Real(1.5) text");
    assert_eq!(writers.reloads(), 0);
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn what_builds_on_a_counter_replays_after_a_resolution_has_added_to_it() {
    const HIT: &str = "INSERT INTO hits VALUES ('new', 1) ON CONFLICT DO UPDATE SET n = n + 1";
    let writers = Writers::start();
    let loser = format!("BEGIN; {SECOND}; {HIT}; COMMIT");
    writers.race(B, &[(A, FIRST), (A, HIT), (B, &loser), (B, HIT)]);
    let held = ids(&writers[A]);
    let resolved = post(&writers[A], &format!("/{}/resolve", held[0]), json!({"sql": HIT}));
    assert_eq!(code(&resolved), "ok");
    let report = post(&writers[A], "/replay", json!({}));
    assert_eq!(report["replayed"], json!([held[1]]), "{report}");
    writers.wait_equal();
    assert_eq!(writers.text(C, "SELECT n FROM hits WHERE page = 'new'"), "3");
}

#[test]
fn a_double_count_is_reported_before_an_overwrite() {
    let writers = Writers::start();
    writers[A].sql(
        "CREATE TABLE lines (id INTEGER PRIMARY KEY, n); INSERT INTO lines VALUES (1, 5);
        CREATE TRIGGER take AFTER UPDATE ON lines BEGIN
            UPDATE customers SET stock = stock + old.n - new.n WHERE id = 1;
        END",
    );
    writers.wait_merged();
    writers.race(B, &[(A, "UPDATE lines SET n = 6"), (B, "UPDATE lines SET n = 7")]);
    let report = post(&writers[A], "/replay", json!({}));
    let hint = report["remaining"][0]["hint"].as_str().unwrap();
    assert!(hint.contains("count a change twice"), "{report}");
}
