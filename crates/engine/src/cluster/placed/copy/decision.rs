//! What is next for one placed copy. This reads no clock and touches no database.

use std::time::{Duration, Instant, SystemTime};

use syncline_base::change::Version;
use syncline_manager::duty::ElectionInput;
use syncline_manager::report::{Activity, CopyReport};
use syncline_protocol::acknowledge::Level;
use syncline_protocol::order::grant::EpochRecord;
use syncline_protocol::order::placement::{Existence, Placement};

use super::{LocalCopy, Loss, Phase, Progress, Step};
use crate::backup::record::BackupDuty;
use crate::cluster::hosted::Demand;

const RECOUNT_EVERY: Duration = Duration::from_secs(24 * 3600);

/// Work that does not advance is put off after so many leases.
const WORK_LEASES: u32 = 15;
/// So long after opening, a missing leader is no problem yet.
const OPENING_LEASES: u32 = 3;

/// What the decision rests on.
pub(in crate::cluster::placed) struct Surroundings<'a> {
    pub input: ElectionInput<'a>,
    pub placement: &'a Placement,
    /// None unless the copy is open.
    pub observed: Option<Observed>,
    pub now: Instant,
    pub wall: SystemTime,
    pub lease: Duration,
    pub close_after: Duration,
    pub is_alone: bool,
    pub has_backup: bool,
    pub restores_lost: bool,
    /// Few enough other copies are open for work.
    pub may_begin_work: bool,
}

/// What an open copy says about itself.
pub(in crate::cluster::placed) struct Observed {
    pub report: CopyReport,
    pub version: Version,
    pub backup_duty: BackupDuty,
    pub has_failed: bool,
    pub has_other_handles: bool,
    pub has_unfinished_duties: bool,
}

#[derive(Default)]
pub(in crate::cluster::placed) struct Decision {
    pub step: Option<Step>,
    /// What an open copy reports from now on. None leaves that as it is.
    pub demand: Option<Demand>,
}

impl From<Step> for Decision {
    fn from(step: Step) -> Decision {
        Decision { step: Some(step), demand: None }
    }
}

impl LocalCopy {
    pub fn decide(&mut self, around: &Surroundings<'_>) -> Decision {
        assert!(!self.is_busy(), "a copy takes one step at a time");
        assert_eq!(self.is_open(), around.observed.is_some());
        if self.asked.is_some_and(|asked| around.now.duration_since(asked) >= around.close_after) {
            self.asked = None;
        }
        self.backup.set_responsible(self.is_responsible_for_backup(around), self.is_open());
        self.loss = match (around.input.is_lost(), around.is_alone) {
            (false, _) => Loss::None,
            (true, false) => Loss::InCluster,
            (true, true) => Loss::AtSingleNode,
        };

        let Surroundings { input, placement, .. } = around;
        // Closing is what fences a dropped database, so it does not wait for a disk that cannot store the tombstone.
        if placement.is_dropped() && self.is_open() {
            return Step::Close { is_finished: false }.into();
        }
        if self.may_set_aside(around) {
            return Step::SetAside.into();
        }
        if self.has_failed() && !self.may_retry(around.now) {
            return Decision::default();
        }
        let mut record = EpochRecord { complete: None, trying: None, ..input.record.clone() };
        record.placement.as_mut().expect("it is placed").had_epoch = input.record.has_begun();
        if self.stored.as_ref() != Some(&record) && self.may_store(around) {
            return Step::Store(Box::new(record)).into();
        }
        match placement.existence {
            // This node may have been down when the purge asked for held entries.
            Existence::Purged if self.held > 0 && !placement.may_delete_held => Decision::default(),
            Existence::Purged if self.has_data() => Step::Purge.into(),
            Existence::Purged | Existence::Dropped(_) => Decision::default(),
            Existence::Live if self.loss != Loss::None && around.restores_lost => {
                Step::RequestRestore.into()
            }
            Existence::Live | Existence::Filling => match &around.observed {
                Some(observed) => self.decide_while_open(around, observed),
                None if self.should_open(around) => {
                    Step::Open(Box::new((*placement).clone())).into()
                }
                None => Decision::default(),
            },
        }
    }

    /// An open copy goes on serving while its record cannot be stored.
    fn may_store(&self, around: &Surroundings<'_>) -> bool {
        !self.is_open() || self.obstacle().is_none() || self.may_retry(around.now)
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
        if !self.may_retry(around.now) || (self.is_kept() && !is_needed) {
            return false;
        }
        // The client that has created it is waiting.
        if input.record.is_new() && !around.is_alone {
            return is_needed;
        }
        around.may_begin_work
            && (self.is_unfinished()
                || self.backup.is_requested
                || self.is_recount_due(around)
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

    /// Another node's report can be a lease old, and whatever damaged this copy may have damaged that node's copy too.
    /// After a lease, every report is newer than the damage.
    fn may_set_aside(&self, around: &Surroundings<'_>) -> bool {
        self.awaits_replacement()
            && self
                .corrupt_since()
                .is_some_and(|since| around.now.duration_since(since) >= around.lease)
            && !around.placement.is_dropped()
            && has_sound_copy_elsewhere(&around.input)
    }

    fn is_responsible_for_backup(&self, around: &Surroundings<'_>) -> bool {
        let input = around.input;
        let has_led = match &input.record.complete {
            Some(last) => last.leader.name == input.nodes[0].contact.name,
            None => around.is_alone && self.has_data(),
        };
        around.has_backup && has_led && around.placement.existence == Existence::Live
    }

    fn is_recount_due(&self, around: &Surroundings<'_>) -> bool {
        self.has_data()
            && around.wall.duration_since(self.recounted).is_ok_and(|since| since >= RECOUNT_EVERY)
    }

    fn decide_while_open(&mut self, around: &Surroundings<'_>, observed: &Observed) -> Decision {
        let Surroundings { input, lease, now, .. } = *around;
        // What would stop a node with one database closes this copy. Opening it again is that node's restart.
        if observed.has_failed {
            return Step::Close { is_finished: false }.into();
        }
        if self.is_recount_due(around) {
            return Step::Recount.into();
        }
        let is_kept = self.is_kept();
        let Phase::Open(open) = &mut self.phase else { unreachable!("it was observed") };

        // Status and metrics hold a handle, too, but only for a moment.
        if observed.has_other_handles {
            if now.duration_since(*open.held_since.get_or_insert(now)) >= lease / 2 {
                self.asked = Some(now);
            }
        } else {
            open.held_since = None;
        }

        let own = observed.report;
        let last = input.record.complete.as_ref();
        let is_confirmed = input.is_confirmed();
        let is_in_step = input.is_up_to_date(own);
        let is_needed = input.record.needs_copy_at(&input.nodes[0].contact.name);
        if input.may_delete(own) && !is_kept {
            return Step::Retire { term: own.term }.into();
        }
        let is_settled = input.record.trying.is_none()
            && !input.record.is_moving()
            && !has_new_level(input.record)
            && last.is_some_and(|last| last.lists(own.id))
            && input.better_leader().is_none();
        if is_in_step && (is_settled || !is_needed) {
            open.progress = Progress::Checked;
            self.backoff.reset();
        }

        let is_checked = open.progress == Progress::Checked;
        let age = now.duration_since(open.since);
        let is_loading = is_confirmed && own.activity == Activity::Behind && !own.is_disk_low;
        let is_advancing =
            is_loading || own.activity == Activity::Candidate || age < lease * WORK_LEASES;
        let has_work = !is_checked && is_advancing;
        let awaits_backup = match observed.backup_duty {
            BackupDuty::Done => {
                // A copy that stays open for another reason leaves its turn to the next check.
                self.backup.is_requested &= !is_checked;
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
            self.asked.is_some() || has_work || awaits_backup || observed.has_unfinished_duties;
        let demand = Demand { is_wanted, is_opening: !is_checked && age < lease * OPENING_LEASES };
        // The others see a report only after a moment, so a copy does not close at once.
        let stays_open =
            is_wanted || input.is_wanted() || age < lease || own.activity == Activity::Candidate;
        let step = if stays_open { None } else { closing_step(&input, observed, is_checked) };
        Decision { step, demand: Some(demand) }
    }
}

/// The leader closes first, and says where. A follower that stands there has missed nothing.
fn closing_step(input: &ElectionInput<'_>, observed: &Observed, is_checked: bool) -> Option<Step> {
    let own = observed.report;
    if own.activity == Activity::Leader {
        return Some(Step::Close { is_finished: is_checked });
    }
    let leader = input.record.complete.as_ref().and_then(|last| input.copy_of(&last.leader));
    if leader.is_some_and(|leader| leader.activity == Activity::Leader) {
        return None;
    }
    let is_finished = leader.is_some_and(|leader| {
        leader.term == own.term && leader.closed_at == Some(observed.version)
    });
    Some(Step::Close { is_finished })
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
    level.parse::<Level>().ok() != last.acknowledge.parse::<Level>().ok() && last.members.len() > 1
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::placed::copy::Found;
    use syncline_base::change::member::Contact;
    use syncline_manager::report::{CopyReports, Neighbour};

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
        copy.begin_step(&Step::Open(Box::new(placement.clone())));
        copy.found_corrupt();
        copy.end_step(None);
        let decision = copy.decide(&Surroundings {
            input: ElectionInput { database: "shop", record: &record, nodes: &nodes },
            placement: &placement,
            observed: None,
            now: Instant::now(),
            wall: SystemTime::now(),
            lease,
            close_after: lease,
            is_alone: false,
            has_backup: false,
            restores_lost: false,
            may_begin_work: false,
        });
        matches!(decision.step, Some(Step::SetAside))
    }

    #[test]
    fn a_report_that_may_be_older_than_the_corruption_does_not_count() {
        assert!(!is_set_aside(Activity::Follower, Duration::from_secs(3600)));
        assert!(is_set_aside(Activity::Follower, Duration::ZERO));
        assert!(!is_set_aside(Activity::Closed, Duration::ZERO));
    }
}
