//! The digests of the open transaction, with an undo journal.
//!
//! Rollbacks of a group, of a unit and to a client's savepoint all use the same journal.

use std::collections::BTreeSet;

use syncline_base::change::{DatabaseDigest, Digest, TableDigest};

#[derive(Debug, Default)]
pub(crate) struct Ledger {
    digest: DatabaseDigest,
    journal: Vec<(String, Option<TableDigest>)>,
}

impl Ledger {
    pub fn new(digest: DatabaseDigest) -> Self {
        Ledger { digest, journal: Vec::new() }
    }

    pub fn total(&self) -> Digest {
        self.digest.total()
    }

    pub fn digest(&self) -> &DatabaseDigest {
        &self.digest
    }

    pub fn get(&self, name: &str) -> Option<&TableDigest> {
        self.digest.get(name)
    }

    pub fn set(&mut self, name: &str, table: TableDigest) {
        self.journal.push((name.to_owned(), self.digest.get(name).copied()));
        self.digest.set(name, table);
    }

    pub fn remove(&mut self, name: &str) {
        if let Some(old) = self.digest.remove(name) {
            self.journal.push((name.to_owned(), Some(old)));
        }
    }

    /// A point to go back to.
    pub fn mark(&self) -> usize {
        self.journal.len()
    }

    pub fn undo_to(&mut self, mark: usize) {
        while self.journal.len() > mark {
            match self.journal.pop().expect("longer than the mark") {
                (name, Some(old)) => self.digest.set(&name, old),
                (name, None) => {
                    self.digest.remove(&name);
                }
            }
        }
    }

    /// Clears the journal once the transaction has committed.
    pub fn settle(&mut self) {
        self.journal.clear();
    }

    /// The tables changed so far.
    pub fn changed(&self) -> BTreeSet<&str> {
        self.changed_since(0)
    }

    pub fn changed_since(&self, mark: usize) -> BTreeSet<&str> {
        self.journal[mark..].iter().map(|(name, _)| name.as_str()).collect()
    }
}
