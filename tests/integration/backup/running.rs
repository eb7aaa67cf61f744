//! `restore --into`: what it commits, what it leaves alone, and what it refuses.

use std::io::{Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};

use serde_json::{Value as Json, json};

use super::{backup_to, exported, refused, run, succeed, version, wait_backed_up};
use crate::support::peers::{Peer, Site};
use crate::support::trio::{Trio, http, insist, numbers, status};
use crate::support::wait_until;

fn number(node: &Peer, sql: &str) -> i64 {
    numbers(node, "main", sql)[0]
}

/// A node with customers and orders, and the command that restores it to this moment.
fn shop(site: &Site, place: &std::path::Path) -> (Peer, String) {
    let node = site.start("a", &backup_to(place));
    wait_backed_up(&node);
    for sql in [
        "CREATE TABLE customers (id INTEGER PRIMARY KEY AUTOINCREMENT, email UNIQUE)",
        "CREATE TABLE orders (id INTEGER PRIMARY KEY, customer REFERENCES customers ON DELETE CASCADE)",
        "CREATE TABLE audit (what)",
        "CREATE TRIGGER noted AFTER INSERT ON orders BEGIN INSERT INTO audit VALUES (new.id); END",
        "CREATE VIRTUAL TABLE notes USING fts5(body)",
        "INSERT INTO notes VALUES ('the first note')",
        "INSERT INTO customers (email) VALUES ('a'), ('b')",
        "INSERT INTO orders VALUES (1, 1), (2, 2)",
    ] {
        node.sql(sql);
    }
    let moment = wait_backed_up(&node);
    let line =
        format!("restore {} --position {moment} --into http://{}", place.display(), node.admin);
    (node, line)
}

#[test]
fn a_restore_is_one_commit_that_fires_nothing_lowers_no_counter_and_can_be_undone() {
    let site = Site::new();
    let place = tempfile::tempdir().unwrap();
    let (node, restore) = shop(&site, place.path());
    let moment = exported(&node);
    for sql in [
        "UPDATE customers SET email = email || '!'",
        "UPDATE customers SET email = iif(id = 1, 'b', 'a')",
        "INSERT INTO customers (email) VALUES ('c')",
        "INSERT INTO notes VALUES ('the second note')",
        "DROP TABLE orders",
        "CREATE TABLE later (x)",
    ] {
        node.sql(sql);
    }
    insist(node.listen, "POST /v1/locks/job", "", &json!({"owner": "me", "ttl": "10m"}));
    let mistaken = exported(&node);
    let before = wait_backed_up(&node);

    let listed = succeed(&format!("backup list {} --schema", place.path().display()));
    assert!(listed.contains("DROP TABLE orders"), "{listed}");
    let preview = succeed(&format!("{restore} --dry-run"));
    for line in ["DROP TABLE later, with all", "CREATE TABLE orders", "orders: 2 inserted"] {
        assert!(preview.contains(line), "{preview}");
    }
    refused(&restore, 4, "--yes");
    assert_eq!(version(&node), before);

    succeed(&format!("{restore} --yes"));
    assert_eq!(version(&node), before + 1);
    assert_eq!(exported(&node), moment);
    assert_eq!(number(&node, "SELECT seq FROM sqlite_sequence"), 3);
    assert_eq!(number(&node, "SELECT count(*) FROM notes('note')"), 1);
    assert_eq!(node.status()["locks"][0]["name"], "job");
    assert!(succeed(&format!("{restore} --yes")).contains("already matches that point in time"));
    node.sql("INSERT INTO orders VALUES (3, 1)");
    assert_eq!(number(&node, "SELECT count(*) FROM audit"), 3, "triggers fire again");

    let place = place.path().display();
    succeed(&format!("restore {place} --position {before} --into http://{} --yes", node.admin));
    assert_eq!(exported(&node), mistaken);
}

#[test]
fn some_tables_come_back_alone_unless_that_breaks_a_foreign_key() {
    let site = Site::new();
    let place = tempfile::tempdir().unwrap();
    let (node, restore) = shop(&site, place.path());
    for sql in ["DELETE FROM customers WHERE id = 2", "DROP TABLE notes", "DELETE FROM audit"] {
        node.sql(sql);
    }
    let said = refused(&format!("{restore} --yes --tables orders"), 4, "RESTORE_REFUSED");
    assert!(said.contains("--tables orders,customers"), "{said}");
    refused(&format!("{restore} --yes --tables ordres"), 2, "no table \"ordres\"");

    succeed(&format!("{restore} --yes --tables Orders,customers,notes"));
    assert_eq!(number(&node, "SELECT count(*) FROM orders"), 2);
    assert_eq!(number(&node, "SELECT count(*) FROM notes('first')"), 1);
    assert_eq!(number(&node, "SELECT count(*) FROM audit"), 0);
}

/// A proxy writes to the node when it sees the upload, which follows the preview.
#[test]
fn a_write_after_the_preview_refuses_the_restore() {
    let site = Site::new();
    let place = tempfile::tempdir().unwrap();
    let (node, restore) = shop(&site, place.path());
    node.sql("DELETE FROM orders");
    let proxy = TcpListener::bind("127.0.0.1:0").unwrap();
    let restore =
        restore.replace(&node.admin.to_string(), &proxy.local_addr().unwrap().to_string());
    let (admin, listen) = (node.admin, node.listen);
    let pass_on = move |mut client: TcpStream| {
        let mut server = TcpStream::connect(admin).unwrap();
        let (mut from, mut to) = (server.try_clone().unwrap(), client.try_clone().unwrap());
        std::thread::spawn(move || std::io::copy(&mut from, &mut to));
        let mut buffer = vec![0; 1 << 16];
        while let Ok(length @ 1..) = client.read(&mut buffer) {
            if buffer.starts_with(b"POST /v1/restore/upload") {
                let insert = json!({"stmt": {"sql": "INSERT INTO orders VALUES (7, 1)"}});
                insist(listen, "POST /v1/execute", "", &insert);
            }
            server.write_all(&buffer[..length]).unwrap();
        }
        let _ = server.shutdown(Shutdown::Both);
    };
    std::thread::spawn(move || {
        for client in proxy.incoming().flatten() {
            std::thread::spawn(move || pass_on(client));
        }
    });
    refused(&format!("{restore} --yes --tables orders"), 4, "RESTORE_STALE");
    assert_eq!(numbers(&node, "main", "SELECT id FROM orders"), [7]);
}

#[test]
fn a_difference_beyond_the_commit_limit_is_refused() {
    let site = Site::new();
    let place = tempfile::tempdir().unwrap();
    let mut node = site.node("a", &backup_to(place.path()));
    node.start_with(&[("SYNCLINE__LIMITS__COMMIT", "1MiB".into())]);
    node.wait_ready();
    node.sql("CREATE TABLE t (v)");
    for _ in 0..3 {
        node.sql("INSERT INTO t VALUES (zeroblob(500000))");
    }
    let moment = wait_backed_up(&node);
    node.sql("DROP TABLE t");
    let place = place.path().display();
    let restore = format!("restore {place} --position {moment} --into http://{} --yes", node.admin);
    assert!(refused(&restore, 2, "COMMIT_TOO_LARGE").contains("--tables"));
    assert_eq!(version(&node), moment + 1);
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_prepared_part_refuses_a_restore_and_an_adoption_but_not_a_repair() {
    let mut trio = Trio::start("leader", "").with(&["CREATE TABLE t (x)"]);
    let file = trio.nodes[0].folder().join("moment.db");
    succeed(&format!("export {}/main --to {}", trio.nodes[0].url(), file.display()));
    trio.nodes[0].sql("INSERT INTO t VALUES (1)");

    // The second node leads `north`, which is to decide.
    trio.nodes[1].signal(libc::SIGSTOP);
    let insert = json!([{"sql": "INSERT INTO t VALUES (2)"}]);
    let body = json!({"databases": {"main": insert, "north": insert}});
    let address = trio.nodes[0].listen;
    let client = std::thread::spawn(move || {
        http(address, "POST /v1/transactions", "syncline-timeout: 2s", &body)
    });
    wait_until("it is prepared", || {
        status(&trio.nodes[0], "main")["prepared"]["age_ms"].as_u64() > Some(1500)
    });
    trio.nodes[1].kill();
    client.join().unwrap();

    let (exit, said) = run(&format!(
        "restore {} --into http://{}/main --yes",
        file.display(),
        trio.nodes[0].admin
    ));
    assert!(exit != 0 && said.contains("decision of a spanning transaction"), "{said}");

    let leader = &trio.nodes[0];
    leader.change_file("INSERT INTO t VALUES (3)");
    assert_eq!(leader.admin("verify", json!({"mode": "adopt"})), Err(json!("SQLITE_BUSY")));
    leader.admin("verify", json!({"mode": "repair"})).unwrap();
    assert_eq!(number(&trio.nodes[0], "SELECT count(*) FROM t"), 1);
}

/// `[backup]` covers every database, and a follower passes the restore on.
fn restores_through_any_node(preset: &'static str) {
    let place = tempfile::tempdir().unwrap();
    let section = format!("[backup]\nto = {:?}\nevery = '50ms'", place.path());
    let trio =
        Trio::steady(preset, &section).with(&["CREATE TABLE t (x)", "INSERT INTO t VALUES (7)"]);
    let leader = trio.leader("north");
    let backup = || status(&trio.nodes[leader], "north")["backup"].take();
    wait_until("the backup has all", || backup()["behind"] == 0);
    let moment = backup()["version"].take();
    let follower = &trio.nodes[(leader + 1) % 3];
    assert_eq!(status(follower, "north")["backup"], Json::Null);
    numbers(follower, "north", "DROP TABLE t");
    trio.wait_equal();

    let place = place.path().display();
    let restore = format!("--position {moment} --into http://{}/north --yes", follower.admin);
    refused(&format!("restore {place} {restore}"), 2, "/north");
    succeed(&format!("restore {place}/north {restore}"));
    trio.wait_equal();
    assert_eq!(numbers(follower, "north", "SELECT x FROM t"), [7]);
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_cluster_is_restored_through_any_node() {
    restores_through_any_node("quorum");
}

#[test]
fn a_writer_is_restored_through_its_reader() {
    restores_through_any_node("readers");
}

#[test]
fn a_restore_at_one_of_many_writers_reaches_the_others() {
    let site = Site::new();
    let place = tempfile::tempdir().unwrap();
    let host = site.start("host", "");
    let writer = format!("preset = 'writers'\nqueue = '{}'", host.url());
    let a = site.start("a", &format!("{writer}\n{}", backup_to(place.path())));
    let b = site.start("b", &writer);
    let wait_for_b = |expected: &[String]| wait_until("b has merged", || exported(&b) == expected);
    for table in ["t", "u"] {
        a.sql(&format!("CREATE TABLE {table} (id INTEGER PRIMARY KEY, v)"));
        a.sql(&format!("INSERT INTO {table} VALUES (1, 'one'), (2, 'two')"));
    }
    let expected = exported(&a);
    wait_for_b(&expected);
    let moment = wait_backed_up(&a);

    let place = place.path().display();
    for mistake in ["UPDATE t SET v = 0", "DROP TABLE u", "ALTER TABLE t ADD COLUMN w"] {
        a.sql(mistake);
        wait_for_b(&exported(&a));
        succeed(&format!("restore {place} --position {moment} --into http://{} --yes", a.admin));
        wait_for_b(&expected);
    }
    refused(&format!("backup {} --to {place}", b.url()), 2, "BACKUP_FOREIGN");
}
