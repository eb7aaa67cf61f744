//! A server in this process, and the plainest client that can speak to it.

use std::time::Duration;

use syncline_api::Server;
use syncline_engine::{Database, DatabaseOptions};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::oneshot;
use tokio::task::JoinHandle;

pub use super::waiting::SOON;

/// A running server; dropping it ends it with its runtime.
pub struct Running {
    /// Where clients go.
    pub client: String,
    /// Where operators go.
    pub admin: String,
    shutdown: Option<oneshot::Sender<()>>,
    served: JoinHandle<()>,
}

impl Running {
    /// Starts the server that `build` makes for an advertised address.
    pub async fn start(build: impl FnOnce(&str) -> Server) -> Running {
        let listen = TcpListener::bind("127.0.0.1:0").await.unwrap();
        Running::on(listen, build).await
    }

    /// Starts a server that listens on `listen`.
    pub async fn on(listen: TcpListener, build: impl FnOnce(&str) -> Server) -> Running {
        let admin = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let client = listen.local_addr().unwrap().to_string();
        let operators = admin.local_addr().unwrap().to_string();
        let server = build(&format!("http://{client}"));
        let (shutdown, asked) = oneshot::channel::<()>();
        let served = tokio::spawn(async move {
            let asked = async { drop(asked.await) };
            server.serve(listen, Some(admin), asked).await.unwrap();
        });
        Running { client, admin: operators, shutdown: Some(shutdown), served }
    }

    /// Asks it to end.
    pub fn ask_to_end(&mut self) {
        self.shutdown.take().unwrap().send(()).unwrap();
    }

    /// Waits until it has ended.
    pub async fn ended(&mut self) {
        tokio::time::timeout(SOON, &mut self.served).await.expect("it ends").unwrap();
    }
}

/// Opens a database off the runtime, as it must be.
pub async fn open(options: DatabaseOptions) -> Database {
    tokio::task::spawn_blocking(|| Database::open(options)).await.unwrap().unwrap()
}

/// A server of one database, which is at the root too.
pub fn server(name: &str, advertise: &str, database: Database) -> Server {
    let at_root = database.options().name.clone();
    Server::new(name, advertise).database(database).unwrap().default_database(at_root)
}

/// A free port.
pub async fn listener() -> TcpListener {
    TcpListener::bind("127.0.0.1:0").await.unwrap()
}

/// How others reach what listens there.
pub fn url(listener: &TcpListener) -> String {
    format!("http://{}", listener.local_addr().unwrap())
}

/// A writer on a database of its own, and its server.
pub struct ServedWriter {
    pub running: Running,
    pub database: Database,
    _dir: tempfile::TempDir,
}

impl ServedWriter {
    pub async fn start() -> ServedWriter {
        ServedWriter::with(|server| server, |_| {}).await
    }

    /// `build` says what else the server has, `change` what else the database.
    pub async fn with(
        build: impl FnOnce(Server) -> Server,
        change: impl FnOnce(&mut DatabaseOptions),
    ) -> ServedWriter {
        syncline_api::record_metrics();
        let dir = tempfile::tempdir().unwrap();
        let mut options = DatabaseOptions::writer(dir.path().join("main.db"));
        change(&mut options);
        let database = open(options).await;
        let served = database.clone();
        let running = Running::start(|advertise| build(server("a", advertise, served))).await;
        ServedWriter { running, database, _dir: dir }
    }
}

impl Drop for ServedWriter {
    fn drop(&mut self) {
        close(std::slice::from_ref(&self.database));
    }
}

/// A writer, and a reader of its backing database that sends on what belongs to it.
pub struct Pair {
    pub writer: Running,
    pub reader: Running,
    /// The writer's, and the reader's.
    pub databases: [Database; 2],
    pub dir: tempfile::TempDir,
}

impl Pair {
    pub async fn start() -> Pair {
        Pair::with(|server| server, |_| {}).await
    }

    /// `build` says what else both servers have, `change` what else the reader's database.
    pub async fn with(
        build: impl Fn(Server) -> Server,
        change: impl FnOnce(&mut DatabaseOptions),
    ) -> Pair {
        let dir = tempfile::tempdir().unwrap();
        let backing = dir.path().join("main.db");
        let [listen, second] = [listener().await, listener().await];
        let mut options = DatabaseOptions::writer(&backing);
        options.advertise = url(&listen);
        let writing = open(options).await;
        let mut options = DatabaseOptions::reader(&backing, dir.path().join("reader"));
        options.node = "r1".into();
        options.advertise = url(&second);
        std::fs::create_dir_all(&options.data_dir).unwrap();
        // What the tests wait for comes by wake-up: a poll would come too late for them.
        options.check_every = Duration::from_secs(3600);
        change(&mut options);
        let reading = open(options).await;
        let databases = [writing.clone(), reading.clone()];
        let writer = Running::on(listen, |a| build(server("a", a, writing))).await;
        let reader = Running::on(second, |a| build(server("r1", a, reading))).await;
        Pair { writer, reader, databases, dir }
    }
}

impl Drop for Pair {
    fn drop(&mut self) {
        close(&self.databases);
    }
}

/// Closes databases off the runtime, the last one first.
fn close(databases: &[Database]) {
    let databases = databases.to_vec();
    std::thread::spawn(move || databases.iter().rev().for_each(Database::close)).join().unwrap();
}

/// An answer, taken apart.
#[derive(Debug)]
pub struct Answer {
    /// The status.
    pub status: u16,
    /// Lower-case names and values.
    pub headers: Vec<(String, String)>,
    /// The body, unchunked.
    pub body: Vec<u8>,
}

impl Answer {
    /// A header's value.
    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.iter().find(|(n, _)| n == name).map(|(_, v)| v.as_str())
    }

    /// The body as text.
    pub fn text(&self) -> &str {
        std::str::from_utf8(&self.body).unwrap()
    }

    /// The body as JSON.
    pub fn json(&self) -> serde_json::Value {
        serde_json::from_slice(&self.body).unwrap_or_else(|e| panic!("{e}: {}", self.text()))
    }

    /// `error.code` of the body.
    pub fn code(&self) -> String {
        self.json()["error"]["code"].as_str().unwrap_or_default().to_owned()
    }
}

/// Sends `head` (its lines without the empty one) and `body` on a connection of its own.
pub async fn send(address: &str, head: &str, body: &[u8]) -> Answer {
    send_within(SOON, address, head, body).await
}

/// Like [`send`], for a request that may take long on a busy machine.
pub async fn send_within(limit: Duration, address: &str, head: &str, body: &[u8]) -> Answer {
    let mut socket = TcpStream::connect(address).await.unwrap();
    write(&mut socket, head, body).await;
    tokio::time::timeout(limit, read_answer(&mut socket)).await.expect("an answer")
}

/// Writes a request.
pub async fn write(socket: &mut TcpStream, head: &str, body: &[u8]) {
    let head = head.trim().replace('\n', "\r\n");
    let mut request = format!("{head}\r\n").into_bytes();
    if !body.is_empty() {
        request.extend_from_slice(format!("content-length: {}\r\n", body.len()).as_bytes());
    }
    request.extend_from_slice(b"\r\n");
    request.extend_from_slice(body);
    socket.write_all(&request).await.unwrap();
}

/// Reads one answer.
pub async fn read(socket: &mut TcpStream) -> Answer {
    tokio::time::timeout(SOON, read_answer(socket)).await.expect("an answer")
}

async fn read_answer(socket: &mut TcpStream) -> Answer {
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        match socket.read_u8().await {
            Ok(byte) => head.push(byte),
            Err(error) => panic!("{error} after {:?}", String::from_utf8_lossy(&head)),
        }
    }
    let head = String::from_utf8(head).unwrap();
    let mut lines = head.trim_end().lines();
    let status = lines.next().unwrap().split(' ').nth(1).unwrap().parse().unwrap();
    let headers: Vec<(String, String)> = lines
        .filter_map(|line| line.split_once(": "))
        .map(|(name, value)| (name.to_lowercase(), value.to_owned()))
        .collect();
    let mut answer = Answer { status, headers, body: Vec::new() };
    if answer.header("transfer-encoding") == Some("chunked") {
        answer.body = chunks(socket).await;
    } else if let Some(length) = answer.header("content-length") {
        answer.body = vec![0; length.parse().unwrap()];
        socket.read_exact(&mut answer.body).await.unwrap();
    }
    answer
}

/// Reads a chunked body to its end.
async fn chunks(socket: &mut TcpStream) -> Vec<u8> {
    let mut body = Vec::new();
    loop {
        let chunk = chunk(socket).await;
        if chunk.is_empty() {
            return body;
        }
        body.extend_from_slice(&chunk);
    }
}

/// Reads one chunk; an empty one is the end.
pub async fn chunk(socket: &mut TcpStream) -> Vec<u8> {
    let mut line = Vec::new();
    while !line.ends_with(b"\r\n") {
        line.push(socket.read_u8().await.unwrap());
    }
    let length = std::str::from_utf8(&line).unwrap().trim_end();
    let mut chunk = vec![0; usize::from_str_radix(length, 16).unwrap() + 2];
    socket.read_exact(&mut chunk).await.unwrap();
    chunk.truncate(chunk.len() - 2);
    chunk
}
