//! The log: the same bytes as any store's, in a table of PostgreSQL.

use syncline_base::change::{Chain, Commit, Position, Timestamp, Version};
use syncline_base::error::Result;

use super::connect::StoreSession;
use super::parameter::{bytes, int};
use super::state::{BoundStatement, number};
use crate::frames;
use crate::trim::Trim;

/// The commits after `after`, at most about `limit` bytes of them, but at least one if there is one.
///
/// Rows are asked for a few at a time, so that a reader far behind does not get the whole log.
pub(crate) fn after(
    session: &mut StoreSession,
    after: Version,
    limit: usize,
) -> Result<Vec<Commit>> {
    let sql = "SELECT version, size, frames FROM _syncline_log WHERE version > $1 \
               ORDER BY version LIMIT 16";
    let mut commits: Vec<Commit> = Vec::new();
    let (mut size, mut last) = (0, after.0);
    while size < limit {
        let rows = session.query(sql, &[int(last)])?;
        if rows.is_empty() {
            break;
        }
        for row in &rows {
            if size >= limit {
                break;
            }
            commits.extend(frames::read(row.get(2))?.into_iter().filter(|c| c.version() > after));
            size += number(row, 1) as usize;
            last = number(row, 0);
        }
    }
    Ok(commits)
}

/// A part of a large commit's body, from 0.
pub(crate) fn part(session: &mut StoreSession, version: Version, index: u32) -> Result<Vec<u8>> {
    let sql = "SELECT body FROM _syncline_part WHERE version = $1 ORDER BY id LIMIT 1 OFFSET $2";
    let rows = session.query(sql, &[int(version.0), int(index.into())])?;
    rows.first().map(|row| row.get(0)).ok_or_else(|| frames::damaged(version))
}

fn commit_at(session: &mut StoreSession, version: Version) -> Result<Option<Commit>> {
    let sql = "SELECT frames FROM _syncline_log WHERE version >= $1 ORDER BY version LIMIT 1";
    let rows = session.query(sql, &[int(version.0)])?;
    let Some(row) = rows.first() else { return Ok(None) };
    Ok(frames::read(row.get(0))?.into_iter().find(|c| c.version() == version))
}

/// The chain at `version`, if the log reaches it.
pub(crate) fn chain_at(
    session: &mut StoreSession,
    head: &Position,
    version: Version,
) -> Result<Option<Chain>> {
    if version == head.version {
        return Ok(Some(head.chain));
    }
    let next = commit_at(session, version.next())?;
    Ok(next.map(|c| c.header().previous))
}

/// When the commit at `version` was made, if the log still has it: else the beginning of time.
pub(crate) fn at(session: &mut StoreSession, version: Version) -> Result<Timestamp> {
    Ok(commit_at(session, version)?.map_or(Timestamp(0), |c| c.header().at))
}

/// The first version whose commit the log still has; none if it is empty.
pub(crate) fn oldest(session: &mut StoreSession) -> Result<Option<Version>> {
    let rows = session.query("SELECT first FROM _syncline_log ORDER BY version LIMIT 1", &[])?;
    Ok(rows.first().map(|row| Version(number(row, 0))))
}

/// The statements that append commits. The parts of large ones are already stored.
pub(crate) fn append(commits: &[Commit]) -> Vec<BoundStatement> {
    frames::rows(commits).into_iter().map(insert).collect()
}

/// Stores a row of commits with inline bodies.
pub(crate) const INSERT: &str = "WITH grown AS (UPDATE _syncline_position SET log = log + $5) \
    INSERT INTO _syncline_log (version, first, chain, at, size, frames) VALUES ($1, $2, $3, $4, $5, $6)";
/// Stores a commit whose body is in parts.
const INSERT_BESIDE_PARTS: &str = "WITH \
    whole AS (SELECT $5 + sum(length(body)) AS size FROM _syncline_part WHERE version = $1), \
    grown AS (UPDATE _syncline_position SET log = log + (SELECT size FROM whole)) \
    INSERT INTO _syncline_log (version, first, chain, at, size, frames) \
    VALUES ($1, $2, $3, $4, (SELECT size FROM whole), $6)";

fn insert(row: &[Commit]) -> BoundStatement {
    let (first, last) = (&row[0], &row[row.len() - 1]);
    let sql = if last.parts() == 0 { INSERT } else { INSERT_BESIDE_PARTS };
    let frames = frames::write(row);
    let mut parameters = vec![int(last.version().0), int(first.version().0)];
    parameters.extend([bytes(&last.chain().to_bytes()), int(last.header().at.0)]);
    parameters.extend([int(frames.len() as u64), bytes(&frames)]);
    (sql, parameters)
}

pub(crate) fn append_part(version: Version, body: &[u8]) -> BoundStatement {
    let sql = "INSERT INTO _syncline_part (version, body) VALUES ($1, $2)";
    (sql, vec![int(version.0), bytes(body)])
}

/// Asks about each row, from the oldest on, until one stays.
pub(crate) fn look_through(session: &mut StoreSession, trim: &mut Trim) -> Result<()> {
    let sql = "SELECT version, at, size FROM _syncline_log WHERE version > $1 \
               ORDER BY version LIMIT 1000";
    let mut last = 0;
    loop {
        let rows = session.query(sql, &[int(last)])?;
        for row in &rows {
            last = number(row, 0);
            if !trim.takes(Version(last), Timestamp(number(row, 1)), number(row, 2)) {
                return Ok(());
            }
        }
        if rows.is_empty() {
            return Ok(());
        }
    }
}

/// Deletes rows, and takes them off the log's size.
macro_rules! delete {
    ($which:literal) => {
        concat!(
            "WITH gone AS (DELETE FROM _syncline_log WHERE ",
            $which,
            " RETURNING size) UPDATE _syncline_position \
             SET log = greatest(log - (SELECT coalesce(sum(size), 0) FROM gone), 0)"
        )
    };
}

pub(crate) fn delete_to(version: Version) -> [BoundStatement; 2] {
    [
        ("DELETE FROM _syncline_part WHERE version <= $1", vec![int(version.0)]),
        (delete!("version <= $1"), vec![int(version.0)]),
    ]
}

/// Deletes the commits after `version`, and rewrites a row that spans it.
pub(crate) fn delete_after(
    session: &mut StoreSession,
    version: Version,
) -> Result<Vec<BoundStatement>> {
    let sql = "SELECT frames FROM _syncline_log WHERE version > $1 AND first <= $1";
    let rows = session.query(sql, &[int(version.0)])?;
    let mut kept = match rows.first() {
        Some(row) => frames::read(row.get(0))?,
        None => Vec::new(),
    };
    kept.retain(|c| c.version() <= version);
    let mut requests: Vec<BoundStatement> = vec![
        ("DELETE FROM _syncline_part WHERE version > $1", vec![int(version.0)]),
        (delete!("version > $1"), vec![int(version.0)]),
    ];
    requests.extend(append(&kept));
    Ok(requests)
}
