//! SQS as it is billed and guarded, against a local server.

use std::collections::BTreeSet;
use std::fs;
use std::thread;
use std::time::{Duration, Instant};

use crate::support::aws::{Aws, SESSION_TOKEN};
use crate::support::brokers::{finish, topic};
use crate::support::peers::{Site, equal};
use crate::support::program::{command, exit_and_text};
use crate::support::relay::{Forward, east, west};
use crate::support::wait_until;

fn count(aws: &Aws, action: &str) -> usize {
    aws.state().requests.iter().filter(|(it, _)| it.starts_with(action)).count()
}

/// The requests a second, over so many sent messages.
fn request_rate(aws: &Aws, messages: usize) -> f64 {
    aws.state().requests.clear();
    wait_until("a message is sent", || count(aws, "SendMessage") > 0);
    aws.state().requests.clear();
    let began = Instant::now();
    wait_until("messages are sent", || count(aws, "SendMessage") >= messages);
    count(aws, "") as f64 / began.elapsed().as_secs_f64()
}

#[test]
#[ignore = "the broker is slow to start: ./test --ci"]
fn a_busy_relay_gathers_its_commits_and_an_idle_one_asks_little() {
    let (site, aws) = (Site::new(), Aws::start());
    let queue = aws.queue_url("id:secret@");
    let east = east(&site, &queue, "");
    let west = west(&site, &"w".repeat(70), &east, &queue);
    wait_until("west has reported", || east.status()["queue"]["destinations"][0]["applied"] == 1);

    aws.state().requests.clear();
    let began = Instant::now();
    (0..100).for_each(|id| east.insert(id));
    equal(&[&east, &west]);
    let allowed = 3.0 + 5.0 * began.elapsed().as_secs_f64();
    assert!(count(&aws, "SendMessage") as f64 <= allowed, "four a second, and a report");

    wait_until("west has reported", || east.status()["queue"]["destinations"][0]["applied"] == 101);
    let rate = request_rate(&aws, 10);
    eprintln!("{rate:.1} requests a second");
    assert!(rate < 4.6, "{rate}: {:?}", aws.state().requests);
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn rarer_heartbeats_cost_less_and_leave_a_destination_well() {
    let (site, aws) = (Site::new(), Aws::start());
    let queue = aws.queue_url("id:secret@");
    let east = east(&site, &queue, "heartbeat = '7s'");
    let west = site.follower(
        "west",
        &east,
        &format!("preset = 'relay'\nqueue = '{queue}'\nheartbeat = '7s'"),
    );
    wait_until("west has reported", || east.status()["queue"]["destinations"][0]["applied"] == 1);
    aws.state().requests.clear();
    let began = Instant::now();
    wait_until("a heartbeat is missed by the usual measure", || {
        let status = west.status();
        assert_eq!(status["state"], "ok", "{status}");
        status["stale_ms"].as_u64().unwrap() > 6500
    });
    let allowed = 8.0 + 0.8 * began.elapsed().max(Duration::from_secs(7)).as_secs_f64();
    assert!(count(&aws, "") as f64 <= allowed, "{:?}", aws.state().requests);
    east.insert(1);
    equal(&[&east, &west]);
}

/// The forwarders get nothing of this process's environment, and every address that they could ask is the local one.
#[cfg(feature = "aws")]
#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn credentials_come_from_profiles_and_roles_and_are_renewed() {
    let (site, aws) = (Site::new(), Aws::start());
    let east = site.start("east", "");
    let file = |name: &str, text: &str| {
        let path = east.folder().join(name);
        fs::write(&path, text).unwrap();
        path.display().to_string()
    };
    let profile =
        file("profile", "[default]\naws_access_key_id = profile\naws_secret_access_key = s\n");
    let printed =
        file("printed", r#"{"Version": 1, "AccessKeyId": "process", "SecretAccessKey": "s"}"#);
    let config = file("config", &format!("[default]\ncredential_process = /bin/cat {printed}\n"));
    let role = ("AWS_ROLE_ARN", "arn:aws:iam::123456789012:role/relay".to_owned());
    let sources = [
        ("profile", vec![("AWS_SHARED_CREDENTIALS_FILE", profile)]),
        ("process", vec![("AWS_CONFIG_FILE", config)]),
        ("sts", vec![role, ("AWS_WEB_IDENTITY_TOKEN_FILE", file("identity", "a.b.c"))]),
        (
            "container",
            vec![("AWS_CONTAINER_CREDENTIALS_FULL_URI", format!("{}/container", aws.url))],
        ),
        ("instance", vec![]),
    ];
    aws.state().queues.insert("q/test-main-commits--west.fifo".into(), Default::default());
    let log = east.folder().join("forwarders");
    let _forwarders = sources.each_ref().map(|(name, variables)| {
        let mut forward = command(&["forward", &east.url(), &aws.queue_url(""), "--name", name]);
        forward.env_clear().env("HOME", east.folder()).envs(variables.clone());
        forward
            .env("AWS_ENDPOINT_URL", &aws.url)
            .env("AWS_EC2_METADATA_SERVICE_ENDPOINT", &aws.url);
        forward.stderr(fs::File::options().create(true).append(true).open(&log).unwrap());
        Forward::of(forward)
    });
    for (source, _) in &sources {
        let keys_needed = if source.starts_with("pro") { 1 } else { 4 };
        wait_until(source, || {
            let state = aws.state();
            let sent = state.requests.iter().filter(|(action, _)| action == "SendMessage");
            let keys: BTreeSet<_> = sent.filter(|(_, key)| key.starts_with(source)).collect();
            keys.len() >= keys_needed
        });
    }
    assert_eq!(aws.state().expired_requests, 0);

    aws.state().refusal = Some(format!("this role may not send, with {SESSION_TOKEN}"));
    wait_until("the refusal is shown, without the token", || {
        fs::read_to_string(&log)
            .unwrap()
            .contains("AccessDenied this role may not send, with (hidden)")
    });
}

/// A read whose answer was lost blocks the queue, and SQS may give out fewer messages than it has. A promotion took
/// either for the end of the queue, and lost the rest.
#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_promotion_takes_neither_an_empty_answer_nor_a_short_one_for_the_end() {
    const QUEUE: &str = "q/test-main-commits--west.fifo";
    let (site, aws) = (Site::new(), Aws::start());
    let queue = aws.queue_url("id:secret@");
    let mut east = east(&site, &queue, "");
    let mut west = west(&site, "west", &east, &queue);
    wait_until("the leader publishes to west", || aws.state().in_flight_until.contains_key(QUEUE));
    west.stop();
    for id in 1..=10 {
        east.sql(&format!("INSERT INTO t VALUES ({id}, randomblob(150000))"));
    }
    wait_until("all is published", || east.status()["queue"]["unpublished"]["commits"] == 0);
    east.kill();

    aws.state().in_flight_until.insert(QUEUE.into(), Instant::now() + Duration::from_secs(3600));
    aws.state().answers_singly = true;
    west.restart();
    aws.state().empty_reads.clear();
    let url = format!("http://{}", west.admin);
    let promotion = thread::spawn(move || exit_and_text(&["promote", &url, "--accept-loss"]));
    // These reads take longer than a promotion waits for a queue that fails.
    wait_until("the queue has seemed empty five times", || {
        promotion.is_finished()
            || aws.state().empty_reads.iter().filter(|it| *it == QUEUE).count() >= 5
    });
    let unread = west.status()["queue"]["unread"].take();
    aws.state().in_flight_until.clear();

    let (code, said) = promotion.join().unwrap();
    assert!(code == 0 && !said.contains("are unread"), "{said}");
    assert_eq!(west.ids(), Vec::from_iter(1..=10), "{said}");
    assert!(unread.as_u64() > Some(0), "status has not counted the withheld records");
}

/// A promotion interrupts its destination's read, and must not have to wait until SQS gives those messages out again.
#[test]
fn a_new_connection_gets_the_messages_that_the_last_one_left_in_flight() {
    let aws = Aws::start();
    let (broker, topic) =
        (syncline_transport::queue::broker(&aws.queue_url("id:secret@")).unwrap(), topic("main"));
    let mut first = finish(broker.open(&topic)).unwrap();
    finish(first.offsets()).unwrap();
    finish(first.publish("a record".into())).unwrap();
    let records = finish(first.read(0, Duration::ZERO)).unwrap();
    assert_eq!(records.len(), 1);
    drop(first);
    aws.state().in_flight_until.values_mut().for_each(|it| *it += Duration::from_secs(3600));

    let mut second = finish(broker.open(&topic)).unwrap();
    assert_eq!(finish(second.read(0, Duration::ZERO)).unwrap(), records);
    assert_eq!(finish(second.read(0, Duration::ZERO)).unwrap(), []);
}
