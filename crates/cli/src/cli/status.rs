//! `status` and `health`: how a node is doing.

use std::time::Duration;

use serde::Deserialize;
use serde_json::{Value as Json, json};
use syncline_api::client::{
    self, Asked, Client, DatabaseStatus, Endpoint, LocalProbe, NodeStatus, PlacedCopies, ReadyScope,
};
use syncline_base::quantity::counted;
use syncline_base::{codes, quoting};
use syncline_engine::{BackupStatus, Finding};
use syncline_sync::endpoint::http::Login;

use super::arguments::{HealthArgs, NodeRole, StatusArgs};
use super::comparison::number;
use super::exit::{Exit, Failure, Outcome};
use super::output::{note, print, print_line, printable, size};
use super::runtime::block_on;
use super::shell::table;
use super::{admin, followers, target, watch};

const TIMEOUT: Duration = Duration::from_secs(10);

/// Asks whether a node is alive, or whether it may be used as asked.
pub(crate) fn health(arguments: &HealthArgs) -> Outcome {
    block_on(async {
        let mut endpoint = arguments.node.endpoint()?;
        let mut problems = probe(arguments, &endpoint).await?;
        // A node hides its databases from a caller without a token, and a probe often has none.
        if problems.as_ref().is_err_and(|failure| failure.code() == codes::AUTH_REQUIRED)
            && arguments.node.database.is_none()
            && endpoint.database.is_some()
            && Login::from_environment()?.token.is_none()
        {
            note("the database in the URL is not checked, because that needs SYNCLINE_TOKEN");
            endpoint.database = None;
            problems = probe(arguments, &endpoint).await?;
        }
        let reasons = match problems {
            Err(syncline_api::client::Failure::Refused(refusal)) => vec![refusal.message],
            reasons => reasons?,
        };
        if reasons.is_empty() {
            print_line("ok")?;
            return Ok(Exit::Yes);
        }
        print_line(format_args!("unhealthy: {}", reasons.join("; ")))?;
        Ok(Exit::No)
    })
}

/// The node's reasons for being unhealthy. The outer error means that no request could be made.
async fn probe(
    arguments: &HealthArgs,
    endpoint: &Endpoint,
) -> Result<client::Result<Vec<String>>, Failure> {
    let role = arguments.role.map(|role| match role {
        NodeRole::Writer => "writer",
        NodeRole::Reader => "reader",
    });
    let asked = Asked { role, max_stale: arguments.max_stale };
    let has_conditions = role.is_some() || asked.max_stale.is_some();
    let scope = match (&arguments.node.database, &endpoint.database) {
        (Some(name), _) => ReadyScope::OwnCopy(name),
        (None, Some(name)) if has_conditions => ReadyScope::OwnCopy(name),
        // Probes often use the application's URL, which also works at a node without a copy.
        (None, Some(name)) => ReadyScope::AnyCopy(name),
        (None, None) => ReadyScope::Configured,
    };
    let checks_readiness = has_conditions || scope != ReadyScope::Configured;
    if arguments.local {
        let probe = LocalProbe::new(endpoint, Login::from_environment()?.token, TIMEOUT)?;
        return Ok(match checks_readiness {
            true => probe.unready(&asked, scope),
            false => probe.health().map(|()| Vec::new()),
        });
    }
    let client = target::client(&arguments.node.url, endpoint.clone(), TIMEOUT)?;
    Ok(match checks_readiness {
        true => client.unready_in(&asked, scope).await,
        false => client.health().await.map(|()| Vec::new()),
    })
}

pub(crate) fn run(arguments: &StatusArgs) -> Outcome {
    block_on(async {
        let client = arguments.node.client_for(arguments.database.as_deref(), TIMEOUT)?;
        let only = arguments.database.as_deref();
        if arguments.watch {
            return watch::run(&client, only, arguments.json).await;
        }
        let written = fetch(&client, only).await?;
        let status = read(&written)?;
        if let Some(name) = only
            && status.databases.is_empty()
        {
            return Err(admin::no_such(name, &[]));
        }
        if let Some(name) = &client.endpoint().database
            && only.is_none()
            && status.database(name).is_none()
        {
            note(format_args!(
                "warning: the URL names the database {name:?}, of which this node has no copy"
            ));
        }
        print(&if arguments.json {
            lines(&written)
        } else {
            render(&status) + &node_notes(&written, &status)
        })?;
        Ok(verdict_with_node(&written, &status))
    })
}

/// The exit code for the databases in `status` and for the node as a whole.
pub(crate) fn verdict_with_node(written: &Json, status: &NodeStatus) -> Exit {
    match verdict(&status.databases) {
        Exit::Yes if !node_findings(written).is_empty() => Exit::No,
        exit => exit,
    }
}

/// The findings about the node as a whole.
pub(crate) fn node_findings(written: &Json) -> Vec<Finding> {
    Vec::deserialize(&written["health"]["findings"]).unwrap_or_default()
}

/// Describes the node's findings, except for those that a database in `status` has too.
pub(crate) fn node_notes(written: &Json, status: &NodeStatus) -> String {
    let mut out = String::new();
    for Finding { code, what, hint, .. } in node_findings(written) {
        let verdicts = status.databases.iter().map(|database| &database.health);
        if verdicts.flat_map(|it| &it.findings).all(|shown| shown.code != code) {
            out += &format!("\n{}\n  hint: {}\n", printable(&what), printable(&hint));
        }
    }
    out
}

/// The status as the node wrote it. Its databases are those of the configuration and the placed ones
/// that are unwell; or `only` that one.
pub(crate) async fn fetch(client: &Client, only: Option<&str>) -> client::Result<Json> {
    let mut status = match only.or(client.endpoint().database.as_deref()) {
        Some(name) => client.status_with(name).await?,
        None => client.status_json().await?,
    };
    let unwell = status["placed"]["unwell"].as_array().cloned().unwrap_or_default();
    let Some(databases) = status.get_mut("databases").and_then(Json::as_array_mut) else {
        return Ok(status);
    };
    if let Some(name) = only {
        databases.retain(|database| database["name"] == name);
        status["placed"] = json!({});
        return Ok(status);
    }
    for database in unwell {
        if databases.iter().all(|listed| listed["name"] != database["name"]) {
            databases.push(database);
        }
    }
    Ok(status)
}

pub(crate) fn read(written: &Json) -> Result<NodeStatus, Failure> {
    NodeStatus::deserialize(written).map_err(|e| {
        let message = format!("the node's status cannot be read: {e}");
        Failure::new(
            Exit::Usage,
            codes::ANSWER_STRANGE,
            &message,
            "check that this program and the node have the same version",
        )
    })
}

/// Exit code 0 if healthy, 4 if an operator must decide, else 1.
fn verdict(databases: &[DatabaseStatus]) -> Exit {
    if databases.iter().any(DatabaseStatus::needs_decision) {
        return Exit::Decision;
    }
    let well = databases.iter().all(DatabaseStatus::is_well);
    if well { Exit::Yes } else { Exit::No }
}

/// One object a database, as the node wrote it. The first also has the queues that the node hosts.
fn lines(status: &Json) -> String {
    let mut databases = status["databases"].as_array().cloned().unwrap_or_default();
    if let Some((first, topics)) = databases.first_mut().zip(status.get("hosted_queues")) {
        first["hosted_queues"] = topics.clone();
    }
    let line = |mut database: Json| {
        database["type"] = "database".into();
        database["node"] = status["node"].clone();
        format!("{database}\n")
    };
    let mut out: String = databases.into_iter().map(line).collect();
    let placed = &status["placed"];
    if placed["copies"].as_u64().is_some_and(|copies| copies > 0) {
        let unwell = placed["unwell"].as_array().into_iter().flatten();
        let unwell: Vec<&Json> = unwell.map(|database| &database["name"]).collect();
        let summary = json!({
            "type": "placed", "node": status["node"],
            "copies": placed["copies"], "open": placed["open"], "unwell": unwell, "holding": placed["holding"],
        });
        out += &format!("{summary}\n");
    }
    if !node_findings(status).is_empty() {
        let node = json!({"type": "node", "node": status["node"], "health": status["health"]});
        out += &format!("{node}\n");
    }
    out
}

/// The headings of [`row`].
pub(crate) const HEAD: [&str; 11] = [
    "DATABASE", "ROLE", "STATE", "EPOCH", "VERSION", "VERIFIED", "BEHIND", "STALE", "HELD", "LOG",
    "DIGEST",
];

fn render(status: &NodeStatus) -> String {
    let rows: Vec<Vec<String>> = status.databases.iter().map(row).collect();
    let mut out = format!("node {}\n{}", status.node, table::align(&HEAD, &rows));
    out.push_str(&placed(&status.placed));
    for database in &status.databases {
        out.push_str(&notes(database));
    }
    out + &super::queues::hosted(&status.hosted_queues)
}

fn placed(PlacedCopies { copies, open, unwell, holding }: &PlacedCopies) -> String {
    if *copies == 0 {
        return String::new();
    }
    let health = match unwell.len() {
        // A copy that waits for a leader to open it has no verdict.
        0 => "`syncline database list` shows their states".to_owned(),
        shown => format!("the table shows {shown} unhealthy"),
    };
    let copies = number(*copies as u64);
    let open = number(*open as u64);
    let mut out = format!("copies of placed databases: {copies}, of which {open} open; {health}\n");
    for copy in holding {
        let name = printable(&copy.name);
        let list = quoting::command("syncline held list URL --database {}", &[&copy.name]);
        out += &format!("{name}: {}; see `{list}`\n", held_entries(copy.held));
    }
    out
}

pub(crate) fn held_entries(count: u64) -> String {
    let entries = if count == 1 { "entry" } else { "entries" };
    format!("{} held {entries} to replay or discard", number(count))
}

/// A database's cells.
pub(crate) fn row(database: &DatabaseStatus) -> Vec<String> {
    let of_writer = database.writers.as_ref().map(|writers| &writers.digest);
    let digest = of_writer.or(database.writers_digest.as_ref()).unwrap_or(&database.digest);
    vec![
        database.name.clone(),
        database.role_name().into(),
        database.state.clone(),
        database.epoch().into(),
        database.version().into(),
        database.verified.clone(),
        database.behind().to_string(),
        stale(database),
        database.held.to_string(),
        database.log_bytes.map_or("-".into(), size),
        digest.chars().take(12).collect(),
    ]
}

/// How old its copy may be, in words.
fn stale(database: &DatabaseStatus) -> String {
    database.stale_ms.map_or("no copy".into(), |stale| format!("{stale} ms"))
}

/// The operator's next step, unless the state resolves by itself.
fn next_step(database: &DatabaseStatus) -> Option<&'static str> {
    // At a mirror these states are about the application's file, and the node names the step.
    if database.mirror.is_some() {
        return None;
    }
    let has_many_writers = database.writers.is_some() || database.writers_digest.is_some();
    Some(match database.state.as_str() {
        "restored" => "`syncline resolve --keep node` or `--keep backing` chooses the side to keep",
        "source-damaged" if database.role != "writer" => {
            "run `syncline verify` at this node and at the writer, to see which copy is damaged"
        }
        "source-damaged" if has_many_writers => {
            "`syncline verify` at the writer shows what differs, and `--repair` restores the previous rows"
        }
        "source-damaged" => {
            "`syncline verify` at the writer shows what is wrong, and whether `--adopt` or `--repair` can help"
        }
        "fenced" => {
            "start it again as a reader; if its configuration has the role writer, set role = \"reader\" first"
        }
        _ => return None,
    })
}

/// The findings that no other part of the output describes.
fn findings(database: &DatabaseStatus) -> String {
    let mut out = String::new();
    for Finding { code, what, hint, .. } in &database.health.findings {
        let described_elsewhere = [
            Finding::DEGRADED,
            Finding::DISPUTED,
            Finding::HELD,
            Finding::PREPARED,
            "queue",
            "writers",
        ];
        let is_step_shown = database.note == format!("{what}; {hint}")
            || (*code == database.state && next_step(database).is_some());
        let is_incomplete = what.is_empty() || hint.is_empty();
        if is_incomplete || is_step_shown || described_elsewhere.contains(&code.as_str()) {
            continue;
        }
        if *what != database.note {
            out += &format!("\n{}: {}\n", database.name, printable(what));
        }
        out += &format!("  hint: {}\n", printable(hint));
    }
    out
}

fn backup(database: &str, backup: &BackupStatus) -> String {
    let seconds = backup.age_ms as f64 / 1000.0;
    // A mirror that is behind its source has no commits yet for what it lacks.
    let is_current = backup.behind == Some(0) && seconds < 1.0;
    let state = match backup.version {
        Some(version) if is_current && backup.problem.is_none() => {
            format!("has stored all commits, up to version {version}")
        }
        Some(version) if is_current => format!("has version {version}, but is failing"),
        Some(version) => {
            format!("has version {version}; its newest restore point is {seconds:.1} s old")
        }
        None => format!("has had no known restore point for {seconds:.0} s"),
    };
    let mut out = format!("{database}: the backup at {} {state}\n", printable(&backup.to));
    if let Some(advice) = &backup.advice {
        out += &format!("  note: {}\n", printable(advice));
    }
    out
}

/// The details printed below the table.
pub(crate) fn notes(database: &DatabaseStatus) -> String {
    let mut out = String::new();
    if !database.note.is_empty() {
        out.push_str(&format!("\n{}: {}\n", database.name, printable(&database.note)));
    }
    if let Some(step) = next_step(database) {
        out.push_str(&format!("  hint: {step}\n"));
    }
    out.push_str(&findings(database));
    out.push_str(&super::mirror::describe(database));
    out.push_str(&followers::describe(database));
    out.push_str(&super::queues::describe(database));
    out.push_str(&super::end::describe(database));
    for status in database.backup.iter().flat_map(BackupStatus::with_others) {
        out.push_str(&backup(&database.name, status));
    }
    let destinations = || database.queue.iter().flat_map(|queue| &queue.destinations);
    let listed = || database.replication.iter().flat_map(|replication| &replication.followers);
    let is_listed = |name: &str| {
        listed().any(|follower| follower.node == name) || destinations().any(|it| it.node == name)
    };
    for reader in database.readers.iter().filter(|reader| reader.lost || !is_listed(&reader.node)) {
        let same = reader.position == database.position;
        let version = reader.position.split('.').nth(1).unwrap_or("?");
        let place = if same {
            "is at the same position".into()
        } else {
            format!("last reported version {version}")
        };
        let lost =
            if reader.lost { "; the log no longer has the commits that it needs" } else { "" };
        out.push_str(&format!("{}: reader {} {place}{lost}\n", database.name, reader.node));
    }
    if database.expiring_conflicts > 0 {
        let values = counted(database.expiring_conflicts as usize, "overwritten value");
        out.push_str(&format!(
            "{}: `syncline conflicts list` still shows {values}\n",
            database.name
        ));
    }
    if database.held > 0 {
        out.push_str(&format!(
            "{}: {}; see `syncline held list`\n",
            database.name,
            held_entries(database.held)
        ));
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(state: &str) -> Json {
        json!({"node": "a", "databases": [{
            "name": "main", "role": "writer", "state": state, "note": "look here",
            "position": format!("3.42.{}", "0".repeat(32)), "digest": "ab".repeat(16),
            "verified": "40", "source_version": "44", "stale_ms": 7, "held": 2, "log_bytes": 2048,
            "readers": [{"node": "r1", "position": format!("3.41.{}", "0".repeat(32))}],
        }]})
    }

    fn parsed(state: &str) -> NodeStatus {
        serde_json::from_value(node(state)).unwrap()
    }

    #[test]
    fn the_exit_says_whether_an_operator_must_act() {
        for (health, exit) in [
            (json!({"grade": "ok"}), Exit::Yes),
            (json!({"grade": "degraded"}), Exit::No),
            (json!({"grade": "degraded", "needs_decision": true}), Exit::Decision),
        ] {
            let mut status = node("ok");
            status["databases"][0]["health"] = health.clone();
            assert_eq!(verdict(&read(&status).unwrap().databases), exit, "{health}");
        }
    }

    #[test]
    fn a_status_is_a_table_with_what_needs_attention_below() {
        insta::assert_snapshot!(render(&parsed("ok")), @r"
        node a
        DATABASE  ROLE    STATE  EPOCH  VERSION  VERIFIED  BEHIND  STALE  HELD  LOG    DIGEST
        main      writer  ok         3       42        40       2   7 ms     2  2 KiB  abababababab

        main: look here
        main: reader r1 last reported version 41
        main: 2 held entries to replay or discard; see `syncline held list`
        ");
    }

    /// The operator should not have to look up the command in the manual.
    #[test]
    fn what_waits_for_a_person_names_the_next_step() {
        assert!(render(&parsed("restored")).contains("`syncline resolve --keep node`"));
        assert!(!render(&parsed("stale")).contains("hint:"));
    }

    #[test]
    fn a_step_that_the_note_has_is_not_repeated() {
        let mut status = node("stale");
        status["databases"][0]["note"] = "it is down (X); start it".into();
        let finding = Finding::new("stale", "it is down (X)", "start it");
        status["databases"][0]["health"] = json!({"findings": [finding]});
        assert_eq!(render(&read(&status).unwrap()).matches("start it").count(), 1);
    }

    #[test]
    fn a_state_gets_one_step() {
        for state in ["stale", "restored"] {
            let mut status = node(state);
            status["databases"][0]["note"] = "why".into();
            let finding = Finding::new(state, "why", "do this");
            status["databases"][0]["health"] = json!({"findings": [finding]});
            assert_eq!(render(&read(&status).unwrap()).matches("hint:").count(), 1, "{state}");
        }
    }

    #[test]
    fn copies_without_a_verdict_are_not_called_healthy() {
        let mut status = parsed("ok");
        status.placed.copies = 2;
        assert!(!render(&status).contains("healthy"));
    }

    #[test]
    fn many_writers_are_not_advised_to_adopt() {
        let mut status = parsed("source-damaged");
        status.databases[0].role = "reader".into();
        assert!(render(&status).contains("at this node and at the writer"));
        status.databases[0].role = "writer".into();
        assert!(render(&status).contains("--adopt"));
        status.databases[0].writers_digest = Some("ab".repeat(16));
        assert!(render(&status).contains("--repair") && !render(&status).contains("--adopt"));
    }

    /// A promoted reader reports the role `writer`, but is already configured as a reader.
    #[test]
    fn a_fenced_node_may_need_no_new_role() {
        assert!(render(&parsed("fenced")).contains("start it again as a reader; if "));
    }

    #[test]
    fn json_lines_carry_the_node_and_a_type() {
        let text = lines(&node("ok"));
        let line: Json = serde_json::from_str(text.trim()).unwrap();
        assert_eq!((line["type"].as_str(), line["node"].as_str()), (Some("database"), Some("a")));
    }
}
