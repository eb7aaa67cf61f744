//! Looks for signs that a location without a backup is the wrong one, before a database starts empty there.

use std::path::PathBuf;

use syncline_base::codes;
use syncline_base::error::{Error, Result};

use super::archive::Archive;
use super::lease::is_lease;
use super::name::ObjectName;
use super::objects::Place;

/// What a location without a backup has, and what lies around it.
#[derive(Default)]
pub struct Surroundings {
    /// The Syncline backups that are one folder below.
    pub(crate) below: Vec<String>,
    /// The folder above, if that holds one.
    pub(crate) above: Option<String>,
    pub(crate) has_litestream: bool,
    /// The name of an object of another program.
    pub foreign: Option<String>,
}

/// Litestream 0.5 stores `.ltx` files, and earlier versions a folder of generations.
fn is_litestreams(name: &str) -> bool {
    name.ends_with(".ltx")
        || name.split('/').any(|it| it == "generations") && name.ends_with(".lz4")
}

impl Surroundings {
    /// `known` has the [identities](Place::identity) of backups that are expected there.
    pub fn of(location: &str, known: &[PathBuf]) -> Result<Surroundings> {
        let is_known =
            |location: &str| Place::identity(location).is_some_and(|it| known.contains(&it));
        let mut found = Surroundings::default();
        let mut folders: Vec<(String, bool)> = Vec::new();
        for object in Place::parse(location)?.open()?.list("")? {
            let (folder, rest) = object.name.split_once('/').unwrap_or_default();
            if folders.last().is_none_or(|(last, _)| last != folder) {
                folders.push((
                    folder.into(),
                    !folder.is_empty() && is_known(&Place::below(location, folder)),
                ));
            }
            if is_lease(&object.name)
                || object.name.contains(".partial-")
                || folders.last().is_some_and(|it| it.1)
            {
                continue;
            }
            if ObjectName::parse(rest).is_some() {
                found.below.push(format!("/{folder}"));
            } else if is_litestreams(&object.name) {
                found.has_litestream = true;
            } else {
                found.foreign.get_or_insert(object.name);
            }
        }
        found.below.sort();
        found.below.dedup();
        // Credentials often reach no further than the location.
        found.above = Place::above(location)
            .filter(|above| !is_known(above) && holds_backup(above).unwrap_or(false));
        Ok(found)
    }

    /// A backup directly below `location` that is not `known`. Unlike [`of`](Self::of), it lists few objects.
    pub fn unknown_backup_below(location: &str, known: &[PathBuf]) -> Result<Option<Place>> {
        for folder in Place::parse(location)?.open()?.folders()? {
            let below = Place::below(location, &folder);
            if Place::identity(&below).is_some_and(|it| !known.contains(&it))
                && holds_backup(&below)?
            {
                return Place::parse(&below).map(Some);
            }
        }
        Ok(None)
    }

    /// Fails if the location seems to be a mistake. `is_new` is false if the database has rows from elsewhere.
    pub fn ensure_fits(&self, place: &Place, is_new: bool) -> Result<()> {
        let (what, hint) = match &self.above {
            _ if !self.below.is_empty() => (
                "holds no backup",
                format!("there are backups below it: append {}", self.below.join(" or ")),
            ),
            _ if !is_new => return Ok(()),
            _ if self.has_litestream => (
                "holds a backup of Litestream, which Syncline cannot read",
                "restore the file with `litestream restore` first, and choose a new location"
                    .into(),
            ),
            Some(above) => {
                let above = Place::parse(above)?;
                ("holds no backup", format!("there is a backup one folder above it, in {above}"))
            }
            None => return Ok(()),
        };
        Err(Error::invalid(codes::BACKUP_EMPTY, format!("{place} {what}"))
            .hint(format!("{hint}; to begin a new backup here anyway, add --start-empty")))
    }
}

/// Lists only folders that are named like a database.
fn holds_backup(location: &str) -> Result<bool> {
    let archive = Archive::open(&Place::parse(location)?, None)?;
    for folder in archive.objects.folders()? {
        let is_database = folder.len() == 16 && folder.bytes().all(|it| it.is_ascii_hexdigit());
        if is_database
            && archive
                .objects
                .list(&format!("{folder}/snapshots"))?
                .iter()
                .any(|it| ObjectName::parse(&it.name).is_some())
        {
            return Ok(true);
        }
    }
    Ok(false)
}
