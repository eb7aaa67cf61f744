//! `verify`: checks one copy, or with `--all` every copy of a node or of its cluster.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use serde_json::{Value as Json, json};
use syncline_api::client::{self, Client, ListEvidence, VerifyAnswer};
use syncline_base::codes;
use syncline_base::net::redact;
use syncline_base::progress::Reading;
use syncline_engine::{ClusterReport, DatabaseEntry};
use syncline_protocol::heal::recount::OWN_COPY_CHANGED;

use super::admin::{TIMEOUT, connect, named};
use super::arguments::VerifyArgs;
use super::comparison::{Progress, counted, number};
use super::database::ensure_not_doubted;
use super::exit::{Exit, Failure, Outcome};
use super::output::{note, print_line, printable};

const PROGRESS_EVERY: Duration = Duration::from_millis(200);

pub(crate) async fn run(arguments: &VerifyArgs) -> Outcome {
    if arguments.all { verify_all(arguments).await } else { verify_one(arguments).await }
}

async fn verify_one(arguments: &VerifyArgs) -> Outcome {
    let mode = match (arguments.adopt, arguments.repair) {
        (true, _) => "adopt",
        (_, true) => "repair",
        _ => "report",
    };
    let (client, database, status) = connect(&arguments.target).await?;
    if named(&client, &arguments.target).is_none() && status.placed.copies > 0 {
        let message = format!("the node has tenants, which a check of {database} would leave out");
        let hint = "add --all, or --database with a name from `syncline database list`";
        return Err(Failure::new(Exit::Usage, codes::DATABASE_MISSING, &message, hint));
    }
    let mirror = status.database(&database).and_then(|db| db.mirror.as_ref());
    let mut progress = Progress::new(arguments.json);
    let answer = tokio::select! {
        answer = client.verify(&database, mode) => answer,
        never = show_progress(&client, &database, &mut progress) => match never {},
    };
    progress.clear();
    let answer = answer?;
    if arguments.json {
        let exit = if answer.equal { Exit::Yes } else { Exit::No };
        print_line(result_json(&database, &status.node, &Ok(answer)))?;
        return Ok(exit);
    }
    for finding in &answer.findings {
        print_line(printable(finding))?;
    }
    let position = &answer.position;
    if answer.equal {
        print_line(format_args!("{database}: every row agrees at {position}"))?;
        return Ok(Exit::Yes);
    }
    if let Some(mirror) = mirror {
        print_line(format_args!("{database}: the copy does not equal its source at {position}"))?;
        // Each inexact object is a finding, which no repair removes.
        if !arguments.repair && answer.findings.len() > mirror.inexact.len() {
            note("  hint: `--repair` rebuilds the copy from the application's file");
        }
        return Ok(Exit::No);
    }
    print_line(format_args!(
        "{database}: the database differs from what was committed at {position}"
    ))?;
    if status.database(&database).is_some_and(|db| db.writers.is_some() || db.role != "writer") {
        note("  hint: `--repair` undoes these differences");
    } else if answer.findings.iter().any(|finding| finding == OWN_COPY_CHANGED) {
        note(
            "  hint: `--repair` undoes these differences; `--adopt` replaces the copy with the rows of the backing database",
        );
    } else {
        note("  hint: `--adopt` commits these differences; `--repair` undoes them");
    }
    Ok(Exit::No)
}

async fn show_progress(client: &Client, database: &str, progress: &mut Progress) -> Infallible {
    loop {
        tokio::time::sleep(PROGRESS_EVERY).await;
        if let Ok(answer) = super::status::fetch(client, Some(database)).await
            && let Ok(reading) = Reading::deserialize(&answer["databases"][0]["verifying"])
        {
            progress.reading(&reading);
        }
    }
}

#[derive(Default, Serialize)]
struct Counts {
    equal: usize,
    different: usize,
    /// The copy is corrupt, or could not be checked.
    failed: usize,
}

/// Checks one copy at a time, so that the other nodes of a database keep their capacity for clients.
async fn verify_all(arguments: &VerifyArgs) -> Outcome {
    let client = arguments.target.client(TIMEOUT)?;
    if let Some(name) = &client.endpoint().database {
        let message = format!("--all verifies every database, but the URL names {name:?}");
        let hint = "remove the name from the URL, or leave --all out";
        return Err(Failure::new(Exit::Usage, codes::ARGUMENT_INVALID, &message, hint));
    }
    let status = client.status().await?;
    let Inventory { copies, silent, evidence } =
        inventory(&client, &status.node, status.cluster).await?;

    let mut progress = Progress::new(arguments.json);
    let mut counts = Counts::default();
    for (done, (database, node)) in copies.iter().enumerate() {
        let (done, total) = (done as u64, copies.len() as u64);
        progress.reading(&Reading { what: "copies verified".into(), done, total });
        let result = if *node == status.node {
            client.verify(database, "report").await
        } else {
            client.verify_at(node, database).await
        };
        match &result {
            Ok(answer) if answer.equal => counts.equal += 1,
            Ok(_) => counts.different += 1,
            Err(failure) if was_dropped(&client, database, failure).await => continue,
            Err(_) => counts.failed += 1,
        }
        if arguments.json {
            print_line(result_json(database, node, &result))?;
            continue;
        }
        for line in result_lines(&result) {
            progress.clear();
            print_line(printable(&format!("{database} at {node}: {line}")))?;
        }
    }
    progress.clear();

    let databases = copies.iter().map(|(database, _)| database).collect::<BTreeSet<_>>().len();
    print_summary(&counts, databases, arguments.json)?;
    ensure_not_doubted(&evidence, Exit::No)?;
    if !silent.is_empty() {
        let message = format!(
            "these nodes did not answer, and may have further databases: {}",
            silent.join(", ")
        );
        return Err(Failure::new(
            Exit::No,
            codes::NOT_READY,
            &message,
            "start or remove them, and repeat",
        ));
    }
    Ok(if counts.different + counts.failed == 0 { Exit::Yes } else { Exit::No })
}

struct Inventory {
    /// Each copy's database and node.
    copies: BTreeSet<(String, String)>,
    /// The nodes that could not be asked for their unmanaged databases.
    silent: Vec<String>,
    evidence: ListEvidence,
}

async fn inventory(client: &Client, own: &str, is_cluster: bool) -> Result<Inventory, Failure> {
    let (list, evidence) = client.list_with_evidence("", false).await?;
    let mut copies = BTreeSet::new();
    for DatabaseEntry { name, id, nodes, members, .. } in list.databases {
        if id.is_none() || !is_cluster {
            copies.insert((name, own.to_owned()));
            continue;
        }
        // A database has members only from its first epoch on.
        let nodes = if members.is_empty() { nodes } else { members };
        copies.extend(nodes.into_iter().map(|node| (name.clone(), node)));
    }
    // The list lacks the configured databases that only other nodes have.
    let mut silent = Vec::new();
    if is_cluster {
        let ClusterReport { status, unmanaged_at, .. } = client.cluster_with(None).await?;
        for database in status.databases.into_iter().filter(|it| !it.placed) {
            copies.extend(database.members.into_iter().map(|it| (database.name.clone(), it.node)));
        }
        silent.extend(status.nodes.into_iter().filter(|it| !it.answers).map(|it| it.name));
        for (node, databases) in unmanaged_at {
            copies.extend(databases.into_iter().map(|database| (database, node.clone())));
        }
    }
    Ok(Inventory { copies, silent, evidence })
}

/// Whether the database has gone since it was listed. A run over many tenants takes hours.
async fn was_dropped(client: &Client, database: &str, failure: &client::Failure) -> bool {
    failure.code() == codes::DATABASE_UNKNOWN
        && client.database(database).await.is_err_and(|it| it.code() == codes::DATABASE_UNKNOWN)
}

/// None for a copy without findings.
fn result_lines(result: &client::Result<VerifyAnswer>) -> Vec<String> {
    match result {
        Ok(answer) => {
            let verdict =
                format!("the copy differs from what was committed at {}", answer.position);
            answer.findings.iter().cloned().chain((!answer.equal).then_some(verdict)).collect()
        }
        Err(failure) => {
            let error = format!("{} ({})", redact(&failure.to_string()), failure.code());
            [error].into_iter().chain(failure.hint().map(|hint| format!("hint: {hint}"))).collect()
        }
    }
}

fn result_json(database: &str, node: &str, result: &client::Result<VerifyAnswer>) -> Json {
    let mut line = json!({"type": "result", "database": database, "node": node});
    match result {
        Ok(answer) => {
            line["outcome"] = json!(if answer.equal { "equal" } else { "different" });
            line["position"] = json!(answer.position);
            line["findings"] = json!(answer.findings);
        }
        Err(failure) => {
            line["outcome"] = json!("failed");
            line["error"] = json!({
                "code": failure.code(),
                "message": redact(&failure.to_string()),
                "hint": failure.hint().unwrap_or_default(),
            });
        }
    }
    line
}

fn print_summary(counts: &Counts, databases: usize, as_json: bool) -> Result<(), Failure> {
    if as_json {
        let mut line = json!(counts);
        line["type"] = json!("summary");
        line["databases"] = json!(databases);
        return Ok(print_line(line)?);
    }
    let all = [(counts.equal, "equal"), (counts.different, "different"), (counts.failed, "failed")];
    let found = all.iter().filter(|(count, _)| *count > 0);
    let found =
        Vec::from_iter(found.map(|(count, what)| format!("{} {what}", number(*count as u64))));
    if found.is_empty() {
        print_line("there is no copy to verify")?;
    } else {
        print_line(format_args!(
            "copies of {}: {}",
            counted(databases, "database"),
            found.join(", ")
        ))?;
    }
    if counts.different > 0 {
        note("  hint: `syncline verify --database NAME` at that node says how to repair its copy");
    }
    Ok(())
}
