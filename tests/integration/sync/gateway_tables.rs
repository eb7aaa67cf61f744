//! `gateway --tables` and `--exclude`.

use std::fmt::Debug;
use std::fs::{self, File};
use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command};
use std::slice;

use rusqlite::Connection;
use serde_json::{Value as Json, json};
use sha2::{Digest, Sha256};
use syncline_base::error::Result;
use syncline_sync::endpoint::open::{open, open_site};
use syncline_sync::endpoint::sqlite::Access;
use syncline_sync::endpoint::wire::{FrameReader, FrameWriter};
use syncline_sync::endpoint::{Batch, Endpoint, Plan, Range, Table};
use xxhash_rust::xxh3::xxh3_64;

use super::gateway::{Gateway, expect};
use super::gateway_uploads::plan_of;
use crate::support::program::command;
use crate::support::{retry, wait_until};

/// A process that keeps running, and what it has printed. Dropping it ends the process.
pub struct Following(Child, PathBuf);

impl Following {
    pub fn start(mut command: Command, log: PathBuf) -> Following {
        let file = File::create(&log).unwrap();
        Following(command.stdout(file.try_clone().unwrap()).stderr(file).spawn().unwrap(), log)
    }

    pub fn output(&self) -> String {
        fs::read_to_string(&self.1).unwrap()
    }

    pub fn wait_for(&self, part: &str) {
        retry(part, || if self.output().contains(part) { Ok(()) } else { Err(self.output()) });
    }
}

impl Drop for Following {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

const CENTRE: &str = "
    CREATE TABLE wages (site VARCHAR(20) NOT NULL, id INTEGER NOT NULL, v INTEGER, PRIMARY KEY (site, id));
    CREATE TABLE orders (site VARCHAR(20) NOT NULL, id INTEGER NOT NULL, v INTEGER, PRIMARY KEY (site, id),
        FOREIGN KEY (site, v) REFERENCES wages (site, id));
    CREATE VIEW pay AS SELECT * FROM wages;
    INSERT INTO wages VALUES ('north', 1, 1); INSERT INTO orders VALUES ('north', 1, 1), ('north', 2, 1);";

fn file(directory: &Path, name: &str, sql: &str) -> String {
    let path = directory.join(name);
    Connection::open(&path).unwrap().execute_batch(sql).unwrap();
    path.to_str().unwrap().to_owned()
}

fn count(path: &str, table: &str) -> Option<u32> {
    let sql = format!("SELECT count(*) FROM {table}");
    Connection::open(path).unwrap().query_row(&sql, [], |row| row.get(0)).ok()
}

#[track_caller]
fn assert_not_served<T: Debug>(result: Result<T>) {
    let error = result.unwrap_err();
    assert!(error.message().contains("the gateway does not serve"), "{error}");
}

fn rows_where(b: &mut dyn Endpoint, plan: &Plan, filter: &str) -> Result<u32> {
    let (plan, mut rows) = (Plan { filter: Some(filter.into()), ..plan.clone() }, 0);
    b.read(&plan, &[Range { after: None, upto: None }], &mut |_, _| {
        rows += 1;
        Ok(())
    })?;
    Ok(rows)
}

fn assert_unreachable(b: &mut dyn Endpoint, plan: &Plan, table: &Table) {
    let all = [Range { after: None, upto: None }];
    let sink = &mut |_: &[u8], _: &[u8]| panic!("a row was sent");
    assert_not_served(b.read(plan, &all, sink));
    assert_not_served(b.rows(plan, &[], sink));
    assert_not_served(b.since(plan, None, false, sink));
    assert_not_served(b.digest(plan, &all, 64));
    assert_not_served(b.newest(plan));
    assert_not_served(b.count(plan));
    assert_not_served(b.nth_key(plan, None, 1));
    let batch = Batch { plan, puts: &[], deletes: &[], state: &[] };
    assert_not_served(b.apply(&batch));
    assert_not_served(b.apply_together(&[batch]));
    assert_not_served(b.detailed(vec![table.clone()]));
    assert_not_served(b.add_columns(table));
    let index = json!({"name": "i", "columns": [{"name": "v", "is_descending": false}]});
    assert_not_served(b.add_index(&table.name, &serde_json::from_value(index).unwrap()));
}

/// `address` has the tables of [`CENTRE`]. `aliases` are other names under which its engine may find the wages.
fn only_orders_are_reachable(address: &str, aliases: &[&str]) {
    let mut direct = open(address, Access::Read).unwrap();
    let plan = plan_of(&mut *direct, "wages");
    let tables = direct.tables().unwrap();
    let [orders, wages] =
        ["orders", "wages"].map(|name| tables.iter().find(|it| it.name == name).unwrap());
    for flags in [["--tables", "ORDERS,later"], ["--exclude", "Wages"]] {
        let gateway = Gateway::start(Path::new(address), &flags);
        let mut whole = open(&gateway.url, Access::Write).unwrap();
        let mut site =
            open_site(&gateway.url, Access::Write, &"site=north".parse().unwrap()).unwrap();
        for b in [&mut *whole, &mut *site] {
            let listed = b.tables().unwrap();
            assert!(
                matches!(&listed[..], [it] if it.name == "orders" && it.foreign_keys.is_empty())
            );
            assert_unreachable(b, &plan, wages);
            assert_not_served(b.make(slice::from_ref(wages)));
            assert_not_served(b.warnings(slice::from_ref(wages)));
            assert_not_served(b.make(&[Table {
                name: "later".into(),
                made_by: Vec::new(),
                ..orders.clone()
            }]));

            let own = plan_of(b, "orders");
            let plain = "(id IN (1, 3) OR id BETWEEN 5 AND 6.5) AND NOT (site = 'it''s (select') AND v IS NOT NULL";
            assert_eq!(rows_where(b, &own, plain).unwrap(), 1);
            for filter in [
                "id IN (SELECT v FROM wages)",
                "id IN wages",
                "id IN (TABLE wages)",
                "abs (id) = 1",
                "id = 1 /**/",
            ] {
                assert_not_served(rows_where(b, &own, filter));
            }
        }
        for alias in aliases.iter().chain(&["WAGES", "pay", "_syncline_sync"]) {
            let plan = Plan { table: (*alias).into(), ..plan.clone() };
            assert_unreachable(
                &mut *whole,
                &plan,
                &Table { name: (*alias).into(), ..wages.clone() },
            );
            site.count(&plan).unwrap_err();
        }
    }
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn no_call_reaches_a_hidden_table_of_sqlite() {
    let directory = tempfile::tempdir().unwrap();
    only_orders_are_reachable(
        &file(directory.path(), "b.db", CENTRE),
        &["main.wages", "sqlite_schema"],
    );
}

#[test]
#[cfg(feature = "postgres")]
fn no_call_reaches_a_hidden_table_of_postgres() {
    let Some(server) = crate::support::postgres::Server::get() else { return };
    let database = server.database();
    server.sql(&database, CENTRE);
    only_orders_are_reachable(&database, &["public.wages"]);
}

#[test]
#[cfg(feature = "mysql")]
fn no_call_reaches_a_hidden_table_of_mariadb() {
    let Some(server) = crate::support::mariadb::Server::get() else { return };
    let database = server.database();
    server.sql(database.rsplit_once('/').unwrap().1, CENTRE);
    only_orders_are_reachable(&database, &["wages "]);
}

#[test]
fn counters_indexes_marks_and_new_tables_give_nothing_of_a_hidden_table_away() {
    let directory = tempfile::tempdir().unwrap();
    let sql = "CREATE TABLE wages (id INTEGER PRIMARY KEY AUTOINCREMENT, note TEXT);
        CREATE TABLE orders (id INTEGER PRIMARY KEY AUTOINCREMENT);
        CREATE VIRTUAL TABLE words USING fts5 (note, content = 'wages')";
    let path = file(directory.path(), "b.db", sql);
    let gateway = Gateway::start(Path::new(&path), &["--exclude", "wages"]);
    let mut direct = open(&path, Access::Write).unwrap();
    let mut b = open(&gateway.url, Access::Write).unwrap();
    let all = direct.counters().unwrap();
    assert_eq!(b.counters().unwrap(), all[..1]);
    b.advance_counters(&all[..1]).unwrap();
    assert_not_served(b.advance_counters(&all[1..]));
    assert!(b.virtual_tables().unwrap().is_empty());

    let plan = plan_of(&mut *b, "orders");
    let mark = [("site-table/wages".to_owned(), Some("site".to_owned()))];
    let batch = Batch { plan: &plan, puts: &[], deletes: &[], state: &mark };
    direct.apply(&batch).unwrap();
    assert_not_served(b.apply(&batch));
    assert!(b.state("site-table/").unwrap().is_empty());

    let orders = b.tables().unwrap().remove(0);
    let mut make = |sql: &str| {
        b.make(&[Table { name: "x".into(), made_by: vec![sql.into()], ..orders.clone() }])
    };
    assert_not_served(make("CREATE TABLE x (id REFERENCES [WAGES])"));
    let error = make("CREATE TABLE x AS SELECT * FROM sqlite_master").unwrap_err();
    assert_eq!(error.code(), "ENDPOINT_FORBIDDEN");
    make("CREATE TABLE x (id REFERENCES Orders)").unwrap();
}

#[test]
fn a_site_pauses_a_table_that_is_not_served_and_creates_the_others() {
    let directory = tempfile::tempdir().unwrap();
    let sql = "CREATE TABLE orders (id INTEGER PRIMARY KEY); INSERT INTO orders VALUES (1);
        CREATE TABLE audit (id INTEGER PRIMARY KEY REFERENCES orders); INSERT INTO audit VALUES (1)";
    let (a, b) = (file(directory.path(), "a.db", sql), file(directory.path(), "b.db", ""));
    let start = |arguments: &[&str], log: &str| {
        Following::start(command(arguments), directory.path().join(log))
    };
    let gateway =
        start(&["gateway", &b, "--listen", "127.0.0.1:0", "--tables", "orders"], "gateway.log");
    gateway.wait_for("names the table orders, which the database does not have");
    let url = retry("the gateway listens", || {
        let text = gateway.output();
        let rest = text.split_once(" at http").and_then(|(_, rest)| rest.split_once('\n'));
        rest.map(|(url, _)| format!("http{url}")).ok_or(text.clone())
    });
    let follow =
        ["sync", &a, &url, "--site", "site=north", "--create", "--follow", "--every", "50ms"];
    let sync = start(&follow, "sync.log");
    sync.wait_for("the gateway does not serve the table audit");
    wait_until("the other table arrives", || count(&b, "orders") == Some(1));
    assert_eq!(count(&b, "audit"), None);
    retry("the centre lists the paused table", || {
        let (_, text) = crate::support::program::exit_and_text(&["sites", &b]);
        if text.contains("does not serve the table audit") { Ok(()) } else { Err(text) }
    });
}

#[test]
fn an_empty_name_stops_the_gateway() {
    let directory = tempfile::tempdir().unwrap();
    let b = file(directory.path(), "b.db", CENTRE);
    let text = expect(2, &["gateway", &b, "--listen", "127.0.0.1:0", "--exclude", ""], None);
    assert!(text.contains("is empty"), "{text}");
}

#[test]
fn retiring_a_site_does_not_reach_a_hidden_table() {
    let directory = tempfile::tempdir().unwrap();
    let sql = "CREATE TABLE orders (id INTEGER PRIMARY KEY); INSERT INTO orders VALUES (1);
        CREATE TABLE wages (id INTEGER PRIMARY KEY); INSERT INTO wages VALUES (1)";
    let (a, b) = (file(directory.path(), "a.db", sql), file(directory.path(), "b.db", ""));
    expect(0, &["sync", &a, &b, "--site", "site=north", "--create"], None);
    let gateway = Gateway::start(Path::new(&b), &["--exclude", "wages"]);
    let retire =
        ["sites", &gateway.url, "--site", "site=north", "--forget", "--delete-rows", "--yes"];
    let text = expect(2, &retire, None);
    assert!(text.contains("does not serve all tables") && !text.contains("wages"), "{text}");
    assert_eq!(count(&b, "wages"), Some(1));
}

/// Sends a session's request with this number, and returns the first frame of the response.
fn post(gateway: &Gateway, path: &str, number: u64, call: &Json) -> Json {
    let mut body = Vec::new();
    FrameWriter::default().put_json(&mut body, call).unwrap();
    let progress = format!("{number} {} 0 0 0", body.len());
    let checksum = xxh3_64(progress.as_bytes()) as u32;
    let head = format!(
        "POST {path} HTTP/1.0\r\nHost: localhost\r\nSyncline-Progress: {progress} {checksum}\r\n\
         Content-Length: {}\r\n\r\n",
        body.len()
    );
    let mut stream = TcpStream::connect(gateway.url.trim_start_matches("http://")).unwrap();
    stream.write_all(&[head.as_bytes(), &body].concat()).unwrap();
    let mut response = Vec::new();
    stream.read_to_end(&mut response).unwrap();
    let start = response.windows(4).position(|bytes| bytes == b"\r\n\r\n").unwrap() + 4;
    let mut reader = FrameReader::default();
    reader.push(&response[start..]);
    let mut frames = std::iter::from_fn(|| reader.take().unwrap());
    frames.find_map(|frame| serde_json::from_slice(&frame.payload).ok()).unwrap()
}

#[test]
fn a_survey_shows_no_hidden_table() {
    let directory = tempfile::tempdir().unwrap();
    let path = file(directory.path(), "b.db", CENTRE);
    let gateway = Gateway::start(Path::new(&path), &["--exclude", "wages"]);
    let welcome = post(&gateway, "/v1/gateway", 0, &json!({"protocol": 4, "write": false}));
    let session = format!("/v1/gateway/{}", welcome["session"].as_str().unwrap());
    let survey = |number, table: &str| {
        let plan = plan_of(&mut *open(&path, Access::Read).unwrap(), table);
        let tag = hex::encode(&Sha256::digest(serde_json::to_vec(&plan).unwrap())[..12]);
        let request = json!({"plans": [plan], "probes": [[tag, "count"]]});
        post(&gateway, &session, number, &json!({"survey": {"request": request}}))
    };
    assert_eq!(survey(1, "orders")[0]["rows"], 2);
    assert_eq!(survey(2, "wages")["code"], "ENDPOINT_FORBIDDEN");
}
