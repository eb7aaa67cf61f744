//! Checks that commits continue a copy's history, before any row is touched.
//!
//! A commit fits if it continues the copy's chain, has the next version, and has the epoch that the source's lineage
//! gives that version. A lineage fits if it contains the copy's whole history. All stores share these checks.
//!
//! Left out: what to do about a commit that does not fit. `heal` decides that.

use syncline_base::change::{
    ChainHasher, Commit, DatabaseDigest, Digest, Epoch, Header, Lineage, LineageEntry, Position,
    Standing, Tag, Version,
};
use syncline_base::codes;
use syncline_base::error::{Error, Result};

use super::Parts;

pub(crate) fn diverged(version: Version, what: impl std::fmt::Display) -> Error {
    Error::diverged(
        codes::DIVERGED,
        format!("this copy diverges from its source at version {version}: {what}"),
    )
    .with_failed_commit(Some(version.0))
    .hint("the copy repairs itself; `syncline status` shows the progress, and `syncline held list` any \
        writes that were undone")
}

/// The error of a writer whose position row is not as it left it.
pub(crate) fn fenced() -> Error {
    Error::diverged(codes::FENCED, "the position in the backing database is not as this writer left it")
        .hint("another writer took over, or the database was restored from a backup: see `syncline status`")
}

/// The error of a rewind that the log does not reach far enough for.
pub(crate) fn unreachable_version(to: Version) -> Error {
    Error::diverged(
        codes::UNDO_IMPOSSIBLE,
        format!("the log of this copy does not reach back to version {to}"),
    )
    .hint("this copy is rebuilt from its source")
}

/// Reads a commit's parts, and fails if they are not those that its chain names.
pub fn each_part(
    commit: &Commit,
    parts: Parts<'_>,
    mut each: impl FnMut(&[u8]) -> Result<()>,
) -> Result<()> {
    let h = commit.header();
    let mut hasher = ChainHasher::new(h.previous, h.epoch, h.tag, h.version, h.at);
    for index in 0..commit.parts() {
        let body = parts(commit, index)?;
        hasher.update(&body);
        each(&body)?;
    }
    if hasher.finish(h.digest) != commit.chain() {
        return Err(diverged(h.version, "its parts do not match its chain hash"));
    }
    Ok(())
}

/// A lineage may replace a copy's if it contains the copy's whole history.
pub(crate) fn check_lineage(mine: &Lineage, at: Version, theirs: &Lineage) -> Result<()> {
    let fork = mine.fork(at, theirs, Version(u64::MAX));
    if fork >= at {
        return Ok(());
    }
    Err(diverged(fork.next(), "from there on its source has different epochs"))
}

/// Checks that a commit directly follows `head` and belongs to the source's lineage.
pub(crate) fn check_place(head: &Position, lineage: &Lineage, header: &Header) -> Result<()> {
    if header.version != head.version.next() || header.previous != head.chain {
        return Err(diverged(header.version, format_args!("the commit does not continue {head}")));
    }
    let entry = lineage.at(header.version);
    if entry.is_none_or(|r| (r.epoch, r.tag) != (header.epoch, header.tag)) {
        return Err(diverged(
            header.version,
            "the commit is of another epoch than its source's lineage",
        ));
    }
    Ok(())
}

/// Whether the copy's own rows give the digest that the source's gave.
pub(crate) fn check_digest(own: Digest, header: &Header) -> Result<()> {
    if own == header.digest {
        return Ok(());
    }
    let what = format_args!("its rows give the digest {own}, the source's gave {}", header.digest);
    Err(diverged(header.version, what))
}

/// The epoch after the stored ones and above `floor`. A restored database may not know the highest epoch.
pub(crate) fn next_epoch(
    position: &Position,
    lineage: &Lineage,
    floor: Epoch,
    tag: Tag,
) -> LineageEntry {
    let highest = lineage.last().map_or(position.epoch, |e| e.epoch.max(position.epoch));
    LineageEntry { epoch: Epoch(highest.max(floor).0 + 1), tag, first: position.version.next() }
}

/// Truncates a lineage for a rewind to `to`. Also returns its last epoch.
pub(crate) fn cut(lineage: &Lineage, to: Version) -> Result<(Lineage, LineageEntry)> {
    let mut lineage = lineage.clone();
    while lineage.0.last().is_some_and(|e| e.first > to) && lineage.0.len() > 1 {
        lineage.0.pop();
    }
    let entry = lineage.last().copied().ok_or_else(|| unreachable_version(to))?;
    Ok((lineage, entry))
}

/// The position and tag of a copy at `head` under `lineage`. The epoch can advance without a commit.
pub(crate) fn under(lineage: &Lineage, head: Position, tag: Tag) -> (Position, Tag) {
    match lineage.at(head.version.next()) {
        Some(entry) => (Position { epoch: entry.epoch, ..head }, entry.tag),
        None => (head, tag),
    }
}

/// The error of a copy whose source's rows do not give the digest that it claims.
pub(crate) fn source_damaged(
    standing: &Standing,
    found: &DatabaseDigest,
    claimed: &DatabaseDigest,
) -> Error {
    let wrong: Vec<&str> = claimed
        .tables()
        .filter(|(name, table)| found.get(name) != Some(table))
        .map(|(name, _)| name)
        .collect();
    Error::corrupt(
        codes::SOURCE_DAMAGED,
        format!(
            "the source's rows at {} do not match its recorded digest; tables: {}",
            standing.position,
            wrong.join(", ")
        ),
    )
    .hint("run `syncline verify` on the writer: rows were changed outside Syncline, or are corrupt")
}

/// The error for rows that violate the schema, which only an external write or a corrupt index can produce.
pub(crate) fn rows_invalid(what: &str) -> Error {
    let message = format!("the stored rows violate the schema: {what}");
    Error::invalid(codes::ROWS_INVALID, message)
        .hint("nothing was done: correct those rows in the backing database first")
}
