//! Turns the corruption that a statement has met into known damage, if the file really has it.
//!
//! The error alone proves nothing: a client can provoke it, for example with a full-text index that does not fit its
//! content table. Damage moves the leadership and rebuilds a copy, so only faults of pages and indexes count.

use super::Shared;
use crate::error::{Error, Kind, Result};
use crate::store::sqlite::ReadConnection;

/// How `integrity_check` begins the findings that no SQL can cause. The others concern constraints and virtual tables.
const FILE_FAULTS: [&str; 3] = ["*** in database ", "wrong # of entries in index ", "row "];

pub(crate) fn is_sqlite_corruption(error: &Error) -> bool {
    error.kind() == Kind::Corrupt && ["SQLITE_CORRUPT", "SQLITE_NOTADB"].contains(&error.code())
}

impl Shared {
    /// Call it with a statement's error. If that reports corruption, one caller at a time reads the whole file.
    pub fn note_if_corrupt(&self, error: &Error) {
        if !is_sqlite_corruption(error) || self.known_damage().is_some() {
            return;
        }
        let Ok(_checking) = self.damage.checking.try_lock() else { return };
        let generation = || self.serving.file().ok().map(|file| file.generation);
        let checked = generation();
        // A rebuild may replace the file during the check.
        if let Ok(Some(fault)) = self.file_fault()
            && generation() == checked
        {
            tracing::error!(database = %self.options.name, fault, "a statement has met a corrupt file");
            self.damage.record_corruption(error);
        }
    }

    /// The first fault in the pages or indexes of the served file. Blocks on storage.
    pub fn file_fault(&self) -> Result<Option<String>> {
        let mut fault = None;
        let checked = self.serving.open(ReadConnection::open).and_then(|(_, reader)| {
            reader.db.query("PRAGMA main.integrity_check", &[], |row| {
                let finding = row.text(0)?;
                if fault.is_none() && FILE_FAULTS.iter().any(|start| finding.starts_with(start)) {
                    fault = Some(Vec::from_iter(finding.lines().take(2)).join(" "));
                }
                Ok(())
            })
        });
        match checked {
            Err(error) if fault.is_none() && is_sqlite_corruption(&error) => {
                Ok(Some(error.message().into()))
            }
            Err(error) if fault.is_none() => Err(error),
            _ => Ok(fault),
        }
    }
}
