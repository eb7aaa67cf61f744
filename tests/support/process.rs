//! Nodes of the real binary, each a process with a folder of its own, and plain requests to them.
//!
//! Everything dies with the test: a node that goes out of scope is killed. A node can also be
//! killed on purpose and started again on the same folder, at the same addresses.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use serde_json::Value as Json;

use super::ports::Ports;
use super::program::PROGRAM;
use super::{PATIENCE, retry, sized};

/// One node.
pub struct Node {
    child: Option<Child>,
    folder: PathBuf,
    /// Where clients reach it.
    pub listen: SocketAddr,
    /// Where operators do.
    pub admin: SocketAddr,
    /// Another version to run in place of this one.
    pub program: Option<std::ffi::OsString>,
    _ports: Ports,
}

impl Drop for Node {
    fn drop(&mut self) {
        self.kill();
    }
}

impl Node {
    /// Configures a node called `name` in a folder of its own below `dir`. `database` is the body
    /// of `[databases.main]`.
    pub fn new(dir: &Path, name: &str, database: &str) -> Node {
        Node::on(Ports::reserve(3), dir, name, database)
    }

    /// The same, with given ports for clients, operators and peers.
    pub fn on(ports: Ports, dir: &Path, name: &str, database: &str) -> Node {
        let folder = dir.join(name);
        std::fs::create_dir_all(&folder).unwrap();
        let [listen, admin, peer] = [0, 1, 2].map(|index| ports.address(index));
        let config = format!(
            "[node]\nname = \"{name}\"\ndata_dir = {folder:?}\nlisten = \"{listen}\"\n\
             admin_listen = \"{admin}\"\npeer_listen = \"{peer}\"\n\
             [databases.main]\ndefault = true\n{database}"
        );
        std::fs::write(folder.join("syncline.toml"), config).unwrap();
        Node { child: None, folder, listen, admin, program: None, _ports: ports }
    }

    /// A figure of `/proc/PID/status`, in KiB.
    pub fn memory(&self, field: &str) -> u64 {
        let id = self.child.as_ref().expect("it runs").id();
        let status = std::fs::read_to_string(format!("/proc/{id}/status")).unwrap();
        let line = status.lines().find_map(|line| line.strip_prefix(field)?.strip_prefix(':'));
        line.unwrap().split_whitespace().next().unwrap().parse().unwrap()
    }

    /// Starts the process, without waiting for it.
    pub fn start(&mut self) {
        self.start_with(&[]);
    }

    /// Starts the process with more arguments.
    pub fn start_and(&mut self, arguments: &[&str]) {
        self.spawn(arguments, &[]);
    }

    /// Starts the process with more variables in its environment.
    pub fn start_with(&mut self, environment: &[(&str, String)]) {
        self.spawn(&[], environment);
    }

    /// Starts the process with more of both.
    pub fn spawn(&mut self, arguments: &[&str], environment: &[(&str, String)]) {
        assert!(self.child.is_none(), "it runs already");
        let log = std::fs::File::options().create(true).append(true).open(self.log()).unwrap();
        let child = Command::new(self.program.clone().unwrap_or(PROGRAM.into()))
            .arg("serve")
            .arg("-c")
            .arg(self.folder.join("syncline.toml"))
            .args(arguments)
            .envs(environment.iter().map(|(name, value)| (name, value)))
            .stdin(Stdio::null())
            .stdout(log.try_clone().unwrap())
            .stderr(log)
            .spawn()
            .unwrap();
        self.child = Some(child);
    }

    /// Waits until it serves.
    pub fn wait_ready(&mut self) {
        if let Some(code) = self.ready_or_ended() {
            panic!("it ended with {code}:\n{}", self.logged());
        }
    }

    /// Waits until it serves or lacks only its first follower (none), or has ended by itself (its exit code).
    pub fn ready_or_ended(&mut self) -> Option<i32> {
        retry("the node is ready", || match request(self.listen, "GET", "/ready", "") {
            Ok((200, _)) => Ok(None),
            Ok((503, why)) if why.contains("waits for its first follower") => Ok(None),
            _ => self.ended().map(Some).ok_or_else(|| self.logged()),
        })
    }

    /// The exit code, if it has ended by itself; a signal counts as 128 and its number.
    pub fn ended(&mut self) -> Option<i32> {
        use std::os::unix::process::ExitStatusExt;
        let status = self.child.as_mut().expect("it was started").try_wait().unwrap()?;
        self.child = None;
        status.code().or(status.signal().map(|signal| 128 + signal))
    }

    /// Waits until it has ended by itself; the exit code.
    pub fn wait_ended(&mut self) -> i32 {
        retry("the node ends", || self.ended().ok_or_else(|| self.logged()))
    }

    /// Asks it to end, as a supervisor does, and expects a clean exit.
    pub fn stop(&mut self) {
        self.signal(libc::SIGTERM);
        assert_eq!(self.wait_ended(), 0, "{}", self.logged());
    }

    /// The same with writes that its queue has not taken. Releases up to 0.4.0 do not report those.
    pub fn stop_unpublished(&mut self) {
        self.signal(libc::SIGTERM);
        let exit = self.wait_ended();
        let is_reported = exit == 5 && self.logged().contains("STOP_INCOMPLETE");
        assert!(is_reported || exit == 0 && self.program.is_some(), "{exit}: {}", self.logged());
    }

    /// `kill -9`, as a crash of the process is.
    pub fn kill(&mut self) {
        if let Some(mut child) = self.child.take() {
            let _ = child.kill();
            let _ = child.wait();
        }
    }

    /// The id of its process.
    pub fn pid(&self) -> u32 {
        self.child.as_ref().expect("it was started").id()
    }

    /// Sends a signal; after SIGSTOP, returns once the process stands still.
    pub fn signal(&self, signal: i32) {
        let pid = self.pid() as libc::pid_t;
        // SAFETY: the process is our child and was not waited for: the id is still its own.
        assert_eq!(unsafe { libc::kill(pid, signal) }, 0);
        if signal == libc::SIGSTOP {
            let mut status = 0;
            // SAFETY: waits for this child, and fills the integer it is given.
            let seen = unsafe { libc::waitpid(pid, &mut status, libc::WUNTRACED) };
            assert!(seen == pid && libc::WIFSTOPPED(status), "it ended:\n{}", self.logged());
        }
    }

    /// Its folder.
    pub fn folder(&self) -> &Path {
        &self.folder
    }

    fn log(&self) -> PathBuf {
        self.folder.join("log")
    }

    /// What it has logged so far.
    pub fn logged(&self) -> String {
        std::fs::read_to_string(self.log()).unwrap_or_default()
    }

    /// Where its copy of `main` stands. Without `verified`, which each node advances at a moment of its own.
    pub fn position(&self) -> Result<Json, String> {
        let (status, body) = request(self.listen, "GET", "/v1/databases/main/position", "")?;
        if status != 200 {
            return Err(format!("{status}: {body}"));
        }
        let mut position: Json = serde_json::from_str(&body).map_err(|e| format!("{e}: {body}"))?;
        position.as_object_mut().expect("a position is an object").remove("verified");
        Ok(position)
    }
}

/// Runs one statement with arguments in Hrana's form; its result, or why it failed.
pub fn execute(node: SocketAddr, sql: &str, args: &[Json]) -> Result<Json, String> {
    let statement = serde_json::json!({"sql": sql, "args": args});
    let requests = serde_json::json!([{"type": "execute", "stmt": statement}, {"type": "close"}]);
    let body = serde_json::json!({"requests": requests}).to_string();
    let (status, answer) = request(node, "POST", "/v2/pipeline", &body)?;
    let mut answer: Json = serde_json::from_str(&answer).map_err(|e| format!("{e}: {answer}"))?;
    match answer.pointer_mut("/results/0/response/result") {
        Some(result) if status == 200 => Ok(result.take()),
        _ => Err(format!("{status}: {answer}")),
    }
}

/// One HTTP request on a connection of its own: the status and the body.
pub fn request(
    node: SocketAddr,
    method: &str,
    path: &str,
    body: &str,
) -> Result<(u16, String), String> {
    let stream = ask(node, method, path, body).map_err(|e| e.to_string())?;
    answer(stream)
}

/// How long a node may work on one request. Some statements of the long rounds write gigabytes.
pub fn longest_request() -> Duration {
    sized(PATIENCE, PATIENCE, 10 * PATIENCE)
}

/// Sends a request, and does not wait for its answer.
pub fn ask(node: SocketAddr, method: &str, path: &str, body: &str) -> std::io::Result<TcpStream> {
    let mut stream = TcpStream::connect(node)?;
    stream.set_read_timeout(Some(longest_request()))?;
    write!(
        stream,
        "{method} {path} HTTP/1.1\r\nhost: {node}\r\nconnection: close\r\n\
         content-type: application/json\r\ncontent-length: {}\r\n\r\n{body}",
        body.len()
    )?;
    Ok(stream)
}

/// The answer to [`ask`]: the status and the body.
pub fn answer(mut stream: TcpStream) -> Result<(u16, String), String> {
    let mut answer = String::new();
    stream.read_to_string(&mut answer).map_err(|e| e.to_string())?;
    let (head, body) = answer.split_once("\r\n\r\n").ok_or("the answer was cut off")?;
    let status = head.split(' ').nth(1).and_then(|s| s.parse().ok()).ok_or("no status")?;
    Ok((status, body.to_owned()))
}
