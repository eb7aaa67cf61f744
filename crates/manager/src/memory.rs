//! What a node remembers of a cluster that it no longer belongs to: the nodes, and the databases.
//!
//! While a node belongs to a cluster, its voter's file has both. Before that file is reset, or emptied because it is a
//! copy, they are saved in `former-cluster.json`. `formation` then waits for those nodes, and `missing` looks for those
//! databases, and deletes the file.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_protocol::order::grant::{EpochRecord, Grant};
use syncline_protocol::order::placement::{Existence, is_key, name_in};
use syncline_store::disk::{Disk, NativeDisk, io_failed};

use super::directory::name_key;
use crate::raft::{LastState, Register};

pub(super) const MISSING_PREFIX: &str = "/missing/";
pub(super) const GIVEN_UP_KEY: &str = "/given-up";
/// The serial of a missing database that an operator has given up. It outranks every memory.
pub(super) const FORGOTTEN_SERIAL: u64 = u64::MAX;

#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct FormerCluster {
    /// The addresses by name. A reset gives a node a new id, so ids would be useless.
    pub nodes: BTreeMap<String, String>,
    /// The nodes that an operator has declared lost.
    pub without: BTreeSet<String>,
    /// The nodes that forming has counted since the reset. Some may be known only to other nodes.
    pub counted: BTreeSet<String>,
    /// The nodes that had left the cluster, although a placement may still name them.
    pub removed: BTreeSet<String>,
    /// By the register's key.
    pub databases: BTreeMap<String, FormerDatabase>,
}

#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct FormerDatabase {
    /// The placement's serial. Of two memories, the one with the higher serial is the later.
    pub serial: u64,
    pub is_dropped: bool,
    /// As in the placement. Up to version 0.4.0, it was not remembered.
    pub adopted_at: Option<u64>,
    /// The last epoch of a configured database, unless that database is known to be missing.
    pub epoch: Option<Grant>,
}

fn memory_file(data_dir: &Path) -> PathBuf {
    data_dir.join("former-cluster.json")
}

fn unreadable(message: String) -> Error {
    Error::storage(codes::MANAGER_FILE_FAILED, message).hint(
        "check its permissions; if it is damaged, list every node in cluster.members, and move the file away",
    )
}

impl FormerCluster {
    /// Empty if the node remembers nothing. Blocks on storage.
    pub fn read(data_dir: &Path) -> Result<FormerCluster> {
        let path = memory_file(data_dir);
        let failed =
            |what: &str, why: &dyn Display| unreadable(format!("{} {what}: {why}", path.display()));
        match NativeDisk.read(&path).map_err(|error| failed("cannot be read", &error))? {
            Some(bytes) => {
                serde_json::from_slice(&bytes).map_err(|error| failed("is damaged", &error))
            }
            None => Ok(FormerCluster::default()),
        }
    }

    /// Blocks on storage.
    pub fn write(&self, data_dir: &Path) -> Result<()> {
        let (path, bytes) =
            (memory_file(data_dir), serde_json::to_vec(self).expect("it is plain data"));
        NativeDisk
            .write_atomic(&path, &bytes)
            .map_err(io_failed(&format!("{} cannot be written", path.display())))
    }

    /// If this fails, the node only looks for the same databases again at its next start.
    pub fn delete(data_dir: &Path) {
        let _ = NativeDisk.remove(&memory_file(data_dir));
    }

    /// The nodes that earlier resets have given up, as far as a voter knew.
    pub fn given_up(state: &LastState) -> BTreeSet<String> {
        given_up_in(&state.register).1
    }

    /// Adds what a voter knew to the stored memory. Earlier databases stay, because the voter's cluster may have ended
    /// before it found them. Blocks on storage.
    pub fn save(data_dir: &Path, LastState { nodes, register }: LastState) -> Result<()> {
        if nodes.is_empty() {
            return Ok(());
        }
        let mut former = FormerCluster::read(data_dir)?;
        former.nodes = nodes;
        former.counted.clear();
        former.removed.append(&mut former.without);
        former.removed.extend(given_up_in(&register).1);
        for key in register.keys().filter(|key| !key.starts_with('/')) {
            let text = register.get(key).unwrap_or_default().1;
            let Ok(record) = serde_json::from_str::<EpochRecord>(text) else { continue };
            let database = match (record.placement, record.complete) {
                (Some(placement), _) => {
                    former.removed.extend(placement.nodes);
                    let is_dropped = placement.existence != Existence::Live;
                    FormerDatabase {
                        serial: placement.serial,
                        is_dropped,
                        adopted_at: placement.adopted_at,
                        epoch: None,
                    }
                }
                (None, None) => continue,
                (None, epoch) => FormerDatabase { epoch, ..FormerDatabase::default() },
            };
            former.databases.insert(key.clone(), database);
        }
        former.databases.extend(missing_in(&register));
        former.removed.retain(|name| !former.nodes.contains_key(name));
        former.write(data_dir)
    }
}

pub(super) fn parsed<T: serde::de::DeserializeOwned + Default>(
    register: &Register,
    key: &str,
) -> (u64, T) {
    let (revision, text) = register.get(key).unwrap_or_default();
    (revision, serde_json::from_str(text).unwrap_or_default())
}

pub(super) fn given_up_in(register: &Register) -> (u64, BTreeSet<String>) {
    parsed(register, GIVEN_UP_KEY)
}

pub(super) fn missing_in(register: &Register) -> BTreeMap<String, FormerDatabase> {
    let mut missing = BTreeMap::new();
    for mark in register.keys() {
        let Some(key) = mark.strip_prefix(MISSING_PREFIX) else { continue };
        let (_, database) = parsed::<FormerDatabase>(register, mark);
        if !database.is_dropped && !is_accounted_for(register, key) {
            missing.insert(key.to_owned(), database);
        }
    }
    missing
}

/// Whether a placed database has a record again, or a successor under its name.
pub(super) fn is_accounted_for(register: &Register, key: &str) -> bool {
    is_key(key) && (register.get(key).is_some() || register.get(&name_key(name_in(key))).is_some())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_memory_keeps_its_bytes() {
        let folder = tempfile::tempdir().unwrap();
        let bytes = concat!(
            r#"{"nodes":{"a":"http://a:8080"},"without":["b"],"counted":["a"],"removed":["c"],"#,
            r#""databases":{"shop@01":{"serial":3,"is_dropped":true,"adopted_at":4,"epoch":null}}}"#
        );
        let file = memory_file(folder.path());
        assert_eq!(file, folder.path().join("former-cluster.json"));
        std::fs::write(&file, bytes).unwrap();
        let read = FormerCluster::read(folder.path()).unwrap();
        assert_eq!(serde_json::to_string(&read).unwrap(), bytes);
        std::fs::write(&file, "{").unwrap();
        assert_eq!(
            FormerCluster::read(folder.path()).err().unwrap().code(),
            codes::MANAGER_FILE_FAILED
        );
    }
}
