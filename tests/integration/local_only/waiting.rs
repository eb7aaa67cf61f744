//! Operations wait for the last writes, and then succeed.

use std::sync::atomic::{AtomicU64, Ordering};

use rusqlite::Connection;
use serde_json::Value as Json;

use super::{give_held, operate};
use crate::support::brokers::TestBroker;
use crate::support::client::run_on;
use crate::support::peers::{Site, TABLE, equal};
use crate::support::process::execute;
use crate::support::program::exit_and_text;
use crate::support::relay::{east, west};
use crate::support::tenants::{folders_of, has_rows_of};
use crate::support::voters::{QUORUM, Voters};
use crate::support::{retry, wait_until};

/// The leader used to exit with 0 at once, and its destination then saw nothing unread.
#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_clean_stop_waits_until_its_last_commits_are_published() {
    let (site, mut broker) = (Site::new(), TestBroker::start("node").unwrap());
    let mut east = east(&site, &broker.url, "");
    let west = west(&site, "west", &east, &broker.url);
    wait_until("the queue has the table", || east.status()["queue"]["unpublished"]["commits"] == 0);
    equal(&[&east, &west]);
    broker.kill();
    east.insert(1);

    east.signal(libc::SIGTERM);
    wait_until("it waits", || east.logged().contains("waiting, because the queue"));
    broker.restart();
    assert_eq!(east.wait_ended(), 0, "{}", east.logged());
    wait_until("the destination has the row", || west.ids() == [1]);
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_stop_needs_no_queue_for_what_an_earlier_process_has_published() {
    let (site, mut broker) = (Site::new(), TestBroker::start("node").unwrap());
    let mut east = east(&site, &broker.url, "");
    east.insert(1);
    east.stop();
    broker.kill();
    east.restart();
    east.stop();

    let mut other = TestBroker::start("node").unwrap();
    other.kill();
    east.reconfigure(&broker.url, &other.url);
    east.reconfigure("[limits]", "[limits]\ndrain = '1s'");
    east.restart();
    east.stop_unpublished();
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_cluster_asks_and_verifies_the_databases_that_it_does_not_manage() {
    let folder = tempfile::tempdir().unwrap();
    let blocked = crate::support::unwritable_location(folder.path());
    let own = format!("{QUORUM}[databases.own]\npreset = 'readers'\nbackup.to = {blocked:?}\n");
    let mut voters = Voters::steady(&[QUORUM, QUORUM, QUORUM, &own]);
    voters.all().for_each(|i| voters.start(i));
    voters.wait(0, "main has all members", |status| {
        status.databases.iter().any(|it| it.leader.is_some() && it.members.len() == 4)
    });
    voters.write_to(3, "own", TABLE);
    voters.assert_refused(0, "cluster remove URL n3", "own at n3: the backup");
    wait_until("it is verified", || {
        let (exit, said) = voters.cli(0, "verify URL --all --json");
        exit == 0 && said.contains(r#""database":"own""#)
    });
    voters.kill(3);
    wait_until("its absence is named", || {
        voters.cli(0, "verify URL --all").1.contains("did not answer")
    });
}

/// That queue takes nothing once the node's listeners have closed.
#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_busy_node_that_hosts_its_own_queue_stops_cleanly() {
    for preset in ["relay", "writers"] {
        let site = Site::new();
        let mut node = site.node("a", &format!("preset = '{preset}'"));
        node.configure(&format!("queue = '{}'", node.url()));
        node.restart();
        retry(TABLE, || execute(node.listen, TABLE, &[]));
        let (listen, written) = (node.listen, AtomicU64::new(0));
        std::thread::scope(|scope| {
            scope.spawn(|| {
                while execute(listen, "INSERT INTO t (v) VALUES (1)", &[]).is_ok() {
                    written.fetch_add(1, Ordering::Relaxed);
                }
            });
            wait_until("it writes", || written.load(Ordering::Relaxed) > 10);
            node.stop();
        });
    }
}

/// A dropped database has no leader, so nothing completes its backup afterwards.
#[test]
fn a_drop_completes_the_backup_so_that_a_purge_needs_no_consent() {
    let site = Site::new();
    let backups = site.path("backups");
    let mut node = site.node("a", "");
    node.configure(&format!("[backup]\nto = {backups:?}\nevery = '1h'"));
    node.restart();
    assert_eq!(operate(&node, "database create URL acme").0, 0);
    for sql in [TABLE, "INSERT INTO t VALUES (1, 1), (2, 2)"] {
        run_on(node.listen, "acme", sql, &[]).unwrap();
    }
    let (exit, said) = operate(&node, "database drop URL acme --yes --json");
    assert_eq!(exit, 0, "{said}");
    node.restart();
    let (exit, purged) = operate(&node, "database purge URL acme --yes");
    assert_eq!(exit, 0, "{purged}");

    let entry: Json = serde_json::from_str(said.lines().next().unwrap()).unwrap();
    let file = site.path("restored.db");
    let restore = ["restore", entry["backup"].as_str().unwrap(), "--to", file.to_str().unwrap()];
    assert_eq!(exit_and_text(&restore).0, 0);
    let count = "SELECT count(*) FROM t";
    let rows: i64 = Connection::open(file).unwrap().query_row(count, [], |it| it.get(0)).unwrap();
    assert_eq!(rows, 2);
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_node_that_missed_a_purge_in_a_cluster_keeps_its_held_entries() {
    let mut voters = Voters::for_tenants(3, "lease = '1s'\n");
    voters.create(0, "shop", &[0, 1, 2]);
    wait_until("n2 has its copy", || has_rows_of(&voters.group.nodes[2], "shop"));
    give_held(&folders_of(&voters.group.nodes[2], "shop")[0], "shop");
    let id = retry("it is dropped", || voters.manage(0, "DELETE", "shop", Json::Null)).id.unwrap();
    voters.assert_refused(0, "database purge URL shop --yes", "shop at n2: held entries");

    voters.kill(2);
    wait_until("the purge is recorded", || {
        voters
            .cli(0, &format!("database purge URL shop --id {id} --yes"))
            .1
            .contains("PURGE_PENDING")
    });
    voters.start(2);
    voters.wait_problem(0, "shop is purged, but this node keeps its files");
    assert!(has_rows_of(&voters.group.nodes[2], "shop"));
    voters.operate(0, &format!("database purge URL shop --id {id} --yes --accept-loss"));
    assert!(!has_rows_of(&voters.group.nodes[2], "shop"));
    voters.settled(0);
}
