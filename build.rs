//! Compiles SQLite with the options that Syncline needs, wherever Syncline is built.
//!
//! `libsqlite3-sys` compiles the same source, but takes further options only from cargo's environment, which
//! installs and dependants do not set. The linker looks for symbols in a crate before it looks in the crates it
//! depends on, so this copy satisfies all of them and the other one stays out of the program. That needs a
//! superset of its options: [`THEIRS`] are those of its build script and of its features. Opening a store
//! checks that this is the copy in use.

use std::env;
use std::path::Path;

/// What Syncline needs: row images for capture; `sqlite_dbpage` for the check that finds restored files; no lock
/// at every allocation; `fdatasync`, since a commit overwrites bytes of the log whose place on the disk stays;
/// and no transfer of raw records between tables (`INSERT INTO a SELECT * FROM b`), which the hook misreports
/// where a column was added later.
const OURS: &[&str] = &[
    "SQLITE_ENABLE_PREUPDATE_HOOK",
    "SQLITE_ENABLE_DBPAGE_VTAB",
    "SQLITE_DEFAULT_MEMSTATUS=0",
    "HAVE_FDATASYNC=1",
    "SQLITE_OMIT_XFER_OPT",
];

/// The options of `libsqlite3-sys` 0.39, to be compared when it is upgraded.
const THEIRS: &[&str] = &[
    "SQLITE_CORE",
    "SQLITE_DEFAULT_FOREIGN_KEYS=1",
    "SQLITE_ENABLE_API_ARMOR",
    "SQLITE_ENABLE_COLUMN_METADATA",
    "SQLITE_ENABLE_DBSTAT_VTAB",
    "SQLITE_ENABLE_FTS3",
    "SQLITE_ENABLE_FTS3_PARENTHESIS",
    "SQLITE_ENABLE_FTS5",
    "SQLITE_ENABLE_JSON1",
    "SQLITE_ENABLE_LOAD_EXTENSION=1",
    "SQLITE_ENABLE_RTREE",
    "SQLITE_ENABLE_SESSION",
    "SQLITE_ENABLE_STAT4",
    "SQLITE_ENABLE_UNLOCK_NOTIFY",
    "SQLITE_SOUNDEX",
    "SQLITE_THREADSAFE=1",
    "SQLITE_USE_URI",
    "HAVE_USLEEP=1",
    "HAVE_ISNAN",
    "HAVE_LOCALTIME_R",
    "_POSIX_THREAD_SAFE_FUNCTIONS",
];

fn main() {
    println!("cargo:rerun-if-changed=build.rs");
    if cfg!(clippy) {
        // Clippy links nothing.
        return;
    }
    let sources =
        env::var("DEP_SQLITE3_INCLUDE").expect("libsqlite3-sys compiles the bundled SQLite");
    let mut build = cc::Build::new();
    build.file(Path::new(&sources).join("sqlite3.c")).warnings(false).debug(false);
    for option in OURS.iter().chain(THEIRS) {
        let (name, value) = option.split_once('=').map_or((*option, None), |(n, v)| (n, Some(v)));
        build.define(name, value);
    }
    if env::var("OPT_LEVEL").is_ok_and(|level| level == "0") {
        // The tests spend more time in SQLite than its compilation takes.
        build.opt_level(1);
    }
    build.compile("syncline_sqlite3");
}
