//! A leader and a follower refuse each other if one runs a release before 0.5.0.
//!
//! A proxy between two current nodes rewrites the fetches, or their answers, into those of release 0.4.0.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::thread;

use xxhash_rust::xxh3::xxh3_64;

use crate::support::peers::{Peer, Site};
use crate::support::process::request;
use crate::support::wait_until;

const BOTH_WAYS: &str =
    "stop all nodes and upgrade them together, or first upgrade each of them to 0.5.0";
const HEADER_BYTES: usize = 10;
const FETCH: u8 = 2;

#[derive(Clone, Copy, PartialEq)]
enum Older {
    Follower,
    Leader,
}

/// Replaces the last two bytes of an uncompressed message.
fn with_end(message: &[u8], end: &[u8]) -> Vec<u8> {
    assert_eq!(message[1], 0, "a small message is not compressed");
    let payload = [&message[HEADER_BYTES..message.len() - 2], end].concat();
    [&message[..2], &xxh3_64(&payload).to_be_bytes()[..], &payload[..]].concat()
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
    let is_fetch = message.get(HEADER_BYTES) == Some(&FETCH);
    if is_fetch && older == Older::Follower {
        // The request ends with the capabilities, of which that release has six.
        message = with_end(&message, &[0x3f]);
    }
    let leader = TcpStream::connect(leader)?;
    write_http(&leader, &route, &message)?;
    let (status, mut answer) = read_http(&leader)?;
    if is_fetch && older == Older::Leader && status.contains("200") {
        // The answer ends with `may_degrade`, which that release lacks.
        answer = with_end(&answer, &[]);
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
