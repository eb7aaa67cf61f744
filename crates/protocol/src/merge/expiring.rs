//! The conflicts of columns for which nobody has chosen a rule.
//!
//! Such a column is listed as under `versions`, but nobody is expected to decide its conflicts. So they hold no
//! transaction, and they expire. Batches call the column `last-writer`, and its conflicts are in no digest. Writers
//! therefore converge whether or not each of them lists these conflicts, and whenever each lets them expire.
//!
//! They lie in [`CONFLICTS`] under the complement of their id. Release 0.5.0 reads no negative key there.

use std::time::Duration;

use syncline_base::change::Value;
use syncline_base::change::capability::Capability;
use syncline_base::error::Result;

use super::progress::Progress;
use super::rules::Rules;
use super::state::{self, CONFLICTS, CellConflict};
use super::tables::{Tables, Values};

/// A round looks at no more conflicts than this.
const SWEPT: usize = 256;
/// All conflicts are looked at so often within their lifetime.
const SWEEPS_PER_LIFETIME: u64 = 100;

/// Which conflicts a writer lists without being asked, and for how long.
pub struct ExpiringConflicts {
    rules: Rules,
    /// In microseconds of the stream's time.
    lifetime: u64,
    sweep: Sweep,
}

enum Sweep {
    DueAt(u64),
    /// Under way, behind this key.
    After(Values),
}

/// What the transactions of one batch need in order to list conflicts.
#[derive(Clone, Copy)]
pub(super) struct Listing<'a> {
    pub rules: &'a Rules,
    /// The stream's time before the batch.
    pub now: u64,
    /// While this is false, a write that clashes with nothing needs no lookup.
    pub may_have_conflicts: bool,
}

fn is_expiring(row: &[Value]) -> bool {
    matches!(row[0], Value::Integer(..0))
}

impl ExpiringConflicts {
    pub fn new(rules: Rules, lifetime: Duration) -> ExpiringConflicts {
        let lifetime = lifetime.as_micros().try_into().unwrap_or(u64::MAX);
        ExpiringConflicts { rules, lifetime, sweep: Sweep::DueAt(0) }
    }

    /// None while a writer cannot list them, so that all begin at one place in the stream, and have the same list.
    pub(super) fn listing(
        &self,
        tables: &mut dyn Tables,
        progress: &Progress,
        arrived: Option<u64>,
    ) -> Result<Option<Listing<'_>>> {
        if progress.is_known_to_lack(Capability::ExpiringConflicts) {
            return Ok(None);
        }
        let lowest = tables.scan(CONFLICTS, None, 1)?;
        Ok(Some(Listing {
            rules: &self.rules,
            now: progress.newest().max(arrived.unwrap_or(0)),
            may_have_conflicts: lowest.iter().any(|row| is_expiring(row)),
        }))
    }

    pub(super) fn is_sweeping(&self) -> bool {
        matches!(self.sweep, Sweep::After(_))
    }

    /// Deletes some of the conflicts that have expired at the stream's time `now`.
    pub(super) fn sweep(&mut self, tables: &mut dyn Tables, now: u64) -> Result<()> {
        let after = match &self.sweep {
            Sweep::DueAt(due) if now < *due => return Ok(()),
            Sweep::DueAt(_) => None,
            Sweep::After(key) => Some(&key[..]),
        };
        let mut rows = tables.scan(CONFLICTS, after, SWEPT)?;
        rows.retain(|row| is_expiring(row));
        self.sweep = match rows.get(SWEPT - 1) {
            Some(last) => Sweep::After(last[..1].to_vec()),
            None => Sweep::DueAt(now + self.lifetime / SWEEPS_PER_LIFETIME),
        };
        for row in rows {
            let Value::Blob(bytes) = &row[1] else { continue };
            let (_, listed_at): (CellConflict, u64) = state::decode(bytes)?;
            if now.saturating_sub(listed_at) > self.lifetime {
                tables.put(CONFLICTS, Some(&row), None)?;
            }
        }
        Ok(())
    }
}
