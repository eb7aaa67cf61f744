//! Keeps placed databases from starting empty while the backup has them and the nodes do not.
//!
//! A single node with an empty disk does not start. Any other node refuses to create such a database again, which an
//! application that creates its tenants on demand would do at once.

use std::collections::BTreeSet;

use syncline_backup::fleet::{Lists, folder_of, name_in_folder, placement_of};
use syncline_backup::{Archive, Place};
use syncline_base::error::{Error, Result};
use syncline_base::net::Address;
use syncline_base::{codes, quoting};

use super::backup_list::{UNLISTED_HINT, on_thread, some_of};
use super::{Placed, PlacedOptions};
use crate::backup::{look_in_time, with_unseen_hint};
use crate::state::lock;

const RESTORE_ALL: &str = "add restore = \"if-empty\" to [backup], and restart";

/// The folders `NAME.ID` of the databases that no list shows as dropped or given up.
fn live_folders(archive: Archive) -> Result<BTreeSet<String>> {
    let mut folders = archive.folders()?;
    folders.retain(|folder| name_in_folder(folder).is_some());
    if folders.is_empty() {
        return Ok(folders);
    }
    let lists = Lists::load(&archive)?;
    for folder in lists.settled() {
        folders.remove(folder);
    }
    for placement in lists.merged().values().map(placement_of).filter(|it| it.is_dropped()) {
        folders.remove(&folder_of(placement));
    }
    Ok(folders)
}

impl PlacedOptions {
    /// Blocks on the location.
    fn backed_up_folders(&self) -> Result<BTreeSet<String>> {
        let Some(archive) = self.template.own_archive()? else { return Ok(BTreeSet::new()) };
        look_in_time(archive, live_folders).map_err(with_unseen_hint)
    }

    /// For a single node that has no database, and is not told to restore. Blocks on the location.
    pub(super) fn ensure_none_is_backed_up(&self) -> Result<()> {
        let folders = self.backed_up_folders()?;
        if folders.is_empty() {
            return Ok(());
        }
        let names = Vec::from_iter(folders.iter().filter_map(|it| name_in_folder(it)));
        let message =
            format!("this node would start empty, but its backup has {}", some_of(&names));
        Err(Error::diverged(codes::BACKUP_FOREIGN, message).hint(format!(
            "to continue from the backup, {RESTORE_ALL}; to begin without those databases, choose an \
             empty location"
        )))
    }
}

impl Placed {
    /// Call it before a database that the register lacks is created without its backup.
    pub(super) async fn ensure_no_backup_awaits(&self, name: &str) -> Result<()> {
        let is_named = |folder: &&String| name_in_folder(folder) == Some(name);
        if let Some((_, plan)) = self.restore_plan()
            && let Some(folder) = plan.unlisted.iter().find(is_named)
        {
            let message =
                format!("the backup has a database {name:?} that was not restored, in {folder}");
            return Err(Error::invalid(codes::BACKUP_UNLISTED, message).hint(UNLISTED_HINT));
        }

        let Some(backup) = &self.options.template.backup else { return Ok(()) };
        // A running register loses no record, so only a refusal needs another look.
        let is_clear = |known: &BTreeSet<String>| !known.iter().any(|it| is_named(&it));
        if lock(&self.fleet_backup).unrestored.as_ref().is_some_and(is_clear) {
            return Ok(());
        }
        let unrestored = self.look_for_unrestored().await?;
        let Some(folder) = unrestored.iter().find(is_named) else { return Ok(()) };
        let place = Address::new(&Place::below(&backup.to, folder)).recorded();
        let create = quoting::command(
            "syncline database create URL {} --from-backup {}",
            &[&name, &quoting::path(&place)],
        );
        let message = format!("{name} would start empty, but {place} holds its backup");
        Err(Error::diverged(codes::BACKUP_FOREIGN, message).hint(format!(
            "restore it with `{create}`; if the nodes have lost all databases, {RESTORE_ALL}; to begin \
             an empty one, move that folder out of the location"
        )))
    }

    /// The backup's live folders of which the register knows nothing.
    async fn look_for_unrestored(&self) -> Result<BTreeSet<String>> {
        let options = self.options.clone();
        let mut folders = match on_thread(move || options.backed_up_folders()).await {
            Ok(folders) => folders,
            // A failing location must not stop nodes that have their databases. A single node has looked at its start.
            Err(_) if self.is_alone || !self.present().keys.is_empty() => {
                return Ok(lock(&self.fleet_backup).unrestored.clone().unwrap_or_default());
            }
            Err(error) => return Err(error),
        };
        let present = self.present();
        folders.retain(|folder| {
            let key = folder.replacen('.', "@", 1);
            let is_given_up = self.manager.missing_mark(&key).is_some_and(|it| it.is_dropped);
            !present.keys.contains(&key) && !is_given_up
        });
        lock(&self.fleet_backup).unrestored = Some(folders.clone());
        Ok(folders)
    }
}
