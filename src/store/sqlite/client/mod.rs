//! Runs clients' statements on a connection: prepared once, guarded, within limits.

pub(super) mod authorizer;
pub(super) mod functions;
pub(super) mod like;
pub(super) mod quota;
pub(super) mod reader;
pub(super) mod statement;
pub(crate) mod text;

use std::cell::Cell;
use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::ffi::{c_int, c_void};
use std::ptr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use rusqlite::ffi;

use self::authorizer::{Facts, Guard};
use self::like::Like;
use self::quota::Room;
use self::statement::{Arguments, Description, ResultColumn, Statement, StatementResult};
use self::text::StatementKind;
use super::raw::{Db, Stmt};
use crate::change::{Value, ValueRef};
use crate::error::{Error, Kind, Result};

/// How many prepared statements a connection keeps.
const KEPT: usize = 256;
/// The longest text of one that is kept: a statement takes several times the memory of its text.
const LONGEST_KEPT: usize = 16 << 10;
/// Virtual machine steps between two looks at the time.
const STEPS: c_int = 1000;

/// What one statement may use.
#[derive(Debug)]
pub(crate) struct Budget<'a> {
    /// When it begins.
    pub began: Instant,
    /// How long it may run; none for as long as it likes.
    pub time: Option<Duration>,
    /// Where its rows go.
    pub room: &'a mut Room,
}

#[cfg(test)]
impl Budget<'static> {
    /// More than tests need.
    pub fn ample() -> Self {
        let room = Room::new(100_000, 10 << 20, &crate::buffers::Buffers::default());
        Budget { began: Instant::now(), time: None, room: Box::leak(Box::new(room)) }
    }
}

/// Stops a statement at its deadline.
#[derive(Debug, Default)]
pub(crate) struct Deadline {
    at: Cell<Option<Instant>>,
}

unsafe extern "C" fn on_progress(context: *mut c_void) -> c_int {
    // SAFETY: the context is the boxed Deadline of this connection.
    let deadline = unsafe { &*context.cast::<Deadline>() };
    let passed = deadline.at.get().is_some_and(|at| Instant::now() >= at);
    c_int::from(passed)
}

impl Deadline {
    /// Hooks it to a connection; it must be kept as long as the connection is open.
    pub fn install(db: Db) -> Box<Deadline> {
        let deadline = Box::new(Deadline::default());
        let context = ptr::from_ref(deadline.as_ref()).cast_mut().cast();
        // SAFETY: the box does not move, and its owner drops it after closing the connection.
        unsafe { ffi::sqlite3_progress_handler(db.0, STEPS, Some(on_progress), context) };
        deadline
    }

    /// From now on; none lifts it.
    pub fn set(&self, at: Option<Instant>) {
        self.at.set(at);
    }
}

/// A row of a library read.
pub struct Row<'a>(&'a Stmt);

impl Row<'_> {
    /// A column's value; fails on text that is not UTF-8.
    pub fn get(&self, column: usize) -> Result<ValueRef<'_>> {
        self.0.value(column)
    }

    /// A column's value as a client can be given it: what the protocol's JSON has no number for is refused, as a
    /// NULL in its place would be another value.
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

    /// What those are.
    pub fn headings(&self) -> Vec<ResultColumn> {
        columns(self.0)
    }
}

/// A client's statement, prepared.
pub(crate) struct Prepared {
    stmt: Stmt,
    pub facts: Facts,
    pub readonly: bool,
    /// It is a schema change that mentions LIKE, whose result an index or a column may store.
    pub stores_like: bool,
    /// SQLite prepares it again by itself where the schema has changed: what reads tables is never out of date.
    renews_itself: bool,
    used: u64,
}

impl Prepared {
    fn new(stmt: Stmt, facts: Facts, sql: &str) -> Prepared {
        let readonly = stmt.is_readonly();
        // What a PRAGMA tells, also one that is read like a table, is found when it is prepared.
        let tells_schema = stmt.is_explain() || sql.to_ascii_lowercase().contains("pragma");
        let renews_itself = readonly && stmt.columns() > 0 && !tells_schema;
        let stores_like = facts.is_schema() && text::has_word(sql, "LIKE");
        Prepared { stmt, facts, readonly, stores_like, renews_itself, used: 0 }
    }

    /// Whether it touches more than rows: schema objects, what is kept about them, or the database's header.
    pub fn changes_schema(&self) -> bool {
        let facts = self.facts;
        facts.is_schema() || facts.maintains || facts.pragma && !self.readonly
    }
}

/// Tells whether another connection has changed the schema. SQLite looks when a statement runs: one that is only
/// prepared is held against the schema that this connection saw last.
struct SchemaWatch(Stmt);

impl SchemaWatch {
    fn new(db: Db) -> Result<SchemaWatch> {
        let (stmt, _) = Stmt::prepare(db, "SELECT 1 FROM main.sqlite_schema LIMIT 0", true)?;
        Ok(SchemaWatch(stmt.expect("a statement")))
    }

    /// Whether it has since the last look; from now on the connection knows the new one.
    fn has_changed(&mut self) -> Result<bool> {
        self.0.execute(&[])?;
        Ok(self.0.was_prepared_again())
    }
}

/// The prepared statements of one connection.
pub(crate) struct Client {
    statements: HashMap<Arc<str>, Prepared>,
    guard: Guard,
    db: Db,
    /// Where other connections change the schema.
    watch: Option<SchemaWatch>,
    uses: u64,
    /// One that is too long to be kept, until the next one comes.
    long: Option<Arc<str>>,
    like: Like,
}

impl Client {
    /// For a connection with its guard, the only one that changes the schema.
    pub fn new(db: Db, guard: Guard) -> Client {
        Client {
            statements: HashMap::new(),
            guard,
            db,
            watch: None,
            uses: 0,
            long: None,
            like: Like::default(),
        }
    }

    /// From now on others change the schema, too.
    pub fn watch_schema(&mut self) -> Result<()> {
        self.watch = Some(SchemaWatch::new(self.db)?);
        Ok(())
    }

    /// Sets how LIKE compares in what the stream runs next.
    pub fn set_case_sensitive_like(&mut self, on: bool) -> Result<()> {
        self.like.set_case_sensitive(self.db, on)
    }

    /// Whether LIKE distinguishes upper and lower case now.
    pub fn has_case_sensitive_like(&self) -> bool {
        self.like.is_case_sensitive()
    }

    /// What the connection is asked about.
    pub fn guard(&self) -> &Guard {
        &self.guard
    }

    /// The statement, prepared before or now.
    pub fn prepared(&mut self, sql: &Arc<str>) -> Result<&mut Prepared> {
        if !self.statements.get(sql).is_some_and(|kept| kept.renews_itself) {
            self.keep_up()?;
        }
        self.uses += 1;
        self.make_room(sql);
        let prepared = match self.statements.entry(sql.clone()) {
            Entry::Occupied(kept) => kept.into_mut(),
            Entry::Vacant(place) => place.insert(prepare(self.db, &self.guard, sql)?),
        };
        prepared.used = self.uses;
        Ok(prepared)
    }

    /// Forgets every statement: the schema is another, and so may be what a statement does.
    /// (`DROP TABLE IF EXISTS t` does nothing, and SQLite asks nothing, until there is a `t`.)
    /// `counted` are the tables with AUTOINCREMENT.
    pub fn schema_is_new(&mut self, counted: Vec<String>) {
        self.statements.clear();
        self.guard.set_counted(counted);
    }

    /// Knows the schema as it is now.
    fn keep_up(&mut self) -> Result<()> {
        if let Some(watch) = &mut self.watch
            && watch.has_changed()?
        {
            self.statements.clear();
        }
        Ok(())
    }

    fn make_room(&mut self, next: &Arc<str>) {
        if let Some(long) = self.long.take_if(|long| long != next) {
            self.statements.remove(&long);
        }
        if next.len() > LONGEST_KEPT {
            self.long = Some(next.clone());
        }
        if self.statements.len() > KEPT {
            let mut uses: Vec<u64> = self.statements.values().map(|p| p.used).collect();
            uses.sort_unstable();
            let middle = uses[uses.len() / 2];
            self.statements.retain(|_, p| p.used > middle);
        }
    }

    /// Runs a query and hands over each row as it comes.
    pub fn query(
        &mut self,
        sql: &str,
        arguments: &[Value],
        mut each: impl FnMut(&Row<'_>) -> Result<()>,
    ) -> Result<()> {
        if !self.statements.contains_key(sql) {
            self.prepared(&Arc::from(sql))?;
        }
        let guard = &self.guard;
        let prepared = self.statements.get_mut(sql).expect("just prepared");
        if !prepared.readonly {
            return Err(Error::invalid("SQLITE_READONLY", "a read handle cannot write")
                .hint("write through a session"));
        }
        let stmt = &mut prepared.stmt;
        bind_positional(stmt, arguments)?;
        guard.enter();
        let ran = walk(stmt, true, &mut each);
        stmt.reset();
        guard.leave().map_or(ran, Err)
    }

    /// What is known of a statement without running it.
    pub fn describe(&mut self, sql: &Arc<str>) -> Result<Description> {
        self.keep_up()?;
        let prepared = self.prepared(sql)?;
        let stmt = &prepared.stmt;
        Ok(Description {
            parameters: (1..=stmt.parameters()).map(|i| stmt.parameter_name(i)).collect(),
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
            let row = to_owned(row)?;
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

    /// Runs a statement to its end and hands over each row that is wanted; its time alone is limited.
    pub fn run_each(
        &mut self,
        statement: &Statement,
        (began, time): (Instant, Option<Duration>),
        deadline: &Deadline,
        each: &mut dyn FnMut(&Row<'_>) -> Result<()>,
    ) -> Result<StatementResult> {
        let (db, guard) = (self.db, self.guard.clone());
        let prepared = self.prepared(&statement.sql)?;
        let total = db.total_changes();
        guard.enter();
        deadline.set(time.map(|time| began + time));
        let ran = bind(&mut prepared.stmt, &statement.arguments)
            .and_then(|()| walk(&mut prepared.stmt, statement.want_rows, each))
            .map(|()| columns(&prepared.stmt));
        deadline.set(None);
        prepared.stmt.reset();
        let refusal = guard.leave();
        let columns = match (ran, refusal) {
            (_, Some(refusal)) => return Err(refusal),
            (ran, None) => ran?,
        };
        let affected = if db.total_changes() == total { 0 } else { db.changes() };
        Ok(StatementResult {
            columns,
            rows: Vec::new(),
            affected,
            last_insert_rowid: prepared.facts.is_insert().then(|| db.last_insert_rowid()),
            duration: began.elapsed(),
        })
    }
}

fn prepare(db: Db, guard: &Guard, sql: &str) -> Result<Prepared> {
    let kind = StatementKind::of(sql);
    if kind == StatementKind::Vacuum {
        return Err(Error::new(Kind::Forbidden, "BLOCKED", "VACUUM is not open to clients").hint(
            "it renumbers the rows of tables without a key; back up and restore to shrink a file",
        ));
    }
    // SQLite would carry the first one out while it prepares it.
    let is_setting = matches!(kind, StatementKind::UnparsedControl | StatementKind::UnparsedPragma);
    if is_setting && text::split(sql).len() > 1 {
        return Err(many_statements());
    }
    let visible = text::hide_internals(sql);
    let ((stmt, tail), facts) = guard.check(|| {
        Stmt::prepare(db, &visible, true).map_err(|error| match error.code() {
            "SQLITE_ERROR" => Error::invalid("SQL_PARSE_ERROR", error.message())
                .with_extended("SQLITE_ERROR")
                .hint(way_around(sql)),
            _ => error,
        })
    })?;
    let Some(stmt) = stmt else {
        return Err(Error::invalid("SQL_NO_STATEMENT", "the SQL holds no statement"));
    };
    if !text::is_empty(&visible[tail..]) {
        return Err(many_statements());
    }
    Ok(Prepared::new(stmt, facts, sql))
}

/// What to write instead of SQL that libSQL has and SQLite has not.
fn way_around(sql: &str) -> &'static str {
    match text::begins_with(sql, &["ALTER"]) && sql.to_ascii_uppercase().contains("ALTER COLUMN") {
        true => {
            "ALTER COLUMN is libSQL's own: make a new table, copy the rows, drop the old table and rename the new \
             one, as drizzle-kit does with the dialect \"sqlite\""
        }
        false => "",
    }
}

fn many_statements() -> Error {
    Error::invalid("SQL_MANY_STATEMENTS", "the SQL holds more than one statement")
        .hint("send one at a time, a batch, or a sequence")
}

fn columns(stmt: &Stmt) -> Vec<ResultColumn> {
    (0..stmt.columns())
        .map(|i| ResultColumn { name: stmt.column_name(i), decltype: stmt.column_decltype(i) })
        .collect()
}

fn walk(
    stmt: &mut Stmt,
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

fn to_owned(row: &Row<'_>) -> Result<Vec<Value>> {
    (0..row.columns()).map(|i| row.for_client(i).map(ValueRef::to_owned)).collect()
}

fn infinite(column: &str) -> Error {
    Error::invalid(
        "REAL_INFINITE",
        format!("the column {column} holds an infinite number, which answers have no form for"),
    )
    .hint("ask for it as text, Inf or -Inf: CAST(… AS TEXT)")
}

/// Binds a client's arguments; every parameter must have its own and every argument its parameter.
fn bind(stmt: &mut Stmt, arguments: &Arguments) -> Result<()> {
    match arguments {
        Arguments::None => bind_positional(stmt, &[]),
        Arguments::Positional(values) => bind_positional(stmt, values),
        Arguments::Named(values) => bind_named(stmt, values),
    }
}

fn bind_named(stmt: &mut Stmt, values: &[(String, Value)]) -> Result<()> {
    let bare = |name: &str| name.trim_start_matches([':', '@', '$', '?']).to_owned();
    // The first of a name counts.
    let named: HashMap<String, &Value> =
        values.iter().rev().map(|(name, value)| (bare(name), value)).collect();
    for i in 1..=stmt.parameters() {
        let Some(name) = stmt.parameter_name(i) else {
            return Err(Error::invalid(
                "ARGS_INVALID",
                "a nameless parameter needs positional arguments",
            ));
        };
        let Some(value) = named.get(&bare(&name)) else {
            return Err(Error::invalid(
                "ARGS_INVALID",
                format!("the parameter {name} has no argument"),
            ));
        };
        stmt.bind(i, value.as_ref())?;
    }
    Ok(())
}

fn bind_positional(stmt: &mut Stmt, values: &[Value]) -> Result<()> {
    let (wanted, given) = (stmt.parameters(), values.len());
    if wanted != given {
        let message =
            format!("the statement has {wanted} parameters; {given} arguments were given");
        return Err(Error::invalid("ARGS_INVALID", message));
    }
    values.iter().zip(1..).try_for_each(|(value, i)| stmt.bind(i, value.as_ref()))
}
