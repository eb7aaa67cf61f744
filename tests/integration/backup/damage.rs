//! The backup is damaged, and no node is left to repair it.

use std::fs;
use std::path::Path;

use super::retention::objects;
use super::{backup_to, exported, refused, succeed, wait_backed_up, written_by};
use crate::support::peers::{Peer, Site, TABLE};

fn if_empty(place: &Path) -> String {
    backup_to(place).replace(" }", ", restore = 'if-empty' }")
}

/// A node with the rows 1 to 3, each in its own segment.
pub(super) fn backed_up(site: &Site, place: &Path) -> Peer {
    let node = site.start("old", &backup_to(place));
    node.sql(TABLE);
    for id in 1..=3 {
        node.insert(id);
        wait_backed_up(&node);
    }
    node
}

/// Returns the node's log.
pub(super) fn failed_start(site: &Site, name: &str, settings: &str) -> String {
    let mut node = site.node(name, settings);
    node.start();
    assert!(node.ready_or_ended().is_some_and(|exit| exit != 0), "{}", node.logged());
    node.logged()
}

#[test]
fn the_remains_of_a_backup_are_no_empty_location() {
    let site = Site::new();
    let place = site.path("place");
    refused(&format!("backup verify {}", place.display()), 2, "BACKUP_EMPTY");
    backed_up(&site, &place).kill();
    for kind in ["snapshots", "commits"] {
        objects(&place, kind).iter().for_each(|file| fs::remove_file(file).unwrap());
        for command in ["verify", "list"] {
            refused(&format!("backup {command} {}", place.display()), 1, "restart the leader");
        }
        assert!(failed_start(&site, kind, &if_empty(&place)).contains("with an empty database"));
    }
}

#[test]
fn the_hint_of_a_failed_start_restores_the_commits_before_the_damage() {
    let site = Site::new();
    let place = site.path("place");
    backed_up(&site, &place).kill();
    let follow_hint = |name: &str| {
        let said = failed_start(&site, &format!("failed-{name}"), &if_empty(&place));
        let command =
            said.split('`').find_map(|it| it.strip_prefix("syncline restore")).expect(&said);
        let node = site.start(name, &if_empty(&site.path(&format!("{name}-place"))));
        let command = command.replace('\'', "").replace(" URL", &format!(" {}", node.url()));
        succeed(&format!("restore{command} --yes"));
        assert_eq!(node.ids(), [1]);
    };
    let middle = objects(&place, "commits").into_iter().nth_back(1).unwrap();
    fs::write(&middle, [0; 20]).unwrap();
    follow_hint("damaged");
    fs::remove_file(&middle).unwrap();
    follow_hint("missing");
}

#[test]
fn a_damaged_last_epoch_leaves_the_earlier_restore_points() {
    let site = Site::new();
    let place = site.path("place");
    let location = place.display();
    let mut node = backed_up(&site, &place);
    let version = wait_backed_up(&node);
    let rows = exported(&node);
    node.stop();
    node.restart();
    node.stop();
    fs::write(objects(&place, "commits").last().unwrap(), [0; 20]).unwrap();

    let position = format!("--position {version}");
    refused(&format!("backup verify {location}"), 1, "damaged: 1 problem");
    refused(&format!("restore {location} --to {location}.db"), 5, &position);
    assert_eq!(written_by(&format!("restore {location} {position}")), rows);
    assert!(failed_start(&site, "new", &if_empty(&place)).contains(&position));
}
