//! Brokers that ask for TLS and a password.

use std::fs;

use crate::support::brokers::{TestBroker, open, topic};
use crate::support::peers::{Site, TABLE, equal};
use crate::support::program::exit_and_text;
use crate::support::relay::{status_text, west};

fn with_tls_and_password(name: &'static str, settings: fn(&str) -> String) {
    let Some(mut broker) = TestBroker::new(name) else { return };
    let certified = rcgen::generate_simple_self_signed(["127.0.0.1".into()]).unwrap();
    let [pem, secret] =
        ["server.pem", "url"].map(|file| broker.folder.path().join(file).display().to_string());
    fs::write(&pem, certified.signing_key.serialize_pem() + &certified.cert.pem()).unwrap();
    let login = broker.url.replace("://", "://me:s3cret@");
    (broker.url, broker.settings) = (format!("{login}?ca={pem}"), settings(&pem));
    broker.restart();
    for wrong in [broker.url.replace("s3cret", "other"), format!("{login}?tls=true")] {
        assert!(open(&wrong, &topic("main")).is_err(), "{wrong}");
    }

    fs::write(&secret, &broker.url).unwrap();
    let site = Site::new();
    let east = site.start("east", &format!("preset = 'relay'\nqueue_file = '{secret}'"));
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
    with_tls_and_password("nats", |pem| {
        format!(
            "tls {{ cert_file: {pem:?}, key_file: {pem:?} }}\nauthorization {{ user: me, password: s3cret }}"
        )
    });
}

#[test]
#[ignore = "the broker is slow to start: ./test --all"]
fn kafka() {
    with_tls_and_password("kafka", |pem| {
        format!(
            "listener.security.protocol.map=MAIN:SASL_SSL,CONTROLLER:PLAINTEXT\nsasl.enabled.mechanisms=PLAIN\n\
             sasl.mechanism.inter.broker.protocol=PLAIN\nssl.keystore.type=PEM\nssl.keystore.location={pem}\n\
             ssl.truststore.type=PEM\nssl.truststore.location={pem}\n\
             listener.name.main.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required \
             username=\"me\" password=\"s3cret\" user_me=\"s3cret\";"
        )
    });
}
