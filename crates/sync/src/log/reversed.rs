//! Refuses a sync whose A and B are swapped, which would overwrite the original with its older copy.
//!
//! Left out: a first sync that used other addresses or another state file, or whose state A's user may not read.

use syncline_base::codes;
use syncline_base::error::{Error, Kind, Result};

use crate::options::SyncOptions;
use crate::record::keep::StateStore;
use crate::sides::Sides;

/// Fails if A follows B's log for one of the selected tables, and has not been cut over to.
pub(super) fn refuse(Sides { a, b }: &mut Sides<'_>, options: &SyncOptions) -> Result<()> {
    for file in std::iter::once(None).chain(options.state_file.as_deref().map(Some)) {
        let opposite = StateStore::open((b.address(), a.address()), file, true)?;
        let prefix = opposite.log_prefix();
        let entries = match opposite.entries(*a, &prefix) {
            Err(error) if error.kind() == Kind::Forbidden => continue,
            entries => entries?,
        };
        let tables = entries.iter().filter_map(|(name, _)| Some(name.split_once("/table/")?.1));
        let tables: Vec<&str> = tables.collect();
        let Some(table) = tables.iter().find(|table| options.selection.takes(table, &tables))
        else {
            continue;
        };
        if opposite.is_finished(*a)? {
            continue;
        }
        let message = format!(
            "A and B seem to be swapped: {table} in {} is a copy that follows {}",
            a.address(),
            b.address()
        );
        let forget = match file {
            Some(_) => "use a new --state file".to_owned(),
            None => format!(
                "run this in the copy: DELETE FROM _syncline_sync WHERE name LIKE '{prefix}%'"
            ),
        };
        return Err(Error::invalid(codes::SYNC_REVERSED, message).hint(format!(
            "name the original first; only if the copy is to overwrite the original, stop the other sync and {forget}"
        )));
    }
    Ok(())
}
