//! A commit may take any time while both ends work on it. A writer that falls silent loses its transaction and its lease.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread;
use std::time::Duration;

use syncline_engine::{Database, DatabaseOptions};

use crate::support::engine::{assert_equal, count, ok, run};
use crate::support::on_postgres::{name_in, reader_options, writer_options};
use crate::support::postgres::Server;
use crate::support::process::{self, Node};
use crate::support::thin_line::{Noticed, ThinLine};
use crate::support::{retry, wait_until};

const LEASE: Duration = Duration::from_secs(4);
const TABLE: &str = "CREATE TABLE t (id INTEGER PRIMARY KEY, n INTEGER, image BLOB)";
const INSERT: &str = "INSERT INTO t (n) VALUES (1)";
/// Enough rows for a COPY, which takes seconds on a thin line.
const INSERT_MANY: &str = "WITH RECURSIVE g(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM g WHERE n < 1000) \
    INSERT INTO t (image) SELECT randomblob(200) FROM g";

/// Functions that keep the server busy until the test opens the gate.
const GATE: &str = "CREATE SEQUENCE gate; \
    CREATE FUNCTION slow(n bigint) RETURNS bigint IMMUTABLE LANGUAGE plpgsql AS \
        'BEGIN WHILE NOT is_called FROM public.gate LOOP PERFORM pg_sleep(0.05); END LOOP; RETURN n; END'; \
    CREATE FUNCTION slow_row() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN PERFORM slow(0); RETURN NULL; END'; \
    CREATE FUNCTION slow_step() RETURNS event_trigger LANGUAGE plpgsql AS 'BEGIN PERFORM slow(0); END'";
const OPEN_GATE: &str = "SELECT nextval('gate')";
const SLOW_INDEX: &str = "CREATE INDEX ON t (slow(n))";
const AT_GATE: &str = "wait_event = 'PgSleep'";
const IN_COPY: &str = "query LIKE 'COPY % FROM STDIN%' AND state = 'active'";

struct Scene {
    server: &'static Server,
    url: String,
    dir: tempfile::TempDir,
}

impl Scene {
    fn new() -> Option<Scene> {
        let server = Server::get()?;
        let scene = Scene { server, url: server.database(), dir: tempfile::tempdir().unwrap() };
        scene.sql(GATE);
        Some(scene)
    }

    fn sql(&self, sql: &str) -> String {
        self.server.sql(name_in(&self.url), sql).trim().to_owned()
    }

    fn has_session(&self, condition: &str) -> bool {
        let sessions = "pg_stat_activity WHERE datname = current_database()";
        self.sql(&format!("SELECT EXISTS (SELECT FROM {sessions} AND {condition})")) == "t"
    }

    fn writer(&self, url: &str) -> Database {
        let options = DatabaseOptions { lease: LEASE, ..writer_options(url, self.dir.path(), "a") };
        let writer = Database::open(options).unwrap();
        ok(&mut writer.session(), &[TABLE]);
        writer
    }

    /// A writer that can be frozen. Its successor must recognize its sessions under another application name.
    fn writer_process(&self, url: &str) -> Node {
        let database = format!(
            "backing = \"{url}?application_name=a\"\nworking_copy = \"memory\"\nlease = \"{LEASE:?}\""
        );
        let mut writer = Node::new(self.dir.path(), "a", &database);
        writer.start();
        writer.wait_ready();
        process::execute(writer.listen, TABLE, &[]).unwrap();
        writer
    }

    fn reader(&self) -> Database {
        let options = reader_options(&self.url, self.dir.path(), "b");
        Database::open(DatabaseOptions { lease: LEASE, ..options }).unwrap()
    }

    /// A link to the server, and the URL that leads over it.
    fn line(&self) -> (Arc<ThinLine>, String) {
        let line = ThinLine::to(self.server.address());
        let address = format!("127.0.0.1:{}", line.port);
        (line, self.url.replace(&self.server.address().to_string(), &address))
    }

    /// Promotes a reader as soon as the lease allows it. Nothing of the old writer's commit may be there.
    fn succeed_writer(&self) {
        let reader = self.reader();
        retry("it takes over", || reader.promote(false).map_err(|error| error.to_string()));
        self.sql(OPEN_GATE);
        ok(&mut reader.session(), &["INSERT INTO t (n) VALUES (2)"]);
        assert_eq!(self.sql("SELECT n FROM t"), "2");
        reader.close();
    }
}

/// Sends a write, and freezes the writer once one of its sessions meets the condition.
fn freeze_during(scene: &Scene, writer: &Node, sql: &str, condition: &str) -> std::net::TcpStream {
    let body = serde_json::json!({"requests": [{"type": "execute", "stmt": {"sql": sql}}]});
    let request = process::ask(writer.listen, "POST", "/v2/pipeline", &body.to_string()).unwrap();
    wait_until("the commit is under way", || scene.has_session(condition));
    writer.signal(libc::SIGSTOP);
    request
}

/// The server works on `write` until the lease in the position row has long expired.
fn outlasts_the_lease(obstacle: &str, write: &str) {
    let Some(scene) = Scene::new() else { return };
    let (writer, reader) = (scene.writer(&scene.url), scene.reader());
    scene.sql(obstacle);
    let has_expired = "SELECT lease / 1e6 + 1 < extract(epoch FROM now()) FROM _syncline_position";
    let (promotion, errors) = thread::scope(|scope| {
        let client = scope.spawn(|| run(&mut writer.session(), &[write]));
        wait_until("it takes long", || client.is_finished() || scene.sql(has_expired) == "t");
        let promotion = reader.promote(false).map_err(|error| error.code());
        scene.sql(OPEN_GATE);
        (promotion, client.join().unwrap())
    });
    assert_eq!(errors, [""; 0]);
    assert_eq!(promotion, Err("HOLDER_ALIVE"));
    assert_equal(&writer, &reader);
    [writer, reader].iter().for_each(Database::close);
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_slow_index_costs_neither_the_commit_nor_the_lease() {
    outlasts_the_lease(SLOW_INDEX, INSERT);
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_slow_schema_step_costs_neither_the_commit_nor_the_lease() {
    let trigger = "CREATE EVENT TRIGGER slow ON ddl_command_start EXECUTE FUNCTION slow_step()";
    outlasts_the_lease(trigger, "ALTER TABLE t ADD COLUMN more TEXT");
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_slow_commit_statement_costs_neither_the_commit_nor_the_lease() {
    let trigger = "CREATE CONSTRAINT TRIGGER slow AFTER UPDATE OF version ON _syncline_position \
        INITIALLY DEFERRED FOR EACH ROW WHEN (old.version <> new.version) EXECUTE FUNCTION slow_row()";
    outlasts_the_lease(trigger, INSERT);
}

/// Each message with the value takes longer than either end waits for a silent peer.
#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_large_value_crosses_a_slow_link() {
    let Some(scene) = Scene::new() else { return };
    let (line, url) = scene.line();
    let writer = scene.writer(&url);
    line.is_thin.store(true, Ordering::SeqCst);
    ok(&mut writer.session(), &["INSERT INTO t (image) VALUES (randomblob(130000))"]);
    line.is_thin.store(false, Ordering::SeqCst);
    assert_eq!(scene.sql("SELECT length(image) FROM t"), "130000");
    writer.close();
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_writer_that_freezes_while_the_server_works_loses_its_lease() {
    let Some(scene) = Scene::new() else { return };
    let writer = scene.writer_process(&scene.url);
    scene.sql(SLOW_INDEX);
    let _request = freeze_during(&scene, &writer, INSERT, AT_GATE);
    scene.succeed_writer();
}

/// Its locks must go even if no other node takes over.
#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_writer_that_freezes_between_statements_loses_its_transaction() {
    let Some(scene) = Scene::new() else { return };
    let writer = scene.writer_process(&scene.url);
    scene.sql(SLOW_INDEX);
    let _request = freeze_during(&scene, &writer, INSERT, AT_GATE);
    scene.sql(OPEN_GATE);
    wait_until("the server ends it", || !scene.has_session("backend_xid IS NOT NULL"));
    scene.succeed_writer();
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_writer_that_freezes_in_a_copy_loses_its_lease() {
    let Some(scene) = Scene::new() else { return };
    let (line, url) = scene.line();
    let writer = scene.writer_process(&url);
    line.is_thin.store(true, Ordering::SeqCst);
    let _request = freeze_during(&scene, &writer, INSERT_MANY, IN_COPY);
    line.break_connections(Noticed::ByClientOnly);
    scene.succeed_writer();
}

/// The server waits for the rest of the rows, with the position row locked.
#[test]
fn a_writer_that_is_cut_off_in_a_copy_ends_its_old_session() {
    let Some(scene) = Scene::new() else { return };
    let (line, url) = scene.line();
    let writer = scene.writer(&url);
    line.is_thin.store(true, Ordering::SeqCst);
    thread::scope(|scope| {
        let client = scope.spawn(|| run(&mut writer.session(), &[INSERT_MANY]));
        wait_until("it copies", || scene.has_session(IN_COPY));
        line.break_connections(Noticed::ByClientOnly);
        line.is_thin.store(false, Ordering::SeqCst);
        assert_eq!(client.join().unwrap(), ["BACKING_UNAVAILABLE"]);
    });
    wait_until("it writes", || run(&mut writer.session(), &[INSERT]).is_empty());
    assert_eq!(count(&mut writer.session(), "t"), 1);
    assert_eq!(scene.sql("SELECT count(*) FROM t"), "1");
    writer.close();
}
