//! Features of database servers that can make a comparison miss rows, or a sync harm the application.

mod cycles;
mod migrations;
mod partitions;
mod pausing;
mod privileges;
mod sequences;
mod triggers;

use std::path::Path;

use syncline_base::error::Result;
use syncline_sync::endpoint::agree::{Wishes, agree};
use syncline_sync::endpoint::open::open;
use syncline_sync::endpoint::sqlite::Access;
use syncline_sync::endpoint::{Endpoint, Plan, Range};

use super::gateway::Gateway;
use crate::support::mariadb::name_in;
use crate::support::{mariadb, postgres};

/// A new database on one of the shared servers.
struct Database {
    url: String,
}

impl Database {
    fn postgres(sql: &str) -> Option<Database> {
        let database = Database { url: postgres::Server::get()?.database() };
        database.sql(sql);
        Some(database)
    }

    fn mariadb(sql: &str) -> Option<Database> {
        let database = Database { url: mariadb::Server::get()?.database() };
        database.sql(sql);
        Some(database)
    }

    /// Runs SQL in the server's own client, and panics if it fails.
    fn sql(&self, sql: &str) -> String {
        let output = match self.url.starts_with("postgres") {
            true => postgres::Server::get().unwrap().sql(name_in(&self.url), sql),
            false => mariadb::Server::get().unwrap().sql(name_in(&self.url), sql),
        };
        output.trim().to_owned()
    }

    /// A gateway and a reading session on it.
    fn reader(&self) -> (Gateway, Box<dyn Endpoint>) {
        let gateway = gateway(&self.url);
        let endpoint = open(&gateway.url, Access::Read).unwrap();
        (gateway, endpoint)
    }
}

fn gateway(url: &str) -> Gateway {
    Gateway::start(Path::new(url), &[])
}

/// Runs the program, checks its exit code, and returns its output.
fn expect(exit: i32, arguments: &[&str]) -> String {
    super::gateway::expect(exit, arguments, None)
}

/// Runs SQL in the directory's SQLite file, and returns the file's path.
fn sqlite(directory: &tempfile::TempDir, sql: &str) -> String {
    let path = directory.path().join("file.db");
    let connection = rusqlite::Connection::open(&path).unwrap();
    connection.execute_batch(&format!("PRAGMA foreign_keys = OFF; {sql}")).unwrap();
    path.to_str().unwrap().to_owned()
}

fn plan(endpoint: &mut dyn Endpoint, name: &str) -> Plan {
    let table = endpoint.tables().unwrap().into_iter().find(|table| table.name == name).unwrap();
    let side = (endpoint.engine(), &table);
    agree(side, side, &Wishes::default()).unwrap().a
}

fn count_read(endpoint: &mut dyn Endpoint, plan: &Plan) -> Result<usize> {
    let mut rows = 0;
    endpoint.read(plan, &[Range::ALL], &mut |_, _| {
        rows += 1;
        Ok(())
    })?;
    Ok(rows)
}
