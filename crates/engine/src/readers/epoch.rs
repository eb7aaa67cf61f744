//! Becoming the one writer of a backing database: its holder's lease, and the next epoch.

use std::io;
use std::path::Path;
use std::sync::atomic::Ordering;

use syncline_base::change::{Epoch, Holder, Position, Tag};
use syncline_base::codes;
use syncline_base::error::{Error, Kind, Result};
use syncline_protocol::order::leader::{self, Candidate};
use syncline_store::sqlite::{SqliteSource, SqliteStore};
use syncline_store::{ServerPlace, ServerStore, Source, Store};

use super::mark;
use crate::options::{BackingPlace, DatabaseOptions};
use crate::replica::files::{open_synced, random};
use crate::state::Shared;

fn is_running(pid: u32) -> bool {
    // SAFETY: signal 0 only asks. A process of another user answers EPERM: it runs.
    let asked = unsafe { libc::kill(pid as libc::pid_t, 0) };
    asked == 0 || io::Error::last_os_error().raw_os_error() == Some(libc::EPERM)
}

fn as_holder(shared: &Shared) -> Holder {
    let options = &shared.options;
    Holder {
        node: options.node.clone(),
        directory: shared.directory.clone(),
        pid: std::process::id(),
        advertise: options.advertise.clone(),
        lease: shared.now() + options.lease,
    }
}

/// Takes the next epoch of a backing database, unless a live writer holds it.
pub(super) fn take_epoch(shared: &Shared, store: &mut dyn Store, take_over: bool) -> Result<Epoch> {
    let holder = store.standing()?.holder;
    may_take_epoch(shared, holder.as_ref(), take_over)?;
    let floor = shared.highest_epoch();
    let taken = store.take_epoch_above(floor, Tag(random()?), &as_holder(shared));
    let Position { epoch, version, .. } = taken.map_err(|error| match error.code() {
        codes::SQLITE_BUSY => locked_by(holder.as_ref()),
        _ => error,
    })?;
    assert!(epoch > floor, "epoch {epoch} was taken after epoch {floor}");
    let intact_since = mark::intact_since(&shared.options, epoch)?;
    shared.intact_since.fetch_max(intact_since.0, Ordering::Relaxed);
    tracing::info!(database = %shared.options.name, epoch = epoch.0, version = version.0, "became the writer in a new epoch");
    Ok(epoch)
}

/// The same in a restored database. From then on, commits that it lacks raise no alarm.
pub(super) fn take_epoch_after_restore(
    shared: &Shared,
    store: &mut dyn Store,
    take_over: bool,
) -> Result<()> {
    shared.intact_since.store(take_epoch(shared, store, take_over)?.0, Ordering::Relaxed);
    Ok(())
}

/// Connects as a writer. If the writer falls silent, the server ends its transaction before the lease expires.
pub(super) fn open_backing_server(
    shared: &Shared,
    place: &dyn ServerPlace,
) -> Result<Box<dyn ServerStore>> {
    shared.prepare_backing_disk();
    place.open(shared.options.lease / 2)
}

/// Opens the backing file for writing. If another process keeps SQLite's lock, the error names it.
pub(super) fn open_backing_file(shared: &Shared, path: &Path) -> Result<SqliteStore> {
    let options = &shared.options;
    shared.prepare_backing_disk();
    let file = open_synced(options, path).map_err(|error| match error.code() {
        codes::SQLITE_BUSY => {
            let holder = holder_of(options);
            let alive = may_take_epoch(shared, holder.as_ref(), options.take_over).err();
            alive.unwrap_or_else(|| locked_by(holder.as_ref()))
        }
        _ => error,
    })?;
    file.wal_index()?.ensure_shared()?;
    Ok(file)
}

pub(super) fn may_take_epoch(
    shared: &Shared,
    holder: Option<&Holder>,
    take_over: bool,
) -> Result<()> {
    let candidate = Candidate { directory: &shared.directory, now: shared.now(), take_over };
    // A server's writer may run on another machine, where its process cannot be checked.
    let here = shared.options.backing.file().is_some();
    leader::may_take_epoch(holder, &candidate, |pid| !here || is_running(pid))
}

fn locked_by(holder: Option<&Holder>) -> Error {
    let who =
        holder.map_or("a process".into(), |h| format!("node {:?}, process {},", h.node, h.pid));
    Error::new(
        Kind::Diverged,
        codes::HOLDER_STOPPED,
        format!("{who} holds SQLite's write lock and does not release it"),
    )
    .hint("that process was suspended during a commit: resume it or kill it, then try again")
}

/// Who holds the epoch of a backing database, as far as it can be read.
fn holder_of(options: &DatabaseOptions) -> Option<Holder> {
    let mut source: Box<dyn Source> = match &options.backing {
        BackingPlace::File(path) => {
            Box::new(SqliteSource::open(options.disk.clone(), path, None).ok()?)
        }
        BackingPlace::Server(place) => place.source().ok()?,
    };
    source.standing().ok()?.holder
}

/// A live process holds the data directory: name it, as far as the backing file tells.
pub(crate) fn data_dir_in_use(options: &DatabaseOptions) -> Error {
    match holder_of(options) {
        Some(holder) => leader::alive(&holder, options.clock.now()),
        None => Error::new(
            Kind::Diverged,
            codes::HOLDER_ALIVE,
            format!("another process uses the data directory {}", options.data_dir.display()),
        )
        .hint("stop that process, or give this one another data_dir"),
    }
}
