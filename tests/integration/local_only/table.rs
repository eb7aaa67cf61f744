//! Each operation, under each preset, with each way of being behind.
//!
//! The three lists come from the product, so a new preset, a new `Lack` or a new command with `--accept-loss` fails here
//! until [`TABLE`] has its cells. `scenes` makes one node behind in all ways at once, and runs the operations on it.

use std::collections::BTreeSet;
use std::fs;

use syncline_cli::config::keys::{KEYS, Kind};

use self::Cell::{Cannot, GoesOn, Says};
use super::scenes;
use crate::support::program::exit_and_text;
use crate::support::repository;

#[derive(Debug, Clone, Copy, PartialEq)]
enum Cell {
    /// The operation names what is missing, and does not succeed.
    Says,
    /// It is no obstacle, and no row is lost.
    GoesOn,
    /// Why the case cannot occur.
    Cannot(&'static str),
}

/// The columns of [`TABLE`].
const LACKS: [&str; 4] = ["Unflushed", "Unpublished", "NotBackedUp", "Held"];

const NO_MEMORY: Cell =
    Cannot("a mirror acknowledges nothing: the application's file has its writes");
const NO_QUEUE: Cell = Cannot("a placed database has no queue");
const NOT_PLACED: [Cell; 4] = [Cannot("placed databases run under the preset quorum"); 4];
const NO_COPY: [Cell; 4] =
    [Cannot("it only takes a stopped node off a list; that node keeps its writes, and may rejoin");
        4];
const NO_CLUSTER: &str = "readers leader relay writers mirror";

/// A flush fails for long only where the backing database is not the node's own disk. Elsewhere it is waited for.
#[rustfmt::skip]
const TABLE: &[(&str, &str, [Cell; 4])] = &[
    ("stop",           "readers",                             [Says,      Says,     Says,   GoesOn]),
    ("stop",           "leader relay writers quorum",         [GoesOn,    Says,     Says,   GoesOn]),
    ("stop",           "mirror",                              [NO_MEMORY, Says,     Says,   GoesOn]),
    // The successor takes all commits from the leader that hands over.
    ("promote",        "readers leader relay writers quorum", [GoesOn,    GoesOn,   GoesOn, GoesOn]),
    ("promote",        "mirror",                              [NO_MEMORY, GoesOn,   GoesOn, GoesOn]),
    ("database drop",  "quorum",                              [GoesOn,    NO_QUEUE, Says,   GoesOn]),
    ("database purge", "quorum",                              [GoesOn,    NO_QUEUE, Says,   Says]),
    ("expiry",         "quorum",                              [GoesOn,    NO_QUEUE, Says,   Says]),
    ("database move",  "quorum",                              [GoesOn,    NO_QUEUE, Says,   GoesOn]),
    ("cluster drain",  "quorum",                              [GoesOn,    NO_QUEUE, Says,   GoesOn]),
    ("cluster remove", "quorum",                              [GoesOn,    Says,     Says,   Says]),
    ("database drop",  NO_CLUSTER, NOT_PLACED),
    ("database purge", NO_CLUSTER, NOT_PLACED),
    ("expiry",         NO_CLUSTER, NOT_PLACED),
    ("database move",  NO_CLUSTER, NOT_PLACED),
    ("cluster drain",  NO_CLUSTER, NOT_PLACED),
    ("cluster remove", NO_CLUSTER, NO_COPY),
];

fn presets() -> &'static [&'static str] {
    let key = KEYS.iter().find(|key| key.path == "databases.*.preset").unwrap();
    let Kind::Choice(presets) = key.kind else { panic!("the preset is a choice") };
    presets
}

/// The commands that can accept a loss, and the two operations that are no commands.
fn operations() -> BTreeSet<String> {
    let reference = fs::read_to_string(repository("docs/reference/cli.md")).unwrap();
    let commands = reference.lines().filter_map(|line| line.strip_prefix("## syncline "));
    let accepts_loss = |command: &&str| {
        let help = exit_and_text(&command.split(' ').chain(["--help"]).collect::<Vec<_>>()).1;
        help.lines().any(|line| line.trim_start().starts_with("--accept-loss"))
    };
    // The first is a promotion for each of several databases, whose leaders are gone. The second runs without any node.
    let others = ["cluster recover", "release"];
    let commands = commands.filter(accepts_loss).filter(|command| !others.contains(command));
    commands.chain(["stop", "expiry"]).map(String::from).collect()
}

fn lacks() -> Vec<String> {
    let source = fs::read_to_string(repository("crates/engine/src/local_only/mod.rs")).unwrap();
    let variants = source.split("enum Lack {").nth(1).unwrap().split('}').next().unwrap();
    let variants = variants.lines().filter_map(|line| line.trim().strip_suffix(','));
    variants.map(String::from).collect()
}

fn cells(operation: &str, preset: &str) -> [Cell; 4] {
    let is_meant = |row: &&(&str, &str, [Cell; 4])| {
        row.0 == operation && row.1.split(' ').any(|it| it == preset)
    };
    let rows: Vec<_> = TABLE.iter().filter(is_meant).collect();
    assert_eq!(rows.len(), 1, "`{operation}` under {preset} needs one row");
    rows[0].2
}

fn names(text: &str, lack: &str) -> bool {
    match lack {
        "Unflushed" => text.contains("the flush of"),
        "Unpublished" => text.split("the queue ").skip(1).any(|rest| {
            let after_address = rest.split_once(' ').map_or("", |(_, rest)| rest);
            ["lacks", "is not known", "has not confirmed"]
                .iter()
                .any(|it| after_address.starts_with(it))
        }),
        "NotBackedUp" => text.contains("the backup "),
        "Held" => text.contains("held entries are"),
        _ => panic!("how does a message name {lack}?"),
    }
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn every_operation_answers_for_every_preset_alone_and_in_a_cluster() {
    assert_eq!(lacks(), LACKS);
    let operations = operations();
    assert_eq!(operations, TABLE.iter().map(|row| row.0.to_owned()).collect());

    let check = |preset: &'static str| {
        let mut outcomes = scenes::play(preset);
        for operation in &operations {
            let cells = cells(operation, preset);
            let outcome = outcomes.remove(operation.as_str());
            if cells.iter().all(|cell| matches!(cell, Cannot(why) if !why.is_empty())) {
                assert_eq!(outcome, None, "`{operation}` does occur under {preset}");
                continue;
            }
            let (exit, text) = outcome.unwrap_or_else(|| panic!("{preset} plays no `{operation}`"));
            let seen = format!("`{operation}` under {preset} exits with {exit}: {text}");
            assert_eq!(exit != 0, cells.contains(&Says), "{seen}");
            for (lack, cell) in LACKS.into_iter().zip(cells) {
                assert_eq!(names(&text, lack), cell == Says, "{lack}: {seen}");
            }
        }
    };
    // The scenes spend most of their time waiting for deadlines.
    std::thread::scope(|scope| {
        for preset in presets() {
            scope.spawn(|| check(preset));
        }
    });
}
