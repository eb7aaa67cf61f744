//! The connections that a gateway's sites share at a database server.

use std::path::Path;

use syncline_sync::endpoint::open::{open, open_site};
use syncline_sync::endpoint::sqlite::Access;
use syncline_sync::endpoint::{Range, agree};

use super::gateway::{Gateway, expect};
use crate::support::{mariadb, postgres, wait_until};

/// Syncs a site after a migration of the centre, and after `disconnect` has closed the pooled connections.
fn sync_across_changes(url: &str, sql: impl Fn(&str) -> String, disconnect: impl Fn()) {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("north.db");
    let north = rusqlite::Connection::open(&path).unwrap();
    let gateway = Gateway::start(Path::new(url), &[]);
    let sync_after = |change: &str| {
        north.execute_batch(change).unwrap();
        let a = path.to_str().unwrap();
        expect(0, &["sync", a, &gateway.url, "--site", "site=north", "--create"], None);
    };
    sync_after("CREATE TABLE t (id INTEGER PRIMARY KEY); INSERT INTO t VALUES (1)");
    sql("ALTER TABLE t ADD COLUMN amount BIGINT");
    sync_after("ALTER TABLE t ADD COLUMN amount INTEGER; UPDATE t SET amount = 5");
    assert_eq!(sql("SELECT amount FROM t").trim(), "5");
    disconnect();
    sync_after("UPDATE t SET amount = 6");
    assert_eq!(sql("SELECT amount FROM t").trim(), "6");
}

const OUR_BACKENDS: &str =
    "FROM pg_stat_activity WHERE datname = current_database() AND application_name = 'syncline'";

#[test]
fn pooled_postgres_connections_see_migrations_and_are_replaced() {
    let Some(server) = postgres::Server::get() else { return };
    let url = server.database();
    let sql = |sql: &str| server.sql(&url, sql);
    let terminate = format!("SELECT count(pg_terminate_backend(pid)) {OUR_BACKENDS}");
    sync_across_changes(&url, sql, || {
        wait_until("the connections are closed", || sql(&terminate).trim() == "0");
    });
}

#[test]
fn pooled_mariadb_connections_see_migrations_and_are_replaced() {
    let Some(server) = mariadb::Server::get() else { return };
    let url = server.database();
    let sql = |sql: &str| server.sql(mariadb::name_in(&url), sql);
    sync_across_changes(&url, sql, || {
        let ids = sql(&format!(
            "SELECT id FROM information_schema.processlist WHERE db = DATABASE() AND user = '{}' AND command = 'Sleep'",
            mariadb::USER
        ));
        assert!(!ids.trim().is_empty());
        for id in ids.split_whitespace() {
            sql(&format!("KILL {id}"));
        }
    });
}

/// Each site's query sleeps, so an unbounded pool would open a connection for every site, and keep it.
#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn sites_and_snapshots_together_use_at_most_twenty_connections() {
    let Some(server) = postgres::Server::own() else { return };
    let url = server.database();
    server.sql(
        &url,
        "CREATE TABLE t (site text, id int, PRIMARY KEY (site, id)); \
        INSERT INTO t SELECT i, 1 FROM generate_series(0, 29) i",
    );
    let gateway = Gateway::start(Path::new(&url), &[]);
    let read = |n: u32| {
        let site = format!("site={n}").parse().unwrap();
        let mut site = open_site(&gateway.url, Access::Read, &site).unwrap();
        let side = (site.engine(), &site.tables().unwrap()[0]);
        let mut plan = agree::agree(side, side, &Default::default()).unwrap().a;
        plan.filter = Some("pg_sleep(0.1) IS NOT NULL".into());
        assert_eq!(site.digest(&plan, &[Range::ALL], 64).unwrap()[0][0].rows, 1);
    };
    let mut snapshots = Vec::new();
    for (more_snapshots, limit) in [(0, 10), (16, 20)] {
        for _ in 0..more_snapshots {
            let mut client = open(&gateway.url, Access::Read).unwrap();
            client.begin().unwrap();
            snapshots.push(client);
        }
        std::thread::scope(|scope| {
            for n in 0..30 {
                scope.spawn(move || read(n));
            }
        });
        let count = server.sql(&url, &format!("SELECT count(*) {OUR_BACKENDS}"));
        assert!((2..=limit).contains(&count.trim().parse().unwrap()), "{count} connections");
    }
}
