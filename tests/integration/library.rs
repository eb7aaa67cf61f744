//! Each row of the table on the library's first page, as a user writes it. Nothing here may name an inner crate.

use std::path::Path;
use std::sync::atomic::AtomicBool;
use std::time::{Duration, Instant};

use syncline::acknowledge::Level;
use syncline::api::Server;
use syncline::change::{BodyReader, Change, Decoder, Op, Position, Value};
use syncline::client::{Client, Endpoint};
use syncline::endpoint::chunk::Difference;
use syncline::endpoint::open::open;
use syncline::endpoint::sqlite::Access;
use syncline::engine::{
    BackupOptions, Coordinator, Database, DatabaseOptions, Finding, Grade, LockOutcome, Outcome,
    Program, RequestOptions, Role, SnapshotItem, State, Statement, StepOutcome, TransactionPart,
};
use syncline::error::{Error, Kind, Result};
use syncline::sync::{DiffOptions, SyncOptions, diff, sync_once};
use tokio::net::TcpListener;
use tokio::sync::oneshot;

const PATIENCE: Duration = Duration::from_secs(60);
const CREATE: &str = "CREATE TABLE notes (id INTEGER PRIMARY KEY, text TEXT)";
const INSERT: &str = "INSERT INTO notes (text) VALUES ('first')";

fn first() -> Value {
    Value::Text("first".into())
}

/// A statement's error, whether it has failed the call or only its step.
fn error_of(result: Result<Outcome>) -> Option<Error> {
    match result {
        Err(error) => Some(error),
        Ok(outcome) => outcome.steps.into_iter().find_map(|step| match step {
            StepOutcome::Failed(error) => Some(error),
            _ => None,
        }),
    }
}

async fn write(database: &Database, sql: &str) -> Position {
    let mut session = database.session();
    let error = error_of(session.sequence(sql, &RequestOptions::default()).await);
    assert!(error.is_none(), "{error:?}");
    session.receipt().unwrap()
}

async fn writer_with_table(folder: &Path, name: &str) -> Database {
    let options = DatabaseOptions::writer(folder.join(format!("{name}.db")));
    let database = Database::open(DatabaseOptions { name: name.into(), ..options }).unwrap();
    write(&database, CREATE).await;
    database
}

fn texts(database: &Database) -> Vec<Value> {
    let mut texts = Vec::new();
    let mut reader = database.reader().unwrap();
    let read = reader.query("SELECT text FROM notes", &[], |row| {
        texts.push(row.get(0)?.to_owned());
        Ok(())
    });
    read.unwrap();
    texts
}

async fn close(databases: Vec<Database>) {
    tokio::task::spawn_blocking(move || databases.iter().for_each(Database::close)).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reader_shows_a_write_and_refuses_its_own() {
    let folder = tempfile::tempdir().unwrap();
    let writer = writer_with_table(folder.path(), "main").await;
    let reader = Database::open(DatabaseOptions {
        node: "b".into(),
        check_every: Duration::from_millis(10),
        ..DatabaseOptions::reader(folder.path().join("main.db"), folder.path().join("b"))
    })
    .unwrap();

    let defaults = RequestOptions::default();
    let mut session = writer.session();
    session.sequence("BEGIN IMMEDIATE", &defaults).await.unwrap();
    assert!(!session.is_autocommit());
    let insert = Statement::new("INSERT INTO notes (text) VALUES (?) RETURNING id", [first()]);
    let inserted = session.run(Program::single(insert), &defaults).await.unwrap();
    let [StepOutcome::Done(result)] = &inserted.steps[..] else { panic!("{inserted:?}") };
    assert_eq!(result.rows, [[Value::Integer(1)]]);
    let receipt = session.sequence("COMMIT", &defaults).await.unwrap().receipt.unwrap();

    reader.reached(receipt, PATIENCE).await.unwrap();
    assert_eq!(texts(&reader), [first()]);
    assert_eq!(reader.reader().unwrap().position().unwrap(), receipt);
    let status = writer.status();
    assert_eq!((status.role, status.state, status.position), (Role::Writer, State::Ok, receipt));

    let refused = error_of(reader.session().sequence(INSERT, &defaults).await).unwrap();
    assert_eq!(refused.code(), "NOT_WRITER");
    let malformed = error_of(session.sequence("SELECT FROM", &defaults).await).unwrap();
    assert_eq!(malformed.kind(), Kind::Invalid);
    close(vec![reader, writer]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_status_shows_a_failing_backup() {
    let folder = tempfile::tempdir().unwrap();
    let location = folder.path().join("backups");
    let backup = BackupOptions {
        to: location.display().to_string(),
        every: Duration::from_millis(10),
        keep_for: Duration::from_secs(3600),
        key_file: None,
        restore_if_empty: false,
    };
    close(vec![writer_with_table(folder.path(), "main").await]).await;
    std::fs::write(&location, "no folder").unwrap();
    let options = DatabaseOptions::writer(folder.path().join("main.db"));
    let options = DatabaseOptions { name: "main".into(), backup: Some(backup), ..options };
    let database = Database::open(options).unwrap();

    let began = Instant::now();
    while !database.status().findings.iter().any(|it: &Finding| it.code == "backup") {
        assert!(began.elapsed() < PATIENCE, "{:?}", database.status());
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    assert_eq!(database.status().grade, Grade::Degraded);
    std::fs::remove_file(&location).unwrap();
    close(vec![database]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn changes_continue_where_a_snapshot_ends() {
    let folder = tempfile::tempdir().unwrap();
    let database = writer_with_table(folder.path(), "main").await;
    write(&database, INSERT).await;

    let mut copied = Vec::new();
    let start = database.snapshot(&mut |item| {
        if let SnapshotItem::Row { table: "notes", values, .. } = item {
            copied.push(values[1].to_owned());
        }
        Ok(())
    });
    assert_eq!(copied, [first()]);

    let mut positions = database.watch();
    let receipt = write(&database, "UPDATE notes SET text = 'second'").await;
    positions.wait_for(|position| *position == receipt).await.unwrap();
    let commits = database.changes_after(start.unwrap(), 1 << 20).unwrap();
    assert_eq!(commits.iter().map(|commit| commit.position()).collect::<Vec<_>>(), [receipt]);

    let mut changes = Vec::new();
    let mut reader = BodyReader::default();
    let read = database.commit_body(&commits[0], &mut |part| {
        let mut decoder = Decoder(part);
        while let Some(change) = reader.next(&mut decoder)? {
            if let Change::Row(row) = change {
                let (mut before, mut after) = (Vec::new(), Vec::new());
                row.values(&mut before, &mut after)?;
                changes.push((reader.table(row.table).name.clone(), row.op, after[1].to_owned()));
            }
        }
        Ok(())
    });
    read.unwrap();
    assert_eq!(changes, [("notes".to_string(), Op::Update, Value::Text("second".into()))]);
    close(vec![database]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_fenced_session_writes_only_while_it_has_the_lock() {
    let folder = tempfile::tempdir().unwrap();
    let database = writer_with_table(folder.path(), "main").await;
    let acquire = |owner| database.acquire_lock("job", owner, PATIENCE, Duration::ZERO);
    let LockOutcome::Acquired(lock) = acquire("one").await.unwrap() else { panic!("it is held") };
    assert!(matches!(acquire("two").await.unwrap(), LockOutcome::HeldBy(it) if it.owner == "one"));

    let defaults = RequestOptions::default();
    let mut session = database.session();
    session.set_fence(Some(lock.fence()));
    assert!(error_of(session.sequence(INSERT, &defaults).await).is_none());
    database.release_lock(&lock.fence()).await.unwrap();
    assert_eq!(error_of(session.sequence(INSERT, &defaults).await).unwrap().code(), "LOCK_LOST");
    assert_eq!(texts(&database), [first()]);
    close(vec![database]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_coordinator_commits_in_two_databases() {
    let folder = tempfile::tempdir().unwrap();
    let names = ["orders", "stock"];
    let mut databases = Vec::new();
    for name in names {
        databases.push(writer_with_table(folder.path(), name).await);
    }

    let coordinator = Coordinator::start(databases.clone());
    let parts = names.map(|name| TransactionPart::new(name, [Statement::new(INSERT, [])]));
    let outcomes = coordinator.run(&parts, &RequestOptions::default()).await.unwrap();
    assert_eq!(outcomes.len(), 2);
    for (database, outcome) in databases.iter().zip(outcomes) {
        database.reached(outcome.receipt.unwrap(), PATIENCE).await.unwrap();
        assert_eq!(texts(database), [first()]);
    }
    close(databases).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_serves_a_follower_and_a_client() {
    let folder = tempfile::tempdir().unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let leader = Database::open(DatabaseOptions {
        advertise: url.clone(),
        ..DatabaseOptions::leader(folder.path().join("a"))
    })
    .unwrap();
    assert_eq!(leader.options().acknowledge, Level::Followers(1));
    let server = Server::new("a", &url).database(leader.clone()).unwrap().default_database("main");
    let (stop, stopped) = oneshot::channel::<()>();
    let serving = tokio::spawn(server.serve(listener, None, async { drop(stopped.await) }));
    let follower = Database::open(DatabaseOptions {
        node: "b".into(),
        ..DatabaseOptions::follower(folder.path().join("b"), &url)
    })
    .unwrap();
    follower.reached(leader.position(), PATIENCE).await.unwrap();

    let client = Client::new(Endpoint::parse(&url).unwrap(), PATIENCE).unwrap();
    client.health().await.unwrap();
    let mut stream = client.stream();
    stream.execute(CREATE, &[]).await.unwrap().unwrap();
    let inserted = stream.execute("INSERT INTO notes (text) VALUES (?)", &[first()]).await;
    assert_eq!(inserted.unwrap().unwrap().affected, 1);
    follower.reached(leader.position(), PATIENCE).await.unwrap();
    assert_eq!(texts(&follower), [first()]);

    let fence = client.acquire_lock("job", "one", PATIENCE, Duration::ZERO).await.unwrap();
    let refused = client.acquire_lock("job", "two", PATIENCE, Duration::ZERO).await.unwrap_err();
    assert_eq!(refused.code(), "LOCK_HELD");
    client.release_lock(&fence).await.unwrap();

    close(vec![follower]).await;
    stop.send(()).unwrap();
    serving.await.unwrap().unwrap();
    close(vec![leader]).await;
}

#[test]
fn a_sync_removes_what_a_diff_has_found() {
    let folder = tempfile::tempdir().unwrap();
    let file = |name: &str, sql: &str| {
        let path = folder.path().join(name);
        rusqlite::Connection::open(&path).unwrap().execute_batch(sql).unwrap();
        path.display().to_string()
    };
    let mut a = open(&file("a.db", &format!("{CREATE}; {INSERT}")), Access::Read).unwrap();
    let mut b = open(&file("b.db", CREATE), Access::Write).unwrap();

    let options = DiffOptions { rows: 10, looks: Vec::new(), ..DiffOptions::default() };
    let before = diff(&mut (&mut *a, &mut *b), &options, &mut |_| {}).unwrap();
    assert_eq!(before.tables[0].rows[0].difference, Difference::OnlyInA);

    let stop = AtomicBool::new(false);
    let synced = sync_once(&mut (&mut *a, &mut *b), &SyncOptions::default(), &stop, &mut |_| {});
    assert_eq!(synced.unwrap().tables[0].applied.inserted, 1);
    assert!(diff(&mut (a.as_mut(), b.as_mut()), &options, &mut |_| {}).unwrap().equal());
}
