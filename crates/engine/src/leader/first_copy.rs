//! Loads a follower's first copy as the source's file, where [`pages`] can bring it.
//!
//! The pages arrive in a spool file. That gets the copy's name only after it is synced, has the lineage of the source
//! that the follower has judged, and has passed a recount. So a crash never leaves half a copy in place.

use std::fs::File;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use syncline_base::error::Result;
use syncline_protocol::heal::recount::VerifyReport;
use syncline_store::disk::{Disk, NativeDisk};
use syncline_store::sqlite::ReadConnection;
use syncline_transport::message::PeerRequest;
use syncline_transport::snapshot::{io_failed, pages};

use super::remote_source::{RemoteSource, call};
use crate::replica::files::{random, remove_database};
use crate::state::Shared;

/// Puts a synced and recounted copy at `path`. False if it has to be made from rows. After an error, the next call
/// goes on with what has arrived.
pub(super) fn copy_file(shared: &Shared, source: &RemoteSource, path: &Path) -> Result<bool> {
    let disk = &shared.options.disk;
    let spool = shared.options.data_file("pages");
    // The spool is a plain file, so it needs the native disk. A download of rows that has begun is resumed instead.
    let has_begun_with_rows = shared.options.data_file("download").exists();
    if disk.vfs() != NativeDisk.vfs() || has_begun_with_rows {
        return Ok(false);
    }
    let file = File::options()
        .read(true)
        .write(true)
        .create(true)
        .truncate(false)
        .mode(0o600)
        .open(&spool)
        .map_err(io_failed)?;
    let mut fetch = |request| call(shared, &source.url, &PeerRequest::Pages(request));
    let is_downloaded = pages::download(random()?, &file, &mut fetch, &mut source.progress())?;
    let is_copied = is_downloaded && sync_and_verify(shared, source, &file, &spool);
    if is_copied {
        disk.rename(&spool, path).map_err(io_failed)?;
        tracing::info!(database = %shared.options.name, source = source.url, "copied the source's file, and recounted its rows");
    }
    remove_database(disk.as_ref(), &spool);
    Ok(is_copied)
}

/// Whether the spool is durable and sound. The sync and the recount run at the same time.
fn sync_and_verify(shared: &Shared, source: &RemoteSource, file: &File, spool: &Path) -> bool {
    std::thread::scope(|scope| {
        let sync = scope.spawn(|| file.sync_all());
        // Whatever is wrong with it, a copy from rows names the cause.
        let counted =
            ReadConnection::open(&shared.options.disk, spool).and_then(|copy| copy.recount());
        let is_sound = counted.is_ok_and(|counted| {
            counted.0.lineage == source.response.view.lineage && VerifyReport::of(counted).equal
        });
        let is_synced = matches!(sync.join(), Ok(Ok(())));
        is_synced && is_sound
    })
}
