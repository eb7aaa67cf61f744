//! The object of a lease, `leases/RANDOM.lease`, and the mark of its successor, `leases/RANDOM.lease.taken`.

use std::io::Read;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use syncline_base::error::{Error, Kind, Result};
use syncline_base::{codes, test_hooks};

use crate::archive::Archive;
use crate::objects::{Listed, Place};

const FOLDER: &str = "leases";
const MARK_SUFFIX: &str = ".taken";
const MAX_BYTES: u64 = 4 << 10;

/// A lease that has not changed for so long is dead.
pub(super) fn lifetime() -> Duration {
    test_hooks::lease_lifetime().unwrap_or(Duration::from_secs(30))
}

/// The pause before a failed renewal is repeated, and between two listings of a waiter.
pub(super) fn short_pause() -> Duration {
    lifetime() / 30
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct LeaseNote {
    pub host: String,
    /// Rises with each renewal.
    pub counter: u64,
    pub is_released: bool,
    /// Whether its `run` has started without taking it, because the store failed. Release 0.5.0 does not say.
    pub is_blind: Option<bool>,
}

impl LeaseNote {
    pub fn describe_run(&self) -> String {
        let host = if self.host.is_empty() { "an unknown host" } else { &self.host };
        format!("another `syncline run`, on {},", host.escape_debug())
    }

    /// A waiter stores its lease only once, and then withdraws it.
    pub fn is_renewed_by_holder(&self) -> bool {
        self.counter > 1 && !self.is_released && self.is_blind != Some(true)
    }
}

/// Each attempt has a new name, because a withdrawal that has timed out can still arrive.
pub(super) fn new_name() -> String {
    format!("{FOLDER}/{:016x}.lease", random())
}

pub(super) fn random() -> u64 {
    use std::hash::BuildHasher;
    std::hash::RandomState::new().hash_one(std::process::id())
}

pub(super) fn mark_of(lease: &str) -> String {
    format!("{lease}{MARK_SUFFIX}")
}

pub(super) fn is_mark(name: &str) -> bool {
    name.ends_with(MARK_SUFFIX)
}

/// Whether it names a lease, or the mark of one.
pub(crate) fn is_lease(name: &str) -> bool {
    let name = name.strip_suffix(MARK_SUFFIX).unwrap_or(name);
    name.strip_prefix(FOLDER).is_some_and(|rest| rest.starts_with('/') && rest.ends_with(".lease"))
}

impl Archive {
    /// Call it only after a lease was stored. Syncline deletes no folder, so a location without that of the leases is
    /// another one, such as the mount point of a share that is not mounted.
    pub(crate) fn ensure_still_in_place(&self) -> Result<()> {
        match &self.place {
            Place::Folder(path) if !path.join(FOLDER).exists() => Err(Error::unavailable(
                codes::BACKUP_UNAVAILABLE,
                format!(
                    "the backup in {} is gone, so the application's answers are held",
                    self.place
                ),
            )
            .hint(
                "mount that folder again; if the backup is lost for good, restart `syncline run`, without --wait forever",
            )),
            _ => Ok(()),
        }
    }

    /// Includes the marks.
    pub(super) fn list_leases(&self) -> Result<Vec<Listed>> {
        let mut listed = self.objects.list(FOLDER)?;
        listed.retain(|object| is_lease(&object.name));
        Ok(listed)
    }

    /// None if the lease is gone. One that is damaged, or has another key, is known only by its date.
    pub(super) fn read_lease(&self, name: &str) -> Result<Option<LeaseNote>> {
        let mut json = Vec::new();
        let read = self.get(name).and_then(|object| {
            object
                .take(MAX_BYTES)
                .read_to_end(&mut json)
                .map_err(|error| self.read_failed(name, error))
        });
        match read {
            Err(error) if error.code() == codes::BACKUP_MISSING => Ok(None),
            Err(error) if !matches!(error.kind(), Kind::Corrupt | Kind::Invalid) => Err(error),
            _ => Ok(Some(serde_json::from_slice(&json).unwrap_or_default())),
        }
    }

    /// Returns false if the store forbids it.
    pub(super) fn put_lease(&self, name: &str, note: &LeaseNote) -> Result<bool> {
        self.overwrite(name, &serde_json::to_vec(note).expect("it is plain data"))
    }
}
