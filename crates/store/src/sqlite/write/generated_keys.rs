//! Chooses the keys that clients' statements generate. SQLite proposes the largest key plus one, and asks a hook
//! (`hooks.c`), which takes the first of these that applies:
//!
//! 1. **A repeated statement gets the keys that it had**, because its client has seen them. If a row has such a key by
//!    now, the statement gets a new one, and the loss is noted.
//! 2. **A new key lies above all [reserved](Reservations) ones.** Their rows are absent while their transactions are
//!    suspended. With no such transaction, keys are SQLite's own.
//! 3. **Among many writers, it also lies in this writer's blocks.** Keys come in blocks of 4,096, and a block's number
//!    modulo 64 is the slot of its writer. The first round of 64 blocks is left to keys that clients choose.
//!
//! The hook is set only while a client's statement runs, so applying and merging never meet it.

use std::collections::VecDeque;
use std::ffi::{CStr, c_char, c_int, c_void};
use std::ptr;

use syncline_base::change::KeyKind;
use syncline_base::error::{Error, Result};
use xxhash_rust::xxh3::xxh3_64;

use super::writer_share::refused;
use crate::sqlite::client::text::has_prefix;
use crate::sqlite::raw::Db;
use crate::sqlite::schema::Schema;

const BLOCK: i64 = 4096;
const ROUND: i64 = 64 * BLOCK;

/// The name of the client data in which SQLite looks for a [`Hook`].
const HOOK_NAME: &CStr = c"syncline_new_rowid";
/// Tells SQLite that no key is left. It then fails under AUTOINCREMENT, and otherwise proposes random keys.
const NO_KEY_LEFT: i64 = i64::MIN;

/// The shadow tables whose keys are the rowids of their virtual table. The others hold its inner nodes.
const SHADOWS_WITH_ROWIDS: [&str; 3] = ["_content", "_docsize", "_rowid"];

/// A statement's triggers write to several tables in turn, so a key may continue one of so many last runs.
const OPEN_RUNS: usize = 8;

/// The hash of a table's name. Root pages move, and two tables with one hash would only get gaps.
#[derive(Clone, Copy, PartialEq, Eq)]
struct TableId(u64);

/// Consecutive keys of one table.
#[derive(Clone, Copy)]
struct KeyRun {
    table: TableId,
    first: i64,
    last: i64,
}

/// The keys that a statement has generated, in order.
#[derive(Clone, Default)]
pub struct GeneratedKeys {
    runs: Vec<KeyRun>,
    /// When it was repeated, another row had one of its keys.
    pub has_lost_key: bool,
    /// The latest run generated a key that the run before did not have.
    pub(crate) has_new_key: bool,
}

impl GeneratedKeys {
    pub fn bytes(&self) -> usize {
        size_of_val(self.runs.as_slice())
    }

    fn push(&mut self, table: TableId, key: i64) {
        let latest = self.runs.iter_mut().rev().take(OPEN_RUNS).find(|run| run.table == table);
        match latest {
            Some(run) if run.last.checked_add(1) == Some(key) => run.last = key,
            _ => self.runs.push(KeyRun { table, first: key, last: key }),
        }
    }
}

/// For each suspended transaction, the largest key that it has generated in each table.
#[derive(Default)]
pub struct Reservations(Vec<Reservation>);

struct Reservation {
    transaction: u64,
    table: TableId,
    largest: i64,
}

impl Reservations {
    pub fn reserve<'a>(&mut self, transaction: u64, keys: impl Iterator<Item = &'a GeneratedKeys>) {
        let start = self.0.len();
        for run in keys.flat_map(|keys| &keys.runs) {
            match self.0[start..].iter_mut().find(|own| own.table == run.table) {
                Some(own) => own.largest = own.largest.max(run.last),
                None => {
                    self.0.push(Reservation { transaction, table: run.table, largest: run.last })
                }
            }
        }
    }

    pub(crate) fn release(&mut self, transaction: u64) {
        self.0.retain(|reservation| reservation.transaction != transaction);
    }

    /// The smallest key from `candidate` on that is above all reserved ones.
    fn first_free(&self, table: TableId, candidate: i64) -> Option<i64> {
        let of_table = self.0.iter().filter(|reservation| reservation.table == table);
        match of_table.map(|reservation| reservation.largest).max() {
            Some(largest) if largest >= candidate => largest.checked_add(1),
            _ => Some(candidate),
        }
    }
}

/// The smallest key from `candidate` on that lies in the blocks of `slot`.
fn own_key(candidate: i64, slot: u32) -> Option<i64> {
    let key = candidate.max(ROUND);
    let past_block_start = (key - i64::from(slot) * BLOCK) % ROUND;
    if past_block_start < BLOCK { Some(key) } else { key.checked_add(ROUND - past_block_start) }
}

/// Which keys belong to this writer.
#[derive(Clone, Copy)]
pub(super) enum KeySpace {
    Whole,
    /// It is one of many writers, and may lack a slot.
    Blocks(Option<u32>),
}

/// What a store's new keys must respect.
pub(super) struct KeyRules<'a> {
    pub schema: &'a Schema,
    pub reservations: &'a Reservations,
    pub space: KeySpace,
}

impl KeyRules<'_> {
    /// Runs a client's statement. `keys` has those of its last run, if any, and gets those of this one.
    ///
    /// Also returns an error if the statement needed a key and the writer has no slot. The caller must then undo the unit.
    pub fn run<T>(
        self,
        db: Db,
        keys: &mut GeneratedKeys,
        statement: impl FnOnce() -> Result<T>,
    ) -> (Result<T>, Option<Error>) {
        let earlier = std::mem::take(keys).runs.into();
        let mut hook = Hook { on_key, rules: self, earlier, keys, lacked_slot: false };
        // SAFETY: `hook` stays in place, and is not used, until the guard has been dropped.
        let guard = unsafe { db.set_hook(HOOK_NAME, ptr::from_mut(&mut hook).cast()) };
        let result = guard.and_then(|_guard| statement());
        if !hook.lacked_slot {
            return (result, None);
        }
        let what = "generated keys of more than 64 writers".into();
        (result, Some(refused(what, "`syncline cluster remove` a writer that is gone")))
    }

    /// Whether other writers receive the rowids of `table`.
    fn replicates_rowids(&self, table: &str) -> bool {
        self.schema.shapes.get(table).is_some_and(|shape| {
            !matches!(shape.key, KeyKind::Columns(_)) && !has_prefix(&shape.name, "syncline_")
        })
    }
}

/// Why SQLite asks.
#[repr(C)]
#[derive(Clone, Copy, PartialEq, Eq)]
#[expect(dead_code, reason = "hooks.c makes them")]
enum Proposal {
    /// All keys from this one on are free. SQLite looks up a smaller choice.
    Next,
    /// SQLite looks up the choice, and asks again if it is taken.
    Random,
    /// As `Next`, after a choice that was taken.
    Taken,
}

#[repr(C)]
struct Hook<'a> {
    /// SQLite knows only this field, which must be the first.
    on_key: unsafe extern "C" fn(*mut c_void, *const c_char, c_int, Proposal, i64) -> i64,
    rules: KeyRules<'a>,
    /// The keys of the last run that this one has not taken yet.
    earlier: VecDeque<KeyRun>,
    keys: &'a mut GeneratedKeys,
    lacked_slot: bool,
}

impl Hook<'_> {
    /// `name` is none for the table that CREATE TABLE AS fills, whose only key is its rowid.
    fn choose(&mut self, name: Option<&str>, proposal: Proposal, candidate: i64) -> Option<i64> {
        let table = TableId(xxh3_64(name.unwrap_or_default().as_bytes()));
        if proposal == Proposal::Taken {
            self.keys.has_lost_key = true;
        } else if let Some(key) = self.take_earlier(table) {
            self.keys.push(table, key);
            return Some(key);
        }

        self.keys.has_new_key = true;
        let mut key = candidate;
        if proposal != Proposal::Random {
            key = self.rules.reservations.first_free(table, key)?;
        }
        if let KeySpace::Blocks(slot) = self.rules.space
            && name.is_none_or(|name| self.rules.replicates_rowids(name))
        {
            match slot {
                Some(slot) => key = own_key(key, slot)?,
                None => self.lacked_slot = true,
            }
        }
        self.keys.push(table, key);
        Some(key)
    }

    fn take_earlier(&mut self, table: TableId) -> Option<i64> {
        let index = self.earlier.iter().position(|run| run.table == table)?;
        let run = &mut self.earlier[index];
        let key = run.first;
        if key == run.last {
            self.earlier.remove(index);
        } else {
            run.first += 1;
        }
        Some(key)
    }
}

/// Whether a client can get a key of this table.
fn has_visible_keys(table: &str, is_shadow: bool) -> bool {
    if is_shadow {
        return SHADOWS_WITH_ROWIDS.iter().any(|suffix| table.ends_with(suffix));
    }
    !has_prefix(table, "sqlite_") && !has_prefix(table, "_syncline_")
}

unsafe extern "C" fn on_key(
    hook: *mut c_void,
    table: *const c_char,
    is_shadow: c_int,
    proposal: Proposal,
    candidate: i64,
) -> i64 {
    // SAFETY: SQLite passes the pointer that `KeyRules::run` has set, on the thread that runs the statement.
    let hook = unsafe { &mut *hook.cast::<Hook<'_>>() };
    // SAFETY: a table's name is NUL-terminated.
    let name = (!table.is_null()).then(|| unsafe { CStr::from_ptr(table) }.to_string_lossy());
    if name.as_ref().is_some_and(|name| !has_visible_keys(name, is_shadow != 0)) {
        return candidate;
    }
    hook.choose(name.as_deref(), proposal, candidate).unwrap_or(NO_KEY_LEFT)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sqlite::tests::{assert_replicates, run_each, run_one, writer};
    use crate::sqlite::{SqliteStore, WriterShare};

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
    #[ignore = "it is slower than its neighbours: ./test --ci"]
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
        let space = KeySpace::Blocks(Some(SLOT));
        let rules = KeyRules { schema: &store.schema, reservations: &store.reservations, space };
        rules.run(db, &mut GeneratedKeys::default(), || db.execute_batch(sql)).0.unwrap();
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
