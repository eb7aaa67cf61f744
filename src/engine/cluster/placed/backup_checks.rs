//! Takes turns among the closed databases whose backups are due for a check.
//!
//! Only a few copies are open for a check, however many fail. Those that have waited longest go first.

use std::time::{Instant, SystemTime};

use super::Placed;
use crate::engine::state::lock;

const MAX_CHECKS: usize = 8;

impl Placed {
    /// Chooses the copies to open for a check, and returns their keys.
    pub(super) fn request_backup_checks(&self) -> Vec<String> {
        if self.options.template.backup.is_none() {
            return Vec::new();
        }
        let now = Instant::now();
        let wall = SystemTime::now();
        let mut copies = lock(&self.copies);
        let mut room = MAX_CHECKS;
        let mut due = Vec::new();
        for (key, copy) in copies.iter_mut() {
            if copy.is_open() || copy.is_busy() {
                room = room.saturating_sub(usize::from(copy.backup.is_requested));
                continue;
            }
            copy.backup.is_requested = false;
            if copy.backup.is_due(now, wall) && copy.may_retry(now) {
                due.push((key, &mut copy.backup));
            }
        }
        due.sort_by_key(|(_, backup)| backup.not_before);
        let mut keys = Vec::new();
        for (key, backup) in due.into_iter().take(room) {
            backup.is_requested = true;
            keys.push(key.clone());
        }
        keys
    }
}
