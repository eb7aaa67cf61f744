//! Stores a commit as soon as an answer waits for it, also while the shipper lists the location.
//!
//! The shipper decides where the backup goes on, and leaves that place here after each upload. The uplink only appends to
//! it. One lock covers the uploads of both, so no commit is stored twice.
//!
//! # Invariants
//!
//! - Nothing is uploaded under a broken lease.
//! - A version counts as stored only if a default restore reaches it, as far as the shipper knows.

use std::sync::{Mutex, MutexGuard};

use syncline_base::change::{Lineage, Version};
use syncline_base::error::Result;
use syncline_store::frames;
use tokio::sync::watch;

use super::claims::epoch_changed;
use super::lease::LeaseHealth;
use super::maintenance::BackupJob;
use super::origin::{ReadRequest, Tip};

/// The segments that follow the shipper's last one.
pub(super) struct Extension {
    pub lineage: Lineage,
    /// The version at which the shipper stood.
    pub from: Version,
    pub tip: Tip,
    pub segments: u32,
}

pub struct Uplink {
    job: BackupJob,
    lease: LeaseHealth,
    /// None until the shipper has found the end of the backup, and after a failure.
    extension: Mutex<Option<Extension>>,
    stored: watch::Sender<Option<Version>>,
}

impl Uplink {
    pub fn new(job: BackupJob, lease: LeaseHealth) -> Uplink {
        Uplink { job, lease, extension: Mutex::default(), stored: watch::Sender::default() }
    }

    /// Whether the backup has `version`, and no other `run` can have continued it. The lease is looked at second.
    pub fn has(&self, version: Version) -> bool {
        *self.stored.borrow() >= Some(version) && self.lease.is_unbroken()
    }

    /// Changes after each upload.
    pub fn watch(&self) -> watch::Receiver<Option<Version>> {
        self.stored.subscribe()
    }

    /// Stores the commits so far. After a failure, only the shipper can go on. Blocks on the location.
    pub fn store(&self) -> Result<()> {
        let mut slot = self.lock();
        self.lease.ensure_unbroken(&self.job.archive)?;
        self.job.archive.ensure_still_in_place()?;
        let mut extension = slot.take().ok_or_else(epoch_changed)?;
        let after = Some(extension.tip.version);
        let slice =
            self.job.origin.read(&ReadRequest { after, wants_commits: true, report: None })?;
        if slice.lineage != extension.lineage || slice.chain != Some(extension.tip.chain) {
            return Err(epoch_changed());
        }
        let commits = frames::read(&slice.frames)?;
        for commits in commits.chunk_by(|one, next| one.header().epoch == next.header().epoch) {
            extension.tip = self.job.store_segment(&slice, extension.tip, commits)?;
            extension.segments += 1;
        }
        self.publish(Some(extension.tip.version));
        *slot = Some(extension);
        Ok(())
    }

    /// Blocks on the location if the lease is broken.
    pub(super) fn mend_lease(&self) -> Result<()> {
        self.job.archive.ensure_still_in_place()?;
        if self.lease.is_unbroken() {
            return Ok(());
        }
        let request = ReadRequest { after: None, wants_commits: false, report: None };
        self.lease.mend(&self.job.archive, self.job.origin.read(&request)?.head.epoch)
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, Option<Extension>> {
        syncline_base::lock(&self.extension)
    }

    pub(super) fn publish(&self, stored: Option<Version>) {
        self.stored.send_replace(stored);
    }
}
