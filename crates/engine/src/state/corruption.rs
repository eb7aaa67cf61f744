//! Checks the served file for corruption, for `verify`, a periodic recount or a statement's error, and records it as known damage.
//!
//! An error alone proves nothing: a client can provoke it, for example with a full-text index that does not fit its
//! content table. Damage moves the leadership and rebuilds a copy, so only faults of pages and indexes count.

use std::collections::BTreeSet;
use std::time::Instant;

use syncline_base::background::StopSignal;
use syncline_base::change::{ValueRef, quoted};
use syncline_base::codes;
use syncline_base::error::{Error, Kind, Result};
use syncline_protocol::heal::recount::VerifyReport;
use syncline_protocol::heal::schedule::check_pause;
use syncline_store::sqlite::ReadConnection;

use super::{Shared, lock};

/// How `integrity_check` begins the findings that no SQL can cause. The others concern constraints and virtual tables.
const FILE_FAULTS: [&str; 3] = [PAGE_FAULT, "wrong # of entries in index ", "row "];
const PAGE_FAULT: &str = "*** in database ";
const FULL_TEXT_FAULTS: [&str; 2] = ["fts5: ", "malformed inverted index "];
/// Without a limit, so that findings that do not count hide no others.
const UNLIMITED_CHECK: &str = "PRAGMA main.integrity_check(2147483647)";

pub(crate) fn is_sqlite_corruption(error: &Error) -> bool {
    error.kind() == Kind::Corrupt
        && [codes::SQLITE_CORRUPT, "SQLITE_NOTADB"].contains(&error.code())
}

/// What a check of the pages and indexes has found.
pub(crate) struct FileCheck {
    pub corruption: Option<Error>,
    /// One line for each part that could not be checked, and for each inconsistent full-text index.
    pub unchecked: Vec<String>,
}

impl Shared {
    /// Call it with a statement's error. If that reports corruption, one caller at a time reads the whole file.
    pub(crate) fn note_if_corrupt(&self, error: &Error) {
        if !is_sqlite_corruption(error) || self.known_damage().is_some() {
            return;
        }
        let Ok(_checking) = self.damage.checking.try_lock() else { return };
        if let Err(error) = self.find_corruption(&StopSignal::default()) {
            tracing::warn!(database = %self.options.name, %error, "could not check the file");
        }
    }

    /// A periodic recount. If the rows agree, it also checks the pages and indexes when that is due.
    pub(crate) fn recount_and_check(&self, stop: &StopSignal) -> Result<VerifyReport> {
        let report = self.serving.recount(stop)?;
        if !report.equal || !self.is_file_check_due() {
            return Ok(report);
        }
        let began = Instant::now();
        let checked = self.find_corruption(stop);
        let pause = check_pause(self.options.full_every, began.elapsed());
        *lock(&self.damage.last_check) = Some((Instant::now(), pause));
        match checked {
            Ok(FileCheck { corruption: Some(error), .. }) => return Err(error),
            Err(error) if !stop.is_set() => {
                tracing::warn!(database = %self.options.name, %error, "could not check the file");
            }
            _ => {}
        }
        Ok(report)
    }

    pub(crate) fn is_file_check_due(&self) -> bool {
        let is_due = lock(&self.damage.last_check).is_none_or(|(at, pause)| at.elapsed() >= pause);
        is_due && self.is_on_disk() && !self.damage.has_earlier()
    }

    /// Reads every page and index, and records the corruption, if there is any. Blocks on storage.
    pub(crate) fn find_corruption(&self, stop: &StopSignal) -> Result<FileCheck> {
        let generation = || self.serving.file().ok().map(|file| file.generation);
        let checked = generation();
        let mut unchecked = Vec::new();
        let fault = match self.file_fault(&mut unchecked, stop) {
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
    /// lacks, SQLite refuses the whole check. The pages and each table are then checked separately, and
    /// last the remaining indexes of the refused tables.
    fn file_fault(&self, unchecked: &mut Vec<String>, stop: &StopSignal) -> Result<Option<String>> {
        let (_, mut reader) = self.serving.open(ReadConnection::open)?;
        reader.pace_until(stop.clone())?;
        let counts = |finding: &str| {
            if !is_file_fault(finding) && FULL_TEXT_FAULTS.iter().any(|it| finding.starts_with(it))
            {
                unchecked.push(format!(
                    "a full-text index does not fit its rows, so rebuild it: {finding}"
                ));
            }
            is_file_fault(finding)
        };
        match first_fault(&reader, "PRAGMA main.integrity_check", counts) {
            Err(error) if error.kind() == Kind::Invalid => {}
            fault => return fault,
        }
        let (_, mut lenient) = self.serving.open(ReadConnection::open_for_page_check)?;
        lenient.pace_until(stop.clone())?;
        let checked = first_fault(&lenient, "PRAGMA main.quick_check", is_page_fault);
        let part = "the allocation of the file's pages";
        if let Some(fault) = unless_refused(checked, part, unchecked)?.flatten() {
            return Ok(Some(fault));
        }

        let mut remaining = BTreeSet::new();
        // A virtual table keeps its data in ordinary tables.
        let tables = "SELECT name FROM main.sqlite_schema WHERE type = 'table' AND rootpage > 0";
        for table in reader.db.query_all(tables, &[], |row| Ok(row.text(0)?.to_owned()))? {
            let pragma = format!("PRAGMA main.integrity_check({})", quoted(&table));
            match first_fault(&reader, &pragma, is_file_fault) {
                Err(error) if error.kind() == Kind::Invalid => {
                    remaining.extend(checkable_indexes(&reader, &table, unchecked)?);
                }
                Ok(None) => {}
                fault => return fault,
            }
        }
        if remaining.is_empty() {
            return Ok(None);
        }

        // The indexes that need a stand-in look corrupt on this connection, so only findings about the others count.
        let counts = |finding: &str| {
            is_page_fault(finding)
                || (is_file_fault(finding)
                    && subject_of(finding).is_some_and(|it| remaining.contains(it)))
        };
        let checked = lenient
            .stand_in_for_functions(UNLIMITED_CHECK)
            .and_then(|()| first_fault(&lenient, UNLIMITED_CHECK, counts));
        let part = Vec::from_iter(remaining.iter().map(String::as_str)).join(", ");
        Ok(unless_refused(checked, &part, unchecked)?.flatten())
    }
}

fn is_page_fault(finding: &str) -> bool {
    finding.starts_with(PAGE_FAULT)
}

fn is_file_fault(finding: &str) -> bool {
    FILE_FAULTS.iter().any(|prefix| finding.starts_with(prefix))
}

/// `index NAME`, or `PRIMARY KEY order for TABLE`.
fn subject_of(finding: &str) -> Option<&str> {
    finding.strip_prefix("row not in ").or_else(|| finding.find("index ").map(|at| &finding[at..]))
}

/// None, with a line in `unchecked`, if SQLite has refused the statement.
fn unless_refused<T>(
    result: Result<T>,
    part: &str,
    unchecked: &mut Vec<String>,
) -> Result<Option<T>> {
    match result {
        Err(error) if error.kind() == Kind::Invalid => {
            unchecked.push(format!("could not check {part}: {}", error.message()));
            Ok(None)
        }
        result => result.map(Some),
    }
}

/// The indexes of `table` that need nothing that this node lacks, as [`subject_of`] names them.
fn checkable_indexes(
    reader: &ReadConnection,
    table: &str,
    unchecked: &mut Vec<String>,
) -> Result<Vec<String>> {
    let list = "SELECT name, origin FROM pragma_index_list(?1, 'main')";
    let indexes = reader.db.query_all(list, &[ValueRef::Text(table)], |row| {
        Ok((row.text(0)?.to_owned(), row.text(1)? == "pk"))
    })?;
    let mut subjects = Vec::new();
    for (index, is_primary_key) in indexes {
        // This never runs. Compiling it needs exactly the collations and functions that the index needs.
        let compiled = reader.db.prepare(&format!("REINDEX main.{}", quoted(&index)));
        let part = format!("the index {index} of table {table}");
        if unless_refused(compiled, &part, unchecked)?.is_some() {
            subjects.push(format!("index {index}"));
            subjects.extend(is_primary_key.then(|| format!("PRIMARY KEY order for {table}")));
        }
    }
    Ok(subjects)
}

fn first_fault(
    reader: &ReadConnection,
    pragma: &str,
    mut counts: impl FnMut(&str) -> bool,
) -> Result<Option<String>> {
    let mut fault = None;
    let checked = reader.db.query(pragma, &[], |row| {
        let finding = row.text(0)?;
        if fault.is_none() && counts(finding) {
            fault = Some(Vec::from_iter(finding.lines().take(2)).join(" "));
        }
        Ok(())
    });
    match checked {
        Err(error) if fault.is_none() => Err(error),
        _ => Ok(fault),
    }
}
