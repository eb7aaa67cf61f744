//! Stores the update of a row with large values as a patch against that row.
//!
//! An update has the whole row before it, and each changed value whole. But a restore applies commits in order, so its
//! copy has that row already. A patch therefore holds only:
//!
//! - an *outline*: an update that has the row's small values, and the lengths of its large ones. It finds the row;
//! - the original entry, compressed against the outline and the row's large values.
//!
//! A patch is a part of its own, so the store has applied all earlier entries when it asks for that part. It gets the
//! original entry, and checks the commit's chain and digest as usual. No segment depends on another.
//!
//! # What is left out
//!
//! Inserts and deletes are stored whole, and so is a `REPLACE`. The writer does not know a table's key. If that is a large
//! value, a restore scans the rows that match the rest of the key.

use std::borrow::Cow;

use syncline_base::change::layout::is_system_table;
use syncline_base::change::{
    BodyReader, BodyWriter, Change, Decoder, Encoder, Op, RowChange, ValueRef, Version, quoted,
    rowid_name,
};
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_store::sqlite::Db;
use zstd::zstd_safe::{self, CCtx, CParameter, DCtx, SafeResult};

/// A smaller value is stored whole, and its segment's compression finds what it repeats.
const LARGE_VALUE_BYTES: usize = 16 << 10;
/// The first byte of a patch. No entry of a body begins with it.
const PATCH: u8 = 0;
/// The first byte of the entry that declares a table.
const TABLE: u8 = 1;
/// Reaches over the largest row.
const WINDOW_LOG: u32 = 30;

pub(super) fn is_patch(part: &[u8]) -> bool {
    part.first() == Some(&PATCH)
}

/// Cuts a body or a part into patches, and the entries between them. `reader` has read the commit's earlier parts.
pub(super) fn split<'a>(reader: &mut BodyReader, body: &'a [u8]) -> Result<Vec<Cow<'a, [u8]>>> {
    let mut parts = Vec::new();
    let mut decoder = Decoder(body);
    // The bytes before `taken` are in `parts`.
    let mut taken = 0;
    let mut end = 0;
    while let Some(change) = reader.next(&mut decoder)? {
        let start = std::mem::replace(&mut end, body.len() - decoder.0.len());
        let Change::Row(row) = change else { continue };
        // A restore of several databases reads the rows of Syncline's own tables without a copy.
        if row.op != Op::Update
            || end - start < LARGE_VALUE_BYTES
            || is_system_table(&reader.table(row.table).name)
        {
            continue;
        }
        let entry = without_declarations(&body[start..end])?;
        let Some(patch) = patch_for(&row, entry)? else { continue };
        let between = &body[taken..end - entry.len()];
        if !between.is_empty() {
            parts.push(between.into());
        }
        parts.push(patch.into());
        taken = end;
    }
    if taken < body.len() || parts.is_empty() {
        parts.push(body[taken..].into());
    }
    Ok(parts)
}

/// [`BodyReader::next`] reads an entry together with the tables that are declared before it.
fn without_declarations(entries: &[u8]) -> Result<&[u8]> {
    let mut decoder = Decoder(entries);
    while decoder.0.first() == Some(&TABLE) {
        decoder.u8()?;
        decoder.text()?;
        decoder.u8()?;
    }
    Ok(decoder.0)
}

/// None if the row had no large value before the update.
fn patch_for(row: &RowChange<'_>, entry: &[u8]) -> Result<Option<Vec<u8>>> {
    let mut before = Vec::new();
    row.values(&mut before, &mut Vec::new())?;
    let mut lengths = before.clone();
    let mut large = Vec::new();
    for (value, length) in before.iter_mut().zip(&mut lengths) {
        if value.payload_bytes() >= LARGE_VALUE_BYTES {
            *length = ValueRef::Integer(value.payload_bytes() as i64);
            large.push(std::mem::replace(value, ValueRef::Null));
        }
    }
    if large.is_empty() {
        return Ok(None);
    }

    let rowid = row.before.and_then(|image| image.rowid);
    let mut outline = BodyWriter::default();
    outline.update(row.table, rowid.map(|it| (it, it)), &before, &lengths);
    let outline = outline.0.0;
    let mut frame = Vec::with_capacity(zstd_safe::compress_bound(entry.len()));
    compress(&prefix(&outline, &large), entry, &mut frame).map_err(|code| {
        let message = format!("a row cannot be compressed: {}", zstd_safe::get_error_name(code));
        Error::unavailable(codes::SCRATCH_FAILED, message).hint("give this process more memory")
    })?;

    let mut patch = Encoder(vec![PATCH]);
    patch.bytes(&outline);
    patch.0.extend_from_slice(&frame);
    Ok(Some(patch.0))
}

/// What an entry is compressed against.
fn prefix(outline: &[u8], large: &[ValueRef<'_>]) -> Vec<u8> {
    let mut prefix = Encoder(outline.to_vec());
    for value in large {
        prefix.value(*value);
    }
    prefix.0
}

fn compress(prefix: &[u8], entry: &[u8], frame: &mut Vec<u8>) -> SafeResult {
    let mut context = CCtx::create();
    context.set_parameter(CParameter::WindowLog(WINDOW_LOG))?;
    context.set_parameter(CParameter::EnableLongDistanceMatching(true))?;
    context.set_parameter(CParameter::ChecksumFlag(true))?;
    context.ref_prefix(prefix)?;
    context.compress2(frame, entry)
}

/// None if the frame is damaged, or was made against another prefix.
fn decompress(prefix: &[u8], frame: &[u8]) -> Option<Vec<u8>> {
    let length = zstd_safe::get_frame_content_size(frame).ok()??;
    let mut entry = Vec::new();
    entry.try_reserve_exact(length.try_into().ok()?).ok()?;
    let mut context = DCtx::create();
    context.ref_prefix(prefix).ok()?;
    context.decompress(&mut entry, frame).ok()?;
    Some(entry)
}

/// The outline and the frame of a patch. Any other part is its own outline, and has no frame.
pub(super) fn outline_and_frame(part: &[u8]) -> Result<(&[u8], Option<&[u8]>)> {
    let Some(patch) = part.strip_prefix(&[PATCH]) else { return Ok((part, None)) };
    let mut decoder = Decoder(patch);
    Ok((decoder.bytes()?, Some(decoder.0)))
}

/// Returns a part of the commit `version` as the leader made it. `reader` has read the commit's earlier parts, and `copy`
/// has applied them.
pub(super) fn expand(
    copy: Db,
    version: Version,
    reader: &mut BodyReader,
    part: Vec<u8>,
) -> Result<Vec<u8>> {
    let (outline, frame) = outline_and_frame(&part)?;
    let mut decoder = Decoder(outline);
    let Some(frame) = frame else {
        // Later patches need the tables that it declares.
        while reader.next(&mut decoder)?.is_some() {}
        return Ok(part);
    };
    let mut entry = None;
    if let Some(Change::Row(row)) = reader.next(&mut decoder)? {
        each_candidate(copy, &reader.table(row.table).name, &row, |large| {
            if entry.is_none() {
                entry = decompress(&prefix(outline, large), frame);
            }
        })?;
    }
    entry.ok_or_else(|| {
        let message = format!("a row that commit {version} changes is missing, or differs");
        Error::diverged(codes::DIVERGED, message).with_failed_commit(Some(version.0))
    })
}

/// Visits the large values of each row that fits the key in `outline`. As a rule, there is exactly one.
fn each_candidate(
    copy: Db,
    table: &str,
    outline: &RowChange<'_>,
    mut each: impl FnMut(&[ValueRef<'_>]),
) -> Result<()> {
    let (mut values, mut lengths) = (Vec::new(), Vec::new());
    outline.values(&mut values, &mut lengths)?;
    let sql = "SELECT name, pk, hidden FROM pragma_table_xinfo(?1, 'main') ORDER BY cid";
    let columns = copy.query_all(sql, &[ValueRef::Text(table)], |row| {
        Ok((row.text(0)?.to_owned(), row.i64(1) > 0, row.i64(2) == 0))
    })?;

    // The outline has the stored columns. Its images differ in those with a large value.
    let stored = columns.iter().filter(|(.., is_stored)| *is_stored);
    let mut selected = Vec::new();
    let mut key = Vec::new();
    for ((name, is_key, _), (value, length)) in stored.zip(values.into_iter().zip(lengths)) {
        let name = quoted(name);
        if *is_key && value == length {
            key.push((name.clone(), value));
        } else if *is_key {
            key.push((format!("octet_length({name})"), length));
        }
        if value != length {
            selected.push(name);
        }
    }
    if let Some(rowid) = outline.before.and_then(|image| image.rowid) {
        let names: Vec<&str> = columns.iter().map(|(name, ..)| name.as_str()).collect();
        key = Vec::from_iter(rowid_name(&names).map(|it| (it.into(), ValueRef::Integer(rowid))));
    }
    // The copy lacks the table, or has one of another shape.
    if selected.is_empty() || key.is_empty() {
        return Ok(());
    }

    let (terms, arguments): (Vec<String>, Vec<ValueRef<'_>>) = key.into_iter().unzip();
    let sql = format!(
        "SELECT {} FROM main.{} WHERE ({}) = ({})",
        selected.join(", "),
        quoted(table),
        terms.join(", "),
        vec!["?"; terms.len()].join(", ")
    );
    copy.query(&sql, &arguments, |row| {
        let large: Result<Vec<_>> = (0..row.columns()).map(|column| row.value(column)).collect();
        large.map(|large| each(&large))
    })
}
