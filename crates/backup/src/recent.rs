//! Keeps the small segments that this process has just stored, so that merging them needs no download.

use std::collections::{BTreeSet, VecDeque};
use std::io::{Cursor, Read};
use std::sync::{Arc, Mutex, MutexGuard};

use syncline_base::error::Result;

use super::archive::Archive;
use super::name::ObjectName;
use super::objects::{Listed, Objects};
use super::scratch::scratch_failed;

const MAX_BYTES: usize = 4 << 20;
const MAX_OBJECT_BYTES: u64 = 64 << 10;
const MAX_OBJECTS: usize = 1024;

struct Remembering {
    objects: Arc<dyn Objects>,
    /// Oldest first.
    recent: Mutex<VecDeque<(String, Vec<u8>)>>,
}

impl Archive {
    /// The result may read an object that the store has damaged as intact, so it suits no check of the backup.
    pub fn remembering(self) -> Archive {
        let mut archive = self.clone();
        archive.objects = Arc::new(Remembering { objects: self.objects, recent: Mutex::default() });
        archive
    }
}

impl Remembering {
    fn recent(&self) -> MutexGuard<'_, VecDeque<(String, Vec<u8>)>> {
        self.recent.lock().unwrap_or_else(|it| it.into_inner())
    }
}

impl Objects for Remembering {
    fn list(&self, prefix: &str) -> Result<Vec<Listed>> {
        self.objects.list(prefix)
    }

    fn folders(&self) -> Result<BTreeSet<String>> {
        self.objects.folders()
    }

    fn get(&self, name: &str) -> Result<Option<Box<dyn Read + Send>>> {
        let known = self.recent().iter().find(|(it, _)| it == name).map(|(_, bytes)| bytes.clone());
        known.map_or_else(
            || self.objects.get(name),
            |bytes| Ok(Some(Box::new(Cursor::new(bytes)) as _)),
        )
    }

    fn put(&self, name: &str, content: &mut dyn Read, size_hint: u64) -> Result<()> {
        if !matches!(ObjectName::parse(name), Some(ObjectName::Segment(_))) {
            return self.objects.put(name, content, size_hint);
        }
        let mut start = Vec::new();
        content.take(MAX_OBJECT_BYTES).read_to_end(&mut start).map_err(scratch_failed)?;
        self.objects.put(name, &mut start.as_slice().chain(content), size_hint)?;
        if (start.len() as u64) < MAX_OBJECT_BYTES {
            start.shrink_to_fit();
            let mut recent = self.recent();
            recent.push_back((name.into(), start));
            while recent.len() > MAX_OBJECTS
                || recent.iter().map(|(_, bytes)| bytes.len()).sum::<usize>() > MAX_BYTES
            {
                recent.pop_front();
            }
        }
        Ok(())
    }

    fn overwrite(&self, name: &str, content: &[u8]) -> Result<bool> {
        self.objects.overwrite(name, content)
    }

    fn delete(&self, name: &str) -> Result<()> {
        self.delete_all(&[name.to_owned()])
    }

    fn delete_all(&self, names: &[String]) -> Result<()> {
        self.recent().retain(|(name, _)| !names.contains(name));
        self.objects.delete_all(names)
    }
}
