//! Syncline's SQL functions and views, for clients that cannot set headers. It adds no PRAGMAs or syntax, because
//! client libraries parse SQL themselves.

use std::sync::{Arc, Mutex};

use rusqlite::functions::FunctionFlags;
use rusqlite::{Connection, Error as SqliteError};
use syncline_base::change::Position;
use syncline_base::error::Result;

use crate::sqlite::codes::{LOST_COUNTER, from_rusqlite};
use crate::sqlite::raw::Db;

pub(crate) const VIEW_NAMES: [&str; 6] = [
    "syncline_schema",
    "syncline_temp_schema",
    "syncline_table_list",
    "syncline_database_list",
    "syncline_tables",
    "syncline_held",
];

/// Views of the catalogue and of the copy's state.
///
/// The first four are released names for what SQLite's own now show: the catalogue filter also applies inside a view.
pub(crate) const VIEWS: &str = r"
CREATE TEMP VIEW syncline_schema AS
    SELECT type, name, tbl_name, rootpage, sql FROM main.sqlite_schema;
CREATE TEMP VIEW syncline_temp_schema AS
    SELECT * FROM syncline_schema WHERE 0;
CREATE TEMP VIEW syncline_table_list AS
    SELECT * FROM pragma_table_list;
CREATE TEMP VIEW syncline_database_list AS
    SELECT 0 AS seq, 'main' AS name, '' AS file;
CREATE TEMP VIEW syncline_tables AS
    SELECT name, rows, lower(hex(digest)) AS digest FROM main._syncline_state
    WHERE rows IS NOT NULL AND name <> '_syncline_position' AND name NOT IN {system};
CREATE TEMP VIEW syncline_held AS
    SELECT id, at, reason, bytes FROM main._syncline_held;
";

/// State shared with the functions. The engine sets it before a stream's statements run and reads it afterwards.
#[derive(Debug, Clone, Default)]
pub struct Context(Arc<Mutex<StreamVariables>>);

/// The stream on whose behalf the connection works now.
#[derive(Debug, Clone, Default)]
pub struct StreamVariables {
    /// The receipt of its last write.
    pub receipt: Option<Position>,
    /// The position of the snapshot that it reads.
    pub position: Position,
    /// The node it talks to.
    pub node: String,
    /// What `changes()` answers: rows of its last INSERT, UPDATE or DELETE.
    pub changes: u64,
    /// What `total_changes()` answered before its statement: rows of all that it wrote, triggers included.
    pub total_changes: u64,
    /// Rows changed on the connection when its statement began.
    pub changed_before: u64,
    /// `syncline_read('…')` was called with this.
    pub read: Option<String>,
    /// `syncline_acknowledge('…')` was called with this.
    pub acknowledge: Option<String>,
    /// `syncline_lock('…')` was called with this.
    pub lock: Option<String>,
    /// `syncline_time_limit('…')` was called with this.
    pub time_limit: Option<String>,
    pub lost: LostCounters,
}

/// What a stream does not know, because it continues one that another process had.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct LostCounters {
    /// An insert ends this by changing the value from 0.
    pub last_insert_rowid: bool,
    pub changes: bool,
}

impl Context {
    pub fn stream(&self) -> std::sync::MutexGuard<'_, StreamVariables> {
        self.0.lock().unwrap_or_else(|e| e.into_inner())
    }
}

/// Makes `changes()` and `total_changes()` count per stream. SQLite counts per connection, which includes the log's
/// rows and other streams' writes, and would break `INSERT … WHERE changes() = 0` after an UPDATE.
fn install_changes(connection: &Connection, context: &Context) -> Result<()> {
    let (db, context, of_total) = (Db::of(connection), context.clone(), context.clone());
    let flags = FunctionFlags::SQLITE_UTF8 | FunctionFlags::SQLITE_INNOCUOUS;
    let answer = move |_: &mut rusqlite::functions::Context<'_>| {
        let stream = context.stream();
        // Inside a trigger that has changed rows, SQLite's own count applies.
        let changes = match db.total_changes() == stream.changed_before {
            true if stream.lost.changes => return Err(lost_counter()),
            true => stream.changes,
            false => db.changes(),
        };
        Ok(changes as i64)
    };
    connection.create_scalar_function("changes", 0, flags, answer).map_err(from_rusqlite)?;
    let total = move |_: &mut rusqlite::functions::Context<'_>| {
        let stream = of_total.stream();
        Ok((stream.total_changes + db.total_changes().saturating_sub(stream.changed_before)) as i64)
    };
    connection.create_scalar_function("total_changes", 0, flags, total).map_err(from_rusqlite)
}

fn install_last_insert_rowid(connection: &Connection, context: &Context) -> Result<()> {
    let (db, context) = (Db::of(connection), context.clone());
    let flags = FunctionFlags::SQLITE_UTF8 | FunctionFlags::SQLITE_INNOCUOUS;
    let answer = move |_: &mut rusqlite::functions::Context<'_>| match db.last_insert_rowid() {
        0 if context.stream().lost.last_insert_rowid => Err(lost_counter()),
        rowid => Ok(rowid),
    };
    connection.create_scalar_function("last_insert_rowid", 0, flags, answer).map_err(from_rusqlite)
}

fn lost_counter() -> SqliteError {
    SqliteError::UserFunctionError(LOST_COUNTER.into())
}

pub(crate) fn install(connection: &Connection) -> Result<Context> {
    let context = Context::default();
    install_changes(connection, &context)?;
    install_last_insert_rowid(connection, &context)?;
    let flags = FunctionFlags::SQLITE_UTF8 | FunctionFlags::SQLITE_DIRECTONLY;
    let getter = |name: &str, get: fn(&StreamVariables) -> Option<String>| {
        let context = context.clone();
        connection
            .create_scalar_function(name, 0, flags, move |_| Ok(get(&context.stream())))
            .map_err(from_rusqlite)
    };
    getter("syncline_receipt", |s| s.receipt.map(|receipt| receipt.to_string()))?;
    getter("syncline_position", |s| Some(s.position.to_string()))?;
    getter("syncline_node", |s| Some(s.node.clone()))?;
    let setter = |name: &str, set: fn(&mut StreamVariables, String)| {
        let context = context.clone();
        connection
            .create_scalar_function(name, 1, flags, move |call| {
                let option: String = call.get(0).map_err(|_| wants_text())?;
                set(&mut context.stream(), option.clone());
                Ok(option)
            })
            .map_err(from_rusqlite)
    };
    setter("syncline_read", |s, option| s.read = Some(option))?;
    setter("syncline_acknowledge", |s, option| s.acknowledge = Some(option))?;
    setter("syncline_lock", |s, option| s.lock = Some(option))?;
    setter("syncline_time_limit", |s, option| s.time_limit = Some(option))?;
    Ok(context)
}

fn wants_text() -> SqliteError {
    SqliteError::UserFunctionError("the argument must be a text in quotes".into())
}
