//! Keeps the time and the random numbers of a statement, so that it gives the same result when it is repeated.

use std::ffi::CStr;
use std::ptr;

use syncline_base::error::Result;

use crate::sqlite::raw::Db;

const HOOK_NAME: &CStr = c"syncline_chance";

/// The clock's reading and the seed of one statement. SQLite fills each in at its first use: see `hooks.c`.
#[repr(C)]
#[derive(Clone, Copy, Default)]
pub struct Chance {
    now: i64,
    blocks_taken: u64,
    seed: [u32; 8],
    is_seeded: u32,
}

impl Chance {
    /// Whether the statement has read the clock.
    pub fn has_time(&self) -> bool {
        self.now != 0
    }

    /// Runs a statement whose `'now'`, `random()` and `randomblob()` come from here.
    pub fn run<T>(&mut self, db: Db, statement: impl FnOnce() -> Result<T>) -> Result<T> {
        self.blocks_taken = 0;
        // SAFETY: `self` has the layout that the hook expects, and stays borrowed while the guard lives.
        let _hook = unsafe { db.set_hook(HOOK_NAME, ptr::from_mut(self).cast())? };
        statement()
    }
}
