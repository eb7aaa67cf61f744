//! One loop for all placed copies of a node. It looks at a copy when its record or a report on it has changed, at the open
//! ones once a lease, and at all of them now and then.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use syncline_backup::incomplete::FINISH_TIMEOUT;
use syncline_base::background::{StopSignal, expect_databases};
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_base::wire_error::WireError;
use syncline_manager::duty::ElectionInput;
use syncline_manager::report::{Activity, CopyReport, Neighbour};
use tokio::task::{JoinSet, spawn_blocking};

use super::Placed;
use super::copy::decision::{Observed, Surroundings};
use super::copy::{Closure, Found, LocalCopy, Step, hint_for};
use super::folder::Folder;
use super::idle_backup::at_closing;
use crate::cluster::hosted::{Demand, Hosted};
use crate::cluster::idle;
use crate::database::Database;
use crate::local_only::stop::{Closing, finish_all};
use crate::state::corruption::is_sqlite_corruption;
use crate::state::lock;

/// Steps that run at the same time, each on a thread. Those for a waiting client do not count.
const MAX_STEPS: usize = 8;
/// Copies that this node has open for work of its own.
const MAX_AT_WORK: usize = 8;
const LEASES_PER_SWEEP: u32 = 10;
/// With more copies than this, those without a pending retry take turns in the sweeps.
const COPIES_PER_SWEEP: usize = 1000;
/// How long a copy that closes waits for its backup to store the last commits.
const BACKUP_WAIT: Duration = Duration::from_secs(1);
/// The same for a dropped database.
const LAST_BACKUP_LEASES: u32 = 3;

/// The loop's own state.
#[derive(Default)]
struct Tender {
    /// The revision of the directory's changes that it has seen.
    seen: Option<u64>,
    steps: JoinSet<()>,
    /// How long a request keeps a copy open at present.
    close_after: Duration,
    /// The copies that are open, or take a step.
    active: BTreeSet<String>,
    /// The copies that have work, and wait for others to finish theirs.
    waiting: BTreeSet<String>,
    /// The corrupt copies that wait to be replaced. The next tick looks at them again.
    corrupt: BTreeSet<String>,
}

fn observe(hosted: &Hosted) -> Observed {
    Observed {
        report: hosted.report(),
        version: hosted.database.position().version,
        backup_duty: hosted.database.backup_duty(),
        has_failed: hosted.failure().is_some(),
        has_other_handles: hosted.database.has_other_handles(),
        has_unfinished_duties: hosted.has_unfinished_duties(),
    }
}

impl Placed {
    pub(super) fn make_due(&self, key: &str) {
        lock(&self.due).insert(key.into());
        self.has_due.notify_one();
    }

    /// Runs as long as the node.
    pub(super) async fn tend(self: Arc<Self>) {
        let mut register = self.manager.register.clone();
        let mut news = self.manager.presence.watch_news();
        let mut tick = tokio::time::interval(self.lease());
        tick.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        let mut ticks = 0;
        let mut tender = Tender { close_after: self.options.close_after, ..Tender::default() };
        loop {
            let mut due = BTreeSet::new();
            tokio::select! {
                _ = tick.tick() => {
                    due.clone_from(&tender.active);
                    due.append(&mut tender.corrupt);
                    due.extend(self.request_backup_checks());
                    tender.close_after = self.close_after(&tender.active);
                    if ticks % LEASES_PER_SWEEP == 0 {
                        due.extend(self.to_sweep((ticks / LEASES_PER_SWEEP) as usize));
                    }
                    ticks += 1;
                }
                Ok(()) = register.changed() => {}
                Ok(()) = news.changed() => {}
                () = self.has_due.notified() => {}
                Some(_) = tender.steps.join_next() => {}
            }
            self.turn(&mut tender, due);
        }
    }

    fn to_sweep(&self, sweep: usize) -> Vec<String> {
        let copies = lock(&self.copies);
        let shares = copies.len().div_ceil(COPIES_PER_SWEEP);
        let due = copies.iter().enumerate().filter(|(index, (_, copy))| {
            copy.is_unfinished() || copy.has_failed() || index % shares == sweep % shares
        });
        due.map(|(_, (key, _))| key.clone()).collect()
    }

    fn turn(self: &Arc<Self>, tender: &mut Tender, mut due: BTreeSet<String>) {
        due.append(&mut lock(&self.due));
        due.append(&mut self.manager.presence.take_news());
        let directory = self.manager.directory();
        match tender.seen.and_then(|seen| directory.changes.since(seen)) {
            Some(changed) => due.extend(changed.cloned()),
            None => due.extend(directory.placed.keys().cloned()),
        }
        tender.seen = Some(directory.changes.revision());
        drop(directory);

        let nodes = self.manager.presence.nodes();
        while tender.steps.try_join_next().is_some() {}
        let mut room = MAX_AT_WORK.saturating_sub(self.count_at_work(tender));
        for key in due {
            self.look_at(tender, key, &nodes, &mut room);
            // If that copy has closed, the one that has waited longest takes its place.
            while tender.active.len() < self.options.max_open {
                let Some(key) = lock(&self.opening).pop() else { break };
                self.look_at(tender, key, &nodes, &mut room);
            }
        }
        while room > 0
            && tender.active.len() < self.options.max_open
            && tender.steps.len() < MAX_STEPS
            && let Some(key) = tender.waiting.pop_first()
        {
            self.look_at(tender, key, &nodes, &mut room);
        }
    }

    /// Shorter than configured while clients ask for more copies than are kept open. One in use never closes.
    fn close_after(&self, active: &BTreeSet<String>) -> Duration {
        let copies = lock(&self.copies);
        let asked = active.iter().filter_map(|key| copies.get(key)?.asked);
        let mut ages: Vec<Duration> = asked.map(|asked| asked.elapsed()).collect();
        ages.sort_unstable();
        let excess = self.excess_copies(active.len() + lock(&self.opening).len());
        let kept = self.options.keep_open.min(ages.len().saturating_sub(excess));
        let first_too_many = ages.get(kept).copied().unwrap_or(Duration::MAX);
        first_too_many.max(2 * self.lease()).min(self.options.close_after)
    }

    fn count_at_work(&self, tender: &Tender) -> usize {
        let copies = lock(&self.copies);
        tender.active.iter().filter_map(|key| copies.get(key)).filter(|it| it.is_at_work()).count()
    }

    fn look_at(
        self: &Arc<Self>,
        tender: &mut Tender,
        key: String,
        nodes: &[Neighbour],
        room: &mut usize,
    ) {
        let placed = self.manager.directory().placed.get(&key).cloned();
        let mut copies = lock(&self.copies);
        if !copies.contains_key(&key) {
            tender.active.remove(&key);
            let placement = placed.as_ref().map(|placed| placed.placement());
            if !placement.is_some_and(|it| it.has(self.own_name()) && !it.is_dropped()) {
                return;
            }
            copies.insert(key.clone(), LocalCopy::found(Found::default()));
        }
        let copy = copies.get_mut(&key).expect("it is there");
        if copy.is_busy() {
            return;
        }

        let stored = copy.stored_placement();
        let placed =
            placed.filter(|it| stored.is_none_or(|stored| it.placement().supersedes(stored)));
        let mut is_work = false;
        let step = match &placed {
            None => copy.is_open().then_some(Step::Close { is_finished: false }),
            Some(placed) => {
                let mut around = Surroundings {
                    input: ElectionInput { database: &key, record: &placed.record, nodes },
                    placement: placed.placement(),
                    observed: copy.hosted().map(|hosted| observe(hosted)),
                    now: Instant::now(),
                    wall: SystemTime::now(),
                    lease: self.lease(),
                    close_after: tender.close_after,
                    is_alone: self.is_alone,
                    has_backup: self.options.template.backup.is_some(),
                    restores_lost: self.options.restores_lost(),
                    may_begin_work: false,
                };
                let mut decision = copy.decide(&around);
                if decision.step.is_none() && !copy.is_open() {
                    is_work = true;
                    around.may_begin_work = true;
                    decision = copy.decide(&around);
                }
                if let (Some(hosted), Some(demand)) = (copy.hosted(), decision.demand) {
                    hosted.set_demand(demand);
                }
                decision.step
            }
        };

        let presence = &self.manager.presence;
        match (copy.hosted(), &placed) {
            (Some(hosted), _) => drop(hosted.publish(presence)),
            (None, None) => presence.report(&key, Some(copy.unrecorded_report())),
            (None, Some(_)) => presence.report(&key, copy.closed_report()),
        }
        if !copy.is_open() {
            tender.active.remove(&key);
        }
        if copy.awaits_replacement() {
            tender.corrupt.insert(key.clone());
        }

        let Some(step) = step else { return };
        let is_awaited = matches!(step, Step::Store(_) | Step::Open(_))
            && !is_work
            && (copy.asked.is_some() || copy.stored.is_none() || matches!(step, Step::Open(_)));
        if is_work && *room == 0 {
            tender.waiting.insert(key);
            return;
        }
        if matches!(step, Step::Open(_)) && tender.active.len() >= self.options.max_open {
            // Clients come before the node's own work.
            if is_work {
                tender.waiting.insert(key);
            } else {
                lock(&self.opening).push(key, self.options.max_open);
            }
            return;
        }
        if !is_awaited && tender.steps.len() >= MAX_STEPS {
            // The end of a step begins the next turn.
            lock(&self.due).insert(key);
            return;
        }
        *room -= usize::from(is_work);
        copy.begin_step(&step);
        tender.active.insert(key.clone());
        let this = self.clone();
        tender.steps.spawn_blocking(move || this.take_step(&key, step));
    }

    /// Blocks on storage.
    fn take_step(&self, key: &str, step: Step) {
        let mut is_deleted = false;
        let taken = self.folder(key).and_then(|folder| match step {
            Step::Store(record) => {
                let recounted = self.with_copy(key, |copy| copy.recounted);
                folder.store(&record, recounted)?;
                self.with_copy(key, |copy| {
                    copy.stored = Some(*record);
                    copy.record_damage = None;
                });
                Ok(())
            }
            // The folder was deleted while the copy was closed. The next step stores the record again.
            Step::Open(_) if !folder.has_record() => {
                self.with_copy(key, |copy| {
                    copy.stored = None;
                    copy.forget_corruption();
                });
                Ok(())
            }
            Step::Open(placement) => {
                folder.mark_unfinished()?;
                expect_databases(lock(&self.copies).len());
                let demand = Demand { is_wanted: true, is_opening: true };
                let opened = self.hosted.open(self.options.database_options(&placement), demand);
                self.with_copy(key, |copy| match &opened {
                    Ok(hosted) => copy.opened(hosted.clone()),
                    Err(error) if is_sqlite_corruption(error) => copy.found_corrupt(),
                    Err(_) => copy.forget_corruption(),
                });
                opened.map(drop)
            }
            Step::SetAside => self.set_aside(key, &folder),
            Step::RequestRestore => {
                self.request_restore(key);
                Ok(())
            }
            Step::Recount => {
                self.recount(key, &folder);
                Ok(())
            }
            Step::Close { is_finished } => self.close(key, &folder, is_finished).map(drop),
            Step::Retire { term } => self.retire(key, &folder, term).map(|it| is_deleted = it),
            Step::Purge => {
                folder.delete_data()?;
                self.with_copy(key, LocalCopy::purged);
                tracing::info!(database = key, "deleted the files of a dropped database");
                Ok(())
            }
        });

        if let Err(error) = &taken {
            tracing::warn!(database = key, %error, "a placed copy has failed; trying again later");
        }
        if is_deleted {
            lock(&self.copies).remove(key);
            self.manager.presence.report(key, None);
            tracing::info!(database = key, "deleted a copy that has moved to other nodes");
        } else {
            self.with_copy(key, |copy| copy.end_step(taken.err()));
        }
        self.make_due(key);
    }

    pub(super) fn folder(&self, key: &str) -> Result<Folder> {
        Folder::of(&self.options.template.data_dir, key).ok_or_else(|| {
            Error::invalid(
                codes::DATABASE_NAME_INVALID,
                format!("{key:?} cannot be a folder's name"),
            )
        })
    }

    fn with_copy<T>(&self, key: &str, work: impl FnOnce(&mut LocalCopy) -> T) -> T {
        work(lock(&self.copies).get_mut(key).expect("only a copy's own step removes it"))
    }

    fn open_copy(&self, key: &str) -> Arc<Hosted> {
        self.with_copy(key, |copy| copy.hosted().expect("the step is for an open copy").clone())
    }

    fn set_aside(&self, key: &str, folder: &Folder) -> Result<()> {
        // After a failure, the next attempt waits, and begins with opening the copy again.
        self.with_copy(key, LocalCopy::forget_corruption);
        let kept = folder.set_aside()?;
        self.with_copy(key, LocalCopy::start_empty);
        tracing::warn!(database = key, folder = %kept.display(), "set a corrupt copy aside; loading a new one");
        Ok(())
    }

    fn recount(&self, key: &str, folder: &Folder) {
        idle::recount(&self.open_copy(key).database, &StopSignal::default());
        let now = SystemTime::now();
        folder.note_recount(now);
        self.with_copy(key, |copy| copy.recounted = now);
    }

    /// Returns the copy's last report. Fails, after closing it, if the copy had failed.
    fn close(&self, key: &str, folder: &Folder, is_finished: bool) -> Result<CopyReport> {
        let hosted = self.open_copy(key);
        let noted = self.with_copy(key, |copy| copy.held);
        self.with_copy(key, LocalCopy::begin_closing);
        // No later opening completes the backup of a dropped database. But its drop waits for this, for ten leases.
        let is_dropped =
            self.manager.directory().placed.get(key).is_some_and(|it| it.placement().is_dropped());
        let last_wait = (self.lease() * LAST_BACKUP_LEASES).clamp(BACKUP_WAIT, FINISH_TIMEOUT);
        let wait = if is_dropped { last_wait } else { BACKUP_WAIT };
        finish_all(std::slice::from_ref(&hosted.database), wait, Closing::Placed);
        let backup = hosted.database.backup_record().map(at_closing);
        // A duty may have arisen since the decision to close.
        let is_finished = is_finished && !hosted.has_unfinished_duties();
        // A closed copy must go on saying that it holds something.
        let known = self.with_copy(key, |copy| copy.held);
        let held = hosted.database.count_pending_commits().unwrap_or(known);
        let is_finished = (held == noted || folder.held_file().save(&held).is_ok()) && is_finished;
        self.hosted.close(&hosted);
        if let Some(record) = &backup {
            folder.backup_file().save_unsynced(record);
        }
        self.note_ended_epoch(&hosted, folder);
        // This comes last, because a finished copy is not opened again to complete its notes.
        if is_finished {
            folder.mark_finished();
        }
        let last = hosted.report();
        let report = CopyReport {
            id: last.id,
            term: last.term,
            promised: last.promised,
            is_empty: last.is_empty,
            activity: Activity::Closed,
            closed_at: Some(hosted.database.position().version),
            ..CopyReport::default()
        };
        self.with_copy(key, |copy| copy.end_closing(Closure { report, held, backup, is_finished }));
        let Some(failure) = hosted.failure() else { return Ok(last) };
        Err(match hosted.database.shared().health().cause {
            Some(cause) if is_sqlite_corruption(&cause) => failure.hint(hint_for(&cause)),
            _ => failure,
        })
    }

    /// Returns whether it has deleted the copy's folder.
    fn retire(&self, key: &str, folder: &Folder, term: u64) -> Result<bool> {
        let held = self.open_copy(key).database.count_pending_commits()?;
        if held > 0 {
            let message = format!("its copy is no longer needed, but has {held} held entries");
            let obstacle = Error::diverged(codes::COPY_KEPT, message).hint(
                "replay or discard them there with `syncline held --database`; then the copy is deleted",
            );
            self.with_copy(key, |copy| copy.keep(obstacle));
            return Ok(false);
        }
        // A candidate may have sealed it since the decision, for an epoch that this node has yet to learn of.
        let last = self.close(key, folder, false)?;
        if last.term.max(last.promised) != term {
            return Ok(false);
        }
        folder.delete()?;
        Ok(true)
    }

    /// An operator may have dealt with the last entry that kept a copy from being deleted.
    pub fn held_has_changed(&self, key: &str) {
        if let Some(copy) = lock(&self.copies).get_mut(key) {
            copy.review_retention();
        }
        self.make_due(key);
    }

    /// Why copies cannot be opened or deleted, by key.
    pub(in crate::cluster) fn obstacles(&self) -> BTreeMap<String, WireError> {
        let copies = lock(&self.copies);
        let obstacles = copies.iter().filter_map(|(key, copy)| {
            let error = copy.obstacle()?;
            let mut obstacle = WireError::from(error);
            obstacle.hint = hint_for(error).into();
            Some((key.clone(), obstacle))
        });
        obstacles.collect()
    }

    pub(in crate::cluster) fn open_copies(&self) -> Vec<Database> {
        self.hosted.placed().iter().map(|hosted| hosted.database.clone()).collect()
    }

    /// Call it after the tender has stopped.
    pub(in crate::cluster) async fn close_all(self: Arc<Self>) {
        let close = move || {
            finish_all(&self.open_copies(), FINISH_TIMEOUT, Closing::Database);
            for hosted in self.hosted.placed() {
                self.hosted.close(&hosted);
            }
        };
        let _ = spawn_blocking(close).await;
    }
}
