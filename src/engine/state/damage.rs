//! What is known to be wrong with a copy's rows or schema. The file `NAME.damage` keeps it across closing and restarts.
//!
//! | finding | ends with |
//! | --- | --- |
//! | the rows do not match the digest | a recount that agrees, or a new copy |
//! | the schema has drifted | a schema check that agrees, or a new copy |
//! | the schema had drifted before this opening, or `verify` met corrupt data | `verify`, or a new copy |
//!
//! No background check can end the last. A store takes the indexes, triggers and views that it finds at opening as
//! committed, and a recount does not read the log.

use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, mpsc};
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::{Shared, lock};
use crate::engine::options::{DatabaseOptions, Role};
use crate::error::Error;
use crate::store::disk::Disk;

const FILE: &str = "damage";
const SAVE_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Default, PartialEq, Clone, Serialize, Deserialize)]
#[serde(default)]
struct DamageFile {
    rows: Option<String>,
    other: Option<String>,
}

impl DamageFile {
    fn read(options: &DatabaseOptions) -> DamageFile {
        let parsed = match options.disk.read(&options.data_file(FILE)) {
            Ok(None) => return DamageFile::default(),
            Ok(Some(bytes)) => serde_json::from_slice(&bytes).ok(),
            Err(_) => None,
        };
        let unreadable = "the record of earlier damage cannot be read";
        parsed.unwrap_or_else(|| DamageFile { rows: Some(unreadable.into()), other: None })
    }
}

#[derive(Default)]
struct Findings {
    rows: Option<String>,
    drift: Option<String>,
    drift_blocks_writes: bool,
    earlier: Option<String>,
}

pub(super) struct Damage {
    /// Never held while waiting for storage.
    findings: Mutex<Findings>,
    /// What the file has. Locked before `findings`.
    saved: Mutex<DamageFile>,
    /// A thread has yet to read `findings`, so no other is needed.
    is_save_queued: AtomicBool,
}

impl Damage {
    pub fn load(options: &DatabaseOptions) -> Arc<Damage> {
        let saved = DamageFile::read(options);
        let DamageFile { rows, other } = saved.clone();
        let findings = Findings { rows, earlier: other, ..Findings::default() };
        Arc::new(Damage {
            findings: Mutex::new(findings),
            saved: Mutex::new(saved),
            is_save_queued: AtomicBool::new(false),
        })
    }

    fn current(&self) -> DamageFile {
        let findings = lock(&self.findings);
        let other = findings.drift.clone().or_else(|| findings.earlier.clone());
        DamageFile { rows: findings.rows.clone(), other }
    }

    fn save(&self, disk: &dyn Disk, path: &Path) {
        let mut saved = lock(&self.saved);
        self.is_save_queued.store(false, Ordering::SeqCst);
        let current = self.current();
        let written = if current == DamageFile::default() {
            disk.remove(path)
        } else {
            disk.write_atomic(path, &serde_json::to_vec(&current).expect("it is plain data"))
        };
        match written {
            Ok(()) => *saved = current,
            Err(error) => {
                tracing::warn!(file = %path.display(), %error, "could not update the record of damage");
            }
        }
    }
}

/// The known damage of a copy that is not open.
pub(crate) fn stored_damage(options: &DatabaseOptions) -> Option<String> {
    let DamageFile { rows, other } = DamageFile::read(options);
    other.or(rows)
}

impl Shared {
    pub fn known_damage(&self) -> Option<String> {
        let findings = lock(&self.damage.findings);
        let earlier = findings
            .earlier
            .as_ref()
            .map(|note| format!("{note} (found earlier; `syncline verify` checks it again)"));
        findings.drift.clone().or_else(|| findings.rows.clone()).or(earlier)
    }

    pub fn drift_blocks_writes(&self) -> bool {
        self.role() == Role::Writer && lock(&self.damage.findings).drift_blocks_writes
    }

    /// Every group calls this, so it touches storage only for a change.
    pub fn record_drift(&self, objects: &[String], blocks_writes: bool) {
        let drift = (!objects.is_empty()).then(|| objects.join("; "));
        let mut findings = lock(&self.damage.findings);
        findings.drift_blocks_writes = blocks_writes && drift.is_some();
        if findings.drift != drift {
            findings.drift = drift;
            drop(findings);
            self.save_damage();
        }
    }

    pub fn record_corruption(&self, error: &Error) {
        lock(&self.damage.findings).earlier = Some(error.message().into());
        self.save_damage();
    }

    /// Call it when `verify` has checked the copy, or the copy was replaced.
    pub fn forget_earlier_damage(&self) {
        lock(&self.damage.findings).earlier = None;
        self.save_damage();
    }

    /// A difference is reported until a later recount finds none.
    pub fn record_recount(&self, difference: Option<String>) {
        if difference.is_some() {
            self.count_mismatch();
        }
        lock(&self.damage.findings).rows = difference;
        self.save_damage();
    }

    /// A stalled disk must not hang the caller, so another thread writes. After a failure, the next recount tries again.
    fn save_damage(&self) {
        let is_saved = self.damage.saved.try_lock().is_ok_and(|it| *it == self.damage.current());
        if is_saved || self.damage.is_save_queued.swap(true, Ordering::SeqCst) {
            return;
        }
        let damage = self.damage.clone();
        let disk = self.options.disk.clone();
        let path = self.options.data_file(FILE);
        let (done, finished) = mpsc::channel();
        let save = move || {
            damage.save(disk.as_ref(), &path);
            let _ = done.send(());
        };
        match std::thread::Builder::new().name("syncline-damage".into()).spawn(save) {
            Ok(_) => _ = finished.recv_timeout(SAVE_TIMEOUT),
            Err(_) => self.damage.is_save_queued.store(false, Ordering::SeqCst),
        }
    }
}
