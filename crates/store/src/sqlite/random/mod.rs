//! Random SQL, and checks of what a store made of it. The simulation of many writers, in the crate `engine`, includes
//! this folder too.
//!
//! The generator knows no SQL semantics. It looks at the tables that are there, and writes statements
//! that are likely to hit: few distinct values, so that keys collide; names of things that exist, or
//! did a moment ago.
//!
//! # What is left out
//!
//! Functions of chance and time: rows are shipped, so they differ in nothing from any other value.

pub(crate) mod checks;
pub(crate) mod rows;
pub(crate) mod steps;
pub(crate) mod tables;
mod values;

use syncline_base::change::Tag;
use syncline_store::Store;
use syncline_store::sqlite::{SqliteStore, Sync};
use syncline_store::vfs::MemoryDisk;
use syncline_store::vfs::rng::Rng;
use syncline_test_kit::tier::{is_long, seed_asked_for};

use checks::holder;

/// What is drawn from.
pub struct Dice(Rng);

impl Dice {
    pub fn new(seed: u64) -> Dice {
        Dice(Rng::new(seed))
    }

    /// From 0 to `limit` - 1.
    pub fn below(&mut self, limit: usize) -> usize {
        self.0.below(limit as u64) as usize
    }

    /// Once in `n`.
    pub fn once_in(&mut self, n: usize) -> bool {
        self.below(n) == 0
    }

    pub fn pick<T: Copy>(&mut self, all: &[T]) -> T {
        all[self.below(all.len())]
    }

    /// One of them as it is, or nothing.
    fn maybe(&mut self, n: usize, text: &str) -> String {
        if self.once_in(n) { text.to_owned() } else { String::new() }
    }
}

/// Prints itself if the life failed.
pub struct Transcript {
    pub seed: u64,
    pub lines: Vec<String>,
}

impl Drop for Transcript {
    fn drop(&mut self) {
        if std::thread::panicking() || (seed_asked_for().is_some() && !is_long()) {
            eprintln!("{}\nseed {}", self.lines.join("\n"), self.seed);
        }
    }
}

/// A store in memory that serves clients; its commits are small, so that some are too large.
pub fn fresh(seed: u64) -> SqliteStore {
    let disk = std::sync::Arc::new(MemoryDisk::new());
    let mut store = SqliteStore::open(disk, "/t.db".as_ref(), Sync::Off, 1 << 20).unwrap();
    store.take_epoch(Tag(seed), &holder()).unwrap();
    store.serve_clients().unwrap();
    store
}
