//! The setting `foreign_keys`: what a session begins with.

use super::answer;
use crate::support::peers::{Peer, Site};
use crate::support::sickness::wait_finding;

const ORPHAN: &str = "INSERT INTO child VALUES (99)";

fn assert_off_until_asked(node: &Peer) {
    assert_eq!(answer(node, "PRAGMA foreign_keys"), "0");
    assert_eq!(node.send(&[ORPHAN], "").code, "");
    assert_eq!(node.send(&["PRAGMA foreign_keys = ON", ORPHAN], "").code, "SQLITE_CONSTRAINT");
    assert_eq!(node.send(&["BEGIN", ORPHAN, "COMMIT"], "").code, "");
}

#[test]
fn sessions_begin_as_the_database_says_also_after_a_failover() {
    let site = Site::new();
    let mut leader = site.leader("foreign_keys = false");
    let [b, _c] = ["b", "c"].map(|name| site.follower(name, &leader, "foreign_keys = false"));
    leader.wait_counted(2);
    leader.sql("CREATE TABLE child (parent REFERENCES t ON DELETE CASCADE)");
    assert_off_until_asked(&leader);
    assert_off_until_asked(&b);

    leader.insert(99);
    leader.sql("DELETE FROM t");
    assert_eq!(answer(&leader, "SELECT count(*) FROM child"), "4");
    leader.kill();
    b.promote(false).unwrap();
    assert_off_until_asked(&b);
}

#[test]
fn a_follower_without_the_setting_does_not_cascade_before_or_after_its_promotion() {
    let site = Site::new();
    let mut leader = site.leader("foreign_keys = false");
    let mut b = site.follower("b", &leader, "");
    let c = site.follower("c", &leader, "foreign_keys = true");
    leader.wait_counted(2);
    leader.sql("CREATE TABLE child (parent REFERENCES t ON DELETE CASCADE)");
    for node in [&b, &c] {
        wait_finding(node, "settings-differ");
        assert_eq!(node.send(&[ORPHAN], "").code, "", "the leader's value counts");
    }

    leader.kill();
    b.restart();
    b.promote(false).unwrap();
    assert_off_until_asked(&b);
}

#[test]
fn many_writers_cannot_switch_them_off() {
    let site = Site::new();
    let mut node =
        site.node("a", "preset = 'writers'\nqueue = 'http://127.0.0.1:1'\nforeign_keys = false");
    node.start();
    assert_eq!(node.wait_ended(), 2);
    assert!(node.logged().contains("leave foreign_keys out"), "{}", node.logged());
}
