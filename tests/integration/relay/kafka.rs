//! Kafka topics that others have set up and written to.

use std::process::Command;
use std::time::Duration;

use crate::support::brokers::{TestBroker, finish, open, topic};
use crate::support::{repository, retry, wait_until};

#[test]
#[ignore = "the broker is slow to start: ./test --ci"]
fn every_codec_is_read_and_a_transaction_marker_is_passed() {
    const CODECS: [&str; 4] = ["gzip", "snappy", "lz4", "zstd"];
    let Some(mut broker) = TestBroker::new("kafka") else { return };
    broker.settings =
        "transaction.state.log.replication.factor=1\ntransaction.state.log.min.isr=1\n\
        transaction.state.log.num.partitions=1"
            .into();
    broker.restart();
    let output = Command::new("java")
        .args(["-XX:TieredStopAtLevel=1", "-cp"])
        .args([repository("target/brokers/kafka/*"), repository("tests/brokers/Topics.java")])
        .arg(broker.url.trim_start_matches("kafka://"))
        .args(CODECS)
        .output()
        .unwrap();
    assert!(output.status.success(), "{output:?}");

    for codec in CODECS {
        let mut queue = retry("the topic opens", || open(&broker.url, &topic(codec)));
        assert!(
            queue.warnings().iter().any(|it| it.contains(&format!("compression.type={codec}")))
        );
        wait_until("the marker is written", || finish(queue.offsets()).unwrap().end == 2);
        let large: Vec<u8> = (0..900_000u32).map(|n| (n / 100) as u8).collect();
        finish(queue.publish(large.clone().into())).unwrap();
        let mut read = Vec::new();
        wait_until("all are read", || {
            read.extend(finish(queue.read(read.len() as u64, Duration::from_secs(1))).unwrap());
            read.len() == 3
        });
        assert!(read.iter().map(|it| &it.bytes[..]).eq([b"foreign", &b""[..], &large]), "{codec}");
    }
}
