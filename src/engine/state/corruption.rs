//! Checks the served file for corruption, for `verify` or after a statement's error, and records it as known damage.
//!
//! An error alone proves nothing: a client can provoke it, for example with a full-text index that does not fit its
//! content table. Damage moves the leadership and rebuilds a copy, so only faults of pages and indexes count.

use super::Shared;
use crate::change::quoted;
use crate::codes;
use crate::error::{Error, Kind, Result};
use crate::store::sqlite::ReadConnection;

/// How `integrity_check` begins the findings that no SQL can cause. The others concern constraints and virtual tables.
const FILE_FAULTS: [&str; 3] = [PAGE_FAULT, "wrong # of entries in index ", "row "];
const PAGE_FAULT: &str = "*** in database ";

pub(crate) fn is_sqlite_corruption(error: &Error) -> bool {
    error.kind() == Kind::Corrupt
        && [codes::SQLITE_CORRUPT, "SQLITE_NOTADB"].contains(&error.code())
}

/// What a check of the pages and indexes has found.
pub(crate) struct FileCheck {
    pub corruption: Option<Error>,
    /// One line for each part that could not be checked.
    pub unchecked: Vec<String>,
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

    /// Reads every page and index, and records the corruption, if there is any. Blocks on storage.
    pub fn find_corruption(&self) -> Result<FileCheck> {
        let generation = || self.serving.file().ok().map(|file| file.generation);
        let checked = generation();
        let mut unchecked = Vec::new();
        let fault = match self.file_fault(&mut unchecked) {
            Err(error) if is_sqlite_corruption(&error) => Some(error.message().into()),
            fault => fault?,
        };
        // A rebuild may replace the file during the check.
        let Some(fault) = fault.filter(|_| generation() == checked) else {
            return Ok(FileCheck { corruption: None, unchecked });
        };
        tracing::error!(database = %self.options.name, fault, "the file is corrupt");
        let error = Error::corrupt(codes::SQLITE_CORRUPT, format!("the file is corrupt: {fault}"));
        self.damage.record_corruption(&error);
        Ok(FileCheck { corruption: Some(error), unchecked })
    }

    /// The first fault in the pages or indexes. If one table needs a collation, function or tokenizer that this node
    /// lacks, SQLite refuses the whole check. The pages and each table are then checked separately.
    fn file_fault(&self, unchecked: &mut Vec<String>) -> Result<Option<String>> {
        let (_, reader) = self.serving.open(ReadConnection::open)?;
        match first_fault(&reader, "PRAGMA main.integrity_check", &FILE_FAULTS) {
            Err(error) if error.kind() == Kind::Invalid => {}
            fault => return fault,
        }
        let mut skip_if_refused = |part: &str, checked: Result<Option<String>>| match checked {
            Err(error) if error.kind() == Kind::Invalid => {
                unchecked.push(format!("could not check {part}: {}", error.message()));
                Ok(None)
            }
            checked => checked,
        };
        let (_, pages) = self.serving.open(ReadConnection::open_for_page_check)?;
        let checked = first_fault(&pages, "PRAGMA main.quick_check", &[PAGE_FAULT]);
        if let Some(fault) = skip_if_refused("the allocation of the file's pages", checked)? {
            return Ok(Some(fault));
        }
        // A virtual table keeps its data in ordinary tables.
        let tables = "SELECT name FROM main.sqlite_schema WHERE type = 'table' AND rootpage > 0";
        for table in reader.db.query_all(tables, &[], |row| Ok(row.text(0)?.to_owned()))? {
            let pragma = format!("PRAGMA main.integrity_check({})", quoted(&table));
            let checked = first_fault(&reader, &pragma, &FILE_FAULTS);
            if let Some(fault) = skip_if_refused(&format!("the indexes of table {table}"), checked)?
            {
                return Ok(Some(fault));
            }
        }
        Ok(None)
    }
}

fn first_fault(reader: &ReadConnection, pragma: &str, prefixes: &[&str]) -> Result<Option<String>> {
    let mut fault = None;
    let checked = reader.db.query(pragma, &[], |row| {
        let finding = row.text(0)?;
        if fault.is_none() && prefixes.iter().any(|prefix| finding.starts_with(prefix)) {
            fault = Some(Vec::from_iter(finding.lines().take(2)).join(" "));
        }
        Ok(())
    });
    match checked {
        Err(error) if fault.is_none() => Err(error),
        _ => Ok(fault),
    }
}
