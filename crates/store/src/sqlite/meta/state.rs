//! The layout of Syncline's own tables, and the copy's position, lineage and digests.
//!
//! | table | holds |
//! | --- | --- |
//! | `_syncline_state` | a row for each table: its rows and digest; one for the copy as a whole: its position, the epoch's holder, and how many bytes the log keeps; and one with the bytes that `_syncline_request` keeps |
//! | `_syncline_lineage` | the epochs |
//! | `_syncline_log` | the commits, several in a row as they were grouped |
//! | `_syncline_part` | the bodies of large commits, in parts |
//! | `_syncline_held` | what was undone or not applied |
//! | `_syncline_request` | clients' ids of writes, and what they were answered |
//!
//! Every commit writes the position and its tables' digests. They share a table so that they usually share a page,
//! which measurably speeds up a single commit.

use syncline_base::change::{
    Chain, DatabaseDigest, Digest, Epoch, Holder, Lineage, LineageEntry, Position, TableDigest,
    Tag, Timestamp, ValueRef, Version,
};
use syncline_base::codes;
use syncline_base::error::{Error, Result};

use crate::answers::EACH;
use crate::sqlite::raw::{Db, RawStatement};
use crate::sqlite::schema::Schema;

/// The version of the tables below, in a new file.
const LAYOUT: i64 = 1;
/// The log may be compressed, and the database may be in format 2. Release 0.2.0 refuses such a file.
const LAYOUT_2: i64 = 2;

const TABLES: &str = "
CREATE TABLE IF NOT EXISTS _syncline_state (
    name TEXT PRIMARY KEY, rows INTEGER, digest BLOB NOT NULL,
    layout INTEGER, epoch INTEGER, tag INTEGER, version INTEGER, chain BLOB, at INTEGER,
    verified INTEGER, node TEXT, directory TEXT, pid INTEGER, advertise TEXT, lease INTEGER)
    WITHOUT ROWID;
CREATE TABLE IF NOT EXISTS _syncline_lineage (
    epoch INTEGER PRIMARY KEY, tag INTEGER NOT NULL, first INTEGER NOT NULL);
CREATE TABLE IF NOT EXISTS _syncline_log (
    version INTEGER PRIMARY KEY, first INTEGER NOT NULL, chain BLOB NOT NULL, at INTEGER NOT NULL,
    size INTEGER NOT NULL, frames BLOB NOT NULL);
CREATE TABLE IF NOT EXISTS _syncline_part (
    id INTEGER PRIMARY KEY, version INTEGER NOT NULL, body BLOB NOT NULL);
CREATE INDEX IF NOT EXISTS _syncline_part_version ON _syncline_part (version, id);
CREATE TABLE IF NOT EXISTS _syncline_held (
    id INTEGER PRIMARY KEY, at INTEGER NOT NULL, reason TEXT NOT NULL,
    bytes INTEGER NOT NULL, frame BLOB NOT NULL);
CREATE TABLE IF NOT EXISTS _syncline_held_part (
    id INTEGER PRIMARY KEY, held INTEGER NOT NULL, body BLOB NOT NULL);
CREATE TABLE IF NOT EXISTS _syncline_request (
    client TEXT NOT NULL, sequence INTEGER NOT NULL, version INTEGER NOT NULL, at INTEGER NOT NULL,
    response BLOB NOT NULL, PRIMARY KEY (client, sequence)) WITHOUT ROWID;
CREATE INDEX IF NOT EXISTS _syncline_request_at ON _syncline_request (at);
";

/// SQLite stores a `u64` as the `i64` with the same bits.
pub(crate) fn int(n: u64) -> ValueRef<'static> {
    ValueRef::Integer(n as i64)
}

/// Makes the tables, with a position before the first commit.
pub(crate) fn create(db: Db) -> Result<()> {
    db.execute_batch(TABLES)?;
    let zero = [0u8; 16];
    let sql = "INSERT OR IGNORE INTO _syncline_state \
               (name, layout, epoch, tag, version, chain, digest, at, verified) \
               VALUES ('_syncline_position', ?1, 0, 0, 0, ?2, ?2, 0, 0)";
    db.execute(sql, &[ValueRef::Integer(LAYOUT), ValueRef::Blob(&zero)])?;
    // Initialise the log's size if the file has none.
    let sql = "UPDATE _syncline_state \
               SET rows = (SELECT coalesce(sum(size), 0) FROM _syncline_log) \
               WHERE name = '_syncline_position' AND rows IS NULL";
    db.execute(sql, &[])?;
    count_requests(db)
}

/// The log's size, which the position row keeps in the column `rows`.
pub(crate) fn log_bytes(db: Db) -> Result<u64> {
    let sql = "SELECT rows FROM main._syncline_state WHERE name = '_syncline_position'";
    Ok(db.query_i64(sql, &[])?.unwrap_or(0) as u64)
}

/// Adjusts the log's size. It is clamped at zero, because a file may hold uncounted log rows.
pub(crate) fn grow_log(db: Db, bytes: i64) -> Result<()> {
    update_position(db, "rows = max(rows + ?1, 0)", &[ValueRef::Integer(bytes)])
}

/// Syncs the recovered state. An unsynced commit can survive a crash, and SQLite does not sync what it recovers. The
/// node must not report a position that the next power loss undoes.
pub(crate) fn make_durable(db: Db) -> Result<()> {
    match update_position(db, "layout = layout", &[]) {
        // A full disk still allows reads, and accepts no new commits.
        Err(error) if error.code() == codes::DISK_FULL => Ok(()),
        done => done,
    }
}

pub(crate) fn require_layout_2(db: Db) -> Result<()> {
    update_position(db, "layout = ?1", &[ValueRef::Integer(LAYOUT_2)])
}

pub(crate) fn exists(db: Db) -> Result<bool> {
    let sql = "SELECT 1 FROM main.sqlite_schema WHERE name = '_syncline_state'";
    Ok(db.query_i64(sql, &[])?.is_some())
}

pub(crate) fn update_position(db: Db, set: &str, args: &[ValueRef<'_>]) -> Result<()> {
    let sql = format!("UPDATE main._syncline_state SET {set} WHERE name = '_syncline_position'");
    db.execute(&sql, args)
}

/// The row of the copy as a whole.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct PositionRow {
    pub position: Position,
    pub tag: Tag,
    pub at: Timestamp,
    pub verified: Version,
    pub holder: Option<Holder>,
}

pub(crate) const READ_POSITION: &str = "SELECT epoch, tag, version, chain, digest, at, verified, \
     node, directory, pid, advertise, lease, layout FROM main._syncline_state \
     WHERE name = '_syncline_position'";
pub(crate) const WRITE_POSITION: &str = "UPDATE main._syncline_state SET epoch = ?1, tag = ?2, \
     version = ?3, chain = ?4, digest = ?5, at = ?6, rows = rows + ?7 WHERE name = '_syncline_position'";
pub(crate) const WRITE_TABLE: &str = "INSERT INTO main._syncline_state (name, rows, digest) \
     VALUES (?1, ?2, ?3) ON CONFLICT (name) DO UPDATE SET rows = ?2, digest = ?3";
pub(crate) const DELETE_TABLE: &str = "DELETE FROM main._syncline_state WHERE name = ?1";

pub(crate) fn read_position(row: &RawStatement) -> Result<PositionRow> {
    if !(LAYOUT..=LAYOUT_2).contains(&row.i64(12)) {
        return Err(Error::invalid(
            codes::LAYOUT_UNKNOWN,
            format!("the database has layout {}; this build knows up to {LAYOUT_2}", row.i64(12)),
        )
        .hint("open it with the version of Syncline that wrote it, or upgrade this one"));
    }
    let holder = match row.text(7)? {
        "" => None,
        node => Some(Holder {
            node: node.to_owned(),
            directory: row.text(8)?.to_owned(),
            pid: row.i64(9) as u32,
            advertise: row.text(10)?.to_owned(),
            lease: Timestamp(row.u64(11)),
        }),
    };
    Ok(PositionRow {
        position: Position {
            epoch: Epoch(row.u64(0)),
            version: Version(row.u64(2)),
            chain: Chain(row.u128(3)?),
            digest: Digest(row.u128(4)?),
        },
        tag: Tag(row.u64(1)),
        at: Timestamp(row.u64(5)),
        verified: Version(row.u64(6)),
        holder,
    })
}

pub(crate) fn position(db: Db) -> Result<PositionRow> {
    let found = db.query_row(READ_POSITION, &[], read_position)?;
    found.ok_or_else(position_lost)
}

/// Runs [`READ_POSITION`] up to its row, and leaves the statement there.
pub(crate) fn step_to_position(statement: &mut RawStatement) -> Result<Position> {
    if statement.step()? { Ok(read_position(statement)?.position) } else { Err(position_lost()) }
}

fn position_lost() -> Error {
    Error::corrupt(codes::STATE_CORRUPT, "the database has lost its position")
}

pub(crate) fn lineage(db: Db) -> Result<Lineage> {
    let entries = db.query_all(
        "SELECT epoch, tag, first FROM main._syncline_lineage ORDER BY epoch",
        &[],
        |row| {
            Ok(LineageEntry {
                epoch: Epoch(row.u64(0)),
                tag: Tag(row.u64(1)),
                first: Version(row.u64(2)),
            })
        },
    )?;
    Ok(Lineage(entries))
}

/// Replaces the epochs from the first that differs.
pub(crate) fn write_lineage(db: Db, lineage: &Lineage) -> Result<()> {
    let old = self::lineage(db)?;
    let shared = old.0.iter().zip(&lineage.0).take_while(|(a, b)| a == b).count();
    for entry in &old.0[shared..] {
        db.execute("DELETE FROM main._syncline_lineage WHERE epoch = ?1", &[int(entry.epoch.0)])?;
    }
    for entry in &lineage.0[shared..] {
        let args = [int(entry.epoch.0), int(entry.tag.0), int(entry.first.0)];
        db.execute("INSERT INTO main._syncline_lineage VALUES (?1, ?2, ?3)", &args)?;
    }
    Ok(())
}

/// The stored digests, for the tables that are there.
pub(crate) fn digests(db: Db, schema: &Schema) -> Result<DatabaseDigest> {
    let mut digest: DatabaseDigest = schema
        .shapes
        .values()
        .map(|shape| (shape.name.clone(), TableDigest::empty(shape.fingerprint())))
        .collect();
    let sql = "SELECT name, rows, digest FROM main._syncline_state WHERE rows IS NOT NULL";
    db.query(sql, &[], |row| {
        let name = row.text(0)?;
        if let Some(table) = digest.get(name).copied() {
            digest
                .set(name, TableDigest { rows: row.u64(1), digest: Digest(row.u128(2)?), ..table });
        }
        Ok(())
    })?;
    Ok(digest)
}

/// The tables that have a stored digest, whether or not they are there.
pub(crate) fn table_names(db: Db) -> Result<Vec<String>> {
    let sql = "SELECT name FROM main._syncline_state WHERE name NOT GLOB '_syncline_*'";
    db.query_all(sql, &[], |row| Ok(row.text(0)?.to_owned()))
}

/// Initialises the total size of the stored responses if the file has none.
fn count_requests(db: Db) -> Result<()> {
    let sql = "INSERT INTO _syncline_state (name, version, digest) \
               SELECT '_syncline_request', \
                      (SELECT coalesce(sum(?1 + length(response)), 0) FROM _syncline_request), ?2 \
               WHERE NOT EXISTS (SELECT 1 FROM _syncline_state WHERE name = '_syncline_request')";
    db.execute(sql, &[int(EACH), ValueRef::Blob(&[0; 16])])
}

/// Stores a table's digest. `stmt` is [`WRITE_TABLE`].
pub(crate) fn write_table(stmt: &mut RawStatement, name: &str, table: &TableDigest) -> Result<()> {
    stmt.execute(&[ValueRef::Text(name), int(table.rows), ValueRef::Blob(&table.digest.to_bytes())])
}
