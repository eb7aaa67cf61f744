//! The decisions about one entry: `held replay`, `held resolve` and `held discard`.

use serde_json::json;
use syncline_api::client::held::Replayed;
use syncline_base::codes;

use super::arguments::{HeldDiscardArgs, HeldOne, HeldReplayArgs, HeldResolveArgs};
use super::json::json_line;
use super::show::newer_values;
use crate::cli::admin::connect;
use crate::cli::exit::{Exit, Outcome};
use crate::cli::output::{note, print, print_line, printable};
use crate::cli::sql_file;

pub(crate) async fn replay(arguments: &HeldReplayArgs, id: i64) -> Outcome {
    let options = arguments.options()?;
    let (client, database, _) = connect(&arguments.target).await?;
    if arguments.force {
        match newer_values(&client, &database, id).await {
            Ok(values) => values.lines().for_each(note),
            // The replay says better what has become of the entry.
            Err(failure) if failure.code() == codes::HELD_UNKNOWN => {}
            Err(failure) => return Err(failure.into()),
        }
    }
    let Replayed { position, warnings } = client.held_replay_with(&database, id, &options).await?;
    if arguments.json {
        let result = json!({"id": id, "position": position, "warnings": warnings});
        print(&json_line("replayed", &database, result))?;
    } else {
        print_line(format_args!("{id} was applied again, at {position}"))?;
        for warning in &warnings {
            note(format_args!("warning: {}", printable(warning)));
        }
    }
    Ok(Exit::Yes)
}

pub(crate) async fn resolve(arguments: &HeldResolveArgs) -> Outcome {
    let HeldOne { target, id, json } = &arguments.entry;
    let sql = sql_file::read(&arguments.sql)?;
    let (client, database, _) = connect(target).await?;
    let position = client.held_resolve(&database, *id, &sql).await?;
    if *json {
        print(&json_line("resolved", &database, json!({"id": id, "position": position})))?;
    } else {
        print_line(format_args!("{id} was resolved, at {position}"))?;
    }
    Ok(Exit::Yes)
}

pub(crate) async fn discard(arguments: &HeldDiscardArgs) -> Outcome {
    let HeldOne { target, id, json } = &arguments.entry;
    let (client, database, _) = connect(target).await?;
    let mut discarded = vec![*id];
    if arguments.dependents {
        discarded.extend(client.held_discard_with_dependents(&database, *id).await?);
    } else {
        client.held_discard(&database, *id).await?;
    }
    for id in discarded {
        if *json {
            print(&json_line("discarded", &database, json!({"id": id})))?;
        } else {
            print_line(format_args!("{id} was discarded"))?;
        }
    }
    Ok(Exit::Yes)
}
