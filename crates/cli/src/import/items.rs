//! Packs statements and rows into transactions of a given size.
//!
//! A source yields the same items in the same order on every read, so a checkpoint is an item count and a hash of those
//! items. Resuming skips that many items and compares the hash. This detects a different file or a change before the
//! checkpoint, while the user may still correct what follows it.
//!
//! Checkpoints do not depend on transaction boundaries, so the batch size may change between runs, and a
//! transaction that a node or a proxy refuses as too large can be split.

use std::fmt;
use std::str::FromStr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use syncline_api::client::{Arguments, PlainArguments, Transaction};
use syncline_base::change::{ValueRef, quoted};
use syncline_base::codes;
use tokio::sync::mpsc::Sender;
use xxhash_rust::xxh3::Xxh3;

use crate::exit::{Exit, Failure};

/// Rows of one INSERT: more of them are no faster, and the statement's text is kept by the node.
const ROWS: usize = 200;
/// SQLite's limit on parameters of a statement.
const PARAMETERS: usize = 32_766;
/// Bytes between two places at which a transaction can be split. Each costs a hash.
const SPLIT_EVERY: usize = 1 << 10;

/// How far an import has come.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct ImportCheckpoint {
    /// Statements and rows.
    pub items: u64,
    /// Rows.
    pub rows: u64,
    /// The hash over all items; zero before the first.
    pub proof: u128,
}

impl fmt::Display for ImportCheckpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}.{:032x}", self.items, self.rows, self.proof)
    }
}

impl FromStr for ImportCheckpoint {
    type Err = ();

    fn from_str(text: &str) -> Result<ImportCheckpoint, ()> {
        let mut parts = text.splitn(3, '.');
        let mut next = || parts.next().ok_or(());
        let number = |text: &str| text.parse().map_err(|_| ());
        Ok(ImportCheckpoint {
            items: number(next()?)?,
            rows: number(next()?)?,
            proof: u128::from_str_radix(next()?, 16).map_err(|_| ())?,
        })
    }
}

/// A table that rows go into.
#[derive(Debug, Clone)]
pub(crate) struct InsertTarget {
    pub table: Arc<str>,
    /// The unit of source positions in messages: lines or rows.
    pub unit: &'static str,
    /// How an INSERT begins, up to the rows.
    pub insert: Arc<str>,
    cells: usize,
}

impl InsertTarget {
    pub fn new(table: &str, columns: &[String], unit: &'static str) -> InsertTarget {
        let names: Vec<String> = columns.iter().map(|name| quoted(name)).collect();
        let insert = format!("INSERT INTO {} ({}) VALUES ", quoted(table), names.join(","));
        InsertTarget { table: table.into(), unit, insert: insert.into(), cells: columns.len() }
    }

    fn rows_at_once(&self) -> usize {
        ROWS.min(PARAMETERS / self.cells.max(1)).max(1)
    }
}

/// The origin of a statement, for error messages.
#[derive(Debug)]
pub(crate) enum StatementOrigin {
    /// Rows of a table, and where each stands in the source.
    Rows(InsertTarget, Vec<u64>),
    /// A statement of the source.
    Statement(String),
}

/// A transaction, ready to be sent.
#[derive(Debug)]
pub(crate) struct Packed {
    pub transaction: Transaction,
    /// The origin of each statement.
    pub about: Vec<StatementOrigin>,
    pub from: ImportCheckpoint,
    pub to: ImportCheckpoint,
    /// The checkpoints between `from` and `to` at which it can be split.
    splits: Vec<ImportCheckpoint>,
}

impl Packed {
    /// Its first and its second half; none if it is one row, statement or group.
    pub fn halves(&self) -> Option<[Packed; 2]> {
        let middle = *self.splits.get(self.splits.len() / 2)?;
        Some([self.part(self.from, middle)?, self.part(middle, self.to)?])
    }

    /// The items between two of its checkpoints.
    fn part(&self, from: ImportCheckpoint, to: ImportCheckpoint) -> Option<Packed> {
        let is_inside =
            |split: &ImportCheckpoint| from.items < split.items && split.items < to.items;
        let splits = self.splits.iter().copied().filter(is_inside).collect();
        let transaction = self.transaction.up_to(0);
        let mut part = Packed { transaction, about: Vec::new(), from, to, splits };
        let mut items = self.from.items..;
        let mut takes_next = || items.next().is_some_and(|it| (from.items..to.items).contains(&it));
        for (n, origin) in self.about.iter().enumerate() {
            match origin {
                StatementOrigin::Rows(goal, places) => {
                    let taken = self.rows(n)?.into_iter().zip(places).filter(|_| takes_next());
                    let ((rows, arguments), places): ((Vec<_>, Vec<_>), Vec<u64>) = taken.unzip();
                    if !places.is_empty() {
                        let sql = format!("{}{}", goal.insert, rows.join(","));
                        part.transaction.push(&sql, &joined(arguments.iter()));
                        part.about.push(StatementOrigin::Rows(goal.clone(), places));
                    }
                }
                StatementOrigin::Statement(_) if takes_next() => {
                    let (sql, arguments) = self.transaction.statement(n)?;
                    part.transaction.push(&sql, &joined(arguments.iter()));
                    part.about.push(StatementOrigin::Statement(sql));
                }
                StatementOrigin::Statement(_) => {}
            }
        }
        Some(part)
    }

    /// The rows of statement `n`, if it is an INSERT: each as `(?,?)`, with its arguments.
    pub fn rows(&self, n: usize) -> Option<Vec<(String, Arguments)>> {
        let StatementOrigin::Rows(goal, _) = self.about.get(n)? else { return None };
        let (sql, arguments) = self.transaction.statement(n)?;
        let rows = sql.strip_prefix(&*goal.insert)?.strip_prefix('(')?.strip_suffix(')')?;
        let mut arguments = arguments.iter();
        // Between the rows stand only `?`, `,` and what is infinite.
        let with_arguments = |row: &str| {
            (format!("({row})"), joined(arguments.by_ref().take(row.matches('?').count())))
        };
        Some(rows.split("),(").map(with_arguments).collect())
    }
}

fn joined<'a>(arguments: impl Iterator<Item = &'a Arguments>) -> Arguments {
    let mut all = Arguments::default();
    for one in arguments {
        all.append(one);
    }
    all
}

/// An INSERT to which rows are added.
struct PendingInsert {
    goal: InsertTarget,
    sql: String,
    arguments: PlainArguments,
    /// The source position of each row.
    places: Vec<u64>,
}

pub(crate) struct Packer {
    out: Sender<Packed>,
    before: &'static [&'static str],
    /// The sender lowers it when a request is too large.
    limit: Arc<AtomicUsize>,
    resume: ImportCheckpoint,
    here: ImportCheckpoint,
    sent: ImportCheckpoint,
    hash: Xxh3,
    scratch: Vec<u8>,
    transaction: Transaction,
    about: Vec<StatementOrigin>,
    open: Option<PendingInsert>,
    splits: Vec<ImportCheckpoint>,
    /// The size of the transaction at the last of them.
    split_size: usize,
    /// The transaction must not end at the next row, whatever its size.
    is_in_group: bool,
}

impl Packer {
    /// Skips the items before `resume` and sends the rest in transactions of about `limit` bytes, each preceded by
    /// `before`.
    pub fn new(
        out: Sender<Packed>,
        before: &'static [&'static str],
        limit: Arc<AtomicUsize>,
        resume: ImportCheckpoint,
    ) -> Packer {
        Packer {
            out,
            before,
            limit,
            resume,
            here: ImportCheckpoint::default(),
            sent: resume,
            hash: Xxh3::new(),
            scratch: Vec::new(),
            transaction: Transaction::new(before),
            about: Vec::new(),
            open: None,
            splits: Vec::new(),
            split_size: 0,
            is_in_group: false,
        }
    }

    /// A statement, which is a transaction of its own.
    pub fn statement(&mut self, sql: &str) -> Result<(), Failure> {
        self.statements(&[sql])
    }

    /// Statements that share a transaction with nothing but each other.
    pub fn statements(&mut self, all: &[impl AsRef<str>]) -> Result<(), Failure> {
        self.flush()?;
        for sql in all.iter().map(AsRef::as_ref) {
            let passed = self.passed();
            self.scratch.clear();
            hash_bytes(&mut self.scratch, 5, sql.as_bytes());
            self.count(0)?;
            if !passed {
                self.transaction.push(sql, &Arguments::default());
                self.about.push(StatementOrigin::Statement(sql.to_owned()));
                self.flush_if_full()?;
            }
        }
        self.flush()
    }

    /// Adds the row at source position `at`.
    pub fn row(
        &mut self,
        goal: &InsertTarget,
        values: &[ValueRef<'_>],
        at: u64,
    ) -> Result<(), Failure> {
        let passed = self.passed();
        self.scratch.clear();
        values.iter().for_each(|value| hash_value(&mut self.scratch, *value));
        self.count(1)?;
        if passed {
            return Ok(());
        }
        if self.open.as_ref().is_some_and(|open| open.goal.insert != goal.insert) {
            self.close();
        }
        let open = self.open.get_or_insert_with(|| PendingInsert::new(goal));
        open.add(values, at);
        if open.places.len() == goal.rows_at_once() {
            self.close();
        }
        self.flush_if_full()
    }

    /// Keeps the rows that `add` adds in one transaction.
    pub fn group(
        &mut self,
        add: impl FnOnce(&mut Packer) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        self.is_in_group = true;
        add(self)?;
        self.is_in_group = false;
        self.flush_if_full()
    }

    /// Sets columns of a row that was added before.
    pub fn update(
        &mut self,
        table: &str,
        set: &[(&str, ValueRef<'_>)],
        key: &[(&str, ValueRef<'_>)],
    ) -> Result<(), Failure> {
        let passed = self.passed();
        self.scratch.clear();
        let mut sql = format!("UPDATE {}", quoted(table));
        let mut arguments = PlainArguments::default();
        for (first, next, columns) in [(" SET ", ", ", set), (" WHERE ", " AND ", key)] {
            for (i, (name, value)) in columns.iter().enumerate() {
                sql.push_str(if i == 0 { first } else { next });
                sql.push_str(&quoted(name));
                sql.push_str(" = ");
                push_value(&mut sql, &mut arguments, *value);
                hash_value(&mut self.scratch, *value);
            }
        }
        self.count(0)?;
        if passed {
            return Ok(());
        }
        self.close();
        self.transaction.push_plain(&sql, &arguments);
        self.about.push(StatementOrigin::Statement(sql));
        self.flush_if_full()
    }

    fn flush_if_full(&mut self) -> Result<(), Failure> {
        if self.is_in_group {
            return Ok(());
        }
        let waiting = self.open.as_ref().map_or(0, |open| open.arguments.size());
        let size = self.transaction.size() + waiting;
        if size >= self.limit.load(Ordering::Relaxed) {
            return self.flush();
        }
        if size >= self.split_size + SPLIT_EVERY {
            self.splits.push(ImportCheckpoint { proof: self.proof(), ..self.here });
            self.split_size = size;
        }
        Ok(())
    }

    /// Sends the remaining items and returns the final checkpoint.
    pub fn finish(mut self) -> Result<ImportCheckpoint, Failure> {
        if self.passed() {
            return Err(changed());
        }
        self.flush()?;
        self.here.proof = self.proof();
        Ok(self.here)
    }

    /// Whether the next item was imported by an earlier run.
    fn passed(&self) -> bool {
        self.here.items < self.resume.items
    }

    /// Counts the item in `scratch`.
    fn count(&mut self, rows: u64) -> Result<(), Failure> {
        self.hash.update(&self.scratch);
        self.here.items += 1;
        self.here.rows += rows;
        match self.here.items == self.resume.items && self.proof() != self.resume.proof {
            true => Err(changed()),
            false => Ok(()),
        }
    }

    fn proof(&self) -> u128 {
        self.hash.digest128()
    }

    fn close(&mut self) {
        if let Some(open) = self.open.take() {
            self.transaction.push_plain(&open.sql, &open.arguments);
            self.about.push(StatementOrigin::Rows(open.goal, open.places));
        }
    }

    fn flush(&mut self) -> Result<(), Failure> {
        self.close();
        if self.transaction.is_empty() {
            return Ok(());
        }
        self.here.proof = self.proof();
        let transaction = std::mem::replace(&mut self.transaction, Transaction::new(self.before));
        let about = std::mem::take(&mut self.about);
        let mut splits = std::mem::take(&mut self.splits);
        splits.retain(|split| split.items < self.here.items);
        self.split_size = 0;
        let packed = Packed { transaction, about, from: self.sent, to: self.here, splits };
        self.sent = self.here;
        // The receiver is gone if the import failed or was stopped, and reports that itself.
        self.out.blocking_send(packed).map_err(|_| stopped())
    }
}

impl PendingInsert {
    fn new(goal: &InsertTarget) -> PendingInsert {
        let (sql, arguments) = (goal.insert.to_string(), PlainArguments::default());
        PendingInsert { goal: goal.clone(), sql, arguments, places: Vec::new() }
    }

    fn add(&mut self, values: &[ValueRef<'_>], at: u64) {
        self.sql.push_str(if self.places.is_empty() { "(" } else { ",(" });
        for (i, value) in values.iter().enumerate() {
            if i > 0 {
                self.sql.push(',');
            }
            push_value(&mut self.sql, &mut self.arguments, *value);
        }
        self.sql.push(')');
        self.places.push(at);
    }
}

fn push_value(sql: &mut String, arguments: &mut PlainArguments, value: ValueRef<'_>) {
    match value {
        // The protocol's JSON has no number for these.
        ValueRef::Real(x) if x.is_infinite() => {
            sql.push_str(if x > 0.0 { "9e999" } else { "-9e999" });
        }
        value => {
            sql.push('?');
            arguments.push(value);
        }
    }
}

/// Tag, length and bytes: two lists of values that differ never look the same.
fn hash_bytes(out: &mut Vec<u8>, tag: u8, bytes: &[u8]) {
    out.push(tag);
    out.extend_from_slice(&(bytes.len() as u64).to_be_bytes());
    out.extend_from_slice(bytes);
}

fn hash_value(out: &mut Vec<u8>, value: ValueRef<'_>) {
    match value {
        ValueRef::Null => hash_bytes(out, 0, &[]),
        ValueRef::Integer(n) => hash_bytes(out, 1, &n.to_be_bytes()),
        ValueRef::Real(x) => hash_bytes(out, 2, &x.to_bits().to_be_bytes()),
        ValueRef::Text(text) => hash_bytes(out, 3, text.as_bytes()),
        ValueRef::Blob(bytes) => hash_bytes(out, 4, bytes),
    }
}

/// The stored checkpoint does not match this source.
pub(crate) fn changed() -> Failure {
    Failure::new(
        Exit::No,
        codes::IMPORT_SOURCE_CHANGED,
        "the source does not begin with the rows that the interrupted import wrote",
        "resume with the same file and arguments; or start over: drop the tables that the import \
         created, then delete its rows from unfinished_imports",
    )
}

/// The import was asked to stop.
pub(crate) fn stopped() -> Failure {
    Failure::new(
        Exit::No,
        codes::IMPORT_STOPPED,
        "stopped before all rows were imported",
        "run the same command again to resume",
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::sync::mpsc::channel;

    fn goal() -> InsertTarget {
        InsertTarget::new("t", &["a".into(), "b".into()], "line")
    }

    /// Packs `rows` numbers from a place on, at a size; what came out.
    fn pack(rows: i64, limit: usize, resume: ImportCheckpoint) -> Result<Vec<Packed>, String> {
        let (sender, mut receiver) = channel(10_000);
        let mut packer = Packer::new(sender, &[], Arc::new(limit.into()), resume);
        let run = || -> Result<ImportCheckpoint, Failure> {
            packer.statement("CREATE TABLE t (a, b)")?;
            for n in 0..rows {
                packer.row(&goal(), &[ValueRef::Integer(n), ValueRef::Text("x")], n as u64 + 2)?;
            }
            packer.finish()
        };
        let end = run().map_err(|failure| failure.text)?;
        let mut out = Vec::new();
        while let Ok(packed) = receiver.try_recv() {
            out.push(packed);
        }
        assert_eq!(out.last().map_or(resume, |last| last.to), end);
        Ok(out)
    }

    #[test]
    fn places_join_up_and_can_be_gone_on_from_at_another_size() {
        let whole = pack(1000, 4000, ImportCheckpoint::default()).unwrap();
        assert!(whole.len() > 10);
        let end = whole.last().unwrap().to;
        assert_eq!((end.items, end.rows), (1001, 1000));
        for pair in whole.windows(2) {
            assert_eq!(pair[0].to, pair[1].from);
        }
        for packed in &whole {
            let rest = pack(1000, 9000, packed.to).unwrap();
            assert_eq!(rest.last().map_or(end, |last| last.to), end);
            let rows: u64 = rest.iter().map(|p| p.to.rows - p.from.rows).sum();
            assert_eq!(rows + packed.to.rows, 1000);
        }
    }

    /// Halves a transaction until no part can be halved.
    fn smallest_parts(packed: Packed) -> Vec<Packed> {
        match packed.halves() {
            Some(halves) => halves.into_iter().flat_map(smallest_parts).collect(),
            None => vec![packed],
        }
    }

    #[test]
    fn the_parts_of_a_transaction_have_its_rows_and_can_be_gone_on_from() {
        let whole = pack(1000, 1 << 20, ImportCheckpoint::default()).unwrap().remove(1);
        let rows = |packed: &Packed| -> Vec<String> {
            let rows = (0..packed.about.len()).flat_map(|n| packed.rows(n).unwrap());
            rows.map(|row| format!("{row:?}")).collect()
        };
        let expected = rows(&whole);
        let mut reached = whole.from;
        let parts = smallest_parts(whole);
        assert!(parts.len() > 30, "{}", parts.len());
        assert_eq!(parts.iter().flat_map(rows).collect::<Vec<_>>(), expected);
        for part in &parts {
            assert_eq!(part.from, reached);
            assert_eq!(part.to.rows - part.from.rows, rows(part).len() as u64);
            assert!(pack(1000, 4000, part.to).is_ok());
            reached = part.to;
        }
    }

    #[test]
    fn a_group_is_never_split() {
        let (sender, mut receiver) = channel(1);
        let limit = Arc::new(usize::MAX.into());
        let mut packer = Packer::new(sender, &[], limit, ImportCheckpoint::default());
        let text = "x".repeat(2 * SPLIT_EVERY);
        let values = [ValueRef::Null, ValueRef::Text(&text)];
        let group = |packer: &mut Packer| (0..5).try_for_each(|n| packer.row(&goal(), &values, n));
        assert!(packer.group(group).is_ok());
        assert!(packer.update("t", &[("b", values[1])], &[("a", values[0])]).is_ok());
        assert!(packer.group(group).is_ok());
        assert!(packer.finish().is_ok());
        let parts = smallest_parts(receiver.try_recv().unwrap());
        let ends: Vec<_> = parts.iter().map(|part| (part.to.items, part.about.len())).collect();
        assert_eq!(ends, [(5, 1), (6, 1), (11, 1)]);
        let (sql, arguments) = parts[1].transaction.statement(0).unwrap();
        assert!(sql.starts_with("UPDATE") && arguments.len() == 2, "{sql}");
    }

    #[test]
    fn another_source_is_seen() {
        let place = pack(1000, 4000, ImportCheckpoint::default()).unwrap()[5].to;
        let other = ImportCheckpoint { proof: place.proof ^ 1, ..place };
        assert!(pack(1000, 4000, other).unwrap_err().contains("IMPORT_SOURCE_CHANGED"));
        assert!(pack(10, 4000, place).unwrap_err().contains("IMPORT_SOURCE_CHANGED"));
        // What comes after the place may be another.
        assert!(pack(1001, 4000, place).is_ok());
    }

    #[test]
    fn a_place_is_written_and_read() {
        let place = ImportCheckpoint { items: 7, rows: 5, proof: 3 };
        assert_eq!(place.to_string().parse(), Ok(place));
        assert_eq!("7.5".parse::<ImportCheckpoint>(), Err(()));
    }

    #[test]
    fn what_json_cannot_say_stands_in_the_statement() {
        let mut open = PendingInsert::new(&goal());
        open.add(&[ValueRef::Real(f64::INFINITY), ValueRef::Real(0.5)], 2);
        open.add(&[ValueRef::Null, ValueRef::Real(f64::NEG_INFINITY)], 3);
        assert_eq!(open.sql, "INSERT INTO \"t\" (\"a\",\"b\") VALUES (9e999,?),(?,-9e999)");
    }
}
