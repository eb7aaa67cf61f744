//! A script, made fit to run inside one transaction.
//!
//! SQLite ignores `PRAGMA foreign_keys` inside a transaction, and with foreign keys on, `DROP TABLE` cascades. A rebuild
//! would silently lose the children of the rows that it does not copy. So the setting is decided here, for the whole
//! script, and is sent before the transaction.

use sha2::{Digest, Sha256};
use syncline_base::change::hex;
use syncline_base::codes;
use syncline_store::sqlite::text::{self, Control, StatementKind};

use crate::cli::exit::{Exit, Failure};

/// The length of a default name, in hex digits of the hash.
const NAME_DIGITS: usize = 16;

#[derive(Debug)]
pub(crate) struct Script {
    /// The key of its record in each database.
    pub name: String,
    /// SHA-256 of the text, in hex.
    pub hash: String,
    pub statements: Vec<Statement>,
    pub foreign_keys: ForeignKeys,
}

#[derive(Debug)]
pub struct Statement {
    pub sql: String,
    /// Where it begins, from 1.
    pub line: usize,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ForeignKeys {
    /// As the database's sessions begin.
    Default,
    On,
    /// Off, and all are checked before the commit.
    CheckedAtEnd,
    Off,
}

impl Script {
    pub fn parse(text: &str, name: Option<&str>) -> Result<Script, Failure> {
        // Checkouts of one file on different systems must be the same script.
        let text = text.replace("\r\n", "\n");
        let hash = hex::text(&Sha256::digest(text.trim()));
        let name = name.unwrap_or(&hash[..NAME_DIGITS]).to_owned();

        let mut statements = split(&text);
        let foreign_keys = foreign_keys(&statements);
        statements.retain(|statement| foreign_keys_setting(statement).is_none());
        remove_own_transaction(&mut statements);
        for statement in &statements {
            check(statement)?;
        }
        if statements.is_empty() {
            let message = "the script has no statement";
            return Err(Failure::new(Exit::Usage, codes::SCRIPT_INVALID, message, ""));
        }
        Ok(Script { name, hash, statements, foreign_keys })
    }

    pub fn skip_foreign_key_check(&mut self) {
        if self.foreign_keys == ForeignKeys::CheckedAtEnd {
            self.foreign_keys = ForeignKeys::Off;
        }
    }

    /// Whether the operator has named it. Otherwise another text is another script.
    pub fn is_named(&self) -> bool {
        self.name != self.hash[..NAME_DIGITS]
    }
}

fn split(text: &str) -> Vec<Statement> {
    let mut statements = Vec::new();
    let mut line = 1;
    let mut counted = 0;
    for sql in text::split(text) {
        let start = sql.as_ptr().addr() - text.as_ptr().addr();
        line += text[counted..start].matches('\n').count();
        counted = start;
        statements.push(Statement { sql: sql.to_owned(), line });
    }
    statements
}

/// Off if the script turns them off anywhere, or drops a table without having turned them on.
fn foreign_keys(statements: &[Statement]) -> ForeignKeys {
    let mut setting = ForeignKeys::Default;
    for statement in statements {
        match foreign_keys_setting(statement) {
            Some(true) => setting = ForeignKeys::On,
            Some(false) => return ForeignKeys::CheckedAtEnd,
            None if setting == ForeignKeys::Default && text::is_drop_table(&statement.sql) => {
                return ForeignKeys::CheckedAtEnd;
            }
            None => {}
        }
    }
    setting
}

/// The value of a `PRAGMA foreign_keys = …`.
fn foreign_keys_setting(statement: &Statement) -> Option<bool> {
    match StatementKind::of(&statement.sql) {
        StatementKind::Pragma { name, value: Some(value) } if name == "foreign_keys" => {
            Some(matches!(value.as_str(), "on" | "yes" | "true" | "1"))
        }
        _ => None,
    }
}

/// Removes a BEGIN and a COMMIT that enclose all statements other than PRAGMAs, as migration tools write them.
fn remove_own_transaction(statements: &mut Vec<Statement>) {
    let is_work =
        |it: &Statement| !matches!(StatementKind::of(&it.sql), StatementKind::Pragma { .. });
    let Some(first) = statements.iter().position(is_work) else { return };
    let Some(last) = statements.iter().rposition(is_work) else { return };
    let begins = matches!(text::control(&statements[first].sql), Some(Control::Begin(_)));
    let commits = text::control(&statements[last].sql) == Some(Control::Commit);
    if begins && commits {
        statements.remove(last);
        statements.remove(first);
    }
}

/// Refuses what would end the transaction, and so separate the script from its record.
fn check(Statement { sql, line }: &Statement) -> Result<(), Failure> {
    let (what, hint) = match StatementKind::of(sql) {
        StatementKind::Control(Control::Begin(_) | Control::Commit | Control::Rollback)
        | StatementKind::UnparsedControl => (
            "begins or ends a transaction, but the whole script runs as one",
            "remove it, or run each transaction as a script of its own",
        ),
        StatementKind::Vacuum => {
            ("is VACUUM, which cannot run in a transaction", "send it with `syncline shell`")
        }
        _ => return Ok(()),
    };
    let message = format!("line {line} of the script {what}");
    Err(Failure::new(Exit::Usage, codes::SCRIPT_INVALID, &message, hint))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str) -> Script {
        Script::parse(text, None).unwrap()
    }

    #[test]
    fn line_ends_do_not_change_the_name_but_the_text_does() {
        let name = parse("SELECT 1;\nSELECT 2;").name;
        assert_eq!(parse("SELECT 1;\r\nSELECT 2;\r\n").name, name);
        assert_ne!(parse("SELECT 1;\nSELECT 3;").name, name);
    }

    #[test]
    fn the_scripts_own_transaction_is_removed_and_statements_keep_their_lines() {
        let trigger = "CREATE TRIGGER t AFTER INSERT ON a BEGIN\n DELETE FROM b;\nEND";
        let text =
            format!("PRAGMA foreign_keys=off;\nBEGIN;\n-- a;\n{trigger};\nSELECT ';';\nEND;");
        let script = parse(&text);
        let found: Vec<_> = script.statements.iter().map(|it| (it.line, it.sql.as_str())).collect();
        assert_eq!(found, [(4, trigger), (7, "SELECT ';'")]);
    }

    #[test]
    fn a_script_that_is_not_one_transaction_is_refused() {
        for text in [
            "-- nothing",
            "BEGIN; COMMIT",
            "BEGIN; SELECT 1",
            "SELECT 1; COMMIT; SELECT 2",
            "BEGIN; SELECT 1; ROLLBACK",
            "BEGIN; SELECT 1; COMMIT; BEGIN; SELECT 2; COMMIT",
            "VACUUM",
        ] {
            let refusal = Script::parse(text, None).unwrap_err().text;
            assert!(refusal.contains("SCRIPT_INVALID"), "{text}: {refusal}");
        }
        parse("SAVEPOINT a; SELECT 1; ROLLBACK TO a; RELEASE a");
    }

    #[test]
    fn dropping_a_table_turns_foreign_keys_off_unless_the_script_wants_them() {
        for (text, expected) in [
            ("DELETE FROM t; DROP INDEX i; SELECT 'DROP TABLE t'", ForeignKeys::Default),
            ("drop /* old */ table t", ForeignKeys::CheckedAtEnd),
            ("DROP TABLE t; PRAGMA foreign_keys = ON", ForeignKeys::CheckedAtEnd),
            ("PRAGMA foreign_keys = ON; DROP TABLE t", ForeignKeys::On),
            ("PRAGMA foreign_keys=1; SELECT 1; PRAGMA foreign_keys=0", ForeignKeys::CheckedAtEnd),
        ] {
            assert_eq!(parse(text).foreign_keys, expected, "{text}");
        }
    }
}
