//! What is known to be wrong with a copy's rows or schema. The file `NAME.damage` keeps it across closing and restarts.
//!
//! | finding | ends with |
//! | --- | --- |
//! | the rows do not match the digest | a recount that agrees, or a new copy |
//! | the schema has drifted | a schema check that agrees, or a new copy |
//! | the schema had drifted before this opening, or a check or a statement met corrupt data | `verify`, or a new copy |
//!
//! No background check can end the last. A store takes the indexes, triggers and views that it finds at opening as
//! committed, and a recount does not read the log.

use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, mpsc};
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};
use syncline_base::error::Error;
use syncline_base::lock;
use syncline_store::disk::Disk;

use super::file::{IfDamaged, StateFile, json};
use crate::options::DatabaseOptions;

const FILE: &str = "damage";
const SAVE_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Default, PartialEq, Clone, Serialize, Deserialize)]
#[serde(default)]
struct DamageFile {
    rows: Option<String>,
    other: Option<String>,
}

fn damage_file(disk: &dyn Disk, path: PathBuf) -> StateFile<'_, DamageFile> {
    StateFile::new(disk, path, json(), IfDamaged::Assume(DamageFile::unknown))
}

impl DamageFile {
    fn unknown() -> DamageFile {
        DamageFile { rows: Some("the record of earlier damage cannot be read".into()), other: None }
    }

    fn read(options: &DatabaseOptions) -> DamageFile {
        let loaded = damage_file(options.disk.as_ref(), options.data_file(FILE)).load();
        loaded.map_or_else(|_| DamageFile::unknown(), Option::unwrap_or_default)
    }
}

#[derive(Default)]
struct Findings {
    rows: Option<String>,
    drift: Option<String>,
    drift_blocks_writes: bool,
    earlier: Option<String>,
}

pub(crate) struct Damage {
    disk: Arc<dyn Disk>,
    path: PathBuf,
    /// Never held while waiting for storage.
    findings: Mutex<Findings>,
    /// What the file has. Locked before `findings`.
    saved: Mutex<DamageFile>,
    /// A thread has yet to read `findings`, so no other is needed.
    is_save_queued: AtomicBool,
    /// Held while a statement's report of corruption is checked.
    pub(super) checking: Mutex<()>,
    /// When the last periodic check of the pages and indexes ended, and the pause until the next.
    pub(super) last_check: Mutex<Option<(Instant, Duration)>>,
}

impl Damage {
    pub fn load(options: &DatabaseOptions) -> Arc<Damage> {
        let saved = DamageFile::read(options);
        let DamageFile { rows, other } = saved.clone();
        let findings = Findings { rows, earlier: other, ..Findings::default() };
        Arc::new(Damage {
            disk: options.disk.clone(),
            path: options.data_file(FILE),
            findings: Mutex::new(findings),
            saved: Mutex::new(saved),
            is_save_queued: AtomicBool::new(false),
            checking: Mutex::default(),
            last_check: Mutex::default(),
        })
    }

    fn current(&self) -> DamageFile {
        let findings = lock(&self.findings);
        let other = findings.drift.clone().or_else(|| findings.earlier.clone());
        DamageFile { rows: findings.rows.clone(), other }
    }

    fn write_file(&self) {
        let file = damage_file(self.disk.as_ref(), self.path.clone());
        let mut saved = lock(&self.saved);
        self.is_save_queued.store(false, Ordering::SeqCst);
        let current = self.current();
        let written =
            if current == DamageFile::default() { file.remove() } else { file.save(&current) };
        match written {
            Ok(()) => *saved = current,
            Err(error) => {
                tracing::warn!(%error, "could not update the record of damage");
            }
        }
    }

    pub fn note(&self) -> Option<String> {
        let findings = lock(&self.findings);
        let earlier = findings
            .earlier
            .as_ref()
            .map(|note| format!("{note} (found earlier; `syncline verify` checks it again)"));
        findings.drift.clone().or_else(|| findings.rows.clone()).or(earlier)
    }

    pub fn drift_blocks_writes(&self) -> bool {
        lock(&self.findings).drift_blocks_writes
    }

    /// Every group calls this, so it touches storage only for a change.
    pub fn record_drift(self: &Arc<Self>, objects: &[String], blocks_writes: bool) {
        let drift = (!objects.is_empty()).then(|| objects.join("; "));
        let mut findings = lock(&self.findings);
        findings.drift_blocks_writes = blocks_writes && drift.is_some();
        if findings.drift != drift {
            findings.drift = drift;
            drop(findings);
            self.save();
        }
    }

    pub fn record_corruption(self: &Arc<Self>, error: &Error) {
        lock(&self.findings).earlier = Some(error.message().into());
        self.save();
    }

    pub fn has_earlier(&self) -> bool {
        lock(&self.findings).earlier.is_some()
    }

    /// Call it when `verify` has checked the copy, or the copy was replaced.
    pub fn forget_earlier(self: &Arc<Self>) {
        lock(&self.findings).earlier = None;
        self.save();
    }

    /// A difference is reported until a later recount finds none.
    pub fn record_recount(self: &Arc<Self>, difference: Option<String>) {
        lock(&self.findings).rows = difference;
        self.save();
    }

    /// A stalled disk must not hang the caller, so another thread writes. After a failure, the next recount tries again.
    fn save(self: &Arc<Self>) {
        let is_saved = self.saved.try_lock().is_ok_and(|it| *it == self.current());
        if is_saved || self.is_save_queued.swap(true, Ordering::SeqCst) {
            return;
        }
        let damage = self.clone();
        let (done, finished) = mpsc::channel();
        let save = move || {
            damage.write_file();
            let _ = done.send(());
        };
        match std::thread::Builder::new().name("syncline-damage".into()).spawn(save) {
            Ok(_) => _ = finished.recv_timeout(SAVE_TIMEOUT),
            Err(_) => self.is_save_queued.store(false, Ordering::SeqCst),
        }
    }
}

/// The known damage of a copy that is not open.
pub(crate) fn stored_damage(options: &DatabaseOptions) -> Option<String> {
    let DamageFile { rows, other } = DamageFile::read(options);
    other.or(rows)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::file::tests::{options, unreadable};

    #[test]
    fn the_record_keeps_its_bytes_and_counts_as_damage_if_it_is_unusable() {
        let options = options();
        assert_eq!(stored_damage(&options), None);
        let file = damage_file(options.disk.as_ref(), options.data_file(FILE));
        file.assert_stored_as("main.damage", r#"{"rows":"t differs","other":null}"#);
        file.overwrite("{");
        assert_eq!(stored_damage(&options), DamageFile::unknown().rows);
        assert_eq!(stored_damage(&unreadable()), DamageFile::unknown().rows);
    }
}
