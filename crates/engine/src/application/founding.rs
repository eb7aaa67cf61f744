//! Finds the first rows of a cluster's mirror, by starting and stopping as a single `run` would.
//!
//! So the same rules decide between the file and the backup, under the same lease, and a seed database in an image cannot
//! win. It is also the only time that a cluster's copy is filled. The backup's epoch is marked as a cluster's, so that no
//! standby takes over once the lease is released.

use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use syncline_backup::lease::{LeaseRequest, acquire};
use syncline_backup::scratch_failed;
use syncline_base::background::StopSignal;
use syncline_base::error::Result;
use syncline_protocol::acknowledge::Level;
use syncline_store::disk::beside;
use xxhash_rust::xxh3::Xxh3;

use super::file::{Launch, source_of};
use crate::database::Database;
use crate::local_only::stop::finish_writes;
use crate::options::{BackingPlace, DatabaseOptions, Role};
use crate::replica::files::{copy_path, current_number, open_synced};
use crate::state::membership::member_file;

/// A candidate tries again soon, and must not keep its node from stopping.
const CANDIDATE_WAIT: Duration = Duration::from_secs(2);
/// The lease of a killed `run` dies within this time.
const START_WAIT: Duration = Duration::from_secs(60);
const FINISH_TIMEOUT: Duration = Duration::from_secs(60);

/// Prepares a node that has never been a member. Returns a hash of its file, if it has one. Blocks on the location.
pub(crate) fn prepare_member(options: &DatabaseOptions, launch: &Launch) -> Result<Option<u64>> {
    let record = member_file(options).load()?.map(|it| it.record).unwrap_or_default();
    if record.roster.granted.is_some() {
        return Ok(None);
    }
    // The directory of a single `run` may lack the file's last commits.
    if record.leads {
        start_and_stop(as_single(options), launch, START_WAIT)?;
    }
    hash_of(&source_of(options)).map_err(scratch_failed)
}

/// Builds the first copy in `folder`, and returns its closed file. Blocks on the location.
pub(crate) fn build_first_copy(
    options: &DatabaseOptions,
    launch: &Launch,
    folder: &Path,
) -> Result<PathBuf> {
    let options = DatabaseOptions {
        data_dir: folder.into(),
        backing: BackingPlace::File(folder.join("first.db")),
        ..as_single(options)
    };
    start_and_stop(options.clone(), launch, CANDIDATE_WAIT)?;
    let built = copy_path(&options, current_number(&options)?);
    open_synced(&options, &built)?.close_without_log()?;
    Ok(built)
}

fn as_single(options: &DatabaseOptions) -> DatabaseOptions {
    let mut single = options.clone();
    (single.role, single.acknowledge, single.reads_latest) = (Role::Writer, Level::Disk, false);
    (single.copy_file, single.replication.queue) = (None, None);
    single
}

fn start_and_stop(options: DatabaseOptions, launch: &Launch, wait: Duration) -> Result<()> {
    let record = options.data_file("lease");
    let request =
        options.own_archive()?.map(|archive| LeaseRequest { archive, record, is_required: false });
    let deadline = (!launch.takes_over).then(|| Instant::now() + wait);
    let lease = acquire(request.as_slice(), deadline, &StopSignal::default())?.pop();
    let launch = Launch {
        lease: lease.as_ref().map(|it| it.health()),
        is_published: false,
        founds_cluster: true,
        ..launch.clone()
    };
    let stopped = Database::open_for_command(options, &launch).and_then(|database| {
        let read = database.log_reading(database.finish_source());
        database.wait_for_last_commits(FINISH_TIMEOUT);
        let incomplete = finish_writes(std::slice::from_ref(&database), FINISH_TIMEOUT).pop();
        database.close();
        read.and(incomplete.map_or(Ok(()), Err))
    });
    if let Some(lease) = lease {
        lease.release();
    }
    stopped
}

/// Covers the bytes of the file and its WAL, so equal rows in other pages count as different.
fn hash_of(source: &Path) -> std::io::Result<Option<u64>> {
    if !source.metadata().is_ok_and(|file| file.len() > 0) {
        return Ok(None);
    }
    let (mut hash, mut buffer) = (Xxh3::new(), vec![0; 1 << 20]);
    for path in [source.to_owned(), beside(source, "-wal")].iter().filter(|it| it.exists()) {
        let mut file = File::open(path)?;
        while let read @ 1.. = file.read(&mut buffer)? {
            hash.update(&buffer[..read]);
        }
    }
    Ok(Some(hash.digest()))
}
