//! The entries that `--log` keeps in B, or in the state file.
//!
//! ```text
//!   SYNC/log/SELECTION/source/NAME    the watch's checkpoint
//!   SYNC/log/SELECTION/table/TABLE    a TableState, as JSON
//!   SYNC/log/SELECTION/columns/TABLE  with --create, the columns that were last followed
//!   SYNC/log/SELECTION/stamp/…        the owner and the stamp; not in a file
//!   SYNC/slot/NAME                    this sync has created that replication slot, or is about to
//! ```
//!
//! A table without an entry is compared. Held rows have the same entries as without `--log`.

use std::collections::HashMap;

use syncline_base::error::{Error, Result};
use syncline_base::{codes, quoting};
use xxhash_rust::xxh3::xxh3_64;

use super::state::TableState;
use crate::endpoint::watch::{Cause, Checkpoint, NamedSlot};
use crate::endpoint::{Endpoint, Plan};
use crate::guard::reversed;
use crate::job::context::WriteContext;
use crate::memory::SyncMemory;
use crate::options::SyncOptions;
use crate::pair::{Pair, Selection};
use crate::record::keep::as_text;
use crate::record::keep::{StateEntries, StateStore, parse};
use crate::record::stamp::{Stamp, target_changed};
use crate::sides::Sides;

pub(super) struct SavedState {
    pub store: StateStore,
    folder: String,
    /// The entries for this run's first write, by which it takes over.
    takeover: StateEntries,
    /// Whether the stamps showed at the start that B's rows may not match the entries.
    pub was_void: bool,
}

impl SavedState {
    pub fn open(
        sides: &mut Sides<'_>,
        options: &SyncOptions,
        memory: &mut SyncMemory,
    ) -> Result<SavedState> {
        let mut store = StateStore::for_sync(sides, options)?;
        store.preload(sides.b)?;
        store.ensure_loaded_unfinished(sides.b)?;
        reversed::refuse(sides, options, memory)?;
        let Selection { tables, exclude, filters, columns, .. } = &options.selection;
        let selection = xxh3_64(as_text(&(tables, exclude, filters, columns))?.as_bytes());
        let folder = format!("{}{:08x}/", store.log_prefix(), selection as u32);
        let mut saved = SavedState { store, folder, takeover: Vec::new(), was_void: false };
        if saved.store.is_file() {
            return Ok(saved);
        }
        let prefix = format!("{}stamp/", saved.folder);
        let stamps = saved.store.entries(sides.b, &prefix)?;
        let stamp = Stamp::after(prefix, &stamps);
        if !stamp.is_continued() {
            let void = saved.store.entries(sides.b, &saved.folder)?;
            saved.was_void = !void.is_empty();
            saved.takeover.extend(void.into_iter().map(|(name, _)| (name, None)));
        }
        saved.takeover.push(stamp.claim());
        saved.store.stamp = Some(stamp);
        Ok(saved)
    }

    /// Records the slot with the first write, which precedes the slot's creation. Fails for somebody else's slot,
    /// because reading a slot discards its backlog. A process that already `is_owner` needs no record in a new B.
    pub fn claim_slot(
        &mut self,
        b: &mut dyn Endpoint,
        slot: &NamedSlot,
        is_owner: bool,
    ) -> Result<()> {
        let name = &slot.name;
        let entry = format!("{}/slot/{name}", self.store.prefix);
        let is_recorded = self.store.entries(b, &entry)?.iter().any(|(it, _)| *it == entry);
        if slot.exists && !is_recorded && !is_owner {
            let what =
                format!("the slot {name} exists, and this sync has no record of creating it");
            return Err(Error::invalid(codes::LOG_UNAVAILABLE, what).hint(format!(
                "choose another name; or, if no other program or sync needs the slot, drop it with `{}`",
                quoting::command("syncline release URL --slot {}", &[&name])
            )));
        }
        self.takeover.push((entry, Some(String::new())));
        Ok(())
    }

    /// Whether the entries by which this run takes over are stored.
    pub fn has_taken_over(&self) -> bool {
        self.takeover.is_empty()
    }

    /// Reads the entries again. `--create` adds some through a store of its own.
    pub fn reload(&mut self, sides: &mut Sides<'_>, options: &SyncOptions) -> Result<()> {
        let mut store = StateStore::for_sync(sides, options)?;
        store.preload(sides.b)?;
        store.stamp = self.store.stamp.take();
        self.store = store;
        Ok(())
    }

    /// Lends the store to the writers, which own their store.
    pub fn lend<'w, T>(
        &mut self,
        writing: &mut WriteContext<'w>,
        write: impl FnOnce(&mut WriteContext<'w>) -> T,
    ) -> T {
        std::mem::swap(&mut self.store, &mut writing.keep);
        let result = write(writing);
        std::mem::swap(&mut self.store, &mut writing.keep);
        result
    }

    /// Fails if B may have lost a write of this run, or has another writer.
    pub fn verify(&self, b: &mut dyn Endpoint) -> Result<()> {
        self.store.ensure_unfinished(b)?;
        match &self.store.stamp {
            _ if b.is_replaced() => Err(target_changed()),
            Some(stamp) if self.takeover.is_empty() => stamp.check(&b.state(stamp.prefix())?),
            _ => Ok(()),
        }
    }

    pub fn entries(&self, b: &mut dyn Endpoint, kind: &str) -> Result<Checkpoint> {
        let prefix = format!("{}{kind}/", self.folder);
        let entries = self.store.entries(b, &prefix)?.into_iter();
        Ok(entries.map(|(name, text)| (name[prefix.len()..].to_owned(), text)).collect())
    }

    pub fn entry_name(&self, kind: &str, name: &str) -> String {
        format!("{}{kind}/{name}", self.folder)
    }

    pub fn checkpoint(&self, b: &mut dyn Endpoint) -> Result<Checkpoint> {
        if self.was_void { Ok(Checkpoint::new()) } else { self.entries(b, "source") }
    }

    pub fn checkpoint_entries(&self, update: StateEntries) -> StateEntries {
        update.into_iter().map(|(name, text)| (self.entry_name("source", &name), text)).collect()
    }

    pub fn tables(&self, b: &mut dyn Endpoint) -> Result<HashMap<String, TableState>> {
        self.entries(b, "table")?
            .into_iter()
            .map(|(name, text)| Ok((name, parse(&text)?)))
            .collect()
    }

    pub fn table_entry(
        &self,
        table: &str,
        state: Option<&TableState>,
    ) -> Result<(String, Option<String>)> {
        Ok((self.entry_name("table", table), state.map(as_text).transpose()?))
    }

    /// For each table, its saved entry with a comparison of all its rows.
    pub fn with_comparisons(
        &self,
        b: &mut dyn Endpoint,
        pairs: &[Pair],
        cause: Cause,
    ) -> Result<StateEntries> {
        let mut states = self.tables(b)?;
        let entry = |pair: &Pair| {
            let mut state = states.remove(pair.name());
            state.iter_mut().for_each(|state| state.compare(cause));
            self.table_entry(pair.name(), state.as_ref())
        };
        pairs.iter().map(entry).collect()
    }

    /// Stores that these tables must be compared.
    pub fn require_comparisons(
        &mut self,
        b: &mut dyn Endpoint,
        pairs: &[Pair],
        cause: Cause,
    ) -> Result<()> {
        let entries = self.with_comparisons(b, pairs, cause)?;
        self.write(b, &entries)
    }

    /// Removals of the entries that other selections have saved for these tables.
    pub fn overlapping(&self, b: &mut dyn Endpoint, pairs: &[Pair]) -> Result<StateEntries> {
        let mut removals = self.store.log_removals(b, pairs)?;
        removals.retain(|(name, _)| !name.starts_with(&self.folder));
        Ok(removals)
    }

    /// Saves entries in a transaction of their own.
    pub fn write(
        &mut self,
        b: &mut dyn Endpoint,
        entries: &[(String, Option<String>)],
    ) -> Result<()> {
        let entries = [&self.takeover[..], entries].concat();
        if entries.is_empty() {
            return Ok(());
        }
        self.store.write(b, &Plan::without_table(), &entries)?;
        self.takeover.clear();
        Ok(())
    }
}
