//! Scans tables whose keys use a collation that only the application has.
//!
//! SQLite opens a table WITHOUT ROWID only if it knows the key's collations. A full scan compares nothing, so a stand-in
//! will do. The stand-in exists only during that scan: a search with it would miss rows, and a write would corrupt indexes.

use std::ffi::{CStr, CString, c_int, c_void};

use rusqlite::{Connection, ffi};
use syncline_base::change::quoted;
use syncline_base::error::Result;

use super::describe::texts;
use super::failure::failed;

type Comparator =
    unsafe extern "C" fn(*mut c_void, c_int, *const c_void, c_int, *const c_void) -> c_int;

/// The collations of a table's indexes that the connection lacks.
pub(super) fn unknown(connection: &Connection, table: &str) -> Result<Vec<String>> {
    let sql =
        "SELECT DISTINCT upper(x.coll) FROM pragma_index_list(?) i, pragma_index_xinfo(i.name) x";
    let mut names = texts(connection, sql, &[table])?;
    names.retain(|name| {
        connection.prepare(&format!("SELECT ? < ? COLLATE {}", quoted(name))).is_err()
    });
    Ok(names)
}

/// Runs `scan`, whose statement must have no condition and no order, and must not outlive the call.
pub(super) fn with_stand_ins<T>(
    connection: &Connection,
    table: &str,
    scan: impl FnOnce() -> Result<T>,
) -> Result<T> {
    let names: Vec<CString> =
        unknown(connection, table)?.into_iter().flat_map(CString::new).collect();
    if names.is_empty() {
        return scan();
    }
    // Once SQLite has missed an index's collation, it ignores that index until it loads the schema again.
    connection.execute_batch("PRAGMA writable_schema = RESET").map_err(failed)?;
    for name in &names {
        define(connection, name, Some(always_equal));
    }
    let scanned = scan();
    for name in &names {
        define(connection, name, None);
    }
    scanned
}

extern "C" fn always_equal(
    _: *mut c_void,
    _: c_int,
    _: *const c_void,
    _: c_int,
    _: *const c_void,
) -> c_int {
    0
}

fn define(connection: &Connection, name: &CStr, compare: Option<Comparator>) {
    // SAFETY: the connection is open, SQLite copies the name, and the function takes no context.
    let code = unsafe {
        ffi::sqlite3_create_collation_v2(
            connection.handle(),
            name.as_ptr(),
            ffi::SQLITE_UTF8,
            std::ptr::null_mut(),
            compare,
            None,
        )
    };
    assert_eq!(code, ffi::SQLITE_OK, "no statement runs while a collation changes");
}
