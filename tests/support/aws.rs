//! One local server that plays SQS, STS, and the credential services of containers and instances.
//!
//! Its queues keep to the limits of FIFO queues. It hands out temporary keys, refuses them once they have expired, and
//! notes every request. It does not check signatures.

use std::collections::{BTreeMap, VecDeque};
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Condvar, Mutex, MutexGuard};
use std::thread;
use std::time::{Duration, Instant};

use serde_json::{Value as Json, json};
use syncline_base::change::{Clock, SystemClock};

pub const SESSION_TOKEN: &str = "a-session-token";
const KEY_LASTS: Duration = Duration::from_secs(8);

#[derive(Default)]
pub struct AwsState {
    /// The action and the key's id of each request that SQS has taken.
    pub requests: Vec<(String, String)>,
    pub expired_requests: usize,
    /// SQS refuses everything with this message.
    pub refusal: Option<String>,
    pub queues: BTreeMap<String, VecDeque<Json>>,
    /// A queue gives out nothing before this time, unless the messages of its last answer are deleted.
    pub in_flight_until: BTreeMap<String, Instant>,
    /// SQS may return fewer messages than it has, and than were asked for.
    pub answers_singly: bool,
    /// The queue of each read that got nothing.
    pub empty_reads: Vec<String>,
    /// The attempt ID of the last read that got messages, by queue.
    attempts: BTreeMap<String, String>,
    expiries: BTreeMap<String, Instant>,
}

impl AwsState {
    fn has_visible(&self, url: &str) -> bool {
        let is_blocked = self.in_flight_until.get(url).is_some_and(|it| *it > Instant::now());
        !is_blocked && !self.queues[url].is_empty()
    }

    fn receive(&mut self, url: &str, most: u64, visibility: Duration) -> Json {
        if !self.has_visible(url) {
            self.empty_reads.push(url.into());
            return json!({});
        }
        self.in_flight_until.insert(url.into(), Instant::now() + visibility);
        let most = if self.answers_singly { 1 } else { most.min(10) as usize };
        json!({"Messages": self.queues[url].iter().take(most).collect::<Vec<_>>()})
    }
}

pub struct Aws {
    pub url: String,
    state: Mutex<AwsState>,
    sent: Condvar,
}

impl Aws {
    /// Its threads end with the test's process.
    pub fn start() -> Arc<Aws> {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let aws = Arc::new(Aws { url, state: Mutex::default(), sent: Condvar::new() });
        let shared = aws.clone();
        thread::spawn(move || {
            for client in listener.incoming().flatten() {
                let aws = shared.clone();
                thread::spawn(move || while aws.serve(&client).is_some() {});
            }
        });
        aws
    }

    pub fn state(&self) -> MutexGuard<'_, AwsState> {
        self.state.lock().unwrap()
    }

    pub fn queue_url(&self, login: &str) -> String {
        format!("sqs://{login}local/test?endpoint={}", self.url)
    }

    fn serve(&self, mut client: &TcpStream) -> Option<()> {
        let mut reader = BufReader::new(client);
        let head: Vec<_> =
            reader.by_ref().lines().map_while(Result::ok).take_while(|it| !it.is_empty()).collect();
        let header = |name| head.iter().find_map(|line| line.strip_prefix(name));
        let path = head.first()?.split(' ').nth(1)?;
        let mut body = vec![0; header("content-length: ").map_or(0, |it| it.parse().unwrap())];
        reader.read_exact(&mut body).ok()?;
        let (status, answer) = match header("x-amz-target: AmazonSQS.") {
            Some(action) => {
                let key =
                    header("authorization: AWS4-HMAC-SHA256 Credential=")?.split('/').next()?;
                let (status, answer) = self.sqs(action, key, &serde_json::from_slice(&body).ok()?);
                (status, answer.to_string())
            }
            None => (200, self.credentials(path)),
        };
        let response =
            format!("HTTP/1.1 {status} -\r\ncontent-length: {}\r\n\r\n{answer}", answer.len());
        client.write_all(response.as_bytes()).ok()
    }

    /// A key's id begins with the name of its source.
    fn credentials(&self, path: &str) -> String {
        let source = match path {
            "/latest/api/token" => return "a-token".into(),
            "/latest/meta-data/iam/security-credentials/" => return "role".into(),
            "/latest/meta-data/iam/security-credentials/role" => "instance",
            "/container" => "container",
            _ => "sts",
        };
        let mut state = self.state();
        let id = format!("{source}{}", state.expiries.len());
        state.expiries.insert(id.clone(), Instant::now() + KEY_LASTS);
        let expires = (SystemClock.now() + KEY_LASTS).to_string();
        if source != "sts" {
            return json!({"Code": "Success", "AccessKeyId": id, "SecretAccessKey": "s", "Token": SESSION_TOKEN, "Expiration": expires}).to_string();
        }
        format!(
            "<AssumeRoleWithWebIdentityResponse><AssumeRoleWithWebIdentityResult><Credentials><AccessKeyId>{id}</AccessKeyId>\
             <SecretAccessKey>s</SecretAccessKey><SessionToken>{SESSION_TOKEN}</SessionToken><Expiration>{expires}</Expiration>\
             </Credentials></AssumeRoleWithWebIdentityResult></AssumeRoleWithWebIdentityResponse>"
        )
    }

    fn sqs(&self, action: &str, key: &str, request: &Json) -> (u16, Json) {
        let mut state = self.state();
        if state.expiries.get(key).is_some_and(|expires| *expires < Instant::now()) {
            state.expired_requests += 1;
            return (403, json!({"__type": "ExpiredToken"}));
        }
        if let Some(message) = &state.refusal {
            return (403, json!({"__type": "AccessDenied", "message": message}));
        }
        state.requests.push((action.into(), key.into()));
        let text = |name: &str| request[name].as_str().unwrap_or_default();
        let number = |name: &str| request[name].as_u64().unwrap();
        let url = text("QueueUrl");
        let answer = match action {
            "ListQueues" => {
                let prefix = format!("q/{}", text("QueueNamePrefix"));
                json!({"QueueUrls": state.queues.keys().filter(|it| it.starts_with(&prefix)).collect::<Vec<_>>()})
            }
            "CreateQueue" if text("QueueName").len() > 80 => {
                return (400, json!({"__type": "InvalidParameterValue"}));
            }
            "CreateQueue" => {
                let url = format!("q/{}", text("QueueName"));
                state.queues.entry(url.clone()).or_default();
                json!({"QueueUrl": url})
            }
            "GetQueueAttributes" => {
                json!({"Attributes": {"ApproximateNumberOfMessages": state.queues[url].len().to_string()}})
            }
            "SendMessage" => {
                let message = json!({"Body": text("MessageBody"), "ReceiptHandle": text("MessageDeduplicationId")});
                state.queues.get_mut(url).unwrap().push_back(message);
                self.sent.notify_all();
                json!({})
            }
            "ReceiveMessage" => {
                let wait = Duration::from_secs(number("WaitTimeSeconds"));
                let attempt = text("ReceiveRequestAttemptId");
                if state.attempts.get(url).is_some_and(|it| !it.is_empty() && it == attempt) {
                    state.in_flight_until.remove(url);
                }
                let waited = self.sent.wait_timeout_while(state, wait, |it| !it.has_visible(url));
                let visibility = Duration::from_secs(number("VisibilityTimeout"));
                let mut state = waited.unwrap().0;
                if state.has_visible(url) {
                    state.attempts.insert(url.into(), attempt.into());
                }
                state.receive(url, number("MaxNumberOfMessages"), visibility)
            }
            "DeleteMessageBatch" => {
                let entries = request["Entries"].as_array().unwrap();
                let stays = |it: &Json| {
                    entries.iter().all(|entry| entry["ReceiptHandle"] != it["ReceiptHandle"])
                };
                state.queues.get_mut(url).unwrap().retain(stays);
                state.in_flight_until.remove(url);
                state.attempts.remove(url);
                json!({})
            }
            _ => panic!("{action} is not among the actions that the manual lists"),
        };
        (200, answer)
    }
}
