//! Converts CSV fields to a column's type.
//!
//! ```text
//! all of a column's values are …                     type
//! 0  -7  9223372036854775807                         INTEGER
//! those, and 0.5  -12.250  1e-3  .5  +1.0e+00        REAL
//! anything else: 007  +49 30  1,5  2013-01-01  ""    TEXT
//! ```
//!
//! A number counts as one only if storing it as one loses no digit: leading zeros, integers beyond 64 bits and
//! more digits than a double holds stay text. (`1.10` is the number 1.1: zeros at the end of a fraction go.) Programs
//! that write all digits of a double, as `%.18e` does, write more than it holds: such a number is one if the double
//! gives the same digits back.
//!
//! `12E4` may be an article code and `5.` a list position, so these count as numbers only in a column that has decimals
//! elsewhere.
//!
//! The value of `1,234` depends on the locale. Such numbers stay text, unless the user names the [`Decimal`] separator or
//! the file's other numbers show it.
//!
//! A type inferred from a sample, or that of an existing table, may not fit a later value. SQLite's affinity would then
//! turn `007` into 7, so such a value is refused unless the user named the type. Non-numeric text stays text in any
//! column.

use std::borrow::Cow;

/// Thousands separators: non-breaking spaces and Swiss apostrophes.
const GROUPS: [char; 4] = ['\u{a0}', '\u{202f}', '\'', '’'];

/// The decimal separator. The other character, or one of [`GROUPS`], may separate thousands.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Decimal {
    /// `1.234,50`
    Comma,
    /// `1,234.50`
    Point,
}

impl Decimal {
    /// Whether the value of `text` may depend on the locale.
    pub(crate) fn matters(text: &str) -> bool {
        text.contains([',', '.'])
            || text.contains(GROUPS)
            || signed(text).0 && !text.starts_with('-')
    }

    /// Normalizes a localized number. Returns `None` if its digit groups are malformed.
    fn plain(self, text: &str) -> Option<String> {
        let (point, other) = match self {
            Decimal::Comma => (',', '.'),
            Decimal::Point => ('.', ','),
        };
        let group = |c: char| c == other || GROUPS.contains(&c);
        let (is_negative, text) = signed(text);
        let (whole, fraction) = match text.split_once(point) {
            Some((whole, fraction)) => (whole, Some(fraction)),
            None => (text, None),
        };
        if let Some((first, rest)) = whole.split_once(group)
            && !((1..=3).contains(&first.len()) && rest.split(group).all(|part| part.len() == 3))
        {
            return None;
        }
        let sign = if is_negative { "-" } else { "" };
        let whole = format!("{sign}{}", whole.replace(group, ""));
        Some(match fraction {
            Some(fraction) => format!("{whole}.{fraction}"),
            None => whole,
        })
    }
}

/// Splits off the sign, accepting `−5`, `5-` and `(5)` as negative.
fn signed(text: &str) -> (bool, &str) {
    let in_brackets = text.strip_prefix('(').and_then(|rest| rest.strip_suffix(')'));
    let with_minus = || text.strip_prefix(['-', '−']).or_else(|| text.strip_suffix('-'));
    match in_brackets.or_else(with_minus) {
        Some(digits) => (true, digits),
        None => (false, text),
    }
}

/// Trims and normalizes `text` if it is a number.
fn plain(text: &str, decimal: Option<Decimal>) -> Option<Cow<'_, str>> {
    let text = text.trim_matches(' ');
    match decimal {
        None => Some(text.into()),
        Some(decimal) => decimal.plain(text).map(Cow::from),
    }
}

/// How a column converts text.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ImportType {
    /// Texts that are integers become integers; other numbers, reals.
    Integer,
    /// Texts that are numbers become reals.
    Real,
    /// Nothing happens to texts.
    Text,
}

impl ImportType {
    /// The kind that SQLite's rules give a declared type.
    pub fn of_declared(declared: &str) -> ImportType {
        let declared = declared.to_ascii_uppercase();
        let has = |part: &str| declared.contains(part);
        match () {
            () if has("INT") => ImportType::Integer,
            () if has("CHAR") || has("CLOB") || has("TEXT") || has("BLOB") => ImportType::Text,
            () if declared.is_empty() || declared == "ANY" => ImportType::Text,
            () if has("REAL") || has("FLOA") || has("DOUB") => ImportType::Real,
            () => ImportType::Integer,
        }
    }

    /// How a column of this kind is declared.
    pub fn declared(self) -> &'static str {
        match self {
            ImportType::Integer => "INTEGER",
            ImportType::Real => "REAL",
            ImportType::Text => "TEXT",
        }
    }
}

/// A text as a column holds it.
#[derive(Debug, PartialEq)]
pub(crate) enum Fit {
    Integer(i64),
    Real(f64),
    Text,
    /// A text that the column would turn into a number with other digits.
    Altered,
}

/// What becomes of `text` in a column of `kind`.
pub(crate) fn fit(kind: ImportType, text: &str, decimal: Option<Decimal>) -> Fit {
    if kind == ImportType::Text {
        return Fit::Text;
    }
    // The most common case needs no normalizing.
    if kind == ImportType::Integer
        && let Some(n) = integer(text)
    {
        return Fit::Integer(n);
    }
    let number = plain(text, decimal);
    let number = number.as_deref();
    if kind == ImportType::Integer
        && let Some(n) = number.and_then(integer)
    {
        return Fit::Integer(n);
    }
    let is_sure = || kind == ImportType::Real || !number.is_some_and(may_be_code);
    match number.and_then(real) {
        Some(x) if is_sure() => Fit::Real(x),
        _ if looks_numeric(text) => Fit::Altered,
        _ => Fit::Text,
    }
}

/// The 64-bit integer that is written exactly so.
fn integer(text: &str) -> Option<i64> {
    let digits = text.strip_prefix('-').unwrap_or(text);
    let canonical = match digits.as_bytes() {
        [b'0'] => digits.len() == text.len(),
        // Parsing refuses anything but digits after it.
        [b'1'..=b'9', ..] => true,
        _ => false,
    };
    if canonical { text.parse().ok() } else { None }
}

/// The double that keeps every digit of the text.
fn real(text: &str) -> Option<f64> {
    let (digits, exponent) = decimal(text)?;
    let x: f64 = text.parse().ok().filter(|x: &f64| x.is_finite())?;
    // A double holds 15 digits, and sometimes more: then writing it gives the same ones.
    if digits.is_empty() || digits.len() <= 15 && x.is_normal() {
        return Some(x);
    }
    let (all, number) = (digits.len() - 1, Some((digits, exponent)));
    let gives_back = decimal(&format!("{x:e}")) == number
        || text.contains('.') && decimal(&format!("{x:.all$e}")) == number;
    gives_back.then_some(x)
}

/// Whether a number is written without decimals, and without a sign before its exponent.
fn may_be_code(number: &str) -> bool {
    let (mantissa, exponent) = number.split_once(['e', 'E']).unwrap_or((number, ""));
    let decimals = mantissa.split_once('.').map_or("", |(_, decimals)| decimals);
    decimals.is_empty() && !exponent.starts_with(['+', '-'])
}

/// The digits of a decimal number without zeros at both ends, and the power of ten of the last one.
/// None for what is not written as programs write numbers.
fn decimal(text: &str) -> Option<(String, i64)> {
    let unsigned = match text.strip_prefix('+') {
        // A telephone number.
        Some(_) if may_be_code(text) => return None,
        Some(unsigned) => unsigned,
        None => text.strip_prefix('-').unwrap_or(text),
    };
    let (mantissa, exponent) = match unsigned.split_once(['e', 'E']) {
        Some((mantissa, exponent)) => (mantissa, exponent.parse::<i32>().ok()?),
        None => (unsigned, 0),
    };
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let all_digits = |part: &str| part.bytes().all(|b| b.is_ascii_digit());
    let leading_zero = whole.len() > 1 && whole.starts_with('0');
    let is_empty = whole.is_empty() && fraction.is_empty();
    if is_empty || leading_zero || !all_digits(whole) || !all_digits(fraction) {
        return None;
    }
    let digits = format!("{whole}{fraction}");
    let digits = digits.trim_start_matches('0');
    let trimmed = digits.trim_end_matches('0');
    let last = i64::from(exponent) - fraction.len() as i64 + (digits.len() - trimmed.len()) as i64;
    Some((trimmed.to_owned(), if trimmed.is_empty() { 0 } else { last }))
}

/// Whether SQLite's affinity would make a number of it: sign, digits, point and exponent, spaces around.
fn looks_numeric(text: &str) -> bool {
    let space = |c: char| matches!(c, ' ' | '\t'..='\r');
    // It reads no further than to a zero byte.
    let text = text.split('\0').next().unwrap_or_default().trim_matches(space);
    let unsigned = text.strip_prefix(['+', '-']).unwrap_or(text);
    let numeric = unsigned.starts_with(|c: char| c.is_ascii_digit() || c == '.');
    numeric && unsigned.parse::<f64>().is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_of_people_are_read_as_asked_for() {
        use Decimal::*;
        for (text, comma, point) in [
            ("12,5", Fit::Real(12.5), Fit::Text),
            ("-1.234,50", Fit::Real(-1234.5), Fit::Text),
            ("1,234.50", Fit::Text, Fit::Real(1234.5)),
            ("1.234.567", Fit::Integer(1_234_567), Fit::Text),
            ("1,234", Fit::Real(1.234), Fit::Integer(1234)),
            ("1\u{a0}234,5", Fit::Real(1234.5), Fit::Text),
            ("1'234.50", Fit::Text, Fit::Real(1234.5)),
            ("−1.234,5", Fit::Real(-1234.5), Fit::Text),
            ("(1,234.50)", Fit::Text, Fit::Real(-1234.5)),
            ("17-", Fit::Integer(-17), Fit::Integer(-17)),
            ("--17", Fit::Text, Fit::Text),
            ("17", Fit::Integer(17), Fit::Integer(17)),
            // SQLite would make 12.5 of it.
            ("12.5", Fit::Altered, Fit::Real(12.5)),
            ("1234.567", Fit::Altered, Fit::Real(1234.567)),
            ("01.02.2024", Fit::Text, Fit::Text),
            ("1,2,3", Fit::Text, Fit::Text),
            (",5", Fit::Real(0.5), Fit::Text),
            ("1,", Fit::Text, Fit::Text),
            ("0,1234567890123456789", Fit::Text, Fit::Text),
        ] {
            assert_eq!(fit(ImportType::Integer, text, Some(Comma)), comma, "{text}");
            assert_eq!(fit(ImportType::Integer, text, Some(Point)), point, "{text}");
        }
    }

    /// Whatever `fit` lets through, SQLite stores without another digit, and what it calls text stays text.
    #[test]
    fn sqlite_agrees_with_what_becomes_of_a_text() {
        let db = rusqlite::Connection::open_in_memory().unwrap();
        db.execute_batch("CREATE TABLE t (i INTEGER, r REAL, x TEXT)").unwrap();
        let texts = [
            "1",
            "007",
            "+1",
            " 1",
            "1 ",
            "1.5",
            "1.0",
            "1e3",
            "-0",
            "abc",
            "",
            "0x10",
            "1abc",
            "١",
            "\u{a0}1",
            "9223372036854775808",
            "1e400",
            "nan",
            "inf",
            ".5",
            "5.",
            "1_000",
            "--1",
            "e5",
            ".",
            "-",
            "1e",
            "10.357019999999999",
            "0.1234567890123456789",
            "\t7\n",
            "1\u{0}",
            "9007199254740993",
            "1.10",
            "12E4",
            "1.000000000000000056e-01",
            "+1.5",
            "-0.0",
        ];
        for text in texts {
            for (column, kind) in
                [("i", ImportType::Integer), ("r", ImportType::Real), ("x", ImportType::Text)]
            {
                let sql =
                    format!("INSERT INTO t ({column}) VALUES (?1) RETURNING typeof({column})");
                let stored: String = db.query_row(&sql, [text], |row| row.get(0)).unwrap();
                match fit(kind, text, None) {
                    Fit::Text => assert_eq!(stored, "text", "{text:?} in {column}"),
                    Fit::Integer(_) => assert_eq!(stored, "integer", "{text:?} in {column}"),
                    Fit::Real(_) | Fit::Altered => {
                        assert_ne!(stored, "text", "{text:?} in {column}")
                    }
                }
            }
        }
    }

    #[test]
    fn declared_types_are_sqlites_affinities() {
        for (declared, kind) in [
            ("INTEGER", ImportType::Integer),
            ("BIGINT UNSIGNED", ImportType::Integer),
            ("VARCHAR(20)", ImportType::Text),
            ("", ImportType::Text),
            ("BLOB", ImportType::Text),
            ("DOUBLE PRECISION", ImportType::Real),
            ("DECIMAL(10,2)", ImportType::Integer),
            ("CHARINT", ImportType::Integer),
        ] {
            assert_eq!(ImportType::of_declared(declared), kind, "{declared}");
        }
    }
}
