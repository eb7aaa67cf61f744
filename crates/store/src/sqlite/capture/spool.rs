//! The captured body of a commit, in memory up to a bound, then in a file.
//!
//! It is cut into parts of about a mebibyte at entry boundaries, so that a large commit is written, shipped and applied
//! piece by piece. It can be cut back to an earlier length, because SQLite undoes rows without calling the hook
//! (`ROLLBACK TO`, a statement that failed).

use std::fs::File;
use std::io::{Read, Seek, SeekFrom, Write};

use syncline_base::change::{BodyWriter, ChainHasher, Commit, Header};
use syncline_base::codes;
use syncline_base::error::{Error, Result};

use crate::sqlite::disk_space::temporary_directory_full;

/// A body larger than this travels in parts.
pub(crate) const PART: usize = 1 << 20;
/// Beyond this a body goes to a file.
const IN_MEMORY: usize = 64 << 20;

#[derive(Debug, Default)]
pub(crate) struct BodySpool {
    /// The bytes after those in `file`.
    pub tail: BodyWriter,
    file: Option<File>,
    spilled: u64,
    /// Where parts end, each at the end of an entry; the last part is open.
    cuts: Vec<u64>,
}

fn spill_failed(error: std::io::Error) -> Error {
    let directory = tempfile::env::temp_dir();
    if error.kind() == std::io::ErrorKind::StorageFull {
        return temporary_directory_full(&directory);
    }
    let message =
        format!("a large transaction could not be kept in {}: {error}", directory.display());
    Error::unavailable(codes::SPILL_FAILED, message)
        .hint("check that folder, set TMPDIR to another one, or write less in one transaction")
}

impl BodySpool {
    pub fn len(&self) -> u64 {
        self.spilled + self.tail.0.0.len() as u64
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Reads the part with this index, from 0.
    pub fn part(&mut self, index: usize) -> Result<Vec<u8>> {
        let (start, end) = self.bounds(index);
        self.read(start, end)
    }

    fn bounds(&self, part: usize) -> (u64, u64) {
        let start = if part == 0 { 0 } else { self.cuts[part - 1] };
        (start, self.cuts.get(part).copied().unwrap_or(self.len()))
    }

    /// To be called after each entry: notes the cut, and spills.
    pub fn entry_ended(&mut self) -> Result<()> {
        if self.len() - self.cuts.last().copied().unwrap_or(0) >= PART as u64 {
            self.cuts.push(self.len());
            if self.tail.0.0.len() > IN_MEMORY {
                return self.spill();
            }
        }
        Ok(())
    }

    fn spill(&mut self) -> Result<()> {
        if self.file.is_none() {
            self.file = Some(tempfile::tempfile().map_err(spill_failed)?);
        }
        let file = self.file.as_mut().expect("just opened");
        file.seek(SeekFrom::Start(self.spilled)).map_err(spill_failed)?;
        file.write_all(&self.tail.0.0).map_err(spill_failed)?;
        self.spilled += self.tail.0.0.len() as u64;
        self.tail.0.0.clear();
        Ok(())
    }

    pub fn truncate(&mut self, length: u64) -> Result<()> {
        self.cuts.retain(|cut| *cut <= length);
        if length >= self.spilled {
            self.tail.0.0.truncate((length - self.spilled) as usize);
        } else {
            self.spilled = length;
            self.tail.0.0.clear();
        }
        Ok(())
    }

    pub fn read(&mut self, start: u64, end: u64) -> Result<Vec<u8>> {
        let mut bytes = Vec::new();
        self.read_into(start, end, &mut bytes)?;
        Ok(bytes)
    }

    fn read_into(&mut self, start: u64, end: u64, bytes: &mut Vec<u8>) -> Result<()> {
        bytes.clear();
        bytes.reserve_exact((end - start) as usize);
        if start < self.spilled {
            let file = self.file.as_mut().expect("something was spilled");
            file.seek(SeekFrom::Start(start)).map_err(spill_failed)?;
            let length = end.min(self.spilled) - start;
            file.take(length).read_to_end(bytes).map_err(spill_failed)?;
        }
        if end > self.spilled {
            let from = start.max(self.spilled) - self.spilled;
            bytes.extend_from_slice(&self.tail.0.0[from as usize..(end - self.spilled) as usize]);
        }
        Ok(())
    }

    /// Seals the body as a commit. If it is too large for one frame, `each_part` receives its parts.
    pub fn seal(
        &mut self,
        header: Header,
        mut each_part: impl FnMut(&[u8]) -> Result<()>,
    ) -> Result<Commit> {
        if self.spilled == 0 && self.cuts.is_empty() {
            return Ok(Commit::seal(header, &self.tail.0.0));
        }
        let Header { previous, epoch, tag, version, at, digest } = header;
        let mut hasher = ChainHasher::new(previous, epoch, tag, version, at);
        let parts = self.cuts.len() + usize::from(self.cuts.last() != Some(&self.len()));
        // The tail may have the capacity for a large value, so it serves as the buffer.
        let mut body = Vec::new();
        if self.spilled > 0 {
            self.spill()?;
            body = std::mem::take(&mut self.tail.0.0);
        }
        for index in 0..parts {
            let (start, end) = self.bounds(index);
            self.read_into(start, end, &mut body)?;
            hasher.update(&body);
            each_part(&body)?;
        }
        Ok(Commit::seal_parts(header, parts as u32, hasher.finish(digest)))
    }

    /// Empty again, keeping a modest buffer.
    pub fn clear(&mut self) {
        self.file = None;
        self.spilled = 0;
        self.cuts.clear();
        self.tail.0.0.clear();
        self.tail.0.0.shrink_to(PART);
    }
}
