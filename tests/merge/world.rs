//! Three writers and a stream, moved one event at a time.

use std::collections::{BTreeMap, BTreeSet};

use crate::account::{Account, Acknowledged};
use crate::change::Value;
use crate::change::capability::{Capabilities, Capability};
use crate::memory::{COUNTER, CUSTOMER, Memory, NAMES, Rows, VISIT, number, values};
use crate::merge::merger::Merger;
use crate::merge::message::{
    Evidence, Operation, RuleSupport, StreamMessage, TransactionId, WriterBatch, WriterTransaction,
};
use crate::merge::outbox::{CURSOR_KEY, OwnCursor};
use crate::merge::packing::{pack, unpack};
use crate::merge::progress::{PROGRESS_KEY, Progress};
use crate::merge::reload::confirmed_state;
use crate::merge::stamps::RowStamps;
use crate::merge::state::{
    self, CONFLICTS, CellConflict, DISCARDED, ORIGINS, OUTBOX, RECENT, REJECTED, Rejected, STAMPS,
    UNDO, WRITERS, rejected_id,
};
use crate::merge::tables::Tables;
use crate::merge::{Rule, Rules};
use crate::twin::{
    Edit, MOST_AHEAD, Twin, Version, edit, edits, has_orphan, keeps_unique_and_check,
};

/// Times, and the values that no other write has, lie above this.
pub const FIRST_TIME: u64 = 1000;
/// The name and origin of each [`Sql::InsertGuest`].
pub const GUEST: i64 = 7;

/// What a client asks for: a table and an id first.
#[derive(Debug, Clone, Copy)]
pub enum Sql {
    /// With a mail, or a customer.
    Insert(usize, i64, i64),
    /// A customer that is the same row at each writer.
    InsertGuest(i64),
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
                vec![(CUSTOMER, None, Some(vec![id, fresh, mail, 10, 0, 0, fresh]))]
            }
            Sql::InsertGuest(id) => {
                vec![(CUSTOMER, None, Some(vec![id, GUEST, 0, 10, 0, 0, GUEST]))]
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

/// Removes what 0.2.0 does not write from a writer's state.
fn remove_annexes(tables: &mut Memory) {
    for table in [WRITERS, RECENT, STAMPS] {
        for row in tables.scan(table, None, usize::MAX).unwrap() {
            let Value::Blob(bytes) = &row[1] else { unreachable!() };
            let plain = match (table, number(&row[0]) as u64) {
                (WRITERS, PROGRESS_KEY) => encode_again::<Progress>(bytes),
                (WRITERS, CURSOR_KEY) => encode_again::<OwnCursor>(bytes),
                (WRITERS, _) => continue,
                (RECENT, _) => encode_again::<Vec<(Vec<u8>, RowStamps)>>(bytes),
                _ => encode_again::<RowStamps>(bytes),
            };
            tables.put(table, Some(&row), Some(&[row[0].clone(), Value::Blob(plain)])).unwrap();
        }
    }
}

fn encode_again<T: serde::Serialize + serde::de::DeserializeOwned>(bytes: &[u8]) -> Vec<u8> {
    state::encode(&state::decode::<T>(bytes).unwrap())
}

/// The values that lost, by the customer's id.
fn conflicts(tables: &Memory) -> BTreeMap<i64, Vec<i64>> {
    let decode = |row: &Vec<Value>| {
        let Value::Blob(bytes) = &row[1] else { unreachable!() };
        let conflict: CellConflict = state::decode(bytes).unwrap();
        (number(&conflict.key[0]), conflict.others.iter().map(|it| number(&it.value)).collect())
    };
    tables.table(CONFLICTS).values().map(decode).collect()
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
    /// Its beats are those of an earlier release.
    is_old: bool,
}

/// The rules that a batch names.
#[derive(Clone, Copy, PartialEq)]
enum BatchRules {
    /// Those of 0.2.0.
    Legacy,
    /// Those of 0.3.0.
    Unrevised,
    Current,
}

impl BatchRules {
    /// Stores a batch as the release with these rules did. The product makes only current ones.
    fn rewrite_outbox(self, tables: &mut Memory, number: u64) {
        if self == BatchRules::Current {
            return;
        }
        for row in tables.scan(OUTBOX, Some(&[Value::Integer(number as i64 - 1)]), 1).unwrap() {
            let Value::Blob(bytes) = &row[1] else { unreachable!() };
            let mut batch = WriterBatch { has_revised_rules: false, ..unpack(bytes).unwrap() };
            if self == BatchRules::Legacy {
                batch.sight = None;
            }
            let old = [row[0].clone(), Value::Blob(pack(&batch))];
            tables.put(OUTBOX, Some(&row), Some(&old)).unwrap();
        }
    }
}

pub struct World {
    writers: Vec<Writer>,
    /// Each message with a number that is used once.
    stream: Vec<(u64, StreamMessage)>,
    /// The twin before each message, and after the last. Empty once the stream has lost what a writer had read.
    twins: Vec<Twin>,
    pub acknowledged: Vec<Acknowledged>,
    /// Those that a restore may have taken.
    excused: Vec<TransactionId>,
    pub rules: Rules,
    /// The rules of a writer's batches until it has read that no writer is old, as releases up to 0.5.0 choose them.
    first_rules: BatchRules,
    /// Whether a batch has had other rules than those of 0.2.0.
    had_current: bool,
    now: u64,
    /// By how much the last writer's clock is behind.
    pub skew: u64,
    /// The writer whose clock is far ahead.
    pub ahead: Option<usize>,
    pub undoing_rounds: usize,
    pub reloads: usize,
    pub replays: usize,
    /// A revived row has values that the account cannot trace.
    pub has_revived: bool,
}

impl World {
    /// Customers 1 and 2 with the mails 1 and 2, and a visit of customer 1.
    pub fn new(is_legacy: bool, together: Option<&str>) -> World {
        let twin = Twin::new(Rows::from([
            ((CUSTOMER, 1), vec![1, 1, 1, 10, 0, 0, 1]),
            ((CUSTOMER, 2), vec![2, 2, 2, 10, 0, 0, 2]),
            ((VISIT, 1), vec![1, 1, 1, 1]),
        ]));
        let columns = [
            ("customer.stock", "sum"),
            ("customer.note", "versions"),
            ("customer.tags", "fold"),
            ("counter.hits", "sum"),
        ];
        let rules = Rules {
            columns: columns.map(|(name, rule)| (name.into(), Rule::from(rule))).into(),
            together: together.into_iter().map(Into::into).collect(),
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
                is_old: is_legacy,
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
            first_rules: if is_legacy { BatchRules::Legacy } else { BatchRules::Current },
            had_current: false,
            ahead: None,
            now: FIRST_TIME,
            skew: 0,
            undoing_rounds: 0,
            reloads: 0,
            replays: 0,
            has_revived: false,
        };
        (0..3).for_each(|w| world.restart(w));
        (0..3).for_each(|w| world.beat(w, None));
        if !is_legacy {
            // Each writer, and its backup, knows the others.
            (0..3).for_each(|w| world.read(w, usize::MAX));
            (0..3).for_each(|w| world.back_up(w));
        }
        world
    }

    /// Writer 2 announces release 0.3.0, so that all batches lack the revised rules.
    pub fn use_unrevised_rules(&mut self) {
        self.first_rules = BatchRules::Unrevised;
        self.writers[2].is_old = true;
        self.exchange();
    }

    fn batch_rules(&self, w: usize) -> BatchRules {
        let is_upgraded = self.writers[w].merger.progress.all_support(Capability::Baseline);
        if is_upgraded { BatchRules::Current } else { self.first_rules }
    }

    fn tick(&mut self) -> u64 {
        self.now += 1;
        self.now
    }

    fn stamp(&mut self, w: usize) -> u64 {
        let (wall, writer) =
            (self.tick() - if w == 2 { self.skew } else { 0 }, &mut self.writers[w]);
        let wall = if self.ahead == Some(w) { wall + 2 * MOST_AHEAD } else { wall };
        writer.clock = wall.max(writer.clock.max(writer.merger.clock()) + 1);
        writer.clock
    }

    /// Does nothing if the writer's database refuses it.
    pub fn write(&mut self, w: usize, statements: &[Sql], mut evidence: Evidence) {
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
        evidence.ignoring.retain(|index| edits.get(*index).is_some_and(|edit| edit.1.is_none()));
        let transaction = WriterTransaction { id, at, operations, evidence };
        disk.log.transactions.push(transaction.clone());
        self.acknowledge(w, &transaction, edits);
    }

    /// Commits an operator's decision. Returns false if the writer's database refuses it.
    pub fn submit(
        &mut self,
        w: usize,
        mut batch: WriterBatch,
        operations: Vec<Operation>,
        evidence: Evidence,
    ) -> bool {
        self.commit(w, |_, _| Ok(()));
        let at = self.stamp(w);
        let batch_rules = self.batch_rules(w);
        let Writer { disk, merger, tag, .. } = &mut self.writers[w];
        let id = TransactionId { tag: *tag, version: disk.version + 1 };
        let transaction = WriterTransaction { id, at, operations, evidence };
        let edits = edits(&batch, &transaction);
        batch.transactions.push(transaction.clone());
        let mut tables = disk.tables.clone();
        if merger.cursor.clone().submit(&mut tables, batch, &merger.progress).is_err() {
            return false;
        }
        batch_rules.rewrite_outbox(&mut tables, merger.cursor.next_batch);
        disk.tables = tables;
        disk.version += 1;
        merger.refresh(&mut disk.tables).unwrap();
        self.acknowledge(w, &transaction, edits);
        true
    }

    pub fn tables(&mut self, w: usize) -> &mut Memory {
        &mut self.writers[w].disk.tables
    }

    fn acknowledge(&mut self, w: usize, transaction: &WriterTransaction, edits: Vec<Edit>) {
        let WriterTransaction { id, at, .. } = *transaction;
        let closes = transaction.operations.iter().filter_map(Operation::closed_entry).collect();
        let rows = self.tables(w).rows();
        let progress = &self.writers[w].merger.progress;
        let batch_rules = self.batch_rules(w);
        let is_current = batch_rules != BatchRules::Legacy;
        self.had_current |= is_current;
        let is_grouped =
            is_current && self.rules.together.iter().any(|it| it.starts_with("customer"));
        let is_ahead = at > MOST_AHEAD;
        let hidden = &self.writers[w].merger.cursor.pending.hidden;
        let own = self.acknowledged.iter().filter(|it| it.writer == w).map(|it| it.id);
        let on_top_of = own.filter(|id| !progress.knows(*id) && !hidden.contains(id)).collect();
        self.acknowledged.push(Acknowledged {
            id,
            writer: w,
            at,
            seen: progress.summary.count,
            ignores: !transaction.evidence.ignoring.is_empty(),
            has_revised_rules: batch_rules == BatchRules::Current,
            is_ahead,
            is_grouped,
            edits,
            rows,
            closes,
            on_top_of,
        });
    }

    /// One commit of the writer's thread.
    pub fn commit<T>(
        &mut self,
        w: usize,
        work: impl FnOnce(&mut Merger, &mut Memory) -> crate::error::Result<T>,
    ) -> T {
        let batch_rules = self.batch_rules(w);
        let Writer { disk, merger, .. } = &mut self.writers[w];
        // The first writer spills all its stamps, the second some, and the third none.
        merger.stamps.most_bytes = [0, 80, usize::MAX][w];
        let number = merger.cursor.next_batch;
        merger.enqueue(&mut disk.tables, std::mem::take(&mut disk.log)).unwrap();
        batch_rules.rewrite_outbox(&mut disk.tables, number);
        let result = work(merger, &mut disk.tables).unwrap();
        disk.version += 1;
        merger.save(&mut disk.tables, disk.version).unwrap();
        result
    }

    pub fn append(&mut self, mut message: StreamMessage) {
        match &mut message {
            StreamMessage::Batch(batch) => batch.arrived = Some(self.now),
            StreamMessage::Beat(beat) => beat.arrived = Some(self.now),
        }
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
        if self.writers[w].is_old {
            beat.capabilities = Capabilities::default();
        }
        if self.batch_rules(w) == BatchRules::Legacy {
            beat.support = RuleSupport::Legacy;
        }
        if self.first_rules != BatchRules::Current {
            beat.weights = None;
        }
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
        if !merger.unconfirmed.is_empty() {
            confirmed_state(&mut tables).unwrap();
        }
        assert_eq!(tables.rows(), twin.rows, "writer {w} and the twin");
        assert!(
            tables.table(REJECTED).keys().map(|key| &key.0).eq(&twin.held),
            "writer {w} and the twin hold other transactions"
        );
        let values = |others: &[Version]| others.iter().map(|it| it.value).collect();
        let listed = twin.conflicts.iter().map(|(key, (_, others))| (key.1, values(others)));
        assert_eq!(
            conflicts(&tables),
            listed.collect(),
            "the conflicts of writer {w} and the twin"
        );

        // Under the current rules, a trigger or a late writer can hold an insert that meets the counter.
        let must_show = |own: &&Acknowledged| {
            own.id.tag == self.writers[w].tag
                && !merger.progress.knows(own.id)
                && own.at > merger.progress.horizon
                && !(self.had_current && merger.cursor.pending.hidden.contains(&own.id))
        };
        let adds = |own: &Acknowledged| {
            let [(COUNTER, None, Some(row))] = &own.edits[..] else { return false };
            // A late insert cannot add, so OR IGNORE joins an equal counter as it joins any equal row.
            let is_late = own.seen < twin.place_horizon;
            let joins = is_late && own.ignores && twin.rows.get(&(COUNTER, 9)) == Some(row);
            row[0] == 9 && !joins
        };
        if self.acknowledged.iter().filter(must_show).any(adds) {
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

    /// Restarts a writer with the other version. Both run this code, so only what it announces changes, and its state
    /// for as long as 0.2.0 would have the same rows.
    pub fn switch_version(&mut self, w: usize) {
        let writer = &mut self.writers[w];
        if writer.is_old && !self.had_current {
            remove_annexes(&mut writer.disk.tables);
        }
        writer.is_old = !writer.is_old;
        self.restart(w);
    }

    /// Restarts a writer with the cursor that 0.3.0 stores, so that it cannot trust its notes.
    pub fn upgrade_from_0_3(&mut self, w: usize) {
        let tables = self.tables(w);
        let cursor = OwnCursor::load(tables).unwrap().unwrap();
        let row = [
            Value::Integer(CURSOR_KEY as i64),
            Value::Blob(state::encode(&(&cursor, &cursor.pending))),
        ];
        tables.put(WRITERS, Some(&row), Some(&row)).unwrap();
        self.restart(w);
    }

    /// Each writer publishes, and then each reads all.
    pub fn exchange(&mut self) {
        (0..3).for_each(|w| self.beat(w, None));
        (0..3).for_each(|w| self.read(w, usize::MAX));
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
                .map(|it| it.id)
                .filter(|id| id.version > since && !progress.knows(*id)),
        );
        writer.disk = writer.backup.clone();
        self.restart(w);
    }

    pub fn lose_tail(&mut self, count: usize) {
        self.stream.truncate(self.stream.len().saturating_sub(count).max(3));
        self.twins.clear();
    }

    /// Does nothing if the source lacks a transaction: the account cannot follow one that is confirmed twice.
    pub fn reload(&mut self, w: usize, source: usize) {
        self.commit(source, |_, _| Ok(()));
        let mut copy = self.writers[source].disk.tables.clone();
        let theirs = confirmed_state(&mut copy).unwrap();
        if self.writers[w].merger.progress.beyond(&theirs).next().is_none() {
            self.commit(w, |merger, tables| merger.reload(tables, &mut copy, theirs));
            self.check(w);
        }
    }

    fn is_at_rest(&self) -> bool {
        let is_clean = |writer: &Writer| {
            let tables = &writer.disk.tables;
            let has_notes = tables.table(WRITERS).keys().any(|key| key.0 < 0);
            [RECENT, STAMPS, OUTBOX, UNDO].iter().all(|table| tables.table(table).is_empty())
                && has_notes != tables.table(REJECTED).is_empty()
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
                    .max_by_key(|other| other.standing())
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
        for table in NAMES.into_iter().chain([CONFLICTS, DISCARDED, ORIGINS]) {
            self.writers.iter().for_each(|other| {
                assert_eq!(other.disk.tables.table(table), first.table(table), "{table}")
            });
        }
        self.writers.iter().for_each(|other| assert_eq!(held(&other.disk.tables), held(first)));
        assert!(keeps_unique_and_check(&first.rows()) && !has_orphan(&first.rows()));
        self.check_acknowledged();
        first.table(REJECTED).len()
    }

    fn check_acknowledged(&self) {
        let Writer { disk, merger, .. } = &self.writers[0];
        for Acknowledged { id, .. } in &self.acknowledged {
            assert!(merger.progress.knows(*id) || self.excused.contains(id), "{id:?} is lost");
        }
        let is_in = |table, id| disk.tables.table(table).contains_key(&(id, None));
        let is_held = |id| is_in(REJECTED, rejected_id(id)) || is_in(DISCARDED, rejected_id(id));
        let merged = self.acknowledged.iter().filter(|it| merger.progress.knows(it.id));
        let mut decided = BTreeSet::new();
        let is_revised = self.first_rules == BatchRules::Current;
        for decision in merged.clone().filter(|it| is_revised && !it.closes.is_empty()) {
            assert!(!is_in(REJECTED, rejected_id(decision.id)), "a decision is held");
            for id in decision.closes.iter().filter(|_| !is_held(decision.id)) {
                assert!(decided.insert(id), "{id} was decided twice");
                assert!(is_in(DISCARDED, *id) && !is_in(REJECTED, *id), "{id} is not closed");
            }
        }
        let account = Account::new(merged.map(|it| (it, is_held(it.id))));
        if self.first_rules == BatchRules::Legacy {
            account.check_keys(&disk.tables.rows());
        } else if !self.has_revived {
            account.check_rows(&disk.tables.rows());
        }
    }
}

/// With `SYNCLINE_TRACE` set, a failure prints the stream and the state of each writer.
impl Drop for World {
    fn drop(&mut self) {
        if !std::thread::panicking() || std::env::var_os("SYNCLINE_TRACE").is_none() {
            return;
        }
        for (_, message) in &self.stream {
            match message {
                StreamMessage::Beat(beat) => eprintln!(
                    "{} at {}: beat {:?}, saw {}, removes {:?}",
                    beat.writer, beat.at, beat.support, beat.summary.count, beat.removes
                ),
                StreamMessage::Batch(batch) => {
                    eprintln!("{} saw {} and {:?}", batch.writer, batch.seen, batch.sight);
                    for it in &batch.transactions {
                        let Evidence { ignoring, fired, .. } = &it.evidence;
                        eprintln!("  {:?} at {}: {:?}", it.id, it.at, edits(batch, it));
                        eprintln!("    ignoring {ignoring:?}, fired {fired:?}");
                    }
                }
            }
        }
        for (w, Writer { disk, merger, .. }) in self.writers.iter().enumerate() {
            let left = [RECENT, STAMPS, OUTBOX, UNDO].map(|table| disk.tables.table(table).len());
            eprintln!(
                "{w} has {:?}, {:?}, state {left:?}",
                disk.tables.rows(),
                merger.progress.summary
            );
            for row in disk.tables.table(REJECTED).values() {
                let Value::Blob(bytes) = &row[1] else { continue };
                let Rejected { reason, batch, .. } = state::decode(bytes).unwrap();
                eprintln!("  holds {:?}: {reason}", batch.transactions[0].id);
            }
        }
    }
}
