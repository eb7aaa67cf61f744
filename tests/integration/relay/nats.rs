//! NATS as it is run: leaf nodes, accounts with limits, clusters that hide their members.

use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;

use crate::support::brokers::{TestBroker, finish, open, topic};
use crate::support::links::Link;
use crate::support::peers::{Peer, Site, TABLE};
use crate::support::{retry, wait_until};

fn server(settings: &str) -> Option<TestBroker> {
    let mut broker = TestBroker::new("nats")?;
    broker.settings = settings.replace("SECOND_PORT", &broker.second_port().to_string());
    broker.spawn();
    Some(broker)
}

fn hub() -> Option<TestBroker> {
    let hub = server(
        "server_name: hub\njetstream { store_dir: STORE, domain: hub }\nleafnodes { listen: 127.0.0.1:SECOND_PORT }",
    )?;
    round_trip(&hub.url, "probe");
    Some(hub)
}

fn leaf_of(port: u16, jetstream: &str) -> TestBroker {
    let remotes = format!("leafnodes {{ remotes: [{{ url: \"nats-leaf://127.0.0.1:{port}\" }}] }}");
    server(&format!("server_name: leaf\n{jetstream}\n{remotes}")).unwrap()
}

/// Publishes a record and reads it. Returns the warnings.
fn round_trip(url: &str, database: &str) -> Vec<String> {
    retry("a record goes through", || {
        let mut queue = open(url, &topic(database))?;
        finish(queue.publish("one".into()))?;
        let records = finish(queue.read(0, Duration::from_secs(5)))?;
        records.first().ok_or("none is read")?;
        Ok(queue.warnings())
    })
}

#[test]
fn a_leaf_without_jetstream_uses_that_of_its_hub() {
    let Some(hub) = hub() else { return };
    let leaf = leaf_of(hub.second_port(), "jetstream: disabled\ndefault_js_domain { \"$G\": hub }");
    round_trip(&leaf.url, "by_default");
    round_trip(&format!("{}?domain=hub", leaf.url), "by_name");
    let refusal = open(&format!("{}?domain=other", leaf.url), &topic("main")).err().unwrap();
    assert!(refusal.contains("no JetStream answers in the domain other"), "{refusal}");
}

#[test]
fn an_account_may_demand_max_bytes_and_its_refusals_are_quoted() {
    let accounts = r#"accounts { APP {
        jetstream { max_file: 200M, max_mem: 1M, max_streams: 3, max_bytes_required: true }
        users: [{user: app, password: p}, {user: guest, password: p, permissions: {publish: {deny: "syncline.>"}}}] } }"#;
    let Some(broker) = server(accounts) else { return };
    let url = broker.url.replace("://", "://app:p@");
    ["a", "b", "c"].iter().for_each(|database| drop(round_trip(&url, database)));
    let refusal = open(&url, &topic("d")).err().unwrap();
    assert!(refusal.contains("maximum number of streams reached"), "{refusal}");

    let mut queue = open(&url.replace("app:", "guest:"), &topic("a")).unwrap();
    let refusal = finish(queue.publish("one".into())).unwrap_err();
    assert!(refusal.contains("Permissions Violation for Publish"), "{refusal}");
}

#[test]
#[ignore = "the broker is slow to start: ./test --ci"]
fn a_cluster_that_does_not_advertise_gets_three_replicas() {
    let Some(mut servers) = (0..3).map(|_| TestBroker::new("nats")).collect::<Option<Vec<_>>>()
    else {
        return;
    };
    let routes: Vec<_> =
        servers.iter().map(|it| format!("nats://127.0.0.1:{}", it.second_port())).collect();
    for server in &mut servers {
        let port = server.second_port();
        server.settings = format!(
            "server_name: s{port}\ncluster {{ name: quiet, listen: 127.0.0.1:{port}, no_advertise: true, routes: {routes:?} }}"
        );
        server.spawn();
    }
    // Two servers may have chosen their leader before the third has joined.
    let mut attempts = 0..;
    wait_until("a new stream has three replicas", || {
        let warnings = round_trip(&servers[0].url, &format!("db{}", attempts.next().unwrap()));
        warnings.iter().all(|warning| !warning.contains("replicas"))
    });
}

fn writers_at_hub_and_leaf(site: &Site, urls: [&str; 2], parameters: &str) -> [Peer; 2] {
    let start =
        |name, url| site.start(name, &format!("preset = 'writers'\nqueue = '{url}{parameters}'"));
    let writers = [start("berlin", urls[0]), start("lisbon", urls[1])];
    wait_until("they hear each other", || {
        writers.iter().all(|it| it.status()["writers"]["others"][0]["merged"].is_u64())
    });
    writers
}

/// Each server keeps a stream that hears both sites. In a cut, both writers confirmed an insert of the same key.
#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn writers_confirm_only_if_they_read_one_stream() {
    const CONFIRM: &str = "syncline-acknowledge: all\r\nsyncline-timeout: 3s";
    let Some(hub) = hub() else { return };
    let link = Link::to(([127, 0, 0, 1], hub.second_port()).into());
    let leaf = leaf_of(link.port, "jetstream { store_dir: STORE, domain: leaf }");
    round_trip(&format!("{}?domain=hub", leaf.url), "probe");

    let (site, other_site) = (Site::new(), Site::new());
    let together = writers_at_hub_and_leaf(&site, [&hub.url, &leaf.url], "/one?domain=hub");
    together[1].sql(TABLE);
    assert_eq!(together[1].write(1, "syncline-acknowledge: all").code, "");
    assert!(together.iter().all(|it| it.status()["writers"]["problem"].is_null()));

    let apart = writers_at_hub_and_leaf(&other_site, [&hub.url, &leaf.url], "/two");
    let has_noticed =
        |it: &Peer| it.status()["writers"]["problem"].to_string().contains("?domain=NAME");
    wait_until("both notice", || apart.iter().all(has_noticed));
    apart[0].sql(TABLE);
    wait_until("the table arrives", || apart[1].status()["tables"]["t"].is_object());
    link.is_cut.store(true, SeqCst);
    for writer in &apart {
        assert_ne!(writer.write(12, CONFIRM).code, "");
    }
    assert!(apart.iter().all(has_noticed), "although they no longer hear each other");
}
