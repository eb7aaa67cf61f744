//! The commands behind a pooler that gives each transaction another server connection.

use std::path::Path;
use std::process::Stdio;

use syncline_sync::endpoint::postgres::PostgresEndpoint;
use syncline_sync::endpoint::sqlite::Access;
use syncline_sync::endpoint::{Endpoint, Range};

use super::side::{name_in, side};
use crate::support::pooler::Pooler;
use crate::support::postgres::Server;
use crate::support::program::command;
use crate::support::wait_until;
use crate::sync::gateway::{Gateway, expect};

/// The driver does not know these types, and the text of an interval depends on a setting.
const SHOP: &str = "CREATE TYPE mood AS ENUM ('good'); CREATE DOMAIN amount AS int; \
    CREATE TABLE t (id int PRIMARY KEY, n amount, mood mood, moods mood[], span interval); \
    CREATE INDEX ON t (n); CREATE TABLE u (id int PRIMARY KEY); INSERT INTO u VALUES (1); \
    INSERT INTO t SELECT i, i, 'good', '{good}', '1 day 2 hours' FROM generate_series(1, 300) i";
const DECOY: &str = "CREATE SCHEMA other; CREATE TABLE other.t (id int PRIMARY KEY)";
/// What a careless application leaves on its connection.
const LITTER: &str = "CREATE TEMPORARY TABLE t (id int); PREPARE s0 AS SELECT 1; PREPARE s1 AS SELECT 1; \
    PREPARE s3 AS SELECT 1; DECLARE held CURSOR WITH HOLD FOR SELECT 1; SET search_path = other; \
    SET intervalstyle = iso_8601; SET default_transaction_isolation = serializable; SET ROLE pg_monitor";

/// A database whose commands each get a new pool.
struct Pooled {
    server: &'static Server,
    direct: String,
    litter: &'static str,
}

impl Pooled {
    fn new(sql: &str, litter: &'static str) -> Option<Pooled> {
        let server = Server::get()?;
        Pooler::start(server.address(), "transaction")?;
        let direct = server.database();
        server.sql(&direct, &format!("{sql}; {DECOY}"));
        Some(Pooled { server, direct, litter })
    }

    fn sql(&self, sql: &str) -> String {
        self.server.sql(&self.direct, sql).trim().to_owned()
    }

    /// Passes the pooler's URL to `work`, and checks that it adds nothing to the server connections.
    fn through<T>(&self, what: &str, work: impl FnOnce(&str) -> T) -> T {
        let name = name_in(&self.direct);
        let pooler = Pooler::filled(self.server.address(), name, true).unwrap();
        pooler.on_each_connection(name, self.litter);
        let before = pooler.leftovers(name);
        let done = work(&pooler.url(name));
        assert_eq!(pooler.leftovers(name), before, "{what}");
        done
    }

    /// Runs a command in which POOLER is the pooler, GATEWAY a gateway in front of it, and FILE this file.
    fn expect(&self, exit: i32, line: &str, file: &str) -> String {
        self.through(line, |url| {
            let gateway = line.contains("GATEWAY").then(|| Gateway::start(Path::new(url), &[]));
            let words = line.split(' ').map(|word| match word {
                "POOLER" => url,
                "GATEWAY" => gateway.as_ref().unwrap().url.as_str(),
                "FILE" => file,
                _ => word,
            });
            expect(exit, &words.collect::<Vec<_>>(), None)
        })
    }
}

fn file_in(directory: &tempfile::TempDir) -> String {
    directory.path().join("copy.db").to_str().unwrap().to_owned()
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn commands_read_through_a_pooler_and_leave_nothing() {
    for litter in ["", LITTER] {
        let Some(a) = Pooled::new(SHOP, litter) else { return };
        let directory = tempfile::tempdir().unwrap();
        let file = file_in(&directory);
        for line in [
            "sync POOLER FILE --create",
            "sync POOLER FILE --where t:id>0",
            "sync POOLER FILE --limit-rate 10MB/s",
            "sync GATEWAY FILE",
        ] {
            a.sql("UPDATE t SET n = n + 1 WHERE id < 9; DELETE FROM t WHERE id = (SELECT max(id) FROM t)");
            a.expect(0, line, &file);
            expect(0, &["diff", &a.direct, &file], None);
        }
        a.expect(0, "diff POOLER FILE", &file);
        a.sql("DELETE FROM u");
        a.expect(1, "diff FILE POOLER", &file);
    }
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn commands_write_through_a_pooler_and_leave_nothing() {
    for (litter, site) in [("", ""), (LITTER, ""), (LITTER, " --site site=north")] {
        let Some(b) = Pooled::new("", litter) else { return };
        let directory = tempfile::tempdir().unwrap();
        let file = file_in(&directory);
        let a = rusqlite::Connection::open(&file).unwrap();
        a.execute_batch(
            "CREATE TABLE t (id INTEGER PRIMARY KEY, n INTEGER); CREATE INDEX by_n ON t (n); \
             INSERT INTO t VALUES (1, 1), (2, 2), (3, 3)",
        )
        .unwrap();
        for line in ["sync FILE POOLER --create", "sync FILE POOLER", "sync FILE GATEWAY"] {
            a.execute_batch(
                "UPDATE t SET n = n + 1; INSERT INTO t (n) VALUES (0); DELETE FROM t WHERE id = (SELECT min(id) FROM t)",
            )
            .unwrap();
            b.expect(0, &format!("{line}{site}"), &file);
            let rows = "SELECT string_agg(id || ':' || n, ' ' ORDER BY id) FROM t";
            assert_eq!(b.sql(rows), a.query_row(rows, [], |row| row.get::<_, String>(0)).unwrap());
        }
        assert_eq!(
            b.sql(
                "SELECT count(*) FROM pg_indexes WHERE tablename = 't' AND schemaname = 'public'"
            ),
            "2"
        );
        if !site.is_empty() {
            for line in ["sites POOLER", "sites GATEWAY"] {
                assert!(b.expect(0, line, &file).contains("north"), "{line}");
            }
        }
    }
}

#[test]
fn a_follower_reads_and_writes_through_poolers() {
    let Some(a) = Pooled::new(SHOP, LITTER) else { return };
    let b = Pooled::new("", LITTER).unwrap();
    let follow = |from: &str, to: &str| {
        let mut sync = command(&["sync", from, to, "--create", "--follow", "--every", "20ms"]);
        let mut sync = sync.stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap();
        // The child must not outlive a failed test.
        let followed = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| {
            wait_until("the table is created", || b.sql("SELECT to_regclass('u')") == "u");
            for id in 2..6 {
                a.sql(&format!("INSERT INTO u VALUES ({id})"));
                wait_until("the row arrives", || b.sql("SELECT count(*) FROM u") == id.to_string());
            }
        }));
        sync.kill().unwrap();
        sync.wait().unwrap();
        followed.unwrap();
    };
    a.through("as A", |from| b.through("as B", |to| follow(from, to)));
    expect(0, &["diff", &a.direct, &b.direct], None);
}

/// With `row_security` off on only one of the connections, the hidden rows looked deleted.
#[test]
fn rows_that_a_policy_hides_are_not_deleted() {
    let Some(a) = Pooled::new(SHOP, "") else { return };
    let directory = tempfile::tempdir().unwrap();
    let file = file_in(&directory);
    expect(0, &["sync", &a.direct, &file, "--create"], None);
    a.sql(&format!(
        "ALTER TABLE t ENABLE ROW LEVEL SECURITY; CREATE POLICY most ON t USING (id > 5); \
         GRANT SELECT ON t, u TO pg_monitor; ALTER ROLE postgres IN DATABASE {} SET role = pg_monitor",
        name_in(&a.direct)
    ));
    assert!(a.expect(2, "sync POOLER FILE --tables t", &file).contains("BYPASSRLS"));
    let copy = rusqlite::Connection::open(&file).unwrap();
    assert_eq!(copy.query_row("SELECT count(*) FROM t", [], |row| row.get(0)), Ok(300));
}

#[test]
fn reads_outside_a_snapshot_have_the_same_settings() {
    let Some(mut side) = side(&format!("{SHOP}; {DECOY}")) else { return };
    let plan = side.plan("t");
    let expected = side.endpoint.digest(&plan, &[Range::ALL], 64).unwrap();
    let name = name_in(&side.url);
    let Some(pooler) = Pooler::filled(side.server.address(), name, true) else { return };
    pooler.on_each_connection(name, LITTER);
    let before = pooler.leftovers(name);
    for rate in [None, Some(10 << 20)] {
        let mut endpoint = PostgresEndpoint::open(&pooler.url(name), Access::Read).unwrap();
        endpoint.limit_rate(rate);
        assert_eq!(endpoint.digest(&plan, &[Range::ALL], 64).unwrap(), expected);
        assert_eq!(pooler.leftovers(name), before);
    }
}

#[test]
fn what_a_pooler_cannot_do_names_the_pooler() {
    let Some(a) = Pooled::new(SHOP, "") else { return };
    let directory = tempfile::tempdir().unwrap();
    let file = file_in(&directory);
    let refusal = a.expect(2, "sync POOLER FILE --create --log", &file);
    assert!(
        refusal.contains("LOG_UNAVAILABLE") && refusal.contains("connection pooler"),
        "{refusal}"
    );
    let refusal = a.through("options", |url| {
        PostgresEndpoint::open(&format!("{url}?options=-cwork_mem%3D1MB"), Access::Read).err()
    });
    assert!(refusal.expect("PgBouncer refuses it").hint_text().contains("pooler"));
}

/// The setting may have been meant for every client, so the user must learn that other tables are read.
#[test]
fn a_search_path_that_is_ignored_gets_a_warning() {
    let Some(a) = Pooled::new(SHOP, "SET search_path = other") else { return };
    let directory = tempfile::tempdir().unwrap();
    let file = file_in(&directory);
    for line in [&["sync", "--create"][..], &["diff"]] {
        let output = a.through(line[0], |url| command(line).args([url, &file]).output().unwrap());
        let said = String::from_utf8(output.stderr).unwrap();
        assert!(output.status.success(), "{said}");
        assert!(said.contains("warning: ") && said.contains("search_path 'other'"), "{said}");
    }
}

/// With that role, PostgreSQL checks no foreign key and runs no trigger.
#[test]
fn a_replication_role_that_another_client_has_left_admits_no_orphan() {
    let schema = "CREATE TABLE p (id bigint PRIMARY KEY); \
        CREATE TABLE c (id bigint PRIMARY KEY, p bigint REFERENCES p)";
    let Some(b) = Pooled::new(schema, "SET session_replication_role = replica") else { return };
    let directory = tempfile::tempdir().unwrap();
    let file = file_in(&directory);
    let rows = "CREATE TABLE p (id INTEGER PRIMARY KEY); \
        CREATE TABLE c (id INTEGER PRIMARY KEY, p INTEGER); INSERT INTO c VALUES (1, 99)";
    rusqlite::Connection::open(&file).unwrap().execute_batch(rows).unwrap();
    b.expect(1, "sync FILE POOLER", &file);
    assert_eq!(b.sql("SELECT count(*) FROM c"), "0");

    // The database's own setting is the user's choice.
    b.sql(&format!("ALTER DATABASE {} SET session_replication_role = replica", name_in(&b.direct)));
    b.expect(0, "sync FILE POOLER", &file);
    assert_eq!(b.sql("SELECT count(*) FROM c"), "1");
}

/// A proxy may set up each session for its client. That is no leftover.
#[test]
fn the_search_path_of_a_session_of_our_own_is_kept() {
    let Some(side) = side(DECOY) else { return };
    let name = name_in(&side.url);
    let settings = "pool_mode = session\nserver_reset_query = SET search_path = other";
    let Some(pooler) = Pooler::with_settings(side.server.address(), settings) else { return };
    assert!(side.server.sql_by(pooler.address, name, "SELECT 1"));
    wait_until("a session has the setting", || {
        let mut endpoint = PostgresEndpoint::open(&pooler.url(name), Access::Read).unwrap();
        endpoint.tables().unwrap()[0].name == "t"
    });
}
