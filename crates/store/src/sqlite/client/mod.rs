//! Runs clients' statements on a connection: prepared once, authorized, and within limits.
//!
//! | module | purpose |
//! | --- | --- |
//! | [`statement`] | statements, arguments and results |
//! | [`text`] | classifies and splits SQL text |
//! | [`authorizer`] | what a statement may do, and what it does |
//! | [`pragmas`] | how each PRAGMA is treated |
//! | [`catalogue_filter`] | hides Syncline's own tables |
//! | [`functions`], [`like`] | Syncline's SQL functions and views |
//! | [`chance`] | keeps a statement's time and random numbers |
//! | [`quota`] | limits the size of results |
//! | [`reader`] | a read-only connection |
//!
//! A statement's text is inspected only when it is prepared. [`Prepared`] caches the findings.

pub(super) mod authorizer;
mod catalogue_filter;
pub(super) mod chance;
pub(super) mod functions;
pub(super) mod like;
pub mod outline;
pub(super) mod pragmas;
pub(super) mod quota;
pub(super) mod reader;
pub(super) mod statement;
pub mod text;

use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::ffi::{c_int, c_void};
use std::ptr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use rusqlite::ffi;
use syncline_base::change::{Value, ValueRef};
use syncline_base::codes;
use syncline_base::error::{Error, Kind, Result};
use syncline_base::functions::memory::MemoryLimit;

use self::authorizer::{Authorizer, StatementEffects, StatementNames};
use self::like::Like;
use self::quota::ResultQuota;
use self::statement::{Arguments, Description, ResultColumn, Statement, StatementResult};
use self::text::StatementKind;
use super::raw::{Db, RawStatement};

const CACHE_SIZE: usize = 256;
/// Longer statements are not cached: a prepared statement takes several times the memory of its text.
const MAX_CACHED_SQL: usize = 16 << 10;
/// Virtual machine steps between two deadline checks.
const STEPS: c_int = 1000;

/// What one statement may use.
#[derive(Debug)]
pub struct Budget<'a> {
    pub began: Instant,
    /// The timeout, if any.
    pub time: Option<Duration>,
    pub room: &'a mut ResultQuota,
}

#[cfg(test)]
impl Budget<'static> {
    pub(crate) fn ample() -> Self {
        let room = ResultQuota::new(100_000, 10 << 20, &syncline_base::buffers::Buffers::default());
        Budget { began: Instant::now(), time: None, room: Box::leak(Box::new(room)) }
    }
}

/// Tells whether the client of a statement has gone away.
pub type IsAbandoned = Box<dyn Fn() -> bool + Send>;

/// Stops a statement at its deadline, or when nobody waits for it.
#[derive(Default)]
pub struct Deadline {
    at: Cell<Option<Instant>>,
    is_abandoned: RefCell<Option<IsAbandoned>>,
}

unsafe extern "C" fn on_progress(context: *mut c_void) -> c_int {
    // SAFETY: the context is the boxed Deadline of this connection.
    let deadline = unsafe { &*context.cast::<Deadline>() };
    let passed =
        deadline.at.get().is_some_and(|at| Instant::now() >= at || deadline.is_abandoned());
    c_int::from(passed)
}

impl Deadline {
    /// Installs the hook. The returned box must outlive the connection.
    pub(crate) fn install(db: Db) -> Box<Deadline> {
        let deadline = Box::new(Deadline::default());
        let context = ptr::from_ref(deadline.as_ref()).cast_mut().cast();
        // SAFETY: the box does not move, and its owner drops it after closing the connection.
        unsafe { ffi::sqlite3_progress_handler(db.0, STEPS, Some(on_progress), context) };
        deadline
    }

    pub fn set(&self, at: Option<Instant>) {
        self.at.set(at);
    }

    /// It applies only to statements that have a deadline.
    pub fn watch_client(&self, is_abandoned: Option<IsAbandoned>) {
        self.is_abandoned.replace(is_abandoned);
    }

    pub fn is_abandoned(&self) -> bool {
        self.is_abandoned.borrow().as_ref().is_some_and(|is_abandoned| is_abandoned())
    }
}

/// A row of a library read.
pub struct Row<'a>(&'a RawStatement);

impl Row<'_> {
    /// A column's value; fails on text that is not UTF-8.
    pub fn get(&self, column: usize) -> Result<ValueRef<'_>> {
        self.0.value(column)
    }

    /// A column's value for a response. Fails on infinite numbers, which JSON cannot represent.
    #[doc(hidden)]
    pub fn for_client(&self, column: usize) -> Result<ValueRef<'_>> {
        match self.get(column)? {
            ValueRef::Real(x) if !x.is_finite() => Err(infinite(&self.0.column_name(column))),
            value => Ok(value),
        }
    }

    /// How many columns it has.
    pub fn columns(&self) -> usize {
        self.0.columns()
    }

    /// The columns' names and declared types.
    pub fn headings(&self) -> Vec<ResultColumn> {
        columns(self.0)
    }
}

pub struct Prepared {
    stmt: RawStatement,
    pub facts: StatementEffects,
    pub readonly: bool,
    /// It is a schema change that mentions LIKE, whose result an index or a column may store.
    pub(crate) stores_like: bool,
    /// SQLite prepares it again after a schema change, so it is never stale.
    auto_reprepares: bool,
    reads: Vec<String>,
    /// The AUTOINCREMENT tables into which it may insert.
    pub(crate) counted: Option<Arc<[String]>>,
    /// The triggers that it may fire, and that insert.
    pub(crate) inserting_triggers: Vec<String>,
    /// See [`ignoring_tables`](Self::ignoring_tables).
    ignoring: Option<Arc<[String]>>,
    used: u64,
}

impl Prepared {
    fn new(stmt: RawStatement, facts: StatementEffects, sql: &str) -> Prepared {
        let readonly = stmt.is_readonly();
        // A PRAGMA computes its result when it is prepared, also in its table-valued form.
        let tells_schema = stmt.is_explain() || sql.to_ascii_lowercase().contains("pragma");
        let auto_reprepares = readonly && stmt.columns() > 0 && !tells_schema;
        let stores_like = facts.is_schema() && text::has_word(sql, "LIKE");
        Prepared {
            stmt,
            facts,
            readonly,
            stores_like,
            auto_reprepares,
            reads: Vec::new(),
            counted: None,
            inserting_triggers: Vec::new(),
            ignoring: None,
            used: 0,
        }
    }

    /// The tables into which its text, `sql`, inserts with OR IGNORE or DO NOTHING.
    pub(crate) fn ignoring_tables(&mut self, sql: &str) -> Arc<[String]> {
        self.ignoring.get_or_insert_with(|| text::ignoring_tables(sql).into()).clone()
    }

    /// Whether it touches more than rows: schema objects, what is kept about them, or the database's header.
    pub fn changes_schema(&self) -> bool {
        let facts = self.facts;
        facts.is_schema() || facts.maintains || facts.pragma && !self.readonly
    }
}

/// Detects schema changes by other connections. SQLite checks only when a statement runs; preparing uses the schema
/// that it saw last.
struct SchemaWatch(RawStatement);

impl SchemaWatch {
    fn new(db: Db) -> Result<SchemaWatch> {
        let (stmt, _) =
            RawStatement::prepare(db, "SELECT 1 FROM main.sqlite_schema LIMIT 0", true)?;
        Ok(SchemaWatch(stmt.expect("a statement")))
    }

    /// Whether the schema has changed since the last call. Also makes the connection reload it.
    fn has_changed(&mut self) -> Result<bool> {
        self.0.execute(&[])?;
        Ok(self.0.was_prepared_again())
    }
}

/// The prepared statements of one connection.
pub struct StatementRunner {
    statements: HashMap<Arc<str>, Prepared>,
    authorizer: Authorizer,
    db: Db,
    /// Set if other connections can change the schema.
    watch: Option<SchemaWatch>,
    uses: u64,
    /// An oversized statement, evicted when a different one is prepared.
    long: Option<Arc<str>>,
    like: Like,
    /// The steps of SQLite's virtual machine that all runs have taken: a measure of work that ignores the machine's load.
    pub steps: u64,
    /// The bytes that preparing or running a statement may allocate.
    pub memory_limit: Option<usize>,
}

impl StatementRunner {
    /// Assumes that only this connection changes the schema, until [`watch_schema`](Self::watch_schema).
    pub(crate) fn new(db: Db, authorizer: Authorizer) -> StatementRunner {
        StatementRunner {
            statements: HashMap::new(),
            authorizer,
            db,
            watch: None,
            uses: 0,
            long: None,
            like: Like::default(),
            steps: 0,
            memory_limit: None,
        }
    }

    pub(crate) fn watch_schema(&mut self) -> Result<()> {
        self.watch = Some(SchemaWatch::new(self.db)?);
        Ok(())
    }

    pub fn set_case_sensitive_like(&mut self, on: bool) -> Result<()> {
        self.like.set_case_sensitive(self.db, on)
    }

    pub(crate) fn has_case_sensitive_like(&self) -> bool {
        self.like.is_case_sensitive()
    }

    pub(crate) fn authorizer(&self) -> &Authorizer {
        &self.authorizer
    }

    /// The cached statement, prepared on first use.
    pub fn prepared(&mut self, sql: &Arc<str>) -> Result<&mut Prepared> {
        if !self.statements.get(sql).is_some_and(|kept| kept.auto_reprepares) {
            self.refresh_schema()?;
        }
        self.uses += 1;
        self.evict(sql);
        let prepared = match self.statements.entry(sql.clone()) {
            Entry::Occupied(kept) => kept.into_mut(),
            Entry::Vacant(place) => {
                let _limit = MemoryLimit::begin(self.memory_limit);
                place.insert(prepare(self.db, &self.authorizer, sql)?)
            }
        };
        prepared.used = self.uses;
        Ok(prepared)
    }

    /// Whether the statement wrote when it was last prepared. Does not look at the schema.
    pub fn is_known_to_write(&self, sql: &str) -> bool {
        self.statements.get(sql).is_some_and(|kept| !kept.readonly && !kept.changes_schema())
    }

    /// The tables that a statement reads, also through views.
    pub fn tables_read(&mut self, sql: &Arc<str>) -> Result<&[String]> {
        self.refresh_schema()?;
        Ok(&self.prepared(sql)?.reads)
    }

    /// Clears the cache, because a statement's effects depend on the schema: `DROP TABLE IF EXISTS t` has none until
    /// `t` exists.
    pub(crate) fn forget_statements(&mut self) {
        self.statements.clear();
    }

    fn refresh_schema(&mut self) -> Result<()> {
        if let Some(watch) = &mut self.watch
            && watch.has_changed()?
        {
            self.statements.clear();
        }
        Ok(())
    }

    fn evict(&mut self, next: &Arc<str>) {
        if let Some(long) = self.long.take_if(|long| long != next) {
            self.statements.remove(&long);
        }
        if next.len() > MAX_CACHED_SQL {
            self.long = Some(next.clone());
        }
        if self.statements.len() > CACHE_SIZE {
            let mut uses: Vec<u64> = self.statements.values().map(|p| p.used).collect();
            uses.sort_unstable();
            let middle = uses[uses.len() / 2];
            self.statements.retain(|_, p| p.used > middle);
        }
    }

    pub(crate) fn query(
        &mut self,
        sql: &str,
        arguments: &[Value],
        mut each: impl FnMut(&Row<'_>) -> Result<()>,
    ) -> Result<()> {
        if !self.statements.contains_key(sql) {
            self.prepared(&Arc::from(sql))?;
        }
        let authorizer = &self.authorizer;
        let prepared = self.statements.get_mut(sql).expect("just prepared");
        if !prepared.readonly {
            return Err(Error::invalid(codes::SQLITE_READONLY, "a read handle cannot write")
                .hint("write through a session"));
        }
        let stmt = &mut prepared.stmt;
        bind_positional(stmt, arguments)?;
        authorizer.enter(prepared.facts);
        let ran = walk(stmt, true, &mut each);
        stmt.reset();
        authorizer.leave().map_or(ran, Err)
    }

    pub fn describe(&mut self, sql: &Arc<str>) -> Result<Description> {
        self.refresh_schema()?;
        let prepared = self.prepared(sql)?;
        let stmt = &prepared.stmt;
        Ok(Description {
            parameters: stmt.parameter_names(),
            columns: columns(stmt),
            is_explain: stmt.is_explain(),
            is_readonly: prepared.readonly,
        })
    }

    /// Runs a statement to its end and collects its rows, as many as the budget has room for.
    pub fn run(
        &mut self,
        statement: &Statement,
        budget: Budget<'_>,
        deadline: &Deadline,
    ) -> Result<StatementResult> {
        let Budget { began, time, room } = budget;
        let mut rows = Vec::new();
        let before = room.taken;
        let ran = self.run_each(statement, (began, time), deadline, &mut |row| {
            let row = to_owned(row, room)?;
            room.take(&row)?;
            rows.push(row);
            Ok(())
        });
        let ran = ran.and_then(|ran| room.take_columns(&ran.columns).map(|()| ran));
        if ran.is_err() {
            room.taken = before;
        }
        Ok(StatementResult { rows, ..ran? })
    }

    /// Runs a statement and passes its rows to `each`. Only its time is limited.
    pub fn run_each(
        &mut self,
        statement: &Statement,
        (began, time): (Instant, Option<Duration>),
        deadline: &Deadline,
        each: &mut dyn FnMut(&Row<'_>) -> Result<()>,
    ) -> Result<StatementResult> {
        let (db, authorizer) = (self.db, self.authorizer.clone());
        let memory_limit = self.memory_limit;
        let prepared = self.prepared(&statement.sql)?;
        let total = db.total_changes();
        authorizer.enter(prepared.facts);
        deadline.set(time.map(|time| began + time));
        let limit = MemoryLimit::begin(memory_limit);
        let ran = bind(&mut prepared.stmt, &statement.arguments)
            .and_then(|()| walk(&mut prepared.stmt, statement.want_rows, each))
            .map(|()| columns(&prepared.stmt));
        drop(limit);
        deadline.set(None);
        prepared.stmt.reset();
        let is_insert = prepared.facts.is_insert();
        self.steps += prepared.stmt.take_step_count();
        let refusal = authorizer.leave();
        let columns = match (ran, refusal) {
            (_, Some(refusal)) => return Err(refusal),
            (ran, None) => ran?,
        };
        let affected = if db.total_changes() == total { 0 } else { db.changes() };
        Ok(StatementResult {
            columns,
            rows: Vec::new(),
            affected,
            last_insert_rowid: is_insert.then(|| db.last_insert_rowid()),
            duration: began.elapsed(),
        })
    }
}

fn prepare(db: Db, authorizer: &Authorizer, sql: &str) -> Result<Prepared> {
    let kind = StatementKind::of(sql);
    if kind == StatementKind::Vacuum {
        return Err(Error::new(
            Kind::Forbidden,
            codes::BLOCKED,
            "only a plain VACUUM is open to clients, and only to those that may write",
        )
        .hint(
            "send VACUUM alone, with the scope ddl; `syncline export` does what VACUUM INTO does",
        ));
    }
    // SQLite would execute the first statement while preparing it.
    let is_setting = matches!(kind, StatementKind::UnparsedControl | StatementKind::UnparsedPragma);
    if is_setting && text::split(sql).len() > 1 {
        return Err(many_statements());
    }
    if text::explained_pragma(sql).is_some_and(|pragma| !pragmas::sets_nothing(&pragma)) {
        let message = "EXPLAIN would apply the PRAGMA to a connection that sessions share";
        return Err(Error::new(Kind::Forbidden, codes::BLOCKED, message)
            .hint("send the PRAGMA without EXPLAIN"));
    }
    let ((stmt, tail), facts) = authorizer.check(|| {
        RawStatement::prepare(db, sql, true).map_err(|error| match error.code() {
            codes::SQLITE_ERROR => Error::invalid(codes::SQL_PARSE_ERROR, error.message())
                .with_extended(codes::SQLITE_ERROR)
                .hint(workaround_hint(sql)),
            _ => error,
        })
    })?;
    let Some(stmt) = stmt else {
        return Err(Error::invalid(codes::SQL_NO_STATEMENT, "the SQL holds no statement"));
    };
    if !text::is_empty(&sql[tail..]) {
        return Err(many_statements());
    }
    let StatementNames { reads, counted, inserting_triggers } = authorizer.take_names();
    let counted = (!counted.is_empty()).then(|| counted.into());
    Ok(Prepared { reads, counted, inserting_triggers, ..Prepared::new(stmt, facts, sql) })
}

/// What to write instead of SQL that libSQL has and SQLite has not.
fn workaround_hint(sql: &str) -> &'static str {
    match text::begins_with(sql, &["ALTER"]) && sql.to_ascii_uppercase().contains("ALTER COLUMN") {
        true => {
            "ALTER COLUMN is libSQL's own: make a new table, copy the rows, drop the old table and rename the new \
             one, as drizzle-kit does with the dialect \"sqlite\""
        }
        false => "",
    }
}

fn many_statements() -> Error {
    Error::invalid(codes::SQL_MANY_STATEMENTS, "the SQL holds more than one statement")
        .hint("send one at a time, a batch, or a sequence")
}

fn columns(stmt: &RawStatement) -> Vec<ResultColumn> {
    (0..stmt.columns())
        .map(|i| ResultColumn { name: stmt.column_name(i), decltype: stmt.column_decltype(i) })
        .collect()
}

fn walk(
    stmt: &mut RawStatement,
    want_rows: bool,
    each: &mut dyn FnMut(&Row<'_>) -> Result<()>,
) -> Result<()> {
    while stmt.step()? {
        if want_rows {
            each(&Row(stmt))?;
        }
    }
    Ok(())
}

/// Refuses a value that no response could hold before it copies that value.
fn to_owned(row: &Row<'_>, room: &ResultQuota) -> Result<Vec<Value>> {
    let mut values = Vec::with_capacity(row.columns());
    let mut bytes = 0;
    for column in 0..row.columns() {
        let value = if room.takes_infinities { row.get(column) } else { row.for_client(column) }?;
        bytes += value.payload_bytes();
        room.ensure_fits(bytes)?;
        values.push(value.to_owned());
    }
    Ok(values)
}

fn infinite(column: &str) -> Error {
    Error::invalid(
        codes::REAL_INFINITE,
        format!(
            "the column {column} holds an infinite number, which the protocol cannot represent"
        ),
    )
    .hint("ask for it as text, Inf or -Inf: CAST(… AS TEXT)")
}

/// Binds a client's arguments; every parameter must have its own and every argument its parameter.
fn bind(stmt: &mut RawStatement, arguments: &Arguments) -> Result<()> {
    match arguments {
        Arguments::None => bind_positional(stmt, &[]),
        Arguments::Positional(values) => bind_positional(stmt, values),
        Arguments::Named(values) => bind_named(stmt, values),
    }
}

fn bind_named(stmt: &mut RawStatement, values: &[(String, Value)]) -> Result<()> {
    let bare = |name: &str| name.trim_start_matches([':', '@', '$', '?']).to_owned();
    // The first argument of a name wins.
    let named: HashMap<String, &Value> =
        values.iter().rev().map(|(name, value)| (bare(name), value)).collect();
    for (name, i) in stmt.parameter_names().into_iter().zip(1..) {
        let Some(name) = name else {
            return Err(Error::invalid(
                codes::ARGS_INVALID,
                "a nameless parameter needs positional arguments",
            ));
        };
        let Some(value) = named.get(&bare(&name)) else {
            return Err(Error::invalid(
                codes::ARGS_INVALID,
                format!("the parameter {name} has no argument"),
            ));
        };
        stmt.bind(i, value.as_ref())?;
    }
    Ok(())
}

fn bind_positional(stmt: &mut RawStatement, values: &[Value]) -> Result<()> {
    let (wanted, given) = (stmt.parameters(), values.len());
    if wanted != given {
        let message =
            format!("the statement has {wanted} parameters; {given} arguments were given");
        return Err(Error::invalid(codes::ARGS_INVALID, message));
    }
    values.iter().zip(1..).try_for_each(|(value, i)| stmt.bind(i, value.as_ref()))
}
