//! Compares a store with a copy that was made from its log.

use std::sync::Arc;

use syncline_base::change::{Commit, Holder, Position, Timestamp, Value, Version};
use syncline_store::sqlite::connection::open_readonly;
use syncline_store::sqlite::raw::Db;
use syncline_store::sqlite::source::{self, Rowids};
use syncline_store::sqlite::{SqliteStore, Sync};
use syncline_store::vfs::MemoryDisk;
use syncline_store::{Source, Store};

pub fn holder() -> Holder {
    Holder {
        node: "a".into(),
        directory: "d".into(),
        pid: 1,
        advertise: String::new(),
        lease: Timestamp(0),
    }
}

pub fn empty() -> SqliteStore {
    let disk = Arc::new(MemoryDisk::new());
    SqliteStore::open(disk, "/t.db".as_ref(), Sync::Off, 1 << 30).unwrap()
}

/// Everything in the database, as text: schema, rows with rowids, sequences.
pub fn dump(store: &SqliteStore) -> Vec<String> {
    let mut lines = Vec::new();
    source::snapshot(store.db(), Rowids::Keys, &mut |item| {
        // Negative zero is zero, as in the digest.
        lines.push(format!("{item:?}").replace("Real(-0.0)", "Real(0.0)"));
        Ok(())
    })
    .unwrap();
    lines.sort();
    lines
}

/// Compares two dumps; shows only the lines that differ.
pub fn assert_same(found: &[String], wanted: &[String], what: &str) {
    let missing = |from: &[String], all: &[String]| -> Vec<String> {
        from.iter().filter(|line| !all.contains(line)).cloned().collect()
    };
    let (extra, missing) = (missing(found, wanted), missing(wanted, found));
    assert!(found == wanted, "{what}: too much {extra:#?}, missing {missing:#?}");
}

/// Applies the log of `store` to an empty copy and compares everything; then undoes it all.
pub fn assert_replicates(store: &mut SqliteStore) {
    let recount = store.recount().unwrap();
    assert_eq!(recount, store.digests().unwrap());
    assert_eq!(recount.total(), store.position().digest, "the recount differs from the digest");
    assert_eq!(recount, store.digests().unwrap());
    let mut copy = empty();
    copy.follow().unwrap();
    let commits = store.after(Version(0), usize::MAX).unwrap();
    let lineage = store.lineage().clone();
    let mut parts = |c: &Commit, i| store.part(c.version(), i);
    copy.apply(&lineage, &commits, &mut parts).unwrap();
    assert_eq!(copy.position(), store.position());
    assert_eq!(copy.recount().unwrap(), recount);
    assert_same(&dump(&copy), &dump(store), "the copy");
    assert_eq!(copy.after(Version(0), usize::MAX).unwrap(), commits);
    integrity(&copy);
    let mut filled = empty();
    filled.follow().unwrap();
    filled.fill(store).unwrap();
    assert_eq!(filled.position(), store.position());
    assert_same(&dump(&filled), &dump(store), "the filled copy");
    integrity(&filled);
    match copy.rewind(Version(0), "undone", Timestamp(2)) {
        Ok(position) => {
            assert_eq!(position.chain, Position::default().chain);
            assert_eq!(copy.recount().unwrap().total(), position.digest);
            assert_eq!(copy.held().unwrap().len(), commits.len());
            assert_eq!(
                dump(&copy).len(),
                2,
                "more than the two settings is left: {:#?}",
                dump(&copy)
            );
        }
        Err(error) => assert_eq!(error.code(), "UNDO_IMPOSSIBLE", "{error}"),
    }
}

pub fn integrity(store: &SqliteStore) {
    // From another connection: full-text tables keep some of what they read.
    let connection = open_readonly(&**store.disk(), store.path()).unwrap();
    let mut answers = Vec::new();
    Db::of(&connection)
        .query("PRAGMA integrity_check", &[], |row| {
            answers.push(row.text(0)?.to_owned());
            Ok(())
        })
        .unwrap();
    assert_eq!(answers, ["ok"]);
}

pub fn rows(store: &SqliteStore, sql: &str) -> Vec<Vec<Value>> {
    let mut rows = Vec::new();
    store
        .db()
        .query(sql, &[], |row| {
            rows.push((0..row.columns()).map(|i| row.value(i).unwrap().to_owned()).collect());
            Ok(())
        })
        .unwrap();
    rows
}
