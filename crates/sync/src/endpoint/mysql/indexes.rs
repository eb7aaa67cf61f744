//! Describes and creates indexes that are not unique, and describes triggers.

use syncline_base::codes;
use syncline_base::error::{Error, Result};

use super::catalogue;
use super::declared::{Declared, is_long, quoted};
use super::session::MysqlSession;
use crate::endpoint::ddl::OWN_DDL;
use crate::endpoint::table::{Index, IndexColumn, TableDetails, Trigger};
use crate::endpoint::{Column, Table, Type};

/// The longest index entry has 3072 bytes, and a character up to four.
const ENTRY_CHARACTERS: u32 = 3072 / 4;
/// A number, a time or a UUID needs no more space than this many characters.
const FIXED_CHARACTERS: u32 = 9;
/// The prefix that is indexed if a whole value does not fit.
const MAX_PREFIX_CHARACTERS: u32 = 255;

const INDEXES: &str = "SELECT index_name, column_name, collation, sub_part, index_type \
    FROM information_schema.statistics WHERE table_schema = DATABASE() AND table_name = ? AND non_unique = 1 \
    ORDER BY index_name, seq_in_index";

const TRIGGERS: &str = "SELECT trigger_name, concat(action_timing, ' ', event_manipulation) \
    FROM information_schema.triggers WHERE event_object_schema = DATABASE() AND event_object_table = ? ORDER BY 1";

/// The table's indexes. Each comes with the reason why it is not plain, if there is one.
fn indexes(session: &mut MysqlSession, table: &str) -> Result<Vec<(Index, Option<String>)>> {
    let mut indexes = Vec::new();
    for lines in session.texts(INDEXES, &[table])?.chunk_by(|a, b| a[0] == b[0]) {
        let column = |line: &Vec<Option<String>>| IndexColumn {
            name: line[1].clone().unwrap_or_default(),
            is_descending: line[2].as_deref() == Some("D"),
        };
        let kind = match lines[0][4].as_deref() {
            Some(kind @ ("FULLTEXT" | "SPATIAL" | "VECTOR")) => Some(kind),
            _ if lines.iter().any(|line| line[1].is_none()) => Some("expression"),
            _ if lines.iter().any(|line| line[3].is_some()) => Some("prefix"),
            _ => None,
        };
        let name = lines[0][0].clone().unwrap_or_default();
        indexes.push((
            Index { name, columns: lines.iter().map(column).collect() },
            kind.map(String::from),
        ));
    }
    Ok(indexes)
}

pub(super) fn details(session: &mut MysqlSession, table: &str) -> Result<TableDetails> {
    let mut details = TableDetails::default();
    for (index, kind) in indexes(session, table)? {
        match kind {
            Some(kind) => details.unsupported.push(format!("the {kind} index {}", index.name)),
            None => details.indexes.push(index),
        }
    }
    for line in session.texts(TRIGGERS, &[table])? {
        let [name, events] = [0, 1].map(|at| line[at].clone().unwrap_or_default());
        details.triggers.push(Trigger { name, events, disable: None, on_update: Vec::new() });
    }
    Ok(details)
}

pub(super) fn add(session: &mut MysqlSession, table: &str, index: &Index) -> Result<()> {
    if indexes(session, table)?.iter().any(|(other, _)| other.columns == index.columns) {
        return Ok(());
    }
    let Some(table) = catalogue::tables(session)?.into_iter().find(|other| other.name == table)
    else {
        return Err(Error::invalid(codes::MISSING_TABLE, format!("there is no table {table}"))
            .hint("run the same command again"));
    };
    let clause = index_clause(&table, index, |column| column.declared.clone());
    session.run(&format!("{OWN_DDL}ALTER TABLE {} ADD {clause}", quoted(&table.name)))
}

/// The INDEX clause of CREATE TABLE or ALTER TABLE. Of a column that is too long for an index, it covers a prefix.
pub(super) fn index_clause(
    table: &Table,
    index: &Index,
    type_of: impl Fn(&Column) -> String,
) -> String {
    let limit = characters_per_column(table, &index.column_names());
    let is_too_long = |column: &Column| {
        let declared = type_of(column);
        is_long(&declared) || has_length(column) && Declared::of(&declared).size > Some(limit)
    };
    let part = |part: &IndexColumn| {
        let prefix = match table.column(&part.name).is_some_and(is_too_long) {
            true => format!("({})", limit.min(MAX_PREFIX_CHARACTERS)),
            false => String::new(),
        };
        format!("{}{prefix}{}", quoted(&part.name), part.direction())
    };
    let parts: Vec<String> = index.columns.iter().map(part).collect();
    format!("INDEX {} ({})", quoted(&index.name), parts.join(", "))
}

/// How long each text column may be in an index on these columns.
pub(super) fn characters_per_column(table: &Table, names: &[String]) -> u32 {
    let texts =
        names.iter().filter(|name| table.column(name).is_some_and(has_length)).count() as u32;
    let fixed = (names.len() as u32 - texts).saturating_mul(FIXED_CHARACTERS);
    (ENTRY_CHARACTERS.saturating_sub(fixed) / texts.max(1)).max(1)
}

fn has_length(column: &Column) -> bool {
    matches!(column.kind, Type::Text { .. } | Type::Stored | Type::Bytes | Type::Json)
}
