//! An operator's command passes the same admission as a client's write, and waits for the same acknowledgement.

use serde_json::json;

use crate::support::peers::{Peer, Site, TABLE, equal};
use crate::support::process::execute;
use crate::support::program::exit_and_text;
use crate::support::sickness::{Sickness, SmallDisk, start_with_shim, wait_finding};
use crate::support::{retry, wait_until};

fn verify(node: &Peer, mode: &str) -> Result<(), String> {
    node.admin("verify", json!({"mode": mode})).map_err(|code| code.to_string())
}

/// Exports the node's rows, and returns a command that restores them.
fn export(site: &Site, node: &Peer) -> impl Fn() -> Result<(), String> + use<> {
    let file = site.path("export.db").display().to_string();
    let url = node.url();
    assert_eq!(exit_and_text(&["export", &url, "--to", &file]).0, 0);
    move || match exit_and_text(&["restore", &file, "--into", &url, "--yes"]) {
        (0, _) => Ok(()),
        (exit, said) => Err(format!("exit {exit}: {said}")),
    }
}

#[track_caller]
fn assert_fails(result: Result<(), impl ToString>, code: &str) {
    let error = result.expect_err(code).to_string();
    assert!(error.contains(code), "{error}");
}

/// The second run of a command finds nothing to change, but its rows are still on one disk only.
#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn adopt_and_restore_succeed_only_with_the_follower_even_when_repeated() {
    let site = Site::new();
    let mut a = site.node("a", "preset = 'leader'");
    a.reconfigure("busy_timeout = '30s'", "busy_timeout = '300ms'");
    a.restart();
    let mut b = site.follower("b", &a, "");
    a.wait_counted(1);
    assert_eq!(a.send(&[TABLE], "syncline-timeout: 30s").code, "");
    let restore = export(&site, &a);
    b.stop();

    a.change_file("INSERT INTO t VALUES (1, 'repaired')");
    verify(&a, "repair").expect("a repair needs no follower");
    a.change_file("INSERT INTO t VALUES (2, 'restored')");
    assert_fails(verify(&a, "adopt"), "OUTCOME_UNKNOWN");
    assert_fails(verify(&a, "adopt"), "OUTCOME_UNKNOWN");
    assert_fails(restore(), "OUTCOME_UNKNOWN");
    assert_fails(restore(), "exit 3: error: nothing is left to change");

    b.restart();
    retry("the restore is confirmed", &restore);
    a.change_file("INSERT INTO t VALUES (3, 'adopted')");
    retry("the adoption is confirmed", || verify(&a, "adopt"));
    a.kill();
    b.promote(false).unwrap();
    assert_eq!(b.ids(), [3]);
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_replay_that_no_follower_confirms_stays_held_and_can_be_repeated() {
    let site = Site::new();
    let mut a = site.leader("");
    let mut b = site.follower("b", &a, "");
    a.wait_counted(1);
    a.insert(1);
    b.stop();
    assert_eq!(a.write(2, "syncline-acknowledge: disk").code, "");
    a.kill();
    b.restart();
    b.promote(true).unwrap();
    a.reconfigure("busy_timeout = '30s'", "busy_timeout = '300ms'");
    a.restart();
    wait_until("the write is held", || a.status()["held"] == 1);
    b.wait_counted(1);
    assert_eq!(equal(&[&a, &b]), [1]);
    retry("a leads again", || a.promote(false).map_err(|code| code.to_string()));
    a.wait_counted(1);
    b.stop();

    let replay = || a.admin("held/1/replay", json!({})).map_err(|code| code.to_string());
    assert_fails(replay(), "OUTCOME_UNKNOWN");
    assert_fails(replay(), "OUTCOME_UNKNOWN");
    assert_eq!(a.status()["held"], 1);

    // The next leader recognizes the forwarded replay, although the row no longer shows it.
    b.restart();
    assert_eq!(equal(&[&a, &b]), [1, 2]);
    retry("b leads again", || b.promote(false).map_err(|code| code.to_string()));
    b.wait_counted(1);
    b.sql("DELETE FROM t WHERE id = 2");
    retry("the replay is confirmed", replay);
    wait_until("nothing is held", || a.status()["held"] == 0);
    assert_eq!(b.ids(), [1]);
}

#[test]
fn an_intact_follower_does_not_answer_for_a_damaged_leader() {
    let site = Site::new();
    let a = site.leader("");
    let b = site.follower("b", &a, "");
    a.wait_counted(1);
    a.insert(1);
    equal(&[&a, &b]);
    let restore = export(&site, &b);
    a.change_file("INSERT INTO t VALUES (9, 'damage')");
    let position = a.status()["position"].clone();
    assert!(!position.is_null());
    assert_eq!(a.send(&["VACUUM"], "").code, "SOURCE_DAMAGED");
    assert_eq!(a.status()["position"], position);
    assert_fails(verify(&b, "adopt"), "NOT_WRITER");
    assert_fails(restore(), "exit 5: error: the leader's rows");

    a.insert(2);
    wait_until("the follower has a row to undo", || b.ids() == [1, 2]);
    assert_fails(restore(), "SOURCE_DAMAGED");
    verify(&a, "repair").unwrap();
    restore().unwrap();
    assert_eq!(equal(&[&a, &b]), [1]);
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_stalled_disk_refuses_a_command_instead_of_hanging_it() {
    let site = Site::new();
    let mut a = site.node("a", "preset = 'leader'\nacknowledge = 'disk'");
    start_with_shim(&mut a);
    retry("the table is created", || {
        execute(a.listen, "CREATE TABLE IF NOT EXISTS t (id, v)", &[])
    });
    a.change_file("INSERT INTO t VALUES (1, 'adopted')");
    Sickness::SyncsHang.begin(&a);
    wait_finding(&a, "disk-stalled");
    assert_fails(verify(&a, "adopt"), "DISK_STALLED");
}

#[test]
fn a_full_disk_refuses_a_command_before_it_writes() {
    let site = Site::new();
    let mut a = site.node("a", "preset = 'leader'\nacknowledge = 'disk'");
    let Some(disk) = SmallDisk::mount(a.folder()) else {
        return eprintln!("skipped: no file system can be mounted");
    };
    a.restart();
    a.sql(TABLE);
    a.change_file("INSERT INTO t VALUES (1, 'adopted')");
    disk.fill_under(&a);
    assert_fails(verify(&a, "adopt"), "DISK_FULL");
    let (exit, said) = exit_and_text(&["lock", &a.url(), "job", "--", "true"]);
    assert_eq!(exit, 0, "a lock uses the reserve: {said}");
    disk.free();
    retry("there is space again", || verify(&a, "adopt"));
    a.kill();
}

/// The command had committed and dropped the log, and then reported a refusal.
#[test]
fn compact_without_room_frees_the_log_and_says_that_the_file_stays() {
    let site = Site::new();
    let mut a = site.node("a", "preset = 'leader'\nacknowledge = 'disk'");
    let Some(disk) = SmallDisk::mount(a.folder()) else {
        return eprintln!("skipped: no file system can be mounted");
    };
    a.restart();
    a.sql(TABLE);
    a.sql("INSERT INTO t VALUES (1, randomblob(1000000))");
    std::fs::write(disk.folder().join("filler"), vec![1; 10 << 20]).unwrap();
    let (exit, said) = exit_and_text(&["compact", &format!("http://{}", a.admin)]);
    assert!(exit == 0 && said.contains("freed") && said.contains("not shrunk"), "{said}");
    a.kill();
}

/// No client is told of the switch, so it may be lost in a failover, as long as the next leader repeats it.
#[test]
fn the_format_switch_needs_no_follower_and_the_next_leader_repeats_it() {
    const SWITCHED: &str = "switched to format 2";
    let site = Site::new();
    let mut a = site.leader("format_upgrade = 'never'");
    let mut b = site.follower("b", &a, "format_upgrade = 'now'");
    a.wait_counted(1);
    a.insert(1);
    b.stop();
    a.reconfigure("'never'", "'now'");
    a.kill();
    a.start();
    wait_until("the leader switches alone", || a.logged().contains(SWITCHED));
    a.kill();

    b.restart();
    b.promote(true).unwrap();
    wait_until("the next leader switches", || b.logged().contains(SWITCHED));
    a.restart();
    b.wait_counted(1);
    b.insert(2);
    assert_eq!(equal(&[&a, &b]), [1, 2]);
}
