//! A reader that joined late was filled with rows whose commits its log does not have. Then a backup is put back
//! that is older than that: its log cannot say what is undone, so everything is copied anew, and rows that only
//! this reader had were gone without a trace.
//!
//! What only the old copy has must be held before it is replaced, as if its log had reached back; and a copy that
//! has nothing of its own must hold nothing.

use syncline_base::change::{RequestId, Value};
use syncline_engine::{Database, DatabaseOptions, Keep, RequestOptions, WorkingCopy};
use syncline_store::vfs::MemoryDisk;

use crate::support::engine::*;
use crate::support::expect_soon;
use crate::support::world::*;

const COPIES: [WorkingCopy; 2] = [WorkingCopy::Disk, WorkingCopy::Memory];

/// A writer and a backup of what `before` made; `undone` came later, and then a reader.
struct Late {
    disk: MemoryDisk,
    writer: Database,
    reader: Database,
    backup: Vec<u8>,
}

impl Late {
    fn new(copy: WorkingCopy, before: &[&str], undone: &[&str]) -> Late {
        let disk = MemoryDisk::new();
        let writer = Database::open(writer_on(&disk, "a")).unwrap();
        ok(&mut writer.session(), before);
        let backup = backup(&disk);
        ok(&mut writer.session(), undone);
        let reader = open_reader(&disk, "r", copy);
        assert_equal(&writer, &reader);
        Late { disk, writer, reader, backup }
    }

    /// Puts the backup in place; the reader follows it before anybody has decided.
    fn restore(&self) {
        restore(&self.disk, How::BackupApi, &self.backup);
        assert_eq!(refused(&self.writer), "RESTORED");
        expect_soon("the reader follows what lies there", || {
            self.reader.wake();
            self.reader.status().healed[3] == 1
        });
    }

    /// Brings back what the reader holds, oldest first.
    fn replay(&self) {
        let held = self.reader.held_list().unwrap();
        assert!(!held.is_empty(), "what only the reader had is held");
        for held in held {
            assert!(held.reason.starts_with("undone"), "{held:?}");
            let body = self.reader.held_body(held.id).unwrap();
            block_on(self.writer.replay(body)).unwrap();
            self.reader.held_discard(held.id).unwrap();
        }
        assert_equal(&self.writer, &self.reader);
    }

    fn close(self) {
        assert_equal(&self.writer, &self.reader);
        assert_proved(&self.writer, self.writer.position());
        self.reader.close();
        self.writer.close();
    }
}

/// All rows of all tables, in the order of their keys.
fn everything(database: &Database) -> Vec<Vec<Vec<Value>>> {
    let tables = "SELECT name FROM sqlite_schema WHERE type = 'table' \
                  AND name NOT LIKE '\\_syncline%' ESCAPE '\\' AND name NOT LIKE 'sqlite%' ORDER BY name";
    let tables = select(&mut database.session(), tables);
    let all = |name: Value| {
        let Value::Text(name) = name else { panic!("{name:?}") };
        rows(&mut database.session(), &format!("SELECT * FROM {name} ORDER BY 1"))
    };
    tables.into_iter().map(all).collect()
}

#[test]
fn rows_that_only_a_late_reader_had_are_held_and_come_back() {
    let before = [
        "CREATE TABLE t (id INTEGER PRIMARY KEY, v TEXT UNIQUE)",
        "CREATE TABLE pairs (a TEXT COLLATE NOCASE NOT NULL, b INT NOT NULL, v, PRIMARY KEY (a, b)) WITHOUT ROWID",
        "CREATE TABLE keyless (v)",
        "CREATE VIRTUAL TABLE words USING fts5 (word)",
        "INSERT INTO words VALUES ('kept')",
        "INSERT INTO t VALUES (1, 'one'), (2, 'two'), (3, 'three'), (4, 'four')",
        "INSERT INTO pairs VALUES ('a', 1, 'x'), ('b', 1, 'y')",
        "INSERT INTO keyless VALUES (1), (2), (2)",
    ];
    let undone = [
        "UPDATE t SET v = 'changed' WHERE id = 2",
        "DELETE FROM t WHERE id = 3",
        "INSERT INTO t VALUES (5, 'three')",
        "INSERT INTO pairs VALUES ('c', 1, x'00ff')",
        "UPDATE pairs SET v = 1.5 WHERE a = 'B'",
        "DELETE FROM keyless WHERE rowid = 2",
        "INSERT INTO keyless VALUES ('new')",
        "INSERT INTO words VALUES ('lost')",
    ];
    for copy in COPIES {
        println!("{copy:?}");
        let late = Late::new(copy, &before, &undone);
        ok(&mut late.writer.session(), &["INSERT INTO t VALUES (6, 'in the log')"]);
        assert_equal(&late.writer, &late.reader);
        let had = everything(&late.reader);
        late.restore();
        assert_eq!(ids(&late.reader), [1, 2, 3, 4]);
        assert_eq!(late.reader.status().held, 1, "before anybody has decided");
        let shown = late.reader.held_show(late.reader.held_list().unwrap()[0].id).unwrap();
        let says = |what: &str| shown.detail.iter().any(|line| line.contains(what));
        assert!(
            says("insert into t: (6, \"in the log\")") && says("delete from t: (3,"),
            "{shown:?}"
        );
        late.writer.resolve(Keep::Backing).unwrap();
        late.replay();
        assert_eq!(everything(&late.writer), had);
        late.close();
    }
}

/// A migration ran after the backup. Rows are held in the form that they had, and a replay migrates again.
#[test]
fn rows_of_another_schema_are_held_with_it() {
    let before = [
        "CREATE TABLE grown (id INTEGER PRIMARY KEY, v)",
        "CREATE TABLE shrunk (id INTEGER PRIMARY KEY, gone, v)",
        "INSERT INTO grown VALUES (1, 'a'), (2, 'b')",
        "INSERT INTO shrunk VALUES (1, 'g', 'a'), (2, 'g', 'b')",
        "PRAGMA user_version = 1",
    ];
    let undone = [
        "ALTER TABLE grown ADD COLUMN state TEXT NOT NULL DEFAULT 'new'",
        "ALTER TABLE shrunk DROP COLUMN gone",
        "CREATE TABLE made (id INTEGER PRIMARY KEY AUTOINCREMENT, v)",
        "CREATE INDEX made_v ON made (v)",
        "CREATE VIEW seen AS SELECT * FROM made",
        "INSERT INTO made VALUES (7, 'm'), (9, 'n')",
        "DELETE FROM made WHERE id = 9",
        "UPDATE grown SET state = 'old' WHERE id = 1",
        "INSERT INTO grown VALUES (3, 'c', 'newer')",
        "INSERT INTO shrunk VALUES (3, 'c')",
        "PRAGMA user_version = 2",
    ];
    let late = Late::new(WorkingCopy::Disk, &before, &undone);
    let had = everything(&late.reader);
    late.restore();
    late.writer.resolve(Keep::Backing).unwrap();
    late.replay();
    assert_eq!(everything(&late.writer), had);
    assert_eq!(number(&mut late.writer.session(), "PRAGMA user_version"), 2);
    ok(&mut late.writer.session(), &["INSERT INTO made (v) VALUES ('counts on')"]);
    assert_eq!(number(&mut late.writer.session(), "SELECT max(id) FROM seen"), 10);
    late.close();
}

/// No single ALTER TABLE leads to the form that the table had: its rows are held all the same.
#[test]
fn rows_of_a_table_that_was_remade_are_held_for_a_person() {
    let before = ["CREATE TABLE t (id INTEGER PRIMARY KEY, v)", "INSERT INTO t VALUES (1, 'a')"];
    let undone = [
        "CREATE TABLE new (id INTEGER PRIMARY KEY, w INT, v TEXT)",
        "INSERT INTO new SELECT id, 10, v FROM t",
        "DROP TABLE t",
        "ALTER TABLE new RENAME TO t",
        "INSERT INTO t VALUES (2, 20, 'b')",
    ];
    let late = Late::new(WorkingCopy::Memory, &before, &undone);
    late.restore();
    late.writer.resolve(Keep::Backing).unwrap();
    let held = late.reader.held_list().unwrap();
    let shown = late.reader.held_show(held[0].id).unwrap();
    assert!(shown.detail.iter().any(|line| line.contains("(2, 20, \"b\")")), "{shown:?}");
    let refused = block_on(late.writer.replay(late.reader.held_body(held[0].id).unwrap()));
    assert_eq!(refused.unwrap_err().code(), "REPLAY_CONFLICT");
    late.close();
}

/// The reader was away while the restore was decided and the writer went on. What the writer did since is no loss,
/// and a replay must not take it back.
#[test]
fn what_the_writer_did_since_the_restore_is_not_held() {
    let late = Late::new(
        WorkingCopy::Disk,
        &[
            "CREATE TABLE t (id INTEGER PRIMARY KEY, v)",
            "INSERT INTO t VALUES (1, 'a'), (2, 'b'), (3, 'c')",
        ],
        &["INSERT INTO t VALUES (4, 'lost')", "UPDATE t SET v = 'lost, too' WHERE id = 3"],
    );
    let away = late.reader.options().clone();
    late.reader.close();
    restore(&late.disk, How::Rename, &late.backup);
    assert_eq!(refused(&late.writer), "RESTORED");
    late.writer.resolve(Keep::Backing).unwrap();
    let since = [
        "UPDATE t SET v = 'newer' WHERE id = 1",
        "DELETE FROM t WHERE id = 2",
        "INSERT INTO t VALUES (5, 'new')",
        "CREATE TABLE since (x)",
    ];
    ok(&mut late.writer.session(), &since);
    let late = Late { reader: Database::open(away).unwrap(), ..late };
    assert_equal(&late.writer, &late.reader);
    assert_eq!(late.reader.status().held, 1);
    late.replay();
    let all = rows(&mut late.writer.session(), "SELECT id || v FROM t ORDER BY id");
    let all: Vec<_> = all.into_iter().flatten().collect();
    assert_eq!(all, ["1newer", "3lost, too", "4lost", "5new"].map(|v| Value::Text(v.into())));
    late.close();
}

/// The same, and the log of what the writer did since is gone, too. It is unknown then which side changed a row that
/// both have: it is held by itself, and a replay finds the newer one in its way.
#[test]
fn without_any_log_a_newer_row_is_not_overwritten() {
    let short = |o: DatabaseOptions| DatabaseOptions { log_keep_size: 1, ..o };
    let disk = MemoryDisk::new();
    let writer = Database::open(short(writer_on(&disk, "a"))).unwrap();
    ok(
        &mut writer.session(),
        &["CREATE TABLE t (id INTEGER PRIMARY KEY, v)", "INSERT INTO t VALUES (1, 'a')"],
    );
    let backup = backup(&disk);
    ok(&mut writer.session(), &["INSERT INTO t VALUES (2, 'lost')"]);
    let reader = open_reader(&disk, "r", WorkingCopy::Disk);
    assert_equal(&writer, &reader);
    let away = reader.options().clone();
    reader.close();
    restore(&disk, How::Rename, &backup);
    assert_eq!(refused(&writer), "RESTORED");
    writer.resolve(Keep::Backing).unwrap();
    ok(&mut writer.session(), &["UPDATE t SET v = 'newer'", "INSERT INTO t VALUES (3, 'new')"]);
    trimmed(&disk);
    let reader = Database::open(away).unwrap();
    assert_equal(&writer, &reader);
    let replay = |id| block_on(writer.replay(reader.held_body(id).unwrap())).map(drop);
    let told: Vec<_> =
        reader.held_list().unwrap().iter().map(|held| replay(held.id).is_ok()).collect();
    assert_eq!(told, [true, false], "{:?}", reader.held_list());
    assert_eq!(ids(&writer), [1, 2, 3]);
    assert_eq!(select(&mut writer.session(), "SELECT v FROM t")[0], Value::Text("newer".into()));
    reader.close();
    writer.close();
}

/// More rows than a replay can send at once are held in several entries.
#[test]
fn many_rows_are_held_in_several_entries() {
    let fill = "WITH n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 40) \
                INSERT INTO t SELECT i, randomblob(1000000) FROM n";
    let before = ["CREATE TABLE t (id INTEGER PRIMARY KEY, v)"];
    let late = Late::new(WorkingCopy::Disk, &before, &[fill]);
    late.restore();
    assert_eq!(late.reader.status().held, 2);
    late.writer.resolve(Keep::Backing).unwrap();
    late.replay();
    assert_eq!(count(&mut late.writer.session(), "t"), 40);
    late.close();
}

/// The client of an undone write may ask again after its rows were brought back: nothing happens twice.
#[test]
fn a_retry_after_the_replay_of_rows_has_no_second_effect() {
    let disk = MemoryDisk::new();
    let writer = Database::open(writer_on(&disk, "a")).unwrap();
    ok(&mut writer.session(), &["CREATE TABLE t (id INTEGER PRIMARY KEY, v)"]);
    let backup = backup(&disk);
    let write = |sequence| {
        let request = Some(RequestId { client: "c".into(), sequence });
        let once = RequestOptions { request, ..RequestOptions::default() };
        assert_eq!(
            run_with(&mut writer.session(), &["INSERT INTO t (v) VALUES (1)"], &once),
            [""; 0]
        );
    };
    (1..=3).for_each(write);
    let reader = open_reader(&disk, "r", WorkingCopy::Memory);
    let late = Late { disk, writer: writer.clone(), reader, backup };
    assert_equal(&late.writer, &late.reader);
    late.restore();
    late.writer.resolve(Keep::Backing).unwrap();
    late.replay();
    (1..=4).for_each(write);
    assert_eq!(ids(&late.writer), [1, 2, 3, 4]);
    late.close();
}

/// Waits until the writer's log has nothing left.
fn trimmed(disk: &MemoryDisk) {
    expect_soon("the log is trimmed", || {
        let sql = "SELECT count(*) FROM _syncline_log";
        let left = behind_its_back(disk, MAIN).query_row(sql, [], |row| row.get::<_, i64>(0));
        left.unwrap() == 0
    });
}

/// A first load, and a reader that was away for longer than the log is kept, copy everything and lose nothing. What
/// it held before goes along.
#[test]
fn a_copy_that_is_merely_behind_holds_nothing_new() {
    let disk = MemoryDisk::new();
    let writer = DatabaseOptions { log_keep_size: 1, ..writer_on(&disk, "a") };
    let writer = Database::open(writer).unwrap();
    ok(&mut writer.session(), &["CREATE TABLE t (id INTEGER PRIMARY KEY, v)"]);
    let backup = backup(&disk);
    let reader = open_reader(&disk, "r", WorkingCopy::Disk);
    assert_equal(&writer, &reader);
    assert_eq!(reader.status().held, 0, "a first load");
    insert(&writer, 1);
    assert_equal(&writer, &reader);
    restore(&disk, How::BackupApi, &backup);
    assert_eq!(refused(&writer), "RESTORED");
    writer.resolve(Keep::Backing).unwrap();
    assert_equal(&writer, &reader);
    assert_eq!(reader.status().held, 1, "a restore");
    let away = reader.options().clone();
    reader.close();
    ok(
        &mut writer.session(),
        &["INSERT INTO t VALUES (1, 1), (2, 2)", "DELETE FROM t WHERE id = 2"],
    );
    trimmed(&disk);
    let reader = Database::open(away).unwrap();
    assert_equal(&writer, &reader);
    assert_eq!(reader.status().healed[3], 1, "it copied everything");
    assert_eq!(reader.status().held, 1);
    reader.close();
    writer.close();
}
