//! How far the readers of the change feed have come, for a copy that drops what nobody lacks.
//!
//! Subscribers have no names, and confirm nothing. One that leaves gets a bookmark, and whoever resumes within that
//! bookmark's range takes it over. So each subscriber has one, though not always its own.
//!
//! Left out: a subscriber that resumes from much earlier than what it was sent. That takes `log.keep_for`.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use syncline_base::change::{Timestamp, Version};
use syncline_base::error::Result;

use super::file::{IfDamaged, StateFile, json};
use crate::options::DatabaseOptions;

const MAX_AWAY: usize = 64;

#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
struct Bookmark {
    /// The subscriber resumes between these two versions.
    processed: Version,
    given: Version,
    seen: Timestamp,
}

#[derive(Default)]
pub(crate) struct Subscribers {
    connected: BTreeMap<u64, Bookmark>,
    away: Vec<Bookmark>,
    next_id: u64,
    saved: Vec<Bookmark>,
}

/// Without the file, subscribers that were away may need a snapshot.
fn bookmarks_file(options: &DatabaseOptions) -> StateFile<'_, Vec<Bookmark>> {
    StateFile::of(options, "subscribers", json(), IfDamaged::Ignore)
}

impl Subscribers {
    pub fn load(options: &DatabaseOptions) -> Result<Subscribers> {
        let saved = if options.keeps_short_log() { bookmarks_file(options).load()? } else { None };
        let saved = saved.unwrap_or_default();
        Ok(Subscribers { away: saved.clone(), saved, ..Subscribers::default() })
    }

    pub fn save(&mut self, options: &DatabaseOptions) {
        if !options.keeps_short_log() {
            return;
        }
        let all: Vec<_> = self.connected.values().chain(&self.away).copied().collect();
        if all != self.saved {
            bookmarks_file(options).save_unsynced(&all);
            self.saved = all;
        }
    }

    /// The lowest version from which a subscriber may resume that is connected, or has left `within` this time.
    pub fn lowest(&self, now: Timestamp, within: Duration) -> Option<Version> {
        let away = self.away.iter().filter(|it| now.since(it.seen) < within);
        self.connected.values().chain(away).map(|it| it.processed).min()
    }

    /// The lowest version that a connected subscriber has been given.
    pub fn lowest_given(&self) -> Option<Version> {
        self.connected.values().map(|it| it.given).min()
    }

    /// Of several bookmarks, the one that holds the least goes.
    fn take_over(&mut self, at: Version) {
        let covers = |it: &Bookmark| (it.processed..=it.given).contains(&at);
        if let Some(place) = self.away.iter().rposition(covers) {
            self.away.remove(place);
        }
    }

    /// Returns the new subscriber's id.
    pub(super) fn join(&mut self, at: Version, resumes: bool, now: Timestamp) -> u64 {
        if resumes {
            self.take_over(at);
        }
        self.next_id += 1;
        self.connected.insert(self.next_id, Bookmark { processed: at, given: at, seen: now });
        self.next_id
    }

    pub(super) fn advance(&mut self, id: u64, processed: Version, given: Version, now: Timestamp) {
        let bookmark = self.connected.get_mut(&id).expect("it has not left");
        *bookmark = Bookmark { processed, given, seen: now };
    }

    pub(super) fn leave(&mut self, id: u64, now: Timestamp, expiry: Duration) {
        let bookmark = self.connected.remove(&id).expect("each subscriber leaves once");
        self.away.retain(|it| now.since(it.seen) < expiry);
        self.away.push(Bookmark { seen: now, ..bookmark });
        // The lower bookmarks keep the log for those that go.
        self.away.sort_by_key(|it| it.processed);
        self.away.truncate(MAX_AWAY);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: Duration = Duration::from_secs(3600);

    fn with_away(ranges: &[(u64, u64)]) -> Subscribers {
        let mut all = Subscribers::default();
        for &(processed, given) in ranges {
            let (processed, given) = (Version(processed), Version(given));
            all.connected.insert(0, Bookmark { processed, given, seen: Timestamp(0) });
            all.leave(0, Timestamp(0), HOUR);
        }
        all
    }

    #[test]
    fn a_subscriber_that_resumes_leaves_the_log_of_another_in_place() {
        let mut all = with_away(&[(5, 9), (3, 9)]);
        all.take_over(Version(10));
        all.take_over(Version(9));
        assert_eq!(all.lowest(Timestamp(0), HOUR), Some(Version(3)));
        assert_eq!(all.lowest(Timestamp(0) + HOUR, HOUR), None);
        all.take_over(Version(9));
        assert_eq!(all.lowest(Timestamp(0), HOUR), None);
    }
}
