//! Checks that a backup restores all that it lists.

use std::path::Path;
use std::time::Duration;

use syncline_base::change::{Position, Timestamp, Version};
use syncline_base::codes;
use syncline_base::error::{Error, Kind, Result};
use syncline_base::quantity::show_duration;

use super::catalog::Catalog;
use super::history::{Gap, Range};
use super::moment::MAX_CLOCK_SKEW;
use super::origin::Progress;
use super::retention::{Periods, begun_notes, start_of};
use super::scratch::Scratch;

#[derive(Default)]
pub struct Verification {
    pub snapshots: u64,
    pub commits: u64,
    /// The last moment that was built and recounted.
    pub newest: Option<Position>,
    /// Each names an object, or a version at which the database itself was inconsistent.
    pub problems: Vec<Error>,
    /// The versions on both sides of each gap that is no damage.
    pub harmless_gaps: Vec<(Version, Version)>,
}

/// Builds every moment as a restore would: each snapshot, and the commits up to the next. Needs room for one copy.
pub fn verify(
    catalog: &mut Catalog,
    scratch: &Path,
    progress: Progress<'_>,
) -> Result<Verification> {
    let mut verification = Verification::default();
    // A listing beside a merge or an expiry can show a gap that never existed.
    let suspected: Vec<Version> = catalog.history.gaps.iter().map(|gap| gap.after).collect();
    if !suspected.is_empty() {
        catalog.refresh()?;
    }
    for gap in catalog.history.gaps.iter().filter(|gap| suspected.contains(&gap.after)) {
        match catalog.end_of_harmless(gap)? {
            Some(end) => verification.harmless_gaps.push((gap.after, end)),
            None => verification.problems.push(catalog.gap_error(gap)),
        }
    }

    let mut target = catalog.last_version();
    let mut checked = None;
    while let Some((range, index)) = snapshot_after(catalog, checked) {
        let version = range.snapshots[index].name.version;
        // Later listings show new snapshots for as long as the backup runs.
        if version > target {
            break;
        }
        checked = Some(version);
        match verify_from(catalog, &range, index, &Scratch::below(scratch)?, progress) {
            Ok(end) => {
                verification.snapshots += 1;
                verification.commits += end.version.0 - version.0;
                verification.newest = Some(end);
            }
            Err(error) => match successor_of_expired(catalog, version, &error)? {
                Some(successor) => target = target.max(successor),
                None if error.kind() == Kind::Corrupt => verification.problems.push(error),
                None => return Err(error),
            },
        }
    }
    if let Err(damage) = catalog.ensure_readable()
        && verification.problems.iter().all(|known| known.message() != damage.message())
    {
        verification.problems.push(damage);
    }
    if checked.is_none() {
        // The second listing was empty.
        catalog.range_of(target)?;
    }
    Ok(verification)
}

impl Catalog {
    /// Fails if the last commit is older than `max_age`. Other objects do not count: a merge or a restart stores some
    /// even while commits are missing.
    pub fn ensure_recent(&self, max_age: Duration, now: Timestamp) -> Result<()> {
        let last = self.history.ends_at().unwrap_or_default();
        let (why, hint) = if last.since(now) > MAX_CLOCK_SKEW {
            ("in the future".into(), "check the clocks of this machine and of the leader")
        } else if now.since(last) > max_age {
            (
                format!("more than {} ago", show_duration(max_age)),
                "the backup has stopped, or the database is idle: `syncline status` at the leader shows which",
            )
        } else {
            return Ok(());
        };
        let message = format!("the last commit in {} is dated {last}, {why}", self.archive.place);
        Err(Error::invalid(codes::BACKUP_STALE, message).hint(hint))
    }

    /// The version of the snapshot behind a gap, unless the gap shows that objects are lost. A gap is harmless if the
    /// writer has recorded it, or if it lies before the retention period.
    pub fn end_of_harmless(&self, gap: &Gap) -> Result<Option<Version>> {
        let Some((range, index)) = snapshot_after(self, Some(gap.after)) else { return Ok(None) };
        let snapshot = range.snapshots[index];
        let end = snapshot.name.version;
        let segments = || self.listing.segments.iter().map(|segment| segment.name);
        let is_recorded = segments().any(|it| it.last == end && self.history.is_resumed_by(&it));
        // Commits inside the gap show that those before them had been stored, too.
        let has_commits = segments().any(|it| {
            let stands = self.lineage.at(it.last).is_some_and(|entry| it.is_of(entry));
            stands && gap.after < it.after && it.after < it.last.min(end)
        });
        if is_recorded && !has_commits {
            return Ok(Some(end));
        }
        let period = Periods::read(&self.archive, &begun_notes(&self.listing))?.longest();
        let now = self.history.ends_at().unwrap_or_default();
        let has_expired = period.is_some_and(|it| snapshot.modified <= start_of(it, now));
        Ok(has_expired.then_some(end))
    }
}

/// The first snapshot above `version`, as its range and its index there.
fn snapshot_after(catalog: &Catalog, version: Option<Version>) -> Option<(Range, usize)> {
    catalog.history.ranges.iter().find_map(|range| {
        let index = range.snapshots.iter().position(|it| Some(it.name.version) > version)?;
        Some((range.clone(), index))
    })
}

/// The version of the next snapshot, if `error` only shows that the snapshot at `version` has expired meanwhile.
fn successor_of_expired(
    catalog: &mut Catalog,
    version: Version,
    error: &Error,
) -> Result<Option<Version>> {
    if ![codes::BACKUP_MISSING, codes::MOMENT_UNAVAILABLE].contains(&error.code()) {
        return Ok(None);
    }
    // Expiry deletes a snapshot before its commits.
    catalog.refresh()?;
    let is_listed = catalog.listing.snapshots.iter().any(|it| it.name.version == version);
    let successor = snapshot_after(catalog, Some(version)).filter(|_| !is_listed);
    Ok(successor.map(|(range, index)| range.snapshots[index].name.version))
}

fn verify_from(
    catalog: &mut Catalog,
    range: &Range,
    index: usize,
    scratch: &Scratch,
    progress: Progress<'_>,
) -> Result<Position> {
    let snapshot = &range.snapshots[index];
    let next = range.snapshots.get(index + 1).map(|next| next.name);
    let mut store = catalog.fetch_snapshot(snapshot, &scratch.file("verify.db"), progress)?;
    catalog.advance(&mut store, next.map_or(range.last(), |next| next.version), progress)?;
    progress("recounting", 0, 0)?;
    store.prove().map_err(|error| catalog.blame(&snapshot.name, error))?;
    if let Some(next) = next.filter(|next| next.chain != store.position().chain) {
        let why = "the commits before it belong to a different history";
        return Err(catalog.archive.damaged(&next.to_string(), why));
    }
    store.check_integrity().map_err(|error| blame_database(store.position().version, error))?;
    Ok(store.position())
}

/// The digests have matched, so the backup holds what the database held. Removing an object would only lose history.
fn blame_database(version: Version, error: Error) -> Error {
    if error.kind() != Kind::Corrupt {
        return error;
    }
    let message = format!(
        "the objects that restore version {version} are sound, but the database was inconsistent at that version: {}",
        error.message()
    );
    Error::corrupt(codes::SOURCE_DAMAGED, message).hint(
        "keep the backup's objects; run PRAGMA integrity_check on the live database and repair what it finds, \
         for example by rebuilding a full-text index",
    )
}
