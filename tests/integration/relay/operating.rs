//! A relay as its operators meet it: processes, configuration files and commands.

use std::fs;

use xxhash_rust::xxh3::xxh3_64;

use crate::support::brokers::{TestBroker, finish, open, topic};
use crate::support::load::under_load;
use crate::support::peers::{Peer, Site, TABLE, equal};
use crate::support::process::request;
use crate::support::program::exit_and_text;
use crate::support::relay::{Forward, east, status_text, version, west};
use crate::support::{Random, sized, wait_until};

fn wait_reported(east: &Peer) {
    wait_until("west has reported", || {
        east.status()["queue"]["destinations"][0]["lag"]["commits"] == 0
    });
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_broker_that_is_away_costs_the_leader_nothing_and_shows_as_lag() {
    let (site, mut broker) = (Site::new(), TestBroker::start("node").unwrap());
    let east = east(&site, &broker.url, "");
    let west = west(&site, "west", &east, &broker.url);
    west.insert(1);
    wait_reported(&east);
    assert_eq!(
        east.status()["replication"]["followers"],
        serde_json::json!([]),
        "no write waits for west"
    );
    broker.kill();
    (2..5).for_each(|id| east.insert(id));
    wait_until("both notice", || west.status()["state"] == "stale" && status_text(&east).0 == 1);
    let text = status_text(&east).1;
    assert!(
        ["3 commits unpublished, the oldest for", "QUEUE_UNAVAILABLE", "DESTINATION"]
            .iter()
            .all(|it| text.contains(it)),
        "{text}"
    );
    let metrics = request(east.admin, "GET", "/metrics", "").unwrap().1;
    assert!(
        metrics
            .contains("syncline_destination_lag_commits{database=\"main\",destination=\"west\"} 3")
    );
    assert_eq!(west.ids(), [1]);
    broker.restart();
    assert_eq!(equal(&[&east, &west]), [1, 2, 3, 4]);
    let explained =
        exit_and_text(&["explain", "-c", west.folder().join("syncline.toml").to_str().unwrap()]).1;
    assert!(
        explained.contains("relay") && explained.contains("the queue is unreachable"),
        "{explained}"
    );
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_dead_destination_raises_the_alarm_and_returns_by_diff() {
    let site = Site::new();
    let mut east = site.node(
        "east",
        "preset = 'relay'\nlease = '300ms'\nlog.keep_size = '200KiB'\nlog.keep_for = '1s'",
    );
    east.configure(&format!("queue = '{}'", east.url()));
    east.restart();
    east.sql(TABLE);
    east.sql("WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 3000) INSERT INTO t SELECT i, random() FROM n");
    let mut west = west(&site, "west", &east, &east.url());
    wait_reported(&east);
    wait_until("east has noted it", || {
        fs::read(east.folder().join("main.queue")).is_ok_and(|it| it.len() > 10)
    });
    west.kill();
    east.restart();
    (0..30).for_each(|_| drop(east.sql("UPDATE t SET v = randomblob(20000) WHERE id = 7")));
    wait_until("the alarm comes", || {
        east.logged().contains("outgrew keep_size")
            && status_text(&east).1.contains("too far behind for the log")
    });
    wait_until("the log is within keep_size", || {
        let metrics = request(east.admin, "GET", "/metrics", "").unwrap().1;
        let bytes = metrics
            .lines()
            .find_map(|line| line.strip_prefix("syncline_log_bytes{database=\"main\"} "));
        bytes.unwrap().parse::<u64>().unwrap() <= 200 << 10
    });
    west.restart();
    equal(&[&east, &west]);
    wait_until("it shows how it healed", || {
        status_text(&west).1.contains("the rows that differed were fetched once\n")
    });
    east.insert(0);
    equal(&[&east, &west]);
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_consumer_that_is_killed_at_any_moment_applies_each_commit_once() {
    let (site, broker, mut chance) =
        (Site::new(), TestBroker::start("node").unwrap(), Random::fresh());
    let east = east(&site, &broker.url, "");
    let mut west = west(&site, "west", &east, &broker.url);
    let count = |_, turn| {
        drop(east.sql(&format!(
            "INSERT INTO t VALUES ({turn} % 9, 1) ON CONFLICT DO UPDATE SET v = v + 1"
        )))
    };
    under_load(2, count, || {
        for _ in 0..sized(4, 20, 300) {
            let goal = version(&west) + chance.below(40);
            wait_until("it consumes", || version(&west) >= goal);
            west.restart();
        }
    });
    equal(&[&east, &west]);
    assert_eq!(
        west.logged().matches("copying everything").count(),
        west.logged().matches("the first copy").count()
    );
}

#[test]
fn forward_runs_beside_a_node_or_its_backing_file_and_goes_on_after_a_restart() {
    let site = Site::new();
    let (east, host) = (site.start("east", ""), site.start("host", "[databases.bus]"));
    let queue = host.url() + "/bus";
    east.sql(TABLE);
    let west = west(&site, "west", &east, &queue);
    let file = format!("sqlite:{}", east.folder().join("main.db").display());
    for (from, id) in [&east.url(), &file, &east.url()].into_iter().zip([10, 20, 30]) {
        east.insert(id);
        let _forward = Forward::start(from, &queue);
        equal(&[&east, &west]);
        east.insert(id + 1);
        equal(&[&east, &west]);
    }
    assert_eq!(
        west.status()["queue"]["resends"],
        1,
        "only what was written before the first forwarder"
    );
    assert_eq!(exit_and_text(&["forward", "missing.db", &queue]).0, 2);
}

#[test]
fn a_destination_takes_over_and_the_old_leader_follows_it() {
    let (site, mut broker) = (Site::new(), TestBroker::start("node").unwrap());
    let mut east = east(&site, &broker.url, "");
    let [west, south] = ["west", "south"].map(|name| west(&site, name, &east, &broker.url));
    east.insert(1);
    equal(&[&east, &west, &south]);
    wait_until("east has noted them", || {
        fs::read(east.folder().join("main.queue")).is_ok_and(|it| it.len() > 10)
    });
    broker.kill();
    east.insert(2);
    east.kill();
    broker.restart();
    assert_eq!(west.promote(false), Err("LOSS_POSSIBLE".into()));
    west.promote(true).unwrap();
    west.insert(3);
    equal(&[&west, &south]);
    east.restart();
    assert_eq!(
        (equal(&[&west, &south, &east]), east.status()["held"].take()),
        (vec![1, 3], 1.into())
    );
    east.promote(false).unwrap();
    east.insert(4);
    assert_eq!(equal(&[&west, &south, &east]), [1, 3, 4]);
}

#[test]
fn a_leader_that_steps_down_during_a_brokers_outage_stops_reporting_it() {
    let site = Site::new();
    let mut broker = TestBroker::start("node").unwrap();
    let queue = format!("queue = '{}'", broker.url);
    let old = site.leader(&queue);
    let new = site.follower("new", &old, &queue);
    old.wait_counted(1);
    let has_problem = |node: &Peer| node.status()["queue"]["problem"].is_string();
    broker.kill();
    old.insert(1);
    wait_until("the leader reports the outage", || has_problem(&old));
    new.promote(false).unwrap();
    wait_until("its successor reports the outage", || has_problem(&new));
    assert!(!has_problem(&old), "{}", old.status());
}

/// A follower can turn to a destination while its leader restarts. Here its configuration sends it there.
#[test]
fn a_listed_follower_returns_from_a_destination_to_its_leader() {
    let (site, broker) = (Site::new(), TestBroker::start("node").unwrap());
    let leader = site.leader(&format!("queue = '{}'", broker.url));
    let mut listed = site.follower("listed", &leader, "");
    leader.wait_counted(1);
    let west = west(&site, "west", &leader, &broker.url);
    leader.insert(1);
    equal(&[&leader, &listed, &west]);

    listed.reconfigure(&leader.url(), &west.url());
    listed.restart();
    leader.insert(2);
    assert_eq!(equal(&[&leader, &listed, &west]), [1, 2]);
    let source = |node: &Peer| node.status()["replication"]["source"].take();
    wait_until("the follower has returned", || source(&listed) == leader.url());
}

/// Any node can tell the wiped leader of its successor. Here its configuration makes that a destination.
#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_wiped_leader_returns_from_a_destination_and_confirms_writes() {
    let (site, broker) = (Site::new(), TestBroker::start("node").unwrap());
    let queue = format!("queue = '{}'", broker.url);
    let mut old = site.leader(&queue);
    let new = site.follower("new", &old, &queue);
    old.wait_counted(1);
    let west = west(&site, "west", &new, &broker.url);
    old.insert(1);
    equal(&[&old, &new, &west]);

    old.kill();
    new.promote(true).unwrap();
    assert_eq!(new.write(2, "syncline-acknowledge: disk").code, "");
    equal(&[&new, &west]);
    old.configure(&format!("role = 'leader'\nfollow = ['{}']", west.url()));
    new.signal(libc::SIGSTOP);
    old.wipe();
    old.start();
    old.wait_ready();
    let source = || old.status()["replication"]["source"].take();
    wait_until("it follows the destination", || source() == west.url());
    new.signal(libc::SIGCONT);
    wait_until("it has returned", || source() == new.url());
    new.wait_counted(1);
    new.insert(3);
    assert_eq!(equal(&[&new, &old, &west]), [1, 2, 3]);
}

fn at(node: &Peer, words: &[&str], more: &[&str]) -> (i32, String) {
    exit_and_text(&[words, &[&format!("http://{}", node.admin)], more].concat())
}

fn replace_in_config(node: &Peer, old: &str, new: &str) {
    let file = node.folder().join("syncline.toml");
    fs::write(&file, fs::read_to_string(&file).unwrap().replace(old, new)).unwrap();
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn promote_says_what_to_do_when_the_queue_was_lost_with_the_leader() {
    let site = Site::new();
    let mut east = site.node("east", "preset = 'relay'");
    let old_url = east.url();
    east.configure(&format!("queue = '{old_url}'"));
    east.restart();
    east.sql(TABLE);
    let [mut west, mut south] = ["west", "south"].map(|name| west(&site, name, &east, &old_url));
    equal(&[&east, &west, &south]);
    east.kill();
    let (code, said) = at(&west, &["promote"], &["--accept-loss"]);
    assert!(code == 0 && said.contains("write this node's address into `queue`"), "{said}");
    assert!(said.contains("an unknown number of unread records"), "{said}");
    west.insert(1);

    let (old_queue, new_queue) =
        (format!("queue = '{old_url}'"), format!("queue = '{}'", west.url()));
    replace_in_config(&west, &old_queue, &new_queue);
    replace_in_config(&south, &old_url, &west.url());
    replace_in_config(&east, &old_queue, &new_queue);
    west.restart();
    south.restart();
    south.insert(2);
    east.restart();
    assert_eq!(equal(&[&west, &south, &east]), [1, 2]);
    let (_, said) = at(&south, &["promote"], &["--accept-loss"]);
    assert!(said.contains("it publishes to the queue"), "{said}");
}

/// It remembered only the node that had told it of its successor.
#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_deposed_leader_heals_from_the_leader_that_the_queue_names() {
    let (site, mut broker) = (Site::new(), TestBroker::start("node").unwrap());
    let mut east = east(&site, &broker.url, "");
    let mut west = west(&site, "west", &east, &broker.url);
    wait_reported(&east);
    wait_until("east has noted it", || {
        fs::read(east.folder().join("main.queue")).is_ok_and(|it| it.len() > 10)
    });
    east.kill();
    let mut south = crate::support::relay::west(&site, "south", &west, &broker.url);
    south.promote(true).unwrap();
    south.insert(1);
    equal(&[&south, &west]);
    south.kill();
    east.restart();
    equal(&[&west, &east]);
    east.kill();
    west.kill();

    south.restart();
    south.insert(2);
    south.kill();
    broker.wipe();
    broker.restart();
    south.restart();
    east.restart();
    assert_eq!(equal(&[&south, &east]), [1, 2]);
    assert_eq!(east.status()["queue"]["resends"], 1);
    assert!(!south.logged().contains("publishing commits again"), "east has asked south itself");
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_retired_destination_is_removed_and_stays_so() {
    let (site, broker) = (Site::new(), TestBroker::start("node").unwrap());
    let mut east = east(&site, &broker.url, "");
    let mut west = west(&site, "west", &east, &broker.url);
    wait_reported(&east);
    west.kill();
    wait_until("its last report is read", || {
        east.status()["queue"]["destinations"][0]["silent_ms"].as_u64() > Some(1500)
    });
    let (code, said) = at(&east, &["cluster", "remove"], &["west"]);
    assert!(code == 0 && said.contains("removed west"), "{said}");
    east.restart();
    let south = crate::support::relay::west(&site, "south", &east, &broker.url);
    wait_reported(&east);
    let text = status_text(&east).1;
    assert!(text.contains("south") && !text.contains("west"), "{text}");
    assert_eq!(at(&east, &["cluster", "remove"], &["west"]).0, 2);
    drop(south);
}

#[test]
fn a_node_shows_the_queues_that_it_hosts_and_may_refuse_them() {
    let site = Site::new();
    let mut host = site.start("host", "");
    assert!(!status_text(&host).1.contains("queues that this node stores"));
    finish(open(&host.url(), &topic("orders")).unwrap().publish("one".into())).unwrap();

    host.kill();
    host.start_with(&[("SYNCLINE__NODE__HOST_QUEUES", "false".into())]);
    host.wait_ready();
    let text = status_text(&host).1;
    let row = ["orders", "commits", "1", "DATA_DIR/queue"];
    assert!(text.lines().any(|line| line.split_whitespace().eq(row)), "{text}");
    let refusal = open(&host.url(), &topic("orders")).err().unwrap();
    assert!(refusal.contains("node.host_queues is false"), "{refusal}");
}

#[test]
fn a_small_record_cannot_fill_the_memory_but_a_large_row_of_zeros_arrives() {
    let (site, broker) = (Site::new(), TestBroker::start("node").unwrap());
    let east = east(&site, &broker.url, "");
    let west = west(&site, "west", &east, &broker.url);
    east.insert(1);
    equal(&[&east, &west]);
    let before = west.memory("VmHWM");
    let zeros = zstd::bulk::compress(&vec![0; 1 << 20], 1).unwrap().repeat(1000);
    let fragment = [&b"SQ\x01"[..], &[0; 15], &[1]].concat();
    let record = [&fragment[..], &[1, 1], &xxh3_64(&zeros).to_be_bytes(), &zeros].concat();
    finish(open(&broker.url, &topic("main")).unwrap().publish(record.into())).unwrap();
    wait_until("it is skipped", || west.logged().contains("it is too large"));
    assert!(west.memory("VmHWM") - before < 200 << 10);

    let resends = west.status()["queue"]["resends"].take();
    east.sql("INSERT INTO t VALUES (2, zeroblob(20000000))");
    wait_until("it arrives", || version(&west) == version(&east));
    assert_eq!(west.status()["queue"]["resends"], resends);
}
