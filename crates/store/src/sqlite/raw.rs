//! Prepared statements that are kept beside their connection.
//!
//! `rusqlite::Statement` borrows its connection, so a struct cannot own both. A [`RawStatement`] does not borrow; its
//! owner must drop it before the connection.

use std::borrow::Cow;
use std::ffi::{CStr, CString, c_char, c_int, c_void};
use std::ptr;

use rusqlite::ffi;
use syncline_base::change::ValueRef;
use syncline_base::error::{Error, Result};

use super::codes;
use crate::Encoding;

/// Characters of an error's message.
const LONGEST_MESSAGE: usize = 1_000;

unsafe extern "C" {
    // These two are in `lookups.c`.
    fn syncline_parameter_names(stmt: *mut ffi::sqlite3_stmt, names: *mut *const c_char);
    fn syncline_table_options(db: *mut ffi::sqlite3, name: *const c_char) -> c_int;
    // The bindings leave out the functions for UTF-16.
    fn sqlite3_value_bytes16(value: *mut ffi::sqlite3_value) -> c_int;
}

#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct TableOptions {
    pub without_rowid: bool,
    pub strict: bool,
}

/// A connection's handle. Copies are as valid as the `rusqlite::Connection` they came from.
#[derive(Debug, Clone, Copy)]
pub struct Db(pub *mut ffi::sqlite3);

// SAFETY: SQLite is built in serialized mode, and each connection is used by one thread at a time.
unsafe impl Send for Db {}

impl Db {
    pub fn of(connection: &rusqlite::Connection) -> Db {
        // SAFETY: the handle is only used while the connection is open.
        Db(unsafe { connection.handle() })
    }

    /// The error that the last call left behind.
    pub(crate) fn error(self, code: i32) -> Error {
        // SAFETY: errmsg returns a NUL-terminated string that lives until the next call.
        let (extended, message) = unsafe {
            (
                ffi::sqlite3_extended_errcode(self.0),
                CStr::from_ptr(ffi::sqlite3_errmsg(self.0)).to_string_lossy(),
            )
        };
        // SQLite quotes an unknown name in full, however long it is.
        let end = message.char_indices().nth(LONGEST_MESSAGE).map_or(message.len(), |(i, _)| i);
        let message = &message[..end];
        codes::error(if extended & 0xff == code & 0xff { extended } else { code }, message)
    }

    /// Whether no transaction is open.
    pub fn is_autocommit(self) -> bool {
        // SAFETY: plain getter.
        unsafe { ffi::sqlite3_get_autocommit(self.0) != 0 }
    }

    /// Whether a foreign key, deferred or not, is broken at this moment.
    pub fn has_broken_keys(self) -> bool {
        let (mut current, mut high) = (0, 0);
        // SAFETY: out-pointers to two integers.
        unsafe {
            ffi::sqlite3_db_status(
                self.0,
                ffi::SQLITE_DBSTATUS_DEFERRED_FKS,
                &mut current,
                &mut high,
                0,
            );
        }
        current != 0
    }

    pub fn enforces_keys(self) -> bool {
        let mut on = 0;
        // SAFETY: with -1 the option only tells, through an out-pointer to an int.
        unsafe {
            ffi::sqlite3_db_config(
                self.0,
                ffi::SQLITE_DBCONFIG_ENABLE_FKEY,
                -1 as c_int,
                &raw mut on,
            );
        }
        on != 0
    }

    /// None if the schema that the last statement used has no such table. `PRAGMA table_list` would look at all tables.
    pub(crate) fn table_options(self, table: &str) -> Option<TableOptions> {
        let name = CString::new(table).ok()?;
        // SAFETY: the name is NUL-terminated.
        let options = unsafe { syncline_table_options(self.0, name.as_ptr()) };
        (options >= 0)
            .then_some(TableOptions { without_rowid: options & 1 != 0, strict: options & 2 != 0 })
    }

    /// Rows changed by the last INSERT, UPDATE or DELETE.
    pub(crate) fn changes(self) -> u64 {
        // SAFETY: plain getter.
        unsafe { ffi::sqlite3_changes64(self.0) as u64 }
    }

    /// Rows changed since the connection was opened, by triggers and actions too.
    pub fn total_changes(self) -> u64 {
        // SAFETY: plain getter.
        unsafe { ffi::sqlite3_total_changes64(self.0) as u64 }
    }

    pub fn last_insert_rowid(self) -> i64 {
        // SAFETY: plain getter.
        unsafe { ffi::sqlite3_last_insert_rowid(self.0) }
    }

    /// Makes `last_insert_rowid()` return `rowid`: streams share connections.
    pub fn set_last_insert_rowid(self, rowid: i64) {
        // SAFETY: plain setter.
        unsafe { ffi::sqlite3_set_last_insert_rowid(self.0, rowid) }
    }

    /// Switches a boolean option of the connection.
    pub(crate) fn configure(self, option: c_int, on: bool) -> Result<()> {
        // SAFETY: these options take an int and an optional out-pointer.
        let rc = unsafe {
            ffi::sqlite3_db_config(self.0, option, c_int::from(on), ptr::null_mut::<c_int>())
        };
        if rc == ffi::SQLITE_OK { Ok(()) } else { Err(self.error(rc)) }
    }

    pub fn set_legacy_alter_table(self, on: bool) -> Result<()> {
        self.configure(ffi::SQLITE_DBCONFIG_LEGACY_ALTER_TABLE, on)
    }

    pub(crate) fn is_configured(self, option: c_int) -> bool {
        let mut is_on: c_int = 0;
        // SAFETY: as in `configure`. A negative value changes nothing.
        unsafe { ffi::sqlite3_db_config(self.0, option, -1, &raw mut is_on) };
        is_on != 0
    }

    /// Sets one of the hooks of `hooks.c`, until the guard is dropped.
    ///
    /// # Safety
    ///
    /// `data` must be what the hook of this name expects, and stay valid while the guard lives.
    pub(crate) unsafe fn set_hook(
        self,
        name: &'static CStr,
        data: *mut c_void,
    ) -> Result<HookGuard> {
        // SAFETY: the name is NUL-terminated, and SQLite copies it.
        let rc = unsafe { ffi::sqlite3_set_clientdata(self.0, name.as_ptr(), data, None) };
        if rc == ffi::SQLITE_OK { Ok(HookGuard { db: self, name }) } else { Err(self.error(rc)) }
    }

    pub fn execute_batch(self, sql: &str) -> Result<()> {
        let mut rest = sql;
        while let (Some(mut stmt), tail) = RawStatement::prepare(self, rest, false)? {
            while stmt.step()? {}
            rest = &rest[tail..];
            if rest.is_empty() {
                break;
            }
        }
        Ok(())
    }

    /// A statement to be kept and run often.
    pub fn prepare(self, sql: &str) -> Result<RawStatement> {
        match RawStatement::prepare(self, sql, true)? {
            (Some(stmt), _) => Ok(stmt),
            (None, _) => {
                Err(Error::invalid(syncline_base::codes::SQL_NO_STATEMENT, "there is no statement"))
            }
        }
    }

    pub fn query(
        self,
        sql: &str,
        args: &[ValueRef<'_>],
        each: impl FnMut(&RawStatement) -> Result<()>,
    ) -> Result<()> {
        self.prepare(sql)?.rows(args, each)
    }

    /// Runs one statement and maps each row.
    pub fn query_all<T>(
        self,
        sql: &str,
        args: &[ValueRef<'_>],
        map: impl Fn(&RawStatement) -> Result<T>,
    ) -> Result<Vec<T>> {
        let mut rows = Vec::new();
        self.query(sql, args, |row| map(row).map(|row| rows.push(row)))?;
        Ok(rows)
    }

    /// Runs one statement to its end and returns its first row.
    pub(crate) fn query_row<T>(
        self,
        sql: &str,
        args: &[ValueRef<'_>],
        map: impl Fn(&RawStatement) -> Result<T>,
    ) -> Result<Option<T>> {
        Ok(self.query_all(sql, args, map)?.into_iter().next())
    }

    pub fn query_i64(self, sql: &str, args: &[ValueRef<'_>]) -> Result<Option<i64>> {
        self.query_row(sql, args, |row| Ok(row.i64(0)))
    }

    /// The text in the first row and column; empty if there is none.
    pub fn query_text(self, sql: &str, args: &[ValueRef<'_>]) -> Result<String> {
        Ok(self.query_row(sql, args, |row| Ok(row.text(0)?.to_owned()))?.unwrap_or_default())
    }

    pub(crate) fn execute(self, sql: &str, args: &[ValueRef<'_>]) -> Result<()> {
        self.query(sql, args, |_| Ok(()))
    }
}

pub(crate) struct HookGuard {
    db: Db,
    name: &'static CStr,
}

impl Drop for HookGuard {
    fn drop(&mut self) {
        // SAFETY: null removes the hook, which cannot fail.
        unsafe {
            ffi::sqlite3_set_clientdata(self.db.0, self.name.as_ptr(), ptr::null_mut(), None)
        };
    }
}

#[derive(Debug)]
pub struct RawStatement {
    stmt: *mut ffi::sqlite3_stmt,
    db: Db,
}

// SAFETY: as for `Db`.
unsafe impl Send for RawStatement {}

impl Drop for RawStatement {
    fn drop(&mut self) {
        // SAFETY: the statement is finalized once; its connection is still open (see the module).
        unsafe {
            ffi::sqlite3_finalize(self.stmt);
        }
    }
}

impl RawStatement {
    /// Prepares the first statement of `sql`; also gives where the next one begins. None if there is
    /// only white space and comments.
    pub(crate) fn prepare(db: Db, sql: &str, keep: bool) -> Result<(Option<RawStatement>, usize)> {
        let mut stmt = ptr::null_mut();
        let mut tail = ptr::null();
        let flags = if keep { ffi::SQLITE_PREPARE_PERSISTENT } else { 0 };
        let length = c_int::try_from(sql.len()).map_err(|_| {
            Error::invalid(syncline_base::codes::SQL_TOO_LONG, "the statement is over 2 GiB long")
        })?;
        // SAFETY: pointer and length describe `sql`; the out-pointers are ours.
        let rc = unsafe {
            ffi::sqlite3_prepare_v3(db.0, sql.as_ptr().cast(), length, flags, &mut stmt, &mut tail)
        };
        if rc != ffi::SQLITE_OK {
            return Err(db.error(rc));
        }
        let used = tail as usize - sql.as_ptr() as usize;
        Ok(((!stmt.is_null()).then_some(RawStatement { stmt, db }), used))
    }

    /// Binds one argument, from 1. The value must outlive the run: call [`reset`](Self::reset) after.
    pub(crate) fn bind(&mut self, index: usize, value: ValueRef<'_>) -> Result<()> {
        let i = index as c_int;
        // SAFETY: text and blobs are bound without a copy; `reset` unbinds them before they go.
        let rc = unsafe {
            match value {
                ValueRef::Null => ffi::sqlite3_bind_null(self.stmt, i),
                ValueRef::Integer(n) => ffi::sqlite3_bind_int64(self.stmt, i, n),
                ValueRef::Real(r) => ffi::sqlite3_bind_double(self.stmt, i, r),
                ValueRef::Text(t) => ffi::sqlite3_bind_text64(
                    self.stmt,
                    i,
                    t.as_ptr().cast(),
                    t.len() as u64,
                    ffi::SQLITE_STATIC(),
                    ffi::SQLITE_UTF8 as u8,
                ),
                ValueRef::Blob([]) => ffi::sqlite3_bind_zeroblob(self.stmt, i, 0),
                ValueRef::Blob(b) => ffi::sqlite3_bind_blob64(
                    self.stmt,
                    i,
                    b.as_ptr().cast(),
                    b.len() as u64,
                    ffi::SQLITE_STATIC(),
                ),
            }
        };
        if rc == ffi::SQLITE_OK { Ok(()) } else { Err(self.db.error(rc)) }
    }

    pub(crate) fn bind_all(&mut self, args: &[ValueRef<'_>]) -> Result<()> {
        for (i, value) in args.iter().enumerate() {
            self.bind(i + 1, *value)?;
        }
        Ok(())
    }

    /// Advances to the next row. Returns false at the end.
    pub(crate) fn step(&mut self) -> Result<bool> {
        // SAFETY: the statement is valid.
        match unsafe { ffi::sqlite3_step(self.stmt) } {
            ffi::SQLITE_ROW => Ok(true),
            ffi::SQLITE_DONE => Ok(false),
            rc => Err(self.db.error(rc)),
        }
    }

    /// Resets the statement and clears its arguments.
    pub(crate) fn reset(&mut self) {
        // SAFETY: the statement is valid; reset repeats the last error, which was already reported.
        unsafe {
            ffi::sqlite3_reset(self.stmt);
            ffi::sqlite3_clear_bindings(self.stmt);
        }
    }

    /// Binds, runs to the end, resets.
    pub(crate) fn execute(&mut self, args: &[ValueRef<'_>]) -> Result<()> {
        self.rows(args, |_| Ok(()))
    }

    /// Binds and runs; visits each row; resets.
    pub(crate) fn rows(
        &mut self,
        args: &[ValueRef<'_>],
        mut each: impl FnMut(&RawStatement) -> Result<()>,
    ) -> Result<()> {
        let ran = self.bind_all(args).and_then(|()| {
            while self.step()? {
                each(self)?;
            }
            Ok(())
        });
        self.reset();
        ran
    }

    /// A column of the row; fails on text that is not UTF-8.
    pub fn value(&self, column: usize) -> Result<ValueRef<'_>> {
        // SAFETY: the pointer is valid until the next step, reset or conversion; `&self` holds those off.
        unsafe { value_of(ffi::sqlite3_column_value(self.stmt, column as c_int)) }
    }

    /// The bytes of a text in the database's `encoding`, valid or not. None for any other value.
    pub(crate) fn stored_text(&self, column: usize, encoding: Encoding) -> Option<&[u8]> {
        // SAFETY: as in `value`. Asking for the length in the text's own encoding converts nothing.
        unsafe {
            let value = ffi::sqlite3_column_value(self.stmt, column as c_int);
            if ffi::sqlite3_value_type(value) != ffi::SQLITE_TEXT {
                return None;
            }
            let length = match encoding {
                Encoding::Utf8 => ffi::sqlite3_value_bytes(value),
                Encoding::Utf16Le | Encoding::Utf16Be => sqlite3_value_bytes16(value),
            };
            Some(slice(ffi::sqlite3_value_blob(value).cast(), length as usize))
        }
    }

    pub fn i64(&self, column: usize) -> i64 {
        // SAFETY: plain getter.
        unsafe { ffi::sqlite3_column_int64(self.stmt, column as c_int) }
    }

    /// SQLite stores a `u64` as the `i64` with the same bits.
    pub fn u64(&self, column: usize) -> u64 {
        self.i64(column) as u64
    }

    /// Empty for NULL.
    pub fn text(&self, column: usize) -> Result<&str> {
        Ok(match self.value(column)? {
            ValueRef::Text(text) => text,
            _ => "",
        })
    }

    /// The bytes of a text that is not UTF-8. None for any other value.
    pub(crate) fn invalid_text(&self, column: usize) -> Option<&[u8]> {
        self.value(column).err().and_then(|_| self.stored_text(column, Encoding::Utf8))
    }

    /// Like [`text`](Self::text), with U+FFFD for bytes that are not UTF-8.
    pub(crate) fn lossy_text(&self, column: usize) -> Cow<'_, str> {
        match self.invalid_text(column) {
            Some(bytes) => String::from_utf8_lossy(bytes),
            None => Cow::Borrowed(self.text(column).unwrap_or_default()),
        }
    }

    /// Empty for NULL.
    pub(crate) fn blob(&self, column: usize) -> Result<&[u8]> {
        Ok(match self.value(column)? {
            ValueRef::Blob(blob) => blob,
            ValueRef::Text(text) => text.as_bytes(),
            _ => &[],
        })
    }

    pub(crate) fn u128(&self, column: usize) -> Result<u128> {
        let bytes = self.blob(column)?.try_into().map_err(|_| {
            Error::corrupt(
                syncline_base::codes::STATE_CORRUPT,
                "a stored 128-bit number is not 16 bytes long",
            )
            .hint("put the database back from a backup, or heal it from a reader")
        })?;
        Ok(u128::from_be_bytes(bytes))
    }

    pub fn columns(&self) -> usize {
        // SAFETY: plain getter.
        unsafe { ffi::sqlite3_column_count(self.stmt) as usize }
    }

    pub(crate) fn column_name(&self, column: usize) -> String {
        // SAFETY: NUL-terminated, valid until the next call.
        unsafe { text_of(ffi::sqlite3_column_name(self.stmt, column as c_int)) }.unwrap_or_default()
    }

    /// The declared type of the table column behind a result column.
    pub(crate) fn column_decltype(&self, column: usize) -> Option<String> {
        // SAFETY: as above; NULL for expressions.
        unsafe { text_of(ffi::sqlite3_column_decltype(self.stmt, column as c_int)) }
    }

    pub(crate) fn parameters(&self) -> usize {
        // SAFETY: plain getter.
        unsafe { ffi::sqlite3_bind_parameter_count(self.stmt) as usize }
    }

    /// Each parameter's name with its `:`, `@`, `$` or `?`, unless it has none.
    pub(crate) fn parameter_names(&self) -> Vec<Option<String>> {
        let mut names = vec![ptr::null(); self.parameters()];
        // SAFETY: there is an entry for each parameter, and the names are NUL-terminated.
        unsafe {
            syncline_parameter_names(self.stmt, names.as_mut_ptr());
            names.into_iter().map(|name| text_of(name)).collect()
        }
    }

    pub(crate) fn is_readonly(&self) -> bool {
        // SAFETY: plain getter.
        unsafe { ffi::sqlite3_stmt_readonly(self.stmt) != 0 }
    }

    /// Whether SQLite had to prepare it again, for another schema, since this was last asked.
    pub(crate) fn was_prepared_again(&self) -> bool {
        // SAFETY: plain getter, which sets its counter back.
        unsafe { ffi::sqlite3_stmt_status(self.stmt, ffi::SQLITE_STMTSTATUS_REPREPARE, 1) != 0 }
    }

    /// The steps of SQLite's virtual machine since the last call. A progress handler counts from that call, too.
    pub(crate) fn take_step_count(&mut self) -> u64 {
        // SAFETY: plain getter, which sets its counter back.
        let steps =
            unsafe { ffi::sqlite3_stmt_status(self.stmt, ffi::SQLITE_STMTSTATUS_VM_STEP, 1) };
        u64::from(steps.cast_unsigned())
    }

    /// Whether it is EXPLAIN or EXPLAIN QUERY PLAN.
    pub(crate) fn is_explain(&self) -> bool {
        // SAFETY: plain getter.
        unsafe { ffi::sqlite3_stmt_isexplain(self.stmt) != 0 }
    }
}

unsafe fn text_of(pointer: *const c_char) -> Option<String> {
    // SAFETY: by the caller: NULL or NUL-terminated.
    (!pointer.is_null()).then(|| unsafe { CStr::from_ptr(pointer) }.to_string_lossy().into_owned())
}

/// The error for text that no other engine could hold.
pub(crate) fn invalid_utf8() -> Error {
    Error::invalid(syncline_base::codes::TEXT_NOT_UTF8, "a text value is not valid UTF-8")
        .hint("store bytes as a BLOB: bind them as a blob, or CAST(… AS BLOB)")
}

/// Borrows a protected `sqlite3_value`.
///
/// # Safety
/// `value` must be valid, and stay unchanged, for `'a`.
pub(crate) unsafe fn value_of<'a>(value: *mut ffi::sqlite3_value) -> Result<ValueRef<'a>> {
    // SAFETY: by the caller.
    unsafe {
        Ok(match ffi::sqlite3_value_type(value) {
            ffi::SQLITE_INTEGER => ValueRef::Integer(ffi::sqlite3_value_int64(value)),
            ffi::SQLITE_FLOAT => ValueRef::Real(ffi::sqlite3_value_double(value)),
            ffi::SQLITE_TEXT => {
                // Asking for text would copy the value, only to append a NUL.
                let is_utf8 = ffi::sqlite3_value_encoding(value) == ffi::SQLITE_UTF8;
                let text = match is_utf8 {
                    true => ffi::sqlite3_value_blob(value).cast(),
                    false => ffi::sqlite3_value_text(value),
                };
                let length = ffi::sqlite3_value_bytes(value) as usize;
                if text.is_null() && (length > 0 || !is_utf8) {
                    return Err(out_of_memory());
                }
                ValueRef::Text(
                    std::str::from_utf8(slice(text, length)).map_err(|_| invalid_utf8())?,
                )
            }
            ffi::SQLITE_BLOB => {
                let length = ffi::sqlite3_value_bytes(value) as usize;
                let blob = ffi::sqlite3_value_blob(value);
                if blob.is_null() && length > 0 {
                    return Err(out_of_memory());
                }
                ValueRef::Blob(slice(blob.cast(), length))
            }
            _ => ValueRef::Null,
        })
    }
}

/// Reading a value can allocate, to expand a `zeroblob()` or to convert a text.
#[cold]
fn out_of_memory() -> Error {
    codes::error(ffi::SQLITE_NOMEM, "out of memory")
}

unsafe fn slice<'a>(pointer: *const u8, length: usize) -> &'a [u8] {
    if length == 0 || pointer.is_null() {
        return &[];
    }
    // SAFETY: by the caller: `pointer` holds `length` bytes.
    unsafe { std::slice::from_raw_parts(pointer, length) }
}
