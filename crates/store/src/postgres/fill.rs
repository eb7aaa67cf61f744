//! Replaces this copy's contents with another copy's.
//!
//! Rows are added up as they come. If the sum is not what the source claims, the *source* is damaged, and everything
//! stays as it was. Its log comes along, so that readers of this copy can continue incrementally.
//!
//! A table whose columns and key stay the same is emptied instead of dropped, so that it keeps the indexes, views and
//! privileges that others have added.
//!
//! Adopted tables are never replaced: what depends on them, defaults and foreign keys, is not in any copy.
//!
//! The stored responses to clients' writes are copied too. Held commits stay as they are.

use syncline_base::change::{Commit, DeclaredTable, Position, SchemaStep, Version};
use syncline_base::codes;
use syncline_base::error::{Error, Result};
use syncline_base::net::postgres;
use tokio_postgres::error::SqlState;

use super::apply::{WriteTx, write_setting};
use super::parameter::text;
use super::tables::{self, StoredTable};
use super::{PostgresStore, adopt, log, requests, side_effects, state};
use crate::history::source_damaged;
use crate::sqlite::Catalogue;
use crate::{SnapshotItem, Source};

/// Clears the metadata, except for the position.
const EMPTY: [&str; 5] = [
    "DELETE FROM _syncline_log",
    "UPDATE _syncline_position SET log = 0",
    "DELETE FROM _syncline_part",
    "DELETE FROM _syncline_sequence",
    "DELETE FROM _syncline_setting WHERE name !~ '^_syncline_'",
];

/// Returns a row if others have added something to a table that could refuse or change the rows that fill it.
const INTERFERES: &str = "SELECT 1 FROM pg_trigger WHERE tgrelid = to_regclass($1) AND NOT tgisinternal \
    UNION ALL SELECT 1 FROM pg_rewrite WHERE ev_class = to_regclass($1) \
    UNION ALL SELECT 1 FROM pg_constraint WHERE to_regclass($1) IN (conrelid, confrelid) \
        AND conname !~ '^_syncline_' AND contype <> 'n' \
    UNION ALL SELECT 1 FROM pg_inherits WHERE inhparent = to_regclass($1) \
    UNION ALL SELECT 1 FROM pg_attribute JOIN pg_index ON indrelid = attrelid AND indisprimary \
        WHERE attrelid = to_regclass($1) AND attnum > 0 AND attnotnull AND attnum <> ALL (indkey) \
    UNION ALL SELECT 1 FROM pg_index JOIN pg_class c ON c.oid = indexrelid \
        WHERE indrelid = to_regclass($1) AND indisunique AND c.relname !~ '^_syncline_'";

/// Bytes of log that are read at once.
const LOG_BYTES: usize = 4 << 20;

impl PostgresStore {
    /// Takes over what `source` has, in one transaction behind the fence.
    pub(crate) fn replace_by(&mut self, source: &mut dyn Source) -> Result<Position> {
        let (stays, lineage) = ((self.position, self.tag), self.lineage.clone());
        self.in_transaction(stays, None, lineage, |store, work| store.replace_inside(work, source))
    }

    fn replace_inside(&mut self, work: &mut WriteTx, source: &mut dyn Source) -> Result<()> {
        work.pipeline.finish(self.session()?)?;
        adopt::refuse_to_remake(self.session()?)?;
        self.session()?.allow_pauses()?;
        self.clear(work)?;
        let standing = source.snapshot(&mut |item| self.take_item(work, item))?;
        self.flush_rows(work)?;
        work.pipeline.finish(self.session()?)?;
        for table in std::mem::take(&mut work.emptied).values() {
            self.drop_replaced(table)?;
        }
        self.update_digests(work);
        if self.ledger.total() != standing.position.digest {
            return Err(source_damaged(&standing, self.ledger.digest(), &source.digests()?));
        }
        source.answers(standing.position.version, &mut |answer| {
            self.requests(work, requests::keep(answer))
        })?;
        self.take_log(work, source, standing.position.version)?;
        let (seen, becomes) = ((self.position, self.tag), (standing.position, standing.tag));
        self.requests(work, [state::compare_and_set(seen, becomes, Some(standing.at))])?;
        self.requests(work, [state::verified(Version(0))])?;
        (work.becomes, work.lineage) = (becomes, standing.lineage);
        Ok(())
    }

    fn clear(&mut self, work: &mut WriteTx) -> Result<()> {
        work.schema_changed = true;
        let reported = tables::reported(self.session()?)?;
        for (name, table) in std::mem::take(&mut self.tables) {
            self.ledger.remove(&name);
            let session = self.session()?;
            if table.is_as(reported.get(&name))
                && session.query(INTERFERES, &[text(&table.name)])?.is_empty()
            {
                session.batch(&format!("TRUNCATE ONLY {}", table.name))?;
                work.emptied.insert(name, table);
            } else {
                self.drop_replaced(&table)?;
            }
        }
        self.catalogue = Catalogue::of([])?;
        self.session()?.forget_prepared();
        let all = EMPTY.into_iter().chain(requests::FORGET_ALL);
        self.requests(work, all.map(|sql| (sql, Vec::new())))
    }

    /// Drops a table of the replaced contents, and logs what is lost with it.
    pub(super) fn drop_replaced(&mut self, table: &StoredTable) -> Result<()> {
        let session = self.session()?;
        let additions = side_effects::additions(session, table)?.join("; ");
        session.batch(&format!("DROP TABLE IF EXISTS {}", table.name)).map_err(|error| {
            if postgres::state(&error) != Some(&SqlState::DEPENDENT_OBJECTS_STILL_EXIST) {
                return error;
            }
            let name = &table.shape.name;
            let message = format!("the table {name} must be dropped or recreated, but PostgreSQL has objects that depend on it: {additions}");
            Error::invalid(codes::BACKING_REFUSED, message)
                .hint("nothing was changed; remove the views, foreign keys and inheritance that refer to the table, and try again")
        })?;
        if !additions.is_empty() {
            tracing::warn!(
                table = table.name,
                additions,
                "dropping a table with objects that were added in PostgreSQL"
            );
        }
        Ok(())
    }

    fn take_item(&mut self, work: &mut WriteTx, item: SnapshotItem<'_>) -> Result<()> {
        match item {
            SnapshotItem::Object(object) => {
                self.apply_step(work, &SchemaStep::Create(object.clone()))
            }
            SnapshotItem::Row { table, rowid, values } => {
                let declared = DeclaredTable { name: table.to_owned(), by_rowid: rowid.is_some() };
                self.insert_row(work, &declared, rowid, values)
            }
            SnapshotItem::Sequence(table, seq) => {
                self.requests(work, [state::write_sequence(table, Some(seq))])
            }
            SnapshotItem::Setting(name, value) => {
                self.requests(work, [write_setting(name, value)?])
            }
        }
    }

    /// The log up to `end`, as far as the source has it.
    fn take_log(
        &mut self,
        work: &mut WriteTx,
        source: &mut dyn Source,
        end: Version,
    ) -> Result<()> {
        let Some(oldest) = source.oldest()? else { return Ok(()) };
        let mut last = Version(oldest.0 - 1);
        while last < end {
            let mut commits: Vec<Commit> = source.after(last, LOG_BYTES)?;
            commits.retain(|commit| commit.version() <= end);
            let Some(newest) = commits.last() else { break };
            last = newest.version();
            for commit in &commits {
                for index in 0..commit.parts() {
                    let body = source.part(commit.version(), index)?;
                    self.requests(work, [log::append_part(commit.version(), &body)])?;
                }
            }
            self.requests(work, log::append(&commits))?;
            work.pipeline.finish(self.session()?)?;
        }
        Ok(())
    }
}
