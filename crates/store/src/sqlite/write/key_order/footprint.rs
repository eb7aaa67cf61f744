//! Records what a transaction reads and changes, as reported by `access_hook.c`.
//!
//! Each table and each index has a [`Resource`] for every key, and two more. One transaction depends on another if it
//! reads a resource that the other has changed.
//!
//! | access | resources |
//! | --- | --- |
//! | a lookup, whether or not it finds a row | reads the key and `all_keys` |
//! | any other search | reads `any_key` |
//! | a change of one key | changes the key and `any_key` |
//! | a change of too many keys to record | changes `all_keys` and `any_key` |
//!
//! SQLite searches for a row before it overwrites or deletes the row, so those changes are reads too.

use std::collections::{HashMap, HashSet};
use std::ffi::c_void;
use std::hash::{BuildHasherDefault, Hasher};
use std::ptr;

use rusqlite::ffi;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::ticks::{Tick, Ticks};
use crate::sqlite::raw::Db;

/// A set with this many resources records only whole tables and indexes from then on.
const MAX_RESOURCES: usize = 2048;

unsafe extern "C" {
    fn syncline_set_access_hook(db: *mut ffi::sqlite3, hook: *mut c_void);
}

/// A hash of a b-tree's root page and a key. A collision can only cause a needless conflict.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct Resource(u64);

impl Resource {
    pub fn key(root: u32, key: u64) -> Resource {
        Resource(xxh3_64_with_seed(&key.to_le_bytes(), root.into()))
    }

    fn any_key(root: u32) -> Resource {
        Resource(u64::from(root) * 2)
    }

    fn all_keys(root: u32) -> Resource {
        Resource(u64::from(root) * 2 + 1)
    }
}

/// A fast hasher for keys that are hashes or counters already.
#[derive(Default)]
pub(super) struct IntegerHasher(u64);

impl Hasher for IntegerHasher {
    fn write(&mut self, _: &[u8]) {
        unreachable!("every key is one u64");
    }

    fn write_u64(&mut self, key: u64) {
        self.0 = key.wrapping_mul(0x9e37_79b9_7f4a_7c15);
    }

    fn finish(&self) -> u64 {
        self.0
    }
}

pub(super) type IntegerMap<K, V> = HashMap<K, V, BuildHasherDefault<IntegerHasher>>;
pub(super) type Resources = HashSet<Resource, BuildHasherDefault<IntegerHasher>>;

/// What a transaction's statements have done, including those that failed or were rolled back to a savepoint.
#[derive(Default)]
pub struct Footprint {
    pub(super) read: Resources,
    pub(super) changed: Resources,
    pub(super) ticks: Option<Ticks>,
    /// The highest stamp that reads which are missing from `read` can have met.
    pub(super) assumed_stamp: Tick,
    /// A repeated statement has generated an additional key or time, after those of a later statement.
    pub(super) is_out_of_order: bool,
    /// No commit waits for this transaction, because one has waited in vain or because it will get new ticks.
    pub(super) is_ignored: bool,
}

#[repr(C)]
#[derive(Clone, Copy, PartialEq, Eq)]
#[expect(dead_code, reason = "access_hook.c makes them")]
enum Access {
    Lookup,
    Scan,
    Change,
    ChangeAll,
}

/// Receives the accesses of the open unit.
#[repr(C)]
pub(super) struct Recorder {
    /// SQLite knows only this field, which must be the first.
    on_access: unsafe extern "C" fn(*mut c_void, Access, u32, u64),
    pub is_attached: bool,
    /// Whether a client's statement is running. The engine's own reads do not count.
    pub is_in_statement: bool,
    pub footprint: Footprint,
    /// What the engine has changed itself, for example by merging or by committing a prepared transaction.
    pub applied: Resources,
}

impl Recorder {
    pub fn new() -> Box<Recorder> {
        Box::new(Recorder {
            on_access,
            is_attached: false,
            is_in_statement: false,
            footprint: Footprint::default(),
            applied: Resources::default(),
        })
    }

    pub fn set_attached(&mut self, db: Db, is_attached: bool) {
        self.is_attached = is_attached;
        let hook = if is_attached { ptr::from_mut(self).cast() } else { ptr::null_mut() };
        // SAFETY: the recorder is boxed, and the store drops it after the connection.
        unsafe { syncline_set_access_hook(db.0, hook) };
    }

    fn record(&mut self, access: Access, root: u32, key: u64) {
        let Footprint { read, changed, .. } = &mut self.footprint;
        let changed = if self.is_in_statement { changed } else { &mut self.applied };
        match access {
            Access::Lookup | Access::Scan if !self.is_in_statement => {}
            Access::Lookup if read.len() < MAX_RESOURCES => {
                read.extend([Resource::key(root, key), Resource::all_keys(root)]);
            }
            Access::Lookup | Access::Scan => {
                read.insert(Resource::any_key(root));
            }
            Access::Change if changed.len() < MAX_RESOURCES => {
                changed.extend([Resource::key(root, key), Resource::any_key(root)]);
            }
            Access::Change | Access::ChangeAll => {
                changed.extend([Resource::all_keys(root), Resource::any_key(root)]);
            }
        }
    }
}

unsafe extern "C" fn on_access(recorder: *mut c_void, access: Access, root: u32, key: u64) {
    // SAFETY: SQLite passes the pointer that `set_attached` has set, on the thread that runs the statement.
    let recorder = unsafe { &mut *recorder.cast::<Recorder>() };
    recorder.record(access, root, key);
}
