//! Sites at which nobody can log in. Each test gives its site one command, and checks the central rows in SQL.

mod guard;
mod obstacles;
mod retries;
mod source_file;
mod versions;

use std::fs::{self, File};
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use rusqlite::Connection;
use serde_json::Value as Json;

use super::gateway::Gateway;
use crate::support::files::Running;
use crate::support::mariadb::name_in;
use crate::support::program::command;
use crate::support::{mariadb, postgres, wait_until};

/// The numbers from `first` to `last`, as a table with the column `i`, in any engine.
fn numbers(first: u32, last: u32) -> String {
    format!(
        "(WITH RECURSIVE s(i) AS (SELECT {first} UNION ALL SELECT i + 1 FROM s WHERE i < {last}) SELECT i FROM s) s"
    )
}

/// Runs SQL in a server's own client, or in a SQLite file, and returns the first value of its last statement.
fn sql(database: &str, sql: &str) -> String {
    if database.starts_with("postgres") {
        return postgres::Server::get().unwrap().sql(name_in(database), sql).trim().to_owned();
    }
    if database.starts_with("mysql") {
        return mariadb::Server::get().unwrap().sql(name_in(database), sql).trim().to_owned();
    }
    let connection = Connection::open(database).unwrap();
    connection.busy_timeout(Duration::from_secs(5)).unwrap();
    if !sql.starts_with("SELECT") {
        connection.execute_batch(&format!("PRAGMA synchronous = OFF; {sql}")).unwrap();
        return String::new();
    }
    connection.query_row(&format!("SELECT concat(({sql}))"), [], |row| row.get(0)).unwrap()
}

/// The site `north` and its centre.
struct Shop {
    site: String,
    centre: String,
    /// How the site reaches the centre.
    b: String,
    gateway: Option<Gateway>,
    directory: tempfile::TempDir,
}

impl Shop {
    /// Both databases are SQLite files.
    fn new(schema: &str) -> Shop {
        let directory = tempfile::tempdir().unwrap();
        let [site, centre] = ["north.db", "central.db"]
            .map(|name| directory.path().join(name).display().to_string());
        sql(&site, schema);
        sql(&centre, "PRAGMA journal_mode = WAL");
        Shop { site, b: centre.clone(), centre, gateway: None, directory }
    }

    fn with_centre(mut self, centre: String) -> Shop {
        self.b.clone_from(&centre);
        self.centre = centre;
        self
    }

    fn behind_gateway(mut self) -> Shop {
        let gateway = Gateway::start(Path::new(&self.centre), &[]);
        self.b.clone_from(&gateway.url);
        self.gateway = Some(gateway);
        self
    }

    fn at_site(&self, statements: &str) -> String {
        sql(&self.site, statements)
    }

    fn at_centre(&self, statements: &str) -> String {
        sql(&self.centre, statements)
    }

    /// The number of central rows in `from`, which may end with a condition.
    fn count(&self, from: &str) -> u64 {
        self.at_centre(&format!("SELECT count(*) FROM {from}")).parse().unwrap()
    }

    fn wait_for(&self, from: &str, rows: u64) {
        wait_until(&format!("{rows} rows in {from}"), || self.count(from) == rows);
    }

    fn sync_command(&self, options: &str) -> Command {
        let mut sync = command(&["sync", &self.site, &self.b, "--site", "shop=north", "--create"]);
        sync.args(options.split_whitespace());
        sync
    }

    #[track_caller]
    fn sync(&self, exit: i32, options: &str) -> String {
        run(exit, self.sync_command(options))
    }

    fn follow(&self, options: &str) -> Running {
        let every = if options.contains("--every") { "" } else { "--every 100ms" };
        let log = File::create(self.directory.path().join("sync.log")).unwrap();
        let mut sync = self.sync_command(&format!("--follow {every} {options}"));
        Running(sync.stdout(log.try_clone().unwrap()).stderr(log).spawn().unwrap())
    }

    fn log(&self) -> String {
        fs::read_to_string(self.directory.path().join("sync.log")).unwrap_or_default()
    }

    /// Runs `syncline sites` at the centre.
    #[track_caller]
    fn sites(&self, exit: i32, options: &str) -> String {
        let mut sites =
            command(&["sites", self.gateway.as_ref().map_or(&self.centre, |it| &it.url)]);
        sites.args(options.split_whitespace());
        run(exit, sites)
    }

    fn record(&self) -> Json {
        let output = command(&["sites", &self.centre, "--json"]).output().unwrap();
        let text = String::from_utf8(output.stdout).unwrap();
        serde_json::from_str(text.lines().next().unwrap_or("null")).unwrap()
    }

    fn wait_until_ok(&self) {
        wait_until("the site is ok", || self.record()["problems"] == serde_json::json!([]));
    }
}

impl Drop for Shop {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("the sync printed:\n{}", self.log());
        }
    }
}

#[track_caller]
fn run(exit: i32, mut command: Command) -> String {
    let output = command.output().unwrap();
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    assert_eq!(output.status.code(), Some(exit), "{command:?}: {text}");
    text
}
