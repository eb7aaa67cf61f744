//! Decides when the source's [indexes](super::index) are compared, and gets the findings into a commit.
//!
//! | when | which indexes |
//! | --- | --- |
//! | in a recount, on its thread; the next round stores the findings | all |
//! | in a round, within 2 % of the time | those of small tables |
//! | in the round after [`IndexChecks::demand`] | all that were not compared since the source last changed |
//!
//! A finding stays in the copy, also across restarts, until a comparison clears it.

use std::sync::Arc;
use std::time::{Duration, Instant};

use syncline_base::background::StopSignal;
use syncline_base::error::Result;

use super::index::SourceIndex;
use super::snapshot::SourceConnection;
use crate::sqlite::SqliteStore;

const SMALL_TABLE_ROWS: u64 = 10_000;

/// An ordinary round begins no comparison after this time. A pause follows, so many times as long as they all took.
const ROUND_BUDGET: Duration = Duration::from_millis(5);
const PAUSES: u32 = 49;

/// Rises with each snapshot that may differ from the one before.
type Generation = u64;

/// One index in one snapshot.
#[derive(Clone)]
pub(super) struct IndexCheck {
    index: Arc<SourceIndex>,
    /// None if the index was never compared.
    generation: Option<Generation>,
    finding: Option<String>,
    is_unstored: bool,
}

impl IndexCheck {
    fn of(index: Arc<SourceIndex>, generation: Option<Generation>) -> IndexCheck {
        IndexCheck { index, generation, finding: None, is_unstored: false }
    }

    pub fn run(&mut self, snapshot: &mut SourceConnection, stop: &StopSignal) -> Result<()> {
        self.finding = self.index.compare(snapshot, stop)?;
        self.is_unstored = true;
        Ok(())
    }
}

#[derive(Default)]
pub(super) struct IndexChecks {
    /// The latest check of each index.
    checks: Vec<IndexCheck>,
    generation: Generation,
    is_demanded: bool,
    paused_until: Option<Instant>,
    /// The copy's findings, as names with reasons. None if the next round has to read them.
    stored: Option<Vec<(String, String)>>,
}

impl IndexChecks {
    /// Call it with each new plan. One follows every failed round, so the findings are then stored again.
    pub fn set_indexes(&mut self, indexes: Vec<SourceIndex>) {
        let former = std::mem::take(&mut self.checks);
        for index in indexes {
            self.checks.push(match former.iter().find(|check| *check.index == index) {
                Some(known) => {
                    IndexCheck { is_unstored: known.generation.is_some(), ..known.clone() }
                }
                None => IndexCheck::of(Arc::new(index), None),
            });
        }
        self.stored = None;
    }

    pub fn note_changed_source(&mut self) {
        self.generation += 1;
    }

    /// Makes the next round compare all that is outdated.
    pub fn demand(&mut self) {
        self.is_demanded = self.checks.iter().any(|it| it.generation != Some(self.generation));
    }

    pub fn needs_round(&self) -> bool {
        self.is_demanded || self.checks.iter().any(|check| check.is_unstored)
    }

    /// `copy` has the snapshot's rows.
    pub fn run_due(
        &mut self,
        snapshot: &mut SourceConnection,
        copy: &mut SqliteStore,
    ) -> Result<()> {
        let began = Instant::now();
        if !self.is_demanded && self.paused_until.is_some_and(|until| began < until) {
            return Ok(());
        }
        let present = Some(self.generation);
        self.checks.sort_by_key(|check| check.generation);
        for check in self.checks.iter_mut().filter(|check| check.generation != present) {
            let table = copy.present_digest(&check.index.table).expect("the copy has the table");
            let is_cheap = table.rows <= SMALL_TABLE_ROWS && began.elapsed() < ROUND_BUDGET;
            if self.is_demanded || is_cheap {
                check.run(snapshot, &StopSignal::default())?;
                check.generation = present;
            }
        }
        self.is_demanded = false;
        self.paused_until = Some(Instant::now() + began.elapsed() * PAUSES);
        Ok(())
    }

    /// The checks for a recount to run on the present snapshot.
    pub fn for_recount(&self) -> Vec<IndexCheck> {
        let present = Some(self.generation);
        self.checks.iter().map(|check| IndexCheck::of(check.index.clone(), present)).collect()
    }

    /// Rounds have gone on during the recount, so an index may be gone, or have a later check.
    pub fn accept_recount(&mut self, recounted: Vec<IndexCheck>) {
        for check in recounted {
            let known = self.checks.iter_mut().find(|known| known.index == check.index);
            if let Some(known) = known.filter(|known| known.generation <= check.generation) {
                *known = check;
            }
        }
    }

    /// Writes the findings in the copy's open unit, which must have the plan's indexes.
    pub fn store(&mut self, copy: &mut SqliteStore) -> Result<()> {
        for check in self.checks.iter_mut().filter(|check| check.is_unstored) {
            copy.set_index_finding(
                &check.index.name,
                &check.index.table,
                check.finding.as_deref(),
            )?;
            check.is_unstored = false;
            self.stored = None;
        }
        if self.stored.is_some() {
            return Ok(());
        }
        let mut stored = copy.index_findings()?;
        // An index that cannot differ may have taken the name of one that did.
        let is_unchecked = |name: &str| self.checks.iter().all(|check| check.index.name != name);
        for (name, _) in stored.extract_if(.., |(name, _)| is_unchecked(name)) {
            copy.set_index_finding(&name, "", None)?;
        }
        self.stored = Some(stored);
        Ok(())
    }

    pub fn stored_findings(&self) -> &[(String, String)] {
        self.stored.as_deref().unwrap_or_default()
    }
}
