//! The list of placed databases in a backup: `PARENT/databases.list/SEQUENCE-HASH.json.zst`.
//!
//! Every change stores the whole list under the next sequence number. The lists with the highest number *stand*, and so do
//! those that they name in `beside`.
//!
//! # Invariants
//!
//! - A list replaces another only if it knows all that the other knows. So an empty cluster that was given this location
//!   stores its list beside the owner's.
//! - A clone knows all, and can replace the list. The original then stores its own again, and from then on both stand.
//! - Where standing lists differ, a database is live if any of them says so. No restore chooses between two databases of
//!   one name.
//! - The exception is a lost database that its own cluster has *settled*: given up, or created again under its name.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Read;

use serde::{Deserialize, Serialize};
use syncline_base::codes;
use syncline_base::error::{Error, Kind, Result};
use syncline_protocol::order::grant::EpochRecord;
use syncline_protocol::order::placement::{Existence, Placement, is_name, keys_of};
use xxhash_rust::xxh3::xxh3_64;

use crate::archive::Archive;

/// No database has this folder: a name has no dot, and `list` is no id.
const FOLDER: &str = "databases.list";
const MAX_LIST_BYTES: u64 = 1 << 30;
const READ_ATTEMPTS: usize = 3;

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct DatabaseList {
    /// The node that stored it.
    pub address: String,
    /// The address, signed with that node's token.
    pub address_proof: Option<String>,
    /// By key, with a placement and without epochs.
    pub databases: BTreeMap<String, EpochRecord>,
    /// The objects of the earlier lists that this one does not replace.
    pub beside: Vec<String>,
    /// The folders of the settled databases. They get no tombstone, which would delete a copy that turns up.
    #[serde(default)]
    pub settled: BTreeSet<String>,
}

/// The lists of a parent location, as one listing shows them.
pub struct Lists {
    pub archive: Archive,
    /// By the name of the object. Empty if release 0.3.0 wrote the backup, or it never had a placed database.
    pub standing: BTreeMap<String, DatabaseList>,
    /// The sequence number of every stored list.
    objects: BTreeMap<String, u64>,
}

pub fn placement_of(record: &EpochRecord) -> &Placement {
    record.placement.as_ref().expect("a listed or stored record has a placement")
}

/// `NAME.ID`. In a bucket's URL, the `@` of a key would mean credentials.
pub fn folder_of(placement: &Placement) -> String {
    format!("{}.{}", placement.name, placement.id)
}

/// The name in `NAME.ID`. None for any other folder.
pub fn name_in_folder(folder: &str) -> Option<&str> {
    let (name, id) = folder.split_once('.')?;
    let is_id = id.len() == 16 && id.bytes().all(|byte| byte.is_ascii_hexdigit());
    (is_id && is_name(name)).then_some(name)
}

fn sequence_of(object: &str) -> Option<u64> {
    let file = object.strip_prefix(FOLDER)?.strip_prefix('/')?.strip_suffix(".json.zst")?;
    file.split_once('-')?.0.parse().ok()
}

impl DatabaseList {
    pub fn placements(&self) -> impl Iterator<Item = &Placement> {
        self.databases.values().map(placement_of)
    }

    /// The live database that has taken the name of `lost` since `other` was stored.
    pub fn successor_of(&self, lost: &Placement, other: &DatabaseList) -> Option<&Placement> {
        let mut named = self.databases.range(keys_of(&lost.name)).map(|(_, it)| placement_of(it));
        named.find(|it| it.existence == Existence::Live && !other.databases.contains_key(&it.key()))
    }

    /// The databases of which `other` knows more.
    pub fn lags_in<'a>(&self, other: &'a DatabaseList) -> Vec<&'a Placement> {
        let is_known = |theirs: &Placement| match self.databases.get(&theirs.key()) {
            Some(own) => {
                let own = placement_of(own);
                own.is_dropped() == theirs.is_dropped() || own.serial > theirs.serial
            }
            None => theirs.is_dropped() || self.settled.contains(&folder_of(theirs)),
        };
        other.placements().filter(|it| !is_known(it)).collect()
    }

    fn read(archive: &Archive, object: &str) -> Result<DatabaseList> {
        let mut json = Vec::new();
        let read = archive.get(object)?.take(MAX_LIST_BYTES).read_to_end(&mut json);
        read.map_err(|error| archive.read_failed(object, error))?;
        let list: DatabaseList =
            serde_json::from_slice(&json).map_err(|error| archive.damaged(object, error))?;
        // The names become paths.
        let is_valid = |(key, record): (&String, &EpochRecord)| {
            record.placement.as_ref().is_some_and(|it| is_name(&it.name) && it.key() == *key)
        };
        if !list.databases.iter().all(is_valid) {
            return Err(archive.damaged(object, "it has an invalid record"));
        }
        Ok(list)
    }
}

impl Archive {
    /// The folders below the location that may hold a database's backup.
    pub fn folders(&self) -> Result<BTreeSet<String>> {
        let mut folders = self.objects.folders()?;
        folders.retain(|it| is_name(it) || name_in_folder(it).is_some());
        Ok(folders)
    }

    /// The folders below the location that hold a backup. None if it is one database's backup itself. Lists every object.
    pub fn nested_backups(&self) -> Result<Option<BTreeSet<String>>> {
        let contents = self.contents()?;
        Ok(contents.database.is_none().then_some(contents.nested))
    }
}

impl Lists {
    pub fn load(archive: &Archive) -> Result<Lists> {
        let mut attempts = 1;
        loop {
            match Lists::read(archive) {
                // A running cluster may have replaced a list since the listing.
                Err(error) if error.code() == codes::BACKUP_MISSING && attempts < READ_ATTEMPTS => {
                    attempts += 1;
                }
                Err(error) if error.kind() == Kind::Corrupt => {
                    return Err(error.hint(
                        "put an intact copy back, or move that object away; a running cluster then \
                         stores its list again, and an empty one names the folders to restore by hand",
                    ));
                }
                read => return read,
            }
        }
    }

    fn read(archive: &Archive) -> Result<Lists> {
        let listed = archive.objects.list(FOLDER)?.into_iter();
        let objects: BTreeMap<String, u64> =
            listed.filter_map(|it| sequence_of(&it.name).map(|number| (it.name, number))).collect();
        let highest = objects.values().max();
        let mut standing = BTreeMap::new();
        for (object, _) in objects.iter().filter(|(_, number)| Some(*number) == highest) {
            let list = DatabaseList::read(archive, object)?;
            for other in list.beside.iter().filter(|it| objects.contains_key(*it)) {
                standing.insert(other.clone(), DatabaseList::read(archive, other)?);
            }
            standing.insert(object.clone(), list);
        }
        Ok(Lists { archive: archive.clone(), standing, objects })
    }

    /// The folders of the settled databases.
    pub fn settled(&self) -> impl Iterator<Item = &String> {
        self.standing.values().flat_map(|list| &list.settled)
    }

    /// The records of one standing list, without those that a later list has settled.
    fn unsettled_in(&self, object: &String) -> Vec<(&String, &EpochRecord)> {
        let later = self.standing.values().filter(|list| list.beside.contains(object));
        let settled: BTreeSet<&String> = later.flat_map(|list| &list.settled).collect();
        let records = self.standing[object].databases.iter();
        records.filter(|(_, it)| !settled.contains(&folder_of(placement_of(it)))).collect()
    }

    /// The records of all standing lists, by key. Two live databases may have one name.
    pub fn merged(&self) -> BTreeMap<String, EpochRecord> {
        let mut records = BTreeMap::<String, EpochRecord>::new();
        let rank = |it: &EpochRecord| (!placement_of(it).is_dropped(), placement_of(it).serial);
        for (key, record) in self.standing.keys().flat_map(|object| self.unsettled_in(object)) {
            let known = records.entry(key.clone()).or_insert_with(|| record.clone());
            let serial = placement_of(known).serial.max(placement_of(record).serial);
            if rank(record) > rank(known) {
                known.clone_from(record);
            }
            known.placement.as_mut().expect("it is placed").serial = serial;
        }
        records
    }

    /// The records to restore. Fails if two live databases have one name.
    pub fn records(&self) -> Result<BTreeMap<String, EpochRecord>> {
        let records = self.merged();
        let describe = |placement: &Placement| {
            let key = placement.key();
            let list = self.standing.iter().rfind(|(_, list)| list.databases.contains_key(&key));
            let sequence = list.map_or(0, |(object, _)| self.objects[object]);
            format!("{} in list {sequence}", folder_of(placement))
        };
        let mut names = BTreeMap::new();
        for one in records.values().map(placement_of).filter(|it| !it.is_dropped()) {
            if let Some(other) = names.insert(&one.name, one) {
                let both = [other, one].map(describe).join(", ");
                let how = format!("have different databases called {} ({both})", one.name);
                return Err(self.conflict(&how));
            }
        }
        Ok(records)
    }

    /// `how` completes "the lists of databases …".
    pub fn conflict(&self, how: &str) -> Error {
        let mut lists = Vec::new();
        for (object, list) in &self.standing {
            let sequence = self.objects[object];
            let age =
                if self.objects.values().max() == Some(&sequence) { "newest" } else { "older" };
            let live = list.placements().filter(|it| !it.is_dropped()).count();
            lists.push(format!(
                "list {sequence} ({age}, {live} live, from {}) is {object}",
                list.address
            ));
        }
        let lists = lists.join(", and ");
        let message = format!("the lists of databases in {} {how}: {lists}", self.archive.place);
        Error::diverged(codes::BACKUP_BRANCHED, message).hint(
            "give each cluster its own backup.to; bring a lost database back with `syncline database \
             create --from-backup`; to give a list up, move its object out of the location, which \
             deletes no backup",
        )
    }

    /// Makes `own` a standing list. `addresses` are those of its cluster's nodes.
    pub fn store(&mut self, mut own: DatabaseList, addresses: &[String]) -> Result<()> {
        let is_own = |list: &DatabaseList| addresses.contains(&list.address);
        let has_own = self.standing.values().any(is_own);
        own.beside.clear();
        for (object, other) in &self.standing {
            // Its writer has seen this cluster's list and gone on, so it is no predecessor.
            let is_rival = has_own && !is_own(other) && !other.beside.is_empty();
            if is_rival {
                for placement in other.placements() {
                    own.settled.remove(&folder_of(placement));
                }
            }
            if is_rival || !own.lags_in(other).is_empty() {
                own.beside.push(object.clone());
                continue;
            }
            // Without its record, a dropped database's folder would look like one that was forgotten.
            for (key, record) in &other.databases {
                if placement_of(record).is_dropped() && !own.databases.contains_key(key) {
                    own.databases.insert(key.clone(), record.clone());
                }
            }
        }
        let is_same = |it: &DatabaseList| {
            (&it.address, &it.address_proof, &it.databases, &it.settled)
                == (&own.address, &own.address_proof, &own.databases, &own.settled)
        };
        if self.standing.len() == own.beside.len() + 1 && self.standing.values().any(is_same) {
            return Ok(());
        }

        let json = serde_json::to_vec(&own).expect("it is plain data");
        let sequence = self.objects.values().max().map_or(1, |last| last.saturating_add(1));
        let object = format!("{FOLDER}/{sequence:012}-{:016x}.json.zst", xxh3_64(&json));
        self.archive.put(&object, &json[..], 0)?;
        // A replaced list that stays does no harm, so the store may refuse this.
        let mut replaced = self.objects.keys().filter(|it| !own.beside.contains(it));
        if let Err(error) = replaced.try_for_each(|it| self.archive.objects.delete(it)) {
            tracing::debug!(%error, "a replaced list of databases stays");
        }
        self.standing.retain(|object, _| own.beside.contains(object));
        self.objects.insert(object.clone(), sequence);
        self.standing.insert(object, own);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Place;
    use syncline_protocol::order::placement::PlacedId;

    /// Stores a list in which `-name` is dropped. Returns the names that a restore would bring back.
    fn store(archive: &Archive, address: &str, cluster: u64, names: &str) -> Result<String> {
        let mut list = DatabaseList { address: address.into(), ..DatabaseList::default() };
        for name in names.split(' ') {
            let is_dropped = name.starts_with('-');
            let placement = Placement {
                name: name.trim_start_matches('-').into(),
                id: PlacedId(cluster),
                cluster,
                serial: 1 + u64::from(is_dropped),
                existence: if is_dropped { Existence::Purged } else { Existence::Live },
                ..Placement::default()
            };
            let key = placement.key();
            list.databases
                .insert(key, EpochRecord { placement: Some(placement), ..EpochRecord::default() });
        }
        Lists::load(archive)?.store(list, &[address.into()])?;
        let records = Lists::load(archive)?.records()?;
        let live = records.values().map(placement_of).filter(|it| !it.is_dropped());
        Ok(live.map(|it| it.name.as_str()).collect())
    }

    #[test]
    fn neither_a_clone_nor_a_new_cluster_takes_a_database_off_the_list() {
        let folder = tempfile::tempdir().unwrap();
        let archive = Archive::open(&Place::Folder(folder.path().into()), None).unwrap();
        store(&archive, "production", 1, "a b c").unwrap();
        assert_eq!(store(&archive, "production", 1, "a b -c").unwrap(), "ab");
        assert_eq!(archive.objects.list(FOLDER).unwrap().len(), 1);

        store(&archive, "clone", 1, "a -b -c").unwrap();
        assert_eq!(store(&archive, "production", 1, "a b -c").unwrap(), "ab");
        assert_eq!(store(&archive, "clone", 1, "-a -b -c").unwrap(), "ab");

        assert_eq!(store(&archive, "new", 2, "d").unwrap(), "abd");
        assert_eq!(store(&archive, "new", 2, "a d").unwrap_err().code(), codes::BACKUP_BRANCHED);
    }
}
