//! A leader does not report a good backup while a restore would lack writes.

use super::stopping::{Follow, application, block, hourly_backup};
use super::{backup_to, refused, run, wait_backed_up};
use crate::support::peers::{Peer, Site, TABLE};
use crate::support::process::request;
use crate::support::sickness::{Sickness, start_with_shim};
use crate::support::wait_until;

fn gauge(node: &Peer, name: &str) -> f64 {
    let metrics = request(node.admin, "GET", "/metrics", "").unwrap().1;
    let series = format!("syncline_backup_{name}{{database=\"main\"}} ");
    metrics.lines().find_map(|line| line.strip_prefix(&series)).unwrap().parse().unwrap()
}

fn status(node: &Peer) -> String {
    format!("status http://{}", node.admin)
}

fn wait_problem(node: &Peer, part: &str) {
    wait_until(part, || {
        node.status()["backup"]["problem"].as_str().is_some_and(|it| it.contains(part))
    });
}

#[test]
fn a_second_backup_does_not_hide_a_failing_one() {
    let site = Site::new();
    let node = site.start("a", &backup_to(&site.path("first")));
    wait_backed_up(&node);
    let _second = Follow::start(&node, &site.path("second"), "20ms");
    block(&site.path("first"));
    node.sql(TABLE);
    wait_problem(&node, "BACKUP_UNAVAILABLE");

    node.insert(1);
    wait_until("the second has all", || node.status()["backup"]["others"][0]["behind"] == 0);
    let said = refused(&status(&node), 1, "BACKUP_UNAVAILABLE");
    assert!(said.contains("second has stored all commits"), "{said}");
    assert_eq!(gauge(&node, "up"), 0.0);
    assert!(gauge(&node, "age_seconds") > 0.0);
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_dead_follow_is_reported_until_it_stops_cleanly() {
    let site = Site::new();
    let place = site.path("place");
    let mut node = site.start("a", "log.reader_expiry = '1ms'");
    let follow = Follow::start(&node, &place, "1h");
    // Without a heartbeat, it would have expired.
    wait_backed_up(&node);
    wait_until("it is registered", || is_registered(&node));
    drop(follow);
    node.restart();
    wait_problem(&node, "has been silent");
    refused(&status(&node), 1, "backup --follow");
    assert_eq!(gauge(&node, "up"), 0.0);

    assert_eq!(Follow::start(&node, &place, "1h").terminate().0, 0);
    wait_until("it is forgotten", || node.status()["backup"].is_null());
    assert_eq!(run(&status(&node)).0, 0);
    node.restart();
    assert!(node.status()["backup"].is_null());
}

fn is_registered(node: &Peer) -> bool {
    node.folder().join("main.followed-backups").exists()
}

#[test]
fn the_next_leader_expects_a_follow_that_has_died() {
    let site = Site::new();
    let leader = site.leader("acknowledge = 'disk'");
    let follower = site.follower("b", &leader, "");
    let follow = Follow::start(&leader, &site.path("place"), "1h");
    wait_until("the follower knows of it", || is_registered(&follower));
    drop(follow);
    follower.promote(false).unwrap();
    assert_eq!(gauge(&follower, "up"), 0.0);
}

#[test]
fn the_backup_of_a_stopped_mirror_is_down_and_ages() {
    let site = Site::new();
    let (_application, mirror) = application(&site);
    let node =
        site.start("a", &(mirror.replace("'1h'", "'10ms'") + &backup_to(&site.path("place"))));
    wait_backed_up(&node);
    std::fs::remove_file(site.path("app.db")).unwrap();
    wait_problem(&node, "the mirror has stopped");
    wait_until("it ages", || gauge(&node, "age_seconds") > 0.5);
    assert_eq!(gauge(&node, "up"), 0.0);
    assert!(!run(&status(&node)).1.contains("has stored all commits"));
}

#[test]
fn a_backup_ages_although_the_clock_was_set_back() {
    let site = Site::new();
    let mut node = site.node("a", &hourly_backup(&site.path("place")));
    start_with_shim(&mut node);
    wait_backed_up(&node);
    block(&site.path("place"));
    node.sql(TABLE);
    Sickness::ClockSetBack.begin(&node);
    wait_until("it ages", || gauge(&node, "age_seconds") > 1.0);
}

#[cfg(feature = "cloud")]
#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_backup_without_a_restore_point_is_a_finding_despite_a_long_interval() {
    use crate::support::s3::{Answer, S3, login};

    let site = Site::new();
    let s3 = S3::start();
    s3.intercept(|it| (it.method == "PUT").then_some(Answer::Hang));
    let mut node = site.node("a", &hourly_backup(s3.location("shop").as_ref()));
    node.start_with(&login());
    node.wait_ready();
    wait_until("it is a finding", || {
        node.status()["health"].to_string().contains("has no known restore point")
    });
}

#[test]
fn a_damaged_object_is_a_finding_until_it_is_moved_away() {
    let site = Site::new();
    let place = site.path("place");
    let node = site.start(
        "a",
        &format!("heal = {{ check_every = '100ms', full_every = '100ms' }}\n{}", backup_to(&place)),
    );
    node.sql(TABLE);
    wait_backed_up(&node);
    let snapshot = super::retention::objects(&place, "snapshots").remove(0);
    let mut bytes = std::fs::read(&snapshot).unwrap();
    *bytes.last_mut().unwrap() ^= 1;
    std::fs::write(&snapshot, bytes).unwrap();
    wait_problem(&node, "BACKUP_DAMAGED");
    assert_eq!(gauge(&node, "up"), 0.0);

    std::fs::remove_file(snapshot).unwrap();
    wait_until("all is well", || run(&status(&node)).0 == 0);
    wait_until("it restores", || run(&format!("backup verify {}", place.display())).0 == 0);
}
