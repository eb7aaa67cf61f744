//! Which disk a database's commits go to. That is the data directory's, except at a writer over a backing database.

use syncline_store::disk::{directory_of, link_target};
use syncline_store::disk_watch::{DiskWatch, device_of};

use super::Shared;
use super::membership::watch_directory;
use crate::options::Role;

impl Shared {
    /// The disk on which this node's commits need room.
    pub(crate) fn disk(&self) -> &DiskWatch {
        match self.backing_disk.get() {
            Some(disk) if self.role() == Role::Writer => disk,
            _ => &self.membership.disk,
        }
    }

    /// Call it before this node begins to write to a backing database. Blocks on storage.
    pub(crate) fn prepare_backing_disk(&self) {
        self.backing_disk.get_or_init(|| self.watch_backing_disk()).make_room_for_metadata();
    }

    fn watch_backing_disk(&self) -> DiskWatch {
        let options = &self.options;
        match options.backing.file().map(link_target) {
            Some(file) if device_of(directory_of(&file)) != device_of(&options.data_dir) => {
                watch_directory(options, directory_of(&file))
            }
            // The server has the rows, and the copy is in memory.
            None if !self.is_on_disk() => DiskWatch::default(),
            _ => self.membership.disk.clone(),
        }
    }
}
