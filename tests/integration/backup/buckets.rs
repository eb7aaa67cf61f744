//! A backup in S3, against moto's server.
#![cfg(feature = "cloud")]

use std::process::Command;

use rusqlite::Connection;

use super::{contents, exported, wait_backed_up};
use crate::support::brokers::TestBroker;
use crate::support::peers::Site;
use crate::support::program::command;
use crate::support::s3::{LOGIN, login};
use crate::support::{repository, wait_until};

/// Its other objects sort before the backup's, and fill more than the first page of a listing.
const FILL_BUCKET: &str = "
import boto3, sys
s3 = boto3.client('s3', endpoint_url=sys.argv[1], region_name='us-east-1')
s3.create_bucket(Bucket='backups')
for number in range(1001):
    s3.put_object(Bucket='backups', Key=f'shop/!{number}', Body=b'')
";

#[test]
#[ignore = "the broker is slow to start: ./test --ci"]
fn a_backup_in_s3_takes_large_objects_and_long_listings_and_names_an_outage() {
    let Some(mut moto) = TestBroker::start("sqs") else { return };
    let endpoint = moto.url.split_once("endpoint=").unwrap().1.to_owned();
    let place = format!("s3://backups/shop?endpoint={endpoint}&region=us-east-1");
    let site = Site::new();
    let mut node = site.start("a", "");
    node.sql("CREATE TABLE t (v)");
    node.sql("INSERT INTO t VALUES (randomblob(3000000)), (randomblob(3000000))");
    node.stop();

    node.configure(&format!("backup = {{ to = '{place}', every = '50ms' }}"));
    node.start_with(&login());
    node.wait_ready();
    let problem = || node.status()["backup"]["problem"].as_str().unwrap_or_default().to_owned();
    wait_until("the missing bucket is named", || problem().contains("NoSuchBucket"));
    let mut python = Command::new(repository("target/brokers/sqs/bin/python"));
    assert!(python.args(["-c", FILL_BUCKET, &endpoint]).envs(LOGIN).status().unwrap().success());
    for _ in 0..3 {
        node.sql("INSERT INTO t VALUES (random())");
        wait_backed_up(&node);
    }

    let file = node.folder().join("restored.db");
    for line in [
        format!("backup {} --to {place}", node.url()),
        format!("backup verify {place}"),
        format!("restore {place} --to {}", file.display()),
    ] {
        let output = command(&line.split(' ').collect::<Vec<_>>()).envs(LOGIN).output().unwrap();
        assert!(output.status.success(), "{line}: {output:?}");
    }
    assert!(contents(&Connection::open(file).unwrap()) == exported(&node));

    moto.kill();
    node.sql("INSERT INTO t VALUES (0)");
    wait_until("the outage is named", || problem().contains("s3://backups/shop/"));
}

#[test]
fn a_store_that_stalls_holds_up_no_write_and_no_shutdown_and_is_not_claimed() {
    // The kernel accepts its connections, and nothing ever answers.
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let place = format!(
        "s3://backups/shop?endpoint=http://{}&region=us-east-1",
        silent.local_addr().unwrap()
    );
    let site = Site::new();
    // A node without a copy would wait for the store.
    let mut node = site.start("a", "");
    node.sql("CREATE TABLE earlier (v)");
    node.stop();
    node.configure(&format!("backup = {{ to = '{place}', every = '50ms' }}"));
    node.start_with(&login());
    node.wait_ready();
    let _request = silent.accept().unwrap();
    node.sql("CREATE TABLE t (v)");
    wait_until("its age grows", || node.status()["backup"]["age_ms"].as_u64() > Some(200));
    assert!(node.status()["backup"]["version"].is_null());
    node.signal(libc::SIGTERM);
    assert_eq!(node.wait_ended(), 5);
    assert!(node.logged().contains("BACKUP_INCOMPLETE"));
}
