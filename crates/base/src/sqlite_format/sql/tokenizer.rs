//! Splits SQL into tokens.
//!
//! Comments, quotes, names and parameters end where they do in SQLite. Operators, numbers and blobs may come in several
//! pieces: `1.5` is three tokens.

use std::borrow::Cow;

const BYTE_ORDER_MARK: char = '\u{feff}';

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SqlToken<'a> {
    pub kind: TokenKind,
    pub text: &'a str,
    pub start: usize,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TokenKind {
    /// A bare word: keyword, name, number.
    Word,
    /// A quoted name: "…", […] or `…`.
    Quoted,
    String,
    /// `?1`, `:name`, `@name`, `#name` or `$name`.
    Parameter,
    /// A string or a quoted name without its closing quote.
    Unclosed,
    /// One byte of anything else.
    Punctuation,
}

impl<'a> SqlToken<'a> {
    /// Whether the token is this bare word, ignoring case.
    pub fn is(&self, word: &str) -> bool {
        self.kind == TokenKind::Word && self.text.eq_ignore_ascii_case(word)
    }

    pub fn end(&self) -> usize {
        self.start + self.text.len()
    }

    /// A bare word, or the text inside a quoted name. Doubled quotes stay doubled.
    pub fn name(&self) -> Option<&'a str> {
        match self.kind {
            TokenKind::Word => Some(self.text),
            TokenKind::Quoted => Some(&self.text[1..self.text.len() - 1]),
            _ => None,
        }
    }

    /// The name that SQLite reads where its grammar requires one. A string counts as a name there.
    pub fn unquoted(&self) -> Option<Cow<'a, str>> {
        if !matches!(self.kind, TokenKind::Quoted | TokenKind::String) {
            return self.name().map(Cow::Borrowed);
        }
        let inside = &self.text[1..self.text.len() - 1];
        match &self.text[..1] {
            "[" => Some(Cow::Borrowed(inside)),
            quote => Some(Cow::Owned(inside.replace(&quote.repeat(2), quote))),
        }
    }
}

/// Iterates over tokens, and skips white space and comments.
pub struct SqlTokens<'a> {
    sql: &'a str,
    at: usize,
    is_between_statements: bool,
    missing_delimiter: Option<&'static str>,
}

pub fn tokens(sql: &str) -> SqlTokens<'_> {
    SqlTokens::resume(sql, 0, true)
}

impl<'a> SqlTokens<'a> {
    /// Starts at byte `at`, which must be outside comments and quotes.
    pub fn resume(sql: &'a str, at: usize, is_between_statements: bool) -> Self {
        SqlTokens { sql, at, is_between_statements, missing_delimiter: None }
    }

    /// If the text ends inside a comment or quotes, returns the delimiter that would close them.
    pub(crate) fn finish(mut self) -> Option<&'static str> {
        while self.next().is_some() {}
        self.missing_delimiter
    }

    fn rest(&self) -> &'a str {
        &self.sql[self.at..]
    }

    fn skip_prefix(&mut self, prefix: &str) -> bool {
        let is_found = self.rest().starts_with(prefix);
        if is_found {
            self.at += prefix.len();
        }
        is_found
    }

    fn advance_while(&mut self, is_skipped: impl Fn(char) -> bool) {
        self.at = self.sql.len() - self.rest().trim_start_matches(is_skipped).len();
    }

    /// Moves past the next `delimiter`. If there is none, moves to the end and returns false.
    fn skip_past(&mut self, delimiter: &'static str) -> bool {
        // Searching for a character is faster than searching for a string.
        let found = match delimiter.as_bytes() {
            [byte] => self.rest().find(char::from(*byte)),
            _ => self.rest().find(delimiter),
        };
        let Some(offset) = found else {
            self.at = self.sql.len();
            self.missing_delimiter = Some(delimiter);
            return false;
        };
        self.at += offset + delimiter.len();
        true
    }

    fn skip_space_and_comments(&mut self) {
        loop {
            if self.is_between_statements {
                self.advance_while(is_padding);
            } else {
                self.advance_while(|c| is_space(c) || c == BYTE_ORDER_MARK);
            }
            if self.skip_prefix("--") {
                self.skip_past("\n");
            } else if self.skip_prefix("/*") {
                self.skip_past("*/");
            } else {
                return;
            }
        }
    }

    /// Reads past the closing `quote`. Every quote but `]` is escaped by doubling.
    fn read_quoted(&mut self, quote: &'static str, kind: TokenKind) -> TokenKind {
        while self.skip_past(quote) {
            if quote == "]" || !self.skip_prefix(quote) {
                return kind;
            }
        }
        TokenKind::Unclosed
    }

    /// Reads a parameter's name. As in Tcl, the name may contain `::` and end in `(anything but white space)`.
    fn read_parameter(&mut self) -> TokenKind {
        let mut has_name = false;
        loop {
            has_name |= self.rest().starts_with(is_word_character);
            self.advance_while(is_word_character);
            if !self.skip_prefix("::") {
                break;
            }
        }
        if has_name && self.skip_prefix("(") {
            self.advance_while(|c| c != ')' && !is_space(c));
            self.skip_prefix(")");
        }
        TokenKind::Parameter
    }
}

impl<'a> Iterator for SqlTokens<'a> {
    type Item = SqlToken<'a>;

    fn next(&mut self) -> Option<SqlToken<'a>> {
        self.skip_space_and_comments();
        let start = self.at;
        let first = self.rest().chars().next()?;
        self.at += first.len_utf8();
        self.is_between_statements = first == ';';
        let kind = match first {
            '\'' => self.read_quoted("'", TokenKind::String),
            '"' => self.read_quoted("\"", TokenKind::Quoted),
            '`' => self.read_quoted("`", TokenKind::Quoted),
            '[' => self.read_quoted("]", TokenKind::Quoted),
            '$' | ':' | '@' | '#' => self.read_parameter(),
            '?' => {
                self.advance_while(|c| c.is_ascii_digit());
                TokenKind::Parameter
            }
            _ if is_word_character(first) => {
                self.advance_while(is_word_character);
                TokenKind::Word
            }
            _ => TokenKind::Punctuation,
        };
        Some(SqlToken { kind, text: &self.sql[start..self.at], start })
    }
}

/// Whether `c` is ignored between statements.
///
/// SQLite reads a no-break space as a letter. No valid statement begins with one, so skipping it there is safe, and
/// lets a script run that was copied from a web page.
pub fn is_padding(c: char) -> bool {
    c.is_whitespace() || c == BYTE_ORDER_MARK
}

fn is_space(c: char) -> bool {
    matches!(c, ' ' | '\t'..='\r')
}

fn is_word_character(c: char) -> bool {
    c.is_ascii_alphanumeric() || c == '_' || c == '$' || !c.is_ascii()
}
