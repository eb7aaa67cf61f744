//! A process that stops cleanly stores every acknowledged commit, or says what is missing.
//!
//! The intervals are an hour, so only the stop can store the last commits.

use std::path::{Path, PathBuf};
use std::process::Child;
use std::time::Duration;

use rusqlite::Connection;
use syncline_engine::{BackupOptions, Database};

use super::{backup_to, contents, exported, version, wait_backed_up, written_by};
use crate::support::peers::{Peer, Site, TABLE};
use crate::support::process::Node;
use crate::support::program::command;
use crate::support::voters::{QUORUM, Voters};
use crate::support::{engine, retry, wait_until};

pub(super) fn hourly_backup(place: &Path) -> String {
    backup_to(place).replace("50ms", "1h")
}

fn restored(place: &Path) -> Vec<String> {
    written_by(&format!("restore {}", place.display()))
}

/// Puts a file in the way of the folder.
pub(super) fn block(place: &Path) {
    std::fs::rename(place, place.with_extension("away")).unwrap();
    std::fs::write(place, "no folder").unwrap();
}

pub(super) fn unblock(place: &Path) {
    std::fs::remove_file(place).unwrap();
    // A node that has created the folder again fills it by itself.
    let _ = std::fs::rename(place.with_extension("away"), place);
}

/// Returns the exit code and the last line.
pub(super) fn terminate(node: &mut Node) -> (i32, String) {
    node.signal(libc::SIGTERM);
    (node.wait_ended(), node.logged().lines().last().unwrap().into())
}

/// An application with two rows, and the configuration of its mirror.
pub(super) fn application(site: &Site) -> (Connection, String) {
    let file = site.path("app.db");
    let application = Connection::open(&file).unwrap();
    let rows = "INSERT INTO t VALUES (1, 1), (2, 2)";
    application.execute_batch(&format!("PRAGMA journal_mode = WAL; {TABLE}; {rows}")).unwrap();
    (application, format!("mirror.source = {file:?}\nmirror.every = '1h'\n"))
}

/// A process of `backup --follow`.
pub(super) struct Follow {
    child: Child,
    log: PathBuf,
}

impl Follow {
    pub fn start(node: &Peer, place: &Path, every: &str) -> Follow {
        let log = place.with_extension("log");
        let to = place.to_str().unwrap();
        let mut follow =
            command(&["backup", &node.url(), "--to", to, "--follow", "--every", every]);
        follow.env("TMPDIR", place.parent().unwrap()).stderr(std::fs::File::create(&log).unwrap());
        let follow = Follow { child: follow.spawn().unwrap(), log };
        wait_until("it has a restore point", || follow.logged().contains("stored up to"));
        follow
    }

    fn logged(&self) -> String {
        std::fs::read_to_string(&self.log).unwrap()
    }

    /// Returns the exit code and the last line.
    pub fn terminate(mut self) -> (i32, String) {
        // SAFETY: the process is our child and was not waited for, so the id is still its own.
        assert_eq!(unsafe { libc::kill(self.child.id() as libc::pid_t, libc::SIGTERM) }, 0);
        let ended = retry("it ends", || self.child.try_wait().unwrap().ok_or(String::new()));
        (ended.code().unwrap(), self.logged().lines().last().unwrap().into())
    }
}

impl Drop for Follow {
    fn drop(&mut self) {
        let _ = (self.child.kill(), self.child.wait());
    }
}

#[test]
fn a_node_retries_a_failing_location_while_it_stops() {
    let site = Site::new();
    let place = site.path("place");
    std::fs::create_dir(&place).unwrap();
    block(&place);
    // Only a node that has its database starts beside a location that fails.
    let mut node = site.start("a", "");
    node.sql("CREATE TABLE earlier (v)");
    node.stop();
    node.configure(&hourly_backup(&place));
    node.reconfigure("[limits]", "[limits]\ndrain = '60s'");
    node.restart();
    node.sql(TABLE);
    let expected = exported(&node);

    node.signal(libc::SIGTERM);
    wait_until("an attempt has failed", || node.logged().contains("waiting, because the backup"));
    unblock(&place);
    assert_eq!(node.wait_ended(), 0, "{}", node.logged());
    assert_eq!(restored(&place), expected);
}

#[cfg(feature = "cloud")]
#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_node_gives_up_on_a_bucket_that_hangs_and_names_the_missing_versions() {
    use crate::support::s3::{Answer, S3, login};

    let site = Site::new();
    let s3 = S3::start();
    let mut node = site.node("a", &hourly_backup(Path::new(&s3.location("shop"))));
    node.reconfigure("[limits]", "[limits]\ndrain = '1s'");
    node.start_with(&login());
    node.wait_ready();
    let stored = wait_backed_up(&node);
    s3.intercept(|_| Some(Answer::Hang));
    node.sql(TABLE);
    node.insert(1);

    let (exit, line) = terminate(&mut node);
    let missing = format!("lacks versions {} to {}", stored + 1, stored + 2);
    assert!(exit == 5 && line.contains(&missing) && line.contains("BACKUP_INCOMPLETE"), "{line}");
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn an_unconfirmed_commit_does_not_keep_acknowledged_ones_out() {
    let site = Site::new();
    let place = site.path("place");
    let mut leader = site.leader(&hourly_backup(&place));
    let mut follower = site.follower("b", &leader, "");
    leader.wait_counted(1);
    wait_until("a snapshot is stored", || leader.status()["backup"]["version"].is_u64());
    leader.insert(1);
    let expected = exported(&leader);
    follower.kill();
    assert_eq!(leader.write(2, "syncline-timeout: 100ms").code, "OUTCOME_UNKNOWN");
    leader.stop();
    assert_eq!(restored(&place), expected);
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_leader_that_starts_and_stops_without_its_follower_misses_nothing() {
    let site = Site::new();
    let mut leader = site.leader(&backup_to(&site.path("place")));
    let mut follower = site.follower("b", &leader, "");
    leader.wait_counted(1);
    leader.insert(1);
    wait_backed_up(&leader);
    follower.kill();
    leader.restart();
    leader.stop();
}

#[test]
fn a_mirror_stores_its_last_round() {
    let site = Site::new();
    let place = site.path("place");
    let (application, mirror) = application(&site);
    let mut node = site.start("a", &(mirror + &hourly_backup(&place)));
    application.execute_batch("INSERT INTO t VALUES (3, 3)").unwrap();
    node.stop();
    assert_eq!(restored(&place), contents(&application));
}

#[test]
fn a_mirror_that_is_stopped_while_it_opens_stores_its_source() {
    let site = Site::new();
    let place = site.path("place");
    let (application, mirror) = application(&site);
    // The lock keeps the first round waiting.
    application.execute_batch("PRAGMA locking_mode = EXCLUSIVE; UPDATE t SET v = 0").unwrap();
    let expected = contents(&application);
    let mut node = site.node("a", &(mirror + &hourly_backup(&place)));
    node.reconfigure("[limits]", "[limits]\ndrain = '60s'");
    node.spawn(&[], &[]);
    wait_until("it handles signals", || {
        ["opening the databases", " serves "].iter().any(|line| node.logged().contains(line))
    });
    node.signal(libc::SIGTERM);
    wait_until("it stops", || node.logged().contains("draining"));
    drop(application);
    assert_eq!(node.wait_ended(), 0, "{}", node.logged());
    assert_eq!(restored(&place), expected);
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_mirror_that_cannot_read_its_source_does_not_exit_with_0() {
    let site = Site::new();
    let (_application, mirror) = application(&site);
    let mut node = site.node("a", &(mirror + &backup_to(&site.path("place"))));
    node.reconfigure("[limits]", "[limits]\ndrain = '1s'");
    node.restart();
    wait_backed_up(&node);
    std::fs::remove_file(site.path("app.db")).unwrap();
    let (exit, line) = terminate(&mut node);
    assert!(exit == 5 && line.contains("may lack the application's commits after"), "{line}");
}

#[test]
fn closing_a_database_of_the_library_completes_its_backup() {
    let folder = tempfile::tempdir().unwrap();
    let place = folder.path().join("place");
    let mut options = engine::options(folder.path());
    options.backup = Some(BackupOptions {
        to: place.display().to_string(),
        every: Duration::from_secs(3600),
        keep_for: Duration::from_secs(3600),
        key_file: None,
        restore_if_empty: false,
    });
    let database = Database::open(options).unwrap();
    let mut session = database.session();
    engine::ok(&mut session, &[TABLE]);

    // A client writes until it is refused.
    let acknowledged = std::thread::scope(|scope| {
        let client = scope.spawn(|| {
            let mut count = 0;
            let insert = ["INSERT INTO t (v) VALUES (1)"];
            while engine::run(&mut session, &insert).is_empty() {
                count += 1;
            }
            count
        });
        wait_until("it writes", || database.position().version.0 > 10);
        database.close();
        client.join().unwrap()
    });
    let rows = restored(&place).iter().filter(|line| line.starts_with("t: ")).count();
    assert_eq!(rows, acknowledged);
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_leader_that_hands_over_in_a_cluster_leaves_complete_backups() {
    let folder = tempfile::tempdir().unwrap();
    let settings = format!(
        "{QUORUM}[backup]\nto = {:?}\nevery = '1h'\n[limits]\ndrain = '60s'\n",
        folder.path()
    );
    let mut voters = Voters::steady(&[&*settings; 3]).started().with_table();
    let leader = voters.healthy();
    voters.create(leader, "shop", &[leader]);
    let id = voters.wait_entry(leader, "shop", |_| true).id.unwrap();
    voters.write_to(leader, "shop", "INSERT INTO t VALUES (7)");
    voters.insert(leader, 7);

    voters.group.nodes[leader].stop();
    voters.all().for_each(|i| voters.kill(i));
    for name in ["main".into(), format!("shop.{id}")] {
        assert!(restored(&folder.path().join(name)).contains(&"t: [Integer(7)]".into()));
    }
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_leader_that_hands_over_in_a_cluster_reports_each_incomplete_backup() {
    let folder = tempfile::tempdir().unwrap();
    let blocked = crate::support::unwritable_location(folder.path());
    let settings = format!("{QUORUM}[backup]\nto = {blocked:?}\n");
    let mut voters = Voters::steady(&[&*settings; 3]);
    voters.all().for_each(|i| voters.start(i));
    voters.create(0, "shop", &[1]);
    voters.operate(1, "promote URL/main");
    voters.write_to(1, "main", TABLE);

    let (exit, line) = terminate(&mut voters.group.nodes[1]);
    assert!(
        exit == 5 && line.ends_with("other places that lack writes, logged above: 1"),
        "{line}"
    );
}

#[test]
fn follow_stores_the_last_round_of_a_mirror() {
    let site = Site::new();
    let place = site.path("place");
    let (application, mirror) = application(&site);
    let node = site.start("a", &mirror);
    let follow = Follow::start(&node, &place, "1h");
    application.execute_batch("INSERT INTO t VALUES (3, 3)").unwrap();
    let (exit, line) = follow.terminate();
    assert_eq!(exit, 0, "{line}");
    assert_eq!(restored(&place), contents(&application));
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn follow_says_what_it_could_not_store_and_what_it_cannot_know() {
    let site = Site::new();
    let mut node = site.start("a", "");
    let [blocked, orphaned] = ["1", "2"].map(|name| Follow::start(&node, &site.path(name), "1h"));
    block(&site.path("1"));
    node.sql(TABLE);
    let (exit, line) = blocked.terminate();
    assert!(exit == 5 && line.contains(&format!("version {}:", version(&node))), "{line}");

    node.kill();
    let (exit, line) = orphaned.terminate();
    assert!(exit == 3 && line.contains("may lack commits after version"), "{line}");
}
