//! Which keys of a map have changed lately, so that a reader of thousands of entries looks only at those.

use std::collections::VecDeque;

const KEPT: usize = 1024;

#[derive(Debug, Clone, Default)]
pub struct ChangeLog {
    revision: u64,
    /// The keys of the last revisions, the oldest first.
    keys: VecDeque<String>,
}

impl ChangeLog {
    pub fn starting_at(revision: u64) -> ChangeLog {
        ChangeLog { revision, keys: VecDeque::new() }
    }

    pub fn revision(&self) -> u64 {
        self.revision
    }

    pub fn note(&mut self, key: &str) {
        if self.keys.len() == KEPT {
            self.keys.pop_front();
        }
        self.keys.push_back(key.into());
        self.revision = self.revision.wrapping_add(1);
    }

    /// Every reader has to read the whole map again.
    pub fn note_all(&mut self) {
        *self = ChangeLog::starting_at(self.revision.wrapping_add(1));
    }

    /// The keys that have changed after the revision `known`; none if the log does not reach back to it.
    pub fn since(&self, known: u64) -> Option<impl Iterator<Item = &String>> {
        let count = usize::try_from(self.revision.wrapping_sub(known)).ok()?;
        let first = self.keys.len().checked_sub(count)?;
        Some(self.keys.range(first..))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reader_gets_every_change_or_is_told_to_read_all() {
        let since = |log: &ChangeLog, known| log.since(known).map(Iterator::count);
        let mut log = ChangeLog::starting_at(u64::MAX);
        log.note("a");
        log.note("b");
        assert_eq!(log.since(0).unwrap().collect::<Vec<_>>(), ["b"]);
        assert_eq!(since(&log, u64::MAX), Some(2));
        assert_eq!(since(&log, 2), None, "a revision of another process");

        for _ in 0..KEPT {
            log.note("c");
        }
        assert_eq!(since(&log, 1), Some(KEPT));
        assert_eq!(since(&log, 0), None);

        let known = log.revision();
        log.note_all();
        log.note("d");
        assert_eq!(since(&log, known), None);
    }
}
