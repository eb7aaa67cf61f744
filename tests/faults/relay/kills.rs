//! The flights of 2013 go through a broker that is killed while they are published and consumed.

use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::SeqCst;

use crate::support::brokers::TestBroker;
use crate::support::load::under_load;
use crate::support::peers::{Site, equal};
use crate::support::relay::{east, version, west};
use crate::support::{Random, back_off, wait_until};

const ROWS_A_STATEMENT: usize = 20;

/// The statement that creates the table, and those that fill it.
fn flights() -> (String, Vec<String>) {
    let file =
        std::fs::File::open(concat!(env!("CARGO_MANIFEST_DIR"), "/data/flights.csv.gz")).unwrap();
    let mut reader = csv::Reader::from_reader(flate2::read::GzDecoder::new(file));
    let columns = reader.headers().unwrap().iter().collect::<Vec<_>>().join(" NUMERIC, ");
    let literal =
        |row: csv::StringRecord| format!("('{}')", row.iter().collect::<Vec<_>>().join("','"));
    let rows: Vec<_> = reader.records().take(20_000).map(|row| literal(row.unwrap())).collect();
    let inserts = rows
        .chunks(ROWS_A_STATEMENT)
        .map(|rows| format!("INSERT INTO flights VALUES {}", rows.join(",")));
    (format!("CREATE TABLE flights ({columns})"), inserts.collect())
}

pub fn the_flights_arrive_while_broker_and_consumer_are_killed(
    broker: &mut TestBroker,
    kills: usize,
) {
    let (site, (create, inserts), mut chance) = (Site::new(), flights(), Random::fresh());
    let east = east(&site, &broker.url, "");
    let (mut west, written) = (west(&site, "west", &east, &broker.url), AtomicUsize::new(0));
    east.sql(&create);
    let write = |_, turn: usize| {
        east.sql(&inserts[turn % inserts.len()]);
        written.fetch_add(ROWS_A_STATEMENT, SeqCst);
        back_off();
    };
    under_load(1, write, || {
        for kill in 0..2 * kills {
            for _ in 0..2 {
                let goal = version(&east) + 1 + chance.below(4);
                wait_until("commits flow", || version(&west) >= goal);
            }
            if kill % 8 == 6 {
                broker.wipe();
            }
            if kill % 2 == 0 { broker.restart() } else { west.restart() }
        }
    });
    equal(&[&east, &west]);
    for first in (0..written.load(SeqCst) + 1).step_by(5000) {
        let sql = format!("SELECT rowid, * FROM flights WHERE rowid > {first} LIMIT 5000");
        let [here, there] = [&east, &west].map(|node| node.sql(&sql)["rows"].take());
        assert!(
            here == there
                && here.as_array().unwrap().len() == (written.load(SeqCst) - first).min(5000)
        );
    }
    assert!(!west.logged().contains("rung=\"full\"") && !west.logged().contains("rung=\"diff\""));
}
