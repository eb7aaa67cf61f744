//! On a single machine behind a published port, *acknowledged* means stored in the backup. This thread stores a commit as
//! soon as an answer waits for it, and the backup's own thread does everything else.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use syncline_backup::{BackupJob, Uplink};
use syncline_base::background::{Background, StopSignal};
use syncline_base::change::Version;
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_base::net::{timer, wait};

use crate::database::Database;
use crate::state::backup_view::UplinkThread;
use crate::state::lock;
use crate::state::task::{closing, no_thread};

/// While answers wait, a failing location is tried so often.
const RETRY: Duration = Duration::from_millis(200);

/// None unless the database needs one.
pub(super) fn start(database: &Database, job: &BackupJob) -> Result<Option<Arc<Uplink>>> {
    let is_published = lock(&database.shared().backup).is_published;
    let Some(lease) = job.lease.clone().filter(|_| is_published) else { return Ok(None) };
    let uplink = Arc::new(Uplink::new(job.clone(), lease));
    let wanted = Arc::new(AtomicU64::new(0));
    let (shared, own, own_wanted) = (database.shared().clone(), uplink.clone(), wanted.clone());
    let work = move |stop: StopSignal| {
        while !stop.is_set() {
            let version = Version(own_wanted.swap(0, Ordering::AcqRel));
            let mut stored = own.watch();
            if version == Version(0) || own.has(version) {
                // A wait inside an upload may have consumed the wakeup.
                if own_wanted.load(Ordering::Acquire) == 0 && !stop.is_set() {
                    std::thread::park();
                }
            } else if own.store().is_err() {
                // That thread mends the lease, finds the end of the backup again, and reports the cause.
                lock(&shared.backup).wake_thread();
                wait(RETRY, stored.changed());
            }
        }
    };
    let thread = Background::spawn("syncline-uplink", work).map_err(no_thread)?.detach();
    let handle = thread.thread().clone();
    lock(&database.shared().membership.threads).push(thread);
    let _ = database.shared().uplink.set(UplinkThread {
        uplink: uplink.clone(),
        wanted,
        thread: handle,
    });
    Ok(Some(uplink))
}

impl Database {
    pub(crate) fn uplink(&self) -> Option<&Uplink> {
        self.shared().uplink.get().map(|it| &*it.uplink)
    }

    /// Succeeds once the backup has `version`, under a lease that is still unbroken afterwards.
    pub(crate) async fn wait_until_stored(&self, version: Version, within: Duration) -> Result<()> {
        let UplinkThread { uplink, wanted, thread } =
            self.shared().uplink.get().ok_or_else(closing)?;
        let mut stored = uplink.watch();
        let is_stored = async {
            while !uplink.has(version) {
                wanted.fetch_max(version.0, Ordering::AcqRel);
                thread.unpark();
                let _ = stored.changed().await;
            }
        };
        tokio::select! {
            biased;
            () = is_stored => Ok(()),
            () = async { timer(within).await } => {
                Err(Error::unavailable(codes::BACKUP_UNAVAILABLE, format!("version {version} is not stored yet")))
            }
        }
    }
}
