//! Fetches the rows in which another writer differs, and makes its confirmed state this writer's in one commit.
//!
//! A writer needs this when the stream no longer has all that it lacks: it is new, or was away for long.
//!
//! ```text
//! 1 download into a scratch copy ─► 2 verify ─► 3 undo its unconfirmed writes ─► 4 replace the rows ─► 5 read on
//! ```
//!
//! # Invariants
//!
//! - Steps 1 to 3 change only the scratch copy, and clients go on writing meanwhile.
//! - Step 4 checks and replaces in one task of the writer's thread, and repeats the own unconfirmed transactions.
//! - Only an operator can make a writer take a state that lacks a confirmed write which it cannot publish again. Its
//!   former rows are then saved.

use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use bytes::Bytes;
use syncline_base::codes;
use syncline_base::error::{Error, Kind, Result};
use syncline_base::net::run_blocking;
use syncline_protocol::merge::outbox::OwnCursor;
use syncline_protocol::merge::reload::confirmed_state;
use syncline_store::Source;
use syncline_transport::message::{PeerRequest, refused};
use syncline_transport::snapshot::download;

use crate::database::Database;
use crate::replica::catch_up::{DIFF, FULL};
use crate::replica::files::open_synced;
use crate::replica::held_store::Scratch;
use crate::state::addresses::unconfirmed;
use crate::state::{Shared, lock};
use crate::write::leader::Leader;

const READ_TIMEOUT: Duration = Duration::from_secs(60);

/// What has asked for a reload.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum ReloadCause {
    /// Another writer stays ahead. The reload refuses to lose a confirmed write.
    Behind,
    /// An operator's `resolve`. The reload may lose writes, and saves the former rows to a file.
    Resolve,
}

/// A copy of the writer at `url`, with a unit open, and the rung that it took.
fn fetch(shared: &Shared, url: &str, name: &str) -> Result<(Scratch, usize)> {
    // Step 1. The download compares with the own rows, so only the ranges that differ are sent.
    let mut send = |request: Vec<u8>| {
        let request = PeerRequest::Transfer(request.into());
        let response =
            run_blocking(shared.membership.link.call::<Bytes>(url, &request, READ_TIMEOUT));
        response.map(Vec::from)
    };
    let mut snapshot = download(
        &mut send,
        Some(&mut shared.serving.snapshot()?),
        &shared.options.data_file(name),
        &mut |_, _| (),
    )?;
    let scratch = Scratch::of(shared, name, &mut snapshot);
    let rung = if snapshot.reused_local { DIFF } else { FULL };
    let claimed = snapshot.standing.position;
    // The download is removed even if no copy could be made of it.
    snapshot.discard();
    let mut scratch = scratch?;

    // Step 2. A commit that is not in the copy's outbox could not be undone, and would pass for confirmed.
    let copy = scratch.copy();
    let is_whole = copy.digests()?.total() == claimed.digest
        && OwnCursor::load(copy)?.is_some_and(|it| it.collected == claimed.version.0);
    copy.begin()?;
    copy.begin_unit(false)?;
    if !is_whole {
        return Err(refused(
            url,
            "that node is not an active writer, or its rows do not match its digest",
        ));
    }
    Ok((scratch, rung))
}

/// Takes the confirmed state of the writer at `url`. Blocks on storage and on that writer.
pub(super) fn reload(database: &Database, url: &str, cause: ReloadCause) -> Result<()> {
    let shared = database.shared().clone();
    // The address comes from a beat, which is not signed, and the request carries this node's token.
    if !shared.may_dial(url) {
        return Err(Error::diverged(codes::WRITERS_DIFFER, unconfirmed(url))
            .hint("restart this writer with that setting"));
    }
    tracing::info!(database = %shared.options.name, source = url, "loading the rows in which another writer differs");
    let name = match cause {
        ReloadCause::Behind => "reloading",
        ReloadCause::Resolve => "resolving",
    };
    let (mut scratch, rung) = fetch(&shared, url, name)?;

    // Step 3. The other writer's unconfirmed transactions have no place in the stream yet, and may still lose.
    let theirs = confirmed_state(scratch.copy())?;

    let task = database.write_queue()?.deferred_task(move |leader| {
        if cause == ReloadCause::Resolve {
            save_former_rows(&shared, leader)?;
        }
        // Step 4. Compare only here, where this writer's progress cannot change before the commit.
        let refusal = leader.merging(|merger, store| {
            if cause == ReloadCause::Behind
                && let Some(why) = merger.obstacle(store, &theirs)?
            {
                merger.insist_unless_repeatable(store, &theirs)?;
                return Ok(Some(why));
            }
            merger.reload(store, scratch.copy(), theirs)?;
            merger.progress.save(store)?;
            Ok(None)
        })?;
        // Step 5. A new generation makes the subscriber drop what it has read, and go to the other writer's bookmark.
        if refusal.is_none()
            && let Some(merge_state) = shared.merge_state()
        {
            merge_state.generation.fetch_add(1, Relaxed);
            leader.replica().count_heal(rung);
        }
        Ok(refusal)
    });
    let Some(why) = task.wait()? else { return Ok(()) };
    Err(Error::diverged(
        codes::WRITERS_DIFFER,
        format!("the rows of {url} were not taken, because {why}"),
    )
    .hint("if that lasts, run `syncline resolve --keep peer` at the writer whose rows you want to replace"))
}

/// Copies this writer's rows to a file of their own, from which an operator can recover what a `resolve` gives up.
fn save_former_rows(shared: &Shared, leader: &mut dyn Leader) -> Result<()> {
    let file = shared.options.data_file(&format!("before-resolve-{}.db", shared.now().0));
    let mut former = open_synced(&shared.options, &file)?;
    former.follow()?;
    former.fill_as_found(leader.store())?;
    former.close_without_log()?;
    tracing::warn!(database = %shared.options.name, file = %file.display(), "saved the rows that this writer had");
    Ok(())
}

/// `resolve --keep peer`: takes the rows of the furthest writer that differs. None if there is nothing to resolve.
pub(crate) fn adopt_peer_state(database: &Database) -> Option<Result<()>> {
    let merge_state = database.shared().merge_state()?;
    let view = lock(&merge_state.view);
    let writers = view.writers.clone();
    let is_broken = lock(&merge_state.failure).is_some();
    drop(view);

    // A writer whose rounds fail compares no beats, so any writer that is not silent will do.
    let others = writers.into_iter().filter_map(|(.., other)| other);
    let differing =
        others.filter(|other| !other.is_silent() && (other.differences > 0 || is_broken));
    let furthest = differing.max_by_key(|other| other.standing())?;
    let reloaded = reload(database, &furthest.beat.url, ReloadCause::Resolve);
    Some(reloaded.and_then(|()| wait_until_durable(database)))
}

/// A round of the merger is neither synced nor acknowledged, but the stream would not repeat an operator's choice.
fn wait_until_durable(database: &Database) -> Result<()> {
    let within = database.options().limits.busy_timeout;
    run_blocking(database.wait_until_final(database.position(), within)).map_err(|error| {
        let message = format!("the other writer's rows were taken, but {}", error.message());
        Error::new(Kind::Unknown, codes::OUTCOME_UNKNOWN, message).hint(error.hint_text())
    })
}
