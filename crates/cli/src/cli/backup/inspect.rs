//! `backup list` and `backup verify`.

use std::time::Duration;

use serde_json::json;
use syncline_backup::restore::CommitSummary;
use syncline_backup::{self as backup, BranchId, Catalog, History, Verification};
use syncline_base::change::{Clock, SystemClock, Version};
use syncline_base::codes;
use syncline_base::error::{Error, Kind, Result};

use super::arguments::PlaceArgs;
use super::branches::print_branches;
use super::parent::Parent;
use super::report::{print_commit, print_problem, with_progress};
use crate::cli::comparison::counted;
use crate::cli::exit::{Exit, Outcome};
use crate::cli::output::{print_line, short, size};

/// Exit code 1 if commits are missing, or branches conflict.
pub(super) fn list(arguments: &PlaceArgs, schema: bool, branch: Option<BranchId>) -> Outcome {
    let json = arguments.json;
    let survey = match arguments.survey() {
        Err(error) if !schema && branch.is_none() => return parent(arguments, error)?.list(),
        survey => survey?,
    };
    print_branches(&survey, json)?;
    let mut catalog = match survey.catalog(branch) {
        Err(problem) if problem.code() == codes::BACKUP_BRANCHED || is_damage(&problem) => {
            print_problem(&problem, json)?;
            return Ok(Exit::No);
        }
        catalog => catalog?,
    };
    let History { ranges, undone, gaps } = catalog.history.clone();
    for range in &ranges {
        // The snapshot of a new database has no commit, and so no time.
        let from = Some(range.first().at).filter(|at| at.0 > 0);
        let to = Some(range.latest()).filter(|at| at.0 > 0);
        let first = range.first().version;
        let last = range.last();
        if json {
            print_line(json!({
                "type": "range", "first_version": first.0, "last_version": last.0,
                "from": from.map(|at| at.to_string()), "to": to.map(|at| at.to_string()),
            }))?;
        } else {
            let [from, to] =
                [from, to].map(|at| at.map_or("the database's creation".into(), short));
            print_line(format_args!("restorable from {from} to {to}: versions {first} to {last}"))?;
        }
        if schema {
            catalog.each_commit(first, last, &mut |commit, parts| {
                let summary = CommitSummary::of(commit, parts)?;
                if !summary.steps.is_empty() {
                    print_commit(&summary, ' ', json)?;
                }
                Ok(true)
            })?;
        }
    }
    for it in &undone {
        if json {
            print_line(json!({
                "type": "undone", "epoch": it.epoch.0,
                "first_version": it.first.0, "last_version": it.last.0,
            }))?;
        } else {
            print_line(format_args!(
                "undone, and restored only with --branch: versions {} to {} of epoch {}",
                it.first, it.last, it.epoch
            ))?;
        }
    }
    let mut exit = Exit::Yes;
    for gap in &gaps {
        if let Some(end) = catalog.end_of_harmless(gap)? {
            print_gap(gap.after, end, json)?;
        } else {
            print_problem(&catalog.gap_error(gap), json)?;
            exit = Exit::No;
        }
    }
    if let Err(damage) = catalog.ensure_readable() {
        print_problem(&damage, json)?;
        exit = Exit::No;
    }
    print_totals(&catalog, json)?;
    Ok(exit)
}

/// A location that holds no backup may be the parent of some.
fn parent(arguments: &PlaceArgs, error: Error) -> Result<Parent<'_>> {
    if error.code() != codes::BACKUP_EMPTY {
        return Err(error);
    }
    Parent::find(arguments)?.ok_or(error)
}

/// Whether a backup that exists has no catalog because objects are missing or damaged.
fn is_damage(error: &Error) -> bool {
    error.kind() == Kind::Corrupt || error.code() == codes::BACKUP_EMPTY
}

fn print_gap(after: Version, before: Version, json: bool) -> Result<()> {
    if json {
        return print_line(
            json!({"type": "gap", "after_version": after.0, "before_version": before.0}),
        );
    }
    print_line(format_args!(
        "no restore points between versions {after} and {before}; the backup continues with a snapshot"
    ))
}

fn print_totals(catalog: &Catalog, json: bool) -> Result<()> {
    let snapshots = catalog.listing.snapshots.len();
    let segments = catalog.listing.segments.len();
    let bytes = catalog.listing.bytes();
    if json {
        return print_line(json!({
            "type": "summary", "snapshots": snapshots, "segments": segments, "bytes": bytes,
        }));
    }
    let objects = [counted(snapshots, "snapshot"), counted(segments, "segment")].join(" and ");
    print_line(format_args!("{} in {objects}", size(bytes)))
}

/// Exit code 1 if any moment does not come back, or the last one is older than `max_age`.
pub(super) fn verify(arguments: &PlaceArgs, max_age: Option<Duration>) -> Outcome {
    let json = arguments.json;
    let mut stale = None;
    let survey = match arguments.survey() {
        Err(error) => return parent(arguments, error)?.verify(max_age),
        Ok(survey) => survey,
    };
    let found = match survey.catalog(None) {
        Err(error) if is_damage(&error) => {
            Verification { problems: vec![error], ..Verification::default() }
        }
        catalog => {
            let mut catalog = catalog?;
            // The time that the replay takes must not count.
            stale = max_age.and_then(|age| catalog.ensure_recent(age, SystemClock.now()).err());
            let scratch = tempfile::env::temp_dir();
            with_progress(json, |progress| backup::verify(&mut catalog, &scratch, progress))?
        }
    };
    for (after, before) in &found.harmless_gaps {
        print_gap(*after, *before, json)?;
    }
    for problem in found.problems.iter().chain(&stale) {
        print_problem(problem, json)?;
    }
    let is_whole = found.problems.is_empty();
    if json {
        print_line(json!({
            "type": "summary", "whole": is_whole, "stale": max_age.map(|_| stale.is_some()),
            "snapshots": found.snapshots, "commits": found.commits,
            "position": found.newest.map(|it| it.to_string()),
            "digest": found.newest.map(|it| it.digest.to_string()),
        }))?;
    } else if let Some(newest) = found.newest.filter(|_| is_whole) {
        print_line(format_args!(
            "{}: {} and {} match their digests, up to version {}",
            if stale.is_some() { "stale" } else { "intact" },
            counted(found.snapshots as usize, "snapshot"),
            counted(found.commits as usize, "commit"),
            newest.version
        ))?;
    } else {
        let is_source = found.problems.iter().all(|it| it.code() == codes::SOURCE_DAMAGED);
        let verdict = if is_source { "inconsistent database" } else { "damaged" };
        print_line(format_args!("{verdict}: {}", counted(found.problems.len(), "problem")))?;
    }
    Ok(if is_whole && stale.is_none() { Exit::Yes } else { Exit::No })
}
