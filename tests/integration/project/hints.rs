//! No message puts run-time text into a proposed command without `quoting::command`.
//!
//! It reads string literals, and finds a placeholder that follows an option or stands in the command line of a known
//! program.
//!
//! Left out: commands that are joined from several literals, and SQL.

use super::sources::{self, Source, raw_string_end, string_end};

const PROGRAMS: &[&str] =
    &["syncline", "nats", "kubectl", "docker", "scp", "sqlite3", "psql", "curl"];

/// Options whose values are numbers, durations or constants.
const PLAIN_OPTIONS: &[&str] =
    &["--features", "--keep-for", "--max-delete", "--position", "--replicas", "--skip"];

/// How the placeholders begin that hold a number, or a result of the function.
const PLAIN_PLACEHOLDERS: &[&str] = &["{port}", "{quoted"];

/// The files whose commands contain only constants and addresses that the program has chosen.
const OTHER_FILES: &[&str] = &["crates/cli/src/cli/demo/", "crates/cli/src/cli/examples.rs"];

/// Texts that are hashed or stored, and so can never change.
const NO_COMMANDS: &[&str] = &["\"syncline address {url}\"", "\"--where {table}:{sql}\""];

/// The string literals of a file, each with the code before it.
fn literals(text: &str) -> Vec<(&str, &str)> {
    let mut found = Vec::new();
    let mut at = 0;
    while let Some(c) = text[at..].chars().next() {
        let rest = &text[at..];
        if let Some(end) = raw_string_end(rest).or_else(|| (c == '"').then(|| string_end(rest))) {
            found.push((&text[..at], &rest[..end]));
            at += end;
        } else if rest.starts_with("//") {
            at += rest.find('\n').unwrap_or(rest.len());
        } else {
            at += if rest.starts_with("'\"'") { 3 } else { c.len_utf8() };
        }
    }
    found
}

/// Whether a placeholder after this text is part of a command.
fn is_in_command(before: &str) -> bool {
    let line = before.rsplit(['`', '\n']).next().unwrap().rsplit(": ").next().unwrap();
    let words: Vec<&str> = line.trim_start_matches(['"', ' ']).split(' ').collect();
    let [.., previous, current] = words[..] else {
        return line.trim_start_matches('"').starts_with("--");
    };
    let is_option = |word: &str| word.starts_with("--") && word.ends_with(char::is_alphabetic);
    let is_value = is_option(previous) || current.starts_with("--");
    (is_value || PROGRAMS.contains(&words[0])) && !PLAIN_OPTIONS.contains(&previous)
}

fn unquoted_commands(text: &str) -> Vec<&str> {
    let mut found = Vec::new();
    for (code, literal) in literals(text) {
        if code.trim_end().ends_with("quoting::command(") || NO_COMMANDS.contains(&literal) {
            continue;
        }
        let joined: String = literal.split("\\\n").map(str::trim_start).collect();
        let joined = joined.replace("\\n", "\n").replace("{{", "");
        let is_unquoted = |(at, _)| {
            is_in_command(&joined[..at])
                && !PLAIN_PLACEHOLDERS.iter().any(|name| joined[at..].starts_with(name))
        };
        if joined.match_indices('{').any(is_unquoted) {
            found.push(literal);
        }
    }
    found
}

#[test]
fn proposed_commands_are_built_by_the_function_that_quotes() {
    let mut found = Vec::new();
    for Source { path, text } in sources::product() {
        if !OTHER_FILES.iter().any(|other| path.starts_with(other)) {
            found.extend(unquoted_commands(&text).iter().map(|it| format!("{path}: {it}")));
        }
    }
    assert!(found.is_empty(), "build these with quoting::command:\n{}", found.join("\n"));
}

#[test]
fn the_check_tells_commands_from_prose() {
    for (code, count) in [
        (r#"format!("import with --types {column}=TEXT")"#, 1),
        (r#"format!("--site={site}")"#, 1),
        (r#"format!("syncline serve -c {}", path)"#, 1),
        ("format!(\"run `syncline cluster \\\n    drain URL {name}`\")", 1),
        ("quoting::command(\n    \"syncline cluster drain URL {}\", &[&name])", 0),
        (r#"format!("`syncline status` shows {name}; --exclude names {table}")"#, 0),
        (r#"format!("`syncline restore {quoted_backup} --position {version}`")"#, 0),
    ] {
        assert_eq!(unquoted_commands(code).len(), count, "{code}");
    }
}
