//! Databases of the three engines, which the tests fill and inspect without Syncline.

use rusqlite::Connection;
use rusqlite::types::Value;
use syncline_sync::endpoint::Engine;

use super::name_in;
use crate::support::program::exit_and_text;
use crate::support::{mariadb, postgres};

pub struct Database {
    pub engine: Engine,
    pub url: String,
    _directory: tempfile::TempDir,
}

impl Database {
    /// An empty database; `None` if the engine is not installed.
    pub fn new(engine: Engine) -> Option<Database> {
        let directory = tempfile::tempdir().unwrap();
        let url = match engine {
            Engine::Sqlite => directory.path().join("test.db").to_str().unwrap().to_owned(),
            Engine::Postgres => postgres::Server::get()?.database(),
            Engine::Mysql => mariadb::Server::get()?.database(),
        };
        let database = Database { engine, url, _directory: directory };
        if engine == Engine::Sqlite {
            database.run("PRAGMA journal_mode = WAL");
        }
        Some(database)
    }

    pub fn of_each_engine() -> impl Iterator<Item = Database> {
        [Engine::Sqlite, Engine::Postgres, Engine::Mysql].into_iter().filter_map(Database::new)
    }

    pub fn sqlite(sql: &str) -> Database {
        let database = Database::new(Engine::Sqlite).unwrap();
        database.run(sql);
        database
    }

    pub fn run(&self, sql: &str) {
        match self.engine {
            Engine::Sqlite => Connection::open(&self.url).unwrap().execute_batch(sql).unwrap(),
            Engine::Postgres | Engine::Mysql => drop(self.values(sql)),
        }
    }

    /// The values of a query with one column, sorted.
    pub fn values(&self, sql: &str) -> Vec<String> {
        let text = match self.engine {
            Engine::Sqlite => self.sqlite_lines(sql),
            Engine::Postgres => postgres::Server::get().unwrap().sql(name_in(&self.url), sql),
            Engine::Mysql => mariadb::Server::get().unwrap().sql(name_in(&self.url), sql),
        };
        let mut values: Vec<String> = text.lines().map(String::from).collect();
        values.sort();
        values
    }

    fn sqlite_lines(&self, sql: &str) -> String {
        let connection = Connection::open(&self.url).unwrap();
        let mut statement = connection.prepare(sql).unwrap();
        let values = statement.query_map([], |row| row.get(0)).unwrap();
        let lines = values.map(|value| match value.unwrap() {
            Value::Text(text) => text,
            Value::Integer(number) => number.to_string(),
            other => format!("{other:?}"),
        });
        lines.collect::<Vec<_>>().join("\n")
    }

    pub fn unique_indexes(&self, table: &str) -> Vec<String> {
        self.indexes(table, true)
    }

    pub fn plain_indexes(&self, table: &str) -> Vec<String> {
        self.indexes(table, false)
    }

    /// The columns of each index, separated by commas.
    fn indexes(&self, table: &str, is_unique: bool) -> Vec<String> {
        self.values(&match self.engine {
            Engine::Sqlite => format!(
                "SELECT (SELECT group_concat(name) FROM pragma_index_info(i.name)) \
                 FROM pragma_index_list('{table}') i WHERE \"unique\" = {is_unique}"
            ),
            Engine::Postgres => format!(
                "SELECT (SELECT string_agg(pg_get_indexdef(indexrelid, n, false), ',') \
                 FROM generate_series(1, indnatts) n) \
                 FROM pg_index WHERE indrelid = '{table}'::regclass AND indisunique = {is_unique}"
            ),
            Engine::Mysql => format!(
                "SELECT group_concat(column_name ORDER BY seq_in_index) FROM information_schema.statistics \
                 WHERE table_schema = DATABASE() AND table_name = '{table}' AND non_unique <> {is_unique} \
                 GROUP BY index_name"
            ),
        })
    }

    /// The ON DELETE action of each foreign key in the database.
    pub fn delete_rules(&self) -> Vec<String> {
        self.values(match self.engine {
            Engine::Sqlite => "SELECT on_delete FROM sqlite_schema s, pragma_foreign_key_list(s.name) WHERE seq = 0",
            Engine::Postgres => "SELECT delete_rule FROM information_schema.referential_constraints",
            Engine::Mysql => {
                "SELECT replace(delete_rule, 'RESTRICT', 'NO ACTION') \
                 FROM information_schema.referential_constraints WHERE constraint_schema = DATABASE()"
            }
        })
    }
}

/// Runs `sync --create`, which must succeed, and returns its output.
#[track_caller]
pub fn create(a: &str, b: &str, options: &[&str]) -> String {
    let (exit, text) = exit_and_text(&[&["sync", a, b, "--create"], options].concat());
    assert_eq!(exit, 0, "{a} to {b}: {text}");
    text
}

#[track_caller]
pub fn assert_mentions(text: &str, phrases: &[&str]) {
    for phrase in phrases {
        assert!(text.contains(phrase), "{phrase:?} is missing in: {text}");
    }
}
