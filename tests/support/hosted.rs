//! A database and its server inside the test's process, so that the test can supply its broker and its clock.

use std::ops::Deref;
use std::sync::Arc;

use syncline_api::Server;
use syncline_base::change::{Position, Value};
use syncline_base::error::Result;
use syncline_engine::{Database, DatabaseOptions, RequestOptions, StepOutcome};
use syncline_protocol::acknowledge::Level;
use tokio::runtime::{Builder, Runtime};

use super::PATIENCE;
use super::liar::Liar;
use super::ports::Ports;

pub struct Hosted {
    database: Database,
    server: Option<Runtime>,
    _folder: tempfile::TempDir,
    ports: Ports,
}

impl Hosted {
    pub fn start(
        node: &str,
        database: &str,
        queue: &Liar,
        adjust: impl FnOnce(&mut DatabaseOptions),
    ) -> Hosted {
        let folder = tempfile::tempdir().unwrap();
        let ports = Ports::reserve(2);
        let mut options = DatabaseOptions {
            node: node.into(),
            name: database.into(),
            advertise: format!("http://{}", ports.address(0)),
            acknowledge: Level::Disk,
            ..DatabaseOptions::leader(folder.path())
        };
        options.replication.queue = Some(Arc::new(queue.clone()));
        adjust(&mut options);
        let mut hosted = Hosted {
            database: Database::open(options).unwrap(),
            server: None,
            _folder: folder,
            ports,
        };
        hosted.serve();
        hosted
    }

    /// Closes the database, and opens its files again.
    pub fn restart(&mut self) {
        self.stop_serving();
        self.database.close();
        self.database = Database::open(self.options().clone()).unwrap();
        self.serve();
    }

    pub fn serve(&mut self) {
        let (runtime, options) = (
            Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap(),
            self.options(),
        );
        let listener = runtime
            .block_on(tokio::net::TcpListener::bind(
                options.advertise.trim_start_matches("http://"),
            ))
            .unwrap();
        let admin = runtime.block_on(tokio::net::TcpListener::bind(self.ports.address(1))).unwrap();
        let server =
            Server::new(&options.node, &options.advertise).database(self.database.clone()).unwrap();
        runtime.spawn(server.serve(listener, Some(admin), std::future::pending()));
        self.server = Some(runtime);
    }

    pub fn admin_url(&self) -> String {
        format!("http://{}", self.ports.address(1))
    }

    /// From now on other nodes reach this one only through the queue.
    pub fn stop_serving(&mut self) {
        self.server = None;
    }

    /// Runs statements up to the first that fails, and returns the receipt.
    pub fn try_sql(&self, sql: &str, options: &RequestOptions) -> Result<Option<Position>> {
        let outcome =
            syncline_base::net::wait(PATIENCE, self.session().sequence(sql, options)).unwrap()?;
        let failure = |step| if let StepOutcome::Failed(error) = step { Some(error) } else { None };
        outcome.steps.into_iter().find_map(failure).map_or(Ok(outcome.receipt), Err)
    }

    #[track_caller]
    pub fn sql(&self, sql: &str) -> Option<Position> {
        self.try_sql(sql, &RequestOptions::default()).expect(sql)
    }

    pub fn rows(&self, sql: &str) -> Result<Vec<Vec<Value>>, String> {
        let program = syncline_engine::Program::single(syncline_engine::Statement::new(sql, []));
        match super::brokers::finish(self.session().run(program, &RequestOptions::default()))?
            .steps
            .remove(0)
        {
            StepOutcome::Done(result) => Ok(result.rows),
            other => Err(format!("{other:?}")),
        }
    }
}

impl Deref for Hosted {
    type Target = Database;

    fn deref(&self) -> &Database {
        &self.database
    }
}

impl Drop for Hosted {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("{}: {:?}", self.options().node, self.status());
        }
        self.stop_serving();
        self.database.close();
    }
}
