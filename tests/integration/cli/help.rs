//! Every command's `--help` says which address it needs, and has examples that the program accepts.

use clap::{CommandFactory, Parser};
use syncline_cli::cli::Cli;

use crate::support::program::exit_and_text;

/// Every command and subcommand, with the words that follow `syncline`.
pub fn all_commands() -> Vec<(String, clap::Command)> {
    let mut found = Vec::new();
    let mut pending = vec![(String::new(), Cli::command())];
    while let Some((path, command)) = pending.pop() {
        for subcommand in command.get_subcommands() {
            let path = format!("{path} {}", subcommand.get_name());
            pending.push((path.trim().to_owned(), subcommand.clone()));
        }
        found.push((path, command));
    }
    found
}

/// Splits a command line at spaces outside single quotes.
pub fn words(line: &str) -> Vec<&str> {
    let mut words = Vec::new();
    for (index, part) in line.split('\'').enumerate() {
        if index % 2 == 0 {
            words.extend(part.split_whitespace());
        } else {
            words.push(part);
        }
    }
    words
}

#[test]
fn every_help_names_its_address_and_has_valid_examples() {
    for (path, _) in all_commands() {
        let (code, help) = exit_and_text(&words(&format!("{path} --help")));
        assert_eq!(code, 0, "{path}: {help}");
        let (_, end) = help.split_once("\nAddress: ").expect(&help);
        let (address, examples) = end.split_once("\nExamples:\n").expect(&help);

        let names_client = address.contains("client") && address.contains("8080");
        let names_admin = address.contains("admin") && address.contains("8079");
        assert!(names_client || names_admin || address.starts_with("no node"), "{path}: {address}");
        assert!(names_client || !examples.contains("127.0.0.1:8080"), "{path}: {end}");
        assert!(names_admin || !examples.contains("127.0.0.1:8079"), "{path}: {end}");

        let start = format!("  syncline {path}");
        let lines: Vec<&str> = examples.lines().filter(|line| line.starts_with(&start)).collect();
        assert!(!lines.is_empty(), "{path} has no example");
        for line in lines {
            if let Err(error) = Cli::try_parse_from(words(line)) {
                panic!("{line}\n{error}");
            }
        }
    }
}

#[test]
fn similar_commands_begin_with_their_situation_and_name_each_other() {
    for neighbours in [
        &["health", "status", "cluster status", "verify", "diff", "backup verify"][..],
        &["resolve", "held resolve", "conflicts resolve", "backup keep"],
    ] {
        for command in neighbours {
            let (_, help) = exit_and_text(&words(&format!("{command} --help")));
            assert!(help.starts_with("When "), "{help}");
            assert!(neighbours.iter().all(|other| help.contains(other)), "{help}");
        }
    }
}
