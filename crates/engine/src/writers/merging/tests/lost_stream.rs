//! Two to five writers on real stores, whose stream is lost while some of them are away.

use std::ops::Range;

use syncline_base::change::Timestamp;
use syncline_protocol::merge::message::StreamMessage;
use syncline_protocol::merge::packing::unpack;
use syncline_protocol::merge::state::REJECTED;
use syncline_protocol::merge::{Rule, Rules};

use super::simulation::{SimulatedWriter, run};

/// Enough for a writer to find that it differs, to copy another, and to be compared again.
const SETTLING_SECONDS: usize = 12;

struct Group {
    writers: Vec<SimulatedWriter>,
    stream: Vec<StreamMessage>,
    now: u64,
    /// The increments that clients were told of.
    acknowledged: i64,
    /// The writers that have taken another's state.
    reloaded: Vec<usize>,
    /// The writer whose batches the queue drops.
    mute: Option<usize>,
}

impl Group {
    fn new(size: usize) -> Group {
        let rules = Rules { default: Rule::Sum, ..Rules::default() };
        let mut group = Group {
            writers: (0..size as u32).map(|slot| SimulatedWriter::new(slot, &rules)).collect(),
            stream: Vec::new(),
            now: 0,
            acknowledged: 0,
            reloaded: Vec::new(),
            mute: None,
        };
        group.run(1, 0..size, 0..0);
        group.write(0, "CREATE TABLE counter (id INTEGER PRIMARY KEY, n, trace)");
        group.write(0, "INSERT INTO counter VALUES (1, 0, 0)");
        group.run(2, 0..size, 0..0);
        group
    }

    fn tick(&mut self) -> u64 {
        self.now += 1;
        self.now
    }

    fn write(&mut self, who: usize, sql: &str) {
        let at = Timestamp(self.tick());
        let writer = &mut self.writers[who];
        writer.store.begin().and_then(|()| writer.store.begin_unit(true)).unwrap();
        assert!(run(&mut writer.store, sql.to_owned()).is_ok());
        writer.commit_client(at).unwrap();
    }

    /// The trace makes different orders pass through different rows, as the other writes of a real transaction do.
    fn increment(&mut self, who: usize) {
        let trace = 1_u64 << (10 * who);
        self.write(who, &format!("UPDATE counter SET n = n + 1, trace = trace + {trace}"));
        self.acknowledged += 1;
    }

    /// Each second, the connected writers take turns to read, write and publish.
    fn run(&mut self, seconds: usize, connected: Range<usize>, writing: Range<usize>) {
        for _ in 0..seconds {
            for who in connected.clone() {
                self.read(who);
                if writing.contains(&who) {
                    self.increment(who);
                }
                self.publish(who);
            }
            for who in connected.clone() {
                self.read(who);
                self.reload_if_behind(who);
            }
        }
    }

    fn publish(&mut self, who: usize) {
        let now = self.tick();
        let writer = &mut self.writers[who];
        let (batches, _) = writer.merging(|merger, store| merger.outgoing(store, usize::MAX));
        if self.mute != Some(who) {
            self.stream.extend(batches.iter().map(|it| StreamMessage::Batch(unpack(it).unwrap())));
        }
        self.stream.push(StreamMessage::Beat(writer.merger.beat(now, now)));
    }

    fn read(&mut self, who: usize) {
        let writer = &mut self.writers[who];
        let place = writer.place;
        writer.merge(&self.stream[place..]);
    }

    fn reload_if_behind(&mut self, who: usize) {
        let ahead = self.writers[who].merger.agreement.ahead().find(|it| it.differs_for_long());
        let Some(source) = ahead.map(|it| it.beat.writer[1..].parse::<usize>().unwrap()) else {
            return;
        };
        let [writer, source] = self.writers.get_disjoint_mut([who, source]).unwrap();
        if writer.reload(source) {
            self.reloaded.push(who);
        }
    }

    fn lose_stream(&mut self) {
        self.stream.clear();
        for writer in &mut self.writers {
            writer.place = 0;
            writer.merger.restart();
        }
    }

    fn counter(&self, who: usize) -> i64 {
        self.writers[who].store.db().query_i64("SELECT n FROM counter", &[]).unwrap().unwrap()
    }

    /// All writers must agree, and have each increment in the counter or held. Returns how many are held.
    fn settle(&mut self) -> i64 {
        self.run(SETTLING_SECONDS, 0..self.writers.len(), 0..0);
        let first = &self.writers[0];
        let held = first.store.row_count(REJECTED) as i64;
        for (who, SimulatedWriter { merger, .. }) in self.writers.iter().enumerate() {
            assert_eq!(merger.progress.summary, first.merger.progress.summary, "w{who}");
            assert_eq!(self.counter(who) + held, self.acknowledged, "w{who}");
            assert!(merger.unconfirmed.is_empty() && !merger.agreement.is_in_doubt(), "w{who}");
        }
        held
    }
}

/// They get the increments again in another order, and hold most of them. Three of them are even a majority.
#[test]
fn writers_that_missed_a_part_of_the_stream_do_not_overrule_those_that_have_it() {
    for (size, staying) in [(2, 1), (3, 2), (4, 2), (5, 2), (5, 4)] {
        let mut group = Group::new(size);
        group.run(3, 0..staying, 0..staying);
        group.lose_stream();
        group.run(2, 0..staying, 0..staying);
        group.increment(size - 1);
        assert_eq!(group.settle(), 0, "{staying} of {size}");
        assert!(group.reloaded.iter().all(|who| *who >= staying), "{staying} of {size}");
    }
}

#[test]
fn a_returning_writer_confirms_nothing_and_cannot_win_by_writing() {
    let mut group = Group::new(3);
    group.run(2, 0..2, 0..2);
    group.lose_stream();
    group.run(1, 0..2, 0..0);
    group.run(1, 0..3, 0..0);
    for _ in 0..20 {
        group.increment(2);
    }
    group.run(1, 0..3, 0..0);
    assert!(group.writers[2].merger.agreement.is_in_doubt());
    group.settle();
    assert_eq!(group.reloaded, [2]);
}

/// The returning writer alone has a transaction, so it has more than the other. But it holds all that the other did since.
#[test]
fn a_writer_copies_rows_that_lack_its_own_transaction_and_then_publishes_that_again() {
    let mut group = Group::new(2);
    group.run(1, 0..1, 0..1);
    group.lose_stream();
    group.run(10, 1..2, 1..2);
    group.mute = Some(0);
    group.run(SETTLING_SECONDS, 0..2, 0..0);
    assert_eq!(group.reloaded, [0]);
    assert_eq!([group.counter(0), group.counter(1)], [11, 10]);
    group.mute = None;
    assert_eq!(group.settle(), 0);
}

/// Only its writer can publish a transaction again. Until that one is back, neither side gives way.
#[test]
fn a_transaction_of_a_writer_that_is_still_away_is_not_given_up() {
    let mut group = Group::new(3);
    group.run(1, 0..2, 0..1);
    group.lose_stream();
    group.run(10, 2..3, 2..3);
    group.run(SETTLING_SECONDS, 1..3, 0..0);
    assert!(group.reloaded.is_empty() && group.counter(2) == 10);
    assert_eq!(group.settle(), 0);
}

#[test]
fn what_loses_is_held_if_each_writer_has_missed_a_part() {
    let mut group = Group::new(2);
    for (who, seconds) in [(0, 3), (1, 8)] {
        group.run(seconds, who..who + 1, who..who + 1);
        group.lose_stream();
    }
    assert!((1..=3).contains(&group.settle()));
}
