//! `syncline_time_limit()` changes a session's own limit, up to that of schema changes.

use std::time::Duration;

use syncline_engine::{Database, Rights};

use crate::support::engine::{ok, options, run};

const COUNT: &str = "WITH RECURSIVE n (i) AS (VALUES (1) UNION ALL SELECT i + 1 FROM n LIMIT 1000000) SELECT count(*) FROM n";
const TIMEOUT: [&str; 1] = ["STATEMENT_TIMEOUT"];

fn database(dir: &tempfile::TempDir, schema_statement: Duration) -> Database {
    let mut options = options(dir.path());
    options.limits.statement = Duration::from_millis(5);
    options.limits.schema_statement = schema_statement;
    Database::open(options).unwrap()
}

#[test]
fn a_session_that_may_change_the_schema_raises_its_limit_for_reads_and_writes() {
    let dir = tempfile::tempdir().unwrap();
    let database = database(&dir, Duration::from_secs(600));
    let mut session = database.session();
    let backfill = format!("INSERT INTO t {COUNT}");
    ok(&mut session, &["CREATE TABLE t (a)"]);
    assert_eq!(run(&mut session, &[COUNT]), TIMEOUT);
    ok(&mut session, &["SELECT syncline_time_limit('5m')", COUNT]);
    ok(&mut session, &[&backfill]);
    assert_eq!(run(&mut database.session(), &[&backfill]), TIMEOUT, "it is the session's own");

    session.set_rights(Rights::Write);
    assert_eq!(run(&mut session, &[COUNT]), TIMEOUT);
    assert_eq!(run(&mut session, &["SELECT syncline_time_limit('5m')"]), ["AUTH_SCOPE"]);
    session.set_rights(Rights::Schema);
    assert_eq!(run(&mut session, &["SELECT syncline_time_limit('')", COUNT]), TIMEOUT);
}

#[test]
fn the_limit_of_schema_changes_bounds_it() {
    let dir = tempfile::tempdir().unwrap();
    let mut session = database(&dir, Duration::from_millis(10)).session();
    assert_eq!(run(&mut session, &["SELECT syncline_time_limit('5m')", COUNT]), TIMEOUT);
}
