//! Full-text tables and R-trees.

use super::{Column, Grammar, Table, quoted};

const FTS5_OPTIONS: [&str; 12] = [
    "",
    "",
    ", content=''",
    ", content='', contentless_delete=1",
    ", detail=none",
    ", detail=column",
    ", columnsize=0",
    ", tokenize='trigram'",
    ", prefix='2 3'",
    ", tokenize='porter unicode61'",
    ", content='', contentless_delete=1, contentless_unindexed=1",
    "",
];
const FTS4_OPTIONS: [&str; 7] = [
    "",
    ", matchinfo=fts3",
    ", prefix='2'",
    ", order=desc",
    ", content=''",
    ", notindexed=y",
    ", languageid='lid'",
];
/// Commands of FTS5 with a value, and those without.
const FTS5_SETTINGS: [(&str, &[&str]); 8] = [
    ("merge", &["-5", "5", "500"]),
    ("rank", &["'bm25(10.0, 5.0)'"]),
    ("pgsz", &["64"]),
    ("secure-delete", &["1"]),
    ("automerge", &["2", "4", "8"]),
    ("usermerge", &["2", "4", "8"]),
    ("crisismerge", &["2", "4", "8"]),
    ("deletemerge", &["2", "4", "8"]),
];
const FTS5_COMMANDS: [&str; 5] = ["rebuild", "optimize", "delete-all", "integrity-check", "flush"];
const FTS4_COMMANDS: [&str; 5] =
    ["optimize", "rebuild", "integrity-check", "merge=5,2", "automerge=4"];
const WORDS: [&str; 11] =
    ["hello", "world", "again", "ab", "abc", "ä", "tree", "a", "x1", "running", "runs"];

impl Grammar {
    pub(super) fn create_virtual(&mut self) -> Option<String> {
        let drawn = self.dice.unit();
        if drawn < 0.7 && self.taste.full_text > 0.0 {
            return Some(if drawn < 0.55 { self.create_fts5() } else { self.create_fts4() });
        }
        if self.taste.rtree == 0.0 {
            return None;
        }
        let name = self.fresh_name("r");
        let more = self.one(&["", ", y0, y1"]) + &self.one(&["", ", +note TEXT, +n"]);
        let module = self.one(&[&format!("rtree(id, x0, x1{more})"), "rtree_i32(id, x0, x1)"]);
        Some(format!("CREATE VIRTUAL TABLE {name} USING {module}"))
    }

    fn create_fts5(&mut self) -> String {
        let name = self.fresh_name("f");
        if self.hits(0.25)
            && let Some(arguments) = self.external_content()
        {
            return format!("CREATE VIRTUAL TABLE {name} USING fts5({arguments})");
        }
        let (unindexed, options) = (self.one(&["", " UNINDEXED"]), self.one(&FTS5_OPTIONS));
        format!("CREATE VIRTUAL TABLE {name} USING fts5(x, y{unindexed}{options})")
    }

    /// An index over the text of another table.
    fn external_content(&mut self) -> Option<String> {
        let is_key = |c: &&Column| c.key == 1 && c.kind.eq_ignore_ascii_case("INTEGER");
        let mut tables = self.schema.ordinary();
        tables.retain(|t| !t.is_without_rowid() && t.columns.iter().any(|c| is_key(&c)));
        let table = (!tables.is_empty()).then(|| self.dice.pick(&tables))?;
        let key = table.columns.iter().find(is_key)?;
        let column = self.dice.pick(&table.columns);
        let reserved = ["rowid", "rank"].contains(&column.name.to_lowercase().as_str());
        let (text, name, key) = (quoted(&column.name), quoted(&table.name), quoted(&key.name));
        (text != key && !reserved).then(|| format!("{text}, content={name}, content_rowid={key}"))
    }

    fn create_fts4(&mut self) -> String {
        let (name, module) = (self.fresh_name("f"), self.one(&["fts4", "fts3"]));
        let options = if module == "fts4" { self.one(&FTS4_OPTIONS) } else { String::new() };
        format!("CREATE VIRTUAL TABLE {name} USING {module}(x, y{options})")
    }

    pub(super) fn write_virtual(&mut self, table: &Table) -> Option<String> {
        if table.sql.to_lowercase().contains("using rtree") {
            return Some(self.write_rtree(table));
        }
        let own = ["rank".to_owned(), table.name.to_lowercase()];
        let mut columns = table.stored();
        columns.retain(|c| !own.contains(&c.name.to_lowercase()));
        (!columns.is_empty()).then(|| self.write_full_text(table, &columns))
    }

    fn write_rtree(&mut self, table: &Table) -> String {
        let (name, columns) = (quoted(&table.name), table.stored());
        match self.dice.unit() {
            drawn if drawn < 0.1 => self.fill_rtree(&name, &columns),
            drawn if drawn < 0.65 => {
                let values = self.rectangle(&columns);
                format!("INSERT{} INTO {name} VALUES ({values})", self.or_action(0.4))
            }
            drawn if drawn < 0.8 => {
                let column = quoted(&self.dice.pick(&columns).name);
                let (value, id) = (self.dice.between(-60, 60), self.dice.between(1, 50));
                format!("UPDATE {name} SET {column} = {value} WHERE id < {id}")
            }
            _ => {
                let condition = format!(" WHERE id % 3 = {}", self.dice.below(3));
                format!("DELETE FROM {name}{}", self.maybe(0.8, &condition))
            }
        }
    }

    fn rectangle(&mut self, columns: &[Column]) -> String {
        let from = self.dice.between(-50, 50);
        let least = if self.hits(0.95) { 0 } else { -9 };
        let mut values = Vec::new();
        for (i, column) in columns.iter().enumerate() {
            values.push(match i {
                0 if self.hits(0.6) => "NULL".into(),
                0 => self.dice.between(1, 60).to_string(),
                _ if !column.name.starts_with(['x', 'y']) => self.literal(""),
                i if i % 2 == 1 => from.to_string(),
                _ => (from + self.dice.between(least, 9)).to_string(),
            });
        }
        values.join(", ")
    }

    /// So many rows that the tree grows.
    fn fill_rtree(&mut self, name: &str, columns: &[Column]) -> String {
        let value = |i: usize| match i {
            0 => "NULL",
            i if i % 2 == 1 => "i",
            _ => "i + 3",
        };
        let values: Vec<&str> = (0..columns.len()).map(value).collect();
        let last = self.dice.between(20, 150);
        format!("{} INSERT INTO {name} SELECT {} FROM n", numbers(last), values.join(", "))
    }

    fn write_full_text(&mut self, table: &Table, columns: &[Column]) -> String {
        let name = quoted(&table.name);
        match self.dice.unit() {
            drawn if drawn < 0.06 => self.fill_full_text(&name, columns),
            drawn if drawn < 0.5 => self.insert_words(&name, columns),
            drawn if drawn < 0.65 => {
                let column = quoted(&self.dice.pick(columns).name);
                let (action, words) = (self.or_action(0.4), self.words());
                let rowid = self.dice.between(1, 30);
                format!("UPDATE{action} {name} SET {column} = {words} WHERE rowid < {rowid}")
            }
            drawn if drawn < 0.78 => {
                let condition = format!(" WHERE rowid = {}", self.dice.between(1, 20));
                format!("DELETE FROM {name}{}", self.maybe(0.85, &condition))
            }
            _ if table.sql.to_lowercase().contains("fts5") => self.fts5_command(&name, columns),
            _ => format!("INSERT INTO {name}({name}) VALUES ('{}')", self.one(&FTS4_COMMANDS)),
        }
    }

    fn insert_words(&mut self, table: &str, columns: &[Column]) -> String {
        let mut names: Vec<String> = columns.iter().map(|c| quoted(&c.name)).collect();
        let mut values = Vec::new();
        for _ in columns {
            values.push(if self.hits(0.9) { self.words() } else { self.literal("") });
        }
        if self.hits(0.4) {
            names.push("rowid".into());
            values.push(self.dice.between(1, 30).to_string());
        }
        let (action, names, values) = (self.or_action(0.4), names.join(", "), values.join(", "));
        format!("INSERT{action} INTO {table} ({names}) VALUES ({values})")
    }

    /// So many rows that segments are merged.
    fn fill_full_text(&mut self, table: &str, columns: &[Column]) -> String {
        let names: Vec<String> = columns.iter().map(|c| quoted(&c.name)).collect();
        let texts = vec!["'w' || i || ' hello ' || (i % 7)"; columns.len()].join(", ");
        let rows = numbers(self.dice.between(20, 300));
        format!("{rows} INSERT INTO {table} ({}) SELECT {texts} FROM n", names.join(", "))
    }

    fn fts5_command(&mut self, table: &str, columns: &[Column]) -> String {
        let at = self.dice.below(FTS5_SETTINGS.len() + FTS5_COMMANDS.len() + 1);
        if let Some((setting, values)) = FTS5_SETTINGS.get(at) {
            let value = self.one(values);
            return format!("INSERT INTO {table}({table}, rank) VALUES ('{setting}', {value})");
        }
        if let Some(command) = FTS5_COMMANDS.get(at - FTS5_SETTINGS.len()) {
            return format!("INSERT INTO {table}({table}) VALUES ('{command}')");
        }
        let names: Vec<String> = columns.iter().map(|c| quoted(&c.name)).collect();
        let words: Vec<String> = columns.iter().map(|_| self.words()).collect();
        let (names, words, rowid) = (names.join(", "), words.join(", "), self.dice.between(1, 20));
        format!("INSERT INTO {table}({table}, rowid, {names}) VALUES ('delete', {rowid}, {words})")
    }

    fn words(&mut self) -> String {
        let count = self.dice.below(7);
        let words: Vec<String> = (0..count).map(|_| self.one(&WORDS)).collect();
        format!("'{}'", words.join(" "))
    }
}

/// `n(i)`, from 1 to `last`.
pub(super) fn numbers(last: i64) -> String {
    format!("WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < {last})")
}
