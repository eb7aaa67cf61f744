//! Plain SQLite, which runs the same statements beside the writer.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use rusqlite::Connection;
use rusqlite::types::Value;

use super::answers::{Answer, Row};

/// What a stream sets for itself.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Settings {
    pub foreign_keys: bool,
    pub recursive_triggers: bool,
    pub case_sensitive_like: bool,
}

impl Default for Settings {
    fn default() -> Settings {
        Settings { foreign_keys: true, recursive_triggers: false, case_sensitive_like: false }
    }
}

impl Settings {
    fn pragmas(&self) -> [(&'static str, bool); 3] {
        [
            ("foreign_keys", self.foreign_keys),
            ("recursive_triggers", self.recursive_triggers),
            ("case_sensitive_like", self.case_sensitive_like),
        ]
    }

    /// Takes over what `PRAGMA name = ON` or `OFF` sets.
    pub fn take(&mut self, sql: &str) {
        let Some((name, value)) = sql.strip_prefix("PRAGMA ").and_then(|p| p.split_once(" = "))
        else {
            return;
        };
        match name {
            "foreign_keys" => self.foreign_keys = value == "ON",
            "recursive_triggers" => self.recursive_triggers = value == "ON",
            "case_sensitive_like" => self.case_sensitive_like = value == "ON",
            _ => {}
        }
    }
}

pub struct Plain {
    db: Connection,
    settings: Settings,
    /// Once a table has the largest rowid, SQLite draws the next ones at random.
    pub draws_rowids: Arc<AtomicBool>,
    /// A table that has child rows was dropped. Syncline differs there on purpose: see `sql::drop_table`
    /// among the integration tests.
    pub has_dropped_parent: bool,
}

impl Plain {
    pub fn new(before: &[String]) -> Plain {
        let mut db = Connection::open_in_memory().expect("SQLite opens a database in memory");
        let draws_rowids = Arc::new(AtomicBool::new(false));
        let seen = draws_rowids.clone();
        let note_largest = move |_, _: &str, _: &str, rowid| {
            seen.fetch_or(rowid == i64::MAX, Ordering::Relaxed);
        };
        db.update_hook(Some(note_largest)).expect("the connection is ours");
        let mut plain =
            Plain { db, settings: Settings::default(), draws_rowids, has_dropped_parent: false };
        plain.run("PRAGMA foreign_keys = ON").expect("it is known");
        before.iter().for_each(|sql| plain.run(sql).expect("what comes before is valid"));
        plain
    }

    pub fn run(&mut self, sql: &str) -> Result<(), String> {
        if !sql.starts_with("DROP TABLE") || !self.settings.foreign_keys {
            return self.execute(sql);
        }
        let parents = self.parents_of_rows();
        let dropped = self.execute(sql);
        let exists = |name: &String| self.db.table_exists(None, name.as_str()).unwrap_or(false);
        let is_restricted = !self.is_in_transaction()
            && dropped.as_ref().is_err_and(|why| why.contains("FOREIGN KEY"));
        self.has_dropped_parent |= is_restricted || !parents.iter().all(exists);
        dropped
    }

    /// The tables that another table, which is not empty, refers to.
    fn parents_of_rows(&self) -> Vec<String> {
        let keys = "SELECT p.name, format('SELECT 1 FROM \"%w\"', c.name)
            FROM sqlite_schema c, pragma_foreign_key_list(c.name) k, sqlite_schema p
            WHERE c.type = 'table' AND p.type = 'table' AND p.name = k.[table] COLLATE NOCASE AND p.name <> c.name";
        let read = || -> rusqlite::Result<Vec<String>> {
            let mut parents = Vec::new();
            for key in self.db.prepare(keys)?.query_map([], |row| row.try_into())? {
                let (parent, child_rows): (String, String) = key?;
                if self.db.prepare(&child_rows)?.exists([])? {
                    parents.push(parent);
                }
            }
            Ok(parents)
        };
        // If SQLite cannot read its schema, the DROP fails too.
        read().unwrap_or_default()
    }

    fn execute(&mut self, sql: &str) -> Result<(), String> {
        let run = || {
            let mut statement = self.db.prepare(sql)?;
            let mut rows = statement.query([])?;
            while rows.next()?.is_some() {}
            Ok(())
        };
        run().and_then(|()| self.store_under_affinity(sql)).map_err(message)
    }

    /// CREATE TABLE AS stores whole reals in NUM columns, where an INSERT stores integers. Syncline does as an INSERT.
    fn store_under_affinity(&self, sql: &str) -> rusqlite::Result<()> {
        let upper = sql.to_ascii_uppercase();
        if !upper.trim_start().starts_with("CREATE") || !upper.contains(" AS ") {
            return Ok(());
        }
        let columns = "SELECT t.name, c.name FROM
            (SELECT name FROM sqlite_schema WHERE type = 'table' ORDER BY rowid DESC LIMIT 1) t,
            pragma_table_info(t.name) c WHERE c.type IN ('NUM', 'INT')";
        let mut columns = self.db.prepare(columns)?;
        let columns = columns.query_map([], |row| Ok([row.get::<_, String>(0)?, row.get(1)?]))?;
        for names in columns.collect::<rusqlite::Result<Vec<_>>>()? {
            let [table, column] = names.map(|name| format!("\"{}\"", name.replace('"', "\"\"")));
            // Only a table that was just made of a SELECT has one. On any other, the UPDATE could fire triggers.
            let whole_real = format!(
                "SELECT 1 FROM {table} WHERE typeof({column}) = 'real' AND {column} = round({column}) AND abs({column}) < 9.2e18"
            );
            if self.db.prepare(&whole_real)?.exists([])? {
                self.db.execute_batch(&format!("UPDATE {table} SET {column} = {column}"))?;
            }
        }
        Ok(())
    }

    pub fn ask(&self, queries: &[String]) -> Vec<Answer> {
        queries.iter().map(|sql| rows(&self.db, sql)).collect()
    }

    /// The copies are read by new streams, and a virtual column can depend on `case_sensitive_like`.
    pub fn ask_as_new_stream(&mut self, queries: &[String]) -> Vec<Answer> {
        let settings = self.settings;
        self.set(Settings { case_sensitive_like: false, ..settings });
        let answers = self.ask(queries);
        self.set(settings);
        answers
    }

    pub fn is_in_transaction(&self) -> bool {
        !self.db.is_autocommit()
    }

    pub fn settings(&self) -> Settings {
        self.settings
    }

    /// Runs a PRAGMA, or anything else, and knows afterwards what is set.
    pub fn run_setting(&mut self, sql: &str) -> Result<(), String> {
        let before = self.settings;
        self.run(sql)?;
        self.settings.take(sql);
        if self.is_in_transaction() {
            // There SQLite ignores it.
            self.settings.foreign_keys = before.foreign_keys;
        }
        Ok(())
    }

    pub fn set(&mut self, settings: Settings) {
        for ((name, now), (_, wanted)) in
            self.settings.pragmas().into_iter().zip(settings.pragmas())
        {
            if now != wanted {
                let on = if wanted { "ON" } else { "OFF" };
                self.run(&format!("PRAGMA {name} = {on}")).expect("it is known");
            }
        }
        self.settings = settings;
    }
}

fn rows(db: &Connection, sql: &str) -> Answer {
    let read = || -> rusqlite::Result<Vec<Row>> {
        let mut statement = db.prepare(sql)?;
        let width = statement.column_count();
        let mut rows = statement.query([])?;
        let mut all = Vec::new();
        while let Some(row) = rows.next()? {
            let cell = |i| row.get::<_, Value>(i).map(Into::into);
            all.push((0..width).map(cell).collect::<rusqlite::Result<Row>>()?);
        }
        Ok(all)
    };
    read().map_err(message)
}

fn message(error: rusqlite::Error) -> String {
    match error {
        rusqlite::Error::SqliteFailure(_, Some(message)) => message,
        rusqlite::Error::SqlInputError { msg, .. } => msg,
        other => other.to_string(),
    }
}
