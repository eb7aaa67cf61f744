//! Watches the children that DROP TABLE has left as they were, and reports those that stay without a parent.
//!
//! `NAME.dropped-parents` keeps the names of those tables across a restart. A follower notes the drops that it applies,
//! and reads the children if it is promoted.
//!
//! Left out: a new leader that has got the drop as part of a snapshot.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use syncline_base::change::Position;
use syncline_base::error::Result;
use syncline_base::lock;

use super::file::{IfDamaged, StateFile, json};
use crate::options::DatabaseOptions;

/// A migration has put the replacement in its place by then.
const GRACE: Duration = Duration::from_secs(15);

/// A damaged file costs only a warning about orphans.
fn parents_file(options: &DatabaseOptions) -> StateFile<'_, Vec<String>> {
    StateFile::of(options, "dropped-parents", json(), IfDamaged::Ignore)
}

pub(crate) struct Orphans {
    parents: Mutex<BTreeMap<String, DroppedTable>>,
}

struct DroppedTable {
    dropped_at: Instant,
    /// A child that had orphans at this position.
    found: Option<(String, Position)>,
}

impl DroppedTable {
    fn now() -> Self {
        DroppedTable { dropped_at: Instant::now(), found: None }
    }
}

impl Orphans {
    pub fn load(options: &DatabaseOptions) -> Result<Self> {
        let names = parents_file(options).load()?.unwrap_or_default();
        let parents = names.into_iter().map(|name| (name, DroppedTable::now()));
        Ok(Orphans { parents: Mutex::new(parents.collect()) })
    }

    /// Each child that has orphans, and its parent.
    pub fn found(&self) -> Vec<(String, String)> {
        let pair = |(parent, table): (&String, &DroppedTable)| {
            Some((table.found.as_ref()?.0.clone(), parent.clone()))
        };
        lock(&self.parents).iter().filter_map(pair).collect()
    }

    pub fn watch_children_of(&self, parent: &str, options: &DatabaseOptions) {
        let mut parents = lock(&self.parents);
        parents.insert(parent.to_ascii_lowercase(), DroppedTable::now());
        save(&parents, options);
    }

    /// Stops watching the children that have no orphans. `read` returns a child with orphans for each given parent. It is
    /// asked only about those that may have changed since the last call.
    pub fn check(
        &self,
        position: Position,
        options: &DatabaseOptions,
        read: impl FnOnce(&[String]) -> Result<Vec<Option<String>>>,
    ) -> Result<()> {
        let is_due = |table: &DroppedTable| {
            table.dropped_at.elapsed() >= GRACE
                && table.found.as_ref().is_none_or(|(_, at)| *at != position)
        };
        let mut due = Vec::new();
        for (parent, table) in lock(&self.parents).iter() {
            due.extend(is_due(table).then(|| parent.clone()));
        }
        if due.is_empty() {
            return Ok(());
        }
        let children = read(&due)?;

        let mut parents = lock(&self.parents);
        let watched = parents.len();
        for (parent, child) in due.iter().zip(children) {
            // It may have been dropped again meanwhile.
            let Some(table) = parents.get_mut(parent).filter(|it| is_due(it)) else {
                continue;
            };
            match child {
                Some(child) => table.found = Some((child, position)),
                None => drop(parents.remove(parent)),
            }
        }
        if parents.len() < watched {
            save(&parents, options);
        }
        Ok(())
    }
}

fn save(parents: &BTreeMap<String, DroppedTable>, options: &DatabaseOptions) {
    let file = parents_file(options);
    let names: Vec<String> = parents.keys().cloned().collect();
    let saved = if names.is_empty() { file.remove() } else { file.save(&names) };
    if let Err(error) = saved {
        tracing::warn!(%error, "could not record the dropped tables whose children are watched");
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::file::tests::{options, unreadable};

    #[test]
    fn the_names_keep_their_bytes_and_are_not_forgotten_if_unreadable() {
        parents_file(&options()).assert_stored_as("main.dropped-parents", r#"["a","b"]"#);
        assert!(Orphans::load(&unreadable()).is_err());
    }
}
