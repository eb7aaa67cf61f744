//! Locks: acquiring, waiting in line, releasing and listing.

use std::pin::pin;
use std::time::{Duration, Instant};

use futures_util::future::poll_immediate;
use serde::{Deserialize, Serialize};
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_base::net::timer;

use super::system_write::{SystemCall, SystemOutcome};
use crate::database::Database;
use crate::options::Role;
use crate::replica::Replica;
use crate::sql::fence::{Fence, LockToken};
use crate::state::commit_kind::CommitKind;
use crate::write::job::Schedule;
use crate::write::locks::{self, LOCKS, LockRow};

const LONGEST_NAME: usize = 200;
const LONGEST_TTL: Duration = Duration::from_secs(7 * 24 * 3600);
/// The first in line looks at least this often, and so notices a change of leader.
const LONGEST_PAUSE: Duration = Duration::from_millis(250);
const SHORTEST_PAUSE: Duration = Duration::from_millis(2);

/// A lock that is held.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lock {
    /// Its name in the database.
    pub name: String,
    /// Who acquired it.
    pub owner: String,
    /// Renewals keep it.
    pub token: LockToken,
    /// Time since it was acquired.
    pub age_ms: u64,
    /// Known only at the leader.
    pub expires_in_ms: Option<u64>,
}

impl Lock {
    /// For `Session::set_fence` and `Database::release_lock`.
    pub fn fence(&self) -> Fence {
        Fence { name: self.name.clone(), token: self.token }
    }
}

/// How a request for a lock ended.
#[derive(Debug, Clone, PartialEq, Eq)]
#[must_use]
pub enum LockOutcome {
    /// The caller has it. A new token means that an earlier hold has ended.
    Acquired(Lock),
    /// Another owner has it.
    HeldBy(Lock),
}

fn check_request(name: &str, owner: &str, ttl: Duration) -> Result<()> {
    let is_plain = |text: &str| {
        (1..=LONGEST_NAME).contains(&text.len())
            && text.trim() == text
            && !text.contains(char::is_control)
    };
    if !is_plain(name) || !is_plain(owner) {
        return Err(Error::invalid(
            codes::LOCK_INVALID,
            "the lock's name or owner is empty, too long, or not plain text",
        )
        .hint(format!("use up to {LONGEST_NAME} bytes, without spaces at the ends")));
    }
    if ttl.as_millis() == 0 || ttl > LONGEST_TTL {
        return Err(Error::invalid(
            codes::LOCK_INVALID,
            "a lock's ttl lies between 1 ms and 7 days",
        )
        .hint("take a short one, such as 30s, and renew it"));
    }
    Ok(())
}

impl Database {
    /// Acquires a lock for `ttl`, or renews it if `owner` has it. Callers that `wait` are served in order of arrival.
    ///
    /// Fails with `NOT_WRITER` unless this node leads.
    pub async fn acquire_lock(
        &self,
        name: &str,
        owner: &str,
        ttl: Duration,
        wait: Duration,
    ) -> Result<LockOutcome> {
        check_request(name, owner, ttl)?;
        let (line, began) = (self.shared().waiting_line(name), Instant::now());
        let mut place = pin!(line.turn.lock());
        let mut turn = poll_immediate(&mut place).await;
        loop {
            let (released, asked, may_take) =
                (line.released.notified(), (name.to_owned(), owner.to_owned()), turn.is_some());
            let holder = self
                .write_locks(move |replica| {
                    locks::acquire(replica, &asked.0, &asked.1, ttl, may_take)
                })
                .await?;
            let left = wait.saturating_sub(began.elapsed());
            let expires_in = match holder.map(|row| self.describe_lock(row)) {
                Some(lock) if lock.owner == owner => return Ok(LockOutcome::Acquired(lock)),
                Some(lock) if left.is_zero() => return Ok(LockOutcome::HeldBy(lock)),
                lock => {
                    Duration::from_millis(lock.and_then(|lock| lock.expires_in_ms).unwrap_or(0))
                }
            };
            let pause =
                left.min(if may_take { expires_in.min(LONGEST_PAUSE) } else { LONGEST_TTL });
            tokio::select! {
                first = &mut place, if !may_take => turn = Some(first),
                () = released, if may_take => {}
                () = timer(pause.max(SHORTEST_PAUSE)) => {}
            }
        }
    }

    /// Releases a lock. Fails with `LOCK_LOST` if the token does not hold it.
    pub async fn release_lock(&self, fence: &Fence) -> Result<()> {
        let (line, fence) = (self.shared().waiting_line(&fence.name), fence.clone());
        // The next in line writes after this commit in any case, so it need not wait for its acknowledgement.
        self.write_locks(move |replica| {
            locks::release(replica, &fence).map(|()| line.released.notify_waiters())
        })
        .await
    }

    /// The locks that are held, as far as this copy knows. Blocks on storage.
    pub fn locks(&self) -> Result<Vec<Lock>> {
        let rows =
            self.system_rows(&format!("SELECT * FROM {LOCKS} WHERE name > ''"), 7, LockRow::of)?;
        Ok(rows
            .into_iter()
            .map(|row| self.describe_lock(row))
            .filter(|lock| lock.expires_in_ms != Some(0))
            .collect())
    }

    fn describe_lock(&self, row: LockRow) -> Lock {
        let shared = self.shared();
        let expires_in_ms = (self.role() == Role::Writer)
            .then(|| row.remaining(shared.lock_time()).unwrap_or_default().as_millis() as u64);
        Lock {
            age_ms: shared.now().since(row.acquired).as_millis() as u64,
            name: row.name,
            owner: row.owner,
            token: row.token,
            expires_in_ms,
        }
    }

    async fn write_locks<T: Send + 'static>(
        &self,
        work: impl Fn(&mut Replica) -> Result<T> + Send + Sync + 'static,
    ) -> Result<T> {
        let call = SystemCall {
            kind: CommitKind::Lock,
            session: self.session(),
            schedule: Schedule::Grouped,
            options: Default::default(),
            description: String::new(),
        };
        match self.system_write(call, move |runner| work(runner.leader.replica())).await?.0 {
            SystemOutcome::Ran(value) => Ok(value),
            SystemOutcome::Repeated(_) => unreachable!("it has no idempotency key"),
        }
    }
}
