//! A copy that a leader fills beside its live one, from rows that no log has.

use std::fs::File;
use std::path::PathBuf;
use std::sync::Arc;

use syncline_base::error::Result;
use syncline_store::sqlite::SqliteStore;
use syncline_store::{Encoding, Store};

use super::files::{clear_next_copy, copy_failed, copy_path, remove_database};
use super::{Replica, held_store};
use crate::state::Shared;

pub(crate) struct Refill {
    /// Has an open unit for the rows.
    pub store: SqliteStore,
    number: u64,
    unfinished: UnfinishedCopy,
}

/// Removes the files at `path`, if it still has one when it is dropped.
struct UnfinishedCopy {
    shared: Arc<Shared>,
    path: Option<PathBuf>,
}

impl Drop for UnfinishedCopy {
    fn drop(&mut self) {
        if let Some(path) = &self.path {
            remove_database(self.shared.options.disk.as_ref(), path);
        }
    }
}

impl Refill {
    pub fn begin(shared: &Arc<Shared>, encoding: Encoding) -> Result<Refill> {
        let number = clear_next_copy(&shared.options)?;
        let path = copy_path(&shared.options, number);
        let unfinished = UnfinishedCopy { shared: shared.clone(), path: Some(path.clone()) };
        let mut store = SqliteStore::open_scratch_for(encoding, &path)?;
        store.begin_fill()?;
        Ok(Refill { store, number, unfinished })
    }

    /// Becomes the first version of the epoch that `live` has just begun, and takes its place.
    pub fn replace(mut self, live: &mut Replica) -> Result<()> {
        self.store.finish_fill(&live.store, live.shared.now())?;
        for held in live.store.held()? {
            held_store::copy_held(&held, &live.store, &mut self.store)?;
        }
        self.store.set_verified(live.store.verified()?)?;
        let path = self.store.path().to_owned();
        self.store.close_without_log()?;
        File::open(path).and_then(|file| file.sync_all()).map_err(copy_failed)?;
        let fresh = Replica::open(&live.shared, Some(self.number), Encoding::default())?;
        self.unfinished.path = None;
        live.replace_with(fresh)
    }
}
