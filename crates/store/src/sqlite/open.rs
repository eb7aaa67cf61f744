//! Opens a store and loads its state from the file.

use std::path::Path;
use std::sync::Arc;

use syncline_base::change::{Lineage, Position, Tag, Timestamp};
use syncline_base::error::Result;

use super::apply::appliers::Appliers;
use super::capture::Capture;
use super::meta::{log, state};
use super::schema::Schema;
use super::write::group;
use super::{Db, Deadline, GroupStatements, SqliteStore, Sync, WalLength, connection, recount};
use crate::Encoding;
use crate::disk::Disk;
use crate::ledger::Ledger;

impl GroupStatements {
    fn new(db: Db) -> Result<GroupStatements> {
        Ok(GroupStatements {
            begin: db.prepare("BEGIN IMMEDIATE")?,
            commit: db.prepare("COMMIT")?,
            rollback: db.prepare("ROLLBACK")?,
            savepoint: db.prepare("SAVEPOINT _syncline_unit")?,
            release: db.prepare("RELEASE _syncline_unit")?,
            rollback_to: db.prepare("ROLLBACK TO _syncline_unit")?,
            position: db.prepare(state::READ_POSITION)?,
            schema_cookie: db.prepare("PRAGMA main.schema_version")?,
            write_position: db.prepare(state::WRITE_POSITION)?,
            write_table: db.prepare(state::WRITE_TABLE)?,
            delete_table: db.prepare(state::DELETE_TABLE)?,
            insert_log: log::prepare_insert(db)?,
            requests: None,
            sequences: Default::default(),
        })
    }
}

impl SqliteStore {
    /// Opens (or makes) the copy in the file `path` of `disk`. `commit_limit` bounds the bytes of one
    /// commit.
    pub fn open(
        disk: Arc<dyn Disk>,
        path: &Path,
        sync: Sync,
        commit_limit: u64,
    ) -> Result<SqliteStore> {
        SqliteStore::open_for(Encoding::Utf8, disk, path, sync, commit_limit)
    }

    /// Like [`open`](Self::open). A new file gets `encoding`, which must match the source that will fill it.
    pub fn open_for(
        encoding: Encoding,
        disk: Arc<dyn Disk>,
        path: &Path,
        sync: Sync,
        commit_limit: u64,
    ) -> Result<SqliteStore> {
        let mut connection = connection::open_encoded(disk.as_ref(), path, sync, encoding)?;
        let db = Db::of(&connection);
        db.execute_batch("BEGIN IMMEDIATE")?;
        state::create(db)?;
        db.execute_batch("COMMIT")?;
        state::make_durable(db)?;
        db.execute_batch(group::PROBE)?;
        let (client, context) = connection::set_up_for_clients(&mut connection)?;
        let mut store = SqliteStore {
            statements: GroupStatements::new(db)?,
            appliers: Appliers::default(),
            client,
            capture: Capture::install(db, commit_limit),
            deadline: Deadline::install(db),
            wal_length: WalLength::install(db),
            context,
            db,
            connection,
            schema: Schema::default(),
            drift: None,
            checked_cookie: None,
            ledger: Ledger::default(),
            position: Position::default(),
            tag: Tag::default(),
            lineage: Lineage::default(),
            sequences: None,
            renamed_parents: Vec::new(),
            newest_held: None,
            releases_held: false,
            size: Default::default(),
            compresses_log: false,
            is_vacuum_due: false,
            compaction_due: None,
            applied_drops: Default::default(),
            statistics: Default::default(),
            rows: Default::default(),
            writer_share: None,
            key_order: super::write::key_order::KeyOrder::new(),
            reservations: Default::default(),
            group: None,
            unit: None,
            path: path.to_owned(),
            disk,
        };
        store.load()?;
        store.adopt_unlogged()?;
        Ok(store)
    }

    /// Reads position, lineage, schema and digests from the file.
    pub(crate) fn load(&mut self) -> Result<()> {
        let db = self.db;
        db.execute_batch("BEGIN")?;
        let loaded = self.load_inside();
        db.execute_batch("ROLLBACK")?;
        loaded
    }

    fn load_inside(&mut self) -> Result<()> {
        let row = state::position(self.db)?;
        // A new epoch or a vacuum must not make another program's schema the committed one.
        let is_same_commit = !self.lineage.0.is_empty()
            && (row.position.chain, row.position.digest)
                == (self.position.chain, self.position.digest);
        let committed = self.committed_schema().filter(|_| is_same_commit);
        self.position = row.position;
        self.tag = row.tag;
        self.lineage = state::lineage(self.db)?;
        self.load_schema(committed)
    }

    /// Computes the digests of tables that predate Syncline, once, before the first commit.
    fn adopt_unlogged(&mut self) -> Result<()> {
        let untouched = self.position == Position::default() && self.lineage.0.is_empty();
        if !untouched || self.schema.shapes.is_empty() {
            return Ok(());
        }
        self.db.execute_batch("BEGIN IMMEDIATE")?;
        self.ledger = Ledger::new(recount::database(self.db)?);
        for (name, table) in self.ledger.digest().tables() {
            state::write_table(&mut self.statements.write_table, name, table)?;
        }
        let position = Position { digest: self.ledger.total(), ..self.position };
        self.write_position(position, self.tag, Timestamp(0))?;
        self.db.execute_batch("COMMIT")?;
        self.position = position;
        Ok(())
    }
}
