//! Sessions that write: what they may make, who may go on with one, and what is written down of them.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use syncline_base::error::Result;
use syncline_sync::endpoint::http::{HttpEndpoint, Login};
use syncline_sync::endpoint::sqlite::Access;
use syncline_sync::endpoint::{Endpoint, Table};

use super::{Served, over, server};
use crate::{Audit, HttpLimits, Logins, Tokens};

/// A gateway over a new file, with a file of tokens and one of what was done.
struct World {
    served: Served,
    audit: Audit,
    folder: tempfile::TempDir,
}

/// Gives the token `test` these scopes.
fn write_tokens(folder: &Path, scopes: &str) -> PathBuf {
    const HASH: &str = "9f86d081884c7d659a2feaa0c55ad015a3bf4f1b2b0b822cd15d6c15b0f00a08";
    let file = folder.join("tokens");
    std::fs::write(&file, format!("sync {scopes} {HASH}\n")).unwrap();
    file
}

impl World {
    fn new(scopes: &str) -> World {
        let folder = tempfile::tempdir().unwrap();
        let tokens = Tokens::from_file(&write_tokens(folder.path(), scopes)).unwrap();
        let audit = Audit::to_file(&folder.path().join("audit.jsonl")).unwrap();
        // These sessions rest beside each other, and busy machines make that long.
        let server = server(over(&folder.path().join("b.db")), false)
            .limits(HttpLimits::default())
            .audit(audit.clone());
        World { served: Served::start(server.logins(Logins::Tokens(tokens))), audit, folder }
    }

    fn open(&self, access: Access) -> Result<HttpEndpoint> {
        HttpEndpoint::open(&self.served.url(), access, &Login { token: Some("test".into()) })
    }

    /// What was written down, each as `WHAT OUTCOME`.
    fn audited(&self) -> Vec<String> {
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        runtime.block_on(self.audit.flush());
        let text = std::fs::read_to_string(self.folder.path().join("audit.jsonl")).unwrap();
        let lines =
            text.lines().map(|line| serde_json::from_str::<serde_json::Value>(line).unwrap());
        let word = |line: &serde_json::Value, name: &str| line[name].as_str().unwrap().to_owned();
        let all = lines.map(|line| {
            format!("{} {} {}", word(&line, "who"), word(&line, "what"), word(&line, "outcome"))
        });
        all.filter(|line| line.starts_with("sync ")).collect()
    }
}

fn table(name: &str, sql: &str) -> Table {
    let memory = rusqlite::Connection::open_in_memory().unwrap();
    memory.execute_batch(sql).unwrap();
    let mut tables =
        syncline_sync::endpoint::sqlite::SqliteEndpoint::over(memory, name.into()).unwrap();
    tables.tables().unwrap().remove(0)
}

#[test]
fn a_session_that_writes_is_written_down_and_so_is_what_it_makes() {
    let world = World::new("*:replicate,ddl");
    let table = table("t", "CREATE TABLE t (id INTEGER PRIMARY KEY)");
    let mut b = world.open(Access::Write).unwrap();
    world.open(Access::Read).unwrap().tables().unwrap();
    b.make(std::slice::from_ref(&table)).unwrap();
    assert_eq!(b.make(&[table]).unwrap_err().code(), "ENDPOINT_STATEMENT");
    let wanted = ["sync gateway_write ok", "sync schema ok", "sync schema ENDPOINT_STATEMENT"];
    assert_eq!(world.audited(), wanted);
}

#[test]
fn a_gateway_runs_no_statements_of_others() {
    let world = World::new("*:replicate,ddl");
    let mut b = world.open(Access::Write).unwrap();
    let error = b.create(&["CREATE TABLE t (x)".into()]).unwrap_err();
    assert_eq!(error.code(), "ENDPOINT_FORBIDDEN");
    assert_eq!(b.tables().unwrap().len(), 0);
}

/// A token that lost a scope has lost it for the session that it began, too.
#[test]
fn a_session_goes_on_for_as_long_as_its_token_may_begin_one() {
    let world = World::new("*:replicate,ddl");
    let (mut b, mut reading) =
        (world.open(Access::Write).unwrap(), world.open(Access::Read).unwrap());
    b.tables().unwrap();
    write_tokens(world.folder.path(), "*:replicate");
    let began = Instant::now();
    let refused = loop {
        match b.tables() {
            Err(error) => break error,
            Ok(_) => assert!(began.elapsed() < Duration::from_secs(20), "it goes on"),
        }
        std::thread::sleep(Duration::from_millis(20));
    };
    assert!(refused.message().contains("ddl"), "{refused:?}");
    assert!(b.make(&[table("t", "CREATE TABLE t (x)")]).is_err());
    assert_eq!(reading.tables().unwrap().len(), 0, "it may still read");
}
