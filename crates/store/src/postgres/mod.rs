//! A store on a PostgreSQL server: rows in ordinary typed tables, log and position beside them.
//!
//! ```text
//!   commits ──▶ apply ──▶ pipeline ──▶ session ──▶ server
//!                 │ steps                 ▲
//!                 ▼                       │
//!              catalogue (SQLite's schema, without rows)      source: snapshot, recount, log
//! ```
//!
//! Any PostgreSQL tool can read the tables. SQLite's schema is stored as text and recreated when a copy is loaded. An
//! empty in-memory SQLite with that schema computes the shapes and keys that a schema step produces.
//!
//! A store has one session and reconnects when it is lost. It keeps its cached position, which the fence validates.
//! After `OUTCOME_UNKNOWN` the caller must take the next epoch, which waits for the transaction in doubt, and then read
//! the position.
//!
//! Left out: clients' SQL. A writer runs it on a SQLite copy of its own, and commits here what it captured.

mod adopt;
mod apply;
mod connect;
mod copy;
mod defaults;
mod failure;
mod fill;
mod form;
mod held;
mod jsonb;
mod lease;
mod listen;
mod log;
mod missing_defaults;
mod parameter;
mod pipeline;
mod refusals;
mod release;
mod requests;
mod restate;
mod sequences;
mod side_effects;
mod source;
mod state;
mod steps;
mod store;
mod survey;
mod tables;
#[cfg(test)]
mod tests;
mod types;
mod undo;

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

pub(crate) use listen::Listener;
pub(crate) use source::PostgresSource;
pub use syncline_base::net::postgres::PostgresPlace;

use syncline_base::change::{Lineage, Position, Tag, Timestamp};
use syncline_base::error::Result;

use crate::ledger::Ledger;
use crate::sqlite::Catalogue;
use apply::WriteTx;
use connect::{Purpose, StoreSession};
use failure::unavailable;
use lease::{LeaseKeeper, Pulse};
use missing_defaults::MissingDefaults;
use parameter::text;
use pipeline::Expect;
use source::Model;
use tables::StoredTable;

/// A copy of one database in PostgreSQL.
pub(crate) struct PostgresStore {
    place: PostgresPlace,
    session: Option<StoreSession>,
    /// The PostgreSQL schema that it lies in.
    schema: String,
    catalogue: Catalogue,
    tables: HashMap<String, Arc<StoredTable>>,
    /// The tables have foreign keys, so the order of rows across tables matters.
    has_foreign_keys: bool,
    missing_defaults: MissingDefaults,
    /// The model must be read again, as after a change of the schema that was rolled back.
    stale: bool,
    /// A transaction is open: a session that is lost now is not replaced.
    open: bool,
    ledger: Ledger,
    position: Position,
    tag: Tag,
    lineage: Lineage,
    /// Tells the last background recount to give up.
    recount_interrupted: Arc<AtomicBool>,
    /// Shared with the session and the lease keeper.
    pulse: Pulse,
    /// Runs while this handle holds the epoch.
    lease_keeper: Option<LeaseKeeper>,
}

impl PostgresStore {
    /// Opens (or makes) the copy in the first schema of the user's `search_path`.
    pub fn open(place: PostgresPlace) -> Result<PostgresStore> {
        let mut store = PostgresStore {
            place,
            session: None,
            schema: String::new(),
            catalogue: Catalogue::of([])?,
            tables: HashMap::new(),
            has_foreign_keys: false,
            missing_defaults: MissingDefaults::default(),
            stale: false,
            open: false,
            ledger: Ledger::default(),
            position: Position::default(),
            tag: Tag::default(),
            lineage: Lineage::default(),
            recount_interrupted: Arc::default(),
            pulse: Pulse::default(),
            lease_keeper: None,
        };
        let session = store.session()?;
        state::create(session)?;
        store.schema = store.session()?.current_schema()?;
        store.load()?;
        Ok(store)
    }

    /// Reads position, lineage, schema and digests, as they are now.
    pub(crate) fn load(&mut self) -> Result<()> {
        self.inside(|store| {
            store.session()?.begin("ISOLATION LEVEL REPEATABLE READ READ ONLY")?;
            store.load_inside()?;
            store.session()?.batch("COMMIT")
        })
    }

    fn load_inside(&mut self) -> Result<()> {
        self.load_model()?;
        let standing = state::standing(self.session()?)?;
        self.ledger = Ledger::new(state::digests(self.session()?)?);
        (self.position, self.tag) = (standing.position, standing.tag);
        self.lineage = standing.lineage;
        Ok(())
    }

    fn load_model(&mut self) -> Result<()> {
        let model = Model::read(self.session()?)?;
        self.missing_defaults.clone().load(self.session()?, &model.catalogue)?;
        self.catalogue = model.catalogue;
        let named = |table: StoredTable| (table.shape.name.clone(), Arc::new(table));
        self.tables = model.tables.into_iter().map(named).collect();
        self.has_foreign_keys = tables::have_foreign_keys(self.session()?)?;
        self.stale = false;
        Ok(())
    }

    fn interrupt_recount(&self) {
        self.recount_interrupted.store(true, Ordering::Release);
    }

    /// The session; another one, if it was lost.
    fn session(&mut self) -> Result<&mut StoreSession> {
        if self.session.as_ref().is_none_or(StoreSession::is_lost) {
            if self.open {
                return Err(unavailable("the connection was lost"));
            }
            let mut session = StoreSession::open(&self.place, Purpose::Write)?;
            session.pulse = self.pulse.clone();
            if let Some(process) = self.session.as_ref().and_then(StoreSession::abandoned_process) {
                lease::end_transactions(&mut session, Some(process))?;
            }
            self.session = Some(session);
        }
        Ok(self.session.as_mut().expect("it was put there"))
    }

    /// Runs `work`, which begins and ends a transaction; undoes what it leaves behind when it fails.
    fn inside<T>(&mut self, work: impl FnOnce(&mut PostgresStore) -> Result<T>) -> Result<T> {
        self.session()?;
        self.open = true;
        let done = work(self);
        self.open = false;
        if let (Err(_), Some(session)) = (&done, &mut self.session) {
            session.rollback();
        }
        done
    }

    /// Runs `work` in a transaction behind the fence, which moves the position to `becomes`; then writes what
    /// follows from it, and commits.
    fn in_transaction(
        &mut self,
        becomes: (Position, Tag),
        at: Option<Timestamp>,
        lineage: Lineage,
        work: impl FnOnce(&mut PostgresStore, &mut WriteTx) -> Result<()>,
    ) -> Result<Position> {
        if self.stale {
            self.load_model()?;
        }
        let mark = self.ledger.mark();
        let mut open = WriteTx::towards(becomes, lineage);
        let done = self.inside(|store| {
            let sent = store.begin(&mut open, at).and_then(|()| work(store, &mut open));
            let sent = sent.and_then(|()| store.end(&mut open));
            if let Err(error) = sent {
                // What was sent before may have failed already: that is then the reason.
                if let Ok(session) = store.session() {
                    open.pipeline.finish(session)?;
                }
                return Err(error);
            }
            open.pipeline.commit(store.session()?)
        });
        if let Err(error) = done {
            self.ledger.undo_to(mark);
            self.stale |= open.schema_changed;
            return Err(error);
        }
        self.ledger.settle();
        (self.position, self.tag) = open.becomes;
        self.lineage = open.lineage;
        // The columns may have other names now. The commit stands even if they cannot be read.
        if open.schema_changed && !self.missing_defaults.is_empty() {
            self.stale = self.load_model().is_err();
        }
        Ok(self.position)
    }

    fn begin(&mut self, work: &mut WriteTx, at: Option<Timestamp>) -> Result<()> {
        let (sql, parameters) = state::compare_and_set((self.position, self.tag), work.becomes, at);
        let session = self.session()?;
        work.pipeline.begin(session);
        work.pipeline.send(session, sql, parameters, Expect::Fence)
    }

    /// Sends the digests, lineage, schema and notification.
    fn end(&mut self, work: &mut WriteTx) -> Result<()> {
        let changed = self.ledger.changed().into_iter();
        let (there, gone): (Vec<_>, Vec<_>) =
            changed.map(|name| (name, self.ledger.get(name))).partition(|(_, is)| is.is_some());
        let forgotten: Vec<_> =
            gone.into_iter().map(|(name, _)| state::forget_digest(name)).collect();
        let digests = state::digest_columns(there.into_iter().filter_map(|(n, is)| Some((n, is?))));
        self.requests(work, forgotten)?;
        self.requests(work, state::write_lineage(&self.lineage, &work.lineage))?;
        if work.schema_changed {
            let objects = state::write_objects(self.catalogue.objects());
            self.requests(work, objects)?;
        }
        let news = [text(&listen::channel(&self.schema)), text(&work.becomes.0.to_string())];
        let end = state::end(digests, news, work.logged.take());
        self.requests(work, [end])
    }
}
