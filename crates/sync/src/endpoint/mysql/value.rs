//! Values as the binary protocol gives and takes them.
//!
//! The text protocol would lose digits of a FLOAT, so that everything with values goes by the binary one.
//!
//! Left out: what a value means under an agreed type; see [`crate::endpoint::canon::form`].

use mysql_async::consts::ColumnType;
use mysql_async::{Column as SqlColumn, Row as SqlRow, Value as Sql};
use syncline_base::change::{Value, ValueRef};

use super::declared::Declared;
use crate::endpoint::canon::{self, form};
use crate::endpoint::ddl::django;
use crate::endpoint::{Key, Plan, PlannedColumn, Type};

/// The character set number of binary data.
const BINARY: u16 = 63;

/// A value borrowed from the row, or converted.
enum DecodedValue<'a> {
    Ref(ValueRef<'a>),
    Own(Value),
}

impl DecodedValue<'_> {
    fn as_ref(&self) -> ValueRef<'_> {
        match self {
            DecodedValue::Ref(value) => *value,
            DecodedValue::Own(value) => value.as_ref(),
        }
    }
}

fn got<'a>(sql: &'a Sql, column: &SqlColumn) -> DecodedValue<'a> {
    DecodedValue::Ref(match sql {
        Sql::NULL => ValueRef::Null,
        Sql::Int(i) => ValueRef::Integer(*i),
        Sql::UInt(u) => return DecodedValue::Own(unsigned(*u)),
        Sql::Float(f) => ValueRef::Real(form::in_digits(*f)),
        Sql::Double(d) => ValueRef::Real(*d),
        Sql::Bytes(bytes) if column.column_type() == ColumnType::MYSQL_TYPE_BIT => {
            return DecodedValue::Own(unsigned(bits(bytes)));
        }
        Sql::Bytes(bytes) => text_or_bytes(bytes, column),
        Sql::Date(y, mo, d, h, mi, s, us) => {
            let is_date = column.column_type() == ColumnType::MYSQL_TYPE_DATE;
            let date = format!("{y:04}-{mo:02}-{d:02}");
            return DecodedValue::Own(Value::Text(match is_date {
                true => date,
                false => format!("{date} {}", clock(u32::from(*h), *mi, *s, *us)),
            }));
        }
        Sql::Time(is_negative, d, h, mi, s, us) => {
            let sign = if *is_negative { "-" } else { "" };
            let clock = clock(d * 24 + u32::from(*h), *mi, *s, *us);
            return DecodedValue::Own(Value::Text(format!("{sign}{clock}")));
        }
    })
}

/// The digits after the point to which a DOUBLE(M,D) is read, if the plan wants it as the client prints it.
///
/// The server rounds only the fraction, and adds it to the whole part. So it stores -0.1 as -0.09999999999999998.
pub(super) fn printed_scale(column: &PlannedColumn) -> Option<u32> {
    column.is_printed.then(|| Declared::of(&column.declared).scale).flatten()
}

pub(super) fn as_printed(stored: f64, scale: u32) -> f64 {
    format!("{stored:.*}", scale as usize).parse().expect("floats can be read as they are written")
}

/// The inverse of [`as_printed`], by the server's own steps. `None` if a double has too few digits to be sure.
pub(super) fn as_stored(printed: f64, scale: u32) -> Option<f64> {
    let (whole, unit) = (printed.floor(), 10_u64.checked_pow(scale)? as f64);
    let is_sure = (printed.abs() + 1.0) * unit < 1e15;
    is_sure.then(|| whole + ((printed - whole) * unit).round_ties_even() / unit)
}

pub(super) fn clock(hours: u32, minutes: u8, seconds: u8, micros: u32) -> String {
    match micros {
        0 => format!("{hours:02}:{minutes:02}:{seconds:02}"),
        _ => format!("{hours:02}:{minutes:02}:{seconds:02}.{micros:06}"),
    }
}

/// What no 64-bit integer holds is written in digits, as decimals are.
pub(super) fn unsigned(u: u64) -> Value {
    i64::try_from(u).map_or_else(|_| Value::Text(u.to_string()), Value::Integer)
}

pub(super) fn bits(bytes: &[u8]) -> u64 {
    bytes.iter().fold(0, |bits, byte| bits << 8 | u64::from(*byte))
}

fn text_or_bytes<'a>(bytes: &'a [u8], column: &SqlColumn) -> ValueRef<'a> {
    use ColumnType::*;
    let holds_bytes = matches!(
        column.column_type(),
        MYSQL_TYPE_STRING
            | MYSQL_TYPE_VAR_STRING
            | MYSQL_TYPE_VARCHAR
            | MYSQL_TYPE_BLOB
            | MYSQL_TYPE_TINY_BLOB
            | MYSQL_TYPE_MEDIUM_BLOB
            | MYSQL_TYPE_LONG_BLOB
            | MYSQL_TYPE_GEOMETRY
    );
    match std::str::from_utf8(bytes) {
        Ok(text) if !holds_bytes || column.character_set() != BINARY => ValueRef::Text(text),
        _ => ValueRef::Blob(bytes),
    }
}

/// A value as it can be asked for, or stored, again.
pub(super) fn raw(row: &SqlRow, i: usize) -> Sql {
    match row.as_ref(i).expect("it was selected") {
        Sql::Bytes(bytes) if row.columns_ref()[i].column_type() == ColumnType::MYSQL_TYPE_BIT => {
            Sql::UInt(bits(bytes))
        }
        other => other.clone(),
    }
}

pub(super) struct MysqlRenderer<'a> {
    plan: &'a Plan,
    key: Key,
    row: Vec<u8>,
}

impl<'a> MysqlRenderer<'a> {
    pub fn new(plan: &'a Plan) -> MysqlRenderer<'a> {
        MysqlRenderer { plan, key: Vec::new(), row: Vec::new() }
    }

    pub fn render(&mut self, row: &SqlRow) -> (&[u8], &[u8]) {
        self.key.clear();
        self.row.clear();
        let columns = row.columns_ref();
        for (i, column) in self.plan.columns.iter().enumerate() {
            let got = got(row.as_ref(i).expect("it was selected"), &columns[i]);
            let value = match (got.as_ref(), printed_scale(column)) {
                (ValueRef::Real(stored), Some(scale)) => ValueRef::Real(as_printed(stored, scale)),
                (value, _) => value,
            };
            let ready = form::is_ready(value, column.agreed);
            let owned = if ready { None } else { Some(form::conform(value, column.agreed)) };
            let value = owned.as_deref().map_or(value, Value::as_ref);
            if i < self.plan.key {
                canon::put_key_as(&mut self.key, value, column.agreed);
            }
            canon::put_value(&mut self.row, value);
        }
        (&self.key, &self.row)
    }
}

/// A canonical value as this column takes it.
pub(super) fn to_store(value: Value, column: &PlannedColumn) -> Sql {
    let declared = || Declared::of(&column.declared);
    match value {
        Value::Null => Sql::NULL,
        Value::Integer(i) => Sql::Int(i),
        // The digits of the largest float are, as a double, beyond it.
        Value::Real(r) if declared().word == "float" && form::in_digits(r as f32) == r => {
            Sql::Float(r as f32)
        }
        Value::Real(r) => Sql::Double(r),
        Value::Text(text) if column.declared.starts_with("bit") => {
            // As text it would be stored as the letters' bits.
            text.parse().map_or_else(|_| Sql::from(text), Sql::UInt)
        }
        Value::Text(text) if column.agreed == Type::Uuid && declared().holds_bytes() => {
            match form::uuid_bytes(&text) {
                Some(bytes) => Sql::Bytes(bytes),
                None => Sql::from(text),
            }
        }
        Value::Text(id) if column.agreed == Type::Uuid => {
            Sql::from(form::uuid_text(&id, declared().size))
        }
        Value::Text(text)
            if matches!(column.agreed, Type::Document { is_python: true, .. })
                && form::conforms(ValueRef::Text(&text), column.agreed) =>
        {
            Sql::from(django::json_text(&text))
        }
        Value::Text(text) => Sql::from(text),
        Value::Blob(blob) => Sql::Bytes(blob),
    }
}

/// The placeholder for a value to store. The driver sends bytes as text, which MariaDB's VECTOR refuses.
pub(super) fn place_to_store(column: &PlannedColumn) -> &'static str {
    if Declared::of(&column.declared).word == "vector" { "CAST(? AS BINARY)" } else { "?" }
}

/// Whether a column of integers would make a number of a text that is not spelled as one: `01234`.
pub(super) fn is_other_number(value: &Value, column: &PlannedColumn) -> bool {
    matches!((value, column.agreed), (Value::Text(_), Type::Integer))
        && Declared::of(&column.declared).is_integer()
}

/// About how many bytes a value takes on its way to the server.
pub(super) fn size(value: &Sql) -> usize {
    match value {
        Sql::Bytes(bytes) => bytes.len() + 12,
        _ => 14,
    }
}
