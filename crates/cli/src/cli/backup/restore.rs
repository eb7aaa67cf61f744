//! `restore`: builds a moment of a backup, and writes it to a file or commits its difference to a running database.

use std::path::Path;
use std::time::{Duration, Instant};

use serde_json::json;
use syncline_backup::later::LaterCommits;
use syncline_backup::origin::{Origin, Progress};
use syncline_backup::restore::{Moment, ensure_free};
use syncline_backup::revert::Preview;
use syncline_backup::{Catalog, RemoteNode, Scratch};
use syncline_base::change::layout::is_system_table;
use syncline_base::change::{Position, Version};
use syncline_base::error::{Error, Kind, Result};
use syncline_base::{codes, quoting};
use syncline_store::Source;
use syncline_store::disk::directory_of;
use syncline_store::sqlite::SqliteStore;

use super::arguments::{RestoreArgs, remote_node_at};
use super::branches::catalog_to_restore;
use super::parent::Parent;
use super::report::{print_commit, publish_file, rows_in_words, rows_json, with_progress};
use crate::cli::exit::{Exit, Failure, Outcome};
use crate::cli::output::{note, print_line, printable, size};
use crate::cli::{confirm, new_path, target};

/// In the scratch folder: the node's database.
const PRESENT: &str = "now.db";
/// So many commits are shown on each side of the moment.
const CONTEXT: u64 = 5;
/// A paused application starts again by itself after this long, plus so many times the first comparison's duration.
const TIME_TO_CONFIRM: Duration = Duration::from_secs(60);
const COMPARISONS_IN_PAUSE: u32 = 3;

/// A moment that was found, and is not built yet.
enum Found<'a> {
    InBackup(Box<Catalog>, Version),
    File(&'a Path),
}

pub(super) fn run(arguments: &RestoreArgs) -> Outcome {
    match (&arguments.to, &arguments.into) {
        (Some(file), _) => to_file(arguments, file),
        (_, Some(url)) => into_node(arguments, url),
        (None, None) => unreachable!("one of them is required"),
    }
}

/// Finds the moment, and shows the commits around it.
fn find(arguments: &RestoreArgs) -> Result<Found<'_>, Failure> {
    let file = Path::new(&arguments.place.place);
    if file.is_file() {
        if arguments.moment() != Moment::Newest || arguments.branch.is_some() {
            let message =
                format!("{} is a single file, which holds only one point in time", file.display());
            let hint = "leave --at, --position and --branch out, or name a backup's folder";
            return Err(Failure::new(Exit::Usage, codes::MOMENT_UNAVAILABLE, &message, hint));
        }
        return Ok(Found::File(file));
    }
    let mut catalog = catalog_to_restore(arguments)?;
    let version = catalog.find(arguments.moment())?;
    let json = arguments.place.json;
    // A damaged neighbour must not keep this moment from being restored.
    let commits = match catalog.around(version, CONTEXT) {
        Err(error) if error.kind() == Kind::Corrupt => {
            note(format_args!("the commits around it cannot be shown: {}", error.message()));
            Vec::new()
        }
        commits => commits?,
    };
    if json {
        print_line(json!({"type": "moment", "version": version.0}))?;
    } else {
        print_line(format_args!("the restore point is after version {version}"))?;
    }
    for commit in commits {
        print_commit(&commit, if commit.position.version == version { '>' } else { ' ' }, json)?;
    }
    Ok(Found::InBackup(Box::new(catalog), version))
}

fn build(found: &mut Found<'_>, scratch: &Scratch, json: bool) -> Result<SqliteStore> {
    let path = scratch.file("moment.db");
    with_progress(json, |progress| match found {
        Found::InBackup(catalog, version) => {
            catalog.build_reporting(*version, &path, progress, &mut |damage: &Error| {
                note(format_args!("trying an older snapshot: {}", damage.message()));
            })
        }
        Found::File(file) => {
            let mut store = SqliteStore::open_copy_of(file, &path)?;
            store.prove().map(|_| store)
        }
    })
}

fn note_early_end(found: &mut Found<'_>, moment: Moment) {
    if let Found::InBackup(catalog, version) = found
        && let Some(end) = catalog.end_before(moment, *version)
    {
        note(format_args!("the backup ends at {end}, before the requested time"));
    }
}

fn to_file(arguments: &RestoreArgs, target: &Path) -> Outcome {
    new_path::check("--to", target)?;
    if target.is_dir()
        && !Path::new(&arguments.place.place).is_file()
        && let Some(parent) = Parent::find(&arguments.place)?
    {
        return parent.restore(arguments, target);
    }
    ensure_free(target)?;
    let mut found = find(arguments)?;
    note_early_end(&mut found, arguments.moment());
    if arguments.dry_run {
        return Ok(Exit::Yes);
    }
    let scratch = Scratch::below(directory_of(target))?;
    let json = arguments.place.json;
    publish_file(build(&mut found, &scratch, json)?, target, json)
}

fn into_node(arguments: &RestoreArgs, url: &str) -> Outcome {
    let json = arguments.place.json;
    if arguments
        .copy_name
        .as_ref()
        .is_some_and(|name| name.is_empty() || quoting::items(&arguments.tables).len() != 1)
    {
        let message = "--as needs a name, and exactly one table in --tables";
        let hint = "run the command once for each table, with the same --position";
        return Err(Failure::new(Exit::Usage, codes::ARGUMENT_INVALID, message, hint));
    }
    let endpoints = target::endpoints(url, arguments.database.as_deref())?;
    let node = remote_node_at(url, &endpoints)?;
    // The preview must name the database that will change, also if only --database names it.
    let url = &endpoints.iter().map(ToString::to_string).collect::<Vec<_>>().join(",");
    let scratch = Scratch::below(&tempfile::env::temp_dir())?;
    let mut found = find(arguments)?;
    note_early_end(&mut found, arguments.moment());
    let mut moment = build(&mut found, &scratch, json)?;
    if let Found::File(file) = found
        && moment.objects().all(|object| is_system_table(&object.table))
    {
        let message = format!("{} has no tables, so restoring it would drop all", file.display());
        let hint = "check that the file is complete; `syncline export` writes a complete one";
        return Err(Failure::new(Exit::Usage, codes::RESTORE_REFUSED, &message, hint));
    }

    // The present comes last, so that it is as fresh as it can be when the operator confirms.
    let began = Instant::now();
    let mut preview = with_progress(json, |progress| {
        node.snapshot(&scratch.file(PRESENT), progress)?;
        compare(arguments, &mut found, &mut moment, &node, &scratch, progress)
    })?;
    let pause_limit = TIME_TO_CONFIRM + began.elapsed() * COMPARISONS_IN_PAUSE;
    if let Some(exit) = propose(arguments, &preview, &node, url)? {
        return Ok(exit);
    }

    // Only a confirmed restore stops an application. What it has written since the preview needs a new confirmation.
    let pause = preview.pause(&node, pause_limit)?;
    if let Some(pause) = pause.as_ref().filter(|it| it.changed_at.is_some()) {
        note(format_args!(
            "the application has written since that preview; it is now stopped for at most {} s, for a new one",
            pause_limit.as_secs()
        ));
        let scratch = Scratch::below(&tempfile::env::temp_dir())?;
        preview = with_progress(json, |progress| {
            pause.snapshot(&scratch.file(PRESENT), progress)?;
            compare(arguments, &mut found, &mut moment, &node, &scratch, progress)
        })?;
        if let Some(exit) = propose(arguments, &preview, &node, url)? {
            return Ok(exit);
        }
    }

    let position = with_progress(json, |progress| preview.commit(&node, progress))?;
    print_summary(arguments, position, url)?;
    Ok(Exit::Yes)
}

/// Shows the preview, and asks. Returns the exit code, unless the preview is to be committed.
fn propose(
    arguments: &RestoreArgs,
    preview: &Preview,
    node: &RemoteNode,
    url: &str,
) -> Result<Option<Exit>, Failure> {
    // The preview may come from a follower, so only the leader can say that nothing is left to do.
    if preview.is_empty() && !arguments.dry_run {
        preview.confirm(node)?;
    }
    print_preview(preview, url, arguments.place.json)?;
    if arguments.dry_run || preview.is_empty() {
        return Ok(Some(Exit::Yes));
    }
    if !arguments.yes && !is_confirmed()? {
        note("nothing was restored");
        return Ok(Some(Exit::No));
    }
    Ok(None)
}

/// Finds the difference from the node's database, which is in `scratch`, to `moment`.
fn compare(
    arguments: &RestoreArgs,
    found: &mut Found<'_>,
    moment: &mut SqliteStore,
    node: &dyn Origin,
    scratch: &Scratch,
    progress: Progress<'_>,
) -> Result<Preview> {
    let now = &mut SqliteStore::open_scratch(&scratch.file(PRESENT))?;
    let mut later = match found {
        Found::InBackup(catalog, version) => {
            Some(LaterCommits { catalog, version: *version, node, present: now.standing()? })
        }
        Found::File(_) => None,
    };
    if let (Some(later), Some(time)) = (&later, arguments.at) {
        later.ensure_backup_reaches(time)?;
    }

    progress("comparing", 0, 0)?;
    let tables = &quoting::items(&arguments.tables);
    let mut preview = match &arguments.copy_name {
        Some(name) => Preview::of_copy(now, moment, &tables[0], name, scratch)?,
        None => Preview::in_place(now, moment, tables, later.as_mut(), scratch, progress)?,
    };
    if let Some(mismatch) = later.and_then(|later| later.history_mismatch()) {
        preview
            .warnings
            .push(format!("{mismatch}: check the location, and the database in --into"));
    }
    Ok(preview)
}

fn print_summary(arguments: &RestoreArgs, position: Position, url: &str) -> Result<()> {
    let version = position.version.0;
    if arguments.place.json {
        return print_line(
            json!({"type": "summary", "position": position.to_string(), "version": version}),
        );
    }
    if let Some(name) = &arguments.copy_name {
        let name = printable(name);
        return print_line(format_args!(
            "committed as version {version}; drop {name} when you no longer need it"
        ));
    }
    print_line(format_args!(
        "committed as version {version}; each restored table matches the backup's digest\nto undo it, \
         restore from the backup of {url} with --position {}",
        version.saturating_sub(1)
    ))
}

fn print_preview(preview: &Preview, url: &str, json: bool) -> Result<()> {
    if json {
        return print_line(json!({
            "type": "preview", "steps": preview.steps, "rows": rows_json(&preview.rows),
            "bytes": preview.bytes, "loses_rowids": preview.loses_rowids, "warnings": preview.warnings,
        }));
    }
    print_changes(preview, url)?;
    for warning in &preview.warnings {
        print_line(format_args!("warning: {}", printable(warning)))?;
    }
    Ok(())
}

fn print_changes(preview: &Preview, url: &str) -> Result<()> {
    if preview.is_empty() {
        return print_line(format_args!("{url} already matches that point in time"));
    }
    print_line(format_args!("one commit of {} to {url} would do this:", size(preview.bytes)))?;
    for step in &preview.steps {
        let warning = if step.starts_with("DROP TABLE") { ", with all its rows" } else { "" };
        print_line(format_args!("  {}{warning}", printable(step)))?;
    }
    for (table, counts) in &preview.rows {
        print_line(format_args!("  {}", rows_in_words(table, counts)))?;
    }
    if preview.steps.is_empty() && preview.rows.is_empty() {
        let notes = if preview.plan.is_for_mirror() {
            ", or restore the file's statistics and layout"
        } else {
            ""
        };
        print_line(format_args!("  set counters or user_version{notes}"))?;
    }
    if preview.plan.is_for_mirror() {
        print_line("the application stops for the commit, and starts again on a new file")?;
    }
    if preview.loses_rowids {
        print_line(
            "hidden rowids are not restored in format 1: rebuild a full-text index that refers to them",
        )?;
    }
    Ok(())
}

fn is_confirmed() -> Result<bool, Failure> {
    confirm::ask("Commit it?", codes::RESTORE_REFUSED, "nothing was restored")
}
