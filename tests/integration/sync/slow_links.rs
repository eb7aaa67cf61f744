//! What a round costs on the link to B, and that the savings hide no difference.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::path::Path;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use syncline_base::error::Result;
use syncline_sync::endpoint::open::{open, open_site};
use syncline_sync::endpoint::sqlite::Access;
use syncline_sync::endpoint::{Endpoint, Traffic};
use syncline_sync::{Event, Selection, SyncOptions, SyncReport, sync_once};

use super::gateway::Gateway;
use crate::support::files::{Place, TABLE};
use crate::support::flights::load_flights;
use crate::support::postgres::Server;
use crate::support::{repository, sized};

const ALL: &str = "SELECT * FROM t ORDER BY 1";

fn numbers(last: u64) -> String {
    format!(
        "(WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < {last}) SELECT i FROM n)"
    )
}

/// A source with the table `t`, whose rows have 200 bytes.
fn source(rows: u64) -> Place {
    let place = Place::with("");
    let insert = format!("INSERT INTO t SELECT i, i, hex(randomblob(100)) FROM {}", numbers(rows));
    place.sql("a.db", &format!("{TABLE}; {insert}"));
    place
}

/// The options of `--follow --create`, with a version column for these tables.
fn following(tables: &[&str]) -> SyncOptions {
    let versions = tables.iter().map(|table| (table.to_string(), "version".into())).collect();
    let selection = Selection { versions, ..Selection::default() };
    SyncOptions {
        selection,
        create: true,
        pause_tables: true,
        skip_idle_counts: true,
        ..SyncOptions::default()
    }
}

struct Link {
    a: String,
    b: Box<dyn Endpoint>,
}

impl Link {
    fn new(place: &Place, b: &str, site: Option<&str>) -> Link {
        let b = match site {
            Some(site) => open_site(b, Access::Write, &site.parse().unwrap()),
            None => open(b, Access::Write),
        };
        Link { a: place.file("a.db").to_str().unwrap().to_owned(), b: b.unwrap() }
    }

    fn try_round(&mut self, options: &SyncOptions) -> Result<SyncReport> {
        let mut a = open(&self.a, Access::Read)?;
        sync_once(&mut (&mut *a, &mut *self.b), options, &AtomicBool::new(false), &mut |_| {})
    }

    /// Runs a round, and returns what crossed the link to B.
    fn round(&mut self, options: &SyncOptions) -> Traffic {
        let before = self.b.traffic();
        let report = self.try_round(options).unwrap();
        assert!(report.done(), "{report:?}");
        let after = self.b.traffic();
        let round_trips = after.round_trips - before.round_trips;
        let traffic = Traffic { bytes: after.bytes - before.bytes, round_trips };
        println!("{traffic:?}");
        traffic
    }
}

/// A statement that moves every table's last step of the walk into the past.
fn let_time_pass(seconds: u64) -> String {
    format!(
        "UPDATE _syncline_sync SET value = json_set(value, '$.walked_at', (value ->> 'walked_at') - {seconds}) \
         WHERE name LIKE '%/position/%'"
    )
}

/// A hundred tables with random keys, and with names that compress badly.
fn hundred_tables() -> (Place, Vec<String>) {
    let word = |n: u64| format!("w{:08x}", n.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 32);
    let names: Vec<String> = (1..=100).map(word).collect();
    let mut sql = String::from("BEGIN;");
    for (at, name) in (1..).zip(&names) {
        let columns: String = (0..10).map(|n| format!(", {} TEXT", word(at * 1000 + n))).collect();
        sql += &format!(
            "CREATE TABLE {name} (id TEXT PRIMARY KEY NOT NULL, version INTEGER{columns}); \
             INSERT INTO {name} (id, version) SELECT hex(randomblob(16)), abs(random() % 1000000000) FROM {};",
            numbers(20)
        );
    }
    let place = Place::with("");
    place.sql("a.db", &(sql + "COMMIT"));
    (place, names)
}

/// Each table used to cost several requests in every round. A site needs two more requests to report its round.
#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn an_idle_round_over_many_tables_takes_few_round_trips() {
    let (place, names) = hundred_tables();
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    for (file, site, most_trips) in [("b.db", None, 10), ("c.db", Some("site=north"), 8)] {
        place.sql(file, "PRAGMA journal_mode = WAL");
        let gateway = Gateway::start(&place.file(file), &[]);
        let mut link = Link::new(&place, &gateway.url, site);
        let counting = SyncOptions { skip_idle_counts: false, ..following(&names) };
        for options in [counting, following(&[])] {
            link.round(&options);
            link.round(&options);
            for seconds in [0, 1_000] {
                place.sql(file, &let_time_pass(seconds));
                if seconds > 0 {
                    // The edited positions are downloaded once, which is not part of an idle round.
                    link.round(&options);
                }
                let idle = link.round(&options);
                assert!(
                    idle.round_trips <= most_trips && idle.bytes < 18_000,
                    "{site:?}: {idle:?}"
                );
            }
            link = Link::new(&place, &gateway.url, site);
            let fresh = link.round(&options);
            assert!(fresh.round_trips <= most_trips, "{site:?}: {fresh:?}");
        }
    }
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_direct_connection_sends_the_queries_of_all_tables_together() {
    let Some(server) = Server::get() else { return };
    let (place, names) = hundred_tables();
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    let mut link = Link::new(&place, &server.database(), None);
    for options in [following(&names), following(&[])] {
        link.round(&options);
        let idle = link.round(&options);
        assert!(idle.round_trips <= 40, "{idle:?}");
    }
}

#[test]
fn a_direct_batch_takes_few_requests() {
    let Some(server) = Server::get() else { return };
    let options = SyncOptions { batch_target: Duration::from_secs(600), ..following(&[]) };
    // The check for sites, BEGIN, the lookup, COPY and COMMIT. Without a site, a sequence is advanced too.
    for (site, requests) in [(None, 6), (Some("site=north"), 5)] {
        let load = |rows| Link::new(&source(rows), &server.database(), site).round(&options);
        let second_batch = load(2_000).round_trips - load(500).round_trips;
        assert!(second_batch <= requests, "{site:?}: {second_batch}");
    }
}

/// The client remembers B's catalogue and state, and must still notice when B's change.
#[test]
fn a_restored_destination_is_filled_again() {
    let place = source(200);
    let gateway = Gateway::start(&place.file("b.db"), &[]);
    for state_file in [None, Some(place.file("state.json"))] {
        let options = SyncOptions { state_file, ..following(&["t"]) };
        let mut link = Link::new(&place, &gateway.url, None);
        link.round(&options);
        let backup = std::fs::read(place.file("b.db")).unwrap();
        place.sql("a.db", "UPDATE t SET version = version + 1000 WHERE id <= 30");
        link.round(&options);
        link.round(&options);
        std::fs::write(place.file("b.db"), backup).unwrap();
        link.round(&options);
        place.assert_equal(ALL);
        place.sql("b.db", "DROP TABLE t");
        link.round(&options);
        place.assert_equal(ALL);
    }
}

/// After the restore, the application writes versions above the mark, so the newest version reveals nothing.
#[test]
fn a_restore_is_noticed_although_newer_rows_follow() {
    let place = source(200);
    place.sql("a.db", "CREATE TABLE u (id INTEGER PRIMARY KEY, version INTEGER); INSERT INTO u SELECT id, id FROM t");
    let gateway = Gateway::start(&place.file("b.db"), &[]);
    let (mut link, options) = (Link::new(&place, &gateway.url, None), following(&["t", "u"]));
    link.round(&options);
    let backup = std::fs::read(place.file("a.db")).unwrap();
    place.sql("a.db", "UPDATE t SET version = 1000 + id WHERE id <= 30");
    link.round(&options);
    // Nothing in this table's own recent rows shows the difference.
    place.sql("b.db", "UPDATE u SET version = 0 WHERE id = 100");
    std::fs::write(place.file("a.db"), backup).unwrap();
    place.sql("a.db", "UPDATE t SET version = 2000 WHERE id = 30");
    link.round(&options);
    place.assert_equal(ALL);
    place.assert_equal("SELECT * FROM u");
}

#[test]
#[ignore = "its size is the point: ./test --ci"]
fn a_restore_sends_a_small_part_of_the_table() {
    let place = Place::with("");
    let rows = numbers(sized(100_000, 100_000, 1_000_000));
    place.sql(
        "a.db",
        &format!("{TABLE}; INSERT INTO t SELECT i, i, hex(randomblob(20)) FROM {rows}"),
    );
    let table_bytes = std::fs::copy(place.file("a.db"), place.file("b.db")).unwrap();
    place.sql("b.db", "UPDATE t SET content = 'after the backup' WHERE id % 1000 = 7");
    let gateway = Gateway::start(&place.file("b.db"), &[]);
    let traffic = Link::new(&place, &gateway.url, None).round(&following(&[]));
    assert!(traffic.bytes * 50 < table_bytes, "{traffic:?} for {table_bytes} bytes");
    assert!(traffic.round_trips <= 25, "{traffic:?}");
    place.assert_equal("SELECT * FROM t WHERE id % 1000 = 7");
}

#[test]
fn a_first_load_sends_no_more_than_gzip_would() {
    const ROWS: usize = 10_000;
    let place = Place::with("");
    load_flights(&place.file("a.db"), ROWS);
    let csv = std::fs::File::open(repository("data/flights.csv.gz")).unwrap();
    let mut gzip = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::default());
    for line in BufReader::new(flate2::read::GzDecoder::new(csv)).lines().take(ROWS) {
        writeln!(gzip, "{}", line.unwrap()).unwrap();
    }
    let compressed = gzip.finish().unwrap().len() as u64;
    let gateway = Gateway::start(&place.file("b.db"), &[]);
    let mut options = SyncOptions { batch_target: Duration::from_secs(600), ..following(&[]) };
    options.selection.tables = vec!["flights".into()];
    let traffic = Link::new(&place, &gateway.url, Some("site=north")).round(&options);
    assert!(
        traffic.bytes <= compressed && traffic.round_trips <= 16,
        "{traffic:?}, gzip: {compressed}"
    );
}

/// PostgreSQL's ordinary tables had no estimate of their rows, so every round compared 10,000 of them.
#[test]
fn the_walk_takes_its_share_of_the_time() {
    let Some(server) = Server::get() else { return };
    let (place, a) = (Place::with(""), server.database());
    let sql = |sql: &str| server.sql(a.rsplit('/').next().unwrap(), sql);
    sql(
        "CREATE TABLE t (id int PRIMARY KEY, version int); INSERT INTO t SELECT i, i FROM generate_series(1, 12000) i",
    );
    let b = open(place.file("b.db").to_str().unwrap(), Access::Write).unwrap();
    let (mut link, options) = (Link { a: a.clone(), b }, following(&["t"]));
    crate::support::wait_until("the mark is set", || {
        link.round(&options);
        !place
            .rows("b.db", "SELECT 1 FROM _syncline_sync WHERE value LIKE '%\"mark\":\"%'")
            .is_empty()
    });
    place.sql("b.db", "UPDATE _syncline_sync SET value = json_set(value, '$.compared_at', 1) WHERE name LIKE '%/position/%'");
    // Only the walk finds a row without a version.
    sql("UPDATE t SET version = NULL WHERE id IN (1000, 5000, 11000)");
    for (hours, updated, is_complete) in [(0, 0, false), (9, 1, false), (9, 1, false), (9, 1, true)]
    {
        place.sql("b.db", &let_time_pass(hours * 3600));
        let table = link.try_round(&options).unwrap().tables.remove(0);
        assert_eq!((table.applied.updated, table.compared_at > Some(1)), (updated, is_complete));
    }
}

/// The walk would find these deletes in steps that are each below the limit.
#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_wrong_source_overwrites_nothing() {
    for change in [
        "DELETE FROM t WHERE id < 6000; UPDATE t SET version = 90000, content = 'wrong' WHERE id = 7000",
        "UPDATE t SET id = -id WHERE id < 9000; UPDATE t SET version = version + 90000, content = 'wrong'",
    ] {
        let place = source(17_000);
        std::fs::copy(place.file("a.db"), place.file("b.db")).unwrap();
        let gateway = Gateway::start(&place.file("b.db"), &[]);
        let mut link = Link::new(&place, &gateway.url, None);
        link.round(&following(&["t"]));
        place.sql("a.db", change);
        for pause_tables in [false, true] {
            let error = link
                .try_round(&SyncOptions {
                    pause_tables,
                    skip_idle_counts: pause_tables,
                    ..following(&["t"])
                })
                .unwrap_err();
            assert_eq!(error.code(), "TOO_MANY_DELETES");
            assert!(place.rows("b.db", "SELECT id FROM t WHERE content = 'wrong'").is_empty());
        }
    }
}

/// One new row refers to a parent that only the comparison finds.
#[test]
fn new_rows_arrive_before_the_comparison() {
    let Some(server) = Server::get() else { return };
    let (place, b) = (source(200), server.database());
    let sql = |sql: &str| server.sql(b.rsplit('/').next().unwrap(), sql).trim().to_owned();
    place.sql(
        "a.db",
        "CREATE TABLE p (id INTEGER PRIMARY KEY); ALTER TABLE t ADD p INTEGER REFERENCES p (id)",
    );
    let gateway = Gateway::start(Path::new(&b), &[]);
    let (mut link, options) = (
        Link::new(&place, &gateway.url, Some("site=north")),
        SyncOptions { constraints: true, ..following(&["t"]) },
    );
    link.round(&options);
    place.sql(
        "a.db",
        "INSERT INTO p VALUES (1); INSERT INTO t VALUES (201, 201, '', NULL), (202, 202, '', 1)",
    );
    let mut at_comparison = None;
    let mut watch = |event: Event<'_>| match event {
        Event::Comparing { .. } => {
            _ = at_comparison.get_or_insert_with(|| sql("SELECT max(id) FROM t"))
        }
        Event::Held { .. } => panic!("{event:?}"),
        _ => {}
    };
    let mut a = open(&link.a, Access::Read).unwrap();
    let stop = AtomicBool::new(false);
    assert!(sync_once(&mut (&mut *a, &mut *link.b), &options, &stop, &mut watch).unwrap().done());
    assert_eq!(at_comparison.unwrap(), "201");
    assert_eq!(sql("SELECT max(id) FROM t"), "202");
}

/// A proxy whose connections break after the server has sent this many bytes.
fn breaking_after(bytes: u64, server: SocketAddr) -> u16 {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    std::thread::spawn(move || {
        for client in listener.incoming().flatten() {
            let server = TcpStream::connect(server).unwrap();
            for (from, to, most) in [(&client, &server, u64::MAX), (&server, &client, bytes)] {
                let (from, mut to) = (from.try_clone().unwrap(), to.try_clone().unwrap());
                to.set_nodelay(true).unwrap();
                std::thread::spawn(move || {
                    let mut from = from.take(most);
                    let mut buffer = [0; 8192];
                    while let Ok(length @ 1..) = from.read(&mut buffer) {
                        let _ = to.write_all(&buffer[..length]);
                    }
                    let _ = to.shutdown(Shutdown::Both);
                });
            }
        }
    });
    port
}

#[test]
fn the_walk_adapts_to_a_connection_that_breaks() {
    let Some(server) = Server::get() else { return };
    let (place, b) = (source(12_000), server.database());
    let sql = |sql: &str| server.sql(b.rsplit('/').next().unwrap(), sql).trim().to_owned();
    let port = breaking_after(1_500_000, server.address());
    let url = b.replace(&format!(":{}/", server.address().port()), &format!(":{port}/"));
    let options = SyncOptions {
        pause_tables: false,
        skip_idle_counts: false,
        prove: false,
        walk_least: 11_000,
        ..following(&["t"])
    };
    let run = || Link::new(&place, &url, None).try_round(&options);
    // Without a proof, the first run ends by comparing the table again, which may fail.
    drop(run());
    assert_eq!(sql("SELECT count(*) FROM t"), "12000");
    sql(
        "UPDATE _syncline_sync SET value = (value::jsonb - 'walk_limit')::text WHERE name LIKE '%/position/%'",
    );
    place.sql("a.db", "INSERT INTO t VALUES (12001, 12001, 'new'); DELETE FROM t WHERE id = 9000");
    run().unwrap_err();
    assert_eq!(sql("SELECT content FROM t WHERE id = 12001"), "new");
    assert!((0..20).any(|_| run().is_ok() && sql("SELECT id FROM t WHERE id = 9000").is_empty()));
}
