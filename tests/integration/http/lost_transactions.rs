//! A transaction is lost in each way, and its client ignores every error and sends each kind of request over each
//! transport. Nothing of the transaction may commit, and the stream must work again after its end.

use std::time::Duration;

use serde_json::{Value as Json, json};
use syncline_api::HttpLimits;
use tokio::net::TcpStream;

use crate::support::group::Group;
use crate::support::http::{Pair, SOON, ServedWriter, send, write};
use crate::support::pipeline::{execute, taken_apart};
use crate::support::sized;
use crate::support::socket::Socket;

const INSERT: &str = "INSERT INTO t VALUES ('lost')";
const ENDLESS_INSERT: &str = "INSERT INTO t
    WITH RECURSIVE n (i) AS (VALUES (1) UNION ALL SELECT i + 1 FROM n) SELECT max(i) FROM n";
/// If one of these fails, TypeORM ends the whole transaction, and its application goes on without knowing.
const NESTING: [&str; 2] = ["SAVEPOINT s", "ROLLBACK TO s"];
const IDLE: Duration = Duration::from_millis(200);

#[derive(Debug, Clone, Copy, PartialEq)]
enum Transport {
    Version2,
    Version3,
    WebSocket,
}

const HTTP: &[Transport] = &[Transport::Version2, Transport::Version3];
const ALL: &[Transport] = &[Transport::Version2, Transport::Version3, Transport::WebSocket];

/// Each kind of request, as the requests that a client sends for it.
fn kinds() -> Vec<Vec<Json>> {
    let step = |sql| json!({"stmt": {"sql": sql}});
    let batch = |steps| json!({"type": "batch", "batch": {"steps": steps}});
    let cursor = |steps| json!({"type": "cursor", "batch": {"steps": steps}});
    let stored = |id| json!({"type": "execute", "stmt": {"sql_id": id}});
    let begin_unless_open =
        json!({"stmt": {"sql": "BEGIN"}, "condition": {"type": "is_autocommit"}});
    vec![
        vec![json!({"type": "describe", "sql": INSERT})],
        vec![execute(INSERT)],
        vec![json!({"type": "get_autocommit"})],
        vec![stored(1)],
        vec![json!({"type": "store_sql", "sql_id": 2, "sql": INSERT}), stored(2)],
        vec![json!({"type": "close_sql", "sql_id": 2})],
        vec![json!({"type": "sequence", "sql": format!("{INSERT}; COMMIT")})],
        vec![batch(json!([begin_unless_open, step(INSERT)]))],
        vec![batch(json!([step(INSERT), step("COMMIT"), step("BEGIN"), step(INSERT)]))],
        vec![cursor(json!([step(INSERT)]))],
        vec![cursor(json!([{"stmt": {"sql_id": 1}}]))],
        NESTING.map(execute).into(),
        vec![execute("RELEASE s")],
    ]
}

/// Like the stock clients, it silently opens a new stream after a response without a baton.
struct Client {
    transport: Transport,
    address: String,
    baton: Json,
    socket: Option<Socket>,
    /// The kind of its first request after the loss.
    first: usize,
    /// Whether a response has had no baton.
    has_new_stream: bool,
}

impl Client {
    async fn begin(address: &str, transport: Transport, first: usize, begin: &str) -> Client {
        let mut socket = None;
        if transport == Transport::WebSocket {
            socket.insert(Socket::start(address).await).open(1).await;
        }
        let mut client = Client {
            transport,
            address: address.into(),
            baton: Json::Null,
            socket,
            first,
            has_new_stream: false,
        };
        client.ask(json!({"type": "store_sql", "sql_id": 1, "sql": INSERT})).await.unwrap();
        client.ask(execute("PRAGMA busy_timeout = 4321")).await.unwrap();
        let sql = format!("{begin}; {INSERT}");
        client.ask(json!({"type": "sequence", "sql": sql})).await.unwrap();
        client
    }

    /// The request's result, or its error's code. That of a cursor is only its opening.
    async fn ask(&mut self, mut request: Json) -> Result<Json, String> {
        let is_cursor = request["type"] == "cursor";
        if let Some(socket) = &mut self.socket {
            request["stream_id"] = json!(1);
            if !is_cursor {
                return socket.ask(request).await;
            }
            (request["type"], request["cursor_id"]) = (json!("open_cursor"), json!(1));
            let opened = socket.ask(request).await;
            let _ = socket.ask(json!({"type": "close_cursor", "cursor_id": 1})).await;
            return opened;
        }
        let (head, body) = self.http_request(&request);
        let answer = send(&self.address, &head, body.as_bytes()).await;
        // After any other status, the JavaScript client closes its stream for good.
        assert_eq!(answer.status, 200, "{:?}, {request}: {}", self.transport, answer.text());
        let first_line: Json = serde_json::from_str(answer.text().lines().next().unwrap()).unwrap();
        self.baton = first_line["baton"].clone();
        self.has_new_stream |= self.baton.is_null();
        if is_cursor { Ok(Json::Null) } else { taken_apart(&first_line["results"][0]) }
    }

    fn http_request(&self, request: &Json) -> (String, String) {
        let path = match self.transport {
            _ if request["type"] == "cursor" => "/v3/cursor",
            Transport::Version2 => "/v2/pipeline",
            _ => "/v3/pipeline",
        };
        let body = json!({"baton": self.baton, "requests": [request], "batch": request["batch"]});
        (format!("POST {path} HTTP/1.1\nhost: {}", self.address), body.to_string())
    }

    async fn has_its_setting(&mut self) -> bool {
        let response = self.ask(execute("PRAGMA busy_timeout")).await.unwrap();
        response.get("result").unwrap_or(&response)["rows"][0][0]["value"] == "4321"
    }

    /// Sends the rest of the lost transaction, and ends it.
    async fn go_on(&mut self) {
        let kinds = kinds();
        for request in kinds[self.first].iter().chain(kinds.iter().flatten()) {
            let result = self.ask(request.clone()).await;
            if NESTING.map(execute).contains(request) {
                result.unwrap_or_else(|code| panic!("{:?}, {request}: {code}", self.transport));
            }
            let inserted = self.ask(execute(INSERT)).await;
            assert!(inserted.is_err(), "{:?}: an INSERT succeeded after {request}", self.transport);
        }
        // Some clients prepare even these statements. Our Python package adds a step that never runs.
        let end = if self.first % 3 == 1 { "ROLLBACK" } else { "COMMIT" };
        self.ask(json!({"type": "describe", "sql": end})).await.unwrap();
        let never = json!({"stmt": {"sql": "BEGIN"}, "condition": {"type": "or", "conds": []}});
        let batch = json!({"type": "batch", "batch": {"steps": [{"stmt": {"sql": end}}, never]}});
        let ended = self.ask(if self.first % 3 == 2 { batch } else { execute(end) }).await;
        assert!(end == "ROLLBACK" || ended.is_err());
    }
}

trait Loss {
    /// Whether transactions that do not hold the writer are lost too.
    const REACHES_CONCURRENT: bool = true;
    /// Where the clients connect.
    fn address(&self) -> String;
    async fn lose(&mut self, clients: &mut [Client]);
    /// Whether the node still knows the settings of a stream over HTTP.
    fn keeps_settings(&self) -> bool;
    /// Waits until the database takes writes again.
    fn repair(&mut self) {}
}

/// Only one transaction can hold the writer, so each of those takes a round. The first round also has a concurrent
/// transaction for every transport and first request.
async fn check<L: Loss>(mut loss: L, transports: &[Transport]) {
    let count = kinds().len();
    let cells: Vec<_> =
        transports.iter().flat_map(|it| (0..count).map(move |first| (*it, first))).collect();
    query(&loss.address(), "CREATE TABLE t (a)").await;
    let mut recovered = 0;
    for (round, (transport, first)) in cells.iter().step_by(sized(count, 1, 1)).enumerate() {
        let (address, mut clients) = (loss.address(), Vec::new());
        for (transport, first) in cells.iter().filter(|_| round == 0 && L::REACHES_CONCURRENT) {
            clients.push(Client::begin(&address, *transport, *first, "BEGIN CONCURRENT").await);
        }
        clients.push(Client::begin(&address, *transport, *first, "BEGIN IMMEDIATE").await);
        loss.lose(&mut clients).await;
        for client in &mut clients {
            client.go_on().await;
        }
        loss.repair();
        for client in &mut clients {
            client.ask(execute("INSERT INTO t VALUES ('after')")).await.unwrap();
            recovered += 1;
            // Otherwise the stream would go on without its PRAGMAs and its fence, and its client would not know.
            let is_kept = loss.keeps_settings() || client.socket.is_some();
            assert_eq!(
                (client.has_its_setting().await, client.has_new_stream),
                (is_kept, !is_kept)
            );
        }
        let rows = query(&address, "SELECT group_concat(DISTINCT a) || count(*) FROM t").await;
        assert_eq!(rows, format!("after{recovered}"));
    }
}

async fn query(address: &str, sql: &str) -> Json {
    let head = format!("POST /v1/execute HTTP/1.1\nhost: {address}\nsyncline-read: writer");
    let answer = send(address, &head, json!({"stmt": {"sql": sql}}).to_string().as_bytes()).await;
    assert_eq!(answer.status, 200, "{}", answer.text());
    answer.json()["result"]["rows"][0][0]["value"].clone()
}

/// The clients pause for longer than `limits.idle_stream`, which is the default unless it is `set`.
struct Pause {
    pair: Pair,
    is_at_writer: bool,
    set: Option<Duration>,
}

impl Loss for Pause {
    fn address(&self) -> String {
        let Pair { writer, reader, .. } = &self.pair;
        (if self.is_at_writer { writer } else { reader }).client.clone()
    }

    async fn lose(&mut self, _: &mut [Client]) {
        // Any request would end the pause, so there is no event to wait for.
        let limit = self.set.unwrap_or(HttpLimits::default().stream_idle);
        tokio::time::sleep(limit + 10 * IDLE).await;
    }

    fn keeps_settings(&self) -> bool {
        self.set.is_none()
    }
}

async fn check_pause(is_at_writer: bool, set: Option<Duration>, transports: &[Transport]) {
    let defaults = HttpLimits::default;
    let limits = || HttpLimits { stream_idle: set.unwrap_or(defaults().stream_idle), ..defaults() };
    let pair = Pair::with(|server| server.limits(limits()), |_| {}).await;
    check(Pause { pair, is_at_writer, set }, transports).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "it is slower than its neighbours: ./test --ci"]
async fn nothing_commits_after_a_stream_was_idle() {
    let set = Some(10 * IDLE);
    tokio::join!(
        check_pause(true, set, ALL),
        check_pause(false, set, ALL),
        check_pause(true, None, &[Transport::Version2]),
        check_pause(false, None, &[Transport::Version3]),
    );
}

/// The writer rolls the transaction back while its session stays.
struct TimeLimit(ServedWriter);

impl Loss for TimeLimit {
    const REACHES_CONCURRENT: bool = false;

    fn address(&self) -> String {
        self.0.running.client.clone()
    }

    async fn lose(&mut self, _: &mut [Client]) {
        self.0.run("DELETE FROM t WHERE 0").await;
    }

    fn keeps_settings(&self) -> bool {
        true
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn nothing_commits_after_a_transaction_was_idle() {
    let node = ServedWriter::with(|server| server, |it| it.limits.idle_transaction = IDLE).await;
    check(TimeLimit(node), ALL).await;
}

/// A statement is interrupted, by its time limit or because its client disconnects.
struct Interrupt {
    node: ServedWriter,
    disconnects: bool,
}

impl Loss for Interrupt {
    const REACHES_CONCURRENT: bool = false;

    fn address(&self) -> String {
        self.node.running.client.clone()
    }

    async fn lose(&mut self, clients: &mut [Client]) {
        let [client] = clients else { panic!("one transaction holds the writer") };
        if self.disconnects {
            let (head, body) = client.http_request(&execute(ENDLESS_INSERT));
            let mut socket = TcpStream::connect(&client.address).await.unwrap();
            write(&mut socket, &head, body.as_bytes()).await;
            // A second request with the same baton would disturb the first, so there is no event to wait for.
            tokio::time::sleep(IDLE).await;
            drop(socket);
            self.node.run("DELETE FROM t WHERE 0").await;
        } else {
            client.ask(execute(ENDLESS_INSERT)).await.unwrap_err();
        }
    }

    fn keeps_settings(&self) -> bool {
        !self.disconnects
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "it is slower than its neighbours: ./test --ci"]
async fn nothing_commits_after_a_statement_was_interrupted() {
    let node = ServedWriter::with(|server| server, |it| it.limits.statement = 3 * IDLE).await;
    check(Interrupt { node, disconnects: false }, ALL).await;
    let node = ServedWriter::with(|server| server, |it| it.limits.statement = SOON).await;
    check(Interrupt { node, disconnects: true }, HTTP).await;
}

#[derive(Clone, Copy, PartialEq)]
enum Event {
    Promotion,
    Restart,
    /// The leader stays away until the transactions have ended.
    Death,
}

/// Something happens to the leader, which is node 0 or 1. Node 2 always follows.
struct LeaderChange {
    group: Group,
    leader: usize,
    event: Event,
    is_at_leader: bool,
}

impl LeaderChange {
    fn new(event: Event, is_at_leader: bool) -> LeaderChange {
        LeaderChange { group: Group::start(2), leader: 0, event, is_at_leader }
    }
}

impl Loss for LeaderChange {
    fn address(&self) -> String {
        self.group.nodes[if self.is_at_leader { self.leader } else { 2 }].listen.to_string()
    }

    async fn lose(&mut self, _: &mut [Client]) {
        match self.event {
            Event::Promotion => {
                self.leader = 1 - self.leader;
                self.group.promote(self.leader);
                self.group.wait_all_count(self.leader);
            }
            Event::Restart => {
                self.group.restart(self.leader);
                self.group.wait_all_count(self.leader);
            }
            Event::Death => self.group.nodes[self.leader].kill(),
        }
    }

    fn keeps_settings(&self) -> bool {
        !self.is_at_leader || self.event == Event::Promotion
    }

    fn repair(&mut self) {
        if self.event == Event::Death {
            self.group.restart(self.leader);
            self.group.wait_all_count(self.leader);
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "it is slower than its neighbours: ./test --ci"]
async fn nothing_commits_at_a_leader_that_was_replaced() {
    check(LeaderChange::new(Event::Promotion, true), ALL).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "it is slower than its neighbours: ./test --ci"]
async fn nothing_commits_at_a_leader_that_has_restarted() {
    check(LeaderChange::new(Event::Restart, true), HTTP).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "it is slower than its neighbours: ./test --ci"]
async fn nothing_commits_at_a_follower_whose_leader_has_changed() {
    for event in [Event::Promotion, Event::Restart, Event::Death] {
        check(LeaderChange::new(event, false), ALL).await;
    }
}
