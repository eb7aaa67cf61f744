//! Watches the children of tables that were dropped outside a transaction, and reports those that stay without a parent.
//!
//! `NAME.dropped-parents` keeps the names of those tables across a restart.
//!
//! Left out: a failover. The new leader does not know of the drop.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use super::{Shared, lock};
use crate::background::StopSignal;
use crate::change::Position;
use crate::error::Result;

const FILE: &str = "dropped-parents";
/// A migration has put the replacement in its place by then.
const GRACE: Duration = Duration::from_secs(15);

#[derive(Default)]
pub(crate) struct Orphans {
    parents: BTreeMap<String, DroppedTable>,
}

struct DroppedTable {
    dropped_at: Instant,
    /// A child that had orphans at this position.
    found: Option<(String, Position)>,
}

impl Orphans {
    /// Each child that has orphans, and its parent.
    pub fn found(&self) -> impl Iterator<Item = (&str, &str)> {
        self.parents.iter().filter_map(|(parent, it)| Some((&*it.found.as_ref()?.0, &**parent)))
    }

    fn add(&mut self, parent: String) {
        self.parents.insert(parent, DroppedTable { dropped_at: Instant::now(), found: None });
    }
}

impl Shared {
    pub fn watch_children_of(&self, parent: &str) {
        let mut orphans = lock(&self.orphans);
        orphans.add(parent.to_ascii_lowercase());
        self.save_dropped_parents(&orphans);
    }

    pub fn load_dropped_parents(&self) {
        let saved = self.options.disk.read(&self.options.data_file(FILE)).ok().flatten();
        let names: Option<Vec<String>> = saved.and_then(|json| serde_json::from_slice(&json).ok());
        let mut orphans = lock(&self.orphans);
        for parent in names.unwrap_or_default() {
            orphans.add(parent);
        }
    }

    fn save_dropped_parents(&self, orphans: &Orphans) {
        let (disk, path) = (&self.options.disk, self.options.data_file(FILE));
        let names: Vec<&String> = orphans.parents.keys().collect();
        let saved = match names.is_empty() {
            true => disk.remove(&path),
            false => disk.write_atomic(&path, &serde_json::to_vec(&names).expect("it is text")),
        };
        if let Err(error) = saved {
            tracing::warn!(%error, "could not record the dropped tables whose children are watched");
        }
    }

    /// Reads the children that may have changed since the last call, and stops watching those without orphans.
    pub fn look_for_orphans(&self, stop: &StopSignal) -> Result<()> {
        let position = self.position();
        let is_due = |table: &DroppedTable| {
            table.dropped_at.elapsed() >= GRACE
                && table.found.as_ref().is_none_or(|(_, at)| *at != position)
        };
        let mut due = Vec::new();
        for (parent, table) in &lock(&self.orphans).parents {
            due.extend(is_due(table).then(|| parent.clone()));
        }
        if due.is_empty() {
            return Ok(());
        }
        let mut snapshot = self.serving.snapshot()?;
        snapshot.pace_until(stop.clone())?;
        let children = snapshot.orphaned_children(&due)?;

        let mut orphans = lock(&self.orphans);
        let watched = orphans.parents.len();
        for (parent, child) in due.iter().zip(children) {
            // It may have been dropped again meanwhile.
            let Some(table) = orphans.parents.get_mut(parent).filter(|it| is_due(it)) else {
                continue;
            };
            match child {
                Some(child) => table.found = Some((child, position)),
                None => drop(orphans.parents.remove(parent)),
            }
        }
        if orphans.parents.len() < watched {
            self.save_dropped_parents(&orphans);
        }
        Ok(())
    }
}
