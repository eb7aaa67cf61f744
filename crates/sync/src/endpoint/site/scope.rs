//! The SQL that limits a statement to one site's rows in one table.
//!
//! A database can treat different spellings as one value. Where it would also store them as one (`07` and `7`, a
//! truncated text), only the stored spelling is accepted. Where it stores the spelling but compares loosely (`North`
//! and `north`), the condition compares twice: with the column's own equality for the index, and then byte by byte.

use syncline_base::change::affinity::Affinity;
use syncline_base::change::{hex, quoted};
use syncline_base::codes;
use syncline_base::error::{Error, Result};

use super::Site;
use crate::endpoint::{Column, Engine, Type};

/// One site's part of one table. Only `SiteView` creates a scope, from the table's real description.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SiteScope {
    /// The site column, as the table spells it.
    pub(crate) column: String,
    pub(crate) value: String,
    /// The value in the engine's SQL.
    pub(crate) literal: String,
    /// The comparison that can use an index.
    equal: String,
    /// The comparison of bytes, where `equal` could match other spellings.
    exact: Option<String>,
}

/// How a column stores the site's value.
#[derive(Clone, Copy, PartialEq)]
enum Storage {
    Text,
    Integer,
    Uuid,
    /// A UUID in MySQL's `binary(16)`.
    UuidBytes,
}

impl SiteScope {
    /// Fails if the column would not store the site's value as it is written.
    pub(super) fn new(engine: Engine, table: &str, column: &Column, site: &Site) -> Result<Self> {
        site.validate()?;
        let value = &site.value;
        let described = format!("{table}.{} ({})", column.name, column.declared);
        let Some(storage) = storage(engine, column, value) else {
            let message = format!("{described} cannot be the site column");
            return Err(Error::invalid(codes::SITE_COLUMN, message)
                .hint("use a text, integer or UUID column that is not generated"));
        };
        if let Some(hint) = required_spelling(engine, storage, column, value) {
            let message = format!("{described} cannot store the site {value:?} as it is written");
            return Err(Error::invalid(codes::SITE_VALUE, message).hint(hint));
        }
        let name = match engine {
            Engine::Mysql => format!("`{}`", column.name.replace('`', "``")),
            Engine::Sqlite | Engine::Postgres => quoted(&column.name),
        };
        let literal = literal(engine, storage, value);
        let exact = match engine {
            _ if storage != Storage::Text => None,
            Engine::Sqlite => Some(format!("{name} COLLATE BINARY = {literal}")),
            // A redundant condition would make the planner underestimate the site's rows.
            Engine::Postgres if is_plain_text(column) => None,
            Engine::Postgres => Some(format!("{name}::text COLLATE \"C\" = {literal}")),
            Engine::Mysql => {
                Some(format!("CAST(CONVERT({name} USING utf8mb4) AS BINARY) = {literal}"))
            }
        };
        let equal = format!("{name} = {literal}");
        Ok(SiteScope { column: column.name.clone(), value: value.clone(), literal, equal, exact })
    }

    /// The condition that holds for exactly the site's rows.
    pub(crate) fn condition(&self) -> String {
        match &self.exact {
            Some(exact) => format!("{} AND {exact}", self.equal),
            None => self.equal.clone(),
        }
    }

    /// The scope of the rows whose site is spelled differently, but is equal under the column's collation.
    pub(super) fn other_spellings(&self) -> Option<SiteScope> {
        let exact = self.exact.as_ref()?;
        Some(SiteScope { exact: Some(format!("NOT ({exact})")), ..self.clone() })
    }
}

fn storage(engine: Engine, column: &Column, value: &str) -> Option<Storage> {
    let declared = column.declared.as_str();
    if column.generated {
        return None;
    }
    if engine == Engine::Sqlite {
        let is_number =
            value.parse::<f64>().is_ok() && value.contains(|c: char| c.is_ascii_digit());
        return match Affinity::of(declared) {
            Affinity::Integer => Some(Storage::Integer),
            Affinity::Numeric if is_number => Some(Storage::Integer),
            Affinity::Numeric | Affinity::Text | Affinity::Blob => Some(Storage::Text),
            Affinity::Real => None,
        };
    }
    match column.kind {
        Type::Text { .. } => Some(Storage::Text),
        Type::Uuid => Some(Storage::Uuid),
        // MySQL's YEAR stores 7 as 2007, and a negative scale in PostgreSQL rounds integers.
        Type::Integer if !declared.starts_with("year") => Some(Storage::Integer),
        Type::Decimal { .. } if !declared.contains(",-") => Some(Storage::Integer),
        Type::Bytes if declared == "binary(16)" => Some(Storage::UuidBytes),
        _ => None,
    }
}

/// How the value has to be written, if it is not written that way.
fn required_spelling(
    engine: Engine,
    storage: Storage,
    column: &Column,
    value: &str,
) -> Option<String> {
    match storage {
        Storage::Integer => {
            let is_plain = value.parse::<i64>().is_ok_and(|number| number.to_string() == value);
            (!is_plain).then(|| "write an integer without a plus sign or leading zeros".into())
        }
        Storage::Uuid | Storage::UuidBytes => {
            let is_plain = value.split('-').map(str::len).eq([8, 4, 4, 4, 12])
                && value.chars().all(|c| matches!(c, '0'..='9' | 'a'..='f' | '-'));
            (!is_plain).then(|| "write a UUID in lower case, with its four hyphens".into())
        }
        // SQLite ignores a declared length.
        Storage::Text if engine == Engine::Sqlite => None,
        Storage::Text => {
            let size = column.size.filter(|size| value.chars().count() > *size as usize)?;
            Some(format!("use at most {size} characters, or widen the column"))
        }
    }
}

fn literal(engine: Engine, storage: Storage, value: &str) -> String {
    match storage {
        Storage::Integer => value.to_owned(),
        Storage::UuidBytes => format!("X'{}'", value.replace('-', "")),
        // In hexadecimal, neither a backslash nor the driver's parameter syntax needs escaping.
        Storage::Text if engine == Engine::Mysql => {
            format!("_utf8mb4 X'{}'", hex::text(value.as_bytes()))
        }
        Storage::Text | Storage::Uuid => format!("'{}'", value.replace('\'', "''")),
    }
}

/// Whether PostgreSQL's equality for this column tells any two site values apart.
fn is_plain_text(column: &Column) -> bool {
    let name = column.declared.split('(').next();
    !column.folds_case && matches!(name, Some("text" | "character" | "character varying"))
}
