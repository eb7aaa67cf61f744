//! Stamps show whether B still has every transaction that `--log` has written.
//!
//! A connection to B may be reopened silently, after a restore or a failover. So each transaction removes the previous
//! stamp and adds one under a new name. If B has lost a transaction, an old stamp stays behind for good, and the same
//! happens if two processes write. The owner's entry is written only once, so it is missing if B was emptied. A check
//! at any later time finds both, and no write has to read first.

use std::time::{SystemTime, UNIX_EPOCH};

use syncline_base::codes;
use syncline_base::error::{Error, Result};

const OWNER: &str = "owner";

pub(crate) struct Stamp {
    prefix: String,
    /// When this run began, in microseconds of Unix time. It is above that of the previous owner.
    run: u64,
    writes: u64,
    /// The name of the stamp that B has.
    current: Option<String>,
}

impl Stamp {
    /// Continues the `saved` entries below `prefix`, if they are intact.
    pub fn after(prefix: String, saved: &[(String, String)]) -> Stamp {
        let (owner, current) = split(saved);
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let run = (now.as_micros() as u64).max(owner.unwrap_or(0).saturating_add(1));
        Stamp { prefix, run, writes: 0, current: owner.and(current).cloned() }
    }

    pub fn prefix(&self) -> &str {
        &self.prefix
    }

    /// Whether the saved entries were intact.
    pub fn is_continued(&self) -> bool {
        self.current.is_some()
    }

    /// The entry by which this run takes over.
    pub fn claim(&self) -> (String, Option<String>) {
        (format!("{}{OWNER}", self.prefix), Some(self.run.to_string()))
    }

    fn next(&self) -> String {
        format!("{}{:x}-{:x}", self.prefix, self.run, self.writes)
    }

    /// The entries for the next transaction. They may be written twice, if the first outcome is unknown.
    pub fn replacement(&self) -> Vec<(String, Option<String>)> {
        let removed = self.current.iter().map(|name| (name.clone(), None));
        removed.chain([(self.next(), Some(String::new()))]).collect()
    }

    /// Records that B has committed the [`Self::replacement`].
    pub fn advance(&mut self) {
        self.current = Some(self.next());
        self.writes += 1;
    }

    /// Fails unless B's entries are those that this run has left.
    pub fn check(&self, saved: &[(String, String)]) -> Result<()> {
        let (owner, stamp) = split(saved);
        if owner > Some(self.run) {
            let what = "another sync --log with the same databases and tables has taken over";
            return Err(Error::invalid(codes::SYNC_REPLACED, what).hint("run only one of them"));
        }
        let is_ours =
            stamp.is_some_and(|it| Some(it) == self.current.as_ref() || *it == self.next());
        if owner == Some(self.run) && is_ours { Ok(()) } else { Err(target_changed()) }
    }
}

/// The owner's run, and the stamp if there is exactly one.
fn split(saved: &[(String, String)]) -> (Option<u64>, Option<&String>) {
    let (owners, stamps): (Vec<_>, Vec<_>) =
        saved.iter().partition(|(name, _)| name.ends_with(OWNER));
    let owner = owners.first().and_then(|(_, run)| run.parse().ok());
    (owner, (stamps.len() == 1).then(|| &stamps[0].0))
}

pub(crate) fn target_changed() -> Error {
    Error::retry(
        codes::TARGET_CHANGED,
        "B was restored or replaced, or another sync has written to it",
    )
    .hint("the sync reconnects and repairs B; if this repeats, stop the other sync")
}
