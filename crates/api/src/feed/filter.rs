//! The parameter `tables=a,b` of the change feed and the snapshot.

use std::collections::BTreeSet;

use hyper::Uri;
use hyper::header::{HeaderMap, HeaderValue};
use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};
use syncline_base::change::layout::is_system_table;
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_base::spelling::is_near_miss;

use crate::http::params::query;

const ESCAPED_IN_HEADER: &AsciiSet = &CONTROLS.add(b'%');
/// Each unknown name is compared with every table, so a long list must not decide how long that takes.
const MAX_SPELL_CHECKS: usize = 32;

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

    /// A header that lists the requested tables which are not among the `known` ones. A consumer may subscribe before its
    /// table is created, so a name is refused only if it looks like a slip for a table that would be left out.
    pub fn check_against(&self, known: &[String]) -> Result<HeaderMap> {
        let lower_case: BTreeSet<_> =
            known.iter().map(|table| table.to_ascii_lowercase()).collect();
        let requested = self.0.iter().map(String::as_str);
        // Syncline creates its own tables at their first use, so they always count as known.
        let unknown: Vec<&str> = requested
            .filter(|name| !lower_case.contains(*name) && !is_system_table(name))
            .collect();
        let left_out: Vec<_> = known.iter().filter(|table| !self.wants(table)).collect();
        for name in unknown.iter().take(MAX_SPELL_CHECKS) {
            if let Some(table) = left_out.iter().find(|table| is_near_miss(name, table)) {
                let what = format!("there is no table {name}, but there is {table}");
                return Err(Error::invalid(codes::NO_SUCH_TABLE, what).hint(
                    "correct `tables`; if that table has yet to be created, name both tables",
                ));
            }
        }
        let mut headers = HeaderMap::new();
        if !unknown.is_empty() {
            let list = utf8_percent_encode(&unknown.join(","), ESCAPED_IN_HEADER).to_string();
            let list = HeaderValue::try_from(list).expect("the list is escaped");
            headers.insert("syncline-unknown-tables", list);
        }
        Ok(headers)
    }
}
