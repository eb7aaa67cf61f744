//! One source, from round to round: whether its file is open, and what is known of it.
//!
//! ```text
//! has_news ─► open ─► round ─► (the copy commits) ─► confirm ─► has_lingered ─► close_unless_in_use
//!                                                       └─► let_go
//! ```

use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, Weak};
use std::time::{Duration, Instant};

use syncline_base::change::{DatabaseDigest, ObjectKind};
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_base::sqlite_format::sql::stored_columns;
use syncline_base::sqlite_format::{FileCounters, FileHeader};

use super::checks::SourceStamp;
use super::evidence::Evidence;
use super::failure::{RoundError, damaged_source, explain};
use super::file::{Closed, Condition, LastPages, SourceFile};
use super::index::SourceIndex;
use super::index_checks::IndexChecks;
use super::index_mark::IndexMark;
use super::large_values::LargeUpdates;
use super::openers::Openers;
use super::page_set::PageSet;
use super::recount::{self, Mismatch};
use super::removal::RemovalWatch;
use super::round::{Baseline, RoundOptions, RowLoss, encoding_of};
use super::schema_pages::SchemaPages;
use super::snapshot::{Progress, SourceConnection, interrupted};
use super::wal::{WalMark, WalTail};
use crate::sqlite::left_out::RECOMPUTED;
use crate::sqlite::mirror::notes::MirrorForm;
use crate::sqlite::mirror::plan::{Plan, Unfit};
use crate::sqlite::{Db, SqliteStore};
use crate::{Encoding, Source};

/// Why a round reads every page.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ScanCause {
    Start,
    Reopen,
    /// Frames were overwritten or truncated before they were read.
    WalLost,
    /// A recount has found a difference.
    Recount,
    /// The round before was not committed.
    Retry,
}

impl ScanCause {
    pub const ALL: [ScanCause; 5] =
        [Self::Start, Self::Reopen, Self::WalLost, Self::Recount, Self::Retry];

    pub fn as_str(self) -> &'static str {
        match self {
            Self::Start => "start",
            Self::Reopen => "reopen",
            Self::WalLost => "wal-lost",
            Self::Recount => "recount",
            Self::Retry => "retry",
        }
    }
}

/// A round that the copy has yet to commit.
pub struct RoundReport {
    pub scan: Option<ScanCause>,
    /// Every commit of the source before this moment is in the snapshot.
    pub began: Instant,
    pub held_snapshot: Duration,
    /// Set if the file was opened since the last confirmed round.
    pub evidence: Option<Evidence>,
    /// The end of the WAL in the snapshot.
    pub wal: Option<WalMark>,
    baseline: Box<Baseline>,
}

impl RoundReport {
    pub fn counters(&self) -> FileCounters {
        self.baseline.header.counters
    }

    /// The name of each object of the schema that an export would lack or simplify, with the reason.
    pub fn inexact_schema(&self) -> Vec<(String, String)> {
        self.baseline.inexact_schema()
    }

    pub fn loss(
        &self,
        before: &DatabaseDigest,
        old: Option<Db>,
        copy: &mut SqliteStore,
    ) -> Result<RowLoss> {
        self.baseline.loss(before, old, copy)
    }
}

pub struct SourceWatch {
    path: PathBuf,
    exclude: Vec<String>,
    /// The names in `exclude` that the last schema lacked.
    unknown_excludes: Vec<String>,
    progress: Arc<Progress>,
    file: Option<SourceFile>,
    /// The source before the last attempt to open it.
    pub opened_as: SourceStamp,
    /// How the file was closed last.
    closed: Closed,
    /// Of the closed file. Together they can spare the next round a scan.
    last_pages: Option<LastPages>,
    removal: Option<RemovalWatch>,
    /// Set once the file has been open since the machine started, so that a `-shm` in use is valid even without locks.
    pub trusts_index: bool,
    /// A round takes it, and only its confirmation gives it back.
    baseline: Option<Box<Baseline>>,
    /// Set while the file may have changed in ways that no WAL has shown.
    doubt: Option<ScanCause>,
    evidence: Option<Evidence>,
    unfit: Unfit,
    /// As of the baseline's plan.
    schema_pages: SchemaPages,
    indexes: IndexChecks,
    /// The form that the next round gives the copy.
    pub form: MirrorForm,
    encoding: Encoding,
}

impl Drop for SourceWatch {
    fn drop(&mut self) {
        self.close();
    }
}

impl SourceWatch {
    pub fn new(path: &Path, exclude: &[String], progress: Arc<Progress>) -> SourceWatch {
        SourceWatch {
            path: path.to_owned(),
            exclude: exclude.to_vec(),
            unknown_excludes: Vec::new(),
            progress,
            file: None,
            opened_as: SourceStamp::at(path),
            closed: Closed::Unknown,
            last_pages: None,
            removal: None,
            trusts_index: false,
            baseline: None,
            doubt: Some(ScanCause::Start),
            evidence: None,
            unfit: Unfit::new(),
            schema_pages: SchemaPages::default(),
            indexes: IndexChecks::default(),
            form: MirrorForm::Originals,
            encoding: Encoding::Utf8,
        }
    }

    /// Prepares for [`let_go`](Self::let_go): a file that nobody has written since its close is reopened without a scan.
    pub fn follow_closes(&mut self) {
        self.removal = RemovalWatch::new();
    }

    /// The copy's form, unless the next round may find another file than the one that the copy equals.
    pub fn settled_form(&self) -> Option<MirrorForm> {
        self.baseline.as_ref().filter(|_| self.doubt.is_none()).map(|it| it.plan.form)
    }

    pub fn is_open(&self) -> bool {
        self.file.is_some()
    }

    /// The source's, as of the last round that was tried.
    pub fn encoding(&self) -> Encoding {
        self.encoding
    }

    /// The bytes of the WAL, and those among them that wait for a checkpoint.
    pub fn wal_sizes(&self) -> (u64, u64) {
        let Some(file) = &self.file else { return (SourceStamp::at(&self.path).wal_bytes(), 0) };
        let tail = file.tail();
        (tail.wal.metadata().map_or(0, |wal| wal.len()), tail.backlog_bytes())
    }

    /// Take it before the look or the round that it is to vouch for. None while the file is closed.
    pub fn index_mark(&mut self) -> Option<IndexMark> {
        self.file.as_mut()?.index_mark()
    }

    /// Whether the source may differ from the last confirmed round. Closes a file that was replaced.
    pub fn has_news(&mut self) -> bool {
        if self.file.as_mut().is_some_and(|file| file.inspect() != Condition::Intact) {
            self.close();
        }
        let is_unsettled = self.settled_form() != Some(self.form) || self.indexes.needs_round();
        let Some(file) = &self.file else { return is_unsettled || !self.is_as_closed() };
        let has_commits = file.tail().poll();
        is_unsettled || has_commits
    }

    fn is_as_closed(&mut self) -> bool {
        let now = SourceStamp::at(&self.path);
        if let Closed::Complete(stamp) = self.closed {
            return stamp == now;
        }
        let lacks_nothing = self.last_pages.as_ref().is_some_and(|last| {
            last.pages.is_empty() && now.file.is_some_and(|file| file.inode == last.file)
        });
        lacks_nothing && now.wal.is_none() && self.is_unchanged_since_removal()
    }

    fn is_unchanged_since_removal(&mut self) -> bool {
        self.removal.as_mut().is_some_and(RemovalWatch::is_file_unchanged)
    }

    /// Opens the file unless it is open. Returns its WAL, which another thread should poll during a long round.
    pub fn open(&mut self) -> Result<Weak<Mutex<WalTail>>> {
        if let Some(removal) = &mut self.removal {
            removal.read_events();
        }
        if let Some(file) = &mut self.file
            && file.reconnect()
        {
            return Ok(Arc::downgrade(&file.tail));
        }
        self.close();
        self.opened_as = SourceStamp::at(&self.path);
        let was_used = !self.is_as_closed();
        let former_wal = match &self.closed {
            Closed::Replaced(wal) => Some(wal),
            _ => None,
        };
        let opened =
            SourceFile::open(&self.path, former_wal, self.trusts_index, self.progress.clone());
        let (mut file, evidence) = opened.map_err(|error| explain(&self.path, error))?;
        if !self.continue_last_wal(&file) {
            self.evidence = Some(evidence.including(self.evidence.take()));
            self.doubt.get_or_insert(ScanCause::Reopen);
        }
        if let Some(removal) = &mut self.removal {
            removal.watch(&file.claim.path);
        }
        if was_used {
            file.used_at = Some(Instant::now());
        }
        self.closed = Closed::Unknown;
        Ok(Arc::downgrade(&self.file.insert(file).tail))
    }

    /// Returns whether the removed WAL and the present one show all changes, as if the file had stayed open.
    fn continue_last_wal(&mut self, file: &SourceFile) -> bool {
        let Some(last) = self.last_pages.take().filter(|last| last.file == file.claim.inode) else {
            return false;
        };
        // After a failed round, the file must be judged again.
        if self.baseline.is_none() {
            return false;
        }
        // The frames come first. If no checkpoint has run by their end, none of them was overwritten.
        file.tail().continue_from(last.pages);
        self.is_unchanged_since_removal()
    }

    /// It also ends a recount.
    pub fn close(&mut self) {
        if let Some(file) = self.file.take() {
            (self.closed, self.last_pages) = file.close();
        }
    }

    /// Keeps the file open if a process has just opened it. Once that process lost its locks, the mirror could not
    /// return.
    pub fn close_unless_in_use(&mut self) {
        let Some(file) = self.file.as_mut().filter(|file| file.is_connected()) else {
            return self.close();
        };
        match file.lock_for_close() {
            Openers::Others => file.used_at = Some(Instant::now()),
            Openers::OnlyUs | Openers::Unknown => self.close(),
        }
    }

    /// Leaves the WAL to the application's own close, if the application has the file open. The next round reconnects.
    pub fn disconnect(&mut self) {
        if let Some(file) = &mut self.file {
            file.disconnect();
        }
    }

    /// Disconnects, or else closes the file as its last opener. A recount keeps its connection.
    pub fn let_go(&mut self) {
        if self.has_lingered(Duration::ZERO) {
            self.close_unless_in_use();
        }
        self.disconnect();
    }

    /// Who has the source open now. An application can reopen a closed file without waking the mirror.
    pub fn openers(&self) -> Openers {
        self.file.as_ref().map_or_else(|| Openers::of_closed(&self.path), SourceFile::openers)
    }

    /// Fails unless the open file passes `integrity_check`, as far as that works without the application's functions.
    pub fn check_integrity(&mut self) -> Result<()> {
        let file = self.file.as_mut().expect("the file is open");
        let findings =
            file.connection().integrity_findings().map_err(|error| explain(&self.path, error))?;
        findings.map_or(Ok(()), |why| Err(damaged_source(&self.path, &why)))
    }

    /// Whether the last confirmed round has found a table. None if that is not known.
    pub fn has_tables(&self) -> Option<bool> {
        self.baseline.as_ref().map(|baseline| !baseline.plan.source.is_empty())
    }

    /// Why the mirror cannot find out whether another process has the open file in use.
    pub fn lease_error(&self) -> Option<String> {
        self.file.as_ref()?.lease_error.clone()
    }

    /// Whether the file is open, and should be closed: as a rule, because no other process has used it for so long.
    pub fn has_lingered(&mut self, linger: Duration) -> bool {
        let Some(file) = &mut self.file else { return false };
        let is_unused = file.used_at.is_none_or(|at| at.elapsed() >= linger);
        // If this process died now, the application would lose commits that its own close would have saved.
        let is_urgent = file.tail().is_unrecoverable;
        (is_urgent || (is_unused && file.recount.is_none())) && file.is_alone()
    }

    /// Makes the open unit of `copy` equal to a new snapshot. The file must be open.
    pub fn round(
        &mut self,
        copy: &mut SqliteStore,
        options: RoundOptions,
    ) -> Result<RoundReport, RoundError> {
        let mut file = self.file.take().expect("the file is open");
        // After a panic, too, the file must be closed by `close`, which saves the commits that a recovery would lose.
        let round = catch_unwind(AssertUnwindSafe(|| self.round_in(&mut file, copy, options)));
        let ended = file.connection().end();
        self.file = Some(file);
        let round = round.unwrap_or_else(|panic| resume_unwind(panic));
        match ended.map_err(RoundError::Source).and(round) {
            Err(RoundError::Source(error)) => Err(explain(&self.path, error).into()),
            round => round,
        }
    }

    fn round_in(
        &mut self,
        file: &mut SourceFile,
        copy: &mut SqliteStore,
        options: RoundOptions,
    ) -> Result<RoundReport, RoundError> {
        let former = self.baseline.take();
        let began = Instant::now();
        let (header, written) = file.begin_snapshot()?;
        let wal = file.tail().mark();
        self.encoding = encoding_of(&header);

        let former = former.filter(|it| {
            !options.fills
                && it.header.usable == header.usable
                && encoding_of(&it.header) == self.encoding
        });
        let has_map = former.is_some();
        if !has_map {
            let is_ready = options.fills || copy.was_mirrored();
            if !is_ready || copy.encoding().map_err(RoundError::Copy)? != self.encoding {
                return Err(RoundError::NeedsFill);
            }
        }
        let scan = match self.doubt {
            None if !has_map => Some(ScanCause::Retry),
            None if written.is_none() => Some(ScanCause::WalLost),
            doubt => doubt,
        };

        let written = written.filter(|_| scan.is_none());
        if written.as_ref().is_none_or(|pages| !pages.is_empty()) {
            self.indexes.note_changed_source();
        }

        let mut baseline =
            self.baseline_for(file.connection(), header, written.as_ref(), former)?;
        let copied = baseline.copy_rows(file.connection(), written, copy);
        copied.map_err(|error| self.learn_from(error, &baseline, has_map))?;
        baseline.recorder.record_file(&self.path, &header, copy).map_err(RoundError::of_copy)?;
        self.indexes.run_due(file.connection(), copy)?;
        self.end_snapshot(file, &baseline, copy, options)?;
        let held_snapshot = began.elapsed();
        baseline.complete(copy).map_err(|error| self.learn_from(error, &baseline, has_map))?;
        self.indexes.store(copy).map_err(RoundError::of_copy)?;
        Ok(RoundReport {
            scan,
            began,
            held_snapshot,
            evidence: self.evidence.clone(),
            wal,
            baseline,
        })
    }

    fn baseline_for(
        &mut self,
        snapshot: &mut SourceConnection,
        header: FileHeader,
        written: Option<&PageSet>,
        former: Option<Box<Baseline>>,
    ) -> Result<Box<Baseline>> {
        let Some(mut baseline) = former else {
            return Baseline::new(header, self.read_plan(snapshot, &header)?).map(Box::new);
        };
        // Another file can have the same cookie.
        if baseline.plan.form != self.form
            || baseline.header.cookie != header.cookie
            || self.doubt.is_some()
            || self.schema_pages.have_changed(snapshot, written)?
        {
            baseline.set_plan(self.read_plan(snapshot, &header)?);
        }
        baseline.header = header;
        Ok(baseline)
    }

    fn read_plan(&mut self, snapshot: &mut SourceConnection, header: &FileHeader) -> Result<Plan> {
        snapshot.forget_schema()?;
        let plan = Plan::of(snapshot.db, &self.exclude, &self.unfit, self.form)?;
        self.warn_of_unknown_excludes(&plan);
        self.schema_pages = SchemaPages::read(snapshot, header)?;
        self.indexes.set_indexes(SourceIndex::list(snapshot.db, header.usable, &plan)?);
        Ok(plan)
    }

    /// An unknown name is not an error, because the application may create the table later.
    fn warn_of_unknown_excludes(&mut self, plan: &Plan) {
        let reported = std::mem::take(&mut self.unknown_excludes);
        for name in &self.exclude {
            if plan.source.iter().any(|entry| entry.object.table.eq_ignore_ascii_case(name)) {
                continue;
            }
            self.unknown_excludes.push(name.clone());
            if !reported.contains(name) {
                let path = self.path.display();
                tracing::warn!("mirror.exclude names the table {name}, which {path} does not have");
            }
        }
    }

    fn end_snapshot(
        &self,
        file: &mut SourceFile,
        baseline: &Baseline,
        copy: &mut SqliteStore,
        options: RoundOptions,
    ) -> Result<()> {
        // No lock keeps `cp` out, so the pages may have been those of two files.
        if file.inspect() != Condition::Intact {
            let message = format!("{} was replaced while it was read", self.path.display());
            return Err(
                Error::unavailable(codes::SOURCE_REPLACED, message).hint("the mirror tries again")
            );
        }
        if !options.recounts {
            return file.connection().end();
        }
        let mut tables = Vec::new();
        for tree in baseline.trees.values() {
            let digest =
                copy.present_digest(&tree.definition.name).expect("the copy has the table");
            tables.push((tree.decoder.clone(), digest));
        }
        file.recount =
            Some(recount::start(file.take_snapshot()?, tables, self.indexes.for_recount())?);
        Ok(())
    }

    /// A refusal may be the map's fault. If it comes again without one, the object is mirrored in a plainer form.
    fn learn_from(&mut self, error: RoundError, baseline: &Baseline, had_map: bool) -> RoundError {
        let RoundError::Refused { kind, name, why } = &error else { return error };
        if had_map {
            return error;
        }
        let mut objects = baseline.plan.source.iter().map(|entry| &entry.object);
        match objects.find(|object| object.kind == *kind && object.name == *name) {
            Some(object) if !self.unfit.contains_key(object) => {
                self.unfit.insert(object.clone(), why.clone());
                error
            }
            _ => damaged_source(&self.path, why).into(),
        }
    }

    /// The copy has committed the round.
    pub fn confirm(&mut self, round: RoundReport) {
        self.baseline = Some(round.baseline);
        self.doubt = None;
        self.evidence = None;
        self.file.as_mut().expect("the file is open").is_wal_trusted = true;
    }

    /// Makes the next round compare the indexes that may have changed. Returns whether that round is needed.
    pub fn demand_index_check(&mut self) -> bool {
        self.indexes.demand();
        self.indexes.needs_round()
    }

    pub fn is_recounting(&self) -> bool {
        self.file.as_ref().is_some_and(|file| file.recount.is_some())
    }

    /// Once the recount has ended: a line for each table that differs. The next round compares all their rows.
    pub fn finished_recount(&mut self) -> Option<Result<Vec<String>>> {
        let mut recount = self.file.as_mut()?.recount.take_if(|it| it.is_finished())?;
        let (mismatches, indexes) = match recount.join().unwrap_or_else(|| Err(interrupted())) {
            Ok(outcome) => outcome,
            Err(error) => {
                self.baseline = None;
                return Some(Err(explain(&self.path, error)));
            }
        };
        self.indexes.accept_recount(indexes);
        let mut findings = Vec::new();
        for Mismatch { table, source, copy } in mismatches {
            self.doubt = Some(ScanCause::Recount);
            if let Some(baseline) = &mut self.baseline {
                baseline.forget_trees(|tree| tree.definition.name == table);
            }
            findings.push(format!(
                "table {table}: the source has row count {} and digest {}, but the copy has {} and {}",
                source.rows, source.digest, copy.rows, copy.digest
            ));
        }
        Some(Ok(findings))
    }

    /// The name of each object that is not mirrored exactly, with the reason.
    pub fn inexact_objects(&self) -> Vec<(String, String)> {
        let Some(baseline) = &self.baseline else { return Vec::new() };
        let mut inexact = baseline.inexact_schema();
        inexact.extend(baseline.recorder.inexact_tables());
        inexact.extend_from_slice(self.indexes.stored_findings());
        inexact
    }

    /// Each table whose STORED columns the copies compute, with the reason. `until` says what would end that.
    pub fn recomputed_tables(&self, until: &str) -> Vec<(String, String)> {
        let plan = self.baseline.as_ref().map(|it| &it.plan);
        let Some(plan) = plan.filter(|it| it.form == MirrorForm::Computed) else {
            return Vec::new();
        };
        let tables = plan.tables.iter().map(|(entry, _)| &entry.object);
        tables
            .filter(|table| !stored_columns(&table.sql).is_empty())
            .filter(|table| plan.omissions.iter().all(|it| it.object != **table))
            .map(|table| (table.name.clone(), format!("{RECOMPUTED} until {until}")))
            .collect()
    }

    /// The tables whose large rows are stored again and again.
    pub fn large_updates(&self) -> Vec<(String, LargeUpdates)> {
        let trees = self.baseline.iter().flat_map(|baseline| baseline.trees.values());
        let notable = trees.filter(|tree| tree.large_updates.is_notable());
        notable.map(|tree| (tree.definition.name.clone(), tree.large_updates)).collect()
    }

    pub fn excluded_tables(&self) -> Vec<String> {
        let omissions = self.baseline.iter().flat_map(|baseline| &baseline.plan.omissions);
        let tables = omissions.filter(|it| it.is_excluded() && it.object.kind == ObjectKind::Table);
        tables.map(|it| it.object.name.clone()).collect()
    }
}
