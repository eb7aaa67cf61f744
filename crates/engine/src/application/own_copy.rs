//! Gives the node the newest copy. Another machine may have continued the backup since this one last ran.

use std::path::{Path, PathBuf};

use syncline_backup::origin::DatabaseId;
use syncline_backup::{Branch, BranchId, Survey, scratch_failed};
use syncline_base::change::member::epoch_after_recovery;
use syncline_base::change::{Epoch, Lineage, Tag, Version};
use syncline_base::codes;
use syncline_base::error::{Error, Kind, Result};
use syncline_store::Store;
use syncline_store::sqlite::SqliteStore;

use crate::backup::{ensure_no_cluster_wrote, has_copy, look_in_time, recover_at_start};
use crate::database::Database;
use crate::mirror::forget_source;
use crate::mirror::published::PublishedRecord;
use crate::options::DatabaseOptions;
use crate::replica::files::{
    copy_path, current_number, highest_copy_found, make_current, open_synced, random,
    remove_database,
};
use crate::state::lock;
use crate::state::membership::member_file;

pub(super) enum ChosenCopy {
    /// Neither the node nor the backup has one.
    None,
    Kept(PathBuf),
    /// It lacks commits of the standing branch since a takeover, in which it was the old `run` or the successor.
    Behind {
        path: PathBuf,
        is_replaced: bool,
    },
    /// Just built from the backup and recounted. It is closed, and has no WAL.
    Restored(PathBuf),
}

/// Call it with the data directory locked, before the copy is opened. Blocks on the location.
pub(super) fn choose(database: &Database, has_file: bool) -> Result<ChosenCopy> {
    let options = database.options();
    let path = copy_path(options, current_number(options)?);
    if path.exists() {
        if let Some(copy) = judge(database, &path, has_file)? {
            return Ok(copy);
        }
        discard(options)?;
    }
    if has_copy(options)? {
        let message = format!("the data directory lacks its current copy, {}", path.display());
        return Err(Error::corrupt(codes::COPY_FAILED, message)
            .hint("move the data directory away, so that the backup is restored"));
    }
    recover_at_start(database)?;
    let path = copy_path(options, 0);
    Ok(if path.exists() { ChosenCopy::Restored(path) } else { ChosenCopy::None })
}

/// Also removes the member file, whose epoch would outrank the next history.
pub(super) fn discard_closed(options: &DatabaseOptions) -> Result<()> {
    member_file(options).remove()?;
    discard(options)
}

/// The current copy goes last, so that the next start repeats an interrupted call.
pub(super) fn discard(options: &DatabaseOptions) -> Result<()> {
    forget_source(options)?;
    let current = current_number(options)?;
    let others = (0..=highest_copy_found(options).unwrap_or(0)).filter(|it| *it != current);
    for number in others.chain([current]) {
        remove_database(options.disk.as_ref(), &copy_path(options, number));
    }
    make_current(options, 0)
}

/// None if the backup has all that the copy has, and more. Fails if each has commits that the other lacks, unless a
/// takeover explains that.
fn judge(database: &Database, path: &Path, has_file: bool) -> Result<Option<ChosenCopy>> {
    let options = database.options();
    let kept = Some(ChosenCopy::Kept(path.into()));
    let mut copy = open_synced(options, path)?;
    let version = copy.position().version;
    if version == Version(0) {
        return Ok(None);
    }
    let Some(archive) = options.own_archive()? else { return Ok(kept) };
    // An application that has its file can start without the backup.
    let survey = if has_file {
        look_in_time(archive, Survey::unless_empty)
    } else {
        Survey::unless_empty(archive)
    };
    let survey = match survey {
        Ok(Some(survey)) if !survey.branches.is_empty() => survey,
        Ok(_) => return Ok(kept),
        Err(error) if has_file && matches!(error.kind(), Kind::Unavailable | Kind::Retry) => {
            tracing::warn!(database = %options.name, "starting without knowing whether the backup is newer: {}", error.message());
            return Ok(kept);
        }
        Err(error) => return Err(error),
    };
    ensure_no_cluster_wrote(database, &survey, Some(copy.lineage()))?;
    let lease = lock(&database.shared().backup).lease.clone();
    let is_published = lock(&database.shared().backup).is_published;
    let own = Branch::of_node(copy.lineage(), version);
    if has_standing_branch(options, copy.lineage(), version, &survey)? {
        // After a takeover, the higher epoch wins, also against those that the old volume may still begin.
        let is_outranked = (is_published || !survey.replaced().is_empty())
            && survey.highest_epoch() > own.id.epoch;
        if lease.is_some_and(|it| it.has_predecessor() || is_outranked)
            && survey.standing().count() == 1
        {
            outrank(&mut copy, &survey)?;
        }
        return Ok(kept);
    }

    let standing = survey.choose(None)?;
    let is_replaced = has_lost_lease(&own, standing, &survey);
    let is_successor = survey.replaced().contains(&standing.id) && standing.id.epoch < own.id.epoch;
    // Behind a published port, every commit that a client was told of is in the backup, in one branch or another.
    let was_running = PublishedRecord::load(options)?.is_some_and(|it| it.is_running);
    if was_running && !standing.contains(&own) && (standing.id.epoch > own.id.epoch || is_successor)
    {
        copy.close_without_log()?;
        let kept = options.data_file("replaced");
        std::fs::copy(path, &kept).map_err(scratch_failed)?;
        tracing::warn!(database = %options.name, "another `syncline run` has continued the backup; this machine's copy is now {}", kept.display());
        return Ok(None);
    }
    if lease.is_some() && (is_replaced || is_successor) && !(was_running && standing.contains(&own))
    {
        return Ok(Some(ChosenCopy::Behind { path: path.into(), is_replaced }));
    }
    if standing.contains(&own) {
        tracing::info!(database = %options.name, "the backup is newer than this machine's copy");
        return Ok(None);
    }
    let (place, data_dir) = (&survey.archive.place, options.data_dir.display());
    let fork = standing.fork(&own);
    let message = format!("{place} and {data_dir} have different commits after version {fork}");
    Err(Error::diverged(codes::BACKUP_SUPERSEDED, message).hint(format!(
        "another machine has continued the backup. Move {data_dir} away. Then, if the backup is right, \
         move the application's file away too; if that file is right, add --keep-source once"
    )))
}

/// Whether the copy's writer was replaced in the last epoch that it shares with `standing`, or in a later one.
fn has_lost_lease(own: &Branch, standing: &Branch, survey: &Survey) -> bool {
    let (mine, theirs, replaced) = (own.lineage().0, standing.lineage().0, survey.replaced());
    let shared = mine.iter().zip(&theirs).take_while(|(one, other)| one == other).count();
    shared > 0 && mine[shared - 1..].iter().any(|entry| replaced.contains(&BranchId::of(entry)))
}

/// Gives the copy the epoch that a restore of the backup would get.
fn outrank(copy: &mut SqliteStore, survey: &Survey) -> Result<()> {
    let epoch = epoch_after_recovery(survey.highest_epoch());
    copy.begin_epoch(Epoch(epoch.0 - 1), Tag(random()?)).map(drop)
}

/// Whether the copy has every commit of a standing branch.
fn has_standing_branch(
    options: &DatabaseOptions,
    lineage: &Lineage,
    version: Version,
    survey: &Survey,
) -> Result<bool> {
    let place = &survey.archive.place;
    let data_dir = options.data_dir.display();
    if DatabaseId::of(lineage, "") != Some(survey.database) {
        let message = format!("{place} holds the backup of another database than {data_dir}");
        return Err(Error::invalid(codes::BACKUP_FOREIGN, message).hint(format!(
            "choose an empty location; to continue that backup instead, move {data_dir} away"
        )));
    }
    let common = |branch: &Branch| lineage.fork(version, &branch.lineage(), branch.last);
    // Damage can hide a branch's lineage. The running backup repairs that in its own history.
    let is_own_damaged = |branch: &Branch| {
        branch.lineage().0.is_empty()
            && branch.last <= version
            && lineage.0.iter().any(|entry| BranchId::of(entry) == branch.id)
    };
    Ok(survey.standing().any(|branch| common(branch) == branch.last || is_own_damaged(branch)))
}
