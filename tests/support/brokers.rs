//! Private brokers that end with their test.

use std::path::PathBuf;
use std::process::Child;
use std::sync::Arc;
use std::time::Duration;

use syncline_transport::queue::{Queue, Topic, TopicKind};

use super::ports::Ports;
use super::process::Node;
use super::thin_line::ThinLine;
use super::{repository, retry};

#[path = "../brokers/process.rs"]
mod process;

pub struct TestBroker {
    pub name: &'static str,
    pub url: String,
    /// Added to its configuration.
    pub settings: String,
    ports: Ports,
    child: Option<Child>,
    node: Option<Node>,
    pub folder: tempfile::TempDir,
}

fn installed() -> PathBuf {
    repository("target/brokers")
}

pub fn finish<T>(call: impl Future<Output = syncline_base::error::Result<T>>) -> Result<T, String> {
    syncline_base::net::wait(Duration::from_secs(30), call)
        .ok_or("no answer")?
        .map_err(|error| error.to_string())
}

pub fn topic(database: &str) -> Topic {
    let keep_for = Duration::from_secs(3600);
    Topic {
        database: database.into(),
        kind: TopicKind::Commits,
        node: "test".into(),
        keep_for,
        peers: Default::default(),
    }
}

pub fn open(url: &str, topic: &Topic) -> Result<Box<dyn Queue>, String> {
    finish(syncline_transport::queue::broker(url).unwrap().open(topic))
}

impl TestBroker {
    /// `node`, `nats`, `kafka` or `sqs`; none if it is not installed.
    pub fn new(name: &'static str) -> Option<TestBroker> {
        if name != "node" && !installed().join(name).join("installed").exists() {
            eprintln!("skipped: {name} is not installed");
            return None;
        }
        let folder = tempfile::tempdir().unwrap();
        let ports = Ports::reserve(2);
        let node = (name == "node").then(|| Node::new(folder.path(), "queue", ""));
        let url = match (&node, name) {
            (Some(node), _) => format!("http://{}", node.listen),
            (_, "sqs") => {
                format!(
                    "sqs://id:secret@us-east-1/test?endpoint=http://127.0.0.1:{}",
                    ports.port(0)
                )
            }
            _ => format!("{name}://127.0.0.1:{}", ports.port(0)),
        };
        Some(TestBroker { name, url, settings: String::new(), ports, child: None, node, folder })
    }

    pub fn start(name: &'static str) -> Option<TestBroker> {
        let mut broker = TestBroker::new(name)?;
        broker.restart();
        Some(broker)
    }

    /// Its clients reach it through the line.
    pub fn start_behind_line(name: &'static str) -> Option<(TestBroker, Arc<ThinLine>)> {
        let mut broker = TestBroker::new(name)?;
        let address = broker.node.as_ref().map_or(broker.ports.address(0), |node| node.listen);
        let line = ThinLine::to(address);
        let near_end = format!("127.0.0.1:{}", line.port);
        broker.url = broker.url.replace(&address.to_string(), &near_end);
        if name == "kafka" {
            broker.settings = format!("advertised.listeners=MAIN://{near_end}");
        }
        broker.restart();
        Some((broker, line))
    }

    /// A port that its `settings` may use. Kafka has taken it.
    pub fn second_port(&self) -> u16 {
        self.ports.port(1)
    }

    pub fn kill(&mut self) {
        self.node.iter_mut().for_each(Node::kill);
        if let Some(mut child) = self.child.take() {
            let _ = (child.kill(), child.wait());
        }
    }

    /// Kills it, and deletes all topics.
    pub fn wipe(&mut self) {
        self.kill();
        for data in ["data", "queue/queue"] {
            let _ = std::fs::remove_dir_all(self.folder.path().join(data));
        }
    }

    pub fn restart(&mut self) {
        self.spawn();
        retry(self.name, || finish(open(&self.url, &topic("probe"))?.offsets()));
    }

    /// Starts it anew, and does not wait for it.
    pub fn spawn(&mut self) {
        self.kill();
        let command = || {
            process::command(
                self.name,
                &installed(),
                self.folder.path(),
                [self.ports.port(0), self.ports.port(1)],
                &self.settings,
            )
        };
        match &mut self.node {
            Some(node) => node.start(),
            None => self.child = Some(command().spawn().unwrap()),
        }
    }
}

impl Drop for TestBroker {
    fn drop(&mut self) {
        self.kill();
        let log = std::fs::read_to_string(self.folder.path().join("log")).unwrap_or_default();
        log.lines()
            .rev()
            .take(10)
            .filter(|_| std::thread::panicking())
            .for_each(|line| eprintln!("{}: {line}", self.name));
    }
}
