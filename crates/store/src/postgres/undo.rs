//! Undoes commits by applying their inverse entries in reverse order, and holds them.

use syncline_base::change::{Change, Commit, Position, Timestamp, Version};
use syncline_base::error::Result;

use super::apply::{WriteTx, write_setting};
use super::{PostgresStore, held, log, requests, state};
use crate::history::{self, unreachable_version};
use crate::inverse::{self, TableChange};

impl PostgresStore {
    /// Undoes the commits after `to`, newest first, and holds them.
    pub(crate) fn rewind_to(
        &mut self,
        to: Version,
        reason: &str,
        now: Timestamp,
    ) -> Result<Position> {
        let (stays, lineage) = ((self.position, self.tag), self.lineage.clone());
        if to > self.position.version {
            self.in_transaction(stays, None, lineage, |_, _| Ok(()))?;
            return Err(unreachable_version(to));
        }
        self.in_transaction(stays, None, lineage, |store, work| {
            match to == store.position.version {
                true => Ok(()),
                false => store.rewind_inside(work, to, reason, now),
            }
        })
    }

    fn rewind_inside(
        &mut self,
        work: &mut WriteTx,
        to: Version,
        reason: &str,
        now: Timestamp,
    ) -> Result<()> {
        // Read the log behind the fence, so that no other writer has moved the position.
        work.pipeline.finish(self.session()?)?;
        if log::oldest(self.session()?)?.is_none_or(|oldest| oldest > to.next()) {
            return Err(unreachable_version(to));
        }
        let commits = log::after(self.session()?, to, usize::MAX)?;
        let first = commits.first().ok_or_else(|| unreachable_version(to))?.clone();
        for commit in commits.iter().rev() {
            self.undo_commit(work, commit)?;
        }
        // Held in their order, so that a replay can follow it.
        for commit in &commits {
            let bodies = self.stored_parts(commit)?;
            let session = self.session()?;
            held::hold(session, commit, reason, now, &mut |_, i| Ok(bodies[i as usize].clone()))?;
        }
        let at = log::at(self.session()?, to)?;
        let requests = log::delete_after(self.session()?, to)?;
        self.requests(work, requests)?;
        let (lineage, entry) = history::cut(&self.lineage, to)?;
        let (chain, digest) = (first.header().previous, self.ledger.total());
        let back = Position { epoch: entry.epoch, version: to, chain, digest };
        let seen = (self.position, self.tag);
        self.requests(work, [state::compare_and_set(seen, (back, entry.tag), Some(at))])?;
        (work.becomes, work.lineage) = ((back, entry.tag), lineage);
        Ok(())
    }

    fn stored_parts(&mut self, commit: &Commit) -> Result<Vec<Vec<u8>>> {
        (0..commit.parts()).map(|i| log::part(self.session()?, commit.version(), i)).collect()
    }

    fn undo_commit(&mut self, work: &mut WriteTx, commit: &Commit) -> Result<()> {
        let bodies = self.stored_parts(commit)?;
        let mut parts = |_: &Commit, index: u32| Ok(bodies[index as usize].clone());
        work.version = commit.version();
        inverse::backwards(commit, &mut parts, |entry| self.undo_entry(work, entry))?;
        self.flush_rows(work)?;
        self.update_digests(work);
        work.pipeline.finish(self.session()?)
    }

    fn undo_entry(&mut self, work: &mut WriteTx, (change, table): TableChange<'_>) -> Result<()> {
        match change {
            Change::Row(row) => {
                let (mut before, mut after) = (Vec::new(), Vec::new());
                row.values(&mut before, &mut after)?;
                let table = table.expect("a row has a table");
                let inverse = inverse::row(&row);
                self.apply_row(work, &table, &inverse, &after, &before)
            }
            Change::Schema(step) => self.apply_step(work, &inverse::step(step, work.version)?),
            Change::Sequence { table, before, .. } => {
                self.requests(work, [state::write_sequence(&table, before)])
            }
            Change::Setting { name, before, .. } => {
                self.requests(work, [write_setting(&name, before)?])
            }
            Change::Request { id, .. } => self.requests(work, requests::forget(&id)),
        }
    }
}
