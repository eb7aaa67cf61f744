//! The differences to apply. They are spooled to a file, because they may be as large as the table.

use std::io::{BufReader, BufWriter, Read, Seek, SeekFrom, Write};

use syncline_base::codes;
use syncline_base::error::{Error, Result};
use tempfile::SpooledTempFile;

use crate::endpoint::chunk::Difference;
use crate::endpoint::sort::last_first;
use crate::endpoint::{Key, Range};

use super::Found;

fn io(error: std::io::Error) -> Error {
    Error::unavailable(
        codes::WORK_FILE_FAILED,
        format!("the list of differences cannot be kept: {error}"),
    )
    .hint("free space in the directory for temporary files, or set TMPDIR to another one")
    .source(error)
}

const IN_MEMORY: usize = 1 << 20;

/// Receives a flag, a key and a row.
pub(crate) type FlaggedSink<'a> = &'a mut dyn FnMut(bool, &[u8], &[u8]) -> Result<()>;

/// Records of bytes, written once and read in order.
pub(crate) struct Spool {
    file: BufWriter<SpooledTempFile>,
}

impl Spool {
    pub fn new() -> Spool {
        Spool { file: BufWriter::new(SpooledTempFile::new(IN_MEMORY)) }
    }

    pub fn push(&mut self, record: &[u8]) -> Result<()> {
        let length =
            u32::try_from(record.len()).map_err(|_| io(std::io::ErrorKind::FileTooLarge.into()))?;
        self.file.write_all(&length.to_le_bytes()).map_err(io)?;
        self.file.write_all(record).map_err(io)
    }

    pub fn push_row(&mut self, flag: bool, key: &[u8], row: &[u8]) -> Result<()> {
        let length = (key.len() as u32).to_be_bytes();
        self.push(&[&[u8::from(flag)][..], &length, key, row].concat())
    }

    pub fn each_row(&mut self, then: FlaggedSink<'_>) -> Result<()> {
        self.each(&mut |record| {
            let (head, rest) = record.split_at(5);
            let length = u32::from_be_bytes(head[1..].try_into().expect("four bytes")) as usize;
            then(head[0] == 1, &rest[..length], &rest[length..])
        })
    }

    pub fn each(&mut self, then: &mut dyn FnMut(Vec<u8>) -> Result<()>) -> Result<()> {
        self.file.flush().map_err(io)?;
        let file = self.file.get_mut();
        let end = file.seek(SeekFrom::End(0)).map_err(io)?;
        file.rewind().map_err(io)?;
        let mut reader = BufReader::new(file);
        let mut at = 0;
        while at < end {
            let mut length = [0; 4];
            reader.read_exact(&mut length).map_err(io)?;
            let mut record = vec![0; u32::from_le_bytes(length) as usize];
            reader.read_exact(&mut record).map_err(io)?;
            at += 4 + record.len() as u64;
            then(record)?;
        }
        Ok(())
    }
}

/// How many rows are to be written and removed.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Counts {
    /// Rows that B lacks.
    pub only_in_a: u64,
    /// Rows that only B has.
    pub only_in_b: u64,
    /// Rows of both that differ.
    pub changed: u64,
}

impl Counts {
    /// All of them.
    pub(crate) fn all(&self) -> u64 {
        self.only_in_a + self.only_in_b + self.changed
    }
}

/// The differences of one table.
pub(crate) struct Work {
    puts: Spool,
    ranges: Vec<Range>,
    deletes: Spool,
    /// How many of each.
    pub counts: Counts,
}

impl Work {
    /// Nothing to do yet.
    #[allow(clippy::new_without_default, reason = "it is not a value")]
    pub fn new() -> Work {
        let (puts, deletes) = (Spool::new(), Spool::new());
        Work { puts, ranges: Vec::new(), deletes, counts: Counts::default() }
    }

    /// Adds what was found.
    pub fn add(&mut self, found: Found) -> Result<()> {
        match found {
            Found::OnlyInA(range, rows) => {
                self.counts.only_in_a += rows;
                let place = self.ranges.partition_point(|other| other.after < range.after);
                self.ranges.insert(place, range);
            }
            Found::Rows(rows) => {
                rows.into_iter().try_for_each(|(key, how)| self.add_row(&key, how))?
            }
        }
        Ok(())
    }

    /// Adds a row.
    pub fn add_row(&mut self, key: &[u8], difference: Difference) -> Result<()> {
        match difference {
            Difference::OnlyInA => self.counts.only_in_a += 1,
            Difference::Changed => self.counts.changed += 1,
            Difference::OnlyInB => {
                self.counts.only_in_b += 1;
                return self.deletes.push(key);
            }
        }
        self.puts.push(&[&[(difference == Difference::OnlyInA) as u8], key].concat())
    }

    /// Forgets the deletes, and returns their number.
    pub(crate) fn discard_deletes(&mut self) -> u64 {
        self.deletes = Spool::new();
        std::mem::take(&mut self.counts.only_in_b)
    }

    /// Forgets the updates, and returns their number.
    pub(crate) fn discard_updates(&mut self) -> Result<u64> {
        let mut inserts = Spool::new();
        self.puts
            .each(&mut |record| if record[0] == 1 { inserts.push(&record) } else { Ok(()) })?;
        self.puts = inserts;
        Ok(std::mem::take(&mut self.counts.changed))
    }

    /// The ranges of which B has no row, in ascending order.
    pub fn ranges(&self) -> &[Range] {
        &self.ranges
    }

    /// The keys of the rows that A has, and whether B lacks them.
    pub fn each_put(&mut self, then: &mut dyn FnMut(Key, Difference) -> Result<()>) -> Result<()> {
        self.puts.each(&mut |mut record| {
            let is_new = record.first() == Some(&1);
            let key = record.split_off(1);
            then(key, if is_new { Difference::OnlyInA } else { Difference::Changed })
        })
    }

    /// The keys of the rows that A lacks.
    pub fn each_delete(&mut self, then: &mut dyn FnMut(Key) -> Result<()>) -> Result<()> {
        self.deletes.each(then)
    }

    /// The keys that A lacks, in descending order. Duplicate keyless rows are numbered, and deleting one renumbers
    /// those after it. In this order, a delete that is repeated after a lost response removes nothing.
    pub fn each_delete_last_first(
        &mut self,
        then: &mut dyn FnMut(Key) -> Result<()>,
    ) -> Result<()> {
        last_first(|add| self.deletes.each(&mut |key| add(&key)), then)
    }
}
