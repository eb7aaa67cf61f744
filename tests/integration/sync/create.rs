//! `sync --create` makes what was there: types, defaults, conditions, numbers for new rows, what happens to children;
//! and it says what B cannot have.

mod databases;
mod held_by_constraints;
mod retiring;
mod schema;
mod sites;

use std::sync::atomic::AtomicBool;

use rusqlite::Connection;
use syncline_base::error::Error;
use syncline_sync::endpoint::open::open;
use syncline_sync::endpoint::sqlite::Access;
use syncline_sync::endpoint::{Engine, ddl};
use syncline_sync::{Event, SyncOptions, sync_once};

use crate::support::program::PROGRAM;
use crate::support::{mariadb, postgres};

/// Makes B like A; what was said of it.
fn created(a: &str, b: &str) -> Result<Vec<String>, Error> {
    let (mut a, mut b) = (open(a, Access::Read)?, open(b, Access::Write)?);
    let options = SyncOptions { create: true, ..SyncOptions::default() };
    let (stop, mut notes) = (AtomicBool::new(false), Vec::new());
    let mut told = |event: Event<'_>| {
        if let Event::Note(note) = event {
            notes.push(note.to_owned());
        }
    };
    let report = sync_once(&mut (a.as_mut(), b.as_mut()), &options, &stop, &mut told)?;
    for table in &report.tables {
        assert!(table.held.is_empty(), "{}: {:?}", table.table, table.held);
        assert!(table.proved(), "{}: {:?}", table.table, table.totals);
    }
    Ok(notes)
}

fn name_in(url: &str) -> &str {
    url.rsplit('/').next().unwrap()
}

/// A SQLite file that these statements make.
fn file(dir: &tempfile::TempDir, sql: &str) -> String {
    let path = dir.path().join("a.db");
    Connection::open(&path).unwrap().execute_batch(sql).unwrap();
    path.to_str().unwrap().to_owned()
}

const SHOP: &str = "CREATE TABLE customers (id INTEGER PRIMARY KEY AUTOINCREMENT, name TEXT NOT NULL DEFAULT 'nobody'); \
    CREATE TABLE orders (id INTEGER PRIMARY KEY, customer INTEGER REFERENCES customers ON DELETE CASCADE, \
        price REAL CHECK (price >= 0), status TEXT DEFAULT 'new' CHECK (status IN ('new', 'paid')), \
        body TEXT, email TEXT AS (json_extract(body, '$.email')) UNIQUE); \
    INSERT INTO customers VALUES (7, 'Ada'); \
    INSERT INTO orders (id, customer, price, status, body) VALUES (3, 7, 1.5, 'paid', '{\"email\": \"a@example.org\"}')";

/// The copy of an application's database took no new row: ids were not made, defaults and conditions were gone, and a
/// deleted parent was refused. Where one table had a unique generated column, no table was made at all.
#[test]
fn an_application_can_go_on_with_the_copy() {
    let Some(server) = postgres::Server::get() else { return };
    let dir = tempfile::tempdir().unwrap();
    let a = file(&dir, SHOP);
    let use_it = "INSERT INTO customers (name) VALUES (DEFAULT); INSERT INTO orders (customer, price) VALUES (8, 2); \
        DELETE FROM customers WHERE id = 7";
    let look = "SELECT id, customer, status FROM orders";
    let url = server.database();
    let notes = created(&a, &url).unwrap();
    assert!(notes.iter().any(|note| note.contains("the generated column email")), "{notes:?}");
    let database = name_in(&url);
    server.sql(database, use_it);
    assert_eq!(server.sql(database, look).trim(), "4|8|new");
    let refused = "DO $$ BEGIN INSERT INTO orders (status) VALUES ('lost'); RAISE 'taken'; \
        EXCEPTION WHEN check_violation THEN NULL; END $$";
    server.sql(database, refused);
    let Some(server) = mariadb::Server::get() else { return };
    let url = server.database();
    created(&a, &url).unwrap();
    server.sql(name_in(&url), use_it);
    assert_eq!(server.sql(name_in(&url), look).trim(), "4\t8\tnew");
}

const OWN_TYPES: &str = "CREATE TABLE own (id INTEGER PRIMARY KEY, place POINT, code INTEGER_OR_TEXT, untyped, \
        who CANDIDATE, price MONEY, hits COUNTER, part INTERVAL, mixed GEOMETRY, unused MULTIPOLYGON, \
        packed JSONB, document JSONB, short VARCHAR(3), long VARCHAR(3)); \
    INSERT INTO own VALUES (1, x'4750ff', 7030, x'ff', 'Ada', 1.5, 1, '1 day', x'ff', NULL, jsonb('[1]'), '[1]', 'abc', 'abcd'), \
        (2, NULL, 'MOON', NULL, '2024-01-01T10:00', 9007199254740993, 2, 5, 'text', NULL, NULL, NULL, NULL, NULL)";

#[test]
fn an_applications_own_type_names_go_by_what_the_columns_hold() {
    let Some(server) = postgres::Server::get() else { return };
    let dir = tempfile::tempdir().unwrap();
    let a = file(&dir, OWN_TYPES);
    let url = server.database();
    created(&a, &url).unwrap();
    let types = "SELECT string_agg(format_type(atttypid, atttypmod), ' ' ORDER BY attnum) FROM pg_attribute \
        WHERE attrelid = 'own'::regclass AND attnum > 0";
    let expected = "bigint bytea text bytea text numeric bigint text bytea text bytea jsonb character varying(3) text";
    assert_eq!(server.sql(name_in(&url), types).trim(), expected);
    let Some(server) = mariadb::Server::get() else { return };
    created(&a, &server.database()).unwrap();
}

const CLINIC: &str = "CREATE SCHEMA archive; CREATE TYPE mood AS ENUM ('good', 'bad'); \
    CREATE TABLE visits (id serial PRIMARY KEY, tags text[] DEFAULT '{}', span interval, small smallint, \
        address inet, mood mood, length int GENERATED ALWAYS AS (small * 2) STORED, day date DEFAULT CURRENT_DATE, \
        CHECK (small > 0 AND lower('A') = 'a')); \
    INSERT INTO visits (tags, span, small, address, mood) VALUES ('{a,b}', '1 day', 5, '10.0.0.1', 'good'); \
    CREATE TABLE archive.visits (id int PRIMARY KEY REFERENCES visits ON DELETE CASCADE); \
    INSERT INTO archive.visits VALUES (1)";

/// Between two PostgreSQL, arrays and intervals became text without a word, and a schema that was not there ended it.
#[test]
fn another_postgres_gets_the_same_types() {
    let Some(server) = postgres::Server::get() else { return };
    let (a, b) = (server.database(), server.database());
    server.sql(name_in(&a), CLINIC);
    let notes = created(&a, &b).unwrap();
    assert!(notes.is_empty(), "{notes:?}");
    let sql = |text: &str| server.sql(name_in(&b), text);
    let types = "SELECT string_agg(format_type(atttypid, atttypmod), ' ' ORDER BY attnum) FROM pg_attribute \
        WHERE attrelid = 'visits'::regclass AND attnum > 0";
    assert_eq!(sql(types).trim(), "integer text[] interval smallint inet mood integer date");
    sql("INSERT INTO visits (small) VALUES (4)");
    let look = "SELECT id, tags, length, day IS NULL FROM visits ORDER BY id DESC LIMIT 1";
    assert_eq!(sql(look).trim(), "2|{}|8|f");
    sql("DELETE FROM visits WHERE id = 1");
    assert_eq!(sql("SELECT count(*) FROM archive.visits").trim(), "0");
}

const REVIEWS: &str = "CREATE TABLE review (id int unsigned PRIMARY KEY AUTO_INCREMENT, stars tinyint(1) DEFAULT 3, \
        seen tinyint(1) NOT NULL DEFAULT 0, kind enum('long','short') DEFAULT 'long', \
        word varchar(20) COLLATE utf8mb4_general_ci, at timestamp NOT NULL DEFAULT current_timestamp()); \
    INSERT INTO review (stars, seen, word) VALUES (1, 1, 'a'), (5, 0, 'B'), (4, 1, 'c')";

/// MySQL's `tinyint(1)` was made a boolean, whatever was in it: reviews with five stars did not arrive.
#[test]
fn a_tinyint_is_a_boolean_only_if_its_rows_are() {
    let Some(maria) = mariadb::Server::get() else { return };
    let Some(server) = postgres::Server::get() else { return };
    let (a, b) = (maria.database(), server.database());
    maria.sql(name_in(&a), REVIEWS);
    created(&a, &b).unwrap();
    let look = "SELECT stars, seen, kind FROM review WHERE stars > 1 ORDER BY id";
    assert_eq!(server.sql(name_in(&b), look).trim(), "5|f|long\n4|t|long");
    let copy = maria.database();
    created(&a, &copy).unwrap();
    let types = "SELECT group_concat(column_type ORDER BY ordinal_position SEPARATOR ' ') \
        FROM information_schema.columns WHERE table_schema = DATABASE() AND table_name = 'review'";
    let of = |url: &str| maria.sql(name_in(url), types);
    assert_eq!(of(&copy), of(&a));
    maria.sql(name_in(&copy), "INSERT INTO review (word) VALUES ('d')");
    let look = "SELECT id, stars, seen, kind FROM review WHERE word = 'D'";
    assert_eq!(maria.sql(name_in(&copy), look).trim(), "4\t3\t0\tlong");
}

/// PostgreSQL cuts names after 63 bytes: the table was made, and then its column was not found.
#[test]
fn a_name_that_would_be_cut_stops_it_before_anything_is_made() {
    let Some(server) = postgres::Server::get() else { return };
    let dir = tempfile::tempdir().unwrap();
    let long = "a".repeat(64);
    let a = file(
        &dir,
        &format!(
            "CREATE TABLE a (id INTEGER PRIMARY KEY); CREATE TABLE b ({long} INTEGER PRIMARY KEY)"
        ),
    );
    let url = server.database();
    assert_eq!(created(&a, &url).unwrap_err().code(), "NAME_TOO_LONG");
    let tables = "SELECT count(*) FROM pg_class WHERE relnamespace = 'public'::regnamespace";
    assert_eq!(server.sql(name_in(&url), tables).trim(), "0");
}

/// B lacks partial and expression unique indexes, so it accepts duplicates unless the user is told to add them.
#[test]
fn unique_indexes_that_are_not_made_are_listed() {
    let Some(server) = postgres::Server::get() else { return };
    let schema = "CREATE TABLE t (id INTEGER PRIMARY KEY, email TEXT, n INTEGER); INSERT INTO t VALUES (1, 'a', 1); \
        CREATE UNIQUE INDEX folded ON t (lower(email)); CREATE UNIQUE INDEX positive ON t (n) WHERE n > 0; \
        CREATE UNIQUE INDEX whole ON t (email, n DESC)";
    let (dir, url) = (tempfile::tempdir().unwrap(), server.database());
    server.sql(name_in(&url), schema);
    // Another PostgreSQL gets them.
    for (a, listed) in [(file(&dir, schema), 1), (url, 0)] {
        let notes = created(&a, &server.database()).unwrap().join("\n");
        let times = |name| notes.matches(&format!("CREATE UNIQUE INDEX {name} ")).count();
        assert_eq!(["folded", "positive", "whole"].map(times), [listed, listed, 0], "{notes}");
    }
}

/// MySQL declares prefix and expression indexes inside CREATE TABLE.
#[test]
fn mysql_prefix_and_expression_indexes_are_kept_or_listed() {
    let Some(maria) = mariadb::Server::get() else { return };
    let (a, b) = (maria.database(), maria.database());
    maria.sql(
        name_in(&a),
        "CREATE TABLE t (id int PRIMARY KEY, s varchar(50) UNIQUE, UNIQUE head (s(5)))",
    );
    let notes = created(&a, &b).unwrap();
    assert!(notes.is_empty(), "{notes:?}");
    assert!(maria.sql(name_in(&b), "SHOW CREATE TABLE t").contains("UNIQUE KEY `head` (`s`(5))"));
    // MariaDB has no expression indexes.
    let mut tables = open(&a, Access::Read).unwrap().tables().unwrap();
    let sql = "CREATE TABLE `t` (`s` text, UNIQUE KEY `u` ((lower(`s`)),`s`(5)))";
    tables[0].made_by = vec![format!("{}{sql}", ddl::MYSQL)];
    let lost = ddl::left_out(&tables, Engine::Postgres).join("\n");
    assert!(lost.contains("lower(") && lost.contains("substr("), "{lost}");
}

const CYCLE: &str = "PRAGMA foreign_keys = OFF; \
    CREATE TABLE x (id INTEGER PRIMARY KEY, y INTEGER NOT NULL REFERENCES y (id)); \
    CREATE TABLE y (id INTEGER PRIMARY KEY, x INTEGER NOT NULL REFERENCES x (id)); \
    WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 1500) \
    INSERT INTO x SELECT i, 1501 - i FROM n; INSERT INTO y SELECT id, id FROM x";

/// Neither table can be written first, and no NULL can stand in for a reference.
#[test]
#[ignore = "its size is the point: ./test --ci"]
fn a_cycle_of_not_null_keys_arrives_or_is_explained() {
    let dir = tempfile::tempdir().unwrap();
    let a = file(&dir, CYCLE);
    created(&a, dir.path().join("b.db").to_str().unwrap()).unwrap();
    let explains = |b: &str, advice: &str| {
        let mut sync = std::process::Command::new(PROGRAM);
        let said = sync.args(["sync", &a, b, "--create"]).output().unwrap();
        let notes = String::from_utf8_lossy(&said.stderr);
        assert_eq!((said.status.code(), notes.matches(advice).count()), (Some(1), 1), "{notes}");
    };
    let Some(server) = postgres::Server::get() else { return };
    let b = server.database();
    created(&a, &b).unwrap();
    let alter = |how| {
        format!(
            "ALTER TABLE x ALTER CONSTRAINT x_y_fkey {how}; ALTER TABLE y ALTER CONSTRAINT y_x_fkey {how}"
        )
    };
    server.sql(name_in(&b), &format!("TRUNCATE x, y; {}", alter("NOT DEFERRABLE")));
    explains(&b, "DEFERRABLE");
    server.sql(name_in(&b), &alter("DEFERRABLE"));
    created(&a, &b).unwrap();
    file(
        &dir,
        "PRAGMA foreign_keys = OFF; INSERT INTO x VALUES (0, -1); INSERT INTO y VALUES (0, 0)",
    );
    explains(&b, "every parent");
    assert_eq!(server.sql(name_in(&b), "SELECT count(*) FROM y").trim(), "1500");
    let Some(maria) = mariadb::Server::get() else { return };
    explains(&maria.database(), "every parent");
}
