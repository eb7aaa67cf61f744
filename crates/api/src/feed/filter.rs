//! The parameter `tables=a,b` of the change feed and the snapshot.

use std::collections::BTreeSet;

use hyper::Uri;
use hyper::header::{HeaderMap, HeaderValue};
use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};
use syncline_base::change::layout::is_system_table;

use crate::http::params::query;

const ESCAPED_IN_HEADER: &AsciiSet = &CONTROLS.add(b'%');

/// The requested names in lower case. Without any, the client wants all but Syncline's own tables.
#[derive(Clone)]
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

    /// Lists the requested tables that are not among the `known` ones in a header of the response. They are not refused,
    /// because a consumer may subscribe before its table is created.
    pub fn report_unknown(&self, known: &[String], headers: &mut HeaderMap) {
        let known: BTreeSet<String> = known.iter().map(|name| name.to_ascii_lowercase()).collect();
        let requested = self.0.iter().map(String::as_str);
        // Syncline creates its own tables at their first use, so they always count as known.
        let unknown: Vec<&str> =
            requested.filter(|name| !known.contains(*name) && !is_system_table(name)).collect();
        if !unknown.is_empty() {
            let list = utf8_percent_encode(&unknown.join(","), ESCAPED_IN_HEADER).to_string();
            let list = HeaderValue::try_from(list).expect("the list is escaped");
            headers.insert("syncline-unknown-tables", list);
        }
    }
}
