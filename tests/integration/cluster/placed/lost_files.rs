//! Databases whose nodes are still there, but whose files are gone or corrupt.

use std::fs;
use std::path::PathBuf;

use serde_json::{Value as Json, json};

use super::{BRIEF, assert_refused};
use crate::support::client::run_on;
use crate::support::corruption::overwrite_root;
use crate::support::process::Node;
use crate::support::program::exit_and_text;
use crate::support::tenants::{admin, folders_of, has_rows_of};
use crate::support::voters::Voters;
use crate::support::{expect_soon, retry, wait_until};

fn files_of(node: &Node, name: &str) -> impl Iterator<Item = PathBuf> {
    fs::read_dir(&folders_of(node, name)[0]).unwrap().map(|entry| entry.unwrap().path())
}

fn database_file(node: &Node, name: &str) -> PathBuf {
    files_of(node, name).find(|path| path.extension().is_some_and(|it| it == "db")).unwrap()
}

fn keep_only_record(node: &Node, name: &str) {
    for path in files_of(node, name).filter(|path| !path.ends_with("record.json")) {
        fs::remove_file(&path).or_else(|_| fs::remove_dir_all(&path)).unwrap();
    }
}

fn wait_closed(nodes: &[Node], names: &[&str]) {
    wait_until("all copies have closed", || {
        names.iter().all(|name| {
            let mut folders = nodes.iter().flat_map(|node| folders_of(node, name));
            folders.all(|folder| !folder.join("unfinished").exists())
        })
    });
}

/// Three nodes, and a closed database with one row for each name, which the first of `nodes` has led.
fn with_idle(config: &str, names: &[&str], nodes: &[usize]) -> Voters {
    let voters = Voters::for_tenants(3, &format!("{BRIEF}{config}"));
    for name in names {
        voters.create(0, name, nodes);
        voters.write_to(0, name, "INSERT INTO t VALUES (1)");
    }
    wait_closed(&voters.group.nodes, names);
    voters
}

#[track_caller]
fn wait_refused_as_lost(node: &Node, name: &str) {
    retry("it is refused as lost", || {
        let refusal = run_on(node.listen, name, "SELECT 1", &[]).map(drop).unwrap_err();
        if refusal.contains("COPY_LOST") { Ok(()) } else { Err(refusal) }
    });
}

#[test]
fn the_hints_lead_from_a_damaged_record_and_member_file_back_to_the_rows() {
    let dir = tempfile::tempdir().unwrap();
    let mut node = Node::new(dir.path(), "n0", BRIEF);
    node.start();
    node.wait_ready();
    admin(node.admin, "PUT", "/v1/databases/shop", &json!({})).unwrap();
    run_on(node.listen, "shop", "CREATE TABLE t AS SELECT 7 AS n", &[]).unwrap();
    node.stop();
    let folder = folders_of(&node, "shop").remove(0);
    fs::write(folder.join("record.json"), "").unwrap();

    node.start();
    node.wait_ready();
    let url = format!("http://{}", node.admin);
    let (exit, said) = exit_and_text(&["status", &url]);
    assert!(exit == 1 && said.contains("record.json is damaged"), "{said}");
    let (exit, said) = exit_and_text(&["database", "undrop", &url, "shop"]);
    assert_eq!(exit, 0, "{said}");
    let rows = retry("it is served", || run_on(node.listen, "shop", "SELECT n FROM t", &[]));
    assert_eq!(rows.numbers(), [7]);
    node.stop();

    // A copy that is unfinished opens without a client.
    fs::write(folder.join("unfinished"), "").unwrap();
    fs::write(folder.join("shop.member"), "").unwrap();
    node.start();
    let said = retry("it names the file", || {
        let said = exit_and_text(&["status", &url]).1;
        if said.contains("shop.member is damaged") { Ok(said) } else { Err(said) }
    });
    assert!(said.contains("move that file away") && !said.contains("drop"), "{said}");
    node.stop();
    fs::remove_file(folder.join("shop.member")).unwrap();
    node.start();
    let rows = retry("it is served", || run_on(node.listen, "shop", "SELECT n FROM t", &[]));
    assert_eq!(rows.numbers(), [7]);
    wait_until("all is well", || exit_and_text(&["status", &url]).0 == 0);
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn the_hints_lead_out_of_a_damaged_record_whose_name_was_used_twice() {
    let dir = tempfile::tempdir().unwrap();
    let mut node = Node::new(dir.path(), "n0", BRIEF);
    node.start();
    node.wait_ready();
    let create = |n: u8| {
        let entry = admin(node.admin, "PUT", "/v1/databases/shop", &json!({})).unwrap();
        run_on(node.listen, "shop", &format!("CREATE TABLE t AS SELECT {n} AS n"), &[]).unwrap();
        entry["id"].as_str().unwrap().to_owned()
    };
    let dropped = create(1);
    admin(node.admin, "DELETE", "/v1/databases/shop", &Json::Null).unwrap();
    let live = create(2);

    let url = format!("http://{}", node.admin);
    let databases = node.folder().join("databases");
    let folder = |id: &str| databases.join(format!("shop@{id}"));
    let damage = |node: &mut Node, id: &str| {
        node.stop();
        fs::write(folder(id).join("record.json"), "junk").unwrap();
        node.start();
        node.wait_ready();
    };
    let undrop = |id: &str| exit_and_text(&["database", "undrop", &url, "shop", "--id", id]);
    let assert_live_is_served = |node: &Node| {
        let rows = retry("it is served", || run_on(node.listen, "shop", "SELECT n FROM t", &[]));
        assert_eq!(rows.numbers(), [2]);
    };

    damage(&mut node, &live);
    let (exit, said) = exit_and_text(&["database", "undrop", &url, "shop"]);
    assert!(exit != 0 && said.contains(&dropped) && said.contains(&live), "{said}");
    let (exit, said) = undrop(&live);
    assert!(exit == 0 && !said.contains("its drop"), "{said}");
    assert_live_is_served(&node);

    damage(&mut node, &dropped);
    assert_live_is_served(&node);
    let (exit, said) = undrop(&dropped);
    assert!(exit != 0 && said.contains("move that folder out of databases/"), "{said}");
    node.stop();
    fs::rename(folder(&dropped), dir.path().join("kept")).unwrap();
    node.start();
    assert_live_is_served(&node);
    wait_until("all is well", || exit_and_text(&["status", &url]).0 == 0);
}

#[test]
fn a_new_record_does_not_let_a_database_without_files_start_empty() {
    let dir = tempfile::tempdir().unwrap();
    let mut node = Node::new(dir.path(), "n0", BRIEF);
    node.start();
    node.wait_ready();
    admin(node.admin, "PUT", "/v1/databases/shop", &json!({})).unwrap();
    run_on(node.listen, "shop", "CREATE TABLE t AS SELECT 7 AS n", &[]).unwrap();
    node.stop();
    keep_only_record(&node, "shop");
    fs::write(folders_of(&node, "shop")[0].join("record.json"), "").unwrap();

    node.start();
    node.wait_ready();
    admin(node.admin, "POST", "/v1/databases/shop/undrop", &json!({})).unwrap();
    wait_refused_as_lost(&node, "shop");
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_single_node_refuses_a_database_without_files_until_it_may_restore_it() {
    let dir = tempfile::tempdir().unwrap();
    let config = format!("{BRIEF}[backup]\nto = {:?}\n", dir.path().join("backups"));
    let mut node = Node::new(dir.path(), "n0", &config);
    node.start();
    node.wait_ready();
    admin(node.admin, "PUT", "/v1/databases/shop", &json!({})).unwrap();
    run_on(node.listen, "shop", "CREATE TABLE t AS SELECT 7 AS n", &[]).unwrap();
    wait_closed(std::slice::from_ref(&node), &["shop"]);
    node.stop();
    keep_only_record(&node, "shop");
    let leftover = node.folder().join("databases/.deleted-moved@00000000000000ff");
    fs::create_dir_all(leftover.join("scratch")).unwrap();

    node.start();
    let url = format!("http://{}", node.admin);
    wait_until("it says so", || exit_and_text(&["status", &url]).1.contains("has lost its files"));
    wait_refused_as_lost(&node, "shop");
    assert!(!leftover.exists());

    node.kill();
    let path = node.folder().join("syncline.toml");
    fs::write(&path, fs::read_to_string(&path).unwrap() + "restore = 'if-empty'\n").unwrap();
    node.start();
    let rows = retry("it is restored", || run_on(node.listen, "shop", "SELECT n FROM t", &[]));
    assert_eq!(rows.numbers(), [7]);
    wait_until("all is well", || exit_and_text(&["status", &url]).0 == 0);
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_database_without_files_is_named_before_and_after_a_reset() {
    let dir = tempfile::tempdir().unwrap();
    let config = format!("[backup]\nto = {:?}\n", dir.path());
    let mut voters = with_idle(&config, &["lost", "spared"], &[0, 1]);
    let backup = voters.wait_entry(0, "lost", |_| true).backup.unwrap();
    let nodes = &voters.group.nodes;
    fs::remove_file(database_file(&nodes[0], "lost")).unwrap();
    fs::remove_dir_all(&folders_of(&nodes[1], "lost")[0]).unwrap();
    fs::remove_dir_all(&folders_of(&nodes[0], "spared")[0]).unwrap();
    assert_eq!(voters.rows_of(0, "spared"), [1]);
    wait_until("it is repaired", || has_rows_of(&nodes[0], "spared"));

    let assert_named = |voters: &Voters| {
        wait_refused_as_lost(&voters.group.nodes[2], "lost");
        voters.wait_problem(2, "has lost its files");
        retry("it is listed", || match voters.cli(2, "cluster recover URL") {
            (4, plan) if plan.contains("lost: its files are gone at n0, n1; its backup") => Ok(()),
            (_, plan) => Err(plan),
        });
    };
    assert_named(&voters);
    voters.assert_refused(0, "cluster recover URL --accept-loss --yes", "nothing was changed");

    voters.all().for_each(|i| voters.kill(i));
    voters.assert_refused(0, &voters.reset_command(0, " --without n7"), "knows no node");
    let printed = voters.reset(0, "");
    assert!(printed.contains("has left its cluster") && !printed.contains("n7"), "{printed}");
    (1..3).for_each(|i| drop(voters.reset(i, "")));
    voters.all().for_each(|i| voters.start(i));
    assert_named(&voters);

    retry("it is dropped", || voters.manage(0, "DELETE", "lost", Json::Null));
    voters.operate(0, &format!("database create URL lost --from-backup {backup}"));
    assert_eq!(voters.rows_of(1, "lost"), [1]);
    voters.settled(0);
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_running_cluster_restores_a_database_without_files() {
    let dir = tempfile::tempdir().unwrap();
    let config = format!("[backup]\nto = {:?}\nrestore = 'if-empty'\n", dir.path());
    let voters = with_idle(&config, &["shop"], &[0, 1, 2]);
    for node in &voters.group.nodes {
        fs::remove_file(database_file(node, "shop")).unwrap();
    }
    voters.write_to(1, "shop", "INSERT INTO t VALUES (2)");
    assert_eq!(voters.rows_of(2, "shop"), [1, 2]);
    voters.settled(0);
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn recover_shows_first_that_the_backup_has_more_than_an_idle_copy() {
    let dir = tempfile::tempdir().unwrap();
    let config = format!("[backup]\nto = {:?}\n", dir.path());
    let mut voters = with_idle(&config, &["read", "written"], &[1, 2, 0]);
    voters.kill(0);
    voters.rows_of(1, "read");
    voters.write_to(1, "written", "INSERT INTO t VALUES (2)");
    wait_closed(&voters.group.nodes[1..], &["written"]);
    for i in 1..3 {
        voters.kill(i);
        fs::remove_dir_all(voters.group.nodes[i].folder().join("databases")).unwrap();
    }
    voters.all().for_each(|i| voters.start(i));
    let plan = retry("both are listed", || {
        let plan = voters.cli(1, "cluster recover URL").1;
        if plan.matches("n0 has a copy at version").count() == 2 { Ok(plan) } else { Err(plan) }
    });
    assert!(plan.starts_with("written: its backup has commits that the copy lacks"), "{plan}");
    assert!(!plan.contains("read: its backup"), "{plan}");
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn corruption_that_a_statement_meets_is_repaired() {
    let statements = [("read", "SELECT n FROM t"), ("written", "UPDATE t SET n = 1")];
    let voters = with_idle("", &statements.map(|(name, _)| name), &[0, 1, 2]);
    let node = &voters.group.nodes[0];
    for (name, sql) in statements {
        let path = database_file(node, name);
        overwrite_root(&path, "t");
        let kept = path.with_file_name(format!("{name}.before-repair"));
        wait_until("the copy is replaced", || {
            let _ = run_on(node.listen, name, sql, &[]);
            kept.exists()
        });
        assert_eq!(voters.rows_of(0, name), [1]);
    }
    voters.settled(0);
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_copy_that_does_not_open_is_set_aside_only_if_another_is_sound() {
    const GARBAGE: [u8; 5000] = [b'x'; 5000];
    let voters = with_idle("", &["all", "most"], &[0, 1, 2]);
    let nodes = &voters.group.nodes;
    let corrupt = |node: &Node, name: &str| {
        let path = database_file(node, name);
        let _ = fs::remove_file(path.with_extension("db-wal"));
        fs::write(&path, GARBAGE).unwrap();
        path
    };
    let last = Vec::from_iter(nodes.iter().map(|node| corrupt(node, "all")));
    let replaced = Vec::from_iter(nodes[1..].iter().map(|node| corrupt(node, "most")));
    run_on(nodes[0].listen, "all", "SELECT 1", &[]).map(drop).unwrap_err();

    voters.write_to(0, "most", "INSERT INTO t VALUES (2)");
    for path in replaced {
        let kept = path.to_str().unwrap().replace("/most@", "/corrupt-1.most@");
        wait_until("the file is kept", || fs::read(&kept).is_ok_and(|it| it == GARBAGE));
    }
    assert_eq!(voters.rows_of(2, "most"), [1, 2]);

    let status = voters.wait_problem(0, "not a database");
    assert!(status.problems.iter().all(|it| !it.hint.is_empty()), "{status:?}");
    assert!(last.iter().all(|path| fs::read(path).unwrap() == GARBAGE));
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn the_last_copy_of_an_idle_database_takes_over_when_a_client_asks() {
    let voters = with_idle("", &["shop"], &[0, 1, 2]);
    let nodes = &voters.group.nodes;
    for node in &nodes[..2] {
        fs::remove_dir_all(&folders_of(node, "shop")[0]).unwrap();
    }
    expect_soon("the database serves again", || {
        run_on(nodes[2].listen, "shop", "UPDATE t SET n = n", &[]).is_ok()
    });
    assert_eq!(voters.rows_of(0, "shop"), [1]);
}

#[test]
fn a_client_cannot_fake_corruption() {
    let dir = tempfile::tempdir().unwrap();
    let mut node = Node::new(dir.path(), "n0", "");
    node.start();
    node.wait_ready();
    let run = |sql| run_on(node.listen, "main", sql, &[]).map(drop);
    run("CREATE TABLE t (n)").unwrap();
    run("CREATE VIRTUAL TABLE words USING fts5(n, content = t)").unwrap();
    run("INSERT INTO words (rowid, n) VALUES (1, 'missing')").unwrap();
    assert_refused(run("SELECT n FROM words('missing')"), "SQLITE_CORRUPT");
    let (exit, printed) = exit_and_text(&["status", &format!("http://{}", node.admin)]);
    assert_eq!(exit, 0, "{printed}");
}
