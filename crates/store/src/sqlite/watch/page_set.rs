//! A set of page numbers.

use std::collections::BTreeMap;

/// A sparse bitmap: a few pages cost little in a large file, and all pages cost a few bits each.
#[derive(Debug, Default)]
pub(super) struct PageSet(BTreeMap<u32, u64>);

impl PageSet {
    /// Returns whether the page is new.
    pub fn insert(&mut self, page: u32) -> bool {
        let bits = self.0.entry(page / 64).or_default();
        let is_new = *bits & bit(page) == 0;
        *bits |= bit(page);
        is_new
    }

    pub fn insert_all(&mut self, other: &PageSet) {
        for (word, bits) in &other.0 {
            *self.0.entry(*word).or_default() |= bits;
        }
    }

    pub fn contains(&self, page: u32) -> bool {
        self.0.get(&(page / 64)).is_some_and(|bits| bits & bit(page) != 0)
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Removes the lowest page.
    pub fn pop(&mut self) -> Option<u32> {
        let mut entry = self.0.first_entry()?;
        let page = entry.key() * 64 + entry.get().trailing_zeros();
        *entry.get_mut() &= !bit(page);
        if *entry.get() == 0 {
            entry.remove();
        }
        Some(page)
    }
}

fn bit(page: u32) -> u64 {
    1 << (page % 64)
}
