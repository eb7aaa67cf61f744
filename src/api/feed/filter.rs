//! The parameter `tables=a,b` of the change feed and the snapshot.

use std::collections::BTreeSet;

use hyper::Uri;
use hyper::header::HeaderValue;
use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};

use crate::api::http::params::query;
use crate::change::layout::is_system_table;
use crate::codes;
use crate::error::{Error, Result};

const ESCAPED_IN_HEADER: &AsciiSet = &CONTROLS.add(b'%');

/// The requested names in lower case. Without any, the client wants all but Syncline's own tables.
pub(super) struct TableFilter(BTreeSet<String>);

impl TableFilter {
    pub fn of(uri: &Uri) -> TableFilter {
        let list = query(uri, "tables").unwrap_or_default();
        let names = list.split(',').map(str::trim).filter(|name| !name.is_empty());
        TableFilter(names.map(str::to_ascii_lowercase).collect())
    }

    pub fn wants_all(&self) -> bool {
        self.0.is_empty()
    }

    pub fn wants(&self, table: &str) -> bool {
        if self.wants_all() {
            return !is_system_table(table);
        }
        self.0.contains(&table.to_ascii_lowercase())
    }

    /// Fails if a requested table is not among the `known` ones.
    pub fn ensure_known(&self, known: &[String]) -> Result<()> {
        let unknown = self.unknown(known);
        if unknown.is_empty() { Ok(()) } else { Err(not_found(&unknown)) }
    }

    /// The check for a consumer that resumes. Dropping one of its tables must not cut it off from the others, so this fails
    /// only if all are unknown. Otherwise it returns the unknown ones, if any, as the value of a header.
    pub fn check_resumed(&self, known: &[String]) -> Result<Option<HeaderValue>> {
        let unknown = self.unknown(known);
        if unknown.is_empty() {
            return Ok(None);
        }
        if unknown.len() == self.0.len() {
            return Err(not_found(&unknown));
        }
        let list = utf8_percent_encode(&unknown.join(","), ESCAPED_IN_HEADER).to_string();
        Ok(Some(HeaderValue::try_from(list).expect("the list is escaped")))
    }

    /// Syncline creates its own tables at their first use, so they always count as known.
    fn unknown(&self, known: &[String]) -> Vec<&str> {
        let known: BTreeSet<String> = known.iter().map(|name| name.to_ascii_lowercase()).collect();
        let requested = self.0.iter().map(String::as_str);
        requested.filter(|name| !known.contains(*name) && !is_system_table(name)).collect()
    }
}

fn not_found(tables: &[&str]) -> Error {
    Error::invalid(codes::TABLE_NOT_FOUND, format!("there is no table {}", tables.join(" or ")))
        .hint("check the spelling in `tables=`, or create the table first")
}
