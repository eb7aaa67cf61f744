//! No secret stands in anything that a node writes or answers, however much it is asked to log.

use std::fs::File;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Stdio};
use std::time::Duration;

use crate::support::ports::Ports;
use crate::support::program::command;
use crate::support::wait_until;

/// Secrets, each in a place where one belongs or is put by mistake.
const NODE: &str = "hunter2-node";
const SHOWN: &str = "hunter2-shown";
const IN_URL: &str = "hunter2-url";
const JWT: &str = "hunter2-jwt-that-is-32-bytes-long";
const DATABASE: &str = "hunter2-database";
const VALUE: &str = "hunter2-value";

/// A node that logs all it can, and everything that is heard of it.
struct Watched {
    dir: tempfile::TempDir,
    listen: SocketAddr,
    process: Child,
    said: String,
    _ports: Ports,
}

impl Watched {
    fn start(auth: &str, database: &str) -> Watched {
        let dir = tempfile::tempdir().unwrap();
        let at = |name: &str| dir.path().join(name);
        let ports = Ports::reserve(1);
        let listen = ports.address(0);
        let text = format!(
            "[node]\nlisten = '{listen}'\nadmin_listen = '127.0.0.1:0'\ndata_dir = {:?}\n\
             audit_log = {:?}\n[auth]\nnode_token = '{NODE}'\n{auth}\n{database}\n",
            at("data"),
            at("audit"),
        );
        std::fs::write(at("c.toml"), text).unwrap();
        let mut serve = command(&["serve", "-c", at("c.toml").to_str().unwrap()]);
        serve.env("SYNCLINE_LOG", "trace").stderr(File::create(at("log")).unwrap());
        let process = serve.stdout(Stdio::null()).spawn().unwrap();
        Watched { dir, listen, process, said: String::new(), _ports: ports }
    }

    /// Other users of the machine cannot read the node's files.
    fn is_for_its_owner_alone(&self) {
        let data = self.file("data");
        let files = std::fs::read_dir(&data).unwrap().map(|entry| entry.unwrap().path());
        let all: Vec<PathBuf> = files.chain([data]).collect();
        assert!(all.iter().any(|path| path.ends_with("main.db-wal")), "{all:?}");
        for path in all {
            let mode = std::fs::metadata(&path).unwrap().permissions().mode();
            assert_eq!(mode & 0o077, 0, "{}: {mode:o}", path.display());
        }
    }

    fn file(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    /// Runs a command, and notes what it says; whether it said yes.
    fn run(&mut self, arguments: &[&str]) -> bool {
        let output = command(arguments).env("SYNCLINE_TOKEN", SHOWN).output().unwrap();
        self.said += &String::from_utf8_lossy(&[output.stdout, output.stderr].concat());
        output.status.success()
    }

    /// Sends bytes as they are, and notes what comes back within a moment.
    fn send(&mut self, bytes: &[u8]) {
        let mut stream = TcpStream::connect(self.listen).unwrap();
        stream.set_read_timeout(Some(Duration::from_millis(500))).unwrap();
        stream.write_all(bytes).unwrap();
        let mut answer = Vec::new();
        let _ = stream.read_to_end(&mut answer);
        self.said += &String::from_utf8_lossy(&answer);
    }

    /// Ends it; everything that it wrote, its arguments and what it answered.
    fn all(mut self) -> String {
        let arguments = Path::new("/proc").join(self.process.id().to_string()).join("cmdline");
        self.said += &std::fs::read_to_string(arguments).unwrap_or_default();
        self.process.kill().unwrap();
        self.process.wait().unwrap();
        for name in ["log", "audit"] {
            self.said += &std::fs::read_to_string(self.file(name)).unwrap_or_default();
        }
        self.said
    }
}

/// A WebSocket's first message.
fn hello() -> Vec<u8> {
    let text = format!("{{\"type\":\"hello\",\"jwt\":\"{SHOWN}\"}}");
    let head = "GET / HTTP/1.1\r\nhost: localhost\r\nconnection: upgrade\r\nupgrade: websocket\r\n\
                sec-websocket-version: 13\r\nsec-websocket-key: AAAAAAAAAAAAAAAAAAAAAA==\r\n\
                sec-websocket-protocol: hrana3\r\n\r\n";
    // A text of less than 126 bytes, masked with zeros.
    let frame = [0x81, 0x80 | u8::try_from(text.len()).unwrap(), 0, 0, 0, 0];
    [head.as_bytes(), &frame, text.as_bytes()].concat()
}

fn insert() -> Vec<u8> {
    let body = format!(
        "{{\"requests\":[{{\"type\":\"execute\",\"stmt\":{{\"sql\":\"INSERT INTO t VALUES (?)\",\
         \"args\":[{{\"type\":\"text\",\"value\":\"{VALUE}\"}}]}}}}]}}"
    );
    let head = format!(
        "POST /v3/pipeline HTTP/1.1\r\nhost: localhost\r\nauthorization: Bearer {SHOWN}\r\n\
         content-length: {}\r\n\r\n",
        body.len()
    );
    [head.as_bytes(), body.as_bytes()].concat()
}

fn assert_silent(said: &str, secrets: &[&str]) {
    for secret in secrets {
        let at = said.find(secret);
        assert!(at.is_none(), "{secret}: …{}", &said[at.unwrap().saturating_sub(200)..]);
    }
}

#[test]
fn a_probe_without_a_token_passes_and_reveals_no_database_name() {
    let jwt = format!("mode = 'jwt'\njwt_algorithm = 'HS256'\njwt_key = '{JWT}'");
    let mut node = Watched::start(&jwt, "");
    let url = format!("http://{}", node.listen);
    wait_until("it serves", || node.run(&["health", &url]));
    let mut outputs = Vec::new();
    for name in ["main", "absent"] {
        for options in [&[][..], &["--local"]] {
            outputs.push(
                command(&["health", &format!("{url}/{name}")]).args(options).output().unwrap(),
            );
        }
    }
    let passes_with_wrong_token = node.run(&["health", &format!("{url}/main")]);
    node.all();
    assert!(!passes_with_wrong_token);
    for output in outputs {
        let warning = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success() && warning.contains("is not checked"), "{output:?}");
    }
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn no_secret_of_those_who_come_in_is_written_or_answered() {
    let jwt = format!("mode = 'jwt'\njwt_algorithm = 'HS256'\njwt_key = '{JWT}'");
    let dir = tempfile::tempdir().unwrap();
    let tokens = dir.path().join("tokens");
    assert!(
        command(&["token", "create", "a", "--scope", "main:read", "--file"])
            .arg(&tokens)
            .stdout(Stdio::null())
            .status()
            .unwrap()
            .success()
    );
    for auth in [jwt, format!("mode = 'tokens'\ntokens_file = {tokens:?}")] {
        let mut node = Watched::start(&auth, "");
        let url = format!("http://{}", node.listen);
        wait_until("it serves", || node.run(&["health", &url]));
        assert!(!node.run(&["shell", &url, "-c", "SELECT 1"]));
        let with_password = format!("http://u:{IN_URL}@{}", node.listen);
        assert!(!node.run(&["shell", &with_password, "-c", "SELECT 1"]));
        assert!(!node.run(&["status", &url]));
        assert!(!node.run(&["status", &format!("libsql://u:{IN_URL}@{}", node.listen)]));
        assert!(!node.run(&["status", &format!("{url}/?authToken={IN_URL}")]));
        node.is_for_its_owner_alone();
        let config = node.file("c.toml").display().to_string();
        assert!(node.run(&["config", "show", "-c", &config]));
        node.send(&hello());
        node.send(&insert());
        let said = node.all();
        assert!(said.contains("AUTH_REQUIRED") && said.contains("hidden"), "{said}");
        assert!(said.contains("hello_error"), "{said}");
        assert_silent(&said, &[NODE, SHOWN, IN_URL, JWT, VALUE]);
    }
}

#[test]
fn no_password_of_a_backing_database_is_written() {
    let database =
        format!("[databases.main]\nbacking = 'postgres://u:{DATABASE}@127.0.0.1:1/shop'");
    let mut node = Watched::start("mode = 'none'", &database);
    let log = node.file("log");
    let logged = || std::fs::read_to_string(&log).unwrap();
    wait_until("it waits for its server", || logged().contains("waiting for the backing database"));
    let config = node.file("c.toml").display().to_string();
    assert!(node.run(&["config", "show", "-c", &config]));
    assert!(node.run(&["explain", "-c", &config]));
    assert_silent(&node.all(), &[DATABASE]);
}
