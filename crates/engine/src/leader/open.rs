//! Opens a database that has a disk of its own, and finds out whether it is still the member that it was.
//!
//! Other nodes rely on what a member id has confirmed and promised. A promotion, for one, takes a sealed member's
//! position as proof that the member never confirmed more.
//!
//! # Invariants
//!
//! - A node that finds that it has lost commits draws a new id, before it speaks to another node.
//! - The copy is synced before its position is stated.
//! - The recorded role outranks the configured one, so a deposed leader does not lead again by restarting.

use syncline_base::change::member::{MemberId, epoch_after_recovery, term_of};
use syncline_base::change::{Epoch, Version};
use syncline_base::codes;
use syncline_base::error::{Error, Result};

use super::promote::{not_on_disk, promote};
use super::transitions::{check_before_leading, follow, lead};
use crate::database::Database;
use crate::options::{DatabaseOptions, Role};
use crate::replica::Replica;
use crate::replica::files::{
    copy_failed, copy_path, current_number, highest_copy_found, make_current, open_synced, random,
    remove_database,
};
use crate::state::backup_view::Host;
use crate::state::membership::is_member_file_lost;
use crate::state::{Shared, lock};

const ROLE_LOST: &str = "this node's member file was missing, and another node may have been promoted, so it does \
     not lead. Add the other nodes to `follow` and restart it; then run `syncline promote` if no node leads";

/// Opens a database in its recorded role. The configured role counts at the first start, and when it is changed to
/// `leader`, which acts as a promotion. An epoch that a cluster granted is never resumed.
pub(crate) fn open(database: &Database) -> Result<()> {
    let shared = database.shared();
    let options = database.options();
    let file = shared.membership.state().file.clone();
    let wants_to_lead = options.role == Role::Writer;
    let leads = if file.own_disk {
        file.record.leads && file.record.roster.granted.is_none()
    } else {
        wants_to_lead
    };
    let replica = open_copy(database, leads, wants_to_lead)?;
    if shared.own_view().record.leads {
        // Another node may have been promoted while this one was down.
        check_before_leading(database)?;
    }
    // That check may have deposed this node, so read the role again.
    match replica {
        Some(replica) if shared.own_view().record.leads => return lead(database, replica, None),
        replica => follow(database, replica)?,
    }
    // The configuration has changed to `leader`. Record that only after the promotion, so a failed one is repeated.
    if wants_to_lead && !leads && !file.configured_to_lead {
        database.log_caveats(&promote(database, options.take_over)?);
        shared.membership.change(options, |state| {
            state.file.configured_to_lead = true;
            Ok(())
        })?;
    }
    Ok(())
}

/// A member of a cluster always starts as a follower.
pub(crate) fn open_as_member(database: &Database) -> Result<()> {
    follow(database, open_copy(database, false, false)?)
}

fn exists(options: &DatabaseOptions, number: u64) -> Result<bool> {
    Ok(options.disk.identity(&copy_path(options, number)).map_err(copy_failed)?.is_some())
}

/// A backup of a follower's file is often put into an empty directory under the name that it had.
fn adopt_backup(options: &DatabaseOptions) -> Result<()> {
    let has_built =
        options.disk.identity(&options.data_file("building")).map_err(copy_failed)?.is_some();
    if has_built || exists(options, current_number(options)?)? {
        return Ok(());
    }
    let Some(number) = highest_copy_found(options) else { return Ok(()) };
    tracing::info!(database = %options.name, file = %copy_path(options, number).display(), "starting with the copy that was found");
    make_current(options, number)
}

/// A term that no promotion began has begun with the database, or with a start from a backup.
fn began_with_promotion(epoch: Epoch) -> bool {
    let terms_per_recovery = term_of(epoch_after_recovery(Epoch(0)));
    !term_of(epoch).is_multiple_of(terms_per_recovery)
}

/// Opens the copy if there is one, and records the role and the id under which this process runs.
///
/// `leads` is the role that it starts in, and `wants_to_lead` the configured one.
fn open_copy(database: &Database, leads: bool, wants_to_lead: bool) -> Result<Option<Replica>> {
    let shared = database.shared();
    let options = database.options();
    let is_managed = shared.membership.is_managed();
    let may_lead = leads || is_managed;
    let was_backed = !shared.membership.state().file.own_disk;
    if options.backing.file().is_none() || (may_lead && !shared.is_on_disk()) {
        return Err(not_on_disk());
    }
    // At the first start with a disk of its own, the node keeps the data that it finds. Copy 0 is the backing file.
    if was_backed && may_lead && exists(options, 0)? {
        make_current(options, 0)?;
    }
    if was_backed && shared.is_on_disk() {
        adopt_backup(options)?;
    }
    let number = current_number(options)?;
    let has_copy = leads || (shared.is_on_disk() && exists(options, number)?);
    let mut replica = None;
    if has_copy {
        let mut copy = Replica::serve_copy(shared, number)?;
        // A commit can survive a killed process without having been synced, and this node is about to confirm it.
        copy.sync()?;
        replica = Some(copy);
    }
    let head = shared.position();
    // Without the record, it may have followed in this term, and its next epoch would outrank the true leader.
    // `run` and `backup FILE` leave no node running to promote.
    let has_lost_role = leads
        && began_with_promotion(head.epoch)
        && lock(&shared.backup).host == Host::Node
        && !shared.write_rules.has_shared_log()
        && is_member_file_lost(options)?;
    let new_id = MemberId(random()?);
    shared.membership.change(options, |state| {
        let file = &mut state.file;
        let roster = &file.record.roster;
        // A crash takes no synced commit. So a copy that is behind its record, or gone, was restored or removed.
        let was_restored =
            head.version < file.record.vouched || (!has_copy && roster.lists(file.id));
        // What it wrote or followed outside the cluster must not outrank what the cluster has acknowledged.
        let was_outside = is_managed && roster.serial > 0 && roster.granted.is_none();
        if was_restored || was_outside {
            file.id = new_id;
            file.record.vouched = Version::default();
        }
        file.configured_to_lead = wants_to_lead && (leads || file.configured_to_lead);
        file.own_disk = true;
        file.record.leads = leads && !has_lost_role;
        if has_lost_role {
            tracing::warn!(database = %options.name, "{ROLE_LOST}");
            state.note = ROLE_LOST.into();
        }
        Ok(())
    })?;
    Ok(replica)
}

/// Whether this node knows that its copy has every write. It must be the leader, appointed by an operator and not by a
/// cluster, and its copy must not have been restored or removed.
pub(crate) fn may_return_to_readers(shared: &Shared) -> Result<bool> {
    let options = &shared.options;
    let file = shared.membership.state().file.clone();
    let is_leader = file.record.leads && file.record.roster.leader.id == file.id;
    let is_appointed = file.own_disk && file.record.roster.granted.is_none();
    if !is_leader || !is_appointed || options.backing.file().is_none() {
        return Ok(false);
    }
    // An interrupted return may have renamed the copy already.
    for number in [current_number(options)?, 0] {
        if exists(options, number)? {
            let head = open_synced(options, &copy_path(options, number))?.position();
            return Ok(head.version >= file.record.vouched);
        }
    }
    Ok(false)
}

/// Makes the leader's copy the backing file. After a crash at any step, the next start completes the rest.
pub(crate) fn return_to_readers(shared: &Shared) -> Result<()> {
    let options = &shared.options;
    let number = current_number(options)?;
    let disk = options.disk.as_ref();
    let copy = copy_path(options, number);
    let backing = copy_path(options, 0);
    if number > 0 && exists(options, number)? {
        if exists(options, 0)? {
            let message = format!(
                "the leader's copy cannot become the backing file, because {} exists",
                backing.display()
            );
            return Err(Error::storage(codes::COPY_FAILED, message)
                .hint("set `backing` to a new path, or move that file away if no node uses it"));
        }
        // Only the main file is renamed, so it must hold every commit, and find no stale write-ahead log there.
        open_synced(options, &copy)?.close_without_log()?;
        remove_database(disk, &backing);
        disk.rename(&copy, &backing).map_err(copy_failed)?;
    }
    make_current(options, 0)?;
    tracing::info!(database = %options.name, file = %backing.display(), "the leader's copy is the backing file now");
    // This comes last: while the member file says `own_disk`, the next start repeats these steps.
    shared.membership.give_up_own_disk(options)
}
