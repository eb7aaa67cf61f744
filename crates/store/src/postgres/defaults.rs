//! What a node does with an INSERT that omits a column of an adopted table.
//!
//! | default in PostgreSQL | at a node |
//! | --- | --- |
//! | a constant expression | its value, which the server computes once |
//! | the current time or date, a random UUID | SQLite's expression for it, in the column's [form](super::form) |
//! | the next number, for a key of one integer | AUTOINCREMENT: see [`super::sequences`] |
//! | any other | `syncline_no_default(…)`, which fails the INSERT |
//!
//! Left out: a default that is changed in PostgreSQL after the adoption. For one that is added, see
//! [`super::missing_defaults`].

use syncline_base::change::literal::literal;
use syncline_base::change::{Value, decimal, hex};
use syncline_base::error::Result;
use syncline_base::functions::NO_DEFAULT;
use tokio_postgres::Row;

use super::connect::StoreSession;
use super::form::TextForm;
use super::parameter::{int, text};
use super::types::{ColumnType, is_exact_decimal};

/// A column's own default or else its domain's; whether it is an identity; whether the default consists only of constants
/// and immutable built-in functions; and whether the server's sessions are in UTC unless they choose otherwise.
const DEFAULT: &str = r"SELECT pg_get_expr(tree, a.attrelid), a.attidentity <> '',
        NOT EXISTS (SELECT FROM regexp_matches(tree::text, '\{(\w+)', 'g') node
            WHERE node[1] NOT IN ('CONST', 'FUNCEXPR', 'OPEXPR', 'RELABELTYPE', 'COERCETODOMAIN'))
        AND NOT EXISTS (SELECT FROM regexp_matches(tree::text, ':(?:op)?funcid (\d+)', 'g') called
            JOIN pg_proc p ON p.oid = called[1]::oid
            WHERE p.provolatile <> 'i' OR p.pronamespace <> 'pg_catalog'::regnamespace),
        (SELECT reset_val ~* '^(Etc/)?(UTC|GMT)$' FROM pg_settings WHERE name = 'TimeZone')
    FROM pg_attribute a JOIN pg_type t ON t.oid = a.atttypid
    LEFT JOIN pg_attrdef d ON d.adrelid = a.attrelid AND d.adnum = a.attnum,
    coalesce(d.adbin, t.typdefaultbin) tree
    WHERE a.attrelid = $1::bigint::oid AND a.attname = $2";

/// How a node fills in a column that an INSERT omits.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum ColumnDefault {
    Null,
    /// An expression of SQLite's.
    Expression(String),
    Autoincrement,
    /// Only PostgreSQL could.
    Unsupported,
}

impl ColumnDefault {
    /// The default of a column of the table `oid`, whose type the server reports as `reported`.
    pub fn read(
        session: &mut StoreSession,
        oid: i64,
        column: &str,
        (kind, reported): (ColumnType, &str),
    ) -> Result<ColumnDefault> {
        let row = session.query(DEFAULT, &[int(oid as u64), text(column)])?.remove(0);
        let (is_identity, is_constant, is_utc) = (row.get(1), row.get(2), row.get(3));
        let sql = match row.get::<_, Option<&str>>(0) {
            None if is_identity => None,
            None => return Ok(ColumnDefault::Null),
            Some(expression) if is_constant => constant(session, expression, kind, reported)?,
            Some(expression) => {
                let inner = expression.strip_suffix(&format!(")::{reported}"));
                let call = inner.and_then(|it| it.strip_prefix('(')).unwrap_or(expression);
                let call = call.to_ascii_lowercase();
                uuid(&call, kind).or_else(|| clock(&call, kind, is_utc))
            }
        };
        Ok(sql.map_or(ColumnDefault::Unsupported, ColumnDefault::Expression))
    }

    /// What follows the column's type in SQLite's CREATE TABLE.
    pub fn clause(&self, table: &str, column: &str) -> String {
        match self {
            ColumnDefault::Null | ColumnDefault::Autoincrement => String::new(),
            ColumnDefault::Expression(sql) => format!(" DEFAULT ({sql})"),
            ColumnDefault::Unsupported => {
                let name = literal(&Value::Text(format!("{table}.{column}")));
                format!(" DEFAULT ({NO_DEFAULT}({name}))")
            }
        }
    }
}

/// The value that the column would get, as SQLite's literal. None if PostgreSQL refuses it, or SQLite would change it.
fn constant(
    session: &mut StoreSession,
    expression: &str,
    kind: ColumnType,
    reported: &str,
) -> Result<Option<String>> {
    // A cast to `varchar(n)` would cut a text that an INSERT refuses.
    let cast = if matches!(kind, ColumnType::Text(_)) { "text" } else { reported };
    let sql =
        format!("SELECT v IS NULL, format('%s', v) FROM (SELECT ({expression})::{cast}) d (v)");
    session.batch("SAVEPOINT constant")?;
    let value = match session.query(&sql, &[]) {
        Ok(rows) => value_of(&rows[0], kind),
        Err(error) if session.is_lost() => return Err(error),
        Err(_) => None,
    };
    session.batch("ROLLBACK TO constant; RELEASE constant")?;
    Ok(value.as_ref().map(literal))
}

fn value_of(row: &Row, kind: ColumnType) -> Option<Value> {
    let (is_null, printed): (bool, &str) = (row.get(0), row.get(1));
    let real = |real: f64| (!real.is_nan()).then_some(Value::Real(real));
    match kind {
        _ if is_null => Some(Value::Null),
        ColumnType::Integer | ColumnType::Int4 | ColumnType::Int2 => {
            printed.parse().ok().map(Value::Integer)
        }
        ColumnType::Boolean => Some(Value::Integer((printed == "t").into())),
        ColumnType::Real => real(printed.parse().ok()?),
        ColumnType::Float4 => real(printed.parse::<f32>().ok()?.into()),
        ColumnType::Numeric(_) => {
            let is_finite = printed.parse().is_ok_and(f64::is_finite);
            (is_finite && is_exact_decimal(printed)).then(|| decimal::read(printed).to_owned())
        }
        ColumnType::Blob => hex::bytes(printed.strip_prefix("\\x")?).map(Value::Blob),
        ColumnType::Text(_) | ColumnType::Json | ColumnType::Form(_) => {
            Some(Value::Text(printed.to_owned()))
        }
    }
}

fn uuid(call: &str, kind: ColumnType) -> Option<String> {
    // An extension's function may lie in another schema.
    let is_name = |schema: &str| schema.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'_');
    let function =
        call.split_once('.').filter(|(schema, _)| is_name(schema)).map_or(call, |it| it.1);
    let sql = match function {
        "gen_random_uuid()" | "uuid_generate_v4()" | "uuidv4()" => "uuid4()",
        "uuidv7()" => "uuid7()",
        _ => return None,
    };
    matches!(kind, ColumnType::Form(TextForm::Uuid) | ColumnType::Text(_)).then(|| sql.to_owned())
}

/// SQLite's clock is in UTC, and counts milliseconds. So a default that depends on the session's zone needs `is_utc`.
fn clock(call: &str, kind: ColumnType, is_utc: bool) -> Option<String> {
    let ColumnType::Form(form) = kind else { return None };
    let in_utc = (call.strip_prefix("timezone('utc'::text, ").and_then(|it| it.strip_suffix(')')))
        .or_else(|| call.strip_prefix('(')?.strip_suffix(" at time zone 'utc'::text)"));
    let (function, digits) = match in_utc.unwrap_or(call).split_once('(') {
        None => (in_utc.unwrap_or(call), None),
        Some((function, ")")) => (function, None),
        Some((function, digits)) => {
            (function, Some(digits.strip_suffix(')')?.parse::<u32>().ok()?))
        }
    };

    // An instant needs no zone if it is stored as one, or is explicitly read in UTC and stored without a zone.
    let has_zone = matches!(form, TextForm::Timestamptz(_));
    let needs_zone = match (function, form) {
        (
            "now"
            | "current_timestamp"
            | "transaction_timestamp"
            | "statement_timestamp"
            | "clock_timestamp",
            _,
        ) => has_zone == in_utc.is_some(),
        ("localtimestamp", _)
        | ("current_date", TextForm::Date)
        | ("localtime" | "current_time", TextForm::Time(_)) => true,
        _ => return None,
    };
    if needs_zone && !is_utc {
        return None;
    }

    let (format, precision) = match form {
        TextForm::Date => return Some("date('now')".to_owned()),
        TextForm::Time(precision) => ("%H:%M:", precision),
        TextForm::Timestamp(precision) | TextForm::Timestamptz(precision) => {
            ("%Y-%m-%d %H:%M:", precision)
        }
        TextForm::Uuid | TextForm::Jsonb | TextForm::Char(_) => return None,
    };
    // `%f` is `SS.SSS`. PostgreSQL prints no zero at the end of a fraction.
    let length = 3 + digits.into_iter().chain(precision).fold(3, u32::min);
    let seconds = format!("rtrim(rtrim(substr(strftime('%f', 'now'), 1, {length}), '0'), '.')");
    let zone = if has_zone { " || '+00'" } else { "" };
    Some(format!("strftime('{format}', 'now') || {seconds}{zone}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_clock_is_written_in_the_columns_form() {
        let connection = rusqlite::Connection::open_in_memory().unwrap();
        for (call, form, now, expected) in [
            ("now()", TextForm::Timestamptz(None), "12:30:10.250", "2024-05-31 12:30:10.25+00"),
            ("now()", TextForm::Timestamp(Some(1)), "12:30:00.099", "2024-05-31 12:30:00"),
            (
                "current_timestamp(0)",
                TextForm::Timestamp(None),
                "12:30:50.5",
                "2024-05-31 12:30:50",
            ),
            ("localtime", TextForm::Time(Some(6)), "00:00:00.001", "00:00:00.001"),
            ("current_date", TextForm::Date, "12:30:00", "2024-05-31"),
        ] {
            let sql = clock(call, ColumnType::Form(form), true).unwrap();
            let sql = format!("SELECT {}", sql.replace("'now'", &format!("'2024-05-31 {now}'")));
            let written: String = connection.query_row(&sql, [], |row| row.get(0)).unwrap();
            assert_eq!(written, expected, "{call}");
            assert!(form.holds(&written), "{call}");
        }
    }

    #[test]
    fn a_clock_that_depends_on_another_zone_is_not_translated() {
        let [instant, local] = [TextForm::Timestamptz(None), TextForm::Timestamp(None)];
        for (call, form, is_translated) in [
            ("now()", instant, true),
            ("now()", local, false),
            ("now()", TextForm::Date, false),
            ("localtimestamp", local, false),
            ("timezone('utc'::text, now())", local, true),
            ("timezone('utc'::text, now())", instant, false),
            ("(current_timestamp at time zone 'utc'::text)", local, true),
            ("timezone('cet'::text, now())", local, false),
            ("(now() + '1 day'::interval)", instant, false),
        ] {
            let sql = clock(call, ColumnType::Form(form), false);
            assert_eq!(sql.is_some(), is_translated, "{call} as {form:?}");
        }
    }
}
