//! Reads the module and the options of a CREATE VIRTUAL TABLE statement.

use super::tokenizer::tokens;

/// The modules that Syncline's SQLite has, grouped by how they store rows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ModuleKind {
    Fts5,
    /// Also FTS3.
    Fts4,
    Rtree,
    Geopoly,
    /// Shows the terms of a full-text index, and stores nothing.
    Vocabulary,
    Unknown,
}

/// The part of the statement after USING.
pub struct ModuleCall<'a> {
    pub text: &'a str,
    /// The module's name, in lower case.
    pub module: String,
}

impl<'a> ModuleCall<'a> {
    /// `None` for any other statement.
    pub fn of(sql: &'a str) -> Option<ModuleCall<'a>> {
        let mut words = tokens(sql);
        words.nth(1).filter(|word| word.is("VIRTUAL"))?;
        let module = words.skip_while(|word| !word.is("USING")).nth(1)?;
        let text = &sql[module.start..];
        Some(ModuleCall { text, module: module.unquoted()?.to_ascii_lowercase() })
    }

    pub fn kind(&self) -> ModuleKind {
        match self.module.as_str() {
            "fts5" => ModuleKind::Fts5,
            "fts3" | "fts4" => ModuleKind::Fts4,
            "rtree" | "rtree_i32" => ModuleKind::Rtree,
            "geopoly" => ModuleKind::Geopoly,
            "fts5vocab" | "fts4aux" => ModuleKind::Vocabulary,
            _ => ModuleKind::Unknown,
        }
    }

    /// The value of `name = value`, without its quotes.
    pub fn option(&self, name: &str) -> Option<String> {
        let words: Vec<_> = tokens(self.text).collect();
        let option = words.windows(3).find(|it| it[0].is(name) && it[1].text == "=")?;
        Some(option[2].unquoted().unwrap_or_default().into_owned())
    }

    /// The module and the tokens of its arguments, without quotes, comments and white space.
    pub fn words(&self) -> Vec<String> {
        let arguments = tokens(self.text).skip(1);
        let arguments = arguments.map(|it| it.unquoted().unwrap_or(it.text.into()).into_owned());
        std::iter::once(self.module.clone()).chain(arguments).collect()
    }

    /// Whether the virtual table `owner` stores rows in `table`. For an unknown module, any `owner_…` counts.
    pub fn has_shadow(&self, owner: &str, table: &str) -> bool {
        let table = table.to_ascii_lowercase();
        let Some(suffix) = table.strip_prefix(&format!("{}_", owner.to_ascii_lowercase())) else {
            return false;
        };
        // SQLite goes by the name alone, and so takes an application's own `owner_content` for a shadow table.
        if self.option("content").is_some_and(|content| content.eq_ignore_ascii_case(&table)) {
            return false;
        }
        let suffixes: &[&str] = match self.kind() {
            ModuleKind::Fts5 => &["config", "content", "data", "docsize", "idx"],
            ModuleKind::Fts4 => &["content", "docsize", "segdir", "segments", "stat"],
            ModuleKind::Rtree | ModuleKind::Geopoly => &["node", "parent", "rowid"],
            ModuleKind::Vocabulary => &[],
            ModuleKind::Unknown => return true,
        };
        suffixes.contains(&suffix)
    }
}
