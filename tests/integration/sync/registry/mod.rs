//! What the centre knows about its sites: their tokens, their sources and their last rounds.

mod clones;
mod listing;
mod restores;
mod rounds;
mod several_syncs;
mod tokens;

use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use rusqlite::Connection;
use serde_json::Value as Json;

use crate::support::process::request;
use crate::support::program::command;
use crate::support::retry;

const CENTRAL_TABLE: &str = "CREATE TABLE t (site VARCHAR(20) NOT NULL, id INTEGER NOT NULL, \
    note VARCHAR(50) CHECK (note <> 'bad'), v INTEGER, PRIMARY KEY (site, id))";

/// A process that is killed when it is dropped.
struct Running(Child);

impl Drop for Running {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// A directory with `central.db`, `north.db` and `south.db`, in which commands run.
struct Company {
    gateway: Option<Running>,
    directory: tempfile::TempDir,
    /// Replaces the word `B` in commands.
    b: String,
    token: String,
}

impl Company {
    fn new() -> Company {
        let directory = tempfile::tempdir().unwrap();
        let company =
            Company { gateway: None, directory, b: "central.db".into(), token: String::new() };
        company.sql("central.db", CENTRAL_TABLE);
        for site in ["north", "south"] {
            let sql = format!(
                "CREATE TABLE t (id INTEGER PRIMARY KEY, note TEXT, v INTEGER); INSERT INTO t VALUES (1, '{site}', 1)"
            );
            company.sql(&format!("{site}.db"), &sql);
        }
        company
    }

    fn with_gateway() -> Company {
        let mut company = Company::new();
        company.start_gateway("");
        company
    }

    fn start_gateway(&mut self, flags: &str) {
        self.start_gateway_for("central.db", flags);
    }

    fn start_gateway_for(&mut self, database: &str, flags: &str) {
        self.gateway = None;
        let log = self.path("gateway.log");
        let mut gateway = self.command(&format!("gateway {database} --listen 127.0.0.1:0 {flags}"));
        gateway.stderr(fs::File::create(&log).unwrap());
        self.gateway = Some(Running(gateway.spawn().unwrap()));
        self.b = retry("the gateway listens", || {
            let text = fs::read_to_string(&log).unwrap();
            let url =
                text.find(" at http").and_then(|at| text[at + " at ".len()..].split_once('\n'));
            url.map(|(url, _)| url.trim().to_owned()).ok_or(text.clone())
        });
    }

    fn address(&self) -> SocketAddr {
        self.b.trim_start_matches("http://").parse().unwrap()
    }

    fn path(&self, name: impl AsRef<Path>) -> PathBuf {
        self.directory.path().join(name)
    }

    fn connect(&self, file: &str) -> Connection {
        let connection = Connection::open(self.path(file)).unwrap();
        connection.busy_timeout(std::time::Duration::from_secs(60)).unwrap();
        connection
    }

    fn sql(&self, file: &str, sql: &str) {
        self.connect(file).execute_batch(sql).unwrap();
    }

    /// The note of a site's first row in `central.db`.
    fn note(&self, site: &str) -> Option<String> {
        let sql = "SELECT max(note) FROM t WHERE site = ? AND id = 1";
        self.connect("central.db").query_row(sql, [site], |row| row.get(0)).unwrap()
    }

    fn command(&self, line: &str) -> Command {
        let words = line.split_whitespace().map(|word| if word == "B" { &self.b } else { word });
        let mut command = command(&words.collect::<Vec<_>>());
        command.current_dir(self.directory.path()).env("SYNCLINE_TOKEN", &self.token);
        command
    }

    /// Runs a command, checks its exit code and a part of its output, and returns its standard output.
    #[track_caller]
    fn expect(&self, exit: i32, line: &str, part: &str) -> String {
        let output = self.command(line).output().unwrap();
        let printed = String::from_utf8(output.stdout).unwrap();
        let all = format!("{printed}{}", String::from_utf8_lossy(&output.stderr));
        assert_eq!(output.status.code(), Some(exit), "{line}: {all}");
        assert!(all.contains(part), "{line}: no {part:?} in {all}");
        printed
    }

    fn spawn(&self, line: &str) -> Running {
        Running(self.command(line).stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap())
    }

    /// The first line of `sites --json`.
    fn first_listed(&self) -> Json {
        let output = self.command("sites B --json").output().unwrap();
        serde_json::from_str(String::from_utf8_lossy(&output.stdout).lines().next().unwrap())
            .unwrap()
    }

    fn metrics(&self) -> String {
        let (status, text) = request(self.address(), "GET", "/metrics", "").unwrap();
        assert_eq!(status, 200, "{text}");
        text
    }
}

const NORTH: &str = "sync north.db B --site site=north";
const SOUTH: &str = "sync south.db B --site site=south";

/// The metrics of a restarted gateway, where north is healthy and south has a held row.
pub(crate) fn gateway_metrics() -> String {
    let mut company = Company::with_gateway();
    company.sql("south.db", "INSERT INTO t VALUES (2, 'bad', 2)");
    company.expect(0, NORTH, "");
    company.expect(1, SOUTH, "held");
    company.start_gateway("");
    company.metrics()
}
