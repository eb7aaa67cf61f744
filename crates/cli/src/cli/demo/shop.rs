//! The web application of `demo failover`. It uses plain SQLite, and knows nothing of Syncline.
//!
//! | request | answer |
//! | --- | --- |
//! | `POST /bookings/NAME` | 201, once it has committed the booking |
//! | `GET /bookings` | all names, one on each line |
//! | `GET /` | how many there are |

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::sync::Mutex;

use rusqlite::{Connection, ErrorCode};
use syncline_base::lock;

use super::flights::sqlite_failed;
use crate::cli::exit::Outcome;

const MAX_REQUEST_BYTES: u64 = 64 << 10;
const SETUP: &str = "PRAGMA journal_mode = WAL; PRAGMA synchronous = NORMAL; \
                     CREATE TABLE IF NOT EXISTS bookings (name TEXT PRIMARY KEY)";

/// Serves until standard input ends, and then exits without closing the file, as a crash would.
pub(crate) fn run(file: &Path, port: u16) -> Outcome {
    std::thread::spawn(|| {
        let _ = io::copy(&mut io::stdin(), &mut io::sink());
        crate::cli::output::note("the demo has ended, and so does its application");
        std::process::exit(0)
    });
    let database = Connection::open(file).map_err(sqlite_failed)?;
    database.execute_batch(SETUP).map_err(sqlite_failed)?;
    let database = &Mutex::new(database);
    let listener = TcpListener::bind(("127.0.0.1", port))?;
    std::thread::scope(|scope| {
        loop {
            let (client, _) = listener.accept()?;
            scope.spawn(move || serve(&client, database));
        }
    })
}

/// One request.
fn serve(mut client: &TcpStream, database: &Mutex<Connection>) -> io::Result<()> {
    let lines = BufReader::new(client.take(MAX_REQUEST_BYTES)).lines();
    let head: Vec<String> = lines.map_while(Result::ok).take_while(|it| !it.is_empty()).collect();
    let Some(request) = head.first() else { return Ok(()) };
    let answered = answer(request, &lock(database));
    let (status, body) = answered.unwrap_or_else(|error| match error.sqlite_error_code() {
        Some(ErrorCode::ConstraintViolation) => ("409 Conflict", "that name is taken".into()),
        _ => ("500 Internal Server Error", error.to_string()),
    });
    let response = format!(
        "HTTP/1.1 {status}\r\ncontent-type: text/plain\r\ncontent-length: {}\r\nconnection: close\r\n\r\n{body}\n",
        body.len() + 1
    );
    client.write_all(response.as_bytes())?;
    // Closing with an unread body would reset the connection.
    io::copy(&mut client.take(MAX_REQUEST_BYTES), &mut io::sink()).map(drop)
}

fn answer(request: &str, database: &Connection) -> rusqlite::Result<(&'static str, String)> {
    let text = |sql| database.query_row(sql, [], |row| row.get(0)).map(|it| ("200 OK", it));
    let mut words = request.split(' ');
    match (words.next(), words.next().unwrap_or_default()) {
        (Some("GET"), "/") => text("SELECT count(*) || ' bookings' FROM bookings"),
        (Some("GET"), "/bookings") => {
            text("SELECT coalesce(group_concat(name, char(10)), '') FROM bookings")
        }
        (Some("POST"), path) if let Some(name) = path.strip_prefix("/bookings/") => {
            database.execute("INSERT INTO bookings VALUES (?1)", [name])?;
            Ok(("201 Created", "booked".into()))
        }
        _ => Ok(("404 Not Found", "try GET /bookings".into())),
    }
}
