//! Large rows that reach a gateway in pieces, ahead of their batch.

use std::path::PathBuf;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use rusqlite::Connection;
use syncline_base::error::{Kind, Result};
use syncline_sync::endpoint::agree::{Wishes, agree};
use syncline_sync::endpoint::open::{open, open_site};
use syncline_sync::endpoint::sqlite::Access;
use syncline_sync::endpoint::{Applied, Batch, Endpoint, Key, Plan, Range, Row};

use super::gateway::Gateway;
use crate::support::PATIENCE;
use crate::support::thin_line::ThinLine;

const LARGE: usize = 600_000;

/// The plan for all columns of a table.
pub fn plan_of(endpoint: &mut dyn Endpoint, name: &str) -> Plan {
    let tables = endpoint.tables().unwrap();
    let side = (endpoint.engine(), tables.iter().find(|table| table.name == name).unwrap());
    agree(side, side, &Wishes::default()).unwrap().b
}

fn rows_of(endpoint: &mut dyn Endpoint) -> Vec<(Key, Row)> {
    let plan = plan_of(endpoint, "t");
    let mut rows = Vec::new();
    let read = endpoint.read(&plan, &[Range { after: None, upto: None }], &mut |key, row| {
        rows.push((key.to_vec(), row.to_vec()));
        Ok(())
    });
    read.map(|()| rows).unwrap()
}

fn put(b: &mut dyn Endpoint, puts: &[(Key, Row)]) -> Result<Applied> {
    let plan = plan_of(b, "t");
    b.apply(&Batch { plan: &plan, puts, deletes: &[], state: &[] })
}

fn one_piece(b: &mut dyn Endpoint, row: &[u8]) -> usize {
    b.upload(row, Instant::now()).unwrap().unwrap() as usize
}

fn upload_all(b: &mut dyn Endpoint, row: &[u8]) {
    assert_eq!(b.upload(row, Instant::now() + PATIENCE).unwrap(), Some(row.len() as u64));
}

struct Centre {
    gateway: Gateway,
    path: PathBuf,
    /// A small row, three large ones that cannot be compressed, and another small one.
    rows: Vec<(Key, Row)>,
    _directory: tempfile::TempDir,
}

impl Centre {
    fn new(config: &str) -> Centre {
        let directory = tempfile::tempdir().unwrap();
        let [source, path, file] = ["a.db", "b.db", "c.toml"].map(|it| directory.path().join(it));
        let sql = format!(
            "CREATE TABLE t (id INTEGER PRIMARY KEY, body BLOB); INSERT INTO t VALUES (0, x'00'),
             (1, randomblob({LARGE})), (2, randomblob({LARGE})), (3, randomblob({LARGE})), (4, x'04')"
        );
        Connection::open(&source).unwrap().execute_batch(&sql).unwrap();
        let sql = "CREATE TABLE t (site TEXT NOT NULL, id INTEGER NOT NULL, body BLOB, PRIMARY KEY (site, id))";
        Connection::open(&path).unwrap().execute_batch(sql).unwrap();
        let rows = rows_of(&mut *open(source.to_str().unwrap(), Access::Read).unwrap());
        std::fs::write(&file, config).unwrap();
        let gateway = Gateway::start(&path, &["-c", file.to_str().unwrap()]);
        Centre { gateway, path, rows, _directory: directory }
    }

    fn site(&self, name: &str) -> Box<dyn Endpoint> {
        site_at(&self.gateway.url, name, Access::Write)
    }
}

fn site_at(url: &str, name: &str, access: Access) -> Box<dyn Endpoint> {
    open_site(url, access, &format!("site={name}").parse().unwrap()).unwrap()
}

#[test]
fn a_row_crosses_the_link_once_although_other_writes_and_a_restart_interrupt_it() {
    let centre = Centre::new("");
    let (rows, large) = (&centre.rows, &centre.rows[1].1);
    let mut first = centre.site("north");
    let begun = one_piece(&mut *first, large);
    assert!(0 < begun && begun < LARGE / 10, "{begun}");
    assert_eq!(put(&mut *first, &rows[..1]).unwrap().inserted, 1);
    let continued = one_piece(&mut *first, large);
    assert!(begun < continued && continued < LARGE, "{continued}");
    drop(first);

    let mut second = centre.site("north");
    upload_all(&mut *second, large);
    let batch = [rows[0].clone(), rows[1].clone(), rows[4].clone()];
    assert_eq!(put(&mut *second, &batch).unwrap().inserted, 2);
    let traffic = second.traffic();
    assert!((traffic.bytes as usize) < LARGE - continued + 12_000, "{traffic:?}");
    assert!(rows_of(&mut *second) == batch);
    assert!(one_piece(&mut *centre.site("north"), large) < LARGE, "a written row is freed");
}

#[test]
fn a_site_neither_sees_nor_evicts_the_uploads_of_another() {
    let centre = Centre::new("");
    let (mut north, mut south) = (centre.site("north"), centre.site("south"));
    upload_all(&mut *north, &centre.rows[1].1);
    assert!(one_piece(&mut *south, &centre.rows[1].1) < LARGE);
    for (_, row) in &centre.rows[1..4] {
        upload_all(&mut *south, row);
    }
    let before = north.traffic().bytes;
    assert_eq!(put(&mut *north, &centre.rows[1..2]).unwrap().inserted, 1);
    assert!(north.traffic().bytes - before < 10_000);
}

#[test]
fn a_lost_upload_writes_nothing_and_the_retry_sends_the_row() {
    let centre = Centre::new("");
    let mut north = centre.site("north");
    upload_all(&mut *north, &centre.rows[1].1);
    let mut other_process = centre.site("north");
    one_piece(&mut *other_process, &centre.rows[2].1);
    one_piece(&mut *other_process, &centre.rows[3].1);
    // The row is there again, but only its beginning.
    assert!(one_piece(&mut *centre.site("north"), &centre.rows[1].1) < LARGE);

    let error = put(&mut *north, &centre.rows[..2]).unwrap_err();
    assert_eq!((error.kind(), error.code()), (Kind::Retry, "GATEWAY_LOST"));
    assert!(rows_of(&mut *north).is_empty());
    put(&mut *north, &centre.rows[..2]).unwrap();
    assert!(rows_of(&mut *north) == centre.rows[..2]);
}

#[test]
fn a_refused_row_is_not_sent_again_in_a_session_without_a_site() {
    let centre = Centre::new("");
    let central = Connection::open(&centre.path).unwrap();
    let sql = "DROP TABLE t; CREATE TABLE t (id INTEGER PRIMARY KEY, body BLOB, x NOT NULL)";
    central.execute_batch(sql).unwrap();
    let mut b = open(&centre.gateway.url, Access::Write).unwrap();
    upload_all(&mut *b, &centre.rows[1].1);
    let before = b.traffic().bytes;
    let mut plan = plan_of(&mut *b, "t");
    plan.columns.pop();
    let batch = Batch { plan: &plan, puts: &centre.rows[1..2], deletes: &[], state: &[] };
    b.apply(&batch).unwrap_err();
    central.execute_batch("ALTER TABLE t DROP COLUMN x").unwrap();
    assert_eq!(b.apply_together(&[batch]).unwrap()[0].inserted, 1);
    assert!(b.traffic().bytes - before < 10_000);
    assert!(rows_of(&mut *b) == centre.rows[1..2]);
}

#[test]
fn an_upload_needs_a_gateway_the_right_to_write_and_a_row_within_the_limit() {
    let centre = Centre::new("[limits]\nrequest = '256KiB'\n");
    let (large, now) = (&centre.rows[1].1, Instant::now());
    assert_eq!(centre.site("north").upload(large, now).unwrap(), None);
    let mut direct = site_at(centre.path.to_str().unwrap(), "north", Access::Write);
    assert_eq!(direct.upload(large, now).unwrap(), None);
    let mut reader = site_at(&centre.gateway.url, "north", Access::Read);
    assert_eq!(reader.upload(&large[..99], now).unwrap_err().code(), "ENDPOINT_FORBIDDEN");
}

/// The whole row would take 19 s on the link, or 37 s at the limit. Its compressible start must not mislead the sizing.
#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn an_upload_ends_soon_after_its_deadline_on_a_slow_link_and_under_a_rate_limit() {
    let centre = Centre::new("");
    let line = ThinLine::to(centre.gateway.url.trim_start_matches("http://").parse().unwrap());
    let mut slow = site_at(&format!("http://127.0.0.1:{}", line.port), "north", Access::Write);
    line.is_thin.store(true, Ordering::SeqCst);
    let mut limited = centre.site("south");
    limited.limit_rate(Some(16_000));
    let row = [&vec![0; LARGE][..], &centre.rows[1].1].concat();
    for (b, rate) in [(&mut slow, 32_000), (&mut limited, 16_000)] {
        let received = b.upload(&row, Instant::now() + Duration::from_secs(2)).unwrap().unwrap();
        // Bytes are counted instead of seconds, because a busy machine only lowers them.
        assert!(received > 0 && received < LARGE as u64 + rate * 7 / 2, "{received} at {rate}");
    }
}
