//! Holds requests back while a node changes its role, so that a hand-over costs clients a delay and no error.

use std::sync::Arc;
use std::time::{Duration, Instant};

use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_base::net::{beside, timer};
use syncline_store::disk_watch::disk_stalled;

use super::Database;
use crate::options::Role;
use crate::state::lock;

/// A request to a node that has no copy yet waits this long for it.
const FIRST_COPY: Duration = Duration::from_secs(2);

const PREPARED_POLL: Duration = Duration::from_millis(1);

/// Held by a session that may be using the writer. A leader that hands over waits until none is left.
pub type Admission = Arc<()>;

impl Database {
    /// Waits a moment for a node that has no copy yet. Needs Tokio's timer.
    pub async fn wait_until_serving(&self) {
        if self.shared().serving.file().is_err() {
            let mut positions = self.watch();
            let loaded = positions.wait_for(|_| self.shared().serving.file().is_ok());
            let _ = tokio::time::timeout(FIRST_COPY, loaded).await;
        }
    }

    /// Gives the first follower of an empty leader the time that a write would have waited for it.
    pub(super) async fn wait_for_first_follower(&self, within: Option<Duration>) {
        let shared = self.shared();
        if shared.awaits_first_follower() {
            let within = within.unwrap_or(self.options().limits.busy_timeout);
            Box::pin(
                self.wait_for(within, |state| (!shared.has_no_witness(state)).then_some(true)),
            )
            .await;
        }
    }

    /// Waits until this node either leads, or knows that another one is to.
    pub async fn admit(&self, within: Option<Duration>) -> Result<Admission> {
        if let Some(started) = self.preset().order.wait_until_started(self.shared()) {
            started.await;
        }
        if self.shared().membership.disk.is_stalled() && self.role() == Role::Writer {
            return Err(disk_stalled());
        }
        match self.try_admit().filter(|_| !self.leads_asleep()) {
            Some(admission) => Ok(admission),
            None => {
                Box::pin(
                    self.wait_for_admission(within.unwrap_or(self.options().limits.busy_timeout)),
                )
                .await
            }
        }
    }

    fn try_admit(&self) -> Option<Admission> {
        // Taken first, so that a change of role that begins now waits for it.
        let (admission, membership) = (self.0.admitted.clone(), &self.shared().membership);
        let is_changing = *membership.changing_role.borrow();
        let is_unconfirmed = self.preset().election.holds_requests_back(self.shared());
        (!is_changing && !is_unconfirmed).then_some(admission)
    }

    fn leads_asleep(&self) -> bool {
        self.preset().election.lets_sleep() && self.is_asleep() && self.role() == Role::Writer
    }

    async fn wait_for_admission(&self, within: Duration) -> Result<Admission> {
        let (mut changes, mut timeout) =
            (self.shared().membership.changing_role.subscribe(), std::pin::pin!(timer(within)));
        if self.leads_asleep() {
            let database = self.clone();
            beside(async move {
                drop(tokio::task::spawn_blocking(move || drop(database.awake())).await)
            })
            .await;
        }
        loop {
            if let Some(admission) = self.try_admit() {
                return Ok(admission);
            }
            tokio::select! {
                _ = changes.changed() => {}
                () = &mut timeout => {
                    return Err(Error::unavailable(codes::LEADER_UNCONFIRMED, "this node is changing its role, or too few members confirm it")
                        .hint("nothing was written; try again, here or at another node"));
                }
            }
        }
    }

    /// Lets the admitted writes and open transactions finish, for half as long as the writes that the caller holds back
    /// can wait. Blocks.
    pub(crate) fn finish_admitted_writes(&self) {
        let (began, within) = (Instant::now(), self.options().limits.busy_timeout / 2);
        let can_finish =
            || self.role() == Role::Writer && self.shared().membership.state().can_confirm();
        while Arc::strong_count(&self.0.admitted) > 1 && can_finish() && began.elapsed() < within {
            std::thread::sleep(Duration::from_millis(1));
        }
    }

    /// Whether this node is giving up the lead in good order, or has done so.
    pub(super) fn is_stepping_down(&self) -> bool {
        let shared = self.shared();
        let is_changing = *shared.membership.changing_role.borrow();
        shared.membership.has_own_disk()
            && shared.stop.borrow().is_none()
            && (is_changing || self.role() == Role::Reader)
    }

    /// Waits until the part that is prepared now has been applied or dropped. Its client may have heard "done" already.
    pub(super) async fn wait_for_prepared_part(&self, timeout: Option<Duration>) -> Result<()> {
        let prepared_since = || *lock(&self.shared().coordination.prepared_since);
        let Some(part) = prepared_since() else { return Ok(()) };
        let deadline = Instant::now() + timeout.unwrap_or(self.options().limits.busy_timeout);
        let undecided = || {
            Error::unavailable(
                codes::TRANSACTION_UNDECIDED,
                "a transaction over several databases has yet to be finished here",
            )
            .hint("try again, or read with `Syncline-Read: any`; `syncline status` shows which database has to decide it")
        };
        while prepared_since() == Some(part) {
            if Instant::now() >= deadline {
                return Err(undecided());
            }
            timer(PREPARED_POLL).await;
        }
        // A writer that stops forgets its part too.
        self.write_queue().map(drop).map_err(|_| undecided())
    }
}
