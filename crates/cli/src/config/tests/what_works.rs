//! Compares every cell of `docs/reference/guarantees.md` with the presets' admission, and with what `config check` accepts.

use std::fs;

use syncline_engine::{CommitKind, admits};

use super::{load, sources};
use crate::config::{Config, keys};

const CLUSTER: &str = "[cluster]\njoin = 'http://127.0.0.1:8180'\n";
/// A cell that is a "no" under `serve`.
const PUBLISHED: &str = "with `--publish`";

/// The beginning of each row, and the commits that the row stands for.
const COMMANDS: &[(&str, &[CommitKind])] = &[
    ("Write with SQL", &[CommitKind::Client]),
    ("Reclaim space", &[CommitKind::Vacuum]),
    ("Take [locks]", &[CommitKind::Lock, CommitKind::LockExpiry]),
    ("Commit [across databases]", &[CommitKind::Spanning]),
    ("Undo a mistake", &[CommitKind::Restore]),
    ("Recover an undone write", &[CommitKind::Replay]),
    ("Keep another program's changes", &[CommitKind::Adopt]),
    ("Undo another program's changes", &[CommitKind::Repair]),
    ("Replicate hidden rowids", &[CommitKind::FormatSwitch]),
    ("Merge the writes", &[CommitKind::Merge, CommitKind::MergeDecision]),
    ("Copy an application's", &[CommitKind::MirrorRound]),
];

fn read(path: &str) -> String {
    fs::read_to_string(syncline_test_kit::repository(path)).unwrap()
}

/// Calls `works` with the label and the preset of each cell below `heading`, and returns the rows' labels.
fn check_table(heading: &str, works: impl Fn(&str, &str) -> bool) -> Vec<String> {
    let page = read("docs/reference/guarantees.md");
    let section = page.split("\n## ").find(|section| section.starts_with(heading)).unwrap();
    let rows: Vec<Vec<&str>> = section
        .lines()
        .filter(|line| line.starts_with('|'))
        .map(|line| line.trim_matches('|').split('|').map(str::trim).collect())
        .collect();
    let presets: Vec<&str> = rows[0][1..].iter().map(|cell| cell.trim_matches('`')).collect();
    let keys::Kind::Choice(known) = keys::find(keys::PRESET).unwrap().kind else {
        panic!("the preset is a choice");
    };
    assert_eq!(presets, known, "each preset has a column");

    let mut wrong = Vec::new();
    for row in &rows[2..] {
        let answers: Vec<&str> =
            presets.iter().map(|preset| if works(row[0], preset) { "yes" } else { "no" }).collect();
        let cells = row[1..].iter().map(|cell| if *cell == PUBLISHED { "no" } else { *cell });
        if cells.ne(answers.iter().copied()) {
            wrong.push(format!("| {} | {} |", row[0], answers.join(" | ")));
        }
    }
    assert!(wrong.is_empty(), "the code says:\n{}", wrong.join("\n"));
    rows[2..].iter().map(|row| row[0].to_owned()).collect()
}

/// The smallest configuration of a node that writes under this preset, with one more setting.
fn configuration(preset: &str, setting: &str) -> String {
    let needed = match preset {
        "writers" | "relay" if !setting.starts_with("queue") => "queue = 'http://127.0.0.1:9'",
        "mirror" => "mirror.source = 'sqlite:/srv/app.db'",
        "quorum" => CLUSTER,
        _ => "",
    };
    let backup = if setting.starts_with("backup.restore") { "backup.to = '/backups'" } else { "" };
    format!("[databases.main]\npreset = '{preset}'\n{setting}\n{backup}\n{needed}\n")
}

#[test]
fn the_table_of_commands_matches_the_admission() {
    let labels = check_table("Commands", |label, preset| {
        let config = load(&configuration(preset, ""));
        let options = config.databases[0].options(&config, "", false);
        let (_, kinds) = COMMANDS.iter().find(|(start, _)| label.starts_with(start)).expect(label);
        let is_admitted = admits(&options, kinds[0]);
        assert!(kinds.iter().all(|kind| admits(&options, *kind) == is_admitted), "{label}");
        is_admitted
    });
    for (start, _) in COMMANDS {
        assert!(labels.iter().any(|label| label.starts_with(start)), "no row begins with {start}");
    }
}

#[test]
fn every_kind_of_commit_has_a_row() {
    let code = read("crates/engine/src/state/commit_kind.rs");
    let (_, rest) = code.split_once("enum CommitKind {\n").unwrap();
    let lines = rest.lines().map(str::trim).take_while(|line| *line != "}");
    let mut declared: Vec<&str> = lines.filter(|line| !line.starts_with("//")).collect();
    let kinds = COMMANDS.iter().flat_map(|(_, kinds)| *kinds);
    let mut listed: Vec<String> = kinds.map(|kind| format!("{kind:?},")).collect();
    declared.sort();
    listed.sort();
    assert_eq!(declared, listed);
}

#[test]
fn the_table_of_settings_matches_the_configuration_check() {
    let labels = check_table("Settings", |label, preset| {
        let setting = label.split('`').nth(1).expect(label);
        if setting == "[cluster]" {
            let cluster = if preset == "quorum" { "" } else { CLUSTER };
            return load(&(configuration(preset, "") + cluster)).databases[0].managed;
        }
        let Err(problems) = Config::load(&sources(&configuration(preset, setting))) else {
            return true;
        };
        // A misspelled setting must not pass for a refused combination.
        assert!(format!("{problems:?}").contains("CONFIG_CONFLICT"), "{preset}: {problems}");
        false
    });
    assert!(!labels.is_empty());
}

#[test]
fn under_run_a_cluster_fails_a_mirror_over() {
    let config = Config::load_for_run(&sources(&(configuration("mirror", "") + CLUSTER))).unwrap();
    assert!(config.databases[0].managed);
    let page = read("docs/reference/guarantees.md");
    let row = page.lines().find(|line| line.contains(": `[cluster]` |")).unwrap();
    assert!(row.ends_with(&format!("| {PUBLISHED} |")), "{row}");
}
