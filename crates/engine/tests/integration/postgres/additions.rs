//! What a repair does to the objects that others have added to Syncline's tables in PostgreSQL.

use std::path::Path;

use syncline_engine::{Database, VerifyMode};

use super::edited::{OTHERS, ROWS, SCHEMA, TABLES, all_equal, as_stored};
use crate::support::engine::ok;
use crate::support::on_postgres::{name_in, writer_options};
use crate::support::postgres::Server;

/// A writer in whose backing database another program has changed rows, and run `sql`.
fn writer_with_changes(server: &Server, url: &str, dir: &Path, sql: &str) -> Database {
    let writer = Database::open(writer_options(url, dir, "a")).unwrap();
    ok(&mut writer.session(), &SCHEMA);
    ok(&mut writer.session(), &ROWS);
    server.sql(name_in(url), &format!("{OTHERS}; {sql}"));
    writer
}

/// Returns the database's URL and the findings.
fn repair_after(server: &Server, sql: &str) -> (String, String) {
    let (url, dir) = (server.database(), tempfile::tempdir().unwrap());
    let writer = writer_with_changes(server, &url, dir.path(), sql);
    let report = writer.verify(VerifyMode::Repair).unwrap();
    assert!(report.equal, "{sql}: {report:?}");
    all_equal(server, &url, &writer, &[], &TABLES);
    writer.close();
    (url, report.findings.join("; "))
}

#[test]
fn a_repair_keeps_indexes_views_and_privileges() {
    let Some(server) = Server::get() else { return };
    let (url, _) = repair_after(
        server,
        "CREATE INDEX mine ON t (price); CREATE VIEW names AS SELECT id, name FROM t; GRANT SELECT ON t TO PUBLIC",
    );
    let kept = "SELECT name, to_regclass('mine'), has_table_privilege('public', 't', 'SELECT') FROM names WHERE id = 1";
    assert_eq!(server.sql(name_in(&url), kept).trim(), "one|mine|t");
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_repair_recreates_a_table_that_would_refuse_or_change_its_rows() {
    let Some(server) = Server::get() else { return };
    for sql in [
        "ALTER TABLE t ADD CHECK (id <> 2)",
        "UPDATE t SET price = 1; ALTER TABLE t ALTER price SET NOT NULL",
        "CREATE UNIQUE INDEX ON keyless (a)",
        "CREATE RULE skip AS ON INSERT TO t DO INSTEAD NOTHING",
        "CREATE FUNCTION skip() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NULL; END'; \
         CREATE TRIGGER skip BEFORE INSERT ON t FOR EACH ROW EXECUTE FUNCTION skip()",
    ] {
        repair_after(server, sql);
    }
}

#[test]
fn an_altered_table_is_not_reported_as_empty() {
    let Some(server) = Server::get() else { return };
    let (_, findings) = repair_after(server, "ALTER TABLE untouched ADD x int");
    assert!(findings.contains("table untouched: it was dropped, or its columns"), "{findings}");
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_repair_names_the_object_that_prevents_it_and_changes_nothing() {
    let Some(server) = Server::get() else { return };
    for (sql, remedy) in [
        ("CREATE VIEW mine AS SELECT id FROM t; ALTER TABLE t ADD x int", "DROP VIEW mine"),
        ("CREATE TABLE mine (id bigint REFERENCES t)", "DROP TABLE mine"),
        ("CREATE TABLE mine () INHERITS (t)", "ALTER TABLE mine NO INHERIT t"),
    ] {
        let (url, dir) = (server.database(), tempfile::tempdir().unwrap());
        let writer = writer_with_changes(server, &url, dir.path(), sql);
        let before = as_stored(server, &url);
        let refusal = writer.verify(VerifyMode::Repair).unwrap_err();
        assert!(
            refusal.code() == "BACKING_REFUSED" && refusal.message().contains("mine"),
            "{refusal}"
        );
        assert_eq!(as_stored(server, &url), before);

        server.sql(name_in(&url), remedy);
        assert!(writer.verify(VerifyMode::Repair).unwrap().equal);
        writer.close();
    }
}
