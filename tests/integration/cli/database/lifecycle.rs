//! Creating, listing, dropping and undropping, and the older commands on such a database.

use super::{Single, assert_has, create_tenants, entry, expect, objects, program, sql};
use crate::support::tenants::has_rows_of;
use crate::support::terminal::Terminal;

#[test]
fn a_dropped_database_comes_back_by_its_id_and_its_name_starts_empty() {
    let Single { node, .. } = &Single::start("");
    assert_has(&expect(0, node, "database create ADMIN acme", &[]), "created acme on n0");
    assert_has(&expect(4, node, "database create ADMIN/acme", &[]), "DATABASE_EXISTS");
    sql(node, "acme", "CREATE TABLE t AS SELECT 'first' AS x");
    let first = entry(node, "acme")["id"].as_str().unwrap().to_owned();

    assert_has(&expect(4, node, "database drop ADMIN acme", &[]), "add --yes");
    assert_eq!(sql(node, "acme", "SELECT x FROM t"), "first");
    assert_has(&expect(0, node, "database drop ADMIN acme --yes", &[]), "brings it back until 20");
    assert_has(&expect(2, node, "database list ADMIN acme", &[]), "DATABASE_UNKNOWN");

    expect(0, node, "database create ADMIN acme", &[]);
    sql(node, "acme", "CREATE TABLE t AS SELECT 'second' AS x");
    let dropped = objects(&expect(0, node, "database drop ADMIN acme --yes --json", &[]));
    assert_eq!(dropped[0]["state"], "dropped");
    let listed = expect(0, node, "database list ADMIN --dropped", &[]);
    assert_has(&listed, &first);
    assert_has(&listed, "2 databases: 2 dropped");

    expect(0, node, "database undrop ADMIN acme --id", &[&first]);
    assert_eq!(sql(node, "acme", "SELECT x FROM t"), "first");
}

#[test]
fn drop_asks_at_a_terminal_and_takes_no_name_but_the_exact_one() {
    let Single { node, .. } = &Single::start("");
    expect(0, node, "database create ADMIN acme", &[]);
    for name in ["acme?x", "acme#", "acme/", "x/../acme"] {
        let refusal = expect(2, node, "database drop ADMIN --yes", &[name]);
        assert_has(&refusal, "DATABASE_NAME_INVALID");
    }
    assert_has(&expect(2, node, "database drop ADMIN/acme other --yes", &[]), "ARGUMENT_INVALID");

    for (answer, exit, listing_exit) in [("no\n", 1, 0), ("yes\n", 0, 2)] {
        let mut terminal = Terminal::start(program(node, "database drop ADMIN acme", &[]));
        terminal.shows("Drop acme on n0?");
        terminal.types(answer);
        assert_eq!(terminal.ends().code(), Some(exit));
        expect(listing_exit, node, "database list ADMIN acme", &[]);
    }
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_terminal_gets_the_first_rows_and_a_pipe_all() {
    let Single { node, .. } = &Single::start("");
    for n in 10..55 {
        expect(0, node, &format!("database create ADMIN t{n}"), &[]);
    }
    let all = expect(0, node, "database list ADMIN", &[]);
    assert_has(&all, "t54");
    assert_has(&all, "46 databases");
    assert_eq!(entry(node, "main")["nodes"][0], "n0");
    assert_eq!(objects(&expect(0, node, "database list ADMIN --prefix t5 --json", &[])).len(), 5);

    let mut terminal = Terminal::start(program(node, "database list ADMIN", &[]));
    terminal.shows("t48");
    terminal.shows("and 6 more");
}

#[test]
fn a_database_starts_as_a_copy_or_from_a_backup() {
    let Single { node, dir } = &Single::start("");
    create_tenants(node, 1);
    let backup = dir.path().join("backup");
    let backup = backup.to_str().unwrap();
    sql(node, "tenant_00", "UPDATE counter SET n = 1");
    expect(0, node, "backup CLIENTS/tenant_00 --to", &[backup]);
    sql(node, "tenant_00", "UPDATE counter SET n = 2");

    expect(0, node, "database create ADMIN copy --from tenant_00", &[]);
    assert_eq!(sql(node, "copy", "SELECT n FROM counter"), "2");
    expect(0, node, "database create ADMIN restored --from-backup", &[backup]);
    assert_eq!(sql(node, "restored", "SELECT n FROM counter"), "1");
    let too_early = "database create ADMIN early --at 2001-01-01T00:00:00Z --from-backup";
    assert_has(&expect(2, node, too_early, &[backup]), "MOMENT_UNAVAILABLE");
}

#[test]
fn the_other_commands_reach_a_placed_database_only_by_its_name() {
    let Single { node, dir } = &Single::start("");
    expect(0, node, "database create ADMIN acme", &[]);
    assert_has(&expect(2, node, "verify ADMIN", &[]), "--all");
    assert_has(&expect(0, node, "verify ADMIN/main", &[]), "main: every row agrees");
    let file = node.folder().join("main-export.db").display().to_string();
    assert_has(&expect(2, node, "export ADMIN --to", &[&file]), "DATABASE_MISSING");
    expect(0, node, "export ADMIN/main --to", &[&file]);
    assert_has(&expect(0, node, "verify ADMIN --database acme", &[]), "acme: every row agrees");
    assert_has(&expect(0, node, "held list ADMIN/acme", &[]), "nothing is held");
    assert_has(&expect(2, node, "verify ADMIN/other", &[]), "DATABASE_UNKNOWN");

    let status = expect(0, node, "status ADMIN", &[]);
    assert_has(&status, "copies of placed databases: 1");
    assert!(!status.contains("acme"), "{status}");
    assert_has(&expect(0, node, "status ADMIN/acme", &[]), "\nacme ");
    let only = objects(&expect(0, node, "status ADMIN --database acme --json", &[]));
    assert_eq!(only.iter().map(|it| &it["name"]).collect::<Vec<_>>(), ["acme"]);
    assert_has(&expect(2, node, "status ADMIN --database other", &[]), "DATABASE_UNKNOWN");

    let file = |name: &str| dir.path().join(name).to_str().unwrap().to_owned();
    std::fs::write(file("people.csv"), "id,name\n1,Ada\n2,Grace\n").unwrap();
    expect(0, node, "import CLIENTS/acme --table people --csv", &[&file("people.csv")]);
    expect(0, node, "export CLIENTS/acme --to", &[&file("acme.db")]);
    sql(node, "acme", "DELETE FROM people");
    expect(0, node, "restore --yes --into ADMIN/acme", &[&file("acme.db")]);
    assert_eq!(sql(node, "acme", "SELECT count(*) FROM people"), "2");
}

#[test]
fn purge_deletes_only_the_dropped_database_that_is_meant() {
    let backups = tempfile::tempdir().unwrap();
    let Single { node, .. } = &Single::start(&format!("[backup]\nto = {:?}\n", backups.path()));
    let purge = "database purge ADMIN tenant_00";
    let id = |node: &_| entry(node, "tenant_00")["id"].as_str().unwrap().to_owned();
    create_tenants(node, 1);
    let first = id(node);
    let backup = backups.path().join(format!("tenant_00.{first}")).display().to_string();
    crate::support::wait_until("it has a backup", || {
        super::finish(program(node, "backup verify", &[&backup])).0 == 0
    });
    assert_has(&expect(2, node, purge, &["--yes"]), "DATABASE_UNKNOWN");
    expect(0, node, "database drop ADMIN tenant_00 --yes", &[]);
    assert_has(&expect(4, node, purge, &[]), "NOT_CONFIRMED");

    create_tenants(node, 1);
    assert_has(&expect(2, node, purge, &[]), "DATABASE_AMBIGUOUS");
    assert_has(&expect(2, node, purge, &["--yes"]), "DATABASE_AMBIGUOUS");
    assert_has(&expect(2, node, purge, &["--yes", "--id", &id(node)]), "DATABASE_UNKNOWN");
    expect(0, node, purge, &["--yes", "--id", &first]);
    assert_eq!(sql(node, "tenant_00", "SELECT n FROM counter"), "0");
    expect(0, node, "backup verify", &[&backup]);

    expect(0, node, "database drop ADMIN tenant_00 --yes", &[]);
    assert!(has_rows_of(node, "tenant_00"));
    assert_eq!(objects(&expect(0, node, purge, &["--yes", "--json"]))[0]["state"], "purged");
    assert!(!has_rows_of(node, "tenant_00"));
}
