//! Types as the server declares them, and what they mean.
//!
//! A plan's columns carry the declared type with its collation, `varchar(20) COLLATE utf8mb4_bin`, so that the
//! catalogue need not be queried again: it tells how the column sorts, and what it takes for equal.
//!
//! Left out: what is inside geometries. They are compared as the bytes that the server stores.

use crate::endpoint::Type;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Declared<'a> {
    /// Its first word, in lower case as the server writes it.
    pub word: &'a str,
    /// The number in brackets.
    pub size: Option<u32>,
    /// The second number in brackets.
    pub scale: Option<u32>,
    pub is_unsigned: bool,
    pub collation: Option<&'a str>,
}

impl<'a> Declared<'a> {
    pub fn of(text: &'a str) -> Declared<'a> {
        let (head, collation) = match text.rsplit_once(" COLLATE ") {
            Some((head, collation)) => (head, Some(collation)),
            None => (text, None),
        };
        let end = head.find(|c: char| !c.is_ascii_alphanumeric()).unwrap_or(head.len());
        let (word, rest) = head.split_at(end);
        let inside = rest.strip_prefix('(').and_then(|rest| rest.split_once(')'));
        let mut numbers =
            inside.map_or("", |(inside, _)| inside).split(',').map(|n| n.parse().ok());
        Declared {
            word,
            size: numbers.next().flatten(),
            scale: numbers.next().flatten(),
            is_unsigned: rest.contains(" unsigned"),
            collation,
        }
    }

    pub fn is_integer(&self) -> bool {
        matches!(self.word, "tinyint" | "smallint" | "mediumint" | "int" | "bigint" | "year")
    }

    pub fn is_text(&self) -> bool {
        matches!(
            self.word,
            "char" | "varchar" | "tinytext" | "text" | "mediumtext" | "longtext" | "enum" | "set"
        )
    }

    pub fn holds_bytes(&self) -> bool {
        matches!(
            self.word,
            "binary" | "varbinary" | "tinyblob" | "blob" | "mediumblob" | "longblob"
        )
    }

    /// Whether texts sort by their UTF-8 bytes, those with blanks at their end, too.
    pub fn is_exact(&self) -> bool {
        matches!(
            self.collation,
            Some(
                "utf8mb4_nopad_bin"
                    | "utf8mb3_nopad_bin"
                    | "utf8_nopad_bin"
                    | "ascii_nopad_bin"
                    | "utf8mb4_0900_bin"
            )
        ) && !matches!(self.word, "enum" | "set")
    }

    /// The widest type that the column holds all of.
    pub fn kind(&self) -> Type {
        let digits = self.size.unwrap_or(0).min(6) as u8;
        match self.word {
            // One half of its numbers is no 64-bit integer.
            "bigint" if self.is_unsigned => Type::Decimal { exact: true },
            "bit" => match self.size {
                None | Some(1) => Type::Boolean,
                Some(64) => Type::Decimal { exact: true },
                _ => Type::Integer,
            },
            "decimal" => Type::Decimal { exact: true },
            "float" => Type::Real { single: true },
            "double" => Type::Real { single: false },
            "char" => Type::Text { padded: true },
            "date" => Type::Date,
            "time" => Type::Time { digits },
            "datetime" => Type::Timestamp { digits },
            "timestamp" => Type::Timestamptz { digits },
            "uuid" => Type::Uuid,
            "json" => Type::Json,
            "inet4" | "inet6" => Type::Text { padded: false },
            _ if self.is_integer() => Type::Integer,
            _ if self.is_text() => Type::Text { padded: false },
            _ => Type::Bytes,
        }
    }
}

/// What tables that are made here can have.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Dialect {
    /// The collation that keeps apart all texts that differ.
    pub exact: &'static str,
    /// Whether there is a type for UUIDs.
    pub has_uuid: bool,
}

impl Dialect {
    pub fn of(is_maria: bool, version: (u16, u16, u16)) -> Dialect {
        let exact = match is_maria {
            true if version >= (10, 2, 2) => "utf8mb4_nopad_bin",
            false if version >= (8, 0, 17) => "utf8mb4_0900_bin",
            _ => "utf8mb4_bin",
        };
        Dialect { exact, has_uuid: is_maria && version >= (10, 7, 0) }
    }

    /// Whether a default may be computed.
    pub fn computes(self) -> bool {
        self.exact != "utf8mb4_bin"
    }

    /// A collation that this server has, too, and that takes the same texts for equal.
    pub fn collation_like(self, other: &str) -> &str {
        const OF_ALL: [&str; 5] =
            ["_general_ci", "_unicode_ci", "_unicode_520_ci", "_swedish_ci", "_bin"];
        const FAMILIES: [&str; 3] = ["_0900_", "_nopad_", "_uca1400_"];
        let is_common = ["utf8mb4_", "latin1_", "ascii_"].iter().any(|set| other.starts_with(set))
            && OF_ALL.iter().any(|end| other.ends_with(end));
        let family = FAMILIES.into_iter().find(|family| other.contains(family));
        match family {
            Some(family) if self.exact.contains(family) => other,
            None if is_common => other,
            _ if other.ends_with("_ci") => "utf8mb4_unicode_520_ci",
            _ => self.exact,
        }
    }
}

/// Whether values of this type lie outside of their row, and have no plain default.
pub(super) fn is_long(declared: &str) -> bool {
    let word = declared.split([' ', '(']).next().unwrap_or_default().to_ascii_lowercase();
    word.ends_with("text") || word.ends_with("blob") || word == "json"
}

pub(super) fn quoted(name: &str) -> String {
    format!("`{}`", name.replace('`', "``"))
}

/// A hint for a statement that locks rows of this table. MySQL would rather scan a table that it believes to be small,
/// and so lock rows that the statement does not mean, such as those of other sites.
pub(super) fn index_hint(table: &str) -> String {
    if table.contains("*/") { String::new() } else { format!("/*+ INDEX({}) */ ", quoted(table)) }
}

pub(super) fn list<'a>(names: impl IntoIterator<Item = &'a String>) -> String {
    names.into_iter().map(|name| quoted(name)).collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn declared_types_are_taken_apart() {
        let of = Declared::of;
        let unsigned = of("bigint(20) unsigned zerofill");
        assert_eq!(
            (unsigned.word, unsigned.size, unsigned.is_unsigned),
            ("bigint", Some(20), true)
        );
        let set = of("enum('a','b (1) unsigned COLLATE x') COLLATE utf8mb4_general_ci");
        assert_eq!((set.word, set.size, set.collation), ("enum", None, Some("utf8mb4_general_ci")));
        assert_eq!((of("decimal(10,3)").size, of("decimal(10,3)").scale), (Some(10), Some(3)));
        for (declared, kind) in [
            // BOOLEAN is only another name for it, and it holds a 5.
            ("tinyint(1)", Type::Integer),
            ("tinyint(1) unsigned", Type::Integer),
            ("bigint unsigned", Type::Decimal { exact: true }),
            ("bit(1)", Type::Boolean),
            ("bit(63)", Type::Integer),
            ("bit(64)", Type::Decimal { exact: true }),
            ("datetime", Type::Timestamp { digits: 0 }),
            ("timestamp(3)", Type::Timestamptz { digits: 3 }),
            ("year(4)", Type::Integer),
            ("point", Type::Bytes),
        ] {
            assert_eq!(of(declared).kind(), kind, "{declared}");
        }
    }

    #[test]
    fn collations_of_another_server_are_kept_or_replaced_by_their_like() {
        let (mysql, maria) = (Dialect::of(false, (8, 4, 0)), Dialect::of(true, (10, 11, 0)));
        for (other, of_mysql, of_maria) in [
            ("utf8mb4_general_ci", "utf8mb4_general_ci", "utf8mb4_general_ci"),
            ("latin1_swedish_ci", "latin1_swedish_ci", "latin1_swedish_ci"),
            ("utf8mb4_0900_ai_ci", "utf8mb4_0900_ai_ci", "utf8mb4_unicode_520_ci"),
            ("utf8mb4_uca1400_ai_ci", "utf8mb4_unicode_520_ci", "utf8mb4_unicode_520_ci"),
            ("utf8mb4_nopad_bin", "utf8mb4_0900_bin", "utf8mb4_nopad_bin"),
            ("cp1251_bin", "utf8mb4_0900_bin", "utf8mb4_nopad_bin"),
        ] {
            assert_eq!(mysql.collation_like(other), of_mysql, "{other}");
            assert_eq!(maria.collation_like(other), of_maria, "{other}");
        }
    }

    #[test]
    fn the_collation_is_one_that_the_server_has() {
        assert_eq!(Dialect::of(true, (10, 11, 19)).exact, "utf8mb4_nopad_bin");
        assert_eq!(Dialect::of(false, (8, 4, 0)).exact, "utf8mb4_0900_bin");
        assert_eq!(Dialect::of(false, (5, 7, 44)).exact, "utf8mb4_bin");
    }
}
