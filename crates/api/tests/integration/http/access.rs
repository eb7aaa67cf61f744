//! Who may ask what: every request that is answered, asked by every kind of caller.
//!
//! The statuses are written out, and a request without a row here fails the test: a developer cannot expose a route by
//! forgetting it.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use syncline_api::{Entry, Grants, Logins, Server, TokenFile, Tokens, hash_of, routes};
use syncline_engine::{Database, DatabaseOptions, Program, RequestOptions, Statement};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpSocket, TcpStream};

use crate::support::http::{Running, SOON};

/// The callers, in the order of the columns; a scope, and `main` where it names no other database.
const CALLERS: [(&str, &str); 13] = [
    ("nobody", ""),
    ("wrong", ""),
    ("expired", "*:admin"),
    ("revoked", "*:admin"),
    ("other", "other:admin"),
    ("read", "main:read"),
    ("write", "main:write"),
    ("ddl", "main:ddl"),
    ("replicate", "main:replicate"),
    ("admin", "main:admin"),
    ("operator", "*:admin"),
    ("feed", "main:feed"),
    ("monitor", "*:monitor"),
];

/// A row: where, how, what, and each caller's status (`n` 401, `f` 403, `y` the one behind it).
///
/// none wrong expired revoked · other · read write ddl · replicate · admin operator · feed monitor
const ACCESS: &[(&str, &str, &str, &str, u16)] = &[
    ("clients", "GET", "/health", "yyyy y yyy y yy yy", 200),
    ("clients", "GET", "/ready", "nnnn y yyy y yy yy", 200),
    ("clients", "GET", "/version", "nnnn y yyy y yy yy", 200),
    ("clients", "GET", "/{db}?", "nnnn f yyy f yy ff", 200),
    ("clients", "GET", "/{db}?/v2", "nnnn f yyy f yy ff", 200),
    ("clients", "GET", "/{db}?/v3", "nnnn f yyy f yy ff", 200),
    ("clients", "POST", "/{db}?/v2/pipeline", "nnnn f yyy f yy ff", 200),
    ("clients", "POST", "/{db}?/v3/pipeline", "nnnn f yyy f yy ff", 200),
    ("clients", "POST", "/{db}?/v3/cursor", "nnnn f yyy f yy ff", 200),
    ("clients", "POST", "/{db}?", "nnnn f yyy f yy ff", 400),
    ("clients", "POST", "/{db}?/v1/execute", "nnnn f yyy f yy ff", 200),
    ("clients", "POST", "/{db}?/v1/batch", "nnnn f yyy f yy ff", 200),
    // Without a token it is let in, and then only as far as a `hello` that brings one.
    ("clients", "UPGRADE", "/{db}?", "ynnn f yyy f yy ff", 101),
    ("clients", "GET", "/v1/databases/{db}/position", "nnnn f yyy y yy yy", 200),
    ("clients", "GET", "/v1/databases/{db}/receipts/{item}", "nnnn f yyy y yy fy", 400),
    ("clients", "GET", "/v1/databases/{db}/changes", "nnnn f fff y yy yf", 200),
    ("clients", "GET", "/v1/databases/{db}/snapshot", "nnnn f fff y yy yf", 200),
    ("clients", "GET", "/{db}?/v1/export", "nnnn f fff y yy ff", 200),
    ("operators", "GET", "/{db}?/v1/export", "nnnn f fff y yy ff", 200),
    ("clients", "POST", "/{db}?/v1/backup", "nnnn f fff y yy ff", 400),
    ("operators", "POST", "/{db}?/v1/backup", "nnnn f fff y yy ff", 400),
    ("clients", "POST", "/{db}?/v1/restore/upload", "nnnn f fff f yy ff", 400),
    ("operators", "POST", "/{db}?/v1/restore/upload", "nnnn f fff f yy ff", 400),
    ("clients", "POST", "/{db}?/v1/restore", "nnnn f fff f yy ff", 400),
    ("operators", "POST", "/{db}?/v1/restore", "nnnn f fff f yy ff", 400),
    ("clients", "POST", "/v1/databases/{db}/compact", "nnnn f fff f yy ff", 200),
    ("operators", "POST", "/v1/databases/{db}/compact", "nnnn f fff f yy ff", 200),
    ("clients", "GET", "/v1/databases/{db}/wake", "nnnn f fff y yy ff", 200),
    ("clients", "POST", "/v1/databases/{db}/readers", "nnnn f fff y yy ff", 204),
    ("clients", "POST", "/v1/databases/{db}/replicate", "nnnn f fff f yy ff", 400),
    ("clients", "POST", "/v1/databases/{db}/queue", "nnnn f fff y yy ff", 400),
    ("clients", "POST", "/v1/databases/{db}/replay", "nnnn f fff f yy ff", 400),
    ("clients", "POST", "/v1/databases/{db}/locks/{item}", "nnnn f fyy f yy ff", 400),
    ("clients", "DELETE", "/v1/databases/{db}/locks/{item}", "nnnn f fyy f yy ff", 400),
    ("clients", "POST", "/v1/locks/{item}", "nnnn f fyy f yy ff", 400),
    ("clients", "DELETE", "/v1/locks/{item}", "nnnn f fyy f yy ff", 400),
    ("clients", "POST", "/v1/transactions", "nnnn y yyy y yy yy", 400),
    ("clients", "POST", "/v1/databases/{db}/transaction", "nnnn f fyy y yy ff", 400),
    ("operators", "POST", "/v1/databases/{db}/locks/{item}/end", "nnnn f fff f yy ff", 400),
    ("operators", "POST", "/v1/databases/{db}/transactions/{item}/end", "nnnn f fff f yy ff", 404),
    ("clients", "POST", "/v1/gateway", "nnnn f fff y yy ff", 400),
    ("clients", "POST", "/v1/gateway/{item}", "nnnn f fff y yy ff", 404),
    ("clients", "DELETE", "/v1/gateway/{item}", "nnnn f fff y yy ff", 204),
    ("clients", "POST", "/v1/databases/{db}/gateway", "nnnn f fff y yy ff", 400),
    ("clients", "POST", "/v1/databases/{db}/gateway/{item}", "nnnn f fff y yy ff", 404),
    ("clients", "DELETE", "/v1/databases/{db}/gateway/{item}", "nnnn f fff y yy ff", 204),
    ("operators", "GET", "/health", "yyyy y yyy y yy yy", 200),
    ("operators", "GET", "/ready", "nnnn y yyy y yy yy", 200),
    ("operators", "GET", "/version", "nnnn y yyy y yy yy", 200),
    ("operators", "GET", "/metrics", "nnnn f fff f fy fy", 200),
    ("clients", "UPGRADE", "/v1/cluster/channel", "nnnn f fff f fy ff", 400),
    ("clients", "UPGRADE", "/v1/cluster/tunnel/{item}", "nnnn f fff f fy ff", 400),
    ("operators", "GET", "/v1/cluster", "nnnn f fff f fy fy", 400),
    ("operators", "POST", "/v1/cluster", "nnnn f fff f fy ff", 400),
    ("operators", "GET", "/v1/databases", "nnnn y yyy y yy yy", 200),
    ("operators", "GET", "/v1/databases/{db}", "nnnn f yyy y yy fy", 200),
    ("operators", "PUT", "/v1/databases/{db}", "nnnn f fff f yy ff", 409),
    ("operators", "DELETE", "/v1/databases/{db}", "nnnn f fff f yy ff", 400),
    ("operators", "POST", "/v1/databases/{db}/undrop", "nnnn f fff f yy ff", 400),
    ("operators", "POST", "/v1/databases/{db}/purge", "nnnn f fff f yy ff", 400),
    ("operators", "POST", "/v1/databases/{db}/move", "nnnn f fff f yy ff", 400),
    ("operators", "GET", "/v1/status", "nnnn y yyy y yy yy", 200),
    ("operators", "POST", "/v1/findings/{item}/dismiss", "nnnn f fff f fy ff", 400),
    ("operators", "GET", "/", "yyyy y yyy y yy yy", 200),
    ("operators", "GET", "/console/{item}", "yyyy y yyy y yy yy", 404),
    ("operators", "GET", "/v1/databases/{db}/history", "nnnn f yyy y yy fy", 200),
    ("operators", "GET", "/v1/databases/{db}/compare", "nnnn f yyy y yy fy", 400),
    ("operators", "POST", "/v1/databases/{db}/query", "nnnn f yyy f yy ff", 400),
    ("operators", "GET", "/v1/databases/{db}/tables", "nnnn f yyy f yy ff", 200),
    ("operators", "GET", "/v1/databases/{db}/statements", "nnnn f yyy f yy ff", 200),
    ("operators", "GET", "/v1/databases/{db}/restore-points", "nnnn f fff f yy ff", 200),
    ("operators", "GET", "/v1/databases/{db}/restore-points/find", "nnnn f fff f yy ff", 400),
    ("operators", "GET", "/v1/databases/{db}/restore-points/activity", "nnnn f fff f yy ff", 400),
    ("operators", "POST", "/v1/databases/{db}/restore-points/verify", "nnnn f fff f yy ff", 400),
    ("operators", "GET", "/v1/nodes", "nnnn f fff f fy fy", 200),
    ("clients", "GET", "/v1/node", "nnnn f fff f fy fy", 200),
    ("operators", "GET", "/v1/databases/{db}/held", "nnnn f fff f yy ff", 200),
    ("operators", "GET", "/v1/databases/{db}/held/{item}", "nnnn f fff f yy ff", 404),
    ("operators", "DELETE", "/v1/databases/{db}/held/{item}", "nnnn f fff f yy ff", 404),
    ("operators", "POST", "/v1/databases/{db}/held/{item}/discard", "nnnn f fff f yy ff", 404),
    ("operators", "POST", "/v1/databases/{db}/held/{item}/replay", "nnnn f fff f yy ff", 404),
    ("operators", "POST", "/v1/databases/{db}/held/{item}/resolve", "nnnn f fff f yy ff", 400),
    ("operators", "GET", "/v1/databases/{db}/held/{item}/sql", "nnnn f fff f yy ff", 404),
    ("operators", "POST", "/v1/databases/{db}/held/replay", "nnnn f fff f yy ff", 400),
    ("operators", "POST", "/v1/databases/{db}/verify", "nnnn f fff f yy ff", 200),
    ("operators", "POST", "/v1/databases/{db}/copies/{item}/verify", "nnnn f fff f yy ff", 400),
    ("operators", "POST", "/v1/databases/{db}/promote", "nnnn f fff f yy ff", 200),
    ("operators", "POST", "/v1/databases/{db}/followers/{item}/remove", "nnnn f fff f yy ff", 400),
    ("operators", "GET", "/v1/databases/{db}/conflicts", "nnnn f fff f yy ff", 200),
    ("operators", "GET", "/v1/databases/{db}/conflicts/{item}", "nnnn f fff f yy ff", 404),
    ("operators", "POST", "/v1/databases/{db}/conflicts/{item}/resolve", "nnnn f fff f yy ff", 400),
    ("operators", "POST", "/v1/databases/{db}/resolve", "nnnn f fff f yy ff", 400),
];

/// What is in no row, and what asks for a database that is not there: the caller cannot tell them apart.
const NOTHING: &[(&str, &str, &str, &str, u16)] = &[
    ("clients", "GET", "/v1/nothing", "nnnn y yyy y yy yy", 404),
    ("clients", "GET", "/v2/pipeline", "nnnn y yyy y yy yy", 405),
    ("clients", "POST", "/health", "nnnn y yyy y yy yy", 405),
    ("clients", "POST", "/v1/nothing/x", "nnnn y yyy y yy yy", 404),
    ("clients", "GET", "/v1/databases/missing/position", "nnnn f fff f fy fy", 404),
    ("clients", "POST", "/missing/v3/pipeline", "nnnn f fff f fy ff", 404),
    ("clients", "POST", "/v1/databases/main/promote", "nnnn y yyy y yy yy", 404),
    ("operators", "POST", "/v3/pipeline", "nnnn y yyy y yy yy", 404),
    ("operators", "POST", "/v1/databases/missing/promote", "nnnn f fff f fy ff", 404),
];

/// A node with two databases, and the callers' tokens.
struct GuardedServer {
    served: Running,
    databases: Vec<Database>,
    tokens: Tokens,
    file: TokenFile,
    _directory: tempfile::TempDir,
}

async fn database(options: DatabaseOptions) -> Database {
    tokio::task::spawn_blocking(|| Database::open(options)).await.unwrap().unwrap()
}

impl GuardedServer {
    async fn start() -> GuardedServer {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("tokens");
        for (name, scopes) in CALLERS.iter().filter(|(_, scopes)| !scopes.is_empty()) {
            let expires = (*name == "expired").then(|| "2026-01-01".parse().unwrap());
            let grants = Grants::parse(scopes).unwrap();
            let entry = Entry { name: (*name).into(), grants, hash: hash_of(name), expires };
            TokenFile::at(&file).add(&entry).unwrap();
        }
        let tokens = Tokens::from_file(&file).unwrap();
        TokenFile::at(&file).revoke("revoked").unwrap();
        tokens.reload().unwrap();
        let known = tokens.clone();
        let mut databases = Vec::new();
        for name in ["main", "other"] {
            let mut options = DatabaseOptions::writer(directory.path().join(format!("{name}.db")));
            options.name = name.into();
            databases.push(database(options).await);
        }
        let all = databases.clone();
        let served = Running::start(move |advertise| {
            let server = Server::new("a", advertise).default_database("main");
            let server = server.logins(Logins::Tokens(tokens));
            all.into_iter().fold(server, |server, database| server.database(database).unwrap())
        });
        let (served, file) = (served.await, TokenFile::at(&file));
        GuardedServer { served, databases, tokens: known, file, _directory: directory }
    }
}

impl Drop for GuardedServer {
    fn drop(&mut self) {
        let databases = std::mem::take(&mut self.databases);
        std::thread::spawn(move || databases.iter().for_each(Database::close)).join().unwrap();
    }
}

const UPGRADE: &str = "connection: upgrade\r\nupgrade: websocket\r\nsec-websocket-version: 13\r\n\
                       sec-websocket-key: dGhlIHNhbXBsZSBub25jZQ==\r\nsec-websocket-protocol: hrana3\r\n";

async fn status(to: &str, method: &str, path: &str, token: Option<&str>) -> u16 {
    let token = token.map(|token| format!("authorization: Bearer {token}\r\n")).unwrap_or_default();
    asked(to, method, path, &format!("host: localhost\r\n{token}")).await
}

/// A request whose whole answer is not waited for. Each comes from an address of its own: failed logins are limited
/// by address.
async fn asked(to: &str, method: &str, path: &str, head: &str) -> u16 {
    static FROM: AtomicU32 = AtomicU32::new(0x7f01_0000);
    let from = Ipv4Addr::from(FROM.fetch_add(1, Ordering::Relaxed));
    let socket = TcpSocket::new_v4().unwrap();
    socket.bind(SocketAddr::from((from, 0))).unwrap();
    let mut socket = socket.connect(to.parse().unwrap()).await.unwrap();
    let body = match path.rsplit('/').next() {
        _ if method != "POST" => "",
        Some("pipeline") => r#"{"requests":[{"type":"execute","stmt":{"sql":"SELECT 1"}}]}"#,
        Some("cursor") => r#"{"batch":{"steps":[{"stmt":{"sql":"SELECT 1"}}]}}"#,
        Some("execute") => r#"{"stmt":{"sql":"SELECT 1"}}"#,
        Some("batch") => r#"{"batch":{"steps":[{"stmt":{"sql":"SELECT 1"}}]}}"#,
        Some("readers") => r#"{"node":"r1","position":"0.0.00000000000000000000000000000000"}"#,
        Some("gateway" | "replay") => "x",
        _ => "{}",
    };
    let length = body.len();
    let (method, upgrade) = match method {
        "UPGRADE" => ("GET", UPGRADE),
        method => (method, ""),
    };
    let request = format!(
        "{method} {path} HTTP/1.1\r\n{head}{upgrade}content-type: application/json\r\n\
         content-length: {length}\r\n\r\n{body}"
    );
    socket.write_all(request.as_bytes()).await.unwrap();
    let mut line = [0; 12];
    socket.read_exact(&mut line).await.unwrap();
    std::str::from_utf8(&line[9..]).unwrap().parse().unwrap()
}

/// The paths of a pattern.
fn paths(pattern: &str) -> Vec<String> {
    let path = pattern.replace("{item}", "7");
    match path.strip_prefix("/{db}?") {
        Some(rest) => {
            vec![if rest.is_empty() { "/".into() } else { rest.into() }, format!("/main{rest}")]
        }
        None => vec![path.replace("{db}", "main")],
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn everybody_gets_what_their_token_is_for_and_nothing_else() {
    let node = GuardedServer::start().await;
    let mut wrong = Vec::new();
    for (door, method, pattern, letters, good) in ACCESS.iter().chain(NOTHING) {
        let to = if *door == "clients" { &node.served.client } else { &node.served.admin };
        let letters: Vec<char> = letters.chars().filter(|letter| *letter != ' ').collect();
        assert_eq!(letters.len(), CALLERS.len(), "{pattern}");
        for path in paths(pattern) {
            for ((name, _), letter) in CALLERS.iter().zip(&letters) {
                let expected = match letter {
                    'n' => 401,
                    'f' => 403,
                    _ => *good,
                };
                let token = (*name != "nobody").then_some(*name);
                let mut got = status(to, method, &path, token).await;
                // A node sends few copies at once, and those whose clients have just left may not have ended yet.
                let is_copy = path.ends_with("/export") || path.ends_with("/snapshot");
                let began = std::time::Instant::now();
                while got == 503 && is_copy && began.elapsed().as_secs() < 30 {
                    tokio::time::sleep(std::time::Duration::from_millis(20)).await;
                    got = status(to, method, &path, token).await;
                }
                if got != expected {
                    wrong.push(format!("{door} {method} {path} by {name}: {got}, not {expected}"));
                }
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

/// A page in a browser is kept out although it comes with a token, and by every door.
#[tokio::test(flavor = "multi_thread")]
async fn what_was_meant_for_another_host_or_sent_by_a_page_is_refused() {
    let node = GuardedServer::start().await;
    let heads = [
        ("host: evil.example\r\n", 421),
        ("host: localhost\r\norigin: https://evil.example\r\n", 403),
        ("host: localhost\r\nsec-fetch-site: cross-site\r\n", 403),
    ];
    for (door, method, pattern, ..) in ACCESS {
        let to = if *door == "clients" { &node.served.client } else { &node.served.admin };
        for path in paths(pattern) {
            for (head, expected) in heads {
                let head = format!("{head}authorization: Bearer operator\r\n");
                let got = asked(to, method, &path, &head).await;
                assert_eq!(got, expected, "{door} {method} {path}: {head}");
            }
        }
    }
}

#[test]
fn every_request_that_is_answered_is_in_the_table() {
    let listed: Vec<_> =
        ACCESS.iter().map(|(door, method, path, ..)| (*door, *method, *path)).collect();
    for route in routes() {
        assert!(listed.contains(&route), "{route:?} has no row in ACCESS: who may ask it?");
    }
    for row in listed {
        assert!(routes().contains(&row), "{row:?} is answered no more");
    }
}

/// What goes on for ever ends when its caller's token is taken back.
#[tokio::test(flavor = "multi_thread")]
async fn a_feed_ends_with_its_token() {
    let node = GuardedServer::start().await;
    let open = async |path: &str| {
        let mut socket = TcpStream::connect(&node.served.client).await.unwrap();
        let head = format!(
            "GET /v1/databases/main/{path} HTTP/1.1\r\nhost: localhost\r\nauthorization: Bearer replicate\r\n\
             connection: close\r\n\r\n"
        );
        socket.write_all(head.as_bytes()).await.unwrap();
        socket
    };
    let begin = node.databases[0].position();
    let mut feed = open(&format!("changes?after={begin}&follow=true")).await;
    let mut wake = open("wake?node=r1").await;
    let write = async |sql: &str| {
        let mut session = node.databases[0].session();
        let program = Program::single(Statement::new(sql, []));
        session.run(program, &RequestOptions::default()).await.unwrap();
    };
    write("CREATE TABLE t (x)").await;
    let mut head = [0; 12];
    for socket in [&mut feed, &mut wake] {
        socket.read_exact(&mut head).await.unwrap();
        assert_eq!(&head[9..], b"200");
    }
    let (mut told, mut piece) = (String::new(), [0; 1024]);
    while !told.contains("CREATE TABLE t") {
        let read = tokio::time::timeout(SOON, feed.read(&mut piece));
        let n = read.await.expect("the commit is told").unwrap();
        assert_ne!(n, 0, "{told}");
        told.push_str(std::str::from_utf8(&piece[..n]).unwrap());
    }

    node.file.remove("replicate").unwrap();
    node.tokens.reload().unwrap();
    // The node does not recheck the token for this long.
    tokio::time::sleep(Duration::from_millis(1100)).await;
    write("INSERT INTO t VALUES ('after')").await;
    let rest = async |socket: &mut TcpStream| {
        let mut rest = String::new();
        let read = socket.read_to_string(&mut rest);
        tokio::time::timeout(SOON, read).await.expect("it ends").unwrap();
        rest
    };
    let told = rest(&mut feed).await;
    assert!(told.contains("AUTH_REQUIRED") && !told.contains("after"), "{told}");
    rest(&mut wake).await;
}

/// `run --admin-listen` is for status and metrics, and must not open the application's rows to whoever can connect.
#[tokio::test(flavor = "multi_thread")]
async fn an_admin_address_alone_allows_only_monitoring_without_tokens() {
    let directory = tempfile::tempdir().unwrap();
    let main = database(DatabaseOptions::writer(directory.path().join("main.db"))).await;
    let admin = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let to = admin.local_addr().unwrap().to_string();
    let server = Server::new("a", "").default_database("main").database(main.clone()).unwrap();
    let (end, ended) = tokio::sync::oneshot::channel::<()>();
    let serving = tokio::spawn(server.serve_on(None, Some(admin), async { drop(ended.await) }));

    for (_, method, pattern, letters, good) in ACCESS.iter().filter(|row| row.0 == "operators") {
        let expected = if letters.ends_with('y') { *good } else { 403 };
        for path in paths(pattern) {
            assert_eq!(status(&to, method, &path, None).await, expected, "{method} {path}");
        }
    }
    drop(end);
    serving.await.unwrap().unwrap();
    tokio::task::spawn_blocking(move || main.close()).await.unwrap();
}
