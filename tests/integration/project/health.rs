//! The tables of `docs/reference/health.md` list exactly the states, grades and findings that a node reports.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use syncline_engine::{Grade, State};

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
        (source, " add("),
        (source, " code: "),
        (constants, ": &str = "),
    ];
    for (text, start) in places {
        for rest in text.split(start).skip(1) {
            let rest = rest.trim_start().trim_start_matches("&format!(");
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
    // One constant is a hint.
    codes.retain(|code| !code.contains(' '));
    codes
}

fn codes_below(folder: &Path) -> BTreeSet<String> {
    let mut codes = BTreeSet::new();
    for entry in fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        if path.file_stem().unwrap() == "tests" {
            continue;
        }
        if path.is_dir() {
            codes.extend(codes_below(&path));
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            let text = fs::read_to_string(&path).unwrap();
            let product = text.split("#[cfg(test)]\nmod tests {").next().unwrap();
            // Every finding has a grade.
            if product.contains("Grade") {
                codes.extend(codes_in(product));
            }
        }
    }
    codes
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
    assert_eq!(documented("Findings"), codes_below(&repository("src")));
}
