//! Carries the parts of SQLite's own tables that copies keep in their own way: the order and the exact bytes of
//! `sqlite_schema`, and the planner's statistics. Each is read from the source as notes, and written to a plain file.
//!
//! The functions that write need `writable_schema`.

use std::collections::HashMap;

use syncline_base::change::{Decoder, Encoder, Object, ObjectKind, ValueRef};
use syncline_base::error::Result;

use super::notes::Note;
use crate::Encoding;
use crate::sqlite::client::text::has_prefix;
use crate::sqlite::connection::encoding;
use crate::sqlite::raw::{Db, RawStatement};
use crate::sqlite::schema::SchemaEntry;

/// The statistics tables of all versions of SQLite, with their columns.
const STATISTICS: [(&str, &str); 4] = [
    ("sqlite_stat1", "tbl,idx,stat"),
    ("sqlite_stat2", "tbl,idx,sampleno,sample"),
    ("sqlite_stat3", "tbl,idx,neq,nlt,ndlt,sample"),
    ("sqlite_stat4", "tbl,idx,neq,nlt,ndlt,sample"),
];

/// SQLite also loads an entry that was written with its type in capitals, or with blobs for text.
const SCHEMA_ROWS: &str = "SELECT lower(type), CAST(name AS TEXT), CAST(tbl_name AS TEXT), rootpage, \
                           CAST(sql AS TEXT), rowid FROM main.sqlite_schema ORDER BY rowid";

/// An entry's `type`, `name` and `tbl_name`.
type EntryKey<'a> = [&'a str; 3];

const SEQUENCE_TABLE: EntryKey<'static> = ["table", "sqlite_sequence", "sqlite_sequence"];

fn key_of(row: &RawStatement) -> Result<EntryKey<'_>> {
    Ok([row.text(0)?, row.text(1)?, row.text(2)?])
}

pub(super) struct SourceSchema {
    /// In their SQL, U+FFFD replaces bytes that are not UTF-8.
    pub entries: Vec<SchemaEntry>,
    pub bytes: Vec<Note>,
    pub order: Note,
}

pub(super) fn read_schema(source: Db) -> Result<SourceSchema> {
    let is_utf8 = encoding(source)? == Encoding::Utf8;
    let mut entries = Vec::new();
    let mut bytes = Vec::new();
    let mut order = Encoder::default();
    source.query(SCHEMA_ROWS, &[], |row| {
        let [kind, name, table] = key_of(row)?;
        for part in [kind, name, table] {
            order.bytes(part.as_bytes());
        }
        let Some(kind) = ObjectKind::parse(kind).filter(|_| !has_prefix(name, "sqlite_")) else {
            return Ok(());
        };
        if is_utf8 && let Some(original) = row.invalid_text(4) {
            bytes.push(Note::of_bytes(&format!("{} {name}", kind.as_str()), original));
        }
        let sql = row.lossy_text(4).into_owned();
        let object = Object { kind, name: name.into(), table: table.into(), sql };
        entries.push(SchemaEntry { object, root: row.i64(3) });
        Ok(())
    })?;
    Ok(SourceSchema { entries, bytes, order: Note::of_bytes("", &order.0) })
}

pub(super) fn write_bytes(file: Db, note: &Note) -> Result<()> {
    let replaced = String::from_utf8_lossy(note.bytes());
    let sql = "UPDATE main.sqlite_schema SET sql = CAST(?1 AS TEXT) WHERE sql = ?2";
    file.execute(sql, &[ValueRef::Blob(note.bytes()), ValueRef::Text(&replaced)])
}

/// Entries that the source lacks come last. So an index or a trigger still follows its table, as SQLite requires.
pub(super) fn write_order(file: Db, order: &Note) -> Result<()> {
    let mut places = HashMap::new();
    let mut decoder = Decoder(order.bytes());
    while !decoder.is_empty() {
        places.insert([decoder.text()?, decoder.text()?, decoder.text()?], places.len());
    }
    if places.contains_key(&SEQUENCE_TABLE) {
        // The source keeps this table after its last AUTOINCREMENT table is dropped.
        file.execute_batch("CREATE TABLE IF NOT EXISTS sqlite_sequence(name,seq)")?;
    }

    let mut rows = file.query_all(SCHEMA_ROWS, &[], |row| {
        Ok((places.get(&key_of(row)?).copied().unwrap_or(usize::MAX), row.i64(5)))
    })?;
    rows.sort_unstable();
    // Negative rowids keep the new numbers from colliding with the old ones.
    let mut renumber =
        file.prepare("UPDATE main.sqlite_schema SET rowid = -?1 WHERE rowid = ?2")?;
    for (new, (_, old)) in (1..).zip(rows) {
        renumber.execute(&[ValueRef::Integer(new), ValueRef::Integer(old)])?;
    }
    file.execute_batch("UPDATE main.sqlite_schema SET rowid = -rowid")
}

/// The order of these names in `sqlite_sequence`, which shows in a dump.
pub(crate) fn read_sequence_order(source: Db, sorted_names: &[String]) -> Result<Option<Note>> {
    if sorted_names.len() < 2 {
        return Ok(None);
    }
    let mut order = Encoder::default();
    source.query("SELECT name FROM main.sqlite_sequence ORDER BY rowid", &[], |row| {
        let name = row.lossy_text(0).into_owned();
        if sorted_names.binary_search(&name).is_ok() {
            order.bytes(name.as_bytes());
        }
        Ok(())
    })?;
    Ok(Some(Note::of_bytes("", &order.0)))
}

pub(super) fn write_sequence_order(file: Db, order: &Note) -> Result<()> {
    file.execute_batch("UPDATE main.sqlite_sequence SET rowid = -rowid")?;
    let mut move_to_end = file.prepare(
        "UPDATE main.sqlite_sequence SET rowid = 1 + max(0, (SELECT max(rowid) FROM main.sqlite_sequence)) \
         WHERE name = ?1",
    )?;
    let mut decoder = Decoder(order.bytes());
    while !decoder.is_empty() {
        move_to_end.execute(&[ValueRef::Text(decoder.text()?)])?;
    }
    Ok(())
}

/// Leaves out the rows about excluded tables, because samples contain a table's values.
pub(crate) fn read_statistics(source: Db, is_excluded: impl Fn(&str) -> bool) -> Result<Vec<Note>> {
    let mut notes = Vec::new();
    for (table, columns) in STATISTICS {
        let sql = "SELECT group_concat(name) FROM pragma_table_info(?1, 'main')";
        if !source.query_text(sql, &[ValueRef::Text(table)])?.eq_ignore_ascii_case(columns) {
            continue;
        }
        let mut rows = Encoder::default();
        source.query(&format!("SELECT rowid, {columns} FROM main.{table}"), &[], |row| {
            if !is_excluded(&row.lossy_text(1)) {
                for column in 0..row.columns() {
                    rows.value(row.value(column).unwrap_or(ValueRef::Null));
                }
            }
            Ok(())
        })?;
        notes.push(Note::of_bytes(table, &rows.0));
    }
    Ok(notes)
}

/// Replaces the statistics that the copy has gathered.
pub(super) fn write_statistics(file: Db, notes: &[Note]) -> Result<()> {
    for (table, columns) in STATISTICS {
        file.execute_batch(&format!("DROP TABLE IF EXISTS {table}"))?;
        let Some(note) = notes.iter().find(|note| note.name == table) else { continue };
        file.execute_batch(&format!("CREATE TABLE {table}({columns})"))?;
        let width = 1 + columns.split(',').count();
        let values = vec!["?"; width].join(",");
        let mut insert =
            file.prepare(&format!("INSERT INTO {table} (rowid,{columns}) VALUES ({values})"))?;
        let mut decoder = Decoder(note.bytes());
        while !decoder.is_empty() {
            insert.execute(&(0..width).map(|_| decoder.value()).collect::<Result<Vec<_>>>()?)?;
        }
    }
    Ok(())
}

/// Replaces the restored items of `present` with those of `past`, which come last. None if they are equal.
fn mix<T: PartialEq>(
    present: Vec<T>,
    mut past: Vec<T>,
    is_restored: impl Fn(&T) -> bool,
) -> Option<Vec<T>> {
    past.retain(&is_restored);
    let (replaced, kept): (Vec<T>, Vec<T>) = present.into_iter().partition(is_restored);
    (replaced != past).then(|| kept.into_iter().chain(past).collect())
}

/// The texts of a note about an order.
fn names_in(order: &Note) -> Result<Vec<&str>> {
    let mut decoder = Decoder(order.bytes());
    std::iter::from_fn(|| (!decoder.is_empty()).then(|| decoder.text())).collect()
}

fn order_of(names: &[&str]) -> Note {
    let mut order = Encoder::default();
    for name in names {
        order.bytes(name.as_bytes());
    }
    Note::of_bytes("", &order.0)
}

/// The order of `sqlite_schema` after a restore. A restored table's triggers fire in the order that they had.
pub(super) fn mix_order(
    present: &Note,
    past: &Note,
    is_restored: impl Fn(&str) -> bool,
) -> Result<Note> {
    let entries = |order| names_in(order).map(|names| names.as_chunks::<3>().0.to_vec());
    let mixed = mix(entries(present)?, entries(past)?, |[_, _, table]| is_restored(table));
    Ok(mixed.map_or_else(|| present.clone(), |entries| order_of(entries.as_flattened())))
}

/// The order of `sqlite_sequence` after a whole restore. No counter falls, so a table that `counts` keeps a later one.
pub(super) fn mix_sequence_order(
    present: &[Note],
    past: &[Note],
    counts: impl Fn(&str) -> bool,
) -> Result<Option<Note>> {
    let mut names = Vec::new();
    for order in past.iter().chain(present) {
        for name in names_in(order)? {
            if counts(name) && !names.contains(&name) {
                names.push(name);
            }
        }
    }
    Ok((names.len() > 1).then(|| order_of(&names)))
}

/// The statistics after some tables are restored.
pub(super) fn mix_statistics(
    present: &[Note],
    past: &[Note],
    is_restored: impl Fn(&str) -> bool,
) -> Result<Vec<Note>> {
    let mut notes = Vec::new();
    for (table, columns) in STATISTICS {
        let Some(note) = present.iter().find(|it| it.name == table) else { continue };
        let earlier = past.iter().find(|it| it.name == table).map_or(&[][..], Note::bytes);
        let rows = |bytes| statistics_rows(bytes, columns.split(',').count());
        let is_about_restored =
            |row: &Vec<ValueRef<'_>>| matches!(row[0], ValueRef::Text(table) if is_restored(table));
        let Some(mixed) = mix(rows(note.bytes())?, rows(earlier)?, is_about_restored) else {
            notes.push(note.clone());
            continue;
        };
        let mut encoded = Encoder::default();
        for (rowid, row) in (1..).zip(mixed) {
            for value in [ValueRef::Integer(rowid)].into_iter().chain(row) {
                encoded.value(value);
            }
        }
        notes.push(Note::of_bytes(table, &encoded.0));
    }
    Ok(notes)
}

/// Without their rowids.
fn statistics_rows(bytes: &[u8], width: usize) -> Result<Vec<Vec<ValueRef<'_>>>> {
    let mut decoder = Decoder(bytes);
    let mut rows = Vec::new();
    while !decoder.is_empty() {
        decoder.value()?;
        rows.push((0..width).map(|_| decoder.value()).collect::<Result<_>>()?);
    }
    Ok(rows)
}
