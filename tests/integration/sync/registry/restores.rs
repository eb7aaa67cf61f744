//! A database is restored while a sync or a gateway is running.

use std::fs;

use serde_json::json;
use syncline_sync::endpoint::open::open;
use syncline_sync::endpoint::sqlite::Access;

use super::{Company, NORTH};
use crate::support::wait_until;

#[test]
fn follow_reports_a_removed_file_and_reads_its_replacement() {
    let company = Company::with_gateway();
    let _sync = company.spawn(&format!("{NORTH} --follow --every 200ms"));
    wait_until("a round is reported", || company.first_listed()["problems"] == json!([]));
    fs::remove_file(company.path("north.db")).unwrap();
    wait_until("the site fails", || company.first_listed()["problems"] == json!(["error"]));
    fs::rename(company.path("south.db"), company.path("north.db")).unwrap();
    wait_until("the new file is read", || company.note("north").unwrap() == "south");
}

/// A leftover WAL would corrupt a backup that is copied over the file.
#[test]
fn follow_lets_the_application_remove_its_wal() {
    let company = Company::new();
    company.sql("north.db", "PRAGMA journal_mode = WAL");
    let _sync = company.spawn(&format!("{NORTH} --follow --every 1h"));
    wait_until("the row arrives", || company.note("north").is_some());
    wait_until("the WAL is removed", || {
        company.sql("north.db", "UPDATE t SET v = v + 1");
        !company.path("north.db-wal").exists()
    });
}

#[test]
fn a_gateway_serves_the_file_that_replaced_its_database() {
    let company = Company::with_gateway();
    fs::copy(company.path("central.db"), company.path("backup.db")).unwrap();
    company.sql("backup.db", "CREATE TABLE restored (id INTEGER PRIMARY KEY)");
    let mut reader = open(&company.b, Access::Read).unwrap();
    company.expect(0, NORTH, "");
    fs::rename(company.path("backup.db"), company.path("central.db")).unwrap();
    company.expect(0, NORTH, "");
    assert_eq!(company.note("north").as_deref(), Some("north"));
    assert!(reader.tables().unwrap().iter().any(|table| table.name == "restored"));
}

/// `pg_restore` creates the tables, loads their rows, and adds the keys last.
#[cfg(feature = "postgres")]
#[test]
fn a_site_adds_no_record_to_a_half_restored_centre() {
    let Some(server) = crate::support::postgres::Server::get() else { return };
    let company = Company { b: server.database(), ..Company::new() };
    server.sql(&company.b, "CREATE TABLE _syncline_sync (name text NOT NULL, value text NOT NULL)");
    company.expect(2, NORTH, "");
    assert_eq!(server.sql(&company.b, "SELECT count(*) FROM _syncline_sync").trim(), "0");
}

#[cfg(feature = "postgres")]
#[test]
fn a_gateway_writes_again_after_the_centre_was_read_only() {
    let Some(server) = crate::support::postgres::Server::get() else { return };
    let (centre, other) = (server.database(), server.database());
    server.sql(&centre, super::CENTRAL_TABLE);
    let name = server.sql(&centre, "SELECT current_database()");
    server.sql(&other, &format!("ALTER DATABASE {name} SET default_transaction_read_only = on"));
    let mut company = Company::new();
    company.start_gateway_for(&centre, "");
    company.expect(2, NORTH, "ENDPOINT_READ_ONLY");
    server.sql(&other, &format!("ALTER DATABASE {name} RESET ALL"));
    wait_until("the site syncs", || company.command(NORTH).output().unwrap().status.success());
}
