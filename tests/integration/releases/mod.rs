//! What released versions stored opens, and nodes of the previous release work together with new ones.
//!
//! `tests/fixtures/vVERSION/KIND/` holds the data directories or the backup that a version left after a clean stop.
//! `expected.json` beside them says what they held. `tests/README.md` says how to write those of a new release.

mod backups;
mod deployment;
mod feed;
mod fleet;
mod gateways;
mod guard;
mod held;
mod mirror;
mod own_disks;
mod placed;
mod readers;
mod rolling_upgrade;
mod run;
mod sample;
mod shared_backup;
mod sites;
mod too_old;

use std::ffi::OsString;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::{Value as Json, json};

use crate::support::files::Run;
use crate::support::process::{Node, execute, request};
use crate::support::program::{PROGRAM, exit_and_text, previous_version};
use crate::support::repository;

/// Restarts a node with the current program.
fn upgrade_node(node: &mut Node) {
    node.stop();
    node.program = None;
    node.start();
    node.wait_ready();
}

/// The fixture of each version that had this kind of data, oldest first.
fn fixtures(kind: &str) -> Vec<PathBuf> {
    let versions = fs::read_dir(repository("tests/fixtures")).unwrap();
    let mut fixtures: Vec<_> = versions.map(|it| it.unwrap().path().join(kind)).collect();
    fixtures.retain(|fixture| fixture.exists());
    fixtures.sort();
    assert!(!fixtures.is_empty(), "no version has left anything under {kind}");
    fixtures
}

/// Where the fixture of this kind is to be written, if `SYNCLINE_WRITE_FIXTURE` names a version.
fn fixture_to_write(kind: &str) -> Option<PathBuf> {
    let version = std::env::var("SYNCLINE_WRITE_FIXTURE").ok()?;
    let fixture = repository(&format!("tests/fixtures/v{version}/{kind}"));
    assert!(!fixture.exists(), "{} exists, and a fixture never changes", fixture.display());
    Some(fixture)
}

/// Keeps the data directories of stopped nodes.
fn save(fixture: &Path, nodes: &[Node], expected: &Json) {
    for node in nodes {
        copy_data(node.folder(), &fixture.join(node.folder().file_name().unwrap()));
    }
    fs::write(fixture.join("expected.json"), format!("{expected:#}\n")).unwrap();
}

fn expected(fixture: &Path) -> Json {
    serde_json::from_slice(&fs::read(fixture.join("expected.json")).unwrap()).unwrap()
}

/// Copies a folder without the test's own files, the 32 MiB of reserved space, and the memory that processes shared.
fn copy_data(from: &Path, to: &Path) {
    fs::create_dir_all(to).unwrap();
    for entry in fs::read_dir(from).unwrap() {
        let path = entry.unwrap().path();
        let name = path.file_name().unwrap().to_str().unwrap();
        if path.is_dir() {
            copy_data(&path, &to.join(name));
        } else if !["log", "syncline.toml", "disk.reserve"].contains(&name)
            && !name.ends_with("-shm")
        {
            fs::copy(&path, to.join(name)).unwrap();
        }
    }
}

/// A node finds out by inode and birth time that its directory was copied, and then discards its member id and the
/// manager's log. An upgrade copies nothing, so this writes the new files' identities in place of the old ones.
fn pass_for_the_original(folder: &Path) {
    let identity = |path: &Path| {
        let file = fs::metadata(path).unwrap();
        json!([file.ino(), file.created().ok()])
    };
    for entry in fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            pass_for_the_original(&path);
        } else if path.extension().is_some_and(|extension| extension == "anchor") {
            let member_file = path.with_extension("member");
            let mut member: Json =
                serde_json::from_slice(&fs::read(&member_file).unwrap()).unwrap();
            member["anchor"] = identity(&path);
            fs::write(member_file, member.to_string()).unwrap();
        } else if path.ends_with("manager.raft") {
            let manager = rusqlite::Connection::open(&path).unwrap();
            let sql = "UPDATE state SET value = json_set(value, '$.anchor', json(?)) WHERE name = 'identity'";
            assert_eq!(manager.execute(sql, [identity(&path).to_string()]), Ok(1));
        }
    }
}

/// The version of the node's last commit to `main`.
fn version(node: &Node) -> u64 {
    node.position().unwrap()["version"].as_str().unwrap().parse().unwrap()
}

/// Since its start, the node has caught up from logs and queues alone.
fn assert_never_copied(node: &Node) {
    let (_, metrics) = request(node.admin, "GET", "/metrics", "").unwrap();
    for rung in ["diff", "full"] {
        let line = format!("syncline_heal_total{{database=\"main\",rung=\"{rung}\"}} 0");
        assert!(metrics.lines().any(|it| it == line), "healed by {rung}:\n{}", node.logged());
    }
}

/// Runs an operator's command, such as `held list`, at a node. Returns what it printed.
fn operate(name: &str, node: &Node, rest: &[&str]) -> Result<String, String> {
    let url = format!("http://{}", node.admin);
    let mut arguments: Vec<_> = name.split(' ').collect();
    arguments.push(&url);
    arguments.extend(rest);
    match exit_and_text(&arguments) {
        (0, printed) => Ok(printed),
        (exit, printed) => Err(format!("{arguments:?} exited with {exit}: {printed}")),
    }
}

/// The objects that `held list` or `conflicts list` prints.
fn listed(name: &str, node: &Node) -> Vec<Json> {
    let lines = operate(name, node, &["--json"]).unwrap();
    lines.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

/// Later versions may add fields, so only the recorded ones count.
#[track_caller]
fn assert_recorded(found: &[Json], recorded: &Json) {
    assert!(!recorded.as_array().unwrap().is_empty());
    let found = Json::from(found);
    assert!(has_recorded(&found, recorded), "{found}\nlacks\n{recorded}");
}

fn has_recorded(found: &Json, recorded: &Json) -> bool {
    match (found, recorded) {
        (Json::Array(found), Json::Array(recorded)) => {
            found.len() == recorded.len()
                && found.iter().zip(recorded).all(|(a, b)| has_recorded(a, b))
        }
        (Json::Object(_), Json::Object(fields)) => {
            fields.iter().all(|(name, value)| has_recorded(&found[name], value))
        }
        _ => found == recorded,
    }
}

/// The released views list the user's table, and nothing of Syncline's own.
fn assert_views_list(node: &Node, table: &str) {
    for view in ["syncline_schema", "syncline_table_list"] {
        let names = execute(node.listen, &format!("SELECT name FROM {view}"), &[]).unwrap();
        let names = names["rows"].to_string();
        assert!(names.contains(table) && !names.contains("syncline"), "{view}: {names}");
    }
}

/// A temporary folder in which one version runs commands.
struct Folder {
    dir: tempfile::TempDir,
    program: OsString,
}

impl Folder {
    fn for_previous() -> Folder {
        let program = previous_version().expect("a released program writes a fixture");
        Folder { dir: tempfile::tempdir().unwrap(), program }
    }

    /// A copy of the fixture, for the current version.
    fn copy_of(fixture: &Path) -> Folder {
        eprintln!("{}", fixture.display());
        let dir = tempfile::tempdir().unwrap();
        copy_data(fixture, dir.path());
        pass_for_the_original(dir.path());
        Folder { dir, program: PROGRAM.into() }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    fn open(&self, file: &str) -> rusqlite::Connection {
        rusqlite::Connection::open(self.path(file)).unwrap()
    }

    fn command(&self, line: &str) -> Command {
        let mut command = Command::new(&self.program);
        command.args(line.split(' ')).current_dir(&self.dir);
        command
    }

    fn run(&self, line: &str) -> Run {
        Run(self.command(line).output().unwrap())
    }
}

fn assert_verified(node: &Node) {
    let verified = operate("verify", node, &[]).unwrap();
    assert!(verified.contains("every row agrees"), "{verified}");
}
