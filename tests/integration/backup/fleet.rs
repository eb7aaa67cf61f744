//! All databases of a node or a cluster: their list in the backup, and their restore together.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use rusqlite::Connection;
use serde_json::{Value as Json, json};

use super::stopping::{block, terminate, unblock};
use super::{refused, run, succeed};
use crate::support::client::run_on;
use crate::support::process::Node;
use crate::support::tenants::{admin, folders_of};
use crate::support::voters::Voters;
use crate::support::{retry, wait_until};

fn if_empty(place: &Path) -> String {
    format!("[backup]\nto = {place:?}\nevery = '50ms'\nrestore = 'if-empty'\n")
}

fn entries(folder: &Path) -> Vec<PathBuf> {
    fs::read_dir(folder).into_iter().flatten().map(|entry| entry.unwrap().path()).collect()
}

fn lose_disk(node: &mut Node) {
    node.kill();
    for path in entries(node.folder()).iter().filter(|it| !it.ends_with("syncline.toml")) {
        fs::remove_file(path).or_else(|_| fs::remove_dir_all(path)).unwrap();
    }
}

fn backup_of(place: &Path, name: &str) -> PathBuf {
    entries(place).into_iter().find(|path| path.file_stem().unwrap() == name).unwrap()
}

fn create(node: &Node, name: &str) -> Result<Json, String> {
    admin(node.admin, "PUT", &format!("/v1/databases/{name}"), &json!({}))
}

fn sql(node: &Node, name: &str, sql: &str) -> Vec<u64> {
    retry(sql, || run_on(node.listen, name, sql, &[])).numbers()
}

fn findings(node: &Node) -> String {
    admin(node.admin, "GET", "/v1/status", &Json::Null).unwrap()["health"]["findings"].to_string()
}

/// What `restore` of the parent location gives, such as `acme=100 main=100`.
fn restored(place: &Path) -> String {
    let out = tempfile::tempdir().unwrap();
    run(&format!("restore {} --to {}", place.display(), out.path().display()));
    let balance = |file: &PathBuf| {
        let sum =
            Connection::open(file).unwrap().query_row("SELECT sum(n) FROM t", [], |it| it.get(0));
        format!("{}={}", file.file_stem().unwrap().display(), sum.unwrap_or(-1))
    };
    let mut balances: Vec<String> = entries(out.path()).iter().map(balance).collect();
    balances.sort();
    balances.join(" ")
}

#[track_caller]
fn wait_restorable(place: &Path, expected: &str) {
    retry(expected, || match restored(place) {
        found if found == expected => Ok(()),
        found => Err(found),
    });
}

/// Nodes store the list in the background, some time after a creation or a drop has returned.
#[track_caller]
fn wait_listed(place: &Path, exit: i32, part: &str) {
    retry(part, || match run(&format!("backup list {}", place.display())) {
        (code, said) if code == exit && said.contains(part) => Ok(()),
        (code, said) => Err(format!("{code}: {said}")),
    });
}

/// A running node with 100 in `main` and in the tenant `acme`, and its complete backup.
fn node_with_tenant(dir: &Path) -> (Node, PathBuf) {
    let place = dir.join("backups");
    let mut node = Node::new(dir, "a", &if_empty(&place));
    node.start();
    node.wait_ready();
    create(&node, "acme").unwrap();
    for name in ["acme", "main"] {
        sql(&node, name, "CREATE TABLE t AS SELECT 100 AS n");
    }
    wait_restorable(&place, "acme=100 main=100");
    (node, place)
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_replaced_record_keeps_the_listed_settings() {
    let dir = tempfile::tempdir().unwrap();
    let (mut node, place) = node_with_tenant(dir.path());
    node.stop();
    let file = folders_of(&node, "acme")[0].join("record.json");
    let read = || serde_json::from_slice::<Json>(&fs::read(&file).unwrap()).unwrap();
    let mut record = read();
    record["acknowledge"] = json!("disk");
    record["prefer"] = json!(["a"]);
    fs::write(&file, record.to_string()).unwrap();

    node.start();
    node.wait_ready();
    assert_eq!(sql(&node, "acme", "SELECT n FROM t"), [100]);
    // A list that has this database has the changed record too.
    create(&node, "late").unwrap();
    sql(&node, "late", "CREATE TABLE t AS SELECT 100 AS n");
    wait_restorable(&place, "acme=100 late=100 main=100");
    node.stop();
    fs::write(&file, "").unwrap();

    node.start();
    node.wait_ready();
    admin(node.admin, "POST", "/v1/databases/acme/undrop", &json!({})).unwrap();
    assert_eq!(sql(&node, "acme", "SELECT n FROM t"), [100]);
    let replaced = read();
    assert_eq!(replaced["acknowledge"], "disk");
    assert_eq!(replaced["prefer"], json!(["a"]));
}

/// Moves 30 from `acme` to `main`, stops the node, and leaves the backup of `lagging` without that.
fn transfer_behind_backup(node: &mut Node, place: &Path, lagging: &str) {
    let backup = backup_of(place, lagging);
    let earlier = place.with_file_name("earlier");
    // A running node merges segments during the copy.
    node.signal(libc::SIGSTOP);
    assert!(Command::new("cp").arg("-a").args([&backup, &earlier]).status().unwrap().success());
    node.signal(libc::SIGCONT);
    let parts = json!({"databases": {
        "acme": [{"sql": "UPDATE t SET n = n - 30"}], "main": [{"sql": "UPDATE t SET n = n + 30"}],
    }});
    admin(node.listen, "POST", "/v1/transactions", &parts).unwrap();
    wait_restorable(place, "acme=70 main=130");
    node.kill();
    fs::remove_dir_all(&backup).unwrap();
    fs::rename(earlier, backup).unwrap();
}

/// After a start, a tenant stays closed until a request or a check of its backup opens it.
#[test]
#[ignore = "it waits for a stop's deadline: ./test --ci"]
fn a_stop_answers_for_the_backup_of_a_closed_tenant() {
    let dir = tempfile::tempdir().unwrap();
    let (mut node, place) = node_with_tenant(dir.path());
    let backup = backup_of(&place, "acme");
    block(&backup);
    sql(&node, "acme", "UPDATE t SET n = 101");
    node.kill();

    node.start();
    node.wait_ready();
    let (exit, line) = terminate(&mut node);
    assert!(exit == 5 && line.contains("BACKUP_INCOMPLETE"), "{exit}: {line}");

    unblock(&backup);
    node.start();
    node.wait_ready();
    assert_eq!(terminate(&mut node).0, 0, "{}", node.logged());
    assert_eq!(restored(&place), "acme=101 main=100");
}

#[test]
fn a_stop_fails_if_the_backup_lacks_a_drop() {
    let dir = tempfile::tempdir().unwrap();
    let (mut node, place) = node_with_tenant(dir.path());
    block(&place.join("databases.list"));
    admin(node.admin, "DELETE", "/v1/databases/acme", &Json::Null).unwrap();
    let (exit, line) = terminate(&mut node);
    assert!(exit == 5 && line.contains("creations and drops"), "{exit}: {line}");
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_cluster_gets_its_tenants_back_and_none_starts_empty() {
    let dir = tempfile::tempdir().unwrap();
    let place = dir.path().join("backups");
    let mut voters = Voters::for_tenants(3, &if_empty(&place));
    for name in ["gone", "kept", "late"] {
        voters.create(0, name, &[]);
        voters.write_to(0, name, "INSERT INTO t VALUES (7)");
    }
    wait_restorable(&place, "gone=7 kept=7 late=7");
    let id = voters.wait_entry(0, "kept", |_| true).id;
    voters.manage(0, "DELETE", "gone", Json::Null).unwrap();
    wait_listed(&place, 0, "2 placed, 1 dropped");
    wait_restorable(&place, "kept=7 late=7");
    voters.group.nodes.iter_mut().for_each(lose_disk);
    let verify = format!("backup verify {}", place.display());
    assert!(succeed(&verify).contains("3 databases: 2 placed, 1 dropped"));

    let late = backup_of(&place, "late");
    fs::rename(&late, dir.path().join("away")).unwrap();
    refused(&verify, 1, "BACKUP_EMPTY");
    voters.all().for_each(|i| voters.start(i));
    wait_until("the name is taken, and never free", || {
        create(&voters.group.nodes[2], "kept").unwrap_err().contains("DATABASE_EXISTS")
    });
    assert_eq!(voters.rows_of(1, "kept"), [7]);
    assert_eq!(voters.wait_entry(0, "kept", |_| true).id, id);
    voters.wait_problem(1, "1 of 2 placed databases are left: late");
    wait_until("it refuses to start empty", || {
        voters.group.nodes.iter().any(|node| node.logged().contains("BACKUP_EMPTY"))
    });

    voters.all().for_each(|i| voters.kill(i));
    fs::rename(dir.path().join("away"), late).unwrap();
    let voters = voters.started_empty();
    assert_eq!(voters.rows_of(2, "late"), [7]);
    assert!(voters.manage(0, "GET", "gone", Json::Null).unwrap_err().contains("DATABASE_UNKNOWN"));
    voters.manage(0, "POST", "gone/undrop", Json::Null).unwrap();
    voters.write_to(0, "gone", "INSERT INTO t VALUES (1)");
    wait_restorable(&place, "gone=8 kept=7 late=7");
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_transfer_that_one_backup_lacks_is_left_out_of_both() {
    for lagging in ["acme", "main"] {
        let dir = tempfile::tempdir().unwrap();
        let (mut node, place) = node_with_tenant(dir.path());
        transfer_behind_backup(&mut node, &place, lagging);
        assert_eq!(restored(&place), "acme=100 main=100");

        lose_disk(&mut node);
        node.start();
        node.wait_ready();
        // A write waits until a prepared part has ended.
        for name in ["acme", "main"] {
            assert_eq!(sql(&node, name, "UPDATE t SET n = n + 1 RETURNING n"), [101], "{lagging}");
        }
        wait_restorable(&place, "acme=101 main=101");
        wait_until("all is well", || run(&format!("status http://{}", node.admin)).0 == 0);
    }
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_surviving_database_does_not_go_back_and_the_mismatch_is_reported() {
    let dir = tempfile::tempdir().unwrap();
    let (mut node, place) = node_with_tenant(dir.path());
    transfer_behind_backup(&mut node, &place, "acme");
    fs::remove_dir_all(node.folder().join("databases")).unwrap();
    node.start();
    node.wait_ready();
    assert_eq!(["acme", "main"].map(|name| sql(&node, name, "SELECT n FROM t")), [[100], [130]]);

    node.kill();
    node.start();
    node.wait_ready();
    assert!(findings(&node).contains("restore-mismatch"));
    let report = node.folder().join("restore-mismatches.txt");
    assert!(
        fs::read_to_string(&report).unwrap().contains("of main is part of a transaction that acme")
    );
    fs::remove_file(report).unwrap();
    wait_until("the tenant is compared", || findings(&node).contains("lacks its part"));
    succeed(&format!("dismiss http://{} half-transaction", node.admin));
    wait_until("it is dealt with", || findings(&node) == "[]");
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn tenants_do_not_start_empty_beside_their_backup() {
    let dir = tempfile::tempdir().unwrap();
    let (mut node, place) = node_with_tenant(dir.path());
    node.stop();
    let without_restore = if_empty(&place).replace("if-empty", "never");

    // Only the tenants have this backup.
    let own = format!("backup.to = {:?}\n{without_restore}", dir.path().join("own"));
    let mut single = Node::new(dir.path(), "single", &own);
    single.start();
    assert_eq!(single.wait_ended(), 4);
    assert!(single.logged().contains("its backup has acme"), "{}", single.logged());

    let mut voters = Voters::configured(&[without_restore.as_str(); 3]);
    voters.all().for_each(|i| voters.start(i));
    let created = || voters.cli(0, "database create URL acme");
    wait_until("it is refused", || created().1.contains("--from-backup"));
    voters.all().for_each(|i| voters.kill(i));
    for i in voters.all() {
        let file = voters.group.nodes[i].folder().join("syncline.toml");
        fs::write(&file, fs::read_to_string(&file).unwrap().replace("never", "if-empty")).unwrap();
        voters.start(i);
    }
    assert_eq!(sql(&voters.group.nodes[0], "acme", "SELECT n FROM t"), [100]);
}

#[test]
fn tenants_without_a_backup_beside_a_database_with_one_are_a_finding() {
    let dir = tempfile::tempdir().unwrap();
    let mut node = Node::new(dir.path(), "a", &super::backup_to(&dir.path().join("main")));
    node.start();
    node.wait_ready();
    assert_eq!(findings(&node), "[]");
    create(&node, "acme").unwrap();
    refused(&format!("status http://{}", node.admin), 1, "the tenants are not");
}

#[test]
fn the_list_of_databases_marks_the_failing_backup_of_an_idle_tenant() {
    let dir = tempfile::tempdir().unwrap();
    let (mut node, place) = node_with_tenant(dir.path());
    node.stop();
    block(&backup_of(&place, "acme"));
    node.start();
    node.wait_ready();
    sql(&node, "acme", "SELECT n FROM t");
    let list = format!("database list http://{}", node.admin);
    wait_until("it is marked", || matches!(run(&list), (1, said) if said.contains("backup fails")));
    node.kill();
    node.start();
    node.wait_ready();
    wait_until("it stays marked", || matches!(run(&list), (1, said) if said.contains("backup")));
}

#[test]
fn other_nodes_do_not_harm_the_list() {
    let dir = tempfile::tempdir().unwrap();
    let (_production, place) = node_with_tenant(dir.path());

    let mut drill = Node::new(dir.path(), "drill", &format!("[backup]\nrestore_from = {place:?}"));
    drill.start();
    drill.wait_ready();
    assert_eq!(sql(&drill, "acme", "UPDATE t SET n = n + 1 RETURNING n"), [101]);
    admin(drill.admin, "DELETE", "/v1/databases/acme", &Json::Null).unwrap();
    drill.stop();

    let own = format!("backup.to = {:?}\n{}", dir.path().join("own"), if_empty(&place));
    let mut staging = Node::new(dir.path(), "staging", &own);
    staging.start();
    staging.wait_ready();
    assert!(staging.logged().contains("BACKUP_IN_USE"));
    create(&staging, "test").unwrap();
    wait_listed(&place, 1, "come from several clusters");
    wait_until("it says so", || findings(&staging).contains("differ from this cluster about acme"));
    assert!(restored(&place).starts_with("acme=100 main=100"));
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_backup_without_a_list_names_its_tenants_and_restores_none() {
    let dir = tempfile::tempdir().unwrap();
    let (mut node, place) = node_with_tenant(dir.path());
    lose_disk(&mut node);
    let list = place.join("databases.list");
    fs::remove_dir_all(&list).unwrap();
    assert!(
        refused(&format!("backup list {}", place.display()), 1, "BACKUP_UNLISTED")
            .contains("acme.")
    );

    node.start();
    node.wait_ready();
    node.kill();
    node.start();
    node.wait_ready();
    assert!(findings(&node).contains("does not list them: acme."));
    assert!(create(&node, "acme").unwrap_err().contains("BACKUP_UNLISTED"));

    fs::write(&list, "no folder").unwrap();
    let backup = backup_of(&place, "acme");
    succeed(&format!(
        "database create http://{} acme --from-backup {}",
        node.admin,
        backup.display()
    ));
    wait_until("the list cannot be stored", || findings(&node).contains("BACKUP_UNAVAILABLE"));
    fs::remove_file(list).unwrap();
    wait_until("all is well", || findings(&node) == "[]");
    wait_restorable(&place, "acme=100 main=100");
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_listed_drop_outranks_the_copy_of_a_node_that_missed_it() {
    let dir = tempfile::tempdir().unwrap();
    let place = dir.path().join("backups");
    let mut voters = Voters::for_tenants(3, &if_empty(&place));
    for name in ["gone", "reused"] {
        voters.create(2, name, &[2, 0, 1]);
        voters.write_to(2, name, "INSERT INTO t VALUES (1)");
    }
    assert!(voters.reset(2, "").contains("may remain in only some of them"));
    for name in ["gone", "reused"] {
        retry("it is dropped", || voters.manage(0, "DELETE", name, Json::Null));
    }
    // The purge is recorded, although n2 cannot confirm it.
    assert!(voters.cli(0, "database purge URL gone --yes").1.contains("PURGE_PENDING"));
    voters.create(0, "reused", &[0, 1]);
    voters.write_to(0, "reused", "INSERT INTO t VALUES (2)");
    wait_restorable(&place, "reused=2");
    voters.group.nodes[..2].iter_mut().for_each(lose_disk);

    (0..3).rev().for_each(|i| voters.start(i));
    assert_eq!(voters.rows_of(2, "reused"), [2]);
    wait_until("it is dropped", || voters.cli(2, "database list URL --dropped").1.contains("gone"));
    retry("it is kept", || voters.manage(2, "POST", "gone/undrop", Json::Null));
    assert_eq!(voters.rows_of(2, "gone"), [1]);
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_listed_drop_holds_without_a_restore_setting() {
    let dir = tempfile::tempdir().unwrap();
    let place = dir.path().join("backups");
    let mut voters = Voters::for_tenants(3, &format!("[backup]\nto = {place:?}\nevery = '50ms'\n"));
    voters.create(2, "gone", &[2, 0, 1]);
    voters.write_to(2, "gone", "INSERT INTO t VALUES (1)");
    wait_restorable(&place, "gone=1");
    voters.reset(2, "");
    retry("it is dropped", || voters.manage(0, "DELETE", "gone", Json::Null));
    wait_restorable(&place, "");
    voters.group.nodes[..2].iter_mut().for_each(lose_disk);

    (0..3).rev().for_each(|i| voters.start(i));
    wait_until("it is dropped", || {
        voters.cli(2, "database list URL --dropped --json").1.contains("dropped_at")
    });
    assert!(run_on(voters.group.nodes[2].listen, "gone", "SELECT n FROM t", &[]).is_err());
}

/// No backup, and n0 has no copy.
#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_drop_holds_that_a_node_only_remembers() {
    let mut voters = Voters::for_tenants(3, "");
    voters.create(2, "gone", &[2, 1]);
    voters.write_to(2, "gone", "INSERT INTO t VALUES (1)");
    voters.reset(2, "");
    retry("it is dropped", || voters.manage(0, "DELETE", "gone", Json::Null));
    lose_disk(&mut voters.group.nodes[1]);
    voters.reset(0, "");

    (0..3).rev().for_each(|i| voters.start(i));
    wait_until("it is dropped", || {
        voters.cli(2, "database list URL --dropped --json").1.contains("dropped_at")
    });
    assert!(run_on(voters.group.nodes[2].listen, "gone", "SELECT n FROM t", &[]).is_err());
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn missing_databases_leave_the_list_one_by_one() {
    let dir = tempfile::tempdir().unwrap();
    let place = dir.path().join("backups");
    let mut voters = Voters::for_tenants(3, &format!("[backup]\nto = {place:?}\nevery = '50ms'\n"));
    for name in ["again", "lost"] {
        voters.create(1, name, &[0]);
        voters.write_to(1, name, "INSERT INTO t VALUES (1)");
    }
    wait_restorable(&place, "again=1 lost=1");
    lose_disk(&mut voters.group.nodes[0]);
    (1..3).for_each(|i| drop(voters.reset(i, "")));
    (0..3).rev().for_each(|i| voters.start(i));
    wait_until("both are missing", || {
        voters.cli(1, "cluster recover URL").1.matches("no copy was found").count() == 2
    });

    voters.assert_refused(1, "database create URL again", "BACKUP_FOREIGN");
    let backup = backup_of(&place, "again");
    voters.operate(1, &format!("database create URL again --from-backup {}", backup.display()));
    voters.write_to(1, "again", "UPDATE t SET n = 2");
    wait_restorable(&place, "again=2 lost=1");
    voters.operate(1, "cluster recover URL --forget-missing --yes");
    wait_restorable(&place, "again=2");
    voters.settled(1);
    wait_listed(&place, 0, "1 placed");
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_dropped_tenant_takes_no_database_back_and_is_not_back_without_its_backup() {
    let dir = tempfile::tempdir().unwrap();
    let (mut node, place) = node_with_tenant(dir.path());
    transfer_behind_backup(&mut node, &place, "acme");
    let backup = backup_of(&place, "acme");
    let away = dir.path().join("away");
    fs::rename(&backup, &away).unwrap();
    fs::write(&backup, "no folder").unwrap();
    node.start();
    node.wait_ready();
    let accepted = json!({"accept_loss": true});
    retry("it is dropped", || admin(node.admin, "DELETE", "/v1/databases/acme", &accepted));
    wait_listed(&place, 0, "; no problems");
    lose_disk(&mut node);
    fs::remove_file(&backup).unwrap();
    fs::rename(&away, &backup).unwrap();

    node.start();
    node.wait_ready();
    assert_eq!(sql(&node, "main", "SELECT n FROM t"), [130]);
    assert!(findings(&node).contains("restore-mismatch"));
    succeed(&format!("dismiss http://{} restore-mismatch", node.admin));
    assert!(!findings(&node).contains("restore-mismatch"));
    fs::remove_dir_all(backup).unwrap();
    let list = format!("database list http://{} --dropped", node.admin);
    wait_until("the drop is recorded", || matches!(run(&list), (0, said) if said.contains("acme")));
    refused(&format!("database undrop http://{} acme", node.admin), 1, "not restored yet");
}

/// Leaves the running node with the backup of `acme` from before a transfer, at the path that it returns.
fn transfer_after_copying_backup(node: &Node, place: &Path, other: &str) -> PathBuf {
    let earlier = place.with_file_name("earlier");
    node.signal(libc::SIGSTOP);
    let copied = Command::new("cp").arg("-a").args([&backup_of(place, "acme"), &earlier]).status();
    node.signal(libc::SIGCONT);
    assert!(copied.unwrap().success());
    transfer(node, other);
    earlier
}

fn transfer(node: &Node, other: &str) {
    let parts = json!({"databases": {
        "acme": [{"sql": "UPDATE t SET n = n - 30"}], other: [{"sql": "UPDATE t SET n = n + 30"}],
    }});
    retry("the transfer", || admin(node.listen, "POST", "/v1/transactions", &parts));
}

/// The order of the names makes `acme` the participant beside one of these, and the decider beside the other.
const PARTNERS: [&str; 2] = ["abel", "zora"];

/// Like [`node_with_tenant`], with 100 in the tenant `other` too, after one transfer that both backups have.
fn node_with_partner(dir: &Path, other: &str) -> (Node, PathBuf) {
    let (node, place) = node_with_tenant(dir);
    create(&node, other).unwrap();
    sql(&node, other, "CREATE TABLE t AS SELECT 100 AS n");
    transfer(&node, other);
    wait_until("both are stored", || {
        let found = restored(&place);
        found.contains("acme=70") && found.contains(&format!("{other}=130"))
    });
    (node, place)
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_tenant_that_is_created_from_an_older_backup_reports_half_of_a_transfer() {
    for other in PARTNERS {
        let dir = tempfile::tempdir().unwrap();
        let (mut node, place) = node_with_partner(dir.path(), other);
        let earlier = transfer_after_copying_backup(&node, &place, other);
        wait_until("it is stored", || restored(&place).contains("acme=40"));
        let complete = backup_of(&place, "acme");
        let url = format!("http://{}", node.admin);
        let recreate = |backup: &Path| {
            succeed(&format!("database drop {url} acme --yes"));
            succeed(&format!("database create {url} acme --from-backup {}", backup.display()));
        };

        recreate(&complete);
        assert!(!findings(&node).contains("half-transaction"), "{}", findings(&node));
        recreate(&earlier);
        assert_eq!(["acme", other].map(|name| sql(&node, name, "SELECT n FROM t")), [[70], [160]]);
        node.kill();
        node.start();
        node.wait_ready();
        let (exit, said) = run(&format!("status {url}"));
        assert!(exit == 1 && said.contains(&format!("a transaction that {other} has")), "{said}");

        succeed(&format!("dismiss {url} half-transaction --database acme"));
        node.kill();
        node.start();
        wait_until("all is well", || run(&format!("status {url}")).0 == 0);
    }
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_lost_tenant_reports_half_of_a_transfer_although_later_ones_are_whole() {
    for other in PARTNERS {
        let dir = tempfile::tempdir().unwrap();
        let (mut node, place) = node_with_partner(dir.path(), other);
        let earlier = transfer_after_copying_backup(&node, &place, other);
        node.stop();
        let backup = backup_of(&place, "acme");
        fs::remove_dir_all(&backup).unwrap();
        fs::rename(earlier, backup).unwrap();
        for path in entries(&folders_of(&node, "acme")[0]) {
            if !path.ends_with("record.json") {
                fs::remove_file(&path).or_else(|_| fs::remove_dir_all(&path)).unwrap();
            }
        }

        node.start();
        node.wait_ready();
        transfer(&node, other);
        assert_eq!(["acme", other].map(|name| sql(&node, name, "SELECT n FROM t")), [[40], [190]]);
        let expected = format!("a transaction that {other} has");
        wait_until("it says so", || findings(&node).contains(&expected));
    }
}

#[test]
fn a_lost_node_learns_from_the_list_that_a_tenants_backup_was_behind() {
    let dir = tempfile::tempdir().unwrap();
    let (mut node, place) = node_with_tenant(dir.path());
    let backup = backup_of(&place, "acme");
    let away = dir.path().join("away");
    node.signal(libc::SIGSTOP);
    fs::rename(&backup, &away).unwrap();
    fs::write(&backup, "no folder").unwrap();
    node.signal(libc::SIGCONT);
    let lists = || entries(&place.join("databases.list"));
    let earlier = lists();
    sql(&node, "acme", "UPDATE t SET n = 0");
    wait_until("a new list is stored", || {
        lists()
            .iter()
            .any(|it| !earlier.contains(it) && !it.to_str().unwrap().contains("/.partial"))
    });
    lose_disk(&mut node);
    fs::remove_file(&backup).unwrap();
    fs::rename(away, backup).unwrap();

    node.start();
    node.wait_ready();
    assert_eq!(sql(&node, "acme", "SELECT n FROM t"), [100]);
    assert!(findings(&node).contains("restored-behind"), "{}", findings(&node));
}
