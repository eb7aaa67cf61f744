//! The sync position of a table: the version mark, the candidate for the next mark, and the progress of the walk.
//!
//! ```text
//! versions   1 ………… mark ………………… pending ……… newest
//!            in B    read again     read again
//!                    every round    every round
//! ```
//!
//! A transaction may take version 10 and commit after 11 was seen. So the newest version becomes the mark only when no
//! lower one can still commit: on PostgreSQL when all transactions open at that time have ended, with a single writer
//! at once, and elsewhere after the configured overlap. That round reads from the old mark once more, to pick up the
//! late rows. Rows at the mark are always read again, because several may share a version.

use serde::{Deserialize, Serialize};

use crate::endpoint::{Horizon, Key, hex_key};

/// Kept for each table, in B, in the transaction of the rows.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SyncPosition {
    /// Everything below is in B.
    #[serde(with = "hex_key")]
    pub mark: Option<Key>,
    /// The newest version that was seen, and when it may become the mark.
    pub pending: Option<Pending>,
    /// The walk has compared all keys up to this one.
    #[serde(with = "hex_key")]
    pub walked: Option<Key>,
    /// When it last went on, in seconds of Unix time.
    pub walked_at: u64,
    /// Rows of a batch.
    pub batch: Option<usize>,
    /// Remaining rounds of full comparison after the version column missed a change.
    #[serde(default)]
    pub doubted: u32,
    /// Deletes were postponed while another table was paused. A full comparison must find them again.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub postponed: bool,
    /// A's newest version in the last round.
    #[serde(default, with = "hex_key")]
    pub newest: Option<Key>,
    /// A version shortly below `newest`. The rows from here on reveal a restore.
    #[serde(default, with = "hex_key")]
    pub recent_from: Option<Key>,
    /// A's number of rows in the last round, if the rows were counted.
    pub rows: Option<u64>,
    /// The most rows in a step of the walk, after the connection broke during a larger step.
    pub walk_limit: Option<u64>,
    /// When the last full comparison or pass of the walk ended, in seconds of Unix time.
    pub compared_at: Option<u64>,
    /// B probably has rows that A has deleted, and no search has looked for them yet.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_surplus: bool,
    /// The time that has paid for the searches so far, in seconds of Unix time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub searches_paid_until: Option<u64>,
    /// B's number of rows when the delete guard of release 0.5.0 stopped the table. A round moves it to the table's size.
    #[serde(default, skip_serializing)]
    pub guarded_rows: Option<u64>,
}

/// A version that is not safe yet.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Pending {
    /// The version.
    #[serde(with = "hex_key::required")]
    pub version: Key,
    /// Safe once no transaction below this is open.
    pub xmax: Option<u64>,
    /// When it was seen, in seconds of Unix time.
    pub seen: u64,
}

impl SyncPosition {
    /// A reset position, which no longer says anything about the rows in B.
    pub fn unknown(&self) -> SyncPosition {
        let SyncPosition { batch, doubted, compared_at, .. } = *self;
        SyncPosition { batch, doubted, compared_at, ..SyncPosition::default() }
    }

    /// Whether the position says that B has some of A's versions.
    pub(crate) fn is_known(&self) -> bool {
        self.mark.is_some() || self.pending.is_some()
    }

    /// The highest version that was synced. Positions of release 0.3.0 have no `newest`.
    pub(crate) fn highest_version(&self) -> Option<Key> {
        let pending = self.pending.as_ref().map(|pending| &pending.version);
        self.newest.as_ref().max(self.mark.as_ref()).max(pending).cloned()
    }

    /// The lowest version whose rows a round may read again.
    pub(crate) fn lowest_recent(&self) -> Option<Key> {
        match &self.recent_from {
            Some(from) => self.mark.clone().min(Some(from.clone())),
            None => self.mark.clone(),
        }
    }

    /// Makes the pending version the mark, if it is safe by now.
    pub fn ripen(&mut self, now: u64, horizon: Horizon, overlap: u64) {
        let Some(pending) = &self.pending else { return };
        let safe = match (horizon, pending.xmax) {
            (Horizon::Serial, _) => true,
            // Lower transaction numbers mean that this is another server.
            (Horizon::Transactions { xmax, .. }, Some(seen)) if xmax < seen => {
                self.pending = None;
                return;
            }
            (Horizon::Transactions { xmin, .. }, Some(seen)) => xmin >= seen,
            (_, _) => now >= pending.seen.saturating_add(overlap),
        };
        if safe && let Some(pending) = self.pending.take() {
            self.mark = self.mark.take().max(Some(pending.version));
        }
    }

    /// Remembers the newest version that a snapshot showed.
    pub fn saw(&mut self, newest: &Key, now: u64, horizon: Horizon) {
        if self.mark.as_ref().is_some_and(|mark| mark >= newest) || self.pending.is_some() {
            return;
        }
        let xmax = match horizon {
            Horizon::Transactions { xmax, .. } => Some(xmax),
            Horizon::Serial | Horizon::Untold => None,
        };
        self.pending = Some(Pending { version: newest.clone(), xmax, seen: now });
        if horizon == Horizon::Serial {
            self.ripen(now, horizon, 0);
        }
    }

    /// Forgets versions above `newest`. Returns whether the mark moved back, which means that A was restored.
    pub fn go_back_to(&mut self, newest: Option<&Key>) -> bool {
        let beyond = |version: &Key| newest.is_none_or(|newest| version > newest);
        if self.pending.as_ref().is_some_and(|pending| beyond(&pending.version)) {
            self.pending = None;
        }
        let back = self.mark.as_ref().is_some_and(beyond);
        if back {
            self.mark = newest.cloned();
        }
        back
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(xmin: u64, xmax: u64) -> Horizon {
        Horizon::Transactions { xmin, xmax }
    }

    /// A row takes version 10 and commits after 11 was synced.
    #[test]
    fn the_mark_waits_for_transactions_that_were_open() {
        let mut position = SyncPosition::default();
        position.saw(&vec![11], 0, at(5, 9));
        position.ripen(0, at(5, 12), 0);
        assert_eq!(position.mark, None, "transaction 5 is still open and may hold version 10");
        position.saw(&vec![14], 0, at(5, 12));
        position.ripen(0, at(9, 15), 0);
        assert_eq!(position.mark, Some(vec![11]), "what was seen first ripens first");
        position.saw(&vec![14], 0, at(9, 15));
        position.ripen(0, at(20, 20), 0);
        assert_eq!(position.mark, Some(vec![14]));
        position.saw(&vec![16], 0, at(20, 21));
        position.ripen(0, at(3, 4), 0);
        assert_eq!((position.mark, position.pending), (Some(vec![14]), None), "another server");
    }

    #[test]
    fn elsewhere_time_must_pass() {
        let mut position = SyncPosition::default();
        position.saw(&vec![11], 100, Horizon::Untold);
        position.ripen(159, Horizon::Untold, 60);
        assert_eq!(position.mark, None);
        position.ripen(160, Horizon::Untold, 60);
        assert_eq!(position.mark, Some(vec![11]));
        position.saw(&vec![12], 200, Horizon::Serial);
        assert_eq!(position.mark, Some(vec![12]), "where writers take turns nothing can be late");
    }

    #[test]
    fn going_back_voids_what_was_later() {
        let mut position = SyncPosition { mark: Some(vec![9]), ..SyncPosition::default() };
        position.saw(&vec![12], 0, Horizon::Untold);
        assert!(!position.go_back_to(Some(&vec![10])));
        assert_eq!(position.pending, None);
        assert!(position.go_back_to(Some(&vec![7])));
        assert_eq!(position.mark, Some(vec![7]));
        assert!(position.go_back_to(None));
        assert_eq!(position.mark, None);
    }

    #[test]
    fn positions_are_kept_as_text() {
        let mut position =
            SyncPosition { mark: Some(vec![0, 255]), batch: Some(7), ..SyncPosition::default() };
        position.saw(&vec![1], 5, at(1, 2));
        let text = serde_json::to_string(&position).unwrap();
        assert_eq!(serde_json::from_str::<SyncPosition>(&text).unwrap(), position);
    }
}
