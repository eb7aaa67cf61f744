//! A transaction that has only read so far. It has a connection from its first read on.

use std::collections::BTreeSet;

use syncline_base::change::Position;
use syncline_base::error::Result;
use syncline_store::Source;
use syncline_store::sqlite::text::Control;
use syncline_store::sqlite::{ReadConnection, check_name};

use super::slots::Slot;
use crate::sql::journal::{Counters, Entry, Journal};
use crate::sql::program::no_savepoint;
use crate::sql::snapshot::ReadSnapshot;
use crate::sql::stream::Stream;

pub(crate) struct ReadTransaction {
    /// With its generation. It keeps the snapshot.
    pub(super) reader: Option<(u64, ReadConnection)>,
    pub open: OpenRead,
}

impl ReadTransaction {
    /// Continues a transaction that has read at the writer, on a snapshot of what it has seen there.
    pub fn returned(
        generation: u64,
        reader: ReadConnection,
        mut journal: Journal,
    ) -> Result<ReadTransaction> {
        let mut open = OpenRead { snapshot: journal.seen.position, ..OpenRead::default() };
        let is_savepoint = |entry: &mut Entry| matches!(entry, Entry::Savepoint(_));
        for entry in journal.entries.extract_if(.., is_savepoint) {
            if let Entry::Savepoint(control) = entry {
                open.change_savepoints(&control)?;
            }
        }
        open.journal = journal;
        open.has_read_at_writer = true;
        Ok(ReadTransaction { reader: Some((generation, reader)), open })
    }

    /// What the writer needs to take the transaction over. It stays open here, in case the writer refuses.
    pub fn journal_for_writer(&mut self, stream: &Stream) -> Result<Box<Journal>> {
        let mut tables = None;
        let all_read = self.open.tables.as_ref().filter(|_| !self.open.has_read_at_writer);
        if let (Some(read), Some((_, reader))) = (all_read, &mut self.reader) {
            let digests = reader.digests()?;
            let found =
                digests.tables().filter(|(name, _)| read.contains(&name.to_ascii_lowercase()));
            tables = Some(found.map(|(name, digest)| (name.to_owned(), *digest)).collect());
        }
        let mut journal = Box::new(self.open.journal.clone());
        journal.seen = ReadSnapshot { position: self.open.snapshot, tables };
        journal.counters = Counters::of(stream);
        for name in &self.open.savepoints {
            journal.push(Entry::Savepoint(Control::Savepoint(name.clone())));
        }
        Ok(journal)
    }
}

#[derive(Default)]
pub(crate) struct OpenRead {
    /// How it began, and its reads.
    pub journal: Journal,
    /// Where its snapshot stands; none until its first read.
    pub snapshot: Option<Position>,
    /// Among many writers: the tables that it has read, in lower case.
    pub(super) tables: Option<BTreeSet<String>>,
    /// `tables` lacks those that it read there.
    has_read_at_writer: bool,
    /// The client's open savepoints. They have nothing to undo, so the connection does not know them.
    pub(super) savepoints: Vec<String>,
    /// From its first request on.
    pub(super) slot: Option<Slot>,
}

impl OpenRead {
    /// Carries out SAVEPOINT, RELEASE or ROLLBACK TO.
    pub(super) fn change_savepoints(&mut self, control: &Control) -> Result<()> {
        let find = |name: &str| {
            let found = self.savepoints.iter().rposition(|it| it.eq_ignore_ascii_case(name));
            found.ok_or_else(|| no_savepoint(name))
        };
        match control {
            Control::Savepoint(name) => {
                check_name(name)?;
                self.savepoints.push(name.clone());
            }
            Control::Release(name) => self.savepoints.truncate(find(name)?),
            Control::RollbackTo(name) => self.savepoints.truncate(find(name)? + 1),
            _ => unreachable!("{control:?} names no savepoint"),
        }
        Ok(())
    }
}
