//! `database create`, `move`, `drop`, `undrop` and `purge`.

use std::io::IsTerminal;
use std::time::Duration;

use syncline_api::client::{Client, NewDatabase};
use syncline_base::codes;
use syncline_engine::DatabaseEntry;

use super::arguments::{CreateArgs, DropArgs, MoveArgs, PurgeArgs, UndropArgs};
use super::list::{ensure_not_doubted, json_line, moment};
use crate::cli::exit::{Exit, Failure, Outcome};
use crate::cli::output::{note, print_line, printable};
use crate::cli::wait::{self, Poll};
use crate::cli::{admin, confirm};

const TIMEOUT: Duration = Duration::from_secs(60);

const NAME_NEEDED: &str = "once a database has been created, the nodes refuse SQL whose URL names no database, except from \
    Syncline's own commands and drivers. End your applications' URLs with /NAME/, or configure default = true";

pub(crate) async fn create(arguments: &CreateArgs) -> Outcome {
    let copies_rows = arguments.from.is_some() || arguments.from_backup.is_some();
    let timeout = if copies_rows { admin::TIMEOUT } else { TIMEOUT };
    let (client, name) = arguments.target.connect(timeout)?;
    let new = NewDatabase {
        copies: arguments.copies,
        to: arguments.to.clone(),
        from: arguments.from.clone(),
        from_backup: arguments.from_backup.clone(),
        at: arguments.at.map(|at| at.to_string()),
    };
    let ends_default = client.would_end_default(&name).await?;
    let asks = ends_default && !arguments.yes && std::io::stdin().is_terminal();
    if asks {
        note(format_args!("warning: {NAME_NEEDED}"));
        if !confirm::ask(&format!("Create {name}?"), codes::NOT_CONFIRMED, "nothing was created")? {
            note("nothing was created");
            return Ok(Exit::No);
        }
    }
    let entry = client.create_database(&name, &new).await?;
    if ends_default && !asks {
        note(format_args!("warning: {NAME_NEEDED}"));
    }
    report(&entry, arguments.target.json, &format!("created {name} {}", place(&entry)))
}

pub(crate) async fn relocate(arguments: &MoveArgs) -> Outcome {
    let (client, name) = arguments.target.connect(TIMEOUT)?;
    let json = arguments.target.json;
    let before = client.database(&name).await?;
    if arguments.to.is_empty() && !arguments.anywhere {
        refuse_if_pinned(&before)?;
    }
    let left = if arguments.to.is_empty() { arguments.copies } else { Some(arguments.to.len()) };
    if let Some(left) = left.filter(|left| before.id.is_some() && (1..before.copies).contains(left))
    {
        note(format_args!("note: this leaves {left} of the {} copies of {name}", before.copies));
    }
    let request = |accept| client.move_database(&name, &arguments.to, arguments.copies, accept);
    let entry = wait::giving_up_copies(json, arguments.accept_loss, request).await?;
    if arguments.no_wait {
        return report(&entry, json, &format!("{name} will be {}", place(&entry)));
    }
    let entry = wait_until_moved(&client, &name, json).await?;
    report(&entry, json, &format!("{name} is {}", place(&entry)))
}

/// A move without nodes unpins a database, which `--copies` alone must not do silently.
fn refuse_if_pinned(entry: &DatabaseEntry) -> Result<(), Failure> {
    if !entry.pinned {
        return Ok(());
    }
    let message = format!("{} is pinned to {}", entry.name, entry.nodes.join(", "));
    let hint = "name its new nodes with --to, or add --anywhere to unpin it";
    Err(Failure::new(Exit::Usage, codes::ARGUMENT_INVALID, &message, hint))
}

async fn wait_until_moved(
    client: &Client,
    name: &str,
    quiet: bool,
) -> Result<DatabaseEntry, Failure> {
    wait::until_done(quiet, async || {
        let entry = client.database(name).await?;
        // The state alone does not tell: a database that is moving may be unavailable for a moment.
        let has_arrived = entry.members.len() == entry.nodes.len()
            && entry.nodes.iter().all(|node| entry.members.contains(node));
        if has_arrived && entry.state != "moving" {
            return Ok(Poll::Done(entry));
        }
        let from = entry.members.join(", ");
        let to = entry.nodes.join(", ");
        let problem = entry.problem.map(|problem| format!("; {problem}")).unwrap_or_default();
        Ok(Poll::Pending(format!("moving {name} from {from} to {to}{problem}")))
    })
    .await
}

pub(crate) async fn drop(arguments: &DropArgs) -> Outcome {
    // The node waits for the backup, and then for the copies to close.
    let (client, name) = arguments.target.connect(2 * TIMEOUT)?;
    if !arguments.yes {
        // A mistyped name fails here, before the question.
        let entry = client.database(&name).await?;
        let question = format!("Drop {name} {}? Its clients lose it at once.", place(&entry));
        if !confirm::ask(&question, codes::NOT_CONFIRMED, "nothing was dropped")? {
            note("nothing was dropped");
            return Ok(Exit::No);
        }
    }
    let request = |accept| client.drop_database(&name, accept);
    let dropped = wait::giving_up_copies(arguments.target.json, arguments.accept_loss, request);
    let entry = match dropped.await {
        // Only after the drop did it turn out that the backup may lack writes.
        Err(doubt) if arguments.accept_loss && doubt.code() == codes::BACKUP_INCOMPLETE => {
            note(format_args!("warning: {}", printable(&doubt.to_string())));
            return Ok(Exit::Yes);
        }
        entry => entry?,
    };
    let sentence = match &entry.kept_until {
        Some(until) => format!(
            "dropped {name}; `syncline database undrop` brings it back until {}",
            moment(until)
        ),
        None => format!("dropped {name}"),
    };
    report(&entry, arguments.target.json, &sentence)
}

pub(crate) async fn undrop(arguments: &UndropArgs) -> Outcome {
    let (client, name) = arguments.target.connect(TIMEOUT)?;
    let entry = client.undrop_database(&name, arguments.id.as_deref()).await?;
    let json = arguments.target.json;
    let sentence = match (entry.state.as_str(), &entry.problem) {
        ("dropped", _) if entry.kept_until.is_some() => {
            format!(
                "{name} had been dropped, and is now recorded so; repeat this command to bring it back"
            )
        }
        ("dropped", _) => format!("{name} had been dropped, and its files are deleted"),
        ("restoring", _) => format!(
            "{name} is no longer dropped, but is not restored yet; if `syncline database list` keeps \
             showing `restoring`, check that the backup location has the folder {name}.{}",
            entry.id.as_deref().unwrap_or_default()
        ),
        ("unavailable", Some(problem)) => {
            format!("{name} is no longer dropped, but is unavailable {}: {problem}", place(&entry))
        }
        _ => {
            report(&entry, json, &format!("{name} is back {}", place(&entry)))?;
            note(
                "  note: if it was dropped, it has missed any migrations since; repeat them with `syncline database run`",
            );
            return Ok(Exit::Yes);
        }
    };
    report(&entry, json, &sentence).map(|_| Exit::No)
}

pub(crate) async fn purge(arguments: &PurgeArgs) -> Outcome {
    let (client, name) = arguments.target.connect(TIMEOUT)?;
    let mut id = arguments.id.clone();
    if !arguments.yes {
        let entry = preview_purge(&client, &name, id.as_deref()).await?;
        let dropped_at = moment(entry.dropped_at.as_deref().unwrap_or_default());
        let question = format!(
            "Delete the files of {name}, dropped at {dropped_at}? You cannot undrop it afterwards."
        );
        if !confirm::ask(&question, codes::NOT_CONFIRMED, "nothing was purged")? {
            note("nothing was purged");
            return Ok(Exit::No);
        }
        // The name may be reused and dropped again while the question waits.
        id = entry.id;
    }
    let request = |accept| client.purge_database(&name, id.as_deref(), accept);
    let entry =
        wait::giving_up_copies(arguments.target.json, arguments.accept_loss, request).await?;
    let backup =
        entry.backup.as_ref().map(|at| format!("; any backup at {at} stays")).unwrap_or_default();
    report(&entry, arguments.target.json, &format!("purged {name}{backup}"))
}

/// The dropped database that the operator is asked about.
async fn preview_purge(
    client: &Client,
    name: &str,
    id: Option<&str>,
) -> Result<DatabaseEntry, Failure> {
    let is_meant = |it: &DatabaseEntry| it.name == name && (id.is_none() || it.id.as_deref() == id);
    let (dropped, evidence) = client.list_with_evidence(name, true).await?;
    ensure_not_doubted(&evidence, Exit::No)?;
    let mut meant = dropped.databases.into_iter().filter(is_meant);
    let hint =
        "`syncline database list --dropped` shows what can be purged, with the values for --id";
    let Some(entry) = meant.next() else {
        let message = format!("no such dropped database {name:?} is kept");
        return Err(Failure::new(Exit::Usage, codes::DATABASE_UNKNOWN, &message, hint));
    };
    if meant.next().is_some() || client.databases(name).await?.databases.iter().any(is_meant) {
        let message = format!("several databases have had the name {name:?}");
        return Err(Failure::new(Exit::Usage, codes::DATABASE_AMBIGUOUS, &message, hint));
    }
    Ok(entry)
}

fn place(entry: &DatabaseEntry) -> String {
    let pinned = if entry.pinned { " (pinned)" } else { "" };
    format!("on {}{pinned}", entry.nodes.join(", "))
}

fn report(entry: &DatabaseEntry, json: bool, sentence: &str) -> Outcome {
    if json {
        print_line(json_line(entry))?;
    } else {
        print_line(printable(sentence))?;
    }
    Ok(Exit::Yes)
}
