//! Checks that a backup restores all that it lists.

use std::path::Path;

use super::catalog::Catalog;
use super::history::Range;
use super::origin::Progress;
use super::scratch::Scratch;
use crate::change::Position;
use crate::error::{Error, Kind, Result};
use crate::store::sqlite::SqliteStore;

#[derive(Default)]
pub(crate) struct Verification {
    pub snapshots: u64,
    pub commits: u64,
    /// The last moment that was built and recounted.
    pub newest: Option<Position>,
    /// Each names an object.
    pub problems: Vec<Error>,
}

/// Builds every moment as a restore would: each snapshot, and the commits up to the next. Needs room for one copy.
pub(crate) fn verify(
    catalog: &mut Catalog,
    scratch: &Path,
    progress: Progress<'_>,
) -> Result<Verification> {
    let mut verification = Verification::default();
    verification.problems.extend(catalog.history.gaps.iter().map(|gap| catalog.gap_error(gap)));
    for range in catalog.history.ranges.clone() {
        for index in 0..range.snapshots.len() {
            let scratch = Scratch::below(scratch)?;
            match verify_from(catalog, &range, index, &scratch, progress) {
                Ok(store) => {
                    let end = store.position();
                    verification.snapshots += 1;
                    verification.commits += end.version.0 - range.snapshots[index].name.version.0;
                    verification.newest = Some(end);
                }
                Err(error) if error.kind() == Kind::Corrupt => verification.problems.push(error),
                Err(error) => return Err(error),
            }
        }
    }
    Ok(verification)
}

fn verify_from(
    catalog: &mut Catalog,
    range: &Range,
    index: usize,
    scratch: &Scratch,
    progress: Progress<'_>,
) -> Result<SqliteStore> {
    let snapshot = &range.snapshots[index];
    let next = range.snapshots.get(index + 1).map(|next| next.name);
    let mut store = catalog.fetch_snapshot(snapshot, &scratch.file("verify.db"), progress)?;
    catalog.advance(&mut store, next.map_or(range.last(), |next| next.version), progress)?;
    progress("recounting", 0, 0)?;
    let checked = store.prove().and_then(|_| store.check_integrity());
    checked.map_err(|error| catalog.blame(&snapshot.name, error))?;
    if let Some(next) = next.filter(|next| next.chain != store.position().chain) {
        let why = "the commits before it belong to a different history";
        return Err(catalog.archive.damaged(&next.to_string(), why));
    }
    Ok(store)
}
