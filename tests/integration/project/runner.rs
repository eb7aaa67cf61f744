//! `./test --changed` selects what a change can affect, and everything for a path that it does not know.

use std::collections::BTreeSet;
use std::fs;
use std::process::Command;

use crate::support::repository;

fn affected_by(paths: &[&str]) -> BTreeSet<String> {
    let output = Command::new(repository("tests/runner/affected")).args(paths).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap().lines().map(str::to_owned).collect()
}

#[test]
fn an_unknown_path_and_the_core_select_everything() {
    for path in [
        "new folder/file",
        "src/new.rs",
        "crates/engine/src/lib.rs",
        "crates/sync/tests/support/mod.rs",
        "tests/support/mod.rs",
        "Cargo.lock",
    ] {
        assert!(affected_by(&["README.md", path]).contains("everything"), "{path}");
    }
}

#[test]
fn a_change_selects_its_tests_and_the_linters_of_its_language() {
    let cases: [(&str, &[&str], &[&str]); 7] = [
        (
            "crates/sync/src/record/position.rs",
            &["integration:sync", "logs", "lint:rust"],
            &["django", "lint:python"],
        ),
        (
            "tests/integration/engine/key_order.rs",
            &["integration:engine::", "lint:rust"],
            &["integration", "unit"],
        ),
        (
            "crates/engine/tests/faults/twin/plain.rs",
            &["faults:twin::", "lint:rust"],
            &["faults", "unit"],
        ),
        ("crates/cli/src/cli/init/mod.rs", &["integration:init", "unit"], &["logs"]),
        ("tests/logs/main.py", &["logs", "lint:python"], &["lint:rust", "mirror"]),
        ("clients/python/pyproject.toml", &["python", "django", "lint:python"], &["unit"]),
        ("README.md", &["manual:README.md", "integration:project::"], &["manual", "lint:rust"]),
    ];
    for (path, selected, spared) in cases {
        let affected = affected_by(&[path]);
        assert!(selected.iter().all(|line| affected.contains(*line)), "{path}: {affected:?}");
        assert!(!spared.iter().any(|line| affected.contains(*line)), "{path}: {affected:?}");
        assert!(!affected.contains("everything"), "{path}");
    }
}

/// `./test` would drop a misspelt step without a word.
#[test]
fn the_rules_name_only_steps_that_exist() {
    let steps = fs::read_to_string(repository("tests/runner/steps.sh")).unwrap();
    // The files need not exist. These names match every rule for a folder.
    let mut paths = Vec::new();
    for parent in [
        "crates",
        "crates/api/src",
        "crates/cli/src/cli",
        "crates/engine/src",
        "crates/protocol/src",
        "crates/store/src",
        "crates/transport/src",
        "tests",
        "clients",
        "packaging",
    ] {
        for entry in fs::read_dir(repository(parent)).unwrap() {
            paths
                .push(format!("{parent}/{}/file.rs", entry.unwrap().file_name().to_str().unwrap()));
        }
    }
    let paths: Vec<&str> = paths.iter().map(String::as_str).collect();
    for line in affected_by(&paths) {
        let step = line.split(':').next().unwrap();
        assert!(step == "everything" || steps.contains(&format!("\nstep_{step}()")), "{line}");
    }
}
