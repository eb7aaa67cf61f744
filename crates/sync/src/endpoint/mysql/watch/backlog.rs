//! The transactions that were read from the log and that no round has confirmed.
//!
//! ```text
//! events ──▶ open ──▶ pending ──────────────▶ visible ──▶ forgotten
//!              │         ▲     under a floor            confirm
//!              └▶ prepared (XA)
//! ```

use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};

use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::super::binlog::event::{Event, LogPlace, LoggedEvent};
use super::super::binlog::key::RowChange;
use super::super::binlog::rows::{LoggedColumn, Rows, TableMap};
use super::super::binlog::statement::{Mentions, Statement};
use super::super::binlog::target::{TableName, Target};
use super::bystanders::is_system_table;
use super::effects::{Effects, memory, record};
use super::position::{LogPosition, Witness};
use super::scope::Scope;
use super::statements::LoggedStatements;
use crate::endpoint::watch::{Cause, Change, ChangedKeys, MAX_KEY_BYTES};

/// How many transactions are kept apart. Older ones are merged, and count as visible only when all of them do.
const MAX_TRANSACTIONS: usize = 4096;
const MAX_WITNESSES: usize = 64;

/// The transaction whose events are arriving.
struct OpenTransaction {
    logged: LoggedTransaction,
    effects: Effects,
}

struct LoggedTransaction {
    witness: Witness,
    end: LogPlace,
    /// The XA transaction that this one commits.
    commits_xid: Option<String>,
}

/// Transactions that are logged, but may not be visible yet.
struct Pending {
    id: LogPosition,
    effects: Effects,
}

/// A table of the followed database, as a table map describes it.
struct MappedTable {
    name: String,
    columns: Option<Vec<LoggedColumn>>,
}

pub(super) struct Backlog {
    /// Any snapshot that begins from now on sees the transactions under the floor.
    floor: LogPosition,
    /// B had these transactions when the stream began. They are read only as witnesses.
    delivered: LogPosition,
    open: Option<OpenTransaction>,
    /// `None` stands for a table of another database.
    maps: HashMap<u64, Option<MappedTable>>,
    prepared: HashMap<String, Effects>,
    pending: Vec<Pending>,
    /// The effects of events outside any transaction. They become visible with the next floor.
    stray: Effects,
    pub visible: Effects,
    /// The names in visible DDL that the tables' descriptions may not reflect.
    pub undescribed: Option<Mentions>,
    /// The newest transactions of all databases, oldest first.
    recent: VecDeque<LoggedTransaction>,
    /// What MariaDB's newest checkpoint vouches for.
    checkpoint: LogPlace,
    /// An upper bound of the keys' memory.
    key_bytes: usize,
    /// Whether a round is needed for something that was read since the watch cleared this flag.
    pub has_news: bool,
    /// A followed table that was written since the watch took this name.
    pub written: Option<String>,
    pub statements: LoggedStatements,
}

impl Backlog {
    pub fn new(floor: LogPosition) -> Backlog {
        Backlog {
            delivered: floor.clone(),
            floor,
            open: None,
            maps: HashMap::new(),
            prepared: HashMap::new(),
            pending: Vec::new(),
            stray: Effects::default(),
            visible: Effects::default(),
            undescribed: None,
            recent: VecDeque::new(),
            checkpoint: LogPlace::default(),
            key_bytes: 0,
            has_news: false,
            written: None,
            statements: LoggedStatements::default(),
        }
    }

    pub fn take(&mut self, scope: &Scope, logged: LoggedEvent<'_>) {
        let LoggedEvent { event, end, checksum } = logged;
        let is_boundary = matches!(
            event,
            Event::Gtid { .. } | Event::MariaGtid(_) | Event::Checkpoint(_) | Event::Gap
        );
        if is_boundary {
            self.close(scope);
        } else if let Some(OpenTransaction { logged, .. }) = &mut self.open {
            logged.end = end;
            if let LogPosition::Maria(_) = logged.witness.id {
                logged.witness.stamp =
                    xxh3_64_with_seed(&checksum.to_le_bytes(), logged.witness.stamp);
            }
        }
        match event {
            Event::Gtid { id, committed_at } => {
                self.begin(LogPosition::Mysql(id), committed_at, end)
            }
            Event::MariaGtid(start) => self.begin(LogPosition::Maria(start), checksum.into(), end),
            Event::Checkpoint(place) => self.checkpoint = self.checkpoint.max(place),
            Event::TableMap(map) => self.take_map(scope, &map),
            Event::Rows(rows) => self.take_rows(scope, &rows),
            Event::Statement { database, text } => self.take_statement(scope, database, text),
            Event::Commit => self.close(scope),
            Event::XaPrepare { xid } => {
                // Its rows are logged now, but visible only after its commit, and no position tells exactly when.
                self.current().discard_rows();
                if let Some(open) =
                    self.open.as_mut().filter(|_| self.prepared.len() < MAX_TRANSACTIONS)
                {
                    self.prepared.insert(xid, std::mem::take(&mut open.effects));
                }
                self.close(scope);
            }
            Event::Unknown | Event::Gap => {
                self.outdate_catalog(&Mentions::everything());
                self.current().merge(Effects::unknown(Cause::Unexplained))
            }
        }
    }

    fn begin(&mut self, id: LogPosition, stamp: u64, end: LogPlace) {
        let logged = LoggedTransaction { witness: Witness { id, stamp }, end, commits_xid: None };
        self.open = Some(OpenTransaction { logged, effects: Effects::default() });
    }

    fn current(&mut self) -> &mut Effects {
        self.open.as_mut().map_or(&mut self.stray, |open| &mut open.effects)
    }

    /// Ends the open transaction. DDL has no closing event, so the reader also calls this at the end of the log.
    pub fn close(&mut self, scope: &Scope) {
        self.maps.clear();
        let Some(OpenTransaction { logged, effects }) = self.open.take() else { return };
        let id = &logged.witness.id;
        // Transactions without effects are kept too, so that merged GTIDs form few ranges.
        if !self.delivered.covers(id) {
            self.note(scope, &effects);
            self.pending.push(Pending { id: id.clone(), effects });
        }
        if self.pending.len() > MAX_TRANSACTIONS {
            let merged: Vec<Pending> = self.pending.drain(1..MAX_TRANSACTIONS / 2).collect();
            for later in merged {
                self.pending[0].id.extend(later.id);
                self.pending[0].effects.merge(later.effects);
            }
        }
        if self.recent.len() == MAX_TRANSACTIONS {
            self.recent.pop_front();
        }
        self.recent.push_back(logged);
    }

    fn note(&mut self, scope: &Scope, effects: &Effects) {
        self.has_news = self.has_news || effects.needs_round(scope);
        if self.written.is_none() {
            self.written = effects.any_table(scope).cloned();
        }
    }

    fn take_map(&mut self, scope: &Scope, map: &TableMap<'_>) {
        let table =
            || MappedTable { name: scope.fold(map.table).into_owned(), columns: map.columns() };
        self.maps.insert(map.id, scope.is_database(map.database).then(table));
    }

    fn take_rows(&mut self, scope: &Scope, rows: &Rows<'_>) {
        let effects = self.open.as_mut().map_or(&mut self.stray, |open| &mut open.effects);
        match self.maps.get(&rows.table_id) {
            Some(Some(table)) => self.key_bytes += read_keys(scope, table, rows, effects),
            Some(None) => {}
            None => effects.everything = Some(Cause::Unexplained),
        }
        if rows.ends_statement {
            self.maps.clear();
        }
        if self.key_bytes > MAX_KEY_BYTES {
            self.shed_keys();
        }
    }

    fn take_statement(&mut self, scope: &Scope, database: &[u8], text: &[u8]) {
        let is_ours = |names: &Mentions| {
            scope.is_database(&String::from_utf8_lossy(database)) || names.includes(&scope.database)
        };
        let unexplained = |effects| Effects { everything: Some(Cause::Unexplained), ..effects };
        let statement = Statement::classify(text);
        if let Statement::Ddl(names) | Statement::Unexplained(Some(names)) = &statement {
            self.outdate_catalog(names);
        }
        let target = match statement {
            Statement::Ddl(_) | Statement::Truncate(_) | Statement::Unexplained(_) => {
                Target::of(text, &String::from_utf8_lossy(database))
            }
            Statement::Harmless
            | Statement::Rollback
            | Statement::XaCommit(_)
            | Statement::XaRollback(_) => None,
        };
        let effects = match statement {
            _ if let Some(target) = target => self.effects_of(scope, target, text),
            Statement::Ddl(names) if is_ours(&names) => Effects::ddl(names),
            Statement::Truncate(names) if is_ours(&names) => {
                Effects { altered: Some(names), ..Effects::default() }
            }
            Statement::Harmless | Statement::Ddl(_) | Statement::Truncate(_) => return,
            Statement::Rollback => return self.current().discard_rows(),
            Statement::Unexplained(names) => {
                self.statements.report(None, text, "it is not understood");
                unexplained(names.map(Effects::ddl).unwrap_or_default())
            }
            Statement::XaRollback(xid) => {
                self.prepared.remove(&xid);
                return;
            }
            Statement::XaCommit(xid) => {
                let prepared = self.prepared.remove(&xid);
                if let Some(open) = &mut self.open {
                    open.logged.commits_xid = Some(xid);
                }
                // Otherwise it was prepared before the stream began.
                prepared.unwrap_or_else(|| unexplained(Effects::default()))
            }
        };
        self.current().merge(effects);
    }

    fn effects_of(&mut self, scope: &Scope, target: Target, text: &[u8]) -> Effects {
        let mut effects = Effects::default();
        match target {
            Target::Emptied(name) if scope.is_database(&name.database) => {
                effects.truncated.insert(scope.fold(&name.table).into_owned());
            }
            Target::Emptied(_) => {}
            Target::Written(name) | Target::WrittenAmongOthers(name) if scope.ignores(&name) => {
                self.statements.ignored.insert(scope.fold(&name.to_string()).into_owned());
            }
            Target::Written(name) | Target::WrittenAmongOthers(name)
                if scope.is_followed(&name) =>
            {
                self.statements.report(None, text, "it does not show which rows it writes");
                effects.everything = Some(Cause::Unexplained);
            }
            Target::WrittenAmongOthers(name) => {
                self.statements.report(Some(&name), text, "a part of it is not understood");
                effects.everything = Some(Cause::Unexplained);
            }
            Target::Written(name) if self.statements.harmless.contains(&name) => {}
            Target::Written(name) => {
                self.statements.remember(&name, text);
                effects.unjudged.insert(name);
            }
        }
        effects
    }

    /// After DDL, the catalog no longer speaks for earlier statements. DROP TRIGGER does not even name its table.
    fn outdate_catalog(&mut self, names: &Mentions) {
        self.statements.harmless.clear();
        self.statements.ddl_count += 1;
        for name in self.unjudged() {
            if !is_system_table(&name) || names.includes(&name.table) {
                self.judge(
                    &name,
                    Some("DDL has followed it, so the catalog no longer shows what it could reach"),
                );
            }
        }
    }

    /// The tables that statements have written, and that wait for a look at the catalog.
    pub fn unjudged(&mut self) -> BTreeSet<TableName> {
        self.all_effects().flat_map(|effects| effects.unjudged.clone()).collect()
    }

    /// Forgets the statements that have written this table, or else makes them compare every table.
    pub fn judge(&mut self, name: &TableName, doubt: Option<&str>) {
        for effects in self.all_effects() {
            if effects.unjudged.remove(name) && doubt.is_some() {
                effects.everything.get_or_insert(Cause::Unexplained);
            }
        }
        match doubt {
            Some(why) => {
                self.statements.report_table(name, why);
                self.has_news = true;
                self.written.get_or_insert_with(|| "any table".to_owned());
            }
            None => _ = self.statements.harmless.insert(name.clone()),
        }
    }

    fn all_effects(&mut self) -> impl Iterator<Item = &mut Effects> {
        let open = self.open.iter_mut().map(|open| &mut open.effects);
        let pending = self.pending.iter_mut().map(|pending| &mut pending.effects);
        open.chain(pending)
            .chain(self.prepared.values_mut())
            .chain([&mut self.stray, &mut self.visible])
    }

    /// Makes each transaction that has written the table compare it instead.
    pub fn discard_keys(&mut self, table: &str, cause: Cause) {
        for effects in self.all_effects() {
            effects.discard_keys(table, cause);
        }
    }

    /// Counts the keys' memory, and gives up the largest tables until a quarter of the limit is free.
    fn shed_keys(&mut self) {
        let mut by_table: BTreeMap<String, usize> = BTreeMap::new();
        for effects in self.all_effects() {
            for (table, change) in &effects.tables {
                *by_table.entry(table.clone()).or_default() += memory(change);
            }
        }
        self.key_bytes = by_table.values().sum();
        let mut tables = Vec::from_iter(by_table);
        tables.sort_by_key(|(_, bytes)| *bytes);
        while self.key_bytes > MAX_KEY_BYTES / 4 * 3 {
            let (table, bytes) = tables.pop().expect("the bytes belong to tables");
            self.discard_keys(&table, Cause::TooManyKeys);
            self.key_bytes -= bytes;
        }
    }

    pub fn floor(&self) -> &LogPosition {
        &self.floor
    }

    /// The part of a reported floor that can be trusted.
    ///
    /// When MariaDB begins a new file, its position overtakes commits that are still invisible. So the position counts
    /// only at the end of a transaction.
    pub fn proven(&self, reported: LogPosition) -> LogPosition {
        let (LogPosition::Maria(place), LogPosition::Maria(floor)) = (&reported, &self.floor)
        else {
            return reported;
        };
        let is_end = self.recent.binary_search_by_key(place, |logged| logged.end).is_ok();
        let known = self.checkpoint.max(*floor);
        LogPosition::Maria(if is_end { known.max(*place) } else { known })
    }

    /// The XA commits above the floor, unless their XA id has been prepared again since.
    pub fn xa_commits(&self) -> Vec<(&String, &LogPosition)> {
        let above =
            self.recent.iter().rev().take_while(|logged| !self.floor.covers(&logged.witness.id));
        let commits =
            above.filter_map(|logged| Some((logged.commits_xid.as_ref()?, &logged.witness.id)));
        commits.filter(|(xid, _)| !self.prepared.contains_key(*xid)).collect()
    }

    /// Takes a proven floor. No snapshot may be open, since it might not see what becomes visible here.
    pub fn raise_floor(&mut self, scope: &Scope, floor: LogPosition) {
        assert!(self.open.is_none(), "the log was read to its end");
        let is_maria = matches!(floor, LogPosition::Maria(_));
        // MariaDB's DDL holds its table's lock until it is visible, also against readers of the catalog.
        let is_visible = |pending: &mut Pending| {
            floor.covers(&pending.id) || is_maria && !pending.effects.has_rows()
        };
        let mut stray = std::mem::take(&mut self.stray);
        stray.discard_rows();
        self.note(scope, &stray);
        for effects in
            self.pending.extract_if(.., is_visible).map(|pending| pending.effects).chain([stray])
        {
            if let Some(names) = effects.altered.as_ref().filter(|_| effects.changes_schema) {
                self.undescribed.get_or_insert_default().extend(names);
            }
            self.visible.merge(effects);
        }
        self.floor = floor;
    }

    /// What a snapshot that began after the last floor may or may not see.
    pub fn uncertain(&self) -> impl Iterator<Item = &Effects> {
        self.pending.iter().map(|pending| &pending.effects).chain([&self.stray])
    }

    /// Gives up the inserted rows that the open snapshot may or may not see. Their tables are compared until the floor
    /// has passed them.
    pub fn discard_uncertain_rows(&mut self) {
        self.stray.discard_rows();
        self.pending.iter_mut().for_each(|pending| pending.effects.discard_rows());
    }

    /// Whether the last events need a round, although no commit has closed them.
    pub fn has_unclosed_news(&mut self, scope: &Scope) -> bool {
        self.current().needs_round(scope)
    }

    /// Forgets what the round's snapshot certainly saw.
    pub fn confirm(&mut self) {
        self.visible = Effects::default();
    }

    pub fn newest(&self) -> Option<&Witness> {
        self.recent.back().map(|logged| &logged.witness)
    }

    /// The newest transaction, and those above the floor, which a promoted replica may have applied in another order.
    pub fn witnesses(&self) -> Vec<Witness> {
        let earlier =
            self.recent.iter().rev().take(MAX_WITNESSES).skip(1).map(|logged| &logged.witness);
        let above = earlier.filter(|witness| !self.floor.covers(&witness.id));
        self.newest().into_iter().chain(above).cloned().collect()
    }
}

/// Adds the keys of an event to `effects`, and returns an upper bound of their memory.
fn read_keys(scope: &Scope, table: &MappedTable, rows: &Rows<'_>, effects: &mut Effects) -> usize {
    let change =
        effects.tables.entry(table.name.clone()).or_insert(Change::Keys(ChangedKeys::default()));
    let Change::Keys(changed) = change else { return 0 };
    let scoped = scope.tables.get(&table.name);
    let is_versioned = scoped.is_some_and(|table| table.is_versioned);
    changed.has_deletes |= rows.is_delete() || is_versioned;
    let layout = scoped.and_then(|table| table.layout.as_ref());
    let mut bytes = 0;
    let read = layout.zip(table.columns.as_ref()).and_then(|(layout, columns)| {
        layout.read(rows, columns, &mut |row| {
            let row = match row {
                RowChange::Updated(key) if is_versioned => RowChange::InsertedOrDeleted(key),
                row => row,
            };
            bytes += record(changed, row);
            (bytes <= MAX_KEY_BYTES).then_some(())
        })
    });
    if read.is_none() {
        *change =
            Change::Compare(if bytes > MAX_KEY_BYTES { Cause::TooManyKeys } else { Cause::NoKey });
    }
    bytes
}
