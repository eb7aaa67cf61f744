//! The column types of Django, whose queries need other types in each engine.
//!
//! ```text
//!                           SQLite              MySQL       MariaDB     PostgreSQL
//!   UUIDField               char(32)            char(32)    uuid        uuid
//!   GenericIPAddressField   char(39)            char(39)    char(39)    inet
//!   DateTimeField           datetime            datetime    datetime    timestamptz
//!   DurationField           bigint              bigint      bigint      interval
//!   JSONField               text, JSON_VALID    json        json        jsonb
//! ```
//!
//! A custom field may be a `char` too, so its values decide. Nothing tells a duration's `bigint` from any other.

use super::super::{Engine, Table, Type};

/// A database with this table is Django's.
pub(crate) const MIGRATIONS: &str = "django_migrations";

/// Describes the columns so that their copies get Django's types. Returns a note on what the user must check.
pub(crate) fn adapt(tables: &mut [Table], from: Engine, to: Engine) -> Option<String> {
    if from == to && to != Engine::Mysql {
        return None;
    }
    let mut bigints = Vec::new();
    for table in tables {
        let ddl = table.made_by.concat();
        for column in &mut table.columns {
            let is_key = table.key.contains(&column.name)
                || table.foreign_keys.iter().any(|key| key.columns.contains(&column.name));
            match column.kind {
                Type::Uuid => {
                    column.size = Some(32);
                    column.declared.clear();
                }
                _ if column.declared == "interval" => column.kind = Type::Integer,
                _ if ddl.contains(&format!("JSON_VALID(\"{}\")", column.name)) => {
                    column.kind = Type::Json;
                }
                _ if to != Engine::Postgres => {}
                Type::Timestamp { digits } => column.kind = Type::Timestamptz { digits },
                Type::Integer
                    if !is_key && matches!(&*column.declared, "bigint" | "bigint(20)") =>
                {
                    bigints.push(format!("{}.{}", table.name, column.name));
                }
                _ => {}
            }
        }
    }
    (!bigints.is_empty()).then(|| {
        format!(
            "a DurationField looks like a BigIntegerField in A; if one of {} is a duration, run in B: \
             ALTER TABLE … ALTER COLUMN c TYPE interval USING c * interval '1 microsecond'",
            bigints.join(", ")
        )
    })
}

/// A canonical document as Python's `json.dumps` writes it. In SQLite and MariaDB, Django compares documents as text.
pub(crate) fn json_text(document: &str) -> String {
    let (mut text, mut is_quoted, mut is_escaped) = (String::new(), false, false);
    for character in document.chars() {
        match character {
            ',' | ':' if !is_quoted => text.extend([character, ' ']),
            ..='~' => text.push(character),
            _ => {
                let units = character.encode_utf16(&mut [0; 2]).to_vec();
                text.extend(units.iter().map(|unit| format!("\\u{unit:04x}")));
            }
        }
        is_quoted ^= character == '"' && !is_escaped;
        is_escaped = character == '\\' && !is_escaped;
    }
    text
}
