//! A backup is copied over the main file while the old WAL stays beside it. The writer must never serve a mixture of the
//! two. It must also never set a valid WAL aside, whatever other programs have done to the file.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use rusqlite::Connection;
use syncline_engine::{Database, DatabaseOptions, State, WorkingCopy};
use syncline_store::disk::Disk;
use syncline_store::vfs::MemoryDisk;

use crate::support::engine::*;
use crate::support::world::*;
use crate::support::{Random, expect_soon, sized};

/// The first rows, which take a few pages.
const ROWS: i64 = 40;
const SAVED_COPY: &str = "/a/main.before-restore.db";

/// The number in each row of `t`, by its key.
type Rows = BTreeMap<i64, i64>;

/// A writer, and what its clients were told.
struct Scene {
    disk: MemoryDisk,
    writer: Database,
    acknowledged: Rows,
}

struct Backup {
    bytes: Vec<u8>,
    rows: Rows,
}

impl Scene {
    fn new() -> Scene {
        let disk = MemoryDisk::power_loss();
        let writer = Database::open(writer_on(&disk, "a")).unwrap();
        let create = "CREATE TABLE t (id INTEGER PRIMARY KEY, n, fill)";
        let rows = Vec::from_iter((0..ROWS).map(|id| format!("({id}, 10, zeroblob(300))")));
        let fill = format!("INSERT INTO t VALUES {}", rows.join(", "));
        ok(&mut writer.session(), &[create, &fill, "CREATE TABLE other (v)"]);
        Scene { disk, writer, acknowledged: (0..ROWS).map(|id| (id, 10)).collect() }
    }

    /// The file grows, so its first page changes.
    fn insert(&mut self) {
        let id = self.acknowledged.len() as i64;
        let sql = format!("INSERT INTO t VALUES ({id}, 10, zeroblob(5000))");
        ok(&mut self.writer.session(), &[&sql]);
        self.acknowledged.insert(id, 10);
    }

    fn update(&mut self, id: i64) {
        ok(&mut self.writer.session(), &[&format!("UPDATE t SET n = n + 1 WHERE id = {id}")]);
        *self.acknowledged.get_mut(&id).unwrap() += 1;
    }

    /// Another program checkpoints. Returns false if a reader or the writer was in its way.
    fn try_checkpoint(&self, mode: &str) -> bool {
        let other = behind_its_back(&self.disk, MAIN);
        other.busy_timeout(Duration::ZERO).unwrap();
        other.query_row(&format!("PRAGMA wal_checkpoint({mode})"), [], |row| row.get(0)) == Ok(0)
    }

    fn checkpoint(&self) {
        expect_soon("the WAL is truncated", || self.try_checkpoint("TRUNCATE"));
    }

    fn begin_long_read(&self) -> Connection {
        let reader = behind_its_back(&self.disk, MAIN);
        reader.execute_batch("BEGIN; SELECT count(*) FROM t").unwrap();
        reader
    }

    /// Copies the main file as `cp` would, after a checkpoint.
    fn copy_file(&self) -> Backup {
        self.checkpoint();
        Backup { bytes: self.disk.snapshot(MAIN), rows: self.acknowledged.clone() }
    }

    fn back_up(&self) -> Backup {
        Backup { bytes: backup(&self.disk), rows: self.acknowledged.clone() }
    }

    fn wait_for_the_mark(&self) {
        let position = self.writer.position().to_string();
        expect_soon("the mark has the last commit", || {
            String::from_utf8_lossy(&self.disk.snapshot("/a/main.mark")).contains(&position)
        });
    }

    /// Returns a copy with the main file's first page. Neither that copy nor the WAL has the update of row 1.
    fn outdated_copy(&mut self) -> Backup {
        // An update changes the first page whenever Syncline's log needs another page.
        for _ in 0..10 {
            let copy = self.copy_file();
            self.update(1);
            self.wait_for_the_mark();
            self.checkpoint();
            self.update(ROWS - 1);
            self.wait_for_the_mark();
            if self.disk.snapshot(MAIN)[..4096] == copy.bytes[..4096] {
                return copy;
            }
        }
        panic!("every update has changed the first page");
    }

    fn kill(&self) -> MemoryDisk {
        let disk = self.disk.kill();
        self.writer.close();
        disk
    }
}

fn stored_rows(disk: &MemoryDisk) -> Rows {
    rows_of(disk, MAIN)
}

fn rows_of(disk: &MemoryDisk, path: &str) -> Rows {
    assert_eq!(integrity(disk, path), "ok");
    let file = behind_its_back(disk, path);
    let mut query = file.prepare("SELECT id, n FROM t").unwrap();
    let rows = query.query_map([], |row| Ok((row.get(0)?, row.get(1)?))).unwrap();
    rows.map(Result::unwrap).collect()
}

/// Starts a writer, and returns its state and rows.
fn start(disk: &MemoryDisk, node: &str) -> (State, Rows) {
    let options = DatabaseOptions { take_over: true, ..writer_on(disk, node) };
    let writer = Database::open(options).unwrap();
    let found = (writer.status().state, stored_rows(disk));
    writer.close();
    found
}

#[test]
fn an_older_copy_with_the_same_first_page_is_a_restore() {
    // Node b has no mark of its own.
    for node in ["a", "b"] {
        let mut scene = Scene::new();
        let copy = scene.outdated_copy();
        let disk = scene.kill();
        restore(&disk, How::CopyOver, &copy.bytes);
        // A restart does not decide the restore.
        for _ in 0..2 {
            assert_eq!(start(&disk, node), (State::Restored, copy.rows.clone()), "node {node}");
        }
    }
}

#[test]
fn a_node_without_a_mark_notices_a_file_that_was_renamed_into_place() {
    let mut scene = Scene::new();
    let copy = scene.outdated_copy();
    let disk = scene.kill();
    restore(&disk, How::Rename, &copy.bytes);
    assert_eq!(start(&disk, "b"), (State::Restored, copy.rows));
}

#[test]
fn a_copy_from_before_another_programs_checkpoint_stops_an_idle_writer() {
    let mut scene = Scene::new();
    let copy = scene.outdated_copy();
    restore(&scene.disk, How::CopyOver, &copy.bytes);
    expect_soon("the writer stops", || stopped(&scene.writer) == Some(5));
    assert_eq!(start(&scene.kill(), "a"), (State::Restored, copy.rows));
}

/// The WAL has every page that has changed since the copy, but SQLite does not read checkpointed pages from there.
#[test]
fn a_copy_from_before_a_partial_checkpoint_stops_the_writer() {
    let mut scene = Scene::new();
    let copy = scene.copy_file();
    scene.insert();
    let _reading = scene.begin_long_read();
    expect_soon("the first page is copied", || {
        scene.try_checkpoint("PASSIVE");
        scene.disk.snapshot(MAIN)[..4096] != copy.bytes[..4096]
    });
    scene.update(0);
    scene.wait_for_the_mark();
    restore(&scene.disk, How::CopyOver, &copy.bytes);
    expect_soon("the writer stops", || stopped(&scene.writer) == Some(5));
    assert_eq!(start(&scene.kill(), "a"), (State::Restored, copy.rows));
}

/// The copy has the newest commit, but VACUUM has moved its pages.
#[test]
fn a_vacuumed_copy_stops_the_writer() {
    let mut scene = Scene::new();
    scene.outdated_copy();
    behind_its_back(&scene.disk, MAIN).execute_batch("VACUUM INTO '/copy.db'").unwrap();
    restore(&scene.disk, How::CopyOver, &scene.disk.snapshot("/copy.db"));
    expect_soon("the writer stops", || stopped(&scene.writer) == Some(5));
    assert_eq!(start(&scene.kill(), "a"), (State::Restored, scene.acknowledged));
}

#[test]
fn removing_the_wal_of_an_overwritten_file_leaves_no_mixture() {
    for is_closed_at_once in [true, false] {
        let mut scene = Scene::new();
        let copy = scene.outdated_copy();
        // The writer's cache has the right pages until another connection changes the WAL.
        scene.checkpoint();
        scene.insert();
        scene.wait_for_the_mark();
        restore(&scene.disk, How::CopyOver, &copy.bytes);
        for suffix in ["-wal", "-shm"] {
            scene.disk.remove(Path::new(&format!("{MAIN}{suffix}"))).unwrap();
        }
        if !is_closed_at_once {
            expect_soon("the writer stops", || stopped(&scene.writer) == Some(5));
        }
        scene.writer.close();
        let disk = scene.disk.kill();
        assert_eq!(start(&disk, "a"), (State::Restored, copy.rows));
        assert!(!disk.files().contains(&SAVED_COPY.into()), "`resolve` would trust that copy");
    }
}

/// The copy fails a recount, but it is no mixture, and has the only record of the last insert.
#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn removing_only_the_wal_keeps_rows_that_another_program_has_edited() {
    let mut scene = Scene::new();
    scene.insert();
    behind_its_back(&scene.disk, MAIN).execute_batch("INSERT INTO other VALUES (1)").unwrap();
    scene.disk.remove(Path::new(&format!("{MAIN}-wal"))).unwrap();
    expect_soon("the writer stops", || stopped(&scene.writer) == Some(5));
    assert_eq!(rows_of(&scene.kill(), SAVED_COPY), scene.acknowledged);
}

#[test]
fn a_writer_that_stops_right_after_a_rename_saves_its_copy() {
    let mut scene = Scene::new();
    let copy = scene.outdated_copy();
    restore(&scene.disk, How::Rename, &copy.bytes);
    scene.writer.close();
    let disk = scene.disk.kill();
    assert_eq!(rows_of(&disk, SAVED_COPY), scene.acknowledged);
    assert_eq!(start(&disk, "a"), (State::Restored, copy.rows));
}

#[test]
fn a_working_copy_in_memory_is_saved_by_a_stop_right_after_a_restore() {
    let disk = MemoryDisk::power_loss();
    let options = DatabaseOptions { working_copy: WorkingCopy::Memory, ..writer_on(&disk, "a") };
    let writer = Database::open(options).unwrap();
    ok(&mut writer.session(), &["CREATE TABLE t (id INTEGER PRIMARY KEY, n)"]);
    let copy = backup(&disk);
    ok(&mut writer.session(), &["INSERT INTO t VALUES (1, 10)"]);
    restore(&disk, How::BackupApi, &copy);
    writer.close();
    assert_eq!(rows_of(&disk, SAVED_COPY), Rows::from([(1, 10)]));
}

#[test]
fn a_vacuum_right_after_an_overwrite_leaves_no_mixture() {
    let mut scene = Scene::new();
    let copy = scene.outdated_copy();
    restore(&scene.disk, How::CopyOver, &copy.bytes);
    let vacuumed = block_on(scene.writer.session().sequence("VACUUM", &Default::default()));
    expect_soon(&format!("the writer stops: {vacuumed:?}"), || stopped(&scene.writer) == Some(5));
    assert_eq!(start(&scene.kill(), "a"), (State::Restored, copy.rows));
}

#[test]
fn a_truncated_file_is_refused_and_keeps_its_wal() {
    let mut scene = Scene::new();
    scene.checkpoint();
    // SQLite takes the size from the first page in the WAL, and so does not notice the missing pages.
    scene.insert();
    let disk = scene.kill();
    let whole = disk.snapshot(MAIN);
    restore(&disk, How::CopyOver, &whole[..whole.len() - 3 * 4096]);
    let refused = Database::open(writer_on(&disk, "a")).err().unwrap();
    assert_eq!(refused.code(), "BACKING_UNREADABLE");

    restore(&disk, How::CopyOver, &whole);
    assert_eq!(start(&disk, "a"), (State::Ok, scene.acknowledged));
}

#[test]
fn a_reader_is_not_promoted_over_an_overwritten_file() {
    let mut scene = Scene::new();
    let copy = scene.outdated_copy();
    let disk = scene.kill();
    let reader = open_reader(&disk, "r", WorkingCopy::Memory);
    restore(&disk, How::CopyOver, &copy.bytes);
    assert_eq!(reader.promote(true).unwrap_err().code(), "RESTORED");
    reader.close();
    assert_eq!(start(&disk, "r"), (State::Restored, copy.rows));
}

/// The main file is older than the mark, but this WAL belongs to it and has the backup's last commits.
#[test]
fn a_wal_that_is_restored_with_its_file_is_kept() {
    let mut scene = Scene::new();
    scene.checkpoint();
    scene.update(0);
    let snapshot = [MAIN, "/main.db-wal"].map(|file| (file, scene.disk.snapshot(file)));
    let rows = scene.acknowledged.clone();
    scene.outdated_copy();
    let disk = scene.kill();
    for (file, bytes) in snapshot {
        disk.copy_over(file, &bytes).unwrap();
    }
    assert_eq!(start(&disk, "a"), (State::Restored, rows));
}

/// The edited rows do not match their digest, which must not count against the WAL.
#[test]
fn edits_and_checkpoints_of_another_program_are_no_restore() {
    let mut scene = Scene::new();
    scene.checkpoint();
    behind_its_back(&scene.disk, MAIN).execute_batch("INSERT INTO other VALUES (1)").unwrap();
    let reading = scene.begin_long_read();
    scene.writer.close();
    // The reader holds the new writer's first checkpoint back, and no other is due.
    let options =
        DatabaseOptions { mark_every: Duration::from_secs(600), ..writer_on(&scene.disk, "a") };
    scene.writer = Database::open(options).unwrap();
    drop(reading);
    scene.insert();
    scene.checkpoint();
    scene.insert();

    let (state, rows) = start(&scene.kill(), "a");
    assert_ne!(state, State::Restored);
    assert_eq!(rows, scene.acknowledged);
}

/// The mark beside the file is left from a database that was deleted.
#[test]
fn another_programs_database_at_the_same_path_keeps_its_wal() {
    let mut scene = Scene::new();
    scene.outdated_copy();
    let disk = scene.kill();
    remove_log(&disk);
    disk.replace(MAIN, b"");
    let application = behind_its_back(&disk, MAIN);
    let sql = "PRAGMA journal_mode = WAL; CREATE TABLE t (id INTEGER PRIMARY KEY, n); INSERT INTO t VALUES (1, 2)";
    application.execute_batch(sql).unwrap();
    assert_eq!(start(&disk.kill(), "b"), (State::Ok, Rows::from([(1, 2)])));
}

#[test]
fn a_mark_of_release_0_3_still_shows_an_overwritten_file() {
    for is_overwritten in [false, true] {
        let mut scene = Scene::new();
        let backup = scene.back_up();
        scene.writer.close();
        scene.writer = Database::open(writer_on(&scene.disk, "a")).unwrap();
        scene.insert();
        let disk = scene.kill();
        let mut mark: serde_json::Value =
            serde_json::from_slice(&disk.snapshot("/a/main.mark")).unwrap();
        mark.as_object_mut().unwrap().remove("base").unwrap();
        disk.write_atomic(Path::new("/a/main.mark"), mark.to_string().as_bytes()).unwrap();

        if is_overwritten {
            restore(&disk, How::CopyOver, &backup.bytes);
            assert_eq!(start(&disk, "a"), (State::Restored, backup.rows));
        } else {
            assert_eq!(start(&disk, "a"), (State::Ok, scene.acknowledged));
        }
    }
}

/// After any history, a writer has either all acknowledged rows, or exactly those of the backup and says so.
#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn random_checkpoints_neither_hide_a_restore_nor_look_like_one() {
    for seed in 0..sized(8, 100, 1000) {
        let mut random = Random::new(seed as u64);
        let mut scene = Scene::new();
        let mut reading = None;
        take_random_steps(&mut scene, &mut reading, &mut random);
        let is_plain_copy = reading.is_none() && random.below(2) == 0;
        let backup = if is_plain_copy { scene.copy_file() } else { scene.back_up() };
        scene.update(0);
        scene.wait_for_the_mark();
        take_random_steps(&mut scene, &mut reading, &mut random);
        assert_eq!(scene.writer.status().state, State::Ok, "seed {seed}");

        let (untouched, overwritten) = (scene.disk.kill(), scene.kill());
        let complete = (State::Ok, scene.acknowledged.clone());
        assert_eq!(start(&untouched, "a"), complete, "seed {seed}");
        restore(&overwritten, How::CopyOver, &backup.bytes);
        let found = start(&overwritten, "a");
        assert!(found == complete || found == (State::Restored, backup.rows), "seed {seed}");
    }
}

fn take_random_steps(scene: &mut Scene, reading: &mut Option<Connection>, random: &mut Random) {
    for _ in 0..random.below(16) {
        match random.below(10) {
            0 => *reading = reading.is_none().then(|| scene.begin_long_read()),
            1 => _ = scene.try_checkpoint("PASSIVE"),
            2 => _ = scene.try_checkpoint("TRUNCATE"),
            3 => ok(&mut scene.writer.session(), &["VACUUM"]),
            4 => scene.wait_for_the_mark(),
            5 => {
                scene.writer.close();
                scene.writer = Database::open(writer_on(&scene.disk, "a")).unwrap();
            }
            6 => scene.insert(),
            _ => scene.update(random.below(ROWS)),
        }
    }
}
