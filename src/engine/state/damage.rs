//! What is known to be wrong with a copy's rows or schema. The file `NAME.damage` keeps it across closing and restarts.
//!
//! | finding | ends with |
//! | --- | --- |
//! | the rows do not match the digest | a recount that agrees, or a new copy |
//! | the schema has drifted | a schema check that agrees, or a new copy |
//! | the schema had drifted before this opening | `verify`, or a new copy |
//!
//! The last is kept apart because a store takes the indexes, triggers and views that it finds at opening as committed.

use std::sync::Mutex;

use serde::{Deserialize, Serialize};

use super::{Shared, lock};
use crate::engine::options::{DatabaseOptions, Role};

const FILE: &str = "damage";

#[derive(Default, PartialEq, Clone, Serialize, Deserialize)]
#[serde(default)]
struct DamageFile {
    rows: Option<String>,
    schema: Option<String>,
}

impl DamageFile {
    fn read(options: &DatabaseOptions) -> DamageFile {
        let parsed = match options.disk.read(&options.data_file(FILE)) {
            Ok(None) => return DamageFile::default(),
            Ok(Some(bytes)) => serde_json::from_slice(&bytes).ok(),
            Err(_) => None,
        };
        let unreadable = "the record of earlier damage cannot be read";
        parsed.unwrap_or_else(|| DamageFile { rows: Some(unreadable.into()), schema: None })
    }
}

#[derive(Default)]
struct Findings {
    rows: Option<String>,
    drift: Option<String>,
    drift_blocks_writes: bool,
    earlier_drift: Option<String>,
}

pub(super) struct Damage {
    /// Never held while waiting for storage.
    findings: Mutex<Findings>,
    /// What the file has. Locked before `findings`.
    saved: Mutex<DamageFile>,
}

impl Damage {
    pub fn load(options: &DatabaseOptions) -> Damage {
        let saved = DamageFile::read(options);
        let DamageFile { rows, schema } = saved.clone();
        let findings = Findings { rows, earlier_drift: schema, ..Findings::default() };
        Damage { findings: Mutex::new(findings), saved: Mutex::new(saved) }
    }
}

/// The known damage of a copy that is not open.
pub(crate) fn stored_damage(options: &DatabaseOptions) -> Option<String> {
    let DamageFile { rows, schema } = DamageFile::read(options);
    schema.or(rows)
}

impl Shared {
    pub fn known_damage(&self) -> Option<String> {
        let findings = lock(&self.damage.findings);
        let earlier = findings.earlier_drift.as_ref().map(|note| {
            format!("{note} (found before the database was last opened; run `syncline verify`)")
        });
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

    /// Call it when `verify` has checked the schema, or the copy was replaced.
    pub fn forget_earlier_drift(&self) {
        lock(&self.damage.findings).earlier_drift = None;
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

    /// After a failure, the next recount tries again.
    fn save_damage(&self) {
        let mut saved = lock(&self.damage.saved);
        let current = {
            let findings = lock(&self.damage.findings);
            let schema = findings.drift.clone().or_else(|| findings.earlier_drift.clone());
            DamageFile { rows: findings.rows.clone(), schema }
        };
        if *saved == current {
            return;
        }
        let path = self.options.data_file(FILE);
        let written = if current == DamageFile::default() {
            self.options.disk.remove(&path)
        } else {
            let bytes = serde_json::to_vec(&current).expect("it is plain data");
            self.options.disk.write_atomic(&path, &bytes)
        };
        match written {
            Ok(()) => *saved = current,
            Err(error) => {
                tracing::warn!(file = %path.display(), %error, "could not update the record of damage");
            }
        }
    }
}
