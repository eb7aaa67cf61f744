//! `database run`: which databases, which scripts, and the report.

use super::{INCREMENT, Single, assert_has, counters, create_tenants, expect, objects, sql};

const RUN: &str = "database run ADMIN --match tenant_*";

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn failures_are_grouped_and_change_nothing_and_a_rerun_does_only_them() {
    let Single { node, .. } = &Single::start("");
    let names = create_tenants(node, 5);
    for name in ["tenant_01", "tenant_03"] {
        sql(node, name, "CREATE TABLE plans (x)");
    }
    let script = format!("{INCREMENT};\n-- A comment.\nCREATE TABLE plans (name)");
    let report = expect(1, node, RUN, &[&script]);
    assert_has(&report, "failed on 2 databases, at line 3: ");
    assert_has(&report, "\n  tenant_01, tenant_03\n");
    assert_has(&report, "on 5 databases: 3 applied, 2 failed");
    assert_eq!(counters(node, &names), "10101");

    sql(node, "tenant_01", "DROP TABLE plans");
    let lines = objects(&expect(1, node, RUN, &[&script, "--json", "--jobs", "1"]));
    let outcomes: Vec<_> = lines[..5].iter().map(|it| &it["outcome"]).collect();
    assert_eq!(outcomes, ["skipped", "skipped", "skipped", "applied", "failed"]);
    assert_eq!(lines[4]["database"], "tenant_03");
    assert_eq!(lines[4]["error"]["line"], 3);
    assert_eq!(lines[5]["skipped"], 3);
    assert_eq!(counters(node, &names), "11101");
    assert_eq!(sql(node, "main", "SELECT count(*) FROM sqlite_schema"), "0");
}

#[test]
fn a_name_stands_for_one_text() {
    let Single { node, .. } = &Single::start("");
    let names = create_tenants(node, 2);
    expect(0, node, "database run ADMIN/tenant_00 --name one", &[INCREMENT]);
    let changed = "UPDATE counter SET n = n + 5";
    let report = expect(1, node, "database run ADMIN/tenant_00 --name one", &[changed]);
    assert_has(&report, "SCRIPT_CHANGED");
    assert_eq!(counters(node, &names), "10");

    let plan = expect(0, node, RUN, &[INCREMENT, "--name", "one", "--dry-run"]);
    assert!(plan.starts_with("tenant_01\nscript one on 2 databases: 1 would run it"), "{plan}");
    assert_eq!(counters(node, &names), "10");
    expect(0, node, RUN, &[INCREMENT, "--name", "two"]);
    assert_eq!(counters(node, &names), "21");
}

#[test]
fn a_wrong_command_runs_nowhere() {
    let Single { node, .. } = &Single::start("");
    let names = create_tenants(node, 1);
    let commits = format!("{INCREMENT};\nCOMMIT;\n{INCREMENT}");
    assert_has(&expect(2, node, RUN, &[&commits]), "line 2 of the script");
    assert_has(&expect(2, node, "database run ADMIN", &[INCREMENT]), "--all");
    assert_has(&expect(2, node, RUN, &[INCREMENT, "--match", "tenat_*"]), "tenat_*");
    assert_has(&expect(2, node, RUN, &["--file", "no-such.sql"]), "SCRIPT_INVALID");
    assert_eq!(counters(node, &names), "0");
}

#[test]
fn one_script_in_several_encodings_runs_once() {
    let Single { node, dir } = &Single::start("");
    create_tenants(node, 1);
    let unix = "CREATE TABLE IF NOT EXISTS t (x);\nINSERT INTO t VALUES ('Łódź\n');\n";
    let windows = format!("\u{feff}{}", unix.replace('\n', "\r\n"));
    let utf16: Vec<u8> = windows.encode_utf16().flat_map(u16::to_le_bytes).collect();
    let file = dir.path().join("script.sql");
    for bytes in [&utf16, windows.as_bytes(), unix.as_bytes()] {
        std::fs::write(&file, bytes).unwrap();
        expect(0, node, RUN, &["--file", file.to_str().unwrap()]);
    }
    let found = "SELECT count(*) || ':' || sum(x = 'Łódź' || char(10)) FROM t";
    assert_eq!(sql(node, "tenant_00", found), "1:1");
}

const FAMILY: &str = "CREATE TABLE parent (id INTEGER PRIMARY KEY);
    CREATE TABLE child (parent REFERENCES parent ON DELETE CASCADE);
    INSERT INTO parent VALUES (1), (2);
    INSERT INTO child VALUES (1), (2)";

fn rebuild(filter: &str) -> String {
    format!(
        "CREATE TABLE new_parent (id INTEGER PRIMARY KEY, name TEXT);
        INSERT INTO new_parent (id) SELECT id FROM parent WHERE {filter};
        DROP TABLE parent;
        ALTER TABLE new_parent RENAME TO parent;"
    )
}

#[test]
fn rebuilding_a_table_keeps_its_children_and_leaves_no_orphan() {
    let Single { node, .. } = &Single::start("");
    create_tenants(node, 1);
    sql(node, "tenant_00", FAMILY);
    let children = || sql(node, "tenant_00", "SELECT count(*) FROM child");

    let plain = rebuild("true");
    let by_the_book = format!(
        "PRAGMA foreign_keys=OFF; BEGIN; {plain} PRAGMA foreign_key_check; COMMIT; PRAGMA foreign_keys=ON;"
    );
    let by_prisma = format!(
        "PRAGMA defer_foreign_keys=ON; PRAGMA foreign_keys=OFF; {plain} PRAGMA foreign_keys=ON; \
         PRAGMA defer_foreign_keys=OFF;"
    );
    for script in [&plain, &by_the_book, &by_prisma] {
        assert_has(&expect(0, node, RUN, &[script]), "1 applied");
        assert_eq!(children(), "2", "{script}");
    }

    assert_has(&expect(1, node, RUN, &[&rebuild("id = 1")]), "SCRIPT_FOREIGN_KEYS");
    assert_eq!(sql(node, "tenant_00", "SELECT count(*) FROM parent"), "2");
    expect(0, node, RUN, &["DELETE FROM parent WHERE id = 2"]);
    assert_eq!(children(), "1");
    expect(0, node, RUN, &[&rebuild("false"), "--no-foreign-key-check"]);
    assert_eq!(children(), "1");
}

#[test]
fn a_corrected_script_runs_nowhere_until_it_is_amended() {
    let Single { node, .. } = &Single::start("");
    let names = create_tenants(node, 2);
    sql(node, "tenant_00", "CREATE TABLE plans (x)");
    let run = format!("{RUN} --name plans --jobs 1");
    expect(1, node, &run, &[&format!("{INCREMENT}; CREATE TABLE plans (x)")]);
    let corrected = format!("{INCREMENT}; CREATE TABLE IF NOT EXISTS plans (x)");
    expect(0, node, &run, &[&corrected, "--amend", "--dry-run"]);
    assert_has(&expect(1, node, &run, &[&corrected]), "--amend");
    assert_eq!(counters(node, &names), "01");

    assert_has(
        &expect(0, node, &run, &[&corrected, "--amend"]),
        "1 applied, 1 had an earlier text",
    );
    assert_has(&expect(0, node, &run, &[&corrected]), "2 had it already");
    assert_eq!(counters(node, &names), "11");
}

#[test]
fn a_corrected_script_without_a_name_does_not_run_again() {
    let Single { node, .. } = &Single::start("");
    let names = create_tenants(node, 2);
    sql(node, "tenant_00", "CREATE TABLE plans (x)");
    let first = expect(1, node, RUN, &[&format!("{INCREMENT}; CREATE TABLE plans (x)"), "--json"]);
    let first = objects(&first)[2]["name"].as_str().unwrap().to_owned();
    let corrected = format!("{INCREMENT}; CREATE TABLE IF NOT EXISTS plans (x)");
    assert_has(&expect(4, node, RUN, &[&corrected]), &format!("--name {first} --amend"));
    assert_eq!(counters(node, &names), "01");

    expect(0, node, RUN, &[&corrected, "--name", &first, "--amend"]);
    assert_eq!(counters(node, &names), "11");
    // Once it is finished, a new text needs no name. Neither does one that only a new tenant lacks.
    expect(0, node, RUN, &[INCREMENT]);
    assert_eq!(counters(node, &names), "22");
    expect(0, node, "database create ADMIN tenant_new", &[]);
    sql(node, "tenant_new", "CREATE TABLE counter (n)");
    assert_has(&expect(0, node, RUN, &[INCREMENT]), "1 applied, 2 had it already");
}

#[test]
fn a_dropped_database_does_not_miss_a_script_silently() {
    let Single { node, .. } = &Single::start("");
    let names = create_tenants(node, 2);
    expect(0, node, "database drop ADMIN tenant_01 --yes", &[]);
    assert_has(&expect(0, node, RUN, &[INCREMENT]), "if you undrop one: tenant_01");
    assert_has(&expect(0, node, "database undrop ADMIN tenant_01", &[]), "migrations");
    expect(0, node, RUN, &[INCREMENT]);
    assert_eq!(counters(node, &names), "11");
}

#[test]
fn a_dry_run_finds_syntax_errors() {
    let Single { node, .. } = &Single::start("");
    let run = "database run ADMIN --all --dry-run";
    for wrong in [
        "ALTR TABLE t ADD x",
        "ALTER TABLE t ADD x NOT NUL",
        "UPDATE t SET x = 1 WHER y",
        "INSERT INTO t VALUES ('open",
        "CREATE INDEX i ON t (x",
        "CREATE TRIGGER r AFTER INSERT ON t BEGIN DELET FROM u; END",
        "CREATE TRIGGER r INSTEAD OF INSERT ON v BEGIN DELET FROM u; END",
    ] {
        assert_has(&expect(2, node, run, &[&format!("SELECT 1;\n{wrong}")]), "line 2");
    }
    expect(0, node, run, &[&format!("{FAMILY}; {} PRAGMA user_version = 2", rebuild("true"))]);
}
