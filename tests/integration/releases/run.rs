//! What `syncline run` leaves: the application's file, the data directory beside it, and a mirror's backup.

use std::fs;
use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::Stdio;

use serde_json::json;

use super::sample::{self, FIRST, LATER, SECOND};
use super::{Folder, copy_data, expected, fixture_to_write, fixtures, save};

#[test]
fn directories_of_run_open_and_go_on() {
    if let Some(fixture) = fixture_to_write("run") {
        write_fixture(&fixture);
    }
    for fixture in fixtures("run") {
        // The application's rows come from its file, from the data directory alone, and from the backup alone.
        for lost in [&[][..], &["app.db", "backup"], &["app.db", "app.db-syncline"]] {
            let folder = Folder::copy_of(&fixture);
            for path in lost.iter().map(|name| folder.path(name)) {
                fs::remove_file(&path).or_else(|_| fs::remove_dir_all(&path)).unwrap();
            }
            run_application(&folder, LATER);
            let contents = sample::contents_after(&[FIRST, SECOND, LATER]);
            assert_eq!(sample::contents(&folder.open("app.db")), contents, "without {lost:?}");
            folder.run("backup verify backup").exits(0);
            folder.run("restore backup --to restored.db").exits(0);
            assert_eq!(sample::contents(&folder.open("restored.db")), contents);
            // A file that was loaded from scratch would have the same rows, but another history.
            let stored = expected(&fixture)["version"].as_u64().unwrap();
            assert_eq!(last_version(&folder), stored + 1, "without {lost:?}");
        }
    }
}

fn write_fixture(fixture: &Path) {
    let folder = Folder::for_previous();
    run_application(&folder, FIRST);
    run_application(&folder, SECOND);
    copy_data(folder.dir.path(), fixture);
    save(fixture, &[], &json!({"version": last_version(&folder)}));
}

/// Writes one transaction while `run` runs `cat`. Nothing expires, however old the fixture is.
fn run_application(folder: &Folder, statements: &[&str]) {
    let mut command = folder.command("run --mirror app.db --backup backup -- sh -c");
    command.arg("echo started; cat").env("SYNCLINE__DATABASES__MAIN__BACKUP__KEEP_FOR", "10000d");
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut run = command.spawn().unwrap();
    let has_started = BufReader::new(run.stdout.take().unwrap()).lines().next().is_some();
    if has_started {
        let sql = format!("BEGIN IMMEDIATE; {}; COMMIT", statements.join(";"));
        folder.open("app.db").execute_batch(&sql).unwrap();
    }
    // This closes the input of `cat`.
    let output = run.wait_with_output().unwrap();
    assert!(has_started && output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}

fn last_version(folder: &Folder) -> u64 {
    let lines = folder.run("backup list backup --json").exits(0).lines();
    lines.iter().filter_map(|line| line["last_version"].as_u64()).max().unwrap()
}
