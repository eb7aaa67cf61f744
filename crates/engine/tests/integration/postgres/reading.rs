//! What a reader asks of PostgreSQL, and that its reads ask nothing.

use std::time::Duration;

use syncline_base::change::{Value, ValueRef};
use syncline_engine::{Database, DatabaseOptions, RequestOptions};

use crate::support::engine::{count, ok, select, with_arguments};
use crate::support::on_postgres::{reader_options, writer_options};
use crate::support::postgres::Server;
use crate::support::{engine, expect_soon, retry};

const READS: i64 = 10_000;
/// What may come meanwhile, with or without client reads: the end of a look that was under way.
const OTHERS: usize = 50;

#[test]
fn reads_never_reach_the_server() {
    let Some(server) = Server::get() else { return };
    let (url, dir) = (server.database(), tempfile::tempdir().unwrap());
    let a = Database::open(writer_options(&url, dir.path(), "a")).unwrap();
    ok(&mut a.session(), &["CREATE TABLE t (id INTEGER PRIMARY KEY, v TEXT)"]);
    ok(&mut a.session(), &["INSERT INTO t VALUES (1, 'one'), (2, 'two')"]);
    let never = Duration::from_secs(3600);
    let options = DatabaseOptions {
        check_every: never,
        full_every: never,
        ..reader_options(&server.counted(&url), dir.path(), "b")
    };
    let b = Database::open(options).unwrap();
    let at_first = server.statements();
    assert!(at_first > OTHERS / 10, "its start is counted: {at_first}");
    // On a busy machine, the rest of the reader's start can fall into the first round.
    let later = retry("a round of reads asks the server nothing", || {
        let before = server.statements();
        read_by_statements(&b);
        read_by_handle(&b);
        let after = server.statements();
        if after - before > OTHERS {
            return Err(format!("{} statements for {READS} reads", after - before));
        }
        Ok(after)
    });

    for id in 3..=3 + OTHERS as i64 {
        ok(&mut a.session(), &[&format!("INSERT INTO t VALUES ({id}, 'new')")]);
        expect_soon("it is told", || count(&mut b.session(), "t") == id);
    }
    assert!(server.statements() - later > OTHERS, "what it asks for is counted");
    b.close();
    a.close();
}

fn read_by_statements(b: &Database) {
    let mut session = b.session();
    for read in 0..READS / 2 {
        let program =
            with_arguments("SELECT v FROM t WHERE id = ?", [Value::Integer(read % 2 + 1)]);
        engine::block_on(session.run(program, &RequestOptions::default())).unwrap();
    }
    assert_eq!(select(&mut session, "SELECT v FROM t WHERE id = 2"), [Value::Text("two".into())]);
}

fn read_by_handle(b: &Database) {
    let mut handle = b.reader().unwrap();
    for read in 0..READS / 2 {
        let id = [Value::Integer(read % 2 + 1)];
        let is_there = handle
            .query_row("SELECT v FROM t WHERE id = ?", &id, |row| {
                Ok(matches!(row.get(0)?, ValueRef::Text("one" | "two")))
            })
            .unwrap();
        assert_eq!(is_there, Some(true));
    }
}
