//! A relay as its operators meet it: processes, configuration files and commands.

use crate::support::brokers::TestBroker;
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
        ["3 commits unpublished", "QUEUE_UNAVAILABLE", "DESTINATION"]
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
    assert!(explained.contains("relay") && explained.contains("the queue is away"), "{explained}");
}

#[test]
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
        std::fs::read(east.folder().join("main.queue")).is_ok_and(|it| it.len() > 10)
    });
    west.kill();
    east.restart();
    (0..30).for_each(|_| drop(east.sql("UPDATE t SET v = randomblob(20000) WHERE id = 7")));
    wait_until("the alarm comes", || {
        east.logged().contains("outgrew keep_size")
            && status_text(&east).1.contains("beyond the log")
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
    wait_until("it shows how it healed", || status_text(&west).1.contains("1 by diff, 0 in full"));
    east.insert(0);
    equal(&[&east, &west]);
}

#[test]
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
        std::fs::read(east.folder().join("main.queue")).is_ok_and(|it| it.len() > 10)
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
