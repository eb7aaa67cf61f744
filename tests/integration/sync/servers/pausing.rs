//! A server's privileges and key types pause one table, and `--follow` continues with the others.

use std::sync::atomic::AtomicBool;

use syncline_sync::endpoint::open::open;
use syncline_sync::endpoint::sqlite::Access;
use syncline_sync::{SyncOptions, sync_once};

use super::{Database, expect, gateway, sqlite};

/// Runs a round of `--follow`, and returns the paused tables with their codes.
fn round(a: &str, b: &str, versions: &[(String, String)]) -> Vec<String> {
    let (mut a, mut b) = (open(a, Access::Read).unwrap(), open(b, Access::Write).unwrap());
    let mut options = SyncOptions { pause_tables: true, ..SyncOptions::default() };
    options.selection.versions = versions.to_vec();
    let report =
        sync_once(&mut (a.as_mut(), b.as_mut()), &options, &AtomicBool::new(false), &mut |_| {});
    report.unwrap().paused.iter().map(|it| format!("{} {}", it.subject, it.code)).collect()
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_missing_write_privilege_pauses_its_table() {
    let schema =
        "CREATE TABLE denied (id int PRIMARY KEY, v int); CREATE TABLE other (id int PRIMARY KEY)";
    let Some(b) = Database::postgres(&format!(
        "{schema}; CREATE ROLE few_writes LOGIN; GRANT ALL ON SCHEMA public TO few_writes;
         GRANT ALL ON denied, other TO few_writes"
    )) else {
        return;
    };
    let url = b.url.replace("postgres@", "few_writes@");
    let directory = tempfile::tempdir().unwrap();
    let a = sqlite(&directory, schema);
    let versions = [("denied".into(), "v".into())];
    for (id, change) in [
        ("1", "INSERT INTO denied VALUES (1, 1), (2, 2)"),
        ("2", "UPDATE denied SET v = 3 WHERE id = 2"),
        ("3", "DELETE FROM denied WHERE id = 1"),
    ] {
        let (privilege, _) = change.split_once(' ').unwrap();
        b.sql(&format!("REVOKE {privilege} ON denied FROM few_writes"));
        sqlite(&directory, &format!("{change}; INSERT INTO other VALUES ({id})"));
        for _ in 0..2 {
            assert_eq!(round(&a, &url, &versions), ["denied ENDPOINT_FORBIDDEN"], "{change}");
        }
        assert_eq!(b.sql("SELECT max(id) FROM other"), id);
        b.sql("GRANT ALL ON denied TO few_writes");
        assert!(round(&a, &url, &versions).is_empty());
    }
    assert_eq!(b.sql("SELECT * FROM denied"), "2|3");
}

/// The sync clears the references among rows before it deletes them, and that needs UPDATE.
#[test]
fn a_forbidden_update_before_a_delete_pauses_its_table() {
    let schema = "CREATE TABLE staff (id int PRIMARY KEY, boss int REFERENCES staff);
        CREATE TABLE other (id int PRIMARY KEY); INSERT INTO staff VALUES (1, NULL), (2, 1)";
    let Some(b) = Database::postgres(&format!(
        "{schema}; CREATE ROLE no_updates LOGIN; GRANT ALL ON SCHEMA public TO no_updates;
         GRANT ALL ON staff, other TO no_updates; REVOKE UPDATE ON staff FROM no_updates"
    )) else {
        return;
    };
    let url = b.url.replace("postgres@", "no_updates@");
    let directory = tempfile::tempdir().unwrap();
    let changes = "DELETE FROM staff WHERE id = 2; INSERT INTO other VALUES (1)";
    let a = sqlite(&directory, &format!("{schema}; {changes}"));
    assert_eq!(round(&a, &url, &[]), ["staff ENDPOINT_FORBIDDEN"]);
    assert_eq!(b.sql("SELECT * FROM other"), "1");
    b.sql("GRANT UPDATE ON staff TO no_updates");
    assert!(round(&a, &url, &[]).is_empty());
    assert_eq!(b.sql("SELECT id FROM staff"), "1");
}

#[test]
fn keys_that_collide_by_collation_or_type_pause_their_tables() {
    let Some(b) = Database::mariadb(
        "CREATE TABLE tags (id varchar(9) COLLATE utf8mb4_general_ci PRIMARY KEY);
         CREATE TABLE days (id datetime PRIMARY KEY); CREATE TABLE other (id int PRIMARY KEY)",
    ) else {
        return;
    };
    let directory = tempfile::tempdir().unwrap();
    let a = sqlite(
        &directory,
        "CREATE TABLE tags (id TEXT PRIMARY KEY); INSERT INTO tags VALUES ('a'), ('A');
         CREATE TABLE days (id TEXT PRIMARY KEY); INSERT INTO days VALUES ('2020-01-01'), ('2020-01-01 00:00:00');
         CREATE TABLE other (id INTEGER PRIMARY KEY); INSERT INTO other VALUES (1)",
    );
    expect(2, &["sync", &a, &b.url]);
    for source in [&a, &gateway(&a).url] {
        assert_eq!(round(source, &b.url, &[]), ["days KEYS_COLLIDE", "tags KEYS_COLLIDE"]);
    }
    assert_eq!(b.sql("SELECT * FROM other"), "1");
    sqlite(&directory, "DELETE FROM tags WHERE rowid = 2; DELETE FROM days WHERE rowid = 2");
    assert!(round(&a, &b.url, &[]).is_empty());
    assert_eq!(b.sql("SELECT count(*) FROM tags, days"), "1");
}
