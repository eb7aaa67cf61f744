//! What `backup verify` calls a problem, and what a restore gets past.

use std::fs;

use super::retention::{back_up, objects, snapshots};
use super::stopping::{hourly_backup, terminate};
use super::{exported, refused, run, succeed, wait_backed_up, written_by};
use crate::support::peers::Site;
use crate::support::wait_until;

#[test]
fn a_damaged_snapshot_is_reported_and_an_earlier_one_replaces_it() {
    let site = Site::new();
    let place = site.path("place");
    let node = site.start("a", "");
    let key = format!("--key-file {}", site.path("key").display());
    fs::write(site.path("key"), "k".repeat(32)).unwrap();
    snapshots(&node, 3, || back_up(&node, &place, &key));
    let damage = |index: usize, offset: usize| {
        let file = &objects(&place, "snapshots")[index];
        let mut bytes = fs::read(file).unwrap();
        bytes[offset] ^= 0xff;
        // A snapshot with a new time would be too young to replace an earlier one.
        let modified = fs::metadata(file).unwrap().modified().unwrap();
        fs::write(file, bytes).unwrap();
        fs::File::open(file).unwrap().set_modified(modified).unwrap();
    };
    let restore = format!("restore {} {key}", place.display());
    let to = |name| format!("{restore} --to {}", site.path(name).display());

    damage(2, 200);
    refused(&format!("backup verify {} {key}", place.display()), 1, "BACKUP_DAMAGED");
    assert!(succeed(&to("one.db")).contains("is damaged"));
    // Damage in the header looks like another key.
    damage(1, 12);
    assert_eq!(written_by(&restore), exported(&node));
    succeed(&format!("backup expire {} {key} --keep-for 1ms --yes", place.display()));
    back_up(&node, &place, &format!("{key} --keep-for 1ms"));
    assert_eq!(written_by(&restore), exported(&node));
    damage(0, 200);
    assert!(run(&to("two.db")).1.contains("BACKUP_DAMAGED") && !site.path("two.db").exists());
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_gap_that_the_writer_left_is_no_damage() {
    let site = Site::new();
    let place = site.path("place");
    let node = site.start("a", "log = { keep_for = '1ms' }\nlease = '300ms'");
    node.sql("CREATE TABLE t (v)");
    let write_and_back_up = || {
        (0..20).for_each(|_| drop(node.sql("INSERT INTO t VALUES (1)")));
        // The log may be trimmed during a snapshot.
        run(&format!("backup {} --to {}", node.url(), place.display())).0 == 0
    };
    wait_until("the log does not reach", || {
        write_and_back_up() && objects(&place, "snapshots").len() > 1
    });
    wait_until("the backup continues", write_and_back_up);
    for command in ["verify", "list"] {
        let said = succeed(&format!("backup {command} {}", place.display()));
        assert!(said.contains("no restore points between"), "{said}");
    }
}

#[test]
fn lost_commits_before_a_snapshot_are_damage_within_the_retention_period() {
    let site = Site::new();
    let place = site.path("place");
    let node = site.start("a", "");
    snapshots(&node, 3, || back_up(&node, &place, "--keep-for 7d"));
    fs::remove_file(&objects(&place, "commits")[0]).unwrap();
    let verify = format!("backup verify {}", place.display());
    refused(&verify, 1, "BACKUP_MISSING");

    let behind_the_gap = fs::File::open(&objects(&place, "snapshots")[1]).unwrap();
    behind_the_gap.set_modified(std::time::UNIX_EPOCH).unwrap();
    succeed(&verify);
}

#[cfg(feature = "cloud")]
#[test]
fn objects_that_expire_during_a_verification_are_no_damage() {
    use super::retention::bucket::exits_with;
    use crate::support::s3::{Answer, S3};

    let site = Site::new();
    let s3 = S3::start();
    let place = s3.location("shop");
    let node = site.start("a", "");
    snapshots(&node, 3, || exits_with(0, &format!("backup {} --to {place}", node.url())));
    let is_snapshot = |key: &String| key.contains("/snapshots/");
    for (_, object) in s3.state().objects.iter_mut().filter(|(key, _)| is_snapshot(key)).take(2) {
        object.modified.0 -= 7_200_000_000;
    }
    s3.state().requests.clear();
    // Only the verification's download hangs. The expiry reads a snapshot too.
    let mut hang = Some(Answer::Hang);
    s3.intercept(move |it| hang.take_if(|_| it.method == "GET" && is_snapshot(&it.key)));
    std::thread::scope(|scope| {
        let verify = scope.spawn(|| exits_with(0, &format!("backup verify {place}")));
        wait_until("it reads a snapshot", || {
            s3.state().requests.iter().any(|it| is_snapshot(&it.key))
        });
        exits_with(0, &format!("backup expire {place} --keep-for 1h --yes"));
        s3.heal();
        assert!(verify.join().unwrap().contains("intact: 2 snapshots"));
    });
}

#[test]
fn an_adoption_gets_the_backup_past_a_commit_that_does_not_apply() {
    let site = Site::new();
    let place = site.path("place");
    let mut node = site.start("a", "");
    node.sql("CREATE TABLE t (id INTEGER PRIMARY KEY, v)");
    node.sql("INSERT INTO t VALUES (1, 'first')");
    back_up(&node, &place, "");
    let other_program = rusqlite::Connection::open(node.folder().join("main.db")).unwrap();
    other_program.execute_batch("UPDATE t SET v = 'outside'").unwrap();
    drop(other_program);
    node.sql("UPDATE t SET v = 'client'");
    node.admin("verify", serde_json::json!({"mode": "adopt"})).unwrap();
    node.restart();

    for id in 2..4 {
        node.sql(&format!("INSERT INTO t VALUES ({id}, 'later')"));
        back_up(&node, &place, "");
        assert_eq!(written_by(&format!("restore {}", place.display())), exported(&node));
        assert_eq!(objects(&place, "snapshots").len(), 2);
    }
    refused(&format!("backup verify {}", place.display()), 1, "new, empty location");
}

#[test]
fn a_damaged_leader_does_not_vouch_for_its_backup() {
    let site = Site::new();
    let place = site.path("place");
    let mut node = site.start("a", &hourly_backup(&place));
    wait_backed_up(&node);
    node.sql("CREATE TABLE t (id INTEGER PRIMARY KEY, v)");
    node.sql("INSERT INTO t VALUES (1, 'first')");
    let one_off = site.path("one-off");
    back_up(&node, &one_off, "");
    let other_program = rusqlite::Connection::open(node.folder().join("main.db")).unwrap();
    other_program.execute_batch("UPDATE t SET v = 'outside'").unwrap();
    drop(other_program);
    node.sql("UPDATE t SET v = 'client'");
    assert_eq!(run(&format!("verify http://{}", node.admin)).0, 1);

    let (_, status) = run(&format!("status http://{}", node.admin));
    assert!(status.contains("may not restore"), "{status}");
    let (exit, said) = run(&format!("backup {} --to {}", node.url(), one_off.display()));
    assert!(exit != 0 && said.contains("SOURCE_DAMAGED"), "{said}");
    let (exit, line) = terminate(&mut node);
    assert!(exit != 0 && line.contains("SOURCE_DAMAGED"), "{line}");

    // All three commits lie in one segment, and the hint must not give up the first two.
    let recovery = format!("backup = {{ restore_from = {place:?} }}");
    let mut empty = site.node("b", &recovery);
    empty.start();
    wait_until("it names the last good version", || empty.logged().contains("--position 2 --into"));
}

#[test]
fn an_adoption_costs_no_restore_point() {
    let site = Site::new();
    let place = site.path("place");
    let node = site.start("a", "");
    node.sql("CREATE TABLE t (id INTEGER PRIMARY KEY)");
    back_up(&node, &place, "");
    let other_program = rusqlite::Connection::open(node.folder().join("main.db")).unwrap();
    other_program.execute_batch("INSERT INTO t VALUES (1)").unwrap();
    node.admin("verify", serde_json::json!({"mode": "adopt"})).unwrap();
    node.sql("INSERT INTO t VALUES (2)");
    let before_mistake = exported(&node);
    node.sql("DELETE FROM t");

    back_up(&node, &place, "");
    assert_eq!(written_by(&format!("restore {} --position 3", place.display())), before_mistake);
}

#[test]
fn a_repair_replaces_a_snapshot_that_has_another_programs_index() {
    let site = Site::new();
    let place = site.path("place");
    let node = site.start("a", "");
    node.sql("CREATE TABLE t (id INTEGER PRIMARY KEY, v)");
    let other_program = rusqlite::Connection::open(node.folder().join("main.db")).unwrap();
    other_program.execute_batch("CREATE UNIQUE INDEX outside ON t (v)").unwrap();
    back_up(&node, &place, "");
    node.admin("verify", serde_json::json!({"mode": "repair"})).unwrap();
    node.sql("INSERT INTO t VALUES (1, 'twice'), (2, 'twice')");

    back_up(&node, &place, "");
    assert_eq!(written_by(&format!("restore {}", place.display())), exported(&node));
}
