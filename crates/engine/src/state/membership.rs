//! This node among nodes with disks of their own: what it has recorded, and what it has heard.
//!
//! The record is `DATA_DIR/NAME.member`, so it outlives a rebuilt copy. Its member id holds only together with the
//! empty file `NAME.anchor`, by inode and birth time: a copied or restored directory has another one.

use std::io;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant, SystemTime};

use serde::{Deserialize, Serialize};
use syncline_base::background::StopGuard;
use syncline_base::change::member::{
    Acknowledged, Lossless, MemberId, NodeRecord, NodeView, Roster, term_of,
};
use syncline_base::change::{LineageEntry, Position};
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_base::uptime::Uptime;
use syncline_protocol::acknowledge::Level;
use syncline_protocol::acknowledge::confirmations::{Confirmations, needed};
use syncline_protocol::order::grant::Grant;
use syncline_store::disk::{Disk, NativeDisk};
use syncline_store::disk_watch::DiskWatch;
use syncline_transport::channel::Channels;
use syncline_transport::link::Link;
use syncline_transport::message::LeaderSettings;
use syncline_transport::snapshot::TransferServer;
use syncline_transport::snapshot::pages::PageServer;
use syncline_transport::tunnel::Tunnel;
use tokio::sync::{Notify, watch};

use super::file::{IfDamaged, StateFile, json};
use super::leadership::{Leadership, LedEpoch};
use super::read_promise::ReadPromise;
use super::refusals::Refusals;
use super::tail::Tail;
use crate::options::{DatabaseOptions, Ship};

/// A disk that takes more leases than this for a small sync has stalled.
pub(crate) const STALL_LEASES: u32 = 10;
const LEASE_BY_HAND: Duration = Duration::from_secs(1);

/// The content of the member file.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct MemberFile {
    pub id: MemberId,
    /// None until the file is first written.
    pub anchor: Option<(u64, Option<SystemTime>)>,
    /// Also set for a writer of the preset `readers`, once it has handed over to a follower.
    pub own_disk: bool,
    /// The role in the configuration when it last took effect.
    pub configured_to_lead: bool,
    pub record: NodeRecord,
    /// Nodes that the roster may lack: followers that were missing at a promotion with `--accept-loss`, and may have
    /// been promoted too; the node that deposed this one, and those that it knew; or the source of a copy that was lost.
    pub other_urls: Vec<String>,
    /// The first epoch of the database that this node led until its disk was wiped. Until the copy is of that database,
    /// the node follows it whatever it has written since, and holds those writes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rejoins: Option<LineageEntry>,
    /// Whether the roster's leader has `on_timeout = "degrade"`. It is stored together with the roster.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub leader_may_degrade: bool,
    /// At a leader: the followers that have not heard that its level was lowered. Promoting one would vouch for too much.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unaware: Vec<MemberId>,
    /// The level that an operator has set at this leader, outside a cluster. It is dropped when another node leads.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub set_level: Option<String>,
    /// Those of the last leader that this node has followed, unless it was a member of a cluster then.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub leader_settings: Option<LeaderSettings>,
}

impl MemberFile {
    fn leader_ignores_foreign_keys(&self) -> bool {
        self.leader_settings.is_some_and(|settings| !settings.foreign_keys)
    }
}

/// One member at one position. Another directory may answer at its address later.
#[derive(Clone)]
pub(crate) struct PinnedSource {
    pub url: String,
    pub id: MemberId,
    pub position: Position,
}

impl PinnedSource {
    pub fn of(url: &str, view: &NodeView) -> PinnedSource {
        PinnedSource { url: url.to_owned(), id: view.contact.id, position: view.position }
    }
}

/// One lock covers promises and confirmations, so that no confirmation overtakes a seal or a change of the roster.
#[derive(Default)]
pub(crate) struct MemberState {
    pub file: MemberFile,
    pub leadership: Leadership,
    /// The last epoch that it led, for clients that had not looked at its last confirmations when it stepped down.
    pub retired: Option<(Confirmations, Roster)>,
    pub beat: u64,
    pub read_promise: ReadPromise,
    /// What its sources have said to be acknowledged. None if its source runs the previous release, which does not say.
    pub acknowledged: Option<Acknowledged>,
    /// When this follower last sent a fetch.
    pub fetched: Option<Instant>,
    /// What that source has said about the leader.
    pub is_leader_read_only: bool,
    /// The server is shutting down, so followers are about to lose their connections.
    pub is_draining: bool,
    pub tail: Tail,
    /// The source that this node follows, and the nodes from the leader to that source.
    pub source: Option<(String, Vec<MemberId>)>,
    /// A node to try first, because it is or is about to be the leader.
    pub redirect: Option<String>,
    /// A source to follow whatever this copy has, if it stands at least there.
    pub forced: Option<PinnedSource>,
    /// A node whose history this one refuses until an operator decides.
    pub disputed: Option<PinnedSource>,
    /// The reverse, at a leader outside a cluster.
    pub refusals: Refusals,
    /// What an operator should know.
    pub note: String,
    pub cluster: ClusterView,
    /// The locations of the `backup --follow` processes that have not stopped cleanly. Followers copy them from their
    /// source, so that any later leader misses a process that has died.
    pub followed_backups: Vec<String>,
    /// The latest that this node has heard of, from its cluster's manager or from its source.
    pub lossless: Option<Lossless>,
}

impl MemberState {
    pub fn hear_lossless(&mut self, heard: Option<Lossless>) {
        self.lossless = self.lossless.into_iter().chain(heard).max_by_key(|it| it.through.term);
    }

    /// Whether this node leads, and waiting for its followers has a point.
    pub fn can_confirm(&self) -> bool {
        self.leadership.leads() && !self.leadership.is_cut_off()
    }

    /// The epoch of a cluster that this node leads, from its completion until the node records that it steps down.
    pub fn complete_epoch(&self) -> Option<&LedEpoch> {
        let term = self.cluster.complete.as_ref()?.promotion.term;
        self.leadership.epoch().filter(|led| self.file.record.leads && term_of(led.epoch) == term)
    }

    /// Begins a beat, which followers echo to show that they still follow this leader.
    pub fn next_beat(&mut self) -> u64 {
        self.beat += 1;
        if let Some(led) = self.leadership.epoch_mut() {
            led.note_beat(self.beat, Instant::now(), Uptime::now());
        }
        self.beat
    }

    /// How many followers confirm a write at the database's level, unless the leader has degraded.
    pub fn needed(&self) -> usize {
        let roster = &self.file.record.roster;
        let by_level = || self.recorded_level().map_or(0, |level| needed(level, roster));
        roster.granted.unwrap_or_else(by_level)
    }

    pub fn recorded_level(&self) -> Option<Level> {
        self.file.record.roster.acknowledge.parse().ok()
    }
}

/// What a destination has last read in its queue, which says nothing more once the leader is gone. An older value only
/// holds commits back.
pub(crate) fn acknowledged_file(options: &DatabaseOptions) -> StateFile<'_, Option<Acknowledged>> {
    let nothing = IfDamaged::Assume(|| Some(Acknowledged::default()));
    StateFile::of(options, "acknowledged", json(), nothing)
}

/// What a database and its node's cluster tell each other. Without a cluster it stays empty.
#[derive(Default)]
pub(crate) struct ClusterView {
    /// The last complete epoch that this node knows of.
    pub complete: Option<Grant>,
    /// What this node answers to a candidate.
    pub misses_leader: bool,
    /// The cluster has heard that this copy is damaged, and will replace it without asking an operator.
    pub knows_damage: bool,
    /// This copy is damaged, and that of the confirmed leader is not known to be.
    pub is_repair_due: bool,
    /// The other nodes that are down or cannot confirm, each with a word on why.
    pub missing: Vec<(String, &'static str)>,
    /// Since when this leader is syncing a group of ordinary size.
    pub committing_since: Option<Instant>,
    /// Since when this follower's fetch is open.
    pub fetching_since: Option<Instant>,
}

pub struct Membership {
    state: Mutex<MemberState>,
    /// What the member file has. Locked before `state`.
    saved: Mutex<MemberFile>,
    own_disk: AtomicBool,
    /// A copy of what `state` says, for reads, which must not wait for that lock.
    relies_on_followers: AtomicBool,
    /// Likewise, for new sessions.
    leader_ignores_foreign_keys: AtomicBool,
    /// The disk of the data directory. Commits go to [`Shared::disk`](super::Shared::disk).
    pub(crate) disk: DiskWatch,
    stall_after: Duration,
    /// See [`wake_waiting_clients`](Self::wake_waiting_clients).
    acks: watch::Sender<()>,
    /// See [`wake_held_fetches`](Self::wake_held_fetches).
    news: watch::Sender<()>,
    /// Ends the request that this node's follower is waiting in.
    pub(crate) interrupt: Notify,
    /// Wakes a follower that is asleep.
    pub(crate) alarm: Notify,
    /// True while the role changes; requests wait for its end.
    pub(crate) changing_role: watch::Sender<bool>,
    pub(crate) link: Link,
    pub(crate) tunnel: Tunnel,
    pub(crate) transfers: TransferServer,
    pub(crate) pages: PageServer,
    pub(crate) threads: Mutex<Vec<StopGuard>>,
}

fn failed(error: impl std::fmt::Display) -> Error {
    Error::storage(codes::MEMBER_FILE_FAILED, format!("the member file cannot be kept: {error}"))
        .hint("check space and permissions in the data directory")
}

/// Without the file, a node draws a new id, so nothing counts on what it has confirmed or promised. But it also takes its
/// configured role, and a leader that was deposed would begin a second history.
fn damaged(why: String) -> Error {
    Error::storage(codes::MEMBER_FILE_FAILED, why).hint(
        "move that file away and restart the node, which keeps its rows and counts as a new member; \
         with a leader and followers outside a cluster, first configure this node as a follower of the \
         others, and afterwards run `syncline promote` if no node leads",
    )
}

/// A placed copy has no configured role.
fn damaged_when_placed(why: String) -> Error {
    Error::storage(codes::MEMBER_FILE_FAILED, why).hint(
        "move that file away and restart the node; the copy keeps its rows and counts as a new member",
    )
}

/// Starting without it would forget this node's promises and its role, so that is left to an operator.
pub(crate) fn member_file(options: &DatabaseOptions) -> StateFile<'_, MemberFile> {
    let if_damaged = if options.placed_id.is_some() { damaged_when_placed } else { damaged };
    StateFile::of(options, "member", json(), IfDamaged::Fail(if_damaged))
        .on_io_error(|what, error| failed(format!("{what}: {error}")))
}

/// They are not in the member file, because a writer of the preset `readers` may have none.
fn followed_backups_file(options: &DatabaseOptions) -> StateFile<'_, Vec<String>> {
    StateFile::of(options, "followed-backups", json(), IfDamaged::Ignore)
}

fn anchor(options: &DatabaseOptions) -> io::Result<Option<(u64, Option<SystemTime>)>> {
    let path = options.data_file("anchor");
    Ok(options.disk.identity(&path)?.map(|id| (id.object, options.disk.created(&path))))
}

/// Whether the anchor is there without the member file. Call it before this process has written that file.
pub(crate) fn is_member_file_lost(options: &DatabaseOptions) -> Result<bool> {
    Ok(anchor(options).map_err(failed)?.is_some() && member_file(options).load()?.is_none())
}

/// The member file, without opening the database. None if there is none, or its id does not hold in this directory.
pub(crate) fn stored_member(options: &DatabaseOptions) -> Option<MemberFile> {
    let file = member_file(options).load().ok()??;
    (file.anchor.is_some() && file.anchor == anchor(options).ok()?).then_some(file)
}

pub(super) fn watch_directory(options: &DatabaseOptions, directory: &Path) -> DiskWatch {
    if options.disk.vfs() != NativeDisk.vfs() {
        return DiskWatch::default();
    }
    // A file name without a folder has an empty parent.
    let directory = if directory.as_os_str().is_empty() { Path::new(".") } else { directory };
    DiskWatch::of(directory, options.wal_room())
}

impl Membership {
    /// `new_id` is for a directory that has no id, or that is not the one in which its id was drawn.
    pub(crate) fn load(
        options: &DatabaseOptions,
        new_id: MemberId,
        channels: Option<Channels>,
    ) -> Result<Membership> {
        let saved = member_file(options).load()?.unwrap_or_default();
        let mut file = saved.clone();
        if file.anchor.is_none() || file.anchor != anchor(options).map_err(failed)? {
            file.id = new_id;
        }
        let own_disk = file.own_disk || options.replication.own_disk;
        let stall_after = channels.as_ref().map_or(LEASE_BY_HAND, |it| it.lease) * STALL_LEASES;
        let disk = watch_directory(options, &options.data_dir);
        if own_disk {
            disk.watch_for_stalls(stall_after);
        }
        let acknowledged = match options.replication.ship {
            Ship::Queue => acknowledged_file(options).load()?.flatten(),
            _ => Some(Acknowledged::default()),
        };
        Ok(Membership {
            own_disk: AtomicBool::new(own_disk),
            relies_on_followers: AtomicBool::default(),
            leader_ignores_foreign_keys: file.leader_ignores_foreign_keys().into(),
            disk,
            stall_after,
            state: Mutex::new(MemberState {
                file,
                acknowledged,
                followed_backups: followed_backups_file(options).load()?.unwrap_or_default(),
                ..MemberState::default()
            }),
            saved: Mutex::new(saved),
            acks: watch::Sender::default(),
            news: watch::Sender::default(),
            interrupt: Notify::new(),
            alarm: Notify::new(),
            changing_role: watch::Sender::default(),
            link: Link::new(&options.key(), &options.peers, channels),
            tunnel: Tunnel::default(),
            transfers: TransferServer::default(),
            pages: PageServer::default(),
            threads: Mutex::default(),
        })
    }

    pub(crate) fn state(&self) -> MutexGuard<'_, MemberState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Hands a new commit, a new beat or a change of role to the followers' fetches that this node holds open. They wait
    /// in [`Database::wait_for_news`](crate::Database::wait_for_news), and then read what is new.
    pub(crate) fn wake_held_fetches(&self) {
        self.news.send_replace(());
    }

    /// Changes with each [`wake_held_fetches`](Self::wake_held_fetches).
    pub(crate) fn watch_news(&self) -> watch::Receiver<()> {
        self.news.subscribe()
    }

    /// Hands a follower's acknowledgement, or a change of the leadership, to the clients that wait for followers. They wait
    /// in [`Database::wait_for`](crate::Database::wait_for), and each then decides anew.
    pub(crate) fn wake_waiting_clients(&self) {
        self.acks.send_replace(());
    }

    /// Changes with each [`wake_waiting_clients`](Self::wake_waiting_clients).
    pub(crate) fn watch_acks(&self) -> watch::Receiver<()> {
        self.acks.subscribe()
    }

    /// Returns the database to the preset `readers`.
    pub(crate) fn give_up_own_disk(&self, options: &DatabaseOptions) -> Result<()> {
        self.own_disk.store(false, Ordering::Relaxed);
        self.change(options, |state| {
            state.file.own_disk = false;
            Ok(())
        })
    }

    pub fn has_own_disk(&self) -> bool {
        self.own_disk.load(Ordering::Relaxed)
    }

    /// Whether a cluster's manager decides who leads.
    pub fn is_managed(&self) -> bool {
        self.link.channels.is_some()
    }

    /// Whether the leader that this node follows, or has succeeded, has turned foreign keys off.
    pub(super) fn leader_ignores_foreign_keys(&self) -> bool {
        !self.is_managed() && self.leader_ignores_foreign_keys.load(Ordering::Relaxed)
    }

    /// Whether this node leads, and only its followers can tell that it still does.
    pub(crate) fn relies_on_followers(&self) -> bool {
        self.relies_on_followers.load(Ordering::Relaxed)
    }

    /// Call it after a change of the leadership or the roster. It wakes the clients that wait for followers.
    pub(crate) fn announce(&self, state: &MemberState) {
        let roster = &state.file.record.roster;
        // A deposed leader is the writer for a moment longer, and must not count as fresh by its own fence then.
        if state.leadership.leads() {
            let is_in_force = roster.granted.is_some() || !state.leadership.is_degraded();
            let relies = is_in_force && state.needed() > 0 && !roster.followers.is_empty();
            self.relies_on_followers.store(relies, Ordering::Relaxed);
        }
        self.wake_waiting_clients();
    }

    /// For a writer over a backing database that has become a reader. It may be promoted without followers.
    pub(crate) fn stop_relying_on_followers(&self) {
        self.relies_on_followers.store(false, Ordering::Relaxed);
    }

    pub(crate) fn is_stalled(&self, state: &MemberState) -> bool {
        let has_hung = |since: Instant| since.elapsed() > self.stall_after;
        self.disk.is_stalled() || state.cluster.committing_since.is_some_and(has_hung)
    }

    /// Changes the state, and syncs the member file before another thread can see the change. Blocks on storage.
    pub(crate) fn change<T>(
        &self,
        options: &DatabaseOptions,
        change: impl FnOnce(&mut MemberState) -> Result<T>,
    ) -> Result<T> {
        let mut saved = self.saved.lock().unwrap_or_else(PoisonError::into_inner);
        self.disk.wait_until_responsive();
        self.disk.make_room_for_metadata();
        let mut state = self.state();
        let before = state.file.clone();
        let changed = change(&mut state).and_then(|result| {
            let file = &mut state.file;
            let Roster { leader, granted, .. } = &file.record.roster;
            if leader.id != file.id || granted.is_some() || !file.own_disk {
                file.set_level = None;
            }
            write(options, file, &mut saved).map(|()| result)
        });
        if changed.is_err() {
            state.file = before;
        }
        self.own_disk.fetch_or(state.file.own_disk, Ordering::Relaxed);
        self.leader_ignores_foreign_keys
            .store(state.file.leader_ignores_foreign_keys(), Ordering::Relaxed);
        self.announce(&state);
        drop(state);
        self.wake_held_fetches();
        changed
    }

    /// Blocks on storage if `places` are other than the known ones.
    pub(crate) fn set_followed_backups(
        &self,
        options: &DatabaseOptions,
        places: &[String],
    ) -> Result<()> {
        if self.state().followed_backups == places {
            return Ok(());
        }
        let _one_at_a_time = self.saved.lock().unwrap_or_else(PoisonError::into_inner);
        let (file, places) = (followed_backups_file(options), places.to_vec());
        if places.is_empty() { file.remove() } else { file.save(&places) }?;
        let mut state = self.state();
        state.followed_backups = places;
        // An idle follower's fetch is answered only for news.
        if state.leadership.leads() {
            state.next_beat();
        }
        drop(state);
        self.wake_held_fetches();
        Ok(())
    }

    /// Syncs what may lag in the member file, without holding up confirmations.
    pub(crate) fn save(&self, options: &DatabaseOptions) -> Result<()> {
        let mut saved = self.saved.lock().unwrap_or_else(PoisonError::into_inner);
        let mut file = self.state().file.clone();
        if file != *saved {
            self.disk.make_room_for_metadata();
        }
        write(options, &mut file, &mut saved)
    }

    /// The database's acknowledge level.
    pub(crate) fn level(&self, options: &DatabaseOptions) -> Level {
        if !self.has_own_disk() {
            return options.acknowledge;
        }
        let state = self.state();
        let level = match &state.file.set_level {
            Some(set) if !self.is_managed() => set.parse().ok(),
            None if !self.is_managed() && !options.replication.inherit_acknowledge => None,
            _ => state.recorded_level(),
        };
        level.unwrap_or(options.acknowledge)
    }

    /// Whether a write is acknowledged only once no failover of a cluster can undo it. It waits for the strictest of the
    /// `asked` levels, or else for the database's.
    pub(crate) fn awaits_quorum(&self, asked: impl IntoIterator<Item = Level>) -> bool {
        if !self.is_managed() {
            return false;
        }
        let state = self.state();
        let roster = &state.file.record.roster;
        let asked = asked.into_iter().map(|level| needed(level, roster)).max();
        roster.granted.is_some_and(|granted| granted > 0 && asked.unwrap_or(granted) >= granted)
    }

    /// The level of writes that ask for none. It is lower in an epoch that was granted as a degraded one.
    pub(crate) fn policy(&self, options: &DatabaseOptions) -> Level {
        if !self.is_managed() {
            return self.level(options);
        }
        let state = self.state();
        let level = state.recorded_level().unwrap_or(options.acknowledge);
        let is_alone = state.file.record.roster.granted == Some(0);
        if is_alone { level.min(Level::Disk) } else { level }
    }
}

/// A database that never had to do with followers gets no member file.
fn write(options: &DatabaseOptions, file: &mut MemberFile, saved: &mut MemberFile) -> Result<()> {
    let is_needed =
        saved.anchor.is_some() || file.own_disk || !file.record.roster.followers.is_empty();
    if file == saved || !is_needed {
        return Ok(());
    }
    if anchor(options).map_err(failed)?.is_none() {
        options.disk.write_atomic(&options.data_file("anchor"), b"").map_err(failed)?;
    }
    file.anchor = anchor(options).map_err(failed)?;
    member_file(options).save(file)?;
    saved.clone_from(file);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::file::tests::options;

    #[test]
    fn a_damaged_member_file_is_named_with_a_step_that_avoids_a_second_leader() {
        let options = options();
        member_file(&options).overwrite("");
        let error = member_file(&options).load().unwrap_err();
        assert!(error.message().starts_with("/data/main.member is damaged"), "{error}");
        assert!(error.hint_text().contains("configure this node as a follower"), "{error}");
    }
}
