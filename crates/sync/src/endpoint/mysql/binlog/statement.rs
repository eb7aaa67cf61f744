//! Classifies logged statements by their first words. DDL is not parsed: it may alter any table whose name it contains.

use std::collections::BTreeSet;

use crate::endpoint::Engine;
use crate::endpoint::ddl::tokens::{Piece, pieces};

const DDL_VERBS: [&str; 7] =
    ["alter", "create", "drop", "rename", "truncate", "optimize", "repair"];
/// With more words than this, a statement counts as mentioning every name.
const MAX_WORDS: usize = 20_000;
const MAX_NAME_BYTES: usize = 64;

#[derive(Debug, PartialEq, Eq)]
pub enum Statement {
    /// It changes no row.
    Harmless,
    /// It takes back rows that the log has shown, if its transaction has also written a table that cannot roll back.
    Rollback,
    XaCommit(String),
    XaRollback(String),
    Truncate(Mentions),
    Ddl(Mentions),
    /// It may write to any table, through a trigger or a view. It may also be DDL on these names.
    Unexplained(Option<Mentions>),
}

impl Statement {
    pub fn classify(text: &[u8]) -> Statement {
        if text == b"BEGIN" {
            return Statement::Harmless;
        }
        let text = String::from_utf8_lossy(text).to_ascii_lowercase();
        let mut first_words = pieces(&text, Engine::Mysql)
            .filter_map(|(piece, source)| matches!(piece, Piece::Token(_)).then_some(source));
        let verb = first_words.next().unwrap_or_default();
        let xid = || text.splitn(3, ' ').nth(2).unwrap_or_default().to_owned();
        let has = |wanted: &str| words(&text).any(|word| word == wanted);
        match (verb, first_words.next().unwrap_or_default()) {
            ("begin" | "commit" | "savepoint" | "release" | "flush" | "grant" | "revoke", _)
            | ("analyze", "table" | "tables")
            | ("set", "password" | "default")
            | ("xa", "start" | "end") => Statement::Harmless,
            ("rollback", _) => Statement::Rollback,
            ("xa", "commit") => Statement::XaCommit(xid()),
            ("xa", "rollback") => Statement::XaRollback(xid()),
            ("truncate", _) => Statement::Truncate(Mentions::of(&text)),
            // Only the statement format logs the SELECT, which can call a function that writes.
            ("create", "table" | "temporary" | "or") if has("table") && has("select") => {
                Statement::Unexplained(Some(Mentions::of(&text)))
            }
            _ if DDL_VERBS.contains(&verb) => Statement::Ddl(Mentions::of(&text)),
            _ => {
                Statement::Unexplained(DDL_VERBS.into_iter().any(has).then(|| Mentions::of(&text)))
            }
        }
    }
}

/// An XA transaction's id, as [`Statement::XaCommit`] has it.
pub(crate) fn xid(global: &[u8], branch: &[u8], format: u64) -> String {
    format!("x'{}',x'{}',{format}", hex::encode(global), hex::encode(branch))
}

/// Also those within quotes, whose ends depend on the session.
fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|c: char| !c.is_ascii_alphanumeric() && c != '_').filter(|word| !word.is_empty())
}

/// The names that may occur in some statements, however they are quoted or encoded.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Mentions {
    words: BTreeSet<String>,
    /// A statement is in its client's character set, so other characters than ASCII cannot be compared.
    has_non_ascii: bool,
    is_everything: bool,
}

impl Mentions {
    pub(crate) fn everything() -> Mentions {
        Mentions { is_everything: true, ..Mentions::default() }
    }

    fn of(text: &str) -> Mentions {
        let mut mentions = Mentions { has_non_ascii: !text.is_ascii(), ..Mentions::default() };
        for word in words(text) {
            mentions.insert(word);
            // A name can directly follow the version in `/*!50100name */`.
            for digits in [5, 6] {
                if word.bytes().take_while(u8::is_ascii_digit).count() >= digits {
                    mentions.insert(&word[digits..]);
                }
            }
        }
        mentions
    }

    fn insert(&mut self, word: &str) {
        if self.words.len() >= MAX_WORDS {
            *self = Mentions::everything();
        }
        if !self.is_everything && word.len() <= MAX_NAME_BYTES {
            self.words.insert(word.to_owned());
        }
    }

    pub(crate) fn extend(&mut self, other: &Mentions) {
        self.has_non_ascii |= other.has_non_ascii;
        self.is_everything |= other.is_everything;
        for word in &other.words {
            self.insert(word);
        }
    }

    pub(crate) fn includes(&self, name: &str) -> bool {
        if self.is_everything {
            return true;
        }
        if !name.is_ascii() {
            return self.has_non_ascii;
        }
        words(&name.to_ascii_lowercase()).all(|word| self.words.contains(word))
    }
}
