//! Random SQL, and the rows of every copy compared with the writer's by SELECT: no digest is believed.
//!
//! A writer, a reader in memory and a reader on disk run each program, and plain SQLite runs it beside them.
//! After every few steps all rows, the schema, sequences and settings are compared: the type and every byte of
//! each value. A program that shows a difference is made small and printed; what it prints is a script, which
//! `scripts/` keeps once the fault is mended.

use std::fs;

use super::trial::Trial;
use super::{Hunt, Script, replay};
use crate::support::engine::behind_its_back;
use crate::support::{postgres, repository, sized};

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn every_script_ends_equal() {
    let folder = repository("crates/engine/tests/faults/twin/scripts");
    let mut paths: Vec<_> =
        fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()).collect();
    paths.sort();
    let mut failures = Vec::new();
    for path in paths {
        let script = Script::read(&fs::read_to_string(&path).unwrap());
        if script.on_postgres && postgres::Server::get().is_none() {
            continue;
        }
        if let Err(finding) = replay(&script, true) {
            failures.push(format!("{}: {finding}", path.file_stem().unwrap().display()));
        }
    }
    assert!(failures.is_empty(), "{} scripts:\n{}", failures.len(), failures.join("\n"));
}

#[test]
fn random_programs_end_equal() {
    Hunt { on_postgres: false, programs: sized(5, 250, 20_000) }.run();
}

/// The program of this seed commits 240 MB at once.
#[test]
#[ignore = "its size is the point: ./test --ci"]
fn a_seed_that_once_failed_passes() {
    let (_, outcome) = super::program::run(517, false, false);
    outcome.unwrap_or_else(|finding| panic!("{finding}"));
}

#[test]
fn random_programs_end_equal_over_postgres() {
    if postgres::Server::get().is_some() {
        Hunt { on_postgres: true, programs: sized(1, 12, 2_000) }.run();
    }
}

/// A trial whose copies have one row, and are equal.
fn trial_with_a_row() -> Trial {
    let script = Script::read("CREATE TABLE t (x);\nINSERT INTO t VALUES (1);\n-- compare");
    let mut trial = Trial::new(&script, true).unwrap();
    script.steps.iter().try_for_each(|step| trial.run(step)).unwrap();
    trial
}

#[test]
fn the_twin_sees_a_difference_from_sqlite() {
    for (tampering, kind) in [
        ("UPDATE t SET x = 1.0", "rows: writer and SQLite"),
        ("PRAGMA user_version = 1", "rows: writer and SQLite"),
        ("CREATE INDEX i ON t (x)", "schema: writer and SQLite"),
    ] {
        let mut trial = trial_with_a_row();
        trial.plain.as_mut().unwrap().run(tampering).unwrap();
        assert_eq!(trial.finish().expect_err(tampering).kind, kind);
    }
}

#[test]
fn the_twin_sees_a_tampered_reader() {
    let mut trial = trial_with_a_row();
    let disk = &trial.nodes.disk;
    let copy = disk.files().into_iter().find(|file| {
        file.starts_with("/reader-on-disk") && file.extension().is_some_and(|it| it == "db")
    });
    behind_its_back(disk, copy.unwrap()).execute_batch("UPDATE t SET x = 2").unwrap();
    assert_eq!(trial.finish().unwrap_err().kind, "rows: writer and reader-on-disk");
}
