//! What clients' writes were answered: on every copy the same, for a bounded time.

use syncline_base::change::RequestId;

use super::*;
use crate::answers::{KEEP, MOST, STEP, StoredResponse};

on_every_place! {
    answers_come_along_when_a_copy_is_filled,
    answers_go_with_their_commit,
    old_answers_are_forgotten_by_the_next,
    answers_beyond_the_size_are_forgotten,
}

/// The sequences that are answered, with the versions of their commits.
fn answered(source: &mut dyn Source) -> Vec<(u64, u64)> {
    let mut all = Vec::new();
    let mut each = |answer: StoredResponse<'_>| {
        all.push((answer.id.sequence, answer.version.0));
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
        self.store.begin().unwrap();
        self.store.begin_unit(false).unwrap();
        let insert = Statement::new(format!("INSERT INTO t VALUES ({sequence})"), []);
        assert!(self.store.run(&insert, Budget::ample()).is_ok());
        let id = RequestId { client: "c".into(), sequence };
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
