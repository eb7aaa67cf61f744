//! Starts a node as the writer.

use std::path::Path;
use std::sync::Arc;

use syncline_base::codes;
use syncline_base::error::Result;
use syncline_store::{ServerPlace, Store};

use super::backed_leader::BackedLeader;
use super::backing::Backing;
use super::checkpointer;
use super::condition::OwnCopy;
use super::epoch::{
    may_take_epoch, open_backing_file, open_backing_server, take_epoch, take_epoch_after_restore,
};
use super::external_writes::recount_in_background;
use super::file::{check_files, saved_copy, unreadable};
use super::mark::{self, Mark};
use super::unused_copy;
use super::upstream::new_follower;
use crate::database::WriterRole;
use crate::options::{BackingPlace, OnRestore};
use crate::replica::files::current_copy;
use crate::replica::space::shrink_wal;
use crate::replica::{Replica, explain_corrupt_copy};
use crate::state::Shared;
use crate::state::health::State;
use crate::write::recounter::{BackingRecount, Recounter};

pub(crate) fn open_writer(shared: &Arc<Shared>) -> Result<WriterRole> {
    let mark = mark::read_own(&shared.options)?;
    if let Some(mark) = &mark {
        shared.note_epochs(&mark.lineage);
    }
    match &shared.options.backing {
        BackingPlace::File(path) => {
            over_file(shared, path, mark.as_ref()).map_err(|error| unreadable(path, error))
        }
        BackingPlace::Server(place) => over_server(shared, place.as_ref(), mark.as_ref())
            .map_err(|error| explain_corrupt_copy(shared, error)),
    }
}

fn over_file(shared: &Arc<Shared>, path: &Path, mark: Option<&Mark>) -> Result<WriterRole> {
    let restored = check_files(&shared.options, path, mark)?;
    if restored.is_some()
        && let Some(adopted) = mark::read_own(&shared.options)?
    {
        shared.note_epochs(&adopted.lineage);
    }
    let mut file = open_backing_file(shared, path)?;
    let undecided = take_epoch_unless_restored(shared, &mut file, mark, restored)?;
    if undecided.is_none() {
        unused_copy::hold_saved_commits(shared, &mut file, None);
        unused_copy::hold_lost_commits(shared, &mut file)?;
    }
    let leader = BackedLeader::of_file(shared, file)?;
    match undecided {
        Some(why) => await_decision(leader, &why),
        None => start(leader),
    }
}

/// The replica is brought into step as a reader's is: commits that the server lacks are undone and held.
fn over_server(
    shared: &Arc<Shared>,
    place: &dyn ServerPlace,
    mark: Option<&Mark>,
) -> Result<WriterRole> {
    let mut server = open_backing_server(shared, place)?;
    if let Some(why) = take_epoch_unless_restored(shared, server.as_mut(), mark, None)? {
        let (replica, _) = Replica::in_memory_as_found(shared, server.as_mut())?;
        return await_decision(BackedLeader::new(replica, Backing::on_server(server))?, &why);
    }
    let (replica, damage) = match new_follower(shared, None)?.hand_over(server.as_mut()) {
        // A writer that refused to start could neither show the changed rows nor adopt them.
        Err(error) if error.code() == codes::SOURCE_DAMAGED => {
            Replica::in_memory_as_found(shared, server.as_mut())?
        }
        replica => (replica?, None),
    };
    let mut leader = BackedLeader::new(replica, Backing::on_server(server))?;
    leader.set_damage(damage.as_ref());
    start(leader)
}

/// Takes the next epoch, or returns the evidence of a restore that an operator has to decide.
fn take_epoch_unless_restored(
    shared: &Shared,
    backing: &mut dyn Store,
    mark: Option<&Mark>,
    mut restored: Option<String>,
) -> Result<Option<String>> {
    let options = &shared.options;
    if let (Some(mark), None) = (mark, &restored) {
        restored = mark::content_was_restored(backing, mark)?;
    }
    // This also keeps the last writer's epochs from being used again. A takeover overrules only its position.
    let of_last_writer = mark::last_writer_was_ahead(shared, backing)?;
    let restored = restored.or(of_last_writer.filter(|_| !options.take_over));
    match restored {
        Some(why) if options.on_restore == OnRestore::Stop => {
            may_take_epoch(shared, backing.standing()?.holder.as_ref(), options.take_over)?;
            return Ok(Some(why));
        }
        Some(why) => {
            take_epoch_after_restore(shared, backing, options.take_over)?;
            tracing::warn!(database = %options.name, why, "the backing database was restored; adopted it");
        }
        None => _ = take_epoch(shared, backing, options.take_over)?,
    }
    Ok(None)
}

/// Serves the restored database, and refuses writes until an operator decides.
fn await_decision(mut leader: BackedLeader, why: &str) -> Result<WriterRole> {
    unused_copy::move_held_entries(&leader.shared)?;
    let mut left_behind = saved_copy(&leader.shared.options);
    if left_behind.is_none() && leader.backing.files().is_none() {
        left_behind = current_copy(&leader.shared.options)?.map(|(_, path)| path);
    }
    leader.own_copy = OwnCopy::LeftBehind(left_behind);
    let note = format!("the backing database was restored while this node was down: {why}");
    leader.shared.set_health(State::Restored, note);
    start(leader)
}

pub(super) fn start(mut leader: BackedLeader) -> Result<WriterRole> {
    let shared = leader.shared.clone();
    if shared.state() != State::Restored {
        shrink_wal(&shared, || leader.checkpoint_fully())?;
    }
    let backing = (!leader.backing.is_itself()).then_some(recount_in_background as BackingRecount);
    let mut writer = WriterRole::start(Box::new(leader))?;
    let recounter = Recounter { shared: shared.clone(), queue: writer.queue.clone(), backing };
    writer.maintenance =
        vec![recounter.start()?, checkpointer::start(shared, writer.queue.clone())?];
    Ok(writer)
}
