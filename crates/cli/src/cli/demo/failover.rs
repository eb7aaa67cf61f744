//! `demo failover`: clients use a web application on plain SQLite, while its machine is killed twice.
//!
//! Every step runs however short `--for` is; that only sets the pauses between them.

use std::collections::HashSet;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use syncline_base::lock;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::leader::{failed, invitation, step};
use super::nodes::{Nodes, PUBLISHED};
use crate::cli::arguments::DemoArgs;
use crate::cli::cluster::view;
use crate::cli::exit::{Exit, Failure, Outcome};
use crate::cli::output::print_line;

const LONGEST_PAUSE: Duration = Duration::from_secs(3);
const PAUSES: u32 = 4;
const CLIENTS: usize = 6;
const BETWEEN_REQUESTS: Duration = Duration::from_millis(20);
const STEP_TIMEOUT: Duration = Duration::from_secs(60);

/// What the clients know.
#[derive(Default)]
struct Ledger {
    sent: usize,
    /// The bookings that the application has confirmed.
    answered: Vec<String>,
}

#[derive(Clone)]
struct Clients {
    /// The published port of each node.
    ports: [u16; 3],
    ledger: Arc<Mutex<Ledger>>,
}

struct FailoverDemo {
    nodes: Nodes,
    clients: Clients,
    pause: Duration,
}

pub(crate) async fn show(arguments: &DemoArgs) -> Outcome {
    let (length, begin) = (arguments.duration.unwrap_or(Duration::MAX), Instant::now());
    let nodes = Nodes::start(arguments.port, arguments.preset).await?;
    let ports = [0, 1, 2].map(|node| arguments.port + PUBLISHED + node);
    let clients = Clients { ports, ledger: Arc::default() };
    let mut demo = FailoverDemo { nodes, clients, pause: LONGEST_PAUSE.min(length / PAUSES) };
    demo.form().await?;

    let mut load = JoinSet::new();
    if !arguments.no_traffic {
        for client in 0..CLIENTS {
            load.spawn(demo.clients.clone().keep_booking(client));
        }
    }
    demo.fail_over(2).await?;
    demo.fail_over(3).await?;
    demo.invite(length.saturating_sub(begin.elapsed())).await?;
    sleep(length.saturating_sub(begin.elapsed())).await;
    load.shutdown().await;
    print_line(demo.count().await?)?;
    Ok(Exit::Yes)
}

impl FailoverDemo {
    async fn form(&self) -> Result<(), Failure> {
        step(
            "1. Three machines have the same command: syncline run --publish PORT:APP_PORT -- APPLICATION",
            "The application takes bookings, and uses plain SQLite on its own file. Only the leader runs it.\n\
             Every node accepts requests, and an answer is held until two of the three have its commits.",
        )?;
        self.clients.book_soon(0).await?;
        let leader = self.leader(0).await?;
        Ok(print_line(format_args!("{} runs the application", self.nodes.all[leader].name))?)
    }

    async fn fail_over(&mut self, number: u32) -> Result<(), Failure> {
        sleep(self.pause).await;
        let leader = self.leader(0).await?;
        let (name, survivor) = (self.nodes.all[leader].name, (leader + 1) % self.nodes.all.len());
        step(
            &format!("{number}. The machine {name} is killed (SIGKILL), with the application"),
            "The others notice when its lease of 3 s expires, and elect one of them. That one writes\n\
             the file from its copy, and starts the application. New requests wait meanwhile.",
        )?;
        self.nodes.all[leader].kill();
        let killed = Instant::now();
        self.clients.book_soon(survivor).await?;
        let waited = killed.elapsed().as_secs_f64();
        print_line(format_args!("the next answer came after {waited:.2} s"))?;

        sleep(self.pause).await;
        self.nodes.all[leader].start()?;
        self.nodes.all[leader].answers().await?;
        let successor = self.nodes.all[self.leader(survivor).await?].name;
        Ok(print_line(format_args!(
            "{successor} runs the application; {name} was started again, and follows"
        ))?)
    }

    async fn invite(&self, left: Duration) -> Result<(), Failure> {
        let ([first, second, _], admin) = (self.clients.ports, &self.nodes.all[0].admin_url);
        let commands = format!(
            "curl -X POST http://127.0.0.1:{first}/bookings/mine\ncurl http://127.0.0.1:{second}/\n\
             syncline promote {admin} --to a\n{admin}/ in a browser"
        );
        step(&format!("4. So far, {}", self.count().await?), &invitation(left, &commands))
    }

    /// Compares the clients' ledger with what the application has.
    async fn count(&self) -> Result<String, Failure> {
        // The ledger comes first, because the clients may go on.
        let answered = self.clients.ledger().answered.clone();
        let listed = retry(async || request(self.clients.ports[0], "GET /bookings").await).await?;
        verdict(&answered, &listed).map_err(|missing| failed(&missing))
    }

    /// Waits until `node` sees nothing wrong with the cluster, and returns the leader.
    async fn leader(&self, node: usize) -> Result<usize, Failure> {
        let begin = Instant::now();
        loop {
            let cluster = self.nodes.all[node].admin.cluster().await?;
            let name = cluster.databases.first().and_then(|it| it.leader.as_deref());
            let leader = self.nodes.all.iter().position(|it| Some(it.name) == name);
            if let Some(leader) = leader.filter(|_| cluster.problems.is_empty()) {
                return Ok(leader);
            }
            if begin.elapsed() > STEP_TIMEOUT {
                let status = view::render(&cluster);
                return Err(failed(&format!("the cluster does not recover:\n{status}")));
            }
            sleep(BETWEEN_REQUESTS).await;
        }
    }
}

impl Clients {
    fn ledger(&self) -> MutexGuard<'_, Ledger> {
        lock(&self.ledger)
    }

    /// A request without an answer is never repeated: its booking may exist or not.
    async fn book(&self, node: usize) -> Option<()> {
        let name = {
            let mut ledger = self.ledger();
            ledger.sent += 1;
            format!("guest-{}", ledger.sent)
        };
        request(self.ports[node], &format!("POST /bookings/{name}")).await?;
        self.ledger().answered.push(name);
        Some(())
    }

    async fn book_soon(&self, node: usize) -> Result<(), Failure> {
        retry(async || self.book(node).await).await
    }

    /// Turns to the next node after each request, as a load balancer would.
    async fn keep_booking(self, first: usize) {
        for node in (0..self.ports.len()).cycle().skip(first) {
            self.book(node).await;
            sleep(BETWEEN_REQUESTS).await;
        }
    }
}

async fn retry<T>(attempt: impl AsyncFn() -> Option<T>) -> Result<T, Failure> {
    let attempts = async {
        loop {
            if let Some(answer) = attempt().await {
                return answer;
            }
            sleep(BETWEEN_REQUESTS).await;
        }
    };
    timeout(STEP_TIMEOUT, attempts).await.map_err(|_| failed("the application does not answer"))
}

/// The body of a successful answer. Under HTTP/1.0, it ends with the connection.
async fn request(port: u16, method_and_path: &str) -> Option<String> {
    let mut node = TcpStream::connect(("127.0.0.1", port)).await.ok()?;
    let head = format!("{method_and_path} HTTP/1.0\r\nhost: demo\r\ncontent-length: 0\r\n\r\n");
    node.write_all(head.as_bytes()).await.ok()?;
    let mut response = String::new();
    node.read_to_string(&mut response).await.ok()?;
    let (head, body) = response.split_once("\r\n\r\n")?;
    let is_whole =
        head.lines().any(|it| it.eq_ignore_ascii_case(&format!("content-length: {}", body.len())));
    (head.split(' ').nth(1)?.starts_with('2') && is_whole).then(|| body.to_owned())
}

/// `listed` has a name on each line.
fn verdict(answered: &[String], listed: &str) -> Result<String, String> {
    let (count, listed) = (answered.len(), listed.lines().collect::<HashSet<_>>());
    let missing: Vec<_> = answered.iter().filter(|it| !listed.contains(it.as_str())).collect();
    match missing.first() {
        None => Ok(format!("all {count} answered requests are still there")),
        Some(first) => Err(format!(
            "{} of {count} answered requests are MISSING, such as {first}",
            missing.len()
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_booking_without_an_answer_does_not_make_up_for_a_lost_one() {
        let answered = ["guest-1".to_owned(), "guest-2".to_owned()];
        assert!(verdict(&answered, "guest-1\nguest-2\nguest-3\n").is_ok());
        let lost = verdict(&answered, "guest-1\nguest-20\n").unwrap_err();
        assert_eq!(lost, "1 of 2 answered requests are MISSING, such as guest-2");
    }
}
