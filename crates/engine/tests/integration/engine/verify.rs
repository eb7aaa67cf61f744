//! Rows that another program changed behind Syncline's back, by a connection of plain SQLite: they are found,
//! reported, never undone unasked; and no copy takes them over as if they were the history.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use syncline_base::change::Value;
use syncline_engine::{Database, DatabaseOptions, Role, State, VerifyMode, WorkingCopy};
use syncline_store::vfs::MemoryDisk;

use crate::support::engine::*;
use crate::support::expect_soon;
use crate::support::world::*;

const HERE: [&str; 4] = [
    "CREATE TABLE t (id INTEGER PRIMARY KEY, v)",
    "CREATE TABLE other (v)",
    "INSERT INTO t VALUES (1, 'a'), (2, 'b'), (3, 'c')",
    "INSERT INTO other VALUES ('untouched')",
];

/// A row changed, one gone, one that no client wrote.
const DAMAGE: &str = "UPDATE t SET v = 'theirs' WHERE id = 1; DELETE FROM t WHERE id = 2; INSERT INTO t VALUES (9, 'x')";

fn open(disk: &MemoryDisk) -> Database {
    let writer = Database::open(writer_on(disk, "a")).unwrap();
    ok(&mut writer.session(), &HERE);
    writer
}

fn damage(disk: &MemoryDisk, path: impl AsRef<Path>) {
    behind_its_back(disk, path).execute_batch(DAMAGE).unwrap();
}

fn values(database: &Database) -> Vec<Value> {
    select(&mut database.session(), "SELECT id || v FROM t ORDER BY id")
}

fn texts(all: &[&str]) -> Vec<Value> {
    all.iter().map(|text| Value::Text((*text).into())).collect()
}

fn both_readers(disk: &MemoryDisk) -> [Database; 2] {
    [("r", WorkingCopy::Memory), ("s", WorkingCopy::Disk)]
        .map(|(node, copy)| open_reader(disk, node, copy))
}

#[test]
fn a_migration_does_not_give_changed_rows_a_new_digest() {
    for alter in
        ["ALTER TABLE T ADD z DEFAULT 1", "alter table main.\"t\" drop column v", "DROP TABLE t"]
    {
        let disk = MemoryDisk::new();
        let writer = open(&disk);
        damage(&disk, MAIN);
        let before = writer.position();
        let migration = ["BEGIN", "INSERT INTO other SELECT v FROM t", alter];
        assert_eq!(run(&mut writer.session(), &migration), ["SOURCE_DAMAGED"]);
        assert_eq!(writer.position(), before);
        assert_eq!(writer.status().state, State::SourceDamaged);

        writer.verify(VerifyMode::Repair).unwrap();
        assert_eq!(values(&writer), texts(&["1a", "2b", "3c"]));
        ok(&mut writer.session(), &["BEGIN", "INSERT INTO t VALUES (4, 'd')", alter, "COMMIT"]);
        assert!(writer.verify(VerifyMode::Report).unwrap().equal);
    }
}

/// What is there becomes a commit, and every copy follows it, in whatever state the reader is by then.
#[test]
fn changed_rows_are_adopted_at_the_writer() {
    let disk = MemoryDisk::new();
    let writer = open(&disk);
    let readers = both_readers(&disk);
    damage(&disk, MAIN);
    let before = writer.position();
    let report = writer.verify(VerifyMode::Report).unwrap();
    assert!(!report.equal && report.findings.len() == 1, "{report:?}");
    assert!(report.findings[0].starts_with("table t: row count 3 "), "{report:?}");
    assert_eq!(writer.position(), before, "reported, and left as it is");
    assert_eq!(values(&writer), texts(&["1theirs", "3c", "9x"]));
    let report = writer.verify(VerifyMode::Adopt).unwrap();
    assert!(report.equal && report.findings[0].starts_with("table t"), "{report:?}");
    assert_eq!(writer.position().version, before.version.next(), "one commit");
    for reader in &readers {
        assert_equal(&writer, reader);
        assert_eq!(values(reader), texts(&["1theirs", "3c", "9x"]));
        assert_eq!(reader.status().healed[3], 0, "it is an ordinary commit to them");
        reader.close();
    }
    writer.close();
}

/// A handover closes the database. The large table keeps the last recount running until then.
#[test]
fn an_adoption_that_has_committed_is_not_called_refused() {
    let disk = MemoryDisk::new();
    let writer = open(&disk);
    let many = "WITH n(i) AS (VALUES (1) UNION ALL SELECT i + 1 FROM n WHERE i < 50000) \
                INSERT INTO other SELECT i FROM n";
    ok(&mut writer.session(), &[many]);
    damage(&disk, MAIN);
    let before = writer.position();
    let adopted = std::thread::scope(|scope| {
        let adoption = scope.spawn(|| writer.verify(VerifyMode::Adopt));
        expect_soon("the adoption commits", || writer.position() != before);
        writer.close();
        adoption.join().unwrap()
    });
    if let Err(error) = adopted {
        assert_eq!(error.code(), "OUTCOME_UNKNOWN", "{error}");
    }
}

/// The old rows are written back; it is not a commit, since for every other copy nothing has happened.
#[test]
fn changed_rows_are_repaired_at_the_writer() {
    let disk = MemoryDisk::new();
    let writer = open(&disk);
    let readers = both_readers(&disk);
    damage(&disk, MAIN);
    let before = writer.position();
    assert!(writer.verify(VerifyMode::Repair).unwrap().equal);
    assert_eq!(writer.position(), before);
    assert_eq!(values(&writer), texts(&["1a", "2b", "3c"]));
    ok(&mut writer.session(), &["UPDATE t SET v = v || '!'"]);
    for reader in &readers {
        assert_equal(&writer, reader);
        reader.close();
    }
    writer.close();
}

/// An unattended script may run `verify`: what it found is in the status, and counted, until it is
/// mended. Writing goes on.
#[test]
fn what_verify_found_is_said_until_it_is_mended() {
    let disk = MemoryDisk::new();
    for working_copy in [WorkingCopy::Disk, WorkingCopy::Memory] {
        let options = DatabaseOptions { working_copy, ..writer_on(&disk, "a") };
        let writer = Database::open(options).unwrap();
        let table = format!("CREATE TABLE {working_copy:?} (v)");
        ok(&mut writer.session(), &[&table, "CREATE TABLE IF NOT EXISTS rows (v)"]);
        behind_its_back(&disk, MAIN).execute_batch("INSERT INTO rows VALUES ('theirs')").unwrap();
        assert!(!writer.verify(VerifyMode::Report).unwrap().equal);
        let status = writer.status();
        assert_eq!((status.state, status.mismatches), (State::SourceDamaged, 1));
        assert!(status.note.contains("table rows") && status.is_usable, "{status:?}");
        ok(&mut writer.session(), &["DROP TABLE rows", "CREATE TABLE rows (v)"]);
        assert!(writer.verify(VerifyMode::Report).unwrap().equal);
        let status = writer.status();
        assert_eq!((status.state, status.note.as_str(), status.mismatches), (State::Ok, "", 1));
        writer.close();
    }
}

/// Without a request: a writer recounts the file that others can write, too.
#[test]
fn a_writer_finds_changed_rows_by_itself() {
    let disk = MemoryDisk::new();
    for working_copy in [WorkingCopy::Disk, WorkingCopy::Memory] {
        let full_every = Duration::from_millis(20);
        let options = DatabaseOptions { working_copy, full_every, ..writer_on(&disk, "a") };
        let writer = Database::open(options).unwrap();
        ok(&mut writer.session(), &["CREATE TABLE IF NOT EXISTS rows (v)"]);
        if working_copy == WorkingCopy::Disk {
            expect_soon("it is proved", || writer.verified() == writer.position().version);
        }
        let theirs = behind_its_back(&disk, MAIN);
        theirs.execute_batch("INSERT INTO rows VALUES ('theirs')").unwrap();
        expect_soon("it says so", || writer.status().state == State::SourceDamaged);
        theirs.execute_batch("DELETE FROM rows").unwrap();
        expect_soon("it is over", || writer.status().state == State::Ok);
        writer.close();
    }
}

/// The rows are in no log any more: nothing is touched, and the hint names the ways that are left.
#[test]
fn a_repair_that_is_impossible_changes_nothing() {
    let disk = MemoryDisk::new();
    let forgetful = DatabaseOptions {
        log_keep_for: Duration::ZERO,
        mark_every: Duration::from_millis(5),
        ..writer_on(&disk, "a")
    };
    let writer = Database::open(forgetful).unwrap();
    HERE.iter().for_each(|sql| ok(&mut writer.session(), &[sql]));
    let begins = || {
        let oldest = "SELECT coalesce(min(first), 99) FROM _syncline_log";
        behind_its_back(&disk, MAIN).query_row(oldest, [], |row| row.get::<_, i64>(0)).unwrap()
    };
    expect_soon("the log is trimmed", || begins() > 1);
    damage(&disk, MAIN);
    let error = writer.verify(VerifyMode::Repair).unwrap_err();
    assert_eq!(error.code(), "REPAIR_IMPOSSIBLE");
    assert!(error.hint_text().contains("--adopt"), "{error}");
    assert_eq!(values(&writer), texts(&["1theirs", "3c", "9x"]));
    ok(&mut writer.session(), &["INSERT INTO other VALUES ('writing goes on')"]);
    assert!(writer.verify(VerifyMode::Adopt).unwrap().equal);
    writer.close();
}

const OBJECTS: [&str; 2] = ["CREATE UNIQUE INDEX u ON other (v)", "CREATE VIEW old AS SELECT 1"];

/// Another program's schema changes, and whether rows can still be written afterwards.
const SCHEMA_CHANGES: [(&str, bool); 10] = [
    ("ALTER TABLE t ADD w", false),
    ("ALTER TABLE t ADD w; UPDATE t SET w = 'kept'", false),
    ("CREATE TABLE n (x); INSERT INTO n VALUES (1)", false),
    ("DROP TABLE other", false),
    ("ALTER TABLE other RENAME TO another", false),
    ("CREATE VIRTUAL TABLE f USING fts5 (x); INSERT INTO f VALUES ('word')", false),
    ("DROP INDEX u; INSERT INTO other VALUES ('untouched')", false),
    ("CREATE UNIQUE INDEX i ON t (v)", true),
    ("CREATE TRIGGER g AFTER INSERT ON t BEGIN DELETE FROM other; END", false),
    ("DROP VIEW old; CREATE VIEW new AS SELECT 2", true),
];

fn schema(database: &Database) -> Vec<Value> {
    let sql = "SELECT sql FROM sqlite_schema WHERE name NOT LIKE 'sqlite%' ORDER BY name";
    select(&mut database.session(), sql)
}

fn mend_schema(changes: &[(&str, bool)], mode: VerifyMode, is_stopped: bool, is_trimmed: bool) {
    for &(change, is_writable) in changes {
        let disk = MemoryDisk::new();
        let mut writer = open(&disk);
        ok(&mut writer.session(), &OBJECTS);
        let reader = open_reader(&disk, "s", WorkingCopy::Disk);
        assert_equal(&writer, &reader);
        let original = schema(&writer);
        if is_stopped {
            writer.close();
        }
        let trim = if is_trimmed { "DELETE FROM _syncline_log WHERE first = 1" } else { "" };
        behind_its_back(&disk, MAIN).execute_batch(&format!("{change}; {trim}")).unwrap();
        if is_stopped {
            writer = Database::open(writer_on(&disk, "a")).unwrap();
            assert_eq!(writer.status().is_usable, !change.contains("TABLE"), "{change}");
        }
        let write = ["INSERT INTO t (v) VALUES ('early')"];
        if is_writable {
            ok(&mut writer.session(), &write);
        } else if !is_stopped || change.contains("TABLE") {
            assert_eq!(run(&mut writer.session(), &write), ["SOURCE_DAMAGED"], "{change}");
            assert_eq!(values(&writer).len(), 3, "{change}");
        }
        assert!(!writer.verify(VerifyMode::Report).unwrap().equal, "{change}");
        assert_eq!(writer.status().state, State::SourceDamaged, "{change}");
        assert_eq!(writer.status().is_usable, is_writable, "{change}");
        let migration = ["CREATE TABLE later (x)"];
        assert_eq!(run(&mut writer.session(), &migration), ["SOURCE_DAMAGED"], "{change}");

        assert!(writer.verify(mode).expect(change).equal, "{change}");
        assert_eq!(writer.status().state, State::Ok, "{change}");
        assert_eq!(schema(&writer) == original, mode == VerifyMode::Repair, "{change}");
        ok(&mut writer.session(), &[migration[0], "INSERT INTO t (v) VALUES ('late')"]);
        assert_equal(&writer, &reader);
        assert_eq!(schema(&reader), schema(&writer), "{change}");
        assert_eq!(reader.status().healed[3], 0, "a backup must apply these commits too: {change}");
        reader.close();
        writer.close();
    }
}

#[test]
fn a_schema_changed_under_a_running_writer_is_adopted_without_the_log() {
    mend_schema(&SCHEMA_CHANGES, VerifyMode::Adopt, false, true);
}

#[test]
fn a_schema_changed_under_a_running_writer_is_repaired() {
    mend_schema(&SCHEMA_CHANGES[..7], VerifyMode::Repair, false, false);
    mend_schema(&SCHEMA_CHANGES[7..], VerifyMode::Repair, false, true);
}

#[test]
fn a_schema_changed_under_a_stopped_writer_is_adopted_or_repaired() {
    mend_schema(&SCHEMA_CHANGES, VerifyMode::Adopt, true, false);
    mend_schema(&SCHEMA_CHANGES, VerifyMode::Repair, true, false);
}

#[test]
fn tables_changed_under_a_stopped_writer_are_adopted_without_the_log() {
    mend_schema(&SCHEMA_CHANGES[..5], VerifyMode::Adopt, true, true);
}

#[test]
fn an_adoption_carries_settings_and_counters() {
    let disk = MemoryDisk::new();
    let writer = open(&disk);
    ok(&mut writer.session(), &["CREATE TABLE n (id INTEGER PRIMARY KEY AUTOINCREMENT)"]);
    let reader = open_reader(&disk, "s", WorkingCopy::Disk);
    assert_equal(&writer, &reader);
    let change = "ALTER TABLE t ADD w; PRAGMA user_version = 7; PRAGMA application_id = 7; \
        INSERT INTO sqlite_sequence VALUES ('n', 7)";
    behind_its_back(&disk, MAIN).execute_batch(change).unwrap();
    assert!(writer.verify(VerifyMode::Adopt).unwrap().equal);
    assert_equal(&writer, &reader);
    for sql in ["PRAGMA user_version", "PRAGMA application_id", "SELECT seq FROM sqlite_sequence"] {
        assert_eq!(select(&mut reader.session(), sql), [Value::Integer(7)], "{sql}");
    }
    reader.close();
    writer.close();
}

#[test]
fn a_change_that_a_commit_depends_on_can_only_be_adopted() {
    for (change, write) in [
        (DAMAGE, "UPDATE t SET v = 'ours'"),
        ("CREATE INDEX e ON t (v); DELETE FROM t", "DROP INDEX e"),
        ("DROP INDEX u", "INSERT INTO other VALUES ('untouched')"),
    ] {
        let disk = MemoryDisk::new();
        let writer = open(&disk);
        ok(&mut writer.session(), &OBJECTS);
        writer.close();
        let change = format!("{change}; CREATE INDEX extra ON t (v)");
        behind_its_back(&disk, MAIN).execute_batch(&change).unwrap();
        let writer = Database::open(writer_on(&disk, "a")).unwrap();
        ok(&mut writer.session(), &[write]);
        let findings = writer.verify(VerifyMode::Report).unwrap().findings;
        assert!(findings.iter().any(|it| it.starts_with("index extra")), "{change}");
        let error = writer.verify(VerifyMode::Repair).unwrap_err();
        assert_eq!(error.code(), "REPAIR_IMPOSSIBLE", "{change}");
        assert_eq!(writer.verify(VerifyMode::Report).unwrap().findings, findings);
        assert!(writer.verify(VerifyMode::Adopt).unwrap().equal, "{change}");
        writer.close();
    }
}

#[test]
fn a_reader_rebuilds_a_copy_whose_schema_was_changed() {
    let disk = MemoryDisk::new();
    let writer = open(&disk);
    ok(&mut writer.session(), &OBJECTS);
    let reader = open_reader(&disk, "s", WorkingCopy::Disk);
    assert_equal(&writer, &reader);
    for (change, _) in SCHEMA_CHANGES {
        behind_its_back(&disk, copy_of(&disk, "s")).execute_batch(change).unwrap();
        assert!(!reader.verify(VerifyMode::Report).unwrap().equal, "{change}");
        ok(&mut writer.session(), &["INSERT INTO t (v) VALUES (NULL)"]);
        expect_soon(change, || schema(&reader) == schema(&writer));
        assert!(reader.verify(VerifyMode::Report).unwrap().equal, "{change}");
    }
    // The reader cannot know of this index, until a commit collides with it.
    reader.close();
    let index = "CREATE INDEX i ON t (v)";
    behind_its_back(&disk, copy_of(&disk, "s")).execute_batch(index).unwrap();
    let reader = open_reader(&disk, "s", WorkingCopy::Disk);
    ok(&mut writer.session(), &[index]);
    assert_equal(&writer, &reader);
    reader.close();
    writer.close();
}

/// Where a reader keeps its copy.
fn copy_of(disk: &MemoryDisk, node: &str) -> PathBuf {
    let is_copy = |file: &PathBuf| {
        let name = file.to_string_lossy();
        name.starts_with(&format!("/{node}/main.copy-")) && name.ends_with(".db")
    };
    disk.files().into_iter().find(is_copy).expect("a copy")
}

/// A reader's own copy was changed: it reports, it cannot adopt, and its repair is another copy.
#[test]
fn changed_rows_of_a_readers_copy_are_repaired_there() {
    let disk = MemoryDisk::new();
    let writer = open(&disk);
    let reader = open_reader(&disk, "s", WorkingCopy::Disk);
    assert_equal(&writer, &reader);
    damage(&disk, copy_of(&disk, "s"));
    assert!(!reader.verify(VerifyMode::Report).unwrap().equal);
    assert_eq!(values(&reader), texts(&["1theirs", "3c", "9x"]));
    let error = reader.verify(VerifyMode::Adopt).unwrap_err();
    assert_eq!(error.code(), "NOT_WRITER");
    assert!(error.hint_text().contains("--repair"), "{error}");
    assert!(reader.verify(VerifyMode::Repair).unwrap().equal);
    assert_eq!(values(&reader), texts(&["1a", "2b", "3c"]));
    assert_equal(&writer, &reader);
    reader.close();
    writer.close();
}

/// Without a request: the full check of the reader finds it.
#[test]
fn a_readers_full_check_finds_changed_rows_and_mends_them() {
    let disk = MemoryDisk::new();
    let writer = open(&disk);
    let options = DatabaseOptions {
        role: Role::Reader,
        check_every: Duration::from_millis(5),
        full_every: Duration::from_millis(20),
        ..writer_on(&disk, "s")
    };
    let reader = Database::open(options).unwrap();
    assert_equal(&writer, &reader);
    damage(&disk, copy_of(&disk, "s"));
    expect_soon("it is mended", || values(&reader) == texts(&["1a", "2b", "3c"]));
    expect_soon("it says so", || reader.status().state == State::Ok);
    assert_eq!(reader.status().mismatches, 1);
    assert_equal(&writer, &reader);
    reader.close();
    writer.close();
}

/// A reader of a damaged source: `again` is how soon it looks again of its own accord.
fn damaged_reader(disk: &MemoryDisk, node: &str, again: Duration) -> Database {
    let check_every = Duration::from_millis(2);
    let options = DatabaseOptions { check_every, full_every: again, ..writer_on(disk, node) };
    Database::open(DatabaseOptions { role: Role::Reader, ..options }).unwrap()
}

const NEVER: Duration = Duration::from_secs(3600);

/// The source's rows do not give its digest, and the reader needs a full copy. It keeps the one it has,
/// says what is wrong, does not call itself fresh, and does not try again until the source moves.
#[test]
fn a_damaged_source_is_not_copied() {
    let disk = MemoryDisk::new();
    let writer = open(&disk);
    let reader = damaged_reader(&disk, "s", NEVER);
    assert_equal(&writer, &reader);
    damage(&disk, MAIN);
    // A change of a row that is not as the reader knows it: its commit cannot be applied.
    ok(&mut writer.session(), &["UPDATE t SET v = 'new' WHERE id = 1"]);
    expect_soon("it says so", || reader.status().state == State::SourceDamaged);
    let status = reader.status();
    assert!(status.note.contains("tables: t"), "{}", status.note);
    assert_eq!(values(&reader), texts(&["1a", "2b", "3c"]), "the old copy");
    assert!(status.position.version < writer.position().version);
    let since = Instant::now();
    expect_soon("it has looked again and again", || since.elapsed() > Duration::from_millis(100));
    let later = reader.status();
    assert_eq!(later.state, State::SourceDamaged);
    assert_eq!(later.mismatches, status.mismatches, "without copying or applying anything");
    assert!(later.stale >= Some(since.elapsed() / 2), "{:?}", later.stale);
    // It moves, and is damaged still.
    ok(&mut writer.session(), &["INSERT INTO other VALUES ('moved')"]);
    expect_soon("it tries again", || reader.status().mismatches > status.mismatches);
    expect_soon("and says so", || reader.status().state == State::SourceDamaged);
    assert_eq!(
        reader.verify(VerifyMode::Report).unwrap().findings,
        [""; 0],
        "its own rows are right"
    );
    assert!(writer.verify(VerifyMode::Adopt).unwrap().equal);
    assert_equal(&writer, &reader);
    assert_eq!(values(&reader), texts(&["1new", "3c", "9x"]));
    assert_eq!(reader.status().state, State::Ok);
    reader.close();
    writer.close();
}

/// A reader that has no copy yet has nothing to keep: it is not ready, and waits. A repair leaves no trace
/// in the history; it looks again after `full_every`.
#[test]
fn a_first_copy_is_not_taken_from_a_damaged_source() {
    let disk = MemoryDisk::new();
    let writer = open(&disk);
    damage(&disk, MAIN);
    let reader = damaged_reader(&disk, "s", Duration::from_millis(50));
    let status = reader.status();
    assert_eq!((status.state, status.is_usable), (State::SourceDamaged, false));
    assert_eq!(run(&mut reader.session(), &["SELECT 1"]), ["NOT_READY"]);
    assert!(writer.verify(VerifyMode::Repair).unwrap().equal);
    assert_equal(&writer, &reader);
    let status = reader.status();
    assert_eq!((status.state, status.is_usable), (State::Ok, true));
    assert_eq!(values(&reader), texts(&["1a", "2b", "3c"]));
    reader.close();
    writer.close();
}

/// With its copy in memory a writer does not see what happens to the file, unless it looks.
#[test]
fn a_writer_in_memory_verifies_the_backing_file_too() {
    let disk = MemoryDisk::new();
    let on = |working_copy| DatabaseOptions { working_copy, ..writer_on(&disk, "a") };
    let writer = Database::open(on(WorkingCopy::Memory)).unwrap();
    ok(&mut writer.session(), &HERE);
    assert!(writer.verify(VerifyMode::Report).unwrap().equal);
    damage(&disk, MAIN);
    let report = writer.verify(VerifyMode::Report).unwrap();
    assert!(!report.equal, "{report:?}");
    assert!(report.findings[0].starts_with("in the backing database, table t"), "{report:?}");
    let error = writer.verify(VerifyMode::Repair).unwrap_err();
    assert_eq!(error.code(), "BACKING_DIFFERS");
    assert!(error.hint_text().contains("working_copy"), "{error}");
    assert_eq!(values(&writer), texts(&["1a", "2b", "3c"]));
    writer.close();
    let writer = Database::open(on(WorkingCopy::Disk)).unwrap();
    assert!(writer.verify(VerifyMode::Repair).unwrap().equal);
    writer.close();
    let writer = Database::open(on(WorkingCopy::Memory)).unwrap();
    assert_eq!(values(&writer), texts(&["1a", "2b", "3c"]));
    writer.close();
}
