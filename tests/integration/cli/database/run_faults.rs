//! `database run` takes effect once, whatever interrupts it.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::process::{Child, Stdio};
use std::sync::mpsc::{Receiver, channel};

use super::{INCREMENT, Single, assert_has, cluster_of, counters, create_tenants, expect, program};
use crate::support::PATIENCE;
use crate::support::process::{Node, request};
use crate::support::voters::{QUORUM, Voters};

const RUN: &str = "database run ADMIN --match tenant_*";

/// A proxy that passes each request on, and gives the node's answer to the test.
struct Proxy {
    url: String,
    answers: Receiver<Answer>,
}

/// Dropping it closes the client's connection.
struct Answer {
    client: TcpStream,
    status: u16,
    body: String,
}

impl Proxy {
    fn to(node: SocketAddr) -> Proxy {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let (sender, answers) = channel();
        std::thread::spawn(move || {
            for client in listener.incoming().flatten() {
                let Some((path, body)) = read_request(&client) else { continue };
                let Ok((status, body)) = request(node, "POST", &path, &body) else { continue };
                drop(sender.send(Answer { client, status, body }));
            }
        });
        Proxy { url, answers }
    }

    fn next(&self) -> Answer {
        self.answers.recv_timeout(PATIENCE).unwrap()
    }

    fn pass(&self, answers: usize) {
        for _ in 0..answers {
            self.next().deliver();
        }
    }
}

impl Answer {
    fn deliver(self) {
        let Answer { mut client, status, body } = self;
        let head =
            format!("HTTP/1.1 {status} X\r\nconnection: close\r\ncontent-length: {}", body.len());
        write!(client, "{head}\r\n\r\n{body}").unwrap();
    }
}

/// The path and the body.
fn read_request(client: &TcpStream) -> Option<(String, String)> {
    let mut reader = BufReader::new(client);
    let lines = reader.by_ref().lines().map_while(Result::ok);
    let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
    let length = head.iter().find_map(|line| line.strip_prefix("content-length: "))?;
    let mut body = vec![0; length.parse().ok()?];
    reader.read_exact(&mut body).ok()?;
    Some((head[0].split(' ').nth(1)?.to_owned(), String::from_utf8(body).ok()?))
}

/// Starts the increment on one database at a time.
fn start(node: &Node, clients: &str, more: &[&str]) -> Child {
    let mut command = program(node, RUN, &[INCREMENT, "--jobs", "1", "--clients", clients]);
    command.args(more).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap()
}

#[track_caller]
fn expect_end(exit: i32, run: Child) -> String {
    let output = run.wait_with_output().unwrap();
    let report = String::from_utf8(output.stdout).unwrap();
    assert_eq!(output.status.code(), Some(exit), "{report}");
    report
}

/// The fourth database has committed when the command dies, but the command has not heard so.
#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_run_that_is_killed_halfway_resumes() {
    let Single { node, .. } = &Single::start("");
    let names = create_tenants(node, 8);
    let proxy = Proxy::to(node.listen);
    let mut run = start(node, &proxy.url, &[]);
    // A run first reads the records of each database.
    proxy.pass(names.len() + 3);
    let _unheard = proxy.next();
    run.kill().unwrap();
    run.wait().unwrap();
    assert_eq!(counters(node, &names), "11110000");

    let report = expect(0, node, RUN, &[INCREMENT]);
    assert_eq!(counters(node, &names), "11111111");
    assert_has(&report, "4 applied, 4 had it already");
}

#[test]
fn ctrl_c_finishes_what_runs_and_reports() {
    let Single { node, .. } = &Single::start("");
    let names = create_tenants(node, 4);
    let proxy = Proxy::to(node.listen);
    let mut run = start(node, &proxy.url, &[]);
    proxy.pass(names.len() + 1);
    let running = proxy.next();
    // SAFETY: the process is our child and was not waited for, so the id is still its own.
    unsafe { libc::kill(run.id() as libc::pid_t, libc::SIGINT) };
    let mut notes = BufReader::new(run.stderr.as_mut().unwrap()).lines();
    assert!(notes.any(|line| line.unwrap().contains("stopping")));
    running.deliver();
    assert_has(&expect_end(1, run), "2 applied, 2 not tried");
    assert_eq!(counters(node, &names), "1100");
}

#[test]
fn a_lost_answer_is_retried_or_reported_as_unknown() {
    let Single { node, .. } = &Single::start("");
    let names = create_tenants(node, 3);
    let proxy = Proxy::to(node.listen);
    let run = start(node, &format!("{},http://{}", proxy.url, node.listen), &[]);
    proxy.pass(names.len());
    drop(proxy.next());
    assert_has(&expect_end(0, run), "3 applied");
    assert_eq!(counters(node, &names), "111");

    let run = start(node, &proxy.url, &["--name", "again", "--retry-for", "0s"]);
    proxy.pass(names.len() + 1);
    drop(proxy.next());
    let report = expect_end(3, run);
    assert_has(&report, "outcome unknown on 1 database");
    assert_has(&report, "1 applied, 1 unknown, 1 not tried");
    expect(0, node, RUN, &[INCREMENT, "--name", "again"]);
    assert_eq!(counters(node, &names), "222");
}

/// The node that takes the SQL, and leads some databases, dies after a commit and before its answer.
#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn a_run_goes_on_through_a_failover() {
    let mut cluster = Voters::configured(&[QUORUM; 3]).started();
    let names = create_tenants(&cluster.group.nodes[0], 9);
    let proxy = Proxy::to(cluster.group.nodes[2].listen);
    let clients = format!("{},http://{}", proxy.url, cluster.group.nodes[1].listen);
    let run = start(&cluster.group.nodes[0], &clients, &["--retry-for", "90s"]);
    proxy.pass(names.len() + 2);
    let unheard = proxy.next();
    cluster.kill(2);
    drop(unheard);
    assert_has(&expect_end(0, run), "9 applied");
    assert_eq!(counters(&cluster.group.nodes[0], &names), "111111111");
}

#[test]
#[ignore = "it is slower than its neighbours: ./test --ci"]
fn runs_at_the_same_time_apply_it_once() {
    let cluster = cluster_of(3);
    let nodes = &cluster.group.nodes;
    let names = create_tenants(&nodes[0], 6);
    let runs: Vec<_> =
        nodes.iter().map(|node| start(node, &format!("http://{}", node.listen), &[])).collect();
    for run in runs {
        expect_end(0, run);
    }
    assert_eq!(counters(&nodes[0], &names), "111111");
}
