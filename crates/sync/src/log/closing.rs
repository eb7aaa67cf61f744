//! Gives B's tables their constraints and indexes, once no comparison is pending.

use syncline_base::error::Result;

use super::saved::SavedState;
use crate::endpoint::watch::Cause;
use crate::job::context::WriteContext;
use crate::pair::Pair;
use crate::schema::{bare, indexes};
use crate::sides::Sides;

pub(super) struct Closing<'c, 's> {
    pub sides: &'c mut Sides<'s>,
    pub saved: &'c mut SavedState,
    pub pairs: &'c [Pair],
    /// False while a table's comparison is refused. Its missing rows would make its children look like orphans.
    pub is_loaded: bool,
}

impl Closing<'_, '_> {
    /// Returns whether B has got constraints. The tables must then be described again, and their states loaded.
    pub fn run(self, writing: &mut WriteContext<'_>) -> Result<bool> {
        let Closing { sides, saved, pairs, is_loaded } = self;
        let pending = bare::pending(sides, pairs)?;
        let has_constraints = is_loaded && !pending.is_empty();
        if has_constraints {
            // The comparison writes the removed rows again, and holds those that B then refuses.
            let comparisons = saved.with_comparisons(sides.b, pairs, Cause::Refused)?;
            saved.lend(writing, |writing| {
                bare::constrain(sides, pairs, pending, writing, &mut |b, at, writing| {
                    writing.keep.write(b, pairs[at].plan_b(), &comparisons[at..=at])
                })
            })?;
        }
        saved.lend(writing, |writing| indexes::build(sides.b, pairs, writing))?;
        saved.verify(sides.b)?;
        Ok(has_constraints)
    }
}
