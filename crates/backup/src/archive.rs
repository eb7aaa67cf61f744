//! The objects of one backup, compressed and perhaps encrypted.

use std::collections::BTreeSet;
use std::fmt::Display;
use std::io::{self, BufReader, Cursor, Read};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use syncline_base::codes;
use syncline_base::error::{Error, Kind, Result};
use syncline_base::pacing::PacedReader;

use super::cipher::{Key, MAGIC};
use super::history::{Listing, Stored};
use super::name::{DatabaseId, KeptName, NoteName, ObjectName};
use super::objects::{Listed, Objects, Place};
use super::scratch::scratch_failed;

const LEVEL: i32 = 3;

#[derive(Clone)]
pub struct Archive {
    pub(super) objects: Arc<dyn Objects>,
    key: Option<Key>,
    pub place: Place,
    /// The bytes that this process has saved by patches since it last stored a snapshot. No listing shows them.
    pub(super) patched_bytes: Arc<AtomicU64>,
}

/// What a place holds.
pub(super) struct Contents {
    /// None if it has no snapshot or segment.
    pub database: Option<DatabaseId>,
    pub listing: Listing,
    /// The folders directly below it that hold backups.
    pub nested: BTreeSet<String>,
    /// Whether another database has announced an epoch here.
    pub has_foreign_notes: bool,
}

impl Archive {
    /// Sends no request yet.
    pub fn open(place: &Place, key_file: Option<&Path>) -> Result<Archive> {
        let key = key_file.map(Key::read).transpose()?;
        Ok(Archive {
            objects: place.open()?,
            key,
            place: place.clone(),
            patched_bytes: Arc::default(),
        })
    }

    /// The database of which it has a snapshot or a segment. Needs no key.
    pub fn database(&self) -> Result<Option<DatabaseId>> {
        self.contents().map(|contents| contents.database)
    }

    pub(super) fn contents(&self) -> Result<Contents> {
        let mut names = self.objects.list("")?;
        // A store may repeat a name on the next page of its listing.
        names.sort_by(|one, other| one.name.cmp(&other.name));
        names.dedup_by(|one, other| one.name == other.name);

        let mut databases = BTreeSet::new();
        let mut listing = Listing::default();
        let mut nested = BTreeSet::new();
        for Listed { name: text, bytes, modified } in names {
            if let Some(name) = NoteName::parse(&text) {
                listing.notes.push(Stored { name, bytes, modified });
                continue;
            }
            if let Some(name) = KeptName::parse(&text) {
                listing.kept.push(name);
                continue;
            }
            let Some(name) = ObjectName::parse(&text) else {
                let below = text.split_once('/').filter(|it| ObjectName::parse(it.1).is_some());
                nested.extend(below.map(|(folder, _)| folder.to_owned()));
                continue;
            };
            databases.insert(name.database());
            match name {
                ObjectName::Snapshot(name) => {
                    listing.snapshots.push(Stored { name, bytes, modified })
                }
                ObjectName::Segment(name) => {
                    listing.segments.push(Stored { name, bytes, modified })
                }
            }
        }
        if databases.len() > 1 {
            let folders: Vec<String> = databases.iter().map(|id| format!("{id}/")).collect();
            let message = format!(
                "{} holds backups of several databases: {}",
                self.place,
                folders.join(", ")
            );
            return Err(Error::invalid(codes::BACKUP_FOREIGN, message)
                .hint(format!(
                "give each database its own backup.to; to restore or continue one, move its folder into an \
                 empty location under the same name, such as NEW/{}, and use NEW",
                folders[0]
            )));
        }
        let database = databases.pop_first();
        // A database that was lost before its first snapshot has left only a note.
        let all_notes = listing.notes.len();
        listing.notes.retain(|note| database.is_none_or(|id| id == note.name.database));
        let has_foreign_notes = listing.notes.len() < all_notes;
        Ok(Contents { database, listing, nested, has_foreign_notes })
    }

    /// Deletes the snapshots that have no bytes, because an object is never overwritten.
    pub(super) fn remove_empty_snapshots(&self, listing: &mut Listing) {
        listing.snapshots.retain(|snapshot| {
            let name = snapshot.name.to_string();
            // The size in a listing is not enough for a deletion.
            let is_empty =
                snapshot.bytes == 0 && self.get(&name).is_err_and(|it| it.kind() == Kind::Corrupt);
            if !is_empty {
                return true;
            }
            tracing::warn!("{}/{name} is empty; removing it", self.place);
            self.objects.delete(&name).inspect_err(|error| tracing::warn!("{error}")).is_err()
        });
    }

    pub(super) fn put(&self, name: &str, content: impl Read, size_hint: u64) -> Result<()> {
        let mut packed = compress(PacedReader(content), LEVEL).map_err(scratch_failed)?;
        match &self.key {
            Some(key) => self.objects.put(name, &mut key.seal(name, packed), size_hint),
            None => self.objects.put(name, &mut packed, size_hint),
        }
    }

    /// See [`Objects::overwrite`].
    pub(super) fn overwrite(&self, name: &str, content: &[u8]) -> Result<bool> {
        let mut packed = compress(content, LEVEL).map_err(scratch_failed)?;
        let mut bytes = Vec::new();
        let read = match &self.key {
            Some(key) => key.seal(name, packed).read_to_end(&mut bytes),
            None => packed.read_to_end(&mut bytes),
        };
        read.map_err(scratch_failed)?;
        self.objects.overwrite(name, &bytes)
    }

    /// Pass the reader's errors to [`read_failed`](Self::read_failed). The checksum is checked at its end.
    pub(super) fn get(&self, name: &str) -> Result<Box<dyn Read + Send>> {
        let failed = |error| self.read_failed(name, error);
        let Some(mut stored) = self.objects.get(name)? else {
            let message = format!("{}/{name} is missing", self.place);
            return Err(Error::corrupt(codes::BACKUP_MISSING, message)
                .hint("`syncline backup list` shows what can be restored without it"));
        };
        let mut start = [0; MAGIC.len()];
        stored.read_exact(&mut start).map_err(failed)?;
        let wrong_key = |why: &str| {
            Error::invalid(codes::BACKUP_KEY, format!("{}/{name} {why}", self.place)).hint(
                "use the key with which this backup began, or none if it had none; a new key needs \
                    a new backup location",
            )
        };
        let packed: Box<dyn Read + Send> = match (&self.key, start == *MAGIC) {
            (None, false) => Box::new(Cursor::new(start).chain(stored)),
            (None, true) => return Err(wrong_key("is encrypted, and no key is given")),
            // Accepting it would let anyone who can write to the place forge a backup.
            (Some(_), false) => return Err(wrong_key("is not encrypted, but a key is given")),
            (Some(key), true) => {
                let opened = key.open(name, stored).map_err(failed)?;
                Box::new(opened.ok_or_else(|| wrong_key("is encrypted with another key"))?)
            }
        };
        Ok(Box::new(BufReader::new(PacedReader(zstd::Decoder::new(packed).map_err(failed)?))))
    }

    /// Checks an object's checksum.
    pub(super) fn read_to_end(&self, name: &str) -> Result<()> {
        let read = io::copy(&mut self.get(name)?, &mut io::sink());
        read.map(drop).map_err(|error| self.read_failed(name, error))
    }

    /// A failure of the store stays what it is. All other errors of a reader show damage.
    pub(super) fn read_failed(&self, name: &str, error: io::Error) -> Error {
        error.downcast().unwrap_or_else(|error: io::Error| self.damaged(name, error))
    }

    pub(super) fn damaged(&self, name: &str, why: impl Display) -> Error {
        Error::corrupt(codes::BACKUP_DAMAGED, format!("{}/{name} is damaged: {why}", self.place))
            .hint(
                "points in time that do not need it can still be restored; move the damaged object away, and \
                restart the leader or its `backup --follow`, which stores the rows again; an idle placed \
                database does so when you send it a request",
            )
    }
}

/// A zstd frame with a checksum.
pub(super) fn compress(content: impl Read, level: i32) -> io::Result<impl Read> {
    let mut packed = zstd::stream::read::Encoder::new(content, level)?;
    packed.include_checksum(true)?;
    Ok(packed)
}
