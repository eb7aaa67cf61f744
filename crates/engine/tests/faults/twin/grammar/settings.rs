//! PRAGMAs, sequences and transactions.

use super::{Grammar, quoted};

/// The last two count from a stream's next transaction on, where SQLite changes them at once.
const SETTINGS: [&str; 12] = [
    "ANALYZE",
    "REINDEX",
    "PRAGMA optimize",
    "PRAGMA defer_foreign_keys = ON",
    "PRAGMA foreign_keys = OFF",
    "PRAGMA foreign_keys = ON",
    "PRAGMA case_sensitive_like = ON",
    "PRAGMA case_sensitive_like = OFF",
    "PRAGMA user_version = ",
    "PRAGMA application_id = ",
    "PRAGMA recursive_triggers = ON",
    "PRAGMA recursive_triggers = OFF",
];

impl Grammar {
    pub(super) fn setting(&mut self) -> Option<String> {
        let usable = if self.in_transaction { &SETTINGS[..10] } else { &SETTINGS[..] };
        let setting = self.one(usable);
        let value = self.one(&["0", "1", "-9", "2147483647"]);
        Some(if setting.ends_with("= ") { setting + &value } else { setting })
    }

    pub(super) fn sequence(&mut self) -> Option<String> {
        let has_sequence = |sql: &str| sql.to_ascii_uppercase().contains("AUTOINCREMENT");
        let tables = self.schema.tables.iter().filter(|t| has_sequence(&t.sql));
        let names: Vec<_> = tables.map(|t| t.name.replace('\'', "''")).collect();
        let name = (!names.is_empty()).then(|| self.dice.pick(&names))?;
        let last = self.one(&["0", "5", "100", "-3", "9000"]);
        Some(match self.dice.below(5) {
            0 => format!("UPDATE main.sqlite_sequence SET seq = {last} WHERE name = '{name}'"),
            1 => format!("DELETE FROM main.sqlite_sequence WHERE name = '{name}'"),
            2 => "DELETE FROM main.sqlite_sequence".into(),
            3 => format!("INSERT INTO main.sqlite_sequence(name, seq) VALUES ('{name}', 50)"),
            _ => "UPDATE main.sqlite_sequence SET seq = seq + 10".into(),
        })
    }

    pub(super) fn transaction(&mut self) -> Option<String> {
        if !self.in_transaction {
            return Some(self.one(&["BEGIN", "BEGIN IMMEDIATE", "SAVEPOINT s1"]));
        }
        if self.hits(0.3) {
            return Some(self.one(&["COMMIT", "COMMIT", "ROLLBACK"]));
        }
        let verb = self.one(&["SAVEPOINT", "ROLLBACK TO", "RELEASE"]);
        Some(format!("{verb} {}", quoted(&self.one(&["s1", "s2", "S1"]))))
    }
}
