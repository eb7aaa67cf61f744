//! The decoders and the backlog, without a server. `tests/logs/test_postgres.py` has the tests with one.

use proptest::collection::vec;
use proptest::prelude::{Strategy, any};
use proptest::sample::{Index, select};
use proptest::test_runner::{Config, RngSeed, TestRunner};
use syncline_base::change::{ValueRef, quoted};

use super::backlog::Backlog;
use super::connection::Frames;
use super::event::{Field, LogEvent, LoggedName, RowChange};
use super::keys::{KeyColumn, KeyLayout};
use super::pgoutput::Pgoutput;
use super::test_decoding;
use super::visibility::Visibility;
use crate::endpoint::postgres::base::Base;
use crate::endpoint::postgres::session::quote;
use crate::endpoint::watch::{Cause, Change, ChangedKeys, Changes, MAX_KEY_BYTES};
use crate::endpoint::{Key, canon};

fn fuzz<S: Strategy>(inputs: S, check: impl Fn(S::Value)) {
    let seed = std::env::var("SYNCLINE_SEED").map_or(0, |seed| seed.parse().unwrap());
    let cases = if std::env::var_os("SYNCLINE_ALL").is_some() { 20_000 } else { 300 };
    let config = Config {
        cases,
        rng_seed: RngSeed::Fixed(seed),
        failure_persistence: None,
        ..Config::default()
    };
    let result = TestRunner::new(config).run(&inputs, |input| {
        check(input);
        Ok(())
    });
    result.unwrap_or_else(|failure| panic!("SYNCLINE_SEED={seed}: {failure}"));
}

/// Texts that are made of the plugins' separators.
fn awkward_text() -> impl Strategy<Value = String> {
    let parts = vec![
        "'",
        "\"",
        " ",
        "]:",
        "[",
        ".",
        ", ",
        "\\",
        "\n",
        "é",
        "null",
        " new-tuple:",
        " id[text]:",
        "N",
    ];
    vec(select(parts), 0..6).prop_map(|parts| parts.concat())
}

fn layout(base: Base) -> KeyLayout {
    let column = KeyColumn {
        name: "id".into(),
        base,
        agreed: base.kind(6),
        needs_literal: true,
        is_utf8: true,
    };
    KeyLayout {
        table: "t".into(),
        version: 1,
        columns: vec![column],
        logs_old_key: true,
        row: Vec::new(),
    }
}

fn key(text: &str) -> Key {
    canon::encode_key([ValueRef::Text(text)])
}

fn keys_of(event: Option<LogEvent<'_>>) -> Option<(LoggedName, [Option<Key>; 2])> {
    let LogEvent::Row(name, change) = event? else { return None };
    Some((name, layout(Base::Text).keys(&change)?))
}

/// An update of `id`. `other` is the name of the table, and the name, type and value of the column before `id`.
fn text_update(other: &str, old: &str, new: &str) -> Vec<u8> {
    let name = quoted(other);
    let row = |id: &str| format!("{name}[s.{name}[]]:{} id[text]:{}", quote(other), quote(id));
    format!("table s.{name}: UPDATE: old-key: {} new-tuple: {}", row(old), row(new)).into_bytes()
}

/// The same update for `pgoutput`, after the message that announces the table.
fn binary_update(other: &str, old: &str, new: &str) -> [Vec<u8>; 2] {
    let relation = format!("R0001s\0{other}\0f\0\x02\x01{other}\0typemodi\x01id\0typemodi");
    let mut update = b"U0001".to_vec();
    for (part, id) in [(b'O', old), (b'N', new)] {
        update.extend([part, 0, 2]);
        for value in [other, id] {
            update.push(b't');
            update.extend((value.len() as u32).to_be_bytes());
            update.extend(value.bytes());
        }
    }
    [relation.into_bytes(), update]
}

#[test]
fn whole_messages_give_their_keys_and_cut_messages_give_no_wrong_ones() {
    fuzz([awkward_text(), awkward_text(), awkward_text()], |[other, old, new]| {
        let wanted =
            Some((LoggedName::new(b"s", other.as_bytes()), [Some(key(&old)), Some(key(&new))]));
        let text = text_update(&other, &old, &new);
        assert_eq!(keys_of(test_decoding::decode(&text, false)), wanted);
        for length in 0..text.len() {
            assert_eq!(keys_of(test_decoding::decode(&text[..length], true)), None);
        }
        let [relation, update] = binary_update(&other, &old, &new);
        let mut decoder = Pgoutput::default();
        assert_eq!(decoder.decode(&relation), Some(LogEvent::Other));
        assert_eq!(keys_of(decoder.decode(&update)), wanted);
        for length in 0..update.len() {
            assert_eq!(keys_of(decoder.decode(&update[..length])), None);
        }
    });
}

#[test]
fn damaged_messages_never_panic() {
    let [relation, update] = binary_update("x", "2024-05-06 07:08:09+00", "1.50");
    let samples: [&[u8]; 9] = [
        &relation,
        &update,
        &text_update("x", r"\x00ff", "07:08:09"),
        b"table s.t, s.u: TRUNCATE: cascade",
        b"message: transactional: 1 prefix: syncline, sz: 2 content:ab",
        b"M\x01positionsyncline\0\0\0\0\x02ab",
        b"T\0\0\0\x01\x000001",
        b"Bpositionand time0007",
        b"d\0\0\0\x06abZ\0\0\0\x05I",
    ];
    fuzz(vec(any::<(Index, u8)>(), 1..5), |damage| {
        for sample in samples {
            let mut message = sample.to_vec();
            for (place, byte) in &damage {
                *place.get_mut(&mut message) = *byte;
                feed_everything(&relation, &message);
                feed_everything(&relation, &message[..place.index(message.len())]);
            }
        }
    });
}

fn feed_everything(relation: &[u8], message: &[u8]) {
    let mut decoder = Pgoutput::default();
    decoder.decode(relation);
    for event in [decoder.decode(message), test_decoding::decode(message, false)] {
        let Some(LogEvent::Row(_, change)) = event else { continue };
        for base in [
            Base::Int8,
            Base::Float4,
            Base::Numeric,
            Base::Bytea,
            Base::Uuid,
            Base::Time,
            Base::Timestamptz,
        ] {
            layout(base).keys(&change);
        }
    }
    let mut frames = Frames::default();
    frames.feed(message);
    while let Ok(Some(_)) = frames.take() {}
}

#[test]
fn a_huge_message_is_cut_and_the_next_one_is_whole() {
    let mut frames = Frames::default();
    let mut seen = Vec::new();
    frames.feed(b"d\x02\0\0\x04");
    for _ in 0..32 {
        frames.feed(&vec![7; 1 << 20]);
        seen.extend(frames.take().unwrap());
    }
    frames.feed(b"Z\0\0\0\x05I");
    seen.extend(frames.take().unwrap());
    let seen: Vec<_> =
        seen.iter().map(|frame| (frame.tag, frame.body.len(), frame.is_cut)).collect();
    assert_eq!(seen, [(b'd', 8 << 20, true), (b'Z', 1, false)]);
}

#[test]
fn visibility_survives_the_wraparound_of_ids() {
    let snapshot = Visibility::parse("4294967294:4294967301:4294967294,4294967299").unwrap();
    let seen = [u32::MAX - 2, u32::MAX - 1, u32::MAX, 3, 4, 5].map(|xid| snapshot.sees(xid));
    assert_eq!(seen, [true, false, true, false, true, false]);
}

fn follow(backlog: &mut Backlog, version: i64) {
    let layout = KeyLayout { version, ..layout(Base::Text) };
    backlog.set_layouts([(LoggedName::new(b"s", b"t"), layout)].into());
}

fn insert(backlog: &mut Backlog, xid: u32, id: &str) {
    let message = format!("table s.t: INSERT: id[text]:'{id}'");
    backlog.add(0, Some(LogEvent::Begin(xid)));
    backlog.add(0, test_decoding::decode(message.as_bytes(), false));
    backlog.add(backlog.position() + 1, Some(LogEvent::Commit));
}

fn round(backlog: &mut Backlog, snapshot: &str) -> Option<Change> {
    let mut changes = Changes::new();
    backlog.observe(&Visibility::parse(snapshot).unwrap());
    backlog.collect(&mut changes, &[]);
    backlog.forget_below(backlog.floor());
    changes.remove("t")
}

fn changed(ids: &[&str]) -> Option<Change> {
    let keys = ids.iter().map(|id| key(id)).collect();
    Some(Change::Keys(ChangedKeys { keys, ..ChangedKeys::default() }))
}

#[test]
fn a_key_stays_until_a_snapshot_sees_its_last_change() {
    let mut backlog = Backlog::default();
    follow(&mut backlog, 1);
    for (xid, id) in [(11, "a"), (12, "b"), (10, "a")] {
        insert(&mut backlog, xid, id);
    }
    assert_eq!(round(&mut backlog, "10:13:10"), changed(&["a", "b"]));
    assert_eq!(round(&mut backlog, "13:13:"), changed(&["a"]));
    assert_eq!(round(&mut backlog, "13:13:"), None);
}

#[test]
fn changes_without_trustworthy_keys_become_comparisons() {
    let mut backlog = Backlog::default();
    insert(&mut backlog, 10, "before the table was followed");
    follow(&mut backlog, 1);
    assert_eq!(round(&mut backlog, "11:11:"), Some(Change::Compare(Cause::NoKey)));
    insert(&mut backlog, 11, "under an old layout");
    follow(&mut backlog, 2);
    assert_eq!(round(&mut backlog, "12:12:"), Some(Change::Compare(Cause::Altered)));
    backlog.add(0, test_decoding::decode(b"something new", false));
    assert_eq!(round(&mut backlog, "12:12:"), Some(Change::Compare(Cause::Unexplained)));
}

#[test]
fn keys_are_followed_again_after_an_overflow() {
    let mut backlog = Backlog::default();
    follow(&mut backlog, 1);
    let huge = vec![(b"id"[..].into(), Field::Text(vec![b'x'; MAX_KEY_BYTES].into()))];
    backlog.add(0, Some(LogEvent::Row(LoggedName::new(b"s", b"t"), RowChange::Insert(huge))));
    backlog.add(1, Some(LogEvent::Commit));
    insert(&mut backlog, 11, "a");
    assert_eq!(round(&mut backlog, "11:11:"), Some(Change::Compare(Cause::TooManyKeys)));
    assert_eq!(round(&mut backlog, "12:12:"), changed(&["a"]));
}
