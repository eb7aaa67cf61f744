//! The least that one client's durable insert can cost with SQLite, beside PostgreSQL.
//!
//! The server has a blocking socket, parses nothing and checks nothing. For each request it commits the three rows that
//! Syncline must write: the client's, the log's and the position. It does so on the socket's thread, or on a second
//! thread, as a server must that goes on answering while its disk hangs.

use std::io::{Read, Write};
use std::net::TcpListener;
use std::path::Path;
use std::sync::mpsc::sync_channel;

use rusqlite::Connection;

use crate::postgres::{DEFAULT, Postgres};
use crate::table::{Row, median};
use crate::{Result, Settings, http, load, workload};

const RESPONSE: &[u8] = b"HTTP/1.1 200 OK\r\ncontent-length: 13\r\n\r\n{\"type\":\"ok\"}";

/// The `floor` command.
pub fn run(settings: &Settings) -> Result<()> {
    let postgres = Postgres::start(settings)?;
    postgres.create(DEFAULT)?;
    let mut one_thread = Vec::new();
    let mut two_threads = Vec::new();
    let mut theirs = Vec::new();
    for _ in 0..settings.runs {
        let dir = settings.fresh_dir()?;
        let db = open(&dir.path().join("first.db"))?;
        one_thread.push(measure(settings, move || commit(&db))?);
        two_threads
            .push(measure(settings, on_another_thread(open(&dir.path().join("second.db"))?))?);
        theirs.push(postgres.pgbench(1, settings.seconds)?.rate);
    }
    for (threads, rates) in [("one thread", one_thread), ("two threads", two_threads)] {
        let what = format!("floor: inserts, 1 client, plain SQLite on {threads}");
        Row::rates(settings, &what, [median(&rates), median(&theirs)], "PostgreSQL")
            .publish(settings)?;
    }
    Ok(())
}

fn open(path: &Path) -> Result<Connection> {
    let db = Connection::open(path)?;
    db.execute_batch(
        "PRAGMA journal_mode = WAL; PRAGMA synchronous = FULL;
         CREATE TABLE log (version INTEGER PRIMARY KEY, body);
         CREATE TABLE position AS SELECT 0 AS version",
    )?;
    db.execute_batch(workload::CREATE)?;
    // Gives the WAL its full size, so that every commit overwrites it.
    db.execute_batch("INSERT INTO log (body) VALUES (zeroblob(5000000))")?;
    Ok(db)
}

fn commit(db: &Connection) -> Result<()> {
    db.prepare_cached("BEGIN IMMEDIATE")?.execute([])?;
    db.prepare_cached(workload::INSERT)?.execute((0, workload::BODY))?;
    db.prepare_cached("INSERT INTO log (body) VALUES (?)")?.execute([workload::BODY])?;
    db.prepare_cached("UPDATE position SET version = version + 1")?.execute([])?;
    db.prepare_cached("COMMIT")?.execute([])?;
    Ok(())
}

fn on_another_thread(db: Connection) -> impl FnMut() -> Result<()> {
    let (request, requests) = sync_channel(1);
    let (answer, answers) = sync_channel(1);
    std::thread::spawn(move || requests.iter().try_for_each(|()| answer.send(commit(&db))));
    move || {
        request.send(())?;
        answers.recv()?
    }
}

/// The rate of one client whose requests each call `handle`.
fn measure(
    settings: &Settings,
    mut handle: impl FnMut() -> Result<()> + Send + 'static,
) -> Result<f64> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let address = listener.local_addr()?;
    let server = std::thread::spawn(move || -> Result<()> {
        let (mut socket, _) = listener.accept()?;
        socket.set_nodelay(true)?;
        let mut request = load::write(address);
        while socket.read_exact(&mut request).is_ok() {
            handle()?;
            // The client leaves without its last answer.
            let _ = socket.write_all(RESPONSE);
        }
        Ok(())
    });
    let rate = http::load(settings, address, 1, load::Kind::Insert, &[])?.rate;
    server.join().expect("the server does not panic")?;
    Ok(rate)
}
