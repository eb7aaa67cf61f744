//! Tables and columns that the user may not see are named, and never reported as equal.

use serde_json::json;
use syncline::endpoint::{Skipped, SkippedKind};

use super::{Database, expect, gateway, sqlite};
use crate::support::mariadb::{self, name_in};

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
fn a_gateway_sends_only_kinds_that_a_released_client_knows() {
    use SkippedKind::{HiddenColumns, HiddenTables, UnreadableTable};
    for kind in [UnreadableTable, HiddenColumns, HiddenTables] {
        let skipped = Skipped { name: "t".into(), kind };
        let sent = json!(skipped);
        assert_eq!(sent["kind"], "virtual_table");
        assert_eq!(serde_json::from_value::<Skipped>(sent).unwrap(), skipped);
    }
}
