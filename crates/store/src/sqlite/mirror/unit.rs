//! The transaction of a round: a unit that becomes a commit, or a fill, which logs nothing.

use rusqlite::ffi::SQLITE_DBCONFIG_ENABLE_TRIGGER;
use syncline_base::change::layout::MIRROR_SCHEMA_TABLE;
use syncline_base::change::{Captured, DatabaseDigest, Timestamp};
use syncline_base::error::Result;

use crate::sqlite::SqliteStore;
use crate::sqlite::capture::CaptureMode;
use crate::sqlite::meta::state;
use crate::sqlite::schema::sequences::Sequences;

impl SqliteStore {
    /// Whether a mirror has ever filled this copy.
    pub fn was_mirrored(&self) -> bool {
        self.schema.shapes.contains_key(MIRROR_SCHEMA_TABLE)
    }

    /// Call it between groups. A switch makes SQLite prepare every statement anew, so it is not repeated.
    pub fn ensure_following(&self) -> Result<()> {
        if self.db.is_configured(SQLITE_DBCONFIG_ENABLE_TRIGGER) {
            self.follow()?;
        }
        Ok(())
    }

    /// Includes what the open unit has written.
    pub fn present_digests(&mut self) -> &DatabaseDigest {
        self.capture.flush_digests(&mut self.ledger);
        self.ledger.digest()
    }

    /// Gives the copy these AUTOINCREMENT counters. It must come after the rows, whose inserts advance them.
    pub(crate) fn mirror_sequences(&mut self, wanted: &Sequences) -> Result<()> {
        self.unit().watch.counts = true;
        let present = self.read_sequences()?;
        for (table, counter, _) in wanted.changes(&present, &Default::default())? {
            self.statements.sequences.set(self.db, table, counter)?;
            self.unit().watch.sequence = true;
        }
        Ok(())
    }

    /// Opens a unit in an empty copy, in which rows are summed and not logged.
    pub fn begin_fill(&mut self) -> Result<()> {
        assert!(self.schema.entries.is_empty(), "only an empty copy is filled");
        self.begin()?;
        self.begin_unit(false)?;
        self.capture.mode = CaptureMode::Sum;
        Ok(())
    }

    /// Commits the fill as the version after that of `old`. No log has that version, so other copies heal to it.
    pub fn finish_fill(&mut self, old: &SqliteStore, at: Timestamp) -> Result<()> {
        let epoch = old.lineage.last().expect("a leader has an epoch");
        let version = old.position.version.next();
        assert_eq!(epoch.first, version, "a fill begins an epoch");
        let digest = self.present_digests().total();
        let filled =
            Captured { at, body: Vec::new(), digest }.order(epoch, version, old.position.chain);

        self.unit = None;
        self.capture.mode = CaptureMode::Off;
        state::write_lineage(self.db, &old.lineage)?;
        self.lineage = old.lineage.clone();
        self.tag = epoch.tag;
        self.set_head(filled.position(), at);
        self.commit().map(drop)
    }
}
