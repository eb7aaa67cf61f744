//! Recognizes the conditions that cannot read another table.
//!
//! A subquery or a function can read any table, and so can SQLite's `x IN table` and PostgreSQL's `row.function`. Instead
//! of parsing three dialects, this accepts only tokens that all of them split in the same way.

/// One of these begins every subquery.
const QUERY_WORDS: [&str; 5] = ["SELECT", "TABLE", "VALUES", "WITH", "FROM"];
/// After any other word, a parenthesis would call a function.
const WORDS_BEFORE_PARENTHESIS: [&str; 5] = ["AND", "OR", "NOT", "IN", "BETWEEN"];
const SIGNS: &str = "()=<>!+-*/%,";

pub(super) fn reads_only_its_row(condition: &str) -> bool {
    // Whether a backslash escapes a quote depends on the server's settings.
    if condition.contains(['\\', '\0']) {
        return false;
    }
    let is_one_of =
        |token: &str, words: &[&str]| words.iter().any(|it| it.eq_ignore_ascii_case(token));
    let mut previous = "(";
    let mut rest = condition.trim_ascii_start();
    while !rest.is_empty() {
        let Some(token) = first_token(rest) else { return false };
        let is_allowed = match token {
            "(" => SIGNS.contains(previous) || is_one_of(previous, &WORDS_BEFORE_PARENTHESIS),
            _ => !previous.eq_ignore_ascii_case("IN") && !is_one_of(token, &QUERY_WORDS),
        };
        if !is_allowed {
            return false;
        }
        previous = token;
        rest = rest[token.len()..].trim_ascii_start();
    }
    true
}

/// `None` if the text begins with something that is not allowed. A doubled quote gives two tokens, which does no harm.
fn first_token(text: &str) -> Option<&str> {
    let first = text.chars().next()?;
    if text.starts_with("--") || text.starts_with("/*") {
        return None;
    }
    if SIGNS.contains(first) {
        return Some(&text[..1]);
    }
    if first == '\'' || first == '"' {
        return Some(&text[..text[1..].find(first)? + 2]);
    }
    let is_in_word = |c: char| c.is_ascii_alphanumeric() || c == '_' || c == '.';
    let word = &text[..text.find(|c| !is_in_word(c)).unwrap_or(text.len())];
    let is_valid = match first {
        '0'..='9' => word.chars().all(|c| c.is_ascii_digit() || c == '.'),
        _ => !word.is_empty() && !word.contains('.'),
    };
    is_valid.then_some(word)
}
