//! What clients' writes were answered: on every copy the same, for a bounded time.

use syncline_base::change::RequestId;

use super::*;
use crate::answers::{COUNTER_GAP, FIRST_TURN, KEEP, MOST, RECORD_TURNS, STEP, StoredResponse};

on_every_place! {
    answers_come_along_when_a_copy_is_filled,
    answers_go_with_their_commit,
    old_answers_are_forgotten_by_the_next,
    answers_beyond_the_size_are_forgotten,
    expired_numbers_are_known_where_they_rise,
    expired_timestamps_are_known,
    only_the_last_clients_keep_their_records,
}

/// The sequences that are answered, with the versions of their commits.
fn answered(source: &mut dyn Source) -> Vec<(u64, u64)> {
    let mut all = Vec::new();
    let mut each = |answer: StoredResponse<'_>| {
        if answer.at.0 < FIRST_TURN {
            all.push((answer.id.sequence, answer.version.0));
        }
        Ok(())
    };
    source.answers(Version(u64::MAX >> 1), &mut each).unwrap();
    all.sort_unstable();
    all
}

/// An author with a table, and a copy that follows.
fn followed(place: &Place) -> (Author, AnyStore) {
    let (mut author, mut copy) = (Author::new(), place.open("copy"));
    author.group(&["CREATE TABLE t(id INTEGER PRIMARY KEY)"]);
    author.bring(&mut copy, 0);
    (author, copy)
}

impl Author {
    /// A client's write, the `sequence`th, made at `at`.
    fn answer(&mut self, sequence: u64, at: u64, response: &[u8]) {
        self.answer_to("c", sequence, at, response);
    }

    fn answer_to(&mut self, client: &str, sequence: u64, at: u64, response: &[u8]) {
        self.store.begin().unwrap();
        self.store.begin_unit(false).unwrap();
        let insert = Statement::new("INSERT INTO t VALUES (NULL)", []);
        assert!(self.store.run(&insert, Budget::ample()).is_ok());
        let id = RequestId { client: client.into(), sequence };
        self.store.commit_unit(Timestamp(at), Some((&id, response))).unwrap();
        self.store.commit().unwrap();
    }
}

fn answers_come_along_when_a_copy_is_filled(place: &Place) {
    let (mut author, mut copy) = followed(place);
    (1..=3).for_each(|n| author.answer(n, n, b"done"));
    author.bring(&mut copy, 1);
    let mut filled = place.open_sqlite("filled");
    filled.fill(place.source("copy").as_mut()).unwrap();
    assert_eq!(answered(&mut filled), [(1, 2), (2, 3), (3, 4)]);
    let id = RequestId { client: "c".into(), sequence: 2 };
    assert_eq!(filled.answered(&id).unwrap(), Some((Version(3), b"done".to_vec())));
    // Those of later commits come with these.
    let mut early = Vec::new();
    let mut each = |answer: StoredResponse<'_>| {
        early.push(answer.version.0);
        Ok(())
    };
    copy.answers(Version(3), &mut each).unwrap();
    early.sort_unstable();
    assert_eq!(early, [2, 3]);
}

fn answers_go_with_their_commit(place: &Place) {
    let (mut author, mut copy) = followed(place);
    (1..=3).for_each(|n| author.answer(n, n, b"done"));
    author.bring(&mut copy, 1);
    copy.rewind(Version(2), "test", Timestamp(9)).unwrap();
    assert_eq!(answered(&mut copy), [(1, 2)]);
    author.bring(&mut copy, 2);
    assert_eq!(answered(&mut copy), [(1, 2), (2, 3), (3, 4)]);
}

fn old_answers_are_forgotten_by_the_next(place: &Place) {
    let (mut author, mut copy) = followed(place);
    let many = 2 * STEP;
    (1..=many).for_each(|n| author.answer(n, n, b"done"));
    author.answer(100, KEEP, b"done");
    assert_eq!(answered(&mut author.store).len() as u64, many + 1, "none is older than that");
    author.answer(101, KEEP + 4, b"done");
    assert_eq!(answered(&mut author.store)[0], (4, 5), "the first three are");
    author.answer(102, 2 * KEEP, b"done");
    assert_eq!(answered(&mut author.store)[0], (4 + STEP, 5 + STEP), "only so many at once");
    author.answer(103, 2 * KEEP, b"done");
    assert_eq!(answered(&mut author.store).len(), 4);
    author.bring(&mut copy, 1);
    assert_eq!(answered(&mut copy), answered(&mut author.store), "each copy forgets the same");
}

fn answers_beyond_the_size_are_forgotten(place: &Place) {
    let (mut author, mut copy) = followed(place);
    let large = vec![7; MOST as usize / 2 - 1000];
    author.answer(1, 1, &large);
    author.answer(2, 2, b"done");
    author.answer(3, 3, &large);
    assert_eq!(answered(&mut author.store).len(), 3);
    author.answer(4, 4, &large);
    assert_eq!(answered(&mut author.store), [(2, 3), (3, 4), (4, 5)], "the oldest went");
    author.bring(&mut copy, 1);
    assert_eq!(answered(&mut copy), answered(&mut author.store));
    copy.rewind(Version(4), "test", Timestamp(9)).unwrap();
    author.store.rewind(Version(4), "test", Timestamp(9)).unwrap();
    author.next_epoch(2);
    author.answer(5, 5, &large);
    assert_eq!(answered(&mut author.store), [(2, 3), (3, 4), (5, 5)], "it counts what is there");
}

/// The author, and a new copy of the store that has followed it.
fn with_filled(place: &Place, mut author: Author, copy: &mut AnyStore) -> [SqliteStore; 2] {
    author.bring(copy, 1);
    let mut filled = place.open_sqlite("filled");
    filled.fill(place.source("copy").as_mut()).unwrap();
    [author.store, filled]
}

fn has_expired(store: &mut SqliteStore, client: &str, sequence: u64) -> bool {
    store.has_expired(&RequestId { client: client.into(), sequence }).unwrap()
}

fn expired_numbers_are_known_where_they_rise(place: &Place) {
    let (mut author, mut copy) = followed(place);
    let far = 3 * COUNTER_GAP;
    let clients = [
        ("counts", [5, 7, 6, 20, 21]),
        ("draws", [far, u64::MAX, 2 * far, 9, 4 * far]),
        ("has two counters", [1, 1001, 2, 1002, 3]),
    ];
    // The first two keys expire together, then each alone, and the last one stays.
    for (round, day) in [0, 0, 2, 4, 6].into_iter().enumerate() {
        for (client, numbers) in clients {
            author.answer_to(client, numbers[round], day * KEEP + 1, b"done");
        }
    }
    for mut store in with_filled(place, author, &mut copy) {
        let mut expired = |client, numbers: &[u64]| {
            Vec::from_iter(numbers.iter().copied().filter(|n| has_expired(&mut store, client, *n)))
        };
        assert_eq!(expired("counts", &[4, 5, 6, 7, 20, 22]), [5, 6, 7, 20]);
        assert_eq!(expired("draws", &[8, 9, 10, far - 1, far + 1]), [9]);
        assert_eq!(expired("has two counters", &[1, 2, 4, 1002, 1003]), [1, 2, 1002]);
        assert_eq!(expired("another", &[0, 5]), [0; 0]);
    }
}

/// Timestamps rise in larger steps than counters, so only the last one was known, and a late retry wrote twice.
fn expired_timestamps_are_known(place: &Place) {
    let (mut author, mut copy) = followed(place);
    let clients = [("s", 1), ("ms", 1_000), ("ns", 1_000_000_000)];
    let time = |day: u64, per_second: u64| (1_800_000_000 + day * 86_400) * per_second;
    // The keys of the days 0 to 8 expire together, though they span more than five days. Then each expires alone.
    let mut round = 0;
    for (client, per_second) in clients {
        for (day, rounds_later) in [(0, 2), (4, 0), (8, 0), (13, 2), (14, 2)] {
            round += rounds_later;
            author.answer_to(client, time(day, per_second), round * KEEP, b"done");
        }
    }
    for day in [0, 6, 7, 8] {
        round += 2;
        author.answer_to("pauses", time(day, 1), round * KEEP, b"done");
    }
    for mut store in with_filled(place, author, &mut copy) {
        for (client, per_second) in clients {
            let known =
                (0..20).filter(|day| has_expired(&mut store, client, time(*day, per_second)));
            assert_eq!(Vec::from_iter(known), Vec::from_iter(0..=14), "{client}");
        }
        let known = (0..20).filter(|day| has_expired(&mut store, "pauses", time(*day, 1)));
        assert_eq!(Vec::from_iter(known), [6, 7]);
    }
}

fn only_the_last_clients_keep_their_records(place: &Place) {
    let (mut author, mut copy) = followed(place);
    let last = 2 * RECORD_TURNS;
    for n in 0..=last {
        author.answer_to(&format!("once {n}"), 1, 2 * n * KEEP, b"done");
        author.answer_to("always", n, 2 * n * KEEP, b"done");
    }
    for mut store in with_filled(place, author, &mut copy) {
        assert!(has_expired(&mut store, "always", 0));
        let known = (0..last).filter(|n| has_expired(&mut store, &format!("once {n}"), 1));
        assert_eq!(Vec::from_iter(known), Vec::from_iter(last - RECORD_TURNS - 1..last));
    }
}
