//! Takes turns among the closed databases whose backups are due for a check.
//!
//! Only a few copies are open for a check, however many fail. Those that have waited longest go first.
//! A stop reports the closed databases whose backups lack writes.

use std::time::{Duration, Instant, SystemTime};

use syncline_base::codes;
use syncline_base::error::Error;
use syncline_protocol::order::placement::{Existence, name_in};

use super::Placed;
use crate::state::lock;

const MAX_CHECKS: usize = 8;
const POLL: Duration = Duration::from_millis(20);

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

    /// For a stop: a single node opens the closed databases whose backups lack writes, so that it can complete those.
    /// Logs and returns an error for each that stays closed. A node that has left its cluster can open none.
    pub(in crate::cluster) async fn open_unsaved(&self, within: Duration) -> Vec<Error> {
        let deadline = Instant::now() + within;
        let mut keys = self.unsaved_and_closed();
        while self.is_alone && !keys.is_empty() && Instant::now() < deadline {
            keys.iter().take(MAX_CHECKS).for_each(|key| drop(self.ask(key)));
            tokio::time::sleep(POLL).await;
            keys = self.unsaved_and_closed();
        }
        let incomplete = |key: &String| {
            let message = format!(
                "the backup of the idle database {} may lack its last commits",
                name_in(key)
            );
            let error = Error::storage(codes::BACKUP_INCOMPLETE, message)
                .hint("keep the data directory, and run this node until `syncline status` reports no problem");
            tracing::error!(database = key, "{error}");
            error
        };
        keys.iter().map(incomplete).collect()
    }

    /// The keys of the databases that this node led last, whose backups may lack writes, and that nobody leads now.
    fn unsaved_and_closed(&self) -> Vec<String> {
        if self.options.template.backup.is_none() {
            return Vec::new();
        }
        let mut keys = Vec::new();
        for (key, copy) in lock(&self.copies).iter() {
            let is_attended = copy.hosted().is_some_and(|it| it.database.answers_for_last_writes());
            let is_live = copy.stored_placement().is_some_and(|it| it.existence == Existence::Live);
            let is_unsaved = copy.backup.record().is_none_or(|record| !record.had_every_write());
            if is_live && is_unsaved && !is_attended && copy.has_data() {
                keys.push(key.clone());
            }
        }
        keys.retain(|key| {
            let last = self.manager.record(key).ok().and_then(|(_, record)| record.complete);
            last.map_or(self.is_alone, |last| last.leader.name == self.own_name())
        });
        keys
    }
}
