//! The order in which held transactions are replayed, and which of them builds on which.

use std::collections::{BTreeSet, HashMap, HashSet};

use syncline_base::error::Result;

use super::notes::{EntryNote, KeyHash, Subject};
use super::state;

#[derive(Debug, Clone, PartialEq)]
pub struct Listed {
    pub id: i64,
    /// The entries that it needs directly. They come before it in the list.
    pub builds_on: Vec<i64>,
    /// The entry whose conflict caused it to be held, which may be this one.
    pub group: i64,
}

/// Orders these entries by their times, and groups them. `read` returns the value of a key in [`state::WRITERS`].
///
/// Entries that an older release stored have no notes until a writer has loaded them. They keep the given order, and
/// each is a group.
pub fn arrange(
    ids: impl IntoIterator<Item = i64>,
    mut read: impl FnMut(i64) -> Result<Option<Vec<u8>>>,
) -> Result<Vec<Listed>> {
    let mut entries = Vec::new();
    for id in ids {
        let stored = read(Subject::Entry(id).key())?;
        let mut note: EntryNote =
            stored.as_deref().map(state::decode).transpose()?.unwrap_or_default();
        note.rows.clear();
        entries.push((id, note));
    }
    entries.sort_by_key(|(_, note)| (note.at, note.place));

    let mut listed: Vec<Listed> = Vec::with_capacity(entries.len());
    let mut indexes: HashMap<i64, usize> = HashMap::new();
    let mut freed_by: HashMap<(u32, KeyHash), Vec<usize>> = HashMap::new();
    for (index, (id, note)) in entries.iter().enumerate() {
        let mut causes: BTreeSet<usize> =
            note.causes.iter().filter_map(|(cause, _)| indexes.get(cause).copied()).collect();
        for taken in &note.takes {
            let earlier = freed_by.remove(&(note.writer, *taken)).unwrap_or_default();
            // Once a writer has read that a transaction is held, its tables no longer show that one.
            causes.extend(earlier.into_iter().filter(|it| entries[*it].1.place > note.seen));
        }
        for freed in &note.frees {
            freed_by.entry((note.writer, *freed)).or_default().push(index);
        }
        let group = causes.first().map_or(*id, |cause| listed[*cause].group);
        let builds_on = causes.iter().map(|cause| listed[*cause].id).collect();
        listed.push(Listed { id: *id, builds_on, group });
        indexes.insert(*id, index);
    }
    Ok(listed)
}

/// The entries that build on `id`, directly or through others, in the order of the list.
pub fn dependents(listed: &[Listed], id: i64) -> Vec<i64> {
    let mut reached = HashSet::from([id]);
    let mut found = Vec::new();
    for entry in listed {
        if entry.builds_on.iter().any(|cause| reached.contains(cause)) {
            reached.insert(entry.id);
            found.push(entry.id);
        }
    }
    found
}
