//! The rules that are hard to provoke on a real server.

use super::super::binlog::event::{Event, LogPlace, LoggedEvent};
use super::backlog::Backlog;
use super::position::{LogPosition, ResumePoint, Witness};
use super::scope::Scope;
use crate::endpoint::watch::Checkpoint;

fn at(offset: u64) -> LogPosition {
    LogPosition::Maria(LogPlace { file: 1, offset })
}

fn take(backlog: &mut Backlog, event: Event<'_>, end: u64) {
    backlog.take(
        &Scope::default(),
        LoggedEvent { event, end: LogPlace { file: 1, offset: end }, checksum: 0 },
    );
}

/// Logs a transaction of ten bytes.
fn commit(backlog: &mut Backlog, offset: u64, text: &str) {
    take(backlog, Event::MariaGtid(LogPlace { file: 1, offset }), offset + 1);
    take(backlog, Event::Statement { database: b"", text: text.as_bytes() }, offset + 2);
    take(backlog, Event::Commit, offset + 10);
}

#[test]
fn merged_transactions_stay_until_the_last_one_is_visible() {
    let mut backlog = Backlog::new(at(0));
    for i in 0..10_000 {
        commit(&mut backlog, 10 * i, if i == 5 { "DELETE FROM t" } else { "FLUSH TABLES" });
    }
    assert!(backlog.uncertain().count() < 5000);
    backlog.raise_floor(&Scope::default(), at(50));
    assert!(!backlog.visible.has_rows());
    backlog.raise_floor(&Scope::default(), at(100_000));
    assert!(backlog.visible.has_rows());
}

#[test]
fn a_gap_after_the_witness_is_not_forgotten_with_the_witness() {
    let mut backlog = Backlog::new(at(10));
    take(&mut backlog, Event::MariaGtid(LogPlace { file: 1, offset: 0 }), 10);
    take(&mut backlog, Event::Gap, 20);
    backlog.confirm();
    backlog.raise_floor(&Scope::default(), at(10));
    assert!(backlog.visible.everything.is_some() && backlog.undescribed.is_some());
}

#[test]
fn a_new_witness_does_not_vouch_for_the_floor_of_another_history() {
    let point = |history| ResumePoint {
        history,
        lineage: 5,
        floor: at(20),
        witnesses: vec![Witness { id: at(10), stamp: 7 }],
    };
    let load = |floor: u64, witness: u64| {
        let entries =
            [point(floor).update(None).floor, point(witness).update(None).witness].concat();
        let saved: Checkpoint =
            entries.into_iter().map(|(name, value)| (name, value.unwrap())).collect();
        ResumePoint::load(&saved)
    };
    assert_eq!(load(1, 1), Some(point(1)));
    assert_eq!(load(1, 2), None);
}
