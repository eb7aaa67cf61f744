//! Starts a database of which no copy exists from a backup: `restore = "if-empty"`, or `restore_from`.
//!
//! The newest moment, or the one that a [plan](super::plan) has chosen, is built in the scratch folder, and gets an epoch
//! above all in the backup. Only then does it become the node's copy, by a rename. From there on it is an
//! existing database to every preset.
//!
//! # Invariants
//!
//! - Only a location that was listed, and has no snapshot, segment or note of any database, lets a database start empty.
//! - A crash leaves no copy, or the whole one with its new epoch.
//! - A node that continues a backup announces its epoch before the last listing. So it either restores another writer's
//!   upload, or that writer finds the announcement afterwards. If the location refuses writes, the node serves anyway: its
//!   backup announces the epoch before its first segment, and claims the commits that it lacks.
//! - Nothing is written to `restore_from`, and its writer is not contacted.

use std::fs::File;
use std::path::Path;
use std::time::{Duration, Instant};

use syncline_backup::origin::Progress;
use syncline_backup::restore::Moment;
use syncline_backup::{Archive, Begun, BranchId, Catalog, Place, Scratch, Survey, scratch_failed};
use syncline_base::change::member::{NodeView, epoch_after_recovery, recoveries, term_of};
use syncline_base::change::{Epoch, Lineage, Tag, Version};
use syncline_base::error::{Error, Kind, Result};
use syncline_base::{codes, quoting};
use syncline_protocol::order::placement::RestorePoint;
use syncline_store::Store;
use syncline_store::sqlite::{SqliteStore, lineage_if_blank};
use syncline_transport::message::PeerRequest;

use super::empty_start::{ensure_candidate_may_start, ensure_leader_may_start, is_rightly_empty};
use super::other_writers::{backup_in_use, ensure_no_cluster_wrote, has_written, running_writer};
use super::plan::RestorePlan;
use crate::database::Database;
use crate::leader::transitions::{HELLO_TIMEOUT, ask};
use crate::mirror::forget_source;
use crate::options::{DatabaseOptions, RestoreSource, Role};
use crate::readers::{forget_blank_mark, is_missing};
use crate::replica::Replica;
use crate::replica::files::{
    copy_failed, copy_path, current_copy, current_number, highest_copy_found, make_current, random,
    remove_database,
};
use crate::state::backup_view::Host;
use crate::state::lock;

const LOG_EVERY: Duration = Duration::from_secs(5);

impl DatabaseOptions {
    pub(crate) fn starts_from_backup(&self) -> bool {
        self.backup.as_ref().is_some_and(|backup| backup.restore_if_empty)
            || self.restore_from.is_some()
    }
}

pub(crate) fn has_copy(options: &DatabaseOptions) -> Result<bool> {
    Ok(!is_missing(options, &copy_path(options, 0))? || has_numbered_copy(options)?)
}

fn has_numbered_copy(options: &DatabaseOptions) -> Result<bool> {
    Ok(current_copy(options)?.is_some_and(|(number, _)| number != 0)
        || highest_copy_found(options).is_some())
}

/// The lineage of this node's only copy, if that never had a commit or a table.
fn blank_copy(options: &DatabaseOptions) -> Result<Option<Lineage>> {
    let number = match options.backing.file() {
        Some(_) if has_numbered_copy(options)? => return Ok(None),
        Some(_) => 0,
        None => current_number(options)?,
    };
    Ok(lineage_if_blank(options.disk.as_ref(), &copy_path(options, number)))
}

/// Like [`has_copy`], but a blank copy must not hide a backup. Call it before the copy is opened. Blocks on the location.
pub(crate) fn has_database(options: &DatabaseOptions) -> Result<bool> {
    if !has_copy(options)? {
        return Ok(false);
    }
    blank_copy(options)?.map_or(Ok(true), |lineage| is_rightly_empty(options, &lineage))
}

/// Removes a blank file from before this node's first cluster. Following another history would cost the node its
/// promise to the first candidate, and so it could never load what that one has restored.
fn drop_blank_file(database: &Database) -> Result<()> {
    let options = database.options();
    let has_roster = database.shared().membership.state().file.record.roster.serial > 0;
    if has_roster || options.placed_id.is_some() || options.backing.file().is_none() {
        return Ok(());
    }
    let Some(lineage) = blank_copy(options)? else { return Ok(()) };
    if lineage.0.iter().all(|entry| term_of(entry.epoch) == 0) {
        forget_blank_mark(options)?;
        remove_database(options.disk.as_ref(), &copy_path(options, 0));
    }
    Ok(())
}

/// Call it before the copy is opened. A cluster restores later, as a candidate. Blocks on the location and on other nodes.
pub(crate) fn recover_at_start(database: &Database) -> Result<()> {
    let shared = database.shared();
    let options = database.options();
    if shared.membership.is_managed() {
        drop_blank_file(database)?;
    }
    let restores = options.starts_from_backup();
    if !restores && options.backup.is_none() {
        return Ok(());
    }
    if restores && (options.backing.file().is_none() || options.replication.writers.is_some()) {
        let message = "backup.restore = \"if-empty\" or backup.restore_from needs one leader with a SQLite file";
        return Err(Error::invalid(codes::CONFIG_CONFLICT, message).hint(
            "remove that key; `syncline restore --into` fills an empty database under every preset",
        ));
    }
    let file = shared.membership.state().file.clone();
    let leads = if file.own_disk { file.record.leads } else { options.role == Role::Writer };
    if shared.membership.is_managed() || !leads || has_database(options)? {
        return Ok(());
    }
    if !restores {
        // A node that has the database deposes this one before it leads.
        return ensure_leader_may_start(options)
            .or_else(|refusal| if are_others_empty(database)? { Err(refusal) } else { Ok(()) });
    }
    if !are_others_empty(database)? {
        return Ok(());
    }

    let path = copy_path(options, 0);
    // The backing file may lie on another file system than the data directory.
    let folder = path.parent().filter(|it| *it != options.data_dir && it.is_dir());
    let scratch =
        Scratch::below(&folder.map_or_else(|| database.scratch_folder(), |it| Ok(it.into()))?)?;
    let built = scratch.file("recovered.db");
    let plan = RestorePlan::read(&options.data_dir)?.unwrap_or_default();
    if build(database, &built, plan.points.get(&options.name).copied())? {
        // A restore takes long, and another process may have written to a blank backing file meanwhile.
        if has_copy(options)? && blank_copy(options)?.is_none() {
            return Ok(());
        }
        forget_blank_mark(options)?;
        forget_source(options)?;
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
/// node has a copy now. Blocks on the location.
pub(crate) fn recover_as_candidate(
    database: &Database,
    point: Option<RestorePoint>,
) -> Result<bool> {
    if !database.options().starts_from_backup() && point.is_none() {
        return ensure_candidate_may_start(database).map(|()| false);
    }
    let scratch = Scratch::below(&database.scratch_folder()?)?;
    let built = scratch.file("recovered.db");
    if !build(database, &built, point)? {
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

/// Builds and syncs the copy. Returns false if the database is to start without one, which a `point` rules out.
fn build(database: &Database, file: &Path, point: Option<RestorePoint>) -> Result<bool> {
    let options = database.options();
    let name = &options.name;
    let mut own_backup = None;
    if let Some(archive) = options.own_archive()? {
        // A candidate tries again and again, and must not take the backup over when its writer restarts.
        if let Some(url) = &lock(&database.shared().backup).running_writer {
            return Err(backup_in_use(&archive.place, url));
        }
        own_backup = match Survey::unless_empty(archive) {
            // `run` judges what lies around an empty location.
            Err(error)
                if error.code() == codes::BACKUP_EMPTY
                    && lock(&database.shared().backup).host.is_run() =>
            {
                None
            }
            survey => survey?,
        };
    }
    if let Some(survey) = &own_backup {
        ensure_no_cluster_wrote(database, survey, None)?;
    }
    if let (Some(survey), Some(source)) = (&own_backup, &options.restore_from) {
        ensure_separate(survey, source)?;
    }
    if let Some(survey) = &own_backup
        && let Some(url) = running_writer(database, survey)?
    {
        return rejoin(database, survey, url).map(|()| false);
    }

    let mut logged = Instant::now();
    let progress: Progress<'_> = &mut |what, done, _| {
        if logged.elapsed() >= LOG_EVERY {
            logged = Instant::now();
            tracing::info!(database = %name, "restoring: {done} {what}");
        }
        Ok(())
    };
    let store = if let (Some(survey), Some(backup)) = (own_backup, &options.backup) {
        take_over(database, &survey, point, file, progress).map_err(|it| {
            with_next_step(it, options, &survey, &backup.to, backup.key_file.as_deref())
        })?
    } else if let Some(source) = &options.restore_from {
        let archive = Archive::open(&Place::parse(&source.location)?, source.key_file.as_deref())?;
        let survey = Survey::load(archive).map_err(with_source_key_hint)?;
        let epoch = epoch_after_recovery(survey.highest_epoch());
        // The source may be running, so its backup has often gone on since the plan.
        let limit = match point {
            Some(RestorePoint::Planned { version, .. }) => Some(version),
            Some(RestorePoint::Newest) | None => None,
        };
        let mut store =
            restore_up_to(database, &survey, epoch, limit, file, progress).map_err(|it| {
                with_next_step(it, options, &survey, &source.location, source.key_file.as_deref())
            })?;
        let tag = tag_for(database, &store, Tag(random()?));
        begin_epoch(&mut store, BranchId { epoch, tag })?;
        store
    } else if point.is_some() {
        let message = format!("{name} is to be restored, but this node finds no backup of it");
        return Err(Error::invalid(codes::BACKUP_EMPTY, message).hint(
            "check this node's backup settings, and put the database's folder back; if a placed \
             database has no backup, drop it and create it again",
        ));
    } else {
        let location = options.backup.as_ref().map(|backup| &backup.to);
        if !lock(&database.shared().backup).host.is_run() {
            tracing::info!(database = %name, location, "there is no backup yet; starting empty");
        }
        return Ok(false);
    };
    let position = store.position();
    store.close_without_log()?;
    File::open(file).and_then(|file| file.sync_all()).map_err(scratch_failed)?;
    tracing::info!(database = %name, %position, digest = %position.digest, "restored and recounted");
    Ok(true)
}

/// Finds the aliases that the configuration does not show, such as a second mount or host name.
fn ensure_separate(own_backup: &Survey, source: &RestoreSource) -> Result<()> {
    let place = Place::parse(&source.location)?;
    // A clone with a backup of its own must recover even if its source is gone.
    if !Archive::open(&place, None).and_then(|it| own_backup.is_also_in(&it)).unwrap_or(false) {
        return Ok(());
    }
    let message = format!(
        "backup.restore_from must only be read, but backup.to, {}, holds the same backup as {place}",
        own_backup.archive.place
    );
    Err(Error::invalid(codes::CONFIG_CONFLICT, message).hint(
        "for a drill or a clone, remove `to` or name an empty location; only if this node owns that \
         backup, replace restore_from with restore = \"if-empty\"",
    ))
}

fn with_source_key_hint(error: Error) -> Error {
    if error.code() != codes::BACKUP_KEY {
        return error;
    }
    error.hint(
        "backup.key_file applies to both restore_from and `to`; start once without `to`, and with the \
         source's key or none if it has none; then set `to` and its key_file, and restart",
    )
}

/// The usual hints for a damaged backup assume a running leader, or the options of `syncline restore`.
fn with_next_step(
    error: Error,
    options: &DatabaseOptions,
    survey: &Survey,
    location: &str,
    key_file: Option<&Path>,
) -> Error {
    // A mirror refuses `restore --into`: its rows come from the application's file.
    let is_mirror = options.replication.mirror.is_some();
    let start_empty = match (is_mirror, &options.restore_from) {
        (true, None) => "start again with an empty backup location",
        _ => "start all nodes with an empty location as backup.to and without restore_from",
    };
    if error.code() == codes::BACKUP_EMPTY {
        return error.hint(format!(
            "objects were lost, or the first snapshot was never completed; put them back if you can; to \
             begin with an empty database, {start_empty}"
        ));
    }
    if error.kind() != Kind::Corrupt {
        return error;
    }
    let location = quoting::path(location);
    let quoted_backup = match key_file {
        Some(key) => quoting::command("{} --key-file {}", &[&location, &key.display()]),
        None => quoting::command("{}", &[&location]),
    };
    let hint = match survey.catalog(None).ok().and_then(|it| it.version_before(&error)) {
        Some(version) if is_mirror => format!(
            "if the application's file is lost, `syncline restore {quoted_backup} --position {version} \
             --to FILE` writes it without any later commits; with the file in place, {start_empty}"
        ),
        None if is_mirror => format!(
            "put an intact copy of that object back, or {start_empty}; if the application's file is lost, \
             first use `syncline restore --to FILE` with an earlier range or branch that `syncline backup \
             list {quoted_backup}` shows"
        ),
        Some(version) => format!(
            "to continue without any commits after version {version}, {start_empty}, and run \
             `syncline restore {quoted_backup} --position {version} --into URL`"
        ),
        None => format!(
            "put an intact copy of that object back; otherwise {start_empty}, and use `syncline restore \
             --into` if `syncline backup list {quoted_backup}` shows an earlier range or branch"
        ),
    };
    error.hint(hint)
}

/// Makes a former leader on a new disk follow its successor at `url`. Any other node is refused: a staging node that
/// followed production would forward its writes there.
fn rejoin(database: &Database, survey: &Survey, url: String) -> Result<()> {
    let membership = &database.shared().membership;
    if membership.is_managed() || !membership.has_own_disk() || !has_written(database, survey)? {
        lock(&database.shared().backup).running_writer = Some(url.clone());
        return Err(backup_in_use(&survey.archive.place, &url));
    }
    tracing::info!(database = %database.options().name, url, "another node has the database, so the backup is not restored");
    // A leader asks these nodes before it leads.
    membership.state().file.other_urls.push(url);
    Ok(())
}

/// Restores the backup to which this node goes on writing, and stores its new epoch there.
fn take_over(
    database: &Database,
    survey: &Survey,
    point: Option<RestorePoint>,
    file: &Path,
    progress: Progress<'_>,
) -> Result<SqliteStore> {
    let archive = &survey.archive;
    let epoch = recovery_epoch(database, survey);
    let limit = limit_of(survey, epoch, point)?;
    let mut store = restore_up_to(database, survey, epoch, limit, file, progress)?;

    let keep_for = database.options().backup.as_ref().map(|backup| backup.keep_for);
    // A single backup has no default period, and records one only when it stores.
    let keep_for = keep_for.filter(|_| lock(&database.shared().backup).host != Host::SingleBackup);
    let lease = lock(&database.shared().backup).lease.as_ref().map(|it| it.name.clone());
    let begun = Begun::new(database.own_info(), keep_for, lease);
    let announced = BranchId { epoch, tag: tag_for(database, &store, Tag(random()?)) };
    let announcement = archive.put_begun(survey.database, announced, &begun);

    let latest = Survey::load(archive.clone())?;
    let is_continued = latest.database == survey.database
        && latest.highest_epoch() <= epoch
        && latest.choose(None)?.contains(survey.choose(None)?);
    if !is_continued {
        let message = format!("another node has taken over {} during the restore", archive.place);
        return Err(Error::retry(codes::BACKUP_INTERRUPTED, message)
            .hint("`syncline backup list` shows the backup's state; start this node again"));
    }
    let mut catalog = catalog_before(&latest, epoch)?;
    let version =
        limit_of(&latest, epoch, point)?.map_or_else(|| catalog.find(Moment::Newest), Ok)?;
    catalog.advance(&mut store, version, progress)?;

    let branch = BranchId { epoch, tag: tag_for(database, &store, announced.tag) };
    begin_epoch(&mut store, branch)?;
    let recorded = announcement.and_then(|()| {
        if branch != announced {
            archive.put_begun(survey.database, branch, &begun)?;
        }
        archive.put_epoch(survey.database, store.lineage().clone(), store.position().version)
    });
    // A full or read-only location must not prevent a recovery.
    if let Err(error) = recorded {
        tracing::warn!(database = %database.options().name, %error, "the backup has not recorded the new epoch yet");
    }
    Ok(store)
}

/// The last version to restore of a backup that this node continues in `recovery`. None for all of it.
fn limit_of(
    survey: &Survey,
    recovery: Epoch,
    point: Option<RestorePoint>,
) -> Result<Option<Version>> {
    let standing = survey.choose(None)?;
    let Some(RestorePoint::Planned { version, last, epoch }) = point else { return Ok(None) };
    // Another candidate has made the cut already.
    if standing.id.epoch == recovery {
        return Ok(Some(standing.last));
    }
    // A plan must not discard commits that it has not seen.
    let is_current = recoveries(standing.id.epoch) == recoveries(epoch) && standing.last == last;
    if standing.last > last {
        tracing::warn!(place = %survey.archive.place, "the backup has gone on since the restore was planned; check its last transactions over several databases");
    }
    Ok(is_current.then_some(version))
}

fn restore_up_to(
    database: &Database,
    survey: &Survey,
    epoch: Epoch,
    limit: Option<Version>,
    file: &Path,
    progress: Progress<'_>,
) -> Result<SqliteStore> {
    let name = &database.options().name;
    let mut catalog = catalog_before(survey, epoch)?;
    let newest = catalog.find(Moment::Newest)?;
    let version = limit.map_or(newest, |limit| limit.min(newest));
    let place = &survey.archive.place;
    // A node has lost its disk, but a container without a volume always starts like this.
    if lock(&database.shared().backup).host == Host::Node {
        tracing::warn!(database = %name, %place, version = version.0, "no copy exists; restoring the backup");
    } else {
        tracing::info!(database = %name, %place, version = version.0, "restoring the backup");
    }
    if version < newest {
        let branch = survey.choose(None)?.id;
        tracing::warn!(database = %name, %branch, "the restore leaves out versions {} to {newest}, to keep transactions over several databases whole", version.next());
    }
    for it in survey.left_out(survey.choose(None)?) {
        tracing::warn!(database = %name, branch = %it.branch, "the restore leaves out versions {} to {}", it.first, it.last);
    }
    catalog.build(version, file, progress)
}

/// The standing branch, without `epoch` if another candidate has stored that already.
fn catalog_before(survey: &Survey, epoch: Epoch) -> Result<Catalog> {
    let mut catalog = survey.catalog(None)?;
    catalog.lineage.0.retain(|entry| entry.epoch < epoch);
    Ok(catalog)
}

/// Two candidates of a cluster may restore at once, and must get one history. So a candidate joins a recovery that no
/// leader has continued yet. No commit is written in that epoch.
fn recovery_epoch(database: &Database, survey: &Survey) -> Epoch {
    let highest = survey.highest_epoch();
    let is_unfinished = highest == epoch_after_recovery(Epoch(highest.0.saturating_sub(1)))
        && survey.announced().first().is_some_and(|id| id.epoch == highest);
    if is_unfinished && database.shared().membership.is_managed() {
        highest
    } else {
        epoch_after_recovery(highest)
    }
}

/// Candidates that have restored the same commits choose the same tag.
fn tag_for(database: &Database, store: &SqliteStore, random: Tag) -> Tag {
    if database.shared().membership.is_managed() {
        Tag(store.position().chain.0 as u64)
    } else {
        random
    }
}

fn begin_epoch(store: &mut SqliteStore, BranchId { epoch, tag }: BranchId) -> Result<()> {
    let position = store.begin_epoch(Epoch(epoch.0 - 1), tag)?;
    assert_eq!(position.epoch, epoch, "the copy knows no epoch that its backup does not");
    Ok(())
}
