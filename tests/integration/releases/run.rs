//! What `syncline run` leaves: the application's file, the data directory beside it, and a mirror's backup.
//!
//! The fixture `lease` is that of a `run` that was killed, so its backup still has its lease.

use std::fs;
use std::io::{BufRead, BufReader};
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::process::{Child, Stdio};
use std::time::UNIX_EPOCH;

use serde_json::{Value as Json, json};

use super::sample::{self, FIRST, LATER, SECOND};
use super::{Folder, copy_data, expected, fixture_to_write, fixtures, save};

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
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

#[test]
fn a_lease_stops_another_run_and_lets_its_owner_go_on() {
    if let Some(fixture) = fixture_to_write("lease") {
        write_lease_fixture(&fixture);
    }
    for fixture in fixtures("lease") {
        // The copy of the lease has today's date, as if it had just been renewed.
        let folder = Folder::copy_of(&fixture);
        let (other, has_started) = start(&folder, "other.db --wait 1s");
        let refusal = String::from_utf8(other.wait_with_output().unwrap().stderr).unwrap();
        let holder = format!("on {}, uses", expected(&fixture)["host"].as_str().unwrap());
        assert!(!has_started && refusal.contains("BACKUP_IN_USE"), "{refusal}");
        assert!(refusal.contains(&holder), "{refusal}");

        pass_for_the_holder(&folder.path("app.db-syncline"));
        run_application(&folder, SECOND);
        folder.run("restore backup --to restored.db").exits(0);
        let contents = sample::contents_after(&[FIRST, SECOND]);
        assert_eq!(sample::contents(&folder.open("restored.db")), contents);
    }
}

fn write_lease_fixture(fixture: &Path) {
    let folder = Folder::for_previous();
    run_application(&folder, FIRST);
    let (mut run, has_started) = start(&folder, "app.db");
    assert!(has_started);
    run.kill().unwrap();
    run.wait().unwrap();
    copy_data(folder.dir.path(), fixture);
    let host = fs::read_to_string("/proc/sys/kernel/hostname").unwrap();
    save(fixture, &[], &json!({"host": host.trim()}));
}

/// A copy of a data directory waits for the original's lease, so this writes the copy's identity into its record.
fn pass_for_the_holder(data: &Path) {
    let (path, folder) = (data.join("main.lease"), fs::metadata(data).unwrap());
    let created =
        folder.created().map_or(0, |at| at.duration_since(UNIX_EPOCH).unwrap().as_nanos());
    let mut record: Json = serde_json::from_slice(&fs::read(&path).unwrap()).unwrap();
    record["folder"] = format!("{} {created}", folder.ino()).into();
    fs::write(path, record.to_string()).unwrap();
}

/// Starts `run` for a file, and says whether it has started `cat`. Nothing expires, however old the fixture is.
fn start(folder: &Folder, file_and_flags: &str) -> (Child, bool) {
    let line = format!("run --backup backup --mirror {file_and_flags} -- sh -c");
    let mut command = folder.command(&line);
    command.arg("echo started; cat").env("SYNCLINE__DATABASES__MAIN__BACKUP__KEEP_FOR", "10000d");
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut run = command.spawn().unwrap();
    let has_started = BufReader::new(run.stdout.take().unwrap()).lines().next().is_some();
    (run, has_started)
}

/// Writes one transaction while `run` runs `cat`.
fn run_application(folder: &Folder, statements: &[&str]) {
    let (run, has_started) = start(folder, "app.db --wait 1s");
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
