//! Values for columns that a PostgreSQL server holds in types of its own.

use super::Grammar;
use super::values::BLOBS;

/// Declared types; the first that a type's name contains decides its values.
const VALUES: [(&str, &[&str]); 14] = [
    (
        "UUID",
        &[
            "'0e37df36-f698-41e6-8dd4-cb9ced3df976'",
            "'00000000-0000-0000-0000-000000000000'",
            "'0E37DF36-f698-41e6-8dd4-cb9ced3df976'",
        ],
    ),
    (
        "TIMESTAMP",
        &[
            "'2024-05-31 12:30:00.25'",
            "'infinity'",
            "datetime('2020-01-01')",
            "'0001-01-01 00:00:00'",
            "'9999-12-31 23:59:59.999999'",
        ],
    ),
    (
        "JSONB",
        &[
            "'{\"b\": [1, 2.50], \"aa\": null}'",
            "'1'",
            "'null'",
            "'[]'",
            "'\"é\"'",
            "'{\"b\":1}'",
            "'[1.0]'",
            "'[1.00]'",
        ],
    ),
    (
        "JSON",
        &[
            "'{\"b\":[1,2.50]}'",
            "' [1, 2] '",
            "'null'",
            "'\"x\"'",
            "'{\"a\":1,\"a\":2}'",
            "'[1e400]'",
            "'[\"a\\u0000b\"]'",
            "'[1'",
        ],
    ),
    ("CHAR(3)", &["'abc'", "'ab '", "'   '", "'äöü'", "'ab'"]),
    (
        "FLOAT4",
        &[
            "0.5",
            "1",
            "0.10000000149011612",
            "-2.0",
            "3.4028234663852886e38",
            "0.1",
            "1.401298464324817e-45",
        ],
    ),
    ("BOOL", &["0", "1", "TRUE", "FALSE", "2"]),
    ("INT2", &["0", "1", "-1", "32767", "-32768", "32768", "7"]),
    ("INT4", &["0", "1", "-1", "2147483647", "-2147483648", "2147483648", "7"]),
    ("DECIMAL(5", &["1.25", "1", "999.99", "-0.01", "1000", "0.125", "100", "0.5", "0.07"]),
    ("NUMERIC", &NUMBERS),
    ("DECIMAL", &NUMBERS),
    ("DATE", &["'2024-05-31'", "'x'", "''", "date('2020-01-01')"]),
    ("BYTEA", &BLOBS),
];
const NUMBERS: [&str; 12] = [
    "1.25",
    "1",
    "1e15",
    "12345678901234567890",
    "0.1",
    "1e-7",
    "-3",
    "100",
    "9007199254740993",
    "0.30000000000000004",
    "1e300",
    "123456.789",
];
/// Those that are special in the text form of COPY, too.
const TEXTS: [&str; 32] = [
    "''",
    "'a'",
    "'A'",
    "'b'",
    "'B'",
    "'a '",
    "' a'",
    "'abc'",
    "'Abc'",
    "'ä'",
    "'1'",
    "'1.0'",
    "' 12 '",
    "'it''s'",
    "'😀'",
    "'x'",
    "'y'",
    "'hello'",
    "'\\'",
    "'a\nb'",
    "char(9)",
    "char(8)",
    "char(127)",
    "'\\N'",
    "'\\x41'",
    "'\\.'",
    "'é'",
    "'NULL'",
    "char(13) || char(10)",
    "char(65534)",
    "'\"'",
    "'{}'",
];
const UNFIT: [&str; 5] = ["'x'", "1", "1.5", "x'00'", "char(0)"];

impl Grammar {
    /// Mostly what the column can hold there.
    pub(super) fn postgres_literal(&mut self, kind: &str) -> String {
        if self.hits(0.06) {
            return "NULL".into();
        }
        if self.hits(0.04) {
            return self.one(&UNFIT);
        }
        let kind = kind.to_uppercase();
        let has = |words: &[&str]| words.iter().any(|word| kind.contains(word));
        if let Some((_, values)) = VALUES.iter().find(|(word, _)| kind.contains(word)) {
            return self.one(values);
        }
        if has(&["INT"]) {
            return self.integer(0.7);
        }
        if has(&["REAL", "FLOA", "DOUB"]) {
            return self.real(0.7);
        }
        if has(&["BLOB"]) { self.one(&BLOBS) } else { self.one(&TEXTS) }
    }
}
