//! Sites at a gateway over a SQLite file.

use std::path::{Path, PathBuf};

use rusqlite::Connection;
use syncline_base::error::Result;
use syncline_engine::DatabaseOptions;
use syncline_sync::endpoint::http::{HttpEndpoint, Login};
use syncline_sync::endpoint::sqlite::{Access, SqliteEndpoint};
use syncline_sync::endpoint::{Applied, Batch, Endpoint, Key, Plan, Range, Row};

use super::node::Node;
use super::{Served, open, over, plan_of, server};

/// The file is not in WAL mode, so its readers and its writer exclude each other.
pub(super) fn centre(directory: &Path) -> PathBuf {
    let path = directory.join("centre.db");
    let sql = "CREATE TABLE t (site TEXT NOT NULL, id INTEGER NOT NULL, body BLOB, PRIMARY KEY (site, id))";
    Connection::open(&path).unwrap().execute_batch(sql).unwrap();
    path
}

pub(super) fn open_site(url: &str, value: &str) -> Result<HttpEndpoint> {
    let site = format!("site={value}").parse()?;
    HttpEndpoint::open_site(url, Access::Write, &Login::default(), Some(&site))
}

pub(super) fn read_all(endpoint: &mut dyn Endpoint, plan: &Plan) -> Vec<(Key, Row)> {
    let mut rows = Vec::new();
    let mut collect = |key: &[u8], row: &[u8]| {
        rows.push((key.to_vec(), row.to_vec()));
        Ok(())
    };
    endpoint.read(plan, &[Range::ALL], &mut collect).unwrap();
    rows
}

/// One row that cannot be compressed.
pub(super) fn random_row(plan: &Plan, bytes: u64) -> Vec<(Key, Row)> {
    let memory = Connection::open_in_memory().unwrap();
    let sql = format!(
        "CREATE TABLE t (id INTEGER PRIMARY KEY, body BLOB); INSERT INTO t VALUES (1, randomblob({bytes}))"
    );
    memory.execute_batch(&sql).unwrap();
    read_all(&mut SqliteEndpoint::over(memory, "memory".into()).unwrap(), plan)
}

pub(super) fn put(
    endpoint: &mut dyn Endpoint,
    plan: &Plan,
    puts: &[(Key, Row)],
) -> Result<Applied> {
    endpoint.apply(&Batch { plan, puts, deletes: &[], state: &[] })
}

#[test]
fn many_sites_write_one_file_at_once() {
    let directory = tempfile::tempdir().unwrap();
    let served = Served::file(&centre(directory.path()));
    let url = served.url();
    let mut sites: Vec<_> = (0..40).map(|n| open_site(&url, &n.to_string()).unwrap()).collect();
    std::thread::scope(|scope| {
        for site in &mut sites {
            scope.spawn(move || {
                let plan = plan_of(site);
                let row = random_row(&plan, 100);
                assert_eq!(put(site, &plan, &row).unwrap().inserted, 1);
                // A snapshot that outlived its request would block the other sites.
                site.begin().unwrap();
                assert_eq!(read_all(site, &plan), row);
            });
        }
    });
}

#[test]
fn idle_clients_without_a_site_lock_nobody_out() {
    let directory = tempfile::tempdir().unwrap();
    let served = Served::file(&centre(directory.path()));
    let mut clients: Vec<_> =
        (0..40).map(|_| open(&served.url(), Access::Write).unwrap()).collect();
    for client in &mut clients {
        assert_eq!(client.tables().unwrap().len(), 1);
    }
}

#[test]
fn a_write_of_a_site_is_not_repeated_in_a_new_session() {
    let directory = tempfile::tempdir().unwrap();
    let path = centre(directory.path());
    let served = Served::file(&path);
    let mut site = open_site(&served.url(), "north").unwrap();
    let plan = plan_of(&mut site);
    let address = served.address;
    drop(served);
    let _served = Served::at(address, server(over(&path), false));
    put(&mut site, &plan, &random_row(&plan, 10)).unwrap_err();
    assert_eq!(read_all(&mut site, &plan), []);
}

#[test]
fn a_node_refuses_sites() {
    let directory = tempfile::tempdir().unwrap();
    let node =
        Node::start(DatabaseOptions::writer(directory.path().join("main.db")), |server| server);
    let error = open_site(node.open().address(), "north").err().unwrap();
    assert!(error.message().contains("central database"), "{error}");
}
