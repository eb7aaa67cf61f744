//! The suite, against a real server: directly, and through a pooler.

use std::collections::{BTreeMap, BTreeSet};

use syncline_test_kit::pooler::Pooler;
use syncline_test_kit::postgres::Server;

use super::PostgresEndpoint;
use crate::endpoint::Endpoint;
use crate::endpoint::conformance::{World, suite};
use crate::endpoint::sqlite::Access;

/// A database on the server.
struct Postgres {
    url: String,
    endpoint: PostgresEndpoint,
    server: &'static Server,
    pooler: Option<Pooler>,
}

fn world() -> Option<Postgres> {
    let server = Server::get()?;
    let url = server.database();
    let endpoint = PostgresEndpoint::open(&url, Access::Write).unwrap();
    Some(Postgres { url, endpoint, server, pooler: None })
}

fn pooled_world() -> Option<Postgres> {
    let server = Server::get()?;
    let direct = server.database();
    let name = direct.rsplit('/').next().unwrap();
    let pooler = Pooler::filled(server.address(), name, true)?;
    let url = pooler.url(name);
    let endpoint = PostgresEndpoint::open(&url, Access::Write).unwrap();
    Some(Postgres { url, endpoint, server, pooler: Some(pooler) })
}

impl Drop for Postgres {
    fn drop(&mut self) {
        if let Some(pooler) = self.pooler.as_ref().filter(|_| !std::thread::panicking()) {
            self.endpoint.end().unwrap();
            assert_eq!(pooler.leftovers(self.name()), BTreeSet::new());
        }
    }
}

impl Postgres {
    fn name(&self) -> &str {
        self.url.rsplit('/').next().unwrap()
    }
}

impl World for Postgres {
    fn endpoint(&mut self) -> &mut dyn Endpoint {
        &mut self.endpoint
    }

    fn another(&mut self, access: Access) -> Option<Box<dyn Endpoint>> {
        Some(Box::new(PostgresEndpoint::open(&self.url, access).unwrap()))
    }

    fn marks(&mut self, table: &str) -> Option<BTreeMap<i64, String>> {
        let sql = format!("SELECT id, xmin, ctid FROM {table}");
        let rows = self.server.sql(self.name(), &sql);
        let rows = rows.lines().map(|line| line.split_once('|').unwrap());
        Some(rows.map(|(id, mark)| (id.parse().unwrap(), mark.to_owned())).collect())
    }

    fn picture(&mut self) -> Option<Vec<u8>> {
        // Commands of psql in a dump hold a word that is new each time.
        let dump = self.server.dump(self.name());
        let lines: Vec<&str> = dump.lines().filter(|line| !line.starts_with('\\')).collect();
        Some(lines.join("\n").into_bytes())
    }
}

suite!(world);

mod pooled {
    use super::*;

    suite!(pooled_world);
}
