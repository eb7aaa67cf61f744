//! Three writers on real stores, under random schemas and SQL. A seed decides who writes, publishes and merges when.
//!
//! The dumb twin is a *witness*: a writer without clients, which applies each message by itself, and so never undoes,
//! repeats or confirms in place. After every round a writer must have the witness's summary at that place, and whenever
//! all is confirmed, its rows.
//!
//! `SYNCLINE_SEED=n` runs one history and prints it. `SYNCLINE_LONG=1` runs many more, and with a seed begins there.

use std::time::{Duration, Instant};

use syncline_base::buffers::Buffers;
use syncline_base::change::capability::Capabilities;
use syncline_base::change::layout::is_system_table;
use syncline_base::change::{ObjectKind, Timestamp, Value, ValueRef, quoted};
use syncline_base::codes;
use syncline_base::error::Result;
use syncline_protocol::merge::expiring::ExpiringConflicts;
use syncline_protocol::merge::merger::Merger;
use syncline_protocol::merge::message::{StreamMessage, Summary, WriterBatch};
use syncline_protocol::merge::packing::unpack;
use syncline_protocol::merge::{Rules, reload, state};
use syncline_store::sqlite::{
    Budget, Draws, ResultQuota, SqliteStore, Statement, StatementFailure, WriterShare,
};
use syncline_test_kit::tier::{is_long, seed_asked_for, sized};

use crate::writers::merging::collect::Submitter;
use crate::writers::merging::round::run_collected;
use random::checks::{assert_replicates, assert_same, rows};
use random::{Dice, Transcript};

#[path = "../../../../../store/src/sqlite/random/mod.rs"]
mod random;

/// Of conflicts that expire. No random history lasts so long.
const LIFETIME: Duration = Duration::from_secs(1);
const RULES: [&str; 6] = ["last-writer", "last-writer", "versions", "sum", "max", "older || newer"];

/// These seeds produce a text default in an added `ANY` column, a number that refers to a text, a held row with a
/// negative zero, and a unique index that repeats a column.
const RARE_SEEDS: [u64; 4] = [312, 1094, 1266, 1677];

/// Runs a client's statement in the open unit.
pub(super) fn run(store: &mut SqliteStore, sql: String) -> Result<(), StatementFailure> {
    let room = &mut ResultQuota::new(100_000, 10 << 20, &Buffers::default());
    let budget = Budget { began: Instant::now(), time: None, room };
    store.run_with(&Statement::new(sql, []), budget, &mut Draws::default()).map(drop)
}

type Generator = fn(&mut Dice, &SqliteStore) -> String;

/// Random tables seldom refer to each other's rows. These do, through other affinities and collations.
const LINKED_TABLES: [Generator; 6] = [
    |_, _| {
        "CREATE TABLE p (id INTEGER PRIMARY KEY AUTOINCREMENT, u TEXT COLLATE NOCASE UNIQUE, a NUMERIC, b REAL)".into()
    },
    |_, _| "CREATE UNIQUE INDEX pair ON p (a, b)".into(),
    |_, _| {
        "CREATE TABLE c (id NOT NULL PRIMARY KEY, p REFERENCES p ON DELETE CASCADE ON UPDATE CASCADE, a, b, CHECK (a <= b))".into()
    },
    |dice, _| {
        format!(
            "CREATE TABLE d (id TEXT COLLATE NOCASE PRIMARY KEY, a, b, {}) {}",
            dice.pick(&LINKS),
            dice.pick(&["WITHOUT ROWID", ""])
        )
    },
    |_, _| "CREATE UNIQUE INDEX one ON d (a)".into(),
    |dice, _| {
        format!(
            "CREATE UNIQUE INDEX other ON d {}",
            dice.pick(&["(b)", "(b) WHERE a = 1", "(a + b)"])
        )
    },
];
const LINKS: [&str; 5] = [
    "u REFERENCES p (u) ON DELETE SET NULL",
    "u REFERENCES d DEFERRABLE INITIALLY DEFERRED",
    "u, FOREIGN KEY (a, b) REFERENCES p (a, b) ON UPDATE CASCADE",
    "u, FOREIGN KEY (a) REFERENCES c ON DELETE RESTRICT",
    "u, FOREIGN KEY (b) REFERENCES p DEFERRABLE INITIALLY DEFERRED",
];
const REBUILD: [Generator; 4] = [
    |_, _| {
        "CREATE TABLE new_p (id INTEGER PRIMARY KEY, u TEXT COLLATE NOCASE UNIQUE, a NUMERIC, b REAL, UNIQUE (a, b))".into()
    },
    |dice, _| {
        format!(
            "INSERT INTO new_p SELECT {} FROM p",
            dice.pick(&["id, u, a, b", "4 - id, u, a, b", "id, u, a + 1, b"])
        )
    },
    |_, _| "DROP TABLE p".into(),
    |_, _| "ALTER TABLE new_p RENAME TO p".into(),
];
/// `#` becomes a number, and `$` a letter.
const LINKED_WRITES: [&str; 20] = [
    "INSERT OR IGNORE INTO d VALUES ($, NULL, NULL, NULL)",
    "INSERT OR IGNORE INTO p (id) VALUES (#)",
    "INSERT INTO p VALUES (#, $, #, #)",
    "REPLACE INTO p VALUES (#, $, #, #)",
    "REPLACE INTO c VALUES (#, #, 1, 3)",
    "INSERT INTO d VALUES ($, #, #, $)",
    "REPLACE INTO d VALUES ($, #, #, $)",
    "UPDATE p SET id = # WHERE id = #",
    "UPDATE p SET u = $ WHERE id = #",
    "UPDATE p SET a = # WHERE id = #",
    "UPDATE OR FAIL p SET b = #",
    "UPDATE c SET a = #",
    "UPDATE c SET b = #",
    "UPDATE c SET p = #, id = # WHERE id = #",
    "UPDATE d SET a = # WHERE id = $",
    "UPDATE d SET b = # WHERE id = $",
    "UPDATE d SET id = $, u = $ WHERE id = $",
    "DELETE FROM p WHERE id = #",
    "DELETE FROM c WHERE id = #",
    "DELETE FROM d WHERE id = $",
];

fn linked_write(dice: &mut Dice, _: &SqliteStore) -> String {
    let template = dice.pick(&LINKED_WRITES);
    let filled = template.chars().map(|letter| match letter {
        '#' => dice.pick(&["1", "1", "2", "2", "3", "3", "1.0", "'2'", "NULL"]).into(),
        '$' => dice.pick(&["'x'", "'X'", "'y'", "'z'", "NULL"]).into(),
        _ => letter.to_string(),
    });
    filled.collect()
}

/// The user's schema, rows and settings.
fn contents(store: &SqliteStore) -> Vec<String> {
    let settings = rows(store, "SELECT * FROM pragma_user_version, pragma_application_id");
    let mut lines = vec![format!("{settings:?}")];
    for object in store.objects().filter(|object| !is_system_table(&object.name)) {
        // ALTER TABLE may change the quotes in indexes and triggers, and that is not exchanged.
        lines.push(object.sql.replace(['"', '\''], ""));
        if object.kind == ObjectKind::Table {
            let sql = r#"SELECT group_concat(format('"%w"', name)) FROM pragma_table_info(?1)"#;
            let stored = store.db().query_text(sql, &[ValueRef::Text(&object.name)]).unwrap();
            let all =
                rows(store, &format!("SELECT {stored} FROM {} NOT INDEXED", quoted(&object.name)));
            // Negative zero is zero, as in the digest.
            lines.extend(
                all.iter().map(|row| format!("{} {row:?}", object.name).replace("-0.0", "0.0")),
            );
        }
    }
    lines.sort();
    lines
}

pub(super) struct SimulatedWriter {
    pub store: SqliteStore,
    pub merger: Merger,
    rules: Rules,
    /// Messages of the stream that it has merged.
    pub place: usize,
}

impl SimulatedWriter {
    pub fn new(slot: u32, rules: &Rules) -> SimulatedWriter {
        let mut store = random::fresh(slot.into());
        store.writer_share = Some(WriterShare { slot: Some(slot), ..WriterShare::default() });
        let merger = in_unit(&mut store, |store| {
            let mut merger = load(store, rules)?;
            merger.cursor.name = format!("w{slot}");
            merger.save(store, 1).map(|()| merger)
        });
        SimulatedWriter { store, merger, rules: rules.clone(), place: 0 }
    }

    pub fn merging<T>(
        &mut self,
        work: impl FnOnce(&mut Merger, &mut SqliteStore) -> Result<T>,
    ) -> T {
        in_unit(&mut self.store, |store| {
            run_collected(&mut self.merger, store, &self.rules, Vec::new(), work)
        })
    }

    /// Saves the beats, too, because `place` survives a restart.
    pub fn merge(&mut self, messages: &[StreamMessage]) {
        self.merging(|merger, store| {
            merger.round(store, messages).and_then(|()| merger.progress.save(store))
        });
        self.place += messages.len();
    }

    /// Takes over the confirmed state of `source`, unless only an operator may.
    pub fn reload(&mut self, source: &mut SimulatedWriter) -> bool {
        source.merging(|_, _| Ok(()));
        let copy = &mut source.store;
        copy.begin().and_then(|()| copy.begin_unit(false)).unwrap();
        let progress = reload::confirmed_state(copy).unwrap();
        let may_reload = self.merging(|merger, store| merger.obstacle(store, &progress)).is_none();
        if may_reload {
            self.merging(|merger, store| {
                merger.reload(store, copy, progress).and_then(|()| merger.progress.save(store))
            });
            self.place = source.place;
        }
        copy.end_plain_writes().and_then(|()| copy.rollback()).unwrap();
        may_reload
    }

    pub fn commit_client(&mut self, at: Timestamp) -> Result<()> {
        let store = &mut self.store;
        let written = store.unit().schema_changed.then(|| contents(store));
        Submitter { rules: &self.rules, at }.finish_unit(store)?;
        if let Some(written) = written {
            assert_same(&contents(store), &written, "the remade transaction");
        }
        store.commit_unit(at, None)?;
        store.commit().map(drop)
    }
}

fn load(store: &mut SqliteStore, rules: &Rules) -> Result<Merger> {
    let mut merger = Merger::load(store)?;
    merger.expiring =
        rules.lists_conflicts.then(|| ExpiringConflicts::new(rules.clone(), LIFETIME));
    Ok(merger)
}

fn in_unit<T>(store: &mut SqliteStore, work: impl FnOnce(&mut SqliteStore) -> Result<T>) -> T {
    store.begin().and_then(|()| store.begin_unit(false)).unwrap();
    let result = work(store).unwrap();
    store.end_plain_writes().and_then(|()| store.commit_unit(Timestamp(1), None)).unwrap();
    store.commit().unwrap();
    result
}

struct Simulation {
    writers: [SimulatedWriter; 3],
    witness: SimulatedWriter,
    stream: Vec<StreamMessage>,
    /// The witness's, by place.
    summaries: Vec<Summary>,
    now: u64,
    dice: Dice,
    transcript: Transcript,
}

impl Simulation {
    fn new(seed: u64) -> Simulation {
        let mut dice = Dice::new(seed);
        let rules = Rules { default: dice.pick(&RULES).into(), ..Rules::default() };
        // In every other history, one writer merges as release 0.5.0 does, while the others list conflicts already.
        let last = Rules { lists_conflicts: seed.is_multiple_of(2), ..rules.clone() };
        Simulation {
            writers: [(0, &rules), (1, &rules), (2, &last)]
                .map(|(slot, rules)| SimulatedWriter::new(slot, rules)),
            witness: SimulatedWriter::new(3, &rules),
            stream: Vec::new(),
            summaries: vec![Summary::default()],
            now: 0,
            dice,
            transcript: Transcript { seed, lines: vec![format!("{:?}", rules.default)] },
        }
    }

    fn note(&mut self, who: usize, what: impl std::fmt::Display) {
        self.transcript.lines.push(format!("w{who}: {what}"));
    }

    fn tick(&mut self) -> u64 {
        self.now += 1;
        self.now
    }

    /// One transaction of a client. Returns whether it has changed anything.
    fn write(&mut self, who: usize, generators: &[Generator]) -> bool {
        let (at, has_keys) = (Timestamp(self.tick()), !self.dice.once_in(5));
        let (writer, lines) = (&mut self.writers[who], &mut self.transcript.lines);
        let (before, noted) = (writer.store.position(), lines.len());
        writer.store.db().execute_batch(&format!("PRAGMA foreign_keys = {has_keys}")).unwrap();
        writer.store.begin().and_then(|()| writer.store.begin_unit(true)).unwrap();
        let ran = generators.iter().try_for_each(|generate| {
            let sql = generate(&mut self.dice, &writer.store);
            lines.push(format!("w{who}: {sql}; -- at {}, foreign keys {has_keys}", at.0));
            match run(&mut writer.store, sql) {
                Ok(_) => {}
                Err(StatementFailure::Statement(error)) => {
                    lines.push(format!("  -- {}", error.message()))
                }
                Err(StatementFailure::Unit(error) | StatementFailure::Transaction(error)) => {
                    return Err(error);
                }
            }
            Ok(())
        });
        if let Err(error) = ran.and_then(|()| writer.commit_client(at)) {
            assert_ne!(error.code(), codes::MERGE_STATE_BROKEN, "{error}");
            writer.store.rollback().unwrap();
        }
        let has_written = writer.store.position() != before;
        if !has_written {
            lines.truncate(noted);
        }
        has_written
    }

    fn append(&mut self, message: StreamMessage) {
        self.witness.merge(std::slice::from_ref(&message));
        self.summaries.push(self.witness.merger.progress.summary);
        self.stream.push(message);
    }

    fn publish(&mut self, who: usize, bytes: usize) {
        for batch in self.writers[who].merging(|merger, store| merger.outgoing(store, bytes)).0 {
            self.note(who, format!("publishes message {}", self.stream.len() + 1));
            self.append(StreamMessage::Batch(unpack(&batch).unwrap()));
        }
    }

    fn beat(&mut self, who: usize) {
        self.publish(who, usize::MAX);
        let now = self.tick();
        let mut beat = self.writers[who].merger.beat(now, now);
        beat.removes.extend(self.dice.once_in(4).then(|| format!("w{}", (who + 1) % 3)));
        self.append(StreamMessage::Beat(beat));
    }

    fn merge(&mut self, who: usize, most: usize) {
        let from = self.writers[who].place;
        let to = from.saturating_add(most).min(self.stream.len());
        self.note(who, format_args!("merges up to {to}"));
        self.writers[who].merger.stamps.most_bytes = [0, 200, usize::MAX][who];
        self.writers[who].merge(&self.stream[from..to]);
        let SimulatedWriter { store, merger, .. } = &self.writers[who];
        if to == self.stream.len() && merger.unconfirmed.is_empty() {
            let witness = &self.witness.store;
            assert_same(&contents(store), &contents(witness), "the rows");
            assert_eq!(store.users_digest(), witness.users_digest(), "the digest");
            let conflicts = match self.writers[2].rules.lists_conflicts {
                true => "SELECT * FROM syncline_version",
                false => "SELECT * FROM syncline_version WHERE key >= 0",
            };
            for sql in ["SELECT key FROM syncline_rejected", conflicts] {
                assert_eq!(rows(store, sql), rows(witness, sql), "{sql}");
            }
        }
        assert_eq!(merger.progress.summary, self.summaries[to], "the summary");
    }

    /// Takes over the confirmed state of the next writer, if that is further.
    fn reload(&mut self, who: usize) {
        let [writer, source] = self.writers.get_disjoint_mut([who, (who + 1) % 3]).unwrap();
        if source.place > writer.place {
            self.transcript.lines.push(format!("w{who}: reloads"));
            assert!(writer.reload(source));
        }
    }

    fn settle(&mut self) {
        (0..3).for_each(|who| self.beat(who));
        (0..3).for_each(|who| self.merge(who, usize::MAX));
        assert!(self.writers.iter().all(|writer| writer.merger.unconfirmed.is_empty()));
        // SQLite cannot check a foreign key whose parent has no fitting key. It also mistakes a unique index on (a, a)
        // for the key (a, b).
        let sql = "SELECT count(*) FROM pragma_foreign_key_check \
            WHERE parent COLLATE NOCASE IN (SELECT name FROM sqlite_schema WHERE type = 'table') \
            AND NOT EXISTS (SELECT 1 FROM pragma_index_list(parent) AS i, pragma_index_info(i.name) AS c \
                WHERE i.[unique] AND c.cid >= 0 GROUP BY i.name, c.cid HAVING count(*) > 1)";
        let orphans = self.witness.store.db().query_i64(sql, &[]);
        assert!(!matches!(orphans, Ok(Some(1..))), "a foreign key is broken");
    }

    fn turn(&mut self, write: Generator, step_every: usize) {
        let (who, count) = (self.dice.below(3), 1 + self.dice.below(3));
        match self.dice.below(40) {
            0 => self.settle(),
            1 => self.reload(who),
            2 => {
                self.note(who, "restarts");
                let writer = &mut self.writers[who];
                writer.merger = in_unit(&mut writer.store, |store| load(store, &writer.rules));
            }
            3 | 4 => self.beat(who),
            5..=10 => self.publish(who, 1),
            11..=17 => self.merge(who, count),
            18 if step_every < 1000 => drop(self.write(who, &REBUILD)),
            _ => {
                let generator = |_| {
                    if self.dice.once_in(step_every) { random::steps::statement } else { write }
                };
                let generators: Vec<Generator> = (0..count).map(generator).collect();
                self.write(who, &generators);
            }
        }
    }
}

/// Returns how many transactions the stream had, and how many of them are held.
fn simulate(seed: u64) -> (u64, u64) {
    let mut simulation = Simulation::new(seed);
    simulation.settle();
    let write = if seed.is_multiple_of(2) {
        for _ in 0..1 + simulation.dice.below(3) {
            assert!((0..200).any(|_| simulation.write(0, &[random::tables::create])));
        }
        random::rows::statement
    } else {
        assert!((0..20).any(|_| simulation.write(0, &LINKED_TABLES)));
        linked_write
    };
    simulation.settle();
    let step_every = simulation.dice.pick(&[3, 10, 1000]);
    (0..120).for_each(|_| simulation.turn(write, step_every));
    simulation.settle();
    assert_replicates(&mut simulation.writers[0].store);
    let SimulatedWriter { store, merger, .. } = &simulation.witness;
    (merger.progress.summary.count, store.row_count(state::REJECTED))
}

/// Neither writer has read the stream. The transfer builds on an insert that is held, so none of it may apply.
#[test]
fn a_new_writer_uses_the_current_rules_before_it_reaches_the_stream() {
    let create: Generator = |_, _| "CREATE TABLE t (id INTEGER PRIMARY KEY, balance INT)".into();
    let open: Generator = |_, _| "INSERT INTO t VALUES (1, 100)".into();
    let open_second: Generator = |_, _| "INSERT INTO t VALUES (2, 0)".into();
    let transfer: Generator = |_, _| "UPDATE t SET balance = balance + iif(id = 1, -5, 5)".into();
    let mut simulation = Simulation::new(0);
    simulation.writers.iter_mut().for_each(|writer| writer.rules = Rules::default());
    for (who, statement) in
        [(1, create), (1, open), (1, open_second), (1, transfer), (0, create), (0, open)]
    {
        assert!(simulation.write(who, &[statement]));
    }
    simulation.settle();
    let store = &simulation.witness.store;
    assert_eq!(rows(store, "SELECT * FROM t"), rows(store, "VALUES (1, 100), (2, 0)"));
    assert_eq!(store.row_count(state::REJECTED), 2);
}

impl Simulation {
    /// Three writers without chosen rules, which all have 10 lamps in stock.
    fn of_shop() -> Simulation {
        let mut simulation = Simulation::new(0);
        simulation.writers.iter_mut().for_each(|writer| writer.rules = Rules::default());
        assert!(
            simulation.write(0, &[|_, _| "CREATE TABLE t (id INTEGER PRIMARY KEY, stock)".into()])
        );
        assert!(simulation.write(0, &[|_, _| "INSERT INTO t VALUES (1, 10)".into()]));
        simulation.settle();
        simulation
    }

    fn sell_at_two_writers(&mut self) {
        assert!(self.write(0, &[|_, _| "UPDATE t SET stock = stock - 3".into()]));
        assert!(self.write(1, &[|_, _| "UPDATE t SET stock = stock - 2".into()]));
        (0..2).for_each(|who| self.publish(who, usize::MAX));
    }

    /// The row's key, the value that shows, and the others, of each conflict.
    fn listed(&mut self) -> Vec<String> {
        let describe = |row: &Vec<Value>| {
            let Value::Blob(bytes) = &row[1] else { panic!("{row:?} is no conflict") };
            let state::CellConflict { key, shown, others, .. } = state::decode(bytes).unwrap();
            let others: Vec<_> = others.into_iter().map(|it| it.value).collect();
            format!("{key:?} {:?} {others:?}", shown.value).replace("Integer", "")
        };
        let rows = self.witness.store.scan_rows(state::CONFLICTS, None, 10).unwrap();
        rows.iter().map(describe).collect()
    }
}

#[test]
fn a_value_that_loses_without_a_chosen_rule_is_listed_until_it_expires() {
    let mut simulation = Simulation::of_shop();
    simulation.sell_at_two_writers();
    simulation.settle();
    assert_eq!(simulation.listed(), ["[(1)] (8) [(7)]"]);
    simulation.now += LIFETIME.as_micros() as u64 / 2;
    simulation.settle();
    assert_eq!(simulation.listed().len(), 1);
    simulation.now += LIFETIME.as_micros() as u64;
    simulation.settle();
    assert!(simulation.listed().is_empty());
}

/// Writer 2 changes the row before it has merged the conflict. A chosen `versions` would hold that.
#[test]
fn a_conflict_that_expires_follows_its_row_and_holds_nothing() {
    let mut simulation = Simulation::of_shop();
    assert!(simulation.write(2, &[|_, _| "UPDATE t SET id = 2".into()]));
    simulation.sell_at_two_writers();
    simulation.settle();
    assert_eq!(simulation.listed(), ["[(2)] (8) [(7)]"]);
    assert!(simulation.write(2, &[|_, _| "DELETE FROM t".into()]));
    simulation.settle();
    assert!(simulation.listed().is_empty());
    assert_eq!(simulation.witness.store.row_count(state::REJECTED), 0);
}

#[test]
fn conflicts_that_expire_are_listed_once_the_last_writer_is_upgraded() {
    let mut simulation = Simulation::of_shop();
    let now = simulation.tick();
    let mut beat = simulation.writers[2].merger.beat(now, now);
    beat.capabilities = Capabilities::RELEASE_0_5;
    simulation.append(StreamMessage::Beat(beat));
    simulation.sell_at_two_writers();
    simulation.settle();
    assert!(simulation.listed().is_empty());
    simulation.sell_at_two_writers();
    simulation.settle();
    assert_eq!(simulation.listed(), ["[(1)] (6) [(5)]"]);
}

/// The old rules give an existing row NULL where the default is a bare word. A writer of an earlier release may have
/// merged the same batch, so that must stay.
#[test]
fn an_old_batch_changes_the_schema_as_its_release_did() {
    let old_steps: [Generator; 6] = [
        |_, _| "CREATE TABLE t (id TEXT NOT NULL PRIMARY KEY)".into(),
        |_, _| "CREATE TABLE gone (id TEXT NOT NULL PRIMARY KEY)".into(),
        |_, _| "INSERT INTO t VALUES ('x')".into(),
        |_, _| "ALTER TABLE t ADD a INT DEFAULT 7".into(),
        |_, _| "ALTER TABLE t ADD b TEXT DEFAULT word".into(),
        |_, _| "DROP TABLE gone".into(),
    ];
    let mut simulation = Simulation::new(0);
    for step in old_steps {
        assert!(simulation.write(0, &[step]));
        let writer = &mut simulation.writers[0];
        for packed in writer.merging(|merger, store| merger.outgoing(store, usize::MAX)).0 {
            let batch = unpack(&packed).unwrap();
            let old = WriterBatch { sight: None, has_revised_rules: false, ..batch };
            simulation.append(StreamMessage::Batch(old));
        }
        simulation.settle();
    }
    assert!(simulation.write(1, &[|_, _| "ALTER TABLE t ADD c TEXT DEFAULT word".into()]));
    simulation.settle();
    let store = &simulation.witness.store;
    assert_eq!(rows(store, "SELECT * FROM t"), rows(store, "VALUES ('x', 7, NULL, 'word')"));
    assert_eq!(store.row_count(state::REJECTED), 0);
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn writers_end_as_the_witness_of_their_stream() {
    let seeds = match (seed_asked_for(), is_long()) {
        (first, true) => (first.unwrap_or(0)..).take(3000).collect(),
        (Some(seed), false) => vec![seed],
        (None, false) => (0..sized(5, 100, 100)).chain(RARE_SEEDS).collect(),
    };
    let (merged, held): (Vec<_>, Vec<_>) = seeds.into_iter().map(simulate).unzip();
    // The share of held transactions says something about the generator only over several seeds.
    if merged.len() == 1 {
        return;
    }
    let [merged, held] = [merged, held].map(|counts| counts.iter().sum::<u64>());
    assert!(held > 0 && merged > 2 * held, "{held} of {merged} transactions are held");
}
