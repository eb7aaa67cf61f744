//! Spans that nodes export: a small collector takes what arrives, and reads as much of it as shows that a
//! client's trace goes through the reader to the writer, and that its flag is honoured.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::path::Path;
use std::sync::{Arc, Mutex};

use serde_json::json;

use crate::support::process::{Node, request};
use crate::support::wait_until;

const TRACE: &str = "4bf92f3577b34da6a3ce929d0e0e4736";
const QUIET: &str = "ffffffffffffffffffffffffffffffff";
const ASKS: &str = "00f067aa0ba902b7";

/// What this test needs of a span.
#[derive(Debug, Clone, Default)]
struct Span {
    service: String,
    trace: String,
    id: String,
    parent: String,
    kind: u64,
    route: String,
}

/// The fields of a protobuf message: their numbers and contents.
fn fields(mut bytes: &[u8]) -> Vec<(u64, Content<'_>)> {
    let mut fields = Vec::new();
    while !bytes.is_empty() {
        let tag = varint(&mut bytes);
        let content = match tag & 7 {
            0 => Content::Number(varint(&mut bytes)),
            1 => Content::Bytes(take(&mut bytes, 8)),
            2 => {
                let length = varint(&mut bytes) as usize;
                Content::Bytes(take(&mut bytes, length))
            }
            5 => Content::Bytes(take(&mut bytes, 4)),
            other => panic!("no such kind of field: {other}"),
        };
        fields.push((tag >> 3, content));
    }
    fields
}

enum Content<'a> {
    Number(u64),
    Bytes(&'a [u8]),
}

fn take<'a>(bytes: &mut &'a [u8], length: usize) -> &'a [u8] {
    let (taken, rest) = bytes.split_at(length);
    *bytes = rest;
    taken
}

fn varint(bytes: &mut &[u8]) -> u64 {
    let mut value = 0;
    for shift in (0..).step_by(7) {
        let byte = take(bytes, 1)[0];
        value |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            break;
        }
    }
    value
}

/// The messages in the fields with this number.
fn messages(bytes: &[u8], number: u64) -> Vec<&[u8]> {
    let found = fields(bytes).into_iter().filter_map(|(field, content)| match content {
        Content::Bytes(bytes) if field == number => Some(bytes),
        _ => None,
    });
    found.collect()
}

/// The text of an attribute (1 is its name, 2 its value, whose field 1 is a text).
fn attribute(attributes: &[&[u8]], name: &str) -> String {
    let is_it = |attribute: &&&[u8]| messages(attribute, 1).first() == Some(&name.as_bytes());
    let value = attributes.iter().find(is_it).and_then(|a| messages(a, 2).first().copied());
    let text = value.and_then(|value| messages(value, 1).first().copied());
    String::from_utf8_lossy(text.unwrap_or_default()).into_owned()
}

/// `ExportTraceServiceRequest`: 1 resource spans (1 resource, 2 scope spans (2 spans)).
fn spans(request: &[u8]) -> Vec<Span> {
    let mut all = Vec::new();
    for of_resource in messages(request, 1) {
        let resource = messages(of_resource, 1).first().map_or(vec![], |r| messages(r, 1));
        let service = attribute(&resource, "service.name");
        for span in messages(of_resource, 2).iter().flat_map(|scope| messages(scope, 2)) {
            all.push(Span { service: service.clone(), ..one(span) });
        }
    }
    all
}

/// `Span`: 1 trace id, 2 span id, 4 parent, 6 kind, 9 attributes.
fn one(span: &[u8]) -> Span {
    let hex = |number| {
        let bytes = messages(span, number).first().copied().unwrap_or_default();
        bytes.iter().map(|byte| format!("{byte:02x}")).collect::<String>()
    };
    let kind = fields(span).into_iter().find_map(|(field, content)| match content {
        Content::Number(kind) if field == 6 => Some(kind),
        _ => None,
    });
    let route = attribute(&messages(span, 9), "http.route");
    let (trace, id, parent, kind) = (hex(1), hex(2), hex(4), kind.unwrap_or_default());
    Span { service: String::new(), trace, id, parent, kind, route }
}

/// Takes what is posted to `/v1/traces`.
#[derive(Clone)]
struct Collector {
    address: SocketAddr,
    spans: Arc<Mutex<Vec<Span>>>,
}

impl Collector {
    fn start() -> Collector {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let collector = Collector { address, spans: Arc::default() };
        let of_thread = collector.clone();
        std::thread::spawn(move || {
            for stream in listener.incoming() {
                let of_connection = of_thread.clone();
                std::thread::spawn(move || of_connection.serve(stream.unwrap()));
            }
        });
        collector
    }

    fn serve(&self, mut stream: TcpStream) {
        let (mut given, mut buffer) = (Vec::new(), [0; 4096]);
        loop {
            let head = given.windows(4).position(|four| four == b"\r\n\r\n").map(|at| at + 4);
            let length = head.map(|at| content_length(&given[..at]));
            if let (Some(at), Some(length)) = (head, length)
                && given.len() >= at + length
            {
                let head = String::from_utf8_lossy(&given[..at]).to_lowercase();
                assert!(head.starts_with("post /v1/traces "), "{head}");
                assert!(head.contains("content-type: application/x-protobuf"), "{head}");
                self.spans.lock().unwrap().extend(spans(&given[at..at + length]));
                given.drain(..at + length);
                let _ = stream.write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 0\r\n\r\n");
                continue;
            }
            match stream.read(&mut buffer) {
                Ok(0) | Err(_) => return,
                Ok(read) => given.extend_from_slice(&buffer[..read]),
            }
        }
    }

    fn of(&self, service: &str, trace: &str) -> Vec<Span> {
        let mut spans = self.spans.lock().unwrap().clone();
        spans.retain(|span| span.service == service && span.trace == trace);
        spans
    }
}

fn content_length(head: &[u8]) -> usize {
    let head = String::from_utf8_lossy(head).to_lowercase();
    let length = head.lines().find_map(|line| line.strip_prefix("content-length: "));
    length.map_or(0, |length| length.parse().unwrap())
}

fn start(dir: &Path, name: &str, database: &str, collector: &Collector) -> Node {
    let mut node = Node::new(dir, name, database);
    node.spawn(
        &["--log-format", "json"],
        &[
            ("OTEL_EXPORTER_OTLP_ENDPOINT", format!("http://{}", collector.address)),
            ("OTEL_SERVICE_NAME", name.to_owned()),
            ("OTEL_BSP_SCHEDULE_DELAY", "50".into()),
        ],
    );
    node.wait_ready();
    node
}

/// A write at `node`, in a trace.
fn write_in(node: &Node, sql: &str, trace: &str, flags: &str) {
    let statement = json!({"type": "execute", "stmt": {"sql": sql}});
    let body = json!({"requests": [statement, {"type": "close"}]}).to_string();
    let mut stream = TcpStream::connect(node.listen).unwrap();
    let (host, length) = (node.listen, body.len());
    write!(
        stream,
        "POST /v2/pipeline HTTP/1.1\r\nhost: {host}\r\nconnection: close\r\n\
         traceparent: 00-{trace}-{ASKS}-{flags}\r\ncontent-type: application/json\r\n\
         content-length: {length}\r\n\r\n{body}"
    )
    .unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).unwrap();
    assert!(answer.starts_with("HTTP/1.1 200") && answer.contains(trace), "{answer}");
}

#[test]
fn a_collector_gets_a_span_of_each_node_that_a_request_went_through() {
    let dir = tempfile::tempdir().unwrap();
    let collector = Collector::start();
    let backing = format!("backing = \"sqlite:{}\"\n", dir.path().join("main.db").display());
    let mut writer = start(dir.path(), "writer", &backing, &collector);
    let of_reader = format!("role = \"reader\"\nworking_copy = \"memory\"\n{backing}");
    let mut reader = start(dir.path(), "reader", &of_reader, &collector);

    write_in(&reader, "CREATE TABLE t (x)", QUIET, "00");
    write_in(&reader, "INSERT INTO t VALUES (1)", TRACE, "01");
    wait_until("both spans have arrived", || {
        !collector.of("reader", TRACE).is_empty() && !collector.of("writer", TRACE).is_empty()
    });
    let (here, there) = (collector.of("reader", TRACE), collector.of("writer", TRACE));
    let ([here], [there]) = (&here[..], &there[..]) else { panic!("{here:?}\n{there:?}") };
    assert_eq!((here.parent.as_str(), &there.parent), (ASKS, &here.id));
    for span in [here, there] {
        assert_eq!((span.kind, span.route.as_str()), (2, "pipeline"), "{span:?}");
    }

    // A request that brings no trace begins one; what was not sent yet is sent at the end.
    request(writer.listen, "GET", "/version", "").unwrap();
    for node in [&mut reader, &mut writer] {
        node.signal(libc::SIGTERM);
        assert_eq!(node.wait_ended(), 0, "{}", node.logged());
    }
    let all = collector.spans.lock().unwrap().clone();
    let alone = all.iter().find(|span| span.route == "version").expect("its own trace");
    assert!(alone.parent.is_empty() && alone.service == "writer", "{alone:?}");
    assert!(all.iter().all(|span| span.trace != QUIET), "its flag said not to record it");
}
