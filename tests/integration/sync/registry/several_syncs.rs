//! A site splits its database among several syncs.

use std::fs;

use super::{Company, NORTH};

fn with_two_tables() -> Company {
    let company = Company::with_gateway();
    company.sql("north.db", "CREATE TABLE u (id INTEGER PRIMARY KEY)");
    company.expect(0, &format!("{NORTH} --create"), "");
    company
}

#[test]
fn a_stopped_sync_is_overdue_until_another_covers_its_tables() {
    let company = with_two_tables();
    company.expect(0, &format!("{NORTH} --tables u"), "");
    company.sql(
        "central.db",
        "UPDATE _syncline_sync SET value = json_replace(value, '$.syncs[0].last_round', 1, \
         '$.syncs[1].last_round', 1) WHERE name LIKE 'registry/%'",
    );
    company.expect(0, &format!("{NORTH} --tables t"), "");
    company.expect(1, "sites B", "the sync with --tables u last finished");
    company.expect(0, &format!("{NORTH} --tables t,u"), "");
    company.expect(0, "sites B", "ok");
}

#[test]
fn a_sync_that_leaves_a_held_row_out_does_not_hide_it() {
    let company = with_two_tables();
    company.sql("north.db", "UPDATE t SET note = 'bad'");
    company.expect(1, &format!("{NORTH} --tables t"), "held");
    for others in ["--exclude t", "--where t:id>1", "--columns t.id,t.v"] {
        company.expect(0, &format!("{NORTH} {others}"), "");
        company.expect(1, "sites B", "t has 1 held row");
    }
    company.sql("north.db", "UPDATE t SET note = 'good'");
    company.expect(0, &format!("{NORTH} --exclude u"), "");
    company.expect(0, "sites B", "ok");
}

#[test]
fn each_sync_compares_all_rows_once_after_a_release() {
    let company = with_two_tables();
    company.sql(
        "north.db",
        "WITH RECURSIVE n (i) AS (SELECT -2000 UNION ALL SELECT i + 1 FROM n WHERE i < 2000) \
         INSERT OR IGNORE INTO t SELECT i, 'north', i FROM n",
    );
    let versioned = format!("{NORTH} --tables t --version-column t=v");
    company.expect(0, &versioned, "");
    fs::copy(company.path("north.db"), company.path("clone.db")).unwrap();
    company.sql("clone.db", "UPDATE t SET note = 'clone' WHERE id = 1");
    company.expect(0, "sites B --site site=north --release", "");
    company.expect(0, "sync clone.db B --site site=north", "");
    company.expect(0, "sites B --site site=north --release", "");

    company.expect(0, &format!("{NORTH} --tables u"), "");
    company.expect(0, &versioned, "");
    assert_eq!(company.note("north").unwrap(), "north");
    company.expect(0, &versioned, "in part");
}

#[test]
fn syncs_that_differ_only_by_exclude_keep_their_own_problems() {
    let company = with_two_tables();
    for covering in ["--exclude u", ""] {
        company.sql("north.db", "UPDATE t SET note = 'bad'");
        company.expect(1, &format!("{NORTH} {covering}"), "held");
        company.expect(0, &format!("{NORTH} --exclude t"), "");
        company.expect(1, "sites B", "t has 1 held row");
        company.sql("north.db", "UPDATE t SET note = 'good'");
        company.expect(0, &format!("{NORTH} {covering}"), "");
        company.expect(0, "sites B", "ok");
    }
}

#[test]
fn a_newly_excluded_table_is_overdue_until_the_record_is_reset() {
    let company = with_two_tables();
    company.sql(
        "central.db",
        "UPDATE _syncline_sync SET value = json_replace(value, '$.syncs[0].last_round', 1) \
         WHERE name LIKE 'registry/%'",
    );
    company.expect(0, &format!("{NORTH} --exclude t"), "");
    let reset = "sites B --site site=north --forget";
    company.expect(1, "sites B", reset);
    company.expect(0, reset, "");
    company.expect(0, &format!("{NORTH} --exclude t"), "");
    company.expect(0, "sites B", "ok");
}
