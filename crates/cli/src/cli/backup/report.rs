//! What the commands of backups print alike.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, LazyLock, Mutex};

use serde_json::{Value as Json, json};
use syncline_backup::origin::Progress as ShowProgress;
use syncline_backup::restore::{CommitSummary, publish};
use syncline_base::change::layout::is_system_table;
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_store::Source;
use syncline_store::sqlite::{Inexact, SqliteStore};

use crate::cli::comparison::{Progress, counted, number};
use crate::cli::exit::{Exit, Outcome};
use crate::cli::output::{error_json, note, print_data, print_line, printable};
use crate::cli::runtime::stop_on_signals;

/// A line names no more changes of one commit.
const MOST_CHANGES: usize = 4;

const REPAIR_HINT: &str = "  hint: run the printed SQL on the file, with the application's SQLite, functions and collations";
const CHECK_HINT: &str =
    "  hint: the file is complete otherwise; check these tables before you start the application";

static STOP: LazyLock<Option<Arc<AtomicBool>>> = LazyLock::new(|| stop_on_signals().ok());

/// Runs `work` under a progress line.
pub(super) fn with_progress<T>(
    json: bool,
    work: impl FnOnce(ShowProgress<'_>) -> Result<T>,
) -> Result<T> {
    LazyLock::force(&STOP);
    let mut report = |what: &str, done, all| {
        // Ending with an error deletes the copies that are being built.
        if STOP.as_ref().is_some_and(|stop| stop.load(Ordering::Relaxed)) {
            return Err(Error::retry(
                codes::BACKUP_INTERRUPTED,
                "a signal has stopped the command",
            ));
        }
        syncline_base::progress::report(what, done, all);
        Ok(())
    };
    Progress::watch(&Mutex::new(Progress::new(json)), || work(&mut report))
}

/// Such as `orders: 2 inserted, 1 deleted`.
pub(super) fn rows_in_words(table: &str, counts: &[u64; 3]) -> String {
    let verbs = ["inserted", "updated", "deleted"].into_iter().zip(counts);
    let words: Vec<String> = verbs
        .filter(|(_, count)| **count > 0)
        .map(|(verb, count)| format!("{} {verb}", number(*count)))
        .collect();
    format!("{}: {}", printable(table), words.join(", "))
}

pub(super) fn rows_json(rows: &BTreeMap<String, [u64; 3]>) -> Json {
    let entry = |(table, [inserted, updated, deleted]): (&String, &[u64; 3])| {
        (table.clone(), json!({"inserted": inserted, "updated": updated, "deleted": deleted}))
    };
    Json::Object(rows.iter().map(entry).collect())
}

/// `mark` stands in front of the line.
pub(super) fn print_commit(commit: &CommitSummary, mark: char, json: bool) -> Result<()> {
    let CommitSummary { position, at, steps, rows } = commit;
    if json {
        return print_line(json!({
            "type": "commit", "position": position.to_string(), "version": position.version.0,
            "at": at.to_string(), "steps": steps, "rows": rows_json(rows),
        }));
    }
    let mut changes: Vec<String> = steps.iter().map(|step| printable(step)).collect();
    changes.extend(rows.iter().map(|(table, counts)| rows_in_words(table, counts)));
    if changes.len() > MOST_CHANGES {
        let more = changes.split_off(MOST_CHANGES).len();
        changes.push(format!("{more} more"));
    }
    let changes = if changes.is_empty() { "no table changes".into() } else { changes.join("; ") };
    print_line(format_args!("{mark} {:>10}  {at}  {changes}", position.version.0))
}

/// Gives a recounted copy its name as a plain file, and says what is in it.
pub(super) fn publish_file(mut store: SqliteStore, target: &Path, json: bool) -> Outcome {
    let standing = store.standing()?;
    let digests = store.digests()?;
    let tables: Vec<_> = digests.tables().filter(|(name, _)| !is_system_table(name)).collect();
    let rows: u64 = tables.iter().map(|(_, table)| table.rows).sum();
    let inexact = publish(store, target)?;

    let position = standing.position;
    let at = (standing.at.0 > 0).then(|| standing.at.to_string());
    let summary = format!(
        "wrote {}: version {}{}, {} with {}\nverified: the rows match that version's digest, {}",
        target.display(),
        position.version,
        at.as_ref().map(|at| format!(" of {at}")).unwrap_or_default(),
        counted(tables.len(), "table"),
        counted(rows as usize, "row"),
        position.digest
    );
    if json {
        let objects =
            inexact.objects.iter().map(|(name, why)| json!({"name": name, "reason": why}));
        print_line(json!({
            "type": "summary", "file": target.to_string_lossy(), "position": position.to_string(),
            "version": position.version.0, "at": at, "digest": position.digest.to_string(),
            "tables": tables.len(), "rows": rows, "schema_sql": inexact.repair_sql,
            "inexact": objects.collect::<Json>(), "inexact_unknown": inexact.is_unrecorded,
        }))?;
    } else {
        print_summary(&summary, &inexact)?;
    }
    Ok(if inexact.objects.is_empty() { Exit::Yes } else { Exit::Decision })
}

fn print_summary(summary: &str, inexact: &Inexact) -> Result<()> {
    if inexact.is_unrecorded {
        note(Inexact::UNRECORDED);
    }
    if inexact.objects.is_empty() {
        return print_line(summary);
    }
    // Standard output has only the SQL, so that it can go to a file.
    if let Some(sql) = &inexact.repair_sql {
        print_data(sql)?;
    }
    note(summary);
    for (name, reason) in &inexact.objects {
        note(printable(&format!("{name} is not restored exactly: {reason}")));
    }
    note(if inexact.repair_sql.is_some() { REPAIR_HINT } else { CHECK_HINT });
    Ok(())
}

pub(super) fn print_problem(problem: &Error, json: bool) -> Result<()> {
    if json {
        return print_line(error_json("problem", problem));
    }
    print_line(format_args!(
        "{} ({})\n  hint: {}",
        problem.message(),
        problem.code(),
        problem.hint_text()
    ))
}
