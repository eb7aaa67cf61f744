//! The series of databases that mirror an application's file. They end when the node stops leading, except for those
//! of an application behind a published port.

use std::fmt::Write;

use syncline_engine::{ApplicationStatus, MirrorStatus, Status};

use super::followers::head;

pub(super) fn render(text: &mut String, databases: &[&Status]) {
    let mirrors = || databases.iter().filter_map(|it| Some((&it.name, it.mirror.as_ref()?)));
    let mut series = |name, value: fn(&MirrorStatus) -> Option<f64>| {
        head(text, name);
        for (database, mirror) in mirrors() {
            if let Some(value) = value(mirror) {
                let _ = writeln!(text, "{name}{{database=\"{database}\"}} {value}");
            }
        }
    };
    series("syncline_mirror_lag_seconds", |it| it.lag_ms.map(|ms| ms as f64 / 1000.0));
    series("syncline_mirror_rounds_total", |it| Some(it.rounds as f64));
    series("syncline_mirror_fills_total", |it| Some(it.fills as f64));
    series("syncline_mirror_read_bytes_total", |it| Some(it.read_bytes as f64));
    series("syncline_mirror_busy_seconds_total", |it| Some(it.busy_ms as f64 / 1000.0));
    series("syncline_mirror_wal_bytes", |it| Some(it.wal_bytes as f64));
    series("syncline_mirror_inexact_objects", |it| Some(it.inexact.len() as f64));

    let name = "syncline_mirror_scans_total";
    head(text, name);
    for (database, mirror) in mirrors() {
        for (cause, count) in &mirror.scans {
            let _ = writeln!(text, "{name}{{database=\"{database}\",cause=\"{cause}\"}} {count}");
        }
    }
    render_application(text, databases);
}

fn render_application(text: &mut String, databases: &[&Status]) {
    let main = databases.iter().find_map(|it| Some((&it.name, it.application.as_ref()?)));
    let Some((database, application)) = main else { return };
    let ApplicationStatus { is_running, starts, holds, held_total_ms, .. } = *application;
    let findings = databases.iter().flat_map(|it| &it.health.findings);
    let findings = findings.filter(|it| matches!(it.code.as_str(), "command-failed" | "inexact"));
    for (name, value) in [
        ("syncline_application_running", f64::from(u8::from(is_running))),
        ("syncline_application_starts_total", starts as f64),
        ("syncline_application_findings", findings.count() as f64),
        ("syncline_gate_holds_total", holds as f64),
        ("syncline_gate_held_seconds_total", held_total_ms / 1000.0),
    ] {
        head(text, name);
        let _ = writeln!(text, "{name}{{database=\"{database}\"}} {value}");
    }
}
