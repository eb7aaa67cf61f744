//! Schema steps, what is refused, and generated keys.

use crate::support::writers::{A, B, C, Writers};

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn what_cannot_be_merged_is_refused_with_the_way_around_it() {
    let writers = Writers::start();
    writers[A].sql("CREATE TABLE codes (code TEXT PRIMARY KEY); CREATE TABLE keyless (v)");
    for (sql, hint) in [
        ("INSERT INTO codes VALUES (NULL)", "NULL in its key"),
        (
            "BEGIN; INSERT INTO codes VALUES ('a'); UPDATE codes SET code = NULL; COMMIT",
            "NULL in its key",
        ),
        ("INSERT INTO keyless VALUES (1)", "UNIQUE index"),
        (
            "BEGIN; CREATE UNIQUE INDEX i ON keyless (v); INSERT INTO keyless VALUES (1); COMMIT",
            "NOT NULL",
        ),
        ("CREATE TABLE t AS SELECT * FROM customers", "PRIMARY KEY"),
        ("CREATE VIRTUAL TABLE t USING fts5(body)", "another database"),
        ("ALTER TABLE hits ADD due CHECK (due > (current_timestamp))", "in a trigger"),
        ("CREATE TABLE t (k INT NOT NULL PRIMARY KEY CHECK (\"Random\"() > k))", "in a trigger"),
        (
            "PRAGMA foreign_keys = OFF; BEGIN; INSERT INTO orders VALUES (7, 7); COMMIT",
            "FOREIGN KEY",
        ),
        ("DELETE FROM syncline_writer", "only read"),
        ("DROP TABLE syncline_row", "only read"),
    ] {
        let refusal = writers.refusal(A, sql);
        assert!(refusal.contains(hint), "{sql}: {refusal}");
    }
    assert!(writers.refusal(B, "CREATE INDEX i ON hits (n)").contains("only the writer a"));
    writers[B].sql("CREATE TABLE IF NOT EXISTS hits (page)");
    writers.wait_equal();
    assert_eq!(
        writers.text(C, "SELECT name FROM sqlite_schema WHERE sql LIKE 'CREATE TABLE%' ORDER BY 1"),
        "codes, customers, hits, keyless, orders, sqlite_sequence"
    );
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn schema_steps_run_at_their_place_and_columns_are_matched_by_name() {
    let writers = Writers::start();
    for late in [A, B] {
        let create = "CREATE TABLE t (id INT NOT NULL PRIMARY KEY, old, kept); CREATE INDEX i ON t (kept); INSERT INTO t VALUES (1, 'o', 'k')";
        writers[A].sql(&format!("BEGIN; {create}; COMMIT"));
        writers.wait_merged();
        let migrate = "BEGIN; ALTER TABLE t ADD new DEFAULT 7; UPDATE t SET new = 8; COMMIT; UPDATE t SET new = 9";
        writers.race(
            late,
            &[(A, migrate), (B, "UPDATE t SET kept = 'b'; INSERT INTO t VALUES (2, 'o', 'k')")],
        );
        assert_eq!(
            writers.text(C, "SELECT * FROM t INDEXED BY i ORDER BY kept"),
            "1 o b 9, 2 o k 7"
        );
        writers.race(
            B,
            &[(A, "ALTER TABLE t DROP old"), (B, "INSERT INTO t VALUES (3, NULL, 'l', 1)")],
        );
        assert_eq!(
            writers.text(C, "SELECT * FROM t INDEXED BY i ORDER BY kept"),
            "1 b 9, 2 k 7, 3 l 1"
        );
        assert_eq!(writers[C].status().held, 0);
        writers[A].sql("DROP TABLE t");
    }
    writers.wait_equal();
    assert_eq!(writers.reloads(), 0);
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn ordinary_schemas_are_merged_and_copied() {
    let mut writers = Writers::start();
    writers[A].sql(
        "CREATE TABLE staff (id INTEGER PRIMARY KEY, store REFERENCES stores DEFERRABLE INITIALLY DEFERRED);
        CREATE TABLE stores (code TEXT PRIMARY KEY, manager NOT NULL REFERENCES staff);
        CREATE TABLE migrations (id SERIAL PRIMARY KEY, hash TEXT NOT NULL);
        BEGIN; CREATE TABLE links (a NOT NULL, b NOT NULL, v); INSERT INTO links VALUES (1, 1, 'old');
        CREATE UNIQUE INDEX pair ON links (a, b); COMMIT",
    );
    writers.wait_merged();
    let open = |code: &str| {
        format!(
            "BEGIN; INSERT INTO staff (store) VALUES ('{code}'); INSERT INTO stores VALUES ('{code}', last_insert_rowid());
            INSERT INTO migrations (hash) VALUES ('h'); INSERT INTO links VALUES (2, '{code}', 0);
            UPDATE links SET v = '{code}' WHERE a = 1; COMMIT"
        )
    };
    writers.race(A, &[(A, &open("a")), (B, &open("b"))]);
    writers.wait_equal();
    let joined = "SELECT code, (SELECT count(*) FROM migrations) FROM stores JOIN staff ON id = manager AND store = code ORDER BY 1";
    assert_eq!(writers.text(C, joined), "a 2, b 2");
    assert_eq!(writers.text(C, "SELECT * FROM links ORDER BY a, b"), "1 1 b, 2 a 0, 2 b 0");
    assert_eq!((writers[C].status().held, writers.reloads()), (0, 0));

    // A new writer finds nothing of this in the stream.
    let end = writers.queue.end();
    writers.queue.lies().oldest = end;
    writers.add(|_| ());
    writers.wait_equal();
    assert_eq!(writers.reloads(), 1);
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn generated_keys_lie_in_their_writers_blocks() {
    let writers = Writers::start();
    writers[A].sql("CREATE TRIGGER t AFTER INSERT ON customers BEGIN INSERT INTO orders (customer) VALUES (new.id); END");
    writers.wait_merged();
    let insert = |id: &str, count: usize| {
        format!(
            "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < {count}) INSERT INTO customers (id, name) SELECT {id}, syncline_node() FROM n"
        )
    };
    let (few, many) =
        (insert("NULL", 3), format!("BEGIN; {0}; {0}; {0}; COMMIT", insert("NULL", 1500)));
    writers.race(A, &[(A, &few), (B, &many), (C, &few), (A, &few)]);
    writers.race(B, &[(A, &few), (B, &few), (C, &few)]);
    let blocks = "SELECT count(*), count(DISTINCT c.id / 4096 % 64), count(DISTINCT name || (c.id / 4096 % 64) || (o.id / 4096 % 64))
        FROM customers AS c JOIN orders AS o ON customer = c.id WHERE c.id > 2";
    assert_eq!((writers.text(C, blocks).as_str(), writers[C].status().held), ("4518 3 3", 0));
    // One statement runs past the end of a block, in its own table and in the trigger's.
    writers.race(A, &[(A, &few), (B, &insert("NULL", 4097))]);
    assert_eq!((writers.text(C, blocks).as_str(), writers[C].status().held), ("8618 3 3", 0));
    let counters = "SELECT seq = (SELECT max(id) FROM customers) FROM sqlite_sequence WHERE name = 'customers'";
    assert_eq!([A, B, C].map(|writer| writers.text(writer, counters)), ["1"; 3]);
    // Keys that the client chooses stay as they are.
    writers[A].sql(&insert("i + 2", 4200));
    assert_eq!(writers.text(A, "SELECT count(*) FROM customers WHERE id <= 4202"), "4202");
}

#[test]
fn a_check_that_gives_one_answer_is_accepted() {
    let writers = Writers::start();
    writers[A].sql(
        "CREATE TABLE t (k INT NOT NULL PRIMARY KEY CHECK (k IN (1, 2) AND max(k, 0) > 0),
            random TEXT CHECK (random IS date(random) AND random <> 'CURRENT_DATE') DEFAULT CURRENT_DATE,
            token DEFAULT (random()))",
    );
    writers[A].sql("INSERT INTO t (k) VALUES (1)");
    writers.wait_merged();
    assert_eq!(writers.text(B, "SELECT k FROM t"), "1");
}

#[test]
fn a_unique_index_on_rows_wins_or_loses_at_its_place() {
    let writers = Writers::start();
    let index = "CREATE UNIQUE INDEX names ON customers (name)";
    let duplicate = "INSERT INTO customers (name) VALUES ('one')";
    let counts =
        "SELECT count(*), (SELECT count(*) FROM sqlite_schema WHERE name = 'names') FROM customers";
    for (late, expected) in [(A, "3 0"), (B, "2 1")] {
        writers.reset();
        writers.race(late, &[(A, index), (B, duplicate)]);
        assert_eq!((writers.text(C, counts).as_str(), writers[C].status().held), (expected, 1));
    }
    assert_eq!(writers.reloads(), 0);
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn no_key_is_given_out_again_after_a_column_was_dropped() {
    let writers = Writers::start();
    writers[A].sql("ALTER TABLE customers ADD spare");
    writers.wait_merged();
    let last_key = |writer: usize| {
        writers[writer].sql("INSERT INTO customers (name) VALUES ('new')");
        let key = writers.text(writer, "SELECT id FROM customers WHERE name = 'new'");
        writers[writer].sql("DELETE FROM customers WHERE name = 'new'");
        writers.wait_merged();
        key.parse::<i64>().unwrap()
    };
    let used = [A, B].map(last_key).into_iter().max().unwrap();
    // The step is undone and repeated at its writer, because it meets another write.
    writers.race(A, &[(A, "ALTER TABLE customers DROP spare"), (B, "DELETE FROM orders")]);
    let counter = "SELECT seq FROM sqlite_sequence WHERE name = 'customers'";
    assert_eq!(
        [A, C].map(|writer| writers.text(writer, counter)),
        [used; 2].map(|it| it.to_string())
    );
    assert!(last_key(A) > used && last_key(B) > used);
}
