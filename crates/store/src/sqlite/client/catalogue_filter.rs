//! Hides Syncline's own objects from clients that read the catalogue. An ORM that saw them would propose to drop them.
//!
//! SQLite skips the hidden rows itself (`catalogue_filter.c`), after it has resolved a statement's names. The filter
//! therefore applies to every spelling of `sqlite_schema` and `PRAGMA table_list`, and inside views and triggers. It
//! also removes the file's path from `PRAGMA database_list`.
//!
//! Left out: access to the hidden tables, which the authorizer refuses.

use std::ffi::{CStr, c_char, c_int, c_void};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use rusqlite::ffi;
use syncline_base::change::layout::is_system_table;
use syncline_base::error::Result;

use super::functions::VIEW_NAMES;
use super::text::has_prefix;
use crate::sqlite::raw::Db;

/// `SynclineFilter` in `catalogue_filter.c`.
#[derive(Debug)]
#[repr(C)]
pub(super) struct CatalogueFilter {
    is_hidden: unsafe extern "C" fn(*const c_char) -> c_int,
    is_active: AtomicBool,
}

impl Default for CatalogueFilter {
    fn default() -> Self {
        CatalogueFilter { is_hidden, is_active: AtomicBool::new(false) }
    }
}

impl CatalogueFilter {
    pub fn install(self: Arc<Self>, db: Db) -> Result<()> {
        let data = Arc::into_raw(self).cast_mut().cast();
        // SAFETY: the name is NUL-terminated. SQLite calls `release` once, even if this call fails.
        let rc = unsafe {
            ffi::sqlite3_set_clientdata(db.0, c"syncline_catalogue".as_ptr(), data, Some(release))
        };
        if rc == ffi::SQLITE_OK { Ok(()) } else { Err(db.error(rc)) }
    }

    /// Sets whether the statements that SQLite compiles from now on are filtered.
    pub fn set_active(&self, is_active: bool) {
        self.is_active.store(is_active, Ordering::Relaxed);
    }
}

unsafe extern "C" fn release(data: *mut c_void) {
    // SAFETY: `install` made the pointer with `into_raw`.
    drop(unsafe { Arc::from_raw(data.cast::<CatalogueFilter>()) });
}

unsafe extern "C" fn is_hidden(name: *const c_char) -> c_int {
    // SAFETY: SQLite passes a NUL-terminated name that outlives this call.
    let name = &*unsafe { CStr::from_ptr(name) }.to_string_lossy();
    (has_prefix(name, "_syncline_") || is_system_table(name) || VIEW_NAMES.contains(&name)).into()
}
