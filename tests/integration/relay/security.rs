//! Brokers that ask for TLS, a password and a certificate.

use std::fs;

use crate::support::brokers::{TestBroker, open, topic};
use crate::support::peers::{Site, TABLE, equal};
use crate::support::program::exit_and_text;
use crate::support::relay::{status_text, west};
use crate::support::wait_until;

fn with_tls_and_password(name: &'static str, settings: fn(&str, &str) -> String) {
    let Some(mut broker) = TestBroker::new(name) else { return };
    let certified = rcgen::generate_simple_self_signed(["127.0.0.1".into()]).unwrap();
    let client = rcgen::generate_simple_self_signed(["client".into()]).unwrap();
    let [pem, secret, cert, key] = ["server.pem", "url", "client.pem", "client.key"]
        .map(|file| broker.folder.path().join(file).display().to_string());
    fs::write(&pem, certified.signing_key.serialize_pem() + &certified.cert.pem()).unwrap();
    fs::write(&cert, client.cert.pem()).unwrap();
    fs::write(&key, client.signing_key.serialize_pem()).unwrap();
    let login = broker.url.replace("://", "://me:s3cret@");
    broker.url = format!("{login}?ca={pem}&cert={cert}&key={key}");
    broker.settings = settings(&pem, &cert);
    broker.restart();
    for wrong in [
        broker.url.replace("s3cret", "other"),
        format!("{login}?cert={cert}&key={key}"),
        format!("{login}?ca={pem}"),
        format!("{login}?ca={pem}&cert={cert}&key={pem}"),
    ] {
        assert!(open(&wrong, &topic("main")).is_err(), "{wrong}");
    }

    fs::write(&secret, broker.url.replace("s3cret", "expired")).unwrap();
    let site = Site::new();
    let east = site.start("east", &format!("preset = 'relay'\nqueue_file = '{secret}'"));
    wait_until("the old password is refused", || east.status()["queue"]["problem"].is_string());
    fs::write(&secret, &broker.url).unwrap();
    wait_until("the new one is used", || east.status()["queue"]["problem"].is_null());
    let west = west(&site, "west", &east, &broker.url);
    east.sql(TABLE);
    equal(&[&east, &west]);
    let config = exit_and_text(&[
        "config",
        "show",
        "-c",
        west.folder().join("syncline.toml").to_str().unwrap(),
    ])
    .1;
    for shown in [config, status_text(&east).1, east.logged()] {
        assert!(shown.contains(&format!("{name}://")) && !shown.contains("s3cret"), "{shown}");
    }
}

#[test]
fn nats() {
    with_tls_and_password("nats", |pem, client| {
        format!(
            "tls {{ cert_file: {pem:?}, key_file: {pem:?}, ca_file: {client:?}, verify: true }}\nauthorization {{ user: me, password: s3cret }}"
        )
    });
}

#[test]
#[ignore = "the broker is slow to start: ./test --ci"]
fn kafka() {
    with_tls_and_password("kafka", |pem, client| {
        // The broker is also its own client.
        let trusted = format!("{client}.trusted");
        let own = fs::read_to_string(pem).unwrap();
        let own = &own[own.find("-----BEGIN CERTIFICATE").unwrap()..];
        fs::write(&trusted, fs::read_to_string(client).unwrap() + own).unwrap();
        format!(
            "listener.security.protocol.map=MAIN:SASL_SSL,CONTROLLER:PLAINTEXT\nsasl.enabled.mechanisms=PLAIN\n\
             sasl.mechanism.inter.broker.protocol=PLAIN\nssl.keystore.type=PEM\nssl.keystore.location={pem}\n\
             ssl.truststore.type=PEM\nssl.truststore.location={trusted}\nlistener.name.main.ssl.client.auth=required\n\
             listener.name.main.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required \
             username=\"me\" password=\"s3cret\" user_me=\"s3cret\";"
        )
    });
}
