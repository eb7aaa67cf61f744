//! Values that are likely to be stored, hashed or compared wrongly.

use super::Grammar;

pub const INTEGERS: [&str; 22] = [
    "0",
    "1",
    "-1",
    "2",
    "3",
    "4",
    "5",
    "7",
    "10",
    "42",
    "100",
    "2147483647",
    "2147483648",
    "-2147483648",
    "140737488355327",
    "140737488355328",
    "-140737488355329",
    "9007199254740991",
    "9007199254740992",
    "9007199254740993",
    "4611686018427387904",
    "-9223372036854775807",
];
pub const REALS: [&str; 21] = [
    "0.0",
    "1.0",
    "-1.0",
    "1.5",
    "0.1",
    "2.0",
    "1e3",
    "1e10",
    "1e15",
    "1e18",
    "9007199254740993.0",
    "9.2233720368547758e18",
    "1e19",
    "1.7e308",
    "9e999",
    "-9e999",
    "4.9e-324",
    "140737488355328.0",
    "(0.0*-1.0)",
    "0.30000000000000004",
    "(0.1+0.2)",
];
const TEXTS: [&str; 38] = [
    "''",
    "'a'",
    "'A'",
    "'b'",
    "'B'",
    "'a '",
    "' a'",
    "'abc'",
    "'ABC'",
    "'Abc'",
    "'ä'",
    "'Ä'",
    "'1'",
    "'1.0'",
    "'01'",
    "'1e3'",
    "' 12 '",
    "'0x10'",
    "'9223372036854775808'",
    "'-0'",
    "'NULL'",
    "'it''s'",
    "CAST(x'6100620063' AS TEXT)",
    "'😀'",
    "'x'",
    "'y'",
    "'hello world'",
    "'{\"a\":[1,2,{\"b\":null}]}'",
    "'é'",
    "'e' || char(769)",
    "char(0)",
    "'true'",
    "'12abc'",
    "'+5'",
    "'1_000'",
    "'1e400'",
    "'Infinity'",
    "'  '",
];
pub const BLOBS: [&str; 8] =
    ["x''", "x'00'", "x'ff'", "x'616263'", "x'61'", "zeroblob(5)", "zeroblob(0)", "x'0001feff'"];
const BIG: [&str; 6] = [
    "zeroblob(70000)",
    "zeroblob(1200000)",
    "replace(hex(zeroblob(20000)),'0','ab')",
    "CAST(zeroblob(100000) AS TEXT)",
    "x'01' || zeroblob(10)",
    "replace(hex(zeroblob(60000)),'00','é')",
];
const NOT_UTF8: &str = "CAST(x'41ff42' AS TEXT)";

impl Grammar {
    /// A value, mostly one that fits a column of this type; "" fits any.
    pub(super) fn literal(&mut self, kind: &str) -> String {
        if self.on_postgres {
            return self.postgres_literal(kind);
        }
        let drawn = self.dice.unit();
        let fitting = if kind.is_empty() || drawn >= 0.75 { None } else { self.fitting(kind) };
        fitting.unwrap_or_else(|| self.any_literal(drawn))
    }

    fn fitting(&mut self, kind: &str) -> Option<String> {
        let kind = kind.to_uppercase();
        let has = |words: &[&str]| words.iter().any(|word| kind.contains(word));
        if has(&["INT", "BOOL"]) {
            return Some(self.integer(0.8));
        }
        if has(&["CHAR", "TEXT", "CLOB"]) {
            return Some(self.text());
        }
        if has(&["BLOB"]) && !has(&["REAL"]) {
            return Some(self.one(&BLOBS));
        }
        has(&["REAL", "FLOA", "DOUB"]).then(|| self.real(0.6))
    }

    /// `drawn` is from 0 to 1.
    fn any_literal(&mut self, drawn: f64) -> String {
        let big = 0.88 + 0.01 * self.taste.big_values;
        match drawn {
            d if d < 0.3 => self.integer(0.7),
            d if d < 0.45 => self.one(&REALS),
            d if d < 0.78 => self.text(),
            d if d < 0.88 => self.one(&BLOBS),
            d if d < big => self.one(&BIG),
            d if d > 0.995 => NOT_UTF8.into(),
            _ => "NULL".into(),
        }
    }

    pub(super) fn text(&mut self) -> String {
        self.one(&TEXTS)
    }

    /// Small ones with this probability.
    pub(super) fn integer(&mut self, small: f64) -> String {
        if self.hits(small) { self.one(&INTEGERS[..11]) } else { self.one(&INTEGERS) }
    }

    /// With a fraction or exponent with this probability, else written as an integer.
    pub(super) fn real(&mut self, written_so: f64) -> String {
        if self.hits(written_so) { self.one(&REALS) } else { self.one(&INTEGERS) }
    }
}
