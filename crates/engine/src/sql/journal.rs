//! What an open transaction has run, and what its client was told. The writer repeats this to resume the transaction.

use std::sync::Arc;
use std::time::Duration;

use syncline_base::change::{Encoder, Position};
use syncline_base::codes;
use syncline_base::error::{Error, Kind, Result};
use syncline_store::sqlite::text::Control;
use syncline_store::sqlite::{Draws, GeneratedKeys, Row, Statement, StatementResult};
use xxhash_rust::xxh3::xxh3_128;

use super::program::ClassifiedProgram;
use super::snapshot::ReadSnapshot;
use super::stream::Stream;

/// The most memory that a journal takes. A larger transaction keeps the writer instead.
const MAX_BYTES: usize = 2 << 20;

/// A hash of all that a client can see of one statement.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct Answer(u128);

impl Answer {
    /// None for an error of a limit or of the client's rights. Such a statement has had no effect, and tells nothing
    /// about the rows.
    pub fn of(outcome: Result<&StatementResult, &Error>) -> Option<Answer> {
        AnswerHasher::default().finish(outcome)
    }
}

/// Makes an [`Answer`] of a statement whose rows are not collected.
#[derive(Default)]
pub(crate) struct AnswerHasher {
    hash: u128,
    buffer: Encoder,
}

impl AnswerHasher {
    pub fn row(&mut self, row: &Row<'_>) -> Result<()> {
        for column in 0..row.columns() {
            self.buffer.value(row.get(column)?);
        }
        self.fold();
        Ok(())
    }

    pub fn has_rows(&self) -> bool {
        self.hash != 0
    }

    pub fn finish(mut self, outcome: Result<&StatementResult, &Error>) -> Option<Answer> {
        let result = match outcome {
            Ok(result) => result,
            Err(error) if is_from_sql(error) => {
                return Some(Answer(xxh3_128(error.extended().as_bytes())));
            }
            Err(_) => return None,
        };
        for row in &result.rows {
            for value in row {
                self.buffer.value(value.as_ref());
            }
            self.fold();
        }
        self.buffer.varint(result.affected);
        self.buffer.zigzag(result.last_insert_rowid.unwrap_or(0));
        for column in &result.columns {
            self.buffer.bytes(column.name.as_bytes());
            self.buffer.bytes(column.decltype.as_deref().unwrap_or_default().as_bytes());
        }
        self.fold();
        Some(Answer(self.hash))
    }

    fn fold(&mut self) {
        self.buffer.0.extend_from_slice(&self.hash.to_le_bytes());
        self.hash = xxh3_128(&self.buffer.0);
        self.buffer.0.clear();
    }
}

/// False for the errors of limits and rights.
pub(crate) fn is_from_sql(error: &Error) -> bool {
    error.code().starts_with("SQLITE_") || error.code().starts_with("SQL_")
}

/// A statement that has run.
#[derive(Clone)]
pub(crate) struct Recorded {
    pub statement: Statement,
    pub is_read: bool,
    /// What `syncline_position()` gave.
    pub position: Position,
    pub draws: Draws,
    pub answer: Answer,
}

#[derive(Clone)]
pub(crate) enum Entry {
    Statement(Box<Recorded>),
    /// SAVEPOINT, RELEASE or ROLLBACK TO.
    Savepoint(Control),
    /// A COMMIT that a deferred foreign key has refused.
    BrokenKey,
}

/// What `last_insert_rowid()`, `changes()` and `total_changes()` give.
#[derive(Clone, Copy, Default)]
pub(crate) struct Counters {
    pub last_insert_rowid: i64,
    pub changes: u64,
    pub total_changes: u64,
}

impl Counters {
    pub fn of(stream: &Stream) -> Counters {
        let Stream { last_insert_rowid, changes, total_changes, .. } = *stream;
        Counters { last_insert_rowid, changes, total_changes }
    }
}

#[derive(Clone, Default)]
pub(crate) struct Journal {
    pub entries: Vec<Entry>,
    /// The last state in which all entries gave their answers.
    pub seen: ReadSnapshot,
    /// The stream's, before the first entry.
    pub counters: Counters,
    pub is_concurrent: bool,
    /// The transaction was concurrent until too many others were open.
    pub has_become_serial: bool,
    /// Makes the writer track its commits, which could overtake a time that the transaction has read on the read pool.
    pub clock_reader: Option<Arc<()>>,
    /// If it is of a kind that often conflicts: how long it keeps the writer for its next request.
    pub patience: Option<Duration>,
    pub is_readonly: bool,
    pub is_opened_by_savepoint: bool,
    /// It lacks some reads, so it can be resumed only in the state that it has seen.
    pub is_partial: bool,
    /// The work of repeating it, in steps of SQLite's virtual machine.
    pub steps: u64,
    bytes: usize,
}

impl Journal {
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    pub fn has_room_for(&self, program: &ClassifiedProgram) -> bool {
        let needed: usize = program.steps.iter().map(|step| bytes_of(&step.statement)).sum();
        !self.is_partial && self.bytes + needed <= MAX_BYTES
    }

    pub fn has_room_for_statement(&self, statement: &Statement) -> bool {
        !self.is_partial && self.bytes + bytes_of(statement) <= MAX_BYTES
    }

    pub fn push(&mut self, entry: Entry) {
        self.bytes += match &entry {
            Entry::Statement(it) => bytes_of(&it.statement) + it.draws.keys.bytes(),
            Entry::Savepoint(
                Control::Savepoint(name) | Control::Release(name) | Control::RollbackTo(name),
            ) => size_of::<Entry>() + name.len(),
            _ => size_of::<Entry>(),
        };
        self.entries.push(entry);
    }

    /// Drops the reads of a transaction that has not written.
    pub fn give_up(&mut self) {
        assert!(!self.has_written(), "only reads can be left out");
        self.entries = Vec::new();
        self.bytes = 0;
        self.is_partial = true;
    }

    fn statements(&self) -> impl Iterator<Item = &Recorded> {
        self.entries.iter().filter_map(|entry| match entry {
            Entry::Statement(recorded) => Some(&**recorded),
            _ => None,
        })
    }

    /// Whether other transactions may have committed since this one generated a key or read the clock.
    pub fn can_be_overtaken(&self) -> bool {
        self.is_concurrent || self.has_become_serial
    }

    pub fn has_written(&self) -> bool {
        self.statements().any(|recorded| !recorded.is_read)
    }

    pub fn first_sql(&self) -> Option<&str> {
        self.statements().next().map(|recorded| &*recorded.statement.sql)
    }

    pub fn keys(&self) -> impl Iterator<Item = &GeneratedKeys> {
        self.statements().map(|recorded| &recorded.draws.keys)
    }
}

/// What an entry for this statement takes.
fn bytes_of(statement: &Statement) -> usize {
    size_of::<Entry>() + size_of::<Recorded>() + statement.bytes()
}

const BUSY_SNAPSHOT: &str = "SQLITE_BUSY_SNAPSHOT";

/// The error of a transaction that cannot be resumed.
pub(crate) fn conflict() -> Error {
    // Several clients drop the extended code, so the message has it too.
    Error::new(
        Kind::Conflict,
        codes::SQLITE_BUSY,
        "SQLITE_BUSY_SNAPSHOT: database is locked: another transaction has changed what this one has seen",
    )
    .with_extended(BUSY_SNAPSHOT)
    .hint("roll back, and run the whole transaction again")
}

pub(crate) fn is_conflict(error: &Error) -> bool {
    error.extended() == BUSY_SNAPSHOT
}
