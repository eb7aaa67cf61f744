//! A leader's newest commits, in memory. They enter before the leader syncs them, so a follower's sync overlaps the
//! leader's. A follower that falls out of the tail reads the log, and costs the leader no memory.

use std::collections::VecDeque;

use syncline_base::change::{Chain, Commit, Position, Version};

const MOST_BYTES: usize = 1 << 20;

#[derive(Default)]
pub(crate) struct Tail {
    /// Without a gap.
    commits: VecDeque<Commit>,
    bytes: usize,
}

impl Tail {
    /// Adds a group. One that is too large empties the tail, and travels through the log after its sync.
    pub fn push(&mut self, group: &[Commit]) {
        let bytes: usize = group.iter().map(|commit| commit.frame().len()).sum();
        if bytes > MOST_BYTES || group.iter().any(|commit| commit.parts() > 0) {
            return *self = Tail::default();
        }
        self.bytes += bytes;
        self.commits.extend(group.iter().cloned());
        while self.bytes > MOST_BYTES
            && let Some(oldest) = self.commits.pop_front()
        {
            self.bytes -= oldest.frame().len();
        }
    }

    pub fn head(&self) -> Option<Position> {
        self.commits.back().map(Commit::position)
    }

    fn index_after(&self, version: Version) -> Option<usize> {
        let index =
            version.0.checked_add(1)?.checked_sub(self.commits.front()?.version().0)? as usize;
        (index <= self.commits.len()).then_some(index)
    }

    pub fn chain_at(&self, version: Version) -> Option<Chain> {
        let next = self.commits.get(self.index_after(version)?);
        next.map(|next| next.header().previous).or(self.head().map(|head| head.chain))
    }

    /// The commits after `version`, if the tail has them all and ends at `head`. Otherwise none.
    pub fn commits_between(&self, version: Version, head: Position) -> Vec<Commit> {
        let index = self.index_after(version).filter(|_| self.head() == Some(head));
        index.map_or_else(Vec::new, |index| self.commits.range(index..).cloned().collect())
    }

    /// The frames after `position`, if it lies on the tail.
    pub fn frames_after(&self, position: Position) -> Option<Vec<u8>> {
        let index = self.index_after(position.version)?;
        let frames = || self.commits.range(index..).map(Commit::frame).collect::<Vec<_>>().concat();
        (self.chain_at(position.version)? == position.chain).then(frames)
    }
}
