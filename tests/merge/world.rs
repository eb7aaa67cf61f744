//! Three writers and a stream, moved one event at a time.

use crate::change::Value;
use crate::memory::{COUNTER, CUSTOMER, Memory, NAMES, Rows, VISIT, values};
use crate::merge::merger::Merger;
use crate::merge::message::{
    Operation, StreamMessage, TransactionId, WriterBatch, WriterTransaction,
};
use crate::merge::packing::unpack;
use crate::merge::reload::{confirmed_state, obstacle};
use crate::merge::state::{
    self, CONFLICTS, ORIGINS, OUTBOX, RECENT, REJECTED, Rejected, STAMPS, UNDO, rejected_id,
};
use crate::merge::tables::Tables;
use crate::merge::{Rule, Rules};
use crate::twin::{Edit, Twin, edit, has_orphan, keeps_unique_and_check};

/// What a client asks for: a table and an id first.
#[derive(Debug, Clone, Copy)]
pub enum Sql {
    /// With a mail, or a customer.
    Insert(usize, i64, i64),
    /// Cascades.
    Delete(usize, i64),
    /// A column and its value; -1 for one that no other write has.
    Set(usize, i64, usize, i64),
    Add(usize, i64, i64),
    SwapMails(i64, i64),
}

impl Sql {
    fn edits(self, rows: &Rows, fresh: i64) -> Option<Vec<Edit>> {
        let with = |row: &Vec<i64>, column: usize, value| {
            [&row[..column], &[value], &row[column + 1..]].concat()
        };
        let set = |table, row: &Vec<i64>, column, value| {
            (table, Some(row.clone()), Some(with(row, column, value)))
        };
        Some(match self {
            Sql::Insert(CUSTOMER, id, mail) => {
                vec![(CUSTOMER, None, Some(vec![id, fresh, mail, 10, 0, 0]))]
            }
            Sql::Insert(_, id, customer) => {
                vec![(VISIT, None, Some(vec![id, customer, id % 2, customer % 2]))]
            }
            Sql::Delete(table, id) => {
                let goes = |(key, row): &(&(usize, i64), &Vec<i64>)| {
                    **key == (table, id) || (table, key.0, row[1]) == (CUSTOMER, VISIT, id)
                };
                rows.iter()
                    .filter(goes)
                    .map(|(key, row)| (key.0, Some(row.clone()), None))
                    .collect()
            }
            Sql::Set(table, id, column, value) => vec![set(
                table,
                rows.get(&(table, id))?,
                column,
                if value < 0 { fresh } else { value },
            )],
            Sql::Add(COUNTER, id, amount) if !rows.contains_key(&(COUNTER, id)) => {
                vec![(COUNTER, None, Some(vec![id, amount]))]
            }
            Sql::Add(table, id, amount) => {
                let (row, column) = (rows.get(&(table, id))?, if table == COUNTER { 1 } else { 3 });
                vec![set(table, row, column, row[column] + amount)]
            }
            Sql::SwapMails(one, other) => {
                let (a, b) = (
                    rows.get(&(CUSTOMER, one))?,
                    rows.get(&(CUSTOMER, other)).filter(|_| one != other)?,
                );
                vec![
                    set(CUSTOMER, a, 2, 0),
                    set(CUSTOMER, b, 2, a[2]),
                    set(CUSTOMER, &with(a, 2, 0), 2, b[2]),
                ]
            }
        })
    }
}

fn held(tables: &Memory) -> Vec<&[u8]> {
    let values = tables.table(REJECTED).values().map(|row| match &row[1] {
        Value::Blob(encoded) => Rejected::without_reason(encoded),
        other => panic!("{other:?} is held"),
    });
    values.collect()
}

/// What survives a writer's process: its tables, and the commits that are not in the outbox yet.
#[derive(Clone)]
struct Disk {
    tables: Memory,
    log: WriterBatch,
    version: u64,
}

struct Writer {
    disk: Disk,
    backup: Disk,
    merger: Merger,
    tag: u64,
    clock: u64,
}

pub struct World {
    writers: Vec<Writer>,
    /// Each message with a number that is used once.
    stream: Vec<(u64, StreamMessage)>,
    /// The twin before each message, and after the last. Empty once the stream has lost what a writer had read.
    twins: Vec<Twin>,
    acknowledged: Vec<(TransactionId, u64, Vec<Edit>)>,
    /// Those that a restore may have taken.
    excused: Vec<TransactionId>,
    rules: Rules,
    now: u64,
    /// By how much the last writer's clock is behind.
    pub skew: u64,
    pub undoing_rounds: usize,
    pub reloads: usize,
}

impl World {
    /// Customers 1 and 2 with the mails 1 and 2, and a visit of customer 1.
    pub fn new() -> World {
        let mut twin = Twin::default();
        twin.rows = Rows::from([
            ((CUSTOMER, 1), vec![1, 1, 1, 10, 0, 0]),
            ((CUSTOMER, 2), vec![2, 2, 2, 10, 0, 0]),
            ((VISIT, 1), vec![1, 1, 1, 1]),
        ]);
        let columns = [
            ("customer.stock", "sum"),
            ("customer.note", "versions"),
            ("customer.tags", "fold"),
            ("counter.hits", "sum"),
        ];
        let rules = Rules {
            columns: columns.map(|(name, rule)| (name.into(), Rule::from(rule))).into(),
            ..Rules::default()
        };
        let disk =
            Disk { tables: Memory::new(&twin.rows), log: WriterBatch::default(), version: 0 };
        let writers = (0..3)
            .map(|_| Writer {
                disk: disk.clone(),
                backup: disk.clone(),
                merger: Merger::default(),
                tag: 0,
                clock: 0,
            })
            .collect();
        let (stream, acknowledged, excused) = Default::default();
        let mut world = World {
            writers,
            stream,
            twins: vec![twin],
            acknowledged,
            excused,
            rules,
            now: 1000,
            skew: 0,
            undoing_rounds: 0,
            reloads: 0,
        };
        (0..3).for_each(|w| world.restart(w));
        (0..3).for_each(|w| world.beat(w, None));
        world
    }

    fn tick(&mut self) -> u64 {
        self.now += 1;
        self.now
    }

    fn stamp(&mut self, w: usize) -> u64 {
        let (wall, writer) =
            (self.tick() - if w == 2 { self.skew } else { 0 }, &mut self.writers[w]);
        writer.clock = wall.max(writer.clock.max(writer.merger.clock()) + 1);
        writer.clock
    }

    /// Does nothing if the writer's database refuses it.
    pub fn write(&mut self, w: usize, statements: &[Sql]) {
        let (mut rows, mut edits) = (self.writers[w].disk.tables.rows(), Vec::new());
        for statement in statements {
            let made = statement.edits(&rows, self.tick() as i64).filter(|made| !made.is_empty());
            let Some(made) =
                made.filter(|made| made.iter().all(|it| edit(&mut rows, it)) && !has_orphan(&rows))
            else {
                return;
            };
            edits.extend(made);
        }
        let (at, Writer { disk, tag, .. }, mut operations) =
            (self.stamp(w), &mut self.writers[w], Vec::new());
        for (table, before, after) in &edits {
            let (name, [before, after]) =
                (NAMES[*table], [before, after].map(|row| Some(values(*table, row.as_ref()?))));
            disk.tables.put(name, before.as_deref(), after.as_deref()).unwrap();
            let table = disk.log.declare(
                name,
                &disk.tables.layout(name).unwrap().unwrap().columns,
                &self.rules,
            );
            operations.push(Operation::Row { table, before, after });
        }
        disk.version += 1;
        let id = TransactionId { tag: *tag, version: disk.version };
        disk.log.transactions.push(WriterTransaction { id, at, operations });
        self.acknowledged.push((id, at, edits));
    }

    /// One commit of the writer's thread.
    fn commit<T>(
        &mut self,
        w: usize,
        work: impl FnOnce(&mut Merger, &mut Memory) -> crate::error::Result<T>,
    ) -> T {
        let Writer { disk, merger, .. } = &mut self.writers[w];
        // The first writer spills all its stamps, the second some, and the third none.
        merger.stamps.most_bytes = [0, 80, usize::MAX][w];
        merger.enqueue(&mut disk.tables, std::mem::take(&mut disk.log)).unwrap();
        let result = work(merger, &mut disk.tables).unwrap();
        disk.version += 1;
        merger.save(&mut disk.tables, disk.version).unwrap();
        result
    }

    pub fn append(&mut self, message: StreamMessage) {
        if let Some(mut twin) = self.twins.last().cloned() {
            twin.read(&message);
            self.twins.push(twin);
        }
        let number = self.tick();
        self.stream.push((number, message));
    }

    /// Returns what it published, or would have.
    pub fn publish(&mut self, w: usize, arrives: bool) -> Vec<StreamMessage> {
        let (encoded, _) = self.commit(w, |merger, tables| merger.outgoing(tables, usize::MAX));
        let messages: Vec<_> =
            encoded.iter().map(|bytes| StreamMessage::Batch(unpack(bytes).unwrap())).collect();
        messages.iter().filter(|_| arrives).for_each(|message| self.append(message.clone()));
        messages
    }

    pub fn beat(&mut self, w: usize, removes: Option<usize>) {
        self.publish(w, true);
        let (id, at) = (self.tick(), self.stamp(w));
        let mut beat = self.writers[w].merger.beat(id, at);
        beat.removes.extend(removes.map(|other| other.to_string()));
        self.append(StreamMessage::Beat(beat));
    }

    /// Where the writer reads on; none if the stream has lost its place.
    fn place(&self, w: usize) -> Option<usize> {
        let Ok(last) = state::decode::<u64>(&self.writers[w].merger.progress.bookmark) else {
            return Some(0);
        };
        self.stream.iter().position(|(number, _)| *number == last).map(|place| place + 1)
    }

    pub fn read(&mut self, w: usize, most: usize) {
        let place = self.place(w);
        let (numbers, messages): (Vec<_>, Vec<_>) =
            self.stream[place.unwrap_or(0)..].iter().take(most).cloned().unzip();
        let Some(last) = numbers.last() else { return };
        self.commit(w, |merger, tables| {
            if place.is_none() {
                merger.restart();
            }
            merger.progress.bookmark = state::encode(last);
            merger.round(tables, &messages)
        });
        self.undoing_rounds += usize::from(self.writers[w].merger.undone_bytes > 0);
        self.check(w);
    }

    /// Under its unconfirmed transactions a writer has the twin's rows. Its own additions to a counter always show.
    fn check(&self, w: usize) {
        let (Writer { disk, merger, .. }, Some(twin)) =
            (&self.writers[w], self.place(w).and_then(|place| self.twins.get(place)))
        else {
            return;
        };
        let (shown, mut tables) = (disk.tables.rows(), disk.tables.clone());
        assert!(keeps_unique_and_check(&shown) && !has_orphan(&shown), "a constraint is broken");
        confirmed_state(&mut tables).unwrap();
        assert_eq!(tables.rows(), twin.rows, "writer {w} and the twin");
        assert!(
            tables.table(REJECTED).keys().map(|key| &key.0).eq(&twin.held),
            "writer {w} and the twin hold other transactions"
        );
        let is_pending =
            |id: &TransactionId| id.tag == self.writers[w].tag && !merger.progress.knows(*id);
        let mut own = self
            .acknowledged
            .iter()
            .filter(|(id, at, _)| is_pending(id) && *at > merger.progress.horizon);
        if own.any(|(.., edits)| matches!(&edits[..], [(COUNTER, None, Some(row))] if row[0] == 9))
        {
            assert!(
                shown.get(&(COUNTER, 9)) > twin.rows.get(&(COUNTER, 9)),
                "an unconfirmed write does not show"
            );
        }
    }

    pub fn restart(&mut self, w: usize) {
        let (tag, writer) = (self.tick(), &mut self.writers[w]);
        (writer.merger, writer.tag, writer.clock) =
            (Merger::load(&mut writer.disk.tables).unwrap(), tag, 0);
        writer.merger.cursor.name = w.to_string();
        self.commit(w, |_, _| Ok(()));
    }

    pub fn back_up(&mut self, w: usize) {
        self.writers[w].backup = self.writers[w].disk.clone();
    }

    /// Also stands for the promotion of a follower that lacks the last commits.
    pub fn restore(&mut self, w: usize) {
        let writer = &mut self.writers[w];
        let (since, progress) = (writer.backup.version, &writer.merger.progress);
        self.excused.extend(
            self.acknowledged
                .iter()
                .map(|it| it.0)
                .filter(|id| id.version > since && !progress.knows(*id)),
        );
        writer.disk = writer.backup.clone();
        self.restart(w);
    }

    pub fn lose_tail(&mut self, count: usize) {
        self.stream.truncate(self.stream.len().saturating_sub(count).max(3));
        self.twins.clear();
    }

    /// Does nothing where only an operator may.
    pub fn reload(&mut self, w: usize, source: usize) {
        self.commit(source, |_, _| Ok(()));
        let mut copy = self.writers[source].disk.tables.clone();
        let theirs = confirmed_state(&mut copy).unwrap();
        if obstacle(&self.writers[w].merger.progress, &theirs).is_none() {
            self.commit(w, |merger, tables| merger.reload(tables, &mut copy, theirs));
            self.check(w);
        }
    }

    fn is_at_rest(&self) -> bool {
        let is_clean = |writer: &Writer| {
            [RECENT, STAMPS, OUTBOX, UNDO]
                .iter()
                .all(|table| writer.disk.tables.table(table).is_empty())
        };
        self.writers.iter().all(|writer| {
            is_clean(writer)
                && writer.merger.progress.summary == self.writers[0].merger.progress.summary
        })
    }

    /// Lets all writers exchange until no state is left, and checks the result. Returns how much is held.
    pub fn finish(&mut self) -> usize {
        for turn in 0.. {
            assert!(turn < 60, "the writers do not come to rest");
            (0..3).for_each(|w| self.beat(w, None));
            for w in 0..3 {
                self.read(w, usize::MAX);
                let ahead = self.writers[w]
                    .merger
                    .agreement
                    .ahead()
                    .filter(|other| other.differs_for_long());
                if let Some(source) = ahead
                    .max_by_key(|other| other.beat.summary)
                    .map(|other| other.beat.writer.parse().unwrap())
                {
                    assert!(
                        self.twins.is_empty(),
                        "writers differ although the stream lost nothing"
                    );
                    self.reloads += 1;
                    self.reload(w, source);
                }
            }
            if self.is_at_rest() {
                break;
            }
        }
        let first = &self.writers[0].disk.tables;
        for table in NAMES.into_iter().chain([CONFLICTS, ORIGINS]) {
            self.writers.iter().for_each(|other| {
                assert_eq!(other.disk.tables.table(table), first.table(table), "{table}")
            });
        }
        self.writers.iter().for_each(|other| assert_eq!(held(&other.disk.tables), held(first)));
        assert!(keeps_unique_and_check(&first.rows()) && !has_orphan(&first.rows()));
        self.check_acknowledged();
        first.table(REJECTED).len()
    }

    /// Each name that was written shows, is held, or was replaced by a write that is newer or had seen it.
    fn check_acknowledged(&self) {
        let Writer { disk, merger, .. } = &self.writers[0];
        let (rows, name) =
            (disk.tables.rows(), |row: &Option<Vec<i64>>| row.as_ref().map(|row| (row[0], row[1])));
        let mut names = Vec::new();
        for (id, at, edits) in &self.acknowledged {
            assert!(merger.progress.knows(*id) || self.excused.contains(id), "{id:?} is lost");
            let is_held = disk.tables.table(REJECTED).contains_key(&(rejected_id(*id), Vec::new()));
            let renames = edits.iter().filter(|it| {
                it.0 == CUSTOMER && name(&it.1) != name(&it.2) && merger.progress.knows(*id)
            });
            names.extend(renames.map(|it| (*at, is_held, name(&it.1), name(&it.2))));
        }
        for (i, (at, is_held, _, written)) in names.iter().enumerate() {
            let Some((id, value)) = written.filter(|_| !is_held) else { continue };
            let is_overtaken =
                names.iter().enumerate().any(|(j, (other_at, is_held, old, new))| {
                    let ids = [old, new].map(|it| it.map(|(id, _)| id));
                    let is_moved = ids[0].zip(ids[1]).is_some_and(|(from, to)| from != to);
                    ids.contains(&Some(id))
                        && (is_moved
                            || (j != i
                                && (other_at >= at
                                    || old == written
                                    || (new.is_none() && *is_held))))
                });
            assert!(
                is_overtaken || rows.get(&(CUSTOMER, id)).is_some_and(|row| row[1] == value),
                "the name {value} is lost"
            );
        }
    }
}
