//! Rounds against a dumb twin that reads every row by SQL, and against damaged pages.
//!
//! The application runs in this process here. `tests/mirror` has it in another, as the locks need.

use std::path::PathBuf;
use std::sync::Arc;

use rusqlite::Connection;
use syncline_base::change::layout::is_system_table;
use syncline_base::change::{
    BodyReader, Change, Decoder, Epoch, Lineage, SchemaStep, Tag, Timestamp, quoted,
};
use syncline_base::codes;
use syncline_base::error::Result;
use syncline_test_kit::random::Random;
use syncline_test_kit::tier::sized;
use tempfile::TempDir;

use super::openers::Openers;
use super::snapshot::{SourceConnection, lock_unless_in_use};
use super::{RoundError, RoundOptions, RowLoss, ScanCause, SourceWatch};
use crate::sqlite::schema::sequences::Sequences;
use crate::sqlite::{Db, SqliteStore, Sync, TableSelection, recount, schema};
use crate::vfs::MemoryDisk;
use crate::{Source, Store};

fn empty_store() -> SqliteStore {
    let store =
        SqliteStore::open(Arc::new(MemoryDisk::new()), "/copy.db".as_ref(), Sync::Off, u64::MAX)
            .unwrap();
    store.follow().unwrap();
    store
}

/// A watch with its copy, and a follower of that.
struct Copies {
    watch: SourceWatch,
    copy: SqliteStore,
    follower: SqliteStore,
}

struct Outcome {
    scan: Option<ScanCause>,
    loss: RowLoss,
    /// The entries of the commit, without notes: `row`, `create`, `drop` or `alter`.
    entries: Vec<&'static str>,
}

impl Copies {
    fn of(path: &std::path::Path) -> Copies {
        let mut copy = empty_store();
        copy.begin_epoch(Epoch(0), Tag(1)).unwrap();
        Copies { watch: SourceWatch::new(path, &[], Arc::default()), copy, follower: empty_store() }
    }

    fn round(&mut self) -> Result<Outcome> {
        self.watch.open()?;
        let options = RoundOptions { fills: !self.copy.was_mirrored(), recounts: false };
        let before = self.copy.present_digests().clone();
        self.copy.begin().unwrap();
        self.copy.begin_unit(false).unwrap();
        let report = match self.watch.round(&mut self.copy, options) {
            Ok(report) => report,
            Err(error) => {
                self.copy.rollback().unwrap();
                return match error {
                    RoundError::Refused { .. } => self.round(),
                    RoundError::Source(error) => Err(error),
                    other => panic!("{other:?}"),
                };
            }
        };
        let loss = report.loss(&before, Some(self.follower.db()), &mut self.copy).unwrap();
        self.copy.commit_unit(Timestamp(1), None).unwrap();
        let commits = self.copy.group_commits().to_vec();
        self.copy.commit().unwrap();
        let lineage: Lineage = self.copy.lineage().clone();
        self.follower
            .apply(&lineage, &commits, &mut |it, part| self.copy.part(it.version(), part))
            .unwrap();
        let scan = report.scan;
        self.watch.confirm(report);
        Ok(Outcome {
            scan,
            loss,
            entries: commits.iter().flat_map(|it| entries(it.body())).collect(),
        })
    }
}

fn entries(body: &[u8]) -> Vec<&'static str> {
    let mut reader = BodyReader::default();
    let mut decoder = Decoder(body);
    let mut entries = Vec::new();
    while let Some(change) = reader.next(&mut decoder).unwrap() {
        match change {
            Change::Row(row) if !is_system_table(&reader.table(row.table).name) => {
                entries.push("row")
            }
            Change::Schema(SchemaStep::Create(_)) => entries.push("create"),
            Change::Schema(SchemaStep::Drop(_)) => entries.push("drop"),
            Change::Schema(SchemaStep::Alter { .. }) => entries.push("alter"),
            _ => {}
        }
    }
    entries
}

/// The schema, every row with its rowid, and the counters.
fn contents(db: Db) -> Vec<String> {
    let mut lines = vec![format!(
        "{:?}",
        (Sequences::read(db).unwrap().entries, schema::settings(db).unwrap())
    )];
    for entry in schema::entries(db).unwrap() {
        let object = &entry.object;
        if object.name.starts_with("syncline_") {
            continue;
        }
        lines.push(object.sql.clone());
        if schema::has_rows(object) {
            recount::each_row(db, &schema::shape(db, object, true).unwrap(), |rowid, values| {
                lines.push(format!("{} {rowid:?} {values:?}", quoted(&object.name)));
                Ok(())
            })
            .unwrap();
        }
    }
    lines.sort();
    lines
}

struct Mirrored {
    copies: Copies,
    application: Connection,
    path: PathBuf,
    directory: TempDir,
}

impl Mirrored {
    fn new(sql: &str) -> Mirrored {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("app.db");
        let application = Connection::open(&path).unwrap();
        syncline_base::functions::install(&application).unwrap();
        let settings =
            "PRAGMA page_size = 512; PRAGMA synchronous = OFF; PRAGMA journal_mode = WAL";
        application.execute_batch(settings).unwrap();
        let mut mirrored = Mirrored { copies: Copies::of(&path), application, path, directory };
        mirrored.after(sql);
        mirrored
    }

    /// Runs `sql` and a round, after which both copies must equal the source.
    fn after(&mut self, sql: &str) -> Outcome {
        self.application.execute_batch(sql).unwrap();
        let outcome = self.copies.round().unwrap();
        let expected = contents(Db::of(&self.application));
        for store in [&self.copies.copy, &self.copies.follower] {
            assert_eq!(contents(store.db()), expected, "after {sql}");
            store.check_integrity().unwrap();
        }
        outcome
    }

    fn pages_read_for(&mut self, sql: &str) -> u64 {
        let progress = Arc::<super::Progress>::default();
        self.copies.watch = SourceWatch::new(&self.path, &[], progress.clone());
        self.copies.round().unwrap();
        let read_bytes = || progress.read_bytes.load(std::sync::atomic::Ordering::Relaxed);
        let before = read_bytes();
        self.after(sql);
        (read_bytes() - before) / 512
    }
}

const THREE_KINDS: &str = "CREATE TABLE a (k INTEGER PRIMARY KEY AUTOINCREMENT, u UNIQUE, v); \
    CREATE TABLE b (k TEXT, u, v); \
    CREATE TABLE c (u UNIQUE, v, k TEXT PRIMARY KEY) WITHOUT ROWID;";

fn rows_into(table: &str, first: u32, count: u32, width: u32) -> String {
    format!(
        "REPLACE INTO {table} (k, u, v) SELECT value, value, printf('%.*c', value * 37 % {width}, 'x') \
         FROM generate_series({first}, {first} + {count} - 1);"
    )
}

fn random_statement(random: &mut Random) -> String {
    let table = random.pick(&["a", "b", "c"]);
    let first: u32 = random.below(400);
    let count = random.pick(&[1, 3, 30, 200]);
    let some = format!("WHERE k + 0 BETWEEN {first} AND {first} + {count}");
    match random.below(14) {
        0..4 => rows_into(table, first, count, random.pick(&[10, 90, 1500])),
        4..7 => format!("DELETE FROM {table} {some};"),
        7 | 8 => {
            format!("UPDATE {table} SET v = substr(v, 1, length(v) - 1) || {} {some};", first % 10)
        }
        9 => format!(
            "UPDATE {table} SET u = NULL {some}; UPDATE OR IGNORE {table} SET u = 2 * {first} + {count} - k {some};"
        ),
        10 => format!("PRAGMA auto_vacuum = {}; VACUUM;", first % 2),
        11 => {
            format!("PRAGMA wal_checkpoint({});", random.pick(&["PASSIVE", "RESTART", "TRUNCATE"]))
        }
        12 => format!("ALTER TABLE {table} ADD n{} REAL DEFAULT {first};", random.number()),
        _ => format!("DROP TABLE IF EXISTS d; CREATE TABLE d AS SELECT * FROM {table} {some};"),
    }
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn every_round_equals_what_sql_reads() {
    let mut random = Random::fresh();
    for _ in 0..sized(2, 8, 100) {
        let mut mirrored = Mirrored::new(THREE_KINDS);
        for _ in 0..40 {
            let sql: String =
                (0..=random.below(4)).map(|_| random_statement(&mut random)).collect();
            mirrored.after(&sql);
        }
    }
}

#[test]
fn a_small_commit_reads_one_path_of_the_tree() {
    let mut mirrored = Mirrored::new(&(THREE_KINDS.to_owned() + &rows_into("a", 1, 5000, 200)));
    let pages = mirrored.pages_read_for("UPDATE a SET v = 'y' WHERE k = 2500");
    assert!(pages <= 6, "{pages} of over 1,000 pages");
}

#[test]
fn unread_frames_are_found_behind_a_restart_unless_they_are_overwritten() {
    let mut mirrored = Mirrored::new(&(THREE_KINDS.to_owned() + &rows_into("b", 1, 200, 200)));
    let around_restart = "UPDATE b SET u = u + 1 WHERE rowid = 1; PRAGMA wal_checkpoint(RESTART); \
                          UPDATE b SET u = u + 1 WHERE rowid = 200;";
    assert_eq!(mirrored.after(around_restart).scan, None);
    let overwritten = around_restart.to_owned() + &rows_into("a", 1, 200, 200);
    assert_eq!(mirrored.after(&overwritten).scan, Some(ScanCause::WalLost));
    assert_eq!(mirrored.after("PRAGMA wal_checkpoint(TRUNCATE); DELETE FROM a").scan, None);
}

#[test]
fn a_key_that_only_compares_equal_is_another_key() {
    let mut mirrored = Mirrored::new(
        "CREATE TABLE t (k COLLATE NOCASE PRIMARY KEY, v) WITHOUT ROWID; INSERT INTO t VALUES (1, 0), ('a', 0)",
    );
    let outcome = mirrored.after("DELETE FROM t; INSERT INTO t VALUES (1.0, 0), ('A', 0)");
    assert_eq!(outcome.entries, ["row"; 4]);
}

#[test]
fn one_alter_is_one_step_and_deletes_nothing() {
    let mut mirrored = Mirrored::new(
        &(THREE_KINDS.to_owned() + &rows_into("a", 1, 9, 9) + &rows_into("c", 1, 9, 9)),
    );
    for table in ["a", "c"] {
        for change in [
            "ADD w TEXT NOT NULL DEFAULT 5",
            "ADD x DEFAULT word",
            "RENAME u TO z",
            "DROP v",
            &format!("RENAME TO {table}2"),
        ] {
            let outcome = mirrored.after(&format!("ALTER TABLE {table} {change}"));
            assert_eq!(outcome.entries, ["alter"], "{table} {change}");
            assert_eq!(outcome.loss, RowLoss { deleted: 0, before: 18 });
        }
    }
    assert_eq!(mirrored.after("DROP TABLE c2; UPDATE a2 SET k = -k WHERE k < 3").loss.deleted, 11);
    assert!(mirrored.after("VACUUM").entries.is_empty());
}

/// The index has the same text before and after. Replacing only the table's text would leave it in the wrong order.
#[test]
fn a_rebuild_that_changes_what_records_mean_is_no_alter() {
    let table = |columns: &str| {
        format!(
            "DROP TABLE IF EXISTS t; CREATE TABLE t ({columns}); CREATE INDEX i ON t (a); \
             INSERT INTO t (a, b) VALUES ('a', 2), ('B', 1)"
        )
    };
    let mut mirrored = Mirrored::new(&table("a, b"));
    for columns in [
        "b, a",
        "b, a COLLATE NOCASE",
        "b UNIQUE, a COLLATE NOCASE",
        "b UNIQUE, a COLLATE NOCASE, c DEFAULT (1 + 1)",
    ] {
        let outcome = mirrored.after(&table(columns));
        assert_eq!(outcome.entries, ["drop", "create", "row", "row", "create"], "{columns}");
        assert_eq!(outcome.loss.deleted, 0);
    }
}

#[test]
fn a_table_that_refuses_a_row_of_the_source_becomes_a_plain_one() {
    let mut mirrored =
        Mirrored::new("CREATE TABLE t (k INTEGER PRIMARY KEY, v TEXT, w ANY) STRICT");
    mirrored
        .application
        .execute_batch("INSERT INTO t VALUES (1, CAST(x'ff' AS TEXT), '7')")
        .unwrap();
    mirrored.copies.round().unwrap();
    let row = mirrored.copies.follower.db().query_text("SELECT quote(v) || quote(w) FROM t", &[]);
    assert_eq!(row.unwrap(), "X'FF''7'");
    let inexact = mirrored.copies.watch.inexact_objects();
    assert!(
        inexact[0].1.starts_with("a plain table") && inexact[1].1.ends_with(": 1"),
        "{inexact:?}"
    );
}

/// An application connects and loses its locks between the first probe and the exclusive lock.
#[test]
fn the_probe_under_the_lock_decides_and_a_late_opener_is_not_locked_out() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("app.db");
    let can_run = |sql| {
        let application = Connection::open(&path).unwrap();
        application.busy_timeout(std::time::Duration::ZERO).unwrap();
        application.execute_batch(sql).is_ok()
    };
    assert!(can_run("PRAGMA journal_mode = WAL; CREATE TABLE t (v)"));
    let mirror = SourceConnection::open(&path, Arc::default()).unwrap();
    let probe = || if can_run("DELETE FROM t") { Openers::OnlyUs } else { Openers::Others };
    assert_eq!(lock_unless_in_use(mirror.db, probe), Openers::Others);
    assert!(can_run("DELETE FROM t"));
}

/// Damage gives a refusal or other rows, never a panic, an endless loop or a failure of the copy. And the copy follows the
/// file back.
#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn fuzzed_pages_are_refused_or_read() {
    let rows =
        rows_into("a", 1, 25, 1200) + &rows_into("b", 1, 25, 60) + &rows_into("c", 1, 25, 700);
    let Mirrored { mut copies, application, path, directory: _directory } =
        Mirrored::new(&(THREE_KINDS.to_owned() + &rows));
    // On a system without leases, the close runs no checkpoint.
    application.execute_batch("PRAGMA wal_checkpoint(TRUNCATE)").unwrap();
    drop(application);
    copies.watch.close();
    let good = std::fs::read(&path).unwrap();
    let expected = contents(copies.copy.db());
    let mut round_on = |bytes: &[u8], has_map: bool| {
        // An old timestamp spares the close its wait.
        std::fs::write(&path, bytes).unwrap();
        std::fs::File::open(&path).unwrap().set_modified(std::time::UNIX_EPOCH).unwrap();
        if !has_map {
            copies.watch = SourceWatch::new(&path, &[], Arc::default());
        }
        let outcome = copies.round().map(|_| contents(copies.copy.db()));
        copies.watch.close();
        outcome
    };

    let mut random = Random::fresh();
    let cases = sized(100, 600, 20_000);
    let mut refused = 0;
    for _ in 0..cases {
        let mut bad = good.clone();
        for _ in 0..=random.below(6) {
            let page = 1 + random.below(good.len() / 512 - 1);
            let within = random.pick(&[4, 16, 512, 512]);
            let any = random.number() as u8;
            bad[page * 512 + random.below(within)] = random.pick(&[0, 0xff, page as u8 + 1, any]);
        }
        if let Err(error) = round_on(&bad, random.percent(70)) {
            assert!(
                [codes::SOURCE_DAMAGED, codes::SOURCE_UNREADABLE].contains(&error.code()),
                "{error}"
            );
            refused += 1;
        }
        assert_eq!(round_on(&good, false).unwrap(), expected);
    }
    assert!(refused > cases / 10, "{refused}");
}

/// Restores `tables` of `now` as `restore --into` does, and returns the warnings.
fn restore(now: &mut Mirrored, then: &mut Mirrored, tables: &[&str]) -> Result<Vec<String>> {
    let (now, then) = (&mut now.copies.copy, &mut then.copies.copy);
    let tables: Vec<String> = tables.iter().map(|it| it.to_string()).collect();
    let selection = TableSelection::of(&tables, now, then)?;
    let warnings = then.adapt_notes(now, &selection)?;
    let mut parts = std::collections::VecDeque::new();
    let found = now.difference_to(then, selection.with_notes(), &mut |part| {
        parts.push_back(part.to_vec());
        Ok(())
    })?;
    now.change_scratch_copy(|now| {
        now.revert(&found.plan, &mut || Ok(parts.pop_front()))?;
        now.ensure_reverted(&found.plan)
    })?;
    Ok(warnings)
}

/// The twin would compare STORED columns with plain ones.
fn mirror_without_twin(sql: &str) -> Mirrored {
    let mut mirrored = Mirrored::new("");
    mirrored.application.execute_batch(sql).unwrap();
    mirrored.copies.round().unwrap();
    mirrored
}

fn notes(mirrored: &Mirrored) -> Vec<String> {
    let sql = "SELECT concat_ws(' ', type, name, tbl_name, sql, quote(reason)) FROM syncline_mirror_schema";
    mirrored.copies.copy.db().query_all(sql, &[], |row| Ok(row.text(0)?.to_owned())).unwrap()
}

const OLD_TABLE: &str = "CREATE TABLE a (k INTEGER PRIMARY KEY AUTOINCREMENT, v, g AS (k * 2) STORED); \
    CREATE INDEX by_v ON a (v); INSERT INTO a (v) VALUES (1);";
const NEW_TABLES: &str = "CREATE TABLE b (k TEXT PRIMARY KEY, g AS (k || k) STORED); INSERT INTO b VALUES ('x'); \
    CREATE TABLE a (k INTEGER PRIMARY KEY AUTOINCREMENT, v, g AS (k * 3) STORED); ";

#[test]
fn a_whole_restore_brings_back_the_notes_from_before_a_migration() {
    let mut then = mirror_without_twin(&format!("{OLD_TABLE} ANALYZE"));
    let expected = notes(&then);
    let mut now = mirror_without_twin(NEW_TABLES);
    restore(&mut now, &mut then, &[]).unwrap();
    assert_eq!(notes(&now), expected);
}

#[test]
fn a_restored_table_gets_its_old_notes_and_the_others_keep_theirs() {
    let mut then = mirror_without_twin(&format!("{OLD_TABLE} ANALYZE"));
    let mut now = mirror_without_twin(&format!("{NEW_TABLES} ANALYZE"));
    restore(&mut now, &mut then, &["a"]).unwrap();
    let by_hand =
        mirror_without_twin(&format!("{NEW_TABLES} ANALYZE; DROP TABLE a; {OLD_TABLE} ANALYZE a"));
    assert_eq!(notes(&now), notes(&by_hand));
}

/// The file is written from the copy, which lacks the index.
#[test]
fn a_restore_does_not_silently_lose_an_object_that_was_left_out() {
    let with_index = || {
        let mut mirrored = Mirrored::new("CREATE TABLE a (v); CREATE TABLE b (v)");
        let flags = rusqlite::functions::FunctionFlags::SQLITE_DETERMINISTIC;
        let own = |_: &mut rusqlite::functions::Context<'_>| Ok(1);
        mirrored.application.create_scalar_function("own", 1, flags, own).unwrap();
        mirrored.application.execute_batch("CREATE INDEX by_own ON a (own(v))").unwrap();
        mirrored.copies.round().unwrap();
        mirrored
    };
    let without = || Mirrored::new("CREATE TABLE a (v); CREATE TABLE b (v)");
    let refused = restore(&mut without(), &mut with_index(), &[]).unwrap_err();
    assert!(refused.message().contains("by_own"), "{refused}");
    assert_eq!(restore(&mut without(), &mut with_index(), &["b"]).unwrap(), [""; 0]);
    let warnings = restore(&mut with_index(), &mut without(), &["b"]).unwrap();
    assert!(warnings[0].contains("lacks the index by_own"), "{warnings:?}");
}
