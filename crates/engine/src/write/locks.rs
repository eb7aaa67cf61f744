//! The table `syncline_locks`. Its row with the empty name keeps the last token.

use std::sync::atomic::Ordering;
use std::time::Duration;

use syncline_base::change::member::term_of;
use syncline_base::change::{Timestamp, Value};
use syncline_base::codes;
use syncline_base::error::{Error, Kind, Result};
use syncline_protocol::acknowledge::Level;
use syncline_store::sqlite::SqliteStore;

use super::commit::admit;
use super::leader::Leader;
use super::unacknowledged::Waiver;
use crate::replica::Replica;
use crate::sql::fence::{Fence, LockToken};
use crate::state::commit_kind::CommitKind;
use crate::state::coordination::LockTime;

pub(crate) const LOCKS: &str = "syncline_locks";
const COLUMNS: &str = "name TEXT PRIMARY KEY, owner TEXT, token TEXT, acquired INTEGER, ttl INTEGER, clock INTEGER, renewed INTEGER";
const MOST_LOCKS: u64 = 10_000;

#[derive(Clone)]
pub(crate) struct LockRow {
    pub name: String,
    pub owner: String,
    pub token: LockToken,
    pub acquired: Timestamp,
    ttl_ms: i64,
    renewed: LockTime,
}

impl LockRow {
    pub fn of(row: &[Value]) -> Option<LockRow> {
        use Value::{Integer, Text};
        let [
            Text(name),
            Text(owner),
            Text(token),
            Integer(acquired),
            Integer(ttl),
            Integer(clock),
            Integer(ms),
        ] = row
        else {
            return None;
        };
        Some(LockRow {
            name: name.clone(),
            owner: owner.clone(),
            token: token.parse().ok()?,
            acquired: Timestamp(*acquired as u64),
            ttl_ms: *ttl,
            renewed: LockTime { clock: *clock, ms: *ms },
        })
    }

    fn values(&self) -> Vec<Value> {
        let texts =
            [self.name.clone(), self.owner.clone(), self.token.to_string()].map(Value::Text);
        texts
            .into_iter()
            .chain(
                [self.acquired.0 as i64, self.ttl_ms, self.renewed.clock, self.renewed.ms]
                    .map(Value::Integer),
            )
            .collect()
    }

    /// None once it has expired. A lock from another clock has its full time from the start of this one.
    pub fn remaining(&self, now: LockTime) -> Option<Duration> {
        let renewed = if self.renewed.clock == now.clock { self.renewed.ms } else { 0 };
        let ms = renewed + self.ttl_ms - now.ms;
        (ms > 0).then(|| Duration::from_millis(ms as u64))
    }
}

fn find(store: &mut SqliteStore, name: &str) -> Result<Option<LockRow>> {
    if store.row_count(LOCKS) == 0 {
        return Ok(None);
    }
    Ok(store.get_row(LOCKS, &[Value::Text(name.into())])?.as_deref().and_then(LockRow::of))
}

fn replace(store: &mut SqliteStore, old: Option<&LockRow>, new: Option<&LockRow>) -> Result<()> {
    store.put_row(LOCKS, old.map(LockRow::values).as_deref(), new.map(LockRow::values).as_deref())
}

/// Renews the owner's lock, or takes a free one if `may_take`. Returns the lock as it then is, whoever holds it.
pub(crate) fn acquire(
    Replica { shared, store, .. }: &mut Replica,
    name: &str,
    owner: &str,
    ttl: Duration,
    may_take: bool,
) -> Result<Option<LockRow>> {
    let (stored, renewed, ttl_ms) =
        (find(store, name)?, shared.lock_time(), ttl.as_millis() as i64);
    let row = match stored.clone().filter(|row| row.remaining(renewed).is_some()) {
        Some(held) if held.owner == owner => LockRow { ttl_ms, renewed, ..held },
        None if may_take => {
            if stored.is_none() && store.row_count(LOCKS) > MOST_LOCKS {
                return Err(Error::retry(
                    codes::LOCKS_FULL,
                    format!("this database has {MOST_LOCKS} locks already"),
                )
                .hint("release some, or let them expire"));
            }
            store.ensure_table(LOCKS, COLUMNS)?;
            let (last, acquired) = (find(store, "")?, shared.now());
            let token = last
                .as_ref()
                .map(|row| row.token)
                .unwrap_or_default()
                .next(term_of(shared.highest_epoch()), acquired);
            let counter = LockRow {
                name: String::new(),
                owner: String::new(),
                token,
                acquired,
                ttl_ms: 0,
                renewed,
            };
            replace(store, last.as_ref(), Some(&counter))?;
            LockRow { name: name.into(), owner: owner.into(), ttl_ms, ..counter }
        }
        other => return Ok(other),
    };
    shared.coordination.has_locks.store(true, Ordering::Relaxed);
    replace(store, stored.as_ref(), Some(&row)).map(|()| Some(row))
}

/// Fails with `LOCK_LOST` unless the token holds the lock now.
pub(crate) fn check(
    Replica { shared, store, .. }: &mut Replica,
    Fence { name, token }: &Fence,
) -> Result<LockRow> {
    let state = match find(store, name)?.filter(|row| row.remaining(shared.lock_time()).is_some()) {
        Some(row) if row.token == *token => return Ok(row),
        Some(row) => format!("{} holds it with a different token", row.owner),
        None => "it has expired or was released".into(),
    };
    Err(Error::new(
        Kind::Conflict,
        codes::LOCK_LOST,
        format!("the token {token} does not hold the lock {name:?}: {state}"),
    )
    .hint("nothing was written; acquire the lock again, and repeat your reads"))
}

pub(crate) fn release(replica: &mut Replica, fence: &Fence) -> Result<()> {
    let row = check(replica, fence)?;
    replace(&mut replica.store, Some(&row), None)
}

/// Publishes and returns whether the table has locks, expired or not.
pub(super) fn note_locks(leader: &mut dyn Leader) -> bool {
    let has_locks = leader.store().row_count(LOCKS) > 1;
    leader.shared().coordination.has_locks.store(has_locks, Ordering::Relaxed);
    has_locks
}

/// Deletes expired locks, to which the next leader would give their full time again.
pub(super) fn sweep(leader: &mut dyn Leader) -> Result<()> {
    if !note_locks(leader)
        || leader.shared().write_rules.admit(CommitKind::LockExpiry).is_err()
        || leader.ensure_leader().is_err()
    {
        return Ok(());
    }
    let now = leader.shared().lock_time();
    let mut expired = leader.store().scan_rows(
        LOCKS,
        Some(&[Value::Text(String::new())]),
        MOST_LOCKS as usize,
    )?;
    expired.retain(|row| LockRow::of(row).is_some_and(|row| row.remaining(now).is_none()));
    if expired.is_empty() || admit(leader.replica(), CommitKind::LockExpiry).is_err() {
        return Ok(());
    }
    let ((), commit) = leader.commit_as(CommitKind::LockExpiry, Level::Disk, |draft| {
        expired.iter().try_for_each(|row| draft.store.put_row(LOCKS, Some(row), None))
    })?;
    commit.waive(Waiver::RepeatedIfLost);
    note_locks(leader);
    Ok(())
}
