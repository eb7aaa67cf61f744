//! The log: commits in order, written in the transaction of their rows.
//!
//! Its rows are those of [`frames`]; the body of a large commit lies in `_syncline_part`.
//!
//! A part, or a row with a large commit, may be stored as a zstd frame. Its magic number is no possible length of a
//! commit's frame, and no kind of entry. All sizes count the bytes before compression.

use std::borrow::Cow;

use syncline_base::change::{Chain, Commit, Position, Timestamp, ValueRef, Version};
use syncline_base::error::Result;

use super::state::{self, int};
use crate::frames;
use crate::sqlite::connection;
use crate::sqlite::raw::{Db, RawStatement};
use crate::trim::Trim;

/// A smaller commit is never compressed.
const LARGE: usize = 32 << 10;
const ZSTD_MAGIC: [u8; 4] = [0x28, 0xb5, 0x2f, 0xfd];

/// Compresses what shrinks by a quarter or more, and then marks the file.
fn pack(db: Db, plain: &[u8], may_compress: bool) -> Result<Cow<'_, [u8]>> {
    let packed = (may_compress && frames::may_compress_well(plain))
        .then(|| zstd::bulk::compress(plain, 1).ok())
        .flatten();
    let Some(packed) = packed.filter(|packed| packed.len() < plain.len() / 4 * 3) else {
        return Ok(Cow::Borrowed(plain));
    };
    state::require_layout_2(db)?;
    Ok(Cow::Owned(packed))
}

/// `version` is for the error.
fn unpack(stored: &[u8], version: Version) -> Result<Cow<'_, [u8]>> {
    if !stored.starts_with(&ZSTD_MAGIC) {
        return Ok(Cow::Borrowed(stored));
    }
    let length = zstd::zstd_safe::get_frame_content_size(stored).ok().flatten();
    let length = length.filter(|length| *length <= connection::LOG_LIMIT as u64);
    let plain = length.and_then(|length| zstd::bulk::decompress(stored, length as usize).ok());
    plain.map(Cow::Owned).ok_or_else(|| frames::damaged(version))
}

fn commits_of(row: &RawStatement, version: Version) -> Result<Vec<Commit>> {
    frames::read(&unpack(row.blob(0)?, version)?)
}

/// The bytes that the log takes in the file, about. It reads every row's header.
pub(crate) fn stored_bytes(db: Db) -> Result<u64> {
    let sql = "SELECT (SELECT total(length(frames)) FROM main._syncline_log) \
               + (SELECT total(length(body)) FROM main._syncline_part)";
    Ok(db.query_i64(sql, &[])?.unwrap_or(0) as u64)
}

/// The commits after `after`, at most about `bytes` of them, but at least one if there is one.
pub(crate) fn after(db: Db, after: Version, bytes: usize) -> Result<Vec<Commit>> {
    let mut commits: Vec<Commit> = Vec::new();
    let mut stmt = db.prepare(
        "SELECT frames, size FROM main._syncline_log WHERE version > ?1 ORDER BY version",
    )?;
    stmt.bind(1, int(after.0))?;
    let mut size = 0;
    while size < bytes && stmt.step()? {
        commits
            .extend(commits_of(&stmt, after.next())?.into_iter().filter(|c| c.version() > after));
        size += stmt.i64(1) as usize;
    }
    Ok(commits)
}

/// A part of a large commit's body, from 0.
pub(crate) fn part(db: Db, version: Version, index: u32) -> Result<Vec<u8>> {
    let sql =
        "SELECT body FROM main._syncline_part WHERE version = ?1 ORDER BY id LIMIT 1 OFFSET ?2";
    let args = [int(version.0), int(index.into())];
    let found = db.query_row(sql, &args, |row| Ok(unpack(row.blob(0)?, version)?.into_owned()))?;
    found.ok_or_else(|| frames::damaged(version))
}

/// The chain at `version`, if the log reaches it.
pub(crate) fn chain_at(db: Db, head: &Position, version: Version) -> Result<Option<Chain>> {
    if version == head.version {
        return Ok(Some(head.chain));
    }
    Ok(commit_at(db, version.next())?.map(|next| next.header().previous))
}

pub(crate) fn commit_at(db: Db, version: Version) -> Result<Option<Commit>> {
    let sql = "SELECT frames FROM main._syncline_log WHERE version >= ?1 ORDER BY version LIMIT 1";
    let commits = db.query_row(sql, &[int(version.0)], |row| commits_of(row, version))?;
    Ok(commits.into_iter().flatten().find(|commit| commit.version() == version))
}

/// When the commit at `version` was made; zero if the log no longer has it.
pub(crate) fn at(db: Db, version: Version) -> Result<Timestamp> {
    Ok(commit_at(db, version)?.map_or(Timestamp(0), |c| c.header().at))
}

/// The first version whose commit the log still has; none if it is empty.
pub(crate) fn oldest(db: Db) -> Result<Option<Version>> {
    let sql = "SELECT first FROM main._syncline_log ORDER BY version LIMIT 1";
    Ok(db.query_i64(sql, &[])?.map(|v| Version(v as u64)))
}

/// How many bytes the log keeps, and when its oldest commits were made.
pub(crate) fn extent(db: Db) -> Result<(u64, Option<Timestamp>)> {
    let oldest = db.query_i64("SELECT at FROM main._syncline_log ORDER BY version LIMIT 1", &[])?;
    Ok((state::log_bytes(db)?, oldest.map(|at| Timestamp(at as u64))))
}

/// How many of the log's commits were made at `since` or later. It is a binary search, so it assumes a steady clock.
pub(crate) fn commits_since(db: Db, since: Timestamp) -> Result<u64> {
    let Some(Version(mut low)) = oldest(db)? else { return Ok(0) };
    let end =
        db.query_i64("SELECT max(version) + 1 FROM main._syncline_log", &[])?.unwrap_or(0) as u64;
    let mut high = end;
    while low < high {
        let middle = low.midpoint(high);
        let sql = "SELECT at FROM main._syncline_log WHERE version >= ?1 ORDER BY version LIMIT 1";
        if db.query_i64(sql, &[int(middle)])?.is_some_and(|at| at as u64 >= since.0) {
            high = middle;
        } else {
            low = middle + 1;
        }
    }
    Ok(end.saturating_sub(low))
}

/// Offers the rows to `trim`, oldest first, until it keeps one.
pub(crate) fn plan_trim(db: Db, trim: &mut Trim) -> Result<()> {
    let mut stmt =
        db.prepare("SELECT version, at, size FROM main._syncline_log ORDER BY version")?;
    while stmt.step()? && trim.takes(Version(stmt.u64(0)), Timestamp(stmt.u64(1)), stmt.u64(2)) {}
    Ok(())
}

pub(crate) fn delete_to(db: Db, version: Version) -> Result<()> {
    delete(db, "version <= ?1", version)
}

/// Deletes rows, and takes them off the log's size.
fn delete(db: Db, which: &str, version: Version) -> Result<()> {
    let args = [int(version.0)];
    let sum = format!("SELECT sum(size) FROM main._syncline_log WHERE {which}");
    let bytes = db.query_i64(&sum, &args)?.unwrap_or(0);
    db.execute(&format!("DELETE FROM main._syncline_part WHERE {which}"), &args)?;
    db.execute(&format!("DELETE FROM main._syncline_log WHERE {which}"), &args)?;
    state::grow_log(db, -bytes)
}

/// Deletes the commits after `version`; a row that holds both sides of it is written again.
pub(crate) fn delete_after(db: Db, version: Version) -> Result<()> {
    let sql = "SELECT frames FROM main._syncline_log WHERE version > ?1 AND first <= ?1";
    let row = db.query_row(sql, &[int(version.0)], |row| commits_of(row, version))?;
    let kept: Vec<Commit> = row.into_iter().flatten().filter(|c| c.version() <= version).collect();
    delete(db, "version > ?1", version)?;
    if kept.is_empty() {
        return Ok(());
    }
    let bytes = insert(db, &mut prepare_insert(db)?, &kept, 0, false)?;
    state::grow_log(db, bytes as i64)
}

pub(crate) fn prepare_insert(db: Db) -> Result<RawStatement> {
    db.prepare(
        "INSERT INTO main._syncline_log (version, first, chain, at, size, frames) \
         VALUES (?1, ?2, ?3, ?4, ?5, ?6)",
    )
}

/// Stores a row, and gives its size.
pub(crate) fn insert(
    db: Db,
    stmt: &mut RawStatement,
    commits: &[Commit],
    in_parts: u64,
    may_compress: bool,
) -> Result<u64> {
    let (first, last) = (&commits[0], &commits[commits.len() - 1]);
    let frames = frames::write(commits);
    let size = frames.len() as u64 + in_parts;
    let is_large = commits.iter().any(|commit| commit.frame().len() >= LARGE);
    let frames = pack(db, &frames, may_compress && is_large)?;
    stmt.execute(&[
        int(last.version().0),
        int(first.version().0),
        ValueRef::Blob(&last.chain().to_bytes()),
        int(last.header().at.0),
        int(size),
        ValueRef::Blob(&frames),
    ])?;
    Ok(size)
}

/// Stores one part of a large commit.
pub(crate) fn append_part(db: Db, version: Version, body: &[u8], may_compress: bool) -> Result<()> {
    let body = pack(db, body, may_compress)?;
    let sql = "INSERT INTO main._syncline_part (version, body) VALUES (?1, ?2)";
    // One entry may be a row before and after, each as large as a client's value may be.
    let limit = connection::set_length_limit(db, connection::LOG_LIMIT);
    let stored = db.execute(sql, &[int(version.0), ValueRef::Blob(&body)]);
    connection::set_length_limit(db, limit);
    stored
}
