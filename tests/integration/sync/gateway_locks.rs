//! A gateway that serves an application's file in rollback-journal mode never locks the application out.

use std::time::Duration;

use rusqlite::Connection;
use syncline_sync::endpoint::http::{HttpEndpoint, Login};
use syncline_sync::endpoint::sqlite::Access;
use syncline_sync::endpoint::{Endpoint, Range};

use super::gateway::Gateway;
use super::gateway_uploads::plan_of;
use crate::support::PATIENCE;

/// The application's connection, a gateway for its file, and a client that only reads.
fn serve(directory: &tempfile::TempDir, rows: u32) -> (Connection, Gateway, HttpEndpoint) {
    let path = directory.path().join("shop.db");
    let application = Connection::open(&path).unwrap();
    let sql = format!(
        "CREATE TABLE t (id INTEGER PRIMARY KEY, body BLOB);
         WITH RECURSIVE n (i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < {rows})
         INSERT INTO t SELECT i, randomblob(100000) FROM n"
    );
    application.execute_batch(&sql).unwrap();
    let gateway = Gateway::start(&path, &["--read-only"]);
    let client = HttpEndpoint::open(&gateway.url, Access::Read, &Login::default()).unwrap();
    (application, gateway, client)
}

#[test]
fn the_application_writes_while_a_client_holds_a_snapshot() {
    let directory = tempfile::tempdir().unwrap();
    let (application, _gateway, mut client) = serve(&directory, 3);
    let plan = plan_of(&mut client, "t");
    let identities = client.identities().unwrap();
    client.begin().unwrap();
    application.busy_timeout(Duration::ZERO).unwrap();
    application.execute_batch("DELETE FROM t WHERE id = 1").unwrap();
    assert_eq!(client.count(&plan).unwrap(), Some(3));
    assert_eq!(client.identities().unwrap(), identities);
    client.end().unwrap();
    assert_eq!(client.count(&plan).unwrap(), Some(2));
}

/// The table is larger than the sockets' buffers.
#[test]
fn the_application_writes_while_a_client_stalls_in_a_read_without_a_snapshot() {
    let directory = tempfile::tempdir().unwrap();
    let (application, _gateway, mut client) = serve(&directory, 200);
    application.busy_timeout(PATIENCE).unwrap();
    let plan = plan_of(&mut client, "t");
    let mut rows = 0;
    let read = client.read(&plan, &[Range { after: None, upto: None }], &mut |_, _| {
        if rows == 0 {
            application.execute_batch("DELETE FROM t WHERE id = 200").unwrap();
        }
        rows += 1;
        Ok(())
    });
    read.unwrap();
    assert_eq!(rows, 200);
}
