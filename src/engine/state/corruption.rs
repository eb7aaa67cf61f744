//! Checks the served file for corruption, for `verify` or after a statement's error, and records it as known damage.
//!
//! An error alone proves nothing: a client can provoke it, for example with a full-text index that does not fit its
//! content table. Damage moves the leadership and rebuilds a copy, so only faults of pages and indexes count.

use super::Shared;
use crate::codes;
use crate::error::{Error, Kind, Result};
use crate::store::sqlite::ReadConnection;

/// How `integrity_check` begins the findings that no SQL can cause. The others concern constraints and virtual tables.
const FILE_FAULTS: [&str; 3] = ["*** in database ", "wrong # of entries in index ", "row "];

pub(crate) fn is_sqlite_corruption(error: &Error) -> bool {
    error.kind() == Kind::Corrupt
        && [codes::SQLITE_CORRUPT, "SQLITE_NOTADB"].contains(&error.code())
}

impl Shared {
    /// Call it with a statement's error. If that reports corruption, one caller at a time reads the whole file.
    pub fn note_if_corrupt(&self, error: &Error) {
        if !is_sqlite_corruption(error) || self.known_damage().is_some() {
            return;
        }
        let Ok(_checking) = self.damage.checking.try_lock() else { return };
        if let Err(error) = self.find_corruption() {
            tracing::warn!(database = %self.options.name, %error, "could not check the file");
        }
    }

    /// Reads every page and index, and records and returns the corruption, if there is any. Blocks on storage.
    pub fn find_corruption(&self) -> Result<Option<Error>> {
        let generation = || self.serving.file().ok().map(|file| file.generation);
        let checked = generation();
        // A rebuild may replace the file during the check.
        let Some(fault) = self.file_fault()?.filter(|_| generation() == checked) else {
            return Ok(None);
        };
        tracing::error!(database = %self.options.name, fault, "the file is corrupt");
        let error = Error::corrupt(codes::SQLITE_CORRUPT, format!("the file is corrupt: {fault}"));
        self.damage.record_corruption(&error);
        Ok(Some(error))
    }

    /// The first fault in the pages or indexes of the served file.
    fn file_fault(&self) -> Result<Option<String>> {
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
