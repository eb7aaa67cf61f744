//! A table that is locked or unreadable stops only itself.

use std::io::Write;
use std::process::{Command, Stdio};

use super::{Shop, sql};
use crate::support::files::Running;
use crate::support::mariadb::name_in;
use crate::support::{postgres, wait_until};

/// A session that holds a lock on `staff` until it is dropped.
fn lock_staff(shop: &Shop, mode: &str) -> Running {
    let psql = Command::new("psql").args([&shop.centre, "-Xq"]).stdin(Stdio::piped()).spawn();
    let mut psql = Running(psql.unwrap());
    writeln!(psql.0.stdin.as_ref().unwrap(), "BEGIN; LOCK staff IN {mode} MODE;").unwrap();
    wait_until("the table is locked", || {
        assert_eq!(psql.0.try_wait().unwrap(), None);
        shop.count("pg_locks JOIN pg_stat_activity USING (pid) WHERE relation = 'staff'::regclass AND state = 'idle in transaction'") > 0
    });
    psql
}

#[test]
#[ignore = "it waits for locks: ./test --ci"]
fn a_lock_at_the_centre_stops_only_its_table() {
    let Some(server) = postgres::Server::get() else { return };
    std::thread::scope(|scope| {
        for (mode, change) in [
            ("ACCESS SHARE", "ALTER TABLE staff ADD phone TEXT;"),
            ("SHARE", ""),
            ("ACCESS EXCLUSIVE", ""),
        ] {
            scope.spawn(move || {
                let shop = Shop::new("CREATE TABLE staff (id INTEGER PRIMARY KEY); CREATE TABLE visits (id INTEGER PRIMARY KEY)");
                let shop = shop.with_centre(server.database()).behind_gateway();
                shop.sync(0, "");
                let report = lock_staff(&shop, mode);
                shop.at_site(&format!("{change} INSERT INTO staff (id) VALUES (1); INSERT INTO visits VALUES (1)"));
                let _sync = shop.follow("");
                shop.wait_for("visits", 1);
                wait_until("the table is listed", || shop.record()["tables"][0]["table"] == "staff");
                shop.at_site("INSERT INTO visits VALUES (2)");
                shop.wait_for("visits", 2);
                drop(report);
                shop.wait_for("staff", 1);
            });
        }
    });
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_byte_that_is_not_utf8_pauses_its_table_and_names_its_row() {
    let Some(server) = postgres::Server::get() else { return };
    let mut shop = Shop::new("");
    let utf8 = server.database();
    sql(
        &utf8,
        &format!(
            "CREATE DATABASE {}_ascii ENCODING 'SQL_ASCII' LOCALE 'C' TEMPLATE template0",
            name_in(&utf8)
        ),
    );
    shop.site = utf8.replace(name_in(&utf8), &format!("{}_ascii", name_in(&utf8)));
    shop.at_site("CREATE TABLE notes (id int PRIMARY KEY, body text); CREATE TABLE sales (id int PRIMARY KEY)");
    shop.sync(0, "");
    shop.at_site(r"INSERT INTO notes SELECT i, CASE i WHEN 37 THEN E'caf\351' END FROM generate_series(1, 50) i; INSERT INTO sales VALUES (1)");
    let named = "the row with the key 37 of notes cannot be read from A";
    assert!(shop.sync(2, "").contains(named));
    assert_eq!(shop.count("sales"), 1);
    shop.at_site("INSERT INTO sales VALUES (2)");
    let _sync = shop.follow("");
    shop.wait_for("sales", 2);
    wait_until("the row is named", || {
        shop.record()["tables"].to_string().contains(named) && shop.log().contains(named)
    });
    shop.at_site("UPDATE notes SET body = 'cafe'");
    shop.wait_for("notes", 50);
}

#[test]
fn a_name_that_is_not_utf8_leaves_only_its_table_out() {
    let shop = Shop::new(
        "CREATE TABLE sales (id INTEGER PRIMARY KEY); INSERT INTO sales VALUES (1); CREATE TABLE sizes (id INTEGER PRIMARY KEY, width)",
    );
    shop.at_site("PRAGMA writable_schema = ON; UPDATE sqlite_schema SET sql = replace(sql, 'width', CAST(x'6772f6737365' AS TEXT))");
    assert!(shop.sync(1, "").contains("sizes"));
    assert_eq!(shop.count("sales"), 1);
    shop.sync(0, "--exclude sizes");
}
