//! `crates/base/src/codes.rs` declares exactly the error codes that the program uses.
//!
//! Tests may write codes as literals: that is how they notice a renamed one.

use std::collections::HashSet;

use syncline_base::codes::ALL;

use super::sources;

/// How other words in capitals begin: SQLite's own codes, environment variables, SQL, and an outcome in the audit log.
const OTHER_WORDS: &[&str] = &[
    "SQLITE_",
    "AWS_",
    "AZURE_",
    "AZURITE_",
    "CARGO_",
    "MYSQL_PWD",
    "NOTIFY_SOCKET",
    "OTEL_",
    "SSL_CERT_FILE",
    "TOKIO_",
    "SYNCLINE_",
    "XDG_",
    "AUTO_INCREMENT",
    "CURRENT_",
    "NOEXPORT_SNAPSHOT",
    "SQL_ASCII",
    "AND_MORE",
];

/// The program's files, without the table, tests and comments.
fn files() -> Vec<(String, String)> {
    let mut files = Vec::new();
    for file in sources::product() {
        if file.path != "crates/base/src/codes.rs" {
            let lines = file.text.lines().filter(|line| !line.trim_start().starts_with("//"));
            files.push((file.path, lines.collect::<Vec<_>>().join("\n")));
        }
    }
    files
}

fn is_code_character(c: char) -> bool {
    c.is_ascii_uppercase() || c.is_ascii_digit() || c == '_'
}

/// The string literals of a line that are declared codes, or look like new ones.
fn literal_codes(line: &str) -> Vec<&str> {
    // The headings of a printed table, of which BEHIND is one.
    if line.contains("\"STATE\"") {
        return Vec::new();
    }
    let makes_error = line.contains("Error::") || line.contains("Failure::new");
    let is_code = |word: &&str| {
        let is_declared = ALL.iter().any(|code| code.name == *word);
        let is_word = word.len() > 1
            && word.starts_with(|c: char| c.is_ascii_uppercase())
            && word.chars().all(is_code_character)
            && !word.ends_with('_');
        let is_other = OTHER_WORDS.iter().any(|start| word.starts_with(start));
        is_declared || is_word && !is_other && (word.contains('_') || makes_error)
    };
    line.split('"').filter(is_code).collect()
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn no_code_is_written_as_a_literal() {
    let mut found = Vec::new();
    for (file, text) in files() {
        for code in text.lines().flat_map(literal_codes) {
            found.push(format!("{file}: {code}"));
        }
    }
    assert!(found.is_empty(), "use constants of crates/base/src/codes.rs:\n{}", found.join("\n"));
}

#[test]
fn a_literal_code_is_seen() {
    assert_eq!(literal_codes(r#"if error.code() == "FENCED" {"#), ["FENCED"]);
    assert_eq!(literal_codes(r#"    "NOT_DECLARED","#), ["NOT_DECLARED"]);
    assert_eq!(literal_codes(r#"Error::invalid("NEW", "it failed")"#), ["NEW"]);
    assert!(literal_codes(r#"run("COMMIT", var("SYNCLINE_TOKEN"), codes::FENCED)"#).is_empty());
}

#[test]
fn every_code_is_used() {
    let files = files();
    let mut used = HashSet::new();
    for (_, text) in &files {
        for rest in text.split("codes::").skip(1) {
            used.extend(rest.split(|c| !is_code_character(c)).next());
        }
    }
    let names = ALL.iter().map(|code| code.name);
    let unused: Vec<_> = names.filter(|name| !used.contains(name)).collect();
    assert!(unused.is_empty(), "remove them from crates/base/src/codes.rs: {unused:?}");
}

#[test]
fn the_codes_are_in_alphabetical_order() {
    for pair in ALL.windows(2) {
        assert!(pair[0].name < pair[1].name, "{} is out of order", pair[1].name);
    }
}
