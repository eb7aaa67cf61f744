//! Keeps a stale file from reaching the copies. A round that fails here stops the mirror until an operator decides.
//!
//! The size of a change says little: a purge deletes most rows, and yesterday's copy may lack only one. So the guard
//! asks whether the file *continues* the copy, which means that it once had the copy's last version, and that only
//! SQLite has changed it since. Such a file may do anything but turn up empty. Any other file must equal the copy.
//!
//! While the command of `run` lives and no follower exists, its file is the truth. The guard then accepts any file that is
//! sound, and only keeps the version before it if most rows have gone.
//!
//! # Invariants
//!
//! - A file is recorded as accepted before its first commit, so a crash does not make it suspect.
//! - A refusal leaves that record alone, so the right file can be moved back.
//!
//! Left out: old rows that SQLite itself writes into the file, as `.restore` does. That is a transaction like any other.

use std::path::Path;
use std::time::{Duration, Instant};

use syncline_base::change::layout::is_system_table;
use syncline_base::change::{DatabaseDigest, Version};
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_store::Source;
use syncline_store::sqlite::watch::{
    Evidence, FileIdentity, FileOrigin, RoundReport, RowLoss, SourceStamp, SourceWatch, sample_of,
};
use syncline_store::sqlite::{ReadConnection, SqliteStore};

use super::provenance::{
    FileState, Provenance, clear_suspect, mark_suspect, suspicion, wal_mark_file,
};
use super::state::MirrorState;
use crate::options::MirrorOptions;
use crate::state::backup_view::Host;
use crate::state::{Shared, lock};

/// After a crash, older counters only detect fewer stale files, so they are not worth a sync in each round.
const SAVE_EVERY: Duration = Duration::from_secs(60);

/// Part of each reason that a power loss can cause.
pub(crate) const LOST_WAL: &str = "has lost its WAL";

/// Whether the command of `run` decides alone what its database holds.
pub(super) fn trusts_command(shared: &Shared) -> bool {
    let replication = &shared.options.replication;
    let is_running = lock(&shared.backup).host == Host::Command;
    is_running
        && !MirrorState::of(shared).published.is_on()
        && replication.queue.is_none()
        && lock(&shared.readers).all().is_empty()
        && shared.membership.state().file.other_urls.is_empty()
}

#[derive(Default)]
pub(super) struct Guard {
    /// None until a file is accepted after the node has begun to lead.
    accepted: Option<Accepted>,
}

struct Accepted {
    record: Provenance,
    saved_at: Instant,
}

/// A round that has been written to `copy`, but not committed.
pub(super) struct PendingRound<'a> {
    pub shared: &'a Shared,
    pub options: &'a MirrorOptions,
    pub report: &'a RoundReport,
    pub copy: &'a mut SqliteStore,
    pub keeps_source: bool,
    pub source: &'a mut SourceWatch,
}

impl Guard {
    pub fn check(&mut self, mut round: PendingRound<'_>) -> Result<()> {
        let PendingRound { shared, report, .. } = round;
        let Some(evidence) = &report.evidence else { return self.check_watched(&mut round) };
        let record = match &self.accepted {
            Some(accepted) => Some(accepted.record.clone()),
            None => Provenance::load(&shared.options)?,
        };
        if let Some(why) = self.doubt(&mut round, evidence, record.as_ref())? {
            round.refuse_unless_equal(&evidence.identity, &why)?;
        }
        if self.accepted.is_none() {
            round.warn_of_lost_rows()?;
        }
        self.accept(&mut round, evidence, record.unwrap_or_default())
    }

    /// The file has stayed open since the last round, but no lock keeps `cp` out.
    fn check_watched(&mut self, round: &mut PendingRound<'_>) -> Result<()> {
        let accepted =
            self.accepted.as_mut().expect("the round after opening the file was accepted");
        let file = accepted.record.file.as_mut().expect("an accepted file is recorded");
        let went_back = round.went_back(file);
        if let Some(why) = &went_back {
            round.refuse_unless_equal(&file.identity, why)?;
        }
        file.counters = round.report.counters();
        if went_back.is_some() || accepted.saved_at.elapsed() >= SAVE_EVERY {
            accepted.record.save(&round.shared.options)?;
            accepted.saved_at = Instant::now();
        }
        Ok(())
    }

    /// Why a file that was just opened may not continue the copy. The text follows "its source".
    fn doubt(
        &self,
        round: &mut PendingRound<'_>,
        evidence: &Evidence,
        record: Option<&Provenance>,
    ) -> Result<Option<String>> {
        if let Some(why) = suspicion(&round.shared.options, &evidence.identity)? {
            return Ok(Some(why));
        }
        let mut served = round.shared.serving.snapshot()?;
        let mirrored =
            record.and_then(|it| it.file.as_ref()).filter(|it| it.identity == evidence.identity);
        let export = FileOrigin::of_export(&round.options.source);
        let Some(origin) = mirrored.or(export.as_ref()) else {
            return Ok(match record {
                Some(Provenance { file: None, .. }) => {
                    Some("is not on record in this data directory, and was not exported from the copy to this path".into())
                }
                Some(_) => Some(
                    "is another file, which was not exported from the copy to this path".into(),
                ),
                None => {
                    let loss =
                        round.report.loss(&served.digests()?, Some(served.db), round.copy)?;
                    round.excess(loss)
                }
            });
        };

        let record = record.filter(|_| mirrored.is_some());
        let head = round.shared.position();
        if !record.is_some_and(|it| it.is_mirroring) && origin.position.chain != head.chain {
            return Ok(Some(format!(
                "was not exported from the copy's version {}: the file dates from position {}",
                head.version, origin.position
            )));
        }
        if evidence.is_overwritten {
            return Ok(Some("was overwritten outside SQLite".into()));
        }
        if self.accepted.is_none()
            && record.is_some_and(|it| it.is_mirroring)
            && let Some((now, saved)) =
                round.report.wal.as_ref().zip(wal_mark_file(&round.shared.options).load()?)
            && now.has_lost_end_of(&saved)
        {
            if now.ends_outside(&saved) {
                return Ok(Some(
                    "has lost commits in a power loss, and has got others since".into(),
                ));
            }
            return Ok(Some(format!("{LOST_WAL}'s last commits")));
        }
        let was_unwatched = self.accepted.is_none() || evidence.was_disturbed;
        if let Some(record) = record.filter(|_| was_unwatched)
            && let Some(why) = round.lost_commits(evidence, record, &mut served)?
        {
            return Ok(Some(why.into()));
        }
        match round.went_back(origin) {
            // The command may empty its tables. If it also shrinks the file, that looks like a `cp` over it.
            None if !evidence.was_disturbed && trusts_command(round.shared) => {
                let has_shrunk = round.report.counters().has_shrunk_since(origin.counters);
                Ok((has_shrunk && round.most_rows_lost()?.is_some()).then(|| "has shrunk".into()))
            }
            // An application that was started on an export may drain its only table before the first round.
            None if record.is_some() => round.lost_rows(evidence, &served.digests()?),
            why => Ok(why),
        }
    }

    fn accept(
        &mut self,
        round: &mut PendingRound<'_>,
        evidence: &Evidence,
        mut record: Provenance,
    ) -> Result<()> {
        let shared = round.shared;
        let former = record.file.replace(FileOrigin {
            identity: evidence.identity.clone(),
            counters: round.report.counters(),
            position: shared.position(),
        });
        record.is_mirroring = true;
        record.needs_wal = true;
        if self.accepted.is_none()
            && let Some(state) = round.state(evidence)
        {
            record.remember(state);
        }
        let is_same = former
            .is_some_and(|it| it.identity == evidence.identity && round.went_back(&it).is_none());
        let saved_at = match &self.accepted {
            Some(accepted) if is_same && accepted.saved_at.elapsed() < SAVE_EVERY => {
                accepted.saved_at
            }
            _ => {
                record.save(&shared.options)?;
                FileOrigin::forget_export(&round.options.source);
                Instant::now()
            }
        };
        self.accepted = Some(Accepted { record, saved_at });
        clear_suspect(&shared.options)
    }

    /// Records how the mirror has left the file. Call it after the last round, with the file closed.
    pub fn finish(&mut self, shared: &Shared, source: &Path) -> Result<()> {
        let Some(Accepted { mut record, .. }) = self.accepted.take() else { return Ok(()) };
        // After a failed sync, the copy may have a later commit than its position says.
        if shared.ensure_not_failed().is_err() {
            return Ok(());
        }
        record.file.as_mut().expect("an accepted file is recorded").position = shared.position();
        record.is_mirroring = false;
        if let Some(sample) = sample_of(source) {
            let rows = shared.serving.snapshot()?.digests()?.user_total();
            record.remember(FileState { rows, sample });
            record.needs_wal = false;
        }
        record.save(&shared.options)
    }
}

fn advice_on_lost_rows(version: Version) -> String {
    format!(
        "`syncline restore LOCATION --position {version} --to FILE` gets them back, and the backup keeps that version \
         until you run `syncline backup expire LOCATION --keep-for TIME`"
    )
}

impl PendingRound<'_> {
    fn state(&mut self, evidence: &Evidence) -> Option<FileState> {
        Some(FileState { sample: evidence.sample?, rows: self.copy.present_digests().user_total() })
    }

    fn went_back(&self, origin: &FileOrigin) -> Option<String> {
        let counter = self.report.counters().fallen_since(origin.counters)?;
        Some(format!("is an older file, or {LOST_WAL}: its {counter} has decreased"))
    }

    /// Finds the losses that are too small to change the file's header.
    fn lost_commits(
        &mut self,
        evidence: &Evidence,
        record: &Provenance,
        served: &mut ReadConnection,
    ) -> Result<Option<&'static str>> {
        // This stamp is from after the snapshot, so it shows any write that could explain a difference.
        let source = SourceStamp::at(&self.options.source);
        if record.needs_wal && source.is_unwritten_since(served.standing()?.at) {
            return Ok(Some(
                "has lost its WAL: the file was last written before the copy's last commit",
            ));
        }
        let rows = served.digests()?.user_total();
        let state = self.state(evidence);
        let is_older = state.is_some_and(|it| it.rows != rows && record.states.contains(&it));
        Ok(is_older.then_some("is an older file, which the mirror saw at an earlier start or stop"))
    }

    fn lost_rows(
        &mut self,
        evidence: &Evidence,
        before: &DatabaseDigest,
    ) -> Result<Option<String>> {
        let loss = self.report.loss(before, None, self.copy)?;
        let Some(excess) = self.excess(loss) else { return Ok(None) };
        let after = self.copy.present_digests();
        if after.tables().all(|(name, table)| table.rows == 0 || is_system_table(name)) {
            return Ok(Some("has been emptied".into()));
        }
        Ok(evidence.was_disturbed.then_some(excess))
    }

    /// A purge cannot be told from an old file that was copied over the source and then written.
    fn warn_of_lost_rows(&mut self) -> Result<()> {
        let before = self.shared.serving.snapshot()?.digests()?;
        let loss = self.report.loss(&before, None, self.copy)?;
        if let Some(excess) = self.excess(loss) {
            tracing::warn!(
                database = %self.shared.options.name,
                "the source changed while it was not mirrored, and {excess}. If that was not intended, get the rows \
                 back with `syncline restore LOCATION --position {} --to FILE`",
                self.shared.position().version
            );
        }
        Ok(())
    }

    fn excess(&self, RowLoss { deleted, before }: RowLoss) -> Option<String> {
        let limit = self.options.max_delete;
        limit.exceeded_by(deleted, before).then(|| {
            format!(
                "lacks {deleted} of the copy's {before} rows, more than mirror.max_delete = {limit}"
            )
        })
    }

    fn refuse_unless_equal(&mut self, file: &FileIdentity, why: &str) -> Result<()> {
        if self.keeps_source || self.undoes_nothing()? {
            return Ok(());
        }
        if trusts_command(self.shared) {
            self.source.check_integrity()?;
            return self.follow_replacement(why);
        }
        mark_suspect(&self.shared.options, file, why)?;
        let message =
            format!("the mirror has stopped: its source differs from the copy, and {why}");
        Err(Error::diverged(codes::RESTORED, message).hint(
            "if the copy is right, move the file and its -wal and -shm away, and run `syncline export` to its path. \
             If the file is right, run `syncline resolve --keep source` to make every copy match the file",
        ))
    }

    fn most_rows_lost(&mut self) -> Result<Option<RowLoss>> {
        let before = self.shared.serving.snapshot()?.digests()?;
        let loss = self.report.loss(&before, None, self.copy)?;
        Ok(Some(loss).filter(|loss| 2 * loss.deleted > loss.before))
    }

    fn follow_replacement(&mut self, why: &str) -> Result<()> {
        let (database, file) = (&self.shared.options.name, self.options.source.display());
        let version = self.shared.position().version;
        let Some(RowLoss { deleted, before }) = self.most_rows_lost()? else {
            tracing::info!(%database, "after version {version}, {file} {why}; the backup goes on with that file");
            return Ok(());
        };
        let what = format!(
            "{file} was replaced after version {version}, and lacks {deleted} of its {before} rows"
        );
        let hint = advice_on_lost_rows(version);
        tracing::warn!(%database, "{what}; {hint}");
        lock(&self.shared.backup).versions_to_keep.push(version);
        lock(&MirrorState::of(self.shared).view).lost_rows.get_or_insert((what, hint));
        Ok(())
    }

    /// Whether the served copy has no tables yet, or equals the file.
    fn undoes_nothing(&mut self) -> Result<bool> {
        let mut served = self.shared.serving.snapshot()?;
        let before = served.digests()?;
        if before.tables().all(|(name, _)| is_system_table(name)) {
            return Ok(true);
        }
        // The digest leaves out indexes, views, triggers and settings.
        Ok(self.copy.present_digests().user_total() == before.user_total()
            && self.copy.has_schema_of(served.db)?)
    }
}
