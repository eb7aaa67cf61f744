//! Answers a backup's requests.

use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;
use std::time::Duration;

use syncline_backup::lease::LeaseState;
use syncline_backup::origin::{DatabaseId, LeaderInfo, LogSlice, ReadRequest};
use syncline_backup::scratch_failed;
use syncline_base::change::capability::Capability;
use syncline_base::change::{Position, Version};
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_base::net::run_blocking;
use syncline_protocol::acknowledge::Level;
use syncline_store::disk::capacity;
use syncline_store::sqlite::{ReadConnection, in_snapshot};
use syncline_store::{Source, frames};

use super::outside_change::last_outside_change;
use super::status::Runner;
use crate::database::Database;
use crate::leader::introductions::address_proof;
use crate::leader::transitions::is_deposed;
use crate::options::{DatabaseOptions, OnTimeout, Role};
use crate::state::backup_view::Host;
use crate::state::health::State;
use crate::state::lock;

/// Bytes of commits in one answer, and so in one new segment.
const BATCH_BYTES: usize = 16 << 20;
/// What a copy leaves free on the disk, for the commits that arrive meanwhile.
const SPARE_BYTES: u64 = 64 << 20;
/// The same on an application's volume, which may be small.
const SPARE_BYTES_OF_APPLICATION: u64 = 8 << 20;
const ACKNOWLEDGE_TIMEOUT: Duration = Duration::from_secs(5);

pub(crate) fn scratch_folder(options: &DatabaseOptions) -> PathBuf {
    options.data_file("scratch")
}

/// Deletes the copies that an earlier process was building. The caller has locked the data directory.
pub(crate) fn remove_leftovers(options: &DatabaseOptions) {
    let _ = std::fs::remove_dir_all(scratch_folder(options));
}

impl Database {
    /// The folder in which this database's exports and snapshots are built. Blocks on storage.
    pub fn scratch_folder(&self) -> Result<PathBuf> {
        let folder = scratch_folder(self.options());
        std::fs::create_dir_all(&folder).map_err(scratch_failed)?;
        Ok(folder)
    }

    /// Writes a recounted copy without the log to a new file below the scratch folder. Blocks on storage.
    pub fn copy_to(
        &self,
        file: &Path,
        progress: &mut (dyn FnMut(u64, u64) -> Result<()> + Send),
    ) -> Result<Position> {
        let snapshot = self.shared().serving.snapshot()?;
        let position = snapshot.position()?;
        lock(&self.shared().backup).snapshot = Some(position.version);
        self.copy_snapshot(snapshot, file, progress).map(|()| position)
    }

    /// The same for a given snapshot, which no backup will store. Blocks on storage.
    pub(crate) fn copy_snapshot(
        &self,
        mut snapshot: ReadConnection,
        file: &Path,
        progress: &mut (dyn FnMut(u64, u64) -> Result<()> + Send),
    ) -> Result<()> {
        let is_node = lock(&self.shared().backup).host == Host::Node;
        let needed = snapshot.bytes_without_log()?
            + if is_node { SPARE_BYTES } else { SPARE_BYTES_OF_APPLICATION };
        // A copy that fills the disk would stop the writes that it is meant to protect.
        if capacity(&self.scratch_folder()?).is_ok_and(|disk| disk.free < needed) {
            let message = format!("the data directory lacks {} MiB for a copy", needed >> 20);
            return Err(Error::unavailable(codes::SCRATCH_FAILED, message)
                .hint("free space on that node's disk or enlarge it, and try again"));
        }
        snapshot.copy_to(file, progress)
    }

    /// Blocks on storage, and on the followers.
    pub fn read_for_backup(&self, request: &ReadRequest) -> Result<LogSlice> {
        self.ensure_may_back_up()?;
        if let Some(report) = &request.report {
            self.record_backup_report(Runner::External, report);
        }
        let head = self.acknowledged_head()?;

        let lineage = lock(&self.shared().lineage).clone();
        let writer = self.shared().merge_state().map(|state| state.writer_name());
        let database = DatabaseId::of(&lineage, writer.as_deref().unwrap_or_default());
        let is_settled = lineage.last().is_some_and(|entry| entry.epoch == head.epoch)
            && writer.as_deref() != Some("");
        let database = database.filter(|_| is_settled).ok_or_else(epoch_changed)?;
        let mut slice = LogSlice {
            database,
            lineage,
            head,
            chain: None,
            frames: Default::default(),
            may_patch: None,
        };
        match request.after {
            // An idle database needs no storage for its answer, and can stay asleep.
            Some(after) if after == head.version => slice.chain = Some(head.chain),
            Some(after) if after < head.version => self.read_log_for(&mut slice, after, request)?,
            _ => {}
        }
        if !slice.frames.is_empty() {
            slice.may_patch = Some(self.all_read_patches());
        }
        Ok(slice)
    }

    /// Any node may come to lead, and must then continue the backup, or restore it.
    fn all_read_patches(&self) -> bool {
        let shared = self.shared();
        // The roster lists the followers that can take over, so a start need not wait for their reports.
        if shared.membership.has_own_disk() {
            return shared.known_copies_support(Capability::BackupPatches);
        }
        shared.all_copies_support(Capability::BackupPatches)
    }

    /// Waits until all commits so far are acknowledged, and returns the last.
    fn acknowledged_head(&self) -> Result<Position> {
        let head = self.position();
        let mut writes_ended = self.shared().writes_ended.subscribe();
        let waited = run_blocking(async {
            tokio::select! {
                biased;
                _ = writes_ended.wait_for(|has_ended| *has_ended) => None,
                waited = self.wait_until_final(head, ACKNOWLEDGE_TIMEOUT) => Some(waited),
            }
        });
        match waited {
            Some(waited) => waited.map(|()| head),
            None => self.acknowledged_head_at_shutdown(),
        }
    }

    /// The followers may have stopped first. Commits that they never confirm must not keep earlier ones out of the backup.
    fn acknowledged_head_at_shutdown(&self) -> Result<Position> {
        let if_final = |it| run_blocking(self.wait_until_final(it, Duration::ZERO)).map(|()| it);
        let head = self.position();
        let Err(unconfirmed) = if_final(head) else { return Ok(head) };

        // The backup may have seen a confirmation that came too late for its client.
        let stored = lock(&self.shared().backup).configured.as_ref().map(|it| it.stored_version());
        let acknowledged = Version(self.shared().acknowledged.load(Ordering::Acquire));
        let version = acknowledged.max(stored.flatten().unwrap_or_default());
        let previous = Version(version.0.saturating_sub(1));
        let commits = self.with_reader(|log| log.after(previous, 1)).unwrap_or_default();
        match commits.first().filter(|commit| commit.version() == version) {
            Some(commit) => if_final(Position { epoch: head.epoch, ..commit.position() }),
            None => Err(unconfirmed),
        }
    }

    fn read_log_for(
        &self,
        slice: &mut LogSlice,
        after: Version,
        request: &ReadRequest,
    ) -> Result<()> {
        let Position { epoch, version: head, .. } = slice.head;
        self.with_reader(|log| {
            in_snapshot(log.db, || {
                // In another epoch, these versions may name other commits.
                if log.position()?.epoch != epoch {
                    return Err(epoch_changed());
                }
                slice.chain = log.chain_at(after)?;
                if request.wants_commits && slice.chain.is_some() {
                    let mut commits = log.after(after, BATCH_BYTES)?;
                    commits.retain(|commit| commit.version() <= head);
                    slice.frames = frames::write(&commits).into();
                }
                Ok(())
            })
        })
    }

    /// The backup checks the part against its commit's chain. Blocks on storage.
    pub fn part_for_backup(&self, version: Version, index: u32) -> Result<Vec<u8>> {
        self.with_reader(|log| log.part(version, index))
    }

    fn ensure_may_back_up(&self) -> Result<()> {
        if self.role() != Role::Writer {
            return Err(not_leader());
        }
        match self.shared().state() {
            state @ (State::Loading | State::Restored | State::Fenced | State::Failed) => {
                let message = format!("the database's state is `{}`", state.as_str());
                Err(Error::unavailable(codes::NOT_READY, message).hint(
                    "`syncline status` says what it waits for; the backup resumes afterwards",
                ))
            }
            _ => self.shared().ensure_source_is_loaded(),
        }
    }

    pub fn leader_info(&self) -> Result<LeaderInfo> {
        self.ensure_may_back_up()?;
        Ok(LeaderInfo {
            outside_change: last_outside_change(self.options(), self.position().version)?,
            is_damaged: self.may_have_unrestorable_commits(),
            ..self.own_info()
        })
    }

    pub(super) fn own_info(&self) -> LeaderInfo {
        let options = self.options();
        let view = lock(&self.shared().backup);
        let (host, takes_over, has_accepted_loss, founds_cluster) =
            (view.host, view.takes_over, view.has_accepted_loss, view.founds_cluster);
        let holds_lease = view
            .lease
            .as_ref()
            .is_some_and(|it| it.state() == LeaseState::Held && it.successor().is_none());
        drop(view);
        LeaderInfo {
            yields_to_recovery: host != Host::Node && !holds_lease,
            yields_to_takeover: host != Host::Node,
            takes_over,
            is_cluster_run: founds_cluster
                || (self.shared().membership.is_managed() && options.replication.mirror.is_some()),
            address: Some(options.advertise.clone()).filter(|url| !url.is_empty()),
            address_proof: address_proof(&options.peers, &options.advertise),
            member: self.shared().own_view().contact.id,
            may_lose_commits: has_accepted_loss
                || self.policy() <= Level::Disk
                || options.replication.on_timeout == OnTimeout::Degrade,
            outside_change: None,
            is_damaged: false,
        }
    }

    /// Fails with `NOT_WRITER` if another node or the backing database shows that this leader was replaced. Blocks.
    pub fn ensure_still_leads(&self) -> Result<()> {
        let shared = self.shared();
        if !shared.membership.has_own_disk() {
            match self.confirm()?.wait() {
                Err(error) if error.code() == codes::FENCED => return Err(not_leader()),
                confirmed => confirmed?,
            }
        }
        if is_deposed(shared) {
            return Err(not_leader());
        }
        self.ensure_may_back_up()
    }

    /// At a mirror, waits until the copy has all that the application has committed by now.
    pub async fn catch_up_for_backup(&self, within: Duration) -> Result<()> {
        match self.preset().order.catch_up_with_source(self.shared(), within) {
            Some(round) if self.role() == Role::Writer => round.await,
            _ => Ok(()),
        }
    }
}

fn not_leader() -> Error {
    Error::retry(codes::NOT_WRITER, "only the leader knows what is acknowledged")
        .hint("try again; nodes forward a backup's requests to the leader")
}

fn epoch_changed() -> Error {
    Error::retry(codes::EPOCH_CHANGED, "the leader is entering an epoch").hint("try again")
}
