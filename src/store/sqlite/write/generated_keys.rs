//! Keeps the keys that many writers generate apart.
//!
//! Keys come in blocks of 4,096, and a block's number modulo 64 is the slot of its writer. The first round of 64 blocks
//! is left to keys that clients choose. SQLite proposes a key as usual, and the hook that `build.rs` adds to it raises
//! that key to the next one in this writer's blocks.
//!
//! The hook is set only while a client's statement runs, so applying and merging never meet it.

use std::cell::Cell;
use std::ffi::{CStr, c_char, c_void};
use std::ptr;

use rusqlite::ffi;

use super::writer_share::refused;
use crate::change::KeyKind;
use crate::error::{Error, Result};
use crate::store::sqlite::client::text::has_prefix;
use crate::store::sqlite::raw::Db;
use crate::store::sqlite::schema::Schema;

const BLOCK: i64 = 4096;
const ROUND: i64 = 64 * BLOCK;

/// The name of the client data in which SQLite looks for a [`Hook`].
const HOOK_NAME: &CStr = c"syncline_new_rowid";
/// Tells SQLite that no key is left. It then fails under AUTOINCREMENT, and otherwise proposes random keys.
const NO_KEY_LEFT: i64 = i64::MIN;

/// The smallest key from `candidate` on that lies in the blocks of `slot`.
fn own_key(candidate: i64, slot: u32) -> Option<i64> {
    let key = candidate.max(ROUND);
    let past_block_start = (key - i64::from(slot) * BLOCK) % ROUND;
    if past_block_start < BLOCK { Some(key) } else { key.checked_add(ROUND - past_block_start) }
}

/// Runs a client's statement so that it generates keys in the blocks of `slot`.
///
/// Also returns an error if the statement needed a key and the writer has no slot. The caller must then undo the unit.
pub(super) fn in_own_blocks<T>(
    db: Db,
    schema: &Schema,
    slot: Option<u32>,
    statement: impl FnOnce() -> Result<T>,
) -> (Result<T>, Option<Error>) {
    let hook = Hook { on_key, db, schema, slot, lacked_slot: Cell::new(false) };
    // SAFETY: `hook` does not move, and removes the pointer when it is dropped.
    let code = unsafe { set_hook(db, ptr::from_ref(&hook).cast_mut().cast()) };
    if code != ffi::SQLITE_OK {
        return (Err(db.error(code)), None);
    }
    let result = statement();
    if !hook.lacked_slot.get() {
        return (result, None);
    }
    let what = "generated keys of more than 64 writers".into();
    (result, Some(refused(what, "`syncline cluster remove` a writer that is gone")))
}

#[repr(C)]
struct Hook<'a> {
    /// SQLite knows only this field, which must be the first.
    on_key: unsafe extern "C" fn(*const c_void, *const c_char, i64) -> i64,
    db: Db,
    schema: &'a Schema,
    slot: Option<u32>,
    lacked_slot: Cell<bool>,
}

impl Hook<'_> {
    /// Whether other writers receive the rowids of `table`. The schema has no shapes of `sqlite_*` and `_syncline_*`.
    fn replicates_rowids(&self, table: &CStr) -> bool {
        let shape = table.to_str().ok().and_then(|name| self.schema.shapes.get(name));
        shape.is_some_and(|shape| {
            !matches!(shape.key, KeyKind::Columns(_)) && !has_prefix(&shape.name, "syncline_")
        })
    }
}

impl Drop for Hook<'_> {
    fn drop(&mut self) {
        // SAFETY: null removes the hook, which cannot fail.
        unsafe { set_hook(self.db, ptr::null_mut()) };
    }
}

/// # Safety
///
/// `hook` is null, or points to a [`Hook`] that stays in place until it is removed.
unsafe fn set_hook(db: Db, hook: *mut c_void) -> i32 {
    // SAFETY: the name is NUL-terminated, and SQLite copies it.
    unsafe { ffi::sqlite3_set_clientdata(db.0, HOOK_NAME.as_ptr(), hook, None) }
}

/// `table` is null for the table that CREATE TABLE AS fills, whose only key is its rowid.
unsafe extern "C" fn on_key(hook: *const c_void, table: *const c_char, candidate: i64) -> i64 {
    // SAFETY: SQLite passes the pointer that `in_own_blocks` has set, on the thread that runs the statement.
    let hook = unsafe { &*hook.cast::<Hook<'_>>() };
    // SAFETY: a table's name is NUL-terminated.
    if !table.is_null() && !hook.replicates_rowids(unsafe { CStr::from_ptr(table) }) {
        return candidate;
    }
    let Some(slot) = hook.slot else {
        hook.lacked_slot.set(true);
        return candidate;
    };
    own_key(candidate, slot).unwrap_or(NO_KEY_LEFT)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::sqlite::tests::{assert_replicates, run_each, run_one, writer};
    use crate::store::sqlite::{SqliteStore, WriterShare};

    const SLOT: u32 = 3;
    const FIRST: i64 = ROUND + 3 * BLOCK;

    /// A store that ran `setup` alone, and then became one of many writers.
    fn sharing(slot: Option<u32>, setup: &[&str]) -> SqliteStore {
        let mut store = writer();
        assert_eq!(run_each(&mut store, setup), [""; 0]);
        store.writer_share = Some(WriterShare { slot, ..WriterShare::default() });
        store
    }

    fn integers(store: &SqliteStore, sql: &str) -> Vec<i64> {
        store.db().query_all(sql, &[], |row| Ok(row.i64(0))).unwrap()
    }

    fn rowids(store: &SqliteStore, table: &str) -> Vec<i64> {
        integers(store, &format!("SELECT rowid FROM {table} ORDER BY rowid"))
    }

    fn is_own(key: i64, slot: u32) -> bool {
        key >= ROUND && key / BLOCK % 64 == i64::from(slot)
    }

    #[test]
    fn the_own_key_is_the_first_that_a_search_finds() {
        let edges = (0..200).flat_map(|block| [block * BLOCK - 1, block * BLOCK]);
        for candidate in edges.flat_map(|edge| [edge, i64::MAX - edge.max(0)]) {
            for slot in [0, 1, 62, 63] {
                let later_blocks = (candidate / BLOCK + 1..=i64::MAX / BLOCK).map(|n| n * BLOCK);
                let mut keys = std::iter::once(candidate).chain(later_blocks);
                assert_eq!(own_key(candidate, slot), keys.find(|key| is_own(*key, slot)));
            }
        }
        assert_eq!(own_key(i64::MIN + 1, SLOT), Some(FIRST));
    }

    #[test]
    fn every_replicated_rowid_is_steered_in_triggers_and_past_a_block() {
        let mut store = sharing(
            Some(SLOT),
            &[
                "CREATE TABLE plain (id INTEGER PRIMARY KEY, v)",
                "CREATE TABLE counted (id INTEGER PRIMARY KEY AUTOINCREMENT, v)",
                "CREATE TABLE hidden (v TEXT PRIMARY KEY)",
                "CREATE TABLE keyed (v INT NOT NULL PRIMARY KEY)",
                "CREATE TRIGGER copy AFTER INSERT ON plain BEGIN INSERT INTO counted VALUES (NULL, new.v); \
                 INSERT INTO hidden VALUES (new.v); INSERT INTO keyed VALUES (new.v); END",
            ],
        );
        let insert = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 4098) \
                      INSERT INTO plain SELECT NULL, i FROM n RETURNING id";
        run_one(&mut store, insert).unwrap();
        let expected: Vec<i64> =
            (FIRST..FIRST + BLOCK).chain([FIRST + ROUND, FIRST + ROUND + 1]).collect();
        for table in ["plain", "counted", "hidden"] {
            assert!(rowids(&store, table) == expected, "{table}");
        }
        assert_eq!(integers(&store, "SELECT max(rowid) FROM keyed"), [4098]);
        assert_eq!(integers(&store, "SELECT seq FROM sqlite_sequence"), [FIRST + ROUND + 1]);
        assert_eq!(rowids(&store, "sqlite_sequence"), [1]);
        assert_replicates(&mut store);
    }

    #[test]
    fn create_table_as_is_steered_and_sqlites_own_tables_are_not() {
        let store = sharing(Some(SLOT), &["CREATE TABLE t (v)", "INSERT INTO t VALUES (1), (2)"]);
        // The hook alone, whether or not many writers accept such a table.
        let sql = "CREATE TABLE copy AS SELECT * FROM t; ANALYZE t; \
                   CREATE TEMP TABLE _syncline_temp AS SELECT * FROM t";
        let db = store.db();
        in_own_blocks(db, &store.schema, Some(SLOT), || db.execute_batch(sql)).0.unwrap();
        assert_eq!(rowids(&store, "copy"), [FIRST, FIRST + 1]);
        for table in ["sqlite_schema", "sqlite_stat1", "_syncline_temp"] {
            assert!(rowids(&store, table).last().is_some_and(|key| *key < BLOCK), "{table}");
        }
        // The hook ends with the statement.
        db.execute_batch("INSERT INTO t VALUES (3)").unwrap();
        assert_eq!(rowids(&store, "t"), [1, 2, 3]);
    }

    #[test]
    fn after_the_last_own_block_keys_are_random_or_run_out() {
        for largest in [i64::MAX - 9, i64::MAX] {
            let mut store = sharing(
                Some(SLOT),
                &[
                    "CREATE TABLE plain (id INTEGER PRIMARY KEY, v UNIQUE)",
                    "CREATE TABLE counted (id INTEGER PRIMARY KEY AUTOINCREMENT)",
                    &format!("INSERT INTO plain VALUES ({largest}, 0)"),
                    &format!("INSERT INTO counted VALUES ({largest})"),
                ],
            );
            run_one(&mut store, "INSERT INTO plain (v) VALUES (1), (2), (3)").unwrap();
            let keys = integers(&store, "SELECT id FROM plain WHERE v > 0");
            assert!(keys.len() == 3 && keys.iter().all(|key| is_own(*key, SLOT)), "{keys:?}");
            run_one(&mut store, "INSERT INTO counted VALUES (NULL)").unwrap_err();
            assert_eq!(rowids(&store, "counted"), [largest]);
            assert_replicates(&mut store);
        }
    }

    #[test]
    fn a_writer_without_a_slot_generates_no_keys() {
        let mut store = sharing(None, &["CREATE TABLE t (id INTEGER PRIMARY KEY)"]);
        let inserts = ["INSERT INTO t VALUES (7)", "INSERT INTO t VALUES (8), (NULL)"];
        assert_eq!(run_each(&mut store, &inserts), ["WRITERS_REFUSED"]);
        assert_eq!(rowids(&store, "t"), [7]);
        assert_replicates(&mut store);
    }
}
