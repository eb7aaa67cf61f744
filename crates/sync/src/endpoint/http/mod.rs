//! A remote endpoint, reached through a gateway or a node.
//!
//! ```text
//! this side ── Call, ranges ──▶ gateway ──▶ endpoint        a session there: one endpoint, one snapshot
//!           ◀── chunks, rows ──
//!
//! http://HOST:PORT        /v1/gateway                    a gateway, or a node's default database
//! http://HOST:PORT/DB     /v1/databases/DB/gateway       a node's database
//! ```
//!
//! Digests are computed next to the database, and only differences cross the network ([`super::wire`]). An expired
//! session is reopened, unless it held a snapshot. A call resumes after a broken connection.
//!
//! The token comes from the environment (`SYNCLINE_TOKEN`, or a file named by `SYNCLINE_TOKEN_FILE`), never from
//! the URL, and obeys the rule for [plain links](syncline_base::net::plain_link).
//!
//! Left out: several calls at a time, sending rows while others are still read, and gateways below a path.

mod credentials;
mod failure;
mod known;
mod login;
mod retry;
mod session;
mod transport;
mod upload;
pub(super) mod watch;

use std::cell::RefCell;
use std::time::Instant;

use serde::de::DeserializeOwned;
use syncline_base::codes;
use syncline_base::error::{Error, Kind, Result};

use super::counter::Counter;
use super::identity::DatabaseIdentity;
use super::registry::{RegistryReply, RegistryRequest};
use super::site::Site;
use super::sqlite::Access;
use super::wire::{self, Call, Kind as Piece};
use super::{
    Applied, Batch, Chunk, Column, Endpoint, Engine, Horizon, Key, Plan, Probe, Range, Sink,
    Skipped, Summary, Table, Traffic, VirtualTable,
};
use failure::missing;
use known::Known;
use session::RemoteSession;
use upload::Uploader;

pub use credentials::Credentials;
pub use login::Login;

/// A database behind a gateway, or of a node.
pub struct HttpEndpoint {
    address: String,
    engine: Engine,
    site: Option<Site>,
    session: RefCell<RemoteSession>,
    /// What came with the tables.
    skipped: Vec<Skipped>,
    known: Known,
    uploader: Uploader,
}

impl HttpEndpoint {
    /// Begins a session at the gateway.
    pub fn open(url: &str, access: Access, login: &Login) -> Result<HttpEndpoint> {
        HttpEndpoint::open_site(url, access, login, None)
    }

    /// Begins a session, which the gateway limits to the site's rows if a site is given.
    pub fn open_site(
        url: &str,
        access: Access,
        login: &Login,
        site: Option<&Site>,
    ) -> Result<HttpEndpoint> {
        let (session, engine) = RemoteSession::open(url, access, login, site)?;
        let address = session.address.clone();
        Ok(HttpEndpoint {
            address,
            engine,
            site: site.cloned(),
            session: RefCell::new(session),
            skipped: Vec::new(),
            known: Known::default(),
            uploader: Uploader::default(),
        })
    }

    fn ask<T: DeserializeOwned>(&self, call: &Call) -> Result<T> {
        self.session.borrow_mut().value(call, &[])
    }

    /// Makes a call that ends the snapshot at the gateway.
    fn ask_outside_snapshot<T: DeserializeOwned>(&mut self, call: &Call) -> Result<T> {
        self.session.get_mut().has_snapshot = false;
        self.ask(call)
    }

    fn begin_by(&mut self, call: &Call) -> Result<Horizon> {
        let session = self.session.get_mut();
        if self.site.is_some() {
            // The gateway holds no snapshot for a site, so the request would have no effect.
            return Ok(Horizon::Untold);
        }
        session.has_snapshot = false;
        let horizon = session.value(call, &[])?;
        session.has_snapshot = true;
        Ok(horizon)
    }
}

impl Endpoint for HttpEndpoint {
    fn address(&self) -> &str {
        &self.address
    }

    fn engine(&self) -> Engine {
        self.engine
    }

    fn needs_old_forms(&self) -> bool {
        !self.session.borrow().knows_printed_forms
    }

    fn tables(&mut self) -> Result<Vec<Table>> {
        let (tables, skipped) = self.known.catalogue(self.session.get_mut())?;
        self.skipped = skipped;
        Ok(tables)
    }

    fn virtual_tables(&mut self) -> Result<Vec<VirtualTable>> {
        self.ask(&Call::VirtualTables)
    }

    fn skipped(&mut self) -> Result<Vec<Skipped>> {
        Ok(self.skipped.clone())
    }

    fn begin(&mut self) -> Result<Horizon> {
        self.begin_by(&Call::Begin)
    }

    fn begin_apart(&mut self) -> Result<Horizon> {
        self.begin_by(&Call::BeginApart)
    }

    fn end(&mut self) -> Result<()> {
        let session = self.session.get_mut();
        if std::mem::take(&mut session.has_snapshot) {
            session.value(&Call::End, &[])
        } else {
            Ok(())
        }
    }

    fn read(&mut self, plan: &Plan, ranges: &[Range], sink: &mut Sink<'_>) -> Result<()> {
        let parts = [(Piece::Ranges, wire::encode_ranges(ranges))];
        self.session.get_mut().rows(&Call::Read { plan: plan.clone() }, &parts, sink)
    }

    fn rows(&mut self, plan: &Plan, keys: &[Key], sink: &mut Sink<'_>) -> Result<()> {
        let parts = [(Piece::Keys, wire::encode_keys(keys))];
        self.session.get_mut().rows(&Call::Rows { plan: plan.clone() }, &parts, sink)
    }

    fn digest(&mut self, plan: &Plan, ranges: &[Range], bits: u32) -> Result<Vec<Vec<Chunk>>> {
        let parts = [(Piece::Ranges, wire::encode_ranges(ranges))];
        let call = Call::Digest { plan: plan.clone(), bits };
        let mut all = Vec::with_capacity(ranges.len());
        self.session.get_mut().call(&call, &parts, &mut |frame| {
            all.extend(wire::decode_chunks(&frame.payload)?);
            Ok(())
        })?;
        let ends = all.iter().map(|chunks: &Vec<Chunk>| chunks.last().map(|last| &last.end));
        match ends.eq(ranges.iter().map(|range| Some(&range.upto))) {
            true => Ok(all),
            false => Err(missing("the digests of all ranges")),
        }
    }

    fn since(
        &mut self,
        plan: &Plan,
        version: Option<&[u8]>,
        strict: bool,
        sink: &mut Sink<'_>,
    ) -> Result<()> {
        let version: Vec<Key> = version.map(<[u8]>::to_vec).into_iter().collect();
        let parts = [(Piece::Keys, wire::encode_keys(&version))];
        self.session.get_mut().rows(&Call::Since { plan: plan.clone(), strict }, &parts, sink)
    }

    fn newest(&mut self, plan: &Plan) -> Result<Option<Key>> {
        self.session.get_mut().key(&Call::Newest { plan: plan.clone() }, &[])
    }

    fn count(&mut self, plan: &Plan) -> Result<Option<u64>> {
        self.ask(&Call::Count { plan: plan.clone() })
    }

    fn nth_key(&mut self, plan: &Plan, after: Option<&Key>, n: usize) -> Result<Option<Key>> {
        let after: Vec<Key> = after.cloned().into_iter().collect();
        let parts = [(Piece::Keys, wire::encode_keys(&after))];
        self.session.get_mut().key(&Call::NthKey { plan: plan.clone(), n }, &parts)
    }

    fn survey(&mut self, probes: &[Probe<'_>]) -> Result<Vec<Summary>> {
        self.known.survey(self.session.get_mut(), probes)
    }

    fn apply(&mut self, batch: &Batch<'_>) -> Result<Applied> {
        self.known.write_state(batch.state);
        let mut uploads = Vec::new();
        let parts = self.uploader.batch_frames(batch, &mut uploads);
        let session = self.session.get_mut();
        session.has_snapshot = false;
        let call = Call::Apply { plan: batch.plan.clone(), state: batch.state.to_vec() };
        let applied = session.value(&call, &parts);
        self.uploader.record_write(&uploads, &applied);
        applied
    }

    fn upload(&mut self, row: &[u8], until: Instant) -> Result<Option<u64>> {
        self.uploader.upload(self.session.get_mut(), row, until)
    }

    fn apply_together(&mut self, batches: &[Batch<'_>]) -> Result<Vec<Applied>> {
        let session = self.session.get_mut();
        session.has_snapshot = false;
        for batch in batches {
            self.known.write_state(batch.state);
        }
        let plans = batches.iter().map(|batch| batch.plan.clone()).collect();
        let states = batches.iter().map(|batch| batch.state.to_vec()).collect();
        let (mut parts, mut uploads) = (Vec::new(), Vec::new());
        for batch in batches {
            parts.extend(self.uploader.batch_frames(batch, &mut uploads));
        }
        let applied = session.value(&Call::ApplyTogether { plans, states }, &parts);
        self.uploader.record_write(&uploads, &applied);
        applied
    }

    fn identities(&mut self) -> Result<Vec<DatabaseIdentity>> {
        self.ask(&Call::Identities)
    }

    fn counters(&mut self) -> Result<Vec<Counter>> {
        self.ask(&Call::Counters)
    }

    fn advance_counters(&mut self, counters: &[Counter]) -> Result<()> {
        self.end()?;
        self.ask(&Call::AdvanceCounters { counters: counters.to_vec() })
    }

    fn drop_order_indexes(&mut self, tables: &[String]) -> Result<()> {
        self.end()?;
        self.ask(&Call::DropOrderIndexes { tables: tables.to_vec() })
    }

    fn registry(&mut self, request: &RegistryRequest) -> Result<RegistryReply> {
        self.ask_outside_snapshot(&Call::Registry { request: request.clone() })
    }

    fn state(&mut self, prefix: &str) -> Result<Vec<(String, String)>> {
        self.known.state(self.session.get_mut(), prefix)
    }

    fn detailed(&mut self, tables: Vec<Table>) -> Result<Vec<Table>> {
        self.ask(&Call::Detailed { tables })
    }

    fn create_statements(&self, tables: &[Table]) -> Result<Vec<String>> {
        self.ask(&Call::CreateStatements { tables: tables.to_vec() })
    }

    fn add_column_statement(&self, table: &str, column: &Column) -> Result<String> {
        let (table, column) = (table.to_owned(), column.clone());
        self.ask(&Call::AddColumnStatement { table, column })
    }

    fn make(&mut self, tables: &[Table]) -> Result<()> {
        self.ask_outside_snapshot(&Call::Make { tables: tables.to_vec() })
    }

    fn add_columns(&mut self, additions: &Table) -> Result<()> {
        self.ask_outside_snapshot(&Call::AddColumns { additions: additions.clone() })
    }

    fn add_index(&mut self, table: &str, index: &super::table::Index) -> Result<()> {
        self.ask_outside_snapshot(&Call::AddIndex { table: table.to_owned(), index: index.clone() })
    }

    fn create(&mut self, _statements: &[String]) -> Result<()> {
        let what = "a gateway runs no statements that others wrote";
        Err(Error::new(Kind::Forbidden, codes::ENDPOINT_FORBIDDEN, what)
            .hint("run them where the database is"))
    }

    fn warnings(&mut self, tables: &[Table]) -> Result<Vec<String>> {
        // Warnings depend on the names and triggers only.
        let outline = |table: &Table| Table {
            columns: Vec::new(),
            key: Vec::new(),
            unique: Vec::new(),
            foreign_keys: Vec::new(),
            rows: None,
            bytes: None,
            made_by: Vec::new(),
            details: None,
            ..table.clone()
        };
        self.ask(&Call::Warnings { tables: tables.iter().map(outline).collect() })
    }

    fn snapshot_warning(&mut self) -> Result<Option<String>> {
        match self.engine {
            Engine::Sqlite => self.ask(&Call::SnapshotWarning),
            _ => Ok(None),
        }
    }

    fn sends_every_row(&self) -> bool {
        false
    }

    fn traffic(&self) -> Traffic {
        let session = self.session.borrow();
        session.traffic()
    }

    fn site(&self) -> Option<&Site> {
        self.site.as_ref()
    }

    fn limit_rate(&mut self, bytes_per_second: Option<u64>) -> bool {
        self.session.get_mut().limit_rate(bytes_per_second);
        true
    }
}
