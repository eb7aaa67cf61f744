//! Renders a mirror's source, and its application, for `status`.

use syncline_api::client::DatabaseStatus;
use syncline_engine::{ApplicationStatus, InexactObject, LargeValues, MirrorStatus};

use super::comparison::{counted, times};
use super::output::{printable, size};

/// The source, the work so far, and what the copies lack.
pub(crate) fn describe(database: &DatabaseStatus) -> String {
    let mut lines = Vec::new();
    if let Some(application) = &database.application {
        lines.push(command(database, application));
        if application.is_running {
            lines.push(holds(application));
        }
    }
    lines.extend(database.mirror.iter().flat_map(source_lines));
    let inexact = match &database.mirror {
        // The mirror knows of some that its copy does not record.
        Some(mirror) if database.inexact.is_empty() => &mirror.inexact,
        _ => &database.inexact,
    };
    for InexactObject { name, reason } in inexact {
        lines.push(format!("{name} is not mirrored exactly: {reason}"));
    }
    let mut out = String::from(if lines.is_empty() { "" } else { "\n" });
    for line in lines {
        out += &format!("{}: {}\n", database.name, printable(&line));
    }
    out
}

/// A follower knows who leads, but not whether that node's command listens.
fn command(database: &DatabaseStatus, application: &ApplicationStatus) -> String {
    match &application.node {
        _ if application.is_running && application.starts > 1 => {
            format!("the command runs here, and was started {}", times(application.starts))
        }
        _ if application.is_running => "the command runs here".into(),
        Some(_) if database.role == "writer" => {
            "the command is to run here, but accepts no connections yet".into()
        }
        Some(node) => format!("this node passes requests on to the command at {node}"),
        None => "this node knows of no leader to run the command".into(),
    }
}

/// How long the answers of one node's command have waited.
pub(crate) fn holds(ApplicationStatus { holds, held_ms, .. }: &ApplicationStatus) -> String {
    match *holds {
        0 => "no answer has had to wait for replication".into(),
        holds => {
            format!(
                "answers have waited for replication {}, lately for {held_ms:.1} ms",
                times(holds)
            )
        }
    }
}

fn source_lines(mirror: &MirrorStatus) -> Vec<String> {
    let mut lines = vec![source(mirror)];
    lines.extend(work(mirror));
    lines.push(file_state(mirror));
    if let Some(error) = &mirror.lease_error {
        lines.push(format!(
            "the mirror keeps the file open, because it cannot take a file lease to tell when the application has \
             closed it: {error}"
        ));
        lines.push("to allow leases on Linux, run the node as the owner of the -shm file, or give it CAP_LEASE".into());
    }
    for LargeValues { table, updates, bytes } in &mirror.large_values {
        lines.push(format!(
            "{table}: large values were stored again {updates} times, {} MiB in all; raise mirror.every to store them \
             less often",
            bytes >> 20
        ));
    }
    if !mirror.excluded.is_empty() {
        lines.push(format!("excluded: {}", mirror.excluded.join(", ")));
    }
    lines
}

/// The same in short, to append to a line of `status --watch`.
pub(crate) fn summary(database: &DatabaseStatus) -> String {
    let mut out = String::new();
    if let Some(application) = &database.application {
        out += &format!("; {}", printable(&command(database, application)));
        if application.is_running {
            out += &format!("; {}", holds(application));
        }
    }
    let Some(mirror) = &database.mirror else { return out };
    out += &format!("; {}", printable(&source(mirror)));
    if !mirror.inexact.is_empty() {
        out += &format!("; {} not mirrored exactly", counted(mirror.inexact.len(), "object"));
    }
    out
}

fn source(MirrorStatus { source, lag_ms, .. }: &MirrorStatus) -> String {
    match lag_ms {
        Some(ms) => format!("mirrors {source}, at most {ms} ms behind"),
        None => format!("mirrors {source}, and has not caught up since its start"),
    }
}

/// What the mirror has done since the node started.
fn work(mirror: &MirrorStatus) -> Option<String> {
    let mut parts = Vec::new();
    if mirror.fills > 0 {
        parts.push(format!("built its copy from scratch {}", times(mirror.fills)));
    }
    if mirror.rounds > 0 {
        parts.push(format!("read the file's changes {}", times(mirror.rounds)));
    }
    let scans = mirror.scans.iter().filter(|(_, count)| **count > 0);
    let scans = scans.map(|(cause, count)| format!("{} {}", times(*count), occasion(cause)));
    let scans = Vec::from_iter(scans);
    if !scans.is_empty() {
        parts.push(format!("read the whole file {}", scans.join(", ")));
    }
    (!parts.is_empty()).then(|| format!("so far, the mirror has {}", parts.join("; ")))
}

/// The cause of a scan in words. A newer node may know further causes.
fn occasion(cause: &str) -> String {
    match cause {
        "start" => "at the start".into(),
        "reopen" => "after reopening it".into(),
        "wal-lost" => "after missing a part of its WAL".into(),
        "recount" => "after finding a difference".into(),
        "retry" => "after a failed read".into(),
        other => format!("({other})"),
    }
}

fn file_state(mirror: &MirrorStatus) -> String {
    let state = if mirror.is_open { "has the file open" } else { "has closed the file" };
    match mirror.wal_bytes {
        0 => format!("the mirror {state}"),
        bytes => format!("the mirror {state}; the file's WAL takes {}", size(bytes)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn described(mirror: serde_json::Value) -> String {
        describe(&serde_json::from_value(json!({"name": "main", "mirror": mirror})).unwrap())
    }

    #[test]
    fn a_mirror_names_only_the_work_that_it_has_done() {
        let busy = json!({
            "source": "app.db", "lag_ms": 6, "rounds": 23, "fills": 0, "is_open": true, "wal_bytes": 4096,
            "scans": {"start": 1, "reopen": 2, "retry": 0},
        });
        insta::assert_snapshot!(described(busy).trim(), @r"
        main: mirrors app.db, at most 6 ms behind
        main: so far, the mirror has read the file's changes 23 times; read the whole file 2 times after reopening it, once at the start
        main: the mirror has the file open; the file's WAL takes 4 KiB
        ");
        assert!(!described(json!({"source": "app.db"})).contains("so far"));
    }
}
