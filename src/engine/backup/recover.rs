//! Starts a database from its backup after the loss of every copy: `restore = "if-empty"`.
//!
//! The newest moment is built in the scratch folder, and gets an epoch above all in the backup. Only then does it become
//! the node's copy, by a rename. From there on it is an existing database to every preset.
//!
//! # Invariants
//!
//! - Only a place that was listed, and has no object of any database, lets a database start empty.
//! - A crash leaves no copy, or the whole one with its new epoch.

use std::fs::File;
use std::path::Path;
use std::time::{Duration, Instant};

use crate::backup::restore::Moment;
use crate::backup::{Archive, Catalog, Place, Scratch, scratch_failed};
use crate::change::member::{NodeView, epoch_after_recovery};
use crate::change::{Epoch, Tag};
use crate::codes;
use crate::engine::database::Database;
use crate::engine::leader::transitions::{HELLO_TIMEOUT, ask};
use crate::engine::options::{BackupOptions, DatabaseOptions, Role};
use crate::engine::replica::Replica;
use crate::engine::replica::files::{
    copy_failed, copy_path, current_copy, highest_copy_found, make_current, random, remove_database,
};
use crate::error::{Error, Result};
use crate::store::Store;
use crate::transport::message::PeerRequest;

const LOG_EVERY: Duration = Duration::from_secs(5);

fn wanted(options: &DatabaseOptions) -> Option<&BackupOptions> {
    options.backup.as_ref().filter(|backup| backup.restore_if_empty)
}

/// For a node outside a cluster, before it opens its copy. Blocks on the place and on other nodes.
pub(in crate::engine) fn recover_at_start(database: &Database) -> Result<()> {
    let shared = database.shared();
    let options = database.options();
    let Some(backup) = wanted(options) else { return Ok(()) };
    if options.backing.file().is_none() || options.replication.writers.is_some() {
        let message = "backup.restore = \"if-empty\" needs one leader with a SQLite file";
        return Err(Error::invalid(codes::CONFIG_CONFLICT, message).hint(
            "remove that key; `syncline restore --into` fills an empty database under every preset",
        ));
    }
    let file = shared.membership.state().file.clone();
    let leads = if file.own_disk { file.record.leads } else { options.role == Role::Writer };
    let path = copy_path(options, 0);
    let has_copy = options.disk.identity(&path).map_err(copy_failed)?.is_some()
        || current_copy(options)?.is_some()
        || highest_copy_found(options).is_some();
    if shared.membership.is_managed() || !leads || has_copy || !are_others_empty(database)? {
        return Ok(());
    }

    // The backing file may lie on another file system than the data directory.
    let folder = path.parent().filter(|it| *it != options.data_dir && it.is_dir());
    let scratch =
        Scratch::below(&folder.map_or_else(|| database.scratch_folder(), |it| Ok(it.into()))?)?;
    let built = scratch.file("recovered.db");
    if build(database, backup, &built)? {
        make_current(options, 0)?;
        // The WAL of a lost file must not be applied to this one.
        remove_database(options.disk.as_ref(), &path);
        options.disk.rename(&built, &path).map_err(copy_failed)?;
    }
    Ok(())
}

/// Asks the nodes in `follow`. One that is silent may have more than the backup.
fn are_others_empty(database: &Database) -> Result<bool> {
    let options = database.options();
    let mut urls = options.replication.follow.clone();
    urls.retain(|url| *url != options.advertise);
    let views = ask(database.shared(), &urls, &PeerRequest::Hello, HELLO_TIMEOUT);
    if !views.iter().all(NodeView::is_empty) {
        return Ok(false);
    }
    urls.retain(|url| views.iter().all(|view| view.contact.url != *url));
    if urls.is_empty() {
        return Ok(true);
    }
    let message =
        format!("this node has no copy, and {} may have one but does not answer", urls.join(", "));
    Err(Error::unavailable(codes::PEER_UNREACHABLE, message)
        .hint("start that node first, or take it out of `follow` if it is gone for good"))
}

/// For the candidate of a cluster's first epoch, after every member has answered that it is empty. Returns whether this
/// node has a copy now. Blocks on the place.
pub(in crate::engine) fn recover_as_candidate(database: &Database) -> Result<bool> {
    let Some(backup) = wanted(database.options()) else { return Ok(false) };
    let scratch = Scratch::below(&database.scratch_folder()?)?;
    let built = scratch.file("recovered.db");
    if !build(database, backup, &built)? {
        return Ok(false);
    }
    database.with_follower(move |follower| {
        // Another candidate may have been quicker.
        if !follower.shared.own_view().is_empty() {
            return Ok(());
        }
        Replica::adopt_file(&follower.shared, &mut follower.replica, &built)
    })?;
    Ok(true)
}

/// Builds and syncs the newest moment. Returns false if the place is empty.
fn build(database: &Database, backup: &BackupOptions, file: &Path) -> Result<bool> {
    let options = database.options();
    let place = Place::parse(&backup.to)?;
    let archive = Archive::open(&place, backup.key_file.as_deref())?;
    let name = &options.name;
    if archive.is_empty()? {
        tracing::info!(database = %name, %place, "there is no backup yet; starting empty");
        return Ok(false);
    }
    let mut catalog = Catalog::load(archive)?;
    let version = catalog.find(Moment::Newest)?;
    tracing::warn!(database = %name, %place, version = version.0, "no copy exists; restoring the backup");
    let mut logged = Instant::now();
    let mut store = catalog.build(version, file, &mut |what, done, _| {
        if logged.elapsed() >= LOG_EVERY {
            logged = Instant::now();
            tracing::info!(database = %name, "restoring: {done} {what}");
        }
        Ok(())
    })?;

    let highest = catalog.lineage.last().expect("a backup has an epoch").epoch;
    let epoch = epoch_after_recovery(highest);
    // Two candidates of a cluster may restore at once, and must get one history. No commit is written in this epoch.
    let tag = if database.shared().membership.is_managed() {
        store.position().chain.0 as u64
    } else {
        random()?
    };
    let position = store.begin_epoch(Epoch(epoch.0 - 1), Tag(tag))?;
    assert_eq!(position.epoch, epoch, "the copy knows no epoch that its backup does not");
    store.close_without_log()?;
    File::open(file).and_then(|file| file.sync_all()).map_err(scratch_failed)?;
    tracing::info!(database = %name, %position, digest = %position.digest, "restored and recounted");
    Ok(true)
}
