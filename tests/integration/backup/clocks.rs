//! Points in time and ages, when a node's clock is wrong.

use std::fs;
use std::path::PathBuf;

use syncline_base::change::{Clock, SystemClock};

use super::retention::{back_up, objects, snapshots};
use super::{refused, succeed, version};
use crate::support::SHIM;
use crate::support::peers::{Peer, Site};

const YEAR: i64 = 365 * 86_400;

/// Starts a node whose clock is off by `seconds` while the returned file exists.
fn node_with_clock(site: &Site, seconds: i64) -> (Peer, PathBuf) {
    let switch = site.path("clock");
    let mut node = site.node("a", "");
    node.start_with(&[
        ("LD_PRELOAD", SHIM.clone()),
        ("SHIM_CLOCK_FILE", switch.display().to_string()),
        ("SHIM_CLOCK_S", seconds.to_string()),
    ]);
    node.wait_ready();
    (node, switch)
}

fn find(site: &Site, time: impl std::fmt::Display) -> String {
    let [place, file] = ["place", "out.db"].map(|name| site.path(name).display().to_string());
    format!("restore {place} --at {time} --to {file} --dry-run")
}

#[test]
fn one_commit_from_next_year_hides_no_later_one_and_stops_no_expiry() {
    let site = Site::new();
    let place = site.path("place");
    let (node, switch) = node_with_clock(&site, YEAR);
    node.sql("CREATE TABLE t (id INTEGER PRIMARY KEY, v)");
    back_up(&node, &place, "");
    let mut moments = vec![(SystemClock.now(), version(&node))];
    fs::write(&switch, "").unwrap();
    node.insert(0);
    fs::remove_file(&switch).unwrap();
    for id in 1..=3 {
        node.insert(id);
        moments.push((SystemClock.now(), version(&node)));
    }
    snapshots(&node, 2, || back_up(&node, &place, ""));
    for (time, version) in moments {
        let said = succeed(&find(&site, time));
        assert!(said.contains(&format!("after version {version}\n")), "{version}: {said}");
    }

    let first = objects(&place, "snapshots").remove(0);
    back_up(&node, &place, "--keep-for 1ms");
    assert!(!first.exists());
}

#[test]
fn a_time_that_fits_two_distant_versions_is_refused_with_both() {
    let site = Site::new();
    let place = site.path("place");
    let (mut node, switch) = node_with_clock(&site, -7200);
    fs::write(&switch, "").unwrap();
    node.sql("CREATE TABLE t (id INTEGER PRIMARY KEY, v)");
    back_up(&node, &place, "");
    let first = version(&node);
    fs::remove_file(&switch).unwrap();
    node.insert(1);
    node.kill();
    let (node, switch) = node_with_clock(&site, -3600);
    fs::write(&switch, "").unwrap();
    node.insert(2);
    let second = version(&node);
    fs::remove_file(&switch).unwrap();
    node.insert(3);
    back_up(&node, &place, "");

    refused(&find(&site, "30m"), 2, &format!("`--position {first}` or `--position {second}`"));
    assert!(succeed(&find(&site, "90m")).contains(&format!("after version {first}\n")));
}

#[test]
fn an_undated_snapshot_does_not_stand_for_all_earlier_times() {
    let site = Site::new();
    let node = site.start("a", "");
    back_up(&node, &site.path("place"), "");
    refused(&find(&site, "1h"), 2, "begins at");
    succeed(&find(&site, SystemClock.now()));
}

#[test]
fn max_age_counts_from_the_last_commit_and_not_from_its_upload() {
    let site = Site::new();
    let place = site.path("place");
    let (node, switch) = node_with_clock(&site, -7200);
    fs::write(&switch, "").unwrap();
    node.sql("CREATE TABLE t (id INTEGER PRIMARY KEY, v)");
    back_up(&node, &place, "");
    let verify = format!("backup verify {} --max-age 1h", place.display());
    assert!(!refused(&verify, 1, "BACKUP_STALE").contains("damaged"));

    fs::remove_file(&switch).unwrap();
    node.insert(1);
    back_up(&node, &place, "");
    succeed(&verify);
}
