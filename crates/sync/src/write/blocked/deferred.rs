//! Writes rows without their [open references](crate::job::deferred).

use syncline_base::codes;
use syncline_base::error::{Error, Result};

use crate::compare::{LOOKED_UP, rows_of};
use crate::endpoint::Key;
use crate::write::apply::{SubBatch, TableWriter};

impl TableWriter<'_, '_> {
    /// Whether the batch may have failed only because its parents come later.
    pub(crate) fn came_early(&self, part: SubBatch<'_>, error: &Error) -> Result<bool> {
        if error.code() != codes::PARENT_MISSING || !self.defers {
            return Ok(false);
        }
        for (_, row) in part.puts {
            if self.deferred.without(self.pair.plan_b(), row)?.is_some() {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Writes rows without their open references. They are completed later.
    pub(crate) fn defer(&mut self, part: SubBatch<'_>) -> Result<()> {
        let plan = self.pair.plan_b();
        self.position = None;
        let mut now = Vec::with_capacity(part.puts.len());
        for rows in part.puts.chunks(LOOKED_UP) {
            let keys: Vec<Key> = rows.iter().map(|(key, _)| key.clone()).collect();
            let there = rows_of(self.b, plan, &keys)?;
            for (key, row) in rows {
                let Some(without) = self.deferred.without(plan, row)? else {
                    now.push((key.clone(), row.clone()));
                    continue;
                };
                let is_new = !there.contains_key(key);
                self.deferred.push(is_new, key, row)?;
                if is_new {
                    now.push((key.clone(), without));
                }
            }
        }
        match now.is_empty() {
            true => Ok(()),
            false => self.write(SubBatch { puts: &now, deletes: &[] }),
        }
    }
}
