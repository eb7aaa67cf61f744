//! Finds the rows that a round needs besides those that the log names and those of its slices.
//!
//! A's foreign keys may have changed rows that the log omits (`links`, `cascades`). And B's constraints tie the round's
//! rows to rows that still wait for a comparison (`ties`, `closure`).

mod cascades;
mod closure;
mod links;
mod ties;

use std::collections::BTreeMap;

pub(super) use self::closure::Reading;
use syncline_base::error::Result;

use self::links::CascadeGraph;
use self::ties::Ties;
use super::fetched::Fetched;
use super::state::TableStates;
use crate::endpoint::watch::{Cascade, Changes, Followed};
use crate::pair::Pair;
use crate::sides::Sides;

/// The relations between the followed tables. Every call must pass the same `pairs`.
#[derive(Default)]
pub(super) struct Relations {
    cascades: CascadeGraph,
    ties: Ties,
}

impl Relations {
    pub fn new(pairs: &[Pair], sides: &mut Sides<'_>, cascades: Vec<Cascade>) -> Result<Relations> {
        let cascades = CascadeGraph::new(sides.a, pairs, cascades)?;
        let ties = Ties::new(pairs, sides.b.engine(), &cascades);
        Ok(Relations { cascades, ties })
    }

    /// Tables that are not synced, but whose changes can cascade to a synced table.
    pub fn watched(&self) -> &[Followed] {
        &self.cascades.watched
    }

    pub fn warnings(&self) -> &[String] {
        &self.cascades.warnings
    }

    /// Whether the log's keys of this table must be followed even beyond the cursor of its first load.
    pub fn needs_all_keys(&self, at: usize) -> bool {
        self.ties.written_early.contains(&at)
    }

    /// Whether [`Self::add_cascades`] has anything to do.
    pub fn may_have_cascaded(&self, changes: &Changes) -> bool {
        !self.cascades.triggered(changes).is_empty()
    }

    /// Adds the effects of unlogged cascades to `changes`. Returns the tables that gained keys from B: a round that is
    /// only partly written may destroy the references by which those keys were found.
    pub fn add_cascades(
        &self,
        sides: &mut Sides<'_>,
        pairs: &[Pair],
        states: &TableStates,
        changes: &mut Changes,
    ) -> Result<Vec<usize>> {
        cascades::add(&self.cascades, sides, pairs, states, changes)
    }

    /// Adds the waiting rows without which B would refuse `readings`. `fetched` has the rows of the slices.
    pub fn complete<'p>(
        &self,
        sides: &mut Sides<'_>,
        pairs: &'p [Pair],
        states: &TableStates,
        fetched: &mut Fetched<'p>,
        readings: &mut BTreeMap<usize, Reading>,
    ) -> Result<()> {
        closure::complete(&self.ties, sides, pairs, states, fetched, readings)
    }
}
