//! Work of the merger, as one commit between two groups of clients.
//!
//! The commit is not synced: the clients' part of it is in the log already, and the rest comes again from the stream.

use std::sync::atomic::Ordering::Relaxed;

use syncline_base::change::capability::Capability;
use syncline_base::change::layout::is_system_table;
use syncline_base::change::{Commit, Version};
use syncline_base::error::Result;
use syncline_protocol::acknowledge::Level;
use syncline_protocol::merge::Rules;
use syncline_protocol::merge::expiring::ExpiringConflicts;
use syncline_protocol::merge::merger::Merger;
use syncline_protocol::merge::state::REJECTED;
use syncline_store::sqlite::{SqliteStore, WriterShare};

use super::collect::{can_collect, collect, rules};
use crate::options::Role;
use crate::state::commit_kind::CommitKind;
use crate::state::{Shared, lock};
use crate::write::leader::Leader;
use crate::write::unacknowledged::Waiver;
use crate::writers::state::{MergeState, MergeView};

const LARGEST_BACKLOG: usize = 1 << 30;

impl dyn Leader {
    /// To be run before the first client's write of a new leader.
    pub(crate) fn start_merging(&mut self) -> Result<()> {
        self.store().writer_share = None;
        self.shared()
            .merge_state()
            .into_iter()
            .for_each(|merge_state| *lock(&merge_state.merger) = None);
        // After a crash, this round may have to collect a DELETE that a full disk has taken.
        let _ = self.shared().disk().make_room_for_commit();
        self.merging(|_, _| Ok(()))
    }

    /// Collects the clients' commits, runs `work`, and commits.
    pub(crate) fn merging<T>(
        &mut self,
        work: impl FnOnce(&mut Merger, &mut SqliteStore) -> Result<T>,
    ) -> Result<T> {
        let shared = self.shared().clone();
        let merge_state = shared.merge_state().expect("this is one of many writers");
        let loaded = lock(&merge_state.merger).take();
        // `limits.commit` is for clients. A round that it refused would be refused for ever.
        let limit = self.store().replace_commit_limit(u64::MAX);
        let done = self.commit_as(CommitKind::Merge, Level::Memory, |draft| {
            let store = &mut *draft.store;
            let mut merger = match loaded {
                Some(merger) => merger,
                None => load(&shared, merge_state, store)?,
            };
            let (collected, head) = (Version(merger.cursor.collected), store.position());
            let at_hand = shared.membership.state().tail.commits_between(collected, head);
            let result = run_collected(&mut merger, store, rules(&shared), at_hand, work)?;
            Ok((merger, result))
        });
        self.store().replace_commit_limit(limit);
        *lock(&merge_state.failure) = done.as_ref().err().map(ToString::to_string);
        if done.is_err() {
            let _ = shared.disk().make_room_for_commit();
        }
        let ((mut merger, result), commit) = done?;
        commit.waive(Waiver::RepeatedIfLost);
        announce(&shared, merge_state, &mut merger, self.store());
        *lock(&merge_state.merger) = Some(merger);
        Ok(result)
    }
}

/// Within the open unit: puts the clients' commits into the outbox, runs `work`, and saves the merger.
pub(super) fn run_collected<T>(
    merger: &mut Merger,
    store: &mut SqliteStore,
    rules: &Rules,
    mut at_hand: Vec<Commit>,
    work: impl FnOnce(&mut Merger, &mut SqliteStore) -> Result<T>,
) -> Result<T> {
    merger.refresh(store)?;
    let head = store.position().version.0;
    at_hand.retain(|commit| commit.version().0 > merger.cursor.collected);
    collect(store, rules, merger.cursor.collected, at_hand, |store, batch| {
        merger.enqueue(store, batch)
    })?;
    let result = work(merger, store)?;
    if store.unit_moved() || merger.cursor.collected < head || merger.progress.must_be_saved() {
        merger.save(store, head + 1)?;
    }
    Ok(result)
}

fn load(shared: &Shared, merge_state: &MergeState, store: &mut SqliteStore) -> Result<Merger> {
    let (options, mut merger, head) =
        (&shared.options, Merger::load(store)?, store.position().version.0);
    merger.expiring = Some(ExpiringConflicts::new(rules(shared).clone(), options.log_keep_for));
    let is_new = merger.cursor.name.is_empty();
    let is_collectable = !is_new && can_collect(store, merger.cursor.collected)?;
    // What came through the stream is never refused here: this writer could not start again.
    if !is_collectable {
        store.check_for_many_writers()?;
    }
    let configured = options.replication.writers.as_ref().and_then(|writers| writers.name.clone());
    if let Some(name) = configured
        .or_else(|| (is_new || options.role == Role::Writer).then(|| options.node.clone()))
    {
        merger.cursor.name = name;
    }
    if is_collectable {
        collect(store, rules(shared), merger.cursor.collected, Vec::new(), |store, batch| {
            merger.enqueue(store, batch)
        })?;
    } else if !is_new || store.objects().any(|object| !is_system_table(&object.name)) {
        tracing::info!(database = %options.name, "this writer has rows that did not come through the stream: other writers need a copy of them");
        let rows = store.users_digest().0;
        merger.seed(store, rows)?;
    }
    merger.save(store, head + 1)?;
    merge_state.generation.fetch_add(1, Relaxed);
    Ok(merger)
}

/// Tells clients' statements and the other threads what the round has changed.
fn announce(
    shared: &Shared,
    merge_state: &MergeState,
    merger: &mut Merger,
    store: &mut SqliteStore,
) {
    let (rows, summary) = (store.users_digest().0, merger.progress.summary);
    if merger.unconfirmed.is_empty() {
        merger.agreement.compare_rows(summary, rows);
    }
    lock(&shared.queue).resends += std::mem::take(&mut merger.resends);
    if let Some(tables) = merger.pause.take().filter(|_| merger.agreement.returned > 0) {
        merge_state.pause(tables);
    }
    let Merger { progress, cursor, agreement, unconfirmed, .. } = &*merger;
    let schema_writer = shared
        .options
        .replication
        .writers
        .as_ref()
        .and_then(|it| it.schema_writer.clone())
        .filter(|it| *it != cursor.name);
    store.writer_share = Some(WriterShare { slot: progress.slot_of(&cursor.name), schema_writer });
    merge_state.is_past_old_records.store(progress.all_support(Capability::Baseline), Relaxed);
    merge_state.follow_clock(merger.clock(), shared.now());
    merge_state
        .is_backlog_full
        .store(unconfirmed.iter().map(|own| own.bytes).sum::<usize>() > LARGEST_BACKLOG, Relaxed);
    let strangers = agreement.others.keys().filter(|name| !progress.writers.contains_key(*name));
    let describe = |name: &String| {
        (
            name.clone(),
            progress.writers.get(name).cloned().unwrap_or_default(),
            agreement.others.get(name).cloned(),
        )
    };
    *lock(&merge_state.view) = MergeView {
        name: cursor.name.clone(),
        summary,
        rows,
        horizon: progress.horizon,
        newest: progress.newest(),
        unconfirmed: unconfirmed.iter().map(|own| own.transactions).sum(),
        collected: store.position().version,
        held: store.row_count(REJECTED),
        shares_verdicts: progress
            .writers
            .iter()
            .filter(|(name, writer)| writer.counts && **name != cursor.name)
            .try_fold(true, |all, (name, _)| Some(all && agreement.shares_verdicts(name)?)),
        namesake: agreement.namesake().map(str::to_owned),
        unmatched_rules: rules(shared).unmatched(|| store.mergeable_columns()),
        writers: progress.writers.keys().chain(strangers).map(describe).collect(),
    };
    let mut streams = lock(&merge_state.streams);
    streams.forget_removed(|name| progress.writers.get(name).is_some_and(|it| !it.counts));
    if !agreement.is_in_doubt() && streams.writer_elsewhere().is_none() {
        merge_state.confirmed.send_replace(Version(cursor.confirmed));
    }
    if agreement.returned > 0 {
        merge_state.is_starting.send_if_modified(std::mem::take);
    }
    if merger.has_outgoing() {
        merge_state.wake.notify_one();
    }
}
