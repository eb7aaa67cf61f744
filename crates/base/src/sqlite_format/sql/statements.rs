//! Finds where statements end, in time linear in the length of the text.

use super::tokenizer::{SqlToken, SqlTokens, tokens};

/// What has been read of a statement. A trigger ends at `; END ;`, which the END of a CASE cannot match.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
enum SplitState {
    #[default]
    Between,
    Explain,
    Create,
    /// In a statement that the next semicolon ends.
    Ordinary,
    Trigger,
    TriggerSemicolon,
    TriggerEnd,
}

impl SplitState {
    fn after(self, token: &SqlToken<'_>) -> SplitState {
        use SplitState::*;
        match self {
            Trigger | TriggerSemicolon if token.text == ";" => TriggerSemicolon,
            _ if token.text == ";" => Between,
            Between if token.is("EXPLAIN") => Explain,
            Explain if token.is("QUERY") || token.is("PLAN") => Explain,
            Between | Explain if token.is("CREATE") => Create,
            Create if token.is("TEMP") || token.is("TEMPORARY") => Create,
            Create if token.is("TRIGGER") => Trigger,
            Between | Explain | Create | Ordinary => Ordinary,
            TriggerSemicolon if token.is("END") => TriggerEnd,
            Trigger | TriggerSemicolon | TriggerEnd => Trigger,
        }
    }
}

/// The non-empty statements of a text, without their leading comments and final semicolons.
pub fn split(sql: &str) -> Vec<&str> {
    let mut statements = Vec::new();
    let mut state = SplitState::Between;
    let mut start = None;
    for token in tokens(sql) {
        state = state.after(&token);
        if state != SplitState::Between {
            start.get_or_insert(token.start);
        } else if let Some(start) = start.take() {
            statements.push(&sql[start..token.start]);
        }
    }
    statements.extend(start.map(|start| &sql[start..]));
    statements
}

/// Appends a semicolon to a valid statement. The stored text of a view or an index can end inside a comment.
pub fn terminated(sql: &str) -> String {
    let comment_end = tokens(sql).finish().unwrap_or_default();
    format!("{sql}{comment_end};")
}

/// Splits a script that arrives line by line, and keeps only the unfinished statement in memory.
#[derive(Default)]
pub struct LineSplitter {
    state: SplitState,
    /// Closes the comment or the quotes that the previous line left open.
    missing_delimiter: Option<&'static str>,
    /// The unfinished statement, from its first token.
    pending: String,
    /// The number of the line on which `pending` begins.
    first_line: usize,
}

impl LineSplitter {
    /// Whether neither a statement nor a comment is open.
    pub fn is_idle(&self) -> bool {
        self.state == SplitState::Between && self.missing_delimiter.is_none()
    }

    /// Reads a line without its LF. Returns the statements that end on it, each with the number of its first line.
    pub fn push(&mut self, number: usize, line: &str) -> Vec<(usize, String)> {
        let mut statements = Vec::new();
        let mut start = 0;
        if let Some(at) = self.resume_offset(line) {
            let mut tokens = SqlTokens::resume(line, at, self.state == SplitState::Between);
            for token in &mut tokens {
                let previous = self.state;
                self.state = previous.after(&token);
                if previous == SplitState::Between {
                    start = token.start;
                    self.first_line = number;
                } else if self.state == SplitState::Between {
                    self.pending.push_str(&line[start..token.end()]);
                    statements.push((self.first_line, std::mem::take(&mut self.pending)));
                }
            }
            self.missing_delimiter = tokens.finish().filter(|delimiter| *delimiter != "\n");
        }
        if self.state != SplitState::Between {
            self.pending.push_str(&line[start..]);
            self.pending.push('\n');
        }
        statements
    }

    /// The statement that still lacks its semicolon, with the number of its first line.
    pub fn unfinished(&self) -> Option<(usize, &str)> {
        if self.state == SplitState::Between {
            return None;
        }
        // SQLite reads `/*` as a comment only if a character follows.
        let is_in_comment = self.missing_delimiter == Some("*/");
        let sql = if is_in_comment { &self.pending } else { self.pending.trim_ascii_end() };
        Some((self.first_line, sql))
    }

    /// Where the open comment or quotes end in `line`. None if they cover the whole line.
    fn resume_offset(&self, line: &str) -> Option<usize> {
        let Some(delimiter) = self.missing_delimiter else { return Some(0) };
        // A doubled quote is read as two adjacent strings, which together end at the same byte.
        line.find(delimiter).map(|at| at + delimiter.len())
    }
}
