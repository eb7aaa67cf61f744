//! A promotion takes what survives of a lost leader, and claims no more than it knows.

use super::operate;
use crate::support::brokers::TestBroker;
use crate::support::peers::{Peer, Site, TABLE, equal};
use crate::support::process::request;
use crate::support::relay::{east, status_text, west};
use crate::support::wait_until;

fn wait_published(leader: &Peer) {
    wait_until("all is published", || leader.status()["queue"]["unpublished"]["commits"] == 0);
}

/// The destination has not read the queue since it started, when the operator promotes it.
#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_promoted_destination_first_reads_the_rest_of_its_queue() {
    let (site, mut broker) = (Site::new(), TestBroker::start("node").unwrap());
    let mut east = east(&site, &broker.url, "");
    let mut west = west(&site, "west", &east, &broker.url);
    wait_published(&east);
    equal(&[&east, &west]);
    west.kill();
    for id in 0..30 {
        east.sql(&format!("INSERT INTO t VALUES ({id}, randomblob(200000))"));
    }
    wait_published(&east);
    east.kill();
    broker.kill();
    west.start();
    wait_until("it does not say 0", || {
        status_text(&west).1.contains("an unknown number of records unread")
    });
    let metrics = request(west.admin, "GET", "/metrics", "").unwrap().1;
    assert!(!metrics.contains("syncline_queue_unread_records{"), "{metrics}");

    broker.restart();
    let (exit, said) = operate(&west, "promote URL --accept-loss");
    assert!(exit == 0 && !said.contains("unread"), "{said}");
    assert_eq!(west.ids(), Vec::from_iter(0..30));
}

#[test]
fn a_promotion_does_not_vouch_for_a_leader_that_may_have_degraded() {
    let site = Site::new();
    let mut leader = site.leader("on_timeout = 'degrade'");
    // Only the leader has the setting.
    let mut follower = site.follower("b", &leader, "");
    leader.wait_counted(1);
    leader.insert(1);
    follower.kill();
    assert_eq!(leader.write(2, "syncline-timeout: 300ms").code, "");
    leader.kill();
    follower.start();
    wait_until("it has opened its copy", || follower.status()["position"].is_string());

    let (exit, said) = operate(&follower, "promote URL");
    assert!(exit == 0 && said.contains("may be lost: under on_timeout"), "{said}");
    assert_eq!(follower.ids(), [1]);
    let repeated = operate(&follower, "promote URL").1;
    assert!(!(said + &repeated).contains("every write"), "{repeated}");
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_lowered_level_is_a_finding_until_the_follower_has_heard_of_it() {
    let site = Site::new();
    let mut leader = site.leader("");
    let mut follower = site.follower("b", &leader, "");
    leader.wait_counted(1);
    leader.insert(1);
    follower.kill();
    leader.configure("acknowledge = 'disk'");
    leader.restart();
    leader.insert(2);
    // The next start no longer sees a change.
    leader.restart();
    wait_until("it is reported", || status_text(&leader).1.contains("b has not heard"));

    follower.restart();
    wait_until("the follower has heard", || status_text(&leader).0 == 0);
    leader.kill();
    assert_eq!(follower.promote(false), Err("LOSS_POSSIBLE".into()));
}

#[test]
fn a_follower_that_was_down_does_not_vouch_for_its_leaders_level() {
    let site = Site::new();
    let mut leader = site.leader("");
    let mut follower = site.follower("b", &leader, "");
    leader.wait_counted(1);
    leader.insert(1);
    follower.kill();
    leader.configure("acknowledge = 'disk'");
    leader.restart();
    leader.insert(2);
    leader.kill();
    follower.start();
    wait_until("it has opened its copy", || follower.status()["position"].is_string());

    let (exit, said) = operate(&follower, "promote URL");
    assert!(exit == 0 && said.contains("may be lost") && !said.contains("every write"), "{said}");
}

#[test]
fn a_promoted_reader_does_not_vouch_for_a_writer_that_acknowledged_from_memory() {
    for is_killed in [true, false] {
        let site = Site::new();
        let backing = site.path("shared.db");
        let shared = format!("backing = 'sqlite:{}'\nacknowledge = 'memory'\n", backing.display());
        let mut writer = site.start("a", &format!("{shared}working_copy = 'memory'"));
        writer.sql(TABLE);
        let reader = site.start("b", &format!("{shared}role = 'reader'"));
        equal(&[&writer, &reader]);
        writer.insert(1);
        if is_killed {
            writer.kill()
        } else {
            writer.stop()
        }

        let (exit, said) = operate(&reader, "promote URL");
        assert!(exit == 0 && said.contains("may be lost") == is_killed, "{said}");
        assert!(is_killed || reader.ids() == [1]);
    }
}
