//! The held store, `DATA_DIR/NAME.held.db`: held commits that cannot lie in the copy itself.
//!
//! A copy on disk holds what it undoes in a table of its own, in the same transaction. The held store takes the rest:
//!
//! - what a copy in memory undoes, since that copy ends with its process;
//! - the entries of a disk copy that the node no longer uses;
//! - what a fenced writer had not flushed;
//! - the losing side of a restore, which is held before anything is replaced;
//! - the rows of a replaced copy whose log began too late to name their commits.
//!
//! A commit is held once (by its chain), so an interrupted step can be repeated. Both places are listed together and
//! told apart by their ids.

use std::collections::{HashMap, HashSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use syncline_base::change::{Chain, Timestamp, Version};
use syncline_base::error::Result;
use syncline_protocol::heal::{self, Only};
use syncline_store::Source;
use syncline_store::disk::Disk;
use syncline_store::sqlite::{HeldCommit, SqliteStore, Sync};

use super::files::{open_synced, remove_database};
use super::log_view::LogView;
use crate::options::DatabaseOptions;
use crate::state::Shared;

/// Added to the ids of the held store.
pub(crate) const HELD_STORE_IDS: i64 = 1 << 40;

/// Bytes of commits that are read at a time.
const BATCH: usize = 8 << 20;

const FILE: &str = "held.db";

/// Opens the held store, if there is one.
pub(crate) fn existing(options: &DatabaseOptions) -> Result<Option<SqliteStore>> {
    let path = options.data_file(FILE);
    let exists = matches!(options.disk.identity(&path), Ok(Some(_)));
    exists.then(|| open_synced(options, &path)).transpose()
}

/// Counts what an earlier process has left.
pub(crate) fn load_count(shared: &Shared) -> Result<()> {
    existing(&shared.options)?.map_or(Ok(()), |store| publish_count(shared, &store).map(drop))
}

pub(super) fn publish_count(shared: &Shared, store: &SqliteStore) -> Result<u64> {
    store
        .pending_held_count()
        .inspect(|count| shared.counters.held.store(*count, Ordering::Relaxed))
}

/// The entries of the held store, without the offset in their ids.
pub(crate) fn entries(options: &DatabaseOptions) -> Result<Vec<HeldCommit>> {
    existing(options)?.map_or(Ok(Vec::new()), |store| store.held())
}

/// Follows the `held` commits back from `chain` to where they left the history that `chain_at` describes.
/// Returns none if a commit on the way is not held.
pub(crate) fn find_fork(
    held: impl IntoIterator<Item = HeldCommit>,
    mut chain: Chain,
    mut chain_at: impl FnMut(Version) -> Result<Option<Chain>>,
) -> Result<Option<(Version, Chain)>> {
    let mut by_chain: HashMap<_, _> =
        held.into_iter().map(|held| (held.commit.chain(), held.commit)).collect();
    while let Some(commit) = by_chain.remove(&chain) {
        chain = commit.header().previous;
        let version = Version(commit.version().0.saturating_sub(1));
        if chain_at(version)? == Some(chain) {
            return Ok(Some((version, chain)));
        }
    }
    Ok(None)
}

pub(crate) fn discard(shared: &Shared, id: i64) -> Result<()> {
    let mut store = open_synced(&shared.options, &shared.options.data_file(FILE))?;
    store.discard(id - HELD_STORE_IDS)?;
    publish_count(shared, &store).map(drop)
}

/// Appends `note` to the reasons of these entries.
pub(crate) fn amend(shared: &Shared, ids: &[i64], note: &str) -> Result<()> {
    let ids: Vec<_> = ids.iter().map(|id| id - HELD_STORE_IDS).collect();
    add(shared, |store, _| store.amend_held(&ids, note)).map(drop)
}

/// Runs `work` in one synced transaction, with the chains that are held already. Returns how many commits it added.
fn add(
    shared: &Shared,
    work: impl FnOnce(&mut SqliteStore, &HashSet<Chain>) -> Result<()>,
) -> Result<u64> {
    let mut store = open_synced(&shared.options, &shared.options.data_file(FILE))?;
    store.db().execute_batch("BEGIN IMMEDIATE")?;
    let known = store.held()?.iter().map(|held| held.commit.chain()).collect();
    let before = store.held_count()?;
    let added = work(&mut store, &known).and_then(|()| Ok(store.held_count()? - before));
    store.db().execute_batch(if added.is_ok() { "COMMIT" } else { "ROLLBACK" })?;
    store.checkpoint_rest(true)?;
    publish_count(shared, &store)?;
    added
}

/// Holds the commits that `source` has after `fork`, and returns how many were new.
pub(crate) fn hold(
    shared: &Shared,
    source: &mut dyn Source,
    fork: Version,
    reason: &str,
) -> Result<u64> {
    if source.after(fork, 1)?.is_empty() {
        return Ok(0);
    }
    let kept =
        add(shared, |store, known| hold_tail(store, source, fork, reason, shared.now(), known))?;
    tracing::warn!(database = %shared.options.name, after = %fork, kept, reason, "held commits in the data directory");
    Ok(kept)
}

/// Holds in `store` the commits that `source` has after `fork`, except the `known` ones.
pub(super) fn hold_tail(
    store: &mut SqliteStore,
    source: &mut dyn Source,
    mut fork: Version,
    reason: &str,
    at: Timestamp,
    known: &HashSet<Chain>,
) -> Result<()> {
    loop {
        let commits = source.after(fork, BATCH)?;
        let Some(last) = commits.last() else { return Ok(()) };
        fork = last.version();
        for commit in commits.iter().filter(|commit| !known.contains(&commit.chain())) {
            store.hold(commit, reason, at, &mut |c, i| source.part(c.version(), i))?;
        }
    }
}

pub(super) fn copy_held(held: &HeldCommit, from: &SqliteStore, to: &mut SqliteStore) -> Result<()> {
    let bodies = from.held_bodies(held)?;
    to.hold(&held.commit, &held.reason, held.at, &mut |_, i| Ok(bodies[i as usize].clone()))
}

/// Holds what `one` has and `other` lacks. Returns false if `other` continues the history of `one`.
pub(crate) fn hold_only_in(
    shared: &Shared,
    one: &mut dyn Source,
    other: &mut dyn Source,
) -> Result<bool> {
    match LogView::of(one)?.compare(LogView::of(other)?, heal::only_in)? {
        Only::Nothing => return Ok(false),
        Only::Commits(fork) => _ = hold(shared, one, fork, "undone")?,
        Only::Rows(fork) => {
            // Another copy may have had the same commits in its log. Comparing rows would hold them a second time.
            let (held, head) = (entries(&shared.options)?, one.standing()?.position.chain);
            if find_fork(held, head, |version| other.chain_at(version))?.is_some() {
                return Ok(true);
            }
            let mut mine = Scratch::of(shared, "one", one)?;
            let mut theirs = Scratch::of(shared, "other", other)?;
            hold_rows(shared, mine.copy(), theirs.copy(), fork, other)?;
        }
    }
    Ok(true)
}

/// Holds the rows that only `one` has, where its log does not reach back to the `fork`. `log` has the commits of
/// the other history.
pub(super) fn hold_rows(
    shared: &Shared,
    one: &mut SqliteStore,
    other: &mut SqliteStore,
    fork: Option<Version>,
    log: &mut dyn Source,
) -> Result<()> {
    let now = shared.now();
    let kept = add(shared, |store, known| {
        one.hold_only_here(other, fork, log, &mut |commit, reason, parts| match known
            .contains(&commit.chain())
        {
            true => Ok(()),
            false => store.hold(commit, reason, now, parts),
        })
    })?;
    if kept > 0 {
        tracing::warn!(database = %shared.options.name, kept, "held rows that only the replaced copy had");
    }
    Ok(())
}

/// Before `copy` is given up for `other`: holds what only it has, and what it held itself. Returns the result of
/// [`hold_only_in`].
pub(crate) fn hold_all_of(
    shared: &Shared,
    copy: &mut SqliteStore,
    other: &mut dyn Source,
) -> Result<bool> {
    // The older entries get the lower ids.
    take_over(shared, copy)?;
    hold_only_in(shared, copy, other)
}

/// Moves what a copy holds into the held store.
pub(crate) fn take_over(shared: &Shared, copy: &mut SqliteStore) -> Result<()> {
    let held = copy.held()?;
    if held.is_empty() {
        return Ok(());
    }
    add(shared, |store, known| {
        let mut new = held.iter().filter(|held| !known.contains(&held.commit.chain()));
        new.try_for_each(|held| copy_held(held, copy, store))
    })?;
    held.iter().try_for_each(|held| copy.discard(held.id))
}

/// A copy of a source in the data directory, for as long as it is compared.
pub(crate) struct Scratch {
    copy: Option<SqliteStore>,
    disk: Arc<dyn Disk>,
    path: PathBuf,
}

impl Scratch {
    pub fn of(shared: &Shared, which: &str, source: &mut dyn Source) -> Result<Scratch> {
        let options = &shared.options;
        let path = options.data_file(&format!("compared-{which}.db"));
        let disk = options.disk.clone();
        remove_database(disk.as_ref(), &path);
        let limit = options.limits.commit_bytes;
        let encoding = source.encoding()?;
        let copy = SqliteStore::open_for(encoding, disk.clone(), &path, Sync::Off, limit)?;
        let mut scratch = Scratch { copy: Some(copy), disk, path };
        let copy = scratch.copy();
        copy.follow()?;
        if copy.fill_as_found(source)?.is_some() {
            // It claims what its source does; what counts here is what is there.
            copy.count_again()?;
        }
        Ok(scratch)
    }

    pub fn copy(&mut self) -> &mut SqliteStore {
        self.copy.as_mut().expect("open until it is dropped")
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        drop(self.copy.take());
        remove_database(self.disk.as_ref(), &self.path);
    }
}
