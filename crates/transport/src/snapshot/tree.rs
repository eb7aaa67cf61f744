//! Hashes of content-defined ranges of records, in bounded memory.

use std::ops::Range;

use syncline_base::error::Result;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

pub(crate) const LEVELS: usize = 16;
/// A level with more ranges is dropped. A large database is thus compared more coarsely, and a tree stays near 11 MB.
pub(crate) const MAX_NODES: usize = 1 << 19;

/// The average bytes in a range of `level`.
pub(crate) fn range_size(level: usize) -> u64 {
    256 << (2 * level)
}

/// Every cut of a level is also a cut of the levels below it.
#[derive(Default)]
pub(crate) struct RangeTree {
    salt: u64,
    /// The end and the hash of each finished range.
    levels: [Vec<(u64, u64)>; LEVELS],
    /// The hash so far of each level's unfinished range.
    open: [Option<u64>; LEVELS],
    /// The lowest level that was not dropped.
    pub lowest: usize,
    /// The bytes of all records.
    pub length: u64,
}

impl RangeTree {
    pub fn new(salt: u64) -> Self {
        RangeTree { salt, ..RangeTree::default() }
    }

    /// Returns a visitor that adds records, each given as its body and its size in the file.
    pub fn recorder(&mut self) -> impl FnMut(&[u8], usize) -> Result<()> {
        |body, size| {
            self.push(body, size);
            Ok(())
        }
    }

    fn push(&mut self, body: &[u8], size: usize) {
        self.length += size as u64;
        self.absorb(0, xxh3_64_with_seed(body, self.salt.wrapping_add(size as u64)));
        // Cuts are not salted: the next attempt must find the same ranges in the spool.
        let draw = xxh3_64(body) / size as u64;
        let is_cut = |level: &usize| draw <= u64::MAX >> range_size(*level).ilog2();
        (0..LEVELS).take_while(is_cut).for_each(|level| self.cut(level));
    }

    /// Finishes the ranges of all levels.
    pub fn end_file(&mut self) {
        (0..LEVELS).for_each(|level| self.cut(level));
    }

    fn absorb(&mut self, level: usize, hash: u64) {
        if let Some(open) = self.open.get_mut(level) {
            let pair = u128::from(open.unwrap_or(0)) << 64 | u128::from(hash);
            *open = Some(xxh3_64(&pair.to_le_bytes()));
        }
    }

    fn cut(&mut self, level: usize) {
        let Some(hash) = self.open[level].take() else { return };
        self.absorb(level + 1, hash);
        if self.levels[level].len() == MAX_NODES {
            self.levels[level] = Vec::new();
            self.lowest = level + 1;
        }
        if level >= self.lowest {
            self.levels[level].push((self.length, hash));
        }
    }

    /// The ranges of `level` that end inside `within`, with their hashes.
    pub fn nodes(
        &self,
        level: usize,
        within: Range<u64>,
    ) -> impl Iterator<Item = (Range<u64>, u64)> {
        let nodes = self.levels.get(level).map_or(&[][..], Vec::as_slice);
        let after = |offset| nodes.partition_point(|(end, _)| *end <= offset);
        let mut start = within.start;
        nodes[after(within.start)..after(within.end)]
            .iter()
            .map(move |&(end, hash)| (std::mem::replace(&mut start, end)..end, hash))
    }
}
