use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use syncline_base::change::{Clock, RequestId, Timestamp};
use syncline_protocol::acknowledge::Level;
use syncline_store::vfs::MemoryDisk;
use tokio::runtime::{Builder, Runtime};

use crate::sql::program::StepOutcome;
use crate::{Database, DatabaseOptions, Program, RequestOptions, Session, Statement};

const HOUR: Duration = Duration::from_secs(3600);
const TIMEOUT: Duration = Duration::from_secs(90);
const ALL_ROWS: &str = "SELECT * FROM t";
const WORKER: &str = "worker";

/// Counts how often the runtime's workers ask for the time of a commit.
#[derive(Default)]
struct CountingClock(AtomicUsize);

impl Clock for CountingClock {
    fn now(&self) -> Timestamp {
        if std::thread::current().name() == Some(WORKER) {
            self.0.fetch_add(1, Ordering::Relaxed);
        }
        Timestamp(1 << 50)
    }
}

struct Client {
    database: Database,
    session: Session,
    options: RequestOptions,
    runtime: Runtime,
    clock: Arc<CountingClock>,
}

impl Client {
    /// No timer wakes the writer's thread, except the one for flushing.
    fn open(disk: Arc<MemoryDisk>, is_lone: bool) -> Client {
        let clock = Arc::new(CountingClock::default());
        let options = DatabaseOptions {
            clock: clock.clone(),
            disk,
            lease: HOUR,
            mark_every: HOUR,
            flush_every: Duration::from_millis(20),
            take_over: true,
            ..DatabaseOptions::writer("/data/main.db")
        };
        let database = Database::open(options).unwrap();
        let mut session = database.session();
        session.set_lone_client(is_lone);
        let runtime = Builder::new_multi_thread()
            .worker_threads(8)
            .thread_name(WORKER)
            .enable_time()
            .build()
            .unwrap();
        let options = RequestOptions::default();
        let mut client = Client { database, session, options, runtime, clock };
        client.run(
            "CREATE TABLE IF NOT EXISTS t (id INTEGER PRIMARY KEY, v CHECK (v >= 0),
                 parent REFERENCES t DEFERRABLE INITIALLY DEFERRED)",
        );
        client
    }

    /// Returns what the client is told.
    fn run(&mut self, sql: &str) -> String {
        // The writer's thread needs a moment to release its lock after an answer.
        std::thread::sleep(Duration::from_millis(1));
        let program = Program::single(Statement::new(sql, []));
        let outcome = self.runtime.block_on(self.session.run(program, &self.options)).unwrap();
        let version = outcome.receipt.map(|receipt| receipt.version);
        match &outcome.steps[0] {
            StepOutcome::Done(result) => {
                format!("{:?}", (&result.rows, result.affected, result.last_insert_rowid, version))
            }
            other => format!("{other:?} {version:?}"),
        }
    }
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_lone_client_gets_the_answers_of_the_writers_thread_and_they_are_durable() {
    let script = [
        "INSERT INTO t (v) VALUES (1) RETURNING id",
        "INSERT INTO t (v) VALUES (2), (-1)",
        "INSERT OR FAIL INTO t (v) VALUES (3), (-1)",
        "INSERT OR ROLLBACK INTO t (v) VALUES (-1)",
        "INSERT INTO t (parent) VALUES (-1)",
        "UPDATE t SET v = 0 WHERE id < 0",
        "BEGIN",
        "INSERT INTO t (parent) VALUES (-1)",
        "COMMIT",
        "UPDATE t SET parent = 1 WHERE id = last_insert_rowid()",
        "COMMIT",
        "BEGIN CONCURRENT",
        "INSERT INTO t (v) VALUES (total_changes())",
        "COMMIT",
    ];
    let disk = Arc::new(MemoryDisk::power_loss());
    let mut lone = Client::open(disk.clone(), true);
    let mut usual = Client::open(Arc::new(MemoryDisk::new()), false);
    let began = Instant::now();
    let mut round = 0;
    while round < 60 || lone.clock.0.load(Ordering::Relaxed) < 100 {
        assert!(began.elapsed() < TIMEOUT, "commits do not run on the runtime");
        for sql in script {
            assert_eq!(lone.run(sql), usual.run(sql), "{sql}");
        }
        round += 1;
        // Only now and then, because slow statements send the following ones to the writer's thread.
        if round % 20 == 0 {
            let slow = "INSERT INTO t (v) SELECT count(*) FROM generate_series(1, 100000)";
            assert_eq!(lone.run(slow), usual.run(slow));
        }
    }
    let mut restarted = Client::open(Arc::new(disk.crash(1)), false);
    assert_eq!(restarted.run(ALL_ROWS), usual.run(ALL_ROWS));
    for client in [lone, usual, restarted] {
        client.database.close();
    }
}

#[test]
fn a_lone_clients_retry_gets_the_stored_answer() {
    let mut client = Client::open(Arc::new(MemoryDisk::new()), true);
    let insert = "INSERT INTO t (v) VALUES (1) RETURNING id";
    let began = Instant::now();
    let mut sequence = 0;
    while client.clock.0.load(Ordering::Relaxed) < 10 {
        assert!(began.elapsed() < TIMEOUT, "commits do not run on the runtime");
        sequence += 1;
        client.options.request = Some(RequestId { client: "retrying".into(), sequence });
        assert_eq!(client.run(insert), client.run(insert));
    }
    client.database.close();
}

#[test]
fn the_writers_thread_wakes_for_the_flush_that_a_lone_commit_makes_due() {
    let mut client = Client::open(Arc::new(MemoryDisk::new()), true);
    let began = Instant::now();
    // Without the wake-up, each round waits ten seconds for the expiry of its transaction.
    for _ in 0..30 {
        client.run("INSERT INTO t (v) VALUES (1)");
        client.options.acknowledge = Some(Level::Memory);
        client.run("BEGIN IMMEDIATE");
        client.run("INSERT INTO t (v) VALUES (2)");
        client.options.acknowledge = None;
        client.run("COMMIT");
        while client.database.shared().durable() < client.database.position().version {
            assert!(began.elapsed() < TIMEOUT, "the commit was not flushed");
            std::thread::sleep(Duration::from_millis(1));
        }
    }
    client.database.close();
}
