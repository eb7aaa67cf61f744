//! The tokenizer for table definitions, and for the statements in MySQL's binary log.
//!
//! MySQL's text is read as with ANSI_QUOTES and backslash escapes. A caller that does not know the session's `sql_mode`
//! must not rely on what follows a double quote or a backslash.

use syncline_base::sqlite_format::sql::{SqlTokens, TokenKind};

use super::super::Engine;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum DdlToken {
    /// A keyword, a function, or a name without quotes.
    Word(String),
    /// A name in quotes.
    Name(String),
    Text(String),
    /// A number without a sign.
    Number(String),
    /// The digits of MySQL's `X'00ff'`. MariaDB takes it as a string where `0x00ff` is a number.
    Bytes(String),
    /// An operator, a bracket, a comma.
    Sign(&'static str),
}

/// The longest first.
const SIGNS: &[&str] = &[
    "!~~*", "->>", "<=>", "!~~", "~~*", "!~*", "#>>", "<<=", ">>=", "-|-", "~*", "!~", "#>", "@>",
    "<@", "?|", "?&", "&&", "@@", "<<", ">>", "::", "<=", ">=", "<>", "!=", "==", "||", "->", "~~",
    "(", ")", "[", "]", ",", ".", ";", "=", "<", ">", "+", "-", "*", "/", "%", "&", "|", "~", "@",
    "?", "^", "#", "!", ":",
];

impl DdlToken {
    /// Whether it is this keyword.
    pub fn is(&self, keyword: &str) -> bool {
        matches!(self, DdlToken::Word(word) if word.eq_ignore_ascii_case(keyword))
    }

    /// A name, in quotes or not.
    pub fn name(&self) -> Option<&str> {
        match self {
            DdlToken::Word(name) | DdlToken::Name(name) => Some(name),
            _ => None,
        }
    }
}

/// A part of a statement.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Piece {
    Token(DdlToken),
    /// White space, or a comment.
    Gap,
    /// `/*!50100` or `/*M!`, which begins a comment that the server may execute.
    CodeStart,
    CodeEnd,
    /// A character that begins no token, or a quote or comment that does not end.
    Unknown,
}

/// Splits all of a text of MySQL or PostgreSQL. Each piece comes with its source.
pub(crate) fn pieces(sql: &str, engine: Engine) -> impl Iterator<Item = (Piece, &str)> {
    use Piece::{CodeEnd, CodeStart, Gap, Token, Unknown};
    let mysql = engine == Engine::Mysql;
    let (mut rest, mut is_in_code, mut is_after_name) = (sql, false, false);
    std::iter::from_fn(move || {
        let first = rest.chars().next()?;
        let line = || rest.find('\n').unwrap_or(rest.len());
        let (piece, length) = match rest.as_bytes() {
            _ if first.is_whitespace() => (Gap, rest.len() - rest.trim_start().len()),
            [b'#', ..] | [b'-', b'-'] | [b'-', b'-', 0..=b' ', ..] if mysql => (Gap, line()),
            [b'-', b'-', ..] if !mysql => (Gap, line()),
            [b'/', b'*', b'!', code @ ..] | [b'/', b'*', b'M' | b'm', b'!', code @ ..] if mysql => {
                let version = code.iter().take_while(|byte| byte.is_ascii_digit()).count();
                (CodeStart, rest.len() - code.len() + version)
            }
            [b'*', b'/', ..] if is_in_code => (CodeEnd, 2),
            [b'/', b'*', ..] => {
                rest[2..].find("*/").map_or((Unknown, rest.len()), |n| (Gap, n + 4))
            }
            // No number begins in `shop.2024_sales`.
            [b'.', ..] if mysql && is_after_name => (Token(DdlToken::Sign(".")), 1),
            _ => match token(rest, first, engine) {
                Some((token, length)) => (Token(token), length),
                None if matches!(first, '\'' | '"' | '`') => (Unknown, rest.len()),
                None => (Unknown, first.len_utf8()),
            },
        };
        is_in_code = piece == CodeStart || is_in_code && piece != CodeEnd;
        is_after_name = matches!(&piece, Token(token) if token.name().is_some());
        let source = &rest[..length];
        rest = &rest[length..];
        Some((piece, source))
    })
}

/// The tokens, including those in MySQL's versioned comments. `None` if the statement has an unknown token.
pub(crate) fn tokenize(sql: &str, engine: Engine) -> Option<Vec<DdlToken>> {
    if engine == Engine::Sqlite {
        return tokenize_sqlite(sql);
    }
    let mut tokens = Vec::new();
    let mut is_in_code = false;
    for (piece, _) in pieces(sql, engine) {
        match piece {
            Piece::Token(token) => tokens.push(token),
            Piece::Gap => {}
            Piece::CodeStart | Piece::CodeEnd => is_in_code = piece == Piece::CodeStart,
            Piece::Unknown => return None,
        }
    }
    (!is_in_code).then_some(tokens)
}

/// Whether these keywords follow each other somewhere in the tokens.
pub(super) fn has_words(tokens: &[DdlToken], words: &[&str]) -> bool {
    let mut windows = tokens.windows(words.len());
    windows.any(|window| window.iter().zip(words).all(|(token, word)| token.is(word)))
}

/// The words that precede a bracket.
pub(super) fn calls(tokens: &[DdlToken]) -> impl Iterator<Item = &str> {
    tokens.windows(2).filter(|it| it[1] == DdlToken::Sign("(")).filter_map(|it| it[0].name())
}

/// Whether an expression uses this column. A type, a collation or a function may be spelled like it.
pub(super) fn uses_column(tokens: &[DdlToken], column: &str) -> bool {
    tokens.iter().enumerate().any(|(at, token)| {
        let is_call =
            matches!(token, DdlToken::Word(_)) && tokens.get(at + 1) == Some(&DdlToken::Sign("("));
        let is_attribute =
            tokens[..at].last().is_some_and(|it| *it == DdlToken::Sign("::") || it.is("COLLATE"));
        !is_call && !is_attribute && token.name().is_some_and(|it| it.eq_ignore_ascii_case(column))
    })
}

fn tokenize_sqlite(sql: &str) -> Option<Vec<DdlToken>> {
    let mut tokens = Vec::new();
    let mut at = 0;
    while let Some(next) = SqlTokens::resume(sql, at, false).next() {
        let first = next.text.chars().next()?;
        let (token, length) = match next.kind {
            TokenKind::String => (DdlToken::Text(next.unquoted()?.into()), next.text.len()),
            TokenKind::Quoted => (DdlToken::Name(next.unquoted()?.into()), next.text.len()),
            TokenKind::Word if !first.is_ascii_digit() => {
                (DdlToken::Word(next.text.into()), next.text.len())
            }
            // `SqlTokens` returns numbers and operators in pieces.
            TokenKind::Word | TokenKind::Punctuation => {
                token(&sql[next.start..], first, Engine::Sqlite)?
            }
            TokenKind::Parameter | TokenKind::Unclosed => return None,
        };
        tokens.push(token);
        at = next.start + length;
    }
    Some(tokens)
}

/// The token that a text begins with, and where it ends.
fn token(text: &str, first: char, engine: Engine) -> Option<(DdlToken, usize)> {
    let is_digit = |c: char| c.is_ascii_digit();
    let is_in_word = |c: char| c.is_alphanumeric() || c == '_' || c == '$';
    let word = &text[..text.find(|c| !is_in_word(c)).unwrap_or(text.len())];
    Some(match first {
        '\'' => {
            let (inside, end) = quoted_by(text, first, engine == Engine::Mysql)?;
            (DdlToken::Text(inside), end)
        }
        // PostgreSQL writes texts so that have a backslash.
        'E' if engine == Engine::Postgres && text[1..].starts_with('\'') => {
            let (inside, end) = quoted_by(&text[1..], '\'', true)?;
            (DdlToken::Text(inside), end + 1)
        }
        // MySQL's literals of bits and bytes.
        'b' | 'x' | 'X' if engine == Engine::Mysql && text[1..].starts_with('\'') => {
            let (digits, end) = quoted_by(&text[1..], '\'', false)?;
            let token = match first {
                _ if digits.is_empty() => DdlToken::Text(digits),
                _ if !digits.bytes().all(|digit| digit.is_ascii_hexdigit()) => return None,
                'b' => DdlToken::Number(u64::from_str_radix(&digits, 2).ok()?.to_string()),
                _ => DdlToken::Bytes(digits),
            };
            (token, end + 1)
        }
        '"' | '`' => {
            let (inside, end) = quoted_by(text, first, false)?;
            (DdlToken::Name(inside), end)
        }
        // MySQL's names may begin with a digit.
        '0'..='9' if engine == Engine::Mysql && !begins_number(word) => {
            (DdlToken::Word(word.into()), word.len())
        }
        _ if is_digit(first) || first == '.' && text[1..].starts_with(is_digit) => {
            let end = number_end(text);
            (DdlToken::Number(text[..end].into()), end)
        }
        _ if first.is_alphabetic() || first == '_' => (DdlToken::Word(word.into()), word.len()),
        _ => {
            let sign = *SIGNS.iter().find(|sign| text.starts_with(**sign))?;
            (DdlToken::Sign(sign), sign.len())
        }
    })
}

/// What stands between two quotes, and where it ends. A quote inside is doubled, or has a backslash before it.
fn quoted_by(text: &str, quote: char, escapes: bool) -> Option<(String, usize)> {
    let mut inside = String::new();
    let mut characters = text.char_indices().skip(1).peekable();
    while let Some((at, c)) = characters.next() {
        match c {
            '\\' if escapes => inside.push(match characters.next()?.1 {
                '0' => '\0',
                'n' => '\n',
                'r' => '\r',
                't' => '\t',
                same => same,
            }),
            _ if c != quote => inside.push(c),
            _ if characters.peek().is_some_and(|(_, next)| *next == quote) => {
                inside.push(c);
                characters.next();
            }
            _ => return Some((inside, at + 1)),
        }
    }
    None
}

fn begins_number(word: &str) -> bool {
    let is_decimal = word.trim_end_matches(['e', 'E']).parse::<f64>().is_ok();
    is_decimal || word.starts_with("0x") || word.starts_with("0b")
}

fn number_end(text: &str) -> usize {
    let bytes = text.as_bytes();
    let mut end = 0;
    while let Some(byte) = bytes.get(end) {
        let is_exponent =
            end > 0 && matches!(bytes[end - 1], b'e' | b'E') && matches!(byte, b'+' | b'-');
        if !(byte.is_ascii_alphanumeric() || *byte == b'.' || is_exponent) {
            break;
        }
        end += 1;
    }
    end
}

/// A text as SQL of this engine writes it.
pub(crate) fn text(text: &str, engine: Engine) -> String {
    let doubled = text.replace('\'', "''");
    match engine {
        Engine::Mysql => format!("'{}'", doubled.replace('\\', "\\\\")),
        _ => format!("'{doubled}'"),
    }
}

/// A name as SQL of this engine writes it.
pub(crate) fn name(name: &str, engine: Engine) -> String {
    match engine {
        Engine::Mysql => format!("`{}`", name.replace('`', "``")),
        _ => syncline_base::change::quoted(name),
    }
}

/// A list of names as SQL of this engine writes it.
pub(super) fn names(all: &[String], engine: Engine) -> String {
    Vec::from_iter(all.iter().map(|it| name(it, engine))).join(", ")
}

/// Joins tokens. No blank precedes a bracket, as MySQL requires for function calls.
pub(crate) fn written(tokens: &[DdlToken], engine: Engine) -> String {
    let mut sql = String::new();
    for token in tokens {
        let tight = matches!(token, DdlToken::Sign("(" | ")" | "," | "." | "::" | "[" | "]"));
        if !tight && !sql.is_empty() && !sql.ends_with(['(', '.', ':', '[']) {
            sql.push(' ');
        }
        match token {
            DdlToken::Word(word) | DdlToken::Number(word) => sql.push_str(word),
            DdlToken::Name(inside) => sql.push_str(&name(inside, engine)),
            DdlToken::Text(inside) => sql.push_str(&text(inside, engine)),
            DdlToken::Bytes(digits) => sql.push_str(&format!("X'{digits}'")),
            DdlToken::Sign(sign) => sql.push_str(sign),
        }
    }
    sql
}

/// Where the bracket that opens at `at` closes.
pub(crate) fn closing(tokens: &[DdlToken], at: usize) -> Option<usize> {
    let mut depth = 0;
    for (place, token) in tokens.iter().enumerate().skip(at) {
        match token {
            DdlToken::Sign("(") => depth += 1,
            DdlToken::Sign(")") => depth -= 1,
            _ => {}
        }
        if depth == 0 {
            return Some(place);
        }
    }
    None
}

/// How many brackets stand within each other.
pub(crate) fn depth(tokens: &[DdlToken]) -> usize {
    let (mut depth, mut most) = (0_usize, 0);
    for token in tokens {
        match token {
            DdlToken::Sign("(") => depth += 1,
            DdlToken::Sign(")") => depth = depth.saturating_sub(1),
            _ => {}
        }
        most = most.max(depth);
    }
    most
}

/// What stands between commas that are in no brackets.
pub(crate) fn listed(tokens: &[DdlToken]) -> Vec<&[DdlToken]> {
    let mut depth = 0;
    tokens
        .split(|token| {
            match token {
                DdlToken::Sign("(" | "[") => depth += 1,
                DdlToken::Sign(")" | "]") => depth -= 1,
                _ => {}
            }
            depth == 0 && *token == DdlToken::Sign(",")
        })
        .collect()
}

/// A table's name, which in PostgreSQL may have its schema before it.
pub(crate) fn table_name(table: &str, engine: Engine) -> String {
    match table.split_once('.') {
        Some((schema, table)) if engine == Engine::Postgres => {
            format!("{}.{}", name(schema, engine), name(table, engine))
        }
        _ => name(table, engine),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use syncline_test_kit::random::Random;
    use syncline_test_kit::sql_text;
    use syncline_test_kit::tier::sized;

    #[test]
    fn mysql_comments_quotes_and_numbers_end_where_the_server_ends_them() {
        for (sql, expected) in [
            ("a # b\n-- c\n/* ' */ d --", Some("a d")),
            ("1--2", Some("1 - - 2")),
            ("a /*!50100 '*/' */ b /*M!100100 c*/", Some("a '*/' b c")),
            (r#"'a\'b''c' `d``\` "e""#, Some(r"'a''b''c' `d``\` `e`")),
            ("2024_a.1b = .5 + 1e-5 + 0x61", Some("2024_a.1b = .5 + 1e-5 + 0x61")),
            ("a /*! b", None),
            ("a /*/", None),
            (r"'a\'", None),
        ] {
            let tokens = tokenize(sql, Engine::Mysql);
            let found = tokens.map(|tokens| written(&tokens, Engine::Mysql));
            assert_eq!(found.as_deref(), expected, "{sql}");
        }
        let tokens = tokenize("2024_a.1b .5 1e-5", Engine::Mysql).unwrap();
        let names = Vec::from_iter(tokens.iter().map(DdlToken::name));
        assert_eq!(names, [Some("2024_a"), None, Some("1b"), None, None]);
    }

    #[test]
    fn pieces_cover_any_text() {
        const PARTS: [&str; 28] = [
            "'", "\"", "`", "\\", "/*", "*/", "/*!", "/*M!", "--", "#", "\n", " ", "\u{a0}", "\0",
            "a", "b", "x", "E", "e", "0", "17", ".", "-", "_", "$", "é", "😀", "(",
        ];
        let mut random = Random::fresh();
        for _ in 0..sized(3_000, 30_000, 300_000) {
            let length: usize = random.below(12);
            let sql = String::from_iter((0..length).map(|_| random.pick(&PARTS)));
            for engine in [Engine::Mysql, Engine::Postgres] {
                let sources =
                    Vec::from_iter(pieces(&sql, engine).map(|it| it.1).take(sql.len() + 1));
                assert!(!sources.contains(&""), "{sql:?}");
                assert_eq!(sources.concat(), sql);
                drop(tokenize(&sql, engine));
            }
        }
    }

    #[test]
    fn a_table_written_from_its_tokens_has_the_same_column_in_sqlite() {
        let db = rusqlite::Connection::open_in_memory().unwrap();
        let column_of = |sql: &str| -> (String, String) {
            db.execute_batch(&format!("DROP TABLE IF EXISTS t; {sql}")).unwrap();
            let query = "SELECT name, dflt_value FROM pragma_table_info('t')";
            db.query_row(query, [], |row| row.try_into()).unwrap()
        };
        let mut random = Random::fresh();
        for _ in 0..sized(300, 3_000, 30_000) {
            let name = sql_text::name(&mut random);
            let gap = sql_text::gap(&mut random);
            let end = random.pick(&["", "-- open", "/*/ open"]);
            let sql = format!("CREATE TABLE t ({gap}{name}{gap}DEFAULT 1.5e-3){end}");
            let tokens = tokenize(&sql, Engine::Sqlite).expect(&sql);
            assert_eq!(column_of(&written(&tokens, Engine::Sqlite)), column_of(&sql), "{sql:?}");
        }
    }
}
