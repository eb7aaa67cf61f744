//! Requests and responses continue where their connection broke.

use syncline_base::error::Kind;
use syncline_sync::endpoint::Endpoint;
use syncline_sync::endpoint::sqlite::{Access, SqliteEndpoint};
use syncline_test_kit::tier::scenario_size;

use super::proxy::{Harm, Proxy};
use super::sites::{centre, open_site, put, random_row, read_all};
use super::{Served, customers, open, over, plan_of, server};
use crate::HttpLimits;

/// Writes a row and reads it back. Returns the bytes that crossed the proxy.
fn write_and_read(row_bytes: u64, harm: impl FnOnce(&Proxy)) -> u64 {
    let directory = tempfile::tempdir().unwrap();
    // With the usual timeouts, the client notices a stall before the gateway does.
    let server = server(over(&centre(directory.path())), false).limits(HttpLimits::default());
    let served = Served::start(server);
    let proxy = Proxy::before(served.address);
    harm(&proxy);
    let mut site = open_site(&proxy.url(), "north").unwrap();
    let plan = plan_of(&mut site);
    let row = random_row(&plan, row_bytes);
    // A second run of the write would report the row as equal.
    assert_eq!(put(&mut site, &plan, &row).unwrap().inserted, 1);
    assert!(read_all(&mut site, &plan) == row);
    proxy.bytes()
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_row_crosses_a_link_whose_connections_are_much_shorter() {
    let bytes = write_and_read(3_000_000, |proxy| proxy.harm(Harm::Cut(70_000), Harm::Cut(70_000)));
    assert!(bytes < 9_000_000, "{bytes} bytes for 3 MB in each direction");
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_write_runs_once_wherever_its_connection_is_cut() {
    for place in (0..1_600).step_by(scenario_size(61, 41, 1)) {
        write_and_read(10, |proxy| proxy.harm_once(Harm::None, Harm::Cut(place)));
        write_and_read(10, |proxy| proxy.harm_once(Harm::Cut(place), Harm::None));
    }
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_stalled_upload_continues_on_a_new_connection() {
    let bytes = write_and_read(30_000, |proxy| proxy.harm_once(Harm::Stall(25_000), Harm::None));
    assert!(bytes < 80_000, "{bytes} bytes");
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_stalled_response_continues_on_a_new_connection() {
    let bytes = write_and_read(100_000, |proxy| proxy.harm_once(Harm::None, Harm::Stall(90_000)));
    assert!(bytes < 250_000, "{bytes} bytes");
}

#[test]
fn a_streamed_response_continues_in_its_snapshot() {
    let directory = tempfile::tempdir().unwrap();
    let path = customers(directory.path(), "a.db", 50_000);
    let served = Served::file(&path);
    let proxy = Proxy::before(served.address);
    proxy.harm(Harm::None, Harm::Cut(50_000));
    let mut endpoint = open(&proxy.url(), Access::Read).unwrap();
    let plan = plan_of(&mut endpoint);
    endpoint.begin().unwrap();
    let expected = read_all(&mut SqliteEndpoint::open(&path, Access::Read).unwrap(), &plan);
    assert!(read_all(&mut endpoint, &plan) == expected);
}

/// The file is not in WAL mode, so the snapshot would block every writer.
#[test]
fn a_snapshot_that_an_outage_left_behind_ends_when_its_client_returns() {
    let directory = tempfile::tempdir().unwrap();
    let path = customers(directory.path(), "a.db", 3);
    let served = Served::file(&path);
    let proxy = Proxy::before(served.address);
    let mut lost = open(&proxy.url(), Access::Read).unwrap();
    lost.begin().unwrap();
    proxy.close_at_next_request();
    drop(lost);
    let _returned = open(&proxy.url(), Access::Read).unwrap();
    let file = rusqlite::Connection::open(path).unwrap();
    super::node::wait_until("the file can be written", || {
        file.execute_batch("DELETE FROM customers").is_ok()
    });
}

/// `--follow` would exit on a refused certificate.
#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_broken_tls_handshake_is_a_transient_error() {
    let directory = tempfile::tempdir().unwrap();
    let ca = directory.path().join("ca.pem");
    let certified = rcgen::generate_simple_self_signed(["localhost".to_owned()]).unwrap();
    std::fs::write(&ca, certified.cert.pem()).unwrap();
    let served = Served::file(&centre(directory.path()));
    let proxy = Proxy::before(served.address);
    proxy.harm(Harm::Cut(0), Harm::None);
    let url = format!("{}?ca={}", proxy.url().replace("http:", "https:"), ca.display());
    let error = open(&url, Access::Read).err().unwrap();
    assert_eq!(error.kind(), Kind::Unavailable, "{error}");
}
