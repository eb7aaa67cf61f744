//! The tables of `docs/reference/health.md` list exactly the states, grades and findings that a node reports.

use std::collections::BTreeSet;
use std::fs;

use syncline_engine::{Grade, State};

use super::sources;
use crate::support::repository;

/// The words in backticks in the first column of the table below a heading.
fn documented(heading: &str) -> BTreeSet<String> {
    let page = fs::read_to_string(repository("docs/reference/health.md")).unwrap();
    let (_, rest) = page.split_once(&format!("\n## {heading}\n")).expect(heading);
    let section = rest.split("\n## ").next().unwrap();
    let cells = section.lines().filter_map(|line| line.strip_prefix('|')?.split('|').next());
    cells.flat_map(|cell| cell.split('`').skip(1).step_by(2)).map(String::from).collect()
}

/// The codes that a file writes out: where it adds a finding, builds one, or declares a constant of `Finding`.
fn codes_in(source: &str) -> Vec<String> {
    let mut codes = Vec::new();
    let constants = source.split_once("impl Finding {").map_or("", |(_, rest)| rest);
    let constants = constants.split("\n}").next().unwrap();
    let places = [
        (source, "verdict.add("),
        (source, "verdict.add_about("),
        (source, "Finding::new("),
        (source, " add("),
        (source, " note("),
        (source, " code: "),
        (constants, ": &str = "),
    ];
    for (text, start) in places {
        for rest in text.split(start).skip(1) {
            let rest = rest.trim_start().trim_start_matches("format!(");
            if let Some(literal) = rest.strip_prefix('"') {
                codes.push(literal.split('"').next().unwrap().replace("{code}", "CODE"));
            } else if start == "verdict.add(" {
                // Constants are found at their declaration, and states have their own table.
                let known = ["Finding::", "State::", "state.as_str()", "code,"];
                let line = rest.lines().next().unwrap();
                assert!(known.iter().any(|it| line.starts_with(it)), "which code is {line}?");
            }
        }
    }
    codes
}

fn codes_below(folder: &str) -> BTreeSet<String> {
    let texts = sources::below(folder).into_iter().map(|file| file.text);
    let texts = texts.filter(|text| text.contains("Grade") || text.contains("Finding::"));
    texts.flat_map(|text| codes_in(&text)).collect()
}

#[test]
fn the_page_lists_every_state_and_grade() {
    let states = BTreeSet::from(State::ALL.map(|state| state.as_str().to_owned()));
    assert_eq!(documented("States"), states);
    let grades = BTreeSet::from(Grade::ALL.map(|grade| grade.as_str().to_owned()));
    assert_eq!(documented("Grades"), grades);
}

#[test]
fn the_page_lists_every_finding() {
    let listed = &documented("Findings") | &documented("The status of a cluster");
    let folders = ["base", "engine", "api"].map(|name| format!("crates/{name}/src"));
    let written: BTreeSet<_> = folders.iter().flat_map(|folder| codes_below(folder)).collect();
    assert_eq!(listed, written);
}
