//! The series of databases that have a continuous backup. All placed databases share one, which shows the worst.

use std::fmt::Write;

use syncline_engine::{BackupStatus, Status};

use super::followers::head;
use crate::admin::placed::PlacedCopies;

pub(super) fn render(text: &mut String, databases: &[&Status], placed: &PlacedCopies) {
    let mut series = |name, of_placed: f64, value: fn(&BackupStatus) -> f64| {
        head(text, name);
        for Status { name: database, backup, .. } in databases {
            if let Some(backup) = backup {
                let _ = writeln!(text, "{name}{{database=\"{database}\"}} {}", value(backup));
            }
        }
        if !placed.local.backups.is_empty() {
            let _ = writeln!(text, "{name}{{database=\"*\"}} {of_placed}");
        }
    };
    let are_up = placed.local.backups.iter().all(|(is_up, _)| *is_up);
    let oldest = placed.local.backups.iter().filter_map(|(_, age)| *age).max().unwrap_or_default();
    series("syncline_backup_up", f64::from(are_up), |it| {
        f64::from(it.with_others().all(BackupStatus::is_up))
    });
    series("syncline_backup_age_seconds", oldest.as_secs_f64(), |it| {
        it.with_others().map(|it| it.age_ms).fold(0, u64::max) as f64 / 1000.0
    });
}
