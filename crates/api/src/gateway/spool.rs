//! Temporary storage for requests that are still arriving, and for responses that a client may ask for again.
//!
//! A spool is a sequence of fixed-size blocks. Blocks are kept in memory while a budget lasts, and otherwise in one unnamed
//! temporary file that all spools share. The first block of a spool is always in memory, so that small requests work even
//! when large ones have filled the storage.

use std::collections::VecDeque;
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::sync::{Arc, LazyLock, Mutex, MutexGuard};

use syncline_base::codes;
use syncline_base::error::{Error, Result};

const BLOCK: usize = 16 << 10;
const MAX_MEMORY_BYTES: u64 = 32 << 20;
pub(super) const MAX_FILE_BYTES: u64 = 8 << 30;

/// One for the process, since a node has a gateway for each database.
static STORAGE: LazyLock<Storage> =
    LazyLock::new(|| Storage::new(MAX_MEMORY_BYTES, MAX_FILE_BYTES));

/// Uploads stay for a long time, so they must not take the room of requests.
static UPLOAD_STORAGE: LazyLock<Storage> = LazyLock::new(|| Storage::new(0, MAX_FILE_BYTES));

#[derive(Clone)]
struct Storage(Arc<Mutex<Allocator>>);

struct Allocator {
    free_memory_blocks: u64,
    max_file_blocks: u64,
    /// Closed when its last block is released, which frees the disk space.
    file: Option<Arc<File>>,
    file_blocks: u64,
    free_offsets: Vec<u64>,
}

enum Block {
    First(Vec<u8>),
    Memory(Vec<u8>),
    File(Arc<File>, u64),
}

impl Storage {
    fn new(memory_bytes: u64, file_bytes: u64) -> Storage {
        Storage(Arc::new(Mutex::new(Allocator {
            free_memory_blocks: memory_bytes / BLOCK as u64,
            max_file_blocks: file_bytes / BLOCK as u64,
            file: None,
            file_blocks: 0,
            free_offsets: Vec::new(),
        })))
    }

    fn lock(&self) -> MutexGuard<'_, Allocator> {
        self.0.lock().expect("no panic while held")
    }
}

impl Allocator {
    fn allocate(&mut self) -> io::Result<Block> {
        if self.free_memory_blocks > 0 {
            self.free_memory_blocks -= 1;
            return Ok(Block::Memory(Vec::with_capacity(BLOCK)));
        }
        let file = match &self.file {
            Some(file) => file.clone(),
            None => self.file.insert(Arc::new(tempfile::tempfile()?)).clone(),
        };
        if let Some(offset) = self.free_offsets.pop() {
            return Ok(Block::File(file, offset));
        }
        if self.file_blocks == self.max_file_blocks {
            return Err(io::Error::other("its temporary file has reached the size limit"));
        }
        self.file_blocks += 1;
        Ok(Block::File(file, (self.file_blocks - 1) * BLOCK as u64))
    }

    fn release(&mut self, block: Block) {
        match block {
            Block::First(_) => {}
            Block::Memory(_) => self.free_memory_blocks += 1,
            Block::File(_, offset) => {
                self.free_offsets.push(offset);
                if self.free_offsets.len() as u64 == self.file_blocks {
                    self.file = None;
                    self.file_blocks = 0;
                    self.free_offsets = Vec::new();
                }
            }
        }
    }
}

/// The bytes from `start` to `end` of a request or response.
pub(super) struct Spool {
    storage: Storage,
    blocks: VecDeque<Block>,
    /// A multiple of [`BLOCK`].
    start: u64,
    end: u64,
}

impl Default for Spool {
    fn default() -> Spool {
        Spool::new(STORAGE.clone())
    }
}

impl Spool {
    fn new(storage: Storage) -> Spool {
        Spool { storage, blocks: VecDeque::from([Block::First(Vec::new())]), start: 0, end: 0 }
    }

    pub fn for_upload() -> Spool {
        Spool::new(UPLOAD_STORAGE.clone())
    }

    pub fn end(&self) -> u64 {
        self.end
    }

    /// Whether reading can begin at this position.
    pub fn contains(&self, position: u64) -> bool {
        (self.start..=self.end).contains(&position)
    }

    /// The index of a position's block, and the offset in that block.
    fn locate(&self, position: u64) -> (usize, usize) {
        let offset = (position - self.start) as usize;
        (offset / BLOCK, offset % BLOCK)
    }

    /// After an error, a prefix of `bytes` may have been appended.
    pub fn append(&mut self, mut bytes: &[u8]) -> Result<()> {
        while !bytes.is_empty() {
            let (index, offset) = self.locate(self.end);
            if index == self.blocks.len() {
                self.blocks.push_back(self.storage.lock().allocate().map_err(failed)?);
            }
            let (part, rest) = bytes.split_at(bytes.len().min(BLOCK - offset));
            match &mut self.blocks[index] {
                Block::First(block) | Block::Memory(block) => block.extend_from_slice(part),
                Block::File(file, base) => {
                    file.write_all_at(part, *base + offset as u64).map_err(failed)?;
                }
            }
            self.end += part.len() as u64;
            bytes = rest;
        }
        Ok(())
    }

    /// Reads up to `max` bytes.
    pub fn read(&self, from: u64, max: usize) -> Result<Vec<u8>> {
        assert!(self.contains(from));
        let mut bytes = vec![0; max.min((self.end - from) as usize)];
        let mut filled = 0;
        while filled < bytes.len() {
            let (index, offset) = self.locate(from + filled as u64);
            let length = (bytes.len() - filled).min(BLOCK - offset);
            let part = &mut bytes[filled..filled + length];
            match &self.blocks[index] {
                Block::First(block) | Block::Memory(block) => {
                    part.copy_from_slice(&block[offset..offset + length]);
                }
                Block::File(file, base) => {
                    file.read_exact_at(part, base + offset as u64).map_err(failed)?;
                }
            }
            filled += length;
        }
        Ok(bytes)
    }

    /// Releases the blocks that lie entirely before this position.
    pub fn discard_before(&mut self, position: u64) {
        while self.start + BLOCK as u64 <= position.min(self.end) {
            let block = self.blocks.pop_front().expect("a full block lies before the end");
            self.storage.lock().release(block);
            self.start += BLOCK as u64;
        }
    }
}

impl Drop for Spool {
    fn drop(&mut self) {
        let mut allocator = self.storage.lock();
        for block in self.blocks.drain(..) {
            allocator.release(block);
        }
    }
}

fn failed(error: io::Error) -> Error {
    let directory = tempfile::env::temp_dir();
    let message = format!(
        "the gateway cannot store a request or response in {}: {error}",
        directory.display()
    );
    Error::unavailable(codes::GATEWAY_SPOOL_FULL, message)
        .hint("try again; check that the gateway's TMPDIR is writable and has free space")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spools_share_a_bounded_storage_and_return_their_blocks() {
        let storage = Storage::new(2 * BLOCK as u64, 3 * BLOCK as u64);
        let bytes: Vec<u8> = (0..6 * BLOCK).map(|i| (i % 251) as u8).collect();
        let mut large = Spool::new(storage.clone());
        for part in bytes.chunks(7_001) {
            large.append(part).unwrap();
        }
        assert_eq!(large.read(5, usize::MAX).unwrap(), bytes[5..]);
        assert_eq!(large.append(b"x").unwrap_err().code(), "GATEWAY_SPOOL_FULL");

        let mut other = Spool::new(storage.clone());
        other.append(&bytes[..BLOCK]).expect("a small request still fits");
        large.discard_before(4 * BLOCK as u64 + 1);
        assert!(!large.contains(4 * BLOCK as u64 - 1));
        other.append(&bytes[BLOCK..4 * BLOCK]).unwrap();
        assert_eq!(other.read(0, usize::MAX).unwrap(), bytes[..4 * BLOCK]);
        assert_eq!(large.read(4 * BLOCK as u64, usize::MAX).unwrap(), bytes[4 * BLOCK..]);

        drop((large, other));
        let allocator = storage.lock();
        assert!(allocator.file.is_none() && allocator.free_memory_blocks == 2);
    }
}
