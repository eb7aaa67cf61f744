//! `restore`: builds a moment of a backup, and writes it to a file or commits its difference to a running database.

use std::path::Path;

use serde_json::json;

use super::arguments::{RestoreArgs, remote_node_at};
use super::report::{print_commit, publish_file, rows_in_words, rows_json, size, with_progress};
use crate::backup::origin::Origin;
use crate::backup::restore::{Moment, ensure_free, folder_of};
use crate::backup::revert::Preview;
use crate::backup::{Catalog, Scratch};
use crate::change::Version;
use crate::cli::confirm;
use crate::cli::exit::{Exit, Failure, Outcome};
use crate::cli::output::{note, print_line, printable};
use crate::cli::target;
use crate::codes;
use crate::error::{Kind, Result};
use crate::store::sqlite::SqliteStore;

/// So many commits are shown on each side of the moment.
const CONTEXT: u64 = 5;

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
        if arguments.moment() != Moment::Newest {
            let message =
                format!("{} is a single file, which holds only one point in time", file.display());
            let hint = "leave --at and --position out, or name a backup's folder";
            return Err(Failure::new(Exit::Usage, codes::MOMENT_UNAVAILABLE, &message, hint));
        }
        return Ok(Found::File(file));
    }
    let mut catalog = arguments.place.catalog()?;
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

fn build(found: Found<'_>, scratch: &Scratch, json: bool) -> Result<SqliteStore> {
    let path = scratch.file("moment.db");
    with_progress(json, |progress| match found {
        Found::InBackup(mut catalog, version) => catalog.build(version, &path, progress),
        Found::File(file) => {
            let mut store = SqliteStore::open_copy_of(file, &path)?;
            store.prove().map(|_| store)
        }
    })
}

fn to_file(arguments: &RestoreArgs, target: &Path) -> Outcome {
    ensure_free(target)?;
    let found = find(arguments)?;
    if arguments.dry_run {
        return Ok(Exit::Yes);
    }
    let scratch = Scratch::below(folder_of(target))?;
    let json = arguments.place.json;
    publish_file(build(found, &scratch, json)?, target, json)
}

fn into_node(arguments: &RestoreArgs, url: &str) -> Outcome {
    let json = arguments.place.json;
    let endpoints = target::endpoints(url, arguments.database.as_deref())?;
    let node = remote_node_at(&endpoints)?;
    // The preview must name the database that will change, also if only --database names it.
    let url = &endpoints.iter().map(ToString::to_string).collect::<Vec<_>>().join(",");
    let scratch = Scratch::below(&tempfile::env::temp_dir())?;
    let mut moment = build(find(arguments)?, &scratch, json)?;

    // The present comes last, so that it is as fresh as it can be when the operator confirms.
    let preview = with_progress(json, |progress| {
        let path = scratch.file("now.db");
        node.snapshot(&path, progress)?;
        progress("comparing", 0, 0)?;
        Preview::of(
            &mut SqliteStore::open_scratch(&path)?,
            &mut moment,
            &arguments.tables,
            &scratch,
        )
    })?;
    print_preview(&preview, url, json)?;
    if arguments.dry_run {
        return Ok(Exit::Yes);
    }
    if preview.is_empty() {
        preview.confirm(&node)?;
        return Ok(Exit::Yes);
    }
    if !arguments.yes && !is_confirmed()? {
        note("nothing was restored");
        return Ok(Exit::No);
    }

    let position = with_progress(json, |progress| preview.commit(&node, progress))?;
    if json {
        let version = position.version.0;
        print_line(
            json!({"type": "summary", "position": position.to_string(), "version": version}),
        )?;
    } else {
        print_line(format_args!(
            "committed as version {}; each restored table matches the backup's digest\nto undo it, \
             restore from the backup of {url} with --position {}",
            position.version,
            position.version.0.saturating_sub(1)
        ))?;
    }
    Ok(Exit::Yes)
}

fn print_preview(preview: &Preview, url: &str, json: bool) -> Result<()> {
    if json {
        return print_line(json!({
            "type": "preview", "steps": preview.steps, "rows": rows_json(&preview.rows),
            "bytes": preview.bytes, "loses_rowids": preview.loses_rowids,
        }));
    }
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
        print_line("  set counters or user_version")?;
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
