//! Sites: many databases with overlapping keys, synced into one central database.
//!
//! ```text
//!   A, at a site        SiteView of site=north        B, the central database
//!   id  total           id  total                     site   id  total
//!   1   9.50      ◀──▶  1   9.50               ◀──▶   north  1   9.50
//!                                                     south  1   4.00
//! ```
//!
//! `SiteView` shows one site's rows as if they were a whole database. It runs beside the database connection, checks
//! every plan against B's catalogue, and attaches a `SiteScope` to the plan. The engines add the scope's condition to
//! their statements, and the scope's value to the rows that they insert.
//!
//! Three rules keep sites apart:
//!
//! - A row belongs to a site only if it holds exactly the site's value, whatever the column's collation (`scope`).
//! - No constraint lets one site's rows block or change those of another site (`constraints`).
//! - A table that sites have written accepts no writes without a site (`marks`).
//!
//! For the centre's operator, `remedy` finds the constraints that hold a site's rows, and `retire` deletes a site.
//!
//! Left out: B's own triggers and rules, which can change any row.

mod catalogue;
mod constraints;
mod create;
mod droppable;
mod marks;
pub mod remedy;
pub mod retire;
mod schema;
mod scope;
mod view;

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use syncline_base::change::hex;
use syncline_base::codes;
use syncline_base::error::{Error, Result};

pub(crate) use constraints::{Constraints, ReferentialAction, UniqueRule};
pub(crate) use droppable::{Droppable, is_key};
pub use marks::{PREFIX as MARK_PREFIX, written_by_sites};
pub(crate) use marks::{refuse_unscoped, refuse_without_site};
pub(crate) use schema::{Central, Deletion, Referrer, SchemaCache};
pub(crate) use scope::SiteScope;
pub use view::SiteView;

/// The longest value that names a site.
pub(crate) const MAX_VALUE_CHARS: usize = 128;
/// PostgreSQL truncates longer column names.
const MAX_COLUMN_BYTES: usize = 63;

/// One site of a central database, written `COLUMN=VALUE`.
#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Site {
    /// The column of the central tables that says which site a row belongs to.
    pub column: String,
    /// The value of that column in this site's rows.
    pub value: String,
}

impl Site {
    /// Whether this name is that of the site column, ignoring case.
    pub(crate) fn is_column(&self, name: &str) -> bool {
        self.column.eq_ignore_ascii_case(name)
    }

    /// Whether both name the same site. As in [`Self::id`], the case of the column's name does not matter.
    pub fn is_same(&self, other: &Site) -> bool {
        self.is_column(&other.column) && self.value == other.value
    }

    /// An identifier of 32 hexadecimal digits. Its fixed length keeps it from being a prefix of another site's.
    pub fn id(&self) -> String {
        let name = format!("{}={}", self.column.to_ascii_lowercase(), self.value);
        hex::text(&Sha256::digest(name)[..16])
    }

    /// The prefix of this site's state entries in the central database.
    pub(crate) fn state_prefix(&self) -> String {
        format!("site/{}/", self.id())
    }

    fn validate(&self) -> Result<()> {
        let parts = [&self.column, &self.value];
        let reason = if parts.iter().any(|part| part.is_empty()) {
            "the column or the value is empty".to_owned()
        } else if parts.iter().any(|part| part.trim() != *part) {
            "the column or the value begins or ends with a space".to_owned()
        } else if parts.iter().any(|part| part.contains(char::is_control)) {
            "it contains a control character".to_owned()
        } else if self.column.len() > MAX_COLUMN_BYTES {
            format!("the column's name is longer than {MAX_COLUMN_BYTES} bytes")
        } else if self.value.chars().count() > MAX_VALUE_CHARS {
            format!("the value is longer than {MAX_VALUE_CHARS} characters")
        } else {
            return Ok(());
        };
        Err(malformed(&self.to_string(), &reason))
    }
}

fn malformed(text: &str, reason: &str) -> Error {
    Error::invalid(codes::SITE_VALUE, format!("{text:?} does not name a site: {reason}"))
        .hint("write COLUMN=VALUE, such as site=north")
}

impl FromStr for Site {
    type Err = Error;

    fn from_str(text: &str) -> Result<Site> {
        let (column, value) =
            text.split_once('=').ok_or_else(|| malformed(text, "expected COLUMN=VALUE"))?;
        let site = Site { column: column.to_owned(), value: value.to_owned() };
        site.validate()?;
        Ok(site)
    }
}

impl fmt::Display for Site {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}={}", self.column, self.value)
    }
}

impl TryFrom<String> for Site {
    type Error = Error;

    fn try_from(text: String) -> Result<Site> {
        text.parse()
    }
}

impl From<Site> for String {
    fn from(site: Site) -> String {
        site.to_string()
    }
}
