//! What becomes of a writer and its readers when PostgreSQL stops, takes no writes, fails over, or is
//! reached through something that holds messages back or hands sessions around.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use syncline_engine::{Database, DatabaseOptions, Keep, State, VerifyMode};

use crate::support::cutter::Cutter;
use crate::support::engine::{assert_equal, count, number, ok, run};
use crate::support::on_postgres::{name_in, reader_options, writer_options};
use crate::support::pooler::Pooler;
use crate::support::postgres::Server;
use crate::support::process::Node;
use crate::support::{expect_soon, process};

/// A writer and a reader that reach the server by an address which may come to mean another one.
struct Nodes {
    url: String,
    /// The same, as the nodes reach it.
    through: String,
    cutter: Cutter,
    writer: Database,
    reader: Database,
    dir: tempfile::TempDir,
}

impl Nodes {
    fn over(server: &Server) -> Nodes {
        let (url, dir) = (server.database(), tempfile::tempdir().unwrap());
        let cutter = Cutter::start(server.address());
        let through = url.replace(&server.address().to_string(), &cutter.address.to_string());
        let writer = Database::open(writer_options(&through, dir.path(), "a")).unwrap();
        let reader = Database::open(reader_options(&through, dir.path(), "b")).unwrap();
        ok(&mut writer.session(), &["CREATE TABLE t (id INTEGER PRIMARY KEY)"]);
        Nodes { url, through, cutter, writer, reader, dir }
    }

    fn insert(&self, id: i64) -> Vec<String> {
        run(&mut self.writer.session(), &[&format!("INSERT INTO t VALUES ({id})")])
    }

    /// Writes a row; every refusal on the way says that it may be tried again.
    fn insist(&self, id: i64) {
        expect_soon("it writes", || match &self.insert(id)[..] {
            [] => true,
            [code] if code.starts_with("BACKING_") => false,
            other => panic!("{other:?}"),
        });
    }

    /// Both serve so many rows.
    fn serve(&self, rows: i64) {
        for node in [&self.writer, &self.reader] {
            assert_eq!(count(&mut node.session(), "t"), rows);
        }
    }

    fn end_equal(self, rows: i64) {
        assert_equal(&self.writer, &self.reader);
        self.serve(rows);
        assert!(self.writer.verify(VerifyMode::Report).unwrap().equal);
        self.writer.close();
        self.reader.close();
    }
}

/// While the server is away writes are refused, reads go on, every node reports it; then all goes on by itself.
#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_server_that_stops_is_waited_for() {
    let Some(server) = Server::own() else { return };
    let nodes = Nodes::over(&server);
    for (id, how) in (1..).zip(["stop", "crash", "stop"]) {
        nodes.insist(id);
        assert_equal(&nodes.writer, &nodes.reader);
        server.order(how);
        for _ in 0..3 {
            assert_eq!(nodes.insert(100), ["BACKING_UNAVAILABLE"]);
        }
        assert_eq!(nodes.writer.status().state, State::Stale);
        expect_soon("the reader says so, too", || nodes.reader.status().state == State::Stale);
        nodes.serve(id);
        server.order("start");
        expect_soon("both notice", || {
            [&nodes.writer, &nodes.reader].iter().all(|node| node.status().state == State::Ok)
        });
    }
    nodes.end_equal(3);
}

/// Makes commits wait for a standby that never connects, or ends that.
fn require_standby(server: &Server, name: &str) {
    configure(server, "synchronous_standby_names", name);
}

fn configure(server: &Server, setting: &str, value: &str) {
    server.sql("postgres", &format!("ALTER SYSTEM SET {setting} = '{value}'"));
    server.sql("postgres", "SELECT pg_reload_conf()");
    let shown = || server.sql("postgres", &format!("SHOW {setting}"));
    expect_soon("the setting is loaded", || shown().trim() == value);
}

/// A job against long queries cancels the wait. PostgreSQL then reports success, with only a warning.
#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_cancelled_wait_for_the_standby_is_not_acknowledged() {
    const CANCEL: &str =
        "SELECT count(pg_cancel_backend(pid)) FROM pg_stat_activity WHERE wait_event = 'SyncRep'";
    let Some(server) = Server::own() else { return };
    let nodes = Nodes::over(&server);
    require_standby(&server, "absent");
    std::thread::scope(|scope| {
        let cancel_until_done = |client: &std::thread::ScopedJoinHandle<'_, _>| {
            let mut cancelled = false;
            while !client.is_finished() {
                cancelled |= server.sql("postgres", CANCEL).trim() != "0";
            }
            cancelled
        };
        // The server's checkpointer turns the waits on, a moment after new sessions show the setting.
        expect_soon("a commit waits", || {
            let other = scope
                .spawn(|| vec![server.sql("postgres", "CREATE TABLE other (); DROP TABLE other")]);
            cancel_until_done(&other)
        });
        let client = scope.spawn(|| nodes.insert(1));
        cancel_until_done(&client);
        assert_eq!(client.join().unwrap(), ["OUTCOME_UNKNOWN"]);
    });
    require_standby(&server, "");
    expect_soon("it writes", || nodes.insert(2).is_empty());
    let rows = server.sql(name_in(&nodes.url), "SELECT count(*) FROM t");
    nodes.end_equal(rows.trim().parse().unwrap());
}

/// The server's process is busy with our COMMIT, but makes no progress.
#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn the_wait_for_an_absent_standby_ends() {
    let Some(server) = Server::own() else { return };
    let nodes = Nodes::with_lease(&server, Duration::from_secs(2));
    require_standby(&server, "absent");
    expect_soon("it is reported", || {
        nodes.writer.status().state != State::Ok || is_failing(&nodes.writer)
    });
    require_standby(&server, "");
    expect_soon("it writes", || nodes.insert(1).is_empty());
    nodes.end_equal(1);
}

fn is_failing(writer: &Database) -> bool {
    writer.verdict().findings.iter().any(|finding| finding.code == "writes-failing")
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_server_that_refuses_new_sessions_for_its_settings_is_a_finding() {
    let Some(server) = Server::own() else { return };
    let (url, dir) = (server.database(), tempfile::tempdir().unwrap());
    let options =
        DatabaseOptions { lease: Duration::from_secs(2), ..writer_options(&url, dir.path(), "a") };
    let writer = Database::open(options).unwrap();
    configure(&server, "synchronous_commit", "off");
    let others = "backend_type = 'client backend' AND pid <> pg_backend_pid()";
    server.sql(
        "postgres",
        &format!("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE {others}"),
    );
    expect_soon("it is reported", || is_failing(&writer));
    configure(&server, "synchronous_commit", "on");
    expect_soon("it ends", || !is_failing(&writer));
    writer.close();
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_flush_that_the_server_refuses_is_a_finding() {
    let Some(server) = Server::get() else { return };
    let (url, dir) = (server.database(), tempfile::tempdir().unwrap());
    let options = DatabaseOptions {
        lease: Duration::from_secs(2),
        acknowledge: "memory".parse().unwrap(),
        ..writer_options(&url, dir.path(), "a")
    };
    let writer = Database::open(options).unwrap();
    let sql = |sql: &str| server.sql(name_in(&url), sql);
    ok(&mut writer.session(), &["CREATE TABLE t (id INTEGER PRIMARY KEY)"]);
    expect_soon("it is flushed", || sql("SELECT to_regclass('t')").trim() == "t");
    sql("INSERT INTO t VALUES (1)");
    ok(&mut writer.session(), &["INSERT INTO t VALUES (1)"]);
    expect_soon("it is reported", || is_failing(&writer));
    sql("DELETE FROM t");
    expect_soon("it ends", || !is_failing(&writer));
    assert_eq!(sql("SELECT count(*) FROM t").trim(), "1");
    writer.close();
}

/// A reload changes the setting in open sessions too. A deferred trigger sees the value that the COMMIT uses.
#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn synchronous_commit_stays_on_and_may_become_stronger() {
    let Some(server) = Server::own() else { return };
    let nodes = Nodes::over(&server);
    let sql = |sql: &str| server.sql(name_in(&nodes.url), sql);
    sql("CREATE TABLE seen (value text); \
         CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql AS \
             $$ BEGIN INSERT INTO seen VALUES (current_setting('synchronous_commit')); RETURN NULL; END $$; \
         CREATE CONSTRAINT TRIGGER note AFTER UPDATE ON _syncline_position INITIALLY DEFERRED \
             FOR EACH ROW EXECUTE FUNCTION note()");
    for (id, (set, used)) in (1..).zip([("off", "on"), ("remote_apply", "remote_apply")]) {
        configure(&server, "synchronous_commit", set);
        sql("TRUNCATE seen");
        assert_eq!(nodes.insert(id), [""; 0]);
        assert_eq!(sql("SELECT DISTINCT value FROM seen").trim(), used);
    }
    nodes.end_equal(2);
}

/// `status` and `/ready` said that all was well for seconds, until the next renewal of the lease or the next look:
/// the connections that the server closed tell at once.
#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_server_that_goes_away_is_missed_at_once() {
    let Some(server) = Server::own() else { return };
    let (url, dir) = (server.database(), tempfile::tempdir().unwrap());
    let seldom = Duration::from_secs(600);
    let slowly = |options| DatabaseOptions { lease: seldom, check_every: seldom, ..options };
    let writer = Database::open(slowly(writer_options(&url, dir.path(), "a"))).unwrap();
    let reader = Database::open(slowly(reader_options(&url, dir.path(), "b"))).unwrap();
    ok(&mut writer.session(), &["CREATE TABLE t (id INTEGER PRIMARY KEY)"]);
    for _ in 0..2 {
        expect_soon("it listens", || writer.position() == reader.position());
        server.order("stop");
        for node in [&writer, &reader] {
            expect_soon("it is told", || node.status().state == State::Stale);
        }
        assert!(!writer.status().is_usable && reader.status().is_usable);
        server.order("start");
        for node in [&writer, &reader] {
            expect_soon("it is back", || node.status().state == State::Ok);
        }
        ok(&mut writer.session(), &["INSERT INTO t DEFAULT VALUES"]);
    }
    [writer, reader].iter().for_each(Database::close);
}

/// Machines that start together start in any order: a node that is first waits, and can be asked meanwhile.
#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_server_that_starts_later_is_waited_for() {
    let Some(server) = Server::own() else { return };
    let (url, dir) = (server.database(), tempfile::tempdir().unwrap());
    let node = |name, role| {
        let database = format!("role = \"{role}\"\nbacking = \"{url}\"\nworking_copy = \"memory\"");
        Node::new(dir.path(), name, &database)
    };
    let mut nodes = [node("a", "writer"), node("b", "reader")];
    server.order("stop");
    nodes.iter_mut().for_each(Node::start);
    for node in &nodes {
        let status = |path| process::request(node.listen, "GET", path, "").map(|(code, _)| code);
        expect_soon("it lives", || status("/health") == Ok(200));
        assert_eq!(status("/ready"), Ok(503));
    }
    server.order("start");
    nodes.iter_mut().for_each(Node::wait_ready);
    let writer = nodes[0].listen;
    process::execute(writer, "CREATE TABLE t (id INTEGER PRIMARY KEY)", &[]).unwrap();
    let there = || process::execute(nodes[1].listen, "SELECT id FROM t", &[]).is_ok();
    expect_soon("the reader follows", there);
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_server_that_takes_no_writes_is_waited_for() {
    let Some(server) = Server::own() else { return };
    let nodes = Nodes::over(&server);
    nodes.insist(1);
    let read_only = |to: &str| {
        server.sql("postgres", &format!("ALTER SYSTEM SET default_transaction_read_only = {to}"));
        server.sql("postgres", "SELECT pg_reload_conf()");
    };
    read_only("on");
    let mut rows = 1;
    expect_soon("it refuses", || match &nodes.insert(rows + 1)[..] {
        [] => (rows += 1, false).1,
        [code] => code == "BACKING_READ_ONLY",
        other => panic!("{other:?}"),
    });
    assert_eq!(nodes.insert(100), ["BACKING_READ_ONLY"], "also over another connection");
    assert_equal(&nodes.writer, &nodes.reader);
    nodes.serve(rows);
    let late = Database::open(reader_options(&nodes.url, nodes.dir.path(), "late")).unwrap();
    assert_eq!(count(&mut late.session(), "t"), rows, "a reader needs no writes");
    late.close();
    read_only("off");
    nodes.insist(100);
    nodes.end_equal(rows + 1);
}

/// The address leads to a standby that has everything: no more than a connection that was lost.
#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_standby_that_has_all_takes_over_silently() {
    let Some(primary) = Server::own() else { return };
    let nodes = Nodes::over(&primary);
    nodes.insist(1);
    let standby = primary.standby();
    nodes.insist(2);
    caught_up(&standby, &nodes.url, 2);
    primary.order("stop");
    fail_over(&nodes.cutter, &standby);
    nodes.insist(3);
    assert_eq!(nodes.writer.status().state, State::Ok);
    assert_eq!(standby.sql(name_in(&nodes.url), "SELECT count(*) FROM t").trim(), "3");
    nodes.end_equal(3);
}

/// The standby lacks the last acknowledged commits, which counts as a restore. No node continues by guessing.
#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_standby_without_the_last_commits_is_a_restore() {
    for keep in [Keep::Backing, Keep::Node] {
        let Some(primary) = Server::own() else { return };
        let nodes = Nodes::over(&primary);
        nodes.insist(1);
        let standby = primary.standby();
        caught_up(&standby, &nodes.url, 1);
        standby.sql("postgres", "ALTER SYSTEM SET primary_conninfo = ''");
        standby.sql("postgres", "SELECT pg_reload_conf()");
        expect_soon("it follows no more", || {
            standby.sql("postgres", "SELECT count(*) FROM pg_stat_wal_receiver").trim() == "0"
        });
        nodes.insist(2);
        nodes.insist(3);
        assert_equal(&nodes.writer, &nodes.reader);
        primary.order("crash");
        fail_over(&nodes.cutter, &standby);
        expect_soon("it stops writing", || match &nodes.insert(4)[..] {
            [code] if code == "RESTORED" => true,
            [code] if code.starts_with("BACKING_") => false,
            other => panic!("{other:?}"),
        });
        assert_eq!(nodes.writer.status().state, State::Restored);
        assert_eq!(count(&mut nodes.writer.session(), "t"), 3, "reads go on");
        nodes.writer.resolve(keep).unwrap();
        let kept = if keep == Keep::Backing { 1 } else { 3 };
        nodes.insist(9);
        assert_equal(&nodes.writer, &nodes.reader);
        if keep == Keep::Backing {
            assert_eq!(nodes.writer.status().held, 2, "what was acknowledged and is gone is held");
            assert_eq!(nodes.reader.status().held, 2);
        }
        nodes.end_equal(kept + 1);
    }
}

/// Ends the session during the COMMIT of every insert into `t`.
const BREAK_COMMITS: &str = "CREATE FUNCTION end_session() RETURNS trigger LANGUAGE plpgsql AS \
    'BEGIN PERFORM pg_terminate_backend(pg_backend_pid()), pg_sleep(60); RETURN NULL; END'; \
    CREATE CONSTRAINT TRIGGER end_session AFTER INSERT ON t INITIALLY DEFERRED \
    FOR EACH ROW EXECUTE FUNCTION end_session()";

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_failover_during_a_commit_does_not_hide_lost_commits() {
    for (keep, is_away_at_first, rows, held) in
        [(Keep::Node, false, "1\n2\n5\n", 0), (Keep::Backing, true, "1\n5\n", 1)]
    {
        let Some(primary) = Server::own() else { return };
        let mut nodes = Nodes::over(&primary);
        // The writer must notice the loss without a reader's report, and remember it without a periodic mark.
        nodes.reader.close();
        let restart = |nodes: &mut Nodes| {
            nodes.writer.close();
            let seldom = Duration::from_secs(600);
            let options = writer_options(&nodes.through, nodes.dir.path(), "a");
            let options = DatabaseOptions { lease: seldom, mark_every: seldom, ..options };
            nodes.writer = Database::open(options).unwrap();
        };
        restart(&mut nodes);
        nodes.insist(1);
        let standby = primary.standby();
        caught_up(&standby, &nodes.url, 1);
        // The writer's open connection still leads to the old primary.
        fail_over(&nodes.cutter, &standby);
        nodes.insist(2);
        primary.sql(name_in(&nodes.url), BREAK_COMMITS);
        nodes.cutter.close(is_away_at_first);
        assert_eq!(nodes.insert(3), ["OUTCOME_UNKNOWN"]);
        nodes.cutter.close(false);
        assert_eq!(nodes.insert(4), ["RESTORED"]);
        assert_eq!(count(&mut nodes.writer.session(), "t"), 2);

        restart(&mut nodes);
        assert_eq!(nodes.writer.status().state, State::Restored);
        nodes.writer.resolve(keep).unwrap();
        nodes.insist(5);
        assert_eq!(standby.sql(name_in(&nodes.url), "SELECT id FROM t ORDER BY id"), rows);
        assert_eq!(nodes.writer.status().held, held);
        nodes.writer.close();
    }
}

/// The standby has been in recovery until now; from here on the address is its own.
fn fail_over(cutter: &Cutter, standby: &Server) {
    standby.sql("postgres", "SELECT pg_promote()");
    cutter.lead_to(standby.address());
}

fn caught_up(standby: &Server, url: &str, rows: i64) {
    let table = "SELECT count(to_regclass('t'))";
    expect_soon("it has the table", || standby.sql(name_in(url), table).trim() == "1");
    expect_soon("the standby has it", || {
        standby.sql(name_in(url), "SELECT count(*) FROM t").trim() == rows.to_string()
    });
}

/// Otherwise the silent server could be a slow primary, and the next one a standby that lags.
#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_silent_server_is_not_skipped_if_the_url_accepts_a_standby() {
    let Some(server) = Server::get() else { return };
    let (url, dir) = (server.database(), tempfile::tempdir().unwrap());
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let hosts = format!("{},{}", silent.local_addr().unwrap(), server.address());
    let both = url.replace(&server.address().to_string(), &hosts);
    let any = format!("{both}?target_session_attrs=any");
    let error = Database::open(writer_options(&any, dir.path(), "a")).err().unwrap();
    assert_eq!(error.code(), "BACKING_UNAVAILABLE");
    let a = Database::open(writer_options(&both, dir.path(), "a")).unwrap();
    ok(&mut a.session(), &["CREATE TABLE t (id INTEGER PRIMARY KEY)", "INSERT INTO t VALUES (1)"]);
    assert_eq!(server.sql(name_in(&url), "SELECT id FROM t"), "1\n");
    a.close();
}

/// A URL that names several servers reaches the one that takes writes.
#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn of_several_servers_the_primary_is_found() {
    let Some(primary) = Server::own() else { return };
    let (url, dir) = (primary.database(), tempfile::tempdir().unwrap());
    let standby = primary.standby();
    let hosts = format!("{},{}", standby.address(), primary.address());
    let both = url.replace(&primary.address().to_string(), &hosts);
    let any = format!("{both}?target_session_attrs=any");
    let error = Database::open(writer_options(&any, dir.path(), "a")).err().unwrap();
    assert_eq!(error.code(), "BACKING_READ_ONLY");
    assert!(error.hint_text().contains("target_session_attrs"), "{error}");
    let a = Database::open(writer_options(&both, dir.path(), "a")).unwrap();
    ok(&mut a.session(), &["CREATE TABLE t (id INTEGER PRIMARY KEY)"]);
    caught_up(&standby, &url, 0);
    primary.order("crash");
    standby.sql("postgres", "SELECT pg_promote()");
    expect_soon("it writes to the other", || {
        run(&mut a.session(), &["INSERT INTO t VALUES (1)"]).is_empty()
    });
    assert_eq!(standby.sql(name_in(&url), "SELECT id FROM t"), "1\n");
    a.close();
}

/// A writer is stopped in the middle of a commit, with the row of the position locked or not. Another one
/// takes over, and what the first had on its way arrives late: it must change nothing that the second one
/// stands on.
#[test]
#[ignore = "it searches a whole conversation for the COMMIT: ./test --ci"]
fn a_writer_that_is_stopped_anywhere_is_overtaken() {
    let Some(server) = Server::get() else { return };
    let (mut end, mut early, mut late) = (0, 0, 0);
    while let Some(there) = stopped_at(server, end) {
        early += 1 - there;
        late += there;
        end += 7;
    }
    // The last messages are the COMMIT and its answer. Messages of another conversation shift the count, so the search
    // goes back until it has found them, and begins again if it has missed them.
    for back in (1..=end).cycle().take(3 * end as usize) {
        if back > 7 && late > 0 {
            break;
        }
        late += stopped_at(server, end - back).unwrap_or(0);
    }
    assert!(early > 3 && late > 0, "stopped before the commit {early}, after it {late}");
}

/// Stops a write of row 2 after so many messages; whether the row is there. None if it was done by then.
fn stopped_at(server: &Server, messages: u64) -> Option<i64> {
    // Renewing the lease is a conversation, too: it would take the stop that is meant for the write.
    let nodes = Nodes::with_lease(server, Duration::from_secs(60));
    nodes.insist(1);
    nodes.cutter.hold_after(messages);
    let stopped = std::thread::scope(|scope| {
        let write = scope.spawn(|| nodes.insert(2));
        let waits = || nodes.cutter.is_holding() || write.is_finished();
        expect_soon("it is stopped, or done", waits);
        if write.is_finished() {
            assert_eq!(write.join().unwrap(), [""; 0]);
            nodes.cutter.let_pass();
            return None;
        }
        let options = writer_options(&nodes.url, nodes.dir.path(), "c");
        let lease = Duration::from_secs(4);
        let options = DatabaseOptions { take_over: true, lease, ..options };
        let second = Database::open(options).unwrap();
        let there = number(&mut second.session(), "SELECT count(*) FROM t WHERE id = 2");
        ok(&mut second.session(), &["INSERT INTO t VALUES (3)"]);
        nodes.cutter.let_pass();
        Some((second, there, write.join().unwrap()))
    });
    let (second, there, answer) = stopped?;
    let is_true = match answer.first().map(String::as_str) {
        None => there == 1,
        Some("FENCED" | "BACKING_UNAVAILABLE") => there == 0,
        Some(code) => code == "OUTCOME_UNKNOWN",
    };
    assert!(is_true, "message {messages}: {answer:?}, {there}");
    expect_soon("it knows", || nodes.insert(4) == ["FENCED"]);
    let rows = server.sql(name_in(&nodes.url), "SELECT count(*) FROM t");
    assert_eq!(rows.trim(), (2 + there).to_string(), "message {messages}");
    ok(&mut second.session(), &["INSERT INTO t VALUES (5)"]);
    assert_equal(&second, &nodes.reader);
    assert!(second.verify(VerifyMode::Report).unwrap().equal);
    [&second, &nodes.reader, &nodes.writer].iter().for_each(|node| node.close());
    Some(there)
}

impl Nodes {
    fn with_lease(server: &Server, lease: Duration) -> Nodes {
        let nodes = Nodes::over(server);
        nodes.writer.close();
        let options = writer_options(&nodes.through, nodes.dir.path(), "a");
        let writer = Database::open(DatabaseOptions { lease, ..options }).unwrap();
        Nodes { writer, ..nodes }
    }
}

fn through(url: &str, from: SocketAddr, to: SocketAddr) -> String {
    url.replace(&from.to_string(), &to.to_string())
}

/// A pooler that keeps a session for each connection is as good as none.
#[test]
fn a_pooler_of_sessions_changes_nothing() {
    let Some(server) = Server::get() else { return };
    let Some(pooler) = Pooler::start(server.address(), "session") else { return };
    let (url, dir) = (server.database(), tempfile::tempdir().unwrap());
    let through = through(&url, server.address(), pooler.address);
    let a = Database::open(writer_options(&through, dir.path(), "a")).unwrap();
    let b = Database::open(reader_options(&through, dir.path(), "b")).unwrap();
    ok(&mut a.session(), &["CREATE TABLE t (id INTEGER PRIMARY KEY)"]);
    for id in 0..20 {
        ok(&mut a.session(), &[&format!("INSERT INTO t VALUES ({id})")]);
    }
    assert_equal(&a, &b);
    assert!(a.verify(VerifyMode::Report).unwrap().equal);
    a.close();
    b.close();
}

/// One that gives each transaction any session is refused before anything is set: time limits above all would hold for
/// another client.
#[test]
fn a_pooler_of_transactions_is_refused() {
    let Some(server) = Server::get() else { return };
    let (url, dir) = (server.database(), tempfile::tempdir().unwrap());
    let direct = Database::open(writer_options(&url, dir.path(), "a")).unwrap();
    ok(&mut direct.session(), &["CREATE TABLE t (id INTEGER PRIMARY KEY)"]);
    direct.close();
    let database = name_in(&url);
    for (is_round_robin, other_clients) in [(true, 0), (false, 0), (true, 3), (false, 3)] {
        let Some(pooler) = Pooler::filled(server.address(), database, is_round_robin) else {
            return;
        };
        let enough = AtomicBool::new(false);
        let refusal = std::thread::scope(|scope| {
            for _ in 0..other_clients {
                scope.spawn(|| {
                    while !enough.load(Ordering::Relaxed) {
                        server.sql_by(pooler.address, database, "SELECT pg_sleep(0.01)");
                    }
                });
            }
            let opened = Database::open(writer_options(&pooler.url(database), dir.path(), "a"));
            enough.store(true, Ordering::Relaxed);
            opened.err()
        });
        assert_eq!(refusal.expect("it is refused").code(), "BACKING_POOLED");
        assert_eq!(pooler.leftovers(database), BTreeSet::new());
    }
    let direct = Database::open(writer_options(&url, dir.path(), "a")).unwrap();
    assert!(direct.verify(VerifyMode::Report).unwrap().equal);
    direct.close();
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_new_password_in_the_file_of_the_url_needs_no_restart() {
    let Some(server) = Server::own() else { return };
    let url = server.database();
    server.sql("postgres", "CREATE ROLE app LOGIN SUPERUSER PASSWORD 'first'");
    let rules = server.sql("postgres", "SHOW hba_file");
    let only_by_password = "local all all trust\nhost all all 127.0.0.1/32 scram-sha-256\n";
    std::fs::write(rules.trim(), only_by_password).unwrap();
    server.sql("postgres", "SELECT pg_reload_conf()");
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("url");
    let with_login = |login: &str| url.replace("postgres@", &format!("{login}@"));
    std::fs::write(&file, with_login("app:first")).unwrap();
    let mut node = Node::new(dir.path(), "a", &format!("backing_file = {file:?}"));
    node.start();
    node.wait_ready();
    process::execute(node.listen, "CREATE TABLE t (id INTEGER PRIMARY KEY)", &[]).unwrap();
    let writes = || process::execute(node.listen, "INSERT INTO t VALUES (NULL)", &[]).is_ok();
    let end_sessions = || {
        let sql = "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = 'app'";
        server.sql("postgres", sql);
    };

    server.sql("postgres", "ALTER ROLE app PASSWORD 'second'");
    end_sessions();
    expect_soon("the old password fails", || !writes());
    std::fs::write(&file, with_login("app:second")).unwrap();
    expect_soon("the new one is used", writes);

    std::fs::write(&file, with_login("app:second") + "_other").unwrap();
    expect_soon("another database is refused", || node.logged().contains("names another database"));
    end_sessions();
    expect_soon("the first one stays", writes);
}
