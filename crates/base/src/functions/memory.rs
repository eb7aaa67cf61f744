//! Limits the memory of a client's statement. `statement_memory.c` counts SQLite's allocations, and a function adds what it
//! keeps between its calls.
//!
//! Left out: what a function allocates and frees within one call, which is linear in its arguments and its result.

use std::ffi::c_int;

use rusqlite::{Error, Result, ffi};

/// `SynclineMemory` in `statement_memory.c`.
#[repr(C)]
#[derive(Clone, Copy)]
struct Account {
    limit: i64,
    used: i64,
    is_exceeded: c_int,
}

unsafe extern "C" {
    safe fn syncline_memory() -> *mut Account;
    safe fn syncline_has_memory(bytes: i64) -> c_int;
}

/// Limits this thread's allocations until it is dropped.
pub struct MemoryLimit {
    account: *mut Account,
    former: Account,
}

impl MemoryLimit {
    /// `None` sets no limit.
    pub fn begin(bytes: Option<usize>) -> MemoryLimit {
        let limit = bytes.map_or(0, |bytes| (bytes as u64).min(1 << 62) as i64);
        let account = syncline_memory();
        // SAFETY: the account belongs to this thread, and SQLite is not allocating now.
        let former = unsafe { account.replace(Account { limit, used: 0, is_exceeded: 0 }) };
        MemoryLimit { account, former }
    }

    /// Whether this thread's limit has refused an allocation.
    pub fn is_exceeded() -> bool {
        // SAFETY: the account belongs to this thread.
        unsafe { (*syncline_memory()).is_exceeded != 0 }
    }
}

impl Drop for MemoryLimit {
    fn drop(&mut self) {
        // SAFETY: the pointer keeps this guard on its thread.
        unsafe { self.account.write(self.former) }
    }
}

/// Bytes that count against the limit until this is dropped.
#[derive(Default)]
pub(super) struct Charge(i64);

impl Charge {
    pub fn of(bytes: usize) -> Result<Charge> {
        let bytes = bytes as i64;
        if syncline_has_memory(bytes) == 0 {
            return Err(Error::SqliteFailure(ffi::Error::new(ffi::SQLITE_NOMEM), None));
        }
        add(bytes);
        Ok(Charge(bytes))
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        add(-self.0);
    }
}

fn add(bytes: i64) {
    // SAFETY: the account belongs to this thread.
    unsafe { (*syncline_memory()).used += bytes }
}
