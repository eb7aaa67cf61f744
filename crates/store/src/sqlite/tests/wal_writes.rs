//! The patch in `wal_writes.c`.

use std::path::Path;

use rusqlite::{Connection, OpenFlags};

use crate::disk::Disk;
use crate::vfs::MemoryDisk;

const STEP: u64 = 256 << 10;
const INSERT: &str = "INSERT INTO t VALUES (1)";

fn open(disk: &MemoryDisk) -> Connection {
    Connection::open_with_flags_and_vfs("/w.db", OpenFlags::default(), disk.vfs()).unwrap()
}

fn create(disk: &MemoryDisk, page_size: u32) -> Connection {
    let db = open(disk);
    let setup = format!(
        "PRAGMA page_size = {page_size}; PRAGMA journal_mode = WAL; PRAGMA synchronous = FULL;
         PRAGMA wal_autocheckpoint = 0; CREATE TABLE t (x)"
    );
    db.execute_batch(&setup).unwrap();
    db
}

fn wal_bytes(disk: &MemoryDisk) -> u64 {
    disk.len(Path::new("/w.db-wal")).unwrap().unwrap()
}

fn sum_after_power_loss(disk: &MemoryDisk) -> i64 {
    let restarted = disk.crash(1);
    let db = open(&restarted);
    let verdict: String = db.query_row("PRAGMA integrity_check", [], |row| row.get(0)).unwrap();
    assert_eq!(verdict, "ok");
    db.query_row("SELECT sum(x) FROM t", [], |row| row.get(0)).unwrap()
}

#[test]
fn a_commit_of_several_pages_is_one_write_and_one_sync() {
    let disk = MemoryDisk::powersafe();
    let db = create(&disk, 4096);
    let before = disk.operations();
    db.execute_batch("INSERT INTO t VALUES (zeroblob(40000))").unwrap();
    assert_eq!(disk.operations() - before, 2);
}

/// With the small cache, a transaction spills pages and then overwrites their frames. One of the disks needs padding.
#[test]
fn large_commits_survive_a_power_loss_at_any_page_size() {
    for (page_size, cache_kib) in [(512, 9000), (4096, 9000), (4096, 200), (65536, 9000)] {
        for disk in [MemoryDisk::powersafe(), MemoryDisk::power_loss()] {
            let db = create(&disk, page_size);
            let sql = format!(
                "PRAGMA cache_size = -{cache_kib}; ALTER TABLE t ADD filler; BEGIN;
                 WITH n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 2000)
                 INSERT INTO t SELECT 2, randomblob(300) FROM n;
                 UPDATE t SET x = 3; COMMIT"
            );
            db.execute_batch(&sql).unwrap();
            assert_eq!(sum_after_power_loss(&disk), 6000, "{page_size}, {cache_kib}");
        }
    }
}

#[test]
fn the_wal_grows_in_steps_once_it_is_large() {
    let disk = MemoryDisk::powersafe();
    let db = create(&disk, 4096);
    assert!(wal_bytes(&disk) < STEP / 8);
    let mut sizes = Vec::new();
    for _ in 0..200 {
        db.execute_batch(INSERT).unwrap();
        sizes.push(wal_bytes(&disk));
    }
    sizes.retain(|size| *size > STEP);
    sizes.dedup();
    assert_eq!(sizes, [2 * STEP, 3 * STEP, 4 * STEP]);
    assert_eq!(sum_after_power_loss(&disk), 200);
}

#[test]
fn a_commit_needs_no_room_for_a_whole_step() {
    let disk = MemoryDisk::powersafe();
    let db = create(&disk, 4096);
    disk.set_capacity(Some(disk.used() + STEP + STEP / 8));
    let committed = (0..200).take_while(|_| db.execute_batch(INSERT).is_ok()).count();
    assert!((68..200).contains(&committed), "{committed}");
    disk.set_capacity(None);
    assert_eq!(sum_after_power_loss(&disk), committed as i64);
}
