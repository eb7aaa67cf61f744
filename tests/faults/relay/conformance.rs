//! The suite that every queue passes. Each case has a database of its own, and ends with equal rows.

use std::sync::atomic::Ordering::SeqCst;
use std::thread;
use std::time::{Duration, Instant};

use syncline_engine::{QueueStatus, Role, Ship};
use syncline_transport::queue::{Broker, Topic, TopicKind};

use super::kills;
use crate::support::brokers::{TestBroker, finish, open, topic};
use crate::support::hosted::Hosted;
use crate::support::liar::Liar;
use crate::support::relay::Forward;
use crate::support::thin_line::{BYTES_A_SECOND, ThinLine};
use crate::support::{back_off, retry, scenario_size, sized, wait_until};

type Case = fn(&mut Relay);

/// Each with whether it needs offsets.
const CASES: [(&str, bool, Case); 10] = [
    ("twice", false, every_message_twice),
    ("tail", true, the_tail_is_lost_and_its_offsets_are_used_again),
    ("recreated", false, the_topic_is_recreated_empty),
    ("expired", true, messages_expire_behind_a_slow_consumer),
    ("swallowed", false, acknowledged_messages_never_arrive),
    ("unreachable", false, a_gap_is_filled_through_the_queue_if_no_node_answers),
    ("cut", false, the_connection_is_cut_inside_a_message),
    ("breaking", false, the_connection_never_lasts_for_a_whole_message),
    ("large", false, a_commit_is_larger_than_the_message_limit),
    ("forwarders", false, two_forwarders_publish_at_once),
];

fn suite(name: &'static str, kill_count: usize) {
    let Some(mut broker) = TestBroker::start(name) else { return };
    records_come_back_in_order_and_settings_are_checked(&broker);
    let url = &broker.url;
    thread::scope(|scope| {
        if name != "sqs" {
            scope.spawn(|| crate::writers::stream::the_stream_repeats_loses_and_expires(url));
        }
        for (case, _, run) in
            CASES.into_iter().filter(|(_, needs_offsets, _)| name != "sqs" || !needs_offsets)
        {
            let work = move || {
                let mut relay = Relay::start(url, case);
                run(&mut relay);
                relay.write(3);
                relay.wait_equal();
                assert_eq!(relay.west.status().healed[1..], [0; 3], "the log was enough");
            };
            thread::Builder::new()
                .name(format!("{name}: {case}"))
                .spawn_scoped(scope, work)
                .unwrap();
        }
    });
    kills::the_flights_arrive_while_broker_and_consumer_are_killed(
        &mut broker,
        sized(1, kill_count, 20),
    );
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_database_on_a_node() {
    suite("node", 4);
}

#[test]
fn nats() {
    suite("nats", 4);
}

#[test]
#[ignore = "the broker is slow to start: ./test --ci"]
fn kafka() {
    suite("kafka", 1);
}

#[test]
#[ignore = "the broker is slow to start: ./test --ci"]
fn sqs() {
    suite("sqs", 1);
}

/// All brokers at once, for this mostly waits. The whole takes four minutes, so `./test` runs a part.
#[test]
fn a_thin_line_takes_at_most_twice_the_time_of_its_bytes() {
    let all = ["node", "nats", "kafka", "sqs"];
    thread::scope(|scope| {
        for name in &all[..scenario_size(2, 4, 4)] {
            let work = || {
                let Some((broker, line)) = TestBroker::start_behind_line(name) else { return };
                let mut relay = Relay::start(&broker.url, "thin");
                a_backlog_crosses_a_thin_line(&mut relay, &line);
                if scenario_size(false, true, true) {
                    a_large_commit_crosses_a_thin_line_both_ways(&mut relay);
                }
                assert_eq!(relay.healed(), (0, 0), "all came through the queue, and once");
            };
            thread::Builder::new().name(format!("{name}: thin")).spawn_scoped(scope, work).unwrap();
        }
    });
}

/// It was published over a fast link, so its records are large.
fn a_backlog_crosses_a_thin_line(relay: &mut Relay, line: &ThinLine) {
    relay.queue.lies().cut_off = vec!["west"];
    wait_until("west notices", || relay.west.queue_status().unwrap().problem.is_some());
    for size in [50_000, 50_000, 50_000, 50_000, 900_000, 50_000, 50_000] {
        relay.east.sql(&format!("INSERT INTO t (v) VALUES (randomblob({size}))"));
    }
    relay.write(20);
    line.is_thin.store(true, SeqCst);
    relay.queue.lies().cut_off.clear();
    relay.expect_within_twice_the_time_of(1_200_000);
}

fn a_large_commit_crosses_a_thin_line_both_ways(relay: &mut Relay) {
    relay.east.sql(
        "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 100) \
         INSERT INTO t (v) SELECT randomblob(50000) FROM n",
    );
    relay.expect_within_twice_the_time_of(5_000_000);
}

fn records_come_back_in_order_and_settings_are_checked(broker: &TestBroker) {
    let mut queue = retry("the topic opens", || {
        let mut queue = open(&broker.url, &topic("seam"))?;
        assert!(finish(queue.offsets())?.is_empty());
        Ok(queue)
    });
    let sent = [vec![0], vec![255; queue.largest_record()], vec![2; 3]];
    sent.iter().for_each(|record| finish(queue.publish(record.clone().into())).unwrap());
    let (offsets, mut read) = (finish(queue.offsets()).unwrap(), Vec::new());
    wait_until("all are read", || {
        read.extend(
            finish(queue.read(offsets.start + read.len() as u64, Duration::from_secs(1))).unwrap(),
        );
        read.len() == 3
    });
    assert!(
        read.iter().map(|record| &record.bytes).eq(&sent)
            && read.iter().all(|record| record.at.is_some())
    );
    assert_eq!(finish(queue.read(offsets.end, Duration::from_millis(10))).unwrap(), []);
    let left = finish(queue.offsets()).unwrap();
    assert!(if broker.name == "sqs" {
        left.is_empty()
    } else {
        left.eq(read.iter().map(|record| record.offset))
    });

    let longer = Topic { keep_for: Duration::from_secs(7200), ..topic("seam") };
    let warnings = open(&broker.url, &longer).unwrap().warnings();
    let expected: &[&str] = match broker.name {
        "nats" => &["--replicas 3", "--max-age 7200s", "sync_interval: always"],
        "kafka" => &["min.insync.replicas=2", "write retention.ms=7200000"],
        "sqs" => &["MessageRetentionPeriod=3600: write 7200"],
        _ => &[],
    };
    assert!(
        warnings.len() == expected.len()
            && warnings.iter().zip(expected).all(|(it, part)| it.contains(part)),
        "{warnings:?}"
    );
}

struct Relay {
    west: Hosted,
    east: Hosted,
    queue: Liar,
    url: String,
    /// As the case found it.
    before: QueueStatus,
}

impl Relay {
    fn start(url: &str, name: &str) -> Relay {
        let queue = Liar::new(url, name, TopicKind::Commits);
        let east = Hosted::start("east", name, &queue, |_| ());
        east.sql("CREATE TABLE t (id INTEGER PRIMARY KEY, n, v)");
        let west = Hosted::start("west", name, &queue, |options| {
            (options.role, options.replication.ship) = (Role::Reader, Ship::Queue);
            options.replication.follow.push(east.options().advertise.clone());
        });
        let mut relay =
            Relay { west, east, queue, url: url.into(), before: QueueStatus::default() };
        relay.wait_equal();
        wait_until("commits flow through the queue", || {
            relay.before = relay.west.queue_status().unwrap();
            relay.write(2);
            relay.wait_equal();
            relay.healed() == (0, 0)
        });
        relay
    }

    /// Publishes so many commits, each in a message of its own.
    fn write(&self, count: usize) {
        for _ in 0..count {
            self.east.sql("BEGIN; INSERT INTO t (n, v) VALUES (0, random()); UPDATE t SET n = n + 1 WHERE id = 1; COMMIT");
            wait_until("it is published", || {
                self.east.queue_status().unwrap().unpublished.is_some_and(|lag| lag.commits == 0)
            });
        }
    }

    #[track_caller]
    fn wait_equal(&self) {
        let has_reported =
            || self.east.queue_status().unwrap().destinations.iter().any(|it| it.lag.commits == 0);
        wait_until("west has it all", || {
            self.west.position() == self.east.position() && has_reported()
        });
        assert!(
            self.west.rows("SELECT * FROM t").unwrap()
                == self.east.rows("SELECT * FROM t").unwrap()
        );
    }

    fn expect_within_twice_the_time_of(&self, bytes: u32) {
        let needed = Duration::from_secs((bytes / BYTES_A_SECOND).into());
        let began = Instant::now();
        while self.west.position() != self.east.position() {
            assert!(began.elapsed() < 2 * needed, "{bytes} bytes have not arrived");
            back_off();
        }
        eprintln!("{}: {bytes} bytes need {needed:?}, and took {:.0?}", self.url, began.elapsed());
        self.wait_equal();
    }

    /// How often west has read again, and has asked east.
    fn healed(&self) -> (u64, u64) {
        let now = self.west.queue_status().unwrap();
        (now.rereads - self.before.rereads, now.resends - self.before.resends)
    }

    fn without_west(&self, work: impl FnOnce()) {
        self.queue.lies().cut_off = vec!["west"];
        wait_until("west notices", || self.west.queue_status().unwrap().problem.is_some());
        work();
        self.queue.lies().cut_off.clear();
        self.wait_equal();
    }

    fn lose_two_commits(&self) {
        self.queue.lies().swallows = true;
        self.write(2);
        self.queue.lies().swallows = false;
        self.wait_equal();
    }
}

fn every_message_twice(relay: &mut Relay) {
    relay.queue.lies().repeats = true;
    relay.write(10);
    relay.wait_equal();
    assert_eq!(relay.healed(), (0, 0));
}

fn the_tail_is_lost_and_its_offsets_are_used_again(relay: &mut Relay) {
    let kept = relay.queue.end();
    relay.write(5);
    relay.wait_equal();
    relay.without_west(|| {
        relay.write(1);
        let read = relay.queue.end();
        relay.queue.truncate(kept);
        relay.write((read - kept) as usize + 2);
    });
    assert_eq!(relay.healed(), (1, 0), "the forwarder has published the tail again");
}

fn the_topic_is_recreated_empty(relay: &mut Relay) {
    relay.without_west(|| {
        relay.write(3);
        relay.queue.truncate(0);
    });
    assert!(relay.healed().1 > 0);
}

fn messages_expire_behind_a_slow_consumer(relay: &mut Relay) {
    relay.without_west(|| {
        relay.write(3);
        let end = relay.queue.end();
        relay.queue.lies().oldest = end;
    });
    assert!(matches!(relay.healed(), (1.., 1)));
}

fn acknowledged_messages_never_arrive(relay: &mut Relay) {
    relay.lose_two_commits();
    assert_eq!(relay.healed(), (relay.queue.has_offsets().into(), 1));
}

fn a_gap_is_filled_through_the_queue_if_no_node_answers(relay: &mut Relay) {
    relay.east.stop_serving();
    relay.lose_two_commits();
}

fn the_connection_is_cut_inside_a_message(relay: &mut Relay) {
    relay.queue.lies().largest = Some(2000);
    relay.queue.lies().cut_after = Some(5);
    relay.east.sql("INSERT INTO t (v) VALUES (randomblob(20000))");
    relay.wait_equal();
    let is_cut = relay.queue.lies().cut_after.is_none();
    assert_eq!((is_cut, relay.healed()), (true, (0, 0)));
}

fn the_connection_never_lasts_for_a_whole_message(relay: &mut Relay) {
    relay.queue.lies().largest = Some(2000);
    relay.queue.lies().cut_every = Some(4);
    relay.queue.lies().cut_after = Some(4);
    relay.east.sql("INSERT INTO t (v) VALUES (randomblob(20000))");
    relay.wait_equal();
    relay.queue.lies().cut_every = None;
    assert_eq!(relay.healed(), (0, 0));
}

fn a_commit_is_larger_than_the_message_limit(relay: &mut Relay) {
    relay.east.sql("INSERT INTO t (v) VALUES (1); INSERT INTO t (v) VALUES (randomblob(1500000)), (randomblob(1100000)), (2)");
    relay.east.sql("DELETE FROM t WHERE length(v) = 1100000");
    relay.wait_equal();
    assert_eq!(relay.healed(), (0, 0));
}

fn two_forwarders_publish_at_once(relay: &mut Relay) {
    let east = relay.east.options();
    let _second = Forward::start(&format!("{}/{}", east.advertise, east.name), &relay.url);
    wait_until("it reads the log", || relay.east.status().readers.len() == 2);
    relay.write(10);
    relay.east.sql("INSERT INTO t (v) VALUES (randomblob(1100000)), (1)");
    relay.wait_equal();
    // The second one is enough.
    relay.lose_two_commits();
}
