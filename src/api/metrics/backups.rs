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
    series("syncline_backup_up", |it| f64::from(it.with_others().all(BackupStatus::is_up)));
    series("syncline_backup_age_seconds", |it| {
        it.with_others().map(|it| it.age_ms).fold(0, u64::max) as f64 / 1000.0
    });
}
