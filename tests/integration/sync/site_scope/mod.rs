//! `--site` against hand-made central tables. The results are checked in SQL, without Syncline.

mod isolation;
mod migrations;
mod refusals;
mod restores;

use rusqlite::Connection;
use syncline_sync::endpoint::agree::{Wishes, agree};
use syncline_sync::endpoint::open::open_site;
use syncline_sync::endpoint::sqlite::Access;
use syncline_sync::endpoint::{Endpoint, Engine, Plan};

use crate::support::program::exit_and_text;
use crate::support::{mariadb, postgres};

/// A central database, and a directory for the files of its sites.
struct Centre {
    engine: Engine,
    address: String,
    directory: tempfile::TempDir,
}

impl Centre {
    fn new(engine: Engine) -> Option<Centre> {
        let directory = tempfile::tempdir().unwrap();
        let address = match engine {
            Engine::Sqlite => directory.path().join("centre.db").display().to_string(),
            Engine::Postgres => postgres::Server::get()?.database(),
            Engine::Mysql => mariadb::Server::get()?.database(),
        };
        Some(Centre { engine, address, directory })
    }

    fn of_each_engine() -> impl Iterator<Item = Centre> {
        [Engine::Sqlite, Engine::Postgres, Engine::Mysql].into_iter().filter_map(Centre::new)
    }

    fn execute(&self, sql: &str) {
        match self.engine {
            Engine::Sqlite => Connection::open(&self.address).unwrap().execute_batch(sql).unwrap(),
            _ => drop(self.on_server(sql)),
        }
    }

    fn on_server(&self, sql: &str) -> String {
        let name = mariadb::name_in(&self.address);
        match self.engine {
            Engine::Postgres => postgres::Server::get().unwrap().sql(name, sql),
            _ => mariadb::Server::get().unwrap().sql(name, sql),
        }
    }

    /// The rows in sorted order, each with its values joined by spaces.
    fn rows(&self, columns: &str, from: &str) -> Vec<String> {
        let sql = format!("SELECT concat_ws(' ', {columns}) FROM {from}");
        let mut rows: Vec<String> = if self.engine == Engine::Sqlite {
            let connection = Connection::open(&self.address).unwrap();
            let mut select = connection.prepare(&sql).unwrap();
            select.query_map([], |row| row.get(0)).unwrap().map(Result::unwrap).collect()
        } else {
            self.on_server(&sql).lines().map(str::to_owned).collect()
        };
        rows.sort();
        rows
    }

    fn path(&self, name: &str) -> String {
        self.directory.path().join(name).display().to_string()
    }

    /// Runs SQL in a site's file, and returns the file's path.
    fn source(&self, name: &str, sql: &str) -> String {
        let path = self.path(name);
        Connection::open(&path).unwrap().execute_batch(sql).unwrap();
        path
    }

    /// Runs `sync` or `diff` with this centre as B, and returns the output.
    #[track_caller]
    fn run(&self, exit: i32, command: &str, source: &str, options: &[&str]) -> String {
        let (code, text) = exit_and_text(&[&[command, source, &self.address], options].concat());
        assert_eq!(code, exit, "{}: {command} {options:?}: {text}", self.engine);
        text
    }

    #[track_caller]
    fn refuses(&self, code: &str, command: &str, source: &str, options: &[&str]) {
        let text = self.run(2, command, source, &[options, &["--json"]].concat());
        assert!(text.contains(code), "{}: {command} {options:?}: {text}", self.engine);
    }

    fn view(&self, site: &str) -> Box<dyn Endpoint> {
        open_site(&self.address, Access::Write, &site.parse().unwrap()).unwrap()
    }
}

/// The plan for all columns that the endpoint shows of a table.
fn plan_of(endpoint: &mut dyn Endpoint, name: &str) -> Plan {
    let table = endpoint.tables().unwrap().into_iter().find(|table| table.name == name).unwrap();
    let side = (endpoint.engine(), &table);
    agree(side, side, &Wishes::default()).unwrap().b
}

const SOURCE: &str =
    "CREATE TABLE t (id INTEGER PRIMARY KEY, v INTEGER); INSERT INTO t VALUES (1, 10), (2, 20)";
const CENTRAL: &str =
    "CREATE TABLE t (site varchar(9) NOT NULL, id int NOT NULL, v int, PRIMARY KEY (site, id))";
