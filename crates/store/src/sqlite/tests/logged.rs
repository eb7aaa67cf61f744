//! What it costs to keep a log that is long.

use rusqlite::ffi;
use syncline_base::change::{Timestamp, Version};

use super::super::meta::log;
use super::super::raw::Db;
use super::{run_one, writer};
use crate::Store;

/// Pages that a connection asked for, from its cache or not, since this was last called.
fn pages_visited(db: Db) -> i32 {
    let of = |what| {
        let (mut current, mut high) = (0, 0);
        // SAFETY: out-pointers to two integers.
        unsafe { ffi::sqlite3_db_status(db.0, what, &mut current, &mut high, 1) };
        current
    };
    of(ffi::SQLITE_DBSTATUS_CACHE_HIT) + of(ffi::SQLITE_DBSTATUS_CACHE_MISS)
}

/// Every look at the metrics read the whole log, and so did the writer every ten seconds, while all writes waited.
#[test]
fn a_long_log_is_not_read_to_know_its_size_or_to_trim_it() {
    let mut store = writer();
    run_one(&mut store, "CREATE TABLE t(a)").unwrap();
    for _ in 0..500 {
        run_one(&mut store, "INSERT INTO t VALUES (zeroblob(3000))").unwrap();
    }
    pages_visited(store.db());
    let (bytes, _) = log::extent(store.db()).unwrap();
    let looked = pages_visited(store.db());
    assert!(bytes > 500 * 3000, "{bytes}");
    assert!(looked < 50, "{looked} pages for the size of the log");

    assert!(!store.trim(Timestamp(1), bytes, Version(501)).unwrap().more);
    let looked = pages_visited(store.db());
    assert!(looked < 50, "{looked} pages for nothing to trim");

    let left = store.trim(Timestamp(1), bytes - 5000, Version(501)).unwrap().oldest.unwrap();
    let looked = pages_visited(store.db());
    assert!(left > Version(1) && left < Version(5), "{left}");
    assert!(looked < 200, "{looked} pages to trim the log to {left}");
}
