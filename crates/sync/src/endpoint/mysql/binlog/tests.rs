//! Decodes assembled events, whole and damaged. `tests/logs` checks the decoders against real servers.

use std::io::Write;

use proptest::prelude::*;
use proptest::sample::Index;
use proptest::test_runner::RngSeed;

use super::super::declared::Declared;
use super::charset::Charset;
use super::event::{Decoder, Event, LogPlace};
use super::gtid::GtidSet;
use super::key::{KeyLayout, RowChange};
use super::rows::MAX_EVENT_BYTES;
use super::statement::{Statement, xid};
use crate::endpoint::conformance::shapes;
use crate::endpoint::watch::Followed;
use crate::endpoint::{Plan, PlannedColumn, canon};

const SERVER: &str = "3e11fa47-71ca-11e1-9e33-c80aa9429562";
const UNREADABLE: &str = "unreadable";

/// A declared type, its code and metadata, a stored value, and what a SELECT returns for that value.
const SAMPLES: [(&str, &[u8], &[u8], &str); 15] = [
    ("mediumint", &[9], &[0xfe, 0xff, 0xff], "-2"),
    ("bigint unsigned", &[8], &[0xff; 8], "18446744073709551615"),
    (
        "decimal(14,4)",
        &[246, 14, 4],
        &[0x7e, 0xf2, 0x04, 0xc7, 0x2d, 0xfb, 0x2d],
        "-1234567890.1234",
    ),
    ("float", &[4, 4], &[0, 0, 0xc0, 0x3f], "1.5"),
    ("bit(9)", &[16, 1, 1], &[1, 2], "258"),
    ("year", &[13], &[124], "2024"),
    ("date", &[10], &[0x5d, 0xd0, 0x0f], "2024-02-29"),
    ("time(2)", &[19, 2], &[0x7f, 0xff, 0xfe, 0xff], "-00:00:01.01"),
    ("datetime", &[18, 0], &[0x99, 0xb2, 0x42, 0, 1], "2024-01-01 00:00:01"),
    ("timestamp(1)", &[17, 1], &[0, 0, 0, 61, 50], "1970-01-01 00:01:01.5"),
    ("char(100) COLLATE utf8mb4_bin", &[254, 0xee, 0x90], b"\x02\0ab", "ab"),
    ("binary(3)", &[254, 254, 3], &[1, 7], "[7, 0, 0]"),
    ("enum('a','it''s') COLLATE utf8mb4_bin", &[254, 247, 1], &[2], "it's"),
    ("set('a','b','c') COLLATE utf8mb4_bin", &[254, 248, 1], &[5], "a,c"),
    ("inet4", &[254, 254, 4], &[1, 10], "10.0.0.0"),
];

/// The layout of a table whose only column is its key.
fn layout(declared: &str) -> KeyLayout {
    let kind = Declared::of(declared).kind();
    let mut table = shapes::table("t", 1, &[("id", kind)]);
    table.columns[0].declared = declared.into();
    let columns = vec![PlannedColumn {
        name: "id".into(),
        declared: declared.into(),
        agreed: kind,
        is_printed: false,
    }];
    let plan = Plan { columns, key: 1, ..Plan::without_table() };
    let followed = Followed { table, plan, takes_logged_rows: false };
    KeyLayout::new(&followed, false, &mut |_| Ok(Charset::Utf8)).unwrap().unwrap()
}

fn event(kind: u8, parts: &[&[u8]]) -> Vec<u8> {
    let body = parts.concat();
    let size = (19 + body.len() as u32).to_le_bytes();
    [&[0; 4][..], &[kind], &[0; 4], &size, &[0; 6], &body].concat()
}

fn table_map(column: &[u8]) -> Vec<u8> {
    event(
        19,
        &[&[0; 8], b"\x01d\0\x01t\0", &[1, column[0], column.len() as u8 - 1], &column[1..], &[0]],
    )
}

/// One insert as MySQL and MariaDB log it, each without and with compression.
fn inserts(column: &[u8], stored: &[u8]) -> [Vec<Vec<u8>>; 4] {
    let image = [&[0][..], stored].concat();
    let mysql = vec![table_map(column), event(30, &[&[0; 8], &[2, 0, 1, 1], &image])];
    let payload = event(40, &[&[2, 1, 0, 0], &zstd::bulk::compress(&mysql.concat(), 1).unwrap()]);
    let mut zlib = flate2::write::ZlibEncoder::new(Vec::new(), flate2::Compression::fast());
    zlib.write_all(&image).unwrap();
    let compressed =
        event(166, &[&[0; 8], &[1, 1, 0x81, image.len() as u8], &zlib.finish().unwrap()]);
    let maria = event(23, &[&[0; 8], &[1, 1], &image]);
    [mysql, vec![payload], vec![table_map(column), maria], vec![table_map(column), compressed]]
}

/// The inserted keys, and [`UNREADABLE`] for each event that would cause a comparison.
fn decode(layout: &KeyLayout, events: &[Vec<u8>]) -> Vec<String> {
    let mut decoder = Decoder::default();
    let mut columns = None;
    let mut found = Vec::new();
    for bytes in events {
        decoder.decode(&mut bytes.as_slice(), &mut |logged| match logged.event {
            Event::TableMap(map) => columns = map.columns(),
            Event::Rows(rows) => {
                let read = layout.read(&rows, columns.as_deref().unwrap_or_default(), &mut |row| {
                    if let RowChange::InsertedOrDeleted(key) = row {
                        found.push(
                            format!("{:?}", canon::decode_key(&key).unwrap()[0]).replace('"', ""),
                        );
                    }
                    Some(())
                });
                found.extend(read.is_none().then(|| UNREADABLE.to_owned()));
            }
            Event::Statement { text, .. } => drop(Statement::classify(text)),
            Event::Unknown | Event::Gap => found.push(UNREADABLE.to_owned()),
            _ => {}
        });
    }
    found
}

#[test]
fn every_format_yields_the_key_and_a_truncated_event_is_reported() {
    for (declared, column, stored, selected) in SAMPLES {
        let layout = layout(declared);
        for mut events in inserts(column, stored) {
            let keys = decode(&layout, &events);
            assert!(
                matches!(&keys[..], [key] if key.ends_with(&format!("({selected})"))),
                "{declared}: {keys:?}"
            );
            while events.last_mut().unwrap().pop().is_some() {
                assert_eq!(decode(&layout, &events).last().unwrap(), UNREADABLE, "{declared}");
            }
        }
    }
}

#[test]
fn a_wrong_checksum_is_reported() {
    let with_checksum = |mut event: Vec<u8>| {
        event[9] += 4;
        let mut crc = flate2::Crc::new();
        crc.update(&event);
        [&event[..], &crc.sum().to_le_bytes()].concat()
    };
    for events in inserts(&[1], &[7]) {
        let description = event(15, &[&[1]]);
        let mut events: Vec<_> =
            [description].into_iter().chain(events).map(with_checksum).collect();
        assert_eq!(decode(&layout("tinyint"), &events), ["Integer(7)"]);
        events.last_mut().unwrap()[0] ^= 1;
        assert_eq!(decode(&layout("tinyint"), &events).last().unwrap(), UNREADABLE);
    }
}

#[test]
fn a_huge_event_is_skipped_and_reported() {
    let huge = event(23, &[&[0; 8], &[1, 1], &vec![0; MAX_EVENT_BYTES]]);
    assert_eq!(decode(&layout("tinyint"), &[table_map(&[1]), huge]), [UNREADABLE]);
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: if std::env::var_os("SYNCLINE_LONG").is_some() { 100_000 } else { 1000 },
        rng_seed: RngSeed::Fixed(1),
        ..ProptestConfig::default()
    })]

    #[test]
    fn damaged_events_never_panic(sample: Index, damage: [(Index, Index, u8); 3]) {
        let (declared, column, stored, _) = sample.get(&SAMPLES);
        for mut events in inserts(column, stored) {
            for (event, offset, byte) in damage {
                *offset.get_mut(event.get_mut(&mut events).as_mut_slice()) = byte;
                decode(&layout(declared), &events);
            }
        }
    }

    /// Small bytes make plausible lengths and field numbers.
    #[test]
    fn arbitrary_events_never_panic(sample: Index, mut body: Vec<u8>, mask: u8) {
        let (declared, column, ..) = sample.get(&SAMPLES);
        for byte in &mut body {
            *byte &= mask;
        }
        let mut events = vec![table_map(column), event(23, &[&[0; 8], &[1, 1, 0], &body])];
        events.extend((0..=42).chain(160..=171).rev().map(|kind| event(kind, &[&body])));
        decode(&layout(declared), &events);
    }

    #[test]
    fn gtid_sets_agree_with_bit_sets(a: u16, b: u16) {
        let set = |bits: u16| {
            let ids = (0..16).filter(|bit| bits >> bit & 1 == 1).map(|bit| format!(":{}", bit + 1));
            GtidSet::parse(&format!("{SERVER}:tag{}", ids.collect::<String>())).unwrap()
        };
        let mut changed = set(a);
        assert_eq!(changed.contains(&set(b)), a & b == b);
        changed.extend(&set(b));
        assert_eq!(changed, set(a | b));
        changed.remove(&set(b));
        assert_eq!(GtidSet::parse(&changed.to_string()), Some(set(a & !b)));
    }
}

#[test]
fn a_place_passes_four_gibibytes() {
    let mut place = LogPlace { file: 1, offset: (1 << 32) - 10 };
    place.advance(20);
    place.advance(15);
    assert_eq!(place.offset, (1 << 32) + 20);
}

#[test]
fn ddl_mentions_its_tables_however_it_is_written() {
    for (text, table) in [
        (&b"/* flush */ -- begin\n ALTER TABLE app.Orders FORCE"[..], "orders"),
        (b"/*!40000 ALTER TABLE `a``b c` FORCE */", "a`b c"),
        (b"DROP TABLE /*!500002024_sales*/", "2024_sales"),
        (b"DROP TABLE caf\xe9", "caf\u{e9}"),
    ] {
        let Statement::Ddl(names) = Statement::classify(text) else { panic!("{table}") };
        assert!(names.includes(table) && !names.includes("order"), "{table}");
    }
}

#[test]
fn only_known_statements_are_harmless() {
    let classify = |text: &str| Statement::classify(text.as_bytes());
    for text in ["FLUSH TABLES", "ANALYZE TABLE t", "SAVEPOINT `drop`"] {
        assert_eq!(classify(text), Statement::Harmless, "{text}");
    }
    for text in ["ANALYZE DELETE FROM t", "/* begin */ SELECT f()", ""] {
        assert_eq!(classify(text), Statement::Unexplained(None), "{text}");
    }
    for text in ["SET STATEMENT a = 1 FOR DROP TABLE t", "CREATE TABLE t SELECT f()"] {
        assert!(matches!(classify(text), Statement::Unexplained(Some(_))), "{text}");
    }
    assert_eq!(classify("XA COMMIT X'7A',X'',1"), Statement::XaCommit(xid(b"z", b"", 1)));
}
