//! The series of databases that have a continuous backup.

use std::fmt::Write;

use super::followers::head;
use crate::engine::{BackupStatus, Status};

pub(super) fn render(text: &mut String, databases: &[&Status]) {
    let mut series = |name, value: fn(&BackupStatus) -> f64| {
        head(text, name);
        for Status { name: database, backup, .. } in databases {
            if let Some(backup) = backup {
                let _ = writeln!(text, "{name}{{database=\"{database}\"}} {}", value(backup));
            }
        }
    };
    series("syncline_backup_up", |it| f64::from(it.problem.is_none() && it.version.is_some()));
    series("syncline_backup_age_seconds", |it| it.age_ms as f64 / 1000.0);
}
