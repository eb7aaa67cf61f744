//! `export`, `backup` and `restore`, through the program. `crates/backup/src/tests.rs` has the faults of the place.

mod branches;
mod buckets;
mod clocks;
mod damage;
mod empty_start;
mod files;
mod fleet;
mod into;
#[cfg(feature = "postgres")]
mod into_postgres;
mod large_values;
mod locations;
mod moments;
mod recovery;
mod retention;
mod rowids;
mod running;
mod shipping;
mod space;
mod stopping;
mod store_servers;
mod stores;
mod verdict;
mod verifying;

use std::path::Path;

use rusqlite::Connection;
use rusqlite::types::Value;

use crate::support::peers::Peer;
use crate::support::program::exit_and_text;
use crate::support::wait_until;

/// The line of a database's configuration that backs it up.
fn backup_to(place: &Path) -> String {
    format!("backup = {{ to = {place:?}, every = '50ms' }}")
}

fn run(line: &str) -> (i32, String) {
    exit_and_text(&line.split(' ').collect::<Vec<_>>())
}

#[track_caller]
fn succeed(line: &str) -> String {
    let (exit, said) = run(line);
    assert_eq!(exit, 0, "{line}: {said}");
    said
}

#[track_caller]
fn refused(line: &str, expected: i32, code: &str) -> String {
    let (exit, said) = run(line);
    assert!(exit == expected && said.contains(code), "{line}: {exit}: {said}");
    said
}

fn version(node: &Peer) -> u64 {
    node.position().unwrap()["version"].as_str().unwrap().parse().unwrap()
}

/// Returns the version that is stored.
fn wait_backed_up(leader: &Peer) -> u64 {
    let version = version(leader);
    wait_until("the backup has all", || {
        leader.status()["backup"]["version"].as_u64() >= Some(version)
    });
    version
}

/// The schema and the sorted rows of every table, as any SQLite reads them.
fn contents(database: &Connection) -> Vec<String> {
    let all = |sql: &str| -> Vec<Vec<Value>> {
        let mut statement = database.prepare(sql).unwrap();
        let columns = statement.column_count();
        let rows = statement.query_map([], |row| (0..columns).map(|it| row.get(it)).collect());
        rows.unwrap().map(Result::unwrap).collect()
    };
    let mut lines = Vec::new();
    for object in all("SELECT name, type, sql FROM sqlite_schema WHERE name NOT GLOB 'sqlite_*'") {
        lines.push(format!("{object:?}"));
        if let [Value::Text(name), Value::Text(kind), _] = &object[..]
            && kind == "table"
        {
            let rows = all(&format!("SELECT * FROM \"{name}\""));
            lines.extend(rows.iter().map(|row| format!("{name}: {row:?}")));
        }
    }
    lines.sort();
    lines
}

/// The contents of the file that a command writes with `--to`.
#[track_caller]
fn written_by(line: &str) -> Vec<String> {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("out.db");
    succeed(&format!("{line} --to {}", file.display()));
    // Only a mirror's file is in WAL mode, and comes with a note of its version.
    if std::fs::read(&file).unwrap()[19] == 2 {
        std::fs::remove_file(folder.path().join("out.db-version")).unwrap();
    }
    assert_eq!(std::fs::read_dir(folder.path()).unwrap().count(), 1, "nothing is left beside it");
    contents(&Connection::open(file).unwrap())
}

fn exported(node: &Peer) -> Vec<String> {
    written_by(&format!("export {}", node.url()))
}
