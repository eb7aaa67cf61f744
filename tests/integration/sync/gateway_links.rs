//! `--limit-rate`, and stopping a sync whose link is down.

use std::net::{SocketAddr, TcpListener};
use std::path::Path;
use std::process::Stdio;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use super::gateway::{Gateway, expect};
use crate::support::program::{command, exit_and_text};
use crate::support::thin_line::ThinLine;

const RATE: f64 = 200.0 * 1024.0;

/// About 600 kB that cannot be compressed.
fn source(directory: &Path) -> String {
    let path = directory.join("a.db");
    let sql = "CREATE TABLE t (id INTEGER PRIMARY KEY, body BLOB);
        WITH RECURSIVE n (i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 200)
        INSERT INTO t SELECT i, randomblob(3000) FROM n";
    rusqlite::Connection::open(&path).unwrap().execute_batch(sql).unwrap();
    path.to_str().unwrap().to_owned()
}

/// Runs a sync, and returns by how many seconds its traffic was ahead of the limit: at most, and at the end. A busy
/// machine only lowers both.
fn seconds_ahead(a: &str, b: &str, server: SocketAddr) -> (f64, f64) {
    let line = ThinLine::to(server);
    let [a, b] =
        [a, b].map(|url| url.replace(&format!(":{}", server.port()), &format!(":{}", line.port)));
    let began = Instant::now();
    let ahead = || line.bytes.load(Ordering::SeqCst) as f64 / RATE - began.elapsed().as_secs_f64();
    let has_ended = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let sampler = scope.spawn(|| {
            let mut most = 0.0_f64;
            while !has_ended.load(Ordering::SeqCst) {
                most = most.max(ahead());
                std::thread::sleep(Duration::from_millis(20));
            }
            most
        });
        let (exit, text) = exit_and_text(&["sync", &a, &b, "--create", "--limit-rate", "200KiB/s"]);
        has_ended.store(true, Ordering::SeqCst);
        assert_eq!(exit, 0, "{text}");
        assert!(line.bytes.load(Ordering::SeqCst) > 600_000);
        (sampler.join().unwrap(), ahead())
    })
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn the_rate_limit_holds_in_both_directions_of_a_gateway() {
    let directory = tempfile::tempdir().unwrap();
    let [middle, copy] = ["b.db", "c.db"].map(|name| directory.path().join(name));
    std::fs::write(&middle, "").unwrap();
    let gateway = Gateway::start(&middle, &[]);
    let server = gateway.url.trim_start_matches("http://").parse().unwrap();
    let (upload, _) = seconds_ahead(&source(directory.path()), &gateway.url, server);
    let (download, _) = seconds_ahead(&gateway.url, copy.to_str().unwrap(), server);
    assert!(upload < 0.5 && download < 0.5, "{upload} s and {download} s ahead of the limit");
}

#[cfg(any(feature = "mysql", feature = "postgres"))]
fn seconds_ahead_in_comparison(url: &str, server: SocketAddr) -> (f64, f64) {
    let directory = tempfile::tempdir().unwrap();
    let source = source(directory.path());
    expect(0, &["sync", &source, url, "--create"], None);
    seconds_ahead(&source, url, server)
}

#[test]
#[cfg(feature = "postgres")]
fn the_rate_limit_covers_a_comparison_with_postgres() {
    let Some(server) = crate::support::postgres::Server::get() else { return };
    let (ahead, _) = seconds_ahead_in_comparison(&server.database(), server.address());
    assert!(ahead < 1.0, "{ahead} s ahead of the limit");
}

/// Under a limit, rows come through a cursor instead of COPY.
#[test]
#[cfg(feature = "postgres")]
fn a_rate_limit_changes_no_value_that_postgres_sends() {
    let Some(server) = crate::support::postgres::Server::get() else { return };
    let [a, b] = [server.database(), server.database()];
    let schema = "CREATE TYPE mood AS ENUM ('good'); CREATE DOMAIN price AS numeric(9, 2);
        CREATE TABLE t (id int PRIMARY KEY, m mood, p price, at timestamptz, list int[], note text)";
    let rows =
        "INSERT INTO t SELECT i, 'good', i / 7.0, now(), ARRAY[i], CASE WHEN i % 2 = 0 THEN '' END
        FROM generate_series(1, 3000) i";
    server.sql(&b, schema);
    server.sql(&a, schema);
    for change in [rows, "UPDATE t SET p = NULL WHERE id % 90 = 0; DELETE FROM t WHERE id = 5"] {
        server.sql(&a, change);
        expect(0, &["sync", &a, &b, "--where", "t:id > 0", "--limit-rate", "50MiB/s"], None);
        let digest = "SELECT md5(string_agg(t::text, '' ORDER BY id)) FROM t";
        assert_eq!(server.sql(&a, digest), server.sql(&b, digest));
    }
}

#[test]
#[cfg(feature = "mysql")]
fn the_rate_limit_covers_a_comparison_with_mariadb() {
    let Some(server) = crate::support::mariadb::Server::get() else { return };
    let (_, ahead) = seconds_ahead_in_comparison(&server.database(), server.address());
    assert!(ahead < 0.5, "{ahead} s ahead of the limit");
}

/// If the signal were ignored, the retries would end with `GATEWAY_LOST`.
#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn sigterm_ends_the_wait_for_a_silent_gateway() {
    let directory = tempfile::tempdir().unwrap();
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", silent.local_addr().unwrap());
    let mut sync = command(&["sync", &source(directory.path()), &url]);
    let sync = sync.stderr(Stdio::piped()).spawn().unwrap();
    // By its second attempt, the program has installed its signal handler.
    let _connections = [silent.accept().unwrap(), silent.accept().unwrap()];
    // SAFETY: the process is our child, and has not been waited for.
    unsafe { libc::kill(sync.id() as i32, libc::SIGTERM) };
    let text = String::from_utf8(sync.wait_with_output().unwrap().stderr).unwrap();
    assert!(text.contains("INTERRUPTED"), "{text}");
    silent.set_nonblocking(true).unwrap();
    assert!(silent.accept().is_err(), "it tried again after the signal");
}
