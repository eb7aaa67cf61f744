//! Addresses in a queue's messages, which get a node's token only once they are confirmed.

use std::net::TcpListener;

use syncline_base::net::Peers;
use syncline_engine::DatabaseOptions;

use crate::support::brokers::TestBroker;
use crate::support::peers::{Peer, Site, TABLE, equal};
use crate::support::relay::status_text;
use crate::support::wait_until;
use crate::support::writers::{A, Writers};

fn relay_node(site: &Site, name: &str, queue: &str, follow: Option<&Peer>, token: &str) -> Peer {
    let follow = follow.map_or(String::new(), |leader| format!("follow = ['{}']", leader.url()));
    let auth = format!("[auth]\nnode_token = '{token}'");
    site.node(name, &format!("preset = 'relay'\nqueue = '{queue}'\n{follow}\n{auth}"))
}

fn started(mut node: Peer) -> Peer {
    node.restart();
    node
}

fn knows(node: &Peer, other: &Peer) -> bool {
    let saved = std::fs::read_to_string(node.folder().join("main.addresses"));
    saved.is_ok_and(|text| text.contains(&format!("\"{}\"", other.url())))
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_stranger_in_the_queue_is_never_dialled() {
    let (site, broker) = (Site::new(), TestBroker::start("node").unwrap());
    let mut east = started(relay_node(&site, "east", &broker.url, None, "ours"));
    east.sql(TABLE);
    let mut west = relay_node(&site, "west", &broker.url, Some(&east), "ours");
    west.start_with(&[("SYNCLINE__LIMITS__FORWARD_WAIT", "1s".into())]);
    west.wait_ready();
    let trap = TcpListener::bind("127.0.0.1:0").unwrap();
    trap.set_nonblocking(true).unwrap();
    let trap_url = format!("http://{}", trap.local_addr().unwrap());
    let mut stranger = relay_node(&site, "stranger", &broker.url, Some(&east), "theirs");
    stranger.start_with(&[("SYNCLINE__NODE__ADVERTISE", trap_url.clone())]);

    // A leader calls its destinations twice a second, and at its start.
    wait_until("both have reported", || east.status()["queue"]["destinations"][1].is_object());
    wait_until("east has noted them", || {
        std::fs::read(east.folder().join("main.queue"))
            .is_ok_and(|it| String::from_utf8_lossy(&it).contains(&trap_url))
    });
    east.restart();
    east.kill();

    stranger.promote(true).unwrap();
    stranger.insert(1);
    equal(&[&stranger, &west]);
    assert_eq!(west.write(2, "").code, "WRITER_UNAVAILABLE");
    let (code, text) = status_text(&west);
    assert!(code == 1 && text.contains(&format!("only the queue names {trap_url}")), "{text}");
    assert!(trap.accept().is_err(), "it was dialled");
}

#[test]
fn nodes_with_one_token_fail_over_without_naming_each_other() {
    let (site, broker) = (Site::new(), TestBroker::start("node").unwrap());
    let mut east = started(relay_node(&site, "east", &broker.url, None, "ours"));
    east.sql(TABLE);
    let [west, mut south] = ["west", "south"]
        .map(|name| started(relay_node(&site, name, &broker.url, Some(&east), "ours")));
    wait_until("east has confirmed west to south", || knows(&south, &west));
    east.kill();
    south.restart();
    west.promote(true).unwrap();
    south.insert(1);
    // The new leader tells the old one, even if that trusts no address.
    let _ = std::fs::remove_file(east.folder().join("main.addresses"));
    east.restart();
    assert_eq!(equal(&[&west, &south, &east]), [1]);
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_writer_takes_rows_only_from_an_address_that_it_trusts() {
    let mut writers = Writers::start();
    let end = writers.queue.end();
    writers.queue.lies().oldest = end;
    let with_token =
        |options: &mut DatabaseOptions| options.peers = Peers::new(Some("ours".into()), None);
    writers.add(with_token);
    wait_until("it says what to do", || {
        writers.status(3).problem.is_some_and(|it| it.contains("add it to trusted_nodes"))
    });

    assert!(
        writers
            .status(3)
            .others
            .iter()
            .all(|other| other.rules == "current" || other.merged.is_none())
    );

    let trusted = writers[A].options().advertise.clone();
    writers.add(|options| {
        with_token(options);
        options.replication.trusted_nodes = vec![trusted];
    });
    wait_until("the other has the rows", || {
        writers.text(4, "SELECT count(*) FROM customers") == "2"
    });
    assert!(writers.text(3, "SELECT count(*) FROM customers").contains("no such table"));
}
