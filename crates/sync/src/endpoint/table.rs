//! Tables as an endpoint describes them, and the types that a pair of columns can agree on.

use std::fmt;

use serde::{Deserialize, Serialize};
use syncline_base::error::{Error, Result};
use syncline_base::spelling::is_near_miss;
use syncline_base::{codes, quoting};

/// What a column's values are compared as.
///
/// The comment says what the canonical value is; see [`super::canon`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Type {
    /// Whatever is stored, of whatever class: between two SQLite columns.
    Stored,
    /// A 64-bit integer.
    Integer,
    /// Text of a decimal number without superfluous zeros.
    Decimal {
        /// The column keeps every digit: SQLite's with numeric affinity has doubles. It says what a column is like;
        /// all digits are compared.
        exact: bool,
    },
    /// The same, where one side declares digits after the decimal point and the other may hold doubles: a double counts
    /// as the decimal that it stands for (4.35 + 0.10 is 4.45).
    Fixed {
        /// Digits after the decimal point.
        scale: u32,
    },
    /// A 64-bit float; -0.0 is 0.0, and there is one NaN. `single`: what 32 bits keep is one of these.
    Real {
        /// One side keeps 32 bits.
        single: bool,
    },
    /// Text. `padded`: without the blanks at its end, which one side adds or ignores.
    Text {
        /// One side is a CHAR(n).
        padded: bool,
    },
    /// A blob.
    Bytes,
    /// The integer 0 or 1.
    Boolean,
    /// Text `YYYY-MM-DD HH:MM:SS[.ffffff]`, this many digits at most after the decimal point, zeros at the end left
    /// out. One that was written with a zone is given in UTC.
    Timestamp {
        /// Fractional-second digits.
        digits: u8,
    },
    /// The same, in UTC.
    Timestamptz {
        /// Fractional-second digits.
        digits: u8,
    },
    /// Text `YYYY-MM-DD`.
    Date,
    /// Text `[-]HH:MM:SS[.ffffff]`.
    Time {
        /// Fractional-second digits.
        digits: u8,
    },
    /// Text of 36 characters, in lower case.
    Uuid,
    /// Text of a JSON document with sorted keys, without blanks, and with its numbers as decimals are.
    Json,
    /// A decimal number whose keys are in numeric order: a 64-bit integer where that is possible, and otherwise text.
    /// Columns are only compared as this type; none is described as it.
    Number {
        /// Zeros at the end of the fraction count, because B can keep them.
        keeps_scale: bool,
    },
    /// Like `Json`, but 10.0 is not 10. Columns are only compared as this type; none is described as it.
    Document {
        /// All zeros at the end of a fraction count, because B can keep them.
        keeps_scale: bool,
        /// B stores it as Python spells it. That does not change how it is compared.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        is_python: bool,
    },
}

impl Type {
    /// The `digits` of a time that one side stores as text. It may have any number of them, or Go's name of a zone, and
    /// those beyond the sixth are dropped. Columns are only compared so; none is described so.
    pub(crate) const ANY_DIGITS: u8 = 9;

    /// The fractional-second digits of a timestamp or a time.
    pub(crate) fn digits(self) -> Option<u8> {
        match self {
            Type::Timestamp { digits } | Type::Timestamptz { digits } | Type::Time { digits } => {
                Some(digits)
            }
            _ => None,
        }
    }

    /// Whether times of this type lose their digits beyond the sixth.
    pub(crate) fn truncates(self) -> bool {
        self.digits() == Some(Type::ANY_DIGITS)
    }

    /// What a type means where any word may be declared: SQLite itself looks at parts of the word, and so does this.
    pub(crate) fn meant_by(declared: &str) -> Type {
        let word = declared.to_ascii_uppercase();
        let has = |part: &str| word.contains(part);
        let (size, _) = numbers(declared);
        match () {
            () if word.is_empty() || has("ANY") => Type::Stored,
            () if has("BOOL") => Type::Boolean,
            () if has("TIMESTAMPTZ") || has("WITH TIME ZONE") => Type::Timestamptz { digits: 6 },
            () if has("DATETIME") || has("TIMESTAMP") => Type::Timestamp { digits: 6 },
            () if has("DATE") => Type::Date,
            () if has("UUID") || has("GUID") => Type::Uuid,
            () if has("JSON") => Type::Json,
            // Such as INTEGER_OR_TEXT.
            () if has("INT") && has("TEXT") && has("_OR_") => Type::Stored,
            () if has("INT") && !has("POINT") => Type::Integer,
            () if has("TIME") => Type::Time { digits: 6 },
            // As `--create` declares decimals of more digits than a double has.
            () if has("TEXT DECIMAL") => Type::Decimal { exact: true },
            () if has("CHAR") || has("CLOB") || has("TEXT") => Type::Text { padded: false },
            () if has("BLOB") || has("BINARY") || has("BYTEA") => Type::Bytes,
            () if has("REAL") || has("FLOA") || has("DOUB") => Type::Real { single: false },
            // With numeric affinity SQLite keeps a double, which has any 15 digits; in a column of text, all.
            () if has("DEC") || has("NUM") => {
                Type::Decimal { exact: size.is_some_and(|size| size <= 15) }
            }
            () => Type::Stored,
        }
    }
}

/// The numbers in brackets behind a type.
pub(super) fn numbers(declared: &str) -> (Option<u32>, Option<u32>) {
    let inside = declared.split_once('(').and_then(|(_, rest)| rest.split_once(')'));
    let mut numbers =
        inside.map_or("", |(inside, _)| inside).split(',').map(|n| n.trim().parse().ok());
    (numbers.next().flatten(), numbers.next().flatten())
}

impl fmt::Display for Type {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Type::Stored => f.write_str("as stored"),
            Type::Integer => f.write_str("integer"),
            Type::Decimal { .. } | Type::Fixed { .. } | Type::Number { .. } => {
                f.write_str("decimal")
            }
            Type::Real { single: false } => f.write_str("real"),
            Type::Real { single: true } => f.write_str("real (32 bits)"),
            Type::Text { padded: false } => f.write_str("text"),
            Type::Text { padded: true } => f.write_str("text (blanks at the end ignored)"),
            Type::Bytes => f.write_str("bytes"),
            Type::Boolean => f.write_str("boolean"),
            Type::Timestamp { digits: 6.. } => f.write_str("timestamp"),
            Type::Timestamp { digits } => write!(f, "timestamp ({digits} digits)"),
            Type::Timestamptz { digits: 6.. } => f.write_str("timestamptz"),
            Type::Timestamptz { digits } => write!(f, "timestamptz ({digits} digits)"),
            Type::Date => f.write_str("date"),
            Type::Time { digits: 6.. } => f.write_str("time"),
            Type::Time { digits } => write!(f, "time ({digits} digits)"),
            Type::Uuid => f.write_str("uuid"),
            Type::Json | Type::Document { .. } => f.write_str("json"),
        }
    }
}

/// A column.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Column {
    /// Its name.
    pub name: String,
    /// Its type, as the engine calls it.
    pub declared: String,
    /// The widest type that it holds all of.
    pub kind: Type,
    /// Whether it takes no NULL.
    pub not_null: bool,
    /// The engine computes it: it is neither compared nor written.
    pub generated: bool,
    /// It compares equal what differs in case (or more): see [`super::agree`].
    pub folds_case: bool,
    /// Longest text in characters, or precision of a decimal; for `--create`.
    pub size: Option<u32>,
    /// Digits of a decimal after the decimal point; for `--create`.
    pub scale: Option<u32>,
    /// Set if the endpoint has two forms of its values. A plan chooses one with `is_printed`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub old_form: Option<OldForm>,
}

/// The form in which releases up to 0.5.0 read a column, where the engine's own client prints another.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum OldForm {
    /// Only a gateway or client of 0.5.0 needs it: `inet` as `192.0.2.7/32`.
    Obsolete,
    /// The text as it was written, while printing drops a part: `xml` with its declaration. If this column is B's, both
    /// sides use that form, so that B gives back what it takes.
    Verbatim,
}

/// What happens to children when their parent is deleted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum OnDelete {
    /// The delete is refused.
    Refuse,
    /// Children are deleted or changed too.
    Cascade,
}

/// A reference to another table.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ForeignKey {
    /// Columns of this table.
    pub columns: Vec<String>,
    /// The table that they refer to.
    pub parent: String,
    /// … and its columns.
    pub parent_columns: Vec<String>,
    /// What a delete of the parent does.
    pub on_delete: OnDelete,
}

/// A table.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Table {
    /// Its name; with its schema before it, if that is not the default one.
    pub name: String,
    /// In declared order.
    pub columns: Vec<Column>,
    /// The primary key, or else the narrowest unique key without NULLs; empty: none, and rows are compared as
    /// a multiset.
    pub key: Vec<String>,
    /// All other unique keys.
    pub unique: Vec<Vec<String>>,
    /// References to other tables.
    pub foreign_keys: Vec<ForeignKey>,
    /// Triggers that would run.
    pub triggers: Vec<String>,
    /// About how many rows, if the engine knows without counting.
    pub rows: Option<u64>,
    /// About how many bytes.
    pub bytes: Option<u64>,
    /// The DDL of the table and its unique indexes, in the engine's dialect. Another SQLite file runs SQLite's as it
    /// is; [`super::ddl`] translates for other engines.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub made_by: Vec<String>,
    /// What [`Endpoint::detailed`](super::Endpoint::detailed) adds for `--create`. Before that, only the table of an
    /// extension has any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub details: Option<TableDetails>,
}

/// The parts of a table that only `--create` and the comparison of schemas need.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TableDetails {
    /// The table's plain indexes.
    pub(crate) indexes: Vec<Index>,
    /// Descriptions of features that `--create` never copies, such as inheritance or a partial index.
    pub(crate) unsupported: Vec<String>,
    /// The types of PostgreSQL columns that are not built in.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) types: Vec<UserType>,
    #[serde(default)]
    pub(crate) fidelity: Fidelity,
    /// The names of constraints that B cannot give them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) taken_names: Vec<String>,
    /// The types, collations, functions and attributes that B has refused. `None` if the sync or B's gateway is of 0.5.0,
    /// and cannot try again without one of them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) refused: Option<Vec<String>>,
    /// A PostgreSQL extension owns the table.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_of_extension: bool,
    /// Also the disabled ones. Gateways of 0.5.0 describe none, and have only [`Table::triggers`].
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) triggers: Vec<Trigger>,
    /// Only PostgreSQL's.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) row_security: Option<RowSecurity>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Trigger {
    pub name: String,
    /// When it runs. Only a trigger of the same engine spells that alike.
    pub events: String,
    /// PostgreSQL's statement that disables it, if it runs on a sync's writes and does more than maintain a full-text index.
    pub disable: Option<String>,
    /// The columns that it sets on the application's updates.
    pub on_update: Vec<String>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RowSecurity {
    pub is_enabled: bool,
    /// The table's owner, whom the policies do not bind; `None` if security is forced.
    pub exempt_owner: Option<String>,
    /// Each policy's name, and what follows the table's name in CREATE POLICY.
    pub policies: Vec<(String, String)>,
}

/// How closely a new table follows its source. The sync chooses, and B's endpoint writes the statements.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Fidelity {
    /// Wide types, and keys in byte order, for tables that sites share.
    #[default]
    Shared,
    /// Also the behaviour that any server of B's engine can give.
    Portable,
    /// Also names, collations and user-defined types, which a particular server may refuse.
    Full,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct UserType {
    /// Like a table's name.
    pub name: String,
    /// As [`Column::declared`] has it, without the brackets of an array.
    pub declared: String,
    pub definition: TypeDefinition,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum TypeDefinition {
    /// The labels, in their order.
    Enum(Vec<String>),
    /// The base type, and what follows it in CREATE DOMAIN.
    Domain(String, String),
    /// Any other type. It comes from the extension of the same name, or B must already have it.
    Extension,
}

/// A plain index: a B-tree that is not unique, covers all rows, and has no expressions.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Index {
    pub(crate) name: String,
    pub(crate) columns: Vec<IndexColumn>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct IndexColumn {
    pub name: String,
    pub is_descending: bool,
}

impl Table {
    /// The key, if there is one, and the other unique keys.
    pub(crate) fn keys(&self) -> impl Iterator<Item = &Vec<String>> {
        std::iter::once(&self.key).chain(&self.unique).filter(|key| !key.is_empty())
    }

    pub(crate) fn fidelity(&self) -> Fidelity {
        self.details.as_ref().map_or(Fidelity::Shared, |details| details.fidelity)
    }

    /// Whether the copy may get what B might refuse, because the sync can then do without just that.
    pub(crate) fn is_negotiable(&self) -> bool {
        self.details.as_ref().is_some_and(|details| details.refused.is_some())
    }

    pub(crate) fn is_refused(&self, feature: &str) -> bool {
        match self.details.as_ref().and_then(|details| details.refused.as_ref()) {
            Some(refused) => refused.iter().any(|it| it == feature),
            // Release 0.5.0 leaves these out.
            None => {
                ["INVISIBLE", "uuidv", "uuid_extract_"].iter().any(|it| feature.starts_with(it))
            }
        }
    }

    /// Whether a copy in the same engine gets this type or collation, which a particular server may lack.
    pub(crate) fn keeps(&self, feature: &str) -> bool {
        self.fidelity() == Fidelity::Full && !self.is_refused(feature)
    }

    pub(crate) fn is_of_extension(&self) -> bool {
        self.details.as_ref().is_some_and(|details| details.is_of_extension)
    }

    /// The names of the enabled triggers that Syncline has not made.
    pub(crate) fn user_triggers(&self) -> impl Iterator<Item = &String> {
        self.triggers.iter().filter(|name| !name.starts_with("_syncline_"))
    }

    pub(crate) fn described_triggers(&self) -> &[Trigger] {
        self.details.as_ref().map_or(&[], |details| &details.triggers)
    }

    /// The plain indexes, if the table has its details.
    pub(crate) fn indexes(&self) -> &[Index] {
        self.details.as_ref().map_or(&[], |details| &details.indexes)
    }

    /// The column of this name; if there is none, one whose name differs in case only.
    pub fn column(&self, name: &str) -> Option<&Column> {
        let names: Vec<&str> = self.columns.iter().map(|column| &*column.name).collect();
        self.columns.iter().find(|column| is_meant(name, &column.name, &names))
    }
}

/// Whether a name from the user selects this one: by exact match, or ignoring case if no name matches exactly.
pub fn is_meant(written: &str, name: &str, names: &[&str]) -> bool {
    written == name || written.eq_ignore_ascii_case(name) && !names.contains(&written)
}

/// Refuses a `name` in `option` that no table has, if it probably means one of `tables`, which would then meet that `fate`.
/// Other unknown names only get a warning, because one script may serve databases with different tables.
pub fn refuse_near_miss(option: &str, name: &str, tables: &[&str], fate: &str) -> Result<()> {
    let Some(table) = tables.iter().find(|table| is_near_miss(name, table)) else { return Ok(()) };
    let what = format!(
        "{option} names the table {name}, which does not exist, and {table} would be {fate}"
    );
    let name = quoting::command("{}", &[&quoting::list([table])]);
    Err(Error::invalid(codes::NO_SUCH_TABLE, what)
        .hint(format!("write {name} if you mean that table, or remove the name from {option}")))
}

/// For each name of A its counterpart among those of B: the one that is spelled so, or else one that differs in case
/// only and has no counterpart of its own.
pub(crate) fn paired_names(a: &[&str], b: &[&str]) -> Vec<Option<usize>> {
    let mut pairs: Vec<_> = a.iter().map(|name| b.iter().position(|n| n == name)).collect();
    for (at, name) in a.iter().enumerate() {
        if pairs[at].is_none() {
            let is_free = |place: &usize| !pairs.contains(&Some(*place));
            let mut alike = (0..b.len()).filter(|place| b[*place].eq_ignore_ascii_case(name));
            pairs[at] = alike.find(is_free);
        }
    }
    pairs
}

/// Quoted names, separated by commas.
pub(super) fn list(names: &[String]) -> String {
    names.iter().map(|name| syncline_base::change::quoted(name)).collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_find_those_that_are_spelled_alike_first() {
        let pairs = paired_names(&["Users", "users", "Id", "gone"], &["users", "ID", "id", "more"]);
        assert_eq!(pairs, [None, Some(0), Some(1), None]);
        let meant = |written| ["Users", "users"].map(|n| is_meant(written, n, &["Users", "users"]));
        assert_eq!(meant("users"), [false, true]);
        assert_eq!(meant("USERS"), [true, true]);
        assert_eq!(meant("user"), [false, false]);
    }
}
