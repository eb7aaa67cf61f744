//! The states of one placed copy. `decision` chooses its next step, and `tender` takes it and reports the outcome here.
//!
//! ```text
//!            a client asks, another node wants it, or there is work
//!   closed ─────────────────────────────────────────────────────────► open ── no longer needed, and in step ──► deleted
//!     ▲    ◄──────────── no node wants it; the leader closes first ───┘
//!     └── dropped: closed, with its files; purged: only its record is left
//! ```
//!
//! *Work* is whatever needs an epoch or a look at the leader: a first epoch, a move, commits that this copy may have
//! missed, the daily recount, or a check of the backup. A node takes on only a few such copies at a time.
//!
//! Closing loses no knowledge. Whatever an open copy has only in memory needs a row here:
//!
//! | state | when the database is idle |
//! | --- | --- |
//! | the clock of locks, a prepared transaction, a conflicting history | it stays open until that has ended |
//! | damage | it stays open until the repair, and the finding is stored |
//! | new writes or an accepted loss that the backup lacks, its maintenance, a `backup --follow` | it stays open |
//! | sessions, feeds, requests that wait for a lock | their handles keep it open |
//! | the backup's position and finding, the number of held entries, the time of the daily recount | stored in its folder |
//! | a follower that lags, a degraded level, a full disk | found again, from the register and the heartbeats |
//! | counters, caches, conflict statistics, the followers' positions | dropped, which costs only time |

pub(super) mod decision;

use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use syncline_base::backoff::Backoff;
use syncline_base::change::member::MemberId;
use syncline_base::error::Error;
use syncline_manager::report::{Activity, CopyReport};
use syncline_protocol::order::grant::EpochRecord;
use syncline_protocol::order::placement::{Existence, Placement};

use super::idle_backup::IdleBackup;
use crate::backup::record::BackupRecord;
use crate::cluster::candidacy::lost_copy;
use crate::cluster::hosted::Hosted;
use crate::database::verdict::{Finding, undone_writes};
use crate::state::corruption::is_sqlite_corruption;
use crate::state::health::State;

pub(super) const FAILED_COPY_HINT: &str =
    "fix the cause that the node's log names; the node tries again";
const CORRUPT_COPY_HINT: &str = "the node tries again, and replaces a corrupt copy once another node \
    has a sound one; if no sound copy is left, run `syncline database drop`, and then \
    `syncline database create --from-backup`";
const DAMAGED_RECORD_HINT: &str = "the rows are kept; if no other node has a copy, \
    `syncline database undrop URL NAME --id ID` at this node writes a new record for the folder NAME@ID";

/// The next step for a copy that has failed. Only a corrupt database file is a reason to give it up.
pub(super) fn hint_for(failure: &Error) -> &str {
    match failure.hint_text() {
        _ if is_sqlite_corruption(failure) => CORRUPT_COPY_HINT,
        "" => FAILED_COPY_HINT,
        hint => hint,
    }
}

const FIRST_RETRY: Duration = Duration::from_secs(2);
const LONGEST_RETRY: Duration = Duration::from_secs(120);

/// Something that waits for storage.
#[derive(Clone)]
pub(super) enum Step {
    Store(Box<EpochRecord>),
    Open(Box<Placement>),
    Recount,
    RequestRestore,
    /// Renames the folder of a corrupt copy, so that a new copy is loaded.
    SetAside,
    Close {
        is_finished: bool,
    },
    /// Closes and deletes a copy that has followed the leader of this term, unless it holds something.
    Retire {
        term: u64,
    },
    Purge,
}

enum Phase {
    Closed(ClosedCopy),
    Open(OpenCopy),
    /// A step is closing it, and clients no longer get it.
    Closing,
}

struct ClosedCopy {
    files: Files,
    /// Why the last step failed.
    failure: Option<Error>,
    /// Since when every attempt to open it has found a corrupt file.
    corrupt_since: Option<Instant>,
}

/// What the folder of a closed copy has besides its record.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Files {
    /// Nothing: the copy is new, or was purged.
    None,
    /// Nothing, because they were set aside. It must open to load new ones.
    ToLoad,
    /// A copy that may have missed commits. It must open to find out.
    Unfinished,
    /// A copy that closed in step with its leader.
    Finished,
}

struct OpenCopy {
    hosted: Arc<Hosted>,
    since: Instant,
    progress: Progress,
    /// Since when a session or a feed has been seen to hold it.
    held_since: Option<Instant>,
    /// Why the last step failed. The copy goes on serving.
    failure: Option<Error>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Progress {
    AtWork,
    /// It has been in step, with nothing left to do.
    Checked,
}

/// Whether held entries keep a copy that is no longer needed from being deleted.
enum Retention {
    None,
    Kept(Error),
    /// Its entries have changed, so it may be retired again. The reason is shown until the next step has succeeded.
    ToReview(Error),
}

/// Whether all nodes of the database have lost its files.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Loss {
    None,
    /// The nodes' reports show it.
    InCluster,
    AtSingleNode,
}

/// What a folder says without its database being opened.
#[derive(Default)]
pub(super) struct Found {
    /// None if it is missing or cannot be read.
    pub stored: Option<EpochRecord>,
    /// Why the folder has no usable record.
    pub record_damage: Option<String>,
    pub id: MemberId,
    pub term: u64,
    pub is_unfinished: bool,
    pub has_data: bool,
    /// It has its record, but no database file.
    pub is_empty: bool,
    pub held: usize,
    pub damage: Option<String>,
    pub backup: Option<BackupRecord>,
    pub recounted: Option<SystemTime>,
}

/// What a step has learnt by closing a copy.
pub(super) struct Closure {
    pub report: CopyReport,
    pub held: usize,
    pub backup: Option<BackupRecord>,
    pub is_finished: bool,
}

pub(super) struct LocalCopy {
    phase: Phase,
    /// The step that is under way. Only a step changes the phase.
    step: Option<Step>,
    retention: Retention,
    loss: Loss,
    pub stored: Option<EpochRecord>,
    /// Why its folder had no usable record at the start. None once a record is stored.
    pub record_damage: Option<String>,
    /// What is reported while it is closed.
    closed: CopyReport,
    /// When a client last asked for it.
    pub asked: Option<Instant>,
    /// Its held entries when it last closed.
    pub held: usize,
    /// Its known damage when it last closed.
    damage: Option<String>,
    pub backup: IdleBackup,
    pub recounted: SystemTime,
    retry_at: Option<Instant>,
    backoff: Backoff,
}

impl Phase {
    fn closed(files: Files) -> Phase {
        Phase::Closed(ClosedCopy { files, failure: None, corrupt_since: None })
    }
}

/// The transitions.
impl LocalCopy {
    pub fn found(found: Found) -> LocalCopy {
        let files = match (found.has_data, found.is_unfinished) {
            (false, false) => Files::None,
            (false, true) => Files::ToLoad,
            (true, true) => Files::Unfinished,
            (true, false) => Files::Finished,
        };
        LocalCopy {
            phase: Phase::closed(files),
            step: None,
            retention: Retention::None,
            loss: Loss::None,
            stored: found.stored,
            record_damage: found.record_damage,
            closed: CopyReport {
                id: found.id,
                term: found.term,
                is_empty: found.is_empty,
                activity: Activity::Closed,
                ..CopyReport::default()
            },
            asked: None,
            held: found.held,
            damage: found.damage,
            backup: IdleBackup::new(found.backup),
            recounted: found.recounted.unwrap_or_else(SystemTime::now),
            retry_at: None,
            backoff: Backoff::new(FIRST_RETRY, LONGEST_RETRY),
        }
    }

    pub fn begin_step(&mut self, step: &Step) {
        assert!(self.step.is_none(), "a copy takes one step at a time");
        let is_possible = match step {
            Step::Store(_) | Step::RequestRestore => true,
            Step::Open(_) | Step::SetAside | Step::Purge => !self.is_open(),
            Step::Recount | Step::Close { .. } | Step::Retire { .. } => self.is_open(),
        };
        assert!(is_possible, "the step does not fit the copy's phase");
        self.step = Some(step.clone());
    }

    pub fn end_step(&mut self, failure: Option<Error>) {
        self.step.take().expect("a step is under way");
        if failure.is_some() {
            self.put_off();
        } else if matches!(self.retention, Retention::ToReview(_)) {
            self.retention = Retention::None;
        }
        match &mut self.phase {
            Phase::Closed(closed) => closed.failure = failure,
            Phase::Open(open) => open.failure = failure,
            Phase::Closing => unreachable!("the step that begins to close a copy also ends that"),
        }
    }

    pub fn opened(&mut self, hosted: Arc<Hosted>) {
        assert!(matches!((&self.step, &self.phase), (Some(Step::Open(_)), Phase::Closed(_))));
        self.phase = Phase::Open(OpenCopy {
            hosted,
            since: Instant::now(),
            progress: Progress::AtWork,
            held_since: None,
            failure: None,
        });
    }

    pub fn found_corrupt(&mut self) {
        assert!(matches!(self.step, Some(Step::Open(_))));
        self.expect_closed().corrupt_since.get_or_insert_with(Instant::now);
    }

    /// Only another attempt to open it can show again that it is corrupt.
    pub fn forget_corruption(&mut self) {
        assert!(matches!(self.step, Some(Step::Open(_) | Step::SetAside)));
        self.expect_closed().corrupt_since = None;
    }

    /// Forgets the files that a step has set aside.
    pub fn start_empty(&mut self) {
        assert!(matches!(self.step, Some(Step::SetAside)));
        let empty = LocalCopy::found(Found { is_unfinished: true, ..Found::default() });
        *self = LocalCopy { asked: self.asked, step: self.step.take(), ..empty };
    }

    pub fn purged(&mut self) {
        assert!(matches!(self.step, Some(Step::Purge)));
        self.expect_closed().files = Files::None;
        self.held = 0;
    }

    /// Takes over the open copy's findings, so that no status misses them while it closes.
    pub fn begin_closing(&mut self) {
        assert!(matches!(self.step, Some(Step::Close { .. } | Step::Retire { .. })));
        if let Some(record) = self.running_backup() {
            self.backup.remember(record);
        }
        let Phase::Open(open) = std::mem::replace(&mut self.phase, Phase::Closing) else {
            unreachable!("only an open copy closes")
        };
        self.damage = open.hosted.database.shared().known_damage();
        self.held = open.hosted.database.shared().undone_count() as usize;
    }

    pub fn end_closing(&mut self, closure: Closure) {
        assert!(matches!(self.phase, Phase::Closing));
        self.closed = closure.report;
        self.held = closure.held;
        // The entries that have kept it may have turned out to be unacknowledged.
        if self.held == 0 {
            self.review_retention();
        }
        self.backup.closed(closure.backup, closure.report.term);
        if closure.is_finished {
            self.phase = Phase::closed(Files::Finished);
        } else {
            self.phase = Phase::closed(Files::Unfinished);
            self.put_off();
        }
    }

    /// It is no longer needed, but must not be deleted.
    pub fn keep(&mut self, reason: Error) {
        assert!(matches!(self.step, Some(Step::Retire { .. })));
        self.retention = Retention::Kept(reason);
    }

    pub fn review_retention(&mut self) {
        self.retention = match std::mem::replace(&mut self.retention, Retention::None) {
            Retention::Kept(reason) | Retention::ToReview(reason) => Retention::ToReview(reason),
            Retention::None => Retention::None,
        };
    }

    /// Puts off the next attempt, for longer each time.
    fn put_off(&mut self) {
        self.retry_at = Some(Instant::now() + self.backoff.next_pause());
    }

    fn expect_closed(&mut self) -> &mut ClosedCopy {
        let Phase::Closed(closed) = &mut self.phase else { unreachable!("the copy is closed") };
        closed
    }
}

/// What follows from the state.
impl LocalCopy {
    fn as_closed(&self) -> Option<&ClosedCopy> {
        match &self.phase {
            Phase::Closed(closed) => Some(closed),
            Phase::Open(_) | Phase::Closing => None,
        }
    }

    pub fn hosted(&self) -> Option<&Arc<Hosted>> {
        match &self.phase {
            Phase::Open(open) => Some(&open.hosted),
            Phase::Closed(_) | Phase::Closing => None,
        }
    }

    pub fn is_open(&self) -> bool {
        self.hosted().is_some()
    }

    pub fn is_busy(&self) -> bool {
        self.step.is_some()
    }

    pub fn has_data(&self) -> bool {
        self.as_closed().is_none_or(|it| matches!(it.files, Files::Unfinished | Files::Finished))
    }

    pub fn is_unfinished(&self) -> bool {
        self.as_closed().is_none_or(|it| matches!(it.files, Files::Unfinished | Files::ToLoad))
    }

    fn is_kept(&self) -> bool {
        matches!(self.retention, Retention::Kept(_))
    }

    fn failure_while_closed(&self) -> Option<&Error> {
        self.as_closed()?.failure.as_ref()
    }

    pub fn has_failed(&self) -> bool {
        self.failure_while_closed().is_some()
    }

    /// Why the last step failed, or why it cannot be deleted.
    pub fn obstacle(&self) -> Option<&Error> {
        let failure = match &self.phase {
            Phase::Closed(closed) => closed.failure.as_ref(),
            Phase::Open(open) => open.failure.as_ref(),
            Phase::Closing => None,
        };
        failure.or(match &self.retention {
            Retention::Kept(reason) | Retention::ToReview(reason) => Some(reason),
            Retention::None => None,
        })
    }

    /// Whether it counts against the copies that may be open for work.
    pub fn is_at_work(&self) -> bool {
        let has_work = match &self.phase {
            Phase::Open(open) => open.progress == Progress::AtWork,
            Phase::Closed(_) | Phase::Closing => self.is_busy(),
        };
        has_work && self.asked.is_none()
    }

    pub fn may_retry(&self, now: Instant) -> bool {
        self.retry_at.is_none_or(|at| now >= at)
    }

    fn corrupt_since(&self) -> Option<Instant> {
        self.as_closed()?.corrupt_since
    }

    pub fn stored_placement(&self) -> Option<&Placement> {
        self.stored.as_ref()?.placement.as_ref()
    }

    pub fn unrecorded_report(&self) -> CopyReport {
        let serial = self.stored_placement().map_or(0, |placement| placement.serial);
        CopyReport { activity: Activity::Unrecorded(serial), ..self.closed }
    }

    /// What a copy that is not open reports. A purged one is none any more.
    pub fn closed_report(&self) -> Option<CopyReport> {
        let activity = match self.stored_placement().map(|placement| placement.existence) {
            Some(Existence::Purged) if !self.has_data() => return None,
            Some(Existence::Dropped(_) | Existence::Purged) => Activity::Dropped,
            _ if self.has_failed() => Activity::Failed,
            _ => Activity::Closed,
        };
        // The other copies must open to show that they are sound.
        let is_wanted = activity == Activity::Failed && self.awaits_replacement();
        Some(CopyReport { activity, is_wanted, is_damaged: self.damage.is_some(), ..self.closed })
    }

    /// No other copy has this one's held entries, so those need an operator.
    pub fn awaits_replacement(&self) -> bool {
        self.corrupt_since().is_some() && self.held == 0
    }

    fn running_backup(&self) -> Option<BackupRecord> {
        self.hosted()?.database.backup_record()
    }

    /// None unless this node leads the database or led it last, and has a backup location.
    pub fn backup_record(&self) -> Option<BackupRecord> {
        self.running_backup().or_else(|| self.backup.record().cloned())
    }

    /// Also none without a known restore point, or with a finding: the location may hold another history.
    pub fn backup_age(&self) -> Option<Duration> {
        self.backup_record().filter(|record| record.finding.is_none())?.age()
    }

    /// The findings that outlast closing. For a copy in use, only those that its own verdict does not show yet.
    pub fn lasting_findings(&self, is_in_use: bool) -> Vec<Finding> {
        let mut findings = Vec::new();
        let damage = match self.hosted() {
            Some(_) if is_in_use => None,
            Some(hosted) => hosted.database.shared().known_damage(),
            None => self.damage.clone(),
        };
        let verify = "run `syncline verify --database NAME` at that node";
        findings
            .extend(damage.map(|what| Finding::new(State::SourceDamaged.as_str(), what, verify)));
        if let Some(error) = self.failure_while_closed() {
            let what =
                format!("this node's copy has failed: {} ({})", error.message(), error.code());
            findings.push(Finding::new(State::Failed.as_str(), what, hint_for(error)));
        }
        if let Some(why) = &self.record_damage {
            let what = format!("this node's copy is not served, because {why}");
            findings.push(Finding::new(Finding::COPY_UNRECORDED, what, DAMAGED_RECORD_HINT));
        }
        findings.extend((self.loss == Loss::AtSingleNode).then(lost_copy));
        findings.extend(match self.hosted() {
            Some(_) if is_in_use => None,
            Some(hosted) => undone_writes(hosted.database.shared().undone_count()),
            None => undone_writes(self.held as u64),
        });
        findings.extend(match self.running_backup() {
            // There is nothing to back up.
            _ if self.loss != Loss::None => None,
            Some(_) if is_in_use => None,
            Some(running) => running.finding,
            None => self.backup.record().and_then(|record| record.finding.clone()),
        });
        findings
    }
}

#[cfg(test)]
mod tests {
    use syncline_base::codes;

    use super::*;

    #[test]
    fn only_a_corrupt_database_file_is_a_reason_to_drop() {
        assert!(hint_for(&Error::corrupt(codes::SQLITE_CORRUPT, "")).contains("database drop"));
        let failure = Error::storage(codes::MEMBER_FILE_FAILED, "");
        assert!(!hint_for(&failure).contains("drop"));
        let quoting = Error::storage(codes::COPY_FAILED, "databases/SQLITE_CORRUPT@1 is read-only");
        assert!(!hint_for(&quoting).contains("drop"));
        assert_eq!(hint_for(&failure.hint("move it away")), "move it away");
    }
}
