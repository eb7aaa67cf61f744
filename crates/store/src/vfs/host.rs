//! What SQLite asks a VFS about the machine rather than about its files: time, sleep, randomness, files for what it
//! sorts, and extensions, of which a disk in memory has none.

use std::ffi::{c_char, c_int, c_void};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::ptr::{null, null_mut};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use rusqlite::ffi::{
    SQLITE_CANTOPEN, SQLITE_OK, sqlite3_file, sqlite3_int64, sqlite3_vfs, sqlite3_vfs_find,
};

/// 1970-01-01 as a Julian day, in milliseconds.
const UNIX_EPOCH_JULIAN: i64 = 210_866_760_000_000;

/// The system's own VFS.
fn system() -> *mut sqlite3_vfs {
    // SAFETY: the default one is there from the start, and stays.
    unsafe { sqlite3_vfs_find(null()) }
}

/// The size of the system VFS's file structure.
pub(super) fn file_size() -> c_int {
    // SAFETY: see `system`.
    unsafe { (*system()).szOsFile }
}

/// Opens a query's temporary file on the real disk, since it can exceed the memory.
///
/// # Safety
/// `file` has room for the system's own, `flags_out` is null or valid.
pub(super) unsafe fn open_nameless(
    file: *mut sqlite3_file,
    flags: c_int,
    flags_out: *mut c_int,
) -> c_int {
    let system = system();
    // SAFETY: guaranteed by the caller; a null name asks for a file that goes when it is closed.
    unsafe {
        (*system).xOpen.map_or(SQLITE_CANTOPEN, |open| open(system, null(), file, flags, flags_out))
    }
}

// Extensions are libraries on a real disk: there is nothing to load here. SQLite calls these
// without asking whether they are there.

pub(super) unsafe extern "C" fn dl_open(
    _vfs: *mut sqlite3_vfs,
    _path: *const c_char,
) -> *mut c_void {
    null_mut()
}

pub(super) unsafe extern "C" fn dl_error(_vfs: *mut sqlite3_vfs, room: c_int, out: *mut c_char) {
    let message = c"a disk in memory holds no extensions".to_bytes_with_nul();
    if room as usize >= message.len() {
        // SAFETY: `out` has `room` bytes.
        unsafe { out.cast::<u8>().copy_from_nonoverlapping(message.as_ptr(), message.len()) };
    }
}

pub(super) type Symbol = unsafe extern "C" fn(*mut sqlite3_vfs, *mut c_void, *const c_char);

pub(super) unsafe extern "C" fn dl_sym(
    _vfs: *mut sqlite3_vfs,
    _library: *mut c_void,
    _name: *const c_char,
) -> Option<Symbol> {
    None
}

pub(super) unsafe extern "C" fn dl_close(_vfs: *mut sqlite3_vfs, _library: *mut c_void) {}

pub(super) unsafe extern "C" fn randomness(
    _vfs: *mut sqlite3_vfs,
    room: c_int,
    out: *mut c_char,
) -> c_int {
    guard(0, || {
        // SAFETY: `out` has `room` bytes.
        let bytes = unsafe { std::slice::from_raw_parts_mut(out.cast::<u8>(), room as usize) };
        if getrandom::fill(bytes).is_ok() { room } else { 0 }
    })
}

pub(super) unsafe extern "C" fn sleep(_vfs: *mut sqlite3_vfs, microseconds: c_int) -> c_int {
    std::thread::sleep(Duration::from_micros(microseconds.max(0) as u64));
    microseconds
}

fn julian_milliseconds() -> i64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    UNIX_EPOCH_JULIAN + since.as_millis() as i64
}

pub(super) unsafe extern "C" fn current_time(_vfs: *mut sqlite3_vfs, days: *mut f64) -> c_int {
    // SAFETY: a place for the answer.
    unsafe { *days = julian_milliseconds() as f64 / 86_400_000.0 };
    SQLITE_OK
}

pub(super) unsafe extern "C" fn current_time_int64(
    _vfs: *mut sqlite3_vfs,
    milliseconds: *mut sqlite3_int64,
) -> c_int {
    // SAFETY: a place for the answer.
    unsafe { *milliseconds = julian_milliseconds() };
    SQLITE_OK
}

pub(super) unsafe extern "C" fn get_last_error(
    _vfs: *mut sqlite3_vfs,
    _room: c_int,
    _out: *mut c_char,
) -> c_int {
    0
}

/// Runs a callback; a panic in it becomes `on_panic`.
pub(super) fn guard(on_panic: c_int, callback: impl FnOnce() -> c_int) -> c_int {
    catch_unwind(AssertUnwindSafe(callback)).unwrap_or(on_panic)
}
