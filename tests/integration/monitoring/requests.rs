//! What a node's log says, for machines: every line of its life is one object, and a request's lines carry
//! its trace, through the reader that sends it on to the writer.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use serde_json::{Value as Json, json};

use crate::support::process::{Node, execute, request};
use crate::support::program::PROGRAM;
use crate::support::wait_until;

const TRACE: &str = "4bf92f3577b34da6a3ce929d0e0e4736";
const ASKS: &str = "00f067aa0ba902b7";

fn start(node: &mut Node) {
    node.spawn(&["--log-format", "json"], &[("SYNCLINE_LOG", "debug".into())]);
    node.wait_ready();
}

fn nodes(dir: &Path) -> (Node, Node) {
    let backing = format!("backing = \"sqlite:{}\"\n", dir.join("main.db").display());
    let mut writer = Node::new(dir, "writer", &backing);
    start(&mut writer);
    let reader = format!("role = \"reader\"\nworking_copy = \"memory\"\n{backing}");
    let mut reader = Node::new(dir, "reader", &reader);
    start(&mut reader);
    (writer, reader)
}

/// Each line as the object it must be.
fn lines(log: &str) -> Vec<Json> {
    let read = |line: &str| -> Json {
        let line: Json = serde_json::from_str(line).unwrap_or_else(|e| panic!("{e}: {line}"));
        for part in ["timestamp", "level", "target", "message"] {
            assert!(line[part].is_string(), "no {part} in {line}");
        }
        assert!(line["fields"].is_object(), "{line}");
        line
    };
    log.lines().map(read).collect()
}

fn says<'a>(lines: &'a [Json], message: &str) -> Option<&'a Json> {
    lines.iter().find(|line| line["message"].as_str().unwrap().contains(message))
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn every_line_of_a_nodes_life_is_one_object() {
    let dir = tempfile::tempdir().unwrap();
    let (mut writer, mut reader) = nodes(dir.path());
    execute(reader.listen, "CREATE TABLE t (x)", &[]).unwrap();
    let secret = json!({"type": "text", "value": "a value that no log has"});
    execute(writer.listen, "INSERT INTO t VALUES (?)", &[secret]).unwrap();
    execute(writer.listen, "SELECT nothing FROM t WHERE x = 'nor that one'", &[]).unwrap_err();
    request(writer.listen, "DELETE", "/v3/pipeline", "").unwrap();
    writer.signal(libc::SIGHUP);
    wait_until("it noted the signal", || writer.logged().contains("SIGHUP"));
    writer.kill();
    execute(reader.listen, "INSERT INTO t VALUES (2)", &[]).unwrap_err();
    reader.signal(libc::SIGTERM);
    assert_eq!(reader.wait_ended(), 0, "{}", reader.logged());

    let (of_writer, of_reader) = (lines(&writer.logged()), lines(&reader.logged()));
    assert!(says(&of_writer, "serves http://").is_some());
    assert!(says(&of_reader, "draining: SIGTERM").is_some());
    let wrong = of_writer.iter().find(|line| line["fields"]["code"] == "METHOD_NOT_ALLOWED");
    let wrong = wrong.expect("the request that was refused");
    assert_eq!((&wrong["fields"]["status"], &wrong["level"]), (&405.into(), &"DEBUG".into()));
    let pipeline = of_writer.iter().find(|line| line["fields"]["route"] == "pipeline").unwrap();
    assert_eq!(pipeline["fields"]["principal"], "anyone");
    assert!(pipeline["fields"]["took_us"].is_u64(), "{pipeline}");
    for value in ["a value that no log has", "nor that one"] {
        assert!(!writer.logged().contains(value), "{value:?} was logged");
    }
}

/// Also what comes before there is anything to serve, and what ends a node.
#[test]
fn the_error_that_ends_a_node_is_an_object_too() {
    let dir = tempfile::tempdir().unwrap();
    let config = dir.path().join("wrong.toml");
    std::fs::write(&config, "[node]\nnmae = \"a\"\n[databases.main]\nbacking = \"x:y\"\n").unwrap();
    let run = |form: &str| {
        let mut command = Command::new(PROGRAM);
        let file = config.to_str().unwrap();
        command.args(["serve", "-c", file, "--log-format", form]).output().unwrap()
    };
    let (machines, people) = (run("json"), run("text"));
    assert_eq!((machines.status.code(), people.status.code()), (Some(2), Some(2)));
    let log = lines(std::str::from_utf8(&machines.stderr).unwrap());
    let last = says(&log, "nmae").expect("the key that is unknown");
    assert_eq!((&last["level"], &last["fields"]["exit"]), (&"ERROR".into(), &2.into()));
    let text = String::from_utf8(people.stderr).unwrap();
    assert!(text.contains("nmae") && !text.contains('{'), "{text}");

    let (writer, _reader) = nodes(dir.path());
    let backing = format!("backing = \"sqlite:{}\"\n", dir.path().join("main.db").display());
    let mut second = Node::new(dir.path(), "second", &backing);
    second.spawn(&["--log-format", "json"], &[]);
    assert_eq!(second.ready_or_ended(), Some(4), "{}", second.logged());
    let log = lines(&second.logged());
    assert!(says(&log, "writer").is_some(), "the holder is named: {log:?}");
    drop(writer);
}

/// Sends a request with headers of its own; the head of the answer, in lower case.
fn head_of(node: SocketAddr, line: &str, headers: &str, body: &str) -> String {
    let mut stream = TcpStream::connect(node).unwrap();
    stream.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
    let length = body.len();
    write!(
        stream,
        "{line} HTTP/1.1\r\nhost: {node}\r\nconnection: close\r\n{headers}\
         content-type: application/json\r\ncontent-length: {length}\r\n\r\n{body}"
    )
    .unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).unwrap();
    answer.split("\r\n\r\n").next().unwrap().to_lowercase()
}

fn header<'a>(head: &'a str, name: &str) -> Option<&'a str> {
    head.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(": "))
}

#[test]
fn a_trace_goes_from_the_client_through_the_reader_to_the_writer() {
    let dir = tempfile::tempdir().unwrap();
    let (writer, reader) = nodes(dir.path());
    let statement = json!({"type": "execute", "stmt": {"sql": "CREATE TABLE t (x)"}});
    let body = json!({"requests": [statement, {"type": "close"}]}).to_string();
    let asks = format!("traceparent: 00-{TRACE}-{ASKS}-01\r\ntracestate: a=1\r\n");
    let head = head_of(reader.listen, "POST /v2/pipeline", &asks, &body);
    assert!(head.starts_with("http/1.1 200"), "{head}");
    let response = header(&head, "traceresponse").expect("its span's name");
    let [_, trace, span, flags] = response.split('-').collect::<Vec<_>>()[..] else {
        panic!("{response}")
    };
    assert_eq!((trace, flags), (TRACE, "01"));

    let in_trace = |node: &Node| {
        let mut all = lines(&node.logged());
        all.retain(|line| line["trace_id"] == TRACE);
        all
    };
    let answered = |lines: &[Json]| says(lines, "answered").map(|line| line["span_id"].clone());
    wait_until("both have logged it", || {
        answered(&in_trace(&reader)).is_some() && answered(&in_trace(&writer)).is_some()
    });
    let (there, here) = (answered(&in_trace(&writer)), answered(&in_trace(&reader)));
    assert_eq!(here, Some(span.into()), "the reader's span is the one that it told");
    assert!(there != here && there != Some(ASKS.into()), "each has a span of its own: {there:?}");

    // An invalid traceparent is ignored, and the response has no trace.
    let wrong = format!("traceparent: 00-{}-{ASKS}-01\r\n", TRACE.to_uppercase());
    let head = head_of(reader.listen, "GET /health", &wrong, "");
    assert!(head.starts_with("http/1.1 200") && header(&head, "traceresponse").is_none(), "{head}");
}

/// As load balancers ask.
#[test]
fn ready_answers_a_head_with_its_status_alone() {
    let dir = tempfile::tempdir().unwrap();
    let (writer, reader) = nodes(dir.path());
    for (node, asked, status) in [
        (&writer, "/ready?role=writer", 200),
        (&writer, "/ready?role=reader", 503),
        (&reader, "/ready?role=reader&max_stale=1h", 200),
        (&reader, "/ready?max_stale=0s", 503),
        (&reader, "/ready?role=king", 400),
    ] {
        let get = request(node.listen, "GET", asked, "").unwrap();
        assert_eq!(get.0, status, "{asked}: {}", get.1);
        let head = request(node.listen, "HEAD", asked, "").unwrap();
        assert_eq!(head, (status, String::new()), "{asked}");
    }
}
