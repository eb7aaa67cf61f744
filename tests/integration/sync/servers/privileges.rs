//! Tables and columns that the user may not see are named, and never reported as equal.

use serde_json::json;
use syncline_sync::endpoint::open::open;
use syncline_sync::endpoint::sqlite::Access;
use syncline_sync::endpoint::{Skipped, SkippedKind};

use super::{Database, expect, gateway, sqlite};
use crate::support::files::{Place, Running};
use crate::support::mariadb::{self, name_in};
use crate::support::wait_until;

#[test]
fn a_schema_without_usage_is_named() {
    let Some(database) = Database::postgres(
        "CREATE TABLE t (id int PRIMARY KEY, secret int); CREATE SCHEMA billing; CREATE TABLE billing.bills (id int);
         CREATE ROLE no_usage LOGIN; GRANT SELECT ON ALL TABLES IN SCHEMA public, billing TO no_usage",
    ) else {
        return;
    };
    let directory = tempfile::tempdir().unwrap();
    let file = sqlite(&directory, "CREATE TABLE t (id INTEGER PRIMARY KEY, secret INT)");
    let url = database.url.replace("postgres@", "no_usage@");
    let gateway = gateway(&url);
    for arguments in [["diff", &url, &file], ["diff", &file, &url], ["sync", &gateway.url, &file]] {
        let output = expect(1, &arguments);
        assert!(output.contains("billing.bills: a table of a schema without USAGE"), "{output}");
    }
    expect(0, &["diff", &url, &file, "--exclude", "billing.bills"]);
    // Column privileges do not allow LOCK TABLE.
    database.sql("REVOKE SELECT ON t FROM no_usage; GRANT SELECT (id) ON t TO no_usage");
    expect(2, &["diff", &url, &file, "--tables", "t"]);
    expect(0, &["diff", &url, &file, "--tables", "t", "--columns", "t.id"]);
}

#[test]
fn tables_and_columns_that_mariadb_hides_are_not_equal() {
    let Some(database) = Database::mariadb(
        "CREATE TABLE whole (id int PRIMARY KEY); CREATE TABLE part (id int PRIMARY KEY, secret int);
         CREATE TABLE hidden (id int); CREATE USER limited IDENTIFIED BY 'x';
         GRANT SELECT ON whole TO limited; GRANT SELECT (id) ON part TO limited",
    ) else {
        return;
    };
    let directory = tempfile::tempdir().unwrap();
    let b = sqlite(
        &directory,
        "CREATE TABLE whole (id INTEGER PRIMARY KEY); CREATE TABLE part (id INTEGER PRIMARY KEY)",
    );
    let a = mariadb::Server::get().unwrap().url("limited", "x", name_in(&database.url));
    for verb in ["diff", "sync"] {
        let output = expect(1, &[verb, &a, &b, "--columns", "part.id"]);
        assert!(output.contains("incomplete list of tables in A"), "{output}");
        let output = expect(1, &[verb, &a, &b, "--tables", "whole,part"]);
        assert!(output.contains("part: a table with unreadable columns in A"), "{output}");
        expect(0, &[verb, &a, &b, "--tables", "whole,part", "--columns", "part.id"]);
    }
    database.sql("GRANT SELECT ON * TO limited");
    expect(0, &["diff", &a, &b, "--exclude", "hidden,part"]);
}

#[test]
fn a_skipped_table_keeps_its_kind_through_a_gateway_of_0_5_or_later() {
    use SkippedKind::{HiddenColumns, HiddenTables, UnreadableTable};
    for kind in [UnreadableTable, HiddenColumns, HiddenTables] {
        let skipped = Skipped { name: "t".into(), kind };
        let of_0_5 = json!({"name": "t", "kind": "virtual_table", "exact_kind": kind});
        for sent in [of_0_5, json!(skipped)] {
            assert_eq!(serde_json::from_value::<Skipped>(sent).unwrap(), skipped);
        }
    }
}

#[test]
fn follow_names_the_tables_that_it_may_not_read_and_syncs_the_others() {
    let Some(database) = Database::postgres(
        "CREATE TABLE t (id int PRIMARY KEY); CREATE SCHEMA billing; CREATE TABLE billing.bills (id int);
         CREATE TABLE later (id int PRIMARY KEY); INSERT INTO t VALUES (1); INSERT INTO later VALUES (1);
         CREATE ROLE few_grants LOGIN; GRANT SELECT ON t TO few_grants",
    ) else {
        return;
    };
    let place = Place::with("");
    let url = database.url.replace("postgres@", "few_grants@");
    let log = std::fs::File::create(place.file("log")).unwrap();
    let mut command =
        place.command(&["sync", &url, "b.db", "--create", "--follow", "--every=50ms"]);
    let _running = Running(command.stdout(log.try_clone().unwrap()).stderr(log).spawn().unwrap());
    let count = |text| std::fs::read_to_string(place.file("log")).unwrap().matches(text).count();
    wait_until("the readable table is synced", || count("t: 1 inserted") == 1);
    assert_eq!(count("later is paused"), 1);
    database.sql("GRANT SELECT ON later TO few_grants");
    wait_until("the table resumes", || count("later: 1 inserted") == 1);
    assert_eq!(count("not compared: billing.bills"), 1);
}

/// The snapshot still lists the dropped object, but PostgreSQL no longer knows its privileges.
#[test]
fn a_drop_while_privileges_are_read_is_a_conflict() {
    let Some(database) = Database::postgres("CREATE TABLE t (id int, x int)") else { return };
    let mut endpoint = open(&database.url, Access::Read).unwrap();
    for migration in ["ALTER TABLE t DROP x", "DROP TABLE t"] {
        endpoint.begin().unwrap();
        database.sql(migration);
        assert_eq!(endpoint.tables().unwrap_err().code(), "ENDPOINT_CONFLICT");
    }
}
