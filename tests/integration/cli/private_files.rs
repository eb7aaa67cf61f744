//! Whatever the caller's umask is, other users cannot read a file with rows that a command creates.

use rusqlite::Connection;

use crate::support::init::Operator;
use crate::support::ports::Ports;

#[test]
fn every_file_that_a_command_creates_is_private() {
    let mut operator = Operator::new();
    let rows = "CREATE TABLE t (id INTEGER PRIMARY KEY); INSERT INTO t VALUES (1)";
    Connection::open(operator.path("source.db")).unwrap().execute_batch(rows).unwrap();
    let ports = Ports::reserve(2);
    let (listen, admin) = (ports.address(0), ports.address(1));
    operator.succeeds("mkdir out");
    operator.serve(&format!(
        "syncline serve --data-dir out/node --listen {listen} --admin-listen {admin}"
    ));
    operator.waits_for(&format!("syncline health http://{listen} --role writer"), "ok");

    operator.succeeds("syncline sync source.db out/synced.db --create");
    operator.succeeds(&format!("syncline import http://{listen} --sqlite source.db"));
    operator.succeeds(&format!("syncline export http://{listen} --to out/exported.db"));
    operator.succeeds(&format!("syncline backup http://{listen} --to out/backup"));
    operator.succeeds("syncline restore out/backup --to out/restored.db");
    assert_eq!(operator.succeeds("find out -mindepth 1 -perm /077"), "");

    // The caller's own program keeps its umask.
    assert_eq!(
        operator.succeeds(&format!("syncline lock http://{listen} job -- sh -c umask")),
        "0000\n"
    );
}
