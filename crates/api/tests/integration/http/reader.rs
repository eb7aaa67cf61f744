//! A writer and a reader of one backing database, over HTTP: what the reader runs itself, what it
//! sends on, and what it says when there is no writer to send it to.

use std::path::Path;
use std::time::Duration;

use serde_json::{Value as Json, json};
use syncline_api::HttpLimits;
use syncline_engine::{Database, DatabaseOptions, Role, State, WorkingCopy};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

use crate::support::http::{
    Answer, Pair, Running, SOON, chunk, listener, open, read, send, server, url, write,
};
use crate::support::ran_in_own_process;

fn execute(sql: &str) -> Json {
    json!({"type": "execute", "stmt": {"sql": sql}})
}

async fn pipeline(node: &Running, headers: &str, baton: Option<&str>, requests: Json) -> Answer {
    let body = json!({"baton": baton, "requests": requests}).to_string();
    let head = format!("POST /v2/pipeline HTTP/1.1\nhost: localhost\n{headers}");
    send(&node.client, &head, body.as_bytes()).await
}

/// One statement on a stream of its own.
async fn run(node: &Running, sql: &str) -> Answer {
    pipeline(node, "", None, json!([execute(sql), {"type": "close"}])).await
}

fn result(answer: &Answer, i: usize) -> Json {
    assert_eq!(answer.status, 200, "{}", answer.text());
    let result = answer.json()["results"][i].clone();
    assert_eq!(result["type"], "ok", "{result}");
    result["response"]["result"].clone()
}

fn value(answer: &Answer, i: usize) -> Json {
    result(answer, i)["rows"][0][0]["value"].clone()
}

fn baton(answer: &Answer) -> String {
    assert_eq!(answer.status, 200, "{}", answer.text());
    answer.json()["baton"].as_str().expect("an open stream").to_owned()
}

#[tokio::test(flavor = "multi_thread")]
async fn what_is_written_over_a_reader_is_seen_there_at_once() {
    let pair = Pair::start().await;
    result(&run(&pair.reader, "CREATE TABLE t(a)").await, 0);
    for n in 1..=20 {
        let written = run(&pair.reader, &format!("INSERT INTO t VALUES ({n})")).await;
        let receipt = written.header("syncline-receipt").expect("a write has a receipt");
        assert_eq!(written.header("syncline-position"), Some(receipt), "the own copy has it");
        assert_eq!(written.header("syncline-node"), Some("r1"));
        assert!(written.header("syncline-stale-ms").is_some());
        let seen = run(&pair.reader, "SELECT count(*) FROM t").await;
        assert_eq!(value(&seen, 0), n.to_string());
    }
    assert_eq!(value(&run(&pair.writer, "SELECT count(*) FROM t").await, 0), "20");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pipeline_is_split_where_the_writer_is_needed() {
    let pair = Pair::start().await;
    run(&pair.writer, "CREATE TABLE t(a UNIQUE)").await;
    run(&pair.reader, "INSERT INTO t VALUES (1)").await;
    let answer = pipeline(
        &pair.reader,
        "",
        None,
        json!([
            execute("SELECT count(*) FROM t"),
            {"type": "store_sql", "sql_id": 3, "sql": "INSERT INTO t VALUES (2)"},
            {"type": "execute", "stmt": {"sql_id": 3}},
            execute("INSERT INTO t VALUES (2)"),
            execute("SELECT count(*) FROM t"),
            {"type": "close"},
        ]),
    )
    .await;
    assert_eq!(value(&answer, 0), "1");
    assert_eq!(result(&answer, 2)["affected_row_count"], 1, "the stored text went along");
    assert_eq!(answer.json()["results"][3]["error"]["extended_code"], "SQLITE_CONSTRAINT_UNIQUE");
    assert_eq!(value(&answer, 4), "2");
    assert_eq!(answer.json()["results"].as_array().unwrap().len(), 6);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_transaction_over_a_reader_lives_at_the_writer() {
    let pair = Pair::start().await;
    run(&pair.writer, "CREATE TABLE t(a)").await;
    let begun = pipeline(
        &pair.reader,
        "",
        None,
        json!([execute("BEGIN"), execute("INSERT INTO t VALUES (1)")]),
    );
    let begun = begun.await;
    let mine = baton(&begun);
    assert_eq!(value(&run(&pair.writer, "SELECT count(*) FROM t").await, 0), "0");
    let at_writer = pipeline(&pair.writer, "", Some(&mine), json!([execute("COMMIT")])).await;
    let code = &at_writer.json()["results"][0]["error"]["code"];
    assert_eq!(code, "STREAM_EXPIRED", "the reader's baton is not the writer's");
    let inside = pipeline(
        &pair.reader,
        "",
        Some(&mine),
        json!([execute("SELECT count(*) FROM t"),
        {"type": "get_autocommit"}]),
    )
    .await;
    assert_eq!(value(&inside, 0), "1");
    assert_eq!(inside.json()["results"][1]["response"]["is_autocommit"], false);
    let end = json!([execute("COMMIT"), {"type": "close"}]);
    let committed = pipeline(&pair.reader, "", Some(&baton(&inside)), end).await;
    assert!(committed.json()["baton"].is_null());
    let receipt = committed.header("syncline-receipt").expect("a receipt");
    assert_eq!(committed.header("syncline-position"), Some(receipt));
    assert_eq!(value(&run(&pair.reader, "SELECT count(*) FROM t").await, 0), "1");
}

/// A savepoint, or a header for reads, moved the stream to the writer, where the transaction was another one and wrote.
#[tokio::test(flavor = "multi_thread")]
async fn a_read_only_transaction_over_a_reader_stays_there_and_writes_nothing() {
    let pair = Pair::start().await;
    run(&pair.reader, "CREATE TABLE t(a)").await;
    run(&pair.reader, "INSERT INTO t VALUES (1)").await;
    let begun = json!([execute("BEGIN TRANSACTION READONLY"), execute("SELECT count(*) FROM t")]);
    let begun = pipeline(&pair.reader, "", None, begun).await;
    assert_eq!(value(&begun, 1), "1");
    run(&pair.writer, "INSERT INTO t VALUES (2)").await;
    let inside = json!([
        execute("SAVEPOINT s"),
        execute("INSERT INTO t VALUES (3)"),
        execute("BEGIN"),
        execute("SELECT count(*) FROM t"),
        {"type": "get_autocommit"},
    ]);
    let asks = "syncline-read: writer";
    let inside = pipeline(&pair.reader, asks, Some(&baton(&begun)), inside).await;
    let error = |i: usize| inside.json()["results"][i]["error"]["code"].clone();
    assert_eq!(error(1), "SQLITE_READONLY");
    assert_eq!(error(2), "SQLITE_ERROR");
    assert_eq!(value(&inside, 3), "1", "the same snapshot");
    assert_eq!(inside.json()["results"][4]["response"]["is_autocommit"], false);
    let end = json!([execute("COMMIT"), {"type": "close"}]);
    pipeline(&pair.reader, "", Some(&baton(&inside)), end).await;
    assert_eq!(value(&run(&pair.writer, "SELECT count(*) FROM t").await, 0), "2");
}

/// SDKs keep one connection for everything: all that followed its first write ran at the writer, and readers were of no
/// use to it.
#[tokio::test(flavor = "multi_thread")]
async fn a_stream_that_has_written_reads_here_again() {
    let pair = Pair::start().await;
    run(&pair.writer, "CREATE TABLE t(id INTEGER PRIMARY KEY, a)").await;
    let writer = value(&run(&pair.writer, "SELECT syncline_node()").await, 0);
    let mut open: Option<String> = None;
    for (sql, gives) in [
        ("PRAGMA foreign_keys = OFF", ""),
        ("INSERT INTO t VALUES (41, 'a')", ""),
        ("SELECT syncline_node()", "r1"),
        ("SELECT count(*) FROM t", "1"),
        ("PRAGMA foreign_keys", "0"),
        ("SELECT last_insert_rowid()", "41"),
        ("INSERT INTO t VALUES (last_insert_rowid() + 1, 'b')", ""),
        ("SELECT max(id) FROM t", "42"),
        ("BEGIN", ""),
        ("INSERT INTO t VALUES (50, 'c')", ""),
        ("SELECT syncline_node()", writer.as_str().unwrap()),
        ("COMMIT", ""),
        ("SELECT syncline_node()", "r1"),
        ("SELECT count(*) FROM t", "3"),
    ] {
        let answer = pipeline(&pair.reader, "", open.as_deref(), json!([execute(sql)])).await;
        result(&answer, 0);
        assert!(gives.is_empty() || value(&answer, 0) == gives, "{sql}: {}", answer.text());
        open = Some(baton(&answer));
    }
}

/// A client reads its own write even if the copy lags: here the test locks its file.
#[tokio::test(flavor = "multi_thread")]
async fn a_stream_reads_what_it_wrote_before_its_reader_has_it() {
    let limits = HttpLimits { forward_wait: Duration::ZERO, ..HttpLimits::default() };
    let on_disk = |options: &mut DatabaseOptions| options.working_copy = WorkingCopy::Disk;
    let pair = Pair::with(|server| server.limits(limits.clone()), on_disk).await;
    let made = run(&pair.writer, "CREATE TABLE t(a)").await;
    let made = made.header("syncline-receipt").unwrap().parse().unwrap();
    pair.databases[1].reached(made, SOON).await.unwrap();
    let copy = rusqlite::Connection::open(pair.dir.path().join("reader/main.copy-1.db")).unwrap();
    copy.execute_batch("BEGIN IMMEDIATE").unwrap();

    let insert = json!([execute("INSERT INTO t VALUES (1)")]);
    let written = pipeline(&pair.reader, "", None, insert).await;
    let count = json!([execute("SELECT count(*) FROM t")]);
    let seen = pipeline(&pair.reader, "", Some(&baton(&written)), count).await;
    assert_eq!(value(&seen, 0), "1");
    let others = run(&pair.reader, "SELECT count(*) FROM t").await;
    assert_eq!(value(&others, 0), "0", "the copy was not late");
    copy.execute_batch("ROLLBACK").unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stream_s_settings_go_with_it_to_the_writer() {
    // An ORM rebuilds a parent table with foreign_keys off. Were the setting lost on the way, the
    // COMMIT would delete the child, whose parent has a new key.
    let pair = Pair::start().await;
    for sql in [
        "CREATE TABLE p(id INTEGER PRIMARY KEY, a)",
        "CREATE TABLE c(p REFERENCES p(id) ON DELETE CASCADE)",
        "INSERT INTO p VALUES (1, 'x')",
        "INSERT INTO c VALUES (1)",
    ] {
        result(&run(&pair.writer, sql).await, 0);
    }
    let off = pipeline(&pair.reader, "", None, json!([execute("PRAGMA foreign_keys = OFF")])).await;
    let rebuild = pipeline(
        &pair.reader,
        "",
        Some(&baton(&off)),
        json!([{"type": "batch", "batch": {
        "steps": [
            {"stmt": {"sql": "BEGIN"}},
            {"stmt": {"sql": "CREATE TABLE q(id INTEGER PRIMARY KEY, a, b)"}},
            {"stmt": {"sql": "INSERT INTO q(id, a) SELECT id + 1, a FROM p"}},
            {"stmt": {"sql": "DROP TABLE p"}},
            {"stmt": {"sql": "ALTER TABLE q RENAME TO p"}},
            {"stmt": {"sql": "COMMIT"}},
        ]}}, {"type": "close"}]),
    )
    .await;
    let errors = result(&rebuild, 0)["step_errors"].clone();
    assert!(errors.as_array().unwrap().iter().all(Json::is_null), "{errors}");
    assert_eq!(value(&run(&pair.reader, "SELECT count(*) FROM c").await, 0), "1");
    assert_eq!(value(&run(&pair.reader, "SELECT count(b IS NULL) FROM p").await, 0), "1");
}

#[tokio::test(flavor = "multi_thread")]
async fn reads_that_ask_for_the_writer_go_there() {
    let limits = HttpLimits { forward_wait: Duration::ZERO, ..HttpLimits::default() };
    let pair = Pair::with(|server| server.limits(limits.clone()), |_| {}).await;
    run(&pair.writer, "CREATE TABLE t(a)").await;
    for (n, read) in ["writer", "linearizable"].into_iter().enumerate() {
        run(&pair.writer, "INSERT INTO t VALUES (1)").await;
        let headers = format!("syncline-read: {read}");
        let count = json!([execute("SELECT count(*) FROM t"), {"type": "close"}]);
        let answer = pipeline(&pair.reader, &headers, None, count).await;
        assert_eq!(value(&answer, 0), (n + 1).to_string(), "{read}");
    }
}

/// Who cannot set headers asks by SQL functions: they count for the rest of their stream, and no other.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "it is slower than its neighbours: ./test --ci"]
async fn functions_ask_for_what_headers_ask_for() {
    let pair = Pair::start().await;
    run(&pair.writer, "CREATE TABLE t(a)").await;
    let name = |node| run(node, "SELECT syncline_node()");
    let (writer, reader) = (name(&pair.writer).await, name(&pair.reader).await);
    let (writer, reader) = (value(&writer, 0), value(&reader, 0));
    assert_eq!(reader, "r1");
    assert_ne!(writer, reader);
    for (asks, answers) in [
        ("SELECT syncline_read('writer')", &writer),
        ("SELECT syncline_read('linearizable')", &writer),
        ("SELECT syncline_read('max-stale=1h')", &reader),
    ] {
        let asked = json!([execute(asks), execute("SELECT syncline_node()")]);
        let first = pipeline(&pair.reader, "", None, asked).await;
        assert_eq!(value(&first, 1), *answers, "{asks}");
        let again = json!([execute("SELECT syncline_node()"), {"type": "close"}]);
        let again = pipeline(&pair.reader, "", Some(&baton(&first)), again).await;
        assert_eq!(value(&again, 0), *answers, "{asks}, in the next request");
    }
    let other = run(&pair.reader, "SELECT syncline_node()").await;
    assert_eq!(value(&other, 0), reader, "another stream has not asked");

    for wrong in ["SELECT syncline_read('newest')", "SELECT syncline_acknowledge('soon')"] {
        for begin in ["BEGIN TRANSACTION READONLY", "BEGIN IMMEDIATE"] {
            let asked = json!([
                execute(begin),
                {"type": "batch", "batch": {"steps": [{"stmt": {"sql": wrong}}, {"stmt": {"sql": "SELECT 1"}}]}},
                {"type": "get_autocommit"},
            ]);
            let answer = pipeline(&pair.writer, "", None, asked).await;
            let batch = result(&answer, 1);
            let code = batch["step_errors"][0]["code"].as_str().unwrap_or("none").to_owned();
            assert!(code.ends_with("_INVALID"), "{wrong}: {batch}");
            assert!(
                batch["step_results"][1].is_object(),
                "what follows it is not concerned: {batch}"
            );
            assert_eq!(answer.json()["results"][2]["response"]["is_autocommit"], false);
        }
    }
}

/// The receipt of a stream's last write, and where its copy stands, are in headers and in SQL.
#[tokio::test(flavor = "multi_thread")]
async fn a_stream_can_ask_for_its_receipt() {
    let pair = Pair::start().await;
    run(&pair.writer, "CREATE TABLE t(a)").await;
    for node in [&pair.writer, &pair.reader] {
        let asked = json!([
            execute("SELECT syncline_receipt()"),
            execute("INSERT INTO t VALUES (1)"),
            execute("SELECT syncline_receipt()"),
            execute("SELECT syncline_position()"),
        ]);
        let answer = pipeline(node, "", None, asked).await;
        assert!(value(&answer, 0).is_null(), "nothing was written: {}", answer.text());
        let receipt = answer.header("syncline-receipt").expect("a write has a receipt");
        assert_eq!((value(&answer, 2), value(&answer, 3)), (json!(receipt), json!(receipt)));
        let after = format!("syncline-read: after={receipt}");
        let count = json!([execute("SELECT count(*) FROM t"), {"type": "close"}]);
        let other = if node.client == pair.writer.client { &pair.reader } else { &pair.writer };
        let seen = pipeline(other, &after, None, count).await;
        assert_ne!(value(&seen, 0), "0", "a client with the receipt sees the write, at any node");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_forwarded_request_goes_no_further() {
    let pair = Pair::start().await;
    run(&pair.writer, "CREATE TABLE t(a)").await;
    let insert = json!([execute("INSERT INTO t VALUES (1)"), {"type": "close"}]);
    let answer = pipeline(&pair.reader, "syncline-forwarded: r2", None, insert).await;
    assert_eq!((answer.status, answer.code().as_str()), (421, "NOT_WRITER"));
    assert!(answer.text().contains(&pair.writer.client), "it names the writer: {}", answer.text());
    assert_eq!(value(&run(&pair.writer, "SELECT count(*) FROM t").await, 0), "0");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "it is slower than its neighbours: ./test --ci"]
async fn without_a_writer_reads_go_on_and_writes_may_be_tried_again() {
    let mut pair = Pair::start().await;
    run(&pair.writer, "CREATE TABLE t(a)").await;
    result(&run(&pair.reader, "INSERT INTO t VALUES (1)").await, 0);
    let open = baton(&pipeline(&pair.reader, "", None, json!([execute("SELECT 1")])).await);
    pair.writer.ask_to_end();
    while TcpStream::connect(&pair.writer.client).await.is_ok() {}
    let answer = run(&pair.reader, "INSERT INTO t VALUES (2)").await;
    assert_eq!((answer.status, answer.code().as_str()), (503, "WRITER_UNAVAILABLE"));
    assert_eq!(answer.json()["error"]["retry"], "yes");
    assert_eq!(value(&run(&pair.reader, "SELECT count(*) FROM t").await, 0), "1");
    let insert = json!([execute("INSERT INTO t VALUES (2)")]);
    let answer = pipeline(&pair.reader, "", Some(&open), insert).await;
    assert_eq!(answer.status, 503);
    let same = pipeline(&pair.reader, "", Some(&open), json!([execute("SELECT 1")])).await;
    assert_eq!(same.status, 200, "nothing ran, so the old baton is still good");
}

/// A second reader, which takes what listens at `address` for the writer.
async fn reader_of(pair: &Pair, address: String) -> (Running, Database, tempfile::TempDir) {
    let dir = tempfile::tempdir().unwrap();
    let mut options = pair.databases[1].options().clone();
    options.node = "r2".into();
    options.data_dir = dir.path().into();
    options.writer = Some(address);
    let database = open(options).await;
    let served = database.clone();
    (Running::start(|a| server("r2", a, served)).await, database, dir)
}

/// How often a reader could not reach the writer.
async fn unreachable(node: &Running) -> f64 {
    let metrics = send(&node.admin, "GET /metrics HTTP/1.1\nhost: localhost", b"").await;
    let name = r#"syncline_forwarded_total{outcome="unreachable"} "#;
    let count = metrics.text().lines().find_map(|line| line.strip_prefix(name));
    count.expect("it is counted").parse().unwrap()
}

/// Answers one pipeline as a node that is still opening its databases.
async fn not_ready(listener: &TcpListener) {
    let (mut client, mut head) = (listener.accept().await.unwrap().0, [0; 10]);
    // The reader asks to be woken, too.
    while client.peek(&mut head).await.unwrap() < 10 || head != *b"POST /main" {
        client = listener.accept().await.unwrap().0;
    }
    let mut request = Vec::new();
    while !request.ends_with(b"]}") {
        request.push(client.read_u8().await.unwrap());
    }
    let body = r#"{"error": {"code": "NOT_READY", "message": "not yet"}}"#;
    let head = "HTTP/1.1 503 X\r\nconnection: close\r\ncontent-length";
    let answer = format!("{head}: {}\r\n\r\n{body}", body.len());
    client.write_all(answer.as_bytes()).await.unwrap();
}

/// Each restart of the writer failed all writes of a reader's clients, though its address was known: at first no
/// process listened there, and then a node that was not ready.
#[tokio::test(flavor = "multi_thread")]
async fn a_write_waits_for_a_writer_that_is_restarted() {
    if ran_in_own_process() {
        return;
    }
    let pair = Pair::start().await;
    run(&pair.writer, "CREATE TABLE t(a)").await;
    let gone = listener().await;
    let (address, at) = (url(&gone), gone.local_addr().unwrap());
    drop(gone);
    let (reader, database, _dir) = reader_of(&pair, address).await;
    let before = unreachable(&reader).await;
    let restarted = async {
        while unreachable(&reader).await == before {}
        let listener = TcpListener::bind(at).await.unwrap();
        not_ready(&listener).await;
        loop {
            let mut client = listener.accept().await.unwrap().0;
            let mut writer = TcpStream::connect(&pair.writer.client).await.unwrap();
            tokio::spawn(
                async move { tokio::io::copy_bidirectional(&mut client, &mut writer).await },
            );
        }
    };
    tokio::select! {
        written = run(&reader, "INSERT INTO t VALUES (1)") => {
            assert_eq!(result(&written, 0)["affected_row_count"], 1);
        }
        () = restarted => {}
    }
    assert_eq!(value(&run(&pair.writer, "SELECT count(*) FROM t").await, 0), "1");
    tokio::task::spawn_blocking(move || database.close()).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_writer_that_goes_silent_leaves_the_outcome_unknown() {
    // It takes the connection and the request, and then the connection breaks.
    let pair = Pair::start().await;
    run(&pair.writer, "CREATE TABLE t(a)").await;
    let trap = listener().await;
    let address = url(&trap);
    tokio::spawn(async move {
        while let Ok((mut socket, _)) = trap.accept().await {
            let mut some = [0; 1024];
            let _ = tokio::io::AsyncReadExt::read(&mut socket, &mut some).await;
        }
    });
    let (lost, database, _dir) = reader_of(&pair, address).await;
    let answer = run(&lost, "INSERT INTO t VALUES (1)").await;
    assert_eq!((answer.status, answer.code().as_str()), (503, "OUTCOME_UNKNOWN"));
    assert_eq!(answer.json()["error"]["retry"], "unknown");
    tokio::task::spawn_blocking(move || database.close()).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_writer_wakes_its_readers_and_knows_where_they_stand() {
    let pair = Pair::start().await;
    let mut stream = TcpStream::connect(&pair.writer.client).await.unwrap();
    let head = "GET /v1/databases/main/wake?node=x HTTP/1.1\nhost: localhost";
    write(&mut stream, head, b"").await;
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        head.push(tokio::io::AsyncReadExt::read_u8(&mut stream).await.unwrap());
    }
    let now = pair.databases[0].position();
    assert_eq!(line(&mut stream).await["position"], now.to_string(), "at once");
    let written = run(&pair.writer, "CREATE TABLE t(a)").await;
    let receipt = written.header("syncline-receipt").unwrap();
    while line(&mut stream).await["position"] != receipt {}

    let refused = "GET /v1/databases/main/wake?node=x HTTP/1.1\nhost: localhost";
    assert_eq!(send(&pair.reader.client, refused, b"").await.status, 421);
    let status = "GET /v1/status HTTP/1.1\nhost: localhost";
    let known = async {
        loop {
            let status = send(&pair.writer.admin, status, b"").await.json();
            let readers = status["databases"][0]["readers"].clone();
            if readers[0]["node"] == "r1" && readers[0]["position"] == receipt {
                return;
            }
        }
    };
    tokio::time::timeout(SOON, known).await.expect("the reader reports its position");
}

async fn line(stream: &mut TcpStream) -> Json {
    let line = tokio::time::timeout(SOON, chunk(stream)).await.expect("a line");
    serde_json::from_slice(&line).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_promoted_reader_takes_writes_itself() {
    let mut pair = Pair::start().await;
    run(&pair.writer, "CREATE TABLE t(a)").await;
    result(&run(&pair.reader, "INSERT INTO t VALUES (1)").await, 0);
    pair.writer.ask_to_end();
    let writer = pair.databases[0].clone();
    tokio::task::spawn_blocking(move || writer.close()).await.unwrap();
    let head = "POST /v1/databases/main/promote HTTP/1.1\nhost: localhost";
    let mut socket = TcpStream::connect(&pair.reader.admin).await.unwrap();
    write(&mut socket, head, b"{\"accept_loss\": false}").await;
    let promoted = read(&mut socket).await;
    assert_eq!(promoted.status, 200, "{}", promoted.text());
    assert_eq!(pair.databases[1].role(), Role::Writer);
    result(&run(&pair.reader, "INSERT INTO t VALUES (2)").await, 0);
    assert_eq!(value(&run(&pair.reader, "SELECT count(*) FROM t").await, 0), "2");
}

fn back_up(file: &Path, to: &Path) {
    let open = |path| rusqlite::Connection::open(path).unwrap();
    let (from, mut to) = (open(file), open(to));
    let copy = rusqlite::backup::Backup::new(&from, &mut to).unwrap();
    copy.run_to_completion(100, Duration::ZERO, None).unwrap();
}

/// The backing file is put back from a backup, and a writer goes on that knows nothing of what was there.
/// The reader follows at once, and holds what it undoes: it is the only one that can tell.
#[tokio::test(flavor = "multi_thread")]
async fn a_reader_that_followed_a_restore_tells_the_writer_of_it() {
    let pair = Pair::start().await;
    result(&run(&pair.writer, "CREATE TABLE t(a)").await, 0);
    let dir = pair.dir.path();
    let (file, backup) = (dir.join("main.db"), dir.join("backup.db"));
    back_up(&file, &backup);
    result(&run(&pair.writer, "INSERT INTO t VALUES (1)").await, 0);
    let seen = pair.databases[0].position();
    let reader = &pair.databases[1];
    reader.watch().wait_for(|position| *position == seen).await.unwrap();
    let listen = listener().await;
    std::fs::rename(&backup, &file).unwrap();
    std::fs::remove_file(dir.join("main.db-wal")).unwrap();
    let mut options = DatabaseOptions::writer(&file);
    options.data_dir = dir.join("next");
    options.node = "b".into();
    options.advertise = url(&listen);
    options.take_over = true;
    let next = open(options).await;
    assert_eq!(next.status().state, State::Ok);
    let serving = next.clone();
    let _serving = Running::on(listen, |address| server("b", address, serving)).await;
    reader.wake();
    tokio::time::timeout(SOON, async {
        while next.status().state != State::Restored {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    })
    .await
    .expect("the reader tells");
    let note = next.status().note;
    assert!(note.contains("\"r1\"") && note.contains(&seen.to_string()), "{note}");
    assert_eq!(reader.status().held, 1, "and holds what it undid");
    tokio::task::spawn_blocking(move || next.close()).await.unwrap();
}

/// A cursor's rows are read here while they leave; what it writes is written there, in the same lines.
#[tokio::test(flavor = "multi_thread")]
async fn a_cursor_reads_here_and_writes_there() {
    let pair = Pair::start().await;
    let cursor = async |baton: Option<&str>, sql: &str| {
        let body = json!({"baton": baton, "batch": {"steps": [{"stmt": {"sql": sql}}]}});
        let head = "POST /v3/cursor HTTP/1.1\nhost: localhost";
        let answer = send(&pair.reader.client, head, body.to_string().as_bytes()).await;
        assert_eq!(answer.status, 200, "{}", answer.text());
        let lines: Vec<Json> =
            answer.text().lines().map(|line| serde_json::from_str(line).unwrap()).collect();
        (answer.header("transfer-encoding").is_some(), lines)
    };
    cursor(None, "CREATE TABLE t(a)").await;
    let (_, written) = cursor(None, "INSERT INTO t VALUES (1), (2)").await;
    assert_eq!(written[2]["affected_row_count"], 2, "{written:?}");

    let many = "WITH RECURSIVE n(i) AS (VALUES (1) UNION ALL SELECT i + 1 FROM n WHERE i < 3000)
        SELECT i, hex(zeroblob(250)) FROM n, t";
    let (streamed, read) = cursor(None, many).await;
    assert!(streamed);
    assert_eq!(read.len(), 6000 + 4);

    // The same stream goes on at the writer, in its transaction.
    let (_, begun) = cursor(read[0]["baton"].as_str(), "BEGIN").await;
    let (_, inside) = cursor(begun[0]["baton"].as_str(), "INSERT INTO t VALUES (3)").await;
    let (streamed, seen) = cursor(inside[0]["baton"].as_str(), "SELECT count(*) FROM t").await;
    assert!(!streamed);
    assert_eq!(seen[2]["row"][0]["value"], "3");
    let (_, outside) = cursor(None, "SELECT count(*) FROM t").await;
    assert_eq!(outside[2]["row"][0]["value"], "2");
}
