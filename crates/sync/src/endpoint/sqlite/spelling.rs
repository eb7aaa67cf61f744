//! Spells values as the file's application does.
//!
//! SQLite has no type for UUIDs and times, and compares their texts. So an application finds a row, or joins it to its
//! parent, only in its own spelling. A column's first rows show that spelling. For a foreign key, the parent's rows do.
//!
//! Left out: zones other than UTC. Where the application writes an offset, new times get `+00:00`.

use rusqlite::Connection;
use rusqlite::types::ValueRef as Sql;
use syncline_base::change::{Value, ValueRef, quoted};
use syncline_base::error::Result;
use syncline_base::sqlite_format::text;

use super::describe::texts;
use super::failure::failed;
use crate::endpoint::canon::form;
use crate::endpoint::ddl::django;
use crate::endpoint::table::numbers;
use crate::endpoint::{Plan, PlannedColumn, Type};

const SAMPLED_ROWS: usize = 100;

/// The style of each column of a plan.
#[derive(Clone, PartialEq)]
pub(super) struct Spelling(Vec<(Type, Style)>);

#[derive(Clone, PartialEq)]
enum Style {
    Canonical,
    UuidBytes,
    Uuid {
        /// The number of characters that the column has room for, or that its values have.
        size: Option<u32>,
        is_upper: bool,
        has_braces: bool,
    },
    Time(TimeStyle),
    /// Bytes in a column of texts.
    Text,
    /// The booleans `t` and `f`.
    Letter,
    PythonJson,
}

#[derive(Clone, PartialEq)]
struct TimeStyle {
    /// The dummy date before a time of day.
    prefix: String,
    has_t: bool,
    /// A fraction is filled with zeros to this width.
    width: usize,
    /// Whether a whole second has a fraction too.
    is_fixed: bool,
    /// The zone, or the midnight after a date.
    suffix: String,
}

impl Spelling {
    pub fn of(connection: &Connection, plan: &Plan) -> Result<Spelling> {
        let style = |column: &PlannedColumn| {
            Ok((column.agreed, Style::of(connection, &plan.table, column)?))
        };
        plan.columns.iter().map(style).collect::<Result<_>>().map(Spelling)
    }

    pub fn of_key(&self, plan: &Plan) -> Spelling {
        Spelling(self.0[..plan.key].to_vec())
    }

    /// Spells the canonical values of a row, or of a key.
    pub fn apply(&self, mut values: Vec<Value>) -> Vec<Value> {
        for (value, (agreed, style)) in values.iter_mut().zip(&self.0) {
            // A value that is not of its type would not come back from another spelling.
            let comes_back = |it: &Value| *form::conform(it.as_ref(), *agreed) == *value;
            if let Some(spelled) = style.apply(value).filter(|it| it == value || comes_back(it)) {
                *value = spelled;
            }
        }
        values
    }
}

impl Style {
    fn of(connection: &Connection, table: &str, column: &PlannedColumn) -> Result<Style> {
        let declared = column.declared.to_ascii_uppercase();
        let is_declared = |parts: [&str; 2]| parts.iter().any(|part| declared.contains(part));
        let samples = || samples(connection, table, column);
        Ok(match column.agreed {
            Type::Uuid => {
                let samples = samples()?;
                let has_letters = |it: &&str| it.contains(|c: char| c.is_ascii_alphabetic());
                let sample = as_texts(&samples).find(has_letters).or(as_texts(&samples).next());
                if sample.is_none() && (!samples.is_empty() || is_declared(["BLOB", "BINARY"])) {
                    return Ok(Style::UuidBytes);
                }
                let sample = sample.unwrap_or("-");
                Style::Uuid {
                    size: if sample.contains('-') { numbers(&declared).0 } else { Some(32) },
                    is_upper: sample.contains(|c: char| c.is_ascii_uppercase()),
                    has_braces: sample.starts_with('{'),
                }
            }
            Type::Timestamp { .. } | Type::Timestamptz { .. } | Type::Time { .. } | Type::Date => {
                Style::Time(TimeStyle::of(column.agreed, &Vec::from_iter(as_texts(&samples()?))))
            }
            Type::Boolean if matches!(as_texts(&samples()?).next(), Some("t" | "f")) => {
                Style::Letter
            }
            Type::Bytes if is_declared(["TEXT", "CHAR"]) => Style::Text,
            Type::Document { is_python: true, .. } => Style::PythonJson,
            _ => Style::Canonical,
        })
    }

    fn apply(&self, value: &Value) -> Option<Value> {
        Some(Value::Text(match (self, value) {
            (Style::UuidBytes, Value::Text(id)) => return form::uuid_bytes(id).map(Value::Blob),
            (Style::Uuid { size, is_upper, has_braces }, Value::Text(id)) => {
                let id = form::uuid_text(id, *size);
                let id = if *is_upper { id.to_ascii_uppercase() } else { id };
                if *has_braces { format!("{{{id}}}") } else { id }
            }
            (Style::Time(style), Value::Text(time)) => style.apply(time),
            (Style::Text, Value::Blob(bytes)) => String::from_utf8(bytes.clone()).ok()?,
            (Style::Letter, Value::Integer(truth)) => if *truth == 0 { "f" } else { "t" }.into(),
            (Style::PythonJson, Value::Text(document)) => django::json_text(document),
            _ => return None,
        }))
    }
}

impl TimeStyle {
    /// Without samples, a fraction has six digits or none, as Django and Rails write it.
    fn of(agreed: Type, samples: &[&str]) -> TimeStyle {
        let digits = |text: &str| text.bytes().take_while(u8::is_ascii_digit).count();
        let fractions = samples.iter().filter_map(|it| it.split_once('.'));
        let fractions = Vec::from_iter(fractions.map(|(_, rest)| &rest[..digits(rest)]));
        let width = fractions.first().map_or(6, |first| first.len());
        let is_even = fractions.iter().all(|it| it.len() == width);
        // Three digits are those of JavaScript and of `strftime`, which always write them.
        let is_fixed = width == 3 && fractions.len() == samples.len()
            || fractions.iter().any(|it| it.bytes().all(|digit| digit == b'0'));
        let sample = samples.first().map_or("", |it| it.trim_start_matches('-'));
        let (date, rest) = match sample.as_bytes().get(4) {
            Some(b'-') => sample.split_at_checked(11).unwrap_or((sample, "")),
            _ => ("", sample),
        };
        let zone = rest.trim_start_matches(|c: char| c.is_ascii_digit() || c == ':' || c == '.');
        let suffix = match agreed {
            Type::Date => sample.get(10..).unwrap_or_default(),
            _ if zone.starts_with(' ') && zone.len() > 7 => " +0000 UTC",
            _ if zone.contains(|c| matches!(c, '1'..='9')) => "+00:00",
            _ => zone,
        };
        TimeStyle {
            prefix: if matches!(agreed, Type::Time { .. }) { date.into() } else { String::new() },
            has_t: date.ends_with('T'),
            width: if is_even { width } else { 0 },
            is_fixed: is_even && is_fixed && agreed != Type::Date,
            suffix: suffix.into(),
        }
    }

    fn apply(&self, time: &str) -> String {
        let TimeStyle { prefix, width, suffix, .. } = self;
        let time = if self.has_t { &time.replace(' ', "T") } else { time };
        match time.split_once('.').or(self.is_fixed.then_some((time, ""))) {
            Some((whole, fraction)) => format!("{prefix}{whole}.{fraction:0<width$}{suffix}"),
            None => format!("{prefix}{time}{suffix}"),
        }
    }
}

pub(super) fn value(sql: Sql<'_>) -> ValueRef<'_> {
    match sql {
        Sql::Null => ValueRef::Null,
        Sql::Integer(i) => ValueRef::Integer(i),
        Sql::Real(r) => ValueRef::Real(r),
        Sql::Text(bytes) => text(bytes),
        Sql::Blob(blob) => ValueRef::Blob(blob),
    }
}

fn as_texts(values: &[Value]) -> impl Iterator<Item = &str> {
    values.iter().filter_map(|value| match value {
        Value::Text(text) => Some(text.as_str()),
        _ => None,
    })
}

/// The first values of the column's type, from the column that it refers to or else from itself.
fn samples(connection: &Connection, table: &str, column: &PlannedColumn) -> Result<Vec<Value>> {
    let parents = "SELECT format('\"%w\" FROM \"%w\"', c.name, k.\"table\") \
        FROM pragma_foreign_key_list(?1) k, pragma_table_info(k.\"table\") c \
        WHERE k.\"from\" = ?2 AND coalesce(c.name = k.\"to\" COLLATE NOCASE, c.pk = k.seq + 1)";
    let mut sources = texts(connection, parents, &[table, &column.name])?;
    sources.push(format!("{} FROM {}", quoted(&column.name), quoted(table)));
    for source in sources {
        // SQLite cannot open a table whose key has the application's own collation.
        let sql = format!("SELECT {source} NOT INDEXED LIMIT {SAMPLED_ROWS}");
        let Ok(mut select) = connection.prepare_cached(&sql) else { continue };
        let values = select.query_map([], |row| Ok(value(row.get_ref(0)?).to_owned()));
        let mut values: Vec<Value> = values.and_then(Iterator::collect).map_err(failed)?;
        values.retain(|it| *it != Value::Null && form::conforms(it.as_ref(), column.agreed));
        if !values.is_empty() {
            return Ok(values);
        }
    }
    Ok(Vec::new())
}
