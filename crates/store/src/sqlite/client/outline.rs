//! A statement's text without its values, for showing it to an operator.
//!
//! Literals become `?`, and comments are dropped. SQLite also reads `"text"` as a value if no column has that name. Only
//! the schema tells, so [`without_quoted_values`] is a second step, for the time when the statement is shown.

use std::collections::HashSet;

use syncline_base::sqlite_format::sql::{SqlToken, TokenKind, tokens};

const MAX_BYTES: usize = 2000;
/// Bounds the time for a statement that consists of values, which the next write waits for.
const MAX_TOKENS: usize = 1_000;

/// Lists of values and of rows are shortened, so that their length does not make two statements differ.
pub fn without_literals(sql: &str) -> String {
    let mut outline = String::new();
    let mut previous: Option<SqlToken<'_>> = None;
    // Where the last literal ends. `1.5e-3` and `x'00'` consist of several tokens.
    let mut literal_end = None;
    for (count, token) in tokens(sql).enumerate() {
        let is_adjacent = previous.as_ref().is_none_or(|it| it.end() == token.start);
        let is_exponent_sign = matches!(token.text, "+" | "-")
            && previous.as_ref().is_some_and(|it| it.text.ends_with(['e', 'E']));
        let continues_literal = literal_end == Some(token.start)
            && (token.kind != TokenKind::Punctuation || token.text == "." || is_exponent_sign);
        let is_literal = continues_literal || begins_literal(&token, &sql[token.end()..]);
        literal_end = is_literal.then(|| token.end());
        if !continues_literal {
            let text = if is_literal { "?" } else { token.text };
            if count >= MAX_TOKENS || outline.len() + text.len() > MAX_BYTES {
                return outline + " …";
            }
            outline += if is_adjacent { "" } else { " " };
            outline += text;
            shorten_list(&mut outline);
        }
        previous = Some(token);
    }
    outline
}

fn begins_literal(token: &SqlToken<'_>, rest: &str) -> bool {
    let begins_with_digit = |text: &str| text.starts_with(|c: char| c.is_ascii_digit());
    match token.kind {
        TokenKind::String | TokenKind::Unclosed => true,
        TokenKind::Word => begins_with_digit(token.text) || token.is("x") && rest.starts_with('\''),
        TokenKind::Punctuation => token.text == "." && begins_with_digit(rest),
        TokenKind::Quoted | TokenKind::Parameter => false,
    }
}

/// Replaces a repetition at the end of `outline`.
fn shorten_list(outline: &mut String) {
    const LISTS: [(&str, &str); 4] =
        [("?", "?"), ("?, …", "?"), ("(?)", "(?)"), ("(?, …)", "(?, …)")];
    for (first, next) in LISTS {
        let Some(before) = outline.strip_suffix(next) else { continue };
        let Some(list) = before.trim_end().strip_suffix(',').filter(|it| it.ends_with(first))
        else {
            continue;
        };
        let suffix = if first == "?" { ", …" } else { "" };
        outline.replace_range(list.len().., suffix);
        return;
    }
}

/// Adds the words and names of a CREATE statement to `names`, in lower case.
pub fn add_names(sql: &str, names: &mut HashSet<String>) {
    let all = tokens(sql).filter(|token| token.kind != TokenKind::String);
    names.extend(all.filter_map(|token| Some(token.unquoted()?.to_ascii_lowercase())));
}

/// Replaces each `"text"` that may be a value: neither the schema nor the statement itself uses it as a name.
pub fn without_quoted_values(outline: &str, schema_names: &HashSet<String>) -> String {
    let all: Vec<_> = tokens(outline).collect();
    let name_of = |token: &SqlToken<'_>| token.unquoted().unwrap_or_default().to_ascii_lowercase();
    let mut own_names = HashSet::new();
    for (i, pair) in all.windows(2).enumerate() {
        // In `IS DISTINCT FROM`, an expression follows.
        let begins_tables = pair[0].is("FROM") && !(i > 0 && all[i - 1].is("DISTINCT"));
        if pair[0].is("AS") || begins_tables || pair[0].is("TABLE") || pair[0].text == "." {
            own_names.insert(name_of(&pair[1]));
        }
        if pair[1].text == "." {
            own_names.insert(name_of(&pair[0]));
        }
    }
    let mut shown = outline.to_owned();
    for token in all.iter().rev().filter(|token| token.text.starts_with('"')) {
        let name = name_of(token);
        if !schema_names.contains(&name) && !own_names.contains(&name) {
            shown.replace_range(token.start..token.end(), "?");
        }
    }
    shown
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_kind_of_literal_and_comment_is_left_out() {
        for (sql, outline) in [
            ("SELECT a1 FROM t2\n  WHERE b = 'it''s' -- 77", "SELECT a1 FROM t2 WHERE b = ?"),
            ("SELECT 1.5e-3+.25-0x1F*1_000 /* 77 */ AS x", "SELECT ?+?-?*? AS x"),
            (
                "UPDATE t SET b = X'77', t.c = :c WHERE d = ?2",
                "UPDATE t SET b = ?, t.c = :c WHERE d = ?2",
            ),
            ("SELECT 'never closed 77", "SELECT ?"),
            ("SELECT 1 WHERE a IN (7,7, '7', ?)", "SELECT ? WHERE a IN (?, …)"),
            ("INSERT INTO t VALUES (7, 'a'), (7, 'b'),(7, 'c')", "INSERT INTO t VALUES (?, …)"),
            ("INSERT INTO t VALUES (7), (7), (7)", "INSERT INTO t VALUES (?)"),
        ] {
            assert_eq!(without_literals(sql), outline);
        }
    }

    #[test]
    fn a_long_statement_is_cut() {
        for part in ["größe + ", "7, ", "\"größe\" "] {
            let outline = without_literals(&format!("SELECT {}1", part.repeat(100_000)));
            assert!(outline.len() <= MAX_BYTES + 8 && outline.ends_with('…'), "{outline}");
        }
    }

    #[test]
    fn only_the_start_of_a_bulk_insert_is_read() {
        let insert =
            |rows| format!("INSERT INTO t VALUES {}(?, ?) RETURNING id", "(?, ?), ".repeat(rows));
        assert_eq!(without_literals(&insert(100)), "INSERT INTO t VALUES (?, …) RETURNING id");
        let outline = without_literals(&insert(500));
        assert!(
            outline.starts_with("INSERT INTO t VALUES (?, …)") && outline.ends_with(" …"),
            "{outline}"
        );
        assert_eq!(without_literals(&insert(1_000)), outline);
    }

    #[test]
    fn a_value_in_double_quotes_is_told_from_a_name() {
        let mut names = HashSet::new();
        add_names("CREATE TABLE users (Mail TEXT DEFAULT 'kim', \"full name\")", &mut names);
        let sql = r#"SELECT "u"."mail" AS "m" FROM "users" "u" WHERE "Full Name" IN ("kim", "x""y") ORDER BY "m""#;
        let shown =
            r#"SELECT "u"."mail" AS "m" FROM "users" "u" WHERE "Full Name" IN (?, ?) ORDER BY "m""#;
        assert_eq!(without_quoted_values(sql, &names), shown);

        let sql = r#"SELECT 1 FROM "gone" WHERE mail IS DISTINCT FROM "a" OR mail is not distinct from "b""#;
        let shown =
            r#"SELECT 1 FROM "gone" WHERE mail IS DISTINCT FROM ? OR mail is not distinct from ?"#;
        assert_eq!(without_quoted_values(sql, &names), shown);
    }
}
