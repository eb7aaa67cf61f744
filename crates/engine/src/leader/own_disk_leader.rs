//! The leader's commits. Each group is shipped first and synced second, so both disks work at the same time.
//!
//! The price: a follower may have a group that then fails here. Its versions must not be used again in this epoch, so
//! the next group begins a new one, and the group's clients hear that their outcome is unknown.
//!
//! ```text
//! begin ─► run the group ─► push to the tail ─► commit and sync here ─► publish the position
//!                                  └─► followers fetch, sync and confirm
//! ```
//!
//! # Invariants
//!
//! - Within an epoch, a version names one commit, also if that commit was only shipped.
//! - An epoch is synced in the copy, and its roster in the member file, before a confirmation counts in it.
//! - A leader by hand begins its next epoch itself, within its term. In a cluster only the manager grants one.
//! - The writer's thread never waits for followers. The client's task does.

use std::any::Any;
use std::sync::Arc;
use std::time::Instant;

use syncline_base::change::member::{EPOCHS_PER_TERM, Promotion, Roster, term_of};
use syncline_base::change::{Captured, Epoch, Position, Tag, Version};
use syncline_base::codes;
use syncline_base::error::{Error, Kind, Result};
use syncline_protocol::acknowledge::confirmations::needed;
use syncline_protocol::acknowledge::{Level, roster};
use syncline_store::Store;
use syncline_store::sqlite::{SqliteStore, Sync};

use crate::options::OnTimeout;
use crate::replica::Replica;
use crate::replica::files::random;
use crate::replica::refill::Refill;
use crate::replica::retention::TRIM_STEPS;
use crate::state::health::State;
use crate::state::tail::Tail;
use crate::state::{Shared, lock};
use crate::write::leader::{Leader, outcome_unknown};
use crate::write::unacknowledged::Unacknowledged;

/// Whether the leader may give out more versions in its epoch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum EpochState {
    /// Every version that was shipped is committed here.
    Open,
    /// Followers may have versions that this copy lacks. Unless the running commit succeeds, a new epoch must begin.
    InDoubt,
}

pub(crate) struct OwnDiskLeader {
    replica: Replica,
    sync: Sync,
    epoch_state: EpochState,
    /// The version and the time of the last trim that left nothing to do.
    trimmed: Option<(Version, Instant)>,
}

/// Starts to count confirmations in the epoch that this node has just begun.
pub(crate) fn open_roster(shared: &Shared, inherited: Option<Roster>) -> Result<()> {
    if !shared.is_on_disk() || shared.options.backing.file().is_none() {
        return Ok(());
    }
    let level = shared.membership.policy(&shared.options);
    shared.membership.change(&shared.options, |state| {
        let me = shared.view(state);
        let record = &mut state.file.record;
        // The followers carry over: from the promotion's plan, or else from this leader's last epoch.
        record.roster = roster::for_epoch(
            inherited.as_ref().unwrap_or(&record.roster),
            &me.contact,
            me.position.epoch,
            shared.durable(),
        );
        let mut degraded_at = None;
        if shared.membership.is_managed() {
            // An epoch that was granted with w = 0 is degraded from its start, if the level asks for followers.
            let Roster { granted, acknowledge, .. } = &record.roster;
            if *granted == Some(0)
                && acknowledge.parse().is_ok_and(|level: Level| level > Level::Disk)
            {
                degraded_at = Some(shared.durable());
            }
        } else {
            // A successor may inherit the level, and must know whether acknowledged writes are on a follower.
            let last_level = std::mem::replace(&mut record.roster.acknowledge, level.to_string());
            let may_degrade = shared.options.replication.on_timeout == OnTimeout::Degrade;
            let could_degrade = std::mem::replace(&mut state.file.leader_may_degrade, may_degrade);
            let last_needed = last_level.parse().map_or(0, |last| needed(last, &record.roster));
            let is_lowered = needed(level, &record.roster) < last_needed
                || (last_needed > 0 && may_degrade && !could_degrade);
            if is_lowered {
                let counted = record.roster.followers.iter().filter(|listed| listed.counts);
                state.file.unaware = counted.map(|listed| listed.contact.id).collect();
            }
            record.roster.is_synchronous = needed(level, &record.roster) > 0;
        }
        // Or a former leader's value would return when this key is taken out of the configuration.
        if shared.options.explicit_foreign_keys || shared.membership.is_managed() {
            state.file.leader_settings = None;
        }
        record.leads = true;
        // A copy that is later found behind this version was restored.
        record.vouched = shared.durable();
        state.leadership.begin(me.position.epoch, degraded_at);
        // What this node knew as a follower no longer holds.
        state.source = None;
        state.acknowledged.get_or_insert_default();
        state.disputed = None;
        state.note = String::new();
        Ok(())
    })
}

impl OwnDiskLeader {
    /// Begins the first epoch of `promotion`, or else the next one of the replica's term.
    pub fn new(replica: Replica, promotion: Option<(Promotion, Roster)>) -> Result<OwnDiskLeader> {
        replica.ensure_in_place()?;
        let mut leader = OwnDiskLeader {
            replica,
            sync: Sync::Full,
            // An earlier leader may have shipped a group and crashed before its sync.
            epoch_state: EpochState::InDoubt,
            trimmed: None,
        };
        leader.begin_epoch(promotion)?;
        leader.replica.serve_clients()?;
        Ok(leader)
    }

    /// Goes on with the epoch that this process leads, after a sleep.
    pub fn resume(mut replica: Replica) -> Result<OwnDiskLeader> {
        replica.serve_clients()?;
        Ok(OwnDiskLeader {
            replica,
            sync: Sync::Full,
            epoch_state: EpochState::Open,
            trimmed: None,
        })
    }

    pub fn of<'a>(leader: &'a mut (dyn Leader + 'static)) -> &'a mut OwnDiskLeader {
        let leader: &mut dyn Any = leader;
        leader.downcast_mut().expect("the node has a disk of its own")
    }

    /// Goes on with a copy that was filled anew. No commit leads to it, so it begins an epoch, and followers heal to it.
    pub fn switch_to(&mut self, refill: Refill) -> Result<()> {
        self.ensure_leader()?;
        self.epoch_state = EpochState::InDoubt;
        self.begin_epoch(None)?;
        self.shared().membership.state().tail = Tail::default();
        refill.replace(&mut self.replica)?;
        self.shared().membership.wake_held_fetches();
        Ok(())
    }

    /// Ends the open epoch, and begins the next one of its term. A failure stops the node.
    pub(super) fn begin_next_epoch(&mut self) -> Result<()> {
        self.ensure_leader()?;
        self.epoch_state = EpochState::InDoubt;
        // The tail would go on stating the old epoch as this node's position.
        self.shared().membership.state().tail = Tail::default();
        self.begin_epoch(None).inspect_err(|error| self.shared().storage_failed(error))
    }

    fn begin_epoch(&mut self, promotion: Option<(Promotion, Roster)>) -> Result<()> {
        assert_eq!(self.epoch_state, EpochState::InDoubt, "an open epoch is not replaced");
        // The epoch must survive a crash, whatever the level of the last group: its number is never used again.
        self.shared().membership.disk.make_room_for_metadata();
        self.set_sync(Sync::Full)?;
        let store = &mut self.replica.store;
        let last = store.position().epoch;
        // The new epoch is `floor + 1`. A restart stays within its term, so that it never outranks a promotion.
        let (floor, tag) = match promotion {
            Some((Promotion { term, tag }, _)) => (Epoch(term * EPOCHS_PER_TERM - 1), tag),
            None if term_of(Epoch(last.0 + 1)) == term_of(last) => (last, Tag(random()?)),
            None => {
                return Err(Error::diverged(
                    codes::EPOCHS_EXHAUSTED,
                    "this leader has restarted a million times since its promotion",
                )
                .hint("promote a follower"));
            }
        };
        let Position { epoch, version, .. } = store.begin_epoch(floor, tag)?;
        assert_eq!(epoch.0, floor.0 + 1, "the copy knows of a later epoch");
        if self.replica.shared.membership.is_managed() {
            self.write_opening_commit()?;
        }
        self.replica.publish();
        // The roster takes its epoch from the published position, so it comes second.
        open_roster(self.shared(), promotion.map(|(_, roster)| roster))?;
        self.epoch_state = EpochState::Open;
        tracing::info!(database = %self.shared().options.name, epoch = epoch.0, version = version.0, "leading");
        Ok(())
    }

    /// An empty commit. A copy that undoes all writes of this epoch keeps it, and with it its rank.
    fn write_opening_commit(&mut self) -> Result<()> {
        let Replica { store, shared, .. } = &mut self.replica;
        let Position { version, chain, digest, .. } = store.position();
        let lineage = store.lineage().clone();
        let epoch = lineage.last().expect("an epoch has just begun");
        let empty = Captured { at: shared.now(), body: Vec::new(), digest };
        let opening = empty.order(epoch, version.next(), chain);
        store.apply(&lineage, &[opening], &mut |_, _| unreachable!("it has no parts"))?;
        Ok(())
    }

    fn set_sync(&mut self, sync: Sync) -> Result<()> {
        if self.sync != sync {
            self.replica.store.set_sync(sync)?;
            self.sync = sync;
        }
        Ok(())
    }

    /// Commits the open group. After an error, `epoch_state` says whether its versions are in doubt.
    fn ship_and_sync(&mut self) -> Result<Position> {
        let Replica { store, shared, .. } = &mut self.replica;
        if store.group_commits().is_empty() {
            return store.commit();
        }
        assert_eq!(
            self.epoch_state,
            EpochState::Open,
            "a version is shipped only once in an epoch"
        );

        // Ship first, so that the followers sync while this node does. The start time lets a hung disk be noticed.
        let mut state = shared.membership.state();
        state.tail.push(store.group_commits());
        state.cluster.committing_since = state.tail.head().map(|_| Instant::now());
        drop(state);
        shared.membership.wake_held_fetches();

        // Sync without the state lock, which fetches and confirmations need meanwhile.
        self.epoch_state = EpochState::InDoubt;
        let committed = store.commit();

        let mut state = shared.membership.state();
        state.cluster.committing_since = None;
        if committed.is_err() {
            // No further follower may get the failed group.
            state.tail = Tail::default();
            // This node cannot begin the next epoch of a cluster by itself.
            if shared.membership.is_managed() {
                state.leadership.end();
            }
        }
        drop(state);
        let position = committed?;
        self.epoch_state = EpochState::Open;

        // A commit to a file that has lost its name is gone after a restart, so it must not be acknowledged.
        self.replica.ensure_in_place()?;
        Ok(position)
    }

    /// Drops old commits from the log, within the limits of retention and with regard to the slowest follower.
    fn trim(&mut self) -> Result<()> {
        let shared = self.shared().clone();
        let head = self.replica.store.position().version;
        let followers = lock(&shared.readers).all();
        let needed = followers
            .iter()
            .filter(|follower| !follower.lost)
            .map(|follower| follower.position.version);
        let keep = needed.fold(shared.backed_up_to(head), Version::min);
        for _ in 0..TRIM_STEPS {
            let trimmed = self.replica.trim_to(keep)?;
            shared.log_trimmed_to(trimmed.oldest.unwrap_or(head.next()));
            if !trimmed.more {
                self.trimmed = Some((head, Instant::now()));
                break;
            }
        }
        Ok(())
    }
}

impl Leader for OwnDiskLeader {
    fn shared(&self) -> &Arc<Shared> {
        &self.replica.shared
    }

    fn replica(&mut self) -> &mut Replica {
        &mut self.replica
    }

    fn into_replica(self: Box<Self>) -> Replica {
        self.replica
    }

    fn ensure_leader(&self) -> Result<()> {
        self.shared().ensure_not_failed()
    }

    /// Only followers can confirm more, and the caller waits for them.
    fn confirm(&mut self) -> Result<()> {
        self.ensure_leader()
    }

    fn is_confirmed(&mut self) -> bool {
        !self.has_unflushed() && self.ensure_leader().is_ok()
    }

    fn renew(&mut self) -> Result<()> {
        self.ensure_leader()?;
        let is_disk_low = self.shared().disk().is_low();
        // A load balancer sends no write that could show the recovery, so this makes one.
        if !is_disk_low && self.shared().state() == State::DiskFull {
            self.replica.sync().map_err(|error| self.failed(error))?;
            self.shared().set_health(State::Ok, "");
        }
        // Without new commits, only their age can make more of the log due.
        let head = self.replica.store.position().version;
        let pause = self.shared().options.log_keep_for / 100;
        let is_trimmed =
            self.trimmed.is_some_and(|(version, at)| version == head && at.elapsed() < pause);
        if is_trimmed && !is_disk_low && !self.shared().options.keeps_short_log() {
            return Ok(());
        }
        self.replica.ensure_in_place().map_err(|error| self.failed(error))?;
        self.trim().map_err(|error| self.failed(error))
    }

    fn begin(&mut self, level: Level) -> Result<()> {
        self.ensure_leader()?;
        // Followers may have the versions of a failed commit, so this group needs another epoch.
        if self.epoch_state == EpochState::InDoubt {
            if self.shared().membership.is_managed() {
                return Err(Error::unavailable(
                    codes::LEADER_UNCONFIRMED,
                    "a failed commit has ended this leader's epoch",
                )
                .hint("nothing was written; try again"));
            }
            self.begin_epoch(None)?;
        }
        self.set_sync(if level == Level::Memory { Sync::Normal } else { Sync::Full })?;
        self.replica.begin()
    }

    fn can_begin_at_once(&self) -> bool {
        self.epoch_state == EpochState::Open
    }

    fn commit(&mut self, level: Level) -> Result<Position> {
        let before = self.replica.store.position();
        let position = match self.ship_and_sync() {
            Ok(position) => position,
            Err(error) => {
                let error = self.failed(error);
                return Err(match self.epoch_state {
                    // A follower that has the group may be promoted, and then the group stays.
                    EpochState::InDoubt => outcome_unknown(&error),
                    EpochState::Open => error,
                });
            }
        };
        let shared = self.shared();
        if position != before {
            // A group at the level `memory` was not synced, so the durable version stays.
            let durable = if level > Level::Memory { position.version } else { shared.durable() };
            shared.publish(position, durable);
            shared.set_health(State::Ok, "");
        }
        Ok(position)
    }

    fn is_member_error(&self, _: &Error) -> bool {
        false
    }

    fn has_unflushed(&self) -> bool {
        self.shared().durable() < self.replica.store.position().version
    }

    fn flush(&mut self) -> Result<()> {
        if self.has_unflushed() {
            self.ensure_leader()?;
            self.set_sync(Sync::Full)?;
            self.replica.sync().map_err(|error| self.failed(error))?;
            self.replica.publish();
        }
        Ok(())
    }

    fn position_at(&mut self, version: Version) -> Result<Option<Position>> {
        // A retry still has to wait for followers if the log has dropped its commit. The head stands in for it.
        Ok(self.replica.store.position_at(version)?.or(Some(self.replica.store.position())))
    }

    fn failed(&mut self, error: Error) -> Error {
        if error.code() == codes::DISK_FULL {
            self.shared().disk().measure();
            self.shared()
                .set_health(State::DiskFull, "no space is left for the database; reads continue");
        } else if matches!(error.kind(), Kind::Storage | Kind::Corrupt) {
            self.shared().storage_failed(&error);
        }
        error
    }

    fn adopt(&mut self) -> Result<Unacknowledged> {
        <dyn Leader>::adopt_stored_rows(self)
    }

    fn file_on_disk(&mut self) -> &SqliteStore {
        &self.replica.store
    }

    fn free_space(&mut self) -> Result<()> {
        self.replica.free_space().map_err(|error| self.failed(error))
    }

    fn flush_or_save(&mut self) -> Result<()> {
        // The copy is in the data directory already.
        self.flush()
    }

    fn close(&mut self) -> Result<()> {
        self.ensure_leader()?;
        self.flush()?;
        // In a hand-over the copy stays open, and clients are waiting.
        if *self.shared().membership.changing_role.borrow() {
            return Ok(());
        }
        self.replica.store.checkpoint_rest(true).map(drop)
    }
}
