//! What released versions stored opens, and their nodes work together with new ones.
//!
//! `tests/fixtures/vVERSION/PRESET/` holds the data directories that a version left when its nodes were asked to end.
//! `expected.json` beside them says what they held. `tests/README.md` says how to write those of a new release.

mod deployment;
mod own_disks;
mod readers;
mod rolling_upgrade;

use std::fs;
use std::path::{Path, PathBuf};

use serde_json::Value as Json;

use crate::support::process::Node;
use crate::support::program::exit_and_text;
use crate::support::repository;

/// The fixture of each version that had the preset, oldest first.
fn fixtures(preset: &str) -> Vec<PathBuf> {
    let versions = fs::read_dir(repository("tests/fixtures")).unwrap();
    let mut fixtures: Vec<_> = versions.map(|it| it.unwrap().path().join(preset)).collect();
    fixtures.retain(|fixture| fixture.exists());
    fixtures.sort();
    assert!(!fixtures.is_empty(), "no version has left anything under {preset}");
    fixtures
}

/// Where the preset's fixture is to be written, if `SYNCLINE_WRITE_FIXTURE` names a version.
fn fixture_to_write(preset: &str) -> Option<PathBuf> {
    let version = std::env::var("SYNCLINE_WRITE_FIXTURE").ok()?;
    let fixture = repository(&format!("tests/fixtures/v{version}/{preset}"));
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

/// Copies a folder without the test's own files, and without the memory that processes shared.
fn copy_data(from: &Path, to: &Path) {
    fs::create_dir_all(to).unwrap();
    for entry in fs::read_dir(from).unwrap() {
        let path = entry.unwrap().path();
        let name = path.file_name().unwrap().to_str().unwrap();
        if path.is_dir() {
            copy_data(&path, &to.join(name));
        } else if !["log", "syncline.toml"].contains(&name) && !name.ends_with("-shm") {
            fs::copy(&path, to.join(name)).unwrap();
        }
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

fn assert_verified(node: &Node) {
    let verified = operate("verify", node, &[]).unwrap();
    assert!(verified.contains("every row agrees"), "{verified}");
}
