//! Replays all entries in order, and reports those that need a person or a resolver.
//!
//! Each entry is a transaction of its own that closes the entry, so a run can stop anywhere and be repeated. Entries that
//! arrive during a run are left for the next one.
//!
//! Whether an entry fits depends on all replays before it. A dry run therefore applies them all, to a temporary copy of
//! the database: in the database itself, it would block clients until its rollback.

use std::time::Duration;

use serde::Serialize;
use syncline_backup::Scratch;
use syncline_base::error::{Error, Result};
use syncline_base::net::timer;
use syncline_protocol::merge::backlog::Listed;
use syncline_protocol::merge::hazard::Consent;
use syncline_protocol::merge::replay::Planner;
use syncline_store::sqlite::SqliteStore;
use tokio::sync::watch;

use super::bulk_undone::UndoneRun;
use super::decision::{ignore_loss, lost_to_write};
use super::list::is_undone;
use super::replay::{Attempt, ReplayTerms, SubmittedReplay, SuppliedValues, next_step};
use super::submission::Operator;
use crate::database::Database;
use crate::state::task::closing;
use crate::write::commit::ensure_space;
use crate::write::replay::Rehearsal;
use crate::writers::merging::collect::{Submitter, rules};

/// The entries that share one sync and one round trip through the stream, at most.
const STEP_ENTRIES: usize = 256;
/// The time within which the next step of another run is expected to arrive.
const RIVAL_STEP: Duration = Duration::from_secs(1);

#[derive(Default)]
pub struct BulkReport {
    pub replayed: Vec<i64>,
    pub decided_elsewhere: Vec<i64>,
    pub remaining: Vec<SkippedEntry>,
}

#[derive(Serialize)]
pub struct SkippedEntry {
    id: i64,
    group: i64,
    kind: &'static str,
    reason: String,
    hint: String,
}

impl SkippedEntry {
    fn refused(entry: &Listed, kind: &'static str, error: &Error) -> SkippedEntry {
        let hint = next_step(error);
        SkippedEntry {
            id: entry.id,
            group: entry.group,
            kind,
            reason: error.message().into(),
            hint: hint.into(),
        }
    }
}

impl BulkReport {
    /// A run that loses to another one skips entries which the other is about to replay. So this waits for as long as
    /// somebody else keeps deciding the remaining entries.
    async fn after_rivals(mut self, database: &Database) -> Result<BulkReport> {
        let mut known = 0;
        loop {
            self = database.blocking(move |it| self.rechecked(it)).await?;
            if self.remaining.is_empty() || self.decided_elsewhere.len() == known {
                return Ok(self);
            }
            known = self.decided_elsewhere.len();
            timer(RIVAL_STEP).await;
        }
    }

    /// Somebody else may have decided an entry since the run skipped it. Blocks on storage.
    fn rechecked(mut self, database: &Database) -> Result<BulkReport> {
        for entry in std::mem::take(&mut self.remaining) {
            if is_undone(entry.id) || database.is_rejected(entry.id)? {
                self.remaining.push(entry);
            } else {
                self.decided_elsewhere.push(entry.id);
            }
        }
        Ok(self)
    }

    fn add<T>(&mut self, entry: &Listed, attempt: Attempt<T>) {
        match attempt {
            Attempt::Done(_) => self.replayed.push(entry.id),
            Attempt::Closed => self.decided_elsewhere.push(entry.id),
            Attempt::Refused { kind, error } => {
                self.remaining.push(SkippedEntry::refused(entry, kind, &error))
            }
        }
    }
}

pub struct BulkReplay {
    undone: UndoneRun,
    terms: ReplayTerms,
    rejected: Vec<Listed>,
    report: BulkReport,
}

impl Database {
    /// `is_forced` accepts only the entries whose rows cannot be identified.
    pub async fn prepare_bulk_replay(
        &self,
        values: SuppliedValues,
        is_forced: bool,
    ) -> Result<BulkReplay> {
        let consent = Consent { is_single: false, is_forced };
        let terms = self.replay_terms(values, consent).await?;
        self.blocking(move |database| {
            database.discard_merged()?;
            let undone = UndoneRun::load(database, consent)?;
            let mut rejected = database.backlog()?;
            let mut report = BulkReport::default();
            // A follower can decide only the commits that it has undone itself.
            if let Err(error) = database.ensure_may_decide() {
                if undone.remaining() == 0 && !rejected.is_empty() {
                    return Err(error);
                }
                let skip = |entry| SkippedEntry::refused(&entry, "refused", &error);
                report.remaining.extend(rejected.drain(..).map(skip));
            }
            Ok(BulkReplay { undone, terms, rejected, report })
        })
        .await
    }

    /// What has become of an attempt, once the stream has judged it. Blocks on storage.
    fn final_outcome(&self, id: i64, attempt: Attempt<SubmittedReplay>) -> Result<Attempt<()>> {
        Ok(match attempt {
            Attempt::Done(replay) if self.has_won(replay.receipt)? => Attempt::Done(()),
            _ if !self.is_rejected(id)? => Attempt::Closed,
            Attempt::Done(_) | Attempt::Closed => {
                Attempt::Refused { kind: "refused", error: lost_to_write(id) }
            }
            Attempt::Refused { kind, error } => Attempt::Refused { kind, error },
        })
    }
}

impl BulkReplay {
    pub fn total(&self) -> usize {
        self.undone.remaining() + self.rejected.len()
    }

    /// `progress` gets the number of entries that are done.
    pub async fn run(
        mut self,
        database: &Database,
        operator: &dyn Operator,
        progress: &watch::Sender<usize>,
    ) -> Result<BulkReport> {
        while let Some((entry, attempt)) = self.undone.replay_next(database, operator).await? {
            self.report.add(&entry, attempt);
            progress.send_modify(|done| *done += 1);
        }
        let mut next = &self.rejected[..];
        while !next.is_empty() {
            let ids = next.iter().take(STEP_ENTRIES).map(|entry| entry.id).collect();
            let outcomes = step(database, self.terms.clone(), ids).await?;
            assert!(!outcomes.is_empty(), "each step makes progress");
            let (tried, rest) = next.split_at(outcomes.len());
            for (entry, outcome) in tried.iter().zip(outcomes) {
                self.report.add(entry, outcome);
            }
            progress.send_modify(|done| *done += tried.len());
            next = rest;
        }
        self.report.after_rivals(database).await
    }

    /// Predicts [`run`](Self::run). It stops once nobody watches `progress`. Blocks on storage.
    pub fn rehearse(
        mut self,
        database: &Database,
        progress: &watch::Sender<usize>,
    ) -> Result<BulkReport> {
        if self.total() == 0 {
            return Ok(self.report);
        }
        let advance = |by: usize| {
            progress.send_modify(|done| *done += by);
            if progress.is_closed() { Err(closing()) } else { Ok(()) }
        };
        let scratch = Scratch::below(&database.scratch_folder()?)?;
        let path = scratch.file("dry-run.db");
        let snapshot = database.preset().order.snapshot_for_peer(database)?;
        database.copy_snapshot(snapshot, &path, &mut |_, _| advance(0))?;

        let mut copy = SqliteStore::open_scratch(&path)?;
        if !self.rejected.is_empty() {
            // A copy that follows would skip CHECK constraints, which a merge applies.
            copy.serve_clients()?;
        }
        let shared = database.shared();
        copy.begin()?;
        copy.begin_unit(false)?;

        copy.begin_plain_writes()?;
        let mut log = shared.serving.snapshot()?;
        let mut rehearsal = Rehearsal::new(&mut copy, &mut log);
        while let Some((entry, attempt)) = self.undone.rehearse_next(database, &mut rehearsal)? {
            self.report.add(&entry, attempt);
            advance(1)?;
        }
        drop(rehearsal);
        drop(log);
        copy.end_plain_writes()?;

        if self.rejected.is_empty() {
            return Ok(self.report);
        }
        let mut planner = Planner::load(&mut copy)?;
        for entry in &self.rejected {
            let submitter = Submitter { rules: rules(shared), at: shared.now() };
            let attempt = self.terms.attempt(&mut copy, &mut planner, &submitter, entry.id)?;
            self.report.add(entry, attempt);
            advance(1)?;
        }
        Ok(self.report)
    }
}

/// Returns the final outcomes for the first of `ids`.
async fn step(database: &Database, terms: ReplayTerms, ids: Vec<i64>) -> Result<Vec<Attempt<()>>> {
    database.ensure_verdicts_are_shared().await?;
    // A single decision may use the disk's reserve, but thousands must not.
    let space = database.write_queue()?.task(|leader| ensure_space(leader.replica()));
    database.unless_stalled(space.get()).await??;
    let attempts = database.replay_step(terms, ids.clone()).await?;
    if attempts.iter().any(|attempt| matches!(attempt, Attempt::Closed)) {
        // An interrupted run may have left replays that the stream has not judged yet.
        ignore_loss(database.confirm_unchanged(database.position()).await)?;
    }
    let pairs = ids.into_iter().zip(attempts);
    database
        .blocking(move |it| pairs.map(|(id, attempt)| it.final_outcome(id, attempt)).collect())
        .await
}
