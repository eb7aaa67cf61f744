//! Limits, against the real binary: whatever its peers do, its memory is bounded, others are answered meanwhile,
//! and who is refused is told why.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use futures_util::{SinkExt, StreamExt};
use serde_json::json;
use tokio_tungstenite::tungstenite::Message;

use crate::support::http::SOON;
use crate::support::process::{Node, execute, request};
use crate::support::socket::{Socket, execute as on_stream, taken_apart};
use crate::support::wait_until;
use crate::support::{http, ran_in_own_process};

/// A running writer with these limits, and the folder that goes with it.
fn node(limits: &[(&str, &str)]) -> (Node, tempfile::TempDir) {
    let dir = tempfile::tempdir().unwrap();
    let backing = format!("backing = \"sqlite:{}\"\n", dir.path().join("main.db").display());
    let mut node = Node::new(dir.path(), "a", &backing);
    let name = |key: &str| -> &'static str {
        Box::leak(format!("SYNCLINE__LIMITS__{}", key.to_uppercase()).into_boxed_str())
    };
    let limits: Vec<(&str, String)> =
        limits.iter().map(|(key, value)| (name(key), (*value).to_owned())).collect();
    node.start_with(&limits);
    node.wait_ready();
    (node, dir)
}

/// Another client is answered.
fn serves(node: &Node) {
    execute(node.listen, "SELECT 1", &[]).unwrap();
}

/// Files that this process may open: as many as the system lets it.
fn raised_file_limit() -> u64 {
    let mut limit = libc::rlimit { rlim_cur: 0, rlim_max: 0 };
    // SAFETY: `limit` is a valid rlimit for the calls to fill in and to read.
    unsafe {
        libc::getrlimit(libc::RLIMIT_NOFILE, &mut limit);
        limit.rlim_cur = limit.rlim_max;
        libc::setrlimit(libc::RLIMIT_NOFILE, &limit);
    }
    limit.rlim_cur
}

fn connect(address: SocketAddr) -> TcpStream {
    let stream = TcpStream::connect(address).unwrap();
    stream.set_read_timeout(Some(SOON)).unwrap();
    stream.set_write_timeout(Some(SOON)).unwrap();
    stream
}

/// Read transactions used to take the last files. The node then could not read one of its own, and stopped.
#[test]
#[cfg(target_os = "linux")]
fn read_transactions_leave_the_node_its_own_files() {
    let (node, _dir) = node(&[]);
    execute(node.listen, "CREATE TABLE t (a)", &[]).unwrap();
    let limit = libc::rlimit { rlim_cur: 128, rlim_max: 128 };
    let pid = node.pid() as libc::pid_t;
    // SAFETY: the process is our child, and `limit` is a valid rlimit for the call to read.
    assert_eq!(unsafe { libc::prlimit(pid, libc::RLIMIT_NOFILE, &limit, std::ptr::null_mut()) }, 0);
    let send = |baton: &serde_json::Value, sql: &str| {
        let body = json!({"baton": baton, "requests": [{"type": "execute", "stmt": {"sql": sql}}]});
        let (_, answer) = request(node.listen, "POST", "/v2/pipeline", &body.to_string()).unwrap();
        let answer: serde_json::Value = serde_json::from_str(&answer).unwrap();
        (answer["baton"].clone(), answer["results"][0]["error"]["code"].as_str().map(String::from))
    };

    // All begin before the first one opens a file.
    let mut open = Vec::new();
    for _ in 0..70 {
        match send(&json!(null), "BEGIN") {
            (baton, None) => open.push(baton),
            (_, Some(code)) => assert_eq!(code, "TRANSACTION_BUSY"),
        }
    }
    assert!(open.len() >= 10, "only {} transactions fit", open.len());
    for baton in &mut open {
        let (next, error) = send(baton, "SELECT * FROM t");
        assert_eq!(error, None);
        *baton = next;
    }
    serves(&node);
    execute(node.listen, "INSERT INTO t VALUES (1)", &[]).unwrap();

    assert_eq!(send(&open[0], "COMMIT").1, None);
    assert_eq!(send(&json!(null), "BEGIN").1, None);
}

/// A connection whose system keeps next to nothing that is not read.
async fn narrow(address: SocketAddr) -> TcpStream {
    let socket = tokio::net::TcpSocket::new_v4().unwrap();
    socket.set_recv_buffer_size(4096).unwrap();
    let stream = socket.connect(address).await.unwrap().into_std().unwrap();
    stream.set_nonblocking(false).unwrap();
    stream.set_read_timeout(Some(SOON)).unwrap();
    stream
}

/// Sends what it can of `bytes`, and gives what came back until the end.
fn told(stream: &mut TcpStream, bytes: &[u8]) -> String {
    let _ = stream.write_all(bytes);
    let mut answer = Vec::new();
    let _ = stream.read_to_end(&mut answer);
    String::from_utf8_lossy(&answer).into_owned()
}

#[test]
fn ten_thousand_idle_connections_cost_little_and_shut_no_client_out() {
    if ran_in_own_process() {
        return;
    }
    // The node's process has the same hard limit as this one, and keeps some files for itself.
    let many = raised_file_limit().saturating_sub(800).min(10_000) as usize;
    if many < 10_000 {
        println!("only {many} connections fit into the limit on open files");
    }
    let (node, _dir) = node(&[("connections", "12000")]);
    let before = node.memory("VmRSS");
    let mut idle = Vec::new();
    for _ in 0..many {
        idle.push(connect(node.listen));
    }
    let health = b"GET /health HTTP/1.1\r\nhost: localhost\r\n\r\n";
    for stream in idle.iter_mut().rev().take(1000) {
        stream.write_all(health).unwrap();
        let mut first = [0; 15];
        stream.read_exact(&mut first).unwrap();
        assert_eq!(&first, b"HTTP/1.1 200 OK");
    }
    serves(&node);
    let grown = node.memory("VmRSS") - before;
    assert!(grown < 400 << 10, "{grown} KiB for {many} connections");
}

/// HTTP/2 is not spoken: whatever is sent of it costs a line.
#[test]
fn floods_of_http_2_end_with_their_first_line() {
    let (node, _dir) = node(&[]);
    let before = node.memory("VmRSS");
    let preface = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
    // SETTINGS, then HEADERS and RST_STREAM again and again; or a HEADERS that CONTINUATIONs never end.
    let settings = [0, 0, 0, 4, 0, 0, 0, 0, 0];
    let reset = [&[0, 0, 1, 1, 4, 0, 0, 0, 1, 0x82][..], &[0, 0, 4, 3, 0, 0, 0, 0, 1, 0, 0, 0, 8]];
    let endless = [&[0, 0, 1, 1, 0, 0, 0, 0, 1, 0x82][..], &[0, 0, 1, 9, 0, 0, 0, 0, 1, 0x82]];
    for flood in [reset.concat(), endless.concat()] {
        for _ in 0..50 {
            let bytes = [&preface[..], &settings, &flood.repeat(20_000)].concat();
            let answer = told(&mut connect(node.listen), &bytes);
            assert!(!answer.contains("HTTP/1.1 2"), "{answer}");
        }
        serves(&node);
    }
    for _ in 0..500 {
        let answer = told(&mut connect(node.listen), preface);
        assert!(answer.is_empty() || answer.starts_with("HTTP/1.1 4"), "{answer}");
    }
    serves(&node);
    let grown = node.memory("VmHWM").saturating_sub(before);
    assert!(grown < 50 << 10, "{grown} KiB");
}

/// The head of an answer.
fn head(stream: &mut TcpStream) -> String {
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        let mut byte = [0];
        stream.read_exact(&mut byte).unwrap();
        head.push(byte[0]);
    }
    String::from_utf8(head).unwrap()
}

/// Whether the answer to a request for a large result is only a short error. Leaves the body unread.
fn is_refused(stream: &mut TcpStream) -> bool {
    let head = head(stream);
    let length = head.lines().find_map(|line| line.strip_prefix("content-length: "));
    length.unwrap().parse::<usize>().unwrap() < 1000
}

/// Results wait in memory from their first row until the client has read their answer, all of them together up to
/// `limits.buffers`; then large ones are refused. Many rows of little count as much as one of 8 MB.
#[test]
#[ignore = "its size is the point: ./test --ci"]
fn readers_that_take_nothing_leave_room_for_small_answers() {
    for sql in [
        "SELECT hex(zeroblob(4000000))",
        "WITH RECURSIVE n(i) AS (VALUES (1) UNION ALL SELECT i + 1 FROM n LIMIT 90000) SELECT i, i, i FROM n",
    ] {
        let (node, _dir) = node(&[("buffers", "32MiB")]);
        let large =
            json!({"requests": [{"type": "execute", "stmt": {"sql": sql}}, {"type": "close"}]});
        let large = large.to_string();
        let request = format!(
            "POST /v2/pipeline HTTP/1.1\r\nhost: localhost\r\ncontent-length: {}\r\n\r\n{large}",
            large.len()
        );
        serves(&node);
        let before = node.memory("VmHWM");
        let ask = || {
            let mut stream = connect(node.listen);
            // Those that are answered late come behind all others' work.
            stream.set_read_timeout(Some(6 * SOON)).unwrap();
            stream.write_all(request.as_bytes()).unwrap();
            stream
        };
        // Results that grow at the same time can all be refused, so the one that must fit is requested alone.
        let mut first = ask();
        assert!(!is_refused(&mut first), "8 MB fit into 32 MiB");
        let mut slow: Vec<TcpStream> = (0..40).map(|_| ask()).collect();
        serves(&node);
        let refused: usize = slow.iter_mut().map(|stream| usize::from(is_refused(stream))).sum();
        assert!(refused > 0, "320 MB do not fit into 32 MiB");
        // Beside what is counted: what the threads at work hold of the one that they make.
        let grown = node.memory("VmHWM") - before;
        assert!(grown < 200 << 10, "{grown} KiB");
        drop((first, slow));
        wait_until("the closed connections have freed their memory", || !is_refused(&mut ask()));
    }
}

/// `POST /` built a tree of JSON values for its batch: 200 times the request's size, and counted nowhere.
#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn plain_statements_cost_about_what_their_batch_costs_and_are_counted() {
    const ROWS: usize = 20_000;
    let insert = "INSERT INTO t VALUES (?, ?, ?, ?)";
    let rows = || (0..ROWS).map(|n| json!([n, "abc", 1.5, null]));
    let step = |row| json!({"stmt": {"sql": insert, "plain_args": row}});
    let control = |sql| [json!({"stmt": {"sql": sql}})];
    let steps = control("BEGIN").into_iter().chain(rows().map(step)).chain(control("COMMIT"));
    let batch = json!({"batch": {"steps": Vec::from_iter(steps)}});
    let statements = rows().map(|row| json!({"q": insert, "params": row}));
    let plain = json!({"statements": Vec::from_iter(statements)});

    // The response, the stored rows, and the growth of the peak of memory.
    let run = |buffers, path, body: &serde_json::Value| {
        let (node, _dir) = node(&[("buffers", buffers), ("statement", "5m")]);
        execute(node.listen, "CREATE TABLE t (a, b, c, d)", &[]).unwrap();
        let before = node.memory("VmHWM");
        let (_, response) = request(node.listen, "POST", path, &body.to_string()).unwrap();
        let counted = execute(node.listen, "SELECT count(*) FROM t", &[]).unwrap();
        let stored: usize = counted["rows"][0][0]["value"].as_str().unwrap().parse().unwrap();
        (response, stored, node.memory("VmHWM") - before)
    };
    let (_, stored_by_batch, for_batch) = run("256MiB", "/v1/batch", &batch);
    let (_, stored, for_plain) = run("256MiB", "/", &plain);
    assert_eq!((stored_by_batch, stored), (ROWS, ROWS));
    assert!(for_plain < 2 * for_batch, "{for_plain} KiB, and {for_batch} KiB for the batch");

    // Its text alone would fit.
    let (response, stored, _) = run("24MiB", "/", &plain);
    assert!(response.contains("BUFFERS_FULL") && stored == 0, "{stored} rows");
}

/// Each that follows the feed and takes nothing of a large commit keeps a piece or two of it, and no thread.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "its size is the point: ./test --ci"]
async fn subscribers_that_take_nothing_cost_a_piece_each() {
    let (node, _dir) = node(&[]);
    execute(node.listen, "CREATE TABLE t(a INTEGER PRIMARY KEY, b)", &[]).unwrap();
    let (_, at) = request(node.listen, "GET", "/v1/databases/main/position", "").unwrap();
    let at: serde_json::Value = serde_json::from_str(&at).unwrap();
    let part = |name: &str| at[name].as_str().unwrap().to_owned();
    let changes = format!(
        "/v1/databases/main/changes?after={}.{}.{}",
        part("epoch"),
        part("version"),
        part("chain")
    );
    let rows = "WITH RECURSIVE n(i) AS (VALUES (1) UNION ALL SELECT i + 1 FROM n LIMIT 1000) \
                SELECT i, hex(zeroblob(1000)) FROM n";
    execute(node.listen, &format!("INSERT INTO t {rows}"), &[]).unwrap();
    let (before, threads) = (node.memory("VmHWM"), node.memory("Threads"));
    let follow = format!("GET {changes}&follow=true HTTP/1.1\r\nhost: localhost\r\n\r\n");
    let mut slow = Vec::new();
    for _ in 0..100 {
        let mut stream = narrow(node.listen).await;
        stream.write_all(follow.as_bytes()).unwrap();
        slow.push(stream);
    }
    for stream in &mut slow {
        assert!(head(stream).starts_with("HTTP/1.1 200"));
    }
    let (status, whole) = request(node.listen, "GET", &changes, "").unwrap();
    assert!(status == 200 && whole.len() > 2_000_000, "{status}, {} bytes", whole.len());
    let grown = node.memory("VmHWM") - before;
    assert!(grown < 100 << 10, "{grown} KiB");
    let more = node.memory("Threads").saturating_sub(threads);
    assert!(more < 50, "{more} threads");
}

#[test]
fn what_is_too_large_is_refused_with_its_code() {
    let (node, _dir) = node(&[("request", "1MiB"), ("response", "1MiB")]);
    let sql = format!("SELECT '{}'", "x".repeat(2 << 20));
    let refused = execute(node.listen, &sql, &[]).unwrap_err();
    assert!(refused.contains("BODY_TOO_LARGE"), "{refused}");
    let refused = execute(node.listen, "SELECT hex(zeroblob(1000000))", &[]).unwrap_err();
    assert!(refused.contains("RESPONSE_TOO_LARGE"), "{refused}");
    // Steps are answered together: what the second makes too much is the second's fault alone.
    let step = |bytes: usize| json!({"stmt": {"sql": format!("SELECT hex(zeroblob({bytes}))")}});
    let steps = json!([step(300_000), step(300_000), step(10)]);
    let asked = json!({"requests": [{"type": "batch", "batch": {"steps": steps}}]}).to_string();
    let (_, ran) = request(node.listen, "POST", "/v2/pipeline", &asked).unwrap();
    let ran: serde_json::Value = serde_json::from_str(&ran).unwrap();
    let result = &ran["results"][0]["response"]["result"];
    assert!(
        result["step_results"][0].is_object() && result["step_results"][2].is_object(),
        "{ran}"
    );
    assert_eq!(result["step_errors"][1]["code"], "RESPONSE_TOO_LARGE");
    serves(&node);
}

/// What SQLite keeps for a statement is in no answer: what it sorts, and the statement itself for the next time.
#[test]
#[ignore = "its size is the point: ./test --ci"]
fn what_statements_need_beside_their_rows_is_bounded() {
    for working_copy in ["disk", "memory"] {
        let dir = tempfile::tempdir().unwrap();
        let backing = format!(
            "backing = \"sqlite:{}\"\nworking_copy = \"{working_copy}\"\n",
            dir.path().join("main.db").display()
        );
        let mut node = Node::new(dir.path(), "a", &backing);
        node.start_with(&[("SYNCLINE__LIMITS__STATEMENT", "60s".to_owned())]);
        node.wait_ready();
        serves(&node);
        let before = node.memory("VmHWM");
        let sorted = "WITH RECURSIVE n(i) AS (VALUES (1) UNION ALL SELECT i + 1 FROM n LIMIT 8000)
            SELECT i FROM n ORDER BY hex(zeroblob(10000)) || i";
        execute(node.listen, sorted, &[]).unwrap();
        for i in 0..20 {
            execute(node.listen, &format!("SELECT {i} /* {} */", " ".repeat(4 << 20)), &[])
                .unwrap();
        }
        let grown = node.memory("VmHWM") - before;
        assert!(grown < 200 << 10, "{working_copy}: {grown} KiB for 160 MB sorted, 80 MB of SQL");
    }
}

#[test]
fn errors_count_towards_the_answer() {
    let (node, _dir) = node(&[("response", "1MiB")]);
    let asked = format!(
        "{{\"requests\":[{}{{\"type\":\"close\"}}]}}",
        "{\"type\":\"batch\"},".repeat(50_000)
    );
    let (status, answer) = request(node.listen, "POST", "/v2/pipeline", &asked).unwrap();
    assert_eq!(status, 400, "{}", &answer[..300]);
    assert!(answer.contains("RESPONSE_TOO_LARGE") && answer.len() < 1000, "{}", &answer[..300]);
    let long = format!("SELECT {}", "a".repeat(100_000));
    let refused = execute(node.listen, &long, &[]).unwrap_err();
    assert!(refused.contains("no such column") && refused.len() < 3_000, "{}", refused.len());
    let pattern = "SELECT 'a' LIKE replace(hex(zeroblob(1000)), '0', '%a')";
    let refused = execute(node.listen, pattern, &[]).unwrap_err();
    assert!(refused.contains("pattern too complex"), "{refused}");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_stream_after_the_last_is_refused_in_either_form() {
    let (node, _dir) = node(&[("streams", "1000")]);
    let address = node.listen.to_string();
    let mut sockets = Vec::new();
    for _ in 0..4 {
        let mut socket = Socket::start(&address).await;
        for id in 0..250 {
            socket.open(id).await;
        }
        sockets.push(socket);
    }
    let open = |id: i32| json!({"type": "open_stream", "stream_id": id});
    assert_eq!(sockets[0].ask(open(250)).await.unwrap_err(), "STREAMS_FULL");
    let head = "POST /v2/pipeline HTTP/1.1\nhost: localhost";
    let body = json!({"requests": [{"type": "get_autocommit"}]}).to_string();
    let full = http::send(&address, head, body.as_bytes()).await;
    assert_eq!((full.status, full.code().as_str()), (429, "STREAMS_FULL"));
    sockets[0].ask(json!({"type": "close_stream", "stream_id": 0})).await.unwrap();
    let kept = http::send(&address, head, body.as_bytes()).await;
    assert!(kept.json()["baton"].is_string(), "a place became free");
    sockets[0].open(0).await;
    let again = json!({"baton": kept.json()["baton"], "requests": [{"type": "get_autocommit"}]});
    let gone = http::send(&address, head, again.to_string().as_bytes()).await;
    assert_eq!(
        gone.code(),
        "STREAMS_FULL",
        "the idle stream has made room, and now needs some itself"
    );
    // One connection alone may not take all of them.
    drop(sockets.split_off(1));
    for id in 250..256 {
        while sockets[0].ask(open(id)).await.is_err() {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    }
    assert_eq!(sockets[0].ask(open(256)).await.unwrap_err(), "STREAMS_FULL");
}

/// The close code that a connection gets for raw frames.
async fn close_code(address: &str, frames: &[u8]) -> u64 {
    use tokio::io::AsyncWriteExt;
    let mut socket = Socket::start(address).await;
    let _ = socket.inner.get_mut().write_all(frames).await;
    socket.hear().await["close"].as_u64().unwrap_or(0)
}

#[tokio::test(flavor = "multi_thread")]
async fn frames_that_break_the_rules_end_their_connection_alone() {
    let (node, _dir) = node(&[("request", "1MiB")]);
    let address = node.listen.to_string();
    let before = node.memory("VmRSS");
    let mask = [0; 4];
    let huge = [&[0x81, 0xff][..], &(1u64 << 60).to_be_bytes(), &mask].concat();
    assert_eq!(close_code(&address, &huge).await, 1009, "announced too large");
    assert_eq!(close_code(&address, &[0x81, 2, b'{', b'}']).await, 1002, "not masked");
    assert_eq!(close_code(&address, &[0xf1, 0x80, 0, 0, 0, 0]).await, 1002, "bits of no extension");
    let ping = [&[0x89, 0xfe, 1, 0][..], &mask, &[7; 256]].concat();
    assert_eq!(close_code(&address, &ping).await, 1002, "a long ping");
    let first = [&[0x01, 0xfe, 0x40, 0x00][..], &mask, &[b' '; 0x4000]].concat();
    let more = [&[0x00, 0xfe, 0x40, 0x00][..], &mask, &[b' '; 0x4000]].concat();
    let fragments = [first, more.repeat(70)].concat();
    assert_eq!(close_code(&address, &fragments).await, 1009, "too large in pieces");
    let mut pinged = Socket::start(&address).await;
    for _ in 0..20_000 {
        pinged.inner.feed(Message::Ping(vec![7; 100].into())).await.unwrap();
    }
    pinged.open(1).await;
    assert_eq!(pinged.value(1, "SELECT 1").await, "1", "pings are answered, and no more than that");
    let grown = node.memory("VmHWM").saturating_sub(before);
    assert!(grown < 30 << 10, "{grown} KiB");
}

/// A client that asks without end and reads nothing is not read any further.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "it is slower than its neighbours: ./test --ci"]
async fn a_flood_of_requests_stands_still_until_it_is_read() {
    let (node, _dir) = node(&[]);
    let address = node.listen.to_string();
    let before = node.memory("VmRSS");
    let mut socket = Socket::start(&address).await;
    socket.open(1).await;
    let request = json!({"type": "request", "request_id": 5,
        "request": on_stream(1, "SELECT hex(zeroblob(5000))")});
    let request = Message::text(request.to_string());
    let flood = async {
        loop {
            socket.inner.send(request.clone()).await.unwrap();
        }
    };
    // It comes to stand; how many it sent until then depends on the buffers of the sockets.
    let _ = tokio::time::timeout(Duration::from_secs(3), flood).await;
    let other = Socket::start(&address).await;
    drop(other);
    serves(&node);
    let grown = node.memory("VmHWM").saturating_sub(before);
    assert!(grown < 60 << 10, "{grown} KiB");
    for _ in 0..100 {
        let answer = tokio::time::timeout(SOON, socket.inner.next()).await.unwrap().unwrap();
        let answer = serde_json::from_str(answer.unwrap().to_text().unwrap()).unwrap();
        taken_apart(&answer).unwrap();
    }
}
