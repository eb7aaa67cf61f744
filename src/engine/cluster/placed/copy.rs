//! What is next for one placed copy. It decides, and `tender` acts.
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

use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use super::folder::Found;
use super::idle_backup::IdleBackup;
use crate::backoff::Backoff;
use crate::engine::backup::record::{BackupDuty, BackupRecord};
use crate::engine::cluster::candidacy::copy_lost;
use crate::engine::cluster::hosted::{Demand, Hosted};
use crate::engine::cluster::manager::duty::ElectionInput;
use crate::engine::cluster::manager::report::{Activity, CopyReport};
use crate::engine::database::verdict::{Finding, Grade};
use crate::engine::state::health::State;
use crate::error::Error;
use crate::protocol::order::grant::EpochRecord;
use crate::protocol::order::placement::{Existence, Placement};

pub(super) const FAILED_COPY_HINT: &str = "the node tries again, and replaces a corrupt copy once another node \
    has a sound one; if no sound copy is left, run `syncline database drop`, and then \
    `syncline database create --from-backup`";

const RECOUNT_EVERY: Duration = Duration::from_secs(24 * 3600);

/// Work that does not advance is put off after so many leases.
const WORK_LEASES: u32 = 15;
/// So long after opening, a missing leader is no problem yet.
const OPENING_LEASES: u32 = 3;
const FIRST_RETRY: Duration = Duration::from_secs(2);
const LONGEST_RETRY: Duration = Duration::from_secs(120);

/// Something that waits for storage.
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

/// What the decision rests on.
pub(super) struct Surroundings<'a> {
    pub input: ElectionInput<'a>,
    pub placement: &'a Placement,
    pub lease: Duration,
    pub close_after: Duration,
    pub is_alone: bool,
    pub has_backup: bool,
    pub restores_lost: bool,
    /// Few enough other copies are open for work.
    pub may_begin_work: bool,
}

pub(super) struct OpenCopy {
    pub hosted: Arc<Hosted>,
    since: Instant,
    /// It has been in step, with nothing left to do.
    is_checked: bool,
    /// Since when a session or a feed has been seen to hold it.
    held_since: Option<Instant>,
}

pub(super) struct LocalCopy {
    pub stored: Option<EpochRecord>,
    pub open: Option<OpenCopy>,
    /// What is reported while it is closed.
    pub closed: CopyReport,
    /// A step is under way.
    pub is_busy: bool,
    /// When a client last asked for it.
    pub asked: Option<Instant>,
    pub is_unfinished: bool,
    pub has_data: bool,
    /// Its held entries when it last closed.
    pub held: usize,
    /// Its known damage when it last closed.
    pub damage: Option<String>,
    pub backup: IdleBackup,
    pub recounted: SystemTime,
    /// Why the last step failed, or why it cannot be deleted.
    pub obstacle: Option<Error>,
    /// It is no longer needed, but has held entries.
    pub is_kept: bool,
    pub has_failed: bool,
    /// Since when every attempt to open it has found a corrupt file.
    pub corrupt_since: Option<Instant>,
    /// All nodes of the database have lost its files.
    is_lost: bool,
    /// A single node has lost the files. In a cluster, the reports show that.
    is_lost_alone: bool,
    retry_at: Option<Instant>,
    backoff: Backoff,
}

impl LocalCopy {
    pub fn found(found: Found) -> LocalCopy {
        let Found {
            stored,
            id,
            term,
            is_unfinished,
            has_data,
            is_empty,
            held,
            damage,
            backup,
            recounted,
        } = found;
        LocalCopy {
            stored,
            open: None,
            closed: CopyReport {
                id,
                term,
                is_empty,
                activity: Activity::Closed,
                ..CopyReport::default()
            },
            is_busy: false,
            asked: None,
            is_unfinished,
            has_data,
            held,
            damage,
            backup: IdleBackup::new(backup),
            recounted: recounted.unwrap_or_else(SystemTime::now),
            obstacle: None,
            is_kept: false,
            has_failed: false,
            corrupt_since: None,
            is_lost: false,
            is_lost_alone: false,
            retry_at: None,
            backoff: Backoff::new(FIRST_RETRY, LONGEST_RETRY),
        }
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
            Some(Existence::Purged) if !self.has_data => return None,
            Some(Existence::Dropped(_) | Existence::Purged) => Activity::Dropped,
            _ if self.has_failed => Activity::Failed,
            _ => Activity::Closed,
        };
        // The other copies must open to show that they are sound.
        let is_wanted = activity == Activity::Failed && self.awaits_replacement();
        Some(CopyReport { activity, is_wanted, is_damaged: self.damage.is_some(), ..self.closed })
    }

    /// No other copy has this one's held entries, so those need an operator.
    pub fn awaits_replacement(&self) -> bool {
        self.corrupt_since.is_some() && self.held == 0
    }

    /// Another node's report can be a lease old, and whatever damaged this copy may have damaged that node's copy too.
    /// After a lease, every report is newer than the damage.
    fn may_set_aside(&self, around: &Surroundings<'_>) -> bool {
        self.awaits_replacement()
            && self.corrupt_since.is_some_and(|since| since.elapsed() >= around.lease)
            && !around.placement.is_dropped()
            && has_sound_copy_elsewhere(&around.input)
    }

    /// Forgets the files that a step has set aside.
    pub fn start_empty(&mut self) {
        let empty = LocalCopy::found(Found { is_unfinished: true, ..Found::default() });
        *self = LocalCopy { asked: self.asked, is_busy: self.is_busy, ..empty };
    }

    fn running_backup(&self) -> Option<BackupRecord> {
        self.open.as_ref()?.hosted.database.backup_record()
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
        let damage = match &self.open {
            Some(_) if is_in_use => None,
            Some(open) => open.hosted.database.shared().known_damage(),
            None => self.damage.clone(),
        };
        findings.extend(damage.map(|what| Finding {
            code: State::SourceDamaged.as_str().into(),
            grade: Grade::Degraded,
            what,
            hint: "run `syncline verify --database NAME` at that node".into(),
        }));
        findings.extend(self.obstacle.as_ref().filter(|_| self.has_failed).map(|error| Finding {
            code: State::Failed.as_str().into(),
            grade: Grade::Degraded,
            what: format!("this node's copy has failed: {} ({})", error.message(), error.code()),
            hint: FAILED_COPY_HINT.into(),
        }));
        findings.extend(self.is_lost_alone.then(copy_lost).map(|error| Finding {
            code: State::Failed.as_str().into(),
            grade: Grade::Degraded,
            what: format!("{} ({})", error.message(), error.code()),
            hint: error.hint_text().into(),
        }));
        findings.extend(match self.running_backup() {
            // There is nothing to back up.
            _ if self.is_lost => None,
            Some(_) if is_in_use => None,
            Some(running) => running.finding,
            None => self.backup.record().and_then(|record| record.finding.clone()),
        });
        findings
    }

    fn is_responsible_for_backup(&self, around: &Surroundings<'_>) -> bool {
        let input = around.input;
        let has_led = match &input.record.complete {
            Some(last) => last.leader.name == input.nodes[0].contact.name,
            None => around.is_alone && self.has_data,
        };
        around.has_backup && has_led && around.placement.existence == Existence::Live
    }

    pub fn opened(&mut self, hosted: Arc<Hosted>) {
        let since = Instant::now();
        self.open = Some(OpenCopy { hosted, since, is_checked: false, held_since: None });
        self.is_unfinished = true;
        self.has_data = true;
    }

    /// Takes over the open copy's findings, so that no status misses them while it closes.
    pub fn begin_closing(&mut self) {
        if let Some(record) = self.running_backup() {
            self.backup.remember(record);
        }
        self.damage = self.open.take().and_then(|it| it.hosted.database.shared().known_damage());
    }

    /// Puts off the next attempt, for longer each time.
    pub fn put_off(&mut self) {
        self.retry_at = Some(Instant::now() + self.backoff.next_pause());
    }

    /// Whether it counts against the copies that may be open for work.
    pub fn is_at_work(&self) -> bool {
        self.asked.is_none() && self.open.as_ref().map_or(self.is_busy, |open| !open.is_checked)
    }

    pub fn may_retry(&self) -> bool {
        self.retry_at.is_none_or(|at| Instant::now() >= at)
    }

    fn is_recount_due(&self) -> bool {
        self.has_data && self.recounted.elapsed().is_ok_and(|since| since >= RECOUNT_EVERY)
    }

    pub fn next_step(&mut self, around: &Surroundings<'_>) -> Option<Step> {
        assert!(!self.is_busy, "a copy takes one step at a time");
        let Surroundings { input, placement, .. } = around;
        if self.asked.is_some_and(|asked| asked.elapsed() >= around.close_after) {
            self.asked = None;
        }
        self.backup.set_responsible(self.is_responsible_for_backup(around), self.open.is_some());
        self.is_lost = input.is_lost();
        self.is_lost_alone = self.is_lost && around.is_alone;

        // Closing is what fences a dropped database, so it does not wait for a disk that cannot store the tombstone.
        if placement.is_dropped() && self.open.is_some() {
            return Some(Step::Close { is_finished: false });
        }
        if self.may_set_aside(around) {
            return Some(Step::SetAside);
        }
        if self.has_failed && !self.may_retry() {
            return None;
        }
        let mut record = EpochRecord { complete: None, trying: None, ..input.record.clone() };
        record.placement.as_mut().expect("it is placed").had_epoch = input.record.has_begun();
        if self.stored.as_ref() != Some(&record) && self.may_store() {
            return Some(Step::Store(Box::new(record)));
        }
        match placement.existence {
            Existence::Purged if self.has_data => Some(Step::Purge),
            Existence::Purged | Existence::Dropped(_) => None,
            Existence::Live if self.is_lost && around.restores_lost => Some(Step::RequestRestore),
            Existence::Live | Existence::Filling if self.open.is_some() => {
                self.step_while_open(around)
            }
            Existence::Live | Existence::Filling => {
                self.should_open(around).then(|| Step::Open(Box::new((*placement).clone())))
            }
        }
    }

    /// An open copy goes on serving while its record cannot be stored.
    fn may_store(&self) -> bool {
        self.open.is_none() || self.obstacle.is_none() || self.may_retry()
    }

    fn should_open(&self, around: &Surroundings<'_>) -> bool {
        let input = around.input;
        if self.asked.is_some() {
            return true;
        }
        let is_needed = input.record.needs_copy_at(&input.nodes[0].contact.name);
        if input.is_wanted() && is_needed {
            return true;
        }
        if !self.may_retry() || (self.is_kept && !is_needed) {
            return false;
        }
        // The client that has created it is waiting.
        if input.record.is_new() && !around.is_alone {
            return is_needed;
        }
        around.may_begin_work
            && (self.is_unfinished
                || self.backup.is_requested
                || self.is_recount_due()
                || self.has_work(around))
    }

    fn has_work(&self, around: &Surroundings<'_>) -> bool {
        let input = around.input;
        let own = &input.nodes[0].contact;
        // A single node rebuilds its register at each start, and needs no epoch until a client comes.
        let Some(last) = &input.record.complete else {
            return !around.is_alone || input.record.is_restoring();
        };
        input.record.trying.is_some()
            || input.record.is_moving()
            || has_new_level(input.record)
            || !last.lists(self.closed.id)
            || self.closed.term < last.promotion.term
            || input.better_leader().is_some_and(|node| node.contact == *own)
    }

    fn step_while_open(&mut self, around: &Surroundings<'_>) -> Option<Step> {
        let Surroundings { input, lease, .. } = *around;
        let is_recount_due = self.is_recount_due();
        let open = self.open.as_mut().expect("it is open");
        let hosted = open.hosted.clone();
        // What would stop a node with one database closes this copy. Opening it again is that node's restart.
        if hosted.failure().is_some() {
            return Some(Step::Close { is_finished: false });
        }
        if is_recount_due {
            return Some(Step::Recount);
        }

        // Status and metrics hold a handle, too, but only for a moment.
        if hosted.database.has_other_handles() {
            if open.held_since.get_or_insert_with(Instant::now).elapsed() >= lease / 2 {
                self.asked = Some(Instant::now());
            }
        } else {
            open.held_since = None;
        }

        let own = hosted.report();
        let last = input.record.complete.as_ref();
        let is_confirmed = input.is_confirmed();
        let is_in_step = input.is_up_to_date(own);
        let is_needed = input.record.needs_copy_at(&input.nodes[0].contact.name);
        if input.may_delete(own) && !self.is_kept {
            return Some(Step::Retire { term: own.term });
        }
        let is_settled = input.record.trying.is_none()
            && !input.record.is_moving()
            && !has_new_level(input.record)
            && last.is_some_and(|last| last.lists(own.id))
            && input.better_leader().is_none();
        if is_in_step && (is_settled || !is_needed) {
            open.is_checked = true;
            self.backoff.reset();
        }

        let age = open.since.elapsed();
        let is_loading = is_confirmed && own.activity == Activity::Behind && !own.is_disk_low;
        let is_advancing =
            is_loading || own.activity == Activity::Candidate || age < lease * WORK_LEASES;
        let has_work = !open.is_checked && is_advancing;
        let awaits_backup = match hosted.database.backup_duty() {
            BackupDuty::Done => {
                // A copy that stays open for another reason leaves its turn to the next check.
                self.backup.is_requested &= !open.is_checked;
                false
            }
            BackupDuty::Retry => {
                self.backup.is_requested &= age < around.close_after;
                age < around.close_after
            }
            BackupDuty::StayOpen => {
                self.backup.is_requested &= self.asked.is_none();
                true
            }
        };
        let is_wanted =
            self.asked.is_some() || has_work || awaits_backup || hosted.has_unfinished_duties();
        hosted.set_demand(Demand {
            is_wanted,
            is_opening: !open.is_checked && age < lease * OPENING_LEASES,
        });
        // The others see a report only after a moment, so a copy does not close at once.
        if is_wanted || input.is_wanted() || age < lease || own.activity == Activity::Candidate {
            return None;
        }

        if own.activity == Activity::Leader {
            return Some(Step::Close { is_finished: open.is_checked });
        }
        // The leader closes first, and says where. A follower that stands there has missed nothing.
        let leader = last.and_then(|last| input.copy_of(&last.leader));
        if leader.is_some_and(|leader| leader.activity == Activity::Leader) {
            return None;
        }
        let version = hosted.database.position().version;
        let is_finished = leader
            .is_some_and(|leader| leader.term == own.term && leader.closed_at == Some(version));
        Some(Step::Close { is_finished })
    }
}

/// Only an open copy counts: a closed one may be corrupt too. Whether it has every write is for the election to decide.
fn has_sound_copy_elsewhere(input: &ElectionInput<'_>) -> bool {
    input.nodes[1..]
        .iter()
        .filter(|node| node.answers && input.record.needs_copy_at(&node.contact.name))
        .filter_map(|node| input.copy_at(node))
        .filter(|copy| !copy.activity.is_inactive() && copy.activity != Activity::Disputed)
        .any(|copy| copy.term > 0 && !copy.is_empty && !copy.is_damaged)
}

/// Whether an operator has set a level that the last epoch does not have. One copy cannot go beyond `disk`.
fn has_new_level(record: &EpochRecord) -> bool {
    let (Some(level), Some(last)) = (&record.acknowledge, &record.complete) else { return false };
    *level != last.acknowledge && last.members.len() > 1
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::change::member::Contact;
    use crate::engine::cluster::manager::report::{CopyReports, Neighbour};

    /// Whether a copy that was just found corrupt is set aside while the other copy reports this activity.
    fn is_set_aside(other: Activity, lease: Duration) -> bool {
        let node = |name: &str, activity| {
            let report = CopyReport { term: 1, activity, ..CopyReport::default() };
            Neighbour {
                contact: Contact { name: name.into(), ..Contact::default() },
                answers: true,
                copies: CopyReports::default().insert("shop".into(), report),
                ..Neighbour::default()
            }
        };
        let nodes = [node("a", Activity::Failed), node("b", other)];
        let placement = Placement { nodes: vec!["a".into(), "b".into()], ..Placement::default() };
        let record = EpochRecord { placement: Some(placement.clone()), ..EpochRecord::default() };
        let mut copy = LocalCopy::found(Found::default());
        copy.corrupt_since = Some(Instant::now());
        let step = copy.next_step(&Surroundings {
            input: ElectionInput { database: "shop", record: &record, nodes: &nodes },
            placement: &placement,
            lease,
            close_after: lease,
            is_alone: false,
            has_backup: false,
            restores_lost: false,
            may_begin_work: false,
        });
        matches!(step, Some(Step::SetAside))
    }

    #[test]
    fn a_report_that_may_be_older_than_the_corruption_does_not_count() {
        assert!(!is_set_aside(Activity::Follower, Duration::from_secs(3600)));
        assert!(is_set_aside(Activity::Follower, Duration::ZERO));
        assert!(!is_set_aside(Activity::Closed, Duration::ZERO));
    }
}
