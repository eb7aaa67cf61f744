//! Verifies that the server stored the rows unchanged.
//!
//! A trigger or a rule may make another row of it, and types that write a value in one way of several give back that
//! one: `1.2.3.4/32` comes back as `1.2.3.4`, and `2024-05-06 07:08` without its time in a `date`. Such rows would
//! differ for ever, and be written again in every round. Where there is such a thing, what was written is read back in
//! the same transaction.
//!
//! Left out: triggers that run at COMMIT, and those that belong to a single partition.

use std::collections::HashMap;

use syncline_base::change::Value;
use syncline_base::error::{Error, Result};

use super::apply::BatchWriter;
use super::encode::is_doubtful;
use super::failure::altered;
use super::read::TableReader;
use super::relation::{Planned, Relation};
use crate::endpoint::{Key, Plan, Row, short};

/// Whether a trigger, rule or column type may change a written row.
fn may_alter(relation: &Relation, plan: &Plan, columns: &[Planned<'_>]) -> bool {
    let has_hooks = !relation.table.triggers.is_empty() || !relation.rules.is_empty();
    let may_alter_site = plan.site.as_ref().is_some_and(|site| {
        let mut all = relation.table.columns.iter().zip(&relation.storage);
        all.any(|(column, storage)| column.name == site.column && !storage.verbatim)
    });
    has_hooks || may_alter_site || columns.iter().any(|(_, storage)| !storage.verbatim)
}

impl BatchWriter<'_> {
    /// Refuses the batch if one of its rows is stored differently.
    pub(super) fn verify_stored<'v>(
        &mut self,
        columns: &[Planned<'_>],
        written: impl IntoIterator<Item = &'v Vec<Value>>,
    ) -> Result<()> {
        let has_doubts = |row: &Vec<Value>| {
            columns.iter().zip(row).any(|(column, value)| is_doubtful(*column, value))
        };
        let is_sure = || {
            !may_alter(self.relation, self.batch.plan, columns)
                && !written.into_iter().any(has_doubts)
        };
        if self.batch.puts.is_empty() || is_sure() {
            return Ok(());
        }
        let plan = Plan { filter: None, ..self.batch.plan.clone() };
        let reader = TableReader { relation: self.relation, plan: &plan };
        match plan.is_multiset() {
            true => self.verify_multiset(&reader),
            false => self.verify_keyed(&reader),
        }
    }

    fn verify_keyed(&mut self, reader: &TableReader<'_>) -> Result<()> {
        let keys: Vec<Key> = self.batch.puts.iter().map(|(key, _)| key.clone()).collect();
        let mut there: HashMap<Key, Row> = HashMap::new();
        reader.keys(self.session, &keys, &mut |key, row| {
            there.insert(key.to_vec(), row.to_vec());
            Ok(())
        })?;
        for (key, row) in self.batch.puts {
            match there.get(key) {
                Some(kept) if kept == row => {}
                kept => return Err(not_kept(reader.plan, row, kept)?),
            }
        }
        Ok(())
    }

    /// Rows without a key: as many of each as were written by this transaction.
    fn verify_multiset(&mut self, reader: &TableReader<'_>) -> Result<()> {
        let mut missing: HashMap<&[u8], u64> = HashMap::new();
        self.batch.puts.iter().for_each(|(_, row)| *missing.entry(row).or_default() += 1);
        reader.written_now(self.session, &mut |_, row| {
            if let Some(left) = missing.get_mut(row) {
                *left = left.saturating_sub(1);
            }
            Ok(())
        })?;
        let lost = self.batch.puts.iter().find(|(_, row)| missing[row.as_slice()] > 0);
        lost.map_or(Ok(()), |(_, row)| Err(not_kept(reader.plan, row, None)?))
    }
}

fn not_kept(plan: &Plan, row: &[u8], kept: Option<&Row>) -> Result<Error> {
    let Some(kept) = kept else {
        return Ok(altered("the stored row differs from the row that was written".into()));
    };
    let (wanted, kept) = (plan.values(row)?, plan.values(kept)?);
    let at = wanted.iter().zip(&kept).position(|(wanted, kept)| wanted != kept).unwrap_or(0);
    let column = &plan.columns[at];
    let (name, declared) = (&column.name, &column.declared);
    let (kept, wanted) = (short(&kept[at]), short(&wanted[at]));
    Ok(altered(format!("{name} ({declared}) would keep {kept} in place of {wanted}")))
}
