//! Divides a node's connections, or its streams, among its databases.
//!
//! A database gets another slot only while it holds fewer than are free. So one busy database gets half of them, two get
//! a third each, and some are always left for a database that has none. Nothing is reserved for idle databases.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard};

use xxhash_rust::xxh3::xxh3_64;

/// A hash of a database's name, so that counting a request allocates no string.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) struct Account(u64);

impl Account {
    pub fn of(database: &str) -> Account {
        Account(xxh3_64(database.as_bytes()))
    }
}

/// A database's waiting requests must leave room for the requests that they wait for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Priority {
    /// Lock waits and change feeds.
    Waiting,
    Normal,
    /// Replication, open transactions, the phases of a spanning transaction, and the release of a lock.
    Unblocking,
}

/// A number for each account.
#[derive(Default)]
pub(super) struct Counts {
    by_account: HashMap<Account, usize>,
    total: usize,
}

impl Counts {
    pub fn of(&self, account: Account) -> usize {
        self.by_account.get(&account).copied().unwrap_or(0)
    }

    pub fn add(&mut self, account: Account) {
        *self.by_account.entry(account).or_default() += 1;
        self.total += 1;
    }

    pub fn remove(&mut self, account: Account) {
        let count = self.by_account.get_mut(&account).expect("it was added");
        *count -= 1;
        if *count == 0 {
            self.by_account.remove(&account);
        }
        self.total -= 1;
    }
}

#[derive(Clone, Default)]
pub(crate) struct Shares(Arc<Mutex<Counts>>);

impl Shares {
    fn counts(&self) -> MutexGuard<'_, Counts> {
        self.0.lock().expect("no panic while held")
    }

    /// Always succeeds. The caller drops a claim that is not within its share.
    pub fn claim(&self, account: Account) -> Claim {
        let mut counts = self.counts();
        let held = counts.of(account);
        let total = counts.total;
        counts.add(account);
        Claim { shares: self.clone(), account, held, total }
    }
}

/// One slot, which is freed when this is dropped.
pub(crate) struct Claim {
    shares: Shares,
    pub account: Account,
    /// The slots that the account had before this one.
    pub held: usize,
    /// The same for all accounts.
    pub total: usize,
}

impl Claim {
    pub fn is_within_share(&self, capacity: usize, priority: Priority) -> bool {
        let free = capacity.saturating_sub(self.total);
        match priority {
            Priority::Waiting => 2 * self.held < free,
            Priority::Normal => self.held < free,
            Priority::Unblocking => self.held / 2 < free,
        }
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        self.shares.counts().remove(self.account);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_flood_leaves_room_for_the_next_database() {
        let shares = Shares::default();
        let flood = |name: &str, priority: Priority| -> Vec<Claim> {
            let claims = std::iter::repeat_with(|| shares.claim(Account::of(name)));
            claims.take_while(|claim| claim.is_within_share(120, priority)).collect()
        };
        let floods = [
            flood("a", Priority::Waiting),
            flood("a", Priority::Normal),
            flood("a", Priority::Unblocking),
            flood("b", Priority::Normal),
            flood("c", Priority::Normal),
        ];
        assert_eq!(floods.map(|claims| claims.len()), [40, 20, 20, 20, 10]);
        assert!(shares.counts().by_account.is_empty());
    }
}
