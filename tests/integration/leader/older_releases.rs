//! A leader and a follower refuse each other if one runs a release before 0.5.0.
//!
//! A proxy between two current nodes rewrites the fetches, or their answers, into those of release 0.4.0.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::thread;

use syncline_base::change::capability::Capabilities;
use syncline_transport::message::{FetchResponse, PeerRequest, decode, encode};

use crate::support::peers::{Peer, Site};
use crate::support::process::request;
use crate::support::wait_until;

const BOTH_WAYS: &str =
    "stop all nodes and upgrade them together, or first upgrade each of them to 0.5.0";
const FETCH: u8 = 2;

#[derive(Clone, Copy, PartialEq)]
enum Older {
    Follower,
    Leader,
}

/// A fetch of that release ends with its capabilities.
fn older_fetch(message: &[u8]) -> Option<Vec<u8>> {
    let Ok(PeerRequest::Fetch { view, beat, wait, is_able, .. }) = decode(message, 1 << 20) else {
        return None;
    };
    let support = (Some(true), Some(Capabilities::RELEASE_0_4));
    Some(encode(&(FETCH, view, beat, wait, is_able, support)).into())
}

/// Its answer ends before `may_degrade`.
fn older_answer(answer: &[u8]) -> Vec<u8> {
    let it: FetchResponse = decode(answer, 1 << 20).unwrap();
    let log = (it.view, it.chain, it.oldest, it.verified, it.frames);
    encode(&(log, it.beat, it.leader, it.route, it.stale, it.held, it.is_read_only)).into()
}

/// The first line and the body of an HTTP message.
fn read_http(stream: &TcpStream) -> io::Result<(String, Vec<u8>)> {
    let mut reader = BufReader::new(stream);
    let mut head = Vec::new();
    for line in reader.by_ref().lines() {
        match line? {
            line if line.is_empty() => break,
            line => head.push(line),
        }
    }
    let length = head.iter().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
    let mut body = vec![0; length.ok_or(io::ErrorKind::UnexpectedEof)?];
    reader.read_exact(&mut body)?;
    Ok((head.swap_remove(0), body))
}

fn write_http(mut stream: &TcpStream, first_line: &str, body: &[u8]) -> io::Result<()> {
    let head = format!(
        "{first_line}\r\nhost: localhost\r\nconnection: close\r\n\
         content-type: application/octet-stream\r\ncontent-length: {}\r\n\r\n",
        body.len()
    );
    stream.write_all(&[head.as_bytes(), body].concat())
}

fn pass_on(follower: &TcpStream, leader: SocketAddr, older: Older) -> io::Result<()> {
    let (route, mut message) = read_http(follower)?;
    let fetch = older_fetch(&message);
    let is_fetch = fetch.is_some();
    if let Some(fetch) = fetch.filter(|_| older == Older::Follower) {
        message = fetch;
    }
    let leader = TcpStream::connect(leader)?;
    write_http(&leader, &route, &message)?;
    let (status, mut answer) = read_http(&leader)?;
    if is_fetch && older == Older::Leader && status.contains("200") {
        answer = older_answer(&answer);
    }
    write_http(follower, &status, &answer)
}

/// Starts the follower `b` behind the proxy, and returns it with its status once that shows the refusal.
fn refused_follower(site: &Site, leader: &Peer, older: Older) -> (Peer, String) {
    let proxy = TcpListener::bind("127.0.0.1:0").unwrap();
    let mut follower =
        site.node("b", &format!("follow = ['http://{}']", proxy.local_addr().unwrap()));
    let leader = leader.listen;
    thread::spawn(move || {
        for stream in proxy.incoming().flatten() {
            thread::spawn(move || pass_on(&stream, leader, older));
        }
    });
    follower.start();
    let admin = follower.admin;
    let status = || request(admin, "GET", "/v1/status", "").unwrap_or_default().1;
    wait_until("the follower shows the refusal", || status().contains(BOTH_WAYS));
    (follower, status())
}

#[test]
fn an_older_follower_is_refused_and_both_nodes_say_why() {
    const WHY: &str = "the follower b runs a release before 0.5.0";
    let site = Site::new();
    let leader = site.leader("");
    let (_follower, status) = refused_follower(&site, &leader, Older::Follower);
    assert!(status.contains(WHY), "{status}");
    wait_until("the leader logs it", || leader.logged().contains(WHY));
    assert_eq!(leader.logged().matches(WHY).count(), 1);
}

#[test]
fn a_follower_takes_nothing_from_an_older_leader() {
    let site = Site::new();
    let leader = site.leader("");
    let (follower, status) = refused_follower(&site, &leader, Older::Leader);
    assert!(status.contains("runs a release before 0.5.0"), "{status}");
    assert_eq!(follower.status()["state"], "loading");
}
