//! Separates the shell's input into statements and dot commands.
//!
//! As in SQLite's shell, a line is a command only if it begins with a dot while no statement or comment is open.

use syncline_base::sqlite_format::sql::{LineSplitter, is_padding};

/// Accumulates lines into statements.
#[derive(Default)]
pub(super) struct Script {
    splitter: LineSplitter,
    lines: usize,
}

pub(super) enum ScriptInput {
    /// A dot command.
    Command(String),
    /// The statements that a line completed, and on which line each begins.
    Statements(Vec<(usize, String)>),
}

impl Script {
    /// Whether neither a statement nor a comment is open.
    pub fn is_fresh(&self) -> bool {
        self.splitter.is_idle()
    }

    pub fn take(&mut self, line: &str) -> ScriptInput {
        self.lines += 1;
        let trimmed = line.trim_matches(is_padding);
        if self.is_fresh() && trimmed.starts_with('.') {
            return ScriptInput::Command(trimmed.to_owned());
        }
        ScriptInput::Statements(self.splitter.push(self.lines, line))
    }

    /// A last statement without its `;`.
    pub fn rest(&self) -> Option<(usize, &str)> {
        self.splitter.unfinished()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The complete statements of `text`, and the unfinished one.
    fn split(text: &str) -> (Vec<String>, String) {
        let mut script = Script::default();
        let mut found = Vec::new();
        for line in text.split('\n') {
            let ScriptInput::Statements(statements) = script.take(line) else {
                panic!("{line:?} is not a command")
            };
            found.extend(statements.into_iter().map(|(_, sql)| sql));
        }
        (found, script.rest().unwrap_or_default().1.to_owned())
    }

    fn is_blank(text: &str) -> bool {
        split(text) == (Vec::new(), String::new())
    }

    #[test]
    fn statements_end_where_sqlite_says() {
        let trigger =
            "CREATE TRIGGER t AFTER INSERT ON a BEGIN UPDATE a SET x = 1; DELETE FROM b; END;";
        for (text, parts, rest) in [
            ("SELECT 1; SELECT 2;", vec!["SELECT 1;", "SELECT 2;"], ""),
            ("SELECT ';'; SEL", vec!["SELECT ';';"], "SEL"),
            ("SELECT 1 -- not; here\n;", vec!["SELECT 1 -- not; here\n;"], ""),
            (trigger, vec![trigger], ""),
            (";; ;-- nothing\n;", vec![], ""),
            ("SELECT 'ö;", vec![], "SELECT 'ö;"),
        ] {
            let (statements, unfinished) = split(text);
            assert_eq!(statements, parts, "{text}");
            assert_eq!(unfinished, rest, "{text}");
        }
    }

    #[test]
    fn comments_alone_are_blank() {
        for text in ["", "  \n", "-- a", "/* b */ -- c\n", "/* open", "/*\nSELECT 1;\n.quit\n*/"] {
            assert!(is_blank(text), "{text:?}");
        }
        assert!(!is_blank("/* a */ x"));
    }
}
