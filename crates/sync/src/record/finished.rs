//! The record of a cut-over. From then on the application writes to B, and another sync would undo those writes.
//!
//! The record is an entry of the sync's state in B. With a state file it is a second file, because a sync that still runs
//! rewrites the state file from its memory.
//!
//! Left out: a sync that names A or B by another address, and therefore has another state.

use std::fs::{self, File};
use std::path::{Path, PathBuf};

use syncline_base::codes;
use syncline_base::error::{Error, Kind, Result};

use super::keep::{StateEntries, StateStore, io};
use crate::endpoint::{Batch, Endpoint, Plan};
use crate::options::SyncOptions;
use crate::sides::Sides;

impl StateStore {
    fn finished_name(&self) -> String {
        format!("{}/finished", self.prefix)
    }

    fn finished_path(&self) -> Option<PathBuf> {
        let mut path = self.path()?.as_os_str().to_owned();
        path.push(format!(".{}.finished", self.prefix));
        Some(path.into())
    }

    fn existing_finished_path(&self) -> Result<Option<PathBuf>> {
        let Some(path) = self.finished_path() else { return Ok(None) };
        Ok(path.try_exists().map_err(|error| io(&path, error))?.then_some(path))
    }

    fn is_finished_in(&self, b: &mut dyn Endpoint) -> Result<bool> {
        match b.state(&self.finished_name()) {
            Err(error) if self.is_file() && error.kind() == Kind::Forbidden => Ok(false),
            entries => Ok(!entries?.is_empty()),
        }
    }

    pub(crate) fn is_finished(&self, b: &mut dyn Endpoint) -> Result<bool> {
        Ok(self.existing_finished_path()?.is_some() || self.is_finished_in(b)?)
    }

    pub(crate) fn record_finished(&mut self, b: &mut dyn Endpoint) -> Result<()> {
        let entry = (self.finished_name(), Some(String::new()));
        match self.finished_path() {
            Some(path) => create_durably(&path).map_err(|error| io(&path, error)),
            None => self.write(b, &Plan::without_table(), &[entry]),
        }
    }

    /// Fails if a cut-over is recorded now.
    pub(crate) fn ensure_unfinished(&self, b: &mut dyn Endpoint) -> Result<()> {
        if !self.is_finished(b)? {
            return Ok(());
        }
        let message = "--finish has cut over from A to B, so a sync would undo the writes that B has had since";
        Err(Error::invalid(codes::SYNC_FINISHED, message).hint(
            "remove this sync; only if B's own writes may be lost, as after a rehearsal, run `syncline sync A B --undo-finish`, with the same --site and --state",
        ))
    }

    /// Fails if a cut-over is recorded. Call it right after `preload`, whose entries save a request to B.
    pub(crate) fn ensure_loaded_unfinished(&self, b: &mut dyn Endpoint) -> Result<()> {
        if self.is_file() || !self.entries(b, &self.finished_name())?.is_empty() {
            self.ensure_unfinished(b)?;
        }
        Ok(())
    }

    /// The positions say nothing about the rows that the application has written in B.
    fn outdated_by_cut_over(&self, entries: Vec<(String, String)>) -> StateEntries {
        let prefixes =
            [self.finished_name(), self.log_prefix(), format!("{}/position/", self.prefix)];
        let is_outdated = |name: &String| prefixes.iter().any(|prefix| name.starts_with(prefix));
        entries
            .into_iter()
            .map(|(name, _)| name)
            .filter(is_outdated)
            .map(|name| (name, None))
            .collect()
    }
}

fn create_durably(path: &Path) -> std::io::Result<()> {
    File::create(path)?.sync_all()?;
    File::open(fs::canonicalize(path)?.parent().expect("a file is in a folder"))?.sync_all()
}

/// Removes the record, so that the next sync runs and compares everything. Returns whether there was a record.
pub(crate) fn undo_finish(sides: &mut Sides<'_>, options: &SyncOptions) -> Result<bool> {
    let mut store = StateStore::for_sync(sides, options)?;
    let own_entries = format!("{}/", store.prefix);
    let path = store.existing_finished_path()?;
    let is_in_b = store.is_finished_in(sides.b)?;
    if path.is_none() && !is_in_b {
        return Ok(false);
    }
    if store.is_file() {
        store.keep(&store.outdated_by_cut_over(store.entries(sides.b, &own_entries)?))?;
    }
    if is_in_b {
        let plan = &Plan::without_table();
        let state = &store.outdated_by_cut_over(sides.b.state(&own_entries)?);
        sides.b.apply(&Batch { plan, puts: &[], deletes: &[], state })?;
    }
    if let Some(path) = path {
        fs::remove_file(&path).map_err(|error| io(&path, error))?;
    }
    Ok(true)
}
