//! The findings that follow from a database's record: states that an operator has chosen, and events of the past.
//!
//! Nothing ends these by itself, so an operator can *dismiss* them. That changes the record, and so holds for all
//! nodes. It covers only what the record shows then: a later loss, or a still lower setting, is a finding again.

use futures_util::future::try_join_all;
use syncline_backup::fleet::placement_of;
use syncline_base::error::{Error, Result};
use syncline_base::{codes, quoting};
use syncline_manager::report::Neighbour;
use syncline_protocol::acknowledge::Level;
use syncline_protocol::acknowledge::confirmations::needed_of;
use syncline_protocol::order::grant::EpochRecord;
use syncline_protocol::order::placement::{Placement, name_in};

use super::{Placed, PlacedHandle};
use crate::database::verdict::{Finding, SEE_CLUSTER_STATUS};

const SWAPS_AT_ONCE: usize = 16;

/// A finding that can be dismissed.
#[derive(Clone, Copy)]
enum Concern {
    FewCopies,
    LowLevel,
    RestoredBehind,
    HalfTransaction,
}

/// What a cluster's configuration asks of one database.
#[derive(Clone, Copy)]
struct Configured {
    copies: usize,
    level: Level,
}

impl Concern {
    const ALL: [Concern; 4] =
        [Concern::FewCopies, Concern::LowLevel, Concern::RestoredBehind, Concern::HalfTransaction];

    fn code(self) -> &'static str {
        match self {
            Concern::FewCopies => Finding::FEW_COPIES,
            Concern::LowLevel => Finding::LOW_LEVEL,
            Concern::RestoredBehind => Finding::RESTORED_BEHIND,
            Concern::HalfTransaction => Finding::HALF_TRANSACTION,
        }
    }

    /// None if the record gives no reason for it.
    fn message(self, record: &EpochRecord, configured: Option<Configured>) -> Option<String> {
        let remarks = &record.remarks;
        match self {
            Concern::FewCopies => {
                let placement = record.placement.as_ref()?;
                let expected = placement.expected_copies(configured?.copies);
                (placement.copies < expected)
                    .then(|| format!("it is set to {} of its {expected} copies", placement.copies))
            }
            Concern::LowLevel if remarks.is_level_intended => None,
            Concern::LowLevel => {
                let followers = match &record.placement {
                    // A single copy has no other level than `disk`.
                    Some(placement) if placement.copies <= 1 => return None,
                    Some(placement) => placement.copies - 1,
                    None => record.complete.as_ref()?.followers().count(),
                };
                let configured = configured?.level;
                let level = lowered_level(record, configured, followers)?;
                Some(format!("it is set to acknowledge at {level}, below the configured {configured}"))
            }
            Concern::RestoredBehind => remarks.was_restored_behind.then(|| {
                "it was restored from a backup that was known to be behind, so acknowledged writes may be lost"
                    .into()
            }),
            Concern::HalfTransaction => match remarks.halves.first_key_value() {
                Some((other, version)) => {
                    let mut what = format!(
                        "it lacks its part of a transaction that {other} has committed, first at its version {version}"
                    );
                    for (other, version) in remarks.halves.iter().skip(1) {
                        what += &format!("; also with {other}, at {version}");
                    }
                    Some(what)
                }
                None => remarks.unchecked_since.map(|_| {
                    "it may have lost commits, and its leader is checking its transactions over several databases"
                        .into()
                }),
            },
        }
    }

    fn hint(self) -> String {
        let first = match self {
            Concern::FewCopies => {
                "add copies with `syncline database move --copies`; if this is intended"
            }
            Concern::LowLevel => {
                "undo that with `syncline cluster set --acknowledge configured`; if this is intended"
            }
            Concern::RestoredBehind => "repeat the missing writes; then",
            Concern::HalfTransaction => {
                "if this lasts, compare those databases and correct the rows; then"
            }
        };
        let dismiss = quoting::command("syncline dismiss URL {} --database NAME", &[&self.code()]);
        format!("{first}, run `{dismiss}`")
    }

    fn dismiss(self, record: &mut EpochRecord) {
        match self {
            Concern::FewCopies => {
                let placement = record.placement.as_mut().expect("only a placed database has it");
                placement.intended_copies = Some(placement.copies);
            }
            Concern::LowLevel => record.remarks.is_level_intended = true,
            Concern::RestoredBehind => record.remarks.was_restored_behind = false,
            Concern::HalfTransaction => {
                record.remarks.halves.clear();
                record.remarks.unchecked_since = None;
            }
        }
    }
}

/// The level that an operator has set, if it needs fewer of so many `followers` than the `configured` one.
fn lowered_level(record: &EpochRecord, configured: Level, followers: usize) -> Option<Level> {
    let level: Level = record.acknowledge.as_ref()?.parse().ok()?;
    let safety = |level| (needed_of(level, followers), level > Level::Memory);
    (safety(level) < safety(configured)).then_some(level)
}

/// The finding of a database whose placement still names nodes that were removed. It ends when they are replaced.
fn without_nodes(placement: &Placement, nodes: &[Neighbour]) -> Option<Finding> {
    let placed = nodes.iter().filter(|node| node.belongs() && placement.has(&node.contact.name));
    let count = placed.count();
    (nodes[0].belongs() && count < placement.copies).then(|| {
        let what = format!("the cluster has nodes for {count} of its {} copies", placement.copies);
        Finding::new(Finding::FEW_COPIES, what, SEE_CLUSTER_STATUS)
    })
}

impl Placed {
    /// Visits each placed database that is not dropped, and the managed ones of this node's configuration, by key.
    ///
    /// A single node has no copies or levels to choose.
    fn for_each_record(&self, mut visit: impl FnMut(&str, &EpochRecord, Option<Configured>)) {
        let configured =
            |level| (!self.is_alone).then_some(Configured { copies: self.options.copies, level });
        let template = configured(self.options.template.acknowledge);
        for hosted in self.hosted.all().iter().filter(|hosted| !hosted.is_placed()) {
            if let Ok((_, record)) = self.manager.record(hosted.key()) {
                visit(hosted.key(), &record, configured(hosted.policy.level));
            }
        }
        // Just after its start, a single node has these only in its folders.
        let unrecorded = if self.is_alone { self.unrecorded() } else { Vec::new() };
        for record in unrecorded.iter().filter(|record| !placement_of(record).is_dropped()) {
            visit(&placement_of(record).key(), record, template);
        }
        for (key, placed) in self.manager.directory().live() {
            visit(key, &placed.record, template);
        }
    }

    /// The findings of the databases that have a copy here. Never waits for storage.
    pub fn recorded_findings(&self) -> Vec<Finding> {
        let nodes = self.manager.presence.nodes();
        let mut findings = Vec::new();
        self.for_each_record(|key, record, configured| {
            if !self.is_alone && !record.needs_copy_at(self.own_name()) {
                return;
            }
            let mut note = |finding: Finding| findings.push(finding.in_database(name_in(key)));
            for concern in Concern::ALL {
                if let Some(what) = concern.message(record, configured) {
                    note(Finding::new(concern.code(), what, concern.hint()));
                }
            }
            let placement = record.placement.as_ref().filter(|_| !self.is_alone);
            if let Some(finding) = placement.and_then(|it| without_nodes(it, &nodes)) {
                note(finding);
            }
        });
        findings
    }

    /// Returns the names of the databases that had the finding.
    async fn dismiss(&self, concern: Concern, only: Option<&str>) -> Result<Vec<String>> {
        self.catch_up(5 * self.lease()).await?;
        // A single node may still be recording its copies.
        let _ = self.refresh().await;
        let mut found = Vec::new();
        self.for_each_record(|key, record, configured| {
            let is_meant = only.is_none_or(|name| name == name_in(key));
            if is_meant && concern.message(record, configured).is_some() {
                found.push(key.to_owned());
            }
        });
        for share in found.chunks(SWAPS_AT_ONCE) {
            try_join_all(share.iter().map(|key| self.dismiss_one(concern, key))).await?;
        }
        Ok(found.iter().map(|key| name_in(key).to_owned()).collect())
    }

    async fn dismiss_one(&self, concern: Concern, key: &str) -> Result<()> {
        let change = |record: &mut EpochRecord| {
            concern.dismiss(record);
            Ok(())
        };
        self.change_record(key, change).await?;
        self.wait_until_stored(key).await
    }
}

impl PlacedHandle {
    /// Ends the finding `code`, for the database `only` or for all. Returns the databases that had it, or this node's name
    /// if the node as a whole had it.
    pub async fn dismiss(&self, code: &str, only: Option<&str>) -> Result<Vec<String>> {
        let concern = Concern::ALL.into_iter().find(|concern| concern.code() == code);
        if concern.is_none() && code != Finding::RESTORE_MISMATCH {
            let known = Concern::ALL.map(Concern::code).join(", ");
            let message = format!("the finding {code:?} cannot be dismissed");
            return Err(Error::invalid(codes::REQUEST_INVALID, message).hint(format!(
                "only {known} and {} can; the others end when you follow their hints",
                Finding::RESTORE_MISMATCH
            )));
        }
        let Some(placed) = self.get() else { return Ok(Vec::new()) };
        match concern {
            Some(concern) => placed.dismiss(concern, only).await,
            None if only.is_some() => Ok(Vec::new()),
            None => placed.dismiss_mismatches().await,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn levels_are_compared_by_the_followers_that_they_need() {
        let is_lowered = |level: &str, configured, followers| {
            let record = EpochRecord { acknowledge: Some(level.into()), ..EpochRecord::default() };
            lowered_level(&record, configured, followers).is_some()
        };
        assert!(is_lowered("disk", Level::Quorum, 0));
        assert!(is_lowered("quorum", Level::All, 2));
        assert!(is_lowered("followers(1)", Level::Quorum, 4));
        assert!(!is_lowered("followers(1)", Level::Quorum, 2));
        assert!(!is_lowered("all", Level::Quorum, 2));
    }
}
