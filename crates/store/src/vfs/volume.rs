//! A disk's names and files: what both [`super::MemoryDisk`] and the VFS act on.

use std::collections::BTreeMap;
use std::path::{Component, Path};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, RwLock};

use super::fault::{DiskFailure, FaultOn, Gate};
use super::ffi::Registration;
use super::file::{Contents, Loss, MemoryFile, Space};
use super::handle::Handle;
use super::rng::Rng;

/// Lives as long as a `MemoryDisk` or an open file refers to it.
pub(super) struct Volume {
    pub(super) vfs: String,
    pub(super) loss: Loss,
    /// How often the power failed before.
    pub(super) failures: u64,
    pub(super) gate: Gate,
    pub(super) space: Arc<Space>,
    files: RwLock<BTreeMap<String, Arc<MemoryFile>>>,
    _registration: Registration,
}

#[derive(Debug, Clone, Copy, Default)]
pub(super) struct OpenMode {
    pub(super) create: bool,
    pub(super) exclusive: bool,
    pub(super) read_only: bool,
}

impl Volume {
    pub(super) fn new(loss: Loss, capacity: u64) -> Arc<Volume> {
        Volume::after(0, loss, capacity)
    }

    fn after(failures: u64, loss: Loss, capacity: u64) -> Arc<Volume> {
        static NEXT: AtomicU64 = AtomicU64::new(1);
        let vfs = format!("syncline-memory-{}", NEXT.fetch_add(1, Ordering::Relaxed));
        Arc::new_cyclic(|this| Volume {
            _registration: Registration::new(&vfs, this.clone()),
            vfs,
            loss,
            failures,
            gate: Gate::new(),
            space: Arc::new(Space::new(capacity)),
            files: RwLock::default(),
        })
    }

    pub(super) fn file(&self, name: &str) -> Option<Arc<MemoryFile>> {
        self.files.read().unwrap().get(name).cloned()
    }

    pub(super) fn names(&self) -> Vec<String> {
        self.files.read().unwrap().keys().cloned().collect()
    }

    pub(super) fn open(
        self: &Arc<Volume>,
        name: &str,
        opening: OpenMode,
    ) -> Result<Handle, DiskFailure> {
        let file = self.find_or_create(name, opening)?;
        Ok(Handle::new(self.clone(), file, name, opening.read_only))
    }

    fn find_or_create(
        &self,
        name: &str,
        opening: OpenMode,
    ) -> Result<Arc<MemoryFile>, DiskFailure> {
        match self.file(name) {
            Some(_) if opening.exclusive => return Err(DiskFailure::Exists),
            Some(file) => return Ok(file),
            None if !opening.create => return Err(DiskFailure::Missing),
            None => {}
        }
        let _permit = self.gate.change(None, name)?;
        let fresh = self.new_file(Contents::empty(self.loss.tracks_unsynced()));
        // Another connection may have been faster: then theirs is the file.
        Ok(self.files.write().unwrap().entry(name.to_owned()).or_insert(fresh).clone())
    }

    fn new_file(&self, contents: Contents) -> Arc<MemoryFile> {
        static NEXT: AtomicU64 = AtomicU64::new(1);
        MemoryFile::new(NEXT.fetch_add(1, Ordering::Relaxed), contents, &self.space)
    }

    pub(super) fn remove(&self, name: &str) -> Result<(), DiskFailure> {
        if self.file(name).is_none() {
            return Err(DiskFailure::Missing);
        }
        let _permit = self.gate.change(None, name)?;
        self.files.write().unwrap().remove(name).map(drop).ok_or(DiskFailure::Missing)
    }

    pub(super) fn rename(&self, from: &str, to: &str) -> Result<(), DiskFailure> {
        if self.file(from).is_none() {
            return Err(DiskFailure::Missing);
        }
        let _permit = self.gate.change(None, from)?;
        let mut files = self.files.write().unwrap();
        let file = files.remove(from).ok_or(DiskFailure::Missing)?;
        files.insert(to.to_owned(), file);
        Ok(())
    }

    /// Writes, syncs, renames, syncs the directory: four changes, so that a crash can come between
    /// any two. After the third the new content is there, whatever the caller is told.
    pub(super) fn write_atomic(&self, name: &str, bytes: &[u8]) -> Result<(), DiskFailure> {
        let temporary = self.new_file(Contents::empty(self.loss.tracks_unsynced()));
        {
            let _permit = self.gate.change(Some(FaultOn::Write), name)?;
            temporary.write(bytes, 0)?;
        }
        {
            let _permit = self.gate.change(Some(FaultOn::Sync), name)?;
            temporary.sync();
        }
        {
            let _permit = self.gate.change(None, name)?;
            self.files.write().unwrap().insert(name.to_owned(), temporary);
        }
        self.gate.change(None, name).map(drop)
    }

    /// Replaces a file with a new, synced one, ignoring faults and freezing.
    pub(super) fn replace(&self, name: &str, bytes: &[u8]) {
        let _shut = self.gate.shut();
        let file = self.new_file(Contents::synced(bytes, self.loss.tracks_unsynced()));
        self.files.write().unwrap().insert(name.to_owned(), file);
    }

    /// Like [`replace`](Self::replace), but keeps the file's identity.
    pub(super) fn copy_over(&self, name: &str, bytes: &[u8]) -> Result<(), DiskFailure> {
        let _shut = self.gate.shut();
        let file = self.file(name).ok_or(DiskFailure::Missing)?;
        file.set_len(bytes.len() as u64)?;
        file.write(bytes, 0)?;
        file.sync();
        Ok(())
    }

    /// Freezes this disk, and makes one of what each file leaves behind.
    pub(super) fn crash(&self, mut rng: Option<Rng>) -> Arc<Volume> {
        let shut = self.gate.shut();
        self.gate.freeze(&shut);
        let failures = self.failures + u64::from(rng.is_some());
        let capacity = self.space.capacity.load(Ordering::Relaxed);
        let after = Volume::after(failures, self.loss, capacity);
        for (name, file) in self.files.read().unwrap().iter() {
            let contents = match &mut rng {
                Some(rng) => file.survivor(self.loss, rng),
                None => file.copy(),
            };
            let file = MemoryFile::new(file.object, contents, &after.space);
            after.files.write().unwrap().insert(name.clone(), file);
        }
        after
    }
}

/// The one spelling of a path: absolute, without `.` and `..`.
pub(super) fn name_of(path: &Path) -> String {
    let mut parts: Vec<String> = Vec::new();
    for component in path.components() {
        match component {
            Component::Normal(part) => parts.push(part.to_string_lossy().into_owned()),
            Component::ParentDir => drop(parts.pop()),
            Component::CurDir | Component::RootDir | Component::Prefix(_) => {}
        }
    }
    format!("/{}", parts.join("/"))
}
