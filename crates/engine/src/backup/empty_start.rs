//! Keeps a database from starting empty beside the backup of its lost predecessor. It would give out the same keys
//! again, and its own commits could not be stored there.
//!
//! | a node without a copy | beside a backup that it is not told to restore |
//! | --- | --- |
//! | a follower, a reader, a destination or a mirror | starts: its rows come from elsewhere |
//! | a leader | fails to start, unless a node in `follow` or its backing server has rows |
//! | a reader that is promoted | stays a reader, unless its backing database has rows |
//! | the first candidate of a cluster | begins no epoch |
//! | one of many writers | starts, but takes no write until it has merged one of the others' |
//!
//! A location that cannot be listed may hold a backup, so it counts like one. A file that never had a commit or a table
//! counts as no copy, unless the backup is its own: a start with the defaults leaves such a file.
//!
//! Left out: placed databases, whose names `cluster::placed::unrestored` protects.

use std::time::Duration;

use syncline_backup::Archive;
use syncline_backup::origin::DatabaseId;
use syncline_base::change::layout::is_system_table;
use syncline_base::change::{Digest, Lineage, Version};
use syncline_base::error::{Error, Kind, Result};
use syncline_base::net::Address;
use syncline_base::{codes, quoting};
use syncline_store::sqlite::lineage_if_blank;

use crate::database::Database;
use crate::options::{BackingPlace, DatabaseOptions};
use crate::readers::is_missing;
use crate::state::backup_view::BackupView;
use crate::state::lock;
use crate::state::task::no_thread;

/// How long a hanging location may delay a start.
const LOOK_TIMEOUT: Duration = Duration::from_secs(10);

/// Gives up on a `look` at a location that hangs.
pub(crate) fn look_in_time<T: Send + 'static>(
    archive: Archive,
    look: impl FnOnce(Archive) -> Result<T> + Send + 'static,
) -> Result<T> {
    let message = format!("{} does not answer", archive.place);
    let (reply, answer) = std::sync::mpsc::channel();
    let thread = std::thread::Builder::new().name("syncline-survey".into());
    thread.spawn(move || drop(reply.send(look(archive)))).map_err(no_thread)?;
    answer
        .recv_timeout(LOOK_TIMEOUT)
        .map_err(|_| Error::unavailable(codes::BACKUP_UNAVAILABLE, message))?
}

/// Says why an empty node needs a location that it does not restore.
pub(crate) fn with_unseen_hint(error: Error) -> Error {
    if error.kind() != Kind::Unavailable {
        return error;
    }
    error.hint(
        "a database starts empty only after it has seen that its location holds no backup; check the \
         location and the credentials",
    )
}

/// Whether a blank file with this `lineage` is the database, and takes the place of no backup. Blocks on the location.
pub(super) fn is_rightly_empty(options: &DatabaseOptions, lineage: &Lineage) -> Result<bool> {
    let own = DatabaseId::of(lineage, "");
    let stored = match options.own_archive()? {
        Some(archive) => look_in_time(archive, |it| it.database()),
        None => Ok(None),
    };
    Ok(match stored {
        Ok(Some(stored)) => own == Some(stored),
        Ok(None) => options.restore_from.is_none(),
        // An outage must not stop a node whose `main` is unused. Only a backup that has stored there leaves this record.
        Err(_) => own.is_some() && BackupView::load(options)?.last_scan.is_some(),
    })
}

/// Fails if `backup.to` may hold the backup of any database but `own`. Blocks on the location.
fn ensure_no_other_backup(options: &DatabaseOptions, own: Option<DatabaseId>) -> Result<()> {
    let Some(archive) = options.own_archive()? else { return Ok(()) };
    let place = archive.place.clone();
    let stored = look_in_time(archive, |it| it.database()).map_err(with_unseen_hint)?;
    if stored.is_none() || stored == own {
        return Ok(());
    }
    let message = format!("{} would start empty, but {place} holds a backup", options.name);
    Err(Error::diverged(codes::BACKUP_FOREIGN, message).hint(way_out(options)))
}

fn way_out(options: &DatabaseOptions) -> String {
    let first = if options.replication.writers.is_some() {
        "if another writer has the rows, connect this one to it, and it takes writes"
    } else if options.backing.file().is_none() {
        "check `backing`, or restore that server from a backup of its own"
    } else {
        return "if another node has the database, start that one and name it in `follow` or \
                cluster.members; to continue from the backup, add restore = \"if-empty\" beside \
                backup.to and restart; to begin a new database, choose an empty location"
            .into();
    };
    // These cannot restore at their start.
    let backup = options.backup.as_ref().expect("its location was listed");
    let place = quoting::path(Address::new(&backup.to).recorded());
    let mut restore = quoting::command("syncline restore {} --into URL", &[&place]);
    if let Some(key) = &backup.key_file {
        restore += &quoting::command(" --key-file {}", &[&key.display()]);
    }
    format!(
        "{first}; to continue from the backup, restart with an empty location as backup.to, and run \
         `{restore}` before clients write"
    )
}

/// For a leader outside a cluster that has no copy. Blocks on the location, and on a backing server.
pub(super) fn ensure_leader_may_start(options: &DatabaseOptions) -> Result<()> {
    let replication = &options.replication;
    if options.backup.is_none() || replication.mirror.is_some() || replication.writers.is_some() {
        return Ok(());
    }
    let BackingPlace::Server(server) = &options.backing else {
        return ensure_no_other_backup(options, None);
    };
    let standing = server.open(options.lease / 2)?.standing()?;
    if standing.position.version > Version(0) || standing.position.digest != Digest(0) {
        return Ok(());
    }
    ensure_no_other_backup(options, DatabaseId::of(&standing.lineage, ""))
}

/// For a reader that is about to become the writer. Blocks on the location, and on a backing server.
pub(crate) fn ensure_reader_may_lead(database: &Database) -> Result<()> {
    let (options, position) = (database.options(), database.position());
    if position.version > Version(0) || position.digest != Digest(0) {
        return Ok(());
    }
    let Some(path) = options.backing.file() else { return ensure_leader_may_start(options) };
    let blank = if database.shared().serving.file().is_ok() {
        Some(lock(&database.shared().lineage).clone())
    } else if is_missing(options, path)? {
        Some(Lineage::default())
    } else {
        lineage_if_blank(options.disk.as_ref(), path)
    };
    let Some(lineage) = blank else { return Ok(()) };
    if options.backup.is_none() && options.restore_from.is_none()
        || is_rightly_empty(options, &lineage)?
    {
        return Ok(());
    }
    let message = format!(
        "{} would start empty, but it may have a backup, and a promotion restores none",
        options.name
    );
    Err(Error::diverged(codes::BACKUP_FOREIGN, message).hint(
        "put the backing file back, or promote a reader that has a copy; to continue from the backup, restart this \
         node with role = \"writer\", and with restore = \"if-empty\" beside backup.to",
    ))
}

/// For the candidate of a first epoch, after every member has answered that it is empty. Blocks on the location.
pub(super) fn ensure_candidate_may_start(database: &Database) -> Result<()> {
    let options = database.options();
    // A placed database has a new id, and so a location of its own.
    if options.placed_id.is_some() || options.replication.writers.is_some() {
        return Ok(());
    }
    // A candidate tries several times a second, and every way out needs a restart.
    if let Some(refusal) = &lock(&database.shared().backup).empty_start_refusal {
        return Err(refusal.duplicate());
    }
    ensure_no_other_backup(options, None).inspect_err(|error| {
        if error.code() == codes::BACKUP_FOREIGN {
            lock(&database.shared().backup).empty_start_refusal = Some(error.duplicate());
        }
    })
}

/// For one of many writers, before it serves. Only the stream can show whether others have the rows, so this notes
/// the refusal for its clients. Blocks on the location.
pub(crate) fn guard_empty_writer(database: &Database) {
    let shared = database.shared();
    let Some(merge_state) = shared.merge_state() else { return };
    let tables = database.digests().map(|(_, tables)| tables).unwrap_or_default();
    if tables.iter().any(|(name, ..)| !is_system_table(name)) {
        return;
    }
    let writer = merge_state.writer_name();
    let own = DatabaseId::of(&lock(&shared.lineage), &writer);
    let refusal = ensure_no_other_backup(database.options(), own).err();
    lock(&shared.backup).empty_start_refusal = refusal;
}
