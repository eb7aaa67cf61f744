//! Renders a mirror's source, and its application, for `status`.

use syncline_api::client::DatabaseStatus;
use syncline_engine::{ApplicationStatus, InexactObject, LargeValues, MirrorStatus};

use super::comparison::counted;
use super::output::printable;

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
        _ if application.is_running => {
            format!("the command runs here ({})", counted(application.starts as usize, "start"))
        }
        Some(_) if database.role == "writer" => {
            "the command is to run here, but accepts no connections yet".into()
        }
        Some(node) => format!("this node passes requests on to the command at {node}"),
        None => "this node knows of no leader to run the command".into(),
    }
}

/// How long the answers of one node's command have waited.
pub(crate) fn holds(ApplicationStatus { holds, held_ms, .. }: &ApplicationStatus) -> String {
    match *holds as usize {
        0 => "no answer has had to wait".into(),
        holds => {
            format!("answers were held {}, lately for {held_ms:.1} ms", counted(holds, "time"))
        }
    }
}

fn source_lines(mirror: &MirrorStatus) -> Vec<String> {
    let mut lines = vec![source(mirror), work(mirror)];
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
        out += &format!("; {}", counted(mirror.inexact.len(), "inexact object"));
    }
    out
}

fn source(MirrorStatus { source, lag_ms, .. }: &MirrorStatus) -> String {
    match lag_ms {
        Some(ms) => format!("mirrors {source}, at most {ms} ms behind"),
        None => format!("mirrors {source}, and has not caught up since its start"),
    }
}

fn work(mirror: &MirrorStatus) -> String {
    let scans = mirror.scans.iter().filter(|(_, count)| **count > 0);
    let scans: Vec<_> = scans.map(|(cause, count)| format!("{count} {cause}")).collect();
    format!(
        "{}, {}; scans: {}; the file is {} here, and its WAL has {:.1} MiB",
        counted(mirror.rounds as usize, "round"),
        counted(mirror.fills as usize, "fill"),
        if scans.is_empty() { "none".into() } else { scans.join(", ") },
        if mirror.is_open { "open" } else { "closed" },
        mirror.wal_bytes as f64 / f64::from(1 << 20),
    )
}
